//! Tests of query plans in small meshes: which nodes scan which batches, and which warnings the answer has.

use super::*;
use crate::id::Boot;
use crate::member::{MemberRow, MemberState};

const HOUR: i64 = 3_600_000_000_000;
const RANGE: TimeRange = TimeRange { start: Timestamp::from_nanos(0), end: Timestamp::from_nanos(HOUR) };

fn id(number: u8) -> NodeId {
    NodeId::from_bytes([number; 32])
}

fn segment(origin: u8, window: u32) -> SegmentId {
    let journal = JournalId { node: id(origin), boot: Boot::from_bytes([5; 16]) };
    SegmentId { window: Window(window), journal, part: 0 }
}

fn seqs(from: u32, to: u32) -> SeqSet {
    SeqSet::from_range(from..to)
}

fn row(number: u8) -> MemberRow {
    MemberRow::joining(id(number), 1, Boot::from_bytes([0; 16]), String::new(), 1)
}

/// A mesh of three nodes. All answer, unless a method changes that.
struct Story {
    table: MemberTable,
    standings: BTreeMap<NodeId, Standing>,
    /// The digest of lost copies ([`MemberTable::lost_copies`]) when the heads were received.
    lost_copies: [u8; 16],
    earlier: Sources,
}

impl Story {
    fn new() -> Self {
        let mut table = MemberTable::new();
        table.merge((0..3).map(row));
        let answer = SurveyAnswer { members: table.digest(), ..SurveyAnswer::default() };
        let lost_copies = table.lost_copies(3);
        Self {
            table,
            standings: (0..3).map(|number| (id(number), Standing::Answered(answer.clone()))).collect(),
            lost_copies,
            earlier: Sources::default(),
        }
    }

    fn answer(&mut self, number: u8) -> &mut SurveyAnswer {
        let Some(Standing::Answered(answer)) = self.standings.get_mut(&id(number)) else { panic!("{number} is away") };
        answer
    }

    fn holds(mut self, number: u8, segment: SegmentId, held: SeqSet, root: u8) -> Self {
        let root = Digest::from_bytes([root; 32]);
        self.answer(number).rows.push(SurveyRow { segment, held, root });
        self
    }

    fn damaged(mut self, number: u8, segment: SegmentId, seqs: SeqSet) -> Self {
        self.answer(number).damaged.insert(segment, seqs);
        self
    }

    /// Marks a node as away since 01:00. At 00:30, it announced that the segment has `count` batches.
    fn away(mut self, number: u8, segment: SegmentId, count: u32) -> Self {
        let heads = Heads { at: Some(Timestamp::from_nanos(HOUR / 2)), counts: [(segment, count)].into() };
        self.standings.insert(id(number), Standing::Away { since: Some(Timestamp::from_nanos(HOUR)), heads });
        self
    }

    fn rows(mut self, rows: impl IntoIterator<Item = MemberRow>) -> Self {
        self.table.merge(rows);
        let digest = self.table.digest();
        for standing in self.standings.values_mut() {
            if let Standing::Answered(answer) = standing {
                answer.members = digest;
            }
        }
        self
    }

    fn known(&self) -> Known<'_> {
        static NONE: crate::placement::Shed = BTreeMap::new();
        Known {
            table: &self.table,
            shed: &NONE,
            is_gathered: false,
            earlier: &self.earlier,
            standings: &self.standings,
            lost_copies: self.lost_copies,
            copies: 3,
            range: RANGE,
        }
    }

    fn assign(&self) -> Assignment {
        assign(&self.known())
    }

    #[track_caller]
    fn says(&self, sentences: &[&str]) {
        let short =
            |text: String| (0..4).fold(text, |text, number| text.replace(&id(number).short(), &number.to_string()));
        let said: Vec<_> = self.assign().completeness.warnings().into_iter().map(short).collect();
        assert_eq!(said, sentences);
        assert_eq!(self.assign().completeness.complete, sentences.is_empty());
    }
}

#[test]
fn later_scans_of_a_query_read_the_same_holder_or_notice_the_move() {
    let mut earlier = Sources::default();
    let mut scan = |held: [u32; 2]| {
        let story = Story { earlier: earlier.clone(), ..Story::new() }.away(0, segment(0, 0), 0);
        let story = story.holds(1, segment(0, 0), seqs(0, held[0]), 1).holds(2, segment(0, 0), seqs(0, held[1]), 2);
        let scans = story.assign().scans;
        let order = |(node, assigned)| (node, crate::query::ScanOrder { own: None, assigned });
        earlier.add(RANGE, scans.clone().into_iter().map(order).collect(), &BTreeMap::new(), false);
        ([1, 2].map(|node| scans.get(&id(node)).map_or(0, |parts| parts[0].1.len())), earlier.has_moved())
    };
    assert_eq!(scan([5, 4]), ([5, 0], false));
    assert_eq!(scan([5, 7]), ([5, 2], false), "the holder that is ahead reads only what is new");
    assert_eq!(scan([7, 7]), ([7, 0], false), "batches that are newer than the query may move");
    assert_eq!(scan([0, 7]), ([0, 7], true));
}

