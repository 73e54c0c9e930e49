//! Shortens lines of plain text for the parsers of fields. JSON parsers only report an error, and `logfmt` finds the pairs
//! among the words.

use logmesh_base::reading::{has_signs, is_plain_value};
use logmesh_base::rows::{KeptValue, Template, TextShape, ValueNeed};

use super::NeededFields;
use crate::ast::Stage;
use crate::pipeline::scan_logfmt;

impl NeededFields {
    /// Returns how to shorten lines with this shape, or `None` if they are needed whole.
    pub(super) fn text_template(&self, shape: &TextShape<'_>) -> Option<Template> {
        let first = shape.skeleton.trim_ascii_start().first();
        let may_read = |parser: &Stage| match parser {
            Stage::Json(paths) => first == Some(&b'{') || (first == Some(&b'[') && !paths.is_empty()),
            Stage::Unpack => first == Some(&b'{'),
            Stage::Logfmt { .. } => shape.has_quoted_values || self.reads_words(),
            Stage::Fields(_) => first == Some(&b'{') || shape.has_quoted_values || self.is_unusual(shape.skeleton),
            _ => true,
        };
        if self.uses.parsers.iter().any(may_read) {
            return None;
        }
        // For `unpack`, only an empty line is not an error. The first word hides what the first key begins with.
        let end = if shape.skeleton.is_empty() { Vec::new() } else { b"-".to_vec() };
        let mut template = Template { values: Vec::new(), end };
        if (self.hidden.is_some() || self.access.is_some()) && shape.skeleton.contains(&b'=') {
            self.add_pairs(shape.skeleton, &mut template)?;
        }
        Some(template)
    }

    /// Returns whether `fields` may find other needed fields in a shape than logfmt has.
    fn is_unusual(&self, skeleton: &[u8]) -> bool {
        let has = |bytes: &[u8]| skeleton.iter().any(|byte| bytes.contains(byte));
        // A hole can be a part of a name with a digit, or the digits of an escape with the name after them.
        let has_digits = self.logfmt.keys().any(|name| name.bytes().any(|byte| byte.is_ascii_digit()));
        let is_unusual = |word: &[u8]| {
            let Some(at) = memchr::memchr(b'=', word) else { return false };
            let (key, value) = (&word[..at], &word[at + 1..]);
            let is_plain = !has_signs(key) && is_plain_value(value) && !value.contains(&b'=');
            !is_plain && (has_digits || word.contains(&b'#') || self.may_name(word))
        };
        let words = || skeleton.split(|byte| (1..=b' ').contains(byte));
        let is_key = |word: &[u8]| word.ends_with(b":") && (has_digits || self.may_name(word));
        (has(b"\"") && has(b"{#\x1b"))
            || (has(b"=") && (has(b"\x1b") || self.may_extend_value(skeleton) || words().any(is_unusual)))
            || (has(b",") && has(b":") && (has(b"#\x1b") || words().any(is_key)))
    }

    /// Adds the needed pairs. A value of the shape is a part of a word, so all lines have their pairs at the same places.
    fn add_pairs(&self, skeleton: &[u8], template: &mut Template) -> Option<()> {
        if skeleton.iter().any(|byte| matches!(*byte, HOLE | b'"')) {
            return None;
        }
        let sample: Vec<u8> = skeleton.iter().map(|byte| if *byte == 0 { HOLE } else { *byte }).collect();
        let mut pairs = Vec::new();
        let scanned = scan_logfmt(&sample, false, |key, value| {
            pairs.push((key, value.raw().len()));
            Ok(())
        });
        // A key with a hole has a digit.
        let has_digits = self.logfmt.keys().any(|name| name.bytes().any(|byte| byte.is_ascii_digit()));
        let is_unknown = has_digits && pairs.iter().any(|(key, _)| key.contains(&HOLE));
        if scanned.is_err() || is_unknown {
            return None;
        }
        let known = pairs.into_iter().filter(|(key, _)| !key.contains(&HOLE));
        let needed: Vec<_> = known.filter_map(|(key, len)| Some((key, len, self.logfmt_field(key)?))).collect();
        for (key, len, need) in &needed {
            let start = key.as_ptr().addr() - sample.as_ptr().addr();
            let end = start + key.len() + if *len == 0 { 0 } else { 1 + len };
            let is_alone = needed.iter().filter(|(_, _, other)| other.label == need.label).count() == 1;
            let first = sample[..start].iter().filter(|byte| **byte == HOLE).count();
            push_pair(&sample[start..end], first, (is_alone && *len == 1).then_some(need), template);
        }
        Some(())
    }
}

/// Adds a pair whose first hole has the index `first`.
fn push_pair(pair: &[u8], first: usize, need: Option<&ValueNeed>, template: &mut Template) {
    template.end.push(b' ');
    let mut constants = pair.split(|byte| *byte == HOLE);
    template.end.extend_from_slice(constants.next().unwrap_or_default());
    for (value, constant) in (first..).zip(constants) {
        let before = std::mem::replace(&mut template.end, constant.to_vec());
        template.values.push(KeptValue { before, value, is_quoted: false, needed: need.cloned() });
    }
}

/// Stands for a hole while the pairs are found. The parser takes it for a part of a word.
const HOLE: u8 = 0x7f;
