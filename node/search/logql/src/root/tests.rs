//! Evaluates queries on several nodes and threads with so little memory that they need partitions, and compares the
//! results with a plain evaluation of each step.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use logmesh_base::codec::{decode, encode};
use logmesh_base::rows::StreamRows;
use logmesh_base::time::Timestamp;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert_eq, proptest};
use proptest::{prop_oneof, sample};

use super::*;
use crate::budget::Pool;
use crate::parser::parse;
use crate::plan::plan;
use crate::series_labels::SeriesLabels;

/// A time, and the values of the fields `a`, `b` and `v`.
type Record = (i64, u8, u8, u8);
type Vector = BTreeMap<SeriesLabels, f64>;
type Names = &'static [&'static str];

#[derive(Clone, Debug)]
enum Query {
    /// A range function with its length, grouped by labels.
    Leaf(&'static str, i64, Names),
    Fold(&'static str, Names, Box<Query>),
    Choose(&'static str, usize, Names, Box<Query>),
    Above(u8, Box<Query>),
    Binary(&'static str, Box<Query>, Box<Query>),
    /// Each series divided by the number of series with the same labels.
    Share(Names, Box<Query>),
}

impl Query {
    fn text(&self) -> String {
        match self {
            Query::Leaf(function, range, by) => {
                let (by, lines) = (by.join(","), r#"{s="s"} | logfmt"#);
                match *function {
                    "count" | "bytes" => format!("sum by ({by}) ({function}_over_time({lines} [{range}ns]))"),
                    "sum" => format!("sum by ({by}) (sum_over_time({lines} | unwrap v [{range}ns]))"),
                    "median" => format!("quantile_over_time(0.5, {lines} | unwrap v [{range}ns]) by ({by})"),
                    _ => format!("{function}_over_time({lines} | unwrap v [{range}ns]) by ({by})"),
                }
            }
            Query::Fold(op, by, of) => format!("{op} by ({}) ({})", by.join(","), of.text()),
            Query::Choose(op, count, by, of) => format!("{op} by ({}) ({count}, {})", by.join(","), of.text()),
            Query::Above(least, of) => format!("({} > {least})", of.text()),
            Query::Binary(op, left, right) => format!("({} {op} {})", left.text(), right.text()),
            Query::Share(by, of) => {
                format!("({0} / on ({1}) group_left () count by ({1}) ({0}))", of.text(), by.join(","))
            }
        }
    }

    fn plain(&self, records: &[Record], time: i64) -> Vector {
        match self {
            Query::Leaf(function, range, by) => {
                let within = records.iter().filter(|record| time - range < record.0 && record.0 <= time);
                let sample = |record: &Record| {
                    let labels =
                        [("a", record.1), ("b", record.2)].map(|(name, value)| (name.into(), value.to_string()));
                    (
                        SeriesLabels::new(labels),
                        if *function == "bytes" { line(record).len() as f64 } else { record.3.into() },
                    )
                };
                fold(function, by, within.map(sample))
            }
            Query::Fold(op, by, of) => fold(op, by, of.plain(records, time).into_iter()),
            Query::Choose(op, count, by, of) => {
                let (mut all, mut taken) = (Vec::from_iter(of.plain(records, time)), BTreeMap::new());
                all.sort_by(
                    |one, other| if *op == "topk" { other.1.total_cmp(&one.1) } else { one.1.total_cmp(&other.1) },
                );
                all.retain(|(labels, _)| {
                    *taken.entry(kept(labels, by)).and_modify(|rank| *rank += 1).or_insert(0) < *count
                });
                all.into_iter().collect()
            }
            Query::Above(least, of) => {
                of.plain(records, time).into_iter().filter(|one| one.1 > f64::from(*least)).collect()
            }
            Query::Binary(op, left, right) => {
                let (left, right) = (left.plain(records, time).into_iter(), right.plain(records, time));
                match *op {
                    "or" => right.into_iter().chain(left).collect(),
                    "+" => left
                        .filter_map(|(labels, value)| right.get(&labels).map(|more| (labels, value + more)))
                        .collect(),
                    _ => left.filter(|(labels, _)| right.contains_key(labels) == (*op == "and")).collect(),
                }
            }
            Query::Share(by, of) => {
                let all = of.plain(records, time);
                let counts = fold("count", by, all.clone().into_iter());
                all.into_iter().map(|(labels, value)| (labels.clone(), value / counts[&kept(&labels, by)])).collect()
            }
        }
    }
}

fn kept(labels: &SeriesLabels, by: Names) -> SeriesLabels {
    SeriesLabels::new(
        labels.iter().filter(|(name, _)| by.contains(name)).map(|(name, value)| (name.into(), value.into())),
    )
}

fn fold(op: &str, by: Names, samples: impl Iterator<Item = (SeriesLabels, f64)>) -> Vector {
    let mut groups: BTreeMap<SeriesLabels, Vec<f64>> = BTreeMap::new();
    samples.for_each(|(labels, value)| groups.entry(kept(&labels, by)).or_default().push(value));
    let value = |mut values: Vec<f64>| {
        values.sort_by(f64::total_cmp);
        let (len, mut sum) = (values.len(), crate::ExactSum::default());
        values.iter().for_each(|value| sum.add(*value));
        match op {
            "count" => len as f64,
            "min" => values[0],
            "max" => values[len - 1],
            "avg" => sum.value() / len as f64,
            "median" => (values[(len - 1) / 2] + values[len / 2]) / 2.0,
            _ => sum.value(),
        }
    };
    groups.into_iter().map(|(labels, values)| (labels, value(values))).collect()
}

fn query() -> impl Strategy<Value = Query> {
    const NAMES: &[Names] = &[&[], &["a"], &["b"], &["a", "b"]];
    let one_of = |names: &'static [&'static str]| sample::select(names);
    let leaf = (one_of(&["count", "bytes", "sum", "avg", "max", "median"]), 1i64..40, sample::select(&NAMES[1..]));
    leaf.prop_map(|(function, range, by)| Query::Leaf(function, range, by)).prop_recursive(3, 5, 2, move |inner| {
        let (of, by) = (inner.prop_map(Box::new), sample::select(NAMES));
        prop_oneof![
            2 => (one_of(&["sum", "count", "min", "max", "avg"]), by.clone(), of.clone())
                .prop_map(|(op, by, of)| Query::Fold(op, by, of)),
            2 => (one_of(&["topk", "bottomk"]), 1usize..4, by.clone(), of.clone())
                .prop_map(|(op, count, by, of)| Query::Choose(op, count, by, of)),
            1 => (0u8..4, of.clone()).prop_map(|(least, of)| Query::Above(least, of)),
            1 => (one_of(&["+", "and", "or", "unless"]), of.clone(), of.clone())
                .prop_map(|(op, left, right)| Query::Binary(op, left, right)),
            1 => (by, of).prop_map(|(by, of)| Query::Share(by, of)),
        ]
    })
}

fn line((_, a, b, v): &Record) -> String {
    format!("a={a} b={b} v={v}")
}

fn rows(records: &[Record]) -> Rows {
    let (mut rows, mut lines, mut records) = (Rows::default(), Vec::new(), records.to_vec());
    records.sort_unstable();
    for record in &records {
        lines.extend_from_slice(line(record).as_bytes());
        rows.timestamps.push(Timestamp::from_nanos(record.0));
        rows.line_ends.push(lines.len() as u32);
    }
    let labels = Arc::new(Labels::new([("s".to_owned(), "s".to_owned())]));
    rows.streams.push(StreamRows { labels, rows: 0..records.len() });
    Rows { lines: lines.into(), ..rows }
}

/// Three nodes with two threads each. The first coordinates, and the last also has copies of some of its records.
struct Mesh<'a> {
    records: &'a [Record],
    copies: usize,
    budget: Budget,
    /// Whether the last node runs a release that knows no passes.
    is_mixed: bool,
}

impl Mesh<'_> {
    /// Returns the result of a query, and the number of its passes.
    fn evaluate(&self, plan: &Plan) -> (Result<QueryResult, EvalError>, usize) {
        let (mut merge, mut passes) = (Merge::new(plan), 1);
        self.scan(plan, &Pass::first()).into_iter().for_each(|partial| merge.add(partial).unwrap());
        merge.subtract(&rows(self.copies())).unwrap();
        let result = merge.finish_in_passes(&self.budget, &mut |pass| {
            passes += 1;
            Ok(self.scan(plan, &pass))
        });
        (result, passes)
    }

    fn copies(&self) -> &[Record] {
        &self.records[..self.copies.min(self.records.len())]
    }

    fn scan(&self, plan: &Plan, pass: &Pass) -> Vec<Partial> {
        let pass: Pass = decode(1, &encode(1, &pass.clone().within(self.budget.bytes_max() as u64 / 2))).unwrap();
        let mut partials = Vec::new();
        for node in 0..3 {
            let mut own: Vec<Record> = self.records.iter().skip(node).step_by(3).copied().collect();
            own.extend(self.copies().iter().filter(|_| node == 2));
            let part = plan.part().unwrap().clone();
            let part = if self.is_mixed && node == 2 { part } else { part.for_pass(pass.clone(), self.budget.clone()) };
            let mut runners = [part.runner().unwrap(), part.runner().unwrap()];
            for (at, block) in own.chunks(6.max(own.len() / 100)).enumerate() {
                assert!(runners[at % 2].add_rows(&rows(block)).unwrap().is_continue());
            }
            let [mut runner, other] = runners;
            runner.merge(other).unwrap();
            match (node, runner.finish().unwrap()) {
                (0, partial) => partials.push(partial),
                (_, partial) => partials.extend(
                    partial.split(90.max(self.records.len())).iter().map(|part| decode(1, &encode(1, part)).unwrap()),
                ),
            }
        }
        partials
    }
}

fn planned(query: &str, step: Option<u64>) -> Plan {
    let (start, end) = (Timestamp::from_nanos(if step.is_some() { 5 } else { 30 }), Timestamp::from_nanos(30));
    let params = QueryParams { step: step.map(Duration::from_nanos), ..QueryParams::range(start, end, Duration::ZERO) };
    plan(&parse(query).unwrap(), &params).unwrap()
}

fn points(result: QueryResult) -> Vec<(SeriesLabels, i64, f64)> {
    match result {
        QueryResult::Vector(all) => {
            all.into_iter().map(|one| (one.labels, one.timestamp.as_nanos(), one.value)).collect()
        }
        QueryResult::Matrix(all) => {
            let each = all.iter().flat_map(|one| one.points.iter().map(move |point| (one, point)));
            each.map(|(one, (time, value))| (one.labels.clone(), time.as_nanos(), *value)).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn records() -> impl Strategy<Value = Vec<Record>> {
    vec((0i64..32, 0u8..14, 0u8..4, 0u8..6), 0..90)
}

proptest! {
    #[test]
    fn partitions_give_the_plain_result(
        (query, records) in (query(), records()),
        step in proptest::option::of(3u64..20),
        (bytes, copies, is_mixed) in (1_500usize..9_000, 0usize..6, any::<bool>()),
    ) {
        let times = step.map_or((30..=30).step_by(1), |step| (5..=30).step_by(step as usize));
        let at = |time| query.plain(&records, time).into_iter().map(move |(labels, value)| (labels, time, value));
        let mut expected: Vec<_> = times.flat_map(at).collect();
        expected.sort_by(|one, other| one.0.cmp(&other.0));
        let mesh = Mesh { records: &records, copies, budget: Budget::new(bytes), is_mixed };
        prop_assert_eq!(points(mesh.evaluate(&planned(&query.text(), step)).0.unwrap()), expected, "{}", query.text());
    }

    #[test]
    fn damaged_groups_do_not_cause_a_panic(query in query(), records in records(), at: usize, byte: u8) {
        let plan = planned(&query.text(), Some(7));
        let mesh = Mesh { records: &records, copies: 0, budget: Budget::default(), is_mixed: false };
        let mut bytes = encode(1, &mesh.scan(&plan, &Pass::first())[0]);
        let at = at % bytes.len();
        bytes[at] = byte;
        let mut merge = Merge::new(&plan);
        if decode(1, &bytes).is_ok_and(|partial| merge.add(partial).is_ok()) {
            let _ = merge.finish();
        }
    }
}

#[test]
fn order_and_new_labels_do_not_depend_on_partitions() {
    let records: Vec<Record> = (0..250).map(|nth: u8| (20, nth % 37, nth % 61 % 4, 1)).collect();
    for query in ORDERED {
        let plan = planned(&query.replace('X', r#"sum by (a, b) (count_over_time({s="s"} | logfmt [20ns]))"#), None);
        let evaluate = |budget| Mesh { records: &records, copies: 0, budget, is_mixed: false }.evaluate(&plan);
        let ((whole, one), (divided, passes)) = (evaluate(Budget::default()), evaluate(Budget::new(2_000)));
        assert_eq!(divided.unwrap(), whole.unwrap(), "{query}");
        assert!(one == 1 && (2..500).contains(&passes), "{query}: {passes} passes");
    }
}

const ORDERED: &[&str] = &[
    "sort(X)",
    "sort_desc(topk(7, X)) * -1",
    "sort_desc(X > 1) or sort(X)",
    "approx_topk(3, X)",
    r#"count by (c) (label_replace(X, "c", "$1", "a", "(.).*"))"#,
    "topk(1, X) by (a) / on (a) sum by (a) (X)",
    "count without (b) (sum by (a) (X) * on (a) group_right () X)",
    "X * on (a) group_left (c) label_replace(max by (a) (X), \"c\", \"x$1\", \"a\", \"(.*)\")",
];

fn many_records() -> Vec<Record> {
    (0..=255).flat_map(|a| (0..8).map(move |b| (20, a, b, 1))).chain([(21, 77, 7, 1)]).collect()
}

#[test]
fn several_threads_aggregate_the_shards_of_many_groups() {
    let record = |nth: u32| (i64::from(nth % 29), (nth % 251) as u8, (nth % 97) as u8, (nth % 7) as u8);
    let records: Vec<Record> = (0..40_000).map(record).collect();
    let leaf = |function| Box::new(Query::Leaf(function, 20, &["a", "b"]));
    for query in [
        Query::Fold("count", &[], Box::new(Query::Above(1, leaf("count")))),
        Query::Fold("avg", &["b"], leaf("bytes")),
        Query::Choose("topk", 3, &[], leaf("sum")),
        Query::Choose("bottomk", 2, &["b"], leaf("median")),
    ] {
        let at = |time| query.plain(&records, time).into_iter().map(move |(labels, value)| (labels, time, value));
        let mut expected: Vec<_> = [5, 25].into_iter().flat_map(at).collect();
        expected.sort_by(|one, other| one.0.cmp(&other.0));
        let mesh = Mesh { records: &records, copies: 50, budget: Budget::default(), is_mixed: false };
        assert_eq!(points(mesh.evaluate(&planned(&query.text(), Some(20))).0.unwrap()), expected, "{}", query.text());
    }
}

const TOP: &str = r#"topk(2, sum by (a, b) (count_over_time({s="s"} | logfmt [20ns])))"#;

#[test]
fn the_number_of_passes_follows_the_memory() {
    let records = many_records();
    let labels = |a: &str, b: &str| SeriesLabels::new([("a".into(), a.into()), ("b".into(), b.into())]);
    // The groups of a node take 11 KB, and its answer may take half the budget.
    for (bytes, expected) in [(1 << 20, 1..=1), (10_000, 3..=6)] {
        let mesh = Mesh { records: &records, copies: 0, budget: Budget::new(bytes), is_mixed: false };
        let (result, passes) = mesh.evaluate(&planned(TOP, None));
        assert_eq!(points(result.unwrap()), [(labels("0", "0"), 30, 1.0), (labels("77", "7"), 30, 2.0)]);
        assert!(expected.contains(&passes), "{passes} passes with {bytes} bytes");
    }
}

#[test]
fn the_limit_of_series_applies_to_the_result() {
    let records = many_records();
    let mesh = Mesh { records: &records, copies: 0, budget: Budget::new(50_000), is_mixed: false };
    let plan = planned(r#"sum by (a, b) (count_over_time({s="s"} | logfmt [20ns]))"#, None);
    assert_eq!(mesh.evaluate(&plan).0, Err(EvalError::SeriesMax(500)));
    let largest = points(mesh.evaluate(&plan.keeping_largest()).0.unwrap());
    assert_eq!((largest.len(), largest[499].0.value("a"), largest[499].2), (500, Some("77"), 2.0));
}

#[derive(Debug)]
struct Free(AtomicUsize);

impl Pool for Free {
    fn try_take(&self, bytes: usize) -> bool {
        self.0.try_update(Relaxed, Relaxed, |free| free.checked_sub(bytes)).is_ok()
    }

    fn give_back(&self, bytes: usize) {
        self.0.fetch_add(bytes, Relaxed);
    }
}

#[test]
fn a_scan_leaves_out_groups_while_others_use_the_memory() {
    let records: Vec<Record> = (0..=255).flat_map(|a| (0..200).map(move |b| (20, a, b, 1))).collect();
    for (free, is_whole) in [(4 << 20, true), (300 << 10, false)] {
        let pool = Arc::new(Free(AtomicUsize::new(free)));
        let part = planned(TOP, None).part().unwrap().clone();
        let mut runner = part.for_pass(Pass::first(), Budget::new(4 << 20).sharing(pool.clone())).runner().unwrap();
        records.chunks(500).for_each(|block| assert!(runner.add_rows(&rows(block)).is_ok()));
        assert!(pool.0.load(Relaxed) < free);
        let Partial::Groups(parts) = runner.finish().unwrap() else { panic!("a pass returns groups") };
        assert_eq!((parts[0].end == crate::groups::HASHES, pool.0.load(Relaxed)), (is_whole, free));
    }
}
