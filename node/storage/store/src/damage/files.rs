//! Reads all entries of RocksDB's files without RocksDB, which hides those that are overwritten or deleted.

use logmesh_base::varint::{take_bytes, take_u64};

/// A key and a value.
pub(super) type Entry = (Vec<u8>, Vec<u8>);

/// Returns the values that a write-ahead log puts, up to its first incomplete record.
pub(super) fn log_entries(file: &[u8]) -> Vec<Entry> {
    let (mut entries, mut record) = (Vec::new(), Vec::new());
    for mut block in file.chunks(LOG_BLOCK_BYTES) {
        while let Some(([.., low, high, kind], rest)) = block.split_first_chunk::<7>()
            && let Some((fragment, rest)) = rest.split_at_checked(usize::from(u16::from_le_bytes([*low, *high])))
        {
            block = rest;
            record.extend_from_slice(fragment);
            // A record is whole (1), or has a first (2), middle (3) and last (4) fragment.
            if ![2, 3].contains(kind) {
                let mut operations = record.get(BATCH_HEADER_BYTES..).unwrap_or_default();
                entries.extend(std::iter::from_fn(|| take_operation(&mut operations)));
                record.clear();
            }
        }
    }
    entries
}

/// Takes a put, a deletion or a range deletion in a column family. Only a put has a value.
fn take_operation(input: &mut &[u8]) -> Option<Entry> {
    let (tag, _family, key) = (take_u64(input).ok()?, take_u64(input).ok()?, take_bytes(input).ok()?.to_vec());
    match tag {
        4 => Some((key, Vec::new())),
        5 => Some((key, take_bytes(input).ok()?.to_vec())),
        14 => take_bytes(input).ok().map(|_| (key, Vec::new())),
        _ => None,
    }
}

/// Returns the entries in the data blocks of an uncompressed table, with which its file begins.
pub(super) fn table_entries(mut file: &[u8]) -> Vec<Entry> {
    std::iter::from_fn(|| take_block(&mut file)).flatten().collect()
}

fn take_block(input: &mut &[u8]) -> Option<Vec<Entry>> {
    let (mut entries, mut key) = (Vec::new(), Vec::new());
    // The offsets of the restart points follow the entries, and the first offset is 0.
    while !input.starts_with(&[0; 4]) {
        let mut length = || usize::try_from(take_u64(input).ok()?).ok();
        let (shared, own, value) = (length()?, length()?, length()?);
        key = [key.get(..shared)?, input.split_off(..own)?].concat();
        entries.push((key.get(..key.len().checked_sub(SEQUENCE_BYTES)?)?.to_vec(), input.split_off(..value)?.to_vec()));
    }
    let restarts = entries.len().div_ceil(RESTART_INTERVAL);
    let count = input.split_off(..4 * restarts + 4 + TRAILER_BYTES)?[4 * restarts..].first_chunk::<2>()?;
    (restarts > 0 && usize::from(u16::from_le_bytes(*count)) == restarts).then_some(entries)
}

const LOG_BLOCK_BYTES: usize = 32 << 10;
/// The sequence number and the number of operations.
const BATCH_HEADER_BYTES: usize = 12;
/// The sequence number and the type that follow each key.
const SEQUENCE_BYTES: usize = 8;
const RESTART_INTERVAL: usize = 16;
/// The compression and the checksum that follow each block.
const TRAILER_BYTES: usize = 5;
