//! Gives a row its fields, its time and its level, by the names of its columns.

use std::borrow::Cow;

use jiff::tz::TimeZone;

use super::cells;
use crate::level::{DETECTED_LEVEL, Level};
use crate::timestamps::{Finding, FoundTimestamp, TimestampReader, field_rank, is_zone_field};

/// The columns of a table.
#[derive(Debug)]
pub struct Columns {
    /// The name of each column's field, and its meaning. A column without a name has no field.
    columns: Vec<(String, Meaning)>,
    separator: char,
    /// Whether a directive has named the columns. In such a log, `-` is a missing value, and a row is one line.
    has_directives: bool,
    is_utc: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Meaning {
    /// A time, a date or a zone, with the name that it would have in JSON.
    Time(String),
    Level,
    Status,
    /// A part of an HTTP request.
    Request,
    Message,
    Other,
}

/// The values of a record. One that is no row has none.
#[derive(Debug, Default)]
pub struct Row<'a> {
    /// The cells that have a value, and the level. They become the metadata of the record.
    pub fields: Vec<(&'a str, Cow<'a, str>)>,
    /// Whether the row lacks fields, for the reason [`UNFIT`].
    pub is_unfit: bool,
    times: Vec<(&'a str, Cow<'a, str>)>,
    is_utc: bool,
}

impl Columns {
    pub(super) fn new(names: &[Cow<'_, str>], separator: char) -> Self {
        let named = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        let column = |at: usize| match &*names[at] {
            name if !name.is_empty() && names[..at].contains(&names[at]) => {
                (format!("{name}_{}", at + 1), Meaning::Other)
            }
            name => (name.to_owned(), Meaning::of(name)),
        };
        let columns: Vec<_> = (0..named).map(column).collect();
        let first_time = columns.iter().find(|(_, meaning)| matches!(meaning, Meaning::Time(_)));
        let is_utc = first_time.is_some_and(|(name, _)| name.to_ascii_lowercase().contains("utc"));
        Self { columns, separator, has_directives: false, is_utc }
    }

    /// Reads the names after `#Fields:`. Those of a request get the names that other access logs have.
    pub(super) fn of_directive(names: &str, is_utc: bool) -> Option<Self> {
        let separator = [',', '\t'].into_iter().find(|sign| names.trim().contains(*sign)).unwrap_or(' ');
        let mut names = cells::split(names.trim(), separator, usize::MAX);
        names.retain(|name| !name.is_empty());
        for name in &mut names {
            if let Some((_, usual)) = W3C_NAMES.iter().find(|(own, _)| own.eq_ignore_ascii_case(name)) {
                *name = Cow::Borrowed(*usual);
            } else if name.ends_with(')') {
                *name = name.trim_end_matches(')').to_owned().into();
            }
        }
        (!names.is_empty()).then(|| Self { has_directives: true, is_utc, ..Self::new(&names, separator) })
    }

    /// Returns the number of columns whose names are usual in logs.
    pub(super) fn known(&self) -> usize {
        self.columns.iter().filter(|(_, meaning)| *meaning != Meaning::Other).count()
    }

    pub(super) fn has_time(&self) -> bool {
        self.columns.iter().any(|(_, meaning)| matches!(meaning, Meaning::Time(_)))
    }

    /// Returns whether a line is a comment, a text without any separator, or the header again.
    pub(super) fn is_remark(&self, line: &str) -> bool {
        let first = self.columns.first().map_or("", |(name, _)| name);
        let is_header =
            |cells: Vec<Cow<'_, str>>| cells.iter().zip(&self.columns).all(|(cell, (name, _))| cell == name);
        (line.starts_with('#') && (self.has_directives || !self.fits(line)))
            || (self.columns.len() > 1 && !line.contains([self.separator, '\t', '"']))
            || (line.trim_start_matches('"').starts_with(first) && self.cells(line).is_some_and(is_header))
    }

    pub(super) fn fits(&self, row: &str) -> bool {
        self.cells(row).is_some()
    }

    pub(super) fn ends_in_quotes(&self, line: &str, is_within: bool) -> bool {
        !self.has_directives && cells::ends_in_quotes(line, self.separator, is_within)
    }

    /// Returns one cell for each column. With more or fewer, values could get the wrong names.
    fn cells<'a>(&self, row: &'a str) -> Option<Vec<Cow<'a, str>>> {
        // CloudFront separates its names by spaces, and its values by tabs.
        let separator = if self.separator == ' ' && row.contains('\t') { '\t' } else { self.separator };
        // Programs often write their message last, and without quotes.
        let ends_with_message = self.columns.last().is_some_and(|(_, meaning)| *meaning == Meaning::Message);
        let cells = cells::split(row, separator, if ends_with_message { self.columns.len() - 1 } else { usize::MAX });
        (cells::filled(cells.get(self.columns.len()..)?) == 0).then_some(cells)
    }
}

