//! Behind a load balancer, all nodes have the same streams. Counts are exact, and compare only suspect entries, once.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::{SECOND, SHOP_IN_URL, get, list};
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Node, Weight, eventually, now_nanos, size_from_env};
use crate::storage::erasure::{delete, is_erased, wait_status};

/// A stream, a time and a line.
type Entry = (u64, u64, String);

/// A mesh, and the entries that it must count.
struct Model {
    mesh: Mesh,
    entries: BTreeSet<Entry>,
    deleted: Deleted,
    copies: f64,
    /// A whole second, two minutes before an hour ends.
    start: u64,
}

#[test]
fn pushes_with_disjoint_times_are_not_compared() {
    let _turn = Weight::Light.turn();
    let mut model = Model::start(SEAL_SOON);
    for push in 0..60 {
        model.push(push as usize % 3, &model.run(0, (100 * push..100 * push + 100).map(|at| at * 1_000)));
    }
    model.wait_sealed();
    assert_eq!(model.compared(), [0, 0, 0]);
}

#[test]
fn interleaved_pushes_are_compared_once_and_without_their_lines() {
    let _turn = Weight::Light.turn();
    let mut model = Model::start(SEAL_SOON);
    let mut interleave = |from: u64, count: u64| {
        (0..3).for_each(|node| model.push(node, &model.run(0, (from + node as u64..from + count).step_by(3))));
        model.wait_sealed();
        [model.compared(), model.compared()]
    };
    assert_eq!(interleave(0, 3_000), [[0, 2_998, 0], [0; 3]]);
    assert_eq!(interleave(3_000, 30), [[0, 28, 0], [0; 3]]);
}

#[test]
fn only_lines_with_equal_times_are_compared() {
    let _turn = Weight::Light.turn();
    let mut model = Model::start(SEAL_SOON);
    model.push(0, &model.run(0, (0..2_000).map(|at| 2 * at)));
    model.push(1, &model.run(0, (0..2_000).map(|at| 2 * at + 1)));
    let others = model.run(0, 100..110).into_iter().map(|(stream, time, _)| (stream, time, "other".to_owned()));
    model.push(2, &Vec::from_iter(others));
    model.wait_sealed();
    assert_eq!([model.compared()[2], model.compared()[2]], [20, 0]);

    // Both copies of each entry are hashed, and then it is fetched.
    model.push(2, &model.run(0, 500..505));
    assert_eq!([model.compared(), model.compared()], [[0, 10, 15], [0; 3]]);
}

#[test]
fn new_entries_with_coarse_times_are_compared_without_reading_sealed_data() {
    let _turn = Weight::Light.turn();
    let mut model = Model::start(SEAL_SOON);
    let mut second = |second: u64| {
        for node in 0..3 {
            let entry = |at| (0, model.start + second * SECOND, format!("{node} {at} {PADDING}"));
            model.push(node, &Vec::from_iter((0..1_000).map(entry)));
        }
        model.wait_sealed();
        model.compared()
    };
    // The coordinator needs two queries to notice the kind of the streams, and tells the nodes with the third.
    let compared = [0, 1, 2, 3, 4].map(&mut second);
    assert_eq!([compared[0], compared[3], compared[4]], [[0, 0, 3_000], [3_000, 0, 0], [3_000, 0, 0]]);
}

#[test]
fn a_cross_checked_hour_is_compared_only_where_it_has_repeats_or_late_entries() {
    let _turn = Weight::Heavy.turn();
    let mut model = Model::with_copies(2, SEAL_SOON);
    for node in 0..3 {
        let run = |pod: u64| model.run(pod, (node as u64..30).step_by(3).map(|at| at * SECOND + pod.pow(3)));
        let retried = model.run(7, [SECOND + 343].into_iter());
        model.push(node, &Vec::from_iter((0..300).flat_map(run).chain(retried)));
    }
    // One scan has these copies while they are checked. Each start begins a new segment.
    for _ in 0..3 {
        model.mesh.nodes[2].terminate();
        model.mesh.nodes[2].restart();
        model.mesh.wait_met();
        model.push(2, &model.run(8, [5].into_iter()));
    }
    model.fill();
    model.wait_cross_checked();
    let compares_few = |model: &Model| {
        let compared = model.compared();
        assert!((1..300).contains(&compared[1]), "{compared:?}");
    };
    compares_few(&model);
    model.push(1, &model.run(9, [729, 1, 40 * SECOND].into_iter()));
    compares_few(&model);
    (0..3).for_each(|node| model.check(node, (20, 30), "-"));

    let end = model.start + 60 * SECOND;
    let path = format!("{QUERY}?time={end}&query=sum(count_over_time({SHOP_IN_URL}%5B100s%5D))");
    let both = model.mesh.client(1).post(&path, &[("x-scope-orgid", "default|other")], &[]).unwrap().json();
    let expected = model.entries.iter().filter(|(_, time, _)| *time <= end).count();
    assert_eq!(both["data"]["result"][0]["value"][1], expected.to_string(), "{both}");

    assert!(model.mesh.nodes[2].terminate().success());
    compares_few(&model);
}

