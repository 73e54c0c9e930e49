//! The result of comparing the batches of several scans. Batches do not change, so the next query continues it with the batches
//! and times that are new. It holds for as long as the same scans read its batches, with the same deletions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use logmesh_logql::Repeated;
use logmesh_protocol::segment::Window;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_store::Footprint;

use super::checked::Checked;
use super::footprints::Footprints;
use super::messages::{Batches, SEGMENT_BYTES, SegmentKey, Stage};

/// All entries in `range` that the batches of `shares` have are compared, apart from the skipped ones.
#[derive(Debug)]
pub(crate) struct Comparison {
    /// The times that the query has read.
    pub(crate) asked: TimeRange,
    /// Includes `asked`.
    pub(crate) range: TimeRange,
    shares: Vec<Share>,
    /// When the nodes were asked. `None` if it has lost batches since.
    made: Option<Instant>,
    /// The batches that cross-checks had compared when the comparison began.
    checked: Arc<Batches>,
    /// The times of their entries, for which the shares have no footprints.
    unlisted: Footprints,
    /// The entries that several shares have.
    pub(crate) repeated: Repeated,
    /// The times at which a limit has prevented the comparison, and the limit.
    pub(crate) skipped: Option<(TimeRange, Searched)>,
}

/// The part of the data that one scan reads.
#[derive(Clone, Debug, Default)]
pub(crate) struct Share {
    pub(crate) batches: Batches,
    /// A hash of the deletions that the scan applies.
    pub(crate) deletions: u64,
    pub(crate) footprints: Footprints,
}

/// The outcome of [`Comparison::continued`].
pub(crate) enum Continued {
    /// The comparison is finished when the suspects have passed their stages.
    Suspects(Comparison, Suspects),
    /// Some of the comparison does not hold any more. This is the rest, for which the nodes must be asked again.
    Outdated(Comparison),
}

/// The new entries that another share may have, too.
pub(crate) struct Suspects {
    /// Those that overlap with its footprints, and the first stage that they need.
    pub(crate) overlapping: Footprints,
    pub(crate) stage: Stage,
    /// Those at times for which it may lack footprints.
    pub(crate) unlisted: Footprints,
}

/// How far a search has come. Later values are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Searched {
    All,
    /// Some entries were not compared.
    TooManyEntries,
    /// Some entries are known to be counted twice.
    TooManyRepeated,
}

impl Comparison {
    /// Returns a comparison of nothing.
    pub(crate) fn empty() -> Self {
        let range = TimeRange { start: Timestamp::MIN, end: Timestamp::MIN };
        let (shares, checked, unlisted, repeated) = Default::default();
        Self { asked: range, range, shares, made: None, checked, unlisted, repeated, skipped: None }
    }

    /// Returns a comparison of the checked segments, apart from their repeats.
    pub(crate) fn of_checked(Checked { windows, .. }: &Checked, range: TimeRange) -> Self {
        let times =
            windows.iter().map(|(_, it)| Footprint::of_times(0, it.start.as_nanos(), it.end.as_nanos() - 1)).collect();
        let checked = Arc::new(windows.iter().flat_map(|(batches, _)| batches.clone()).collect());
        Self { range, checked, unlisted: Footprints::of(vec![times]), ..Self::empty() }
    }

    /// Returns whether so little is left for a query of `range` that cross-checks cannot save much.
    pub(crate) fn is_recent_for(&self, range: TimeRange) -> bool {
        let new = Duration::from_nanos(range.nanos() - common_nanos(self.range, range));
        self.skipped.is_none() && new <= RECENT && self.made.is_some_and(|made| made.elapsed() <= RECENT)
    }

    /// Returns whether a query of `range` has less left to compare if it begins with the checked segments instead.
    pub(crate) fn is_behind(&self, checked: &Checked, range: TimeRange) -> bool {
        let (mut known, mut gained) = (self.known(range), 0);
        let segments = checked.windows.iter().flat_map(|(batches, times)| batches.iter().map(move |it| (it, times)));
        for ((segment, seqs), times) in segments {
            let needed = TimeRange { start: times.start.max(range.start), end: times.end.min(range.end) };
            let is_skipped = self.skipped.is_some_and(|(skipped, _)| common_nanos(skipped, needed) > 0)
                && self.checked.get(segment) != Some(seqs);
            let own =
                known.remove(segment).filter(|_| !is_skipped && common_nanos(needed, self.range) == needed.nanos());
            gained += seqs.difference(&own.unwrap_or_default()).len();
        }
        // Fetching a repeat again costs about as much as comparing a batch.
        let fetched = if self.made.is_some() && self.skipped.is_none() { checked.repeats.len() as u64 } else { 0 };
        gained > fetched + known.values().map(SeqSet::len).sum::<u64>()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.shares.is_empty()
    }

    /// Returns the compared batches of the windows that overlap with `range`.
    pub(crate) fn known(&self, range: TimeRange) -> Batches {
        let mut known = if self.is_empty() { Batches::clone(&self.checked) } else { Batches::new() };
        for (segment, seqs) in self.shares.iter().flat_map(|share| &share.batches) {
            if is_read(segment, range) {
                known.entry(*segment).and_modify(|known| *known = known.union(seqs)).or_insert_with(|| seqs.clone());
            }
        }
        known
    }

