//! The part of a node in the comparison of footprints, which finds the entries that several nodes have received.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;

use logmesh_logql::{Lease, Repeated, parse_selector};
use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::{Counting, LineText, Rows};
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_store::{Footprint, NewsRequest, ScanRequest, StreamRequest, Suspects};
use parking_lot::Mutex;

use super::{EachEntry, ReadStats, RowRequest, Run, STREAMS_MAX};
use crate::compared::{FOOTPRINTS_MAX, Footprints, HASHES_MAX, NewsQuery, SegmentKey, Stage, Surveyed, SuspectQuery};
use crate::tenants::Tagger;
use crate::wire::{Outcome, Scanned, labels_bytes, unreadable};

/// The suspects among the streams of a tenant.
struct TenantSuspects<'a> {
    all: &'a Footprints,
    tagger: &'a Tagger<'a>,
}

/// Charges the streams that the store remembers while it collects footprints.
struct MetStreams {
    lease: Lease,
    bytes: usize,
    selected: usize,
    streams_max: usize,
    failure: Option<String>,
}

impl MetStreams {
    fn add(&mut self, labels: &Labels, is_selected: bool) {
        // The store has the labels both encoded and decoded.
        self.bytes += 2 * labels_bytes(labels) + usize::from(is_selected) * SELECTED_STREAM_BYTES;
        self.selected += usize::from(is_selected);
        if self.selected > self.streams_max {
            self.failure = Some(format!("more than {} streams match", self.streams_max));
        } else if let Err(error) = self.lease.charge(self.bytes) {
            self.failure = Some(error.to_string());
        }
    }
}

