//! The record of a group's deliveries. It travels with the group's state, so that a takeover repeats and skips nothing.

use std::collections::BTreeSet;

use logmesh_protocol::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::alerts::Told;
use super::outbox::Outbox;
use crate::alert::GroupKey;

/// The alerts and samples of one group that the receivers have got.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sent {
    /// The ids of a receiver and a rule, and what the receiver knows. Alertmanager has none, because it merges repeats.
    told: Vec<(u32, u32, Told)>,
    /// The id of a receiver, and the time up to which it has the samples.
    cursors: Vec<(u32, Timestamp)>,
}

impl Sent {
    /// Returns the record of a group. Alerts beyond [`BYTES_MAX`] are left out, and are sent again after a takeover.
    pub(super) fn of<'a>(outboxes: impl Iterator<Item = &'a Outbox>, group: &GroupKey) -> Self {
        let (mut sent, mut space) = (Self::default(), BYTES_MAX);
        for outbox in outboxes {
            let receiver = &outbox.receiver;
            sent.cursors.extend(outbox.samples.cursor(group).map(|cursor| (receiver.id(), cursor)));
            for (rule, told) in outbox.alerts.told(group).filter(|_| receiver.format.is_direct()) {
                let Some(rest) = space.checked_sub(RULE_BYTES) else { break };
                let open = BTreeSet::from_iter(told.open.iter().copied().take(rest / ALERT_BYTES));
                let firing = told.firing.iter().copied().take(rest / ALERT_BYTES - open.len()).collect();
                let mut told = Told { firing, open, late: told.late.clone(), ..*told };
                space = rest - (told.firing.len() + told.open.len()) * ALERT_BYTES;
                told.late.retain(|(_, late)| {
                    let rest = space.checked_sub(RULE_BYTES + late.firing.len() * ALERT_BYTES);
                    space = rest.unwrap_or(space);
                    rest.is_some()
                });
                sent.told.push((receiver.id(), rule, told));
            }
        }
        sent
    }

    /// Passes the parts that concern its receiver to an outbox.
    pub(super) fn restore(&self, outbox: &mut Outbox, group: &GroupKey) {
        if *self == Self::default() {
            return;
        }
        let id = outbox.receiver.id();
        for (_, rule, told) in self.told.iter().filter(|(receiver, ..)| *receiver == id) {
            outbox.alerts.restore(group, *rule, told);
        }
        for (_, cursor) in self.cursors.iter().filter(|(receiver, _)| *receiver == id) {
            outbox.samples.restore(group, *cursor);
        }
    }
}

/// Maximum size of the alerts as JSON.
const BYTES_MAX: usize = 30 << 10;
const RULE_BYTES: usize = 110;
const ALERT_BYTES: usize = 11;
