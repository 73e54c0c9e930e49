//! The node's key pair, stored in its data directory. The secret key must never be printed or readable by others.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use libp2p::identity::{Keypair, ed25519};
use logmesh_base::id::{BatchId, NodeId};
use thiserror::Error;

use crate::peer_id::node_of;

/// The Ed25519 key of a node.
#[derive(Clone)]
pub struct Identity {
    keypair: Keypair,
    node: NodeId,
}

impl Identity {
    /// Returns a new identity without storing it.
    pub fn generate() -> Self {
        Self::new(ed25519::Keypair::generate())
    }

    /// Reads the key from the file `path`. Creates it with mode 0600 if the file does not exist.
    pub fn load_or_create(path: &Path) -> Result<Identity, IdentityError> {
        match File::open(path) {
            Ok(file) => {
                let identity = Self::load(path, file)?;
                identity.check(path)?;
                Ok(identity)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::create(path),
            Err(source) => Err(IdentityError::io(path, source)),
        }
    }

    /// Returns the node id that belongs to the key.
    pub fn node(&self) -> NodeId {
        self.node
    }

    pub(crate) fn keypair(&self) -> Keypair {
        self.keypair.clone()
    }

    fn new(pair: ed25519::Keypair) -> Self {
        let keypair = Keypair::from(pair);
        let node = node_of(&keypair.public().to_peer_id()).expect("an Ed25519 key has a node id");
        Self { keypair, node }
    }

    fn load(path: &Path, file: File) -> Result<Identity, IdentityError> {
        refuse_readable_by_others(path, &file)?;
        let mut bytes = Vec::with_capacity(FILE_BYTES + 1);
        let limit = FILE_BYTES as u64 + 1;
        file.take(limit).read_to_end(&mut bytes).map_err(|source| IdentityError::io(path, source))?;
        let corrupt = || IdentityError::Corrupt { path: path.to_owned() };
        let [VERSION, secret @ ..] = &mut bytes[..] else { return Err(corrupt()) };
        let secret = ed25519::SecretKey::try_from_bytes(secret).map_err(|_| corrupt())?;
        Ok(Self::new(ed25519::Keypair::from(secret)))
    }

    /// Checks that the key belongs to the node id, which is stored in a file next to it. Any 32 bytes are a valid
    /// secret key, so without this check a flipped bit would silently give the node another id. If the file with the id
    /// is damaged or missing, it is written again.
    fn check(&self, path: &Path) -> Result<(), IdentityError> {
        let file = id_file(path);
        let known = std::fs::read(&file).ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
        let known = known.split_whitespace().next().and_then(|id| id.parse().ok()).filter(|id| record(*id) == known);
        match known {
            Some(known) if known == self.node => Ok(()),
            Some(known) => Err(IdentityError::Changed { path: path.to_owned(), known, found: self.node, file }),
            None => std::fs::write(&file, record(self.node)).map_err(|source| IdentityError::io(&file, source)),
        }
    }

    /// Creates the key in a temporary file and links it to `path`, so that a crash never leaves a partial key.
    fn create(path: &Path) -> Result<Identity, IdentityError> {
        let pair = ed25519::Keypair::generate();
        let written = || -> io::Result<()> {
            let fresh = path.with_extension("key.new");
            // After a crash, the temporary file can still be a link to the previous key, which must not be overwritten.
            match std::fs::remove_file(&fresh) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            let mut options = OpenOptions::new();
            options.write(true).create_new(true);
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
            let mut file = options.open(&fresh)?;
            file.write_all(&[&[VERSION], pair.secret().as_ref()].concat())?;
            file.sync_all()?;
            // Unlike a rename, a link fails if another process has created the file in the meantime.
            std::fs::hard_link(&fresh, path)?;
            std::fs::remove_file(&fresh)?;
            let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
            File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
        };
        // A missing key means that the operator wants a new identity. The recorded node id is then obsolete.
        match std::fs::remove_file(id_file(path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(IdentityError::io(path, error)),
            _ => {}
        }
        written().map_err(|source| IdentityError::io(path, source))?;
        let identity = Self::new(pair);
        identity.check(path)?;
        Ok(identity)
    }
}

/// Returns the path of the file with the node id, which is next to the key file `path`.
fn id_file(path: &Path) -> PathBuf {
    path.with_extension("id")
}

/// Returns the content of the file that records the node id: the id and its hash, which reveals damage.
fn record(node: NodeId) -> String {
    let id = node.to_string();
    format!("{id} {}\n", BatchId::of(id.as_bytes()))
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({:?})", self.node)
    }
}

#[cfg(unix)]
fn refuse_readable_by_others(path: &Path, file: &File) -> Result<(), IdentityError> {
    use std::os::unix::fs::PermissionsExt;

    let mode = file.metadata().map_err(|source| IdentityError::io(path, source))?.permissions().mode();
    if mode & 0o077 != 0 {
        return Err(IdentityError::Exposed { path: path.to_owned(), mode: mode & 0o777 });
    }
    Ok(())
}

#[cfg(not(unix))]
fn refuse_readable_by_others(_: &Path, _: &File) -> Result<(), IdentityError> {
    Ok(())
}

/// Why a node's identity could not be loaded.
#[derive(Debug, Error)]
pub enum IdentityError {
    /// The file cannot be read or created.
    #[error("cannot read or create the node key {path} ({source})")]
    Io {
        /// The file.
        path: PathBuf,
        /// The operating system's reason.
        source: io::Error,
    },
    /// The file does not contain a key.
    #[error("{path} is not a valid node key; restore it, or move it away to start as a new node")]
    Corrupt {
        /// The file.
        path: PathBuf,
    },
    /// The key does not belong to the recorded node id.
    #[error(
        "{path} is damaged or was replaced: this directory belongs to node {known}, but the key belongs to {found}; restore \
         the key, or delete {file} to continue as {found}"
    )]
    Changed {
        /// The file with the key.
        path: PathBuf,
        /// The recorded node id.
        known: NodeId,
        /// The node id of the key.
        found: NodeId,
        /// The file with the recorded node id.
        file: PathBuf,
    },
    /// Users other than the owner may read or write the file.
    #[error("other users can access the node key {path} (mode {mode:03o}); run chmod 600 on it")]
    Exposed {
        /// The file.
        path: PathBuf,
        /// Its mode.
        mode: u32,
    },
}

