//! Runs a range aggregation on a node that stores the data: counts lines or bytes, or summarises samples, for each
//! series and step.
//!
//! If the query has stages besides line filters, each line runs through the pipeline. Otherwise, rows are counted
//! without parsing. If all rows of a stream pass and belong to one series, a binary search over the timestamps counts
//! the rows of each step.

mod question;

use std::ops::Range;
use std::sync::Arc;

use logmesh_base::record::Labels;
use logmesh_base::rows::{Rows, StreamRows};
use logmesh_base::time::Timestamp;
use logmesh_template::Interrupt;

use super::keyed::{Keyed, Target};
use super::outcomes::Outcomes;
use super::sample::Sampler;
use super::series::SeriesTable;
use super::steps::Steps;
use super::{Stats, line_of, lines_bytes, rows_within};
use crate::ast::{Grouping, RangeOp, Stage};
use crate::error::{EvalError, PlanError, abridged};
use crate::focus::Focus;
use crate::groups::{Amounts, Kept, Lines};
use crate::inflation::{Inflation, source_bytes};
use crate::pipeline::{ERROR, Fields, Output, Pairs, Pipeline, RowLabels, Selection};
use crate::plan::{Grid, Leaf, Origins};
use crate::selector::{StreamMatcher, selected};
use crate::series_labels::SeriesLabels;
use question::Asked;

/// Evaluates one range aggregation of a query.
#[derive(Debug)]
pub(super) struct LeafRunner {
    /// `None` if another scan evaluates the aggregation.
    matcher: Option<StreamMatcher>,
    pipeline: Pipeline,
    sampler: Option<Sampler>,
    /// Whether the values of samples are needed, and not only their number.
    keeps_samples: bool,
    /// Whether lines with an error can count. A coordinator of 0.3.0 sends a `by` that would mix them with the others.
    counts_errors: bool,
    focus: Option<Arc<Focus>>,
    pub(super) steps: Steps,
    series: SeriesTable,
    /// The empty table for the steps of the query, while `series` is by cell.
    pub(super) by_step: Option<SeriesTable>,
    origins: Origins,
    keyed: Keyed<Amount>,
    inflation: Inflation,
    metadata: Pairs,
    fields: Fields,
    /// The row whose metadata `metadata` contains, as an index of `Rows::metadata`.
    metadata_of: Option<Option<u32>>,
    /// Whether the metadata of the current block may be needed.
    needs_metadata: bool,
    interrupt: Interrupt,
    /// Whether the result depends on the time of an entry only through the steps that it belongs to.
    ignores_time: bool,
    reads_lines: bool,
    /// If the current rows stand for several entries each: the number of entries before each row.
    first_entries: Vec<usize>,
    needs_text: bool,
    pub(super) asked: Option<Box<Asked>>,
    stats: Stats,
}

impl LeafRunner {
    pub(super) fn new(leaf: &Leaf, matcher: StreamMatcher, grid: Grid) -> Result<Self, PlanError> {
        let aggregation = &leaf.aggregation;
        let (stages, names) = (leaf.live_stages(), leaf.names());
        let output = names.as_deref().map_or(Output::All, Output::Names);
        Ok(Self {
            matcher: (!leaf.is_left_out).then_some(matcher),
            pipeline: Pipeline::new(&stages, &output)?.at(grid.time(grid.len() - 1)),
            sampler: aggregation.unwrap.as_ref().map(Sampler::new).transpose()?,
            keeps_samples: matches!(leaf.kept(), Kept::Sample(_)),
            counts_errors: !matches!(&aggregation.grouping, Some(by @ Grouping::By(_)) if !by.has(ERROR)),
            focus: leaf.focus.clone(),
            steps: Steps::new(grid, aggregation),
            series: SeriesTable::new(leaf.key.clone(), leaf.kept(), grid),
            by_step: None,
            origins: leaf.origins.clone(),
            keyed: Keyed::new(),
            inflation: Inflation::default(),
            metadata: Pairs::default(),
            metadata_of: None,
            fields: Fields::default(),
            needs_metadata: false,
            interrupt: Interrupt::default(),
            ignores_time: stages.iter().all(Stage::ignores_time)
                && leaf.branch.iter().all(|branch| branch.grain() != Some(1))
                && !matches!(aggregation.op, RangeOp::FirstOverTime | RangeOp::LastOverTime | RangeOp::RateCounter),
            reads_lines: stages.iter().any(Stage::reads_line) || leaf.branch.iter().any(|branch| branch.reads_line()),
            asked: leaf.branch.as_ref().map(|branch| Box::new(Asked::new(branch))),
            first_entries: Vec::new(),
            needs_text: false,
            stats: Stats::default(),
        })
    }

