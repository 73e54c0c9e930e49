//! Decides what a restore does with the archive of the old mesh.

use std::collections::BTreeSet;

use logmesh_client::Failure;
use logmesh_client::output::printable;
use logmesh_protocol::archive::{Hour, ID_KEY, registered};
use logmesh_protocol::policy::PolicyRow;

use super::choose::Chosen;
use crate::link::Link;
use crate::site::{Contents, Site};

/// The part of a restore that concerns the archive of the mesh.
#[derive(Default)]
pub struct Archiving {
    /// The parameter `archive` of the request.
    pub wanted: Option<&'static str>,
    /// The question that precedes a takeover.
    pub question: Option<String>,
    /// Whether the node has a location for an archive.
    has_location: bool,
    /// Whether the restore is from that location, and the mesh reads it afterwards.
    is_in_place: bool,
}

/// The options of a restore that decide about the archive.
#[derive(Clone, Copy, Debug)]
pub struct Intent {
    /// Whether it is a test, which only reads the archive.
    pub is_drill: bool,
    /// Whether it restores settings and policies.
    pub has_policies: bool,
    /// Whether the user can agree to a takeover.
    pub can_agree: bool,
}

impl Archiving {
    /// Asks the node about its archive. Unless the user can agree, the mesh only gets to read that of the old one.
    pub fn new(
        intent: Intent,
        link: &Link,
        (site, contents): (&Site, &Contents),
        chosen: &mut Chosen,
    ) -> Result<Self, Failure> {
        let offer = link.insist(|link| link.archive_offer(chosen.state.policies.get(ID_KEY), &chosen.members))?;
        let drill = intent.is_drill.then_some("drill");
        let Some(location) = offer.location else { return Ok(Self { wanted: drill, ..Self::default() }) };
        // The row of the backup wins, if it has one.
        chosen.state.policies.merge(offer.id.map(|id| PolicyRow::new(ID_KEY, id)));
        let joins = offer.takeover && (intent.is_drill || intent.has_policies);
        let takes = joins && !intent.is_drill && intent.can_agree;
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
    pub fn leave_in_place(&self, chosen: &mut Chosen) -> bool {
        let hours = registered(&chosen.state.policies).into_iter().map(|(hour, _)| hour);
        let (hours, before) = (BTreeSet::from_iter(hours.filter(|_| self.is_in_place)), chosen.objects.len());
        chosen.objects.retain(|entry| !hours.contains(&Hour { class: entry.name.class, window: entry.name.window }));
        // Queries of these hours notice a loss themselves.
        chosen.selection.unread.retain(|hour| !hours.contains(hour));
        chosen.objects.len() < before
    }

    /// Returns when the mesh knows all hours of its archive. Call it after the records are on the nodes.
    pub(super) fn end(&self, link: &Link) -> Result<(), Failure> {
        if self.has_location { link.insist(|link| link.end_restore(self.is_in_place)) } else { Ok(()) }
    }
}
