//! A shape as a list of steps, each of which is a hole and the constant text after it. Positions name the bytes of all its
//! lines at once: a step, one of its two parts, and an offset.

use std::cell::OnceCell;
use std::ops::Range;
use std::rc::Rc;

use logmesh_base::captures::{Hole, Part};

use crate::column::{Column, Format, Shape};
use crate::error::BlockError;
use crate::frames::Frames;
use crate::limits::TEXT_BYTES_MAX;
use crate::load::{Loaded, Places};

/// The steps of a shape, followed by those of the nested shapes that were needed so far.
#[derive(Default)]
pub(super) struct Outline<'b> {
    steps: Vec<Step<'b>>,
    text: Vec<u8>,
}

/// A hole and the text after it. Constant columns and the prefixes and suffixes of numbers count as text.
struct Step<'b> {
    /// The column, and the properties that follow from its shape. The first step of a shape has none.
    column: Option<(&'b Column, Hole)>,
    after: Range<usize>,
    /// The step that follows in a line. After a nested shape, this is a step of the outer one.
    next: Option<usize>,
    nested: Option<Nested>,
    values: OnceCell<HoleValues<'b>>,
}

/// The place of a shape within a column of the outer shape.
#[derive(Clone)]
struct Nested {
    /// The step of this column.
    outer: usize,
    /// The first step of the nested shape.
    first: usize,
    places: Rc<Places>,
}

/// The decoded values of a hole, by the rows of the outer shape.
pub(super) struct HoleValues<'b> {
    pub(super) loaded: Loaded<'b>,
    /// The format of numbers without their prefix and suffix.
    bare: Format,
    places: Option<Rc<Places>>,
    /// The minimum of numbers.
    minimum: i64,
    /// A number above all keys (see [`HoleValues::key`]), if the values have keys.
    pub(super) keys_end: Option<u64>,
}

/// A part of a capture.
pub(super) enum Piece<'o> {
    Text(&'o [u8]),
    /// A range of the value of this step. It may extend beyond the value.
    Value(usize, Range<usize>),
}

impl<'b> Outline<'b> {
    /// Replaces all steps by those of a shape, and returns them.
    pub(super) fn begin(&mut self, shape: &'b Shape) -> Range<usize> {
        self.steps.clear();
        self.text.clear();
        self.add(shape, None, [!0; 4])
    }

    /// Adds the steps of a shape of the column of the step `outer`, and returns them. The last one includes the text after
    /// this column.
    pub(super) fn nest(
        &mut self,
        outer: usize,
        shape: &'b Shape,
        places: &Rc<Places>,
    ) -> Result<Range<usize>, BlockError> {
        let Step { column, after, next, .. } = &self.steps[outer];
        let (bytes, after, next) = (column.map_or([!0; 4], |(_, known)| known.bytes), after.clone(), *next);
        let steps = self.add(shape, Some(Nested { outer, first: self.steps.len(), places: places.clone() }), bytes);
        self.text.extend_from_within(after);
        let last = &mut self.steps[steps.end - 1];
        (last.after.end, last.next) = (self.text.len(), next);
        if self.text.len() > 2 * TEXT_BYTES_MAX { Err(BlockError::Damaged) } else { Ok(steps) }
    }

    /// Adds the steps of a shape whose values have only these bytes.
    fn add(&mut self, shape: &'b Shape, nested: Option<Nested>, bytes: [u64; 4]) -> Range<usize> {
        let (first, mut columns) = (self.steps.len(), shape.columns.iter());
        let (mut hole, mut start) = (None, self.text.len());
        let step = |column, after, next| Step { column, after, next, nested: nested.clone(), values: OnceCell::new() };
        for constant in shape.skeleton.split(|byte| *byte == 0) {
            self.text.extend_from_slice(constant);
            let Some(column) = columns.next() else { break };
            if let Column::Constant(value) = column {
                self.text.extend_from_slice(value);
                continue;
            }
            let format = if let Column::Number { format, .. } = column { Some(format) } else { None };
            self.text.extend(format.iter().flat_map(|format| &format.prefix));
            self.steps.push(step(hole, start..self.text.len(), Some(self.steps.len() + 1)));
            let mut known = shape.kind.hole(constant);
            known.bytes.iter_mut().zip(bytes).for_each(|(known, bytes)| *known &= bytes);
            (hole, start) = (Some((column, known)), self.text.len());
            self.text.extend(format.iter().flat_map(|format| &format.suffix));
        }
        self.steps.push(step(hole, start..self.text.len(), None));
        first..self.steps.len()
    }

