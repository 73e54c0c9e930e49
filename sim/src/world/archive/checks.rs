//! Checks the archive: nodes offload only what it has intact, queries find it, it gets everything in the end, and it loses
//! the records of erasures.

use logmesh_protocol::archive::{ArchiveErasure, Batches, Hour};
use logmesh_protocol::deletion::{Deletion, DeletionId};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::member::MemberRow;
use logmesh_protocol::query::{Completeness, MissingInArchive, Remainder};
use logmesh_protocol::replica::Replica;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::TimeRange;

use super::super::World;
use super::{Object, Upload, add_batches, batches_of};
use crate::disk::Records;

impl World {
    /// Returns the batches in all intact objects.
    pub fn archived(&self) -> Batches {
        batches_of(self.intact_objects())
    }

    /// Adds the batches in all objects, intact or not.
    pub(in crate::world) fn with_uploaded(&self, mut batches: Batches) -> Batches {
        self.bucket.objects.values().for_each(|object| add_batches(&mut batches, object));
        batches
    }

    /// Tells whether a damaged object has a batch that has expired on some hosts, so that none may upload it again. Hosts with
    /// a later notice period still look for it.
    pub(crate) fn has_expired_damage(&self) -> bool {
        let damaged = self.bucket.objects.values().filter(|object| object.is_damaged);
        damaged.flat_map(|object| &object.batches).any(|batch| self.oracle.is_expired(&batch.segment))
    }

    /// Returns the number of objects.
    pub fn object_count(&self) -> usize {
        self.bucket.objects.len()
    }

    /// Checks that the archive has an intact copy of each batch that a host is about to drop.
    pub(in crate::world) fn check_offloaded(&mut self, id: NodeId, segment: SegmentId) {
        let archived = batches_of(self.intact_objects().filter(|object| object.hour == Hour::of(&segment)));
        let lacking =
            self.hosts[&id].disk.held(segment).difference(&archived.get(&segment).cloned().unwrap_or_default());
        self.expire();
        if !lacking.is_empty() && !self.oracle.is_expired(&segment) {
            self.oracle
                .broken
                .push(format!("only verified copies are offloaded: {id:?} drops {lacking:?} of {segment:?}"));
        }
        self.offloaded_count += 1;
    }

    /// Adds the batches that a coordinator reads from the archive after the scans, and says in `completeness` what is missing.
    pub(in crate::world) fn read_archive(
        &mut self,
        (coordinator, range): (NodeId, &TimeRange),
        mut remainder: Remainder,
        found: &mut Batches,
        completeness: &mut Completeness,
    ) {
        let Some(replica) = &self.hosts[&coordinator].replica else { return };
        let mut offloaded = replica.offloaded(range);
        offloaded.include(remainder.offloaded());
        let mut faults = Vec::from_iter((!offloaded.is_informed).then(|| "hours may be unknown".to_owned()));
        if !offloaded.hours.is_empty() && !self.bucket.is_reachable(coordinator) {
            faults.push("the bucket is unreachable".to_owned());
            offloaded.hours.clear();
        }
        for (hour, least) in offloaded.hours {
            for (segment, seqs) in batches_of(self.intact_objects().filter(|object| object.hour == hour)) {
                remainder.on_found(&segment, &seqs, completeness);
                let known = found.entry(segment).or_default();
                *known = known.union(&seqs);
            }
            // The damage of an object shows only if the query needs one of its batches.
            let listed = batches_of(self.bucket.objects.values().filter(|object| object.hour == hour));
            if !listed.iter().all(|(segment, seqs)| found.get(segment).is_some_and(|read| read.is_superset(seqs))) {
                faults.push(format!("an object of {hour:?} is damaged"));
            }
            if listed.values().map(SeqSet::len).sum::<u64>() < least {
                faults.push(format!("objects of {hour:?} are missing"));
            }
        }
        faults.into_iter().for_each(|message| completeness.note_archive(MissingInArchive { message, object: None }));
    }

