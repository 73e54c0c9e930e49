//! The heads that other nodes announce: how many batches each of their segments has. While a node is away, its last
//! heads tell which of its batches an answer may lack.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use smallvec::SmallVec;

use super::{Members, PeerState};
use crate::id::{Boot, JournalId, NodeId};
use crate::query::Heads;
use crate::replica::context::Context;
use crate::replica::interface::Announcement;
use crate::replica::state::KeptHeads;
use crate::segment::{SegmentId, Window};

impl Members {
    /// Returns the last known heads of `node`, except those of expired segments.
    pub(in crate::replica) fn heads(&self, context: &Context, node: NodeId) -> Heads {
        let Some(peer) = self.peer(node) else { return Heads::default() };
        Heads { at: peer.heads.at, counts: peer.counts(node, context) }
    }

    /// Returns the heads of all nodes, to be persisted for the next start.
    pub(in crate::replica) fn heads_to_keep(&self, context: &Context) -> Vec<KeptHeads> {
        let heads = self.peers().map(|(node, peer)| {
            let counts: SmallVec<_, _> = match peer.heads.counts.is_empty() {
                // Without remembered heads, the announced ones need no merging. This is the usual case.
                true => peer.counts_said(node, context).collect(),
                false => peer.counts(node, context).into_iter().collect(),
            };
            (node, (peer.heads.at, counts))
        });
        heads.filter(|(_, (at, counts))| at.is_some() || !counts.is_empty()).collect()
    }

    /// Returns how many batches a segment has according to its origin, if known.
    pub(in crate::replica) fn head(&self, segment: &SegmentId) -> Option<u32> {
        self.peer(segment.origin())?.head(segment)
    }

    /// Returns the windows of all known heads, some of them repeatedly.
    pub(in crate::replica) fn windows_with_heads(&self) -> impl Iterator<Item = Window> {
        self.peers().flat_map(|(_, peer)| {
            peer.said.heads.keys().map(|(window, _)| *window).chain(peer.heads.counts.keys().map(|id| id.window))
        })
    }

    /// Treats the heads of all nodes as incomplete if a member or a disk was lost, or if segments need another number of
    /// copies. Nodes announce no heads of segments that have all their copies, but such a segment may lack one now.
    pub(super) fn forget_heads_after_losses(&mut self, context: &Context) {
        let lost_copies = self.table.lost_copies(context.config.copies);
        if lost_copies != self.lost_copies {
            self.lost_copies = lost_copies;
            self.peers.values_mut().for_each(|peer| peer.heads.at = None);
        }
    }

    /// Forgets nodes that are neither live nor members, and the heads of expired segments. Does this at most once a
    /// minute; other calls do nothing and return false.
    pub(in crate::replica) fn tidy(&mut self, context: &Context) -> bool {
        if self.tidied_at.is_some_and(|at| context.ago(at) < TIDY_EVERY) {
            return false;
        }
        self.tidied_at = Some(context.now.instant);
        let now = context.forgetting_time();
        self.peers.retain(|node, peer| {
            peer.heads.counts.retain(|segment, _| !context.is_over(segment, now));
            peer.live || self.table.is_member(*node)
        });
        self.unable.retain(|node| self.peers.contains_key(node));
        self.exchange.keep_only(&self.peers);
        true
    }
}

impl PeerState {
    fn head(&self, segment: &SegmentId) -> Option<u32> {
        let said = self.said.heads.get(&(segment.window, segment.part));
        let said = said.filter(|_| self.boot == Some(segment.journal.boot));
        said.max(self.heads.counts.get(segment)).copied()
    }

    /// Returns the known number of batches in each unexpired segment of the node: the larger of the announced and the
    /// remembered number. The announcement can be the older one, see [`PeerState::hear_heads`].
    fn counts(&self, node: NodeId, context: &Context) -> BTreeMap<SegmentId, u32> {
        let (mut counts, now) = (self.heads.counts.clone(), context.forgetting_time());
        // Holders can drop a segment before `tidy` forgets its head.
        counts.retain(|segment, _| !context.is_over(segment, now));
        for (segment, count) in self.counts_said(node, context) {
            let known = counts.entry(segment).or_default();
            *known = count.max(*known);
        }
        counts
    }

