//! How a query was answered: the field `explain` in the statistics of an answer.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// How a query was answered. If it needed several scans, the figures are their sums.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Explanation {
    /// Whether the times and the nodes are left out, because the client may read only some streams.
    pub restricted: bool,
    /// The time of each stage at the node that has received the query.
    pub seconds: QueryStages,
    /// The nodes that have scanned their data.
    pub nodes: Vec<NodeScan>,
    /// The ids of the nodes that were much slower than the others, or just before. Other nodes may have scanned for them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub slow: BTreeSet<String>,
    /// Advice on how to make the query faster.
    pub hints: BTreeSet<String>,
}

/// The stages of a query, in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct QueryStages {
    /// Waiting for other queries.
    pub queue: f64,
    /// Asking the nodes which batches they have.
    pub survey: f64,
    /// Waiting for the slowest scan.
    pub scan: f64,
    /// Everything else: finding the entries that several nodes have received, merging and printing.
    pub merge: f64,
}

/// The scan of one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeScan {
    /// The id of the node.
    pub node: String,
    /// The time from the request to the end of its answer.
    pub seconds: f64,
    /// The work of the node.
    pub report: Option<ScanReport>,
}

/// The work of one node for a query.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScanReport {
    /// The blocks that were skipped, by the reason.
    pub blocks_skipped: SkippedBlocks,
    /// Blocks whose entries were counted without reading them.
    pub blocks_counted: u64,
    /// Blocks of which some columns were read.
    pub blocks_read: u64,
    /// Those of the read blocks that an older release has written, so that no filter on a field can skip them.
    pub blocks_without_index: u64,
    /// The size of the read blocks on disk.
    pub block_bytes: u64,
    /// The part of `block_bytes` that was read.
    pub block_bytes_read: u64,
    /// The fields whose columns were read on their own. At most [`COLUMNS_MAX`].
    pub columns: BTreeSet<String>,
    /// Lines that were put together from all their columns.
    pub lines_rebuilt: u64,
    /// The size of the lines that were searched one by one, because they are not sealed yet.
    pub unsealed_bytes: u64,
    /// The reads from the files of the node.
    pub disk: DiskTraffic,
    /// The requests to the archive.
    pub archive: ArchiveTraffic,
    /// The use of the aggregates of earlier queries.
    pub cache: CacheUse,
    /// The time of each stage.
    pub seconds: ScanStages,
}

/// How much of the time range of a metric query a node has taken from its cache. Both are 0 for a scan without the cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CacheUse {
    /// The length of the times whose aggregates the cache had.
    pub reused_seconds: u64,
    /// The length of the times whose records were read.
    pub scanned_seconds: u64,
}

/// The reads of a node from its files, for one query. The page cache may have served them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskTraffic {
    /// Reads of blocks, headers, ledgers and indexes.
    pub reads: u64,
    /// Their total size.
    pub bytes: u64,
}

/// The requests of a node to the archive, for one query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveTraffic {
    /// Listings and reads, without retries.
    pub requests: u64,
    /// The bytes that were requested from objects.
    pub bytes: u64,
}

/// Numbers of skipped blocks, by the reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SkippedBlocks {
    /// No stream matches the selector.
    pub streams: u64,
    /// The matching streams have no entry in the time range.
    pub time: u64,
    /// No line has the text of a line filter.
    pub text: u64,
    /// No entry has the value, the number or the field that a filter asks for.
    pub fields: u64,
}

/// The stages of a scan, in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScanStages {
    /// Finding the blocks of the matching streams.
    pub plan: f64,
    /// Consulting the indexes.
    pub index: f64,
    /// Reading blocks and evaluating the query on them.
    pub read: f64,
}

impl Explanation {
    /// Adds the explanation of another scan.
    pub fn add(&mut self, other: &Self) {
        self.restricted |= other.restricted;
        self.seconds.queue += other.seconds.queue;
        self.seconds.survey += other.seconds.survey;
        self.seconds.scan += other.seconds.scan;
        self.seconds.merge += other.seconds.merge;
        other.nodes.iter().for_each(|scan| self.add_node(scan.clone()));
        self.slow.extend(other.slow.iter().cloned());
        self.hints.extend(other.hints.iter().cloned());
    }

    /// Adds the scan of a node. The nodes stay in the order of their ids.
    pub fn add_node(&mut self, scan: NodeScan) {
        let known = match self.nodes.binary_search_by(|known| known.node.cmp(&scan.node)) {
            Ok(at) => &mut self.nodes[at],
            Err(at) => return self.nodes.insert(at, scan),
        };
        known.seconds += scan.seconds;
        scan.report.iter().for_each(|report| known.report.get_or_insert_default().add(report));
    }

    /// Adds only the reads from disks of another scan, which has prepared this one.
    pub fn add_reads(&mut self, other: &Self) {
        for NodeScan { node, report, .. } in &other.nodes {
            let report = report.as_ref().map(|report| ScanReport { disk: report.disk, ..ScanReport::default() });
            if self.nodes.iter().any(|own| own.node == *node) {
                self.add_node(NodeScan { node: node.clone(), seconds: 0.0, report });
            }
        }
    }

    /// Returns the sum of the reports of all nodes.
    pub fn total(&self) -> ScanReport {
        let mut total = ScanReport::default();
        self.nodes.iter().flat_map(|scan| &scan.report).for_each(|report| total.add(report));
        total
    }
}

impl ScanReport {
    /// Adds another report.
    pub fn add(&mut self, other: &Self) {
        let (skipped, more) = (&mut self.blocks_skipped, other.blocks_skipped);
        let counts = [
            (&mut skipped.streams, more.streams),
            (&mut skipped.time, more.time),
            (&mut skipped.text, more.text),
            (&mut skipped.fields, more.fields),
            (&mut self.blocks_counted, other.blocks_counted),
            (&mut self.blocks_read, other.blocks_read),
            (&mut self.blocks_without_index, other.blocks_without_index),
            (&mut self.block_bytes, other.block_bytes),
            (&mut self.block_bytes_read, other.block_bytes_read),
            (&mut self.lines_rebuilt, other.lines_rebuilt),
            (&mut self.unsealed_bytes, other.unsealed_bytes),
            (&mut self.disk.reads, other.disk.reads),
            (&mut self.disk.bytes, other.disk.bytes),
            (&mut self.archive.requests, other.archive.requests),
            (&mut self.archive.bytes, other.archive.bytes),
            (&mut self.cache.reused_seconds, other.cache.reused_seconds),
            (&mut self.cache.scanned_seconds, other.cache.scanned_seconds),
        ];
        counts.into_iter().for_each(|(count, more)| *count = count.saturating_add(more));
        let room = COLUMNS_MAX.saturating_sub(self.columns.len());
        let columns = Vec::from_iter(other.columns.difference(&self.columns).take(room).cloned());
        self.columns.extend(columns);
        self.seconds.plan += other.seconds.plan;
        self.seconds.index += other.seconds.index;
        self.seconds.read += other.seconds.read;
    }
}

/// Maximum names in [`ScanReport::columns`]. Further ones are left out.
pub const COLUMNS_MAX: usize = 32;
