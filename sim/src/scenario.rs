//! Scenarios: TOML files that describe a mesh, its load and a timeline of faults.
//!
//! A scenario is checked completely before it runs. A [`Scenario`] refers only to existing nodes, and each event of its
//! timeline is possible when it occurs.

use std::ops::Range;
use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::member::MEMBERS_MAX;
use toml::de::DeTable;

pub use self::diagnostic::{Diagnostic, Diagnostics};
pub use self::run::{Progress, run};
use self::selector::{Names, is_name};
pub use self::sentence::Operation;
use self::table::{Table, Value};
pub use self::unit::DurationRange;
use crate::forwarders::ForwardersSpec;

mod diagnostic;
mod run;
mod selector;
mod sentence;
mod settings;
mod table;
mod timeline;
mod to_spec;
pub mod unit;

/// A valid scenario.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Name.
    pub name: String,
    /// Description in a sentence or two.
    pub about: String,
    /// Seed of all randomness, unless `--seed` overrides it.
    pub seed: u64,
    /// How long clients write and faults occur.
    pub duration: Duration,
    /// Time limit for the mesh to converge afterwards.
    pub settle_max: Duration,
    /// The nodes, including those that join later. Other fields refer to them by index.
    pub nodes: Vec<PlannedNode>,
    /// Quality of all links that `links` does not list.
    pub network: Quality,
    /// Links with a different quality.
    pub links: Vec<Link>,
    /// Performance of all disks.
    pub disk: DiskPlan,
    /// Load from clients.
    pub workload: Workload,
    /// The forwarders, which add to that load.
    pub forwarders: ForwardersSpec,
    /// Settings of all nodes. Zone and weight come from [`PlannedNode`].
    pub config: Config,
    /// The events of the timeline, sorted by time.
    pub timeline: Vec<Step>,
    /// The sentences of the timeline, as written.
    pub sentences: Vec<Sentence>,
}

/// A node of a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedNode {
    /// Name.
    pub name: String,
    /// Zone. May be empty.
    pub zone: String,
    /// The node's share of the data, relative to the other nodes.
    pub weight: u8,
    /// Whether the node is an initial member.
    pub is_founder: bool,
}

/// The quality of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quality {
    /// Minimum and 99th percentile of the latency.
    pub latency: DurationRange,
    /// Lost packets per thousand.
    pub loss_per_mille: u32,
    /// Duplicated packets per thousand.
    pub duplicated_per_mille: u32,
    /// Bandwidth. `None` means unlimited.
    pub bytes_per_second: Option<u64>,
}

/// The links between two zones in both directions, or within one zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// Names of the zones.
    pub between: [String; 2],
    /// Quality of the links.
    pub quality: Quality,
}

/// The performance of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskPlan {
    /// Duration of an fsync: minimum, median and 99th percentile.
    pub fsync: [Duration; 3],
    /// Bandwidth of reads and writes.
    pub bytes_per_second: u64,
}

/// The load from clients.
#[derive(Clone, Debug, PartialEq)]
pub struct Workload {
    /// Requests per second to each node.
    pub rate: f64,
    /// Size of an encoded batch.
    pub batch_bytes: u64,
    /// Number of copies that a client waits for.
    pub copies: u8,
    /// The nodes that receive requests.
    pub to: Vec<usize>,
    /// Number of tenants per request. The records of each tenant form a separate batch.
    pub tenants: u16,
    /// Number of times that a client retries a failed request, each time at the next node.
    pub retries: u8,
    /// Period of a load that oscillates between 0.2 and 1.8 times `rate`. `None` means a constant load.
    pub swings: Option<Duration>,
    /// Queries per second in the whole mesh. Each query covers all data.
    pub queries: f64,
}

/// An event of the timeline.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// When the event begins.
    pub at: Duration,
    /// When the event ends. `None` if it has no end.
    pub until: Option<Duration>,
    /// What happens.
    pub operation: Operation,
    /// Index of the sentence that describes the event.
    pub sentence: usize,
}

/// A sentence of the timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sentence {
    /// The text.
    pub text: String,
    /// When the first event of the sentence begins.
    pub from: Duration,
    /// When the last event of the sentence ends.
    pub to: Duration,
    /// The affected nodes.
    pub nodes: Vec<usize>,
}

