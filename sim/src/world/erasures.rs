//! Orders erasures, and checks that their records leave all disks and that no other record does.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::deletion::Deletion;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::ErasureError;
use logmesh_protocol::segment::SegmentId;

use super::{World, node};
use crate::disk::Disk;
use crate::host::Host;
use crate::network::nanos;

/// All erasures.
#[derive(Debug, Default)]
pub(super) struct Ordered {
    pub(super) rows: Vec<Deletion>,
    /// Since when each host has had a batch with records that it announces as erased.
    remaining: BTreeMap<(NodeId, SegmentId, u32), u64>,
    /// Since when each host has had the bytes of such records in other files, by its number of purges.
    residue: BTreeMap<(NodeId, u64), u64>,
}

impl World {
    /// Lets a running host order the erasure of a delete request. `number` selects the request, as for a cancellation.
    pub fn erase(&mut self, index: u16, number: u16) -> Result<(), ErasureError> {
        let id = self.deletions.get(usize::from(number) % self.deletions.len().max(1));
        let (replica, id) = self.hosts[&node(index)].replica.as_ref().zip(id).ok_or(ErasureError::Unknown)?;
        let row = replica.erasure_of(*id)?;
        // Older releases take the erasure for a delete request, so it can be cancelled like one.
        self.deletions.push(row.id());
        self.erasures.rows.push(row.clone());
        self.send_deletion(index, row);
        Ok(())
    }

    /// Returns the number of batches on a host's disk that have records of any erasure.
    pub fn unerased(&self, index: u16) -> usize {
        self.remaining(&self.hosts[&node(index)].disk, &self.erasures.rows).len()
    }

    /// Checks that only the records of erasures are missing, and that hosts do not announce erasures too early.
    pub(super) fn check_erasures(&mut self) {
        if self.deletions.is_empty() {
            return;
        }
        let (mut broken, mut remaining, mut residue) = (None, BTreeMap::new(), BTreeMap::new());
        for host in self.hosts.values() {
            let mut erased = host.disk.records().filter(|batch| batch.erased != 0);
            if let Some(batch) = erased.find(|batch| batch.erased & !batch.covered_by(&self.erasures.rows) != 0) {
                broken = Some(format!("only ordered records are erased: {:?} has {batch:?}", host.id));
            }
            let Some(table) = host.replica.as_ref().map(|replica| replica.deletions()) else { continue };
            if host.announced.erased != table.digest_of_erasures() || host.exempt_until >= self.nanos {
                continue;
            }
            if host.disk.has_residue && host.announced.erased != [0; 16] {
                let key = (host.id, host.disk.purges);
                let since = *residue.entry(key).or_insert(*self.erasures.residue.get(&key).unwrap_or(&self.nanos));
                if self.nanos - since > nanos(REMAINING_MAX) {
                    broken = Some(format!("announced erasures are done: {:?} has not purged its files", host.id));
                }
            }
            for (segment, seq) in self.remaining(&host.disk, &known_erasures(host)) {
                let key = (host.id, segment, seq);
                let since = *remaining.entry(key).or_insert(*self.erasures.remaining.get(&key).unwrap_or(&self.nanos));
                if self.nanos - since > nanos(REMAINING_MAX) {
                    broken = Some(format!("announced erasures are done: {:?} has {seq} of {segment:?}", host.id));
                }
            }
        }
        (self.erasures.remaining, self.erasures.residue) = (remaining, residue);
        self.oracle.broken.extend(broken);
    }

    /// Describes a running host that has records of its erasures, or that believes that another running host has some.
    pub fn unfinished_erasure(&self) -> Option<String> {
        for host in self.hosts.values() {
            let Some(replica) = host.replica.as_ref() else { continue };
            let known = known_erasures(host);
            if let Some((segment, seq)) = self.remaining(&host.disk, &known).first() {
                return Some(format!("{:?} has erased records in {seq} of {segment:?}", host.id));
            }
            // A host that doubts its clock keeps expired erasures, which the others do not announce.
            let agrees = |other: &NodeId| known_erasures(&self.hosts[other]) == known;
            if let Some(other) = replica.not_erased_on().into_iter().find(agrees) {
                return Some(format!("{:?} believes that {other:?} has erased records", host.id));
            }
        }
        self.unfinished_request()
    }

    /// Returns the batches on a disk that have records of these erasures, except those that are about to expire.
    pub(super) fn remaining(&self, disk: &Disk, erasures: &[Deletion]) -> Vec<(SegmentId, u32)> {
        if erasures.is_empty() {
            return Vec::new();
        }
        let remaining = disk.records().filter(|batch| batch.covered_by(erasures) & !batch.erased != 0);
        remaining.filter(|batch| !self.is_expiring(&batch.segment)).map(|batch| (batch.segment, batch.seq)).collect()
    }
}

fn known_erasures(host: &Host) -> Vec<Deletion> {
    let rows = host.replica.iter().flat_map(|replica| replica.deletions().rows());
    rows.filter(|row| row.is_erasure()).cloned().collect()
}

/// How long a host may have records that it announces as erased: ten seconds after their write, and the time to announce.
/// Excuse: "Records that return after their erasure, as with an old disk or a restore, are erased again within seconds."
const REMAINING_MAX: Duration = Duration::from_secs(13);
