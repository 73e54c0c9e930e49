//! Splits a line into words and separators, and masks obvious variables with `<_>`.

mod access;

use serde::{Deserialize, Serialize};

use access::Access;
pub(super) use access::is_decisive;

/// Represents any word.
pub(super) const ANY: &str = "<_>";
/// Maximum tokens of a line. The rest of a longer line is masked.
pub(super) const PIECES_MAX: usize = 256;
/// Maximum bytes of a line to read. The rest is masked.
pub(super) const BYTES_MAX: usize = 4 << 10;
/// Maximum bytes of a word or separator. Longer words are masked, because they are probably data. A longer separator is
/// masked together with the rest of the line.
pub(super) const WORD_BYTES_MAX: usize = 512;

/// A token of a pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Token {
    /// A constant word or separator.
    Text(String),
    /// Any word.
    Any,
}

impl Token {
    pub(super) fn new(view: &str) -> Self {
        if view == ANY { Token::Any } else { Token::Text(view.to_owned()) }
    }

    pub(super) fn view(&self) -> &str {
        match self {
            Token::Text(text) => text,
            Token::Any => ANY,
        }
    }
}

/// Joins the tokens of a pattern. Adjacent variable tokens become one.
pub(super) fn joined(tokens: &[Token]) -> String {
    let mut out = String::new();
    let mut any_before = false;
    for token in tokens {
        let any = *token == Token::Any;
        if !(any && any_before) {
            out.push_str(token.view());
        }
        any_before = any;
    }
    out
}

/// The tokens of the current line. Reused for each line.
#[derive(Clone, Debug, Default)]
pub(super) struct Tokens {
    /// The end of each token, and whether it is variable.
    ends: Vec<(usize, bool)>,
}

impl Tokens {
    /// Splits a line into tokens.
    pub(super) fn read(&mut self, line: &str) {
        self.ends.clear();
        let bytes = line.as_bytes();
        let (mut at, mut access) = (0, Access::default());
        while at < bytes.len() {
            if self.ends.len() + 1 >= PIECES_MAX || at >= BYTES_MAX {
                self.ends.push((bytes.len(), true));
                return;
            }
            let start = at;
            let value = at + usize::from(bytes[at] == b'=');
            if (value > at || !is_separator(bytes[at]))
                && let Some(len) = access.client_len(&bytes[..value], ahead(bytes, value))
            {
                self.ends.extend((value > at).then_some((value, false)));
                at = line.ceil_char_boundary(value + len);
                self.ends.push((at, true));
                continue;
            }
            if is_separator(bytes[at]) {
                at += bytes[at..].iter().take_while(|byte| is_separator(**byte)).count();
                if at - start > WORD_BYTES_MAX {
                    self.ends.push((bytes.len(), true));
                    return;
                }
                self.ends.push((at, false));
                continue;
            }
            at = word_end(bytes, at);
            let word = &bytes[start..at];
            let is_status = access.take(&bytes[..start], word, ahead(bytes, at));
            let is_variable = !is_status && (word.len() > WORD_BYTES_MAX || is_variable(word));
            self.ends.push((at, is_variable));
        }
    }

    /// Returns the tokens of the line, with `<_>` for variable ones.
    pub(super) fn views<'l>(&self, line: &'l str) -> impl Iterator<Item = &'l str> {
        let mut start = 0;
        self.ends.iter().map(move |(end, variable)| {
            let text = &line[start..*end];
            start = *end;
            if *variable { ANY } else { text }
        })
    }
}

/// Returns at most [`BYTES_MAX`] bytes from `start` on.
fn ahead(bytes: &[u8], start: usize) -> &[u8] {
    &bytes[start..bytes.len().min(start + BYTES_MAX)]
}

/// Returns whether a token is a word.
pub(super) fn is_word(view: &str) -> bool {
    view == ANY || !view.as_bytes().first().is_some_and(|byte| is_separator(*byte))
}

fn is_separator(byte: u8) -> bool {
    matches!(
        byte,
        0..=b' '
            | b'='
            | b':'
            | b','
            | b';'
            | b'"'
            | b'\''
            | b'`'
            | b'('
            | b')'
            | b'['
            | b']'
            | b'{'
            | b'}'
            | b'<'
            | b'>'
            | b'|'
            | b'?'
            | b'&'
    )
}

/// Returns the end of the word at `start`. A colon or comma between digits does not end the word, because it is part of
/// a number or time.
fn word_end(bytes: &[u8], start: usize) -> usize {
    let mut at = start;
    while at < bytes.len() {
        if is_separator(bytes[at]) {
            let within = matches!(bytes[at], b':' | b',') && at > start && bytes[at - 1].is_ascii_digit();
            if !(within && bytes.get(at + 1).is_some_and(u8::is_ascii_digit)) {
                break;
            }
        }
        at += 1;
    }
    at
}

/// Returns whether a word is an obvious variable. Numbers, times, addresses and sizes begin with a digit. Ids consist
/// of hexadecimal digits or contain many digits.
fn is_variable(word: &[u8]) -> bool {
    let digits = word.iter().filter(|byte| byte.is_ascii_digit()).count();
    if digits == 0 {
        return false;
    }
    let unsigned = word.strip_prefix(b"-").or_else(|| word.strip_prefix(b"+")).unwrap_or(word);
    let unsigned = unsigned.strip_prefix(b"#").unwrap_or(unsigned);
    let hexadecimal = unsigned.iter().all(|byte| byte.is_ascii_hexdigit() || *byte == b'-');
    unsigned.first().is_some_and(u8::is_ascii_digit) || (hexadecimal && word.len() >= 6) || digits >= 4
}
