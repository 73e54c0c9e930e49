//! Reads the parameters of a question about quality. The route, the command, alerts and panels all have the same ones.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::metric::Metric;
use crate::{Tolerance, VALUE_MAX};

/// A question about the quality of a model. [`PARAMETERS`] describes the fields.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "the parameters have the descriptions")]
pub struct Question {
    pub task: Task,
    pub id: String,
    pub predicted: Option<String>,
    pub score: Option<String>,
    pub version: Option<String>,
    pub by: Option<String>,
    pub unit: Option<String>,
    pub outcome: String,
    pub outcome_id: String,
    pub label: Option<String>,
    pub item: Option<String>,
    pub positive: Option<String>,
    pub if_missing: Option<String>,
    pub wait: Duration,
    pub(super) step: Option<Duration>,
    pub(super) threshold: Option<f64>,
    pub(super) top: u8,
    pub(super) requirements: Vec<(Metric, Bound)>,
    pub(super) against: Option<String>,
    pub(super) each_group: bool,
    pub(super) labelled_min: f64,
}

/// The kind of a prediction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Task {
    /// A class, a score for the positive class, or both.
    #[default]
    Class,
    /// A number.
    Number,
    /// A list of items, the best one first.
    Ranking,
}

/// A requirement on a metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Bound {
    Min(f64),
    Max(f64),
    /// The greatest loss against another version.
    Within(Tolerance),
}

impl Question {
    /// Reads the parameters that `given` returns by their names. An error has the name of a parameter, and its mistake.
    pub fn parse<'a>(
        mut given: impl FnMut(&'static str) -> Option<&'a str>,
        duration: fn(&str) -> Option<Duration>,
    ) -> Result<Self, (&'static str, String)> {
        let values = PARAMETERS.map(|(name, ..)| (name, given(name).map(str::trim).filter(|text| !text.is_empty())));
        let given = Given(&values);
        let text = |name| given.text(name).map(str::to_owned);
        let required = |name| text(name).ok_or((name, "is missing".to_owned()));
        let task = given.read("task", "class, number or ranking", |text| {
            let tasks = [("class", Task::Class), ("number", Task::Number), ("ranking", Task::Ranking)];
            tasks.into_iter().find_map(|(name, task)| (name == text).then_some(task))
        });
        let task = task?.unwrap_or_default();
        given.check_combination(task)?;
        let step = |text: &str| duration(text).filter(|step| step.as_secs() > 0 && step.subsec_nanos() == 0);
        let top = |text: &str| text.parse().ok().filter(|top| (1..=TOP_MAX).contains(top));
        let share = |text: &str| number(text).filter(|share| (0.0..=1.0).contains(share));
        if task != Task::Class {
            given.read("if_missing", "a number, and 0 for rankings", |text| {
                text.parse()
                    .ok()
                    .filter(|label: &f64| *label == 0.0 || (task == Task::Number && label.abs() <= VALUE_MAX))
            })?;
        }
        Ok(Self {
            task,
            id: required("id")?,
            predicted: text("predicted"),
            score: text("score"),
            version: text("version"),
            by: text("by"),
            unit: text("unit"),
            outcome: required("outcome")?,
            outcome_id: required("outcome_id").or_else(|_| required("id"))?,
            label: text("label"),
            item: text("item"),
            positive: text("positive"),
            if_missing: text("if_missing"),
            wait: given.read("wait", "a duration such as 1d", duration)?.unwrap_or_default(),
            step: given.read("step", "a duration in whole seconds, such as 1d", step)?,
            threshold: given.read("threshold", "a number", number)?,
            top: given.read("top", &format!("a number from 1 to {TOP_MAX}"), top)?.unwrap_or(TOP),
            requirements: given.requirements(task)?,
            against: text("against"),
            each_group: given.read("each_group", "true or false", |text| text.parse().ok())?.unwrap_or(false),
            labelled_min: given.read("labelled_min", "a share such as 20%", share)?.unwrap_or(LABELLED_MIN),
        })
    }

    /// Returns whether there is something to judge.
    pub fn has_requirements(&self) -> bool {
        !self.requirements.is_empty()
    }
}

/// The values of all parameters.
struct Given<'a>(&'a [(&'static str, Option<&'a str>)]);

