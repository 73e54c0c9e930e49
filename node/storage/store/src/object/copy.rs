//! An extent outside a store, with its ledger entries.

use bytes::Bytes;
use logmesh_base::batch::Covers;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::Timestamp;

use crate::batch::Packed;
use crate::batch::blank::{Blanks, erase_and_blank};
use crate::columns::Decoder;
use crate::extent::{Sealed, encode_checked, hash_of_ids, split};
use crate::header::Header;
use crate::notes;
use crate::object::ObjectError;
use crate::settings::{EXTENT_RAW_BYTES_MAX, Settings};

/// An extent on its way between a store and an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtentCopy {
    /// The segment and the range of batches.
    pub id: ExtentId,
    /// The extent in the format that peers exchange.
    pub bytes: Bytes,
    /// The entry of each batch. With them, a store can adopt the extent without rebuilding its batches.
    pub ledger: Vec<LedgerEntry>,
}

/// The contents of an extent, as far as its header tells them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The tenants of its batches.
    pub tenants: Vec<String>,
    /// The number of records.
    pub records: u64,
    /// The size of their lines.
    pub lines_bytes: u64,
    /// The time of the earliest record. Later than `last` if there are no records.
    pub first: Timestamp,
    /// The time of the latest record.
    pub last: Timestamp,
    /// When the first of its batches was accepted. `None` if this is not known of all.
    pub accepted: Option<Timestamp>,
}

/// The result of [`Store::extents_for_object`](crate::Store::extents_for_object).
#[derive(Clone, Debug, Default)]
pub struct Gathered {
    /// Verified extents, which have only requested batches, each once.
    pub extents: Vec<ExtentCopy>,
    /// Batches whose bytes are missing or do not match their id, although the ledger lists them.
    pub damaged: SeqSet,
    /// Batches that did not fit into the limit.
    pub rest: SeqSet,
}

impl ExtentCopy {
    /// Seals consecutive batches of `segment` in the present format. The first has the number `from`. Each consists of its
    /// notes and its canonical bytes.
    pub fn seal(segment: SegmentId, from: u32, batches: Vec<Vec<u8>>) -> Result<Self, ObjectError> {
        let to = u32::try_from(batches.len()).ok().and_then(|count| from.checked_add(count));
        let id = ExtentId { segment, from, to: to.filter(|to| *to > from).ok_or(ObjectError::Damaged)? };
        let entry = |(seq, batch): (u32, &Vec<u8>)| Packed::from_canonical(segment, seq, batch).map(|it| it.entry);
        let ledger = (from..id.to).zip(&batches).map(entry).collect::<Result<_, _>>();
        Self::encode(Settings::default().block_bytes, id, batches, ledger.map_err(|_| ObjectError::Damaged)?)
    }

    /// Returns the size of the batches in canonical form.
    pub fn raw_bytes(&self) -> u64 {
        self.ledger.iter().map(|entry| u64::from(entry.raw_bytes)).sum()
    }

    /// Decodes the header.
    pub fn summary(&self) -> Result<Summary, ObjectError> {
        let header = Header::decode(&split(&self.bytes)?.0, &mut Decoder::new()?)?;
        let notes = notes::decode(&header).map_err(|_| ObjectError::Damaged)?;
        Ok(Summary {
            accepted: notes.iter().map(|notes| notes.accepted).min().flatten(),
            records: header.blocks.iter().map(|block| block.row_count() as u64).sum(),
            lines_bytes: header.blocks.iter().map(|block| u64::from(block.lines_bytes)).sum(),
            first: Timestamp::from_nanos(header.first),
            last: Timestamp::from_nanos(header.last),
            tenants: header.tenants.into_iter().map(|tenant| tenant.tenant).collect(),
        })
    }

    /// Rebuilds the notes and the canonical bytes of each batch, and verifies them against its id.
    pub fn batches(&self) -> Result<Vec<Vec<u8>>, ObjectError> {
        self.open()?.batches(&self.ledger).ok_or(ObjectError::Damaged)
    }

    /// Returns the extent without the covered records and the blanked texts, in the present format, or `None` if it has neither.
    pub fn erase(&self, covers: &Covers<'_>, blanks: &Blanks<'_>) -> Result<Option<Self>, ObjectError> {
        let (mut batches, mut is_changed) = (self.batches()?, false);
        for batch in &mut batches {
            if let Some(erased) = erase_and_blank(batch, covers, blanks).map_err(|_| ObjectError::Damaged)? {
                (*batch, is_changed) = (erased, true);
            }
        }
        is_changed.then(|| Self::seal(self.id.segment, self.id.from, batches)).transpose()
    }

    /// Seals batches that match `ledger`.
    pub(crate) fn encode(
        block_bytes: usize,
        id: ExtentId,
        batches: Vec<Vec<u8>>,
        ledger: Vec<LedgerEntry>,
    ) -> Result<Self, ObjectError> {
        if batches.iter().map(|batch| batch.len() as u64).sum::<u64>() > EXTENT_RAW_BYTES_MAX {
            return Err(ObjectError::TooLarge);
        }
        let sealed = encode_checked(block_bytes, &id, batches, &ledger).map_err(|_| ObjectError::Damaged)?;
        Ok(Self { id, bytes: sealed.to_bytes(), ledger })
    }

    /// Verifies the hashes of the extent, and compares its header with the id and the ledger.
    pub(crate) fn open(&self) -> Result<Sealed, ObjectError> {
        let sealed = Sealed::from_bytes(&self.bytes)?;
        let Header { id, sizes, batch_ids, .. } = &sealed.header;
        let agrees = *id == self.id
            && sizes.len() == self.ledger.len()
            && batch_ids.is_none_or(|hash| hash == hash_of_ids(&self.ledger));
        if agrees { Ok(sealed) } else { Err(ObjectError::Damaged) }
    }
}
