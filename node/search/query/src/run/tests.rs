//! Compares queries over the store, which reads only the headers and columns that they need, with the same queries over
//! plain lines.

mod counts;
mod fields;
mod keys;
mod text;
mod wrapped;

use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use logmesh_generate::{Generator, Kind};
use logmesh_logql::{Direction, Merge, Partial, Plan, QueryParams, plan};
use logmesh_protocol::id::{Boot, JournalId, NodeId};
use logmesh_protocol::record::{ChunkWriter, put_metadata};
use logmesh_protocol::rows::StreamRows;
use logmesh_protocol::segment::Window;
use logmesh_store::{Append, Commit, Settings};
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_assert_eq};
use proptest::prop_oneof;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, TestRunner};
use tempfile::TempDir;

use super::*;

/// Number of series in a result above which its query also runs in passes with little memory.
const SHARDED_SERIES_MIN: usize = 16;

#[derive(Clone, Debug)]
struct Record {
    stream: u8,
    time: Timestamp,
    metadata: Vec<u8>,
    line: String,
}

/// `make soak` sets `PROPTEST_CASES` to run millions of lines and queries.
#[test]
fn queries_over_the_store_equal_queries_over_plain_lines() {
    compare(records(), query(), 16 << 10);
}

/// Only blocks with many lines in a short time are counted without reading them.
#[test]
fn counts_over_busy_streams_equal_queries_over_plain_lines() {
    let busy = (records(), 0..70u64).prop_map(|(records, second)| {
        let time = |nth: u64| segment(0).window.start().saturating_add(Duration::from_millis(1_000 * second + 3 * nth));
        // The last record occurs once, so its structure can be rare.
        let (rare, common) = records.split_last().unwrap();
        let all = common.iter().cycle().take(2_000).chain([rare]);
        (0..).zip(all).map(|(nth, record)| Record { time: time(nth), ..record.clone() }).collect()
    });
    let parts = (
        select(SELECTORS),
        select(vec![" | json", " | logfmt"]),
        vec(select(STAGES), 0..2),
        select(&AGGREGATIONS[..10]),
    );
    let query = parts.prop_map(|(selector, parser, stages, aggregation)| {
        aggregation.replace("LOG", &format!("{selector}{parser}{}", stages.concat()))
    });
    compare(busy, query, 64 << 10);
}

fn open_store(block_bytes: usize) -> (TempDir, Store) {
    open_with(Settings { block_bytes, ..Settings::default() })
}

fn open_with(settings: Settings) -> (TempDir, Store) {
    let (directory, settings) = (TempDir::new().unwrap(), Settings { disk_reserve_bytes: 0, ..settings });
    let store = Store::open(&directory.path().join("store"), settings).unwrap().0;
    (directory, store)
}

fn compare(records: impl Strategy<Value = Vec<Record>>, query: impl Strategy<Value = String>, block_bytes: usize) {
    let divisor = if std::env::var_os("PROPTEST_CASES").is_some() { 1 } else { 3 };
    compare_times(Config::default().cases.div_ceil(divisor), records, query, block_bytes);
}

fn compare_times(
    cases: u32,
    records: impl Strategy<Value = Vec<Record>>,
    query: impl Strategy<Value = String>,
    block_bytes: usize,
) {
    let ((_directory, store), part) = (open_store(block_bytes), std::cell::Cell::new(0));
    let case = (records, any::<[Index; 2]>(), 0..8u8, vec((query, any::<[Index; 4]>(), params()), 1..100));
    let run = TestRunner::new(Config::with_cases(cases)).run(&case, |(records, cuts, layout, queries)| {
        let segment = segment(part.replace(part.get() + 1));
        store_all(&store, &segment, &records, cuts, layout);
        let rows = plain_rows(&records);
        let has_ties =
            rows.streams.iter().any(|stream| !rows.timestamps[stream.rows.clone()].is_sorted_by(|a, b| a < b));
        for (query, choices, (range, params)) in queries {
            let query = with_pieces(&query.replace("RANGE", range), &records, choices);
            let expr = parse(&query).unwrap_or_else(|error| panic!("{query}: {error}"));
            // The order of a stream's lines with equal times depends on where blocks end.
            if has_ties && matches!(expr, Expr::Log(_)) {
                continue;
            }
            let plan = plan(&expr, &params).unwrap();
            let (stored, plain) = (over_store(&store, segment, &plan), over_rows(&rows, &plan));
            let plain = result(&plan, plain);
            prop_assert_eq!(&result(&plan, stored), &plain, "{}", query);
            // With so little memory, groups move to shards after the first block.
            if layout % 2 == 1
                && plain.as_ref().is_some_and(|plain| plain.matches("labels").count() > SHARDED_SERIES_MIN)
            {
                prop_assert_eq!(Some(keys::in_passes(&store, segment, &plan, 12_000)), plain, "{} in passes", query);
            }
        }
        Ok(())
    });
    run.unwrap_or_else(|error| panic!("{error}"));
}

