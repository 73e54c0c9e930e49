//! Lists the metrics of quality.

use super::question::Task;
use crate::Better;

/// A metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// The name in reports and requirements.
    pub name: &'static str,
    /// The heading of its column.
    pub heading: &'static str,
    /// The predictions to which it applies.
    pub task: Task,
    /// The direction of an improvement, if it has one.
    pub better: Option<Better>,
}

impl Metric {
    /// Returns the metric with a name, or why there is none for a task.
    pub fn named(name: &str, task: Task) -> Result<Self, String> {
        let mut known = METRICS.into_iter().filter(|metric| metric.task == task);
        let names = Vec::from_iter(known.clone().map(|metric| metric.name)).join(", ");
        known
            .find(|metric| metric.name == name)
            .ok_or_else(|| format!("this task has no metric {name:?}; it has {names}"))
    }

    /// Returns the metric whose difference between groups this is.
    pub fn gap_of(self) -> Option<&'static str> {
        self.name.strip_suffix("_gap")
    }
}

const fn metric(name: &'static str, heading: &'static str, task: Task, better: Option<Better>) -> Metric {
    Metric { name, heading, task, better }
}

const HIGHER: Option<Better> = Some(Better::Higher);
const LOWER: Option<Better> = Some(Better::Lower);
/// All metrics, in the order of a report.
pub const METRICS: [Metric; 17] = [
    metric("accuracy", "ACCURACY", Task::Class, HIGHER),
    metric("precision", "PRECISION", Task::Class, HIGHER),
    metric("recall", "RECALL", Task::Class, HIGHER),
    metric("auc", "AUC", Task::Class, HIGHER),
    metric("log_loss", "LOG LOSS", Task::Class, LOWER),
    metric("selection_rate", "SELECTED", Task::Class, None),
    metric("labelled_selection_rate", "SELECTED IF LABELLED", Task::Class, None),
    metric("false_positive_rate", "FALSE POSITIVES", Task::Class, LOWER),
    metric("false_negative_rate", "FALSE NEGATIVES", Task::Class, LOWER),
    metric("selection_rate_gap", "GAP IN SELECTION", Task::Class, LOWER),
    metric("false_positive_rate_gap", "GAP IN FALSE POSITIVES", Task::Class, LOWER),
    metric("false_negative_rate_gap", "GAP IN FALSE NEGATIVES", Task::Class, LOWER),
    metric("mae", "MEAN ABSOLUTE ERROR", Task::Number, LOWER),
    metric("rmse", "ROOT MEAN SQUARED ERROR", Task::Number, LOWER),
    metric("bias", "BIAS", Task::Number, None),
    metric("ndcg", "NDCG", Task::Ranking, HIGHER),
    metric("reciprocal_rank", "RECIPROCAL RANK", Task::Ranking, HIGHER),
];
