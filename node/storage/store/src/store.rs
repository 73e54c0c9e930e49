//! The crate's public API.

use std::collections::BTreeMap;
use std::fs::File;
use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use bytes::Bytes;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::record::Labels;
use logmesh_base::rows::Rows;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use parking_lot::Mutex;
use rocksdb::WriteBatch;

use crate::adopt::{AdoptError, adopt};
use crate::commit::{Commit, CommitError, Done, Job, Queue, SettingChanges, Stored};
use crate::db::{Db, SETTING_VERSION, View, put_setting};
use crate::directory::{LOSS, remove_mark};
use crate::disk::Disk;
use crate::erase::purge::{PurgeError, purge, purge_settings};
use crate::erase::{Erased, Erasure, erase};
use crate::error::{OpenError, ReadError, SealError, WriteError};
use crate::extent::Extent;
use crate::foreign::Foreign;
use crate::frames::Frames;
use crate::keys::Family;
use crate::marks::Reach;
use crate::open::open;
use crate::quarantine;
use crate::recover::Recovered;
use crate::scan::{
    AcceptedSink, News, NewsRequest, Page, Portion, ScanCaches, ScanOutcome, ScanRequest, Scanned, StreamRequest,
    TextRequest, Unread, batches, news, portions, scan, scan_accepted, spans_of_batches, streams,
};
use crate::seal::{Priority, seal};
use crate::settings::{SETTING_BYTES_MAX, Settings};
use crate::stats::{FsyncObserver, Stats};
use crate::verify::Verified;
use crate::vital;
use crate::writer;

/// An open store. Clones share it; dropping the last clone writes all queued commits and closes the store.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
    /// The extents that scans read instead of the database.
    foreign: Option<Arc<Foreign>>,
}

struct Inner {
    db: Arc<Db>,
    queue: Arc<Queue>,
    scan_caches: ScanCaches,
    writer: Mutex<Option<JoinHandle<()>>>,
    /// Locks the directory against other processes.
    _lock: File,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.queue.close();
        let Some(writer) = self.writer.lock().take() else { return };
        // A callback on the writer thread can drop the last clone of the store. The writer thread cannot join itself.
        if writer.thread().id() != std::thread::current().id() && writer.join().is_err() {
            tracing::error!("the writer thread has panicked");
        }
    }
}

impl Store {
    /// Opens the store in the directory `path`, which is created if it does not exist. Also returns a list of the
    /// batches in the store.
    pub fn open(path: &Path, settings: Settings) -> Result<(Self, Recovered), OpenError> {
        let (db, lock, recovered) = open(path, settings)?;
        let db = Arc::new(db);
        let queue = Arc::new(Queue::new(db.settings.commit_queue_bytes_max));
        let (thread_db, thread_queue) = (Arc::clone(&db), Arc::clone(&queue));
        let writer = std::thread::Builder::new()
            .name("store-writer".to_owned())
            .spawn(move || writer::run(&thread_db, &thread_queue))
            .map_err(|source| OpenError::Directory { path: path.to_owned(), source })?;
        let inner =
            Inner { db, queue, scan_caches: ScanCaches::default(), writer: Mutex::new(Some(writer)), _lock: lock };
        Ok((Self { inner: Arc::new(inner), foreign: None }, recovered))
    }

    /// Makes batches durable, then calls `done`. Encodes and compresses on the caller's thread, which takes about 1 ms
    /// per MiB. Never blocks: if the queue would exceed [`Settings::commit_queue_bytes_max`], the commit is refused as
    /// busy.
    pub fn commit(&self, work: Commit, done: Done) {
        self.commit_with(work, SettingChanges::default(), done);
    }

    /// Commits only settings, and blocks until they are durable.
    pub fn commit_settings(&self, settings: SettingChanges) -> Result<(), CommitError> {
        let (done, outcome) = std::sync::mpsc::sync_channel(1);
        self.commit_with(Commit::Append(Vec::new()), settings, Box::new(move |it| _ = done.send(it.map(drop))));
        outcome.recv().unwrap_or(Err(CommitError::Closed))
    }

