//! Splits values into shapes and holes.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use hashbrown::HashTable;

use crate::bytes::{Span, Values, append, equal, hash};
use crate::column::Kind;
use crate::limits::{HOLES_MAX, SHAPE_ROWS_MIN, SPLIT_COLUMNS_MAX};
use crate::structure::{Outline, hole_end, split_json, split_logfmt};
use crate::tokens::Tokens;

/// Values that were split. The buffers are reused for the next values.
pub(crate) struct Split {
    /// The shapes in the order of their first appearance. Some have no rows.
    pub(crate) shapes: Vec<FoundShape>,
    /// The shape of each value.
    pub(crate) shape_of: Vec<u32>,
    /// The index of each value's first hole.
    first_hole: Vec<u32>,
    outline: Outline,
    table: HashTable<u32>,
    tokens: Tokens,
    /// The last shape of kind JSON or logfmt. It is tried first for the next line, because most logs have few shapes.
    last: Option<u32>,
    seed: u64,
}

/// How values are split.
#[derive(Clone, Copy)]
pub(crate) enum Splitting<'a> {
    /// As lines: recognises JSON, logfmt and quotes. `table_of` has for each line the number of its table from 1 on, or 0. Each
    /// table gets the shape with its number.
    Lines { table_of: &'a [u8] },
    /// Into shapes of [`Kind::Text`].
    Text,
    /// Into shapes of [`Kind::Tokens`].
    Tokens,
}

/// A shape that was found in the values.
#[derive(Debug)]
pub(crate) struct FoundShape {
    pub(crate) kind: Kind,
    pub(crate) skeleton: Vec<u8>,
    /// The constant text before, between and after the holes, as ranges of `skeleton`.
    constants: Vec<Span>,
    pub(crate) row_count: u32,
    /// The description of the table that has the rows.
    pub(crate) table: Option<Vec<u8>>,
}

impl FoundShape {
    fn new(kind: Kind, skeleton: &[u8]) -> Self {
        Self { kind, skeleton: skeleton.to_vec(), constants: constants(skeleton), row_count: 0, table: None }
    }

    /// Returns the number of holes.
    pub(crate) fn holes(&self) -> usize {
        self.constants.len() - 1
    }
}

/// Returns the constant text of a skeleton: before, between and after the holes.
pub(crate) fn constants(skeleton: &[u8]) -> Vec<Span> {
    let mut start = 0;
    let ends = memchr::memchr_iter(0, skeleton).chain([skeleton.len()]);
    ends.map(|end| Span::new(std::mem::replace(&mut start, end + 1), end)).collect()
}

impl Split {
    /// Returns an empty split.
    pub(crate) fn new() -> Self {
        Self {
            shapes: Vec::new(),
            shape_of: Vec::new(),
            first_hole: Vec::new(),
            outline: Outline::default(),
            table: HashTable::new(),
            tokens: Tokens::default(),
            last: None,
            seed: RandomState::new().hash_one(0),
        }
    }

    /// Splits `values`.
    pub(crate) fn run(&mut self, values: Values<'_>, splitting: Splitting<'_>) {
        self.clear();
        let (structured, table_of) = match splitting {
            Splitting::Lines { table_of } => (true, table_of),
            Splitting::Text | Splitting::Tokens => (false, &[][..]),
        };
        let tables = table_of.iter().copied().max().unwrap_or(0);
        self.shapes.extend((0..tables).map(|_| FoundShape::new(Kind::Whole, &[0])));
        self.outline.holes.reserve(values.buffer.len() / BYTES_PER_HOLE);
        let (mut known, mut skipped) = (1, 0);
        for (at, span) in values.spans.iter().enumerate() {
            if at % SAMPLE_ROWS == 0 && skipped == 0 {
                // Adding a shape is expensive. If most of the last lines needed a new one, the next lines are stored
                // whole.
                skipped = if self.shapes.len() - known > SAMPLE_ROWS / 4 * 3 { SAMPLE_ROWS * 7 } else { 0 };
                known = self.shapes.len();
            }
            let first = self.outline.holes.len();
            self.first_hole.push(first as u32);
            let known_shape = if structured { None } else { self.like_previous(values, at) };
            let shape = match table_of.get(at) {
                Some(table @ 1..) => Some(u32::from(*table)),
                _ if skipped > 0 => None,
                _ => known_shape.or_else(|| self.shape(values.buffer, *span, splitting)),
            };
            skipped = skipped.saturating_sub(1);
            let shape = shape.unwrap_or_else(|| {
                self.outline.holes.truncate(first);
                self.outline.holes.push(*span);
                WHOLE
            });
            if self.outline.holes.len() == first {
                // Each value needs at least one entry in the list of holes, which `dissolve_rare` can replace by the
                // whole value.
                self.outline.holes.push(Span::default());
            }
            self.shapes[shape as usize].row_count += 1;
            self.shape_of.push(shape);
        }
        self.dissolve_rare(values.spans);
    }

