//! Simulates the archive: a bucket with faults, and the steps that hosts perform on it. Each request takes time, so hosts can
//! crash between a listing, an upload, reading it back, and the drop of their own copy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_protocol::archive::{Batches, Hour, ID_KEY, Keep, Outcome, Reading, Step};
use logmesh_protocol::deletion::{Deletion, DeletionId};
use logmesh_protocol::id::{Boot, NodeId};
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::replica::Input;
use logmesh_protocol::segment::{Class, SegmentId, Window};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{ScheduledEvent, World, node, slot_of};
use crate::disk::Records;
use crate::spec::BucketFault;

mod checks;

/// The bucket, and what the hosts remember about it.
pub(super) struct Bucket {
    objects: BTreeMap<u64, Object>,
    next_name: u64,
    faults: BTreeMap<NodeId, BucketFault>,
    /// The objects that each process has found damaged.
    distrusted: BTreeSet<(NodeId, Boot, u64)>,
    /// The hours that a host has read back in order to offload them.
    offloading: BTreeSet<Hour>,
    /// The hosts that a search for the records of an erasure has not waited for, because they were forgotten or unknown.
    unawaited: BTreeSet<(DeletionId, NodeId)>,
    /// The uploads of each batch.
    uploads: BTreeMap<(SegmentId, u32), Vec<Upload>>,
    rng: ChaCha8Rng,
}

/// One upload of a batch.
#[derive(Clone)]
struct Upload {
    host: NodeId,
    /// The erasures that the host knew.
    known: BTreeSet<DeletionId>,
}

/// An object. The listing of a damaged one looks intact.
#[derive(Clone)]
pub(super) struct Object {
    hour: Hour,
    batches: Vec<Records>,
    is_damaged: bool,
}

/// The part of a step that happens next.
pub(super) enum Phase {
    /// The host catches up with the archive. This is no step of its state machine.
    Read,
    Begin(Step),
    /// An upload arrives.
    Put(Keep, Object, Batches),
    /// An object with erased records replaces the one with this name. The last field follows.
    Replace(u64, Object, Box<Phase>),
    Answer(Outcome),
}

impl Bucket {
    pub(super) fn new(seed: u64) -> Self {
        let (objects, faults, distrusted, offloading, unawaited, uploads) = Default::default();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        Self { objects, next_name: 0, faults, distrusted, offloading, unawaited, uploads, rng }
    }

    /// Tells whether nodes may have stopped comparing the segments of an hour.
    pub(super) fn is_offloading(&self, hour: Hour) -> bool {
        self.offloading.contains(&hour)
    }

    fn is_reachable(&mut self, id: NodeId) -> bool {
        match self.faults.get(&id) {
            Some(BucketFault::Down | BucketFault::Unmounted) => false,
            Some(BucketFault::Flaky) => self.rng.random_bool(0.7),
            Some(BucketFault::Slow(_) | BucketFault::Full | BucketFault::Damaging) | None => true,
        }
    }

    /// Stores an object, and returns whether the host learns that it is intact. An upload can arrive although it fails.
    fn put(&mut self, (id, boot): (NodeId, Boot), mut object: Object) -> bool {
        let fault = self.faults.get(&id).copied();
        if fault == Some(BucketFault::Full) || !self.is_reachable(id) {
            return false;
        }
        object.is_damaged = fault == Some(BucketFault::Damaging) && self.rng.random_bool(0.6);
        let (name, is_damaged) = (self.next_name, object.is_damaged);
        self.next_name += 1;
        self.objects.insert(name, object);
        // Sometimes the host crashes or loses its connection before it has read the object back.
        let is_read = self.is_reachable(id) && !(is_damaged && self.rng.random_bool(0.5));
        self.distrusted.extend((is_read && is_damaged).then_some((id, boot, name)));
        is_read && !is_damaged
    }

    fn listed(&self, (id, boot): (NodeId, Boot), hour: Hour) -> Batches {
        let objects =
            self.objects.iter().filter(|(name, it)| it.hour == hour && !self.distrusted.contains(&(id, boot, **name)));
        batches_of(objects.map(|(_, object)| object))
    }
}

