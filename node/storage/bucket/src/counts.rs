//! Counts the requests and bytes of a bucket.

/// The traffic of a bucket and its clones since it was opened. Retries and pages of listings count as requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Requests that write.
    pub puts: u64,
    /// Requests that read an object or a range.
    pub gets: u64,
    /// Requests that list.
    pub lists: u64,
    /// Requests that delete.
    pub deletes: u64,
    /// Those of them after which the bucket has kept the bytes as an older version.
    pub delete_markers: u64,
    /// Attempts that failed, except for objects that do not exist.
    pub failures: u64,
    /// Bytes of objects that were written.
    pub bytes_written: u64,
    /// Bytes of objects that were read.
    pub bytes_read: u64,
}

impl Counts {
    /// Returns the number of requests of all kinds.
    pub fn requests(&self) -> u64 {
        self.puts + self.gets + self.lists + self.deletes
    }
}
