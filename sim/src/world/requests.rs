//! Checks what the hosts decide about delete requests by themselves: when they erase them, and when they forget them.

use std::time::Duration;

use logmesh_protocol::deletion::{Deletion, DeletionId, DeletionTable};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::replica::{Input, Replica, RequestStage};
use logmesh_protocol::retention::{Definitions, Terms, used_key};

use super::{World, node, slot_of};
use crate::disk::Disk;
use crate::network::nanos;

impl World {
    /// Checks the erasures that a host has ordered and the rows that it has forgotten, and tells the oracle of them.
    pub(super) fn check_requests(&mut self, host: NodeId) {
        let Some(replica) = &self.hosts[&host].replica else { return };
        let asked = &self.oracle.deletions.asked;
        let is_new = |(id, row): &(DeletionId, &Deletion)| row.is_erasure() && !asked.contains_key(id);
        let ordered: Vec<_> = replica.deletions().entries().filter(is_new).map(|(_, row)| row.clone()).collect();
        let is_kept = |id: &DeletionId| asked.get(id).is_some_and(|asked| asked.forgotten_at.is_none());
        let forgotten: Vec<_> = replica.forgotten_deletions().filter(is_kept).collect();
        let early = ordered.iter().filter_map(|row| self.check_ordered(replica, row));
        let broken: Vec<_> =
            early.chain(forgotten.iter().filter_map(|id| self.check_forgotten(replica, *id))).collect();
        self.oracle.broken.extend(broken);
        for row in ordered {
            self.oracle.deletions.ask(&row, self.nanos);
            self.erasures.rows.push(row);
        }
        for id in forgotten {
            self.oracle.deletions.asked.entry(id).and_modify(|asked| asked.forgotten_at = Some(self.nanos));
        }
    }

    fn check_ordered(&self, replica: &Replica, erasure: &Deletion) -> Option<String> {
        let request = self.oracle.deletions.asked.values().find(|asked| asked.row.erasure() == *erasure);
        let Some(request) = request else { return Some(format!("no deletions without a request: {erasure:?}")) };
        if self.nanos - request.at < nanos(self.spec.config.cancel_period) {
            return Some(format!("cancellation periods are kept: {erasure:?} is ordered early"));
        }
        let rows = replica.members_table().rows();
        let voters: Vec<_> =
            rows.filter(|row| (row.state.is_member() || row.is_given_up()) && row.weight > 0).collect();
        let since = voters.iter().filter_map(|row| request.cancelled_on.get(&slot_of(row.node)));
        let cancelled = since.filter(|since| self.nanos - **since > nanos(NOTICED_AFTER)).count();
        (2 * cancelled > voters.len()).then(|| format!("most nodes can cancel: {erasure:?} is ordered anyway"))
    }

    fn check_forgotten(&self, replica: &Replica, id: DeletionId) -> Option<String> {
        let asked = self.oracle.deletions.asked.get(&id).filter(|asked| asked.row.is_erasure())?;
        let erasure = std::slice::from_ref(&asked.row);
        let expected = replica.members_table().rows().filter(|row| row.is_expected()).map(|row| &self.hosts[&row.node]);
        let knows = |disk: &Disk| DeletionTable::decode(&disk.deletions).is_ok_and(|table| table.row(id).is_some());
        // Until gossip notices a rollback, the announcement from the newer disk holds. A rollback leaves that disk as the image.
        // Excuse: "Old copies can bring bytes back."
        let is_unnoticed = self.nanos - self.disk_replaced_at < nanos(NOTICED_AFTER);
        let has_finished = |disk: &Disk| is_unnoticed && knows(disk) && self.remaining(disk, erasure).is_empty();
        let mut unaware = expected.filter(|host| !knows(&host.disk) && !host.image.as_ref().is_some_and(has_finished));
        // A host that runs may have just joined.
        // Excuse: "and so is the number of erased ones that still hide late records."
        let host = unaware.find(|host| host.replica.is_none() && !self.remaining(&host.disk, erasure).is_empty())?;
        Some(format!("only finished erasures are forgotten: {:?} has records of {id}", host.id))
    }

    /// Describes a request that will soon make progress.
    pub(super) fn unfinished_request(&self) -> Option<String> {
        let replicas = self.hosts.values().filter_map(|host| host.replica.as_ref());
        replicas.filter(|_| self.spec.config.cancel_period <= SHORT_PERIOD_MAX).find_map(|replica| {
            let request = replica.delete_requests("default").into_iter().find(|request| match request.stage {
                RequestStage::Cancellable(_) | RequestStage::Final(None) => true,
                RequestStage::Erasing => replica.not_erased_on().is_empty(),
                RequestStage::Final(Some(_)) | RequestStage::Erased => false,
            })?;
            Some(format!("a delete request is still {:?}", request.stage))
        })
    }

    /// Gives one tenant a long retention class, and deletes records of it and of another tenant that are older than
    /// `mesh.retention`. Checks that the hosts keep only the first request. Does nothing unless all clocks are confirmed.
    pub fn check_lifetimes(&mut self) -> Result<(), String> {
        let is_member = |replica: &Replica| replica.row().state.is_member();
        let members: Vec<_> = self.indices().filter(|index| self.responsive(*index).is_some_and(is_member)).collect();
        let now = self.latest();
        let is_right = |index: &u16| {
            let host = &self.hosts[&node(*index)];
            !host.announced.clock_unconfirmed && host.now(self.nanos).timestamp.saturating_add(DAY) > now
        };
        let Some(first) = members.first().copied().filter(|_| members.iter().all(is_right)) else { return Ok(()) };
        self.define_class(first, "long", Terms { retention: 3_650 * DAY, ..Terms::UNLIMITED });
        self.run_for(SPREAD);
        let defined =
            self.responsive(first).and_then(|replica| Definitions::of(replica.policies()).named("long").copied());
        let Some(long) = defined else { return Ok(()) };
        self.send_input(first, Input::Policy(PolicyRow::new(used_key("yearly", long.class), String::new())));
        self.run_for(SPREAD);
        let end = now.saturating_sub(self.spec.config.retention + 500 * DAY);
        for tenant in ["yearly", "other"] {
            let (tenant, query, node) = (tenant.to_owned(), "{old=\"1\"}".to_owned(), node(first));
            let row = Deletion { tenant, query, start: end, end, created: now, node, is_cancelled: false };
            self.send_deletion(first, row);
        }
        self.run_for(SPREAD);
        for replica in members.into_iter().filter_map(|index| self.responsive(index)) {
            let kept = ["yearly", "other"].map(|tenant| replica.delete_requests(tenant).len());
            if kept != [1, 0] {
                return Err(format!("deletions live as long as their tenant's data: {kept:?} of two tenants are kept"));
            }
        }
        Ok(())
    }
}

/// Time after which a host must know of a cancellation, or that it is cut off.
/// Excuse: "A cancellation in the last seconds can lose against a node that has not heard of it."
const NOTICED_AFTER: Duration = Duration::from_secs(25);
/// The longest cancellation period whose end a simulation awaits.
const SHORT_PERIOD_MAX: Duration = Duration::from_secs(60);
/// Time in which a row reaches all hosts of a healthy mesh.
const SPREAD: Duration = Duration::from_secs(15);
const DAY: Duration = Duration::from_hours(24);
