//! Selects the first series of each group at each step: `topk` and `bottomk`. Equal values are in the order of the labels
//! of their series, so the result depends neither on the order of the series nor on partitions.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::Arc;

use super::reduce::Reducer;
use crate::ast::Grouping;
use crate::groups::{Cells, Keys, Span, Value, key};
use crate::root::series::{Order, Point, Rank, Series, Sink, Stop};

/// The series that are selected so far.
pub(super) struct Choice<'a> {
    order: Order,
    count: usize,
    grouping: &'a Grouping,
    keys: Keys,
    steps: usize,
    cells: Cells<Best>,
    /// For each step, a place after which no value is selected. Empty if there can be several groups.
    bars: Vec<i64>,
    /// The number of series so far.
    series: u64,
    scratch: Vec<u8>,
}

/// The first values of one group at one step.
#[derive(Default)]
struct Best {
    count: usize,
    /// The last value is on top.
    values: BinaryHeap<Candidate>,
    /// An upper bound for the memory of the series, which several steps can share.
    series_bytes: usize,
}

struct Candidate {
    /// The [`Order::of`] the value.
    place: i64,
    value: f64,
    series: Arc<Identity>,
}

/// A series without its points.
struct Identity {
    number: u64,
    rank: Rank,
    key: Box<[u8]>,
}

impl<'a> Choice<'a> {
    pub(super) fn new(order: Order, count: usize, grouping: &'a Grouping, steps: usize) -> Self {
        let (cells, bars) = (Cells::new(steps), vec![i64::MAX; if grouping.keeps_none() { steps } else { 0 }]);
        Self { order, count, grouping, keys: Keys::default(), steps, cells, bars, series: 0, scratch: Vec::new() }
    }

    pub(super) fn grouping(&self) -> &'a Grouping {
        self.grouping
    }

    /// Passes the selected series to `sink`, with their points at the steps at which they are selected.
    pub(super) fn finish(mut self, sink: &mut Sink<'_>) -> Result<(), Stop> {
        let (mut chosen, mut points) = (Vec::<(Arc<Identity>, Point)>::new(), Vec::new());
        self.cells.visit(&self.keys, |_, cells| {
            chosen.clear();
            for cell in cells {
                let values = std::mem::take(&mut cell.value.values).into_iter();
                chosen.extend(values.map(|one| (one.series, (cell.span.number(), one.value))));
            }
            chosen.sort_unstable_by_key(|(series, (step, _))| (series.number, *step));
            chosen.chunk_by(|one, other| one.0.number == other.0.number).try_for_each(|same| {
                points.clear();
                points.extend(same.iter().map(|(_, point)| *point));
                sink(Series { key: &same[0].0.key, rank: same[0].0.rank, points: &points })
            })
        })
    }
}

impl Reducer for Choice<'_> {
    fn empty(&self) -> Self {
        Self { bars: self.bars.clone(), ..Self::new(self.order, self.count, self.grouping, self.steps) }
    }

    #[inline]
    fn add(&mut self, Series { key, rank, points }: Series<'_>) {
        let group = self.keys.place_again(key::project(key, self.grouping, &mut self.scratch));
        self.series += 1;
        let mut identity = None;
        for (step, value) in points {
            let place = self.order.of(*value);
            if self.bars.get(*step as usize).is_some_and(|bar| place > *bar) {
                continue;
            }
            self.cells.update(group, Span::pane(*step), |best| {
                best.count = self.count;
                if best.admits(place, key) {
                    let new = || Arc::new(Identity { number: self.series, rank, key: key.into() });
                    best.push(Candidate { place, value: *value, series: identity.get_or_insert_with(new).clone() });
                    if let Some(bar) = self.bars.get_mut(*step as usize) {
                        *bar = best.bar().min(*bar);
                    }
                }
            });
        }
    }

    #[inline(always)]
    fn rejects(&self, points: &[Point]) -> bool {
        points.iter().all(|(step, value)| self.bars.get(*step as usize).is_some_and(|bar| self.order.of(*value) > *bar))
    }

    fn merge(&mut self, other: Self) {
        let added = other.finish(&mut |series| {
            self.add(series);
            Ok(())
        });
        added.expect("only the sink can fail");
    }

    fn len(&self) -> usize {
        self.keys.len()
    }

    #[inline]
    fn size_bytes(&self) -> usize {
        self.keys.size_bytes() + self.cells.size_bytes()
    }
}

impl Best {
    /// Returns a place after which no value is admitted.
    fn bar(&self) -> i64 {
        self.values.peek().filter(|_| self.values.len() >= self.count).map_or(i64::MAX, |last| last.place)
    }

    #[inline]
    fn admits(&self, place: i64, key: &[u8]) -> bool {
        self.values.len() < self.count || self.values.peek().is_some_and(|last| last.compare(place, key).is_gt())
    }

    fn push(&mut self, candidate: Candidate) {
        if self.values.len() >= self.count {
            self.series_bytes -= self.values.pop().map_or(0, |last| last.series_bytes());
        }
        self.series_bytes += candidate.series_bytes();
        self.values.push(candidate);
    }
}

impl Value for Best {
    fn merge(&mut self, other: Self) {
        self.count = self.count.max(other.count);
        for candidate in other.values {
            if self.admits(candidate.place, &candidate.series.key) {
                self.push(candidate);
            }
        }
    }

    #[inline]
    fn heap_bytes(&self) -> usize {
        self.values.capacity() * size_of::<Candidate>() + self.series_bytes
    }
}

impl Candidate {
    #[inline]
    fn compare(&self, place: i64, key: &[u8]) -> Ordering {
        self.place.cmp(&place).then_with(|| key::compare(&self.series.key, key))
    }

    fn series_bytes(&self) -> usize {
        size_of::<Identity>() + 2 * size_of::<usize>() + self.series.key.len()
    }
}

impl Ord for Candidate {
    fn cmp(&self, other: &Self) -> Ordering {
        self.compare(other.place, &other.series.key)
    }
}

impl PartialOrd for Candidate {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Candidate {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Candidate {}
