//! The measures of a group. They keep numbers in the summaries of LogQL, and count the values of each unit.

use std::collections::BTreeSet;

use logmesh_base::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::Slot;
use super::top::Order;
use super::value::{Dimension, Unit, Value};
use crate::ast::RangeOp;
use crate::exact::Moments;
use crate::focus::Focus;
use crate::summary::Summary;

/// A measure of `stats`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Measure {
    /// The function.
    pub aggregate: Aggregate,
    /// Its argument.
    pub of: Option<Slot>,
    /// The time of a row, for `first` and `last`.
    pub time: Option<Slot>,
    /// The slot of the result.
    pub into: Slot,
    /// The seconds that a plain 1 means among durations.
    pub scale: Option<f64>,
    /// The kind of quantity in the argument, if its name reveals it.
    pub dimension: Option<Dimension>,
    /// The unit of the result, once a scan has found several. Values that do not fit it are left out.
    pub unit: Option<Unit>,
}

/// The function of a measure.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Aggregate {
    /// The rows in which the argument is not empty, or all if there is none.
    Count,
    /// Their share of all rows.
    Share,
    /// The number of different values.
    Distinct,
    /// The sum.
    Sum,
    /// The mean.
    Avg,
    /// The standard deviation of the population, or with `true` of a sample.
    Stddev(bool),
    /// Its square, without a unit.
    Variance(bool),
    /// The least number, or the earliest time.
    Min,
    /// The greatest number, or the latest time.
    Max,
    /// A quantile from 0 to 1.
    Quantile(f64),
    /// The value of the earliest row that has one.
    First,
    /// The value of the latest row that has one.
    Last,
    /// The different texts, as a JSON array.
    Values,
}

/// The rows of a group so far, as far as its measures need them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Measures {
    pub(crate) rows: u64,
    states: Vec<State>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct State {
    /// The numbers of each [`Unit`], the plain zeros, and the other values that count.
    counts: [u64; 6],
    summary: Option<Summary>,
    edge: Option<Box<Edge>>,
    listed: Option<Box<Listed>>,
}

/// The least different texts within the limits, and one more, which shows that there are others.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Listed {
    texts: BTreeSet<String>,
    bytes: usize,
}

/// The first or last value, or the least or greatest integer that the summary has rounded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Edge {
    is_last: bool,
    time: Timestamp,
    value: Value,
}

/// Says which states the measures of a phase need. Sums and means share one, and so do quantiles.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct States(Vec<Measure>);

/// Rows of a group that differ only in their times and samples.
pub(crate) struct Batch<'a> {
    pub(crate) row: &'a [Value],
    pub(crate) count: u64,
    /// The slot of the time, with its least and greatest value.
    pub(crate) times: Option<(Slot, [Timestamp; 2])>,
    /// Slots with a number for each row. The value in `row` then only tells the unit.
    pub(crate) samples: &'a [(Slot, Vec<f64>)],
    pub(crate) focus: Option<&'a Focus>,
}

/// The values that a measure has met in all groups.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    by_unit: [u64; 4],
    pub(crate) read: u64,
    /// For [`Aggregate::Values`], the groups whose lists are cut.
    pub(crate) unread: u64,
}

impl Measure {
    /// Returns the function of LogQL whose summary the measure needs.
    pub(crate) fn op(&self) -> Option<RangeOp> {
        match self.aggregate {
            Aggregate::Sum | Aggregate::Avg => Some(RangeOp::SumOverTime),
            Aggregate::Stddev(_) | Aggregate::Variance(_) => Some(RangeOp::StddevOverTime),
            Aggregate::Min => Some(RangeOp::MinOverTime),
            Aggregate::Max => Some(RangeOp::MaxOverTime),
            Aggregate::Quantile(_) => Some(RangeOp::QuantileOverTime),
            Aggregate::Count
            | Aggregate::Share
            | Aggregate::Distinct
            | Aggregate::First
            | Aggregate::Last
            | Aggregate::Values => None,
        }
    }

    /// Returns the count or the share for which `counted` of `all` rows count.
    pub(crate) fn of_rows(&self, counted: u64, all: u64) -> Value {
        match self.aggregate {
            Aggregate::Share => Value::of_number(counted as f64 / all as f64, Unit::Share),
            _ => Value::Number(counted as f64, Unit::Plain),
        }
    }

