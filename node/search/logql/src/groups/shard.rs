//! The records of the groups whose hashes have the same first bits.
//!
//! New records are only appended. From time to time they are settled: those with equal keys and spans are combined, with a
//! hash table that exists only meanwhile. A shard is so small that this table fits into the cache of a core.

use super::amounts::Amounts;
use super::record::{self, Identity, Record, Word};
use super::{Cell, Cells, Group, Kept, Span, Value};

/// The records of some groups.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Shard {
    /// The latest records. Their amounts are in `open`.
    stage: Stage,
    /// The records before these.
    open: Log,
    /// The other records that are not settled.
    closed: Vec<Log>,
    /// Records with different keys or spans.
    settled: Log,
    /// Whether nearly all records were new when they were last settled.
    is_diverse: bool,
}

/// A buffer that stays in the cache. Appending its records together waits for memory only once.
#[derive(Clone, Debug, PartialEq)]
struct Stage {
    words: [Word; STAGE_WORDS],
    /// The number of words in use.
    end: u32,
    len: u32,
}

/// Records and their amounts.
#[derive(Clone, Debug, Default, PartialEq)]
struct Log {
    words: Vec<Word>,
    len: usize,
    amounts: Amounts,
}

/// A hash table with linear probing. It finds numbers, such as the offsets of records.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Index {
    /// A number plus one in the bits of `mask`, and a part of its hash in the others, or 0.
    slots: Vec<u32>,
    mask: u32,
}

impl Shard {
    /// Appends a record, and takes its amount out of `amounts`. Returns by how many bytes the other records have grown,
    /// in two's complement.
    #[inline(always)]
    pub(super) fn push(&mut self, kept: Kept, record: Record<'_>, amounts: &mut Amounts, index: &mut Index) -> usize {
        let (words, mut growth) = (record.words(), 0);
        if self.stage.end as usize + words.len() > STAGE_WORDS {
            growth = self.renew(kept, index);
        }
        let (code, start) = (self.open.amounts.adopt(kept, amounts, record.code()), self.stage.end as usize);
        if let Some(staged) = self.stage.words.get_mut(start..start + words.len()) {
            staged.copy_from_slice(words);
            staged[0] = record::with_code(words[0], code);
            (self.stage.end, self.stage.len) = ((start + words.len()) as u32, self.stage.len + 1);
        } else {
            self.open.push_coded(record, code);
        }
        growth
    }

    /// Empties the stage. Settles the records if they far outnumber the settled ones, so that indexing these again costs
    /// little. Returns the growth like [`Shard::push`].
    #[inline(never)]
    fn renew(&mut self, kept: Kept, index: &mut Index) -> usize {
        if self.open.words.capacity() == 0 {
            self.open.words.reserve_exact(LOG_WORDS);
        }
        self.unstage();
        if self.open.words.len() + STAGE_WORDS <= LOG_WORDS {
            return 0;
        }
        self.close();
        let factor = if self.is_diverse { DIVERSE_FACTOR } else { SETTLE_FACTOR };
        if self.closed.iter().map(|log| log.len).sum::<usize>() <= factor * self.settled.len {
            return 0;
        }
        let before = self.size_bytes();
        self.settle(kept, index);
        self.size_bytes().wrapping_sub(before)
    }

    /// Returns the approximate memory in use.
    pub(super) fn size_bytes(&self) -> usize {
        let logs = self.logs().map(|log| size_of_val(&log.words[..]) + log.amounts.size_bytes());
        size_of_val(self.stage.used()) + logs.sum::<usize>()
    }

