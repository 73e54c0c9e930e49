//! The handle to the mesh task, which owns the state machine.

mod join;
mod ledgers;
mod push;

use std::sync::{Arc, OnceLock};

use logmesh_protocol::archive::Step;
use logmesh_protocol::level::Level;
use logmesh_protocol::replica::{Input, Replica};
use logmesh_protocol::time::Now;
use tokio::sync::{mpsc, oneshot, watch};

pub use self::join::Join;
pub use self::ledgers::Ledgers;
pub use self::push::{Groups, Push, Refusal, Relay};

/// The lifecycle of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// The node takes part in the mesh.
    Running,
    /// The node is leaving the mesh. It copies its data to other nodes and answers queries until that is done.
    Leaving,
    /// The node has left the mesh. Its process can be stopped.
    Left,
    /// The node sends the batches that other nodes still lack, and then exits.
    Stopping,
}

/// A request to the mesh task.
pub enum Command {
    /// An input for the state machine.
    Input(Input),
    /// The store has finished a group of appends. The inputs contain the outcome.
    GroupStored(Vec<Input>),
    /// Records from a client.
    Push(Push),
    /// A function that reads the state machine.
    Ask(Question),
}

type Question = Box<dyn FnOnce(&Replica, Now) + Send>;

/// A handle to the mesh task. Cheap to clone.
#[derive(Clone)]
pub struct Mesh {
    commands: mpsc::Sender<Command>,
    /// The ledgers that the state machine waits for.
    pub ledgers: Ledgers,
    /// The work on the archive that the state machine waits for.
    pub archive_step: watch::Sender<Option<Step>>,
    level: watch::Sender<Level>,
    relay: Arc<OnceLock<Relay>>,
}

impl Mesh {
    /// Returns a handle to the mesh task, and the receiver of its commands, which must be passed to the task.
    pub fn new() -> (Self, mpsc::Receiver<Command>) {
        let (commands, receiver) = mpsc::channel(COMMANDS_MAX);
        let (ledgers, archive_step, relay) = Default::default();
        (Self { commands, ledgers, archive_step, level: watch::Sender::new(Level::PREVIOUS), relay }, receiver)
    }

    /// Returns the level of the mesh.
    pub fn level(&self) -> Level {
        *self.level.borrow()
    }

    /// Returns a channel with the level.
    pub fn watch_level(&self) -> watch::Receiver<Level> {
        self.level.subscribe()
    }

    /// Shows the state machine's level to readers.
    pub fn publish_level(&self, level: Level) {
        self.level.send_replace(level);
    }

    /// Sets the [`Relay`]. Later calls have no effect.
    pub fn set_relay(&self, relay: Relay) {
        let _ = self.relay.set(relay);
    }

    /// Calls the [`Relay`], for records that arise on a node that is leaving or has left. Here they would delay its handover,
    /// or be refused.
    pub async fn relay(&self, tenant: &str, groups: &Groups) -> Option<u8> {
        self.relay.get()?(tenant.to_owned(), groups.clone()).await
    }

    /// Passes an input to the state machine. Waits while the task's queue is full.
    pub async fn tell(&self, input: Input) {
        // Ignore errors. The channel is closed only if the mesh task has panicked, and the node then exits.
        let _ = self.commands.send(Command::Input(input)).await;
    }

    /// Like [`Mesh::tell`], but blocks the calling thread while the task's queue is full.
    pub fn tell_blocking(&self, input: Input) {
        let _ = self.commands.blocking_send(Command::Input(input));
    }

    /// Passes the outcome of a group of appends to the mesh task. Blocks the calling thread while the task's queue is
    /// full.
    pub fn group_stored_blocking(&self, inputs: Vec<Input>) {
        let _ = self.commands.blocking_send(Command::GroupStored(inputs));
    }

    /// Stores records, and returns the number of durable copies. Waits until there are as many as the push requests, or
    /// until `ack_timeout` is over.
    pub async fn push(&self, push: Push, answer: oneshot::Receiver<Result<u8, Refusal>>) -> Result<u8, Refusal> {
        self.commands.send(Command::Push(push)).await.map_err(|_| Refusal::Stopping)?;
        answer.await.unwrap_or(Err(Refusal::Stopping))
    }

    /// Runs `question` on the state machine and returns the result. Returns `None` if the state machine has stopped.
    pub async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&Replica, Now) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, answer) = oneshot::channel();
        let question: Question = Box::new(move |replica, now| {
            let _ = sender.send(question(replica, now));
        });
        self.commands.send(Command::Ask(question)).await.ok()?;
        answer.await.ok()
    }
}

/// Maximum queued commands. Further senders wait.
const COMMANDS_MAX: usize = 1024;