fn over_store(store: &Store, segment: SegmentId, plan: &Plan) -> Option<Partial> {
    let Outcome::Partial(partial) = scan_store(store, segment, plan)?.outcome else {
        panic!("a part has a partial result")
    };
    Some(partial)
}

fn scan_store(store: &Store, segment: SegmentId, plan: &Plan) -> Option<Scanned> {
    let (work, selection) = (Work::Part(plan.part().unwrap().clone()), [(segment, Selection::All)].into());
    let scope = super::Scope::new(vec!["t".to_owned()], None);
    let (masks, cancelled, readers) = &Default::default();
    let context = Context { store, scope: &scope, masks, cancelled, readers, now: Default::default() };
    let scanned = run(&context, work, selection).ok()?;
    assert!(scanned.read.damaged.is_empty() && scanned.read.unreadable.is_empty());
    Some(scanned)
}

fn over_rows(rows: &Rows, plan: &Plan) -> Option<Partial> {
    let mut runner = plan.part().unwrap().runner().unwrap();
    runner.add_rows(rows).and_then(|_| runner.finish()).ok()
}

/// Returns the result as text, because NaN does not equal itself. Returns `None` if a line has caused an error. Which line
/// the error names depends on the order of reading.
fn result(plan: &Plan, partial: Option<Partial>) -> Option<String> {
    let mut merge = Merge::new(plan);
    merge.add(partial?).unwrap();
    Some(format!("{:?}", merge.finish()))
}

fn plain_rows(records: &[Record]) -> Rows {
    let (mut rows, mut lines) = (Rows::default(), Vec::new());
    for stream in 0..STREAMS {
        let first = rows.len();
        for record in records.iter().filter(|record| record.stream == stream) {
            lines.extend_from_slice(record.line.as_bytes());
            rows.line_ends.push(lines.len() as u32);
            rows.metadata_at.push(rows.len() as u32);
            rows.metadata.push(record.metadata.clone().into());
            rows.timestamps.push(record.time);
        }
        rows.streams.push(StreamRows { labels: Arc::new(labels(stream)), rows: first..rows.len() });
    }
    Rows { lines: lines.into(), ..rows }
}

/// Stores the records as two batches. `layout` decides whether some are in both, and what is sealed.
fn store_all(store: &Store, segment: &SegmentId, records: &[Record], [cut, again]: [Index; 2], layout: u8) {
    let cut = cut.index(records.len() + 1);
    append(store, (segment, 0), &records[..cut]);
    append(store, (segment, 1), &records[if layout < 3 { again.index(cut + 1) } else { cut }..]);
    let extents: &[(u32, u32)] = match layout % 3 {
        0 => &[(0, 2)],
        1 => &[(0, 1), (1, 2)],
        _ => &[(0, 1)],
    };
    extents.iter().for_each(|(from, to)| _ = store.seal(segment, *from..*to).unwrap());
}

fn labels(stream: u8) -> Labels {
    let pairs = [("app", format!("app-{stream}")), ("zone", "7".into()), ("route", "x".repeat((stream / 2).into()))];
    Labels::new(pairs.map(|(name, value)| (name.to_owned(), value)))
}

fn append(store: &Store, batch: (&SegmentId, u32), records: &[Record]) {
    let mut writer = ChunkWriter::new();
    for Record { stream, time, metadata, line } in records {
        let stream = writer.stream(&labels(*stream).to_bytes());
        writer.push(stream, *time, metadata, line);
    }
    commit(store, batch, writer);
}

