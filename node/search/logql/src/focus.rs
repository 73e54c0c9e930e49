//! Finds exact quantiles of more different samples than fit into memory, in several scans (Munro and Paterson, "Selection and
//! sorting with limited storage", 1980).
//!
//! A scan rounds its samples down, except in a few intervals. Rounding keeps their order, so the sample at a rank is the rounded
//! form of the true one. If it is in such an interval, it is exact. Otherwise, it tells the interval for the next scan. So the last
//! scan alone gives the result, even if the records have changed since the others.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

use crate::distribution::{rank, value_of};

/// How one scan rounds the samples of quantiles. All nodes must round alike.
#[derive(Debug)]
pub struct Focus {
    /// Disjoint and ascending.
    intervals: Vec<Interval>,
    /// The samples in an interval keep this many further bits.
    gain: u8,
    used: Mutex<Used>,
}

/// A focus as the nodes get it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rounding {
    /// The further bits that the samples in an interval keep.
    pub gain: u8,
    /// The first rank of each interval, and the number of high bits that its ranks share.
    pub intervals: Vec<(i64, u8)>,
}

/// The next step after an evaluation with a focus.
#[derive(Debug)]
pub enum Focused {
    /// The result is exact.
    Exact,
    /// The query must run again with this focus.
    Again(Focus),
    /// The query has too many quantiles.
    TooMany,
}

/// The ranks that differ only in their low bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Interval {
    first: i64,
    /// The number of the other bits. An interval sorts before those that it contains.
    high_bits: u8,
}

/// The samples from which the coordinator has computed quantiles.
#[derive(Debug, Default)]
struct Used {
    intervals: BTreeSet<Interval>,
    has_rounded: bool,
}

impl Focus {
    /// Returns the focus of the first scan, which rounds all samples.
    pub fn first() -> Self {
        Self::new(Vec::new(), BITS - KEPT_BITS)
    }

    /// Returns the next step, once the query was evaluated.
    pub fn outcome(&self) -> Focused {
        let used = self.used();
        if !used.has_rounded {
            return Focused::Exact;
        }
        let mut intervals = Vec::from_iter(used.intervals.iter().copied());
        intervals.dedup_by(|next, kept| next.first <= kept.last());
        if used.intervals.len() > INTERVALS_MAX {
            Focused::TooMany
        } else {
            Focused::Again(Self::new(intervals, self.gain))
        }
    }

    /// Returns a focus that needs less memory and more scans, if there is one.
    pub fn coarser(&self) -> Option<Self> {
        (!self.intervals.is_empty() && self.gain / 2 >= GAIN_MIN)
            .then(|| Self::new(self.intervals.clone(), self.gain / 2))
    }

    #[inline]
    pub(crate) fn round(&self, sample: f64) -> f64 {
        let rank = rank(sample);
        match self.last_until(rank) {
            _ if !sample.is_finite() => sample,
            Some(own) if rank <= own.last() => value_of(self.within(own, rank).first),
            // It must not become less than the samples in an earlier interval.
            Some(earlier) => value_of(Interval::around(rank, KEPT_BITS).first.max(earlier.last() + 1)),
            None => value_of(Interval::around(rank, KEPT_BITS).first),
        }
    }

    /// Notes that a quantile depends on a result of [`Focus::round`].
    pub(crate) fn note(&self, sample: f64) {
        let (rank, mut used) = (rank(sample), self.used());
        let (interval, is_rounded) = match self.last_until(rank).filter(|own| rank <= own.last()) {
            _ if !sample.is_finite() => return,
            Some(own) if self.within(own, rank).high_bits == BITS => (own, false),
            Some(own) => (self.within(own, rank), true),
            None => (Interval::around(rank, KEPT_BITS), true),
        };
        used.has_rounded |= is_rounded;
        if used.intervals.len() <= INTERVALS_MAX {
            used.intervals.insert(interval);
        }
    }

    fn new(intervals: Vec<Interval>, gain: u8) -> Self {
        Self { intervals, gain, used: Mutex::default() }
    }

    fn used(&self) -> MutexGuard<'_, Used> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the last interval that begins at or before `rank`.
    fn last_until(&self, rank: i64) -> Option<Interval> {
        self.intervals[..self.intervals.partition_point(|interval| interval.first <= rank)].last().copied()
    }

    /// Returns the ranks of an interval that are rounded like `rank`.
    fn within(&self, interval: Interval, rank: i64) -> Interval {
        Interval::around(rank, interval.high_bits.saturating_add(self.gain))
    }
}

impl Interval {
    fn around(rank: i64, high_bits: u8) -> Self {
        let high_bits = high_bits.clamp(KEPT_BITS, BITS);
        Self { first: rank & (-1 << (BITS - high_bits)), high_bits }
    }

    fn last(self) -> i64 {
        self.first | !(-1 << (BITS - self.high_bits))
    }
}

impl From<&Focus> for Rounding {
    fn from(focus: &Focus) -> Self {
        Self { gain: focus.gain, intervals: focus.intervals.iter().map(|it| (it.first, it.high_bits)).collect() }
    }
}

impl From<Rounding> for Focus {
    fn from(Rounding { gain, intervals }: Rounding) -> Self {
        Self::new(intervals.into_iter().map(|(first, high_bits)| Interval::around(first, high_bits)).collect(), gain)
    }
}

impl PartialEq for Focus {
    fn eq(&self, other: &Self) -> bool {
        (&self.intervals, self.gain) == (&other.intervals, other.gain)
    }
}

const BITS: u8 = 64;
/// The bits that every sample keeps. They distinguish 4,096 values between two powers of two.
const KEPT_BITS: u8 = 24;
const GAIN_MIN: u8 = 5;
/// Maximum intervals. Each quantile of each series needs up to two.
const INTERVALS_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::num;
    use proptest::prelude::{Strategy, prop_oneof, proptest};

    use super::*;

    fn samples() -> impl Strategy<Value = Vec<f64>> {
        let near = |value: f64| (0..50_u32, -9..9_i64).prop_map(move |(bit, n)| value_of(rank(value) + (n << bit)));
        vec(prop_oneof![num::f64::ANY, near(1.5), near(0.0), near(-7e9)], 12..40)
    }

    proptest! {
        #[test]
        fn the_last_scan_is_exact_even_if_the_samples_have_changed(
            old in samples(), new in samples(), change in 0..6, gain in GAIN_MIN..41,
        ) {
            let mut focus = Focus::new(Vec::new(), gain);
            for scan in 0.. {
                let mut samples = if scan < change { old.clone() } else { new.clone() };
                samples.sort_by_key(|sample| rank(*sample));
                let sent = Focus::from(Rounding::from(&focus));
                let rounded = Vec::from_iter(samples.iter().map(|sample| sent.round(*sample)));
                assert!(rounded.is_sorted_by_key(|sample| rank(*sample)) && scan < 16);
                let wanted = [0, 6, 7, 11];
                wanted.iter().for_each(|at| focus.note(rounded[*at]));
                let Focused::Again(next) = focus.outcome() else {
                    assert_eq!(wanted.map(|at| rank(rounded[at])), wanted.map(|at| rank(samples[at])));
                    break;
                };
                focus = next;
            }
        }
    }
}
