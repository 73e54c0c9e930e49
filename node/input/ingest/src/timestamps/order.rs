//! Finds the order of day, month and year in a date such as `04/03`, from the dates around it that allow only one.

use super::{Doubt, Finding, FoundTimestamp, TimestampReader};

/// For each [`DateOrder`](super::DateOrder), the minutes by which it moves a timestamp. The date does not allow the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shifts([i32; 3]);

/// The orders that the dates of one source allow.
#[derive(Debug, Default)]
pub(super) struct Orders {
    /// A date of the source, and one bit for each order that all recent dates of its form allow.
    known: Option<(FoundTimestamp, u8)>,
    /// Number of the following lines that were read ahead.
    ahead: usize,
}

impl Shifts {
    /// Stands for a date that has no choice of orders.
    pub(super) const NONE: Self = Self([IMPOSSIBLE; 3]);

    /// Returns the shifts from the time `nanos` to the `meanings`.
    pub(super) fn of(nanos: i64, meanings: [Option<i64>; 3]) -> Self {
        let shift = |meaning: i64| i32::try_from(meaning.checked_sub(nanos)? / MINUTE_NANOS).ok();
        Self(meanings.map(|meaning| meaning.and_then(shift).unwrap_or(IMPOSSIBLE)))
    }

    fn orders(self) -> u8 {
        (0..3).filter(|at| self.0[*at] != IMPOSSIBLE).map(|at| 1 << at).sum()
    }

    /// Returns the latest meaning in these orders, and whether all of them agree.
    fn latest(self, orders: u8) -> (i32, bool) {
        let mut shifts = (0..3).filter(|at| orders >> at & 1 == 1).map(|at| self.0[at]);
        let latest = shifts.clone().max().unwrap_or(0);
        (latest, shifts.all(|shift| shift == latest))
    }
}

impl Orders {
    /// Returns the finding of the next line in the order of its source. Reads each of the `following` lines at most once.
    #[inline]
    pub(super) fn apply<'a>(
        &mut self,
        reader: &TimestampReader,
        finding: Finding,
        following: impl Iterator<Item = &'a [u8]>,
    ) -> Finding {
        self.ahead = self.ahead.saturating_sub(1);
        let Some(found) = finding.found.filter(|found| found.shifts != Shifts::NONE) else { return finding };
        let own = found.shifts.orders();
        let known = self.known.filter(|(other, _)| other.has_form_of(found)).map_or(own, |(_, orders)| orders);
        // A date that contradicts the earlier ones begins another log.
        let mut orders = if known & own == 0 { own } else { known & own };
        if self.ahead == 0 && !found.shifts.latest(orders).1 {
            for line in following {
                self.ahead += 1;
                let next = reader.find(line).filter(|next| next.has_form_of(found));
                orders = next.map(|next| next.shifts.orders() & orders).filter(|both| *both != 0).unwrap_or(orders);
                if orders.count_ones() == 1 {
                    break;
                }
            }
        }
        self.known = Some((found, orders));
        let (shift, is_sure) = found.shifts.latest(orders);
        let is_allowed = (0..3).any(|at| orders >> at & 1 == 1 && found.shifts.0[at] == 0);
        let nanos = if is_allowed { found.nanos } else { found.nanos + i64::from(shift) * MINUTE_NANOS };
        let doubt = finding.doubt.filter(|doubt| !(is_sure && *doubt == Doubt::DayOrMonth));
        Finding { found: Some(FoundTimestamp { nanos, ..found }), doubt }
    }
}

const IMPOSSIBLE: i32 = i32::MIN;
const MINUTE_NANOS: i64 = 60_000_000_000;
