//! Compares aggregations by fields with many values, whose keys a scan detaches, with queries over plain lines.

use std::time::Duration;

use logmesh_logql::{Budget, Interrupt, Merge, Pass, QueryParams, parse, plan};
use logmesh_protocol::query::Selection;

use super::super::{Masks, Outcome, Readers, Scope, Work, run};
use super::{Record, append, open_store, over_rows, plain_rows, result, segment};

#[test]
fn detached_keys_give_the_plain_result_in_any_number_of_passes() {
    let (start, records) = (segment(0).window.start(), records());
    let (_directory, store) = open_store(1 << 20);
    append(&store, (&segment(0), 0), &records);
    store.seal(&segment(0), 0..1).unwrap();
    let params = QueryParams::range(start, start.saturating_add(Duration::from_secs(120)), Duration::from_secs(40));
    for (query, bytes) in QUERIES.iter().flat_map(|query| [(query, 1 << 24), (query, 40_000)]) {
        let expr = parse(&query.replace("ALL", r#"{zone=~".+"} | json"#)).unwrap();
        let (plan, budget) = (plan(&expr, &QueryParams { series_max: 9_999, ..params }).unwrap(), Budget::new(bytes));
        let mut scan = |pass| {
            let work = Work::Part(plan.part().unwrap().clone().for_pass(pass, budget.clone()));
            let (scope, selection) = (Scope::new(vec!["t".to_owned()], None), [(segment(0), Selection::All)].into());
            let scanned =
                run(&store, (&scope, work), selection, (&Masks::default(), &Interrupt::default()), &Readers::default());
            let Outcome::Partial(partial) = scanned.unwrap().outcome else { panic!("a part has a partial result") };
            Ok(vec![partial])
        };
        let mut merge = Merge::new(&plan);
        merge.add(scan(Pass::first()).unwrap().remove(0)).unwrap();
        let found = format!("{:?}", merge.finish_in_passes(&budget, &mut scan));
        assert!(found.starts_with("Ok(Matrix([Series"), "{query}: {found}");
        assert!(Some(found) == result(&plan, over_rows(&plain_rows(&records), &plan)), "{query} with {bytes} bytes");
    }
}

/// Returns lines of two streams. Some lack the user, and some users have escapes.
fn records() -> Vec<Record> {
    let record = |nth: u64| {
        let user = match nth % 50 {
            0 => String::new(),
            1 => format!(r#""user":"\u0075{}","#, nth % 701),
            _ => format!(r#""user":"u{}","#, nth * 31 % 701),
        };
        let (address, status) = (nth * 17 % 397, [200, 404, 503][nth as usize / 4 % 3]);
        let line = format!(
            r#"{{{user}"address":"10.0.{}.{}","status":{status},"took":{}.5}}"#,
            address / 9,
            address % 9,
            nth % 89
        );
        let time = segment(0).window.start().saturating_add(Duration::from_millis(55 * nth + 1));
        Record { stream: (nth % 2) as u8, time, metadata: Vec::new(), line }
    };
    (0..2_000).map(record).collect()
}

const QUERIES: &[&str] = &[
    "sum by (user) (count_over_time(ALL [1m]))",
    "sum by (address, status, user) (count_over_time(ALL | status >= 400 [40s]))",
    "sum by (status, user, zone) (bytes_over_time(ALL [1m]))",
    "topk(5, avg_over_time(ALL | unwrap took [1m]) by (address))",
];
