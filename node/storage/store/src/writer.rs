//! The writer thread: takes all queued commits, writes them as one RocksDB batch with one fsync, then calls their
//! callbacks.
//!
//! New commits queue up during the fsync and form the next group. No callback may run before the fsync.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::SegmentId;
use rocksdb::WriteBatch;

use crate::batch::Packed;
use crate::catalog::Times;
use crate::commit::{CommitError, Committed, Job, Queue, RefusalReason, Refused, Stored};
use crate::db::{Db, View, put_setting};
use crate::error::{ReadError, WriteError};
use crate::held::Held;
use crate::known_extents::Change;
use crate::quarantine;
use crate::stats::Counters;
use crate::tail::put_batch;

/// Writes commits until the queue is closed and empty.
pub(crate) fn run(db: &Arc<Db>, queue: &Arc<Queue>) {
    let _guard = Guard { db, queue };
    while let Some(jobs) = queue.take(db.settings.commit_group_bytes_max) {
        let bytes = jobs.iter().map(|job| job.bytes).sum();
        let results = write_group(db, &jobs);
        // Release the bytes before the callbacks run. After its callback, a client may immediately send another commit,
        // which a full queue would refuse.
        queue.release(bytes);
        answer(jobs, results);
    }
}

/// If the writer panics, marks the store as failed and refuses new commits, which would otherwise wait forever.
struct Guard<'a> {
    db: &'a Db,
    queue: &'a Queue,
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.db.disk.note_failure("the writer thread panicked");
            self.queue.close();
        }
    }
}

fn answer(jobs: Vec<Job>, results: Result<Vec<Committed>, CommitError>) {
    match results {
        Ok(all) => jobs.into_iter().zip(all).for_each(|(job, committed)| (job.done)(Ok(committed))),
        Err(error) => {
            tracing::warn!(%error, jobs = jobs.len(), "group commit failed");
            jobs.into_iter().for_each(|job| (job.done)(Err(error.clone())));
        }
    }
}

/// Writes a group of jobs durably. Returns the outcome of each.
fn write_group(db: &Db, jobs: &[Job]) -> Result<Vec<Committed>, CommitError> {
    if let Some(error) = db.disk.failure() {
        return Err(WriteError::of_failure(error).into());
    }
    if !db.disk.has_reserve() {
        return Err(CommitError::DiskFull);
    }
    let _changing = db.changing.lock();
    let segments: BTreeSet<SegmentId> = jobs.iter().flat_map(|job| &job.batches).map(|batch| batch.segment).collect();
    segments.iter().try_for_each(|segment| db.finish_drop(segment))?;
    loop {
        let view = db.view();
        match Group::decide(&view, jobs)? {
            Decision::Write(group) => {
                group.write(db)?;
                return Ok(group.committed);
            }
            // The store has a damaged batch with the same sequence number. Remove it and decide again.
            Decision::RemoveDamaged(segment, seq) => {
                let taken = quarantine::remove_damaged(&view, &segment, &[seq].into_iter().collect())?;
                if !taken.contains(seq) {
                    return Err(CommitError::Storage(ReadError::Damaged.into()));
                }
            }
        }
    }
}

enum Decision<'a> {
    Write(Group<'a>),
    RemoveDamaged(SegmentId, u32),
}

/// The batches to write for a group, and the outcomes to report.
#[derive(Default)]
struct Group<'a> {
    new: Vec<&'a Packed>,
    settings: Vec<&'a (String, Vec<u8>)>,
    committed: Vec<Committed>,
}

enum Verdict {
    New,
    Held(LedgerEntry),
    Conflict(LedgerEntry),
    Damaged,
}

