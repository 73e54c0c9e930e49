//! Counts how long members have been away, and how long ago others departed. Only the time for which this node has run
//! counts, so no wall clock can shorten a period. The counts survive restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::codec;
use crate::id::NodeId;
use crate::member::MemberRow;
use crate::replica::TICK;
use crate::replica::context::Context;
use crate::replica::countdown::{Countdown, Stopwatch};
use crate::replica::interface::Persistent;
use crate::replica::saved::Saved;
use crate::time::Instant;

/// The timers of departures.
#[derive(Debug, Default)]
pub(in crate::replica) struct Absences {
    kept: Kept,
    stopwatch: Stopwatch,
    /// How long this node has run since its start.
    ran: Duration,
    pub(super) saved: Saved,
}

/// The persistent part. If it is lost, all absences begin again.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Kept {
    /// For each absent member, its incarnation and how long it has been away, up to `depart_after`. Another incarnation
    /// shows that the member has run in the meantime.
    away: BTreeMap<NodeId, (u64, Countdown)>,
    /// The members that departed within the last `depart_after`, and how long ago.
    departed: BTreeMap<NodeId, Countdown>,
}

impl Absences {
    pub(in crate::replica) fn recovered(bytes: &[u8]) -> Self {
        let kept = codec::decode(VERSION, bytes).ok().filter(|_| !planted!(AbsenceForgotten));
        Self { kept: kept.unwrap_or_default(), saved: Saved::recovered(codec::digest(bytes)), ..Self::default() }
    }

    pub(in crate::replica) fn decodes(bytes: &[u8]) -> bool {
        bytes.is_empty() || codec::decode::<Kept>(VERSION, bytes).is_ok()
    }

    /// Advances and saves the timers. `absent` has the members that are away, each with the time when this node last saw
    /// it go or, if it never did, first knew of it.
    pub(super) fn count<'a>(&mut self, context: &mut Context, absent: impl Iterator<Item = (&'a MemberRow, Instant)>) {
        let (now, period) = (context.now.instant, context.config.depart_after);
        let before = self.stopwatch.read_at.unwrap_or(now);
        let (step, earlier) = (self.stopwatch.step(now, TICK), std::mem::take(&mut self.kept.away));
        for (row, since) in absent {
            let known = earlier.get(&row.node).filter(|(incarnation, _)| *incarnation == row.incarnation);
            let mut away = Countdown::default();
            if let Some((_, known)) = known.filter(|_| since <= before) {
                away = *known;
                away.count(step, period);
            }
            self.kept.away.insert(row.node, (row.incarnation, away));
        }
        self.kept.departed.retain(|_, ago| !ago.count(step, period));
        self.ran += step;
        let bytes = self.encode(period);
        self.saved.offer(context, Persistent::Absences, codec::digest(&bytes), || bytes);
    }

    /// Returns no bytes if all absences are short. After a restart, a whole period would pass before the next departure.
    fn encode(&self, period: Duration) -> Vec<u8> {
        let away = self.kept.away.iter().map(|(node, (version, away))| (*node, (*version, away.coarse(period))));
        let away: BTreeMap<_, _> = away.filter(|(_, (_, away))| !away.ran.is_zero()).collect();
        if away.is_empty() {
            return Vec::new();
        }
        let departed = self.kept.departed.iter().map(|(node, ago)| (*node, ago.coarse(period))).collect();
        codec::encode(VERSION, &Kept { away, departed })
    }

    pub(super) fn note_departed(&mut self, node: NodeId) {
        self.kept.departed.insert(node, Countdown::default());
    }

    /// Returns how long each absent member has been away. Returns none shortly after the start, when gossip may not have
    /// found the members that are back.
    pub(super) fn away(&self, context: &Context) -> impl Iterator<Item = (NodeId, Duration)> {
        let has_looked = self.ran >= context.config.standin_after;
        self.kept.away.iter().filter(move |_| has_looked).map(|(node, (_, away))| (*node, away.ran))
    }

    /// Returns the members that departed within the last `depart_after`.
    pub(super) fn recently_departed(&self) -> BTreeSet<NodeId> {
        self.kept.departed.keys().copied().collect()
    }
}

const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_version_one_do_not_change() {
        let bytes = [&[1, 1][..], &[1; 32], &[2, 3, 0, 1], &[4; 32], &[5, 0]].concat();
        let absences = Absences::recovered(&bytes);
        assert_eq!(absences.kept.away[&NodeId::from_bytes([1; 32])], (2, Countdown { ran: Duration::from_secs(3) }));
        assert_eq!(absences.encode(Duration::from_secs(60)), bytes);
    }
}
