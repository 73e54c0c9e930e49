//! Builds a [window index](crate::window_index) from the headers of extents. Never writes.

mod merged;
mod repeats;
mod rollups;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::BuildHasher;

use foldhash::fast::RandomState;
use logmesh_base::codec;
use logmesh_base::record::{metadata_pairs, put_metadata};
use logmesh_base::segment::ExtentId;
use logmesh_base::varint::{put_bytes, put_u64, take_bytes};
use logmesh_blocks::{RowSet, add_marks};

use self::merged::Merging;
use self::rollups::Rollups;
use crate::catalog::Times;
use crate::columns::{Encoder, take_u32};
use crate::cores;
use crate::db::View;
use crate::extent::Filed;
use crate::index::{DetachedCounts, DetachedIndex};
use crate::keys::IndexPage;
use crate::label_index::{hash_of, prefix_hashes};
use crate::partial::Sliced;
use crate::period::Period;
use crate::pieces::StoredPart;
use crate::searchable;
use crate::sections::Tag;
use crate::sort_rows::{label_of, stream_order};
use crate::spans::Span;
use crate::summaries::RecoveredSegment;
use crate::tally::{Tally, slot_of};
use crate::ticks::Ticks;
use crate::window_index::{
    Bin, Bins, Cover, Covered, CoveredLabel, CoveredTenant, Names, PAGE_ITEMS, ROLLUPS, Stream, VERSION, postings_pages,
};

/// The stored form of an index.
#[derive(Default)]
pub(crate) struct Built {
    /// `None` if the period needs no index, or if it is a day that does not fit into one.
    pub(crate) cover: Option<Vec<u8>>,
    pub(crate) pages: Vec<(IndexPage, Vec<u8>)>,
}

/// Returns an index of as many of these segments as fit into its memory, or `None` if a header cannot be read.
pub(crate) fn build(view: &View<'_>, period: Period, mut segments: &[RecoveredSegment]) -> Option<Built> {
    if !has_many_streams(view, segments)? {
        return Some(Built::default());
    }
    let mut builder = loop {
        let (cover, heads, rows, tenants) = Default::default();
        let mut builder = Builder { view, period, cover, heads, rows, tenants };
        match builder.add_all(segments)? {
            whole if whole == segments.len() => break builder,
            _ if period.is_day => return Some(Built::default()),
            whole => segments = &segments[..whole],
        }
    };
    repeats::narrow(&mut builder);
    let mut pages = Pages { encoder: Encoder::new().ok()?, stored: Vec::new(), labels: Vec::new() };
    let (Builder { cover, heads, tenants, .. }, mut finished) = (builder, Vec::new());
    let mut merging = Merging::new(view, period, &cover)?;
    for (at, (name, tenant)) in (0..).zip(tenants) {
        let merged = merging.add(at, &tenant.counted, &mut pages);
        pages.add(IndexPage::Counted(at), &codec::encode(VERSION, &(&tenant.counted, merged)))?;
        finished.push((name, tenant.finish(at, &mut pages)?));
    }
    pages.add_list(IndexPage::Heads, &heads, |head, out| put_bytes(out, head))?;
    pages.labels.sort_unstable();
    pages.labels.dedup();
    Some(Built { cover: Some(cover.encode(&finished, &pages.labels)), pages: pages.stored })
}

fn has_many_streams(view: &View<'_>, segments: &[RecoveredSegment]) -> Option<bool> {
    let (mut tenants, hasher) = (BTreeMap::<String, BTreeSet<u64>>::new(), RandomState::default());
    for id in segments.iter().flat_map(extents_of) {
        for listed in view.extent(&id).ok()?.header.tenants {
            let streams = tenants.entry(listed.tenant).or_default();
            streams.extend(listed.streams.iter().map(|labels| hasher.hash_one(labels)));
            if streams.len() >= view.db.settings.index_streams_min {
                return Some(true);
            }
        }
    }
    Some(false)
}

fn extents_of(found: &RecoveredSegment) -> impl Iterator<Item = ExtentId> {
    found.extents.iter().map(|seqs| ExtentId { segment: found.segment, from: seqs.start, to: seqs.end })
}

