//! Sizes and limits of the collections that can grow in the state machine. The simulator checks the limits.

use super::Replica;
use crate::config::Mechanisms;

/// The size and the limit of a collection that can grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    /// What is counted.
    pub name: &'static str,
    /// The present size.
    pub now: u64,
    /// The limit.
    pub most: u64,
    /// Whether the size returns to zero when the mesh is idle.
    pub passes: bool,
}

impl Replica {
    /// Returns the size of every collection that can grow.
    pub fn footprint(&self) -> Vec<Size> {
        let passing = |name, now: u64, most| Size { name, now, most, passes: true };
        let (appends, waiting, waiting_most) = self.journal.sizes();
        let (frames, frame_bytes, frame_bytes_most, extents) = self.receiving.sizes();
        let (fetching, fetching_most) = self.fetches.size(&self.context);
        let (serving, serving_most) = self.serving.longest();
        let (transfers, push_bytes) = self.push.sizes();
        let push_most = self.context.config.push_window_bytes + EXTENT_BYTES_MAX;
        let (missing, missing_most) = self.missing.size();
        let (opinions, opinions_most) = self.members.opinion_count();
        vec![
            passing("appends being stored", appends as u64, u64::MAX),
            passing("appends waiting for copies", waiting as u64, waiting_most),
            passing("batches being stored for peers", frames as u64, u64::MAX),
            passing("bytes being stored for peers", frame_bytes, frame_bytes_most),
            passing("extents being adopted", extents as u64, u64::MAX),
            passing("batches requested", fetching, fetching_most),
            passing("requests of one peer", serving as u64, serving_most),
            passing("transfers", transfers as u64, u64::MAX),
            passing("bytes on their way to one peer", push_bytes, push_most),
            passing("missing segments", missing as u64, missing_most),
            passing("segments to check for erased records", self.erasures.len() as u64, u64::MAX),
            Size { name: "opinions", now: opinions as u64, most: opinions_most as u64, passes: false },
        ]
    }

    /// Describes a total of a window that is not current, or a push that wrongly counts as finished.
    pub fn stale_total(&self) -> Option<String> {
        self.facts().stale_total().or_else(|| self.push.wrongly_finished(self.facts()))
    }

    /// Enables or disables mechanisms such as handover. Only the simulator does this.
    pub fn set_mechanisms(&mut self, mechanisms: Mechanisms) {
        self.context.config.mechanisms = mechanisms;
        self.push.on_ability_changed();
    }
}

/// Maximum size of an extent. Extents are sent as a whole, so the bytes on their way to one peer can exceed
/// `push_window_bytes` by this size.
const EXTENT_BYTES_MAX: u64 = 16 << 20;
