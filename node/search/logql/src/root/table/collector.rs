//! Collects the rows at the end of a phase, within the memory of the query.

use std::sync::Arc;

use logmesh_template::Interrupt;

use crate::budget::{Budget, Lease};
use crate::error::EvalError;
use crate::focus::Focus;
use crate::groups::Keys;
use crate::question::{Aggregate, Batch, Branch, Codec, End, Measure, Measures, States, Tally, Top, Unit, Value};

/// Receives a row and the number of its copies.
pub(super) type RowSink<'a> = dyn FnMut(&mut [Value], u64) -> Result<(), EvalError> + 'a;

/// The rows of a phase so far.
pub(super) enum Collector<'a> {
    Stats(Box<Grouped<'a>>),
    Top { top: Top, limit: usize, budget: &'a Budget, lease: Lease },
}

/// The groups of a phase so far.
pub(super) struct Grouped<'a> {
    measures: &'a [Measure],
    states: States,
    codec: Codec,
    pub(super) focus: Option<Arc<Focus>>,
    pub(super) has_rows: bool,
    tallies: Vec<Tally>,
    keys: Keys,
    groups: Vec<Measures>,
    /// For each group and measure, the number of different values, or of the rows that pass its filters.
    distinct: Vec<u64>,
    /// The indexes of the measures whose rows the nodes have filtered.
    filtered: Vec<usize>,
    /// The different values, each after its index in `distinct`.
    values: Keys,
    heap_bytes: usize,
    key: Vec<u8>,
    budget: &'a Budget,
    lease: Lease,
}

impl<'a> Collector<'a> {
    pub(super) fn new(end: &'a End, budget: &'a Budget) -> Self {
        let top = |order, limit| Self::Top { top: Top::new(order, limit), limit, budget, lease: budget.lease() };
        match end {
            End::Rows(_) => top(&[], 0),
            End::Top { order, limit } => top(order, *limit),
            End::Stats { groups: slots, measures } => {
                let (focus, keys, groups, distinct, filtered, values, heap_bytes, key) = Default::default();
                let (states, codec) = (States::new(measures), Codec::new(slots.iter().copied()));
                let (tallies, lease) = (vec![Tally::default(); measures.len()], budget.lease());
                Self::Stats(Box::new(Grouped {
                    measures,
                    states,
                    codec,
                    focus,
                    has_rows: false,
                    tallies,
                    keys,
                    groups,
                    distinct,
                    filtered,
                    values,
                    heap_bytes,
                    key,
                    budget,
                    lease,
                }))
            }
        }
    }

    pub(super) fn add(&mut self, row: &[Value], count: u64) -> Result<(), EvalError> {
        match self {
            Self::Stats(grouped) => {
                grouped.add(row, count);
                grouped.lease.cover(grouped.size_bytes());
                check(grouped.size_bytes(), grouped.budget)
            }
            Self::Top { top, budget, lease, .. } => {
                top.add(row, count);
                lease.cover(top.size_bytes());
                check(top.size_bytes(), budget)
            }
        }
    }

    /// Passes on all rows. For the first rows of an order, returns whether there were more.
    pub(super) fn drain(&mut self, row: &mut [Value], sink: &mut RowSink<'_>) -> Result<Option<bool>, EvalError> {
        let (top, mut left) = match self {
            Self::Stats(grouped) => return grouped.drain(row, sink).map(|()| None),
            Self::Top { top, limit, .. } => (top, *limit as u64),
        };
        for (key, count) in top.drain() {
            top.codec().decode(&key, row);
            (left > 0).then(|| sink(row, count.min(left))).transpose()?;
            let Some(rest) = left.checked_sub(count) else { return Ok(Some(true)) };
            left = rest;
        }
        Ok(Some(false))
    }
}

