//! How complete the answer to a query is, and from which nodes records may be missing.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::doubt::{Claim, Doubt};
use super::plan::{Known, Standing, SurveyAnswer};
use crate::id::NodeId;
use crate::member::MemberRow;
use crate::time::Timestamp;

/// All doubts about an answer. [`Completeness::supports`] says what may be concluded from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Completeness {
    /// Whether the answer contains every record that any node had acknowledged before the query began.
    pub complete: bool,
    /// The nodes whose records may be missing. Empty if the answer is complete.
    pub missing: Vec<MissingFrom>,
    /// Why the coordinator has not joined its mesh; none if it has joined or has no mesh to join. A coordinator that
    /// has not joined does not know the other nodes, which may hold records.
    pub unjoined: Option<String>,
    /// Why records of the archive may be missing. At most 20 reasons, and one that says that there are more.
    pub archive: BTreeSet<MissingInArchive>,
    /// The sentences about all further doubts. [`Completeness::note_doubt`] adds one.
    pub notices: BTreeMap<String, Doubt>,
    /// How far the records of forwarders have arrived; none if the mesh has no forwarders. It does not affect `complete`.
    #[serde(skip)]
    pub forwarded: Option<Forwarded>,
    /// The names of the `missing` nodes, as far as they are known.
    #[serde(skip)]
    pub names: BTreeMap<NodeId, String>,
}

/// How far the records of the forwarders that concern an answer have arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forwarded {
    /// The worst state among them.
    pub arrival: Arrival,
    /// The first late ones by name, each with a warning and the time up to which its records are included.
    pub named: BTreeMap<String, (String, Option<Timestamp>)>,
    /// Number of the late ones that the reader may know of.
    pub late_count: usize,
}

/// Whether the records that forwarders had accepted by the end of a time range have arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Arrival {
    /// They have.
    #[default]
    Complete,
    /// No forwarder is late, but the range ends after their latest reports.
    Recent,
    /// A forwarder is late or silent.
    Late,
}

impl Arrival {
    /// Returns the name in the API.
    pub fn word(self) -> &'static str {
        match self {
            Self::Complete => "complete",
            Self::Recent => "recent",
            Self::Late => "late",
        }
    }
}

impl Forwarded {
    /// Adds what another scan of the same answer has found.
    pub fn add(&mut self, other: Self) {
        self.arrival = self.arrival.max(other.arrival);
        self.named.extend(other.named);
        self.late_count = self.late_count.max(other.late_count);
    }

    /// Returns one sentence for each named forwarder, and one for all others.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let others = match self.late_count.saturating_sub(self.named.len()) {
            0 if self.named.is_empty() && self.arrival == Arrival::Late => {
                Some("records may be missing, because a forwarder is late".to_owned())
            }
            0 => None,
            count => Some(format!("{count} more forwarders are late or silent; see `logmesh hosts`")),
        };
        self.named.values().map(|(warning, _)| warning.clone()).chain(others)
    }
}

impl Completeness {
    /// Tells whether no doubt prevents `claim`.
    pub fn supports(&self, claim: Claim) -> bool {
        self.complete && self.objections(claim).is_empty()
    }

    /// Returns the sentences about the doubts that prevent `claim`.
    pub fn objections(&self, claim: Claim) -> Vec<String> {
        self.doubts().into_iter().filter(|(doubt, _)| doubt.prevents(claim)).map(|(_, sentence)| sentence).collect()
    }

    /// Forgets the missing nodes if the answer has all that they acknowledged before `time`. Other doubts stay.
    pub fn excuse_nodes_after(&mut self, time: Timestamp) {
        let is_included = |node: &MissingFrom| node.at_least_batches == 0 && node.included_until >= Some(time);
        if !self.missing.is_empty() && self.missing.iter().all(is_included) {
            self.missing.clear();
            self.complete = self.objections(Claim::Acknowledged).is_empty();
        }
    }

