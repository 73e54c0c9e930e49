//! Checks that a host of weight 0 leaves a healthy mesh when it is stopped, and can return.

use std::time::Duration;

use logmesh_protocol::member::{MemberRow, MemberState};
use logmesh_protocol::replica::Input;
use logmesh_protocol::retention::Definitions;
use logmesh_protocol::segment::{Class, SegmentId};

use super::{answers_in_full, await_own_rows};
use crate::host::Host;
use crate::world::{World, node};

/// Stops a host of weight 0 in an idle mesh, if there is one, and starts it again.
pub(super) fn check(world: &mut World) -> Result<(), String> {
    let joined = |is_wanted: fn(&MemberRow) -> bool| {
        let row = |index| world.hosts[&node(index)].replica.as_ref().map(|replica| replica.row());
        world.indices().find(|index| row(*index).is_some_and(|row| row.state == MemberState::Joined && is_wanted(row)))
    };
    let (Some(going), Some(staying)) = (joined(|row| row.weight == 0), joined(|row| row.weight > 0)) else {
        return Ok(());
    };
    let table = |world: &World| world.hosts[&node(staying)].replica.as_ref().expect("it runs").members_table().clone();
    let losses = table(world).losses();
    world.send_input(going, Input::Stop);
    let (mut may_stay, mut may_be_missed) = (false, false);
    while world.is_up(going) {
        may_stay = keeps_what_others_refuse(world, going);
        may_be_missed = misses_what_has_expired(world, staying, going);
        world.run_for(STOP_STEP);
    }
    world.run_for(SPREAD_TIME);
    await_own_rows(world)?;
    may_be_missed |= misses_what_has_expired(world, staying, going);
    let has_left = !table(world).is_member(node(going));
    let is_complete = answers_in_full(world, staying, may_be_missed.then(|| node(going)));
    if !has_left && !may_stay {
        return Err(format!("short-lived hosts leave: {going} is still a member"));
    }
    if has_left && !is_complete {
        return Err(format!("short-lived hosts leave: answers are incomplete without {going}"));
    }
    world.start(going);
    world.run_for(SPREAD_TIME);
    if !table(world).is_member(node(going)) || table(world).losses() != losses {
        return Err(format!("short-lived hosts return: {going} is no member, or its disk counts as lost"));
    }
    Ok(())
}

/// Tells whether a host must still keep a segment that has expired on a member with a weight, which therefore does not
/// confirm it. Each node counts the notice period of a shorter retention by itself, and a clock can be in doubt or unproven.
fn keeps_what_others_refuse(world: &World, index: u16) -> bool {
    let host = &world.hosts[&node(index)];
    let Some(replica) = &host.replica else { return false };
    let takers = replica.members_table().members().filter(|row| row.state == MemberState::Joined && row.weight > 0);
    let takers: Vec<&Host> = takers.map(|row| &world.hosts[&row.node]).collect();
    let held = replica.segments().into_iter().filter(|status| !status.held.is_empty());
    let keeps = |id: &SegmentId| replica.awaits_proof(id) || !has_expired(world, host, id);
    held.map(|status| status.segment).any(|id| keeps(&id) && takers.iter().any(|taker| has_expired(world, taker, &id)))
}

/// Tells whether the `observer` still expects batches that it lacks, and that have expired on another host: on their
/// `origin`, which therefore does not hand them over, or on a holder. An observer may expect them for as long as its clock is
/// unconfirmed.
fn misses_what_has_expired(world: &World, observer: u16, origin: u16) -> bool {
    let (observer, origin) = (&world.hosts[&node(observer)], &world.hosts[&node(origin)]);
    let Some(replica) = &observer.replica else { return false };
    let held = replica.segments();
    let has = |id, count| held.iter().any(|status| status.segment == id && status.held.len() >= u64::from(count));
    let mut lacking = replica.heads_of(origin.id).counts.into_iter().filter(|(id, count)| !has(*id, *count));
    let is_expected = |id: &SegmentId| observer.announced.clock_unconfirmed || !has_expired(world, observer, id);
    // A holder may have got wider terms since it dropped the segment.
    let is_gone = |id: &SegmentId| has_expired(world, origin, id) || world.oracle.is_expired(id);
    lacking.any(|(id, _)| is_gone(&id) && is_expected(&id))
}

/// Tells whether a segment has expired by the retention or the budget that a host applies, and by the time that it is sure of.
fn has_expired(world: &World, host: &Host, segment: &SegmentId) -> bool {
    let Some(replica) = &host.replica else { return false };
    let definitions = Definitions::of(replica.policies());
    let class = |name: &str| definitions.named(name).map_or(Class::DEFAULT, |definition| definition.class);
    let status = replica.classes().into_iter().find(|status| class(&status.name) == segment.class());
    let time = replica.clock_status(host.now(world.nanos)).certain.saturating_sub(host.config.clock_skew_max);
    let Some(status) = status else { return false };
    // An eviction waits for the notice period of the host, and a class with an archive has none.
    let evicts = status.pending.is_none() && status.terms.archive.is_none();
    let is_evicted = evicts && definitions.named(&status.name).is_some_and(|it| segment.window < it.kept_from);
    is_evicted || segment.is_expired(time, status.terms.life())
}

const STOP_STEP: Duration = Duration::from_millis(200);
/// Time in which a changed row reaches all members.
const SPREAD_TIME: Duration = Duration::from_secs(5);
