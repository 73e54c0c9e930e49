//! Property tests of tables: lines with optional, repeated and rare keys in any order, and with odd values.

use std::sync::Arc;

use logmesh_base::record::put_metadata;
use logmesh_base::rows::{Detached, LineNeed, Need, Shorten, Syntax, Value, ValueNeed, ValueReader, ValueUse};
use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};

use super::{Form, walk};
use crate::tests::{encode, open};
use crate::{CellCount, CountReader, Encoder, RowSet, Rows};

/// Returns lists of lines in which keys repeat often enough to get fields.
pub(crate) fn lines() -> impl Strategy<Value = Vec<Vec<u8>>> {
    (any::<u64>(), 8usize..150).prop_map(|(seed, count)| Source::new(seed).lines(count))
}

/// Makes lines from a seed.
pub(crate) struct Source {
    state: u64,
    /// One in this many choices deviates from the usual line.
    calm: u64,
    /// Determines the kind of each key's values.
    kinds: u64,
}

impl Source {
    pub(crate) fn new(seed: u64) -> Self {
        let mut source = Self { state: seed, calm: 0, kinds: 0 };
        (source.calm, source.kinds) = ([3, 10, 50, u64::MAX][source.below(4) as usize], source.below(1 << 32));
        source
    }

    pub(crate) fn lines(&mut self, count: usize) -> Vec<Vec<u8>> {
        let usual = self.below(3);
        let line = |_| match if self.deviates() { self.below(4) } else { usual } {
            0 | 1 => format!("{}{}{}", self.space(""), self.object(0), self.space("")),
            2 => self.logfmt(),
            _ => format!("user {} said {}", self.below(100), self.value(1).0),
        };
        (0..count).map(line).map(String::into_bytes).collect()
    }

    /// Returns metadata with the same variety as lines.
    pub(crate) fn metadata(&mut self) -> Vec<u8> {
        let mut out = Vec::new();
        for (key, kind) in self.keys(0) {
            put_metadata(&mut out, &key, &self.value(kind).0.repeat(if self.deviates() { 9 } else { 1 }));
        }
        out
    }

