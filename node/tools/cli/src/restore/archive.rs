//! Decides what a restore does with the archive of the old mesh.

use std::collections::BTreeSet;

use logmesh_protocol::archive::{Hour, ID_KEY, registered};
use logmesh_protocol::policy::PolicyRow;

use super::Restore;
use super::choose::Chosen;
use crate::Failure;
use crate::backup::link::Link;
use crate::backup::site::{Contents, Site};
use crate::output::printable;

/// The part of a restore that concerns the archive of the mesh.
#[derive(Default)]
pub(super) struct Archiving {
    /// The parameter `archive` of the request.
    pub(super) wanted: Option<&'static str>,
    /// The question that precedes a takeover.
    pub(super) question: Option<String>,
    /// Whether the node has a location for an archive.
    has_location: bool,
    /// Whether the restore is from that location, and the mesh reads it afterwards.
    is_in_place: bool,
}

impl Archiving {
    /// Asks the node about its archive. Without a terminal or `--yes`, the mesh only gets to read that of the old one.
    pub(super) fn new(
        flags: &Restore,
        link: &Link,
        (site, contents): (&Site, &Contents),
        chosen: &mut Chosen,
    ) -> Result<Self, Failure> {
        let offer = link.insist(|link| link.archive_offer(chosen.state.policies.get(ID_KEY), &chosen.members))?;
        if offer.is_none() && flags.drill {
            let why = "this node runs an older release, which would change the archive in a drill; upgrade it";
            return Err(Failure::NotDone(why.to_owned()));
        }
        let offer = offer.unwrap_or_default();
        let drill = flags.drill.then_some("drill");
        let Some(location) = offer.location else { return Ok(Self { wanted: drill, ..Self::default() }) };
        // The row of the backup wins, if it has one.
        chosen.state.policies.merge(offer.id.map(|id| PolicyRow::new(ID_KEY, id)));
        let joins = offer.takeover && (flags.drill || flags.has_policies());
        let takes = joins && !flags.drill && flags.consent.is_available();
        let question = format!(
            "Take over the archive {}? The mesh that has written it can no longer use it. For a test, use --drill.",
            printable(&location)
        );
        Ok(Self {
            wanted: drill.or(takes.then_some("take")),
            question: takes.then_some(question),
            has_location: true,
            is_in_place: (joins || offer.used) && contents.is_archive && site.location().to_string() == location,
        })
    }

    /// Leaves out the objects that the nodes would drop again at once. Returns whether there were any.
    pub(super) fn leave_in_place(&self, chosen: &mut Chosen) -> bool {
        let hours = registered(&chosen.state.policies).into_iter().map(|(hour, _)| hour);
        let (hours, before) = (BTreeSet::from_iter(hours.filter(|_| self.is_in_place)), chosen.objects.len());
        chosen.objects.retain(|entry| !hours.contains(&Hour { class: entry.name.class, window: entry.name.window }));
        chosen.objects.len() < before
    }

    /// Returns when the mesh knows all hours of its archive. Call it after the records are on the nodes.
    pub(super) fn end(&self, link: &Link) -> Result<(), Failure> {
        if self.has_location { link.insist(|link| link.end_restore(self.is_in_place)) } else { Ok(()) }
    }
}
