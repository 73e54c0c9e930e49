//! Reads a few fields of each entry of a log query. It is planned as a metric query that groups by them, so the store takes
//! them from its columns, and the pipeline runs once for each distinct excerpt.

use std::ops::Range;

use logmesh_base::record::Labels;
use logmesh_base::rows::{Keys, Rows};
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_template::units::Nanoseconds;
use logmesh_template::{Interrupt, parse_float};
use serde::{Deserialize, Serialize};

use super::metric::rows_of;
use super::outcomes::Outcomes;
use super::{line_of, rows_within};
use crate::ast::{Expr, LogExpr, Stage};
use crate::error::{EvalError, PlanError};
use crate::inflation::{Inflation, source_bytes};
use crate::parser::parse;
use crate::pipeline::{Fields, Output, Pairs, Pipeline, RowLabels, push_sanitized};
use crate::plan::{Leaf, Origins, Part, QueryParams, plan};
use crate::selector::StreamMatcher;
use crate::spelling::boolean;

/// The fields to read from the entries of a log query.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound(serialize = "[Vec<String>; KEYS]: Serialize", deserialize = "[Vec<String>; KEYS]: Deserialize<'de>"))]
pub struct FieldScan<const KEYS: usize = 3> {
    part: Part,
    /// The labels for each key. The first one with a value counts.
    keys: [Vec<String>; KEYS],
}

/// Evaluates the rows of a [`FieldScan`]. It belongs to one thread.
#[derive(Debug)]
pub struct FieldReader<const KEYS: usize = 3> {
    matcher: StreamMatcher,
    pipeline: Pipeline,
    origins: Origins,
    keys: [Vec<String>; KEYS],
    sample: Option<String>,
    range: TimeRange,
    reads_lines: bool,
    interrupt: Interrupt,
    metadata: Pairs,
    fields: Fields,
    /// The results of the pipeline in the current block, and the text of their keys.
    found: Vec<Found<KEYS>>,
    text: Vec<u8>,
    needs_text: bool,
    inflation: Inflation,
    failure: Option<EvalError>,
}

/// An entry that has passed the filters.
#[derive(Clone, Copy, Debug)]
pub struct FieldEntry<'a, const KEYS: usize = 3> {
    /// The index of its row.
    pub row: usize,
    /// The index of its stream in [`Rows::streams`].
    pub stream: usize,
    /// The values of the keys. A missing one is empty.
    pub keys: [&'a [u8]; KEYS],
    /// The value of the sample.
    pub sample: FieldSample,
    /// Whether a stage has failed on the line.
    pub has_error: bool,
}

/// The value of a field that should be a number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FieldSample {
    /// The entry lacks the field, or the scan has no sample.
    Missing,
    /// The value is not a number.
    Text,
    /// A number, which can be infinite or NaN.
    Number(f64),
}

/// The result of the pipeline for an excerpt. Each value comes with the column in which the scan may have detached it.
#[derive(Debug)]
struct Found<const KEYS: usize> {
    keys: [(Range<usize>, Option<usize>); KEYS],
    sample: (FieldSample, Option<usize>),
    has_error: bool,
}

impl<const KEYS: usize> FieldScan<KEYS> {
    /// Returns the selectors of the streams that it reads.
    pub fn selectors(&self) -> &[StreamMatcher] {
        self.part.selectors()
    }

    /// Plans the scan of a range that is not empty. Fields can be spelled as in the lines. A query without a parser gets
    /// the stage `fields`.
    pub fn new(
        log: &LogExpr,
        keys: [Vec<&str>; KEYS],
        sample: Option<&str>,
        range: TimeRange,
    ) -> Result<Self, PlanError> {
        let mut log = log.clone();
        if !log.stages.iter().any(Stage::is_parser) {
            log.stages.push(Stage::Fields(Vec::new()));
        }
        let keys = keys.map(|fields| Vec::from_iter(fields.into_iter().map(label_of)));
        let mut labels = keys.concat();
        labels.sort_unstable();
        labels.dedup();
        let (log, length) = (Expr::Log(log), Nanoseconds(i64::try_from(range.nanos()).unwrap_or(i64::MAX)));
        let aggregation = match sample {
            Some(field) => format!("sum_over_time({log} | unwrap {} [{length}])", label_of(field)),
            None => format!("count_over_time({log} [{length}])"),
        };
        let expr = parse(&format!("sum by ({}) ({aggregation})", labels.join(", ")))?;
        let last = Timestamp::from_nanos(range.end.as_nanos().saturating_sub(1));
        Ok(Self { part: plan(&expr, &QueryParams::instant(last))?.part, keys })
    }

    /// Returns the part whose scan provides the rows. It must ask for [each entry](crate::Counter::each_entry).
    pub fn part(&self) -> &Part {
        &self.part
    }
}

impl<const KEYS: usize> FieldReader<KEYS> {
    pub(crate) fn new(leaf: &Leaf, scan: &FieldScan<KEYS>, interrupt: &Interrupt) -> Result<Self, PlanError> {
        let (stages, names, range) = (leaf.live_stages(), leaf.names(), scan.part.range());
        let output = names.as_deref().map_or(Output::All, Output::Names);
        let (metadata, fields, found, text) = Default::default();
        Ok(Self {
            matcher: scan.part.matchers()[0].clone(),
            pipeline: Pipeline::new(&stages, &output)?.at(range.end).until(interrupt.clone()),
            origins: leaf.origins.clone(),
            keys: scan.keys.clone(),
            sample: leaf.aggregation.unwrap.as_ref().map(|unwrap| unwrap.label.clone()),
            range,
            reads_lines: stages.iter().any(Stage::reads_line),
            interrupt: interrupt.clone(),
            metadata,
            fields,
            found,
            text,
            needs_text: false,
            inflation: Inflation::default(),
            failure: None,
        })
    }

