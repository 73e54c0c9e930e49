//! Collects the state of a node and its mesh, for `logmesh status`.

use std::time::Duration;

use logmesh_access::{Grant, Right, StoredToken, TOKEN_ROWS};
use logmesh_alerts::silences;
use logmesh_api::archive::Archive;
use logmesh_api::hosts::Forwarding;
use logmesh_api::status::{
    Balance, CutRecords, DoubtfulTimes, Expiry, Job, JobFailure, JobState, Member, MemberState, MeshLevel, NodeState,
    OlderToken, RefusedPeer, Repair, Segment, SegmentTotals, ShorterRetention, SocketDrops, Status, Store,
};
use logmesh_intake::rules::idle;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::{BalanceStatus, ClockStatus, LevelStatus, RepairStatus, Replica, RetentionStatus};
use logmesh_protocol::time::TimeRange;
use logmesh_query::locked_out::LockedOut;
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_runtime::jobs::Phase;
use logmesh_runtime::mesh;
use logmesh_runtime::policies::PolicyTable;
use logmesh_runtime::policies::kinds::{Join, Kind};
use logmesh_runtime::policies::retention::is_far_exceeded;
use logmesh_settings::config::listen::setting_against;
use logmesh_store::Stats;

use super::{receivers, retention, settings};
use crate::app::App;
use crate::app::secrets::SavedSecrets;

/// Returns the state as far as `grant` may see it, or `None` if the state machine has stopped.
pub(super) async fn whole(app: &App, grant: &Grant) -> Option<Status> {
    let forwarding = delivery(app, grant).await;
    let Overview { members, segments, repair: repair_status } = overview(app).await?;
    let expiry = app.mesh.ask(|replica, now| expiry(&replica.clock_status(now), &replica.retention_status())).await?;
    let deletion_count =
        app.mesh.ask(|replica, _| replica.deletions().rows().filter(|row| !row.is_cancelled).count()).await?;
    let classes = app.mesh.ask(|replica, _| replica.classes()).await?;
    let balance = balance(app.mesh.ask(|replica, _| replica.balance_status()).await?);
    let levels = app.mesh.ask(|replica, _| replica.level_status()).await?;
    let locked_out = app.queries.coordinator.locked_out().await.ok()?;
    let exceeded = classes.iter().filter(|class| is_far_exceeded(class));
    let state = match *app.state.borrow() {
        mesh::NodeState::Running => NodeState::Running,
        mesh::NodeState::Leaving => NodeState::Leaving,
        mesh::NodeState::Left => NodeState::Left,
        mesh::NodeState::Stopping => NodeState::Stopping,
    };
    let (join, unready_reason) = (app.join.borrow().clone(), app.unready_reason());
    let (mut drop_rules, mut drops) = app.intake.drops();
    drop_rules.retain(|rule| rule.definition.tenant.as_ref().is_none_or(|tenant| grant.covers(tenant)));
    drops.retain(|drops| grant.covers(&drops.tenant));
    let idle_days = |name: &String| Some((name.clone(), idle::days(&app.policies.table(), name, Clock::timestamp())?));
    let (members_without_secret, older_tokens) = unsafe_past(app, grant);
    let status = Status {
        node: app.node.to_string(),
        name: app.config.own.name.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        restricted: false,
        ready: unready_reason.is_none(),
        unready_reason,
        no_peer_answers: join.cause().map(str::to_owned),
        undecryptable_sources: undecryptable_sources(app, &locked_out),
        outsiders: outsiders(app, &locked_out, &members),
        members_without_secret,
        older_tokens,
        copies: app.settings.current().copies.into(),
        mesh_settings: settings::values(app),
        state,
        disk: app.disk(),
        balance,
        deletion_count,
        policy_count: count_refused(&app.policies.table()),
        drop_rules: drop_rules.iter().map(|rule| rule.name.clone()).collect(),
        idle_rules: drop_rules.iter().filter_map(|rule| idle_days(&rule.name)).collect(),
        drops,
        alerts: receivers::delivery_of(app, |tenant| grant.covers(tenant)),
        collect: collection(app, grant),
        doubtful_times: doubtful_times(app),
        cut_records: cut_records(app),
        socket_drops: socket_drops(app),
        expiry,
        exceeded_budgets: exceeded.map(retention::show).collect(),
        archive: archive_for(app, grant).await,
        members,
        forwarders: app.forwarders_status(grant),
        forwarding,
        level: Some(level(app, &levels)),
        message_versions: levels.levels.to_string(),
        refused: refused(app, &levels),
        segments,
        store: store(&app.store.stats()),
        repair: repair(&repair_status),
        kubernetes_problems: app.lifecycle.problems.lock().values().flatten().cloned().collect(),
        jobs: jobs(app),
    };
    Some(if grant.covers_all() { status } else { without_volume(status) })
}

