//! Finds the series of rows whose keys a scan has detached from their excerpts. The pipeline runs once for an excerpt, and
//! gives a key with gaps. Each row fills the gaps with its own values.
//!
//! These rows wait until the end of their block, because looking up many keys together is faster. Once there are many
//! series, their keys are not looked up, but packed into records.

use std::ops::Range;

use logmesh_base::rows::{Detached, Keys};
use logmesh_base::varint::put_bytes;

use super::series::SeriesTable;
use crate::error::EvalError;
use crate::groups::{Amounts, Batch, Kept, KeyList, Span, pack_value};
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
    batch: Batch,
    tally: Tally,
}

/// Counts the rows with each code of a key.
#[derive(Debug, Default)]
struct Tally {
    /// The number of rows for each code. All are 0 between two uses.
    counts: Vec<u32>,
    /// The codes that rows have.
    codes: Vec<u32>,
}

/// The series of all rows with one excerpt.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    /// The series with this index.
    Series(usize),
    /// The series that a row's keys select for the excerpt with this index.
    Gaps(u32),
}

/// The key of a group with gaps for values. It is packed if the table has a [`SeriesTable::layout`].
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
        let (templates, excerpts, filled, places, keys, waiting, batch, tally) = Default::default();
        Self { templates, excerpts, filled, places, keys, waiting, batch, tally }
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
        let Template { mut gaps, mut end } = Template::default();
        if detached.has_keys() {
            let mut pairs: Vec<_> = labels.iter().filter(|(name, _)| table.key().has(name)).collect();
            pairs.sort_unstable();
            let layout = table.layout();
            let mut put =
                |out: &mut Vec<u8>, (name, value): (&str, &str)| match origins.column(name, labels).filter(is_detached)
                {
                    Some(column) => gaps.push((std::mem::take(out), column)),
                    None if layout.is_some() => pack_value(out, value.as_bytes(), value.len()),
                    None => put_bytes(out, value.as_bytes()),
                };
            match layout {
                Some(layout) => {
                    layout.pack_with(pairs.into_iter().map(|pair| (pair.0.as_bytes(), pair)), &mut end, put)
                }
                None => pairs.into_iter().for_each(|pair| {
                    put_bytes(&mut end, pair.0.as_bytes());
                    put(&mut end, pair);
                }),
            }
        }
        let template = Template { gaps, end };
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

    /// Returns the size of the key in the last [`Target::Gaps`], without the values of its gaps.
    pub(super) fn last_template_bytes(&self) -> usize {
        let size = |it: &Template| it.end.len() + it.gaps.iter().map(|(before, _)| before.len()).sum::<usize>();
        self.templates.last().map_or(0, size)
    }

    /// Lets rows with [`Target::Gaps`] wait for the end of the block.
    #[inline(always)]
    pub(super) fn defer(&mut self, rows: Range<usize>, excerpt: u32, steps: (usize, usize)) {
        match self.waiting.last_mut() {
            Some(run) if run.rows.end == rows.start && run.excerpt == excerpt && run.steps == steps => {
                run.rows.end = rows.end
            }
            Some(_) | None => self.waiting.push(Run { rows, steps, excerpt }),
        }
    }

    /// Ends a block whose table has a layout. Unless the table only counts lines, `code` returns the code of what a row adds.
    pub(super) fn finish_packed(
        &mut self,
        table: &mut SeriesTable,
        detached: &Detached,
        code: impl Fn(&mut Amounts, usize, &T) -> u32,
    ) -> Result<(), EvalError> {
        let Self { templates, excerpts, waiting, batch, tally, .. } = self;
        if waiting.is_empty() {
            return Ok(());
        }
        let template_of = |run: &Run| excerpts[run.excerpt as usize].0;
        for runs in waiting.chunk_by(|one, other| one.steps == other.steps && template_of(one) == template_of(other)) {
            let (template, span) = (&templates[template_of(&runs[0]) as usize], table.span(runs[0].steps));
            if let ([(_, column)], Kept::Count) = (&template.gaps[..], table.kept()) {
                tally.count(&detached.keys[*column], runs);
                tally.drain(table, batch, (template, detached), span)?;
                continue;
            }
            for run in runs {
                for row in run.rows.clone() {
                    let code = code(&mut batch.amounts, row, &excerpts[run.excerpt as usize].1);
                    template.push(batch, (span, code), detached, |keys| keys.code(row));
                    if batch.is_full() {
                        table.add_batch(batch)?;
                    }
                }
            }
        }
        table.add_batch(batch)
    }

    /// Ends a block whose table has no layout. Calls `add` for each run of waiting rows, with the index of each row's series and their amount.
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
        let Self { templates, excerpts, filled, places, keys, waiting, .. } = self;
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

