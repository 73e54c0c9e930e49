//! The completeness of an answer that needs several scans, and callers that accept only complete answers.

use logmesh_protocol::query::{Claim, Completeness};
use logmesh_runtime::announce::Seen;

use super::error::QueryError;

/// Fails unless an answer supports `claim`.
pub fn require(completeness: &Completeness, claim: Claim) -> Result<(), QueryError> {
    if completeness.supports(claim) { Ok(()) } else { Err(QueryError::Incomplete(completeness.warnings())) }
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

#[cfg(test)]
mod tests {
    use logmesh_protocol::id::NodeId;
    use logmesh_protocol::query::{Claim, Completeness, Doubt, MissingFrom, Reason};
    use logmesh_protocol::time::Timestamp;

    #[test]
    fn an_excused_node_does_not_excuse_other_doubts() {
        let (node, time) = (NodeId::from_bytes([0; 32]), Timestamp::from_nanos(1));
        for (doubt, is_settled) in [(Doubt::Sampled, true), (Doubt::LateForwarder, false), (Doubt::Duplicates, false)] {
            let mut said = Completeness::default();
            said.note(MissingFrom { node, reason: Reason::Silent, included_until: Some(time), at_least_batches: 0 });
            said.note_doubt(doubt, "why");
            said.excuse_nodes_after(time);
            assert_eq!((said.supports(Claim::Settled), said.warnings()), (is_settled, vec!["why".to_owned()]));
        }
    }
}
