//! Takes the samples of a comparison, on a node that stores the lines. Extracts all fields only from sampled lines.

use logmesh_base::record::{Labels, put_metadata};
use logmesh_base::rows::{self, Rows, StreamRows};
use logmesh_base::time::TimeRange;
use logmesh_logql::{
    EvalError, Expr, LineFilter, LineTest, LogExpr, PlanError, RowPipeline, Stage, StreamMatcher, parse, rows_within,
};
use logmesh_template::Interrupt;
use twox_hash::XxHash3_64;

use super::keys::told_apart;
use super::sample::{Line, Samples};
use super::{Comparison, FieldSource, LineSet};

/// Tells the store which lines a comparison needs.
#[derive(Debug)]
pub struct SampleScan {
    matchers: [StreamMatcher; 2],
    /// The line filters that both sets have.
    tests: Vec<LineTest>,
}

impl SampleScan {
    /// Returns the selectors of both sets.
    pub fn selectors(&self) -> &[StreamMatcher] {
        &self.matchers
    }

    /// Returns tests that all lines of both sets pass. `interrupt` cancels them.
    pub fn line_tests<'a>(&'a self, interrupt: &'a Interrupt) -> Vec<rows::LineTest<'a>> {
        self.tests.iter().map(|test| test.for_scan(interrupt)).collect()
    }
}

/// Assigns lines to the two sets, and samples them.
#[derive(Debug)]
pub struct SampleRunner {
    sets: [SetRunner; 2],
    samples: Samples,
    interrupt: Interrupt,
}

impl SampleRunner {
    /// Compiles a comparison, or returns why one of its queries is invalid. `interrupt` cancels the runner.
    pub fn new(comparison: &Comparison, interrupt: &Interrupt) -> Result<(Self, SampleScan), String> {
        let log = |set: &LineSet| match parse(&set.query).map_err(|error| error.to_string())? {
            Expr::Log(log) => Ok(log),
            Expr::Metric(_) => Err("a comparison needs log queries, not metric queries".to_owned()),
        };
        let logs = [log(&comparison.sets[0])?, log(&comparison.sets[1])?];
        Self::compile(comparison, &logs, interrupt).map_err(|error| error.to_string())
    }

    fn compile(
        comparison: &Comparison,
        logs: &[LogExpr; 2],
        interrupt: &Interrupt,
    ) -> Result<(Self, SampleScan), PlanError> {
        let set = |at: usize| SetRunner::new(&logs[at], comparison.sets[at].range, interrupt);
        let sets = [set(0)?, set(1)?];
        let common = line_filters(&logs[0]).filter(|filter| line_filters(&logs[1]).any(|other| other == *filter));
        let tests = common.map(LineTest::new).collect::<Result<_, _>>()?;
        let scan = SampleScan { matchers: sets.each_ref().map(|set| set.matcher.clone()), tests };
        Ok((Self { sets, samples: Samples::new(comparison.limit), interrupt: interrupt.clone() }, scan))
    }

    /// Processes the rows in one of [`Comparison::ranges`]. Rows that belong to neither set are ignored.
    pub fn add_rows(&mut self, rows: &Rows, range: TimeRange) -> Result<(), EvalError> {
        for stream in &rows.streams {
            let seed = XxHash3_64::oneshot(&stream.labels.to_bytes());
            let mut is_taken = vec![false; stream.rows.len()];
            for (set, sample) in self.sets.iter_mut().zip(&mut self.samples.0) {
                for row in set.candidates(rows, stream, range) {
                    self.interrupt.check()?;
                    let is_taken = &mut is_taken[row - stream.rows.start];
                    if !*is_taken && set.filters.keeps(rows, &stream.labels, row) {
                        *is_taken = true;
                        sample.add(hash(seed, rows, row), || set.line(rows, &stream.labels, row));
                    }
                }
            }
        }
        Ok(self.interrupt.check()?)
    }

    /// Returns the samples.
    pub fn finish(self) -> Samples {
        self.samples
    }
}

