//! Assigns every batch of a query to exactly one node, and explains when the answer may be called complete.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::archived::Coverage;
use super::completeness::{self, Completeness};
use super::sharing::Sharing;
use super::sources::Sources;
use crate::id::{JournalId, NodeId};
use crate::member::{MemberDisk, MemberTable};
use crate::merkle::Digest;
use crate::placement::Shed;
use crate::segment::{SegmentId, Window};
use crate::seq_set::SeqSet;
use crate::time::{TimeRange, Timestamp};

/// A segment in the answer to a survey.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurveyRow {
    /// The segment.
    pub segment: SegmentId,
    /// The batches that the node holds, verified since its start and not known to be damaged.
    pub held: SeqSet,
    /// The root of its ledger.
    pub root: Digest,
}

/// The answer of one node to a survey.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurveyAnswer {
    /// The digest of its member table.
    pub members: [u8; 16],
    /// The segments that the node holds within the range of the query, without those that their live origin scans
    /// itself and has shown that it still has.
    pub rows: Vec<SurveyRow>,
    /// The batches that the node should hold but cannot read now, because they are damaged, quarantined or not verified
    /// since the start. The last entry without batches names the present journal. Earlier ones are segments of the node's
    /// own, of which it has given up batches.
    pub damaged: BTreeMap<SegmentId, SeqSet>,
    /// The hours that the node has left to the archive, if it has listed its own segments. They are sent before the answer.
    #[serde(skip)]
    pub register: Option<Coverage>,
}

impl SurveyAnswer {
    /// Replaces [`SurveyAnswer::members`] if the node [has an unknown loss](crate::replica::Replica::has_unknown_loss).
    pub(crate) const UNKNOWN_LOSS: [u8; 16] = *b"unknown loss    ";

    /// Names the node's present journal, because it may lack batches that it wrote. To coordinators of all releases, the node
    /// is then impaired.
    pub(crate) fn name_journal(&mut self, journal: JournalId) {
        name_journal(&mut self.damaged, journal);
    }

    pub(super) fn journal(&self) -> Option<JournalId> {
        named_journal(&self.damaged)
    }

    /// Returns the segments that the answer mentions, readable or not.
    pub(super) fn segments(&self) -> impl Iterator<Item = &SegmentId> {
        self.rows.iter().map(|row| &row.segment).chain(self.damaged.keys())
    }

    /// Returns whether `node`, which gave this answer, cannot read some of its own batches.
    pub(super) fn is_impaired(&self, node: NodeId) -> bool {
        self.damaged.keys().any(|segment| segment.origin() == node)
    }

    /// Treats the `unreadable` batches, which the node failed to read earlier, as damaged. The node might not report
    /// them itself, because a failed read does not prove that the data is damaged.
    pub(super) fn withdraw(&mut self, unreadable: &BTreeMap<SegmentId, SeqSet>) {
        for row in &mut self.rows {
            if let Some(seqs) = unreadable.get(&row.segment) {
                row.held = row.held.difference(seqs);
            }
        }
        self.rows.retain(|row| !row.held.is_empty());
        for (segment, seqs) in unreadable {
            let damaged = self.damaged.entry(*segment).or_default();
            *damaged = damaged.union(seqs);
        }
    }
}

/// The standing of a node in a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// The node answered the survey. The coordinator itself always does.
    Answered(SurveyAnswer),
    /// Gossip considers the node up, but it did not answer in time.
    Silent(Heads),
    /// The coordinator does not talk to the node: they have no level in common, or different mesh-wide
    /// settings.
    Refused(Heads),
    /// The node is not asked, because it or the coordinator may have missed deletions while they were apart.
    Unreconciled(Heads),
    /// It is away.
    Away {
        /// Since when, if known.
        since: Option<Timestamp>,
        /// Its last heads.
        heads: Heads,
    },
}

/// The heads of a node: how many batches it had written to each segment when it last announced them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heads {
    /// The time up to which the counts are complete, on the node's own wall clock. None if it is not known.
    pub at: Option<Timestamp>,
    /// The number of batches in each segment of its journals. Segments that had all their copies at that time are left
    /// out.
    pub counts: BTreeMap<SegmentId, u32>,
}

