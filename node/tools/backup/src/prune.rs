//! Lists and prunes backups. A prune removes only what a manifest shows to be unneeded.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_api::transfer::Batches;
use logmesh_bucket::BucketError;
use logmesh_client::Failure;
use logmesh_client::output::{counted, warn};
use logmesh_client::time::now;
use logmesh_protocol::archive::{Hour, registered};
use logmesh_protocol::segment::Window;
use logmesh_runtime::snapshot::Stamp;
use logmesh_store::object::Name;
use parking_lot::Mutex;

use super::site::{ARCHIVE_ID, Contents, PRUNES, Site};
use super::work::in_parallel;

/// The backups that stay.
#[derive(Clone, Copy, Debug)]
pub struct Keep {
    /// The number of the newest.
    pub newest: usize,
    /// Those that are younger than this.
    pub within: Duration,
    /// Whether objects stay if no backup lists their batches.
    pub strays: bool,
}

/// A backup whose manifest can be read.
pub struct Summary {
    /// `complete`, `incomplete`, `cold` or `damaged`.
    pub state: &'static str,
    /// The number of its objects.
    pub objects: usize,
    /// Their size.
    pub bytes: u64,
    /// Its first and last hour.
    pub hours: Option<(Window, Window)>,
}

/// The backups in a location.
pub struct Listing {
    /// The oldest is first. An unreadable one has no summary.
    pub backups: Vec<(Stamp, Option<Summary>)>,
    /// The size of all objects in the location.
    pub bytes: u64,
}

/// The backups and objects that a prune will remove.
pub struct Removal<'a> {
    /// The backups, the newest first.
    pub backups: &'a [Stamp],
    /// The number of all backups in the location.
    pub among: usize,
    /// The number of objects.
    pub objects: usize,
    /// Their size.
    pub bytes: u64,
}

/// The backups that a prune removes, and the objects and batches that their manifests and the others list.
#[derive(Default)]
struct Plan {
    /// The backups to remove, the newest first.
    removed: Vec<Stamp>,
    /// The objects of the backups that stay.
    used: BTreeSet<Name>,
    /// The objects of the others.
    released: BTreeSet<Name>,
    /// The batches in the sound objects of both.
    batches: Batches,
    /// The hours for which the mesh has relied on its archive.
    archived: BTreeSet<Hour>,
}

/// Reads all manifests, and compares them with the list of the objects.
pub fn list(site: &Site) -> Result<Listing, Failure> {
    let contents = backups(site)?;
    let mut backups = Vec::new();
    for stamp in contents.manifests.keys() {
        let Some(manifest) = site.manifest(stamp, &mut Vec::new())? else {
            backups.push((*stamp, None));
            continue;
        };
        let unsound = manifest.objects.iter().filter(|entry| !contents.is_sound(entry));
        let state = match unsound.map(|entry| contents.cold.contains(&entry.name)).min() {
            Some(false) => "damaged",
            Some(true) => "cold",
            None if manifest.gaps.is_empty() => "complete",
            None => "incomplete",
        };
        let windows = || manifest.objects.iter().map(|entry| entry.name.window);
        let (objects, hours) = (manifest.objects.len(), windows().min().zip(windows().max()));
        backups.push((*stamp, Some(Summary { state, objects, bytes: manifest.bytes(), hours })));
    }
    Ok(Listing { backups, bytes: contents.objects.values().map(|listed| listed.bytes).sum() })
}

