//! Determines what a store contains when it is opened.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;

use logmesh_base::segment::SegmentId;
use logmesh_base::seq_set::SeqSet;

use crate::db::Db;
use crate::directory::DATABASE;
use crate::error::ReadError;
use crate::held::Held;
use crate::keys::{Contents, Family};

/// The contents of a store when it was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The segments, sorted by id.
    pub segments: Vec<RecoveredSegment>,
    /// Whether the database was damaged and has lost durable data. The store cannot tell which data, so the node must
    /// not claim to have everything that it wrote earlier. Stays true until
    /// [`Store::forget_loss`](crate::Store::forget_loss), even after a restart.
    pub has_lost_data: bool,
}

/// The contents of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredSegment {
    /// The segment.
    pub segment: SegmentId,
    /// The batches that the store has.
    pub held: SeqSet,
    /// The ranges of sealed batches, in order.
    pub extents: Vec<Range<u32>>,
    /// The size of the unsealed batches in canonical form.
    pub tail_raw_bytes: u64,
}

/// Reads the whole ledger.
pub(crate) fn recover(db: &Db) -> Result<Vec<RecoveredSegment>, ReadError> {
    let view = db.view();
    let mut segments: Vec<RecoveredSegment> = Vec::new();
    let mut ranges: Vec<Range<u32>> = Vec::new();
    for item in view.range(Family::Ledger, &[], &[0xff; SegmentId::BYTES + 21]) {
        let (segment, held) = Held::read(item)?;
        if segments.last().is_none_or(|last| last.segment != segment) {
            finish(&mut segments, &mut ranges);
            segments.push(RecoveredSegment { segment, held: SeqSet::new(), extents: Vec::new(), tail_raw_bytes: 0 });
        }
        let recovered = segments.last_mut().expect("a segment was just entered");
        match &held {
            Held::Batch(_, entry) => recovered.tail_raw_bytes += u64::from(entry.raw_bytes),
            Held::Extent(..) => recovered.extents.push(held.range()),
        }
        match ranges.last_mut() {
            Some(last) if last.end == held.range().start => last.end = held.range().end,
            _ => ranges.push(held.range()),
        }
    }
    finish(&mut segments, &mut ranges);
    Ok(segments)
}

/// Assigns the collected ranges to the last segment.
fn finish(segments: &mut [RecoveredSegment], ranges: &mut Vec<Range<u32>>) {
    if let Some(last) = segments.last_mut() {
        last.held = ranges.drain(..).fold(SeqSet::new(), |held, range| held.union(&SeqSet::from_range(range)));
    }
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

/// Deletes files of extents that a crash left behind, because the extent was not completely created, merged or removed.
/// Keeps the file of an extent with a damaged header.
pub(crate) fn sweep(db: &Db) -> Result<usize, ReadError> {
    let files = db.rocks.live_files().map_err(ReadError::Unreadable)?;
    let blocks = files.iter().filter(|file| file.column_family_name == Family::Blocks.name());
    let contents = blocks.filter_map(|file| Contents::parse(file.start_key.as_deref()?));
    let orphans: Vec<Contents> = contents.filter(|contents| !db.is_used(contents)).collect();
    orphans.iter().for_each(|orphan| db.delete_file(&orphan.bounds()));
    Ok(orphans.len())
}
