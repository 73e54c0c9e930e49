//! Column families and keys. Data keys begin with the segment id, which begins with the time window, so data is sorted
//! by time.

use logmesh_base::segment::{Class, ExtentId, SegmentId, Window};

use crate::period::Period;

/// The column families.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    /// Batches that are not sealed yet: [`batch_key`] → version, LZ4 body.
    Tail,
    /// The ledger: [`batch_key`] → one entry; [`extent_key`] → the entries of a whole extent.
    Ledger,
    /// The headers of extents: [`extent_key`] → header; [`index_key`] → a page of a window index.
    Extents,
    /// Row order and blocks of large extents, in files that the store writes and deletes itself: [`Place::key`] →
    /// bytes; [`Pack::key`] → the extents in a pack.
    Blocks,
    /// Row order and blocks of small extents, in files of RocksDB: [`Place::key`] → bytes.
    SmallBlocks,
    /// Small values that the node stores.
    Settings,
    /// Damaged bytes, kept for diagnosis.
    Quarantine,
}

impl Family {
    /// All column families.
    pub(crate) const ALL: [Family; 7] = [
        Family::Tail,
        Family::Ledger,
        Family::Extents,
        Family::Blocks,
        Family::SmallBlocks,
        Family::Settings,
        Family::Quarantine,
    ];

    /// Returns the name of the column family in RocksDB.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Family::Tail => "tail",
            Family::Ledger => "ledger",
            Family::Extents => "extents",
            Family::Blocks => "blocks",
            Family::SmallBlocks => "crumbs",
            Family::Settings => "settings",
            Family::Quarantine => "quarantine",
        }
    }
}

/// Returns the key of one batch.
pub(crate) fn batch_key(segment: &SegmentId, seq: u32) -> [u8; BATCH_KEY_BYTES] {
    let mut key = [0; BATCH_KEY_BYTES];
    key[..SegmentId::BYTES].copy_from_slice(&segment.to_bytes());
    key[SegmentId::BYTES..].copy_from_slice(&seq.to_be_bytes());
    key
}

/// Returns the key of an extent. It sorts among the keys of batches by the extent's first sequence number.
pub(crate) fn extent_key(id: &ExtentId) -> [u8; EXTENT_KEY_BYTES] {
    let mut key = [0; EXTENT_KEY_BYTES];
    key[..BATCH_KEY_BYTES].copy_from_slice(&batch_key(&id.segment, id.from));
    key[BATCH_KEY_BYTES..].copy_from_slice(&id.to.to_be_bytes());
    key
}

/// Returns the key of a segment's summary in [`Family::Settings`].
pub(crate) fn summary_key(segment: &SegmentId) -> Vec<u8> {
    [SUMMARIES.start, &segment.to_bytes()].concat()
}

/// Returns the key of a segment's mark for [coalescing](crate::coalesce) in [`Family::Settings`].
pub(crate) fn scattered_key(segment: &SegmentId) -> Vec<u8> {
    [SCATTERED.start, &segment.to_bytes()].concat()
}

/// Returns the key of the cover of an index in [`Family::Settings`]. Those of all periods are neighbours.
pub(crate) fn cover_key(period: Period) -> Vec<u8> {
    [COVERS.start, &period.first.0.to_be_bytes(), if period.is_day { &[DAY_KINDS] } else { &[] }].concat()
}

/// A page of a window index. The numbers are those of a tenant, and of a page in a list.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IndexPage {
    /// The ids of the segments for which the index was built, and then its version. They can be more than it covers.
    Sources,
    /// How the ids are divided. It exists once all [`IndexPage::Ids`] do.
    Stripes,
    Slices(u32),
    Names(u32),
    Postings(u32, u32),
    Bins(u32),
    Streams(u32, u32),
    Counts(u32, u32),
    Heads(u32),
    Sizes(u32, u32),
    Ids(u32),
    Counted(u32),
    Merged(u32, u32),
}

