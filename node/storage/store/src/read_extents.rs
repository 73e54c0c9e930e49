//! Reads the headers, the parts and the batches of extents from a view.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use logmesh_base::batch::id_of;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;

use crate::counts::is_outdated;
use crate::db::{Db, View};
use crate::error::ReadError;
use crate::extent::{Filed, Sealed, begin, decoder, travel_bytes};
use crate::header::Header;
use crate::keys::{Family, LedgerKey, extent_key, segment_bounds};
use crate::opened::Opened;
use crate::pieces::StoredPart;
use crate::row_order::RowOrder;

/// An extent, and its header as stored in the database.
pub(crate) type HeaderValue = (ExtentId, Box<[u8]>);

impl Db {
    /// Lets the background work convert a stored extent, if it has an old layout or lacks its counts.
    pub(crate) fn note_outdated(&self, header: &Header) {
        if is_outdated(header, self.block_bytes()) {
            self.unconverted.lock().note(header.id.segment);
        }
    }
}

impl View<'_> {
    /// Returns the extents of `segment` in order, with their headers as stored in the database.
    pub(crate) fn filed(&self, segment: &SegmentId) -> Result<Vec<HeaderValue>, ReadError> {
        let (start, end) = segment_bounds(segment);
        let mut filed = Vec::new();
        for item in self.range(Family::Extents, &start, &end) {
            let (key, value) = item?;
            match LedgerKey::parse(&key) {
                Some(LedgerKey::Extent(id)) => filed.push((id, value)),
                _ => return Err(ReadError::LedgerDamaged),
            }
        }
        Ok(filed)
    }

    /// Returns the header of the extent `id` as stored, or `None` if it is missing or damaged.
    pub(crate) fn header_value(&self, id: &ExtentId) -> Result<Option<Vec<u8>>, ReadError> {
        Ok(self.value_if_sound(Family::Extents, &extent_key(id))?.map(|value| value.to_vec()))
    }

    /// Reads the header of the extent `id`.
    pub(crate) fn extent(&self, id: &ExtentId) -> Result<Filed, ReadError> {
        if let Some(foreign) = self.foreign() {
            return foreign.extent(id);
        }
        let value = self.value(Family::Extents, &extent_key(id))?.ok_or(ReadError::Unknown)?;
        Filed::decode(*id, &value, &mut decoder()?).map_err(|_| ReadError::Damaged)
    }

    /// Returns the part of an extent with this index (see [`parts`](Header::parts)), or `None` if it is missing or damaged.
    pub(crate) fn part(&self, filed: &Filed, part: usize) -> Result<Option<Vec<u8>>, ReadError> {
        let bytes = self.unverified_part(filed, part)?;
        Ok(bytes.filter(|bytes| filed.header.part(part).verify(bytes).is_ok()))
    }

    /// Returns a part of an extent without verifying it, or `None` if the database lacks some of its bytes.
    pub(crate) fn unverified_part(&self, filed: &Filed, part: usize) -> Result<Option<Vec<u8>>, ReadError> {
        match StoredPart::new(self, filed, part).whole() {
            Ok(bytes) => Ok(Some(bytes)),
            Err(ReadError::Damaged) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads a whole extent and verifies its parts.
    pub(crate) fn sealed(&self, id: &ExtentId) -> Result<Sealed, ReadError> {
        let filed = self.extent(id)?;
        let part = |at| self.part(&filed, at)?.map(Bytes::from).ok_or(ReadError::Damaged);
        let row_order = part(0)?;
        let blocks = (1..=filed.header.blocks.len()).map(part).collect::<Result<_, _>>()?;
        let filters = filed.header.filters.map(|_| part(1 + filed.header.blocks.len())).transpose()?;
        Ok(Sealed { header: filed.header, stored_header: filed.stored_header, row_order, blocks, filters })
    }

    /// Returns a whole extent in the format that peers exchange, and verifies its parts. Reads its pieces in one pass, so the
    /// disk reads ahead, and copies each once.
    pub(crate) fn extent_bytes(&self, id: &ExtentId) -> Result<Bytes, ReadError> {
        let Filed { place, header, stored_header } = self.extent(id)?;
        let length = travel_bytes(stored_header.len(), &header) as usize;
        let mut out = begin(&stored_header, length);
        let (mut at, pieces) = (out.len(), header.parts().count() * header.layout.pieces_max());
        self.read_values(place.family(), place.key(0)..place.key(pieces), 0, &mut |piece| {
            let fits = out.len() + piece.len() <= length;
            fits.then(|| out.extend_from_slice(piece)).ok_or(ReadError::Damaged)
        })?;
        for part in header.parts() {
            let bytes = out.get(at..at + part.stored_bytes as usize).ok_or(ReadError::Damaged)?;
            part.verify(bytes).map_err(|_| ReadError::Damaged)?;
            at += bytes.len();
        }
        Ok(out.into())
    }

    /// Passes the batches of an extent that `wanted` selects to `sink`, each verified against its ledger entry. Returns
    /// the selected batches that are missing or damaged. An error means that the extent cannot be read now. It may be
    /// undamaged.
    pub(crate) fn batches(
        &self,
        (id, entries): (&ExtentId, &[LedgerEntry]),
        wanted: &dyn Fn(u32) -> bool,
        sink: &mut dyn FnMut(u32, Vec<u8>),
    ) -> Result<SeqSet, ReadError> {
        let opened = match self.extent(id) {
            Ok(filed) => self.open(filed)?,
            Err(ReadError::Damaged | ReadError::Unknown) => {
                return Ok((id.from..id.to).filter(|seq| wanted(*seq)).collect());
            }
            Err(error) => return Err(error),
        };
        let (lost, next) = (RefCell::new(SeqSet::new()), Cell::new(id.from));
        let select = |seq| {
            next.set(seq + 1);
            wanted(seq) && lost.borrow_mut().insert(seq)
        };
        let rebuilt = opened.rebuild(&select, &mut |seq, batch| {
            let entry = &entries[(seq - id.from) as usize];
            if let Some(canonical) = batch.filter(|canonical| id_of(canonical) == Some(entry.id)) {
                lost.borrow_mut().remove(seq);
                sink(seq, canonical);
            }
        });
        if rebuilt.is_err() {
            (next.get()..id.to).for_each(|seq| _ = select(seq));
        }
        Ok(lost.into_inner())
    }

    /// Reads the undamaged parts of an extent.
    pub(crate) fn open(&self, filed: Filed) -> Result<Opened, ReadError> {
        // The scrub thus finds the old extents that a salvage or another release has stored after the conversion.
        if self.foreign().is_none() {
            self.db.note_outdated(&filed.header);
        }
        let decoder = &mut decoder()?;
        let row_order = self.part(&filed, 0)?.and_then(|bytes| RowOrder::decode(&bytes, &filed.header, decoder).ok());
        let blocks = (1..=filed.header.blocks.len()).map(|at| Ok(self.part(&filed, at)?.map(Bytes::from)));
        let blocks = blocks.collect::<Result<_, ReadError>>()?;
        Ok(Opened { header: filed.header, row_order, blocks })
    }
}
