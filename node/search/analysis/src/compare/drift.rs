//! Compares a selection with a profile, as a whole and in each group, and gives the verdict for a canary.

mod gaps;

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::cells::{Cells, count_values};
use super::columns::Table;
use super::findings::FINDINGS_MAX;
use super::profile::{Part, Profile, Shape, entry};
use super::statistics::Criteria;
use super::trials::Trials;
use super::units::{Activity, Observations};
use super::{Choice, FieldSource, Finding, GROUPS_MAX, LINES_MIN, Report, Samples, SetSize, Verdict, dates, keys};

/// The settings of a comparison for drift.
#[derive(Clone, Debug, PartialEq)]
pub struct DriftOptions {
    /// The score that a finding must exceed.
    pub threshold: f64,
    /// The fields to compare.
    pub choice: Choice,
    /// The field whose values are the groups.
    pub each: Option<String>,
}

/// The result of a comparison for drift. Its JSON is part of the HTTP API.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Drift {
    /// The comparison of all lines. Its verdict includes the groups.
    #[serde(flatten)]
    pub report: Report,
    /// The verdict for a canary.
    pub check: Check,
    /// The reason for `check`, for people.
    pub reason: String,
    /// New and missing values that chance does not explain, with a score below the threshold.
    pub minor: Vec<Finding>,
    /// The field whose values are the groups.
    pub each: Option<String>,
    /// The largest groups. Those that differ come first.
    pub groups: Vec<Group>,
    /// Number of further groups.
    pub groups_left_out: usize,
    /// The fields whose values are not compared, although the user has not excluded them.
    pub left_out: BTreeSet<String>,
}

/// The comparison of the lines that have one value of a field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "DriftGroup")]
pub struct Group {
    /// The value.
    pub value: String,
    /// Whether the group differs from the same group of the baseline.
    pub verdict: Verdict,
    /// The verdict for a canary, for this group alone.
    pub check: Check,
    /// Number of lines in the sample of the selection.
    pub lines: usize,
    /// Number of lines in the sample of the baseline. 0 if it has too few.
    pub baseline_lines: usize,
    /// The differences, largest first.
    pub findings: Vec<Finding>,
}

/// The verdict for a canary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    /// Nothing differs, and there are enough lines to tell.
    Pass,
    /// Something differs.
    Fail,
    /// There are too few lines to tell, or some may be missing.
    NotEnoughData,
}

impl DriftOptions {
    /// Returns the options for a saved baseline, in which names may lack its prefix. Fails if it lacks the groups.
    pub fn for_saved(self, profile: &Profile) -> Result<Self, String> {
        let known = profile.names();
        let each = self.each.map(|each| self.choice.known_name(&profile.prefix, &each, &known));
        if let Some(each) = each.as_ref().filter(|_| each != profile.each) {
            let saved = profile.each.as_ref().map(|saved| format!(", but of {saved}")).unwrap_or_default();
            return Err(format!("the baseline has no groups of {each}{saved}; save it with --each {each}"));
        }
        let choice = self.choice.with_prefix(&profile.prefix, &known).with_keys_of(&profile.choice);
        Ok(Self { choice, each, ..self })
    }
}

impl Drift {
    /// Compares the selection of `samples` with `saved`, or else with their baseline.
    ///
    /// Without a unit, there is no verdict if the lines fail, but pass when an id that repeats is the unit.
    pub fn new(samples: &Samples, saved: Option<Profile>, options: &DriftOptions) -> Self {
        let mut drift = Self::judged(samples, saved.as_ref(), options);
        let is_doubtful = drift.check == Check::Fail && drift.report.units.is_none();
        let Some(id) = drift.report.repetition.as_ref().filter(|_| is_doubtful).map(|it| it.field.clone()) else {
            return drift;
        };
        let by_unit = DriftOptions { choice: options.choice.clone().with_unit(Some(&id)), ..options.clone() };
        if Self::judged(samples, saved.as_ref(), &by_unit).check == Check::Pass {
            drift.withdraw(format!("{}, but none if each {id} counts once; choose a --unit", drift.reason));
        }
        drift
    }

