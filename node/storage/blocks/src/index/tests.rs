//! Tests that an index finds everything that its blocks have, and excludes most other blocks.

use logmesh_base::condition::{Condition, Field, FieldSource};
use logmesh_base::record::put_metadata;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert, proptest};
use proptest::sample::{Index as Choice, select};

use super::*;
use crate::{Encoder, Rows};

struct Stored(EncodedIndex, usize);

impl Stored {
    /// Indexes blocks of lines. Each line is instead the metadata `m` of a row if `as_metadata`.
    fn new(blocks: &[Vec<String>], as_metadata: bool) -> Self {
        let mut encoder = Encoder::new().unwrap();
        for lines in blocks {
            let (mut text, mut ends, mut pairs) = (Vec::new(), Vec::new(), Vec::new());
            for line in lines {
                match as_metadata {
                    true => put_metadata(pairs.push_mut(Vec::new()), "m", line),
                    false => text.extend_from_slice(line.as_bytes()),
                }
                ends.push(text.len() as u32);
            }
            let (metadata, timestamps) = (&Vec::from_iter(pairs.iter().map(Vec::as_slice)), &vec![0; lines.len()]);
            let metadata_at = &Vec::from_iter(0..pairs.len() as u32);
            encoder
                .encode(&Rows { text: &text, ends: &ends, timestamps, stream_starts: &[0], metadata, metadata_at })
                .unwrap();
        }
        Self(encoder.into_index(), blocks.len())
    }

    /// Returns the blocks that may meet a condition.
    fn candidates(&self, condition: &Condition) -> Vec<usize> {
        let index = Index::open(&self.0.bytes[..self.0.head_bytes], self.1).unwrap();
        let Some(probe) = Probe::new(condition) else { return (0..self.1).collect() };
        let mut candidates = probe.candidates(&index, self);
        (0..self.1).filter(|block| candidates.includes(*block)).collect()
    }
}

impl Indexed for Stored {
    fn read(&self, _: usize, range: Range<usize>) -> Option<Cow<'_, [u8]>> {
        self.0.bytes.get(range).map(Cow::Borrowed)
    }

    fn has_label(&self, _: usize, _: &str, _: Option<&str>) -> bool {
        false
    }
}

fn text(text: &str) -> Condition {
    Condition::Text(text.into())
}

fn value(value: &str) -> Condition {
    Condition::Value(value.into())
}

/// Returns 40 blocks of 300 lines. `line` gets a number that no other line has, and a random one.
fn blocks(line: impl Fn(u64, u64) -> String) -> Vec<Vec<String>> {
    let numbered = |number: u64| line(number, XxHash3_64::oneshot(&number.to_le_bytes()));
    (0..40).map(|block| (block * 300..(block + 1) * 300).map(numbered).collect()).collect()
}

/// Checks that the block with the line 4,000 is found, and at most a fifth of the others.
#[track_caller]
fn check(line: impl Fn(u64, u64) -> String, condition: impl Fn(&str) -> Condition) {
    let blocks = blocks(line);
    let found = Stored::new(&blocks, false).candidates(&condition(&blocks[13][100]));
    assert!(found.contains(&13) && found.len() <= 8, "{found:?}");
}

#[test]
fn every_value_of_a_column_is_found_whatever_its_length() {
    let values = || (0..400).map(|number: u32| number.to_string());
    let stored = Stored::new(&[values().map(|number| format!("level=info org={number}")).collect()], false);
    assert_eq!(Vec::from_iter(values().filter(|number| stored.candidates(&value(number)).is_empty())), [""; 0]);
}

