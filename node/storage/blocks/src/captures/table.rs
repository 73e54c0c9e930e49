//! Collects the values of captures as coded columns.

use std::ops::Range;

use hashbrown::HashTable;
use logmesh_base::captures::ABSENT;
use logmesh_base::rows::ValueNeed;

use super::outline::{HoleValues, Outline, Piece, VALUE_END, cut};
use super::walk::{Group, Member};
use crate::bytes::{append, equal, hash};
use crate::codes::Coded;
use crate::error::BlockError;
use crate::frames::Frames;
use crate::limits::TEXT_BYTES_MAX;
use crate::reduce::Reduced;
use crate::rows::RowSet;

/// The captures of the rows that have the same number of them. A line lacks only the last captures of an expression.
pub(super) struct Table {
    /// The index of each row among all selected rows.
    pub(super) places: Vec<u32>,
    pub(super) columns: Vec<Distinct>,
}

/// The values of a capture.
pub(super) struct Distinct {
    /// The code of each row.
    of: Vec<u32>,
    /// The distinct values, followed by the one that is being added.
    text: Vec<u8>,
    /// The start of each value in `text`, and the end of the last one.
    bounds: Vec<u32>,
    table: HashTable<(u32, u32)>,
    seed: u64,
}

/// A [`Piece`] with its values.
enum Source<'o, 'b> {
    Text(&'o [u8]),
    Value(&'o HoleValues<'b>, Range<usize>),
}

/// Returns the number of captures that these starts and ends have.
pub(super) fn present(positions: &[u64]) -> usize {
    positions.as_chunks().0.iter().take_while(|[start, _]| *start != ABSENT).count()
}

/// Returns the captures of a group as the query needs them, if it has a number that need not be printed for each row.
pub(super) fn reduce_numbers<'b>(
    frames: &'b Frames<'_>,
    outline: &Outline<'b>,
    group: &Group,
    needed: &[(String, ValueNeed)],
    seed: u64,
) -> Result<Option<Vec<Reduced>>, BlockError> {
    if group.members.len() < NUMBERS_MIN {
        return Ok(None);
    }
    let captures = group.progress.positions.as_chunks().0.iter().zip(needed);
    let captures: Vec<_> = captures.map(|([start, end], (_, need))| (outline.pieces(*start, *end), need)).collect();
    let numbers = |(pieces, need): &(Vec<Piece<'_>>, &ValueNeed)| match pieces[..] {
        [Piece::Value(step, Range { start: 0, end: VALUE_END })] if need.key.is_none() => {
            outline.bare_numbers(step).map(|column| (step, column))
        }
        _ => None,
    };
    if captures.iter().all(|capture| numbers(capture).is_none()) {
        return Ok(None);
    }
    let reduce = |capture: &(Vec<Piece<'_>>, &ValueNeed)| {
        let Some((step, (column, count))) = numbers(capture) else {
            let mut values = Distinct::new(seed);
            values.add(&sources(frames, outline, &capture.0)?, &group.members)?;
            return Ok(values.reduce(capture.1));
        };
        let values = outline.values(step, frames)?;
        let rows = RowSet::Some(group.members.iter().map(|member| values.index(member.row) as u32).collect());
        column.reduce(frames, (&rows, count), Some(capture.1), true)
    };
    captures.iter().map(reduce).collect::<Result<_, _>>().map(Some)
}

fn sources<'o, 'b>(
    frames: &'b Frames<'_>,
    outline: &'o Outline<'b>,
    pieces: &[Piece<'o>],
) -> Result<Vec<Source<'o, 'b>>, BlockError> {
    let source = |piece: &Piece<'o>| match piece {
        Piece::Text(text) => Ok(Source::Text(text)),
        Piece::Value(step, range) => Ok(Source::Value(outline.values(*step, frames)?, range.clone())),
    };
    pieces.iter().map(source).collect()
}

impl Table {
    pub(super) fn new(captures: usize, seed: u64) -> Self {
        Self { places: Vec::new(), columns: (0..captures).map(|_| Distinct::new(seed)).collect() }
    }

    /// Adds the captures of a whole line.
    pub(super) fn add_line(&mut self, place: u32, line: &[u8], positions: &[u64]) -> Result<(), BlockError> {
        self.places.push(place);
        for (column, [start, end]) in self.columns.iter_mut().zip(positions.as_chunks().0) {
            let len = cut(line, &(*start as usize..*end as usize)).len();
            append(&mut column.text, line, line.len().min(*start as usize), len);
            let code = column.finish_value()?;
            column.of.push(code);
        }
        Ok(())
    }

    /// Adds the captures of a group whose positions are decided.
    pub(super) fn add_group<'b>(
        &mut self,
        frames: &'b Frames<'_>,
        outline: &Outline<'b>,
        group: &Group,
    ) -> Result<(), BlockError> {
        self.places.extend(group.members.iter().map(|member| member.place));
        for (column, [start, end]) in self.columns.iter_mut().zip(group.progress.positions.as_chunks().0) {
            column.add(&sources(frames, outline, &outline.pieces(*start, *end))?, &group.members)?;
        }
        Ok(())
    }
}

