//! Builds an object from extents: in memory, or piece by piece for a writer.

use bytes::Bytes;
use logmesh_base::time::Timestamp;

use crate::extent::split;
use crate::ledger::{encode_entries, encoded_bytes};
use crate::object::footer::{self, ENTRY_BYTES_MAX, POINTER_BYTES, check_next};
use crate::object::index::{ObjectIndex, StoredIndex};
use crate::object::{BYTES_MAX, Entry, ExtentCopy, Footer, MAGIC, Name, Object, ObjectError, TARGET_BYTES};

/// Collects extents for one object. The same extents in the same order give the same object.
#[derive(Debug, Default)]
pub struct Builder {
    encoder: Encoder,
    /// The object up to the end of the parts.
    front: Vec<u8>,
    is_indexing: bool,
}

/// Turns extents into the bytes of one object. It keeps only their ledgers and headers.
#[derive(Debug, Default)]
pub struct Encoder {
    /// The hash of the object up to the end of the parts.
    hasher: blake3::Hasher,
    ledgers: Vec<u8>,
    headers: Vec<u8>,
    entries: Vec<Entry>,
}

/// The end of an encoded object.
#[derive(Debug)]
pub struct Ending {
    /// The last bytes of the object.
    pub bytes: Vec<u8>,
    /// The size of the whole object.
    pub object_bytes: u64,
    /// The name of the object.
    pub name: Name,
    /// The list of its extents.
    pub footer: Footer,
}

impl Builder {
    /// Returns a builder without extents.
    pub fn new() -> Self {
        Self::default()
    }

    /// With `is_indexing`, a large object gets an index of its ids.
    pub fn indexing(self, is_indexing: bool) -> Self {
        Self { is_indexing, ..self }
    }

    /// See [`Encoder::fits`].
    pub fn fits(&self, extent: &ExtentCopy) -> bool {
        self.encoder.fits(extent)
    }

    /// Verifies an extent against its hashes, and adds it. After an error, the builder is unchanged.
    pub fn add(&mut self, extent: &ExtentCopy) -> Result<(), ObjectError> {
        for piece in self.encoder.add(extent)? {
            // Growing would copy the object, and need its memory twice. Pages that are never written cost none.
            if self.front.len() + piece.len() > SMALL_BYTES_MAX {
                self.front.reserve_exact((INDEXED_BYTES_MAX as usize).saturating_sub(self.front.len()));
            }
            self.front.extend_from_slice(&piece);
        }
        Ok(())
    }

    /// Returns the object, or `None` if it has no extent.
    pub fn finish(mut self) -> Option<Object> {
        let Encoder { entries, headers, .. } = &self.encoder;
        let is_due = self.is_indexing && ObjectIndex::is_worthwhile(entries.iter());
        let index = is_due.then(|| StoredIndex::of(entries, headers, &self.front[MAGIC.len()..])).flatten();
        let stored: u64 = entries.iter().map(|it| it.stored_bytes() + (ENTRY_BYTES_MAX + POINTER_BYTES) as u64).sum();
        let index = index.filter(|index| stored + index.bytes.len() as u64 <= INDEXED_BYTES_MAX);
        let Ending { bytes, name, footer, .. } = self.encoder.finish_with(index)?;
        self.front.extend_from_slice(&bytes);
        Some(Object { name, footer, bytes: self.front.into() })
    }
}

impl Encoder {
    /// Whether `extent` has the window and class of the others, and keeps the object within [`TARGET_BYTES`]. The first
    /// extent always fits.
    pub fn fits(&self, extent: &ExtentCopy) -> bool {
        self.entries.is_empty()
            || check_next(&self.entries, &extent.id).is_ok() && self.bytes_with(extent) <= TARGET_BYTES
    }

    /// Verifies an extent against its hashes, and returns the next bytes of the object. After an error, the encoder is unchanged.
    pub fn add(&mut self, extent: &ExtentCopy) -> Result<[Bytes; 2], ObjectError> {
        check_next(&self.entries, &extent.id)?;
        if self.bytes_with(extent) > BYTES_MAX {
            return Err(ObjectError::TooLarge);
        }
        let sealed = extent.open()?;
        let (header, parts) = split(&extent.bytes)?;
        let ledger = encode_entries(&extent.ledger);
        let magic = Bytes::from_static(if self.entries.is_empty() { &MAGIC } else { &[] });
        self.entries.push(Entry {
            id: extent.id,
            digest: sealed.describe()?.digest,
            first: Timestamp::from_nanos(sealed.header.first),
            last: Timestamp::from_nanos(sealed.header.last),
            raw_bytes: extent.raw_bytes(),
            parts: 0..parts.len() as u64,
            ledger: 0..ledger.len() as u64,
            header: 0..header.len() as u64,
        });
        self.hasher.update(&magic).update(&parts);
        self.ledgers.extend_from_slice(&ledger);
        self.headers.extend_from_slice(&header);
        Ok([magic, parts])
    }

    /// Returns the end of the object, or `None` if it has no extent.
    pub fn finish(self) -> Option<Ending> {
        self.finish_with(None)
    }

    fn finish_with(self, index: Option<StoredIndex>) -> Option<Ending> {
        let Self { mut hasher, ledgers: mut bytes, headers, entries } = self;
        entries.first()?;
        let index_at = hasher.count() as usize + bytes.len() + headers.len() + entries.len() * POINTER_BYTES;
        let mut headers = &headers[..];
        for entry in &entries {
            bytes.extend_from_slice(headers.split_off(..entry.header.end as usize)?);
            bytes.extend(index.iter().flat_map(|index| index.pointer(entry, index_at)));
        }
        index.iter().for_each(|index| bytes.extend_from_slice(&index.bytes));
        footer::append(&mut bytes, &entries, index.map(|index| index.bytes.len()));
        let object_bytes = hasher.update(&bytes).count();
        let footer = Footer::read(&bytes, object_bytes).expect("`add` has checked each extent");
        Some(Ending { name: footer.name(*hasher.finalize().as_bytes()), footer, object_bytes, bytes })
    }

    /// Returns an upper bound of the size of the object with one more extent.
    fn bytes_with(&self, extent: &ExtentCopy) -> u64 {
        let footer = (self.entries.len() + 1) * ENTRY_BYTES_MAX + Footer::TRAILER_BYTES;
        let ledger = encoded_bytes(extent.id.to.saturating_sub(extent.id.from));
        let rest = self.ledgers.len() + self.headers.len() + extent.bytes.len() + footer;
        self.hasher.count().max(MAGIC.len() as u64) + rest as u64 + ledger
    }
}

/// The size up to which the memory of an object grows step by step.
const SMALL_BYTES_MAX: usize = 4 << 20;
/// An object goes without an index that would make it larger than this.
const INDEXED_BYTES_MAX: u64 = TARGET_BYTES + TARGET_BYTES / 4;
