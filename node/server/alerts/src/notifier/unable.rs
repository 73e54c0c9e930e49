//! Tells receivers that a member's release cannot send to them. No group of rules can, because that member may evaluate it.

use std::sync::Arc;

use logmesh_protocol::id::NodeId;
use logmesh_runtime::announce::Seen;
use logmesh_runtime::clock::Clock;

use super::{Notifier, State};
use crate::alert::{Alert, Notice};
use crate::message::outgoing;
use crate::receivers::{is_new_kind, unable_nodes};

impl Notifier {
    /// Raises or ends the alert about such members. Only the first live node that can send raises it. `own` is this node.
    pub fn warn_of_unable_nodes(&self, seen: &Seen, own: NodeId) {
        let (unable, at) = (unable_nodes(seen), Clock::timestamp());
        let is_first = seen.view.peers.range(..own).all(|(node, peer)| !peer.live || unable.contains(node));
        let State { outboxes, silences, unable_since, .. } = &mut *self.lock();
        *unable_since = (is_first && !unable.is_empty()).then(|| unable_since.unwrap_or(at));
        let names = Vec::from_iter(unable.iter().map(|node| seen.called(*node))).join(", ");
        let summary = format!("the release of {names} cannot send to this receiver, so alerts are missing; upgrade it");
        let alert =
            unable_since.map(|since| Alert::own(&[("alertname", RULE), ("severity", "critical")], summary, since));
        let notice =
            Arc::new(outgoing::prepare(Notice::own(String::new(), "upgrade", RULE, at, Vec::from_iter(alert))));
        for outbox in
            outboxes.values_mut().filter(|outbox| outbox.takes_alerts("") && is_new_kind(&outbox.receiver.kind))
        {
            if outbox.alerts.offer(&outbox.receiver, &notice, silences) {
                self.has_work.notify_one();
            }
        }
    }
}

const RULE: &str = "LogmeshNodeCannotSend";
