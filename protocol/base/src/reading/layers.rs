//! Takes colours and escapes off a text, and finds the places of the result in the original bytes.

use std::borrow::Cow;
use std::ops::Range;

use memchr::{memchr, memchr2, memchr3};

use super::codes::{BACKSLASHES_MAX, ESCAPE, colours_len, escaped_bytes, is_joined, json_escape, syslog_escape};

/// A text, from which one kind of escape after another is taken off. A text can itself look like an escape, so callers
/// examine each step. Valid UTF-8 stays valid.
#[derive(Debug)]
pub struct Layers<'a> {
    text: Cow<'a, [u8]>,
    /// The changes of each step so far.
    steps: Vec<Vec<Change>>,
}

/// The place of a code, and that of its replacement.
#[derive(Debug)]
struct Change {
    from: Range<usize>,
    to: Range<usize>,
}

/// The character that a code stands for, if any, and the length of the code.
type Code = (Option<char>, usize);

impl<'a> Layers<'a> {
    /// Begins with the text as it is.
    pub fn new(text: &'a [u8]) -> Self {
        Self { text: Cow::Borrowed(text), steps: Vec::new() }
    }

    /// Reads the escapes from `\x80` to `\xff`, in which a node keeps bytes that are not UTF-8, as Latin-1. Returns `None` if the
    /// text has none.
    pub fn of_latin1(text: &'a str) -> Option<Self> {
        let read = |text: &[u8], at: usize| match text[at..] {
            [_, b'x', b'8' | b'9' | b'a'..=b'f', ..] => {
                escaped_bytes(&text[at..], br"\x").map(|(letter, len)| (Some(letter), len))
            }
            _ => None,
        };
        let mut layers = Self::new(text.as_bytes());
        layers.replace([b'\\'; 3], read).then_some(layers)
    }

    /// Like [`Layers::text`]. Panics unless the original text is UTF-8.
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.text).expect("layers keep a text valid")
    }

    /// Returns the text after the steps so far.
    pub fn text(&self) -> &[u8] {
        &self.text
    }

    /// Takes off colours, or else one level of backslashes or of a URL. Returns false if nothing is left.
    pub fn peel(&mut self) -> bool {
        let quoted = |text: &[u8], at: usize| match text[at] {
            b'#' => syslog_escape(text, at),
            _ => json_escape(&text[at..]).or_else(|| escaped_bytes(&text[at..], br"\x")),
        };
        // The plus in the zone of a time is no space.
        let plus = |text: &[u8], at: usize| match (&text[..at], &text[at + 1..]) {
            ([.., b' '], _) | (_, [b'0' | b'1', _, b':', ..]) => None,
            _ => Some((Some(' '), 1)),
        };
        let code = |(letter, len)| (Some(letter), len);
        self.steps.len() < LAYERS_MAX
            && (self.peel_colours()
                || self.replace(*br"\\#", |text, at| quoted(text, at).map(code))
                || self.replace([b'%'; 3], |text, at| escaped_bytes(&text[at..], b"%").map(code))
                || self.replace([b'+'; 3], plus))
    }

    /// Takes off colours in any spelling. Returns false if there are none.
    pub fn peel_colours(&mut self) -> bool {
        self.replace(COLOUR_STARTS, |text, at| Some((None, colours_len(&text[at..])?)))
    }

    /// Returns the original bytes of a part of the text that is not empty, without the colours around it.
    pub fn origin(&self, part: Range<usize>) -> Range<usize> {
        self.steps.iter().rev().fold(part, |part, changes| {
            let of_byte = |at: usize| match changes[..changes.partition_point(|it| it.to.start <= at)].last() {
                Some(Change { from, to }) if at < to.end => from.clone(),
                Some(Change { from, to }) => from.end + at - to.end..from.end + at - to.end + 1,
                None => at..at + 1,
            };
            of_byte(part.start).start..of_byte(part.end - 1).end
        })
    }

    /// Replaces the codes that `read` finds at the bytes `starts`. Returns false if there are none.
    fn replace(&mut self, starts: [u8; 3], mut read: impl FnMut(&[u8], usize) -> Option<Code>) -> bool {
        let (text, mut out, mut changes) = (&*self.text, Vec::new(), Vec::new());
        let (mut at, mut copied) = (0, 0);
        while let Some(start) = memchr3(starts[0], starts[1], starts[2], &text[at..]).map(|len| at + len) {
            at = start + 1;
            let Some((letter, len)) = read(text, start) else { continue };
            out.reserve(text.len() - copied);
            out.extend_from_slice(&text[copied..start]);
            let to = out.len();
            letter.iter().for_each(|letter| out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes()));
            (at, copied) = (start + len, start + len);
            changes.push(Change { from: start..at, to: to..out.len() });
        }
        if changes.is_empty() {
            return false;
        }
        out.extend_from_slice(&text[copied..]);
        self.text = Cow::Owned(out);
        self.steps.push(changes);
        true
    }
}

