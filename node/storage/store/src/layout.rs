//! The versions of the header of an extent: what each contains, and how the parts of its extent are stored.

use logmesh_base::format::DiskFormat;

use crate::columns::ColumnError;

/// What a version of the header contains, and how the parts of its extent are stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub(crate) version: u8,
    /// Format 6 adds sections and `BlockEntry::has_identical_repeats`.
    pub(crate) format: DiskFormat,
    pub(crate) has_filters: bool,
    pub(crate) has_spans: bool,
    /// Whether the header has the hash of the ids of its batches, and its blocks can have a tally.
    pub(crate) has_tallies: bool,
    /// The size of a piece, see [`crate::pieces`].
    pub(crate) piece_bytes: usize,
    /// Maximum pieces of a part. At least what the maximum size of a part needs.
    pub(crate) pieces_max: usize,
}

impl Layout {
    /// The layout of the current format. Its pieces are small enough to skip most of a block, and large enough that
    /// their keys cost little.
    pub(crate) const CURRENT: Self = Self {
        version: 5,
        format: DiskFormat::Six,
        has_filters: true,
        has_spans: true,
        has_tallies: true,
        piece_bytes: 24 << 10,
        pieces_max: 1 << 12,
    };

    /// Returns the layout of a stored header.
    pub(crate) fn of(stored: &[u8]) -> Result<Self, ColumnError> {
        let mut known = HEADERS.into_iter().chain([Self::CURRENT]);
        known.find(|layout| stored.first() == Some(&layout.version)).ok_or(ColumnError::Version)
    }
}

/// All old versions of the header.
const HEADERS: [Layout; 4] = [WITHOUT_FILTERS, WITHOUT_SPANS, WITHOUT_TALLIES, WITHOUT_SECTIONS];
pub(crate) const WITHOUT_SECTIONS: Layout = Layout { version: 4, format: DiskFormat::Five, ..Layout::CURRENT };
pub(crate) const WITHOUT_TALLIES: Layout =
    Layout { version: 3, has_tallies: false, piece_bytes: 64 << 10, ..WITHOUT_SECTIONS };
pub(crate) const WITHOUT_SPANS: Layout = Layout { version: 2, has_spans: false, ..WITHOUT_TALLIES };
/// The blocks have the format of [`crate::old::block`], and each part is a single piece.
pub(crate) const WITHOUT_FILTERS: Layout = Layout {
    version: 1,
    format: DiskFormat::Two,
    has_filters: false,
    piece_bytes: PART_BYTES_MAX as usize,
    pieces_max: 1,
    ..WITHOUT_SPANS
};

/// Maximum size of the row order and of each block. Both are always smaller, because the columns of a block and the
/// number of rows in an extent are limited.
pub(crate) const PART_BYTES_MAX: u32 = 64 << 20;
