//! Coalescing: seals neighbouring extents with many streams again as one, so that the rows of a stream lie together.
//!
//! It is optional. It never changes a batch, and gives way to every other change of its extents. If sealing is far enough behind, as in a
//! burst or an import, the first seal already has this size.

use logmesh_base::batch::Batch;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use parking_lot::Mutex;
use rocksdb::WriteBatch;

use crate::cores;
use crate::db::{Db, View};
use crate::error::{ReadError, SealError, WriteError};
use crate::extent::{Extent, Filed, Sealed, encode_checked};
use crate::held::Held;
use crate::keys::{Family, scattered_key};
use crate::seal::{Change, Expected, Priority, Source};

impl Db {
    /// Coalesces some extents of the newest segment that is due. Returns the new extent, or `None` if no segment is due.
    pub(crate) fn coalesce(&self) -> Result<Option<ExtentId>, WriteError> {
        while self.disk.failure().is_none() && self.disk.has_reserve() {
            let Some(_turn) = self.coalescing.iter().find_map(Mutex::try_lock) else { break };
            let Some((view, segment, mark)) = self.due_to_coalesce() else { break };
            // The view lasts until the write, so a purge waits for a copy of records that were erased in the meantime.
            let prepared = cores::at_low_priority(|| prepare(&view, &segment));
            let write = |(change, sealed): (Change, Sealed)| change.write(self, &sealed).map(|extent| extent.id);
            match prepared.and_then(|prepared| prepared.map(write).transpose()) {
                Ok(Some(id)) => {
                    self.scattered.lock().begun = Some(segment);
                    return Ok(Some(id));
                }
                Ok(None) => {}
                Err(SealError::Changed | SealError::DiskFull) => break,
                Err(SealError::Write(error)) => return Err(error),
                // The scrub finds the damage, and its repair marks the segment again.
                Err(error) => tracing::warn!(%segment, %error, "extents not coalesced"),
            }
            self.unmark(&segment, mark)?;
        }
        Ok(None)
    }

    /// Seals `id` together with further batches before `reach`. Returns `None` if it should be sealed alone, which also shows the
    /// cause of an error.
    pub(crate) fn seal_coalesced(
        &self,
        id: ExtentId,
        reach: u32,
        priority: Priority,
    ) -> Option<Result<Extent, SealError>> {
        // A purge waits for this view, so it must last until the write.
        let view = self.view();
        let id = ExtentId { to: coalesced_end(&view, id, reach)?, ..id };
        let _turn = self.coalescing.iter().find_map(Mutex::try_lock)?;
        let source = Source::read(&view, &id, false).ok()?;
        let rows = source.batches.iter().map(|bytes| Some(Batch::decode(bytes).ok()?.record_count()));
        rows.sum::<Option<u64>>().filter(|rows| rows * ROW_BYTES <= self.settings.coalesced_bytes_max)?;
        let (change, sealed) = source.encode(self, id, priority).ok()?;
        (sealed.bytes() <= RESULT_BYTES_MAX).then(|| change.write(self, &sealed))
    }

    /// Returns a marked segment that is quiet and has no tail, or is dropped, with the number of its mark.
    fn due_to_coalesce(&self) -> Option<(View<'_>, SegmentId, u64)> {
        // With the lock, the view has the extents of all marks.
        let changing = self.changing.lock();
        let (view, mut scattered) = (self.view(), self.scattered.lock());
        let (begun, marks) = (scattered.begun.take(), scattered.marks.clone());
        drop((scattered, changing));
        let segment = begun.or_else(|| marks.keys().copied().rfind(|segment| view.is_settled(segment)))?;
        Some((view, segment, *marks.get(&segment)?))
    }

    /// Removes the mark of a segment, unless it has a newer one.
    fn unmark(&self, segment: &SegmentId, mark: u64) -> Result<(), WriteError> {
        let (_changing, mut batch) = (self.changing.lock(), WriteBatch::default());
        if self.scattered.lock().marks.extract_if(*segment..=*segment, |_, last| *last == mark).count() > 0 {
            batch.delete_cf(self.family(Family::Settings), scattered_key(segment));
        }
        self.write_hint(batch)
    }
}

