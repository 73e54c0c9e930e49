//! Frames: the compressed parts of a block. Each large piece of a column has its own frame. Small pieces share frames,
//! which are called pools. Reader and writer place the pieces in the same order, so a block stores no offsets.
//! Only the pieces of tables have stored places, so that a reader can decode one column without the others.

use std::borrow::Cow;
use std::cell::{OnceCell, RefCell};
use std::ops::Range;

use logmesh_base::varint::{put_u64, take_u64};
use twox_hash::XxHash3_64;
use zstd::bulk::{Compressor, Decompressor};
use zstd::zstd_safe::CParameter;

use crate::error::{BlockError, Unreadable};
use crate::limits::FRAMES_BYTES_MAX;

/// Provides the stored bytes of a block. A reader asks only for the ranges that it needs.
pub trait Storage {
    /// Returns the bytes of `range`, counted from the start of the block.
    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, Unreadable>;

    /// Learns that the column of the field with this path is read without the rest of its lines.
    fn note_column(&self, _path: &[&[u8]]) {}

    /// Learns that whole lines are rebuilt, so that most ranges will be read.
    fn expect_most(&self) {}

    /// Receives the verified and decompressed directory in two parts. Keeping them saves time when the block is opened again.
    fn offer_directory(&self, _parts: [&[u8]; 2]) {}

    /// Returns the concatenated parts of [`Storage::offer_directory`], if they were kept.
    fn kept_directory(&self) -> Option<&[u8]> {
        None
    }
}

impl Storage for [u8] {
    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, Unreadable> {
        self.get(range).map(Cow::Borrowed).ok_or(Unreadable)
    }
}

impl Storage for &[u8] {
    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, Unreadable> {
        (**self).read(range)
    }
}

impl Storage for Vec<u8> {
    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, Unreadable> {
        self.as_slice().read(range)
    }
}

/// The kind of data in a piece. Only small pieces of the same class share a pool, because similar bytes compress better
/// together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// Indexes, and the highest bytes of numbers.
    High,
    /// The other bytes of numbers.
    Low,
    /// Characters.
    Text,
    /// Lengths of strings.
    Lengths,
    /// Bits that tell which rows have a value.
    Presence,
}

/// The place of a piece in the decompressed frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Piece {
    frame: u32,
    offset: u32,
    len: u32,
}

impl Piece {
    /// Takes the stored place of a piece with this length.
    pub(crate) fn take(places: &mut &[u8], len: usize) -> Result<Self, BlockError> {
        if len == 0 {
            return Ok(Self::default());
        }
        let (frame, offset) = (take_u64(places)?, take_u64(places)?);
        if frame.max(offset).max(len as u64) > FRAMES_BYTES_MAX as u64 {
            return Err(BlockError::TooLarge);
        }
        Ok(Self { frame: frame as u32, offset: offset as u32, len: len as u32 })
    }
}

/// Assigns places to pieces.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    /// The size of each frame.
    frames: Vec<u32>,
    /// For each class, the frame to which small pieces are currently added.
    pools: [Option<u32>; 5],
    total: usize,
    /// Whether the pieces belong to tables.
    is_for_tables: bool,
}

impl Layout {
    /// Returns the place of the next piece.
    pub(crate) fn place(&mut self, class: Class, len: usize) -> Result<Piece, BlockError> {
        self.total = self.total.saturating_add(len);
        if self.total > FRAMES_BYTES_MAX {
            return Err(BlockError::TooLarge);
        }
        if len == 0 {
            return Ok(Piece::default());
        }
        let len = len as u32;
        let Sizes { own_frame_min, pool_max } = self.sizes();
        let pool = self.pools[class as usize].filter(|pool| self.frames[*pool as usize] + len <= pool_max);
        let frame = match pool {
            Some(pool) if len < own_frame_min => pool,
            _ => {
                self.frames.push(0);
                let frame = self.frames.len() as u32 - 1;
                if len < own_frame_min {
                    self.pools[class as usize] = Some(frame);
                }
                frame
            }
        };
        let offset = self.frames[frame as usize];
        self.frames[frame as usize] += len;
        Ok(Piece { frame, offset, len })
    }

    fn sizes(&self) -> Sizes {
        if self.is_for_tables { TABLE_SIZES } else { SHAPE_SIZES }
    }
}

/// Limits that decide which pieces share a frame.
struct Sizes {
    /// Minimum size of a piece that has a frame of its own.
    own_frame_min: u32,
    /// Maximum size of a pool.
    pool_max: u32,
}

/// Collects the pieces of a block and compresses them.
#[derive(Default)]
pub(crate) struct FrameWriter {
    layout: Layout,
    /// The bytes of each frame, and whether they are a single piece of small numbers.
    frames: Vec<(Vec<u8>, bool)>,
    /// Buffers of earlier blocks.
    unused: Vec<Vec<u8>>,
    /// The result of [`FrameWriter::take_places`].
    places: Vec<u8>,
}

