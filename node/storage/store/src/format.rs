//! The format file of a store. Releases that do not know the version in it refuse to open the directory.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use crate::directory::{DATABASE, LOCK, remove_mark};
use crate::error::OpenError;

/// Checks that the directory is empty or contains a store of a known format. Returns whether that is an older one, which
/// must be [raised](raise) before the first write of records. A new store gets the present format.
pub(crate) fn check(path: &Path) -> Result<bool, OpenError> {
    let failed = |source| OpenError::Directory { path: path.to_owned(), source };
    let (file, has_database) = (path.join(FILE), path.join(DATABASE).is_dir());
    if file.exists() || has_database {
        let bytes = if file.exists() { std::fs::read(&file).map_err(failed)? } else { Vec::new() };
        match number_in(&bytes) {
            Some(found) if RELEASED.contains(&found) => {
                return remove_mark(path, LEAST).map(|()| found < PRESENT).map_err(failed);
            }
            Some(found) if found < PRESENT => return Err(OpenError::Unreleased { path: path.to_owned(), found }),
            Some(found) => return Err(OpenError::Format { path: path.to_owned(), found, known: PRESENT }),
            // The store must open even if its format file is damaged or missing. This is safe, because all stored values
            // contain their own versions.
            None if has_database => tracing::warn!(file = %file.display(), "rewriting the damaged or missing file"),
            None => return Err(OpenError::NotAStore { path: path.to_owned() }),
        }
    } else {
        for entry in std::fs::read_dir(path).map_err(failed)? {
            let name = entry.map_err(failed)?.file_name();
            if name != LOCK && name != NEW && name != LEAST {
                return Err(OpenError::NotAStore { path: path.to_owned() });
            }
        }
    }
    remove_mark(path, LEAST).and_then(|()| raise(path)).map(|()| false).map_err(failed)
}

/// Gives the store the present format.
pub(crate) fn raise(path: &Path) -> std::io::Result<()> {
    let new = path.join(NEW);
    let mut out = File::create(&new)?;
    writeln!(out, "{NAME}{PRESENT}")?;
    out.sync_all()?;
    std::fs::rename(&new, path.join(FILE))?;
    File::open(path)?.sync_all()
}

fn number_in(bytes: &[u8]) -> Option<u32> {
    str::from_utf8(bytes).ok()?.strip_prefix(NAME)?.trim().parse().ok()
}

/// The only format that this release writes.
const PRESENT: u32 = 7;
/// The formats that releases have written.
const RELEASED: [u32; 4] = [2, 5, 6, PRESENT];
const FILE: &str = "FORMAT";
const NEW: &str = "FORMAT.new";
/// While this file exists, release 0.3.0 may lower the format of the store, although it has newer data.
const LEAST: &str = "FORMAT.least";
const NAME: &str = "logmesh store ";
