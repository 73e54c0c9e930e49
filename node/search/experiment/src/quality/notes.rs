//! Says which lines are left out, and finds the signs of a wrong field or query. These prevent a verdict.
//!
//! A note must never quote an outcome, because alerts repeat it, and erasures look only for the predictions in these.

use serde::{Deserialize, Serialize};

use super::estimate::{Estimate, Possible};
use super::question::{Question, Task};
use super::report::Version;
use super::scan::Read;
use crate::{Lines, UNITS_MIN};

/// A remark on the lines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "QualityNote")]
pub struct Note {
    /// A word for programs, such as `no_id`.
    pub kind: String,
    /// A sentence for people.
    pub text: String,
    /// Whether the metrics may be wrong, so that there is no verdict.
    pub prevents_verdict: bool,
}

/// The input of the notes.
pub(super) struct Evidence<'a> {
    pub(super) question: &'a Question,
    pub(super) possible: Possible,
    /// In the order of their numbers.
    pub(super) versions: &'a [Version],
    pub(super) conflicts: &'a [u64],
    /// For each class, the labelled predictions that predict it, that have it as their label, and that do both.
    pub(super) classes: &'a [[f64; 3]],
    /// The names of the classes, with the positive one first.
    pub(super) class_names: &'a [String],
    pub(super) read: &'a Read,
}

/// Returns all notes. The most basic mistake comes first.
pub(super) fn notes(evidence: &Evidence<'_>) -> Vec<Note> {
    let mut notes = [evidence.of_predictions(), evidence.of_outcomes()].concat();
    if !notes.iter().any(|note| note.prevents_verdict) {
        notes.extend(evidence.of_labels().into_iter().chain(evidence.uneven_labels()));
    }
    notes
}

