//! Makes a backup: keeps the objects that the location has, copies the other batches, and writes the manifest.
//!
//! Objects are immutable and named by their hashes, and the manifest comes last. So an interruption leaves the earlier backups
//! whole, and the next backup finds the objects that were written.

use std::collections::BTreeSet;

use logmesh_api::transfer::{Batches, Inventory};
use logmesh_client::Failure;
use logmesh_client::output::{counted, human_count};
use logmesh_client::time::now;
use logmesh_protocol::deletion::{Deletion, DeletionTable, ROWS_MAX};
use logmesh_protocol::query::overlaps;
use logmesh_protocol::segment::{Class, Window};
use logmesh_runtime::snapshot::{self, Snapshot, Stamp};
use logmesh_store::object::Name;
use parking_lot::Mutex;

use super::copy::Round;
use super::erase::erase;
use super::link::{Link, Setback};
use super::manifest::{Entry, Manifest, batches_of};
use super::prune::UNFINISHED_KEPT;
use super::repair::{find_broken, repair};
use super::site::{Contents, LABEL, Site};
use super::work::{Progress, in_parallel};

/// A backup in progress.
pub struct Making<'a> {
    /// The mesh to copy.
    pub link: &'a Link,
    /// The location to write.
    pub site: &'a Site,
    /// Counts what is copied.
    pub progress: &'a Progress,
    /// Whether to use no earlier object.
    pub is_full: bool,
}

/// A finished backup.
pub struct Made {
    /// The name of the backup.
    pub stamp: Stamp,
    /// Its contents.
    pub manifest: Manifest,
    /// The number of hours that have left the nodes for the archive.
    pub archived_hours: usize,
    /// The number of those of which the archive has batches that the backup lacks, or may have.
    pub lacking_hours: usize,
}

