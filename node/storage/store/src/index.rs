//! Reads the pages of an extent's index (see [`logmesh_blocks::Index`]) that a scan asks for.
//!
//! The index begins the part with the filters, and a section of the header has its size. It is optional: if it is missing
//! or damaged, a query reads the blocks.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::ops::Range;
use std::sync::Arc;

use logmesh_base::segment::ExtentId;
use logmesh_base::varint::{put_bytes, put_u64, take_bytes};
use logmesh_blocks::{ID_SET, Index, Indexed, Storage};
use serde::{Deserialize, Serialize};

use crate::catalog::{Kept, Listed};
use crate::columns::{take_count, take_u32};
use crate::counts::CountsPlace;
use crate::db::View;
use crate::extent::{Filed, HEADER_AT, place_bytes, place_of};
use crate::header::IndexSize;
use crate::id_stripes::StripeReader;
use crate::layout::Layout;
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
        let is_shared = !self.listed.filed.header.is_partial() && self.listed.index.head.get().is_some();
        let is_worth_keeping = || is_shared && catalog.would_keep(kind, whole.len());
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

/// The head of an extent's index and the place of its pages, with which a scan can do without the header.
pub(crate) struct DetachedIndex<'a> {
    pub(crate) head: Index,
    /// The blocks of the scan's tenant.
    pub(crate) blocks: Vec<usize>,
    pub(crate) part: StoredPart<'a>,
    /// The copies of its ids, and its place among their extents.
    pub(crate) stripes: Option<(&'a StripeReader<'a>, usize)>,
    has_label: &'a HasLabel<'a>,
}

impl<'a> DetachedIndex<'a> {
    /// Returns `None` if the extent has no readable index.
    pub(crate) fn encode(view: &View<'_>, filed: &Filed) -> Option<Vec<u8>> {
        let (header, mut out) = (&filed.header, Vec::new());
        let size = IndexSize::of(header)?;
        put_bytes(&mut out, &place_bytes(&filed.place));
        put_u64(&mut out, u64::from(header.filters?.stored_bytes));
        put_u64(&mut out, header.blocks.len() as u64);
        header.blocks.iter().for_each(|it| put_bytes(&mut out, header.tenants[it.tenant as usize].tenant.as_bytes()));
        out.extend_from_slice(&StoredPart::new(view, filed, header.blocks.len() + 1).read(0..size.head_bytes).ok()?);
        Some(out)
    }

    pub(crate) fn decode(
        view: &'a View<'a>,
        (id, tenant): (ExtentId, &str),
        mut bytes: &[u8],
        has_label: &'a HasLabel<'a>,
    ) -> Option<Self> {
        let input = &mut bytes;
        let place = place_of(id, take_bytes(input).ok()?)?;
        let (len, count) = (take_u32(input).ok()? as usize, take_count(input).ok()?);
        let blocks = (0..count).filter(|_| take_bytes(input).is_ok_and(|name| name == tenant.as_bytes())).collect();
        let part = StoredPart::at(view, place, Layout::Present, (count + 1, len));
        Some(Self { head: Index::open(input, count).ok()?, blocks, part, stripes: None, has_label })
    }
}

impl Indexed for DetachedIndex<'_> {
    fn read(&self, _set: usize, range: Range<usize>) -> Option<Cow<'_, [u8]>> {
        self.part.read(range).ok()
    }

    fn copied_ids(&self, key: u32, range: Range<usize>) -> Option<Vec<u8>> {
        self.stripes.and_then(|(stripes, at)| stripes.page((at, &self.head), key, range))
    }

    fn has_label(&self, block: usize, name: &str, value: Option<&str>) -> bool {
        (self.has_label)(block, name, value)
    }
}

/// The place of a tenant's [counts](crate::counts) in the database, with which a scan can do without the header.
#[derive(Serialize, Deserialize)]
pub(crate) struct DetachedCounts {
    extent: [u8; HEADER_AT],
    /// The index and the size of the part with the filters.
    filters: (usize, usize),
    pub(crate) place: CountsPlace,
}

impl DetachedCounts {
    /// Returns `None` if the tenant has no counts in this extent.
    pub(crate) fn of(Filed { place, header, .. }: &Filed, tenant: usize) -> Option<Self> {
        let filters = (header.blocks.len() + 1, header.filters?.stored_bytes as usize);
        Some(Self { extent: place_bytes(place), filters, place: CountsPlace::of(header, tenant)? })
    }

    pub(crate) fn filters<'a>(&self, view: &'a View<'a>, id: ExtentId) -> Option<StoredPart<'a>> {
        Some(StoredPart::at(view, place_of(id, &self.extent)?, Layout::Present, self.filters))
    }
}
