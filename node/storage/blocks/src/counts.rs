//! Value counts: how often each cell of a block has each value of a field. They exist for fields with few values, such as
//! status codes. A query that counts lines by one such field does not read the block. The caller divides the rows into cells.
//!
//! For each shape, the format has its kind, its skeleton and its columns. A column lists its values, each with pairs of a
//! gap to the next cell and a count. It is empty if it was not counted. All lists begin with their length in bytes.
//! A table has a list of paths instead of a skeleton (see [`table::counts`]).

use std::collections::BTreeMap;

use logmesh_base::rows::{KeptValue, Shorten, Template};
use logmesh_base::varint::{pairs, put_bytes, put_u64, take_bytes, take_u64};

use crate::block::Block;
use crate::codes::Coded;
use crate::column::{Column, Kind, Shape};
use crate::error::BlockError;
use crate::excerpt::{has_hidden_fields, template};
use crate::members::{Members, members};
use crate::rows::RowSet;
use crate::table;

/// Reads the value counts of blocks for one query.
pub struct CountReader<'a> {
    shorten: &'a dyn Shorten,
    /// The form of the excerpts by kind and skeleton. Most blocks have the same shapes.
    templates: BTreeMap<Vec<u8>, Option<Template>>,
    excerpt: Vec<u8>,
    counts: Vec<CellCount>,
}

/// A number of rows in one cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CellCount {
    /// The number of the cell. The reader does not check it.
    pub cell: usize,
    /// The number of rows.
    pub count: u32,
}

/// The counts of one value of a column.
#[derive(Clone, Copy)]
pub struct CountedValue<'a> {
    /// The stored form of the shape or the table. Equal ones have the same columns.
    pub shape: &'a [u8],
    /// The index of the column.
    pub column: u32,
    /// The stored form of the value.
    pub value: &'a [u8],
    /// The input of [`decode_counts`].
    pub counts: &'a [u8],
}

impl<'a> CountReader<'a> {
    /// Returns a reader for a query that needs the excerpts of `shorten`.
    pub fn new(shorten: &'a dyn Shorten) -> Self {
        Self { shorten, templates: BTreeMap::new(), excerpt: Vec::new(), counts: Vec::new() }
    }

    /// Passes excerpts and their counts to `visit`. `bytes` is a result of [`Block::value_counts`]. Leaves out the rows whose
    /// excerpts it cannot determine, so the caller must compare the sums with the sizes of the cells.
    pub fn read(&mut self, mut bytes: &[u8], mut visit: impl FnMut(&[u8], &[CellCount])) -> Result<(), BlockError> {
        while !bytes.is_empty() {
            let (shape, columns) = (take_bytes(&mut bytes)?, take_bytes(&mut bytes)?);
            if !self.templates.contains_key(shape) {
                self.templates.insert(shape.to_vec(), self.template(shape)?);
            }
            let Some(template) = &self.templates[shape] else { continue };
            let mut values = needed_column(columns, template)?;
            while !values.is_empty() {
                let value = take_bytes(&mut values)?;
                self.excerpt.clear();
                let parts = match (table::counts::syntax(shape), template.values.first()) {
                    (Some(syntax), _) if value.is_empty() => [table::counts::empty_excerpt(syntax), &[], &[]],
                    (_, Some(kept)) => [&kept.before, value, &template.end],
                    (_, None) => [&template.end[..], &[], &[]],
                };
                parts.iter().for_each(|part| self.excerpt.extend_from_slice(part));
                decode_counts(take_bytes(&mut values)?, &mut self.counts)?;
                // A value in single quotes can continue in other columns.
                if !(self.shorten.reads_text() && matches!(value, [b'\'', ..] | [b'=', b'\'', ..])) {
                    visit(&self.excerpt, &self.counts);
                }
            }
        }
        Ok(())
    }

    /// Returns the form of a shape's excerpts, if the counts of one column determine them.
    fn template(&self, shape: &[u8]) -> Result<Option<Template>, BlockError> {
        if let Some(syntax) = table::counts::syntax(shape) {
            return table::counts::template(syntax, shape, self.shorten);
        }
        let (kind, skeleton) = shape.split_first().ok_or(BlockError::Damaged)?;
        let kind = Kind::decode(*kind)?;
        if kind == Kind::Whole {
            let line = KeptValue { before: Vec::new(), value: 0, is_quoted: false, needed: None };
            return Ok(Some(Template { values: vec![line], end: Vec::new() }));
        }
        let is_simple = |template: &Template| match &template.values[..] {
            [kept] => kept.needed.as_ref().is_none_or(|need| need.sample.is_none()),
            values => values.is_empty(),
        };
        let template = template(kind, skeleton, self.shorten).filter(is_simple);
        Ok(template.filter(|_| !has_hidden_fields(kind, self.shorten)))
    }
}

