//! Tells the time of a line from a date in its message, by the lines around it.
//!
//! `Commit: 2024-01-01 09:00:00` and `myapp: 2026-12-17 11:51:57` look alike. A date belongs to the message if the log
//! writes its times in another form, and the date does not fit between them.

use super::order::Orders;
use super::{Finding, FoundTimestamp, Layout, Lead, TimestampFormat, TimestampReader};

/// The last timestamp of one source, and the order of its dates.
#[derive(Debug, Default)]
pub struct Neighbours {
    last: Option<FoundTimestamp>,
    orders: Orders,
}

impl Neighbours {
    /// Returns the finding of the next line, or an empty one if its date belongs to the message. The `following` lines
    /// are read only if the time jumps and its form changes, or if the order of its date is unknown.
    #[inline]
    pub fn check<'a>(
        &mut self,
        reader: &TimestampReader,
        finding: Finding,
        following: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> Finding {
        let finding = self.order(reader, finding, following.clone());
        let Some(found) = finding.found else { return finding };
        let is_guess = matches!(reader.format, TimestampFormat::Common | TimestampFormat::Ordered(_));
        let continues = |last: FoundTimestamp| {
            last.has_form_of(found) || last.nanos.abs_diff(found.nanos) <= NEAR_NANOS.unsigned_abs()
        };
        let mut later = following.take(FOLLOWING_LINES_MAX).filter_map(|line| reader.find(line));
        if is_guess && !self.last.is_some_and(continues) && self.is_mention(reader, found, &mut later) {
            return Finding::default();
        }
        self.last = Some(found);
        finding
    }

    /// Like [`Neighbours::check`] for a date that is certainly a timestamp, but may be read in several orders.
    #[inline]
    pub fn order<'a>(
        &mut self,
        reader: &TimestampReader,
        finding: Finding,
        following: impl Iterator<Item = &'a [u8]>,
    ) -> Finding {
        self.orders.apply(reader, finding, following)
    }

    fn is_mention(
        &self,
        reader: &TimestampReader,
        found: FoundTimestamp,
        mut later: impl Iterator<Item = FoundTimestamp>,
    ) -> bool {
        if self.last.is_none() && !found.is_loose() {
            return false;
        }
        let is_firmer = |other: FoundTimestamp| found.is_loose() && !other.is_loose();
        let mut recurs = false;
        let next = later.find(|other| {
            recurs |= other.has_form_of(found) && other.nanos != found.nanos;
            is_firmer(*other) || self.last.is_some_and(|last| last.has_form_of(*other))
        });
        let (one, other) = match (self.last, next) {
            (Some(last), Some(next)) => (last, next),
            (Some(only), None) | (None, Some(only)) if found.is_loose() && !recurs => (only, only),
            // A log in another format may begin here.
            _ => return false,
        };
        let is_strict = is_firmer(one) || is_firmer(other);
        let margin = if is_strict { NEAR_NANOS } else { FAR_NANOS };
        let is_early = found.nanos < one.nanos.min(other.nanos).saturating_sub(margin);
        let is_late = found.nanos > one.nanos.max(other.nanos).saturating_add(margin);
        let is_future = i128::from(found.nanos) > reader.latest.as_nanosecond() + i128::from(NEAR_NANOS);
        is_early || (is_late && (is_future || (is_strict && self.last.is_some() && next.is_some())))
    }
}

impl FoundTimestamp {
    /// Returns whether this is the time of its line, whatever its age: it stands where only loggers write one, or where the
    /// timestamp of an `adjacent` line stands.
    pub fn is_certain(self, mut adjacent: impl Iterator<Item = Self>) -> bool {
        let is_leading = self.lead == Lead::Nothing && self.layout != Layout::Epoch;
        is_leading || adjacent.any(|other| other.has_form_of(self))
    }

    /// Returns whether messages often have a date in this place.
    fn is_loose(self) -> bool {
        matches!(self.lead, Lead::Word(_) | Lead::Message)
    }
}

/// Maximum distance of a loose date from firm timestamps around it. A guess: enough for buffered output.
const NEAR_NANOS: i64 = 300 * 1_000_000_000;
/// Maximum distance among equally firm forms, which may be the merged logs of several programs: the default retention.
const FAR_NANOS: i64 = 30 * 86_400 * 1_000_000_000;
/// Maximum lines in which the next timestamp is looked for.
const FOLLOWING_LINES_MAX: usize = 50;
