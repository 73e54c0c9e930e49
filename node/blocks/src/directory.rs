//! Decodes the directory of a block. It lists the columns in the order in which their pieces were written.
//!
//! Nothing in it is trusted: lengths are compared with the input and the limits before memory is allocated.

use logmesh_protocol::varint::{take_bytes, take_i64, take_u64};

use crate::column::{Column, Format, Kind, Numbers, Shape, Shapes, Strings, bytes_of};
use crate::error::BlockError;
use crate::frames::{Class, Layout, Piece};
use crate::limits::{COLUMNS_MAX, ROWS_MAX, TEXT_BYTES_MAX};
use crate::writer::{
    CONSTANT, CONSTANT_BYTES_MAX, DICTIONARY, LOWER_HEXADECIMAL, NUMBER, SPLIT, STRINGS, UPPER_HEXADECIMAL,
    VARIED_NUMBER,
};

/// The columns of a block.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) text_len: usize,
    pub(crate) timestamps: Timestamps,
    pub(crate) metadata: Strings,
    /// For each row, the index of its metadata in `metadata`. `None` if no row has metadata.
    pub(crate) metadata_at: Option<Numbers>,
    /// The length of each line, for queries that count bytes and do not read the text.
    pub(crate) lengths: Numbers,
    pub(crate) lines: Shapes,
}

/// The columns of the timestamps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timestamps {
    pub(crate) unit: i64,
    /// The first time of each stream.
    pub(crate) firsts: Numbers,
    /// For each row, the time since the previous row. 0 for the first row of a stream.
    pub(crate) differences: Numbers,
}

/// Takes descriptions of columns from the front of a directory, and assigns their pieces to frames.
struct Reader<'a> {
    input: &'a [u8],
    layout: Layout,
    columns_left: usize,
}

impl Directory {
    /// Decodes the directory of a block with this number of rows and streams. Also returns the layout that the block's
    /// frames must have.
    pub(crate) fn decode(input: &[u8], rows: usize, streams: usize) -> Result<(Self, Layout), BlockError> {
        let mut reader = Reader { input, layout: Layout::default(), columns_left: COLUMNS_MAX };
        if reader.length(ROWS_MAX)? != rows {
            return Err(BlockError::Damaged);
        }
        let text_len = reader.length(TEXT_BYTES_MAX)?;
        let exponent = reader.byte()?;
        if exponent > 9 {
            return Err(BlockError::Damaged);
        }
        let unit = 10i64.pow(u32::from(exponent));
        let timestamps = Timestamps { unit, firsts: reader.numbers(streams)?, differences: reader.numbers(rows)? };
        let metadata = reader.strings(rows)?;
        let metadata_at = if metadata.count > 0 { Some(reader.numbers(rows)?) } else { None };
        let lengths = reader.numbers(rows)?;
        let lines = reader.shapes(rows, true)?;
        if !reader.input.is_empty() {
            return Err(BlockError::Damaged);
        }
        Ok((Self { text_len, timestamps, metadata, metadata_at, lengths, lines }, reader.layout))
    }
}

