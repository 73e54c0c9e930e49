//! Compares the counts of words and fields that extents have stored, and the index of short ids, with a scan of plain lines.

use std::cell::Cell;

use proptest::test_runner::TestRng;

use super::*;

#[test]
fn stored_counts_and_short_ids_equal_a_scan_of_plain_lines() {
    check(&Settings { block_bytes: 64 << 10, ..Settings::default() }, store_all);
}

#[test]
fn merged_counts_equal_a_scan_of_plain_lines() {
    let settings = Settings { block_bytes: 16 << 10, index_streams_min: 1, ..Settings::default() };
    check(&settings, |store, segment, records, _, layout| {
        for (seq, some) in (0..).zip(records.chunks(records.len().div_ceil(usize::from(layout / 2 + 3)))) {
            append(store, (segment, seq), some);
            store.seal(segment, seq..seq + 1).unwrap();
        }
        while store.summarize(Duration::ZERO).unwrap() || store.index(Duration::ZERO).unwrap() {}
    });
}

fn check(settings: &Settings, store_all: impl Fn(&Store, &SegmentId, &[Record], [Index; 2], u8)) {
    let counted = Cell::new(0);
    let cases = if std::env::var_os("PROPTEST_CASES").is_some() { Config::default().cases } else { CASES };
    let case = (Just(()).prop_perturb(|(), random| Choices(random).case()), any::<[Index; 2]>(), 0..12_u8);
    let run = TestRunner::new(Config::with_cases(cases)).run(&case, |((records, queries), cuts, layout)| {
        let ((_directory, store), segment) = (open_with(settings.clone()), segment(0));
        store_all(&store, &segment, &records, cuts, layout);
        let rows = plain_rows(&records);
        for (query, params) in queries {
            let plan = plan(&parse(&query).unwrap_or_else(|error| panic!("{query}: {error}")), &params).unwrap();
            let scanned = scan_store(&store, segment, &plan).unwrap();
            counted.set(counted.get() + u32::from(scanned.report.unwrap().scan.blocks_counted > 0));
            let Outcome::Partial(stored) = scanned.outcome else { panic!("a part has a partial result") };
            prop_assert_eq!(result(&plan, Some(stored)), result(&plan, over_rows(&rows, &plan)), "{}", query);
        }
        Ok(())
    });
    run.unwrap_or_else(|error| panic!("{error}"));
    assert!(counted.get() > cases * QUERIES / 16, "only {} queries have used the counts", counted.get());
}

struct Choices(TestRng);

impl Choices {
    fn below(&mut self, end: usize) -> usize {
        proptest::prelude::Rng::next_u64(&mut self.0) as usize % end
    }