    pub(super) fn until(self, interrupt: Interrupt) -> Self {
        Self { pipeline: self.pipeline.until(interrupt.clone()), interrupt, ..self }
    }

    /// Returns the latest time at which an entry counts like one at `time`, or `None` if each entry is needed.
    pub(super) fn alike_until(&self, time: Timestamp) -> Option<Timestamp> {
        self.ignores_time
            .then(|| self.asked.iter().map(|it| it.same_until(time)).fold(self.steps.same_until(time), Ord::min))
    }

    /// Whether the labels of a stream determine the series of its entries, without their metadata.
    pub(super) fn is_settled(&self, labels: &Labels) -> bool {
        !self.pipeline.has_steps() && self.sampler.is_none() && self.names_series(labels)
    }

    pub(super) fn reads_metadata(&self, metadata: &[u8]) -> bool {
        self.pipeline.reads_metadata(metadata) || self.asked.iter().any(|asked| asked.branch.reads_line())
    }

    pub(super) fn needs_label(&self, name: &str) -> bool {
        self.pipeline.needs_label(name) || self.matcher.iter().any(|matcher| matcher.needs_label(name))
    }

    pub(super) fn needs_lengths(&self) -> bool {
        self.series.counts_bytes()
    }

    pub(super) fn needs_ends(&self) -> bool {
        self.asked.iter().any(|asked| asked.branch.measures_time())
    }

    pub(super) fn needs_text(&self) -> bool {
        self.needs_text
    }

    pub(super) fn add_rows(&mut self, rows: &Rows) -> Result<(), EvalError> {
        let rows = &*selected(self.matcher.as_slice(), rows);
        let rounded =
            self.focus.as_ref().filter(|_| self.asked.is_none()).map(|focus| with_rounded_samples(rows.clone(), focus));
        let (rows, time) = (rounded.as_ref().unwrap_or(rows), self.steps.record_range());
        self.needs_metadata = self.pipeline.needs_metadata(rows);
        if self.keeps_samples {
            let first = |end: &mut usize, count: &u32| Some(std::mem::replace(end, *end + *count as usize));
            self.first_entries = rows.counts.iter().scan(0, first).collect();
        }
        if let Some(mut asked) = self.asked.take() {
            let added = self.add_asked(&mut asked, rows);
            self.asked = Some(asked);
            return added;
        }
        let (mut outcomes, has_keys) = (Outcomes::new(rows, self.needs_metadata), rows.detached.has_keys());
        self.keyed.begin();
        for stream in &rows.streams {
            if !self.matcher.as_ref().is_some_and(|matcher| matcher.may_match(&stream.labels)) {
                continue;
            }
            let range = rows_within(rows, &stream.rows, time);
            if range.is_empty() {
                continue;
            }
            self.stats.rows += range.len() as u64;
            self.stats.bytes += lines_bytes(rows, &range);
            let selection = self.pipeline.select(rows, range.clone());
            self.interrupt.check()?;
            self.metadata_of = None;
            let runs_stages = self.pipeline.has_steps() || self.sampler.is_some();
            if runs_stages && self.reads_lines && rows.excerpts.is_none() {
                self.add_parsed(rows, stream, rows_of(selection, range))?;
            } else if runs_stages || self.steps.is_timed() || self.metadata_matters(&stream.labels) {
                outcomes.begin(&stream.labels, &self.pipeline);
                match selection {
                    Selection::All if has_keys => self.add_keyed(rows, stream, range, &mut outcomes)?,
                    Selection::All => self.add_alike(rows, stream, range, &mut outcomes)?,
                    Selection::Some(found) => self.add_alike(rows, stream, found.into_iter(), &mut outcomes)?,
                }
            } else {
                self.add_stream(rows, stream, range, &selection)?;
            }
        }
        self.finish_block(rows)
    }

    /// Adds the rows with detached keys.
    fn finish_block(&mut self, rows: &Rows) -> Result<(), EvalError> {
        if self.series.layout().is_some() {
            let kept = self.series.kept();
            let code = |amounts: &mut Amounts, row: usize, amount: &Amount| amount.put(amounts, kept, rows, row);
            return self.keyed.finish_packed(&mut self.series, &rows.detached, code);
        }
        self.keyed.finish(&mut self.series, &rows.detached, |table, run, series, amount| {
            if matches!(amount, Amount::Line { .. }) && !table.counts_bytes() {
                return table.count_each(series, run.steps);
            }
            for (row, series) in run.rows.clone().zip(series) {
                amount.add_to((table, *series as usize), (rows, row), row, run.steps);
            }
        })
    }

