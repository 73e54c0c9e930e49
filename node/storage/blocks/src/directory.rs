//! Decodes the directory of a block. It lists the columns in the order in which their pieces were written.
//!
//! Nothing in it is trusted: lengths are compared with the input and the limits before memory is allocated.

use logmesh_base::rows::Syntax;
use logmesh_base::varint::{take_bytes, take_i64, take_u64};

use crate::column::{Column, Format, Kind, Numbers, Shape, Shapes, Strings, bytes_of};
use crate::error::BlockError;
use crate::forms::LEVELS;
use crate::frames::{Class, Layout, Piece};
use crate::limits::{COLUMNS_MAX, ROWS_MAX, TEXT_BYTES_MAX};
use crate::metadata::StoredMetadata;
use crate::table::Table;
use crate::writer::{
    CONSTANT, CONSTANT_BYTES_MAX, DICTIONARY, INDEXED, LOWER_HEXADECIMAL, NUMBER, SPLIT, STRINGS, TABLE,
    UPPER_HEXADECIMAL, VARIED_NUMBER,
};

/// The columns of a block.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) text_len: usize,
    pub(crate) timestamps: Timestamps,
    pub(crate) metadata: StoredMetadata,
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
pub(crate) struct Reader<'a> {
    input: &'a [u8],
    layout: Layout,
    /// The stored places of the pieces, which a column of a table has instead of `layout`.
    places: Option<&'a [u8]>,
    columns_left: usize,
}

impl Directory {
    /// Decodes the directory of a block with this number of rows and streams. Adds its pieces to `layout`, and
    /// returns it.
    pub(crate) fn decode(
        (input, has_tables): (&[u8], bool),
        layout: Layout,
        rows: usize,
        streams: usize,
    ) -> Result<(Self, Layout), BlockError> {
        let mut reader = Reader { input, layout, places: None, columns_left: COLUMNS_MAX };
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
        let metadata = reader.metadata(rows, has_tables)?;
        let lengths = reader.numbers(rows)?;
        let lines = reader.shapes(rows, 1)?;
        if !reader.input.is_empty() {
            return Err(BlockError::Damaged);
        }
        Ok((Self { text_len, timestamps, metadata, lengths, lines }, reader.layout))
    }
}

impl<'a> Reader<'a> {
    /// Returns a reader for the description of a column of a table.
    pub(crate) fn of_field(mut input: &'a [u8]) -> Result<Self, BlockError> {
        let places = Some(take_bytes(&mut input)?);
        Ok(Self { input, layout: Layout::default(), places, columns_left: COLUMNS_MAX })
    }

    /// Takes the column with which the description of a field ends.
    pub(crate) fn last_column(mut self, rows: usize) -> Result<Column, BlockError> {
        let column = self.column(rows, LEVELS)?;
        if self.input.is_empty() && self.places == Some(&[]) { Ok(column) } else { Err(BlockError::Damaged) }
    }

    /// Returns the place of the next piece.
    pub(crate) fn place(&mut self, class: Class, len: usize) -> Result<Piece, BlockError> {
        match &mut self.places {
            Some(places) => Piece::take(places, len),
            None => self.layout.place(class, len),
        }
    }

    fn metadata(&mut self, rows: usize, has_tables: bool) -> Result<StoredMetadata, BlockError> {
        let description = if has_tables { take_bytes(&mut self.input)? } else { &[] };
        if !description.is_empty() {
            let table = Some(Table::decode(description, rows)?).filter(|table| table.syntax == Syntax::Metadata);
            return Ok(StoredMetadata::Table(Box::new(table.ok_or(BlockError::Damaged)?)));
        }
        let distinct = self.strings(rows)?;
        Ok(if distinct.count > 0 {
            StoredMetadata::List { distinct, at: self.numbers(rows)? }
        } else {
            StoredMetadata::None
        })
    }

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

    fn shapes(&mut self, row_count: usize, levels: u8) -> Result<Shapes, BlockError> {
        // Bounds the number of shapes: each has at least one row, and takes more than one byte of the directory.
        let count = self.length(row_count.min(self.input.len()).min(1 << 16))?;
        let mut shape_of = [Piece::default(); 2];
        for (piece, shift) in shape_of.iter_mut().zip([0, 8]) {
            if count.saturating_sub(1) >> shift > 0 {
                *piece = self.place(Class::High, row_count)?;
            }
        }
        let (mut shapes, mut rows_left) = (Vec::new(), row_count);
        for _ in 0..count {
            let shape = self.shape(rows_left, levels)?;
            rows_left -= shape.row_count;
            shapes.push(shape);
        }
        if rows_left == 0 { Ok(Shapes { shapes, shape_of, row_count }) } else { Err(BlockError::Damaged) }
    }

