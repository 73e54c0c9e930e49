//! Determines what a store contains when it is opened.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use logmesh_base::segment::SegmentId;
use logmesh_base::seq_set::SeqSet;

use crate::db::{Db, View};
use crate::directory::DATABASE;
use crate::error::ReadError;
use crate::held::Held;
use crate::keys::{CONVERTED, Family, SCATTERED, cover_key};
use crate::period::Period;
use crate::summaries::RecoveredSegment;
use crate::unindexed::Unindexed;
use crate::unsummarized::{List, Unsummarized};

/// The contents of a store when it was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The segments, sorted by id.
    pub segments: Vec<RecoveredSegment>,
    /// Whether the database was damaged and may have lost durable data. The node must
    /// not claim to have everything that it wrote earlier. Stays true until
    /// [`Store::forget_loss`](crate::Store::forget_loss), even after a restart.
    pub has_lost_data: bool,
    /// The batches that are known to be among this data.
    pub lost: BTreeMap<SegmentId, SeqSet>,
    /// Whether the store would know them. It does not if it is new, or if an older release has written it.
    pub is_witnessed: bool,
}

/// Returns all segments, from their summaries as far as possible.
pub(crate) fn recover(db: &Db) -> Result<Vec<RecoveredSegment>, ReadError> {
    let view = db.view();
    let (list, mut segments) = match view.summarized()? {
        Some(segments) => (List::Complete, segments),
        None => (List::Absent, read_ledger(&view)?),
    };
    let unsummarized = segments.iter().filter(|found| found.summary.is_none()).map(|found| found.segment);
    *db.unsummarized.lock() = Unsummarized::recovered(list, unsummarized);
    let windows = segments.iter().filter(|found| found.summary.is_some()).map(|found| found.segment.window);
    let windows = BTreeSet::from_iter(windows);
    let mut days = Vec::from_iter(windows.iter().copied().map(Period::day));
    days.dedup();
    days.retain(|day| view.value(Family::Settings, &cover_key(*day)).is_ok_and(|cover| cover.is_some()));
    *db.unindexed.lock() = Unindexed::recovered(&windows, days);
    for item in view.range(Family::Settings, SCATTERED.start, SCATTERED.end) {
        let segment = item?.0.last_chunk().map(SegmentId::from_bytes);
        db.scattered.lock().marks.extend(segment.map(|segment| (segment, 0)));
    }
    segments.retain(|found| !found.held.is_empty());
    let unconverted = &mut *db.unconverted.lock();
    unconverted.is_marked = view.value(Family::Settings, CONVERTED)?.is_some();
    if !unconverted.is_marked {
        segments.iter().filter(|found| !found.extents.is_empty()).for_each(|found| unconverted.note(found.segment));
    }
    Ok(segments)
}

/// Compares the `segments` of a start with the witness, which then begins the new run.
pub(crate) fn compare(db: &Db, segments: Vec<RecoveredSegment>, has_lost_data: bool) -> Recovered {
    let mut witness = db.witness.lock();
    let mut lost = if has_lost_data { witness.batches() } else { BTreeMap::new() };
    for found in &segments {
        lost.entry(found.segment).and_modify(|seqs| *seqs = seqs.difference(&found.held));
    }
    lost.retain(|_, seqs| !seqs.is_empty());
    // A crash can make the next start repeat this one, so the lost batches stay in the witness.
    let held = segments.iter().map(|found| (&found.segment, &found.held));
    witness.begin(db.rocks.latest_sequence_number(), lost.iter().chain(held));
    Recovered { segments, has_lost_data, lost, is_witnessed: witness.has_existed }
}

pub(crate) fn read_ledger(view: &View<'_>) -> Result<Vec<RecoveredSegment>, ReadError> {
    let mut segments: Vec<RecoveredSegment> = Vec::new();
    for item in view.range(Family::Ledger, &[], &[0xff; SegmentId::BYTES + 21]) {
        let (segment, held) = Held::read(item)?;
        match segments.last_mut().filter(|last| last.segment == segment) {
            Some(last) => last.add(&held),
            None => segments.push(RecoveredSegment::of(segment, &[held])),
        }
    }
    Ok(segments)
}

/// Fails if a database file is missing, and marks the database as damaged. Ignores the files of extents: a missing one
/// affects only its own extent, and is noticed when the extent is read.
pub(crate) fn check_files(db: &Db) -> Result<(), ReadError> {
    let missing = || {
        let files = db.rocks.live_files().map_err(ReadError::Unreadable)?.into_iter();
        let needed = files.filter(|file| file.column_family_name != Family::Blocks.name());
        let paths = needed.map(|file| db.path.join(DATABASE).join(file.name.trim_start_matches('/')));
        Ok::<BTreeSet<PathBuf>, ReadError>(paths.filter(|path| !path.exists()).collect())
    };
    let found = missing()?;
    if found.is_empty() {
        return Ok(());
    }
    // A compaction may have deleted these files after they were listed. RocksDB then does not list them again.
    if let Some(path) = found.intersection(&missing()?).next() {
        db.note_damage(&format!("{} is missing", path.display()));
        return Err(ReadError::Damaged);
    }
    Ok(())
}
