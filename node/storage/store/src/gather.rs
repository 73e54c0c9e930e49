//! Takes batches of the store as extents for an object. The store stays unchanged.

use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;

use crate::cores;
use crate::db::View;
use crate::error::ReadError;
use crate::held::Held;
use crate::object::{ExtentCopy, Gathered};
use crate::store::Store;

impl Store {
    /// Returns the batches `seqs` of `segment` as extents, until these have `bytes_max` or a few extents more. Skips batches
    /// that the store does not have. Whole extents are copied. Batches of the tail, and those of extents that are damaged or
    /// only partly requested, are sealed in memory, which takes as long as [`Store::seal`].
    pub fn extents_for_object(
        &self,
        segment: &SegmentId,
        seqs: &SeqSet,
        bytes_max: u64,
    ) -> Result<Gathered, ReadError> {
        let view = self.db().view();
        let mut gather = Gather { view: &view, segment, run: Run::default(), bytes: 0, out: Gathered::default() };
        let first = seqs.iter().next().unwrap_or(0);
        for held in view.held_within(segment, first..seqs.end())? {
            let wanted = SeqSet::from_range(held.range()).intersection(seqs);
            if gather.bytes >= bytes_max.max(1) {
                gather.out.rest = gather.out.rest.union(&wanted);
            } else if !wanted.is_empty() {
                gather.add(held, &wanted)?;
            }
        }
        gather.end_run();
        Ok(gather.out)
    }
}

struct Gather<'a> {
    view: &'a View<'a>,
    segment: &'a SegmentId,
    run: Run,
    /// The size of the extents in `out`.
    bytes: u64,
    out: Gathered,
}

/// Consecutive batches that wait to be sealed.
#[derive(Default)]
struct Run {
    from: u32,
    batches: Vec<Vec<u8>>,
    ledger: Vec<LedgerEntry>,
    raw_bytes: usize,
}

impl Gather<'_> {
    fn add(&mut self, held: Held, wanted: &SeqSet) -> Result<(), ReadError> {
        if let Held::Extent(id, ledger) = &held
            && *wanted == id.seqs()
        {
            match self.view.extent_bytes(id) {
                Ok(bytes) => {
                    self.end_run();
                    self.push(ExtentCopy { id: *id, bytes, ledger: ledger.clone() });
                    return Ok(());
                }
                Err(ReadError::Damaged | ReadError::Unknown) => {}
                Err(error) => return Err(error),
            }
        }
        let (view, segment) = (self.view, self.segment);
        let lost = view.held_batches(segment, &held, &|seq| wanted.contains(seq), &mut |seq, batch| {
            self.add_batch(seq, batch, held.entry(seq).expect("the batch is held"));
        })?;
        self.out.damaged = self.out.damaged.union(&lost);
        Ok(())
    }

    fn add_batch(&mut self, seq: u32, batch: Vec<u8>, entry: LedgerEntry) {
        if seq != self.run.to() || self.run.raw_bytes >= RUN_RAW_BYTES {
            self.end_run();
            self.run.from = seq;
        }
        self.run.raw_bytes += batch.len();
        self.run.batches.push(batch);
        self.run.ledger.push(entry);
    }

    fn end_run(&mut self) {
        let id = ExtentId { segment: *self.segment, from: self.run.from, to: self.run.to() };
        let Run { batches, ledger, .. } = std::mem::take(&mut self.run);
        if batches.is_empty() {
            return;
        }
        let block_bytes = self.view.db.block_bytes();
        match cores::on_core(|| ExtentCopy::encode(block_bytes, id, batches, ledger)) {
            Ok(extent) => self.push(extent),
            Err(_) => self.out.damaged = self.out.damaged.union(&id.seqs()),
        }
    }

    fn push(&mut self, extent: ExtentCopy) {
        self.bytes += extent.bytes.len() as u64;
        self.out.extents.push(extent);
    }
}

impl Run {
    fn to(&self) -> u32 {
        self.from + self.batches.len() as u32
    }
}

/// The size of batches from which they are sealed as one extent. It limits the memory of a seal.
const RUN_RAW_BYTES: usize = 16 << 20;
