//! Searches a text for a field such as `level=warn`, and for words that are levels, in a single pass.

use std::sync::LazyLock;

use aho_corasick::packed::{self, Searcher};
use aho_corasick::{AhoCorasick, Input, Match, MatchKind, Span};

use super::bytes::{quoted_len, split_word};
use super::names::{self, Key, Place};
use super::{ESCAPE, LEVEL_SCAN_BYTES, Level, Sought, access};
use crate::text::without_colours;

/// The role of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Text {
    Line,
    /// A line that Docker or the journal has put into a JSON object.
    Wrapped,
    /// A line within two such objects.
    WrappedTwice,
    /// The message of a JSON logger. Fields in it are quotations.
    Message,
}

/// Returns the level of the strongest evidence in `line`. `likely` is that of the header.
#[inline(always)]
pub(super) fn find(line: &[u8], text: Text, likely: Option<Level>, sought: Sought) -> Option<Level> {
    Search::shared().next(line, 0).map_or(likely, |first| weigh(line, text, likely, sought, first))
}

/// Weighs all matches, from the first one on.
#[inline(never)]
fn weigh(line: &[u8], text: Text, likely: Option<Level>, sought: Sought, first: Match) -> Option<Level> {
    if memchr::memchr(ESCAPE, line).is_some() {
        return find(&without_colours(line), text, likely, sought);
    }
    let mut best = likely.map(|level| (Evidence::Likely, level));
    let mut scan = Scan { line, text, unquoted: 0, has_method: None };
    let mut next = Some(first);
    while let Some(found) = next {
        match scan.evidence(found) {
            Some((Evidence::Certain, level)) => return Some(level),
            // Among mere words the most severe counts, so that `no user info: error` is found among the errors.
            Some(new) if best.is_none_or(|old| new.0 > old.0 || (new.0 == Evidence::Word && new > old)) => {
                best = Some(new);
            }
            Some(_) | None => {}
        }
        next = Search::shared().next(line, found.end());
    }
    best.filter(|(evidence, _)| sought != Sought::Stated || *evidence >= Evidence::Likely).map(|(_, level)| level)
}

/// The kinds of evidence for a level, from weak to strong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    Word,
    /// A word in capitals or brackets within a sentence, or a field in a notation such as `'level': 'warn'`.
    Marked,
    /// The status of a request, or the first word of the message.
    Likely,
    /// A field that is not always the level, such as `severity`.
    Field,
    /// The field `level`, or a word in capitals after a header of an unknown format.
    Certain,
}

struct Scan<'l> {
    line: &'l [u8],
    text: Text,
    /// A position outside quotes. All quotes before it are closed.
    unquoted: usize,
    /// Whether the line has the method of a request, once that is known.
    has_method: Option<bool>,
}

