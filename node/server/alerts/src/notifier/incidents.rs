//! Decides which event a receiver with incidents must get next. It gets one at a time, so that a rule with many alerts
//! delays no other, and a failure repeats only that event.

use std::collections::BTreeSet;
use std::sync::Arc;

use logmesh_runtime::clock::Clock;

use super::alerts::{Told, fingerprint};
use crate::alert::Notice;
use crate::message::{Message, incident_of};
use crate::receivers::Receiver;
use crate::silences::Silences;

/// Returns the next event, if one is due, and what the receiver knows afterwards. Triggers come before resolves.
pub(super) fn next_event(
    receiver: &Receiver,
    notice: &Arc<Notice>,
    told: &Told,
    silences: &Silences,
) -> (Option<Message>, Told) {
    let taken = notice.alerts.iter().enumerate().filter(|(_, alert)| receiver.takes_labels(&alert.labels));
    let (firing, resolved): (Vec<_>, Vec<_>) = taken.partition(|(_, alert)| alert.resolved_at.is_none());
    let mut next = Told { seen_at: notice.at, ..told.clone() };
    // A trigger may have arrived without a record of it, as when its answer was lost.
    for (_, alert) in resolved.iter().filter(|(_, alert)| alert.resolved_at > Some(told.seen_at.max(receiver.added))) {
        next.open.insert(incident_of(alert));
    }
    next.seen_at = resolved.iter().filter_map(|(_, alert)| alert.resolved_at).fold(next.seen_at, Ord::max);
    let present = BTreeSet::from_iter(firing.iter().map(|(_, alert)| fingerprint(alert)));
    next.firing.retain(|known| present.contains(known));
    let is_silenced = silences.of(notice, Clock::timestamp());
    let first_due = |known: &BTreeSet<u32>| {
        firing.iter().find(|(_, alert)| !known.contains(&fingerprint(alert)) && !is_silenced(&alert.labels))
    };
    let needed = BTreeSet::from_iter(firing.iter().map(|(_, alert)| incident_of(alert)));
    // This also closes the incident of a silenced alert, and of one that has vanished, as after a deletion.
    let ended = next.open.difference(&needed).next().copied();
    // A repeat waits until all news are out, or a short `repeat` would keep them from their turn.
    if next.firing.is_empty() || (told.is_old(receiver, notice) && first_due(&next.firing).is_none() && ended.is_none())
    {
        (next.sent_at, next.firing) = (notice.at, BTreeSet::new());
    }
    let mut message = Message { notice: notice.clone(), shown: Vec::new(), ended: Vec::new(), skipped: 0 };
    match (first_due(&next.firing), ended) {
        (Some(&(at, alert)), _) => {
            next.firing.insert(fingerprint(alert));
            next.open.insert(incident_of(alert));
            message.shown.push(at);
        }
        (None, Some(incident)) => {
            next.open.remove(&incident);
            message.ended.push(incident);
        }
        (None, None) => return (None, next),
    }
    (Some(message), next)
}