    pub(super) fn stats(&self) -> Stats {
        self.stats
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.stats = self.stats.plus(other.stats);
        self.needs_text |= other.needs_text;
        self.series.merge(other.series);
    }

    pub(super) fn series(&mut self) -> &mut SeriesTable {
        &mut self.series
    }

    pub(super) fn finish(self) -> SeriesTable {
        self.series
    }

    /// Returns whether the series of a row depends on its metadata, if its stream has these labels.
    fn metadata_matters(&self, labels: &Labels) -> bool {
        self.needs_metadata && !self.names_series(labels)
    }

    /// Returns whether a stream with these labels has all labels by which the query groups.
    fn names_series(&self, labels: &Labels) -> bool {
        if let Some(Asked { branch, .. }) = self.asked.as_deref() {
            return !branch.reads_line() && branch.fields().all(|(_, name, _)| labels.value(name).is_some());
        }
        matches!(self.series.key(), Grouping::By(names) if names.iter().all(|name| labels.value(name).is_some()))
    }

    /// Counts the selected rows of a stream, which all belong to the same series.
    fn add_stream(
        &mut self,
        rows: &Rows,
        stream: &StreamRows,
        range: Range<usize>,
        selection: &Selection,
    ) -> Result<(), EvalError> {
        match selection {
            Selection::Some(found) if found.is_empty() => Ok(()),
            Selection::Some(found) => {
                let at = self.series.place(stream.labels.iter())?;
                self.stats.rows_kept += found.iter().map(|row| rows.count_of(*row)).sum::<u64>();
                for row in found {
                    self.add_row(at, rows, *row);
                }
                Ok(())
            }
            Selection::All => {
                let at = self.series.place(stream.labels.iter())?;
                self.stats.rows_kept += range.clone().map(|row| rows.count_of(row)).sum::<u64>();
                self.add_run(at, rows, range);
                Ok(())
            }
        }
    }

    /// Counts consecutive rows of one series.
    fn add_run(&mut self, at: usize, rows: &Rows, range: Range<usize>) {
        if !rows.counts.is_empty() {
            return range.for_each(|row| self.add_row(at, rows, row));
        }
        let (wants_bytes, mut rest) = (self.series.counts_bytes(), range);
        while !rest.is_empty() {
            let (times, start) = (&rows.timestamps[rest.clone()], rest.start);
            let until = self.steps.same_until(times[0]);
            rest.start += times.partition_point(|time| *time <= until).max(1);
            let bytes = if wants_bytes { lines_bytes(rows, &(start..rest.start)) } else { 0 };
            self.series.add(at, self.steps.over(times[0]), (rest.start - start) as u64, bytes);
        }
    }

    fn add_row(&mut self, at: usize, rows: &Rows, row: usize) {
        let steps = self.steps.over(rows.timestamps[row]);
        self.series.add(at, steps, rows.count_of(row), rows.line_len(row) as u64);
    }

    /// Adds rows whose results depend only on their excerpts and metadata.
    fn add_alike(
        &mut self,
        rows: &Rows,
        stream: &StreamRows,
        found: impl Iterator<Item = usize>,
        outcomes: &mut Outcomes<'_, Option<Outcome>>,
    ) -> Result<(), EvalError> {
        let (mut steps, mut until) = ((0, 0), None);
        for row in found {
            let time = rows.timestamps[row];
            if Some(time) > until {
                steps = self.steps.over(time);
                until = Some(self.steps.same_until(time));
            }
            if steps.0 >= steps.1 {
                continue;
            }
            let outcome = match outcomes.find(row) {
                Some(known) => known,
                None if self.needs_text => return Ok(()),
                None => outcomes.insert(row, self.evaluate((rows, row), stream, outcomes.text(row))?),
            };
            if let Some(outcome) = outcome {
                self.add_outcome(rows, row, steps, outcome);
            }
        }
        Ok(())
    }

