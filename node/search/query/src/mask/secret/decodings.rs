//! Undoes the escapes with which programs write a text. Stored deletions rely on these functions, so their results must not
//! change.

use std::borrow::Cow;

use data_encoding::HEXLOWER_PERMISSIVE;
use percent_encoding::percent_decode;

/// Returns whether `bytes` pass a test, or anything that they stand for behind escapes in any order. A text can itself look
/// like an escape, so each level is tested.
pub(super) fn any_decoding(bytes: &[u8], test: impl Fn(&[u8]) -> bool) -> bool {
    let (mut forms, mut at) = (vec![Cow::Borrowed(bytes)], 0);
    while let Some(form) = forms.get(at) {
        if test(form) {
            return true;
        }
        let [path, query] = b"+ ".map(|plus| without_url_escapes(form, plus));
        let inner = [without_backslashes(form), without_numbers(form), path, query, from_latin1(form)];
        for inner in inner.into_iter().flatten().map(Cow::Owned) {
            if forms.len() < FORMS_MAX && !forms.contains(&inner) {
                forms.push(inner);
            }
        }
        at += 1;
    }
    false
}

/// Decodes one level of quotes. If there is none, removes the backslashes of a regular expression.
pub(super) fn without_backslashes(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut decoded = bytes.contains(&b'\\').then(|| unescaped(bytes))?;
    if decoded == bytes {
        decoded.retain(|byte| *byte != b'\\');
    }
    Some(decoded)
}

/// Decodes one level of a URL. `plus` replaces each plus that is not escaped.
pub(super) fn without_url_escapes(bytes: &[u8], plus: u8) -> Option<Vec<u8>> {
    (bytes.contains(&b'%') || plus != b'+' && bytes.contains(&b'+')).then(|| {
        let replaced = Vec::from_iter(bytes.iter().map(|byte| if *byte == b'+' { plus } else { *byte }));
        percent_decode(&replaced).collect()
    })
}

/// Decodes the escapes of JSON and logfmt. Keeps invalid ones.
pub(super) fn unescaped(line: &[u8]) -> Vec<u8> {
    // An escape is a letter, a UTF-16 unit, or two of them.
    replace_escapes(line, |rest| {
        json_escape(rest, &[2, 6, 12]).or_else(|| rest.starts_with(b"\\'").then(|| (2, vec![b'\''])))
    })
}

/// Decodes only `\u` and `\x`, because not all programs that write them escape a backslash.
fn without_numbers(bytes: &[u8]) -> Option<Vec<u8>> {
    let decode = |rest: &[u8]| match rest.get(1)? {
        b'\\' => Some((2, rest[..2].to_vec())),
        b'x' => Some((4, HEXLOWER_PERMISSIVE.decode(rest.get(2..4)?).ok()?)),
        b'u' => json_escape(rest, &[6, 12]),
        _ => None,
    };
    bytes.contains(&b'\\').then(|| replace_escapes(bytes, decode))
}

/// Reads the bytes that are not valid in UTF-8 as Latin-1.
fn from_latin1(bytes: &[u8]) -> Option<Vec<u8>> {
    let chunks = str::from_utf8(bytes).is_err().then(|| bytes.utf8_chunks())?;
    let letters = chunks.flat_map(|it| it.valid().chars().chain(it.invalid().iter().copied().map(char::from)));
    Some(String::from_iter(letters).into_bytes())
}

/// Passes the rest of a line from each backslash on to `decode`, which returns the length of an escape and its meaning.
fn replace_escapes(mut line: &[u8], decode: impl Fn(&[u8]) -> Option<(usize, Vec<u8>)>) -> Vec<u8> {
    let mut out = Vec::with_capacity(line.len());
    while let Some(at) = line.iter().position(|byte| *byte == b'\\') {
        let (length, text) = decode(&line[at..]).unwrap_or_else(|| (1, vec![b'\\']));
        out.extend_from_slice(&line[..at]);
        out.extend(text);
        line = &line[at + length..];
    }
    [&out, line].concat()
}

/// Reads an escape of JSON that has one of these lengths.
fn json_escape(rest: &[u8], lengths: &[usize]) -> Option<(usize, Vec<u8>)> {
    lengths.iter().find_map(|length| {
        let quoted = [b"\"", rest.get(..*length)?, b"\""].concat();
        Some((*length, serde_json::from_slice::<String>(&quoted).ok()?.into_bytes()))
    })
}

/// Maximum decodings of one line. Those with the fewest levels come first. Three levels have at most 156.
const FORMS_MAX: usize = 160;