    fn judged(samples: &Samples, saved: Option<&Profile>, options: &DriftOptions) -> Self {
        let (choice, [size, baseline_size]) = (&options.choice, samples.sizes());
        let observed = Observations::new(samples, choice);
        let table = Table::new(&observed.samples);
        let known = saved.into_iter().flat_map(Profile::names).chain(table.names()).map(str::to_owned).collect();
        let of_lines = || Cow::Owned(Profile::new(&table, (1, baseline_size), choice.clone(), options.each.clone()));
        let profile = saved.map_or_else(of_lines, Cow::Borrowed);
        let (whole, groups) = Cells::read(&table, 0, options.each.as_deref());
        let (mut drift, has_fields) = Self::with_findings((&whole, size), &groups, &profile, options);

        let Self { report, groups, each, .. } = &mut drift;
        report.units = observed.units(Some(profile.whole.lines));
        report.repetition = observed.repetition(&table, choice).or_else(|| profile.repetition.clone());
        report.unmatched = gaps::unmatched(&known, &whole, &profile, options);
        report.unmatched.extend(gaps::unread(samples, &profile, choice));
        report.unmatched.extend(keys::shared(samples, |name| {
            choice.allows(name) && profile.choice.allows(name) || choice.divides(name) || each.as_deref() == Some(name)
        }));
        report.unmatched.extend(observed.unmatched.clone());
        let activity = saved.map(|it| it.activity.clone().unwrap_or_else(|| Activity::of_lines(it.whole.lines)));
        let lists = groups.iter_mut().map(|group| &mut group.findings).chain([&mut report.findings]);
        report.unmatched.extend(observed.withdraw_explained(activity.as_ref(), lists));

        drift.conclude([whole.lines, profile.whole.lines], has_fields, options.threshold);
        if let Some(advice) = drift.suspect_dates(&whole, &profile) {
            drift.reason = format!("{}; {advice}", drift.reason);
        }
        if let Some(unmatched) = observed.unmatched.as_ref().filter(|_| drift.check == Check::Fail) {
            drift.withdraw(unmatched.to_string());
        }
        drift
    }

