//! A simulated host. It runs the state machine of one node and performs its outputs as `node/src/shell` does in
//! production.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use logmesh_protocol::batch::BatchFrame;
use logmesh_protocol::config::Config;
use logmesh_protocol::deletion::ErasureRows;
use logmesh_protocol::id::{BatchId, Boot, NodeId};
use logmesh_protocol::level::Levels;
use logmesh_protocol::message::{self, Message};
use logmesh_protocol::replica::{Append, Event, Input, Output, Purpose, Recovered, Replica, StoredBatch, Ticket};
use logmesh_protocol::retention::Definitions;
use logmesh_protocol::segment::{ExtentId, SegmentId};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{Instant, Now};

use crate::clock::Clock;
use crate::disk::{Disk, PersistedValue, body};
use crate::network::{Extent, Packet};
use crate::spec::{DiskQuality, NodeSpec};

/// A host, running or not.
pub struct Host {
    /// The node's id. It survives the loss of the disk.
    pub id: NodeId,
    /// Settings that apply from the next start.
    pub config: Config,
    /// Durable data.
    pub disk: Disk,
    /// Another state of the disk, from which the host can start instead.
    pub(crate) image: Option<Disk>,
    /// Performance of the disk.
    pub quality: DiskQuality,
    /// The state machine, while the host runs.
    pub replica: Option<Replica>,
    /// Identifies the current run of the process.
    pub boot: Boot,
    /// Simulation time of the last start.
    pub(crate) started_at: u64,
    /// Simulation time at which the disk was last replaced.
    pub(crate) replaced_at: u64,
    /// Number of starts so far.
    pub starts: u32,
    /// The monotonic clock and the wall clock.
    pub clock: Clock,
    /// Additional delay for everything that the host receives, in nanoseconds.
    pub slowness: u64,
    /// Simulation time until which no fsync ends.
    pub stalled_until: u64,
    /// Simulation time until which the host may answer late or refuse writes, because of a fault.
    pub exempt_until: u64,
    /// The levels that the running release knows. Those in `config` apply from the next start.
    pub release: Levels,
    /// Whether other nodes know that the host is running. Becomes false when the host stops cleanly, leaves, loses its
    /// disk or is forgotten. Becomes true again when an established member that has not stopped has heard from it.
    pub is_established: bool,
    /// Simulation time at which the host last became established again.
    pub(crate) established_at: u64,
    /// Simulation time of the last start before which the host was established.
    pub(crate) established_until: u64,
    /// Incarnation (version number) of the host's member row at its last start. A node that has this row or a newer one
    /// knows that the host is running.
    pub start_incarnation: u64,
    /// The simulation time of each start, by its incarnation.
    pub(crate) start_times: BTreeMap<u64, u64>,
    /// When the host last started without a saved time, and thus believed its wall clock.
    pub(crate) new_since: Option<u64>,
    /// Whether the host was told to shut down.
    pub is_stopping: bool,
    /// The incarnations in which the host has declared a clean stop.
    pub(crate) clean_incarnations: BTreeSet<u64>,
    /// Whether the host has left the mesh since its last start, or has declared a stop with unsent records.
    pub has_left: bool,
    /// Events of the state machine that the simulation has not handled yet.
    pub events: Vec<Event>,
    /// The point at which the host crashes next, if any.
    pub crash_point: Option<CrashPoint>,
    /// What the host last announced by gossip.
    pub announced: logmesh_protocol::replica::Announcement,
    /// Activity since the last sample.
    pub counters: Counters,
    /// Time of the next scheduled timeout event.
    pub(crate) wake: Option<Instant>,
    waiting: VecDeque<Append>,
    group: Vec<BatchFrame>,
    sizes: BTreeMap<Ticket, u64>,
    is_storing: bool,
    /// Writes that wait for the next fsync.
    to_write: Vec<DiskTask>,
    /// Writes that the current fsync covers.
    writing: Vec<DiskTask>,
    /// Values that are being persisted: at most one of each kind.
    persisting: Vec<PersistedValue>,
    /// Segments that the disk is deleting, with the batches that each had when the deletion was requested.
    dropping: BTreeMap<SegmentId, SeqSet>,
    /// The erased records of the batches that are being sealed, as they were when the seal began.
    sealing: BTreeMap<ExtentId, Vec<(u32, u8)>>,
    /// Whether a seal takes all the batches that it may take.
    pub(crate) extends_seals: bool,
    /// Additional time to delete a segment, in nanoseconds.
    pub drop_slowness: u64,
}

