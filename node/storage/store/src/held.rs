//! Reads the ledger: which batches the store holds, and which of them are in extents.

use std::ops::Range;

use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};

use crate::db::{KeyValue, View};
use crate::error::ReadError;
use crate::keys::{Family, LedgerKey, batch_key, extent_key, segment_bounds};
use crate::ledger::decode_entries;

/// The entries stored under one key of the ledger.
#[derive(Clone, Debug)]
pub(crate) enum Held {
    /// The entry of a batch in the tail.
    Batch(u32, LedgerEntry),
    /// The entries of all batches of an extent.
    Extent(ExtentId, Vec<LedgerEntry>),
}

impl Held {
    /// Returns the range of sequence numbers.
    pub(crate) fn range(&self) -> Range<u32> {
        match self {
            Held::Batch(seq, _) => *seq..*seq + 1,
            Held::Extent(id, _) => id.from..id.to,
        }
    }

    /// Returns the entry of `seq`, if it is here.
    pub(crate) fn entry(&self, seq: u32) -> Option<LedgerEntry> {
        match self {
            Held::Batch(only, entry) => (*only == seq).then_some(*entry),
            Held::Extent(id, entries) => entries.get(seq.checked_sub(id.from)? as usize).copied(),
        }
    }

    /// Decodes a key and its value.
    pub(crate) fn read(item: KeyValue) -> Result<(SegmentId, Self), ReadError> {
        let (key, value) = item?;
        let entries = decode_entries(&value).ok_or(ReadError::LedgerDamaged)?;
        match (LedgerKey::parse(&key), &entries[..]) {
            (Some(LedgerKey::Batch(segment, seq)), [entry]) => Ok((segment, Held::Batch(seq, *entry))),
            (Some(LedgerKey::Extent(id)), entries) if entries.len() == (id.to - id.from) as usize => {
                Ok((id.segment, Held::Extent(id, entries.to_vec())))
            }
            _ => Err(ReadError::LedgerDamaged),
        }
    }
}

impl View<'_> {
    /// Returns all entries of `segment` by sequence number.
    pub(crate) fn held(&self, segment: &SegmentId) -> Result<Vec<Held>, ReadError> {
        let (start, end) = segment_bounds(segment);
        self.range(Family::Ledger, &start, &end).map(|item| Ok(Held::read(item)?.1)).collect()
    }

    /// Returns the entries of `segment` that begin at or after `seq`.
    pub(crate) fn held_from(&self, segment: &SegmentId, seq: u32) -> Result<Vec<Held>, ReadError> {
        let (start, (_, end)) = (batch_key(segment, seq), segment_bounds(segment));
        self.range(Family::Ledger, &start, &end).map(|item| Ok(Held::read(item)?.1)).collect()
    }

    /// Returns the entries of `segment` within `range`, including all entries of extents that overlap it only partly.
    pub(crate) fn held_within(&self, segment: &SegmentId, range: Range<u32>) -> Result<Vec<Held>, ReadError> {
        let mut held = Vec::new();
        if let Some(first) = self.held_at(segment, range.start)?
            && first.range().start < range.start
        {
            held.push(first);
        }
        let (start, end) = (batch_key(segment, range.start), batch_key(segment, range.end));
        for item in self.range(Family::Ledger, &start, &end) {
            held.push(Held::read(item)?.1);
        }
        Ok(held)
    }

    /// Returns the entry or extent that contains `seq` of `segment`.
    pub(crate) fn held_at(&self, segment: &SegmentId, seq: u32) -> Result<Option<Held>, ReadError> {
        let (start, _) = segment_bounds(segment);
        let last = extent_key(&ExtentId { segment: *segment, from: seq, to: u32::MAX });
        let Some(item) = self.last_before(Family::Ledger, &start, &last) else { return Ok(None) };
        let (_, held) = Held::read(item)?;
        Ok(held.range().contains(&seq).then_some(held))
    }
}
