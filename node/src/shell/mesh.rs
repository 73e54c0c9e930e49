//! The mesh task. It owns the state machine, passes inputs to it, and executes its outputs in order. It never decides
//! anything and never blocks: slow work runs elsewhere, and its result returns as an input.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

use logmesh_intake::pace::Pace;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::message::{self, Message};
use logmesh_protocol::replica::{Event, Input, Output, Replica, StoreFailure, Ticket};
use logmesh_protocol::varint::{take_bytes, take_u64};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::mesh::{Command, Ledgers, NodeState, Push, Refusal};
use logmesh_runtime::metrics::Metrics;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant as TokioInstant, sleep_until};

use super::group_commit::GroupCommit;
use super::perform::Performer;
use super::replication::Replication;

/// The mesh task.
pub(crate) struct MeshTask {
    pub(crate) replica: Replica,
    pub(crate) clock: Clock,
    pub(crate) group_commit: GroupCommit,
    pub(crate) performer: Performer,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) ledgers: Ledgers,
    pub(crate) storing: bool,
    /// A forwarder drops the copies that members have, so no records expire with them.
    pub(crate) is_forwarder: bool,
    pub(crate) replication: Replication,
    pub(crate) stopped: Option<oneshot::Sender<bool>>,
    pub(crate) state: Arc<watch::Sender<NodeState>>,
    /// Whether the node has acknowledged records that the state machine does not know.
    pub(crate) holds_records: watch::Receiver<bool>,
}

impl MeshTask {
    /// Runs until all handles are dropped.
    pub(crate) async fn run(mut self, mut commands: mpsc::Receiver<Command>, group_wait: Duration) {
        // The first call makes the state machine ask for its ledgers.
        self.replica.handle_timeout(self.clock.now());
        let mut pace = Pace::new(Instant::now(), group_wait);
        loop {
            let next_group = self.drain(&mut pace);
            let deadline = self.replica.poll_timeout().map(|deadline| self.clock.to_std(deadline));
            let deadline = deadline.into_iter().chain(next_group).min().map(TokioInstant::from_std);
            tokio::select! {
                command = commands.recv() => {
                    let Some(command) = command else { return };
                    self.on_command(command, &mut pace);
                    // Process other waiting commands before the outputs are executed. Their number is limited, so that
                    // they cannot delay timeouts.
                    for _ in 0..COMMANDS_A_ROUND {
                        let Ok(command) = commands.try_recv() else { break };
                        self.on_command(command, &mut pace);
                    }
                }
                () = sleep_until(deadline.unwrap_or_else(TokioInstant::now)), if deadline.is_some() => {}
            }
            let now = self.clock.now();
            if self.replica.poll_timeout().is_some_and(|deadline| deadline <= now.instant) {
                self.replica.handle_timeout(now);
                self.performer.tidy();
            }
        }
    }

    fn on_command(&mut self, command: Command, pace: &mut Pace) {
        match command {
            Command::Input(input) => self.on_input(input),
            Command::GroupStored(inputs) => {
                self.storing = false;
                self.replication.on_stored();
                let now = self.clock.now();
                inputs.into_iter().for_each(|input| self.replica.handle_input(now, input));
            }
            Command::Push(push) => self.on_push(push, pace),
            Command::Ask(question) => question(&self.replica, self.clock.now()),
        }
    }

    fn on_push(&mut self, push: Push, pace: &mut Pace) {
        let (now, chunks) = (Instant::now(), push.groups.values().flatten());
        pace.on_push(now, sender_of(&push), chunks.map(|chunk| chunk.len()).sum());
        if push.share.is_crowded() {
            self.performer.backlog.on_crowded(now);
            self.on_input(Input::Crowded);
        }
        self.group_commit.add(push);
    }

    fn on_input(&mut self, input: Input) {
        // After a clean stop, the others would call their answers complete without the held records.
        if matches!(input, Input::Stop) && *self.holds_records.borrow() {
            self.stopped.take().into_iter().for_each(|stopped| _ = stopped.send(false));
            return;
        }
        if let Input::LedgerLoaded { segment, .. } | Input::Unreadable(segment) = &input {
            self.ledgers.on_answered(segment);
        }
        self.replica.handle_input(self.clock.now(), input);
    }