impl FrameWriter {
    /// Discards the pieces and keeps the buffers. The next pieces belong to tables.
    pub(crate) fn clear(&mut self) {
        self.layout = Layout { is_for_tables: true, ..Layout::default() };
        // Each buffer would grow to the size of the largest frame if its purpose changed with each block.
        self.unused.extend(self.frames.drain(..).rev().map(|(bytes, _)| bytes));
    }

    /// Ends the frames of tables, and returns their number.
    pub(crate) fn end_tables(&mut self) -> usize {
        (self.layout.is_for_tables, self.layout.pools) = Default::default();
        self.frames.len()
    }

    /// Returns the frame and the offset of each piece of a table since the last call.
    pub(crate) fn take_places(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.places)
    }

    /// Adds a piece of `len` bytes, which `write` must append to its argument.
    pub(crate) fn put(&mut self, class: Class, len: usize, write: impl FnOnce(&mut Vec<u8>)) -> Result<(), BlockError> {
        let piece = self.layout.place(class, len)?;
        if len == 0 {
            return Ok(());
        }
        if self.layout.is_for_tables {
            put_u64(&mut self.places, piece.frame.into());
            put_u64(&mut self.places, piece.offset.into());
        }
        if piece.frame as usize == self.frames.len() {
            let mut frame = self.unused.pop().unwrap_or_default();
            frame.clear();
            self.frames.push((frame, class == Class::High && piece.len >= self.layout.sizes().own_frame_min));
        }
        let (frame, _) = &mut self.frames[piece.frame as usize];
        frame.reserve(len);
        write(frame);
        assert_eq!(frame.len(), (piece.offset + piece.len) as usize, "a piece has the length that was announced");
        Ok(())
    }

    /// Appends the table of frames to `table`. Returns the compressed frames in the order in which a block stores them:
    /// the smallest first, so that most queries read only the beginning of a block.
    pub(crate) fn finish(&self, zstd: &mut Compressors, table: &mut Vec<u8>) -> Result<Vec<Cow<'_, [u8]>>, BlockError> {
        put_u64(table, self.frames.len() as u64);
        let mut frames = Vec::with_capacity(self.frames.len());
        for (raw, are_numbers) in &self.frames {
            let stored = zstd.compress(raw, *are_numbers)?;
            put_u64(table, stored.len() as u64);
            put_u64(table, raw.len() as u64);
            table.extend_from_slice(&XxHash3_64::oneshot(&stored).to_le_bytes());
            frames.push(stored);
        }
        frames.sort_by_key(|stored| stored.len());
        Ok(frames)
    }
}

/// Compresses frames.
pub(crate) struct Compressors {
    general: Compressor<'static>,
    /// Looks only for long repetitions nearby. Short ones occur in numbers by chance. They save no space, and make
    /// decompression several times slower.
    numbers: Compressor<'static>,
}

impl Compressors {
    pub(crate) fn new() -> Result<Self, BlockError> {
        let new = || {
            let mut numbers = Compressor::new(ZSTD_LEVEL)?;
            numbers.set_parameter(CParameter::MinMatch(7))?;
            numbers.set_parameter(CParameter::HashLog(6))?;
            Ok(Self { general: Compressor::new(ZSTD_LEVEL)?, numbers })
        };
        new().map_err(|_: std::io::Error| BlockError::OutOfMemory)
    }

    /// Compresses `raw` if that saves enough. Compressed data is always shorter than `raw`, so [`expand`] recognises
    /// uncompressed data by its length.
    pub(crate) fn compress<'a>(&mut self, raw: &'a [u8], are_numbers: bool) -> Result<Cow<'a, [u8]>, BlockError> {
        let zstd = if are_numbers { &mut self.numbers } else { &mut self.general };
        let stored = zstd.compress(raw).map_err(|_| BlockError::OutOfMemory)?;
        // Decompression costs more than a few bytes.
        Ok(if stored.len() < raw.len() - raw.len() / 32 { Cow::Owned(stored) } else { Cow::Borrowed(raw) })
    }
}

/// Verifies the checksum of `stored` and decompresses it to exactly `raw_len` bytes.
pub(crate) fn expand(stored: Cow<'_, [u8]>, raw_len: usize, checksum: u64) -> Result<Cow<'_, [u8]>, BlockError> {
    if XxHash3_64::oneshot(&stored) != checksum {
        return Err(BlockError::Damaged);
    }
    if stored.len() == raw_len {
        return Ok(stored);
    }
    DECOMPRESSOR.with_borrow_mut(|decompressor| {
        let zstd = match decompressor {
            Some(zstd) => zstd,
            None => decompressor.insert(Decompressor::new().map_err(|_| BlockError::OutOfMemory)?),
        };
        let raw = zstd.decompress(&stored, raw_len).map_err(|_| BlockError::Damaged)?;
        if raw.len() == raw_len { Ok(Cow::Owned(raw)) } else { Err(BlockError::Damaged) }
    })
}

thread_local! {
    /// Reused for all frames, because creating a decompressor takes longer than decompressing a small frame.
    static DECOMPRESSOR: RefCell<Option<Decompressor<'static>>> = const { RefCell::new(None) };
}

/// The frames of a stored block. Each is read, verified and decompressed on first use.
pub(crate) struct Frames<'a> {
    pub(crate) storage: &'a dyn Storage,
    frames: Vec<Frame<'a>>,
}