/// Returns the key of a page. It has no text of users, because RocksDB copies keys into files that no purge rewrites.
pub(crate) fn index_key(period: Period, page: IndexPage) -> Vec<u8> {
    let (kind, tenant, number) = match page {
        IndexPage::Sources => (0, 0, 0),
        IndexPage::Stripes => (0, 0, 1),
        IndexPage::Slices(tenant) => (1, tenant, 0),
        IndexPage::Names(tenant) => (2, tenant, 0),
        IndexPage::Postings(tenant, number) => (3, tenant, number),
        IndexPage::Bins(tenant) => (4, tenant, 0),
        IndexPage::Streams(tenant, number) => (5, tenant, number),
        IndexPage::Counts(tenant, number) => (6, tenant, number),
        IndexPage::Heads(number) => (7, 0, number),
        IndexPage::Sizes(tenant, number) => (8, tenant, number),
        IndexPage::Ids(number) => (9, 0, number),
        IndexPage::Counted(tenant) => (10, tenant, 0),
        IndexPage::Merged(tenant, number) => (11, tenant, number),
    };
    let mut start = index_bounds(period).0;
    *start.last_mut().expect("the bound ends with the first kind") += kind;
    [&start[..], &tenant.to_be_bytes(), &number.to_be_bytes()].concat()
}

/// Returns the bounds of the keys of an index. They follow the [`segment_bounds`] of all segments of its first window.
pub(crate) fn index_bounds(period: Period) -> (Vec<u8>, Vec<u8>) {
    let key = |kind: u8| [&period.first.0.to_be_bytes()[..], &[0xff; SegmentId::BYTES - 4 + 21], &[kind]].concat();
    if period.is_day { (key(DAY_KINDS), key(0xff)) } else { (key(0), key(DAY_KINDS)) }
}

/// Where the parts of an extent are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) id: ExtentId,
    /// A number that no other extent has, or the number of the pack. If an extent is replaced, readers may still use the
    /// old version, so the new one needs different keys.
    pub(crate) generation: u64,
    pub(crate) home: Home,
}

/// The kind of file that contains an extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Home {
    /// A file of RocksDB, which can contain anything.
    Shared,
    /// A file of its own.
    File,
    /// A [`Pack`].
    Pack,
}

impl Home {
    /// All variants, by their numbers on disk.
    pub(crate) const ALL: [Self; 3] = [Self::Shared, Self::File, Self::Pack];
}

impl Place {
    /// Returns the family that contains the parts.
    pub(crate) fn family(&self) -> Family {
        if self.home == Home::Shared { Family::SmallBlocks } else { Family::Blocks }
    }

    /// Returns the key of a part. Part 0 is the row order, part n is the n-th block.
    pub(crate) fn key(&self, part: usize) -> Vec<u8> {
        let part = u32::try_from(part).expect("an extent has few parts").to_be_bytes();
        match self.home {
            Home::Shared | Home::File => [&extent_key(&self.id)[..], &self.generation.to_be_bytes(), &part].concat(),
            Home::Pack => [&Pack::of(self).key()[..], &extent_key(&self.id), &part].concat(),
        }
    }

    /// Returns the bounds of the keys of all parts. For an extent in a pack, returns those of the whole pack. The start
    /// is inclusive, the end exclusive.
    pub(crate) fn bounds(&self) -> (Vec<u8>, Vec<u8>) {
        if self.home == Home::Pack {
            return Pack::of(self).bounds();
        }
        let start = self.key(0);
        let end = [&start[..EXTENT_KEY_BYTES + 8], &[0xff; 5]].concat();
        (start, end)
    }

    /// Parses a key of an extent with a file of its own. Returns `None` if it is not such a key.
    pub(crate) fn parse(key: &[u8]) -> Option<Self> {
        let (extent, rest) = key.split_at_checked(EXTENT_KEY_BYTES)?;
        let LedgerKey::Extent(id) = LedgerKey::parse(extent)? else { return None };
        let (generation, part) = rest.split_first_chunk::<8>()?;
        (part.len() == 4).then_some(Self { id, generation: u64::from_be_bytes(*generation), home: Home::File })
    }
}

/// A file with several extents of one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pack {
    pub(crate) window: Window,
    /// A number that no other pack has.
    pub(crate) number: u64,
}

