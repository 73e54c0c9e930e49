//! Messages of RFC 3164, `TIME HOST APP[PID]: MESSAGE`. Senders omit any of the parts before the message.

use super::hosts::{self, Evidence};
use super::{Parts, Times, cisco, devices, first_word, is_number, is_word};
use crate::timestamps::{Doubt, Finding, Layout};

/// Parses a message that begins with a time.
pub(super) fn parse<'t>(times: &Times, text: &'t str) -> Option<Parts<'t>> {
    let text = text.trim_start_matches(' ');
    let (time, time_text, rest) = times.at_start(text)?;
    // A number may be a part of the message.
    time.found.filter(|found| found.layout != Layout::Epoch)?;
    let mut parts = Parts { time, time_text, ..Parts::default() };
    if let Some(rest) = rest.strip_prefix(": ") {
        return Some(with_tag(parts, rest));
    }
    let mut rest = if rest.is_empty() { rest } else { rest.strip_prefix(' ')?.trim_start_matches(' ') };
    let (word, after) = first_word(rest);
    if time.found.is_some_and(|found| found.is_local) && is_unknown_zone(word, after) {
        (parts.time.doubt, parts.time_text) = (Some(Doubt::UnknownZone), text[..text.len() - after.len()].trim_end());
        rest = after;
    }
    if let Some((time, host)) = second_header(times, rest) {
        return Some(Parts { time, host, line: text, ..Parts::default() });
    }
    // AIX names the host in a sentence.
    if let Some((host, after)) = rest.strip_prefix("Message forwarded from ").and_then(|rest| rest.split_once(": ")) {
        let host = if hosts::is_name(host) { host } else { "" };
        return Some(Parts { line: rest, ..with_tag(Parts { host, ..parts }, after) });
    }
    let (word, after) = first_word(rest);
    if hosts::is_host(word, after, evidence(word, after)) {
        (parts.host, rest) = (word, after.strip_prefix(": ").unwrap_or(after));
    }
    Some(with_tag(parts, rest))
}

/// Parses a message that does not begin with a time. Its first word is a host only if a program clearly follows.
pub(super) fn parse_untimed<'t>(times: &Times, text: &'t str) -> Parts<'t> {
    let parts = Parts { time: times.in_line(text), ..Parts::default() };
    let (word, after) = first_word(text);
    if evidence(word, after) == Evidence::Program && hosts::is_name(word) && !hosts::is_prose(word) {
        return Parts { line: text, ..with_tag(Parts { host: word, ..parts }, after) };
    }
    with_tag(parts, text)
}

/// Reads a second time with a zone, and the host after it. UniFi's consoles and some relays write two times.
fn second_header<'t>(times: &Times, text: &'t str) -> Option<(Finding, &'t str)> {
    let (time, _, rest) = times.at_start(Some(text).filter(|text| text.starts_with("20"))?)?;
    let (host, after) = first_word(rest.strip_prefix(' ')?);
    let is_exact = time.found.is_some_and(|found| !found.is_local && found.layout == Layout::YearFirst);
    (is_exact && hosts::is_name(host) && evidence(host, after) == Evidence::Program).then_some((time, host))
}

/// Moves the tag from `text` into `parts`. A tag after a word that some devices write before it stays in the line.
fn with_tag<'t>(parts: Parts<'t>, text: &'t str) -> Parts<'t> {
    if let Some((app, pid, line)) = tag(text) {
        return Parts { app, pid, line, ..parts };
    }
    let (word, after) = first_word(text);
    let (app, pid, _) = tag(after).filter(|_| precedes_tag(word, parts.host)).unwrap_or_default();
    Parts { app, pid, line: text, ..parts }
}

/// Returns how clearly the text `after` a word shows that the message has not begun yet.
fn evidence(word: &str, after: &str) -> Evidence {
    let (next, later) = first_word(after);
    let of_tag = |(_, pid, _): (&str, &str, &str)| if is_number(pid) { Evidence::Program } else { Evidence::Tag };
    if cisco::is_code(after.trim_start_matches([':', ' '])) || devices::is_event(after) || is_unifi_device(next) {
        return Evidence::Program;
    }
    tag(after).or_else(|| tag(later).filter(|_| precedes_tag(next, word))).map_or(Evidence::None, of_tag)
}

/// Parses `APP: `, `APP[PID]: ` or `APP[PID] `. A number is no application, because routers put a counter here.
fn tag(text: &str) -> Option<(&str, &str, &str)> {
    let (word, rest) = first_word(text);
    let tag = word.strip_suffix(':').unwrap_or(word);
    let (app, pid) = tag.strip_suffix(']').and_then(|tag| tag.split_once('[')).unwrap_or((tag, ""));
    let is_tag = (word.ends_with(':') || is_number(pid)) && is_word(app, b".-_/()@");
    (is_tag && !is_number(app) && !matches!(app, "CEF" | "LEEF")).then_some((app, pid, rest))
}

/// Returns whether devices write this word between their name and the tag: a level (F5), `daemon.info` (BusyBox), the
/// number of an event (HPE), their name again or their model (UniFi), or a mark for a missing name.
fn precedes_tag(word: &str, host: &str) -> bool {
    let is_level = hosts::is_level(word) && word.starts_with(char::is_lowercase);
    !host.is_empty() && (is_level || word == host || is_number(word) && word.len() == 5)
        || is_unifi_device(word)
        || matches!(word, "-" | "(none)")
}

/// Recognises `7483c04f9d75,U6-Lite-6.6.55+15189:`, a MAC address with a model and a version.
fn is_unifi_device(word: &str) -> bool {
    let is_address = |address: &str| address.bytes().all(|byte| byte.is_ascii_hexdigit());
    word.ends_with(':') && word.as_bytes().get(12) == Some(&b',') && is_address(&word[..12])
}

/// Recognises an abbreviation such as `AQTT` before a word that is clearly a host.
fn is_unknown_zone(word: &str, after: &str) -> bool {
    let is_abbreviation =
        (3..=5).contains(&word.len()) && word.ends_with('T') && word.bytes().all(|byte| byte.is_ascii_uppercase());
    let (next, later) = first_word(after);
    is_abbreviation
        && !hosts::is_prose(word)
        && next != word
        && !precedes_tag(next, word)
        && hosts::is_name(next)
        && (evidence(next, later) != Evidence::None || next.contains(|character: char| character.is_ascii_digit()))
}
