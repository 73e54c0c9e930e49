//! Reads the blocks and batches that a plan lists, and caches which streams match.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use logmesh_base::batch::Batch;
use logmesh_base::record::Labels;
use logmesh_base::rows::{Excerpts, LineText, Rows};
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::seq_set::SeqSet;
use parking_lot::Mutex;

use crate::block::BlockRows;
use crate::db::View;
use crate::error::ReadError;
use crate::pieces::StoredPart;
use crate::scan::filter::LineFilter;
use crate::scan::hidden::visible_rows;
use crate::scan::outcome::Findings;
use crate::scan::plan::{Chosen, Planner, Shared, Source, Unit};
use crate::scan::repeats::{Keys, Read};
use crate::scan::search::Search;
use crate::scan::select::{Stretch, select, within};
use crate::scan::sieve::Sieve;
use crate::scan::{ScanDetails, ScanRequest};
use crate::sort_rows::Row;
use crate::tail_run::{TailEntry, TailRun, TenantRun};

/// Reads the units of a scan. Threads can share it.
pub(crate) struct Reader<'a> {
    view: &'a View<'a>,
    planner: &'a Planner<'a>,
    request: &'a ScanRequest<'a>,
    filter: &'a LineFilter<'a>,
    streams: Streams<'a>,
    keys: Keys,
    /// Damaged extents that were already examined.
    examined: Mutex<HashSet<ExtentId>>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(planner: &'a Planner<'a>) -> Self {
        let Planner { view, request, filter, .. } = *planner;
        let streams = Streams { matches: request.matches, known: Mutex::default() };
        Self { view, planner, request, filter, streams, keys: Keys::new(), examined: Mutex::default() }
    }

    /// Reads a unit. Returns no rows if none matches or none can be read.
    pub(crate) fn read(&self, unit: &Unit) -> (Option<Read>, Findings) {
        let mut findings = Findings::default();
        let read = match &unit.source {
            Source::Tail(segment, batches) => self.read_tail(segment, batches, &mut findings),
            Source::Rebuilt(chosen, seqs) => self.read_rebuilt(&chosen.header().id, seqs, &mut findings),
            Source::Block(chosen, at) => match self.read_block((chosen, *at), &unit.shared, &mut findings) {
                Ok(rows) => rows,
                Err(error) => {
                    self.examine(&chosen.listed.filed.header.id, &error, &mut findings);
                    None
                }
            },
        };
        (read.map(|read| Read { rows: with_text(read.rows, self.request.lines), ..read }), findings)
    }

    fn visible_with_keys(&self, rows: Rows) -> Option<Read> {
        visible_rows(self.request, rows).map(|rows| self.with_keys(rows))
    }

    /// Returns rows with their text, all of which can be repeated.
    fn with_keys(&self, rows: Rows) -> Read {
        let mut keys = Vec::new();
        if self.request.counting.is_some() {
            let distinct: Vec<u64> = rows.metadata.iter().map(|pairs| (self.request.metadata_key)(pairs)).collect();
            for stream in &rows.streams {
                let stream_keys = self.keys.of_stream(&stream.labels.to_bytes());
                keys.extend(stream.rows.clone().map(|row| {
                    let metadata = rows.metadata_at.get(row).map_or(0, |at| distinct[*at as usize]);
                    (row, stream_keys.key(rows.timestamps[row].as_nanos(), metadata, rows.line(row)))
                }));
            }
        }
        Read { rows, keys, selected: None }
    }

    fn read_block(
        &self,
        (chosen, at): (&Chosen, usize),
        shared: &[Shared],
        Findings { outcome, details, .. }: &mut Findings,
    ) -> Result<Option<Read>, ReadError> {
        let entry = &chosen.header().blocks[at];
        let (has_bound, is_needed) = ((self.request.bound)().is_some(), self.request.needed_times());
        let has_needed = |at: usize| !has_bound || is_needed(entry.span(at).first) || is_needed(entry.span(at).last);
        let matching = chosen.matching(entry).enumerate().map(|(stream, labels)| labels.filter(|_| has_needed(stream)));
        let matching = &Vec::from_iter(matching);
        let part = StoredPart::block(self.view, &chosen.listed, at);
        let hidden = self.planner.hidden((&chosen.listed, at), details)?;
        let (request, filter, hidden) = (self.request, self.filter, hidden.as_deref());
        let search = Search { request, filter, entry, matching, shared, hidden };
        let read = search.read(&part, &self.keys, &mut outcome.rows_scanned)?;
        let (bytes, read_bytes, columns) = part.into_usage();
        details.add(ScanDetails {
            block_bytes: bytes as u64,
            block_bytes_read: read_bytes as u64,
            columns,
            ..ScanDetails::default()
        });
        outcome.blocks_read += 1;
        outcome.bytes_scanned += u64::from(entry.lines_bytes);
        Ok(read)
    }

    fn read_tail(&self, segment: &SegmentId, batches: &[TailEntry], findings: &mut Findings) -> Option<Read> {
        let run = self.view.tail_run(segment, batches, &mut |seq, error| findings.add_unread(segment, seq, &error));
        self.passing(run.of(self.request.tenant)?, findings)
    }

    fn read_rebuilt(&self, id: &ExtentId, seqs: &SeqSet, findings: &mut Findings) -> Option<Read> {
        let mut canonical = Vec::new();
        let mut keep = |seq, bytes| canonical.push((seq, bytes));
        let read = self.view.ledger_of(id).and_then(|entries| match entries {
            Some(entries) => self.view.batches((id, &entries), &|seq| seqs.contains(seq), &mut keep),
            None => Ok(seqs.clone()),
        });
        match read {
            Ok(lost) => findings.damaged.add(&id.segment, &lost),
            Err(_) => {
                findings.unreadable.add(&id.segment, seqs);
                return None;
            }
        }
        self.rows_of_batches(&id.segment, &canonical, findings)
    }

    /// Returns the matching rows of verified batches.
    pub(super) fn rows_of_batches(
        &self,
        segment: &SegmentId,
        canonical: &[(u32, Vec<u8>)],
        findings: &mut Findings,
    ) -> Option<Read> {
        let mut decoded = Vec::with_capacity(canonical.len());
        for (seq, bytes) in canonical {
            match Batch::decode(bytes) {
                Ok(batch) if self.selects(&batch) => decoded.push(batch),
                Ok(_) => {}
                Err(_) => findings.damaged.add_range(segment, *seq..*seq + 1),
            }
        }
        let Ok(run) = TailRun::new(&decoded) else {
            canonical.iter().for_each(|(seq, _)| findings.damaged.add_range(segment, *seq..*seq + 1));
            return None;
        };
        self.passing(run.of(self.request.tenant)?, findings)
    }

    /// Returns whether a batch has a requested stream.
    pub(super) fn selects(&self, batch: &Batch<'_>) -> bool {
        batch.tenant == self.request.tenant && self.streams.any_in(batch)
    }

    /// Returns the rows that match the request.
    fn passing(&self, run: &TenantRun, Findings { outcome, .. }: &mut Findings) -> Option<Read> {
        let (mut stretches, mut wanted, all) = (Vec::new(), Vec::new(), &run.rows);
        let mut sieve = self.request.condition.and_then(Sieve::new);
        for (labels, rows) in run.candidates(self.request.required) {
            let Some(labels) = self.streams.resolve(labels) else { continue };
            outcome.bytes_scanned += u64::from(all.lines_bytes(&rows));
            let (rows, at) = (within(&all.timestamps[rows.clone()], rows.start, &self.request.range), wanted.len());
            outcome.rows_scanned += rows.len() as u64;
            let mut sieve = sieve.as_mut().and_then(|sieve| sieve.begin(&labels).then_some(sieve));
            wanted.extend(rows.filter(|at| {
                let Row { line, metadata, .. } = all.row(*at, 0);
                self.filter.passes(line, metadata) && sieve.as_mut().is_none_or(|sieve| sieve.keeps(line, metadata))
            }));
            if wanted.len() > at {
                stretches.push(Stretch { labels, rows: at..wanted.len() });
            }
        }
        match wanted.len() {
            0 => None,
            count if count == all.timestamps.len() => self.whole(run, select(all.clone(), stretches)),
            _ => self.visible_with_keys(select(BlockRows::copy(wanted.iter().map(|at| all.row(*at, 0))), stretches)),
        }
    }

    /// Like [`Reader::visible_with_keys`], for all rows of a run. Hashes them only once for all counts.
    fn whole(&self, run: &TenantRun, rows: Rows) -> Option<Read> {
        let rows = visible_rows(self.request, rows)?;
        if self.request.counting.is_none() || rows.len() < run.rows.timestamps.len() {
            return Some(self.with_keys(rows));
        }
        let keys = run.keys.get_or_init(|| self.with_keys(rows.clone()).keys.into_iter().map(|(_, key)| key).collect());
        Some(Read { rows, keys: keys.iter().copied().enumerate().collect(), selected: None })
    }

    /// Records which batches of the extent `id` are damaged or unreadable. Called when a block of the extent could not
    /// be read.
    pub(super) fn examine(&self, id: &ExtentId, error: &ReadError, findings: &mut Findings) {
        if !self.examined.lock().insert(*id) {
            return;
        }
        let all = self.view.wanted(id, None);
        let damaged = match error {
            // Nothing repairs single batches of an object.
            ReadError::Damaged if self.view.foreign().is_some() => Ok(all.clone()),
            ReadError::Damaged => self.view.ledger_of(id).and_then(|entries| match entries {
                Some(entries) => self.view.verify_extent(id, &entries),
                None => Ok(all.clone()),
            }),
            other => Err(other.clone()),
        };
        match damaged {
            Ok(damaged) => findings.damaged.add(&id.segment, &damaged),
            Err(_) => findings.unreadable.add(&id.segment, &all),
        }
    }
}

