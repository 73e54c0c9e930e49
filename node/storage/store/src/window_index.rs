//! The window index: says which extents of a [period](crate::period) have a stream, and how many entries, so that a query need
//! not read their headers. This module has its format, and reads it.
//!
//! It is derived, and covers only sealed segments with a summary. [`Db::outdate_indexes`](crate::db::Db::outdate_indexes)
//! marks or deletes it in the write that changes one of them. A reader that cannot use it must read the headers instead.

use std::any::Any;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use logmesh_base::codec;
use logmesh_base::moved::{MOVED_LABELS, covers};
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::selection::{Known, Required};
use logmesh_base::time::TimeRange;
use logmesh_base::varint::{put_bytes, take_bytes};
use rocksdb::DBPinnableSlice;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use crate::catalog::Times;
use crate::columns::{Column, Decoder, take_u32};
use crate::counts::Part;
use crate::db::View;
use crate::error::ReadError;
use crate::header::take_array;
use crate::id_stripes::Stripes;
use crate::index::DetachedCounts;
use crate::keys::{Family, IndexPage, cover_key, index_key};
use crate::known_indexes::IndexPart;
use crate::label_index::{hash_of, hashes_for};
use crate::partial::Sliced;
use crate::period::Period;
use crate::pieces::JOINED_BYTES_MAX;
use crate::reads::Latency;
use crate::stale::{encode_stale, split_stale};
use crate::tally::{slot_of, times_of};
use crate::ticks::Ticks;

/// The index of one period, for one tenant.
pub(crate) struct WindowIndex<'a> {
    view: &'a View<'a>,
    pub(crate) period: Period,
    pub(crate) cover: Arc<Cover>,
    pub(crate) own: Arc<CoveredTenant>,
    /// The number of the tenant, which is beyond all if it has no streams.
    tenant: u32,
    /// The number in the keys of the postings and lists: that of the tenant, with or without [`ROLLUPS`].
    owner: u32,
    /// The number of the tenant's streams. Without streams, it has no pages.
    pub(crate) stream_count: u32,
}

/// The data that an index describes.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Cover {
    /// Sorted.
    pub(crate) segments: Vec<SegmentId>,
    /// All extents of these segments, in order.
    pub(crate) extents: Vec<Covered>,
    /// The segments that have changed since. They still have all their records, but may have more, and other extents.
    #[serde(skip)]
    pub(crate) stale: BTreeSet<SegmentId>,
    /// The stored tenants.
    #[serde(skip)]
    tenants: Vec<u8>,
    /// The Bloom filter of all labels.
    #[serde(skip)]
    filter: Vec<u8>,
}

/// A tenant of a [`Cover`].
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct CoveredTenant {
    pub(crate) stream_count: u32,
    /// A rollup is the sum of the streams that differ only in omitted labels.
    pub(crate) rollup_count: u32,
    /// `None` if the streams have too many names.
    pub(crate) labels: Option<Vec<CoveredLabel>>,
    /// The union of [`Stream::shared`].
    pub(crate) shared: Ticks,
    /// The [marks](logmesh_blocks::add_marks) of its blocks.
    pub(crate) marks: Vec<u32>,
}

/// A name of the labels of a tenant.
#[derive(Serialize, Deserialize)]
pub(crate) struct CoveredLabel {
    pub(crate) name: String,
    /// Whether all streams have it, with a value of a single line.
    pub(crate) is_common: bool,
    /// Whether the rollups lack it.
    pub(crate) is_omitted: bool,
}

/// An extent of a [`Cover`].
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Covered {
    /// The index in [`Cover::segments`].
    pub(crate) segment: u32,
    pub(crate) from: u32,
    pub(crate) to: u32,
    pub(crate) first: i64,
    pub(crate) last: i64,
}

/// The bins in which the entries of a tenant are counted.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Bins {
    /// Sorted.
    pub(crate) bins: Vec<Bin>,
    /// As in a [`Tally`](crate::tally::Tally).
    pub(crate) levels: Vec<Vec<u8>>,
    pub(crate) other_names: Vec<u8>,
    /// The indexes of the extents with entries of the tenant, each with the number of their blocks.
    pub(crate) blocks: Vec<(u32, u32)>,
    pub(crate) mean_line_bytes: u64,
}

