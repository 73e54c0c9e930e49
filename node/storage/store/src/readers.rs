//! Tracks readers, so that files are not deleted while a reader needs them.
//!
//! A RocksDB snapshot keeps deleted keys readable, but not deleted files. If an extent is dropped or replaced, its
//! files are therefore kept until every reader that started before this change has finished.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::keys::Contents;

/// The active readers of a store, and the extents whose files are deleted when no reader needs them any more.
#[derive(Default)]
pub(crate) struct Readers {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    era: u64,
    reading: BTreeMap<u64, usize>,
    /// The files by the era in which they last lost an extent, and by their numbers.
    retired: BTreeMap<(u64, u64), Contents>,
    /// That era for each of these numbers.
    eras: BTreeMap<u64, u64>,
}

impl Readers {
    /// Registers a reader. Returns its era for [`Readers::leave`].
    pub(crate) fn enter(&self) -> u64 {
        let mut state = self.state.lock();
        let era = state.era;
        *state.reading.entry(era).or_default() += 1;
        era
    }

    /// Unregisters a reader. Returns the files whose lost extents no reader can see any more.
    pub(crate) fn leave(&self, era: u64) -> Vec<Contents> {
        let mut state = self.state.lock();
        if let Some(count) = state.reading.get_mut(&era) {
            *count -= 1;
            if *count == 0 {
                state.reading.remove(&era);
            }
        }
        state.unseen()
    }

    /// Registers files with extents that new readers cannot see. Returns the same as [`Readers::leave`].
    pub(crate) fn retire(&self, files: impl IntoIterator<Item = Contents>) -> Vec<Contents> {
        let mut state = self.state.lock();
        let era = state.era;
        for file in files {
            // A pack is released with the last of its extents.
            if let Some(earlier) = state.eras.insert(file.number(), era) {
                state.retired.remove(&(earlier, file.number()));
            }
            state.retired.insert((era, file.number()), file);
        }
        state.era += 1;
        state.unseen()
    }

    /// Returns whether the file with this number waits for readers.
    pub(crate) fn is_retired(&self, number: u64) -> bool {
        self.state.lock().eras.contains_key(&number)
    }
}

impl State {
    fn unseen(&mut self) -> Vec<Contents> {
        let (oldest, mut unseen) = (self.reading.keys().next().copied().unwrap_or(u64::MAX), Vec::new());
        while let Some(first) = self.retired.first_entry().filter(|first| first.key().0 < oldest) {
            self.eras.remove(&first.key().1);
            unseen.push(first.remove());
        }
        unseen
    }
}

#[cfg(test)]
mod tests {
    use logmesh_base::id::{Boot, JournalId, NodeId};
    use logmesh_base::segment::{ExtentId, SegmentId, Window};

    use super::*;
    use crate::keys::{Home, Place};

    fn extent(from: u32, home: Home) -> Contents {
        let journal = JournalId { node: NodeId::from_bytes([1; 32]), boot: Boot::from_bytes([2; 16]) };
        let id = ExtentId { segment: SegmentId { window: Window(3), journal, part: 0 }, from, to: from + 1 };
        Contents::of(Place { id, generation: if home == Home::Pack { 7 } else { from.into() }, home })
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
