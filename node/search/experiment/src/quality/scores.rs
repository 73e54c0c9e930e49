//! Counts the negative and positive labels at each score, for the AUC.
//!
//! Scores are exact until there are too many. Then all lose their last bits. The result depends neither on the order of the
//! scores nor on their division among nodes and passes.

use std::collections::{BTreeMap, HashMap};

use foldhash::fast::RandomState;
use serde::{Deserialize, Serialize};

/// The scores of all cells.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Scores {
    /// The number of bits that each score has lost.
    shift: u32,
    counts: HashMap<(u16, Key), [u32; 2], RandomState>,
}

/// A score, in a form that sorts like it: its part of the number line, and bits.
pub(super) type Key = (u8, u64);
/// Scores in ascending order, each with its negative and positive labels.
pub(super) type Curve = BTreeMap<Key, [u64; 2]>;

impl Scores {
    /// Counts a label at a finite score, in each of some cells.
    #[inline]
    pub(super) fn add(&mut self, cells: &[usize], score: f64, is_positive: bool) {
        // Probabilities near 1 need as much precision as those near 0. The difference from 1 is exact.
        let (part, bits) = match score {
            ..0.0 => (0, !score.to_bits()),
            ..=0.5 => (1, score.to_bits()),
            ..=1.0 => (2, !(1.0 - score).to_bits()),
            _ => (3, score.to_bits()),
        };
        for cell in cells {
            let counts = self.counts.entry((*cell as u16, (part, bits >> self.shift))).or_default();
            counts[usize::from(is_positive)] = counts[usize::from(is_positive)].saturating_add(1);
        }
        if self.counts.len() > SCORES_MAX {
            self.coarsen();
        }
    }

    pub(super) fn merge(&mut self, mut other: Self) {
        if other.shift > self.shift {
            std::mem::swap(self, &mut other);
        }
        for ((cell, (part, bits)), counts) in other.counts {
            self.insert((cell, (part, bits >> (self.shift - other.shift))), counts);
            if self.counts.len() > SCORES_MAX {
                self.coarsen();
            }
        }
    }

    /// Returns the curve of each cell.
    pub(super) fn into_curves(self) -> BTreeMap<usize, Curve> {
        let mut all = Vec::from_iter(self.counts);
        all.sort_unstable();
        let cells = all.chunk_by(|(one, _), (other, _)| one.0 == other.0);
        let curve =
            |cell: &[((u16, Key), [u32; 2])]| cell.iter().map(|((_, key), it)| (*key, it.map(u64::from))).collect();
        cells.map(|cell| (cell[0].0.0.into(), curve(cell))).collect()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.counts.capacity() * size_of::<((u16, Key), [u32; 2])>()
    }

    /// Drops bits until the scores fit. The first bits go in large steps, because they rarely matter.
    #[cold]
    fn coarsen(&mut self) {
        while self.counts.len() > SCORES_MAX {
            let more = if self.shift < 32 { 16 } else { 1 };
            for ((cell, (part, bits)), counts) in Vec::from_iter(self.counts.drain()) {
                self.insert((cell, (part, bits >> more)), counts);
            }
            self.shift += more;
        }
    }

    fn insert(&mut self, key: (u16, Key), more: [u32; 2]) {
        let counts = self.counts.entry(key).or_default();
        *counts = [0, 1].map(|label| counts[label].saturating_add(more[label]));
    }
}

/// Returns the AUC, in which a tie counts half, its variance by DeLong and others (1988), and the number of the rarer label.
/// Returns `None` unless both labels occur.
pub(super) fn auc(curve: &Curve) -> Option<(f64, f64, u64)> {
    let totals = [0, 1].map(|label| curve.values().map(|counts| counts[label]).sum::<u64>());
    let rarer = Some(totals[0].min(totals[1])).filter(|rarer| *rarer > 0)?;
    // For each label: the labels so far, and the sums of the shares of the other label that are on the right side.
    let (totals, [mut below, mut sums, mut squares]) = (totals.map(|total| total as f64), [[0.0; 2]; 3]);
    for counts in curve.values().map(|counts| counts.map(|count| count as f64)) {
        let lower = [0, 1].map(|label| (below[label] + counts[label] / 2.0) / totals[label]);
        for (label, share) in [1.0 - lower[1], lower[0]].into_iter().enumerate() {
            below[label] += counts[label];
            sums[label] += counts[label] * share;
            squares[label] += counts[label] * share * share;
        }
    }
    let auc = sums[1] / totals[1];
    let variance =
        |label: usize| (squares[label] / totals[label] - auc * auc).max(0.0) / (totals[label] - 1.0).max(1.0);
    Some((auc, variance(0) + variance(1), rarer))
}

/// Maximum distinct scores of all cells together. Their table has 16 MiB.
const SCORES_MAX: usize = 400_000;
