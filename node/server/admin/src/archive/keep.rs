//! Performs [`Keep`]: adds one object to an hour of the archive, and reads back those on which this node is about to rely.

use std::collections::BTreeSet;
use std::sync::Arc;

use logmesh_protocol::archive::{Batches, Keep, Outcome, Registered};
use logmesh_protocol::replica::Input;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_query::archive::Archive;
use logmesh_query::archive::catalog::{Catalog, Fault};
use logmesh_runtime::mesh::Mesh;
use logmesh_store::Store;
use logmesh_store::object::{Builder, ExtentCopy, Footer, Name, Object, ObjectError};
use tokio::task::spawn_blocking;
use tracing::info;

use super::objects::{Found, Objects, StepError, add_batches, is_covered};

/// Uploads the batches of this node.
pub(crate) struct Keeper {
    store: Store,
    mesh: Mesh,
    /// Objects that this node has found damaged. Their footers can be intact. At most [`DAMAGED_MAX`].
    damaged: BTreeSet<Name>,
}

/// Returns an extent without the records of erasures, or `None` if it has none. The store has erased them before the step, but a
/// seal or a peer's extent can bring them back for a moment.
pub(crate) type Erase = dyn Fn(&ExtentCopy) -> Result<Option<ExtentCopy>, ObjectError> + Send;

/// The objects of an hour, with the footers that can be read.
type Listing = Vec<(Name, Option<Arc<Footer>>)>;

impl Keeper {
    pub(crate) fn new(store: Store, mesh: Mesh) -> Self {
        Self { store, mesh, damaged: BTreeSet::new() }
    }

    /// Performs one step.
    pub(crate) async fn keep(
        &mut self,
        objects: Objects<'_>,
        archive: &Archive,
        keep: &Keep,
        erase: Box<Erase>,
    ) -> Result<Outcome, StepError> {
        let mut listing = list(objects, &archive.catalog, keep).await?;
        let (mut verified, listed) = (Batches::new(), self.listed(&listing));
        let is_short = |listed: &Batches| listed.values().map(SeqSet::len).sum::<u64>() < keep.registered.batches;
        let unmet = is_short(&listed).then_some(keep.registered);
        archive.losses.note(keep.hour, unmet.is_some());
        if let Some(object) = self.build(difference(&keep.upload, &listed), unmet, erase).await? {
            let (name, footer) = (*object.name(), Arc::new(object.footer().clone()));
            objects.store(object).await?;
            add_batches(&mut verified, &footer);
            self.damaged.remove(&name);
            if keep.registered.batches > 0 {
                // The register must also count what other nodes have uploaded meanwhile, and what was lost meanwhile.
                let later = list(objects, &archive.catalog, keep).await?;
                listing.retain(|(name, footer)| footer.is_some() && later.iter().all(|(other, _)| other != name));
                listing.splice(..0, later);
            }
            listing.retain(|(other, _)| *other != name);
            listing.push((name, Some(footer)));
            archive.losses.note(keep.hour, is_short(&self.listed(&listing)));
            // Otherwise, each further object of a large hour would cause all earlier ones to be read again.
            if !difference(&keep.upload, &self.listed(&listing)).is_empty() {
                return Ok(Outcome::Kept { listed: self.listed(&listing), verified });
            }
        }
        self.verify(objects, &mut listing, &keep.verify, &mut verified).await?;
        self.remove_damaged(objects, &listing, keep, &verified).await?;
        Ok(Outcome::Kept { listed: self.listed(&listing), verified })
    }

    fn listed(&self, listing: &Listing) -> Batches {
        let mut all = Batches::new();
        let trusted = listing.iter().filter(|(name, _)| !self.damaged.contains(name));
        trusted.filter_map(|(_, footer)| footer.as_deref()).for_each(|footer| add_batches(&mut all, footer));
        all
    }

