//! Converts the text of a query into tokens with their positions.

use std::fmt;

use logmesh_template::parse_float;
use logmesh_template::units::{Nanoseconds, byte_size, nanoseconds};

use crate::error::ParseError;

/// A token and its position.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Token {
    /// The type and value.
    pub(crate) kind: TokenKind,
    /// The byte offset of the token.
    pub(crate) at: usize,
}

/// The type and value of a token.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum TokenKind {
    /// A word. The parser decides whether it is a label, function, stage or keyword.
    Word(String),
    /// A string with its escapes resolved.
    Text(String),
    /// A finite decimal or hexadecimal number without a unit.
    Number(f64),
    Duration(Nanoseconds),
    /// A byte size with a unit.
    Bytes(u64),
    /// An operator or a bracket.
    Symbol(Symbol),
    /// A flag of a stage without its dashes, such as `strict` for `--strict`.
    Flag(String),
    /// The end of the text.
    End,
}

impl fmt::Display for TokenKind {
    /// Writes the token's name in Loki's grammar, for error messages. Every word is an `IDENTIFIER` here; the parser
    /// prints keywords itself.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TokenKind::Word(_) => f.write_str("IDENTIFIER"),
            TokenKind::Text(_) => f.write_str("STRING"),
            TokenKind::Number(_) => f.write_str("NUMBER"),
            TokenKind::Duration(_) => f.write_str("DURATION"),
            TokenKind::Bytes(_) => f.write_str("BYTES"),
            TokenKind::Symbol(symbol) => f.write_str(symbol.text()),
            TokenKind::Flag(flag) => write!(f, "--{flag}"),
            TokenKind::End => f.write_str("$end"),
        }
    }
}

macro_rules! symbols {
    ($($name:ident $text:literal),* $(,)?) => {
        /// Operators and brackets.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Symbol {
            $(#[doc = $text] $name,)*
        }

        impl Symbol {
            /// All symbols. Longer ones come before their prefixes, so that `>=` is not read as `>`.
            const ALL: &[(Symbol, &'static str)] = &[$((Symbol::$name, $text)),*];

            pub(crate) fn text(self) -> &'static str {
                match self { $(Symbol::$name => $text),* }
            }
        }
    };
}

symbols! {
    PipeEqual "|=", PipeMatch "|~", PipePattern "|>", NotPattern "!>", PipeWords "|*", NotWords "!*",
    EqualEqual "==", NotEqual "!=", Match "=~", NotMatch "!~", GreaterOrEqual ">=",
    LessOrEqual "<=", Pipe "|", Equal "=", Greater ">", Less "<", BraceOpen "{", BraceClose "}", ParenOpen "(",
    ParenClose ")", BracketOpen "[", BracketClose "]", Comma ",", Plus "+", Minus "-", Star "*", Slash "/",
    Percent "%", Caret "^",
}

/// Returns all tokens of `text`, ending with [`TokenKind::End`].
pub(crate) fn lex(text: &str) -> Result<Vec<Token>, ParseError> {
    let mut tokens = Vec::new();
    let mut at = 0;
    loop {
        at = skip_blank(text, at);
        let (kind, end) = token(text, at)?;
        let last = kind == TokenKind::End;
        tokens.push(Token { kind, at });
        if last {
            return Ok(tokens);
        }
        at = end;
    }
}

/// Skips white space and comments (`#` to the end of the line) from byte `at`, and returns the next position.
pub fn skip_blank(text: &str, mut at: usize) -> usize {
    loop {
        let rest = &text[at..];
        at += rest.len() - rest.trim_start().len();
        if !text[at..].starts_with('#') {
            return at;
        }
        at += text[at..].find('\n').unwrap_or(text.len() - at);
    }
}

/// Returns the length of the token at the start of `text`, or `None` if it is invalid.
pub fn token_len(text: &str) -> Option<usize> {
    token(text, 0).ok().map(|(_, end)| end)
}

/// Returns the token that begins at byte `at`, and its end.
pub(crate) fn token(text: &str, at: usize) -> Result<(TokenKind, usize), ParseError> {
    let rest = &text[at..];
    let Some(first) = rest.chars().next() else { return Ok((TokenKind::End, at)) };
    let point_number = first == '.' && rest.as_bytes().get(1).is_some_and(u8::is_ascii_digit);
    match first {
        '"' => quoted(text, at),
        '`' => raw(text, at),
        '0'..='9' => number(text, at),
        _ if point_number => number(text, at),
        'a'..='z' | 'A'..='Z' | '_' => {
            let len = rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_').count();
            Ok((TokenKind::Word(rest[..len].to_owned()), at + len))
        }
        '-' if flag_len(rest) > 0 => {
            let len = flag_len(rest);
            Ok((TokenKind::Flag(rest[2..2 + len].to_owned()), at + 2 + len))
        }
        other => match Symbol::ALL.iter().find(|(_, symbol)| rest.starts_with(symbol)) {
            Some((symbol, written)) => Ok((TokenKind::Symbol(*symbol), at + written.len())),
            None => Err(ParseError::at(text, at, format!("syntax error: unexpected {other:?}"))),
        },
    }
}

/// Returns the length of the flag at the start of `rest`, without its dashes, or 0 if there is none.
fn flag_len(rest: &str) -> usize {
    let Some(flag) = rest.strip_prefix("--").filter(|flag| flag.starts_with(|c: char| c.is_ascii_alphabetic())) else {
        return 0;
    };
    flag.bytes().take_while(|byte| byte.is_ascii_alphabetic() || *byte == b'-').count()
}

fn number(text: &str, at: usize) -> Result<(TokenKind, usize), ParseError> {
    let rest = &text[at..];
    let part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | 'µ' | 'μ');
    let mut len = rest.find(|c| !part(c)).unwrap_or(rest.len());
    // A sign belongs to the number only after the letter of an exponent, as in 1e-3 or 0x1p-3.
    let lacks_exponent = |text: &str| parse_float(text).is_err() && parse_float(&format!("{text}0")).is_ok();
    if rest[len..].starts_with(['+', '-']) && lacks_exponent(&rest[..len]) {
        let tail = &rest[len + 1..];
        len += 1 + tail.find(|c| !part(c)).unwrap_or(tail.len());
    }
    let written = &rest[..len];
    let kind = if let Ok(value) = parse_float(written) {
        TokenKind::Number(value)
    } else if let Some(duration) = nanoseconds(written) {
        TokenKind::Duration(duration)
    } else if let Some(bytes) = byte_size(written) {
        TokenKind::Bytes(bytes)
    } else {
        let message = format!("syntax error: {written:?} is not a valid number, duration or size");
        return Err(ParseError::at(text, at, message));
    };
    Ok((kind, at + len))
}

