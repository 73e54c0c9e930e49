//! Tracks readers, so that files are not deleted while a reader needs them.
//!
//! A RocksDB snapshot keeps deleted keys readable, but not deleted files. If an extent is dropped or replaced, its
//! files are therefore kept until every reader that started before this change has finished.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;

use crate::keys::{Home, Place};

/// The active readers of a store, and the extents whose files are deleted when no reader needs them any more.
#[derive(Default)]
pub(crate) struct Readers {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    era: u64,
    reading: BTreeMap<u64, usize>,
    retired: VecDeque<(u64, Place)>,
}

impl Readers {
    /// Registers a reader. Returns its era for [`Readers::leave`].
    pub(crate) fn enter(&self) -> u64 {
        let mut state = self.state.lock();
        let era = state.era;
        *state.reading.entry(era).or_default() += 1;
        era
    }

    /// Unregisters a reader. Returns the extents that no reader can see any more.
    pub(crate) fn leave(&self, era: u64) -> Vec<Place> {
        let mut state = self.state.lock();
        if let Some(count) = state.reading.get_mut(&era) {
            *count -= 1;
            if *count == 0 {
                state.reading.remove(&era);
            }
        }
        state.unseen()
    }

    /// Registers extents that new readers cannot see. Returns all registered extents that no reader can see any more.
    pub(crate) fn retire(&self, extents: impl IntoIterator<Item = Place>) -> Vec<Place> {
        let mut state = self.state.lock();
        let era = state.era;
        state.retired.extend(extents.into_iter().map(|place| (era, place)));
        state.era += 1;
        state.unseen()
    }
}

impl State {
    fn unseen(&mut self) -> Vec<Place> {
        let oldest = self.reading.keys().next().copied().unwrap_or(u64::MAX);
        let count = self.retired.iter().take_while(|(era, _)| *era < oldest).count();
        let unseen: Vec<Place> = self.retired.drain(..count).map(|(_, place)| place).collect();
        // A pack is released with the last of its extents.
        let is_seen = |place: &Place| {
            let is_same = |(_, other): &(u64, Place)| other.home == Home::Pack && other.generation == place.generation;
            place.home == Home::Pack && self.retired.iter().any(is_same)
        };
        unseen.into_iter().filter(|place| !is_seen(place)).collect()
    }
}

#[cfg(test)]
mod tests {
    use logmesh_base::id::{Boot, JournalId, NodeId};
    use logmesh_base::segment::{ExtentId, SegmentId, Window};

    use super::*;

    fn extent(from: u32, home: Home) -> Place {
        let journal = JournalId { node: NodeId::from_bytes([1; 32]), boot: Boot::from_bytes([2; 16]) };
        let id = ExtentId { segment: SegmentId { window: Window(3), journal, part: 0 }, from, to: from + 1 };
        Place { id, generation: 7, home }
    }

    #[test]
    fn a_file_is_released_after_its_last_reader() {
        let extent = |from| extent(from, Home::File);
        let readers = Readers::default();
        let (first, second) = (readers.enter(), readers.enter());
        assert_eq!(readers.retire([extent(0)]), []);
        let later = readers.enter();
        assert_eq!(readers.retire([extent(1)]), []);
        assert_eq!(readers.leave(first), []);
        assert_eq!(readers.leave(second), [extent(0)]);
        assert_eq!(readers.leave(later), [extent(1)]);
        assert_eq!(readers.retire([extent(2)]), [extent(2)]);
    }

    #[test]
    fn a_pack_is_released_after_the_last_reader_of_any_of_its_extents() {
        let extent = |from| extent(from, Home::Pack);
        let readers = Readers::default();
        let first = readers.enter();
        assert_eq!(readers.retire([extent(0)]), []);
        let second = readers.enter();
        assert_eq!(readers.retire([extent(1)]), []);
        assert_eq!(readers.leave(first), []);
        assert_eq!(readers.leave(second), [extent(1)]);
    }
}