struct Builder<'a> {
    view: &'a View<'a>,
    period: Period,
    cover: Cover,
    /// The [`DetachedIndex`] of each extent, or nothing.
    heads: Vec<Vec<u8>>,
    /// The number of rows of each extent.
    rows: Vec<u64>,
    tenants: BTreeMap<String, Tenant>,
}

#[derive(Default)]
struct Tenant {
    /// The index of each stream in `streams`, by its labels.
    numbers: HashMap<Vec<u8>, usize, RandomState>,
    streams: Vec<Growing>,
    bins: Bins,
    sliced: Vec<(usize, Sliced)>,
    counted: Vec<(usize, DetachedCounts)>,
    other_names: BTreeSet<String>,
    marks: Vec<u32>,
    rows: u64,
    lines_bytes: u64,
}

/// A stream of the extents so far.
#[derive(Default)]
struct Growing {
    active: Ticks,
    shared: Ticks,
    /// Contains all its spans.
    hull: Option<Span>,
    last_bin: usize,
    counts: Vec<u8>,
    sizes: Vec<u8>,
}

impl Builder<'_> {
    /// Adds segments until one exceeds the limits, or must be converted first. Returns the number of those before it.
    fn add_all(&mut self, segments: &[RecoveredSegment]) -> Option<usize> {
        let (mut bytes, mut rows) = (0, 0);
        for (at, found) in segments.iter().enumerate() {
            self.cover.segments.push(found.segment);
            for id in extents_of(found) {
                let filed = self.header(&id)?;
                let (blocks, window) = (&filed.header.blocks, found.segment.window);
                let own = window.start().as_nanos()..window.end().as_nanos();
                // The first and the last window also have the records beyond them.
                let is_within = blocks.iter().all(|block| own.contains(&block.first) && own.contains(&block.last));
                if !is_within || !filed.header.is_searchable() {
                    return Some(at);
                }
                let own_rows: u64 = blocks.iter().map(|block| block.row_count() as u64).sum();
                self.rows.push(own_rows);
                rows += own_rows;
                bytes += self.add_extent(&filed);
                cores::take_turns();
                if bytes > self.view.db.settings.index_bytes_max || rows > ROWS_MAX {
                    return Some(at);
                }
            }
        }
        Some(segments.len())
    }

    /// Returns `None` also if a segment has changed, because the purge of an erasure may wait for the end of the build.
    fn header(&self, id: &ExtentId) -> Option<Filed> {
        self.view.db.unindexed.lock().building.as_ref()?;
        self.view.extent(id).ok()
    }

    /// Returns the approximate memory that the extent has added.
    fn add_extent(&mut self, filed: &Filed) -> usize {
        let (header, extent) = (&filed.header, self.cover.extents.len() as u32);
        let (segment, ExtentId { from, to, .. }) = (self.cover.segments.len() as u32 - 1, header.id);
        let (period, window) = (self.period, header.id.segment.window);
        self.cover.extents.push(Covered { segment, from, to, first: header.first, last: header.last });
        let head = DetachedIndex::encode(self.view, filed).unwrap_or_default();
        let mut bytes = head.len() + size_of::<Covered>();
        let index = DetachedIndex::decode(self.view, (header.id, ""), &head, &|_, _, _| true).map(|it| it.head);
        self.heads.push(head);
        for (at, listed) in (0..).zip(&header.tenants) {
            let (tenant, mut cells) = (self.tenants.entry(listed.tenant.clone()).or_default(), Vec::new());
            let numbers = Vec::from_iter(listed.streams.iter().map(|labels| tenant.number(labels, &mut bytes)));
            let sliced = Sliced::of(filed, at, &numbers).inspect(|sliced| bytes += sliced.size_bytes());
            tenant.sliced.extend(sliced.map(|sliced| (extent as usize, sliced)));
            tenant.counted.extend(DetachedCounts::of(filed, at as usize).map(|counts| (extent as usize, counts)));
            let blocks = header.blocks.iter().enumerate().filter(|(_, block)| block.tenant == at);
            tenant.bins.blocks.push((extent, blocks.clone().count() as u32));
            for (place, block) in blocks {
                add_marks(&mut tenant.marks, index.as_ref(), place);
                let numbers = &numbers[block.streams()];
                let counted = tally_of(self.view, filed, place).and_then(|it| Some((tenant.add_metadata(&it.0)?, it)));
                for (stream, number) in numbers.iter().enumerate() {
                    let (growing, span) = (&mut tenant.streams[*number], block.span(stream));
                    growing.add_span(period, span);
                    if counted.is_none() {
                        growing.active |= period.ticks(Times { first: span.first, last: span.last });
                        cells.push((Bin { extent, slot: 0, level: None }, *number, (0, 0)));
                    }
                }
                tenant.rows += block.row_count() as u64;
                tenant.lines_bytes += u64::from(block.lines_bytes);
                let Some((levels, (tally, sizes))) = counted else { continue };
                let first_slot = (slot_of(block.first) - slot_of(window.start().as_nanos())) as u8;
                cells.extend(tally.cells.iter().zip(sizes).map(|(cell, size)| {
                    let (slot, level) = (first_slot.saturating_add(cell.slot), Some(levels[usize::from(cell.level)]));
                    (Bin { extent, slot, level }, numbers[usize::from(cell.stream)], (cell.count, size))
                }));
            }
            bytes += tenant.add_cells(cells, |slot| period.tick_of(window, u32::from(slot / 2)));
        }
        bytes
    }
}

