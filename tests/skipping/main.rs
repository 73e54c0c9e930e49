//! Tests that the index of a store never makes a query skip a block with a passing line, and that it skips the others.

mod escapes;

use std::ops::ControlFlow;
use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use logmesh_logql::{Merge, QueryParams, parse, plan};
use logmesh_protocol::id::{Boot, JournalId, NodeId};
use logmesh_protocol::record::{ChunkWriter, Labels, put_metadata};
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::time::Timestamp;
use logmesh_store::{Append, Commit, ScanRequest, Settings, Store};
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_assert_eq, prop_oneof};
use proptest::sample::select;
use proptest::test_runner::{Config, TestRunner};
use tempfile::TempDir;

#[test]
fn no_block_with_a_passing_line_is_skipped() {
    let (with_result, skipping) = (std::cell::Cell::new(0), std::cell::Cell::new(0));
    let default = Config::default();
    let config = Config { cases: default.cases.div_ceil(64), max_shrink_iters: 0, ..default };
    let run = TestRunner::new(config).run(&(vec(entry(), 44), vec(query(), 300)), |(entries, queries)| {
        // Nine rows of one syntax get columns by field.
        let blocks = Vec::from_iter(entries.iter().map(|entry| vec![entry.clone(); entry.repetitions]));
        let stored = Stored::new(&blocks, 32);
        for query in queries {
            let ((expected, all), (found, read)) = (stored.run(&query, false), stored.run(&query, true));
            with_result.set(with_result.get() + u32::from(expected.contains("line: ") && read < all));
            skipping.set(skipping.get() + u32::from(read < all));
            prop_assert_eq!(found, expected, "{}", query);
        }
        Ok(())
    });
    run.unwrap_or_else(|error| {
        panic!("{}", error.to_string().split("minimal failing input").next().unwrap_or_default())
    });
    assert!(with_result.get() > 50 && skipping.get() > 300, "{with_result:?}, {skipping:?}");
}

