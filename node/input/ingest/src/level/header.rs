//! Reads the header of a text line: the times, numbers, names and brackets before its message. A level among them is
//! the logger's own.

use super::bytes::{quoted_len, split_at_colon_or_stop, split_at_space, split_field, split_while};
use super::names::{self, Key, Place};
use super::search::Text;
use super::{ESCAPE, Level, access, json, marks};

/// The result of reading a header.
pub(super) enum Header<'l> {
    Level(Level),
    /// The message is this JSON object.
    Object(&'l [u8]),
    /// The header has an escape character.
    Coloured,
    /// The header does not decide. `likely` applies unless a field follows, and the line has no level before `from`.
    Open {
        likely: Option<Level>,
        from: usize,
    },
}

/// Reads the fields of a line until one is a level, or the message begins.
#[inline(always)]
pub(super) fn read(line: &[u8], text: Text) -> Header<'_> {
    // The most common beginnings need not be read field by field.
    let (from, previous) = match line {
        [b'1' | b'2', _, _, _, b'-', _, _, b'-', _, _, _, _, _, b':', _, _, b':', _, _, ..] => (17, Field::Other),
        [b'A'..=b'S', _, _, b' ', _, _, b' ', _, _, b':', _, _, b':', _, _, b' ', rest @ ..] => {
            match syslog_message(rest).filter(|message| is_sentence(message)) {
                // The search is faster if it does not begin with letters.
                Some(message) => return Header::Open { likely: None, from: line.len() - message.len() - "1]: ".len() },
                // The host can have any name.
                None => (line.len() - rest.len(), Field::Word),
            }
        }
        [b'0'..=b'9', ..] => match access::after_client(split_at_space(line).1) {
            Some(level) => return Header::Level(level),
            None => (0, Field::Other),
        },
        [b't', b's', b'=', ..] | [b't', b'i', b'm', b'e', b'=', ..] => match split_at_space(line).1 {
            [b' ', b'l', b'e', b'v', b'e', b'l', b'=', value @ ..] if text != Text::Message => {
                return Key::Level.level_at(value).map_or(Header::Open { likely: None, from: 0 }, Header::Level);
            }
            _ => (0, Field::Other),
        },
        _ => (0, Field::Other),
    };
    Reader { line, text, at: from, previous, names: 0, likely: None }.read()
}

/// Returns the text after `host program[812]: ` or `host kernel: `, if the host is a short name in lower case.
#[inline(always)]
fn syslog_message(rest: &[u8]) -> Option<&[u8]> {
    match split_at_colon_or_stop(rest) {
        ([b'a'..=b'z', .., b'0'..=b'9', b']'] | [.., b' ', b'k', b'e', b'r', b'n', b'e', b'l'], rest) => {
            rest.strip_prefix(b": ")
        }
        _ => None,
    }
}

/// Returns whether a message of syslog certainly has no header of its own, which is true of most.
#[inline(always)]
fn is_sentence(message: &[u8]) -> bool {
    let in_brackets = if let [b'[' | b'(', rest @ ..] = message { rest } else { message };
    match names::name_at(in_brackets) {
        (None, [_, .., b'a'..=b'z'], [b' ' | b'_' | b'-' | b')' | b'0'..=b'9', ..]) => true,
        (None, [_, _, ..], [b' ', b'A'..=b'Z', ..]) => message[0] == b'[',
        _ => false,
    }
}

struct Reader<'l> {
    line: &'l [u8],
    text: Text,
    /// The end of the fields that were read.
    at: usize,
    previous: Field,
    /// The number of names so far, such as those of the host, the program and the logger.
    names: usize,
    likely: Option<Level>,
}

/// The kind of a field that is no level.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Field {
    /// A word in lower case or with a capital. It can be a name, or the first word of the message.
    Word,
    /// A name with a colon, such as `sshd[812]:`. The next word begins the message.
    Tag,
    Other,
}