    /// Like [`Store::commit`], and stores `settings` in the same atomic write.
    pub fn commit_with(&self, work: Commit, settings: SettingChanges, done: Done) {
        let bytes = work.size_bytes() + settings.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
        match self.inner.queue.reserve(bytes) {
            Ok(()) => self.inner.queue.push(Job::prepare(&work, settings, bytes, done)),
            Err(error) => done(Err(error)),
        }
    }

    /// Returns the ledger entries of `segment` by sequence number.
    pub fn ledger(&self, segment: &SegmentId) -> Result<Vec<(u32, LedgerEntry)>, ReadError> {
        let held = self.db().view().held(segment)?;
        Ok(held.iter().flat_map(|held| held.range().filter_map(|seq| Some((seq, held.entry(seq)?)))).collect())
    }

    /// Like [`Store::ledger`], but only for the batches `range`.
    pub fn ledger_within(&self, segment: &SegmentId, range: Range<u32>) -> Result<Vec<(u32, LedgerEntry)>, ReadError> {
        let held = self.db().view().held_within(segment, range.clone())?;
        let entries = held.iter().flat_map(|held| held.range().filter_map(|seq| Some((seq, held.entry(seq)?))));
        Ok(entries.filter(|(seq, _)| range.contains(seq)).collect())
    }

    /// Returns the batches `seqs` of `segment` as frames, verified against their ids. Returns at least one batch, then
    /// as many as fit into `bytes_max`. Skips batches that the store does not have.
    pub fn frames(&self, segment: &SegmentId, seqs: &SeqSet, bytes_max: usize) -> Result<Frames, ReadError> {
        self.db().view().frames(segment, seqs, bytes_max)
    }

    /// Seals the batches `range` of `segment` into one extent, which replaces all extents within the range. The store
    /// must have all these batches. Takes about 8 ms of CPU time per MiB.
    pub fn seal(&self, segment: &SegmentId, range: Range<u32>) -> Result<Extent, SealError> {
        seal(self.db(), ExtentId { segment: *segment, from: range.start, to: range.end }, Priority::Normal)
    }

    /// Like [`Store::seal`], at this priority. The extent may get further batches before `reach`, if that spares their coalescing.
    pub fn seal_at(&self, priority: Priority, id: ExtentId, reach: u32) -> Result<Extent, SealError> {
        self.db().seal_coalesced(id, reach, priority).unwrap_or_else(|| seal(self.db(), id, priority))
    }

    /// Removes the covered records from the batches `seqs` of `segment` and from the other batches of their extents. The
    /// batches keep their ids. After an error, some batches may have changed. A concurrent seal or adoption can bring the
    /// records back. Only one erasure or purge may run at a time.
    pub fn erase(&self, segment: &SegmentId, seqs: &SeqSet, erasure: &Erasure<'_>) -> Result<Erased, SealError> {
        erase(self.db(), segment, seqs, erasure)
    }

    /// Removes the files that still have the records of these erasures, or old values of settings from before them. Returns at
    /// once if it has done so before, and nothing has changed since. Waits for older scans.
    pub fn purge(&self, erasures: &[Reach]) -> Result<(), PurgeError> {
        purge(self.db(), erasures)
    }

    /// Removes the files that still have old values of settings. Waits for older scans.
    pub fn purge_settings(&self) -> Result<(), PurgeError> {
        purge_settings(self.db())
    }

    /// Returns whether each of these erasures has been purged once.
    pub fn has_purged(&self, erasures: &[Reach]) -> Result<bool, ReadError> {
        self.db().has_purged(erasures)
    }

    /// Returns the extents of `segment` in order. Skips extents with an unreadable header.
    pub fn extents(&self, segment: &SegmentId) -> Result<Vec<Extent>, ReadError> {
        self.db().view().described(segment)
    }