/// Removes text that the caller did not ask for. Callers compare rows by their text, so either all rows of a scan have it
/// or none.
fn with_text(mut rows: Rows, wanted: LineText<'_>) -> Rows {
    match wanted {
        LineText::Lines | LineText::Picked(_) => {}
        LineText::Lengths => rows.lines = Bytes::new(),
        LineText::Excerpts(_) if rows.excerpts.is_some() => {}
        LineText::Excerpts(_) => {
            let (text, ends) = (Vec::from(std::mem::take(&mut rows.lines)), rows.line_ends.clone());
            let at = (0..).zip(&ends).map(|(row, _)| row).collect();
            rows.excerpts = Some(Excerpts { text, ends, at });
        }
    }
    rows
}

/// Caches which streams match, by their canonical labels.
struct Streams<'a> {
    matches: &'a (dyn Fn(&Labels) -> bool + Sync),
    known: Mutex<HashMap<Vec<u8>, Option<Arc<Labels>>, foldhash::fast::RandomState>>,
}

impl Streams<'_> {
    /// Returns the labels of a stream if it matches.
    fn resolve(&self, labels: &[u8]) -> Option<Arc<Labels>> {
        if let Some(known) = self.known.lock().get(labels) {
            return known.clone();
        }
        let parsed = Labels::from_bytes(labels).ok().filter(|labels| (self.matches)(labels)).map(Arc::new);
        let mut known = self.known.lock();
        if known.len() >= STREAMS_KNOWN_MAX {
            known.clear();
        }
        known.insert(labels.to_vec(), parsed.clone());
        parsed
    }

    /// Returns whether a batch has a matching stream.
    fn any_in(&self, batch: &Batch<'_>) -> bool {
        batch.chunks.iter().flat_map(|chunk| &chunk.streams).any(|labels| self.resolve(labels).is_some())
    }
}

/// Maximum number of cached streams. The cache is cleared when it is full.
const STREAMS_KNOWN_MAX: usize = 1 << 16;
