//! The share of the segments that counts against this node's disk budgets.
//!
//! A node gets more copies when a member is removed, when a zone, a weight or `mesh.copies` changes, and when it joins.
//! These copies count only after a notice period, so that an operator can undo the change or raise the budget before it
//! deletes anything. The earlier share still counts meanwhile, so the budgets keep limiting new records.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::context::Context;
use super::countdown::{Countdown, Stopwatch};
use super::expiry::CHECK_EVERY;
use super::interface::Persistent;
use super::saved::Saved;
use crate::codec;
use crate::id::NodeId;
use crate::placement::{self, Place};
use crate::segment::SegmentId;

/// The placement by which budgets count, and the notice periods of later changes.
#[derive(Default)]
pub(super) struct Share {
    kept: Kept,
    present: Layout,
    stopwatch: Stopwatch,
    pub(super) saved: Saved,
}

/// The persistent part. If it is lost, the present placement counts at once.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Kept {
    settled: Layout,
    /// The placement that counts next, and its notice period. Later changes wait for a
    /// period of their own, so that frequent changes cannot postpone all of them forever.
    next: Option<(Layout, Countdown)>,
    /// The notice period that began when the node met other members; none once it is over.
    joined: Option<Countdown>,
}

/// Everything that decides about the holders of a segment.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Layout {
    /// In order of their nodes.
    places: Vec<Place>,
    copies: u8,
}

impl Share {
    pub(super) fn recovered(bytes: &[u8]) -> Self {
        Self { kept: codec::decode(VERSION, bytes).unwrap_or_default(), ..Self::default() }
    }

    pub(super) fn decodes(bytes: &[u8]) -> bool {
        bytes.is_empty() || codec::decode::<Kept>(VERSION, bytes).is_ok()
    }

    /// Notes the present placement. `places` is in order of nodes.
    pub(super) fn on_placement_changed(&mut self, places: &[Place], copies: u8) {
        self.present = Layout { places: places.to_vec(), copies };
        if self.kept.settled.places.len() == 1 && places.len() > 1 {
            self.kept.joined = Some(Countdown::default());
        }
        if !self.present.may_burden(&self.kept.settled) || planted!(MoveUnannounced) {
            (self.kept.settled, self.kept.next) = (self.present.clone(), None);
        }
    }

    /// Advances the notice periods. Returns whether one has ended, which changes the results of [`Share::contains`].
    pub(super) fn count_notice(&mut self, context: &Context) -> bool {
        let step = self.stopwatch.step(context.now.instant, CHECK_EVERY);
        let (kept, notice) = (&mut self.kept, context.config.shorter_retention_after);
        let has_joined = kept.joined.take_if(|joined| joined.count(step, notice)).is_some();
        let settled = kept.next.take_if(|(_, moved)| moved.count(step, notice)).map(|(next, _)| kept.settled = next);
        if kept.next.is_none() && self.present.may_burden(&kept.settled) {
            kept.next = Some((self.present.clone(), Countdown::default()));
        } else if settled.is_some() {
            kept.settled = self.present.clone();
        }
        has_joined || settled.is_some()
    }

    /// Tells whether a segment that placement assigns to the node `me` counts against its budget.
    pub(super) fn contains(&self, me: NodeId, segment: &SegmentId) -> bool {
        let Layout { places, copies } = &self.kept.settled;
        let was_holder =
            || self.kept.settled == self.present || placement::holders(segment, places, *copies).contains(&me);
        segment.origin() == me || (self.joining().is_none() && was_holder())
    }

    /// Returns how long the node must at least run until more of its copies count; none if all of them count.
    pub(super) fn notice_left(&self, context: &Context) -> Option<Duration> {
        let moved = self.kept.next.as_ref().map(|(_, moved)| *moved).unwrap_or_default();
        let countdown = self.joining().or((self.kept.settled != self.present).then_some(moved))?;
        Some(countdown.left(context.config.shorter_retention_after))
    }

    /// In a mesh whose nodes all hold everything, a new node cannot get more than the others.
    fn joining(&self) -> Option<Countdown> {
        self.kept.joined.filter(|_| !self.present.is_mirrored())
    }

    pub(super) fn persist(&mut self, context: &mut Context) {
        let (mut kept, notice) = (self.kept.clone(), context.config.shorter_retention_after);
        let periods = kept.joined.iter_mut().chain(kept.next.iter_mut().map(|(_, moved)| moved));
        periods.for_each(|countdown| *countdown = countdown.coarse(notice));
        let bytes = codec::encode(VERSION, &kept);
        self.saved.offer(context, Persistent::Share, codec::digest(&bytes), || bytes);
    }
}

impl Layout {
    /// Tells whether a member may hold segments that it did not hold `before`. New members only take segments from others.
    fn may_burden(&self, before: &Self) -> bool {
        let stays = |place: &Place| {
            self.places.binary_search_by_key(&place.node, |place| place.node).is_ok_and(|at| self.places[at] == *place)
        };
        !before.is_mirrored() && (self.copies > before.copies || !before.places.iter().all(stays))
    }

    /// Tells whether every member holds every segment.
    fn is_mirrored(&self) -> bool {
        self.places.len() <= usize::from(self.copies) && self.places.iter().all(|place| place.weight > 0)
    }
}

const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_version_one_do_not_change() {
        let (node, place_key) = (NodeId::from_bytes([1; 32]), NodeId::from_bytes([2; 32]));
        let places = vec![Place { place_key, ..Place::new(node, "a".into(), 3) }];
        let ran = |seconds| Countdown { ran: Duration::from_secs(seconds) };
        let next = Some((Layout { places: Vec::new(), copies: 5 }, ran(6)));
        let kept = Kept { settled: Layout { places, copies: 4 }, next, joined: Some(ran(7)) };
        let expected = [&[1, 1][..], &[1; 32], &[2; 32], &[0, 1, b'a', 3, 0, 0, 4, 1, 0, 5, 6, 0, 1, 7, 0]].concat();
        assert_eq!(codec::encode(VERSION, &kept), expected);
        assert!(Share::decodes(&expected));
    }
}
