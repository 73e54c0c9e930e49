//! Tests the proof in the documentation of [`assign`] on a simplified model that ignores timing. Three nodes accept and
//! copy batches, stop, crash, lose data and are partitioned at random, with queries in between.

use proptest::collection::vec;
use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};
use proptest::test_runner::TestCaseError;

use super::*;
use crate::id::Boot;
use crate::member::MemberRow;
use crate::placement;

const NODES: u8 = 3;
const COPIES: u8 = 2;
const RANGE: TimeRange = TimeRange { start: Timestamp::MIN, end: Timestamp::MAX };

fn id(number: u8) -> NodeId {
    NodeId::from_bytes([number; 32])
}

fn number(node: NodeId) -> u8 {
    node.as_bytes()[0]
}

fn boot(number: u8) -> Boot {
    Boot::from_bytes([number; 16])
}

type Held = BTreeMap<SegmentId, SeqSet>;

/// The disk of a node.
#[derive(Clone, Debug)]
struct Disk {
    row: MemberRow,
    table: MemberTable,
    held: Held,
    damaged: Held,
}

#[derive(Clone, Debug)]
struct Node {
    disk: Disk,
    boot: Boot,
    up: bool,
    established: bool,
    side: bool,
}

#[derive(Clone, Debug)]
struct World {
    nodes: BTreeMap<u8, Node>,
    starts: u8,
    acknowledged: Held,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Accept(u8),
    Copy(u8, u8),
    Exchange(u8, u8),
    ExchangeAll,
    StopClean(u8, u8),
    Crash(u8),
    Start(u8),
    Wipe(u8),
    Rot(u8, u8),
    Drop(u8),
    Forget(u8, u8),
    Side(u8, bool),
}

impl World {
    fn new() -> Self {
        let row = |number| MemberRow::joining(id(number), 1, boot(0), String::new(), 1);
        let mut table = MemberTable::new();
        table.merge((0..NODES).map(row));
        let node = |number| {
            let disk = Disk { row: row(number), table: table.clone(), held: Held::new(), damaged: Held::new() };
            (number, Node { disk, boot: boot(0), up: true, established: true, side: true })
        };
        Self { nodes: (0..NODES).map(node).collect(), starts: 0, acknowledged: Held::new() }
    }

    fn node(&mut self, number: u8) -> &mut Node {
        self.nodes.get_mut(&number).unwrap()
    }

