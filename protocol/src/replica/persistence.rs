//! Writes the state that the next start needs, one version at a time.
//!
//! This node sends its row of the member table to other nodes only when the state is durable. Otherwise, a crash could
//! make it forget a row that others know. Damaged batches, too, are removed only when a durable state lists them as
//! missing.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::{Context, Timer};
use super::interface::Persistent;
use super::members::Members;
use super::saved::Saved;
use super::segments::Segments;
use super::state::{Kept, UNKNOWN_LOSS};
use crate::codec;
use crate::member::MemberRow;
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;
use crate::time::Instant;

/// The state on disk, and what waits for it.
#[derive(Debug)]
pub(super) struct Persistence {
    saved: Saved,
    /// The contents of the state that is being written now. `None` if no write is in progress.
    writing: Option<Recorded>,
    /// Damaged batches that no written state lists as missing yet. Never more than this node has stored.
    damaged: BTreeMap<SegmentId, SeqSet>,
    /// Whether something other than the heads of other nodes has changed since the last write.
    is_changed: bool,
    written_at: Option<Instant>,
    /// See [`Replica::has_unknown_loss`](super::Replica::has_unknown_loss).
    pub(super) has_unknown_loss: bool,
}

/// What a durable state has recorded.
#[derive(Debug)]
pub(super) struct Recorded {
    /// This node's row, which others may know now.
    pub(super) mine: MemberRow,
    /// Damaged batches, which can be removed now.
    pub(super) damaged: BTreeMap<SegmentId, SeqSet>,
}

impl Persistence {
    pub(super) fn new(has_unknown_loss: bool) -> Self {
        let (saved, damaged) = Default::default();
        Self { saved, writing: None, damaged, is_changed: true, written_at: None, has_unknown_loss }
    }

    pub(super) fn is_writing(&self) -> bool {
        self.saved.is_writing()
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    pub(super) fn set_changed(&mut self, is_changed: bool) {
        self.is_changed = is_changed;
    }

    /// Tells whether the state should be written. If only the heads of other nodes have changed, it is written rarely,
    /// and more rarely in a large mesh, where the state is larger.
    pub(super) fn is_due(&self, context: &Context, members: &Members) -> bool {
        let stretch = members.multiples_of(HEADS_PEERS).min(HEADS_STRETCH_MAX);
        self.is_changed || self.written_at.is_none_or(|at| context.ago(at) >= HEADS_EVERY * stretch)
    }

    /// Records damaged batches as missing, so that they can be removed.
    pub(super) fn quarantine(&mut self, context: &mut Context, segment: SegmentId, damaged: &SeqSet) {
        let waiting = self.damaged.entry(segment).or_default();
        *waiting = waiting.union(damaged);
        self.is_changed = true;
        context.arm(Timer::Announce, Duration::ZERO);
    }

    /// Writes the state, unless the store is still writing the previous one or has just failed. If the same state is
    /// already on disk, writes nothing and returns what is recorded in it.
    pub(super) fn write(&mut self, context: &mut Context, members: &Members, segments: &Segments) -> Option<Recorded> {
        if !self.saved.is_ready(context) {
            self.is_changed = true;
            return None;
        }
        (self.is_changed, self.written_at) = (false, Some(context.now.instant));
        let unknown = self.has_unknown_loss.then(|| SeqSet::from_range(0..1));
        let kept = Kept {
            mine: Some(members.mine()),
            table: members.table(),
            heads: members.heads_to_keep(context),
            quarantined: unknown.iter().map(|seqs| (UNKNOWN_LOSS, seqs)).chain(segments.quarantined()).collect(),
            is_unheard: !members.is_known(),
        };
        let bytes = kept.encode();
        let digest = codec::digest(&bytes);
        let recorded = Recorded { mine: members.mine().clone(), damaged: std::mem::take(&mut self.damaged) };
        if self.saved.durable() == Some(&digest) && !self.saved.has_failed() {
            return Some(recorded);
        }
        let early = Recorded { mine: recorded.mine.clone(), damaged: BTreeMap::new() };
        self.writing = Some(recorded);
        self.saved.write(context, Persistent::State, digest, bytes);
        planted!(ToldBeforePersisted).then_some(early)
    }

    /// Handles the outcome of a write. After a success, returns what was recorded.
    pub(super) fn on_written(&mut self, context: &mut Context, is_durable: bool) -> Option<Recorded> {
        let recorded = self.writing.take()?;
        self.saved.on_written(context, is_durable);
        if is_durable {
            return Some(recorded);
        }
        self.is_changed = true;
        for (segment, damaged) in recorded.damaged {
            self.quarantine(context, segment, &damaged);
        }
        None
    }
}

/// How often new heads of other nodes are written.
const HEADS_EVERY: Duration = Duration::from_secs(30);
/// Number of peers above which new heads of other nodes are written more rarely.
const HEADS_PEERS: usize = 256;
/// Maximum factor by which a large mesh increases the time between two writes of new heads.
const HEADS_STRETCH_MAX: u32 = 4;
