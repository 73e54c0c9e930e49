//! Tables: the rows of a block that have fields in one syntax, with a column for each field.
//!
//! A field is a value at a path, written in a certain way. Its *lead* is the text from the start of its key to the start of
//! its value, such as `"level":"`. A key that occurs twice in an object, or with two types, has two fields. Each field has
//! the values of the rows in which it is present, so reading it does not depend on the other fields of these rows.
//!
//! Between a value and the next lead is a *joint*: closing braces, a comma and white space. A row is *regular* if its
//! fields are in the order of the table and its joints are the usual ones. The presence of the fields then determines
//! its text. The other rows have an entry in [`Table::orders`] or [`Table::joints`].

pub(crate) mod automaton;
pub(crate) mod counts;
mod encode;
mod index;
mod order;
pub(crate) mod presence;
pub(crate) mod print;
mod rest;
pub(crate) mod search;
pub(crate) mod select;
mod shorten;
#[cfg(test)]
pub(crate) mod tests;
mod tree;
pub(crate) mod walk;

use std::cell::OnceCell;

use logmesh_base::rows::Syntax;
use logmesh_base::varint::{take_bytes, take_u64};

use crate::bytes::{Span, append};
use crate::column::{Column, Kind, Shape};
use crate::directory::Reader;
use crate::error::BlockError;
use crate::frames::Frames;
use crate::limits::{DEPTH_MAX, LEAD_BYTES_MAX, NODES_MAX, TEXT_BYTES_MAX};
use crate::members::Members;
use crate::rows::RowSet;
use presence::Presence;

/// Rows with fields in one syntax.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) syntax: Syntax,
    pub(crate) row_count: usize,
    /// No row has more values.
    pub(crate) values_max: usize,
    /// The stored description. All spans are parts of it.
    description: Vec<u8>,
    /// The usual text before the first lead, between two members of an object, and after the last member.
    open: Span,
    comma: Span,
    close: Span,
    /// The objects, each after its parent. The first one stands for the row itself.
    pub(crate) objects: Vec<Object>,
    /// The fields in their usual order.
    pub(crate) fields: Vec<Field>,
    /// The order of the fields in rows that have another one (see [`order::put_order`]).
    pub(crate) orders: Cells,
    /// The unusual joints of a row. Each has the number of fields before it, and its text.
    pub(crate) joints: Cells,
    /// The rows in which an object has the key of another member of its parent. The values are empty.
    pub(crate) ambiguous: Cells,
    /// The result of [`Table::shape`].
    shape: OnceCell<Shape>,
}

/// A nested JSON object that is not empty.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Object {
    pub(crate) parent: usize,
    /// Ends after the opening brace and the white space that follows it.
    pub(crate) lead: Span,
    /// The number of objects around it, including the row itself.
    pub(crate) depth: usize,
}

/// The values at a path that are written in the same way.
#[derive(Debug)]
pub(crate) struct Field {
    pub(crate) parent: usize,
    pub(crate) lead: Span,
    pub(crate) form: Form,
    /// Whether a value has a space, and after it `=`. Such a value can look like logfmt.
    pub(crate) has_pairs: bool,
    pub(crate) cells: Cells,
}

/// How a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// A string. The lead ends with the opening quote, and the value lacks the closing one.
    Quoted,
    /// A number in JSON.
    Number,
    /// `true`, `false` or `null`.
    Literal,
    /// An array, or an empty object.
    Nested,
    /// A logfmt value without quotes. It may be empty.
    Word,
    /// A logfmt key without `=`. The value is empty.
    Key,
    /// A logfmt value without quotes that contains `=` or a quote. The stage `logfmt` skips or rejects the pair.
    Malformed,
    /// A value of metadata. Its length precedes it in the row.
    Prefixed,
    /// Consecutive members whose paths are too rare to have fields. The lead is empty, and the value is their text.
    Rest,
    /// An object with members. No field has this form.
    Object,
}

/// A column that has values for some rows of a table. Its description is decoded on first use, because most queries read
/// few columns of a wide table.
#[derive(Debug)]
pub(crate) struct Cells {
    /// The number of rows with a value.
    pub(crate) count: usize,
    description: Span,
    decoded: OnceCell<Box<(Presence, Column)>>,
}

