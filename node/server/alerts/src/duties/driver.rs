//! Passes events to the roster and performs its outputs. It decides nothing. Without duties, it sets no timer.

use std::collections::{BTreeMap, VecDeque};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use logmesh_protocol::duty::{DUTIES_MAX, Duty, Message, Output, Roster, Turn, TurnId};
use logmesh_protocol::id::NodeId;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_runtime::mesh::{Join, Mesh};
use logmesh_runtime::user_work;
use logmesh_store::Store;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};
use tracing::{debug, error, warn};

use super::saved::{self, Clean, Saved, Saver};
use super::{Command, STATE_BYTES_MAX, Sources, States, full_key, split_key};

/// The parts of the node that duties need.
pub struct Surroundings {
    /// This node.
    pub node: NodeId,
    /// The handle to the state machine.
    pub mesh: Mesh,
    /// Saves the states of duties.
    pub store: Store,
    /// Whether this node has reached its mesh.
    pub join: watch::Receiver<Join>,
    /// Edits each state before it reaches the disk.
    pub clean: Arc<Clean<'static>>,
    /// Sends a message to a peer without waiting.
    pub send: Box<dyn Fn(NodeId, Message) + Send + Sync>,
}

pub(super) struct Driver<'a> {
    surroundings: &'a Surroundings,
    clock: Clock,
    roster: Roster,
    sources: watch::Receiver<Sources>,
    /// The sources whose duties the roster has.
    applied: Sources,
    /// The states of the last run whose sources have not set their duties yet.
    recovered: Saved,
    saver: Saver,
    turns: JoinSet<(String, TurnId, Option<Vec<u8>>)>,
    running: BTreeMap<TurnId, (String, AbortHandle)>,
    reads: VecDeque<Read>,
    /// When the view is next updated. `None` without duties.
    next_view: Option<Instant>,
    /// Until when running turns may delay the stop, and who waits for it.
    stop: Option<(Instant, oneshot::Sender<()>)>,
}

/// A caller that waits for states.
struct Read {
    keys: Vec<String>,
    /// Number of keys at the start that are up to date.
    answered: usize,
    until: Instant,
    reply: oneshot::Sender<States>,
}

impl<'a> Driver<'a> {
    pub(super) async fn start(
        surroundings: &'a Surroundings,
        mut sources: watch::Receiver<Sources>,
    ) -> Result<Self, Failure> {
        sources.mark_changed();
        Ok(Self {
            surroundings,
            clock: Clock::start(),
            roster: Roster::new(surroundings.node, rand::random()),
            sources,
            applied: Sources::new(),
            recovered: saved::read(&surroundings.store).await?,
            saver: Saver::new(surroundings.store.clone(), surroundings.clean.clone()),
            turns: JoinSet::new(),
            running: BTreeMap::new(),
            reads: VecDeque::new(),
            next_view: None,
            stop: None,
        })
    }

