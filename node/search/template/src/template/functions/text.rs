//! Functions on text. Counts and positions refer to characters.

use std::borrow::Cow;
use std::collections::BTreeSet;

use base64::alphabet;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig, STANDARD};
use base64::{DecodeError, Engine as _};

use super::CallResult;
use crate::interrupt::{Interrupt, Interrupted};
use crate::regexes::{Groups, TextRegex, expand};
use crate::template::OUTPUT_BYTES_MAX;
use crate::template::arguments::{Arguments, CallError};
use crate::template::scope::Scope;
use crate::template::value::Value;

fn text<'a>(text: impl Into<Cow<'a, str>>) -> CallResult<'a> {
    Ok(Value::text(text))
}

/// Returns the byte offset of the character with this index.
fn byte_at(text: &str, chars: usize) -> usize {
    text.char_indices().nth(chars).map_or(text.len(), |(at, _)| at)
}

/// Converts a number of characters. Negative numbers become 0.
fn chars(count: i64) -> usize {
    usize::try_from(count).unwrap_or(0)
}

fn padding(width: i64, text: &str) -> Result<(usize, String), CallError> {
    let len = text.chars().count();
    let fill = chars(width).saturating_sub(len);
    if fill > OUTPUT_BYTES_MAX {
        return Err(CallError::too_long());
    }
    Ok((len, " ".repeat(fill)))
}

pub(super) fn align_left<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let (width, source) = (values.int(0)?, values.text(1)?);
    if width < 0 {
        return text(source.to_owned());
    }
    let (_, fill) = padding(width, source)?;
    text(format!("{}{fill}", &source[..byte_at(source, chars(width))]))
}

pub(super) fn align_right<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let (width, source) = (values.int(0)?, values.text(1)?);
    if width < 0 {
        return text(source.to_owned());
    }
    let (len, fill) = padding(width, source)?;
    text(format!("{fill}{}", &source[byte_at(source, len.saturating_sub(chars(width)))..]))
}

pub(super) fn b64enc<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(STANDARD.encode(values.text(0)?))
}

pub(super) fn b64dec<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    // Go's decoder ignores newlines.
    let encoded: String = values.text(0)?.chars().filter(|c| !matches!(c, '\n' | '\r')).collect();
    let bytes = LENIENT.decode(&encoded).map_err(|error| {
        let at = match error {
            DecodeError::InvalidByte(at, _) | DecodeError::InvalidLastSymbol { offset: at, .. } => at,
            DecodeError::InvalidLength(_) | DecodeError::InvalidPadding => encoded.len() / 4 * 4,
        };
        CallError::Calling(format!("illegal base64 data at input byte {at}"))
    })?;
    text(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the second argument, or the first if the second is empty or missing.
pub(super) fn default<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(values.get(1).filter(|value| value.is_true()).unwrap_or(&values[0]).clone())
}

/// Converts a JSON document to a value. Invalid JSON becomes an empty text.
pub(super) fn from_json<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(serde_json::from_str(values.text(0)?).map_or_else(|_| Value::text(""), Value::from_json))
}

pub(super) fn line_pattern<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(crate::line_pattern::line_pattern(values.text(0)?))
}

pub(super) fn merge_ids<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(crate::path_ids::merge_ids(values.text(0)?))
}

pub(super) fn lower<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    // Convert each character separately, like Go. Rust's `str::to_lowercase` would treat a sigma at the end of a word
    // differently.
    let source = values.text(0)?;
    if source.is_ascii() {
        return text(source.to_ascii_lowercase());
    }
    let single = |c: char| {
        let mut lowered = c.to_lowercase();
        let first = lowered.next().unwrap_or(c);
        if c == 'İ' { 'i' } else { first }
    };
    text(source.chars().map(single).collect::<String>())
}

pub(super) fn upper<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let source = values.text(0)?;
    if source.is_ascii() {
        text(source.to_ascii_uppercase())
    } else {
        text(source.chars().map(to_upper).collect::<String>())
    }
}

/// Returns the upper-case form of a character, or the character itself if this form has several characters.
fn to_upper(c: char) -> char {
    let mut to_upper = c.to_uppercase();
    match (to_upper.next(), to_upper.next()) {
        (Some(c), None) => c,
        _ => c,
    }
}

pub(super) fn indent<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(indented(values.int(0)?, values.text(1)?)?)
}

pub(super) fn nindent<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(format!("\n{}", indented(values.int(0)?, values.text(1)?)?))
}

fn indented(spaces: i64, source: &str) -> Result<String, CallError> {
    let lines = 1 + source.matches('\n').count();
    let fill = repeated(spaces, " ", lines)?;
    Ok(format!("{fill}{}", source.replace('\n', &format!("\n{fill}"))))
}