fn commit(store: &Store, (segment, seq): (&SegmentId, u32), writer: ChunkWriter) {
    let append = Append {
        segment: *segment,
        seq,
        tenant: "t".to_owned(),
        chunks: vec![Bytes::from(writer.finish())],
        accepted: None,
    };
    let (sender, receiver) = mpsc::channel();
    store.commit(Commit::Append(vec![append]), Box::new(move |result| sender.send(result).unwrap()));
    assert_eq!(receiver.recv().unwrap().unwrap().stored.len(), 1);
}

fn segment(part: u32) -> SegmentId {
    let journal = JournalId { node: NodeId::from_bytes([1; 32]), boot: Boot::from_bytes([2; 16]) };
    SegmentId { window: Window(480_000), journal, part }
}

/// Different records in the order of their times.
fn records() -> impl Strategy<Value = Vec<Record>> {
    let level = (Just("detected_level"), select(vec!["info", "info", "error"])).prop_map(Some);
    let other = prop_oneof![4 => Just(None), 1 => (select(&FIELDS[..]), select(&VALUES[..])).prop_map(Some)];
    let others = vec((0..STREAMS, 0..3u64, level, other), RECORDS_MAX);
    (lines(), others, any::<[bool; 3]>()).prop_map(|(lines, others, [has_levels, has_others, has_ties])| {
        let (mut time, mut seen) = (segment(0).window.start(), BTreeSet::new());
        let mut previous = None;
        let records = lines.into_iter().zip(others).map(|(line, (stream, pause, level, other))| {
            // Some records differ from the one before only in their metadata.
            let is_twin = has_ties && has_others && pause == 0 && other.is_some();
            let (stream, line) = previous.take().filter(|_| is_twin).unwrap_or((stream, line));
            previous = Some((stream, line.clone()));
            // Many records are exactly at the border of a step or a minute.
            time = time.saturating_add(Duration::from_millis(500 * pause));
            let mut metadata = Vec::new();
            let pairs = [other.filter(|_| has_others), level.filter(|_| has_levels)];
            pairs.iter().flatten().for_each(|(name, value)| put_metadata(&mut metadata, name, value));
            Record { stream, time, metadata, line }
        });
        let content = |record: &Record| has_ties.then(|| (record.line.clone(), Fingerprint::of(&record.metadata)));
        records.filter(|new| seen.insert((new.stream, new.time, content(new)))).collect()
    })
}

/// Realistic lines, or difficult ones. Both have few different structures.
fn lines() -> impl Strategy<Value = Vec<String>> {
    // The number of different values decides how a column is stored.
    let count = select(vec![1, 4, VALUES.len()]);
    let difficult = (vec(select(&FORMS[..]), 1..4), count).prop_flat_map(move |(forms, count)| {
        let value = || select(&VALUES[..count]);
        let line = (select(forms), value(), value(), 0..300u32).prop_map(|(form, one, other, number)| {
            form.replace("ONE", one).replace("TWO", other).replace("NUM", &format!("{}.{}", number / 10, number % 10))
        });
        vec(line, 1..RECORDS_MAX)
    });
    let realistic = (select(&Kind::ALL[..]), any::<u64>(), 1..RECORDS_MAX).prop_map(|(kind, seed, count)| {
        let (mut generator, mut lines) = (Generator::new(kind, seed, 1), vec![String::new(); count]);
        (0..).zip(&mut lines).for_each(|(at, line)| _ = generator.next_entry(at * 123_456_789, line));
        lines
    });
    prop_oneof![2 => difficult, 1 => realistic]
}

/// Queries with the placeholders `RANGE`, `PIECE` and `REGEX`.
fn query() -> impl Strategy<Value = String> {
    let stages = vec(select(STAGES), 0..3).prop_map(|stages| stages.concat());
    let log = (select(SELECTORS), select(FILTERS), select(PARSERS), stages);
    let log = log.prop_map(|(selector, filter, parser, stages)| format!("{selector}{filter}{parser}{stages}"));
    let log = prop_oneof![5 => log, 1 => select(SELECTORS).prop_map(str::to_owned)];
    let one = (log.clone(), select(AGGREGATIONS)).prop_map(|(log, aggregation)| aggregation.replace("LOG", &log));
    let two = (one.clone(), one.clone()).prop_map(|(one, other)| format!("{one} / on (app) {other}"));
    prop_oneof![3 => log, 4 => one, 1 => two]
}

