//! Syslog messages. No message is invalid, and none loses a word: the headers of RFC 5424 and RFC 3164 become labels and
//! metadata, and all other text stays in the line.

mod bsd;
mod cisco;
mod devices;
mod hosts;
mod structured;
#[cfg(test)]
mod tests;

use std::net::IpAddr;

use jiff::tz::TimeZone;

use crate::accepted::Accepted;
use crate::body::BodyError;
use crate::entries::{Arrival, Entries, Entry};
use crate::text;
use crate::timestamps::{Doubt, Finding, TimestampFormat, TimestampReader};

/// How the senders write their times.
#[derive(Clone, Debug)]
pub struct Clocks {
    /// The zone of timestamps without one.
    pub zone: TimeZone,
    /// The format that is tried before the common ones. With `None`, all messages get the time of their arrival.
    pub format: Option<TimestampFormat>,
}

impl Clocks {
    /// Returns clocks that write the common formats in `zone`.
    pub fn in_zone(zone: TimeZone) -> Self {
        Self { zone, format: Some(TimestampFormat::Common) }
    }
}

/// Decodes messages, each with the address of its sender. The address is the label `host` if the message names no
/// host.
pub fn decode<'m>(
    arrival: Arrival<'_>,
    messages: impl IntoIterator<Item = (IpAddr, &'m [u8])>,
    clocks: &Clocks,
) -> Result<Accepted, BodyError> {
    let parser = Parser { arrival, times: Times::new(arrival, clocks), uses_times: clocks.format.is_some() };
    let mut entries = Entries::new(arrival, "syslog");
    for (sender, message) in messages {
        let mut entry = parser.message(text::message(message).trim_end_matches(['\r', '\n', '\0']));
        entry.try_label(arrival.limits, "host", &sender.to_string());
        entries.push_adapted(entry)?;
    }
    Ok(entries.finish())
}

struct Parser<'a> {
    arrival: Arrival<'a>,
    times: Times,
    uses_times: bool,
}

/// The parts of a message. An empty text stands for a missing part.
#[derive(Default)]
struct Parts<'t> {
    time: Finding,
    /// The timestamp as it was written, if it is not in the line.
    time_text: &'t str,
    host: &'t str,
    app: &'t str,
    pid: &'t str,
    msgid: &'t str,
    fields: Vec<(String, String)>,
    line: &'t str,
}

/// Reads times in the configured format, and then in the common ones, because many kinds of devices share a socket.
struct Times {
    chosen: Option<TimestampReader>,
    common: TimestampReader,
}