type Mistake = (&'static str, String);

impl Given<'_> {
    fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| *known == name).expect("the parameter is listed").1
    }

    fn read<T>(
        &self,
        name: &'static str,
        wanted: &str,
        read: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Mistake> {
        self.text(name).map(|text| read(text).ok_or_else(|| (name, format!("must be {wanted}")))).transpose()
    }

    /// Refuses what is missing for a task, and what would be ignored.
    fn check_combination(&self, task: Task) -> Result<(), Mistake> {
        let has = |name| self.text(name).is_some();
        let (is_class, is_ranking) = (task == Task::Class, task == Task::Ranking);
        let needs_label = task == Task::Number || (is_class && !has("if_missing"));
        let mistakes = [
            (has("score") && !is_class, "score", "is only for classes"),
            (has("positive") && !is_class, "positive", "is only for classes"),
            (has("item") != is_ranking, "item", "goes with the task ranking, which needs it"),
            (has("top") && !is_ranking, "top", "is only for rankings"),
            (!has("predicted") && !has("score"), "predicted", "is missing; for classes, a score is enough"),
            (!has("label") && needs_label, "label", "is missing"),
            (has("threshold") && has("predicted"), "threshold", "is only for a score without a predicted class"),
            (has("against") && !has("version"), "against", "needs the field with the version"),
            (has("against") != has("tolerance"), "tolerance", "goes with against, which needs it; write auc=0.01"),
            (
                self.text("each_group") == Some("true") && !has("by"),
                "each_group",
                "needs groups; name their field with by",
            ),
        ];
        let first = mistakes.into_iter().find(|(applies, ..)| *applies);
        first.map_or(Ok(()), |(_, name, why)| Err((name, why.to_owned())))
    }

    fn requirements(&self, task: Task) -> Result<Vec<(Metric, Bound)>, Mistake> {
        let mut all = Vec::new();
        for name in ["min", "max", "tolerance"] {
            let mut metrics = Vec::new();
            for part in self.text(name).into_iter().flat_map(|text| text.split(',')) {
                let (metric, bound) = self.requirement(name, part, task).map_err(|why| (name, why))?;
                if metrics.contains(&metric) {
                    return Err((name, format!("has {} twice", metric.name)));
                }
                metrics.push(metric);
                all.push((metric, bound));
            }
        }
        Ok(all)
    }

    fn requirement(&self, name: &str, text: &str, task: Task) -> Result<(Metric, Bound), String> {
        const WANTED: &str = "must have a metric and a number, such as auc=0.8";
        let (metric, limit) = text.split_once('=').ok_or(WANTED)?;
        let (metric, size) = (Metric::named(metric.trim(), task)?, number(limit.trim()).ok_or(WANTED)?);
        if metric.gap_of().is_some() && self.text("by").is_none() {
            return Err("a gap needs groups; name their field with by".to_owned());
        }
        if task != Task::Number && metric.name != "log_loss" && !(0.0..=1.0).contains(&size) {
            return Err(format!("{} lies between 0 and 1; write a percentage with %", metric.name));
        }
        let bound = match name {
            "min" => Bound::Min(size),
            "max" => Bound::Max(size),
            _ if metric.better.is_none() => return Err(format!("{} has no better side; use min and max", metric.name)),
            _ => Bound::Within(limit.trim().parse()?),
        };
        Ok((metric, bound))
    }
}

/// Reads a finite number, or a percentage.
fn number(text: &str) -> Option<f64> {
    let (digits, whole) = text.strip_suffix('%').map_or((text, 1.0), |digits| (digits, 100.0));
    digits.parse().ok().map(|number: f64| number / whole).filter(|number| number.is_finite())
}

/// The name, the kind of value and the description of each parameter, apart from the query for the predictions.
pub const PARAMETERS: [(&str, &str, &str); 23] = [
    ("id", "FIELD", "The label, metadata or field that identifies a prediction"),
    ("task", "class|number|ranking", "The kind of the predictions [default: class]"),
    ("predicted", "FIELD", "The field with the predicted class, the predicted number, or the list of ranked items"),
    (
        "score",
        "FIELD",
        "The field with the probability of the positive class, or with another score that rises with it",
    ),
    ("threshold", "NUMBER", "The least score that counts as a positive prediction [default: 0.5]"),
    ("outcome", "QUERY", "The lines with the labels, as words or in LogQL. They are read up to now"),
    ("outcome_id", "FIELD", "The field of an outcome with the id of its prediction [default: that of the prediction]"),
    (
        "label",
        "FIELD",
        "The field of an outcome with the true class, number or relevance. Without it, each outcome is a 1",
    ),
    ("item", "FIELD", "For rankings: the field of an outcome with the item"),
    ("top", "NUMBER", "For rankings: the number of places that count [default: 10]"),
    ("positive", "CLASS", "The positive class [default: 1 or true; with other classes, the mean over all of them]"),
    ("if_missing", "LABEL", "The label of a prediction without an outcome, such as 0 if only clicks are logged"),
    ("wait", "TIME", "Leave out the predictions that are younger than this, because their labels are not due"),
    ("version", "FIELD", "The field of a prediction with the version of the model"),
    ("by", "FIELD", "Also measure each value of this field of a prediction, and the gaps between these groups"),
    ("step", "TIME", "Also measure the predictions of each period of this length, such as 1d"),
    ("unit", "FIELD", "The field of a prediction with its user. Intervals then allow for users who return"),
    ("min", "METRIC=NUMBER", "Require each version to reach this, such as auc=0.8,recall=0.6"),
    ("max", "METRIC=NUMBER", "Require each version to stay within this, such as false_positive_rate_gap=0.1"),
    ("against", "VERSION", "The version with which the others are compared. It is not judged itself"),
    (
        "tolerance",
        "METRIC=LOSS",
        "Require each version to lose at most this against that one, such as auc=0.01 or mae=5%",
    ),
    ("each_group", "true|false", "Apply the requirements to each group, too"),
    ("labelled_min", "SHARE", "The share of the predictions that must have a label for a pass [default: 50%]"),
];
const TOP: u8 = 10;
/// Maximum places of a ranking that count.
const TOP_MAX: u8 = 100;
const LABELLED_MIN: f64 = 0.5;
