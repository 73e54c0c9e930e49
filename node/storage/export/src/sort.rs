//! Sorts rows in limited memory, and keeps one of each set of equal entries: the one that was accepted first. Rows that do not
//! fit into memory go to a temporary file in sorted runs, which are then merged.
//!
//! Text is sorted by service and time. Parquet has the streams of a service one after the other, because a stripe then needs no
//! merge unless other rows of its stream lie within its times.

mod runs;
mod stripes;

use std::hash::BuildHasher;
use std::path::{Path, PathBuf};

use foldhash::quality::FixedState;
use logmesh_base::varint::{put_bytes, take_bytes};

use self::runs::Runs;
use self::stripes::{Merge, Stripes};
use crate::ExportError;
use crate::dictionary::Dictionary;
use crate::files::Format;
use crate::page::{Head, ItemKind, Row, service_of, take_item};
use crate::schema::Schema;
use crate::stripe::Stripe;

/// Sorts the rows of pages.
pub struct Sorter<'a> {
    schema: &'a Schema,
    /// Whether streams stay apart, and stripes whole.
    is_by_stream: bool,
    directory: PathBuf,
    memory_bytes: usize,
    streams: Dictionary,
    services: Dictionary,
    /// Stored rows. Each has its size, its service and its stream in four bytes each, the hash of its stream in eight, the
    /// labels if the stream is [`UNLISTED`], and the row of the page.
    rows: Vec<u8>,
    /// The sort key and the start of each row. The key has the number of the service until the rows are sorted.
    order: Vec<(Key, u32)>,
    runs: Option<Runs>,
    stripes: Stripes,
}

/// The next rows in the order of a [`Sorter`].
#[derive(Clone, Copy, Debug)]
pub enum Sorted<'a> {
    /// One row.
    Row(&'a Row<'a>),
    /// Many rows. Only Parquet gets them.
    Stripe(&'a Stripe<'a>),
}

/// Identifies a set of rows, whatever their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest {
    /// The number of rows.
    pub rows: u64,
    /// A hash of their entries and accepted times.
    pub hash: u64,
}

/// The rank of a row's service, the hash of its stream or 0, and its head.
type Key = (u32, u64, Head);

/// Receives stored rows in order.
type Sink<'a> = dyn FnMut(&Key, &[u8]) -> Result<(), ExportError> + 'a;

/// The stream of some rows.
struct Stream {
    /// Its part of their keys.
    key: (u32, u64),
    number: Option<u32>,
    /// The bytes that its stored rows have after their size.
    start: Vec<u8>,
}

impl<'a> Sorter<'a> {
    /// Returns a sorter that keeps `memory_bytes` of rows in memory, and the others in files in `directory`.
    pub fn new(schema: &'a Schema, format: Format, directory: &Path, memory_bytes: usize) -> Self {
        let (streams, services, order, runs, stripes) = Default::default();
        let (is_by_stream, directory, rows) =
            (format.takes_stripes(), directory.into(), Vec::with_capacity(memory_bytes));
        Self { schema, is_by_stream, directory, memory_bytes, streams, services, rows, order, runs, stripes }
    }

    /// Adds the rows of a page, and returns their number.
    pub fn add(&mut self, mut page: &[u8]) -> Result<u64, ExportError> {
        let (mut stream, mut count) = (None, 0);
        while !page.is_empty() {
            match (take_item(&mut page)?, &stream) {
                ((ItemKind::Labels, labels), _) => stream = Some(self.stream(labels)),
                ((ItemKind::Row, row), Some(stream)) => count += self.add_row(stream, row).map(|()| 1)?,
                ((ItemKind::Stripe, stripe), Some(stream)) => count += self.add_stripe(stream, stripe)?,
                ((ItemKind::Row | ItemKind::Stripe, _), None) => return Err(ExportError::Malformed),
            }
        }
        Ok(count)
    }