impl<'a> Row<'a> {
    /// Reads a record, which is a row if it has columns.
    pub fn of(columns: Option<&'a Columns>, record: &'a str) -> Self {
        let Some(columns) = columns else { return Self::default() };
        let mut row = Self { is_utc: columns.is_utc, ..Self::default() };
        let Some(cells) = columns.cells(record) else { return Self { is_unfit: true, ..row } };
        let mut cells: Vec<_> = columns.columns.iter().zip(cells).collect();
        cells.retain(|(_, cell)| !(cell.is_empty() || (columns.has_directives && cell == "-")));
        row.fields.extend(level(&cells, record).map(|level| (DETECTED_LEVEL, level.name().into())));
        let mut bytes = 0;
        for ((name, meaning), cell) in cells {
            if let Meaning::Time(usual) = meaning {
                row.times.push((usual, cell.clone()));
            }
            if name.is_empty() || (columns.has_directives && matches!(meaning, Meaning::Time(_))) {
                continue;
            }
            if row.fields.len() < FIELDS_MAX && bytes + name.len() + cell.len() <= FIELDS_BYTES_MAX {
                bytes += name.len() + cell.len();
                row.fields.push((name, cell));
            } else {
                row.is_unfit = true;
            }
        }
        row
    }

    /// Returns the time in the columns, or else that of the record as a line.
    pub fn time(&self, reader: &TimestampReader, record: &[u8]) -> Finding {
        if !self.is_utc {
            return reader.read_cells(&self.times, record);
        }
        let finding = TimestampReader { zone: TimeZone::UTC, ..reader.clone() }.read_cells(&self.times, record);
        Finding { found: finding.found.map(|found| FoundTimestamp { is_local: false, ..found }), ..finding }
    }

    /// Returns whether the record has a column for its time.
    pub(crate) fn has_time(&self) -> bool {
        !self.times.is_empty()
    }
}

impl Meaning {
    fn of(name: &str) -> Self {
        if field_rank(name).is_some() || is_zone_field(name) {
            return Self::Time(name.to_owned());
        }
        let letters = name.replace(|character: char| !character.is_alphanumeric(), "").to_lowercase();
        match letters.trim_start_matches("utc").trim_end_matches("utc") {
            "timestamp" | "zeitstempel" | "eventtimestamp" => Self::Time("timestamp".to_owned()),
            "time" | "zeit" | "uhrzeit" | "heure" | "hora" => Self::Time("Time".to_owned()),
            "datetime" | "dateandtime" | "eventtime" | "logtime" | "timegenerated" | "timecreated" | "loggedat" => {
                Self::Time("datetime".to_owned())
            }
            "createdat" | "creationdate" | "creationtime" | "starttime" => Self::Time("start_time".to_owned()),
            "date" | "logdate" | "eventdate" | "datum" | "fecha" => Self::Time("date".to_owned()),
            "level" | "loglevel" | "lvl" | "levelname" | "leveldisplayname" | "entrytype" | "severity" => Self::Level,
            "status" | "statuscode" | "httpstatus" | "responsecode" => Self::Status,
            "method" | "httpmethod" | "path" | "url" | "uri" | "request" => Self::Request,
            "message" | "msg" => Self::Message,
            _ => Self::Other,
        }
    }
}

/// Returns the level that a column states, or else that of the status. As in JSON, the status of anything but a request
/// yields to the words of the record.
fn level(cells: &[(&(String, Meaning), Cow<'_, str>)], record: &str) -> Option<Level> {
    let of = |wanted: Meaning| cells.iter().filter(move |((_, meaning), _)| *meaning == wanted);
    let stated = of(Meaning::Level)
        .find_map(|((name, _), cell)| Level::of_field(name, cell).or_else(|| Level::of_field("level", cell)));
    stated.or_else(|| {
        let level = of(Meaning::Status).find_map(|(_, cell)| Level::of_status(cell))?;
        (of(Meaning::Request).next().is_some() || Level::of_line(record.as_bytes()) == Level::Unknown).then_some(level)
    })
}

/// The cause for a warning about rows that lack fields.
pub const UNFIT: &str = "a row has other columns than its header, or too many values, so it lacks fields";
/// Maximum fields of a row, a little below the default of `limits.metadata_entries_max`.
const FIELDS_MAX: usize = 120;
/// Maximum size of the fields of a row, which repeat its line.
const FIELDS_BYTES_MAX: usize = 32 << 10;
/// The names of the W3C's extended format, each with the name of its field.
const W3C_NAMES: [(&str, &str); 12] = [
    ("sc-status", "status"),
    ("sc-bytes", "bytes"),
    ("cs-method", "method"),
    ("cs-uri-stem", "path"),
    ("cs-uri-query", "query"),
    ("cs-version", "protocol"),
    ("cs-protocol-version", "protocol"),
    ("c-ip", "client"),
    ("cs-username", "user"),
    ("cs-host", "vhost"),
    ("cs(Referer)", "referer"),
    ("cs(User-Agent)", "user_agent"),
];
/// The warning for cells such as `1,5`.
pub const LOCAL_NUMBERS: &str =
    "comparisons and charts need numbers like 1234.5, and skip those with a comma or another notation";
