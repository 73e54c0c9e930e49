//! The format file of a store. Releases that do not know the version in it refuse to open the directory.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use logmesh_base::format::DiskFormat;
use parking_lot::Mutex;

use crate::directory::{DATABASE, LOCK, remove_mark};
use crate::error::OpenError;
use crate::old;

/// The format in which a store writes. The file says so before the store contains anything of this format.
pub(crate) struct Format {
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Debug)]
struct State {
    written: DiskFormat,
    /// The oldest format that the store may still take. Only in a new store is it older than `written`.
    least: DiskFormat,
}

impl Format {
    /// Returns the format of the store at `path`. `written` is the result of [`check`].
    pub(crate) fn new(path: &Path, written: DiskFormat) -> Self {
        let least = std::fs::read(path.join(LEAST)).ok().and_then(|bytes| DiskFormat::of_number(number_in(&bytes)?));
        Self {
            path: path.to_owned(),
            state: Mutex::new(State { written, least: least.unwrap_or(written).min(written) }),
        }
    }

    /// Returns the format of new extents.
    pub(crate) fn written(&self) -> DiskFormat {
        self.state.lock().written
    }

    /// Returns whether new batches get notes. A new store writes none while it may still have to take an older format.
    pub(crate) fn allows_notes(&self) -> bool {
        self.has_taken(DiskFormat::Six)
    }

    /// Returns whether the store can never take an older format than this.
    pub(crate) fn has_taken(&self, format: DiskFormat) -> bool {
        self.state.lock().least >= format
    }

    /// Takes at least this format for good. Must be called before a write of anything that older formats lack.
    pub(crate) fn raise(&self, format: DiskFormat) -> std::io::Result<()> {
        let mut state = self.state.lock();
        if format <= state.least {
            return Ok(());
        }
        if format < state.written {
            write(&self.path, LEAST, format)?;
        } else {
            remove_mark(&self.path, LEAST)?;
            write(&self.path, FILE, format)?;
        }
        *state = State { written: format.max(state.written), least: format };
        Ok(())
    }

    /// Takes an older format, as far as the contents of the store allow it.
    pub(crate) fn lower(&self, format: DiskFormat) -> std::io::Result<()> {
        let mut state = self.state.lock();
        let format = format.max(state.least);
        if format >= state.written {
            return Ok(());
        }
        // An older release may open the store from now on, and would not keep this file up to date.
        remove_mark(&self.path, LEAST)?;
        // A write that fails may have changed the file, so the next `raise` must write it in any case.
        *state = State { written: format, least: format };
        write(&self.path, FILE, format)
    }
}

/// Checks that the directory is empty or contains a store of a known format, and returns this format. A new store gets
/// the present one.
pub(crate) fn check(path: &Path) -> Result<DiskFormat, OpenError> {
    let failed = |source| OpenError::Directory { path: path.to_owned(), source };
    let take = |format| write(path, FILE, format).map_err(failed).map(|()| format);
    let file = path.join(FILE);
    // The store must open even if its format file is damaged or missing. This is safe, because all stored values
    // contain their own versions.
    let has_database = path.join(DATABASE).is_dir();
    if file.exists() || has_database {
        let bytes = if file.exists() { std::fs::read(&file).map_err(failed)? } else { Vec::new() };
        return match number_in(&bytes) {
            Some(found) => match (DiskFormat::of_number(found), old::successor(found)) {
                (Some(format), _) => Ok(format),
                (None, Some(successor)) => take(successor),
                (None, None) => {
                    Err(OpenError::Format { path: path.to_owned(), found, known: DiskFormat::PRESENT as u32 })
                }
            },
            None if has_database => {
                tracing::warn!(file = %file.display(), "rewriting the damaged or missing file");
                take(DiskFormat::PRESENT)
            }
            None => Err(OpenError::NotAStore { path: path.to_owned() }),
        };
    }
    for entry in std::fs::read_dir(path).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        if name != LOCK && name != NEW && name != LEAST {
            return Err(OpenError::NotAStore { path: path.to_owned() });
        }
    }
    write(path, LEAST, DiskFormat::Two).map_err(failed)?;
    take(DiskFormat::PRESENT)
}

fn number_in(bytes: &[u8]) -> Option<u32> {
    str::from_utf8(bytes).ok()?.strip_prefix(NAME)?.trim().parse().ok()
}

fn write(path: &Path, name: &str, format: DiskFormat) -> std::io::Result<()> {
    let new = path.join(NEW);
    let mut out = File::create(&new)?;
    writeln!(out, "{NAME}{}", format as u32)?;
    out.sync_all()?;
    std::fs::rename(&new, path.join(name))?;
    File::open(path)?.sync_all()
}

const FILE: &str = "FORMAT";
const NEW: &str = "FORMAT.new";
/// The file in which a new store keeps the oldest format that it may still take.
const LEAST: &str = "FORMAT.least";
const NAME: &str = "logmesh store ";