/// Replaces `PIECE` by a piece of a line, and `REGEX` by an expression that is derived from it.
fn with_pieces(query: &str, records: &[Record], [record, start, length, change]: [Index; 4]) -> String {
    let line = &record.get(records).line;
    let piece: String = line.chars().skip(start.index(line.len() + 1)).take(1 + length.index(24)).collect();
    let mut regex: Vec<String> = piece.chars().map(|letter| format!("\\x{{{:x}}}", u32::from(letter))).collect();
    if !regex.is_empty() {
        *change.get_mut(&mut regex) = WILDCARDS[change.index(1_000) % WILDCARDS.len()].to_owned();
    }
    query.replace("REGEX", &regex.concat()).replace("PIECE", &piece)
}

/// A value for `RANGE`, and the parameters of a query.
fn params() -> impl Strategy<Value = (&'static str, QueryParams)> {
    let direction = select(vec![Direction::Forward, Direction::Backward]);
    let choices = (select(&STEPS[..]), select(vec![0, 0, 7, 60]), select(vec![1, 5, 1_000]), direction);
    choices.prop_map(|((range, step), start, limit, direction)| {
        let time = |seconds| segment(0).window.start().saturating_add(Duration::from_secs(seconds));
        let params = QueryParams::range(time(start), time(120), Duration::from_secs(step));
        (range, QueryParams { limit, direction, series_max: 1_000, ..params })
    })
}

