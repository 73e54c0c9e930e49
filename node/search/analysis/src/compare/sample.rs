//! Samples that consist of the lines with the smallest hashes. They depend only on the set of lines, not on their order
//! or on the nodes that have them (Cohen and Kaplan, "Summarizing data using bottom-k sketches", 2007).

use std::collections::BTreeMap;

use logmesh_base::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::{FieldSource, SetSize};

/// The samples of the selection and of the baseline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Samples(pub(super) [Sample; 2]);

/// Limits the samples of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampleLimit {
    /// Maximum size of each sample.
    bytes: usize,
    /// For each set, the smallest hash that is not needed.
    bounds: [u64; 2],
}

/// All lines of a set whose hashes are less than a bound.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sample {
    /// Number of lines in the set.
    count: u64,
    lines: BTreeMap<u64, Line>,
    bound: u64,
    bytes: usize,
    bytes_max: usize,
    /// Whether the line at the bound was left out because of `bytes_max`.
    is_full: bool,
}

/// A line in a sample.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Line {
    pub(super) timestamp: Timestamp,
    /// Names and values, encoded like structured metadata. An empty value stands for one that is too long.
    pub(super) fields: [(FieldSource, Box<[u8]>); 3],
}

impl SampleLimit {
    /// Returns the limit for the first scan. Together, the nodes return at most a few times the size of a sample.
    pub fn first(nodes: usize) -> Self {
        Self { bytes: SAMPLE_BYTES_MAX * SURPLUS / nodes.max(SURPLUS), bounds: [u64::MAX; 2] }
    }
}

impl Samples {
    pub(super) fn new(limit: SampleLimit) -> Self {
        let bytes_max = limit.bytes.min(SAMPLE_BYTES_MAX);
        let empty = |bound| Sample { count: 0, lines: BTreeMap::new(), bound, bytes: 0, bytes_max, is_full: false };
        Self(limit.bounds.map(empty))
    }

    /// Merges the samples of nodes, in any order.
    pub fn merge(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut merged = Self::new(SampleLimit::first(1));
        for part in parts {
            merged.0.iter_mut().zip(part.0).for_each(|(sample, part)| sample.merge(part));
        }
        merged
    }

    /// Returns the limit for another scan if a merged sample is too small. This happens if few nodes of a large mesh have
    /// most lines. The bound of such a sample at least doubles with each scan, and two scans nearly always suffice.
    pub fn next_limit(&self) -> Option<SampleLimit> {
        let is_done = self.0.iter().all(|sample| sample.is_full || sample.is_whole());
        let bounds = self.0.each_ref().map(|sample| {
            let factor = 2 * SAMPLE_BYTES_MAX / sample.bytes.max(LINE_BYTES_MIN);
            sample.bound.max(1).saturating_mul(factor as u64)
        });
        (!is_done).then_some(SampleLimit { bytes: SAMPLE_BYTES_MAX, bounds })
    }

    /// Returns the approximate size in memory.
    pub fn size_bytes(&self) -> usize {
        self.0.iter().flat_map(Sample::lines).map(Line::size_bytes).sum()
    }

    /// Returns the number of lines in both sets.
    pub fn lines(&self) -> u64 {
        self.0[0].count.saturating_add(self.0[1].count)
    }

    /// Returns samples that have the same share of their sets, unless that leaves fewer than [`THINNED_LINES_MIN`] lines. A
    /// smaller share misses more of the units that have few lines.
    pub(super) fn thinned(&self) -> Self {
        let common = self.0.iter().filter(|sample| !sample.lines.is_empty()).map(|sample| sample.bound).min();
        Self(self.0.each_ref().map(|sample| {
            let least = sample.lines.keys().nth(THINNED_LINES_MIN).copied().unwrap_or(u64::MAX);
            sample.filtered(|hash| hash < least.max(common.unwrap_or(u64::MAX)))
        }))
    }

    pub(super) fn sizes(&self) -> [SetSize; 2] {
        self.0.each_ref().map(|sample| {
            let examined = sample.lines.len() as u64;
            // If several nodes have received a line, `count` includes it several times, but the sample only once.
            SetSize { lines: if sample.is_whole() { examined } else { sample.count }, examined }
        })
    }
}

impl Sample {
    /// Counts a line. Calls `line` only if the sample needs it.
    pub(super) fn add(&mut self, hash: u64, line: impl FnOnce() -> Line) {
        self.count += 1;
        self.insert(hash, line);
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = &Line> {
        self.lines.values()
    }

    pub(super) fn hashed_lines(&self) -> impl Iterator<Item = (u64, &Line)> {
        self.lines.iter().map(|(hash, line)| (*hash, line))
    }

    /// Returns the lines with the wanted hashes. The result must not be merged.
    pub(super) fn filtered(&self, is_wanted: impl Fn(u64) -> bool) -> Self {
        let wanted = self.hashed_lines().filter(|(hash, _)| is_wanted(*hash));
        Self { lines: wanted.map(|(hash, line)| (hash, line.clone())).collect(), ..*self }
    }

    fn is_whole(&self) -> bool {
        self.bound == u64::MAX
    }

    fn merge(&mut self, part: Self) {
        self.count = self.count.saturating_add(part.count);
        self.cut(part.bound, part.is_full && part.bytes_max == self.bytes_max);
        part.lines.into_iter().for_each(|(hash, line)| self.insert(hash, || line));
    }

    fn insert(&mut self, hash: u64, line: impl FnOnce() -> Line) {
        if hash >= self.bound || self.lines.contains_key(&hash) {
            return;
        }
        self.bytes += self.lines.entry(hash).or_insert_with(line).size_bytes();
        while self.bytes > self.bytes_max {
            let (last, _) = self.lines.last_key_value().expect("only lines have a size");
            self.cut(*last, true);
        }
    }

    /// Lowers the bound, and removes the lines from there on.
    fn cut(&mut self, bound: u64, is_full: bool) {
        if bound < self.bound {
            (self.bound, self.is_full) = (bound, is_full);
            self.bytes -= self.lines.split_off(&bound).values().map(Line::size_bytes).sum::<usize>();
        }
    }
}

impl Line {
    fn size_bytes(&self) -> usize {
        self.fields.iter().map(|(_, pairs)| pairs.len()).sum::<usize>().max(LINE_BYTES_MIN)
    }
}

/// Maximum lines in a sample. With 10,000 lines, the standard error of a share is at most half a percentage point. Unit
/// tests use fewer lines, so that they reach the limit.
pub(super) const SAMPLE_LINES_MAX: usize = if cfg!(test) { 1_000 } else { 10_000 };
/// Minimum lines that thinning leaves in a sample.
const THINNED_LINES_MIN: usize = SAMPLE_LINES_MAX / 10;
/// A smaller line counts as this size, so that one limit covers both the number of lines and their size.
const LINE_BYTES_MIN: usize = 600;
/// Maximum size of a sample. The lines with the largest hashes are left out.
const SAMPLE_BYTES_MAX: usize = SAMPLE_LINES_MAX * LINE_BYTES_MIN;
/// One scan suffices unless a node has this many times more lines than the average. A guess.
const SURPLUS: usize = 3;