/// Activity of a host.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    /// Acknowledged appends.
    pub accepted: u32,
    /// Refused appends.
    pub refused: u32,
    /// Bytes sent to other hosts to replicate new batches from clients.
    pub push_bytes: u64,
    /// Bytes sent for all other batches and extents.
    pub repair_bytes: u64,
    /// Bytes sent for messages.
    pub message_bytes: u64,
}

/// A point at which a crash is most likely to reveal a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashPoint {
    /// After an append has become durable, but before the state machine learns of it.
    Stored,
    /// Right after an acknowledgement.
    Acknowledged,
    /// During an fsync.
    Writing,
}

/// Work for the disk. It is lost if the host crashes before it is done.
#[derive(Clone, Debug)]
pub enum DiskTask {
    /// Store a group of appends from clients.
    Group(Vec<BatchFrame>),
    /// Store batches from a peer.
    Frames(NodeId, Vec<BatchFrame>),
    /// Perform any other output that needs the disk.
    Output(Output),
}

impl DiskTask {
    /// Returns whether the task ends with an fsync.
    pub fn is_write(&self) -> bool {
        match self {
            Self::Group(_) | Self::Frames(..) => true,
            Self::Output(output) => {
                matches!(output, Output::Persist { .. } | Output::Drop(_) | Output::Erase { .. } | Output::Purge(_))
            }
        }
    }
}

/// What the simulation must do for a host.
#[derive(Debug)]
pub enum Action {
    /// Send a packet to a peer.
    Send(NodeId, Packet),
    /// Run a disk task, in parallel to writes of batches.
    DiskTask(DiskTask),
    /// Start an fsync that covers this number of bytes.
    Write(u64),
    /// Tell a client that its append is stored on this number of nodes.
    Acknowledged(Ticket, u8),
    /// Tell a client that its append was refused.
    Refused(Ticket),
    /// Record which segment and sequence number an append was assigned.
    Assigned(Ticket, SegmentId, u32, BatchId),
    /// Announce facts by gossip.
    Announced(logmesh_protocol::replica::Announcement),
    /// The policies have changed, and define these retention classes.
    Classes(Definitions),
    /// The host's table of deletions has changed.
    Deletions,
    /// Work on the archive.
    Archive(logmesh_protocol::archive::Step),
    /// End the process. The flag says whether the shutdown was clean.
    Stopped(bool),
    /// Record that the state machine drops a segment.
    Dropped(SegmentId),
    /// Record a violated guarantee.
    Broken(String),
}

/// Result of a disk task: inputs for the state machine, and packets to send.
pub type DiskTaskResult = (Vec<Input>, Vec<(NodeId, Packet)>);

impl Host {
    /// Returns a host that has never started.
    pub fn new(id: NodeId, config: Config, spec: &NodeSpec) -> Self {
        Self {
            id,
            config,
            disk: Disk::default(),
            image: None,
            quality: spec.disk,
            replica: None,
            boot: Boot::from_bytes([0; 16]),
            started_at: 0,
            replaced_at: 0,
            starts: 0,
            clock: Clock::default(),
            slowness: crate::network::nanos(spec.slowness),
            stalled_until: 0,
            exempt_until: 0,
            release: Levels::KNOWN,
            is_established: false,
            established_at: 0,
            established_until: 0,
            start_incarnation: 0,
            start_times: BTreeMap::new(),
            new_since: None,
            is_stopping: false,
            clean_incarnations: BTreeSet::new(),
            has_left: false,
            events: Vec::new(),
            crash_point: None,
            announced: logmesh_protocol::replica::Announcement::default(),
            counters: Counters::default(),
            wake: None,
            waiting: VecDeque::new(),
            group: Vec::new(),
            sizes: BTreeMap::new(),
            is_storing: false,
            to_write: Vec::new(),
            writing: Vec::new(),
            persisting: Vec::new(),
            dropping: BTreeMap::new(),
            sealing: BTreeMap::new(),
            extends_seals: false,
            drop_slowness: 0,
        }
    }

