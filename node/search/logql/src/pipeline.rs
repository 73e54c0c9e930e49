//! Compiled pipelines. Line filters run first and over whole columns. Parsers, label filters and other stages then run
//! line by line and extract only the labels that the query needs.

mod escape_sequences;
mod fields;
mod filter;
mod format;
mod json;
mod labels;
mod line;
mod live;
mod logfmt;
mod numbered;
mod reader;
mod rivals;
mod shown;
mod step;
mod value_automaton;

use std::ops::Range;

use logmesh_base::reading::Reading;
use logmesh_base::record::{CHUNK_ID, DETECTED_LEVEL, Labels};
use logmesh_base::rows::{Rows, UNWRAPPED};
use logmesh_base::time::Timestamp;
use logmesh_template::{Interrupt, Names};

use crate::ast::{FormatValue, LabelFilter, LabelPick, Stage};
use crate::error::PlanError;
pub(crate) use filter::Filter;
pub(crate) use format::compile as compile_template;
pub(crate) use json::unescape;
pub use json::{KeyedValue, keyed_values, push_sanitized};
use labels::Wanted;
pub use labels::{ERROR, ERROR_DETAILS, FIELDS_MAX, FieldLimit, RowLabels};
pub(crate) use labels::{Fields, Kind, METADATA_MAX, Pairs, as_text, bare_name, family};
pub use line::LineTest;
pub(crate) use live::live_stages;
pub(crate) use logfmt::scan as scan_logfmt;
pub(crate) use numbered::NumberedFields;
pub(crate) use reader::{Reader, ValueTest, convert, hides_fields};
pub(crate) use shown::LineReader;
pub(crate) use step::ENTRY;
use step::{Run, Scratch, Step};
pub(crate) use value_automaton::expressions;

/// The labels that the caller needs from the lines that pass the filters.
pub(crate) enum Output<'a> {
    /// No labels, only whether a line passes. Parsers after the last filter do not run.
    FilterOnly,
    /// All.
    All,
    /// Only these labels. All parsers still run, because their errors affect the result.
    Names(&'a [String]),
}

/// The compiled stages of a log expression, with buffers for one thread.
#[derive(Debug)]
pub(crate) struct Pipeline {
    /// The line filters before the first stage that changes the line. They run before all other stages.
    line_tests: Vec<LineTest>,
    steps: Vec<Step>,
    /// The index of the first step that changes the line.
    first_change: Option<usize>,
    wanted: Wanted,
    /// The needed metadata. A search for words needs all of it, but no more fields.
    wanted_metadata: Wanted,
    /// Whether a stage reads a line that an earlier stage may have changed.
    reads_changed_line: bool,
    now: Timestamp,
    interrupt: Interrupt,
    scratch: Scratch,
}

/// The rows that pass the line filters.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    /// All rows.
    All,
    /// These rows, in ascending order.
    Some(Vec<usize>),
}

impl Pipeline {
    /// Compiles stages so that they produce `output`.
    pub(crate) fn new(stages: &[Stage], output: &Output<'_>) -> Result<Self, PlanError> {
        Self::reading(stages, output, Reading::PRESENT)
    }

    /// Like [`Pipeline::new`], with this reading of words and fields.
    pub(crate) fn reading(stages: &[Stage], output: &Output<'_>, reading: Reading) -> Result<Self, PlanError> {
        let (mut line_tests, mut steps) = (Vec::new(), Vec::new());
        let mut needed = NeededLabels::default();
        let mut line_changed = false;
        for stage in stages {
            match stage {
                // Ignore empty filters. Clients send them before the user has typed a text.
                Stage::LineFilter(filter) if filter.keeps_all() => {}
                Stage::LineFilter(filter) if !line_changed && !filter.searches_metadata() => {
                    line_tests.push(LineTest::new(filter)?)
                }
                stage => steps.push(Step::new(stage, reading)?),
            }
            line_changed |= stage.changes_line();
            needed.add(stage)?;
        }
        // Run the cheapest filters first. Their order does not affect the result.
        line_tests.sort_by_key(LineTest::cost);
        match output {
            Output::All => needed.all = true,
            Output::Names(more) => needed.names.extend(more.iter().cloned()),
            Output::FilterOnly => {
                let last = steps.iter().rposition(Step::filters);
                steps.truncate(last.map_or(0, |last| last + 1));
            }
        }
        if needed.all {
            needed.names.extend(stages.iter().flat_map(kept_names));
        }
        let wanted = Wanted::new(needed.names, needed.all);
        let mut wanted_metadata = wanted.clone();
        wanted_metadata.is_all |= stages.iter().any(Stage::searches_metadata);
        let (now, reads_changed_line) = (Timestamp::from_nanos(0), reads_changed_line(stages));
        let (interrupt, scratch) = Default::default();
        let first_change = steps.iter().position(Step::changes_line);
        Ok(Self {
            line_tests,
            steps,
            first_change,
            wanted,
            wanted_metadata,
            reads_changed_line,
            now,
            interrupt,
            scratch,
        })
    }