    /// Continues the comparison for other times. `news` has all batches of each scan, but only the footprints that are new.
    pub(crate) fn continued(&self, (asked, range): (TimeRange, TimeRange), mut news: Vec<Share>) -> Continued {
        if self.is_empty() {
            // A cross-check does not note the equal entries within a segment.
            let mut seen = BTreeSet::new();
            let checked = news.iter().flat_map(|share| share.batches.keys()).filter(|it| self.checked.contains_key(it));
            let divided = BTreeSet::from_iter(checked.filter(|segment| !seen.insert(*segment)));
            if !divided.is_empty() {
                let mut rest = self.without(&BTreeSet::new());
                Arc::make_mut(&mut rest.checked).retain(|segment, _| !divided.contains(segment));
                return Continued::Outdated(rest);
            }
        } else if !self.align(&mut news) {
            return Continued::Outdated(Self::empty());
        }
        let moved = self.shares.iter().zip(&news).flat_map(|(old, new)| old.lacking_in(new));
        let moved: BTreeSet<Window> = moved.filter(|it| is_read(it, range)).map(|segment| segment.window).collect();
        if !moved.is_empty() {
            return Continued::Outdated(self.without(&moved));
        }
        let (new, _) = Footprints::union_and_overlaps(&Vec::from_iter(news.iter().map(|share| &share.footprints)));
        for (old, share) in self.shares.iter().zip(&mut news) {
            share.footprints = old.footprints.within(range).union(&share.footprints);
        }
        let (_, overlaps) = Footprints::union_and_overlaps(&Vec::from_iter(news.iter().map(|share| &share.footprints)));
        let suspects = overlaps.intersection(&new);
        let stage = news.iter().flat_map(|share| share.footprints.touching(&suspects)).map(next_stage).min();
        let next = Self {
            asked,
            range,
            shares: news,
            made: Some(Instant::now()),
            checked: self.checked.clone(),
            unlisted: self.unlisted.within(range),
            repeated: self.repeated.filtered(|time| range.contains(time)),
            skipped: self.skipped.filter(|(skipped, _)| common_nanos(*skipped, range) > 0),
        };
        let (stage, unlisted) = (stage.unwrap_or(Stage::Entries), new.during(&next.unlisted));
        Continued::Suspects(next, Suspects { overlapping: suspects, stage, unlisted })
    }

    /// Notes that a limit prevents the comparison of these suspects.
    pub(crate) fn skip(&mut self, suspects: &Footprints, why: Searched) {
        let Some(range) = suspects.range() else { return };
        let (known, known_why) = self.skipped.unwrap_or((range, why));
        let range = TimeRange { start: known.start.min(range.start), end: known.end.max(range.end) };
        self.skipped = Some((range, why.max(known_why)));
    }

    /// Joins all footprints but about `count` of the latest. New entries are usually later than the joined ones.
    pub(crate) fn keep_latest(&mut self, count: usize) {
        let count = count / self.shares.len().max(1);
        self.shares.iter_mut().for_each(|share| share.footprints = share.footprints.with_latest(count));
    }

    /// Returns the number of segments of all shares.
    pub(super) fn segment_count(&self) -> usize {
        self.shares.iter().map(|share| share.batches.len()).sum()
    }

    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        let footprints: usize = self.shares.iter().map(|share| share.footprints.len()).sum();
        let shares = (footprints + self.unlisted.len()) * size_of::<Footprint>() + size_of_val(&self.shares[..]);
        size_of::<Self>()
            + shares
            + (self.segment_count() + self.checked.len()) * SEGMENT_BYTES
            + self.repeated.size_bytes()
    }

    /// Sorts `news` like the shares that they continue. Returns false if the number of scans or their deletions differ.
    fn align(&self, news: &mut Vec<Share>) -> bool {
        if news.len() != self.shares.len() {
            return false;
        }
        let successor = |old: &Share| {
            let at = news.iter().position(|new| old.lacking_in(new).count() < old.batches.len())?;
            Some(news.swap_remove(at))
        };
        let found: Vec<Option<Share>> = self.shares.iter().map(successor).collect();
        *news = found.into_iter().filter_map(|found| found.or_else(|| news.pop())).collect();
        self.shares.iter().zip(news).all(|(old, new)| old.deletions == new.deletions)
    }

    fn without(&self, windows: &BTreeSet<Window>) -> Self {
        let mut shares = self.shares.clone();
        shares.iter_mut().for_each(|share| share.batches.retain(|segment, _| !windows.contains(&segment.window)));
        let repeated = self.repeated.filtered(|time| !windows.contains(&Window::of(time)));
        Self { shares, made: None, repeated, checked: self.checked.clone(), unlisted: self.unlisted.clone(), ..*self }
    }
}

impl Share {
    /// Returns the segments of which `other` lacks some of these batches.
    fn lacking_in<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a SegmentKey> {
        let batches = self.batches.iter();
        let lacking = batches.filter(|(key, seqs)| !other.batches.get(key).is_some_and(|held| held.is_superset(seqs)));
        lacking.map(|(segment, _)| segment)
    }
}

/// Returns the length of the time that two ranges have in common.
pub(crate) fn common_nanos(one: TimeRange, other: TimeRange) -> u64 {
    TimeRange { start: one.start.max(other.start), end: one.end.min(other.end) }.nanos()
}

/// Whether a scan of `range` reads the segment.
fn is_read(segment: &SegmentKey, range: TimeRange) -> bool {
    let last = Timestamp::from_nanos(range.end.as_nanos().saturating_sub(1));
    (Window::of(range.start)..=Window::of(last)).contains(&segment.window)
}

/// Returns the first stage that tells more about the entries of a footprint.
fn next_stage(footprint: &Footprint) -> Stage {
    match footprint.hash {
        0 if footprint.first < footprint.last => Stage::Times,
        0 => Stage::Hashes,
        _ => Stage::Entries,
    }
}

/// Age up to which a comparison is continued in any case. Most rules and dashboards repeat their queries sooner.
const RECENT: Duration = Duration::from_secs(90);