    pub(super) fn column(&self, step: usize) -> Option<&'b Column> {
        self.steps[step].column.map(|(column, _)| column)
    }

    /// Returns the column of a step without its prefix and suffix, and its number of rows, if it has numbers.
    pub(super) fn bare_numbers(&self, step: usize) -> Option<(Column, usize)> {
        let Column::Number { format, numbers, decimals } = self.column(step)? else { return None };
        Some((Column::Number { format: bare(format), numbers: *numbers, decimals: *decimals }, numbers.count))
    }

    pub(super) fn is_nested(&self, step: usize) -> bool {
        self.steps[step].nested.is_some()
    }

    /// Returns the properties of the values of a step, unless it has no hole.
    pub(super) fn hole(&self, step: usize) -> Option<Hole> {
        self.steps[step].column.map(|(column, known)| match column {
            Column::Number { format, numbers, .. } => format.hole(numbers),
            column => column.hole(&known),
        })
    }

    /// Returns the text after the hole of a step.
    pub(super) fn after(&self, step: usize) -> Part<'_> {
        let Step { after, next, .. } = &self.steps[step];
        Part { text: &self.text[after.clone()], position: position(step) + AFTER, ends_line: next.is_none() }
    }

    /// Returns the values of a step that has a hole.
    pub(super) fn values(&self, step: usize, frames: &'b Frames<'_>) -> Result<&HoleValues<'b>, BlockError> {
        let Step { column, nested, values, .. } = &self.steps[step];
        if let Some(values) = values.get() {
            return Ok(values);
        }
        let (column, _) = column.ok_or(BlockError::Inconsistent)?;
        let places = nested.as_ref().map(|nested| nested.places.clone());
        let loaded = HoleValues::new(column, column.load(frames)?, places);
        Ok(values.get_or_init(|| loaded))
    }

    /// Returns the pieces of the text between two positions.
    pub(super) fn pieces(&self, start: u64, end: u64) -> Vec<Piece<'_>> {
        let mut pieces = Vec::new();
        let last = self.steps.get((end >> STEP_SHIFT) as usize).and_then(|step| step.nested.as_ref());
        let mut from = start;
        while from != end {
            let at = (from >> STEP_SHIFT) as usize;
            let Some(step) = self.steps.get(at) else { break };
            let to = if from >> PART_SHIFT == end >> PART_SHIFT { end as u32 } else { u32::MAX };
            let range = from as u32 as usize..to as usize;
            let next = if from & AFTER != 0 {
                pieces.push(Piece::Text(cut(&self.text[step.after.clone()], &range)));
                step.next.map_or(end, position)
            } else if let Some(nested) = last.filter(|nested| nested.outer == at) {
                position(nested.first)
            } else {
                pieces.extend(step.column.map(|_| Piece::Value(at, range)));
                position(at) + AFTER
            };
            from = if to == u32::MAX { next } else { end };
        }
        pieces.retain(|piece| !matches!(piece, Piece::Text([])));
        pieces
    }
}

impl<'b> HoleValues<'b> {
    fn new(column: &Column, loaded: Loaded<'b>, places: Option<Rc<Places>>) -> Self {
        let mut values = Self { loaded, bare: Format::default(), places, minimum: 0, keys_end: None };
        if let Column::Number { format, numbers, decimals } = column {
            values.bare = bare(format);
            values.minimum = numbers.minimum;
            values.keys_end = numbers.range.checked_add(1).filter(|_| decimals.is_none());
        } else if let Loaded::Dictionary { values: distinct, .. } = &values.loaded {
            values.keys_end = Some(distinct.len() as u64);
        } else if let Column::Indexed { count, .. } = column {
            values.keys_end = Some(*count as u64);
        }
        values
    }

    /// Returns the index in the column for a row of the outer shape.
    #[inline]
    pub(super) fn index(&self, row: u32) -> usize {
        self.places.as_ref().map_or(row, |places| places.row[row as usize]) as usize
    }

    /// Returns a number that determines the value of a row, if the values have keys. Only in a damaged block can it
    /// exceed its limit.
    #[inline]
    pub(super) fn key(&self, row: u32) -> u64 {
        match &self.loaded {
            Loaded::Dictionary { indexes, .. } => indexes[self.index(row)].into(),
            Loaded::Indexed { indexes, .. } => indexes[self.index(row)].into(),
            Loaded::Numbers { numbers, .. } => numbers.get(self.index(row)).wrapping_sub(self.minimum) as u64,
            _ => 0,
        }
    }

    /// Appends the value of a row.
    #[inline]
    pub(super) fn print(&self, row: u32, out: &mut Vec<u8>) {
        let index = self.index(row);
        match &self.loaded {
            Loaded::Numbers { numbers, decimals, .. } => {
                self.bare.print(numbers.get(index), decimals.get(index).copied(), out);
            }
            loaded => loaded.print(index, out),
        }
    }
}

fn bare(format: &Format) -> Format {
    Format { digits: format.digits, decimals: format.decimals, ..Format::default() }
}

/// Returns the position of the hole of a step.
pub(super) fn position(step: usize) -> u64 {
    (step as u64) << STEP_SHIFT
}

/// Returns the bytes of `text` that are in `range`.
#[inline]
pub(super) fn cut<'t>(text: &'t [u8], range: &Range<usize>) -> &'t [u8] {
    text.get(range.start..range.end.min(text.len())).unwrap_or_default()
}

/// The end of a [`Piece::Value`] that extends to the end of the value.
pub(super) const VALUE_END: usize = u32::MAX as usize;

/// The bits of a position below this one are the offset.
const PART_SHIFT: u32 = 32;
/// The bit of the positions in the text after a hole.
const AFTER: u64 = 1 << PART_SHIFT;
const STEP_SHIFT: u32 = PART_SHIFT + 1;
