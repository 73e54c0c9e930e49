//! Compares queries on fields with queries over plain lines, for logs with optional keys in any order, several types at one
//! path, duplicate keys, invalid lines and metadata. Also checks that such queries read columns.

use std::ops::ControlFlow;
use std::time::Duration;

use logmesh_logql::{QueryParams, parse, plan};
use logmesh_protocol::record::put_metadata;
use logmesh_protocol::rows::{Counting, LineText, Rows};
use logmesh_protocol::time::Timestamp;
use logmesh_store::ScanRequest;
use logmesh_template::Interrupt;
use parking_lot::Mutex;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any};
use proptest::prop_oneof;
use proptest::sample::select;
use proptest::test_runner::Config;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::{Record, SELECTORS, STREAMS, append, compare_times, open_store, segment};

#[test]
fn queries_on_fields_equal_queries_over_plain_lines() {
    // Each case has more lines than those of the other comparisons.
    compare_times(Config::default().cases.div_ceil(4), any::<u64>().prop_map(records), query(), BLOCK_BYTES);
}

#[test]
fn every_spelling_of_a_query_reads_few_excerpts() {
    let (_directory, store) = open_store(BLOCK_BYTES);
    append(&store, (&segment(0), 0), &regular_records());
    store.seal(&segment(0), 0..1).unwrap();
    for query in SPELLINGS {
        let params = QueryParams::instant(segment(0).window.start().saturating_add(Duration::from_secs(120)));
        let plan = plan(&parse(&query.replace("ALL", r#"{zone="7"}"#)).unwrap(), &params).unwrap();
        let part = plan.part().unwrap();
        let scan = part.scan().unwrap();
        let (counter, segments) = (scan.counter(&Interrupt::default()).unwrap().unwrap(), [segment(0)]);
        let request = ScanRequest {
            lines: LineText::Excerpts(scan.shorten().unwrap_or_else(|| panic!("{query} needs lines"))),
            counting: Some(&counter as &dyn Counting),
            ..ScanRequest::new("t", part.range(), &segments)
        };
        let found = Mutex::new((0, 0));
        let add = |rows: Rows| {
            let (excerpts, entries) = &mut *found.lock();
            *excerpts += rows.excerpts.as_ref().unwrap().ends.len();
            *entries += (0..rows.len()).map(|row| rows.count_of(row)).sum::<u64>();
            ControlFlow::Continue(())
        };
        store.scan_unordered(&request, &add).unwrap();
        let (excerpts, entries) = found.into_inner();
        assert!(entries >= 100 && excerpts <= 30, "{query}: {excerpts} excerpts for {entries} entries");
    }
}

/// Returns lines of JSON, logfmt and text that all differ.
fn regular_records() -> Vec<Record> {
    let record = |nth: u64| {
        let (status, user, took) = ([200, 503][nth as usize % 2], nth * 7_919 % 10_007, nth * 31 % 977);
        let line = match nth % 5 {
            0 => format!("status={status} user=u{user} took={took}ms"),
            1 => format!("worker {user} has started"),
            _ => {
                format!(r#"{{"status":{status},"user":"u{user}","a":{{"b":{took}.5}},"took":"{took}ms","_entry":"x"}}"#)
            }
        };
        Record { stream: 0, time: time(50 * nth + 1), metadata: Vec::new(), line }
    };
    (0..2_000).map(record).collect()
}

fn time(milliseconds: u64) -> Timestamp {
    segment(0).window.start().saturating_add(Duration::from_millis(milliseconds))
}

/// Returns the records of an application. The seed determines which properties its logs have.
fn records(seed: u64) -> Vec<Record> {
    let random = &mut StdRng::seed_from_u64(seed);
    let (fields, names) = (random.random_range(2..12), *[0, 0, 1, 4].choose(random).unwrap());
    let mut chance = |chances: &[f64]| *chances.choose(random).unwrap();
    let (logfmt, text) = (chance(&[0.0, 0.0, 0.3, 1.0]), chance(&[0.0, 0.0, 0.01, 0.3]));
    let (shuffled, spaced) = (chance(&[0.0, 0.0, 0.3, 1.0]), chance(&[0.0, 0.0, 0.1, 1.0]));
    let (fields, names) = (members(random, fields, 0), members(random, names, DEPTH_MAX));
    let record = |nth: u64| {
        let (is_logfmt, is_shuffled) = (random.random_bool(logfmt), random.random_bool(shuffled));
        let mut writer = Writer { is_shuffled, is_spaced: random.random_bool(spaced), random };
        let mut line = if is_logfmt { writer.pairs(&fields).join(" ") } else { writer.object(&fields) };
        let mut metadata = Vec::new();
        for (name, value) in writer.present(&names) {
            put_metadata(&mut metadata, &name.replace(['.', '\\', ' '], "_"), &writer.text(value));
        }
        if random.random_bool(text) {
            line = OTHER_LINES.choose(random).unwrap().replace("LINE", &line).replace('#', &(nth % 600).to_string());
        }
        Record { stream: random.random_range(0..STREAMS), time: time(150 * nth), metadata, line }
    };
    (0..*[40, 400, 790].choose(&mut StdRng::seed_from_u64(!seed)).unwrap()).map(record).collect()
}

/// A key that lines can have.
struct Member {
    key: &'static str,
    /// The probability that a line has it.
    presence: f64,
    /// Its usual value, and one that it has with the probability `oddity`.
    values: [Form; 2],
    oddity: f64,
}

enum Form {
    /// One of these texts, with a number below the limit for each `#`. A text in quotes is a string.
    Scalar(&'static [&'static str], u32),
    Object(Vec<Member>),
}

fn members(random: &mut StdRng, count: usize, depth: usize) -> Vec<Member> {
    let member = |_| {
        let key = *if depth == 0 || depth == DEPTH_MAX { KEYS } else { INNER_KEYS }.choose(random).unwrap();
        let nests = if depth >= DEPTH_MAX {
            0.0
        } else if matches!(key, "a" | "c") {
            0.8
        } else {
            0.03
        };
        let values = [(); 2].map(|()| match random.random_bool(nests) {
            true => Form::Object(members(random, 3, depth + 1)),
            false => Form::Scalar(VALUES.choose(random).unwrap(), *[3, 600, 600, 100_000].choose(random).unwrap()),
        });
        let presence = *[1.0, 1.0, 1.0, 0.7, 0.05].choose(random).unwrap();
        Member { key, presence, values, oddity: *[0.0, 0.0, 0.01, 0.4].choose(random).unwrap() }
    };
    (0..count).map(member).collect()
}

/// Writes one line.
struct Writer<'a> {
    random: &'a mut StdRng,
    is_shuffled: bool,
    is_spaced: bool,
}

impl Writer<'_> {
    fn present<'m>(&mut self, members: &'m [Member]) -> Vec<(String, &'m Form)> {
        let mut present = Vec::new();
        for Member { key, presence, values, oddity } in members {
            if self.random.random_bool(*presence) {
                present.push((self.filled(key, 1_000), &values[usize::from(self.random.random_bool(*oddity))]));
            }
        }
        if self.is_shuffled {
            present.shuffle(self.random);
        }
        present
    }

    fn object(&mut self, members: &[Member]) -> String {
        let space = if self.is_spaced { " " } else { "" };
        let present = self.present(members).into_iter();
        let members: Vec<_> = present.map(|(key, value)| format!("\"{key}\":{space}{}", self.json(value))).collect();
        format!("{{{}}}", members.join(&format!(",{space}")))
    }

    fn json(&mut self, form: &Form) -> String {
        match form {
            Form::Object(members) => self.object(members),
            Form::Scalar(texts, limit) => {
                let text = texts.choose(self.random).unwrap();
                self.filled(text, *limit)
            }
        }
    }

    fn text(&mut self, form: &Form) -> String {
        self.json(form).trim_matches('"').to_owned()
    }

    fn pairs(&mut self, members: &[Member]) -> Vec<String> {
        let mut pairs = Vec::new();
        for (key, form) in self.present(members) {
            if let Form::Object(members) = form {
                pairs.extend(self.pairs(members).iter().map(|pair| format!("{key}.{pair}")));
            } else {
                let value = self.json(form);
                let is_quoted = self.is_spaced || value.contains([' ', '=', '\\']);
                pairs.push(format!("{key}={}", if is_quoted { &value } else { value.trim_matches('"') }));
            }
        }
        pairs
    }

    fn filled(&mut self, text: &str, limit: u32) -> String {
        let mut parts = text.split('#');
        let first = parts.next().unwrap().to_owned();
        parts.fold(first, |all, part| format!("{all}{}{part}", self.random.random_range(0..limit)))
    }
}

