//! The addresses at which other nodes may run: seeds, addresses stored by the shell, and addresses learned from gossip.
//!
//! Chitchat forgets dead nodes and their addresses. After a long partition, the two sides would therefore never find
//! each other again. To prevent this, the node remembers all addresses and keeps contacting those without a live node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use logmesh_base::id::NodeId;
use parking_lot::Mutex;
use rand::Rng;
use rand::seq::IteratorRandom;
use tokio::net::lookup_host;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{debug, warn};

/// All addresses where a node may run.
#[derive(Default)]
pub(crate) struct Contacts {
    seeds: Vec<Seed>,
    kept: BTreeSet<SocketAddr>,
    /// The address of each node, and the value of `learned_count` when gossip last listed the node.
    learned: BTreeMap<NodeId, (SocketAddr, u64)>,
    learned_count: u64,
}

/// A configured seed and the result of its last lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seed {
    /// `host:port`, as configured.
    pub name: String,
    /// The addresses found by the last successful lookup. Empty before the first one.
    pub addresses: Vec<SocketAddr>,
    /// Why the last lookup failed, if it did.
    pub error: Option<String>,
}

impl Contacts {
    /// Replaces the seeds with `names`, which have not been looked up yet.
    pub(crate) fn set_seeds(&mut self, names: &[String]) {
        let seed = |name: &String| Seed { name: name.clone(), addresses: Vec::new(), error: None };
        self.seeds = names.iter().map(seed).collect();
    }

    /// Returns the seeds in the order in which they were configured.
    pub(crate) fn seeds(&self) -> &[Seed] {
        &self.seeds
    }

    /// Records the result of a lookup. If the lookup failed, the seed keeps its earlier addresses.
    fn on_lookup(&mut self, name: &str, found: io::Result<Vec<SocketAddr>>) {
        for seed in self.seeds.iter_mut().filter(|seed| seed.name == name) {
            match &found {
                Ok(found) => {
                    debug!(seed = name, addresses = ?found, "seed looked up");
                    seed.addresses.clone_from(found);
                    seed.error = None;
                }
                Err(error) => {
                    if seed.error.is_none() {
                        warn!(seed = name, %error, "seed lookup failed, retrying");
                    }
                    seed.error = Some(error.to_string());
                }
            }
        }
    }

    /// Replaces the addresses that the shell provided. Only the first [`CONTACTS_MAX`] are used.
    pub(crate) fn set_kept(&mut self, kept: Vec<SocketAddr>) {
        self.kept = kept.into_iter().take(CONTACTS_MAX).collect();
    }

    /// Remembers the address of `node`. Once [`CONTACTS_MAX`] nodes are known, forgets the one that was listed longest ago.
    pub(crate) fn learn(&mut self, node: NodeId, address: SocketAddr) {
        self.learned_count += 1;
        self.learned.insert(node, (address, self.learned_count));
        if self.learned.len() > CONTACTS_MAX {
            let oldest = self.learned.values().map(|(_, count)| *count).min();
            self.learned.retain(|_, (_, count)| Some(*count) != oldest);
        }
    }

    /// Forgets the address that was learned for `node`.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.learned.remove(&node);
    }

    /// Returns at most `count` random addresses that are not in `live`.
    pub(crate) fn draw(&self, count: usize, live: &BTreeSet<SocketAddr>, random: &mut impl Rng) -> Vec<SocketAddr> {
        let all: BTreeSet<SocketAddr> = self
            .seeds
            .iter()
            .flat_map(|seed| &seed.addresses)
            .chain(&self.kept)
            .chain(self.learned.values().map(|(address, _)| address))
            .copied()
            .collect();
        all.difference(live).copied().sample(random, count)
    }
}

/// Resolves the seeds in `contacts` every `interval`, until `stop` closes.
pub(crate) async fn look_up_seeds(interval: Duration, contacts: Arc<Mutex<Contacts>>, mut stop: watch::Receiver<()>) {
    let seeds: Vec<String> = contacts.lock().seeds.iter().map(|seed| seed.name.clone()).collect();
    let mut ticks = tokio::time::interval(interval);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            closed = stop.changed() => if closed.is_err() { return },
        }
        // The lookups run concurrently, so that a slow one does not delay the others.
        let mut lookups = JoinSet::new();
        for seed in seeds.clone() {
            lookups.spawn(look_up(seed));
        }
        while let Some(Ok((seed, found))) = lookups.join_next().await {
            contacts.lock().on_lookup(&seed, found);
        }
    }
}

async fn look_up(seed: String) -> (String, io::Result<Vec<SocketAddr>>) {
    let found = timeout(LOOKUP_TIMEOUT, lookup_host(&seed)).await.unwrap_or_else(|late| Err(late.into()));
    let found = found.map(|found| found.take(ADDRESSES_A_SEED_MAX).collect());
    (seed, found)
}

/// Maximum number of addresses from the shell, and also of addresses learned from gossip. A guess: chitchat supports
/// about 700 nodes.
pub(crate) const CONTACTS_MAX: usize = 1_024;
/// Maximum number of addresses per seed. A name may resolve to all nodes of a mesh, but it is enough to contact some of
/// them.
const ADDRESSES_A_SEED_MAX: usize = 64;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    #[test]
    fn all_addresses_without_a_live_node_are_eventually_returned() {
        let mut contacts = Contacts::default();
        contacts.set_seeds(&["one".to_owned(), "two".to_owned()]);
        contacts.on_lookup("one", Ok(vec![address(1)]));
        contacts.on_lookup("two", Ok(vec![address(2)]));
        contacts.on_lookup("two", Err(io::Error::other("no answer")));
        contacts.set_kept(vec![address(2), address(3)]);
        contacts.learn(NodeId::from_bytes([4; 32]), address(9));
        contacts.learn(NodeId::from_bytes([4; 32]), address(4));
        let mut random = StdRng::seed_from_u64(1);
        let drawn: BTreeSet<_> = (0..100).flat_map(|_| contacts.draw(1, &[address(1)].into(), &mut random)).collect();
        assert_eq!(drawn, [address(2), address(3), address(4)].into());
        assert_eq!(contacts.draw(9, &BTreeSet::new(), &mut random).len(), 4);
    }

    #[test]
    fn the_number_of_contacts_is_bounded() {
        let mut contacts = Contacts::default();
        contacts.set_kept((1..5_000).map(address).collect());
        for node in 0..5_000_u16 {
            let mut bytes = [0; 32];
            bytes[..2].copy_from_slice(&node.to_le_bytes());
            contacts.learn(NodeId::from_bytes(bytes), address(node));
        }
        assert_eq!((contacts.kept.len(), contacts.learned.len()), (CONTACTS_MAX, CONTACTS_MAX));
        assert!(contacts.learned.values().all(|(address, _)| address.port() > 3_900), "the latest are kept");
    }
}
