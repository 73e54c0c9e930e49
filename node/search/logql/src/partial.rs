//! Partial results of a query. Nodes send them to the coordinator, which can merge them in any order.

mod log_encoding;

use logmesh_base::record::Labels;
use logmesh_base::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::fingerprint::Fingerprint;
use crate::groups::{Cell, GroupsPart};
use crate::series_labels::SeriesLabels;
use crate::summary::Summary;

/// A partial result of a query, computed from some of the rows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Partial {
    /// For a log query: the first lines in the requested order, up to the limit.
    #[serde(with = "log_encoding")]
    Log {
        /// The labels of the streams.
        streams: Vec<Labels>,
        /// The lines.
        entries: Vec<Entry>,
    },
    /// For a metric query: the series of its range aggregations.
    Metric {
        /// The series of each range aggregation.
        leaves: Vec<Vec<SeriesPart>>,
    },
    /// For a [`crate::Pass`] of a metric query: groups of its range aggregations.
    Groups(Vec<GroupsPart>),
}

/// A line in the result of a log query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The index of its stream's labels.
    pub stream: u32,
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// The position of this line among the lines of the same stream with the same timestamp.
    pub rank: u32,
    /// The line with the changes of the pipeline.
    pub line: String,
    /// The line as stored, if the pipeline changed it. Needed to find duplicates.
    pub stored: Option<String>,
    /// The fingerprint of the stored metadata, if it does not follow from `metadata`.
    #[serde(skip)]
    pub stored_metadata: Option<Fingerprint>,
    /// The labels of the stream after the pipeline, if the pipeline changed them.
    pub labels: Option<Labels>,
    /// The metadata of the line. A name that is also a stream label gets the suffix `_extracted`.
    pub metadata: Vec<(String, String)>,
    /// The labels extracted by parsers, including `__error__`.
    pub parsed: Vec<(String, String)>,
}

/// A series of a range aggregation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SeriesPart {
    /// Its labels.
    pub labels: SeriesLabels,
    /// The index of the first step with a value.
    pub first: u32,
    /// The number of lines for each step.
    pub counts: Vec<u64>,
    /// The total size of the lines in bytes for each step. Empty if the function does not need it.
    pub bytes: Vec<u64>,
    /// The summaries of the samples in successive intervals of time, oldest first. Empty if the function only counts
    /// lines.
    pub panes: Vec<Pane>,
}

/// A summary of the samples in an interval of time, called a pane. A new pane begins wherever the range of a step
/// begins or ends, so each range consists of whole panes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pane {
    /// The number of the pane. Later panes have greater numbers, up to twice the number of steps.
    pub number: u32,
    /// The summary.
    pub summary: Summary,
}

impl Partial {
    /// Splits the result into parts of about `bytes_max` bytes, because messages between nodes have a maximum size. An
    /// entry or series that is larger gets its own part.
    pub fn split(self, bytes_max: usize) -> Vec<Partial> {
        match self {
            Partial::Log { streams, entries } => split_log(&streams, entries, bytes_max),
            Partial::Metric { leaves } => split_metric(leaves, bytes_max),
            Partial::Groups(parts) => split_groups(parts, bytes_max),
        }
    }

    /// Returns the approximate size of the result in bytes.
    pub fn size_bytes(&self) -> usize {
        match self {
            Partial::Log { streams, entries } => {
                let streams: usize = streams.iter().map(|labels| labels_bytes(labels.iter())).sum();
                streams + entries.iter().map(entry_bytes).sum::<usize>()
            }
            Partial::Metric { leaves } => leaves.iter().flatten().map(series_bytes).sum(),
            Partial::Groups(parts) => parts.iter().map(GroupsPart::size_bytes).sum(),
        }
    }
}

impl Entry {
    /// Returns the fingerprint of the stored metadata. `stream` has the labels of the stream before the pipeline.
    pub(crate) fn fingerprint(&self, stream: &Labels) -> Fingerprint {
        self.stored_metadata.unwrap_or_else(|| Fingerprint::of_shown(stream, &self.metadata))
    }
}

impl Pane {
    /// Moves the summary out of a cell.
    pub(crate) fn take(cell: &mut Cell<Option<Summary>>) -> Option<Self> {
        Some(Self { number: cell.span.number(), summary: cell.value.take()? })
    }
}

fn split_groups(parts: Vec<GroupsPart>, bytes_max: usize) -> Vec<Partial> {
    let (mut lists, mut bytes) = (vec![Vec::new()], 0);
    for part in parts.into_iter().flat_map(|part| part.split(bytes_max)) {
        if bytes > 0 && bytes + part.size_bytes() > bytes_max {
            lists.push(Vec::new());
            bytes = 0;
        }
        bytes += part.size_bytes();
        lists.last_mut().expect("there is always one").push(part);
    }
    lists.into_iter().map(Partial::Groups).collect()
}

