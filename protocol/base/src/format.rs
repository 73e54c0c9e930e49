//! The numbers of the disk formats.

/// A disk format that this release can write. Nodes exchange batches and extents as they store them, so each format has a
/// message version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskFormat {
    /// The format of release d39dcb6.
    Two = 2,
    /// The format of release d5ca4a2, which has searchable blocks, packs and retention classes.
    Five = 5,
    /// The format whose headers have sections, and whose batches have [`Notes`](crate::batch::Notes).
    Six = 6,
    /// The format whose stores have a summary of each segment. Its batches and extents are those of format 6.
    Seven = 7,
}

impl DiskFormat {
    /// The newest format.
    pub const PRESENT: Self = Self::Seven;

    /// The newest format that has changed extents.
    pub const OF_EXTENTS: Self = Self::Six;

    /// Returns the format with this number, if this release can write it.
    pub fn of_number(number: u32) -> Option<Self> {
        [Self::Two, Self::Five, Self::Six, Self::Seven].into_iter().find(|format| *format as u32 == number)
    }
}
