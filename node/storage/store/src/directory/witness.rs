//! The file `WRITTEN`, which says outside the database what the database must have.
//!
//! RocksDB takes a missing or shortened end of its logs for the trace of a crash, and opens an earlier state without a word.
//! The file changes after each durable write, and a commit does not wait for its fsync. So it can lag after a power failure,
//! but it never claims a write that was not durable.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use logmesh_base::segment::SegmentId;
use logmesh_base::seq_set::SeqSet;
use twox_hash::XxHash3_64;

use super::{CURRENT, DATABASE};

/// The content of the file: a slot with the [`Progress`], and one for each range of batches.
pub(crate) struct Witness {
    store: PathBuf,
    /// `None` until [`Witness::sync`] has written the whole file, and after a failure.
    file: Option<File>,
    is_synced: bool,
    /// Whether the store had a witness before this start.
    pub(crate) has_existed: bool,
    progress: Progress,
    /// The batches, by their segment and the number of their slot.
    slots: BTreeMap<(SegmentId, u64), Range<u32>>,
    free: Vec<u64>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Progress {
    /// RocksDB's number of the last durable write.
    last_write: u64,
    /// The number of RocksDB's manifest, and its durable size.
    manifest: (u64, u64),
}

impl Witness {
    /// Reads the file of the store at `path`, without its damaged slots.
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        let bytes = match fs::read(path.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read?,
        };
        let mut contents = bytes.as_chunks().0.iter().map(content_of);
        let progress = contents.next().flatten().map(Progress::decode);
        let batches = contents.flatten().filter_map(|content| {
            let (segment, seqs) = content.split_first_chunk()?;
            let (from, to) = (u32::from_be_bytes(*seqs.first_chunk()?), u32::from_be_bytes(*seqs.last_chunk()?));
            Some((SegmentId::from_bytes(segment), from..to))
        });
        let slots = (1..).zip(batches).map(|(slot, (segment, seqs))| ((segment, slot), seqs)).collect();
        let (has_existed, progress) = (progress.is_some(), progress.unwrap_or_default());
        Ok(Self {
            store: path.to_owned(),
            file: None,
            is_synced: false,
            has_existed,
            progress,
            slots,
            free: Vec::new(),
        })
    }

    /// Tells whether the manifest of the closed database has lost its end.
    pub(crate) fn has_short_manifest(&self) -> bool {
        let noted = self.progress.manifest;
        manifest(&self.store).is_some_and(|(_, (number, bytes))| number == noted.0 && bytes < noted.1)
    }

    /// Tells whether the write-ahead log of the closed database is damaged in a way that RocksDB would not report.
    pub(crate) fn has_damaged_log(&self) -> io::Result<bool> {
        let logs = logs(&self.store);
        // Releases without this file always leave a write-ahead log, and need it.
        let lacks_log = !self.has_existed && logs.is_empty() && self.store.join(DATABASE).join(CURRENT).exists();
        Ok(lacks_log || has_hole(&logs)?)
    }

    /// Tells whether a database whose last write has this number lacks a durable one.
    pub(crate) fn is_ahead_of(&self, last_write: u64) -> bool {
        self.progress.last_write > last_write
    }

    /// Returns the batches that the store has had, and has not dropped.
    pub(crate) fn batches(&self) -> BTreeMap<SegmentId, SeqSet> {
        let mut batches = BTreeMap::<SegmentId, SeqSet>::new();
        for ((segment, _), seqs) in &self.slots {
            let known = batches.entry(*segment).or_default();
            *known = known.union(&SeqSet::from_range(seqs.clone()));
        }
        batches
    }

    /// Begins a run of a database that has these batches and this last write.
    pub(crate) fn begin<'a>(&mut self, last_write: u64, batches: impl Iterator<Item = (&'a SegmentId, &'a SeqSet)>) {
        let ranges = batches.flat_map(|(segment, seqs)| seqs.ranges().map(|range| (*segment, range)));
        self.slots = (1..).zip(ranges).map(|(slot, (segment, range))| ((segment, slot), range)).collect();
        let last_write = self.progress.last_write.min(last_write);
        (self.progress, self.file) = (Progress { last_write, manifest: (0, 0) }, None);
        self.sync();
    }

    /// Notes a durable write by one of its numbers.
    pub(crate) fn note_write(&mut self, last_write: u64) {
        self.set_progress(Progress { last_write, ..self.progress });
    }

    /// Notes durable batches.
    pub(crate) fn note_batches(&mut self, batches: impl Iterator<Item = (SegmentId, Range<u32>)>) {
        let mut changed = BTreeMap::new();
        for (segment, seqs) in batches {
            let known = self.slots.range((segment, 0)..=(segment, u64::MAX)).next_back().map(|((_, slot), _)| *slot);
            let slot = known.or_else(|| self.free.pop()).unwrap_or(self.slots.len() as u64 + 1);
            let range = self.slots.entry((segment, slot)).or_insert(seqs.clone());
            *range = range.start.min(seqs.start)..range.end.max(seqs.end);
            changed.insert(slot, encode_batches(&segment, range));
        }
        changed.iter().for_each(|(slot, bytes)| self.put(*slot, bytes));
    }

    /// Forgets a segment that is about to be dropped.
    pub(crate) fn forget(&mut self, segment: SegmentId) {
        let slots = self.slots.extract_if((segment, 0)..=(segment, u64::MAX), |_, _| true);
        for ((_, slot), _) in Vec::from_iter(slots) {
            self.free.push(slot);
            self.put(slot, &[0; SLOT_BYTES]);
        }
    }

    /// Notes the durable size of the manifest. Writes the whole file if that has not succeeded yet.
    pub(crate) fn sync(&mut self) {
        let progress = self.progress;
        let (number, bytes) = progress.manifest;
        let noted = fs::metadata(self.store.join(DATABASE).join(format!("{MANIFEST}{number:06}")));
        if !noted.is_ok_and(|file| file.len() == bytes)
            && let Some((file, manifest)) = manifest(&self.store)
            && file.sync_data().is_ok()
        {
            self.set_progress(Progress { manifest, ..progress });
        }
        // A node with a full disk must still work.
        if self.file.is_none() {
            self.file = self.save().inspect_err(|error| tracing::debug!(%error, "cannot write {FILE}")).ok();
        }
    }

    /// Returns the file if it has changed since the last call, so that the caller can sync it while commits continue.
    pub(crate) fn take_unsynced(&mut self) -> Option<File> {
        self.file.as_ref().filter(|_| !std::mem::replace(&mut self.is_synced, true))?.try_clone().ok()
    }

    fn set_progress(&mut self, progress: Progress) {
        self.progress = progress;
        self.put(0, &progress.encode());
    }

    fn put(&mut self, slot: u64, bytes: &Slot) {
        self.is_synced = false;
        self.file.take_if(|file| file.write_all_at(bytes, slot * SLOT_BYTES as u64).is_err());
    }

    fn save(&self) -> io::Result<File> {
        let mut slots = vec![[0; SLOT_BYTES]; 1 + self.slots.len() + self.free.len()];
        slots[0] = self.progress.encode();
        self.slots.iter().for_each(|((segment, slot), seqs)| slots[*slot as usize] = encode_batches(segment, seqs));
        let mut file = File::create(self.store.join(NEW))?;
        file.write_all(slots.as_flattened())?;
        file.sync_all()?;
        fs::rename(self.store.join(NEW), self.store.join(FILE))?;
        File::open(&self.store)?.sync_all().map(|()| file)
    }
}