    fn clear(&mut self) {
        self.shapes.clear();
        self.shape_of.clear();
        self.first_hole.clear();
        self.outline.holes.clear();
        self.table.clear();
        self.tokens.clear();
        self.last = None;
        self.shapes.push(FoundShape::new(Kind::Whole, &[0]));
    }

    /// Removes rare shapes, and shapes beyond the maximum number of columns. Their values are stored whole instead.
    fn dissolve_rare(&mut self, spans: &[Span]) {
        let mut columns = 0;
        for shape in &mut self.shapes[1..] {
            let rare = shape.row_count < SHAPE_ROWS_MIN || columns + shape.holes() + 1 > SPLIT_COLUMNS_MAX - 1;
            if rare {
                shape.row_count = 0;
            } else {
                // A shape without holes needs memory too.
                columns += shape.holes() + 1;
            }
        }
        let mut whole = 0;
        for ((shape, first), span) in self.shape_of.iter_mut().zip(&self.first_hole).zip(spans) {
            if self.shapes[*shape as usize].row_count == 0 {
                *shape = WHOLE;
                self.outline.holes[*first as usize] = *span;
            }
            whole += u32::from(*shape == WHOLE);
        }
        self.shapes[WHOLE as usize].row_count = whole;
    }

    /// Returns the number of columns plus the number of shapes. [`COLUMNS_MAX`](crate::limits::COLUMNS_MAX) limits this
    /// sum for a whole block.
    pub(crate) fn columns(&self) -> usize {
        self.shapes.iter().filter(|shape| shape.row_count > 0).map(|shape| shape.holes() + 1).sum()
    }

    /// Returns the hole with the index `at` of each of these values.
    #[inline]
    pub(crate) fn hole_of(&self, values: &[u32], at: usize) -> impl Iterator<Item = Span> {
        let (firsts, holes) = (&self.first_hole[..], &self.outline.holes[at..]);
        values.iter().map(move |value| holes[firsts[*value as usize] as usize])
    }

    /// If a text differs from the previous one only in its digits, as times do, adds its holes and returns its shape.
    #[inline]
    fn like_previous(&mut self, values: Values<'_>, at: usize) -> Option<u32> {
        let (previous, span) = (values.spans[at.checked_sub(1)?], values.spans[at]);
        if self.shape_of[at - 1] == WHOLE || !equal_except_digits(previous.of(values.buffer), span.of(values.buffer)) {
            return None;
        }
        let (holes, first) = (&mut self.outline.holes, self.first_hole[at] as usize);
        holes.extend_from_within(self.first_hole[at - 1] as usize..first);
        let distance = span.start.wrapping_sub(previous.start);
        holes[first..].iter_mut().for_each(|hole| hole.start = hole.start.wrapping_add(distance));
        Some(self.shape_of[at - 1])
    }

    /// Finds or adds the shape of a value, and adds its holes. Returns nothing if the value must be stored whole.
    #[inline]
    fn shape(&mut self, buffer: &[u8], span: Span, splitting: Splitting<'_>) -> Option<u32> {
        let structured = matches!(splitting, Splitting::Lines { .. });
        let (start, end) = (span.start as usize, (span.start + span.len) as usize);
        let first = self.outline.holes.len();
        let line = &buffer[..end];
        let kind = if structured { self.structured(line, start) } else { None };
        let kind = match kind {
            Some((_, Some(shape))) => return Some(shape),
            Some((kind, None)) => kind,
            None => {
                self.outline.holes.truncate(first);
                self.tokens.read(buffer, start..end);
                match splitting {
                    Splitting::Lines { .. } | Splitting::Text => self.split_text(buffer, start..end, structured),
                    Splitting::Tokens => self.split_all_tokens(buffer, start..end),
                }
            }
        };
        let holes = self.outline.holes.len() - first;
        let shape = self.find_or_add(kind, holes)?;
        if matches!(kind, Kind::Json | Kind::Logfmt) {
            self.last = Some(shape);
        }
        Some(shape)
    }

    /// Splits a line as JSON or logfmt and returns its kind. If it has the same shape as the previous JSON or logfmt
    /// line, also returns that shape.
    #[inline]
    fn structured(&mut self, line: &[u8], start: usize) -> Option<(Kind, Option<u32>)> {
        let byte = *line.get(start)?;
        if byte != b'{' && !byte.is_ascii_alphabetic() {
            return None;
        }
        let first = self.outline.holes.len();
        if let Some(last) = self.last {
            if fits(&self.shapes[last as usize], line, start, &mut self.outline.holes) {
                return Some((self.shapes[last as usize].kind, Some(last)));
            }
            self.outline.holes.truncate(first);
        }
        self.outline.skeleton.clear();
        if byte == b'{' {
            split_json(line, start, &mut self.outline).map(|()| (Kind::Json, None))
        } else {
            split_logfmt(line, start, &mut self.outline).map(|()| (Kind::Logfmt, None))
        }
    }

