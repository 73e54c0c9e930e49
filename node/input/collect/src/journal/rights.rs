//! Finds files of the journal that the node may not read. With `--output=export`, `journalctl` skips them silently.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Returns a message about the first directory or active file of the journal below `root` that is closed to this user.
pub(crate) fn denied(root: &Path) -> Option<String> {
    let path = DIRECTORIES.iter().find_map(|directory| first_denied(root, &root.join(directory)))?;
    // In a container, the group of the files can have another name than on the host, or none.
    let group = fs::metadata(&path).map_or(String::new(), |metadata| format!(" (its group is {})", metadata.gid()));
    Some(format!(
        "entries are missing, because the node may not read {}{group}; add the node's user to the group systemd-journal",
        path.display()
    ))
}

fn first_denied(root: &Path, directory: &Path) -> Option<PathBuf> {
    let machine = fs::read_to_string(root.join("etc/machine-id")).unwrap_or_default();
    let machines = match list(directory) {
        Ok(machines) => machines,
        Err(error) => return is_denied(&error).then(|| directory.to_owned()),
    };
    // Other directories belong to namespaces, to remote hosts, or to the image from which this host was cloned.
    let own = directory.join(machine.trim());
    let is_id = |name: &str| name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_own = |path: &&PathBuf| if machines.contains(&own) { **path == own } else { is_id(name(path)) };
    machines.iter().filter(is_own).find_map(|machine| match list(machine) {
        Ok(files) => files.into_iter().find(|file| is_active(name(file)) && !may_open(file)),
        Err(error) => is_denied(&error).then(|| machine.clone()),
    })
}

/// Returns the sorted entries of a directory, so that the system's file comes before those of users.
fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths: Vec<_> = fs::read_dir(directory)?.flatten().take(FILES_MAX).map(|entry| entry.path()).collect();
    paths.sort();
    Ok(paths)
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn is_active(name: &str) -> bool {
    name.ends_with(".journal") && !name.contains('@')
}

fn may_open(file: &Path) -> bool {
    // Opening a pipe would block.
    let opened = fs::metadata(file).and_then(|metadata| metadata.is_file().then(|| File::open(file)).transpose());
    !opened.is_err_and(|error| is_denied(&error))
}

fn is_denied(error: &io::Error) -> bool {
    error.kind() == ErrorKind::PermissionDenied
}

const DIRECTORIES: [&str; 2] = ["var/log/journal", "run/log/journal"];
/// Maximum entries of a directory that are checked. journald keeps 100 files by default.
const FILES_MAX: usize = 10_000;
