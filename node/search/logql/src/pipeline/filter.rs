//! Compiled label filters.
//!
//! A comparison with a number, duration or size drops lines without the label. If the value of the label cannot be
//! converted, the line passes and gets an error. Errors from earlier stages do not affect the comparison.

use logmesh_template::parse_float;
use logmesh_template::units::{byte_size, duration_error, label_duration, size_error};

use super::labels::RowLabels;
use crate::ast::{CompareOp, LabelFilter, Quantity};
use crate::error::PlanError;
use crate::ip::IpRange;
use crate::selector::TextTest;

/// A compiled label filter.
#[derive(Debug)]
pub(crate) enum Filter {
    /// Compares the value as text. A missing label is empty.
    Text(TextTest),
    /// Compares the value as a quantity. A line without the label never passes.
    Compare { name: String, op: CompareOp, value: Quantity },
    /// Searches the value for an address in the range. A line without the label does not pass. With `keeps_errors`, every
    /// line that has an error passes.
    Ip { name: String, negative: bool, range: IpRange, keeps_errors: bool },
    /// Both filters must match. The second is skipped if the first does not match.
    And(Box<Filter>, Box<Filter>),
    /// At least one filter must match. The second is skipped if the first matches.
    Or(Box<Filter>, Box<Filter>),
}

impl Filter {
    pub(crate) fn new(filter: &LabelFilter) -> Result<Self, PlanError> {
        let both = |left, right| Ok::<_, PlanError>((Box::new(Self::new(left)?), Box::new(Self::new(right)?)));
        Ok(match filter {
            LabelFilter::Text(matcher) => Filter::Text(TextTest::new(matcher)?),
            LabelFilter::Compare { name, op, value } => Filter::Compare { name: name.clone(), op: *op, value: *value },
            LabelFilter::Ip { name, negative, pattern } => Filter::Ip {
                name: name.clone(),
                negative: *negative,
                range: IpRange::new(pattern)?,
                keeps_errors: true,
            },
            LabelFilter::And(left, right) => {
                let (left, right) = both(left, right)?;
                Filter::And(left, right)
            }
            LabelFilter::Or(left, right) => {
                let (left, right) = both(left, right)?;
                Filter::Or(left, right)
            }
        })
    }

    /// Makes `ip()` test lines with an error like all others.
    pub(super) fn test_all_addresses(&mut self) {
        match self {
            Filter::Ip { keeps_errors, .. } => *keeps_errors = false,
            Filter::And(left, right) | Filter::Or(left, right) => {
                left.test_all_addresses();
                right.test_all_addresses();
            }
            Filter::Text(_) | Filter::Compare { .. } => {}
        }
    }

    /// Returns whether a value passes a single test, or `None` if it cannot be converted.
    pub(super) fn verdict(&self, found: &str) -> Option<bool> {
        match self {
            Filter::Text(test) => Some(test.matches(found)),
            Filter::Compare { op, value, .. } => compare(found, *op, *value).ok(),
            Filter::Ip { negative, range, .. } => Some(range.is_in(found.as_bytes()) != *negative),
            Filter::And(..) | Filter::Or(..) => unreachable!("a single test has no operands"),
        }
    }

    /// Returns whether the line passes. Sets the error of the line if the value of a label cannot be converted.
    pub(crate) fn passes(&self, row: &mut RowLabels<'_>) -> bool {
        match self {
            Filter::Text(test) => test.matches(row.value(&test.name).unwrap_or_default()),
            Filter::And(left, right) => left.passes(row) && right.passes(row),
            Filter::Or(left, right) => left.passes(row) || right.passes(row),
            Filter::Ip { keeps_errors: true, .. } if row.fields.error().is_some() => true,
            Filter::Ip { name, negative, range, .. } => {
                row.own_value(name).is_some_and(|value| range.is_in(value.as_bytes()) != *negative)
            }
            Filter::Compare { name, op, value } => {
                let Some(found) = row.own_value(name) else { return false };
                match compare(found, *op, *value) {
                    Ok(passes) => passes,
                    Err(details) => {
                        row.fields.set_error("LabelFilterErr", details);
                        true
                    }
                }
            }
        }
    }
}

/// Compares the value of a label. Fails with a message if the value cannot be converted.
fn compare(found: &str, op: CompareOp, wanted: Quantity) -> Result<bool, String> {
    match wanted {
        Quantity::Number(wanted) => parse_float(found).map(|found| op.holds(&found, &wanted)),
        Quantity::Duration(wanted) => match label_duration(found) {
            Some(found) => Ok(op.holds(&found, &wanted)),
            None => Err(duration_error(found)),
        },
        Quantity::Bytes(wanted) => match byte_size(found) {
            Some(found) => Ok(op.holds(&found, &wanted)),
            None => Err(size_error(found)),
        },
    }
}

impl CompareOp {
    /// Returns whether the comparison is true. If an operand is NaN, only `!=` is true.
    pub(crate) fn holds<T: PartialOrd>(self, left: &T, right: &T) -> bool {
        match self {
            CompareOp::Equal => left == right,
            CompareOp::NotEqual => left != right,
            CompareOp::Greater => left > right,
            CompareOp::GreaterOrEqual => left >= right,
            CompareOp::Less => left < right,
            CompareOp::LessOrEqual => left <= right,
        }
    }
}
