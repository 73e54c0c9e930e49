//! Finds the hours that have got batches since a figure was compared with them, so that only these are read again.
//!
//! Each hour is compared once after its end, and again whenever it grows. Batches of any tenant count.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use logmesh_protocol::segment::{Class, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::kept::census::Census;

/// The batch counts of past hours, and the hours that a figure must compare again. Each hour is the number of its window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Arrivals {
    /// The first hour and the number of batches of each *span*. A span reaches to the next one, and the last to `end`.
    spans: Vec<(u32, u64)>,
    end: u32,
    /// The time of the last census.
    counted: Timestamp,
    /// The hours that the running pass compares.
    comparing: SeqSet,
    /// The hours that a later pass must compare.
    waiting: SeqSet,
    /// When that pass may begin.
    compare_at: Timestamp,
}

impl Arrivals {
    /// Takes in a census, without the class `ignored`. Returns the first of the hours that have ended, which a pass must compare now.
    pub(super) fn note(&mut self, census: &Census, ignored: Option<Class>) -> Option<Window> {
        if std::mem::replace(&mut self.counted, census.at) == census.at {
            return None;
        }
        let (end, mut hours, mut oldest) = (Window::of(census.at).0, Hours::new(), BTreeMap::<_, Vec<_>>::new());
        for (&(class, Window(hour)), batches) in &census.batches {
            if Some(class) != ignored && hour < end {
                *hours.entry(hour).or_default() += batches;
                let oldest = oldest.entry(class).or_default();
                oldest.extend((oldest.len() <= EDGE_HOURS).then_some(hour));
            }
        }
        for (span, (_, known)) in ranges(self.spans.iter().map(|(start, _)| *start), self.end).zip(&self.spans) {
            if count(&hours, span.clone()) > *known {
                self.waiting = self.waiting.union(&hours.range(span).map(|(hour, _)| *hour).collect());
            }
        }
        // The missing batches would later count as new ones.
        if !census.is_complete {
            return None;
        }
        let ended = SeqSet::from_iter(hours.range(self.end..).map(|(hour, _)| *hour));
        // The newest hours grow most often. In a longer span, the expiry of the oldest would hide the growth of the others.
        let edges = hours.keys().rev().take(EDGE_HOURS).chain(oldest.values().flatten());
        let even = hours.keys().step_by(hours.len().div_ceil(EVEN_SPANS).max(1));
        let starts = BTreeSet::from_iter(edges.chain(even).copied().chain([0]));
        self.spans = ranges(starts.into_iter(), end).map(|span| (span.start, count(&hours, span))).collect();
        (self.end, self.comparing) = (end, self.comparing.union(&ended));
        ended.iter().next().map(Window)
    }

    /// Returns the first of the waiting hours, if a pass may compare them now.
    pub(super) fn begin(&mut self, now: Timestamp) -> Option<Window> {
        let first = self.waiting.iter().next().filter(|_| self.compare_at <= now)?;
        (self.comparing, self.compare_at) = (self.comparing.union(&std::mem::take(&mut self.waiting)), Timestamp::MAX);
        Some(Window(first))
    }

    /// Notes the end of a pass. If it has compared waiting hours, further ones wait until `next`.
    pub(super) fn finish(&mut self, next: Timestamp) {
        (self.comparing, self.compare_at) = (SeqSet::new(), self.compare_at.min(next));
    }

    /// Returns whether the running pass compares any of these hours.
    pub(super) fn compares(&self, hours: &SeqSet) -> bool {
        !self.comparing.intersection(hours).is_empty()
    }

    /// Returns whether a later pass must compare any of these hours, because it has grown or has not ended.
    pub(super) fn awaits(&self, hours: &SeqSet) -> bool {
        hours.end() > self.end || !self.waiting.intersection(hours).is_empty()
    }

    /// Leaves these hours to a later pass, as far as the running one should compare them.
    pub(super) fn repeat(&mut self, hours: &SeqSet) {
        self.waiting = self.waiting.union(&self.comparing.intersection(hours));
    }
}

