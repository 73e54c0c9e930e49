//! Plans, starts and ends the turns of one duty. At most one runs at a time, and missed times are skipped.

use std::time::Duration;

use super::{Phase, Seat};
use crate::duty::context::Context;
use crate::duty::lanes::SLOW_AFTER;
use crate::duty::lineage::Lineage;
use crate::duty::message::Role;
use crate::duty::states::{State, States, is_credible};
use crate::duty::{Output, TURN_TIME_MAX, Turn, TurnId};
use crate::time::{Instant, Timestamp};

#[derive(Debug)]
pub(super) struct Turns {
    next: Next,
    /// The name of this node in lineages. Each of its turns descends from its previous one.
    writer: u64,
    /// The due time of the last turn that began here, even if it failed.
    last: Option<Timestamp>,
    was_slow: bool,
}

#[derive(Debug)]
enum Next {
    Unplanned,
    Due(Instant),
    Queued(TurnId),
    Running(Running),
}

#[derive(Debug)]
struct Running {
    id: TurnId,
    at: Timestamp,
    /// The lineage of the states that the turn got.
    base: Lineage,
    since: Instant,
    until: Instant,
}

impl Turns {
    pub(super) fn new(context: &mut Context) -> Self {
        Self { next: Next::Unplanned, writer: context.new_writer(), last: None, was_slow: false }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        match &self.next {
            Next::Unplanned | Next::Queued(_) => None,
            Next::Due(at) => Some(*at),
            Next::Running(running) => (!planted!(HungTurnAwaited)).then_some(running.until),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(self.next, Next::Running(_))
    }

    /// Tells whether a turn has been due for long enough that other nodes can have noticed.
    pub(super) fn has_overslept(&self, context: &Context) -> bool {
        matches!(self.next, Next::Due(at) if context.has_passed(at + OVERSLEPT_AFTER))
    }

    /// Gives up the next turn, unless it has begun.
    pub(super) fn withdraw(&mut self, context: &mut Context) {
        if let Next::Queued(id) = self.next {
            context.lanes.remove(id);
        }
        if !self.is_running() {
            self.next = Next::Unplanned;
        }
    }

    /// Ends the running turn if `is_over` says so.
    fn end(&mut self, context: &mut Context, is_over: impl FnOnce(&Context, &Running) -> bool) -> Option<Running> {
        match std::mem::replace(&mut self.next, Next::Unplanned) {
            Next::Running(running) if is_over(context, &running) => {
                context.lanes.remove(running.id);
                self.was_slow = context.has_passed(running.since + SLOW_AFTER);
                Some(running)
            }
            other => {
                self.next = other;
                None
            }
        }
    }
}

impl Seat {
    /// Queues a turn if one is due, and otherwise notes when it will be.
    pub(super) fn plan_turn(&mut self, context: &mut Context) {
        if matches!(self.turns.next, Next::Queued(_) | Next::Running(_)) {
            return;
        }
        self.turns.next = match self.time_to_turn(context.now.timestamp) {
            Duration::ZERO => {
                let id = TurnId(context.serial());
                context.lanes.add(id, self.key.clone(), self.turns.was_slow);
                Next::Queued(id)
            }
            wait => Next::Due(context.after(wait)),
        };
    }

    /// Starts the queued turn, unless the state of another node has made it needless.
    pub(in crate::duty) fn start_turn(&mut self, context: &mut Context) {
        let (Next::Queued(id), now) = (&self.turns.next, context.now.timestamp) else { return };
        if !self.time_to_turn(now).is_zero() {
            return self.turns.withdraw(context);
        }
        let (id, at) = (*id, self.grid.newest(now));
        let mut states = self.states.newest_first(now).into_iter().map(|state| state.bytes.clone());
        let turn =
            Turn { key: self.key.to_string(), at, state: states.next().unwrap_or_default(), rivals: states.collect() };
        context.outputs.push_back(Output::Run(id, turn));
        let (since, until) = (context.now.instant, context.after(self.grid.interval().max(TURN_TIME_MAX)));
        self.turns.next = Next::Running(Running { id, at, base: self.states.lineage(), since, until });
        self.turns.last = Some(at);
    }

    pub(in crate::duty) fn on_result(&mut self, context: &mut Context, id: TurnId, bytes: Option<Vec<u8>>) {
        let Some(Running { at, base, .. }) = self.turns.end(context, |_, running| running.id == id) else { return };
        if let Some(bytes) = bytes {
            let lineage = base.next(self.turns.writer, context.now.timestamp);
            self.keep(context, State { node: context.node, at, bytes, lineage });
        }
        let role = if self.is_willing(context) { self.role(context) } else { Role::Resigning };
        if !planted!(DutyStateUncopied) {
            self.copy(context, role);
        }
    }

    /// Ends a turn that has exceeded its time. The cause may lie in this node, so the next candidate leads for a while.
    pub(super) fn end_overdue_turn(&mut self, context: &mut Context) {
        let is_overdue =
            |context: &Context, running: &Running| context.has_passed(running.until) && !planted!(HungTurnAwaited);
        let Some(running) = self.turns.end(context, is_overdue) else { return };
        context.outputs.push_back(Output::Overdue(running.id));
        if matches!(self.phase, Phase::Leading(_)) && !self.keepers(context).is_empty() {
            self.rests_until = Some(context.after(TURN_TIME_MAX));
            self.on_view(context);
        }
    }

    /// Forgets the states, because the nodes ahead have them.
    pub(super) fn drop_states(&mut self, context: &mut Context) {
        if !self.states.is_empty() && !self.turns.is_running() {
            (self.states, self.turns.writer) = (States::default(), context.new_writer());
            context.unsaved.insert(self.key.clone());
        }
    }

    /// Ends the duty on this node.
    pub(in crate::duty) fn remove(mut self, context: &mut Context) {
        self.turns.withdraw(context);
        if let Some(running) = self.turns.end(context, |_, _| true) {
            context.outputs.push_back(Output::Cancel(running.id));
        }
        context.unsaved.insert(self.key);
    }

    fn time_to_turn(&self, now: Timestamp) -> Duration {
        let last = self.states.times().chain(self.turns.last).filter(|at| is_credible(*at, now)).max();
        last.map_or(Duration::ZERO, |last| self.grid.wait(now, last))
    }
}

/// Delay of a turn after which the leader fetches the states again. Gossip needs longer to find a node away.
const OVERSLEPT_AFTER: Duration = Duration::from_secs(1);
