//! Finds the extents and the unsealed batches of a segment that a reader of a time range needs.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::TimeRange;

use crate::catalog::Contents;
use crate::db::View;
use crate::error::ReadError;
use crate::held::Held;
use crate::keys::{Family, extent_key};
use crate::known_extents::{Extents, KnownTail};
use crate::partial::Sliced;
use crate::window_index::{Cover, Covered};

/// A sealed segment of which a reader needs only some extents.
#[derive(Default)]
pub(crate) struct Narrowed {
    pub(crate) held: SeqSet,
    /// Each with its needed slices, if these are enough.
    pub(crate) needed: Vec<(ExtentId, Option<Sliced>)>,
}

impl Narrowed {
    /// Returns the segments of an index that have an extent which is not `needed`.
    pub(crate) fn of(cover: &Cover, needed: &[bool]) -> Vec<(SegmentId, Self)> {
        Self::with_slices(cover, needed, BTreeMap::new())
    }

    /// Like [`Narrowed::of`], and also returns the segments with an extent whose index is in `sliced`.
    pub(crate) fn with_slices(
        cover: &Cover,
        needed: &[bool],
        mut sliced: BTreeMap<usize, Sliced>,
    ) -> Vec<(SegmentId, Self)> {
        let mut own = 0..0;
        let narrow = |extents: &[Covered]| {
            own = own.end..own.end + extents.len();
            let segment = Some(cover.id(&extents[0]).segment).filter(|segment| cover.has(segment))?;
            own.clone().find(|at| !needed[*at] || sliced.contains_key(at))?;
            let ids = extents.iter().map(|extent| cover.id(extent));
            let held = ids.clone().fold(SeqSet::new(), |held, id| held.union(&id.seqs()));
            let needed = ids.zip(own.clone()).filter(|(_, at)| needed[*at]);
            let needed = needed.map(|(id, at)| (id, sliced.remove(&at))).collect();
            Some((segment, Self { held, needed }))
        };
        cover.extents.chunk_by(|one, other| one.segment == other.segment).filter_map(narrow).collect()
    }
}

