//! Runs the first phase of a question on a block of rows.
//!
//! The pipeline runs once for each distinct excerpt. Rows that also agree in their detached keys and in their bin form a *run*, for
//! which the steps run once.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_base::record::metadata_pairs;
use logmesh_base::rows::{Rows, StreamRows, is_searched};
use logmesh_base::time::Timestamp;

use super::{LeafRunner, Outcomes, line_of, lines_bytes, rows_of, rows_within};
use crate::budget::Lease;
use crate::error::EvalError;
use crate::groups::KeyList;
use crate::inflation::source_bytes;
use crate::pipeline::{RowLabels, as_text};
use crate::question::{Batch, Branch, Input, Machine, Slot, Step, Top, Value};
use crate::runner::FIXED_KEYS_BYTES_MAX;
use crate::summary::Summary;

/// The state of an aggregation that belongs to a question.
#[derive(Debug)]
pub(in super::super) struct Asked {
    pub(super) branch: Arc<Branch>,
    machine: Machine,
    grain: Option<i64>,
    /// For each input, whether only its number and unit are needed.
    is_sample: Vec<bool>,
    /// For each input, whether the key or a step needs it, and whether a measure reads it as it stands.
    is_key: Vec<bool>,
    is_measured: Vec<bool>,
    time: Option<Slot>,
    top: Option<Top>,
    pub(in super::super) lease: Lease,
    /// The inputs of each distinct excerpt, and their text.
    found: Vec<Found>,
    text: String,
    runs: Vec<Run>,
    /// For each row, the previous one of its run.
    previous: Vec<u32>,
    samples: Vec<(Slot, Vec<f64>)>,
    row: Vec<Value>,
    key: Vec<u8>,
}

/// The value of an input, and the column in which the scan may have detached it.
type Found = (Range<usize>, Option<usize>);

#[derive(Clone, Copy, Debug)]
struct Run {
    /// The index of its first input in [`Asked::found`].
    found: u32,
    last_row: u32,
    steps: (usize, usize),
    count: u64,
    times: [Timestamp; 2],
    /// The end of its period, within which all times give the same results.
    until: Option<Timestamp>,
}

/// Finds the runs of a block.
#[derive(Default)]
struct Places {
    /// The index of each run, by its excerpt, the end of its period, and the codes of its keys.
    all: HashMap<(u32, Timestamp, u64), u32, RandomState>,
    last: Option<((u32, Timestamp, u64), u32)>,
}

impl Asked {
    pub(super) fn new(branch: &Arc<Branch>) -> Self {
        let samples = Vec::from_iter(branch.fields().filter(|field| field.2).map(|field| (field.0, Vec::new())));
        let (lease, found, text, runs, previous, key) = Default::default();
        let each = |has: &dyn Fn(Slot) -> bool| Vec::from_iter(branch.inputs.iter().map(|(slot, _)| has(*slot)));
        Self {
            machine: Machine::new(&branch.program),
            grain: branch.grain(),
            is_sample: each(&|slot| samples.iter().any(|it| it.0 == slot)),
            is_key: each(&|slot| branch.is_computed_with(slot)),
            is_measured: each(&|slot| branch.states.all().iter().any(|it| [it.of, it.time].contains(&Some(slot)))),
            time: branch.slot_of(&Input::Time),
            top: branch.top.as_ref().map(|(order, limit)| Top::new(order, *limit)),
            row: branch.program.empty_row(),
            branch: branch.clone(),
            samples,
            lease,
            found,
            text,
            runs,
            previous,
            key,
        }
    }

    /// Returns the last time that gives the same results in the steps as `time`.
    pub(super) fn same_until(&self, time: Timestamp) -> Timestamp {
        match self.grain {
            None => Timestamp::MAX,
            Some(1) => time,
            Some(grain) => self.machine.same_until(time, grain),
        }
    }

