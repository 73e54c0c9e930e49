//! Describes which lines a query needs, so that the store reads the others only as far as the filters need them.

use std::sync::atomic::{AtomicBool, Ordering};

use logmesh_base::rows::{Needs, Picking, Rows, Shorten};
use logmesh_base::time::Timestamp;
use logmesh_template::Interrupt;
use parking_lot::Mutex;

use super::outcomes::Outcomes;
use crate::ast::{LabelFilter, MatchOp, Matcher, Stage};
use crate::conditions::conjuncts;
use crate::pipeline::{ERROR, Fields, Output, Pairs, Pipeline, RowLabels, bare_name, collect_names, live_stages};
use crate::plan::{Leaf, NeededFields, QueryParams, unwrap_searches};

/// How a query picks its lines. Threads can share it.
#[derive(Debug)]
pub struct Picker {
    /// The stages up to a filter, without the line filters that the store applies.
    stages: Vec<Stage>,
    /// `None` if the stages need whole lines.
    fields: Option<NeededFields>,
    limit: Option<usize>,
    /// Whether a row has passed only because its excerpt was not enough to decide.
    has_guessed: AtomicBool,
    now: Timestamp,
    interrupt: Interrupt,
    /// The compiled stages that no thread uses at the moment.
    idle: Mutex<Vec<Pipeline>>,
}

impl Picker {
    /// Returns how a log query picks its lines.
    pub(crate) fn new(stages: &[Stage], params: &QueryParams, interrupt: &Interrupt) -> Self {
        let mut all = filter_stages(stages);
        unwrap_searches(&mut all);
        let (stages, fields) = match first_filters(&all) {
            Some((stages, fields)) => (stages, Some(fields)),
            None => (all.clone(), None),
        };
        // With an interval, the result skips lines.
        let limit = (params.interval.is_none() && stages.len() == all.len()).then_some(params.limit as usize);
        Self { limit, ..Self::with(stages, fields, params.end, interrupt) }
    }

    /// Returns the filters with which all aggregations begin, if the rest needs more of a line than they do, or if they
    /// ask for a rare capture. `needed` has the fields of the aggregations.
    pub(super) fn before(
        leaves: &[Leaf],
        needed: Option<&NeededFields>,
        now: Timestamp,
        interrupt: &Interrupt,
    ) -> Option<Self> {
        let common = leaves.iter().map(|leaf| &leaf.aggregation.log.stages[..]).reduce(|common, stages| {
            &common[..common.iter().zip(stages).take_while(|(one, other)| one == other).count()]
        });
        let (stages, fields) = first_filters(&filter_stages(common?))?;
        let saves_work = needed.is_none_or(|needed| needed.exceeds(&fields)) || captured(&stages).is_some();
        saves_work.then(|| Self::with(stages, Some(fields), now, interrupt))
    }

    fn with(stages: Vec<Stage>, fields: Option<NeededFields>, now: Timestamp, interrupt: &Interrupt) -> Self {
        fields.iter().for_each(|fields| fields.cancel_with(interrupt));
        let (has_guessed, idle) = Default::default();
        Self { stages, fields, limit: None, has_guessed, now, interrupt: interrupt.clone(), idle }
    }

    fn compile(&self) -> Pipeline {
        let pipeline = Pipeline::new(&self.stages, &Output::FilterOnly);
        pipeline.expect("the runner has compiled the same stages").at(self.now).until(self.interrupt.clone())
    }

    fn filter(&self, pipeline: &mut Pipeline, rows: &Rows) -> Vec<u32> {
        let (needs_metadata, needs_lines) = (pipeline.needs_metadata(rows), self.fields.is_none());
        let (mut metadata, mut fields) = (Pairs::default(), Fields::default());
        let (mut outcomes, mut passing, mut count) = (Outcomes::new(rows, needs_metadata), vec![0; rows.len()], 0);
        for stream in &rows.streams {
            outcomes.begin(&stream.labels, pipeline);
            let mut keeps = |row: usize, text: &[u8]| {
                pipeline.set_metadata(
                    &mut metadata,
                    &stream.labels,
                    if needs_metadata { rows.metadata_of(row) } else { &[] },
                );
                fields.clear();
                let (metadata, fields, timestamp) = (&metadata, &mut fields, rows.timestamps[row]);
                let mut labels = RowLabels { stream: &stream.labels, metadata, fields, timestamp };
                let passes = !self.interrupt.is_raised() && pipeline.keeps(text, &mut labels);
                let is_guess = !needs_lines && pipeline.doubts_excerpt();
                if is_guess {
                    self.has_guessed.store(true, Ordering::Relaxed);
                }
                passes || is_guess
            };
            let mut rest = stream.rows.clone();
            while let Some(row) = rest.next() {
                let passes = match outcomes.find(row) {
                    Some(known) => known,
                    None if needs_lines => keeps(row, rows.line(row)),
                    None => outcomes.insert(row, keeps(row, outcomes.text(row))),
                };
                // Has no branch, because the processor could not predict it.
                passing[count] = row as u32;
                count += usize::from(passes);
                if !needs_lines {
                    count = outcomes.take_known(&mut rest, &mut passing, count);
                }
            }
        }
        passing.truncate(count);
        passing
    }
}

