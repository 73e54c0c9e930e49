//! Removes the quotes of erased records and texts from the policies and the saved alerts, and their old values from the disk.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use logmesh_alerts::duties::clean_saved;
use logmesh_alerts::ruler::without_erased;
use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::replica::{Durability, Replica};
use logmesh_query::{Masks, Texts};
use logmesh_runtime::jobs::Outcome;
use logmesh_runtime::mesh::Mesh;
use logmesh_runtime::policies::PolicyError;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_store::{PurgeError, Store};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::quotes::{Quote, examine};
use crate::services::Services;

/// The result of the last check of the policies.
#[derive(Default)]
struct Survey {
    table: Arc<PolicyTable>,
    masks: Arc<Masks>,
    /// The keys of the rows with quotes.
    quoting: BTreeSet<String>,
    /// Whether files may have an old value with a quote.
    has_residue: bool,
}

/// Replaces each policy with a quote, also one that a restore or a returning node brings back.
pub async fn remove(services: &Services) -> Outcome {
    let (mut policies, mut deleted) = (services.policies.watch(), services.deleted.clone());
    // The last run may have ended before its purge, or could not read the erasure.
    let has_residue = !deleted.borrow().masks.erased_texts.is_empty();
    let mut survey = Survey { has_residue, ..Survey::default() };
    loop {
        let (table, masks) = (policies.borrow_and_update().clone(), deleted.borrow_and_update().masks.clone());
        let replacements;
        (replacements, survey) = spawn_blocking(move || (survey.update(table, masks), survey)).await?;
        for (old, new) in replacements {
            replace(services, old, new).await;
        }
        if survey.has_residue {
            let (store, mesh, masks) = (services.store.clone(), services.mesh.clone(), survey.masks.clone());
            let purge = move || clean_settings(&store, &mesh, &masks).and_then(|()| store.purge_settings());
            let purged = spawn_blocking(purge).await?;
            survey.has_residue = purged.inspect_err(|error| warn!(%error, "old policies not removed yet")).is_err();
        }
        let changed = tokio::select! {
            changed = policies.changed() => changed,
            changed = deleted.changed() => changed,
            () = sleep(RETRY_PAUSE), if survey.has_residue => Ok(()),
        };
        if changed.is_err() {
            return Ok(());
        }
    }
}

/// Blocks until the present policies and saved alerts on this node's disk have no quote that a node can remove.
pub(crate) fn clean_settings(store: &Store, mesh: &Mesh, masks: &Masks) -> Result<(), PurgeError> {
    let runtime = Handle::current();
    let table = runtime.block_on(mesh.ask(|replica, _| replica.policies().clone())).ok_or(PurgeError::InUse)?;
    let quoting = table.rows().filter(|row| matches!(examine(masks, row), Some(Quote::Replaced(_))));
    let quoting: Arc<[PolicyRow]> = quoting.cloned().collect();
    for _ in 0..POLLS_MAX {
        let quoting = quoting.clone();
        let is_clean = move |replica: &Replica, _| {
            let table = replica.policies();
            quoting.iter().all(|row| table.row(&row.key) != Some(row))
                && table.rows().all(|row| replica.policy_durability(&row.key) == Durability::Durable)
        };
        if runtime.block_on(mesh.ask(is_clean)).ok_or(PurgeError::InUse)? {
            return Ok(clean_saved(store, &|state| without_erased(masks, state))?);
        }
        std::thread::sleep(POLL_PAUSE);
    }
    Err(PurgeError::InUse)
}

async fn replace(services: &Services, old: PolicyRow, new: PolicyRow) {
    let kind = Kind::of(&old.key).declared().one;
    let row = move |replica: &Replica, _| {
        Ok::<_, PolicyError>((replica.policies().row(&old.key) == Some(&old)).then_some(new))
    };
    match services.policies.change(row).await {
        Ok(()) => info!("texts of {kind} erased"),
        Err(error) => warn!(%error, "texts of {kind} not erased yet"),
    }
}

impl Survey {
    /// Examines the rows that may have changed their verdict. Returns those to replace, each with its successor.
    fn update(&mut self, table: Arc<PolicyTable>, masks: Arc<Masks>) -> Vec<(PolicyRow, PolicyRow)> {
        let (has_new_masks, quoting) = (!Arc::ptr_eq(&masks, &self.masks), std::mem::take(&mut self.quoting));
        let mut replacements = Vec::new();
        for row in table.rows().take_while(|_| masks.has_erasures()) {
            let (has_changed, was_quoting) = (self.table.row(&row.key) != Some(row), quoting.contains(&row.key));
            // A row and its blanked or removed successor can both arrive between two looks.
            let is_blanked =
                || !masks.erased_texts.is_empty() && row.value.as_ref().is_none_or(|it| it.contains(Texts::BLANK));
            self.has_residue |= has_changed && (was_quoting || is_blanked());
            let is_open = has_new_masks || has_changed || was_quoting;
            let Some(quote) = is_open.then(|| examine(&masks, row)).flatten() else { continue };
            self.quoting.insert(row.key.clone());
            if let Quote::Replaced(new) = quote {
                replacements.push((row.clone(), new));
            }
        }
        (self.table, self.masks) = (table, masks);
        replacements
    }
}

const POLL_PAUSE: Duration = Duration::from_millis(50);
/// Maximum checks in one wait.
const POLLS_MAX: usize = 100;
/// Time after a failed purge until the next.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
