//! Judges the variants of an experiment. The report is the answer of the route, so fields may only be added.

mod contrast;
mod doubts;
mod notes;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use self::contrast::Contrast;
use self::doubts::Doubt;
use crate::coverage::Coverage;
use crate::design::{Design, Measure, Outcome, Split};
use crate::events::Defect;
use crate::statistics::{ALPHA, Sample, chi_squared, student, wilson};

/// The result of the join.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// The variants that have units.
    pub variants: BTreeMap<String, Arm>,
    /// The variants of each group, if groups are wanted.
    pub groups: BTreeMap<String, BTreeMap<String, Arm>>,
    /// The number of units that saw several variants.
    pub mixed_units: u64,
    /// The variants if these units count in the first one that they saw. Empty if there are none.
    pub with_mixed_units: BTreeMap<String, Arm>,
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
    /// The name of the method that decides.
    pub method: String,
    /// Whether the test for a fixed sample decides, which is valid once.
    #[serde(rename = "final")]
    pub is_final: bool,
    /// The start of the time range, in RFC 3339.
    pub start: Option<String>,
    /// Its end.
    pub end: Option<String>,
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
    /// The goal is better or within its tolerance, guardrails with a tolerance are within it, and no other shows harm.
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
    /// The verdict if units in several variants count in their first. `None` unless it differs, which prevents a verdict.
    pub verdict_with_mixed_units: Option<Verdict>,
    /// An estimate of the further units, in all variants together, that decide the first open outcome if its values stay.
    pub units_needed: Option<u64>,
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
    /// The interval of a final test, corrected for several variants. It decides in place of the sequence.
    pub final_interval: Option<[f64; 2]>,
    /// The conclusion from the interval that decides.
    pub finding: Finding,
    /// The greatest loss within that interval, or 0.
    pub possible_loss: Option<f64>,
    /// Whether a guardrail without a tolerance looks worse, which prevents a pass even without a finding.
    pub shows_harm: bool,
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
    /// The chance that an interval that decides misses.
    alpha: f64,
    is_final: bool,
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
        // All sequences hold together (Bonferroni). A final test is the usual one, so only its variants share the error.
        let (outcomes, is_final) = (&design.outcomes[..], design.is_final);
        let alpha = ALPHA / (shares.len().saturating_sub(1) * if is_final { 1 } else { outcomes.len() }).max(1) as f64;
        let doubts =
            Vec::from_iter(design.outcomes.iter().enumerate().map(|(at, outcome)| Doubt::of(counts, at, outcome)));
        let decides = !counts.is_incomplete
            && counts.alike_variants.is_none()
            && !doubts.iter().flatten().any(|doubt| doubt.prevents_any_verdict())
            && split.is_some_and(|split| split.matches);
        let judge = Judge { outcomes, doubts: &doubts, control, shares: &shares, alpha, is_final, decides };
        let mut variants = judge.judged(&counts.variants);
        for other in judge.judged(&counts.with_mixed_units) {
            variants
                .iter_mut()
                .filter(|variant| variant.name == other.name)
                .for_each(|variant| variant.limit_to(&other));
        }
        let within = Judge { alpha: alpha / counts.groups.len().max(1) as f64, ..judge };
        let group = |(name, arms): (&String, _)| Group { name: name.clone(), variants: within.variants(arms) };
        let mut report = Self {
            verdict: verdict_of_all(&variants),
            method: if is_final { FINAL_METHOD } else { METHOD }.to_owned(),
            is_final,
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

impl Variant {
    /// Withdraws the claims that do not also hold for `other`, which includes the units in several variants. A variant can
    /// cause these, so leaving them out can favour it.
    fn limit_to(&mut self, other: &Self) {
        if self.verdict != other.verdict {
            (self.verdict, self.verdict_with_mixed_units) = (Some(Verdict::NotEnoughData), other.verdict);
        }
        if self.verdict == Some(Verdict::Fail) {
            return;
        }
        for (estimate, other) in self.outcomes.iter_mut().zip(&other.outcomes) {
            let Some((ours, theirs)) = estimate.difference.as_mut().zip(other.difference) else { continue };
            ours.possible_loss = ours.possible_loss.map(|loss| loss.max(theirs.possible_loss.unwrap_or(0.0)));
            ours.finding = match [ours.finding, theirs.finding] {
                [one, other] if one == other => one,
                both if both.contains(&Finding::Worse) || both.contains(&Finding::Undecided) => Finding::Undecided,
                _ => Finding::WithinTolerance,
            };
        }
    }
}

impl Estimate {
    fn shows_harm(&self) -> bool {
        self.difference.is_some_and(|difference| difference.shows_harm)
    }

    fn finding(&self) -> Finding {
        self.difference.map_or(Finding::Undecided, |difference| difference.finding)
    }
}

impl Judge<'_> {
    /// Returns the variants with their verdicts.
    fn judged(&self, arms: &BTreeMap<String, Arm>) -> Vec<Variant> {
        let mut variants = self.variants(arms);
        for variant in variants.iter_mut().filter(|variant| Some(&*variant.name) != self.control) {
            variant.verdict = Some(self.verdict(variant));
            variant.units_needed = self.units_needed(variant, arms);
        }
        variants
    }

    fn variants(&self, arms: &BTreeMap<String, Arm>) -> Vec<Variant> {
        let variant = |(name, arm): (&String, &Arm)| {
            let control = self.control.filter(|control| control != name).and_then(|control| arms.get(control));
            let estimate = |(at, sample): (usize, &Sample)| {
                self.estimate(at, *sample, control.and_then(|control| control.outcomes.get(at).copied()))
            };
            let outcomes = (0..self.outcomes.len()).zip(&arm.outcomes).map(estimate).collect();
            let intended_share = self.shares.get(name.as_str()).copied().unwrap_or_default();
            Variant { name: name.clone(), units: arm.units, intended_share, outcomes, ..Variant::default() }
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
        let found = Contrast { outcome, control, other, alpha: self.alpha }.difference(self.is_final);
        let is_in_doubt = self.doubts[at].is_some_and(|doubt| doubt != Doubt::FewValues);
        let holds = self.decides && (found.finding == Finding::Worse || !is_in_doubt);
        Difference {
            finding: if holds { found.finding } else { Finding::Undecided },
            shows_harm: found.shows_harm && at > 0 && outcome.tolerance.is_none(),
            ..found
        }
    }

    fn units_needed(&self, variant: &Variant, arms: &BTreeMap<String, Arm>) -> Option<u64> {
        let is_waiting = self.decides && !self.is_final && variant.verdict == Some(Verdict::NotEnoughData);
        let at =
            first_open(self.outcomes, self.doubts, variant).filter(|at| is_waiting && self.doubts[*at].is_none())?;
        let sample = |name: &str| arms.get(name)?.outcomes.get(at).copied();
        let (control, other) = (sample(self.control?)?, sample(&variant.name)?);
        let growth = Contrast { outcome: &self.outcomes[at], control, other, alpha: self.alpha }.growth_needed()?;
        let units = (growth - 1.0) * arms.values().map(|arm| arm.units).sum::<u64>() as f64;
        // More than two digits would feign precision.
        let step = 10_f64.powf((units.log10().floor() - 1.0).max(0.0));
        Some(((units / step).ceil() * step) as u64)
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

/// Returns the first outcome of a variant that needs a finding and has none: the goal, a guardrail with a tolerance, one
/// that shows harm, or one in doubt.
fn first_open(outcomes: &[Outcome], doubts: &[Option<Doubt<'_>>], variant: &Variant) -> Option<usize> {
    let is_needed = |at: usize| {
        at == 0 || outcomes[at].tolerance.is_some() || doubts[at].is_some() || variant.outcomes[at].shows_harm()
    };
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
/// The usual limit for a mismatch of the sample ratio.
const SPLIT_P_VALUE_MIN: f64 = 0.001;
const METHOD: &str = "asymptotic confidence sequence (Gaussian mixture), 95 %";
const FINAL_METHOD: &str = "Newcombe's or Welch's interval for one look, 95 % for all variants together (Bonferroni)";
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