    /// Returns a number for the detached keys of a row, unless they have too many combinations.
    #[inline]
    fn codes(&self, rows: &Rows, found: u32, row: usize) -> Option<u64> {
        let mut codes = 0_u64;
        for ((_, column), is_sample) in self.found[found as usize..].iter().zip(&self.is_sample) {
            if let Some(keys) = column.filter(|_| !is_sample).and_then(|at| rows.detached.keys.get(at)) {
                let code = keys.code(row).map_or(0, |code| u64::from(code) + 1);
                codes = codes.checked_mul(keys.ends.len() as u64 + 1)?.checked_add(code)?;
            }
        }
        Some(codes)
    }

    /// Sets the slot of the input with the index `at` to its value in a run.
    #[inline]
    fn load(&mut self, rows: &Rows, run: &Run, at: usize) {
        let ((slot, input), (range, column)) = (&self.branch.inputs[at], &self.found[run.found as usize + at]);
        let keys = column.filter(|_| !self.is_sample[at]).and_then(|at| rows.detached.keys.get(at));
        let detached = keys.and_then(|keys| str::from_utf8(keys.get(keys.code(run.last_row as usize)? as usize)).ok());
        match input {
            Input::Time => self.row[usize::from(*slot)] = Value::Time(run.times[0]),
            _ => self.row[usize::from(*slot)].set_text(detached.unwrap_or_else(|| &self.text[range.clone()])),
        }
    }

    /// Collects the detached samples of a run. The rows of one excerpt all have a number, or none has.
    fn gather(&mut self, rows: &Rows, run: &Run, first_entries: &[usize]) {
        let columns = self.found[run.found as usize..].iter().zip(&self.is_sample).filter(|(_, is_sample)| **is_sample);
        for (((_, column), _), (_, samples)) in columns.zip(&mut self.samples) {
            samples.clear();
            let Some(numbers) = column.and_then(|at| rows.detached.samples.get(at)) else { continue };
            let mut row = run.last_row as usize;
            while row != NO_ROW as usize {
                match first_entries.get(row) {
                    Some(first) => {
                        samples.extend(numbers.get(*first..first + rows.count_of(row) as usize).unwrap_or(&[]))
                    }
                    None => samples.extend(numbers.get(row)),
                }
                row = self.previous[row] as usize;
            }
            samples.truncate(if samples.first().is_some_and(|first| first.is_nan()) { 0 } else { usize::MAX });
        }
    }
}

impl LeafRunner {
    /// Like [`LeafRunner::add_rows`], for selected rows.
    pub(super) fn add_asked(&mut self, asked: &mut Asked, rows: &Rows) -> Result<(), EvalError> {
        let (mut outcomes, mut places) = (Outcomes::new(rows, self.needs_metadata), Places::default());
        // Blocks have similar numbers of runs.
        places.all.reserve(asked.runs.len());
        asked.found.clear();
        asked.text.clear();
        asked.runs.clear();
        asked.previous.clear();
        asked.previous.resize(rows.len(), NO_ROW);
        for stream in &rows.streams {
            if self.matcher.as_ref().is_some_and(|matcher| matcher.may_match(&stream.labels)) && !self.needs_text {
                outcomes.begin(&stream.labels, &self.pipeline);
                self.add_asked_stream(asked, (rows, stream), (&mut outcomes, &mut places))?;
            }
        }
        let places = self.place_runs(asked, rows)?;
        (0..asked.runs.len()).try_for_each(|at| self.finish_run(asked, rows, (&{ asked.runs[at] }, places.get(at))))?;
        match asked.top.as_ref().map_or(0, Top::size_bytes) {
            bytes @ ..=FIXED_KEYS_BYTES_MAX => asked.lease.charge(bytes),
            _ => Err(EvalError::TableBytesMax(FIXED_KEYS_BYTES_MAX as u64)),
        }
    }

    /// Moves the first rows of an order to the series.
    pub(in super::super) fn finish_top(&mut self) -> Result<(), EvalError> {
        for (key, count) in self.asked.iter_mut().flat_map(|asked| &mut asked.top).flat_map(Top::drain) {
            let at = self.series.place_key(&key)?;
            self.series.add(at, (0, 1), count, 0);
        }
        Ok(())
    }

