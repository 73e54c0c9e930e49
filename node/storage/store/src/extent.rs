//! Extents: a header, the row order and the blocks. Encodes and decodes extents for peers and for the database.

use bytes::{BufMut, Bytes};
use logmesh_base::batch::{Batch, id_of};
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::ExtentId;

use crate::batch::check_streams;
use crate::columns::{ColumnError, Decoder, Encoder};
use crate::cores;
use crate::counts::{CountsBuilder, CountsPlace, is_counted};
use crate::cuts::{cuts, is_wide};
use crate::error::{ReadError, SealError};
use crate::header::{BlockEntry, Header, IndexSize, Outline, Part, TenantStreams};
use crate::keys::{Home, Place};
use crate::layout::Layout;
use crate::notes;
use crate::opened::Opened;
use crate::row_order::RowOrder;
use crate::searchable;
use crate::sections::{Sections, Tag};
use crate::slices;
use crate::sort_rows::{Row, SortedRows, TenantRows};
use crate::spans::spans_of;
use crate::twins;

/// An extent that the store holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The segment and the range of batches.
    pub id: ExtentId,
    /// BLAKE3 hash of the header. The header contains the hashes of the row order and the blocks.
    pub digest: [u8; 32],
    /// Size in the format that peers exchange, in bytes.
    pub bytes: u64,
}

/// A whole extent in memory.
#[derive(Clone)]
pub(crate) struct Sealed {
    pub(crate) header: Header,
    pub(crate) stored_header: Bytes,
    pub(crate) row_order: Bytes,
    pub(crate) blocks: Vec<Bytes>,
    pub(crate) filters: Option<Bytes>,
}

