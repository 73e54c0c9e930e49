//! Compares this node's batches with a peer's: requests those that are missing here, and notes which segments are
//! equal.

use std::time::Duration;

use super::Replica;
use super::evidence::is_of_present_runs;
use super::members::RETURNING;
use super::repair::{Transfers, differences};
use super::show::{Shown, compare_tree, show, show_tree};
use crate::id::NodeId;
use crate::merkle::{LEAVES_MAX, Path};
use crate::message::{Fingerprint, Has, Intent, Level, Message, SEGMENTS_MAX, Salt};
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;

/// What a comparison of one segment has shown.
#[derive(Default)]
struct Compared {
    /// Whether this node holds batches that the peer lacks.
    has_more: bool,
    /// The Merkle root that the peer has sent, if this node has all batches that the peer has.
    confirmed: Option<Fingerprint>,
}

impl Replica {
    pub(super) fn on_repair_timer(&mut self) {
        let (fetches, serving) = (&self.fetches, &self.serving);
        let transfers = Transfers { fetches, serving, is_stopping: self.stop.is_some() };
        self.rounds.on_timer(scope!(self), &transfers);
    }

    pub(super) fn on_compare(&mut self, from: NodeId, salt: Salt, members: [u8; 16], digest: Fingerprint) {
        if members != self.members.digest() {
            // If the member tables differ, the nodes would compare different segments. So the peer gets this node's
            // table first, and then tries again.
            self.members.send_rows(&mut self.context, from, false);
        } else if !self.segments.is_loaded() || self.stop.is_some() {
            // A stopping node does not confirm that it has a segment. Otherwise, two stopping nodes could rely on each
            // other.
            self.context.send(from, Message::Later { salt });
        } else {
            self.rounds.on_compare(scope!(self), from, salt, digest);
        }
    }

    pub(super) fn on_same(&mut self, from: NodeId, salt: Salt) {
        self.refill.forget(from);
        self.rounds.on_same(scope!(self), from, salt);
    }

    pub(super) fn on_later(&mut self, from: NodeId, salt: Salt) {
        if let Some(stop) = &mut self.stop {
            stop.note_unwilling(&self.context, from);
        }
        self.rounds.on_later(&mut self.context, from, salt);
    }

    pub(super) fn on_differ(&mut self, from: NodeId, salt: Salt, level: Level) {
        self.rounds.on_differ(scope!(self), from, salt, &level);
        let answer = differences::answer(self.facts(), from, salt, &level);
        if let Some(level) = answer.level {
            self.context.send(from, Message::Differ { salt, level });
        }
        if let Level::Held { segments, .. } = level {
            self.on_have(from, (salt, Intent::Repair), segments);
        }
        show(scope!(self), from, answer.show, Intent::Repair);
    }

    pub(super) fn on_have(&mut self, from: NodeId, (salt, intent): Shown, segments: Vec<Has>) {
        if let Intent::Handoff(boot) = intent {
            self.members.note_stopping(from, boot);
            if self.stop.is_some() {
                // Tell the peer not to rely on this node, which is stopping too. The default salt belongs to no repair
                // round.
                self.context.send(from, Message::Later { salt: Salt::default() });
            }
        }
        let (mut more, mut confirmed) = (Vec::new(), Vec::new());
        for has in segments.into_iter().take(SEGMENTS_MAX) {
            let id = has.segment;
            // A stopping or leaving peer may have the only copy of a segment. So it gets an answer even shortly before
            // the segment expires.
            let must_answer = matches!(intent, Intent::Handoff(_) | Intent::Drop);
            if self.facts().is_gone(&id) || (self.facts().is_expiring(&id) && !must_answer) {
                // A peer that has found damage takes back its confirmation to a stopping node.
                if let Some(segment) = self.segments.find_mut(&id).filter(|_| self.stop.is_some())
                    && !has.held.is_superset(&segment.held)
                {
                    segment.note_lacking(from);
                }
                continue;
            }
            let compared = self.compare_segment(from, (salt, intent), has);
            more.extend(compared.has_more.then_some(id));
            // A peer that wants to drop its copy may rely only on holders, because other nodes may drop theirs too. If
            // the peer is a holder itself, it does not know the newest members yet and must keep its copy.
            let is_holder = |node| self.facts().is_holder(&id, node);
            let is_kept = intent == Intent::Drop && is_holder(self.context.id) && !is_holder(from);
            let mut may_drop = || is_kept && self.scrub.has_checked(&mut self.context, &mut self.segments, id);
            confirmed
                .extend(compared.confirmed.filter(|_| intent != Intent::Drop || may_drop()).map(|root| (id, root)));
        }
        show(scope!(self), from, more, Intent::Answer);
        // A stopping node does not confirm that it has a segment. Otherwise, two stopping nodes could rely on each
        // other.
        let must_confirm = matches!(intent, Intent::Handoff(_) | Intent::Drop) && self.stop.is_none();
        if !confirmed.is_empty() && must_confirm {
            self.context.send(from, Message::Confirm { salt, intent, segments: confirmed });
        }
    }

