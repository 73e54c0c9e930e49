//! Reads the pages of an extent's index (see [`logmesh_blocks::Index`]) that a scan asks for.
//!
//! The index begins the part with the filters, and a section of the header has its size. It is optional: if it is missing
//! or damaged, a query reads the blocks.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::ops::Range;
use std::sync::Arc;

use logmesh_blocks::{ID_SET, Index, Indexed, Storage};

use crate::catalog::{Kept, Listed};
use crate::db::View;
use crate::header::IndexSize;
use crate::pieces::StoredPart;

/// Reads the index of an extent, from memory if possible.
pub(crate) struct IndexReader<'a> {
    view: &'a View<'a>,
    listed: &'a Listed,
    head: OnceCell<Option<Arc<Index>>>,
    part: OnceCell<StoredPart<'a>>,
    has_label: &'a HasLabel<'a>,
}

/// Answers [`Indexed::has_label`].
type HasLabel<'a> = dyn Fn(usize, &str, Option<&str>) -> bool + 'a;

impl<'a> IndexReader<'a> {
    pub(crate) fn new(view: &'a View<'a>, listed: &'a Listed, has_label: &'a HasLabel<'a>) -> Self {
        Self { view, listed, head: OnceCell::new(), part: OnceCell::new(), has_label }
    }

    /// Returns the head, or `None` if the extent has no index or it cannot be read.
    pub(crate) fn head(&self) -> Option<Arc<Index>> {
        self.head.get_or_init(|| self.find_head()).clone()
    }

    fn find_head(&self) -> Option<Arc<Index>> {
        if let Some(head) = self.listed.index.head.get() {
            return Some(head.clone());
        }
        let header = &self.listed.filed.header;
        let bytes = self.stored(0..IndexSize::of(header)?.head_bytes)?;
        let head = Arc::new(Index::open(&bytes, header.blocks.len()).ok()?);
        self.view.catalog().keep_with_header(&self.listed.index.head, head.clone(), head.size_bytes());
        Some(head)
    }

    fn stored(&self, range: Range<usize>) -> Option<Cow<'_, [u8]>> {
        let filed = &self.listed.filed;
        self.part.get_or_init(|| StoredPart::new(self.view, filed, filed.header.blocks.len() + 1)).read(range).ok()
    }
}

impl Indexed for IndexReader<'_> {
    fn read(&self, set: usize, range: Range<usize>) -> Option<Cow<'_, [u8]>> {
        let (kept, catalog) = (&self.listed.index.sets[set], self.view.catalog());
        let Some(whole) = self.head.get_or_init(|| self.find_head()).as_ref().map(|head| head.set_range(set)) else {
            return self.stored(range);
        };
        let (kind, is_foreign) = (if set == ID_SET { Kept::Ids } else { Kept::Other }, self.view.foreign().is_some());
        // An id needs one page of a large set. A text needs many pages of a small set, and each request to an object is slow.
        let is_worth_keeping = || self.listed.index.head.get().is_some() && catalog.would_keep(kind, whole.len());
        if kept.get().is_none() && if is_foreign { set != ID_SET } else { is_worth_keeping() } {
            catalog.keep(kind, kept, &self.stored(whole.clone())?);
        }
        match kept.get() {
            Some(bytes) => bytes.get(range.start - whole.start..range.end - whole.start).map(Cow::Borrowed),
            None => self.stored(range),
        }
    }

    fn has_label(&self, block: usize, name: &str, value: Option<&str>) -> bool {
        (self.has_label)(block, name, value)
    }
}
