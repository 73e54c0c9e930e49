//! Finds the hours that have got batches since a figure was compared with them, so that only these are read again.
//!
//! Each hour is compared once after its end, and again whenever it grows. Batches of any tenant count.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use logmesh_protocol::segment::{Class, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::kept::census::Census;

/// The batch counts of past hours, and the hours that a figure must compare again. Each hour is the number of its window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Arrivals {
    /// For each class, the first hour and the number of batches of each *span*. A span reaches to the next one, and the last to `end`.
    spans: BTreeMap<u8, Vec<(u32, u64)>>,
    end: u32,
    /// The time of the last census.
    counted: Timestamp,
    /// The hours that the running pass compares.
    comparing: SeqSet,
    /// The hours that a later pass must compare.
    waiting: SeqSet,
    /// When that pass may begin.
    compare_at: Timestamp,
    /// For each class that the figure reads, those of the compared and waiting hours in which it may have got batches.
    unseen: BTreeMap<u8, SeqSet>,
}

impl Arrivals {
    /// Takes in a census, without the class `ignored`. Returns the first of the hours that have ended, which a pass must compare now.
    /// `retentions` has the classes that the figure reads.
    pub(super) fn note(
        &mut self,
        census: &Census,
        ignored: Option<Class>,
        retentions: &BTreeMap<Class, Duration>,
    ) -> Option<Window> {
        if std::mem::replace(&mut self.counted, census.at) == census.at {
            return None;
        }
        let (end, mut classes) = (Window::of(census.at).0, BTreeMap::<Class, Hours>::new());
        for (&(class, Window(hour)), batches) in &census.batches {
            if Some(class) != ignored && hour < end {
                classes.entry(class).or_default().insert(hour, *batches);
            }
        }
        for (class, hours) in &classes {
            let grown = self.grown(*class, hours, census.is_complete);
            if let Some((first, retention)) = grown.iter().next().zip(retentions.get(class)) {
                let expiry = Window(first).start().saturating_add(*retention);
                self.compare_at = self.compare_at.min(expiry.saturating_sub(BEFORE_EXPIRY));
                self.add_unseen(*class, &grown);
            }
            self.waiting = self.waiting.union(&grown);
        }
        // The missing batches would later count as new ones.
        if !census.is_complete {
            return None;
        }
        // After the first census, an hour without batches may have lost them.
        let ended = match self.end {
            0 => classes.values().flat_map(Hours::keys).copied().collect(),
            first => SeqSet::from_range(first..end),
        };
        let unseen = if self.end == 0 { SeqSet::new() } else { ended.clone() };
        retentions.keys().for_each(|class| self.add_unseen(*class, &unseen));
        self.spans = classes.iter().map(|(class, hours)| (class.0, spans(hours, end, classes.len()))).collect();
        (self.end, self.comparing) = (end, self.comparing.union(&ended));
        ended.iter().next().map(Window)
    }

    fn add_unseen(&mut self, class: Class, hours: &SeqSet) {
        let unseen = self.unseen.entry(class.0).or_default();
        *unseen = unseen.union(hours);
    }

    /// Returns the hours of a class that may have got batches. In a span that has expired in part, the count cannot show that.
    fn grown(&self, class: Class, hours: &Hours, is_complete: bool) -> SeqSet {
        let known = self.spans.get(&class.0).map_or(&[(0, 0)][..], Vec::as_slice);
        let has_begun_to_expire = |span: &Range<u32>| is_complete && !hours.contains_key(&span.start);
        let spans = ranges(known.iter().map(|(start, _)| *start), self.end).zip(known);
        let grown = spans.filter(|(span, (_, known))| count(hours, span.clone()) > *known || has_begun_to_expire(span));
        grown.flat_map(|(span, _)| hours.range(span)).map(|(hour, _)| *hour).collect()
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
        self.unseen.values_mut().for_each(|unseen| *unseen = unseen.intersection(&self.waiting));
    }

