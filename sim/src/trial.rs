//! Runs a random simulation and checks all guarantees of the mesh. In the first phase, faults are injected and safety
//! is checked. Then all faults end, and the mesh must converge and become idle within a time limit.

use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::config::Mechanisms;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::level::Levels;
use logmesh_protocol::query::Reason;
use logmesh_protocol::replica::{MemberState, Replica};
use logmesh_protocol::time::{TimeRange, Timestamp};

use crate::network::nanos;
use crate::oracle::Reads;
use crate::spec::{DiskQuality, Fault};
use crate::swarm::{FORWARDER_SEEDS_FROM, Plan, SHORT_LIVED_SEEDS_FROM, USUAL_SEEDS_FROM};
use crate::world::World;

mod departures;
mod duties;
mod forwarders;
mod short_lived;
mod unsent;

/// Result of a simulation.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// Violated guarantees. Each text begins with the name of the guarantee and a colon.
    pub broken: Vec<String>,
    /// Time from the end of all faults to convergence.
    pub converged_after: Option<Duration>,
    /// Number of acknowledged and of refused appends.
    pub appends: (u64, u64),
    /// Number of answers that were marked complete, and number of all other answers.
    pub claims: (u64, u64),
    /// Numbers of acknowledged batches, by whether queries returned them.
    pub reads: Reads,
    /// Number of expired segments that hosts dropped.
    pub expired: u64,
    /// Number of segments that hosts dropped in favour of the archive.
    pub offloaded: u64,
    /// Number of copies of batches that have lost records by erasures.
    pub erased: u64,
    /// Simulated time.
    pub lasted: Duration,
    /// Hash of all events.
    pub trace: u64,
    /// Event log, if it was requested.
    pub log: Vec<String>,
}

/// Runs a simulation to its end. Half of the usual seeds run a second time, with forwarders.
pub fn run(plan: &Plan, keeps_log: bool) -> Outcome {
    let seed = plan.spec.seed;
    if seed >= FORWARDER_SEEDS_FROM {
        return forwarders::run(plan, keeps_log);
    }
    let outcome = run_with_clients(plan, keeps_log);
    let has_second = outcome.broken.is_empty() && seed >= USUAL_SEEDS_FROM && !seed.is_multiple_of(2);
    has_second.then(|| forwarders::run(plan, keeps_log)).filter(|second| !second.broken.is_empty()).unwrap_or(outcome)
}

fn run_with_clients(plan: &Plan, keeps_log: bool) -> Outcome {
    let mut world = World::of(&plan.spec);
    world.keeps_log = keeps_log;
    let has_duties = duties::add(&mut world, plan.spec.seed);
    if !keeps_log {
        world.log.clear();
    }
    while world.age() < plan.healed_at && world.oracle.broken.is_empty() {
        world.run_for(STEP);
        world.measure();
        world.check_always();
    }
    let converged = if world.oracle.broken.is_empty() { Some(check_recovery(plan, &mut world)) } else { None };
    let mut broken = std::mem::take(&mut world.oracle.broken);
    broken.extend(converged.as_ref().and_then(|converged| converged.as_ref().err().cloned()));
    let mut outcome = Outcome {
        broken,
        converged_after: converged.and_then(Result::ok),
        appends: (world.oracle.acknowledged_count, world.oracle.refused_count),
        claims: world.oracle.claims,
        reads: world.oracle.reads(),
        expired: world.expired_count,
        offloaded: world.offloaded_count,
        erased: world.hosts.values().flat_map(|host| host.disk.records()).filter(|batch| batch.erased != 0).count()
            as u64,
        lasted: world.age(),
        trace: world.trace,
        log: Vec::new(),
    };
    // Some checks leave hosts down.
    let is_healthy = world.hosts.values().all(|host| host.replica.is_some());
    if has_duties && is_healthy && outcome.broken.is_empty() && plan.spec.config.depart_after > DEPARTURES_CHECKED_MAX {
        outcome.broken.extend(duties::check(&mut world).err());
    }
    Outcome { log: world.log, ..outcome }
}

