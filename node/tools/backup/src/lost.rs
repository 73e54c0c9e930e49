//! Compares an archive with the register in its snapshots, because it has no manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_client::time::now;
use logmesh_protocol::archive::{Hour, registered};
use logmesh_protocol::mesh_settings::MeshSetting;
use logmesh_protocol::retention::Definitions;
use logmesh_protocol::segment::Class;
use logmesh_runtime::snapshot::Snapshot;
use logmesh_store::object::window_prefix;

use super::manifest::{Entry, batches_of};
use super::site::{Contents, Fault};

/// Returns the unexpired hours for which `objects` have fewer batches than the register in `state`.
pub(crate) fn lost_hours(state: &Snapshot, objects: &[Entry]) -> Vec<(Hour, Fault)> {
    let mut found: BTreeMap<Hour, u64> = BTreeMap::new();
    batches_of(objects).iter().for_each(|(id, seqs)| *found.entry(Hour::of(&id)).or_default() += seqs.len());
    let (classes, now) = (Definitions::of(&state.policies), now());
    let is_kept = |hour: &Hour| {
        let term = classes.iter().find(|(_, it)| it.class == hour.class).and_then(|(_, it)| it.wanted.archive);
        term.is_some_and(|term| hour.window.end().saturating_add(term) > now)
    };
    let lost = |(hour, batches): (Hour, u64)| {
        let found = found.get(&hour).copied().unwrap_or(0);
        let why = format!("missing objects: the others have {found} of {batches} batches");
        (found < batches && is_kept(&hour)).then(|| (hour, Fault::new(window_prefix(hour.class, hour.window), why)))
    };
    registered(&state.policies).into_iter().filter_map(lost).collect()
}

/// Returns why a loss in an archive would go unnoticed: it has no state, or the register in `state` lacks hours that the nodes
/// have dropped by now. Hours with recent uploads do not count, because the nodes are about to register them.
pub(crate) fn unchecked(state: &Snapshot, contents: &Contents) -> Option<String> {
    if contents.snapshots.is_empty() {
        return Some(
            "the archive has no state, so a restore would show deleted records. A running mesh saves it within five minutes"
                .to_owned(),
        );
    }
    let (classes, now) = (Definitions::of(&state.policies), now());
    let is_due = |hour: &Hour| {
        let terms = classes.iter().find(|(_, it)| it.class == hour.class).map(|(_, it)| it.wanted);
        let default = state.settings.value(MeshSetting::Retention).filter(|_| hour.class == Class::DEFAULT);
        let has_passed = |time: Duration| hour.window.end().saturating_add(time) <= now;
        terms.is_some_and(|terms| {
            let kept = default.map_or(terms.retention, Duration::from_millis);
            has_passed(kept.saturating_add(REGISTERED_WITHIN)) && terms.archive.is_some_and(|term| !has_passed(term))
        })
    };
    let mut known = BTreeSet::from_iter(registered(&state.policies).into_iter().map(|(hour, _)| hour));
    let objects = || contents.objects.iter().map(|(name, it)| (Hour { class: name.class, window: name.window }, it));
    let recent = objects().filter(|(_, it)| it.modified.elapsed().unwrap_or_default() < REGISTERED_WITHIN);
    known.extend(recent.map(|(hour, _)| hour));
    let hours =
        BTreeSet::from_iter(objects().map(|(hour, _)| hour).filter(|hour| !known.contains(hour) && is_due(hour)));
    let first = hours.first().map(|hour| window_prefix(hour.class, hour.window))?;
    Some(format!(
        "the register in the archive lacks {} of its hours, the first in {first}, so lost objects would go unnoticed. The mesh \
         registers them with `logmesh restore --no-records` from this location",
        hours.len()
    ))
}

/// The time within which a working mesh registers an hour that is due to leave the nodes. A guess.
const REGISTERED_WITHIN: Duration = Duration::from_hours(1);
