//! The ledger on disk: one value per batch in the tail, and one value for all batches of an extent.
//!
//! Grouping the entries of an extent reduces the number of keys that must be read when the store is opened.

use logmesh_base::id::BatchId;
use logmesh_base::ledger::LedgerEntry;

/// Encodes `entries` as one value.
pub(crate) fn encode_entries(entries: &[LedgerEntry]) -> Vec<u8> {
    let mut out = Vec::with_capacity(1 + ENTRY_BYTES * entries.len());
    out.push(VERSION);
    for entry in entries {
        out.extend_from_slice(entry.id.as_bytes());
        out.extend_from_slice(&entry.size_bytes.to_be_bytes());
        out.extend_from_slice(&entry.raw_bytes.to_be_bytes());
    }
    out
}

/// Returns the size of the value for this many batches.
pub(crate) fn encoded_bytes(batches: u32) -> u64 {
    1 + ENTRY_BYTES as u64 * u64::from(batches)
}

/// Decodes the result of [`encode_entries`].
pub(crate) fn decode_entries(value: &[u8]) -> Option<Vec<LedgerEntry>> {
    let (&VERSION, rest) = value.split_first()? else { return None };
    let (entries, remainder) = rest.as_chunks::<ENTRY_BYTES>();
    if !remainder.is_empty() {
        return None;
    }
    entries.iter().map(decode_entry).collect()
}

fn decode_entry(bytes: &[u8; ENTRY_BYTES]) -> Option<LedgerEntry> {
    let (id, sizes) = bytes.split_first_chunk::<32>()?;
    let (size, raw) = sizes.split_first_chunk::<4>()?;
    let raw_bytes = u32::from_be_bytes(raw.try_into().ok()?);
    Some(LedgerEntry { id: BatchId::from_bytes(*id), size_bytes: u32::from_be_bytes(*size), raw_bytes })
}

const VERSION: u8 = 1;

/// The id, the compressed size and the canonical size.
const ENTRY_BYTES: usize = 32 + 4 + 4;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn entries_round_trip(raw in vec(any::<([u8; 32], u32, u32)>(), 0..5)) {
            let entries: Vec<LedgerEntry> = raw
                .into_iter()
                .map(|(id, size_bytes, raw_bytes)| LedgerEntry { id: BatchId::from_bytes(id), size_bytes, raw_bytes })
                .collect();
            prop_assert_eq!(decode_entries(&encode_entries(&entries)), Some(entries));
        }

        #[test]
        fn only_canonical_entries_are_decoded(bytes in vec(any::<u8>(), 0..90)) {
            if let Some(entries) = decode_entries(&bytes) {
                prop_assert_eq!(encode_entries(&entries), bytes);
            }
        }
    }
}