impl Pack {
    /// Returns the pack that contains the extent at `place`.
    pub(crate) fn of(place: &Place) -> Self {
        Self { window: place.id.segment.window, number: place.generation }
    }

    /// Returns the first key of the file. Its value lists the extents. Sorts after the keys of all extents with files of
    /// their own, because no window has such a high number.
    pub(crate) fn key(self) -> [u8; PACK_KEY_BYTES] {
        let mut key = [0xff; PACK_KEY_BYTES];
        key[4..8].copy_from_slice(&self.window.0.to_be_bytes());
        key[8..].copy_from_slice(&self.number.to_be_bytes());
        key
    }

    /// Returns the bounds of all keys of the file. The start is inclusive, the end exclusive.
    pub(crate) fn bounds(self) -> (Vec<u8>, Vec<u8>) {
        let start = self.key().to_vec();
        let end = [&start[..], &[0xff; EXTENT_KEY_BYTES + 5]].concat();
        (start, end)
    }

    /// Parses [`Pack::key`].
    pub(crate) fn parse(key: &[u8]) -> Option<Self> {
        let (window, number) = key.strip_prefix(&[0xff; 4])?.split_first_chunk::<4>()?;
        let window = Window(u32::from_be_bytes(*window));
        Some(Self { window, number: u64::from_be_bytes(number.try_into().ok()?) })
    }
}

/// Returns the place of the extent `id` in `pack`.
pub(crate) fn in_pack(id: ExtentId, pack: Pack) -> Place {
    Place { id, generation: pack.number, home: Home::Pack }
}

/// The contents of a file of [`Family::Blocks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contents {
    Extent(Place),
    Pack(Pack),
}

impl Contents {
    /// Returns the contents of the file that has the extent at `place`.
    pub(crate) fn of(place: Place) -> Self {
        if place.home == Home::Pack { Self::Pack(Pack::of(&place)) } else { Self::Extent(place) }
    }

    /// Returns the contents of a file with this first key.
    pub(crate) fn parse(first_key: &[u8]) -> Option<Self> {
        Place::parse(first_key).map(Self::Extent).or_else(|| Pack::parse(first_key).map(Self::Pack))
    }

    /// Returns the bounds of all keys.
    pub(crate) fn bounds(&self) -> (Vec<u8>, Vec<u8>) {
        match self {
            Self::Extent(place) => place.bounds(),
            Self::Pack(pack) => pack.bounds(),
        }
    }

    /// Returns the window of the extents.
    pub(crate) fn window(&self) -> Window {
        match self {
            Self::Extent(place) => place.id.segment.window,
            Self::Pack(pack) => pack.window,
        }
    }

    /// Returns the retention class of a file with this last key.
    pub(crate) fn class(&self, last_key: &[u8]) -> Class {
        match self {
            Self::Extent(place) => place.id.segment.class(),
            Self::Pack(pack) => {
                let segment = last_key.strip_prefix(&pack.key()).and_then(<[u8]>::first_chunk);
                segment.map_or(Class::DEFAULT, |bytes| SegmentId::from_bytes(bytes).class())
            }
        }
    }

    pub(crate) fn number(&self) -> u64 {
        match self {
            Self::Extent(place) => place.generation,
            Self::Pack(pack) => pack.number,
        }
    }
}

/// Returns the bounds of all keys of `segment`. The start is inclusive, the end exclusive.
pub(crate) fn segment_bounds(segment: &SegmentId) -> (Vec<u8>, Vec<u8>) {
    let start = segment.to_bytes().to_vec();
    // Key suffixes have at most 20 bytes, so 21 times 0xff sorts after all of them.
    let end = [&start[..], &[0xff; 21]].concat();
    (start, end)
}

/// What a key of the ledger refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LedgerKey {
    /// One batch in the tail.
    Batch(SegmentId, u32),
    /// All batches of an extent.
    Extent(ExtentId),
}