    /// Notes the hosts that `searcher` does not expect to confirm the erasures.
    pub(super) fn note_unawaited(&mut self, searcher: NodeId, erasures: &[Deletion]) {
        let Some(replica) = &self.hosts[&searcher].replica else { return };
        let is_awaited = |id: NodeId| replica.members_table().row(id).is_some_and(MemberRow::is_expected);
        for host in self.hosts.values().filter(|host| !is_awaited(host.id)) {
            self.bucket.unawaited.extend(erasures.iter().map(|row| (row.id(), host.id)));
        }
    }

    /// Notes which erasures a host knows when it reads batches for an upload.
    pub(super) fn note_upload(&mut self, id: NodeId, batches: &[Records]) {
        let Some(replica) = &self.hosts[&id].replica else { return };
        let erasures = replica.deletions().rows().filter(|row| row.is_erasure());
        let upload = Upload { host: id, known: erasures.map(Deletion::id).collect() };
        for batch in batches {
            self.bucket.uploads.entry((batch.segment, batch.seq)).or_default().push(upload.clone());
        }
    }

    /// Tells whether a host has uploaded a batch without an erasure that ended before the batch, or did not wait for the host.
    fn has_escaped(&self, batch: &Records, erasure: DeletionId) -> bool {
        // Excuse: "A node that is cut off, and was forgotten or is still unknown, can upload erased records."
        let is_stranger = |upload: &Upload| self.bucket.unawaited.contains(&(erasure, upload.host));
        // A host that was away still has the row, and cannot know of records that have arrived since its end.
        // Excuse: "and so is the number of erased ones that still hide late records."
        let is_late = self.oracle.deletions.is_after_end(batch.id, erasure);
        let mut uploads = self.bucket.uploads.get(&(batch.segment, batch.seq)).into_iter().flatten();
        uploads.any(|upload| !upload.known.contains(&erasure) && (is_stranger(upload) || is_late))
    }

    /// Checks that no object has records of an erasure that a host calls done.
    pub(in crate::world) fn check_archive(&mut self) {
        if self.bucket.objects.is_empty() {
            return;
        }
        let rows = || self.running().flat_map(|replica| replica.deletions().rows().map(move |row| (replica, row)));
        let broken = rows().find_map(|(replica, row)| {
            let is_clean = row.is_erasure() && replica.archive_erasure(row) == ArchiveErasure::Clean;
            let mut batches = self.intact_objects().filter(|_| is_clean).flat_map(|object| &object.batches);
            let batch = batches
                .find(|batch| batch.covered_by([row]) & !batch.erased != 0 && !self.has_escaped(batch, row.id()))?;
            Some(format!("a clean archive has no erased records: {:?} overlooks {batch:?}", replica.id()))
        });
        self.oracle.broken.extend(broken);
    }

    /// Describes work on the archive that a healthy mesh has left undone.
    pub fn unfinished_archive(&self) -> Option<String> {
        self.running().find_map(|replica| {
            let (id, status) = (replica.id(), replica.archive_status());
            // A batch that is damaged on all disks keeps its segment on the nodes.
            let is_behind = !status.lag.is_zero() || (status.overdue_bytes > 0 && replica.quarantined().is_empty());
            let is_open = |row: &&_| replica.archive_erasure(row) < ArchiveErasure::Clean;
            let open = replica.deletions().rows().filter(|row| row.is_erasure()).find(is_open);
            let open = open.filter(|_| replica.not_erased_on().is_empty());
            let erasure = open.map(|row| format!("{id:?} has not erased {} from the archive", row.id()));
            is_behind.then(|| format!("{id:?} is behind with the archive: {status:?}")).or(erasure)
        })
    }

    fn running(&self) -> impl Iterator<Item = &Replica> {
        self.hosts.values().filter_map(|host| host.replica.as_ref())
    }

    fn intact_objects(&self) -> impl Iterator<Item = &Object> {
        self.bucket.objects.values().filter(|object| !object.is_damaged)
    }
}