/// Returns the tally of a block if it is exact, and the size of the lines in each cell.
fn tally_of(view: &View<'_>, filed: &Filed, at: usize) -> Option<(Tally, Vec<u32>)> {
    let entry = &filed.header.blocks[at];
    (entry.repeated.is_empty() || entry.has_identical_repeats).then_some(())?;
    let stored = entry.tally.clone().zip(entry.sections.get(Tag::TallySizes).map(<[u8]>::to_vec));
    let (tally, sizes) = stored.or_else(|| count_rows(view, filed, at))?;
    let input = &mut &sizes[..];
    let sizes = tally.cells.iter().map(|_| take_u32(input).ok()).collect::<Option<_>>()?;
    Some((tally, sizes))
}

/// Computes a tally from the times, lengths and metadata of a block.
fn count_rows(view: &View<'_>, filed: &Filed, at: usize) -> Option<(Tally, Vec<u8>)> {
    let (entry, mut end) = (&filed.header.blocks[at], 0_u32);
    let part = StoredPart::new(view, filed, at + 1);
    let block = searchable::open(&part, entry).ok()?;
    let (timestamps, metadata) = (block.timestamps().ok()?, block.metadata_of(&RowSet::All).ok()?);
    let ends = block.lengths(&RowSet::All).ok()?.into_iter().map(|len| end.checked_add(len).inspect(|it| end = *it));
    let rows = logmesh_blocks::Rows {
        text: &[],
        ends: &ends.collect::<Option<Vec<_>>>()?,
        timestamps: &timestamps,
        stream_starts: &[],
        metadata: &Vec::from_iter(metadata.distinct.iter().map(|metadata| &metadata[..])),
        metadata_at: &metadata.at,
    };
    Tally::of(&rows, entry.stream_ranges(), &entry.repeated, entry.first).map(|it| (it.tally, it.sizes))
}

impl Tenant {
    fn shared(&self) -> Ticks {
        self.streams.iter().fold(0, |all, stream| all | stream.shared)
    }

    /// Returns the index of a stream. Adds the memory of a new one to `bytes`.
    fn number(&mut self, labels: &[u8], bytes: &mut usize) -> usize {
        self.numbers.get(labels).copied().unwrap_or_else(|| {
            *bytes += 2 * (labels.len() + size_of::<Growing>());
            self.numbers.insert(labels.to_vec(), self.streams.len());
            self.streams.push(Growing::default());
            self.streams.len() - 1
        })
    }

    /// Returns the number of each level of a tally, unless the tenant has too many levels or other names.
    fn add_metadata(&mut self, tally: &Tally) -> Option<Vec<u8>> {
        for (name, _) in metadata_pairs(&tally.other_names) {
            (self.other_names.len() < NAMES_MAX).then(|| self.other_names.insert(name.to_string()))?;
        }
        let known = &mut self.bins.levels;
        let numbers = tally.levels.iter().map(|level| {
            let at = u8::try_from(known.iter().position(|known| known == level).unwrap_or(known.len())).ok()?;
            known.extend((usize::from(at) == known.len()).then(|| level.to_vec()));
            Some(at)
        });
        numbers.collect()
    }

