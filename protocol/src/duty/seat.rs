//! The part of one node in one duty: whether it watches or leads. `seat/order.rs` says whom it talks to, and
//! `seat/turns.rs` runs the turns.

mod order;
mod turns;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub use self::order::{FAR_PATIENCE, KEEPERS};
use self::turns::Turns;
use super::Duty;
use super::context::Context;
use super::grid::Grid;
use super::lineage::Lineage;
use super::message::{Ask, Role, Row};
use super::states::{State, States};
use super::view::{Fitness, hash_key};
use crate::id::NodeId;
use crate::time::Instant;

#[derive(Debug)]
pub(super) struct Seat {
    pub(super) key: Arc<str>,
    pub(super) states: States,
    hash: u64,
    grid: Grid,
    phase: Phase,
    turns: Turns,
    /// The candidates that do not take part, as far as this node has found out.
    passed: BTreeMap<NodeId, Passed>,
    /// A digest of the first candidates when the view last changed.
    front: Option<u64>,
    /// Whether a leader has sent a state since the last check.
    has_got_copy: bool,
    /// Until when this node declines, because a turn has hung here.
    rests_until: Option<Instant>,
}

#[derive(Debug)]
enum Phase {
    /// Another node leads. Without a sign from it, a check begins at this time.
    Watching(Option<Instant>),
    /// This node asks those ahead of it whether one of them leads.
    Checking(Poll),
    /// This node has claimed the duty, and asks the next candidates for their states.
    Fetching(Poll),
    /// This node runs the turns. At this time, it asks those ahead of it again.
    Leading(Instant),
}

/// A question to several nodes.
#[derive(Debug)]
struct Poll {
    waiting: BTreeSet<NodeId>,
    ask: Ask,
    repeat_at: Instant,
    until: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Passed {
    /// The node answers, and may have a state.
    Declined,
    /// Asking the node would only cost time.
    Silent,
}

impl Seat {
    pub(super) fn new(context: &mut Context, duty: &Duty) -> Self {
        let hash = hash_key(&duty.key);
        Self {
            key: duty.key.as_str().into(),
            states: if planted!(DutyStateUnsaved) { States::default() } else { States::decode(&duty.saved) },
            hash,
            grid: Grid::new(hash, duty.interval),
            phase: Phase::Watching(None),
            turns: Turns::new(context),
            passed: BTreeMap::new(),
            front: None,
            has_got_copy: false,
            rests_until: None,
        }
    }

    pub(super) fn set_interval(&mut self, interval: Duration) {
        self.grid = Grid::new(self.hash, interval);
    }

    pub(super) fn is_asking(&self) -> bool {
        matches!(self.phase, Phase::Checking(_) | Phase::Fetching(_))
    }

