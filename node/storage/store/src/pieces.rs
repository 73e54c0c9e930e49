//! Reads the parts of an extent. They are cut into pieces with a key each, so that a reader can fetch a few columns of a
//! block without the rest. From a slow disk, a reader that needs many pieces of a block gets several with one read.

use std::borrow::Cow;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::OnceLock;

use logmesh_blocks::{Storage, Unreadable};
use rocksdb::DBPinnableSlice;

use crate::catalog::Listed;
use crate::cores;
use crate::db::View;
use crate::error::ReadError;
use crate::extent::Filed;
use crate::foreign::ForeignPart;
use crate::keys::{Family, Place};
use crate::layout::Layout;
use crate::reads::Reads;

/// A part of an extent in the database or in an object. Reads each piece at most once.
pub(crate) struct StoredPart<'a> {
    view: &'a View<'a>,
    place: Place,
    /// The number of the first piece.
    first: usize,
    len: usize,
    piece_bytes: usize,
    pieces: Vec<OnceCell<Piece<'a>>>,
    /// The pieces that were read together with an earlier one, and are not needed yet.
    ahead: RefCell<BTreeMap<usize, Vec<u8>>>,
    /// The number of pieces for which it has waited for the disk. `None` unless it is a block that a scan reads.
    pub(crate) waited: Cell<Option<usize>>,
    /// Takes the place of the pieces if the extent is in an object.
    foreign: Option<ForeignPart<'a>>,
    /// Why the last read failed.
    error: RefCell<Option<ReadError>>,
    /// The fields whose columns were read.
    columns: RefCell<BTreeSet<String>>,
    /// The place in the catalog for the directory of a block.
    directory: Option<&'a OnceLock<Box<[u8]>>>,
}

enum Piece<'a> {
    Pinned(DBPinnableSlice<'a>),
    Copied(Vec<u8>),
}

impl<'a> StoredPart<'a> {
    /// Returns the part with the index `part`.
    pub(crate) fn new(view: &'a View<'a>, filed: &'a Filed, part: usize) -> Self {
        let len = filed.header.part(part).stored_bytes as usize;
        let foreign = view.foreign().map(|foreign| ForeignPart::new(foreign, &filed.header, part));
        Self { foreign, ..Self::at(view, filed.place, filed.header.layout, (part, len)) }
    }

    /// Returns a part of `len` bytes in the database, without the header of its extent.
    pub(crate) fn at(view: &'a View<'a>, place: Place, layout: Layout, (part, len): (usize, usize)) -> Self {
        let (piece_bytes, pieces_max) = (layout.piece_bytes(), layout.pieces_max());
        let pieces = std::iter::repeat_with(OnceCell::new).take(len.div_ceil(piece_bytes)).collect();
        Self {
            view,
            place,
            first: part * pieces_max,
            len,
            piece_bytes,
            pieces,
            ahead: RefCell::default(),
            waited: Cell::new(None),
            foreign: None,
            error: RefCell::new(None),
            columns: RefCell::default(),
            directory: None,
        }
    }

    /// Returns the block with the index `at`, whose directory the catalog may keep.
    pub(crate) fn block(view: &'a View<'a>, listed: &'a Listed, at: usize) -> Self {
        Self {
            directory: listed.block_directories.get(at),
            waited: Cell::new(Some(0)),
            ..Self::new(view, &listed.filed, at + 1)
        }
    }

    /// Returns all bytes of the part.
    pub(crate) fn whole(&self) -> Result<Vec<u8>, ReadError> {
        Ok(self.read_pieces(0..self.len)?.into_owned())
    }

    /// Returns a range of a part in the database, without keeping its pieces.
    pub(crate) fn read_once(&self, range: Range<usize>) -> Option<Vec<u8>> {
        let pieces = self.pieces.iter().map(|_| OnceCell::new()).collect();
        let (ahead, waited, foreign, error, columns) = Default::default();
        Some(Self { pieces, ahead, waited, foreign, error, columns, ..*self }.read_pieces(range).ok()?.into_owned())
    }

    /// Returns the size of the part, how many of its bytes were read, and the fields whose columns were read.
    pub(crate) fn into_usage(self) -> (usize, usize, BTreeSet<String>) {
        let of_pieces = || self.pieces.iter().filter_map(OnceCell::get).map(|piece| piece.bytes().len()).sum();
        (self.len, self.foreign.as_ref().map_or_else(of_pieces, ForeignPart::bytes_read), self.columns.take())
    }

    /// Returns why the last read failed.
    pub(crate) fn take_error(&self) -> Option<ReadError> {
        self.error.take()
    }

