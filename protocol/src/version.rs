//! The level as a number, for the requests of queries.

use crate::level::Level;

/// The message versions that a node reads and writes.
#[derive(Clone, Copy, Debug)]
pub struct Versions;

impl Versions {
    /// The versions of this release.
    pub const PRESENT: Self = Self;

    /// Returns the highest version.
    pub fn most(self) -> u8 {
        Level::PRESENT.number()
    }

    /// Returns the version with which to decode `bytes`.
    pub fn version_of(self, bytes: &[u8]) -> u8 {
        Level::of_message(bytes).number()
    }
}