/// Ends all faults and checks that the mesh recovers. Returns the time until it converged.
fn check_recovery(plan: &Plan, world: &mut World) -> Result<Duration, String> {
    world.note(|| "all faults end".to_owned());
    heal(plan, world);
    let bound = CONVERGENCE_MAX + CONVERGENCE_PER_NODE * world.hosts.len() as u32;
    let took = world.converge_within(bound).map_err(|why| format!("convergence: {why}"))?;
    if rises_soon(plan) {
        world.await_rise()?;
    }
    world.check_always();
    world.check_deletions_converged();
    // After convergence, gossip needs some time to report which nodes are up.
    world.run_for(GOSSIP_DELAY);
    await_own_rows(world)?;
    for index in world.indices().filter(|index| world.is_up(*index)).take(QUERIED_MAX).collect::<Vec<_>>() {
        world.query(index);
    }
    // A node with an unknown loss cannot leave.
    for node in world.indices() {
        if world.host(node).replica.as_ref().is_some_and(Replica::has_unknown_loss) {
            world.inject(&Fault::AcceptLoss { node });
        }
    }
    world.check();
    let reads = world.oracle.reads();
    if reads.lost > 0 && !plan.damages_disks {
        return Err(format!("acknowledged batches become visible: {} are in no answer", reads.lost));
    }
    let first = world.indices().find(|index| world.is_up(*index));
    if !plan.damages_disks && first.is_some_and(|index| !answers_in_full(world, index, None)) {
        // All nodes are up and have the same data, and nothing was damaged, so the answer must be complete.
        return Err("a healthy mesh gives complete answers: one is incomplete".to_owned());
    }
    check_idle(plan, world)?;
    world.check_duties_have_settled()?;
    let rots = plan.spec.timeline.iter().any(|(_, fault)| matches!(fault, Fault::FlipBits { .. }));
    if rots && plan.spec.seed.is_multiple_of(SCRUB_CHECKED_EVERY) {
        check_scrub(plan, world)?;
    }
    if plan.spec.config.cancel_period != Config::default().cancel_period {
        world.check_lifetimes()?;
    }
    if !plan.damages_disks && !plan.stays_disabled {
        short_lived::check(world)?;
    }
    if plan.spec.config.depart_after <= DEPARTURES_CHECKED_MAX {
        departures::check(world, plan.spec.config.depart_after, plan.spec.seed)?;
    } else if plan.spec.seed >= SHORT_LIVED_SEEDS_FROM && plan.spec.seed.is_multiple_of(UNSENT_CHECKED_EVERY) {
        unsent::check(world, plan.spec.seed / UNSENT_CHECKED_EVERY);
    }
    Ok(took)
}

/// Queries a host, and tells whether the answer is complete, except for batches that have expired on some hosts and that this
/// one still expects. Such batches can be in a damaged object, or in the heads of the node `outlived`.
fn answers_in_full(world: &mut World, index: u16, outlived: Option<NodeId>) -> bool {
    let Some(answer) = world.completeness(index) else { return false };
    let has_nodes = answer.missing.iter().all(|it| it.reason == Reason::Unreadable && Some(it.node) == outlived);
    has_nodes && answer.unjoined.is_none() && (answer.archive.is_empty() || world.has_expired_damage())
}

/// Waits if a node is just saving or spreading a change of its own row, because it has left or has released its segments.
/// Answers are incomplete meanwhile, and the queries of the checks take no time in which the row could spread.
fn await_own_rows(world: &mut World) -> Result<(), String> {
    let knows = |replica: &Replica, other: &Replica| replica.members_table().row(other.id()) == Some(other.row());
    // Each node can release its segments once, and leave once.
    for _ in 0..=2 * world.hosts.len() {
        let running = || world.hosts.values().filter_map(|host| host.replica.as_ref());
        // A node that has left answers surveys until it stops.
        let is_asked = |state: MemberState| state.is_member() || state == MemberState::Left;
        let asked = || running().filter(|replica| is_asked(replica.row().state));
        if running().all(|replica| knows(replica, replica) && asked().all(|other| knows(other, replica))) {
            return Ok(());
        }
        world.run_for(GOSSIP_DELAY);
    }
    Err("convergence: a node does not publish its own row".to_owned())
}

/// Tells whether the level can rise during the simulation.
fn rises_soon(plan: &Plan) -> bool {
    plan.spec.config.rise_after < Config::default().rise_after
}