    /// Returns the first hour of the running pass that may have new lines of the figure.
    pub(super) fn first_unseen(&self) -> Option<Window> {
        self.unseen.values().filter_map(|unseen| unseen.intersection(&self.comparing).iter().next()).min().map(Window)
    }

    /// Returns whether late lines of these hours may have been deleted before a comparison saw them. No count can show that.
    /// `deleted_before` returns the first hour of a class that has all its records.
    pub(super) fn may_have_lost(&self, hours: &SeqSet, deleted_before: impl Fn(Class) -> Window) -> bool {
        let uncounted = SeqSet::from_range(self.end..u32::MAX);
        self.unseen.iter().any(|(class, unseen)| {
            let first = unseen.union(&uncounted).intersection(hours).iter().next();
            first.is_some_and(|hour| Window(hour) < deleted_before(Class(*class)))
        })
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

/// Divides the hours of one of several `classes` into spans. The newest hours grow most often, and the oldest expire next.
fn spans(hours: &Hours, end: u32, classes: usize) -> Vec<(u32, u64)> {
    let edges = hours.keys().rev().take(EDGE_HOURS).chain(hours.keys().take(EDGE_HOURS + 1));
    let even = hours.keys().step_by((hours.len() * classes).div_ceil(EVEN_SPANS).max(1));
    let starts = BTreeSet::from_iter(edges.chain(even).copied().chain([0]));
    ranges(starts.into_iter(), end).map(|span| (span.start, count(hours, span))).collect()
}

fn count(hours: &Hours, span: Range<u32>) -> u64 {
    hours.range(span).map(|(_, batches)| batches).sum()
}

fn ranges(starts: impl Iterator<Item = u32>, end: u32) -> impl Iterator<Item = Range<u32>> {
    let mut starts = starts.peekable();
    std::iter::from_fn(move || Some(starts.next()?..starts.peek().copied().unwrap_or(end)))
}

/// The newest and the oldest hours of each class that have a span of their own.
const EDGE_HOURS: usize = 8;
/// The number of spans into which the other hours of all classes are divided. It bounds the state, which is sent at each turn.
const EVEN_SPANS: usize = 32;
/// The time before the expiry of a grown hour at which a pause ends.
const BEFORE_EXPIRY: Duration = Duration::from_mins(30);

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
        assert_eq!(arrivals.note(&census(NOW, &[]), Some(SAMPLES), &BTreeMap::new()), Some(Window(NOW - 720)));
        arrivals.finish(Timestamp::MAX);
        let json = serde_json::to_string(&arrivals).unwrap();
        assert!(json.len() < 1000, "{json}");
        serde_json::from_str(&json).unwrap()
    }

    /// Checks how many old hours are compared an hour later, when the oldest has expired.
    fn check(late: &[(Class, u32)], expected: u64) {
        let mut arrivals = filled();
        assert_eq!(arrivals.note(&census(NOW + 1, late), Some(SAMPLES), &BTreeMap::new()), Some(Window(NOW)));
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
        check(&[(Class::DEFAULT, NOW - 300)], 23);
        check(&[(Class(2), NOW - 300)], 1);
        check(&[(Class(2), NOW - 900)], 1);
    }

    #[test]
    fn a_node_that_was_away_brings_no_new_batches() {
        let (mut arrivals, mut partial) = (filled(), Census { is_complete: false, ..census(NOW + 1, &[]) });
        partial.batches.values_mut().for_each(|batches| *batches /= 2);
        assert_eq!(arrivals.note(&partial, None, &BTreeMap::new()), None);
        assert_eq!(arrivals.note(&census(NOW + 2, &[]), None, &BTreeMap::new()), Some(Window(NOW)));
        assert_eq!(arrivals.begin(Timestamp::MAX), None);
    }

