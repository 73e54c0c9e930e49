//! Collects real files, with a simulated clock and a map as the store.

mod access;
mod formats;
mod pauses;
mod rotation;
mod times;
mod writers;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use flate2::write::GzEncoder;
use logmesh_base::time::Timestamp;
use tempfile::TempDir;

use crate::collected::Record;
use crate::{Collector, Host, JobSettings, Settings, SourceStatus, Sources};

struct World {
    directory: TempDir,
    settings: Settings,
    collector: Option<Collector>,
    now: Timestamp,
    positions: BTreeMap<String, Vec<u8>>,
    records: Vec<Record>,
    /// The records about gaps.
    reports: Vec<Record>,
}

impl World {
    /// Returns an empty host with one job for `*.log` in its root directory.
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let paths = vec![format!("{}/*.log", directory.path().display())];
        let job = JobSettings { name: "app".into(), paths, timezone: "UTC".into(), ..JobSettings::default() };
        let settings = Settings { root: directory.path().into(), jobs: vec![job], ..Settings::default() };
        Self {
            directory,
            settings,
            collector: None,
            now: START,
            positions: BTreeMap::new(),
            records: Vec::new(),
            reports: Vec::new(),
        }
    }

    /// Returns an empty host with one job for `glob`.
    fn with_glob(glob: &str) -> Self {
        let mut world = Self::new();
        world.settings.jobs[0].paths = vec![world.path(glob).display().to_string()];
        world
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn append(&mut self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        let mut file = File::options().create(true).append(true).open(self.path(name)).unwrap();
        file.write_all(bytes.as_ref()).unwrap();
        self.now = self.now.saturating_add(Duration::from_millis(1));
        file.set_modified(UNIX_EPOCH + Duration::from_nanos(self.now.as_nanos() as u64)).unwrap();
    }

    fn rename(&self, from: &str, to: &str) {
        fs::create_dir_all(self.path(to).parent().unwrap()).unwrap();
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn remove(&self, name: &str) {
        fs::remove_file(self.path(name)).unwrap();
    }

    fn copy(&mut self, from: &str, to: &str) {
        self.append(to, fs::read(self.path(from)).unwrap());
    }

    fn truncate(&mut self, name: &str) {
        fs::write(self.path(name), "").unwrap();
        self.append(name, "");
    }

    /// Writes `NAME.gz` and keeps the original.
    fn compress(&mut self, name: &str) {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&fs::read(self.path(name)).unwrap()).unwrap();
        self.append(&format!("{name}.gz"), encoder.finish().unwrap());
    }

    fn sources(&self) -> Sources {
        let data = vec![self.path("var/../var/log/data")];
        let host = Host { name: "here".into(), data, kubernetes: None, compile: |_| Err("no stages".into()) };
        Sources::new(&self.settings, &host).unwrap()
    }

    fn collector(&mut self) -> &mut Collector {
        let collector = self.collector.take();
        self.collector.insert(collector.unwrap_or_else(|| Collector::new(self.sources(), &self.positions).unwrap()))
    }

    /// Lets time pass, polls once and stores the result.
    fn poll(&mut self, seconds: u64) {
        self.now = self.now.saturating_add(Duration::from_secs(seconds));
        let now = self.now;
        let collected = self.collector().poll(now);
        let is_changed = collected.positions.iter().any(|(key, value)| self.positions.get(key) != Some(value));
        assert!(is_changed || collected.records.is_empty());
        self.positions.extend(collected.positions);
        self.positions.retain(|_, value| !value.is_empty());
        for record in collected.records {
            if record.metadata.contains_key("collect_gap") { &mut self.reports } else { &mut self.records }
                .push(record);
        }
        self.collector().handle_stored();
    }

    /// Polls until all waits are over.
    fn settle(&mut self) {
        (0..12).for_each(|_| self.poll(30));
    }

    fn kill(&mut self) {
        self.collector = None;
    }

    fn lines(&self) -> Vec<&str> {
        self.records.iter().map(|record| record.line.as_str()).collect()
    }

    fn sorted_lines(&self) -> Vec<&str> {
        let mut lines = self.lines();
        lines.sort_unstable();
        lines
    }

    fn status(&mut self) -> SourceStatus {
        let now = self.now;
        self.collector().status(now).remove(0)
    }
}

/// 2027-01-15T08:00:00Z
const START: Timestamp = Timestamp::from_nanos(1_800_000_000_000_000_000);
