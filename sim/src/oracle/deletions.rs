//! Checks delete requests: a node confirms a request only when it is durable, no node forgets it afterwards, a
//! cancelled request stays cancelled, and after convergence all members know all requests.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::deletion::{Deletion, DeletionId, DeletionTable};
use logmesh_protocol::id::BatchId;
use logmesh_protocol::time::Timestamp;

use crate::host::Host;
use crate::network::nanos;

/// All delete requests.
#[derive(Debug, Default)]
pub(crate) struct Deletions {
    pub(crate) asked: BTreeMap<DeletionId, Asked>,
    /// When each batch since the first request was accepted.
    accepted: BTreeMap<BatchId, u64>,
    /// The requests on each disk at the last check, and whether each was cancelled. Indexed by slot.
    known: BTreeMap<u16, BTreeMap<DeletionId, bool>>,
}

/// A delete request.
#[derive(Debug)]
pub(crate) struct Asked {
    pub(crate) row: Deletion,
    /// The simulation time of the request.
    pub(crate) at: u64,
    /// When the mesh forgot the row to make room.
    pub(crate) forgotten_at: Option<u64>,
    /// Slots of the disks that have the request, and the simulation time since when.
    disks: BTreeMap<u16, u64>,
    /// Slots of the disks that have the cancellation of the request, and since when.
    pub(crate) cancelled_on: BTreeMap<u16, u64>,
}

impl Deletions {
    /// Returns whether there were no requests.
    pub(crate) fn is_empty(&self) -> bool {
        self.asked.is_empty()
    }

    /// Records a request or its cancellation.
    pub(crate) fn ask(&mut self, row: &Deletion, at: u64) {
        let lasting = Deletion { is_cancelled: false, ..row.clone() };
        let new =
            || Asked { row: lasting, at, forgotten_at: None, disks: BTreeMap::new(), cancelled_on: BTreeMap::new() };
        self.asked.entry(row.id()).or_insert_with(new);
    }

    /// Records that a host has accepted a batch.
    pub(crate) fn on_accepted(&mut self, batch: BatchId, at: u64) {
        self.accepted.extend((!self.is_empty()).then_some((batch, at)));
    }

    /// Returns whether a batch came after an erasure, and too late for the host that ended the erasure to learn of it.
    pub(crate) fn is_after_end(&self, batch: BatchId, erasure: DeletionId) -> bool {
        self.asked.get(&erasure).zip(self.accepted.get(&batch)).is_some_and(|(asked, at)| {
            asked.at < *at && asked.forgotten_at.is_some_and(|end| end < at + nanos(SPREAD_TIME))
        })
    }

    /// Records that a disk was erased.
    pub(crate) fn wiped(&mut self, slot: u16) {
        self.known.remove(&slot);
        for asked in self.asked.values_mut() {
            asked.disks.remove(&slot);
            asked.cancelled_on.remove(&slot);
        }
    }

    /// Checks the requests that a running host knows. Returns the first violation.
    pub(crate) fn check(&mut self, slot: u16, host: &Host, now: u64, latest: Timestamp) -> Option<String> {
        let replica = host.replica.as_ref()?;
        let (table, durable) = (replica.deletions(), read(host)?);
        if replica.are_deletions_durable() && durable != *table {
            return Some(format!(
                "deletions are durable before confirmed: {:?} has different ones on its disk",
                host.id
            ));
        }
        let config = &host.config;
        let is_over = |row: &Deletion| row.expires(config.retention, config.clock_skew_max) <= latest;
        for (id, was_cancelled) in self.known.remove(&slot).unwrap_or_default() {
            // Excuse: "The number of requests is limited, and so is the number of erased ones that still hide late records."
            let is_over = self.asked.get(&id).is_some_and(|asked| asked.forgotten_at.is_some() || is_over(&asked.row));
            match table.row(id) {
                None if !is_over => {
                    return Some(format!("deletions are not forgotten: {:?} has forgotten {id}", host.id));
                }
                Some(row) if was_cancelled && !row.is_cancelled => {
                    return Some(format!("cancelled deletions stay cancelled: {:?} applies {id} again", host.id));
                }
                None | Some(_) => {}
            }
        }
        if let Some(row) = table.rows().find(|row| !self.asked.contains_key(&row.id())) {
            return Some(format!("no deletions without a request: {:?} has {}", host.id, row.id()));
        }
        for row in durable.rows() {
            let Some(asked) = self.asked.get_mut(&row.id()) else { continue };
            asked.disks.entry(slot).or_insert(now);
            if row.is_cancelled {
                asked.cancelled_on.entry(slot).or_insert(now);
            }
        }
        self.known.insert(slot, durable.rows().map(|row| (row.id(), row.is_cancelled)).collect());
        None
    }

    /// Returns a request that a running host lacks, although one of the disks `others` had it before the time next to that disk.
    pub(crate) fn missed_by(&self, host: &Host, others: &[(u16, u64)], latest: Timestamp) -> Option<DeletionId> {
        let (table, config) = (host.replica.as_ref()?.deletions(), &host.config);
        let is_earlier = |asked: &Asked| {
            // Excuse: "It applies at once, in all queries, tails and lists, as soon as a node knows it."
            others.iter().any(|(slot, due)| asked.disks.get(slot).is_some_and(|at| at + nanos(SPREAD_TIME) < *due))
        };
        let applies = |asked: &Asked| {
            asked.cancelled_on.is_empty() && asked.row.expires(config.retention, config.clock_skew_max) > latest
        };
        let mut earlier =
            self.asked.iter().filter(|(_, asked)| applies(asked) && asked.forgotten_at.is_none() && is_earlier(asked));
        earlier.find(|(id, _)| table.row(**id).is_none()).map(|(id, _)| *id)
    }

    /// Checks that a member knows all requests that are on any disk. Only valid after convergence. Returns the first
    /// violation.
    pub(crate) fn check_converged(&self, host: &Host, latest: Timestamp) -> Option<String> {
        let table = host.replica.as_ref()?.deletions();
        let config = &host.config;
        for (id, asked) in
            self.asked.iter().filter(|(_, asked)| !asked.disks.is_empty() && asked.forgotten_at.is_none())
        {
            let is_over = asked.row.expires(config.retention, config.clock_skew_max) <= latest;
            match table.row(*id) {
                None if !is_over => {
                    return Some(format!("deletions reach all members: {:?} does not know {id}", host.id));
                }
                // A node whose clock is in doubt can keep an expired request, although others ignore its cancellation.
                Some(row) if !row.is_cancelled && !asked.cancelled_on.is_empty() && !is_over => {
                    return Some(format!("cancellations reach all members: {:?} still applies {id}", host.id));
                }
                None | Some(_) => {}
            }
        }
        None
    }
}

fn read(host: &Host) -> Option<DeletionTable> {
    DeletionTable::decode(&host.disk.deletions).ok()
}

/// Time after which a new request has reached the running nodes.
const SPREAD_TIME: Duration = Duration::from_secs(2);