    /// Notes that the coordinator has not joined its mesh, and why.
    pub fn note_unjoined(&mut self, reason: String) {
        self.complete = false;
        self.unjoined = Some(reason);
    }

    /// Notes a doubt that concerns no single node.
    pub fn note_doubt(&mut self, doubt: Doubt, sentence: impl Into<String>) {
        self.complete &= !doubt.prevents(Claim::Acknowledged);
        self.notices.insert(sentence.into(), doubt);
    }

    /// Adds a failure that the plan did not foresee. The failed node may have been scanning batches of any other node,
    /// so `included_until` no longer holds for any node.
    pub fn note(&mut self, missing: MissingFrom) {
        self.missing.iter_mut().for_each(|earlier| earlier.included_until = None);
        self.push(missing);
    }

    /// Notes that records of the archive may be missing.
    pub fn note_archive(&mut self, missing: MissingInArchive) {
        self.complete = false;
        let fits = self.archive.len() < ARCHIVE_REASONS_MAX || self.archive.contains(&missing);
        let further = || MissingInArchive { message: "the archive has further faults".to_owned(), object: None };
        self.archive.insert(if fits { missing } else { further() });
    }

    /// Notes that the answer has `count` batches of `origin` that the plan has counted as missing.
    pub(super) fn note_found(&mut self, origin: NodeId, count: u64) {
        // The entries of the plan precede those of failed scans.
        let Some(at) = self.missing.iter().position(|it| it.node == origin && it.at_least_batches > 0) else { return };
        let missing = &mut self.missing[at];
        missing.at_least_batches = missing.at_least_batches.saturating_sub(count);
        if missing.at_least_batches == 0 && missing.reason == Reason::Unreadable {
            self.missing.remove(at);
            self.complete = self.objections(Claim::Acknowledged).is_empty();
        }
    }

    fn push(&mut self, missing: MissingFrom) {
        self.complete = false;
        self.missing.push(missing);
    }

    /// Returns the sentence about one node, with its name if that is known.
    pub fn warning(&self, missing: &MissingFrom) -> String {
        let (text, id) = (missing.to_string(), missing.node.short());
        match self.names.get(&missing.node) {
            Some(name) => text.replacen(&id, &format!("{name} ({id})"), 1),
            None => text,
        }
    }

    /// Returns the sentences about all doubts, except the usual one about the last seconds of forwarders.
    pub fn warnings(&self) -> Vec<String> {
        let unusual = self.doubts().into_iter().filter(|(doubt, _)| *doubt != Doubt::RecentForwarder);
        unusual.map(|(_, sentence)| sentence).collect()
    }

    /// Returns all doubts, each with a sentence. Names at most 100 nodes.
    pub fn doubts(&self) -> Vec<(Doubt, String)> {
        let Self { complete: _, names: _, missing, unjoined, archive, notices, forwarded } = self;
        let further = missing.len().saturating_sub(NAMED_MAX);
        let further =
            (further > 0).then(|| format!("records of {further} more nodes may be missing; see `logmesh status`"));
        let missing = missing.iter().take(NAMED_MAX).map(|missing| self.warning(missing)).chain(further);
        let mut all = Vec::from_iter(unjoined.iter().cloned().chain(missing).map(|text| (Doubt::Member, text)));
        all.extend(archive.iter().map(|missing| (Doubt::Archive, missing.message.clone())));
        if let Some(forwarded) = forwarded {
            match forwarded.arrival {
                Arrival::Complete => {}
                Arrival::Recent => all.push((Doubt::RecentForwarder, RECENT.to_owned())),
                Arrival::Late => all.extend(forwarded.warnings().map(|text| (Doubt::LateForwarder, text))),
            }
        }
        all.extend(notices.iter().map(|(text, doubt)| (*doubt, text.clone())));
        all
    }
}

impl Default for Completeness {
    fn default() -> Self {
        Self {
            complete: true,
            missing: Vec::new(),
            unjoined: None,
            archive: BTreeSet::new(),
            notices: BTreeMap::new(),
            forwarded: None,
            names: BTreeMap::new(),
        }
    }
}

