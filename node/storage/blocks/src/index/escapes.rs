//! Decodes the quoted strings of a text that have escapes, as the parsers of JSON and logfmt do.

use logmesh_base::reading::json_escape;
use memchr::{memchr, memchr2, memrchr};

/// Calls `visit` with the content of each quoted string that has a backslash, before its escapes are decoded.
///
/// The text need not be valid in any syntax, so every quote that is not escaped may begin a string.
#[inline]
pub(super) fn escaped_strings(mut text: &[u8], mut visit: impl FnMut(&[u8])) {
    while let Some(backslash) = memchr(b'\\', text) {
        let Some(open) = memrchr(b'"', &text[..backslash]) else {
            text = &text[backslash + 1..];
            continue;
        };
        let mut at = backslash;
        while text[at] == b'\\' {
            let Some(len) = text.get(at + 2..).and_then(|rest| memchr2(b'"', b'\\', rest)) else { return };
            at += 2 + len;
        }
        visit(&text[open + 1..at]);
        text = &text[at..];
    }
}

/// Returns whether a string can have other terms after decoding. Escaped quotes, and a line break at its end, add none.
pub(super) fn changes_terms(string: &[u8]) -> bool {
    let string = string.strip_suffix(b"\\n").map_or(string, |rest| rest.strip_suffix(b"\\r").unwrap_or(rest));
    memchr::memchr_iter(b'\\', string).any(|at| string.get(at + 1) != Some(&b'"'))
}

/// Returns the content of a string with its escapes decoded. Invalid escapes stay as they are.
pub(super) fn decode(string: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(string.len());
    push_decoded(string, &mut out);
    out
}

/// Appends the result of [`decode`] to `out`.
pub(crate) fn push_decoded(mut rest: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = memchr(b'\\', rest) {
        out.extend_from_slice(&rest[..at]);
        let (character, len) = json_escape(&rest[at..]).unwrap_or(('\\', 1));
        out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        rest = &rest[at + len..];
    }
    out.extend_from_slice(rest);
}
