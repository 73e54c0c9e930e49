//! Executes the state machine's outputs on the store, the network and gossip, without blocking the mesh task.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use logmesh_admin::jobs::erasure::Erasing;
use logmesh_gossip::Gossip;
use logmesh_protocol::batch::BatchFrame;
use logmesh_protocol::deletion::DeletionTable;
use logmesh_protocol::envelope::Envelope;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::{Input, Output, Persistent, Purpose, StoreFailure, StoredBatch, Ticket};
use logmesh_protocol::segment::{ExtentId, SegmentId};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_query::{Deleted, Feed, Masks};
use logmesh_runtime::announce::Announcer;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::mesh::Mesh;
use logmesh_runtime::policies::{Policies, PolicyError, expiry};
use logmesh_store::{Append, Commit, CommitError, Committed, Done, SettingChanges, Store, Stored, Verified};
use tokio::sync::{Semaphore, watch};
use tracing::warn;

use super::backlog::Backlog;
use super::group_commit::Payload;
use super::recent::Recent;
use super::remembered::key_of;
use super::sender::Sender;

/// Executes the state machine's outputs.
pub(crate) struct Performer {
    store: Store,
    sender: Sender,
    announcer: Announcer,
    pub(super) mesh: Mesh,
    payloads: BTreeMap<Ticket, Payload>,
    recent: Arc<Recent>,
    group: Vec<Append>,
    /// The positions that are stored together with `group`.
    positions: Option<SettingChanges>,
    /// Limits concurrent reads. Further ones wait.
    reads: Arc<Semaphore>,
    /// Limits how many extents are sealed at the same time, because each needs a core.
    seals: Arc<Semaphore>,
    /// The same for extents from peers. A refill must not make seals wait.
    adoptions: Arc<Semaphore>,
    pub(super) backlog: Arc<Backlog>,
    /// Limits concurrent checks for damage and removals of damaged batches, which are not urgent.
    scrubs: Arc<Semaphore>,
    /// Lets one erasure or purge run at a time.
    erasures: Arc<Semaphore>,
    /// Limits concurrent writes of persistent state. This limit is separate, so that other work cannot delay these
    /// writes.
    settings: Arc<Semaphore>,
    /// Passes new records to tails.
    feed: Arc<Feed>,
    /// Passes deletions to queries.
    deleted: watch::Sender<Deleted>,
    policies: Policies,
    /// The segments that wait for [`Performer::begin_drops`].
    drops: Vec<SegmentId>,
}

impl Performer {
    /// Returns a performer for these parts of the node.
    pub(crate) fn new(store: Store, sender: Sender, gossip: Arc<Gossip>, mesh: Mesh, told: Told) -> Self {
        let limit = |count| Arc::new(Semaphore::new(count));
        let (reads, seals, scrubs) = (limit(READS_MAX), limit(SEALS_MAX), limit(SCRUBS_MAX));
        Self {
            store,
            sender,
            announcer: Announcer::new(gossip),
            mesh,
            payloads: BTreeMap::new(),
            recent: Arc::default(),
            group: Vec::new(),
            positions: None,
            reads,
            seals,
            adoptions: limit(SEALS_MAX),
            backlog: Arc::default(),
            scrubs,
            erasures: limit(1),
            settings: limit(SETTINGS_MAX),
            feed: told.feed,
            deleted: told.deleted,
            policies: told.policies,
            drops: Vec::new(),
        }
    }

    /// Keeps the records of an append until the state machine has assigned a segment and a sequence number.
    pub(crate) fn keep_payload(&mut self, ticket: Ticket, payload: Payload) {
        self.payloads.insert(ticket, payload);
    }

    /// Drops the records of a refused append.
    pub(crate) fn forget_payload(&mut self, ticket: Ticket) {
        self.payloads.remove(&ticket);
    }

    /// Passes the collected appends to the store as one group. Returns false if there are none.
    pub(crate) fn commit_group(&mut self) -> bool {
        let group = std::mem::take(&mut self.group);
        if group.is_empty() {
            return false;
        }
        let places: Vec<_> = group.iter().map(|append| (append.segment, append.seq)).collect();
        let tenants = group.iter().map(|append| ((append.segment, append.seq), append.tenant.clone())).collect();
        let (mesh, recent, feed) = (self.mesh.clone(), self.recent.clone(), self.feed.clone());
        let done = move |outcome: Result<Committed, CommitError>| {
            if let (Ok(committed), true) = (&outcome, feed.is_followed()) {
                publish(&feed, &tenants, committed);
            }
            mesh.group_stored_blocking(inputs_of(outcome, None, places, &recent));
        };
        let positions = self.positions.take().unwrap_or_default();
        self.commit(Commit::Append(group), positions, Box::new(done));
        true
    }

