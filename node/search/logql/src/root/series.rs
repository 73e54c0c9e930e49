//! Series as they flow from one operator to the next. An operator passes on each series once, and keeps only what it needs.

use crate::distribution::rank;
use crate::error::EvalError;

/// A series with its values.
#[derive(Clone, Copy, Debug)]
pub(super) struct Series<'a> {
    /// The labels (see [`crate::groups::key`]).
    pub(super) key: &'a [u8],
    pub(super) rank: Rank,
    /// The steps that have a value, in ascending order.
    pub(super) points: &'a [Point],
}

/// The index of a step, and the value at it.
pub(super) type Point = (u32, f64);

/// The place of a series in the result of an instant query that sorts. Series of equal rank are sorted by their labels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    /// The number of the last `or` on whose right side the series was.
    pub(super) branch: u32,
    /// The [`Order::of`] the value that was sorted.
    pub(super) value: i64,
}

/// Receives series. Each has at least one point, and other labels than all others.
pub(super) type Sink<'a> = dyn FnMut(Series<'_>) -> Result<(), Stop> + 'a;

/// Why a sink takes no more series.
#[derive(Debug)]
pub(super) enum Stop {
    /// The operator has no memory left. It starts again with a smaller partition.
    Full,
    Failed(Box<EvalError>),
}

/// An order of values. NaN is last in both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    LeastFirst,
    GreatestFirst,
}

impl<'a> Series<'a> {
    #[inline]
    pub(super) fn new(key: &'a [u8], points: &'a [Point]) -> Self {
        Self { key, rank: Rank::default(), points }
    }

    /// Passes the series to `sink`, unless it has no points.
    #[inline]
    pub(super) fn pass_to(self, sink: &mut Sink<'_>) -> Result<(), Stop> {
        if self.points.is_empty() { Ok(()) } else { sink(self) }
    }
}

impl Order {
    /// Returns a number that is less for values that come earlier.
    #[inline]
    pub(super) fn of(self, value: f64) -> i64 {
        // The addition turns −0 into +0.
        match self {
            _ if value.is_nan() => i64::MAX,
            Order::LeastFirst => rank(value + 0.0),
            Order::GreatestFirst => !rank(value + 0.0),
        }
    }
}

impl From<EvalError> for Stop {
    fn from(error: EvalError) -> Self {
        Self::Failed(Box::new(error))
    }
}
