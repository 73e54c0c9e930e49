//! The answer to a question about quality: the metrics of each version, group and step.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::estimate::{Estimate, Possible, gap};
use super::judge::{Check, judge};
use super::metric::METRICS;
use super::notes::{Evidence, Note, notes};
use super::question::{Question, Task};
use super::scan::{CLASSES, GROUPS, Plan, Read, VERSIONS};
use super::scores::Curve;
use super::tally::{BINS, Cell, Mean, Tally, VERSION_CELLS};
use crate::{GROUPS_MAX, Verdict};

/// The quality of the versions of a model.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "QualityReport")]
pub struct Report {
    /// The kind of the predictions.
    pub task: Task,
    /// The start of the range of the predictions, in seconds since 1970.
    pub start: i64,
    /// Its end.
    pub end: i64,
    /// The length of a step in seconds, if there are steps.
    pub step: Option<u64>,
    /// The versions, sorted by name. Without a field for the version, there is one with an empty name.
    pub versions: Vec<Version>,
    /// The result of each requirement for each version.
    pub checks: Vec<Check>,
    /// The verdict on all requirements. Without any, there is none.
    pub verdict: Verdict,
    /// The verdict as a sentence. Empty without requirements.
    pub summary: String,
    /// The lines that are left out, and the reasons for doubt.
    pub notes: Vec<Note>,
}

/// The quality of a version.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "QualityVersion")]
pub struct Version {
    /// All its predictions. Only this row has the gaps.
    #[serde(flatten)]
    pub all: Row,
    /// Its groups, sorted by name. Predictions without a group have an empty name, and no part in the gaps.
    pub groups: Vec<Row>,
    /// The steps in which it has predictions, the oldest first.
    pub steps: Vec<Row>,
    /// The tenths of the probabilities that have labelled predictions.
    pub calibration: Vec<Bin>,
}

/// The quality of some predictions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "QualityRow")]
pub struct Row {
    /// The name of the version or the group.
    pub name: String,
    /// The start of a step, in seconds since 1970.
    pub start: Option<i64>,
    /// The number of predictions.
    pub predictions: u64,
    /// The number of those that have an outcome.
    pub labelled: u64,
    /// The share of those that have none.
    pub unlabelled_share: f64,
    /// The metrics that are defined, by their names.
    pub metrics: BTreeMap<String, Estimate>,
}

/// A row of the calibration table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "CalibrationBin")]
pub struct Bin {
    /// The lower and the upper border of the scores.
    pub scores: [f64; 2],
    /// The mean score.
    pub mean_score: f64,
    /// The share of positive labels. Its interval takes the predictions as independent.
    pub positives: Estimate,
}

/// Makes rows from cells.
struct Rows<'a> {
    plan: &'a Plan,
    possible: Possible,
    cells: &'a [Cell],
    curves: BTreeMap<usize, Curve>,
}

impl Report {
    /// Returns the report without its range. `names` has the lists to which the tally and the counts of lines refer.
    pub fn new(
        (question, plan): (&Question, &Plan),
        mut tally: Tally,
        read: &Read,
        names: &[Vec<String>; 3],
        is_complete: bool,
    ) -> Self {
        tally.cells.resize(names[VERSIONS].len() * VERSION_CELLS, Cell::default());
        let mut all = Cell::default();
        tally.cells.chunks(VERSION_CELLS).flat_map(|cells| &cells[..GROUPS_MAX]).for_each(|cell| all.merge(cell));
        let negatives = all.classes.iter().skip(1).filter(|counts| counts[0] + counts[1] > 0.0).count();
        let is_binary = plan.task == Task::Class && (question.positive.is_some() || negatives <= 1);
        let has_probabilities = is_binary && plan.has_number && !tally.has_other_scores;
        let has_decisions = plan.has_text || has_probabilities || (is_binary && question.threshold.is_some());
        let possible = Possible { task: plan.task, is_binary, has_decisions, has_probabilities };
        let rows = Rows { plan, possible, cells: &tally.cells, curves: tally.scores.into_curves() };
        let groups = if question.by.is_some() { &names[GROUPS][..] } else { &[] };
        let versions = names[VERSIONS].iter().enumerate().map(|(at, name)| rows.version(at, name, groups));
        let mut versions = Vec::from_iter(versions);
        let (classes, class_names, conflicts) = (&all.classes[..], &names[CLASSES][..], &tally.conflicts[..]);
        let notes = notes(&Evidence { question, possible, versions: &versions, conflicts, classes, class_names, read });
        versions.sort_by(|one, other| one.all.name.cmp(&other.all.name));
        let (checks, verdict, summary) = judge(question, &versions, &notes, is_complete);
        Self {
            task: plan.task,
            start: 0,
            end: 0,
            step: question.step.map(|step| step.as_secs()),
            versions,
            checks,
            verdict,
            summary,
            notes,
        }
    }
}

impl Rows<'_> {
    fn version(&self, number: usize, name: &str, groups: &[String]) -> Version {
        let (first, mut cell, mut curve) = (number * VERSION_CELLS, Cell::default(), Curve::new());
        self.cells[first..first + GROUPS_MAX].iter().for_each(|group| cell.merge(group));
        for (key, more) in self.curves.range(first..first + GROUPS_MAX).flat_map(|(_, curve)| curve) {
            let counts = curve.entry(*key).or_default();
            *counts = [counts[0] + more[0], counts[1] + more[1]];
        }
        let mut all = Row { name: name.to_owned(), ..self.row(&cell, &curve).unwrap_or_default() };
        let of_cell = |at: usize| self.row(&self.cells[at], self.curves.get(&at).unwrap_or(&Curve::new()));
        let group = |(name, at): (&String, usize)| Some(Row { name: name.clone(), ..of_cell(at)? });
        let mut groups = Vec::from_iter(groups.iter().zip(first..).filter_map(group));
        groups.sort_by(|one, other| one.name.cmp(&other.name));
        for (name, of) in METRICS.iter().filter_map(|metric| Some((metric.name, metric.gap_of()?))) {
            let named = groups.iter().filter(|group| !group.name.is_empty());
            let gap = gap(&Vec::from_iter(named.map(|group| group.metrics.get(of).copied())));
            all.metrics.extend(gap.map(|gap| (name.to_owned(), gap)));
        }
        let step = |(at, index): (usize, i64)| {
            let (row, [start, length]) = (of_cell(at)?, self.plan.steps?);
            Some(Row { start: Some(start.saturating_add(index * length) / 1_000_000_000), ..row })
        };
        let steps = (first + GROUPS_MAX..first + VERSION_CELLS).zip(0..).filter_map(step).collect();
        let bins =
            cell.calibration.iter().zip(0..).filter(|(sums, _)| self.possible.has_probabilities && sums[0] > 0.0);
        let bin = |([count, scores, positives], at): (&[f64; 3], u32)| Bin {
            scores: [at, at + 1].map(|border| f64::from(border) / BINS as f64),
            mean_score: scores / count,
            positives: Estimate::rate(positives / count, Some(*count), *count as u64),
        };
        Version { all, groups, steps, calibration: bins.map(bin).collect() }
    }

    /// Returns `None` if the cell has no predictions.
    fn row(&self, cell: &Cell, curve: &Curve) -> Option<Row> {
        let labelled = cell.sample(Mean::Labelled)?;
        Some(Row {
            predictions: labelled.count,
            labelled: (labelled.mean * labelled.count as f64).round() as u64,
            unlabelled_share: 1.0 - labelled.mean,
            metrics: cell.estimates(self.possible, curve),
            ..Row::default()
        })
    }
}
