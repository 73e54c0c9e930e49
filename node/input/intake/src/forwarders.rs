//! The forwarders of a mesh, as a member knows them. A forwarder is a client that is not trusted: it can lie about its own
//! future, within its limits. Reports never travel in gossip; `shell/forwarders.rs` exchanges them.

pub mod classes;
pub mod cluster;
pub mod deposits;
pub mod key;
pub mod roster;
pub mod rules;
pub mod terms;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::available_parallelism;

use logmesh_api::forwarding::Contact;
use logmesh_protocol::forwarding::{Confirmations, Fate, Inquiry, Receipts};
use logmesh_protocol::id::NodeId;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::mesh::Mesh;
use logmesh_runtime::policies::Policies;
use logmesh_settings::config::Config;
use logmesh_store::{Commit, Store};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use self::cluster::Cluster;
use self::key::Keys;
use self::roster::Roster;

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
    deposits: deposits::Deposits,
    keys: Mutex<Arc<Keys>>,
    pub receipts: Arc<Mutex<Receipts>>,
    pub confirmations: Mutex<Confirmations>,
    /// The clock of `confirmations`.
    pub clock: Clock,
    /// Held while `confirmations` is saved.
    saving: tokio::sync::Mutex<()>,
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
            deposits: deposits::Deposits::default(),
            keys: Mutex::default(),
            receipts: Arc::default(),
            confirmations: Mutex::default(),
            clock: Clock::start(),
            saving: tokio::sync::Mutex::default(),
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

    /// Reads the receipts and the confirmations of earlier runs. Without them, forwarders send some batches again.
    pub fn read_receipts(&self, store: &Store) {
        let saved = store.setting(RECEIPTS_KEY).ok().flatten().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        *self.receipts.lock() = Receipts::new(self.run.clone(), saved.unwrap_or_default());
        let saved =
            store.setting(CONFIRMATIONS_KEY).ok().flatten().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        *self.confirmations.lock() = Confirmations::begin(saved.unwrap_or_default(), Clock::timestamp());
    }

    /// Saves the confirmations if they have changed. Returns whether all earlier changes are durable. Must not be cancelled.
    pub async fn save_confirmations(&self, store: &Store) -> bool {
        let (_saving, (reply, saved)) = (self.saving.lock().await, oneshot::channel());
        if !std::mem::take(&mut self.confirmations.lock().must_save) {
            return true;
        }
        let changes =
            vec![(CONFIRMATIONS_KEY.to_owned(), serde_json::to_vec(&*self.confirmations.lock()).unwrap_or_default())];
        store.commit_with(Commit::Append(Vec::new()), changes.into(), Box::new(|done| _ = reply.send(done.is_ok())));
        let is_saved = saved.await == Ok(true);
        self.confirmations.lock().must_save |= !is_saved;
        is_saved
    }

    /// Saves the receipts, so that they outlive this run.
    pub async fn save_receipts(&self, store: &Store) {
        let (reply, saved) = oneshot::channel();
        {
            // The lock keeps the writes in order.
            let receipts = self.receipts.lock();
            let changes = vec![(RECEIPTS_KEY.to_owned(), serde_json::to_vec(&receipts.list()).unwrap_or_default())];
            store.commit_with(Commit::Append(Vec::new()), changes.into(), Box::new(|_| _ = reply.send(())));
        }
        _ = saved.await;
    }

    /// Returns the latest receipt of this run whose records are on a second member, and the fates of `inquiries`.
    pub async fn judge(&self, mesh: &Mesh, inquiries: Vec<Inquiry>) -> (u64, Vec<Fate>) {
        let receipts = self.receipts.clone();
        let judged = mesh.ask(move |replica, now| {
            let mut receipts = receipts.lock();
            (receipts.settle(replica), receipts.judge(replica, now.instant, &inquiries))
        });
        judged.await.unwrap_or_default()
    }
}

/// The key of the receipts in the store.
const RECEIPTS_KEY: &str = "receipts";
const CONFIRMATIONS_KEY: &str = "confirmations";
