//! The forwarders of a mesh, as a member knows them. A forwarder is a client that is not trusted: it can lie about its own
//! future, within its limits. Reports never travel in gossip; `shell/forwarders.rs` exchanges them.

pub mod cluster;
pub mod key;
pub mod roster;
pub mod row;
pub mod rules;
pub mod terms;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::available_parallelism;

use logmesh_api::forwarding::Contact;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::Replica;
use logmesh_runtime::config::Config;
use logmesh_runtime::mesh::Mesh;
use logmesh_runtime::policies::Policies;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use self::cluster::Cluster;
use self::key::Keys;
use self::roster::Roster;
use crate::checkpoint::Checkpoint;

/// The state that requests and jobs share.
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Forwarders {
    /// Identifies this start of the member.
    pub run: String,
    pub roster: Mutex<Roster>,
    /// Whether the roster has the rows of another member, or there is none to ask.
    pub is_current: AtomicBool,
    /// How forwarders reach the members, this one included.
    pub contacts: Mutex<BTreeMap<NodeId, Contact>>,
    /// Counts the changes of `contacts`.
    pub contacts_version: AtomicU64,
    /// Limits the large requests that are decoded at a time, so that backlogs leave cores for queries.
    pub decoders: Arc<Semaphore>,
    pub cluster: Option<Cluster>,
    keys: Mutex<Arc<Keys>>,
    receipts: AtomicU64,
    settled: tokio::sync::Mutex<Checkpoint<u64>>,
}

impl Forwarders {
    /// Begins without any forwarder.
    pub fn new(config: &Config) -> Self {
        Self {
            run: format!("{:016x}", rand::random::<u64>()),
            roster: Mutex::default(),
            is_current: AtomicBool::new(false),
            contacts: Mutex::default(),
            contacts_version: AtomicU64::new(0),
            decoders: Arc::new(Semaphore::new(available_parallelism().map_or(1, |cores| cores.get().div_ceil(2)))),
            cluster: Cluster::of(config),
            keys: Mutex::default(),
            receipts: AtomicU64::new(0),
            settled: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the enrolment keys. Reads them again only after a change of the policies.
    pub fn keys(&self, policies: &Policies) -> Arc<Keys> {
        let (mut cached, table) = (self.keys.lock(), policies.table());
        if !Arc::ptr_eq(&cached.table, &table) {
            let mut keys = Keys::read(table);
            keys.by_id.extend(self.cluster.iter().map(|cluster| (cluster.key.terms.id.clone(), cluster.key.clone())));
            *cached = Arc::new(keys);
        }
        cached.clone()
    }

    /// Returns a receipt for all that this member has stored so far.
    pub fn issue_receipt(&self) -> u64 {
        self.receipts.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Returns the latest receipt whose records are on a second member, too.
    pub async fn settled(&self, mesh: &Mesh) -> u64 {
        let mut checkpoint = self.settled.lock().await;
        let latest = self.receipts.load(Ordering::SeqCst);
        let uncopied = mesh.ask(|replica: &Replica, _| replica.uncopied()).await;
        uncopied.and_then(|uncopied| checkpoint.advance(latest, uncopied)).unwrap_or(0)
    }
}

/// The gossip fact of a member that exchanges the rows of forwarders.
pub const FACT: &str = "forwarders";
