//! Fills stores with small extents as release 0.2.0 seals them, but without the tail and with one fsync for many.

use logmesh_base::batch::Batch;
use logmesh_base::format::DiskFormat;
use logmesh_base::segment::ExtentId;
use rocksdb::WriteBatch;

use crate::batch::Packed;
use crate::error::WriteError;
use crate::extent::{BlockFormat, Sealed};
use crate::keys::{Family, Home, Place, extent_key};
use crate::ledger::encode_entries;
use crate::settings::Settings;
use crate::store::Store;

/// A valid extent of format 6, with its ledger entries.
pub struct Forged {
    sealed: Sealed,
    ledger: Vec<u8>,
}

impl Forged {
    /// Seals the encoded batches of `id`. Panics if one is invalid.
    pub fn seal(id: ExtentId, batches: &[Vec<u8>]) -> Self {
        let packed = (id.from..id.to).zip(batches).map(|(seq, batch)| Packed::from_canonical(id.segment, seq, batch));
        let entries = Vec::from_iter(packed.map(|packed| packed.expect("the batch is valid").entry));
        let decoded = Vec::from_iter(batches.iter().map(|batch| Batch::decode(batch).expect("the batch is valid")));
        let format = BlockFormat::Searchable { block_bytes: Settings::default().block_bytes, format: DiskFormat::Six };
        let sealed = Sealed::encode(id, &decoded, &entries, format).expect("valid batches can be sealed");
        Self { sealed, ledger: encode_entries(&entries) }
    }

    /// Writes extents of segments that the store does not have. It must be opened again before it reads them.
    pub fn write(store: &Store, extents: &[Self]) -> Result<(), WriteError> {
        assert_eq!(store.format(), DiskFormat::Six);
        let db = store.db();
        let mut batch = WriteBatch::default();
        for Self { sealed, ledger } in extents {
            let place = Place { id: sealed.header.id, generation: db.next_generation(), home: Home::Shared };
            sealed.entries(&place).iter().for_each(|(key, piece)| batch.put_cf(db.family(place.family()), key, piece));
            batch.put_cf(db.family(Family::Ledger), extent_key(&place.id), ledger);
            batch.put_cf(db.family(Family::Extents), extent_key(&place.id), sealed.header_value(&place));
        }
        db.write(batch)
    }
}