fn heal(plan: &Plan, world: &mut World) {
    world.inject(&Fault::HealAll);
    world.heal_duties();
    let mechanisms = if plan.stays_disabled { plan.spec.config.mechanisms } else { Mechanisms::default() };
    for index in world.indices() {
        // Only refused releases are replaced, because a mix of this release and the previous one must converge, too.
        let must_go = |release| release != Levels::KNOWN && (rises_soon(plan) || world.refuses(release));
        let host = &world.hosts[&crate::world::node(index)];
        let (is_refused, is_outdated) = (must_go(host.release), must_go(host.config.levels));
        let now = world.nanos;
        let host = world.host(index);
        host.quality = DiskQuality::default();
        host.disk.clear_faults();
        (host.slowness, host.drop_slowness, host.crash_point) = (0, 0, None);
        let has_failed = host.disk.has_failed;
        host.stalled_until = host.stalled_until.min(now);
        if Duration::from_nanos(host.clock.skew(now).unsigned_abs()) > host.config.clock_skew_max {
            host.clock.set_skew(now, 0);
            // Pending appends have timestamps of the wrong clock, so the node may refuse them.
            host.exempt_until = host.exempt_until.max(now);
        }
        host.config.mechanisms = mechanisms;
        if is_outdated {
            host.config.levels = Levels::KNOWN;
        }
        if let Some(replica) = &mut host.replica {
            replica.set_mechanisms(mechanisms);
        }
        world.hosts.pause(index, world.hosts.paused_until(index).min(now));
        if (is_refused || has_failed) && world.is_up(index) {
            world.crash(index);
        }
        if !world.is_up(index) {
            world.start(index);
        }
    }
    // Nodes that are shutting down must finish before they can start again.
    world.run_for(plan.spec.config.stop_timeout + STOP_SLACK);
    for index in world.indices() {
        if !world.is_up(index) {
            world.start(index);
        }
    }
    world.run_for(plan.spec.config.stop_timeout);
}

/// Checks that the mesh becomes idle after convergence: surplus copies are dropped, leaving nodes leave, tails are
/// sealed, erased records are gone, and traffic stops.
fn check_idle(plan: &Plan, world: &mut World) -> Result<(), String> {
    let (begin, mut was_idle) = (world.nanos, false);
    loop {
        let (before, offloaded, held) = (world.network.traffic, world.offloaded_count, world.segment_counts().sum());
        world.run_for(QUIET_PERIOD);
        if plan.spec.config.shed_pause.is_some() {
            world.measure();
        }
        let after = world.network.traffic;
        let moved = after.data_bytes - before.data_bytes;
        let moves = (moved > 0).then(|| format!("{moved} bytes of data were sent in the last {QUIET_PERIOD:?}"));
        if let Some(why) = unfinished_work(plan, world)
            .or_else(|| world.unfinished_erasure())
            .or_else(|| world.unfinished_archive())
            .or(moves)
            .or_else(|| (world.offloaded_count > offloaded).then(|| "hosts still offload segments".to_owned()))
        {
            if world.nanos - begin > nanos(IDLE_MAX + plan.spec.config.shed_pause.unwrap_or_default() * SHED_PAUSES_MAX)
            {
                return Err(format!("the mesh becomes idle: {why}"));
            }
            continue;
        }
        let per_node = (after.message_bytes - before.message_bytes) / QUIET_PERIOD.as_secs() / world.hosts.len() as u64;
        if per_node > IDLE_BYTES_PER_SECOND && !plan.damages_disks {
            // The period in which the work ends still has its messages. A whole handover can fit into one.
            if world.segment_counts().sum::<usize>() < held || !std::mem::replace(&mut was_idle, true) {
                continue;
            }
            return Err(format!("an idle mesh is quiet: each node sends {per_node} bytes per second"));
        }
        world.check_always();
        return if plan.damages_disks { Ok(()) } else { world.check_sharing() };
    }
}

/// Checks that the scrub finds corrupt batches that no query reads. The time limit is two scrub periods plus some time
/// per segment.
fn check_scrub(plan: &Plan, world: &mut World) -> Result<(), String> {
    let bound =
        2 * plan.spec.config.scrub_period + SCRUB_TIME_PER_SEGMENT * world.segment_counts().max().unwrap_or(0) as u32;
    let begin = world.nanos;
    while let Some(corrupt) = world.corrupted() {
        if world.nanos - begin > nanos(bound) {
            return Err(format!("bit rot is found: {corrupt}"));
        }
        world.run_for(QUIET_PERIOD);
    }
    world.check_always();
    Ok(())
}

fn unfinished_work(plan: &Plan, world: &World) -> Option<String> {
    let running = || world.hosts.values().filter_map(|host| host.replica.as_ref());
    // If no intact copy of a batch is left, holders cannot confirm that they have it. Other nodes then keep their
    // surplus copies, and leaving nodes cannot leave.
    let may_stay = plan.damages_disks && world.oracle.has_lost();
    for replica in running() {
        let left = replica.footprint().into_iter().find(|size| size.passes && size.now > 0);
        if let Some(size) = left {
            return Some(format!("{:?} has {} {}", replica.id(), size.now, size.name));
        }
        if !may_stay && (plan.spec.config.mechanisms.handover || !plan.stays_disabled) {
            let surplus = surplus(world, replica);
            if surplus.is_some() {
                return surplus;
            }
        }
    }
    if let Some(unmoved) = world.unmoved().filter(|_| !may_stay) {
        return Some(unmoved);
    }
    let table = running().next()?.members_table();
    let joined = table.members().filter(|row| row.state == MemberState::Joined && row.weight > 0).count();
    // A node whose clock is behind keeps segments that have expired on all others, so no other node confirms that it can
    // drop them. It leaves once its clock is confirmed, which can take a day.
    let is_sure = |node: &NodeId| {
        let host = &world.hosts[node];
        let status = host.replica.as_ref().map(|replica| replica.clock_status(host.now(world.nanos)));
        status.is_none_or(|status| status.ahead_nanos.is_none())
    };
    let can_leave = |node: &NodeId| is_sure(node) && !awaits_deleted_batch(world, node) && !awaits_proof(world, node);
    let leaving = table.members().find(|row| row.state == MemberState::Leaving && can_leave(&row.node));
    let leaving = leaving.filter(|_| joined >= usize::from(plan.spec.config.copies) && !may_stay)?;
    Some(format!("{:?} has not left", leaving.node))
}

