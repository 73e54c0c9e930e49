//! Opens the mesh port: streams to members over TCP, and gossip over UDP.

use std::net::SocketAddr;
use std::sync::Arc;

use logmesh_gossip::{Gossip, PROOF_FACT, Settings as GossipSettings};
use logmesh_net::{Identity, Incoming, Net, Settings as NetSettings};
use logmesh_protocol::id::Boot;
use logmesh_protocol::level::Levels;
use logmesh_query::FOLLOWERS_MAX;
use logmesh_runtime::announce;
use logmesh_settings::config::Config;

use super::secrets::Secrets;
use super::{RunError, original};

/// The open mesh port.
pub(super) struct Network {
    pub(super) address: SocketAddr,
    pub(super) net: Arc<Net>,
    pub(super) incoming: Incoming,
    pub(super) gossip: Arc<Gossip>,
}

impl Network {
    pub(super) async fn start(
        config: &Config,
        identity: Identity,
        boot: Boot,
        secrets: &Secrets,
    ) -> Result<Self, RunError> {
        let node = identity.node();
        let net_settings = NetSettings {
            requests_max: REQUESTS_MAX,
            requests_per_peer_max: REQUESTS_PER_PEER_MAX,
            ..NetSettings::new(config.own.mesh)
        };
        let (net, incoming) = Net::start(identity, net_settings).await?;
        // With port 0, gossip uses the free port that the operating system chose for TCP.
        let bind = SocketAddr::new(config.own.mesh.ip(), net.local_addr().port());
        let advertise = config.own.advertise.unwrap_or(bind);
        let former = secrets.saved.former_secrets();
        let gossip = Gossip::start(GossipSettings {
            bind,
            advertise,
            seeds: config.own.seeds.clone(),
            secrets: secrets.present.clone(),
            former_secrets: former.clone(),
            gossip_interval: config.own.gossip_interval,
            ..GossipSettings::new(node, boot, secrets.present[0].clone())
        })
        .await?;
        // A former secret can still be the present one of a peer.
        let proofs = Vec::from_iter(secrets.present.iter().chain(&former).map(|secret| secret.proof(node)));
        gossip.set_fact(PROOF_FACT, proofs.join(" ")).expect("the first facts are below all limits");
        original::note_address(&config.own.data, node, advertise);
        Ok(Self { address: bind, net: Arc::new(net), incoming, gossip: Arc::new(gossip) })
    }

    /// Gossips the first facts about this node.
    pub(super) fn state_facts(&self, config: &Config, http: SocketAddr, levels: Levels) {
        let flags = levels.facts_for_previous_release().iter().map(|(key, value)| (*key, (*value).to_owned()));
        let facts = [
            (announce::LEVELS, levels.to_string()),
            (announce::NAME, config.own.name.clone()),
            ("version", env!("CARGO_PKG_VERSION").to_owned()),
            ("http", http.to_string()),
        ];
        for (key, value) in flags.chain(facts) {
            if let Err(error) = self.gossip.set_fact(key, value) {
                tracing::warn!(key, %error, "fact not gossiped");
            }
        }
    }
}

/// Maximum concurrent requests from peers: queries, and live tails, which receive new records from this node.
const REQUESTS_MAX: usize = 256 + FOLLOWERS_MAX;
/// Maximum requests of a single peer in progress, including the streams that it keeps for further ones.
const REQUESTS_PER_PEER_MAX: usize = 64 + TAILS_OF_ONE_MAX;
/// Maximum live tails of one peer. Exceeds the default of `query.tails_max`, because a peer may have raised it.
const TAILS_OF_ONE_MAX: usize = 128;
