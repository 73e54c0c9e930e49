//! Decides where the blocks of an extent end.

use std::ops::Range;

use crate::sort_rows::{Row, TenantRows, service_of};

/// Cuts the sorted rows of a tenant into blocks. Adds a small rest to the last block, because each block costs a query time.
pub(crate) fn cuts(rows: &TenantRows<'_>, block_bytes: usize, is_wide: bool) -> Vec<Range<usize>> {
    let (mut cuts, mut start, mut bytes, mut streams) = (Vec::new(), 0, 0, 0);
    let bytes_min = if is_wide { block_bytes / SERVICE_PARTS } else { block_bytes };
    let service = |row: &Row<'_>| service_of(rows.streams[row.stream as usize]);
    let mut sorted = rows.order.iter().map(|place| &rows.rows[*place as usize]).enumerate().peekable();
    while let Some((at, row)) = sorted.next() {
        let other = sorted.peek().map(|(_, next)| *next).filter(|next| is_wide && next.stream != row.stream);
        (bytes, streams) = (bytes + row_bytes(row), streams + usize::from(other.is_some()));
        let has = |count: usize| streams >= count && bytes >= block_bytes / SMALLEST_PARTS;
        let ends_service = |next| (bytes >= bytes_min || has(STREAMS_MIN)) && service(next) != service(row);
        if bytes >= block_bytes || other.is_some_and(|next| has(STREAMS_MAX) || ends_service(next)) {
            cuts.push(start..at + 1);
            (start, bytes, streams) = (at + 1, 0, 0);
        }
    }
    match cuts.last_mut() {
        Some(last) if bytes <= bytes_min / 2 && streams <= STREAMS_MIN / 2 => last.end = rows.order.len(),
        Some(_) | None => cuts.extend((start < rows.order.len()).then_some(start..rows.order.len())),
    }
    cuts
}

/// Whether a tenant gets small blocks with slices, which let a scan skip most of its streams. A full tail gets them only at the
/// start of a segment, because later ones will be coalesced.
pub(crate) fn is_wide(rows: &TenantRows<'_>, block_bytes: usize, is_first: bool) -> bool {
    rows.streams.len() >= STREAMS_MIN && {
        let bytes: usize = rows.rows.iter().map(row_bytes).sum();
        bytes > WIDE_BLOCKS * block_bytes || rows.streams.len() >= STREAMS_MAX && (is_first || bytes < block_bytes)
    }
}

fn row_bytes(row: &Row<'_>) -> usize {
    row.line.len() + row.metadata.len() + ROW_BYTES
}

/// Bytes counted for each row in addition to its line and metadata, so that the number of empty lines in a block is
/// limited, too.
const ROW_BYTES: usize = 16;
/// The size in full blocks that a tail does not exceed.
const WIDE_BLOCKS: usize = 4;
/// A block of a wide tenant ends with a service once it has one of this many parts of its full size.
const SERVICE_PARTS: usize = 4;
/// The numbers of streams from which it ends with a service, and with any stream. A scan decodes the labels of all.
const STREAMS_MIN: usize = 128;
const STREAMS_MAX: usize = 512;
/// These apply once it has one of this many parts of its full size.
const SMALLEST_PARTS: usize = 128;

#[cfg(test)]
mod tests {
    use logmesh_base::record::Labels;

    use super::*;

    #[test]
    fn a_quiet_hour_of_many_streams_gets_blocks_of_few() {
        for (pods, expected) in [(100, &[200; 6][..]), (1_200, &[512, 512, 176])] {
            let labels = |at: u32| Labels::new([("service_name".to_owned(), (at / pods).to_string())]).to_bytes();
            let (streams, order) = (Vec::from_iter((0..1_200).map(labels)), Vec::from_iter(0..1_200));
            let rows = (0..1_200).map(|stream| Row { stream, timestamp: 0, metadata: &[], line: &[0; 400] }).collect();
            let streams = streams.iter().map(Vec::as_slice).collect();
            let rows = TenantRows { tenant: "", streams, rows, order, stream_ends: Vec::new() };
            let found = cuts(&rows, 4 << 20, is_wide(&rows, 4 << 20, false));
            assert_eq!(Vec::from_iter(found.iter().map(Range::len)), expected);
            assert_eq!([false, true].map(|is_first| is_wide(&rows, 200_000, is_first)), [false, true]);
        }
    }
}