impl<'a> Group<'a> {
    fn decide(view: &View<'_>, jobs: &'a [Job]) -> Result<Decision<'a>, CommitError> {
        let mut group = Self::default();
        let mut within: HashMap<(SegmentId, u32), LedgerEntry> = HashMap::new();
        for job in jobs {
            let mut committed = Committed { stored: Vec::new(), refused: job.refused.clone() };
            for packed in &job.batches {
                let (segment, seq) = (packed.segment, packed.seq);
                let stored = |entry| Stored { segment, seq, entry, body: Some(packed.body.clone()) };
                let verdict = match within.get(&(segment, seq)) {
                    Some(entry) if entry.id == packed.entry.id => Verdict::Held(*entry),
                    Some(entry) => Verdict::Conflict(*entry),
                    None => compare(view, packed)?,
                };
                match verdict {
                    Verdict::New => {
                        within.insert((segment, seq), packed.entry);
                        group.new.push(packed);
                        committed.stored.push(stored(packed.entry));
                    }
                    Verdict::Held(entry) => committed.stored.push(stored(entry)),
                    Verdict::Conflict(entry) => {
                        let reason = RefusalReason::Conflict(entry.id);
                        committed.refused.push(Refused { segment, seq, reason });
                    }
                    Verdict::Damaged => return Ok(Decision::RemoveDamaged(segment, seq)),
                }
            }
            group.committed.push(committed);
            group.settings.extend(job.settings.iter());
        }
        Ok(Decision::Write(group))
    }

    fn write(&self, db: &Db) -> Result<(), CommitError> {
        if self.new.is_empty() && self.settings.is_empty() {
            return Ok(());
        }
        let bytes = self.new.iter().map(|packed| packed.body.len() + 256).sum();
        let build = || {
            let mut batch = WriteBatch::with_capacity_bytes(bytes);
            self.new.iter().for_each(|packed| put_batch(db, &mut batch, packed));
            self.settings.iter().for_each(|(key, value)| put_setting(db, &mut batch, key, value));
            batch
        };
        for Packed { segment, seq, times: (first, last), .. } in &self.new {
            db.tail_times.note(segment, *seq, Times { first: *first, last: *last });
        }
        let segments = self.new.iter().map(|packed| packed.segment);
        db.write_segments(Change::Append, segments, &build)?;
        db.witness.lock().note_batches(self.new.iter().map(|it| (it.segment, it.seq..it.seq.saturating_add(1))));
        Counters::add(&db.counters.commit_groups, 1);
        for packed in &self.new {
            Counters::add(&db.counters.batches, 1);
            Counters::add(&db.counters.raw_bytes, u64::from(packed.entry.raw_bytes));
            Counters::add(&db.counters.tail_bytes, u64::from(packed.entry.size_bytes));
        }
        Ok(())
    }
}

/// Compares a batch with the ledger. Reads the stored batch only if the ids differ.
fn compare(view: &View<'_>, packed: &Packed) -> Result<Verdict, CommitError> {
    let Some(held) = view.held_at(&packed.segment, packed.seq)? else { return Ok(Verdict::New) };
    let Some(entry) = held.entry(packed.seq) else { return Ok(Verdict::New) };
    if entry.id == packed.entry.id {
        return Ok(Verdict::Held(entry));
    }
    // If the stored batch cannot be read now, it is kept, because it may be undamaged.
    let is_damaged = view.is_damaged(&packed.segment, packed.seq, &held).unwrap_or(false);
    Ok(if is_damaged { Verdict::Damaged } else { Verdict::Conflict(entry) })
}

impl View<'_> {
    /// Returns whether the bytes of batch `seq`, which the ledger `held` lists, are missing or damaged.
    fn is_damaged(&self, segment: &SegmentId, seq: u32, held: &Held) -> Result<bool, ReadError> {
        match held {
            Held::Batch(_, entry) => Ok(self.tail_canonical(segment, seq, entry)?.is_none()),
            Held::Extent(id, entries) => {
                Ok(!self.batches((id, entries), &|other| other == seq, &mut |_, _| {})?.is_empty())
            }
        }
    }
}
