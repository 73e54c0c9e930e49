//! A cache of decoded headers. Without it, a query that reads few blocks would spend most of its time on headers.
//!
//! An entry is found by a hash of the stored header, so it cannot be out of date. All entries share one copy of each
//! stream's labels. Scans can therefore recognise a stream by the address of its labels.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use foldhash::fast::RandomState;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::moved::may_lack;
use logmesh_base::record::Labels;
use logmesh_base::segment::ExtentId;
use logmesh_base::selection::Required;
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_blocks::{Index, SETS};
use parking_lot::Mutex;
use twox_hash::XxHash3_64;

use crate::error::ReadError;
use crate::extent::{Filed, decoder, outline_of};
use crate::header::BlockEntry;
use crate::label_index::{LabelIndex, hash_of};
use crate::opened::pass_count;
use crate::sections::Tag;
use crate::shared_labels::{STREAM_BYTES, SharedLabels};

/// The headers that queries have used recently.
pub(crate) struct Catalog {
    state: Mutex<State>,
    labels: Arc<SharedLabels>,
    bytes_max: usize,
}

/// A decoded header.
pub(crate) struct Listed {
    /// The header without its stored form, its streams and the sizes and notes of its batches.
    pub(crate) filed: Filed,
    /// The streams of each tenant.
    pub(crate) directories: Vec<Directory>,
    /// The parts of the index that searches have needed, as far as the cache had space.
    pub(crate) index: KeptIndex,
    /// The decompressed directory of each block, if it is large, a query has needed it and the cache had space.
    pub(crate) block_directories: Box<[OnceLock<Box<[u8]>>]>,
    /// The result of [`pass_count`], which needs the sizes of the batches.
    pub(crate) passes: u64,
    /// When it was last used, as a result of [`seconds`].
    used: AtomicU32,
}

/// The parts of an index that are in memory.
#[derive(Default)]
pub(crate) struct KeptIndex {
    pub(crate) head: OnceLock<Arc<Index>>,
    pub(crate) sets: [OnceLock<Bytes>; SETS],
}

/// An extent that the catalog has looked at.
pub(crate) struct Found {
    pub(crate) times: Times,
    /// The header, if it was cached or may have records in the requested time range.
    pub(crate) listed: Option<Arc<Listed>>,
}

/// The contents of a segment.
#[derive(Default)]
pub(crate) struct Contents {
    /// The headers of the extents that may have records in the time range.
    pub(crate) headers: Vec<Arc<Listed>>,
    /// All unsealed batches.
    pub(crate) tail: Vec<(u32, LedgerEntry)>,
    /// All batches that the ledger lists.
    pub(crate) held: SeqSet,
    /// The batches of extents whose header is missing or damaged.
    pub(crate) damaged: SeqSet,
}

/// The first and the last timestamp of some records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Times {
    pub(crate) first: i64,
    pub(crate) last: i64,
}

/// The kinds of parts that the cache keeps with a header.
#[derive(Clone, Copy)]
pub(crate) enum Kept {
    /// The ids of an index. They may take more space, because a search for an id reads little else.
    Ids,
    /// The other sets of an index, and value counts.
    Other,
}

/// The streams of one tenant in an extent.
pub(crate) struct Directory {
    pub(crate) streams: Vec<Arc<Labels>>,
    /// Built for the second search, because many headers leave the cache after their first.
    index: OnceLock<LabelIndex>,
    was_searched: AtomicBool,
    /// The distinct hashes of the names of all labels. Sorted.
    names: OnceLock<Vec<u32>>,
}

/// A map whose keys are results of [`address`]. The labels must outlive it, because addresses are reused.
pub(crate) type ByStream<T> = HashMap<usize, T, RandomState>;

struct State {
    /// The headers by extent and hash.
    headers: HashMap<(ExtentId, u64), Arc<Listed>, RandomState>,
    headers_bytes: usize,
    /// The part of `headers_bytes` that the directories of blocks take.
    block_directories_bytes: usize,
    /// The part that whole headers with slices have taken when they were added or swept.
    sliced_bytes: usize,
    labels: Arc<SharedLabels>,
    /// When unused entries were last removed, and the size that remained.
    swept: (Instant, usize),
}

impl Catalog {
    /// Returns an empty cache of about `bytes_max` bytes.
    pub(crate) fn new(bytes_max: usize) -> Self {
        let (headers, headers_bytes, block_directories_bytes, sliced_bytes, labels) = Default::default();
        let swept = (Instant::now(), 0);
        let state = State { headers, headers_bytes, block_directories_bytes, sliced_bytes, labels, swept };
        Self { labels: state.labels.clone(), state: Mutex::new(state), bytes_max }
    }

