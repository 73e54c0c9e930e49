//! The clean stop. First, nodes that stay up must confirm that they hold everything that this node holds. Then another
//! member must know that this node has stopped cleanly, so that answers to queries stay complete without it. Each step
//! has a time limit.
//!
//! A node of weight 0 may never return. It has its segments confirmed by as many nodes as should hold them, and leaves.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::Context;
use crate::id::NodeId;
use crate::time::Instant;

/// A stop in progress.
#[derive(Debug)]
pub(super) struct Stopping {
    since: Instant,
    step: Step,
    /// Nodes that could not confirm anything, and when they said so. At most one entry for each member.
    unwilling: BTreeMap<NodeId, Instant>,
}

/// How far a stop is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Other nodes take over the data that only this node holds.
    HandingOver,
    /// The handover is complete. Another member must learn this before the node exits.
    Telling {
        /// Since when.
        since: Instant,
    },
    /// The state for the next start is being written.
    Closing {
        /// Since when.
        since: Instant,
        /// Whether answers stay complete without this node.
        clean: bool,
    },
    /// The node does nothing more.
    Done,
}

impl Stopping {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, step: Step::HandingOver, unwilling: BTreeMap::new() }
    }

    pub(super) fn step(&self) -> Step {
        self.step
    }

    pub(super) fn set_step(&mut self, step: Step) {
        self.step = step;
    }

    pub(super) fn is_done(&self) -> bool {
        self.step == Step::Done
    }

    /// Tells whether the time for the handover is over.
    pub(super) fn is_late(&self, context: &Context) -> bool {
        context.ago(self.since) >= context.config.stop_timeout
    }

    /// Tells whether this node now asks peers to confirm its segments one by one. With many segments, it leaves this to
    /// repair rounds first, because they compare most segments at once.
    pub(super) fn shows_segments(&self, context: &Context, segment_count: usize) -> bool {
        segment_count <= PAGES_SHOWN_AT_ONCE * context.config.pages.segments || context.ago(self.since) >= ROUNDS_FIRST
    }

    /// Returns the node that is asked to take over a segment. Skips nodes that recently could not confirm anything. If
    /// a node does not answer for a while, the next one is chosen.
    pub(super) fn choose(&self, context: &Context, nodes: impl Iterator<Item = NodeId>) -> Option<NodeId> {
        let willing: Vec<NodeId> = nodes.filter(|node| self.is_willing(context, *node)).collect();
        let turn = (context.ago(self.since).as_nanos() / ASK_NEXT_AFTER.as_nanos()) as usize;
        willing.get(turn % willing.len().max(1)).copied()
    }

    /// Returns the nodes that a leaving node asks for the `lacking` confirmations of a segment. After a while, these
    /// include one more, in case another does not answer.
    pub(super) fn choose_several(
        &self,
        context: &Context,
        nodes: impl Iterator<Item = NodeId>,
        lacking: usize,
    ) -> Vec<NodeId> {
        let spares = usize::from(context.ago(self.since) >= ASK_SPARE_AFTER);
        nodes.filter(|node| self.is_willing(context, *node)).take(lacking + spares).collect()
    }

    fn is_willing(&self, context: &Context, node: NodeId) -> bool {
        self.unwilling.get(&node).is_none_or(|at| context.ago(*at) >= ASK_NEXT_AFTER)
    }

    /// Tells whether a node of weight 0 has waited long enough for all copies, and leaves with the minimum.
    pub(super) fn is_hurried(&self, context: &Context) -> bool {
        context.ago(self.since) >= ALL_COPIES_WAIT.min(context.config.stop_timeout)
    }

    /// Notes that a node cannot confirm anything now: it is stopping too, or has not loaded its ledgers.
    pub(super) fn note_unwilling(&mut self, context: &Context, node: NodeId) {
        self.unwilling.insert(node, context.now.instant);
    }
}

/// Pages of segments up to which a stopping node immediately asks peers to confirm each segment. With more segments,
/// it first uses repair rounds, which confirm most of them together.
const PAGES_SHOWN_AT_ONCE: usize = 2;
/// How long a stopping node with many segments relies on repair rounds alone.
const ROUNDS_FIRST: Duration = Duration::from_secs(1);
/// How long one node is asked before the next.
const ASK_NEXT_AFTER: Duration = Duration::from_secs(5);
/// Time after which a leaving node asks one node more than it needs. A node that fetches a segment confirms it when it is
/// asked again, after two seconds.
const ASK_SPARE_AFTER: Duration = Duration::from_secs(3);
/// How long a node of weight 0 waits for all copies. Docker kills a container ten seconds after SIGTERM.
const ALL_COPIES_WAIT: Duration = Duration::from_secs(6);
