//! The crate's public API: start, publish facts, watch the other nodes, stop.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use logmesh_base::id::NodeId;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::net::UdpSocket;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use crate::abridge::ABRIDGED_KEY;
use crate::chitchat_task::ChitchatTask;
use crate::contacts::{Contacts, Seed, look_up_seeds};
use crate::counters::{Counters, Counts};
use crate::duplicate::Duplicate;
use crate::facts::{FactError, Facts};
use crate::former::{Admitted, PROOF_FACT, has_secret};
use crate::port::Port;
use crate::secret::Secret;
use crate::settings::Settings;
use crate::snapshot::{BOOT_KEY, Peer, Snapshot};

/// A handle to the gossip of this node. Gossip ends soon after the handle is dropped. [`Gossip::stop`] waits for the
/// end.
pub struct Gossip {
    shared: Arc<Shared>,
    snapshots: watch::Receiver<Arc<Snapshot>>,
    local: SocketAddr,
    advertise: SocketAddr,
    secrets: Vec<Secret>,
    stop: watch::Sender<()>,
    tasks: Vec<JoinHandle<()>>,
}

/// The state shared by [`Gossip`] and the task that owns chitchat. No lock is held across an `.await`.
pub(crate) struct Shared {
    pub(crate) facts: Mutex<Facts>,
    pub(crate) facts_changed: Notify,
    pub(crate) contacts: Arc<Mutex<Contacts>>,
    pub(crate) admitted: Arc<Mutex<Admitted>>,
    pub(crate) counts: Arc<Counts>,
    pub(crate) duplicate: watch::Sender<Option<Duplicate>>,
    pub(crate) is_rewound: AtomicBool,
}

impl Gossip {
    /// Binds the UDP port and starts to gossip.
    pub async fn start(settings: Settings) -> Result<Gossip, StartError> {
        if settings.secrets.is_empty() {
            return Err(StartError::NoSecret);
        }
        if settings.seeds.len() > Settings::SEEDS_MAX {
            return Err(StartError::TooManySeeds { seeds: settings.seeds.len() });
        }
        if settings.advertise.ip().is_unspecified() {
            return Err(StartError::Unreachable { advertise: settings.advertise });
        }
        let bind = settings.bind;
        let udp = UdpSocket::bind(bind).await.map_err(|source| StartError::Bind { bind, source })?;
        let local = udp.local_addr().map_err(|source| StartError::Bind { bind, source })?;
        Self::start_on(settings, Arc::new(udp), local).await
    }

    /// Starts to gossip on a port that is bound to `local`. Does not check the settings.
    pub async fn start_on(mut settings: Settings, udp: Arc<dyn Port>, local: SocketAddr) -> Result<Gossip, StartError> {
        if settings.advertise.port() == 0 {
            settings.advertise.set_port(local.port());
        }
        let shared = Arc::new(Shared {
            facts: Mutex::new(Facts::new(settings.tombstone_grace)),
            facts_changed: Notify::new(),
            contacts: Arc::default(),
            admitted: Arc::default(),
            counts: Arc::default(),
            duplicate: watch::Sender::default(),
            is_rewound: AtomicBool::new(false),
        });
        for (key, value) in [(ABRIDGED_KEY, String::new()), (BOOT_KEY, settings.boot.to_string())] {
            shared.facts.lock().set_reserved(key, value, Instant::now()).expect("the first facts are below all limits");
        }
        let (stop, stopped) = watch::channel(());
        let (publish, snapshots) = watch::channel(Arc::default());
        shared.contacts.lock().set_seeds(&settings.seeds);
        let lookups = look_up_seeds(settings.seed_lookup_interval, shared.contacts.clone(), stopped.clone());
        let (advertise, secrets) = (settings.advertise, settings.secrets.clone());
        let chitchat_task =
            ChitchatTask::start(settings, shared.clone(), udp, publish).await.map_err(StartError::Chitchat)?;
        let tasks = vec![tokio::spawn(lookups), tokio::spawn(chitchat_task.run(stopped))];
        Ok(Gossip { shared, snapshots, local, advertise, secrets, stop, tasks })
    }

    /// Publishes the fact `key` = `value` of this node to the whole mesh. Does nothing if the value is unchanged.
    pub fn set_fact(&self, key: &str, value: String) -> Result<(), FactError> {
        self.shared.facts.lock().set(key, value, Instant::now())?;
        self.notify_changes();
        Ok(())
    }

    /// Removes the fact `key` of this node, if it exists.
    pub fn remove_fact(&self, key: &str) {
        self.shared.facts.lock().remove(key, Instant::now());
        self.notify_changes();
    }

