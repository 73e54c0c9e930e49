//! Messages that begin with a version: those of RFC 5424, and those that only begin like them.

use super::{Parts, Times, devices, first_word, hosts, is_number, is_word};
use crate::timestamps::{Doubt, Finding, Layout};

/// Parses a message that begins with `1 ` and a time.
pub(super) fn parse<'t>(times: &Times, text: &'t str) -> Option<Parts<'t>> {
    let start = text.trim_start_matches(' ');
    // Some of Meraki's devices omit the version before their Unix time.
    let has_seconds = || start.get(..11).and_then(|seconds| seconds.strip_suffix('.')).is_some_and(is_number);
    let after_version = start.strip_prefix("1 ").or_else(|| has_seconds().then_some(start))?;
    let (time, time_text, rest) = match times.at_start(after_version) {
        Some((time, written, rest)) if rest.starts_with(' ') => (Some(time), written, &rest[1..]),
        _ => {
            let (word, rest) = first_word(after_version);
            ((word == "-").then(Finding::default), or_empty(word), rest)
        }
    };
    let is_standard = time.is_some_and(|time| time.found.is_none_or(|found| found.layout != Layout::Epoch));
    if let Some(parts) = rfc5424(rest, is_standard) {
        let time = time.unwrap_or(Finding { found: None, doubt: Some(Doubt::Unrecognised) });
        return Some(Parts { time, time_text, ..parts });
    }
    // Meraki writes only the time and its name.
    let (name, after) = first_word(rest);
    let is_host = !time_text.is_empty() && !after.is_empty() && hosts::is_name(name) && !hosts::is_prose(name);
    let host = if is_host { name } else { "" };
    Some(Parts { time: time?, host, line: text, ..Parts::default() })
}

/// Parses `HOST APP PID MSGID STRUCTURED-DATA MESSAGE`, where a dash stands for a missing field. Some senders omit the
/// structured data, so after a standard time, a process id or a dash is enough to show that the words are a header.
fn rfc5424(text: &str, has_standard_time: bool) -> Option<Parts<'_>> {
    let mut words = text.splitn(5, ' ');
    let mut next = || words.next().filter(|word| !word.contains(['=', '"']) && !devices::is_event(word));
    let (host, app, pid, msgid) = (next()?, next()?, next()?, next()?);
    let rest = words.next().unwrap_or_default();
    let is_header = match has_standard_time {
        true => first_word(rest).0 == "-" || rest.starts_with('[') || is_number(pid) || pid == "-" || msgid == "-",
        false => (first_word(rest).0 == "-" || rest.starts_with('[')) && (is_number(pid) || pid == "-"),
    };
    if !is_header {
        return None;
    }
    let (fields, line) = match first_word(rest) {
        ("-", line) => (Vec::new(), line),
        // A message that consists of structured data is its own line.
        _ => elements(rest)
            .map_or((Vec::new(), rest), |(fields, line)| (fields, if line.is_empty() { rest } else { line })),
    };
    let [host, app, pid, msgid] = [host, app, pid, msgid].map(or_empty);
    Some(Parts { host, app, pid, msgid, fields, line: line.trim_start_matches('\u{feff}'), ..Parts::default() })
}

/// Parses elements such as `[origin@1 ip="a"]` into fields such as `origin_ip`. Returns them with the text after them.
fn elements(mut rest: &str) -> Option<(Vec<(String, String)>, &str)> {
    let (mut fields, mut empty) = (Vec::new(), Vec::new());
    while let Some(element) = rest.strip_prefix('[') {
        let id;
        (id, rest) = element.split_at(element.find([' ', ']'])?);
        let id = Some(id).filter(|id| is_word(id, NAME_MARKS))?;
        // The number of the enterprise only makes the name unique.
        let is_enterprise = |number: &str| number.split('.').all(is_number);
        let id = id.split_once('@').filter(|(_, number)| is_enterprise(number)).map_or(id, |(name, _)| name);
        if rest.starts_with(']') {
            fields.push((id.to_owned(), "true".to_owned()));
        }
        while let Some(parameter) = rest.strip_prefix(' ') {
            let (name, quoted) = parameter.split_once("=\"").filter(|(name, _)| is_word(name, NAME_MARKS))?;
            let value;
            (value, rest) = unquote(quoted)?;
            match value.is_empty() {
                true => empty.push(format!("{id}_{name}")),
                false => fields.push((format!("{id}_{name}"), value)),
            }
        }
        rest = rest.strip_prefix(']')?;
    }
    // Metadata cannot have an empty value.
    fields.extend((!empty.is_empty()).then(|| ("empty_parameters".to_owned(), empty.join(" "))));
    Some((fields, rest.strip_prefix(' ').unwrap_or(rest)))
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

fn or_empty(word: &str) -> &str {
    if word == "-" { "" } else { word }
}

/// The punctuation that RFC 5424 allows in the names of elements and parameters.
const NAME_MARKS: &[u8] = b"!#$%&'()*+,-./:;<>?@[\\^_`{|}~";
