//! Finds the objects and the state that a restore uses.

use std::collections::BTreeSet;

use logmesh_client::Failure;
use logmesh_client::output::warn;
use logmesh_protocol::archive::{Hour, ID_KEY};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::overlaps;
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::snapshot::{Moment, Snapshot, Stamp};
use parking_lot::Mutex;

use crate::lost::lost_hours;
use crate::manifest::Entry;
use crate::site::{Contents, Fault, Site};
use crate::work::in_parallel;
use crate::{broken_files, no_backup};

/// The part of a location that the user asks for.
pub struct Choice<'a> {
    /// The location.
    pub site: &'a Site,
    /// Its files.
    pub contents: &'a Contents,
    /// `None` for the newest.
    pub backup: Option<Moment>,
    /// `None` for no records.
    pub range: Option<TimeRange>,
    /// Whether to leave out the deletions of later backups.
    pub rewinds: bool,
}

/// The data to restore.
#[derive(Default)]
pub struct Chosen {
    /// Says where it is from.
    pub title: String,
    /// When the backup began. `None` for an archive, and for a backup that has not finished.
    pub began: Option<Timestamp>,
    /// The deletions, policies and settings.
    pub state: Snapshot,
    /// The nodes of the old mesh, if the backup names them.
    pub(super) members: Vec<NodeId>,
    /// The objects of the selected hours.
    pub objects: Vec<Entry>,
    /// The records that the restore should bring.
    pub selection: Selection,
    /// Why the backup is incomplete.
    pub gaps: Vec<String>,
    /// The files that cannot be used.
    pub faults: Vec<Fault>,
    /// The number of later deletions that a rewind leaves out.
    pub ignored_deletions: usize,
}

/// The records that a restore should bring.
#[derive(Default)]
pub struct Selection {
    /// The name of the backup or the archive, by which the mesh tells restores apart. A copy in another place has the same.
    pub(super) source: String,
    /// `None` for no records.
    pub(super) range: Option<TimeRange>,
    /// The hours with lost objects, or with objects whose batches are unknown.
    pub(super) unread: BTreeSet<Hour>,
}

