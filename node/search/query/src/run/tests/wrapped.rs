//! Compares queries on text inside JSON strings with queries over plain lines. Also checks that a scan unwraps such text.

use std::ops::ControlFlow;
use std::time::Duration;

use logmesh_logql::{QueryParams, parse, plan};
use logmesh_protocol::record::put_metadata;
use logmesh_protocol::rows::{Counting, LineText, Rows};
use logmesh_store::ScanRequest;
use logmesh_template::Interrupt;
use parking_lot::Mutex;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any};
use proptest::sample::select;
use proptest::test_runner::Config;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{Record, SELECTORS, STREAMS, append, compare_times, open_store, segment};

#[test]
fn queries_on_wrapped_text_equal_queries_over_plain_lines() {
    compare_times(Config::default().cases.div_ceil(4), any::<u64>().prop_map(records), query(), BLOCK_BYTES);
}

#[test]
fn a_query_on_wrapped_text_reads_few_excerpts() {
    let (_directory, store) = open_store(BLOCK_BYTES);
    let record = |nth: u64| {
        let text = format!(
            "{nth} {} took={}ms \\u003cpool\\u003e \\\"done\\\"\\n",
            ["WARN", "INFO"][nth as usize % 2],
            nth % 7
        );
        let line = format!(r#"{{"log":"{text}","stream":"stdout","_entry":"{text}"}}"#);
        Record { stream: 0, time: time(nth), metadata: Vec::new(), line }
    };
    append(&store, (&segment(0), 0), &Vec::from_iter((0..500).map(record)));
    store.seal(&segment(0), 0..1).unwrap();
    for stages in [
        r#"| json | line_format "{{.log}}" | pattern "<_> <level> <_>""#,
        r#"| json | stream="stdout" | line_format "{{ .log }}" |= "<pool>" | regexp "(?P<level>[A-Z]+)""#,
        r#"| json text="log" | line_format "{{.text}}" !~ "took=[12]" | regexp "took=(?P<level>[0-9]+)""#,
        r#"| unpack | pattern "<_> <level> <_>""#,
        r#"| unpack != "took=1" | regexp "(?P<level>[A-Z]+)""#,
    ] {
        let query = format!(r#"sum by (level) (count_over_time({{zone="7"}} {stages} [2m]))"#);
        let plan = plan(&parse(&query).unwrap(), &QueryParams::instant(time(790))).unwrap();
        let part = plan.part().unwrap();
        let scan = part.scan().unwrap();
        let (counter, segments) = (scan.counter(&Interrupt::default()).unwrap().unwrap(), [segment(0)]);
        let request = ScanRequest {
            lines: LineText::Excerpts(scan.shorten().unwrap()),
            counting: Some(&counter as &dyn Counting),
            ..ScanRequest::new("t", part.range(), &segments)
        };
        let excerpts = Mutex::new(0);
        let add = |rows: Rows| {
            *excerpts.lock() += rows.excerpts.unwrap().ends.len();
            ControlFlow::Continue(())
        };
        store.scan_unordered(&request, &add).unwrap();
        assert!((2..=20).contains(&*excerpts.lock()), "{stages}: {} excerpts", excerpts.lock());
    }
}

fn time(nth: u64) -> logmesh_protocol::time::Timestamp {
    segment(0).window.start().saturating_add(Duration::from_millis(150 * nth + 1))
}

/// Returns wrapped lines. In some cases, one stream or a few lines have another wrapper.
fn records(seed: u64) -> Vec<Record> {
    let random = &mut StdRng::seed_from_u64(seed);
    let texts = Vec::from_iter(TEXTS.sample(random, 5));
    let (usual, odd) = (WRAPPERS[..4].choose(random).unwrap(), WRAPPERS.choose(random).unwrap());
    let (oddity, odd_stream) = (*[0.0, 0.0, 0.0, 0.01].choose(random).unwrap(), random.random_range(0..2 * STREAMS));
    let name = *["id", "id", "id", "status", "log"].choose(random).unwrap();
    let record = |nth: u64| {
        let (stream, mut metadata) = (random.random_range(0..STREAMS), Vec::new());
        let wrapper = if stream == odd_stream || random.random_bool(oddity) { odd } else { usual };
        let text = if random.random_bool(0.02) { TEXTS.choose(random).unwrap() } else { texts.choose(random).unwrap() };
        let mut line = wrapper.replace("TEXT", text);
        while line.contains(['#', '%']) {
            line = line.replacen('#', &random.random_range(0..900).to_string(), 1);
            line = line.replacen('%', ["ann", "bob", "eve"].choose(random).unwrap(), 1);
        }
        if random.random_bool(0.1) {
            put_metadata(&mut metadata, name, "500 done");
        }
        Record { stream, time: time(nth), metadata, line }
    };
    (0..790).map(record).collect()
}

fn query() -> impl Strategy<Value = String> {
    let parts = (select(SELECTORS), select(UNWRAPS), vec(select(STAGES), 0..4), select(AGGREGATIONS));
    parts.prop_map(|(selector, unwrap, stages, all)| {
        all.replace("LOG", &format!("{selector}{unwrap}{}", stages.concat()))
    })
}

const BLOCK_BYTES: usize = 512 << 10;
const WRAPPERS: &[&str] = &[
    r#"{"log":"TEXT\n","stream":"stdout"}"#,
    r#"{"log":"TEXT","user":"%","status":#}"#,
    r#"{"k":{"log":"TEXT\r\n"},"log":"TEXT","n":#}"#,
    r#"{"_entry":"TEXT","user":"%"}"#,
    r#"{"log":"first","log":"TEXT"}"#,
    r#"{"l\u006fg":"TEXT","\u005fentry":"TEXT"}"#,
    r#"{"log_extracted":"TEXT"}"#,
    r#"{"k_log":"x #","k":{"log":"TEXT"}}"#,
    r#"{"log":#,"_entry":null}"#,
    r#"{"log":{"a":"TEXT"}}"#,
    "TEXT",
];
const TEXTS: &[&str] = &[
    "",
    "# # WARN done after #ms",
    "# INFO status=# user=% took=#ms n=#",
    r##"# \"GET /a/#\" # \"x y\" status=#"##,
    r"#.# failed\n\tat a.b(C.java:#)\ndone\n#",
    r"# \u003cpool\u003e # \u003c#\u003e \u0026done \u003c200 \u003ex#\n7",
    r"# caf\u00e9 é \ud83d\ude00 \ud83d # d\u006fne \u0000",
    r"\u001b[31m# ERROR\u001b[0m # C:\\new\\# \/a\/#",
    r##"{\"status\":#,\"user\":\"%\",\"log\":\"# \\\"done\\\"\"}"##,
    r"%-%-%/%:#\t%\n%",
    r##"status=# user=\"% #\" took=#.5"##,
];
const UNWRAPS: &[&str] = &[
    " | json | line_format `{{.log}}`",
    " | json | line_format `{{.log}}`",
    " | json | user != `bob` | line_format `{{ .log }}`",
    " | json | log != `` | line_format `{{.log}}`",
    " | json | line_format `{{.k_log}}`",
    " | json a=`log`, user | line_format `{{.a}}`",
    " | json a=`k.log`, user=`k.log` | line_format `{{.a}}`",
    " | unpack",
    " | unpack",
    " | json | log =~ `(?s).*done.*`",
    " | json | log =~ `.*1.*` | user != `eve` | log !~ `(?is).*warn.*`",
    " | json | log !~ `.*x y|done.*`",
];
const STAGES: &[&str] = &[
    " |= `done`",
    " |= \"\\ndone\" or `<pool>` or `é`",
    " != `1`",
    " |= `\"GET /a/1`",
    " |= `n`",
    " |= `\\`",
    " |~ `^\\d+ \\d+ W|ms\\n$`",
    " !~ `(?i)<\\d+>`",
    " | logfmt",
    " | json",
    " | fields",
    " | unpack",
    " | decolorize",
    " | pattern `<status> <user> <_>`",
    " | regexp `(?P<status>\\d+)\\W+(?P<user>\\pL+)`",
    " | status > 400",
    " | user = `ann`",
    " | label_format user=`{{ __line__ | trunc 3 }}`",
    " | line_format `{{.user}}`",
    " | line_format `{{.log}}`",
];
const AGGREGATIONS: &[&str] = &[
    "LOG",
    "sum(count_over_time(LOG | drop __error__ [RANGE]))",
    "sum by (user, stream) (count_over_time(LOG | __error__ = `` [RANGE]))",
    "sum by (status, log) (count_over_time(LOG | drop __error__ [RANGE]))",
    "sum by (app) (bytes_over_time(LOG | drop __error__ [RANGE]))",
    "sum by (user) (sum_over_time(LOG | unwrap status | __error__ = `` [RANGE]))",
    "sum(count_over_time(LOG | __error__ = `` [RANGE])) / sum(count_over_time(LOG |= `1` | drop __error__ [RANGE]))",
];
