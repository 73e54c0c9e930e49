//! Counts the lines in the streams of a figure, without reading their text. Unlike a census, this ignores all other streams.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use logmesh_protocol::query::Completeness;
use logmesh_protocol::record::Labels;
use logmesh_protocol::segment::{Class, Window};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_query::{Grouping, QueryError, Scope, VolumeQuery, combine};
use serde::{Deserialize, Serialize};

use super::{Figure, Keeper};

/// The lines that a sample can read, as words of the form `class:hours ago:lines`. The lines of a word expire together, so their
/// expiry cannot hide late lines in another. It is a text, so that it stays valid JSON if an erasure blanks digits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tally(String);

/// Tallies by the numbers of their samples.
pub(super) type Tallies = BTreeMap<i64, Tally>;

impl Tally {
    /// Returns whether `later` has the same counts, apart from those that have expired.
    pub(super) fn includes(&self, later: &Self) -> bool {
        let known = BTreeSet::from_iter(self.0.split_whitespace());
        later.0.split_whitespace().all(|word| known.contains(word))
    }

    /// Adds up the steps that begin from `first` to `last`.
    fn of(steps: &BTreeMap<(Timestamp, Class), u64>, first: Timestamp, last: Timestamp) -> Self {
        let mut sums = BTreeMap::<_, u64>::new();
        for ((start, class), lines) in steps.range((first, Class(0))..=(last, Class(u8::MAX))) {
            *sums.entry((class.0, Window::of(last).0 - Window::of(*start).0)).or_default() += lines;
        }
        Self(Vec::from_iter(sums.iter().map(|((class, age), lines)| format!("{class}:{age}:{lines}"))).join(" "))
    }
}

impl Keeper {
    /// Returns the present tallies of at least one sample. The queries count for the tenants in `charged`.
    pub(super) async fn tally(
        &self,
        figure: &Figure,
        numbers: Range<i64>,
        charged: &[String],
    ) -> Result<(Tallies, Completeness), QueryError> {
        let (stored, group) = (&figure.group.stored, figure.group.compiled().await.map_err(QueryError::Invalid)?);
        let ((selectors, reach), step) = (group.rules[figure.index].reads(), step(figure.interval));
        let reach = Duration::from_nanos(reach.as_nanos().max(1).next_multiple_of(step.as_nanos()) as u64);
        let range =
            TimeRange { start: figure.end(numbers.start).saturating_sub(reach), end: figure.end(numbers.end - 1) };
        let mut scope = Scope::new(vec![stored.tenant.clone()], stored.selector.clone());
        (scope.charged, scope.uses_cache) = (charged.to_vec(), false);
        let retention = self.policies.retention();
        let assigned = retention.assignments.get(&stored.tenant).into_iter().flatten().flat_map(|it| &it.selector);
        let names = Vec::from_iter(assigned.flat_map(|it| &it.selector().matchers).map(|it| it.name.clone()));
        let (mut all, mut completeness) = (Vec::new(), Completeness::default());
        for selector in selectors.into_iter().map(Some) {
            let query = VolumeQuery { range, selector, step: Some(step), grouping: Grouping::Values(names.clone()) };
            let (series, said) = self.queries.volume(&scope, query).await?.into_parts();
            all.extend(series);
            combine(&mut completeness, said);
        }
        let classifier = retention.classifier(&stored.tenant, self.queries.coordinator.settings.current().retention);
        let figure = figure.clone();
        let add = move || {
            let mut steps = BTreeMap::new();
            for series in all {
                let class = classifier.class_of_stream(&Labels::new(series.group));
                for (index, cell) in series.cells {
                    *steps.entry((range.start.saturating_add(step * index), class)).or_default() += cell.entries;
                }
            }
            numbers.map(|it| (it, Tally::of(&steps, figure.end(it).saturating_sub(reach), figure.time(it)))).collect()
        };
        Ok((self.queries.run_blocking(add).await?, completeness))
    }
}

/// Returns the longest time that divides both `interval` and an hour.
fn step(interval: Duration) -> Duration {
    let (mut step, mut rest) = (interval.as_nanos(), Window::LENGTH.as_nanos());
    while rest > 0 {
        (step, rest) = (rest, step % rest);
    }
    Duration::from_nanos(step as u64)
}
