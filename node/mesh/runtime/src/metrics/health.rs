//! Gauges with the numbers that `logmesh status --check` checks.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The gauges. Set whenever `/metrics` is read.
pub struct Health {
    /// 1 if `/ready` answers with status 200, otherwise 0.
    pub ready: Gauge,
    /// Members that cannot store records.
    pub unwritable_members: Gauge,
    /// Batches that other members should have but have not confirmed.
    pub owed_batches: Gauge,
    /// Total size of the batches in `owed_batches`.
    pub owed_bytes: Gauge,
    /// Segments on this node.
    pub segments: Gauge,
    /// Segments on this node with fewer copies than they should have.
    pub under_copied: Gauge,
    /// Number of copies that each record should have.
    pub copies: Gauge,
    /// Addresses that lately sent gossip with another secret.
    pub undecryptable_sources: Gauge,
    /// The longest time for which a member has been away.
    pub away_seconds: Gauge,
    /// Members that are up and hold copies for others.
    pub holding_members: Gauge,
    /// Segments on this node whose missing copies repair does not restore.
    pub stuck_segments: Gauge,
    /// Segments whose ledgers a start would read.
    pub unsummarized_segments: Gauge,
    /// Windows whose index may have to be built.
    pub unindexed_hours: Gauge,
    /// Segments whose extents may have to be coalesced.
    pub uncoalesced_segments: Gauge,
    /// Segments that may have extents of an old format.
    pub unconverted_segments: Gauge,
    /// Whether some data has gone unchecked for longer than the scrub period.
    pub scrub_overdue: Gauge,
    pub failing_rules: Gauge,
    /// The time until the disk is full, if that is soon.
    pub disk_full_in_seconds: Gauge,
    /// The earliest expiry of a token.
    pub token_expiry_seconds: Gauge,
    /// The earliest expiry of a certificate.
    pub certificate_expiry_seconds: Gauge,
    /// The size of the records that a forwarder keeps until members confirm them.
    pub unconfirmed_bytes: Gauge,
    /// Number of forwarders with a problem.
    pub troubled_forwarders: Gauge,
    members: Family<ByState, Gauge>,
    forwarders: Family<ByState, Gauge>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByState {
    state: &'static str,
}

impl Health {
    /// Registers gauges that are all zero.
    pub(super) fn register(registry: &mut Registry) -> Self {
        let mut gauge = |name: &str, help: &str| {
            let gauge = Gauge::default();
            registry.register(name, help, gauge.clone());
            gauge
        };
        let health = Self {
            ready: gauge("ready", "1 if the node is ready, 0 if clients should use another one"),
            unwritable_members: gauge("members_unwritable", "Members whose disk is full or fails"),
            owed_batches: gauge("owed_batches", "Batches that other members should have and are not known to have"),
            owed_bytes: gauge("owed_bytes", "Size of the batches that this node owes to other members"),
            segments: gauge("segments", "Segments on this node"),
            under_copied: gauge("segments_under_copied", "Segments with fewer copies than they should have"),
            copies: gauge("copies", "Copies that each record should have (mesh.copies)"),
            undecryptable_sources: gauge(
                "gossip_undecryptable_sources",
                "Addresses that lately sent gossip with another mesh secret",
            ),
            away_seconds: gauge(
                "member_away_seconds",
                "Longest time for which a member that the mesh needs has been away, or 0",
            ),
            holding_members: gauge("members_holding", "Members that are up and hold copies for others"),
            stuck_segments: gauge(
                "segments_stuck",
                "Segments that have lacked copies for long while repair made no progress",
            ),
            unsummarized_segments: gauge(
                "store_unsummarized_segments",
                "Segments without a current summary, whose ledgers a start would read",
            ),
            uncoalesced_segments: gauge(
                "store_uncoalesced_segments",
                "Segments with many streams whose extents may have to be coalesced",
            ),
            unconverted_segments: gauge(
                "store_unconverted_segments",
                "Segments that may have extents of an older release, which are converted in the background",
            ),
            unindexed_hours: gauge("store_unindexed_hours", "Hours of logs whose index may have to be built"),
            scrub_overdue: gauge(
                "scrub_overdue",
                "1 if some data has gone unchecked for longer than store.scrub_period",
            ),
            failing_rules: gauge(
                "ruler_rules_failing",
                "Alerting and recording rules whose last evaluation on this node has failed",
            ),
            disk_full_in_seconds: gauge(
                "disk_full_in_seconds",
                "Time until the disk is full, if its trend says that this is soon, or 0",
            ),
            token_expiry_seconds: gauge(
                "token_expiry_seconds",
                "Unix time at which the first token expires that has no successor of its name, or 0",
            ),
            certificate_expiry_seconds: gauge(
                "certificate_expiry_seconds",
                "Unix time at which the first certificate of this node expires, or 0",
            ),
            unconfirmed_bytes: gauge(
                "forward_unconfirmed_bytes",
                "Size of the records of a forwarder that members have not confirmed",
            ),
            troubled_forwarders: gauge("forwarders_troubled", "Forwarders of the mesh that have a problem"),
            members: Family::default(),
            forwarders: Family::default(),
        };
        registry.register("members", "Members by state, including this node", health.members.clone());
        registry.register("forwarders", "Forwarders of the mesh by state", health.forwarders.clone());
        health
    }

    /// Sets the number of forwarders in a state.
    pub fn set_forwarders(&self, state: &'static str, count: i64) {
        self.forwarders.get_or_create(&ByState { state }).set(count);
    }

    /// Sets the number of members in each state. States without members get zero.
    pub fn set_members(&self, states: &[&'static str], members: impl Iterator<Item = &'static str>) {
        for state in states {
            self.members.get_or_create(&ByState { state }).set(0);
        }
        members.for_each(|state| _ = self.members.get_or_create(&ByState { state }).inc());
    }
}
