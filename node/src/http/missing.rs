//! Writes why an answer is incomplete: as sentences for people, and as fields for programs.

use logmesh_protocol::query::{Arrival, Claim, Completeness, MissingFrom, Reason};
use logmesh_runtime::clock::rfc3339;
use serde_json::{Map, Value, json};

/// Returns the fields `doubts`, `warnings`, `missing` and `late_forwarders`, unless they are empty. `forwarders` repeats the header
/// for answers in parts, unless it is `complete`.
pub(super) fn fields(completeness: &Completeness) -> Map<String, Value> {
    let unjoined = completeness.unjoined.iter().map(|message| json!({ "reason": "unjoined", "message": message }));
    let archive = completeness.archive.iter();
    let archive = archive.map(|it| json!({ "reason": "archive", "object": it.object, "message": it.message }));
    let missing: Vec<Value> =
        unjoined.chain(completeness.missing.iter().map(|it| to_json(completeness, it))).chain(archive).collect();
    let late = completeness.forwarded.iter().flat_map(|forwarded| &forwarded.named);
    let late = late.map(|(host, (_, until))| json!({ "host": host, "included_until": until.map(rfc3339) })).collect();
    let warnings = completeness.warnings().into_iter().map(Value::from).collect();
    let doubts = completeness.doubts().into_iter().map(|(doubt, message)| {
        json!({ "reason": doubt.word(), "gap": doubt.prevents(Claim::Representative), "message": message })
    });
    let lists = [("doubts", doubts.collect()), ("late_forwarders", late), ("missing", missing), ("warnings", warnings)];
    let lists = lists.into_iter().filter(|(_, list)| !list.is_empty()).map(|(name, list)| (name, list.into()));
    let arrival = completeness.forwarded.as_ref().map(|it| it.arrival).filter(|arrival| *arrival != Arrival::Complete);
    let arrival = arrival.map(|arrival| ("forwarders", arrival.word().into()));
    lists.chain(arrival).map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Returns [`fields`] as text that continues a JSON object.
pub(super) fn fields_text(completeness: &Completeness) -> String {
    fields(completeness).iter().map(|(name, value)| format!(",\"{name}\":{value}")).collect()
}

fn to_json(completeness: &Completeness, missing: &MissingFrom) -> Value {
    let (reason, since) = match missing.reason {
        Reason::Away { since } => ("away", since),
        Reason::Silent => ("silent", None),
        Reason::Refused => ("refused", None),
        Reason::OtherMembers => ("other_members", None),
        Reason::Unreadable => ("unreadable", None),
        Reason::LostStore => ("lost_store", None),
        Reason::GivenUp => ("given_up", None),
        Reason::OtherDeletions => ("other_deletions", None),
    };
    json!({
        "node": missing.node.to_string(),
        "reason": reason,
        "away_since": since.map(rfc3339),
        "included_until": missing.included_until.map(rfc3339),
        "at_least_batches": missing.at_least_batches,
        "message": completeness.warning(missing),
    })
}