    /// Returns a measure that is equal for all that share a state, unless this one needs none.
    fn state(&self) -> Option<Self> {
        let aggregate = match self.aggregate {
            Aggregate::Distinct => return None,
            Aggregate::Share => Aggregate::Count,
            Aggregate::Avg => Aggregate::Sum,
            Aggregate::Stddev(_) | Aggregate::Variance(_) => Aggregate::Stddev(false),
            Aggregate::Quantile(_) => Aggregate::Quantile(0.0),
            other => other,
        };
        self.of.map(|_| Self { aggregate, into: 0, ..*self })
    }
}

impl States {
    pub(crate) fn new(measures: &[Measure]) -> Self {
        let mut states = Vec::new();
        for state in measures.iter().filter_map(Measure::state) {
            states.extend((!states.contains(&state)).then_some(state));
        }
        Self(states)
    }

    pub(crate) fn all(&self) -> &[Measure] {
        &self.0
    }

    pub(crate) fn add(&self, group: &mut Measures, batch: &Batch<'_>) {
        if group.states.len() != self.0.len() {
            group.states = vec![State::default(); self.0.len()];
        }
        group.rows += batch.count;
        group.states.iter_mut().zip(&self.0).for_each(|(state, measure)| state.add(measure, batch));
    }

    /// Returns the result of a measure other than [`Aggregate::Distinct`].
    pub(crate) fn finish(
        &self,
        measure: &Measure,
        group: &mut Measures,
        tally: &mut Tally,
        focus: Option<&Focus>,
    ) -> Value {
        let Some(wanted) = measure.state() else { return Value::Number(group.rows as f64, Unit::Plain) };
        let (at, mut empty) = (self.0.iter().position(|state| *state == wanted), State::default());
        let State { counts, summary, edge, listed } = at.and_then(|at| group.states.get_mut(at)).unwrap_or(&mut empty);
        if measure.aggregate == Aggregate::Values {
            tally.unread += u64::from(listed.as_deref().is_some_and(Listed::is_cut));
            return listed.as_deref().map_or(Value::Empty, Listed::to_value);
        }
        let numbers: u64 = counts[..OTHERS].iter().sum();
        let (read, summary) = (numbers.max(counts[OTHERS]), summary.as_mut().filter(|_| numbers >= counts[OTHERS]));
        tally.by_unit.iter_mut().zip(&*counts).for_each(|(all, count)| *all += count);
        (tally.read, tally.unread) = (tally.read + read, tally.unread + group.rows.saturating_sub(read));
        let found = Unit::ALL.into_iter().find(|unit| counts[*unit as usize] > 0);
        let unit = measure.unit.or(found).unwrap_or(Unit::Plain);
        let variance = |moments: &Moments, is_sample: bool| match is_sample {
            true => moments.variance() * moments.count as f64 / (moments.count as f64 - 1.0),
            false => moments.variance(),
        };
        let number = match (measure.aggregate, summary) {
            (Aggregate::Count | Aggregate::Share, _) => return measure.of_rows(read, group.rows),
            (Aggregate::Avg, Some(Summary::Sum { count, sum })) => sum.mean(*count),
            (_, Some(Summary::Sum { sum, .. })) => sum.value(),
            (Aggregate::Stddev(is_sample), Some(Summary::Moments(moments))) => variance(moments, is_sample).sqrt(),
            (Aggregate::Variance(is_sample), Some(Summary::Moments(moments))) => {
                let divisor = measure.scale.filter(|_| unit == Unit::Seconds).map_or(1.0, |scale| scale * scale);
                return Value::of_number(variance(moments, is_sample) / divisor, Unit::Plain);
            }
            (_, Some(Summary::Least(number) | Summary::Greatest(number))) => *number,
            (Aggregate::Quantile(quantile), Some(Summary::Distribution(samples))) => samples.quantile(quantile, focus),
            _ => return edge.as_ref().map_or(Value::Empty, |edge| edge.value.clone()),
        };
        let rounded = Value::of_number(number, unit);
        edge.as_ref().filter(|edge| edge.value.typed(None) == rounded).map_or(rounded, |edge| edge.value.clone())
    }
}

