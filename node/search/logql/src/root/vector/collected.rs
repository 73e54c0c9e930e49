//! Series that an operator must keep, because several inputs can have the same new labels.

use crate::groups::Keys;
use crate::root::series::{Point, Rank, Series, Sink, Stop};

/// Series by their labels.
#[derive(Default)]
pub(super) struct Collected {
    keys: Keys,
    series: Vec<(Rank, Vec<Point>)>,
    points: usize,
}

impl Collected {
    /// Adds the points of a series to those with the same labels. Returns false if a step already has a value.
    pub(super) fn add(&mut self, Series { key, rank, points }: Series<'_>) -> bool {
        self.points += points.len();
        let Some((_, own)) = self.series.get_mut(self.keys.place(key)) else {
            self.series.push((rank, points.to_vec()));
            return true;
        };
        points.iter().all(|point| insert(own, *point).is_none())
    }

    pub(super) fn len(&self) -> usize {
        self.series.len()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.keys.size_bytes() + size_of_val(&self.series[..]) + self.points * size_of::<Point>()
    }

    /// Passes all series to `sink`.
    pub(super) fn finish(self, sink: &mut Sink<'_>) -> Result<(), Stop> {
        let mut series = self.series.into_iter().enumerate();
        series
            .try_for_each(|(at, (rank, points))| Series { key: self.keys.get(at), rank, points: &points }.pass_to(sink))
    }
}

/// Inserts a value into a list that is sorted by steps. If its step has a value, returns that instead.
pub(super) fn insert<T: Copy>(values: &mut Vec<(u32, T)>, (step, value): (u32, T)) -> Option<T> {
    match values.binary_search_by_key(&step, |(step, _)| *step) {
        Ok(found) => return Some(values[found].1),
        Err(place) => values.insert(place, (step, value)),
    }
    None
}