/// The knowledge of a coordinator when it plans.
#[derive(Clone, Copy, Debug)]
pub(super) struct Known<'a> {
    /// The coordinator's member table, merged with those of all nodes that answered.
    pub(super) table: &'a MemberTable,
    /// How each node has answered, the coordinator included. A member that is not listed counts as away.
    pub(super) standings: &'a BTreeMap<NodeId, Standing>,
    /// The digest of lost copies ([`MemberTable::lost_copies`]) when the heads were received. `table` may contain
    /// later losses.
    pub(super) lost_copies: [u8; 16],
    /// The parts of their shares that the members shed.
    pub(super) shed: &'a Shed,
    /// See [`Query::gather`](super::Query::gather).
    pub(super) is_gathered: bool,
    /// See [`Query::prefer`](super::Query::prefer).
    pub(super) earlier: &'a Sources,
    /// The number of copies that each segment should have.
    pub(super) copies: u8,
    /// The range of the query.
    pub(super) range: TimeRange,
}

/// Which node scans which batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Assignment {
    /// Nodes that scan their own segments.
    pub(super) own: BTreeMap<NodeId, OwnScan>,
    /// For each node, the batches that it scans in place of their origins.
    pub(super) scans: BTreeMap<NodeId, Vec<(SegmentId, SeqSet)>>,
    /// The batches that no node can scan.
    pub(super) lacking: BTreeMap<SegmentId, SeqSet>,
    /// How complete the answer is if all scans succeed.
    pub(super) completeness: Completeness,
}

/// The scan of a live origin over its own segments: all batches that it holds when it scans, in the journals that it
/// began at or after `since`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnScan {
    /// The start since which the origin has lost nothing, according to the coordinator's member table. If the origin's
    /// own row names another start, the origin refuses the scan. Otherwise, journals that began between the two starts
    /// could be scanned twice.
    pub since: MemberDisk,
    /// Batches that other nodes scan, because the origin reported them as damaged. The origin leaves them out even if
    /// it has repaired them since. An entry without batches names the journal that the origin had before the survey.
    pub except: BTreeMap<SegmentId, SeqSet>,
}

impl OwnScan {
    /// Tells whether the order may be for the run that writes `journal`. A later run may have an older disk.
    pub(crate) fn is_for(&self, journal: JournalId) -> bool {
        named_journal(&self.except).is_none_or(|named| named == journal)
    }
}

/// Adds a journal to a list of batches, as an entry that all releases can decode, and that selects nothing.
pub(super) fn name_journal(batches: &mut BTreeMap<SegmentId, SeqSet>, journal: JournalId) {
    batches.entry(SegmentId { window: Window(u32::MAX), journal, part: u32::MAX }).or_default();
}

fn named_journal(batches: &BTreeMap<SegmentId, SeqSet>) -> Option<JournalId> {
    batches.iter().rev().find(|(_, seqs)| seqs.is_empty()).map(|(segment, _)| segment.journal)
}