/// Removes what `keep` does not cover, if `confirm` returns true. Returns whether it did.
pub fn prune(
    site: &Site,
    keep: Keep,
    confirm: impl FnOnce(Removal<'_>) -> Result<bool, Failure>,
) -> Result<bool, Failure> {
    let lock = site.lock()?;
    let (notes, contents) = (site.prunes()?, backups(site)?);
    let mut plan = Plan::new(site, &contents, keep)?;
    plan.released.extend(notes.values().flatten());
    let (objects, removed) = (plan.unneeded(site, &contents, keep, lock.is_some())?, &plan.removed);
    let bytes = objects.iter().map(|name| contents.objects[name].bytes).sum();
    if !confirm(Removal { backups: removed, among: contents.manifests.len(), objects: objects.len(), bytes })? {
        return Ok(false);
    }
    // The note keeps a running backup from relying on the objects, and tells the next prune whose they were.
    let note = match site.put_prune(now(), &objects) {
        // A full location must be pruned, too, and keys for pruning need not be able to write.
        Err(BucketError::Full(_) | BucketError::Denied(_)) => None,
        written => Some(written?),
    };
    // A note that stays does no harm, and a bucket with a retention rule protects it like any new file.
    let remove_note = |stamp: &Stamp| _ = site.delete(&stamp.name(PRUNES));
    if !site.contents()?.manifests.keys().eq(contents.manifests.keys()) {
        note.iter().for_each(remove_note);
        return Err(Failure::NotDone(
            "nothing was removed, because the backups have changed meanwhile; prune again".into(),
        ));
    }
    // Manifests go first, so that an interruption leaves no backup without its objects.
    let remove = || {
        removed.iter().rev().try_for_each(|stamp| site.delete_manifest(stamp))?;
        in_parallel(&objects, |name| site.delete(&name.to_string()))?;
        let is_unused = |name: &Name| plan.released.contains(name) && !plan.used.contains(name);
        let mut marks = contents.marked.iter().filter(|name| Name::parse(name).as_ref().is_some_and(is_unused));
        marks.try_for_each(|name| site.unmark(name))
    };
    remove().inspect_err(|_| warn("not all of them were removed; the next prune continues"))?;
    notes.keys().chain(&note).for_each(remove_note);
    Ok(true)
}

impl Plan {
    fn new(site: &Site, contents: &Contents, keep: Keep) -> Result<Self, Failure> {
        let (mut plan, oldest, mut has_complete) = (Self::default(), now().saturating_sub(keep.within), false);
        for (younger, stamp) in contents.manifests.keys().rev().enumerate() {
            let stays = younger < keep.newest || stamp.time.timestamp() > oldest || !has_complete;
            let mut faults = Vec::new();
            let manifest = site.manifest(stamp, &mut faults)?;
            if let Some(fault) = faults.first().filter(|_| stays && manifest.is_none()) {
                return Err(Failure::NotDone(format!(
                    "the manifest of the backup {} cannot be read ({}), so its objects are unknown; run a new backup, and prune \
                     so that this one is removed",
                    stamp.time, fault.why
                )));
            }
            let manifest = manifest.unwrap_or_default();
            has_complete |= manifest.gaps.is_empty() && manifest.objects.iter().all(|entry| contents.is_sound(entry));
            let names = if stays { &mut plan.used } else { &mut plan.released };
            for entry in &manifest.objects {
                if names.insert(entry.name) && contents.is_sound(entry) {
                    plan.batches.add_all(&entry.batches);
                }
            }
            plan.archived.extend(registered(&manifest.state.policies).into_iter().map(|(hour, _)| hour));
            plan.removed.extend((!stays).then_some(*stamp));
        }
        Ok(plan)
    }

    /// Returns the objects that only removed backups need, and old unlisted ones whose batches the backups have. The other
    /// unlisted ones are *strays*. They may be all that is left of a backup, or belong to an archive that has lost its marker.
    ///
    /// If the location `is_locked`, no backup runs, so only strays must be old. The others may have erased records.
    fn unneeded(&self, site: &Site, contents: &Contents, keep: Keep, is_locked: bool) -> Result<Vec<Name>, Failure> {
        let unused = contents.objects.keys().copied().filter(|name| !self.used.contains(name));
        let (mut unneeded, unlisted): (Vec<Name>, Vec<Name>) = unused.partition(|name| self.released.contains(name));
        let strays = Mutex::new(BTreeSet::new());
        in_parallel(&unlisted, |name| {
            if !site.entry(name, &contents.objects[name])?.is_ok_and(|it| it.batches.without(&self.batches).is_empty())
            {
                strays.lock().insert(*name);
            }
            Ok::<_, Failure>(())
        })?;
        let strays = strays.into_inner();
        if keep.strays
            && strays.iter().any(|name| self.archived.contains(&Hour { class: name.class, window: name.window }))
        {
            return Err(Failure::NotDone(format!(
                "nothing was removed: {} has archived hours that no backup lists, so it may be an archive that lacks its marker \
                 {ARCHIVE_ID}. Only if it is no mesh's archive.location, add --unlisted, which removes them",
                site.location()
            )));
        }
        let newest =
            contents.manifests.values().next_back().and_then(|copies| copies.iter().map(|it| it.modified).min());
        let is_old = |name: &Name| contents.objects[name].modified.checked_add(UNFINISHED_KEPT) < newest;
        let due = unlisted.into_iter().filter(|name| is_old(name) || is_locked && !strays.contains(name));
        let (kept, needless): (Vec<Name>, Vec<Name>) = due.partition(|name| keep.strays && strays.contains(name));
        if !kept.is_empty() {
            let objects = counted(kept.len(), "object");
            warn(&format!(
                "no backup lists the records of {objects}, which may be their last copy; --unlisted removes them"
            ));
        }
        unneeded.extend(needless);
        Ok(unneeded)
    }
}

fn backups(site: &Site) -> Result<Contents, Failure> {
    let mut contents = site.contents()?;
    if contents.is_archive {
        return Err(Failure::NotDone(format!("{}; it has no backups to list or prune", site.show_archive(&contents))));
    } else if contents.manifests.is_empty() {
        return Err(super::no_backup(site));
    }
    site.probe(&mut contents, |_| true)?;
    Ok(contents)
}

/// How long a backup or a prune may run. An object without a manifest may belong to a running backup, unless it is older than
/// the newest backup by this.
pub(super) const UNFINISHED_KEPT: Duration = Duration::from_hours(24);