/// Returns the state of a forwarder's delivery.
async fn delivery(app: &App, grant: &Grant) -> Option<Forwarding> {
    let forwarding = app.forwarding.as_ref()?;
    let is_outdated = !forwarding.wait_for_count().await;
    Some(Forwarding { is_outdated, ..forwarding.status(grant.covers_all()) })
}

/// Returns the members that may still use a former secret, and the tokens from before the mesh was safe.
fn unsafe_past(app: &App, grant: &Grant) -> (Vec<String>, Vec<OlderToken>) {
    let SavedSecrets { members, tokens, .. } = app.secrets.borrow().clone();
    let (waiting, seen) = (&members.unwrap_or_default() - &app.gossip.peers_with_secret(), app.seen.borrow().clone());
    let (table, now) = (app.policies.table(), Clock::timestamp());
    // A stranger could write any row while a member let it join, so the mark alone does not suffice.
    let is_older = |(key, row): &(&str, &str)| tokens.contains(*key) || !StoredToken::from(*row).has_checked_maker();
    let rows = table.with_prefix(TOKEN_ROWS).filter(|_| grant.has(Right::Admin)).filter(is_older);
    let grants = rows.filter_map(|(_, row)| StoredToken::from(row).grant());
    let older = grants.filter(|token| token.expires.is_none_or(|expires| expires > now)).map(|token| OlderToken {
        rights: token.rights.iter().map(|right| right.name().to_owned()).collect(),
        id: token.id.unwrap_or_default(),
        name: token.name,
    });
    (waiting.into_iter().map(|node| seen.called(node)).collect(), older.collect())
}

/// Returns the number of policies that keep a node from joining another mesh.
fn count_refused(table: &PolicyTable) -> usize {
    let is_refused = |(key, _): &(&str, &str)| matches!(Kind::of(key).declared().join, Join::Refused);
    table.with_prefix("").filter(is_refused).count() + silences::in_force(table, Clock::timestamp()).len()
}

/// Removes the sums over all tenants, from which a client could subtract its own records. Problems and backlogs stay.
fn without_volume(mut status: Status) -> Status {
    let SegmentTotals { count, under_copied, .. } = status.segments;
    status.segments = SegmentTotals { count, under_copied, ..SegmentTotals::default() };
    (status.repair.batches_received, status.repair.bytes_received) = (0, 0);
    status.members.iter_mut().for_each(|member| member.usage = None);
    status.exceeded_budgets.iter_mut().for_each(|class| (class.used_bytes, class.pending) = (0, None));
    Status { restricted: true, store: Store::default(), doubtful_times: Vec::new(), cut_records: Vec::new(), ..status }
}

/// Returns the state of the archive. Only admins learn where it is, which its errors also say.
async fn archive_for(app: &App, grant: &Grant) -> Option<Archive> {
    let mut state = app.archive_state().await?;
    if !grant.has(Right::Admin) {
        state.location = None;
        state.problems.fill("the archive has a problem; the details need an admin's token".to_owned());
    }
    Some(state)
}

/// What both `logmesh status` and `/metrics` show.
pub(super) struct Overview {
    pub(super) members: Vec<Member>,
    pub(super) segments: SegmentTotals,
    pub(super) repair: RepairStatus,
}

/// Returns the overview, or `None` if the state machine has stopped.
pub(super) async fn overview(app: &App) -> Option<Overview> {
    let members = app.members().await?;
    let counts = |replica: &Replica, now| (totals(replica), replica.repair_status(now));
    let (segments, repair) = app.mesh.ask(counts).await?;
    Some(Overview { members, segments, repair })
}