    /// Returns when [`Seat::advance`] has something to do.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let of_phase = match &self.phase {
            Phase::Watching(check_at) => *check_at,
            Phase::Checking(poll) | Phase::Fetching(poll) => Some(poll.repeat_at.min(poll.until)),
            Phase::Leading(check_at) => Some(*check_at),
        };
        [of_phase, self.turns.deadline(), self.rests_until].into_iter().flatten().min()
    }

    /// Reacts to a change of the view, or of this node's ability.
    pub(super) fn on_view(&mut self, context: &mut Context) {
        self.passed.retain(|node, _| context.view.contains(*node));
        if let Phase::Checking(poll) | Phase::Fetching(poll) = &mut self.phase {
            poll.waiting.retain(|node| context.view.contains(*node));
        }
        // A rest only makes sense while another candidate can lead.
        if self.rests_until.is_some() && self.keepers(context).is_empty() {
            self.rests_until = None;
        }
        let front = self.front_digest(context);
        if self.front.replace(front) == Some(front) {
            return;
        }
        match self.phase {
            Phase::Leading(_) | Phase::Fetching(_) if self.must_resign(context) => self.resign(context),
            Phase::Leading(_) => {
                self.copy(context, Role::Leading);
                self.phase = Phase::Leading(context.now.instant);
            }
            Phase::Watching(_) if !self.is_willing(context) => self.phase = Phase::Watching(None),
            Phase::Watching(check_at) => {
                let soon = context.after(self.patience(context));
                self.phase = Phase::Watching(Some(check_at.map_or(soon, |check_at| check_at.min(soon))));
            }
            Phase::Checking(_) | Phase::Fetching(_) => {}
        }
    }

    /// Asks the leader for its states.
    pub(super) fn refresh(&mut self, context: &mut Context) {
        match &mut self.phase {
            Phase::Watching(_) => {
                self.passed.clear();
                self.check(context, Ask::States);
            }
            Phase::Checking(poll) => (poll.ask, poll.repeat_at) = (Ask::States, context.now.instant),
            Phase::Fetching(_) | Phase::Leading(_) => {}
        }
    }

    pub(super) fn on_row(&mut self, context: &mut Context, (from, fitness): (NodeId, Fitness), mut row: Row) {
        self.has_got_copy |= row.role == Role::Leading && !row.states.is_empty();
        for state in std::mem::take(&mut row.states) {
            self.keep(context, state);
        }
        let passed = match row.role {
            Role::Leading | Role::Watching => None,
            Role::Resigning if !row.is_running => Some(Passed::Silent),
            Role::Declining | Role::Resigning => Some(Passed::Declined),
        };
        match passed.filter(|_| context.view.contains(from)) {
            Some(passed) => self.passed.insert(from, passed),
            None => self.passed.remove(&from),
        };
        match self.phase {
            Phase::Watching(_) => self.on_row_while_watching(context, from, &row),
            Phase::Checking(_) => self.on_row_while_checking(context, (from, fitness), &row),
            Phase::Fetching(_) | Phase::Leading(_) => self.on_row_while_leading(context, from, &row),
        }
        self.answer(context, from, &row);
    }

    /// Does everything that is due.
    pub(super) fn advance(&mut self, context: &mut Context) {
        self.end_overdue_turn(context);
        if self.rests_until.take_if(|until| context.has_passed(*until)).is_some() {
            self.on_view(context);
        }
        while self.step(context) {}
    }

    /// Returns whether the phase has changed.
    fn step(&mut self, context: &mut Context) -> bool {
        match &mut self.phase {
            Phase::Watching(Some(check_at)) if context.has_passed(*check_at) => self.begin_check(context),
            Phase::Watching(_) => return false,
            Phase::Checking(poll) | Phase::Fetching(poll)
                if poll.waiting.is_empty() || context.has_passed(poll.until) =>
            {
                self.passed.extend(poll.waiting.iter().map(|node| (*node, Passed::Silent)));
                let ask = poll.ask;
                match matches!(self.phase, Phase::Checking(_)) {
                    true => self.check(context, ask),
                    false => self.phase = Phase::Leading(context.after(RECHECK_PAUSE)),
                }
            }
            Phase::Checking(poll) | Phase::Fetching(poll) if context.has_passed(poll.repeat_at) => {
                poll.repeat_at = context.after(REPEAT_PAUSE);
                let (waiting, ask) = (poll.waiting.clone(), poll.ask);
                self.ask(context, waiting, ask);
            }
            Phase::Checking(_) | Phase::Fetching(_) => return false,
            // The process was suspended, so another node may have taken over.
            Phase::Leading(_) if self.turns.has_overslept(context) => self.fetch(context),
            Phase::Leading(check_at) if context.has_passed(*check_at) => {
                *check_at = context.after(RECHECK_PAUSE);
                let ahead = self.first_ahead(context, ASKED_MAX, |_| true);
                self.ask(context, ahead, Ask::States);
            }
            Phase::Leading(_) => {
                self.plan_turn(context);
                return false;
            }
        }
        true
    }

    fn on_row_while_watching(&mut self, context: &mut Context, from: NodeId, row: &Row) {
        if !self.is_willing(context) {
            return;
        }
        match (row.role, self.is_ahead(context, from)) {
            (Role::Leading, true) => self.watch(context),
            (Role::Leading, false) => self.begin_check(context),
            (Role::Resigning, _) => {
                self.passed.retain(|node, _| *node == from);
                self.check(context, Ask::Role);
            }
            // The sender will rely on this node, which would otherwise check only after a long time.
            (Role::Watching, false) if row.ask != Ask::Nothing && !self.is_near(context) => self.begin_check(context),
            (Role::Watching | Role::Declining, _) => {}
        }
    }

    fn on_row_while_checking(&mut self, context: &mut Context, (from, fitness): (NodeId, Fitness), row: &Row) {
        let takes_care = match row.role {
            Role::Leading => self.is_ahead(context, from),
            // Two nodes with different views could otherwise rely on each other.
            Role::Watching => self.is_ahead(context, from) && self.is_ahead_as(context, from, fitness),
            Role::Declining | Role::Resigning => false,
        };
        let (known, is_keeper) = (self.states.lineage(), self.is_among_keepers(context));
        let Phase::Checking(poll) = &mut self.phase else { return };
        if !takes_care {
            if poll.waiting.remove(&from) {
                self.passed.entry(from).or_insert(Passed::Declined);
            }
            return;
        }
        let was_wanted = poll.ask == Ask::States;
        if was_wanted && !known.covers(&row.known) && !self.states.is_full() {
            return;
        }
        if !std::mem::take(&mut self.has_got_copy) && !is_keeper && !was_wanted && row.known.covers(&known) {
            self.drop_states(context);
        }
        self.watch(context);
    }

    fn on_row_while_leading(&mut self, context: &mut Context, from: NodeId, row: &Row) {
        if row.role == Role::Leading && self.is_ahead(context, from) && !planted!(LeaderNeverStepsDown) {
            return self.watch(context);
        }
        let is_final = row.role != Role::Leading && !row.is_running && self.states.lineage().covers(&row.known);
        if let Phase::Fetching(poll) = &mut self.phase
            && is_final
        {
            poll.waiting.remove(&from);
        }
    }

    /// Answers a question, and tells a leader what it must know without asking.
    fn answer(&self, context: &mut Context, to: NodeId, row: &Row) {
        let (role, is_leader) = (self.role(context), row.role == Role::Leading);
        let states = if is_leader || row.ask == Ask::States { self.states.beyond(&row.known) } else { Vec::new() };
        if row.ask != Ask::Nothing || !states.is_empty() || (is_leader && role == Role::Declining) {
            context.send(to, Row { states, ..self.row(role, Ask::Nothing) });
        }
    }

    fn begin_check(&mut self, context: &mut Context) {
        self.passed.clear();
        let ask = if self.is_among_keepers(context) { Ask::States } else { Ask::Role };
        self.check(context, ask);
    }

    /// Asks the next nodes ahead of this one, and claims the duty if none is left.
    fn check(&mut self, context: &mut Context, ask: Ask) {
        let count = self.passed.len().clamp(2, ASKED_MAX);
        let ahead = self.first_ahead(context, count, |node| !self.passed.contains_key(&node));
        if !ahead.is_empty() {
            self.phase = Phase::Checking(Poll::new(context, ahead, ask));
        } else if self.is_willing(context) {
            self.fetch(context);
        } else {
            self.watch(context);
        }
    }

    fn fetch(&mut self, context: &mut Context) {
        self.turns.withdraw(context);
        let count = if planted!(DutyStateUnfetched) { 0 } else { ASKED_MAX };
        let others = self.first_others(context, count, |node| self.passed.get(&node) != Some(&Passed::Silent));
        self.phase = Phase::Fetching(Poll::new(context, others, Ask::States));
    }

    /// Leaves the duty to other nodes until the next turn is overdue.
    fn watch(&mut self, context: &mut Context) {
        self.turns.withdraw(context);
        let next_turn = self.grid.wait(context.now.timestamp, context.now.timestamp);
        let wait = next_turn + self.patience(context);
        let is_watching = self.is_willing(context) && !planted!(LeaderUnwatched);
        self.phase = Phase::Watching(is_watching.then(|| context.after(wait)));
    }

    fn resign(&mut self, context: &mut Context) {
        self.watch(context);
        self.copy(context, Role::Resigning);
    }

    /// Sends the states to the nodes that would take over.
    fn copy(&self, context: &mut Context, role: Role) {
        let states = self.states.beyond(&Lineage::default());
        let mut keepers = self.keepers(context);
        // A node that has declined or resigned may only be resting, and then leads if no other is left.
        for passed in [Passed::Declined, Passed::Silent] {
            let missing = KEEPERS.saturating_sub(keepers.len());
            keepers.extend(self.first_others(context, missing, |node| self.passed.get(&node) == Some(&passed)));
        }
        for keeper in keepers {
            context.send(keeper, Row { states: states.clone(), ..self.row(role, Ask::Nothing) });
        }
    }

    fn ask(&self, context: &mut Context, nodes: BTreeSet<NodeId>, ask: Ask) {
        for node in nodes {
            context.send(node, self.row(self.role(context), ask));
        }
    }

    fn keep(&mut self, context: &mut Context, state: State) {
        let insert = if state.node == context.node { States::insert_own } else { States::insert };
        if insert(&mut self.states, state) {
            context.unsaved.insert(self.key.clone());
        }
    }

    fn row(&self, role: Role, ask: Ask) -> Row {
        let (key, is_running) = (self.key.to_string(), self.turns.is_running());
        Row { key, role, ask, is_running, known: self.states.lineage(), states: Vec::new() }
    }

    fn role(&self, context: &Context) -> Role {
        match self.phase {
            Phase::Fetching(_) | Phase::Leading(_) => Role::Leading,
            Phase::Watching(_) | Phase::Checking(_) if self.is_willing(context) => Role::Watching,
            Phase::Watching(_) | Phase::Checking(_) => Role::Declining,
        }
    }

    /// Tells whether this node must not even lead until another one claims the duty.
    fn must_resign(&self, context: &Context) -> bool {
        let has_wrong_clock = context.own().is_some_and(|own| own.fitness == Fitness::WrongClock);
        let is_right_one_live = || context.view.iter().any(|other| other.fitness != Fitness::WrongClock);
        !self.is_willing(context) || (has_wrong_clock && is_right_one_live())
    }

    fn is_willing(&self, context: &Context) -> bool {
        context.is_able && self.rests_until.is_none()
    }
}

impl Poll {
    fn new(context: &Context, waiting: BTreeSet<NodeId>, ask: Ask) -> Self {
        Self { waiting, ask, repeat_at: context.now.instant, until: context.after(ANSWER_WAIT) }
    }
}

/// Maximum nodes that are asked at once.
const ASKED_MAX: usize = 8;
/// Time after which a node that has not answered counts as silent.
const ANSWER_WAIT: Duration = Duration::from_secs(4);
/// Time after which a question is repeated.
const REPEAT_PAUSE: Duration = Duration::from_millis(500);
/// How often a leader asks the nodes ahead of it whether they lead, too.
const RECHECK_PAUSE: Duration = Duration::from_secs(10);