impl Scan<'_> {
    fn evidence(&mut self, found: Match) -> Option<(Evidence, Level)> {
        let (_, is_key) = PATTERNS[found.pattern().as_usize()];
        if (is_key && self.text == Text::Message) || (!is_key && found.start() >= LEVEL_SCAN_BYTES) {
            return None;
        }
        let is_part =
            |byte: &&u8| byte.is_ascii_alphanumeric() || (is_key && matches!(byte, b'_' | b'.' | b'-' | b'@'));
        // The second byte of every pattern belongs to its word.
        let inside = found.start() + 1;
        let start = inside - self.line[..inside].iter().rev().take(NAME_BYTES_MAX).take_while(is_part).count();
        let end = inside + self.line[inside..].iter().take(NAME_BYTES_MAX).take_while(is_part).count();
        if is_key { self.of_key(start, end) } else { self.of_word(start, end) }
    }

    fn of_key(&mut self, start: usize, end: usize) -> Option<(Evidence, Level)> {
        let (before, name, after) = (&self.line[..start], &self.line[start..end], &self.line[end..]);
        match (before, after) {
            ([] | [.., b' ' | b'\t' | b',' | b';' | b'[' | b'(' | b'|'], [b'=', value @ ..]) => {
                let found = match Key::of(name) {
                    Some(Key::Level) => (Evidence::Certain, Key::Level.level_at(value)?),
                    Some(key) => (Evidence::Field, key.level_at(value)?),
                    None if name == b"status" => {
                        (Evidence::Likely, access::status_at(value).filter(|_| self.has_method())?)
                    }
                    None => return None,
                };
                (!self.is_quoted(start)).then_some(found)
            }
            ([.., b'"' | b'\''], [b'"' | b'\'', b':', value @ ..]) | (_, [b':', value @ ..]) => {
                let key = Key::of(name)?;
                let evidence =
                    if key == Key::Level && self.is_dictionary() { Evidence::Certain } else { Evidence::Marked };
                Some((evidence, key.level_at(value.trim_ascii_start())?))
            }
            _ => None,
        }
    }

    fn of_word(&mut self, start: usize, end: usize) -> Option<(Evidence, Level)> {
        let (before, word, after) = (&self.line[..start], &self.line[start..end], &self.line[end..]);
        let (level, place) = names::spelled(word)?;
        let is_capitals = word.iter().all(u8::is_ascii_uppercase);
        if (place < Place::Text && !is_capitals) || is_part_of_name(before, after) || is_denied(before, after) {
            return None;
        }
        let is_quoted = self.is_quoted(start);
        if matches!(before, [.., b'='] | [.., b'=' | b':', b'"' | b'\''] | [.., b'\\', b'"']) {
            // The value of another field can be a level, as in `result=error`, unless the field is a quotation.
            let is_quotation = self.text == Text::Message || (is_quoted && !before.ends_with(b"=\""));
            return (!is_quotation).then_some((Evidence::Word, level));
        }
        let is_marked = is_capitals || matches!((before, after), ([.., b' ' | b']', b'['], [b']', ..]));
        let evidence = match is_marked {
            true if is_quoted || follows_word(before) || self.is_dictionary() => Evidence::Marked,
            true => Evidence::Certain,
            false => Evidence::Word,
        };
        Some((evidence, level))
    }

    /// Returns whether the line is a dictionary as Python prints it.
    fn is_dictionary(&self) -> bool {
        self.text != Text::Message && self.line.starts_with(b"{'")
    }

    fn has_method(&mut self) -> bool {
        *self.has_method.get_or_insert_with(|| memchr::memmem::find(self.line, b"method=").is_some())
    }

    /// Returns whether a position is between double quotes. Positions must not decrease from call to call.
    fn is_quoted(&mut self, at: usize) -> bool {
        while self.unquoted <= at {
            let Some(quote) = memchr::memchr(b'"', &self.line[self.unquoted..at]) else {
                self.unquoted = at;
                return false;
            };
            let quote = self.unquoted + quote;
            // The quote in `size=5"` opens nothing, and a line can be cut before the closing one.
            let opens = !self.line[..quote].last().is_some_and(u8::is_ascii_alphanumeric);
            let rest = &self.line[quote + 1..];
            self.unquoted = quote + 1 + if opens { quoted_len(rest).unwrap_or(rest.len()) + 1 } else { 0 };
        }
        true
    }
}

/// Returns whether the word between these texts is a key, or part of a longer name, a path, a URL or an address.
fn is_part_of_name(before: &[u8], after: &[u8]) -> bool {
    let goes_on = match after {
        [b'_' | b'-' | b'/' | b'\\' | b'@' | b'=' | b'(' | 0x80.., ..] => !matches!(after, [b'\\', b'n' | b'"', ..]),
        // The word may end with a full stop, as in `error.`, but not continue after it, as in `error.log`.
        [b'.', next, ..] => next.is_ascii_alphanumeric(),
        [b' ' | b']', b'=', ..] | [b':', b':', b'a'..=b'z' | b'A'..=b'Z', ..] => true,
        [b'"' | b'\'', b':' | b'=', ..] => before.last() == after.first(),
        _ => false,
    };
    let mut field = before.iter().rev().take_while(|byte| !matches!(byte, b' ' | b'\t' | b'\n' | b'"' | b'|' | b','));
    let is_glued =
        matches!(before, [.., b'_' | b'-' | b'.' | b'@' | b'$' | b'#'] | [.., b':', b':'] | [.., b'a'..=b'z', b'[']);
    // Chromium writes the date as `1225/100000.120:ERROR:`.
    let is_separated = before.ends_with(b"][") || matches!((before, after), ([.., b'0'..=b'9', b':'], [b':', ..]));
    goes_on
        || is_glued
        || after.starts_with(b"\\\":")
        || (!is_separated && field.any(|byte| matches!(byte, b'/' | b'\\' | b'?' | b'&')))
}

