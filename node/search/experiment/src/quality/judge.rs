//! Judges the requirements. One passes or fails only if its whole interval does.

use serde::{Deserialize, Serialize};

use super::estimate::Estimate;
use super::metric::Metric;
use super::notes::Note;
use super::question::{Bound, Question};
use super::report::{Row, Version};
use crate::{Better, Tolerance, UNITS_MIN, Verdict};

/// The result of a requirement for a version or one of its groups.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "QualityCheck")]
pub struct Check {
    /// The name of the version.
    pub version: String,
    /// The name of the group.
    pub group: Option<String>,
    /// The name of the metric.
    pub metric: String,
    /// The parameter with the requirement: `min`, `max` or `tolerance`.
    pub requirement: String,
    /// The metric, or its difference from the other version.
    pub estimate: Option<Estimate>,
    /// The result. Nothing passes in an incomplete answer.
    pub verdict: Verdict,
    /// Whether the value meets the requirement and has enough labels, even if its interval is too wide for a pass.
    pub looks_met: bool,
    /// The result as a sentence.
    pub text: String,
}

/// Returns the checks, the verdict and the summary.
pub(super) fn judge(
    question: &Question,
    versions: &[Version],
    notes: &[Note],
    is_complete: bool,
) -> (Vec<Check>, Verdict, String) {
    let undecided = |checks, why: &str| (checks, Verdict::NotEnoughData, format!("No verdict: {why}."));
    if !question.has_requirements() {
        return (Vec::new(), Verdict::NotEnoughData, String::new());
    }
    if let Some(note) = notes.iter().find(|note| note.prevents_verdict) {
        return undecided(Vec::new(), if is_complete { &note.text } else { INCOMPLETE });
    }
    let is_other = |version: &&Version| Some(&version.all.name) == question.against.as_ref();
    let other = versions.iter().find(is_other);
    if let Some(name) = question.against.as_ref().filter(|_| other.is_none() || versions.len() == 1) {
        let which = if other.is_none() { "no prediction has" } else { "all predictions have" };
        return undecided(Vec::new(), &format!("{which} the version {name:?}"));
    }
    let (mut checks, mut names_bytes) = (Vec::new(), 0);
    for version in versions.iter().filter(|version| !is_other(version)) {
        let groups = version.groups.iter().filter(|_| question.each_group);
        for group in [None].into_iter().chain(groups.map(Some)) {
            let alike = |group: &Row| other?.groups.iter().find(|it| it.name == group.name);
            let rows = (group.unwrap_or(&version.all), group.map_or(other.map(|it| &it.all), alike));
            let applying =
                question.requirements.iter().filter(|(metric, _)| group.is_none() || metric.gap_of().is_none());
            let place = (version, group.map(|group| group.name.as_str()));
            let names = [Some(version.all.name.as_str()), place.1, question.against.as_deref()];
            names_bytes += question.requirements.len() * names.into_iter().flatten().map(str::len).sum::<usize>();
            if names_bytes > NAMES_BYTES_MAX {
                return undecided(Vec::new(), "the names of the versions and groups are too long for this many checks");
            }
            checks.extend(applying.map(|requirement| check(question, *requirement, place, rows)));
        }
    }
    if !is_complete {
        checks.iter_mut().filter(|it| it.verdict == Verdict::Pass).for_each(|it| it.verdict = Verdict::NotEnoughData);
        return undecided(checks, INCOMPLETE);
    }
    let first = |verdict| checks.iter().find(|check| check.verdict == verdict).map(|check| check.text.clone());
    let premise = if question.unit.is_some() { "" } else { INDEPENDENT };
    match (first(Verdict::Fail), first(Verdict::NotEnoughData)) {
        (Some(text), _) => (checks, Verdict::Fail, format!("Fails: {text}.{premise}")),
        (None, Some(text)) => undecided(checks, &text),
        (None, None) if checks.is_empty() => undecided(checks, "there are no predictions"),
        (None, None) => (checks, Verdict::Pass, format!("Passes: all requirements are met.{premise}")),
    }
}

