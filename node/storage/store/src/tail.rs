//! Reads and writes the values of the tail, which has the batches that are not sealed yet.

use std::sync::Arc;

use bytes::Bytes;
use logmesh_base::batch::{Batch, id_of};
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::SegmentId;
use logmesh_base::time::TimeRange;
use rocksdb::WriteBatch;

use crate::batch::{Packed, times_of, unpack_unknown};
use crate::catalog::Times;
use crate::db::{Db, View};
use crate::error::ReadError;
use crate::keys::{Family, batch_key};
use crate::ledger::encode_entries;
use crate::tail_run::{TailEntry, TailRun};

impl View<'_> {
    /// Divides batches of the tail into runs. Returns those that may have records in `range`, with their times if these are
    /// known.
    pub(crate) fn tail_runs(
        &self,
        segment: &SegmentId,
        tail: &[TailEntry],
        range: &TimeRange,
    ) -> Vec<(Vec<TailEntry>, Option<Times>)> {
        let runs = self.db.tail_cache.divide(segment, tail, self.db.settings.block_bytes as u64).into_iter();
        let timed = runs.map(|batches| (self.db.tail_times.of(segment, &batches), batches));
        timed
            .filter(|(times, _)| times.is_none_or(|times| times.overlaps(range)))
            .map(|(times, run)| (run, times))
            .collect()
    }

    /// Returns the records of these batches of the tail. Passes the batches that it leaves out to `on_unread`.
    pub(crate) fn tail_run(
        &self,
        segment: &SegmentId,
        batches: &[TailEntry],
        on_unread: &mut dyn FnMut(u32, ReadError),
    ) -> Arc<TailRun> {
        if let Some(run) = self.db.tail_cache.find(segment, batches) {
            return run;
        }
        let mut canonical = self.tail_in_one_pass(segment, batches);
        for (seq, entry) in &batches[canonical.len()..] {
            match self.tail_canonical(segment, *seq, entry).and_then(|bytes| bytes.ok_or(ReadError::Damaged)) {
                Ok(bytes) => canonical.push((*seq, bytes)),
                Err(error) => on_unread(*seq, error),
            }
        }
        let mut decoded = Vec::with_capacity(canonical.len());
        for (seq, bytes) in &canonical {
            match Batch::decode(bytes).ok().filter(|batch| times_of(batch).is_ok()) {
                Some(batch) => decoded.push(batch),
                None => on_unread(*seq, ReadError::Damaged),
            }
        }
        let run = Arc::new(TailRun::new(&decoded).expect("all records can be decoded"));
        if decoded.len() == batches.len() {
            self.db.tail_cache.keep(segment, batches, &run, || self.db.known_extents.is_current(self.version, segment));
        }
        run
    }

    /// Returns the canonical bytes of the first of these batches, until one is not the next value or does not match its id.
    fn tail_in_one_pass(&self, segment: &SegmentId, batches: &[TailEntry]) -> Vec<(u32, Vec<u8>)> {
        let (Some((first, _)), Some((last, _))) = (batches.first(), batches.last()) else { return Vec::new() };
        let (mut read, mut batches) = (Vec::with_capacity(batches.len()), batches.iter());
        let keys = batch_key(segment, *first).to_vec()..batch_key(segment, last + 1).to_vec();
        // The caller reads the remaining batches one by one, which shows the cause of an error.
        let _ = self.read_values(Family::Tail, keys, 0, &mut |value| {
            let (Some((seq, entry)), [TAIL_VERSION, body @ ..]) = (batches.next(), value) else {
                return Err(ReadError::Damaged);
            };
            let canonical = unpack_unknown(body).ok().filter(|canonical| id_of(canonical) == Some(entry.id));
            canonical.map(|canonical| read.push((*seq, canonical))).ok_or(ReadError::Damaged)
        });
        read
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
