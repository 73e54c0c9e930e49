//! Compares scans with the cache to scans without it, and counts what they read.

use std::collections::BTreeMap;
use std::sync::mpsc;

use bytes::Bytes;
use logmesh_logql::{Budget, EvalError, Merge, Pass, Plan, QueryParams, parse, plan};
use logmesh_protocol::deletion::{Deletion, DeletionTable};
use logmesh_protocol::id::{Boot, JournalId, NodeId};
use logmesh_protocol::query::Selection;
use logmesh_protocol::record::{ChunkWriter, Labels};
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::limits::Readers;
use logmesh_store::{Append, Commit, Settings, Store};
use logmesh_template::Interrupt;
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_assert, prop_assert_eq};
use proptest::prop_oneof;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, TestRunner};
use tempfile::TempDir;

use super::*;
use crate::wire::Outcome;

#[test]
fn cached_answers_equal_uncached_ones() {
    let ((_directory, store), metrics, case) = (open_store(), CacheMetrics::default(), std::cell::Cell::new(0));
    let sizes = select(vec![1 << 20, 1 << 20, 1 << 20, 40_000, 8_000]);
    let cases = (vec(record(), 50..300), vec(query(), 1..4), vec(event(), 10..40), sizes);
    let config = Config::with_cases(Config::default().cases / 4);
    let run = TestRunner::new(config).run(&cases, |(records, queries, events, bytes_max)| {
        let mut world = World::new(&store, case.replace(case.get() + 1));
        world.cache = Cache::new(bytes_max, &world.masks, metrics.clone());
        world.push(0, "t", &records);
        for event in events {
            world.apply(event);
            for query in &queries {
                let expected = world.answer(&Cache::default(), query).0;
                prop_assert_eq!(world.answer(&world.cache, query).0, expected, "{:?}", query);
                prop_assert!(world.cache.entries.lock().size_bytes() as u64 <= bytes_max);
            }
        }
        Ok(())
    });
    run.unwrap_or_else(|error| panic!("{error}"));
    assert!(metrics.reused_seconds.get() > metrics.scanned_seconds.get() / 4, "the test hardly uses the cache");
}

#[test]
fn a_refresh_reads_only_the_edges_and_what_is_late() {
    let (_directory, store) = open_store();
    let mut world = World::filled(&store);
    let queries = [
        (Query::chart(AGGREGATIONS[2], "1h", HOUR, true), 1, 2),
        (Query::chart(AGGREGATIONS[6], "2h", HOUR, true), 1, 2),
        (Query { step: None, ..Query::chart(AGGREGATIONS[2], "29h", HOUR, false) }, 1, 9),
        // The second run shows that the steps slide.
        (Query::chart(AGGREGATIONS[2], "1h", HOUR, false), 2, 2),
        (Query::chart(AGGREGATIONS[6], "1h", HOUR, false), 2, 2),
    ];
    for (query, full_runs, late_blocks_max) in queries {
        world.cache = Cache::new(1 << 20, &world.masks, CacheMetrics::default());
        for run in 0..6 {
            world.apply(Event::Wait(7 * SECOND));
            world.push(0, "t", &[Record { age: if run == 4 { 26 * HOUR } else { 0 }, stream: 0, number: run }]);
            let (answer, blocks) = world.answer(&world.cache, &query);
            assert_eq!(answer, world.answer(&Cache::default(), &query).0);
            let expected = if run < full_runs { 20..=31 } else { 0..=if run == 4 { late_blocks_max + 1 } else { 2 } };
            assert!(expected.contains(&blocks), "{blocks} blocks in run {run} of {query:?}");
        }
    }
}