#[test]
fn each_spelling_of_a_filter_skips_most_blocks() {
    let json = |n| format!(r#"{{"user":{{"id":"u{n}"}},"n":{n},"ip":"10.1.{n}.77","msg":"said \"hi\""}}"#);
    let stages = [
        r#"| json | user_id="u7""#,
        r#"| json u="user.id" | u=~"u7|nobody""#,
        r#"| json | logfmt | drop __error__ | user_id=~"(?i)U7" or user_id="v""#,
        r#"| json | label_format u=user_id | u="u7""#,
        r#"| json | ip=ip("10.1.7.77") | __error__="""#,
        r#"| regexp `"ip":"(?P<a>[^"]+)` | a="10.1.7.77""#,
        r#"| pattern `<_>"id":"<u>"<_>` | u="u7""#,
        r#"|= ip("10.1.7.77")"#,
        r#"| trace="t7""#,
        r#"|* "10.1.7.77""#,
        r#"| fields | user_id="u7""#,
        r#"| fields | n >= 27 | __error__="""#,
        "| size > 6 and size < 8",
        "| json | n >= 27",
        "| json | logfmt | drop __error__ | n < 2",
        r#"| json number="n" | number == 7 | __error__="""#,
    ];
    check_skipping(json, &stages);
    check_skipping(
        |n| format!("user=u{n} n={n}"),
        &[r#"| logfmt | user="u7""#, r#"| logfmt u="user" | u="u7""#, "| logfmt | n > 28"],
    );
    // Blocks with this many keys have no list of them.
    let keys = |n| Vec::from_iter((0..400).map(|key| format!(r#""k{key}x{n}":1"#))).join(",");
    let wide = |n| format!(r#"{{"jobs":{{"c0ffee{n:02}c0ffee":77}},{}}}"#, keys(n));
    check_skipping(
        wide,
        &[r#"| json | jobs_c0ffee07c0ffee != """#, r#"| json j="jobs.c0ffee07c0ffee" | j="77""#, "| size > 28"],
    );
    let wrapped = |n| serde_json::json!({"log": json(n), "_entry": json(n)}).to_string();
    check_skipping(
        wrapped,
        &[r#"| json | line_format "{{.log}}" | json | user_id="u7""#, r#"| unpack | json | n="7""#],
    );
}

#[test]
fn no_index_hides_an_unusual_spelling() {
    let cases = [
        ("n=503, m=1", "| fields | n > 500 | __error__=``"),
        ("m=1,n=503", "| fields | n=`503`"),
        ("f(n=503) m=1", "| fields | n=`503`"),
        ("n=<503> m=1", "| fields | n > 500 | __error__=``"),
        ("a=1 b=2, n: 503", "| fields | n > 500 | __error__=``"),
        ("A=1 ; PWD=/a b ; C=2", "| fields | PWD=`/a b`"),
        (r#"{"log":"{\"log\":\"c=\\\"K\\\\u00f6ln\\\"\"}"}"#, "| fields | c=`Köln`"),
        ("url=/a?b=c m=1", "| fields | url=`/a?b=c`"),
        ("e='call#012done' m=1", r#"| fields | e="call\ndone""#),
        ("e='call \x1b[1mdone' m=1", "| fields | e=`call done`"),
        ("#033[2mn#033[0m=#033[1m503", "| fields | n=`503`"),
        (r#"app: {"n":503}"#, "| fields | n > 500 | __error__=``"),
        (r#"{"n":1,"log":"m=\u001b[1m503"}"#, "| fields | m=`503`"),
        (r#"{"msg":"{\"m\":503}"}"#, "| fields `msg` | m > 500"),
        ("id=\x1b[1m1234567 x", "|* `id=1234567 x`"),
        ("İZMİR depo", "|* `izmir`"),
        (r#"{"m":"Diyarbak\u0131r"}"#, "|* `diyarbakir`"),
    ];
    let block = |line: &str, repetitions| {
        vec![Entry { label: None, metadata: Vec::new(), line: line.into(), repetitions }; repetitions]
    };
    let blocks = Vec::from_iter(cases.iter().flat_map(|(line, _)| [block(line, 1), block(line, 10)]));
    for stored in [Stored::new(&blocks, 0), Stored::new(&blocks, blocks.len() as u32)] {
        for (line, stages) in cases {
            let [found, all] = [true, false].map(|skips| stored.run(&format!("{{app=`a`}} {stages}"), skips).0);
            assert!(found == all && found.contains(&format!("{line:?}")), "{stages}: {found}");
        }
    }
}

/// Checks that log and metric queries find their lines, and read few of 30 blocks.
#[track_caller]
fn check_skipping(line: impl Fn(usize) -> String, stages: &[&str]) {
    let entry = |n| {
        let metadata = vec![("trace", format!("t{n}")), ("size", format!("{n}"))];
        Entry { label: None, metadata, line: line(n), repetitions: 10 }
    };
    let stored = Stored::new(&Vec::from_iter((0..30).map(|n| vec![entry(n); 10])), 30);
    for log in stages.iter().map(|stages| format!(r#"{{app="a"}} {stages}"#)) {
        for query in [format!("sum(count_over_time({log} [1h]))"), log] {
            let (found, read) = stored.run(&query, true);
            assert!(found == stored.run(&query, false).0 && (1..=7).contains(&read), "{query}: {read} blocks");
        }
    }
}

#[derive(Clone, Debug)]
struct Entry {
    /// A label of the stream besides `app`.
    label: Option<(&'static str, &'static str)>,
    metadata: Vec<(&'static str, String)>,
    line: String,
    repetitions: usize,
}

struct Stored {
    store: Store,
    segment: SegmentId,
    _directory: TempDir,
}

impl Stored {
    /// Stores each list of entries as a batch, and seals each of the first `sealed` batches as a block.
    fn new(blocks: &[Vec<Entry>], sealed: u32) -> Self {
        let directory = TempDir::new().expect("a directory");
        let settings = Settings { disk_reserve_bytes: 0, ..Settings::default() };
        let store = Store::open(&directory.path().join("store"), settings).expect("a new store").0;
        let journal = JournalId { node: NodeId::from_bytes([1; 32]), boot: Boot::from_bytes([2; 16]) };
        let segment = SegmentId { window: Window(480_000), journal, part: 0 };
        let mut times = (1..).map(|millis| segment.window.start().saturating_add(Duration::from_millis(millis)));
        let append = |(seq, entries): (u32, &Vec<Entry>)| {
            let chunks = vec![chunk(entries.iter().zip(&mut times))];
            Append { segment, seq, tenant: "t".to_owned(), chunks, accepted: None }
        };
        let (sender, receiver) = mpsc::channel();
        store.commit(
            Commit::Append((0..).zip(blocks).map(append).collect()),
            Box::new(move |done| _ = sender.send(done)),
        );
        receiver.recv().expect("an answer").expect("a commit");
        (0..sealed).for_each(|seq| _ = store.seal(&segment, seq..seq + 1).expect("a seal"));
        Self { store, segment, _directory: directory }
    }

    /// Returns the result of a query, and the number of blocks that it has read.
    fn run(&self, query: &str, is_skipping: bool) -> (String, u64) {
        let (start, end) = (self.segment.window.start(), self.segment.window.end());
        let params = QueryParams { limit: 5_000, ..QueryParams::range(start, end, Duration::from_secs(3_600)) };
        let plan = plan(&parse(query).unwrap_or_else(|error| panic!("{query}: {error}")), &params).expect(query);
        let part = plan.part().expect("the query reads lines");
        let (condition, segments, mut runner) = (part.condition(), [self.segment], part.runner().expect(query));
        let request = ScanRequest {
            condition: is_skipping.then_some(&condition),
            ..ScanRequest::new("t", part.range(), &segments)
        };
        let mut failure = Ok(());
        let outcome = self.store.scan(&request, &mut |scanned| {
            failure = failure.clone().and(runner.add_rows(&scanned.rows).map(|_| ()));
            ControlFlow::Continue(())
        });
        let mut merge = Merge::new(&plan);
        let result = failure.and(runner.finish()).and_then(|partial| merge.add(partial)).and_then(|()| merge.finish());
        (format!("{result:?}"), outcome.expect("a scan").blocks_read)
    }
}

fn chunk<'a>(entries: impl Iterator<Item = (&'a Entry, Timestamp)>) -> Bytes {
    let mut writer = ChunkWriter::new();
    for (entry, time) in entries {
        let labels = [("app", "a")].into_iter().chain(entry.label).map(|(name, value)| (name.into(), value.into()));
        let (stream, mut metadata) = (writer.stream(&Labels::new(labels).to_bytes()), Vec::new());
        entry.metadata.iter().for_each(|(name, value)| put_metadata(&mut metadata, name, value));
        writer.push(stream, time, &metadata, &entry.line);
    }
    writer.finish().into()
}

fn entry() -> impl Strategy<Value = Entry> {
    let label = prop_oneof![5 => Just(None), 1 => (select(NAMES), select(VALUES)).prop_map(Some)];
    let metadata = prop_oneof![Just(Vec::new()), vec((select(NAMES), select(VALUES).prop_map(str::to_owned)), 1..3)];
    let wrapped = (line(), select(&["x", "_entry", "log"][..]))
        .prop_map(|(line, key)| serde_json::json!({key: line}).to_string());
    (label, metadata, prop_oneof![3 => line(), 1 => wrapped], select(&[1, 9][..]))
        .prop_map(|(label, metadata, line, repetitions)| Entry { label, metadata, line, repetitions })
}

fn line() -> impl Strategy<Value = String> {
    let spelled = (select(VALUES), 0..6u8).prop_map(|(value, spelling)| match spelling {
        0 | 1 => serde_json::to_string(value).expect("text"),
        2 => format!("\"{}\"", value.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect::<String>()),
        3 => format!("{value}x"),
        _ => value.to_owned(),
    });
    let members = vec((select(KEYS), spelled, 0..8u8), 1..4);
    (members, 0..11u8).prop_map(|(members, syntax)| {
        let json = members.iter().map(|(key, value, form)| match form {
            0 => format!(r#""x":{{"{key}":{value}}}"#),
            1 => format!(r#""{key}":[1,{value}]"#),
            2 => format!("\"{key}\" :\t {value} "),
            _ => format!(r#""{key}":{value}"#),
        });
        let pairs = members
            .iter()
            .map(|(key, value, form)| if *form == 0 { (*key).to_owned() } else { format!("{key}={value}") });
        match syntax {
            0..4 => format!("{{{}}}", Vec::from_iter(json).join(",")),
            4 => format!("{{{}", Vec::from_iter(json).join(",")),
            5 => format!("at \\ {}|rest", Vec::from_iter(pairs).join(" ")),
            6 => format!("app: {{{}}}", Vec::from_iter(json).join(",")),
            7 => format!("f({}).", Vec::from_iter(pairs).join(",")),
            8 => Vec::from_iter(pairs).join("; ").replace('=', "=\x1b[0m"),
            _ => Vec::from_iter(pairs).join(" "),
        }
    })
}

fn query() -> impl Strategy<Value = String> {
    let quoted = |text: &str| serde_json::to_string(text).expect("text");
    let test = (select(NAMES), select(VALUES), select(VALUES), select(COMPARISONS), 0..9u8);
    let test = test.prop_map(move |(name, value, other, comparison, kind)| {
        let escape = |text: &str| text.replace(['.', '{', '}', '+', '\\'], ".");
        match kind {
            0..3 => format!("{name}={}", quoted(value)),
            3 => format!("{name}=~{}", quoted(&format!("(?i){}|{}", escape(value), escape(other)))),
            4 => format!("{name}=~{}", quoted(&format!(".*{}.?", escape(value)))),
            _ => format!("{name}{comparison}"),
        }
    });
    let filter = prop_oneof![
        6 => test.clone().prop_map(|test| format!("| {test}")),
        2 => (test.clone(), select(&["and", "or"][..]), test).prop_map(|(one, op, other)| format!("| {one} {op} {other}")),
        1 => select(VALUES).prop_map(move |value| format!("|= {}", quoted(value))),
        1 => select(LINE_FILTERS).prop_map(str::to_owned),
    ];
    (vec(select(STAGES), 0..3), filter, select(ENDS), any::<u8>()).prop_map(|(stages, filter, end, kind)| {
        let log = format!(r#"{{app="a"}} {} {filter} {end}"#, stages.join(" "));
        match kind % 8 {
            0 => {
                format!(r#"sum(count_over_time({log} | drop __error__ [1h])) or sum(rate({{app="a"}} | x="u8" [1h]))"#)
            }
            _ => log,
        }
    })
}

const NAMES: &[&str] = &["x", "x", "x", "y", "x_y", "x_extracted"];
const KEYS: &[&str] = &["x", "x", "x", "y", "x.y", "x_extracted", "\\u0078"];
const VALUES: &[&str] = &[
    "u8",
    "U8",
    "5",
    "500",
    "5e2",
    "-123456",
    "0x1p9",
    "inf",
    "NaN",
    "1e999",
    "16777217",
    "2.5",
    "3s",
    "true",
    "null",
    "NaN",
    "-Infinity",
    "",
    "a \"b\"\n",
    "C:\\new",
    ": k",
    "\u{212a}",
    "10.1.2.3",
    "10.1.2.34:80",
    "6d59fce7-4cc1-4933-a593-3e1f5c4e9af9",
    "z y=500 x=u8",
    "{\"y\":\"u8\"}",
];
const COMPARISONS: &[&str] = &[
    ">=500",
    ">5",
    "<5",
    "<=2.5",
    "==500",
    "==16777217",
    "!=5",
    ">1s",
    ">1KB",
    "!=\"\"",
    "=\"\"",
    "!=\"u8\"",
    "!~\"u8\"",
    "=~\".+\"",
    "=~\"u8|\"",
    "=ip(\"10.1.2.3\")",
    "!=ip(\"10.1.2.3\")",
    "=ip(\"10.1.2.0/24\")",
];
const LINE_FILTERS: &[&str] = &[
    "|= \"no value\"",
    "|= ip(\"10.1.2.3\")",
    "|~ \"(?i)k\"",
    "|~ \"x=.*u8|true\"",
    "|> \"<_>=u8<_>\"",
    "!= \"u8\"",
    "|~ \"x.*true\"",
    "|* \"TRUE\" or \"10.1.2.3\"",
    "|* \"c:\\\\new\"",
    "|* \"6d59fce7*\"",
    "!* \"u8\"",
    "| x>5 or |* \"true\"",
    "|* \"true\" or !* \"u8\"",
];
const STAGES: &[&str] = &[
    "| json",
    "| json",
    "| json",
    "| logfmt",
    "| fields",
    "| fields",
    "| logfmt",
    "| logfmt --keep-empty",
    "| logfmt --strict",
    "| json y=\"x\"",
    "| json x=\"x.y\"",
    "| json x=\"x[1]\", y",
    "| logfmt y=\"x\"",
    "| unpack",
    "| unpack | json",
    "| decolorize",
    "| json | line_format \"{{.x}}\"",
    "| json | line_format \"{{ .x }}\" | logfmt",
    "| line_format \"x=u8\"",
    "| pattern \"<_>x=<y>|<_>\"",
    "| pattern \"<_>=<x> <y>\"",
    "| regexp \"(?P<x>[0-9u]+)\"",
    "| pattern \"at <x>|\" | line_format \"{{.x}}\" | logfmt",
    "| label_format y=x",
    "| label_format x=\"u8\"",
    "| drop x",
    "| keep y",
];
const ENDS: &[&str] = &["", "", "", "| __error__=\"\"", "| drop __error__ | __error__=\"\""];
