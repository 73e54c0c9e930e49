//! Scans a block of format 1 or 2. Such a block has no filter and no tally, so its lines are decompressed and tested one
//! by one.

use std::sync::Arc;

use logmesh_base::record::Labels;
use logmesh_base::rows::{LineText, Rows};
use logmesh_base::time::TimeRange;

use crate::block::BlockRows;
use crate::error::ReadError;
use crate::header::BlockEntry;
use crate::old::block::Lazy;
use crate::old::columns::BlockDecoder;
use crate::scan::ScanOutcome;
use crate::scan::filter::LineFilter;
use crate::scan::search::Search;
use crate::scan::select::{Stretch, select, within};

/// Returns the rows of the verified block `bytes` that `search` asks for, or `None` if there are none.
pub(crate) fn read(search: &Search<'_>, bytes: &[u8], outcome: &mut ScanOutcome) -> Result<Option<Rows>, ReadError> {
    let Search { request, filter, entry, matching, .. } = *search;
    let lazy = Lazy::open(bytes, entry.row_count())?;
    let decoder = &mut BlockDecoder::new().map_err(|_| ReadError::OutOfMemory)?;
    let timestamps = lazy.timestamps(decoder)?;
    let stretches = stretches(matching, entry, &timestamps, &request.range);
    if stretches.is_empty() {
        outcome.blocks_skipped += 1;
        return Ok(None);
    }
    let block = match request.lines {
        LineText::Lengths if filter.is_empty() && request.counting.is_none() && request.hiding.is_none() => {
            lazy.without_lines(timestamps, decoder)?
        }
        _ => lazy.with_timestamps(timestamps, decoder)?,
    };
    outcome.blocks_read += 1;
    outcome.bytes_scanned += u64::from(entry.lines_bytes);
    outcome.rows_scanned += stretches.iter().map(|stretch| stretch.rows.len() as u64).sum::<u64>();
    let stretches = if filter.is_empty() { stretches } else { passing(&block, stretches, filter) };
    Ok((!stretches.is_empty()).then(|| select(block, stretches)))
}

/// Returns the rows of a block within `range` whose streams match. `matching` has the labels of each stream of the block,
/// or `None` if it does not match.
fn stretches(
    matching: &[Option<&Arc<Labels>>],
    entry: &BlockEntry,
    timestamps: &[i64],
    range: &TimeRange,
) -> Vec<Stretch> {
    let (mut stretches, mut start) = (Vec::new(), 0);
    for (labels, count) in matching.iter().zip(&entry.stream_rows) {
        let end = start + *count as usize;
        if let Some(labels) = labels {
            let rows = within(&timestamps[start..end], start, range);
            stretches.extend((!rows.is_empty()).then(|| Stretch { labels: Arc::clone(labels), rows }));
        }
        start = end;
    }
    stretches
}

/// Returns the rows of `stretches` whose lines pass the filter.
fn passing(block: &BlockRows, stretches: Vec<Stretch>, filter: &LineFilter<'_>) -> Vec<Stretch> {
    let mut passing = Vec::new();
    for Stretch { labels, rows } in stretches {
        let found = rows.filter(|row| {
            let row = block.row(*row, 0);
            filter.passes(row.line, row.metadata)
        });
        for row in found {
            match passing.last_mut() {
                Some(Stretch { labels: last, rows }) if rows.end == row && Arc::ptr_eq(last, &labels) => rows.end += 1,
                _ => passing.push(Stretch { labels: labels.clone(), rows: row..row + 1 }),
            }
        }
    }
    passing
}