#[test]
fn live_origins_scan_their_own_segments() {
    let story = Story::new().holds(1, segment(0, 0), seqs(0, 9), 1);
    story.says(&[]);
    assert_eq!(story.assign().own.len(), 3);
    assert!(story.assign().scans.is_empty());
}

#[test]
fn one_holder_scans_for_an_origin_that_is_away() {
    let story = Story::new().away(0, segment(0, 0), 9).holds(1, segment(0, 0), seqs(0, 9), 1).holds(
        2,
        segment(0, 0),
        seqs(0, 8),
        2,
    );
    story.says(&[
        "node 0 has been away since 1970-01-01T01:00:00Z; records that it acknowledged until 1970-01-01T00:30:00Z are \
         included",
    ]);
    assert_eq!(story.assign().scans, [(id(1), vec![(segment(0, 0), seqs(0, 9))])].into());
    assert!(!story.assign().own.contains_key(&id(0)));
}

#[test]
fn several_holders_scan_a_segment_and_missing_batches_are_counted() {
    let story = Story::new().away(0, segment(0, 0), 12).holds(1, segment(0, 0), seqs(0, 6), 1).holds(
        2,
        segment(0, 0),
        seqs(3, 10),
        2,
    );
    story.says(&["node 0 has been away since 1970-01-01T01:00:00Z; at least 2 batches are missing"]);
    let scans = [(id(1), vec![(segment(0, 0), seqs(0, 3))]), (id(2), vec![(segment(0, 0), seqs(3, 10))])];
    assert_eq!(story.assign().scans, scans.into());
}

#[test]
fn answers_are_complete_without_a_cleanly_stopped_node() {
    let losses = MemberTable::new().losses();
    let clean = MemberRow { mark: Some(losses.into()), ..row(0) };
    let story = Story::new().away(0, segment(0, 0), 9).holds(1, segment(0, 0), seqs(0, 9), 1).rows([clean]);
    story.says(&[]);
    // Gossip may still consider the stopped node up, so the coordinator asks it and gets no answer.
    let mut story = story;
    let standing = story.standings.insert(id(0), Standing::Silent(Heads::default()));
    story.says(&[]);
    story.standings.extend(standing.map(|standing| (id(0), standing)));
    // A departed member may have held the only copies of the stopped node's batches.
    let departed = MemberRow { state: crate::member::MemberState::Departed, ..row(2) };
    story.rows([departed]).says(&["node 0 has been away since 1970-01-01T01:00:00Z"]);
}

#[test]
fn warnings_name_silent_nodes_unlisted_nodes_and_different_member_tables() {
    let mut silent = Story::new();
    silent.standings.insert(id(1), Standing::Silent(Heads::default()));
    silent.says(&["node 1 did not answer in time"]);
    silent.standings.remove(&id(1));
    silent.says(&["node 1 is away"]);
    let mut unlisted = Story::new();
    unlisted.standings.insert(id(3), Standing::Silent(Heads::default()));
    unlisted.says(&["node 3 did not answer in time"]);
    let mut other = Story::new();
    other.answer(2).members = [9; 16];
    other.says(&["node 2 knows different members; query again in a moment"]);
}

#[test]
fn nothing_is_known_to_be_included_if_all_holders_may_be_away() {
    let story = Story::new().away(0, segment(0, 0), 0).away(1, segment(1, 0), 0).away(2, segment(2, 0), 0);
    assert!(story.assign().completeness.missing.iter().all(|missing| missing.included_until.is_none()));
}

/// A survey may report a departure that the coordinator did not know of when it read the heads. (Simulator seed
/// 70002910.)
#[test]
fn a_departure_reported_by_a_survey_invalidates_the_heads() {
    let until = |story: &Story| story.assign().completeness.missing[0].included_until;
    let story = Story::new().rows([row(3)]).away(0, segment(0, 0), 0);
    assert!(until(&story).is_some());
    let departed = MemberRow { state: MemberState::Departed, ..row(3) };
    assert_eq!(until(&story.rows([departed])), None);
}

#[test]
fn other_holders_scan_the_damaged_batches_of_a_live_origin() {
    let story = Story::new().damaged(0, segment(0, 0), seqs(2, 4));
    story.says(&["no intact copy was found of some batches from node 0; at least 2 batches are missing"]);
    let story = story.holds(1, segment(0, 0), seqs(0, 9), 1);
    story.says(&[]);
    assert_eq!(story.assign().scans, [(id(1), vec![(segment(0, 0), seqs(2, 4))])].into());
    assert_eq!(story.assign().own[&id(0)].except, [(segment(0, 0), seqs(2, 4))].into());
}

