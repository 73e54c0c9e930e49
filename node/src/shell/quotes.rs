//! Removes the texts of erased lines from saved baselines.

use std::time::Duration;

use logmesh_protocol::replica::{Durability, Replica};
use logmesh_query::Masks;
use logmesh_query::baselines::{Baselines, Version, edit};
use logmesh_runtime::jobs::Failure;
use logmesh_runtime::mesh::Mesh;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::app::App;

/// Conceals each baseline that an erasure reaches, also one that a restore or a returning node brings back.
pub(super) async fn conceal_erased(app: &App) -> Result<(), Failure> {
    let (mut policies, mut deleted) = (app.policies.watch(), app.deleted.clone());
    loop {
        let (table, masks) = (policies.borrow_and_update().clone(), deleted.borrow_and_update().masks.clone());
        let rows = if masks.has_erasures() { Baselines::of(&table).0 } else { Vec::new() };
        for (key, header) in rows.into_iter().filter(|(_, header)| masks.erases_from(header)) {
            // Compressing takes too long for the state machine's task.
            let Some(old) = Version::read(&table, key) else { continue };
            let mut concealed = tokio::task::spawn_blocking(move || old.concealed()).await?;
            let replace = move |old: Version| {
                concealed.header.is_retired = old.header.is_retired;
                concealed
            };
            match edit(&app.policies, key, &header, replace).await {
                Ok(()) => info!(baseline = header.about.name, "texts of a baseline erased"),
                Err(error) => warn!(baseline = header.about.name, %error, "texts of a baseline not erased yet"),
            }
        }
        let changed = tokio::select! {
            changed = policies.changed() => changed,
            changed = deleted.changed() => changed,
        };
        if changed.is_err() {
            return Ok(());
        }
    }
}

/// Waits until no baseline on this node's disk has texts of erased lines. Returns false if that takes too long.
pub(super) async fn wait_until_concealed(mesh: &Mesh, masks: &Masks) -> bool {
    for _ in 0..POLLS_MAX {
        let Some(table) = mesh.ask(|replica: &Replica, _| replica.policies().clone()).await else { return false };
        let rows = Baselines::of(&table).0;
        let concealed = rows.iter().filter(|(_, header)| header.is_concealed);
        let keys: Vec<_> = concealed.map(|(key, _)| (*key).to_owned()).collect();
        let are_durable =
            move |replica: &Replica, _| keys.iter().all(|key| replica.policy_durability(key) == Durability::Durable);
        if !rows.iter().any(|(_, header)| masks.erases_from(header)) && mesh.ask(are_durable).await == Some(true) {
            return true;
        }
        sleep(POLL_PAUSE).await;
    }
    false
}

const POLL_PAUSE: Duration = Duration::from_millis(50);
/// Maximum checks in one wait.
const POLLS_MAX: usize = 100;
