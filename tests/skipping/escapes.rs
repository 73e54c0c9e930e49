//! Tests that a search for words finds a line however JSON or a URL has escaped it.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use logmesh_logql::{QueryParams, parse, plan};
use logmesh_store::ScanRequest;
use logmesh_template::Interrupt;
use proptest::collection::vec;
use proptest::prelude::{any, prop_assert, prop_assert_eq};
use proptest::sample::select;
use proptest::test_runner::{Config, TestRunner};

use super::{Entry, Stored};

#[test]
fn words_are_found_in_every_escaped_form_in_new_and_in_sealed_records() {
    let parts = vec((select(WORDS), select(SEPARATORS)), 5);
    let line = (parts, 0..FORMS, vec(any::<u8>(), 64), (0..3usize, 1..4usize), select(&[1, 10][..]));
    let default = Config::default();
    let config = Config { cases: default.cases.div_ceil(64), max_shrink_iters: 0, ..default };
    let run = TestRunner::new(config).run(&vec(line, BLOCKS), |lines| {
        let (mut blocks, mut phrases, mut read) = (Vec::new(), Vec::new(), 0);
        for (parts, form, choices, (first, len), repetitions) in lines {
            let parts = Vec::from_iter(parts.into_iter().flat_map(<[&str; 2]>::from));
            let line = escaped(&parts.concat(), form, &choices);
            let phrase = parts[2 * first..2 * (first + len) - 1].concat();
            phrases.push((if choices[0] % 2 == 0 { phrase.to_uppercase() } else { phrase }, line.clone()));
            blocks.push(vec![Entry { label: None, metadata: Vec::new(), line, repetitions }; repetitions]);
        }
        let (new, sealed) = (Stored::new(&blocks, 0), Stored::new(&blocks, BLOCKS as u32));
        for (phrase, line) in &phrases {
            let (found, blocks_read) = sealed.search(phrase);
            prop_assert!(found.contains(line), "{phrase:?} in {line}");
            prop_assert_eq!(found, new.search(phrase).0, "{:?}", phrase);
            read += blocks_read;
        }
        prop_assert!(read < (BLOCKS * BLOCKS / 2) as u64, "{read} blocks");
        Ok(())
    });
    run.unwrap_or_else(|error| {
        panic!("{}", error.to_string().split("minimal failing input").next().unwrap_or_default())
    });
}

#[test]
fn ids_and_phrases_skip_blocks_although_they_may_be_escaped() {
    let line = |n: u8| {
        let word = char::from(b'a' + n).to_string().repeat(4);
        format!("order {n:02}c0ffee4711 of {word} from 10.1.{n}.77 item 9{n:06} is 6d59fce7-4cc1-a593-3e1f5c4e9a{n:02}")
    };
    let block = |n| vec![Entry { label: None, metadata: Vec::new(), line: line(n), repetitions: 10 }; 10];
    let stored = Stored::new(&Vec::from_iter((0..20).map(block)), 20);
    for phrase in ["hhhh", "of HHHH from", "order 07c0ffee4711", "10.1.7.77", "item 9000007 is", "a593-3e1f5c4e9a07"] {
        let (found, read) = stored.search(phrase);
        assert!(found == BTreeSet::from([line(7)]) && read <= 3, "{phrase}: {read} blocks");
    }
}

#[test]
fn blocks_with_escaped_letters_are_read_only_for_their_own_words() {
    let entry = |line: &str, value: &str, repetitions| {
        let metadata = vec![("url", value.to_owned())];
        vec![Entry { label: None, metadata, line: line.to_owned(), repetitions }; repetitions]
    };
    let mut blocks = vec![entry("GET /%65tc?q=a%20b", "/%2e", 10); 20];
    blocks.extend([entry("GET /%72edis", "/", 10), entry("in metadata", "/r%65dis", 10)]);
    blocks.push([entry("GET /", "/", 1), entry("many %52EDIS", "/", 200)].concat());
    let (new, sealed) = (Stored::new(&blocks, 0), Stored::new(&blocks, blocks.len() as u32));
    let (found, read) = sealed.search("redis");
    assert_eq!(Vec::from_iter(&found), ["GET /%72edis", "in metadata", "many %52EDIS"]);
    assert!(found == new.search("redis").0 && read <= 5, "{read} blocks");
}