    fn shape(&mut self, rows_max: usize, levels: u8) -> Result<Shape, BlockError> {
        let row_count = self.length(rows_max)?;
        let kind = Kind::decode(self.byte()?)?;
        let skeleton = take_bytes(&mut self.input)?.to_vec();
        let holes = memchr::memchr_iter(0, &skeleton).count();
        self.columns_left = self.columns_left.checked_sub(holes + 1).ok_or(BlockError::TooLarge)?;
        if row_count == 0 || kind == Kind::Whole && skeleton != [0] {
            return Err(BlockError::Damaged);
        }
        if kind == Kind::Whole
            && levels == 1
            && self.places.is_none()
            && let [TABLE, rest @ ..] = self.input
        {
            self.input = rest;
            let table = Table::decode(take_bytes(&mut self.input)?, row_count)?;
            let table =
                Some(Box::new(table)).filter(|table| table.syntax != Syntax::Metadata).ok_or(BlockError::Damaged)?;
            return Ok(Shape { kind, skeleton, columns: vec![Column::Table(table)], row_count });
        }
        let mut columns = Vec::with_capacity(holes);
        for _ in 0..holes {
            columns.push(self.column(row_count, levels)?);
        }
        Ok(Shape { kind, skeleton, columns, row_count })
    }

    /// Takes a column. It may have `levels` levels of other columns within it.
    fn column(&mut self, rows: usize, levels: u8) -> Result<Column, BlockError> {
        Ok(match self.byte()? {
            CONSTANT => Column::Constant(take_bytes(&mut self.input)?.to_vec()),
            NUMBER => Column::Number { format: self.format()?, numbers: self.numbers(rows)?, decimals: None },
            VARIED_NUMBER => Column::Number {
                format: self.format()?,
                numbers: self.numbers(rows)?,
                decimals: Some(self.place(Class::High, rows)?),
            },
            tag @ (LOWER_HEXADECIMAL | UPPER_HEXADECIMAL) => {
                let digits = self.length(CONSTANT_BYTES_MAX)?;
                let packed = self.place(Class::Low, rows * digits.div_ceil(2))?;
                Column::Hexadecimal { digits, upper: tag == UPPER_HEXADECIMAL, packed }
            }
            DICTIONARY => Column::Dictionary { indexes: self.place(Class::High, rows)?, values: self.strings(256)? },
            STRINGS => Column::Strings(self.strings(rows).and_then(|strings| strings.with_count(rows))?),
            SPLIT if levels > 0 => Column::Split(Box::new(self.shapes(rows, levels - 1)?)),
            INDEXED if levels > 0 => {
                let count = Some(self.length(rows)?).filter(|count| *count > 0).ok_or(BlockError::Damaged)?;
                Column::Indexed {
                    indexes: self.numbers(rows)?,
                    count,
                    values: Box::new(self.column(count, levels - 1)?),
                }
            }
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

    /// Takes the description of `count` integers.
    pub(crate) fn numbers(&mut self, count: usize) -> Result<Numbers, BlockError> {
        let (minimum, range) = (take_i64(&mut self.input)?, take_u64(&mut self.input)?);
        let (mut high, mut low) = (Piece::default(), Piece::default());
        if let Some(others) = bytes_of(range).checked_sub(1) {
            high = self.place(Class::High, count)?;
            low = self.place(Class::Low, count * others)?;
        }
        Ok(Numbers { minimum, range, high, low, count })
    }

    fn strings(&mut self, count_max: usize) -> Result<Strings, BlockError> {
        let count = self.length(count_max)?;
        let (longest, total) = (self.length(TEXT_BYTES_MAX)?, self.length(TEXT_BYTES_MAX)?);
        let mut lengths = [Piece::default(); 4];
        for piece in lengths.iter_mut().take(bytes_of(longest as u64)) {
            *piece = self.place(Class::Lengths, count)?;
        }
        let text = self.place(Class::Text, total)?;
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