/// Tells whether a node waits for a damaged batch that no host has, because the other copies were deleted before their class
/// was extended. The oracle counts such a batch as expired, not as lost.
fn awaits_deleted_batch(world: &World, node: &NodeId) -> bool {
    let Some(replica) = &world.hosts[node].replica else { return false };
    let damaged = replica.survey(&TimeRange { start: Timestamp::MIN, end: Timestamp::MAX }, &[]).damaged;
    damaged.into_iter().filter(|(segment, _)| world.oracle.is_expired(segment)).any(|(segment, seqs)| {
        !world.hosts.values().fold(seqs, |seqs, host| seqs.difference(&host.disk.held(segment))).is_empty()
    })
}

/// Tells whether a new node has an expired segment that a holder lacks, and may not abandon it before its clock is proven.
fn awaits_proof(world: &World, node: &NodeId) -> bool {
    let Some(replica) = &world.hosts[node].replica else { return false };
    replica.segments().iter().any(|status| {
        let lacks = |holder| !world.hosts[holder].disk.held(status.segment).is_superset(&status.held);
        replica.awaits_proof(&status.segment)
            && world.oracle.is_expired(&status.segment)
            && status.holders.iter().any(lacks)
    })
}

/// Describes a segment that a node should have dropped, because it is not a holder. Returns `None` if there is none.
fn surplus(world: &World, replica: &Replica) -> Option<String> {
    let is_member = replica.members_table().row(replica.id()).is_some_and(|row| row.state == MemberState::Joined);
    let segments = replica.segments().into_iter().filter(|status| is_member && !status.held.is_empty());
    let mut segments = segments.filter(|status| !world.is_expiring(&status.segment));
    let kept = segments.find(|status| !status.holders.contains(&replica.id()) && !status.holders.is_empty())?;
    Some(format!("{:?} keeps {} surplus batches of {:?}", replica.id(), kept.held.len(), kept.segment))
}

/// Interval between checks of the guarantees that must hold at all times.
const STEP: Duration = Duration::from_secs(1);
/// Time limit for convergence after all faults have ended. It covers several repair rounds with each peer, and a scrub
/// that finds corrupt batches.
const CONVERGENCE_MAX: Duration = Duration::from_secs(240);
/// Time added to the limit for each node, because repair rounds visit the peers in turn.
const CONVERGENCE_PER_NODE: Duration = Duration::from_secs(4);
/// Time limit for the mesh to become idle after convergence.
const IDLE_MAX: Duration = Duration::from_secs(120);
/// Further time for nodes to shed segments and to take some back, in pauses between their steps.
const SHED_PAUSES_MAX: u32 = 200;
/// Time without traffic after which the mesh counts as idle.
const QUIET_PERIOD: Duration = Duration::from_secs(10);
/// Maximum message traffic of an idle node in bytes per second, without gossip. This is enough for one repair
/// comparison every two seconds.
const IDLE_BYTES_PER_SECOND: u64 = 1_000;
/// The scrub is checked only for seeds that are multiples of this number, because the check takes as long as the rest
/// of a simulation.
const SCRUB_CHECKED_EVERY: u64 = 4;
/// Scrub time per segment, including the pause after it.
const SCRUB_TIME_PER_SEGMENT: Duration = Duration::from_secs(2);
/// Departures are checked only if `depart_after` is at most this long.
const DEPARTURES_CHECKED_MAX: Duration = Duration::from_secs(60);
/// A stop that cannot hand over is checked only for seeds that are multiples of this number.
const UNSENT_CHECKED_EVERY: u64 = 3;
const GOSSIP_DELAY: Duration = Duration::from_secs(5);
const STOP_SLACK: Duration = Duration::from_secs(5);
/// Maximum number of nodes that are queried after convergence.
const QUERIED_MAX: usize = 6;
