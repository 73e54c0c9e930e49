//! Collects the predictions and outcomes of one scan in shards, and counts the lines that it must leave out.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use super::cases::{Case, Cases, Outcome};
use super::question::{Question, Task};
use crate::names::Numbers;
use crate::partition::{Batches, Partition};
use crate::{GROUPS_MAX, JoinError, Lines, Names, VALUE_MAX, VARIANTS_MAX};

/// The part of a [`Question`] that the nodes need.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The kind of the predictions.
    pub task: Task,
    /// Whether a prediction must have a predicted class or list.
    pub has_text: bool,
    /// Whether a prediction must have a score or a predicted number.
    pub has_number: bool,
    /// Whether an outcome must have a label.
    pub has_label: bool,
    /// Whether a prediction must have a version.
    pub has_version: bool,
    /// Random, so that clients cannot choose ids with equal hashes.
    pub seed: u64,
    pub(super) has_unit: bool,
    pub(super) threshold: f64,
    pub(super) top: u8,
    /// The label of a prediction without an outcome. A class is given by its number.
    pub(super) if_missing: Option<f64>,
    /// The start of the first step, and the length of each, in nanoseconds.
    pub(super) steps: Option<[i64; 2]>,
}

/// The versions, the groups and the classes. The positive class has the number 0.
pub type CaseNames = Names<3>;

/// The lines of a scan. Threads add to it, each with its own [`Recorder`]. All predictions must precede the first outcome.
#[derive(Debug)]
pub struct Scan {
    plan: Plan,
    names: CaseNames,
    shards: Partition<Cases>,
    /// The least hash of the id and the time of a prediction. It chooses one at random, which the outcomes are compared with.
    sample: AtomicU64,
}

/// Adds lines to a [`Scan`], in batches.
#[derive(Debug)]
pub struct Recorder<'a> {
    scan: &'a Scan,
    numbers: Numbers<'a, 3>,
    cases: Batches<Case>,
    outcomes: Batches<Outcome>,
    read: Read,
}

/// The fields of a prediction, each in its usual spelling. A missing name is empty.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the parameters of a question have the descriptions")]
pub struct Prediction<'a> {
    pub id: Option<&'a [u8]>,
    pub version: &'a [u8],
    pub group: &'a [u8],
    pub unit: Option<&'a [u8]>,
    pub time: i64,
}

/// The content of a prediction or of an outcome.
#[derive(Clone, Copy, Debug)]
pub struct Value<'a> {
    /// The class, or the item of an outcome.
    pub text: &'a [u8],
    /// The score, the number or the relevance. NaN if the line has none.
    pub number: f64,
}

/// The lines that scans have read. Each pass and each copy on another node counts, so only the shares matter.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Read {
    /// The predictions, by whether they have an id.
    pub(super) ids: Lines,
    /// Those with an id, by whether they have a version.
    pub(super) versions: Lines,
    /// Those of each version, by whether they have a value.
    pub(super) values: [Lines; VARIANTS_MAX],
    /// Those with a value, by whether they have a unit.
    pub(super) units: Lines,
    /// The outcomes, by whether they have an id.
    pub(super) outcome_ids: Lines,
    /// Those with an id, by whether they have a label.
    pub(super) labels: Lines,
    /// Whether a random prediction has an outcome at its own time, which is probably the same line.
    pub(super) shares_lines: bool,
}

impl Plan {
    /// Returns the plan for the predictions of a time range, and the first names. The classes of the question must have their
    /// usual spelling.
    pub fn new(question: &Question, range: Range<i64>, seed: u64) -> Result<(Self, CaseNames), JoinError> {
        let (task, names) = (question.task, case_names());
        names.number(CLASSES, question.positive.as_deref().unwrap_or("1"))?;
        let if_missing = match &question.if_missing {
            Some(class) if task == Task::Class => Some(names.number(CLASSES, class)?.into()),
            label => label.as_ref().and_then(|label| label.parse().ok()),
        };
        let step = question.step.map(|step| i64::try_from(step.as_nanos()).unwrap_or(i64::MAX));
        let steps = step.map(|step| [range.start.saturating_sub(range.start.rem_euclid(step)), step]);
        if steps.is_some_and(|[first, step]| (range.end - 1).saturating_sub(first) / step >= STEPS_MAX as i64) {
            return Err(JoinError::Steps);
        }
        let plan = Self {
            task,
            has_text: question.predicted.is_some() && task != Task::Number,
            has_number: question.score.is_some() || task == Task::Number,
            has_label: question.label.is_some(),
            has_version: question.version.is_some(),
            seed,
            has_unit: question.unit.is_some(),
            threshold: question.threshold.unwrap_or(0.5),
            top: question.top,
            if_missing,
            steps,
        };
        Ok((plan, names))
    }
}

