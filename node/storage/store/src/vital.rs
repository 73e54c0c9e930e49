//! Keeps a second copy of the vital settings outside the database, one file for each.
//!
//! A salvage loses the settings in a damaged block, or falls back to older values. A node without peers would then show
//! deleted lines again, or accept a revoked token.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use rocksdb::WriteBatch;

use crate::db::{Db, SETTING_VERSION, put_setting};
use crate::directory::DATABASE;
use crate::error::{ReadError, WriteError};
use crate::keys::Family;
use crate::settings::Settings;

/// Returns whether the setting `key` has a copy.
pub(crate) fn is_vital(db: &Db, key: &str) -> bool {
    db.settings.vital_prefixes.iter().any(|prefix| key.starts_with(prefix))
}

/// Replaces the copy of a setting durably. The database must already have the value. A removed setting has an empty copy.
pub(crate) fn copy(db: &Db, key: &str, value: &[u8]) -> Result<(), WriteError> {
    write(&db.path, key, value).map_err(|error| match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            db.disk.note_no_space();
            WriteError::DiskFull
        }
        _ => WriteError::Failed(db.disk.note_failure(&format!("cannot copy the setting {key}: {error}"))),
    })
}

/// Deletes the copies if a release that does not maintain them has opened the database since [`note_opened`]. They could
/// be outdated, and a salvage would then undo changes.
pub(crate) fn discard_if_bypassed(store: &Path) -> io::Result<()> {
    let directory = store.join(DIRECTORY);
    let noted = fs::read_to_string(directory.join(OPENED)).ok().and_then(|text| text.parse::<u64>().ok());
    if noted.is_some_and(|noted| noted < last_opening(store)) { fs::remove_dir_all(directory) } else { Ok(()) }
}

/// Notes that this release has just opened the database.
pub(crate) fn note_opened(store: &Path, settings: &Settings) {
    if settings.vital_prefixes.is_empty() {
        return;
    }
    // A node with a full disk must still start. Without the note, the copies count as current.
    if let Err(error) = write_file(store, OPENED, last_opening(store).to_string().as_bytes()) {
        tracing::warn!(%error, "cannot note that the copies of the settings are current");
        let _ = fs::remove_file(store.join(DIRECTORY).join(OPENED));
    }
}

/// Writes all intact copies to the database. Call this after a salvage.
pub(crate) fn restore(db: &Db) -> Result<(), WriteError> {
    let mut batch = WriteBatch::default();
    for (key, value) in copies(db) {
        match value {
            Some(value) => put_setting(db, &mut batch, &key, &value),
            None => tracing::error!(key, "the copy of a setting is damaged too, so the setting may be lost"),
        }
    }
    if batch.is_empty() { Ok(()) } else { db.write(batch) }
}

/// Makes the copies equal to the database. They differ after a crash, after damage, and after a release without copies
/// has used the store.
pub(crate) fn refresh(db: &Db) -> Result<(), ReadError> {
    let (view, copies) = (db.view(), copies(db));
    let mut values: BTreeMap<String, Vec<u8>> = copies.keys().map(|key| (key.clone(), Vec::new())).collect();
    for prefix in db.settings.vital_prefixes {
        for item in view.range(Family::Settings, prefix.as_bytes(), &[prefix.as_bytes(), &[0xff]].concat()) {
            let (key, value) = item?;
            let value = value.strip_prefix(&[SETTING_VERSION]).unwrap_or_default();
            values.insert(String::from_utf8_lossy(&key).into_owned(), value.to_vec());
        }
    }
    for (key, value) in values {
        let is_current = copies.get(&key).is_some_and(|copy| copy.as_ref() == Some(&value));
        // A node with a full disk must still start. An outdated copy would be worse than none.
        if !is_current && let Err(error) = write(&db.path, &key, &value) {
            tracing::warn!(key, %error, "a setting has no copy");
            let _ = fs::remove_file(db.path.join(DIRECTORY).join(&key));
        }
    }
    Ok(())
}

/// Returns the copies by key, with `None` for those that are damaged or unreadable.
fn copies(db: &Db) -> BTreeMap<String, Option<Vec<u8>>> {
    let read = |path: &Path| {
        let bytes = fs::read(path).ok()?;
        let (hash, value) = bytes.strip_prefix(&[VERSION])?.split_first_chunk::<32>()?;
        (blake3::hash(value) == *hash).then(|| value.to_vec())
    };
    let entries = fs::read_dir(db.path.join(DIRECTORY)).into_iter().flatten().flatten();
    let named = entries.filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.path())));
    named.filter(|(key, _)| is_vital(db, key)).map(|(key, path)| (key, read(&path))).collect()
}

/// Returns the number of RocksDB's newest `OPTIONS` file. It writes one whenever it opens a database for writing.
fn last_opening(store: &Path) -> u64 {
    let entries = fs::read_dir(store.join(DATABASE)).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.strip_prefix("OPTIONS-")?.parse().ok()).max().unwrap_or(0)
}

fn write(store: &Path, key: &str, value: &[u8]) -> io::Result<()> {
    write_file(store, key, &[&[VERSION], &blake3::hash(value).as_bytes()[..], value].concat())
}

fn write_file(store: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let directory = store.join(DIRECTORY);
    if !directory.exists() {
        fs::create_dir(&directory)?;
        File::open(store)?.sync_all()?;
    }
    let new = directory.join(NEW);
    let mut file = File::create(&new)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(new, directory.join(name))?;
    File::open(directory)?.sync_all()
}

/// The directory of the copies within the store.
const DIRECTORY: &str = "settings";
/// A copy while it is being written.
const NEW: &str = ".new";
/// Contains [`last_opening`] at the last start that maintained the copies.
const OPENED: &str = ".opened";
const VERSION: u8 = 1;
