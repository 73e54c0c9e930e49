//! Finds the objects and the extents of some windows, and notices when the archive has lost objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::try_join_all;
use logmesh_protocol::archive::Hour;
use logmesh_protocol::query::{Division, Doubt, MissingInArchive};
use logmesh_protocol::segment::{Class, SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_store::object::{Entry, Footer, Name, window_prefix};

use super::{Reading, Stop};
use crate::archive::catalog::{Fault, ListedObject, list};
use crate::tenants::Scope;

/// A window that nodes have dropped in at least one class.
pub(super) struct WindowObjects {
    pub(super) window: Window,
    /// These classes, each with the least number of batches that its objects must have.
    pub(super) hours: Vec<(Class, u64)>,
    /// Their objects, after [`Reading::list`].
    pub(super) objects: Vec<ListedObject>,
}

/// The objects of a round.
#[derive(Default)]
pub(super) struct Inventory {
    pub(super) footers: BTreeMap<Name, Arc<Footer>>,
    /// The objects whose footers are damaged.
    damaged: BTreeMap<Name, Fault>,
    /// Whether a listed object has disappeared, so that another one may have replaced it.
    has_changed: bool,
}

type Batches = BTreeMap<SegmentId, SeqSet>;

impl WindowObjects {
    pub(super) fn new(window: Window) -> Self {
        Self { window, hours: Vec::new(), objects: Vec::new() }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.objects.iter().fold(0, |sum, object| sum.saturating_add(object.bytes))
    }

    /// Returns how the nodes share the window.
    pub(super) fn division(&self, scope: &Scope) -> Division {
        let division =
            Division::new(self.window, self.objects.len(), if scope.reading.is_gathered { 0 } else { self.bytes() });
        scope.reading.archive.iter().for_each(|moves| moves.lock().add_division(self.window, division));
        division
    }
}

impl Reading<'_> {
    /// Lists the objects of these windows, with one listing for each class.
    pub(super) async fn list(&self, windows: &mut [WindowObjects]) -> Result<(), Stop> {
        let mut bounds: BTreeMap<Class, (Window, Window)> = BTreeMap::new();
        for WindowObjects { window, hours, .. } in &*windows {
            for (class, _) in hours {
                let (first, last) = bounds.entry(*class).or_insert((*window, *window));
                (*first, *last) = ((*first).min(*window), (*last).max(*window));
            }
        }
        let lists =
            bounds.into_iter().map(|(class, (first, last))| list(&self.bucket, class, first..=last, self.traffic));
        let listed = try_join_all(lists).await.map_err(|error| Stop::Unreachable(error.to_string()))?;
        windows.iter_mut().for_each(|window| window.objects.clear());
        let mut by_window = BTreeMap::from_iter(windows.iter_mut().map(|window| (window.window, window)));
        for object in listed.into_iter().flatten() {
            let window = by_window.get_mut(&object.name.window);
            if let Some(window) = window.filter(|it| it.hours.iter().any(|(class, _)| *class == object.name.class)) {
                window.objects.push(object);
            }
        }
        Ok(())
    }

    /// Reads the footers of listed windows. Lists them again if objects seem to be missing, because an erasure may have
    /// replaced one during the listing.
    pub(super) async fn inventory(&self, windows: &mut [WindowObjects]) -> Result<Inventory, Stop> {
        for _ in 1..LISTINGS_MAX {
            let inventory = self.describe(windows).await?;
            let is_short = |window: &WindowObjects| {
                window.hours.iter().any(|(class, batches)| count(&inventory.batches(*class, window.window)) < *batches)
            };
            if !inventory.has_changed && !windows.iter().any(is_short) {
                return Ok(inventory);
            }
            self.list(windows).await?;
        }
        self.describe(windows).await
    }

    /// Says in the results which objects of these windows are lost, or have a damaged footer.
    pub(super) fn note_losses(&mut self, windows: &[WindowObjects], inventory: &Inventory) {
        for (window, (class, batches)) in windows.iter().flat_map(|it| it.hours.iter().map(|hour| (it.window, *hour))) {
            let found = inventory.batches(class, window);
            let lacking = batches.saturating_sub(count(&found));
            self.archive.losses.note(Hour { class, window }, lacking > 0);
            // Batches that nodes still have may be newer than the count, and make up for those of a lost object.
            let is_counted = lacking == 0 && !self.rest.remainder.read_in(window).any(|(id, _)| found.contains_key(id));
            let mut faults = Vec::from_iter(of_hour(&inventory.damaged, class, window).map(|(a, b)| (*a, b.clone())));
            if !is_counted {
                let read = BTreeMap::from_iter(self.rest.remainder.read_in(window));
                let has = |Entry { id, .. }: &Entry| {
                    let known = found.get(&id.segment).into_iter().chain(read.get(&id.segment).copied());
                    known.fold(id.seqs(), |left, seqs| left.difference(seqs)).is_empty()
                };
                let named = BTreeSet::from_iter(faults.iter().map(|(name, _)| *name));
                let remembered = self.archive.catalog.remembered(class, window).into_iter();
                let gone =
                    remembered.filter(|(name, footer)| !named.contains(name) && !footer.entries().iter().all(has));
                faults.extend(gone.map(|(name, _)| (name, Fault::Gone)));
            }
            if lacking > 0 && faults.is_empty() {
                let directory = window_prefix(class, window);
                let message =
                    format!("objects are missing in {directory} of the archive, with {lacking} or more batches");
                self.results.completeness.note_archive(MissingInArchive { message, object: None });
            }
            faults.iter().for_each(|(name, fault)| self.note_fault(name, fault, is_counted));
        }
    }

    /// Says in the results that an object cannot be read. `is_replaced` tells whether others have its batches.
    pub(super) fn note_fault(&mut self, name: &Name, fault: &Fault, is_replaced: bool) {
        let (completeness, message) = (&mut self.results.completeness, format!("archive object {name}: {fault}"));
        if !is_replaced {
            completeness.note_archive(MissingInArchive { message, object: Some(name.to_string()) });
        } else if matches!(fault, Fault::Damaged(_)) && completeness.notices.len() < NOTICES_MAX {
            completeness.note_doubt(Doubt::DamagedCopy, format!("{message}; other objects have its records"));
        }
    }

    async fn describe(&self, windows: &[WindowObjects]) -> Result<Inventory, Stop> {
        let objects = windows.iter().flat_map(|window| &window.objects).copied().collect();
        let mut inventory = Inventory::default();
        for (object, footer) in self.archive.catalog.describe(&self.bucket, objects, self.traffic).await {
            match footer {
                Ok(footer) => _ = inventory.footers.insert(object.name, footer),
                Err(Fault::Gone) => inventory.has_changed = true,
                Err(fault @ Fault::Damaged(_)) => _ = inventory.damaged.insert(object.name, fault),
                Err(Fault::Unreachable(why)) => return Err(Stop::Unreachable(why)),
            }
        }
        Ok(inventory)
    }
}

impl Inventory {
    /// Returns the readable objects of an hour.
    pub(super) fn of_hour(&self, class: Class, window: Window) -> impl Iterator<Item = (&Name, &Arc<Footer>)> {
        of_hour(&self.footers, class, window)
    }

    fn batches(&self, class: Class, window: Window) -> Batches {
        let mut batches = Batches::new();
        for entry in self.of_hour(class, window).flat_map(|(_, footer)| footer.entries()) {
            let seqs = batches.entry(entry.id.segment).or_default();
            *seqs = seqs.union(&entry.id.seqs());
        }
        batches
    }
}

fn of_hour<T>(objects: &BTreeMap<Name, T>, class: Class, window: Window) -> impl Iterator<Item = (&Name, &T)> {
    let later = objects.range(Name { class, window, origin: None, hash: [0; 32] }..);
    later.take_while(move |(name, _)| (name.class, name.window) == (class, window))
}

fn count(batches: &Batches) -> u64 {
    batches.values().map(SeqSet::len).sum()
}

/// Maximum listings of a round in which objects seem to be missing.
const LISTINGS_MAX: usize = 2;
/// Maximum damaged objects that a complete answer names.
const NOTICES_MAX: usize = 20;