/// Judges a row. `other` is the same row of the version with which it is compared.
fn check(
    question: &Question,
    (metric, bound): (Metric, Bound),
    (Version { all: Row { name: version, .. }, groups, .. }, group): (&Version, Option<&str>),
    (row, other): (&Row, Option<&Row>),
) -> Check {
    let of = |row: &Row| row.metrics.get(metric.name).copied();
    let (requirement, estimate, limit, is_least) = match bound {
        Bound::Min(limit) => ("min", of(row), limit, true),
        Bound::Max(limit) => ("max", of(row), limit, false),
        Bound::Within(tolerance) => {
            let (theirs, is_least) = (other.and_then(of), metric.better == Some(Better::Higher));
            let loss = match tolerance {
                Tolerance::Absolute(loss) => loss,
                Tolerance::Relative(share) => share * theirs.map_or(0.0, |theirs| theirs.value),
            };
            let difference = of(row).zip(theirs).map(|(own, theirs)| own.minus(theirs));
            ("tolerance", difference, if is_least { -loss } else { loss }, is_least)
        }
    };
    let other = other.filter(|_| requirement == "tolerance");
    let lack = [Some(row), other].into_iter().flatten().find_map(|row| lack_of_labels(question, row, UNITS_MIN));
    let mut compared = groups.iter().filter(|group| metric.gap_of().is_some() && !group.name.is_empty());
    let lack = lack.or_else(|| {
        compared.find_map(|it| Some(format!("{} in the group {:?}", lack_of_labels(question, it, 0)?, it.name)))
    });
    let meets = |value: f64| if is_least { value >= limit } else { value <= limit };
    let (verdict, looks_met, finding) = match estimate {
        Some(Estimate { value, interval: Some([low, high]), count: LABELS_MIN.. }) => {
            let verdict = match (meets(low), meets(high)) {
                (false, false) => Verdict::Fail,
                (true, true) if lack.is_none() => Verdict::Pass,
                _ => Verdict::NotEnoughData,
            };
            let (verb, side) = (
                other.map_or("is".to_owned(), |_| {
                    format!("differs from {:?} by", question.against.as_deref().unwrap_or_default())
                }),
                if is_least { "least" } else { "most" },
            );
            let finding = format!("{verb} {value:.4} ({low:.4} to {high:.4}), and must be at {side} {limit:.4}");
            (verdict, meets(value) && lack.is_none(), finding + &lack.unwrap_or_default())
        }
        Some(Estimate { interval: None, count: LABELS_MIN.., .. }) => {
            (Verdict::NotEnoughData, false, "rests on one unit".to_owned())
        }
        Some(Estimate { count, .. }) => {
            (Verdict::NotEnoughData, false, format!("rests on {count} labels, and needs {LABELS_MIN}"))
        }
        None => (Verdict::NotEnoughData, false, "cannot be computed from these lines".to_owned()),
    };
    let whose = if version.is_empty() { String::new() } else { format!(" of {version:?}") };
    let place = group.map_or(String::new(), |group| format!(" in the group {group:?}"));
    Check {
        version: version.to_owned(),
        group: group.map(str::to_owned),
        metric: metric.name.to_owned(),
        requirement: requirement.to_owned(),
        estimate,
        verdict,
        looks_met,
        text: format!("{}{whose}{place} {finding}", metric.name),
    }
}

/// Returns the end of a sentence if a row has too few outcomes for a pass: fewer than `least`, or than their share.
fn lack_of_labels(question: &Question, row: &Row, least: u64) -> Option<String> {
    let Row { labelled, predictions, .. } = *row;
    let needed = if question.if_missing.is_some() { 0.0 } else { (question.labelled_min * predictions as f64).ceil() };
    let needed = least.max(needed as u64);
    (labelled < needed)
        .then(|| format!("; {labelled} of {predictions} predictions have an outcome, and a pass needs {needed}"))
}

/// Minimum labels on which a metric must rest for any verdict. A guess.
const LABELS_MIN: u64 = 30;
/// Maximum size of the names in all checks.
const NAMES_BYTES_MAX: usize = 4 << 20;
const INDEPENDENT: &str = " This assumes independent predictions; if users return, name their field as the unit.";
const INCOMPLETE: &str = "the answer is incomplete";
