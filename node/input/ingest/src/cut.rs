//! Cuts the middle out of a text that exceeds a limit. A prompt ends with its question, and a stack trace has its cause at
//! either end. JSON must stay valid.

use std::borrow::Cow;
use std::collections::VecDeque;

use memchr::memchr;

use crate::json::Json;

/// Returns the beginning and the end of `text` with a mark between them, in at most `bytes_max`. A JSON object or array keeps
/// its structure. A limit below [`MARKED_BYTES_MIN`] leaves only the beginning.
pub(crate) fn cut(text: &str, bytes_max: usize) -> Cow<'_, str> {
    let mut out = String::new();
    if text.len() > bytes_max && bytes_max >= MARKED_BYTES_MIN && put_members(&mut out, text, bytes_max, 0).is_some() {
        return Cow::Owned(out);
    }
    cut_plain(text, bytes_max)
}

/// Like [`cut`], without regard to JSON. From [`MARKED_BYTES_MIN`] on, a cut text has more than half of `bytes_max`.
pub(crate) fn cut_plain(text: &str, bytes_max: usize) -> Cow<'_, str> {
    if text.len() <= bytes_max || bytes_max < MARKED_BYTES_MIN {
        return Cow::Borrowed(&text[..text.floor_char_boundary(bytes_max)]);
    }
    Cow::Owned(ends(text, bytes_max).concat())
}

/// Splits a line into at least one piece. Prefers to cut after a space, so that searches see whole words.
pub fn pieces(line: &str, bytes_max: usize) -> impl Iterator<Item = &str> {
    let mut rest = Some(line);
    std::iter::from_fn(move || {
        let line = rest?;
        let longest = &line[..line.floor_char_boundary(bytes_max.max(char::MAX.len_utf8()))];
        let space = (longest.len() < line.len()).then(|| longest.rfind(' ').filter(|at| *at > bytes_max / 2));
        let (piece, after) = line.split_at(space.flatten().map_or(longest.len(), |at| at + 1));
        rest = Some(after).filter(|after| !after.is_empty());
        Some(piece)
    })
}

/// Returns the greatest length to which texts can be cut so that they have at most `bytes` together.
pub(crate) fn common_length(mut lengths: Vec<usize>, mut bytes: usize) -> usize {
    lengths.sort_unstable();
    for (at, length) in lengths.iter().enumerate() {
        let share = bytes / (lengths.len() - at);
        if *length > share {
            return share;
        }
        bytes -= length;
    }
    usize::MAX
}

/// Returns the beginning, the mark and the end. It avoids splitting a word, because rules would not recognise half a secret.
fn ends(text: &str, bytes_max: usize) -> [&str; 3] {
    let half = (bytes_max - MARK.len()) / 2;
    let head = &text[..boundary(text, half.saturating_sub(ESCAPE_BYTES_MAX)).min(text.floor_char_boundary(half))];
    let tail = &text[boundary(text, text.len() - half)..];
    let word_bytes = WORD_BYTES_MAX.min(half / 4);
    let last = head.bytes().rev().take(word_bytes).position(|byte| byte.is_ascii_whitespace()).unwrap_or(0);
    let first = tail.bytes().take(word_bytes).position(|byte| byte.is_ascii_whitespace()).unwrap_or(0);
    [&head[..head.len() - last], MARK, &tail[first..]]
}

/// Returns the first position from `at` on that is not within a character or an escape of JSON.
fn boundary(text: &str, at: usize) -> usize {
    let (bytes, mut done) = (text.as_bytes(), 0);
    while let Some(found) = bytes.get(done..at).and_then(|rest| memchr(b'\\', rest)) {
        done += found;
        done += match &bytes[done + 1..] {
            [b'u', b'd' | b'D', b'8' | b'9' | b'a' | b'b' | b'A' | b'B', _, _, b'\\', b'u', ..] => ESCAPE_BYTES_MAX,
            [b'u', ..] => ESCAPE_BYTES_MAX / 2,
            _ => 2,
        };
    }
    text.ceil_char_boundary(at.max(done).min(text.len()))
}

