//! Finds entries that several nodes have received, so that metric queries count them only once.

mod old;
mod search;
mod slots;

use std::collections::BTreeSet;

use logmesh_logql::{Part, Partial, Repeated, Source};
use logmesh_protocol::rows::Rows;
use tracing::debug;

pub(super) use self::search::KnownSlots;
use self::search::Search;
pub(super) use self::slots::{HASHES_MAX, Slot, SlotQuery, Slots, Wanted};
use super::coordinate::ScanResults;
use super::error::QueryError;
use super::service::QueryService;
use super::tenants::Scope;
use super::wire::{Listing, Outcome, Work};

/// Returns the entries that the result of `part` counts too often, because several nodes have received them. Each node
/// already ignores duplicates among its own entries.
///
/// Searches for these entries separately for each range aggregation of the query. Gives up on an aggregation if a scan
/// fails, or if too many entries would have to be compared. The query may then count some entries twice.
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
    let streams =
        shared_streams(service.scan(scope, Work::Streams { range, selectors, list: Listing::Streams }).await?);
    if streams.is_empty() {
        Ok(())
    } else if has_old_nodes(service) {
        old::search(service, scope, source, repeated).await
    } else {
        Search::new(service, scope, source, streams).run(repeated).await
    }
}

/// Returns the hashes of the streams that several nodes have, in ascending order. Drops the results, because they hold a
/// permit to run a query, and the next scan needs one, too.
fn shared_streams(results: ScanResults) -> Vec<u64> {
    let lists = results
        .outcomes
        .iter()
        .filter_map(|outcome| if let Outcome::Streams(list) = outcome { Some(list) } else { None });
    let mut seen = BTreeSet::new();
    let shared: BTreeSet<u64> =
        lists.flatten().filter(|labels| !seen.insert(*labels)).map(Repeated::hash_of_stream).collect();
    shared.into_iter().collect()
}

/// Returns whether a live node cannot decode a [`SlotQuery`].
fn has_old_nodes(service: &QueryService) -> bool {
    let seen = service.coordinator.seen.borrow();
    seen.view.peers.iter().any(|(node, peer)| peer.live && seen.version_with(*node).is_some_and(|version| version < 6))
}

fn partials(results: ScanResults) -> Vec<Partial> {
    let partial = |outcome| if let Outcome::Partial(partial) = outcome { Some(partial) } else { None };
    results.outcomes.into_iter().filter_map(partial).collect()
}

/// Maximum entries to fetch with one scan. A guess: about 20 MB of lines.
const ENTRIES_MAX: u32 = 100_000;
