//! What a node holds of a segment: the numbers, ids and sizes of the batches, and the Merkle tree over the ids.
//!
//! A segment that is being written or repaired has its whole [`Ledger`] in memory. A quiet segment keeps only a
//! [`LedgerSummary`], so that memory does not grow with the data stored. The entries are loaded again when they are
//! needed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::BatchId;
use crate::merkle::{Digest, LEAVES_MAX, Path, Tree};
use crate::seq_set::SeqSet;

/// The id and the sizes of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerEntry {
    /// The hash of the canonical bytes.
    pub id: BatchId,
    /// Size of the lz4 block, as it is sent.
    pub size_bytes: u32,
    /// Size of the canonical bytes.
    pub raw_bytes: u32,
}

/// The numbers, ids and sizes of all batches that a node holds of one segment. Takes at most about 3 MiB, for 65,536
/// batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ledger {
    held: SeqSet,
    /// Also stores the ids.
    tree: Tree,
    /// The compressed and the uncompressed size of each batch, in groups of 16 sequence numbers. The key is the
    /// sequence number divided by 16.
    sizes: BTreeMap<u16, Vec<(u32, u32)>>,
    totals: Sizes,
}

impl Ledger {
    /// Returns an empty ledger.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the ledger with these entries. If two have the same number, keeps the first. Ignores entries whose
    /// number is [`LEAVES_MAX`] or more.
    pub fn load(entries: impl IntoIterator<Item = (u32, LedgerEntry)>) -> Self {
        let mut sorted = BTreeMap::new();
        for (seq, entry) in entries.into_iter().filter(|(seq, _)| *seq < LEAVES_MAX) {
            sorted.entry(seq).or_insert(entry);
        }
        let tree = Tree::build(sorted.iter().map(|(seq, entry)| (*seq, entry.id)));
        let mut ledger = Self { held: sorted.keys().copied().collect(), tree, ..Self::default() };
        for (seq, entry) in sorted {
            ledger.sizes.entry(group(seq)).or_default().push((entry.size_bytes, entry.raw_bytes));
            ledger.totals.add(entry);
        }
        ledger
    }

    /// Adds an entry. If the ledger has this number with another id, keeps the existing entry and returns
    /// [`Inserted::Different`], because one of the two copies is damaged.
    pub fn insert(&mut self, seq: u32, entry: LedgerEntry) -> Inserted {
        if seq >= LEAVES_MAX {
            return Inserted::Beyond;
        }
        if let Some(id) = self.tree.id(seq) {
            return if id == entry.id { Inserted::Same } else { Inserted::Different };
        }
        let at = self.tree.rank(seq);
        self.sizes.entry(group(seq)).or_default().insert(at, (entry.size_bytes, entry.raw_bytes));
        self.tree.insert(seq, &entry.id);
        self.held.insert(seq);
        self.totals.add(entry);
        Inserted::New
    }

    /// Removes the entry of a damaged batch, and returns it.
    pub fn remove(&mut self, seq: u32) -> Option<LedgerEntry> {
        let entry = self.entry(seq)?;
        let at = self.tree.rank(seq);
        if let Some(sizes) = self.sizes.get_mut(&group(seq)) {
            sizes.remove(at);
            if sizes.is_empty() {
                self.sizes.remove(&group(seq));
            }
        }
        self.tree.remove(seq);
        self.held.remove(seq);
        self.totals.subtract(entry);
        Some(entry)
    }

    /// Returns the numbers of the batches.
    pub fn held(&self) -> &SeqSet {
        &self.held
    }

    /// Returns the root of the Merkle tree, which is equal for equal ledgers.
    pub fn root(&self) -> Digest {
        self.tree.root()
    }

    /// Returns the children of a node of the Merkle tree (see [`Tree::children`]).
    pub fn children(&self, path: Path) -> Vec<(u8, Digest)> {
        self.tree.children(path)
    }

    /// Returns the entry of the batch `seq`.
    pub fn entry(&self, seq: u32) -> Option<LedgerEntry> {
        let id = self.tree.id(seq)?;
        let (size_bytes, raw_bytes) = *self.sizes.get(&group(seq))?.get(self.tree.rank(seq))?;
        Some(LedgerEntry { id, size_bytes, raw_bytes })
    }

    /// Returns all entries, in order.
    pub fn entries(&self) -> impl Iterator<Item = (u32, LedgerEntry)> {
        let sizes = self.sizes.values().flatten();
        self.tree.iter().zip(sizes).map(|((seq, id), (size_bytes, raw_bytes))| {
            (seq, LedgerEntry { id, size_bytes: *size_bytes, raw_bytes: *raw_bytes })
        })
    }

