//! Erases records on the simulated disk. Each batch has eight records, which are the bits of a byte.

use bytes::Bytes;
use logmesh_protocol::batch::BatchFrame;
use logmesh_protocol::deletion::Deletion;
use logmesh_protocol::id::BatchId;
use logmesh_protocol::query::overlaps;
use logmesh_protocol::segment::{ExtentId, SegmentId};
use logmesh_protocol::seq_set::SeqSet;

use super::{Disk, DiskBatch, body};

/// A batch on a disk, and which of its records are erased.
#[derive(Clone, Copy, Debug)]
pub struct Records {
    /// The segment.
    pub segment: SegmentId,
    /// The number of the batch.
    pub seq: u32,
    /// The id of the batch.
    pub id: BatchId,
    /// One bit for each erased record.
    pub erased: u8,
}

impl Records {
    /// Returns the records that these deletions cover, erased or not: of each about a quarter, and sometimes all.
    pub fn covered_by<'a>(&self, deletions: impl IntoIterator<Item = &'a Deletion>) -> u8 {
        let overlapping = deletions.into_iter().filter(|row| overlaps(self.segment.window, &row.range()));
        overlapping.fold(0, |covered, row| {
            let bits = &self.id.as_bytes()[row.query.bytes().map(usize::from).sum::<usize>() % 16 * 2..];
            covered | if bits[0] < 16 { u8::MAX } else { bits[0] & bits[1] }
        })
    }
}

impl Disk {
    /// Returns all batches, intact or not.
    pub fn records(&self) -> impl Iterator<Item = Records> {
        self.segments.iter().flat_map(|(segment, contents)| {
            contents.batches.iter().map(|(seq, batch)| Records {
                segment: *segment,
                seq,
                id: batch.id,
                erased: batch.erased,
            })
        })
    }

    /// Erases records from the batches `seqs`, and returns the corrupt ones among them, which stay as they are. Returns
    /// `None` if the disk refuses a read or a write.
    pub fn erase(&mut self, segment: SegmentId, seqs: &SeqSet, erasures: &[Deletion]) -> Option<SeqSet> {
        let (held, is_writable) = (self.held(segment), !self.is_full && self.check_writable().is_ok());
        let mut damaged = SeqSet::new();
        for seq in held.intersection(seqs).iter() {
            let batch = self.segments.get_mut(&segment)?.batches.get_mut(seq).filter(|_| !self.fails_reads)?;
            let erased = batch.erased | Records { segment, seq, id: batch.id, erased: 0 }.covered_by(erasures);
            if batch.is_corrupt {
                damaged.insert(seq);
            } else if erased != batch.erased {
                (batch.erased, self.has_residue) = (is_writable.then_some(erased)?, true);
            }
        }
        Some(damaged)
    }

    /// Removes the files with the bytes of erased records. Returns false if the disk refuses that.
    pub fn purge(&mut self) -> bool {
        self.has_residue &= self.is_full || self.fails_reads || self.check_writable().is_err();
        self.purges += u64::from(!self.has_residue);
        !self.has_residue
    }

    /// Returns the erased records of each batch in the range of an extent.
    pub fn erased_within(&self, extent: &ExtentId) -> Vec<(u32, u8)> {
        let batches = self.segments.get(&extent.segment).into_iter().flat_map(|contents| contents.within(extent));
        batches.map(|(seq, batch)| (seq, batch.erased)).collect()
    }

    /// Replaces batches with other copies of them, from which more or less may be erased.
    pub fn replace_copies(&mut self, segment: &SegmentId, copies: impl IntoIterator<Item = (u32, u8)>) {
        let Some(contents) = self.segments.get_mut(segment) else { return };
        for (seq, erased) in copies {
            contents.batches.get_mut(seq).into_iter().for_each(|batch| batch.erased = erased);
        }
    }
}

impl DiskBatch {
    /// Returns the batch as a frame. Each byte of its body says which records are erased.
    pub(super) fn frame(&self, segment: SegmentId, seq: u32) -> BatchFrame {
        let body =
            if self.erased == 0 { body(self.bytes) } else { Bytes::from(vec![self.erased; self.bytes as usize]) };
        BatchFrame { segment, seq, id: self.id, body }
    }
}

/// Returns the erased records of a frame.
pub(super) fn erased_in(frame: &BatchFrame) -> u8 {
    frame.body.first().copied().unwrap_or(0)
}