/// Returns a text without colours in any spelling. Those [within a word](is_joined) become a space.
pub fn without_colours(text: &[u8]) -> Cow<'_, [u8]> {
    replaced(text, COLOUR_STARTS, colour)
}

/// Returns a line without its colours and the escapes of rsyslog. The latter stay in quoted strings, which a scan reads in
/// their columns.
#[inline]
pub fn for_fields(line: &[u8]) -> Cow<'_, [u8]> {
    if memchr2(ESCAPE, b'#', line).is_none() {
        return Cow::Borrowed(line);
    }
    let mut is_quoted = false;
    replaced(line, [ESCAPE, b'#', b'"'], |text, at| match text[at] {
        b'"' => {
            is_quoted ^= !is_quoted || text[..at].iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 0;
            None
        }
        b'#' if is_quoted => None,
        // A scan sees one word here, and no key with a colon begins after a tab.
        b'#' => colour(text, at)
            .map(|(gap, len)| (gap.and(Some('\t')), len))
            .or_else(|| syslog_escape(text, at).map(|(letter, len)| (Some(letter), len))),
        _ => colour(text, at),
    })
}

/// Returns a text with `i` in place of each [Turkish one](super::TURKISH_I), and of its escape after a quote.
pub fn with_plain_i(text: &[u8]) -> Cow<'_, [u8]> {
    let quote = memchr(b'"', text).unwrap_or(text.len());
    replaced(text, [0xc4, b'\\', b'\\'], |text, at| {
        let backslashes = text[at..].iter().take(BACKSLASHES_MAX).take_while(|byte| **byte == b'\\').count();
        match (backslashes, &text[at + backslashes..]) {
            (0, [0xc4, 0xb0 | 0xb1, ..]) => Some((Some('i'), 2)),
            (1 | 2, [b'u', b'0', b'1', b'3', b'0' | b'1', ..]) if quote < at && text[at - 1] != b'\\' => {
                Some((Some('i'), backslashes + 5))
            }
            _ => None,
        }
    })
}

fn replaced(text: &[u8], starts: [u8; 3], read: impl FnMut(&[u8], usize) -> Option<Code>) -> Cow<'_, [u8]> {
    let mut layers = Layers::new(text);
    layers.replace(starts, read);
    layers.text
}

fn colour(text: &[u8], at: usize) -> Option<Code> {
    let len = colours_len(&text[at..])?;
    let is_in_word = [text[..at].last(), text.get(at + len)].iter().all(|byte| byte.copied().is_some_and(is_joined));
    Some((is_in_word.then_some(' '), len))
}

const COLOUR_STARTS: [u8; 3] = [ESCAPE, b'\\', b'#'];
/// Maximum steps: enough for colours, four levels of strings, a URL within a URL, and its spaces.
const LAYERS_MAX: usize = 8;