impl Grouped<'_> {
    pub(super) fn tallies(&self) -> impl Iterator<Item = (&Measure, &Tally)> {
        self.measures.iter().zip(&self.tallies)
    }

    /// Prepares for the groups of these aggregations.
    pub(super) fn expect(&mut self, branches: &[Branch]) {
        self.states = branches[0].states.clone();
        self.filtered = branches.iter().filter_map(|branch| Some(branch.filtered.as_ref()?.0)).collect();
    }

    /// Adds a group of an aggregation. That of the first one has all rows, and the measures.
    pub(super) fn join(&mut self, row: &[Value], branch: &Branch, measures: &Measures, is_first: bool) {
        let (group, width) = (self.place(row), self.measures.len());
        let has_value = |at: &usize| self.measures[*at].of.is_some_and(|of| !row[usize::from(of)].is_empty());
        if let Some(at) = branch.distinct.filter(has_value) {
            self.distinct[group * width + at] += 1;
        }
        if let Some((at, _)) = branch.filtered {
            self.distinct[group * width + at] += measures.rows;
        }
        if is_first {
            self.heap_bytes += measures.heap_bytes();
            self.groups[group].merge(measures.clone());
        }
    }

    /// Returns whether the groups fit into the budget.
    pub(super) fn fits(&mut self) -> bool {
        self.lease.cover(self.size_bytes());
        self.size_bytes() <= self.budget.undivided_bytes_max()
    }

    /// Removes all groups, and returns their number.
    pub(super) fn clear(&mut self) -> usize {
        (self.keys, self.values, self.distinct, self.heap_bytes) = Default::default();
        std::mem::take(&mut self.groups).len()
    }

    /// Passes on a row for each group, and removes them.
    pub(super) fn drain(&mut self, row: &mut [Value], sink: &mut RowSink<'_>) -> Result<(), EvalError> {
        if self.codec.labels.is_empty() {
            self.place(row);
        }
        let (groups, distinct) = (std::mem::take(&mut self.groups), std::mem::take(&mut self.distinct));
        for (at, mut group) in groups.into_iter().enumerate() {
            // Its rows have arrived after the scan that counts all.
            if group.rows == 0 && !self.codec.labels.is_empty() {
                continue;
            }
            self.codec.decode(self.keys.get(at), row);
            self.finish(&mut group, &distinct[at * self.measures.len()..], row);
            if Interrupt::is_raised_here() { Err(EvalError::Interrupted) } else { sink(row, 1) }?;
        }
        self.clear();
        Ok(())
    }

    /// Writes the results of a group into a row.
    pub(super) fn finish(&mut self, group: &mut Measures, distinct: &[u64], row: &mut [Value]) {
        self.has_rows |= group.rows > 0;
        for (at, (measure, tally)) in self.measures.iter().zip(&mut self.tallies).enumerate() {
            row[usize::from(measure.into)] = match measure.aggregate {
                Aggregate::Distinct => Value::Number(distinct[at] as f64, Unit::Plain),
                _ if self.filtered.contains(&at) => measure.of_rows(distinct[at].min(group.rows), group.rows),
                _ => self.states.finish(measure, group, tally, self.focus.as_deref()),
            };
        }
    }

    fn add(&mut self, row: &[Value], count: u64) {
        let at = self.place(row);
        let group = &mut self.groups[at];
        let others = self.heap_bytes.saturating_sub(group.heap_bytes());
        self.states.add(group, &Batch { row, count, times: None, samples: &[], focus: None });
        self.heap_bytes = others + group.heap_bytes();
        for (place, measure) in (at * self.measures.len()..).zip(self.measures) {
            let value = measure.of.filter(|_| measure.aggregate == Aggregate::Distinct).map(|of| &row[usize::from(of)]);
            if let Some(value) = value.filter(|value| !value.is_empty()) {
                let known = self.values.len();
                self.values.place(&[&place.to_le_bytes(), value.text().as_bytes()].concat());
                self.distinct[place] += (self.values.len() - known) as u64;
            }
        }
    }

    fn place(&mut self, row: &[Value]) -> usize {
        self.codec.encode(row, &mut self.key);
        let at = self.keys.place(&self.key);
        self.groups.resize_with(self.keys.len(), Measures::default);
        self.distinct.resize(self.keys.len() * self.measures.len(), 0);
        at
    }

    fn size_bytes(&self) -> usize {
        let lists = size_of_val(&self.groups[..]) + size_of_val(&self.distinct[..]);
        self.keys.size_bytes() + self.values.size_bytes() + lists + self.heap_bytes
    }
}

/// Fails if rows take more memory than a query may use for them.
pub(super) fn check(bytes: usize, budget: &Budget) -> Result<(), EvalError> {
    let bytes_max = budget.undivided_bytes_max();
    if bytes <= bytes_max { Ok(()) } else { Err(EvalError::TableBytesMax(bytes_max as u64)) }
}
