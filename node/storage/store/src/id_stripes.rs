//! Stripes: copies of the ids in the indexes of many extents, divided by key, so that one read serves all these extents.
//!
//! A stripe has the pages of each extent that overlap with its keys, after their length. Pages keep their checksums. An extent
//! can be left out, and a reader then needs its own index.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use logmesh_base::varint::{put_bytes, take_bytes};
use logmesh_blocks::{ID_SET, Index};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// A division of all keys into equal parts.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Stripes {
    /// The number of high bits of a key that choose its stripe.
    bits: u8,
}

impl Stripes {
    /// Returns the fewest stripes of about `bytes_max` for the indexes with these heads.
    pub(crate) fn of(heads: &[Option<Index>], bytes_max: usize) -> Self {
        let bytes: usize = heads.iter().flatten().map(|head| head.set_range(ID_SET).len()).sum();
        Self { bits: bytes.div_ceil(bytes_max.max(1)).next_power_of_two().ilog2().min(BITS_MAX) as u8 }
    }

    pub(crate) fn count(self) -> u32 {
        1 << BITS_MAX.min(self.bits.into())
    }

    /// Returns the stripes with these numbers. `read` returns a range of the index that belongs to a head.
    pub(crate) fn encode(
        self,
        numbers: Range<u32>,
        heads: &[Option<Index>],
        read: impl Fn(usize, Range<usize>) -> Option<Vec<u8>>,
    ) -> Vec<Vec<u8>> {
        let (mut stripes, bytes_min) = (vec![Vec::new(); numbers.len()], (self.count() as usize - 1) * SHARE_BYTES_MIN);
        for (at, head) in heads.iter().enumerate() {
            let found = head.as_ref().filter(|head| head.set_range(ID_SET).len() > bytes_min).and_then(|head| {
                let all = self.pages(head, numbers.clone());
                Some((head, all.start, read(at, all)?))
            });
            for (number, stripe) in numbers.clone().zip(&mut stripes) {
                let pages = found.as_ref().and_then(|(head, start, bytes)| {
                    let own = self.pages(head, number..number + 1);
                    bytes.get(own.start - start..own.end - start)
                });
                put_bytes(stripe, pages.unwrap_or_default());
            }
        }
        stripes
    }

    /// Returns the position of the pages that some stripes have of an index.
    fn pages(self, head: &Index, numbers: Range<u32>) -> Range<usize> {
        let first_key = |number: u32| (u64::from(number) << 32) / u64::from(self.count());
        head.id_pages(first_key(numbers.start) as u32..=(first_key(numbers.end) - 1) as u32)
    }
}

/// Reads stripes on demand, and keeps them.
pub(crate) struct StripeReader<'a> {
    stripes: Stripes,
    read: &'a (dyn Fn(u32) -> Option<Bytes> + Sync),
    /// The pages of each extent in each stripe so far. An unreadable stripe has no extents.
    known: Mutex<BTreeMap<u32, Arc<[Bytes]>>>,
}

impl<'a> StripeReader<'a> {
    pub(crate) fn new(stripes: Stripes, read: &'a (dyn Fn(u32) -> Option<Bytes> + Sync)) -> Self {
        Self { stripes, read, known: Mutex::default() }
    }

    /// Returns the copy of the page for `key`, which is at `range` in the index of the extent with this place and head.
    pub(crate) fn page(&self, (extent, head): (usize, &Index), key: u32, range: Range<usize>) -> Option<Vec<u8>> {
        let number = ((u64::from(key) * u64::from(self.stripes.count())) >> 32) as u32;
        let start = range.start.checked_sub(self.stripes.pages(head, number..number + 1).start)?;
        Some(self.stripe(number)?.get(extent)?.get(start..start + range.len())?.to_vec())
    }

    fn stripe(&self, number: u32) -> Option<Arc<[Bytes]>> {
        let known = self.known.lock();
        if known.contains_key(&number) || known.len() >= READ_STRIPES_MAX {
            return known.get(&number).cloned();
        }
        // A read can give up its core, which a thread that waits for the lock would keep.
        drop(known);
        let bytes = (self.read)(number).unwrap_or_default();
        let input = &mut &bytes[..];
        let pages = std::iter::from_fn(|| take_bytes(input).ok()).map(|pages| bytes.slice_ref(pages)).collect();
        Some(self.known.lock().entry(number).or_insert(pages).clone())
    }
}

/// Allows 256 stripes. Even a large extent has only a few pages for each.
const BITS_MAX: u32 = 8;
/// An index with fewer bytes of ids for each stripe is left out, because each of its pages would be copied many times.
const SHARE_BYTES_MIN: usize = 256;
/// Maximum stripes in the memory of a reader. An id that can be a part of a longer one has 21 keys.
const READ_STRIPES_MAX: usize = 24;
