//! Finds the hours of which the archive has more than the nodes or a backup.

use std::collections::BTreeMap;

use logmesh_bucket::Bucket;
use logmesh_protocol::archive::{Batches, Hour};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_query::archive::catalog::{self, Catalog, Fault, ListedObject, Traffic};

use super::objects::{StepError, add_batches};
use super::upkeep::{classes, days};

/// The contents of the objects of one hour.
#[derive(Default)]
pub(crate) struct Archived {
    batches: Batches,
    /// Whether an object has a damaged footer, so that its batches are unknown.
    has_damage: bool,
}

/// The batches on the nodes or in a backup, by hour.
pub(crate) type Held = BTreeMap<Hour, Batches>;

/// Returns the hours that are wanted, and have batches that are not `held`.
pub(crate) async fn exceeding(
    bucket: &Bucket,
    catalog: &Catalog,
    is_wanted: &(dyn Fn(Hour) -> bool + Sync),
    held: &Held,
) -> Result<BTreeMap<Hour, Archived>, StepError> {
    let (mut found, traffic) = (BTreeMap::new(), Traffic::default());
    for class in classes(bucket).await? {
        let is_open = |window: Window| is_wanted(Hour { class, window });
        let windows = days(bucket, class).await?.into_iter().flat_map(|day| day * 24..(day + 1) * 24).map(Window);
        let windows = Vec::from_iter(windows.filter(|window| is_open(*window)));
        for run in windows.chunk_by(|one, next| one.0 / LISTED_WINDOWS_MAX == next.0 / LISTED_WINDOWS_MAX) {
            let mut listed = catalog::list(bucket, class, run[0]..=run[run.len() - 1], &traffic).await?;
            listed.retain(|object| is_open(object.name.window));
            for day in listed.chunk_by(|one, next| one.name.window.day() == next.name.window.day()) {
                let described = describe(bucket, catalog, day).await?;
                found.extend(described.into_iter().filter(|(hour, archived)| archived.exceeds(held.get(hour))));
            }
        }
    }
    Ok(found)
}

/// Tells whether one of these nodes has accepted records that the archive has. Looks at the first objects of each class.
pub(crate) async fn has_origin(bucket: &Bucket, catalog: &Catalog, nodes: &[NodeId]) -> Result<bool, StepError> {
    for class in classes(bucket).await? {
        // A directory can keep days that have become empty.
        for day in days(bucket, class).await? {
            let windows = Window(day * 24)..=Window(day * 24 + 23);
            let mut listed = catalog::list(bucket, class, windows, &Traffic::default()).await?;
            listed.truncate(SAMPLED_MAX);
            let hours = describe(bucket, catalog, &listed).await?;
            if hours.values().flat_map(|hour| hour.batches.keys()).any(|id| nodes.contains(&id.origin())) {
                return Ok(true);
            } else if !listed.is_empty() {
                break;
            }
        }
    }
    Ok(false)
}

impl Archived {
    /// Tells whether the objects have batches that the nodes lack. Nodes that have the hour replace a damaged object.
    pub(crate) fn exceeds(&self, held: Option<&Batches>) -> bool {
        let Some(held) = held else { return true };
        let is_held = |(id, seqs): (&SegmentId, &SeqSet)| held.get(id).is_some_and(|held| held.is_superset(seqs));
        !self.batches.iter().all(is_held)
    }

    /// Returns the number for the register. A damaged object counts as one batch, so that answers name it.
    pub(crate) fn count(&self) -> u64 {
        self.batches.values().map(SeqSet::len).sum::<u64>() + u64::from(self.has_damage)
    }
}

async fn describe(
    bucket: &Bucket,
    catalog: &Catalog,
    objects: &[ListedObject],
) -> Result<BTreeMap<Hour, Archived>, StepError> {
    let mut hours: BTreeMap<Hour, Archived> = BTreeMap::new();
    for (ListedObject { name, .. }, footer) in catalog.describe(bucket, objects.to_vec(), &Traffic::default()).await {
        let hour = hours.entry(Hour { class: name.class, window: name.window }).or_default();
        match footer {
            Ok(footer) => add_batches(&mut hour.batches, &footer),
            Err(Fault::Damaged(_)) => hour.has_damage = true,
            // The listing may lack the object that has replaced it.
            Err(Fault::Gone) => return Err(StepError::Other(format!("{name} was removed while it was listed"))),
            Err(Fault::Unreachable(message)) => return Err(StepError::Other(message)),
        }
    }
    Ok(hours)
}

/// Maximum windows of one listing: 32 days.
const LISTED_WINDOWS_MAX: u32 = 768;
/// Maximum objects of a class whose origins are compared.
const SAMPLED_MAX: usize = 64;
