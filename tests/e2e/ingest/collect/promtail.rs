//! From a configuration of Promtail to the collected records. The collector runs in the test's process, which is quick.

mod globs;
mod stages;
mod times;
mod warnings;

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_collect::{Collector, Settings, SourceStatus};
use logmesh_ingest::Limits;
use logmesh_protocol::record::{Chunk, Labels, metadata_pairs};
use logmesh_protocol::time::Timestamp;

use super::host::Host;
use crate::harness::run_logmesh;

/// The result of an import and of collecting with it.
struct Outcome {
    warnings: Vec<String>,
    /// The records in the order of their times.
    records: Vec<Record>,
    sources: Vec<SourceStatus>,
}

struct Record {
    nanos: i64,
    labels: BTreeMap<String, String>,
    /// The other labels than [`USUAL`], the metadata after `+`, and the line after `|`.
    text: String,
}

/// Imports a configuration in which `ROOT` is the directory of the files, and collects them.
fn collect(config: &str, files: &[(impl AsRef<str>, impl AsRef<str>)]) -> Outcome {
    let host = Host::new();
    host.append("promtail.yaml", &config.replace("ROOT/", &host.path("")));
    files.iter().for_each(|(name, text)| host.append(name.as_ref(), &format!("{}\n", text.as_ref())));
    let (status, settings, warnings) = run_logmesh(&["import", &host.path("promtail.yaml")]);
    assert!(status.success(), "{config}\n{warnings}");
    let table = &settings.parse::<toml::Table>().expect("the result is TOML")["collect"];
    let settings = Settings {
        jobs: table.get("jobs").map_or(Ok(Vec::new()), |jobs| jobs.clone().try_into()).expect("the jobs are valid"),
        sources: table["sources"].clone().try_into().expect("the sources are valid"),
        root: host.path("").into(),
        ..Settings::default()
    };
    let compile = logmesh_settings::stages::compile;
    let facts = logmesh_collect::Host { name: "a".to_owned(), data: Vec::new(), kubernetes: None, compile };
    let sources = logmesh_collect::Sources::new(&settings, &facts).expect("the settings are valid");
    let mut collector = Collector::new(sources, &BTreeMap::new()).expect("the settings are valid");
    let (mut now, mut records) = (Timestamp::from_nanos(jiff::Timestamp::now().as_nanosecond() as i64), Vec::new());
    let limits = Limits { past_max: Duration::from_hours(24 * 365 * 40), ..Limits::default() };
    for _ in 0..4 {
        let accepted = collector.poll(now).encode(&limits, now).expect("the records fit");
        assert!(accepted.rejected.is_empty(), "{}", accepted.rejected);
        accepted.groups.iter().flat_map(|group| &group.chunks).for_each(|chunk| decode(chunk, &mut records));
        collector.handle_stored();
        now = now.saturating_add(Duration::from_secs(6));
    }
    records.sort_by_key(|record| record.nanos);
    let warnings = warnings.lines().map(|line| line.replace(&host.path(""), "ROOT/")).collect();
    Outcome { warnings, records, sources: collector.status(now) }
}

/// Returns a job of `scrape_configs` with the label `job`. `stages` are the items of a list in flow style.
fn job(name: &str, glob: &str, stages: &str) -> String {
    let target = format!("{{ targets: [localhost], labels: {{ job: '{name}', __path__: 'ROOT/{glob}' }} }}");
    format!("  - {{ job_name: '{name}', static_configs: [{target}], pipeline_stages: [{stages}] }}\n")
}

fn decode(chunk: &[u8], records: &mut Vec<Record>) {
    let chunk = Chunk::decode(chunk).expect("the chunk is valid");
    for record in chunk.records().map(|record| record.expect("the record is valid")) {
        let labels = Labels::from_bytes(chunk.streams[record.stream as usize]).expect("the labels are valid");
        let own =
            labels.iter().filter(|(name, _)| !USUAL.contains(name)).map(|(name, value)| format!("{name}={value} "));
        let metadata = metadata_pairs(record.metadata);
        let metadata = metadata.iter().filter(|(name, _)| !USUAL.contains(name));
        let pairs: String = own.chain(metadata.map(|(name, value)| format!("+{name}={value} "))).collect();
        records.push(Record {
            nanos: record.timestamp.as_nanos(),
            labels: labels.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            text: format!("{pairs}|{}", String::from_utf8_lossy(record.line)),
        });
    }
}

impl Outcome {
    fn of_job<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Record> {
        self.records.iter().filter(move |record| record.labels.get("job").is_some_and(|job| job == name))
    }

    fn texts<'a>(&'a self, job: &'a str) -> Vec<&'a str> {
        self.of_job(job).map(|record| record.text.as_str()).collect()
    }
}

const USUAL: [&str; 5] = ["job", "host", "filename", "service_name", "detected_level"];
