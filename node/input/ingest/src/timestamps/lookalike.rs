//! Recognises text that looks like the time of a line, although no layout reads it.

use super::Doubt;
use super::cursor::Cursor;
use super::head::{introduces_date, is_level};

/// Returns the doubt about a line in which no timestamp was found.
pub(super) fn in_line(line: &[u8]) -> Option<Doubt> {
    if line.first()?.is_ascii_whitespace() {
        return None;
    }
    let head = &line[..line.len().min(HEAD_BYTES_MAX)];
    if begins_with_date(head) || begins_with_year_and_clock(head) || has_column_of_seconds(line) {
        return Some(Doubt::Unrecognised);
    }
    let (start, end) = (0..head.len()).find_map(|at| Some((at, end_of_clock(head, at)?)))?;
    let before = &head[..start];
    let words = || before.split(|byte| b" \t[]()|".contains(byte)).filter(|word| !word.is_empty());
    if words().count() > WORDS_MAX || words().any(introduces_date) || before.contains(&b'=') {
        return None;
    }
    if words().all(is_level) {
        let mut later = line[end..].split(|byte| *byte == b' ').take(3);
        return Some(if later.any(begins_with_date) { Doubt::Unrecognised } else { Doubt::NoDate });
    }
    ends_with_date(&words().collect::<Vec<_>>()).then_some(Doubt::Unrecognised)
}

/// Returns the doubt about the value of a time field that could not be read. A duration such as `12.5ms` causes none.
pub(super) fn in_value(value: &[u8]) -> Option<Doubt> {
    if is_clock(value) {
        return Some(Doubt::NoDate);
    }
    let value = &value[..value.len().min(HEAD_BYTES_MAX)];
    let has_clock = (0..value.len()).any(|at| end_of_clock(value, at).is_some());
    (has_clock || begins_with_date(value)).then_some(Doubt::Unrecognised)
}

/// Returns whether a text begins with a time of day.
pub(super) fn is_clock(text: &[u8]) -> bool {
    end_of_clock(text, 0).is_some()
}

/// Returns the end of `11:51:57` or `3:04PM` at `at`. A part of a MAC or IPv6 address is no time.
fn end_of_clock(text: &[u8], at: usize) -> Option<usize> {
    let mut cursor = Cursor { text, at };
    if !cursor.peek(0).is_ascii_digit() || at > 0 && (text[at - 1].is_ascii_digit() || text[at - 1] == b'.') {
        return None;
    }
    cursor.time().filter(|_| text[at..cursor.at].iter().take(3).any(|byte| *byte == b':'))?;
    let is_part = |byte: &&u8| byte.is_ascii_hexdigit() || **byte == b':';
    let around = text[..at].iter().rev().take_while(is_part).chain(text[at..].iter().take_while(is_part));
    let colons = around.filter(|byte| **byte == b':').count();
    let has_half_day = text[cursor.at - 1].eq_ignore_ascii_case(&b'm');
    ((2..=3).contains(&colons) && cursor.at - at > "11:51".len() || has_half_day).then_some(cursor.at)
}

/// Returns whether a text begins with three numbers of which the first or the last is a year, or with `20261217`.
fn begins_with_date(text: &[u8]) -> bool {
    let cursor = &mut Cursor { text, at: 0 };
    cursor.one_of(b"[(\"");
    if cursor.digits() == 8 || cursor.digits() == 12 {
        let is_day =
            cursor.number(4, 4).is_some_and(is_year) && cursor.small(2).is_some_and(|month| (1..=12).contains(&month));
        return is_day && cursor.small(2).is_some_and(|day| day <= 31) && !cursor.peek(0).is_ascii_alphabetic();
    }
    let numbers = cursor.attempt(|cursor| {
        let (first, mark) = (cursor.number(1, 4)?, cursor.one_of(b"-/._")?);
        let (second, _, third) = (cursor.small(1)?, cursor.one_of(&[mark])?, cursor.number(1, 4)?);
        (second <= 31 && cursor.digits() == 0).then_some((first, third))
    });
    numbers.is_some_and(|(first, third)| is_year(first) && third <= 31 || first <= 31 && is_year(third))
}

/// Returns whether the first word is like `2026|351|11:51`: a year, a mark, and further numbers with a colon.
fn begins_with_year_and_clock(line: &[u8]) -> bool {
    let word = line.split(|byte| *byte == b' ').next().unwrap_or(line);
    let [b'2', b'0', b'0'..=b'9', b'0'..=b'9', mark, rest @ ..] = word else { return false };
    let has_clock = rest.windows(4).any(|part| matches!(part, [b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9']));
    mark.is_ascii_punctuation() && *mark != b':' && has_clock
}

/// Returns whether the words before a time of day end with a date, such as `dic 25`, `25 déc. 2026` or `2026-W52-5`.
fn ends_with_date(words: &[&[u8]]) -> bool {
    let is_day =
        |word: &[u8]| matches!(word.strip_suffix(b".").unwrap_or(word), [b'0'..=b'9'] | [b'0'..=b'3', b'0'..=b'9']);
    let is_month =
        |word: &[u8]| (3..=6).contains(&word.len()) && !word.iter().any(|byte| byte.is_ascii_digit() || *byte == b':');
    let numbers =
        || words.iter().flat_map(|word| word.split(|byte| !byte.is_ascii_digit())).filter(|run| !run.is_empty());
    let has_year = numbers().any(|run| run.len() == 4 && run.starts_with(b"20"));
    let is_adjacent = words.iter().rev().take(2).any(|word| word.iter().any(u8::is_ascii_digit));
    match words {
        [first, second] | [_, first, second]
            if is_month(first) && is_day(second) || is_day(first) && is_month(second) =>
        {
            true
        }
        [only] if numbers().count() == 3 => only.len() <= "1405/10/04T".len(),
        _ => has_year && is_adjacent && numbers().count() >= 2,
    }
}

/// Returns whether a line is a row that begins with its number, and has a Unix time in one of the next columns.
fn has_column_of_seconds(line: &[u8]) -> bool {
    let mut columns = line.split(|byte| b" \t,;|".contains(byte));
    let is_number = |column: &[u8]| !column.is_empty() && column.iter().all(u8::is_ascii_digit);
    columns.next().is_some_and(is_number)
        && columns.take(WORDS_MAX).any(|column| column.len() == 10 && column[0] == b'1' && is_number(column))
}

fn is_year(number: i16) -> bool {
    (2000..2100).contains(&number)
}

/// Number of bytes at the beginning of a line or a value in which the time must end.
const HEAD_BYTES_MAX: usize = 80;
/// Maximum number of words before the time of day, including those of the date.
const WORDS_MAX: usize = 6;
