//! Compares `pattern`, `regexp` and line filters over the shapes of text with the same queries over plain lines. The
//! expressions are derived from the lines, so that they match some and nearly match others.

use proptest::test_runner::TestRng;

use super::*;

#[test]
fn text_queries_over_the_store_equal_queries_over_plain_lines() {
    let directory = TempDir::new().unwrap();
    let settings = Settings { disk_reserve_bytes: 0, ..Settings::default() };
    let store = Store::open(&directory.path().join("store"), settings).unwrap().0;
    let cases = if std::env::var_os("PROPTEST_CASES").is_some() { Config::default().cases } else { CASES };
    let part = std::cell::Cell::new(0);
    let case = Just(()).prop_perturb(|(), random| Choices(random).case());
    let run = TestRunner::new(Config::with_cases(cases)).run(&case, |(records, queries)| {
        let segment = segment(part.replace(part.get() + 1));
        append(&store, (&segment, 0), &records);
        store.seal(&segment, 0..1).unwrap();
        let (rows, end) = (plain_rows(&records), segment.window.start().saturating_add(Duration::from_secs(60)));
        let params =
            QueryParams { limit: 1_000, ..QueryParams::range(segment.window.start(), end, Duration::from_secs(30)) };
        for query in queries {
            let plan = plan(&parse(&query).unwrap_or_else(|error| panic!("{query}: {error}")), &params).unwrap();
            let (stored, plain) = (over_store(&store, segment, &plan), over_rows(&rows, &plan));
            prop_assert_eq!(result(&plan, stored), result(&plan, plain), "{}", query);
        }
        Ok(())
    });
    run.unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn a_filter_for_a_captured_address_also_finds_it_in_labels_and_metadata() {
    let (start, address) = (segment(0).window.start(), "10.0.201.117");
    let params = QueryParams::range(start, start.saturating_add(Duration::from_secs(60)), Duration::from_secs(60));
    let (_directory, store) = open_store(64 << 10);
    for (part, (label, metadata)) in (0..).zip([("other", "other"), ("client", "other"), ("other", "client")]) {
        let mut records = Vec::from_iter((0..200).map(|nth| Record {
            stream: 0,
            time: start.saturating_add(Duration::from_millis(1 + nth)),
            metadata: Vec::new(),
            line: format!("10.0.201.{} GET /{nth} from 10.0.201.{}", 100 + nth % 50, 110 + nth % 9),
        }));
        put_metadata(&mut records[1].metadata, metadata, address);
        let (labels, mut writer) =
            (Labels::new([("zone".into(), "7".into()), (label.into(), address.into())]), ChunkWriter::new());
        let stream = writer.stream(&labels.to_bytes());
        records.iter().for_each(|record| writer.push(stream, record.time, &record.metadata, &record.line));
        commit(&store, (&segment(part), 0), writer);
        store.seal(&segment(part), 0..1).unwrap();
        let rows = Rows { streams: vec![StreamRows { labels: labels.into(), rows: 0..200 }], ..plain_rows(&records) };
        for parser in ["pattern `<client> <_>`", r"regexp `^(?P<client>\S+)`"] {
            let log = format!(r#"{{zone="7"}} | {parser} | client="{address}""#);
            for query in [format!("sum(count_over_time({log} [1m]))"), log] {
                let plan = plan(&parse(&query).unwrap(), &params).unwrap();
                let plain = result(&plan, over_rows(&rows, &plan));
                assert!(plain.as_ref().unwrap().contains("labels"), "{query}");
                assert_eq!(result(&plan, over_store(&store, segment(part), &plan)), plain, "{query}, case {part}");
            }
        }
    }
}

/// Makes random choices.
struct Choices(TestRng);

impl Choices {
    fn below(&mut self, end: usize) -> usize {
        proptest::prelude::Rng::next_u32(&mut self.0) as usize % end
    }

    fn pick<'a>(&mut self, texts: &[&'a str]) -> &'a str {
        texts[self.below(texts.len())]
    }

    /// Returns records in a few forms, and queries about them.
    fn case(&mut self) -> (Vec<Record>, Vec<String>) {
        let form = |_| (self.pick(TEXT_FORMS), std::array::from_fn::<_, 6, _>(|_| self.below(VALUE_KINDS)));
        let forms: Vec<_> = (0..3).map(form).collect();
        let count = [30, 300, 1_200][self.below(3)];
        let record = |nth: u64| {
            let (form, kinds) = forms[self.below(3).min(self.below(3))];
            let mut constants = form.split('@');
            let first = constants.next().unwrap().to_owned();
            let line = constants.zip(kinds).fold(first, |line, (after, kind)| line + &self.value(kind) + after);
            let time = segment(0).window.start().saturating_add(Duration::from_millis(1 + 40 * nth));
            Record { stream: self.below(STREAMS.into()) as u8, time, metadata: Vec::new(), line }
        };
        let records: Vec<Record> = (0..count).map(record).collect();
        let query = |_| {
            let line = &records[self.below(records.len())].line;
            self.query(line)
        };
        let queries = (0..QUERIES).map(query).collect();
        (records, queries)
    }

    /// Returns a value. Each kind leads to another type of column.
    fn value(&mut self, kind: usize) -> String {
        let number = self.below(1 << 20) >> self.below(20);
        match kind {
            0 => number.to_string(),
            1 => format!("{:04}", number % 10_000),
            2 => format!("{number}ms"),
            3 => format!("{}.{}", number as i64 / 8 - 3, number % 8 * 25),
            4 => format!("{:08x}", self.below(usize::MAX)),
            5 => self.pick(&["200", "200", "404", "503", "7"]).to_owned(),
            6 => format!("10.{}.{}.{}", number % 3, number % 12, number % 300),
            7 => format!("{}{number}", self.pick(&["id", "é", "from", "ſ"])),
            8 => self.pick(&["GET", "POST", "", "a b", "C:\\new", "日本語", "x\ny"]).to_owned(),
            9 => format!("{} /{}/{number}?q={}", self.pick(&["GET", "PUT"]), self.pick(&["a", "é"]), self.value(4)),
            10 => (0..self.below(12)).map(|_| self.pick(&["a", "b", "é", "-", "\\", "1"])).collect(),
            _ => "42".to_owned(),
        }
    }

    fn query(&mut self, line: &str) -> String {
        let mut words: Vec<&str> = Vec::new();
        for word in line.split_inclusive(|letter: char| !letter.is_alphanumeric()) {
            let end = word.trim_end_matches(|letter: char| !letter.is_alphanumeric()).len();
            let cut = if self.below(6) == 0 { word.floor_char_boundary(self.below(end + 1)) } else { 0 };
            words.extend([&word[..cut], &word[cut..end], &word[end..]].into_iter().filter(|part| !part.is_empty()));
        }
        let stage = match self.below(8) {
            0..3 => format!("| regexp `{}`", self.regex(&words, true)),
            3..6 => format!("| pattern `{}`", self.pattern(&words, true)),
            6 => format!("{} `{}` | pattern `<a> <b>`", self.pick(&["|>", "!>"]), self.pattern(&words, false)),
            _ => format!("{} `{}` | pattern `<a>`", self.pick(&["|~", "!~"]), self.regex(&words, false)),
        };
        let selector = self.pick(&["{zone=\"7\"}", "{zone=\"7\"}", "{app=\"app-1\"}"]);
        let log = format!("{selector}{} {stage}{}", self.pick(TEXT_FILTERS), self.pick(TEXT_STAGES));
        self.pick(TEXT_AGGREGATIONS).replace("LOG", &log)
    }

    /// Returns a pattern in which some of the words are captures.
    fn pattern(&mut self, mut words: &[&str], has_names: bool) -> String {
        let (mut pattern, mut names) = (String::new(), NAMES.iter());
        while let Some((word, rest)) = words.split_first() {
            words = rest;
            if pattern.ends_with('>') || self.below(2) == 0 {
                pattern.push_str(word);
                continue;
            }
            let name = if has_names && self.below(2) == 0 { names.next() } else { None };
            pattern.extend(["<", name.unwrap_or(&"_"), ">"]);
            words = &words[self.below(4).min(self.below(9)).min(words.len())..];
        }
        if has_names && names.len() == NAMES.len() { pattern + "-<a>" } else { pattern }
    }

    /// Returns an expression for some consecutive words.
    fn regex(&mut self, words: &[&str], has_names: bool) -> String {
        let start = self.below(words.len() + 1).min(self.below(words.len() + 1));
        let atom = |word: &&str| match self.below(3) {
            0 if word.starts_with(char::is_numeric) => self.pick(NUMBER_CLASSES).to_owned(),
            1 if word.starts_with(char::is_alphanumeric) => self.pick(WORD_CLASSES).to_owned(),
            _ => word.chars().map(|letter| format!("\\x{{{:x}}}", u32::from(letter))).collect(),
        };
        let mut atoms: Vec<String> = words[start..].iter().take(1 + start % 3 * 6).map(atom).collect();
        atoms.push(self.pick(&["", "", "$", ".*", r"\b", "(?:[^ ]*) "]).to_owned());
        for name in NAMES.iter().take(if has_names { 1 + self.below(NAMES.len()) } else { 0 }) {
            let (first, more) = (self.below(atoms.len()), self.below(5));
            let group: String = atoms.drain(first..atoms.len().min(first + 1 + more)).collect();
            atoms.insert(first, format!("(?P<{name}>{group}){}", self.pick(&["", "", "", "?"])));
        }
        format!("{}{}", self.pick(&["", "", "", "^", "(?i)", "^.*"]), atoms.concat())
    }
}

