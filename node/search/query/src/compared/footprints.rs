//! Sets of footprints. Two scans can have the same entry only where their footprints overlap.

use bytes::Bytes;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_protocol::varint::{put_i64, put_u64, take_i64, take_u64};
use logmesh_store::Footprint;

/// Footprints that do not overlap, sorted by stream, time and hash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Footprints(Vec<Footprint>);

impl Footprints {
    /// Returns the union of lists that each have footprints of one stream.
    pub(crate) fn of(mut lists: Vec<Vec<Footprint>>) -> Self {
        lists.iter_mut().for_each(|list| list.sort_by_key(start));
        lists.sort_unstable_by_key(|list| list.first().map(start));
        let mut all = lists.concat();
        all.sort_by_key(start);
        all.dedup_by(|next, last| joins(last, *next));
        Self(all)
    }

    /// Returns the footprints that at least one of the sets covers, and those that at least two cover.
    pub(crate) fn union_and_overlaps(sets: &[&Self]) -> (Self, Self) {
        match sets {
            [] => Default::default(),
            [one] => ((*one).clone(), Self::default()),
            [one, other] => (one.union(other), one.intersection(other)),
            _ => {
                let (left, right) = sets.split_at(sets.len() / 2);
                let (left, right) = (Self::union_and_overlaps(left), Self::union_and_overlaps(right));
                (left.0.union(&right.0), left.0.intersection(&right.0).union(&left.1).union(&right.1))
            }
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Footprint> + Clone {
        self.0.iter()
    }

    /// Returns the footprints of a stream.
    pub(crate) fn of_stream(&self, stream: u64) -> &[Footprint] {
        let rest = &self.0[self.0.partition_point(|footprint| footprint.stream < stream)..];
        &rest[..rest.partition_point(|footprint| footprint.stream == stream)]
    }

    /// Returns whether `probe` overlaps with one of these footprints, which are part of a set.
    pub(crate) fn overlap(footprints: &[Footprint], probe: &Footprint) -> bool {
        let next = footprints.get(footprints.partition_point(|footprint| end(footprint) < start(probe)));
        next.is_some_and(|next| start(next) <= end(probe))
    }

    /// Returns the footprints that overlap with those of `other`.
    pub(super) fn touching<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Footprint> {
        let mut others = other.0.iter().peekable();
        self.0.iter().filter(move |footprint| {
            while others.next_if(|other| end(other) < start(footprint)).is_some() {}
            others.peek().is_some_and(|other| start(other) <= end(footprint))
        })
    }

    /// Returns the shortest range with all footprints, unless there is none.
    pub(crate) fn range(&self) -> Option<TimeRange> {
        self.range_with(&Self::default())
    }

    /// Returns the range of the union with `other`.
    pub(crate) fn range_with(&self, other: &Self) -> Option<TimeRange> {
        let all = self.iter().chain(other.iter());
        let (first, last) = (all.clone().map(|it| it.first).min()?, all.map(|it| it.last).max()?);
        Some(TimeRange { start: Timestamp::from_nanos(first), end: Timestamp::from_nanos(last.saturating_add(1)) })
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        let (mut all, mut others) = (Vec::with_capacity(self.len() + other.len()), other.0.iter().peekable());
        let mut add = |next: &Footprint| {
            if !all.last_mut().is_some_and(|last| joins(last, *next)) {
                all.push(*next);
            }
        };
        for footprint in &self.0 {
            while let Some(other) = others.next_if(|other| start(other) < start(footprint)) {
                add(other);
            }
            add(footprint);
        }
        others.for_each(add);
        Self(all)
    }

    pub(crate) fn intersection(&self, other: &Self) -> Self {
        let (mut all, mut ones, mut others) = (Vec::new(), &self.0[..], &other.0[..]);
        while let ([one, ..], [other, ..]) = (ones, others) {
            if start(one) <= end(other) && start(other) <= end(one) {
                let (first, last) = (one.first.max(other.first), one.last.min(other.last));
                all.push(Footprint { stream: one.stream, first, last, hash: one.hash.max(other.hash) });
            }
            if end(one) < end(other) { ones = &ones[1..] } else { others = &others[1..] }
        }
        Self(all)
    }

    /// Returns the parts of the footprints that are in `range`.
    pub(crate) fn within(&self, range: TimeRange) -> Self {
        let (first, last) = (range.start.as_nanos(), range.end.as_nanos().saturating_sub(1));
        let clipped = self.iter().map(|it| Footprint { first: it.first.max(first), last: it.last.min(last), ..*it });
        Self(clipped.filter(|footprint| footprint.first <= footprint.last).collect())
    }

    /// Cuts off the ends of the footprints that are outside `times`, which are those of one stream.
    pub(crate) fn during(&self, times: &Self) -> Self {
        let clip = |it: &Footprint| {
            let met = &times.0[times.0.partition_point(|time| time.last < it.first)..];
            let met = &met[..met.partition_point(|time| time.first <= it.last)];
            Some(Footprint { first: it.first.max(met.first()?.first), last: it.last.min(met.last()?.last), ..*it })
        };
        Self(self.iter().filter_map(clip).collect())
    }

    /// Divides the footprints into at most `count` sets, by time or else by their number. Returns one if that is impossible.
    pub(crate) fn split(&self, count: u64) -> Vec<Self> {
        let Some(range) = self.range().filter(|range| range.nanos() > 1) else {
            return self.0.chunks(self.len().div_ceil(count as usize).max(1)).map(|part| Self(part.to_vec())).collect();
        };
        let step = std::time::Duration::from_nanos(range.nanos().div_ceil(count));
        let starts = std::iter::successors(Some(range.start), |start| Some(start.saturating_add(step)));
        let starts = starts.take_while(|start| *start < range.end);
        let parts = starts.map(|start| self.within(TimeRange { start, end: start.saturating_add(step) }));
        parts.filter(|part| !part.is_empty()).collect()
    }

    /// Returns a set that covers this one with about `count` footprints, and with at least one for each stream.
    pub(crate) fn coarsened(&self, count: usize) -> Self {
        let size = self.len().div_ceil(count).max(1);
        Self::covering(self.streams().flat_map(|stream| stream.chunks(size)))
    }

    /// Returns a set that covers this one. It keeps about `count` footprints, the latest of each stream, and joins the others.
    pub(super) fn with_latest(&self, count: usize) -> Self {
        let kept = count / self.streams().count().max(1);
        Self::covering(self.streams().flat_map(|stream| {
            let (joined, kept) = stream.split_at(stream.len().saturating_sub(kept));
            std::iter::once(joined).chain(kept.chunks(1))
        }))
    }

    /// Returns the bytes for a message.
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(8 * self.len());
        for stream in self.streams() {
            put_u64(&mut out, stream[0].stream);
            put_u64(&mut out, stream.len() as u64);
            let mut time = 0;
            for footprint in stream {
                put_i64(&mut out, footprint.first.wrapping_sub(time));
                put_u64(&mut out, footprint.last.abs_diff(footprint.first));
                if footprint.first == footprint.last {
                    put_u64(&mut out, footprint.hash.into());
                }
                time = footprint.last;
            }
        }
        out.into()
    }

    /// Decodes the result of [`Footprints::encode`]. Returns `None` for other bytes, and beyond [`DECODED_MAX`].
    pub(crate) fn decode(mut input: &[u8]) -> Option<Self> {
        let (input, mut all) = (&mut input, Vec::<Footprint>::new());
        while !input.is_empty() {
            let (stream, count, mut time) = (take_u64(input).ok()?, take_u64(input).ok()?, 0i64);
            for _ in 0..count {
                let first = time.wrapping_add(take_i64(input).ok()?);
                time = first.checked_add_unsigned(take_u64(input).ok()?)?;
                let hash = if first == time { u32::try_from(take_u64(input).ok()?).ok()? } else { 0 };
                let footprint = Footprint { stream, first, last: time, hash };
                if all.len() == DECODED_MAX || all.last().is_some_and(|last| end(last) >= start(&footprint)) {
                    return None;
                }
                all.push(footprint);
            }
        }
        Some(Self(all))
    }

    fn streams(&self) -> impl Iterator<Item = &[Footprint]> {
        self.0.chunk_by(|one, other| one.stream == other.stream)
    }

    /// Returns a set with a footprint around each of these ascending groups.
    fn covering<'a>(groups: impl Iterator<Item = &'a [Footprint]>) -> Self {
        let around = |group: &[Footprint]| {
            let mut all = *group.first()?;
            all.widen(*group.last()?);
            Some(all)
        };
        let mut all = Vec::<Footprint>::new();
        for mut next in groups.filter_map(around) {
            // A footprint without a hash can reach back over several with one.
            while let Some(last) = all.pop_if(|last| end(last) >= start(&next)) {
                next.widen(last);
            }
            all.push(next);
        }
        Self(all)
    }
}