    /// Returns the heads in the node's last announcement, except those of expired segments. Limits their number, so
    /// that there are at most [`HEADS_MAX`] together with the remembered heads.
    fn counts_said(&self, node: NodeId, context: &Context) -> impl Iterator<Item = (SegmentId, u32)> {
        let now = context.forgetting_time();
        let free = HEADS_MAX.saturating_sub(self.heads.counts.len());
        let said =
            self.boot.into_iter().flat_map(move |boot| of_journal(JournalId { node, boot }, &self.said).take(free));
        said.filter(move |(segment, _)| !context.is_over(segment, now))
    }

    /// Updates the heads of a node after a new announcement. `before` is the previous announcement, with the [`Boot`]
    /// of the run in which the node made it.
    ///
    /// - If the node has restarted, the heads of its earlier journals are remembered until it announces that all
    ///   batches in them have all their copies.
    /// - Remembered heads of its present journal are dropped, because the announcement replaces them.
    /// - Shortly after this node's own start, an announcement may be older than the remembered heads. Then all
    ///   remembered heads are kept.
    /// - A node with another member table may expect fewer copies. If it withdraws a head, its heads count as incomplete.
    pub(super) fn hear_heads(
        &mut self,
        node: NodeId,
        before: (Option<Boot>, Arc<Announcement>),
        context: &Context,
        digest: [u8; 16],
    ) {
        let Some(boot) = self.boot else { return };
        let certain = context.forgetting_time();
        if self.said.at != before.1.at {
            self.told_at = context.now.instant;
        }
        let (is_older, was_older) = (self.said.at < self.heads.at, before.1.at < self.heads.at);
        let mut relied_on = Vec::new();
        if self.said.members != digest && self.heads.at.is_some() {
            let said = before.0.into_iter().flat_map(|boot| of_journal(JournalId { node, boot }, &before.1));
            relied_on.extend(said.map(|(segment, _)| segment).chain(self.heads.counts.keys().copied()));
        }
        let counts = &mut self.heads.counts;
        if let (Some(earlier), said) = before
            && earlier != boot
        {
            let journal = JournalId { node, boot: earlier };
            counts.retain(|segment, _| was_older || segment.journal != journal);
            let free = HEADS_MAX.saturating_sub(counts.len());
            for (segment, count) in of_journal(journal, &said).take(free) {
                let known = counts.entry(segment).or_default();
                *known = count.max(*known);
            }
        }
        if !counts.is_empty() {
            let is_told = |segment: &SegmentId| segment.journal.boot == boot || self.said.settled;
            counts.retain(|segment, _| (is_older || !is_told(segment)) && !context.is_over(segment, certain));
        }
        let is_withdrawn = |segment: &SegmentId| self.head(segment).is_none() && !context.is_over(segment, certain);
        if relied_on.iter().any(is_withdrawn) {
            self.heads.at = None;
        }
        self.note_heads_time(context, digest);
    }

    /// Notes the time of the announcement as the time up to which the heads are complete. Ignores it if the member
    /// tables differ, because one of the nodes may not know of a loss yet. With an archive, the policies
    /// must be equal too, because only the register tells of offloaded segments. Also ignores a time from a wrong clock.
    fn note_heads_time(&mut self, context: &Context, digest: [u8; 16]) {
        let (said, latest) = (&self.said, context.peer_time_max());
        let is_complete = self.heads.counts.len() + said.heads.len() <= HEADS_MAX && said.at <= Some(latest);
        let has_register = !context.may_have_archive() || said.policies == context.classes.policies;
        if said.members == digest && said.settled && is_complete && has_register {
            self.heads.at = self.said.at.max(self.heads.at);
        }
    }
}

/// Returns the announced heads with the full ids of their segments.
fn of_journal(journal: JournalId, said: &Announcement) -> impl Iterator<Item = (SegmentId, u32)> {
    said.heads.iter().map(move |((window, part), count)| (SegmentId { window: *window, journal, part: *part }, *count))
}

/// Maximum number of heads that are kept for one node. If a node has more, its heads count as incomplete.
const HEADS_MAX: usize = 4_096;
/// Minimum time between two runs of [`Members::tidy`].
const TIDY_EVERY: Duration = Duration::from_secs(60);
