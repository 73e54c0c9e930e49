//! Sorted runs of stored rows in a temporary file, and their merge.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::fs::File;
use std::io::{BufWriter, Seek, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::{Key, SERVICE_AT, Sink, word};
use crate::ExportError;

/// Sorted runs in a file without a name.
pub(super) struct Runs {
    file: File,
    runs: Vec<Range<u64>>,
}

/// Reads the rows of one run.
struct RunReader<'a> {
    file: &'a File,
    unread: Range<u64>,
    buffer: Vec<u8>,
    /// The current row in `buffer`.
    row: Range<usize>,
}

impl Runs {
    pub(super) fn new(directory: &Path) -> Result<Self, ExportError> {
        Ok(Self { file: tempfile::tempfile_in(directory)?, runs: Vec::new() })
    }

    pub(super) fn is_full(&self) -> bool {
        self.runs.len() == RUNS_MAX
    }

    /// Adds a run with the rows that `rows` passes to its sink.
    pub(super) fn add(
        &mut self,
        rows: impl FnOnce(&mut Sink<'_>) -> Result<(), ExportError>,
    ) -> Result<(), ExportError> {
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, &self.file);
        rows(&mut |_, stored| Ok(out.write_all(stored)?))?;
        out.flush()?;
        self.runs.push(self.runs.last().map_or(0, |run| run.end)..out.stream_position()?);
        Ok(())
    }

    /// Passes the rows of all runs to `sink` in order.
    pub(super) fn merge(
        &self,
        key_of: impl Fn(&[u8]) -> Result<Key, ExportError>,
        sink: &mut Sink<'_>,
    ) -> Result<(), ExportError> {
        let reader =
            |run: &Range<u64>| RunReader { file: &self.file, unread: run.clone(), buffer: Vec::new(), row: 0..0 };
        let (mut readers, mut heads) = (Vec::from_iter(self.runs.iter().map(reader)), BinaryHeap::new());
        for (at, reader) in readers.iter_mut().enumerate() {
            if reader.advance()? {
                heads.push(Reverse((key_of(reader.row())?, at)));
            }
        }
        while let Some(mut least) = heads.peek_mut() {
            let Reverse((key, at)) = *least;
            sink(&key, readers[at].row())?;
            match readers[at].advance()? {
                true => *least = Reverse((key_of(readers[at].row())?, at)),
                false => _ = PeekMut::pop(least),
            }
        }
        Ok(())
    }
}

impl RunReader<'_> {
    fn row(&self) -> &[u8] {
        &self.buffer[self.row.clone()]
    }

    /// Moves to the next row, and returns whether there is one.
    fn advance(&mut self) -> Result<bool, ExportError> {
        self.row.start = self.row.end;
        if self.row.start == self.buffer.len() && self.unread.is_empty() {
            return Ok(false);
        }
        self.extend_row(SERVICE_AT)?;
        self.extend_row(word(self.row(), 0) as usize).map(|()| true)
    }

    /// Lets the current row have this length, and reads what the buffer lacks of it.
    fn extend_row(&mut self, length: usize) -> Result<(), ExportError> {
        let kept = self.buffer.len() - self.row.start;
        if kept < length {
            let more = ((length.max(BUFFER_BYTES) - kept) as u64).min(self.unread.end - self.unread.start);
            self.buffer.copy_within(self.row.start.., 0);
            self.buffer.resize(kept + more as usize, 0);
            self.buffer.shrink_to(BUFFER_BYTES);
            self.file.read_exact_at(&mut self.buffer[kept..], self.unread.start)?;
            (self.row.start, self.unread.start) = (0, self.unread.start + more);
        }
        self.row.end = self.row.start + length;
        Ok(())
    }
}

/// Maximum runs. More are merged into one.
const RUNS_MAX: usize = 512;
/// The size of the buffer of each run.
const BUFFER_BYTES: usize = 128 << 10;
