//! The optional sections of a header and of its blocks. Readers skip those that they do not know, so a new section needs
//! no new format.
//!
//! Format: the number of sections, and for each its tag, its length and its bytes. The tags ascend.

use logmesh_base::varint::{put_bytes, put_u64, take_bytes};

use crate::columns::{ColumnError, take_count, take_u32};

/// The sections of an extent or of a block. Headers before version 5 have none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sections(Vec<(u32, Box<[u8]>)>);

/// The content of a section. A number is never used again for another content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tag {
    /// The notes of an extent's batches, see [`crate::notes`].
    Notes = 1,
    /// The size of an extent's index, see [`crate::index`].
    Index = 10,
    /// The rows of a block that have escaped letters, see [`crate::escaped_rows`].
    EscapedRows = 11,
    /// The positions of an extent's slices, see [`crate::slices`].
    Slices = 12,
    /// The size of the lines in each cell of a block's [tally](crate::tally).
    TallySizes = 13,
    /// A zero, which says that a block has no escaped letters, see [`crate::escaped_rows`].
    NoEscapedRows = 14,
    /// The places of an extent's [counts](crate::counts).
    Counts = 15,
}

impl Sections {
    /// Adds or replaces a section. Empty bytes remove it.
    pub(crate) fn insert(&mut self, tag: Tag, bytes: Vec<u8>) {
        self.0.retain(|(other, _)| *other != tag as u32);
        if !bytes.is_empty() {
            self.0.insert(self.0.partition_point(|(other, _)| *other < tag as u32), (tag as u32, bytes.into()));
        }
    }

    /// Returns the bytes of a section.
    pub(crate) fn get(&self, tag: Tag) -> Option<&[u8]> {
        self.0.iter().find(|(other, _)| *other == tag as u32).map(|(_, bytes)| &bytes[..])
    }

    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        self.0.iter().map(|section| size_of_val(section) + section.1.len()).sum()
    }

    /// Writes the sections.
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.0.len() as u64);
        for (tag, bytes) in &self.0 {
            put_u64(out, u64::from(*tag));
            put_bytes(out, bytes);
        }
    }

    /// Takes the result of [`Sections::put`].
    pub(crate) fn take(input: &mut &[u8]) -> Result<Self, ColumnError> {
        let count = take_count(input)?;
        if count > SECTIONS_MAX {
            return Err(ColumnError::TooLarge);
        }
        let sections = (0..count).map(|_| Ok((take_u32(input)?, take_bytes(input)?.into())));
        let sections = Self(sections.collect::<Result<_, ColumnError>>()?);
        if sections.0.is_sorted_by(|one, other| one.0 < other.0) { Ok(sections) } else { Err(ColumnError::Index) }
    }
}

/// Maximum sections of an extent or a block. A header with more is malformed.
const SECTIONS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_sections_are_skipped() {
        let input = &mut &b"\x03\x00\x01a\x01\x02bc\xff\x01\x01drest"[..];
        let sections = Sections::take(input).unwrap();
        assert_eq!((sections.get(Tag::Notes), *input), (Some(&b"bc"[..]), &b"rest"[..]));
    }

    #[test]
    fn malformed_sections_are_rejected() {
        for bytes in [&b""[..], b"\x01\x01", b"\x01\x01\x02a", b"\x02\x01\x00\x01\x00", b"\x02\x02\x00\x01\x00"] {
            assert!(Sections::take(&mut &bytes[..]).is_err(), "{bytes:?}");
        }
    }
}
