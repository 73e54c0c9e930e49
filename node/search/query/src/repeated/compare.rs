//! Finds the repeated entries of one aggregation. Asks the nodes for the footprints of their new entries, and narrows the
//! overlaps stage by stage. Only entries with equal stream and time have their lines read.

use std::sync::Arc;

use logmesh_api::explain::Explanation;
use logmesh_logql::{Repeated, Source};
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::clock::Clock;
use logmesh_store::Precision;
use tracing::debug;

use super::{ENTRIES_MAX, Found, REPEATED_BYTES_MAX, Searched, partials};
use crate::compared::{
    Batches, Checked, Comparison, Continued, FOOTPRINTS_MAX, Footprints, HASHES_MAX, NewsQuery, Share, Stage, Surveyed,
    SuspectQuery, Suspects, repeats_within,
};
use crate::coordinate::ScanResults;
use crate::error::QueryError;
use crate::service::QueryService;
use crate::tenants::Scope;
use crate::wire::{Outcome, Work};

/// Adds the repeated entries of `source` to `repeated`.
pub(super) async fn compare(
    service: &QueryService,
    Found { scope, explanation, .. }: &mut Found,
    source: &Source,
    repeated: &mut Repeated,
) -> Result<Searched, QueryError> {
    let (memory, streams) = (&service.comparisons, (&scope.tenants, &scope.selector, source.selector()));
    let moved = scope.pacing.only.as_ref().map(|only| only.node);
    let name = memory.name((&streams, scope.reading.is_gathered, moved, source.text()));
    let (selector, base) = (memory.name(&streams), memory.best(name, source.range()));
    let range = with_future(source.range());
    let mut search = Search { service, scope, source, range, explanation, was_complete: false, is_valid: true };
    let (mut comparison, stage, suspects) = search.suspects(selector, base).await?;
    search.resolve(&mut comparison, stage, suspects).await?;
    repeated.extend(&comparison.repeated);
    let searched = comparison.skipped.map_or(Searched::All, |(_, why)| why);
    if search.is_valid && !comparison.is_empty() && !scope.reading.has_moved() {
        memory.keep(name, Arc::new(comparison));
    }
    Ok(searched)
}

struct Search<'a> {
    service: &'a QueryService,
    scope: &'a Scope,
    source: &'a Source,
    /// The times to compare.
    range: TimeRange,
    explanation: &'a mut Explanation,
    /// Whether the answer with the new footprints was complete.
    was_complete: bool,
    /// Whether later queries may use the result. A node that has failed since its first answer may have other entries.
    is_valid: bool,
}

/// The result of a stage.
enum Narrowed {
    Suspects(Footprints),
    /// The suspects have at least this many entries, which are too many for one request.
    TooMany(u64),
}

