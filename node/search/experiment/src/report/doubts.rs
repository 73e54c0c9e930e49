//! Finds the outcomes whose numbers may come from faults of the logging or of the query, instead of from the variants.

use super::{Counts, UNITS_MIN};
use crate::coverage::Coverage;
use crate::design::{IfEmpty, Outcome};
use crate::events::Defect;
use crate::statistics::{Sample, newcombe};

/// Why an outcome cannot support a pass.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Doubt<'a> {
    /// Most of its lines are left out.
    MostlyLeftOut,
    /// The first variant lacks far more values than the second. Each comes with the share of its lines that lack one.
    UnevenValues([(&'a str, f64); 2]),
    /// Far more units of the first variant than of the second have a line before their exposure, which no variant can cause.
    UnevenStart([(&'a str, f64); 2]),
    /// No unit has a line.
    Empty,
    /// No unit of this variant has a line, and lines that could not be joined may be theirs.
    Unjoined(&'a str),
    /// A variant has too few values for a comparison.
    FewValues,
}

impl<'a> Doubt<'a> {
    /// Returns the gravest doubt about the outcome with the index `at`.
    pub(super) fn of(counts: &'a Counts, at: usize, outcome: &Outcome) -> Option<Self> {
        let coverage = counts.coverage.get(at)?;
        let has_few = |sample: &Sample| sample.count < UNITS_MIN;
        if coverage.read.left_out > coverage.read.usable {
            Some(Self::MostlyLeftOut)
        } else if let Some(shares) = uneven_values(coverage) {
            Some(Self::UnevenValues(shares))
        } else if let Some(shares) = uneven_start(counts, coverage) {
            Some(Self::UnevenStart(shares))
        } else if outcome.if_empty == IfEmpty::Pass {
            None
        } else if coverage.counted_units() == 0 {
            Some(Self::Empty)
        } else if let Some(variant) = unjoined(counts, at) {
            Some(Self::Unjoined(variant))
        } else {
            counts.variants.values().filter_map(|arm| arm.outcomes.get(at)).any(has_few).then_some(Self::FewValues)
        }
    }

    /// Returns whether it also prevents a failure. The others do not, because a broken variant can lose all its outcomes.
    pub(super) fn prevents_any_verdict(self) -> bool {
        match self {
            Self::MostlyLeftOut | Self::UnevenValues(_) | Self::UnevenStart(_) => true,
            Self::Empty | Self::Unjoined(_) | Self::FewValues => false,
        }
    }
}

fn uneven_values(coverage: &Coverage) -> Option<[(&str, f64); 2]> {
    uneven(coverage.values.iter().map(|(name, lines)| (name.as_str(), lines.left_out, lines.total())))
}

fn uneven_start<'a>(counts: &'a Counts, coverage: &Coverage) -> Option<[(&'a str, f64); 2]> {
    let before = |name| coverage.before.get(name).copied().unwrap_or(0);
    uneven(counts.variants.iter().map(|(name, arm)| (name.as_str(), before(name), arm.units)))
}

/// Returns two variants whose shares differ by more than [`GAP_MAX`] and than chance explains. Each variant comes with a part
/// and its total.
fn uneven<'a>(variants: impl Iterator<Item = (&'a str, u64, u64)>) -> Option<[(&'a str, f64); 2]> {
    let share = |(name, part, count): (&'a str, u64, u64)| {
        let mean = part as f64 / count as f64;
        (name, Sample { count, mean, variance: mean * (1.0 - mean) })
    };
    let shares = Vec::from_iter(variants.filter(|(.., count)| *count > 0).map(share));
    let mut pairs = shares.iter().flat_map(|more| shares.iter().map(move |fewer| [*more, *fewer]));
    let pair = pairs.find(|[(_, more), (_, fewer)]| {
        more.mean - fewer.mean > GAP_MAX && newcombe(*fewer, *more).1.is_some_and(|p_value| p_value < GAP_P_VALUE_MIN)
    })?;
    Some(pair.map(|(name, share)| (name, share.mean)))
}

/// Returns a variant without lines, if the other variants suggest that it has some, and at least half as many are astray.
fn unjoined(counts: &Counts, at: usize) -> Option<&str> {
    let (coverage, all) = (&counts.coverage[at], counts.variants.values().map(|arm| arm.units).sum::<u64>());
    let without_unit = counts.defects.get(&(at + 1, Defect::NoUnit)).copied().unwrap_or(0);
    let astray = (coverage.unmatched_units + without_unit) as f64;
    let mut empty =
        counts.variants.iter().filter(|(name, _)| coverage.units.get(*name).is_none_or(|units| *units == 0));
    let (name, _) = empty.find(|(_, arm)| {
        let expected = arm.units as f64 * coverage.counted_units() as f64 / (all - arm.units) as f64;
        (EXPECTED_UNITS_MIN..=2.0 * astray).contains(&expected)
    })?;
    Some(name)
}

/// Maximum difference between two variants in a share that should be equal. A guess.
const GAP_MAX: f64 = 0.05;
/// The same limit as for the split.
const GAP_P_VALUE_MIN: f64 = super::SPLIT_P_VALUE_MIN;
/// If this many units should have a line, chance gives none in fewer than 1 of 1,000 cases.
const EXPECTED_UNITS_MIN: f64 = 7.0;
