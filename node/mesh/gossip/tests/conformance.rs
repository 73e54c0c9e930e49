//! Compares the simulator's model of gossip (`sim/src/gossip.rs`) with this crate: how fast nodes notice that one is gone,
//! and how fast a fact spreads. Also checks the traffic of a large mesh. Datagrams travel in memory, some are lost, and
//! time is virtual, so the results do not depend on the load of the machine.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use logmesh_base::id::{Boot, NodeId};
use logmesh_base::pace::Pace;
use logmesh_gossip::{Gossip, Port, Secret, Settings, Snapshot};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn the_timing_of_gossip_matches_the_model() {
    println!("nodes, loss: event [50 % of nodes, 90 % of nodes, last node]: real / model");
    let mut off = Vec::new();
    for line in MODEL.lines().skip(1) {
        let row: Vec<u64> = line.split(',').map(|field| field.parse().unwrap()).collect();
        let [count, lost_per_mille, ref model @ ..] = row[..] else { panic!("{line:?} is not a row") };
        let (mut noticing, mut spreading) = (Times::default(), Times::default());
        // Only a small mesh learns the usual time between heartbeats.
        let is_small = Pace::of(count as usize).silence_intervals.is_none();
        let warm_up = if is_small { WARM_UP } else { PAUSE };
        let runs = if count < LARGE_NODES { RUNS } else { LARGE_RUNS };
        for seed in 0..runs {
            let mesh = start(count as u8, lost_per_mille as u32, seed).await;
            sleep(warm_up).await;
            for (fact, from) in (0..SPREADS).zip(mesh.iter().cycle()) {
                spreading.add(spread(&mesh, from, &fact.to_string()).await);
            }
            sleep(PAUSE).await;
            noticing.add(notice(mesh).await);
        }
        for (what, real, model) in [("noticed", noticing, &model[..3]), ("spread", spreading, &model[3..])] {
            let real = real.figures();
            println!("{count}, {lost_per_mille} ‰: {what} {real:?} / {model:?} ms");
            let is_off = |(real, model): (u64, &u64)| {
                real.abs_diff(*model) > (model * TOLERANCE_PER_CENT / 100).max(TOLERANCE_MS)
            };
            if real.into_iter().zip(model).any(is_off) {
                off.push(format!(
                    "{count} nodes, {lost_per_mille} ‰ lost: {what} after {real:?} ms, expected {model:?}"
                ));
            }
        }
    }
    assert_eq!(off, Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn a_node_among_a_hundred_sends_about_as_much_as_one_among_ten() {
    let mut rates = Vec::new();
    for count in [10, 100] {
        let mesh = start(count, 0, 0).await;
        sleep(2 * PAUSE).await;
        let sent = || mesh.iter().map(|gossip| gossip.counters().bytes_out).sum::<u64>();
        let before = sent();
        sleep(2 * PAUSE).await;
        rates.push((sent() - before) / u64::from(count) / (2 * PAUSE).as_secs());
    }
    assert!(2 * rates[1] < 3 * rates[0] && rates[1] < 8_000, "{rates:?} bytes per second");
}

/// Milliseconds until an event reached each node.
#[derive(Default)]
struct Times {
    each: Vec<u64>,
    last: Vec<u64>,
}

impl Times {
    fn add(&mut self, run: Vec<u64>) {
        self.last.extend(run.iter().max());
        self.each.extend(run);
    }

    /// Returns three durations in milliseconds: the median and the 90th percentile over all nodes of all runs, and the
    /// median over the slowest node of each run.
    fn figures(mut self) -> [u64; 3] {
        self.each.sort_unstable();
        self.last.sort_unstable();
        let (each, last) = (self.each, self.last);
        [each[each.len() / 2], each[each.len() * 9 / 10], last[last.len() / 2]]
    }
}

/// Returns how long it takes until each other node knows a new fact of the node `from`.
async fn spread(mesh: &[Gossip], from: &Gossip, fact: &str) -> Vec<u64> {
    // The last fact has arrived just after a round. A random pause removes this bias.
    sleep(Duration::from_millis(rand::random_range(0..500))).await;
    from.set_fact(fact, String::new()).unwrap();
    let others = mesh.iter().filter(|other| other.local_addr() != from.local_addr());
    let knows = |seen: &Snapshot| {
        seen.peers.iter().any(|peer| peer.address == from.local_addr() && peer.facts.contains_key(fact))
    };
    times(others, knows).await
}

/// Stops the last node and returns how long it takes until each other node considers it dead.
async fn notice(mut mesh: Vec<Gossip>) -> Vec<u64> {
    let gone = mesh.pop().unwrap().local_addr();
    times(mesh.iter(), |seen| seen.peers.iter().any(|peer| peer.address == gone && !peer.live)).await
}

async fn times(mesh: impl Iterator<Item = &Gossip>, holds: impl Fn(&Snapshot) -> bool) -> Vec<u64> {
    let begin = Instant::now();
    let mut nodes: Vec<_> = mesh.map(|gossip| (gossip.watch(), None)).collect();
    while nodes.iter().any(|(_, time)| time.is_none()) {
        assert!(begin.elapsed() < DEADLINE, "not finished after {DEADLINE:?}");
        sleep(POLL).await;
        for (watch, time) in &mut nodes {
            if time.is_none() && holds(&watch.borrow()) {
                *time = Some(begin.elapsed().as_millis() as u64);
            }
        }
    }
    nodes.into_iter().filter_map(|(_, time)| time).collect()
}

/// Starts nodes with the default settings that contact the first one. Waits until all consider each other live.
async fn start(count: u8, lost_per_mille: u32, seed: u64) -> Vec<Gossip> {
    let (inboxes, receivers): (Vec<_>, Vec<_>) = (0..count).map(|_| mpsc::channel(INBOX_DATAGRAMS)).unzip();
    let network = Arc::new(Network { inboxes, lost_per_mille, random: Mutex::new(StdRng::seed_from_u64(seed)) });
    let address = |number: u8| SocketAddr::from(([127, 0, 0, 1], FIRST_PORT + u16::from(number)));
    let mut mesh = Vec::new();
    for (number, inbox) in (0..count).zip(receivers) {
        let own = address(number);
        let defaults =
            Settings::new(NodeId::from_bytes([number; 32]), Boot::from_bytes([0; 16]), Secret::development());
        let phase = network.random.lock().random_range(0..1_000 / u64::from(count));
        sleep(Duration::from_millis(phase)).await;
        let port = Arc::new(LossyPort { own, inbox: inbox.into(), network: network.clone() });
        let gossip = Gossip::start_on(Settings { bind: own, advertise: own, ..defaults }, port, own).await.unwrap();
        gossip.set_contacts(vec![address(0)]);
        mesh.push(gossip);
    }
    times(mesh.iter(), |seen| seen.peers.iter().filter(|peer| peer.live).count() + 1 == mesh.len()).await;
    mesh
}

/// Transports datagrams in memory and loses some of them.
struct Network {
    inboxes: Vec<mpsc::Sender<(Vec<u8>, SocketAddr)>>,
    lost_per_mille: u32,
    random: Mutex<StdRng>,
}

struct LossyPort {
    own: SocketAddr,
    inbox: tokio::sync::Mutex<mpsc::Receiver<(Vec<u8>, SocketAddr)>>,
    network: Arc<Network>,
}

#[async_trait]
impl Port for LossyPort {
    async fn send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.try_send_to(datagram, to)
    }

    fn try_send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
        if self.network.random.lock().random_range(0..1000) >= self.network.lost_per_mille {
            let _ = self.network.inboxes[usize::from(to.port() - FIRST_PORT)].try_send((datagram.to_vec(), self.own));
        }
        Ok(datagram.len())
    }

    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let (datagram, from) = self.inbox.lock().await.recv().await.unwrap();
        buffer[..datagram.len()].copy_from_slice(&datagram);
        Ok((datagram.len(), from))
    }
}

