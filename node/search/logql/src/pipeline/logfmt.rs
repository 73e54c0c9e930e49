//! Parses logfmt lines: `key=value key="quoted value" …`. Malformed pairs are skipped, or are errors in strict mode.

use logmesh_base::reading::push_unescaped;
use thiserror::Error;

use super::json::quote_or_backslash;
use super::labels::{TooManyFields, as_text};

/// Why a line is not valid logfmt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum LogfmtError {
    /// An unexpected character. Positions count from 1.
    #[error("logfmt syntax error at pos {0} : unexpected '{1}'")]
    Unexpected(usize, char),
    /// A quoted value without a closing quote.
    #[error("logfmt syntax error at pos {0} : unterminated quoted value")]
    Unterminated(usize),
    /// A quoted value with an invalid escape.
    #[error("logfmt syntax error at pos {0} : invalid quoted value")]
    Escape(usize),
    /// The line has too many fields.
    #[error("{0}")]
    Fields(TooManyFields),
}

impl From<TooManyFields> for LogfmtError {
    fn from(many: TooManyFields) -> Self {
        LogfmtError::Fields(many)
    }
}

/// A value as it appears in the line, without quotes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogfmtValue<'l> {
    content: &'l [u8],
    escaped: bool,
}

impl LogfmtValue<'_> {
    const EMPTY: LogfmtValue<'static> = LogfmtValue { content: b"", escaped: false };

    /// Appends the value with its escapes decoded.
    pub(crate) fn push_to(&self, out: &mut String) {
        let text = as_text(self.content);
        if self.escaped { push_unescaped(&text, out) } else { out.push_str(&text) }
    }

    /// Returns the value with its escapes.
    pub(crate) fn raw(&self) -> &[u8] {
        self.content
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.content.is_empty()
    }

    pub(crate) fn has_escapes(&self) -> bool {
        self.escaped
    }

    /// Returns whether all escapes are valid. In a value with escapes, unescaped control characters are invalid too.
    fn is_valid(&self) -> bool {
        if !self.escaped {
            return true;
        }
        let mut rest = self.content;
        loop {
            rest = match rest {
                [] => return true,
                [b'\\', b'"' | b'\\' | b'/' | b'\'' | b'b' | b'f' | b'n' | b'r' | b't', rest @ ..] => rest,
                [b'\\', b'u', a, b, c, d, rest @ ..] if [a, b, c, d].into_iter().all(u8::is_ascii_hexdigit) => rest,
                [b'\\' | 0..=0x1f, ..] => return false,
                [_, rest @ ..] => rest,
            };
        }
    }
}

/// Calls `each` for every pair in `line`, including keys without a value. If `strict` is true, fails at the first
/// malformed pair.
pub(crate) fn scan<'l>(
    line: &'l [u8],
    strict: bool,
    mut each: impl FnMut(&'l [u8], LogfmtValue<'l>) -> Result<(), TooManyFields>,
) -> Result<(), LogfmtError> {
    let mut at = 0;
    while at < line.len() {
        if line[at] <= b' ' {
            at += 1;
            continue;
        }
        let key = word(line, at);
        at += key.len();
        let scanned = match line.get(at) {
            Some(b'=') if !key.is_empty() => value(line, at + 1),
            Some(byte @ (b'=' | b'"')) => Err((unexpected(at, *byte), skip_broken(line, at))),
            Some(_) | None => Ok((LogfmtValue::EMPTY, at)),
        };
        match scanned {
            Ok((value, end)) if strict && !value.is_valid() => return Err(LogfmtError::Escape(end + 1)),
            Ok((value, end)) => {
                at = end;
                each(key, value)?;
            }
            Err((error, _)) if strict => return Err(error),
            Err((_, end)) => at = end,
        }
    }
    Ok(())
}

/// Returns the key or unquoted value at `at`.
#[inline]
fn word(line: &[u8], at: usize) -> &[u8] {
    // Sets the high bit of the first of eight bytes that is below a bound, and of none before it (H. S. Warren, Hacker's
    // Delight, section 6-1).
    let each = |byte: u8| u64::from_le_bytes([byte; 8]);
    let below = |bytes: u64, bound: u8| bytes.wrapping_sub(each(bound)) & !bytes & each(0x80);
    let mut end = at;
    while let Some(bytes) = line[end..].first_chunk().copied().map(u64::from_le_bytes) {
        let found = below(bytes, b' ' + 1) | below(bytes ^ each(b'='), 1) | below(bytes ^ each(b'"'), 1);
        if found != 0 {
            return &line[at..end + found.trailing_zeros() as usize / 8];
        }
        end += 8;
    }
    end += line[end..].iter().take_while(|byte| !matches!(byte, 0..=b' ' | b'=' | b'"')).count();
    &line[at..end]
}

type Scanned<'l> = Result<(LogfmtValue<'l>, usize), (LogfmtError, usize)>;

/// Parses the value at `at` and returns it with the position after it.
#[inline]
fn value(line: &[u8], at: usize) -> Scanned<'_> {
    if line.get(at) == Some(&b'"') {
        return quoted(line, at);
    }
    let content = word(line, at);
    let end = at + content.len();
    match line.get(end) {
        Some(byte @ (b'=' | b'"')) => Err((unexpected(end, *byte), skip_broken(line, end))),
        Some(_) | None => Ok((LogfmtValue { content, escaped: false }, end)),
    }
}

fn quoted(line: &[u8], at: usize) -> Scanned<'_> {
    let mut end = at + 1;
    let mut escaped = false;
    while let Some(len) = line.get(end..).and_then(quote_or_backslash) {
        end += len;
        if line[end] == b'"' {
            return Ok((LogfmtValue { content: &line[at + 1..end], escaped }, end + 1));
        }
        (escaped, end) = (true, end + 2);
    }
    Err((LogfmtError::Unterminated(line.len() + 1), line.len()))
}

fn unexpected(at: usize, byte: u8) -> LogfmtError {
    LogfmtError::Unexpected(at + 1, char::from(byte))
}

/// Returns the end of the malformed word at `at`, after which the next pair may begin.
fn skip_broken(line: &[u8], at: usize) -> usize {
    line[at..].iter().position(|byte| *byte <= b' ').map_or(line.len(), |len| at + len)
}
