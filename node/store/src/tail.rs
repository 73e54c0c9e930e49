//! Reads and writes the values of the tail, which has the batches that are not sealed yet.

use std::sync::Arc;

use bytes::Bytes;
use logmesh_base::batch::id_of;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::SegmentId;
use rocksdb::WriteBatch;

use crate::batch::{Packed, unpack_unknown};
use crate::db::{Db, View};
use crate::error::ReadError;
use crate::keys::{Family, batch_key};
use crate::ledger::encode_entries;
use crate::tail_batch::TailBatch;

impl View<'_> {
    /// Returns a batch of the tail, or `None` if it is missing or damaged.
    pub(crate) fn tail_batch(
        &self,
        segment: &SegmentId,
        seq: u32,
        entry: &LedgerEntry,
    ) -> Result<Option<Arc<TailBatch>>, ReadError> {
        if let Some(batch) = self.db.tail_cache.find(segment, seq, entry) {
            return Ok(Some(batch));
        }
        let batch = self.tail_canonical(segment, seq, entry)?.and_then(TailBatch::decode).map(Arc::new);
        let is_current = || self.db.known_extents.is_current(self.version, segment);
        Ok(batch.inspect(|batch| self.db.tail_cache.keep(segment, (seq, entry), batch, is_current)))
    }

    /// Returns the unverified body of a batch in the tail, or `None` if it is missing or damaged.
    pub(crate) fn tail_body(&self, segment: &SegmentId, seq: u32) -> Result<Option<Bytes>, ReadError> {
        let value = self.value_if_sound(Family::Tail, &batch_key(segment, seq))?;
        Ok(value.and_then(|value| {
            let (&TAIL_VERSION, body) = value.split_first()? else { return None };
            Some(Bytes::copy_from_slice(body))
        }))
    }

    /// Returns the canonical bytes of a batch in the tail, or `None` if they are missing or do not match the id.
    pub(crate) fn tail_canonical(
        &self,
        segment: &SegmentId,
        seq: u32,
        entry: &LedgerEntry,
    ) -> Result<Option<Vec<u8>>, ReadError> {
        Ok(self.tail_unverified(segment, seq)?.filter(|canonical| id_of(canonical) == Some(entry.id)))
    }

    /// Returns the bytes of a batch in the tail without comparing them with its id, or `None` if they cannot be decoded.
    pub(crate) fn tail_unverified(&self, segment: &SegmentId, seq: u32) -> Result<Option<Vec<u8>>, ReadError> {
        let value = self.value_if_sound(Family::Tail, &batch_key(segment, seq))?;
        Ok(value.and_then(|value| {
            let (&TAIL_VERSION, body) = value.split_first()? else { return None };
            unpack_unknown(body).ok()
        }))
    }
}

/// Adds a batch and its ledger entry to `batch`.
pub(crate) fn put_batch(db: &Db, batch: &mut WriteBatch, packed: &Packed) {
    let key = batch_key(&packed.segment, packed.seq);
    let mut value = Vec::with_capacity(1 + packed.body.len());
    value.push(TAIL_VERSION);
    value.extend_from_slice(&packed.body);
    batch.put_cf(db.family(Family::Tail), key, &value);
    batch.put_cf(db.family(Family::Ledger), key, encode_entries(&[packed.entry]));
}

/// The first byte of every value in the tail.
pub(crate) const TAIL_VERSION: u8 = 1;
