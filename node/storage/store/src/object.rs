//! Objects: immutable files with extents of one window and one retention class. Backups and the archive consist of them.
//!
//! This module does no I/O. `FORMAT.md` describes the bytes.

mod builder;
mod copy;
mod footer;
mod index;
mod name;

use bytes::Bytes;
use logmesh_base::batch::Covers;
use thiserror::Error;

use crate::batch::blank::Blanks;
use crate::columns::ColumnError;
use crate::extent::join;
use crate::ledger::decode_entries;
pub use crate::object::builder::{Builder, Encoder, Ending};
pub use crate::object::copy::{ExtentCopy, Gathered, Summary};
pub use crate::object::footer::{Entry, Footer};
pub(crate) use crate::object::index::ObjectIndex;
pub use crate::object::name::{Name, PREFIX, class_prefix, day_prefix, parse_day, window_prefix};

/// A whole object in memory, which matches its name.
#[derive(Clone, Debug)]
pub struct Object {
    name: Name,
    footer: Footer,
    bytes: Bytes,
}

impl Object {
    /// Verifies `bytes` against the hash, the window, the class and the origin in `name`.
    pub fn verify(name: &Name, bytes: Bytes) -> Result<Self, ObjectError> {
        if blake3::hash(&bytes) != name.hash {
            // The footer tells a cut object from a changed one.
            return Err(Footer::decode(name, &bytes, bytes.len() as u64).err().unwrap_or(ObjectError::Damaged));
        }
        let object = Self::with_hash(bytes, name.hash)?;
        if object.name == *name { Ok(object) } else { Err(ObjectError::Misnamed) }
    }

    /// Decodes an object whose name is unknown. Its hash is then computed, and proves nothing.
    pub fn decode(bytes: Bytes) -> Result<Self, ObjectError> {
        let hash = blake3::hash(&bytes);
        Self::with_hash(bytes, *hash.as_bytes())
    }

    fn with_hash(bytes: Bytes, hash: [u8; 32]) -> Result<Self, ObjectError> {
        let footer = Footer::read(&bytes, bytes.len() as u64)?;
        if !bytes.starts_with(&MAGIC) {
            return Err(ObjectError::Damaged);
        }
        Ok(Self { name: footer.name(hash), footer, bytes })
    }

    /// Returns the name.
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// Returns the list of its extents.
    pub fn footer(&self) -> &Footer {
        &self.footer
    }

    /// Returns all bytes.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns its extents in the order of the footer, each verified against its hashes.
    pub fn extents(&self) -> impl Iterator<Item = Result<ExtentCopy, ObjectError>> {
        self.footer.entries().iter().map(|entry| self.extent(entry))
    }

    /// Returns the extent with this entry of the footer, verified against its hashes.
    pub fn extent(&self, entry: &Entry) -> Result<ExtentCopy, ObjectError> {
        let part = |range: &std::ops::Range<u64>| {
            self.bytes.get(range.start as usize..range.end as usize).ok_or(ObjectError::Damaged)
        };
        let ledger = decode_entries(part(&entry.ledger)?).ok_or(ObjectError::Damaged)?;
        let bytes = join(part(&entry.header)?, [part(&entry.parts)?].into_iter());
        let copy = ExtentCopy { id: entry.id, bytes, ledger };
        if copy.open()?.describe()?.digest == entry.digest { Ok(copy) } else { Err(ObjectError::Damaged) }
    }

    /// Returns the object without the covered records, or `None` if it has none. All batches keep their ids. Decompresses
    /// every extent for which `may_cover` holds, one at a time.
    pub fn erase(
        &self,
        may_cover: &dyn Fn(&ExtentCopy) -> bool,
        covers: &Covers<'_>,
        blanks: &Blanks<'_>,
    ) -> Result<Option<Self>, ObjectError> {
        let mut erased = Vec::new();
        for extent in self.extents() {
            let extent = extent?;
            erased.push(if may_cover(&extent) { extent.erase(covers, blanks)? } else { None });
        }
        if erased.iter().all(Option::is_none) {
            return Ok(None);
        }
        let mut builder = Builder::new().indexing(self.footer.has_index);
        for (entry, erased) in self.footer.entries().iter().zip(erased) {
            builder.add(&erased.map_or_else(|| self.extent(entry), Ok)?)?;
        }
        Ok(builder.finish())
    }
}

/// Why an object cannot be read or built.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ObjectError {
    /// The bytes do not end like an object.
    #[error("cut short, or not an object")]
    Cut,
    /// The bytes do not match a hash, or are inconsistent.
    #[error("damaged")]
    Damaged,
    /// A later release has written the object.
    #[error("has the unknown version {0}")]
    Version(u8),
    /// The name has another window, class or origin than the extents.
    #[error("does not belong under this name")]
    Misnamed,
    /// An extent has another window or class than the others of the object.
    #[error("has extents of several hours or classes")]
    Mixed,
    /// The object exceeds [`BYTES_MAX`] or [`EXTENTS_MAX`], or the batches exceed the size of an extent.
    #[error("too large")]
    TooLarge,
}

impl From<ColumnError> for ObjectError {
    fn from(_: ColumnError) -> Self {
        Self::Damaged
    }
}

/// The size up to which [`Encoder::fits`] accepts extents. It needs one request, and fits into memory.
pub const TARGET_BYTES: u64 = 64 << 20;

/// Maximum size of an object. One extent alone, or an erasure, can exceed [`TARGET_BYTES`]. Check the size of a file against
/// this before reading it.
pub const BYTES_MAX: u64 = 160 << 20;

/// Maximum extents of an object. The footer then has about 2 MB.
pub const EXTENTS_MAX: usize = 1 << 14;

/// The first and the last bytes of an object. The last byte is the version.
const MAGIC: [u8; 8] = *b"logmesh\x01";
/// The last byte of an object with an index.
const INDEXED_VERSION: u8 = 2;
