//! Counts what became of the lines of an outcome, so that a verdict does not rest on the few that could be joined.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The use of the lines of one outcome.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Coverage {
    /// The lines that the scans have read. Each pass and each copy on another node counts, so only the shares matter.
    pub read: Lines,
    /// The number of units that have lines, but no exposure.
    pub unmatched_units: u64,
    /// The number of units whose lines all precede their first exposure.
    pub early_units: u64,
    /// For each variant, the number of units with a line that counts. Variants without any can be missing.
    pub units: BTreeMap<String, u64>,
    /// For each variant, the number of units with a line before their first exposure.
    pub before: BTreeMap<String, u64>,
    /// For each variant, the lines of its units after their exposures. Only for outcomes with values.
    pub values: BTreeMap<String, Lines>,
}

/// Numbers of lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lines {
    /// Those without a [`Defect`](crate::Defect).
    pub usable: u64,
    /// Those with one.
    pub left_out: u64,
}

impl Coverage {
    /// Adds the counts of other units or scans.
    pub fn merge(&mut self, other: Self) {
        self.read.add(other.read);
        self.unmatched_units += other.unmatched_units;
        self.early_units += other.early_units;
        other.units.into_iter().for_each(|(name, units)| *self.units.entry(name).or_default() += units);
        other.before.into_iter().for_each(|(name, units)| *self.before.entry(name).or_default() += units);
        other.values.into_iter().for_each(|(name, lines)| self.values.entry(name).or_default().add(lines));
    }

    /// Returns the number of units with a line that counts.
    pub(crate) fn counted_units(&self) -> u64 {
        self.units.values().sum()
    }
}

impl Lines {
    /// Counts a line.
    #[inline]
    pub fn count(&mut self, is_usable: bool) {
        self.add(Self { usable: is_usable.into(), left_out: (!is_usable).into() });
    }

    /// Adds other lines.
    #[inline]
    pub fn add(&mut self, other: Self) {
        self.usable += other.usable;
        self.left_out += other.left_out;
    }

    /// Returns the number of all lines.
    pub fn total(self) -> u64 {
        self.usable + self.left_out
    }
}