    /// Begins the drops among the outputs so far. Those of `expired` segments wait until their expiry is saved.
    pub(crate) fn begin_drops(&mut self, expired: BTreeSet<SegmentId>) {
        let others = std::mem::take(&mut self.drops).into_iter().filter(|segment| !expired.contains(segment));
        others.for_each(|segment| self.drop_segment(segment));
        if !expired.is_empty() {
            self.drop_expired(expired);
        }
    }

    /// Frees the batches that were kept for peers long enough.
    pub(crate) fn tidy(&self) {
        self.recent.forget_old(Instant::now());
    }

    /// Sends an encoded message. If the message is lost, the state machine tries again later.
    pub(crate) fn send(&self, to: NodeId, message: Bytes) {
        let _ = self.sender.send(to, Envelope::Message(message));
    }

    /// Executes one output. The mesh task itself handles messages and answers to clients. Returns the result if it is known at
    /// once.
    pub(crate) fn perform(&mut self, output: Output) -> Option<Input> {
        match output {
            Output::SendBatches { to, segment, seqs, purpose } => {
                if let Some(frames) = self.recent.frames(&segment, &seqs) {
                    return Some(send_frames(&self.sender, (to, purpose), segment, frames));
                }
                self.send_batches((to, purpose), segment, seqs)
            }
            Output::SendExtent { to, extent, purpose } => self.send_extent((to, purpose), extent),
            Output::StoreAppend { ticket, segment, seq } => {
                let payload = self.payloads.remove(&ticket).expect("the machine places an append once");
                self.positions = self.positions.take().or(payload.positions);
                let accepted = Some(Clock::timestamp());
                self.group.push(Append { segment, seq, tenant: payload.tenant, chunks: payload.chunks, accepted });
            }
            Output::StoreFrames { from, frames } => self.store_frames(from, frames),
            Output::Adopt { from, extent, bytes } => self.adopt(from, extent, bytes),
            Output::Seal { extent, reach } => self.seal(extent, reach),
            Output::LoadLedger(segment) => self.load_ledger(segment),
            Output::Verify(segment) => self.verify(segment),
            Output::Quarantine { segment, seqs } => self.quarantine(segment, seqs),
            Output::Erase { segment, seqs, erasures } => self.erase(move |with| with.erase(segment, &seqs, &erasures)),
            Output::Purge(erasures) => self.erase(move |with| with.purge(&erasures)),
            Output::Drop(segment) => self.drops.push(segment),
            Output::Archive(step) => drop(self.mesh.archive_step.send_replace(Some(step))),
            Output::Persist { what, bytes } => self.persist(what, bytes),
            Output::ApplyDeletions(table) => self.apply_deletions(&table),
            Output::ApplyPolicies(table) => self.policies.publish(table),
            Output::Announce(announcement) => self.announcer.tell(&announcement),
            Output::Send { .. }
            | Output::Acknowledge { .. }
            | Output::Refuse { .. }
            | Output::Event(_)
            | Output::Stopped { .. } => unreachable!("performed by the mesh task"),
        }
        None
    }
}

impl Performer {
    /// Runs `work` on a blocking thread, as soon as `limit` permits, and passes the result to the state machine.
    fn beside(&self, limit: &Arc<Semaphore>, work: impl FnOnce(&Store, &Sender) -> Option<Input> + Send + 'static) {
        let (limit, store, mesh) = (limit.clone(), self.store.clone(), self.mesh.clone());
        let (sender, queues) = (self.sender.clone(), self.sender.clone());
        tokio::spawn(async move {
            let Ok(permit) = limit.acquire_owned().await else { return };
            let worked = tokio::task::spawn_blocking(move || work(&store, &sender)).await;
            drop(permit);
            if let Ok(Some(input)) = worked {
                if let Input::Sent { to, purpose: Purpose::Repair, .. } = &input {
                    queues.wait_for_room(*to).await;
                }
                mesh.tell(input).await;
            }
        });
    }