    /// Returns the findings without verdicts, and whether the values of any field were compared.
    fn with_findings(
        (whole, size): (&Cells<'_>, SetSize),
        groups: &BTreeMap<String, Cells<'_>>,
        profile: &Profile,
        DriftOptions { threshold, choice, each }: &DriftOptions,
    ) -> (Self, bool) {
        let (fields, mut left_out) = divide_fields(whole, profile, choice);
        let unknown = Part::default();
        let of_baseline = |value| entry(&profile.groups, value).map_or(&unknown, |(_, part)| part);
        let mut groups: Vec<_> = groups.iter().map(|(value, cells)| (value, cells, of_baseline(value))).collect();
        groups.sort_by_key(|(_, cells, part)| Reverse((part.lines > 0, cells.lines)));
        let groups_left_out = groups.len().saturating_sub(GROUPS_MAX);
        groups.truncate(GROUPS_MAX);

        let of_whole = trials(&fields, whole, &profile.whole);
        let unique = fields.iter().zip(&of_whole).filter(|(_, trials)| trials.is_unique);
        left_out.extend(unique.map(|(field, _)| (*field).to_owned()));
        let has_fields = of_whole.iter().any(|trials| !trials.is_unique);
        let of_groups: Vec<_> = groups.iter().map(|(_, cells, part)| trials(&fields, cells, part)).collect();
        let tests = of_groups.iter().flatten().chain(&of_whole).map(Trials::count).sum();
        let (criteria, check) = (Criteria { threshold: *threshold, tests }, Check::NotEnoughData);
        let groups = groups.into_iter().zip(of_groups).map(|((value, cells, part), trials)| {
            let ([findings, _], verdict) = (judge(trials, criteria), Verdict::TooFewLines);
            Group { value: value.clone(), verdict, check, lines: cells.lines, baseline_lines: part.lines, findings }
        });
        let (groups, [findings, minor]) = (groups.collect(), judge(of_whole, criteria));
        let report = Report { findings, ..Report::empty([size, profile.size]) };
        let (reason, each, left_out) = (String::new(), each.clone(), left_out.into_iter().take(LEFT_OUT_MAX).collect());
        (Self { report, check, reason, minor, each, groups, groups_left_out, left_out }, has_fields)
    }

    /// Gives the verdicts. `lines` are the numbers of lines that were compared.
    fn conclude(&mut self, lines: [usize; 2], has_fields: bool, threshold: f64) {
        for group in &mut self.groups {
            (group.verdict, group.check) =
                verdicts(!group.findings.is_empty(), [group.lines, group.baseline_lines], LARGE);
        }
        self.groups.sort_by_key(|group| group.findings.is_empty());
        let differs = !self.report.findings.is_empty() || self.groups.iter().any(|group| !group.findings.is_empty());
        let noise_max = threshold.clamp(NOISE_MIN, LARGE);
        (self.report.verdict, self.check) = verdicts(differs, lines, noise_max);
        (self.check, self.reason) = self.explain(lines, has_fields, noise_max);
    }

    /// Returns advice if a field that differs from a file may have dates there.
    fn suspect_dates(&self, selection: &Cells<'_>, profile: &Profile) -> Option<String> {
        let findings = self.report.findings.iter().chain(self.groups.iter().flat_map(|group| &group.findings));
        let mut fields = findings.map(|finding| finding.field.as_str()).filter(|_| profile.is_file);
        fields.find_map(|field| dates::suspicion(field, profile.whole.fields.get(field)?, selection.of(field)))
    }

    /// Withdraws the verdict for a canary, because lines may be missing.
    pub fn note_incomplete(&mut self) {
        self.withdraw("the answer is incomplete".to_owned());
    }

    fn withdraw(&mut self, reason: String) {
        (self.check, self.reason) = (Check::NotEnoughData, reason);
        self.groups.iter_mut().for_each(|group| group.check = Check::NotEnoughData);
    }

    /// Returns the verdict and its reason. A comparison of nothing, or of less than the user has asked for, does not pass.
    fn explain(&self, [selection, baseline]: [usize; 2], has_fields: bool, noise_max: f64) -> (Check, String) {
        let Report { findings, unmatched, units, .. } = &self.report;
        let lines = if units.is_some() { "units" } else { "lines" };
        let each = self.each.as_deref().unwrap_or_default();
        let unjudged = self.groups.iter().filter(|group| group.check == Check::NotEnoughData).count();
        let lacking = |reason| (Check::NotEnoughData, reason);
        match self.check {
            Check::Fail => {
                let of_groups = self.groups.iter().flat_map(|group| group.findings.iter().map(move |it| (group, it)));
                let of_groups = of_groups.filter(|(_, it)| findings.iter().all(|other| other.field != it.field));
                let of_groups = of_groups.map(|(group, it)| format!("{} for {each}={:?}", it.field, group.value));
                let mut seen = BTreeSet::new();
                let names =
                    findings.iter().map(|it| it.field.clone()).chain(of_groups).filter(|it| seen.insert(it.clone()));
                (Check::Fail, format!("differences in {}", Vec::from_iter(names.take(NAMED_MAX)).join(", ")))
            }
            Check::Pass | Check::NotEnoughData if let Some(first) = unmatched.first() => lacking(first.to_string()),
            Check::NotEnoughData => lacking(format!(
                "the selection has {selection} {lines} and the baseline {baseline}; {} in each are enough",
                (2.0 * CHI_SQUARED / noise_max).ceil()
            )),
            Check::Pass if !has_fields => lacking("no field was compared; check the names of the fields".to_owned()),
            Check::Pass if self.each.is_some() && unjudged == self.groups.len() => lacking(format!(
                "no value of {each} has enough {lines} in both sets; {} in each are enough",
                (2.0 * CHI_SQUARED / LARGE).ceil()
            )),
            Check::Pass => match unjudged + self.groups_left_out {
                0 => (Check::Pass, "no field differs".to_owned()),
                small => (Check::Pass, format!("no field differs; groups too small to tell: {small}")),
            },
        }
    }
}

/// Returns the fields to compare, and those that are left out although the user has not excluded them.
fn divide_fields<'a>(selection: &Cells<'a>, profile: &'a Profile, choice: &Choice) -> (Vec<&'a str>, BTreeSet<String>) {
    let is_left_out = |field: &str| {
        let (known, cells) = (profile.whole.fields.get(field), selection.of(field));
        let has_one_value = known.is_none_or(|known| match &known.shape {
            Shape::Values { counts, rare_max } => counts.len() == 1 && *rare_max == 0,
            Shape::Unique | Shape::Numbers(_) => false,
        });
        // A label such as `track="canary"` names the set, and says nothing about its lines.
        let is_label = !cells.is_empty() && cells.iter().all(|cell| cell.source == FieldSource::Labels);
        let names_set = is_label && has_one_value && count_values(cells).len() == 1;
        let is_foreign = match known {
            Some(known) => known.shape == Shape::Unique || dates::are_confirmed(known, cells),
            None => profile.choice.is_open() && choice.is_open(),
        };
        let is_named = choice.names(field) || profile.choice.names(field);
        profile.choice.is_deployment(field) || (!is_named && (names_set || (profile.is_file && is_foreign)))
    };
    let all: BTreeSet<&str> =
        profile.whole.fields.keys().map(String::as_str).chain(selection.fields.keys().copied()).collect();
    let wanted = all.into_iter().filter(|field| choice.allows(field) && profile.choice.allows(field));
    let (left_out, fields): (Vec<_>, Vec<_>) = wanted.partition(|field| is_left_out(field));
    (fields, left_out.into_iter().map(str::to_owned).collect())
}

