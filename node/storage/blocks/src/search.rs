//! Searches columns for patterns, without rebuilding the lines.

use memchr::memmem::Finder;

use crate::bytes::{DIGITS, HEXADECIMAL_LETTERS, groups};
use crate::column::{Column, Format, Kind, Numbers, Shape, Shapes, Strings};
use crate::error::BlockError;
use crate::frames::Frames;
use crate::limits::TEXT_BYTES_MAX;
use crate::load::{Places, Texts};
use crate::needle::{Needle, Pattern, Place, fold};
use crate::overlay::{Condition, overlays};
use crate::rows::RowSet;
use crate::writer::nibble;

/// Searches the columns of a block.
#[derive(Clone, Copy)]
pub(crate) struct Searcher<'b, 'a> {
    pub(crate) frames: &'b Frames<'a>,
}

impl<'b> Searcher<'b, '_> {
    /// Returns the rows of a shape that contain the needle, which must not be empty.
    pub(crate) fn search_shape(
        self,
        shape: &'b Shape,
        needle: &Needle,
        pattern: &Pattern<'_>,
    ) -> Result<RowSet, BlockError> {
        self.search_shape_within(shape, needle, pattern, &RowSet::All)
    }

    /// Like [`Searcher::search_shape`], but the result is valid only for the rows `within`.
    pub(crate) fn search_shape_within(
        self,
        shape: &'b Shape,
        needle: &Needle,
        pattern: &Pattern<'_>,
        within: &RowSet,
    ) -> Result<RowSet, BlockError> {
        let skeleton = needle.fold(&shape.skeleton);
        // A NUL in the skeleton stands for a hole, so it must not match a NUL in the needle.
        if !needle.bytes.contains(&0) && pattern.finder().find(&skeleton).is_some() {
            return Ok(RowSet::All);
        }
        let mut found = RowSet::none();
        for column in shape.columns.iter().filter(|column| pattern.groups & !column.groups() == 0) {
            found = found.union(self.search(column, shape.row_count, pattern, within.clone())?);
            if found == RowSet::All {
                return Ok(found);
            }
        }
        let Some(core) = &needle.core else { return Ok(found) };
        let crosses = match shape.kind {
            Kind::Whole => false,
            Kind::Text => memchr::memmem::find(&skeleton, core).is_some(),
            Kind::Json | Kind::Logfmt | Kind::Quoted | Kind::Tokens => true,
        };
        if !crosses {
            return Ok(found);
        }
        let Some(ways) = overlays(&skeleton, shape.kind, &needle.bytes) else {
            let loaded = shape.load(self.frames)?;
            return search_printed(shape.row_count, pattern, within.clone(), |row, out| loaded.print(row, out));
        };
        for way in ways {
            found = found.union(self.search_way(shape, needle, way, within.clone())?);
        }
        Ok(found)
    }

    /// Returns those of `rows` that meet all conditions.
    fn search_way(
        self,
        shape: &'b Shape,
        needle: &Needle,
        mut way: Vec<Condition>,
        mut rows: RowSet,
    ) -> Result<RowSet, BlockError> {
        // Equality and long parts leave the fewest rows.
        way.sort_by_key(|condition| {
            (condition.place != Place::Whole, condition.from.abs_diff(condition.to).wrapping_neg())
        });
        for Condition { hole, place, from, to } in way {
            let pattern = Pattern::new(&needle.bytes[from..to], place, needle.ignore_case);
            rows = self.search(&shape.columns[hole], shape.row_count, &pattern, rows)?;
            if rows.is_empty() {
                break;
            }
        }
        Ok(rows)
    }

    /// Returns the rows of `within` whose value matches the pattern.
    pub(crate) fn search(
        self,
        column: &'b Column,
        row_count: usize,
        pattern: &Pattern<'_>,
        within: RowSet,
    ) -> Result<RowSet, BlockError> {
        if pattern.groups & !column.groups() != 0 || within.is_empty() {
            return Ok(RowSet::none());
        }
        match column {
            Column::Constant(value) => Ok(if pattern.matches(value) { within } else { RowSet::none() }),
            Column::Number { format, numbers, .. } if excludes(format, numbers, pattern) => Ok(RowSet::none()),
            Column::Number { format, numbers, decimals: None } if is_whole_number(format, numbers, pattern) => {
                let Some(wanted) = parse_whole(format, pattern) else { return Ok(RowSet::none()) };
                if wanted < numbers.minimum || wanted > numbers.maximum() {
                    return Ok(RowSet::none());
                }
                let numbers = numbers.load(self.frames)?;
                Ok(within.filter(row_count, |row| numbers[row] == wanted))
            }
            Column::Number { format, numbers, .. } if let Some(wanted) = last_digits(format, pattern) => {
                let (numbers, modulus) = (numbers.load(self.frames)?, 10u64.pow(wanted.ilog10() + 1));
                Ok(within.filter(row_count, |row| numbers[row].unsigned_abs() % modulus == u64::from(wanted)))
            }
            Column::Hexadecimal { digits, .. } if pattern.bytes.len() > *digits => Ok(RowSet::none()),
            Column::Hexadecimal { .. } if !pattern.bytes.iter().all(u8::is_ascii_hexdigit) => Ok(RowSet::none()),
            Column::Hexadecimal { digits, packed, .. } if pattern.bytes.len() >= PACKED_DIGITS_MIN => {
                let candidates = search_packed(self.frames.get(*packed)?, digits.div_ceil(2), pattern);
                let loaded = column.load(self.frames)?;
                search_printed(row_count, pattern, candidates.intersection(within), |row, out| loaded.print(row, out))
            }
            Column::Dictionary { indexes, values } => {
                let matching = self.search_strings(values, pattern, RowSet::All)?;
                let RowSet::Some(matching) = matching else { return Ok(within) };
                if matching.is_empty() {
                    return Ok(RowSet::none());
                }
                let mut matches = [false; 256];
                matching.iter().for_each(|value| matches[*value as usize] = true);
                let indexes = self.frames.get(*indexes)?;
                Ok(within.filter(row_count, |row| matches[indexes[row] as usize]))
            }
            Column::Strings(values) => self.search_strings(values, pattern, within),
            Column::Split(split) if pattern.place == Place::Anywhere => {
                let needle = Needle::new(pattern.bytes, pattern.ignore_case);
                self.search_values(split, &needle, within)
            }
            Column::Split(split) if !pattern.bytes.is_empty() && within.len(row_count) > row_count / 8 => {
                let needle = Needle::new(pattern.bytes, pattern.ignore_case);
                Ok(self.search_each(split, |shape| self.search_edges(shape, &needle, pattern))?.intersection(within))
            }
            Column::Indexed { indexes, count, values } => {
                self.search_indexed(indexes, (values, *count), pattern, within)
            }
            Column::Table(table) if pattern.place == Place::Anywhere => {
                let needle = Needle::new(pattern.bytes, pattern.ignore_case);
                let searched = if within.few(row_count).is_some() { &within } else { &RowSet::All };
                Ok(crate::table::search::find(self, table, &needle, searched)?.intersection(within))
            }
            Column::Number { .. } | Column::Hexadecimal { .. } | Column::Split(_) | Column::Table(_) => {
                let loaded = column.load_rows(self.frames, &within)?;
                search_printed(row_count, pattern, within, |row, out| loaded.print(row, out))
            }
        }
    }

    /// Returns the rows of `within` whose index refers to one of the `count` values that matches the pattern.
    fn search_indexed(
        self,
        indexes: &Numbers,
        (values, count): (&'b Column, usize),
        pattern: &Pattern<'_>,
        within: RowSet,
    ) -> Result<RowSet, BlockError> {
        let matching = self.search(values, count, pattern, RowSet::All)?;
        if matching.is_empty() {
            return Ok(matching);
        }
        let (mut matches, indexes) = (vec![false; count], indexes.indexes(self.frames, count)?);
        matching.iter(count).for_each(|value| matches[value] = true);
        Ok(within.filter(indexes.len(), |row| matches[indexes[row] as usize]))
    }

    /// Returns those of the values `within` that contain the needle, which must not be empty.
    pub(crate) fn search_values(
        self,
        shapes: &'b Shapes,
        needle: &Needle,
        within: RowSet,
    ) -> Result<RowSet, BlockError> {
        match (&shapes.shapes[..], within.few(shapes.row_count)) {
            ([shape], Some(_)) => {
                Ok(self.search_shape_within(shape, needle, &needle.pattern(), &within)?.intersection(within))
            }
            (_, Some(_)) => self.search_rows((shapes, &shapes.places_of(self.frames, &within)?), needle, within),
            (_, None) => Ok(self.search_shapes(shapes, needle)?.intersection(within)),
        }
    }

    /// Returns those of the values `rows` that contain the needle. Searches only their shapes.
    pub(crate) fn search_rows(
        self,
        (shapes, places): (&'b Shapes, &Places),
        needle: &Needle,
        rows: RowSet,
    ) -> Result<RowSet, BlockError> {
        let pattern = &needle.pattern();
        // The selected rows of each shape. Listing them pays off only if they are few.
        let (mut selected, are_few) = (vec![RowSet::none(); shapes.shapes.len()], rows.few(shapes.row_count).is_some());
        for row in rows.iter(shapes.row_count) {
            match &mut selected[usize::from(places.shape[row])] {
                RowSet::Some(of_shape) if are_few => of_shape.push(places.row[row]),
                of_shape => *of_shape = RowSet::All,
            }
        }
        // Whether each row of the present shapes was found, and where each shape begins in this list.
        let (mut is_found, mut starts) = (Vec::new(), vec![0; shapes.shapes.len()]);
        for (at, shape) in shapes.shapes.iter().enumerate().filter(|(at, _)| !selected[*at].is_empty()) {
            starts[at] = is_found.len();
            let found = self.search_shape_within(shape, needle, pattern, &selected[at])?;
            is_found.resize(starts[at] + shape.row_count, found == RowSet::All);
            if let RowSet::Some(found) = found {
                found.iter().for_each(|row| is_found[starts[at] + *row as usize] = true);
            }
        }
        let place = |row: usize| starts[usize::from(places.shape[row])] + places.row[row] as usize;
        Ok(rows.filter(shapes.row_count, |row| is_found[place(row)]))
    }

    /// Returns the values that contain the needle, which must not be empty.
    pub(crate) fn search_shapes(self, shapes: &'b Shapes, needle: &Needle) -> Result<RowSet, BlockError> {
        let pattern = &needle.pattern();
        self.search_each(shapes, |shape| self.search_shape(shape, needle, pattern))
    }

    /// Returns the rows of a shape that begin with, end with or equal the pattern. `needle` has the same bytes.
    fn search_edges(self, shape: &'b Shape, needle: &Needle, pattern: &Pattern<'_>) -> Result<RowSet, BlockError> {
        if let ([0], [column]) = (&shape.skeleton[..], &shape.columns[..]) {
            return self.search(column, shape.row_count, pattern, RowSet::All);
        }
        let mut constants = shape.skeleton.split(|byte| *byte == 0);
        let edge = if pattern.place == Place::End { constants.next_back() } else { constants.next() };
        let edge = edge.unwrap_or_default();
        if edge.len() >= pattern.bytes.len() && pattern.place != Place::Whole {
            return Ok(if pattern.matches(edge) { RowSet::All } else { RowSet::none() });
        }
        let candidates = self.search_shape(shape, needle, &needle.pattern())?;
        if candidates.is_empty() {
            return Ok(candidates);
        }
        let loaded = shape.load_rows(self.frames, &candidates)?;
        search_printed(shape.row_count, pattern, candidates, |row, out| loaded.print(row, out))
    }

    /// Returns the values that `search` finds in their shapes.
    fn search_each(
        self,
        shapes: &'b Shapes,
        search: impl Fn(&'b Shape) -> Result<RowSet, BlockError>,
    ) -> Result<RowSet, BlockError> {
        if let [shape] = &shapes.shapes[..] {
            return search(shape);
        }
        let found: Vec<RowSet> = shapes.shapes.iter().map(search).collect::<Result<_, _>>()?;
        if found.iter().all(RowSet::is_empty) {
            return Ok(RowSet::none());
        }
        if found.iter().all(|rows| *rows == RowSet::All) {
            return Ok(RowSet::All);
        }
        // Whether each row was found, in the order of the shapes. `next` has the position of each shape's next row.
        let (mut is_found, mut next) = (Vec::with_capacity(shapes.row_count), Vec::with_capacity(found.len()));
        for (shape, rows) in shapes.shapes.iter().zip(&found) {
            let start = is_found.len();
            next.push(start);
            is_found.resize(start + shape.row_count, *rows == RowSet::All);
            if let RowSet::Some(rows) = rows {
                rows.iter().for_each(|row| is_found[start + *row as usize] = true);
            }
        }
        let shape_of = shapes.shape_of(self.frames)?;
        if usize::from(shape_of.iter().copied().fold(0, u16::max)) >= next.len() || is_found.len() != shapes.row_count {
            return Err(BlockError::Damaged);
        }
        let has_found: Vec<bool> = found.iter().map(|rows| !rows.is_empty()).collect();
        let candidates = rows_with(&shape_of, &has_found);
        if found.iter().all(|rows| rows.is_empty() || *rows == RowSet::All) {
            return Ok(candidates);
        }
        Ok(candidates.filter(shapes.row_count, |row| {
            let next = &mut next[usize::from(shape_of[row])];
            *next += 1;
            is_found.get(*next - 1) == Some(&true)
        }))
    }

    fn search_strings(self, strings: &Strings, pattern: &Pattern<'_>, within: RowSet) -> Result<RowSet, BlockError> {
        if pattern.groups & !strings.groups != 0 || pattern.bytes.len() > strings.longest {
            return Ok(RowSet::none());
        }
        Ok(search_texts(&strings.load(self.frames)?, pattern, within))
    }
}

/// Returns the rows whose shape is wanted.
fn rows_with(shape_of: &[u16], is_wanted: &[bool]) -> RowSet {
    let wanted = Vec::from_iter((0..=u16::MAX).zip(is_wanted).filter(|(_, is_wanted)| **is_wanted).map(|(at, _)| at));
    if wanted.len() > COMPARED_SHAPES_MAX {
        return RowSet::All.filter(shape_of.len(), |row| is_wanted[usize::from(shape_of[row])]);
    }
    let mut rows = Vec::new();
    for (first, chunk) in (0u32..).step_by(CHUNK_ROWS).zip(shape_of.chunks(CHUNK_ROWS)) {
        // The compiler vectorises this test, which most chunks fail if the shapes are rare.
        if wanted.iter().any(|wanted| chunk.iter().fold(false, |any, shape| any | (shape == wanted))) {
            let mut len = rows.len();
            rows.resize(len + chunk.len(), 0);
            for (row, shape) in (first..).zip(chunk) {
                rows[len] = row;
                len += usize::from(is_wanted[usize::from(*shape)]);
            }
            rows.truncate(len);
        }
    }
    RowSet::Some(rows)
}

/// Returns the rows that may contain the hexadecimal digits of a pattern. Each row has `width` bytes of `packed`.
fn search_packed(packed: &[u8], width: usize, pattern: &Pattern<'_>) -> RowSet {
    // The pattern can begin in either half of a byte.
    let found = [pattern.bytes, &pattern.bytes[1..]].map(|digits| {
        let bytes: Vec<u8> = digits.as_chunks().0.iter().map(|[high, low]| nibble(*high) << 4 | nibble(*low)).collect();
        let (finder, mut rows, mut row) = (Finder::new(&bytes), Vec::new(), 0);
        while let Some(at) = finder.find(&packed[row * width..]) {
            row += at / width + 1;
            rows.push(row as u32 - 1);
        }
        RowSet::Some(rows)
    });
    found.into_iter().fold(RowSet::none(), RowSet::union)
}

/// Whether the pattern has more characters, consecutive digits or points than a number in this format can have.
fn excludes(format: &Format, numbers: &Numbers, pattern: &Pattern<'_>) -> bool {
    let points = |text: &[u8]| text.iter().filter(|byte| **byte == b'.').count();
    let digits = numbers.minimum.unsigned_abs().max(numbers.maximum().unsigned_abs()).max(1).ilog10() as usize + 1;
    // A sign, a leading zero and a point can accompany the digits.
    let longest = format.prefix.len() + digits.max(format.digits.max(format.decimals).into()) + 3 + format.suffix.len();
    let run_max = digits.saturating_sub(format.decimals.into()).max(format.digits.max(format.decimals).into());
    pattern.bytes.len() > longest
        || pattern.bytes.split(|byte| !byte.is_ascii_digit()).any(|run| run.len() > run_max)
        || points(pattern.bytes) > points(&format.prefix) + usize::from(format.decimals > 0) + points(&format.suffix)
}

/// Whether all values are non-negative integers, and only a whole value can match the pattern, not a part of it.
fn is_whole_number(format: &Format, numbers: &Numbers, pattern: &Pattern<'_>) -> bool {
    let digits = numbers.maximum().max(1).ilog10() as usize + 1;
    let longest = format.prefix.len() + format.suffix.len() + digits.max(format.digits.into());
    let whole = pattern.place == Place::Whole || pattern.bytes.len() >= longest;
    numbers.minimum >= 0 && numbers.maximum() >= 0 && format.decimals == 0 && whole
}

/// Returns the number whose printed form in this format is the pattern, if there is one.
fn parse_whole(format: &Format, pattern: &Pattern<'_>) -> Option<i64> {
    let end = pattern.bytes.len().checked_sub(format.suffix.len())?;
    let digits = std::str::from_utf8(pattern.bytes.get(format.prefix.len()..end)?).ok()?;
    let number = digits.parse().ok()?;
    let mut printed = Vec::new();
    format.print(number, None, &mut printed);
    pattern.equal(&printed).then_some(number)
}

/// Returns the last digits that an integer in this format must have, if the pattern requires nothing else.
fn last_digits(format: &Format, pattern: &Pattern<'_>) -> Option<u32> {
    let digits = pattern.bytes.strip_suffix(&format.suffix[..])?;
    let is_remainder = pattern.place == Place::End && format.decimals == 0 && matches!(digits, [b'1'..=b'9', ..]);
    std::str::from_utf8(digits).ok().filter(|_| is_remainder)?.parse().ok()
}

/// Returns the rows of `within` whose string matches the pattern.
fn search_texts(texts: &Texts<'_>, pattern: &Pattern<'_>, within: RowSet) -> RowSet {
    if pattern.place != Place::Anywhere || pattern.bytes.is_empty() {
        return within.filter(texts.len(), |row| pattern.matches(texts.get(row)));
    }
    let text = fold(texts.text, pattern.ignore_case);
    let (mut found, mut row, mut from) = (Vec::new(), 0, 0);
    while let Some(at) = pattern.finder().find(&text[from..]) {
        let at = from + at;
        while texts.ends[row] as usize <= at {
            row += 1;
        }
        let end = texts.ends[row] as usize;
        if at + pattern.bytes.len() <= end {
            found.push(row as u32);
            from = end;
        } else {
            from = at + 1;
        }
    }
    RowSet::Some(found).intersection(within)
}

/// Prints the rows of `within` and returns those that match the pattern.
pub(crate) fn search_printed(
    row_count: usize,
    pattern: &Pattern<'_>,
    within: RowSet,
    print: impl Fn(usize, &mut Vec<u8>),
) -> Result<RowSet, BlockError> {
    let (mut text, mut ends) = (Vec::new(), Vec::with_capacity(within.len(row_count)));
    let mut add = |row: usize| {
        print(row, &mut text);
        ends.push(text.len() as u32);
        if text.len() > TEXT_BYTES_MAX { Err(BlockError::Damaged) } else { Ok(()) }
    };
    match &within {
        RowSet::All => (0..row_count).try_for_each(add)?,
        RowSet::Some(rows) => rows.iter().try_for_each(|row| add(*row as usize))?,
    }
    let found = search_texts(&Texts { text: &text, ends }, pattern, RowSet::All);
    Ok(match (within, found) {
        (RowSet::Some(rows), RowSet::Some(found)) => RowSet::Some(found.iter().map(|at| rows[*at as usize]).collect()),
        (RowSet::All, found) | (found, RowSet::All) => found,
    })
}

impl Column {
    /// Returns the groups of characters that the values can have.
    pub(crate) fn groups(&self) -> u32 {
        match self {
            Self::Constant(value) => groups(value),
            Self::Number { format, .. } => groups(&format.prefix) | groups(&format.suffix) | DIGITS | groups(b"-."),
            Self::Hexadecimal { .. } => DIGITS | HEXADECIMAL_LETTERS,
            Self::Dictionary { values, .. } | Self::Strings(values) => values.groups,
            Self::Split(split) => split.shapes.iter().fold(0, |mask, shape| {
                shape.columns.iter().fold(mask | groups(&shape.skeleton), |mask, column| mask | column.groups())
            }),
            Self::Indexed { values, .. } => values.groups(),
            Self::Table(_) => u32::MAX,
        }
    }
}

/// Maximum shapes that [`rows_with`] compares with the shapes of a chunk before it looks at each row.
const COMPARED_SHAPES_MAX: usize = 8;
const CHUNK_ROWS: usize = 64;
/// Minimum digits of a pattern that is searched for in packed digits. Shorter ones occur in too many rows.
const PACKED_DIGITS_MIN: usize = 3;