    fn send_batches(&self, (to, purpose): (NodeId, Purpose), segment: SegmentId, seqs: SeqSet) {
        let (mesh, recent) = (self.mesh.clone(), self.recent.clone());
        self.beside(&self.reads, move |store, sender| {
            let nothing = Input::Sent { to, segment, seqs: SeqSet::new(), bytes: 0, purpose };
            if let Some(frames) = recent.frames(&segment, &seqs) {
                return Some(send_frames(sender, (to, purpose), segment, frames));
            }
            let read = match store.frames(&segment, &seqs, FRAMES_BYTES_MAX) {
                Ok(read) => read,
                Err(error) => {
                    warn!(%segment, %error, "batches to be sent could not be read");
                    return Some(nothing);
                }
            };
            if !read.unreadable.is_empty() {
                warn!(%segment, batches = read.unreadable.len(), "batches to be sent cannot be read now");
            }
            if !read.damaged.is_empty() {
                mesh.tell_blocking(Input::Verified { segment, damaged: read.damaged, whole: false });
            }
            Some(send_frames(sender, (to, purpose), segment, read.frames))
        });
    }

    fn send_extent(&self, (to, purpose): (NodeId, Purpose), extent: ExtentId) {
        let mesh = self.mesh.clone();
        self.beside(&self.reads, move |store, sender| {
            let segment = extent.segment;
            let nothing = Input::Sent { to, segment, seqs: SeqSet::new(), bytes: 0, purpose };
            let bytes = match store.extent_bytes(&extent) {
                Ok(bytes) => bytes,
                Err(_) if is_coalesced(store, &extent) => return Some(nothing),
                Err(error) => {
                    warn!(%segment, %error, "an extent to be sent could not be read");
                    mesh.tell_blocking(verified(store, &mesh, segment));
                    return Some(nothing);
                }
            };
            let length = bytes.len() as u64;
            if !sender.send(to, Envelope::Extent(extent, bytes)) {
                return Some(nothing);
            }
            let seqs = SeqSet::from_range(extent.from..extent.to);
            Some(Input::Sent { to, segment, seqs, bytes: length, purpose })
        });
    }

    /// Commits on a blocking thread, because [`Store::commit`] encodes and hashes the batches before it returns. For few
    /// bytes, waking the thread would cost more than that.
    fn commit(&self, work: Commit, settings: SettingChanges, done: Done) {
        let (store, runtime) = (self.store.clone(), tokio::runtime::Handle::current());
        if work.unpacked_bytes() > INLINE_COMMIT_BYTES_MAX {
            return drop(runtime.spawn_blocking(move || store.commit_with(work, settings, done)));
        }
        // The store reports a refusal on this thread, which `done` must not block.
        let done = move |outcome| match outcome {
            Err(CommitError::Busy | CommitError::Closed) => drop(runtime.spawn_blocking(move || done(outcome))),
            Ok(_) | Err(_) => done(outcome),
        };
        store.commit_with(work, settings, Box::new(done));
    }

    fn store_frames(&self, from: NodeId, frames: Vec<BatchFrame>) {
        let places: Vec<_> = frames.iter().map(|frame| (frame.segment, frame.seq)).collect();
        let (mesh, recent) = (self.mesh.clone(), self.recent.clone());
        let done = move |outcome| {
            inputs_of(outcome, Some(from), places, &recent).into_iter().for_each(|input| mesh.tell_blocking(input));
        };
        self.commit(Commit::Frames(frames), SettingChanges::default(), Box::new(done));
    }

    fn adopt(&self, from: NodeId, extent: ExtentId, bytes: bytes::Bytes) {
        self.beside(&self.adoptions, move |store, _| {
            let batches = match store.adopt(&extent, &bytes) {
                Ok(stored) => Some(stored.iter().map(|stored| stored_batch(stored, Some(from))).collect()),
                Err(error) => {
                    warn!(segment = %extent.segment, peer = %from, %error, "extent not adopted");
                    None
                }
            };
            Some(Input::Adopted { from, extent, batches })
        });
    }

    fn seal(&self, extent: ExtentId, reach: u32) {
        let backlog = self.backlog.clone();
        self.beside(&self.seals, move |store, _| {
            let sealed = store.seal_at(backlog.begin(Instant::now()), extent, reach);
            backlog.end(Instant::now());
            let sealed = match sealed {
                Ok(sealed) => Some((sealed.id, sealed.bytes)),
                Err(error) => {
                    warn!(segment = %extent.segment, %error, "extent not sealed");
                    None
                }
            };
            Some(Input::Sealed { segment: extent.segment, extent: sealed })
        });
    }