/// The entries of an extent with one level in one slot of time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Bin {
    /// The index in [`Cover::extents`].
    pub(crate) extent: u32,
    /// Counted from the first slot of the extent's window.
    pub(crate) slot: u8,
    /// The index in [`Bins::levels`]. `None` for entries that could not be counted, whose slot is unknown, too.
    pub(crate) level: Option<u8>,
}

/// Describes the sum of the [counts](crate::counts) of several extents.
#[derive(Serialize, Deserialize)]
pub(crate) struct Merged {
    /// The column that it has: the words or the values.
    pub(crate) part: Part,
    pub(crate) slot_nanos: i64,
    /// The indexes in [`Cover::extents`], and the number of their blocks.
    pub(crate) extents: Vec<usize>,
    pub(crate) blocks: u64,
    /// The names of the labels that its rollups lack.
    pub(crate) omitted: Vec<String>,
}

/// The names of a tenant's labels, with the times of their streams. A name also has its values, unless they are many.
pub(crate) type Names = BTreeMap<String, (Ticks, Option<BTreeMap<String, Ticks>>)>;

/// A stream of an index.
#[derive(Clone, Copy)]
pub(crate) struct Stream<'a> {
    /// The canonical bytes.
    pub(crate) labels: &'a [u8],
    /// The times at which it may have entries.
    pub(crate) active: Ticks,
    /// The times at which several blocks may have the same entry of it.
    pub(crate) shared: Ticks,
}

impl View<'_> {
    /// Returns whether a period may have an index. Takes no read.
    pub(crate) fn may_have_index(&self, period: Period) -> bool {
        self.foreign().is_none() && self.db.unindexed.lock().present.contains(&period)
    }

    /// Divides segments, which are in the order of their windows or its reverse, by the index that may have them.
    pub(crate) fn by_period<'s>(&self, segments: &'s [SegmentId]) -> impl Iterator<Item = (Period, &'s [SegmentId])> {
        Period::divide(segments, Period::day).flat_map(|(day, same)| {
            Period::divide(same, if self.may_have_index(day) { Period::day } else { Period::hour })
        })
    }

    /// Returns the segments for which the index of a period was built, in order.
    pub(crate) fn index_sources(&self, period: Period) -> Result<Vec<SegmentId>, ReadError> {
        let value = self.value(Family::Extents, &index_key(period, IndexPage::Sources))?;
        let ids = value.as_deref().and_then(|value| value.strip_suffix(&[VERSION])).unwrap_or_default();
        Ok(ids.as_chunks().0.iter().map(SegmentId::from_bytes).collect())
    }

    /// Returns the index of a period, if it has a readable one.
    pub(crate) fn window_index(&self, period: Period, tenant: &str) -> Option<WindowIndex<'_>> {
        self.may_have_index(period).then_some(())?;
        let cover = self.index_part(period, IndexPart::Cover, || {
            let value = self.value(Family::Settings, &cover_key(period)).ok()??;
            Cover::decode(&value).map(|cover| (cover, value.len()))
        })?;
        let found = self.index_part(period, IndexPart::Tenant(tenant.to_owned()), || cover.tenant(tenant))?;
        let (at, own) = (found.0, found.1.clone());
        Some(WindowIndex { view: self, period, cover, tenant: at, owner: at, stream_count: own.stream_count, own })
    }

    fn index_part<T: Any + Send + Sync>(
        &self,
        period: Period,
        part: IndexPart,
        read: impl FnOnce() -> Option<(T, usize)>,
    ) -> Option<Arc<T>> {
        self.db.known_indexes.find_or_read(self.moment(), (period, part), read)
    }
}

