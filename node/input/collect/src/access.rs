//! Opens files in directories that other users control. The node may be able to read every file, so a user must not
//! direct it to the files of others, and must not make it wait.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, PROC_SUPER_MAGIC, fstatfs, openat, readlinkat};
use rustix::io::Errno;

/// Decides which files may be read.
pub(crate) struct Access {
    /// The device and the inode of each data directory. Unlike a path, they do not depend on links and mounts.
    data: Vec<(u64, u64)>,
}

impl Access {
    pub(crate) fn new(data: &[PathBuf]) -> Self {
        Self { data: data.iter().flat_map(fs::metadata).map(|metadata| (metadata.dev(), metadata.ino())).collect() }
    }

    /// Returns whether a directory contains the node's own data.
    pub(crate) fn is_data(&self, inode: (u64, u64)) -> bool {
        self.data.contains(&inode)
    }

    /// Opens a regular file outside of the data directories. Every link on the absolute `path` must belong to root or to the
    /// owner of the file. Each step checks and uses the same descriptor, so replacing a name cannot bypass a check.
    pub(crate) fn open(&self, path: &Path) -> io::Result<File> {
        let mut names: Vec<OsString> = path.iter().rev().map(OsStr::to_owned).collect();
        let mut directory = open_at(CWD, "/".as_ref(), OFlags::PATH)?;
        let (mut link_owners, mut ancestors) = (Vec::new(), Vec::new());
        while let Some(name) = names.pop() {
            let mut entry = open_at(&directory, &name, OFlags::PATH | OFlags::NOFOLLOW)?;
            let metadata = entry.metadata()?;
            if metadata.is_file() && names.is_empty() {
                if ancestors.into_iter().any(|inode| self.is_data(inode)) {
                    return Err(io::Error::other("it is in the data directory; add it to collect.exclude"));
                }
                return open_file(&directory, &name, &link_owners);
            }
            if metadata.is_symlink() {
                link_owners.push(metadata.uid());
                if link_owners.len() > LINKS_MAX {
                    return Err(Errno::LOOP.into());
                }
                if name != "root" || fstatfs(&entry)?.f_type != PROC_SUPER_MAGIC {
                    let target = readlinkat(&entry, "", Vec::new())?;
                    names.extend(Path::new(OsStr::from_bytes(target.as_bytes())).iter().rev().map(OsStr::to_owned));
                    continue;
                }
                // Only the kernel can follow `/proc/PID/root` into another mount namespace.
                entry = open_at(&directory, &name, OFlags::PATH)?;
            }
            match name.as_bytes() {
                b"/" => ancestors.clear(),
                b".." => _ = ancestors.pop(),
                b"." => {}
                _ => ancestors.push((metadata.dev(), metadata.ino())),
            }
            directory = entry;
        }
        Err(io::Error::other(NOT_A_FILE))
    }
}

fn open_file(directory: &File, name: &OsStr, link_owners: &[u32]) -> io::Result<File> {
    // Without NONBLOCK, a lease or a named pipe would block the call.
    let file = open_at(directory, name, OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Err(io::Error::other(NOT_A_FILE));
    }
    if link_owners.iter().any(|owner| ![0, metadata.uid()].contains(owner)) {
        return Err(io::Error::other("a link in its path leads to the file of another user; name that file itself"));
    }
    Ok(file)
}

fn open_at(directory: impl AsFd, name: &OsStr, flags: OFlags) -> io::Result<File> {
    Ok(openat(directory, name, flags | OFlags::CLOEXEC, Mode::empty())?.into())
}

const NOT_A_FILE: &str = "it is not a regular file";
/// Maximum links in one path, as in Linux.
const LINKS_MAX: usize = 40;
