//! Finds the timestamp of a log line, in the formats of common programs.
//!
//! A timestamp must be at the beginning of the line, or after words that programs write before it, such as a level, a
//! process id or `time=`. Other dates are part of the message. An indented line usually continues the previous line, so
//! its timestamp must directly follow the indentation. In JSON and among `key=value` pairs, the rank of the field
//! decides. A time that may be wrong comes with a [`Doubt`].

mod cursor;
mod doubt;
mod fields;
mod head;
mod layout;
mod lookalike;
mod neighbours;
mod object;
mod order;
mod pairs;
mod pattern;
mod resolve;
mod typed;
mod unix;
mod zones;

use std::borrow::Cow;
use std::str::FromStr;

use jiff::tz::TimeZone;
use logmesh_base::time::Timestamp;
use memchr::memchr;

pub use self::doubt::Doubt;
pub use self::fields::field_rank;
pub(crate) use self::fields::is_zone_field;
use self::fields::{Fields, Role};
pub use self::neighbours::Neighbours;
use self::order::Shifts;
pub use self::typed::{TypedRange, TypedTimes};
use self::zones::Zone;
pub use self::zones::zone_named;
use crate::text::without_colours;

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
    /// The formats of common programs, with this order for dates such as `03/04/26`.
    Ordered(DateOrder),
    /// The first timestamp of this layout in the line.
    Only(Layout),
    /// The first match of a `strftime` pattern, such as `%d/%m/%Y %H:%M:%S`.
    Pattern(String),
}

/// The order of the numbers in a date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    /// `26/12/17`.
    YearFirst,
    /// `17/12/2026`.
    DayFirst,
    /// `12/17/2026`.
    MonthFirst,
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

    fn after(self, lead: Lead) -> Self {
        Self { found: self.found.map(|found| FoundTimestamp { lead, ..found }), ..self }
    }

    fn missing(doubt: Doubt) -> Self {
        Self { found: None, doubt: Some(doubt) }
    }

    fn of_unix(nanos: i64) -> Self {
        Self { found: Some(FoundTimestamp::exact(nanos, Layout::Epoch)), doubt: None }
    }
}

/// Reads the value of a time field: a timestamp in any layout, or a Unix time such as `1.79e+09`. `zone` applies if the
/// value states none, and `now` supplies a missing year.
pub fn read_value(value: &str, zone: &TimeZone, now: Timestamp) -> Finding {
    TimestampReader::at(now, zone, TimestampFormat::Common).read_value(value.as_bytes())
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
    pub(crate) lead: Lead,
    pub(crate) shifts: Shifts,
}

impl FoundTimestamp {
    /// Returns a timestamp that has only one meaning, and begins its line.
    fn exact(nanos: i64, layout: Layout) -> Self {
        Self { nanos, layout, is_local: false, lead: Lead::Nothing, shifts: Shifts::NONE }
    }

    fn has_form_of(self, other: Self) -> bool {
        (self.lead, self.layout, self.is_local) == (other.lead, other.layout, other.is_local)
    }
}

/// The text before a timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lead {
    /// The timestamp begins its line, or is in a field that loggers use.
    Nothing,
    /// A level, a number or a text in brackets.
    Header,
    /// A word with this hash, which may name a program or a date.
    Word(u16),
    /// An indentation, the key `date`, or a whole message.
    Message,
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
    /// `12/17/2026 11:51:57 AM`, `26/12/17 11:51:57` or `12-17 11:51:57.123`: Windows, .NET, Spark, Android.
    Numbers,
    /// `261217 115157` or `20261217115157`: Hadoop, MySQL 5.
    Compact,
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
            Self::Numbers => "numeric date (12/17/2026 11:51:57)",
            Self::Compact => "compact (261217 115157)",
            Self::JavaUtil => "java.util.logging (Dec 17, 2026 11:51:57 AM)",
            Self::Klog => "klog (I1217 11:51:57)",
            Self::Epoch => "Unix time (1797508317)",
            Self::Json => "JSON field",
            Self::Pattern => "the given pattern",
        }
    }
}

impl TimestampReader {
    /// Returns a reader for lines that arrive at `now`.
    pub(crate) fn at(now: Timestamp, zone: &TimeZone, format: TimestampFormat) -> Self {
        let latest = jiff::Timestamp::from_nanosecond(now.as_nanos().into()).unwrap_or_default();
        Self { format, zone: zone.clone(), latest }
    }

    /// Returns the timestamp of a line and the doubt about it. Colours do not matter.
    pub fn read(&self, line: &[u8]) -> Finding {
        match memchr(ESCAPE, &line[..line.len().min(HEAD_BYTES_MAX)]) {
            Some(_) => self.read_plain(&without_colours(line)),
            None => self.read_plain(line),
        }
    }

    /// Returns the timestamp of a line, if it has one.
    pub fn find(&self, line: &[u8]) -> Option<FoundTimestamp> {
        self.read(line).found
    }

    /// Returns the doubt about the time of a line. [`Self::read`] returns the time as well.
    pub fn doubt(&self, line: &[u8]) -> Option<Doubt> {
        self.read(line).doubt
    }

