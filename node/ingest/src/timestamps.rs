//! Finds the timestamp of a log line, in the formats of common programs.
//!
//! A timestamp must be at the beginning of the line, or after words that programs write before it, such as a level, a
//! process id or `time=`. Other dates are part of the message. An indented line usually continues the previous line, so
//! its timestamp must directly follow the indentation.

mod doubt;
mod fields;
mod head;
mod layout;
mod object;
mod unix;

use std::str::FromStr;

use jiff::civil::DateTime;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::TimeZone;
use logmesh_protocol::time::Timestamp;

pub use self::doubt::Doubt;
pub use self::fields::field_rank;
use self::layout::Reading;

/// Reads the timestamps of lines that come from one source.
#[derive(Clone, Debug)]
pub struct TimestampReader {
    /// The formats to look for.
    pub format: TimestampFormat,
    /// The time zone for timestamps without one.
    pub zone: TimeZone,
    /// The latest time that the source can contain. It is used to guess the year if a timestamp has none.
    pub latest: jiff::Timestamp,
}

/// Which timestamps are recognised.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TimestampFormat {
    /// The formats of common programs.
    Common,
    /// The first timestamp of this layout in the line.
    Only(Layout),
    /// The first match of a `strftime` pattern, such as `%d/%m/%Y %H:%M:%S`.
    Pattern(String),
}

/// The result of reading the time of a line or a field. A doubt can come with or without a timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Finding {
    /// The timestamp, if there is one.
    pub found: Option<FoundTimestamp>,
    /// Why the timestamp may be wrong, or why none was found.
    pub doubt: Option<Doubt>,
}

impl Finding {
    /// Returns the timestamp in nanoseconds since 1970.
    pub fn nanos(self) -> Option<i64> {
        self.found.map(|found| found.nanos)
    }
}

/// Reads the value of a time field: a timestamp in any layout, or a Unix time such as `1.79e+09`. `zone` applies if the
/// value states none, and `now` supplies a missing year.
pub fn read_value(value: &str, zone: &TimeZone, now: Timestamp) -> Finding {
    if let Some(nanos) = unix::nanos(value.as_bytes()) {
        return Finding { found: Some(FoundTimestamp { nanos, layout: Layout::Epoch, is_local: false }), doubt: None };
    }
    let latest = jiff::Timestamp::from_nanosecond(now.as_nanos().into()).unwrap_or_default();
    let found = TimestampReader { format: TimestampFormat::Common, zone: zone.clone(), latest }.find(value.as_bytes());
    Finding { found, doubt: (found.is_none() && value.contains(':')).then_some(Doubt::Unrecognised) }
}

/// A timestamp that was found in a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundTimestamp {
    /// Nanoseconds since 1970.
    pub nanos: i64,
    /// How the timestamp was written.
    pub layout: Layout,
    /// Whether the timestamp had no time zone, so that [`TimestampReader::zone`] was used.
    pub is_local: bool,
}

/// How a timestamp is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layout {
    /// Year first, with or without a `T` and a zone: RFC 3339, dpkg, Java, Python, PostgreSQL, nginx errors, Go.
    YearFirst,
    /// `Dec 17 11:51:57`, RFC 3164.
    Syslog,
    /// `17/Dec/2026:11:51:57 +0000`, the Common Log Format.
    AccessLog,
    /// `Thu Dec 17 11:51:57 2026`, as C's `ctime` writes it: Apache errors, `dmesg -T`.
    Ctime,
    /// `17 Dec 2026 11:51:57` or `17.12.2026 11:51:57`: Redis, Tomcat, BIND.
    DayFirst,
    /// `Dec 17, 2026 11:51:57 AM`, the default of `java.util.logging`.
    JavaUtil,
    /// `I1217 11:51:57.000001`, as Kubernetes writes it.
    Klog,
    /// A Unix time in seconds, milliseconds, microseconds or nanoseconds. The number of digits determines the unit.
    Epoch,
    /// A field of a JSON object.
    Json,
    /// The pattern of [`TimestampFormat::Pattern`].
    Pattern,
}

impl Layout {
    /// Returns a name with an example.
    pub fn describe(self) -> &'static str {
        match self {
            Self::YearFirst => "ISO 8601 (2026-12-17 11:51:57)",
            Self::Syslog => "syslog (Dec 17 11:51:57)",
            Self::AccessLog => "access log (17/Dec/2026:11:51:57)",
            Self::Ctime => "ctime (Thu Dec 17 11:51:57 2026)",
            Self::DayFirst => "day first (17 Dec 2026 11:51:57)",
            Self::JavaUtil => "java.util.logging (Dec 17, 2026 11:51:57 AM)",
            Self::Klog => "klog (I1217 11:51:57)",
            Self::Epoch => "Unix time (1797508317)",
            Self::Json => "JSON field",
            Self::Pattern => "the given pattern",
        }
    }
}

impl TimestampReader {
    /// Returns the timestamp of a line and the doubt about it.
    pub fn read(&self, line: &[u8]) -> Finding {
        let found = self.find(line);
        let is_dated =
            || line.first().is_some_and(u8::is_ascii_digit) && line.iter().take(20).any(|byte| *byte == b':');
        Finding { found, doubt: (found.is_none() && is_dated()).then_some(Doubt::Unrecognised) }
    }

    /// Returns the doubt about the time of a line. [`Self::read`] returns the time as well.
    pub fn doubt(&self, line: &[u8]) -> Option<Doubt> {
        self.read(line).doubt
    }