/// Random cases, unless `PROPTEST_CASES` is set.
const CASES: u32 = 24;
const QUERIES: usize = 30;
const VALUE_KINDS: usize = 12;
const NAMES: &[&str] = &["a", "b", "app"];
const TEXT_FORMS: &[&str] = &[
    "@ @ sshd[@]: Failed password from @ port @",
    "@ - - [@] \"@\" @ @ \"@\"",
    "\"@\"\"@\" @",
    "@ größe @:@/@ 完了 @",
    "@@-@",
    "@",
    "{\"a\":\"@\",\"n\":7,\"msg\":\"took @ from @\"}",
    "level=info msg=\"@ in @\" id=x@",
];
const NUMBER_CLASSES: &[&str] = &[r"\d+", r"\d{1,3}", r"\d\d", "[0-9.]+", r"[45]\d*", r"\d+?", r"-?\d+(?:\.\d+)?"];
const WORD_CLASSES: &[&str] = &[r"\w+", r"\S+", r"\S*", ".*", ".+?", "[^\"]*", "[0-9a-f]{8}", r"\pL+", "(?:GET|4.)"];
const TEXT_FILTERS: &[&str] = &["", "", "", "", " |= \"1\"", " != \"0 \" |= \" \"", " |= ip(\"10.1.0.0/22\")"];
const TEXT_STAGES: &[&str] = &[
    "",
    "",
    "",
    " | a!=\"\"",
    " | a=\"404\" or b=\"42\"",
    " | a>=300 | __error__=\"\"",
    " | b=~\"[1G].*\"",
    " | a>20ms",
    " | label_format b=`{{.a}}.`",
    " | line_format `{{.a}}` | regexp `(?P<c>.)$` | c!=\"1\"",
];
const TEXT_AGGREGATIONS: &[&str] = &[
    "LOG",
    "sum(count_over_time(LOG [1m]))",
    "sum by (a) (count_over_time(LOG [1m]))",
    "sum by (a, b, app_extracted) (count_over_time(LOG [1m]))",
    "sum by (b, app) (bytes_over_time(LOG [1m]))",
    "count_over_time(LOG [1m])",
    "sum by (b) (sum_over_time(LOG | unwrap a | __error__=\"\" [1m]))",
    "max by (a) (max_over_time(LOG | unwrap duration(b) | __error__=\"\" [1m]))",
];
