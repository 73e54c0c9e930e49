//! The format file of a store. Releases that do not know the version in it refuse to open the directory.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use logmesh_protocol::segment::Class;
use parking_lot::Mutex;

use crate::db::DATABASE;
use crate::old::{self, COLUMNS};
use crate::open::{LOCK, OpenError};
use crate::recover::RecoveredSegment;

/// The format in which a store writes. The file says so before the store contains anything of this format.
pub(crate) struct Format {
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The store writes format 2.
    Old,
    /// The store writes the current format, but contains nothing yet that format 2 lacks.
    Unused,
    /// The store may contain anything of the current format.
    Used,
}

impl Format {
    /// Returns the format of the store at `path`. `is_current` is the result of [`check`].
    pub(crate) fn new(path: &Path, is_current: bool) -> Self {
        Self { path: path.to_owned(), state: Mutex::new(if is_current { State::Used } else { State::Old }) }
    }

    /// Notes what the store contains when it is opened.
    pub(crate) fn on_recovered(&self, segments: &[RecoveredSegment]) {
        let is_plain = |found: &RecoveredSegment| found.extents.is_empty() && found.segment.class() == Class::DEFAULT;
        let mut state = self.state.lock();
        if *state == State::Used && segments.iter().all(is_plain) {
            *state = State::Unused;
        }
    }

    /// Returns whether new extents get the current format.
    pub(crate) fn is_current(&self) -> bool {
        *self.state.lock() != State::Old
    }

    /// Takes the current format for good. Must be called before a write of anything that format 2 lacks.
    pub(crate) fn raise(&self) -> std::io::Result<()> {
        let mut state = self.state.lock();
        if *state == State::Old {
            write(&self.path, CURRENT)?;
        }
        *state = State::Used;
        Ok(())
    }

    /// Takes format 2, unless the store may contain something that this format lacks.
    pub(crate) fn lower(&self) -> std::io::Result<()> {
        let mut state = self.state.lock();
        if *state == State::Unused {
            // A write that fails may have changed the file, so the next `raise` must write it in any case.
            *state = State::Old;
            write(&self.path, COLUMNS)?;
        }
        Ok(())
    }
}

/// Checks that the directory is empty or contains a store of a known format. Returns whether this is the current
/// format, which a new store gets.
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
    write(CURRENT)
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
