//! Finds entries that several nodes have received, so that metric queries count them only once.
//!
//! Nodes compare footprints (`compare.rs`). A background job does most of the comparison in advance (`checker.rs`).

mod checker;
mod checking;
mod compare;
mod moved;

use std::time::{Duration, Instant};

use logmesh_api::explain::Explanation;
use logmesh_logql::{Part, Partial, QueryParams, Repeated, parse, plan};
use logmesh_protocol::deletion::DeletionId;
use logmesh_protocol::member::MemberRow;
use logmesh_protocol::query::{Completeness, Doubt};
use logmesh_protocol::rows::Rows;
use logmesh_protocol::time::{TimeRange, Timestamp};
use tracing::debug;

use self::moved::compare_parts;
use super::compared::Searched;
use super::coordinate::ScanResults;
use super::error::QueryError;
use super::pacing::Moving;
use super::service::QueryService;
use super::tenants::{Reading, Scope};
use super::unshared::{Sharing, Unshared};
use super::wire::Work;

impl QueryService {
    /// Returns the doubt about an estimate from the lines of `part`, from which repeated entries cannot be subtracted. The
    /// caller must hold no permit.
    pub(super) async fn double_weight(&self, scope: &Scope, part: Option<Part>) -> Completeness {
        let mut said = Completeness::default();
        if let Some(part) = part {
            let found = Box::pin(repeated(self, &scope.moving(Moving::Restarts), &part)).await;
            let is_inside = |time: &Timestamp| part.range().start <= *time && *time < part.range().end;
            let has_repeats = found.rows.is_some_and(|rows| rows.timestamps.iter().any(is_inside));
            if has_repeats || found.has_failed || found.searched > Searched::All {
                said.note_doubt(Doubt::DoubleWeight, DOUBLE_WEIGHT);
            }
        }
        said
    }

    /// Forgets the repeated entries of earlier queries at each erasure. Ends when the node stops.
    pub async fn forget_erased(&self) {
        let (mut deleted, mut erasures) = (self.coordinator.local.deleted.clone(), self.erasures());
        while deleted.changed().await.is_ok() {
            erasures = self.forget_if_erased(&erasures);
        }
    }

    /// Forgets all repeated entries, unless the erasures are still those of `before`. Returns the erasures.
    fn forget_if_erased(&self, before: &[DeletionId]) -> Vec<DeletionId> {
        let erasures = self.erasures();
        if erasures != before {
            self.comparisons.clear();
        }
        erasures
    }

    fn erasures(&self) -> Vec<DeletionId> {
        self.coordinator.local.deleted.borrow().masks.erasures()
    }
}

/// Returns a count of the lines of a log query, unless it is invalid or the range is empty.
pub(super) fn count_of(query: &str, range: TimeRange) -> Option<Part> {
    let count = parse(&format!("sum(count_over_time({query}\n[{}ns]))", range.nanos())).ok()?;
    plan(&count, &QueryParams::instant(range.end.saturating_sub(Duration::from_nanos(1)))).ok()?.part().cloned()
}

/// Runs the first scan of `part`. Returns the entries that its results count too often, and the results.
///
/// Rules and dashboards repeat their queries. If no stream was on several nodes the last time, the scan runs without a
/// search, and its results are valid if that is still so.
pub(super) async fn scan_with_repeated(
    service: &QueryService,
    scope: &Scope,
    part: &Part,
) -> Result<(Option<Rows>, ScanResults), QueryError> {
    let key = Unshared::key(scope, part);
    if service.unshared.contains(key) {
        let mut results = service.scan(&scope.moving(Moving::Compares), service.first_scan(part)).await?;
        if !results.sharing.is_possible() {
            compare_parts(service, scope, part, &mut results).await;
            service.note_query(&results.completeness);
            return Ok((None, results));
        }
    }
    let (rows, results) = search_and_scan(service, scope, part, service.first_scan(part)).await?;
    service.note_query(&results.completeness);
    service.unshared.set(key, part.is_metric() && !results.sharing.is_possible() && !results.reading.is_gathered);
    Ok((rows, results))
}

/// Returns the entries that the result of `work` for `part` counts too often, and that result. Begins again if a batch has
/// moved to another node in between.
pub(super) async fn search_and_scan(
    service: &QueryService,
    scope: &Scope,
    part: &Part,
    work: Work,
) -> Result<(Option<Rows>, ScanResults), QueryError> {
    let began = Instant::now();
    for attempt in 1..=QUICK_ATTEMPTS_MAX {
        let is_last = attempt == QUICK_ATTEMPTS_MAX || attempt >= ATTEMPTS_MAX && began.elapsed() > QUICK;
        // A slow node may cost one attempt, so that the others remain for records that move.
        let moving = if attempt == 1 { Moving::Restarts } else { Moving::Forbidden };
        let found = repeated(service, &scope.moving(moving), part).await;
        if found.scope.reading.has_moved() && !is_last {
            continue;
        }
        let mut results = service.scan(&found.scope.moving(Moving::Compares), work.clone()).await?;
        if !results.reading.has_moved() || is_last {
            found.warn(&results.sharing, &mut results.completeness);
            results.explanation.add_reads(&found.explanation);
            compare_parts(service, scope, part, &mut results).await;
            return Ok((found.rows, results));
        }
    }
    unreachable!("the last attempt returns")
}