impl Stored {
    /// Returns the lines that have a phrase, and the number of blocks that the scan has read.
    fn search(&self, phrase: &str) -> (BTreeSet<String>, u64) {
        let params = QueryParams::range(self.segment.window.start(), self.segment.window.end(), Default::default());
        let query = parse(&format!("{{app=\"a\"}} |* `{phrase}`")).expect(phrase);
        let plan = plan(&query, &params).expect(phrase);
        let part = plan.part().expect("the query reads lines");
        let (scan, interrupt, segments) = (part.scan().expect(phrase), Interrupt::default(), [self.segment]);
        let request = ScanRequest {
            condition: Some(scan.condition()),
            tests: &scan.line_tests(&interrupt),
            ..ScanRequest::new("t", part.range(), &segments)
        };
        let mut lines = BTreeSet::new();
        let outcome = self.store.scan(&request, &mut |scanned| {
            let rows = 0..scanned.rows.timestamps.len();
            lines.extend(rows.map(|row| String::from_utf8_lossy(scanned.rows.line(row)).into_owned()));
            ControlFlow::Continue(())
        });
        (lines, outcome.expect("a scan").blocks_read)
    }
}

/// Returns a line with a text in one of [`FORMS`]. `choices` decide about the optional escapes.
fn escaped(text: &str, form: u8, choices: &[u8]) -> String {
    let each = |text: &str, write: &dyn Fn(char, u8) -> String| -> String {
        text.chars().zip(choices.iter().cycle()).map(|(letter, choice)| write(letter, *choice)).collect()
    };
    // The keys of addresses and of UUIDs need their dots and dashes.
    let kept = if text.contains("10.1.") || text.contains("6d59") { ".-_" } else { "" };
    let url = |letter: char, choice: u8| match letter {
        _ if letter.is_ascii_alphanumeric() || kept.contains(letter) => letter.to_string(),
        '/' | ':' | '@' | '.' | '-' | '_' | '=' if choice.is_multiple_of(2) => letter.to_string(),
        _ => bytes(letter, "%", choice),
    };
    let form_field = |letter, choice| if letter == ' ' { "+".to_owned() } else { url(letter, choice) };
    let letters =
        |letter, choice: u8| if choice % 7 < 2 { bytes(letter, "%", choice) } else { form_field(letter, choice) };
    let signs =
        |letter: char, choice| if letter.is_ascii_alphanumeric() { letter.into() } else { json(letter, choice) };
    let nginx = |letter: char, choice| match letter {
        ' ' | '!' | '#'..='~' => letter.to_string(),
        _ => bytes(letter, r"\x", choice),
    };
    match form {
        0 => format!(r#"{{"m":"{}"}}"#, each(text, &json)),
        1 => format!(r#"{{"m":"{}"}}"#, each(text, &signs)),
        2 => serde_json::json!({ "log": escaped(text, choices[1] % 2, choices) }).to_string(),
        3 => {
            format!("sent {}", each(text, &|it, choice| if kept.contains(it) { it.into() } else { signs(it, choice) }))
        }
        4 => format!("GET /?q={} 200", each(text, &url)),
        5 => format!("GET /?q={} 200", each(text, &form_field)),
        6 => format!("GET /?next={} 200", each(text, &url).replace('%', "%25")),
        7 => format!(r#"{{"url":"{}"}}"#, each(&each(text, &form_field), &signs)),
        8 => format!("GET /?q={} 200", each(text, &letters)),
        9 => format!("GET /?next={} 200", each(text, &letters).replace('%', "%25")),
        10 => format!(r#"{{"url":"{}"}}"#, each(&each(text, &letters), &json)),
        _ => format!(r#"- - "{}" 200"#, each(text, &nginx)),
    }
}

fn json(letter: char, choice: u8) -> String {
    let unit = |unit: &u16| if choice.is_multiple_of(2) { format!(r"\u{unit:04x}") } else { format!(r"\u{unit:04X}") };
    let usual = serde_json::json!(letter).to_string();
    match choice % 5 {
        0 | 1 => letter.encode_utf16(&mut [0; 2]).iter().map(unit).collect(),
        2 if letter == '/' => r"\/".to_owned(),
        _ => usual[1..usual.len() - 1].to_owned(),
    }
}

fn bytes(letter: char, sign: &str, choice: u8) -> String {
    let byte = |byte| if choice.is_multiple_of(3) { format!("{sign}{byte:02x}") } else { format!("{sign}{byte:02X}") };
    letter.to_string().bytes().map(byte).collect()
}

const WORDS: &[&str] = &[
    "redis",
    "Timeout",
    "shop",
    "example",
    "declined",
    "cafe",
    "a",
    "77",
    "1234567",
    "München",
    "ошибка",
    "οδος",
    "连接",
    "4bf92f3577b34da6",
    "10.1.7.77",
    "6d59fce7-4cc1-4933-a593-3e1f5c4e9af9",
];
const SEPARATORS: &[&str] = &[
    " ", " ", " ", "=", "+", "@", "/", "\"", "<", "'", "&", ":", "-", ".", "_", ", ", "[", "\n", "\t", "\u{8}",
    "\u{c}", "\u{a0}", "—", "失", "🔥",
];
const FORMS: u8 = 12;
const BLOCKS: usize = 40;