fn trials<'a>(fields: &[&'a str], selection: &Cells<'_>, baseline: &Part) -> Vec<Trials<'a>> {
    if selection.lines.min(baseline.lines) < LINES_MIN {
        return Vec::new();
    }
    fields.iter().map(|field| Trials::new(field, selection, baseline)).collect()
}

/// Returns the findings above the threshold and the minor ones, largest first.
fn judge(trials: Vec<Trials<'_>>, criteria: Criteria) -> [Vec<Finding>; 2] {
    let mut all = [Vec::new(), Vec::new()];
    for found in trials.into_iter().map(|trials| trials.judge(criteria)) {
        all.iter_mut().zip(found).for_each(|(all, found)| all.extend(found));
    }
    for findings in &mut all {
        findings.sort_by(|one, other| other.score.total_cmp(&one.score));
        findings.truncate(FINDINGS_MAX);
    }
    all
}

/// Returns both verdicts. A pass needs so many lines that the score of equal populations stays below `noise_max`.
fn verdicts(differs: bool, lines: [usize; 2], noise_max: f64) -> (Verdict, Check) {
    let noise = (1.0 / lines[0] as f64 + 1.0 / lines[1] as f64) * CHI_SQUARED;
    match differs {
        true => (Verdict::Different, Check::Fail),
        false if lines[0].min(lines[1]) < LINES_MIN => (Verdict::TooFewLines, Check::NotEnoughData),
        false => (Verdict::Alike, if noise <= noise_max { Check::Pass } else { Check::NotEnoughData }),
    }
}

/// The 95th percentile of the chi-squared distribution for ten bins. Times 1/n + 1/m, it is that of the score of two equal
/// populations (Yurdakul and Naranjo, 2020).
const CHI_SQUARED: f64 = 16.919;
/// The customary score from which a difference is large.
pub const LARGE: f64 = 0.25;
/// The least noise that a pass can require. Samples are too small for less.
const NOISE_MIN: f64 = 0.02;
/// Maximum fields that the reason names.
const NAMED_MAX: usize = 10;
/// Maximum names of the fields that are left out.
const LEFT_OUT_MAX: usize = 100;
