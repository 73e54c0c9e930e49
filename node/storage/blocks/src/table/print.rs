//! Rebuilds the rows of a table from its columns.

use std::collections::BTreeSet;

use logmesh_base::varint::{put_u64, take_bytes, take_u64};

use super::order::apply_order;
use super::{Cells, Field, Form, Table};
use crate::bytes::{Span, WIDE, append};
use crate::error::BlockError;
use crate::frames::Frames;
use crate::limits::TEXT_BYTES_MAX;
use crate::load::Loaded;
use crate::members::Members;
use crate::rows::RowSet;

/// The decoded columns of some rows of a table.
pub(crate) struct LoadedTable<'b> {
    table: &'b Table,
    /// The fields that these rows have.
    fields: Vec<LoadedField<'b>>,
    /// The values of the rows, in the order in which they are printed.
    cells: Vec<Cell>,
    /// The cells of each row of the table. Empty for the rows that were not loaded.
    cells_of: Vec<Span>,
    /// The unusual joints of each row of the table, as parts of `text`. Empty if no row has any.
    joints_of: Vec<Span>,
    /// Constant text, followed by [`WIDE`] bytes of padding.
    text: Vec<u8>,
}

struct LoadedField<'b> {
    field: &'b Field,
    /// The usual text between another member of the same object and the value.
    gap: Span,
    /// The parent of the previous field of the table, and the usual text between a member of this object and the value.
    /// The first field has the text that begins a row.
    entry: (Option<usize>, Span),
    values: Loaded<'b>,
    is_omitted: bool,
}

#[derive(Clone, Copy, Default)]
struct Cell {
    /// The index in [`LoadedTable::fields`].
    field: u32,
    /// The index of the value in its column.
    index: u32,
}

/// The treatment of unneeded fields, which are never read. A list says for each field whether it is needed.
#[derive(Clone, Copy)]
pub(crate) enum Others<'a> {
    /// All fields are needed.
    None,
    /// Each of their values is printed as a NUL.
    Masked(&'a [bool]),
    /// They are not printed, and all joints are the usual ones.
    Omitted(&'a [bool]),
}

impl Others<'_> {
    fn is_needed(self, field: usize) -> bool {
        match self {
            Self::None => true,
            Self::Masked(is_needed) | Self::Omitted(is_needed) => is_needed[field],
        }
    }
}

impl Table {
    /// Decodes the columns in which the selected rows have values.
    pub(crate) fn load<'b>(
        &'b self,
        frames: &'b Frames<'_>,
        rows: &RowSet,
        others: Others<'_>,
    ) -> Result<LoadedTable<'b>, BlockError> {
        if let RowSet::Some(listed) = rows
            && !listed.is_sorted_by(|one, other| one < other)
        {
            return self.load(
                frames,
                &RowSet::Some(BTreeSet::from_iter(listed).into_iter().copied().collect()),
                others,
            );
        }
        let (mut fields, mut members, mut text) = (Vec::<LoadedField<'_>>::new(), Vec::new(), Vec::new());
        let omits = matches!(others, Others::Omitted(_));
        // An unusual order refers to all fields of its row.
        let needs_all = !omits || !self.members(frames, &self.orders, rows)?.rows.is_empty();
        for (at, field) in self.fields.iter().enumerate().filter(|(at, _)| needs_all || others.is_needed(*at)) {
            let present = self.members(frames, &field.cells, rows)?;
            if present.rows.is_empty() {
                continue;
            }
            let column = &self.column(&field.cells)?.1;
            let is_needed = others.is_needed(at);
            let values = if is_needed { column.load_rows(frames, &present.rows)? } else { Loaded::Constant(&[0]) };
            let previous = fields.last().map(|previous| previous.field);
            let [gap, entry] = [Some(field), previous].map(|previous| {
                let start = text.len();
                self.put_gap(previous, Some(field), None, &mut text);
                Span::new(start, text.len())
            });
            let entry = (previous.map(|previous| previous.parent), entry);
            fields.push(LoadedField { field, gap, entry, values, is_omitted: omits && !is_needed });
            members.push((present, field.cells.count));
        }
        let (mut cells, cells_of) = self.cells(rows, &members);
        let mut left = Vec::new();
        self.visit(frames, &self.orders, rows, &mut |row, order| {
            let Span { start, len } = cells_of[row];
            apply_order(order, &mut cells[start as usize..(start + len) as usize], &mut left)
        })?;
        let mut joints_of = Vec::new();
        self.visit(frames, &self.joints, if omits { &NO_ROWS } else { rows }, &mut |row, joints| {
            joints_of.resize(self.row_count, Span::default());
            joints_of[row] = Span::new(text.len(), text.len() + joints.len());
            text.extend_from_slice(joints);
            if text.len() > JOINT_BYTES_MAX { Err(BlockError::Damaged) } else { Ok(()) }
        })?;
        text.extend_from_slice(&[0; WIDE]);
        Ok(LoadedTable { table: self, fields, cells, cells_of, joints_of, text })
    }

    /// Returns the cells of the selected rows in the order of the fields, and the part of them that each row of the table
    /// has. `fields` has the members of each field, and the number of its values.
    fn cells(&self, rows: &RowSet, fields: &[(Members, usize)]) -> (Vec<Cell>, Vec<Span>) {
        let dense = fields.iter().filter(|(members, _)| members.places.is_none()).count();
        let mut next = vec![dense as u32; rows.len(self.row_count)];
        for places in fields.iter().filter_map(|(members, _)| members.places.as_ref()) {
            places.iter().for_each(|place| next[*place as usize] += 1);
        }
        let (mut cells_of, mut end) = (vec![Span::default(); self.row_count], 0);
        for (row, next) in rows.iter(self.row_count).zip(&mut next) {
            cells_of[row] = Span { start: end, len: *next };
            end += std::mem::replace(next, end);
        }
        let mut cells = vec![Cell::default(); end as usize];
        for (field, (members, count)) in (0..).zip(fields) {
            members.for_each(*count, |place, index| {
                cells[next[place] as usize] = Cell { field, index: index as u32 };
                next[place] += 1;
            });
        }
        (cells, cells_of)
    }

    /// Passes each selected row that has a value in a column to `visit`, with this value.
    pub(crate) fn visit(
        &self,
        frames: &Frames<'_>,
        cells: &Cells,
        rows: &RowSet,
        visit: &mut Visit<'_>,
    ) -> Result<(), BlockError> {
        let members = self.members(frames, cells, rows)?;
        if members.rows.is_empty() {
            return Ok(());
        }
        let (values, mut value) = (self.column(cells)?.1.load_rows(frames, &members.rows)?, Vec::new());
        for (at, index) in members.rows.iter(cells.count).enumerate() {
            value.clear();
            values.print(index, &mut value);
            visit(rows.row(members.place(at)) as usize, &value)?;
        }
        Ok(())
    }
}