impl WindowIndex<'_> {
    /// Calls `read` while the rollups take the place of the streams, if they have all labels that are needed.
    pub(crate) fn with_rollups<T>(
        &mut self,
        is_needed: impl Fn(&str) -> bool,
        read: impl FnOnce(&Self) -> T,
    ) -> Option<T> {
        let lacks_any = self.own.labels.as_ref()?.iter().any(|label| label.is_omitted && is_needed(&label.name));
        let count = Some(self.own.rollup_count).filter(|count| *count > 0 && !lacks_any)?;
        (self.owner, self.stream_count) = (self.tenant | ROLLUPS, count);
        let result = read(self);
        (self.owner, self.stream_count) = (self.tenant, self.own.stream_count);
        Some(result)
    }

    /// Returns the times at which several blocks may have the same entry of the tenant.
    pub(crate) fn shared(&self) -> Ticks {
        self.own.shared
    }

    /// Returns the numbers of all streams that have the `required` labels, and possibly of others, in ascending order.
    pub(crate) fn candidates(&self, required: &[Required]) -> Option<Vec<u32>> {
        let each = Vec::from_iter(required.iter().filter_map(|label| self.possible_hashes(label)));
        let mut found = (self.stream_count == 0 || each.iter().any(Vec::is_empty)).then(Vec::new);
        for hashes in each {
            if found.as_ref().is_some_and(|found| found.len() <= 1) {
                break;
            }
            let mut streams = self.with_any(hashes)?;
            if streams.len() < self.stream_count as usize {
                streams.retain(|stream| found.as_ref().is_none_or(|found| found.binary_search(stream).is_ok()));
                found = Some(streams);
            }
        }
        Some(found.unwrap_or_else(|| (0..self.stream_count).collect()))
    }

    /// Whether the cover shows that no stream has all `required` labels.
    pub(crate) fn lacks(&self, required: &[Required]) -> bool {
        self.stream_count == 0 || required.iter().filter_map(|it| self.possible_hashes(it)).any(|it| it.is_empty())
    }

    /// Returns the results of [`hashes_for`] that pass the filter of the cover, and the hashes of the marks that say that the
    /// label has moved.
    fn possible_hashes(&self, label: &Required) -> Option<Vec<u32>> {
        let (filter, mut hashes) = (&self.cover.filter, hashes_for(label)?);
        hashes
            .retain(|hash| label.is_prefix || filter_bits(*hash, filter.len()).all(|(at, bit)| filter[at] & bit != 0));
        if self.own.known(MOVED_LABELS) != Known::Value("") {
            let marks = self.names()?.remove(MOVED_LABELS).map_or(Some(BTreeMap::new()), |(_, marks)| marks)?;
            let marks = marks.keys().filter(|mark| covers(mark, &label.name));
            hashes.extend(marks.map(|mark| hash_of(MOVED_LABELS.as_bytes(), mark.as_bytes())));
        }
        Some(hashes)
    }

    fn with_any(&self, mut hashes: Vec<u32>) -> Option<Vec<u32>> {
        let (pages, mut streams) = (postings_pages(self.stream_count), Vec::new());
        hashes.sort_unstable_by_key(|hash| hash % pages);
        for same in hashes.chunk_by(|one, other| one % pages == other % pages) {
            let page = self.page(IndexPage::Postings(self.owner, same[0] % pages))?;
            let input = &mut &page[..];
            while !input.is_empty() {
                let (is_wanted, mut stream) = (same.contains(&u32::from_le_bytes(*take_array(input).ok()?)), 0_u32);
                let mut gaps = take_bytes(input).ok()?;
                if is_wanted && self.are_all(gaps) {
                    return Some((0..self.stream_count).collect());
                }
                while is_wanted && !gaps.is_empty() {
                    stream = stream.checked_add(take_u32(&mut gaps).ok()?)?;
                    streams.push(stream);
                }
            }
        }
        streams.sort_unstable();
        streams.dedup();
        Some(streams)
    }

    /// Whether these gaps of a posting list lead to each stream, as those of a label such as `cluster` do.
    fn are_all(&self, gaps: &[u8]) -> bool {
        let are_ones = |rest: &[u8]| rest.iter().fold(true, |all, gap| all & (*gap == 1));
        gaps.len() == self.stream_count as usize && gaps.strip_prefix(&[0]).is_some_and(are_ones)
    }

    /// Visits the streams with these ascending numbers.
    pub(crate) fn streams(&self, numbers: &[u32], mut visit: impl FnMut(u32, Stream<'_>) -> Option<()>) -> Option<()> {
        self.items(
            |page| IndexPage::Streams(self.owner, page),
            numbers,
            |at, item| visit(numbers[at], Stream::of(item)?),
        )
    }

    /// Visits the counts of the streams with these ascending numbers. `visit` gets the place of a stream in `numbers`, and its
    /// indexes of bins with their counts. `unwanted` are the last bins, so it must end at the number of all.
    pub(crate) fn counts(
        &self,
        numbers: &[u32],
        unwanted: Range<usize>,
        mut visit: impl FnMut(usize, &[(u32, u32)]) -> Option<()>,
    ) -> Option<()> {
        let mut counts = Vec::new();
        self.items(
            |page| IndexPage::Counts(self.owner, page),
            numbers,
            |at, item| take_counts(item, &unwanted, &mut counts).and_then(|()| visit(at, &counts)),
        )
    }

    /// Returns for each of these ascending streams the size of the lines in each of its counts, as varints.
    pub(crate) fn sizes(&self, numbers: &[u32]) -> Option<Vec<Vec<u8>>> {
        let mut sizes = Vec::new();
        let add = |_, item: &[u8]| {
            sizes.push(item.to_vec());
            Some(())
        };
        self.items(|page| IndexPage::Sizes(self.owner, page), numbers, add).map(|()| sizes)
    }

    /// Visits some items of a list that is cut into pages of [`PAGE_ITEMS`].
    pub(crate) fn items(
        &self,
        page_of: impl Fn(u32) -> IndexPage,
        numbers: &[u32],
        mut visit: impl FnMut(usize, &[u8]) -> Option<()>,
    ) -> Option<()> {
        let (mut at, mut ahead) = (0, Ahead::default());
        let chunks = Vec::from_iter(numbers.chunk_by(|one, other| one / PAGE_ITEMS == other / PAGE_ITEMS));
        for (nth, numbers) in chunks.iter().enumerate() {
            let pages = chunks[nth..].iter().map(|numbers| numbers[0] / PAGE_ITEMS);
            let number = numbers[0] / PAGE_ITEMS;
            let neighbours = pages.zip(number..).take_while(|(page, next)| page == next);
            let page = self.page_from(page_of(number), || {
                self.expanded_with_neighbours(&page_of, number..number + neighbours.count() as u32, &mut ahead)
            })?;
            let input = &mut &page[..];
            let items = Vec::from_iter(std::iter::from_fn(|| take_bytes(input).ok()));
            for number in *numbers {
                visit(at, items.get((number % PAGE_ITEMS) as usize)?)?;
                at += 1;
            }
        }
        Some(())
    }

    pub(crate) fn bins(&self) -> Option<Arc<Bins>> {
        let page = IndexPage::Bins(self.tenant);
        self.view.index_part(self.period, IndexPart::Page(page), || {
            let (raw, bins) = self.expanded(page).and_then(|raw| Some((raw.len(), decode::<Bins>(&raw)?)))?;
            let bytes = raw + size_of_val(&bins.bins[..]);
            Some((bins, bytes))
        })
    }

    /// Returns the extents that have slices, by their indexes in the cover.
    pub(crate) fn sliced(&self) -> Vec<(usize, Sliced)> {
        self.decoded(IndexPage::Slices(self.tenant)).unwrap_or_default()
    }

    /// Returns the extents in which the tenant has counts, each with their place, and the merged counts.
    pub(crate) fn counted(&self) -> (Vec<(usize, DetachedCounts)>, Vec<Merged>) {
        (self.stream_count > 0).then(|| self.decoded(IndexPage::Counted(self.tenant))).flatten().unwrap_or_default()
    }

    /// Returns the merged counts with this index.
    pub(crate) fn merged(&self, at: usize) -> Option<DBPinnableSlice<'_>> {
        self.stored(IndexPage::Merged(self.tenant, at as u32))
    }

    /// Returns how the ids of all extents are divided, if the index has them.
    pub(crate) fn stripes(&self) -> Option<Stripes> {
        codec::decode(VERSION, &self.stored(IndexPage::Stripes)?).ok()
    }

    pub(crate) fn stripe(&self, number: u32) -> Option<Bytes> {
        Some(Bytes::copy_from_slice(&self.stored(IndexPage::Ids(number))?))
    }

    pub(crate) fn names(&self) -> Option<Names> {
        if self.stream_count == 0 { Some(Names::new()) } else { self.decoded(IndexPage::Names(self.tenant)) }
    }

    /// Returns the ticks that overlap with `range`.
    pub(crate) fn within(&self, range: &TimeRange) -> Ticks {
        self.period.ticks(Times { first: range.start.as_nanos(), last: range.end.as_nanos().saturating_sub(1) })
    }

    /// Returns times between which all entries of a bin are.
    pub(crate) fn times_of(&self, bin: &Bin) -> Times {
        let extent = &self.cover.extents[bin.extent as usize];
        let (all, start) = (extent.times(), self.cover.segments[extent.segment as usize].window.start());
        let (first, last) = times_of(slot_of(start.as_nanos()) + i64::from(bin.slot)).into_inner();
        bin.level.map_or(all, |_| Times { first: first.max(all.first), last: last.min(all.last) })
    }

    fn decoded<T: DeserializeOwned>(&self, page: IndexPage) -> Option<T> {
        decode(&self.page(page)?)
    }

    fn stored(&self, page: IndexPage) -> Option<DBPinnableSlice<'_>> {
        self.view.value(Family::Extents, &index_key(self.period, page)).ok()?
    }

    fn page(&self, page: IndexPage) -> Option<Arc<Vec<u8>>> {
        self.page_from(page, || self.expanded(page))
    }

    fn page_from(&self, page: IndexPage, expanded: impl FnOnce() -> Option<Vec<u8>>) -> Option<Arc<Vec<u8>>> {
        let read = || expanded().map(|raw| (raw.len(), raw)).map(|(bytes, raw)| (raw, bytes));
        self.view.index_part(self.period, IndexPart::Page(page), read)
    }

    fn expanded(&self, page: IndexPage) -> Option<Vec<u8>> {
        expand(&self.stored(page)?)
    }

    /// Returns the first of these pages of a list. From a slow disk, one read also fetches some of the others.
    fn expanded_with_neighbours(
        &self,
        page_of: impl Fn(u32) -> IndexPage,
        pages: Range<u32>,
        ahead: &mut Ahead,
    ) -> Option<Vec<u8>> {
        let count = pages.len().min(JOINED_BYTES_MAX.checked_div(ahead.page_bytes).unwrap_or(1));
        if count > 1 && !ahead.stored.contains_key(&pages.start) && self.view.delays.latency() != Latency::Memory {
            let [start, end] = [0, count as u32].map(|at| index_key(self.period, page_of(pages.start + at)));
            let sizes = (ahead.page_bytes, count * ahead.page_bytes);
            ahead.stored =
                pages.clone().zip(self.view.read_joined(Family::Extents, start..end, count, sizes)).collect();
        }
        let mut expand_next = |stored: &[u8]| {
            ahead.page_bytes = ahead.page_bytes.max(stored.len());
            expand(stored)
        };
        match ahead.stored.remove(&pages.start) {
            Some(stored) => expand_next(&stored),
            None => expand_next(&self.stored(page_of(pages.start))?),
        }
    }
}

