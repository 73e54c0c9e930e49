//! Finds the series of rows whose keys a scan has detached from their excerpts. The pipeline runs once for an excerpt, and
//! gives a key with gaps. Each row fills the gaps with its own values.
//!
//! These rows wait until the end of their block, because looking up many keys together is faster.

use std::ops::Range;

use logmesh_protocol::rows::Detached;
use logmesh_protocol::varint::put_bytes;

use super::series::SeriesTable;
use crate::error::EvalError;
use crate::groups::KeyList;
use crate::pipeline::RowLabels;
use crate::plan::Origins;

/// The rows of the current block that have detached keys. `T` describes what a row adds to its series.
#[derive(Debug)]
pub(super) struct Keyed<T> {
    templates: Vec<Template>,
    /// For each excerpt with gaps, the index of its template, and what its rows add.
    excerpts: Vec<(u32, T)>,
    /// For each code of a key, the last template with one gap that it has filled, and the index of the result.
    filled: Vec<(u32, u32)>,
    /// The series of the first filled keys.
    places: Vec<u32>,
    /// The other filled keys.
    keys: KeyList,
    waiting: Vec<Run>,
}

/// The series of all rows with one excerpt.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    /// The series with this index.
    Series(usize),
    /// The series that a row's keys select for the excerpt with this index.
    Gaps(u32),
}

/// The key of a group with gaps for values.
#[derive(Debug, Default, PartialEq, Eq)]
struct Template {
    /// For each gap, the bytes before it and the column of its values.
    gaps: Vec<(Vec<u8>, usize)>,
    end: Vec<u8>,
}

/// Consecutive rows with the same excerpt and the same steps.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) rows: Range<usize>,
    pub(super) steps: (usize, usize),
    excerpt: u32,
}

impl<T> Keyed<T> {
    pub(super) fn new() -> Self {
        let (templates, excerpts, filled, places, keys, waiting) = Default::default();
        Self { templates, excerpts, filled, places, keys, waiting }
    }

    /// Begins a block. The previous one may have failed before its end.
    pub(super) fn begin(&mut self) {
        self.templates.clear();
        self.excerpts.clear();
        self.filled.clear();
        self.places.clear();
        self.keys.clear();
        self.waiting.clear();
    }

    /// Returns the series of the rows with the same excerpt and metadata as `row`, which has these labels.
    pub(super) fn target(
        &mut self,
        table: &mut SeriesTable,
        (detached, row): (&Detached, usize),
        (origins, labels): (&Origins, &RowLabels<'_>),
        amount: T,
    ) -> Result<Target, EvalError> {
        let is_detached = |column: &usize| detached.keys.get(*column).is_some_and(|keys| keys.code(row).is_some());
        let mut template = Template::default();
        if detached.has_keys() {
            let mut pairs: Vec<_> = labels.iter().filter(|(name, _)| table.key().has(name)).collect();
            pairs.sort_unstable();
            for (name, value) in pairs {
                put_bytes(&mut template.end, name.as_bytes());
                match origins.column(name, labels).filter(is_detached) {
                    Some(column) => template.gaps.push((std::mem::take(&mut template.end), column)),
                    None => put_bytes(&mut template.end, value.as_bytes()),
                }
            }
        }
        if template.gaps.is_empty() {
            return table.place(labels.iter()).map(Target::Series);
        }
        // Excerpts that differ only in fields for filters share their keys.
        if self.templates.last() != Some(&template) {
            self.templates.push(template);
        }
        self.excerpts.push((self.templates.len() as u32 - 1, amount));
        Ok(Target::Gaps(self.excerpts.len() as u32 - 1))
    }

    /// Lets a row with [`Target::Gaps`] wait for [`Keyed::finish`].
    #[inline(always)]
    pub(super) fn defer(&mut self, row: usize, excerpt: u32, steps: (usize, usize)) {
        match self.waiting.last_mut() {
            Some(run) if run.rows.end == row && run.excerpt == excerpt && run.steps == steps => run.rows.end += 1,
            Some(_) | None => self.waiting.push(Run { rows: row..row + 1, steps, excerpt }),
        }
    }

    /// Ends a block. Calls `add` for each run of waiting rows, with the index of each row's series and their amount.
    pub(super) fn finish(
        &mut self,
        table: &mut SeriesTable,
        detached: &Detached,
        mut add: impl FnMut(&mut SeriesTable, &Run, &[u32], &T),
    ) -> Result<(), EvalError> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let mut of_rows = Vec::with_capacity(self.waiting.iter().map(|run| run.rows.len()).sum());
        for at in 0..self.waiting.len() {
            self.fill(table, detached, at, &mut of_rows)?;
        }
        table.place_all(&mut self.keys, &mut self.places)?;
        of_rows.iter_mut().for_each(|key| *key = self.places[*key as usize]);
        let mut rest = &of_rows[..];
        for run in &self.waiting {
            let (series, later) = rest.split_at(run.rows.len());
            add(table, run, series, &self.excerpts[run.excerpt as usize].1);
            rest = later;
        }
        Ok(())
    }

    /// Appends the index of the filled key of each row of a run to `of_rows`.
    #[inline]
    fn fill(
        &mut self,
        table: &mut SeriesTable,
        detached: &Detached,
        run: usize,
        of_rows: &mut Vec<u32>,
    ) -> Result<(), EvalError> {
        let Self { templates, excerpts, filled, places, keys, waiting } = self;
        let (rows, at) = (waiting[run].rows.clone(), excerpts[waiting[run].excerpt as usize].0);
        let template = &templates[at as usize];
        let mut add_key = |row: usize| {
            if keys.size_bytes() > KEYS_BYTES_MAX {
                table.place_all(keys, places)?;
            }
            keys.push_with(|key| template.fill(key, detached, row));
            Ok::<_, EvalError>((places.len() + keys.len() - 1) as u32)
        };
        let [(_, column)] = template.gaps[..] else {
            return rows.into_iter().try_for_each(|row| add_key(row).map(|key| of_rows.push(key)));
        };
        let values = &detached.keys[column];
        if filled.len() < values.ends.len() {
            filled.resize(values.ends.len(), (u32::MAX, 0));
        }
        for (row, code) in rows.clone().zip(&values.at[rows]) {
            let known = &mut filled[*code as usize];
            if known.0 != at {
                *known = (at, add_key(row)?);
            }
            of_rows.push(known.1);
        }
        Ok(())
    }
}

impl Template {
    /// Appends the key of a row.
    #[inline]
    fn fill(&self, key: &mut Vec<u8>, detached: &Detached, row: usize) {
        for (before, column) in &self.gaps {
            let keys = &detached.keys[*column];
            key.extend_from_slice(before);
            put_bytes(key, keys.code(row).map_or(&[], |code| keys.get(code as usize)));
        }
        if !self.end.is_empty() {
            key.extend_from_slice(&self.end);
        }
    }
}

/// Size of the keys at which they are looked up, so that they are still in the cache.
const KEYS_BYTES_MAX: usize = 16 << 10;