    fn add_asked_stream(
        &mut self,
        asked: &mut Asked,
        (rows, stream): (&Rows, &StreamRows),
        (outcomes, places): (&mut Outcomes<'_, Option<u32>>, &mut Places),
    ) -> Result<(), EvalError> {
        let range = rows_within(rows, &stream.rows, self.steps.record_range());
        self.stats.rows += range.len() as u64;
        self.stats.bytes += lines_bytes(rows, &range);
        self.metadata_of = None;
        let (parses_each, has_keys) = (self.reads_lines && rows.excerpts.is_none(), rows.detached.has_keys());
        let (is_single, mut steps, mut until) = (parses_each || asked.grain == Some(1), (0, 0), None);
        for row in rows_of(self.pipeline.select(rows, range.clone()), range) {
            let time = rows.timestamps[row];
            if Some(time) > until {
                (steps, until) = (self.steps.over(time), Some(self.steps.same_until(time)));
                until = until.min(Some(if is_single { Timestamp::MAX } else { asked.same_until(time) }));
            }
            let found = match outcomes.find(row) {
                _ if steps.0 >= steps.1 => continue,
                Some(known) => known,
                None if parses_each => {
                    asked.found.clear();
                    asked.text.clear();
                    self.find_inputs(asked, (rows, row), stream, line_of(rows, row))?
                }
                None => outcomes.insert(row, self.find_inputs(asked, (rows, row), stream, outcomes.text(row))?),
            };
            let Some(found) = found else { continue };
            let run = Run { found, last_row: row as u32, steps, count: rows.count_of(row), times: [time; 2], until };
            self.stats.rows_kept += run.count;
            let codes = if has_keys && !is_single { asked.codes(rows, found, row) } else { (!is_single).then_some(0) };
            match codes.zip(until) {
                Some((codes, until)) => places.add((found, until, codes), run, asked),
                None => self.finish_run(asked, rows, (&run, None))?,
            }
        }
        Ok(())
    }

    /// Runs the pipeline on the text of a row. Returns the index of its first input, or `None` if it does not pass.
    fn find_inputs(
        &mut self,
        asked: &mut Asked,
        (rows, row): (&Rows, usize),
        stream: &StreamRows,
        text: &[u8],
    ) -> Result<Option<u32>, EvalError> {
        if !self.run_pipeline((rows, row), stream, text)? {
            return Ok(None);
        }
        let (metadata, fields, timestamp) = (&self.metadata, &mut self.fields, rows.timestamps[row]);
        let (labels, first) = (RowLabels { stream: &stream.labels, metadata, fields, timestamp }, asked.found.len());
        for (_, input) in &asked.branch.inputs {
            let (start, mut column) = (asked.text.len(), None);
            match input {
                Input::Time => {}
                Input::Line => asked.text += &as_text(self.pipeline.line(text)),
                Input::Metadata => {
                    let pairs = metadata_pairs(rows.metadata_of(row)).into_iter();
                    asked
                        .text
                        .extend(pairs.filter(|(name, _)| is_searched(name.as_bytes())).flat_map(|it| [it.1, "\n"]));
                }
                Input::Field(name) => {
                    asked.text += labels.own_value(name).unwrap_or_default();
                    column = self.origins.column(name, &labels);
                }
            }
            asked.found.push((start..asked.text.len(), column));
        }
        self.inflation.add(asked.found[first..].iter().map(|found| found.0.len()).max().unwrap_or(0), || {
            source_bytes(text, &stream.labels, rows.metadata_of(row))
        })?;
        Ok(Some(first as u32))
    }

    /// Returns the group of each run, unless the steps can multiply or drop rows, or a measure needs their results. Among many
    /// groups, one search for all is faster, because the processor waits for their memory at once.
    fn place_runs(&mut self, asked: &mut Asked, rows: &Rows) -> Result<Vec<u32>, EvalError> {
        let (mut keys, mut places) = (KeyList::default(), Vec::new());
        let branch = asked.branch.clone();
        let only_computes = |step: &Step| branch.counts() && matches!(step, Step::Call(..) | Step::Extract(..));
        if asked.top.is_some() || !branch.steps.iter().all(only_computes) {
            return Ok(places);
        }
        let is_read = |slot: &Slot| branch.steps.iter().any(|step| step.reads().contains(slot));
        let (reads_only_time, mut computed) =
            (branch.inputs.iter().all(|(slot, input)| *input == Input::Time || !is_read(slot)), None);
        let inputs = Vec::from_iter((0..asked.is_key.len()).filter(|at| asked.is_key[*at]));
        for at in 0..asked.runs.len() {
            inputs.iter().for_each(|input| asked.load(rows, &{ asked.runs[at] }, *input));
            if computed.replace(asked.runs[at].until) != Some(asked.runs[at].until) || !reads_only_time {
                self.interrupt.check()?;
                asked.machine.run(&branch.steps, &mut asked.row, &mut |_| Ok(()))?;
            }
            branch.codec.encode(&asked.row, &mut asked.key);
            keys.push(&asked.key);
            if keys.size_bytes() >= PLACED_BYTES_MAX || at + 1 == asked.runs.len() {
                self.series.place_all(&mut keys, &mut places)?;
            }
        }
        Ok(places)
    }

    /// Runs the steps for a run, and adds the resulting rows to their groups. `place` is its group, if that is known.
    fn finish_run(
        &mut self,
        asked: &mut Asked,
        rows: &Rows,
        (run, place): (&Run, Option<&u32>),
    ) -> Result<(), EvalError> {
        let sorted_by = asked.top.as_ref().and_then(Top::first_slot);
        if let Some(at) = sorted_by.and_then(|first| asked.branch.inputs.iter().position(|(slot, _)| *slot == first)) {
            asked.load(rows, run, at);
            if asked.top.as_ref().is_some_and(|top| !top.may_take(&asked.row)) {
                return Ok(());
            }
        }
        self.interrupt.check()?;
        for at in 0..asked.is_sample.len() {
            if place.is_none() || asked.is_measured[at] {
                asked.load(rows, run, at);
            }
        }
        asked.gather(rows, run, &self.first_entries);
        let Asked { branch, machine, time, top, samples, row, key, .. } = asked;
        let (series, focus, count) = (&mut self.series, self.focus.as_deref(), run.count);
        machine.run(if place.is_some() { &[] } else { &branch.steps }, row, &mut |row| {
            if let Some(top) = top {
                top.add(row, count);
                return Ok(());
            }
            let at = match place {
                Some(at) => *at as usize,
                None => {
                    branch.codec.encode(row, key);
                    series.place_key(key)?
                }
            };
            series.add(at, run.steps, count, 0);
            series.change_summary(at, run.steps, |summary| {
                if let Summary::Measures(group) = summary.get_or_insert_with(|| Summary::Measures(Default::default())) {
                    branch
                        .states
                        .add(group, &Batch { row, count, times: time.map(|it| (it, run.times)), samples, focus });
                }
            });
            Ok(())
        })
    }
}

impl Places {
    /// Adds a run of one row to the run with this key.
    #[inline]
    fn add(&mut self, key: (u32, Timestamp, u64), single: Run, asked: &mut Asked) {
        let at = match self.last {
            Some((last, at)) if last == key => at,
            _ => *self.all.entry(key).or_insert(asked.runs.len() as u32),
        };
        self.last = Some((key, at));
        let Some(run) = asked.runs.get_mut(at as usize) else { return asked.runs.push(single) };
        asked.previous[single.last_row as usize] = std::mem::replace(&mut run.last_row, single.last_row);
        run.count += single.count;
        run.times = [run.times[0].min(single.times[0]), run.times[1].max(single.times[1])];
    }
}

const NO_ROW: u32 = u32::MAX;
/// Size of the keys whose groups are found at once.
const PLACED_BYTES_MAX: usize = 64 << 10;
