//! The task that owns chitchat. It publishes facts, runs the rounds, takes snapshots, and restarts chitchat after a
//! failure.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use chitchat::{
    Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, Deserializable, FailureDetectorConfig, Heartbeat, NodeState,
    spawn_chitchat,
};
use logmesh_base::id::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::error;

use crate::duplicate::Duplicates;
use crate::former::{PROOF_FACT, has_secret};
use crate::gossip::Shared;
use crate::message::CLUSTER;
use crate::port::Port;
use crate::rounds::Rounds;
use crate::settings::Settings;
use crate::snapshot::{Snapshot, Snapshots};
use crate::socket::EncryptedTransport;

/// The state of the task that owns chitchat.
pub(crate) struct ChitchatTask {
    settings: Settings,
    shared: Arc<Shared>,
    transport: EncryptedTransport,
    publish: watch::Sender<Arc<Snapshot>>,
    snapshots: Snapshots,
    duplicates: Duplicates,
    handle: ChitchatHandle,
    rounds: Rounds,
    starts: u64,
}

impl ChitchatTask {
    pub(crate) async fn start(
        settings: Settings,
        shared: Arc<Shared>,
        udp: Arc<dyn Port>,
        publish: watch::Sender<Arc<Snapshot>>,
    ) -> anyhow::Result<Self> {
        let facts = shared.facts.lock().take_all();
        let config = chitchat_config(&settings, 0);
        let (secrets, counts) = (settings.secrets.clone(), shared.counts.clone());
        let own = config.chitchat_id.clone();
        let (former_secrets, admitted) = (settings.former_secrets.clone(), shared.admitted.clone());
        let transport =
            EncryptedTransport { udp, exchanges: Arc::default(), secrets, former_secrets, admitted, counts, own };
        let handle = spawn_chitchat(config, facts, &transport).await?;
        let snapshots = Snapshots::new(settings.gossip_interval * SILENT_INTERVALS);
        let duplicates = Duplicates::new(settings.gossip_interval);
        let rounds = Rounds::new(&settings);
        Ok(Self { settings, shared, transport, publish, snapshots, duplicates, handle, rounds, starts: 0 })
    }

    /// Runs until `stop` closes.
    pub(crate) async fn run(mut self, mut stop: watch::Receiver<()>) {
        let mut next_round = Instant::now();
        let mut failure = Box::pin(self.handle.termination_watcher());
        loop {
            tokio::select! {
                closed = stop.changed() => if closed.is_err() { break },
                _ = &mut failure => {
                    sleep(self.settings.gossip_interval).await;
                    self.restart().await;
                    failure = Box::pin(self.handle.termination_watcher());
                }
                () = self.shared.facts_changed.notified() => self.publish_facts().await,
                () = sleep_until(next_round) => {
                    self.run_round().await;
                    // Rounds that a busy host has missed are skipped.
                    let pause = self.rounds.pause();
                    next_round = (next_round + pause).max(Instant::now() + pause / 2);
                }
            }
        }
        let _ = self.handle.shutdown().await;
    }

    /// Restarts chitchat, which panics on some invalid messages. A faulty peer must not stop this node's gossip. The
    /// new instance gets a higher generation, because peers would ignore its facts under the old one.
    async fn restart(&mut self) {
        self.starts += 1;
        self.shared.counts.restarts.add(1);
        error!(starts = self.starts, "chitchat panicked on a message, restarting it");
        let facts = self.shared.facts.lock().take_all();
        let config = chitchat_config(&self.settings, self.starts);
        self.transport.own = config.chitchat_id.clone();
        match spawn_chitchat(config, facts, &self.transport).await {
            Ok(handle) => self.handle = handle,
            // The loop retries, because the old handle still reports that chitchat has stopped.
            Err(reason) => error!(%reason, "cannot restart chitchat"),
        }
    }

    async fn publish_facts(&mut self) {
        let changed = self.shared.facts.lock().take_changed();
        let chitchat = self.handle.chitchat();
        let mut chitchat = chitchat.lock().await;
        let own = chitchat.self_node_state();
        for (key, value) in changed {
            match value {
                Some(value) => own.set(key, value),
                // Chitchat does not know the key if the fact was set and removed since the last call.
                None if own.contains_key(&key) => own.delete(&key),
                None => {}
            }
        }
    }

