//! The crate's public API: polls all sources of a host.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_base::time::Timestamp;

use crate::collected::Collected;
use crate::ended;
use crate::files::Files;
use crate::host;
use crate::journal::{self, Journal};
use crate::settings::{SettingsError, SourceKind};
use crate::sources::Sources;
use crate::status::SourceStatus;

/// Reads all sources of a host.
pub struct Collector {
    pub(crate) files: Files,
    pub(crate) journal: Option<Journal>,
    /// The API server, and the name of this host there.
    kubernetes: Option<(logmesh_kubernetes::Api, String)>,
}

impl Collector {
    /// Returns a collector that continues at the stored `positions`.
    pub fn new(sources: Sources, positions: &BTreeMap<String, Vec<u8>>) -> Result<Self, SettingsError> {
        let Sources { settings, host, .. } = &sources;
        // A directory that cannot be listed may contain a journal, which the status must mention.
        let may_have_journal = settings.sources.contains(&SourceKind::Journal)
            && (host::has_journal(&settings.root) || journal::denied(&settings.root).is_some());
        let journal = may_have_journal.then(|| Journal::new(settings, host.compile, positions)).transpose()?;
        let node = if settings.kubernetes_node.is_empty() { &host.name } else { &settings.kubernetes_node };
        let kubernetes = host.kubernetes.clone().map(|api| (api, node.clone()));
        Ok(Self { files: Files::new(sources, positions), journal, kubernetes })
    }

    /// Returns new records and the positions after them. The result of the previous call must have been stored,
    /// apart from the parts that are [held](Collector::set_held).
    pub fn poll(&mut self, now: Timestamp) -> Collected {
        let mut collected = Collected::default();
        if let Some(journal) = self.active_journal() {
            journal.poll(now, &mut collected);
        }
        self.files.poll(now, &mut collected);
        collected.has_more |= collected.parts.values().any(|part| part.has_more);
        collected
    }

    /// Sets the [namespaces](Collected::namespace) of the parts that the caller keeps to store them later. Polls return
    /// nothing for these.
    pub fn set_held(&mut self, namespaces: BTreeSet<String>) {
        self.files.tenants.held = namespaces;
    }

    /// Notes that the result of the last poll is stored.
    pub fn handle_stored(&mut self) {
        self.files.handle_stored();
        self.active_journal().into_iter().for_each(Journal::handle_stored);
    }

    /// Notes that the result of the last poll is not stored yet. Opens new files, so that a rotation cannot remove
    /// them unread.
    pub fn handle_waiting(&mut self, now: Timestamp) {
        self.files.check(now);
    }

    /// Notes that the node has refused the result of the last poll for now. Also limits the deleted files that stay open.
    pub fn handle_blocked(&mut self, now: Timestamp) {
        self.files.handle_blocked(now);
    }

    /// Notes that the node stops. The next poll looks at all files. Waits up to a second to learn which containers have ended.
    pub fn handle_stopping(&mut self) {
        let ended = self.kubernetes.as_ref().map(|(api, node)| ended::of_pods(api, node));
        self.files.handle_stopping(&ended.unwrap_or_default());
    }

    /// Notes that no run will follow. The next poll looks at all files, and does not wait for the ends of lines and records.
    pub fn handle_ending(&mut self) {
        self.files.handle_ending();
    }

    /// Returns the state of each source.
    pub fn status(&self, now: Timestamp) -> Vec<SourceStatus> {
        self.journal.iter().map(|journal| journal.status(now)).chain(self.files.status(now)).collect()
    }

    fn active_journal(&mut self) -> Option<&mut Journal> {
        self.journal.as_mut().filter(|_| !self.files.tenants.held.contains(""))
    }
}

/// The prefix of the keys of all positions.
pub const POSITION_PREFIX: &str = "collect/";
/// The pause after a poll that has read everything.
pub const POLL_INTERVAL: Duration = Duration::from_millis(250);