impl fmt::Display for Completeness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.complete {
            true => f.write_str("complete"),
            false => write!(f, "incomplete: {}", self.warnings().join("; ")),
        }
    }
}

/// A node whose records may be missing in an answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingFrom {
    /// The node that accepted the records.
    pub node: NodeId,
    /// Why they may be missing.
    pub reason: Reason,
    /// The answer contains all records that the node acknowledged before this time on its own wall clock. None if no
    /// such time is known. If the node has set its clock back since, this time is too late by the same amount.
    pub included_until: Option<Timestamp>,
    /// The number of batches that are known to be missing.
    pub at_least_batches: u64,
}

/// A reason why records of the archive may be missing in an answer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MissingInArchive {
    /// A sentence for people.
    pub message: String,
    /// The name of the object, if a single one is at fault.
    pub object: Option<String>,
}

/// Why records may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// The node is away.
    Away {
        /// Since when, if known.
        since: Option<Timestamp>,
    },
    /// Gossip considers the node up, but it did not answer in time.
    Silent,
    /// The coordinator does not talk to the node: they have no level in common, or different mesh-wide
    /// settings.
    Refused,
    /// The node knows different members than the coordinator. They will exchange their member tables within moments.
    OtherMembers,
    /// No node that answered has intact copies of some batches.
    Unreadable,
    /// The node stayed away and is no longer a member. It may still run and accept records, or have the last copies of
    /// records because another node or disk was lost after its clean stop.
    GivenUp,
    /// The node knows different delete requests than the coordinator. They will exchange them within moments.
    OtherDeletions,
    /// The node has lost records, and cannot tell which.
    LostStore,
}

impl fmt::Display for MissingFrom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.node.short();
        match self.reason {
            Reason::Away { since: Some(since) } => write!(f, "node {node} has been away since {}", Utc(since))?,
            Reason::Away { since: None } => write!(f, "node {node} is away")?,
            Reason::Silent => write!(f, "node {node} did not answer in time")?,
            Reason::Refused => write!(f, "this node does not talk to node {node}; `logmesh status` shows the reason")?,
            Reason::OtherMembers => return write!(f, "node {node} knows different members; query again in a moment"),
            Reason::OtherDeletions => {
                return write!(f, "node {node} knows different delete requests; query again in a moment");
            }
            Reason::LostStore => write!(
                f,
                "node {node} has lost its store or a part of it, and may have had records that no other node has; restore a \
                 backup if you have one, and then run `logmesh forget --damaged` on that node"
            )?,
            Reason::Unreadable => write!(f, "no intact copy was found of some batches from node {node}")?,
            Reason::GivenUp => write!(
                f,
                "node {node} was given up but may have records that no other node has; if it is lost, run `logmesh forget {node}`"
            )?,
        }
        if let Some(until) = self.included_until {
            write!(f, "; records that it acknowledged until {} are included", Utc(until))?;
        }
        match self.at_least_batches {
            0 => Ok(()),
            1 => f.write_str("; at least 1 batch is missing"),
            count => write!(f, "; at least {count} batches are missing"),
        }
    }
}