    /// Returns the size of all batches together.
    pub fn totals(&self) -> Sizes {
        self.totals
    }

    /// Returns the total size of the held batches in `seqs`. If `seqs` has more than half of all batches, subtracts the
    /// size of the others from the total, which is faster.
    pub fn sizes(&self, seqs: &SeqSet) -> Sizes {
        let asked = seqs.intersection(&self.held);
        if asked.len() * 2 <= self.held.len() {
            return self.sum(&asked);
        }
        let others = self.sum(&self.held.difference(&asked));
        Sizes {
            batches: self.totals.batches - others.batches,
            size_bytes: self.totals.size_bytes - others.size_bytes,
            raw_bytes: self.totals.raw_bytes - others.raw_bytes,
        }
    }

    /// Returns the total size of the batches `held`, all of which must be in the ledger.
    fn sum(&self, held: &SeqSet) -> Sizes {
        let mut sizes = Sizes::default();
        for range in held.ranges() {
            let groups = self.sizes.range(group(range.start)..).flat_map(|(_, sizes)| sizes);
            let before = self.tree.rank(range.start);
            let count = (range.end - range.start) as usize;
            for (size_bytes, raw_bytes) in groups.skip(before).take(count) {
                sizes.batches += 1;
                sizes.size_bytes += u64::from(*size_bytes);
                sizes.raw_bytes += u64::from(*raw_bytes);
            }
        }
        sizes
    }

    /// Returns the first held batches of `seqs` whose total size is at most `size_bytes_max`. Returns at least one if
    /// any is held, so that a batch larger than the limit can be sent too.
    pub fn first_within(&self, seqs: &SeqSet, size_bytes_max: u64) -> SeqSet {
        let mut sum = 0;
        let entries = seqs.iter().take_while(|seq| *seq < LEAVES_MAX).filter_map(|seq| Some((seq, self.entry(seq)?)));
        let fitting = entries.enumerate().take_while(|(at, (_, entry))| {
            sum += u64::from(entry.size_bytes);
            *at == 0 || sum <= size_bytes_max
        });
        fitting.map(|(_, (seq, _))| seq).collect()
    }

    /// Returns the summary that stays in memory while the segment is quiet.
    pub fn summary(&self) -> LedgerSummary {
        LedgerSummary { held: self.held.clone(), root: self.root(), totals: self.totals }
    }
}

/// The summary of a ledger. It takes a few hundred bytes for a segment with up to 256 MiB of logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedgerSummary {
    /// The numbers of the batches.
    pub held: SeqSet,
    /// The root of the Merkle tree.
    pub root: Digest,
    /// The size of all batches together.
    pub totals: Sizes,
}

/// The saved summary of a quiet segment. A start reads it instead of the ledger and the headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentSummary {
    /// The root of the Merkle tree.
    pub root: Digest,
    /// The size of all batches together.
    pub totals: Sizes,
    /// The size of the extents on disk.
    pub sealed_bytes: u64,
}

/// A ledger in memory, or its summary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shelved {
    /// All entries are in memory.
    Warm(Box<Ledger>),
    /// Only the summary is in memory.
    Cold(LedgerSummary),
}

impl Shelved {
    /// Returns the numbers of the batches.
    pub fn held(&self) -> &SeqSet {
        match self {
            Self::Warm(ledger) => ledger.held(),
            Self::Cold(summary) => &summary.held,
        }
    }

    /// Returns the root of the Merkle tree.
    pub fn root(&self) -> Digest {
        match self {
            Self::Warm(ledger) => ledger.root(),
            Self::Cold(summary) => summary.root,
        }
    }

    /// Returns the size of all batches together.
    pub fn totals(&self) -> Sizes {
        match self {
            Self::Warm(ledger) => ledger.totals(),
            Self::Cold(summary) => summary.totals,
        }
    }

    /// Returns the whole ledger, if it is in memory.
    pub fn warm(&self) -> Option<&Ledger> {
        match self {
            Self::Warm(ledger) => Some(ledger),
            Self::Cold(_) => None,
        }
    }

    /// Returns the whole ledger for changes, if it is in memory.
    pub fn warm_mut(&mut self) -> Option<&mut Ledger> {
        match self {
            Self::Warm(ledger) => Some(ledger),
            Self::Cold(_) => None,
        }
    }

    /// Reduces the ledger to its summary.
    pub fn cool(&mut self) {
        if let Self::Warm(ledger) = self {
            *self = Self::Cold(ledger.summary());
        }
    }
}

/// The result of adding an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inserted {
    /// It was added.
    New,
    /// It was there already.
    Same,
    /// The ledger has another batch with this number, and keeps it. One of the two copies is damaged.
    Different,
    /// The number is invalid, because it is [`LEAVES_MAX`] or more.
    Beyond,
}