impl Scenario {
    /// Parses the scenario `text` of the file `file`, and then applies the overrides in `set`, such as `copies=2`.
    pub fn read(file: &str, text: &str, set: &[String]) -> Result<Self, Diagnostics> {
        let refuse = |list| Diagnostics::new(file, text, list);
        if text.len() > FILE_BYTES_MAX {
            let what = format!("a scenario file has at most {FILE_BYTES_MAX} bytes");
            return Err(Diagnostics::new(file, "", vec![Diagnostic::new(0..0, "", what)]));
        }
        let document = DeTable::parse(text).map_err(|error| {
            refuse(vec![Diagnostic::new(error.span().unwrap_or(0..0), "", error.message().trim().replace('\n', ", "))])
        })?;
        let mut root = Table::new("", document.span(), document.get_ref());
        let read = read_root(text, &mut root);
        let diagnostics = root.finish();
        let mut scenario = read.filter(|_| diagnostics.is_empty()).ok_or_else(|| refuse(diagnostics))?;
        for change in set {
            settings::change(&mut scenario, change)
                .map_err(|diagnostic| Diagnostics::new("--set", change, vec![diagnostic]))?;
        }
        scenario.check().map_err(|what| refuse(vec![Diagnostic::new(0..0, "", what)]))?;
        Ok(scenario)
    }

    /// Returns when the last fault ends.
    pub fn faults_end(&self) -> Duration {
        self.sentences.iter().map(|sentence| sentence.to).max().unwrap_or_default()
    }

    fn check(&self) -> Result<(), String> {
        if self.faults_end() > self.duration {
            let [end, duration] = [self.faults_end(), self.duration].map(timeline::shown);
            return Err(format!("the timeline ends at {end}, but the run ends at {duration}"));
        }
        let batches = self.workload.rate
            * f64::from(self.workload.tenants)
            * self.workload.to.len() as f64
            * self.duration.as_secs_f64()
            + f64::from(self.forwarders.count) * self.duration.as_secs_f64();
        if batches <= BATCHES_MAX {
            Ok(())
        } else {
            Err(format!("the run would write {batches:.0} batches; the maximum is {BATCHES_MAX}"))
        }
    }
}

/// Parses all keys. Returns `None` if a required key is missing or invalid. Errors are collected in `root`.
fn read_root(text: &str, root: &mut Table<'_>) -> Option<Scenario> {
    let name = root.read("name", |value| line_of(value, NAME_BYTES_MAX));
    root.require("name", "\"Power failure of a rack\"");
    let about = root.read("about", |value| line_of(value, ABOUT_BYTES_MAX)).unwrap_or_default();
    let seed = root.read("seed", |value| value.number((0, i64::MAX as u64))).unwrap_or(1);
    let duration = root.parse("duration", "\"30m\"", within(DURATION_MAX));
    root.require("duration", "\"30m\"");
    let settle_max = root.parse("settle", "\"10m\"", within(DURATION_MAX)).unwrap_or(SETTLE_MAX);
    let nodes = root.read("nodes", |value| value.array());
    root.require("nodes", "[{ names = \"a1..a3\", zone = \"a\" }]");
    let nodes = read_nodes(root, nodes?);
    let names = Names::new(&nodes);
    let network = section(root, "network", |table| read_quality(table, NETWORK)).unwrap_or(NETWORK);
    let links = root.read("links", |value| value.array()).unwrap_or_default();
    let links = links.iter().filter_map(|value| read_link(root, value, &names, network)).collect();
    let disk = section(root, "disk", read_disk).unwrap_or(DISK);
    let workload =
        section(root, "workload", |table| read_workload(table, &names)).unwrap_or_else(|| Workload::usual(&nodes));
    let forwarders = section(root, "forwarders", read_forwarders).unwrap_or_default();
    let mut config = Config::default();
    if let Some(copies) = root.read("copies", |value| value.number((1, u64::from(u8::MAX)))) {
        config.copies = u8::try_from(copies).unwrap_or(u8::MAX);
    }
    section(root, "settings", |table| settings::read(table, &mut config));
    let sentences = root.read("timeline", |value| value.array()).unwrap_or_default();
    let duration = duration?;
    let (timeline, sentences) = read_timeline(text, root, &sentences, (&names, &nodes, duration));
    let scenario = Scenario {
        name: name?,
        about,
        seed,
        duration,
        settle_max,
        nodes,
        network,
        links,
        disk,
        workload,
        forwarders,
        config,
        timeline,
        sentences,
    };
    Some(scenario)
}