    /// Adds the counts and sizes of one extent, each with its bin and its stream. Returns the memory that they have added.
    fn add_cells(&mut self, mut cells: Vec<(Bin, usize, (u32, u32))>, tick_of: impl Fn(u8) -> Ticks) -> usize {
        cells.sort_unstable_by_key(|(bin, ..)| *bin);
        let (bins, mut bytes) = (&mut self.bins.bins, 0);
        for (bin, stream, amounts) in cells {
            if bins.last() != Some(&bin) {
                bins.push(bin);
                bytes += size_of::<Bin>();
            }
            self.streams[stream].active |= bin.level.map_or(0, |_| tick_of(bin.slot));
            bytes += self.streams[stream].add_cell(bins.len() - 1, amounts);
        }
        bytes
    }

    /// Numbers the streams in the order of extents, so that those of a service share pages, and those of a block are a range.
    fn finish(mut self, tenant: u32, pages: &mut Pages) -> Option<CoveredTenant> {
        let mut streams = Vec::from_iter(self.numbers.iter().map(|(labels, at)| (&labels[..], &self.streams[*at])));
        streams.sort_by_cached_key(|(labels, _)| stream_order(labels));
        let mut ranks = vec![0; streams.len()];
        (0..).zip(&streams).for_each(|(rank, (labels, _))| ranks[self.numbers[*labels]] = rank);
        self.sliced.iter_mut().for_each(|(_, sliced)| sliced.renumber(&ranks));
        pages.add(IndexPage::Slices(tenant), &codec::encode(VERSION, &self.sliced))?;
        let names = pages.add_streams(tenant, &streams)?;
        let are_few = names.len() <= crate::rollups::NAMES_MAX;
        let Rollups { kept, sums } = are_few.then(|| Rollups::of(&streams, &names)).flatten().unwrap_or_default();
        let describe = |name: &String| {
            let is_common =
                streams.iter().all(|(labels, _)| label_of(labels, name).is_some_and(|it| !it.contains(&b'\n')));
            CoveredLabel { name: name.clone(), is_common, is_omitted: !kept.contains(name.as_str()) }
        };
        let labels = are_few.then(|| names.keys().map(describe).collect());
        pages.add_streams(tenant | ROLLUPS, &Vec::from_iter(sums.iter().map(|(labels, sum)| (&labels[..], sum))))?;
        self.other_names.iter().for_each(|name| put_metadata(&mut self.bins.other_names, name, ""));
        self.bins.mean_line_bytes = self.lines_bytes / self.rows.max(1);
        pages.add(IndexPage::Bins(tenant), &codec::encode(VERSION, &self.bins))?;
        pages.add(IndexPage::Names(tenant), &codec::encode(VERSION, &names))?;
        let (stream_count, rollup_count) = (streams.len() as u32, sums.len() as u32);
        Some(CoveredTenant { stream_count, rollup_count, labels, shared: self.shared(), marks: self.marks })
    }
}

/// Spreads the hashes of labels, each with the numbers of its streams, over `count` pages.
fn encode_postings(mut postings: Vec<(u32, &[u32])>, count: u32) -> Vec<Vec<u8>> {
    postings.sort_unstable_by_key(|(hash, _)| *hash);
    let mut pages = vec![Vec::new(); count as usize];
    for same in postings.chunk_by(|one, other| one.0 == other.0) {
        let (page, mut gaps, mut last) = (&mut pages[(same[0].0 % count) as usize], Vec::new(), 0);
        let mut streams = Vec::from_iter(same.iter().flat_map(|(_, streams)| *streams).copied());
        streams.sort_unstable();
        streams
            .into_iter()
            .for_each(|stream| put_u64(&mut gaps, u64::from(stream - std::mem::replace(&mut last, stream))));
        page.extend(same[0].0.to_le_bytes());
        put_bytes(page, &gaps);
    }
    pages
}

impl Growing {
    /// Adds the number and the size of its lines in a bin that is not before the last one. Returns the added memory.
    fn add_cell(&mut self, bin: usize, (count, size): (u32, u32)) -> usize {
        let gap = (bin - std::mem::replace(&mut self.last_bin, bin)) as u32;
        let put = |list: &mut Vec<u8>, number: u32| {
            let before = list.capacity();
            // Doubling would waste much of the builder's memory.
            list.reserve_exact(if before - list.len() < 5 { before / 4 + 8 } else { 0 });
            put_u64(list, u64::from(number));
            list.capacity() - before
        };
        put(&mut self.counts, gap) + put(&mut self.counts, count) + put(&mut self.sizes, size)
    }