/// Returns the column of the template's value. If the template keeps no value, returns the first counted column.
fn needed_column<'b>(mut columns: &'b [u8], template: &Template) -> Result<&'b [u8], BlockError> {
    let mut at = 0;
    while !columns.is_empty() {
        let column = take_bytes(&mut columns)?;
        if template.values.first().map_or(!column.is_empty(), |kept| kept.value == at) {
            return Ok(column);
        }
        at += 1;
    }
    Ok(&[])
}

/// Returns the parts of a result of [`Block::value_counts`].
pub fn split_values(mut bytes: &[u8]) -> Result<Vec<CountedValue<'_>>, BlockError> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let (shape, mut columns, mut column) = (take_bytes(&mut bytes)?, take_bytes(&mut bytes)?, 0);
        while !columns.is_empty() {
            all.extend(pairs(take_bytes(&mut columns)?).map(|(value, counts)| CountedValue {
                shape,
                column,
                value,
                counts,
            }));
            column += 1;
        }
    }
    Ok(all)
}

/// Inverts [`split_values`]. The values of a shape must be neighbours, in the order of their columns.
pub fn join_values(all: &[CountedValue<'_>]) -> Vec<u8> {
    let mut out = Vec::new();
    for of_shape in all.chunk_by(|one, other| one.shape == other.shape) {
        let mut columns = vec![Vec::new(); of_shape[of_shape.len() - 1].column as usize + 1];
        for CountedValue { column, value, counts, .. } in of_shape {
            [value, counts].iter().for_each(|part| put_bytes(&mut columns[*column as usize], part));
        }
        let mut joined = Vec::new();
        columns.iter().for_each(|column| put_bytes(&mut joined, column));
        [of_shape[0].shape, &joined].iter().for_each(|part| put_bytes(&mut out, part));
    }
    out
}

/// Replaces `out` by the stored form of counts whose cells ascend.
pub fn encode_counts(counts: impl IntoIterator<Item = CellCount>, out: &mut Vec<u8>) {
    let mut before = 0;
    out.clear();
    for CellCount { cell, count } in counts {
        put_u64(out, (cell - std::mem::replace(&mut before, cell)) as u64);
        put_u64(out, u64::from(count));
    }
}

/// Replaces `counts` by those that [`encode_counts`] has stored.
#[inline]
pub fn decode_counts(mut input: &[u8], counts: &mut Vec<CellCount>) -> Result<(), BlockError> {
    let take = |input: &mut &[u8]| u32::try_from(take_u64(input)?).map_err(|_| BlockError::Damaged);
    let mut cell = 0;
    counts.clear();
    while !input.is_empty() {
        cell += take(&mut input)? as usize;
        counts.push(CellCount { cell, count: take(&mut input)? });
    }
    Ok(())
}

impl Block<'_> {
    /// Returns the value counts of the selected rows, given the cell of each. They are empty if they would be too large to save
    /// time.
    pub fn value_counts(&self, rows: &RowSet, cells: &[u32]) -> Result<Vec<u8>, BlockError> {
        let (shapes, mut out) = (&self.directory.lines.shapes, Vec::new());
        let has_fields = |shape: &Shape| matches!(shape.kind, Kind::Json | Kind::Logfmt) || shape.table().is_some();
        if !shapes.iter().any(has_fields) || cells.iter().any(|cell| *cell >= CELLS_MAX) {
            return Ok(out);
        }
        let places = if shapes.len() > 1 { Some(self.places()?) } else { None };
        let bytes_max = BYTES_MAX.min(self.directory.text_len / TEXT_PER_BYTE_MIN);
        for (shape, members) in shapes.iter().zip(members(places, shapes.len(), rows)) {
            let cells = &Vec::from_iter((0..members.rows.len(shape.row_count)).map(|at| cells[members.place(at)]));
            if let Some(table) = shape.table() {
                let Some(parts) = table.value_counts(&self.frames, &members.rows, cells, bytes_max - out.len())? else {
                    return Ok(Vec::new());
                };
                parts.iter().for_each(|part| put_bytes(&mut out, part));
                continue;
            }
            // Lines with rare structures are stored whole. Without them, the counts of most real logs would be incomplete.
            if has_fields(shape) || shape.kind == Kind::Whole {
                put_bytes(&mut out, &[&[shape.kind as u8], &shape.skeleton[..]].concat());
                put_bytes(&mut out, &self.count_columns(shape, &members, cells)?);
            }
            if out.len() > bytes_max {
                return Ok(Vec::new());
            }
        }
        Ok(out)
    }

    /// Returns the counts of a shape's columns. Stops when they exceed [`BYTES_MAX`].
    fn count_columns(&self, shape: &Shape, members: &Members, cells: &[u32]) -> Result<Vec<u8>, BlockError> {
        let values_max = if shape.kind == Kind::Whole { VALUES_MAX } else { values_max(shape.row_count) };
        let mut out = Vec::new();
        for column in &shape.columns {
            let is_candidate = shape.row_count <= SHORT_ROWS_MAX || column.has_few_values();
            let code = || column.code(&self.frames, (&members.rows, shape.row_count));
            let coded = is_candidate.then(code).transpose()?.filter(|coded| coded.len() <= values_max);
            put_bytes(&mut out, &coded.and_then(|coded| count_values(&coded, cells)).unwrap_or_default());
            if out.len() > BYTES_MAX {
                break;
            }
        }
        Ok(out)
    }
}