    pub(super) async fn run(mut self, commands: &mut mpsc::Receiver<Command>) -> Outcome {
        loop {
            let (deadline, has_unsaved) = (self.deadline(), self.roster.has_unsaved());
            tokio::select! {
                // A read that follows a change of the duties must see it.
                biased;
                changed = self.sources.changed() => {
                    changed?;
                    self.on_sources().await?;
                }
                () = self.saver.due(has_unsaved) => {
                    self.saver.add(self.roster.take_unsaved());
                    self.saver.write();
                }
                Some(ended) = self.turns.join_next() => {
                    if let Ok((key, id, state)) = ended {
                        self.running.remove(&id);
                        self.roster.handle_result(self.clock.now(), &key, id, state);
                    }
                }
                Some(command) = commands.recv() => self.on_command(command),
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
            }
            if self.next_view.is_some_and(|at| at <= Instant::now()) {
                self.update_view().await?;
            }
            let now = self.clock.now();
            if self.roster.poll_timeout().is_some_and(|deadline| deadline <= now.instant) {
                self.roster.handle_timeout(now);
            }
            self.perform_outputs();
            self.answer_reads();
            self.finish_stop().await;
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let of_roster = self.roster.poll_timeout().map(|deadline| Instant::from_std(self.clock.to_std(deadline)));
        let (of_read, of_stop) = (self.reads.front().map(|read| read.until), self.stop.as_ref().map(|stop| stop.0));
        [of_roster, self.next_view, of_read, of_stop].into_iter().flatten().min()
    }

    async fn on_sources(&mut self) -> Outcome {
        self.applied = self.sources.borrow_and_update().clone();
        let mut duties = Vec::new();
        for (name, source) in &self.applied {
            for (key, interval) in &source.duties {
                let key = full_key(name, key);
                duties.push(Duty { saved: self.recovered.remove(&key).unwrap_or_default(), key, interval: *interval });
            }
        }
        let removed = self.recovered.extract_if(.., |key, _| self.applied.contains_key(split_key(key).0));
        self.saver.add(removed.map(|(key, _)| (key, Vec::new())));
        match (duties.is_empty(), self.next_view) {
            (true, _) => self.next_view = None,
            (false, None) => self.update_view().await?,
            (false, Some(_)) => {}
        }
        let ignored = self.roster.set_duties(self.clock.now(), duties);
        if ignored > 0 {
            error!(
                ignored,
                "groups of rules are not evaluated: there are more than {DUTIES_MAX}, or their names are too long"
            );
        }
        Ok(())
    }

    async fn update_view(&mut self) -> Outcome {
        self.next_view = Some(Instant::now() + VIEW_PAUSE);
        if *self.surroundings.join.borrow() == Join::Looking {
            return Ok(());
        }
        let view = self.surroundings.mesh.ask(|replica, now| replica.duty_view(now)).await;
        self.roster.handle_view(self.clock.now(), view.ok_or_else(Failure::no_state_machine)?);
        Ok(())
    }

    fn on_command(&mut self, command: Command) {
        let now = self.clock.now();
        match command {
            Command::Message(from, message) => self.roster.handle_message(now, from, message),
            Command::Read(keys, reply) => {
                self.roster.refresh(now, &keys);
                self.reads.push_back(Read { keys, answered: 0, until: Instant::now() + READ_WAIT, reply });
            }
            Command::Stop(reply) => {
                self.roster.stop(now);
                self.stop = Some((Instant::now() + STOP_WAIT, reply));
            }
        }
    }

    fn perform_outputs(&mut self) {
        while let Some(output) = self.roster.poll_output() {
            match output {
                Output::Send(to, message) => (self.surroundings.send)(to, message),
                Output::Run(id, turn) => self.start_turn(id, turn),
                Output::Cancel(id) => _ = self.abort_turn(id),
                Output::Overdue(id) => {
                    let duty = self.abort_turn(id);
                    warn!(duty, "an evaluation of rules has taken too long, and was cancelled");
                }
            }
        }
    }

    fn start_turn(&mut self, id: TurnId, turn: Turn) {
        let (source, key) = split_key(&turn.key);
        let evaluate = self.applied.get(source).expect("the roster has the applied duties").evaluate.clone();
        debug!(duty = turn.key, at = %turn.at, rivals = turn.rivals.len(), "turn begins");
        let (duty, turn) = (turn.key.clone(), Turn { key: key.to_owned(), ..turn });
        let key = duty.clone();
        let task = self.turns.spawn(async move {
            let state = AssertUnwindSafe(user_work::run(async move { evaluate(turn).await })).catch_unwind().await.ok();
            match state.as_ref().map(Vec::len) {
                None => error!(duty, "an evaluation of rules has failed; this is a bug"),
                Some(bytes) if bytes > STATE_BYTES_MAX => {
                    error!(duty, bytes, "the state of rules is too large to keep")
                }
                Some(_) => {}
            }
            (duty, id, state)
        });
        self.running.insert(id, (key, task));
    }

    /// Returns the key of the turn.
    fn abort_turn(&mut self, id: TurnId) -> Option<String> {
        let (key, task) = self.running.remove(&id)?;
        task.abort();
        Some(key)
    }

    fn answer_reads(&mut self) {
        for mut read in std::mem::take(&mut self.reads) {
            read.answered += read.keys[read.answered..].iter().take_while(|key| !self.roster.is_asking(key)).count();
            if read.answered < read.keys.len() && Instant::now() < read.until && self.reads.len() < READS_MAX {
                self.reads.push_back(read);
                continue;
            }
            let now = self.clock.now();
            let newest = |key: &String| {
                let state = *self.roster.states(now, key).first()?;
                Some((split_key(key).1.to_owned(), (state.node, state.bytes.clone())))
            };
            let _ = read.reply.send(read.keys.iter().filter_map(newest).collect());
        }
    }

    async fn finish_stop(&mut self) {
        let is_idle = !self.roster.is_running();
        if let Some((_, reply)) = self.stop.take_if(|(until, _)| is_idle || *until <= Instant::now()) {
            self.saver.add(self.roster.take_unsaved());
            self.saver.flush().await;
            let _ = reply.send(());
        }
    }
}

/// Time between two updates of the view. It equals the shortest interval of gossip.
const VIEW_PAUSE: Duration = Duration::from_millis(250);
/// Maximum time that a read waits for other nodes.
const READ_WAIT: Duration = Duration::from_secs(2);
/// Maximum reads that wait for other nodes. Further ones get the states of this node.
const READS_MAX: usize = 64;
/// Maximum time that a stop waits for running turns.
const STOP_WAIT: Duration = Duration::from_secs(2);
