//! Totals over the segments of each window, so that periodic work visits only the windows that need it.
//!
//! A total is computed when it is first needed, and forgotten when a segment of its window may have changed, when placement
//! changes, or when a peer restarts. It must depend on nothing else, and never on the time.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, OnceLock};

use smallvec::SmallVec;

use super::repair::common::Shared;
use super::scope::Facts;
use super::segments::Segments;
use crate::id::NodeId;
use crate::segment::{SegmentId, Window};
use crate::time::Instant;

/// The totals of one window.
#[derive(Debug, Default)]
pub(super) struct Totals {
    contents: OnceLock<Contents>,
    placed: OnceLock<Placed>,
    shared: OnceLock<SharedByPeer>,
}

type SharedByPeer = Box<[(NodeId, Arc<Shared>)]>;

/// The counts and sizes of this node's data in one window.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) batches: u64,
    pub(super) sealed_batches: u64,
    /// Size of the batches when they are sent.
    pub(super) size_bytes: u64,
    pub(super) has_damaged: bool,
    pub(super) has_unloaded: bool,
    pub(super) has_unmeasured: bool,
    /// Whether a segment waits for its upload, or was read back from the archive.
    pub(super) is_archiving: bool,
    /// When the last batch arrived that was also on its way to other holders.
    pub(super) active_at: Option<Instant>,
    pub(super) classes: SmallVec<OfClass, 1>,
}

/// The segments of one retention class in a window. They expire and are offloaded together.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct OfClass {
    /// One of the segments.
    pub(super) sample: SegmentId,
    pub(super) disk_bytes: u64,
    /// Whether this node has batches that it has not seen in the archive.
    pub(super) has_unlisted: bool,
}

/// How the segments of a window relate to their holders.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Placed {
    pub(super) own_segments: u64,
    pub(super) own_raw_bytes: u64,
    pub(super) others_raw_bytes: u64,
    /// Whether this node is no holder of a segment, or was none at the last tick.
    pub(super) has_surplus: bool,
    /// Whether a segment has too few holders, or one that has not shown an equal copy.
    pub(super) has_unproven: bool,
    /// Whether a segment of this node's earlier journals is damaged, or has a holder that has not shown an equal copy.
    pub(super) has_unsettled: bool,
    /// One segment of each class, and the measured size of the extents of which this node is a holder.
    pub(super) sealed_bytes: SmallVec<(SegmentId, u64), 1>,
}

impl Totals {
    pub(super) fn contents(&self, segments: &Segments, window: Window) -> &Contents {
        self.contents.get_or_init(|| Contents::of(segments, window))
    }

    /// Returns the segments that this node and `peer` should both hold, including those that are active or expiring.
    pub(super) fn shared(&self, facts: Facts<'_>, window: Window, peer: NodeId) -> Option<&Arc<Shared>> {
        let shared = self.shared.get_or_init(|| shared_in(facts, window));
        shared.binary_search_by_key(&peer, |(node, _)| *node).ok().map(|at| &shared[at].1)
    }
}

impl<'a> Facts<'a> {
    /// Returns how each window is placed, the oldest first.
    pub(super) fn placed(self) -> impl DoubleEndedIterator<Item = (Window, &'a Placed)> {
        let windows = self.segments.windows();
        windows.map(move |(window, totals)| (window, totals.placed.get_or_init(|| Placed::of(self, window))))
    }

    /// Describes a known total that differs from the one that would be computed now.
    pub(super) fn stale_total(self) -> Option<String> {
        self.segments.windows().find_map(|(window, Totals { contents, placed, shared })| {
            stale(contents, || Contents::of(self.segments, window))
                .or_else(|| stale(placed, || Placed::of(self, window)))
                .or_else(|| stale(shared, || shared_in(self, window)))
        })
    }
}

impl Contents {
    fn of(segments: &Segments, window: Window) -> Self {
        let mut all = Self::default();
        for (id, segment) in segments.in_window(window) {
            all.batches += segment.held.len();
            all.sealed_batches += segment.sealed.len();
            all.size_bytes += segment.sizes().size_bytes;
            all.has_damaged |= !segment.quarantined.is_empty();
            all.has_unloaded |= !segment.was_loaded();
            all.has_unmeasured |= segment.measured_batches != segment.sealed.len();
            all.is_archiving |= segment.archived.waiting_since.is_some() || segment.archived.verified.is_some();
            all.active_at = all.active_at.max(segment.active_at());
            let (disk_bytes, has_unlisted) =
                (segment.disk_bytes(), !segment.archived.listed.is_superset(&segment.held));
            match all.classes.iter_mut().find(|class| class.sample.class() == id.class()) {
                Some(class) => {
                    class.disk_bytes += disk_bytes;
                    class.has_unlisted |= has_unlisted;
                }
                None => all.classes.push(OfClass { sample: *id, disk_bytes, has_unlisted }),
            }
        }
        all
    }
}

impl Placed {
    fn of(facts: Facts<'_>, window: Window) -> Self {
        let (mut all, context, me) = (Self::default(), facts.context, facts.context.id);
        for (id, segment) in facts.segments.in_window(window) {
            let holders = facts.holders(id, segment);
            let is_equal = holders.iter().all(|node| *node == me || segment.is_equal_at(facts.members, *node));
            if id.origin() == me {
                all.own_segments += 1;
                all.own_raw_bytes += segment.sizes().raw_bytes;
                all.has_unsettled |= id.journal != context.journal() && !(is_equal && segment.quarantined.is_empty());
            } else {
                all.others_raw_bytes += segment.sizes().raw_bytes;
            }
            all.has_surplus |= segment.confirmed_since.is_some() || !holders.contains(&me);
            all.has_unproven |= !is_equal || holders.len() < usize::from(context.config.copies);
            if holders.contains(&me) && segment.is_measurement_valid() {
                match all.sealed_bytes.iter_mut().find(|(sample, _)| sample.class() == id.class()) {
                    Some((_, bytes)) => *bytes += segment.sealed_bytes,
                    None => all.sealed_bytes.push((*id, segment.sealed_bytes)),
                }
            }
        }
        all
    }
}

fn shared_in(facts: Facts<'_>, window: Window) -> SharedByPeer {
    let mut by_peer: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
    for (id, segment) in facts.segments.in_window(window) {
        let peers = facts.holders(id, segment).iter().filter(|node| **node != facts.context.id);
        peers.for_each(|peer| by_peer.entry(*peer).or_default().push((id, segment)));
    }
    let shared = |(peer, segments)| Some((peer, Arc::new(Shared::of(facts, peer, segments)?)));
    by_peer.into_iter().filter_map(shared).collect()
}

fn stale<T: Debug + PartialEq>(total: &OnceLock<T>, compute: impl FnOnce() -> T) -> Option<String> {
    let (known, right) = (total.get()?, compute());
    (*known != right).then(|| format!("{known:?} should be {right:?}"))
}
