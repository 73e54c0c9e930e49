//! Checks that failures and facts spread as fast in the model as in chitchat, and that deferring heartbeats does not
//! change the results.

use logmesh_protocol::replica::DiskState;
use logmesh_protocol::segment::Window;
use rand::SeedableRng;

use super::*;

/// Reference times for the model and for chitchat (see `node/mesh/gossip/tests/conformance.rs`). Columns: number of nodes;
/// lost datagrams per thousand; milliseconds until half of the nodes, 90 % and all of them notice a failure;
/// milliseconds until as many nodes know a new fact.
const TIMES: &str = include_str!("times.csv");

#[test]
fn the_model_has_the_reference_times() {
    let mut lines: Vec<String> = TIMES.lines().take(1).map(str::to_owned).collect();
    for (count, lost_per_mille) in [(3, 0), (5, 0), (10, 200), (20, 200), (50, 0)] {
        let (mut noticing, mut spreading) = (Times::default(), Times::default());
        for seed in 0..RUNS {
            let mut mesh = Mesh::new(count, lost_per_mille, seed);
            mesh.run_for(WARM_UP);
            mesh.gossip.announce(
                0,
                Boot::from_bytes([1; 16]),
                Announcement { disk: DiskState::Full, ..Announcement::default() },
                mesh.millis * 1_000_000,
            );
            let version = mesh.gossip.states[0].versions[0];
            spreading.add(mesh.times(1..count, |state| state.reported[0] == version));
            mesh.run_for(2_000);
            let last = count - 1;
            mesh.gossip.stop(last);
            noticing.add(mesh.times(0..last, |state| !state.detectors[usize::from(last)].is_live));
        }
        let figures = [noticing.figures(), spreading.figures()].concat();
        let figures: Vec<String> = figures.iter().map(u64::to_string).collect();
        lines.push(format!("{count},{lost_per_mille},{}", figures.join(",")));
    }
    assert_eq!(lines, TIMES.lines().collect::<Vec<_>>(), "if the model was changed on purpose, update times.csv");
}

#[test]
fn deferred_heartbeats_are_replayed() {
    // The heartbeats overflow during this test.
    let noticing = |can_defer: bool| {
        let mut mesh = Mesh::new(12, 0, 1);
        mesh.gossip.announcements.iter_mut().for_each(|node| node.heartbeat = i16::MAX - 1_000);
        mesh.gossip.defer_not_before = if can_defer { 0 } else { i32::MAX };
        mesh.run_for(3 * WARM_UP);
        assert_eq!(mesh.gossip.deferred.is_some(), can_defer);
        assert!(mesh.gossip.announcements.iter().all(|node| node.heartbeat < 1_000), "they have run over");
        mesh.gossip.stop(11);
        mesh.times(0..11, |state| !state.detectors[11].is_live)
    };
    assert_eq!(noticing(true), noticing(false));
}

#[test]
fn removed_heartbeats_are_extrapolated() {
    let noticed = |can_defer: bool| {
        let mut noticing = Times::default();
        for seed in 0..4 {
            let mut mesh = Mesh::new(60, 0, seed);
            mesh.gossip.defer_not_before = if can_defer { 0 } else { i32::MAX };
            mesh.run_for(15 * WARM_UP);
            assert_eq!(mesh.gossip.deferred.as_ref().is_some_and(DeferredHeartbeats::has_dropped), can_defer);
            mesh.gossip.stop(59);
            noticing.add(mesh.times(0..59, |state| !state.detectors[59].is_live));
        }
        noticing.figures()
    };
    for (with, without) in noticed(true).into_iter().zip(noticed(false)) {
        assert!(with.abs_diff(without) * 50 <= without, "{with} ms instead of {without} ms");
    }
}

#[test]
fn a_hundred_nodes_notice_a_failure_in_time_and_raise_no_false_alarm_despite_losses() {
    let mut mesh = Mesh::new(100, 200, 1);
    mesh.run_for(WARM_UP);
    for _ in 0..2_400 {
        mesh.run_for(250);
        assert!(mesh.gossip.states.iter().all(|state| state.live.len() == 99));
    }
    mesh.gossip.stop(99);
    let slowest = mesh.times(0..99, |state| !state.detectors[99].is_live).into_iter().max();
    assert!(slowest < Some(13_000), "{slowest:?} ms");
}