/// Parses an optional table.
fn section<T>(root: &mut Table<'_>, key: &'static str, read: impl FnOnce(&mut Table<'_>) -> T) -> Option<T> {
    let mut table = root.read(key, |value| value.table())?;
    let value = read(&mut table);
    root.diagnostics.extend(table.finish());
    Some(value)
}

fn read_nodes(root: &mut Table<'_>, values: Vec<Value<'_>>) -> Vec<PlannedNode> {
    let mut nodes: Vec<PlannedNode> = Vec::new();
    for value in values {
        let mut table = match value.table() {
            Ok(table) => table,
            Err(diagnostic) => {
                root.diagnostics.push(diagnostic);
                continue;
            }
        };
        let names = table.take("names");
        table.require("names", "\"a1..a3\"");
        let zone = table.read("zone", name_of).unwrap_or_default();
        let weight = table.read("weight", |value| value.number((0, 255))).unwrap_or(1) as u8;
        let is_founder = !table.read("later", |value| value.flag()).unwrap_or(false);
        let declared = names.map(|names| selector::declared(&names, &mut table.diagnostics)).unwrap_or_default();
        for (name, at) in declared {
            if nodes.iter().any(|node| node.name == name) {
                table.diagnostics.push(Diagnostic::new(
                    at,
                    &format!("{}.names", value.path),
                    format!("duplicate node name `{name}`"),
                ));
            } else if nodes.len() >= NODES_MAX {
                table.diagnostics.push(Diagnostic::new(
                    at,
                    &format!("{}.names", value.path),
                    format!("a mesh has at most {NODES_MAX} nodes"),
                ));
                break;
            } else {
                nodes.push(PlannedNode { name, zone: zone.clone(), weight, is_founder });
            }
        }
        root.diagnostics.extend(table.finish());
    }
    if !nodes.iter().any(|node| node.is_founder) && root.diagnostics.is_empty() {
        root.diagnostics.push(Diagnostic::new(0..0, "nodes", "at least one node must be a member from the start"));
    }
    nodes
}

fn read_quality(table: &mut Table<'_>, usual: Quality) -> Quality {
    let share = unit::per_mille;
    Quality {
        latency: table.parse("latency", "\"0.2ms..3ms\"", unit::span).unwrap_or(usual.latency),
        loss_per_mille: table.parse("loss", "\"0.5%\"", share).unwrap_or(usual.loss_per_mille),
        duplicated_per_mille: table.parse("doubled", "\"0.5%\"", share).unwrap_or(usual.duplicated_per_mille),
        bytes_per_second: table.parse("bandwidth", "\"1Gbit/s\"", unit::bandwidth).or(usual.bytes_per_second),
    }
}

fn read_disk(table: &mut Table<'_>) -> DiskPlan {
    let even = |(least, slow): DurationRange| [least, (least + slow) / 2, slow];
    DiskPlan {
        fsync: table.parse("fsync", "\"0.2ms..15ms\"", unit::span).map_or(DISK.fsync, even),
        bytes_per_second: table.parse("bandwidth", "\"500MB/s\"", unit::bandwidth).unwrap_or(DISK.bytes_per_second),
    }
}

fn read_forwarders(table: &mut Table<'_>) -> ForwardersSpec {
    let count = table.read("count", |value| value.number((0, FORWARDERS_MAX))).unwrap_or(0) as u16;
    table.require("count", "20");
    let (from, to) = table.parse("cut", "\"2m..7m\"", unit::span).unwrap_or_default();
    ForwardersSpec { count, cut: from..to }
}

fn read_link(root: &mut Table<'_>, value: &Value<'_>, names: &Names, usual: Quality) -> Option<Link> {
    let mut table = value.table().map_err(|diagnostic| root.diagnostics.push(diagnostic)).ok()?;
    let ends = table.read("between", |value| {
        let ends = value.array()?;
        let [one, other] = &ends[..] else {
            return Err(value.error("expected two zones").hint("such as [\"a\", \"b\"]"));
        };
        Ok([names.zone(one)?, names.zone(other)?])
    });
    table.require("between", "[\"a\", \"b\"]");
    let quality = read_quality(&mut table, usual);
    root.diagnostics.extend(table.finish());
    Some(Link { between: ends?, quality })
}

impl Workload {
    fn usual(nodes: &[PlannedNode]) -> Self {
        Self {
            rate: 1.0,
            batch_bytes: 16 << 10,
            copies: 2,
            to: (0..nodes.len()).collect(),
            tenants: 1,
            retries: 2,
            swings: None,
            queries: 0.2,
        }
    }
}

fn read_workload(table: &mut Table<'_>, names: &Names) -> Workload {
    let usual = Workload { to: names.all(), ..Workload::usual(&[]) };
    let size = |text: &str| match unit::bytes(text)? {
        bytes if (1..=BATCH_BYTES_MAX).contains(&bytes) => Ok(bytes),
        _ => Err(format!("a batch has 1 to {BATCH_BYTES_MAX} bytes")),
    };
    let copies = table.read("copies", |value| value.number((1, u64::from(u8::MAX))));
    Workload {
        rate: table.parse("rate", "\"1/s\"", unit::rate).unwrap_or(usual.rate),
        batch_bytes: table.parse("batch", "\"16KiB\"", size).unwrap_or(usual.batch_bytes),
        copies: copies.map_or(usual.copies, |copies| copies as u8),
        to: table.read("to", |value| names.read(value)).unwrap_or(usual.to),
        tenants: table.read("tenants", |value| value.number((1, 100))).map_or(usual.tenants, |tenants| tenants as u16),
        retries: table.read("retries", |value| value.number((0, 10))).map_or(usual.retries, |retries| retries as u8),
        swings: table.parse("swings", "\"24h\"", within(DURATION_MAX)),
        queries: table.parse("queries", "\"0.2/s\"", unit::rate).unwrap_or(usual.queries),
    }
}

fn read_timeline(
    text: &str,
    root: &mut Table<'_>,
    sentences: &[Value<'_>],
    (names, nodes, duration): (&Names, &[PlannedNode], Duration),
) -> (Vec<Step>, Vec<Sentence>) {
    if sentences.len() > SENTENCES_MAX {
        root.diagnostics
            .push(sentences[SENTENCES_MAX].error(format!("a timeline has at most {SENTENCES_MAX} sentences")));
        return Default::default();
    }
    let mut read = Vec::new();
    for value in sentences {
        let sentence = value.text("\"at 10m crash a1 for 5m\"").and_then(|words| {
            let place = |range: Range<usize>| place_within(text, value, words, range);
            sentence::read(words, names).map_err(|error| error.diagnostic(&value.path, place))
        });
        match sentence {
            Ok(sentence) => read.push((sentence, value)),
            Err(diagnostic) => root.diagnostics.push(diagnostic),
        }
    }
    timeline::schedule(&read, nodes, duration).unwrap_or_else(|diagnostics| {
        root.diagnostics.extend(diagnostics);
        Default::default()
    })
}

/// Returns where `range`, a part of the string `words`, lies in the scenario file. If the string contains escapes,
/// returns the range of the whole string.
fn place_within(text: &str, value: &Value<'_>, words: &str, range: Range<usize>) -> Range<usize> {
    let start = value.span.start + 1;
    match text.get(start..).is_some_and(|rest| rest.starts_with(words)) {
        true => start + range.start..start + range.end,
        false => value.span.clone(),
    }
}

fn line_of(value: &Value<'_>, most: usize) -> Result<String, Diagnostic> {
    let text = value.text("\"some words\"")?.trim();
    if text.is_empty() || text.len() > most {
        return Err(value.error(format!("expected a text of 1 to {most} bytes")));
    }
    Ok(text.split_whitespace().collect::<Vec<_>>().join(" "))
}

fn name_of(value: &Value<'_>) -> Result<String, Diagnostic> {
    let name = value.text("\"a\"")?;
    if is_name(name) { Ok(name.to_owned()) } else { Err(value.error(selector::NAME_RULE)) }
}

fn within(most: Duration) -> impl Fn(&str) -> Result<Duration, String> {
    move |text| match unit::duration(text)? {
        time if (Duration::from_secs(1)..=most).contains(&time) => Ok(time),
        _ => Err(format!("expected a duration from 1s to {}h", most.as_secs() / 3_600)),
    }
}

/// Maximum size of a scenario file.
pub const FILE_BYTES_MAX: usize = 1 << 20;
/// Maximum number of nodes: the limit of a real mesh.
pub const NODES_MAX: usize = MEMBERS_MAX;
/// Maximum number of forwarders.
const FORWARDERS_MAX: u64 = 1_000;
/// Maximum duration of a run.
pub const DURATION_MAX: Duration = Duration::from_secs(14 * 86_400);
/// Maximum number of sentences in a timeline.
pub const SENTENCES_MAX: usize = 200;
/// Maximum number of batches in a run. It limits memory, because the simulator remembers each batch.
pub const BATCHES_MAX: f64 = 20e6;
/// Maximum size of a batch.
pub const BATCH_BYTES_MAX: u64 = 1 << 20;
const NAME_BYTES_MAX: usize = 100;
const ABOUT_BYTES_MAX: usize = 2_000;
const SETTLE_MAX: Duration = Duration::from_secs(600);
/// Default network: one data centre.
const NETWORK: Quality = Quality {
    latency: (Duration::from_micros(200), Duration::from_millis(3)),
    loss_per_mille: 0,
    duplicated_per_mille: 0,
    bytes_per_second: None,
};
/// Default disk: an SSD with measured fsync times.
const DISK: DiskPlan = DiskPlan {
    fsync: [Duration::from_micros(150), Duration::from_micros(230), Duration::from_millis(14)],
    bytes_per_second: 500 << 20,
};

#[cfg(test)]
mod tests;