    /// Returns what the host's clocks show at simulation time `nanos`.
    pub fn now(&self, nanos: u64) -> Now {
        self.clock.now(nanos)
    }

    /// Starts the state machine from the data on disk.
    pub fn start(&mut self, nanos: u64, seed: u64) {
        self.clock.restart(nanos);
        self.boot = Boot::new(self.now(nanos).timestamp, seed);
        self.started_at = nanos;
        if self.disk.expiry.is_empty() {
            self.new_since = Some(nanos);
        }
        self.starts += 1;
        self.release = self.config.levels;
        self.is_stopping = false;
        self.disk.has_failed = false;
        let found = Recovered { is_first_start: self.starts == 1 && self.config.seeks_mesh, ..self.disk.recover() };
        self.replica = Some(Replica::new(self.id, self.boot, self.config.clone(), found, seed));
        self.wake = None;
        self.announced = logmesh_protocol::replica::Announcement::default();
    }

    /// Crashes the host. Everything that is not durable is lost, except for the first `kept` writes in progress, which
    /// still reach the disk. Returns the batches of these writes.
    pub fn crash(&mut self, kept: usize) -> Vec<(SegmentId, u32)> {
        let mut written = Vec::new();
        if self.replica.take().is_some() {
            let kept_values = kept.saturating_sub(self.writing.len());
            for value in self.persisting.drain(..).take(kept_values) {
                let _ = self.disk.persist(&value);
            }
            for work in self.writing.drain(..).take(kept) {
                let (DiskTask::Group(frames) | DiskTask::Frames(_, frames)) = work else { continue };
                let stored = self.disk.write(&frames).unwrap_or_default();
                written.extend(stored.iter().map(|batch| (batch.segment, batch.seq)));
            }
        }
        self.crash_point = None;
        self.is_storing = false;
        self.waiting.clear();
        self.group.clear();
        self.sizes.clear();
        self.to_write.clear();
        self.writing.clear();
        self.persisting.clear();
        self.dropping.clear();
        self.sealing.clear();
        written
    }

    /// Returns the number of writes in progress.
    pub fn writing_count(&self) -> usize {
        self.writing.len() + self.persisting.len()
    }

    /// Queues an append from a client for the next group commit.
    pub fn queue_append(&mut self, append: Append) {
        self.sizes.insert(append.ticket, append.raw_bytes);
        self.waiting.push_back(append);
    }

    /// Passes an input to the state machine.
    pub fn handle_input(&mut self, nanos: u64, input: Input) {
        let now = self.now(nanos);
        self.is_stopping |= matches!(input, Input::Stop);
        if let Some(replica) = &mut self.replica {
            replica.handle_input(now, input);
        }
    }

    /// Handles the state machine's timeout if it is due, performs its outputs, and passes it the next group of appends
    /// if the store is free. Adds the resulting actions to `actions`.
    pub fn poll_actions(&mut self, nanos: u64, actions: &mut Vec<Action>) {
        let now = self.now(nanos);
        if let Some(replica) =
            self.replica.as_mut().filter(|replica| replica.poll_timeout().is_some_and(|at| at <= now.instant))
        {
            replica.handle_timeout(now);
        }
        self.perform_all(actions);
        if !self.is_storing && self.replica.is_some() && !self.waiting.is_empty() {
            for append in std::mem::take(&mut self.waiting) {
                self.handle_input(nanos, Input::Append(append));
            }
            self.perform_all(actions);
            let group = std::mem::take(&mut self.group);
            if !group.is_empty() {
                self.is_storing = true;
                self.to_write.push(DiskTask::Group(group));
            }
        }
        self.begin_write(actions);
    }

    fn begin_write(&mut self, actions: &mut Vec<Action>) {
        if !self.writing.is_empty() || self.to_write.is_empty() {
            return;
        }
        self.writing = std::mem::take(&mut self.to_write);
        let frames = self.writing.iter().flat_map(|work| match work {
            DiskTask::Group(frames) | DiskTask::Frames(_, frames) => &frames[..],
            DiskTask::Output(_) => &[],
        });
        actions.push(Action::Write(frames.map(|frame| frame.body.len() as u64).sum()));
    }