/// Repeats a text `count` times. The caller inserts the result in `times` places, so this fails if all copies together
/// would be too long.
fn repeated(count: i64, source: &str, times: usize) -> Result<String, CallError> {
    let count = usize::try_from(count).map_err(|_| CallError::from("strings: negative Repeat count"))?;
    let bytes = count.checked_mul(source.len()).and_then(|bytes| bytes.checked_mul(times));
    match bytes {
        Some(bytes) if bytes <= OUTPUT_BYTES_MAX => Ok(source.repeat(count)),
        _ => Err(CallError::too_long()),
    }
}

pub(super) fn repeat<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(repeated(values.int(0)?, values.text(1)?, 1)?)
}

pub(super) fn replace<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    replaced(values.text(2)?, values.text(0)?, values.text(1)?, usize::MAX)
}

pub(super) fn replace_some<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let most = usize::try_from(values.int(3)?).unwrap_or(usize::MAX);
    replaced(values.text(0)?, values.text(1)?, values.text(2)?, most)
}

fn replaced<'a>(source: &str, old: &str, new: &str, most: usize) -> CallResult<'a> {
    let matches = source.matches(old).count().min(most);
    let bytes = new.len().checked_mul(matches).and_then(|bytes| bytes.checked_add(source.len()));
    match bytes {
        Some(bytes) if bytes <= OUTPUT_BYTES_MAX + source.len() => text(source.replacen(old, new, most)),
        _ => Err(CallError::too_long()),
    }
}

/// Returns a part of a text, as documented: a negative start means the beginning, and a negative end means the end. If
/// both are negative, the result is empty.
pub(super) fn substr<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let (start, end, source) = (values.int(0)?, values.int(1)?, values.text(2)?);
    let end = if end < 0 && start >= 0 { source.len() } else { byte_at(source, chars(end)) };
    let start = byte_at(source, chars(start)).min(end);
    text(source[start..end].to_owned())
}

/// Converts the first letter of each word to upper case.
pub(super) fn title<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let source = values.text(0)?;
    let mut out = String::with_capacity(source.len());
    let mut before = ' ';
    for c in source.chars() {
        let separated = if before.is_ascii() {
            !(before.is_ascii_alphanumeric() || before == '_')
        } else {
            before.is_whitespace() && !before.is_alphanumeric()
        };
        out.push(if separated { to_upper(c) } else { c });
        before = c;
    }
    text(out)
}

pub(super) fn trim<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(values.text(0)?.trim().to_owned())
}

fn in_set(set: &str) -> impl Fn(char) -> bool {
    let indexed = (set.len() > SEARCHED_SET_BYTES_MAX).then(|| BTreeSet::from_iter(set.chars()));
    move |c| indexed.as_ref().map_or_else(|| set.contains(c), |indexed| indexed.contains(&c))
}

/// Maximum size of a set of characters that is searched from its start for each character.
const SEARCHED_SET_BYTES_MAX: usize = 256;

pub(super) fn trim_all<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(values.text(1)?.trim_matches(in_set(values.text(0)?)).to_owned())
}

pub(super) fn trim_cutset<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(values.text(0)?.trim_matches(in_set(values.text(1)?)).to_owned())
}

pub(super) fn trim_left<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(values.text(0)?.trim_start_matches(in_set(values.text(1)?)).to_owned())
}

pub(super) fn trim_right<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(values.text(0)?.trim_end_matches(in_set(values.text(1)?)).to_owned())
}

pub(super) fn trim_prefix<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    without_prefix(values.text(1)?, values.text(0)?)
}

pub(super) fn trim_prefix_of<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    without_prefix(values.text(0)?, values.text(1)?)
}

fn without_prefix<'a>(source: &str, prefix: &str) -> CallResult<'a> {
    text(source.strip_prefix(prefix).unwrap_or(source).to_owned())
}

pub(super) fn trim_suffix<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    without_suffix(values.text(1)?, values.text(0)?)
}

pub(super) fn trim_suffix_of<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    without_suffix(values.text(0)?, values.text(1)?)
}

fn without_suffix<'a>(source: &str, suffix: &str) -> CallResult<'a> {
    text(source.strip_suffix(suffix).unwrap_or(source).to_owned())
}

/// Truncates a text to this many characters from the beginning or, if negative, from the end.
pub(super) fn trunc<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let (count, source) = (values.int(0)?, values.text(1)?);
    if count >= 0 {
        return text(source[..byte_at(source, chars(count))].to_owned());
    }
    let kept = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    let skipped = source.chars().count().saturating_sub(kept);
    text(source[byte_at(source, skipped)..].to_owned())
}

pub(super) fn urlencode<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    text(query_escape(values.text(0)?))
}

/// Escapes text for the query string of a URL.
pub(in crate::template) fn query_escape(source: &str) -> String {
    let mut out = String::with_capacity(source.len());
    for byte in source.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => out.push(char::from(byte)),
            b' ' => out.push('+'),
            _ => {
                out.push('%');
                for digit in [byte >> 4, byte & 15] {
                    out.push(char::from_digit(digit.into(), 16).unwrap_or('0').to_ascii_uppercase());
                }
            }
        }
    }
    out
}