/// Plans a query.
///
/// Every node that answered scans its own segments, unless it has released them. The batches of all other segments, and the batches that a live
/// origin reports as damaged or lacks, are assigned to holders: each batch to one holder, each segment to as few holders as
/// possible.
///
/// The answer is called complete if and only if
/// - every expected node has answered, or has stopped *cleanly* as far as the range of the query is concerned
///   ([`MemberTable::is_excused`]),
/// - every answer came with a member table equal to the coordinator's, and
/// - every batch that is counted in heads or reported as damaged is assigned.
///
/// **Why this suffices.** A node is *lost* when it is marked as departed and is no longer
/// [expected](crate::member::MemberRow::is_expected). Take an acknowledged batch with at least one holder that is not lost.
///
/// Among the expected nodes that hold the batch, let N be one that is running or, if none is, the one that stopped last.
/// If N answers, it scans the batch as its origin, lists it, reports it as damaged, or knows that the origin scans it.
/// If N does not answer, it has stopped cleanly, and at that moment another running node M had the batch. There are
/// three cases, and all are impossible:
/// - M still has the batch. Then M is running or stopped later than N, which contradicts the choice of N.
/// - M has dropped the batch. Then all holders were up and had shown that they have it, so one of them stopped later
///   than N.
/// - M has departed. If it had stopped cleanly, the argument continues with the node that had the batch then. Otherwise,
///   this changes the losses, so N no longer counts as cleanly stopped.
///
/// **What the proof requires of the nodes:**
/// - Member tables are exchanged whole, in one message.
/// - A cleanly stopped node stays expected after its departure, until it is [retired](MemberTable::retire). Only an operator
///   retires it if a copy may have been lost since its stop.
/// - A node stops cleanly only if nothing that it should hold is damaged, and if running nodes hold all its batches and
///   have taken over its member table with its own clean row.
/// - A node that had stopped cleanly, was lost or remembers no earlier start is not *established* until an established
///   node has its new row. Until then, the others believe that it is stopped, or do not know it. So the proof covers the
///   records that it acknowledges in that time only after it has met them. Its intake holds pushes back while it looks for
///   the others. It accepts them alone if it finds none, because the mesh favours availability.
/// - A member drops a segment that it wrote itself only after its row says that it vouches for none. It drops any segment
///   only if all holders are up and have just shown that they hold it.
/// - Nodes answer a survey at different times. So a node keeps a released segment for longer than a survey takes after the
///   holders have it. Otherwise, the holders could answer before they get it, and the node after it has dropped it.
/// - A node that scans its own segments checks after the scan that it still has everything that it wrote since
///   [`OwnScan::since`].
/// - An origin may have started from an old copy of its disk. So others list the segments of its earlier journals until it has
///   shown them since that start that it has their batches. Its new row tells them of the start. It refuses a scan that was planned
///   before that start.
/// - If M starts from a disk that is older than the stop of N, it withdraws the excuse of N (`replica/on_rollback.rs`).
/// - A node that has lost its store says so until an operator accepts the loss (`replica/on_loss.rs`).
/// - Quarantined batches are reported as damaged, also after restarts, until they are repaired or expire. An origin that has
///   given some up names its journal, so that the others list their copies.
/// - Operators forget only nodes that are down. A node that is merely cut off continues to acknowledge records, so one that
///   the mesh gives up by itself stays expected.
/// - A node that was given seeds but has not reached any of them coordinates no queries.
pub(super) fn assign(known: &Known<'_>) -> Assignment {
    let mut assignment = Assignment::default();
    let mut missing: BTreeMap<NodeId, u64> = BTreeMap::new();
    let rows = known.answers().filter_map(|(node, _)| known.table.row(node));
    // A node that has left is not a member and does not scan its own segments. Their batches are assigned like those of
    // absent nodes.
    for row in rows.filter(|row| row.state.is_member()) {
        assignment.own.insert(row.node, OwnScan { since: row.disk, except: BTreeMap::new() });
    }
    let mut sharing = Sharing::new(known);
    for (segment, found) in known.segments() {
        let origin = segment.origin();
        if known.is_scanned_by_origin(&segment)
            && !found.wanted.is_empty()
            && let Some(own) = assignment.own.get_mut(&origin)
        {
            own.except.insert(segment, found.wanted.clone());
        }
        let left = cover(&segment, found, known.earlier, &mut sharing, &mut assignment.scans);
        if !left.is_empty() {
            *missing.entry(origin).or_default() += left.len();
            assignment.lacking.insert(segment, left);
        }
    }
    assignment.completeness = completeness::judge(known, &missing);
    assignment
}

impl Known<'_> {
    /// Returns whether the origin of `segment` has answered and has lost nothing since it wrote the segment. If so, the
    /// origin scans the segment itself.
    fn is_scanned_by_origin(&self, segment: &SegmentId) -> bool {
        let answered = matches!(self.standings.get(&segment.origin()), Some(Standing::Answered(_)));
        let row = self.table.row(segment.origin());
        answered && row.is_some_and(|row| row.vouches_for(segment.journal.boot))
    }

    /// Returns the answers to the survey.
    pub(super) fn answers(&self) -> impl Iterator<Item = (NodeId, &SurveyAnswer)> {
        self.standings.iter().filter_map(|(node, standing)| match standing {
            Standing::Answered(answer) => Some((*node, answer)),
            Standing::Silent(_) | Standing::Refused(_) | Standing::Unreconciled(_) | Standing::Away { .. } => None,
        })
    }

    /// Returns all segments of the range that appear in answers or heads, with their holders and the batches to assign.
    fn segments(&self) -> BTreeMap<SegmentId, Found> {
        let mut segments: BTreeMap<SegmentId, Found> = BTreeMap::new();
        let naming = self.answers().filter_map(|(node, answer)| Some((node, (answer.journal()?, &answer.damaged))));
        let naming = BTreeMap::from_iter(naming);
        for (node, answer) in self.answers() {
            for row in answer.rows.iter().filter(|row| overlaps(row.segment.window, &self.range)) {
                let found = segments.entry(row.segment).or_default();
                found.sources.push(Source { node, held: row.held.clone(), root: row.root });
                if !self.is_scanned_by_origin(&row.segment) {
                    found.want(&row.held);
                }
            }
            for (segment, damaged) in answer.damaged.iter().filter(|(segment, _)| overlaps(segment.window, &self.range))
            {
                let found = segments.entry(*segment).or_default();
                found.damaged = found.damaged.union(damaged);
                if segment.origin() == node || !self.is_scanned_by_origin(segment) {
                    found.want(damaged);
                }
            }
        }
        // An origin that names its journal has listed its own segments.
        for (segment, found) in &mut segments {
            if let Some((present, lost)) = naming.get(&segment.origin()) {
                found.want_beyond(segment.origin(), *present == segment.journal && !lost.contains_key(segment));
            }
        }
        for standing in self.standings.values() {
            let counts = match standing {
                Standing::Silent(heads)
                | Standing::Refused(heads)
                | Standing::Unreconciled(heads)
                | Standing::Away { heads, .. } => &heads.counts,
                Standing::Answered(_) => continue,
            };
            for (segment, count) in counts.iter().filter(|(segment, _)| overlaps(segment.window, &self.range)) {
                segments.entry(*segment).or_default().want(&SeqSet::from_range(0..*count));
            }
        }
        segments
    }
}

