//! The errors that modules of several layers return.

use std::path::PathBuf;
use std::sync::Arc;

use logmesh_base::seq_set::SeqSet;
use rocksdb::ErrorKind;
use thiserror::Error;

use crate::disk::is_over_quota;
use crate::settings::{EXTENT_RAW_BYTES_MAX, SETTING_BYTES_MAX};

/// Why a read failed. Only after [`ReadError::Damaged`] and [`ReadError::LedgerDamaged`] may the store delete the data,
/// because it is certainly lost. After any other error, it may be undamaged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    /// The operating system did not return the bytes: an I/O error, or no free file descriptor.
    #[error("read failed: {0}")]
    Unreadable(#[source] rocksdb::Error),
    /// The object with the bytes cannot be read.
    #[error("the object cannot be read")]
    Unreachable,
    /// Decompression ran out of memory.
    #[error("not enough memory to read")]
    OutOfMemory,
    /// The ledger of the segment is damaged, so the store does not know which batches it has.
    #[error("the ledger is damaged")]
    LedgerDamaged,
    /// The store does not have the extent.
    #[error("no such extent")]
    Unknown,
    /// The bytes cannot be decoded or do not match their checksum.
    #[error("hash mismatch")]
    Damaged,
}

/// Why a write failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WriteError {
    /// The disk has no free space.
    #[error("the disk is full")]
    DiskFull,
    /// RocksDB returned an error.
    #[error("write failed: {0}")]
    Storage(#[source] rocksdb::Error),
    /// This or an earlier write failed. The store accepts no more writes until it is reopened. Parts of the failed
    /// write may be on disk.
    #[error("write failed, and the store must be reopened: {0}")]
    Failed(Arc<str>),
    /// Existing data had to be read before the write, and this failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The value of a setting is larger than 16 MiB.
    #[error("the value is larger than {SETTING_BYTES_MAX} bytes")]
    TooLarge,
}

impl WriteError {
    /// Returns the error for writes after `failure` has stopped the store.
    pub(crate) fn of_failure(failure: Arc<str>) -> Self {
        if is_over_quota(&failure) { Self::DiskFull } else { Self::Failed(failure) }
    }
}

/// Why batches were not sealed. The store is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SealError {
    /// The store lacks some batches of the range, or has an extent that is only partly within the range.
    #[error("the range lacks batches or overlaps another extent")]
    Incomplete,
    /// The range exceeds the maximum size of an extent.
    #[error("{0} canonical bytes, more than {EXTENT_RAW_BYTES_MAX}")]
    TooLarge(u64),
    /// These batches cannot be decoded or do not match their ids.
    #[error("damaged batches")]
    Damaged(SeqSet),
    /// This batch is not in canonical form, so it could not be rebuilt byte for byte.
    #[error("batch {0} is not in canonical form")]
    Unsealable(u32),
    /// Another change of the same range came first.
    #[error("the range changed during the seal")]
    Changed,
    /// The disk has no free space.
    #[error("the disk is full")]
    DiskFull,
    /// Encoding failed.
    #[error("the extent could not be encoded: {0}")]
    Encoding(String),
    /// Reading from the database failed.
    #[error("database read failed")]
    Read(#[from] ReadError),
    /// Writing to the database failed.
    #[error("database write failed")]
    Write(#[source] WriteError),
}

impl SealError {
    pub(crate) fn encoding(error: impl ToString) -> Self {
        Self::Encoding(error.to_string())
    }
}

impl From<WriteError> for SealError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::DiskFull => Self::DiskFull,
            other => Self::Write(other),
        }
    }
}

/// Why a store could not be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// Another process uses the directory.
    #[error("{path} is in use by another process; stop it, or choose another directory", path = path.display())]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// The directory contains other files.
    #[error("{path} is not empty and not a logmesh store; choose another directory", path = path.display())]
    NotAStore {
        /// The directory.
        path: PathBuf,
    },
    /// The store has a format that this version does not know.
    #[error("{path} has store format {found}, this logmesh reads {known}; run the version that wrote it", path = path.display())]
    Format {
        /// The directory.
        path: PathBuf,
        /// The format of the store.
        found: u32,
        /// The newest format that this version knows.
        known: u32,
    },
    /// The store has an old format that only builds between releases have written.
    #[error("{path} has store format {found}, which no release has written; run the build that wrote it, or choose another directory", path = path.display())]
    Unreleased {
        /// The directory.
        path: PathBuf,
        /// The format of the store.
        found: u32,
    },
    /// The directory cannot be used.
    #[error("{path} cannot be used", path = path.display())]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// RocksDB cannot open the database.
    #[error("the database in {path} cannot be opened: {source}", path = path.display())]
    Storage {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: rocksdb::Error,
    },
    /// Reading the ledger or the settings failed.
    #[error("the ledger or the settings in {path} cannot be read: {source}", path = path.display())]
    Ledger {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: ReadError,
    },
    /// The ledger could not be rebuilt after a salvage.
    #[error("the damaged database in {path} cannot be repaired: {source}", path = path.display())]
    Salvage {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: WriteError,
    },
}

/// Returns whether `error` means that a database file is damaged or missing. Other errors may be temporary.
pub(crate) fn is_damage(error: &rocksdb::Error) -> bool {
    error.kind() == ErrorKind::Corruption || error.as_ref().contains(NO_FILE)
}

/// The operating system's message for a missing file (`strerror(ENOENT)`), as RocksDB reports it.
const NO_FILE: &str = "No such file";