    /// Like [`LeafRunner::add_alike`] for consecutive rows with detached keys. Neighbours often have the same excerpt.
    fn add_keyed(
        &mut self,
        rows: &Rows,
        stream: &StreamRows,
        mut rest: Range<usize>,
        outcomes: &mut Outcomes<'_, Option<Outcome>>,
    ) -> Result<(), EvalError> {
        let (mut steps, mut steps_end) = ((0, 0), rest.start);
        while !rest.is_empty() && !self.needs_text {
            let row = rest.start;
            if row == steps_end {
                let time = rows.timestamps[row];
                let until = self.steps.same_until(time);
                steps = self.steps.over(time);
                steps_end += rows.timestamps[rest.clone()].partition_point(|time| *time <= until).max(1);
            }
            if steps.0 >= steps.1 {
                rest.start = steps_end;
                continue;
            }
            rest.start = outcomes.alike_until(row..steps_end);
            let outcome = match outcomes.find(row) {
                Some(known) => known,
                None => outcomes.insert(row, self.evaluate((rows, row), stream, outcomes.text(row))?),
            };
            match outcome {
                Some(Outcome { target: Target::Gaps(excerpt), .. }) => {
                    self.stats.rows_kept += (rest.start - row) as u64;
                    self.keyed.defer(row..rest.start, excerpt, steps);
                }
                Some(outcome) => (row..rest.start).for_each(|row| self.add_outcome(rows, row, steps, outcome)),
                None => {}
            }
        }
        Ok(())
    }

    /// Adds rows that must run through the pipeline.
    fn add_parsed(
        &mut self,
        rows: &Rows,
        stream: &StreamRows,
        found: impl Iterator<Item = usize>,
    ) -> Result<(), EvalError> {
        for row in found {
            let steps = self.steps.over(rows.timestamps[row]);
            // If the range is shorter than the step, some rows are in no range. Ignore them, even if they would cause
            // an error.
            if steps.0 >= steps.1 {
                continue;
            }
            if let Some(outcome) = self.evaluate((rows, row), stream, line_of(rows, row))? {
                self.add_outcome(rows, row, steps, outcome);
            }
        }
        Ok(())
    }

    /// Runs the pipeline on the text of a row. Returns what the row adds, or `None` if it does not pass. Sets `needs_text` if
    /// the result, or the message of an error, needs more than an excerpt.
    fn evaluate(
        &mut self,
        (rows, row): (&Rows, usize),
        stream: &StreamRows,
        text: &[u8],
    ) -> Result<Option<Outcome>, EvalError> {
        if !self.run_pipeline((rows, row), stream, text)? {
            return Ok(None);
        }
        let (metadata, fields, timestamp) = (&self.metadata, &mut self.fields, rows.timestamps[row]);
        let mut labels = RowLabels { stream: &stream.labels, metadata, fields, timestamp };
        let (mut sample, mut samples) = (None, None);
        if let Some(sampler) = &self.sampler {
            let Some(value) = sampler.sample(&mut labels) else { return Ok(None) };
            let value = self.focus.as_ref().map_or(value, |focus| focus.round(value));
            (sample, samples) = (Some(value), self.origins.column(sampler.label(), &labels));
        }
        if let Some((kind, details)) =
            labels.fields.error().filter(|_| !(self.counts_errors && labels.fields.is_asked_for))
        {
            self.needs_text = (rows.excerpts.is_some() && labels.fields.iter().next().is_some())
                || (rows.has_short_metadata && !labels.metadata.is_empty());
            return if self.needs_text { Ok(None) } else { Err(pipeline_error(kind, details, &labels)) };
        }
        let amount = match sample {
            Some(value) if self.keeps_samples => Amount::Sample { value, column: samples },
            Some(_) | None if self.steps.is_timed() => Amount::Sample { value: 0.0, column: None },
            Some(_) | None => Amount::Line { changed_len: self.pipeline.changed_len() },
        };
        let target = self.keyed.target(&mut self.series, (&rows.detached, row), (&self.origins, &labels), amount)?;
        let source_bytes = || source_bytes(text, &stream.labels, rows.metadata_of(row));
        match target {
            Target::Series(_) => _ = self.inflation.add(self.series.last_key_bytes(), source_bytes)?,
            // Each row would get a copy of this key. With whole lines, each copy counts.
            Target::Gaps(_) => self.needs_text = self.inflation.add(self.keyed.last_template_bytes(), source_bytes)?,
        }
        Ok((!self.needs_text).then_some(Outcome { target, amount }))
    }

    /// Returns whether a row passes the pipeline, which leaves its labels in `metadata` and `fields`.
    #[inline(always)]
    fn run_pipeline(
        &mut self,
        (rows, row): (&Rows, usize),
        stream: &StreamRows,
        text: &[u8],
    ) -> Result<bool, EvalError> {
        self.interrupt.check()?;
        let metadata_at = rows.metadata_at.get(row).copied().filter(|_| self.needs_metadata);
        if self.metadata_of != Some(metadata_at) {
            self.pipeline.set_series_metadata(
                &mut self.metadata,
                &stream.labels,
                metadata_at.map_or(&[], |_| rows.metadata_of(row)),
            );
            self.metadata_of = Some(metadata_at);
        }
        self.fields.clear();
        let (metadata, fields, timestamp) = (&self.metadata, &mut self.fields, rows.timestamps[row]);
        let mut labels = RowLabels { stream: &stream.labels, metadata, fields, timestamp };
        let passes = self.pipeline.keeps(text, &mut labels);
        self.needs_text |= rows.excerpts.is_some() && self.pipeline.doubts_excerpt();
        Ok(passes && !self.needs_text)
    }

