//! The types of an opened block: shapes and their columns.
//!
//! A shape is the constant text that many lines share, with a hole for each part that varies. Its skeleton is this text
//! with a NUL for each hole. Column `n` has the values of hole `n` for all rows of the shape, in row order.

use crate::error::BlockError;
use crate::frames::Piece;
use crate::table::Table;

/// How a value was split into constant text and holes (variable parts).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The skeleton is one hole, which holds the whole value.
    Whole,
    /// Holes are the tokens with a digit.
    Text,
    /// One valid JSON object. Holes are the insides of strings (with their escapes), numbers, literals and whole
    /// arrays. Keys are part of the skeleton, and so are the braces of nested objects.
    Json,
    /// Nothing but `key=value` and `key="value"`. Holes are the values without their quotes.
    Logfmt,
    /// Text with quotes, such as an access log. Holes are the texts between two quotes, and the other tokens with a digit.
    /// As plain text, each combination of path, referrer and browser would need its own shape.
    Quoted,
    /// The value of a field. Holes are all tokens, with or without a digit.
    Tokens,
}

/// Values that were split into shapes.
#[derive(Debug)]
pub(crate) struct Shapes {
    /// The shapes, each of which has rows.
    pub(crate) shapes: Vec<Shape>,
    /// The index of each row's shape. The first piece has the low bytes of all indexes, the second has the high bytes.
    /// A piece is empty if all its bytes would be 0.
    pub(crate) shape_of: [Piece; 2],
    pub(crate) row_count: usize,
}

/// Constant text and the columns of its holes.
#[derive(Debug)]
pub(crate) struct Shape {
    pub(crate) kind: Kind,
    /// The constant text, with a NUL for each hole.
    pub(crate) skeleton: Vec<u8>,
    /// One column for each hole.
    pub(crate) columns: Vec<Column>,
    pub(crate) row_count: usize,
}

/// The values of one hole, which is a variable part of a shape. All variants except `Constant` have one value for each
/// row of the shape.
#[derive(Debug)]
pub(crate) enum Column {
    /// All values are equal.
    Constant(Vec<u8>),
    /// Each value is a number between a constant prefix and a constant suffix.
    Number {
        format: Format,
        numbers: Numbers,
        /// For each value, a byte with its number of digits after the decimal point. `None` if this number is
        /// [`Format::decimals`] for all values.
        decimals: Option<Piece>,
    },
    /// Hexadecimal digits in one case, all of the same length. Each value takes `digits.div_ceil(2)` bytes.
    Hexadecimal { digits: usize, upper: bool, packed: Piece },
    /// At most 256 distinct values. `indexes` has one byte for each row.
    Dictionary { indexes: Piece, values: Strings },
    /// Any bytes.
    Strings(Strings),
    /// The values of a hole in a JSON, logfmt or quoted shape. Each value was itself split into constant text and holes, in the
    /// same way as a line of plain text.
    ///
    /// Two shapes of [`Kind::Whole`] separate the numbers or ids of a field from its odd values.
    Split(Box<Shapes>),
    /// Any number of distinct values, which are the `count` values of another column. `indexes` has one for each row.
    Indexed { indexes: Numbers, count: usize, values: Box<Column> },
    /// Whole lines with fields. This is the only column of its shape.
    Table(Box<Table>),
}

/// How numbers are printed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Format {
    pub(crate) prefix: Vec<u8>,
    pub(crate) suffix: Vec<u8>,
    /// Minimum number of digits. Shorter numbers get leading zeros.
    pub(crate) digits: u8,
    /// Numbers are stored multiplied by `10^decimals`.
    pub(crate) decimals: u8,
}

/// Integers, stored as their difference from the minimum.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Numbers {
    pub(crate) minimum: i64,
    /// The maximum minus the minimum.
    pub(crate) range: u64,
    /// The highest byte of each number's difference from `minimum`. Empty if all numbers are equal.
    pub(crate) high: Piece,
    /// The other bytes of the differences: first the second-highest byte of each, then the third-highest, and so on.
    pub(crate) low: Piece,
    pub(crate) count: usize,
}

/// Strings of any bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Strings {
    pub(crate) count: usize,
    /// The length of the longest string.
    pub(crate) longest: usize,
    /// The groups of characters that occur (see [`crate::bytes::groups`]).
    pub(crate) groups: u32,
    /// The lengths of the strings. The first piece has the lowest byte of each length, the second piece the next byte,
    /// and so on. Pieces that even the longest string does not need are empty.
    pub(crate) lengths: [Piece; 4],
    pub(crate) text: Piece,
}

impl Kind {
    /// Returns the kind with this stored number.
    pub(crate) fn decode(byte: u8) -> Result<Self, BlockError> {
        let all = [Self::Whole, Self::Text, Self::Json, Self::Logfmt, Self::Quoted, Self::Tokens];
        all.get(usize::from(byte)).copied().ok_or(BlockError::Damaged)
    }
}

impl Shape {
    /// Returns the table that has the rows of this shape.
    pub(crate) fn table(&self) -> Option<&Table> {
        if let [Column::Table(table)] = &self.columns[..] { Some(table) } else { None }
    }
}

impl Numbers {
    /// Returns the number of bytes of each stored difference.
    pub(crate) fn width(&self) -> usize {
        bytes_of(self.range)
    }

    /// Returns the greatest number.
    pub(crate) fn maximum(&self) -> i64 {
        self.minimum.wrapping_add_unsigned(self.range)
    }
}

/// Returns the number of bytes that `value` needs. 0 needs none.
pub(crate) fn bytes_of(value: u64) -> usize {
    (u64::BITS - value.leading_zeros()).div_ceil(8) as usize
}