/// The pages of a list that were read before they are needed.
#[derive(Default)]
struct Ahead {
    stored: BTreeMap<u32, Vec<u8>>,
    /// The largest stored size of a page so far.
    page_bytes: usize,
}

impl Cover {
    /// Returns the stored form. It ends with a Bloom filter of these hashes of labels, so that a period without a label
    /// costs no further read.
    pub(crate) fn encode(&self, tenants: &[(String, CoveredTenant)], labels: &[u32]) -> Vec<u8> {
        let (mut out, mut filter) = (encode_stale(&self.stale), vec![0; (labels.len() + 1).min(FILTER_BYTES_MAX)]);
        for hash in labels {
            filter_bits(*hash, filter.len()).for_each(|(byte, bit)| filter[byte] |= bit);
        }
        put_bytes(&mut out, &codec::encode(VERSION, self));
        let mut list = Vec::new();
        for (name, tenant) in tenants {
            put_bytes(&mut list, name.as_bytes());
            put_bytes(&mut list, &codec::encode(VERSION, tenant));
        }
        put_bytes(&mut out, &list);
        [out, filter].concat()
    }

    fn decode(stored: &[u8]) -> Option<Self> {
        let (stale, mut rest) = split_stale(stored)?;
        let (cover, tenants) = (decode(take_bytes(&mut rest).ok()?)?, take_bytes(&mut rest).ok()?.to_vec());
        Some(Self { stale, tenants, filter: rest.to_vec(), ..cover })
    }

