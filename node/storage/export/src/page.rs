//! The encoding in which rows travel from the nodes to the command.
//!
//! A page is a sequence of items, and pages can be concatenated. An item begins with four bytes: four times its length, plus
//! its [`ItemKind`]. A row has its [`Head`], its line, and its cells. A cell begins with a tag: 0 for an attribute, or else 1 plus
//! [`CELL_KINDS`] times the index of its column, plus the kind of its value.

use logmesh_base::record::DETECTED_LEVEL;
pub(crate) use logmesh_base::varint::pairs;
use logmesh_base::varint::{put_bytes, put_i64, put_u64, take_bytes, take_i64, take_u64};

use crate::ExportError;
use crate::schema::Value;

/// The labels that fill the first three columns for fields. They are in no map unless they are labels of the stream.
pub const STANDARD_FIELDS: [&str; 3] = [DETECTED_LEVEL, "trace_id", "span_id"];

/// The part of a row by which it is sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Head {
    /// The timestamp in nanoseconds.
    pub time: i64,
    /// A hash that is the same for equal entries.
    pub key: [u64; 2],
    /// When the record was accepted in microseconds, or [`Head::UNKNOWN`].
    pub accepted: i64,
}

/// A decoded row.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a> {
    pub(crate) head: Head,
    pub(crate) labels: &'a [u8],
    pub(crate) body: &'a [u8],
    cells: &'a [u8],
}

/// A part of a row.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cell<'a> {
    /// A name and its value.
    Attribute(&'a [u8], &'a [u8]),
    /// The index of a column, and its value. Only the first one of a row counts.
    Field(usize, Value<'a>),
    /// The index of a column whose type a text does not have.
    Misfit(usize),
}

/// The content of an item.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ItemKind {
    Row,
    /// The labels of the following rows and stripes.
    Labels,
    Stripe,
}

/// Encodes items.
#[derive(Debug, Default)]
pub(crate) struct Items {
    pub(crate) bytes: Vec<u8>,
    /// The start of the last item.
    start: usize,
}

impl Items {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), start: 0 }
    }

    /// Adds an item with the bytes that `put` appends.
    pub(crate) fn add(&mut self, kind: ItemKind, put: impl FnOnce(&mut Vec<u8>)) {
        self.begin();
        put(&mut self.bytes);
        self.end(kind);
    }

    pub(crate) fn begin_row(&mut self, head: Head, body: &[u8]) {
        self.begin();
        let words = [head.time.cast_unsigned(), head.key[0], head.key[1], head.accepted.cast_unsigned()];
        self.bytes.extend_from_slice(words.map(u64::to_le_bytes).as_flattened());
        put_bytes(&mut self.bytes, body);
    }

    #[inline]
    pub(crate) fn cell(&mut self, cell: Cell<'_>) {
        let out = &mut self.bytes;
        let put_tag = |out: &mut Vec<u8>, column: usize, kind: u64| put_u64(out, 1 + CELL_KINDS * column as u64 + kind);
        match cell {
            Cell::Attribute(name, value) => {
                out.push(0);
                put_bytes(out, name);
                put_bytes(out, value);
            }
            Cell::Field(column, Value::Text(text)) => {
                put_tag(out, column, 0);
                put_bytes(out, text);
            }
            Cell::Field(column, Value::Int(number)) => {
                put_tag(out, column, 1);
                put_i64(out, number);
            }
            Cell::Field(column, Value::Float(number)) => {
                put_tag(out, column, 2);
                out.extend_from_slice(&number.to_le_bytes());
            }
            Cell::Field(column, Value::Boolean(value)) => put_tag(out, column, 3 + u64::from(value)),
            Cell::Misfit(column) => put_tag(out, column, 5),
        }
    }

    pub(crate) fn end_row(&mut self) {
        self.end(ItemKind::Row);
    }

    fn begin(&mut self) {
        self.start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; 4]);
    }

    fn end(&mut self, kind: ItemKind) {
        let header = 4 * (self.bytes.len() - self.start - 4) + kind as usize;
        let header = u32::try_from(header).expect("an item is far below 1 GiB");
        self.bytes[self.start..self.start + 4].copy_from_slice(&header.to_le_bytes());
    }
}

