//! Conversion: seals the batches of an old extent again in the present format, before it is stored or in the background.
//!
//! It never changes a batch: the result must reproduce the id of each. It gives way to every other change of its extent.
//! Scans do not wait for it.

use std::time::{Duration, Instant};

use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use rocksdb::WriteBatch;

use crate::cores;
use crate::counts::is_outdated;
use crate::db::{Db, SETTING_VERSION};
use crate::error::{ReadError, SealError, WriteError};
use crate::extent::{Filed, Sealed, decoder, encode_checked};
use crate::header::Header;
use crate::keys::{CONVERTED, Family};
use crate::seal::{Change, Expected, Priority, Source};

impl Db {
    /// Returns an extent from a peer or an object in the present format, or `None` if its batches do not match `ledger`.
    pub(crate) fn converted(&self, sealed: Sealed, ledger: &[LedgerEntry], priority: Priority) -> Option<Sealed> {
        if !sealed.header.layout.is_old() {
            return Some(sealed);
        }
        priority.run(|| {
            let batches = sealed.batches(ledger)?;
            // Sound batches must be stored even if they exceed a limit of the present encoder.
            Some(encode_checked(self.block_bytes(), &sealed.header.id, batches, ledger).unwrap_or(sealed))
        })
    }

    /// Converts some stored extents of the newest segment that has any. Returns them, or `None` if no segment is due.
    pub(crate) fn convert(&self) -> Result<Option<Vec<ExtentId>>, WriteError> {
        let began = Instant::now();
        while self.may_convert() {
            let Some(segment) = self.unconverted.lock().newest_due() else { break };
            let converted = self.convert_segment(&segment, began)?;
            if !converted.is_empty() || began.elapsed() > STEP_MAX {
                return Ok(Some(converted));
            }
        }
        let unconverted = self.unconverted.lock();
        let is_done = !unconverted.is_marked && unconverted.segments.is_empty();
        drop(unconverted);
        if is_done && self.may_convert() {
            let mut batch = WriteBatch::default();
            batch.put_cf(self.family(Family::Settings), CONVERTED, [SETTING_VERSION]);
            self.write_hint(batch)?;
            self.unconverted.lock().is_marked = true;
        }
        Ok(None)
    }

    /// Converts old extents of a segment until the step that `began` is over. A segment without any stops waiting.
    fn convert_segment(&self, segment: &SegmentId, began: Instant) -> Result<Vec<ExtentId>, WriteError> {
        let (mut converted, mut has_failed, old) = (Vec::new(), false, self.old_extents(segment));
        for id in old.iter().flatten() {
            match self.convert_extent(*id) {
                Ok(()) => converted.push(*id),
                // It was replaced or dropped meanwhile.
                Err(SealError::Changed | SealError::Read(ReadError::Unknown)) => {}
                Err(SealError::DiskFull) => return Err(WriteError::DiskFull),
                Err(SealError::Write(error)) => return Err(error),
                // Scans and the scrub report damage, and its repair removes the extent.
                Err(error) => {
                    tracing::warn!(%segment, from = id.from, %error, "old extent not converted; trying again later");
                    has_failed = true;
                }
            }
            if !converted.is_empty() && began.elapsed() > STEP_MAX || !self.may_convert() {
                return Ok(converted);
            }
        }
        let segments = &mut self.unconverted.lock().segments;
        match old {
            Ok(old) if old.is_empty() => _ = segments.remove(segment),
            Ok(_) if !has_failed => {}
            Ok(_) | Err(_) => _ = segments.insert(*segment, Instant::now() + RETRY_AFTER),
        }
        Ok(converted)
    }

    fn old_extents(&self, segment: &SegmentId) -> Result<Vec<ExtentId>, ReadError> {
        let decoder = &mut decoder()?;
        // The repair of a damaged header replaces its extent.
        let is_old = |(id, value): &(ExtentId, _)| {
            Filed::decode(*id, AsRef::<[u8]>::as_ref(value), decoder)
                .is_ok_and(|it| is_outdated(&it.header, self.block_bytes()) && self.can_hold(&it.header))
        };
        Ok(self.view().filed(segment)?.into_iter().filter(is_old).map(|(id, _)| id).collect())
    }

    /// Whether an extent fits into the memory for a seal. A holder with more memory may have coalesced a larger one.
    fn can_hold(&self, header: &Header) -> bool {
        let bytes: u64 = header.blocks.iter().map(|block| u64::from(block.lines_bytes)).sum();
        header.layout.is_old() || bytes <= self.settings.coalesced_bytes_max.max(SEALED_BYTES)
    }

    fn convert_extent(&self, id: ExtentId) -> Result<(), SealError> {
        // It takes as much memory as coalescing.
        let _turn = self.coalescing.first().map(|turn| turn.lock());
        // The view lasts until the write, so a purge waits for a copy of records that were erased in the meantime.
        let view = self.view();
        let (change, sealed) = cores::at_low_priority(|| {
            let expected = Expected::Extents(vec![view.extent(&id)?.describe().map_err(ReadError::from)?]);
            let Source { batches, entries } = Source::read(&view, &id, false)?;
            let sealed = encode_checked(self.block_bytes(), &id, batches, &entries)?;
            Ok::<_, SealError>((Change { id, entries, expected }, sealed))
        })?;
        change.write(self, &sealed).map(drop)
    }

    /// Whether the disk has room. The reserve is for seals and deletions.
    fn may_convert(&self) -> bool {
        self.disk.failure().is_none() && self.disk.has_reserve()
    }
}

/// Size of the lines that any node can seal at once.
const SEALED_BYTES: u64 = 16 << 20;
/// Time after which one call begins no further extent.
const STEP_MAX: Duration = Duration::from_millis(500);
/// The pause of a segment after one of its extents could not be read or encoded.
const RETRY_AFTER: Duration = Duration::from_mins(10);
