//! Errors of this crate.

use logmesh_base::varint::VarintError;
use thiserror::Error;

/// Why a block could not be encoded or read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum BlockError {
    /// The bytes do not match their checksum, or are not a block.
    #[error("damaged block")]
    Damaged,
    /// The rows or the block exceed a limit.
    #[error("block exceeds a limit")]
    TooLarge,
    /// The rows to encode contradict each other.
    #[error("inconsistent rows")]
    Inconsistent,
    /// The storage could not read the bytes.
    #[error("unreadable storage")]
    Unreadable,
    /// Memory for the compressor could not be allocated.
    #[error("out of memory")]
    OutOfMemory,
}

/// The storage could not read the bytes. This error does not contain the reason, which the storage should record
/// itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("unreadable storage")]
pub struct Unreadable;

impl From<Unreadable> for BlockError {
    fn from(_: Unreadable) -> Self {
        Self::Unreadable
    }
}

impl From<VarintError> for BlockError {
    fn from(_: VarintError) -> Self {
        Self::Damaged
    }
}
