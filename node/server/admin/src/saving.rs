//! Saves the changes of shared things with their [versions](crate::versions), and settles their forks.

pub mod present;
#[cfg(test)]
mod tests;

use std::time::Duration;

use logmesh_protocol::level::Feature;
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::replica::Replica;
use logmesh_runtime::jobs::Outcome;
use logmesh_runtime::policies::slots::Writer;
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use tokio::sync::MutexGuard;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use crate::dashboards;
use crate::services::{Services, agreed};
use crate::versions::Planned;

/// Makes the change that `plan` derives from the policies, and records the versions of what it changes. The caller has the
/// [turn](logmesh_runtime::policies::Policies::operator_turn), so no other change on this node comes between.
pub async fn write<T: Send + 'static, E: From<PolicyError> + Send + 'static>(
    services: &Services,
    _turn: &MutexGuard<'_, ()>,
    author: Option<String>,
    plan: impl FnOnce(&PolicyTable, Writer) -> Planned<T, E> + Send + 'static,
) -> Result<T, E> {
    let (node, records) = (services.node, services.mesh.level().has(Feature::Versions));
    let state = move |replica: &Replica, now| (replica.policies().clone(), Writer::of(replica, node, now));
    let (table, writer) = services.mesh.ask(state).await.ok_or(PolicyError::Stopping)?;
    // Planning takes too long for the state machine.
    let planned = spawn_blocking(move || {
        let (answer, mut rows) = plan(&table, writer)?;
        rows.extend(if records { present::record(&table, &rows, author.as_ref(), writer) } else { Vec::new() });
        Ok::<_, E>((answer, rows))
    });
    let (answer, rows) = planned.await.map_err(|_| PolicyError::Stopping)??;
    services.policies.change(move |_, _| Ok::<_, E>(rows)).await?;
    Ok(answer)
}

/// Ends each fork with a version that includes its sides. Only the first live member does that, and only when the live members
/// agree, because the rows of a side arrive one by one.
pub async fn settle(services: &Services) -> Outcome {
    let (mut policies, own) = (services.policies.watch(), services.node);
    loop {
        sleep(SETTLE_PAUSE).await;
        let table = policies.borrow_and_update().clone();
        let writer = Writer { position: 0, members: 1, now: <_>::default() };
        if spawn_blocking(move || settled(&table, writer)).await?.is_empty() {
            policies.changed().await?;
            continue;
        }
        let is_first = move |replica: &Replica, _| {
            replica.members().iter().all(|member| member.node >= own || !member.live || !member.state.is_member())
        };
        if services.mesh.ask(is_first).await == Some(true) && agreed(services).await.is_ok() {
            let plan = |table: &PolicyTable, writer| Ok::<_, PolicyError>(((), settled(table, writer)));
            let written = write(services, &services.policies.operator_turn().await, None, plan).await;
            written.unwrap_or_else(|error| warn!(%error, "concurrent changes are not merged yet"));
        }
    }
}

/// Returns the rows that settle the first fork. A single one fits into a message.
fn settled(table: &PolicyTable, writer: Writer) -> Vec<PolicyRow> {
    dashboards::settled(table, writer).or_else(|| present::settled(table, writer)).unwrap_or_default()
}

/// Minimum time between two searches for forks.
const SETTLE_PAUSE: Duration = Duration::from_millis(500);