impl Table {
    /// Decodes the description of a table with this number of rows.
    pub(crate) fn decode(description: &[u8], row_count: usize) -> Result<Self, BlockError> {
        let mut input = Input { rest: description, len: description.len(), row_count, cells: 0 };
        let syntax = *SYNTAXES.get(input.number(usize::MAX)?).ok_or(BlockError::Damaged)?;
        let values_max = input.number(TEXT_BYTES_MAX)?;
        let [open, comma, close] =
            [input.span(LEAD_BYTES_MAX)?, input.span(LEAD_BYTES_MAX)?, input.span(LEAD_BYTES_MAX)?];
        let mut objects = vec![Object::default()];
        for _ in 0..input.number(NODES_MAX)? {
            let parent = input.number(objects.len() - 1)?;
            let depth =
                Some(objects[parent].depth + 1).filter(|depth| *depth < DEPTH_MAX).ok_or(BlockError::TooLarge)?;
            objects.push(Object { parent, lead: input.span(LEAD_BYTES_MAX)?, depth });
        }
        let count = input.number(FIELDS_MAX.min(input.rest.len()))?;
        let mut fields = Vec::with_capacity(count);
        for _ in 0..count {
            let (parent, tag) = (input.number(objects.len() - 1)?, input.number(2 * FORMS.len() - 1)?);
            let (lead, cells) = (input.span(LEAD_BYTES_MAX)?, input.cells()?);
            fields.push(Field { parent, lead, form: FORMS[tag / 2], has_pairs: tag % 2 == 1, cells });
        }
        let (orders, joints, ambiguous) = (input.cells()?, input.cells()?, input.cells()?);
        if !input.rest.is_empty() || input.cells > TEXT_BYTES_MAX || fields.iter().any(|field| field.cells.count == 0) {
            return Err(BlockError::Damaged);
        }
        let (description, shape) = (description.to_vec(), OnceCell::new());
        Ok(Self {
            syntax,
            row_count,
            values_max,
            description,
            open,
            comma,
            close,
            objects,
            fields,
            orders,
            joints,
            ambiguous,
            shape,
        })
    }

    /// Returns a part of the description, such as a lead.
    #[inline]
    pub(crate) fn text(&self, span: Span) -> &[u8] {
        span.of(&self.description)
    }