fn raw(text: &str, at: usize) -> Result<(TokenKind, usize), ParseError> {
    let body = &text[at + 1..];
    let Some(len) = body.find('`') else { return Err(ParseError::at(text, at, "literal not terminated")) };
    Ok((TokenKind::Text(body[..len].to_owned()), at + len + 2))
}

/// Reads a string in double quotes with Go's escapes.
fn quoted(text: &str, at: usize) -> Result<(TokenKind, usize), ParseError> {
    let bytes = text.as_bytes();
    let mut value: Vec<u8> = Vec::new();
    let mut next = at + 1;
    loop {
        match bytes.get(next) {
            None | Some(b'\n') => return Err(ParseError::at(text, at, "literal not terminated")),
            Some(b'"') => break,
            Some(b'\\') => {
                let Some(len) = unescape(&text[next + 1..], &mut value) else {
                    return Err(ParseError::at(text, next, "invalid char escape"));
                };
                next += 1 + len;
            }
            Some(byte) => {
                value.push(*byte);
                next += 1;
            }
        }
    }
    // A string with \x or octal escapes can be invalid UTF-8. Reject it, because lines are UTF-8 and could never match.
    match String::from_utf8(value) {
        Ok(value) => Ok((TokenKind::Text(value), next + 1)),
        Err(_) => Err(ParseError::at(text, at, "invalid char escape: the string is not valid UTF-8")),
    }
}

/// Decodes the escape sequence after a backslash, appends the result to `value` and returns the sequence's length in
/// bytes.
fn unescape(rest: &str, value: &mut Vec<u8>) -> Option<usize> {
    let digits = |from: usize, len: usize, radix: u32| {
        let digits = rest.get(from..from + len)?;
        let all = digits.chars().all(|c| c.is_digit(radix));
        all.then(|| u32::from_str_radix(digits, radix).ok()).flatten()
    };
    let simple = match rest.as_bytes().first()? {
        b'a' => 7,
        b'b' => 8,
        b'f' => 12,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'v' => 11,
        b'\\' => b'\\',
        b'"' => b'"',
        b'x' => {
            value.push(u8::try_from(digits(1, 2, 16)?).ok()?);
            return Some(3);
        }
        b'0'..=b'7' => {
            value.push(u8::try_from(digits(0, 3, 8)?).ok()?);
            return Some(3);
        }
        letter @ (b'u' | b'U') => {
            let len = if *letter == b'u' { 4 } else { 8 };
            let c = char::from_u32(digits(1, len, 16)?)?;
            value.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            return Some(1 + len);
        }
        _ => return None,
    };
    value.push(simple);
    Some(1)
}
