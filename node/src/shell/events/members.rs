//! Events about other members: they go away, return and leave.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::{MemberState, MemberStatus};
use logmesh_runtime::recorder::{Level, OwnRecord};

/// The last known phase of each member.
#[derive(Default)]
pub(super) struct MemberEvents {
    known: BTreeMap<NodeId, Known>,
    /// The number of looks at the members, including the current one.
    looks: u64,
}

#[derive(Clone, Copy)]
struct Known {
    phase: Phase,
    /// When the phase began. `None` if this node did not see that.
    since: Option<Instant>,
    /// Whether this node has recorded the phase.
    is_recorded: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Live,
    Away,
    Stopped,
    Leaving,
    Left,
    Departed,
}

impl MemberEvents {
    /// Begins a look at these members, and forgets all other nodes.
    pub(super) fn begin_look(&mut self, members: &[MemberStatus]) {
        let nodes: BTreeSet<NodeId> = members.iter().map(|member| member.node).collect();
        self.known.retain(|node, _| nodes.contains(node));
        self.looks += 1;
    }

    /// Returns the event that this node should record about a member. The reporter records all changes except returns.
    /// The node that has recorded an absence also records its end, even if a partition gave the mesh several reporters.
    pub(super) fn observe(
        &mut self,
        member: &MemberStatus,
        name: impl FnOnce() -> String,
        is_reporter: bool,
        now: Instant,
    ) -> Option<OwnRecord> {
        let phase = Phase::of(member);
        // A member can join and stop between two looks.
        let first = if phase == Phase::Stopped && self.looks > 1 { Phase::Live } else { phase };
        let known = self.known.entry(member.node).or_insert(Known { phase: first, since: None, is_recorded: false });
        let before = *known;
        // A stopped member is away for a moment while it starts.
        let is_changed = phase != before.phase && (before.phase, phase) != (Phase::Stopped, Phase::Away);
        if is_changed {
            *known = Known { phase, since: Some(now), is_recorded: false };
        }
        let is_due = match known.phase {
            Phase::Live => is_changed && before.is_recorded && matches!(before.phase, Phase::Away | Phase::Stopped),
            Phase::Away => is_reporter && !known.is_recorded && now - known.since? < TAKEOVER_TIME,
            Phase::Stopped | Phase::Leaving | Phase::Left | Phase::Departed => is_reporter && is_changed,
        };
        known.is_recorded |= is_due;
        is_due.then(|| phase.event(&name()))
    }
}

impl Phase {
    fn of(member: &MemberStatus) -> Self {
        match member.state {
            MemberState::Left => Self::Left,
            MemberState::Departed => Self::Departed,
            MemberState::Joined | MemberState::Leaving if member.clean => Self::Stopped,
            MemberState::Joined | MemberState::Leaving if !member.live => Self::Away,
            MemberState::Leaving => Self::Leaving,
            MemberState::Joined => Self::Live,
        }
    }

    fn event(self, name: &str) -> OwnRecord {
        let (level, event, text) = match self {
            Self::Live => (Level::Info, "back", "is back"),
            Self::Away => (Level::Warn, "away", "is away"),
            Self::Stopped => (Level::Info, "stopped", "shut down cleanly; answers stay complete without it"),
            Self::Leaving => (Level::Info, "leaving", "is leaving the mesh"),
            Self::Left => (Level::Info, "left", "handed over all its data and left the mesh"),
            Self::Departed => (Level::Warn, "departed", "was given up as lost; other nodes replace its copies"),
        };
        OwnRecord::new(level, event, format!("{name} {text}")).with("member", plain(name))
    }
}

/// Returns a name without the id that follows it if two nodes have it.
pub(super) fn plain(called: &str) -> &str {
    called.split_once(' ').map_or(called, |(name, _)| name)
}

/// A new reporter records absences up to this age, because the previous reporter may have failed at the same time. A guess.
const TAKEOVER_TIME: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    fn member(live: bool) -> MemberStatus {
        MemberStatus {
            node: NodeId::from_bytes([1; 32]),
            state: MemberState::Joined,
            live,
            refused: false,
            since: None,
            zone: String::new(),
            weight: 1,
            clean: false,
            given_up: false,
            owed_batches: 0,
            owed_bytes: 0,
        }
    }

    /// Each step has a time in seconds, whether the member is live, and whether this node is the reporter.
    #[track_caller]
    fn check(steps: &[(u64, bool, bool)], expected: &[&str]) {
        let (mut events, start) = (MemberEvents::default(), Instant::now());
        let lines = steps.iter().filter_map(|&(seconds, live, is_reporter)| {
            let member = member(live);
            Some(events.observe(&member, || "b".to_owned(), is_reporter, start + Duration::from_secs(seconds))?.line)
        });
        assert_eq!(lines.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn one_node_records_an_absence_and_its_end() {
        check(&[(0, true, true), (1, false, true), (2, false, true), (3, true, false)], &["b is away", "b is back"]);
        check(&[(0, true, false), (1, false, false), (2, true, true)], &[]);
        check(&[(0, false, true), (1, true, true)], &[]);
    }

    #[test]
    fn a_stop_is_recorded_unless_it_preceded_the_first_look() {
        for (earlier_looks, is_recorded) in [(0, false), (1, true)] {
            let (mut events, members) = (MemberEvents::default(), [MemberStatus { clean: true, ..member(false) }]);
            (0..earlier_looks).for_each(|_| events.begin_look(&[]));
            events.begin_look(&members);
            assert_eq!(events.observe(&members[0], String::new, true, Instant::now()).is_some(), is_recorded);
        }
    }

    #[test]
    fn a_new_reporter_records_only_recent_absences() {
        check(&[(0, true, false), (1, false, false), (3, false, true)], &["b is away"]);
        check(&[(0, true, false), (1, false, false), (60, false, true)], &[]);
    }
}
