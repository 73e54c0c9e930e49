//! How far the scrub has come, and when it has read what. A pass goes from the newest segment to the oldest, so it ends
//! however fast new ones arrive. A batch counts as checked when it is written.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::segment::SegmentId;
use crate::time::Timestamp;

/// The persistent state of the scrub. Its times are sure times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::replica) struct Passes {
    /// The segment that the present pass has read last.
    pub(super) position: Option<SegmentId>,
    /// When the present pass reached some of the segments. At most [`STAGES_MAX`].
    present: Vec<(SegmentId, Timestamp)>,
    /// The same for the pass before.
    previous: Vec<(SegmentId, Timestamp)>,
    /// When the pass before began, or else when the node began to keep this state.
    since: Timestamp,
    /// Whether the node had data before it kept this state, and has not finished a pass since.
    pub(super) has_unknown: bool,
    /// Segments that a pass could not read, with their last checks. At most [`SKIPPED_MAX`].
    pub(super) skipped: BTreeMap<SegmentId, Timestamp>,
}

impl Passes {
    pub(super) fn new(since: Timestamp, has_unknown: bool) -> Self {
        let (position, present, previous, skipped) = Default::default();
        Self { position, present, previous, since, has_unknown, skipped }
    }

    /// Returns a time since which a segment that the present pass has not reached was checked.
    pub(super) fn checked(&self, id: &SegmentId) -> Timestamp {
        self.previous.iter().rfind(|(reached, _)| reached >= id).map_or(self.since, |(_, at)| *at)
    }

    /// Moves the position to `id`. Notes the time at most once in `step`.
    pub(super) fn advance(&mut self, id: SegmentId, now: Timestamp, step: Duration) {
        if self.present.len() < STAGES_MAX && self.present.last().is_none_or(|(_, at)| at.saturating_add(step) <= now) {
            self.present.push((id, now));
        }
        self.position = Some(id);
    }

    /// Notes that a segment cannot be read. Returns false if there are too many, so that the pass must wait.
    pub(super) fn skip(&mut self, id: SegmentId) -> bool {
        let (checked, has_room) = (self.checked(&id), self.skipped.len() < SKIPPED_MAX);
        if has_room {
            self.skipped.entry(id).or_insert(checked);
        }
        self.skipped.contains_key(&id)
    }

    /// Ends the present pass.
    pub(super) fn finish(&mut self) {
        self.previous = std::mem::take(&mut self.present);
        self.since = self.previous.first().map_or(self.since, |(_, at)| *at);
        (self.position, self.has_unknown) = (None, self.has_unknown && !self.skipped.is_empty());
    }

    /// Corrects the times that a fast clock has left, which would hide an overdue check.
    pub(super) fn limit_to(&mut self, now: Timestamp) {
        let stages = self.present.iter_mut().chain(&mut self.previous).map(|(_, at)| at);
        stages.chain(self.skipped.values_mut()).chain([&mut self.since]).for_each(|at| *at = now.min(*at));
    }
}

/// Maximum times that are noted in a pass. Further segments count as read at the last of them.
const STAGES_MAX: usize = 256;
/// Maximum unreadable segments that a pass leaves behind.
const SKIPPED_MAX: usize = 256;
