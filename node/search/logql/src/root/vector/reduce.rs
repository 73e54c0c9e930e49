//! Feeds an aggregation over series with its input. If that is a range aggregation with many groups, each core aggregates
//! some of them, and the results are merged.

use parking_lot::Mutex;

use super::binary::Scalars;
use super::{Evaluation, Gauge};
use crate::groups::{Share, Turns};
use crate::plan::Root;
use crate::root::series::{Point, Series, Stop};
use crate::root::source::Source;

/// The state of an aggregation over series. Its result must not depend on their order.
pub(super) trait Reducer: Send + Sized {
    /// Returns a state of the same aggregation without any series. It may ignore those that cannot affect this one.
    fn empty(&self) -> Self;

    fn add(&mut self, series: Series<'_>);

    /// Returns whether the labels of series never affect the result.
    fn ignores_labels(&self) -> bool {
        false
    }

    /// Adds several series with the same points. Their labels must not matter.
    fn add_alike(&mut self, points: &[Point], series: u64) {
        (0..series).for_each(|_| self.add(Series::new(&[], points)));
    }

    /// Returns whether a series with these points cannot affect the result.
    fn rejects(&self, _points: &[Point]) -> bool {
        false
    }

    /// Adds the state for other series.
    fn merge(&mut self, other: Self);

    /// Returns the number of groups.
    fn len(&self) -> usize;

    fn size_bytes(&self) -> usize;
}

/// A state whose memory is watched.
struct Total<'a, R> {
    state: R,
    gauge: &'a mut Gauge,
}

impl Evaluation<'_> {
    /// Adds the series of `of` that are in all `shares` to a state.
    pub(super) fn reduce<R: Reducer>(
        &mut self,
        state: R,
        of: &Root,
        shares: &[Share],
        gauge: &mut Gauge,
    ) -> Result<R, Stop> {
        let mut total = Total { state, gauge };
        let Some((leaf, scalars)) = Scalars::around_leaf(of) else {
            return self.stream(of, shares, &mut |series| total.add(series)).map(|()| total.state);
        };
        self.leaves.for_each_pass(leaf, shares, &mut |groups, source| {
            source.reader().read_table(&mut groups.table, |key, points| {
                if scalars.apply(points) { total.add(Series::new(key, points)) } else { Ok(()) }
            })?;
            let (Some(shards), total) = (&mut groups.shards, Mutex::new(&mut total)) else { return Ok(()) };
            shards.on_all_cores(|turns| reduce_shards(turns, source, &scalars, &total))
        })?;
        Ok(total.state)
    }
}

impl<R: Reducer> Total<'_, R> {
    #[inline]
    fn add(&mut self, series: Series<'_>) -> Result<(), Stop> {
        self.state.add(series);
        self.gauge.check(self.state.size_bytes(), self.state.len())
    }

    fn merge(&mut self, other: R) -> Result<(), Stop> {
        self.state.merge(other);
        self.gauge.check(self.state.size_bytes(), self.state.len())
    }
}

/// Does the work of one thread.
fn reduce_shards<R: Reducer>(
    turns: &mut Turns<'_, '_>,
    source: &Source<'_>,
    scalars: &Scalars<'_>,
    total: &Mutex<&mut Total<'_, R>>,
) -> Result<(), Stop> {
    let (mut own, bytes_max) = {
        let total = total.lock();
        (total.state.empty(), total.gauge.bytes_max / OWN_DIVISOR)
    };
    let mut reader = source.reader();
    while let Some(shard) = turns.next() {
        if own.ignores_labels() && reader.keeps_all() {
            reader.read_alike(shard, |points, series| {
                if scalars.apply(points) {
                    own.add_alike(points, series);
                }
            })?;
            continue;
        }
        reader.read_shard(
            shard,
            #[inline(always)]
            |key, points| {
                if !scalars.apply(points) || own.rejects(points) {
                    return Ok(());
                }
                own.add(Series::new(if own.ignores_labels() { &[] } else { key.unpack()? }, points));
                if own.size_bytes() <= bytes_max {
                    return Ok(());
                }
                let (mut total, empty) = (total.lock(), own.empty());
                total.merge(std::mem::replace(&mut own, empty))?;
                own = total.state.empty();
                Ok(())
            },
        )?;
    }
    total.lock().merge(own)
}

/// A thread merges its state into the total when it has this fraction of the operator's memory.
const OWN_DIVISOR: usize = 32;