    fn load_ledger(&self, segment: SegmentId) {
        self.mesh.ledgers.on_requested(segment);
        self.beside(&self.reads, move |store, _| match store.ledger(&segment) {
            Ok(entries) => Some(Input::LedgerLoaded { segment, entries }),
            Err(error) => {
                warn!(%segment, %error, "ledger not loaded");
                Some(Input::Unreadable(segment))
            }
        });
    }

    fn verify(&self, segment: SegmentId) {
        let mesh = self.mesh.clone();
        self.beside(&self.scrubs, move |store, _| Some(verified(store, &mesh, segment)));
    }

    fn quarantine(&self, segment: SegmentId, seqs: SeqSet) {
        self.beside(&self.scrubs, move |store, _| match store.quarantine(&segment, &seqs) {
            Ok(seqs) => Some(Input::Quarantined { segment, seqs }),
            Err(error) => {
                warn!(%segment, %error, "damaged batches could not be set aside");
                None
            }
        });
    }

    fn erase(&self, work: impl FnOnce(Erasing<'_>) -> Input + Send + 'static) {
        let (mesh, masks) = (self.mesh.clone(), self.deleted.borrow().masks.clone());
        self.beside(&self.erasures, move |store, _| Some(work(Erasing { store, mesh: &mesh, masks: &masks })));
    }

    fn drop_segment(&self, segment: SegmentId) {
        // Mark the current data for removal now. Batches that arrive before the removal begins are then kept.
        self.store.begin_drop(&segment);
        self.beside(&self.reads, move |store, _| Some(drop_marked(store, segment)));
    }

    /// Drops segments after the policies have saved their expiry. The state machine ignores their new batches meanwhile.
    fn drop_expired(&self, segments: BTreeSet<SegmentId>) {
        let (store, mesh, policies) = (self.store.clone(), self.mesh.clone(), self.policies.clone());
        tokio::spawn(async move {
            let saved = expiry::save(&policies, segments.iter().map(|id| (id.class(), id.window))).await;
            // A full disk may need this space for the policy, which the state machine then writes again.
            let may_drop = saved != Err(PolicyError::Stopping);
            segments.iter().filter(|_| may_drop).for_each(|segment| store.begin_drop(segment));
            for segment in segments {
                let (store, kept) = (store.clone(), Input::Dropped { segment, is_gone: false });
                let work = may_drop.then(|| tokio::task::spawn_blocking(move || drop_marked(&store, segment)));
                mesh.tell(if let Some(work) = work { work.await.unwrap_or(kept) } else { kept }).await;
            }
        });
    }

    /// Writes persistent state on a blocking thread. The state machine requests one write of each kind at a time, which
    /// keeps them in order.
    fn persist(&self, what: Persistent, bytes: bytes::Bytes) {
        let key = key_of(what);
        self.beside(&self.settings, move |store, _| {
            let outcome = store.put_setting(&key, &bytes).map_err(|error| {
                warn!(key, %error, "setting not persisted");
                failure_of(&error.into())
            });
            Some(Input::Persisted { what, outcome })
        });
    }

    fn apply_deletions(&self, bytes: &[u8]) {
        tokio::task::block_in_place(|| {
            let table = DeletionTable::decode(bytes).expect("the state machine encodes what it decodes");
            self.deleted.send_replace(Deleted { masks: Arc::new(Masks::new(&table)) });
        });
    }
}

/// The channels through which the rest of the node learns of new records, deletions and policies.
pub(crate) struct Told {
    /// Passes new records to tails.
    pub(crate) feed: Arc<Feed>,
    /// Passes deletions to queries.
    pub(crate) deleted: watch::Sender<Deleted>,
    /// Passes policies to their readers.
    pub(crate) policies: Policies,
}

/// Passes durable records to tails.
fn publish(feed: &Feed, tenants: &BTreeMap<(SegmentId, u32), String>, committed: &Committed) {
    for stored in &committed.stored {
        if let (Some(tenant), Some(body)) = (tenants.get(&(stored.segment, stored.seq)), &stored.body) {
            feed.publish(tenant, body);
        }
    }
}

/// Queues frames of one segment for a peer, and returns which ones were queued.
fn send_frames(
    sender: &Sender,
    (to, purpose): (NodeId, Purpose),
    segment: SegmentId,
    frames: Vec<BatchFrame>,
) -> Input {
    let seqs: SeqSet = frames.iter().map(|frame| frame.seq).collect();
    let bytes = frames.iter().map(|frame| frame.body.len() as u64).sum();
    if frames.is_empty() || !sender.send(to, Envelope::Batches(frames)) {
        return Input::Sent { to, segment, seqs: SeqSet::new(), bytes: 0, purpose };
    }
    Input::Sent { to, segment, seqs, bytes, purpose }
}

fn drop_marked(store: &Store, segment: SegmentId) -> Input {
    let dropped = store.drop_segment(&segment);
    if let Err(error) = &dropped {
        warn!(%segment, %error, "segment not dropped");
    }
    Input::Dropped { segment, is_gone: dropped.is_ok() }
}

/// Whether a larger extent has replaced this one. The state machine learns of that a moment later.
fn is_coalesced(store: &Store, extent: &ExtentId) -> bool {
    let all = store.extents(&extent.segment).unwrap_or_default();
    all.iter().any(|other| other.id != *extent && other.id.seqs().is_superset(&extent.seqs()))
}

fn verified(store: &Store, mesh: &Mesh, segment: SegmentId) -> Input {
    match store.verify(&segment) {
        Ok(Verified { damaged, unreadable }) => {
            if !unreadable.is_empty() {
                warn!(%segment, batches = unreadable.len(), "batches cannot be read now; the scrub tries again");
                mesh.tell_blocking(Input::Verified { segment, damaged, whole: false });
                return Input::Unreadable(segment);
            }
            Input::Verified { segment, damaged, whole: true }
        }
        Err(error) => {
            warn!(%segment, %error, "segment not verified");
            Input::Unreadable(segment)
        }
    }
}

fn stored_batch(stored: &Stored, from: Option<NodeId>) -> StoredBatch {
    StoredBatch { segment: stored.segment, seq: stored.seq, entry: stored.entry, from }
}

/// Converts the outcome of a commit to inputs: first the stored batches, then the refused ones. Caches the bodies of
/// this node's own batches, because they are sent to peers next.
fn inputs_of(
    outcome: Result<Committed, CommitError>,
    from: Option<NodeId>,
    places: Vec<(SegmentId, u32)>,
    recent: &Recent,
) -> Vec<Input> {
    let committed = match outcome {
        Ok(committed) => committed,
        Err(error) => {
            warn!(%error, batches = places.len(), "batches not stored");
            return vec![Input::StoreFailed { from, batches: places, reason: failure_of(&error) }];
        }
    };
    let mut inputs = Vec::new();
    if !committed.stored.is_empty() {
        if from.is_none() {
            committed.stored.iter().for_each(|stored| recent.keep(stored));
        }
        let batches = committed.stored.into_iter().map(|stored| stored_batch(&stored, from));
        inputs.push(Input::Stored(batches.collect()));
    }
    if !committed.refused.is_empty() {
        let refused = committed.refused.iter();
        let batches = refused.map(|refused| {
            warn!(segment = %refused.segment, seq = refused.seq, reason = %refused.reason, "batch refused");
            (refused.segment, refused.seq)
        });
        inputs.push(Input::StoreFailed { from, batches: batches.collect(), reason: StoreFailure::Refused });
    }
    inputs
}

fn failure_of(error: &CommitError) -> StoreFailure {
    match error {
        CommitError::DiskFull => StoreFailure::Full,
        CommitError::Failed(_) => StoreFailure::Failed,
        CommitError::Storage(_) | CommitError::Busy | CommitError::Closed => StoreFailure::Refused,
    }
}

/// Maximum concurrent reads of batches and ledgers.
const READS_MAX: usize = 4;
/// Maximum number of extents that are sealed at the same time, and that are received. With only one, sealing falls behind during
/// bursts on a machine with two cores.
const SEALS_MAX: usize = 2;
/// Maximum concurrent writes of persistent state.
const SETTINGS_MAX: usize = 2;
/// Maximum concurrent checks for damage and removals of damaged batches.
const SCRUBS_MAX: usize = 1;
/// Maximum size of the batches in one envelope. The remaining batches are sent later.
const FRAMES_BYTES_MAX: usize = 8 << 20;
/// Maximum size of a commit that the mesh task encodes or verifies itself.
const INLINE_COMMIT_BYTES_MAX: usize = 384 << 10;