    fn compare_segment(&mut self, from: NodeId, (salt, intent): Shown, mut has: Has) -> Compared {
        let id = has.segment;
        has.held = has.held.intersection(&SeqSet::from_range(0..LEAVES_MAX));
        self.check_journal(&id, &has.held);
        let missing = has.held.difference(&self.segments.held(&id));
        if !missing.is_empty() {
            self.on_missing(from, id, &missing, intent);
        }
        let (mut settled, mut is_damaged) = (SeqSet::new(), false);
        if let Some(segment) = self.segments.find_to_note(&id, |it| it.is_equal_at(&self.members, from)) {
            match has.held.is_superset(&segment.held) {
                // The peer's copy counts as equal again only after the roots have been compared.
                true => segment.note_unequal(from),
                false => segment.note_lacking(from),
            }
            is_damaged = !segment.quarantined.intersection(&has.held).is_empty();
            if missing.is_empty() {
                segment.missing_since = None;
            }
            settled = segment.settled(self.context.now.instant, self.context.config.repair_grace);
        }
        let is_complete = missing.is_empty() && !is_damaged && !has.held.is_empty();
        let confirmed = if is_complete { self.compare_roots(from, (salt, intent), &has) } else { None };
        Compared { has_more: intent == Intent::Repair && !settled.difference(&has.held).is_empty(), confirmed }
    }

    /// Requests batches that `from` has and this node lacks, if this node is a holder, if `from` is stopping, or if the
    /// batches are damaged here. If the origin may be sending them already, waits for a while first, so that they do
    /// not arrive twice.
    fn on_missing(&mut self, from: NodeId, id: SegmentId, missing: &SeqSet, intent: Intent) {
        let is_handoff = matches!(intent, Intent::Handoff(_));
        let damaged = self.segments.find(&id).map(|segment| segment.quarantined.clone()).unwrap_or_default();
        let wanted = match self.facts().is_holder(&id, self.context.id) || is_handoff {
            true => missing.clone(),
            false => missing.intersection(&damaged),
        };
        if wanted.is_empty() || !self.disk.is_writable() {
            return;
        }
        if wanted.intersection(&damaged).is_empty()
            && let Some(patience) = self.patience_with_origin(&id, from, is_handoff)
            && self.missing.missing_for(&self.context, &mut self.segments, &id).is_none_or(|missing| missing < patience)
        {
            return;
        }
        self.missing.forget(&id);
        self.refill.on_missing();
        let wanted = wanted.difference(&self.receiving.underway(&id));
        let is_new = match is_handoff || !damaged.is_empty() {
            true => self.fetches.fetch(&self.context, from, id, &wanted),
            false => self.fetches.queue(&self.context, from, id, &wanted),
        };
        if is_new {
            self.rounds.note_progress(&self.context, from);
        }
    }

    /// Returns how long this node waits for the origin to send missing batches before it requests them. Returns `None`
    /// if the origin will not send them.
    fn patience_with_origin(&mut self, id: &SegmentId, from: NodeId, is_handoff: bool) -> Option<Duration> {
        let origin = id.origin();
        // A node that leaves at its stop needs more copies than it has pushed.
        let is_leaving = is_handoff && from == origin && !self.members.has_weight(from);
        if is_leaving || origin == self.context.id || self.members.boot(origin) != Some(id.journal.boot) {
            return None;
        }
        // An origin may have dropped a released segment for which it announces no head.
        if origin != from && self.members.has_released(origin) && self.members.head(id).is_none() {
            return None;
        }
        // A message from the origin shows that it is up, even if gossip has not noticed this yet.
        let is_live = origin == from || self.members.is_live(origin);
        if !is_live && self.members.is_returning(from, self.context.now.instant) {
            // The peer has only just returned, so the origin may return soon too. The next repair round shows whether
            // it did.
            self.rounds.start_soon(&mut self.context, from, RETURNING);
            return Some(RETURNING);
        }
        // A stopping peer cannot wait for long. In other cases, the origin gets time to repeat its push.
        let patience = if is_handoff { HANDOFF_PATIENCE } else { self.context.config.push_retry * 2 };
        is_live.then_some(patience)
    }

