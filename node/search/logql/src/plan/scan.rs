//! Divides the work of a part on its own node: the store applies the line filters while it reads, and a [`Runner`] does
//! the rest.

use std::sync::Arc;

use logmesh_base::condition::Condition;
use logmesh_base::rows::{self, Shorten};
use logmesh_template::Interrupt;

use super::excerpt::{NeededFields, unwrap_searches};
use super::{Part, Work};
use crate::ast::{LineFilter, LineOp, LinePattern, LogExpr, Stage};
use crate::error::PlanError;
use crate::pipeline::{LineTest, unchanged};
use crate::runner::{Counter, EntryReader, FieldReader, FieldScan, Implied, Picker, Runner};

/// A part of a query, prepared for a scan of this node's records.
#[derive(Debug)]
pub struct PartScan<'a> {
    part: &'a Part,
    /// The work without the line filters that the store applies.
    work: Work,
    tests: Vec<LineTest>,
    condition: Condition,
    /// The fields that the work needs, if it does not need whole lines.
    fields: Option<Arc<NeededFields>>,
}

impl<'a> PartScan<'a> {
    pub(super) fn new(part: &'a Part, mut work: Work) -> Result<Self, PlanError> {
        if let Work::Metric { leaves, .. } = &mut work {
            leaves.iter_mut().for_each(|leaf| leaf.aggregation.log.stages = leaf.live_stages());
        }
        logs_of(&mut work).into_iter().for_each(|log| add_packed_filters(&mut log.stages));
        let condition = work.condition();
        let mut logs = logs_of(&mut work);
        // The store applies the same filters to all rows, so the aggregations of a query must agree.
        let first: Vec<LineFilter> = logs.first().iter().flat_map(|log| line_filters(log)).cloned().collect();
        let are_equal = logs.iter().all(|log| line_filters(log).eq(&first));
        let mut tests = Vec::new();
        if are_equal {
            tests = first.iter().map(LineTest::new).collect::<Result<_, _>>()?;
            tests.sort_by_key(LineTest::cost);
            for log in &mut logs {
                let changed = log.stages.split_off(unchanged(&log.stages));
                log.stages.retain(|stage| !matches!(stage, Stage::LineFilter(_)));
                log.stages.extend(changed);
            }
        }
        let fields = match &mut work {
            Work::Log(_) => None,
            Work::Metric { leaves, .. } => {
                if let [leaf] = &mut leaves[..]
                    && leaf.needs_only_names()
                {
                    unwrap_searches(&mut leaf.aggregation.log.stages);
                }
                NeededFields::of(leaves).map(Arc::new)
            }
        };
        Ok(Self { part, work, tests, condition, fields })
    }

    /// Returns a condition that every entry meets if it contributes to the result of this scan.
    pub fn condition(&self) -> &Condition {
        &self.condition
    }

