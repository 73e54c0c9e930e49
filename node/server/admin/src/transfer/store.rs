//! Stores the extents of an object on all nodes that should hold them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use logmesh_api::transfer::{Batches, ObjectReport};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::{Input, StoredBatch};
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_runtime::mesh::Mesh;
use logmesh_runtime::policies::PolicyError;
use logmesh_store::object::Footer;
use logmesh_store::{Packaged, RestoreError, Restored, Stored};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_blocking;

use super::catch_up::continue_restore;
use super::{STOPPING, peers, problem};
use crate::services::Services;

/// Stores the batches of `tenants`, or of all if there are none. `permit` stands for the memory of the object.
pub async fn store_object(
    services: &Services,
    (object, footer): (&Bytes, &Footer),
    tenants: &[String],
    permit: OwnedSemaphorePermit,
) -> Result<ObjectReport, PolicyError> {
    continue_restore(services).await?;
    let segments: BTreeSet<SegmentId> = footer.entries().iter().map(|entry| entry.id.segment).collect();
    let targets = services
        .mesh
        .ask(|replica, _| BTreeMap::from_iter(segments.into_iter().map(|id| (id, replica.restore_targets(&id)))));
    let targets = targets.await.ok_or(PolicyError::Stopping)?;
    let mut report = ObjectReport::default();
    if targets.values().any(Vec::is_empty) {
        report.problems.push("no member holds copies, because all have the weight 0 or leave".to_owned());
    }
    let mut shares: BTreeMap<NodeId, Vec<Packaged>> = BTreeMap::new();
    for entry in footer.entries() {
        for node in &targets[&entry.id.segment] {
            shares.entry(*node).or_default().push(Packaged::of(object, entry));
        }
    }
    let permit = &Arc::new(permit);
    let store = |(node, extents)| async move {
        match node == services.node {
            true => (node, store_here(services, extents, tenants.to_vec(), permit.clone()).await),
            false => (node, peers::store(services, node, extents, tenants.to_vec()).await),
        }
    };
    for (node, stored) in join_all(shares.into_iter().map(store)).await {
        match stored {
            Ok(ObjectReport { batches, damaged, .. }) => {
                report.batches.add_all(&batches);
                report.damaged.add_all(&damaged);
            }
            Err(why) => report.problems.push(problem(services, node, &why)),
        }
    }
    Ok(report)
}

/// Stores extents on this node. Succeeds when they are durable, and queries find them. Holds `permit` while it uses them.
pub(super) async fn store_here(
    services: &Services,
    extents: Vec<Packaged>,
    tenants: Vec<String>,
    permit: impl Send + 'static,
) -> Result<ObjectReport, String> {
    let segments: BTreeSet<SegmentId> = extents.iter().map(|extent| extent.id.segment).collect();
    let keeps = services.mesh.ask(move |replica, _| segments.iter().all(|id| replica.would_keep(id))).await;
    if !keeps.ok_or(STOPPING)? {
        return Err(UNWANTED.to_owned());
    }
    let (store, mesh) = (services.store.clone(), services.mesh.clone());
    // The state machine learns of the batches on this thread, which continues if the request is cancelled.
    let stored = spawn_blocking(move || {
        let restored = match store.restore(&extents, &tenants) {
            Err(RestoreError::Changed) => store.restore(&extents, &tenants),
            other => other,
        };
        drop((extents, permit));
        restored.map(|restored| announce(&mesh, restored))
    });
    let report = stored.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    let batches = report.batches.clone();
    let holds =
        services.mesh.ask(move |replica, _| batches.iter().all(|(id, seqs)| replica.batches_of(&id).is_superset(seqs)));
    if holds.await.ok_or(STOPPING)? { Ok(report) } else { Err(UNWANTED.to_owned()) }
}

/// Tells the state machine of durable batches, as if their origin had sent them. Repair then gives the other holders a moment
/// to store theirs.
fn announce(mesh: &Mesh, Restored { extents, batches, damaged }: Restored) -> ObjectReport {
    let convert = |&Stored { segment, seq, entry, .. }: &Stored| StoredBatch {
        segment,
        seq,
        entry,
        from: Some(segment.origin()),
    };
    let mut all: Batches = batches.iter().map(|it| (it.segment, SeqSet::from_range(it.seq..it.seq + 1))).collect();
    for (extent, batches) in extents {
        all.add(extent.segment, &extent.seqs());
        let batches = Some(batches.iter().map(convert).collect());
        mesh.tell_blocking(Input::Adopted { from: extent.segment.origin(), extent, batches });
    }
    mesh.tell_blocking(Input::Stored(batches.iter().map(convert).collect()));
    ObjectReport { batches: all, damaged: damaged.into_iter().collect(), problems: Vec::new() }
}

const UNWANTED: &str =
    "it does not keep this hour, because it is stopping, or because of its retention or a disk budget";
