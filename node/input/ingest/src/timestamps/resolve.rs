//! Turns the parts of a timestamp into a point in time: supplies the year and the zone, and chooses the order of a date.

use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

use super::layout::{Date, Day, Reading};
use super::order::Shifts;
use super::zones::{Zone, own_offset, zone_named};
use super::{DateOrder, Doubt, Finding, FoundTimestamp, Layout, Lead, TimestampFormat, TimestampReader};

/// One meaning of a timestamp.
#[derive(Clone, Copy)]
struct Meaning {
    year: i16,
    nanos: i64,
    is_local: bool,
    doubt: Option<Doubt>,
}

impl TimestampReader {
    /// Returns the time that a timestamp stands for. A day that does not exist is [`Doubt::Unrecognised`].
    pub(super) fn resolve(&self, reading: &Reading<'_>) -> Finding {
        let meaning = match reading.date {
            Date::Sure(day) => self.on_day(day, reading).map(|meaning| (meaning, Shifts::NONE)),
            Date::Numbers { days, usual } => self.choose(days.map(|day| self.on_day(day?, reading)), usual),
        };
        match meaning {
            // A plain number that stands for a time in the future is probably not a timestamp.
            Some((meaning, _)) if reading.layout == Layout::Epoch && self.is_future(meaning.nanos) => {
                Finding::default()
            }
            Some((Meaning { nanos, is_local, doubt, .. }, shifts)) => Finding {
                found: Some(FoundTimestamp { nanos, layout: reading.layout, is_local, lead: Lead::Nothing, shifts }),
                doubt,
            },
            None => Finding::missing(Doubt::Unrecognised),
        }
    }

    /// Returns whether the source cannot contain this time yet.
    pub(super) fn is_future(&self, nanos: i64) -> bool {
        i128::from(nanos) > self.latest.as_nanosecond() + DAY.as_nanos()
    }

    /// Chooses among the meanings that each [`DateOrder`] gives a date. Also returns the other possible ones.
    fn choose(&self, meanings: [Option<Meaning>; 3], usual: Option<DateOrder>) -> Option<(Meaning, Shifts)> {
        if let TimestampFormat::Ordered(order) = self.format {
            return Some((meanings[order as usize]?, Shifts::NONE));
        }
        let has_past = meanings.iter().flatten().any(|meaning| !self.is_future(meaning.nanos));
        let candidates = meanings.map(|meaning| meaning.filter(|meaning| !has_past || !self.is_future(meaning.nanos)));
        let possible = || candidates.iter().flatten();
        let with_shifts = |chosen: Meaning| (chosen, Shifts::of(chosen.nanos, candidates.map(|it| Some(it?.nanos))));
        let nearest =
            *possible().min_by_key(|meaning| (i128::from(meaning.nanos) - self.latest.as_nanosecond()).abs())?;
        if let Some(usual) = usual.and_then(|order| meanings[order as usize]).filter(|usual| usual.year == nearest.year)
        {
            // The order is that of the form, even if the clock of its writer is ahead.
            return Some(if self.is_future(usual.nanos) { (usual, Shifts::NONE) } else { with_shifts(usual) });
        }
        let is_sure = possible().all(|meaning| meaning.nanos == nearest.nanos);
        Some(with_shifts(if is_sure { nearest } else { Meaning { doubt: Some(Doubt::DayOrMonth), ..nearest } }))
    }

    /// Returns the time on a day. A missing year is the latest in which the time is not in the future.
    fn on_day(&self, day: Day, reading: &Reading<'_>) -> Option<Meaning> {
        let in_year = |year| {
            let date = jiff::civil::Date::new(year, day.month, day.day).ok()?;
            let at = DateTime::from_parts(date, reading.time);
            let (stated, doubt) = self.stated_offset(reading.zone, at);
            let (offset, repeated) = stated.map_or_else(|| self.offset_in(&self.zone, at), |offset| (offset, None));
            let nanos = i64::try_from(offset.to_timestamp(at).ok()?.as_nanosecond()).ok()?;
            Some(Meaning { year, nanos, is_local: stated.is_none(), doubt: doubt.or(repeated) })
        };
        if let Some(year) = day.year {
            return in_year(year);
        }
        // No offset exceeds a day, so the year after this one is in the future in every zone.
        let last = Offset::UTC.to_datetime(self.latest.checked_add(DAY * 2).ok()?).year();
        (last - LEAP_YEARS - 1..=last).rev().filter_map(in_year).find(|meaning| !self.is_future(meaning.nanos))
    }

    /// Returns the offset that a timestamp states, or why the stated zone cannot be used.
    fn stated_offset(&self, zone: Zone<'_>, at: DateTime) -> (Option<Offset>, Option<Doubt>) {
        let of_seconds = |seconds| Offset::from_seconds(seconds).ok();
        match zone {
            Zone::Unstated => (None, None),
            Zone::Offset(seconds) => (of_seconds(seconds), None),
            Zone::Abbreviation(name, seconds) => {
                let own = Offset::UTC.to_timestamp(at).ok().and_then(|near| own_offset(&self.zone, name, near));
                let offset = own.or_else(|| of_seconds(seconds?));
                (offset, offset.is_none().then_some(Doubt::AmbiguousZone(name)))
            }
            Zone::Name(name) => zone_named(name).map_or((None, Some(Doubt::UnknownZone)), |zone| {
                let (offset, doubt) = self.offset_in(&zone, at);
                (Some(offset), doubt)
            }),
            Zone::Unknown => (None, Some(Doubt::UnknownZone)),
        }
    }

    /// Returns the offset of a zone at a local time. In the hour that occurs twice, only a recent line is certain.
    fn offset_in(&self, zone: &TimeZone, at: DateTime) -> (Offset, Option<Doubt>) {
        match zone.to_ambiguous_timestamp(at).offset() {
            AmbiguousOffset::Unambiguous { offset } | AmbiguousOffset::Gap { before: offset, .. } => (offset, None),
            AmbiguousOffset::Fold { before, after } => {
                let age = self.latest.duration_since(after.to_timestamp(at).unwrap_or(Timestamp::MAX));
                if age.abs() <= RECENT {
                    (after, None)
                } else {
                    (before, (age > RECENT).then_some(Doubt::RepeatedHour))
                }
            }
        }
    }
}

/// Timestamps may be up to a day later than `TimestampReader::latest`, because the time zone may be wrong.
const DAY: SignedDuration = SignedDuration::from_hours(24);
/// Maximum distance from `TimestampReader::latest` of a line that has just been written. A guess.
const RECENT: SignedDuration = SignedDuration::from_mins(5);
/// Number of past years to try for a timestamp without a year. The last 29 February can be eight years ago, as in 1904,
/// because 1900 was not a leap year.
const LEAP_YEARS: i16 = 8;
