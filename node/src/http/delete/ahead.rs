//! Remembers the deletions of a text that may end before stored entries. A later search cannot tell these from later arrivals.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use logmesh_protocol::deletion::{Deletion, DeletionId};
use logmesh_query::{Scope, Texts};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::policies::PolicyError;
use logmesh_runtime::policies::text_ahead::Doubt;
use logmesh_runtime::recorder::EVENTS_TENANT;
use serde_json::json;

use crate::app::App;

/// Saves the doubt about a new deletion of `text`, if there is one. Lets it settle the doubts about earlier deletions of this text.
pub(super) async fn record(app: &App, new: &Deletion, text: &str) -> Result<(), PolicyError> {
    if app.queries.may_have_text_after(&scope(new), new).await {
        let row = Doubt::default().to_row(&app.policies.table(), new, Clock::timestamp());
        app.policies.change(|_, _| Ok::<_, PolicyError>([row])).await?;
    }
    let deletions = app.mesh.ask(|replica, _| replica.deletions().clone()).await.ok_or(PolicyError::Stopping)?;
    let covered = deletions.of(&new.tenant).filter(|old| new.start <= old.end && Texts::is_for(old, text));
    for old in Vec::from_iter(covered) {
        if let Some(doubt) = Doubt::read(&app.policies.table(), old) {
            let value = json!(Doubt { repeated_by: Some(new.erasure().id().to_string()), ..doubt }).to_string();
            // A failure only keeps the warning.
            let _ = app.policies.put(&Doubt::key(old), value, None).await;
        }
    }
    Ok(())
}

/// Returns the requests that may have left their text in entries that were dated ahead. `ordered` are those of one tenant whose
/// erasure is ordered. Ends a doubt if a complete search finds the text in no later entry, as after the return of a node.
pub(super) async fn doubted(app: &App, ordered: &[&Deletion]) -> Vec<DeletionId> {
    let table = app.policies.table();
    let is_repeated = |id: &String| ordered.iter().any(|row| row.erasure().id().to_string() == *id);
    let noted = ordered.iter().filter_map(|row| Some((*row, Doubt::read(&table, row)?)));
    let mut open = Vec::from_iter(noted.filter(|(_, doubt)| !doubt.repeated_by.iter().any(is_repeated)));
    // The latest request has the fewest entries to read.
    open.sort_by_key(|(row, _)| Reverse(row.end));
    let (began, mut ids) = (Instant::now(), Vec::new());
    for (row, doubt) in open {
        let may_end = !doubt.is_restored && began.elapsed() < SEARCHES_MAX;
        if may_end && !app.queries.may_have_text_after(&scope(row), row).await {
            let removal = table.remove(&Doubt::key(row));
            let _ = app.policies.change(|_, _| Ok::<_, PolicyError>(removal)).await;
        } else {
            ids.push(row.id());
        }
    }
    ids
}

/// Returns whether entries may be far ahead now. This also covers the requests that older releases have made.
pub(super) async fn is_doubted_now(app: &App, ordered: &[&Deletion]) -> bool {
    let Some(first) = ordered.iter().filter(|row| Texts::is_of(row)).min_by_key(|row| row.end) else { return false };
    app.queries.may_be_far_ahead(&scope(first), first.end, Clock::timestamp()).await
}

fn scope(row: &Deletion) -> Scope {
    let mut scope = Scope::new(vec![row.tenant.clone()], None);
    // The tenant's own queries must not make this one fail.
    scope.charged = vec![EVENTS_TENANT.to_owned()];
    scope
}

/// The time after which a call of the status begins no further search. The other doubts stay.
const SEARCHES_MAX: Duration = Duration::from_secs(5);
