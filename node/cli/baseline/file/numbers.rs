//! The decimal signs of the numbers in a file.

use clap::ValueEnum;
use logmesh_analysis::compare::plain_number;

/// The sign before the fraction of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Decimal {
    /// As in 1,234.5
    Point,
    /// As in 1.234,5
    Comma,
}

impl Decimal {
    pub(super) const ALL: [Self; 2] = [Self::Point, Self::Comma];

    /// Returns a number as programs write it, or `None` if the text is no number with this decimal sign.
    pub(super) fn read(self, text: &str) -> Option<String> {
        plain_number(text, if self == Self::Point { '.' } else { ',' })
    }
}

/// Returns whether a text is a number in any notation.
pub(super) fn is_number(text: &str) -> bool {
    Decimal::ALL.iter().any(|decimal| decimal.read(text).is_some())
}