/// Returns the state of collection. Only readers of all collected logs get its counts, and its messages, which quote labels
/// and paths.
fn collection(app: &App, grant: &Grant) -> Option<logmesh_collect::Status> {
    let mut status = app.metrics.collection.status()?;
    let settings = &app.config.collect;
    let is_covered = if settings.namespace_tenants { grant.covers_all() } else { grant.covers(&settings.tenant) };
    let is_reader = is_covered && grant.selector.is_none();
    if !is_reader {
        let warnings = status.sources.iter_mut().flat_map(|source| &mut source.warnings);
        warnings.for_each(|warning| (warning.file, warning.lines) = ("a file".to_owned(), 0));
        status.sources.iter_mut().for_each(|source| (source.records, source.dropped) = (0, 0));
        let problems = status.sources.iter_mut().map(|source| &mut source.problem);
        for message in problems.chain([&mut status.last_rejection, &mut status.blocked]).flatten() {
            "the details need a token that can read all collected logs".clone_into(message);
        }
    }
    Some(status)
}

fn doubtful_times(app: &App) -> Vec<DoubtfulTimes> {
    let rows = app.metrics.doubts.seen().into_iter().map(|((protocol, doubt), seen)| DoubtfulTimes {
        protocol: protocol.to_owned(),
        cause: doubt.to_string(),
        setting: setting_against(protocol, doubt).map(str::to_owned),
        records: seen.records,
        last_seconds_ago: seen.last.elapsed().as_secs_f64(),
    });
    rows.collect()
}

fn cut_records(app: &App) -> Vec<CutRecords> {
    let rows = app.metrics.cuts.seen().into_iter().map(|(protocol, cuts)| CutRecords {
        protocol: protocol.to_owned(),
        limits: cuts.limits.into_iter().map(str::to_owned).collect(),
        records: cuts.records,
        last_seconds_ago: cuts.last.elapsed().as_secs_f64(),
    });
    rows.collect()
}

fn socket_drops(app: &App) -> Vec<SocketDrops> {
    let rows = app.metrics.listeners.drops().into_iter().map(|((protocol, reason), (count, last))| SocketDrops {
        protocol: protocol.into_owned(),
        reason: reason.into_owned(),
        count,
        last_seconds_ago: Duration::from_nanos(TimeRange { start: last, end: Clock::timestamp() }.nanos())
            .as_secs_f64(),
    });
    rows.collect()
}

fn jobs(app: &App) -> Vec<Job> {
    let jobs = app.jobs.states().into_iter().map(|(name, job)| Job {
        name,
        state: match job.phase {
            Phase::Running => JobState::Running,
            Phase::Down => JobState::Down,
            Phase::Finished => JobState::Finished,
        },
        restarts: job.restarts,
        last_failure: job
            .last_failure
            .map(|(at, failure)| JobFailure { reason: failure.to_string(), seconds_ago: at.elapsed().as_secs_f64() }),
    });
    jobs.collect()
}

fn level(app: &App, status: &LevelStatus) -> MeshLevel {
    MeshLevel {
        number: status.levels.lowest().number(),
        next: status.levels.next().map(|next| next.number()),
        waits_for: status.waits_for.iter().map(|node| app.seen.borrow().called(*node)).collect(),
        rises_in_seconds: status.left.map(|left| left.as_secs()),
    }
}

/// Returns the peers that this node refuses, each with the reason.
fn refused(app: &App, status: &LevelStatus) -> Vec<RefusedPeer> {
    let (seen, strays) = (app.seen.borrow(), status.strays.iter().map(|(node, why)| (node, why.to_string())));
    let reasons = seen.refused.iter().map(|(node, why)| (node, why.to_string())).chain(strays);
    reasons.map(|(node, reason)| RefusedPeer { node: node.to_string(), reason }).collect()
}

/// Returns the addresses that recently sent gossip that this node cannot decrypt, and those of members that peers report.
fn undecryptable_sources(app: &App, locked_out: &LockedOut) -> Vec<String> {
    let own = app.gossip.undecryptable_sources();
    let reported = Vec::from_iter(locked_out.addresses().filter(|at| !own.contains(at)));
    own.iter().chain(&reported).map(ToString::to_string).collect()
}

