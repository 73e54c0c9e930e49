//! Finds the fields of a document that is stored as text, with the names that they would have as metadata. The text may be
//! damaged by a cut or by an earlier rule, so no error ends the search.

use std::borrow::Cow;
use std::ops::Range;

use crate::entries::label_of;
use crate::json::Json;
use crate::metadata::{PATH_BYTES_MAX, sanitised};

/// A value in a JSON text, or in the structured data of a syslog message.
#[derive(Debug)]
pub struct Member<'a> {
    /// The keys that lead to the value, joined with `_`.
    name: &'a str,
    /// The end of `name` that lies within the innermost array or field.
    inner_name: &'a str,
    /// The place in the text, without quotes.
    pub place: Range<usize>,
    written: &'a str,
    /// The value without escapes.
    pub value: Cow<'a, str>,
    /// How the value is written.
    pub kind: Kind,
}

/// The syntax of a [`Member`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A string.
    Quoted,
    /// A number or a word other than `null`.
    Bare,
    /// An array that is not within another one. It follows its elements.
    Array,
}

/// Returns whether a line, or the value of the field `name`, begins like a document.
pub fn may_have(name: Option<&str>, text: &str) -> bool {
    match start_of(text).as_bytes() {
        [b'{', ..] => true,
        [b'[', rest @ ..] => name.is_some() || matches!(rest.trim_ascii_start(), [b'{' | b'[', ..]),
        [b'<', b'0'..=b'9', ..] => name.is_none(),
        _ => false,
    }
}

/// Visits the members of a text that [`may_have`] some.
pub fn visit(name: Option<&str>, text: &str, visit: &mut dyn FnMut(Member<'_>)) {
    let (start, name) = (start_of(text), name.unwrap_or_default().to_owned());
    let mut walk = Walk { text, at: text.len() - start.len(), inner_start: name.len(), name, visit };
    if start.starts_with('<') { walk.syslog() } else { walk.json() }
}

impl Member<'_> {
    /// Returns the names under which a decoder may store the value. The first is the full name.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let others = [Some(self.inner_name), label_of(self.name)].into_iter().flatten();
        [self.name].into_iter().chain(others.filter(|other| !other.is_empty() && *other != self.name))
    }

    /// Converts parts of the value to places in the text.
    pub fn places(&self, parts: Vec<Range<usize>>) -> impl Iterator<Item = Range<usize>> {
        // The ends of the escapes, in the value and as they are written.
        let (mut ends, mut written) = (vec![(0, 0)], 0);
        if !parts.is_empty() && self.value != self.written {
            for (at, character) in self.value.char_indices() {
                let escape_bytes = match self.written.as_bytes()[written..] {
                    [b'\\', b'u', ..] => Some(r"\u0000".len() * character.len_utf16()),
                    [b'\\', ..] => Some(2),
                    _ => None,
                };
                written += escape_bytes.unwrap_or(character.len_utf8());
                ends.extend(escape_bytes.map(|_| (at + character.len_utf8(), written)));
            }
        }
        let place = move |at: usize| {
            let (end, written) = ends[ends.partition_point(|(end, _)| *end <= at) - 1];
            self.place.start + written + at - end
        };
        parts.into_iter().map(move |part| place(part.start)..place(part.end))
    }
}

struct Walk<'a> {
    text: &'a str,
    at: usize,
    name: String,
    inner_start: usize,
    visit: &'a mut dyn FnMut(Member<'_>),
}

/// An object or an array whose end has not come.
struct Open {
    /// The state of the [`Walk`] at the bracket.
    at: usize,
    name_bytes: usize,
    inner_start: usize,
    is_array: bool,
    is_in_array: bool,
}