    /// Notes the times at which a further block may repeat entries of the earlier ones.
    fn add_span(&mut self, period: Period, span: Span) {
        let Some(hull) = &mut self.hull else { return self.hull = Some(span) };
        let common = Times { first: hull.first.max(span.first), last: hull.last.min(span.last) };
        let only_touches = span.first == hull.last && span.first_lines & hull.last_lines == 0;
        if common.first <= common.last && !only_touches {
            self.shared |= period.ticks(common);
        }
        let last = hull.last.max(span.last);
        let lines_at_last = |it: &Span| if it.last == last { it.last_lines } else { 0 };
        let last_lines = lines_at_last(hull) | lines_at_last(&span);
        *hull = Span { last_lines, ..Span::unknown(hull.first.min(span.first), last) };
    }
}

/// Compressed pages.
struct Pages {
    encoder: Encoder,
    stored: Vec<(IndexPage, Vec<u8>)>,
    /// The hashes of their labels.
    labels: Vec<u32>,
}

impl Pages {
    /// Adds the postings and the lists of streams or rollups. Returns the names of their labels.
    fn add_streams(&mut self, owner: u32, streams: &[(&[u8], &Growing)]) -> Option<Names> {
        // Most labels are shared by many streams.
        let mut labels = HashMap::<_, (Ticks, Vec<u32>), RandomState>::default();
        for (number, (bytes, stream)) in (0_u32..).zip(streams) {
            let input = &mut &**bytes;
            while !input.is_empty() {
                let (active, numbers) = labels.entry((take_bytes(input).ok()?, take_bytes(input).ok()?)).or_default();
                *active |= stream.active;
                numbers.push(number);
            }
        }
        let (mut postings, mut names) = (Vec::new(), Names::new());
        for ((name, value), (own, numbers)) in &labels {
            self.labels.push(hash_of(name, value));
            postings.extend(prefix_hashes(name, value).chain([hash_of(name, value)]).map(|hash| (hash, &numbers[..])));
            let (name, value) = (str::from_utf8(name).ok()?, str::from_utf8(value).ok()?);
            let (active, values) = names.entry(name.to_owned()).or_insert((0, Some(BTreeMap::new())));
            *active |= own;
            values.iter_mut().for_each(|values| _ = values.insert(value.to_owned(), *own));
            values.take_if(|values| values.len() > VALUES_MAX);
        }
        for (at, page) in (0..).zip(encode_postings(postings, postings_pages(streams.len() as u32))) {
            self.add(IndexPage::Postings(owner, at), &page)?;
        }
        let listed = streams.iter().map(|(labels, it)| Stream { labels, active: it.active, shared: it.shared });
        self.add_list(|at| IndexPage::Streams(owner, at), &Vec::from_iter(listed), Stream::put)?;
        self.add_list(|at| IndexPage::Counts(owner, at), streams, |(_, it), out| put_bytes(out, &it.counts))?;
        self.add_list(|at| IndexPage::Sizes(owner, at), streams, |(_, it), out| put_bytes(out, &it.sizes))?;
        Some(names)
    }

    fn add(&mut self, page: IndexPage, raw: &[u8]) -> Option<()> {
        let mut stored = Vec::new();
        self.encoder.put_column(&mut stored, raw).ok().map(|()| self.stored.push((page, stored)))
    }

    fn add_list<T>(
        &mut self,
        page: impl Fn(u32) -> IndexPage,
        items: &[T],
        put: impl Fn(&T, &mut Vec<u8>),
    ) -> Option<()> {
        (0..).zip(items.chunks(PAGE_ITEMS as usize)).try_for_each(|(at, items)| {
            let mut raw = Vec::new();
            items.iter().for_each(|item| put(item, &mut raw));
            self.add(page(at), &raw)
        })
    }
}

/// Maximum entries in an index, so that any sum of its counts has 32 bits.
const ROWS_MAX: u64 = u32::MAX as u64;
/// Maximum names in the metadata of a tenant. Further blocks with metadata are not counted.
const NAMES_MAX: usize = 1_024;
/// Maximum listed values of a label. With more, a listing reads the streams.
const VALUES_MAX: usize = 256;