/// The number of batches of each hour that has any.
type Hours = BTreeMap<u32, u64>;

fn count(hours: &Hours, span: Range<u32>) -> u64 {
    hours.range(span).map(|(_, batches)| batches).sum()
}

fn ranges(starts: impl Iterator<Item = u32>, end: u32) -> impl Iterator<Item = Range<u32>> {
    let mut starts = starts.peekable();
    std::iter::from_fn(move || Some(starts.next()?..starts.peek().copied().unwrap_or(end)))
}

/// The newest hours, and the oldest of each class, that have a span of their own.
const EDGE_HOURS: usize = 8;
/// The number of spans into which all other hours are divided. It bounds the state, which is sent at each turn.
const EVEN_SPANS: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a census of 30 days with 1,000 batches in each hour, and one more in those that are `late`.
    fn census(now: u32, late: &[(Class, u32)]) -> Census {
        let mut batches = BTreeMap::from_iter((now - 720..=now).map(|hour| ((Class::DEFAULT, Window(hour)), 1000)));
        late.iter().for_each(|(class, hour)| *batches.entry((*class, Window(*hour))).or_default() += 1);
        Census { at: Window(now).start(), is_complete: true, batches }
    }

    /// Returns the state after the first pass, as another node would read it.
    fn filled() -> Arrivals {
        let mut arrivals = Arrivals::default();
        assert_eq!(arrivals.note(&census(NOW, &[]), Some(SAMPLES)), Some(Window(NOW - 720)));
        arrivals.finish(Timestamp::MAX);
        let json = serde_json::to_string(&arrivals).unwrap();
        assert!(json.len() < 1000, "{json}");
        serde_json::from_str(&json).unwrap()
    }

    /// Checks how many old hours are compared an hour later, when the oldest has expired.
    fn check(late: &[(Class, u32)], expected: u64) {
        let mut arrivals = filled();
        assert_eq!(arrivals.note(&census(NOW + 1, late), Some(SAMPLES)), Some(Window(NOW)));
        assert_eq!((arrivals.comparing.len(), arrivals.waiting.len()), (1, expected), "{late:?}");
        assert!(late.iter().all(|(class, hour)| *class == SAMPLES || arrivals.waiting.contains(*hour)));
        assert_eq!(serde_json::from_slice::<Arrivals>(&serde_json::to_vec(&arrivals).unwrap()).unwrap(), arrivals);
    }

    #[test]
    fn on_day_30_only_hours_near_late_batches_are_read_again() {
        check(&[], 0);
        check(&[(SAMPLES, NOW - 300)], 0);
        check(&[(Class::DEFAULT, NOW - 3)], 1);
        check(&[(Class::DEFAULT, NOW - 719)], 1);
        check(&[(Class(2), NOW - 300)], 23);
        check(&[(Class(2), NOW - 900)], 1);
    }

    #[test]
    fn a_node_that_was_away_brings_no_new_batches() {
        let (mut arrivals, mut partial) = (filled(), Census { is_complete: false, ..census(NOW + 1, &[]) });
        partial.batches.values_mut().for_each(|batches| *batches /= 2);
        assert_eq!(arrivals.note(&partial, None), None);
        assert_eq!(arrivals.note(&census(NOW + 2, &[]), None), Some(Window(NOW)));
        assert_eq!(arrivals.begin(Timestamp::MAX), None);
    }

    #[test]
    fn a_failed_comparison_is_repeated_after_a_pause() {
        let (mut arrivals, [now, later]) = (filled(), [1, 2].map(|hours| Window(NOW + hours).start()));
        arrivals.note(&census(NOW + 1, &[(Class::DEFAULT, NOW - 3)]), None);
        assert_eq!(arrivals.begin(now), Some(Window(NOW - 3)));
        arrivals.repeat(&SeqSet::from_range(0..NOW));
        arrivals.finish(later);
        assert_eq!([arrivals.begin(now), arrivals.begin(later)], [None, Some(Window(NOW - 3))]);
    }

    const NOW: u32 = 500_000;
    const SAMPLES: Class = Class(1);
}