impl Sealed {
    /// Encodes `batches` as an extent. They must belong to `id.segment` and be sorted by sequence number. `ledger`
    /// contains the entry of each batch.
    pub(crate) fn encode(
        id: ExtentId,
        batches: &[Batch<'_>],
        ledger: &[LedgerEntry],
        block_bytes: usize,
    ) -> Result<Self, ColumnError> {
        let encoder = &mut Encoder::new()?;
        let sorted = SortedRows::from_batches(batches).map_err(|_| ColumnError::Index)?;
        let row_order = RowOrder::of(&sorted).encode(encoder)?;
        let (mut searchable, mut end_part) = (logmesh_blocks::Encoder::new()?, cores::turns_by_size());
        let (mut blocks, mut entries, mut counts) = (Vec::new(), Vec::new(), Vec::new());
        let is_wide = |rows| is_wide(rows, block_bytes, id.from == 0);
        for (tenant, rows) in (0u32..).zip(&sorted.tenants) {
            let mut counted =
                is_counted(rows.rows.len(), block_bytes).then(|| CountsBuilder::new(rows, blocks.len())).flatten();
            for cut in cuts(rows, block_bytes, is_wide(rows)) {
                let sorted: Vec<Row<'_>> = rows.order[cut].iter().map(|at| rows.rows[*at as usize]).collect();
                let mut entry = entry_of(tenant, &sorted);
                let block = searchable::encode(&sorted, &mut entry, &mut searchable, |rows, entry, block| {
                    counted.iter_mut().try_for_each(|counted| counted.add(rows, entry, block))
                })?;
                entries.push(BlockEntry { part: Part::of(&block), ..entry });
                blocks.push(Bytes::from(block));
                end_part(sorted.iter().map(|row| row.line.len() + row.metadata.len()).sum());
            }
            counts.extend(counted.map(|counted| (tenant, counted)));
        }
        let mut sections = Sections::default();
        let tenants = Vec::from_iter(sorted.tenants.iter().map(streams_of));
        let mut index = searchable.into_index();
        if sorted.tenants.iter().any(is_wide) {
            sections.insert(Tag::Slices, slices::encode(id, (&tenants, &entries), encoder, &mut index.bytes)?);
        }
        if is_counted(entries.iter().map(BlockEntry::row_count).sum(), block_bytes) {
            let places = counts.into_iter().map(|(tenant, counted)| counted.finish(tenant, encoder, &mut index.bytes));
            sections.insert(Tag::Counts, CountsPlace::encode(&places.collect::<Result<Vec<_>, _>>()?));
        }
        sections.insert(Tag::Index, IndexSize::encode(&index));
        let filters = index.bytes;
        sections.insert(Tag::Notes, notes::encode(batches));
        let header = Header {
            id,
            layout: Layout::Present,
            first: entries.iter().map(|entry| entry.first).min().unwrap_or(i64::MAX),
            last: entries.iter().map(|entry| entry.last).max().unwrap_or(i64::MIN),
            row_order: Part::of(&row_order),
            filters: Some(Part::of(&filters)),
            batch_ids: Some(hash_of_ids(ledger)),
            sizes: ledger.iter().map(|entry| entry.size_bytes).collect(),
            tenants,
            blocks: entries,
            sections,
        };
        let stored_header = header.encode(encoder)?.into();
        Ok(Self { header, stored_header, row_order: row_order.into(), blocks, filters: Some(filters.into()) })
    }

    /// Returns the extent with a changed header.
    #[cfg(test)]
    pub(crate) fn changed(mut self, change: impl FnOnce(&mut Header)) -> Self {
        change(&mut self.header);
        let stored = Encoder::new().and_then(|mut encoder| self.header.encode(&mut encoder));
        self.stored_header = stored.expect("the header was encoded before").into();
        self
    }

    /// Returns the extent in the format that peers exchange: version, length of the header, header, row order, blocks.
    pub(crate) fn to_bytes(&self) -> Bytes {
        join(&self.stored_header, self.parts().map(|part| &part[..]))
    }

    /// Decodes an extent in the format that peers exchange, and verifies all its hashes.
    pub(crate) fn from_bytes(bytes: &Bytes) -> Result<Self, ColumnError> {
        split(bytes).and_then(|(stored_header, parts)| Self::from_parts(stored_header, parts))
    }

    /// Decodes an extent from its stored header and its parts, and verifies all its hashes.
    pub(crate) fn from_parts(stored_header: Bytes, mut rest: Bytes) -> Result<Self, ColumnError> {
        let mut take =
            |length: usize| if length <= rest.len() { Ok(rest.split_to(length)) } else { Err(ColumnError::Length) };
        let header = Header::decode(&stored_header, &mut Decoder::new()?)?;
        let mut take_part = |part: &Part| {
            let bytes = take(part.stored_bytes as usize)?;
            part.verify(&bytes).map(|()| bytes)
        };
        let row_order = take_part(&header.row_order)?;
        let blocks = header.blocks.iter().map(|entry| take_part(&entry.part)).collect::<Result<_, _>>()?;
        let filters = header.filters.as_ref().map(&mut take_part).transpose()?;
        if rest.is_empty() {
            Ok(Self { header, stored_header, row_order, blocks, filters })
        } else {
            Err(ColumnError::Length)
        }
    }

    /// Returns the row order, the blocks and the filters.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &Bytes> + Clone {
        std::iter::once(&self.row_order).chain(&self.blocks).chain(&self.filters)
    }

    /// Returns the keys and values with which the database stores the parts.
    pub(crate) fn entries(&self, place: &Place) -> Vec<(Vec<u8>, &[u8])> {
        let pieces = self.parts().enumerate().flat_map(|(at, part)| pieces(at, part, &self.header));
        pieces.map(|(number, piece)| (place.key(number), piece)).collect()
    }

    /// Returns the value of the header in the database.
    pub(crate) fn header_value(&self, place: &Place) -> Vec<u8> {
        [&place_bytes(place), &self.stored_header[..]].concat()
    }

    /// Returns the id, digest and size of the extent.
    pub(crate) fn describe(&self) -> Result<Extent, ColumnError> {
        let digest = Outline::read(&self.stored_header)?.digest;
        Ok(Extent { id: self.header.id, digest, bytes: self.bytes() })
    }

    /// Returns the size in the format that peers exchange, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        travel_bytes(self.stored_header.len(), &self.header)
    }

    /// Returns all batches with their notes, or `None` if one does not match its entry in `ledger`.
    pub(crate) fn batches(&self, ledger: &[LedgerEntry]) -> Option<Vec<Vec<u8>>> {
        let mut batches = Vec::with_capacity(ledger.len());
        let rebuilt = self.clone().open().ok()?.rebuild(&|_| true, &mut |seq, batch| {
            let id = ledger[(seq - self.header.id.from) as usize].id;
            batches.extend(batch.filter(|batch| id_of(batch) == Some(id)));
        });
        (rebuilt.is_ok() && batches.len() == ledger.len()).then_some(batches)
    }

    /// Decodes the row order.
    pub(crate) fn open(self) -> Result<Opened, ColumnError> {
        let decoder = &mut Decoder::new()?;
        let row_order = RowOrder::decode(&self.row_order, &self.header, decoder)?;
        let blocks = self.blocks.into_iter().map(Some).collect();
        Ok(Opened { header: self.header, row_order: Some(row_order), blocks })
    }
}

