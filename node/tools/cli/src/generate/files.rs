//! Writes pushes into files, so that several systems can be given the same logs.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::Path;

use logmesh_generate::{Kind, Stream};

use super::batches::{Batch, labels};
use super::otlp;

/// A directory with two files for each push.
#[derive(Debug)]
pub(super) struct PushFiles<'a> {
    directory: &'a Path,
    kind: Kind,
    count: u64,
    /// The labels of each stream as a JSON object.
    labels: BTreeMap<Stream, String>,
}

impl<'a> PushFiles<'a> {
    /// Creates the directory. Fails if it has files, which would be mixed with the new ones.
    pub(super) fn create(directory: &'a Path, kind: Kind) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        if fs::read_dir(directory)?.next().is_some() {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        Ok(Self { directory, kind, count: 0, labels: BTreeMap::new() })
    }

    /// Writes the files of the next push.
    pub(super) fn add(&mut self, batch: &Batch) -> io::Result<()> {
        let path = self.directory.join(format!("{:08}", self.count));
        self.count += 1;
        fs::write(path.with_extension("push"), batch.encode(self.kind))?;
        fs::write(path.with_extension("ndjson"), self.records(batch)?)
    }

    /// Returns one JSON object for each entry: `time` in nanoseconds since 1970, `labels`, and either the text `line` or,
    /// if the entry is JSON, the object `log`.
    fn records(&mut self, batch: &Batch) -> io::Result<Vec<u8>> {
        let mut out = Vec::with_capacity(2 * batch.text.len());
        for (stream, nanos, entry) in batch.entries() {
            let labels = self.labels.entry(stream).or_insert_with(|| {
                let pairs = if self.kind == Kind::Otlp { otlp::resource(stream) } else { labels(stream) };
                serde_json::Value::from_iter(pairs).to_string()
            });
            write!(out, r#"{{"time":{nanos},"labels":{labels},"#)?;
            if entry.starts_with('{') {
                write!(out, r#""log":{entry}"#)?;
            } else {
                out.extend_from_slice(br#""line":"#);
                serde_json::to_writer(&mut out, entry)?;
            }
            out.extend_from_slice(b"}\n");
        }
        Ok(out)
    }
}