/// Returns the entries that the result of `part` counts too often, because several nodes have received them. Each node
/// already ignores duplicates among its own entries.
///
/// Searches for these entries separately for each range aggregation of the query. Gives up on an aggregation if a scan
/// fails, or if too many entries would have to be compared. The query may then count some entries twice.
///
/// Call this before the scan of `part`. In the opposite order, the search could find entries that arrived after the scan,
/// and their number would be subtracted from a result that does not include them.
async fn repeated(service: &QueryService, scope: &Scope, part: &Part) -> Found {
    let (rows, has_failed, explanation) = Default::default();
    let mut found = Found { scope: scope.clone(), rows, searched: Searched::All, has_failed, explanation };
    if part.sources().is_empty() {
        return found;
    }
    let reads_archive = service.coordinator.reads_archive(part.range()).await;
    if service.live_nodes() == 1 && !reads_archive {
        return found;
    }
    let copies = usize::from(service.coordinator.settings.current().copies);
    let placement = service.coordinator.mesh.ask(move |replica, _| {
        let table = replica.members_table();
        (table.rows().any(MemberRow::has_released), table.members().count() <= copies)
    });
    let (has_released, is_mirrored) = placement.await.unwrap_or_default();
    found.scope.reading = Reading::steady(false);
    found.search(service, part).await;
    if found.searched > Searched::All && (has_released && is_mirrored || reads_archive) {
        found.scope.reading = Reading::steady(true);
        found.search(service, part).await;
    }
    found
}

/// The result of a search for repeated entries.
struct Found {
    /// The scope with which the query must scan, so that each node reads what it has read for the search.
    scope: Scope,
    rows: Option<Rows>,
    searched: Searched,
    /// Whether a scan of the search has failed.
    has_failed: bool,
    explanation: Explanation,
}

impl Found {
    fn warn(&self, sharing: &Sharing, said: &mut Completeness) {
        match self.searched {
            Searched::TooManyRepeated => said.note_doubt(Doubt::Duplicates, TOO_MANY_REPEATED),
            Searched::All | Searched::TooManyEntries if self.has_failed && sharing.is_possible() => {
                said.note_doubt(Doubt::Duplicates, NOT_COMPARED)
            }
            Searched::TooManyEntries => said.note_doubt(Doubt::Duplicates, TOO_MANY_ENTRIES),
            Searched::All => {}
        }
    }

    async fn search(&mut self, service: &QueryService, part: &Part) {
        let (mut repeated, erasures) = (Repeated::default(), service.erasures());
        (self.searched, self.has_failed) = (Searched::All, false);
        for source in part.sources() {
            let searched = compare::compare(service, self, &source, &mut repeated).await;
            service.forget_if_erased(&erasures);
            let searched = searched.inspect_err(|reason| debug!(%reason, "search for duplicates failed"));
            self.has_failed |= searched.is_err();
            self.searched = self.searched.max(searched.unwrap_or(Searched::All));
        }
        self.rows = repeated.into_rows();
    }
}

fn partials(results: ScanResults) -> Vec<Partial> {
    super::passes::partials(results.outcomes)
}

const TOO_MANY_REPEATED: &str =
    "too many entries were sent twice, so some count twice; query a shorter time or fewer streams";
const TOO_MANY_ENTRIES: &str = "the nodes have too many entries to compare, so any that were sent to two nodes count twice; \
                                query a shorter time or fewer streams";
const NOT_COMPARED: &str = "the nodes could not compare their entries, so those that were sent twice may count twice";
const DOUBLE_WEIGHT: &str =
    "entries that were sent to two nodes may count twice in this estimate; a metric query is exact";
/// Maximum times that a query searches and scans while batches move.
const ATTEMPTS_MAX: u32 = 3;
/// Maximum attempts while the query is younger than `QUICK`. Nodes drop the segments of an archived hour one after the other.
const QUICK_ATTEMPTS_MAX: u32 = 16;
const QUICK: Duration = Duration::from_secs(10);
/// Maximum entries to fetch with one scan. A guess: about 20 MB of lines.
const ENTRIES_MAX: u32 = 100_000;
/// Size of the repeated entries of an aggregation above which no further ones are fetched.
const REPEATED_BYTES_MAX: usize = 32 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_complete_only_if_all_entries_were_compared() {
        for searched in [Searched::All, Searched::TooManyEntries, Searched::TooManyRepeated] {
            let (scope, (rows, has_failed, explanation)) = (Scope::new(Vec::new(), None), Default::default());
            let mut said = Completeness::default();
            Found { scope, rows, searched, has_failed, explanation }.warn(&Sharing::default(), &mut said);
            assert_eq!(said.complete, searched == Searched::All, "{searched:?}");
        }
    }
}
