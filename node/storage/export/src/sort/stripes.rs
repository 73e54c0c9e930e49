//! Keeps stripes in a temporary file, and merges them with the sorted rows. A stripe stays whole unless a row of its stream lies
//! within its times.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::{Digest, Key, Sorted, rank_of};
use crate::ExportError;
use crate::dictionary::Dictionary;
use crate::page::{Head, Row, take_item};
use crate::schema::Schema;
use crate::stripe::{Stripe, Summary};

/// Stripes whose times do not overlap within a stream.
#[derive(Default)]
pub(super) struct Stripes {
    file: Option<File>,
    file_bytes: u64,
    stored: BTreeMap<Start, Stored>,
}

/// The service and the stream of a stripe as in a [`Key`], and its first time.
type Start = (u32, u64, i64);

struct Stored {
    /// The number of its labels.
    stream: u32,
    last: i64,
    offset: u64,
    len: usize,
}

/// Passes rows and stripes to a sink in order, and each entry once.
pub(super) struct Merge<'a> {
    schema: &'a Schema,
    streams: &'a Dictionary,
    file: Option<File>,
    /// The remaining stripes, the next one last.
    stripes: Vec<(Start, Stored)>,
    buffer: Vec<u8>,
    /// The stripe that was split last: its labels and its items, and the key and the start of each remaining row, the next one
    /// last.
    split: (&'a [u8], Vec<u8>, Vec<(Key, usize)>),
    out: Distinct<'a>,
}

/// Leaves out rows that equal the one before.
struct Distinct<'a> {
    sink: &'a mut dyn FnMut(Sorted<'_>) -> Result<(), ExportError>,
    last: Option<(i64, [u64; 2])>,
    digest: Digest,
}

impl Stripes {
    /// Returns whether a stripe of this service and stream can stay whole.
    pub(super) fn takes(&self, (service, hash): (u32, u64), summary: &Summary) -> bool {
        let before = self.stored.range((service, hash, i64::MIN)..=(service, hash, summary.last)).next_back();
        let is_apart = before.is_none_or(|(_, before)| before.last < summary.first);
        is_apart && summary.is_distinct && summary.rows >= ROWS_MIN && self.stored.len() < STRIPES_MAX
    }

    /// Adds a stripe that [`Stripes::takes`] has allowed. `stream` is the number of its labels.
    pub(super) fn add(
        &mut self,
        directory: &Path,
        (service, hash): (u32, u64),
        stream: u32,
        bytes: &[u8],
    ) -> Result<(), ExportError> {
        let Summary { first, last, .. } = Stripe::decode(bytes)?.summary;
        let file = self.file.take().map_or_else(|| tempfile::tempfile_in(directory), Ok)?;
        self.file.insert(file).write_all_at(bytes, self.file_bytes)?;
        self.stored.insert((service, hash, first), Stored { stream, last, offset: self.file_bytes, len: bytes.len() });
        self.file_bytes += bytes.len() as u64;
        Ok(())
    }
}

impl<'a> Merge<'a> {
    /// `ranks` has the rank of each service.
    pub(super) fn new(
        Stripes { file, stored, .. }: Stripes,
        ranks: &[u32],
        schema: &'a Schema,
        streams: &'a Dictionary,
        sink: &'a mut dyn FnMut(Sorted<'_>) -> Result<(), ExportError>,
    ) -> Self {
        let ranked = |((service, hash, first), stored)| ((rank_of(ranks, service), hash, first), stored);
        let mut stripes = Vec::from_iter(stored.into_iter().map(ranked));
        stripes.sort_unstable_by_key(|(start, _)| std::cmp::Reverse(*start));
        let out = Distinct { sink, last: None, digest: Digest::default() };
        Self { schema, streams, file, stripes, buffer: Vec::new(), split: Default::default(), out }
    }

    /// Adds the next of the sorted rows, and everything before it.
    #[inline]
    pub(super) fn add(&mut self, key: &Key, row: &Row<'_>) -> Result<(), ExportError> {
        self.add_stripes(Some(key))?;
        self.out.add_row(row)
    }

    pub(super) fn finish(mut self) -> Result<Digest, ExportError> {
        self.add_stripes(None).map(|()| self.out.digest)
    }

    /// Adds what the stripes have before a key.
    fn add_stripes(&mut self, end: Option<&Key>) -> Result<(), ExportError> {
        let time_of = |(service, hash, head): &Key| (*service, *hash, head.time);
        loop {
            let (labels, items, rows) = &mut self.split;
            while let Some((_, start)) = rows.pop_if(|(key, _)| end.is_none_or(|end| *key <= *end)) {
                self.out.add_row(&Row::decode(labels, take_item(&mut &items[start..])?.1)?)?;
            }
            let next = self.stripes.pop_if(|(start, _)| end.is_none_or(|end| *start <= time_of(end)));
            let Some(((service, hash, _), stored)) = next else { return Ok(()) };
            self.buffer.resize(stored.len, 0);
            self.file.as_ref().expect("it has the stripes").read_exact_at(&mut self.buffer, stored.offset)?;
            let stripe = Stripe::decode(&self.buffer)?;
            if end.is_none_or(|end| (service, hash, stored.last) < time_of(end)) {
                self.out.add_stripe(&stripe)?;
                continue;
            }
            (*labels, *items) = (self.streams.value(stored.stream), stripe.rows(self.schema)?);
            let mut rest = &items[..];
            while !rest.is_empty() {
                let start = items.len() - rest.len();
                rows.push(((service, hash, Head::of(take_item(&mut rest)?.1)?), start));
            }
            rows.sort();
            rows.reverse();
        }
    }
}

impl Distinct<'_> {
    #[inline]
    fn add_row(&mut self, row: &Row<'_>) -> Result<(), ExportError> {
        if self.last.replace((row.head.time, row.head.key)) == Some((row.head.time, row.head.key)) {
            return Ok(());
        }
        self.count(1, row.head.hash());
        (self.sink)(Sorted::Row(row))
    }

    fn add_stripe(&mut self, stripe: &Stripe<'_>) -> Result<(), ExportError> {
        self.count(stripe.summary.rows as u64, stripe.summary.hash);
        (self.sink)(Sorted::Stripe(stripe))
    }

    fn count(&mut self, rows: u64, hash: u64) {
        self.digest = Digest { rows: self.digest.rows + rows, hash: self.digest.hash.wrapping_add(hash) };
    }
}

/// Minimum rows of a stripe that stays whole. Filters can leave few, and readers are slow with small pages.
const ROWS_MIN: usize = crate::stripe::STRIPE_ROWS_MIN / 4;
/// Maximum stripes that stay whole. Each takes about 100 bytes of memory, and further ones are sorted as rows.
const STRIPES_MAX: usize = 256 << 10;
