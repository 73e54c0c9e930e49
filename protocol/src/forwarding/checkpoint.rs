//! Finds the latest moment whose outstanding batches are all done, although new ones keep arriving.

use std::collections::BTreeMap;

use crate::segment::SegmentId;
use crate::seq_set::SeqSet;

/// Batches by their segment.
pub type Batches = BTreeMap<SegmentId, SeqSet>;

/// Follows outstanding batches over time. `T` names a moment.
#[derive(Debug)]
pub struct Checkpoint<T> {
    /// A moment, and the batches that were outstanding then.
    awaited: Option<(T, Batches)>,
    reached: Option<T>,
}

impl<T> Default for Checkpoint<T> {
    fn default() -> Self {
        Self { awaited: None, reached: None }
    }
}

impl<T: Copy + Ord> Checkpoint<T> {
    /// Takes the batches that are outstanding at or after the moment `now`. Returns the latest moment that is reached.
    pub fn advance(&mut self, now: T, outstanding: Batches) -> Option<T> {
        let is_done = |(segment, seqs): (&SegmentId, &SeqSet)| {
            outstanding.get(segment).is_none_or(|left| left.intersection(seqs).is_empty())
        };
        if self.awaited.as_ref().is_none_or(|(_, batches)| batches.iter().all(is_done)) {
            let passed = self.awaited.take().map(|(moment, _)| moment);
            self.reached = self.reached.max(passed).max(outstanding.values().all(SeqSet::is_empty).then_some(now));
            self.awaited = Some((now, outstanding));
        }
        self.reached
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_reached_when_its_batches_are_done() {
        let (mut checkpoint, segment) = (Checkpoint::default(), SegmentId::from_bytes(&[0; SegmentId::BYTES]));
        for (now, outstanding, reached) in [
            (1, 0..2, None),
            (2, 1..4, None),
            (3, 2..6, Some(1)),
            (4, 5..7, Some(1)),
            (5, 6..7, Some(3)),
            (6, 7..7, Some(6)),
        ] {
            assert_eq!(checkpoint.advance(now, [(segment, SeqSet::from_range(outstanding))].into()), reached, "{now}");
        }
    }
}
