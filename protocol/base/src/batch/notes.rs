//! The notes of a batch: facts that travel with its bytes, but are not part of its id.
//!
//! A batch with notes is stored and sent as version 2: the version, the notes, a checksum of both, and the canonical
//! bytes. A batch without notes is just its canonical bytes, which every release reads.

use std::collections::BTreeSet;

use super::BatchError;
use crate::id::{BatchId, DeletionId};
use crate::time::Timestamp;
use crate::varint::{VarintError, put_i64, put_u64, take_i64, take_u64};

/// The notes of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// When the origin accepted the batch, by its wall clock. None if this was not recorded.
    pub accepted: Option<Timestamp>,
    /// None if the batch has all its records.
    pub erased: Option<Box<Erased>>,
}

/// Identifies a batch that has lost records, whose bytes therefore do not hash to its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Erased {
    /// The id of the batch: the hash of the canonical bytes with all records.
    pub id: BatchId,
    /// The hash of the canonical bytes with the remaining records.
    pub remaining: BatchId,
    /// The erasures that have removed records. At most [`ERASURES_MAX`].
    pub by: BTreeSet<DeletionId>,
}

impl Notes {
    /// Tells whether there are no notes.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the verified notes and the canonical bytes of a stored batch.
    pub fn split(stored: &[u8]) -> Result<(Self, &[u8]), BatchError> {
        let Some((&VERSION, mut rest)) = stored.split_first() else { return Ok((Self::default(), stored)) };
        let notes = Self::take(&mut rest, &mut 0)?;
        let canonical = stored.strip_prefix(&notes.prefix()[..]).filter(|_| !notes.is_empty());
        Ok((notes, canonical.ok_or(BatchError::Notes)?))
    }

    /// Returns the bytes that precede the canonical bytes in a stored batch.
    pub(super) fn prefix(&self) -> Vec<u8> {
        if self.is_empty() {
            return Vec::new();
        }
        let mut out = vec![VERSION];
        self.put(&mut out, &mut 0);
        let checksum = BatchId::of(&out);
        out.extend_from_slice(&checksum.as_bytes()[..CHECKSUM_BYTES]);
        out
    }

    /// Writes the notes without a checksum. The time is written as its difference from `previous`, and replaces it.
    pub fn put(&self, out: &mut Vec<u8>, previous: &mut i64) {
        out.push(self.accepted.map_or(0, |_| HAS_TIME) | self.erased.as_ref().map_or(0, |_| IS_ERASED));
        if let Some(nanos) = self.accepted.map(Timestamp::as_nanos) {
            put_i64(out, nanos.wrapping_sub(std::mem::replace(previous, nanos)));
        }
        if let Some(erased) = &self.erased {
            out.extend_from_slice(erased.id.as_bytes());
            out.extend_from_slice(erased.remaining.as_bytes());
            put_u64(out, erased.by.len() as u64);
            erased.by.iter().for_each(|erasure| out.extend_from_slice(erasure.as_bytes()));
        }
    }

    /// Takes the result of [`Notes::put`].
    pub fn take(input: &mut &[u8], previous: &mut i64) -> Result<Self, BatchError> {
        let ([flags], mut notes) = (take_array(input)?, Self::default());
        if flags & !(HAS_TIME | IS_ERASED) != 0 {
            return Err(BatchError::Notes);
        }
        if flags & HAS_TIME != 0 {
            *previous = previous.wrapping_add(take_i64(input)?);
            notes.accepted = Some(Timestamp::from_nanos(*previous));
        }
        if flags & IS_ERASED != 0 {
            let (id, remaining) = (BatchId::from_bytes(take_array(input)?), BatchId::from_bytes(take_array(input)?));
            let count = take_u64(input)?;
            if count > ERASURES_MAX as u64 {
                return Err(BatchError::Notes);
            }
            let by = (0..count).map(|_| take_array(input).map(DeletionId::from_bytes)).collect::<Result<_, _>>()?;
            notes.erased = Some(Box::new(Erased { id, remaining, by }));
        }
        Ok(notes)
    }
}

/// Returns the id of a stored batch. Returns `None` if its notes are damaged, or contradict its remaining records.
pub fn id_of(stored: &[u8]) -> Option<BatchId> {
    let (notes, canonical) = Notes::split(stored).ok()?;
    let hash = BatchId::of(canonical);
    notes.erased.map_or(Some(hash), |erased| (erased.remaining == hash).then_some(erased.id))
}

fn take_array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], VarintError> {
    let (array, rest) = input.split_first_chunk().ok_or(VarintError::Truncated)?;
    *input = rest;
    Ok(*array)
}

const VERSION: u8 = 2;
const HAS_TIME: u8 = 1;
const IS_ERASED: u8 = 2;
const CHECKSUM_BYTES: usize = 8;

/// Maximum erasures that the notes of a batch name. Notes with more are malformed.
pub const ERASURES_MAX: usize = 6_144;
