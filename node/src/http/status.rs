//! The state of a node and its mesh as JSON, for `logmesh status`.

use std::collections::BTreeMap;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::{
    ClockStatus, MemberState, MemberStatus, RepairStatus, Replica, RetentionStatus, SegmentStatus,
};
use logmesh_protocol::version::Versions;
use logmesh_store::{DiskState, Stats};
use serde::Serialize;
use serde_json::{Value, json};

use super::settings;
use crate::app::App;
use crate::clock::rfc3339;
use crate::handles::{NodeState, PeerRefusal, Usage};

/// Returns the whole state, or `None` if the state machine has stopped.
pub(super) async fn whole(app: &App) -> Option<Value> {
    let Overview { members, segments, repair } = overview(app).await?;
    let expiry = |replica: &Replica, now| expiry_json(&replica.clock_status(now), &replica.retention_status());
    let expiry = app.mesh.ask(expiry).await?;
    let deletions =
        app.mesh.ask(|replica, _| replica.deletions().rows().filter(|row| !row.is_cancelled).count()).await?;
    let disk = app.store.disk();
    let stats = app.store.stats();
    let state = match *app.state.borrow() {
        NodeState::Running => "running",
        NodeState::Leaving => "leaving",
        NodeState::Left => "left",
        NodeState::Stopping => "stopping",
    };
    let (join, unready_reason) = (app.join.borrow().clone(), app.unready_reason());
    Some(json!({
        "node": app.node.to_string(),
        "name": app.config.own.name,
        "version": env!("CARGO_PKG_VERSION"),
        "ready": unready_reason.is_none(),
        "unready_reason": unready_reason,
        "no_peer_answers": join.cause(),
        "undecryptable_sources": undecryptable_sources(app),
        "copies": app.settings.current().copies,
        "mesh_settings": settings::values(app),
        "state": state,
        "disk": {
            "free_bytes": disk.free_bytes,
            "reserve_bytes": app.config.own.disk_reserve,
            "state": disk_state(&disk.state),
            "error": disk_error(&disk.state),
        },
        "deletion_count": deletions,
        "policy_count": app.policies.watch().borrow().with_prefix("").count(),
        "collect": app.metrics.collection.status(),
        "expiry": expiry,
        "members": members,
        "message_versions": Versions::PRESENT.to_string(),
        "refused": refused(app),
        "segments": segments.to_json(),
        "store": stats_json(&stats),
        "repair": {
            "rounds": repair.rounds,
            "in_sync": repair.in_sync,
            "last_round_seconds_ago": repair.last_round.map(|ago| ago.as_secs_f64()),
            "batches_received": repair.batches_received,
            "bytes_received": repair.bytes_received,
            "damaged_batches": repair.damaged_batches,
            "unrestored_batches": repair.unrestored_batches,
        },
    }))
}

/// What both `logmesh status` and `/metrics` show.
pub(super) struct Overview {
    pub(super) members: Vec<Member>,
    pub(super) segments: Counts,
    pub(super) repair: RepairStatus,
}

/// Returns the overview, or `None` if the state machine has stopped.
pub(super) async fn overview(app: &App) -> Option<Overview> {
    let members = members(app).await?;
    let counts = |replica: &Replica, now| (Counts::of(&replica.segments()), replica.repair_status(now));
    let (segments, repair) = app.mesh.ask(counts).await?;
    Some(Overview { members, segments, repair })
}

/// A member as this node sees it.
#[derive(Serialize)]
pub(super) struct Member {
    node: String,
    name: String,
    pub(super) state: &'static str,
    #[serde(rename = "self")]
    own: bool,
    address: String,
    zone: String,
    weight: u8,
    version: String,
    since_seconds: Option<f64>,
    clean: bool,
    pub(super) owed_batches: u64,
    pub(super) owed_bytes: u64,
    pub(super) disk: String,
    /// `None` if the member has not announced it.
    usage: Option<Usage>,
}

impl Member {
    /// Whether this is another node that stays in the mesh.
    pub(super) fn can_take_data(&self) -> bool {
        !self.own && !["departed", "leaving"].contains(&self.state)
    }
}

/// Returns the members, this node first.
pub(super) async fn members(app: &App) -> Option<Vec<Member>> {
    let (mut members, now) = app.mesh.ask(|replica, now| (replica.members(), now)).await?;
    members.sort_by_key(|member| (member.node != app.node, member.node));
    let seen = app.seen.borrow().clone();
    let (empty, unnamed) = (BTreeMap::new(), String::new());
    let rows = members.iter().map(|member| {
        let own = member.node == app.node;
        let facts = seen.facts.get(&member.node).map_or(&empty, |facts| facts.as_ref());
        let fact = |name: &str| facts.get(name).cloned().unwrap_or_default();
        let address = seen.addresses.get(&member.node).map(ToString::to_string).unwrap_or_default();
        Member {
            node: member.node.to_string(),
            name: if own { &app.config.own.name } else { seen.names.get(&member.node).unwrap_or(&unnamed) }.clone(),
            state: if seen.refused.contains_key(&member.node) { "refused" } else { member_state(member) },
            own,
            address: if own { app.gossip.local_addr().to_string() } else { address },
            zone: member.zone.clone(),
            weight: member.weight,
            version: if own { env!("CARGO_PKG_VERSION").to_owned() } else { fact("version") },
            since_seconds: member.since.map(|since| now.instant.since(since).as_secs_f64()),
            clean: member.clean,
            owed_batches: member.owed_batches,
            owed_bytes: member.owed_bytes,
            disk: match own {
                true => disk_state(&app.store.disk().state).to_owned(),
                false => peer_disk(&fact("disk"), &fact("full")),
            },
            usage: if own { *app.usage.borrow() } else { Usage::parse(&fact(Usage::FACT)) },
        }
    });
    Some(rows.collect())
}