impl Evidence<'_> {
    fn of_predictions(&self) -> Vec<Note> {
        let Self { question, read, .. } = self;
        if read.ids.total() == 0 {
            return vec![note("no_predictions", "the query for the predictions finds no line in the time range", true)];
        }
        let value = [&question.predicted, &question.score].into_iter().flatten().map(|field| format!("{field:?}"));
        let value = format!("a usable value in {}", Vec::from_iter(value).join(" and "));
        let mut of_versions = Vec::new();
        for ((version, lines), conflicts) in self.versions.iter().zip(read.values).zip(self.conflicts) {
            let (name, all) = (&version.all.name, version.all.predictions + conflicts);
            let whose = if name.is_empty() { "predictions".to_owned() } else { format!("predictions of {name:?}") };
            of_versions.extend(left_out("no_value", lines, (&whose, &value), LEFT_OUT_MAX));
            let text = format!(
                "left out {conflicts} of {all} {whose}, because one id has different predictions, or different labels at one \
                 time; check the fields for the id and the version"
            );
            of_versions.extend(
                (*conflicts > 0).then(|| note("conflicts", &text, *conflicts as f64 > LEFT_OUT_MAX * all as f64)),
            );
        }
        of_versions.sort_by(|one, other| one.text.cmp(&other.text));
        let within =
            |what: &str, field: &Option<String>| format!("{what} in {:?}", field.as_deref().unwrap_or_default());
        let no_unit = format!(
            "{} of the predictions lack {}, and count as units of their own",
            percent(read.units),
            within("a unit", &question.unit)
        );
        let all = [
            left_out("no_id", read.ids, ("predictions", &format!("an id in {:?}", question.id)), LEFT_OUT_MAX),
            left_out(
                "no_version",
                read.versions,
                ("predictions", &within("a version", &question.version)),
                LEFT_OUT_MAX,
            ),
            (read.units.left_out > 0).then(|| note("no_unit", &no_unit, read.units.left_out > read.units.usable)),
            self.without_group(&within("a group", &question.by)),
        ];
        all.into_iter().flatten().chain(of_versions).collect()
    }

    /// Warns of predictions that have no part in the gaps, because they lack the `group`.
    fn without_group(&self, group: &str) -> Option<Note> {
        let rows = self.versions.iter().flat_map(|version| &version.groups);
        let count =
            |is_empty| rows.clone().filter(|row| row.name.is_empty() == is_empty).map(|row| row.predictions).sum();
        let lines = Lines { usable: count(false), left_out: count(true) };
        let text = match lines.usable {
            0 => format!("no prediction has {group}"),
            _ => format!("{} of the predictions lack {group}, and have no part in the gaps", percent(lines)),
        };
        (lines.left_out > 0).then(|| note("no_group", &text, lines.left_out > lines.usable))
    }

    fn of_outcomes(&self) -> Vec<Note> {
        let Self { question, read, .. } = self;
        let total = |count: fn(&Version) -> u64| self.versions.iter().map(count).sum::<u64>();
        if read.outcome_ids.total() == 0 {
            return vec![note("no_outcomes", "the query for the outcomes finds no line", true)];
        }
        // A lost outcome shows as a missing label, unless that has a meaning.
        let share_max = if question.if_missing.is_some() { LEFT_OUT_MAX } else { 0.99 };
        let label = [&question.item, &question.label].into_iter().flatten().map(|field| format!("{field:?}"));
        let mut label = format!("a usable value in {}", Vec::from_iter(label).join(" and "));
        // Among words, `None` may be meant as a class. Leaving it out would hide all mistakes in that class.
        let has_words = self.class_names.iter().any(|name| name.parse::<f64>().is_err());
        if has_words {
            label.push_str("; None and null are no class, so rename such a class, or narrow the query");
        }
        let is_unmatched =
            read.labels.usable > 0 && total(|it| it.all.predictions) > 0 && total(|it| it.all.labelled) == 0;
        let unmatched =
            format!("no outcome has the id of a prediction; compare {:?} with {:?}", question.outcome_id, question.id);
        let all = [
            left_out(
                "no_outcome_id",
                read.outcome_ids,
                ("outcomes", &format!("an id in {:?}", question.outcome_id)),
                share_max,
            ),
            left_out("no_label", read.labels, ("outcomes", &label), if has_words { LEFT_OUT_MAX } else { share_max }),
            is_unmatched.then(|| note("unmatched", &unmatched, true)),
        ];
        all.into_iter().flatten().collect()
    }

    /// Returns the first sign that predictions and labels do not fit together.
    fn of_labels(&self) -> Option<Note> {
        let Self { question, possible, classes, .. } = self;
        let (is_class, has_score) = (possible.task == Task::Class, question.score.is_some());
        let labels = classes.iter().filter(|counts| counts[1] > 0.0).count();
        let has_positives = classes.first().is_some_and(|counts| counts[1] > 0.0);
        let is_disjoint = question.predicted.is_some() && classes.iter().all(|counts| counts[0] * counts[1] == 0.0);
        let mut gains = self.versions.iter().filter_map(|version| version.all.metrics.get("ndcg"));
        let has_one_field =
            question.label.is_some() && [&question.predicted, &question.score].contains(&&question.label);
        let signs = [
            (
                has_one_field && self.read.shares_lines,
                "own_labels",
                "predictions are their own labels; narrow the query for the outcomes, so that it finds no predictions",
                true,
            ),
            (
                possible.task == Task::Ranking && gains.all(|it| it.value == 0.0),
                "no_hits",
                "no ranking has a relevant item; check the fields with the items",
                true,
            ),
            (is_class && labels < 2, "one_class", "all labels have one class; check the field with the label", true),
            (
                is_class && is_disjoint,
                "other_classes",
                "no predicted class occurs as a label; both must be spelled alike",
                true,
            ),
            (
                possible.is_binary && !has_positives,
                "no_positives",
                "no label has the positive class; check its spelling",
                true,
            ),
            (
                possible.is_binary && self.has_misspelt_positives(),
                "other_spelling",
                "the positive class seems to have two spellings; predictions and labels must spell it alike",
                true,
            ),
            (
                is_class && !possible.is_binary && has_score,
                "no_positive_class",
                "the score is not used, because the classes are not 0 and 1; name the positive class",
                question.predicted.is_none(),
            ),
            (
                is_class && !possible.is_binary,
                "mean_of_classes",
                "precision and recall are means over all classes; name a positive class to get its own, and the gaps",
                false,
            ),
            (
                has_score && !possible.has_decisions,
                "no_threshold",
                "some scores are not between 0 and 1, so only the AUC is known; name a threshold to get the rates",
                false,
            ),
            (
                has_score && !possible.has_probabilities,
                "no_probabilities",
                "some scores are not between 0 and 1, so there is no log loss and no calibration",
                false,
            ),
        ];
        signs.into_iter().find(|(applies, ..)| *applies).map(|(_, kind, text, prevents)| note(kind, text, prevents))
    }

    /// Returns whether another class is a word that differs from the positive one only in case, or is predicted in its place
    /// and is never a label. It would count as negative, and hide the false positives.
    fn has_misspelt_positives(&self) -> bool {
        let Some((positive, others)) = self.class_names.split_first() else { return false };
        let is_predicted = self.classes.first().is_some_and(|counts| counts[0] > 0.0);
        others.iter().any(|name| name.len() > 1 && name.eq_ignore_ascii_case(positive))
            || (!is_predicted && self.classes.iter().any(|counts| counts[0] > 0.0 && counts[1] == 0.0))
    }

    /// Warns if versions differ in their shares of labels by more than chance.
    fn uneven_labels(&self) -> Option<Note> {
        let rows = self.versions.iter().map(|version| &version.all).filter(|row| row.predictions >= UNITS_MIN);
        let mut rows = Vec::from_iter(rows.filter(|_| self.question.if_missing.is_none()));
        rows.sort_by(|one, other| {
            one.unlabelled_share.total_cmp(&other.unlabelled_share).then(one.name.cmp(&other.name))
        });
        let pair = [*rows.last()?, *rows.first()?];
        let [most, least] = pair.map(|row| Estimate::rate(row.unlabelled_share, Some(row.predictions as f64), 0));
        let difference = most.minus(least);
        let [most, least] = pair.map(|row| format!("{:.1}% of {:?}", 100.0 * row.unlabelled_share, row.name));
        let text = format!("labels are missing unevenly, for {most} and {least}, so the metrics may not be comparable");
        (difference.value > UNEVEN && difference.interval?[0] > 0.0).then(|| note("uneven_labels", &text, false))
    }
}

/// Returns a note if some `lines` of a kind lack something. More than `share_max` prevent a verdict.
fn left_out(kind: &str, lines: Lines, (whose, lacking): (&str, &str), share_max: f64) -> Option<Note> {
    let text = format!("left out {} of the {whose}, which lack {lacking}", percent(lines));
    (lines.left_out > 0).then(|| note(kind, &text, lines.left_out as f64 > share_max * lines.total() as f64))
}

fn percent(lines: Lines) -> String {
    let percent = 100.0 * lines.left_out as f64 / lines.total() as f64;
    if percent < 0.1 { "less than 0.1%".to_owned() } else { format!("{percent:.1}%") }
}

fn note(kind: &str, text: &str, prevents_verdict: bool) -> Note {
    Note { kind: kind.to_owned(), text: text.to_owned(), prevents_verdict }
}

/// Maximum share of lines that can be left out without preventing a verdict. A guess.
const LEFT_OUT_MAX: f64 = 0.05;
/// The difference between two shares of missing labels that deserves a warning. A guess.
const UNEVEN: f64 = 0.05;