impl Walk<'_> {
    fn json(&mut self) {
        let (text, mut open, mut surplus) = (self.text, Vec::<Open>::new(), 0_usize);
        while let Some(&byte) = text.as_bytes().get(self.at) {
            let start = self.at;
            self.at += 1;
            match byte {
                b'{' | b'[' if open.len() == DEPTH_MAX => surplus += 1,
                b'}' | b']' if surplus > 0 => surplus -= 1,
                b'{' | b'[' => open.push(self.open(byte == b'[', open.last())),
                b'}' | b']' => open.pop().into_iter().for_each(|closed| self.close(&closed)),
                b',' | b':' | 0..=b' ' => {}
                b'"' => self.string(open.last()),
                _ => {
                    let is_end = |byte: u8| byte <= b' ' || b"{}[],\"".contains(&byte);
                    self.at += text.as_bytes()[self.at..].iter().take_while(|byte| !is_end(**byte)).count();
                    if !open.is_empty() && &text[start..self.at] != "null" {
                        self.emit(start..self.at, Kind::Bare);
                    }
                }
            }
        }
    }

    fn open(&mut self, is_array: bool, outer: Option<&Open>) -> Open {
        let is_in_array = outer.is_some_and(|outer| outer.is_array || outer.is_in_array);
        let (at, name_bytes, inner_start) = (self.at - 1, self.name.len(), self.inner_start);
        if is_array {
            self.inner_start = name_bytes;
        }
        Open { at, name_bytes, inner_start, is_array, is_in_array }
    }

    fn close(&mut self, closed: &Open) {
        self.name.truncate(closed.name_bytes);
        self.inner_start = closed.inner_start.min(self.name.len());
        if closed.is_array && !closed.is_in_array && closed.at > 0 {
            self.emit(closed.at..self.at, Kind::Array);
        }
    }

    /// Reads a key or a value after its first quote.
    fn string(&mut self, outer: Option<&Open>) {
        let (text, place) = (self.text, self.at..self.end_of_string());
        let next = text.as_bytes().get(place.end + 1..).unwrap_or_default().trim_ascii_start().first();
        // If a rule has replaced the last quote of a string, this one is the first of the next.
        self.at = place.end + usize::from(matches!(next, None | Some(b':' | b',' | b'}' | b']')));
        match (next, outer) {
            (Some(b':'), _) => {
                let key = unescaped(text, &place);
                self.name.truncate(outer.map_or(0, |outer| outer.name_bytes));
                self.push_key(key.strip_prefix('_').unwrap_or(&key));
            }
            (_, Some(_)) => self.emit(place, Kind::Quoted),
            (_, None) => {}
        }
    }

    /// Reads the parameters of elements such as `[origin@1 ip="a"]`.
    fn syslog(&mut self) {
        let (text, mut id) = (self.text, "");
        while let Some((before, _)) = text.get(self.at..).and_then(|rest| rest.split_once("=\"")) {
            id = before.rsplit_once('[').map_or(id, |(_, element)| element.split([' ', '@']).next().unwrap_or(id));
            self.name.clear();
            self.push_key(id);
            self.inner_start = self.name.len();
            self.push_key(before.rsplit(' ').next().unwrap_or(before));
            self.at += before.len() + 2;
            let place = self.at..self.end_of_string();
            self.at = place.end;
            self.emit(place, Kind::Quoted);
        }
    }

    fn end_of_string(&self) -> usize {
        let (bytes, mut at) = (self.text.as_bytes(), self.at);
        while let Some(next) = bytes.get(at..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) {
            if bytes[at + next] == b'"' {
                return at + next;
            }
            at += next + 2;
        }
        bytes.len()
    }

    fn push_key(&mut self, key: &str) {
        let key = last_bytes(key);
        if !self.name.is_empty() {
            self.name.push('_');
        }
        if key.is_ascii() {
            self.name.extend(key.chars().map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '_' }));
        } else {
            self.name.push_str(&sanitised(key));
        }
    }

    fn emit(&mut self, place: Range<usize>, kind: Kind) {
        if self.name.is_empty() || place.is_empty() {
            return;
        }
        let written = &self.text[place.clone()];
        let value = if kind == Kind::Quoted { unescaped(self.text, &place) } else { written.into() };
        let inner_name = last_bytes(self.name.get(self.inner_start..).unwrap_or_default());
        let inner_name = inner_name.strip_prefix('_').unwrap_or(inner_name);
        (self.visit)(Member { name: last_bytes(&self.name), inner_name, place, written, value, kind });
    }
}

fn start_of(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim_ascii_start()
}

/// Returns the string between two quotes. It stays as it is if it is invalid.
fn unescaped<'a>(text: &'a str, place: &Range<usize>) -> Cow<'a, str> {
    let written = &text[place.clone()];
    let quoted = text.as_bytes().get(place.start - 1..=place.end).filter(|_| written.contains('\\'));
    quoted.and_then(|quoted| Json::new(quoted).string("a string").ok()).unwrap_or(written.into())
}

/// Returns the end of a long name, because each value of an object repeats it.
fn last_bytes(name: &str) -> &str {
    &name[name.ceil_char_boundary(name.len().saturating_sub(PATH_BYTES_MAX))..]
}

/// Maximum levels of objects and arrays. Deeper values are named by their last key within the last level.
const DEPTH_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    fn members(name: Option<&str>, text: &str) -> String {
        let mut found = Vec::new();
        visit(name, text, &mut |member| {
            let parts = member.value.char_indices().map(|(at, character)| at..at + character.len_utf8());
            assert_eq!(String::from_iter(member.places(parts.collect()).map(|place| &text[place])), member.written);
            found.push(format!("{}={}", Vec::from_iter(member.names()).join("|"), member.value));
        });
        found.join(" ")
    }

    #[test]
    fn members_have_the_names_of_their_metadata() {
        for (name, text, expected) in [
            (
                None,
                r#"{"a.b":{"c":1,"d":null},"_e":"\u00e9\ud83d\ude00\"é","hostname":"h"}"#,
                "a_b_c=1 e=é😀\"é hostname|host=h",
            ),
            (None, r#"{"a":[1,{"b":2},3]}"#, r#"a=1 a_b|b=2 a=3 a=[1,{"b":2},3]"#),
            (Some("a"), r#"["x", {"b": "y"}]"#, "a=x a_b|b=y"),
            (None, r#"{"a": "*** "b": "x", "c": "cu"#, "a=***  b=x c=cu"),
            (None, r#"<13>1 - h a - - [x@1 a="1" b="2"][y c="3"] m"#, "x_a|a=1 x_b|b=2 y_c|c=3"),
        ] {
            assert_eq!(members(name, text), expected);
        }
        assert!(!may_have(None, r#"[INFO] {"a":1}"#));
    }

    proptest::proptest! {
        #[test]
        fn damaged_text_never_panics(text in r#"[{\[<]([\[\]{}",:\\=1é ]|\\ud83d|\\ude00|\\u00e9|"a":){0,30}"#) {
            _ = (members(None, &text), members(Some("a"), &text));
        }
    }
}
