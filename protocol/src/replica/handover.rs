//! Handover: a node that has a segment without being one of its holders offers it to the holders. Such a node is a
//! stand-in, a former holder, an origin that has released its segments, or a leaving member. It may drop its copy only when all holders are up and have just
//! confirmed that they have every batch. They read their copies first. A leaving member does not wait for one holder that
//! stays away, if two others confirm.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::Context;
use super::progress::Progress;
use super::scope::Scope;
use super::segments::Segment;
use super::show::show;
use crate::id::NodeId;
use crate::message::Intent;
use crate::segment::SegmentId;

/// How far the handover is.
#[derive(Debug, Default)]
pub(super) struct Handover {
    /// The first segment of the next turn.
    next: Option<SegmentId>,
    pub(super) progress: Progress,
}

impl Handover {
    /// Chooses the segments about which holders may be asked now. However many there are, each gets its turn before half
    /// the lifetime of a confirmation is over, so that all confirmations can be valid at the same time.
    pub(super) fn next_turn(&mut self, context: &Context, ids: &[SegmentId], must_confirm_all: bool) -> Asks {
        let turns = if must_confirm_all { TURNS_TO_LEAVE } else { TURNS };
        let count = ids.len().div_ceil(turns).max(context.config.pages.segments);
        let first = ids.partition_point(|id| Some(*id) < self.next);
        let first = if count >= ids.len() || first == ids.len() { 0 } else { first };
        self.next = ids.get(first + count).copied();
        Asks { from: ids.get(first).copied(), before: self.next, lists: BTreeMap::new() }
    }
}

/// The questions to holders in one turn.
pub(super) struct Asks {
    from: Option<SegmentId>,
    before: Option<SegmentId>,
    lists: BTreeMap<NodeId, Vec<SegmentId>>,
}

impl Asks {
    pub(super) fn is_turn_of(&self, id: SegmentId) -> bool {
        (self.from <= Some(id) && self.before.is_none_or(|before| id < before)) || planted!(OldestAskedFirst)
    }

    /// Lets `holder` confirm a segment whose turn it is, unless the holder was asked about it a moment ago.
    pub(super) fn add(&mut self, context: &Context, (id, segment): (SegmentId, &mut Segment), holder: NodeId) {
        let is_full = |list: &Vec<SegmentId>| list.len() >= context.config.pages.segments;
        if planted!(OldestAskedFirst) && self.lists.get(&holder).is_some_and(is_full) {
            return;
        }
        if self.is_turn_of(id) && segment.asked(holder).is_none_or(|at| context.ago(at) >= ASK_AGAIN) {
            segment.note_asked(holder, context.now.instant);
            self.lists.entry(holder).or_default().push(id);
        }
    }

    pub(super) fn send(self, scope: &mut Scope<'_>, intent: Intent) {
        self.lists.into_iter().for_each(|(holder, segments)| show(scope, holder, segments, intent));
    }
}

/// What this node should do with its copy of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Keep it: this node is a holder, or the segment is about to expire.
    Keep,
    /// Wait: for example, a holder is away or has not confirmed that it has every batch.
    Wait,
    /// Drop it: all holders have confirmed that they have every batch.
    Drop,
}