impl Picking for Picker {
    fn limit(&self) -> Option<usize> {
        self.limit.filter(|_| !self.has_guessed.load(Ordering::Relaxed))
    }

    fn needs(&self) -> Option<Needs> {
        (!self.stages.is_empty()).then(|| match self.fields {
            Some(_) if self.stages.iter().any(Stage::reads_line) => Needs::Excerpts,
            Some(_) => Needs::Metadata,
            None => Needs::Lines,
        })
    }

    fn shorten(&self) -> Option<&dyn Shorten> {
        Some(self.fields.as_ref()?)
    }

    fn captured(&self) -> Option<(&str, &str)> {
        captured(&self.stages)
    }

    fn passing(&self, rows: &Rows) -> Vec<u32> {
        let idle = self.idle.lock().pop();
        let mut pipeline = idle.unwrap_or_else(|| self.compile());
        let passing = self.interrupt.within(|| self.filter(&mut pipeline, rows));
        self.idle.lock().push(pipeline);
        passing
    }
}

/// Returns the stages that decide whether a line passes.
pub(super) fn filter_stages(stages: &[Stage]) -> Vec<Stage> {
    live_stages(
        &stages[..stages.iter().rposition(Stage::is_filter).map_or(0, |last| last + 1)],
        &Output::FilterOnly,
        false,
    )
}

/// Returns the longest beginning of the stages that ends with a filter and needs no whole lines, and its fields. Stops
/// before a line is parsed again if a label is tested before that, because each changed line runs through the pipeline.
fn first_filters(stages: &[Stage]) -> Option<(Vec<Stage>, NeededFields)> {
    let mut after_change = stages.iter().enumerate().skip_while(|(_, stage)| !stage.changes_line()).skip(1);
    let reparsed = after_change.find(|(_, stage)| stage.reads_line() && !stage.is_filter()).map(|(at, _)| at);
    let len = reparsed.filter(|at| stages[..*at].iter().any(tests_label)).unwrap_or(stages.len());
    let ends = (1..=len).rev().filter(|end| stages[end - 1].is_filter());
    ends.take(ATTEMPTS_MAX).find_map(|end| Some((stages[..end].to_vec(), NeededFields::of_filters(&stages[..end])?)))
}

/// Returns a label and the id or address that it must be, if only `pattern` and `regexp` precede this filter. They copy their
/// captures from the line, and searching a block for a rare text is faster than printing all its captures.
fn captured(stages: &[Stage]) -> Option<(&str, &str)> {
    let is_capturing = |stage: &Stage| matches!(stage, Stage::Pattern(_) | Stage::Regexp(_));
    let is_plain =
        |stage: &&Stage| is_capturing(stage) || matches!(stage, Stage::LineFilter(_) | Stage::LabelFilter(_));
    let filters = stages.iter().take_while(is_plain).skip_while(|stage| !is_capturing(stage));
    let filters = filters.filter_map(|stage| if let Stage::LabelFilter(filter) = stage { Some(filter) } else { None });
    filters.flat_map(conjuncts).find_map(|filter| {
        let LabelFilter::Text(Matcher { name, op: MatchOp::Equal, value }) = filter else { return None };
        // The pipeline adds labels with such names, and replaces invalid UTF-8.
        let is_copied = !name.contains("__") && bare_name(name).is_none() && value.is_ascii();
        let is_rare = value.bytes().filter(u8::is_ascii_digit).count() >= RARE_DIGITS_MIN;
        (is_copied && is_rare).then_some((name.as_str(), value.as_str()))
    })
}

/// Returns whether a stage tests a label other than the error, which few lines have.
fn tests_label(stage: &Stage) -> bool {
    let mut names = Vec::new();
    if let Stage::LabelFilter(filter) = stage {
        collect_names(filter, &mut names);
    }
    names.iter().any(|name| name != ERROR)
}

/// Maximum beginnings of a pipeline that are examined, so that planning a long one takes linear time.
const ATTEMPTS_MAX: usize = 8;
/// Number of digits from which a value is probably an id or an address, and not a status, a port or a route.
const RARE_DIGITS_MIN: usize = 6;