    /// Returns an object with the first of the batches, or `None` if the store has none of them intact. Leaves out those
    /// that are later than an entry of the register that the hour has `unmet`.
    async fn build(
        &self,
        batches: Batches,
        unmet: Option<Registered>,
        erase: Box<Erase>,
    ) -> Result<Option<Object>, StepError> {
        let (store, mesh) = (self.store.clone(), self.mesh.clone());
        let unreadable =
            |error: &dyn std::fmt::Display| StepError::Other(format!("cannot read this node's copy: {error}"));
        let build = move || {
            let mut builder = Builder::new().indexing(true);
            for (segment, mut seqs) in batches {
                while !seqs.is_empty() {
                    let gathered =
                        store.extents_for_object(&segment, &seqs, GATHER_BYTES).map_err(|it| unreadable(&it))?;
                    if !gathered.damaged.is_empty() {
                        mesh.tell_blocking(Input::Verified { segment, damaged: gathered.damaged, whole: false });
                    }
                    for extent in gathered.extents {
                        if let Some(entry) = unmet
                            && extent
                                .summary()
                                .map_err(|it| unreadable(&it))?
                                .accepted
                                .is_some_and(|at| entry.precedes(at))
                        {
                            continue;
                        }
                        let extent = erase(&extent).map_err(|error| unreadable(&error))?.unwrap_or(extent);
                        if !builder.fits(&extent) {
                            return Ok(builder.finish());
                        }
                        builder.add(&extent).map_err(|error| unreadable(&error))?;
                    }
                    seqs = gathered.rest;
                }
            }
            Ok(builder.finish())
        };
        spawn_blocking(build).await?
    }

    /// Reads objects until all `wanted` batches that the hour has are `verified`.
    async fn verify(
        &mut self,
        objects: Objects<'_>,
        listing: &mut Listing,
        wanted: &Batches,
        verified: &mut Batches,
    ) -> Result<(), StepError> {
        for (name, footer) in listing {
            let open = difference(wanted, verified);
            let is_open = |it: &Footer| {
                it.entries().iter().any(|it| open.get(&it.id.segment).is_some_and(|seqs| overlap(seqs, &it.id.seqs())))
            };
            if self.damaged.contains(name) || !footer.as_deref().is_some_and(is_open) {
                continue;
            }
            match objects.read(name).await? {
                Found::Intact(object) => add_batches(verified, object.footer()),
                Found::Gone => *footer = None,
                Found::Damaged(_) => {
                    if self.damaged.len() >= DAMAGED_MAX {
                        self.damaged.pop_last();
                    }
                    self.damaged.insert(*name);
                }
            }
        }
        Ok(())
    }

    /// Deletes the damaged objects that cannot have the last copy of a batch: verified objects have all their batches, or no
    /// node has offloaded anything of the hour.
    async fn remove_damaged(
        &mut self,
        objects: Objects<'_>,
        listing: &Listing,
        keep: &Keep,
        verified: &Batches,
    ) -> Result<(), StepError> {
        for (name, footer) in listing {
            let is_replaced = match footer {
                Some(footer) => self.damaged.contains(name) && is_covered(footer, verified),
                None => keep.registered.batches == 0 && !verified.is_empty(),
            };
            // Another node may have uploaded the object again.
            if is_replaced && let Found::Damaged(ObjectError::Cut | ObjectError::Damaged) = objects.read(name).await? {
                objects.bucket.delete(&name.to_string()).await?;
                info!(object = objects.address(name), "a damaged object of the archive is replaced");
            }
            if is_replaced {
                self.damaged.remove(name);
            }
        }
        Ok(())
    }
}

async fn list(objects: Objects<'_>, catalog: &Catalog, keep: &Keep) -> Result<Listing, StepError> {
    let mut listing = Listing::new();
    for (object, footer) in catalog.hour(objects.bucket, keep.hour.class, keep.hour.window).await? {
        match footer {
            Ok(footer) => listing.push((object.name, Some(footer))),
            Err(Fault::Damaged(_)) => listing.push((object.name, None)),
            Err(Fault::Gone) => {}
            Err(Fault::Unreachable(message)) => return Err(StepError::Other(message)),
        }
    }
    Ok(listing)
}

fn difference(all: &Batches, without: &Batches) -> Batches {
    let rest =
        |(id, seqs): (&_, &SeqSet)| (*id, without.get(id).map_or_else(|| seqs.clone(), |it| seqs.difference(it)));
    all.iter().map(rest).filter(|(_, seqs)| !seqs.is_empty()).collect()
}

fn overlap(one: &SeqSet, other: &SeqSet) -> bool {
    !one.intersection(other).is_empty()
}

/// The size of the extents that are taken from the store at a time.
const GATHER_BYTES: u64 = 4 << 20;
/// Maximum number of damaged objects that a node remembers. It finds further ones again when it reads them.
const DAMAGED_MAX: usize = 4_096;