pub(super) fn urldecode<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let source = values.text(0)?.as_bytes();
    let mut bytes = Vec::with_capacity(source.len());
    let mut at = 0;
    while at < source.len() {
        match source[at] {
            b'%' => {
                let digit = |place: usize| source.get(place).and_then(|byte| char::from(*byte).to_digit(16));
                let (Some(high), Some(low)) = (digit(at + 1), digit(at + 2)) else {
                    let escape = String::from_utf8_lossy(&source[at..source.len().min(at + 3)]);
                    return Err(CallError::Calling(format!("invalid URL escape {escape:?}")));
                };
                bytes.push(u8::try_from(high * 16 + low).unwrap_or_default());
                at += 3;
            }
            b'+' => {
                bytes.push(b' ');
                at += 1;
            }
            byte => {
                bytes.push(byte);
                at += 1;
            }
        }
    }
    text(String::from_utf8_lossy(&bytes).into_owned())
}

pub(super) fn contains<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::Bool(values.text(1)?.contains(values.text(0)?)))
}

pub(super) fn has_prefix<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::Bool(values.text(1)?.starts_with(values.text(0)?)))
}

pub(super) fn has_suffix<'a>(_: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    Ok(Value::Bool(values.text(1)?.ends_with(values.text(0)?)))
}

/// Returns a compiled regular expression. If it is not cached, its compilation counts towards the step limit.
pub(super) fn compiled<'s>(scope: &'s mut Scope<'_, '_>, pattern: &str) -> Result<&'s TextRegex, CallError> {
    if !scope.patterns.has(pattern) {
        scope.step(COMPILATION_BYTES)?;
    }
    scope.patterns.compiled(pattern).map_err(CallError::Calling)
}

/// Calls `take` for each match from left to right. Its arguments are the text since the previous match, and the capture
/// groups. Returns the text after the last match. Checks for cancellation before each search, because a search may read
/// all of the remaining text.
fn each_match<'t>(
    regex: &TextRegex,
    source: &'t str,
    mut take: impl FnMut(&'t str, &Groups<'_, 't>) -> Result<(), CallError>,
) -> Result<&'t str, CallError> {
    let (mut start, mut taken, mut last_end) = (0, 0, None);
    while start <= source.len() {
        if Interrupt::is_raised_here() {
            return Err(CallError::Calling(Interrupted.to_string()));
        }
        let Some(groups) = regex.groups_at(source, start) else { break };
        let Some((from, to)) = groups.span() else { break };
        // Ignore an empty match directly after another match, and continue at the next character.
        if from == to && last_end == Some(to) {
            start = to + source[to..].chars().next().map_or(1, char::len_utf8);
            continue;
        }
        take(&source[taken..from], &groups)?;
        (start, taken, last_end) = (to, to, Some(to));
    }
    Ok(&source[taken..])
}

/// The cost of compiling an expression, in bytes.
const COMPILATION_BYTES: usize = 512 << 10;

pub(super) fn count<'a>(scope: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let (pattern, source) = (values.text(0)?, values.text(1)?);
    let mut found = 0;
    each_match(compiled(scope, pattern)?, source, |_, _| {
        found += 1;
        Ok(())
    })?;
    Ok(Value::count(found))
}

pub(super) fn regex_replace_all<'a>(scope: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let (source, replacement) = (values.text(1)?, values.text(2)?);
    let references = replacement.matches('$').count();
    each_replaced(compiled(scope, values.text(0)?)?, source, |groups, out| {
        // Each dollar sign may refer to the whole match.
        if groups.get(0).map_or(0, str::len).saturating_mul(references) > OUTPUT_BYTES_MAX {
            return Err(CallError::too_long());
        }
        expand(groups, replacement, out);
        Ok(())
    })
}

pub(super) fn regex_replace_all_literal<'a>(scope: &mut Scope<'a, '_>, values: Arguments<'_, 'a>) -> CallResult<'a> {
    let (source, replacement) = (values.text(1)?, values.text(2)?);
    each_replaced(compiled(scope, values.text(0)?)?, source, |_, out| {
        out.push_str(replacement);
        Ok(())
    })
}

fn each_replaced<'a>(
    regex: &TextRegex,
    source: &str,
    replace: impl Fn(&Groups<'_, '_>, &mut String) -> Result<(), CallError>,
) -> CallResult<'a> {
    let mut out = String::with_capacity(source.len());
    let rest = each_match(regex, source, |between, groups| {
        out.push_str(between);
        replace(groups, &mut out)?;
        if out.len() > OUTPUT_BYTES_MAX { Err(CallError::too_long()) } else { Ok(()) }
    })?;
    out.push_str(rest);
    text(out)
}

/// Decodes base64. Like Go's decoder, ignores excess bits in the last character.
const LENIENT: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));