impl View<'_> {
    /// Returns the contents of a segment with only the needed headers.
    pub(crate) fn narrowed_contents(&self, narrowed: &Narrowed, range: &TimeRange) -> Result<Contents, ReadError> {
        if let Some((foreign, (first, _))) = self.foreign().zip(narrowed.needed.first()) {
            let needed = BTreeSet::from_iter(narrowed.needed.iter().map(|(id, _)| id));
            return Ok(
                foreign.contents(self.catalog(), &first.segment, |it| it.overlaps(range) && needed.contains(&it.id))
            );
        }
        let mut contents = Contents { held: narrowed.held.clone(), ..Contents::default() };
        for (id, sliced) in &narrowed.needed {
            if let Some(partial) = sliced.as_ref().and_then(|sliced| self.partial_header(*id, sliced)) {
                contents.headers.push(partial);
                continue;
            }
            let value = self.value(Family::Extents, &extent_key(id))?.ok_or(ReadError::Damaged);
            match value.and_then(|value| self.db.catalog.find(*id, &value, range)) {
                Ok(found) => contents.headers.extend(found.within(range)),
                Err(ReadError::Damaged) => contents.damaged = contents.damaged.union(&id.seqs()),
                Err(error) => return Err(error),
            }
        }
        Ok(contents)
    }

    /// Returns the contents of a segment.
    pub(crate) fn contents(&self, segment: &SegmentId, range: &TimeRange) -> Result<Contents, ReadError> {
        if let Some(foreign) = self.foreign() {
            return Ok(foreign.contents(self.catalog(), segment, |entry| entry.overlaps(range)));
        }
        let Some(Extents { headers, sealed, has_tail, tail }) =
            self.db.known_extents.find(self.version, segment, range)
        else {
            return self.read_contents(segment, range);
        };
        let first_unsealed = sealed.ranges().next().filter(|seqs| seqs.start == 0).map_or(0, |seqs| seqs.end);
        let mut contents = Contents { headers, held: sealed, ..Contents::default() };
        if has_tail {
            self.add_tail(segment, (first_unsealed, tail), &mut contents)?;
        }
        Ok(contents)
    }

    /// Adds the unsealed batches from `first` on. Reads the ledger only for those that are not `known`.
    fn add_tail(
        &self,
        segment: &SegmentId,
        (first, known): (u32, KnownTail),
        to: &mut Contents,
    ) -> Result<(), ReadError> {
        let last_write = self.last_write();
        let known = if known.last_write <= last_write { &known.batches[..] } else { &[] };
        let next = first + known.len() as u32;
        (to.tail, to.held) = (known.to_vec(), to.held.union(&SeqSet::from_range(first..next)));
        for held in self.held_from(segment, next)? {
            if let Held::Batch(seq, entry) = held {
                to.add_batch(seq, entry);
            }
        }
        let added = to.tail[known.len()..].iter().zip(next..).take_while(|((seq, _), next)| seq == next).count();
        if added >= KNOWN_TAIL_STEP {
            let batches = to.tail[..known.len() + added].into();
            self.db.known_extents.remember_tail(self.version, segment, KnownTail { batches, last_write });
        }
        Ok(())
    }

    /// Returns the contents of a segment if this takes no read, because it is known to have no tail.
    pub(crate) fn sealed_contents(&self, segment: &SegmentId, range: &TimeRange) -> Option<Contents> {
        if self.foreign().is_some() {
            return None;
        }
        let Extents { headers, sealed, .. } =
            self.db.known_extents.find(self.version, segment, range).filter(|known| !known.has_tail)?;
        Some(Contents { headers, held: sealed, ..Contents::default() })
    }

    /// Returns the batches of the extent `id` that a scan reads. `only` restricts those of its segment.
    pub(crate) fn wanted(&self, id: &ExtentId, only: Option<&SeqSet>) -> SeqSet {
        // The extents of objects can overlap.
        let located = self.foreign().and_then(|foreign| foreign.find(id).ok());
        let seqs = located.map_or_else(|| id.seqs(), |located| located.seqs.intersection(&id.seqs()));
        only.map_or_else(|| seqs.clone(), |only| only.intersection(&seqs))
    }

    /// Returns the ledger entries of the extent `id`, or `None` if the ledger does not list it.
    pub(crate) fn ledger_of(&self, id: &ExtentId) -> Result<Option<Vec<LedgerEntry>>, ReadError> {
        if let Some(foreign) = self.foreign() {
            return foreign.ledger(id);
        }
        Ok(match self.held_at(&id.segment, id.from)? {
            Some(Held::Extent(found, entries)) if found == *id => Some(entries),
            Some(_) | None => None,
        })
    }

    fn read_contents(&self, segment: &SegmentId, range: &TimeRange) -> Result<Contents, ReadError> {
        let (filed, mut contents, mut sealed) = (self.filed(segment)?, Contents::default(), SeqSet::new());
        let range_of = |(id, _): &(ExtentId, _)| (id.from, id.to);
        for held in self.held(segment)? {
            match held {
                Held::Batch(seq, entry) => contents.add_batch(seq, entry),
                Held::Extent(id, _) => {
                    sealed = sealed.union(&id.seqs());
                    if filed.binary_search_by_key(&(id.from, id.to), range_of).is_err() {
                        contents.damaged = contents.damaged.union(&id.seqs());
                    }
                }
            }
        }
        contents.held = contents.held.union(&sealed);
        let mut extents = Vec::with_capacity(filed.len());
        for (id, value) in filed {
            match self.db.catalog.find(id, &value, range) {
                Ok(found) => extents.push(found),
                Err(ReadError::Damaged) => contents.damaged = contents.damaged.union(&id.seqs()),
                Err(error) => return Err(error),
            }
        }
        if contents.damaged.is_empty() {
            self.db.known_extents.remember(self.version, segment, &extents, (sealed, !contents.tail.is_empty()));
        }
        contents.headers = extents.into_iter().filter_map(|found| found.within(range)).collect();
        Ok(contents)
    }
}

impl Contents {
    fn add_batch(&mut self, seq: u32, entry: LedgerEntry) {
        self.tail.push((seq, entry));
        self.held.insert(seq);
    }
}

/// Number of new unsealed batches from which their ledger entries are remembered.
const KNOWN_TAIL_STEP: usize = 64;
