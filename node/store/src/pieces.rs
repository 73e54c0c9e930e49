//! Reads the parts of an extent. They are cut into pieces with a key each, so that a reader can fetch a few columns of a
//! block without the rest.

use std::borrow::Cow;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::OnceLock;

use logmesh_blocks::{Storage, Unreadable};
use rocksdb::DBPinnableSlice;

use crate::catalog::Listed;
use crate::db::View;
use crate::error::ReadError;
use crate::extent::Filed;
use crate::foreign::ForeignPart;
use crate::keys::Place;
use crate::layout::Layout;

/// A part of an extent in the database or in an object. Reads each piece at most once.
pub(crate) struct StoredPart<'a> {
    view: &'a View<'a>,
    place: Place,
    /// The number of the first piece.
    first: usize,
    len: usize,
    piece_bytes: usize,
    pieces: Vec<OnceCell<DBPinnableSlice<'a>>>,
    /// Takes the place of the pieces if the extent is in an object.
    foreign: Option<ForeignPart<'a>>,
    /// Why the last read failed.
    error: RefCell<Option<ReadError>>,
    /// The fields whose columns were read.
    columns: RefCell<BTreeSet<String>>,
    /// The place in the catalog for the directory of a block.
    directory: Option<&'a OnceLock<Box<[u8]>>>,
}

impl<'a> StoredPart<'a> {
    /// Returns the part with the index `part`.
    pub(crate) fn new(view: &'a View<'a>, filed: &'a Filed, part: usize) -> Self {
        let len = filed.header.part(part).stored_bytes as usize;
        let foreign = view.foreign().map(|foreign| ForeignPart::new(foreign, &filed.header, part));
        Self { foreign, ..Self::at(view, filed.place, filed.header.layout(), (part, len)) }
    }

    /// Returns a part of `len` bytes in the database, without the header of its extent.
    pub(crate) fn at(view: &'a View<'a>, place: Place, layout: Layout, (part, len): (usize, usize)) -> Self {
        let Layout { piece_bytes, pieces_max, .. } = layout;
        let pieces = std::iter::repeat_with(OnceCell::new).take(len.div_ceil(piece_bytes)).collect();
        Self {
            view,
            place,
            first: part * pieces_max,
            len,
            piece_bytes,
            pieces,
            foreign: None,
            error: RefCell::new(None),
            columns: RefCell::default(),
            directory: None,
        }
    }

    /// Returns the block with the index `at`, whose directory the catalog may keep.
    pub(crate) fn block(view: &'a View<'a>, listed: &'a Listed, at: usize) -> Self {
        Self { directory: listed.block_directories.get(at), ..Self::new(view, &listed.filed, at + 1) }
    }

    /// Returns all bytes of the part.
    pub(crate) fn whole(&self) -> Result<Vec<u8>, ReadError> {
        Ok(self.read_pieces(0..self.len)?.into_owned())
    }

    /// Returns the size of the part, how many of its bytes were read, and the fields whose columns were read.
    pub(crate) fn into_usage(self) -> (usize, usize, BTreeSet<String>) {
        let of_pieces = || self.pieces.iter().filter_map(OnceCell::get).map(|piece| piece.len()).sum();
        (self.len, self.foreign.as_ref().map_or_else(of_pieces, ForeignPart::bytes_read), self.columns.take())
    }

    /// Returns why the last read failed.
    pub(crate) fn take_error(&self) -> Option<ReadError> {
        self.error.take()
    }

    fn piece(&self, at: usize) -> Result<&[u8], ReadError> {
        if let Some(piece) = self.pieces[at].get() {
            return Ok(piece);
        }
        let place = &self.place;
        let key = place.key(self.first + at);
        let stored = self.view.value(place.family(), &key)?.ok_or(ReadError::Damaged)?;
        let expected = (self.len - at * self.piece_bytes).min(self.piece_bytes);
        if stored.len() != expected {
            return Err(ReadError::Damaged);
        }
        Ok(self.pieces[at].get_or_init(|| stored))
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
            return Ok(Cow::Borrowed(&self.piece(first)?[within(first)]));
        }
        let mut bytes = Vec::with_capacity(range.len());
        for at in first..=last {
            bytes.extend_from_slice(&self.piece(at)?[within(at)]);
        }
        Ok(Cow::Owned(bytes))
    }
}

impl Storage for StoredPart<'_> {
    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, Unreadable> {
        self.read_pieces(range).map_err(|error| {
            self.error.replace(Some(error));
            Unreadable
        })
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
