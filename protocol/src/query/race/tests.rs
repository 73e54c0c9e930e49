//! Races in a mesh of four nodes. Node 1 has written four segments, and nodes 2 and 3 have copies.

use super::*;
use crate::id::{Boot, JournalId};
use crate::member::{MemberRow, MemberTable};
use crate::merkle::Digest;
use crate::query::{Moves, Peers, Sources, Step, SurveyRow};
use crate::segment::{SegmentId, Window};
use crate::seq_set::SeqSet;
use crate::time::{TimeRange, Timestamp};

struct Mesh {
    speeds: Speeds,
    now: Instant,
    /// The batches of each segment that nodes 2 and 3 have. Node 1 has ten.
    copied: [u32; 2],
    divides_windows: bool,
    sources: Sources,
    last: BTreeMap<NodeId, Split>,
}

/// How fast a node is, and for how many milliseconds it needs a core.
type Load = (f64, f64);

const HEALTHY: Load = (1.0, 400.0);
const STARVED: Load = (0.05, 400.0);
const JOURNAL: JournalId = JournalId { node: id(1), boot: Boot::from_bytes([5; 16]) };

const fn id(number: u8) -> NodeId {
    NodeId::from_bytes([number; 32])
}

fn table() -> MemberTable {
    let mut table = MemberTable::new();
    table.merge((1..=4).map(|number| MemberRow::joining(id(number), 1, Boot::from_bytes([0; 16]), String::new(), 1)));
    table
}

impl Mesh {
    fn new() -> Self {
        let (now, sources, last) = Default::default();
        Self { speeds: Speeds::new(5), now, copied: [10; 2], divides_windows: true, sources, last }
    }

    fn answer(&self, node: NodeId, except: &[NodeId]) -> SurveyAnswer {
        let count = [10, self.copied[0], self.copied[1], 0][usize::from(node.as_bytes()[0]) - 1];
        let row = |part| SurveyRow {
            segment: SegmentId { window: Window(3), journal: JOURNAL, part },
            held: SeqSet::from_range(0..count),
            root: Digest::default(),
        };
        let rows = (0..4).filter(|_| count > 0 && !except.contains(&id(1))).map(row).collect();
        let mut answer = SurveyAnswer { members: table().digest(), rows, ..SurveyAnswer::default() };
        if !except.contains(&node) {
            answer.name_journal(JournalId { node, ..JOURNAL });
        }
        answer
    }

    /// Runs a query in which node 1 has the load `first`, and the others `others`. Returns the number of batches that nodes 1
    /// to 3 have read in parts, and the number of scans that were begun.
    fn run(&mut self, first: Load, others: Load) -> ([u64; 3], usize) {
        let range = TimeRange { start: Timestamp::MIN, end: Timestamp::MAX };
        let (mut query, _) = Query::new(range, 3, Peers::all_up(table()));
        query.prefer(self.sources.clone());
        let moves = Moves { allows_new: true, divides_windows: self.divides_windows };
        let Step::Survey { nodes, except } = query.relieve(moves, &mut self.speeds, self.now) else { panic!() };
        nodes.into_iter().for_each(|node| query.on_survey(node, Vec::new(), self.answer(node, &except)));
        let Step::Scan(orders) = query.next_step() else { panic!("one survey is enough") };
        let (mut race, mut scans) = (Race::new(&mut query, orders, self.now), Vec::new());
        while !race.is_done() {
            for action in race.take_actions() {
                match action {
                    Action::Scan(node, _) => scans.push(if node == id(1) { first } else { others }),
                    Action::Cancel(_) => {}
                    Action::Survey { nodes, except } => nodes.into_iter().for_each(|node| {
                        race.on_survey(
                            &mut query,
                            (node, Some(self.answer(node, &except))),
                            &mut self.speeds,
                            self.now,
                        );
                    }),
                }
            }
            self.now = self.now + Race::TICK;
            for (number, (speed, left)) in scans.iter_mut().enumerate().filter(|(_, (_, left))| *left > 0.0) {
                let effort = Effort { worked: Race::TICK.mul_f64(*speed), passed: Race::TICK };
                race.on_progress(number, effort, &mut self.speeds, self.now);
                *left -= *speed * Race::TICK.as_millis() as f64;
                if *left <= 0.0 {
                    race.on_ended(number, true, &mut self.speeds, self.now);
                }
            }
            race.tick(&query, &mut self.speeds, self.now);
        }
        race.finish(&mut query);
        self.last = query.splits().clone();
        let part = |node| self.last.get(&id(1)).and_then(|split| split.get(&id(node)));
        ([1, 2, 3].map(|node| part(node).into_iter().flatten().map(|(_, seqs)| seqs.len()).sum()), scans.len())
    }
}

#[test]
fn a_late_scan_moves_and_its_node_rests_until_it_recovers() {
    let mut mesh = Mesh::new();
    assert_eq!(mesh.run(STARVED, HEALTHY), ([0, 20, 20], 6));
    assert_eq!(mesh.run(STARVED, HEALTHY), ([0, 20, 20], 5));
    mesh.now = mesh.now + Duration::from_secs(16);
    assert_eq!(mesh.run(HEALTHY, HEALTHY), ([0; 3], 4));
}

#[test]
fn nothing_moves_because_of_more_data_or_if_all_are_busy() {
    for (first, others) in [((1.0, 4000.0), HEALTHY), (STARVED, STARVED), ((0.05, 4000.0), STARVED)] {
        assert_eq!(Mesh::new().run(first, others), ([0; 3], 4));
    }
}

#[test]
fn only_batches_without_a_copy_stay() {
    let mut mesh = Mesh { copied: [9, 7], ..Mesh::new() };
    mesh.run(STARVED, HEALTHY);
    assert_eq!(mesh.run(STARVED, HEALTHY).0, [4, 36, 0]);
}

#[test]
fn a_window_moves_whole_or_not_at_all_if_it_must_not_be_divided() {
    let mut mesh = Mesh { copied: [9, 10], divides_windows: false, ..Mesh::new() };
    assert_eq!(mesh.run(STARVED, HEALTHY).0, [0, 0, 40]);
    mesh.copied = [9, 9];
    assert_eq!(mesh.run(STARVED, HEALTHY).0, [40, 0, 0]);
}

#[test]
fn later_scans_of_a_query_keep_its_parts() {
    let mut mesh = Mesh { copied: [10, 9], ..Mesh::new() };
    assert_eq!(mesh.run(STARVED, HEALTHY).0, [0, 40, 0]);
    mesh.sources.add(TimeRange { start: Timestamp::MIN, end: Timestamp::MAX }, BTreeMap::new(), &mesh.last, false);
    (mesh.copied, mesh.now) = ([10, 10], mesh.now + Duration::from_secs(60));
    assert_eq!(mesh.run(HEALTHY, HEALTHY).0, [0, 40, 0]);
}

#[test]
fn extra_scans_end_when_the_budget_is_spent() {
    let mut mesh = Mesh::new();
    let begun = [(); 3].map(|()| {
        mesh.now = mesh.now + Duration::from_secs(60);
        mesh.run((0.6, 20_000.0), (1.0, 10_000.0)).1
    });
    assert_eq!(begun, [6, 4, 4]);
}