/// The compiled query of one set.
#[derive(Debug)]
struct SetRunner {
    matcher: StreamMatcher,
    range: TimeRange,
    filters: RowPipeline,
    extractor: RowPipeline,
    /// Whether the query only has filters, so that the stage `fields` extracts.
    only_filters: bool,
    /// Whether the query extracts single keys.
    has_keys: bool,
}

impl SetRunner {
    fn new(log: &LogExpr, range: TimeRange, interrupt: &Interrupt) -> Result<Self, PlanError> {
        let prepare = |pipeline: RowPipeline| pipeline.at(range.end).until(interrupt);
        let only_filters = log.stages.iter().all(Stage::is_filter);
        let fields = [Stage::Fields(Vec::new())];
        Ok(Self {
            matcher: StreamMatcher::new(&log.selector)?,
            range,
            filters: prepare(RowPipeline::filtering(&log.stages)?),
            extractor: prepare(RowPipeline::extracting(if only_filters { &fields } else { &log.stages })?),
            only_filters,
            has_keys: log.stages.iter().any(|stage| matches!(stage, Stage::Json(paths) if !paths.is_empty())),
        })
    }

    /// Returns the rows that match the selector, the time range and the line filters.
    fn candidates(&self, rows: &Rows, stream: &StreamRows, within: TimeRange) -> Vec<usize> {
        if !self.matcher.may_match(&stream.labels) {
            return Vec::new();
        }
        let range = rows_within(rows, &rows_within(rows, &stream.rows, within), self.range);
        let mut found = self.filters.candidates(rows, range);
        if self.matcher.is_open(&stream.labels) {
            found.retain(|row| self.matcher.matches_record(&stream.labels, rows.metadata_of(*row)));
        }
        found
    }

    fn line(&mut self, rows: &Rows, stream: &Labels, row: usize) -> Line {
        let source = match rows.line(row).trim_ascii_start() {
            _ if !self.only_filters => FieldSource::Query,
            [b'{', ..] => FieldSource::Json,
            _ => FieldSource::Logfmt,
        };
        let labels = self.extractor.labels(rows, stream, row);
        // A selector cannot match a label that a stage has renamed.
        let stream_source = if labels.stream_changed() { FieldSource::Query } else { FieldSource::Labels };
        let mut fields = [
            (stream_source, encode(labels.stream_labels())),
            (FieldSource::Metadata, encode(labels.metadata_labels())),
            (source, encode(labels.parsed_labels())),
        ];
        if self.has_keys || labels.has_equal_names() {
            let parsed = Vec::from_iter(labels.parsed_labels().map(|(name, value)| (name.into(), value.into())));
            let mut forms = vec![rows.line(row), self.extractor.line(rows.line(row))];
            forms.dedup();
            fields[2].1 = encode(told_apart(&parsed, &forms).iter().map(|(name, value)| (&**name, &**value)));
        }
        Line { timestamp: rows.timestamps[row], fields }
    }
}

/// Returns the hash of a row, given that of its stream. All releases must compute the same hash.
fn hash(stream: u64, rows: &Rows, row: usize) -> u64 {
    let (line, metadata) = (XxHash3_64::oneshot(rows.line(row)), XxHash3_64::oneshot(rows.metadata_of(row)));
    let parts = [stream, rows.timestamps[row].as_nanos().cast_unsigned(), line, metadata];
    XxHash3_64::oneshot(parts.map(u64::to_le_bytes).as_flattened())
}

pub(super) fn encode<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Box<[u8]> {
    let mut bytes = Vec::new();
    for (name, value) in pairs.filter(|(name, value)| name.len() <= TEXT_BYTES_MAX && !value.is_empty()) {
        put_metadata(&mut bytes, name, if value.len() <= TEXT_BYTES_MAX { value } else { "" });
    }
    bytes.into()
}

/// Returns the line filters that see the stored line.
fn line_filters(log: &LogExpr) -> impl Iterator<Item = &LineFilter> {
    log.stages.iter().take_while(|stage| !stage.changes_line()).filter_map(|stage| match stage {
        Stage::LineFilter(filter) if !filter.keeps_all() => Some(filter),
        _ => None,
    })
}

/// Maximum length of a name or value. A field with a longer name is ignored. A longer value only counts as present.
pub(super) const TEXT_BYTES_MAX: usize = 512;
