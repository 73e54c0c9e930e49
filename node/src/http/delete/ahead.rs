//! Remembers the deletions of a text that may end before stored entries. A later search cannot tell these from later arrivals.
//!
//! Each such deletion has a policy, whose key ends with the id of its erasure. Older releases store it, and do not read it.

use std::cmp::Reverse;

use logmesh_protocol::deletion::{Deletion, DeletionId};
use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::time::Timestamp;
use logmesh_query::{Scope, Texts};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::policies::PolicyError;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_runtime::recorder::EVENTS_TENANT;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::app::App;

/// The value of the policy. One that cannot be read counts as a doubt.
#[derive(Serialize, Deserialize)]
struct Doubt {
    /// The time before the request searched for its end.
    searched: Timestamp,
    /// The id of a later erasure of the same text. Once it is ordered, only its own doubt counts.
    repeated_by: Option<String>,
}

/// Saves the doubt about a new deletion of `text`, if there is one. Lets it settle the doubts about earlier deletions of this text.
pub(super) async fn record(app: &App, new: &Deletion, text: &str, searched: Timestamp) -> Result<(), PolicyError> {
    if may_miss(app, new, searched).await {
        let row = PolicyRow::new(key(new), json!(Doubt { searched, repeated_by: None }).to_string());
        app.policies.change(|_, _| Ok::<_, PolicyError>([row])).await?;
    }
    let deletions = app.mesh.ask(|replica, _| replica.deletions().clone()).await.ok_or(PolicyError::Stopping)?;
    let covered = deletions.of(&new.tenant).filter(|old| new.start <= old.end && Texts::is_for(old, text));
    for old in Vec::from_iter(covered) {
        if let Some(doubt) = read(&app.policies.table(), old) {
            let value = json!(Doubt { repeated_by: Some(new.erasure().id().to_string()), ..doubt }).to_string();
            // A failure only keeps the warning.
            let _ = app.policies.put(&key(old), value, None).await;
        }
    }
    Ok(())
}

/// Returns the requests that may have left their text in entries that were dated far ahead. `ordered` are those of one tenant whose
/// erasure is ordered. Ends a doubt if a complete search finds no such entries, as after the return of a node.
pub(super) async fn doubted(app: &App, ordered: &[&Deletion]) -> Vec<DeletionId> {
    let table = app.policies.table();
    let is_repeated = |id: &String| ordered.iter().any(|row| row.erasure().id().to_string() == *id);
    let noted = ordered.iter().filter(|row| table.get(&key(row)).is_some()).map(|row| (*row, read(&table, row)));
    let mut open =
        Vec::from_iter(noted.filter(|(_, doubt)| !doubt.iter().flat_map(|it| &it.repeated_by).any(is_repeated)));
    // Entries after one request are also after all earlier ones, so one search that finds some is enough.
    open.sort_by_key(|(row, _)| Reverse(row.end));
    let mut settled = 0;
    while let Some((row, Some(doubt))) = open.get(settled)
        && !may_miss(app, row, doubt.searched).await
    {
        let _ = app.policies.remove(&key(row)).await;
        settled += 1;
    }
    open[settled..].iter().map(|(row, _)| row.id()).collect()
}

/// Returns whether entries may be far ahead now. This also covers the requests that older releases have made.
pub(super) async fn is_doubted_now(app: &App, ordered: &[&Deletion]) -> bool {
    let Some(first) = ordered.iter().filter(|row| Texts::is_of(row)).min_by_key(|row| row.end) else { return false };
    may_miss(app, first, Clock::timestamp()).await
}

async fn may_miss(app: &App, row: &Deletion, searched: Timestamp) -> bool {
    let mut scope = Scope::new(vec![row.tenant.clone()], None);
    // The tenant's own queries must not make this one fail.
    scope.charged = vec![EVENTS_TENANT.to_owned()];
    app.queries.may_be_far_ahead(&scope, row.end, searched).await
}

fn read(table: &PolicyTable, row: &Deletion) -> Option<Doubt> {
    serde_json::from_str(table.get(&key(row))?).ok()
}

fn key(row: &Deletion) -> String {
    format!("{}{}", Kind::TextAhead.prefix(), row.erasure().id())
}
