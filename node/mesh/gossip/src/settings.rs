//! Settings of gossip.

use std::net::SocketAddr;
use std::time::Duration;

use logmesh_base::id::{Boot, NodeId};

use crate::secret::Secret;

/// Settings of one node's [`Gossip`](crate::Gossip).
#[derive(Clone, Debug)]
pub struct Settings {
    /// The id of this node.
    pub node: NodeId,
    /// Identifies the current run of this node. It contains the start time, which must be later than in earlier runs,
    /// because peers prefer the latest run.
    pub boot: Boot,
    /// The address of the UDP socket. Port 0 selects any free port.
    pub bind: SocketAddr,
    /// The address at which peers reach this node. Port 0 stands for the port of the socket.
    pub advertise: SocketAddr,
    /// Nodes to contact, as `host:port`. Names are resolved every `seed_lookup_interval`. There can be at most
    /// [`Settings::SEEDS_MAX`] seeds.
    pub seeds: Vec<String>,
    /// The mesh secrets. This node accepts all of them. It encrypts with the secret that the recipient uses, or with
    /// every secret if the recipient's secret is unknown.
    pub secrets: Vec<Secret>,
    /// Secrets that count only for the members of [`Gossip::admit`](crate::Gossip::admit). With any, snapshots have only these
    /// members, and the nodes whose [`PROOF_FACT`](crate::PROOF_FACT) shows one of `secrets`.
    pub former_secrets: Vec<Secret>,
    /// Interval between rounds of gossip in a small mesh. All other times of gossip are multiples of it.
    pub gossip_interval: Duration,
    /// Suspicion level of the phi-accrual failure detector above which a node of a small mesh counts as dead.
    pub phi_threshold: f64,
    /// Time after which gossip forgets a dead node. This node still tries to contact the dead node's address.
    pub dead_node_grace: Duration,
    /// Time after which the tombstone of a removed fact is dropped.
    pub tombstone_grace: Duration,
    /// Interval between lookups of the seeds' names.
    pub seed_lookup_interval: Duration,
}

impl Settings {
    /// Maximum number of seeds.
    pub const SEEDS_MAX: usize = 64;

    /// Returns the defaults for `node`: it listens on the loopback interface and has no seeds.
    pub fn new(node: NodeId, boot: Boot, secret: Secret) -> Self {
        let bind = SocketAddr::from(([127, 0, 0, 1], 7946));
        Self {
            node,
            boot,
            bind,
            advertise: bind,
            seeds: Vec::new(),
            secrets: vec![secret],
            former_secrets: Vec::new(),
            // With this interval, peers notice a killed node after about one second. With chitchat's default interval
            // of one second, they would need 4 to 7 s.
            gossip_interval: Duration::from_millis(250),
            // A guess: twice chitchat's default. At this gossip interval, the default tolerates only one second of
            // silence, but a slow fsync on a busy machine can silence a node for longer.
            phi_threshold: 16.0,
            // A guess. Each restart of a node adds 93 bytes to all digests for half of this time, and chitchat fails at
            // about 700 such entries. With chitchat's default of 24 hours, a node that keeps crashing could exceed this
            // limit.
            dead_node_grace: Duration::from_secs(600),
            // The value that chitchat's tests use. Most partitions are shorter.
            tombstone_grace: Duration::from_secs(900),
            // Half of chitchat's 60 s, so that a restarted pod is found sooner at its new address.
            seed_lookup_interval: Duration::from_secs(30),
        }
    }
}
