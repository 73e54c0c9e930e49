//! Judges the variants of an experiment. The report is the answer of the route, so fields may only be added.

mod doubts;
mod notes;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use self::doubts::Doubt;
use crate::coverage::Coverage;
use crate::design::{Better, Design, Measure, Outcome, Split, Tolerance};
use crate::events::Defect;
use crate::statistics::{Sample, chi_squared, newcombe, sequence, student, welch, wilson};

/// The result of the join.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// The variants that have units.
    pub variants: BTreeMap<String, Arm>,
    /// The variants of each group, if groups are wanted.
    pub groups: BTreeMap<String, BTreeMap<String, Arm>>,
    /// The number of units that saw several variants.
    pub mixed_units: u64,
    /// The number of lines that are left out, by source and defect. Source 0 is the exposure, and the outcomes follow.
    pub defects: BTreeMap<(usize, Defect), u64>,
    /// The use of the lines of each outcome.
    pub coverage: Vec<Coverage>,
    /// Two variants whose names are spellings of one name, such as `A` and `a`.
    pub alike_variants: Option<[String; 2]>,
    /// Whether lines may be missing.
    pub is_incomplete: bool,
}

/// The units of a variant.
#[derive(Clone, Debug, Default)]
pub struct Arm {
    /// Their number.
    pub units: u64,
    /// Their numbers for each outcome.
    pub outcomes: Vec<Sample>,
}

/// The result of an experiment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "ExperimentReport")]
pub struct Report {
    /// Fails if a variant fails, and passes if all pass.
    pub verdict: Verdict,
    /// The verdict in words.
    pub summary: String,
    /// The name of the confidence sequence.
    pub method: String,
    /// The query for exposures.
    pub exposure: String,
    /// The variant with which the others are compared.
    pub control: Option<String>,
    /// The variant with the best goal among those that pass and are better than the control.
    pub winner: Option<String>,
    /// The number of units in exactly one variant.
    pub units: u64,
    /// The number of units in several variants, which are left out.
    pub mixed_units: u64,
    /// The check of the split, if there are two variants.
    pub split: Option<SplitCheck>,
    /// The goal, and then the guardrails.
    pub outcomes: Vec<Outcome>,
    /// The variants, with the control first.
    pub variants: Vec<Variant>,
    /// The groups, which do not affect the verdict.
    pub groups: Vec<Group>,
    /// The problems of the data, and what to do about them.
    pub notes: Vec<Note>,
}

/// Whether a variant may replace the control.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ExperimentVerdict")]
pub enum Verdict {
    /// The goal is better or within its tolerance, no guardrail is worse, and those with a tolerance are within it.
    Pass,
    /// An outcome is worse.
    Fail,
    /// There is no verdict.
    #[default]
    #[serde(other)]
    NotEnoughData,
}

/// A comparison of the numbers of units with the intended split.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct SplitCheck {
    /// The result of the chi-squared test.
    pub p_value: f64,
    /// Whether chance explains the difference.
    pub matches: bool,
}

/// The result of a variant.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Variant {
    /// Its name.
    pub name: String,
    /// The number of its units.
    pub units: u64,
    /// The share of the units that it should have.
    pub intended_share: f64,
    /// `None` for the control and within groups.
    pub verdict: Option<Verdict>,
    /// The result for each outcome.
    pub outcomes: Vec<Estimate>,
}

/// The result of a variant for one outcome.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Estimate {
    /// The number of units that contribute.
    pub units: u64,
    /// The rate or the mean.
    pub value: Option<f64>,
    /// Its 95 % interval for a fixed sample.
    pub interval: Option<[f64; 2]>,
    /// The comparison with the control.
    pub difference: Option<Difference>,
}

/// A comparison with the control.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Difference {
    /// The value of the variant minus that of the control.
    pub value: f64,
    /// The difference as a fraction of the control's value.
    pub relative: Option<f64>,
    /// The 95 % interval for a fixed sample.
    pub interval: [f64; 2],
    /// The p-value for a fixed sample.
    pub p_value: Option<f64>,
    /// The interval of the confidence sequence, if both variants have enough units.
    pub sequence: Option<[f64; 2]>,
    /// The conclusion from the sequence.
    pub finding: Finding,
}

/// The conclusion about one outcome of a variant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ExperimentFinding")]
pub enum Finding {
    /// It is better than that of the control.
    Better,
    /// It is worse, by more than the tolerance if there is one.
    Worse,
    /// Any loss is smaller than the tolerance.
    WithinTolerance,
    /// The data allows none of these.
    #[default]
    #[serde(other)]
    Undecided,
}

/// The units whose first exposure has the same value in a field.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "ExperimentGroup")]
pub struct Group {
    /// The value, which is empty for exposures without the field.
    pub name: String,
    /// The variants, with the control first.
    pub variants: Vec<Variant>,
}

/// A problem of the data.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Note {
    /// The kind, for programs.
    pub kind: String,
    /// The number of lines or units that it concerns.
    pub count: u64,
    /// The problem and what to do about it.
    pub text: String,
}