    /// Returns the timestamp of a line, if it has one.
    pub fn find(&self, line: &[u8]) -> Option<FoundTimestamp> {
        match &self.format {
            TimestampFormat::Pattern(pattern) => self.find_pattern(pattern, line),
            TimestampFormat::Only(layout) => {
                let readings = starts(line).filter_map(|at| layout::read(line, at, true));
                self.resolve(&readings.into_iter().find(|reading| reading.layout == *layout)?)
            }
            TimestampFormat::Common if line.first() == Some(&b'{') => {
                object::read(line, &mut |text| self.resolve(&layout::read(text.as_bytes(), 0, true)?))
            }
            TimestampFormat::Common => self.resolve(&head::read(line)?),
        }
    }

    fn find_pattern(&self, pattern: &str, line: &[u8]) -> Option<FoundTimestamp> {
        let (time, _) = starts(line).find_map(|at| BrokenDownTime::parse_prefix(pattern, &line[at..]).ok())?;
        if let Some(timestamp) = time.timestamp() {
            let nanos = i64::try_from(timestamp.as_nanosecond()).ok()?;
            return Some(FoundTimestamp { nanos, layout: Layout::Pattern, is_local: false });
        }
        let clock = time.to_time().ok()?;
        self.resolve(&Reading {
            year: time.year(),
            month: time.month()?,
            day: time.day()?,
            time: clock,
            offset_seconds: time.offset().map(|offset| offset.seconds()),
            layout: Layout::Pattern,
        })
    }

    /// Combines the parts of a timestamp. If the time zone is missing, uses `self.zone`. If the year is missing,
    /// chooses the latest year for which the timestamp is at most a day after `self.latest`.
    fn resolve(&self, reading: &Reading) -> Option<FoundTimestamp> {
        let latest = self.latest.as_nanosecond() + DAY_NANOS;
        let nanos = match reading.year {
            Some(year) => self.nanos_in(year, reading)?,
            None => {
                let year = self.latest.to_zoned(self.zone.clone()).year();
                let years = (year - LEAP_YEARS..=year + 1).rev();
                years.filter_map(|year| self.nanos_in(year, reading)).find(|nanos| i128::from(*nanos) <= latest)?
            }
        };
        // A plain number that stands for a time in the future is probably not a timestamp.
        let is_sound = reading.layout != Layout::Epoch || i128::from(nanos) <= latest;
        let is_local = reading.offset_seconds.is_none();
        is_sound.then_some(FoundTimestamp { nanos, layout: reading.layout, is_local })
    }

    fn nanos_in(&self, year: i16, reading: &Reading) -> Option<i64> {
        let date = jiff::civil::Date::new(year, reading.month, reading.day).ok()?;
        let at = DateTime::from_parts(date, reading.time);
        let timestamp = match reading.offset_seconds {
            Some(seconds) => jiff::tz::Offset::from_seconds(seconds).ok()?.to_timestamp(at).ok()?,
            None => self.zone.to_timestamp(at).ok()?,
        };
        i64::try_from(timestamp.as_nanosecond()).ok()
    }
}

/// Returns the positions where a timestamp can begin, within the first [`HEAD_BYTES_MAX`] bytes of a line.
fn starts(line: &[u8]) -> impl Iterator<Item = usize> {
    (0..line.len().min(HEAD_BYTES_MAX)).filter(|at| *at == 0 || !line[at - 1].is_ascii_alphanumeric())
}

impl FromStr for TimestampFormat {
    type Err = String;

    /// Reads `auto`, the name of a layout, or a pattern.
    fn from_str(typed: &str) -> Result<Self, String> {
        if typed == "auto" {
            return Ok(Self::Common);
        }
        if let Some((_, layout)) = NAMED_LAYOUTS.iter().find(|(name, _)| *name == typed) {
            return Ok(Self::Only(*layout));
        }
        if !typed.contains('%') {
            let names = NAMED_LAYOUTS.map(|(name, _)| name).join(", ");
            return Err(format!("it is neither auto nor one of {names} nor a pattern such as '%d/%m/%Y %H:%M:%S'"));
        }
        // Formatting a time and parsing the result detects unknown directives and patterns without a date.
        let sample = jiff::Timestamp::UNIX_EPOCH.to_zoned(TimeZone::UTC);
        let written = jiff::fmt::strtime::format(typed, &sample).map_err(|error| error.to_string())?;
        let reader = TimestampReader {
            format: Self::Pattern(typed.to_owned()),
            zone: TimeZone::UTC,
            latest: jiff::Timestamp::UNIX_EPOCH,
        };
        match reader.find(written.as_bytes()) {
            Some(_) => Ok(reader.format),
            None => Err("the pattern needs a month, a day and a time, or %s".to_owned()),
        }
    }
}

/// The layouts that can be chosen by name.
const NAMED_LAYOUTS: [(&str, Layout); 5] = [
    ("iso", Layout::YearFirst),
    ("syslog", Layout::Syslog),
    ("access-log", Layout::AccessLog),
    ("ctime", Layout::Ctime),
    ("epoch", Layout::Epoch),
];
/// Number of bytes at the beginning of a line that are searched for a timestamp. In access logs, the fields before it
/// can be long.
const HEAD_BYTES_MAX: usize = 512;
/// Timestamps may be up to a day later than `TimestampReader::latest`, because the time zone may be wrong.
const DAY_NANOS: i128 = 86_400_000_000_000;
/// Number of past years to try for a timestamp without a year. The last 29 February can be eight years ago, as in 1904,
/// because 1900 was not a leap year.
const LEAP_YEARS: i16 = 8;

#[cfg(test)]
mod tests;
