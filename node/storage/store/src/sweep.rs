//! Lists the files of extents, and finds those that a crash has left unused. Looks at each file once, whatever the restarts.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rocksdb::WriteBatch;

use crate::db::{Db, SETTING_VERSION};
use crate::error::{ReadError, WriteError};
use crate::files::LOSSES;
use crate::keys::{Contents, Family};
use crate::marks::{SWEPT, end_of};
use crate::upkeep::Packing;

impl Db {
    /// Notes the unused ones among the next new files for [`Db::reclaim`]. A damaged header counts as a use.
    pub(crate) fn sweep(&self, packing: &mut Packing) -> Result<(), WriteError> {
        let from = packing.swept.map_or_else(|| self.resume_sweep(), Ok)?;
        packing.swept = Some(from);
        // A file looks unused until its headers are written.
        let Some(to) = self.filing.try_write_for(FILING_WAIT_MAX).map(|_none| self.next_generation()) else {
            return Ok(());
        };
        self.list_files(packing)?;
        let new =
            Vec::from_iter(packing.files.range(from..to).take(FILES_PER_CALL_MAX).map(|(_, ((file, _), _))| file));
        let Some(swept) = new.last().map(|last| last.number() + 1) else { return Ok(()) };
        let (unused, mut batch) =
            (Vec::from_iter(new.iter().filter(|file| !self.is_used(file))), WriteBatch::default());
        if !unused.is_empty() {
            // Headers whose write has failed can appear at the next start, unless a later write has succeeded.
            self.write_anyway(WriteBatch::default())?;
        }
        unused.iter().for_each(|file| self.note_loss(file.number(), &mut batch));
        batch.put_cf(self.family(Family::Settings), SWEPT, [&[SETTING_VERSION], &swept.to_be_bytes()[..]].concat());
        packing.swept = Some(swept);
        self.write_hint(batch)
    }

    /// Updates the list of files if they have changed.
    pub(crate) fn list_files(&self, packing: &mut Packing) -> Result<(), ReadError> {
        let version = self.rocks.property_int_value_cf(self.family(Family::Blocks), VERSION_PROPERTY).ok().flatten();
        if version.is_some() && version == packing.version {
            return Ok(());
        }
        let files = self.rocks.live_files().map_err(ReadError::Unreadable)?.into_iter();
        let listed = files.filter(|file| file.column_family_name == Family::Blocks.name()).filter_map(|file| {
            let contents = Contents::parse(&file.start_key?)?;
            Some((contents.number(), ((contents, file.size as u64), contents.class(&file.end_key.unwrap_or_default()))))
        });
        (packing.files, packing.version) = (listed.collect(), version);
        Ok(())
    }

    /// Reads the marks from before the start. Returns the number below which all files are swept.
    fn resume_sweep(&self) -> Result<u64, ReadError> {
        let number = |bytes: &[u8]| bytes.last_chunk().copied().map(u64::from_be_bytes);
        for item in self.view().range(Family::Settings, LOSSES, &end_of(LOSSES)) {
            let loss = number(&item?.0).map(|number| (number, Instant::now()));
            self.waste.lock().files.extend(loss);
        }
        let swept = self.mark(SWEPT)?.and_then(|bytes| number(&bytes)).unwrap_or(0);
        // If the clock was set back, new files have lower numbers.
        Ok(if swept <= self.generation.load(Ordering::Relaxed) { swept } else { 0 })
    }
}

/// Changes whenever the files of a family change.
const VERSION_PROPERTY: &str = "rocksdb.current-super-version-number";
/// Maximum files that one call looks at. Each takes a few reads.
const FILES_PER_CALL_MAX: usize = 1024;
/// Maximum time that a call waits for files that are being written. Further seals wait meanwhile.
const FILING_WAIT_MAX: Duration = Duration::from_millis(100);
