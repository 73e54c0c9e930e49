//! Finds the outcomes whose numbers may come from faults of the logging or of the query, instead of from the variants.

use super::{Counts, UNITS_MIN};
use crate::coverage::{Coverage, Lines};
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
        } else if let Some(shares) = uneven(coverage) {
            Some(Self::UnevenValues(shares))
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
            Self::MostlyLeftOut | Self::UnevenValues(_) => true,
            Self::Empty | Self::Unjoined(_) | Self::FewValues => false,
        }
    }
}

/// Returns two variants whose shares of lines without a value differ by more than [`GAP_MAX`] and than chance explains.
fn uneven(coverage: &Coverage) -> Option<[(&str, f64); 2]> {
    let share = |lines: &Lines| {
        let mean = lines.left_out as f64 / lines.total() as f64;
        Sample { count: lines.total(), mean, variance: mean * (1.0 - mean) }
    };
    let with_lines = coverage.values.iter().filter(|(_, lines)| lines.total() > 0);
    let shares = Vec::from_iter(with_lines.map(|(name, lines)| (name.as_str(), share(lines))));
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

/// Maximum difference between the shares of lines without a value in two variants. A guess.
const GAP_MAX: f64 = 0.05;
/// The same limit as for the split.
const GAP_P_VALUE_MIN: f64 = super::SPLIT_P_VALUE_MIN;
/// If this many units should have a line, chance gives none in fewer than 1 of 1,000 cases.
const EXPECTED_UNITS_MIN: f64 = 7.0;