    /// Splits a value as text and returns its kind. If `finds_quotes`, each text between two quotes becomes one hole.
    #[inline]
    fn split_text(&mut self, buffer: &[u8], value: Range<usize>, finds_quotes: bool) -> Kind {
        self.outline.skeleton.clear();
        let (mut from, mut kind) = (value.start, Kind::Text);
        if finds_quotes {
            let mut quotes = memchr::memchr_iter(b'"', &buffer[value.clone()]).map(|at| value.start + at);
            while let Some(open) = quotes.next()
                && let Some(close) = quotes.next()
            {
                from = self.split_tokens(buffer, from, open);
                self.outline.push(buffer, from, open + 1, close);
                (from, kind) = (close, Kind::Quoted);
            }
        }
        from = self.split_tokens(buffer, from, value.end);
        append(&mut self.outline.skeleton, buffer, from, value.end - from);
        kind
    }

    /// Splits a value so that each token is a hole, and returns its kind.
    fn split_all_tokens(&mut self, buffer: &[u8], value: Range<usize>) -> Kind {
        self.outline.skeleton.clear();
        let mut from = value.start;
        while let Some((start, end)) = self.tokens.next(from, value.end) {
            self.outline.push(buffer, from, start, end);
            from = end;
        }
        append(&mut self.outline.skeleton, buffer, from, value.end - from);
        Kind::Tokens
    }

    /// Adds a hole for each token with a digit in `from..to`. Returns where the text after the last hole begins.
    #[inline(always)]
    fn split_tokens(&mut self, buffer: &[u8], mut from: usize, to: usize) -> usize {
        while let Some((start, end)) = self.tokens.next_with_digit(from, to) {
            self.outline.push(buffer, from, start, end);
            from = end;
        }
        from
    }

    /// Finds or adds the shape with this kind and the current skeleton. Returns `None` if there are too many holes, or
    /// if the line itself contains a NUL, which would look like a hole.
    #[inline]
    fn find_or_add(&mut self, kind: Kind, holes: usize) -> Option<u32> {
        let Self { shapes, table, outline, seed, .. } = self;
        let skeleton = &outline.skeleton[..];
        let seed = *seed;
        let hash_of = |kind: Kind, skeleton: &[u8]| hash(skeleton, seed ^ kind as u64);
        let wanted = hash_of(kind, skeleton);
        let same = |shape: &FoundShape| shape.kind == kind && equal(&shape.skeleton, skeleton);
        if let Some(shape) = table.find(wanted, |at| same(&shapes[*at as usize])) {
            return (shapes[*shape as usize].holes() == holes).then_some(*shape);
        }
        if holes > HOLES_MAX || memchr::memchr_iter(0, skeleton).count() != holes {
            return None;
        }
        let shape = shapes.len() as u32;
        shapes.push(FoundShape::new(kind, skeleton));
        table.insert_unique(wanted, shape, |at| {
            let shape = &shapes[*at as usize];
            hash_of(shape.kind, &shape.skeleton)
        });
        Some(shape)
    }
}

/// Adds the holes of a line that has the given shape. If it does not have the shape, returns false and may have added
/// some holes.
#[inline]
fn fits(shape: &FoundShape, line: &[u8], start: usize, holes: &mut Vec<Span>) -> bool {
    let mut at = start;
    let (last, constants) = shape.constants.split_last().expect("a skeleton has constant text, at least an empty one");
    for constant in constants {
        let constant = constant.of(&shape.skeleton);
        if !line.get(at..at + constant.len()).is_some_and(|text| equal(text, constant)) {
            return false;
        }
        at += constant.len();
        let Some(end) = hole_end(line, at, constant, shape.kind) else { return false };
        holes.push(Span::new(at, end));
        at = end;
    }
    equal(&line[at..], last.of(&shape.skeleton))
}

/// Whether two texts of at least 16 bytes have digits at the same places, and are equal otherwise.
#[inline]
fn equal_except_digits(one: &[u8], other: &[u8]) -> bool {
    let is_digit = |byte: &u8| byte.wrapping_sub(b'0') < 10;
    let are_equal = |(one, other): (&[u8; 16], &[u8; 16])| {
        one.iter().zip(other).fold(true, |all, (one, other)| all & ((one == other) | (is_digit(one) & is_digit(other))))
    };
    one.len() == other.len()
        && one.last_chunk().zip(other.last_chunk()).is_some_and(are_equal)
        && one.as_chunks().0.iter().zip(other.as_chunks().0).all(are_equal)
}

/// The shape of values that are stored whole.
pub(crate) const WHOLE: u32 = 0;

/// Estimated bytes of text per hole. Reserving memory for the holes saves copying them.
const BYTES_PER_HOLE: usize = 12;

/// After this many values, the splitter checks whether most of them needed a new shape.
const SAMPLE_ROWS: usize = 1024;