    /// Returns the tests that the store must apply to the lines. `interrupt` cancels them.
    pub fn line_tests(&self, interrupt: &'a Interrupt) -> Vec<rows::LineTest<'_>> {
        self.tests.iter().map(|test| test.for_scan(interrupt)).collect()
    }

    /// Returns whether the runner reads the text of lines. If not, the caller may leave `Rows::lines` empty, but must
    /// provide all other columns.
    pub fn needs_lines(&self) -> bool {
        self.work.needs_lines()
    }

    /// Returns how to shorten lines, or `None` if the runner needs the whole lines.
    pub fn shorten(&self) -> Option<&dyn Shorten> {
        Some(self.fields.as_deref()?)
    }

    /// Returns how a metric query counts entries, or `None` for a log query. `interrupt` cancels its filters.
    pub fn counter(&self, interrupt: &Interrupt) -> Result<Option<Counter>, PlanError> {
        Counter::new(&self.work, self.part, self.fields.clone(), interrupt)
    }

    /// Returns how a log query picks its lines, or `None` for a metric query. `interrupt` cancels its filters.
    pub fn picker(&self, interrupt: &Interrupt) -> Option<Picker> {
        match &self.work {
            Work::Log(log) => Some(Picker::new(&log.stages, &self.part.params, interrupt)),
            Work::Metric { .. } => None,
        }
    }

    /// Returns a reader that evaluates the rest of a log query row by row, or `None` for a metric query. Readers with the same
    /// `seed` give equal entries the same key.
    pub fn entry_reader(&self, implied: Implied<'_>, seed: u64) -> Result<Option<EntryReader>, PlanError> {
        match &self.work {
            Work::Log(log) => EntryReader::new(&log.stages, implied, self.part.params.end, seed).map(Some),
            Work::Metric { .. } => Ok(None),
        }
    }

    /// Returns a reader for `fields`, if this is the scan of its part.
    pub fn field_reader<const KEYS: usize>(
        &self,
        fields: &FieldScan<KEYS>,
        interrupt: &Interrupt,
    ) -> Result<FieldReader<KEYS>, PlanError> {
        match &self.work {
            Work::Metric { leaves, .. } if leaves.len() == 1 => FieldReader::new(&leaves[0], fields, interrupt),
            Work::Metric { .. } | Work::Log(_) => Err(PlanError::Unsupported("not a scan of fields".to_owned())),
        }
    }

    /// Returns a runner that evaluates the rest of the part.
    pub fn runner(&self) -> Result<Runner, PlanError> {
        Runner::new(&self.work, self.part)
    }
}

/// Divides work into one piece for each way in which its aggregations read lines. In a single scan, the store could apply
/// no line filter, and would have to rebuild all lines.
pub(super) fn split(work: &Work) -> Vec<Work> {
    let Work::Metric { leaves, grid } = work else { return vec![work.clone()] };
    let (mut ways, mut way_of) = (Vec::new(), Vec::new());
    for leaf in leaves {
        let log = &leaf.aggregation.log;
        let mut unchanged = log.stages[..unchanged(&log.stages)].iter();
        let captures = unchanged.find(|stage| matches!(stage, Stage::Pattern(_) | Stage::Regexp(_) | Stage::Fields(_)));
        let way = (line_filters(log).collect::<Vec<_>>(), captures);
        way_of.push(ways.iter().position(|other| *other == way).unwrap_or_else(|| {
            ways.push(way);
            ways.len() - 1
        }));
    }
    if !(2..=SCANS_MAX).contains(&ways.len()) {
        return vec![work.clone()];
    }
    let piece = |way: usize| {
        let mut leaves = leaves.clone();
        for (leaf, _) in leaves.iter_mut().zip(&way_of).filter(|(_, other)| **other != way) {
            leaf.is_left_out = true;
            leaf.aggregation.log.stages.clear();
        }
        Work::Metric { leaves, grid: *grid }
    };
    (0..ways.len()).map(piece).collect()
}

/// Adds filters before `unpack` that all lines pass which pass the filters after it. A packed line contains the text of
/// its entry, unless it has escapes.
fn add_packed_filters(stages: &mut Vec<Stage>) {
    let at = unchanged(stages);
    let Some((Stage::Unpack, rest)) = stages[at..].split_first() else { return };
    let is_plain = |pattern: &LinePattern| match pattern {
        LinePattern::Text(text) => !text.contains(|letter: char| letter.is_control() || "\"\\/".contains(letter)),
        LinePattern::Ip(_) | LinePattern::Wildcard(_) => false,
    };
    let filters = rest[..unchanged(rest)].iter().filter_map(|stage| match stage {
        Stage::LineFilter(LineFilter { op: LineOp::Contains, alternatives }) => {
            let escape = if alternatives.iter().all(is_plain) { "\\u" } else { "\\" };
            let alternatives = [&alternatives[..], &[LinePattern::Text(escape.to_owned())]].concat();
            let is_text = alternatives.iter().all(|pattern| matches!(pattern, LinePattern::Text(_)));
            is_text.then_some(Stage::LineFilter(LineFilter { op: LineOp::Contains, alternatives }))
        }
        _ => None,
    });
    let filters: Vec<Stage> = filters.collect();
    stages.splice(at..at, filters);
}

fn logs_of(work: &mut Work) -> Vec<&mut LogExpr> {
    match work {
        Work::Log(log) => vec![log],
        Work::Metric { leaves, .. } => {
            leaves.iter_mut().filter(|leaf| !leaf.is_left_out).map(|leaf| &mut leaf.aggregation.log).collect()
        }
    }
}

/// Returns the line filters that see the stored line. Leaves out those that keep all lines.
fn line_filters(log: &LogExpr) -> impl Iterator<Item = &LineFilter> {
    log.stages[..unchanged(&log.stages)].iter().filter_map(|stage| match stage {
        Stage::LineFilter(filter) if !filter.keeps_all() => Some(filter),
        _ => None,
    })
}

/// Maximum scans of a part. A guess: more would cost as much as rebuilding all lines once.
const SCANS_MAX: usize = 8;
