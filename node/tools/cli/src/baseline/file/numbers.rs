//! The decimal signs and the units of the numbers in a file.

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

/// Returns whether a text is the unit of a column, such as `kg`, `[m/s]`, `in €` or `°C`.
pub(super) fn is_unit(text: &str) -> bool {
    let text = text.strip_prefix("in ").unwrap_or(text);
    let is_known =
        |part: &str| UNITS.split(' ').any(|unit| unit.eq_ignore_ascii_case(part.trim_end_matches(['²', '³', '.'])));
    text.starts_with(['(', '[', '°', '%', '‰', '$', '€', '£', '¥', 'µ', 'μ'])
        || text.split('/').all(is_known)
        || ["V", "A", "W", "K", "N", "J"].contains(&text)
}

const UNITS: &str = "mg g kg lb lbs oz mm cm m km in ft mi m2 m3 ml l ns us ms s sec seconds min minutes h hours days weeks \
                     months yr years hz khz mhz ma kw mw wh kwh kj kcal pa hpa kpa bar psi deg degc rad rpm bpm \
                     mph mmhg mol mmol dl ppm db dbm bytes kb mb gb kib mib gib px pcs percent pct eur usd gbp chf jpy";