    /// Compares the Merkle root that a peer has sent with this node's root over the same batch numbers. Returns the
    /// peer's root if the two are equal.
    fn compare_roots(&mut self, from: NodeId, (salt, intent): Shown, has: &Has) -> Option<Fingerprint> {
        let theirs = has.root?;
        let mine = self.segments.root_over(&mut self.context, &has.segment, &has.held)?;
        if mine.salted(u64::from_le_bytes(salt)) != theirs {
            show_tree(scope!(self), from, has.segment, vec![Path::ROOT]);
            return None;
        }
        // The peer's copy does not count as a replica if the peer is about to drop it.
        let counts = intent != Intent::Drop && is_of_present_runs(&self.context, &self.members, from, salt);
        let segment = self.segments.find_to_note(&has.segment, |_| counts);
        if let Some(segment) = segment.filter(|segment| counts && segment.held == has.held) {
            segment.note_equal(&self.members, from, mine);
        }
        Some(theirs)
    }

    /// Handles a peer's confirmation that it has all batches that this node listed in a `Have`. Segments that have
    /// changed since are ignored, because the peer may lack their new batches.
    pub(super) fn on_confirm(&mut self, from: NodeId, (salt, intent): Shown, segments: Vec<(SegmentId, Fingerprint)>) {
        if !is_of_present_runs(&self.context, &self.members, from, salt) {
            return;
        }
        let word = u64::from_le_bytes(salt);
        for (id, shown) in segments.into_iter().take(SEGMENTS_MAX) {
            let Some(segment) = self.segments.find_to_note(&id, |it| !it.is_equal_at(&self.members, from)) else {
                continue;
            };
            let Some(root) = segment.root().filter(|root| root.salted(word) == shown) else { continue };
            segment.note_equal(&self.members, from, root);
            match intent {
                Intent::Handoff(_) => segment.note_handed_over(&self.members, from, root),
                Intent::Drop => segment.note_confirmed(&self.members, from, root, self.context.now.instant),
                Intent::Repair | Intent::Answer => {}
            }
        }
    }

    pub(super) fn on_tree(
        &mut self,
        from: NodeId,
        segment: SegmentId,
        salt: Salt,
        nodes: Vec<(Path, Vec<(u8, Fingerprint)>)>,
    ) {
        let suspect = compare_tree(scope!(self), from, (segment, salt), nodes);
        if !suspect.is_empty() {
            self.scrub.on_suspect(&self.context, &self.segments, segment);
        }
    }

    /// Handles a peer's answer that it cannot send requested batches. Starts a repair round with the next live holder.
    /// If there is none, the next regular round requests the batches again.
    pub(super) fn on_unavailable(&mut self, from: NodeId, segment: SegmentId, seqs: &SeqSet) {
        if self.fetches.take(from, &segment, seqs) == 0 {
            return;
        }
        self.rounds.note_no_progress(from);
        let order = self.facts().order(&segment);
        let after = order.holders().iter().skip_while(|holder| **holder != from).skip(1);
        let next = after.copied().find(|holder| self.members.is_live(*holder));
        if let Some(next) = next {
            self.rounds.start_soon(&mut self.context, next, Duration::ZERO);
        }
    }

    pub(super) fn on_want(&mut self, from: NodeId, segments: Vec<(SegmentId, SeqSet)>) {
        if self.serving.on_want(scope!(self), from, segments) {
            self.rounds.note_progress(&self.context, from);
        }
    }
}