impl Reader<'_> {
    fn byte(&mut self) -> Result<u8, BlockError> {
        let (byte, rest) = self.input.split_first().ok_or(BlockError::Damaged)?;
        self.input = rest;
        Ok(*byte)
    }

    /// Takes a length or a count of at most `max`.
    fn length(&mut self, max: usize) -> Result<usize, BlockError> {
        let length = take_u64(&mut self.input)?;
        if length > max as u64 { Err(BlockError::TooLarge) } else { Ok(length as usize) }
    }

    fn shapes(&mut self, row_count: usize, splits: bool) -> Result<Shapes, BlockError> {
        // Bounds the number of shapes: each has at least one row, and takes more than one byte of the directory.
        let count = self.length(row_count.min(self.input.len()).min(1 << 16))?;
        let mut shape_of = [Piece::default(); 2];
        for (piece, shift) in shape_of.iter_mut().zip([0, 8]) {
            if count.saturating_sub(1) >> shift > 0 {
                *piece = self.layout.place(Class::High, row_count)?;
            }
        }
        let (mut shapes, mut rows_left) = (Vec::new(), row_count);
        for _ in 0..count {
            let shape = self.shape(rows_left, splits)?;
            rows_left -= shape.row_count;
            shapes.push(shape);
        }
        if rows_left == 0 { Ok(Shapes { shapes, shape_of, row_count }) } else { Err(BlockError::Damaged) }
    }

    fn shape(&mut self, rows_max: usize, splits: bool) -> Result<Shape, BlockError> {
        let row_count = self.length(rows_max)?;
        let kind = Kind::decode(self.byte()?)?;
        let skeleton = take_bytes(&mut self.input)?.to_vec();
        let holes = memchr::memchr_iter(0, &skeleton).count();
        self.columns_left = self.columns_left.checked_sub(holes + 1).ok_or(BlockError::TooLarge)?;
        if row_count == 0 || kind == Kind::Whole && skeleton != [0] {
            return Err(BlockError::Damaged);
        }
        let mut columns = Vec::with_capacity(holes);
        for _ in 0..holes {
            columns.push(self.column(row_count, splits)?);
        }
        Ok(Shape { kind, skeleton, columns, row_count })
    }

    /// Takes a column. `splits` is false for the columns within a split column, which cannot be split again.
    fn column(&mut self, rows: usize, splits: bool) -> Result<Column, BlockError> {
        Ok(match self.byte()? {
            CONSTANT => Column::Constant(take_bytes(&mut self.input)?.to_vec()),
            NUMBER => Column::Number { format: self.format()?, numbers: self.numbers(rows)?, decimals: None },
            VARIED_NUMBER => Column::Number {
                format: self.format()?,
                numbers: self.numbers(rows)?,
                decimals: Some(self.layout.place(Class::High, rows)?),
            },
            tag @ (LOWER_HEXADECIMAL | UPPER_HEXADECIMAL) => {
                let digits = self.length(CONSTANT_BYTES_MAX)?;
                let packed = self.layout.place(Class::Low, rows * digits.div_ceil(2))?;
                Column::Hexadecimal { digits, upper: tag == UPPER_HEXADECIMAL, packed }
            }
            DICTIONARY => {
                Column::Dictionary { indexes: self.layout.place(Class::High, rows)?, values: self.strings(256)? }
            }
            STRINGS => Column::Strings(self.strings(rows).and_then(|strings| strings.with_count(rows))?),
            SPLIT if splits => Column::Split(Box::new(self.shapes(rows, false)?)),
            _ => return Err(BlockError::Damaged),
        })
    }

    fn format(&mut self) -> Result<Format, BlockError> {
        let (prefix, suffix) = (take_bytes(&mut self.input)?.to_vec(), take_bytes(&mut self.input)?.to_vec());
        let (digits, decimals) = (self.byte()?, self.byte()?);
        if digits > 19 || decimals > 18 {
            return Err(BlockError::Damaged);
        }
        Ok(Format { prefix, suffix, digits, decimals })
    }

    fn numbers(&mut self, count: usize) -> Result<Numbers, BlockError> {
        let (minimum, range) = (take_i64(&mut self.input)?, take_u64(&mut self.input)?);
        let (mut high, mut low) = (Piece::default(), Piece::default());
        if let Some(others) = bytes_of(range).checked_sub(1) {
            high = self.layout.place(Class::High, count)?;
            low = self.layout.place(Class::Low, count * others)?;
        }
        Ok(Numbers { minimum, range, high, low, count })
    }

    fn strings(&mut self, count_max: usize) -> Result<Strings, BlockError> {
        let count = self.length(count_max)?;
        let (longest, total) = (self.length(TEXT_BYTES_MAX)?, self.length(TEXT_BYTES_MAX)?);
        let mut lengths = [Piece::default(); 4];
        for piece in lengths.iter_mut().take(bytes_of(longest as u64)) {
            *piece = self.layout.place(Class::Lengths, count)?;
        }
        let text = self.layout.place(Class::Text, total)?;
        let (groups, rest) = self.input.split_first_chunk().ok_or(BlockError::Damaged)?;
        self.input = rest;
        Ok(Strings { count, longest, groups: u32::from_le_bytes(*groups), lengths, text })
    }
}

impl Strings {
    fn with_count(self, count: usize) -> Result<Self, BlockError> {
        if self.count == count { Ok(self) } else { Err(BlockError::Damaged) }
    }
}