    /// Returns a tenant with its number, and its size in memory.
    fn tenant(&self, tenant: &str) -> Option<((u32, Arc<CoveredTenant>), usize)> {
        let (mut rest, mut at) = (&self.tenants[..], 0);
        while !rest.is_empty() {
            let (name, stored) = (take_bytes(&mut rest).ok()?, take_bytes(&mut rest).ok()?);
            if name == tenant.as_bytes() {
                let own: CoveredTenant = decode(stored)?;
                let bytes = stored.len() + own.labels.as_deref().map_or(0, size_of_val);
                return Some(((at, Arc::new(own)), tenant.len() + bytes));
            }
            at += 1;
        }
        Some(((at, Arc::default()), tenant.len()))
    }

    /// Whether the index describes a segment as it is now.
    pub(crate) fn has(&self, segment: &SegmentId) -> bool {
        self.segments.binary_search(segment).is_ok() && !self.stale.contains(segment)
    }

    pub(crate) fn id(&self, extent: &Covered) -> ExtentId {
        ExtentId { segment: self.segments[extent.segment as usize], from: extent.from, to: extent.to }
    }
}

impl CoveredTenant {
    /// Returns the knowledge about a label in all its streams.
    pub(crate) fn known(&self, name: &str) -> Known<'static> {
        match self.label(name) {
            Some(label) if label.is_common => Known::Present,
            None if self.labels.is_some() => Known::Value(""),
            Some(_) | None => Known::Nothing,
        }
    }

    pub(crate) fn label(&self, name: &str) -> Option<&CoveredLabel> {
        self.labels.iter().flatten().find(|label| label.name == name)
    }
}