    /// Sets the time that `now` returns in templates. It must be the same on all nodes.
    pub(crate) fn at(self, now: Timestamp) -> Self {
        Self { now, ..self }
    }

    /// Sets the flag that cancels the query.
    pub(crate) fn until(self, interrupt: Interrupt) -> Self {
        Self { interrupt, ..self }
    }

    /// Makes templates treat times as in older releases, so that a stored deletion keeps its lines.
    pub(crate) fn for_deletion(mut self) -> Self {
        for step in &mut self.steps {
            match step {
                Step::LineFormat(format) => format.use_older_times(),
                Step::LabelFormat(formats) => formats.use_older_times(),
                _ => {}
            }
        }
        self
    }

    /// Sets the fields that count towards the limit of a line.
    pub(crate) fn counting(mut self, limit: FieldLimit) -> Self {
        (self.wanted.limit, self.scratch.json.limit) = (limit, limit);
        self
    }

    /// Returns whether any stage runs line by line.
    pub(crate) fn has_steps(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Applies the line filters to the rows in `range`. After a cancellation, the result is meaningless.
    pub(crate) fn select(&self, rows: &Rows, range: Range<usize>) -> Selection {
        let Some((first, others)) = self.line_tests.split_first() else { return Selection::All };
        let mut found = first.scan(rows, range, &self.interrupt);
        for test in others {
            found.retain(|row| !self.interrupt.is_raised() && test.matches(rows.line(*row)));
        }
        Selection::Some(found)
    }

    /// Like [`Pipeline::select`], for one line.
    pub(crate) fn selects(&self, line: &[u8]) -> bool {
        self.line_tests.iter().all(|test| test.matches(line))
    }

    /// Returns whether [`Pipeline::keeps`] needs the metadata of these rows.
    pub(crate) fn needs_metadata(&self, rows: &Rows) -> bool {
        match self.wanted_metadata.only() {
            None => !rows.metadata_at.is_empty(),
            Some(_) => rows.metadata.iter().any(|metadata| self.reads_metadata(metadata)),
        }
    }

    /// Returns whether [`Pipeline::keeps`] needs any of this metadata.
    pub(crate) fn reads_metadata(&self, metadata: &[u8]) -> bool {
        logmesh_base::varint::pairs(metadata).any(|(name, _)| self.wanted_metadata.may_depend_on(name))
    }

    /// Returns whether the stages or their caller may depend on a label of the stream.
    pub(crate) fn needs_label(&self, name: &str) -> bool {
        self.wanted.may_depend_on(name.as_bytes())
    }

    /// Replaces `pairs` by the part of a row's metadata that the stages and their caller need.
    pub(crate) fn set_metadata(&self, pairs: &mut Pairs, stream: &Labels, metadata: &[u8]) {
        pairs.set_wanted_metadata(stream, metadata, &self.wanted_metadata);
    }

    /// Like [`Pipeline::set_metadata`], for a row that is added to a series.
    pub(crate) fn set_series_metadata(&self, pairs: &mut Pairs, stream: &Labels, metadata: &[u8]) {
        self.set_metadata(pairs, stream, metadata);
        if !self.wanted.is_named(CHUNK_ID) {
            pairs.remove(CHUNK_ID);
        }
    }

    /// Returns whether two streams agree in all labels that the stages and their caller need.
    pub(crate) fn treats_alike(&self, one: &Labels, other: &Labels) -> bool {
        match self.wanted.only() {
            None => one == other,
            Some(names) => names.iter().all(|name| one.value(name) == other.value(name)),
        }
    }

    /// Runs all stages except the leading line filters on one line, and returns whether the line passes. The caller
    /// must clear the fields of `row` first.
    pub(crate) fn keeps(&mut self, line: &[u8], row: &mut RowLabels<'_>) -> bool {
        self.scratch.begin();
        let mut run = Run { stored: line, wanted: &self.wanted, now: self.now, scratch: &mut self.scratch };
        let passes = match self.first_change.and_then(|at| Some((at, memchr::memchr(UNWRAPPED, line)?))) {
            Some((at, end)) => run.unwrapped(self.steps.split_at_mut(at + 1), end, row),
            None => self.steps.iter_mut().all(|step| step.run(&mut run, row)),
        };
        row.fields.finish();
        passes
    }

    /// Returns the last line given to [`Pipeline::keeps`], as changed by the stages. Clients see this version of the
    /// line, and functions that count bytes use its length.
    pub(crate) fn line<'l>(&'l self, stored: &'l [u8]) -> &'l [u8] {
        self.scratch.line(stored)
    }

    /// Returns the length of the last line given to [`Pipeline::keeps`], if a stage has changed it.
    pub(crate) fn changed_len(&self) -> Option<usize> {
        self.scratch.changed_len()
    }

    /// Returns whether the last result of [`Pipeline::keeps`] may be wrong if the line was an excerpt. Excerpts are chosen
    /// on the assumption that `line_format` succeeds.
    pub(crate) fn doubts_excerpt(&self) -> bool {
        self.reads_changed_line && self.scratch.format_failed
    }
}

/// Returns the names of the labels that stages read, or `None` if a template is invalid or may read any.
pub fn needed_labels(stages: &[Stage]) -> Option<Vec<String>> {
    let mut needed = NeededLabels::default();
    stages.iter().try_for_each(|stage| needed.add(stage)).ok()?;
    (!needed.all).then_some(needed.names)
}

/// Returns whether stages may read the level that a node has detected.
pub fn reads_level(stages: &[Stage]) -> bool {
    needed_labels(stages).is_none_or(|names| names.iter().any(|name| name == DETECTED_LEVEL))
}

/// Returns the number of stages that see the stored line.
pub(crate) fn unchanged(stages: &[Stage]) -> usize {
    stages.iter().position(Stage::changes_line).unwrap_or(stages.len())
}

/// Returns the labels that a stage `keep` names without testing them.
fn kept_names(stage: &Stage) -> Vec<String> {
    let Stage::Keep(picks) = stage else { return Vec::new() };
    picks.iter().filter_map(|pick| if let LabelPick::Name(name) = pick { Some(name.clone()) } else { None }).collect()
}

/// Returns whether a stage reads a line that an earlier stage may have changed.
fn reads_changed_line(stages: &[Stage]) -> bool {
    stages.iter().skip_while(|stage| !stage.changes_line()).skip(1).any(Stage::reads_line)
}

/// The labels that the stages need.
#[derive(Default)]
struct NeededLabels {
    all: bool,
    names: Vec<String>,
}

impl NeededLabels {
    fn add(&mut self, stage: &Stage) -> Result<(), PlanError> {
        match stage {
            Stage::LabelFilter(filter) | Stage::LabelsOrWords(Some(filter), _) => {
                collect_names(filter, &mut self.names)
            }
            Stage::LineFormat(template) => self.add_template("line", template)?,
            Stage::LabelFormat(formats) => {
                for format in formats {
                    match &format.value {
                        FormatValue::Rename(from) => self.names.push(from.clone()),
                        FormatValue::Template(template) => self.add_template("label", template)?,
                    }
                }
            }
            Stage::Drop(picks) | Stage::Keep(picks) => {
                for pick in picks {
                    if let LabelPick::Matcher(matcher) = pick {
                        self.names.push(matcher.name.clone());
                    }
                }
            }
            Stage::LineFilter(_)
            | Stage::Json(_)
            | Stage::Logfmt { .. }
            | Stage::Fields(_)
            | Stage::LabelsOrWords(None, _)
            | Stage::Pattern(_)
            | Stage::Regexp(_)
            | Stage::Unpack
            | Stage::Decolorize => {}
        }
        Ok(())
    }

    fn add_template(&mut self, name: &'static str, template: &str) -> Result<(), PlanError> {
        match compile_template(name, template)?.names() {
            Names::All => self.all = true,
            Names::Some(names) => self.names.extend(names),
        }
        Ok(())
    }
}

/// Adds the names of the labels that a filter uses.
pub(crate) fn collect_names(filter: &LabelFilter, names: &mut Vec<String>) {
    match filter {
        LabelFilter::Text(matcher) => names.push(matcher.name.clone()),
        LabelFilter::Compare { name, .. } | LabelFilter::Ip { name, .. } => names.push(name.clone()),
        LabelFilter::And(left, right) | LabelFilter::Or(left, right) => {
            collect_names(left, names);
            collect_names(right, names);
        }
    }
}