fn split_log(streams: &[Labels], entries: Vec<Entry>, bytes_max: usize) -> Vec<Partial> {
    let streams_bytes: Vec<usize> = streams.iter().map(|labels| labels_bytes(labels.iter())).collect();
    let mut parts = Vec::new();
    let (mut part_streams, mut part_entries, mut bytes) = (Vec::new(), Vec::new(), 0);
    let mut places = vec![None; streams.len()];
    for mut entry in entries {
        let at = entry.stream as usize;
        let Some(labels) = streams.get(at) else { continue };
        let entry_bytes = entry_bytes(&entry);
        if !part_entries.is_empty() && bytes + entry_bytes + streams_bytes[at] > bytes_max {
            let (streams, entries) = (std::mem::take(&mut part_streams), std::mem::take(&mut part_entries));
            parts.push(Partial::Log { streams, entries });
            places.fill(None);
            bytes = 0;
        }
        entry.stream = *places[at].get_or_insert_with(|| {
            part_streams.push(labels.clone());
            bytes += streams_bytes[at];
            u32::try_from(part_streams.len() - 1).expect("as many as there were before, in u32")
        });
        bytes += entry_bytes;
        part_entries.push(entry);
    }
    if !part_entries.is_empty() || parts.is_empty() {
        parts.push(Partial::Log { streams: part_streams, entries: part_entries });
    }
    parts
}

fn split_metric(leaves: Vec<Vec<SeriesPart>>, bytes_max: usize) -> Vec<Partial> {
    let empty = vec![Vec::new(); leaves.len()];
    let mut parts = vec![empty.clone()];
    let mut bytes = 0;
    for (leaf, series) in leaves.into_iter().enumerate() {
        for one in series.into_iter().flat_map(|one| split_series(one, bytes_max)) {
            let one_bytes = series_bytes(&one);
            if bytes > 0 && bytes + one_bytes > bytes_max {
                parts.push(empty.clone());
                bytes = 0;
            }
            bytes += one_bytes;
            parts.last_mut().expect("there is always one")[leaf].push(one);
        }
    }
    parts.into_iter().map(|leaves| Partial::Metric { leaves }).collect()
}

/// Splits a series with more than about `bytes_max` bytes of samples into several series with the same labels.
fn split_series(mut one: SeriesPart, bytes_max: usize) -> Vec<SeriesPart> {
    let all = std::mem::take(&mut one.panes);
    let template = SeriesPart { first: 0, counts: Vec::new(), bytes: Vec::new(), ..one.clone() };
    let mut parts = vec![one];
    let mut bytes = 0;
    for mut pane in all {
        pane.summary.settle();
        loop {
            let rest = pane.summary.split_off((bytes_max / VALUE_BYTES).max(1));
            let more = pane_bytes(&pane);
            if bytes > 0 && bytes + more > bytes_max {
                parts.push(template.clone());
                bytes = 0;
            }
            bytes += more;
            let number = pane.number;
            parts.last_mut().expect("there is always one").panes.push(pane);
            let Some(summary) = rest else { break };
            // The rest of the pane needs a new part, because a part may contain each pane only once.
            parts.push(template.clone());
            bytes = 0;
            pane = Pane { number, summary };
        }
    }
    parts
}

/// Returns the approximate size of a series in bytes. Counters are encoded as varints of at most ten bytes.
fn series_bytes(one: &SeriesPart) -> usize {
    let panes: usize = one.panes.iter().map(pane_bytes).sum();
    labels_bytes(one.labels.iter()) + 10 * (one.counts.len() + one.bytes.len()) + panes + 16
}

fn pane_bytes(pane: &Pane) -> usize {
    PANE_BYTES + pane.summary.values() as usize * VALUE_BYTES
}

/// Approximate encoded size of [`Entry::stored_metadata`].
const FINGERPRINT_BYTES: usize = 24;
/// Approximate size of a pane without its individual values.
const PANE_BYTES: usize = 64;
/// Maximum encoded size of a number in bytes. A sample that is stored with its time consists of two numbers.
const VALUE_BYTES: usize = 10;

/// Returns the approximate size of an entry in bytes.
pub(crate) fn entry_bytes(entry: &Entry) -> usize {
    let pairs = entry.metadata.iter().chain(&entry.parsed);
    let changed = entry.stored.as_ref().map_or(0, String::len)
        + entry.stored_metadata.map_or(0, |_| FINGERPRINT_BYTES)
        + entry.labels.as_ref().map_or(0, |labels| labels_bytes(labels.iter()));
    entry.line.len() + changed + 34 + pairs.map(|(name, value)| name.len() + value.len() + 8).sum::<usize>()
}

/// Returns the approximate size of labels in bytes.
pub(crate) fn labels_bytes<'a>(labels: impl Iterator<Item = (&'a str, &'a str)>) -> usize {
    8 + labels.map(|(name, value)| name.len() + value.len() + 8).sum::<usize>()
}
