//! Finds the time among pairs such as `level=info time="2026-12-17 11:51:57"`.

use std::borrow::Cow;

use memchr::{memchr2, memchr3};

use super::fields::{DATE_RANK, Fields, Role};
use super::{Finding, TimestampReader, layout};

/// Returns the best time of the pairs at the beginning of `text`. The first word without a key ends them.
pub(super) fn read(reader: &TimestampReader, mut text: &[u8]) -> Finding {
    let mut fields = Fields::new(reader);
    while let Some(equals) = memchr3(b'=', b' ', b'\t', text).filter(|at| text[*at] == b'=') {
        let (key, rest) = (std::str::from_utf8(&text[..equals]).unwrap_or_default(), &text[equals + 1..]);
        if let Some(reading) = rest.strip_prefix(b"audit(").and_then(|time| layout::read(time, 0, true)) {
            return reader.resolve(&reading);
        }
        let role = if key == "at" { Some(Role::Time(DATE_RANK + 1)) } else { Role::of(key) };
        let (value, after) = split_value(rest, role.is_some());
        if let Some(role) = role {
            fields.offer(role, Cow::Borrowed(value));
            if fields.is_decided(after) {
                break;
            }
        }
        text = after.strip_prefix(b",").unwrap_or(after).trim_ascii_start();
    }
    fields.finish()
}

/// Returns the value at the beginning of `text` without its quotes, and the text after it.
fn split_value(text: &[u8], is_time: bool) -> (&[u8], &[u8]) {
    if let [quote @ (b'"' | b'\''), quoted @ ..] = text {
        let mut at = 0;
        while let Some(found) = quoted.get(at..).and_then(|rest| memchr2(*quote, b'\\', rest)) {
            if quoted[at + found] == *quote {
                return (&quoted[..at + found], &quoted[at + found + 1..]);
            }
            at += found + 2;
        }
    }
    let mut end = memchr2(b' ', b'\t', text).unwrap_or(text.len());
    // Some programs omit the quotes around a time with spaces.
    if is_time && !text[..end].ends_with(b"Z") {
        end = layout::read(text, 0, false).map_or(end, |reading| reading.end.max(end));
    }
    let (value, after) = text.split_at(end);
    (value.strip_suffix(b",").unwrap_or(value), after)
}