impl Tally {
    /// Returns the unit that the most values fit, if they have several.
    pub(crate) fn common_unit(&self, scale: Option<f64>) -> Option<Unit> {
        let found = || Unit::ALL.into_iter().zip(self.by_unit).filter(|(_, count)| *count > 0);
        let fitting =
            |wanted| found().filter_map(|(unit, count)| unit.factor(wanted, scale).and(Some(count))).sum::<u64>();
        found().nth(1).and(found().map(|(unit, _)| unit).max_by_key(|unit| fitting(*unit)))
    }
}

impl State {
    fn add(&mut self, measure: &Measure, batch: &Batch<'_>) {
        let is_last = matches!(measure.aggregate, Aggregate::Max | Aggregate::Last);
        let is_extreme = matches!(measure.aggregate, Aggregate::Min | Aggregate::Max);
        let own_time = batch.times.map(|(slot, times)| (slot, Value::Time(times[usize::from(is_last)])));
        let value_of = |slot: Option<Slot>| match (slot, &own_time) {
            (Some(slot), Some((of_time, time))) if slot == *of_time => time,
            _ => slot.map_or(&Value::Empty, |slot| &batch.row[usize::from(slot)]),
        };
        let value = value_of(measure.of);
        let time = match (measure.aggregate, measure.op()) {
            _ if value.is_empty() => return,
            (Aggregate::Count, _) => return self.counts[OTHERS] += batch.count,
            (Aggregate::Values, _) => return self.listed.get_or_insert_default().add(&value.text()),
            (_, None) => value_of(measure.time).typed(None),
            (_, Some(op)) => match value.typed(measure.dimension) {
                Value::Number(number, unit) => {
                    if is_extreme && value.is_long() {
                        // Any time replaces it.
                        let time = Timestamp::from_nanos(if is_last { i64::MIN } else { i64::MAX });
                        self.offer(is_last, time, value);
                    }
                    return self.add_numbers((measure, op), (number, unit), batch);
                }
                time if is_extreme => time,
                _ => return,
            },
        };
        let Value::Time(time) = time else { return };
        self.counts[OTHERS] += batch.count;
        self.offer(is_last, time, value);
    }

    fn offer(&mut self, is_last: bool, time: Timestamp, value: &Value) {
        if self.edge.as_ref().is_none_or(|edge| edge.yields_to(time, value)) {
            self.edge = Some(Box::new(Edge { is_last, time, value: value.clone() }));
        }
    }

    fn add_numbers(&mut self, (measure, op): (&Measure, RangeOp), (number, unit): (f64, Unit), batch: &Batch<'_>) {
        let own = batch.samples.iter().find(|(slot, samples)| Some(*slot) == measure.of && !samples.is_empty());
        let (mut numbers, times) = own.map_or((std::slice::from_ref(&number), batch.count), |(_, all)| (all, 1));
        let factor = measure.unit.map_or(Some(1.0), |wanted| unit.factor(wanted, measure.scale));
        let (focus, mut changed) = (batch.focus.filter(|_| op == RangeOp::QuantileOverTime), Vec::new());
        if factor != Some(1.0) || focus.is_some() {
            // A division by 1,000 is exact more often than a product with 0.001.
            let divisor = factor.map(|factor| factor.recip().round());
            let scaled =
                numbers.iter().filter_map(|number| divisor.map(|it| number / it).or((*number == 0.0).then_some(0.0)));
            changed.extend(scaled.map(|number| focus.map_or(number, |focus| focus.round(number))));
            numbers = &changed;
        }
        let zeros = if unit == Unit::Plain { numbers.iter().filter(|number| **number == 0.0).count() } else { 0 };
        self.counts[ZEROS] += zeros as u64 * times;
        self.counts[measure.unit.unwrap_or(unit) as usize] += (numbers.len() - zeros) as u64 * times;
        let Some((first, rest)) = numbers.split_first() else { return };
        match &mut self.summary {
            Some(summary) if times == 1 => summary.add_all(0, numbers),
            Some(summary) => summary.add_times(*first, times),
            None => {
                self.summary = Summary::new(op, 0, *first);
                self.summary.iter_mut().for_each(|summary| summary.add_all(0, rest));
                self.summary.iter_mut().for_each(|summary| summary.add_times(*first, times - 1));
            }
        }
    }
}