    fn pick<'a>(&mut self, texts: &[&'a str]) -> &'a str {
        texts[self.below(texts.len())]
    }

    /// Returns a text with `@` for numbers and `^` for ids.
    fn form(&mut self) -> String {
        let len = 1 + self.below(6);
        (0..len).map(|_| [self.pick(PIECES), self.pick(JOINTS)].concat()).collect()
    }

    fn fill(&mut self, form: &str, alphabet: &[u8]) -> String {
        let fill = |letter| match letter {
            '@' => (self.below(1 << 30) >> self.below(30)).to_string(),
            '^' => {
                (0..[5, 8, 11, 17][self.below(4)]).map(|_| char::from(alphabet[self.below(alphabet.len())])).collect()
            }
            _ => letter.to_string(),
        };
        form.chars().map(fill).collect()
    }

    fn case(&mut self) -> (Vec<Record>, Vec<(String, QueryParams)>) {
        let forms = Vec::from_iter((0..1 + self.below(12)).map(|_| (self.form(), self.form(), self.pick(LINES))));
        let (alphabet, gap_millis) = (self.pick(ALPHABETS).as_bytes(), [10, 50, 500][self.below(3)]);
        let records = Vec::from_iter((0..20 + self.below(300) as u64).map(|nth| {
            let (text, value, line) = &forms[self.below(forms.len())];
            let (mut metadata, status) = (Vec::new(), self.pick(&["200", "200", "404", "503"]));
            put_metadata(&mut metadata, "detected_level", self.pick(&["info", "info", "error"]));
            if value.len() % 3 == 0 {
                put_metadata(&mut metadata, "note", &self.fill(value, alphabet));
            }
            let text = self.fill(text, alphabet);
            let line = line.replace("STATUS", status).replace("JSON", &serde_json::to_string(&text).unwrap());
            let time = segment(0).window.start().saturating_add(Duration::from_millis(gap_millis * nth));
            Record { stream: self.below(STREAMS.into()) as u8, time, metadata, line: line.replace("TEXT", &text) }
        }));
        let queries = (0..QUERIES).map(|_| self.query(&records)).collect();
        (records, queries)
    }

    /// Returns a word of the vocabulary, or a part of a line with or without its escapes.
    fn text(&mut self, records: &[Record]) -> String {
        let line = &records[self.below(records.len())].line;
        let mut layers = logmesh_protocol::reading::Layers::new(line.as_bytes());
        (0..self.below(3)).for_each(|_| _ = layers.peel());
        let text = layers.as_str();
        let words = Vec::from_iter(text.split(|it: char| !it.is_alphanumeric()).filter(|word| !word.is_empty()));
        let start = text.floor_char_boundary(self.below(text.len() + 1));
        let found = match self.below(4) {
            0 if !words.is_empty() => self.pick(&words),
            1 => &text[start..text.floor_char_boundary(start + 1 + self.below(12))],
            2 => text[start..].split(|it: char| it.is_ascii_digit()).find(|part| !part.is_empty()).unwrap_or("a"),
            _ => self.pick(WORDS),
        };
        if found.trim().is_empty() { "dead".to_owned() } else { found.replace(['`', '*'], "") }
    }

    fn filter(&mut self, records: &[Record]) -> String {
        let (one, other) = (self.text(records), self.text(records));
        let filter = self.pick(FILTERS).replace("REGEX", &regex::escape(&one)).replace("VALUE", &one);
        filter.replace("ONE", &one).replace("OTHER", &other)
    }

    fn query(&mut self, records: &[Record]) -> (String, QueryParams) {
        let (start, step) =
            (segment(0).window.start(), Duration::from_millis([700, 1_000, 5_000, 30_000, 200_000][self.below(5)]));
        let shift = Duration::from_nanos([0, 0, 1, 999_999_999][self.below(4)]);
        let filters = String::from_iter((0..1 + self.below(5) / 4).map(|_| self.filter(records)));
        let log = format!("{}{filters}", self.pick(&[r#"{zone="7"}"#, r#"{app="app-1"}"#]));
        let by = self.pick(&["", "app", "detected_level", "app, detected_level", "note", "status"]);
        let query = format!("sum by ({by}) (count_over_time({log} [{}ms]))", step.as_millis());
        (query, QueryParams::range(start.saturating_add(shift), start.saturating_add(Duration::from_secs(400)), step))
    }
}

/// Random cases, unless `PROPTEST_CASES` is set.
const CASES: u32 = 48;
const QUERIES: u32 = 40;
const ALPHABETS: &[&str] = &["0123456789abcdef", "01ade", "019adefimrsxADE"];
const WORDS: &[&str] =
    &["dead", "add", "error", "redis", "time", "face", "de", "mdead", "münchen", "ss", "ß", "İ", "a-"];
const PIECES: &[&str] =
    &["@", "@", "^", "^", "dead", "Error", "redis", "timeout", "add", "münchen", "user-@", "@.@", "@ms", "u@", "k=^"];
const JOINTS: &[&str] = &[
    " ",
    " ",
    " ",
    " ",
    "",
    "",
    "-",
    ":",
    "[",
    ";",
    "+",
    "#",
    "%",
    "\\",
    "\"",
    "%20",
    "%2520",
    "%61",
    "%2D",
    "%64e",
    "\\n",
    "\\u003d",
    "\\u0061",
    "\\x20",
    "#012",
    "\x1b[31m",
    "\x1b[1;32m",
    "#033[0m",
    "%1B%5B1;31m",
    "İ",
    "ı",
    "é",
    "连",
    "\n",
];
const LINES: &[&str] = &[
    "TEXT",
    "TEXT status=STATUS",
    r#"{"msg":JSON,"status":STATUS}"#,
    r#"{"msg":JSON,"status":STATUS}"#,
    "msg=JSON status=STATUS",
];
const FILTERS: &[&str] = &[
    " |* `ONE`",
    " |* `ONE`",
    " |* `ONE`",
    " !* `ONE`",
    " |* `*ONE`",
    " |* `ONE*`",
    " |* `*ONE*`",
    " |* `ONE` or `OTHER`",
    " |* wildcard(`ONE*OTHER`)",
    " |= `ONE`",
    " != `ONE`",
    " |~ `(?i)REGEX`",
    " | fields | k=`VALUE`",
    " | fields | status>=500 | __error__=``",
    " | json | drop __error__, __error_details__",
];