    /// Returns the extent `id` in the format that peers exchange, after verifying all of it.
    pub fn extent_bytes(&self, id: &ExtentId) -> Result<Bytes, ReadError> {
        Ok(self.db().view().sealed(id)?.to_bytes())
    }

    /// Stores an extent from a peer, which replaces all extents within its range. Fails if a batch differs from the
    /// ledger; adds batches that the ledger lacks. Converts an extent of an old format first. Returns all its batches.
    pub fn adopt(&self, id: &ExtentId, bytes: &Bytes) -> Result<Vec<Stored>, AdoptError> {
        adopt(self.db(), id, bytes)
    }

    /// Marks everything that the store has of `segment` for removal by [`Store::drop_segment`], without disk access.
    /// Batches that are stored after this call are kept.
    pub fn begin_drop(&self, segment: &SegmentId) {
        self.db().begin_drop(segment);
    }

    /// Removes the data that [`Store::begin_drop`] marked, unless that is done. May remove other marked segments, too.
    pub fn drop_segment(&self, segment: &SegmentId) -> Result<(), WriteError> {
        self.db().drop_with_next(segment)
    }

    /// Reads and hashes everything that the store has of `segment`. Returns the damaged batches.
    pub fn verify(&self, segment: &SegmentId) -> Result<Verified, ReadError> {
        self.db().view().verify(segment)
    }

    /// Removes the damaged batches among `seqs` and returns them, so that the caller can fetch them again. Batches that
    /// cannot be read now are kept. If an extent is damaged, all its damaged batches are removed, even those that are
    /// not in `seqs`.
    pub fn quarantine(&self, segment: &SegmentId, seqs: &SeqSet) -> Result<SeqSet, WriteError> {
        let db = self.db();
        let _changing = db.changing.lock();
        quarantine::remove_damaged(&db.view(), segment, seqs)
    }

    /// Returns a clone whose scans and listings of streams read `foreign` instead of the database. They report the batches
    /// of an object that cannot be read as damaged or unreadable.
    pub fn scanning(&self, foreign: Foreign) -> Self {
        Self { inner: self.inner.clone(), foreign: Some(Arc::new(foreign)) }
    }

    /// Returns whether this is a result of [`Store::scanning`].
    pub fn is_foreign(&self) -> bool {
        self.foreign.is_some()
    }

    /// Passes the rows that match `request` to `sink`, each once, from a snapshot of sealed blocks and tail.
    pub fn scan(
        &self,
        request: &ScanRequest<'_>,
        sink: &mut dyn FnMut(Scanned) -> ControlFlow<()>,
    ) -> Result<ScanOutcome, ReadError> {
        scan(&self.scan_view(), &self.inner.scan_caches, request, None, sink)
    }

    /// Like [`Store::scan`], but calls `sink` on several threads at the same time, and in no particular order.
    pub fn scan_unordered(
        &self,
        request: &ScanRequest<'_>,
        sink: &(dyn Fn(Rows) -> ControlFlow<()> + Sync),
    ) -> Result<ScanOutcome, ReadError> {
        scan(&self.scan_view(), &self.inner.scan_caches, request, Some(sink), &mut |scanned| sink(scanned.rows))
    }

    /// Lists all batches of the requested segments, with the size that their matching streams have.
    pub fn portions(&self, request: &ScanRequest<'_>) -> (Vec<Portion>, ScanOutcome) {
        portions(&self.scan_view(), &self.inner.scan_caches, request)
    }

    /// Like [`Store::scan`], but reads only a page of the `wanted` batches, on one thread, and passes each row together with
    /// the time at which it was accepted. Returns entries as often as they were sent.
    pub fn scan_accepted(&self, request: &ScanRequest<'_>, wanted: &Unread, sink: &mut AcceptedSink<'_>) -> Page {
        scan_accepted(&self.scan_view(), &self.inner.scan_caches, request, wanted, sink)
    }