impl Column {
    /// Whether the form of the column suggests few distinct values.
    pub(crate) fn has_few_values(&self) -> bool {
        match self {
            Self::Constant(_) | Self::Dictionary { .. } => true,
            Self::Number { numbers, .. } => numbers.range < NUMBER_RANGE_END,
            Self::Indexed { count, .. } => *count <= VALUES_MAX,
            Self::Split(split) => {
                let has_few = |shape: &Shape| shape.row_count <= SHORT_ROWS_MAX || shape.columns[0].has_few_values();
                split.shapes.len() > 1 && split.has_whole_values() && split.shapes.iter().all(has_few)
            }
            Self::Hexadecimal { .. } | Self::Strings(_) | Self::Table(_) => false,
        }
    }
}

/// Returns the maximum distinct values of a counted column with this number of values.
pub(crate) fn values_max(count: usize) -> usize {
    (count / 2).clamp(FEW_VALUES, VALUES_MAX)
}

/// Returns the counts of a column whose rows are in these cells, or `None` if they are too large.
pub(crate) fn count_values(coded: &Coded, cells: &[u32]) -> Option<Vec<u8>> {
    let width = cells.iter().max().map_or(1, |last| *last as usize + 1);
    let mut counts = vec![0_u32; coded.len() * width];
    match &coded.of {
        Some(codes) => {
            codes.iter().zip(cells).for_each(|(code, cell)| counts[*code as usize * width + *cell as usize] += 1)
        }
        None => cells.iter().for_each(|cell| counts[*cell as usize] += 1),
    }
    let (mut out, mut list) = (Vec::new(), Vec::new());
    for (code, counts) in (0..).zip(counts.chunks(width)) {
        let counts = counts.iter().enumerate().map(|(cell, count)| CellCount { cell, count: *count });
        encode_counts(counts.filter(|it| it.count > 0), &mut list);
        put_bytes(&mut out, coded.value(code));
        put_bytes(&mut out, &list);
    }
    (out.len() <= COLUMN_BYTES_MAX).then_some(out)
}

/// Maximum size of a block's counts. Reading more would take about as long as reading a column.
const BYTES_MAX: usize = 24 << 10;
/// Minimum bytes of lines for each byte of counts, so that small blocks grow little. A guess.
const TEXT_PER_BYTE_MIN: usize = 32;
/// Maximum size of a column's counts, so that one field does not displace the others.
const COLUMN_BYTES_MAX: usize = 6 << 10;
/// Maximum distinct values of a counted column.
pub(crate) const VALUES_MAX: usize = 128;
/// A column with more distinct values is counted only if they repeat. This leaves out ids and times.
const FEW_VALUES: usize = 7;
/// Maximum cells of a counted block. Each value needs a counter for each.
const CELLS_MAX: u32 = 1 << 13;
/// Maximum rows of a column that is examined regardless of its form. Short columns often have no dictionary.
pub(crate) const SHORT_ROWS_MAX: usize = 320;
/// Exclusive limit for the range of a counted column of numbers. Enough for HTTP status codes.
const NUMBER_RANGE_END: u64 = 600;
