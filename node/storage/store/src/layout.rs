//! The versions of the header of an extent, and how the parts of each are stored.

use crate::columns::ColumnError;

/// The first byte of a header. The older ones are named after their disk formats, and are only read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// The header lacks what that of format 5 lacks, and also filters, spans, tallies and the hash of the batch ids. The
    /// blocks are those of [`crate::old`].
    Two = 1,
    /// The header has no sections. Its filters are not an index, and nothing reads them.
    Five = 4,
    /// The header of formats 6 and 7.
    Present = 5,
}

impl Layout {
    /// Returns the layout of a stored header.
    pub(crate) fn of(stored: &[u8]) -> Result<Self, ColumnError> {
        let mut known = [Self::Two, Self::Five, Self::Present].into_iter();
        known.find(|layout| stored.first() == Some(&(*layout as u8))).ok_or(ColumnError::Version)
    }

    /// Whether an extent with this header should be [converted](crate::convert).
    pub(crate) fn is_old(self) -> bool {
        self != Self::Present
    }

    /// Returns the size of a [piece](crate::pieces). Pieces are small enough to skip most of a block, and large enough that
    /// their keys cost little.
    pub(crate) fn piece_bytes(self) -> usize {
        if self == Self::Two { PART_BYTES_MAX as usize } else { 24 << 10 }
    }

    /// Returns the maximum pieces of a part. That is at least what the maximum size of a part needs.
    pub(crate) fn pieces_max(self) -> usize {
        if self == Self::Two { 1 } else { 1 << 12 }
    }
}

/// Maximum size of the row order and of each block. Both are always smaller, because the columns of a block and the
/// number of rows in an extent are limited.
pub(crate) const PART_BYTES_MAX: u32 = 64 << 20;
