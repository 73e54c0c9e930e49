//! Extents outside the database. Scans read them in place, by ranges of their objects.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;
use serde::{Deserialize, Serialize};

use crate::catalog::{Catalog, Contents};
use crate::cores;
use crate::error::ReadError;
use crate::extent::{Filed, decoder};
use crate::header::{Header, Outline};
use crate::keys::{Home, Place};
use crate::ledger::decode_entries;
use crate::object::{Builder, Entry, ExtentCopy, Object, ObjectError};

/// Reads ranges of objects. Several threads call it at the same time.
pub trait ObjectReader: Send + Sync {
    /// Returns a range of the object with this number, or `None` if it cannot be read now. Blocks until then.
    fn read(&self, object: u32, range: Range<u64>) -> Option<Bytes>;
}

impl ObjectReader for Object {
    fn read(&self, _object: u32, range: Range<u64>) -> Option<Bytes> {
        self.bytes().get(range.start as usize..range.end as usize).map(|part| self.bytes().slice_ref(part))
    }
}

/// Batches of an extent in an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Located {
    /// The number of the object for the [`ObjectReader`].
    pub object: u32,
    /// The entry in the footer of the object.
    pub entry: Entry,
    /// The batches to read. Reading only some of the extent's batches is slow, because they must be rebuilt.
    pub seqs: SeqSet,
}

/// The extents that a scan reads instead of those in the database. See [`Store::scanning`](crate::Store::scanning).
pub struct Foreign {
    reader: Box<dyn ObjectReader>,
    /// The extents of each segment, by object and position.
    segments: BTreeMap<SegmentId, Vec<Located>>,
}

impl Foreign {
    /// Returns a source with these extents. No batch may be in the `seqs` of two.
    pub fn new(reader: Box<dyn ObjectReader>, extents: impl IntoIterator<Item = Located>) -> Self {
        let mut segments: BTreeMap<SegmentId, Vec<Located>> = BTreeMap::new();
        extents.into_iter().for_each(|located| segments.entry(located.entry.id.segment).or_default().push(located));
        segments.values_mut().for_each(|extents| extents.sort_by_key(|it| (it.object, it.entry.header.start)));
        Self { reader, segments }
    }

    /// Returns a source with one extent in memory.
    pub fn of_extent(extent: &ExtentCopy) -> Result<Self, ObjectError> {
        let mut builder = Builder::new();
        builder.add(extent)?;
        let object = builder.finish().ok_or(ObjectError::Damaged)?;
        let located = |entry: &Entry| Located { object: 0, entry: entry.clone(), seqs: entry.id.seqs() };
        let extents = Vec::from_iter(object.footer().entries().iter().map(located));
        Ok(Self::new(Box::new(object), extents))
    }

    /// Returns the segments of the extents.
    pub fn segments(&self) -> impl Iterator<Item = SegmentId> {
        self.segments.keys().copied()
    }

    pub(crate) fn extents(&self, segment: &SegmentId) -> &[Located] {
        self.segments.get(segment).map_or(&[], Vec::as_slice)
    }

    /// Returns the contents of a segment. Reads the needed headers that `catalog` lacks, neighbours with one request.
    pub(crate) fn contents(
        &self,
        catalog: &Catalog,
        segment: &SegmentId,
        is_needed: impl Fn(&Entry) -> bool,
    ) -> Contents {
        let (mut contents, mut unknown) = (Contents::default(), Vec::new());
        for located in self.extents(segment) {
            contents.held = contents.held.union(&located.seqs);
            if is_needed(&located.entry) {
                match catalog.cached(&located.key()) {
                    Some(listed) => contents.headers.push(listed),
                    None => unknown.push(located),
                }
            }
        }
        let mut rest = &unknown[..];
        while let Some(first) = rest.first() {
            let (run, start);
            ((run, rest), start) = (rest.split_at(neighbours(rest)), first.entry.header.start);
            let bytes = self.read(first.object, start..run[run.len() - 1].entry.header.end);
            for located in run {
                let within = (located.entry.header.start - start) as usize..(located.entry.header.end - start) as usize;
                let filed = bytes.clone().and_then(|bytes| located.decode(bytes.slice(within)));
                match filed.and_then(|filed| catalog.add(located.key(), filed)) {
                    Ok(listed) => contents.headers.push(listed),
                    Err(_) => contents.damaged = contents.damaged.union(&located.seqs),
                }
            }
        }
        contents
    }

    /// Returns the extent `id`.
    pub(crate) fn find(&self, id: &ExtentId) -> Result<&Located, ReadError> {
        self.extents(&id.segment).iter().find(|located| located.entry.id == *id).ok_or(ReadError::Unknown)
    }

    /// Reads the header of the extent `id`.
    pub(crate) fn extent(&self, id: &ExtentId) -> Result<Filed, ReadError> {
        let located = self.find(id)?;
        located.decode(self.read(located.object, located.entry.header.clone())?)
    }

    /// Reads the ledger entries of the extent `id`.
    pub(crate) fn ledger(&self, id: &ExtentId) -> Result<Option<Vec<LedgerEntry>>, ReadError> {
        let located = self.find(id)?;
        let entries = decode_entries(&self.read(located.object, located.entry.ledger.clone())?);
        Ok(entries.filter(|entries| entries.len() == (id.from..id.to).len()))
    }

