//! An opened block.

use std::borrow::Cow;
use std::cell::OnceCell;

use logmesh_base::varint::take_u64;

use crate::bytes::WIDE;
use crate::column::{Numbers, Shapes};
use crate::directory::Directory;
use crate::encode::{HEADER_BYTES, VERSION, VERSION_WITHOUT_TABLES};
use crate::error::BlockError;
use crate::frames::{Frames, Storage, expand};
use crate::limits::{DIRECTORY_BYTES_MAX, ROWS_MAX, TEXT_BYTES_MAX};
use crate::load::Places;
use crate::metadata::StoredMetadata;
use crate::needle::Needle;
use crate::rows::{RowSet, starts_are_valid};
use crate::search::Searcher;

/// A block whose directory has been read. Its frames are read, verified and decompressed when they are first needed.
pub struct Block<'a> {
    pub(crate) directory: Directory,
    pub(crate) frames: Frames<'a>,
    pub(crate) row_count: usize,
    pub(crate) stream_starts: Vec<u32>,
    places: OnceCell<Places>,
}

/// Lines of a block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Text {
    /// The lines, concatenated.
    pub text: Vec<u8>,
    /// The end of each line in `text`.
    pub ends: Vec<u32>,
}

impl Text {
    /// Returns each line.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = 0;
        self.ends.iter().map(move |end| &self.text[std::mem::replace(&mut start, *end as usize)..*end as usize])
    }
}

impl<'a> Block<'a> {
    /// Reads the directory of a block with this number of rows, whose streams begin at `stream_starts`.
    pub fn open(storage: &'a dyn Storage, row_count: usize, stream_starts: &[u32]) -> Result<Self, BlockError> {
        if row_count > ROWS_MAX {
            return Err(BlockError::TooLarge);
        }
        if !starts_are_valid(stream_starts, row_count) {
            return Err(BlockError::Inconsistent);
        }
        let kept = storage.kept_directory().and_then(|kept| kept.split_at_checked(HEADER_BYTES));
        let header = kept.map_or_else(|| storage.read(0..HEADER_BYTES), |(header, _)| Ok(header.into()))?;
        let (version, rest) = header.split_first().ok_or(BlockError::Unreadable)?;
        let (stored_len, rest) = rest.split_first_chunk().ok_or(BlockError::Unreadable)?;
        let (raw_len, rest) = rest.split_first_chunk().ok_or(BlockError::Unreadable)?;
        let checksum = rest.first_chunk().ok_or(BlockError::Unreadable)?;
        let (stored_len, raw_len) = (u32::from_le_bytes(*stored_len) as usize, u32::from_le_bytes(*raw_len) as usize);
        if ![VERSION_WITHOUT_TABLES, VERSION].contains(version)
            || stored_len > DIRECTORY_BYTES_MAX * 2
            || raw_len > DIRECTORY_BYTES_MAX
        {
            return Err(BlockError::Damaged);
        }
        let start = HEADER_BYTES + stored_len;
        let stored = match kept {
            Some((_, directory)) => directory.into(),
            None => expand(storage.read(HEADER_BYTES..start)?, raw_len, u64::from_le_bytes(*checksum))?,
        };
        let input = &mut &stored[..];
        let (frames, has_tables) = (Frames::take(input, storage, start)?, *version == VERSION);
        let layout = frames.layout_after(if has_tables { take_u64(input)? } else { 0 })?;
        let (directory, layout) = Directory::decode((input, has_tables), layout, row_count, stream_starts.len())?;
        frames.check(&layout)?;
        if kept.is_none() {
            storage.offer_directory([&header, &stored]);
        }
        Ok(Self { directory, frames, row_count, stream_starts: stream_starts.to_vec(), places: OnceCell::new() })
    }

    /// Returns a block with other lines, whose times, lengths and metadata must not be read.
    pub(crate) fn with_lines(&self, lines: Shapes, frames: Frames<'a>) -> Self {
        let (row_count, metadata, lengths) = (lines.row_count, StoredMetadata::None, Numbers::default());
        let directory = Directory { text_len: 0, timestamps: self.directory.timestamps, metadata, lengths, lines };
        Self { directory, frames, row_count, stream_starts: Vec::new(), places: OnceCell::new() }
    }

