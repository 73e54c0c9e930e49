//! Writes a file without keeping it in the page cache. A large export would otherwise displace the files of the node and of
//! other programs, and the kernel fills pages that it has just freed faster than unused ones.

use std::fs::File;
use std::io::{self, Write};

use rustix::fs::{Advice, fadvise};

/// A file that is being written.
pub(crate) struct Uncached {
    file: File,
    /// The bytes written since the last advice.
    cached: usize,
}

impl Uncached {
    pub(crate) fn new(file: File) -> Self {
        Self { file, cached: 0 }
    }
}

impl Write for Uncached {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.cached += written;
        if self.cached >= ADVICE_EVERY_BYTES {
            // Starts to write the new pages to the disk, and frees the earlier ones. A failure only costs memory.
            _ = fadvise(&self.file, 0, None, Advice::DontNeed);
            self.cached = 0;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

const ADVICE_EVERY_BYTES: usize = 8 << 20;