#[test]
fn compaction_keeps_all_announcements_in_use() {
    let boot = Boot::from_bytes([1; 16]);
    let mut mesh = Mesh::new(3, 0, 1);
    let heads = |number: u32| Announcement { heads: [((Window(0), 0), number)].into(), ..Announcement::default() };
    // Node 0 announces, node 1 receives every version, and node 2 stays at version 100.
    for number in 1..=5_000 {
        mesh.gossip.announce(0, boot, heads(number), 0);
        let version = mesh.gossip.states[0].versions[0];
        mesh.gossip.states[1].versions[0] = version;
        if number == 100 {
            mesh.gossip.states[2].versions[0] = version;
        }
        let heads_of = |state: usize| &mesh.gossip.announcements[0].of(mesh.gossip.states[state].versions[0]).1.heads;
        assert_eq!((heads_of(0), heads_of(1)), (&heads(number).heads, &heads(number).heads));
        assert!(number < 100 || heads_of(2) == &heads(100).heads);
        let news = mesh.gossip.news(1, 0);
        assert_eq!(news.iter().map(|(_, peer)| &peer.said.heads).collect::<Vec<_>>(), [&heads(number).heads]);
        assert!(mesh.gossip.news(1, 0).is_empty());
    }
    assert!(mesh.gossip.states[0].versions[0] < 1_000);
}

/// Times until each node was reached, in milliseconds.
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

    /// Returns the times until half of the nodes and 90 % of them were reached, and the median time until the last node
    /// was reached.
    fn figures(mut self) -> [u64; 3] {
        self.each.sort_unstable();
        self.last.sort_unstable();
        let (each, last) = (self.each, self.last);
        [each[each.len() / 2], each[each.len() * 9 / 10], last[last.len() / 2]]
    }
}

struct Mesh {
    gossip: Gossip,
    rng: ChaCha8Rng,
    lost_per_mille: u32,
    millis: u64,
    phases: Vec<u64>,
}

impl Mesh {
    fn new(count: u16, lost_per_mille: u32, seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut gossip = Gossip::default();
        (0..count).for_each(|slot| gossip.add(slot == 0));
        (0..count).for_each(|slot| gossip.start(slot, Boot::from_bytes([1; 16]), true, 0));
        let phases = (0..count).map(|_| rng.random_range(0..250)).collect();
        Self { gossip, rng, lost_per_mille, millis: 1_000, phases }
    }

    fn run_for(&mut self, millis: u64) {
        (0..millis).for_each(|_| self.step());
    }

    /// Runs the mesh until `holds` is true for the state of each given node. Returns the time that each node took.
    fn times(&mut self, slots: std::ops::Range<u16>, holds: impl Fn(&GossipState) -> bool) -> Vec<u64> {
        let mut times = vec![None; slots.len()];
        let begin = self.millis;
        while times.contains(&None) {
            self.step();
            for (slot, time) in slots.clone().zip(&mut times) {
                if time.is_none() && holds(&self.gossip.states[usize::from(slot)]) {
                    *time = Some(self.millis - begin);
                }
            }
        }
        times.into_iter().flatten().collect()
    }

    fn step(&mut self) {
        self.millis += 1;
        for slot in 0..self.phases.len() as u16 {
            if self.gossip.states[usize::from(slot)].is_up && self.millis % 250 == self.phases[usize::from(slot)] {
                self.tick(slot);
            }
        }
    }

    fn tick(&mut self, slot: u16) {
        let now = self.millis * 1_000_000;
        let calls = self.gossip.tick(slot, now, &mut self.rng);
        self.gossip.news(slot, now);
        for called in calls {
            let mut arrived = 0;
            while arrived < 3 && self.rng.random_range(0..1000) >= self.lost_per_mille {
                arrived += 1;
            }
            self.gossip.perform(Gossip::exchange(slot, called, arrived), now);
        }
    }
}

const RUNS: u64 = 100;
/// Time in which the failure detectors learn the usual interval, in milliseconds.
const WARM_UP: u64 = 30_000;
