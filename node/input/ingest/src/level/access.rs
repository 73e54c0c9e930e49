//! Finds the HTTP status in the line of an access log. 5xx is an error, 4xx a warning, and the rest is information.

use super::Level;
use super::bytes::{quoted_len, split_at_space, split_word};
use super::names::number;

/// Converts a status.
pub(super) fn of_status(status: &[u8]) -> Option<Level> {
    match number(status)? {
        100..400 => Some(Level::Info),
        400..500 => Some(Level::Warn),
        500..600 => Some(Level::Error),
        _ => None,
    }
}

/// Reads the common log format. `rest` begins after the client: ` - ann [25/Dec/2026:10:00:00 +0000] "GET /" 200`.
#[inline]
pub(super) fn after_client(rest: &[u8]) -> Option<Level> {
    let (_, rest) = split_at_space(rest.strip_prefix(b" - ")?);
    let request = rest.get(" [25/Dec/2026:10:00:00 +0000".len()..)?.strip_prefix(b"] \"")?;
    status_at(&request[quoted_len(request)? + 1..])
}

/// Reads the status around a quoted request. `rest` begins after the opening quote, and `before` ends before it.
pub(super) fn of_quoted_request(before: &[u8], rest: &[u8]) -> Option<Level> {
    // The common log format has the time before the request, which can be any bytes.
    if !before.ends_with(b"] ") && !is_method(split_word(rest).0) {
        return None;
    }
    // The load balancers of AWS write their status, that of the target and two sizes before the request.
    status_at(&rest[quoted_len(rest)? + 1..]).or_else(|| of_status(before.rsplit(|byte| *byte == b' ').nth(4)?))
}

/// Reads the status after a word of the header, if the word is a sign of an access log.
pub(super) fn after_word(word: &[u8], rest: &[u8]) -> Option<Level> {
    match (word, rest) {
        (b"GIN", [b']', ..]) => status_at(rest.split(|byte| *byte == b'|').nth(1)?),
        // Squid
        (b"TCP" | b"NONE", [b'_' | b'/', ..]) => status_at(fields(rest).next()?.split(|byte| *byte == b'/').nth(1)?),
        (_, [b' ' | b'\t', ..]) if is_method(word) => after_method(rest),
        _ => None,
    }
}

/// Reads the status after HAProxy's five timers, such as `0/0/-1/-1/2`.
pub(super) fn after_timers(field: &[u8], rest: &[u8]) -> Option<Level> {
    let is_timer = |byte: &u8| byte.is_ascii_digit() || matches!(byte, b'/' | b'-' | b'+');
    let are_timers = field.iter().all(is_timer) && field.iter().filter(|byte| **byte == b'/').count() == 4;
    if are_timers { status_at(rest) } else { None }
}

/// Reads `/path 200`, `/path HTTP/1.1 200`, CloudFront's `host /path 200`, or the W3C format of IIS, which ends with the
/// status, two further codes and the duration.
fn after_method(rest: &[u8]) -> Option<Level> {
    let mut after = fields(rest);
    after.by_ref().take(2).find(|field| field.starts_with(b"/"))?;
    of_status(after.find(|field| !field.starts_with(b"HTTP/"))?).or_else(|| {
        let mut last = fields(rest).rev();
        let are_numbers = last.by_ref().take(3).all(|field| field.iter().all(u8::is_ascii_digit));
        of_status(last.next().filter(|_| are_numbers)?)
    })
}

/// Reads a status that is the first field of `text`.
pub(super) fn status_at(text: &[u8]) -> Option<Level> {
    match text.trim_ascii_start() {
        [a, b, c] | [a, b, c, b' ' | b'\t' | b',' | b'\n' | b'\r', ..] | [b'"', a, b, c, b'"', ..] => {
            of_status(&[*a, *b, *c])
        }
        _ => None,
    }
}

fn fields(text: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    text.split(u8::is_ascii_whitespace).filter(|field| !field.is_empty())
}

fn is_method(word: &[u8]) -> bool {
    matches!(word, b"GET" | b"POST" | b"PUT" | b"DELETE" | b"HEAD" | b"PATCH" | b"OPTIONS" | b"CONNECT")
}