#[test]
fn an_erasure_empties_the_cache_and_keeps_earlier_scans_out() {
    let (_directory, store) = open_store();
    let (mut world, query) = (World::filled(&store), Query::chart(AGGREGATIONS[2], "1h", HOUR, true));
    world.answer(&world.cache, &query);
    assert!(world.cache.metrics.bytes.get() > 0);
    world.apply(Event::Delete(DELETED[0], 0, HOUR));
    let mut table = world.deletions.clone();
    table.merge(world.deletions.rows().map(Deletion::erasure));
    world.cache.tidy(&Masks::new(&table));
    world.answer(&world.cache, &query);
    assert_eq!(world.cache.metrics.bytes.get(), 0);
}

#[test]
fn some_queries_leave_the_cache_alone() {
    let part = |text: &str| plan(&parse(text).unwrap(), &QueryParams::instant(START)).unwrap().part().unwrap().clone();
    let sent = |part: Part| serde_json::from_str::<Part>(&serde_json::to_string(&part).unwrap()).unwrap();
    let with = |template: &str| part(&format!("count_over_time({{a=`b`}} | label_format c=`{template}` [1h])"));
    assert!(sent(with(r#"{{ .c | default "unknown" }}"#)).cache_key().is_some());
    let quantile = part("quantile_over_time(0.5, {a=`b`} | unwrap c [1h])");
    assert!(
        quantile.cache_key().is_some()
            && quantile.focused(&Arc::new(logmesh_logql::Focus::first())).cache_key().is_none()
    );
    assert!(with("{{ unixEpoch now }}").cache_key().is_none());
}

/// A store, and the state of its node.
struct World<'a> {
    store: &'a Store,
    /// Distinguishes its segments from those of other cases.
    boot: Boot,
    now: Timestamp,
    /// The numbers of batches, and how many of them are sealed.
    segments: BTreeMap<SegmentId, (u32, u32)>,
    /// The segments of which scans read only these batches.
    partly: BTreeMap<SegmentId, SeqSet>,
    pushes: Vec<(&'static str, Timestamp, Vec<Record>)>,
    deletions: DeletionTable,
    masks: Masks,
    cache: Cache,
}

#[derive(Clone, Debug)]
struct Record {
    age: u64,
    stream: u8,
    number: u8,
}

#[derive(Clone, Debug)]
enum Event {
    Wait(u64),
    /// The origin, the tenant and the records.
    Push(u8, &'static str, Vec<Record>),
    PushAgain(u8, Index),
    Seal(Index),
    SealAll,
    /// The query, and the age and length of its time range.
    Delete(&'static str, u64, u64),
    Cancel(Index),
    /// Selects the batches of a segment whose bits are set, or all of them.
    Select(Index, Option<u8>),
    Drop(Index),
}

#[derive(Clone, Debug)]
struct Query {
    text: String,
    step: Option<u64>,
    steps: u64,
    is_aligned: bool,
    scope: Scope,
    /// The memory of a pass. Without it, the fixed limits apply.
    budget: Option<usize>,
}

impl<'a> World<'a> {
    fn new(store: &'a Store, case: u128) -> Self {
        let (segments, partly, pushes, masks) = Default::default();
        let (boot, deletions) = (Boot::from_bytes(case.to_be_bytes()), DeletionTable::new());
        let cache = Cache::new(1 << 20, &masks, CacheMetrics::default());
        Self { store, boot, now: START, segments, partly, pushes, deletions, masks, cache }
    }

    /// Returns a world with a block for each of 30 hours.
    fn filled(store: &'a Store) -> Self {
        let mut world = Self::new(store, 0);
        let records = (0..900).map(|nth| Record { age: nth * 120 * SECOND, stream: nth as u8 % 3, number: nth as u8 });
        world.push(0, "t", &Vec::from_iter(records));
        world.apply(Event::SealAll);
        world
    }

    fn apply(&mut self, event: Event) {
        let ids = Vec::from_iter(self.segments.keys().copied());
        match event {
            Event::Wait(nanos) => self.now = self.now.saturating_add(Duration::from_nanos(nanos)),
            Event::Push(origin, tenant, records) => self.push(origin, tenant, &records),
            Event::PushAgain(origin, push) => {
                let (tenant, now, records) = push.get(&self.pushes).clone();
                self.append(origin, (tenant, now), &records[..records.len().min(20)]);
            }
            Event::Seal(segment) => self.seal(*segment.get(&ids)),
            Event::SealAll => ids.into_iter().for_each(|segment| self.seal(segment)),
            Event::Delete(query, age, nanos) => {
                let (end, node) = (before(self.now, age), NodeId::from_bytes([1; 32]));
                let (tenant, query, start) = ("t".to_owned(), query.to_owned(), before(end, nanos));
                self.deletions.merge([Deletion {
                    tenant,
                    query,
                    start,
                    end,
                    created: self.now,
                    node,
                    is_cancelled: false,
                }]);
            }
            Event::Cancel(row) => {
                let rows = Vec::from_iter(self.deletions.rows().cloned());
                let row = (!rows.is_empty()).then(|| row.get(&rows).clone());
                self.deletions.merge(row.map(|row| Deletion { is_cancelled: true, ..row }));
            }
            Event::Select(segment, None) => _ = self.partly.remove(segment.get(&ids)),
            Event::Select(segment, Some(bits)) => {
                let (segment, mut seqs) = (*segment.get(&ids), SeqSet::new());
                (0..self.segments[&segment].0)
                    .filter(|seq| bits >> (seq % 8) & 1 == 1)
                    .for_each(|seq| _ = seqs.insert(seq));
                self.partly.insert(segment, seqs);
            }
            Event::Drop(segment) => {
                self.store.begin_drop(segment.get(&ids));
                self.store.drop_segment(segment.get(&ids)).unwrap();
                self.segments.entry(*segment.get(&ids)).and_modify(|(batches, sealed)| *sealed = *batches);
            }
        }
        self.masks = Masks::new(&self.deletions);
    }

    fn push(&mut self, origin: u8, tenant: &'static str, records: &[Record]) {
        self.pushes.push((tenant, self.now, records.to_vec()));
        self.append(origin, (tenant, self.now), records);
    }

    fn append(&mut self, origin: u8, (tenant, now): (&str, Timestamp), records: &[Record]) {
        let mut writers = BTreeMap::new();
        for Record { age, stream, number } in records {
            // Some records are exactly at the border of a step or a cell, and some a nanosecond later.
            let time = before(now, *age).as_nanos();
            let time = Timestamp::from_nanos(match number % 4 {
                0 => time - time % (600 * SECOND as i64) + i64::from(number % 8 == 0),
                _ => time,
            });
            let writer = writers.entry(Window::of(time)).or_insert_with(ChunkWriter::new);
            let stream = writer.stream(&Labels::new([("app".to_owned(), format!("app-{stream}"))]).to_bytes());
            let took = if *number == 255 { "x".to_owned() } else { format!("{}.5", number % 50) };
            writer.push(stream, time, &[], &format!("status={} took={took} user=u{number}", 200 + number % 3));
        }
        let journal = JournalId { node: NodeId::from_bytes([origin; 32]), boot: self.boot };
        let appends = writers.into_iter().map(|(window, writer)| {
            let segment = SegmentId { window, journal, part: 0 };
            let (batches, _) = self.segments.entry(segment).or_default();
            *batches += 1;
            let chunks = vec![Bytes::from(writer.finish())];
            Append { segment, seq: *batches - 1, tenant: tenant.to_owned(), chunks, accepted: None }
        });
        let (sender, receiver) = mpsc::channel();
        self.store.commit(Commit::Append(appends.collect()), Box::new(move |result| sender.send(result).unwrap()));
        receiver.recv().unwrap().unwrap();
    }

    fn seal(&mut self, segment: SegmentId) {
        let (batches, sealed) = self.segments.get_mut(&segment).unwrap();
        if sealed < batches {
            self.store.seal(&segment, std::mem::replace(sealed, *batches)..*batches).unwrap();
        }
    }

    /// Returns the result as text, or `None` for an error. Also returns the number of blocks that the first pass has read.
    fn answer(&self, cache: &Cache, query: &Query) -> (Option<String>, u64) {
        let Self { store, masks, now, .. } = self;
        let (cancelled, readers, plan) = (&Interrupt::default(), &Readers::default(), query.plan(*now));
        let context = Context { store, scope: &query.scope, masks, cancelled, readers, now: *now };
        let selection = |segment: &SegmentId| self.partly.get(segment).cloned().map_or(Selection::All, Selection::Only);
        let selected = Selected::from_iter(self.segments.keys().map(|segment| (*segment, selection(segment))));
        let (budget, mut blocks) = (query.budget.map(Budget::new), None);
        let mut scan = |pass| {
            let part = plan.part().unwrap().clone();
            let part = if let Some(budget) = &budget { part.for_pass(pass, budget.clone()) } else { part };
            let scanned =
                cache.run(&context, Work::Part(part), selected.clone()).map_err(|_| EvalError::Interrupted)?;
            blocks.get_or_insert(scanned.read.blocks);
            let Outcome::Partial(partial) = scanned.outcome else { panic!("a part has a partial result") };
            Ok(vec![partial])
        };
        let result = scan(Pass::first()).and_then(|mut partials| {
            let mut merge = Merge::new(&plan);
            merge.add(partials.remove(0))?;
            merge.finish_in_passes(&Budget::default(), &mut scan)
        });
        (result.ok().map(|result| format!("{result:?}")), blocks.unwrap_or(0))
    }
}

impl Query {
    fn chart(aggregation: &str, range: &str, step: u64, is_aligned: bool) -> Self {
        let (text, scope) = (aggregation.replace("RANGE", range), Scope::new(vec!["t".to_owned()], None));
        let text = text.replace("LOG", r#"{app=~".+"}"#);
        Self { text, step: Some(step), steps: 28, is_aligned, scope, budget: Some(1 << 30) }
    }

    fn plan(&self, now: Timestamp) -> Plan {
        let params = self.step.map_or(QueryParams::instant(now), |step| {
            let rest = if self.is_aligned { (-now.as_nanos()).rem_euclid(step as i64) } else { 0 };
            let end = Timestamp::from_nanos(now.as_nanos() + rest);
            QueryParams::range(before(end, self.steps * step), end, Duration::from_nanos(step))
        });
        plan(&parse(&self.text).unwrap(), &QueryParams { series_max: 10_000, ..params }).unwrap()
    }
}

fn before(time: Timestamp, nanos: u64) -> Timestamp {
    time.saturating_sub(Duration::from_nanos(nanos))
}

fn open_store() -> (TempDir, Store) {
    let directory = TempDir::new().unwrap();
    let settings = Settings { disk_reserve_bytes: 0, ..Settings::default() };
    let store = Store::open(&directory.path().join("store"), settings).unwrap().0;
    (directory, store)
}

fn age() -> impl Strategy<Value = u64> {
    prop_oneof![0..60 * SECOND, 0..HOUR, 0..12 * HOUR]
}

fn record() -> impl Strategy<Value = Record> {
    (age(), 0..3u8, any::<u8>()).prop_map(|(age, stream, number)| Record { age, stream, number })
}

fn event() -> impl Strategy<Value = Event> {
    let push = (0..2u8, select(vec!["t", "t", "t", "u"]), vec(record(), 1..4));
    let deletion = (select(&DELETED[..]), age(), age());
    prop_oneof![
        8 => prop_oneof![0..60 * SECOND, Just(60 * SECOND), 0..HOUR].prop_map(Event::Wait),
        6 => push.prop_map(|(origin, tenant, records)| Event::Push(origin, tenant, records)),
        2 => (0..2u8, any::<Index>()).prop_map(|(origin, push)| Event::PushAgain(origin, push)),
        2 => any::<Index>().prop_map(Event::Seal),
        1 => Just(Event::SealAll),
        1 => deletion.prop_map(|(query, age, nanos)| Event::Delete(query, age, nanos)),
        1 => any::<Index>().prop_map(Event::Cancel),
        2 => any::<(Index, Option<u8>)>().prop_map(|(segment, bits)| Event::Select(segment, bits)),
        1 => any::<Index>().prop_map(Event::Drop),
    ]
}

fn query() -> impl Strategy<Value = Query> {
    // The first aggregations are frequent, so that queries with other steps and scopes have the same ones.
    let text = (prop_oneof![select(&AGGREGATIONS[..2]), select(&AGGREGATIONS[..])], select(&LOGS[..]));
    let selector = select(vec![None, None, Some(r#"{app="app-1"}"#)]);
    let scope = (select(vec!["t", "t", "t", "u", "t|u"]), selector).prop_map(|(tenants, selector)| {
        Scope::new(tenants.split('|').map(str::to_owned).collect(), selector.map(str::to_owned))
    });
    let budget = select(vec![None, Some(1 << 30), Some(1 << 30), Some(6_000)]);
    (text, select(&STEPS[..]), any::<bool>(), scope, budget).prop_map(
        |((aggregation, log), (range, minutes, steps), is_aligned, scope, budget)| {
            let text = aggregation.replace("LOG", log).replace("RANGE", range);
            Query { text, step: minutes.map(|minutes| minutes * 60 * SECOND), steps, is_aligned, scope, budget }
        },
    )
}

const SECOND: u64 = 1_000_000_000;
const HOUR: u64 = 3_600 * SECOND;
/// 6:20 on some day.
const START: Timestamp = Timestamp::from_nanos((480_006 * HOUR + 1_200 * SECOND) as i64);
const LOGS: [&str; 4] = [r#"{app=~".+"}"#, r#"{app=~".+"}"#, r#"{app="app-1"}"#, r#"{app=~".+"} |= "201""#];
const DELETED: [&str; 2] = [r#"{app="app-1"}"#, r#"{app=~".+"} |= "u1""#];
const AGGREGATIONS: [&str; 14] = [
    "sum by (app) (count_over_time(LOG [RANGE]))",
    "sum by (user) (rate(LOG | logfmt [RANGE]))",
    "topk(3, sum by (status) (count_over_time(LOG |= `took` | logfmt [RANGE])))",
    "bytes_over_time(LOG [RANGE])",
    "absent_over_time(LOG |= `u7` [RANGE])",
    "sum by (app) (sum_over_time(LOG | logfmt | unwrap took [RANGE]))",
    "quantile_over_time(0.7, LOG | logfmt | unwrap took | __error__=`` [RANGE]) by (app)",
    "stddev_over_time(LOG | logfmt | unwrap took | __error__=`` [RANGE]) by (status)",
    "last_over_time(LOG | logfmt | unwrap took | __error__=`` [RANGE]) by (app)",
    "max(max_over_time(LOG | logfmt | unwrap took | __error__=`` [RANGE] offset 7m))",
    "sum(rate_counter(LOG | logfmt | keep took | unwrap took | __error__=`` [RANGE]))",
    "sum(count_over_time(LOG |= `202` [RANGE])) / sum(count_over_time(LOG [RANGE]))",
    "sum(count_over_time(LOG [RANGE])) - sum(count_over_time(LOG [17m] offset 3h))",
    "sum by (at) (count_over_time(LOG | label_format at=`{{ unixEpoch now }}` [RANGE]))",
];
/// Ranges, steps in minutes, and numbers of steps.
const STEPS: [(&str, Option<u64>, u64); 9] = [
    ("1h", Some(60), 10),
    ("10m", Some(10), 40),
    ("1m", Some(1), 70),
    ("25m", Some(10), 20),
    ("5m", Some(30), 20),
    ("6h", Some(360), 2),
    ("10h", None, 0),
    ("1h", None, 0),
    ("5m", None, 0),
];