impl IdentityError {
    fn io(path: &Path, source: io::Error) -> Self {
        Self::Io { path: path.to_owned(), source }
    }
}

const VERSION: u8 = 1;
/// One version byte and the 32 bytes of an Ed25519 secret key.
const FILE_BYTES: usize = 33;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restarted_node_keeps_its_identity() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.key");
        let first = Identity::load_or_create(&path).unwrap();
        assert_eq!(Identity::load_or_create(&path).unwrap().node(), first.node());
        assert_ne!(Identity::generate().node(), first.node());
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 2, "the key and the recorded id");
    }

    #[test]
    fn an_invalid_key_file_is_rejected_and_not_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.key");
        Identity::load_or_create(&path).unwrap();
        let good = std::fs::read(&path).unwrap();
        for bad in [&good[..0], &good[..20], &good[1..], &[&good[..], b"x"].concat(), &[&[9], &good[1..]].concat()] {
            std::fs::write(&path, bad).unwrap();
            assert!(matches!(Identity::load_or_create(&path), Err(IdentityError::Corrupt { .. })), "{bad:?}");
            assert_eq!(std::fs::read(&path).unwrap(), bad);
        }
    }

    #[test]
    fn a_flipped_bit_in_the_key_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.key");
        let node = Identity::load_or_create(&path).unwrap().node();
        let good = std::fs::read(&path).unwrap();
        let mut bad = good.clone();
        bad[9] ^= 4;
        std::fs::write(&path, &bad).unwrap();
        let error = Identity::load_or_create(&path).unwrap_err();
        assert!(matches!(error, IdentityError::Changed { known, .. } if known == node), "{error}");
        // If the recorded id is damaged or missing, the key is still accepted.
        std::fs::write(&path, &good).unwrap();
        std::fs::write(directory.path().join("node.id"), b"x\xff").unwrap();
        assert_eq!(Identity::load_or_create(&path).unwrap().node(), node);
        // Without a key, the node gets a new identity.
        std::fs::remove_file(&path).unwrap();
        let other = Identity::load_or_create(&path).unwrap().node();
        assert_ne!(other, node);
        assert_eq!(Identity::load_or_create(&path).unwrap().node(), other);
    }

    #[test]
    fn a_new_key_does_not_overwrite_a_moved_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.key");
        Identity::load_or_create(&path).unwrap();
        let key = std::fs::read(&path).unwrap();
        // A crash left the temporary link, and the operator then moved the key away.
        std::fs::hard_link(&path, directory.path().join("node.key.new")).unwrap();
        let moved = directory.path().join("moved.key");
        std::fs::rename(&path, &moved).unwrap();
        Identity::load_or_create(&path).unwrap();
        assert_eq!(std::fs::read(&moved).unwrap(), key);
    }

    #[cfg(unix)]
    #[test]
    fn only_the_owner_may_read_the_key() {
        use std::os::unix::fs::PermissionsExt;

        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.key");
        Identity::load_or_create(&path).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
        let error = Identity::load_or_create(&path).unwrap_err();
        assert!(error.to_string().contains("chmod 600"), "{error}");
    }
}
