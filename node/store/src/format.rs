//! The format file of a store. Releases that do not know the version in it refuse to open the directory.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use crate::db::DATABASE;
use crate::old::{self, COLUMNS};
use crate::open::{LOCK, OpenError};

/// Checks that the directory is empty or contains a store of a known format. Returns whether its extents may have
/// searchable blocks.
pub(crate) fn check(path: &Path) -> Result<bool, OpenError> {
    let failed = |source| OpenError::Directory { path: path.to_owned(), source };
    let write = |version| write(path, version).map_err(failed).map(|()| version == CURRENT);
    let file = path.join(FILE);
    // The store must open even if its format file is damaged or missing. This is safe, because all stored values
    // contain their own versions.
    let has_database = path.join(DATABASE).is_dir();
    if file.exists() || has_database {
        let bytes = if file.exists() { std::fs::read(&file).map_err(failed)? } else { Vec::new() };
        let text = String::from_utf8_lossy(&bytes);
        let found = text.strip_prefix(NAME).and_then(|version| version.trim().parse::<u32>().ok());
        return match found {
            Some(found @ (COLUMNS | CURRENT)) => Ok(found == CURRENT),
            Some(found) => match old::successor(found) {
                Some(successor) => write(successor),
                None => Err(OpenError::Format { path: path.to_owned(), found, known: CURRENT }),
            },
            None if has_database => {
                tracing::warn!(file = %file.display(), "rewriting the damaged or missing file");
                write(CURRENT)
            }
            None => Err(OpenError::NotAStore { path: path.to_owned() }),
        };
    }
    for entry in std::fs::read_dir(path).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        if name != LOCK && name != NEW {
            return Err(OpenError::NotAStore { path: path.to_owned() });
        }
    }
    write(COLUMNS)
}

/// Lets the store contain searchable blocks and packs from now on. Older releases then refuse to open it.
pub(crate) fn allow_searchable(path: &Path) -> std::io::Result<()> {
    write(path, CURRENT)
}

fn write(path: &Path, version: u32) -> std::io::Result<()> {
    let new = path.join(NEW);
    let mut out = File::create(&new)?;
    writeln!(out, "{NAME}{version}")?;
    out.sync_all()?;
    std::fs::rename(&new, path.join(FILE))?;
    File::open(path)?.sync_all()
}

const FILE: &str = "FORMAT";
const NEW: &str = "FORMAT.new";
const NAME: &str = "logmesh store ";
/// Headers can count entries by time and level, see [`crate::tally`]. Segments can have retention classes.
pub(crate) const CURRENT: u32 = 5;
