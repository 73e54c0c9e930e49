//! The reports of forwarders and the replies of members. They travel as JSON, so a field can be missing or unknown.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::lineage::Lineage;
use crate::id::NodeId;
use crate::seq_set::SeqSet;
use crate::time::{TimeRange, Timestamp};

/// The state of a forwarder before the batches of this request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The release of the forwarder.
    pub version: String,
    /// Its wall clock.
    pub clock: Timestamp,
    /// Its starts, once the present one is saved.
    pub lineage: Option<Lineage>,
    /// The time up to which it has collected and sent everything.
    pub caught_up: Option<Timestamp>,
    /// The start of the oldest hour that `caught_up` does not vouch for.
    pub oldest_unsent: Option<Timestamp>,
    /// Whether some records are refused, unreadable, or must be sent again.
    pub is_held_up: bool,
    /// The approximate size of the unsent records on its disk.
    pub unsent_bytes: u64,
    /// The batches that it has ever lost before members had them.
    pub lost_batches: u64,
    /// The hours of those that no operator has given up.
    pub lost: Option<TimeRange>,
    /// A text for each kind of problem.
    pub problems: BTreeMap<String, String>,
    /// How long it keeps confirmed records.
    pub retention_seconds: u64,
    /// Whether it has sent everything, and now exits.
    pub has_stopped: bool,
    /// Whether it has receipts that are not settled.
    pub has_receipts: bool,
    /// The runs that have issued them.
    pub inquiries: Vec<Inquiry>,
    /// Whether it may still send batches whose answer it has missed.
    pub may_repeat: bool,
    /// The [`Resend::at`] of the latest order that it has taken.
    pub resent: Option<Timestamp>,
    /// The latest [`Details::taken`] that it has received.
    pub taken: Option<Timestamp>,
    /// The index of the first batch that it sends on such an order.
    pub first_resent: Option<usize>,
    /// The digest of the terms that it knows.
    pub terms: String,
    /// The ids of the rules that have recently dropped or sampled its records.
    pub matched_rules: Vec<String>,
}

/// Asks for the fate of the receipts of one run of a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Inquiry {
    /// The member.
    pub member: NodeId,
    /// The run.
    pub run: String,
    /// Number of records that the receipts cover.
    pub records: u64,
    /// The minimum time since the latest of them was issued.
    pub age_millis: u64,
}

/// The part of a member's answer that concerns batches.
#[derive(Clone, Debug, Default)]
pub struct Reply {
    /// Identifies this start of the member.
    pub run: String,
    /// Set if only this member has the batches so far.
    pub receipt: Option<u64>,
    /// The latest receipt of this run whose batches have their second copy.
    pub settled: u64,
    /// The indexes of the batches that must be sent again after a pause.
    pub later: SeqSet,
    /// The rest.
    pub details: Details,
}

/// The refusals, fates and orders in a [`Reply`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// The member, if the reply has a receipt.
    pub member: Option<NodeId>,
    /// Its wall clock.
    pub clock: Timestamp,
    /// Number of records that it has taken.
    pub records: u64,
    /// In a reply to batches, a time from its [`Confirmations`](super::Confirmations).
    pub taken: Option<Timestamp>,
    /// The batches with refused records, by their indexes.
    pub refusals: BTreeMap<u32, Refusal>,
    /// The answers to the inquiries. An inquiry gets none if its member is away.
    pub fates: Vec<Fate>,
    /// Changes when an operator gives up the refused and lost records of this forwarder.
    pub discarded: Option<Timestamp>,
    /// An order that the forwarder has not taken yet.
    pub resend: Option<Resend>,
}

/// The refused part of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// All its records.
    Whole,
    /// The records with these indexes. The others are stored.
    Records(SeqSet),
}

/// The state of the receipts of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fate {
    /// The run.
    pub run: String,
    /// The latest receipt whose batches have their second copy.
    pub settled: u64,
    /// The latest receipt that is valid. The batches of later ones must be sent again.
    pub valid: u64,
}

