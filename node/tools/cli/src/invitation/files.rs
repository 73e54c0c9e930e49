//! Replaces the configuration and the secret. A crash never leaves a partial file, and other users never see a secret.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use tempfile::NamedTempFile;

/// Fails if this user cannot replace the file. Creates its directory.
pub(super) fn check_writable(path: &Path) -> io::Result<()> {
    fs::create_dir_all(directory_of(path))?;
    NamedTempFile::new_in(directory_of(path)).map(drop).map_err(|error| error.kind().into())
}

/// Writes a configuration file. An existing file keeps its owner and mode.
pub(super) fn write_config(path: &Path, text: &str) -> io::Result<()> {
    let old = fs::metadata(path).ok();
    replace(path, text, old.as_ref().map_or(0o644, Metadata::mode), old.as_ref())
}

/// Writes a file that only the owner of the data directory can read, or only this user if there is no such directory.
/// Keeps a different earlier secret in a file with the extension `old`.
pub(super) fn write_secret(path: &Path, text: &str, data: &Path) -> io::Result<()> {
    let owner = fs::metadata(data).ok();
    match logmesh_ingest::text::read_file(path) {
        Ok(old) if old != text => replace(&path.with_added_extension("old"), &old, 0o600, None)?,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    replace(path, text, 0o600, owner.as_ref())
}

/// Gives a secret file its earlier content, or removes it if there was none.
pub(super) fn restore_secret(path: &Path, old: Option<&str>) -> io::Result<()> {
    old.map_or_else(|| fs::remove_file(path), |old| replace(path, old, 0o600, fs::metadata(path).ok().as_ref()))
}

/// Deletes a secret file, and the earlier secret next to it.
pub(super) fn remove_secret(path: &Path) -> io::Result<()> {
    for path in [path.with_added_extension("old"), path.to_owned()] {
        fs::remove_file(path)
            .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    }
    Ok(())
}

/// Waits until no other command has locked the directory of a file. The lock ends with the returned file.
pub(super) fn lock(path: &Path) -> io::Result<File> {
    let directory = File::open(directory_of(path))?;
    directory.lock().map(|()| directory)
}

fn replace(path: &Path, text: &str, mode: u32, owner: Option<&Metadata>) -> io::Result<()> {
    let mut file = NamedTempFile::new_in(directory_of(path))?;
    file.write_all(text.as_bytes())?;
    fchown(file.as_file(), owner.map(Metadata::uid), owner.map(Metadata::gid))?;
    file.as_file().set_permissions(Permissions::from_mode(mode))?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    File::open(directory_of(path))?.sync_all()
}

fn directory_of(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}