    /// Passes the names or values of labels to `sink`, as far as window indexes list them.
    /// Includes those of all segments of these indexes, which other nodes of a query would list in any case.
    /// Returns the other segments, whose streams the caller must list.
    pub fn label_texts(
        &self,
        request: TextRequest<'_>,
        segments: &[SegmentId],
        sink: &mut dyn FnMut(&str),
    ) -> Vec<SegmentId> {
        crate::scan::label_texts(&self.scan_view(), request, segments, sink)
    }

    /// Passes the requested streams of `segments` to `sink`, each once. In the outcome, only `damaged` and `unreadable` are
    /// set.
    pub fn streams(
        &self,
        request: StreamRequest<'_>,
        segments: &[SegmentId],
        sink: &mut dyn FnMut(&Labels),
    ) -> ScanOutcome {
        streams(&self.scan_view(), request, segments, sink)
    }

    /// Returns the footprints of the entries that the caller does not know yet. Reads no block.
    pub fn news(&self, request: NewsRequest<'_>) -> News {
        news(&self.scan_view(), request)
    }

    /// Returns the requested streams of some batches and of the others of their extents, each with two times between which its
    /// records are, inclusively. Returns `None` if any batch cannot be read.
    pub fn spans_of_batches(
        &self,
        request: StreamRequest<'_>,
        batches: (&SegmentId, &SeqSet),
    ) -> Option<impl Iterator<Item = (Arc<Labels>, (Timestamp, Timestamp))> + use<>> {
        spans_of_batches(&self.scan_view(), request, batches)
    }

    /// Returns the batches of each segment, before a scan of `range`. Returns `None` if the scan would report some as
    /// damaged or unreadable without reading them.
    pub fn batches(&self, segments: &[SegmentId], range: &TimeRange) -> Option<Vec<SeqSet>> {
        batches(&self.scan_view(), segments, range)
    }

    /// Removes all settings with a prefix durably. None of them may have a second copy.
    pub fn remove_settings(&self, prefix: &str) -> Result<(), WriteError> {
        let (db, mut batch) = (self.db(), WriteBatch::default());
        self.settings(prefix)?.keys().for_each(|key| put_setting(db, &mut batch, key, &[]));
        if batch.is_empty() { Ok(()) } else { db.write(batch) }
    }

    /// Stores a small value durably, such as the node's saved state. An empty value removes the key.
    pub fn put_setting(&self, key: &str, value: &[u8]) -> Result<(), WriteError> {
        let db = self.db();
        if value.len() > SETTING_BYTES_MAX {
            return Err(WriteError::TooLarge);
        }
        let mut batch = WriteBatch::default();
        put_setting(db, &mut batch, key, value);
        if !vital::is_vital(db, key) {
            return db.write(batch);
        }
        let _copying = db.copying.lock();
        db.write(batch)?;
        vital::copy(db, key, value)
    }

    /// Returns a value that [`Store::put_setting`] stored.
    pub fn setting(&self, key: &str) -> Result<Option<Vec<u8>>, ReadError> {
        let view = self.db().view();
        match view.value(Family::Settings, key.as_bytes())?.as_deref() {
            None => Ok(None),
            Some([SETTING_VERSION, value @ ..]) => Ok(Some(value.to_vec())),
            Some(_) => Err(ReadError::Damaged),
        }
    }

    /// Returns all settings whose keys begin with `prefix`.
    pub fn settings(&self, prefix: &str) -> Result<BTreeMap<String, Vec<u8>>, ReadError> {
        let (view, mut settings) = (self.db().view(), BTreeMap::new());
        for item in view.range(Family::Settings, prefix.as_bytes(), &[prefix.as_bytes(), &[0xff]].concat()) {
            let (key, value) = item?;
            let value = value.strip_prefix(&[SETTING_VERSION]).ok_or(ReadError::Damaged)?;
            settings.insert(String::from_utf8_lossy(&key).into_owned(), value.to_vec());
        }
        Ok(settings)
    }

