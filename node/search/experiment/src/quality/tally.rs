//! Adds up joined predictions in cells: one for each version and group, and one for each version and step.

use serde::{Deserialize, Serialize};

use super::cases::{Case, Cases, Truth};
use super::question::Task;
use super::scan::{FOLDS, Plan, STEPS_MAX};
use super::scores::Scores;
use crate::{GROUPS_MAX, JoinError};

/// The sums over some predictions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    /// Each version has [`VERSION_CELLS`]: its groups, and then its steps.
    pub(super) cells: Vec<Cell>,
    pub(super) scores: Scores,
    /// The predictions of each version that are left out, because lines contradict each other.
    pub(super) conflicts: [u64; crate::VARIANTS_MAX],
    /// Whether a score is no probability.
    pub(super) has_other_scores: bool,
}

/// The sums over the predictions of a row. An unused one is empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Cell {
    /// The sums for each fold of the units, or only one without units.
    pub(super) folds: Vec<Sums>,
    /// For each class, the labelled predictions that predict it, that have it as their label, and that do both.
    pub(super) classes: Vec<[f64; 3]>,
    /// For each tenth of the probabilities, the labelled predictions, the sum of their scores, and the positive labels.
    pub(super) calibration: Vec<[f64; 3]>,
}

/// For each [`Mean`], the number of its values, their sum, and the sum of their squares.
pub(super) type Sums = [[f64; MEANS]; 3];

/// A mean over some of the predictions.
#[derive(Clone, Copy, Debug)]
pub(super) enum Mean {
    /// The share with an outcome.
    Labelled,
    /// The accuracy, the absolute error or the NDCG.
    First,
    /// The log loss, the squared error or the reciprocal rank.
    Second,
    /// The precision, or the signed error.
    Third,
    Recall,
    FalsePositives,
    Selected,
    LabelledSelected,
    ScoreOfNegatives,
    ScoreOfPositives,
}

impl Tally {
    /// Adds the predictions of a shard.
    pub fn add(&mut self, plan: &Plan, cases: Cases) -> Result<(), JoinError> {
        cases.for_each(plan.top.into(), |case, truth| self.add_case(plan, case, truth));
        self.check_size()
    }

    /// Adds the sums over other predictions. Their names must have the same numbers.
    pub fn merge(&mut self, other: Self) -> Result<(), JoinError> {
        self.cells.resize(self.cells.len().max(other.cells.len()), Cell::default());
        self.cells.iter_mut().zip(&other.cells).for_each(|(cell, more)| cell.merge(more));
        self.conflicts.iter_mut().zip(other.conflicts).for_each(|(count, more)| *count += more);
        self.has_other_scores |= other.has_other_scores;
        self.scores.merge(other.scores);
        self.check_size()
    }

    /// Returns the approximate size in memory.
    pub fn size_bytes(&self) -> usize {
        let cell = |cell: &Cell| size_of::<Cell>() + size_of_val(&cell.folds[..]) + size_of_val(&cell.classes[..]);
        self.cells.iter().map(cell).sum::<usize>() + self.scores.size_bytes()
    }

    fn check_size(&self) -> Result<(), JoinError> {
        let rows = self.cells.iter().filter(|cell| !cell.folds.is_empty()).count();
        if rows <= ROWS_MAX { Ok(()) } else { Err(JoinError::Rows) }
    }

    #[inline]
    fn add_case(&mut self, plan: &Plan, case: Case, truth: Truth) {
        let (value, first) = (f64::from_bits(case.value), usize::from(case.version) * VERSION_CELLS);
        let (label, ranked) = match truth {
            Truth::Conflict => return self.conflicts[usize::from(case.version)] += 1,
            Truth::Missing => (plan.if_missing, [0.0; 2]),
            Truth::Label(label) => (Some(label), [0.0; 2]),
            Truth::Ranked(ranked) => (Some(0.0), ranked),
        };
        let mut means = [(false, 0.0); MEANS];
        let (has_label, error) = (label.is_some(), value - label.unwrap_or(0.0));
        match plan.task {
            Task::Class => means = class_means(plan, case, label),
            Task::Number => means[1..4].copy_from_slice(&[error.abs(), error * error, error].map(|it| (has_label, it))),
            Task::Ranking => means[1..3].copy_from_slice(&ranked.map(|it| (has_label, it))),
        }
        means[Mean::Labelled as usize] = (true, f64::from(!matches!(truth, Truth::Missing)));
        let cells = [first + usize::from(case.group), first + GROUPS_MAX + usize::from(case.step)];
        let (cells, is_class) = (&cells[..=usize::from(plan.steps.is_some())], plan.task == Task::Class);
        if self.cells.len() <= cells[cells.len() - 1] {
            self.cells.resize(cells[cells.len() - 1] + 1, Cell::default());
        }
        let class = label.filter(|_| is_class).map(|label| label as u8);
        for at in cells {
            self.cells[*at].add(plan, case, &means, class);
        }
        self.has_other_scores |= is_class && !(0.0..=1.0).contains(&value);
        if let Some(class) = class.filter(|_| plan.has_number) {
            self.scores.add(cells, value, class == 0);
            self.cells[cells[0]].calibrate(value, class == 0);
        }
    }
}

