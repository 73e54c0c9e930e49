//! Changes policies and retention classes. Checks that removals last, and that nodes delete only what an operator has
//! allowed them to delete.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::id::{Boot, NodeId};
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::replica::{Durability, Input, Replica, Ticket};
use logmesh_protocol::retention::{Definitions, Terms, used_key};
use logmesh_protocol::segment::{Class, Window};
use logmesh_protocol::time::Timestamp;

use super::{World, node};
use crate::network::nanos;

/// The requests of operators.
#[derive(Default)]
pub(super) struct Requested {
    removals: Vec<Removal>,
    /// All terms that each class has had, and when their notice periods end. A node that has missed a change may use
    /// earlier terms.
    terms: BTreeMap<Class, Vec<(Terms, u64)>>,
    evicted_before: BTreeMap<Class, Window>,
}

struct Removal {
    index: u16,
    boot: Boot,
    key: String,
    value: String,
    is_durable: bool,
}

impl Requested {
    pub(super) fn on_wiped(&mut self, index: u16) {
        self.removals.retain(|removal| removal.index != index);
    }
}

impl World {
    /// Tells all hosts the sizes of their segments, if there are classes. Each sealed batch counts as one byte.
    pub fn measure(&mut self) {
        if self.policies.terms.is_empty() {
            return;
        }
        for index in self.indices() {
            let unmeasured: Vec<_> = self.responsive(index).into_iter().flat_map(Replica::unmeasured).collect();
            for (segment, batches) in unmeasured {
                self.send_input(index, Input::Measured { segment, batches, bytes: batches });
            }
        }
    }

    pub(super) fn change_policy(&mut self, index: u16, key: u8, removes: bool) {
        let Some(table) = self.responsive(index).map(|replica| replica.policies().clone()) else { return };
        let (host, key) = (&self.hosts[&node(index)], format!("token/{key}"));
        let row = match removes {
            true => table.remove(&key),
            false => table.put(&key, format!("{index} {}", self.nanos), None, host.now(self.nanos).timestamp).ok(),
        };
        if let Some(value) = table.get(&key).filter(|_| removes).map(str::to_owned) {
            self.policies.removals.push(Removal { index, boot: host.boot, key, value, is_durable: false });
        }
        row.into_iter().for_each(|row| self.send_input(index, Input::Policy(row)));
    }

    pub(super) fn define_class(&mut self, index: u16, name: &str, terms: Terms) {
        let Some(replica) = self.responsive(index) else { return };
        // A node that has not joined would be refused the mesh's location, or would claim it for itself alone.
        if terms.archive.is_some() && self.hosts.len() > 1 && !self.has_met_a_seed(replica) {
            return;
        }
        let Ok(row) = replica.define_class(name, terms) else { return };
        let mut table = (**replica.policies()).clone();
        let is_new = table.row(&row.key).is_none();
        table.merge([row.clone()]);
        let class = Definitions::of(&table).named(name).expect("the row defines it").class;
        // Clocks drift by less than one percent.
        let notice = nanos(self.spec.config.shorter_retention_after) / 100 * 99;
        let from = self.nanos + if is_new && class != Class::DEFAULT { 0 } else { notice };
        self.policies.terms.entry(class).or_default().push((terms, from));
        if terms.archive.is_some() {
            self.claim_archive(index);
        }
        self.send_input(index, Input::Policy(row));
    }

    pub(super) fn confirm_class(&mut self, index: u16, name: &str) {
        let Some(replica) = self.responsive(index).filter(|replica| !replica.awaits_clock()) else { return };
        // The command shows the time of an unproven clock, and the operator does not confirm one that is ahead.
        let shown = self.hosts[&replica.id()].now(self.nanos).timestamp;
        if replica.is_clock_unproven() && shown > self.latest() {
            return;
        }
        let Some(definition) = Definitions::of(replica.policies()).named(name).copied() else { return };
        let Ok(row) = replica.confirm_class(definition.class) else { return };
        self.policies.terms.entry(definition.class).or_default().push((definition.wanted, self.nanos));
        self.budgets.on_confirmed(definition.class);
        self.send_input(index, Input::Policy(row));
    }

