//! Reads every file of a location, and checks its hashes.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_client::Failure;
use logmesh_client::output::{printable, warn};
use logmesh_protocol::archive::{ID_KEY, is_same_archive};
use logmesh_runtime::snapshot::Snapshot;
use logmesh_store::object::Name;
use parking_lot::Mutex;

use super::lost::{lost_hours, unchecked};
use super::manifest::Entry;
use super::site::{ARCHIVE_ID, Contents, Fault, Outcome, Site};
use super::work::{Progress, in_parallel};

/// The totals of a location that has no faults.
pub struct Intact {
    /// The number of backups. `None` for an archive.
    pub backups: Option<usize>,
    /// The number of objects.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
}

/// Warns of each broken file, and fails if there is one.
pub fn run(site: &Site, is_quiet: bool) -> Result<Intact, Failure> {
    let (contents, progress) = (site.contents()?, Progress::new(is_quiet));
    if contents.manifests.is_empty() && contents.objects.is_empty() && contents.snapshots.is_empty() {
        return Err(super::no_backup(site));
    }
    let (mut faults, state) = check_lists(site, &contents)?;
    faults.iter().for_each(|fault| progress.warn(&site.show(fault)));
    progress.expect(contents.objects.values().map(|listed| listed.bytes).sum());
    let names_of = |faults: &[Fault]| BTreeSet::from_iter(faults.iter().map(|fault| fault.name.clone()));
    let named = names_of(&faults);
    let unnamed: Vec<_> = contents.objects.iter().filter(|(_, it)| !named.contains(&it.name)).collect();
    let (found, intact) = (Mutex::new(&mut faults), Mutex::new(Vec::new()));
    in_parallel(unnamed, |(name, listed)| {
        match check_object(site, &contents, name)? {
            Ok(entry) => intact.lock().push(entry),
            Err(fault) => {
                progress.warn(&site.show(&fault));
                found.lock().push(fault);
            }
        }
        progress.advance(listed.bytes, listed.bytes);
        Ok::<_, Failure>(())
    })?;
    let (objects, bytes, _) = progress.finish();
    for (_, fault) in lost_hours(&state, &intact.into_inner()).into_iter().filter(|_| contents.is_archive) {
        if !faults.iter().any(|other| other.explains(&fault)) {
            warn(&site.show(&fault));
            faults.push(fault);
        }
    }
    // An operator may have copied a file back. In a location that cannot be written, its mark does no harm.
    for name in contents.marked.difference(&names_of(&faults)) {
        let _ = site.unmark(name);
    }
    let marker = check_marker(site, &contents, &state);
    if !faults.is_empty() {
        marker.unwrap_or_else(|failure| warn(&failure.to_string()));
        return Err(super::broken_files(site, &contents, &faults));
    }
    marker?;
    if let Some(why) = contents.is_archive.then(|| unchecked(&state, &contents)).flatten() {
        return Err(Failure::NotDone(why));
    }
    if contents.manifests.is_empty() && !contents.is_archive {
        return Err(Failure::NotDone(format!(
            "no backup in {} has finished; run `logmesh backup` again",
            site.location()
        )));
    }
    Ok(Intact { backups: (!contents.is_archive).then_some(contents.manifests.len()), objects, bytes })
}

/// Checks the manifests and the snapshots, and the sizes of the objects that the manifests list. Also returns the newest snapshot.
fn check_lists(site: &Site, contents: &Contents) -> Result<(Vec<Fault>, Snapshot), Failure> {
    let (mut faults, mut objects) = (Vec::new(), BTreeMap::new());
    let newest = contents.manifests.keys().next_back();
    for stamp in contents.manifests.keys() {
        let mut own = Vec::new();
        let manifest = site.manifest(stamp, &mut own)?;
        faults.extend(own.into_iter().filter(|_| manifest.is_none() || !contents.is_interrupted(stamp)));
        let Some(manifest) = manifest else { continue };
        objects.extend(manifest.objects.iter().filter_map(|entry| Some((entry.name, contents.check(entry)?))));
        if Some(stamp) == newest && !manifest.gaps.is_empty() {
            warn(&format!("the newest backup, {}, is incomplete", stamp.time));
        }
    }
    let mut state = Snapshot::default();
    for stamp in &contents.snapshots {
        match site.snapshot(stamp)? {
            Ok(later) => state = later,
            Err(fault) => faults.push(fault),
        }
    }
    Ok((faults.into_iter().chain(objects.into_values()).collect(), state))
}

/// Fails if the location is an archive that the nodes would refuse. `state` is its newest snapshot.
fn check_marker(site: &Site, contents: &Contents, state: &Snapshot) -> Result<(), Failure> {
    if !contents.is_archive {
        return Ok(());
    }
    let id = state.policies.get(ID_KEY);
    let problem = match site.marker()? {
        _ if !contents.has_marker => site.show_archive(contents),
        Err(fault) if fault.is_cold => return Err(super::broken_files(site, contents, &[fault])),
        Err(fault) => site.show(&fault),
        Ok(found) if id.is_none_or(|id| is_same_archive(id, &found)) => return Ok(()),
        Ok(_) => format!("{} is damaged or replaced", site.location().address_of(ARCHIVE_ID)),
    };
    let id = id.map_or_else(|| "that `logmesh status` shows".to_owned(), printable);
    Err(Failure::NotDone(format!(
        "{problem}. Nodes refuse an archive without its marker; unless this is a copy, write the id {id} into that file"
    )))
}

fn check_object(site: &Site, contents: &Contents, name: &Name) -> Outcome<Entry> {
    Ok(site.object(contents, name)?.and_then(|object| match object.extents().find_map(Result::err) {
        Some(error) => Err(Fault::new(name, error)),
        None => Ok(Entry::new(*name, object.bytes().len() as u64, object.footer())),
    }))
}
