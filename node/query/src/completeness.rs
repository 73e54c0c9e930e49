//! The completeness of an answer that needs several scans, and callers that accept only complete answers.

use logmesh_protocol::query::Completeness;
use logmesh_runtime::announce::Seen;

use super::error::QueryError;

/// Fails if records may be missing.
pub fn require_complete(completeness: &Completeness) -> Result<(), QueryError> {
    if completeness.complete { Ok(()) } else { Err(QueryError::Incomplete(completeness.warnings())) }
}

/// Adds the names of the nodes whose records may be missing.
pub(crate) fn name_missing(completeness: &mut Completeness, seen: &Seen) {
    let nodes = completeness.missing.iter().map(|missing| missing.node);
    completeness.names = nodes.filter_map(|node| Some((node, seen.name(node)?.clone()))).collect();
}

/// Adds the completeness of one scan to that of an answer that needs several. Each node stays listed once.
pub fn combine(all: &mut Completeness, part: Completeness) {
    all.complete &= part.complete;
    all.notices.extend(part.notices);
    all.names.extend(part.names);
    part.forwarded.into_iter().for_each(|forwarded| all.forwarded.get_or_insert_default().add(forwarded));
    part.archive.into_iter().for_each(|missing| all.note_archive(missing));
    all.unjoined = all.unjoined.take().or(part.unjoined);
    for missing in part.missing {
        match all.missing.iter_mut().find(|known| known.node == missing.node) {
            Some(known) => {
                known.included_until = known.included_until.min(missing.included_until);
                // The scans may have missed the same batches.
                known.at_least_batches = known.at_least_batches.max(missing.at_least_batches);
            }
            None => all.missing.push(missing),
        }
    }
}
