//! Finds the entries that several parts of a moved scan have read. The slow node would have counted each of them once.
//!
//! The parts are fixed sets of batches, so this search can follow their scans, and the results of all other nodes stay valid.

use std::sync::Arc;

use logmesh_logql::Part;

use super::{Sharing, repeated};
use crate::coordinate::ScanResults;
use crate::pacing::{Only, Pacing};
use crate::service::QueryService;
use crate::tenants::{Reading, Scope};

/// Adds to `results` the entries that they count too often because scans have moved.
pub(super) async fn compare_parts(service: &QueryService, scope: &Scope, part: &Part, results: &mut ScanResults) {
    let (Some(admitted), mut unknown) = (&results.admitted, Sharing::default()) else { return };
    unknown.add_scan(None);
    for (node, parts) in std::mem::take(&mut results.moved).into_iter().filter(|(_, parts)| !parts.is_empty()) {
        let only = Some(Arc::new(Only { node, parts, admitted: admitted.beside() }));
        let scope =
            Scope { pacing: Pacing { only, ..Pacing::default() }, reading: Reading::default(), ..scope.clone() };
        let found = Box::pin(repeated(service, &scope, part)).await;
        found.warn(&unknown, &mut results.completeness);
        results.repeated_in_parts.extend(found.rows);
    }
}