impl Search<'_> {
    /// Returns `base` with the new batches, the suspects among their entries, and the first stage that these need.
    async fn suspects(
        &mut self,
        selector: u64,
        mut base: Arc<Comparison>,
    ) -> Result<(Comparison, Stage, Footprints), QueryError> {
        let (memory, mut was_outdated, mut has_read) = (&self.service.comparisons, false, false);
        let (mut precision, mut repeats) = (memory.precision(selector), Footprints::default());
        loop {
            if !base.is_recent_for(self.source.range()) && !std::mem::replace(&mut has_read, true) {
                let checked = self.checked().await?;
                if base.is_behind(&checked, self.range) {
                    base = Arc::new(Comparison::of_checked(&checked, self.range));
                    (repeats, was_outdated) = (checked.repeats, false);
                }
            }
            match self.continued(base.clone(), precision).await? {
                Continued::Outdated(_) if was_outdated => base = Arc::new(Comparison::empty()),
                Continued::Outdated(rest) => (base, was_outdated) = (Arc::new(rest), true),
                Continued::Suspects(comparison, Suspects { overlapping, stage, unlisted }) => {
                    let mut is_coarse = precision == Precision::Streams && !overlapping.is_empty();
                    let more = if is_coarse {
                        Footprints::default()
                    } else {
                        self.of_shared_streams(&unlisted, &repeats).await?
                    };
                    is_coarse |= precision == Precision::Streams && !more.intersection(&unlisted).is_empty();
                    memory.note(selector, precision, is_coarse || stage < Stage::Entries);
                    if !is_coarse {
                        return Ok((
                            comparison,
                            if more.is_empty() { stage } else { Stage::Times },
                            overlapping.union(&more),
                        ));
                    }
                    precision = Precision::Pushes;
                }
            }
        }
    }

    async fn checked(&self) -> Result<Checked, QueryError> {
        let (store, tenants, range) =
            (self.service.coordinator.local.store.clone(), self.scope.tenants.clone(), self.range);
        self.service.run_blocking(move || Checked::read(&store, &tenants, range)).await
    }

    /// Narrows suspects and [`Checked::repeats`] to the streams that several scans have in their times.
    async fn of_shared_streams(
        &mut self,
        suspects: &Footprints,
        repeats: &Footprints,
    ) -> Result<Footprints, QueryError> {
        let Some(range) = suspects.range_with(repeats) else { return Ok(Footprints::default()) };
        let (selector, precision, footprints_max) = (self.source.selector(), Precision::Streams, self.share_max());
        let query = NewsQuery { range, selector, known: Batches::new(), known_range: range, precision, footprints_max };
        let answers = surveyed(self.ask_further(Work::News(Box::new(query))).await?);
        let shared = self.overlaps(answers).await?;
        Ok(shared.intersection(suspects).union(&repeats_within(repeats, &shared)))
    }

    /// Asks the nodes for the footprints that `base` lacks.
    async fn continued(&mut self, base: Arc<Comparison>, precision: Precision) -> Result<Continued, QueryError> {
        let (asked, selector, footprints_max) = (self.source.range(), self.source.selector(), self.share_max());
        let (range, known_range) = (self.range, base.range);
        let query = NewsQuery { range, selector, known: base.known(range), known_range, precision, footprints_max };
        let results = self.service.scan(self.scope, Work::News(Box::new(query))).await?;
        self.explanation.add(&results.explanation);
        self.was_complete = results.completeness.complete;
        let answers = surveyed(results);
        let bytes = answers.iter().map(Surveyed::size_bytes).sum::<usize>() + base.size_bytes();
        let continued = self.compute(bytes, move || {
            let share = |Surveyed { footprints, batches, deletions, .. }| {
                Some(Share { batches, deletions, footprints: Footprints::decode(&footprints)? })
            };
            let news: Vec<Share> = answers.into_iter().map(share).collect::<Option<_>>()?;
            let hashes = news.iter().flat_map(|share| share.footprints.iter()).filter(|it| it.hash != 0).count();
            let mut continued = base.continued((asked, range), news);
            if let Continued::Suspects(next, ..) = &mut continued {
                next.keep_latest(if precision == Precision::Streams { 0 } else { LATEST_MAX });
            }
            Some((continued, hashes as u64))
        });
        let (continued, hashes) = continued.await?;
        self.service.metrics.compared_hashes.inc_by(hashes);
        Ok(continued)
    }

    /// Takes suspects through the remaining stages, and adds the result to `comparison`.
    async fn resolve(&mut self, comparison: &mut Comparison, first: Stage, all: Footprints) -> Result<(), QueryError> {
        // The first footprints ignore filters and deletions.
        let first = if all.len() > ENTRIES_MAX as usize { first.min(Stage::Hashes) } else { first };
        let (mut pending, mut requests) = (vec![(first, all)], 0);
        while let Some((stage, suspects)) = pending.pop() {
            if suspects.is_empty() {
                continue;
            }
            requests += 1;
            if stage == Stage::Entries {
                self.fetch(comparison, &suspects).await?;
                continue;
            }
            if requests > REQUESTS_MAX {
                comparison.skip(&suspects, Searched::TooManyEntries);
                continue;
            }
            match self.narrow(stage, &suspects).await? {
                Narrowed::Suspects(found) if stage == Stage::Times => pending.push((Stage::Hashes, found)),
                Narrowed::Suspects(found) => pending.push((Stage::Entries, found)),
                Narrowed::TooMany(entries) => match suspects.split((2 * entries / FOOTPRINTS_MAX).clamp(4, 16)) {
                    parts if parts.len() > 1 && entries <= HASHES_MAX => {
                        pending.extend(parts.into_iter().map(|part| (stage, part)));
                    }
                    _ => {
                        debug!(entries, "too many entries to compare; the query may count entries twice");
                        comparison.skip(&suspects, Searched::TooManyEntries);
                    }
                },
            }
        }
        Ok(())
    }

    async fn narrow(&mut self, stage: Stage, suspects: &Footprints) -> Result<Narrowed, QueryError> {
        let answers = surveyed(self.scan(stage, suspects).await?);
        let entries = answers.iter().fold(0u64, |sum, answer| sum.saturating_add(answer.entries));
        if answers.iter().any(|answer| answer.entries > 0 && answer.footprints.is_empty()) {
            return Ok(Narrowed::TooMany(entries.min(HASHES_MAX + 1)));
        }
        let metrics = &self.service.metrics;
        if stage == Stage::Times { &metrics.compared_timestamps } else { &metrics.compared_lines }.inc_by(entries);
        Ok(Narrowed::Suspects(self.overlaps(answers).await?.intersection(suspects)))
    }

    /// Returns the footprints that several answers have.
    async fn overlaps(&self, answers: Vec<Surveyed>) -> Result<Footprints, QueryError> {
        let overlaps = self.compute(answers.iter().map(Surveyed::size_bytes).sum(), move || {
            let sets: Vec<_> = answers.iter().map(|it| Footprints::decode(&it.footprints)).collect::<Option<_>>()?;
            Some(Footprints::union_and_overlaps(&Vec::from_iter(&sets)).1)
        });
        overlaps.await
    }

    /// Fetches the entries of `suspects`, and adds those that several scans have to `comparison`.
    async fn fetch(&mut self, comparison: &mut Comparison, suspects: &Footprints) -> Result<(), QueryError> {
        if suspects.len() > ENTRIES_MAX as usize || comparison.repeated.size_bytes() > REPEATED_BYTES_MAX {
            comparison.skip(suspects, Searched::TooManyRepeated);
            return Ok(());
        }
        let entries = partials(self.scan(Stage::Entries, suspects).await?);
        self.service.metrics.compared_lines.inc_by(suspects.len() as u64);
        comparison.repeated.add(entries);
        Ok(())
    }

    async fn scan(&mut self, stage: Stage, suspects: &Footprints) -> Result<ScanResults, QueryError> {
        let range = suspects.range().expect("the caller has suspects");
        let part = self.source.entries(range, ENTRIES_MAX).map_err(QueryError::invalid)?;
        let suspects = suspects.coarsened(ENTRIES_MAX as usize).encode();
        let query = SuspectQuery { part, suspects, stage, entries_max: self.share_max() };
        self.ask_further(Work::Suspects(Box::new(query))).await
    }

    async fn ask_further(&mut self, work: Work) -> Result<ScanResults, QueryError> {
        let results = self.service.scan(self.scope, work).await?;
        self.explanation.add(&results.explanation);
        self.is_valid &= results.completeness.complete || !self.was_complete;
        Ok(results)
    }

    /// Returns the maximum footprints of one node.
    fn share_max(&self) -> u64 {
        FOOTPRINTS_MAX / self.service.live_nodes() as u64
    }

    /// Runs `work` over `bytes` of input, on another thread if that is worth it. It returns `None` for malformed footprints.
    async fn compute<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> Option<T> + Send + 'static,
    ) -> Result<T, QueryError> {
        let done = if bytes <= SHORT_BYTES_MAX { work() } else { self.service.run_blocking(work).await? };
        done.ok_or_else(|| QueryError::NodeFailed("a node has sent malformed footprints".to_owned()))
    }
}

