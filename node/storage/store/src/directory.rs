//! The names of the files in a store's directory, and the empty files that mark its state.

pub(crate) mod witness;

use std::fs::File;
use std::path::{Path, PathBuf};

/// Returns the directory for new SST files that RocksDB has not ingested yet.
pub(crate) fn staging(store: &Path) -> PathBuf {
    store.join("staging")
}

/// Creates the empty file `name` in the store at `path`, durably.
pub(crate) fn mark(path: &Path, name: &str) -> std::io::Result<()> {
    File::create(path.join(name))?.sync_all()?;
    File::open(path)?.sync_all()
}

/// Deletes the file `name` of the store at `path`, if it exists.
pub(crate) fn remove_mark(path: &Path, name: &str) -> std::io::Result<()> {
    match std::fs::remove_file(path.join(name)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => File::open(path)?.sync_all(),
    }
}

/// Name of the file that marks a database for repair at the next start.
pub(crate) const DAMAGED: &str = "DAMAGED";

/// Name of the file that marks a store as having lost data. `Store::forget_loss` removes it.
pub(crate) const LOSS: &str = "LOSS";

pub(crate) const LOCK: &str = "LOCK";

/// The file of RocksDB that names the current MANIFEST.
pub(crate) const CURRENT: &str = "CURRENT";

/// The directory of RocksDB within the store.
pub(crate) const DATABASE: &str = "rocksdb";
