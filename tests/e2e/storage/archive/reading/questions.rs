//! Draws logs and questions, and compares each table with that of a plain model, in every state that the records can be in.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::sample::{COLD, HOT, HOURS, Sample};
use crate::access::tokens::create;
use crate::harness::{Client, Reply, SHORT_TIMEOUT, Weight, eventually, now_nanos, size_from_env};
use crate::query::selectors::index;

#[test]
fn questions_agree_with_a_plain_model() {
    let (_turn, directory) = (Weight::Heavy.turn(), TempDir::new().unwrap());
    let seed = size_from_env("SEED", now_nanos());
    eprintln!("SEED={seed}");
    let location = directory.path().join("archive");
    let settings = [("LOGMESH_ARCHIVE_LOCATION", location.to_str().unwrap()), ("LOGMESH_HTTP_AUTH", "tokens")];
    let mut trial =
        Trial { sample: Sample::empty(3, &settings), random: StdRng::seed_from_u64(seed), records: Vec::new() };
    trial.sample.mesh.wait_risen();
    trial.push(200);
    trial.check("as they arrive", &trial.sample.mesh.client(0), HOT);
    trial.push(1_500);
    trial.sample.wait_dropped();
    trial.check("sealed", &trial.sample.mesh.client(1), HOT);
    trial.check("in the archive", &trial.sample.mesh.client(2), COLD);
    index(&mut trial.sample.mesh.nodes[0]);
    trial.check("with an index", &trial.sample.mesh.client(0), HOT);

    trial.push(100);
    [HOT, COLD].into_iter().for_each(|tenant| trial.sample.delete(tenant, r#"{app="web"} |= "/users/""#));
    trial.records.retain(|record| record.app != "web" || !record.path.starts_with("/users/"));
    trial.check("after a deletion", &trial.sample.mesh.client(0), COLD);
    trial.sample.mesh.wait_converged(SHORT_TIMEOUT);
    trial.sample.mesh.nodes[2].kill9();
    trial.check("without a member", &trial.sample.mesh.client(1), HOT);
    let token = create(&trial.sample.mesh.nodes[0], &format!("--right read --tenant {HOT} --selector {{host=`b`}}"));
    trial.records.retain(|record| record.host == "b");
    trial.check("with a selector", &trial.sample.mesh.client(0).with_token(&token), HOT);
}

struct Trial {
    sample: Sample,
    random: StdRng,
    records: Vec<Record>,
}

#[derive(Clone, Debug)]
struct Record {
    time: u64,
    app: &'static str,
    host: &'static str,
    user: Option<String>,
    status: u64,
    /// The text, and the seconds if it is readable.
    took: (Option<String>, Option<f64>),
    size: u64,
    path: String,
    /// `None` for a line that is not JSON.
    tags: Option<Vec<&'static str>>,
    has_metadata: bool,
    /// The member of `tags` after `unroll`.
    tag: Option<&'static str>,
}

type Rows = Vec<Vec<Value>>;

impl Trial {
    /// Sends new records to both tenants. A tenth reaches a second node, or the same one again.
    fn push(&mut self, count: usize) {
        let mut pushes = [(); 3].map(|()| Vec::new());
        for _ in 0..count {
            let record = Record::draw(&mut self.random, self.sample.now, self.records.len());
            for _ in 0..1 + usize::from(self.random.random_ratio(1, 10)) {
                pushes[self.random.random_range(0..3)].push(record.stream());
            }
            self.records.push(record);
        }
        for (at, streams) in pushes.iter().enumerate() {
            [HOT, COLD].into_iter().for_each(|tenant| self.sample.mesh.client(at).push_streams(Some(tenant), streams));
        }
    }

    /// Asks each question twice, so that the cache can answer.
    fn check(&mut self, state: &str, client: &Client, tenant: &str) {
        let is_whole = self.sample.mesh.running().len() == 3;
        let count = || self.sample.get(client, tenant, PATH, &[("question", "* | stats count()")]);
        let is_ready =
            |reply: &Reply| reply.is_complete() == is_whole && reply.json()["rows"][0][0] == self.records.len();
        eventually(SHORT_TIMEOUT, state, || Some(count()).filter(|reply| reply.status == 200).filter(is_ready));
        for _ in 0..size_from_env("LOGMESH_TEST_QUESTIONS", 12) {
            let (question, expected) = draw_question(&mut self.random, &self.records);
            for _ in 0..2 {
                let reply = self.sample.get(client, tenant, PATH, &[("question", &question)]);
                assert!(
                    reply.status == 200 && reply.is_complete() == is_whole,
                    "{state}: {question}: {}",
                    reply.text()
                );
                let found: Rows = serde_json::from_value(reply.json()["rows"].take()).unwrap();
                let differs =
                    |(one, other): &(&Vec<Value>, &Vec<Value>)| one.iter().zip(*other).any(|(a, b)| !is_close(a, b));
                let first = found.iter().zip(&expected).find(differs);
                assert!(
                    found.len() == expected.len() && first.is_none(),
                    "{state}: {question}\n{first:?}\n{} and {} rows",
                    found.len(),
                    expected.len()
                );
            }
        }
    }
}

impl Record {
    fn draw(random: &mut StdRng, now: u64, number: usize) -> Self {
        let millis = random.random_range(1..3_000_u32);
        let took = match random.random_range(0..10) {
            0 => (None, None),
            1 => (Some("-".to_owned()), None),
            2 => (Some("0".to_owned()), Some(0.0)),
            3 => (Some(format!("{}s", f64::from(millis) / 1e3)), Some(f64::from(millis) / 1e3)),
            _ => (Some(format!("{millis}ms")), Some(f64::from(millis) / 1e3)),
        };
        let tags = ["new", "sale", "gift"].into_iter().filter(|_| random.random_ratio(1, 3)).collect();
        Self {
            time: now - HOURS.choose(random).unwrap() * HOUR
                + random.random_range(0..3_600) * 1_000_000_000
                + number as u64,
            app: ["web", "jobs"].choose(random).unwrap(),
            host: ["a", "b", "c"].choose(random).unwrap(),
            user: random
                .random_ratio(4, 5)
                .then(|| format!("{}{}", ["ann", "Zoë"].choose(random).unwrap(), random.random_range(0..20))),
            status: *[200, 200, 200, 404, 500, 503].choose(random).unwrap(),
            took,
            size: random.random_range(0..5_000),
            path: if random.random() {
                "/health".to_owned()
            } else {
                format!("/users/{}", random.random_range(0..500))
            },
            tags: random.random_ratio(2, 3).then_some(tags),
            has_metadata: random.random_ratio(1, 4),
            tag: None,
        }
    }

    fn stream(&self) -> Value {
        let word = if self.status >= 500 { "failed" } else { "served" };
        let mut fields = json!({ "msg": word, "status": self.status, "size": self.size, "path": self.path });
        let mut metadata = json!({});
        for (name, value) in [("user", &self.user), ("took", &self.took.0)] {
            let place = if self.has_metadata { &mut metadata } else { &mut fields };
            value.iter().for_each(|value| place[name] = json!(value));
        }
        let pairs = fields
            .as_object()
            .unwrap()
            .iter()
            .map(|(name, value)| format!("{name}={}", value.to_string().trim_matches('"')));
        let logfmt = Vec::from_iter(pairs).join(" ");
        fields["tags"] = json!(self.tags);
        let line = if self.tags.is_some() { fields.to_string() } else { logfmt };
        json!({ "stream": { "app": self.app, "host": self.host }, "values": [[self.time.to_string(), line, metadata]] })
    }
}

type Filter = (&'static str, fn(&Record, &[Record]) -> bool);
type Column = (&'static str, fn(&Record) -> Value);
type Measure = (&'static str, fn(&[Record]) -> Value);

const SEARCHES: [Filter; 8] = [
    ("*", |_, _| true),
    ("app:web", |it, _| it.app == "web"),
    ("failed", |it, _| it.status >= 500),
    ("status:>=404 -host:a", |it, _| it.status >= 404 && it.host != "a"),
    (r#"{host="b"} |= "/users/""#, |it, _| it.host == "b" && it.path != "/health"),
    ("* | where size:<1000 user:ann*", |it, _| it.size < 1_000 && it.user.iter().any(|user| user.starts_with("ann"))),
    ("-status:in(200, 503) | eval half = size / 2 | where half:>500", |it, _| {
        ![200, 503].contains(&it.status) && it.size > 1_000
    }),
    ("user:in(status:503 size:<300 | table user)", |it, all| {
        it.user.is_some() && all.iter().any(|other| other.status == 503 && other.size < 300 && other.user == it.user)
    }),
];

const GROUPS: [Column; 9] = [
    ("host", |it| json!(it.host)),
    ("service", |it| json!(it.app)),
    ("user", |it| json!(it.user)),
    ("status", |it| json!(it.status.to_string())),
    ("route(path)", |it| json!(if it.path == "/health" { "/health" } else { "/users/:id" })),
    ("bin(20m)", |it| time(it.time - it.time % (HOUR / 3))),
    ("bin(size, 1000)", |it| json!(it.size - it.size % 1_000)),
    ("if(failed, \"bad\", \"good\")", |it| json!(if it.status >= 500 { "bad" } else { "good" })),
    ("tags", |it| json!(it.tag)),
];

const MEASURES: [Measure; 18] = [
    ("count()", |all| json!(all.len())),
    ("count(user)", |all| json!(all.iter().flat_map(|it| &it.user).count())),
    ("count_if(status:5xx)", |all| json!(all.iter().filter(|it| it.status >= 500).count())),
    ("count_if(took:>1s OR failed)", |all| {
        json!(all.iter().filter(|it| it.status >= 500 || it.took.1 > Some(1.0)).count())
    }),
    ("share(served)", |all| json!(all.iter().filter(|it| it.status < 500).count() as f64 / all.len() as f64)),
    ("count_if(failed -served)", |all| json!(all.iter().filter(|it| it.status >= 500).count())),
    ("count_if(failed OR serv*)", |all| json!(all.len())),
    ("count_distinct(user)", |all| json!(BTreeSet::from_iter(all.iter().flat_map(|it| &it.user)).len())),
    ("count_distinct(path)", |all| json!(BTreeSet::from_iter(all.iter().map(|it| &it.path)).len())),
    ("sum(size)", |all| json!(all.iter().map(|it| it.size).reduce(|a, b| a + b))),
    ("avg(took)", |all| json!(durations(all).iter().sum::<f64>() / durations(all).len() as f64)),
    ("min(took)", |all| json!(durations(all).first())),
    ("max(size)", |all| json!(all.iter().map(|it| it.size).max())),
    ("median(took)", |all| quantile(&durations(all), 0.5)),
    ("p95(took)", |all| quantile(&durations(all), 0.95)),
    ("max(time)", |all| all.iter().map(|it| it.time).max().map_or(Value::Null, time)),
    ("first(user)", |all| json!(all.iter().filter(|it| it.user.is_some()).min_by_key(|it| it.time).map(|it| &it.user))),
    ("last(path)", |all| json!(all.iter().max_by_key(|it| it.time).map(|it| &it.path))),
];

/// Returns a question, and its rows.
fn draw_question(random: &mut StdRng, all: &[Record]) -> (String, Rows) {
    let (search, passes) = SEARCHES.choose(random).unwrap();
    let (mut text, mut records) =
        ((*search).to_owned(), Vec::from_iter(all.iter().filter(|it| passes(it, all)).cloned()));
    let limit = random.random_range(1..40);
    if random.random_ratio(1, 4) {
        let is_by_size = random.random::<bool>();
        records.sort_by_key(|it| (std::cmp::Reverse(if is_by_size { it.size } else { 0 }), std::cmp::Reverse(it.time)));
        records.truncate(limit);
        text += &format!("{} | head {limit}", if is_by_size { " | sort -size, -time" } else { "" });
        if random.random() {
            let rows = records.iter().map(|it| vec![time(it.time), json!(it.user), json!(it.size)]).collect();
            return (text + " | table time, user, size", rows);
        }
    }
    let [groups, measures] = [0..3, 1..5].map(|counts| random.random_range(counts));
    let groups = Vec::from_iter(GROUPS.sample(random, groups));
    let measures = Vec::from_iter([&MEASURES[0]].into_iter().chain(MEASURES[1..].sample(random, measures - 1)));
    if groups.iter().any(|group| group.0 == "tags") {
        let members = |it: &Record| {
            Some(Vec::from_iter(it.tags.iter().flatten().copied().map(Some))).filter(|all| !all.is_empty())
        };
        let unrolled = records
            .iter()
            .flat_map(|it| members(it).unwrap_or(vec![None]).into_iter().map(|tag| Record { tag, ..it.clone() }));
        (text, records) = (text + " | unroll tags", unrolled.collect());
    }
    text += &format!(" | stats {}", Vec::from_iter(measures.iter().map(|it| it.0)).join(", "));
    let mut grouped = BTreeMap::from_iter(groups.is_empty().then(|| ("[]".to_owned(), Vec::new())));
    for record in records {
        grouped.entry(Value::from_iter(groups.iter().map(|it| it.1(&record))).to_string()).or_default().push(record);
    }
    let row =
        |all: &Vec<Record>| groups.iter().map(|it| it.1(&all[0])).chain(measures.iter().map(|it| it.1(all))).collect();
    let mut rows: Rows = grouped.values().map(row).collect();
    rows.sort_by(|one, other| one.iter().zip(other).map(|(a, b)| order(a, b)).fold(Ordering::Equal, Ordering::then));
    if !groups.is_empty() {
        text += &format!(" by {}", Vec::from_iter(groups.iter().map(|it| it.0)).join(", "));
    }
    let count = |row: &Vec<Value>| row[groups.len()].as_u64().unwrap();
    match random.random_range(0..5) {
        0 => {
            rows.sort_by_key(|row| std::cmp::Reverse(count(row)));
            (text + &format!(" | sort -count | head {limit}"), rows.into_iter().take(limit).collect())
        }
        1 => (text + " | where count:>5", rows.into_iter().filter(|row| count(row) > 5).collect()),
        2 => (
            text + " | stats count() as n, max(count)",
            vec![vec![json!(rows.len()), json!(rows.iter().map(count).max())]],
        ),
        _ => (text, rows),
    }
}

fn durations(all: &[Record]) -> Vec<f64> {
    let mut seconds = Vec::from_iter(all.iter().filter_map(|it| it.took.1));
    seconds.sort_by(f64::total_cmp);
    seconds
}

fn quantile(sorted: &[f64], quantile: f64) -> Value {
    let rank = quantile * (sorted.len() as f64 - 1.0);
    let at = |rank: f64| sorted[rank as usize];
    json!((!sorted.is_empty()).then(|| at(rank.floor()) + (at(rank.ceil()) - at(rank.floor())) * rank.fract()))
}

fn time(nanos: u64) -> Value {
    json!(jiff::Timestamp::from_nanosecond(nanos.into()).unwrap().to_string())
}

fn order(one: &Value, other: &Value) -> Ordering {
    let key = |it: &Value| (it.is_null(), it.as_u64(), it.as_str().map(str::to_owned));
    key(one).cmp(&key(other))
}

fn is_close(one: &Value, other: &Value) -> bool {
    one == other || one.as_f64().zip(other.as_f64()).is_some_and(|(one, other)| (one - other).abs() <= 1e-9)
}

const PATH: &str = "/logmesh/v1/question";
const HOUR: u64 = 3_600_000_000_000;
