//! The stage `timestamp`, which reads Go's layouts and Unix times.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::tz::TimeZone;
use logmesh_collect::{FailureAction, TimestampStage};
use logmesh_ingest::timestamps::zone_named;
use logmesh_protocol::time::Timestamp;
use logmesh_template::read_go_time;

use super::Row;

/// Sets the time of a record from a field.
#[derive(Debug)]
pub(super) struct Dating {
    source: String,
    formats: Vec<Format>,
    /// `None` without a `location`.
    zone: Option<TimeZone>,
    on_failure: FailureAction,
    /// The last timestamp of each file.
    last: BTreeMap<String, Timestamp>,
    /// The earliest time of reading that no record has yet. Queries merge equal lines with equal times.
    unused: Timestamp,
}

#[derive(Debug)]
enum Format {
    /// A number of units, each with this many digits of nanoseconds.
    Unix(usize),
    Layout(String),
}

impl Dating {
    pub(super) fn new(stage: &TimestampStage) -> Result<Self, String> {
        let formats = [&stage.format].into_iter().chain(stage.fallback_formats.iter().flatten());
        let zone = |name: &str| match name {
            "Local" => Ok(TimeZone::system()),
            _ => zone_named(name).map_err(|_| format!("location {name:?} is not a zone such as Europe/Berlin")),
        };
        Ok(Self {
            source: stage.source.clone(),
            formats: formats.map(|typed| Format::new(typed)).collect::<Result<_, _>>()?,
            zone: stage.location.as_deref().map(zone).transpose()?,
            on_failure: stage.action_on_failure.unwrap_or_default(),
            last: BTreeMap::new(),
            unused: Timestamp::MIN,
        })
    }

    pub(super) fn apply(&mut self, row: &mut Row<'_, '_>) {
        let (text, now) = (row.field(&self.source).filter(|text| !text.is_empty()), row.record.now);
        let read = |text| self.formats.iter().find_map(|format| format.read(text, self.zone.as_ref(), now));
        let (found, has_field) =
            (text.and_then(read).filter(|time| *time <= now.saturating_add(FUTURE_MAX)), text.is_some());
        let file = row.initial.get("filename").or_else(|| row.initial.get("unit")).map_or("", String::as_str);
        let record = &mut *row.record;
        if let Some(time) = found {
            self.remember(file, time);
            (*record.time, record.is_time_unread) = (found, false);
            return;
        }
        record.is_time_unread |= has_field;
        let last = self.last.get(file).copied().filter(|_| self.on_failure == FailureAction::Fudge);
        *record.time = last.or(*record.time).or_else(|| Some(self.time_of_reading(now, record.line.len())));
    }

    fn remember(&mut self, file: &str, time: Timestamp) {
        if let Some(last) = self.last.get_mut(file) {
            *last = time;
            return;
        }
        if self.last.len() >= FILES_MAX {
            self.last.clear();
        }
        self.last.insert(file.to_owned(), time);
    }

    fn time_of_reading(&mut self, now: Timestamp, bytes: usize) -> Timestamp {
        // A clock that was set back must not leave the records in the future.
        let time = if self.unused > now.saturating_add(Duration::from_secs(1)) { now } else { self.unused.max(now) };
        // A long line may be cut into pieces, each of which needs a time.
        self.unused = time.saturating_add(Duration::from_nanos(1 + bytes as u64 / 1024));
        time
    }
}

impl Format {
    fn new(typed: &str) -> Result<Self, String> {
        if let Some(at) = UNITS.iter().position(|name| *name == typed) {
            return Ok(Self::Unix(3 * at));
        }
        let layout = NAMED.iter().find(|(name, _)| *name == typed).map_or(typed, |(_, layout)| layout);
        // Every element for a day has this digit, and patterns such as `yyyy-MM-dd` or `%d` lack it.
        if !layout.contains('2') || layout.starts_with("RFC") {
            return Err(format!("format {typed:?} has no day; write how Go's time 2006-01-02 15:04:05 would look"));
        }
        Ok(Self::Layout(layout.to_owned()))
    }

    fn read(&self, text: &str, zone: Option<&TimeZone>, now: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Unix(digits) => read_unix(text, *digits),
            Self::Layout(layout) => match zone {
                Some(zone) => read_layout(layout, text, zone, now),
                // Go's `time.Parse` knows the abbreviations of the local zone.
                None if layout.contains("MST") => read_layout(layout, text, &TimeZone::system(), now),
                None => read_layout(layout, text, &TimeZone::UTC, now),
            },
        }
    }
}

fn read_unix(text: &str, digits: usize) -> Option<Timestamp> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if whole.is_empty() || !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    format!("{whole}{fraction:0<digits$.digits$}").parse().ok().map(Timestamp::from_nanos)
}

/// Reads a time. Without a year, it is the latest one that is at most a day in the future.
fn read_layout(layout: &str, text: &str, zone: &TimeZone, now: Timestamp) -> Option<Timestamp> {
    let convert = |time: jiff::Timestamp| time.as_nanosecond().try_into().ok().map(Timestamp::from_nanos);
    let time = read_go_time(layout, text, zone)?;
    if time.as_second() >= YEAR_TWO_SECONDS {
        return convert(time);
    }
    let latest = now.saturating_add(Duration::from_hours(24));
    let year = jiff::Timestamp::from_nanosecond(latest.as_nanos().into()).ok()?.to_zoned_datetime(zone.clone()).year();
    let in_year = |year| convert(read_go_time(&format!("2006|{layout}"), &format!("{year}|{text}"), zone)?);
    (year - LEAP_YEARS..=year).rev().filter_map(in_year).find(|time| *time <= latest)
}

/// The names of Unix times. Each unit is a thousand times the previous one.
const UNITS: [&str; 4] = ["UnixNs", "UnixUs", "UnixMs", "Unix"];
/// The named layouts of Go's package `time` that have a day and a time.
const NAMED: [(&str, &str); 15] = [
    ("ANSIC", "Mon Jan _2 15:04:05 2006"),
    ("UnixDate", "Mon Jan _2 15:04:05 MST 2006"),
    ("RubyDate", "Mon Jan 02 15:04:05 -0700 2006"),
    ("RFC822", "02 Jan 06 15:04 MST"),
    ("RFC822Z", "02 Jan 06 15:04 -0700"),
    ("RFC850", "Monday, 02-Jan-06 15:04:05 MST"),
    ("RFC1123", "Mon, 02 Jan 2006 15:04:05 MST"),
    ("RFC1123Z", "Mon, 02 Jan 2006 15:04:05 -0700"),
    ("RFC3339", "2006-01-02T15:04:05Z07:00"),
    ("RFC3339Nano", "2006-01-02T15:04:05.999999999Z07:00"),
    ("Stamp", "Jan _2 15:04:05"),
    ("StampMilli", "Jan _2 15:04:05.000"),
    ("StampMicro", "Jan _2 15:04:05.000000"),
    ("StampNano", "Jan _2 15:04:05.000000000"),
    ("DateTime", "2006-01-02 15:04:05"),
];
/// The beginning of the year 2. A layout without a year yields an earlier time.
const YEAR_TWO_SECONDS: i64 = -62_104_060_800;
/// Number of past years to try for a time without a year, which can be a 29 February.
const LEAP_YEARS: i16 = 4;
/// A timestamp that is further in the future counts as unreadable. The usual cause is a wrong `location`.
const FUTURE_MAX: Duration = Duration::from_secs(60);
/// Maximum files whose last timestamps are known. At the limit, all are forgotten.
const FILES_MAX: usize = 10_000;