const STREAMS: u8 = 3;
const RECORDS_MAX: usize = 300;
const SELECTORS: &[&str] =
    &[r#"{zone="7"}"#, r#"{zone="7"}"#, r#"{zone="7", app="app-1"}"#, r#"{app=~".+", route=""}"#];
const WILDCARDS: [&str; 9] = [".", ".*", "[0-9]+", "[^0-9]", "\\w{2,4}", "\\b", "|", "$|^", "7"];
const FIELDS: [&str; 6] = ["status", "route", "app", "took", "a_b", "status_extracted"];
const VALUES: [&str; 22] = [
    "200",
    "404",
    "500",
    "503",
    "7",
    "07",
    "-3",
    "0",
    "-0",
    "1e3",
    "12.50",
    "9007199254740993",
    "true",
    "null",
    "",
    "x",
    "x y",
    "5ms",
    "\\u0035",
    "\\\"",
    "\\x",
    "é",
];
const FORMS: [&str; 26] = [
    "{\"_entry\":\"status=ONE\",\"route\":\"TWO\"}",
    "\x1b[31mONE\x1b[0m \0 TWOONE NUMNUM",
    "{\"status\":ONE,\"route\":\"TWO\",\"took\":NUM}",
    "{\"status\":ONE,\"route\":\"TWO\",\"took\":NUM}",
    "{ \"took\" : \"NUM\" , \"status\" : \"ONE\", \"id\":\"NUM\", \"route\":\"TWO\" } ",
    "{\"status\":\"ONE\",\"took\":NUM,\"route\":\"TWO\"}",
    "{\"status\":NUM,\"a\":{\"b\":\"ONE\",\"status\":TWO},\"route\":\"/\"}",
    "{\"status\":ONE,\"status\":TWO,\"took\":NUM,\"took\":\"ONE\"}",
    "{\"a\":{\"b\":ONE},\"a_b\":\"TWO\",\"a.b\":NUM}",
    "{\"app\":\"ONE\",\"zone\":TWO,\"took\":NUM,\"status_extracted\":ONE}",
    "{\"status\":[ONE,\"TWO\"],\"route\":NUM,\"took\":{}}",
    "{\"status\":ONE,\"__error__\":\"TWO\",\"\":NUM}",
    "{\"st\\u0061tus\":\"ONE\",\" route \":\"TWO\"}",
    "{\"status\":ONE,\"route\":\"TWO\"",
    "{\"status\":ONE} TWO",
    "{}",
    "status=ONE route=TWO took=NUM",
    "status=\"ONE\" route=\"TWO\" took=\"NUM\"",
    "took=NUM status=ONE  route=TWO status=TWO",
    "app=ONE status.code=TWO a.b=NUM zone=TWO",
    "status=ONE flag route=TWO took=NUM",
    "status=ONE route=\"TWO",
    "GET /ONE took NUM ms",
    "ONE",
    "",
    "[ONE,\"TWO\"]",
];
const FILTERS: &[&str] = &[
    "",
    "",
    "",
    "",
    "",
    " |= `5`",
    " != `200`",
    " |~ `(404|x)`",
    " |= `PIECE`",
    " |= `PIECE`",
    " != `PIECE`",
    " |= `PIECE0` or `503`",
    " |~ `REGEX`",
    " |~ `(?i)REGEX`",
    " !~ `REGEX`",
    " |> `<_>200<_>`",
    " |= ip(`10.0.0.0/24`)",
];
const PARSERS: &[&str] = &[
    "",
    "",
    " | pattern `<route> <status> <_> <took> <_>`",
    " | regexp `(?P<status>[0-9]{3}).*?(?P<took>[0-9.]+)`",
    " | unpack",
    " | json | logfmt",
    " | json",
    " | json",
    " | json",
    " | logfmt",
    " | logfmt",
    " | logfmt --strict",
    " | logfmt --keep-empty",
    " | logfmt took, s=\"status\", route=\"status\"",
    " | json took, s=\"status\", route=\"a.b\"",
    "",
];
const STAGES: &[&str] = &[
    " | detected_level = `error`",
    " | line_format `{{.status}} {{.route}}`",
    " | decolorize",
    " |= `PIECE`",
    " | status >= 500",
    " | status = \"200\"",
    " | status != \"404\"",
    " | status == 12.5",
    " | status < 500 or took > 20",
    " | took > 10.5 and took <= 20",
    " | took > 5ms",
    " | took != 7",
    " | route =~ \"x.*|200\"",
    " | route = ip(\"10.0.0.1\")",
    " | a_b > 1",
    " | status_extracted > 3",
    " | app_extracted = \"200\"",
    " | zone_extracted > 100",
    " | s != \"\"",
    " | __error__ = \"\"",
    " | __error__ != \"\"",
    " | label_format took=status",
    " | label_format s=\"{{.status}}\"",
    " | drop status",
    " | drop route=\"200\"",
    " | keep status, took",
    " | drop __error__",
    " | app = \"app-1\"",
    " | __error__ =~ \".*\"",
    " | json status=\"took\"",
    " | logfmt route=\"status\"",
    " | drop app, zone | logfmt",
];
const AGGREGATIONS: &[&str] = &[
    "sum by (detected_level) (count_over_time(LOG [RANGE]))",
    "sum by (app, detected_level) (count_over_time(LOG [RANGE] offset 1m))",
    "sum(count_over_time(LOG [RANGE]))",
    "sum by (app) (count_over_time(LOG [RANGE]))",
    "sum by (status) (count_over_time(LOG [RANGE]))",
    "sum by (route, status_extracted) (rate(LOG [RANGE]))",
    "sum by (took) (bytes_over_time(LOG [RANGE]))",
    "sum by (__error__) (count_over_time(LOG [RANGE]))",
    "count_over_time(LOG [RANGE])",
    "absent_over_time(LOG [RANGE])",
    "sum by (app) (sum_over_time(LOG | unwrap took [RANGE]))",
    "sum by (route) (sum_over_time(LOG | unwrap took | __error__ = \"\" [RANGE]))",
    "quantile_over_time(0.7, LOG | unwrap took | __error__ = \"\" [RANGE]) by (status)",
    "avg_over_time(LOG | unwrap took | took > 7 | __error__ = \"\" [RANGE]) by (app)",
    "max_over_time(LOG | unwrap took | __error__ =~ \".*\" [RANGE]) by (app)",
    "approx_count_distinct(status, LOG [RANGE]) by (app)",
    "max_over_time(LOG | unwrap status | __error__ = \"\" [RANGE]) by (route)",
    "min_over_time(LOG | unwrap zone_extracted | __error__ = \"\" [RANGE]) by (app)",
    "first_over_time(LOG | unwrap duration(took) | __error__ = \"\" [RANGE]) by (app)",
    "last_over_time(LOG | unwrap took | __error__ = \"\" [RANGE]) by (took)",
    "stddev_over_time(LOG | unwrap a_b | __error__ = \"\" [RANGE]) by (app)",
    "sum(rate_counter(LOG | unwrap took | __error__ = \"\" [RANGE]))",
];
/// Ranges and steps in seconds. In the last one, some records are in no range.
const STEPS: [(&str, u64); 7] = [("30s", 30), ("1m", 60), ("2m", 60), ("5m", 120), ("20s", 5), ("10s", 10), ("3s", 10)];