impl Tally {
    /// Counts the rows of runs.
    #[inline]
    fn count(&mut self, keys: &Keys, runs: &[Run]) {
        if self.counts.len() < keys.ends.len() {
            self.counts.resize(keys.ends.len(), 0);
        }
        self.codes.resize(runs.iter().map(|run| run.rows.len()).sum(), 0);
        let (counts, codes, mut len) = (&mut self.counts[..], &mut self.codes[..], 0);
        for run in runs {
            for code in &keys.at[run.rows.clone()] {
                // Has no branch, because the processor could not predict it.
                codes[len] = *code;
                len += usize::from(counts[*code as usize] == 0);
                counts[*code as usize] += 1;
            }
        }
        self.codes.truncate(len);
    }

    /// Adds a record for each counted code. The template has one gap.
    fn drain(
        &mut self,
        table: &mut SeriesTable,
        batch: &mut Batch,
        (template, detached): (&Template, &Detached),
        span: Span,
    ) -> Result<(), EvalError> {
        for code in &self.codes {
            let count = u64::from(std::mem::take(&mut self.counts[*code as usize]));
            let amount = batch.amounts.put_lines(Kept::Count, count.into());
            template.push(batch, (span, amount), detached, |_| Some(*code));
            if batch.is_full() {
                table.add_batch(batch).inspect_err(|_| self.counts.fill(0))?;
            }
        }
        Ok(())
    }
}

impl Template {
    /// Adds a record with a span and the code of an amount. `code_in` returns the code of its value in a column.
    #[inline(always)]
    fn push(
        &self,
        batch: &mut Batch,
        (span, amount): (Span, u32),
        detached: &Detached,
        code_in: impl Fn(&Keys) -> Option<u32>,
    ) {
        let value = |column: usize| text_from(&detached.keys[column], code_in(&detached.keys[column]));
        if let [(before, column)] = &self.gaps[..]
            && before.is_empty()
            && self.end.is_empty()
        {
            let (text, len) = value(*column);
            return batch.push_value(span, amount, text, len);
        }
        batch.push(span, amount, |out| {
            for (before, column) in &self.gaps {
                let (text, len) = value(*column);
                append(out, before);
                pack_value(out, text, len);
            }
            append(out, &self.end);
        });
    }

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

/// Returns the text of a column from the value with this code on, and the length of this value.
#[inline(always)]
fn text_from(keys: &Keys, code: Option<u32>) -> (&[u8], usize) {
    let Some(code) = code else { return (&[], 0) };
    let start = code.checked_sub(1).map_or(0, |before| keys.ends[before as usize]);
    (&keys.text[start as usize..], (keys.ends[code as usize] - start) as usize)
}

/// Appends bytes. Most are empty, which needs no call.
#[inline(always)]
fn append(out: &mut Vec<u8>, bytes: &[u8]) {
    if !bytes.is_empty() {
        out.extend_from_slice(bytes);
    }
}

/// Size of the keys at which they are looked up, so that they are still in the cache.
const KEYS_BYTES_MAX: usize = 16 << 10;