impl Scan {
    /// Returns the empty shards from `first` on. The `names` of earlier passes keep their numbers. A scan that `joins` must read
    /// all lines.
    pub fn new(plan: Plan, names: &[Vec<String>; 3], first: usize, joins: bool) -> Result<Self, JoinError> {
        let shards = Partition::new(first, |shard| Cases::new(plan.task, shard, joins), Cases::size_bytes);
        let scan = Self { plan, names: case_names(), shards, sample: u64::MAX.into() };
        scan.names.adopt(names).map(|_| scan)
    }

    /// Returns a recorder. Call [`Recorder::finish`] before the outcomes begin.
    pub fn recorder(&self) -> Recorder<'_> {
        let numbers = Numbers::new(&self.names, self.plan.seed);
        Recorder { scan: self, numbers, cases: Batches::new(), outcomes: Batches::new(), read: Read::default() }
    }

    /// Gives up shards until their size in bytes `fits`. Only one thread may call this at a time.
    pub fn shrink(&self, fits: impl FnMut(usize) -> bool) -> Result<(), JoinError> {
        self.shards.shrink(fits)
    }

    /// Returns the first shard that was given up, the names, and the kept shards.
    pub fn finish(self) -> (usize, [Vec<String>; 3], impl Iterator<Item = Cases>) {
        (self.shards.kept().end, self.names.lists(), self.shards.into_shards())
    }
}