    /// Reads `value`, the header of an extent in the database. Decodes all of it only if it may have records in `range`.
    pub(crate) fn find(&self, id: ExtentId, value: &[u8], range: &TimeRange) -> Result<Found, ReadError> {
        let key = (id, XxHash3_64::oneshot(value));
        if let Some(listed) = self.state.lock().headers.get(&key) {
            let times = Times { first: listed.filed.header.first, last: listed.filed.header.last };
            if times.overlaps(range) {
                listed.touch();
            }
            return Ok(Found { times, listed: Some(listed.clone()) });
        }
        let times = outline_of(value).map(|outline| Times { first: outline.first, last: outline.last })?;
        if !times.overlaps(range) {
            return Ok(Found { times, listed: None });
        }
        Ok(Found { times, listed: Some(self.add(key, Filed::decode(id, value, &mut decoder()?)?)?) })
    }

    /// Returns the header of an extent with this hash, if it is in the cache.
    pub(crate) fn cached(&self, key: &(ExtentId, u64)) -> Option<Arc<Listed>> {
        self.state.lock().headers.get(key).inspect(|listed| listed.touch()).cloned()
    }

    /// Prepares the header of an extent with this hash for scans. Keeps it unless the cache is full.
    pub(crate) fn add(&self, key: (ExtentId, u64), filed: Filed) -> Result<Arc<Listed>, ReadError> {
        let listed = Arc::new(Listed::new(filed, &self.labels)?);
        let state = &mut *self.state.lock();
        // A full cache keeps the headers that were just used. Otherwise, a query with too many headers would replace
        // each one before its next run needs it.
        let is_due = state.swept.0.elapsed() > RECENT || state.bytes() > state.swept.1 + self.bytes_max / 4;
        let fits = |state: &State| state.bytes() + listed.size_bytes() <= self.bytes_max;
        if !fits(state) && is_due {
            state.sweep(RECENT);
        }
        // One search of all streams must not keep the far smaller headers of all other queries out.
        if !fits(state) && listed.filed.header.is_partial() && state.sliced_bytes > self.bytes_max / 4 {
            state.shed_sliced(self.bytes_max / 4);
        }
        if fits(state) && state.headers.insert(key, listed.clone()).is_none() {
            state.headers_bytes += listed.size_bytes();
            state.sliced_bytes += listed.sliced_bytes();
        }
        Ok(listed)
    }

    /// Keeps a part of a [`Listed`], unless the cache is too full for its kind. The rest is reserved for headers, which save more
    /// time for their size.
    pub(crate) fn keep(&self, kind: Kept, field: &OnceLock<Bytes>, bytes: &[u8]) {
        let state = &mut *self.state.lock();
        if self.has_space(state, kind, bytes.len()) && field.set(Bytes::copy_from_slice(bytes)).is_ok() {
            state.headers_bytes += bytes.len();
        }
    }

    /// Keeps the parts of a block's directory, unless it is small or the directories fill a quarter of the cache.
    pub(crate) fn keep_directory(&self, field: &OnceLock<Box<[u8]>>, parts: [&[u8]; 2]) {
        let (state, bytes) = (&mut *self.state.lock(), parts.iter().map(|part| part.len()).sum::<usize>());
        let fits =
            state.block_directories_bytes + bytes <= self.bytes_max / 4 && state.bytes() + bytes <= self.bytes_max;
        if bytes >= BLOCK_DIRECTORY_BYTES_MIN && fits && field.set(parts.concat().into()).is_ok() {
            state.headers_bytes += bytes;
            state.block_directories_bytes += bytes;
        }
    }

    /// Whether [`Catalog::keep`] would keep this many bytes.
    pub(crate) fn would_keep(&self, kind: Kept, bytes: usize) -> bool {
        self.has_space(&self.state.lock(), kind, bytes)
    }

    fn has_space(&self, state: &State, kind: Kept, bytes: usize) -> bool {
        let fits = state.bytes() + bytes <= self.bytes_max - self.bytes_max / 8;
        match kind {
            Kept::Ids => fits,
            Kept::Other => fits && state.bytes_without_directories() + bytes <= self.bytes_max / 2,
        }
    }

    /// Keeps a small part of a [`Listed`] that has `bytes` bytes, unless the cache is full.
    pub(crate) fn keep_with_header<T>(&self, field: &OnceLock<T>, value: T, bytes: usize) {
        let state = &mut *self.state.lock();
        if state.bytes() + bytes <= self.bytes_max && field.set(value).is_ok() {
            state.headers_bytes += bytes;
        }
    }

