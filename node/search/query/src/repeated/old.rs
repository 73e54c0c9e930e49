//! Finds repeated entries in a mesh with nodes of d39dcb6 or d5ca4a2, which only evaluate LogQL.

use logmesh_logql::{Repeated, Source};
use tracing::debug;

use super::{ENTRIES_MAX, Searched, partials};
use crate::error::QueryError;
use crate::service::QueryService;
use crate::tenants::Scope;
use crate::wire::Work;

/// Fetches all entries at the times at which several nodes have entries of a stream, unless there are too many.
pub(super) async fn search(
    service: &QueryService,
    scope: &Scope,
    source: &Source,
    repeated: &mut Repeated,
) -> Result<Searched, QueryError> {
    let activity = service.scan(scope, Work::Part(source.activity().map_err(QueryError::invalid)?)).await?;
    let (ranges, entries) = source.shared(&partials(activity));
    if entries > u64::from(ENTRIES_MAX) || ranges.len() > RANGES_MAX {
        debug!(entries, ranges = ranges.len(), "too many entries to compare; the query may count entries twice");
        return Ok(Searched::TooManyEntries);
    }
    for range in ranges {
        let entries =
            service.scan(scope, Work::Part(source.entries(range, ENTRIES_MAX).map_err(QueryError::invalid)?)).await?;
        repeated.add(partials(entries));
    }
    Ok(Searched::All)
}

/// Maximum time ranges to compare for each aggregation, because each range needs its own query. A guess.
const RANGES_MAX: usize = 16;