impl LedgerKey {
    /// Parses a key. Returns `None` if it is malformed.
    pub(crate) fn parse(key: &[u8]) -> Option<Self> {
        let (segment, rest) = key.split_first_chunk::<{ SegmentId::BYTES }>()?;
        let segment = SegmentId::from_bytes(segment);
        let (from, rest) = rest.split_first_chunk::<4>()?;
        let from = u32::from_be_bytes(*from);
        if rest.is_empty() {
            return Some(Self::Batch(segment, from));
        }
        let to = u32::from_be_bytes(rest.try_into().ok()?);
        (from < to).then_some(Self::Extent(ExtentId { segment, from, to }))
    }
}

/// The keys of all summaries. The first key exists if every segment has one.
pub(crate) const SUMMARIES: std::ops::Range<&[u8]> = b"summary/".as_slice()..b"summary0".as_slice();
pub(crate) const SCATTERED: std::ops::Range<&[u8]> = b"scattered/".as_slice()..b"scattered0".as_slice();
/// Exists once all segments were examined for old extents, and all of these are [converted](crate::convert).
pub(crate) const CONVERTED: &[u8] = b"extents/counted";
pub(crate) const COVERS: std::ops::Range<&[u8]> = b"cover/".as_slice()..b"cover0".as_slice();
/// Added to the kind of a page in the index of a day.
const DAY_KINDS: u8 = 0x80;
pub(crate) const BATCH_KEY_BYTES: usize = SegmentId::BYTES + 4;
pub(crate) const EXTENT_KEY_BYTES: usize = SegmentId::BYTES + 8;
pub(crate) const PACK_KEY_BYTES: usize = 4 + 4 + 8;

#[cfg(test)]
mod tests {
    use logmesh_base::id::{Boot, JournalId, NodeId};
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

    use super::*;

    fn segment(window: u32) -> SegmentId {
        let journal = JournalId { node: NodeId::from_bytes([255; 32]), boot: Boot::from_bytes([255; 16]) };
        SegmentId { window: Window(window), journal, part: u32::MAX }
    }

    proptest! {
        #[test]
        fn keys_are_within_the_bounds_of_their_segment(window: u32, from in 0..u32::MAX, to: u32, generation: u64) {
            let to = to.max(from + 1);
            let id = ExtentId { segment: segment(window), from, to };
            let (start, end) = segment_bounds(&id.segment);
            let place = Place { id, generation, home: Home::File };
            let part = place.key(u32::MAX as usize);
            for key in [&batch_key(&id.segment, to)[..], &extent_key(&id)[..], &part[..]] {
                prop_assert!(start.as_slice() < key && key < end.as_slice());
            }
            let (start, end) = place.bounds();
            prop_assert!(start <= part && part < end);
            prop_assert_eq!(Place::parse(&part), Some(place));
            prop_assert_eq!(LedgerKey::parse(&extent_key(&id)), Some(LedgerKey::Extent(id)));
            prop_assert_eq!(LedgerKey::parse(&batch_key(&id.segment, from)), Some(LedgerKey::Batch(id.segment, from)));
        }

        #[test]
        fn keys_in_a_pack_are_within_its_bounds(from in 0..u32::MAX, number in 0..u64::MAX) {
            let id = ExtentId { segment: segment(7), from, to: from + 1 };
            let place = Place { id, generation: number, home: Home::Pack };
            let (pack, next) = (Pack::of(&place), Pack { window: Window(7), number: number + 1 });
            let (start, end) = place.bounds();
            for key in [pack.key().to_vec(), place.key(0), place.key(u32::MAX as usize)] {
                prop_assert!(start <= key && key < end);
                prop_assert!(end < next.key().to_vec());
                prop_assert_eq!(Place::parse(&key), None);
            }
            prop_assert_eq!(Pack::parse(&start), Some(pack));
            prop_assert_eq!(Pack::parse(&place.key(0)), None);
        }

        #[test]
        fn only_valid_keys_are_parsed(bytes: Vec<u8>) {
            if let Some(LedgerKey::Extent(id)) = LedgerKey::parse(&bytes) {
                prop_assert_eq!(&extent_key(&id)[..], &bytes[..]);
            }
        }
    }
}