    fn meets(&self, a: u8, b: u8) -> bool {
        let (a_node, b_node) = (&self.nodes[&a], &self.nodes[&b]);
        a != b && a_node.up && b_node.up && a_node.side == b_node.side
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Accept(at) => self.accept(at),
            Step::Copy(from, to) if self.meets(from, to) => self.copy(from, to),
            Step::Exchange(a, b) if self.meets(a, b) => self.exchange(a, b),
            Step::ExchangeAll => self.exchange_all(),
            Step::StopClean(at, witness) if self.meets(at, witness) => self.stop_clean(at, witness),
            Step::Crash(at) => self.node(at).up = false,
            Step::Start(at) if !self.nodes[&at].up => self.start(at),
            Step::Wipe(at) if !self.nodes[&at].up => {
                let row = MemberRow::joining(id(at), 1, boot(self.starts + 1), String::new(), 1);
                self.node(at).disk = Disk { row, table: MemberTable::new(), held: Held::new(), damaged: Held::new() };
                self.start(at);
                // Without its disk, the node does not know whether it had stopped cleanly, so it is not established
                // (see `assign`).
                self.node(at).established = false;
            }
            Step::Rot(at, which) => self.rot(at, which),
            Step::Drop(at) if self.nodes[&at].up => self.drop_surplus(at),
            Step::Forget(at, whom) if self.nodes[&at].up && !self.nodes[&whom].up => self.forget(at, whom),
            Step::Side(at, side) => self.node(at).side = side,
            Step::Copy(..)
            | Step::Exchange(..)
            | Step::StopClean(..)
            | Step::Start(_)
            | Step::Wipe(_)
            | Step::Drop(_)
            | Step::Forget(..) => {}
        }
    }

    fn accept(&mut self, at: u8) {
        let node = self.node(at);
        if !node.up || !node.established {
            return;
        }
        let segment = SegmentId { window: Window(0), journal: JournalId { node: id(at), boot: node.boot }, part: 0 };
        let held = node.disk.held.entry(segment).or_default();
        // A damaged batch keeps its number.
        let seq = held.end().max(node.disk.damaged.get(&segment).map_or(0, SeqSet::end));
        held.insert(seq);
        self.acknowledged.entry(segment).or_default().insert(seq);
    }

    fn copy(&mut self, from: u8, to: u8) {
        let source = self.nodes[&from].disk.held.clone();
        let disk = &mut self.node(to).disk;
        for (segment, seqs) in source {
            let held = disk.held.entry(segment).or_default();
            *held = held.union(&seqs);
            if let Some(damaged) = disk.damaged.get_mut(&segment) {
                *damaged = damaged.difference(&seqs);
            }
        }
    }

    /// Exchanges the member tables of two nodes. A node that was marked as departed corrects its row at once.
    fn exchange(&mut self, a: u8, b: u8) {
        for (from, to) in [(a, b), (b, a), (a, b)] {
            let rows: Vec<_> = self.nodes[&from].disk.table.rows().cloned().collect();
            let node = self.node(to);
            node.disk.table.merge(rows);
            node.disk.table.uphold(&mut node.disk.row, node.boot);
            node.disk.table.merge([node.disk.row.clone()]);
        }
        let established = self.nodes[&a].established || self.nodes[&b].established;
        self.node(a).established = established;
        self.node(b).established = established;
    }

    /// All nodes that can reach each other exchange tables until these are equal.
    fn exchange_all(&mut self) {
        for (a, b) in [(0, 1), (1, 2), (0, 2), (0, 1), (1, 2)] {
            if self.meets(a, b) {
                self.exchange(a, b);
            }
        }
    }

    fn stop_clean(&mut self, at: u8, witness: u8) {
        self.exchange(at, witness);
        self.copy(at, witness);
        let node = self.node(at);
        if node.disk.damaged.values().any(|damaged| !damaged.is_empty()) {
            return;
        }
        node.disk.row.mark = Some(node.disk.table.stop_mark());
        node.disk.table.uphold(&mut node.disk.row, node.boot);
        node.disk.table.merge([node.disk.row.clone()]);
        self.exchange(at, witness);
        self.node(at).up = false;
    }

    fn start(&mut self, at: u8) {
        self.starts += 1;
        let boot = boot(self.starts);
        let node = self.node(at);
        node.boot = boot;
        node.up = true;
        // A node that restarts after a clean stop must not acknowledge records (see `assign`). Further starts do not
        // change this; another node must have its new row first.
        node.established &= node.disk.row.mark.is_none();
        node.disk.row.mark = None;
        node.disk.row.incarnation += 1;
        node.disk.table.uphold(&mut node.disk.row, boot);
        node.disk.table.merge([node.disk.row.clone()]);
    }

    /// Node `at` marks `whom` as departed, and so gives up all batches that only `whom` has. If `whom` returns, it
    /// counts as new.
    fn forget(&mut self, at: u8, whom: u8) {
        self.node(at).disk.table.depart(id(whom));
        self.node(whom).established = false;
        let due = self.due(at);
        for (segment, held) in &self.nodes[&whom].disk.held {
            let given_up = due.get(segment).map_or_else(|| held.clone(), |due| held.difference(due));
            if let Some(acknowledged) = self.acknowledged.get_mut(segment) {
                *acknowledged = acknowledged.difference(&given_up);
            }
        }
    }

    fn rot(&mut self, at: u8, which: u8) {
        let disk = &mut self.node(at).disk;
        let batches: Vec<_> =
            disk.held.iter().flat_map(|(segment, held)| held.iter().map(|seq| (*segment, seq))).collect();
        let Some((segment, seq)) = batches.get(usize::from(which) % batches.len().max(1)) else { return };
        disk.held.get_mut(segment).unwrap().remove(*seq);
        disk.damaged.entry(*segment).or_default().insert(*seq);
    }

    fn drop_surplus(&mut self, at: u8) {
        let placed = self.nodes[&at].disk.table.placed();
        let surplus = |segment: &SegmentId, held: &SeqSet| {
            let holders = placement::holders(segment, &placed, COPIES);
            let shows = |holder: &NodeId| {
                let theirs = self.nodes[&number(*holder)].disk.held.get(segment);
                self.meets(at, number(*holder)) && theirs.is_some_and(|theirs| theirs.is_superset(held))
            };
            segment.origin() != id(at) && !holders.is_empty() && holders.iter().all(shows)
        };
        let dropped: Vec<_> = self.nodes[&at]
            .disk
            .held
            .iter()
            .filter(|(segment, held)| surplus(segment, held))
            .map(|(segment, _)| *segment)
            .collect();
        dropped.iter().for_each(|segment| _ = self.node(at).disk.held.remove(segment));
    }

    /// Returns the standings for the coordinator `at`. Nodes whose bits are set in `silent` do not answer.
    fn standings(&self, at: u8, silent: u8) -> BTreeMap<NodeId, Standing> {
        let standing = |(number, node): (&u8, &Node)| {
            let counts = node.disk.held.keys().filter(|segment| segment.origin() == id(*number));
            let heads =
                Heads { at: Some(Timestamp::from_nanos(0)), counts: counts.map(|segment| (*segment, 1)).collect() };
            let standing =
                match (*number == at || self.meets(at, *number), silent & (1 << number) != 0 && *number != at) {
                    (true, false) => Standing::Answered(node.answer(id(*number))),
                    (true, true) => Standing::Silent(heads),
                    (false, _) => Standing::Away { since: None, heads },
                };
            (id(*number), standing)
        };
        self.nodes.iter().map(standing).collect()
    }

    /// Performs the assigned scans. Panics if a batch is read twice.
    fn scan(&self, assignment: &Assignment) -> Held {
        let mut read = Held::new();
        let mut take = |segment: &SegmentId, seqs: SeqSet| {
            let all = read.entry(*segment).or_default();
            assert!(all.intersection(&seqs).is_empty(), "read twice: {segment} {seqs:?} of {all:?}");
            *all = all.union(&seqs);
        };
        let none = SeqSet::new();
        for (node, own) in &assignment.own {
            let held = self.nodes[&number(*node)].disk.held.iter();
            for (segment, held) in held.filter(|(of, _)| of.origin() == *node && own.since.covers(of.journal.boot)) {
                take(segment, held.difference(own.except.get(segment).unwrap_or(&none)));
            }
        }
        for (node, scans) in &assignment.scans {
            for (segment, seqs) in scans {
                let held = self.nodes[&number(*node)].disk.held.get(segment).unwrap_or(&none);
                assert!(held.is_superset(seqs), "{node:?} has {held:?}, not {seqs:?} of {segment}");
                take(segment, seqs.clone());
            }
        }
        read
    }

    /// Returns the batches that a complete answer of `at` must contain: those that were acknowledged and are intact on
    /// a node that `at` has not given up.
    fn due(&self, at: u8) -> Held {
        let table = &self.nodes[&at].disk.table;
        let given_up = |number: u8| table.row(id(number)).is_some_and(|row| !row.state.is_member());
        let mut due = Held::new();
        for (_, node) in self.nodes.iter().filter(|(number, _)| !given_up(**number)) {
            for (segment, held) in &node.disk.held {
                let acknowledged = self.acknowledged.get(segment).map(|all| all.intersection(held)).unwrap_or_default();
                let all = due.entry(*segment).or_default();
                *all = all.union(&acknowledged);
            }
        }
        due
    }
}