/// Says that the mesh has lost records which it had confirmed. The times come from the clocks of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resend {
    /// The time from which confirmations are void.
    pub since: Timestamp,
    /// When the loss was noted. It identifies the order.
    pub at: Timestamp,
    /// Whether an operator has agreed. The records can include some that were erased meanwhile.
    pub is_agreed: bool,
    /// The `at` of the order before, and the `since` for a forwarder that has missed it.
    pub(super) earlier: Option<(Timestamp, Timestamp)>,
}

impl Report {
    /// Returns what a member notes of a report that it refuses because of `problem`. The result vouches for no record.
    pub fn refused(self, problem: String, now: Timestamp) -> Self {
        let Self { version, unsent_bytes, lost_batches, retention_seconds, matched_rules, .. } = self;
        Self {
            version,
            clock: now,
            oldest_unsent: Some(Timestamp::default()),
            is_held_up: true,
            unsent_bytes,
            lost_batches,
            lost: Some(TimeRange { start: Timestamp::default(), end: now }),
            problems: [("release".to_owned(), problem)].into(),
            retention_seconds,
            may_repeat: true,
            matched_rules,
            ..Self::default()
        }
    }
}

impl Resend {
    /// Returns an order that includes the one `before`, and waits for an operator.
    pub fn new(since: Timestamp, at: Timestamp, before: Option<Self>) -> Self {
        if let Some(open) = before.filter(|it| !it.is_agreed) {
            return Self { since: since.min(open.since), at, ..open };
        }
        let earlier = before.map(|it| (it.at, it.earlier.map_or(it.since, |(_, since)| since.min(it.since))));
        Self { since, at, is_agreed: false, earlier }
    }

    /// Returns this order with the agreement of an operator.
    pub fn agreed(self) -> Self {
        Self { is_agreed: true, ..self }
    }

    /// Returns the end of the time that the lost records can have.
    pub fn until(&self) -> Timestamp {
        self.at.saturating_add(DATED_AHEAD)
    }
}

impl Refusal {
    /// Returns the refusal of `records` in a batch that has `count`, or `None` if there are none.
    pub fn of(records: SeqSet, count: u32) -> Option<Self> {
        match records.len() {
            0 => None,
            refused if refused == u64::from(count) => Some(Self::Whole),
            _ => Some(Self::Records(Self::coarsened(records))),
        }
    }

    /// Joins the intervals beyond `INTERVALS_MAX`. The records between them are sent twice.
    pub(super) fn coarsened(records: SeqSet) -> SeqSet {
        let rest = records.ranges().nth(INTERVALS_MAX).map(|range| range.start..records.end());
        rest.map(|rest| records.union(&SeqSet::from_range(rest))).unwrap_or(records)
    }
}

/// Shortens problems to fit into a report, and replaces the characters that JSON or a terminal treats specially.
pub fn fit_problems(problems: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let plain = |text: &str, bytes_max: usize| {
        let cut = &text[..text.floor_char_boundary(bytes_max)];
        cut.replace(char::is_control, " ").replace('"', "'").replace('\\', "/")
            + if cut.len() < text.len() { "…" } else { "" }
    };
    let each = PROBLEMS_BYTES_MAX / problems.len().clamp(1, KINDS_MAX) - KIND_BYTES_MAX - 2 * "…".len();
    problems.iter().take(KINDS_MAX).map(|(kind, text)| (plain(kind, KIND_BYTES_MAX), plain(text, each))).collect()
}

/// The time by which a lost record may have been dated ahead: the default of `limits.future_max`.
pub(super) const DATED_AHEAD: Duration = Duration::from_mins(10);
/// Maximum size of the problems of a forwarder.
const PROBLEMS_BYTES_MAX: usize = 800;
const KINDS_MAX: usize = 10;
const KIND_BYTES_MAX: usize = 16;
/// Maximum intervals of refused records in a batch. A set with twice as many cannot be decoded.
const INTERVALS_MAX: usize = 16_384;