    /// Frees the headers that queries have not used for some minutes.
    pub(crate) fn tidy(&self) {
        let state = &mut *self.state.lock();
        if state.swept.0.elapsed() > TIDY_PAUSE {
            state.sweep(UNUSED_MAX);
        }
    }
}

impl State {
    fn bytes(&self) -> usize {
        self.headers_bytes + self.labels.bytes()
    }

    fn bytes_without_directories(&self) -> usize {
        self.bytes() - self.block_directories_bytes
    }

    /// Removes the headers that were not used within `age`, and the labels that neither a header nor a query uses.
    fn sweep(&mut self, age: Duration) {
        let now = seconds();
        self.headers
            .retain(|_, listed| u64::from(now.saturating_sub(listed.used.load(Ordering::Relaxed))) < age.as_secs());
        self.recount();
    }

    /// Removes whole headers that have slices, but keeps `bytes_max` of the newest hours.
    fn shed_sliced(&mut self, bytes_max: usize) {
        let sizes = self.headers.iter().map(|(key, listed)| (*key, listed.sliced_bytes()));
        let mut sliced = Vec::from_iter(sizes.filter(|(_, bytes)| *bytes > 0));
        sliced.sort_unstable_by_key(|((id, _), _)| Reverse(id.segment.window));
        let mut sum = 0;
        for (key, bytes) in sliced {
            sum += bytes;
            if sum > bytes_max {
                self.headers.remove(&key);
            }
        }
        self.recount();
    }

    fn recount(&mut self) {
        self.labels.sweep();
        self.headers_bytes = self.headers.values().map(|listed| listed.size_bytes()).sum();
        self.sliced_bytes = self.headers.values().map(|listed| listed.sliced_bytes()).sum();
        self.block_directories_bytes = self.headers.values().map(|listed| listed.block_directories_bytes()).sum();
        self.swept = (Instant::now(), self.bytes());
    }
}

impl Found {
    /// Returns the header if the extent may have records in `range`.
    pub(crate) fn within(self, range: &TimeRange) -> Option<Arc<Listed>> {
        self.listed.filter(|_| self.times.overlaps(range))
    }
}

impl Times {
    /// Returns whether some of the records may be in `range`.
    pub(crate) fn overlaps(self, range: &TimeRange) -> bool {
        range.overlaps(Timestamp::from_nanos(self.first), Timestamp::from_nanos(self.last))
    }

    /// Includes the times of other records.
    pub(crate) fn widen(&mut self, other: Self) {
        *self = Self { first: self.first.min(other.first), last: self.last.max(other.last) };
    }
}

impl Listed {
    fn new(mut filed: Filed, labels: &SharedLabels) -> Result<Self, ReadError> {
        let mut directories = Vec::with_capacity(filed.header.tenants.len());
        for tenant in &mut filed.header.tenants {
            let streams = labels.share(&std::mem::take(&mut tenant.streams))?;
            let (index, was_searched, names) = Default::default();
            directories.push(Directory { streams, index, was_searched, names });
        }
        let passes = pass_count(&filed.header);
        (filed.stored_header, filed.header.sizes) = (Bytes::new(), Vec::new());
        filed.header.sections.insert(Tag::Notes, Vec::new());
        // Decoding leaves space for at least four of each, and small extents have one.
        filed.header.tenants.shrink_to_fit();
        filed.header.blocks.shrink_to_fit();
        let index = KeptIndex::default();
        let block_directories = filed.header.blocks.iter().map(|_| OnceLock::new()).collect();
        Ok(Self { filed, directories, index, block_directories, passes, used: AtomicU32::new(seconds()) })
    }

    /// Keeps the header in the cache for longer.
    pub(crate) fn touch(&self) {
        self.used.store(seconds(), Ordering::Relaxed);
    }

    /// Returns the index of a tenant, if the extent has any of its records.
    pub(crate) fn tenant(&self, name: &str) -> Option<usize> {
        self.filed.header.tenants.iter().position(|tenant| tenant.tenant == name)
    }

    /// Returns the streams of a block.
    pub(crate) fn streams(&self, block: &BlockEntry) -> &[Arc<Labels>] {
        &self.directories[block.tenant as usize].streams[block.streams()]
    }

    /// Returns the size of a whole header that has slices, and 0 for any other.
    fn sliced_bytes(&self) -> usize {
        self.filed.header.sections.get(Tag::Slices).map_or(0, |_| self.size_bytes())
    }

    fn block_directories_bytes(&self) -> usize {
        self.block_directories.iter().filter_map(OnceLock::get).map(|directory| directory.len()).sum()
    }