    /// SplitMix64.
    fn below(&mut self, end: u64) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ self.state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) % end
    }

    fn pick(&mut self, texts: &[&'static str]) -> &'static str {
        texts[self.below(texts.len() as u64) as usize]
    }

    fn deviates(&mut self) -> bool {
        self.below(self.calm) == 0
    }

    fn space(&mut self, usual: &'static str) -> &'static str {
        if self.deviates() && self.below(3) == 0 { self.pick(&[" ", "  ", "\n", "\t "]) } else { usual }
    }

    /// Returns keys, each with the kind of its values.
    fn keys(&mut self, depth: u64) -> Vec<(String, u64)> {
        let mut keys = Vec::new();
        for (at, key) in (0..).zip(["a", "b", "ab", "level", "o"]).skip(depth as usize) {
            let kind = if self.deviates() { self.below(KINDS) } else { (self.kinds >> (4 * at + depth)) % KINDS };
            match self.deviates().then(|| self.below(6)) {
                Some(0) => keys.extend([(key.to_owned(), kind), (key.to_owned(), kind)]),
                Some(1) => keys.push((format!("{key}{}", self.below(1000)), kind)),
                Some(2) => keys.push((self.pick(&["\\u0061", "é", "b.c", "a\\/"]).to_owned(), kind)),
                Some(_) => {}
                None => keys.push((key.to_owned(), kind)),
            }
        }
        if self.deviates() {
            keys.sort_by_cached_key(|_| self.below(9));
        }
        keys
    }

    fn object(&mut self, depth: u64) -> String {
        let mut out = format!("{{{}", self.space(""));
        for (at, (key, kind)) in self.keys(depth).into_iter().enumerate() {
            let value = match self.value(kind) {
                _ if depth < 3 && (key == "o" || kind == 0 && key == "b") => self.object(depth + 1),
                (text, true) => format!("\"{text}\""),
                (text, false) => text,
            };
            let comma = if at == 0 { "" } else { "," };
            out += &format!("{comma}{}\"{key}\":{}{value}{}", self.space(""), self.space(""), self.space(""));
        }
        out + "}"
    }

    fn logfmt(&mut self) -> String {
        let mut out = self.space("").to_owned();
        for (at, (key, kind)) in self.keys(0).into_iter().enumerate() {
            let value = match self.value(kind) {
                _ if self.deviates() => self.pick(&["", "=", "=\"\"", "=-", "=/a?b=c"]).to_owned(),
                (text, _) if text.contains([' ', '"']) => {
                    format!("=\"{}\"", text.replace('"', "'").replace("\\'", "\\\""))
                }
                (text, _) => format!("={text}"),
            };
            out += &format!("{}{key}{value}", self.space(if at == 0 { "" } else { " " }));
        }
        out + self.space("")
    }

    /// Returns a value, and whether JSON has it in quotes.
    fn value(&mut self, kind: u64) -> (String, bool) {
        let words = ["cart", "lease", "a", "b", "quote", "x=1", "é", "\\\"", "a\\\\", "},{"];
        let number = self.below(1 << 40);
        match kind {
            0 | 1 if self.deviates() => {
                (self.pick(&["1e5", "-0", "-0.0", "123456789012345678901", "1.50"]).to_owned(), false)
            }
            0 => ((number % 600).to_string(), false),
            1 => (format!("{}.{}", number % 50, number % 199), false),
            2 => (self.pick(&["true", "false", "null", "{}", "[]", "[1, {\"a\":2}]"]).to_owned(), false),
            3 | 4 if self.deviates() => (self.pick(&["-", "", "007"]).to_owned(), true),
            3 => (format!("u{}", number % 100_000), true),
            4 => (format!("{number:010x}"), true),
            5 => (format!("{:08x}-{:04x}-4{:03x}", number >> 8, number % (1 << 16), number % (1 << 12)), true),
            6 => (format!("{} {} {}", self.pick(&words), self.pick(&words), number % 7), true),
            7 => (format!("2026-12-25T20:43:{:02}.{:03}Z", number % 60, number % 1000), true),
            8 => (format!("/{}/{}", self.pick(&words[..7]), self.pick(&words[..7])), true),
            _ => (self.pick(&words).to_owned(), true),
        }
    }
}

/// Needs the values whose last key is `a`, `b`, `b.c` or `level`. All but those of `level` have one label.
#[derive(Debug)]
pub(crate) struct Query {
    needs: [ValueNeed; 2],
    words: Vec<Vec<u8>>,
    /// Whether only `level` in the outermost object is needed.
    is_narrow: bool,
}

/// The label, the path, the form and the text of a value.
type Found = (usize, Vec<Vec<u8>>, Form, Vec<u8>);

/// Tells whether a plain value is this text. Other values have no class.
#[derive(Debug)]
struct IsEqual(Vec<u8>);

impl Query {
    pub(crate) fn new(is_narrow: bool) -> Self {
        let (reader, key, sample) = (Arc::new(IsEqual(Vec::new())), None, None);
        let need = ValueNeed { label: 0, tested: ValueUse::Text, key, sample, is_plain_sample: false, reader };
        let words = ["a", "b", "level"].map(Vec::from).to_vec();
        Self { needs: [ValueNeed { label: 1, ..need.clone() }, need], words, is_narrow }
    }

    /// Returns the needed values of a line or of metadata with their paths, sorted by label only.
    fn values(&self, syntax: Syntax, text: &[u8]) -> Vec<Found> {
        let (mut members, mut text, mut found) = (Vec::new(), text.to_vec(), Vec::new());
        if syntax == Syntax::Logfmt {
            text = text.trim_ascii_start().to_vec();
        }
        if syntax == Syntax::Json {
            walk::line(&text, 0, &mut members).unwrap();
        } else {
            walk::rest(syntax, &mut text, &mut members).unwrap();
        }
        let mut path = Vec::new();
        for member in &members {
            path.truncate(member.depth.into());
            path.push(walk::key(syntax, member.lead(&text)));
            if let (Need::Value(need), false) =
                (self.field(syntax, &path), [Form::Object, Form::Malformed].contains(&member.form))
            {
                let value = text[member.value as usize..member.end as usize].to_vec();
                found.push((need.label, path.iter().map(|key| key.to_vec()).collect(), member.form, value));
            }
        }
        found.sort_by_key(|(label, ..)| *label);
        found
    }
}

impl Shorten for Query {
    fn lines(&self, _: Syntax) -> Option<LineNeed> {
        Some(LineNeed { values_max: 512, has_hidden_fields: false, skips_malformed: true })
    }

    fn field(&self, syntax: Syntax, path: &[&[u8]]) -> Need<'_> {
        match path {
            [b"level"] => Need::Value(&self.needs[0]),
            [.., b"a" | b"b" | b"b.c"] if !self.is_narrow => Need::Value(&self.needs[1]),
            [.., b"\\u0061"] if !self.is_narrow && syntax == Syntax::Json => Need::Value(&self.needs[1]),
            _ => Need::Nothing,
        }
    }

    fn words(&self) -> Option<&[Vec<u8>]> {
        Some(&self.words)
    }
}

impl ValueReader for IsEqual {
    fn class(&self, value: Value<'_>) -> Option<u64> {
        value.is_plain().then_some(u64::from(value.text == self.0))
    }

    fn sample(&self, _: Value<'_>) -> Option<f64> {
        None
    }
}

/// Returns the rows that `mask` selects. It selects all if it is even.
fn selection(mask: u64, count: usize) -> RowSet {
    if mask.is_multiple_of(2) { RowSet::All } else { RowSet::All.filter(count, |row| mask >> (row % 64) & 1 == 1) }
}

fn syntax_of(line: &[u8]) -> Option<Syntax> {
    walk::line(line, 0, &mut Vec::new())
}

proptest! {
    #[test]
    fn excerpts_have_the_needed_values_of_their_lines(lines in lines(), mask: u64, is_narrow: bool) {
        let (encoded, query, rows) = (encode(&lines), Query::new(is_narrow), selection(mask, lines.len()));
        let excerpts = open(&encoded.bytes, lines.len()).unwrap().excerpts(&rows, &query, &mut Detached::default()).unwrap();
        prop_assert_eq!(excerpts.at.len(), rows.len(lines.len()));
        for (row, at) in rows.iter(lines.len()).zip(&excerpts.at) {
            let (line, excerpt) = (&lines[row], excerpts.get(*at as usize));
            match syntax_of(line) {
                Some(syntax) => prop_assert_eq!(query.values(syntax, excerpt), query.values(syntax, line)),
                None => prop_assert_eq!(excerpt, line),
            }
        }
    }

    #[test]
    fn a_reduced_value_has_the_class_and_the_key_of_its_row(
        seed: u64, kind in 0..KINDS, repeats in 1usize..5, mask: u64, wanted: usize, is_key: bool,
    ) {
        let mut source = Source::new(seed);
        let value = |_| if source.deviates() { source.value(9) } else { source.value(kind) };
        let values = Vec::from_iter((0..if seed.is_multiple_of(16) { 2400 / repeats } else { 70 }).map(value));
        let values = Vec::from_iter(values.iter().cycle().take(repeats * values.len()));
        let line = |(text, is_quoted): &&(String, bool)| format!("{{\"level\":{0}{text}{0}}}", if *is_quoted { "\"" } else { "" });
        let lines = Vec::from_iter(values.iter().map(line).map(String::into_bytes));
        let (mut query, wanted) = (Query::new(true), values[wanted % values.len()].0.clone());
        let (reader, tested) = (Arc::new(IsEqual(wanted.clone().into())), ValueUse::Equality(vec![wanted]));
        query.needs[0] = ValueNeed { reader: reader.clone(), tested, key: is_key.then_some(0), ..query.needs[0].clone() };
        let (encoded, rows, mut detached) = (encode(&lines), selection(mask, lines.len()), Detached::default());
        let excerpts = open(&encoded.bytes, lines.len()).unwrap().excerpts(&rows, &query, &mut detached).unwrap();
        for (place, row) in rows.iter(lines.len()).enumerate().filter(|(_, row)| syntax_of(&lines[*row]).is_some()) {
            let (_, _, form, text) = query.values(Syntax::Json, excerpts.get(excerpts.at[place] as usize)).remove(0);
            let found = Value { text: &text[..text.len() - form.end().len()], is_quoted: form == Form::Quoted };
            let stored = Value { text: values[row].0.as_bytes(), is_quoted: values[row].1 };
            prop_assert_eq!(reader.class(found), reader.class(stored));
            let key = detached.keys.first().and_then(|keys| Some(keys.get(keys.code(place)? as usize)));
            prop_assert!(!is_key && stored.is_plain() || key.unwrap_or(found.text) == stored.text);
        }
    }

    #[test]
    fn metadata_comes_back_whole_and_shortened(seed: u64, count in 60usize..140, mask: u64, is_narrow: bool) {
        let mut source = Source::new(seed);
        let all = Vec::from_iter((0..count).map(|row| if row % 17 == 3 { Vec::new() } else { source.metadata() }));
        let (metadata, at) = (Vec::from_iter(all.iter().map(Vec::as_slice)), Vec::from_iter(0..count as u32));
        let (ends, timestamps) = (&vec![0; count], &vec![0; count]);
        let input = Rows { text: b"", ends, timestamps, stream_starts: &[0], metadata: &metadata, metadata_at: &at };
        let encoded = Encoder::new().unwrap().encode(&input).unwrap();
        let (block, query, rows) = (open(&encoded.bytes, count).unwrap(), Query::new(is_narrow), selection(mask, count));
        let (whole, short) = (block.metadata_of(&rows).unwrap(), block.short_metadata(&rows, &query, &mut Detached::default()).unwrap());
        for (place, row) in rows.iter(count).enumerate() {
            prop_assert_eq!(&whole.distinct[whole.at[place] as usize], &all[row]);
            let short = short.at.get(place).map_or(&[][..], |at| short.get(*at as usize));
            prop_assert_eq!(query.values(Syntax::Metadata, short), query.values(Syntax::Metadata, &all[row]));
        }
    }

    #[test]
    fn complete_value_counts_agree_with_the_lines(seed: u64, mask: u64) {
        let (mut source, query) = (Source::new(seed), Query::new(true));
        let padding = format!("{{\"pad\":\"{}\"", "x".repeat(4000));
        let padded = |object: String| format!("{padding}{}{}", if object.contains('"') { "," } else { "" }, &object[1..]);
        let lines = Vec::from_iter((0..60).map(|_| padded(source.object(2)).into_bytes()));
        let (encoded, rows) = (encode(&lines), selection(mask, lines.len()));
        let (counts, mut counted) = (open(&encoded.bytes, lines.len()).unwrap().value_counts(&rows, &vec![0; rows.len(lines.len())]).unwrap(), Vec::new());
        let visit = |excerpt: &[u8], counts: &[CellCount]| {
            counted.extend(counts.iter().flat_map(|count| 0..count.count).map(|_| format!("{:?}", query.values(Syntax::Json, excerpt))));
        };
        CountReader::new(&query).read(&counts, visit).unwrap();
        let mut expected = Vec::from_iter(rows.iter(lines.len()).map(|row| &lines[row]).filter(|line| syntax_of(line).is_some()).map(|line| format!("{:?}", query.values(Syntax::Json, line))));
        expected.sort();
        counted.sort();
        prop_assert!(counted.len() < expected.len() || counted == expected, "{counted:?} {expected:?}");
    }
}

/// Returns lines with ten optional keys, of which a quarter are in another order. Each has a key that is an id.
fn application(count: u64) -> Vec<Vec<u8>> {
    let mut source = Source::new(1);
    let line = |row: u64| {
        let optional =
            (0..10u64).filter(|key| row >> key & 1 == 1).map(|key| format!("\"k{key}\":{}", source.below(1 << 60)));
        let mut members = Vec::from_iter(optional);
        members.push(format!("\"level\":{}", ["\"info\"", "\"warn\"", "null"][row as usize % 3]));
        members.sort_by_cached_key(|_| source.below(if row.is_multiple_of(4) { 99 } else { 1 }));
        members.extend(row.is_multiple_of(8).then(|| format!("\"{row}\":1")));
        format!("{{{}}}", members.join(",")).into_bytes()
    };
    (0..count).map(line).collect()
}

#[test]
fn one_field_of_lines_with_any_keys_is_read_alone() {
    let lines = application(4000);
    let mut bytes = encode(&lines).bytes;
    // The largest frames come last. They belong to the numbers.
    let len = bytes.len();
    bytes[len / 4..].fill(0);
    let block = open(&bytes, lines.len()).unwrap();
    assert_eq!(block.excerpts(&RowSet::All, &Query::new(true), &mut Detached::default()).unwrap().ends.len(), 3);
    assert!(block.lines(&RowSet::All).is_err());
}

#[test]
fn ids_are_not_read_because_the_key_of_their_object_contains_a_needed_one() {
    let mut source = Source::new(2);
    let line = |_| format!("{{\"level\":1,\"levels\":{{\"{}\":1}}}}", source.below(1 << 60)).into_bytes();
    let lines = Vec::from_iter((0..4000).map(line));
    let mut bytes = encode(&lines).bytes;
    *bytes.last_mut().unwrap() ^= 1;
    let block = open(&bytes, lines.len()).unwrap();
    assert!(block.excerpts(&RowSet::All, &Query::new(true), &mut Detached::default()).is_ok());
    assert!(block.lines(&RowSet::All).is_err());
}

#[test]
fn lines_with_any_keys_have_value_counts() {
    let (lines, mut found) = (application(3000), Vec::new());
    let counts = open(&encode(&lines).bytes, lines.len()).unwrap().value_counts(&RowSet::All, &[0; 3000]).unwrap();
    let visit =
        |excerpt: &[u8], counts: &[CellCount]| found.extend(counts.iter().map(|count| (excerpt.to_vec(), count.count)));
    CountReader::new(&Query::new(true)).read(&counts, visit).unwrap();
    found.sort();
    assert_eq!(
        found,
        ["\"info\"", "\"warn\"", "null"].map(|level| (format!("{{\"level\":{level}}}").into_bytes(), 1000))
    );
}

#[test]
fn only_rows_in_another_order_store_their_order() {
    let lines = application(4000);
    let encoded = encode(&lines);
    let block = open(&encoded.bytes, lines.len()).unwrap();
    let table = block.directory.lines.shapes[0].table().unwrap();
    assert!((800..=1000).contains(&table.orders.count), "{}", table.orders.count);
    assert_eq!(table.joints.count, 0);
}

/// Number of kinds of values.
const KINDS: u64 = 10;