    async fn run_round(&mut self) {
        let chitchat = self.handle.chitchat();
        let mut chitchat = chitchat.lock().await;
        let now = Instant::now();
        if self.transport.exchanges.lock().own_heartbeat > u64::from(chitchat.self_node_state().heartbeat()) {
            self.shared.is_rewound.store(true, Ordering::Relaxed);
        }
        beat(&mut chitchat);
        self.rounds.begin(&chitchat, &mut self.transport.exchanges.lock().detectors, now);
        let duplicate = self.duplicates.refresh(&chitchat, now.into_std());
        let (Settings { node: own, secrets, former_secrets, .. }, admitted) = (&self.settings, &self.shared.admitted);
        let is_shown = |node: NodeId, state: &NodeState| {
            let is_trusted = || admitted.lock().has_member(node) || has_secret(secrets, node, state.get(PROOF_FACT));
            node != *own && (former_secrets.is_empty() || is_trusted())
        };
        let snapshot = self.snapshots.refresh(&chitchat, self.rounds.runs(), is_shown, now);
        drop(chitchat);
        self.shared.duplicate.send_if_modified(|known| std::mem::replace(known, duplicate) != duplicate);
        if let Some(snapshot) = snapshot {
            let mut contacts = self.shared.contacts.lock();
            snapshot.peers.iter().for_each(|peer| contacts.learn(peer.node, peer.address));
            drop(contacts);
            self.publish.send_replace(Arc::new(snapshot));
        }
        let calls = self.rounds.calls(&self.shared.contacts.lock(), now);
        let waiting = &mut self.transport.exchanges.lock().calls;
        waiting.drain(..waiting.len().saturating_sub(CALLS_WAITING_MAX));
        for call in calls {
            waiting.push_back(call);
            let _ = self.handle.gossip(call);
        }
    }
}

/// Increments the heartbeat of this node. Chitchat does so for each message that it receives.
fn beat(chitchat: &mut Chitchat) {
    let own = chitchat.self_node_state();
    let next = (u64::from(own.heartbeat()) + 1).to_le_bytes();
    own.try_set_heartbeat(Heartbeat::deserialize(&mut &next[..]).expect("a heartbeat has eight bytes"));
}

/// Returns chitchat's configuration. `starts` is how often chitchat has been restarted since the node started.
pub(crate) fn chitchat_config(settings: &Settings, starts: u64) -> ChitchatConfig {
    let (time, _) = settings.boot.as_bytes().split_first_chunk::<8>().expect("a boot has 16 bytes");
    // Each instance of chitchat needs a higher generation than the one before. The generation is therefore the start
    // time of the node in nanoseconds, plus the number of restarts of chitchat.
    let generation = u64::from_be_bytes(*time).saturating_add(starts);
    ChitchatConfig {
        chitchat_id: ChitchatId::new(settings.node.to_string(), generation, settings.advertise),
        cluster_id: CLUSTER.to_owned(),
        // Chitchat's own rounds only forget old nodes and facts. The socket drops their calls.
        gossip_interval: (settings.dead_node_grace / TIDYINGS_IN_GRACE).max(settings.gossip_interval),
        listen_addr: settings.bind,
        // Empty, because chitchat would not start before it has resolved all seeds. `ChitchatTask` contacts them
        // instead.
        seed_nodes: Vec::new(),
        failure_detector_config: FailureDetectorConfig {
            phi_threshold: settings.phi_threshold,
            max_interval: settings.gossip_interval * 2 * SILENT_INTERVALS,
            initial_interval: settings.gossip_interval,
            dead_node_grace_period: settings.dead_node_grace,
            ..FailureDetectorConfig::default()
        },
        marked_for_deletion_grace_period: settings.tombstone_grace,
        catchup_callback: None,
        // Otherwise, chitchat copies the facts of all nodes after each change, for a watch that this crate does not use.
        extra_liveness_predicate: Some(Box::new(|_| false)),
    }
}

/// Number of gossip intervals without a sign of life after which a run of a node counts as silent: 5 s at 250 ms each.
/// If the latest run is silent, the snapshot shows an earlier run that still responds.
const SILENT_INTERVALS: u32 = 20;
/// Number of chitchat's own rounds in the grace period of a dead node: one every 5 s.
const TIDYINGS_IN_GRACE: u32 = 120;
/// Maximum calls of earlier rounds that wait for chitchat. Older ones are dropped.
const CALLS_WAITING_MAX: usize = 16;