    /// Returns whether an excerpt was not enough. The caller must then start again with whole lines.
    pub fn needs_text(&self) -> bool {
        self.needs_text
    }

    /// Returns why the reader has stopped. It has then left out entries.
    pub fn failure(&self) -> Option<&EvalError> {
        self.failure.as_ref()
    }

    /// Calls `take` for each entry that passes the filters. The rows must be [selected](crate::selected). Leaves out entries once
    /// the query is interrupted.
    pub fn read(&mut self, rows: &Rows, mut take: impl FnMut(FieldEntry<'_, KEYS>)) {
        let needs_metadata = self.pipeline.needs_metadata(rows);
        let mut outcomes: Outcomes<'_, Option<u32>> = Outcomes::new(rows, needs_metadata);
        let parses_each = self.reads_lines && rows.excerpts.is_none();
        self.forget();
        for (at, stream) in rows.streams.iter().enumerate() {
            if !self.matcher.may_match(&stream.labels) {
                continue;
            }
            let range = rows_within(rows, &stream.rows, self.range);
            outcomes.begin(&stream.labels, &self.pipeline);
            for row in rows_of(self.pipeline.select(rows, range.clone()), range) {
                let place = (rows, row, needs_metadata);
                let found = match outcomes.find(row) {
                    Some(known) => known,
                    None if parses_each => {
                        self.forget();
                        self.evaluate(place, &stream.labels, line_of(rows, row))
                    }
                    None => outcomes.insert(row, self.evaluate(place, &stream.labels, outcomes.text(row))),
                };
                if self.failure.is_some() {
                    return;
                }
                if let Some(found) = found {
                    take(self.entry(&self.found[found as usize], rows, at, row));
                }
            }
        }
    }

    fn forget(&mut self) {
        self.found.clear();
        self.text.clear();
    }

    /// Runs the pipeline on the text of a row. Returns the index of the result, or `None` if the row does not pass.
    fn evaluate(
        &mut self,
        (rows, row, needs_metadata): (&Rows, usize, bool),
        stream: &Labels,
        line: &[u8],
    ) -> Option<u32> {
        let Self { pipeline, origins, metadata, fields, text, .. } = self;
        self.interrupt.check().ok()?;
        pipeline.set_metadata(metadata, stream, if needs_metadata { rows.metadata_of(row) } else { &[] });
        fields.clear();
        let mut labels = RowLabels { stream, metadata, fields, timestamp: rows.timestamps[row] };
        let passes = pipeline.keeps(line, &mut labels);
        self.needs_text |= rows.excerpts.is_some() && pipeline.doubts_excerpt();
        if !passes {
            return None;
        }
        let value = |name: &String| {
            Some((labels.own_value(name).filter(|value| !value.is_empty())?, origins.column(name, &labels)))
        };
        let keys = self.keys.each_ref().map(|names| {
            let (value, column) = names.iter().find_map(value).unwrap_or_default();
            text.extend_from_slice(value.as_bytes());
            (text.len() - value.len()..text.len(), column)
        });
        let bytes = keys.iter().map(|(range, _)| range.len()).sum();
        self.failure = self.inflation.add(bytes, || source_bytes(line, stream, rows.metadata_of(row))).err();
        let sample = self.sample.as_ref().and_then(value);
        let sample = sample.map_or((FieldSample::Missing, None), |(value, column)| (FieldSample::of(value), column));
        self.found.push(Found { keys, sample, has_error: labels.fields.error().is_some() });
        Some(self.found.len() as u32 - 1)
    }

    /// Returns the entry of a row, with its detached values.
    #[inline(always)]
    fn entry<'a>(&'a self, found: &Found<KEYS>, rows: &'a Rows, stream: usize, row: usize) -> FieldEntry<'a, KEYS> {
        let key = |at: usize| {
            let (range, column) = &found.keys[at];
            let detached = |keys: &'a Keys| Some(keys.get(keys.code(row)? as usize));
            column
                .and_then(|at| rows.detached.keys.get(at))
                .and_then(detached)
                .unwrap_or_else(|| &self.text[range.clone()])
        };
        let detached = found.sample.1.and_then(|at| rows.detached.samples.get(at)?.get(row).copied());
        let sample = detached.filter(|number| !number.is_nan()).map_or(found.sample.0, FieldSample::Number);
        let mut keys = [&[][..]; KEYS];
        for (at, place) in keys.iter_mut().enumerate() {
            *place = key(at);
        }
        FieldEntry { row, stream, keys, sample, has_error: found.has_error }
    }
}

impl FieldSample {
    /// Reads a value that is not empty. A boolean is 1 or 0.
    fn of(value: &str) -> Self {
        let number = boolean(value.as_bytes()).map(f64::from).or_else(|| parse_float(value.trim_ascii()).ok());
        number.map_or(Self::Text, Self::Number)
    }
}

/// Returns the label that parsers make of a field, such as `user_age` for `user.age`.
pub fn label_of(field: &str) -> String {
    let mut label = String::new();
    push_sanitized(&mut label, field.as_bytes());
    label
}