    /// Returns the class of an append. The classes that the host knows take turns.
    pub(super) fn class_for(&self, to: NodeId, ticket: Ticket) -> Class {
        let Some(replica) = &self.hosts[&to].replica else { return Class::DEFAULT };
        let definitions = Definitions::of(replica.policies());
        let turn = ticket.0 as usize % (definitions.iter().count() + 1);
        definitions.iter().nth(turn).map_or(Class::DEFAULT, |(_, definition)| definition.class)
    }

    /// Notes that the tenant uses a class, as a node does before it stores records. Otherwise, the hosts would forget erasures
    /// whose records can still be uploaded.
    pub(super) fn note_use(&mut self, to: NodeId, class: Class) {
        if self.spec.config.archive_after.is_none() || class == Class::DEFAULT {
            return;
        }
        let key = used_key("default", class);
        if self.hosts[&to].replica.as_ref().is_some_and(|replica| replica.policies().get(&key).is_none()) {
            self.hosts[&to].handle_input(self.nanos, Input::Policy(PolicyRow::new(key, String::new())));
        }
    }

    /// Checks that a removed value never returns to the host that has saved its removal. Convergence extends this to all
    /// hosts.
    pub(super) fn check_removals(&mut self) {
        for Removal { index, boot, key, value, is_durable } in &mut self.policies.removals {
            let host = &self.hosts[&node(*index)];
            let Some(replica) = &host.replica else { continue };
            *is_durable |= host.boot == *boot && replica.policy_durability(key) == Durability::Durable;
            if *is_durable && replica.policies().get(key) == Some(value) {
                self.oracle.broken.push(format!("removals are never undone: {:?} has {key} again", host.id));
            }
        }
    }

    /// Checks that each new eviction is needed for a budget whose notice period is over. The host `by` is the first that
    /// knows the eviction, so it has made it.
    pub(super) fn check_evictions(&mut self, by: NodeId, definitions: &Definitions) {
        for (name, definition) in definitions.iter() {
            let (class, before) = (definition.class, definition.evicted_before);
            let known = self.policies.evicted_before.entry(class).or_insert(Window(0));
            if before <= *known {
                continue;
            }
            *known = before;
            let stored = self.hosts.values().map(|host| {
                host.disk.ids().filter(|(id, ..)| id.class() == class && id.window.0 + 1 >= before.0).count() as u64
            });
            let most = stored.max().unwrap_or(0).min(self.batches_to_evict(by, class, Window(before.0 - 1)));
            if !self.allowed(class).filter_map(|terms| terms.budget_bytes).any(|budget| most > budget) {
                self.oracle
                    .broken
                    .push(format!("only exceeded budgets evict: {name} before {before:?}, {most} batches"));
            }
        }
    }

    /// Returns the shortest retention that a node may apply to a class now.
    pub(super) fn retention(&self, class: Class) -> Duration {
        match class {
            Class::DEFAULT => self.spec.config.retention,
            _ => self.allowed(class).map(Terms::life).min().unwrap_or(Duration::MAX),
        }
    }

    /// Returns for each class the first window that all nodes must keep at `now`.
    pub(super) fn first_kept(&self, now: Timestamp) -> BTreeMap<Class, Window> {
        let first = |class| {
            let unexpired = Window::of(now.saturating_sub(self.retention(class)));
            (class, self.policies.evicted_before.get(&class).map_or(unexpired, |before| unexpired.max(*before)))
        };
        self.policies.terms.keys().copied().chain([Class::DEFAULT]).map(first).collect()
    }

    fn allowed(&self, class: Class) -> impl Iterator<Item = Terms> {
        let all = self.policies.terms.get(&class).into_iter().flatten();
        all.filter(|(_, from)| *from <= self.nanos).map(|(terms, _)| *terms)
    }

    pub(super) fn responsive(&self, index: u16) -> Option<&Replica> {
        let host = &self.hosts[&node(index)];
        host.replica.as_ref().filter(|_| !host.is_stopping && self.hosts.paused_until(index) < self.nanos)
    }
}