/// The terms on which variants are compared.
#[derive(Clone, Copy)]
struct Judge<'a> {
    outcomes: &'a [Outcome],
    /// The doubt about each outcome.
    doubts: &'a [Option<Doubt<'a>>],
    control: Option<&'a str>,
    shares: &'a BTreeMap<&'a str, f64>,
    /// The chance that one sequence ever misses.
    alpha: f64,
    /// Whether the data can be trusted.
    decides: bool,
}

impl Report {
    /// Judges an experiment.
    pub fn new(design: &Design, counts: &Counts) -> Self {
        let shares = shares(design.split.as_ref(), counts);
        let units_of = |name: &str| counts.variants.get(name).map_or(0, |arm| arm.units);
        let split = (counts.variants.len() > 1).then(|| {
            let p_value = chi_squared(&Vec::from_iter(shares.iter().map(|(name, share)| (units_of(name), *share))));
            SplitCheck { p_value, matches: p_value >= SPLIT_P_VALUE_MIN }
        });
        let control = named_control(design, counts).or_else(|| guessed_control(counts));
        // All sequences hold together (Bonferroni).
        let alpha = ALPHA / (shares.len().saturating_sub(1) * design.outcomes.len()).max(1) as f64;
        let doubts =
            Vec::from_iter(design.outcomes.iter().enumerate().map(|(at, outcome)| Doubt::of(counts, at, outcome)));
        let decides = !counts.is_incomplete
            && counts.alike_variants.is_none()
            && !doubts.iter().flatten().any(|doubt| doubt.prevents_any_verdict())
            && split.is_some_and(|split| split.matches);
        let judge = Judge { outcomes: &design.outcomes, doubts: &doubts, control, shares: &shares, alpha, decides };
        let mut variants = judge.variants(&counts.variants);
        for variant in variants.iter_mut().filter(|variant| Some(&*variant.name) != control) {
            variant.verdict = Some(judge.verdict(variant));
        }
        let within = Judge { alpha: alpha / counts.groups.len().max(1) as f64, ..judge };
        let group = |(name, arms): (&String, _)| Group { name: name.clone(), variants: within.variants(arms) };
        let mut report = Self {
            verdict: verdict_of_all(&variants),
            method: METHOD.to_owned(),
            exposure: design.exposure.clone(),
            control: control.map(str::to_owned),
            winner: judge.winner(&variants),
            units: variants.iter().map(|variant| variant.units).sum(),
            mixed_units: counts.mixed_units,
            split,
            outcomes: design.outcomes.clone(),
            variants,
            groups: counts.groups.iter().map(group).collect(),
            ..Self::default()
        };
        (report.summary, report.notes) = notes::explain(design, counts, &doubts, &report);
        report
    }
}

impl Estimate {
    fn finding(&self) -> Finding {
        self.difference.map_or(Finding::Undecided, |difference| difference.finding)
    }
}

impl Judge<'_> {
    fn variants(&self, arms: &BTreeMap<String, Arm>) -> Vec<Variant> {
        let variant = |(name, arm): (&String, &Arm)| {
            let control = self.control.filter(|control| control != name).and_then(|control| arms.get(control));
            let estimate = |(at, sample): (usize, &Sample)| {
                self.estimate(at, *sample, control.and_then(|control| control.outcomes.get(at).copied()))
            };
            let outcomes = (0..self.outcomes.len()).zip(&arm.outcomes).map(estimate).collect();
            let intended_share = self.shares.get(name.as_str()).copied().unwrap_or_default();
            Variant { name: name.clone(), units: arm.units, intended_share, verdict: None, outcomes }
        };
        let mut variants = Vec::from_iter(arms.iter().map(variant));
        variants.sort_by_key(|variant| Some(&*variant.name) != self.control);
        variants
    }

    fn estimate(&self, at: usize, sample: Sample, control: Option<Sample>) -> Estimate {
        let is_rate = self.outcomes[at].measure == Measure::Rate;
        let has_interval = |sample: &Sample| sample.count >= if is_rate { 1 } else { 2 };
        let control = control.filter(|control| has_interval(control) && has_interval(&sample));
        Estimate {
            units: sample.count,
            value: (sample.count > 0).then_some(sample.mean),
            interval: has_interval(&sample).then(|| if is_rate { wilson(sample) } else { student(sample) }),
            difference: control.map(|control| self.difference(at, control, sample)),
        }
    }

    fn difference(&self, at: usize, control: Sample, other: Sample) -> Difference {
        let outcome = &self.outcomes[at];
        let ((interval, p_value), samples) = match outcome.measure {
            Measure::Rate => (newcombe(control, other), [control.smoothed(), other.smoothed()]),
            Measure::Sum | Measure::Mean => (welch(control, other), [control, other]),
        };
        let sequence =
            (control.count.min(other.count) >= UNITS_MIN).then(|| sequence(samples[0], samples[1], self.alpha));
        let tolerated = outcome.tolerance.map(|tolerance| match tolerance {
            Tolerance::Relative(fraction) => fraction * control.mean.abs(),
            Tolerance::Absolute(loss) => loss,
        });
        let gain =
            sequence.map(|[low, high]| if outcome.better == Better::Higher { [low, high] } else { [-high, -low] });
        let finding = match gain.filter(|_| self.decides) {
            Some([_, most]) if most < -tolerated.unwrap_or(0.0) => Finding::Worse,
            Some(_) if self.doubts[at].is_some_and(|doubt| doubt != Doubt::FewValues) => Finding::Undecided,
            Some([least, _]) if least > 0.0 => Finding::Better,
            Some([least, _]) if tolerated.is_some_and(|loss| least > -loss) => Finding::WithinTolerance,
            Some(_) | None => Finding::Undecided,
        };
        let value = other.mean - control.mean;
        let relative = (control.mean != 0.0).then(|| value / control.mean.abs());
        Difference { value, relative, interval, p_value, sequence, finding }
    }

    fn verdict(&self, variant: &Variant) -> Verdict {
        if variant.outcomes.iter().any(|estimate| estimate.finding() == Finding::Worse) {
            Verdict::Fail
        } else if variant.outcomes.is_empty() || first_open(self.outcomes, self.doubts, variant).is_some() {
            Verdict::NotEnoughData
        } else {
            Verdict::Pass
        }
    }

    fn winner(&self, variants: &[Variant]) -> Option<String> {
        let passing = variants.iter().filter(|variant| variant.verdict == Some(Verdict::Pass));
        let gain = |variant: &Variant| variant.outcomes[0].difference.map_or(0.0, |difference| difference.value.abs());
        let better = passing.filter(|variant| variant.outcomes[0].finding() == Finding::Better);
        better.max_by(|one, other| gain(one).total_cmp(&gain(other))).map(|variant| variant.name.clone())
    }
}