impl World {
    /// Sets or ends the fault of the bucket, as these hosts see it.
    pub(super) fn fail_bucket(&mut self, nodes: &[u16], fault: Option<BucketFault>) {
        for id in nodes.iter().copied().map(node) {
            self.bucket.faults.remove(&id);
            self.bucket.faults.extend(fault.map(|fault| (id, fault)));
        }
    }

    /// Gives the mesh an archive, as the first class with one does.
    pub(super) fn claim_archive(&mut self, index: u16) {
        self.send_input(index, Input::Policy(PolicyRow::new(ID_KEY, "simulated")));
    }

    /// Lets a host read the archive, if it has not done so since its start or since the mesh has got one.
    pub(super) fn catch_up(&mut self, id: NodeId) {
        if self.hosts[&id].replica.as_ref().is_some_and(|replica| replica.archive_reading() < Reading::Hours) {
            self.continue_step(id, Phase::Read);
        }
    }

    /// Lets the next phase of a host's step happen after the time of a request.
    pub(super) fn continue_step(&mut self, id: NodeId, phase: Phase) {
        let slowness = if let Some(BucketFault::Slow(by)) = self.bucket.faults.get(&id) { *by } else { Duration::ZERO };
        let wait = Duration::from_millis(self.bucket.rng.random_range(5..200)) + slowness;
        let (slot, boot) = (slot_of(id), self.hosts[&id].boot);
        self.schedule(wait, ScheduledEvent::Archive { slot, boot, phase: Box::new(phase) });
    }

    pub(super) fn on_archive_phase(&mut self, id: NodeId, boot: Boot, phase: Phase) {
        self.mark(&[9]);
        let Some(replica) = self.hosts[&id].replica.as_ref().filter(|_| self.hosts[&id].boot == boot) else { return };
        let next = match phase {
            Phase::Read if !self.bucket.is_reachable(id) => return self.catch_up(id),
            Phase::Read => {
                let archive = replica.policies().get(ID_KEY).unwrap_or_default().to_owned();
                return self.deliver(id, Input::ArchiveRead { id: archive, reading: Reading::Hours });
            }
            Phase::Answer(outcome) => return self.deliver(id, Input::Archived(outcome)),
            Phase::Begin(_) if !self.bucket.is_reachable(id) => self.failed(id),
            Phase::Begin(Step::Check) => Phase::Answer(Outcome::Done),
            Phase::Begin(Step::Save) if self.bucket.faults.get(&id) == Some(&BucketFault::Full) => self.failed(id),
            Phase::Begin(Step::Save) => Phase::Answer(Outcome::Done),
            Phase::Begin(Step::Keep(keep)) => self.begin_keep((id, boot), keep),
            Phase::Begin(Step::Expire(firsts)) => self.expire_objects(id, &firsts),
            Phase::Begin(Step::Erase { from, to, erasures }) => {
                self.note_unawaited(id, &erasures);
                self.begin_erase(from, to, erasures)
            }
            Phase::Put(keep, object, verified) => self.end_keep((id, boot), &keep, Some(object), verified),
            Phase::Replace(name, object, next) => match self.bucket.put((id, boot), object) {
                true => {
                    self.bucket.objects.remove(&name);
                    *next
                }
                false => self.failed(id),
            },
        };
        self.oracle.archived = self.archived();
        self.continue_step(id, next);
    }

    fn failed(&self, id: NodeId) -> Phase {
        let is_foreign = self.bucket.faults.get(&id) == Some(&BucketFault::Unmounted);
        Phase::Answer(Outcome::Failed { reason: "a fault".to_owned(), is_foreign })
    }