/// Returns the footprints of all scans. Drops the rest, because it holds a permit that the next scan needs.
fn surveyed(results: ScanResults) -> Vec<Surveyed> {
    let surveyed = |outcome| if let Outcome::Surveyed(surveyed) = outcome { Some(surveyed) } else { None };
    results.outcomes.into_iter().filter_map(surveyed).collect()
}

/// Extends a range that ends about now to the end of its window. The next query then need not look for later entries in
/// the batches that this one compares.
fn with_future(range: TimeRange) -> TimeRange {
    let last = range.end.saturating_sub(std::time::Duration::from_nanos(1));
    let is_recent = last >= Clock::timestamp().saturating_sub(RECENT);
    TimeRange { end: if is_recent { range.end.max(Window::of(last).end()) } else { range.end }, ..range }
}

/// Number of the latest footprints that a comparison keeps apart. Pushes that arrive out of order need them. They take 1 MB.
const LATEST_MAX: usize = 1 << 15;
/// Maximum requests for the suspects of an aggregation.
const REQUESTS_MAX: u32 = 256;
/// Maximum size of footprints that are compared in less time than it takes to pass them to another thread. A guess.
const SHORT_BYTES_MAX: usize = 16 << 10;
/// Maximum age of the end of a range that ends about now.
const RECENT: std::time::Duration = std::time::Duration::from_secs(10);