    /// Returns all records, whether they are settled or not.
    pub(super) fn records(&self) -> impl Iterator<Item = Record<'_>> {
        self.logs().map(|log| &log.words[..]).chain([self.stage.used()]).flat_map(record::all)
    }

    /// Adds the records of another shard.
    pub(super) fn merge(&mut self, mut other: Self) {
        if other.settled.len > self.settled.len {
            std::mem::swap(self, &mut other);
        }
        other.close();
        self.closed.extend(other.closed.into_iter().chain([other.settled]).filter(|log| log.len > 0));
    }

    /// Combines the records with equal keys and spans.
    pub(super) fn settle(&mut self, kept: Kept, index: &mut Index) {
        self.close();
        if self.closed.is_empty() {
            return;
        }
        let (len, words) =
            self.closed.iter().fold((0, 0), |(len, words), log| (len + log.len, words + log.words.len()));
        let (before, settled) = (self.settled.len, &mut self.settled);
        settled.fill(index, (len, words));
        settled.words.reserve_exact(if self.is_diverse { words } else { 0 });
        for log in self.closed.drain(..) {
            // Counts have their own copy of the loop.
            match kept {
                Kept::Count => settled.absorb(Kept::Count, log, index),
                Kept::Bytes | Kept::Sample(_) => settled.absorb(kept, log, index),
            }
        }
        settled.words.shrink_to_fit();
        self.is_diverse = settled.len - before > len - len / 32;
    }

    /// Frees the memory of equal samples. The records must be settled.
    pub(super) fn shrink(&mut self) {
        self.settled.amounts.shrink();
    }

    /// Removes the records for which `keeps` returns false. The records must be settled.
    pub(super) fn retain(&mut self, kept: Kept, keeps: impl Fn(Record<'_>) -> bool) {
        let Log { words, mut amounts, .. } = std::mem::take(&mut self.settled);
        self.settled.words.reserve_exact(words.len());
        record::for_each(&words, |record| {
            if keeps(record) {
                self.settled.push(kept, record, &mut amounts);
            }
        });
        self.settled.words.shrink_to_fit();
    }

    /// Subtracts surplus copies of lines or samples. The records of both shards must be settled.
    pub(super) fn subtract(&mut self, kept: Kept, other: &Self, index: &mut Index) {
        let Log { words, amounts, len: 1.. } = &other.settled else { return };
        let Kept::Sample(op) = kept else {
            for record in record::all(words) {
                let code = self.open.amounts.put_lines(kept, amounts.lines(kept, record.code()).negated());
                self.open.push_coded(record, code);
            }
            return;
        };
        let (own, identity) = (&mut self.settled, Identity::of_cells());
        own.fill(index, (0, 0));
        for record in record::all(words) {
            let found = index.probe(identity.hash(record), |at| identity.is_same(record, &own.words[at..]));
            if let (Ok(at), Some(less)) = (found, amounts.summary(op, record.code())) {
                let code = own.amounts.change(op, record::code(own.words[at]), |summary| summary.subtract(&less));
                own.words[at] = record::with_code(own.words[at], code);
            }
        }
    }

    /// Calls `visit` for each group, with one of its records and a copy of its cells. The records must be settled.
    #[inline]
    pub(crate) fn visit<E>(
        &self,
        kept: Kept,
        mut visit: impl FnMut(Record<'_>, Group<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let (log, amounts) = (&self.settled, &self.settled.amounts);
        match kept {
            Kept::Count => log.visit(|code| amounts.lines(kept, code).count, |one, all| visit(one, Group::Counts(all))),
            Kept::Bytes => log.visit(|code| amounts.lines(kept, code), |one, all| visit(one, Group::Bytes(all))),
            Kept::Sample(op) => log.visit(|code| amounts.summary(op, code), |one, all| visit(one, Group::Samples(all))),
        }
    }

    /// Calls `visit` for all groups like [`Shard::visit`], but without their keys. It gets the number of groups with
    /// these cells instead.
    pub(crate) fn visit_alike<E>(
        &self,
        kept: Kept,
        mut visit: impl FnMut(Group<'_>, u64) -> Result<(), E>,
    ) -> Result<(), E> {
        let (Kept::Count, Some(span)) = (kept, self.settled.only_span()) else {
            return self.visit(kept, |_, group| visit(group, 1));
        };
        // The code of a small count is the count.
        let (mut small, mut others) = ([0; SMALL_COUNTS], Vec::new());
        record::for_each(
            &self.settled.words,
            #[inline(always)]
            |record| match small.get_mut(record.code() as usize) {
                Some(groups) => *groups += 1,
                None => others.push((record.code(), 1)),
            },
        );
        (0..).zip(small).filter(|(_, groups)| *groups > 0).chain(others).try_for_each(|(code, groups)| {
            visit(
                Group::Counts(&[Cell { group: 0, span, value: self.settled.amounts.lines(kept, code).count }]),
                groups,
            )
        })
    }

    fn unstage(&mut self) {
        self.open.words.extend_from_slice(self.stage.used());
        self.open.len += self.stage.len as usize;
        (self.stage.end, self.stage.len) = (0, 0);
    }

    fn close(&mut self) {
        self.unstage();
        self.closed.extend(Some(std::mem::take(&mut self.open)).filter(|log| log.len > 0));
    }

    fn logs(&self) -> impl Iterator<Item = &Log> {
        self.closed.iter().chain([&self.open, &self.settled])
    }
}

impl Stage {
    fn used(&self) -> &[Word] {
        &self.words[..self.end as usize]
    }
}

impl Default for Stage {
    fn default() -> Self {
        Self { words: [Word::default(); STAGE_WORDS], end: 0, len: 0 }
    }
}

impl Log {
    #[inline(always)]
    fn push(&mut self, kept: Kept, record: Record<'_>, amounts: &mut Amounts) {
        let code = self.amounts.adopt(kept, amounts, record.code());
        self.push_coded(record, code);
    }

    #[inline(always)]
    fn push_coded(&mut self, record: Record<'_>, code: u32) {
        let at = self.words.len();
        self.words.extend_from_slice(record.words());
        self.words[at] = record::with_code(record.words()[0], code);
        self.len += 1;
    }

    /// Makes `index` find these records, which all differ, and leaves space for further records and their words.
    fn fill(&self, index: &mut Index, (len, words): (usize, usize)) {
        index.reset(self.len + len, self.words.len() + words);
        let (identity, mut at) = (Identity::of_cells(), 0);
        record::for_each(
            &self.words,
            #[inline(always)]
            |record| {
                let hash = identity.hash(record);
                index.insert(index.free_slot(hash), hash, at);
                at += record.words().len();
            },
        );
    }

    /// Adds each record of `other` to the one with its key and span, or appends it. `index` finds these records.
    #[inline(always)]
    fn absorb(&mut self, kept: Kept, other: Self, index: &mut Index) {
        let (identity, Self { words, mut amounts, .. }) = (Identity::of_cells(), other);
        record::for_each(
            &words,
            #[inline(always)]
            |record| {
                let hash = identity.hash(record);
                match index.probe(hash, |at| identity.is_same(record, &self.words[at..])) {
                    Ok(at) => {
                        let first = &mut self.words[at];
                        let code = self.amounts.add(kept, record::code(*first), &mut amounts, record.code());
                        *first = record::with_code(*first, code);
                    }
                    Err(slot) => {
                        index.insert(slot, hash, self.words.len());
                        self.push(kept, record, &mut amounts);
                    }
                }
            },
        );
    }

    /// Calls `visit` for each group of settled records, with its cells in the order of their spans.
    #[inline]
    fn visit<T: Value, E>(
        &self,
        value: impl Fn(u32) -> T,
        mut visit: impl FnMut(Record<'_>, &mut [Cell<T>]) -> Result<(), E>,
    ) -> Result<(), E> {
        let cell =
            |group: usize, one: Record<'_>| Cell { group: group as u32, span: one.span(), value: value(one.code()) };
        if self.only_span().is_some() {
            return record::all(&self.words).try_for_each(|record| visit(record, &mut [cell(0, record)]));
        }
        let (identity, mut index) = (Identity::of_groups(), Index::default());
        let (mut firsts, mut cells) = (Vec::<Record<'_>>::new(), Vec::with_capacity(self.len));
        index.reset(self.len, self.len);
        for record in record::all(&self.words) {
            let hash = identity.hash(record);
            let group =
                index.probe(hash, |group| identity.is_same(record, firsts[group].words())).unwrap_or_else(|slot| {
                    index.insert(slot, hash, firsts.len());
                    firsts.push(record);
                    firsts.len() - 1
                });
            cells.push(cell(group, record));
        }
        let mut cells = Cells::unsorted(cells, firsts.len());
        cells.groups().try_for_each(|cells| visit(firsts[cells[0].group as usize], cells))
    }

    /// Returns the span of all records, if there are some and their spans are equal.
    fn only_span(&self) -> Option<Span> {
        let (span, mut is_same) = (record::all(&self.words).next()?.span(), true);
        record::for_each(
            &self.words,
            #[inline(always)]
            |record| is_same &= record.span() == span,
        );
        is_same.then_some(span)
    }
}

impl Index {
    /// Empties the table, and prepares it for `len` numbers below `end`.
    fn reset(&mut self, len: usize, end: usize) {
        self.slots.clear();
        self.slots.resize((2 * len + 1).next_power_of_two(), 0);
        self.mask = u32::try_from((end + 1).next_power_of_two() - 1).expect("the memory for groups is limited");
    }

    /// Returns the number with this hash that `is_wanted` accepts, or the free slot for it.
    #[inline(always)]
    fn probe(&self, hash: u64, is_wanted: impl Fn(usize) -> bool) -> Result<usize, usize> {
        let (last, mut at) = (self.slots.len() - 1, hash as usize);
        loop {
            at &= last;
            match self.slots[at] {
                0 => return Err(at),
                slot if slot & !self.mask == self.tag(hash) && is_wanted((slot & self.mask) as usize - 1) => {
                    return Ok((slot & self.mask) as usize - 1);
                }
                _ => at += 1,
            }
        }
    }

    #[inline(always)]
    fn free_slot(&self, hash: u64) -> usize {
        self.probe(hash, |_| false).unwrap_or_else(|slot| slot)
    }

    #[inline(always)]
    fn insert(&mut self, slot: usize, hash: u64, number: usize) {
        self.slots[slot] = self.tag(hash) | (number as u32 + 1);
    }

    /// Returns the bits of a hash that a slot has. They select neither the shard nor the slot.
    #[inline(always)]
    fn tag(&self, hash: u64) -> u32 {
        (hash >> 24) as u32 & !self.mask
    }
}

/// Number of words that are allocated at once for new records.
const LOG_WORDS: usize = 1 << 11;
/// Number of words of a stage. The size of a shard is then an odd number of cache lines, so shards use all sets of a cache.
const STAGE_WORDS: usize = 55;
/// Groups with lower counts are told apart only by these, if their keys are not needed.
const SMALL_COUNTS: usize = 256;
/// Records are settled when they outnumber the settled ones by this factor.
const SETTLE_FACTOR: usize = 4;
/// The factor if settling has saved little memory.
const DIVERSE_FACTOR: usize = 32;