    pub(crate) fn read(&self, object: u32, range: Range<u64>) -> Result<Bytes, ReadError> {
        let length = range.end.checked_sub(range.start).ok_or(ReadError::Damaged)?;
        let bytes = cores::without_core(|| self.reader.read(object, range)).ok_or(ReadError::Unreachable)?;
        if bytes.len() as u64 == length { Ok(bytes) } else { Err(ReadError::Damaged) }
    }
}

impl Located {
    /// Returns the key of the header in the catalog.
    fn key(&self) -> (ExtentId, u64) {
        (self.entry.id, u64::from_le_bytes(std::array::from_fn(|at| self.entry.digest[at])))
    }

    /// Decodes the header, and compares it with the entry.
    fn decode(&self, stored_header: Bytes) -> Result<Filed, ReadError> {
        let Entry { id, digest, parts, .. } = &self.entry;
        let header = Header::decode(&stored_header, &mut decoder()?)?;
        let end = header.parts().fold(parts.start, |end, part| end.saturating_add(part.stored_bytes.into()));
        if header.id != *id || Outline::read(&stored_header)?.digest != *digest || end != parts.end {
            return Err(ReadError::Damaged);
        }
        // Several objects can have this extent, so its parts are found by its id, and not by a place.
        Ok(Filed { place: Place { id: *id, generation: 0, home: Home::Shared }, header, stored_header })
    }
}

/// Returns how many of the first extents have headers that one request reads.
fn neighbours(extents: &[&Located]) -> usize {
    let follows = |pair: &&[&Located]| {
        let (one, next) = (&pair[0].entry.header, &pair[1].entry.header);
        pair[0].object == pair[1].object
            && one.start <= one.end
            && next.start.checked_sub(one.end).is_some_and(|gap| gap <= GAP_BYTES_MAX)
            && next.start <= next.end
            && next.end - extents[0].entry.header.start <= HEADERS_BYTES_MAX
    };
    1 + extents.windows(2).take_while(follows).count()
}

/// A part of a foreign extent. Each request has a long delay, so it reads more than a reader asks for.
pub(crate) struct ForeignPart<'a> {
    foreign: &'a Foreign,
    id: ExtentId,
    /// The position of the part among the parts of its extent.
    offset: u64,
    len: usize,
    is_block: bool,
    /// The ranges that were read, each with its start.
    fetched: RefCell<Vec<(usize, Bytes)>>,
}

impl<'a> ForeignPart<'a> {
    /// Returns the part with the index `part`.
    pub(crate) fn new(foreign: &'a Foreign, header: &Header, part: usize) -> Self {
        Self {
            foreign,
            id: header.id,
            offset: header.parts().take(part).map(|part| u64::from(part.stored_bytes)).sum(),
            len: header.part(part).stored_bytes as usize,
            is_block: (1..=header.blocks.len()).contains(&part),
            fetched: RefCell::default(),
        }
    }

    /// Returns the size of the ranges that were read.
    pub(crate) fn bytes_read(&self) -> usize {
        self.fetched.borrow().iter().map(|(_, bytes)| bytes.len()).sum::<usize>().min(self.len)
    }

    /// Returns a range within the part.
    pub(crate) fn read(&self, range: Range<usize>) -> Result<Bytes, ReadError> {
        let within = |(start, bytes): &(usize, Bytes)| {
            (*start <= range.start && range.end <= start + bytes.len())
                .then(|| bytes.slice(range.start - start..range.end - start))
        };
        if let Some(bytes) = self.fetched.borrow().iter().find_map(within) {
            return Ok(bytes);
        }
        let (wider, located) = (self.widen(range.clone()), self.foreign.find(&self.id)?);
        let at = |position: usize| located.entry.parts.start.saturating_add(self.offset + position as u64);
        let fetched = (wider.start, self.foreign.read(located.object, at(wider.start)..at(wider.end))?);
        let bytes = within(&fetched).ok_or(ReadError::Damaged);
        self.fetched.borrow_mut().push(fetched);
        bytes
    }

    /// Returns the range to request for `range`. A block begins with its directory and its small frames. A query that needs
    /// more than a few other frames usually rebuilds lines, and needs all.
    fn widen(&self, range: Range<usize>) -> Range<usize> {
        let fetched = self.fetched.borrow();
        match fetched.first() {
            _ if self.len <= SMALL_PART_BYTES => 0..self.len,
            _ if !self.is_block => range,
            Some((0, first)) if fetched.len() >= BLOCK_REQUESTS_MAX - 1 => range.start.min(first.len())..self.len,
            Some(_) | None => range.start..range.end.max(range.start + BLOCK_READ_BYTES_MIN).min(self.len),
        }
    }
}

/// Maximum unneeded bytes between two headers that one request reads.
const GAP_BYTES_MAX: u64 = 16 << 10;
/// Maximum size of a request for several headers.
const HEADERS_BYTES_MAX: u64 = 1 << 20;
/// Maximum size of a part that is always read whole.
const SMALL_PART_BYTES: usize = 2 << 10;
/// Minimum size of a request for a block.
const BLOCK_READ_BYTES_MIN: usize = 48 << 10;
/// The number of requests for a block after which nearly all of it is read. A guess.
const BLOCK_REQUESTS_MAX: usize = 4;
