//! Reports the receivers and their failures. Only the node that sends sees a failure, so it gossips it to the others.

use std::collections::BTreeMap;

use logmesh_api::alerts::receivers::{Delivery, Failure, ListedReceiver, ReceiverState, Recipients};
use logmesh_runtime::announce::Seen;
use logmesh_runtime::clock::rfc3339;
use logmesh_runtime::facts::FAILING_RECEIVERS;

use super::{Notifier, Outbox};
use crate::alert::RuleCounts;
use crate::rule::{Group, Rule};

/// The reason and the beginning of the failures of each receiver, by its id.
type Fact = BTreeMap<u32, (String, String)>;

impl Notifier {
    /// Returns the value of [`FAILING_RECEIVERS`], or `None` if no receiver fails on this node.
    pub fn fact(&self) -> Option<String> {
        let fact = self.own_failures();
        (!fact.is_empty()).then(|| serde_json::to_string(&fact).expect("plain fields can be written as JSON"))
    }

    /// Returns all receivers, with their failures on the live nodes. `own_name` is the name of this node.
    pub fn receivers(&self, seen: &Seen, own_name: &str) -> Vec<ListedReceiver> {
        let mut facts = vec![(own_name.to_owned(), self.own_failures())];
        for (node, _) in seen.view.peers.iter().filter(|(_, peer)| peer.live) {
            let Some(text) = seen.facts.get(node).and_then(|facts| facts.get(FAILING_RECEIVERS)) else { continue };
            let name = seen.names.get(node).cloned().unwrap_or_else(|| node.to_string());
            facts.extend(serde_json::from_str(text).ok().map(|fact| (name, fact)));
        }
        let list = |outbox: &Outbox| {
            let id = outbox.receiver.id();
            let failure = |(node, fact): &(String, Fact)| {
                let (reason, since) = fact.get(&id)?.clone();
                Some(Failure { node: node.clone(), reason, since })
            };
            ListedReceiver { failures: facts.iter().filter_map(failure).collect(), ..outbox.receiver.listed() }
        };
        self.lock().outboxes.values().map(list).collect()
    }

    /// Returns the state of delivery for the tenants that `is_visible` accepts. `receivers` are those of
    /// [`Notifier::receivers`], and `rules` has the numbers of alerting and of recording rules of each tenant.
    pub fn delivery(
        &self,
        mut receivers: Vec<ListedReceiver>,
        mut rules: BTreeMap<String, RuleCounts>,
        is_visible: impl Fn(&str) -> bool,
    ) -> Delivery {
        rules.retain(|tenant, _| is_visible(tenant));
        receivers.retain(|listed| listed.tenants.is_empty() || listed.tenants.iter().any(|tenant| is_visible(tenant)));
        let show = |ListedReceiver { name, kind, failures, .. }| ReceiverState {
            name,
            kind,
            failing: !failures.is_empty(),
            failures,
        };
        let mut delivery = Delivery { receivers: receivers.into_iter().map(show).collect(), ..Delivery::default() };
        let state = self.lock();
        for (tenant, RuleCounts { alerting, recording, kept }) in rules {
            delivery.alerting_rules += alerting;
            delivery.recording_rules += recording;
            if alerting > 0 && !state.outboxes.values().any(|outbox| outbox.takes_alerts(&tenant)) {
                delivery.tenants_without_receiver.push(tenant.clone());
            }
            if recording > kept && !state.outboxes.values().any(|outbox| outbox.takes_samples(&tenant)) {
                delivery.tenants_without_remote_write.push(tenant);
            }
        }
        delivery
    }

    /// Returns the receivers that would get the alerts of each alerting rule of a group of `tenant`.
    pub fn recipients(&self, tenant: &str, group: &Group) -> Vec<Recipients> {
        let outboxes = |outbox: &&Outbox| outbox.takes_alerts(tenant);
        let receivers = Vec::from_iter(self.lock().outboxes.values().filter(outboxes).map(|it| it.receiver.clone()));
        let of_rule = |rule: &Rule| {
            let names = |decision| {
                let chosen = receivers.iter().filter(|receiver| receiver.takes_rule(tenant, rule) == decision);
                Vec::from_iter(chosen.map(|receiver| receiver.name.clone()))
            };
            Recipients { rule: rule.name.clone(), certain: names(Some(true)), possible: names(None) }
        };
        group.rules.iter().filter(|rule| rule.is_alert).map(of_rule).collect()
    }

    fn own_failures(&self) -> Fact {
        let entry = |outbox: &Outbox| {
            let failure = outbox.health.failure()?;
            Some((outbox.receiver.id(), (failure.reason.clone(), rfc3339(failure.since))))
        };
        self.lock().outboxes.values().filter_map(entry).collect()
    }
}