/// Returns an extent in the format that peers exchange, from its stored header and its parts.
pub(crate) fn join<'a>(header: &[u8], parts: impl Iterator<Item = &'a [u8]> + Clone) -> Bytes {
    let mut out = begin(header, 5 + header.len() + parts.clone().map(<[u8]>::len).sum::<usize>());
    parts.for_each(|part| out.extend_from_slice(part));
    out.into()
}

/// Returns the bytes before the parts of an extent of this `length` in the format that peers exchange.
pub(crate) fn begin(header: &[u8], length: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(length);
    out.push(VERSION);
    out.put_u32_le(u32::try_from(header.len()).expect("headers are bounded"));
    out.extend_from_slice(header);
    out
}

/// Returns the stored header and the parts of an extent in the format that peers exchange. Verifies nothing.
pub(crate) fn split(bytes: &Bytes) -> Result<(Bytes, Bytes), ColumnError> {
    let ([version, length @ ..], rest) = bytes.split_first_chunk::<5>().ok_or(ColumnError::Length)?;
    if *version != VERSION {
        return Err(ColumnError::Version);
    }
    let (header, _) = rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or(ColumnError::Length)?;
    Ok((bytes.slice(5..5 + header.len()), bytes.slice(5 + header.len()..)))
}

/// The header of an extent in the database, and where the row order and the blocks are stored.
pub(crate) struct Filed {
    pub(crate) place: Place,
    pub(crate) header: Header,
    pub(crate) stored_header: Bytes,
}

impl Filed {
    /// Decodes a value of [`Family::Extents`](crate::keys::Family::Extents).
    pub(crate) fn decode(id: ExtentId, value: &[u8], decoder: &mut Decoder) -> Result<Self, ColumnError> {
        let place = place_of(id, value).ok_or(ColumnError::Version)?;
        let stored_header = Bytes::copy_from_slice(&value[HEADER_AT..]);
        let header = Header::decode(&stored_header, decoder)?;
        if header.id != id {
            return Err(ColumnError::Index);
        }
        Ok(Self { place, header, stored_header })
    }

    /// Returns the id, digest and size of the extent.
    pub(crate) fn describe(&self) -> Result<Extent, ColumnError> {
        let digest = Outline::read(&self.stored_header)?.digest;
        Ok(Extent { id: self.header.id, digest, bytes: travel_bytes(self.stored_header.len(), &self.header) })
    }
}

/// Returns where the row order and the blocks of an extent are stored. `value` is the extent's header in the database,
/// which may be damaged except for its first bytes.
pub(crate) fn place_of(id: ExtentId, value: &[u8]) -> Option<Place> {
    let [VERSION, home, rest @ ..] = value else { return None };
    let home = *Home::ALL.get(usize::from(*home))?;
    let generation = u64::from_be_bytes(*rest.first_chunk::<8>()?);
    Some(Place { id, generation, home })
}

/// Returns the first bytes of an extent's header in the database, which say where the other parts are stored.
pub(crate) fn place_bytes(place: &Place) -> [u8; HEADER_AT] {
    let mut bytes = [VERSION; HEADER_AT];
    bytes[1] = place.home as u8;
    bytes[2..].copy_from_slice(&place.generation.to_be_bytes());
    bytes
}

/// Returns the time range and the digest of an extent. Verifies the digest, but does not decompress the header.
pub(crate) fn outline_of(value: &[u8]) -> Result<Outline, ColumnError> {
    Outline::read(value.get(HEADER_AT..).ok_or(ColumnError::Length)?)
}

/// Encodes batches as the extent `id`, and checks that it reproduces each of them.
pub(crate) fn encode_checked(
    block_bytes: usize,
    id: &ExtentId,
    batches: Vec<Vec<u8>>,
    entries: &[LedgerEntry],
) -> Result<Sealed, SealError> {
    let sealed = encode(block_bytes, id, &batches, entries)?;
    // Free the memory of the batches, because the check decompresses all of them again.
    drop(batches);
    check(&sealed, entries).map(|()| sealed)
}

