//! An object that is written before its name is known.

use crate::BucketError;
use crate::directory::Unnamed;

/// The bytes of a future object. For a directory, they go to the disk at once. For S3, they stay in memory. Dropping a draft
/// discards them.
pub struct Draft {
    pub(crate) content: Content,
    pub(crate) bytes: u64,
    /// The beginning of error messages.
    pub(crate) failure: String,
}

pub(crate) enum Content {
    File(Unnamed),
    Memory(Vec<u8>),
}

impl Draft {
    /// Appends bytes. Blocks while the disk is behind. After an error, the draft must be dropped.
    pub fn append(&mut self, bytes: &[u8]) -> Result<(), BucketError> {
        match &mut self.content {
            Content::File(file) => file.append(bytes).map_err(|error| error.within(&self.failure))?,
            Content::Memory(memory) => memory.extend_from_slice(bytes),
        }
        self.bytes += bytes.len() as u64;
        Ok(())
    }
}