    /// Returns a piece. The caller also needs those up to `last`.
    fn piece(&self, at: usize, last: usize) -> Result<&[u8], ReadError> {
        if let Some(piece) = self.pieces[at].get() {
            return Ok(piece.bytes());
        }
        let (place, on_disk, count) = (&self.place, cores::time_on_disk(), self.read_ahead(at, last));
        let stored = match self.ahead.borrow_mut().remove(&at) {
            Some(bytes) => Piece::Copied(bytes),
            None => {
                Piece::Pinned(self.view.value(place.family(), &place.key(self.first + at))?.ok_or(ReadError::Damaged)?)
            }
        };
        if cores::time_on_disk() > on_disk {
            self.waited.set(self.waited.get().map(|waited| waited + count));
        }
        if stored.bytes().len() != (self.len - at * self.piece_bytes).min(self.piece_bytes) {
            return Err(ReadError::Damaged);
        }
        Ok(self.pieces[at].get_or_init(|| stored).bytes())
    }

    /// On a slow disk, reads the pieces up to `last` together, and at least as many as so far. So at most half of all are
    /// not needed. Returns the number of pieces in the next read.
    fn read_ahead(&self, at: usize, last: usize) -> usize {
        let Some(waited @ 1..) = self.waited.get() else { return 1 };
        let (ahead, place) = (&mut *self.ahead.borrow_mut(), &self.place);
        let unread =
            (at..self.pieces.len()).take_while(|at| self.pieces[*at].get().is_none() && !ahead.contains_key(at));
        let count = unread.take(waited.max(last + 1 - at).min(JOINED_BYTES_MAX / self.piece_bytes)).count();
        if count > 1 {
            let keys = place.key(self.first + at)..place.key(self.first + at + count);
            let bytes = self.len.min((at + count) * self.piece_bytes) - at * self.piece_bytes;
            ahead.extend((at..).zip(self.view.read_joined(place.family(), keys, count, (self.piece_bytes, bytes))));
        }
        count
    }

    fn read_pieces(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, ReadError> {
        if range.end > self.len || range.start > range.end {
            return Err(ReadError::Damaged);
        }
        if range.is_empty() {
            return Ok(Cow::Borrowed(&[]));
        }
        if let Some(foreign) = &self.foreign {
            return Ok(Cow::Owned(foreign.read(range)?.into()));
        }
        let (first, last) = (range.start / self.piece_bytes, (range.end - 1) / self.piece_bytes);
        let within = |at: usize| {
            let start = at * self.piece_bytes;
            range.start.max(start) - start..range.end.min(start + self.piece_bytes) - start
        };
        if first == last {
            return Ok(Cow::Borrowed(&self.piece(first, last)?[within(first)]));
        }
        let mut bytes = Vec::with_capacity(range.len());
        for at in first..=last {
            bytes.extend_from_slice(&self.piece(at, last)?[within(at)]);
        }
        Ok(Cow::Owned(bytes))
    }
}

impl View<'_> {
    /// Returns the `count` values of some neighbouring keys with one read, or none. The first and all have about these sizes.
    pub(crate) fn read_joined(
        &self,
        family: Family,
        keys: Range<Vec<u8>>,
        count: usize,
        (first_bytes, bytes): (usize, usize),
    ) -> Vec<Vec<u8>> {
        // RocksDB reads this much after the first value, and does not count the read.
        let (further, mut found) = (bytes - first_bytes + count * KEY_BYTES_MAX, Vec::new());
        Reads { count: 1, bytes: (first_bytes + further) as u64 }.note();
        let add = &mut |value: &[u8]| {
            found.push(value.to_vec());
            // RocksDB would read on to find the end of the keys.
            if found.len() < count { Ok(()) } else { Err(ReadError::Unknown) }
        };
        // Single reads show the cause of an error.
        let _ = cores::reading(|| self.read_values(family, keys, further, add));
        if found.len() == count { found } else { Vec::new() }
    }
}

impl Piece<'_> {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Pinned(bytes) => bytes,
            Self::Copied(bytes) => bytes,
        }
    }
}

impl Storage for StoredPart<'_> {
    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, Unreadable> {
        self.read_pieces(range).map_err(|error| {
            self.error.replace(Some(error));
            Unreadable
        })
    }

    fn expect_most(&self) {
        // Large blocks are read on demand, because a few lines need only some of their columns.
        if self.len <= JOINED_BYTES_MAX {
            (0..self.pieces.len()).for_each(|at| _ = self.read_ahead(at, self.pieces.len() - 1));
        }
    }

    fn offer_directory(&self, parts: [&[u8]; 2]) {
        self.directory.into_iter().for_each(|field| self.view.catalog().keep_directory(field, parts));
    }

    fn kept_directory(&self) -> Option<&[u8]> {
        Some(self.directory?.get()?)
    }

    fn note_column(&self, path: &[&[u8]]) {
        let name = path.join(&b'.');
        self.columns.borrow_mut().insert(String::from_utf8_lossy(&name[..name.len().min(NAME_BYTES_MAX)]).into_owned());
    }
}

/// Maximum length of the name of a column in the details of a scan. Longer names are cut.
const NAME_BYTES_MAX: usize = 128;
/// Maximum size of one joined read. Disks in clouds count a larger read as several.
pub(crate) const JOINED_BYTES_MAX: usize = 256 << 10;
/// Maximum size of what a file has between two values.
const KEY_BYTES_MAX: usize = 160;