impl Making<'_> {
    /// Makes the backup. An incomplete one is no error: its manifest has the reasons.
    pub fn run(&self) -> Result<Made, Failure> {
        let Self { link, site, progress, .. } = self;
        let inventory = progress.time("list", || link.insist(Link::inventory))?;
        link.insist(|_| Ok(site.create()?))?;
        let lock = site.lock()?;
        let mut contents = progress.time("list", || site.contents())?;
        if contents.is_archive {
            let why = "Its expiry and the pruning of backups would delete each other's objects; choose another directory or prefix";
            return Err(Failure::Usage(format!("{}. {why}", site.show_archive(&contents))));
        }
        progress.time("list", || site.probe(&mut contents, |_| true))?;
        let (previous, mut broken) = find_broken(site, &contents, progress)?;
        self.check_mesh(&previous, &inventory)?;
        // The name of a backup must be later than all others, whatever the clocks show.
        let last = contents.manifests.keys().next_back().map(|stamp| stamp.time.timestamp());
        let began = now().max(last.unwrap_or_default().saturating_add(std::time::Duration::from_millis(1)));
        let first_state = link.insist(Link::snapshot)?;
        let bytes = first_state.encode();
        let unfinished = Stamp::of(began, &bytes);
        // A bucket with a retention rule refuses to replace a file.
        if !site.has_label()? {
            site.put(LABEL, LABEL_TEXT)?;
        }
        site.put(&unfinished.name(snapshot::PREFIX), bytes)?;

        let mut objects = self.reusable(&contents, (&previous, &broken), (&inventory, &first_state))?;
        self.erase_reused(&contents, &mut objects, &previous, &first_state)?;
        let reused = objects.len();
        let (inventory, goal, mut gaps) = self.copy(inventory, &mut objects)?;
        let mut state = link.insist(Link::snapshot)?;
        state.deletions.merge(first_state.deletions.rows().cloned());
        state.deletions.merge(forgotten(&previous, &state, &objects[..reused]));
        objects[reused..].iter().for_each(|entry| _ = broken.remove(&entry.name.to_string()));
        // An incomplete backup keeps what the one before had, because it may be on a node that is away.
        let is_archived = |entry: &Entry| inventory.archived.contains_key(&hour_of(&entry.name));
        objects.retain(|entry| !gaps.is_empty() || entry.batches.overlaps(&goal) || is_archived(entry));
        let mut applied = first_state.deletions;
        applied.merge(previous.state.deletions.rows().cloned());
        gaps.extend(erase((site, &contents), &mut objects, &state.deletions, &applied)?.iter().map(|it| site.show(it)));
        objects.sort_by_key(|entry| (entry.name.window, entry.name));
        objects.dedup_by_key(|entry| entry.name);
        let (archived_hours, lacking_hours) =
            (inventory.archived.len(), self.hours_only_archived(&inventory, &objects));
        let manifest = Manifest { gaps, members: inventory.members, state, objects, is_erased: true };
        let stamp = site.put_manifest(began, &manifest)?;
        if lock.is_none() {
            self.check_objects(&stamp, &manifest)?;
        }

        let repaired = repair(site, &contents, (&manifest, &broken), progress);
        let mut needless = contents.snapshots.iter().filter(|it| it.time < unfinished.time).chain([&unfinished]);
        let tidied = needless.try_for_each(|stamp| site.delete(&stamp.name(snapshot::PREFIX))).map_err(Failure::from);
        for failure in [repaired, tidied].into_iter().filter_map(Result::err) {
            progress.warn(&format!("the backup is saved, but the location was not repaired or cleaned up: {failure}"));
        }
        Ok(Made { stamp, manifest, archived_hours, lacking_hours })
    }

    fn check_mesh(&self, previous: &Manifest, inventory: &Inventory) -> Result<(), Failure> {
        let location = self.site.location();
        let unarchived =
            previous.objects.iter().filter(|entry| !inventory.archived.contains_key(&hour_of(&entry.name)));
        let lacking = batches_of(unarchived).without(&inventory.held()).len();
        let is_related = previous.members.iter().any(|node| inventory.members.contains(node))
            || 2 * lacking <= batches_of(&previous.objects).len();
        // Otherwise, the first scheduled backup of a rebuilt mesh, or that of a drill, would become the newest one.
        is_related.then_some(()).ok_or_else(|| {
            Failure::Usage(format!(
                "{location} has the backups of another mesh: this one has none of its nodes, and lacks most of its records; restore \
                 them first, or choose another directory or prefix"
            ))
        })
    }

    /// Returns the intact objects of the previous backup, and those of interrupted ones that add batches.
    fn reusable(
        &self,
        contents: &Contents,
        (previous, broken): (&Manifest, &BTreeSet<String>),
        (inventory, state): (&Inventory, &Snapshot),
    ) -> Result<Vec<Entry>, Failure> {
        let is_intact = |name: &Name| !broken.contains(&name.to_string()) && !contents.cold.contains(name);
        let objects: Vec<Entry> = previous.objects.iter().filter(|entry| is_intact(&entry.name)).cloned().collect();
        let forgotten = forgotten(previous, state, &objects).len();
        if forgotten > 0 && forgotten + state.deletions.rows().count() > ROWS_MAX - SPARE_ROWS {
            self.progress.warn("the earlier objects have records of too many erasures, so everything is copied again");
            return Ok(Vec::new());
        }
        if self.is_full {
            let held = inventory.held();
            let is_only_archived = |it: &&Entry| {
                inventory.archived.contains_key(&hour_of(&it.name)) && !it.batches.without(&held).is_empty()
            };
            let hours: BTreeSet<_> =
                objects.iter().filter(is_only_archived).map(|entry| hour_of(&entry.name)).collect();
            if !hours.is_empty() {
                self.progress.warn(&format!(
                    "earlier backups have {} that a full one lacks, because they have left the nodes; copy the archive before you prune",
                    counted(hours.len(), "hour")
                ));
            }
            return Ok(Vec::new());
        }
        let lacking = inventory.held().without(&batches_of(&objects));
        let hours: BTreeSet<_> = lacking.iter().map(|(id, _)| (id.class(), id.window)).collect();
        let mut excluded = self.being_pruned()?;
        excluded.extend(previous.objects.iter().map(|entry| entry.name));
        let is_candidate = |name: &Name| hours.contains(&hour_of(name)) && !excluded.contains(name) && is_intact(name);
        let objects = Mutex::new(objects);
        in_parallel(contents.objects.iter().filter(|(name, _)| is_candidate(name)), |(name, listed)| {
            let entry = self.site.entry(name, listed)?.ok().filter(|entry| entry.batches.overlaps(&lacking));
            objects.lock().extend(entry);
            Ok::<_, Failure>(())
        })?;
        Ok(objects.into_inner())
    }

    /// Applies the erasures that the earlier objects may not have seen. The nodes apply them to all that they send.
    fn erase_reused(
        &self,
        contents: &Contents,
        objects: &mut Vec<Entry>,
        previous: &Manifest,
        state: &Snapshot,
    ) -> Result<(), Failure> {
        let mut table = state.deletions.clone();
        table.merge(previous.state.deletions.rows().cloned());
        let erased =
            BTreeSet::from_iter(previous.objects.iter().filter(|_| previous.is_erased).map(|entry| entry.name));
        let mut others = Vec::from_iter(objects.extract_if(.., |entry| !erased.contains(&entry.name)));
        for (objects, applied) in [(&mut *objects, &previous.state.deletions), (&mut others, &DeletionTable::new())] {
            let faults = self.progress.time("erase", || erase((self.site, contents), objects, &table, applied))?;
            faults.iter().for_each(|fault| self.progress.warn(&self.site.show(fault)));
        }
        objects.append(&mut others);
        Ok(())
    }

    /// Adds objects until they have all batches of a complete inventory, or the time for retries is over. Returns the last
    /// inventory, the batches that the backup should have, and why it is incomplete.
    fn copy(
        &self,
        mut inventory: Inventory,
        objects: &mut Vec<Entry>,
    ) -> Result<(Inventory, Batches, Vec<String>), Failure> {
        let (mut goal, mut gaps, mut patience) = (inventory.held(), inventory.gaps.clone(), self.link.patience());
        loop {
            let round = Round::new(self.link, self.site, self.progress);
            let outcome = round.copy(&goal.without(&batches_of(&*objects)), &inventory);
            let written = round.written.into_inner();
            if !written.is_empty() {
                patience.renew();
            }
            objects.extend(written);
            let mut problems = Vec::from_iter(round.problems.into_inner());
            match outcome {
                Ok(()) => {}
                Err(Setback::Passing(failure)) => problems.push(failure.to_string()),
                Err(Setback::Lasting(failure)) => return Err(failure),
            }
            let lacking = goal.without(&batches_of(&*objects)).len();
            let why =
                if problems.is_empty() { "no live node has an intact copy".to_owned() } else { problems.join("; ") };
            let uncopied = (lacking > 0).then(|| format!("{} batches were not copied: {why}", human_count(lacking)));
            let all: Vec<String> = uncopied.into_iter().chain(gaps.iter().cloned()).collect();
            if all.is_empty() || !patience.wait(&all.join("; ")) {
                return Ok((inventory, goal, all));
            }
            inventory = self.link.insist(Link::inventory)?;
            // The goal does not follow new records, or a busy mesh would never let the backup end.
            match (gaps.is_empty(), inventory.gaps.is_empty()) {
                (true, true) => goal = goal.without(&goal.without(&inventory.held())),
                (false, true) => (goal, gaps) = (inventory.held(), Vec::new()),
                (false, false) => gaps.clone_from(&inventory.gaps),
                (true, false) => {}
            }
        }
    }

    /// Counts the archived hours that `objects` do not have whole. The numbers in the register cannot prove an hour whole:
    /// the backup may have a batch that the nodes lost before its upload, and lack a late one.
    fn hours_only_archived(&self, inventory: &Inventory, objects: &[Entry]) -> usize {
        let copied = Vec::from_iter(objects.iter().filter(|it| inventory.archived.contains_key(&hour_of(&it.name))));
        let hours = BTreeSet::from_iter(copied.iter().map(|entry| hour_of(&entry.name)));
        let absent =
            inventory.archived.iter().filter(|(hour, batches)| **batches > 0 && !hours.contains(*hour)).count();
        if hours.is_empty() {
            return absent;
        }
        // A failing archive must not delay the backup.
        match self.link.compare_archive(&batches_of(copied)) {
            Ok(partial) => absent + partial.len(),
            Err(Setback::Passing(why) | Setback::Lasting(why)) => {
                self.progress.warn(&format!("the archive was not compared, so all its hours count as left out: {why}"));
                absent + hours.len()
            }
        }
    }

    /// Withdraws the backup if a prune or a lifecycle rule takes one of its objects meanwhile. A prune writes its note and then
    /// lists the manifests. This backup has written its manifest and now reads the notes, so one of the two notices the other.
    fn check_objects(&self, stamp: &Stamp, manifest: &Manifest) -> Result<(), Failure> {
        let (site, names) = (self.site, BTreeSet::from_iter(manifest.objects.iter().map(|entry| entry.name)));
        // The notes come first, because a prune removes its note after its objects.
        let pruned = self.being_pruned()?;
        let mut contents = site.contents()?;
        site.probe(&mut contents, |name| names.contains(name))?;
        let why = match manifest.objects.iter().find_map(|entry| contents.check(entry)) {
            Some(fault) if fault.is_cold => format!("{}; change the bucket's lifecycle rule", site.show(&fault)),
            Some(fault) => format!("{}, although it was there a moment ago", site.show(&fault)),
            None if pruned.is_disjoint(&names) => return Ok(()),
            None => "a prune is removing objects of this backup; let it finish, or repeat it if it was interrupted"
                .to_owned(),
        };
        if let Err(error) = site.delete_manifest(stamp) {
            self.progress.warn(&format!("the backup {} stays, but is not whole: {error}", stamp.time));
        }
        Err(Failure::NotDone(format!("{why}. Run the backup again")))
    }

    /// Returns the objects that a running prune may remove.
    fn being_pruned(&self) -> Result<BTreeSet<Name>, Failure> {
        let (prunes, oldest) = (self.site.prunes()?, now().saturating_sub(UNFINISHED_KEPT));
        Ok(prunes
            .into_iter()
            .filter(|(stamp, _)| stamp.time.timestamp() > oldest)
            .flat_map(|(_, names)| names)
            .collect())
    }
}

/// Returns the deletions that the mesh has forgotten since the previous backup, and whose records `objects` may have.
fn forgotten(previous: &Manifest, state: &Snapshot, objects: &[Entry]) -> Vec<Deletion> {
    let windows: BTreeSet<Window> = objects.iter().map(|entry| entry.name.window).collect();
    let rows = previous.state.deletions.rows().filter(|row| state.deletions.row(row.id()).is_none());
    rows.filter(|row| windows.iter().any(|window| overlaps(*window, &row.range()))).cloned().collect()
}

fn hour_of(name: &Name) -> (Class, Window) {
    (name.class, name.window)
}

/// Rows that a manifest leaves free for the deletions that are made during the backup.
const SPARE_ROWS: usize = 1024;
const LABEL_TEXT: &str = "The directory v1 has backups of Logmesh. They share their objects, so remove none by hand.\n\
    Use `logmesh backup list`, `logmesh backup prune` and `logmesh restore`.\n";
