//! Verification: reads and hashes all batches of a segment.

use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;

use crate::db::View;
use crate::error::ReadError;
use crate::held::Held;

/// The batches of a segment that failed verification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// Batches whose bytes are missing or do not match their ids.
    pub damaged: SeqSet,
    /// Batches that could not be read now. Their bytes may be undamaged.
    pub unreadable: SeqSet,
}

impl View<'_> {
    /// Reads and hashes all batches of `segment` that the ledger lists.
    pub(crate) fn verify(&self, segment: &SegmentId) -> Result<Verified, ReadError> {
        let mut verified = Verified::default();
        for held in self.held(segment)? {
            let range = held.range();
            let damaged = match held {
                Held::Batch(seq, entry) => self.tail_canonical(segment, seq, &entry).map(|canonical| match canonical {
                    Some(_) => SeqSet::new(),
                    None => SeqSet::from_range(range.clone()),
                }),
                Held::Extent(id, entries) => self.verify_extent(&id, &entries),
            };
            match damaged {
                Ok(damaged) => verified.damaged = verified.damaged.union(&damaged),
                Err(_) => verified.unreadable = verified.unreadable.union(&SeqSet::from_range(range)),
            }
        }
        Ok(verified)
    }

    /// Returns the missing and damaged batches of an extent.
    pub(crate) fn verify_extent(&self, id: &ExtentId, entries: &[LedgerEntry]) -> Result<SeqSet, ReadError> {
        self.batches((id, entries), &|_| true, &mut |_, _| {})
    }
}
