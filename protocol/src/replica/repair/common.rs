//! What one node holds of the segments that it and a peer should both hold, with digests for each day and window.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::id::NodeId;
use crate::merkle::{Digest, combine};
use crate::message::{Fingerprint, Salt, ShortName};
use crate::replica::scope::{Facts, Scope};
use crate::replica::segments::Segment;
use crate::segment::{SegmentId, Window};

/// The segments of each window with their roots.
#[derive(Default)]
pub(in crate::replica) struct Common(BTreeMap<u32, Arc<Shared>>);

/// The segments of one window that this node and a peer should both hold.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::replica) struct Shared {
    segments: Box<[(SegmentId, Digest)]>,
    digest: Digest,
    /// Whether the peer has already shown equal copies of all.
    is_proven: bool,
    batches: u64,
}

impl Shared {
    /// Selects the segments that can be compared. Leaves out those whose roots are unknown, or that list damaged batches.
    pub(in crate::replica) fn of<'a>(
        facts: Facts<'_>,
        peer: NodeId,
        candidates: impl IntoIterator<Item = (&'a SegmentId, &'a Segment)>,
    ) -> Option<Self> {
        let (mut segments, mut is_proven, mut batches) = (Vec::new(), true, 0);
        for (id, segment) in candidates {
            let holders = facts.holders(id, segment);
            let is_common = holders.contains(&peer) && holders.contains(&facts.context.id) && !segment.held.is_empty();
            let Some(root) = segment.root().filter(|_| is_common && !segment.holds_damaged()) else { continue };
            segments.push((*id, root));
            is_proven &= segment.is_equal_at(facts.members, peer);
            batches += segment.held.len();
        }
        let hashed = segments.iter().take(if planted!(DigestOfTheFirst) { 1 } else { usize::MAX });
        let digest = combine(hashed.map(|(segment, root)| (segment.to_bytes(), *root)));
        (!segments.is_empty()).then(|| Self { segments: segments.into(), digest, is_proven, batches })
    }
}

/// Returns the number of this node's batches that `peer` should hold too.
pub(in crate::replica) fn volume(facts: Facts<'_>, peer: NodeId) -> u64 {
    let shared = facts.segments.windows().filter_map(|(window, totals)| totals.shared(facts, window, peer));
    shared.map(|shared| shared.batches).sum()
}

impl Common {
    /// Returns what this node holds of the segments that it and `peer` should both hold. Leaves out segments that are
    /// still changing, or are about to expire.
    pub(in crate::replica) fn with(facts: Facts<'_>, peer: NodeId) -> Self {
        let (now, grace) = (facts.context.now.instant, facts.context.config.repair_grace);
        let windows = facts.segments.windows().filter_map(|(window, totals)| {
            let contents = totals.contents(facts.segments, window);
            let is_steady = contents.active_at.is_none_or(|at| now.since(at) >= grace)
                && !facts.expiry.may_be_expiring(facts.context, contents)
                && !contents.classes.iter().any(|class| facts.context.is_offloaded(&class.sample));
            if is_steady {
                return Some((window.0, totals.shared(facts, window, peer)?.clone()));
            }
            let all = facts.segments.in_window(window);
            let steady = all.filter(|(id, segment)| !segment.is_active(now, grace) && !facts.is_expiring(id));
            Some((window.0, Arc::new(Shared::of(facts, peer, steady)?)))
        });
        Self(windows.collect())
    }

    /// Keeps only the days for which a peer has sent the same fingerprint.
    pub(super) fn keep_equal_days(&mut self, salt: Salt, theirs: &[(u32, Fingerprint)]) {
        let (mine, word) = (self.days(), u64::from_le_bytes(salt));
        let equal = theirs.iter().filter(|(day, theirs)| mine.get(day).is_some_and(|it| it.salted(word) == *theirs));
        let equal: BTreeSet<u32> = equal.map(|(day, _)| *day).collect();
        self.0.retain(|window, _| equal.contains(&Window(*window).day()));
    }

    /// Notes that `peer` has equal copies of all these segments. `is_for_stop` tells whether it has said so after this node
    /// had begun to stop.
    pub(super) fn note_equal(&self, scope: &mut Scope<'_>, peer: NodeId, is_for_stop: bool) {
        let news = self.0.values().filter(|shared| is_for_stop || !shared.is_proven);
        for (id, root) in news.flat_map(|shared| &shared.segments) {
            let Some(segment) = scope.segments.find_mut(id) else { continue };
            segment.note_equal(scope.members, peer, *root);
            if is_for_stop {
                segment.note_handed_over(scope.members, peer, *root);
            }
        }
    }

    /// Returns the digest of everything.
    pub(in crate::replica) fn digest(&self) -> Digest {
        combine(self.days().iter().map(|(day, digest)| (day.to_be_bytes(), *digest)))
    }

    pub(super) fn days(&self) -> BTreeMap<u32, Digest> {
        let mut days: BTreeMap<u32, Vec<(u32, Digest)>> = BTreeMap::new();
        for (window, shared) in &self.0 {
            days.entry(Window(*window).day()).or_default().push((*window, shared.digest));
        }
        let digest =
            |windows: Vec<(u32, Digest)>| combine(windows.into_iter().map(|(key, digest)| (key.to_be_bytes(), digest)));
        days.into_iter().map(|(day, windows)| (day, digest(windows))).collect()
    }

    /// Returns the digests of all windows of some days.
    pub(super) fn windows_of(&self, days: &BTreeSet<u32>) -> Vec<(u32, Digest)> {
        let within = self.0.iter().filter(|(window, _)| days.contains(&Window(**window).day()));
        within.map(|(window, shared)| (*window, shared.digest)).collect()
    }

    pub(super) fn ids_of(&self, windows: &BTreeSet<u32>) -> impl Iterator<Item = SegmentId> {
        windows.iter().filter_map(|window| self.0.get(window)).flat_map(|it| &it.segments).map(|(segment, _)| *segment)
    }

    /// Returns the segments of some windows and their fingerprints. The keys are short hashes of the segment ids.
    pub(super) fn segments_of(
        &self,
        windows: &BTreeSet<u32>,
        salt: Salt,
    ) -> BTreeMap<ShortName, (Fingerprint, SegmentId)> {
        let word = u64::from_le_bytes(salt);
        let within = windows.iter().filter_map(|window| self.0.get(window)).flat_map(|it| &it.segments);
        let named = |(segment, root): &(SegmentId, Digest)| {
            let [a, b, c, d, ..] = combine([(segment.to_bytes(), Digest::default())]).salted(word);
            ([a, b, c, d], (combine([(segment.to_bytes(), *root)]).salted(word), *segment))
        };
        within.map(named).collect()
    }
}