/// Receives a row and its value.
pub(crate) type Visit<'a> = dyn FnMut(usize, &[u8]) -> Result<(), BlockError> + 'a;

impl LoadedTable<'_> {
    /// Appends a row. Stops early if `out` exceeds the maximum size of the lines of a block, which happens only if the block
    /// is malformed.
    #[inline(never)]
    pub(crate) fn print(&self, row: usize, out: &mut Vec<u8>) {
        let Span { start, len } = self.cells_of[row];
        let mut joints = self.joints_of.get(row).map_or(&[][..], |joints| joints.of(&self.text));
        let mut previous: Option<&Field> = None;
        for (place, cell) in self.cells[start as usize..(start + len) as usize].iter().enumerate() {
            let LoadedField { field, gap, entry, values, is_omitted: false } = &self.fields[cell.field as usize] else {
                continue;
            };
            let parent = previous.map(|previous| previous.parent);
            if joints.is_empty() && (parent == Some(field.parent) || parent == entry.0) {
                let gap = if parent == entry.0 { entry.1 } else { *gap };
                append(out, &self.text, gap.start as usize, gap.len as usize);
            } else {
                self.table.put_gap(previous, Some(field), take_joint(&mut joints, place), out);
            }
            let start = out.len();
            if field.form == Form::Prefixed {
                out.push(0);
            }
            values.print(cell.index as usize, out);
            if field.form == Form::Quoted {
                out.push(b'"');
            } else if field.form == Form::Prefixed {
                put_length(out, start);
            }
            if out.len() > TEXT_BYTES_MAX {
                return;
            }
            previous = Some(field);
        }
        self.table.put_gap(previous, None, take_joint(&mut joints, len as usize), out);
    }
}

/// Takes the first of a row's unusual joints, if it is the one after `place` fields.
#[inline]
fn take_joint<'a>(joints: &mut &'a [u8], place: usize) -> Option<&'a [u8]> {
    let mut rest = *joints;
    if rest.is_empty() || take_u64(&mut rest) != Ok(place as u64) {
        return None;
    }
    let joint = take_bytes(&mut rest).ok()?;
    *joints = rest;
    Some(joint)
}

/// Replaces the byte at `at` by the length of the bytes after it.
#[inline]
fn put_length(out: &mut Vec<u8>, at: usize) {
    let len = out.len() - at - 1;
    if len < 0x80 {
        out[at] = len as u8;
    } else {
        let mut length = Vec::new();
        put_u64(&mut length, len as u64);
        out.splice(at..=at, length);
    }
}

static NO_ROWS: RowSet = RowSet::Some(Vec::new());

/// Maximum size of the unusual joints of a table. Each has at least one byte in a line or belongs to a member, and its
/// place and length take at most six bytes.
const JOINT_BYTES_MAX: usize = 8 * TEXT_BYTES_MAX;
