//! Turns a stripe into rows again.

use super::{ATTRIBUTES_LEAF, BODY_LEAF, CHOSEN_LEAF, Content, Leaf, STANDARD_LEAF, Stripe, numbered};
use crate::ExportError;
use crate::encoding::{Bits, take_deltas, take_plain};
use crate::page::{Cell, Head, Items, take_array};
use crate::schema::{Kind, Schema, Value};

/// Reads a leaf from its start to its end.
struct Cursor<'a> {
    repeated: Bits,
    /// `None` if every row has a value.
    defined: Option<Bits>,
    /// The next level.
    at: usize,
    values: std::vec::IntoIter<Value<'a>>,
}

/// The levels that a leaf has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Levels {
    Required,
    Optional,
    Map,
}

impl Stripe<'_> {
    /// Returns the rows as the items of a page, without their labels.
    pub(crate) fn rows(&self, schema: &Schema) -> Result<Vec<u8>, ExportError> {
        let leaves = self.leaves(schema)?;
        let pages = leaves.iter().map(expand).collect::<Result<Vec<_>, _>>()?;
        let cursor = |at: usize, levels, kind| Cursor::new(&leaves[at], &pages[at], levels, kind);
        let (mut times, mut accepted) =
            (cursor(1, Levels::Required, Kind::Int)?, cursor(2, Levels::Optional, Kind::Int)?);
        let mut bodies = cursor(BODY_LEAF, Levels::Required, Kind::String)?;
        let mut names = cursor(ATTRIBUTES_LEAF, Levels::Map, Kind::String)?;
        let mut values = cursor(ATTRIBUTES_LEAF + 1, Levels::Map, Kind::String)?;
        let mut fields = Vec::new();
        for (column, at) in (STANDARD_LEAF..BODY_LEAF).chain(CHOSEN_LEAF..leaves.len()).enumerate() {
            if leaves[at].values > 0 {
                fields.push((column, cursor(at, Levels::Optional, schema.columns[column].kind)?));
            }
        }
        let (mut items, mut misfits) = (Items::with_capacity(self.summary.bytes), self.misfits().peekable());
        for (row, key) in self.keys.as_chunks().0.as_chunks().0.iter().enumerate() {
            let (Some(Value::Int(time)), Some(Value::Text(body))) = (times.next(), bodies.next()) else {
                return Err(ExportError::Malformed);
            };
            let accepted = if let Some(Value::Int(time)) = accepted.next() { time } else { Head::UNKNOWN };
            items.begin_row(Head { time, key: key.map(u64::from_le_bytes), accepted }, body);
            for (column, cursor) in &mut fields {
                cursor.next().into_iter().for_each(|value| items.cell(Cell::Field(*column, value)));
            }
            while let (Some(Value::Text(name)), Some(Value::Text(value))) = (names.next(), values.next()) {
                items.cell(Cell::Attribute(name, value));
                if !names.is_within_row() {
                    break;
                }
            }
            while let Some((_, column)) = misfits.next_if(|(other, _)| *other == row) {
                items.cell(Cell::Misfit(column));
            }
            items.end_row();
        }
        Ok(items.bytes)
    }
}

impl<'a> Cursor<'a> {
    /// `page` is the result of [`expand`].
    fn new(leaf: &Leaf<'a>, mut page: &'a [u8], levels: Levels, kind: Kind) -> Result<Self, ExportError> {
        let (input, count) = (&mut page, leaf.values);
        let mut take_if = |exists: bool| exists.then(|| Bits::take_levels(input, leaf.levels)).transpose();
        let (repeated, defined) = (take_if(levels == Levels::Map)?, take_if(levels != Levels::Required)?);
        let values = match leaf.content {
            Content::Numbered { texts, numbers, .. } => numbered(texts, numbers, count, Value::Text)?,
            Content::Compressed { is_delta: true, .. } => {
                take_deltas(input, count)?.into_iter().map(Value::Int).collect()
            }
            Content::Compressed { .. } => (0..count).map(|at| take_value(input, kind, at)).collect::<Result<_, _>>()?,
        };
        Ok(Self { repeated: repeated.unwrap_or_default(), defined, at: 0, values: values.into_iter() })
    }

    /// Returns the value of the next level, unless it is null.
    #[inline]
    fn next(&mut self) -> Option<Value<'a>> {
        self.at += 1;
        if self.defined.as_ref().is_none_or(|defined| defined.get(self.at - 1)) { self.values.next() } else { None }
    }

    /// Returns whether the next level belongs to the map of the last one.
    fn is_within_row(&self) -> bool {
        self.at < self.repeated.len && self.repeated.get(self.at)
    }
}

/// Takes the value with the index `at` in the plain encoding. Booleans are bits, and leave `input` as it is.
#[inline]
fn take_value<'a>(input: &mut &'a [u8], kind: Kind, at: usize) -> Result<Value<'a>, ExportError> {
    Ok(match kind {
        Kind::String => Value::Text(take_plain(input)?),
        Kind::Int => Value::Int(i64::from_le_bytes(take_array(input)?)),
        Kind::Float | Kind::Duration | Kind::Bytes => Value::Float(f64::from_le_bytes(take_array(input)?)),
        Kind::Boolean => Value::Boolean(input.get(at / 8).ok_or(ExportError::Malformed)? >> (at % 8) & 1 == 1),
    })
}

/// Returns the levels of a leaf, and its values unless they are numbered.
fn expand(leaf: &Leaf<'_>) -> Result<Vec<u8>, ExportError> {
    match leaf.content {
        Content::Numbered { levels, .. } => Ok(levels.to_vec()),
        Content::Compressed { bytes, raw_bytes, .. } => {
            zstd::bulk::decompress(bytes, raw_bytes).map_err(|_| ExportError::Malformed)
        }
    }
}
