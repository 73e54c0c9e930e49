//! Keeps answers incomplete for the hours of a restore, until the mesh has their records.

use std::collections::BTreeSet;

use logmesh_api::transfer::{Batches, Inventory};
use logmesh_client::Failure;
use logmesh_protocol::archive::Hour;
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::policies::restoring::{Restoring, warning};

use super::choose::title_of;
use super::send::{Job, Sending};
use crate::manifest::{Entry, batches_of};

impl Sending<'_> {
    /// Makes the answers about the hours of these jobs incomplete, and about those whose objects are unknown.
    pub(super) fn announce(&self, due: &[&mut Job]) -> Result<(), Failure> {
        let windows = BTreeSet::from_iter(due.iter().map(|job| job.entry.name.window).chain(self.unread()));
        let Some((first, last)) = windows.first().zip(windows.last()) else { return Ok(()) };
        let records = self.records(&self.selection.source, TimeRange { start: first.start(), end: last.end() });
        self.link.insist(|link| link.set_pending(&records, true)).map(drop)
    }

    /// Ends this restore for the hours that have arrived, and likewise the restores of other backups in the location. Returns
    /// a warning for each restore that remains.
    pub(super) fn conclude(&self, jobs: &[Job], inventory: &Inventory) -> Result<Vec<String>, Failure> {
        let Some(range) = self.selection.range else { return Ok(Vec::new()) };
        let mut arrived = batches_of(jobs.iter().filter(|job| job.fault.is_none()).map(|job| &job.entry));
        arrived.add_all(&inventory.held());
        let (own, mut lacking) = (&self.selection.source, self.lacking(jobs.iter().map(|job| &job.entry), &arrived));
        lacking.extend(self.unread());
        let mut sources = self.end(own, range, &lacking)?.unwrap_or_else(|| [own.clone()].into());
        for stamp in self.contents.manifests.keys() {
            let source = title_of(stamp);
            if source != *own
                && sources.contains(&source)
                && let Some(manifest) = self.site.manifest(stamp, &mut Vec::new())?
            {
                sources = self.end(&source, range, &self.lacking(&manifest.objects, &arrived))?.unwrap_or(sources);
            }
        }
        Ok(sources.iter().map(|source| warning(source)).collect())
    }

    /// Ends a restore within `range`, except for the `lacking` hours. Returns the sources of the remaining restores, or
    /// `None` if all hours are lacking.
    fn end(
        &self,
        source: &str,
        range: TimeRange,
        lacking: &BTreeSet<Window>,
    ) -> Result<Option<BTreeSet<String>>, Failure> {
        let mut sources = None;
        for part in parts_without(range, lacking) {
            sources = Some(self.link.insist(|link| link.set_pending(&self.records(source, part), false))?);
        }
        Ok(sources)
    }

    /// Returns the hours of the objects with batches that the mesh would keep, and that have not `arrived`.
    fn lacking<'a>(&self, objects: impl IntoIterator<Item = &'a Entry>, arrived: &Batches) -> BTreeSet<Window> {
        let is_lacking = |it: &&Entry| self.refusing(it).is_none() && !it.batches.without(arrived).is_empty();
        objects.into_iter().filter(is_lacking).map(|entry| entry.name.window).collect()
    }

    fn unread(&self) -> impl Iterator<Item = Window> {
        let is_kept = |hour: &&Hour| self.refusing_hour(**hour).is_none();
        self.selection.unread.iter().filter(is_kept).map(|hour| hour.window)
    }

    fn records(&self, source: &str, range: TimeRange) -> Restoring {
        Restoring { source: Some(source.to_owned()), tenants: self.tenants.to_vec(), range }
    }
}

/// Returns the parts of `range` outside `hours`, the newest first.
fn parts_without(range: TimeRange, hours: &BTreeSet<Window>) -> Vec<TimeRange> {
    let (mut parts, mut end) = (Vec::new(), range.end);
    for hour in hours.iter().rev().filter(|hour| hour.overlaps(&range)) {
        if hour.end() < end && parts.len() < PARTS_MAX - 1 {
            parts.push(TimeRange { start: hour.end(), end });
        }
        end = hour.start();
    }
    parts.extend((range.start < end).then_some(TimeRange { end, ..range }));
    parts
}

/// Maximum ranges that a restore ends, each with one request. Intact hours between the older broken ones stay incomplete.
const PARTS_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_has_a_lacking_hour() {
        let parts = |hours: &[u32]| {
            let range = TimeRange { start: Window(10).start(), end: Window(90).start() };
            let parts = parts_without(range, &hours.iter().copied().map(Window).collect());
            Vec::from_iter(parts.iter().map(|part| (Window::of(part.start).0, Window::of(part.end).0)))
        };
        assert_eq!(parts(&[5, 90]), [(10, 90)]);
        assert_eq!(parts(&[10, 20, 21, 89]), [(22, 89), (11, 20)]);
        let many = parts(&Vec::from_iter((20..80).step_by(2)));
        assert_eq!((many.len(), many[0], many[PARTS_MAX - 1]), (PARTS_MAX, (79, 90), (10, 20)));
    }
}
