//! Checks that duties get their turns on each side of a partition, have one leader after the faults, and lose no state.

use std::time::Duration;

use logmesh_protocol::duty::{FAR_PATIENCE, KEEPERS};

use super::number_of;
use crate::network::nanos;
use crate::world::{World, node};

impl World {
    /// Ends the faults of duties, and notes the states that must survive.
    pub(crate) fn heal_duties(&mut self) {
        let Some(duties) = &mut self.duties else { return };
        duties.is_troubled = false;
        duties.muted.clear();
        duties.hosts.iter_mut().for_each(|host| host.learns_at.fill(0));
        let mut held = Vec::new();
        for index in self.indices() {
            let now = self.hosts[&node(index)].now(self.nanos);
            let Some(run) = self.run_of(index) else { continue };
            for duty in &run.known {
                let states = run.roster.states(now, &duty.to_string());
                held.extend(states.iter().filter_map(|state| Some((index, run.boot, *duty, number_of(&state.bytes)?))));
            }
        }
        self.duties().held = held;
    }

    /// Checks that each duty has had one leader for a while, whose turns descend from the states that the candidates had
    /// when the faults ended.
    pub(crate) fn check_duties_have_settled(&mut self) -> Result<(), String> {
        if self.duties.is_none() || self.candidates().is_empty() {
            return Ok(());
        }
        let (candidates, since) = (self.candidates(), self.nanos.saturating_sub(nanos(SETTLED_TIME)));
        let duties = self.duties.as_ref().expect("it was checked");
        for (duty, turns) in duties.turns.iter().enumerate() {
            let first = turns.partition_point(|turn| turn.began_at < since);
            let Some(last) = turns[first..].last() else {
                return Err(format!("duties get their turns: {duty} has had none for {SETTLED_TIME:?} without faults"));
            };
            if let Some(number) = (first + 1..turns.len()).find(|at| !turns[*at].lineage.contains(*at as u32 - 1)) {
                return Err(format!("a duty has one leader: turn {number} of {duty} ignores the one before it"));
            }
            for (index, boot, _, number) in duties.held.iter().filter(|held| held.2 == duty) {
                let has_stayed = candidates.contains(index) && self.hosts[&node(*index)].boot == *boot;
                if has_stayed && !last.lineage.contains(*number) {
                    return Err(format!(
                        "states of duties survive: turn {number} of {duty} on {:?} is lost",
                        node(*index)
                    ));
                }
            }
        }
        Ok(())
    }

    /// Leaves all further checks of duties to the caller, and ends the queries, which would only cost time.
    pub(crate) fn isolate_duties(&mut self) {
        (self.duties().is_watched, self.spec.query_every) = (false, None);
    }

    /// Returns the hosts that can lead duties.
    pub(crate) fn candidates(&mut self) -> Vec<u16> {
        self.indices().filter(|index| self.run_of(*index).is_some_and(|run| run.is_candidate)).collect()
    }

    /// Checks that each candidate has recently been connected to a host on which each of its duties has had a turn.
    pub(super) fn check_duties_are_served(&mut self) {
        let (now, candidates) = (self.nanos, self.candidates());
        let sides = self.sides();
        let duties = self.duties.as_mut().expect("the simulation has duties");
        for (side, duty) in sides.iter().flat_map(|side| (0..duties.intervals.len()).map(move |duty| (side, duty))) {
            let latest = side.iter().map(|index| duties.hosts[usize::from(*index)].began_at[duty]).max().unwrap_or(0);
            for index in side {
                let host = &mut duties.hosts[usize::from(*index)];
                let can_lead = candidates.contains(index) && host.learns_at[duty] <= now;
                let served_at = &mut host.served_at[duty];
                *served_at =
                    if can_lead && self.hosts.paused_until(*index) <= now { latest.max(*served_at) } else { now };
                if now - *served_at > nanos(duties.intervals[duty] + takeover_max(duties.lacking[duty])) {
                    *served_at = now;
                    let host = node(*index);
                    self.oracle.broken.push(format!("duties get their turns: {duty} has none on the side of {host:?}"));
                }
            }
        }
    }

    /// Returns the groups of hosts that are connected by links that work in at least one direction.
    fn sides(&self) -> Vec<Vec<u16>> {
        let reaches = |from, to| self.network.reaches(self.nanos, node(from), node(to));
        let (mut sides, mut left): (Vec<Vec<u16>>, Vec<u16>) = (Vec::new(), self.indices().collect());
        while let Some(first) = left.pop() {
            let (mut side, mut next) = (vec![first], 0);
            while let Some(one) = side.get(next).copied() {
                side.extend(left.extract_if(.., |other| reaches(one, *other) || reaches(*other, one)));
                next += 1;
            }
            sides.push(side);
        }
        sides
    }
}

/// Returns the time limit for a takeover if `lacking` hosts do not know the duty. If these can be all near candidates, a far
/// one must find that out. It waits for each node ahead of it, and begins again when it restarts.
fn takeover_max(lacking: u32) -> Duration {
    TAKEOVER_MAX + if lacking as usize > KEEPERS { FAR_PATIENCE * lacking } else { Duration::ZERO }
}

/// Maximum time beyond its interval for which a duty has no turn while faults follow each other.
const TAKEOVER_MAX: Duration = Duration::from_secs(40);
/// Time in which each duty must have had one leader.
const SETTLED_TIME: Duration = Duration::from_secs(10);