impl Parser<'_> {
    fn message(&self, message: &str) -> Entry {
        let (limits, prioritised) = (self.arrival.limits, priority(message));
        let parts = match prioritised {
            Some((_, rest)) => self.parts(rest),
            None => self.parts_of_text(message),
        };
        let mut entry = Entry::plain(parts.line);
        entry.label(limits, "host", parts.host);
        entry.label(limits, "app", parts.app);
        entry.field(limits, "pid", parts.pid);
        entry.field(limits, "msgid", parts.msgid);
        parts.fields.iter().for_each(|(name, value)| entry.field(limits, name, value));
        self.set_time(&mut entry, &parts);
        if let Some((priority, _)) = prioritised {
            entry.field(limits, "facility", FACILITIES[usize::from(priority / 8)]);
            entry.severity(limits, priority % 8);
        }
        if entry.overflows {
            entry.keep_whole(message);
        }
        entry
    }

    /// Parses the text after the priority.
    fn parts<'t>(&self, text: &'t str) -> Parts<'t> {
        let times = &self.times;
        let mut parts = structured::parse(times, text)
            .or_else(|| bsd::parse(times, text))
            .or_else(|| cisco::parse(times, text))
            .unwrap_or_else(|| bsd::parse_untimed(times, text));
        devices::complete(times, &mut parts);
        parts
    }

    /// Parses a message without a priority. It may be any text, so it stays whole, and only a full header names a host.
    fn parts_of_text<'t>(&self, text: &'t str) -> Parts<'t> {
        let header = bsd::parse(&self.times, text).filter(|parts| !parts.host.is_empty() && !parts.app.is_empty());
        let header = header.or_else(|| cisco::parse(&self.times, text));
        let mut parts = header.unwrap_or_else(|| Parts { time: self.times.in_line(text), ..Parts::default() });
        (parts.line, parts.time_text) = (text, "");
        devices::complete(&self.times, &mut parts);
        parts
    }

    /// Sets the time and the doubt about it. The text of a time that is not used as it stands goes into the metadata.
    fn set_time(&self, entry: &mut Entry, parts: &Parts<'_>) {
        let Arrival { limits, now, .. } = self.arrival;
        let Finding { found, doubt } = parts.time;
        if self.uses_times {
            let is_future = |nanos| nanos >= now.saturating_add(limits.future_max).as_nanos();
            entry.nanos = parts.time.nanos();
            entry.doubt = match (found, doubt) {
                // A message is sent when it is written, so its arrival confirms a date.
                (Some(found), Some(Doubt::DayOrMonth)) if self.times.is_within(1, found.nanos) => None,
                (Some(found), None) if found.is_local && is_future(found.nanos) => Some(Doubt::Future),
                _ => doubt,
            };
        }
        if !self.uses_times || entry.doubt.is_some() {
            entry.field(limits, "time_as_sent", parts.time_text);
        }
    }
}

impl Times {
    fn new(arrival: Arrival<'_>, clocks: &Clocks) -> Self {
        let reader = |format| TimestampReader::at(arrival.now, &clocks.zone, format);
        match clocks.format.clone().unwrap_or(TimestampFormat::Common) {
            format @ (TimestampFormat::Common | TimestampFormat::Ordered(_)) => {
                Self { chosen: None, common: reader(format) }
            }
            format => Self { chosen: Some(reader(format)), common: reader(TimestampFormat::Common) },
        }
    }

    /// Reads the timestamp with which a text begins. Returns it with its text and the text after it.
    fn at_start<'t>(&self, text: &'t str) -> Option<(Finding, &'t str, &'t str)> {
        let (time, end) = self.readers().find_map(|reader| reader.read_start(text.as_bytes()))?;
        let (written, rest) = text.split_at_checked(end)?;
        (time != Finding::default()).then_some((time, written, rest))
    }

    /// Reads the time of a text as that of a line in a file.
    fn in_line(&self, text: &str) -> Finding {
        let chosen = self.chosen.as_ref().map(|reader| reader.read(text.as_bytes()));
        chosen.filter(|time| time.found.is_some()).unwrap_or_else(|| self.common.read(text.as_bytes()))
    }

    /// Returns whether a time is at most `days` from the arrival.
    fn is_within(&self, days: u8, nanos: i64) -> bool {
        (self.common.latest.as_nanosecond() - i128::from(nanos)).abs() <= i128::from(days) * DAY_NANOS
    }

    fn readers(&self) -> impl Iterator<Item = &TimestampReader> {
        self.chosen.iter().chain([&self.common])
    }
}

/// Parses `<13>`, the facility times 8 plus the severity.
fn priority(message: &str) -> Option<(u8, &str)> {
    let (number, rest) = message.strip_prefix('<')?.split_once('>')?;
    let number = number.parse::<u8>().ok().filter(|number| usize::from(number / 8) < FACILITIES.len())?;
    Some((number, rest))
}

/// Returns the first word of a text, and the text after the space that ends it.
fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}

fn is_number(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_word(word: &str, punctuation: &[u8]) -> bool {
    (1..=WORD_BYTES_MAX).contains(&word.len())
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || punctuation.contains(&byte))
}

/// Maximum bytes of the name of a host, an application or an element. Longer text stays in the line.
const WORD_BYTES_MAX: usize = 255;
const DAY_NANOS: i128 = 86_400_000_000_000;
const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp", "ntp",
    "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
];
