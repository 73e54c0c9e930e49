//! Splits a row into cells (RFC 4180). A cell whose quotes break the rules is taken as it stands.

use std::borrow::Cow;

/// Returns the cells of a row. The cell with the index `last` takes the rest, unless it is quoted.
pub(super) fn split(row: &str, separator: char, last: usize) -> Vec<Cow<'_, str>> {
    let (mut cells, mut rest) = (Vec::new(), Some(row));
    while let Some(text) = rest.filter(|_| cells.len() <= COLUMNS_MAX) {
        let (cell, after) = quoted(text, separator).unwrap_or_else(|| match text.split_once(separator) {
            Some((cell, after)) if cells.len() != last => (cell.trim().into(), Some(after)),
            _ => (text.trim_end_matches(separator).trim().into(), None),
        });
        cells.push(cell);
        rest = after;
    }
    cells
}

/// Returns the separator that gives a line the most cells, and these cells.
pub(super) fn of_any_separator(line: &str) -> (char, Vec<Cow<'_, str>>) {
    let all = SEPARATORS.map(|separator| (separator, split(line, separator, usize::MAX)));
    all.into_iter().max_by_key(|(_, cells)| cells.len()).expect("there are separators")
}

/// Returns the number of cells that are not empty.
pub(super) fn filled(cells: &[Cow<'_, str>]) -> usize {
    cells.iter().filter(|cell| !cell.is_empty()).count()
}

/// Returns whether a line ends within a quoted cell. With `is_within`, it begins within one.
pub(super) fn ends_in_quotes(mut line: &str, separator: char, mut is_within: bool) -> bool {
    if !line.contains('"') {
        return is_within;
    }
    loop {
        if let Some(inner) = if is_within { Some(line) } else { after_opening(line) } {
            let Some(end) = closing(inner) else { return true };
            line = &inner[end + 1..];
        }
        let Some((_, rest)) = line.split_once(separator) else { return false };
        (line, is_within) = (rest, false);
    }
}

/// Returns the quoted cell with which `text` begins, and the text after its separator.
fn quoted(text: &str, separator: char) -> Option<(Cow<'_, str>, Option<&str>)> {
    let inner = after_opening(text)?;
    let (cell, after) = inner.split_at(closing(inner)?);
    let after = after[1..].trim_start_matches(|character| character == ' ' && separator != ' ');
    let cell = if cell.contains('"') { cell.replace("\"\"", "\"").into() } else { cell.into() };
    (after.is_empty() || after.starts_with(separator)).then(|| (cell, after.strip_prefix(separator)))
}

fn after_opening(text: &str) -> Option<&str> {
    text.trim_start_matches(' ').strip_prefix('"')
}

/// Returns the index of the first quote that is not doubled.
fn closing(inner: &str) -> Option<usize> {
    let mut at = inner.find('"')?;
    while inner[at + 1..].starts_with('"') {
        at += 2 + inner[at + 2..].find('"')?;
    }
    Some(at)
}

/// The separators of CSV. Among equals, the last wins.
pub(super) const SEPARATORS: [char; 4] = ['|', ',', ';', '\t'];
/// Maximum columns. One more cell is returned, which shows the excess.
const COLUMNS_MAX: usize = 1024;
