//! The index of an object: the heads of the indexes of its extents, and [stripes](crate::id_stripes) with their ids. A search for
//! an id reads it with three requests, instead of each header and each index. It is optional.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use logmesh_base::codec;
use logmesh_base::varint::take_bytes;
use logmesh_blocks::Index;
use serde::{Deserialize, Serialize};

use crate::columns::{Column, Decoder, Encoder};
use crate::header::{Header, IndexSize};
use crate::id_stripes::Stripes;
use crate::object::Entry;
use crate::object::footer::POINTER_BYTES;

/// The first part of an index. The stripes follow it.
#[derive(Serialize, Deserialize)]
pub(crate) struct ObjectIndex {
    pub(crate) extents: Vec<IndexedExtent>,
    /// The names of all labels.
    pub(crate) names: BTreeSet<Vec<u8>>,
    pub(crate) stripes: Stripes,
    stripe_bytes: Vec<u32>,
    /// The position of the first stripe in the object.
    #[serde(skip)]
    stripes_at: u64,
}

/// An extent that has an index.
#[derive(Serialize, Deserialize)]
pub(crate) struct IndexedExtent {
    pub(crate) digest: [u8; 32],
    /// The tenant of each block.
    pub(crate) tenants: Vec<String>,
    head: Vec<u8>,
}

/// An encoded index.
pub(super) struct StoredIndex {
    pub(super) bytes: Vec<u8>,
    /// The size without the stripes.
    first_bytes: usize,
}

impl ObjectIndex {
    /// Whether an index saves requests for these extents, and is small beside them.
    pub(crate) fn is_worthwhile<'a>(entries: impl ExactSizeIterator<Item = &'a Entry>) -> bool {
        entries.len() >= EXTENTS_MIN && entries.map(Entry::stored_bytes).sum::<u64>() >= BYTES_MIN
    }

    /// Returns the index of the object that has `entry`, if there is one. `read` returns a range of the object.
    pub(crate) fn read(entry: &Entry, read: impl Fn(Range<u64>) -> Option<Bytes>) -> Option<Self> {
        let found = read(entry.header.end..entry.header.end.checked_add(POINTER_BYTES as u64)?)?;
        let [start, end, ..] = found.as_chunks::<4>().0 else { return None };
        let range = u32::from_le_bytes(*start)..u32::from_le_bytes(*end);
        // An object without an index has other bytes here.
        let stored = (*found == *pointer(entry, &range)).then(|| read(range.start.into()..range.end.into()))??;
        let (_, mut rest) = stored.split_first_chunk().filter(|(digest, rest)| **digest == codec::digest(rest))?;
        let raw = Decoder::new().ok()?.expand(&Column::take(&mut rest).ok()?, RAW_BYTES_MAX).ok()?;
        Some(Self { stripes_at: range.end.into(), ..codec::decode_large(VERSION, &raw).ok()? })
    }

    /// Returns the position of a stripe in the object.
    pub(crate) fn stripe_range(&self, number: u32) -> Option<Range<u64>> {
        let (own, before) = self.stripe_bytes.get(..=number as usize)?.split_last()?;
        let start = self.stripes_at + before.iter().copied().map(u64::from).sum::<u64>();
        Some(start..start + u64::from(*own))
    }
}

impl IndexedExtent {
    pub(crate) fn head(&self) -> Option<Index> {
        Index::open(&self.head, self.tenants.len()).ok()
    }
}

impl StoredIndex {
    /// Returns the index of the extents whose `headers` and `parts` are joined. Returns `None` if it is too large.
    pub(super) fn of(entries: &[Entry], mut headers: &[u8], mut parts: &[u8]) -> Option<Self> {
        let (mut extents, mut indexes, mut names) = (Vec::new(), Vec::new(), BTreeSet::new());
        let (decoder, len) = (&mut Decoder::new().ok()?, |range: &Range<u64>| (range.end - range.start) as usize);
        for entry in entries {
            let header = Header::decode(headers.split_off(..len(&entry.header))?, decoder).ok()?;
            let own = parts.split_off(..len(&entry.parts))?;
            let Some((size, filters)) = IndexSize::of(&header).zip(header.filters) else { continue };
            let index = own.get(own.len().checked_sub(filters.stored_bytes as usize)?..)?;
            let tenants = header.blocks.iter().map(|it| header.tenants[it.tenant as usize].tenant.clone()).collect();
            extents.push(IndexedExtent { digest: entry.digest, tenants, head: index.get(..size.head_bytes)?.to_vec() });
            indexes.push(index);
            for mut labels in header.tenants.iter().flat_map(|tenant| &tenant.streams).map(|labels| &labels[..]) {
                names.extend(std::iter::from_fn(|| take_bytes(&mut labels).ok()).step_by(2).map(<[u8]>::to_vec));
            }
            (names.len() <= NAMES_MAX).then_some(())?;
        }
        let heads = Vec::from_iter(extents.iter().map(IndexedExtent::head));
        let stripes = Stripes::of(&heads, STRIPE_BYTES_MAX);
        let encoded = stripes.encode(0..stripes.count(), &heads, |at, range| Some(indexes[at].get(range)?.to_vec()));
        let stripe_bytes = encoded.iter().map(|stripe| stripe.len() as u32).collect();
        let raw = codec::encode(VERSION, &ObjectIndex { extents, names, stripes, stripe_bytes, stripes_at: 0 });
        let mut column = Vec::new();
        Encoder::new().ok()?.put_column(&mut column, &raw).ok()?;
        let mut bytes = [&codec::digest(&column)[..], &column].concat();
        let first_bytes = bytes.len();
        encoded.into_iter().for_each(|stripe| bytes.extend(stripe));
        (raw.len() <= RAW_BYTES_MAX && !heads.is_empty()).then_some(Self { bytes, first_bytes })
    }

    /// Returns the bytes that follow the header of `entry`, if the index is at this position of the object.
    pub(super) fn pointer(&self, entry: &Entry, position: usize) -> Vec<u8> {
        pointer(entry, &(position as u32..(position + self.first_bytes) as u32))
    }
}

fn pointer(entry: &Entry, range: &Range<u32>) -> Vec<u8> {
    let range = [range.start.to_le_bytes(), range.end.to_le_bytes()].concat();
    let check = codec::digest(&[&entry.digest[..], &range].concat());
    [&range[..], &check[..POINTER_BYTES - range.len()]].concat()
}

const VERSION: u8 = 1;
/// Minimum extents of an index, and their minimum size.
const EXTENTS_MIN: usize = 3;
const BYTES_MIN: u64 = 256 << 10;
/// Maximum size of a decompressed [`ObjectIndex`].
const RAW_BYTES_MAX: usize = 2 << 20;
/// Maximum names of labels.
const NAMES_MAX: usize = 4_096;
/// Maximum size of a stripe. Its transfer takes less time than the delay of a request.
const STRIPE_BYTES_MAX: usize = 128 << 10;
