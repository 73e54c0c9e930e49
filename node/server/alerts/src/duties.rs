//! Runs periodic work on one node of the mesh, and hands its state over when that node is away. The
//! [`Roster`](logmesh_protocol::duty::Roster) decides; `duties/driver.rs` does its input and output.

mod driver;
mod saved;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use logmesh_protocol::duty::Message;
pub use logmesh_protocol::duty::{STATE_BYTES_MAX, Turn};
use logmesh_protocol::id::NodeId;
use logmesh_runtime::jobs::Outcome;
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tokio::time::timeout;

use self::driver::Driver;
pub use self::driver::Surroundings;
pub use self::saved::clean_saved;

/// The periodic work of the mesh.
pub struct Duties {
    sources: watch::Sender<Sources>,
    commands: mpsc::Sender<Command>,
    /// Locked by the job while it runs.
    received: Mutex<mpsc::Receiver<Command>>,
}

/// Runs a turn, and returns the next state, which must not exceed [`STATE_BYTES_MAX`].
pub type Evaluate = Arc<dyn Fn(Turn) -> BoxFuture<'static, Vec<u8>> + Send + Sync>;

/// The newest states by key, each with the node that has returned it.
pub type States = BTreeMap<String, (NodeId, Vec<u8>)>;

type Sources = BTreeMap<&'static str, Arc<Source>>;

struct Source {
    duties: Vec<(String, Duration)>,
    evaluate: Evaluate,
}

enum Command {
    Message(NodeId, Message),
    /// Asks for the states of these [full keys](full_key).
    Read(Vec<String>, oneshot::Sender<States>),
    Stop(oneshot::Sender<()>),
}

impl Default for Duties {
    fn default() -> Self {
        let (commands, received) = mpsc::channel(COMMANDS_MAX);
        Self { sources: watch::Sender::default(), commands, received: Mutex::new(received) }
    }
}

impl Duties {
    /// Replaces all duties of a source, whose name has no slash. The first call must list all that this node knows, because
    /// it deletes the saved states of the others.
    pub fn set(&self, source: &'static str, duties: Vec<(String, Duration)>, evaluate: Evaluate) {
        self.sources.send_modify(|sources| _ = sources.insert(source, Arc::new(Source { duties, evaluate })));
    }

    /// Returns the newest states of these duties, on whichever nodes they run. If those do not answer, returns what this
    /// node has.
    pub async fn states(&self, source: &'static str, keys: Vec<String>) -> States {
        let (reply, answer) = oneshot::channel();
        let keys = keys.iter().map(|key| full_key(source, key)).collect();
        self.ask(Command::Read(keys, reply), answer).await.unwrap_or_default()
    }

    /// Hands all duties over and saves their states. Running turns get a moment to end.
    pub async fn stop(&self) {
        let (reply, answer) = oneshot::channel();
        self.ask(Command::Stop(reply), answer).await;
    }

    /// Takes a message from a peer. Drops it if too many wait.
    pub fn receive(&self, from: NodeId, message: Message) {
        let _ = self.commands.try_send(Command::Message(from, message));
    }

    /// Runs the turns of this node. After a panic, it begins again with the saved states.
    pub async fn run(&self, surroundings: &Surroundings) -> Outcome {
        let driver = Driver::start(surroundings, self.sources.subscribe()).await?;
        driver.run(&mut *self.received.lock().await).await
    }

    async fn ask<T>(&self, command: Command, answer: oneshot::Receiver<T>) -> Option<T> {
        let asking = async {
            self.commands.send(command).await.ok()?;
            answer.await.ok()
        };
        timeout(ANSWER_TIMEOUT, asking).await.ok().flatten()
    }
}

/// Returns the key that a duty has among those of all sources.
fn full_key(source: &str, key: &str) -> String {
    format!("{source}/{key}")
}

/// Returns the source and the key.
fn split_key(full_key: &str) -> (&str, &str) {
    full_key.split_once('/').unwrap_or((full_key, ""))
}

/// Maximum waiting commands. Further messages are dropped, and other callers wait.
const COMMANDS_MAX: usize = 256;
/// Maximum time that callers wait for the job, which may be down or wait for the disk.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
