//! Finds the broken files of earlier backups, and replaces them with what a new backup has copied.

use std::collections::BTreeSet;

use logmesh_client::Failure;
use logmesh_runtime::snapshot::Stamp;
use logmesh_store::object::Name;
use parking_lot::Mutex;

use super::manifest::{Entry, Manifest, batches_of};
use super::site::{Contents, MANIFESTS, Site};
use super::work::{Progress, in_parallel};

/// Returns the newest readable manifest, and the names of the files that are known to be broken: by a mark, by their size, or
/// by their hash if they have changed after that manifest.
pub(super) fn find_broken(
    site: &Site,
    contents: &Contents,
    progress: &Progress,
) -> Result<(Manifest, BTreeSet<String>), Failure> {
    let (mut faults, mut previous) = (Vec::new(), Manifest::default());
    for (stamp, copies) in contents.manifests.iter().rev() {
        let Some(manifest) = site.manifest(stamp, &mut faults)? else { continue };
        let written = copies.iter().map(|copy| copy.modified).min();
        let found = Mutex::new(&mut faults);
        in_parallel(&manifest.objects, |entry| {
            let fault = match contents.check(entry) {
                None if Some(contents.objects[&entry.name].modified) > written => {
                    site.object(contents, &entry.name)?.err()
                }
                other => other,
            };
            found.lock().extend(fault);
            Ok::<_, Failure>(())
        })?;
        previous = manifest;
        break;
    }
    let found = faults.len();
    faults.retain(|fault| !fault.is_cold);
    if found > faults.len() {
        progress.warn(&format!(
            "earlier backups have files in a storage class that cannot be read at once. This backup does not use them, and copies \
             their records again if the nodes still have them. {}",
            super::COLD_ADVICE
        ));
    }
    for fault in faults.iter().filter(|fault| !contents.marked.contains(&fault.name)) {
        progress.warn(&site.show(fault));
        // If this backup is interrupted, the next one must not take the object for that of an unfinished backup.
        site.mark(&fault.name);
    }
    Ok((previous, faults.into_iter().map(|fault| fault.name).chain(contents.marked.iter().cloned()).collect()))
}

/// Repairs the backups in `contents` with the objects of the `new` one. Removes the `broken` files that none needs any more.
pub(super) fn repair(
    site: &Site,
    contents: &Contents,
    (new, broken): (&Manifest, &BTreeSet<String>),
    progress: &Progress,
) -> Result<(), Failure> {
    let mut needed = BTreeSet::new();
    for (stamp, copies) in &contents.manifests {
        if !broken.is_empty() || copies.len() < MANIFESTS.len() {
            needed.extend(repair_one(site, stamp, (new, broken))?);
        }
    }
    for name in &needed {
        let why = "the mesh no longer has its data, so earlier backups stay without it until they are pruned";
        progress.warn(&format!("{} cannot be repaired: {why}", site.location().address_of(name)));
    }
    for name in broken.difference(&needed).filter_map(|name| Name::parse(name)) {
        // Another backup may have written the same object again.
        if site.object(contents, &name)?.is_err_and(|fault| !fault.is_cold) {
            site.delete(&name.to_string())?;
        }
    }
    let marked = if broken.is_empty() && contents.marked.is_empty() { None } else { Some(site.contents()?.marked) };
    let names = BTreeSet::from_iter(new.objects.iter().map(|entry| entry.name));
    let is_new = |name: &str| Name::parse(name).is_some_and(|name| names.contains(&name));
    let is_settled = |name: &&String| !needed.contains(*name) && (broken.contains(*name) || is_new(name));
    Ok(marked.iter().flatten().filter(is_settled).try_for_each(|name| site.unmark(name))?)
}

/// Returns the broken files that the backup still needs.
fn repair_one(
    site: &Site,
    stamp: &Stamp,
    (new, broken): (&Manifest, &BTreeSet<String>),
) -> Result<Vec<String>, Failure> {
    let mut faults = Vec::new();
    let Some(old) = site.manifest(stamp, &mut faults)? else {
        return Ok(faults.into_iter().filter(|it| !it.is_cold).map(|it| it.name).collect());
    };
    let (mut objects, mut needed) = (Vec::new(), Vec::new());
    for entry in &old.objects {
        let name = entry.name.to_string();
        match broken.contains(&name).then(|| replacements(entry, new)) {
            Some(Some(others)) => objects.extend(others.into_iter().cloned()),
            kept => {
                needed.extend(kept.map(|_| name));
                objects.push(entry.clone());
            }
        }
    }
    objects.sort_by_key(|entry| (entry.name.window, entry.name));
    objects.dedup_by_key(|entry| entry.name);
    if objects != old.objects || !faults.is_empty() {
        let repaired = site.put_manifest(stamp.time.timestamp(), &Manifest { objects, ..old })?;
        if repaired != *stamp {
            site.delete_manifest(stamp)?;
        }
    }
    Ok(needed)
}

/// Returns objects of `new` that have all batches of `entry`. Its objects must be in the order of their hours.
fn replacements<'a>(entry: &Entry, new: &'a Manifest) -> Option<Vec<&'a Entry>> {
    let later = &new.objects[new.objects.partition_point(|other| other.name.window < entry.name.window)..];
    let of_hour = later.iter().take_while(|other| other.name.window == entry.name.window);
    let others: Vec<_> = of_hour.filter(|other| other.batches.overlaps(&entry.batches)).collect();
    entry.batches.without(&batches_of(others.iter().copied())).is_empty().then_some(others)
}