/// Encodes the first extents of a segment that are worth it, and checks that the result reproduces each batch.
pub(crate) fn prepare(view: &View<'_>, segment: &SegmentId) -> Result<Option<(Change, Sealed)>, SealError> {
    let Some(group) = first_group(&weighed(view, segment)?) else { return Ok(None) };
    let id = ExtentId { to: group[group.len() - 1].id.to, ..group[0].id };
    let Source { batches, entries } = Source::read(view, &id, false)?;
    let sealed = encode_checked(view.db.block_bytes(), &id, batches, &entries)?;
    let fits = sealed.bytes() <= RESULT_BYTES_MAX;
    Ok(fits.then_some((Change { id, entries, expected: Expected::Extents(group) }, sealed)))
}

/// Returns the end of a coalesced extent that begins like `id`, if the batches before `reach` nearly fill one. The previous extent
/// predicts their streams and their compression.
fn coalesced_end(view: &View<'_>, id: ExtentId, reach: u32) -> Option<u32> {
    let before = id.from.checked_sub(1).filter(|_| reach > id.to)?;
    let Held::Extent(previous, entries) = view.held_at(&id.segment, before).ok()?? else { return None };
    let filed = view.extent(&previous).ok().filter(|filed| view.db.is_scattered(&filed.header))?;
    let room = raw_bytes(&entries) as f64 / weigh(view, &filed, &entries).ok()?.1 * PREDICTED_SHARE;
    let (mut end, mut bytes) = (id.from, 0.0);
    for held in view.held_within(&id.segment, id.from..reach).ok()? {
        let Held::Batch(seq, entry) = held else { break };
        let sum = bytes + raw_bytes(&[entry]) as f64;
        if sum > room {
            break;
        }
        (end, bytes) = (seq + 1, sum);
    }
    (end > id.to && bytes * GROWTH_MIN >= room).then_some(end)
}

fn weighed(view: &View<'_>, segment: &SegmentId) -> Result<Vec<(Extent, f64)>, ReadError> {
    let mut extents = Vec::new();
    for held in view.held(segment)? {
        let Held::Extent(id, entries) = held else { continue };
        extents.push(weigh(view, &view.extent(&id)?, &entries)?);
    }
    Ok(extents)
}

/// Returns an extent with the largest share that it takes of a limit.
fn weigh(view: &View<'_>, filed: &Filed, entries: &[LedgerEntry]) -> Result<(Extent, f64), ReadError> {
    let (extent, header, raw_max) = (filed.describe()?, &filed.header, view.db.settings.coalesced_bytes_max);
    let sizes = [
        (raw_bytes(entries), raw_max),
        (header.blocks.iter().map(|block| block.row_count() as u64 * ROW_BYTES).sum(), raw_max),
        (header.tenants.iter().map(|tenant| tenant.streams.len() as u64).sum(), STREAMS_MAX),
        (extent.bytes, STORED_BYTES_MAX),
    ];
    Ok((extent, sizes.map(|(size, most)| size as f64 / most as f64).into_iter().fold(0.0, f64::max)))
}

fn raw_bytes(entries: &[LedgerEntry]) -> u64 {
    entries.iter().map(|entry| u64::from(entry.raw_bytes) + NOTE_BYTES).sum()
}

/// Returns the first neighbours that fit into the limits together. The largest must grow by half, so that late records
/// cause few rewrites.
fn first_group(extents: &[(Extent, f64)]) -> Option<Vec<Extent>> {
    (0..extents.len()).find_map(|first| {
        let (mut group, mut sum, mut largest) = (Vec::<Extent>::new(), 0.0, 0.0);
        for (extent, weight) in &extents[first..] {
            if sum + weight > 1.0 || group.last().is_some_and(|last| last.id.to != extent.id.from) {
                break;
            }
            (sum, largest) = (sum + weight, weight.max(largest));
            group.push(*extent);
        }
        (sum > GROWTH_MIN * largest).then_some(group)
    })
}

/// The factor by which coalescing must enlarge an extent.
const GROWTH_MIN: f64 = 1.5;
/// The share of the limits that a predicted extent may take, so that slightly shorter lines still fit.
const PREDICTED_SHARE: f64 = 0.99;
/// Maximum stored size of the extents of a group.
const STORED_BYTES_MAX: u64 = 12 << 20;
/// Maximum stored size of the result, which must fit into the queue for a peer.
const RESULT_BYTES_MAX: u64 = 14 << 20;
/// Room in each batch for the note of a later erasure.
const NOTE_BYTES: u64 = 128;
/// Maximum streams in all their headers.
const STREAMS_MAX: u64 = 1 << 16;
/// A row counts as at least this large, because sorting and rebuilding take memory for each.
const ROW_BYTES: u64 = 128;