/// Appends an object or an array in at most `bytes_max`. It cuts the longest values, and leaves out the members in the middle if
/// too little would remain of each. Returns `None`, and appends nothing, if `text` is neither.
fn put_members(out: &mut String, text: &str, bytes_max: usize, depth: usize) -> Option<()> {
    let (open, close, gap) = match text.trim_ascii_start().as_bytes().first()? {
        b'{' => (b'{', b'}', Member { key: QUOTED_MARK, value: "null" }),
        b'[' => (b'[', b']', Member { key: "", value: QUOTED_MARK }),
        _ => return None,
    };
    let mut kept = Kept::new(bytes_max - "[]".len() - gap.bytes(usize::MAX));
    let (mut json, mut is_first) = (Json::new(text.as_bytes()), true);
    json.take(open, "a bracket").ok()?;
    while json.next_element_until(&mut is_first, close).ok()? {
        kept.push(Member::read(&mut json, open == b'{')?);
    }
    json.end().ok()?;
    let members = Vec::from_iter(kept.first.into_iter().chain(kept.has_gap.then_some(gap)).chain(kept.last));
    let around: usize = members.iter().map(|member| member.bytes(0)).sum();
    let lengths = members.iter().map(|member| member.value.len()).collect();
    let value_bytes_max = common_length(lengths, bytes_max - "[]".len() - around);
    out.push(open.into());
    for (at, Member { key, value }) in members.into_iter().enumerate() {
        out.extend([if at == 0 { "" } else { "," }, key, if key.is_empty() { "" } else { ":" }]);
        put_value(out, value, value_bytes_max, depth + 1);
    }
    out.push(close.into());
    Some(())
}

fn put_value(out: &mut String, value: &str, bytes_max: usize, depth: usize) {
    if value.len() <= bytes_max {
        out.push_str(value);
    } else if value.starts_with('"') {
        out.push('"');
        out.extend(ends(&value[1..value.len() - 1], bytes_max - 2));
        out.push('"');
    } else if depth == DEPTH_MAX || bytes_max < MARKED_BYTES_MIN || put_members(out, value, bytes_max, depth).is_none()
    {
        out.push_str(QUOTED_MARK);
    }
}

/// A member of an object or an array, as it is written. In an array, the key is empty.
#[derive(Clone, Copy)]
struct Member<'a> {
    key: &'a str,
    value: &'a str,
}

impl<'a> Member<'a> {
    fn read(json: &mut Json<'a>, has_key: bool) -> Option<Self> {
        let mut key = "";
        if has_key {
            key = str::from_utf8(json.raw_value().ok()?).ok()?;
            json.take(b':', "a colon").ok()?;
        }
        Some(Self { key, value: str::from_utf8(json.raw_value().ok()?).ok()? })
    }

    /// Returns the size with a colon and a comma, if the value is cut to `value_bytes_max`.
    fn bytes(&self, value_bytes_max: usize) -> usize {
        self.key.len() + self.value.len().min(value_bytes_max) + 2
    }
}

/// The first and the last members, as many as fit if each value keeps a useful part.
#[derive(Default)]
struct Kept<'a> {
    first: Vec<Member<'a>>,
    last: VecDeque<Member<'a>>,
    has_gap: bool,
    bytes: usize,
    bytes_max: usize,
}

impl<'a> Kept<'a> {
    fn new(bytes_max: usize) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    fn push(&mut self, member: Member<'a>) {
        self.bytes += self.weight(member);
        if self.last.is_empty() && !self.has_gap && self.bytes <= self.bytes_max / 2 {
            return self.first.push(member);
        }
        self.last.push_back(member);
        while self.bytes > self.bytes_max
            && let Some(dropped) = self.last.pop_front()
        {
            (self.bytes, self.has_gap) = (self.bytes - self.weight(dropped), true);
        }
    }