    fn perform_all(&mut self, actions: &mut Vec<Action>) {
        while let Some(output) = self.replica.as_mut().and_then(Replica::poll_output) {
            self.perform(output, actions);
        }
    }

    fn perform(&mut self, output: Output, actions: &mut Vec<Action>) {
        match output {
            Output::Send { to, message } => {
                actions.extend(self.check_sent_row(&message));
                let level = self.replica.as_ref().and_then(|replica| replica.level_with(to).ok());
                actions.extend(level.map(|level| Action::Send(to, Packet::Message(message::encode(level, &message)))));
            }
            Output::StoreAppend { ticket, segment, seq } => {
                let frame = frame_of(ticket, segment, seq, self.sizes.remove(&ticket).unwrap_or(0));
                actions.push(Action::Assigned(ticket, segment, seq, frame.id));
                self.group.push(frame);
            }
            Output::StoreFrames { from, frames } => self.to_write.push(DiskTask::Frames(from, frames)),
            Output::Drop(segment) => {
                if !self.dropping.contains_key(&segment) {
                    actions.push(Action::Dropped(segment));
                    self.dropping.insert(segment, self.disk.held(segment));
                }
                actions.push(Action::DiskTask(DiskTask::Output(output)));
            }
            Output::Seal { extent, reach } => {
                let extent = if self.extends_seals { ExtentId { to: reach, ..extent } } else { extent };
                self.sealing.insert(extent, self.disk.erased_within(&extent));
                actions.push(Action::DiskTask(DiskTask::Output(Output::Seal { extent, reach })));
            }
            Output::SendBatches { .. }
            | Output::SendExtent { .. }
            | Output::Adopt { .. }
            | Output::Erase { .. }
            | Output::Purge(_)
            | Output::LoadLedger(_)
            | Output::Verify(_)
            | Output::Quarantine { .. } => actions.push(Action::DiskTask(DiskTask::Output(output))),
            Output::Acknowledge { ticket, copies } => actions.push(Action::Acknowledged(ticket, copies)),
            Output::Refuse { ticket, .. } => actions.push(Action::Refused(ticket)),
            Output::Persist { what, ref bytes } => {
                assert!(
                    self.persisting.iter().all(|value| value.what != what),
                    "one value of each kind is persisted at a time"
                );
                let incarnation = self.replica.as_ref().map_or(0, |replica| replica.row().incarnation);
                self.persisting.push(PersistedValue { what, bytes: bytes.clone(), incarnation });
                actions.push(Action::DiskTask(DiskTask::Output(output)));
            }
            // The simulator has no records to hide.
            Output::ApplyDeletions(_) => actions.push(Action::Deletions),
            Output::Archive(step) => actions.push(Action::Archive(step)),
            Output::ApplyPolicies(table) => actions.push(Action::Classes(Definitions::of(&table))),
            Output::Announce(said) => actions.push(Action::Announced(said)),
            Output::Event(event) => {
                self.has_left |= event == Event::Left;
                self.events.push(event);
            }
            Output::Stopped { clean } => actions.push(Action::Stopped(clean)),
        }
    }

    /// Completes the current fsync. Returns the inputs for the state machine, and whether appends from clients were
    /// among the writes.
    pub fn complete_write(&mut self) -> (Vec<Input>, bool) {
        let (mut inputs, mut has_appends) = (Vec::new(), false);
        for work in std::mem::take(&mut self.writing) {
            match work {
                DiskTask::Group(frames) => {
                    (self.is_storing, has_appends) = (false, true);
                    inputs.push(self.write(None, &frames));
                }
                DiskTask::Frames(from, frames) => inputs.push(self.write(Some(from), &frames)),
                DiskTask::Output(output) => unreachable!("{output:?} is not a write of batches"),
            }
        }
        (inputs, has_appends)
    }