impl Covered {
    pub(crate) fn times(&self) -> Times {
        Times { first: self.first, last: self.last }
    }
}

impl<'a> Stream<'a> {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &[&self.active.to_le_bytes(), &self.shared.to_le_bytes(), self.labels].concat());
    }

    fn of(mut item: &'a [u8]) -> Option<Self> {
        let mut take = || take_array(&mut item).ok().map(|bytes| Ticks::from_le_bytes(*bytes));
        Some(Self { active: take()?, shared: take()?, labels: item })
    }
}

fn expand(mut stored: &[u8]) -> Option<Vec<u8>> {
    DECODER.with_borrow_mut(|decoder| {
        *decoder = decoder.take().or_else(|| Decoder::new().ok());
        decoder.as_mut()?.expand(&Column::take(&mut stored).ok()?, PAGE_BYTES_MAX).ok()
    })
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    codec::decode_large(VERSION, bytes).ok()
}

/// Replaces `counts` with the indexes of bins and their counts, from an item of [`IndexPage::Counts`]. Stops at the first of the
/// `unwanted` bins. Fails at one beyond them.
pub(crate) fn take_counts(mut item: &[u8], unwanted: &Range<usize>, counts: &mut Vec<(u32, u32)>) -> Option<()> {
    counts.clear();
    let mut bin = 0_u32;
    while !item.is_empty() {
        let (gap, count);
        (gap, count, item) = match item {
            [gap @ ..0x80, count @ ..0x80, rest @ ..] => (u32::from(*gap), u32::from(*count), rest),
            mut rest => (take_u32(&mut rest).ok()?, take_u32(&mut rest).ok()?, rest),
        };
        bin = bin.checked_add(gap)?;
        if bin as usize >= unwanted.start {
            return unwanted.contains(&(bin as usize)).then_some(());
        }
        counts.push((bin, count));
    }
    Some(())
}

/// Returns the bits of a label in a filter of `len` bytes. With a byte for each label, 2 % of the others pass.
fn filter_bits(hash: u32, len: usize) -> impl Iterator<Item = (usize, u8)> {
    let hashes = (0..5).map(move |seed| XxHash3_64::oneshot_with_seed(seed, &hash.to_le_bytes()));
    hashes.filter_map(move |hash| Some(((hash >> 3).checked_rem(len as u64)? as usize, 1 << (hash & 7))))
}

/// Returns the number of pages over which the postings of this many streams are spread.
pub(crate) fn postings_pages(stream_count: u32) -> u32 {
    stream_count / (2 * PAGE_ITEMS) + 1
}

thread_local! {
    /// Creating one takes longer than decompressing a page.
    static DECODER: RefCell<Option<Decoder>> = const { RefCell::new(None) };
}

/// Added to the number of a tenant in the keys of its rollups.
pub(crate) const ROLLUPS: u32 = 1 << 31;
/// Readers ignore an index of another version, and the store builds it again.
pub(crate) const VERSION: u8 = 7;
/// Maximum size of the filter of labels. Those of a month should fit into the cache of RocksDB.
const FILTER_BYTES_MAX: usize = 12 << 10;
/// Number of extents from which a stripe of ids is read faster than a page of each.
pub(crate) const STRIPED_EXTENTS_MIN: usize = 8;
/// Number of streams or extents in a page.
pub(crate) const PAGE_ITEMS: u32 = 64;
/// Maximum size of a decompressed page.
const PAGE_BYTES_MAX: usize = 64 << 20;
