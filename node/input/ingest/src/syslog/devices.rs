//! Finds the host and the time in the fields of a message: CEF, LEEF, and the pairs of FortiGate and Sophos.

use super::{Parts, Times, hosts};
use crate::timestamps::Finding;

/// Adds the host and the time that the header lacks. A time with a zone also replaces one without.
pub(super) fn complete(times: &Times, parts: &mut Parts<'_>) {
    let line = parts.line;
    let wants_time = parts.time.found.is_none_or(|found| found.is_local);
    if !parts.app.is_empty() || !parts.host.is_empty() && !wants_time {
        return;
    }
    let (host, time) = if is_event(line) {
        let time = ["rt", "devTime"].iter().find_map(|key| times.at_start(value(line, key)?));
        (value(line, "dvchost").or_else(|| value(line, "dvc")), time.map(|(time, ..)| time).unwrap_or_default())
    } else if FIRST_KEYS.iter().any(|key| line.starts_with(key)) {
        let Some(host) = value(line, "devname").or_else(|| value(line, "device_name")) else { return };
        (Some(host), times.in_line(line))
    } else {
        return;
    };
    if parts.host.is_empty() {
        parts.host = host.and_then(name).unwrap_or_default();
    }
    if is_better(time, parts.time) {
        // The header's time is about to leave the record.
        parts
            .fields
            .extend((!parts.time_text.is_empty()).then(|| ("header_time".to_owned(), parts.time_text.to_owned())));
        (parts.time, parts.time_text) = (time, "");
    }
}

/// Returns whether a text is an event in ArcSight's or QRadar's format.
pub(super) fn is_event(text: &str) -> bool {
    text.starts_with("CEF:") || text.starts_with("LEEF:")
}

fn is_better(time: Finding, other: Finding) -> bool {
    time.found.is_some_and(|found| other.found.is_none_or(|other| other.is_local && !found.is_local))
}

/// Returns the text after `key=`. A key inside quotes is a part of a value, which a stranger may have chosen.
fn value<'t>(line: &'t str, key: &str) -> Option<&'t str> {
    let mut quotes = (0, 0);
    line.match_indices(key).find_map(|(at, _)| {
        let (before, after) = (&line[..at], line[at + key.len()..].strip_prefix('=')?);
        quotes = (at, quotes.1 + line[quotes.0..at].matches('"').count());
        (quotes.1 % 2 == 0 && (at == 0 || before.ends_with([' ', '\t', '|', '^', ',']))).then_some(after)
    })
}

/// Returns the name with which a value begins.
fn name(value: &str) -> Option<&str> {
    match value.strip_prefix('"') {
        Some(quoted) => quoted.split_once('"').map(|(name, _)| name),
        None => value.split([' ', '\t', ',']).next().filter(|name| hosts::is_name(name)),
    }
}

/// The keys with which the messages of FortiGate, FortiAnalyzer and Sophos begin.
const FIRST_KEYS: [&str; 7] = ["date=", "time=", "timestamp=", "logver=", "devname=", "device=", "device_name="];
