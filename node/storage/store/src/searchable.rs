//! Converts between sorted rows and the searchable blocks of `logmesh-blocks`.

use std::collections::HashMap;

use bytes::Bytes;
use foldhash::fast::RandomState;
use logmesh_base::rows::{Detached, Excerpts, Shorten};
use logmesh_blocks::{Block, BlockError, Encoder, RowSet, Rows, Storage};

use crate::block::BlockRows;
use crate::columns::ColumnError;
use crate::escaped_rows;
use crate::header::BlockEntry;
use crate::sections::Tag;
use crate::sort_rows::Row;
use crate::tally::{Tallied, Tally};

/// A new block.
pub(crate) struct EncodedBlock {
    pub(crate) bytes: Vec<u8>,
    pub(crate) tallied: Option<Tallied>,
}

/// Encodes the rows as a block. Adds its tally and its sections to `entry`, and passes the result to `count`.
pub(crate) fn encode(
    rows: &[Row<'_>],
    entry: &mut BlockEntry,
    encoder: &mut Encoder,
    count: impl FnOnce(&Rows<'_>, &BlockEntry, &EncodedBlock) -> Result<(), ColumnError>,
) -> Result<Vec<u8>, ColumnError> {
    let mut text = Vec::with_capacity(entry.lines_bytes as usize);
    let (mut ends, mut timestamps) = (Vec::with_capacity(rows.len()), Vec::with_capacity(rows.len()));
    for row in rows {
        text.extend_from_slice(row.line);
        ends.push(number(text.len())?);
        timestamps.push(row.timestamp);
    }
    let (metadata, metadata_at) = distinct_metadata(rows)?;
    let rows = Rows {
        text: &text,
        ends: &ends,
        timestamps: &timestamps,
        stream_starts: &entry.stream_starts(),
        metadata: &metadata,
        metadata_at: &metadata_at,
    };
    let encoded = encoder.encode(&rows)?;
    let tallied = Tally::of(&rows, entry.stream_ranges(), &entry.repeated, entry.first);
    let block = EncodedBlock { bytes: encoded.bytes, tallied };
    count(&rows, entry, &block)?;
    if let Some(Tallied { tally, sizes, .. }) = block.tallied.filter(|it| it.tally.is_small(timestamps.len())) {
        entry.tally = Some(tally);
        entry.sections.insert(Tag::TallySizes, sizes);
    }
    escaped_rows::add(entry, &encoded.escaped_rows);
    Ok(block.bytes)
}

/// Returns the distinct metadata, and the index of each row's metadata. Both are empty if no row has metadata.
fn distinct_metadata<'a>(rows: &[Row<'a>]) -> Result<(Vec<&'a [u8]>, Vec<u32>), ColumnError> {
    let (mut distinct, mut places): (Vec<&[u8]>, _) = (Vec::new(), Vec::new());
    if rows.iter().all(|row| row.metadata.is_empty()) {
        return Ok((distinct, places));
    }
    let mut place_of: HashMap<&[u8], u32, RandomState> = HashMap::default();
    for row in rows {
        // Consecutive rows often have equal metadata.
        let same = places.last().filter(|last| distinct[**last as usize] == row.metadata).copied();
        let place = match same.or_else(|| place_of.get(row.metadata).copied()) {
            Some(place) => place,
            None => {
                let place = number(distinct.len())?;
                distinct.push(row.metadata);
                place_of.insert(row.metadata, place);
                place
            }
        };
        places.push(place);
    }
    Ok((distinct, places))
}

/// Returns the rows of a block that are not in [`BlockEntry::repeated`].
pub(crate) fn unrepeated_rows(entry: &BlockEntry) -> RowSet {
    RowSet::Some(entry.repeated.clone()).complement(entry.row_count())
}

/// Opens a block.
pub(crate) fn open<'a>(storage: &'a dyn Storage, entry: &BlockEntry) -> Result<Block<'a>, BlockError> {
    Block::open(storage, entry.row_count(), &entry.stream_starts())
}

/// Decodes all rows of a block.
pub(crate) fn decode(bytes: &[u8], entry: &BlockEntry) -> Result<BlockRows, ColumnError> {
    let block = open(&bytes, entry)?;
    let (lines, timestamps) = (block.lines(&RowSet::All)?, block.timestamps()?);
    let (metadata, metadata_at) = metadata(&block, &RowSet::All)?;
    Ok(BlockRows { timestamps, line_ends: lines.ends, lines: Bytes::from(lines.text), metadata, metadata_at })
}

/// Like [`decode`], but only these ascending rows get their lines and their metadata.
pub(crate) fn decode_some(bytes: &[u8], entry: &BlockEntry, rows: Vec<u32>) -> Result<BlockRows, ColumnError> {
    let (block, count, rows) = (open(&bytes, entry)?, entry.row_count(), RowSet::Some(rows));
    let (lines, (metadata, at)) = (block.lines(&rows)?, metadata(&block, &rows)?);
    let spread = |values: &[u32]| {
        let mut all = Vec::with_capacity(count);
        for (place, value) in values.iter().enumerate() {
            all.resize(rows.row(place) as usize, all.last().copied().unwrap_or(0));
            all.push(*value);
        }
        all.resize(count, all.last().copied().unwrap_or(0));
        all
    };
    let (line_ends, metadata_at) = (spread(&lines.ends), if at.is_empty() { at } else { spread(&at) });
    Ok(BlockRows { timestamps: block.timestamps()?, line_ends, lines: lines.text.into(), metadata, metadata_at })
}

/// Returns the distinct metadata, and the index of each selected row's metadata.
pub(crate) fn metadata(block: &Block<'_>, selected: &RowSet) -> Result<(Vec<Bytes>, Vec<u32>), BlockError> {
    let metadata = block.metadata_of(selected)?;
    Ok((metadata.distinct.into_iter().map(Bytes::from).collect(), metadata.at))
}

/// Returns the same as [`metadata`], but only with the names that a query needs. Adds to `detached`.
pub(crate) fn short_metadata(
    block: &Block<'_>,
    selected: &RowSet,
    shorten: &dyn Shorten,
    detached: &mut Detached,
) -> Result<(Vec<Bytes>, Vec<u32>), BlockError> {
    let Excerpts { text, ends, at } = block.short_metadata(selected, shorten, detached)?;
    let (text, mut start) = (Bytes::from(text), 0);
    Ok((ends.iter().map(|end| text.slice(std::mem::replace(&mut start, *end as usize)..*end as usize)).collect(), at))
}

fn number(value: usize) -> Result<u32, ColumnError> {
    u32::try_from(value).map_err(|_| ColumnError::TooLarge)
}