/// Returns whether the text says that there is no such thing: `no error`, `error: null`.
fn is_denied(before: &[u8], after: &[u8]) -> bool {
    let previous = before.strip_suffix(b" ").and_then(|before| before.rsplit(|byte| !byte.is_ascii_graphic()).next());
    matches!(previous, Some(b"no" | b"No" | b"without" | b"0"))
        || after.strip_prefix(b":").is_some_and(names::is_nothing)
}

/// Returns whether `before` ends with a word of a sentence.
fn follows_word(before: &[u8]) -> bool {
    let before = before.strip_suffix(b"[").unwrap_or(before).strip_suffix(b" ").unwrap_or_default();
    let previous = before.rsplit(u8::is_ascii_whitespace).next().unwrap_or_default();
    matches!(split_word(previous), ([.., b'a'..=b'z'], [] | [b':' | b',']))
}

/// Searches for parts of keys and words.
enum Search {
    /// Vectorised search.
    Packed(Searcher),
    /// Fallback for processors without the necessary instructions.
    Automaton(AhoCorasick),
}

impl Search {
    #[inline]
    fn shared() -> &'static Self {
        static SEARCH: LazyLock<Search> = LazyLock::new(|| {
            let mut config = packed::Config::new();
            config.match_kind(packed::MatchKind::LeftmostFirst);
            config
                .builder()
                .extend(PATTERNS.map(|(pattern, _)| pattern))
                .build()
                .map_or_else(Search::automaton, Search::Packed)
        });
        &SEARCH
    }

    fn automaton() -> Self {
        let mut builder = AhoCorasick::builder();
        builder.match_kind(MatchKind::LeftmostFirst);
        Search::Automaton(
            builder.build(PATTERNS.map(|(pattern, _)| pattern)).expect("the automaton for a few words is small"),
        )
    }

    /// Returns the first match at or after `from`.
    #[inline(always)]
    fn next(&self, line: &[u8], from: usize) -> Option<Match> {
        match self {
            Search::Packed(searcher) => searcher.find_in(line, Span { start: from, end: line.len() }),
            Search::Automaton(automaton) => automaton.find(Input::new(line).range(from..)),
        }
    }
}

/// Maximum bytes of a key or word on each side of a match.
const NAME_BYTES_MAX: usize = 16;

/// Parts of keys and words, each with whether it belongs to a key. The vectorised search is fastest with at most 32 patterns
/// of at least four bytes. It deals them in turn to eight groups, but keeps those together that differ only in case. So the
/// distinct ones come first.
const PATTERNS: [(&str, bool); 27] = [
    ("evel", true),
    ("everity", true),
    ("RACE", false),
    ("ebug", false),
    ("info", false),
    ("warn", false),
    ("rror", false),
    ("crit", false),
    ("atal", false),
    (" err", false),
    ("lvl=", true),
    ("tus=", true),
    ("EVEL", true),
    ("EVERITY", true),
    ("EVERE", false),
    ("EBUG", false),
    ("Info", false),
    ("INFO", false),
    ("Warn", false),
    ("WARN", false),
    ("RROR", false),
    ("Crit", false),
    ("CRIT", false),
    ("ATAL", false),
    (" ERR", false),
    ("Lvl=", true),
    ("LVL=", true),
];

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn both_searches_find_the_same_matches(line in "([lL]evel|LVL|severity|[:=\" ]|error|Info|warnin?g?|_|x){0,40}") {
            let found = |search: &Search| {
                let mut found = Vec::new();
                while let Some(next) = search.next(line.as_bytes(), found.last().map_or(0, Match::end)) {
                    found.push(next);
                }
                found
            };
            prop_assert_eq!(found(Search::shared()), found(&Search::automaton()));
        }
    }
}