/// Returns the least stream, time and hash that a footprint covers.
fn start(footprint: &Footprint) -> (u64, i64, u32) {
    (footprint.stream, footprint.first, footprint.hash)
}

/// Returns the greatest stream, time and hash that a footprint covers.
fn end(footprint: &Footprint) -> (u64, i64, u32) {
    (footprint.stream, footprint.last, if footprint.hash == 0 { u32::MAX } else { footprint.hash })
}

/// Adds `next` to `last` if they overlap, and returns whether they do. `next` must not start before `last`.
fn joins(last: &mut Footprint, next: Footprint) -> bool {
    let overlaps = start(&next) <= end(last);
    if overlaps {
        last.widen(next);
    }
    overlaps
}

/// Maximum footprints in a message. It is more than any node sends.
const DECODED_MAX: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};

    use super::*;

    type Entries = BTreeSet<(u64, i64, u32)>;

    fn list() -> impl Strategy<Value = Vec<Footprint>> {
        let footprint = |(stream, first, more, hash): (u64, i64, i64, u32)| match hash {
            0 => Footprint::of_times(stream, first, first + more),
            _ => Footprint { stream, first, last: first, hash },
        };
        vec((0u64..2, -3i64..9, 0i64..3, 0u32..4).prop_map(footprint), 0..14)
    }

    fn entries<'a>(footprints: impl IntoIterator<Item = &'a Footprint>) -> Entries {
        let covered = |it: &'a Footprint| {
            let hashes = if it.hash == 0 { 1..=4 } else { it.hash..=it.hash };
            (it.first..=it.last).flat_map(move |time| hashes.clone().map(move |hash| (it.stream, time, hash)))
        };
        footprints.into_iter().flat_map(covered).collect()
    }

    /// Returns the entries of a set, after checking its order.
    fn checked(set: &Footprints) -> Entries {
        assert_eq!(Footprints::decode(&set.encode()).as_ref(), Some(set));
        entries(set.iter())
    }

    proptest! {
        #[test]
        fn sets_cover_the_same_entries_as_a_model(lists in vec(list(), 0..6)) {
            let sets = Vec::from_iter(lists.iter().map(|list| Footprints::of(vec![list.clone()])));
            let models = Vec::from_iter(lists.iter().map(entries));
            let (union, overlaps) = Footprints::union_and_overlaps(&Vec::from_iter(&sets));
            let mut expected = entries(lists.iter().flatten());
            prop_assert_eq!(&checked(&union), &expected);
            expected.retain(|entry| models.iter().filter(|model| model.contains(entry)).count() > 1);
            prop_assert_eq!(&checked(&overlaps), &expected);
            for set in &sets {
                let touching = set.iter().filter(|it| !entries([*it]).is_disjoint(&expected));
                prop_assert!(set.touching(&overlaps).eq(touching.clone()));
                prop_assert!(set.iter().filter(|it| Footprints::overlap(overlaps.of_stream(it.stream), it)).eq(touching));
            }
        }

        #[test]
        fn smaller_sets_and_parts_lose_no_entry(list in list(), count in 1usize..9) {
            let (all, set) = (entries(&list), Footprints::of(vec![list]));
            prop_assert!(checked(&set.coarsened(count)).is_superset(&all));
            prop_assert!(checked(&set.with_latest(count - 1)).is_superset(&all));
            let parts = Vec::from_iter(set.split(count as u64).iter().flat_map(checked));
            prop_assert_eq!((parts.len(), Entries::from_iter(parts)), (all.len(), all));
        }

        #[test]
        fn no_bytes_make_decoding_panic(bytes in vec(any::<u8>(), 0..40)) {
            _ = Footprints::decode(&bytes);
        }
    }
}