impl Run<'_> {
    /// Returns the batches of the scan, and the footprints that the coordinator does not know.
    pub(super) fn news(&self, query: &NewsQuery) -> Result<Scanned, String> {
        let selector = parse_selector(&query.selector).map_err(|error| error.to_string())?;
        let known = self.ids.iter().filter_map(|id| Some((*id, query.known.get(&SegmentKey::of(id))?.clone())));
        let (known, mut deletions) = (&known.collect(), DefaultHasher::new());
        let (mut read, mut lists, mut batches) = (ReadStats::default(), Vec::new(), None);
        let streams_max = (query.footprints_max as usize).clamp(STREAMS_MAX, NEWS_STREAMS_MAX);
        let met =
            Mutex::new(MetStreams { lease: self.budget.lease(), bytes: 0, selected: 0, streams_max, failure: None });
        for tenant in self.tenants {
            self.masks.version(tenant).hash(&mut deletions);
            let tagger = Tagger::new(tenant, self.tenants);
            let hash = |tagged: &Labels| selector.may_match(tagged).then(|| Repeated::hash_of_stream(tagged));
            let news = self.store.news(NewsRequest {
                streams: StreamRequest { tenant, range: query.range, required: &tagger.stored(selector.required()) },
                select: &|labels| {
                    let hash = tagger.with(labels, hash).filter(|_| self.may_read(labels));
                    met.lock().add(labels, hash.is_some());
                    hash
                },
                segments: self.ids,
                only: self.only,
                known,
                known_range: query.known_range,
                precision: query.precision,
                footprints_max: query.footprints_max.min(FOOTPRINTS_MAX) as usize / self.tenants.len(),
                is_cancelled: &|| self.cancelled.is_raised() || met.lock().failure.is_some(),
            });
            self.check_cancelled()?;
            met.lock().failure.take().map_or(Ok(()), Err)?;
            lists.extend(news.footprints);
            batches = Some(common(batches, news.batches));
            read.add_missing(news.outcome);
        }
        let batches = batches.into_iter().flatten().filter(|(_, seqs)| !seqs.is_empty());
        let batches = batches.map(|(id, seqs)| (SegmentKey::of(&id), seqs)).collect();
        let footprints = Footprints::of(lists).encode();
        Ok(read.with(Outcome::Surveyed(Surveyed { footprints, batches, deletions: deletions.finish(), entries: 0 })))
    }

    /// Returns the footprints of the suspects, or their entries.
    pub(super) fn suspects(&self, query: &SuspectQuery) -> Result<Scanned, String> {
        let suspects = &Footprints::decode(&query.suspects).ok_or("malformed footprints")?;
        let scan = query.part.scan().map_err(|error| error.to_string())?;
        let is_suspect = |labels: &Labels| !suspects.of_stream(Repeated::hash_of_stream(labels)).is_empty();
        let each_entry: &dyn Counting = &EachEntry;
        let wanted = RowRequest {
            accepts: &is_suspect,
            tests: &scan.line_tests(self.cancelled),
            condition: Some(scan.condition()),
            lines: if query.stage == Stage::Times { LineText::Lengths } else { LineText::Lines },
            counting: (query.stage == Stage::Entries).then_some(each_entry),
            ..RowRequest::new(query.part.range(), query.part.selectors())
        };
        if query.stage < Stage::Entries {
            return self.footprints(query, &wanted, suspects);
        }
        let mut runner = self.runner(&scan)?;
        let read = self.suspect_rows(&wanted, suspects, &mut |rows| {
            let mut others = BTreeSet::from_iter(0..rows.len());
            visit(rows, suspects, 0, Stage::Entries, |row, _| _ = others.remove(&row));
            if others.len() < rows.len() {
                _ = runner.add_rows(&rows.without(&others)).map_err(|error| error.to_string())?;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(read.with(Outcome::Partial(runner.finish().map_err(|error| error.to_string())?)))
    }

    /// Returns the footprints of the suspects, unless they are too many. Counting timestamps is cheap, so it continues until it
    /// is clear whether the coordinator can compare them in parts.
    fn footprints(&self, query: &SuspectQuery, wanted: &RowRequest<'_>, all: &Footprints) -> Result<Scanned, String> {
        let (mut found, mut entries) = (BTreeMap::<u64, Vec<Footprint>>::new(), 0);
        let entries_max = query.entries_max.min(FOOTPRINTS_MAX);
        let counted_max = if query.stage == Stage::Times { HASHES_MAX } else { entries_max };
        let read = self.suspect_rows(wanted, all, &mut |rows| {
            let mut more = Vec::with_capacity(rows.len());
            visit(rows, all, 0, query.stage, |_, footprint| more.push(footprint));
            entries += more.len() as u64;
            if entries > entries_max {
                found.clear();
                return Ok(if entries > counted_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) });
            }
            more.dedup();
            for stream in more.chunk_by(|one, other| one.stream == other.stream) {
                found.entry(stream[0].stream).or_default().extend(stream);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        let footprints = Footprints::of(found.into_values().collect()).encode();
        Ok(read.with(Outcome::Surveyed(Surveyed { footprints, entries, ..Surveyed::default() })))
    }

    /// Passes the wanted rows at the times of `all` to `sink`, and possibly others.
    fn suspect_rows(
        &self,
        wanted: &RowRequest<'_>,
        all: &Footprints,
        sink: &mut dyn FnMut(&Rows) -> Result<ControlFlow<()>, String>,
    ) -> Result<ReadStats, String> {
        let mut read = ReadStats::default();
        for tenant in self.tenants {
            let mut flow = Ok(ControlFlow::Continue(()));
            let scanned = self.with_request(tenant, wanted, |request, tagger| {
                let request = ScanRequest { suspects: Some(&TenantSuspects { all, tagger }), ..request.clone() };
                self.store.scan(&request, &mut |mut scanned| {
                    tagger.tag(&mut scanned.rows);
                    flow = sink(&scanned.rows);
                    flow.clone().unwrap_or(ControlFlow::Break(()))
                })
            });
            self.account(&mut read, scanned.map_err(unreadable)?)?;
            if flow?.is_break() {
                break;
            }
        }
        Ok(read)
    }
}

impl Suspects for TenantSuspects<'_> {
    fn of(&self, labels: &Labels) -> &[Footprint] {
        self.all.of_stream(self.tagger.with(labels, Repeated::hash_of_stream))
    }
}

/// Calls `found` with the index and the footprint of each row that `suspects` cover. `salt` is XORed with the stream.
pub(super) fn visit(
    rows: &Rows,
    suspects: &Footprints,
    salt: u64,
    stage: Stage,
    mut found: impl FnMut(usize, Footprint),
) {
    for stream in &rows.streams {
        let hash = Repeated::hash_of_stream(&stream.labels) ^ salt;
        let suspects = suspects.of_stream(hash);
        for row in stream.rows.clone() {
            let time = rows.timestamps[row].as_nanos();
            let mut footprint = Footprint::of_times(hash, time, time);
            if !Footprints::overlap(suspects, &footprint) {
                continue;
            }
            if stage > Stage::Times {
                footprint = Footprint::of_entry(hash, time, rows.metadata_of(row), rows.line(row));
            }
            if stage < Stage::Entries || Footprints::overlap(suspects, &footprint) {
                found(row, footprint);
            }
        }
    }
}

/// Returns the batches that the scans of all tenants have seen. Further ones can arrive between these scans.
fn common(
    earlier: Option<BTreeMap<SegmentId, SeqSet>>,
    batches: BTreeMap<SegmentId, SeqSet>,
) -> BTreeMap<SegmentId, SeqSet> {
    let Some(earlier) = earlier else { return batches };
    batches.into_iter().filter_map(|(id, seqs)| Some((id, earlier.get(&id)?.intersection(&seqs)))).collect()
}

/// Maximum streams in the news of a node: its share of all footprints in a mesh of three. They take about 200 MB.
const NEWS_STREAMS_MAX: usize = FOOTPRINTS_MAX as usize / 3;
/// Approximate memory for the first footprints of a stream.
const SELECTED_STREAM_BYTES: usize = 200;