impl Node {
    fn answer(&self, me: NodeId) -> SurveyAnswer {
        let own = |segment: &SegmentId| segment.origin() == me && self.disk.row.vouches_for(segment.journal.boot);
        let row = |(segment, held): (&SegmentId, &SeqSet)| SurveyRow {
            segment: *segment,
            held: held.clone(),
            root: Digest::default(),
        };
        let rows = self.disk.held.iter().filter(|(segment, _)| !own(segment)).map(row).collect();
        SurveyAnswer { members: self.disk.table.digest(), rows, damaged: self.disk.damaged.clone(), register: None }
    }
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let node = || 0..NODES;
    let common = prop_oneof![
        2 => node().prop_map(Step::Accept),
        2 => (node(), node()).prop_map(|(a, b)| Step::Copy(a, b)),
        1 => (node(), node()).prop_map(|(a, b)| Step::Exchange(a, b)),
        4 => Just(Step::ExchangeAll),
        2 => node().prop_map(Step::Start),
        3 => (node(), node()).prop_map(|(a, b)| Step::StopClean(a, b)),
    ];
    let rare = prop_oneof![
        node().prop_map(Step::Crash),
        node().prop_map(Step::Wipe),
        (node(), any::<u8>()).prop_map(|(at, which)| Step::Rot(at, which)),
        node().prop_map(Step::Drop),
        (node(), node()).prop_map(|(at, whom)| Step::Forget(at, whom)),
        (node(), any::<bool>()).prop_map(|(at, side)| Step::Side(at, side)),
    ];
    vec(prop_oneof![3 => common, 1 => rare], 0..70)
}

/// Queries node `at`, and checks the answer if it claims to be complete.
fn query(world: &World, at: u8, silent: u8) -> Result<(), TestCaseError> {
    let standings = world.standings(at, silent);
    let table = &world.nodes[&at].disk.table;
    let assignment = assign(&Known {
        table,
        shed: &BTreeMap::new(),
        is_gathered: false,
        earlier: &Sources::default(),
        standings: &standings,
        lost_copies: table.lost_copies(COPIES),
        copies: COPIES,
        range: RANGE,
    });
    let read = world.scan(&assignment);
    prop_assert_eq!(assignment.completeness.complete, assignment.completeness.warnings().is_empty());
    if !assignment.completeness.complete {
        return Ok(());
    }
    for (segment, due) in world.due(at) {
        let read = read.get(&segment).cloned().unwrap_or_default();
        prop_assert!(read.is_superset(&due), "of {} {:?} is due, {:?} was read", segment, due, read);
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(CASES))]

    #[test]
    fn complete_answers_contain_all_batches_and_none_twice(steps in steps(), silent in 0u8..8) {
        let mut world = World::new();
        for (step, now) in steps.iter().zip(0..) {
            world.step(*step);
            let coordinators = world.nodes.iter().filter(|(_, node)| node.up).map(|(at, _)| *at);
            for at in coordinators {
                query(&world, at, if now % 8 == 0 { silent } else { 0 })?;
            }
        }
    }
}

/// Number of random histories. They take about two seconds. If the model breaks any requirement of the proof, the test
/// fails within the first fifth of them.
const CASES: u32 = 5_000;
