//! The bytes of an open file, decompressed if necessary.

use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::sync::Arc;

use flate2::read::MultiGzDecoder;
use rustix::fs::{NFS_SUPER_MAGIC, fstatfs};

/// An open file.
pub(super) struct Content {
    file: Arc<File>,
    gzip: Option<Box<Gzip>>,
}

struct Gzip {
    decoder: MultiGzDecoder<Arc<File>>,
    /// The last decompressed bytes. The next read usually begins among them.
    buffer: Vec<u8>,
    /// The offset of `buffer`.
    start: u64,
    /// The reason why the bytes after `buffer` cannot be decompressed.
    damage: Option<String>,
}

impl Content {
    pub(super) fn new(file: Arc<File>, is_gzip: bool) -> Self {
        Self { gzip: is_gzip.then(|| Box::new(Gzip::new(&file))), file }
    }

    pub(super) fn is_gzip(&self) -> bool {
        self.gzip.is_some()
    }

    pub(super) fn metadata(&self) -> io::Result<Metadata> {
        self.file.metadata()
    }

    /// Returns false on NFS, where the time of a file changes again when the server receives a write.
    pub(super) fn is_local(&self) -> bool {
        fstatfs(&self.file).is_ok_and(|system| system.f_type != NFS_SUPER_MAGIC)
    }

    /// Returns the offset after the data in a file of `size` bytes. A program can reserve space, and fill its zeros later.
    pub(super) fn end(&mut self, size: u64) -> io::Result<u64> {
        // Text in UTF-16 can end with a single zero.
        if self.is_gzip() || self.read(size.saturating_sub(2), 2)? != [0, 0] {
            return Ok(size);
        }
        let (mut low, mut high) = (0, size);
        while high - low > PROBE_BYTES as u64 {
            let middle = low.midpoint(high);
            (low, high) = if self.has_data_at(middle)? { (middle, high) } else { (low, middle) };
        }
        let last = self.read(low, (high - low) as usize)?.iter().rposition(|byte| *byte != 0);
        Ok(low + last.map_or(0, |at| at as u64 + 1))
    }

    /// Returns whether the bytes near `offset` are not all zeros.
    pub(super) fn has_data_at(&mut self, offset: u64) -> io::Result<bool> {
        Ok(self.read(offset, PROBE_BYTES)?.iter().any(|byte| *byte != 0))
    }

    /// Returns why a read of a compressed file has ended early. The file is damaged, or still being written.
    pub(super) fn damage(&self) -> Option<&str> {
        self.gzip.as_ref()?.damage.as_deref()
    }

    /// Notes that the file has changed, so that a read which ended early may now succeed.
    pub(super) fn handle_changed(&mut self) -> io::Result<()> {
        self.gzip.iter_mut().filter(|gzip| gzip.damage.is_some()).try_for_each(|gzip| gzip.restart())
    }

    /// Returns how many bytes of the file itself precede `offset`, which must be near the last read.
    pub(super) fn bytes_before(&mut self, offset: u64) -> u64 {
        if self.is_gzip() { self.file.stream_position().unwrap_or(0) } else { offset }
    }

    /// Returns `length` bytes at `offset`, or fewer at the end.
    pub(super) fn read(&mut self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let Some(gzip) = &mut self.gzip else {
            let mut bytes = Vec::with_capacity(length);
            self.file.seek(SeekFrom::Start(offset))?;
            self.file.as_ref().take(length as u64).read_to_end(&mut bytes)?;
            return Ok(bytes);
        };
        if offset < gzip.start {
            gzip.restart()?;
        }
        gzip.read(offset, length)
    }
}

impl Gzip {
    fn new(file: &Arc<File>) -> Self {
        Self { decoder: MultiGzDecoder::new(file.clone()), buffer: Vec::new(), start: 0, damage: None }
    }

    fn restart(&mut self) -> io::Result<()> {
        self.decoder.get_mut().rewind()?;
        *self = Self::new(self.decoder.get_ref());
        Ok(())
    }

    fn read(&mut self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        loop {
            let passed = (offset - self.start).min(self.buffer.len() as u64);
            self.buffer.drain(..passed as usize);
            self.start += passed;
            let missing = offset - self.start + length.saturating_sub(self.buffer.len()) as u64;
            if missing == 0 || self.damage.is_some() {
                break;
            }
            // A failed call keeps the bytes that precede the error.
            let outcome = self.decoder.by_ref().take(missing.min(STEP_BYTES)).read_to_end(&mut self.buffer);
            let has_begun = self.start > 0 || !self.buffer.is_empty();
            match outcome {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) if has_begun && DAMAGED.contains(&error.kind()) => self.damage = Some(error.to_string()),
                Err(error) => return Err(error),
            }
        }
        Ok(self.buffer[..length.min(self.buffer.len())].to_vec())
    }
}

/// Maximum bytes that are decompressed at once. This bounds the memory for skipping to an offset.
const STEP_BYTES: u64 = 256 << 10;
/// Number of zeros that count as reserved space.
const PROBE_BYTES: usize = 4 << 10;
/// The errors of the decoder, as opposed to those of the disk.
const DAMAGED: [ErrorKind; 2] = [ErrorKind::UnexpectedEof, ErrorKind::InvalidInput];
