//! Formats 1 to 5, see `FORMAT.md`. Everything in them is converted to the current types when it is read: a header to
//! [`Header`], a block to [`BlockRows`](crate::block::BlockRows), and the result of a scan to `Rows`.
//!
//! Format 2 is also written, while a mesh has members of release d39dcb6: [`block_format`] and [`block::encode`].
//! Format 5 is written while it has members of d5ca4a2.

pub(crate) mod block;
mod columns;
pub(crate) mod scan;

use logmesh_base::format::DiskFormat;

use crate::extent::BlockFormat;
use crate::header::{Header, Layout, PART_BYTES_MAX};
use crate::settings::Settings;

/// Returns the format that a store of the format `found` gets when it is opened, if this release reads that format but
/// never writes it. Its data stays as it is.
pub(crate) fn successor(found: u32) -> Option<DiskFormat> {
    match found {
        FIRST => Some(DiskFormat::Two),
        SEARCHABLE | PACKED => Some(DiskFormat::Five),
        _ => None,
    }
}

/// Returns the layout of a header that lacks something of the current one.
pub(crate) fn layout_of(header: &Header) -> Option<Layout> {
    match (header.filters, header.batch_ids) {
        _ if header.format == DiskFormat::PRESENT => None,
        (Some(_), Some(_)) => Some(WITHOUT_SECTIONS),
        (Some(_), None) if header.blocks.iter().all(|block| block.spans.is_some()) => Some(WITHOUT_TALLIES),
        (Some(_), None) => Some(WITHOUT_SPANS),
        (None, _) => Some(WITHOUT_FILTERS),
    }
}

/// Returns the format of new blocks in a store of format 2.
pub(crate) fn block_format(settings: &Settings) -> BlockFormat {
    BlockFormat::Columns { block_bytes: settings.block_bytes.min(BLOCK_BYTES_MAX), compression: settings.compression }
}

/// Blocks do not name their compression.
const FIRST: u32 = 1;
/// Blocks can also have the format of `logmesh-blocks`.
const SEARCHABLE: u32 = 3;
/// Several extents can share a file, see [`crate::pack`].
const PACKED: u32 = 4;

/// All old versions of the header.
pub(crate) const HEADERS: [Layout; 4] = [WITHOUT_FILTERS, WITHOUT_SPANS, WITHOUT_TALLIES, WITHOUT_SECTIONS];
const WITHOUT_SECTIONS: Layout = Layout { version: 4, format: DiskFormat::Five, ..Layout::CURRENT };
const WITHOUT_TALLIES: Layout = Layout { version: 3, has_tallies: false, piece_bytes: 64 << 10, ..WITHOUT_SECTIONS };
const WITHOUT_SPANS: Layout = Layout { version: 2, has_spans: false, ..WITHOUT_TALLIES };
/// The blocks have the format of [`block`], and each part is a single piece.
const WITHOUT_FILTERS: Layout = Layout {
    version: 1,
    format: DiskFormat::Two,
    has_filters: false,
    piece_bytes: PART_BYTES_MAX as usize,
    pieces_max: 1,
    ..WITHOUT_SPANS
};

/// Maximum uncompressed size of a new block. 1 to 2 MiB have the best ratio of compression to cost in format 2 (measured).
const BLOCK_BYTES_MAX: usize = 3 << 19;