/// The size of some batches together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sizes {
    /// Number of batches.
    pub batches: u64,
    /// Size as lz4 blocks, as they are sent.
    pub size_bytes: u64,
    /// Size of the canonical bytes.
    pub raw_bytes: u64,
}

impl Sizes {
    fn add(&mut self, entry: LedgerEntry) {
        self.batches += 1;
        self.size_bytes += u64::from(entry.size_bytes);
        self.raw_bytes += u64::from(entry.raw_bytes);
    }

    fn subtract(&mut self, entry: LedgerEntry) {
        self.batches -= 1;
        self.size_bytes -= u64::from(entry.size_bytes);
        self.raw_bytes -= u64::from(entry.raw_bytes);
    }
}

fn group(seq: u32) -> u16 {
    (seq / 16) as u16
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::*;

    fn entry(seed: u32) -> LedgerEntry {
        LedgerEntry { id: BatchId::of(&seed.to_le_bytes()), size_bytes: seed % 100 + 1, raw_bytes: 3 * seed }
    }

    proptest! {
        #[test]
        fn it_does_what_a_map_does(history in vec((0u32..70, 0u32..3, any::<bool>()), 0..90), asked in btree_set(0u32..70, 0..30)) {
            let (mut ledger, mut model) = (Ledger::new(), BTreeMap::new());
            for (seq, seed, removes) in history {
                if removes {
                    prop_assert_eq!(ledger.remove(seq), model.remove(&seq));
                    continue;
                }
                let inserted = match model.get(&seq) {
                    None => Inserted::New,
                    Some(known) if *known == entry(seed) => Inserted::Same,
                    Some(_) => Inserted::Different,
                };
                prop_assert_eq!(ledger.insert(seq, entry(seed)), inserted);
                model.entry(seq).or_insert(entry(seed));
                prop_assert_eq!(ledger.entry(seq), model.get(&seq).copied());
            }
            prop_assert_eq!(ledger.entries().collect::<BTreeMap<_, _>>(), model.clone());
            prop_assert_eq!(ledger.held(), &model.keys().copied().collect::<SeqSet>());
            let asked: SeqSet = asked.into_iter().collect();
            let sum = |of: fn(&LedgerEntry) -> u32| {
                model.iter().filter(|(seq, _)| asked.contains(**seq)).map(|(_, entry)| u64::from(of(entry))).sum::<u64>()
            };
            let batches = asked.intersection(ledger.held()).len();
            let sizes = Sizes { batches, size_bytes: sum(|entry| entry.size_bytes), raw_bytes: sum(|entry| entry.raw_bytes) };
            prop_assert_eq!(ledger.sizes(&asked), sizes);
            prop_assert_eq!(ledger.sizes(ledger.held()), ledger.totals());
            prop_assert_eq!(Ledger::load(model), ledger);
        }

        #[test]
        fn the_first_that_fit_a_window_fill_it(seeds in vec(0u32..1000, 0..40), bytes_max in 0u64..600) {
            let ledger = Ledger::load((0..).zip(seeds.iter().map(|seed| entry(*seed))));
            let first = ledger.first_within(ledger.held(), bytes_max);
            prop_assert_eq!(&first, &SeqSet::from_range(0..first.end()));
            prop_assert!(first.len() <= 1 || ledger.sizes(&first).size_bytes <= bytes_max);
            let more = SeqSet::from_range(0..first.end() + 1);
            prop_assert!(first == *ledger.held() || ledger.sizes(&more).size_bytes > bytes_max);
            prop_assert!(first.is_empty() == ledger.held().is_empty());
        }
    }

    #[test]
    fn a_summary_has_the_same_root_and_sizes() {
        let mut shelved = Shelved::Warm(Box::new(Ledger::load((0..100).map(|seq| (seq, entry(seq))))));
        let told = (shelved.held().clone(), shelved.root(), shelved.totals());
        shelved.cool();
        assert_eq!((shelved.held().clone(), shelved.root(), shelved.totals()), told);
        assert!(shelved.warm().is_none() && shelved.warm_mut().is_none());
    }

    #[test]
    fn numbers_beyond_the_limit_are_rejected() {
        let mut ledger = Ledger::new();
        assert_eq!(ledger.insert(LEAVES_MAX, entry(1)), Inserted::Beyond);
        assert_eq!((ledger.entry(u32::MAX), ledger.remove(LEAVES_MAX)), (None, None));
        assert_eq!(Ledger::load([(LEAVES_MAX, entry(1))]), Ledger::new());
        assert!(ledger.first_within(&SeqSet::from_range(0..u32::MAX), 1).is_empty());
    }
}
