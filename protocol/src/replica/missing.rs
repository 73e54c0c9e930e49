//! Remembers segments that another node has and this node lacks. If a segment's origin is up, the origin will probably
//! send the batches soon. So this node waits before it requests them from another node. Otherwise, they would arrive
//! twice.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::Context;
use super::segments::Segments;
use crate::segment::SegmentId;
use crate::time::Instant;

/// The missing segments, and since when each is known to be missing. At most [`MISSING_MAX`].
#[derive(Debug, Default)]
pub(super) struct Missing(BTreeMap<SegmentId, Instant>);

impl Missing {
    /// Returns how long this node has known that it lacks batches of a segment. None if too many missing segments are
    /// remembered already.
    pub(super) fn missing_for(
        &mut self,
        context: &Context,
        segments: &mut Segments,
        id: &SegmentId,
    ) -> Option<Duration> {
        let now = context.now.instant;
        let since = match segments.find_mut(id) {
            Some(segment) => *segment.missing_since.get_or_insert(now),
            None if self.0.len() >= MISSING_MAX && !self.0.contains_key(id) => return None,
            None => *self.0.entry(*id).or_insert(now),
        };
        Some(now.since(since))
    }

    /// Forgets a segment, because its batches were requested or have arrived.
    pub(super) fn forget(&mut self, id: &SegmentId) {
        self.0.remove(id);
    }

    /// Forgets segments that have expired or were first found missing more than [`MISSING_KEPT`] ago.
    pub(super) fn tidy(&mut self, context: &Context) {
        let certain = context.certain();
        self.0.retain(|id, since| !context.is_over(id, certain) && context.ago(*since) < MISSING_KEPT);
    }

    /// Returns the number of missing segments, and the maximum.
    pub(super) fn size(&self) -> (usize, u64) {
        (self.0.len(), MISSING_MAX as u64)
    }
}

/// Maximum number of missing segments that are remembered. Further segments are requested later.
const MISSING_MAX: usize = 65_536;
/// How long a missing segment is remembered.
const MISSING_KEPT: Duration = Duration::from_secs(60);