    /// Returns the rows that have a value, and the values. There must be at least one.
    pub(crate) fn column<'t>(&self, cells: &'t Cells) -> Result<&'t (Presence, Column), BlockError> {
        match cells.decoded.get() {
            Some(decoded) => Ok(decoded),
            None => {
                let decoded = Box::new(self.decode_cells(cells)?);
                Ok(cells.decoded.get_or_init(|| decoded))
            }
        }
    }

    /// Like [`Table::column`], but returns a copy.
    pub(crate) fn decode_cells(&self, cells: &Cells) -> Result<(Presence, Column), BlockError> {
        let mut reader = Reader::of_field(self.text(cells.description))?;
        let presence = Presence::decode(&mut reader, cells.count, self.row_count)?;
        Ok((presence, reader.last_column(cells.count)?))
    }

    /// Returns which of the selected rows have a value, and the indexes of their values.
    pub(crate) fn members(&self, frames: &Frames<'_>, cells: &Cells, rows: &RowSet) -> Result<Members, BlockError> {
        if cells.count == 0 {
            return Ok(Members::some(Vec::new(), Vec::new(), rows.len(self.row_count)));
        }
        if cells.count == self.row_count {
            return Ok(Members::all(rows.clone()));
        }
        self.column(cells)?.0.members(frames, rows)
    }

    /// Returns the rows as a shape, if they differ only in their values.
    pub(crate) fn shape(&self) -> Result<Option<&Shape>, BlockError> {
        let is_dense = self.fields.iter().all(|field| field.cells.count == self.row_count);
        if !is_dense || self.orders.count > 0 || self.joints.count > 0 {
            return Ok(None);
        }
        if let Some(shape) = self.shape.get() {
            return Ok(Some(shape));
        }
        let (mut skeleton, mut columns, mut previous) = (Vec::new(), Vec::new(), None);
        for field in &self.fields {
            self.put_gap(previous.replace(field), Some(field), None, &mut skeleton);
            skeleton.push(0);
            skeleton.extend_from_slice(field.form.end());
            columns.push(self.decode_cells(&field.cells)?.1);
        }
        self.put_gap(previous, None, None, &mut skeleton);
        if memchr::memchr_iter(0, &skeleton).count() != columns.len() {
            return Err(BlockError::Damaged);
        }
        let kind = if self.syntax == Syntax::Json { Kind::Json } else { Kind::Logfmt };
        Ok(Some(self.shape.get_or_init(|| Shape { kind, skeleton, columns, row_count: self.row_count })))
    }

    /// Appends the text between two fields: the joint, the leads of the objects that begin, and the lead of `next`. `None`
    /// stands for the start of a row, its end, and the usual joint.
    pub(crate) fn put_gap(
        &self,
        previous: Option<&Field>,
        next: Option<&Field>,
        joint: Option<&[u8]>,
        out: &mut Vec<u8>,
    ) {
        let (from, to) = (previous.map_or(0, |field| field.parent), next.map_or(0, |field| field.parent));
        let common = self.common_object(from, to);
        match joint {
            Some(joint) => out.extend_from_slice(joint),
            None => {
                (self.objects[common].depth..self.objects[from].depth).for_each(|_| out.push(b'}'));
                match (previous, next) {
                    (Some(_), Some(_)) => self.put_text(self.comma, out),
                    (None, Some(_)) => self.put_text(self.open, out),
                    (Some(_), None) => self.put_text(self.close, out),
                    (None, None) => [self.open, self.close].into_iter().for_each(|span| self.put_text(span, out)),
                }
            }
        }
        if let Some(next) = next {
            self.put_leads(common, to, out);
            self.put_text(next.lead, out);
        }
    }

    /// Appends the leads of the objects that are within `outer`, up to and including `inner`.
    fn put_leads(&self, outer: usize, inner: usize, out: &mut Vec<u8>) {
        if inner != outer {
            self.put_leads(outer, self.objects[inner].parent, out);
            self.put_text(self.objects[inner].lead, out);
        }
    }

    #[inline(always)]
    fn put_text(&self, span: Span, out: &mut Vec<u8>) {
        append(out, &self.description, span.start as usize, span.len as usize);
    }

    /// Returns the innermost object that is, or contains, each of two objects.
    #[inline]
    pub(crate) fn common_object(&self, mut one: usize, mut other: usize) -> usize {
        while one != other {
            let later = if one > other { &mut one } else { &mut other };
            *later = self.objects[*later].parent;
        }
        one
    }

    /// Replaces `path` by the keys that lead to an object.
    pub(crate) fn path_of<'t>(&'t self, mut object: usize, path: &mut Vec<&'t [u8]>) {
        path.clear();
        while object != 0 {
            path.push(walk::key(self.syntax, self.text(self.objects[object].lead)));
            object = self.objects[object].parent;
        }
        path.reverse();
    }
}

impl Form {
    /// Returns the text that follows each value and belongs to the member.
    pub(crate) fn end(self) -> &'static [u8] {
        if self == Self::Quoted { b"\"" } else { b"" }
    }
}

/// The rest of a table's description.
struct Input<'a> {
    rest: &'a [u8],
    /// The length of the whole description.
    len: usize,
    row_count: usize,
    /// The number of values so far.
    cells: usize,
}

impl Input<'_> {
    fn number(&mut self, max: usize) -> Result<usize, BlockError> {
        usize::try_from(take_u64(&mut self.rest)?).ok().filter(|number| *number <= max).ok_or(BlockError::Damaged)
    }

    fn span(&mut self, len_max: usize) -> Result<Span, BlockError> {
        let len = take_bytes(&mut self.rest)?.len();
        let end = self.len - self.rest.len();
        if len <= len_max { Ok(Span::new(end - len, end)) } else { Err(BlockError::TooLarge) }
    }

    fn cells(&mut self) -> Result<Cells, BlockError> {
        let count = self.number(self.row_count)?;
        self.cells = self.cells.saturating_add(count);
        let description = if count > 0 { self.span(usize::MAX)? } else { Span::default() };
        Ok(Cells { count, description, decoded: OnceCell::new() })
    }
}

/// The syntaxes by their stored numbers.
pub(crate) const SYNTAXES: [Syntax; 3] = [Syntax::Json, Syntax::Logfmt, Syntax::Metadata];

/// The forms of fields by their stored numbers.
const FORMS: [Form; 9] = [
    Form::Quoted,
    Form::Number,
    Form::Literal,
    Form::Nested,
    Form::Word,
    Form::Key,
    Form::Malformed,
    Form::Prefixed,
    Form::Rest,
];

/// Maximum fields of a table. Each object may need a field of [`Form::Rest`] before each member and after the last one.
const FIELDS_MAX: usize = 3 * NODES_MAX + 1;