    /// Executes all outputs, then begins the next group of appends. If this waits for more pushes, returns until when.
    fn drain(&mut self, pace: &mut Pace) -> Option<Instant> {
        self.perform_outputs();
        self.ledgers.on_idle();
        if self.storing || !self.group_commit.is_waiting() {
            return None;
        }
        if let Some(end) = pace.waits_until(Instant::now()).filter(|_| !self.group_commit.has_positions()) {
            return Some(end);
        }
        pace.on_group(Instant::now());
        let now = self.clock.now();
        for (append, payload) in self.group_commit.take_group(GROUP_BYTES_MAX, BATCH_BYTES) {
            self.performer.keep_payload(append.ticket, payload);
            self.replication.begin(append.ticket);
            self.replica.handle_input(now, Input::Append(append));
        }
        self.perform_outputs();
        self.storing = self.performer.commit_group();
        None
    }

    fn perform_outputs(&mut self) {
        let mut expired = BTreeSet::new();
        while let Some(output) = self.replica.poll_output() {
            if let (Output::Event(Event::Dropped { segment, expired: true }), false) = (&output, self.is_forwarder) {
                expired.insert(*segment);
            }
            match output {
                Output::Acknowledge { ticket, copies } => {
                    if let Some(duration) = self.replication.end(ticket) {
                        self.metrics.latencies.on_replication(duration);
                    }
                    self.group_commit.resolve(ticket, Ok(copies));
                }
                Output::Refuse { ticket, reason } => self.on_refused(ticket, reason),
                Output::Event(event) => self.on_event(&event),
                Output::Stopped { clean } => {
                    if let Some(stopped) = self.stopped.take() {
                        let _ = stopped.send(clean);
                    }
                }
                Output::Send { to, message } => self.send(to, &message),
                other => {
                    if let Some(input) = self.performer.perform(other) {
                        self.on_input(input);
                    }
                }
            }
        }
        self.performer.begin_drops(expired);
    }

    /// Sends a message, unless this node refuses the peer.
    fn send(&self, to: NodeId, message: &Message) {
        if let Ok(level) = self.replica.level_with(to) {
            self.performer.send(to, message::encode(level, message));
        }
    }

    fn on_event(&mut self, event: &Event) {
        self.metrics.on_event(event);
        if let Event::LevelRose(level) = event {
            self.performer.mesh.publish_level(*level);
        }
        if matches!(event, Event::Left) {
            self.state.send_replace(NodeState::Left);
        }
    }

    fn on_refused(&mut self, ticket: Ticket, reason: StoreFailure) {
        self.performer.forget_payload(ticket);
        self.replication.end(ticket);
        let refusal = match (reason, self.stopped.is_none()) {
            (StoreFailure::Full, _) => Refusal::DiskFull,
            (_, true) => Refusal::Stopping,
            (StoreFailure::Failed | StoreFailure::Refused, false) => Refusal::Store,
        };
        self.group_commit.resolve(ticket, Err(refusal));
    }
}

/// Returns a hash of the tenant and the first stream of a push, which usually stand for one client.
fn sender_of(push: &Push) -> u64 {
    let mut chunk = push.groups.values().flatten().next().map_or(&[][..], |chunk| chunk);
    // A chunk begins with the number of its streams, and their labels.
    let labels = take_u64(&mut chunk).and_then(|_| take_bytes(&mut chunk)).ok();
    BuildHasherDefault::<DefaultHasher>::default().hash_one((&push.tenant, labels))
}

/// Maximum commands that are processed before the outputs are executed.
const COMMANDS_A_ROUND: usize = 256;
/// Approximate maximum size of a group of appends, which share one fsync. Further records wait for the next group.
const GROUP_BYTES_MAX: usize = 16 << 20;
/// Maximum size of a batch that contains several pushes. Half of what the codec accepts.
const BATCH_BYTES: usize = logmesh_protocol::batch::BATCH_BYTES_MAX / 2;