    /// Passes the distinct rows to `sink` in order.
    pub fn finish(
        mut self,
        mut sink: impl FnMut(Sorted<'_>) -> Result<(), ExportError>,
    ) -> Result<Digest, ExportError> {
        if self.runs.is_some() {
            self.spill()?;
            (self.rows, self.order) = Default::default();
        }
        let (ranks, stripes) = (self.sort(), std::mem::take(&mut self.stripes));
        let mut merge = Merge::new(stripes, &ranks, self.schema, &self.streams, &mut sink);
        let mut add = |key: &Key, stored: &[u8]| {
            let (labels, row) = split(stored)?;
            merge.add(key, &Row::decode(labels.unwrap_or_else(|| self.streams.value(word(stored, STREAM_AT))), row)?)
        };
        match &self.runs {
            Some(runs) => runs.merge(|stored| key_of(&ranks, stored), &mut add)?,
            None => self.sorted(&mut add)?,
        }
        merge.finish()
    }

    fn stream(&mut self, labels: &[u8]) -> Stream {
        let service = service_of(labels).unwrap_or_default();
        let service = self.services.insert_within(service, self.memory_bytes / SERVICES_PART).unwrap_or(UNLISTED);
        let number = self.streams.insert_within(labels, self.memory_bytes / STREAMS_PART);
        let hash = if self.is_by_stream { FixedState::default().hash_one(labels) } else { 0 };
        let mut start = [service, number.unwrap_or(UNLISTED)].map(u32::to_le_bytes).concat();
        start.extend_from_slice(&hash.to_le_bytes());
        if number.is_none() {
            put_bytes(&mut start, labels);
        }
        Stream { key: (service, hash), number, start }
    }

    fn add_row(&mut self, Stream { key: (service, hash), start, .. }: &Stream, row: &[u8]) -> Result<(), ExportError> {
        let bytes = SERVICE_AT + start.len() + row.len();
        if self.rows.len() + size_of_val(&self.order[..]) + bytes > self.memory_bytes && !self.order.is_empty() {
            self.spill()?;
        }
        self.order.push(((*service, *hash, Head::of(row)?), self.rows.len() as u32));
        self.rows.extend_from_slice(&(bytes as u32).to_le_bytes());
        self.rows.extend_from_slice(start);
        self.rows.extend_from_slice(row);
        Ok(())
    }

    /// Adds a stripe, and returns the number of its rows.
    fn add_stripe(&mut self, stream: &Stream, bytes: &[u8]) -> Result<u64, ExportError> {
        let stripe = Stripe::decode(bytes)?;
        match stream.number.filter(|_| self.is_by_stream && self.stripes.takes(stream.key, &stripe.summary)) {
            Some(number) => self.stripes.add(&self.directory, stream.key, number, bytes)?,
            None => {
                let mut items = &stripe.rows(self.schema)?[..];
                while !items.is_empty() {
                    self.add_row(stream, take_item(&mut items)?.1)?;
                }
            }
        }
        Ok(stripe.summary.rows as u64)
    }

    /// Sorts the rows in memory. Returns the rank of each service. Further services change the ranks, but not their order.
    fn sort(&mut self) -> Vec<u32> {
        let mut services = Vec::from_iter(0..self.services.len());
        services.sort_unstable_by_key(|service| self.services.value(*service));
        let mut ranks = vec![0; services.len()];
        (0..).zip(services).for_each(|(rank, service)| ranks[service as usize] = rank);
        self.order.iter_mut().for_each(|((service, ..), _)| *service = rank_of(&ranks, *service));
        // The stable sort is the one that merges the sorted parts.
        self.order.sort();
        ranks
    }

    fn sorted(&self, sink: &mut Sink<'_>) -> Result<(), ExportError> {
        self.order.iter().try_for_each(|(key, start)| {
            let stored = &self.rows[*start as usize..];
            sink(key, &stored[..word(stored, 0) as usize])
        })
    }

    /// Moves the rows in memory to the file.
    fn spill(&mut self) -> Result<(), ExportError> {
        let ranks = self.sort();
        let mut runs = self.runs.take().map_or_else(|| Runs::new(&self.directory), Ok)?;
        if runs.is_full() {
            let mut merged = Runs::new(&self.directory)?;
            merged.add(|sink| runs.merge(|stored| key_of(&ranks, stored), sink))?;
            runs = merged;
        }
        runs.add(|sink| self.sorted(sink))?;
        self.runs = Some(runs);
        self.rows.clear();
        self.order.clear();
        Ok(())
    }
}

#[inline]
fn key_of(ranks: &[u32], stored: &[u8]) -> Result<Key, ExportError> {
    let hash = u64::from(word(stored, HASH_AT)) | u64::from(word(stored, HASH_AT + 4)) << 32;
    Ok((rank_of(ranks, word(stored, SERVICE_AT)), hash, Head::of(split(stored)?.1)?))
}

/// Returns the labels of a stored row if it has them, and the row of the page.
#[inline]
fn split(stored: &[u8]) -> Result<(Option<&[u8]>, &[u8]), ExportError> {
    let mut row = &stored[LABELS_AT..];
    let labels = (word(stored, STREAM_AT) == UNLISTED).then(|| take_bytes(&mut row)).transpose()?;
    Ok((labels, row))
}

fn rank_of(ranks: &[u32], service: u32) -> u32 {
    ranks.get(service as usize).copied().unwrap_or(UNLISTED)
}

fn word(stored: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(*stored[at..].first_chunk().expect("a stored row begins with five words"))
}

/// The places of the parts of a stored row.
const SERVICE_AT: usize = 4;
const STREAM_AT: usize = 8;
const HASH_AT: usize = 12;
const LABELS_AT: usize = 20;
/// The number of a stream or service that the dictionary had no room for. Such services come last, as if they were one.
const UNLISTED: u32 = u32::MAX;
/// The labels of streams may take this part of the memory for rows, in addition to it.
const STREAMS_PART: usize = 4;
/// Like [`STREAMS_PART`], for the names of services.
const SERVICES_PART: usize = 16;