    /// Reads the time in the named cells of a row. If they have none, reads the whole `line`.
    pub(crate) fn read_cells(&self, cells: &[(&str, Cow<'_, str>)], line: &[u8]) -> Finding {
        let finding = match self.format {
            _ if cells.is_empty() => return self.read(line),
            TimestampFormat::Common | TimestampFormat::Ordered(_) => {
                let mut fields = Fields::new(self);
                let roles = cells.iter().filter_map(|(name, cell)| Some((Role::of(name)?, cell.as_bytes())));
                roles.for_each(|(role, cell)| fields.offer(role, cell.into()));
                fields.finish().after(Lead::Nothing)
            }
            TimestampFormat::Only(_) | TimestampFormat::Pattern(_) => {
                self.read(Vec::from_iter(cells.iter().map(|(_, cell)| &**cell)).join(" ").as_bytes())
            }
        };
        if finding.found.is_some() {
            return finding;
        }
        Some(self.read(line)).filter(|of_line| *of_line != Finding::default()).unwrap_or(finding)
    }

    /// Reads the timestamp with which a text begins. Returns it with its length.
    pub(crate) fn read_start(&self, text: &[u8]) -> Option<(Finding, usize)> {
        if let TimestampFormat::Pattern(pattern) = &self.format {
            return pattern::read(self, pattern, text);
        }
        layout::read(text, 0, true).map(|reading| (self.resolve(&reading), reading.end))
    }

    fn read_plain(&self, line: &[u8]) -> Finding {
        let chosen = match &self.format {
            TimestampFormat::Common | TimestampFormat::Ordered(_) => return self.read_common(line),
            TimestampFormat::Pattern(pattern) => {
                starts(line).find_map(|at| pattern::read(self, pattern, &line[at..])).map(|(finding, _)| finding)
            }
            TimestampFormat::Only(layout) => {
                let mut readings = starts(line).filter_map(|at| layout::read(line, at, true));
                readings.find(|reading| reading.layout == *layout).map(|reading| self.resolve(&reading))
            }
        };
        // A time in another format shows that the chosen one may be wrong.
        let has_other = || self.read_common(line) != Finding::default();
        chosen.unwrap_or_else(|| Finding { found: None, doubt: has_other().then_some(Doubt::Unrecognised) })
    }

    fn read_common(&self, line: &[u8]) -> Finding {
        let head = &line[..line.len().min(HEAD_BYTES_MAX)];
        self.read_leading(line)
            .or_else(|| self.read_leading(head::without_container(line)?))
            .or_else(|| head::in_brackets(head).map(|reading| self.resolve(&reading)))
            .or_else(|| Some(object::read(self, head::fields_of_winston(line)?).after(Lead::Message)))
            .unwrap_or_else(|| Finding { found: None, doubt: lookalike::in_line(head) })
    }

    /// Reads the time of a JSON object, or the timestamp or the time field near the beginning of a text.
    fn read_leading(&self, line: &[u8]) -> Option<Finding> {
        if line.trim_ascii_start().starts_with(b"{") {
            return Some(object::read(self, line));
        }
        let (head, mut has_read_pairs) = (&line[..line.len().min(HEAD_BYTES_MAX)], false);
        head::spots(head).find_map(|spot| {
            let finding = match spot.read(head) {
                Some(reading) if reading.zone == Zone::Unstated && head::is_w3c(line, reading.end) => {
                    self.resolve(&layout::Reading { zone: Zone::Offset(0), ..reading })
                }
                Some(reading) => self.resolve(&reading).after(spot.lead(head, reading.end)),
                None if !has_read_pairs && spot.is_pair(head) => {
                    has_read_pairs = true;
                    pairs::read(self, &line[spot.word..])
                }
                None => return None,
            };
            (finding != Finding::default()).then_some(finding)
        })
    }
}

/// Returns the positions where a timestamp can begin, within the first [`HEAD_BYTES_MAX`] bytes of a line.
fn starts(line: &[u8]) -> impl Iterator<Item = usize> {
    (0..line.len().min(HEAD_BYTES_MAX)).filter(|at| *at == 0 || !line[at - 1].is_ascii_alphanumeric())
}

impl FromStr for TimestampFormat {
    type Err = String;

    /// Reads `auto`, the order of dates, the name of a layout, or a pattern.
    fn from_str(typed: &str) -> Result<Self, String> {
        if typed == "auto" {
            return Ok(Self::Common);
        }
        if let Some((_, order)) = NAMED_ORDERS.iter().find(|(name, _)| *name == typed) {
            return Ok(Self::Ordered(*order));
        }
        if let Some((_, layout)) = NAMED_LAYOUTS.iter().find(|(name, _)| *name == typed) {
            return Ok(Self::Only(*layout));
        }
        if !typed.contains('%') {
            let names =
                [&NAMED_LAYOUTS.map(|(name, _)| name)[..], &NAMED_ORDERS.map(|(name, _)| name)].concat().join(", ");
            return Err(format!("it is neither auto nor one of {names} nor a pattern such as '%d/%m/%Y %H:%M:%S'"));
        }
        // Formatting a time and parsing the result detects unknown directives and patterns without a date.
        let sample = jiff::Timestamp::UNIX_EPOCH.to_zoned_datetime(TimeZone::UTC);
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

/// The orders of dates that can be chosen by name.
const NAMED_ORDERS: [(&str, DateOrder); 3] =
    [("dmy", DateOrder::DayFirst), ("mdy", DateOrder::MonthFirst), ("ymd", DateOrder::YearFirst)];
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
/// The byte that begins a colour code.
const ESCAPE: u8 = 0x1b;

#[cfg(test)]
mod tests;