/// The property. `SEED` repeats a run.
#[test]
fn any_pushes_and_retries_count_once() {
    let _turn = Weight::Heavy.turn();
    let seed = size_from_env("SEED", rand::random::<u32>().into());
    println!("SEED={seed}");
    let (mut model, random) = (Model::start(("LOGMESH_STORE_SEAL_BYTES", "64KiB")), &mut StdRng::seed_from_u64(seed));
    let (mut pushes, mut nodes) = (Vec::<Vec<Entry>>::new(), 3);
    for step in 0..150 {
        for _ in 0..random.random_range(0..4) {
            let mut entries = model.draw(random, 2 * step);
            if let Some(earlier) = pushes.choose(random).filter(|_| random.random_bool(0.3)) {
                entries.truncate(random.random_range(0..3));
                entries.extend_from_slice(&earlier[random.random_range(0..earlier.len())..]);
            }
            model.push(random.random_range(0..nodes), &entries);
            pushes.push(entries);
        }
        match step {
            60 | 100 => {
                model.fill();
                model.wait_cross_checked();
            }
            90 => model.delete("b", 150),
            110 => {
                assert!(model.mesh.nodes[2].terminate().success());
                nodes = 2;
            }
            130 => {
                model.mesh.nodes[2].restart();
                model.mesh.wait_met();
                nodes = 3;
            }
            _ => {}
        }
        let end = if random.random_bool(0.7) { 2 * step + 5 } else { random.random_range(1..310) };
        let (seconds, word) = (*[20, 20, 400].choose(random).unwrap(), *["", "", "a"].choose(random).unwrap());
        model.check(usize::from(random.random_bool(0.2)), (end, seconds), word);
        // A new filter has no earlier comparison.
        model.check(0, (end, seconds), &PADDING[..=step as usize / 3]);
    }
}