    /// Clears [`Recovered::has_lost_data`] for later starts. Call this after replacing the saved state in which the node
    /// claims to have all its data.
    pub fn forget_loss(&self) -> Result<(), std::io::Error> {
        remove_mark(&self.db().path, LOSS)
    }

    /// Saves disk space and files: frees the space of dropped extents, merges the files of small extents, and shrinks the
    /// write-ahead log of an idle store. Call this regularly, several times a minute.
    pub fn tidy(&self) -> Result<(), WriteError> {
        self.db().sync_witness();
        self.db().catalog.tidy();
        self.db().foreign_catalog.tidy();
        self.db().known_extents.tidy();
        self.db().known_indexes.tidy();
        self.db().tail_cache.tidy();
        self.db().summaries.tidy();
        self.db().shrink_if_idle()?;
        self.db().pack().map(drop)
    }

    /// Saves the summaries of segments that have not changed for `quiet`, for at most about a second. Returns whether more may
    /// be due.
    pub fn summarize(&self, quiet: std::time::Duration) -> Result<bool, WriteError> {
        self.db().summarize(quiet)
    }

    /// Seals some neighbouring extents with many streams again as one, at a low priority. Their segment must have a summary.
    /// Returns the new extent, or `None` if none is due. Takes about a second.
    pub fn coalesce(&self) -> Result<Option<ExtentId>, WriteError> {
        self.db().coalesce()
    }

    /// Seals some extents of an old format again, at a low priority, the newest segment first. Returns these extents, which have
    /// one segment, or `None` if no work is due or the disk is full. Takes about a second.
    pub fn convert(&self) -> Result<Option<Vec<ExtentId>>, WriteError> {
        self.db().convert()
    }

    /// Builds the indexes of some windows from the segments that have summaries. A window that has not changed for `quiet` gets
    /// all of them indexed. Returns whether more may be due.
    pub fn index(&self, quiet: std::time::Duration) -> Result<bool, WriteError> {
        self.db().index(quiet)
    }

    /// Saves summaries, empties the write-ahead log, and frees the space of sealed batches as far as that is quick.
    /// Call this before a clean stop.
    pub fn shrink(&self) -> Result<(), WriteError> {
        let summarized = self.summarize(std::time::Duration::ZERO);
        let shrunk = self.db().shrink_before_stop();
        self.db().sync_witness();
        summarized.and(shrunk)
    }

    /// Returns the state of the disk.
    pub fn disk(&self) -> Disk {
        self.db().disk.read()
    }

    /// Checks for failed background writes, and returns the state of the disk. May wait for the disk.
    pub fn check_disk(&self) -> Disk {
        // The error is part of the returned state.
        let _ = self.db().check_background();
        self.disk()
    }

    /// Tests whether the disk works again after [`Disk::must_reopen`], by writing a small file durably.
    pub fn probe_disk(&self) -> std::io::Result<()> {
        // Reopening writes the contents of the write-ahead log to files, and the node then needs room for new records.
        let db = self.db();
        db.disk.probe(db.log_bytes() + db.settings.tail_memtable_bytes as u64)
    }

    /// Calls `observe` with the duration of each durable write from now on. Only the first observer is used.
    pub fn observe_fsyncs(&self, observe: Box<FsyncObserver>) {
        let _ = self.db().counters.fsync_observer.set(observe);
    }

    /// Returns counters since the store was opened.
    pub fn stats(&self) -> Stats {
        Stats { queue_bytes: self.inner.queue.bytes() as u64, ..self.db().stats() }
    }

    /// Returns the data that scans read.
    pub(crate) fn scan_view(&self) -> View<'_> {
        self.foreign.as_ref().map_or_else(|| self.db().view(), |foreign| self.db().view_of(foreign))
    }

    pub(crate) fn db(&self) -> &Db {
        &self.inner.db
    }
}
