//! Compares aggregations by fields with many values, whose keys a scan detaches, with queries over plain lines.

use std::time::Duration;

use logmesh_logql::{Budget, Merge, Pass, Plan, QueryParams, parse, plan};
use logmesh_protocol::query::Selection;
use logmesh_protocol::record::put_metadata;
use logmesh_protocol::segment::SegmentId;
use logmesh_store::Store;

use super::super::{Context, Outcome, Scope, Work, run};
use super::{Record, append, open_store, over_rows, plain_rows, result, segment};

#[test]
fn detached_keys_give_the_plain_result_in_any_number_of_passes() {
    let (start, records) = (segment(0).window.start(), records());
    let (_directory, store) = open_store(128 << 10);
    append(&store, (&segment(0), 0), &records);
    store.seal(&segment(0), 0..1).unwrap();
    let (end, rows) = (start.saturating_add(Duration::from_secs(120)), plain_rows(&records));
    let all_params = [QueryParams::range(start, end, Duration::from_secs(40)), QueryParams::instant(end)];
    for (query, params) in QUERIES.iter().flat_map(|query| all_params.iter().map(move |params| (query, params))) {
        let expr = parse(&query.replace("ALL", r#"{zone=~".+"}"#)).unwrap();
        let plan = plan(&expr, &QueryParams { series_max: 9_999, ..*params }).unwrap();
        let expected = result(&plan, over_rows(&rows, &plan)).unwrap();
        assert!(expected.starts_with("Ok(") && expected.contains("labels"), "{query}: {expected}");
        // The groups stay in a table, move to shards after the first block, and need several passes.
        for bytes in [1 << 24, 1 << 17, 20_000] {
            assert!(in_passes(&store, segment(0), &plan, bytes) == expected, "{query} with {bytes} bytes, {params:?}");
        }
    }
}

/// Returns the result of a metric query as text. Its groups have a budget of this size.
pub(super) fn in_passes(store: &Store, segment: SegmentId, plan: &Plan, bytes: usize) -> String {
    let budget = Budget::new(bytes);
    let mut scan = |pass| {
        let work = Work::Part(plan.part().unwrap().clone().for_pass(pass, budget.clone()));
        let (scope, selection) = (Scope::new(vec!["t".to_owned()], None), [(segment, Selection::All)].into());
        let (masks, cancelled, readers) = &Default::default();
        let context = Context { store, scope: &scope, masks, cancelled, readers, now: Default::default() };
        let scanned = run(&context, work, selection);
        let Outcome::Partial(partial) = scanned.unwrap().outcome else { panic!("a part has a partial result") };
        Ok(vec![partial])
    };
    let mut merge = Merge::new(plan);
    merge.add(scan(Pass::first()).unwrap().remove(0)).unwrap();
    format!("{:?}", merge.finish_in_passes(&budget, &mut scan))
}

/// Returns lines of two streams. Some lack the user, some users have escapes, and some ids and paths are odd.
fn records() -> Vec<Record> {
    let record = |nth: u64| {
        let user = match nth % 50 {
            0 => String::new(),
            1 => format!(r#""user":"\u0075{}","#, nth % 701),
            _ => format!(r#""user":"u{}","#, nth * 31 % 701),
        };
        let (address, status) = (nth * 17 % 997, [200, 404, 503][nth as usize / 4 % 3]);
        let random = (nth % 1_500 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let id = match nth {
            1_900 => "null".to_owned(),
            1_901 => r#""""#.to_owned(),
            _ => format!(r#""{random:016x}""#),
        };
        let path = format!("/{}/{}", "p".repeat(if nth % 9 == 2 { 70 } else { 1 }), random >> 50);
        let fields =
            format!(r#""status":{status},"took":{}.5,"id":{id},"order":{},"path":"{path}""#, nth % 89, random >> 30);
        let line = format!(r#"{{{user}"address":"10.0.{}.{}",{fields}}}"#, address / 9, address % 9);
        let (time, mut metadata) =
            (segment(0).window.start().saturating_add(Duration::from_millis(55 * nth + 1)), Vec::new());
        put_metadata(&mut metadata, "trace", &format!("{:08x}-4cc1-4933-a593-{:012x}", random >> 32, random >> 16));
        Record { stream: (nth % 2) as u8, time, metadata, line }
    };
    (0..2_000).map(record).collect()
}

const QUERIES: &[&str] = &[
    "sum by (user) (count_over_time(ALL | json [1m]))",
    "sum by (address, status, user) (count_over_time(ALL | json | status >= 400 [40s]))",
    "sum by (status, user, zone) (bytes_over_time(ALL | json [1m]))",
    "topk(5, avg_over_time(ALL | json | unwrap took [1m]) by (address))",
    "count(sum by (id) (count_over_time(ALL | json [2m])) > 1)",
    "sum by (id, missing) (count_over_time(ALL | json [2m]))",
    r#"sum by (address) (count_over_time(ALL | json | address != "10.0.3.3" [2m]))"#,
    "last_over_time(ALL | json | unwrap took [2m]) by (path)",
    "bottomk by (zone) (4, sum by (order, zone) (rate(ALL | json [2m])))",
    "sum by (trace) (count_over_time(ALL [2m]))",
    "count_over_time(ALL | regexp `address...(?P<ip>[0-9.]+)` | drop trace [2m])",
];