impl Recorder<'_> {
    /// Adds the prediction of a class or a number.
    #[inline]
    pub fn predict(&mut self, prediction: Prediction<'_>, value: Value<'_>) -> Result<(), JoinError> {
        let plan = &self.scan.plan;
        let is_usable = (!plan.has_text || !value.text.is_empty()) && (!plan.has_number || value.is_number());
        let Some(mut case) = self.case(prediction, is_usable)? else { return Ok(()) };
        if plan.has_text {
            case.class = self.numbers.of(CLASSES, value.text)?;
        }
        if plan.has_number {
            // The sum makes -0 equal to 0.
            case.value = (value.number + 0.0).to_bits();
        }
        self.cases.push(&self.scan.shards, case.id, case, Cases::add_cases);
        Ok(())
    }

    /// Adds a ranking, which is `None` if the line has no list. An item that is listed again takes a place, but is worth nothing.
    pub fn rank(
        &mut self,
        prediction: Prediction<'_>,
        items: Option<impl Iterator<Item = impl AsRef<[u8]>>>,
    ) -> Result<(), JoinError> {
        let (Some(case), Some(mut items)) = (self.case(prediction, items.is_some())?, items) else { return Ok(()) };
        for place in 0..self.scan.plan.top {
            // A last case without an item ends a short list, which can be empty.
            let value = items.next().map_or(0, |item| self.hash(item.as_ref()));
            self.cases.push(&self.scan.shards, case.id, Case { class: place, value, ..case }, Cases::add_cases);
            if value == 0 {
                break;
            }
        }
        Ok(())
    }

    /// Adds an outcome.
    #[inline]
    pub fn observe(&mut self, id: Option<&[u8]>, time: i64, value: Value<'_>) -> Result<(), JoinError> {
        self.read.outcome_ids.count(id.is_some());
        let Some(id) = id.map(|id| self.hash(id)) else { return Ok(()) };
        let (item, label) = match self.scan.plan.task {
            Task::Class if !value.text.is_empty() => (0, self.numbers.of(CLASSES, value.text)?.into()),
            Task::Number if value.is_number() => (0, value.number),
            Task::Ranking if !value.text.is_empty() && value.is_number() && value.number >= 0.0 => {
                (self.hash(value.text), value.number)
            }
            Task::Class | Task::Number | Task::Ranking => (0, f64::NAN),
        };
        self.read.labels.count(!label.is_nan());
        if !label.is_nan() {
            self.read.shares_lines |= id ^ time.cast_unsigned() == self.scan.sample.load(Ordering::Relaxed);
            self.outcomes.push(&self.scan.shards, id, Outcome { id, item, time, label }, Cases::add_outcomes);
        }
        Ok(())
    }

    /// Adds the remaining batches, and returns the counts of the lines.
    pub fn finish(self) -> Read {
        self.cases.finish(&self.scan.shards, Cases::add_cases);
        self.outcomes.finish(&self.scan.shards, Cases::add_outcomes);
        self.read
    }

    /// Counts a prediction. Returns its case without the value, unless it is left out.
    #[inline]
    fn case(&mut self, prediction: Prediction<'_>, has_value: bool) -> Result<Option<Case>, JoinError> {
        let plan = &self.scan.plan;
        self.read.ids.count(prediction.id.is_some());
        let Some(id) = prediction.id else { return Ok(None) };
        let lacks_version = plan.has_version && prediction.version.is_empty();
        self.read.versions.count(!lacks_version);
        if lacks_version {
            return Ok(None);
        }
        let version = self.numbers.of(VERSIONS, prediction.version)?;
        self.read.values[usize::from(version)].count(has_value);
        if !has_value {
            return Ok(None);
        }
        self.read.units.count(!plan.has_unit || prediction.unit.is_some());
        // The seed is fixed, so that the same lines give the same intervals.
        let fold = if plan.has_unit { XxHash3_64::oneshot(prediction.unit.unwrap_or(id)) % FOLDS as u64 } else { 0 };
        let step = plan.steps.and_then(|[first, step]| prediction.time.saturating_sub(first).checked_div(step));
        let (group, step) = (self.numbers.of(GROUPS, prediction.group)?, step.unwrap_or(0) as u8);
        let id = self.hash(id);
        if id ^ prediction.time.cast_unsigned() < self.scan.sample.load(Ordering::Relaxed) {
            self.scan.sample.fetch_min(id ^ prediction.time.cast_unsigned(), Ordering::Relaxed);
        }
        Ok(Some(Case { id, value: 0, version, group, class: 0, step, fold: fold as u8 }))
    }

    #[inline]
    fn hash(&self, text: &[u8]) -> u64 {
        XxHash3_64::oneshot_with_seed(self.scan.plan.seed, text).max(1)
    }
}

impl Value<'_> {
    #[inline]
    fn is_number(self) -> bool {
        self.number.abs() <= VALUE_MAX
    }
}

impl Read {
    /// Adds the counts of another scan, whose versions have these `numbers` here.
    pub fn merge(&mut self, other: &Self, numbers: impl IntoIterator<Item = u8>) {
        self.ids.add(other.ids);
        self.versions.add(other.versions);
        self.units.add(other.units);
        self.outcome_ids.add(other.outcome_ids);
        self.labels.add(other.labels);
        self.shares_lines |= other.shares_lines;
        numbers.into_iter().zip(other.values).for_each(|(number, lines)| self.values[usize::from(number)].add(lines));
    }

    /// Returns the number of lines.
    pub fn total(&self) -> u64 {
        self.ids.total() + self.outcome_ids.total()
    }
}

fn case_names() -> CaseNames {
    Names::new([
        (VARIANTS_MAX, JoinError::Versions),
        (GROUPS_MAX, JoinError::Groups),
        (CLASSES_MAX, JoinError::Classes),
    ])
}

pub(super) const VERSIONS: usize = 0;
pub(super) const GROUPS: usize = 1;
pub(super) const CLASSES: usize = 2;
/// Number of random parts into which the units are divided. The differences between them show how much units matter.
pub(super) const FOLDS: usize = 32;
/// Maximum classes. With more, the query fails.
pub(crate) const CLASSES_MAX: usize = 250;
/// Maximum steps of a time range. With more, the query fails.
pub(crate) const STEPS_MAX: usize = 250;