    fn notify_changes(&self) {
        if self.shared.facts.lock().has_changed() {
            self.shared.facts_changed.notify_one();
        }
    }

    /// Replaces the addresses that this node contacts in addition to the seeds. Only the first 1,024 are used.
    pub fn set_contacts(&self, contacts: Vec<SocketAddr>) {
        self.shared.contacts.lock().set_kept(contacts);
    }

    /// Stops calling `node` once gossip no longer lists it. For nodes that call the others themselves if they return.
    pub fn forget_contact(&self, node: NodeId) {
        self.shared.contacts.lock().forget(node);
    }

    /// Replaces the `members` that may use a former secret, and the `addresses` at which one of them has proved its key in
    /// a check that began at `asked`. The caller must repeat the check while it needs an address.
    pub fn admit(&self, members: BTreeSet<NodeId>, addresses: &[SocketAddr], asked: Instant) {
        self.shared.admitted.lock().set(members, addresses, asked);
    }

    /// Returns the peers whose [`PROOF_FACT`] shows a present secret of this node.
    pub fn peers_with_secret(&self) -> BTreeSet<NodeId> {
        let proves =
            |peer: &&Peer| has_secret(&self.secrets, peer.node, peer.facts.get(PROOF_FACT).map(String::as_str));
        self.snapshots.borrow().peers.iter().filter(proves).map(|peer| peer.node).collect()
    }

    /// Returns a watch of the state of all other nodes. It notifies of every change.
    pub fn watch(&self) -> watch::Receiver<Arc<Snapshot>> {
        self.snapshots.clone()
    }

    /// Returns a watch that reports whether another process runs with this node's identity.
    pub fn watch_duplicate(&self) -> watch::Receiver<Option<Duplicate>> {
        self.shared.duplicate.subscribe()
    }

    /// Tells whether a peer knows a heartbeat that this process has not reached, so that it runs on an old copy of its memory.
    pub fn is_rewound(&self) -> bool {
        self.shared.is_rewound.load(Ordering::Relaxed)
    }

    /// Returns the seeds, except those whose addresses all belong to this node.
    pub fn other_seeds(&self) -> Vec<Seed> {
        let seeds = self.shared.contacts.lock().seeds().to_vec();
        let is_own = |seed: &Seed| !seed.addresses.is_empty() && seed.addresses.iter().all(|at| self.is_own(*at));
        seeds.into_iter().filter(|seed| !is_own(seed)).collect()
    }

    /// Returns the addresses that recently sent gossip with an unknown secret, most recent first.
    pub fn undecryptable_sources(&self) -> Vec<SocketAddr> {
        self.shared.counts.undecryptable.lock().recent(Instant::now())
    }

    fn is_own(&self, address: SocketAddr) -> bool {
        let is_local = |ip: IpAddr| {
            // Only addresses of this host can be bound.
            ip == self.local.ip() || self.local.ip().is_unspecified() && std::net::UdpSocket::bind((ip, 0)).is_ok()
        };
        address == self.advertise || address.port() == self.local.port() && is_local(address.ip())
    }

    /// Returns the counters since the start.
    pub fn counters(&self) -> Counters {
        self.shared.counts.read()
    }

    /// Returns the address of the socket.
    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// Stops gossip and waits until the port is free. Peers are not told, but notice the missing heartbeats.
    pub async fn stop(self) {
        drop(self.stop);
        for task in self.tasks {
            let _ = task.await;
        }
    }
}

/// Why gossip could not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// The port is in use, or the address does not belong to this host.
    #[error(
        "cannot listen on {bind}/UDP for gossip ({source}); if another logmesh runs here, stop it or give this one \
         another port with --mesh"
    )]
    Bind {
        /// The address.
        bind: SocketAddr,
        /// The operating system's reason.
        source: io::Error,
    },
    /// The advertised address is unspecified (such as 0.0.0.0), so peers could not reach it.
    #[error("peers cannot reach {advertise}; advertise one of this host's addresses")]
    Unreachable {
        /// The address.
        advertise: SocketAddr,
    },
    /// There is no secret. Gossip never runs unencrypted.
    #[error("no mesh secret; create one with `logmesh keygen` and copy it to every node")]
    NoSecret,
    /// More seeds than [`Settings::SEEDS_MAX`].
    #[error("{seeds} seeds exceed the limit of {}; a few nodes that are usually up are enough", Settings::SEEDS_MAX)]
    TooManySeeds {
        /// The number of seeds.
        seeds: usize,
    },
    /// Chitchat could not start.
    #[error("cannot start gossip: {0}")]
    Chitchat(anyhow::Error),
}