impl Edge {
    /// Returns whether another value replaces this one. Among those of one time, the least is the first.
    fn yields_to(&self, time: Timestamp, value: &Value) -> bool {
        let place = |value: &Value| {
            let mut bytes = Vec::new();
            Order { slot: 0, is_descending: false, scale: None, dimension: None }.push(value, &mut bytes);
            bytes
        };
        let order = time.cmp(&self.time).then_with(|| place(value).cmp(&place(&self.value)));
        if self.is_last { order.is_gt() } else { order.is_lt() }
    }
}

impl Listed {
    fn add(&mut self, text: &str) {
        if self.texts.contains(text) || (self.is_cut() && self.texts.last().is_some_and(|last| **last < *text)) {
            return;
        }
        self.bytes += text.len();
        self.texts.insert(text.to_owned());
        while self.texts.last().is_some_and(|last| exceeds(self.texts.len() - 1, self.bytes - last.len())) {
            self.bytes -= self.texts.pop_last().map_or(0, |last| last.len());
        }
    }

    fn is_cut(&self) -> bool {
        exceeds(self.texts.len(), self.bytes)
    }

    fn to_value(&self) -> Value {
        let shown = self.texts.iter().take(self.texts.len().saturating_sub(self.is_cut().into()));
        Value::Text(serde_json::Value::from_iter(shown.cloned()).to_string())
    }
}

fn exceeds(count: usize, bytes: usize) -> bool {
    count > LISTED_MAX || bytes > LISTED_BYTES_MAX
}

impl Measures {
    pub(crate) fn merge(&mut self, other: Self) {
        self.rows = self.rows.saturating_add(other.rows);
        self.states.resize_with(self.states.len().max(other.states.len()), State::default);
        for (own, State { counts, summary, edge, listed }) in self.states.iter_mut().zip(other.states) {
            own.counts.iter_mut().zip(counts).for_each(|(own, more)| *own = own.saturating_add(more));
            crate::groups::Value::merge(&mut own.summary, summary);
            edge.iter().for_each(|edge| own.offer(edge.is_last, edge.time, &edge.value));
            listed.iter().flat_map(|it| &it.texts).for_each(|text| own.listed.get_or_insert_default().add(text));
        }
    }

    /// Removes surplus copies of rows.
    pub(crate) fn subtract(&mut self, other: &Self) {
        self.rows = self.rows.saturating_sub(other.rows);
        for (own, other) in self.states.iter_mut().zip(&other.states) {
            own.counts.iter_mut().zip(other.counts).for_each(|(own, less)| *own = own.saturating_sub(less));
            own.summary.iter_mut().zip(&other.summary).for_each(|(own, less)| own.subtract(less));
        }
    }

    pub(crate) fn summaries(&mut self) -> impl Iterator<Item = &mut Summary> {
        self.states.iter_mut().flat_map(|state| &mut state.summary)
    }

    /// Returns how many individual samples are stored.
    pub(crate) fn values(&self) -> u64 {
        self.states.iter().flat_map(|state| &state.summary).map(Summary::values).sum()
    }

    /// Removes and returns the individual samples after the first `len` of each state, if there are any.
    pub(crate) fn split_off(&mut self, len: usize) -> Option<Self> {
        let rest = |state: &mut State| State {
            summary: state.summary.as_mut().and_then(|it| it.split_off(len)),
            ..State::default()
        };
        let states = Vec::from_iter(self.states.iter_mut().map(rest));
        states.iter().any(|state| state.summary.is_some()).then_some(Self { rows: 0, states })
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let of_edge =
            |edge: &Edge| size_of::<Edge>() + if let Value::Text(text) = &edge.value { text.len() } else { 0 };
        let of_state = |state: &State| {
            let listed = state.listed.as_ref().map_or(0, |it| it.bytes + it.texts.len().max(8) * TEXT_BYTES);
            state.summary.as_ref().map_or(0, Summary::heap_bytes) + state.edge.as_deref().map_or(0, of_edge) + listed
        };
        size_of_val(&self.states[..]) + self.states.iter().map(of_state).sum::<usize>()
    }
}

/// Maximum texts that [`Aggregate::Values`] lists for a group.
pub const LISTED_MAX: usize = 100;
/// Maximum size of these texts.
pub const LISTED_BYTES_MAX: usize = 64 << 10;
/// Approximate memory of a listed text without its bytes.
const TEXT_BYTES: usize = 48;
/// The indexes in [`State::counts`] after those of the units.
const ZEROS: usize = 4;
const OTHERS: usize = 5;
