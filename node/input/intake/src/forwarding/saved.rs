//! The file `forwarder.json`: the identity of a forwarder, and what it knows of its mesh.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use data_encoding::HEXLOWER;
use logmesh_api::forwarding::Terms;
use logmesh_ingest::text::read_all;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

/// The content of the file. Has no `Debug`, because it contains secrets.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Saved {
    /// Makes a repeated enrolment return the same identity.
    pub(super) nonce: String,
    pub(super) credential: Option<String>,
    /// The hash of the key that the credential comes from.
    pub(super) key_hash: String,
    /// The certificates that came with this key, in DER and Base64 for URLs.
    pub(super) certificates: Vec<String>,
    pub(super) terms: Option<Terms>,
    /// The member that has got the latest batches. After a crash, it gets them again.
    pub(super) member: Option<String>,
}

impl Saved {
    /// Reads the file in the directory `data`. Without one, returns a new nonce.
    pub(super) fn read(data: &Path) -> io::Result<Self> {
        let mut saved: Self = match read_private(&data.join(FILE)) {
            // The errors of the parser can quote the credential.
            Ok(text) => serde_json::from_str(&text)
                .map_err(|_| io::Error::other("it is damaged; delete it, and enrol this host again"))?,
            Err(error) if error.kind() == ErrorKind::NotFound => Self::default(),
            Err(error) => return Err(error),
        };
        if saved.nonce.is_empty() {
            saved.nonce = HEXLOWER.encode(&rand::random::<[u8; 16]>());
        }
        Ok(saved)
    }

    /// Replaces the file in the directory `data`.
    pub(super) fn write(&self, data: &Path) -> io::Result<()> {
        write_private(data, FILE, &serde_json::to_vec_pretty(self)?)
    }
}

/// Tells whether the forwarder with the directory `data` has saved the terms of its mesh, and so knows its rules.
pub fn has_terms(data: &Path) -> bool {
    Saved::read(data).is_ok_and(|saved| saved.terms.is_some())
}

/// Reads a file that [`write_private`] has written. It can be larger than the files that people write.
pub(super) fn read_private(path: &Path) -> io::Result<String> {
    read_all(File::open(path)?, FILE_BYTES_MAX)
}

/// Replaces a file atomically and durably. Only the owner of the directory can read it, also if root writes it.
pub(super) fn write_private(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let (mut file, owner) = (NamedTempFile::new_in(directory)?, fs::metadata(directory)?);
    // Other users cannot give a file away.
    _ = fchown(file.as_file(), Some(owner.uid()), Some(owner.gid()));
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(directory.join(name))?;
    File::open(directory)?.sync_all()
}

/// The name of the file in the data directory.
pub(super) const FILE: &str = "forwarder.json";
/// Maximum size of a private file. Far more than all rules, or the positions of 100,000 files.
const FILE_BYTES_MAX: u64 = 1 << 30;