    /// Adds a row that passes.
    #[inline(always)]
    fn add_outcome(&mut self, rows: &Rows, row: usize, steps: (usize, usize), outcome: Outcome) {
        self.stats.rows_kept += rows.count_of(row);
        match outcome.target {
            Target::Series(series) => {
                let first = self.first_entries.get(row).copied().unwrap_or(row);
                outcome.amount.add_to((&mut self.series, series), (rows, row), first, steps);
            }
            Target::Gaps(excerpt) => self.keyed.defer(row..row + 1, excerpt, steps),
        }
    }
}

/// The contribution of one row to the result.
#[derive(Clone, Copy, Debug)]
struct Outcome {
    target: Target,
    amount: Amount,
}

/// The data that a row adds to its series.
#[derive(Clone, Copy, Debug)]
enum Amount {
    /// The row is counted. `changed_len` is the length of its line, if the pipeline has changed it.
    Line { changed_len: Option<usize> },
    /// A sample. The detached samples in `column` may replace `value`.
    Sample { value: f64, column: Option<usize> },
}

impl Amount {
    /// Returns the code of what a row adds that stands for one entry.
    #[inline(always)]
    fn put(self, amounts: &mut Amounts, kept: Kept, rows: &Rows, row: usize) -> u32 {
        match self {
            Amount::Line { changed_len } => {
                let bytes = changed_len.unwrap_or_else(|| rows.line_len(row)) as u64;
                amounts.put_lines(kept, Lines { count: 1, bytes })
            }
            Amount::Sample { value, column } => {
                let detached = column.and_then(|at| rows.detached.samples.get(at)?.get(row).copied());
                amounts.put_sample(
                    rows.timestamps[row].as_nanos(),
                    detached.filter(|number| !number.is_nan()).unwrap_or(value),
                )
            }
        }
    }

    /// Adds a row to a series. `first` is the number of entries before the row.
    #[inline(always)]
    fn add_to(
        self,
        (table, series): (&mut SeriesTable, usize),
        (rows, row): (&Rows, usize),
        first: usize,
        steps: (usize, usize),
    ) {
        let count = rows.count_of(row);
        match self {
            Amount::Line { changed_len } => {
                table.add(series, steps, count, changed_len.unwrap_or_else(|| rows.line_len(row)) as u64);
            }
            Amount::Sample { value, column } => {
                let numbers = column.and_then(|at| rows.detached.samples.get(at)?.get(first..first + count as usize));
                let mut add =
                    |values: &[f64]| table.add_samples(series, steps, rows.timestamps[row].as_nanos(), values);
                match numbers {
                    // Entries with the same excerpt are in the same column, so either all have a number or none.
                    Some(numbers @ [first, ..]) if !first.is_nan() => add(numbers),
                    Some(_) | None => (0..count).for_each(|_| add(&[value])),
                }
            }
        }
    }
}

pub(super) fn rows_of(selection: Selection, range: Range<usize>) -> Box<dyn Iterator<Item = usize>> {
    match selection {
        Selection::All => Box::new(range),
        Selection::Some(found) => Box::new(found.into_iter()),
    }
}

fn with_rounded_samples(mut rows: Rows, focus: &Focus) -> Rows {
    rows.detached.samples.iter_mut().flatten().for_each(|sample| *sample = focus.round(*sample));
    rows
}

fn pipeline_error(kind: &str, details: &str, labels: &RowLabels<'_>) -> EvalError {
    let shown = |text| abridged(text, SHOWN_BYTES_MAX).into_owned();
    let series =
        SeriesLabels::new(labels.iter().take(SHOWN_LABELS_MAX).map(|(name, value)| (shown(name), shown(value))));
    let cut = if labels.iter().nth(SHOWN_LABELS_MAX).is_some() { "…" } else { "" };
    EvalError::Pipeline { error: kind.to_owned(), details: shown(details), series: format!("{series}{cut}") }
}

/// Maximum labels of a line in an error.
const SHOWN_LABELS_MAX: usize = 64;
/// Maximum size of each name and value there, and of the details.
const SHOWN_BYTES_MAX: usize = 512;