/// How long to wait for batches from their live origin before they are requested from a stopping node. It ends well before
/// the node's second question, or the third one, which gets the confirmation, would go to another node.
const HANDOFF_PATIENCE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::id::{BatchId, Boot, JournalId};
    use crate::ledger::LedgerEntry;
    use crate::member::MemberRow;
    use crate::merkle::Tree;
    use crate::replica::evidence::salt_for;
    use crate::replica::repair::common::Common;
    use crate::replica::{Input, Output, Peer, Recovered, StoredBatch};
    use crate::segment::Window;
    use crate::time::{Instant, Now};

    /// Two nodes that both drop their copies must not rely on each other, and a holder must not drop its copy.
    #[test]
    fn holders_confirm_a_handover_by_other_nodes() {
        let (me, other) = (NodeId::from_bytes([1; 32]), NodeId::from_bytes([2; 32]));
        // With one copy, the origin is the only holder. With two, both nodes are holders.
        for (copies, origin, intent, is_confirmed) in [
            (1, me, Intent::Drop, true),
            (1, other, Intent::Drop, false),
            (1, other, Intent::Handoff(BOOT), true),
            (2, me, Intent::Drop, false),
        ] {
            let mut replica = with_member(me, other, copies);
            let salt = salt_for(&mut replica.context, &replica.members, other);
            let has = store(&mut replica, (origin, other), salt);
            let (segment, shown) = (has.segment, Message::Have { salt, intent, segments: vec![has] });
            replica.handle_input(now(), Input::Verified { segment, damaged: SeqSet::new(), whole: true });
            replica.handle_input(now(), Input::Message { from: other, message: shown });
            let is_confirmation =
                |output| matches!(output, Output::Send { to, message: Message::Confirm { .. } } if to == other);
            let confirms = std::iter::from_fn(|| replica.poll_output()).any(is_confirmation);
            assert_eq!(confirms, is_confirmed, "{copies} copies, {origin:?}, {intent:?}");
            let is_evidence = replica.segments.find(&segment).unwrap().is_equal_at(&replica.members, other);
            assert_eq!(is_evidence, intent != Intent::Drop, "a copy that is about to be dropped is no evidence");
        }
    }

    /// The new run may have an older disk. (Simulator seed 10000000308302.)
    #[test]
    fn a_message_that_arrives_after_the_restart_of_its_sender_shows_nothing() {
        let (me, other) = (NodeId::from_bytes([1; 32]), NodeId::from_bytes([2; 32]));
        let hear = |replica: &mut Replica, boot| {
            replica
                .handle_input(now(), Input::Peers(vec![(other, Peer { live: true, boot, said: Default::default() })]));
        };
        for (kind, is_late) in [0, 1, 2].into_iter().flat_map(|kind| [(kind, false), (kind, true)]) {
            let mut replica = with_member(me, other, 2);
            replica.context.config.repair_grace = Duration::ZERO;
            hear(&mut replica, BOOT);
            let salt = salt_for(&mut replica.context, &replica.members, other);
            let has = store(&mut replica, (other, other), salt);
            let (segment, members) = (has.segment, replica.members.digest());
            let digest = Common::with(replica.facts(), other).digest().salted(u64::from_le_bytes(salt));
            let message = match kind {
                0 => Message::Confirm { salt, intent: Intent::Drop, segments: vec![(segment, has.root.unwrap())] },
                1 => Message::Have { salt, intent: Intent::Repair, segments: vec![has] },
                _ => Message::Compare { salt, members, digest, believed_departed: Vec::new() },
            };
            hear(&mut replica, if is_late { Boot::from_bytes([4; 16]) } else { BOOT });
            replica.handle_input(now(), Input::Message { from: other, message: message.clone() });
            let is_evidence = replica.segments.find(&segment).unwrap().is_equal_at(&replica.members, other);
            assert_eq!(is_evidence, !is_late, "{message:?}");
        }
    }

    /// Stores a batch of `origin`, and returns how a node with the same batch shows it.
    fn store(replica: &mut Replica, (origin, from): (NodeId, NodeId), salt: Salt) -> Has {
        let segment = SegmentId { window: WINDOW, journal: JournalId { node: origin, boot: BOOT }, part: 0 };
        let id = BatchId::of(b"a batch");
        let entry = LedgerEntry { id, size_bytes: 1, raw_bytes: 1 };
        replica.handle_input(now(), Input::Stored(vec![StoredBatch { segment, seq: 0, entry, from: Some(from) }]));
        let root = Tree::build([(0, id)]).root().salted(u64::from_le_bytes(salt));
        Has { segment, held: SeqSet::from_range(0..1), root: Some(root) }
    }

    fn with_member(me: NodeId, other: NodeId, copies: u8) -> Replica {
        let config = Config { copies, ..Config::default() };
        let mut replica = Replica::new(me, BOOT, config, Recovered::default(), 1);
        replica.handle_timeout(now());
        replica.merge_members(now(), vec![MemberRow::joining(other, 1, BOOT, String::new(), 1)]);
        replica
    }

    fn now() -> Now {
        Now { instant: Instant::from_nanos(1_000_000_000), timestamp: WINDOW.end() }
    }

    const BOOT: Boot = Boot::from_bytes([3; 16]);
    const WINDOW: Window = Window(500_000);
}
