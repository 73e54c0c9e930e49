//! Returns batches as frames for peers: from the tail, or rebuilt byte for byte from extents.

use std::cell::RefCell;

use logmesh_base::batch::BatchFrame;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;

use crate::batch::{pack, unpack};
use crate::db::View;
use crate::error::ReadError;
use crate::held::Held;

/// The result of reading batches for a peer. Lists batches by sequence number.
#[derive(Clone, Debug, Default)]
pub struct Frames {
    /// The frames, each verified against its id.
    pub frames: Vec<BatchFrame>,
    /// Batches whose bytes are missing or do not match their id, although the ledger lists them.
    pub damaged: SeqSet,
    /// Batches that could not be read now. Their bytes may be undamaged.
    pub unreadable: SeqSet,
    /// Batches that did not fit into the limit.
    pub rest: SeqSet,
}

impl View<'_> {
    /// Returns the frames of `seqs`: at least one, then as many as fit into `bytes_max`. Skips batches that the store
    /// does not have.
    pub(crate) fn frames(&self, segment: &SegmentId, seqs: &SeqSet, bytes_max: usize) -> Result<Frames, ReadError> {
        let mut collected = Collected { bytes_max, bytes: 0, out: Frames::default() };
        for range in seqs.ranges() {
            for held in self.held_within(segment, range)? {
                let wanted = SeqSet::from_range(held.range()).intersection(seqs);
                // Skip an extent that was already handled. It can overlap several ranges of `seqs`.
                if wanted.iter().next().is_none_or(|seq| collected.has(seq)) {
                    continue;
                }
                if collected.full() {
                    collected.out.rest = collected.out.rest.union(&wanted);
                    continue;
                }
                match held {
                    Held::Batch(seq, entry) => self.tail_frame(segment, seq, entry, &mut collected),
                    Held::Extent(id, entries) => self.extent_frames(&id, &entries, &wanted, &mut collected),
                }
            }
        }
        Ok(collected.out)
    }

    fn tail_frame(&self, segment: &SegmentId, seq: u32, entry: LedgerEntry, out: &mut Collected) {
        match self.tail_body(segment, seq) {
            Ok(Some(body)) if unpack(&body, &entry.id, |_| ()).is_ok() => {
                out.add(BatchFrame { segment: *segment, seq, id: entry.id, body });
            }
            Ok(_) => _ = out.out.damaged.insert(seq),
            Err(_) => _ = out.out.unreadable.insert(seq),
        }
    }

    fn extent_frames(&self, id: &ExtentId, entries: &[LedgerEntry], wanted: &SeqSet, out: &mut Collected) {
        // Rebuilding and compressing batches is expensive, so batches that do not fit are skipped. The `RefCell` is
        // needed because `fits` reads `collected` while frames are added to it.
        let collected = RefCell::new(&mut *out);
        let fits = |seq| {
            let wanted = wanted.contains(seq);
            if wanted && collected.borrow().full() {
                collected.borrow_mut().out.rest.insert(seq);
                return false;
            }
            wanted
        };
        let read = self.batches((id, entries), &fits, &mut |seq, canonical| {
            let body = pack(&canonical);
            let entry = entries[(seq - id.from) as usize];
            collected.borrow_mut().add(BatchFrame { segment: id.segment, seq, id: entry.id, body });
        });
        match read {
            Ok(lost) => out.out.damaged = out.out.damaged.union(&lost),
            Err(_) => out.out.unreadable = out.out.unreadable.union(wanted),
        }
    }

    /// Passes the batches of `held` that `wanted` selects to `sink`, each verified against its id. Returns the selected
    /// batches that are missing or damaged.
    pub(crate) fn held_batches(
        &self,
        segment: &SegmentId,
        held: &Held,
        wanted: &dyn Fn(u32) -> bool,
        sink: &mut dyn FnMut(u32, Vec<u8>),
    ) -> Result<SeqSet, ReadError> {
        match held {
            _ if !held.range().any(wanted) => {}
            Held::Batch(seq, entry) => match self.tail_canonical(segment, *seq, entry)? {
                Some(canonical) => sink(*seq, canonical),
                None => return Ok(SeqSet::from_range(held.range())),
            },
            Held::Extent(id, entries) => return self.batches((id, entries), wanted, sink),
        }
        Ok(SeqSet::new())
    }
}

/// The result while it is being collected.
struct Collected {
    bytes_max: usize,
    bytes: usize,
    out: Frames,
}

impl Collected {
    fn full(&self) -> bool {
        self.bytes >= self.bytes_max && !self.out.frames.is_empty()
    }

    /// Adds a frame. If it does not fit, adds its sequence number to `rest` instead. The first frame always fits.
    fn add(&mut self, frame: BatchFrame) {
        self.bytes += frame.body.len();
        if self.bytes > self.bytes_max && !self.out.frames.is_empty() {
            self.out.rest.insert(frame.seq);
        } else {
            self.out.frames.push(frame);
        }
    }

    fn has(&self, seq: u32) -> bool {
        let out = &self.out;
        let last = out.frames.last().map(|frame| frame.seq);
        last.is_some_and(|last| seq <= last)
            || [&out.damaged, &out.unreadable, &out.rest].iter().any(|others| others.contains(seq))
    }
}