/// Returns how complete the answer will be. `missing` has, for each origin, how many of its batches no node can scan.
pub(super) fn judge(known: &Known<'_>, missing: &BTreeMap<NodeId, u64>) -> Completeness {
    let mut completeness = Completeness::default();
    let absent = absent(known);
    let has_answered = |node: &NodeId| matches!(known.standings.get(node), Some(Standing::Answered(_)));
    // Nodes that stopped cleanly are included, because their copies are not available either.
    let unanswered = known.table.members().filter(|row| !has_answered(&row.node)).count();
    let copies = usize::from(known.table.possible_copies(known.copies));
    // Heads leave out segments that had all their copies. The answer contains such a segment anyway if the number of
    // members that did not answer is less than the number of copies. This also requires that no member or disk was
    // lost since the heads were received, and that the other members can read all their batches.
    // An origin that has released its segments does not notice if those that it has dropped lose a copy.
    let may_have_dropped =
        |node: &NodeId| unanswered > 1 && known.table.row(*node).is_some_and(MemberRow::has_released);
    let are_heads_enough =
        unanswered < copies && missing.is_empty() && known.lost_copies == known.table.lost_copies(known.copies);
    for (node, reason) in &absent {
        let at_least_batches = missing.get(node).copied().unwrap_or(0);
        let is_covered = are_heads_enough && *reason != Reason::GivenUp && !may_have_dropped(node);
        let included_until = if is_covered { heads_at(known, *node) } else { None };
        completeness.push(MissingFrom { node: *node, reason: *reason, included_until, at_least_batches });
    }
    for (node, answer) in known.answers().filter(|(_, answer)| answer.members != known.table.digest()) {
        let has_loss = answer.members == SurveyAnswer::UNKNOWN_LOSS;
        let reason = if has_loss { Reason::LostStore } else { Reason::OtherMembers };
        completeness.push(MissingFrom { node, reason, included_until: None, at_least_batches: 0 });
    }
    for (node, batches) in missing.iter().filter(|(node, _)| !absent.contains_key(node)) {
        let (reason, included_until) = (Reason::Unreadable, None);
        completeness.push(MissingFrom { node: *node, reason, included_until, at_least_batches: *batches });
    }
    completeness
}

/// Returns the nodes that did not answer and may have records that no other node has: members, nodes that were given
/// up or are in reserve, and nodes that gossip knows but the member table does not have yet.
fn absent(known: &Known<'_>) -> BTreeMap<NodeId, Reason> {
    let unlisted = known.standings.keys().copied().filter(|node| known.table.row(*node).is_none());
    let mut absent = BTreeMap::new();
    let is_given_up = |node| known.table.counts_as_given_up(node);
    let is_excused = |node| known.table.is_excused(node, &known.range);
    let expected =
        known.table.rows().filter(|row| row.is_expected() && !(planted!(GivenUpIgnored) && row.is_given_up()));
    for node in expected.map(|row| row.node).chain(unlisted) {
        let reason = match known.standings.get(&node) {
            Some(Standing::Answered(_)) => continue,
            Some(Standing::Refused(_)) => Reason::Refused,
            Some(Standing::Unreconciled(_)) => Reason::OtherDeletions,
            Some(Standing::Away { .. }) | None if is_given_up(node) => Reason::GivenUp,
            // A node that has stopped cleanly can also be silent, because gossip considers it up for some more seconds.
            Some(Standing::Silent(_) | Standing::Away { .. }) | None if is_excused(node) => continue,
            Some(Standing::Silent(_)) => Reason::Silent,
            Some(Standing::Away { since, .. }) => Reason::Away { since: *since },
            None => Reason::Away { since: None },
        };
        absent.insert(node, reason);
    }
    absent
}

fn heads_at(known: &Known<'_>, node: NodeId) -> Option<Timestamp> {
    match known.standings.get(&node)? {
        Standing::Silent(heads)
        | Standing::Refused(heads)
        | Standing::Unreconciled(heads)
        | Standing::Away { heads, .. } => heads.at,
        Standing::Answered(_) => None,
    }
}

/// Prints a timestamp as RFC 3339 in UTC, to the second.
struct Utc(Timestamp);

impl fmt::Display for Utc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_nanos().div_euclid(1_000_000_000);
        let time = jiff::Timestamp::from_second(seconds).expect("nanoseconds in 64 bits reach from 1677 to 2262");
        write!(f, "{time}")
    }
}

/// Maximum number of nodes that the warnings of an answer name.
const NAMED_MAX: usize = 100;
const RECENT: &str = "the latest records of forwarders may still be on the way";
/// Maximum number of faults of the archive that an answer names.
const ARCHIVE_REASONS_MAX: usize = 20;