    fn write(&mut self, from: Option<NodeId>, frames: &[BatchFrame]) -> Input {
        match self.disk.write(frames) {
            Ok(stored) => Input::Stored(stored.into_iter().map(|batch| StoredBatch { from, ..batch }).collect()),
            Err(reason) => {
                let batches = frames.iter().map(|frame| (frame.segment, frame.seq)).collect();
                Input::StoreFailed { from, batches, reason }
            }
        }
    }

    /// Performs a disk task other than a write of batches.
    pub fn run_task(&mut self, work: DiskTask) -> DiskTaskResult {
        let DiskTask::Output(output) = work else { unreachable!("batches are written by `complete_write`") };
        match output {
            Output::SendBatches { to, segment, seqs, purpose } => self.send_batches((to, purpose), segment, &seqs),
            Output::SendExtent { to, extent, purpose } => self.send_extent((to, purpose), extent),
            Output::Adopt { from, extent, bytes } => {
                let stored = self.disk.adopt(extent, &bytes);
                let batches = stored
                    .map(|stored| stored.into_iter().map(|batch| StoredBatch { from: Some(from), ..batch }).collect());
                (vec![Input::Adopted { from, extent, batches }], Vec::new())
            }
            Output::Seal { extent, .. } => (vec![self.seal(extent)], Vec::new()),
            Output::Erase { segment, seqs, erasures } => (self.erase(segment, &seqs, &erasures), Vec::new()),
            Output::Purge(_) => (vec![Input::Purged { is_done: self.disk.purge() }], Vec::new()),
            Output::LoadLedger(segment) | Output::Verify(segment) if self.disk.fails_reads => {
                (vec![Input::Unreadable(segment)], Vec::new())
            }
            Output::LoadLedger(segment) => {
                (vec![Input::LedgerLoaded { segment, entries: self.disk.ledger(segment) }], Vec::new())
            }
            Output::Verify(segment) => {
                (vec![Input::Verified { segment, damaged: self.disk.damaged(segment), whole: true }], Vec::new())
            }
            Output::Quarantine { .. } if self.disk.fails_reads || self.disk.check_writable().is_err() => {
                (Vec::new(), Vec::new())
            }
            Output::Quarantine { segment, seqs } => {
                (vec![Input::Quarantined { segment, seqs: self.disk.quarantine(segment, &seqs) }], Vec::new())
            }
            Output::Drop(segment) => {
                let is_gone = self.disk.check_writable().is_ok();
                if is_gone {
                    self.disk.drop_segment(segment);
                    self.dropping.remove(&segment);
                }
                (vec![Input::Dropped { segment, is_gone }], Vec::new())
            }
            Output::Persist { what, .. } => {
                let at = self.persisting.iter().position(|value| value.what == what).expect("the value was requested");
                let outcome = self.disk.persist(&self.persisting.remove(at));
                (vec![Input::Persisted { what, outcome }], Vec::new())
            }
            other => unreachable!("{other:?} is not a disk task"),
        }
    }

    /// Coalesces extents of the segment on which a disk task is about to work, if the state machine allows it.
    pub fn coalesce_before(&mut self, work: &DiskTask) -> Option<Input> {
        let segment = match work {
            DiskTask::Output(Output::Verify(segment) | Output::Erase { segment, .. }) => *segment,
            DiskTask::Output(Output::SendExtent { extent, .. } | Output::Seal { extent, .. }) => extent.segment,
            DiskTask::Output(_) | DiskTask::Group(_) | DiskTask::Frames(..) => return None,
        };
        self.replica.as_ref()?.may_coalesce().then(|| self.disk.coalesce(segment))?.map(Input::Coalesced)
    }

    /// Seals the batches as they were when the seal began, as the real store does.
    fn seal(&mut self, extent: ExtentId) -> Input {
        let (sealed, read) = (self.disk.seal(extent), self.sealing.remove(&extent));
        self.disk.replace_copies(&extent.segment, read.filter(|_| sealed.is_some()).unwrap_or_default());
        Input::Sealed { segment: extent.segment, extent: sealed.map(|bytes| (extent, bytes)) }
    }