#[test]
fn an_erasure_removes_the_times_of_its_entries_from_the_cross_checks() {
    let _turn = Weight::Light.turn();
    let mut model = Model::start(SEAL_SOON);
    let runs = [1, 2].map(|pod| model.run(pod, [pod * 1_234_567, pod * 7_654_321].into_iter()));
    (0..2).for_each(|node| model.push(node, &runs.concat()));
    model.fill();
    model.wait_cross_checked();
    let has_repeat = |node: &Node, run: &[Entry]| {
        let times = &logmesh_base::codec::encode(0, &(run[0].1 as i64, run[1].1 as i64))[1..];
        let files = glob::glob(&format!("{}/**/*", node.plan.data.display())).unwrap().flatten();
        files.flat_map(std::fs::read).any(|bytes| bytes.windows(times.len()).any(|part| part == times))
    };
    let counts =
        |model: &Model| runs.each_ref().map(|run| model.mesh.nodes.iter().filter(|node| has_repeat(node, run)).count());
    assert_eq!(counts(&model), [3, 3]);

    delete(&model.mesh.nodes[0], r#"{pod="1"} --since 1d --now --yes"#, "").unwrap();
    wait_status(&model.mesh.nodes[0], is_erased);
    assert_eq!(counts(&model)[0], 0);
    // This causes a write after the purge, which has compressed all earlier ones.
    model.push(2, &model.run(3, 0..1));
    eventually(LONG_TIMEOUT, "the hour is cross-checked again", || (counts(&model) == [0, 3]).then_some(()));
    model.entries.retain(|(pod, ..)| *pod != 1);
    model.check(1, (60, 100), "");
}

impl Model {
    fn start(setting: (&str, &str)) -> Self {
        Self::with_copies(3, setting)
    }

    fn with_copies(copies: u8, setting: (&str, &str)) -> Self {
        let mesh = Mesh::start(3, &[setting, ("LOGMESH_COPIES", &copies.to_string())]);
        let start = ((now_nanos() / SECOND / 3_600 - 1) * 3_600 - 120) * SECOND;
        Self { mesh, entries: BTreeSet::new(), deleted: Deleted::default(), copies: copies.into(), start }
    }

    /// Returns an entry for each of these nanoseconds after the start.
    fn run(&self, stream: u64, nanos: impl Iterator<Item = u64>) -> Vec<Entry> {
        nanos.map(|nanos| (stream, self.start + nanos, format!("{nanos} {PADDING}"))).collect()
    }

    /// Returns a push from about this second. Each stream has its own precision of time.
    fn draw(&self, random: &mut StdRng, second: u64) -> Vec<Entry> {
        let (stream, count) = (random.random_range(0..3), *[1, 10, 200].choose(random).unwrap());
        let (unit, spread) = ([1, SECOND / 100, SECOND][stream], *[1, SECOND, 5 * SECOND].choose(random).unwrap());
        let entry = |_| {
            let time = self.start + second * SECOND + random.random_range(0..spread) / unit * unit;
            let word = ["a", "b", "c"][random.random_range(0..3)];
            (stream as u64, time, format!("{word} {} {PADDING}", random.random_range(0..50)))
        };
        (0..count).map(entry).collect()
    }

    fn push(&mut self, node: usize, entries: &[Entry]) {
        let stream = |same: &[Entry]| {
            let values = Vec::from_iter(same.iter().map(|(_, time, line)| json!([time.to_string(), line])));
            json!({ "stream": { "app": "shop", "pod": same[0].0.to_string() }, "values": values })
        };
        let body = json!({ "streams": Vec::from_iter(entries.chunk_by(|one, other| one.0 == other.0).map(stream)) });
        let headers = [("content-type", "application/json")];
        let reply = self.mesh.client(node).post("/loki/api/v1/push", &headers, body.to_string().as_bytes()).unwrap();
        assert_eq!(reply.status, 204, "{}", reply.text());
        self.entries.extend(entries.iter().filter(|entry| !self.deleted.hides(entry)).cloned());
    }

    /// Deletes the lines with a word up to this second, also those that arrive later.
    fn delete(&mut self, word: &'static str, second: u64) {
        let (start, end) = (self.start / SECOND, self.start / SECOND + second);
        let form = format!("query=%7Bapp%3D%22shop%22%7D%7C%3D%22{word}%22&start={start}&end={end}");
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        let reply = self.mesh.client(0).post("/loki/api/v1/delete", &headers, form.as_bytes()).unwrap();
        assert_eq!((reply.status, reply.copies()), (204, 3));
        self.deleted = Deleted { word, until: end * SECOND };
        self.entries.retain(|entry| !self.deleted.hides(entry));
    }

    /// Makes the mesh large enough for cross-checks, with entries after those that the queries read.
    fn fill(&mut self) {
        for node in 0..3 {
            let line = || String::from_iter((0..500).map(|_| format!("{:x}", rand::random::<u64>())));
            self.push(node, &Vec::from_iter((0..200).map(|at| (0, self.start + 900 * SECOND + at, line()))));
        }
    }

    fn wait_cross_checked(&self) {
        let clients = [0, 1, 2].map(|node| self.mesh.client(node));
        eventually(2 * LONG_TIMEOUT, "all batches are cross-checked", || {
            let statuses = clients.each_ref().map(|client| client.json("/logmesh/v1/status"));
            let held: f64 = statuses.iter().map(|status| status["segments"]["batches"].as_f64().unwrap()).sum();
            let all = held / self.copies;
            clients.iter().all(|client| client.metric("logmesh_query_cross_checked_batches") >= Some(all)).then_some(())
        });
    }

    /// Waits until the nodes have sealed all batches.
    fn wait_sealed(&self) {
        for node in 0..3 {
            eventually(LONG_TIMEOUT, "all records are sealed", || {
                let segments = &self.mesh.client(node).json("/logmesh/v1/status")["segments"];
                (segments["batches"] == segments["sealed_batches"]).then_some(())
            });
        }
    }

    /// Checks the count of the lines with a word, in the `seconds` that end at the second `end`.
    fn check(&self, node: usize, (end, seconds): (u64, u64), word: &str) {
        let (end, query) =
            (self.start + end * SECOND, format!(r#"sum(count_over_time({{app="shop"}} |= "{word}" [{seconds}s]))"#));
        let answer = get(&self.mesh.client(node), QUERY, &[("query", &query), ("time", &end.to_string())]);
        let value = |sample: &Value| sample["value"][1].as_str().unwrap().parse::<usize>().unwrap();
        let counts =
            |(_, time, line): &&Entry| (end - seconds * SECOND + 1..=end).contains(time) && line.contains(word);
        let found = list(&answer["data"]["result"]).iter().map(value).sum::<usize>();
        assert_eq!(found, self.entries.iter().filter(counts).count(), "{query} at {end} on node {node}: {answer}");
    }

    /// Checks the count of all entries. Returns the hashes, timestamps and lines that this has compared.
    fn compared(&self) -> [u64; 3] {
        let read = |client: &Client| {
            ["hashes", "timestamps", "lines"]
                .map(|kind| client.metric(&format!("logmesh_query_compared_{kind}_total")).unwrap() as u64)
        };
        let before = read(&self.mesh.client(0));
        self.check(0, (60, 100), "");
        let after = read(&self.mesh.client(0));
        [0, 1, 2].map(|kind| after[kind] - before[kind])
    }
}

/// The lines with a word up to a time.
#[derive(Default)]
struct Deleted {
    word: &'static str,
    until: u64,
}

impl Deleted {
    fn hides(&self, (_, time, line): &Entry) -> bool {
        *time <= self.until && line.contains(self.word)
    }
}

const QUERY: &str = "/loki/api/v1/query";
const SEAL_SOON: (&str, &str) = ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s");
/// Makes a few pushes large enough to be sealed.
const PADDING: &str = "----------------------------------------------------------------------";
