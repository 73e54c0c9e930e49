//! Finds entries that several nodes have received, so that metric queries count them only once.

use logmesh_logql::{Part, Partial, Repeated, Source};
use logmesh_protocol::rows::Rows;
use tracing::debug;

use super::coordinate::ScanResults;
use super::error::QueryError;
use super::service::QueryService;
use super::tenants::Scope;
use super::wire::{Listing, Outcome, Work};

/// Returns the entries that the result of `part` counts too often, because several nodes have received them. Each node
/// already ignores duplicates among its own entries.
///
/// Searches for these entries separately for each range aggregation of the query. Gives up on an aggregation if a scan
/// fails, or if more than [`ENTRIES_MAX`] entries or [`RANGES_MAX`] time ranges would have to be compared. The query may
/// then count some entries twice.
///
/// Call this before the scan of `part`. In the opposite order, the search could find entries that arrived after the scan,
/// and their number would be subtracted from a result that does not include them.
pub(super) async fn repeated(service: &QueryService, scope: &Scope, part: &Part) -> Option<Rows> {
    if service.live_nodes() == 1 {
        return None;
    }
    let mut repeated = Repeated::default();
    for source in part.sources() {
        if let Err(reason) = add(service, scope, &source, &mut repeated).await {
            debug!(%reason, "search for duplicates failed; the query may count entries twice");
        }
    }
    repeated.into_rows()
}

async fn add(
    service: &QueryService,
    scope: &Scope,
    source: &Source,
    repeated: &mut Repeated,
) -> Result<(), QueryError> {
    let (range, selectors) = (source.range(), vec![source.selector()]);
    let streams = service.scan(scope, Work::Streams { range, selectors, list: Listing::Streams }).await?;
    if !has_shared_streams(&streams) {
        return Ok(());
    }
    // Drop the results before the next scan. They hold a permit to run a query, and the next scan needs a permit, too.
    drop(streams);
    let activity = service.scan(scope, Work::Part(source.activity().map_err(QueryError::invalid)?)).await?;
    let (ranges, entries) = source.shared(&partials(activity));
    if entries > u64::from(ENTRIES_MAX) || ranges.len() > RANGES_MAX {
        debug!(entries, ranges = ranges.len(), "too many entries to compare; the query may count entries twice");
        return Ok(());
    }
    for range in ranges {
        let entries =
            service.scan(scope, Work::Part(source.entries(range, ENTRIES_MAX).map_err(QueryError::invalid)?)).await?;
        repeated.add(partials(entries));
    }
    Ok(())
}

/// Returns whether two nodes have the same stream.
fn has_shared_streams(results: &ScanResults) -> bool {
    let mut seen = std::collections::BTreeSet::new();
    let lists = results.outcomes.iter().filter_map(|outcome| match outcome {
        Outcome::Streams(list) => Some(list),
        Outcome::Partial(_)
        | Outcome::Texts(_)
        | Outcome::Volume(_)
        | Outcome::Patterns(_)
        | Outcome::LevelPatterns(_)
        | Outcome::Samples(_) => None,
    });
    lists.flatten().any(|labels| !seen.insert(labels))
}

fn partials(results: ScanResults) -> Vec<Partial> {
    let partials = results.outcomes.into_iter().filter_map(|outcome| match outcome {
        Outcome::Partial(partial) => Some(partial),
        Outcome::Streams(_)
        | Outcome::Texts(_)
        | Outcome::Volume(_)
        | Outcome::Patterns(_)
        | Outcome::LevelPatterns(_)
        | Outcome::Samples(_) => None,
    });
    partials.collect()
}

/// Maximum entries to compare for each aggregation. A guess: about 20 MB of lines.
const ENTRIES_MAX: u32 = 100_000;
/// Maximum time ranges to compare for each aggregation, because each range needs its own query. A guess.
const RANGES_MAX: usize = 16;