impl Distinct {
    fn new(seed: u64) -> Self {
        Self { of: Vec::new(), text: Vec::new(), bounds: vec![0], table: HashTable::new(), seed }
    }

    /// Returns the values as the query needs them, with each backslash doubled.
    pub(super) fn reduce(mut self, need: &ValueNeed) -> Reduced {
        self.bounds.remove(0);
        if memchr::memchr(b'\\', &self.text).is_some() {
            let (mut text, mut start) = (Vec::with_capacity(self.text.len()), 0);
            for end in &mut self.bounds {
                // The first copy of a backslash ends one part, and the second begins the next.
                let (value, mut from) = (&self.text[std::mem::replace(&mut start, *end as usize)..*end as usize], 0);
                for at in memchr::memchr_iter(b'\\', value) {
                    text.extend_from_slice(&value[std::mem::replace(&mut from, at)..=at]);
                }
                text.extend_from_slice(&value[from..]);
                *end = text.len() as u32;
            }
            self.text = text;
        }
        Coded { of: (self.bounds.len() > 1).then_some(self.of), text: self.text, ends: self.bounds }.reduce(need, true)
    }

    /// Adds the value of each member. If its holes have few combinations, prints each only once.
    fn add(&mut self, sources: &[Source<'_, '_>], members: &[Member]) -> Result<(), BlockError> {
        let holes = sources.iter().filter_map(|source| match source {
            Source::Text(_) => None,
            Source::Value(values, _) => Some(*values),
        });
        let holes: Vec<&HoleValues<'_>> = holes.collect();
        let keys_end = holes.iter().try_fold(1u64, |end, values| end.checked_mul(values.keys_end?));
        self.of.reserve(members.len());
        let Some(keys_end) = keys_end.filter(|end| *end <= KEYS_PER_ROW_MAX * members.len() as u64) else {
            for member in members {
                let code = self.print(sources, member.row)?;
                self.of.push(code);
            }
            return Ok(());
        };
        let (mut keys, mut codes) = (vec![0u32; members.len()], vec![u32::MAX; keys_end as usize]);
        for values in holes {
            let factor = values.keys_end.unwrap_or(1) as u32;
            for (key, member) in keys.iter_mut().zip(members) {
                *key = key.wrapping_mul(factor).wrapping_add(values.key(member.row) as u32);
            }
        }
        for (key, member) in keys.iter_mut().zip(members) {
            let code = codes.get_mut(*key as usize).ok_or(BlockError::Damaged)?;
            if *code == u32::MAX {
                *code = self.print(sources, member.row)?;
            }
            *key = *code;
        }
        self.of.append(&mut keys);
        Ok(())
    }

    /// Returns the code of the value of a row.
    fn print(&mut self, sources: &[Source<'_, '_>], row: u32) -> Result<u32, BlockError> {
        for source in sources {
            match source {
                Source::Text([byte]) => self.text.push(*byte),
                Source::Text(text) => self.text.extend_from_slice(text),
                Source::Value(values, range) => {
                    let start = self.text.len();
                    values.print(row, &mut self.text);
                    if *range != (0..VALUE_END) {
                        self.text.truncate(start.saturating_add(range.end));
                        self.text.drain(start..self.text.len().min(start + range.start));
                    }
                }
            }
            if self.text.len() > 2 * TEXT_BYTES_MAX {
                return Err(BlockError::Damaged);
            }
        }
        self.finish_value()
    }

    /// Returns the code of the value at the end of the text.
    #[inline]
    fn finish_value(&mut self) -> Result<u32, BlockError> {
        let Self { text, bounds, table, seed, .. } = self;
        let next = bounds.len() - 1;
        let value = &text[bounds[next] as usize..];
        let spread = |hashed: u32| u64::from(hashed) << 32 | u64::from(hashed);
        let hashed = hash(value, *seed) as u32;
        let is_same = |(_, code): &(u32, u32)| {
            equal(&text[bounds[*code as usize] as usize..bounds[*code as usize + 1] as usize], value)
        };
        if let Some((_, code)) = table.find(spread(hashed), is_same) {
            text.truncate(bounds[next] as usize);
            return Ok(*code);
        }
        table.insert_unique(spread(hashed), (hashed, next as u32), |(hashed, _)| spread(*hashed));
        bounds.push(text.len() as u32);
        if text.len() > TEXT_BYTES_MAX { Err(BlockError::Damaged) } else { Ok(next as u32) }
    }
}

/// Minimum rows of a group whose numbers are reduced as numbers. Such a group gets excerpts of its own. A guess.
const NUMBERS_MIN: usize = 64;
/// Maximum possible combinations of values for each row, up to which a table has an entry for each. A guess.
const KEYS_PER_ROW_MAX: u64 = 32;
