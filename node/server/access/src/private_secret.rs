//! The private secret that the nodes of one Unix user share. No other user may learn or choose it.
//!
//! It has two copies, because a node may lack either a home directory or the temporary directory of the others.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::PathBuf;

use logmesh_gossip::Secret;
use logmesh_ingest::text::read_all;
use rustix::fs::{Mode, OFlags};
use rustix::process::geteuid;
use tracing::{info, warn};

/// Returns the secret of the first copy, or a new one, and writes it to all copies.
pub fn obtain() -> Secret {
    let temporary = std::env::temp_dir().join(format!("logmesh-{}.secret", geteuid().as_raw()));
    let open = |path: PathBuf| {
        let opened = SecretFile::lock(path.clone());
        opened
            .inspect_err(|error| warn!(file = %path.display(), %error, "cannot use this file for the mesh secret"))
            .ok()
    };
    // The locks last until the end, so nodes that start together get the same secret.
    let files = Vec::from_iter([Some(temporary), in_home()].into_iter().flatten().filter_map(open));
    let is_known_to_others = files.iter().any(|file| file.was_exposed);
    let found = files.iter().find_map(|file| file.secret.clone()).filter(|_| !is_known_to_others);
    let secret = found.unwrap_or_else(Secret::generate);
    for file in &files {
        let path = file.path.display();
        match file.write(&secret) {
            Ok(()) => info!(file = %path, "only nodes with this user's private mesh secret can join"),
            Err(error) => warn!(file = %path, %error, "cannot save the mesh secret"),
        }
    }
    if files.is_empty() {
        info!("this node has a mesh secret of its own; to connect other nodes, give all of them --secret-file");
    }
    secret
}

/// Returns the path in the home directory, and creates its parents. With `sudo`, `HOME` can be that of another user.
fn in_home() -> Option<PathBuf> {
    let is_ours = |home: &PathBuf| fs::metadata(home).is_ok_and(|home| home.uid() == geteuid().as_raw());
    let directory = std::env::home_dir().filter(is_ours)?.join(".local/state/logmesh");
    DirBuilder::new().recursive(true).mode(0o700).create(&directory).ok()?;
    Some(directory.join("secret"))
}

/// A locked file that only this user can read or write.
struct SecretFile {
    path: PathBuf,
    file: File,
    /// `None` if the file is new or damaged.
    secret: Option<Secret>,
    /// Whether it replaces a file that others could read or write.
    was_exposed: bool,
}

impl SecretFile {
    fn lock(path: PathBuf) -> io::Result<Self> {
        let open = || -> io::Result<(File, bool)> {
            let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
            let file = File::from(rustix::fs::open(&path, flags, Mode::RUSR | Mode::WUSR)?);
            let found = file.metadata()?;
            // Through a further link, another user could make this node overwrite any file of its user.
            if !found.is_file() || found.uid() != geteuid().as_raw() || found.nlink() > 1 {
                return Err(io::Error::other("it is not a plain file of this user"));
            }
            Ok((file, found.mode() & 0o077 != 0))
        };
        let (mut file, was_exposed) = open()?;
        if was_exposed {
            // Others may have the file open, so a change of its mode is not enough.
            fs::remove_file(&path)?;
            let (new, false) = open()? else { return Err(io::Error::other("its file system shows it to other users")) };
            warn!(file = %path.display(), "other users had access to the mesh secret; replacing it");
            file = new;
        }
        file.lock()?;
        let secret = read_all(&file, FILE_BYTES_MAX).ok().and_then(|text| text.parse().ok());
        Ok(Self { path, file, secret, was_exposed })
    }

    fn write(&self, secret: &Secret) -> io::Result<()> {
        if self.secret.as_ref() == Some(secret) {
            return Ok(());
        }
        self.file.set_len(0)?;
        self.file.write_all_at(format!("{}\n", secret.reveal()).as_bytes(), 0)?;
        self.file.sync_all()
    }
}

/// Maximum size of a file with one secret.
const FILE_BYTES_MAX: u64 = 1 << 10;