#[test]
fn ids_values_addresses_and_words_exclude_most_blocks() {
    check(|number, _| format!(r#"{{"user": {{"id": "u{number}"}}}}"#), |_| value("U4000"));
    check(|number, id| format!(r#"{{"invoice":{number},"id":"{id:x}{:x}"}}"#, !id), |_| value("4000"));
    check(|number, _| format!(r#"user=customer{number:08} took=1.5s"#), |_| value("customer00004000"));
    check(|number, _| format!(r#"{{"log":"{{\"path\":\"\\/a\\/{number}\"}}"}}"#), |_| value("/a/4000"));
    check(|number, _| format!("order {} shipped", 500_000 + number), |_| text(" 504000 "));
    check(|number, _| format!("from 10.0.{}.{}:80", number / 250, number % 250 + 25), |_| text("10.0.16.26"));
    check(|_, id| format!("{id:016x}{:016x}", !id), text);
    check(|_, id| format!("{:08x}-4cc1-4933-a593-{:012x}", id as u32, id >> 16), text);
    check(|_, id| format!("{id:016x}{:016x} {:016x}{id:016x}0{id:07x}", !id, id / 3), |line| text(&line[..32]));
    let word = |number, _| if number == 4000 { "corrupted" } else { "disk → full" }.to_owned();
    check(word, |_| text("CORRUPTED"));
    check(|number, _| if number == 4000 { "request" } else { "1 2" }.to_owned(), |_| text("est"));
    check(word, |_| Condition::any([text("corrupted"), text("\u{17f}"), text("\u{212a}")]));
    check(|number, _| if number == 4000 { "xOOMy" } else { "1 2" }.to_owned(), |_| text("oom"));
}

#[test]
fn a_short_id_excludes_most_blocks_wherever_it_stands() {
    let token = |_: &str| Condition::tokens("a04000", [false; 2]);
    // The keys may take only a share of a block, so each line has random letters.
    let noise = |seed: u64| {
        let letter = |at: u64| char::from(b'g' + (XxHash3_64::oneshot(&(seed ^ at).to_le_bytes()) % 20) as u8);
        String::from_iter((0..200).map(letter))
    };
    for before in ["by ", "q=x%20", "x\\n", "x#012", "\x1b[1;31m", "用户", "v1."] {
        check(|number, seed| format!("12:00:07.{number:06} {before}a{number:05}, {}", noise(seed)), token);
    }
    // The fraction of a time is a word, too.
    let times = Stored::new(
        &blocks(|number, seed| format!("12:00:07.{number:06} order-{} {}", 100_000 + number, noise(seed))),
        false,
    );
    assert!(times.candidates(&Condition::tokens("004000", [false; 2])).contains(&13));
    assert_eq!(times.candidates(&Condition::tokens("order-104000", [false; 2])), [13]);
}

#[test]
fn a_letter_that_is_escaped_twice_is_found() {
    check(
        |number, _| format!(r#"{{"msg":"{}"}}"#, if number == 4000 { r"arom\\u0061" } else { "rome" }),
        |_| text("aroma"),
    );
}

#[test]
fn the_keys_of_release_393e3fe_exclude_no_block() {
    // Its blocks have no bits for spellings. Neither does this one, which has both.
    let mut stored = Stored::new(&[vec!["\x1b[31mred a='b c' d=[e f]".to_owned()]], false);
    assert!(stored.candidates(&text("admin")).is_empty());
    let (checksum, head) = stored.0.bytes[..stored.0.head_bytes].split_at_mut(8);
    let [_version, _kinds, folded, ..] = head else { panic!() };
    *folded = 0;
    checksum.copy_from_slice(&XxHash3_64::oneshot(head).to_le_bytes());
    assert_eq!(stored.candidates(&text("admin")), [0]);
}

#[test]
fn a_phrase_of_common_words_excludes_most_blocks() {
    for form in ["@ #", r#"{"log":"@ #\n"}"#] {
        let line = |number, id| {
            let words = if number == 4000 { "error in the file" } else { "the error: file in use" };
            form.replace('@', words).replace('#', &noise(id))
        };
        check(line, |_| text("Error in the file"));
    }
}

/// Returns digits that take 80 bytes in a block.
fn noise(seed: u64) -> String {
    String::from_iter((0..10u8).map(|at| format!("{}.", XxHash3_64::oneshot_with_seed(seed, &[at]))))
}

#[test]
fn metadata_excludes_blocks_by_value_name_and_range() {
    let stored = Stored::new(&blocks(|number, _| number.to_string()), true);
    let field = |name: &str, numbers| {
        let field = Field { source: FieldSource::Metadata, name: name.to_owned(), numbers, admits_others: true };
        stored.candidates(&Condition::Field(field))
    };
    assert_eq!(field("_m", 599.0..=600.0), [1, 2]);
    assert!(field("n", 0.0..=1e9).is_empty());
    let found = stored.candidates(&value("4000"));
    assert!(found.contains(&13) && found.len() <= 8, "{found:?}");
}

#[test]
fn an_id_takes_about_fifteen_bits_and_two_more_among_many_blocks() {
    let blocks = blocks(|_, id| format!(r#"{{"time":"2026-01-01T00:00:00.{:06}Z","id":"{id:020}"}}"#, id % 1_000_000));
    for (count, half_bits) in [(7, 31), (40, 35)] {
        let bytes = Stored::new(&blocks[..count], false).0.bytes.len();
        assert!(bytes < count * (300 * half_bits / 16 + 64), "{count} blocks: {bytes}");
    }
}

#[test]
fn damaged_bytes_exclude_no_block() {
    let lines = [vec!["user=alice 4bf92f3577b34da6".to_owned()], vec!["user=bob".to_owned()]];
    let mut stored = Stored::new(&lines, false);
    for at in 0..stored.0.bytes.len() {
        stored.0.bytes[at] ^= 0x10;
        if at < stored.0.head_bytes {
            assert!(Index::open(&stored.0.bytes[..stored.0.head_bytes], 2).is_err());
        } else {
            assert!(stored.candidates(&text(&lines[0][0])).contains(&0), "{at}");
        }
        stored.0.bytes[at] ^= 0x10;
    }
}

const PIECES: &[&str] = &[
    "\"",
    "=",
    ":",
    " ",
    "\":",
    "\": ",
    ",",
    "\\",
    ".",
    "-",
    "1",
    "25",
    "256",
    "0000",
    "123456",
    "10.0.",
    "a",
    "abc",
    "to be or",
    "\\n",
    "\\\"",
    "Wxyz",
    "4bf92f3577b3",
    "4da6a3ce929d0e0e4736",
    "é",
    "\u{17f}",
    "\u{212a}",
    "\u{a0}",
    "true",
    "e",
    "2026-01-",
    "{",
    "/",
    "                                                                  ",
];

proptest! {
    #[test]
    fn every_part_of_a_line_is_found(
        blocks in vec(vec(vec(select(PIECES), 0..25).prop_map(|pieces| pieces.concat()), 1..3), 1..4),
        parts in vec(any::<(Choice, Choice, bool)>(), 40),
        (as_metadata, is_large) in (any::<bool>(), proptest::bool::weighted(0.3)),
        form in select(&["@", "@", "{\"k 1\":{\"a\": \"@\"},\"n\":123456}", "abcd=@ b=\"x\" key"][..]),
    ) {
        // Eight rows of one syntax get columns.
        let rows = |lines: Vec<String>| lines.iter().flat_map(|line| vec![form.replace('@', line); 8]).collect();
        let blocks: Vec<Vec<String>> = blocks.into_iter().map(rows).collect();
        let filled = |lines: &Vec<String>| [lines.clone(), (0..250 * u64::from(is_large)).map(noise).collect()].concat();
        let stored = Stored::new(&Vec::from_iter(blocks.iter().map(filled)), as_metadata);
        for (block, line) in blocks.iter().enumerate().flat_map(|(at, lines)| lines.iter().step_by(8).map(move |line| (at, line))) {
            prop_assert!(!as_metadata || stored.candidates(&value(line)).contains(&block), "{line:?}");
            for (start, len, in_upper_case) in &parts {
                let rest = &line.as_bytes()[start.index(line.len() + 1)..];
                let part = &rest[..len.index(rest.len().min(50) + 1)];
                let part = if *in_upper_case { part.to_ascii_uppercase() } else { part.to_vec() };
                let shown = String::from_utf8_lossy(&part).into_owned();
                prop_assert!(stored.candidates(&Condition::Text(part)).contains(&block), "{shown:?} in {line:?}");
            }
        }
    }

    #[test]
    fn every_part_of_a_decoded_string_is_found(
        pieces in vec(select(PIECES), 0..12),
        (has_break, start, len) in any::<(bool, Choice, Choice)>(),
    ) {
        let decoded = pieces.concat() + if has_break { "\n" } else { "" };
        let string = decoded.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let lines = [vec![format!(r#"{{"log":"{string}"}}"#); 8], (0..250).map(noise).collect()].concat();
        let (stored, rest) = (Stored::new(&[lines], false), &decoded.as_bytes()[start.index(decoded.len() + 1)..]);
        for condition in [value(&decoded), Condition::Text(rest.into()), Condition::Text(rest[..len.index(rest.len() + 1)].into())] {
            prop_assert!(stored.candidates(&condition) == [0], "{condition:?}");
        }
    }

    #[test]
    fn any_head_with_a_valid_checksum_is_safe(changes in vec(any::<(Choice, u8)>(), 1..4)) {
        let mut stored = Stored::new(&[vec!["a=1 word 4bf92f3577b34da6".to_owned()], vec!["b=2".to_owned()]], true);
        let (checksum, head) = stored.0.bytes[..stored.0.head_bytes].split_at_mut(8);
        for (at, byte) in changes {
            head[at.index(head.len())] = byte;
        }
        checksum.copy_from_slice(&XxHash3_64::oneshot(head).to_le_bytes());
        if Index::open(&stored.0.bytes[..stored.0.head_bytes], 2).is_ok() {
            prop_assert!(stored.candidates(&text("a=1 word 4bf92f3577b34da6")).len() <= 2);
        }
    }
}

#[test]
fn any_block_of_an_older_index_may_have_an_unusual_spelling() {
    let stored = Stored::new(&["a=1", "a=1, b=2", "\x1b[1ma"].map(|line| vec![line.to_owned()]), false);
    let mut older = Index::open(&stored.0.bytes[..stored.0.head_bytes], stored.1).unwrap();
    older.blocks.iter_mut().for_each(|summary| summary.folded = 0);
    for (spelling, block) in [(Spelling::Pairs, 1), (Spelling::Codes, 2)] {
        let condition = Condition::Unusual(spelling, Box::new(Condition::ALWAYS));
        assert_eq!(stored.candidates(&condition), [block]);
        assert!(Probe::new(&condition).unwrap().candidates(&older, &stored).includes(0));
    }
}