enum Step<'l> {
    Next,
    Done(Header<'l>),
    Message,
}

impl<'l> Reader<'l> {
    #[inline(never)]
    fn read(mut self) -> Header<'l> {
        let from = self.at;
        for _ in 0..FIELDS_MAX {
            match self.next() {
                Step::Next => {}
                Step::Done(header) => return header,
                Step::Message => break,
            }
        }
        Header::Open { likely: self.likely, from }
    }

    #[inline]
    fn next(&mut self) -> Step<'l> {
        let (_, rest) =
            split_while(&self.line[self.at..], |byte| matches!(byte, b' ' | b'\t' | b'\r' | b'[' | b']' | b'|'));
        let before = &self.line[..self.line.len() - rest.len()];
        match rest {
            [b'a'..=b'z' | b'A'..=b'Z', ..] => self.on_word(before, rest),
            [b'0'..=b'9' | b'-' | b'+', ..] => self.on_number(rest),
            [ESCAPE, ..] => Step::Done(Header::Coloured),
            [] | [..b' ', ..] => Step::Message,
            [b'"', request @ ..] => access::of_quoted_request(before, request).map_or(Step::Message, decided),
            [b'{', ..] if json::is_object(rest) => self.on_object(rest),
            [b'{', b'\'', ..] => Step::Message,
            [b'<', b'0'..=b'9', ..] if before.is_empty() => {
                marks::of_priority(&rest[1..]).map_or(Step::Message, decided)
            }
            [b'<', b'a'..=b'z' | b'A'..=b'Z', ..] => self.on_word(&self.line[..=before.len()], &rest[1..]),
            [b'%', ..] => marks::of_mnemonic(self.take(rest).0).map_or(Step::Message, decided),
            [b'(', b'a'..=b'z', ..] if self.previous == Field::Tag => Step::Message,
            [first, ..] => {
                self.take(rest);
                self.previous = if *first == b':' { Field::Tag } else { Field::Other };
                Step::Next
            }
        }
    }

    #[inline]
    fn on_number(&mut self, rest: &'l [u8]) -> Step<'l> {
        let (field, after) = self.take(rest);
        self.previous = Field::Other;
        let level = match field {
            [.., b'0'..=b'9', b':', b'M' | b'S' | b'C' | b'X'] => marks::of_redis(after),
            [_, _, _, _, _, _, _, _, _, ..] if self.names > 1 => access::after_timers(field, after),
            b"0" => {
                // `0 errors` is no level.
                self.previous = Field::Word;
                None
            }
            _ => None,
        };
        level.map_or(Step::Next, decided)
    }

    #[inline]
    fn on_word(&mut self, before: &'l [u8], rest: &'l [u8]) -> Step<'l> {
        let (name, word, after) = names::name_at(rest);
        match after {
            [b'=', value @ ..] => return self.on_pair(word, value),
            [ESCAPE, ..] => return Step::Done(Header::Coloured),
            _ => {}
        }
        if let Some(level) = self.level_of_word(before, word, name, after) {
            return decided(level);
        }
        let (tail, after_field) = self.take(after);
        let field = &rest[..word.len() + tail.len()];
        if matches!(tail, [_, _, _, ..] | [b':'])
            && let Some(level) = self.level_of_name(field, after_field)
        {
            return decided(level);
        }
        let is_in_brackets = before.ends_with(b"[") || after_field.starts_with(b"]");
        let is_word = tail.is_empty() && !is_in_brackets && word[word.len() - 1].is_ascii_lowercase();
        let may_begin_message = self.previous == Field::Tag || (self.previous == Field::Word && self.names > 0);
        self.names += 1;
        let word_follows = matches!(after, [b' ', b'a'..=b'z' | b'A'..=b'Z', b'a'..=b'z', ..]);
        if self.names > NAMES_MAX || (is_word && may_begin_message && word_follows) {
            return Step::Message;
        }
        self.previous = match tail.last() {
            Some(b':') => Field::Tag,
            _ if is_word => Field::Word,
            _ => Field::Other,
        };
        Step::Next
    }

    /// Takes an object for the message, unless a sentence quotes it.
    fn on_object(&self, object: &'l [u8]) -> Step<'l> {
        let is_in_sentence = self.likely.is_some() || (self.previous == Field::Word && self.names > 1);
        if is_in_sentence || self.text == Text::Message { Step::Message } else { Step::Done(Header::Object(object)) }
    }

    /// Reads `key=value`.
    #[inline]
    fn on_pair(&mut self, key: &[u8], value: &'l [u8]) -> Step<'l> {
        if self.text != Text::Message
            && Key::of(key) == Some(Key::Level)
            && let Some(level) = Key::Level.level_at(value)
        {
            return decided(level);
        }
        // Other pairs belong to the message, except for a time, and for the prefix of PostgreSQL.
        if !matches!(key, b"ts" | b"time" | b"t" | b"user" | b"db") {
            return Step::Message;
        }
        if let [b'"', quoted @ ..] = value {
            let Some(len) = quoted_len(quoted) else { return Step::Message };
            self.at = self.line.len() - quoted.len() + len + 1;
        } else {
            self.at = self.line.len() - split_at_space(value).1.len();
        }
        self.previous = Field::Other;
        Step::Next
    }

    /// Returns the level if the word that begins a field is one. Remembers a level that the word may be.
    #[inline]
    fn level_of_word(
        &mut self,
        before: &[u8],
        word: &[u8],
        name: Option<(Level, Place)>,
        after: &[u8],
    ) -> Option<Level> {
        if let [letter] = word {
            return marks::of_initial(before, *letter, after);
        }
        let is_capitals = word[word.len() - 1].is_ascii_uppercase();
        let Some((level, place)) = name else {
            if is_capitals {
                self.likely = self.likely.or_else(|| access::after_word(word, after));
            }
            return of_other_word(before, word, after);
        };
        let after = if let [b'1'..=b'9', rest @ ..] = after { rest } else { after };
        let is_enclosed = is_enclosed(before, after);
        if !is_enclosed && (self.previous == Field::Word || before.ends_with(b"<")) {
            return None;
        }
        match after {
            [b':', value @ ..] if names::is_nothing(value) => None,
            // Celery: `INFO/MainProcess]`
            [b'/', ..] if is_capitals && before.ends_with(b": ") && split_field(after).1.starts_with(b"]") => {
                Some(level)
            }
            [] | [b' ' | b'\t' | b'\n' | b':' | b',' | b'!' | b'[' | b']' | b'|' | b'>', ..] if is_capitals => {
                Some(level)
            }
            _ if word == b"Exception" && after.starts_with(b" in thread") => Some(level),
            _ if place == Place::Capitals => (is_enclosed && word == b"Note").then_some(level),
            _ if is_enclosed => (!is_thread(after)).then_some(level),
            [b':', b' ' | b'\t', ..] | [b'\t', ..] | [b' ', b' ', ..] if !before.ends_with(b"[") => Some(level),
            [b' ', ..] if place == Place::Text || matches!(word, b"trace" | b"notice" | b"verbose") => {
                self.likely = self.likely.or(Some(level));
                None
            }
            _ => None,
        }
    }

    /// Returns the level with which a longer name ends.
    fn level_of_name(&self, field: &[u8], after: &[u8]) -> Option<Level> {
        let (name, has_colon) = field.strip_suffix(b":").map_or((field, false), |name| (name, true));
        if self.names == 0 && (has_colon || matches!(after, [] | [b'\n', ..])) && is_exception(name) {
            return Some(Level::Error);
        }
        let name = if let [name @ .., b'1'..=b'9'] = name { name } else { name };
        let start = name.iter().rposition(|byte| !byte.is_ascii_alphabetic())?;
        let (owner, word) = (&name[..start], &name[start + 1..]);
        let is_capitals = word.last()?.is_ascii_uppercase();
        let is_level = match name[start] {
            // Apache: `[core:error]`
            b':' => after.starts_with(b"]"),
            // Minecraft: `[main/WARN]`
            b'/' => is_capitals && after.starts_with(b"]"),
            // Monolog: `production.ERROR:`; BusyBox: `daemon.err`
            b'.' => (is_capitals && has_colon) || is_facility(owner),
            _ => false,
        };
        if is_level {
            names::spelled(word).filter(|(_, place)| *place > Place::Capitals).map(|(level, _)| level)
        } else {
            None
        }
    }

    /// Splits `rest` at the end of its first field, and continues there.
    #[inline]
    fn take(&mut self, rest: &'l [u8]) -> (&'l [u8], &'l [u8]) {
        let (field, after) = split_field(rest);
        self.at = self.line.len() - after.len();
        (field, after)
    }
}

fn decided<'l>(level: Level) -> Step<'l> {
    Step::Done(Header::Level(level))
}

/// Returns the level that a word implies in one format.
#[inline]
fn of_other_word(before: &[u8], word: &[u8], after: &[u8]) -> Option<Level> {
    match (word, after) {
        // MySQL
        (b"System", [b']', b' ', b'[', b'M', b'Y', ..]) if before.ends_with(b"[") => Some(Level::Info),
        // PostgreSQL adds these to a message of any level. They quote the text of users.
        (b"DETAIL" | b"HINT" | b"STATEMENT" | b"CONTEXT" | b"QUERY", [b':', b' ', b' ', ..]) => Some(Level::Unknown),
        (b"Traceback", _) if after.starts_with(b" (most recent") => Some(Level::Error),
        (b"Caused", _) if before.is_empty() && after.starts_with(b" by: ") => Some(Level::Error),
        (b"Unhandled", _) if after.starts_with(b" exception") => Some(Level::Error),
        _ => None,
    }
}

/// Returns whether a word stands alone between brackets or bars, and is not the index in `counts[error]`.
fn is_enclosed(before: &[u8], after: &[u8]) -> bool {
    match (before.trim_ascii_end(), after.trim_ascii_start()) {
        ([.., b'a'..=b'z', b'['], _) | (_, [b']', b'=', ..]) => false,
        ([.., b'['], [b']', ..]) | ([.., b'<'], [b'>', ..]) | ([.., b'|'], [b'|', ..]) => true,
        _ => false,
    }
}

/// Returns whether a word in brackets names a thread, because `] LEVEL logger - ` follows, as Logback and Log4j write it.
fn is_thread(after: &[u8]) -> bool {
    let [b']', b' ', b'A'..=b'Z', b'A'..=b'Z', ..] = after else { return false };
    let (name, _, rest) = names::name_at(&after[2..]);
    let rest_of_logger = split_at_space(rest.trim_ascii_start()).1.trim_ascii_start();
    name.is_some() && rest.starts_with(b" ") && matches!(rest_of_logger, [b'-' | b':', b' ', ..])
}

/// Returns whether a name is that of an exception, with which a runtime begins a stack trace.
fn is_exception(name: &[u8]) -> bool {
    let kind = name.strip_suffix(b"Exception").or_else(|| name.strip_suffix(b"Error"));
    kind.is_some_and(|kind| kind.first().is_some_and(u8::is_ascii_uppercase) || kind.contains(&b'.'))
}

fn is_facility(name: &[u8]) -> bool {
    matches!(name, b"kern" | b"user" | b"mail" | b"daemon" | b"auth" | b"authpriv" | b"syslog" | b"cron")
        || matches!(name.strip_prefix(b"local"), Some([b'0'..=b'7']))
}

/// Maximum fields of a header. A load balancer of AWS writes 12 before the request, and syslog adds some.
const FIELDS_MAX: usize = 20;
/// Maximum names in a header.
const NAMES_MAX: usize = 6;