/// Returns the sources of undecryptable gossip that are neither members nor seeds. Another mesh keeps calling the former
/// addresses of its nodes, and this node may have received one of them.
fn outsiders(app: &App, locked_out: &LockedOut, members: &[Member]) -> Vec<String> {
    // An absent member may have returned at any address, and accept records there.
    if members.iter().any(|member| !member.own && member.state != MemberState::Live) {
        return Vec::new();
    }
    let seeds = app.gossip.other_seeds().into_iter().flat_map(|seed| seed.addresses);
    let expected = Vec::from_iter(seeds.chain(locked_out.addresses()));
    app.gossip.undecryptable_sources().iter().filter(|at| !expected.contains(at)).map(ToString::to_string).collect()
}

/// Returns the segments that this node holds or knows of.
pub(super) async fn segments(app: &App) -> Option<Vec<Segment>> {
    let segments = app.mesh.ask(|replica, _| replica.segments()).await?;
    let rows = segments.iter().map(|status| Segment {
        segment: status.segment.to_string(),
        window_start: rfc3339(status.segment.window.start()),
        origin: status.segment.origin().to_string(),
        part: status.segment.part,
        held_batches: status.held.len(),
        head_batches: status.head,
        root: status.root.map(|root| root.to_string()),
        holders: status.holders.iter().map(NodeId::to_string).collect(),
        sealed_batches: status.sealed_batches,
        bytes: status.bytes,
        under_copied: status.under_copied,
    });
    Some(rows.collect())
}

fn totals(replica: &Replica) -> SegmentTotals {
    let logmesh_protocol::replica::SegmentTotals { count, batches, sealed_batches, bytes } = replica.segment_totals();
    SegmentTotals { count, batches, sealed_batches, bytes, under_copied: replica.under_copied().count() as u64 }
}

fn balance(BalanceStatus { has_released, moving_bytes, is_stuck, handover, .. }: BalanceStatus) -> Balance {
    let remaining_seconds = handover.time.map(|time| time.as_secs());
    Balance { has_released, moving_bytes, is_stuck, unconfirmed_batches: handover.batches, remaining_seconds }
}

fn expiry(clock: &ClockStatus, retention: &RetentionStatus) -> Expiry {
    Expiry {
        clock_in_doubt: clock.ahead_nanos.is_some(),
        clock_ahead_seconds: clock.ahead_nanos.map(|nanos| nanos / 1_000_000_000),
        retention_seconds: retention.retention.as_secs(),
        shorter_retention: retention.shorter.map(|shorter| ShorterRetention {
            retention_seconds: shorter.retention.as_secs(),
            takes_effect_after_seconds: shorter.after.as_secs(),
            deletes_segments: shorter.segments,
            deletes_batches: shorter.batches,
        }),
    }
}

fn store(stats: &Stats) -> Store {
    Store {
        batches: stats.batches,
        raw_bytes: stats.raw_bytes,
        tail_bytes: stats.tail_bytes,
        sealed_raw_bytes: stats.sealed_raw_bytes,
        sealed_stored_bytes: stats.sealed_stored_bytes,
        wal_bytes: stats.wal_bytes,
        table_bytes: stats.table_bytes,
        fsyncs: stats.fsyncs,
    }
}

fn repair(repair: &RepairStatus) -> Repair {
    Repair {
        has_lost_store: repair.has_unknown_loss,
        rounds: repair.rounds,
        in_sync: repair.in_sync,
        last_round_seconds_ago: repair.last_round.map(|ago| ago.as_secs_f64()),
        batches_received: repair.batches_received,
        bytes_received: repair.bytes_received,
        damaged_batches: repair.damaged_batches,
        unrestored_batches: repair.unrestored_batches,
        missing_batches: repair.refill.batches,
        remaining_seconds: repair.refill.time.map(|time| time.as_secs()),
        oldest_check_seconds_ago: repair.scrub.oldest_check.map(|ago| ago.as_secs()),
        is_scrub_overdue: repair.scrub.is_overdue,
    }
}