/// Returns the first outcome of a variant that needs a finding and has none: the goal, a guardrail with a tolerance, or one
/// in doubt.
fn first_open(outcomes: &[Outcome], doubts: &[Option<Doubt<'_>>], variant: &Variant) -> Option<usize> {
    let is_needed = |at: usize| at == 0 || outcomes[at].tolerance.is_some() || doubts[at].is_some();
    (0..variant.outcomes.len()).find(|at| is_needed(*at) && variant.outcomes[*at].finding() == Finding::Undecided)
}

fn verdict_of_all(variants: &[Variant]) -> Verdict {
    let verdicts = Vec::from_iter(variants.iter().filter_map(|variant| variant.verdict));
    if verdicts.contains(&Verdict::Fail) {
        Verdict::Fail
    } else if verdicts.is_empty() || verdicts.contains(&Verdict::NotEnoughData) {
        Verdict::NotEnoughData
    } else {
        Verdict::Pass
    }
}

/// Returns the intended share of each variant that has units or should have some.
fn shares<'a>(split: Option<&'a Split>, counts: &'a Counts) -> BTreeMap<&'a str, f64> {
    let unnamed = if split.is_some() { 0.0 } else { 1.0 / counts.variants.len() as f64 };
    let mut shares = BTreeMap::from_iter(counts.variants.keys().map(|name| (name.as_str(), unnamed)));
    shares.extend(split.iter().flat_map(|split| &split.0).map(|(name, share)| (name.as_str(), *share)));
    shares
}

/// Returns the control that the design names, or else a variant with a usual name, or else the first one of the split.
fn named_control<'a>(design: &'a Design, counts: &'a Counts) -> Option<&'a str> {
    let named = |usual: &&str| counts.variants.keys().find(|name| name.eq_ignore_ascii_case(usual));
    let first = design.split.as_ref().map(|split| &split.0[0].0);
    design.control.as_ref().or_else(|| CONTROLS.iter().find_map(named)).or(first).map(String::as_str)
}

/// Returns the first variant by name, where `v9` comes before `v10`, and usual names of treatments come last.
fn guessed_control(counts: &Counts) -> Option<&str> {
    let order = |name: &&String| {
        let numbers = name.split(|letter: char| !letter.is_ascii_digit()).filter_map(|digits| digits.parse().ok());
        let is_treatment = TREATMENTS.iter().any(|usual| name.eq_ignore_ascii_case(usual));
        (is_treatment, name.replace(|letter: char| letter.is_ascii_digit(), ""), numbers.collect::<Vec<u64>>())
    };
    counts.variants.keys().min_by_key(order).map(String::as_str)
}

/// Minimum units of a variant for a verdict. A guess: the sequence relies on the central limit theorem.
pub const UNITS_MIN: u64 = 100;
/// The chance that any sequence of an experiment ever misses.
const ALPHA: f64 = 0.05;
/// The usual limit for a mismatch of the sample ratio.
const SPLIT_P_VALUE_MIN: f64 = 0.001;
const METHOD: &str = "asymptotic confidence sequence (Gaussian mixture), 95 %";
#[rustfmt::skip]
const CONTROLS: &[&str] = &[
    "control", "baseline", "stable", "current", "champion", "old", "off", "false", "default", "holdout", "original", "legacy",
    "disabled", "none", "no",
];
const TREATMENTS: [&str; 7] = ["canary", "candidate", "challenger", "treatment", "new", "on", "true"];

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