#[test]
fn other_holders_scan_what_an_origin_lacks_of_any_of_its_journals() {
    let (earlier, journal) = (segment(0, 0), JournalId { node: id(0), boot: Boot::from_bytes([9; 16]) });
    let (mut story, segments) = (Story::new(), [earlier, SegmentId { journal, ..earlier }]);
    for segment in segments {
        story = story.holds(0, segment, seqs(0, 4), 1).holds(1, segment, seqs(0, 9), 2);
    }
    story.answer(0).name_journal(journal);
    story.says(&[]);
    let lacking = segments.map(|segment| (segment, seqs(4, 9)));
    assert_eq!(story.assign().scans, [(id(1), lacking.to_vec())].into());
    assert_eq!(story.assign().own[&id(0)].except, lacking.into());
}

#[test]
fn unreadable_batches_after_the_last_one_of_a_present_journal_are_missing_only_if_it_has_lost_some() {
    let mut story = Story::new().holds(0, segment(0, 0), seqs(0, 4), 1).damaged(1, segment(0, 0), seqs(2, 9));
    story.answer(0).name_journal(segment(0, 0).journal);
    story.says(&[]);
    let story = story.damaged(0, segment(0, 0), SeqSet::new());
    story.says(&["no intact copy was found of some batches from node 0; at least 5 batches are missing"]);
}

#[test]
fn batches_that_an_origin_lacks_and_no_holder_can_read_are_missing() {
    let mut story = Story::new().holds(0, segment(0, 0), seqs(0, 4), 1).damaged(1, segment(0, 0), seqs(2, 9));
    story.answer(0).name_journal(JournalId { node: id(0), boot: Boot::from_bytes([9; 16]) });
    story.says(&["no intact copy was found of some batches from node 0; at least 5 batches are missing"]);
    story.holds(2, segment(0, 0), seqs(0, 9), 2).says(&[]);
}

#[test]
fn other_holders_scan_the_journals_that_a_wiped_origin_has_lost() {
    let wiped = MemberRow { disk: Boot::from_bytes([6; 16]).into(), ..row(0) };
    let story = Story::new().holds(1, segment(0, 0), seqs(0, 9), 1).rows([wiped]);
    assert_eq!(story.assign().own[&id(0)].since, Boot::from_bytes([6; 16]).into());
    assert_eq!(story.assign().scans, [(id(1), vec![(segment(0, 0), seqs(0, 9))])].into());
}

#[test]
fn a_holder_whose_root_differs_from_the_others_is_not_chosen() {
    for odd in [1, 2, 3] {
        let mut story = Story::new().rows([row(3)]);
        let answer = SurveyAnswer { members: story.table.digest(), ..SurveyAnswer::default() };
        story.standings.insert(id(3), Standing::Answered(answer));
        for holder in 1..4 {
            story = story.holds(holder, segment(0, 0), seqs(0, 9), u8::from(holder == odd));
        }
        assert!(!story.away(0, segment(0, 0), 9).assign().scans.contains_key(&id(odd)));
    }
}

#[test]
fn segments_outside_the_range_are_ignored() {
    let story = Story::new().away(0, segment(0, 1), 9).holds(1, segment(0, 1), seqs(0, 3), 1).damaged(
        1,
        segment(1, 1),
        seqs(0, 1),
    );
    assert_eq!((story.assign().scans.len(), story.assign().completeness.missing[0].at_least_batches), (0, 0));
}

#[test]
fn equal_holders_share_the_scans() {
    let mut story = Story::new().away(0, segment(0, 0), 0);
    for boot in 0..100 {
        let mut segment = segment(0, 0);
        segment.journal.boot = Boot::from_bytes([boot; 16]);
        story = story.holds(1, segment, seqs(0, 9), 1).holds(2, segment, seqs(0, 9), 1);
    }
    let assignment = story.assign();
    assert!([1, 2].iter().all(|number| (30..=70).contains(&assignment.scans[&id(*number)].len())));
}

#[test]
fn dates_are_correct() {
    for (days, date) in
        [(0, "1970-01-01"), (-1, "1969-12-31"), (11_016, "2000-02-29"), (19_782, "2024-02-29"), (47_541, "2100-03-01")]
    {
        let mut story = Story::new();
        let since = Some(Timestamp::from_nanos(days * 24 * HOUR));
        story.standings.insert(id(0), Standing::Away { since, heads: Heads::default() });
        story.says(&[&format!("node 0 has been away since {date}T00:00:00Z")]);
    }
}