    fn erase(&mut self, segment: SegmentId, seqs: &SeqSet, erasures: &ErasureRows) -> Vec<Input> {
        let had_residue = std::mem::take(&mut self.disk.has_residue);
        let damaged = self.disk.erase(segment, seqs, &Vec::from_iter(erasures.values().cloned()));
        let (is_done, has_changed) = (damaged.as_ref().is_some_and(SeqSet::is_empty), self.disk.has_residue);
        self.disk.has_residue |= had_residue;
        let verified = damaged.filter(|_| !is_done).map(|damaged| Input::Verified { segment, damaged, whole: false });
        verified.into_iter().chain([Input::Erased { segment, is_done, has_changed }]).collect()
    }

    /// Checks that this node's member row is durable before the node sends it. Returns the violation, if any.
    fn check_sent_row(&self, message: &Message) -> Option<Action> {
        let Message::Members { rows, .. } = message else { return None };
        let own_row = rows.iter().find(|row| row.node == self.id)?;
        let is_own = self.replica.as_ref().is_some_and(|replica| replica.row() == own_row);
        // After a rollback, a peer can return an equal row that the other disk has saved.
        let is_kept = !is_own || self.image.iter().chain([&self.disk]).any(|it| own_row.incarnation <= it.incarnation);
        (!is_kept).then(|| Action::Broken(format!("persisted before sent: {:?} sends {own_row:?}", self.id)))
    }

    /// Returns the batches that arrived after the deletion of a segment was requested, and would be deleted with it.
    pub fn newer_than_drop(&self, segment: &SegmentId) -> SeqSet {
        self.dropping.get(segment).map(|held| self.disk.held(*segment).difference(held)).unwrap_or_default()
    }

    fn send_batches(&mut self, (to, purpose): (NodeId, Purpose), segment: SegmentId, seqs: &SeqSet) -> DiskTaskResult {
        let (frames, damaged) = if self.disk.fails_reads { Default::default() } else { self.disk.read(segment, seqs) };
        let sent: SeqSet = frames.iter().map(|frame| frame.seq).collect();
        let bytes = frames.iter().map(|frame| frame.body.len() as u64).sum();
        let mut inputs = Vec::new();
        if !damaged.is_empty() {
            inputs.push(Input::Verified { segment, damaged, whole: false });
        }
        inputs.push(Input::Sent { to, segment, seqs: sent, bytes, purpose });
        let is_new = segment.origin() == self.id && segment.journal.boot == self.boot;
        match is_new {
            true => self.counters.push_bytes += bytes,
            false => self.counters.repair_bytes += bytes,
        }
        let packets = if frames.is_empty() { Vec::new() } else { vec![(to, Packet::Batches(frames))] };
        (inputs, packets)
    }

    fn send_extent(&mut self, (to, purpose): (NodeId, Purpose), extent: ExtentId) -> DiskTaskResult {
        let segment = extent.segment;
        match self.disk.extent_bytes(extent).filter(|_| !self.disk.fails_reads) {
            Some((content, bytes)) => {
                let seqs = SeqSet::from_range(extent.from..extent.to);
                self.counters.repair_bytes += bytes;
                let sent = Input::Sent { to, segment, seqs, bytes, purpose };
                (vec![sent], vec![(to, Packet::Extent(Box::new(Extent { id: extent, content, bytes })))])
            }
            None if self.disk.fails_reads => {
                (vec![Input::Sent { to, segment, seqs: SeqSet::new(), bytes: 0, purpose }], Vec::new())
            }
            None => {
                let damaged = self.disk.damaged(segment);
                let verified = Input::Verified { segment, damaged, whole: true };
                let nothing = Input::Sent { to, segment, seqs: SeqSet::new(), bytes: 0, purpose };
                (vec![verified, nothing], Vec::new())
            }
        }
    }
}

/// Returns the batch for the append `ticket`.
fn frame_of(ticket: Ticket, segment: SegmentId, seq: u32, bytes: u64) -> BatchFrame {
    let mut content = [0; SegmentId::BYTES + 12];
    content[..SegmentId::BYTES].copy_from_slice(&segment.to_bytes());
    content[SegmentId::BYTES..SegmentId::BYTES + 4].copy_from_slice(&seq.to_le_bytes());
    content[SegmentId::BYTES + 4..].copy_from_slice(&ticket.0.to_le_bytes());
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).max(1);
    BatchFrame { segment, seq, id: BatchId::of(&content), body: body(bytes) }
}
