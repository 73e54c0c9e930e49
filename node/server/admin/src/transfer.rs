//! A node's part of backups and restores: lists the batches of the mesh, fetches extents from any node, stores them on their
//! holders, and merges snapshots of the shared state. The commands decide what to move. This module must not know HTTP.

mod catch_up;
mod fetch;
mod peers;
mod plan;
mod state;
mod store;
mod takeover;

use std::collections::BTreeMap;

use logmesh_api::transfer::{ALWAYS, Batches, Inventory};
use logmesh_bucket::Patience;
use logmesh_protocol::archive::Hour;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::Completeness;
use logmesh_protocol::replica::Replica;
use logmesh_protocol::segment::{Class, SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_query::QueryError;
use logmesh_runtime::mesh::Join;
use logmesh_runtime::policies::{PolicyError, restoring};
use thiserror::Error;

pub use self::catch_up::end_restore;
pub(crate) use self::catch_up::{catch_up, is_register_unsaved, merge_states, save_register, save_state};
pub use self::fetch::extents;
pub use self::peers::{answer, is_request};
pub use self::state::{Operator, restore_state, set_pending, snapshot};
pub use self::store::store_object;
pub(crate) use self::takeover::marker_of;
pub use self::takeover::offer;
use crate::archive::hours::{self, Held};
use crate::changes::ChangeError;
use crate::services::Services;

/// Returns the batches on all live nodes. An unfinished restore is a gap, unless the list is for a restore.
pub async fn inventory(services: &Services, is_for_restore: bool) -> Result<Inventory, QueryError> {
    // The restores come first, because one that ends during the listing has added batches that the list lacks.
    let restores = restoring::sources(&services.policies.table());
    let (sources, completeness) = sources(services).await?;
    let mut gaps = if completeness.complete { Vec::new() } else { completeness.warnings() };
    gaps.extend(restores.iter().filter(|_| !is_for_restore).map(|source| restoring::warning(source)));
    let segments: Vec<_> = sources.iter().collect();
    let mut copied = Batches::default();
    // Placement hashes each segment for each member, which must not delay the state machine for long.
    for part in segments.chunks(SEGMENTS_AT_ONCE) {
        let ids: Vec<_> = part.iter().map(|(id, _)| **id).collect();
        let targets =
            services.mesh.ask(move |replica, _| Vec::from_iter(ids.iter().map(|id| replica.restore_targets(id))));
        for ((id, sources), targets) in part.iter().zip(targets.await.ok_or(QueryError::Stopping)?) {
            copied.add(**id, &common(sources, &targets));
        }
    }
    let members = |replica: &Replica, _| replica.members_table().members().map(|row| row.node).collect();
    let members = services.mesh.ask(members).await.ok_or(QueryError::Stopping)?;
    // The archive is asked last, because a node drops a segment only after its hour is in the register.
    let offloaded = services.mesh.ask(|replica, _| (replica.offloaded(&ALWAYS), replica.is_behind_archive()));
    let (offloaded, is_behind) = offloaded.await.ok_or(QueryError::Stopping)?;
    if !offloaded.is_informed || is_behind {
        gaps.push("this node does not know yet which hours are in the archive; try again in a moment".to_owned());
    }
    let archived = offloaded.hours.into_iter().map(|(hour, batches)| ((hour.class, hour.window), batches)).collect();
    Ok(Inventory { gaps, members, sources, copied, archived })
}

/// Returns those hours of a backup's batches of which the archive has further ones.
pub async fn compare_archive(services: &Services, backup: &Batches) -> Result<Vec<(Class, Window)>, TransferError> {
    let archive = services.archive.as_ref();
    let archive = archive.ok_or_else(|| TransferError::Conflict("this node has no archive.location".to_owned()))?;
    let mut held = Held::new();
    backup.iter().for_each(|(id, seqs)| _ = held.entry(Hour::of(&id)).or_default().insert(id, seqs.clone()));
    let bucket = archive.open().await.map_err(|error| TransferError::Unavailable(error.to_string()))?;
    let (bucket, is_wanted) = (bucket.with_patience(Patience::QUICK), |hour| held.contains_key(&hour));
    let found = hours::exceeding(&bucket, &archive.catalog, &is_wanted, &held).await;
    let found = found.map_err(|error| TransferError::Unavailable(error.to_string()))?;
    Ok(found.into_keys().map(|hour| (hour.class, hour.window)).collect())
}

/// Returns the live nodes that have batches of each segment, and whether others may have more.
async fn sources(
    services: &Services,
) -> Result<(BTreeMap<SegmentId, Vec<(NodeId, SeqSet)>>, Completeness), QueryError> {
    services.queries.refuse_while_looking()?;
    let join = services.join.borrow().clone();
    let (sources, mut completeness) = services.queries.coordinator.inventory().await?;
    if let Join::Unanswered(_) | Join::Refused(_) = join {
        completeness.note_unjoined(join.unready().unwrap_or_default());
    }
    Ok((sources, completeness))
}

/// Returns the batches that all `targets` have.
fn common(sources: &[(NodeId, SeqSet)], targets: &[NodeId]) -> SeqSet {
    let held = |target: &NodeId| sources.iter().find(|(node, _)| node == target).map(|(_, seqs)| seqs.clone());
    targets.iter().map(|target| held(target).unwrap_or_default()).reduce(|a, b| a.intersection(&b)).unwrap_or_default()
}

/// Returns a sentence about a node.
fn problem(services: &Services, node: NodeId, why: &str) -> String {
    format!("node {}: {why}", services.seen.borrow().called(node))
}

/// Why a step of a backup or a restore has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TransferError {
    /// The state of the mesh prevents the step.
    #[error("{0}")]
    Conflict(String),
    /// The same step may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// A setting, a class or a policy was not changed.
    #[error(transparent)]
    Change(#[from] ChangeError),
}

impl From<PolicyError> for TransferError {
    fn from(error: PolicyError) -> Self {
        Self::Change(error.into())
    }
}

/// Maximum segments in one question to the state machine.
const SEGMENTS_AT_ONCE: usize = 256;
const STOPPING: &str = "it is stopping";