    /// Returns the approximate size in memory, without the labels.
    fn size_bytes(&self) -> usize {
        let block_bytes = |block: &BlockEntry| {
            let tally = block.tally.as_ref().map_or(0, |tally| size_of_val(&tally.cells[..]) + tally.other_names.len());
            2 * size_of::<BlockEntry>()
                + block.stream_rows.len() * 2 * STREAM_BYTES
                + size_of_val(&block.repeated[..])
                + block.sections.size_bytes()
                + tally
        };
        size_of::<Self>()
            + self.filed.header.sections.size_bytes()
            + self.index.size_bytes()
            + self.block_directories_bytes()
            + self.filed.header.blocks.iter().map(block_bytes).sum::<usize>()
    }
}

impl KeptIndex {
    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        let sets = self.sets.iter().filter_map(OnceLock::get).map(Bytes::len);
        self.head.get().map_or(0, |head| head.size_bytes()) + sets.sum::<usize>()
    }
}

impl Directory {
    /// Returns the indexes of all streams that have the `required` labels, and possibly of others, in ascending order.
    pub(crate) fn candidates(&self, required: &[Required]) -> Vec<u32> {
        let has = |labels: &Labels, label: &Required| {
            labels.value(&label.name).map_or_else(|| may_lack(labels, &label.name), |value| label.admits(value))
        };
        // A label that the first and the last stream have is probably too common to be worth an index.
        let is_common =
            |label: &Required| [self.streams.first(), self.streams.last()].iter().flatten().all(|it| has(it, label));
        let mut rare = required.iter().filter(|label| !label.is_prefix && !is_common(label)).peekable();
        let is_first = || !self.was_searched.swap(true, Ordering::Relaxed);
        if let Some(label) = rare.peek().filter(|label| label.texts.len() == 1 && is_first()) {
            let found = (0..).zip(&self.streams).filter(|(_, labels)| has(labels, label));
            return found.map(|(at, _)| at).collect();
        }
        let found = rare.peek().is_some().then(|| self.index.get_or_init(|| self.build_index()).find(rare));
        found.flatten().unwrap_or_else(|| (0..self.streams.len() as u32).collect())
    }

    /// Whether a stream may have a label with this name.
    pub(crate) fn may_have_label(&self, name: &str) -> bool {
        let names = self.names.get_or_init(|| {
            let names =
                self.streams.iter().flat_map(|labels| labels.iter().map(|(name, _)| hash_of(name.as_bytes(), &[])));
            Vec::from_iter(BTreeSet::from_iter(names))
        });
        names.binary_search(&hash_of(name.as_bytes(), &[])).is_ok()
    }

    fn build_index(&self) -> LabelIndex {
        let streams = self.streams.iter();
        LabelIndex::new(streams.map(|labels| labels.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes()))))
    }
}

/// Returns a number that identifies a stream of a [`Directory`].
pub(crate) fn address(labels: &Arc<Labels>) -> usize {
    Arc::as_ptr(labels).addr()
}

/// Returns the seconds since the first call.
fn seconds() -> u32 {
    static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);
    FIRST.elapsed().as_secs() as u32
}

/// Minimum size of a block's directory that is kept. Smaller ones are decompressed in a few microseconds.
const BLOCK_DIRECTORY_BYTES_MIN: usize = 8 << 10;
/// A full cache replaces only headers that were not used for this long. A guess.
const RECENT: Duration = Duration::from_secs(15);
/// Minimum time from a sweep to the next routine one. A sweep visits all headers and labels, and keeps a full cache from
/// replacing any for [`RECENT`].
const TIDY_PAUSE: Duration = Duration::from_secs(60);
/// Headers that were not used for this long are freed. A guess: dashboards refresh more often.
pub(crate) const UNUSED_MAX: Duration = Duration::from_secs(360);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_may_take_more_space_than_other_parts_but_not_all() {
        let catalog = Catalog::new(800);
        let is_kept = |(kind, bytes)| {
            let field = OnceLock::new();
            catalog.keep(kind, &field, &vec![0; bytes]);
            field.get().is_some()
        };
        let parts = [(Kept::Other, 400), (Kept::Other, 1), (Kept::Ids, 301), (Kept::Ids, 300)];
        assert_eq!(parts.map(is_kept), [true, false, false, true]);
    }

    #[test]
    fn tidying_sweeps_rarely_enough_for_a_full_cache_to_replace_headers() {
        let catalog = Catalog::new(800);
        catalog.labels.share(&[Labels::new([("pod".to_owned(), "a".to_owned())]).to_bytes().into()]).unwrap();
        let is_swept_after = |time: Duration| {
            catalog.state.lock().swept.0 = Instant::now() - time;
            catalog.tidy();
            catalog.labels.bytes() == 0
        };
        assert_eq!([RECENT * 2, TIDY_PAUSE * 2].map(is_swept_after), [false, true]);
    }
}