    fn weight(&self, member: Member<'_>) -> usize {
        member.bytes(USEFUL_BYTES.min(self.bytes_max / 4)).max(MEMBER_BYTES_MIN)
    }
}

/// Stands for the part that a text has lost.
pub const MARK: &str = "[…cut…]";
const QUOTED_MARK: &str = "\"[…cut…]\"";
/// Minimum limit that leaves space for a mark and two ends.
pub(crate) const MARKED_BYTES_MIN: usize = 128;
/// Size below which a value is not cut further. Members are left out instead. A guess: a page of text.
const USEFUL_BYTES: usize = 4 << 10;
/// Minimum size that a member counts as, which bounds the memory for the members.
const MEMBER_BYTES_MIN: usize = 8;
/// Maximum nesting that is followed. Each level reads its text again.
const DEPTH_MAX: usize = 16;
/// Size of a surrogate pair in JSON.
const ESCAPE_BYTES_MAX: usize = 12;
/// Maximum size of the part of a word that is dropped next to the mark.
const WORD_BYTES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::{Strategy, any, prop_assert, prop_oneof, proptest};
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_text_keeps_its_ends_and_no_part_of_a_word() {
        let text = format!("[first] {}last", "word ".repeat(99));
        let wanted = format!("[first] {}[…cut…] {}last", "word ".repeat(7), "word ".repeat(10));
        assert_eq!(cut(&text, 128), wanted);
        assert_eq!([cut(&text, 7), cut(&text, text.len())], ["[first]", &text]);
    }

    #[test]
    fn a_conversation_keeps_its_first_and_its_last_message() {
        for (count, length, kept) in [(3, 50_000, 3..4), (9_000, 20, 1_000..2_000)] {
            let message = |at| json!({ "content": format!("{at} {} {at}?", "ü\n".repeat(length)), "role": "user" });
            let text = Value::from_iter((0..count).map(message)).to_string();
            let messages: Vec<Value> = serde_json::from_str(&cut(&text, 150_000)).unwrap();
            let (first, last) = (&messages[0], &messages[messages.len() - 1]);
            assert!(first["content"].as_str().unwrap().starts_with("0 ü") && last["role"] == "user");
            assert!(last["content"].as_str().unwrap().ends_with(&format!(" {}?", count - 1)));
            assert!(kept.contains(&messages.len()) && messages.iter().any(|one| one.to_string().contains(MARK)));
        }
    }

    #[test]
    fn deep_nesting_is_left_out() {
        let text = ["[".repeat(100_000), "]".repeat(100_000)].concat();
        assert_eq!(cut(&text, 9_999), ["[".repeat(DEPTH_MAX), QUOTED_MARK.to_owned(), "]".repeat(DEPTH_MAX)].concat());
    }

    fn values() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![any::<i64>().prop_map(Value::from), "[a \"\\\\\u{1}ü😀]{0,200}".prop_map(Value::from)];
        leaf.prop_recursive(4, 60, 12, |inner| {
            prop_oneof![
                vec(inner.clone(), 0..12).prop_map(Value::from),
                btree_map("[a-z]{0,40}", inner, 0..12).prop_map(Value::from_iter)
            ]
        })
    }

    proptest! {
        #[test]
        fn json_stays_valid(value in values(), bytes_max in MARKED_BYTES_MIN..1500) {
            let text = format!("{:#}", json!([value])).replace('😀', "\\ud83d\\ude00");
            let short = cut(&text, bytes_max);
            prop_assert!(short.len() <= bytes_max && serde_json::from_str::<Value>(&short).is_ok(), "{short}");
        }

        #[test]
        fn any_text_fits(text in "[\\[{]?([\\[\\]{}:,\" \\\\uü😀]|\\\\ud8){0,400}", bytes_max in 0usize..300) {
            prop_assert!(cut(&text, bytes_max).len() <= bytes_max);
            let least = if bytes_max < MARKED_BYTES_MIN { 0 } else { text.len().min(bytes_max / 2 + 1) };
            prop_assert!(cut_plain(&text, bytes_max).len() >= least);
        }
    }
}