struct Frame<'a> {
    start: usize,
    stored_len: usize,
    raw_len: u32,
    checksum: u64,
    raw: OnceCell<Cow<'a, [u8]>>,
}

impl<'a> Frames<'a> {
    /// Takes the table of frames from the front of `input`. The first frame starts at `start`. `are_sorted` says
    /// whether the block stores its frames in the order of their sizes.
    pub(crate) fn take(input: &mut &[u8], storage: &'a dyn Storage, mut start: usize) -> Result<Self, BlockError> {
        let count = take_u64(input)?;
        // Each entry has at least ten bytes.
        if count > input.len() as u64 / 10 {
            return Err(BlockError::Damaged);
        }
        let mut frames = Vec::with_capacity(count as usize);
        for _ in 0..count {
            let (stored_len, raw_len) = (take_u64(input)?, take_u64(input)?);
            if raw_len > FRAMES_BYTES_MAX as u64 || stored_len > raw_len {
                return Err(BlockError::TooLarge);
            }
            let (checksum, rest) = input.split_first_chunk().ok_or(BlockError::Damaged)?;
            *input = rest;
            let (stored_len, checksum) = (stored_len as usize, u64::from_le_bytes(*checksum));
            frames.push(Frame { start, stored_len, raw_len: raw_len as u32, checksum, raw: OnceCell::new() });
        }
        let mut stored: Vec<&mut Frame<'_>> = frames.iter_mut().collect();
        stored.sort_by_key(|frame| frame.stored_len);
        for frame in stored {
            frame.start = start;
            start = start.checked_add(frame.stored_len).ok_or(BlockError::Damaged)?;
        }
        Ok(Self { storage, frames })
    }

    /// Returns the same frames, none of which is decompressed.
    pub(crate) fn share(&self) -> Self {
        let frames = self.frames.iter().map(|frame| Frame { raw: OnceCell::new(), ..*frame });
        Self { storage: self.storage, frames: frames.collect() }
    }

    /// Adds a piece that is only in memory.
    pub(crate) fn add(&mut self, bytes: Vec<u8>) -> Piece {
        let piece = Piece { frame: self.frames.len() as u32, offset: 0, len: bytes.len() as u32 };
        let raw = OnceCell::from(Cow::Owned(bytes));
        self.frames.push(Frame { start: 0, stored_len: 0, raw_len: piece.len, checksum: 0, raw });
        piece
    }

    /// Returns the layout after the first `count` frames, which belong to tables.
    pub(crate) fn layout_after(&self, count: u64) -> Result<Layout, BlockError> {
        let frames = self.frames.get(..usize::try_from(count).unwrap_or(usize::MAX)).ok_or(BlockError::Damaged)?;
        let frames = Vec::from_iter(frames.iter().map(|frame| frame.raw_len));
        let total = frames.iter().fold(0usize, |total, len| total.saturating_add(*len as usize));
        if total > FRAMES_BYTES_MAX {
            Err(BlockError::TooLarge)
        } else {
            Ok(Layout { frames, total, ..Layout::default() })
        }
    }

    /// Fails if the pieces do not fill the frames exactly.
    pub(crate) fn check(&self, layout: &Layout) -> Result<(), BlockError> {
        let equal = self.frames.iter().map(|frame| frame.raw_len).eq(layout.frames.iter().copied());
        if equal { Ok(()) } else { Err(BlockError::Damaged) }
    }

    /// Returns the bytes of a piece.
    pub(crate) fn get(&self, piece: Piece) -> Result<&[u8], BlockError> {
        if piece.len == 0 {
            return Ok(&[]);
        }
        let frame = self.frames.get(piece.frame as usize).ok_or(BlockError::Damaged)?;
        let raw = match frame.raw.get() {
            Some(raw) => raw,
            None => {
                let stored = self.storage.read(frame.start..frame.start + frame.stored_len)?;
                if stored.len() != frame.stored_len {
                    return Err(BlockError::Unreadable);
                }
                let raw = expand(stored, frame.raw_len as usize, frame.checksum)?;
                frame.raw.get_or_init(|| raw)
            }
        };
        raw.get(piece.offset as usize..(piece.offset + piece.len) as usize).ok_or(BlockError::Damaged)
    }
}

/// Level 3 would make blocks of text only 1.4 % smaller, and blocks of JSON not at all (measured).
const ZSTD_LEVEL: i32 = 1;

const SHAPE_SIZES: Sizes = Sizes { own_frame_min: 4 << 10, pool_max: 64 << 10 };

/// The pools of tables are small, because most queries need only one column of a pool.
const TABLE_SIZES: Sizes = Sizes { own_frame_min: 1 << 10, pool_max: 8 << 10 };