/// The holders of one segment, and its batches to assign.
#[derive(Clone, Debug, Default)]
struct Found {
    sources: Vec<Source>,
    /// The batches that a holder cannot read.
    damaged: SeqSet,
    wanted: SeqSet,
}

impl Found {
    fn want(&mut self, seqs: &SeqSet) {
        if !self.wanted.is_superset(seqs) {
            self.wanted = self.wanted.union(seqs);
        }
    }

    /// Wants the batches that `origin` lacks and others have, even if they cannot read them. If the origin's copy `is_whole`, an
    /// unreadable batch after its last one is only newer than its answer.
    fn want_beyond(&mut self, origin: NodeId, is_whole: bool) {
        let own = self.sources.iter().find(|source| source.node == origin).map(|source| source.held.clone());
        let own = own.unwrap_or_default();
        let end = if is_whole { own.end() } else { self.damaged.end() };
        let damaged = self.damaged.intersection(&SeqSet::from_range(0..end));
        let all = self.sources.iter().fold(damaged, |all, source| all.union(&source.held));
        self.want(&all.difference(&own));
    }
}

/// A holder of a segment.
#[derive(Clone, Debug)]
struct Source {
    node: NodeId,
    held: SeqSet,
    root: Digest,
}

/// Assigns the wanted batches of `segment` greedily: a holder that an `earlier` scan has read comes first, and then the one
/// with the most of them. Returns the batches that no holder has.
///
/// Among equals, the holder whose ledger agrees with most others comes first, because a ledger that differs is probably
/// damaged. Then `sharing` decides, and last a hash of segment and node, which spreads the scans over the nodes.
fn cover(
    segment: &SegmentId,
    found: Found,
    earlier: &Sources,
    sharing: &mut Sharing<'_>,
    scans: &mut BTreeMap<NodeId, Vec<(SegmentId, SeqSet)>>,
) -> SeqSet {
    let Found { sources, mut wanted, .. } = found;
    let agreeing = |a: &Source| sources.iter().filter(|b| a.root == b.root && a.held == b.held).count();
    sharing.visit(segment, sources.len());
    let rank = |source: &Source| (agreeing(source), Reverse(sharing.cost(source.node)), share(segment, source.node));
    let mut left: Vec<_> = sources.iter().map(|source| (source, rank(source))).collect();
    while !wanted.is_empty() {
        let parts = left.iter().enumerate().map(|(at, (source, rank))| {
            let part = source.held.intersection(&wanted);
            ((earlier.has_read(segment, source.node), part.len(), *rank), source.node, at, part)
        });
        let parts = parts.filter(|(.., part)| !part.is_empty());
        let Some((_, node, at, part)) = parts.max_by_key(|(merit, node, ..)| (*merit, *node)) else { break };
        left.swap_remove(at);
        sharing.on_assigned(node);
        wanted = if planted!(WrongSource) { SeqSet::new() } else { wanted.difference(&part) };
        if planted!(AssignedTwice)
            && let Some((again, _)) = left.pop()
        {
            scans.entry(again.node).or_default().push((*segment, again.held.intersection(&part)));
        }
        scans.entry(node).or_default().push((*segment, part));
    }
    wanted
}

pub(super) fn share(segment: &SegmentId, node: NodeId) -> u64 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&segment.to_bytes()).update(node.as_bytes());
    u64::from_le_bytes(*hasher.finalize().as_bytes().first_chunk().expect("a hash has more than 8 bytes"))
}

/// Returns whether a window overlaps `range`. In contrast to [`Window::overlaps`], the first window also contains
/// everything before it, and the last one everything after it ([`Window::of`]).
pub fn overlaps(window: Window, range: &TimeRange) -> bool {
    let first = if window == Window(0) { Timestamp::MIN } else { window.start() };
    let last =
        if window == Window(u32::MAX) { Timestamp::MAX } else { Timestamp::from_nanos(window.end().as_nanos() - 1) };
    range.overlaps(first, last)
}

#[cfg(test)]
mod stories;
#[cfg(test)]
mod tests;
