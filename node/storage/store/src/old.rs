//! Formats 1 to 5, see `FORMAT.md`. Everything in them is converted to the current types when it is read: a block to
//! [`BlockRows`](crate::block::BlockRows) here, and a header to the current one with its [`layout`](crate::layout).
//!
//! Format 2 is also written, while a mesh has members of release d39dcb6 ([`block::encode`]).
//! Format 5 is written while it has members of d5ca4a2.

pub(crate) mod block;
pub(crate) mod columns;

use logmesh_base::format::DiskFormat;

/// Returns the format that a store of the format `found` gets when it is opened, if this release reads that format but
/// never writes it. Its data stays as it is.
pub(crate) fn successor(found: u32) -> Option<DiskFormat> {
    match found {
        FIRST => Some(DiskFormat::Two),
        SEARCHABLE | PACKED => Some(DiskFormat::Five),
        _ => None,
    }
}

/// Blocks do not name their compression.
const FIRST: u32 = 1;
/// Blocks can also have the format of `logmesh-blocks`.
const SEARCHABLE: u32 = 3;
/// Several extents can share a file, see [`mod@crate::pack`].
const PACKED: u32 = 4;

/// Maximum uncompressed size of a new block. 1 to 2 MiB have the best ratio of compression to cost in format 2 (measured).
pub(crate) const BLOCK_BYTES_MAX: usize = 3 << 19;