impl Choice<'_> {
    /// Reads the manifest of the backup, or the footers of an archive.
    pub fn read(&self) -> Result<Chosen, Failure> {
        let mut stamps = self.contents.manifests.keys().rev();
        match (stamps.find(|stamp| self.backup.is_none_or(|time| stamp.time == time)), self.backup) {
            (Some(stamp), _) => self.read_backup(stamp),
            (None, None) => self.read_all(),
            (None, Some(time)) => Err(Failure::Usage(format!(
                "{} has no backup {time}; `logmesh backup list` shows all",
                self.site.location()
            ))),
        }
    }

    fn read_backup(&self, stamp: &Stamp) -> Result<Chosen, Failure> {
        let Self { site, contents, .. } = self;
        let mut faults = Vec::new();
        let Some(mut manifest) = site.manifest(stamp, &mut faults)? else {
            let both = faults.iter().map(|fault| site.show(fault)).collect::<Vec<_>>().join("; ");
            return Err(Failure::NotDone(format!(
                "{both}. Choose another backup with --backup; `logmesh backup list` shows all"
            )));
        };
        faults.retain(|_| !contents.is_interrupted(stamp));
        manifest.objects.retain(|entry| self.is_selected(entry.name.window));
        let (state, objects, gaps) = (manifest.state, manifest.objects, manifest.gaps);
        let (title, began) = (title_of(stamp), Some(stamp.time.timestamp()));
        let mut chosen =
            Chosen { title, began, state, members: manifest.members, objects, gaps, faults, ..Chosen::default() };
        chosen.selection = Selection { source: title_of(stamp), range: self.range, unread: BTreeSet::new() };
        let mut ignored = BTreeSet::new();
        for later in contents.manifests.keys().filter(|later| later.time > stamp.time) {
            // One intact copy has all deletions.
            let mut faults = Vec::new();
            match site.manifest(later, &mut faults)? {
                Some(manifest) => self.add_deletions(&mut chosen, &manifest.state, &mut ignored)?,
                None if faults.iter().any(|fault| fault.is_cold) => return Err(broken_files(site, contents, &faults)),
                None => chosen.faults.extend(faults),
            }
        }
        for later in contents.snapshots.iter().filter(|later| later.time > stamp.time) {
            match site.snapshot(later)? {
                Ok(state) => self.add_deletions(&mut chosen, &state, &mut ignored)?,
                Err(fault) => chosen.faults.push(fault),
            }
        }
        Ok(Chosen { ignored_deletions: ignored.len(), ..chosen })
    }

    /// Adds the deletions of a later state that concern the chosen objects.
    fn add_deletions(
        &self,
        chosen: &mut Chosen,
        later: &Snapshot,
        ignored: &mut BTreeSet<String>,
    ) -> Result<(), Failure> {
        let windows: BTreeSet<Window> = chosen.objects.iter().map(|entry| entry.name.window).collect();
        let rows = || later.deletions.rows().filter(|row| windows.iter().any(|window| overlaps(*window, &row.range())));
        let table = &mut chosen.state.deletions;
        if self.rewinds {
            let new = rows().filter(|row| row.applies() && !row.is_erasure() && table.row(row.id()).is_none());
            ignored.extend(new.map(|row| row.id().to_string()));
            return Ok(());
        }
        table.merge(rows().cloned());
        rows().all(|row| table.row(row.id()).is_some()).then_some(()).ok_or_else(|| {
            let advice = "restore a later backup, or fewer hours";
            Failure::NotDone(format!("more records were deleted after this backup than one mesh can hide; {advice}"))
        })
    }

    /// Reads an archive, or the objects of backups that have not finished.
    fn read_all(&self) -> Result<Chosen, Failure> {
        let Self { site, contents, .. } = self;
        if contents.objects.is_empty() && contents.snapshots.is_empty() {
            return Err(no_backup(site));
        }
        let mut chosen = Chosen { title: "the archive".to_owned(), ..Chosen::default() };
        if !contents.is_archive {
            chosen.title = "an unfinished backup".to_owned();
            chosen.gaps.push("no backup in this location has finished".to_owned());
        } else if !contents.has_marker {
            warn(&site.show_archive(contents));
        }
        let newest = contents.snapshots.last();
        for stamp in &contents.snapshots {
            match site.snapshot(stamp)? {
                Ok(state) => chosen.state.merge(state),
                Err(fault) if Some(stamp) != newest => chosen.faults.push(fault),
                Err(fault) => {
                    let advice = "so deleted records could return; to restore them anyway, remove this file";
                    return Err(Failure::NotDone(format!(
                        "{}. It has the delete requests, {advice}",
                        site.show(&fault)
                    )));
                }
            }
        }
        if newest.is_none() {
            chosen.gaps.push("the location has no delete requests, policies or settings".to_owned());
        }
        // A takeover changes only the end of the id.
        let id = chosen.state.policies.get(ID_KEY).filter(|_| contents.is_archive).and_then(|id| id.split('-').next());
        let source = id.map_or_else(|| site.location().to_string(), |id| format!("the archive {id}"));
        chosen.selection = Selection { source, range: self.range, unread: BTreeSet::new() };
        self.read_footers(&mut chosen)?;
        Ok(chosen)
    }

    /// Adds the objects of the selected hours, and the faults of those that are unreadable or lost.
    fn read_footers(&self, chosen: &mut Chosen) -> Result<(), Failure> {
        let Self { site, contents, .. } = self;
        let found = Mutex::new(&mut *chosen);
        in_parallel(contents.objects.iter().filter(|(name, _)| self.is_selected(name.window)), |(name, listed)| {
            let (entry, mut chosen) = (site.entry(name, listed)?, found.lock());
            match entry {
                Ok(entry) => chosen.objects.push(entry),
                Err(fault) => {
                    chosen.faults.push(fault);
                    chosen.selection.unread.insert(Hour { class: name.class, window: name.window });
                }
            }
            Ok::<_, Failure>(())
        })?;
        let mut lost = lost_hours(&chosen.state, &chosen.objects);
        lost.retain(|(hour, _)| contents.is_archive && self.is_selected(hour.window));
        chosen.selection.unread.extend(lost.iter().map(|(hour, _)| *hour));
        lost.retain(|(_, fault)| !chosen.faults.iter().any(|other| other.explains(fault)));
        chosen.faults.extend(lost.into_iter().map(|(_, fault)| fault));
        Ok(())
    }

    fn is_selected(&self, window: Window) -> bool {
        self.range.is_some_and(|range| overlaps(window, &range))
    }
}

/// Returns the name of a backup in messages, and as the source of a restore.
pub(super) fn title_of(stamp: &Stamp) -> String {
    format!("backup {}", stamp.time)
}