const FIRST_PORT: u16 = 10_000;
const INBOX_DATAGRAMS: usize = 1_024;
/// Each row contains the number of nodes of a mesh, the lost datagrams per thousand, and six durations in milliseconds.
/// The first three are the times until 50 %, 90 % and all of the other nodes notice a missing node. The last three are
/// the times until 50 %, 90 % and all of them know a new fact.
const MODEL: &str = include_str!("../../../../sim/src/gossip/times.csv");
/// Maximum deviation from the model. With only `RUNS` runs, chance alone causes deviations of a few per cent.
const TOLERANCE_PER_CENT: u64 = 12;
/// Deviation in milliseconds that is always allowed, because a percentage is too strict for short times.
const TOLERANCE_MS: u64 = 100;
const RUNS: u64 = 20;
/// From this size on, a run takes seconds, and its many nodes make up for fewer runs.
const LARGE_NODES: u64 = 50;
const LARGE_RUNS: u64 = 6;
/// Number of facts that spread in each run.
const SPREADS: u8 = 5;
/// Time in which the failure detector learns the usual interval between heartbeats.
const WARM_UP: Duration = Duration::from_secs(30);
/// Pause after the start, and between the two measurements.
const PAUSE: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(5);
/// Deadline in virtual time.
const DEADLINE: Duration = Duration::from_secs(120);