impl Cell {
    pub(super) fn merge(&mut self, other: &Self) {
        fn add<const N: usize>(sums: &mut [[f64; N]], more: &[[f64; N]]) {
            sums.as_flattened_mut().iter_mut().zip(more.as_flattened()).for_each(|(sum, more)| *sum += more);
        }
        self.folds.resize(self.folds.len().max(other.folds.len()), Sums::default());
        add(self.folds.as_flattened_mut(), other.folds.as_flattened());
        for (own, more) in [(&mut self.classes, &other.classes), (&mut self.calibration, &other.calibration)] {
            own.resize(own.len().max(more.len()), [0.0; 3]);
            add(own, more);
        }
    }

    #[inline]
    fn add(&mut self, plan: &Plan, case: Case, means: &[(bool, f64); MEANS], class: Option<u8>) {
        if self.folds.is_empty() {
            self.folds.resize(if plan.has_unit { FOLDS } else { 1 }, Sums::default());
        }
        let [counts, sums, squares] = &mut self.folds[usize::from(case.fold)];
        // Has no branch, because the processor could not predict it.
        for (at, (counts_here, value)) in means.iter().enumerate() {
            let weight = f64::from(*counts_here);
            counts[at] += weight;
            sums[at] += weight * value;
            squares[at] += weight * value * value;
        }
        if let Some(class) = class {
            let (predicted, label) = (usize::from(case.class), usize::from(class));
            if self.classes.len() <= predicted.max(label) {
                self.classes.resize(predicted.max(label) + 1, [0.0; 3]);
            }
            self.classes[predicted][0] += f64::from(plan.has_text);
            self.classes[label][1] += 1.0;
            self.classes[label][2] += f64::from(plan.has_text && predicted == label);
        }
    }

    /// Counts a score in its tenth. A border belongs to the lower one, as in scikit-learn.
    #[inline]
    fn calibrate(&mut self, score: f64, is_positive: bool) {
        self.calibration.resize(BINS, [0.0; 3]);
        let bin = &mut self.calibration[(1..BINS).filter(|border| *border as f64 * 0.1 < score).count()];
        *bin = [bin[0] + 1.0, bin[1] + score, bin[2] + f64::from(is_positive)];
    }
}

/// Returns for each [`Mean`] whether the prediction of a class counts, and its value.
#[inline]
fn class_means(plan: &Plan, case: Case, label: Option<f64>) -> [(bool, f64); MEANS] {
    let (score, has_label, is_positive) = (f64::from_bits(case.value), label.is_some(), label == Some(0.0));
    let is_selected = if plan.has_text { case.class == 0 } else { score >= plan.threshold };
    let is_right = if plan.has_text { label == Some(case.class.into()) } else { is_selected == is_positive };
    let loss = -(if is_positive { score } else { 1.0 - score }).clamp(f64::EPSILON, 1.0 - f64::EPSILON).ln();
    let (selected, is_negative) = (f64::from(is_selected), has_label & !is_positive);
    [
        (true, 0.0),
        (has_label, is_right.into()),
        (has_label, loss),
        (has_label & is_selected, is_positive.into()),
        (is_positive, selected),
        (is_negative, selected),
        (true, selected),
        (has_label, selected),
        (is_negative, score),
        (is_positive, score),
    ]
}

const MEANS: usize = Mean::ScoreOfPositives as usize + 1;
pub(super) const VERSION_CELLS: usize = GROUPS_MAX + STEPS_MAX;
/// Number of rows of the calibration table.
pub(super) const BINS: usize = 10;
/// Maximum groups and steps of all versions together. With more, the query fails.
pub(crate) const ROWS_MAX: usize = 1000;
