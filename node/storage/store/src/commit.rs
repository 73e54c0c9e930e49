//! Commits of batches, and the queue in which they wait for the writer thread.
//!
//! Encoding, hashing, compression and validation happen on the caller's thread. The writer thread only writes.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use logmesh_base::batch::BatchFrame;
use logmesh_base::id::BatchId;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::SegmentId;
use parking_lot::{Condvar, Mutex};
use thiserror::Error;

use crate::batch::{Append, InvalidBatch, Packed, unpacked_len};
use crate::error::{ReadError, WriteError};

/// Batches to be made durable.
#[derive(Clone, Debug)]
pub enum Commit {
    /// New batches of the node's own journal.
    Append(Vec<Append>),
    /// Batches from peers. They are verified against their ids.
    Frames(Vec<BatchFrame>),
}

/// Small values by key, as [`Store::put_setting`](crate::Store::put_setting) takes them.
pub type SettingChanges = Arc<[(String, Vec<u8>)]>;

/// The outcome of a commit. Everything in `stored` is durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Committed {
    /// The batches of the commit that the store now has, in the same order. Includes those that it already had before.
    pub stored: Vec<Stored>,
    /// The rejected batches.
    pub refused: Vec<Refused>,
}

/// A batch that the store has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The segment.
    pub segment: SegmentId,
    /// The sequence number within the segment.
    pub seq: u32,
    /// Its ledger entry.
    pub entry: LedgerEntry,
    /// The compressed batch, ready to send to peers. `None` for batches of an adopted extent.
    pub body: Option<Bytes>,
}

/// A rejected batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The segment.
    pub segment: SegmentId,
    /// The sequence number within the segment.
    pub seq: u32,
    /// The reason.
    pub reason: RefusalReason,
}

/// Why a batch was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RefusalReason {
    /// The contents of the batch do not match its id or are malformed.
    #[error("invalid batch")]
    InvalidBatch(#[from] InvalidBatch),
    /// The store already has a different, undamaged batch with this sequence number, and keeps it.
    #[error("another batch has this sequence number: {0}")]
    Conflict(BatchId),
}

/// Why a commit failed. None of its batches may be acknowledged, although some may be on disk.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CommitError {
    /// The queue is full. The caller can retry soon.
    #[error("the commit queue is full")]
    Busy,
    /// Free space is below the reserve.
    #[error("the disk is full")]
    DiskFull,
    /// The store is closing.
    #[error("the store is closing")]
    Closed,
    /// This or an earlier write failed. The store accepts no more writes until it is reopened.
    #[error("write failed, and the store must be reopened: {0}")]
    Failed(Arc<str>),
    /// RocksDB returned an error.
    #[error(transparent)]
    Storage(WriteError),
}

impl From<WriteError> for CommitError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::DiskFull => Self::DiskFull,
            WriteError::Failed(error) => Self::Failed(error),
            other => Self::Storage(other),
        }
    }
}

impl From<ReadError> for CommitError {
    fn from(error: ReadError) -> Self {
        Self::Storage(WriteError::Read(error))
    }
}

/// Receives the outcome of a commit. Called once, on the writer thread, or on the caller's thread if the commit is
/// refused immediately. Must not block.
pub type Done = Box<dyn FnOnce(Result<Committed, CommitError>) + Send>;

/// A commit that waits for the writer.
pub(crate) struct Job {
    pub(crate) batches: Vec<Packed>,
    pub(crate) refused: Vec<Refused>,
    pub(crate) settings: SettingChanges,
    pub(crate) bytes: usize,
    pub(crate) done: Done,
}

impl Job {
    /// Encodes the batches of `commit`. Rejects malformed batches individually.
    pub(crate) fn prepare(commit: &Commit, settings: SettingChanges, bytes: usize, done: Done) -> Self {
        let mut job = Self { batches: Vec::new(), refused: Vec::new(), settings, bytes, done };
        match commit {
            Commit::Append(appends) => {
                appends.iter().for_each(|append| job.take(append.segment, append.seq, Packed::from_append(append)));
            }
            Commit::Frames(frames) => {
                frames.iter().for_each(|frame| job.take(frame.segment, frame.seq, Packed::from_frame(frame)));
            }
        }
        job
    }

    fn take(&mut self, segment: SegmentId, seq: u32, packed: Result<Packed, InvalidBatch>) {
        match packed {
            Ok(packed) => self.batches.push(packed),
            Err(reason) => self.refused.push(Refused { segment, seq, reason: reason.into() }),
        }
    }
}

impl Commit {
    /// Returns the number of bytes that the commit takes up in the queue.
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Append(appends) => {
                appends.iter().flat_map(|append| &append.chunks).map(Bytes::len).sum::<usize>()
                    + appends.len() * BATCH_COST
            }
            Self::Frames(frames) => frames.iter().map(|frame| frame.body.len() + BATCH_COST).sum(),
        }
    }

    /// Returns the bytes that a commit must hash. Compressed batches count with their full size.
    pub fn unpacked_bytes(&self) -> usize {
        match self {
            Self::Append(_) => self.size_bytes(),
            Self::Frames(frames) => frames.iter().map(|it| unpacked_len(&it.body).unwrap_or(0) + BATCH_COST).sum(),
        }
    }
}

/// The queue of commits for the writer, limited in bytes.
pub(crate) struct Queue {
    state: Mutex<Waiting>,
    arrived: Condvar,
    bytes_max: usize,
}

#[derive(Default)]
struct Waiting {
    jobs: VecDeque<Job>,
    /// Includes commits that are still being prepared or written.
    bytes: usize,
    closed: bool,
}

impl Queue {
    /// Returns an empty queue.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { state: Mutex::default(), arrived: Condvar::new(), bytes_max }
    }

    /// Reserves `bytes` in the queue for a commit. An empty queue accepts a commit of any size.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), CommitError> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(CommitError::Closed);
        }
        if state.bytes > 0 && state.bytes.saturating_add(bytes) > self.bytes_max {
            return Err(CommitError::Busy);
        }
        state.bytes += bytes;
        Ok(())
    }

    /// Queues a job whose bytes are reserved.
    pub(crate) fn push(&self, job: Job) {
        let mut state = self.state.lock();
        state.jobs.push_back(job);
        self.arrived.notify_one();
    }

    /// Waits for jobs, then takes all that are queued, up to `bytes_max` in total. Returns `None` when the queue is
    /// closed and empty.
    pub(crate) fn take(&self, bytes_max: usize) -> Option<Vec<Job>> {
        let mut state = self.state.lock();
        // After the queue is closed, commits with reserved bytes can still arrive. Wait for them.
        while state.jobs.is_empty() {
            if state.closed && state.bytes == 0 {
                return None;
            }
            self.arrived.wait(&mut state);
        }
        let (mut jobs, mut bytes) = (Vec::new(), 0);
        while let Some(job) = state.jobs.front() {
            if !jobs.is_empty() && bytes + job.bytes > bytes_max {
                break;
            }
            bytes += job.bytes;
            jobs.extend(state.jobs.pop_front());
        }
        Some(jobs)
    }

    /// Releases the reserved bytes of finished jobs.
    pub(crate) fn release(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.bytes -= bytes;
        if state.closed {
            self.arrived.notify_all();
        }
    }

    /// Refuses new commits. Queued commits are still written.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.arrived.notify_all();
    }

    /// Returns the reserved bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.state.lock().bytes
    }
}

/// Bytes counted for each batch in addition to its contents, so that the number of empty batches is limited, too.
const BATCH_COST: usize = 256;