/// Returns the peers that this node refuses, each with the reason.
fn refused(app: &App) -> Value {
    let seen = app.seen.borrow();
    let row = |(node, why): (&NodeId, &PeerRefusal)| json!({ "node": node.to_string(), "reason": why.to_string() });
    Value::Array(seen.refused.iter().map(row).collect())
}

/// Returns the addresses that recently sent gossip that this node cannot decrypt.
fn undecryptable_sources(app: &App) -> Vec<String> {
    app.gossip.undecryptable_sources().iter().map(ToString::to_string).collect()
}

/// Returns the segments that this node holds or knows of.
pub(super) async fn segments(app: &App) -> Option<Value> {
    let segments = app.mesh.ask(|replica, _| replica.segments()).await?;
    let rows = segments.iter().map(|status| {
        json!({
            "segment": status.segment.to_string(),
            "window_start": rfc3339(status.segment.window.start()),
            "origin": status.segment.origin().to_string(),
            "part": status.segment.part,
            "held_batches": status.held.len(),
            "head_batches": status.head,
            "root": status.root.map(|root| root.to_string()),
            "holders": status.holders.iter().map(NodeId::to_string).collect::<Vec<_>>(),
            "sealed_batches": status.sealed_batches,
            "bytes": status.bytes,
            "under_copied": status.under_copied,
        })
    });
    Some(Value::Array(rows.collect()))
}

/// Sums over all segments.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) count: u64,
    batches: u64,
    sealed_batches: u64,
    bytes: u64,
    pub(super) under_copied: u64,
}

impl Counts {
    fn of(segments: &[SegmentStatus]) -> Self {
        let mut counts = Self::default();
        for status in segments {
            counts.count += 1;
            counts.batches += status.held.len();
            counts.sealed_batches += status.sealed_batches;
            counts.bytes += status.bytes;
            counts.under_copied += u64::from(status.under_copied);
        }
        counts
    }

    fn to_json(&self) -> Value {
        json!({
            "count": self.count,
            "batches": self.batches,
            "sealed_batches": self.sealed_batches,
            "bytes": self.bytes,
            "under_copied": self.under_copied,
        })
    }
}

fn expiry_json(clock: &ClockStatus, retention: &RetentionStatus) -> Value {
    json!({
        "clock_in_doubt": clock.ahead_nanos.is_some(),
        "clock_ahead_seconds": clock.ahead_nanos.map(|nanos| nanos / 1_000_000_000),
        "retention_seconds": retention.retention.as_secs(),
        "shorter_retention": retention.shorter.map(|shorter| json!({
            "retention_seconds": shorter.retention.as_secs(),
            "takes_effect_after_seconds": shorter.after.as_secs(),
            "deletes_segments": shorter.segments,
            "deletes_batches": shorter.batches,
        })),
    })
}

fn stats_json(stats: &Stats) -> Value {
    json!({
        "batches": stats.batches,
        "raw_bytes": stats.raw_bytes,
        "tail_bytes": stats.tail_bytes,
        "sealed_raw_bytes": stats.sealed_raw_bytes,
        "sealed_stored_bytes": stats.sealed_stored_bytes,
        "wal_bytes": stats.wal_bytes,
        "table_bytes": stats.table_bytes,
        "fsyncs": stats.fsyncs,
    })
}

/// All results of [`member_state`], and `refused`.
pub(super) const MEMBER_STATES: &[&str] = &["live", "away", "leaving", "departed", "refused"];

fn member_state(member: &MemberStatus) -> &'static str {
    match (member.state, member.live) {
        (MemberState::Departed | MemberState::Left, _) => "departed",
        (MemberState::Leaving, _) => "leaving",
        (MemberState::Joined, true) => "live",
        (MemberState::Joined, false) => "away",
    }
}

/// Returns the state of a peer's disk from its gossip facts `disk` and `full`. A node whose disk is writable sets
/// neither of them.
fn peer_disk(state: &str, full: &str) -> String {
    match (state, full) {
        ("", "") => "writable".to_owned(),
        ("", _) => "full".to_owned(),
        (state, _) => state.to_owned(),
    }
}

fn disk_error(state: &DiskState) -> Option<&str> {
    match state {
        DiskState::Writable | DiskState::Full => None,
        DiskState::Failed(error) => Some(error),
    }
}

fn disk_state(state: &DiskState) -> &'static str {
    match state {
        DiskState::Writable => "writable",
        DiskState::Full => "full",
        DiskState::Failed(_) => "failed",
    }
}
