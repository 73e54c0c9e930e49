//! Redacts both copies of a cell. The row of a table is a line, and its cells are also metadata. A pattern often recognises a
//! secret in only one of them, by the name of its column or by its place in the line.

use std::borrow::Cow;

/// A line or a value of the metadata, as it was sent and as the rules have left it.
pub(super) struct Text<'a, 'r> {
    pub(super) sent: &'a str,
    pub(super) text: &'a mut Cow<'r, str>,
    /// Number of bytes by which it may still grow.
    pub(super) spare_bytes: &'a mut usize,
}

/// If a cell has been redacted in only one of the two, replaces the other copy.
pub(super) fn redact_copy(line: Text<'_, '_>, value: Text<'_, '_>, replacement: &str) {
    let cell = value.sent;
    if *value.text != cell {
        if let Some(at) = find_cell(line.text, cell, &SEPARATORS[1..]) {
            line.replace(at, cell.len(), value.text);
        }
    } else if !line.text.contains(cell) && find_cell(line.sent, cell, &SEPARATORS).is_some() {
        value.replace(0, cell.len(), replacement);
    }
}

impl Text<'_, '_> {
    fn replace(self, at: usize, length: usize, replacement: &str) {
        let replacement = if replacement.len() > length + *self.spare_bytes { "*" } else { replacement };
        *self.spare_bytes = *self.spare_bytes + length - replacement.len();
        self.text.to_mut().replace_range(at..at + length, replacement);
    }
}

fn find_cell(line: &str, cell: &str, separators: &[char]) -> Option<usize> {
    let is_edge = |next: Option<char>| next.is_none_or(|next| separators.contains(&next));
    let is_cell =
        |at: &usize| is_edge(line[..*at].chars().next_back()) && is_edge(line[at + cell.len()..].chars().next());
    line.match_indices(cell).map(|(at, _)| at).find(is_cell)
}

/// The characters around a cell. A space does not count in a line that must be changed, because it surrounds any word.
const SEPARATORS: [char; 6] = [' ', ',', ';', '|', '\t', '"'];
