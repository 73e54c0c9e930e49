//! Slices: a header for each block of an extent with many streams. A scan of few reads these instead of all labels.
//!
//! They follow the sets of the index, and count towards its size, so older releases skip them. A section of the header has
//! the offset of the first, and the end of each. They are optional: a scan that cannot read one reads the header.

use std::ops::Range;

use logmesh_base::segment::ExtentId;
use logmesh_base::varint::put_u64;

use crate::columns::{ColumnError, Encoder, take_u32};
use crate::header::{BlockEntry, Header, Part, TenantStreams};
use crate::layout::Layout;
use crate::sections::{Sections, Tag};

/// Appends the slice of each block to `index`. Returns the section.
pub(crate) fn encode(
    id: ExtentId,
    (tenants, blocks): (&[TenantStreams], &[BlockEntry]),
    encoder: &mut Encoder,
    index: &mut Vec<u8>,
) -> Result<Vec<u8>, ColumnError> {
    let mut section = Vec::new();
    put_u64(&mut section, index.len() as u64);
    for block in blocks {
        let TenantStreams { tenant, streams } = &tenants[block.tenant as usize];
        let own = TenantStreams { tenant: tenant.clone(), streams: streams[block.streams()].to_vec() };
        let blocks = vec![BlockEntry { tenant: 0, first_stream: 0, ..block.clone() }];
        index.extend(Header { blocks, ..blank(ExtentId { to: id.from + 1, ..id }, own) }.encode(encoder)?);
        put_u64(&mut section, index.len() as u64);
    }
    Ok(section)
}

/// Returns the position of each block's slice in the part with the filters, if the extent has slices.
pub(crate) fn ranges(header: &Header) -> Option<Vec<Range<u32>>> {
    let input = &mut header.sections.get(Tag::Slices)?;
    let bounds = Vec::from_iter(std::iter::from_fn(|| take_u32(input).ok()));
    (bounds.len() == header.blocks.len() + 1).then(|| bounds.windows(2).map(|pair| pair[0]..pair[1]).collect())
}

/// Returns a header of one tenant, without blocks and times.
pub(crate) fn blank(id: ExtentId, tenant: TenantStreams) -> Header {
    Header {
        id,
        layout: Layout::Present,
        first: 0,
        last: 0,
        row_order: Part::default(),
        filters: Some(Part::default()),
        batch_ids: Some([0; 32]),
        sizes: vec![0],
        tenants: vec![tenant],
        blocks: Vec::new(),
        sections: Sections::default(),
    }
}