fn encode(
    block_bytes: usize,
    id: &ExtentId,
    batches: &[Vec<u8>],
    entries: &[LedgerEntry],
) -> Result<Sealed, SealError> {
    let mut decoded = Vec::with_capacity(batches.len());
    for (canonical, seq) in batches.iter().zip(id.from..) {
        decoded.push(check_streams(&id.segment, seq, canonical).map_err(|_| SealError::Unsealable(seq))?);
    }
    Sealed::encode(*id, &decoded, entries, block_bytes).map_err(SealError::encoding)
}

/// Checks that every batch can be rebuilt from the sealed bytes.
fn check(sealed: &Sealed, entries: &[LedgerEntry]) -> Result<(), SealError> {
    let copy = Sealed::from_bytes(&sealed.to_bytes()).and_then(Sealed::open).map_err(SealError::encoding)?;
    let (from, mut wrong, mut end_part) = (copy.header.id.from, None, cores::turns_by_size());
    let rebuilt = copy.rebuild(&|_| true, &mut |seq, batch| {
        end_part(batch.as_ref().map_or(0, Vec::len));
        if batch.is_none_or(|canonical| id_of(&canonical) != Some(entries[(seq - from) as usize].id)) {
            wrong.get_or_insert(seq);
        }
    });
    rebuilt.map_err(SealError::encoding)?;
    wrong.map_or(Ok(()), |seq| Err(SealError::Unsealable(seq)))
}

/// Returns the number of each piece of the part with the index `part`, and its bytes.
pub(crate) fn pieces<'a>(
    part: usize,
    bytes: &'a [u8],
    header: &Header,
) -> impl Iterator<Item = (usize, &'a [u8])> + use<'a> {
    let layout = header.layout;
    // An empty part has one empty piece.
    let empty = bytes.is_empty().then_some(&[][..]);
    (part * layout.pieces_max()..).zip(empty.into_iter().chain(bytes.chunks(layout.piece_bytes())))
}

/// Returns a decoder for columns.
pub(crate) fn decoder() -> Result<Decoder, ReadError> {
    // This can fail only because zstd cannot allocate memory.
    Decoder::new().map_err(|_| ReadError::OutOfMemory)
}

/// Returns the value of [`Header::batch_ids`] for the batches with these entries.
pub(crate) fn hash_of_ids(ledger: &[LedgerEntry]) -> [u8; 32] {
    let ids: Vec<u8> = ledger.iter().flat_map(|entry| *entry.id.as_bytes()).collect();
    *blake3::hash(&ids).as_bytes()
}

/// Describes the rows of a block, before it is encoded.
fn entry_of(tenant: u32, rows: &[Row<'_>]) -> BlockEntry {
    let first_stream = rows.first().map_or(0, |row| row.stream);
    let mut entry = BlockEntry { tenant, first: i64::MAX, last: i64::MIN, first_stream, ..BlockEntry::default() };
    for row in rows {
        entry.first = entry.first.min(row.timestamp);
        entry.last = entry.last.max(row.timestamp);
        entry.lines_bytes += u32::try_from(row.line.len()).expect("lines are bounded");
        let place = (row.stream - entry.first_stream) as usize;
        entry.stream_rows.resize(place + 1, 0);
        entry.stream_rows[place] += 1;
    }
    (entry.spans, entry.repeated) = spans_of(rows);
    if !entry.repeated.is_empty() {
        (entry.repeated, entry.has_identical_repeats) = twins::repeats(rows);
    }
    entry
}

fn streams_of(rows: &TenantRows<'_>) -> TenantStreams {
    let streams = rows.streams.iter().map(|labels| Bytes::copy_from_slice(labels)).collect();
    TenantStreams { tenant: rows.tenant.to_owned(), streams }
}

/// Returns the size of an extent in the format that peers exchange.
pub(crate) fn travel_bytes(header_bytes: usize, header: &Header) -> u64 {
    header.parts().map(|part| u64::from(part.stored_bytes)).sum::<u64>() + header_bytes as u64 + 5
}

const VERSION: u8 = 1;

/// Offset of the header in its database value, after version, home and generation.
pub(crate) const HEADER_AT: usize = 1 + 1 + 8;