impl Head {
    /// The accepted time of a record that has none. It is later than all known times.
    pub const UNKNOWN: i64 = i64::MAX;
    const BYTES: usize = 32;

    /// Decodes the start of a row.
    #[inline]
    pub(crate) fn of(row: &[u8]) -> Result<Self, ExportError> {
        let Some(&[time, one, other, accepted]) = row.as_chunks().0.first_chunk() else {
            return Err(ExportError::Malformed);
        };
        let key = [one, other].map(u64::from_le_bytes);
        Ok(Self { time: i64::from_le_bytes(time), key, accepted: i64::from_le_bytes(accepted) })
    }

    pub(crate) fn accepted(&self) -> Option<i64> {
        Some(self.accepted).filter(|time| *time != Self::UNKNOWN)
    }

    /// Returns the share of the row in [`Digest::hash`](crate::Digest::hash).
    pub(crate) fn hash(&self) -> u64 {
        (self.key[0] ^ self.accepted.cast_unsigned()).wrapping_mul(self.key[1] | 1)
    }
}

impl<'a> Row<'a> {
    #[inline]
    pub(crate) fn decode(labels: &'a [u8], row: &'a [u8]) -> Result<Self, ExportError> {
        let (head, mut cells) = (Head::of(row)?, &row[Head::BYTES..]);
        Ok(Self { head, labels, body: take_bytes(&mut cells)?, cells })
    }

    /// Passes each cell to `visit`. Fails unless its column is one of the first `columns`.
    #[inline]
    pub(crate) fn cells(&self, columns: usize, mut visit: impl FnMut(Cell<'a>)) -> Result<(), ExportError> {
        let input = &mut { self.cells };
        while !input.is_empty() {
            let tag = take_u64(input)?.checked_sub(1);
            visit(match tag.map(|tag| ((tag / CELL_KINDS) as usize, tag % CELL_KINDS)) {
                None => Cell::Attribute(take_bytes(input)?, take_bytes(input)?),
                Some((column, _)) if column >= columns => return Err(ExportError::Malformed),
                Some((column, 0)) => Cell::Field(column, Value::Text(take_bytes(input)?)),
                Some((column, 1)) => Cell::Field(column, Value::Int(take_i64(input)?)),
                Some((column, 2)) => Cell::Field(column, Value::Float(f64::from_le_bytes(take_array(input)?))),
                Some((column, kind @ (3 | 4))) => Cell::Field(column, Value::Boolean(kind == 4)),
                Some((column, _)) => Cell::Misfit(column),
            });
        }
        Ok(())
    }
}

/// Takes the next item of a page.
#[inline]
pub(crate) fn take_item<'a>(page: &mut &'a [u8]) -> Result<(ItemKind, &'a [u8]), ExportError> {
    let header = u32::from_le_bytes(take_array(page)?) as usize;
    let kind = [ItemKind::Row, ItemKind::Labels, ItemKind::Stripe].get(header % 4).copied();
    kind.zip(page.split_off(..header / 4)).ok_or(ExportError::Malformed)
}

#[inline]
pub(crate) fn take_array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], ExportError> {
    let (bytes, rest) = input.split_first_chunk().ok_or(ExportError::Malformed)?;
    *input = rest;
    Ok(*bytes)
}

/// Returns the value of [`SERVICE_NAME`] in encoded labels.
pub(crate) fn service_of(labels: &[u8]) -> Option<&[u8]> {
    pairs(labels).find(|(name, _)| *name == SERVICE_NAME.as_bytes()).map(|(_, value)| value)
}

/// The label by which rows are sorted first.
pub(crate) const SERVICE_NAME: &str = "service_name";
/// A text, an integer, a float, false, true, and a misfit.
const CELL_KINDS: u64 = 6;
