//! Presents a column of JSON strings as the lines of a block, with their escapes decoded. Searches and parsers then treat
//! text that a shipper has wrapped like the same text outside.

use logmesh_base::reading::json_escape;
use logmesh_base::rows::{Detached, Excerpts, LineText, Shorten, Syntax, UNWRAPPED, Wrapped};

use crate::block::Block;
use crate::bytes::is_token;
use crate::codes::{Coded, Codes};
use crate::column::{Column, Format, Kind, Shape, Strings, bytes_of};
use crate::error::BlockError;
use crate::frames::Frames;
use crate::index::escapes::push_decoded;
use crate::limits::TEXT_BYTES_MAX;
use crate::members::{Members, members};
use crate::rows::RowSet;
use crate::table::Table;

/// The strings that some lines of a block wrap.
pub struct Unwrapped<'b, 'a> {
    /// Has a line for each value of the field, but neither times nor metadata.
    pub text: Block<'a>,
    /// The lines of `text` that belong to the selected rows.
    pub rows: RowSet,
    frames: &'b Frames<'a>,
    table: &'b Table,
    field: usize,
    table_rows: RowSet,
}

impl<'a> Block<'a> {
    /// Returns the strings that the selected lines wrap. Returns `None` unless they all are in one column with shapes, and
    /// for few rows, which are faster to rebuild.
    pub fn unwrapped(&self, rows: &RowSet, wrapped: &dyn Wrapped) -> Result<Option<Unwrapped<'_, 'a>>, BlockError> {
        let (shapes, count) = (&self.directory.lines.shapes, rows.len(self.row_count));
        let is_json = |shape: &Shape| shape.table().is_some_and(|table| table.syntax == Syntax::Json);
        let Some(at) = shapes.iter().position(is_json).filter(|_| count >= ROWS_MIN) else { return Ok(None) };
        let places = if shapes.len() > 1 { Some(self.places()?) } else { None };
        let (table, table_rows) = (shapes[at].table(), members(places, shapes.len(), rows).swap_remove(at).rows);
        let Some(table) = table.filter(|table| table_rows.len(table.row_count) == count) else { return Ok(None) };
        let Some((field, rows)) = table.source(&self.frames, &table_rows, wrapped)? else { return Ok(None) };
        let Column::Split(mut lines) = table.decode_cells(&table.fields[field].cells)?.1 else { return Ok(None) };
        if lines.has_whole_values() {
            return Ok(None);
        }
        let mut frames = self.frames.share();
        for shape in &mut lines.shapes {
            if !decode_skeleton(shape) {
                let strings = decode_values(shape, &self.frames, &mut frames)?;
                (shape.kind, shape.skeleton, shape.columns) = (Kind::Whole, vec![0], vec![Column::Strings(strings)]);
            }
        }
        let text = self.with_lines(*lines, frames);
        Ok(Some(Unwrapped { text, rows, frames: &self.frames, table, field, table_rows }))
    }
}

impl Unwrapped<'_, '_> {
    /// Returns the number of lines of [`Unwrapped::text`].
    pub fn row_count(&self) -> usize {
        self.text.row_count
    }