/// Decides what to do with this node's copy of a segment. Adds the segment to `asks` for each holder that must confirm
/// that it has every batch. `is_changing` tells whether a batch is being stored in a segment.
pub(super) fn judge(
    scope: &mut Scope<'_>,
    id: SegmentId,
    is_changing: impl Fn(&SegmentId) -> bool,
    asks: &mut Asks,
) -> Verdict {
    let (facts, order) = (scope.facts(), scope.facts().order(&id));
    let (holders, is_leaving) = (order.holders(), facts.members.is_leaving_itself());
    // Shortly before a segment expires, holders may have deleted it already, so it is no longer handed over. Only a
    // leaving node continues, because it may have the only copy.
    let is_late = if is_leaving { facts.may_abandon(&id) } else { facts.expiry.is_expiring(facts.context, &id) };
    if holders.contains(&facts.context.id) || is_late {
        return Verdict::Keep;
    }
    let (context, members) = (&*scope.context, scope.members);
    let Some(segment) = scope.segments.find_to_note(&id, |_| false) else { return Verdict::Keep };
    segment.keep_confirmations_of(holders);
    if is_changing(&id) {
        // Dropping the segment now would also delete the batch that is being stored, which the holders might not have
        // yet.
        return Verdict::Wait;
    }
    if segment.held.is_empty() && segment.quarantined.is_empty() {
        return Verdict::Drop;
    }
    if holders.is_empty() || !segment.is_known() || !segment.quarantined.is_empty() {
        return Verdict::Wait;
    }
    let lately = if is_leaving { CONFIRMED_TO_LEAVING } else { CONFIRMED_LATELY };
    // A holder that is stopping does not count as up, because it may rely on this node's copy.
    let is_up = |holder: &NodeId| members.is_staying(*holder);
    let may_skip = is_leaving && holders.len() > CONFIRMATIONS_TO_LEAVE_MIN;
    let skipped = holders.iter().find(|holder| may_skip && members.is_long_away(context, **holder));
    let are_all_up = planted!(DroppedTooEarly) || holders.iter().all(|holder| is_up(holder) || Some(holder) == skipped);
    let mut are_all_equal = are_all_up;
    for holder in holders.iter().copied().filter(|holder| members.is_live(*holder)) {
        let ago = segment.confirmed_at(members, holder).map(|at| context.ago(at));
        // While a holder is away, the segment cannot be dropped, so the other holders need not confirm it again.
        let is_older = |age| ago.is_none_or(|ago| are_all_up && ago >= age && !planted!(RootCachedTooLong));
        are_all_equal &= !is_older(lately);
        // Renew confirmations after half of their lifetime, so that all of them can be valid at the same time.
        if is_older(lately / 2) {
            asks.add(context, (id, &mut *segment), holder);
        }
    }
    if are_all_equal { Verdict::Drop } else { Verdict::Wait }
}

/// Delays the verdict to drop a segment that no origin vouches for. A survey asks the nodes at different times, and must
/// find the segment on this node or on its holders.
pub(super) fn linger(scope: &mut Scope<'_>, id: &SegmentId, verdict: Verdict) -> Verdict {
    let must_linger = verdict == Verdict::Drop && scope.members.has_released(id.origin());
    let changes_totals = |segment: &Segment| segment.confirmed_since.is_some() != must_linger;
    let Some(segment) = scope.segments.find_to_note(id, changes_totals) else { return verdict };
    // A new batch begins the time again, even if the holders have confirmed it since the last tick.
    let since = segment.confirmed_since.unwrap_or(scope.context.now.instant).max(segment.stored_at);
    segment.confirmed_since = must_linger.then_some(since);
    if must_linger && scope.context.ago(since) < LINGER { Verdict::Wait } else { verdict }
}

/// Maximum ticks in which all surplus segments have their turn.
const TURNS: usize = 4;
/// The same for a node that leaves or stops.
const TURNS_TO_LEAVE: usize = 8;
/// Number of holders that must confirm a segment if a leaving node skips one. The loss of one disk must not lose records.
const CONFIRMATIONS_TO_LEAVE_MIN: usize = 2;
/// How long a released segment is kept after its holders have it. Much longer than a coordinator waits for a survey.
const LINGER: Duration = Duration::from_secs(10);
/// How long a holder's confirmation is valid.
const CONFIRMED_LATELY: Duration = Duration::from_secs(10);
/// How long a holder's confirmation is valid for a leaving node. This is longer than [`CONFIRMED_LATELY`], because the
/// node needs valid confirmations for all its segments at the same time. It is safe, because the node drops no segments
/// while it is leaving.
const CONFIRMED_TO_LEAVING: Duration = Duration::from_secs(60);
/// Minimum time between two questions to one holder about one segment.
const ASK_AGAIN: Duration = Duration::from_secs(2);
