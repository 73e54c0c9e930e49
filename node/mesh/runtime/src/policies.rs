//! The handle to the policies: rows of text that all nodes share, such as tokens, limits and rules.

pub mod expiry;
pub mod kinds;
pub mod restoring;
pub mod retention;
pub mod slots;
pub mod text_ahead;
pub mod uncollected;

use std::sync::Arc;
use std::time::Duration;

use logmesh_protocol::id::NodeId;
pub use logmesh_protocol::policy::PolicyTable;
use logmesh_protocol::policy::{PolicyLimit, PolicyRow};
use logmesh_protocol::replica::{Durability, Input, Replica};
use logmesh_protocol::time::{Now, Timestamp};
use thiserror::Error;
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::{Instant, sleep};

use self::kinds::Kind;
use self::retention::Retention;
use self::slots::Writer;
use crate::mesh::Mesh;

/// Reads and changes the policies. Cheap to clone.
#[derive(Clone)]
pub struct Policies {
    table: watch::Sender<Arc<PolicyTable>>,
    mesh: Mesh,
    /// Orders the changes on this node, so that each one is based on the one before.
    turn: Arc<Mutex<()>>,
    /// Orders the changes by operators, each of which can write several rows.
    operator_turn: Arc<Mutex<()>>,
    retention: Arc<parking_lot::Mutex<Arc<Retention>>>,
}

impl Policies {
    /// Returns a handle that begins with the saved `table`.
    pub fn new(table: &Arc<PolicyTable>, mesh: &Mesh) -> Self {
        Self {
            table: watch::Sender::new(table.clone()),
            mesh: mesh.clone(),
            turn: Arc::default(),
            operator_turn: Arc::default(),
            retention: Arc::default(),
        }
    }

    /// Sets the value of `key` on all nodes. Returns when the row is durable on this node and visible in
    /// [`Policies::watch`]. Nodes forget the row some time after `expires`, so readers must check the expiry themselves.
    pub async fn put(&self, key: &str, value: String, expires: Option<Timestamp>) -> Result<(), PolicyError> {
        let key = key.to_owned();
        let row = move |replica: &Replica, now| {
            Ok(Some(replica.policies().put(&key, value, expires, replica.clock_status(now).certain)?))
        };
        self.change(row).await
    }

    /// Removes `key` on all nodes, and returns like [`Policies::put`]. Does nothing if this node has no such key.
    pub async fn remove(&self, key: &str) -> Result<(), PolicyError> {
        let key = key.to_owned();
        self.change(move |replica, _| Ok(replica.policies().remove(&key))).await
    }

    /// Adds the rows that `make` derives from the present state, and returns like [`Policies::put`]. Together, they must fit
    /// into one message.
    pub async fn change<Rows: IntoIterator<Item = PolicyRow> + 'static, E: From<PolicyError> + Send + 'static>(
        &self,
        make: impl FnOnce(&Replica, Now) -> Result<Rows, E> + Send + 'static,
    ) -> Result<(), E> {
        let turn = self.turn.lock().await;
        let make = move |replica: &Replica, now| make(replica, now).map(Vec::from_iter);
        let rows = self.mesh.ask(make).await.ok_or(PolicyError::Stopping)??;
        let is_declared = |row: &PolicyRow| Kind::of(&row.key) != Kind::Unknown;
        assert!(rows.iter().all(is_declared), "declare each kind of policy in policies/kinds.rs");
        if rows.is_empty() {
            return Ok(());
        }
        self.mesh.tell(Input::Policies(rows.clone())).await;
        drop(turn);
        Ok(self.wait_durable(rows.into()).await?)
    }

    /// Like [`Policies::change`], for one row that `node` writes into a slot.
    pub async fn save(
        &self,
        node: NodeId,
        make: impl FnOnce(&PolicyTable, Writer) -> Result<PolicyRow, PolicyError> + Send + 'static,
    ) -> Result<(), PolicyError> {
        self.change(move |replica, now| make(replica.policies(), Writer::of(replica, node, now)).map(Some)).await
    }

    /// Waits until no other operator makes a change on this node, and keeps the next one waiting.
    pub async fn operator_turn(&self) -> MutexGuard<'_, ()> {
        self.operator_turn.lock().await
    }

    /// Returns the current table.
    pub fn table(&self) -> Arc<PolicyTable> {
        self.table.borrow().clone()
    }

    /// Returns a hash of the rules that redact, drop or sample, or nothing if there are none.
    pub fn hash_of_rules(&self) -> String {
        let table = self.table();
        let rules = Vec::from_iter(table.with_prefix(kinds::Kind::Rule.prefix()));
        if rules.is_empty() {
            return String::new();
        }
        blake3::hash(serde_json::json!(rules).to_string().as_bytes()).to_string()
    }

    /// Returns a channel with the current table.
    pub fn watch(&self) -> watch::Receiver<Arc<PolicyTable>> {
        self.table.subscribe()
    }

    /// Returns the retention classes and their assignments. Reads them again only after a change of the table.
    pub fn retention(&self) -> Arc<Retention> {
        let mut cached = self.retention.lock();
        let table = self.table();
        if !cached.is_of(&table) {
            *cached = Arc::new(Retention::of(table));
        }
        cached.clone()
    }

    /// Shows the state machine's new table to readers.
    pub fn publish(&self, table: Arc<PolicyTable>) {
        self.table.send_replace(table);
    }

    async fn wait_durable(&self, rows: Arc<[PolicyRow]>) -> Result<(), PolicyError> {
        let (began, mut saved) = (Instant::now(), 0);
        loop {
            sleep(POLL_PAUSE).await;
            let rows = rows.clone();
            let asked = self.mesh.ask(move |replica, now| {
                for (at, row) in rows.iter().enumerate().skip(saved) {
                    // A stopped state machine ignores its inputs.
                    let is_applied = replica.policies().row(&row.key).is_some_and(|known| known.includes(row));
                    match (is_applied || row.is_over(now.timestamp)).then(|| replica.policy_durability(&row.key))? {
                        Durability::Durable => {}
                        unsaved @ (Durability::Pending | Durability::Failing) => return Some((at, unsaved)),
                    }
                }
                Some((rows.len(), Durability::Durable))
            });
            let durability;
            (saved, durability) = asked.await.flatten().ok_or(PolicyError::Stopping)?;
            let patience = match durability {
                Durability::Durable => return Ok(()),
                Durability::Pending => PENDING_MAX,
                Durability::Failing => FAILING_MAX,
            };
            if began.elapsed() >= patience {
                return Err(PolicyError::Unsaved);
            }
        }
    }
}

/// Why a change of a policy failed. HTTP handlers convert it with `?`.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PolicyError {
    /// The node is stopping.
    #[error("this node is stopping; ask another one")]
    Stopping,
    /// The row or the table is too large.
    #[error(transparent)]
    Limit(#[from] PolicyLimit),
    /// The row breaks a rule or a limit of its kind.
    #[error("{0}")]
    Refused(String),
    /// The change applies, but is not durable on this node.
    #[error(
        "the change applies and was sent to the other nodes, but this node cannot save it yet; check its disk, and \
         check the change on another node"
    )]
    Unsaved,
}

const POLL_PAUSE: Duration = Duration::from_millis(2);
/// Maximum time to wait for a disk that does not answer.
const PENDING_MAX: Duration = Duration::from_secs(30);
/// Maximum time to wait for a disk that refuses writes. Long enough for another attempt.
const FAILING_MAX: Duration = Duration::from_secs(3);