    #[test]
    fn a_failed_comparison_is_repeated_after_a_pause() {
        let (mut arrivals, [now, later]) = (filled(), [1, 2].map(|hours| Window(NOW + hours).start()));
        arrivals.note(&census(NOW + 1, &[(Class::DEFAULT, NOW - 3)]), None, &BTreeMap::new());
        assert_eq!(arrivals.begin(now), Some(Window(NOW - 3)));
        arrivals.repeat(&SeqSet::from_range(0..NOW));
        arrivals.finish(later);
        assert_eq!([arrivals.begin(now), arrivals.begin(later)], [None, Some(Window(NOW - 3))]);
    }

    #[test]
    fn expiry_hides_no_late_batch() {
        let (mut arrivals, short) = (filled(), [(Class(2), NOW - 300)]);
        arrivals.note(&census(NOW + 1, &short), None, &BTreeMap::new());
        arrivals.begin(Timestamp::MAX);
        arrivals.note(&census(NOW + 2, &[(Class::DEFAULT, NOW - 300)]), None, &BTreeMap::new());
        assert!(arrivals.waiting.contains(NOW - 300), "a batch of another class has expired in this hour");

        let (mut arrivals, mut shortened) = (filled(), census(NOW + 1, &[(Class::DEFAULT, NOW - 300)]));
        shortened.batches.retain(|(_, hour), _| hour.0 >= NOW - 301);
        arrivals.note(&shortened, None, &BTreeMap::new());
        assert!(arrivals.waiting.contains(NOW - 300), "earlier hours of this span have expired");
    }

    #[test]
    fn a_pause_ends_before_late_batches_expire() {
        let retentions = BTreeMap::from([(Class::DEFAULT, Duration::from_hours(720))]);
        for (hour, is_compared) in [(NOW - 3, false), (NOW - 719, true)] {
            let mut arrivals = Arrivals { compare_at: Window(NOW + 3).start(), ..filled() };
            arrivals.note(&census(NOW + 1, &[(Class::DEFAULT, hour)]), None, &retentions);
            assert_eq!(arrivals.begin(Window(NOW + 1).start()).is_some(), is_compared);
        }
    }

    #[test]
    fn late_batches_count_as_lost_if_their_class_is_deleted_before_their_comparison() {
        let (mut arrivals, late) = (filled(), [(Class::DEFAULT, NOW - 3), (Class(3), NOW - 4)]);
        let retentions = BTreeMap::from([Class::DEFAULT, Class(2)].map(|class| (class, Duration::from_hours(720))));
        let lost = |arrivals: &Arrivals, deleted: Class| {
            let deleted_before = |class| Window(if class == deleted { NOW + 2 } else { 0 });
            let is_lost = |hour: &u32| arrivals.may_have_lost(&SeqSet::from_iter([*hour]), deleted_before);
            Vec::from_iter((NOW - 9..NOW + 9).filter(is_lost))
        };
        assert!(lost(&Arrivals::default(), Class::DEFAULT).is_empty());
        arrivals.note(&census(NOW + 1, &late), None, &retentions);
        assert_eq!(lost(&arrivals, Class::DEFAULT), [NOW - 3, NOW, NOW + 1]);
        assert_eq!(lost(&arrivals, Class(2)), [NOW, NOW + 1], "these hours have not been compared since their end");
        assert!(lost(&arrivals, Class(3)).is_empty(), "the figure does not read this class");
        for (has_failed, expected) in [(true, &[NOW - 3, NOW + 1][..]), (false, &[NOW + 1])] {
            arrivals.begin(Timestamp::MAX);
            assert_eq!(arrivals.first_unseen(), Some(Window(NOW - 3)));
            arrivals.repeat(&SeqSet::from_iter(has_failed.then_some(NOW - 3)));
            arrivals.finish(Timestamp::MAX);
            assert_eq!(lost(&arrivals, Class::DEFAULT), expected);
        }
    }

    const NOW: u32 = 500_000;
    const SAMPLES: Class = Class(1);
}
