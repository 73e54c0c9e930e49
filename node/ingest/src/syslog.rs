//! Syslog messages (RFC 5424 and RFC 3164). No message is invalid: text that cannot be parsed stays in the line.

use std::net::IpAddr;

use jiff::tz::TimeZone;

use crate::accepted::Accepted;
use crate::body::BodyError;
use crate::entries::{Arrival, Entries, Entry};
use crate::limits::Limits;
use crate::text;
use crate::timestamps::{TimestampFormat, TimestampReader};

/// Decodes messages, each with the address of its sender. The address is the label `host` if the message names no
/// host. `zone` applies to timestamps without an offset.
pub fn decode<'m>(
    arrival: Arrival<'_>,
    messages: impl IntoIterator<Item = (IpAddr, &'m [u8])>,
    zone: &TimeZone,
) -> Result<Accepted, BodyError> {
    let latest = jiff::Timestamp::from_nanosecond(arrival.now.as_nanos().into()).unwrap_or_default();
    let times = TimestampReader { format: TimestampFormat::Common, zone: zone.clone(), latest };
    let parser = Parser { limits: arrival.limits, times };
    let mut entries = Entries::new(arrival, "syslog");
    for (sender, message) in messages {
        let mut entry = parser.message(text::message(message).trim_end_matches(['\r', '\n', '\0']));
        entry.try_label(arrival.limits, "host", &sender.to_string());
        entries.push_adapted(entry)?;
    }
    Ok(entries.finish())
}

struct Parser<'a> {
    limits: &'a Limits,
    times: TimestampReader,
}

impl Parser<'_> {
    fn message(&self, message: &str) -> Entry {
        let Some((priority, rest)) = priority(message) else { return Entry::plain(message) };
        let mut entry = self.rfc5424(rest).unwrap_or_else(|| self.rfc3164(rest));
        entry.field(self.limits, "facility", FACILITIES[usize::from(priority / 8)]);
        entry.severity(self.limits, priority % 8);
        if entry.overflows {
            entry.keep_whole(message);
        }
        entry
    }

    /// Parses `1 TIME HOST APP PID MSGID STRUCTURED-DATA MESSAGE`. A dash stands for a missing field.
    fn rfc5424(&self, text: &str) -> Option<Entry> {
        let mut parts = text.strip_prefix("1 ")?.splitn(6, ' ');
        let mut next = || parts.next().map(|part| if part == "-" { "" } else { part });
        let mut entry = Entry::default();
        if let Some(time) = next().filter(|time| !time.is_empty()) {
            entry.nanos = Some(self.times.find(time.as_bytes())?.nanos);
        }
        entry.label(self.limits, "host", next()?);
        entry.label(self.limits, "app", next()?);
        entry.field(self.limits, "pid", next()?);
        entry.field(self.limits, "msgid", next()?);
        let rest = next()?;
        let line = rest.strip_prefix("- ").or_else(|| self.structured_data(rest, &mut entry)).unwrap_or(rest);
        entry.line = line.trim_start_matches('\u{feff}').to_owned();
        Some(entry)
    }

    /// Parses elements such as `[origin@1 ip="a"]` into fields such as `origin_ip`. Returns the text after them.
    fn structured_data<'t>(&self, mut rest: &'t str, entry: &mut Entry) -> Option<&'t str> {
        while let Some(element) = rest.strip_prefix('[') {
            let id;
            (id, rest) = element.split_at(element.find([' ', ']']).filter(|end| *end <= WORD_BYTES_MAX)?);
            let id = id.split('@').next().unwrap_or(id);
            if rest.starts_with(']') {
                entry.field(self.limits, id, "true");
            }
            while let Some(parameter) = rest.strip_prefix(' ') {
                let (name, quoted) = parameter.split_once("=\"")?;
                let value;
                (value, rest) = unquote(quoted)?;
                entry.field(self.limits, &format!("{id}_{name}"), &value);
            }
            rest = rest.strip_prefix(']')?;
        }
        Some(rest.strip_prefix(' ').unwrap_or(rest))
    }

    /// Parses `TIME HOST APP[PID]: MESSAGE`. Senders omit any of the parts before the message.
    fn rfc3164(&self, mut rest: &str) -> Entry {
        let mut entry = Entry::default();
        if let Some((nanos, after)) = self.time(rest) {
            (entry.nanos, rest) = (Some(nanos), after);
            if let Some((host, after)) = rest.split_once(' ').filter(|(word, _)| is_host(word)) {
                entry.label(self.limits, "host", host);
                rest = after;
            }
        }
        if let Some((app, pid, after)) = tag(rest) {
            entry.label(self.limits, "app", app);
            entry.field(self.limits, "pid", pid);
            rest = after;
        }
        entry.line = rest.to_owned();
        entry
    }

    /// Parses a leading `Dec  7 11:51:57` or RFC 3339 time. Returns it with the text after it.
    fn time<'t>(&self, text: &'t str) -> Option<(i64, &'t str)> {
        let colon = text.find(':').filter(|colon| *colon <= "Dec 17 2026 11".len())?;
        let end = colon + text[colon..].find(' ')?;
        Some((self.times.find(&text.as_bytes()[..end])?.nanos, &text[end + 1..]))
    }
}

/// Parses `<13>`, the facility times 8 plus the severity.
fn priority(message: &str) -> Option<(u8, &str)> {
    let (number, rest) = message.strip_prefix('<')?.split_once('>')?;
    let number = number.parse::<u8>().ok().filter(|number| usize::from(number / 8) < FACILITIES.len())?;
    Some((number, rest))
}

/// Returns the text up to the closing quote without its escapes, and the text after the quote.
fn unquote(text: &str) -> Option<(String, &str)> {
    let (mut value, mut characters) = (String::new(), text.chars());
    loop {
        match characters.next()? {
            '"' => return Some((value, characters.as_str())),
            '\\' if characters.as_str().starts_with(['"', '\\', ']']) => value.extend(characters.next()),
            character => value.push(character),
        }
    }
}

fn is_host(word: &str) -> bool {
    !word.ends_with(':') && is_word(word, b".-_:")
}

/// Parses `APP: ` or `APP[PID]: `. A number is no application, because routers put a sequence number here.
fn tag(text: &str) -> Option<(&str, &str, &str)> {
    let (tag, rest) = text.split_once(' ').unwrap_or((text, ""));
    let tag = tag.strip_suffix(':')?;
    let (app, pid) = tag.strip_suffix(']').and_then(|tag| tag.split_once('[')).unwrap_or((tag, ""));
    (is_word(app, b".-_/()@") && !app.bytes().all(|byte| byte.is_ascii_digit())).then_some((app, pid, rest))
}

fn is_word(word: &str, punctuation: &[u8]) -> bool {
    word.len() <= WORD_BYTES_MAX && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || punctuation.contains(&byte))
}

/// Maximum bytes of the name of a host, an application or an element. Longer text stays in the line.
const WORD_BYTES_MAX: usize = 255;
const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp", "ntp",
    "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
];