impl Progress {
    fn encode(self) -> Slot {
        slot_of([self.last_write, self.manifest.0, self.manifest.1].map(u64::to_be_bytes).as_flattened())
    }

    fn decode(content: &[u8]) -> Self {
        let number = |at: usize| u64::from_be_bytes(content.as_chunks().0[at]);
        Self { last_write: number(0), manifest: (number(1), number(2)) }
    }
}

/// A content that is padded with zeros, and its checksum.
type Slot = [u8; SLOT_BYTES];

fn encode_batches(segment: &SegmentId, seqs: &Range<u32>) -> Slot {
    slot_of(&[&segment.to_bytes()[..], &seqs.start.to_be_bytes(), &seqs.end.to_be_bytes()].concat())
}

fn slot_of(content: &[u8]) -> Slot {
    let mut slot = [0; SLOT_BYTES];
    slot[..content.len()].copy_from_slice(content);
    let checksum = XxHash3_64::oneshot(&slot[..CONTENT_BYTES]);
    slot[CONTENT_BYTES..].copy_from_slice(&checksum.to_be_bytes());
    slot
}

fn content_of(slot: &Slot) -> Option<&[u8]> {
    Some(&slot[..CONTENT_BYTES]).filter(|content| slot_of(content) == *slot)
}

/// Returns RocksDB's present manifest, with its number and its size.
fn manifest(store: &Path) -> Option<(File, (u64, u64))> {
    let name = fs::read_to_string(store.join(DATABASE).join(CURRENT)).ok()?;
    let number = name.trim().strip_prefix(MANIFEST)?.parse().ok()?;
    let file = File::open(store.join(DATABASE).join(name.trim())).ok()?;
    let bytes = file.metadata().ok()?.len();
    Some((file, (number, bytes)))
}

/// Returns the files of the write-ahead log, the oldest first.
pub(crate) fn logs(store: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(store.join(DATABASE)).into_iter().flatten().flatten().map(|file| file.path());
    let mut logs = Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|extension| extension == "log")));
    logs.sort_by_cached_key(|path| (path.as_os_str().len(), path.clone()));
    logs
}

/// Tells whether a record follows a header of zeros. RocksDB takes such a header for unused space, and skips the rest of its
/// block (`db/log_reader.cc`). A header has a checksum (4), the length of its record (2, little-endian) and a type (1).
fn has_hole(logs: &[PathBuf]) -> io::Result<bool> {
    let (mut has_zeros, mut block) = (false, Vec::new());
    for log in logs {
        let file = File::open(log)?;
        while (&file).take(LOG_BLOCK_BYTES).read_to_end(&mut block)? > 0 {
            let mut rest = &block[..];
            while let Some((header, after)) = rest.split_first_chunk::<7>() {
                match (header[4..] == [0; 3], has_zeros) {
                    (true, _) => (has_zeros, rest) = (true, &[]),
                    (false, true) => return Ok(true),
                    (false, false) => {
                        rest = after.get(usize::from(u16::from_le_bytes([header[4], header[5]]))..).unwrap_or_default();
                    }
                }
            }
            block.clear();
        }
    }
    Ok(false)
}

const FILE: &str = "WRITTEN";
const NEW: &str = "WRITTEN.new";
/// The number of a manifest follows.
const MANIFEST: &str = "MANIFEST-";
const CONTENT_BYTES: usize = SegmentId::BYTES + 8;
const SLOT_BYTES: usize = CONTENT_BYTES + 8;
/// RocksDB divides its logs into blocks of this size, each of which begins with a header.
const LOG_BLOCK_BYTES: u64 = 32 << 10;
