//! Fills stores with small extents, without the tail and with one fsync for many.

use logmesh_base::batch::Batch;
use logmesh_base::segment::ExtentId;
use rocksdb::WriteBatch;

use crate::batch::Packed;
use crate::error::WriteError;
use crate::extent::Sealed;
use crate::keys::{Family, Home, Place, extent_key};
use crate::known_extents::Change;
use crate::ledger::encode_entries;
use crate::settings::Settings;
use crate::store::Store;

/// A valid extent, with its ledger entries.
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
        let sealed = Sealed::encode(id, &decoded, &entries, Settings::default().block_bytes)
            .expect("valid batches can be sealed");
        Self { sealed, ledger: encode_entries(&entries) }
    }

    /// Writes extents of segments that the store does not have.
    pub fn write(store: &Store, extents: &[Self]) -> Result<(), WriteError> {
        let db = store.db();
        let mut batch = WriteBatch::default();
        for Self { sealed, ledger } in extents {
            let place = Place { id: sealed.header.id, generation: db.next_generation(), home: Home::Shared };
            sealed.entries(&place).iter().for_each(|(key, piece)| batch.put_cf(db.family(place.family()), key, piece));
            batch.put_cf(db.family(Family::Ledger), extent_key(&place.id), ledger);
            batch.put_cf(db.family(Family::Extents), extent_key(&place.id), sealed.header_value(&place));
        }
        let (_changing, segments) = (db.changing.lock(), extents.iter().map(|it| it.sealed.header.id.segment));
        db.write_segments(Change::Rewrite, segments, &|| WriteBatch::from_data(batch.data()))
    }
}