fn query() -> impl Strategy<Value = String> {
    let stages = |most| vec(select(STAGES), 0..most).prop_map(|stages| stages.concat());
    let log =
        (select(SELECTORS), prop_oneof![5 => stages(1), 1 => stages(2)], select(PARSERS), stages(3), select(ENDS));
    let log = log.prop_map(|(selector, first, parser, stages, end)| format!("{selector}{first}{parser}{stages}{end}"));
    let one = (log.clone(), select(AGGREGATIONS)).prop_map(|(log, aggregation)| aggregation.replace("LOG", &log));
    let two = (one.clone(), one.clone()).prop_map(|(one, other)| {
        format!(r#"label_replace({one}, "side", "1", "", "") or label_replace({other}, "side", "2", "", "")"#)
    });
    prop_oneof![2 => log, 5 => one, 2 => two]
}

/// Enough for columns with hundreds of distinct values.
const BLOCK_BYTES: usize = 512 << 10;
const DEPTH_MAX: usize = 3;
const KEYS: &[&str] = &[
    "status",
    "status",
    "status",
    "user",
    "user",
    "user",
    "took",
    "took",
    "took",
    "a",
    "a",
    "a_b",
    "a.b",
    "msg",
    "msg",
    "tags",
    "app",
    "zone",
    "status_extracted",
    "user_extracted",
    "st\\u0061tus",
    "\\u0061",
    "_entry",
    "_entry",
    "id#",
    "__error__",
    "log",
    "(user",
    "x user=1",
    "s",
];
const INNER_KEYS: &[&str] = &["b", "b", "c", "status", "id#", "\\u0062", ""];
const VALUES: &[&[&str]] = &[
    &["200", "404", "500", "503"],
    &["#"],
    &["#"],
    &["-#", "#"],
    &["#.5"],
    &["#.#"],
    &["\"#\""],
    &["\"00#\""],
    &["\"u#\""],
    &["\"u#\""],
    &["\"é#\"", "\"u#\"", "\"\""],
    &["\"#ms\""],
    &["\"#.#s\"", "\"#ms\""],
    &["\"# kB\"", "\"#B\""],
    &["\"10.0.#.#\""],
    &["\"#,\"", "\"#.\"", "\"u#)\"", "\"'u#\"", "\"u#'\"", "#"],
    &["\"ab#cd-#\""],
    &["\"u\\u0031\"", "\"u#\\n\"", "\"\\\"#\\\"\"", "\"u1\""],
    &["1e#", "-0", "0.0", "5E2", "1e-#", "9007199254740993", "123456789012345678901234567890", "500.000"],
    &["900719925474#"],
    &["\"NaN\"", "\"Inf\"", "\"0x1p3\"", "\"+5\"", "\"null\"", "\"[1]\""],
    &["true", "false", "null"],
    &["null", "#"],
    &["NaN", "Infinity", "-Infinity", "[NaN]", "#", "#"],
    &["{}", "[]", "\"\""],
    &["[#,\"u#\"]", "[{\"b\":#}]", "[[#]]"],
    &["[\"x status=5# y\"]"],
    &["\"timeout after # ms\"", "\"done #\""],
    &["\"done status=# took=#ms user=u# x\""],
    &["\"got /a?status=# n=# m\""],
    &["\"x status=\"", "\"user=u# y\"", "\"x a.b=# y\""],
    &["\"{\\\"status\\\":#,\\\"user\\\":\\\"u#\\\"}\""],
    &[
        "{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":{\"c\":#}}}}}}}}}}}}}}}}",
    ],
];
const OTHER_LINES: &[&str] = &[
    "",
    " ",
    "worker # has started",
    "12:# INFO status=# user=u# took=#.5 flag",
    "[#] status=#",
    "[#,{\"b\":#}]",
    "I# \"x status=#\" user=\"u#\"",
    "LINE x",
    "x LINE",
    "\x1b[31mLINE\x1b[0m",
    "done, status=#, took=#ms, user=u#.",
    "it is done for [user=u#] with took=#",
    "user='u# x' LINE",
    "user=/a?b=# LINE",
    "n=1,status=# LINE",
    "failed, status: #, user: u#",
    "LINE n=1, status: #",
    "user=<u#> LINE",
    "\x1b[2mstatus\x1b[0m=#",
    "{LINE",
    " LINE",
    "LINE url=/a?status=#",
    "{\"status\":#,",
];
const PARSERS: &[&str] = &[
    "",
    " | json",
    " | json",
    " | json",
    " | fields",
    " | fields",
    " | fields `a.b`, `a.status`",
    " | logfmt",
    " | json | logfmt | drop __error__, __error_details__",
    " | json | logfmt | drop __error__, __error_details__",
    " | logfmt | json",
    " | logfmt --strict",
    " | logfmt --keep-empty",
    " | logfmt user, took, s=\"status\", a_b=\"a.b\"",
    " | json status, user, took",
    " | json a_b=\"a.b\", user=\"a.c.b\", status=\"a.status\", took=\"status\"",
    " | json user=\"tags[1]\", took=\"tags[0]\", status=\"a[0].b\", s=\"[0]\"",
    " | json user=\"a\", a_b=`[\"a.b\"]`, s=\"status\", took=\"status\"",
    " | json | json user=\"a.b\", a_b=\"a.b\"",
    " | json user=\"msg\" | logfmt",
    " | unpack",
    " | unpack | logfmt",
    " | unpack | json",
    " | unpack | user != \"u1\" | logfmt",
    " | decolorize | json | logfmt",
    " | json | line_format `{{.msg}}` | logfmt",
    " | json | line_format `status={{div 1000 .took}}` | logfmt",
];
const STAGES: &[&str] = &[
    " | status >= 500",
    " | status = \"500\"",
    " | status != \"\" | status < 300",
    " | status = \"2\" or took == 2.5",
    " | user = \"u1\"",
    " | user != \"u2\"",
    " | user != \"\"",
    " | user =~ `(?i)U1\\n?|\"1.*` or user = \"ab1cd-2\"",
    " | user =~ \"u1.*|é.|1.*\"",
    " | user = ip(\"10.0.0.0/22\")",
    " | user_extracted != \"\"",
    " | took > 100",
    " | took > 200ms",
    " | took <= 300kB",
    " | a_b > 1",
    " | a_b = \"1.5\" or a_c_b != \"\" or a_status = \"002\"",
    " | id7 != \"\" or a_id1 > 0 or status_extracted > 300",
    " | app_extracted != \"\"",
    " | msg !~ \".*after [0-9]{3} ms\"",
    " | s > 1 or msg = \"done 1\"",
    " | __error_details__ =~ \".*1.*|\"",
    " |= `1`",
    " |= `done` or `u1`",
    " != `u2`",
    " | drop user",
    " | drop status=\"500\", app",
    " | keep user, status, took=~\"1.*\"",
    " | label_format user=took",
    " | label_format took=`{{.user}}`, user=`{{.took}}`",
    " | label_format s=user, a_b=`{{.s}}`, user=msg, took=`{{.user}}`",
    " | line_format `{{.msg}}` |= `1`",
    " | line_format `{{.user}}` !~ `2$` | status != \"\"",
    " | label_format s=user, user=status",
    " | label_format user=`{{.status}}-{{.a_b}}`",
    " | label_format s=`{{ if gt (int .status) 300 }}bad{{ end }}`",
    " | label_format s=`{{ __timestamp__ | unixEpoch }}`",
    " | line_format `{{.user}} {{.msg}}`",
    " | line_format `{{ __line__ | trunc 9 }}`",
    " | decolorize",
];
const ENDS: &[&str] = &["", " | __error__ = \"\"", " | __error__ = \"\"", " | drop __error__", " | drop __error__"];
const AGGREGATIONS: &[&str] = &[
    "sum(count_over_time(LOG [RANGE]))",
    "sum by (user) (count_over_time(LOG [RANGE]))",
    "sum by (user) (count_over_time(LOG [RANGE]))",
    "sum by (app, status, s) (count_over_time(LOG [RANGE]))",
    "sum by (user, user_extracted, a_b) (count_over_time(LOG [RANGE]))",
    "sum by (app_extracted, took) (bytes_over_time(LOG [RANGE]))",
    "sum without (user, app) (count_over_time(LOG [RANGE]))",
    "count_over_time(LOG [RANGE])",
    "sum by (user) (sum_over_time(LOG | unwrap took | __error__ = \"\" [RANGE]))",
    "sum by (app) (sum_over_time(LOG | unwrap status | __error__ = \"\" [RANGE]))",
    "max_over_time(LOG | unwrap duration(took) | __error__ = \"\" [RANGE]) by (status)",
    "sum(sum_over_time(LOG | unwrap bytes(took) | __error__ = \"\" [RANGE]))",
    "quantile_over_time(0.7, LOG | unwrap a_b | a_b > 2 | __error__ = \"\" [RANGE]) by (app)",
    "last_over_time(LOG | unwrap took | __error__ = \"\" [RANGE]) by (took)",
    "min_over_time(LOG | unwrap user | __error__ = \"\" [RANGE])",
];
const SPELLINGS: &[&str] = &[
    r#"sum(count_over_time(ALL | json | __error__="" | a_b > 300 | user != "u7" [2m]))"#,
    r#"sum(count_over_time(ALL | json b="a.b", u="user" | __error__="" | b > 300 | u =~ "u[1-8].*" [2m]))"#,
    r#"sum(count_over_time(ALL | logfmt t="took" | t > 300ms [2m]))"#,
    r#"sum by (user) (count_over_time(ALL | json | logfmt | drop __error__, __error_details__ | user != "" [2m]))"#,
    r#"sum by (user) (count_over_time(ALL | unpack | __error__="" [2m]))"#,
    r#"sum by (status) (sum_over_time(ALL | json | logfmt | drop __error__ | unwrap duration(took) [2m]))"#,
    r#"sum by (s) (rate(ALL | json | drop __error__ | line_format "{{.user}}" | label_format s="{{.status}}" [2m]))"#,
    r#"count_over_time(ALL | json | drop __error__ | keep user [2m])"#,
    r#"sum by (u, v) (rate(ALL | json | drop __error__ | label_format u=user, v="{{.a_b}}" [2m]))"#,
    r#"sum(rate(ALL | json | drop __error__ | line_format "{{.user}}" |= "1" [2m]))"#,
    r#"count_over_time(ALL | json status | drop __error__ [2m])"#,
    r#"sum(sum_over_time(ALL | json | drop __error__ | unwrap a_b [2m])) / sum(rate(ALL | logfmt | user != "" [2m]))"#,
];