    /// Returns the time of each row in nanoseconds.
    pub fn timestamps(&self) -> Result<Vec<i64>, BlockError> {
        let columns = &self.directory.timestamps;
        let mut timestamps = columns.differences.load(&self.frames)?;
        let ends = self.stream_starts.iter().skip(1).map(|start| *start as usize).chain([self.row_count]);
        for ((start, end), mut time) in self.stream_starts.iter().zip(ends).zip(columns.firsts.load(&self.frames)?) {
            timestamps[*start as usize] = 0;
            for timestamp in &mut timestamps[*start as usize..end] {
                time = time.wrapping_add(*timestamp);
                *timestamp = time.wrapping_mul(columns.unit);
            }
        }
        Ok(timestamps)
    }

    /// Returns the length of each selected line.
    pub fn lengths(&self, rows: &RowSet) -> Result<Vec<u32>, BlockError> {
        let lengths = self.directory.lengths.load(&self.frames)?;
        let length = |length: i64| u32::try_from(length).map_err(|_| BlockError::Damaged);
        match rows {
            RowSet::All => lengths.into_iter().map(length).collect(),
            RowSet::Some(rows) => {
                rows.iter().filter_map(|row| lengths.get(*row as usize)).copied().map(length).collect()
            }
        }
    }

    /// Returns the selected lines.
    pub fn lines(&self, rows: &RowSet) -> Result<Text, BlockError> {
        let mut text = Text::default();
        if rows.is_empty() {
            return Ok(text);
        }
        self.frames.storage.expect_most();
        let places = &*self.places_of(rows)?;
        text.ends.reserve(rows.len(self.row_count));
        if let RowSet::Some(rows) = rows
            && rows.last().is_some_and(|row| *row as usize >= self.row_count)
        {
            return Err(BlockError::Inconsistent);
        }
        let shapes = self.directory.lines.load_rows(&self.frames, places, rows)?;
        if *rows == RowSet::All {
            text.text.reserve(self.directory.text_len + WIDE);
        }
        let mut print = |row: usize| {
            shapes[places.shape[row] as usize].print(places.row[row] as usize, &mut text.text);
            text.ends.push(text.text.len() as u32);
            if text.text.len() > TEXT_BYTES_MAX { Err(BlockError::Damaged) } else { Ok(()) }
        };
        match rows {
            RowSet::All => (0..self.row_count).try_for_each(print)?,
            RowSet::Some(rows) => rows.iter().try_for_each(|row| print(*row as usize))?,
        }
        if *rows == RowSet::All && text.text.len() != self.directory.text_len {
            return Err(BlockError::Damaged);
        }
        Ok(text)
    }

    /// Returns the rows of `within` whose line contains the needle.
    pub fn find(&self, needle: &Needle, within: RowSet) -> Result<RowSet, BlockError> {
        if needle.bytes.is_empty() || within.is_empty() {
            return Ok(within);
        }
        let searcher = Searcher { frames: &self.frames };
        let lines = &self.directory.lines;
        if lines.shapes.len() > 1 && within.len(self.row_count) < self.row_count / 2 {
            return searcher.search_rows((lines, &*self.places_of(&within)?), needle, within);
        }
        searcher.search_values(lines, needle, within)
    }

    /// Returns [`Block::places`], or places that are valid only for the selected rows if that is faster.
    pub(crate) fn places_of(&self, rows: &RowSet) -> Result<Cow<'_, Places>, BlockError> {
        if self.places.get().is_none() && self.directory.lines.shapes.len() > 1 && rows.few(self.row_count).is_some() {
            return self.directory.lines.places_of(&self.frames, rows).map(Cow::Owned);
        }
        self.places().map(Cow::Borrowed)
    }

    /// Returns the position of each row: its shape, and its index among the rows of this shape.
    pub(crate) fn places(&self) -> Result<&Places, BlockError> {
        match self.places.get() {
            Some(places) => Ok(places),
            None => {
                let places = self.directory.lines.places(&self.frames)?;
                Ok(self.places.get_or_init(|| places))
            }
        }
    }
}
