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
    /// For each class that the figure reads.
    unseen: BTreeMap<u8, Unseen>,
    /// The hours whose loss has ended a pause. Each does so only once.
    lost: SeqSet,
}

/// The batches of a class that no comparison has seen.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Unseen {
    /// Those of the compared and waiting hours in which it may have got batches.
    hours: SeqSet,
    /// The `hours` that got batches after their deletion, as from an import, and still have them.
    revived: SeqSet,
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
        // Missing batches later count as new ones. But an ended hour must not wait for them until it expires.
        let is_overdue = self.end > 0 && census.at >= Window(self.end).end().saturating_add(INCOMPLETE_MAX);
        let is_basis = census.is_complete || is_overdue;
        for (class, hours) in &classes {
            let (grown, uncertain) = self.grown(*class, hours, is_basis);
            self.waiting = self.waiting.union(&grown).union(&uncertain);
            let Some(retention) = retentions.get(class) else { continue };
            if let Some(first) = grown.union(&uncertain).iter().next() {
                self.compare_at = self.compare_at.min(deadline(first, *retention));
            }
            let deleted = SeqSet::from_range(0..census.deleted_before.get(class).map_or(0, |first| first.0));
            let unseen = self.unseen.entry(class.0).or_default();
            unseen.revived = unseen.revived.union(&grown.intersection(&deleted).difference(&unseen.hours));
            unseen.hours = unseen.hours.union(&grown).union(&uncertain.difference(&deleted));
        }
        if !is_basis {
            return None;
        }
        for (class, Unseen { revived, .. }) in &mut self.unseen {
            *revived =
                revived.iter().filter(|hour| census.batches.contains_key(&(Class(*class), Window(*hour)))).collect();
        }
        // After the first census, an hour without batches may have lost them.
        let ended = match self.end {
            0 => classes.values().flat_map(Hours::keys).copied().collect(),
            first => SeqSet::from_range(first..end),
        };
        for class in retentions.keys() {
            let Unseen { hours, .. } = self.unseen.entry(class.0).or_default();
            if self.end > 0 {
                *hours = hours.union(&ended);
            }
        }
        self.spans = classes.iter().map(|(class, hours)| (class.0, spans(hours, end, classes.len()))).collect();
        (self.end, self.comparing) = (end, self.comparing.union(&ended));
        ended.iter().next().map(Window)
    }

    /// Returns the hours of a class whose spans have got batches, and raises their counts. If `is_basis`, also returns the other
    /// hours of spans that have expired in part, in which the count cannot show that.
    fn grown(&mut self, class: Class, hours: &Hours, is_basis: bool) -> (SeqSet, SeqSet) {
        let (spans, mut found) =
            (self.spans.entry(class.0).or_insert_with(|| vec![(0, 0)]), <(SeqSet, SeqSet)>::default());
        let starts = Vec::from_iter(spans.iter().map(|(start, _)| *start));
        for (span, (_, known)) in ranges(starts.into_iter(), self.end).zip(spans) {
            let (now, own) = (count(hours, span.clone()), hours.range(span.clone()).map(|(hour, _)| *hour));
            if now > *known {
                (*known, found.0) = (now, found.0.union(&own.collect()));
            } else if is_basis && !hours.contains_key(&span.start) {
                found.1 = found.1.union(&own.collect());
            }
        }
        found
    }

    /// Ends the pause if unseen batches were deleted. A backup has only the marks that a comparison has stored.
    pub(super) fn note_deletions(&mut self, deleted_before: impl Fn(Class) -> Window) {
        let lost = self.lost(deleted_before).intersection(&self.waiting);
        if !lost.difference(&self.lost).is_empty() {
            self.compare_at = Timestamp::MIN;
        }
        self.lost = lost;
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
        for Unseen { hours, revived } in self.unseen.values_mut() {
            (*hours, *revived) = (hours.intersection(&self.waiting), revived.intersection(&self.waiting));
        }
    }

    /// Returns the time at which a pause must end, so that a failed comparison is repeated before its batches expire, and soon
    /// after their loss.
    pub(super) fn retry_at(&self, now: Timestamp, retentions: &BTreeMap<Class, Duration>) -> Timestamp {
        let deadlines = retentions.iter().filter_map(|(class, retention)| {
            let hours = self.unseen.get(&class.0)?.hours.intersection(&self.waiting);
            let first = hours.iter().find(|hour| now < Window(*hour).end().saturating_add(*retention))?;
            Some(deadline(first, *retention))
        });
        let after_loss = (!self.lost.intersection(&self.waiting).is_empty()).then_some(now);
        deadlines.chain(after_loss).min().unwrap_or(Timestamp::MAX).max(now.saturating_add(RETRY_MIN))
    }

    /// Returns the first hour of the running pass that may have new lines of the figure.
    pub(super) fn first_unseen(&self) -> Option<Window> {
        self.unseen
            .values()
            .filter_map(|unseen| unseen.hours.intersection(&self.comparing).iter().next())
            .min()
            .map(Window)
    }

    /// Returns whether late lines of these hours may have been deleted before a comparison saw them. No count can show that.
    /// `deleted_before` returns the first hour of a class that has all its records.
    pub(super) fn may_have_lost(&self, hours: &SeqSet, deleted_before: impl Fn(Class) -> Window) -> bool {
        !self.lost(deleted_before).intersection(hours).is_empty()
    }

    fn lost(&self, deleted_before: impl Fn(Class) -> Window) -> SeqSet {
        let uncounted = SeqSet::from_range(self.end..u32::MAX);
        self.unseen.iter().fold(SeqSet::new(), |lost, (class, unseen)| {
            let deleted = SeqSet::from_range(0..deleted_before(Class(*class)).0);
            lost.union(&unseen.hours.difference(&unseen.revived).union(&uncounted).intersection(&deleted))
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

/// Returns the time at which the pause for a grown hour ends.
fn deadline(hour: u32, retention: Duration) -> Timestamp {
    Window(hour).start().saturating_add(retention).saturating_sub(BEFORE_EXPIRY)
}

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
/// Minimum pause before a failed comparison is repeated for that reason.
const RETRY_MIN: Duration = Duration::from_mins(5);
/// The time after the end of an hour from which an incomplete census is good enough.
const INCOMPLETE_MAX: Duration = Duration::from_mins(15);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a census of 30 days with 1,000 batches in each hour, and one more in those that are `late`.
    fn census(now: u32, late: &[(Class, u32)]) -> Census {
        let mut batches = BTreeMap::from_iter((now - 720..=now).map(|hour| ((Class::DEFAULT, Window(hour)), 1000)));
        late.iter().for_each(|(class, hour)| *batches.entry((*class, Window(*hour))).or_default() += 1);
        Census { at: Window(now).start(), is_complete: true, batches, deleted_before: BTreeMap::new() }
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

    #[test]
    fn a_deletion_that_began_before_the_census_loses_no_batches() {
        let deleted_before = BTreeMap::from([(Class::DEFAULT, Window(NOW - 200))]);
        let (mut importing, mut dropping) = (filled(), filled());
        let mut census = Census { deleted_before, ..census(NOW + 1, &[(Class::DEFAULT, NOW - 720 + 5)]) };
        importing.note(&census, None, &month());
        assert!(importing.waiting.contains(NOW - 720 + 5) && !has_lost(&importing, NOW - 200));
        census.batches.retain(|(_, hour), _| hour.0 >= NOW - 301);
        census.at = census.at.saturating_add(RETRY_MIN);
        importing.note(&census, None, &month());
        assert!(has_lost(&importing, NOW - 200), "the imported batch is gone, too");
        dropping.note(&census, None, &month());
        assert!(dropping.waiting.contains(NOW - 300) && !has_lost(&dropping, NOW - 200));
    }

    #[test]
    fn an_incomplete_census_reports_a_batch_once_and_delays_no_hour_for_long() {
        let mut arrivals = filled();
        for (minutes, ended, waiting) in [(0, None, Some(NOW - 3)), (1, None, None), (15, Some(NOW), None)] {
            let at = Window(NOW + 1).start().saturating_add(Duration::from_mins(minutes));
            let census = Census { at, is_complete: false, ..census(NOW + 1, &[(Class::DEFAULT, NOW - 3)]) };
            assert_eq!(arrivals.note(&census, None, &month()), ended.map(Window));
            assert_eq!(arrivals.begin(Timestamp::MAX), waiting.map(Window));
            arrivals.finish(Timestamp::MAX);
        }
        assert!(!has_lost(&arrivals, NOW + 1));
    }

    #[test]
    fn a_failed_comparison_is_repeated_before_its_batches_expire() {
        let mut arrivals = filled();
        arrivals.note(&census(NOW + 1, &[(Class::DEFAULT, NOW - 718)]), None, &month());
        arrivals.begin(Timestamp::MAX);
        arrivals.repeat(&SeqSet::from_range(0..NOW));
        let at = |minutes| Window(NOW + 1).start().saturating_add(Duration::from_mins(minutes));
        let retries = [0, 60, 120].map(|minutes| arrivals.retry_at(at(minutes), &month()));
        assert_eq!(retries, [at(30), at(65), Timestamp::MAX]);
    }

    #[test]
    fn a_loss_ends_a_pause_once_and_shortens_the_next() {
        let (mut arrivals, now) =
            (Arrivals { compare_at: Window(NOW + 9).start(), ..filled() }, Window(NOW + 1).start());
        arrivals.note(&census(NOW + 1, &[(Class::DEFAULT, NOW - 3)]), None, &month());
        for (deleted_before, expected) in [(NOW - 3, None), (NOW - 2, Some(Window(NOW - 3))), (NOW - 1, None)] {
            arrivals.note_deletions(|_| Window(deleted_before));
            assert_eq!(arrivals.begin(now), expected);
            arrivals.repeat(&SeqSet::from_range(0..NOW));
            arrivals.finish(Window(NOW + 9).start());
        }
        assert_eq!(arrivals.retry_at(now, &month()), now.saturating_add(RETRY_MIN));
    }

    fn month() -> BTreeMap<Class, Duration> {
        BTreeMap::from([(Class::DEFAULT, Duration::from_hours(720))])
    }

    fn has_lost(arrivals: &Arrivals, deleted_before: u32) -> bool {
        arrivals.may_have_lost(&SeqSet::from_range(0..u32::MAX), |_| Window(deleted_before))
    }

    const NOW: u32 = 500_000;
    const SAMPLES: Class = Class(1);
}
