//! Joins some [slices] of an extent to a partial header, in which the other blocks have no streams.

use std::hash::BuildHasher;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::quality::FixedState;
use logmesh_base::segment::ExtentId;
use logmesh_blocks::Storage;
use serde::{Deserialize, Serialize};

use crate::catalog::Listed;
use crate::db::View;
use crate::extent::{Filed, HEADER_AT, decoder, place_bytes, place_of};
use crate::header::{BlockEntry, Header, Part, TenantStreams};
use crate::layout::Layout;
use crate::pieces::StoredPart;
use crate::sections::Tag;
use crate::slices;

/// The places of a tenant's slices in one extent. A window index has them.
#[derive(Hash, Serialize, Deserialize)]
pub(crate) struct Sliced {
    place: [u8; HEADER_AT],
    times: (i64, i64),
    filters_bytes: u32,
    index_section: Vec<u8>,
    block_count: usize,
    /// The blocks of the tenant.
    own: Range<usize>,
    slices: Vec<Slice>,
}

#[derive(Hash, Serialize, Deserialize)]
struct Slice {
    block: usize,
    bytes: Range<u32>,
    /// The numbers that its first and its last stream have in the window index.
    streams: RangeInclusive<u32>,
}

impl Sliced {
    /// Returns `None` if the extent has no slices. `numbers` has a number for each stream of the tenant.
    pub(crate) fn of(filed: &Filed, tenant: u32, numbers: &[usize]) -> Option<Self> {
        let header = &filed.header;
        let blocks = header.blocks.iter().zip(slices::ranges(header)?).enumerate();
        let slices = blocks.filter(|(_, (entry, _))| entry.tenant == tenant).map(|(block, (entry, bytes))| {
            let Range { start, end } = entry.streams();
            Slice { block, bytes, streams: numbers[start] as u32..=numbers[end - 1] as u32 }
        });
        let slices = Vec::from_iter(slices);
        Some(Self {
            place: place_bytes(&filed.place),
            times: (header.first, header.last),
            filters_bytes: header.filters?.stored_bytes,
            index_section: header.sections.get(Tag::Index)?.to_vec(),
            block_count: header.blocks.len(),
            own: slices.first()?.block..slices.last()?.block + 1,
            slices,
        })
    }

    /// Replaces the number of each stream with its rank. The ranks must ascend like the streams of an extent.
    pub(crate) fn renumber(&mut self, ranks: &[u32]) {
        for Slice { streams, .. } in &mut self.slices {
            *streams = ranks[*streams.start() as usize]..=ranks[*streams.end() as usize];
        }
    }

    /// Keeps the slices that may have one of these ascending streams.
    pub(crate) fn keep_streams(&mut self, numbers: &[u32]) {
        self.slices.retain(|slice| slice.may_have(numbers));
    }

    pub(crate) fn keep_blocks(&mut self, is_needed: impl Fn(usize) -> bool) {
        self.slices.retain(|slice| is_needed(slice.block));
    }

    /// Whether a block is kept, and may have one of these ascending streams.
    pub(crate) fn may_have(&self, block: usize, numbers: &[u32]) -> bool {
        self.slices.binary_search_by_key(&block, |slice| slice.block).is_ok_and(|at| self.slices[at].may_have(numbers))
    }

    /// Whether the kept slices are read faster than the header.
    pub(crate) fn are_few(&self) -> bool {
        2 * self.slices.len() <= self.block_count
    }

    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.slices[..])
    }
}

impl Slice {
    fn may_have(&self, numbers: &[u32]) -> bool {
        numbers.get(numbers.partition_point(|it| it < self.streams.start())).is_some_and(|it| self.streams.contains(it))
    }
}

impl View<'_> {
    /// Returns the partial header with these slices, or `None` if one cannot be read.
    pub(crate) fn partial_header(&self, id: ExtentId, sliced: &Sliced) -> Option<Arc<Listed>> {
        // The bytes at a place never change.
        let key = (id, FixedState::default().hash_one(sliced));
        self.db.catalog.cached(&key).or_else(|| self.db.catalog.add(key, self.join(id, sliced)?).ok())
    }

    fn join(&self, id: ExtentId, sliced: &Sliced) -> Option<Filed> {
        let (place, decoder) = (place_of(id, &sliced.place)?, &mut decoder().ok()?);
        let part =
            StoredPart::at(self, place, Layout::Present, (sliced.block_count + 1, sliced.filters_bytes as usize));
        let empty = |at| BlockEntry { tenant: u32::from(!sliced.own.contains(&at)), ..BlockEntry::default() };
        let (mut blocks, mut own) = (Vec::from_iter((0..sliced.block_count).map(empty)), TenantStreams::default());
        for Slice { block, bytes, .. } in &sliced.slices {
            let mut slice = Header::decode(&part.read(bytes.start as usize..bytes.end as usize).ok()?, decoder).ok()?;
            let TenantStreams { tenant, streams } = slice.tenants.pop()?;
            *blocks.get_mut(*block)? = BlockEntry { first_stream: own.streams.len() as u32, ..slice.blocks.pop()? };
            own.tenant = tenant;
            own.streams.extend(streams);
        }
        let ((first, last), filters) = (sliced.times, Some(Part { stored_bytes: sliced.filters_bytes, hash: [0; 32] }));
        let mut header = Header { first, last, filters, blocks, ..slices::blank(id, own) };
        header.sections.insert(Tag::Index, sliced.index_section.clone());
        Some(Filed { place, header, stored_header: Bytes::new() })
    }
}
