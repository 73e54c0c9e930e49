//! The bytes of an open file, decompressed if necessary.

use std::fs::{File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Arc;

use flate2::read::MultiGzDecoder;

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
}

impl Content {
    pub(super) fn new(file: File, is_gzip: bool) -> Self {
        let file = Arc::new(file);
        Self { gzip: is_gzip.then(|| Box::new(Gzip::new(&file))), file }
    }

    pub(super) fn is_gzip(&self) -> bool {
        self.gzip.is_some()
    }

    pub(super) fn metadata(&self) -> io::Result<Metadata> {
        self.file.metadata()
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
            self.file.rewind()?;
            **gzip = Gzip::new(&self.file);
        }
        gzip.read(offset, length)
    }
}

impl Gzip {
    fn new(file: &Arc<File>) -> Self {
        Self { decoder: MultiGzDecoder::new(file.clone()), buffer: Vec::new(), start: 0 }
    }

    fn read(&mut self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let passed = (offset - self.start).min(self.buffer.len() as u64);
        self.buffer.drain(..passed as usize);
        self.start += passed;
        self.start += io::copy(&mut self.decoder.by_ref().take(offset - self.start), &mut io::sink())?;
        let missing = length.saturating_sub(self.buffer.len());
        self.decoder.by_ref().take(missing as u64).read_to_end(&mut self.buffer)?;
        Ok(self.buffer[..length.min(self.buffer.len())].to_vec())
    }
}