    /// Returns the excerpts of the selected lines. `passing` are those of [`Unwrapped::rows`] that have passed the tests.
    pub fn excerpts(
        &self,
        passing: &RowSet,
        (shorten, inner): (&dyn Shorten, LineText<'_>),
        detached: &mut Detached,
    ) -> Result<Excerpts, BlockError> {
        let outer = self.table.shorten(self.frames, &self.table_rows, shorten, Some(self.field))?;
        let mut all = Excerpts::default();
        outer.add_to(&Members::all(RowSet::All), &mut all, detached);
        let Excerpts { text, ends, at } = all;
        let mut parts = [Coded { of: (ends.len() > 1).then_some(at), text, ends }, self.inner(passing, inner)?];
        let Codes { of, distinct } = Codes::combine(&mut parts);
        let mut excerpts = Excerpts { at: of.unwrap_or_default(), ..Excerpts::default() };
        for codes in distinct {
            let texts = [parts[0].value(codes[0]), &[UNWRAPPED], parts[1].value(codes[1])];
            texts.iter().for_each(|text| excerpts.text.extend_from_slice(text));
            excerpts.ends.push(u32::try_from(excerpts.text.len()).map_err(|_| BlockError::OutOfMemory)?);
        }
        Ok(excerpts)
    }

    /// Returns the excerpts of the text. The last one is that of the lines which have failed a test.
    fn inner(&self, passing: &RowSet, inner: LineText<'_>) -> Result<Coded, BlockError> {
        let (row_count, count) = (self.row_count(), passing.len(self.row_count()));
        let Excerpts { mut text, mut ends, at } = match inner {
            _ if passing.is_empty() => Excerpts::default(),
            LineText::Lengths => Excerpts { text: Vec::new(), ends: vec![0], at: vec![0; count] },
            LineText::Excerpts(shorten) => self.text.excerpts(passing, shorten, &mut Detached::default())?,
            LineText::Lines | LineText::Picked(_) => {
                // The total length of the lines is unknown, so `RowSet::All` would fail its check.
                let lines = self.text.lines(&RowSet::Some(passing.iter(row_count).map(|row| row as u32).collect()))?;
                Excerpts { text: lines.text, ends: lines.ends, at: (0..count as u32).collect() }
            }
        };
        let mut of = vec![ends.len() as u32; row_count];
        passing.iter(row_count).zip(at).for_each(|(row, code)| of[row] = code);
        text.push(UNWRAPPED);
        ends.push(text.len() as u32);
        Ok(Coded { of: Some(self.rows.pick(&of, |code| code)), text, ends })
    }
}

/// Decodes the escapes in the constant text of a shape. Returns false and changes nothing if its values can have a part of an
/// escape, or if the holes would no longer be the tokens that its kind promises.
fn decode_skeleton(shape: &mut Shape) -> bool {
    if !matches!(shape.kind, Kind::Text | Kind::Tokens) {
        return false;
    }
    let (mut skeleton, mut rest, mut hole, mut heads) = (Vec::new(), &shape.skeleton[..], 0, Vec::new());
    while let Some(at) = memchr::memchr(b'\\', rest) {
        hole += memchr::memchr_iter(0, &rest[..at]).count();
        skeleton.extend_from_slice(&rest[..at]);
        // The letters of an escape can be the start of all tokens in a hole.
        let column = shape.columns.get_mut(hole).filter(|_| rest.get(at + 1) == Some(&0));
        let is_constant = matches!(column, Some(Column::Constant(_)));
        let with_head = column.and_then(head).map(|head| [b"\\", &head[..]].concat());
        let sequence = with_head.as_deref().unwrap_or(&rest[at..]);
        let is_separator = |letter: char| u8::try_from(letter).is_ok_and(|byte| byte != 0 && !is_token(byte));
        let Some((letter, len)) = json_escape(sequence).filter(|(letter, _)| is_separator(*letter)) else {
            return false;
        };
        skeleton.push(letter as u8);
        if with_head.is_none() {
            rest = &rest[at + len..];
            continue;
        }
        let token = &sequence[len..];
        let is_hole = !is_constant || token.iter().any(|byte| shape.kind == Kind::Tokens || byte.is_ascii_digit());
        skeleton.extend_from_slice(if is_hole { &[0] } else { token });
        heads.push((hole, is_hole.then(|| token.to_vec())));
        (hole, rest) = (hole + 1, &rest[at + 2..]);
    }
    skeleton.extend_from_slice(rest);
    shape.skeleton = skeleton;
    for (hole, token) in heads.into_iter().rev() {
        match token.zip(head(&mut shape.columns[hole])) {
            Some((token, head)) => *head = token,
            None => drop(shape.columns.remove(hole)),
        }
    }
    true
}

/// Returns the text with which all values of a column begin, if the column keeps it apart.
fn head(column: &mut Column) -> Option<&mut Vec<u8>> {
    if let Column::Constant(head) | Column::Number { format: Format { prefix: head, .. }, .. } = column {
        Some(head)
    } else {
        None
    }
}

/// Decodes each value of a shape, and adds the results to `added`.
fn decode_values(shape: &Shape, frames: &Frames<'_>, added: &mut Frames<'_>) -> Result<Strings, BlockError> {
    let (loaded, mut raw) = (shape.load(frames)?, Vec::new());
    let size = if let [Column::Strings(values)] = &shape.columns[..] { frames.get(values.text)?.len() } else { 0 };
    let (mut text, mut lengths) = (Vec::with_capacity(size), Vec::with_capacity(shape.row_count));
    for row in 0..shape.row_count {
        raw.clear();
        loaded.print(row, &mut raw);
        let start = text.len();
        push_decoded(&raw, &mut text);
        lengths.push(text.len() - start);
        if text.len() > TEXT_BYTES_MAX {
            return Err(BlockError::Damaged);
        }
    }
    let longest = lengths.iter().copied().max().unwrap_or(0);
    let mut strings = Strings { count: shape.row_count, longest, groups: u32::MAX, ..Strings::default() };
    for (byte, piece) in strings.lengths.iter_mut().enumerate().take(bytes_of(longest as u64)) {
        *piece = added.add(lengths.iter().map(|len| (len >> (8 * byte)) as u8).collect());
    }
    Ok(Strings { text: added.add(text), ..strings })
}

/// Minimum selected rows that are unwrapped. A guess.
const ROWS_MIN: usize = 32;