    /// Reads objects back, and takes the batches that the others lack from the disk.
    fn begin_keep(&mut self, (id, boot): (NodeId, Boot), keep: Keep) -> Phase {
        let is_asked = |batch: &Records| keep.verify.get(&batch.segment).is_some_and(|seqs| seqs.contains(batch.seq));
        let asked = self.bucket.objects.iter().filter(|(_, object)| object.batches.iter().any(is_asked));
        let (damaged, intact): (Vec<_>, Vec<_>) = asked.partition(|(_, object)| object.is_damaged);
        let verified = batches_of(intact.into_iter().map(|(_, object)| object));
        self.bucket.distrusted.extend(damaged.into_iter().map(|(name, _)| (id, boot, *name)));
        let (listed, disk) = (self.bucket.listed((id, boot), keep.hour), &self.hosts[&id].disk);
        let has = |all: &Batches, batch: &Records| all.get(&batch.segment).is_some_and(|seqs| seqs.contains(batch.seq));
        let lacking = disk.records().filter(|batch| has(&keep.upload, batch) && !has(&listed, batch));
        let most = self.bucket.rng.random_range(1..200);
        let batches: Vec<_> = lacking.filter(|batch| disk.has_intact(batch.segment, batch.seq)).take(most).collect();
        match batches.is_empty() {
            true => self.end_keep((id, boot), &keep, None, verified),
            false if disk.fails_reads => self.failed(id),
            false => {
                self.note_upload(id, &batches);
                Phase::Put(keep.clone(), Object { hour: keep.hour, batches, is_damaged: false }, verified)
            }
        }
    }

    fn end_keep(&mut self, host: (NodeId, Boot), keep: &Keep, new: Option<Object>, mut verified: Batches) -> Phase {
        if let Some(object) = new {
            add_batches(&mut verified, &object);
            if !self.bucket.put(host, object) {
                return self.failed(host.0);
            }
        }
        self.bucket.offloading.extend((!keep.verify.is_empty()).then_some(keep.hour));
        Phase::Answer(Outcome::Kept { listed: self.bucket.listed(host, keep.hour), verified })
    }

    /// Rewrites the first object from `from` on that has records of the erasures. Damaged objects count as removed.
    fn begin_erase(&mut self, from: Window, to: Window, erasures: Vec<Deletion>) -> Phase {
        let remains = |batch: &Records| batch.covered_by(&erasures) & !batch.erased != 0;
        let objects = self.bucket.objects.iter().filter(|(_, object)| object.hour.window >= from && !object.is_damaged);
        let found = objects.filter(|(_, object)| object.batches.iter().any(remains));
        let goes_on = found.clone().count() > REPLACED_ALONE_MAX;
        let Some((name, mut object)) = found.map(|(name, it)| (*name, it.clone())).min_by_key(|(_, it)| it.hour.window)
        else {
            return Phase::Answer(Outcome::Done);
        };
        object.batches.iter_mut().for_each(|batch| batch.erased |= batch.covered_by(&erasures));
        let next = match goes_on {
            true => Phase::Begin(Step::Erase { from: object.hour.window, to, erasures }),
            false => Phase::Answer(Outcome::ErasedBefore(object.hour.window)),
        };
        Phase::Replace(name, object, Box::new(next))
    }

    fn expire_objects(&mut self, id: NodeId, firsts: &[(Class, Window)]) -> Phase {
        let is_past = |hour: Hour| firsts.iter().any(|(class, first)| hour.class == *class && hour.window < *first);
        let deleted: Vec<_> = self.bucket.objects.extract_if(.., |_, object| is_past(object.hour)).collect();
        for segment in batches_of(deleted.iter().map(|(_, object)| object)).into_keys() {
            self.check_expired(id, segment);
        }
        Phase::Answer(if self.bucket.objects.is_empty() { Outcome::Emptied } else { Outcome::Done })
    }
}

fn batches_of<'a>(objects: impl Iterator<Item = &'a Object>) -> Batches {
    let mut all = Batches::new();
    objects.for_each(|object| add_batches(&mut all, object));
    all
}

fn add_batches(all: &mut Batches, object: &Object) {
    object.batches.iter().for_each(|batch| _ = all.entry(batch.segment).or_default().insert(batch.seq));
}

/// Number of the last objects of an erasure that take a step each, so that faults and other hosts come between them. Until
/// then, a step replaces one object after the other, as that of a real node does. Seconds pass between two steps.
const REPLACED_ALONE_MAX: usize = 16;
