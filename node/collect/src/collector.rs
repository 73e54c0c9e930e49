//! The crate's public API: polls all sources of a host.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_base::time::Timestamp;

use crate::access::Access;
use crate::collected::Collected;
use crate::files::Files;
use crate::host::{self, Host};
use crate::journal::{self, Journal};
use crate::pods::Pods;
use crate::settings::{Settings, SettingsError, SourceKind};
use crate::status::SourceStatus;

/// Reads all sources of a host.
pub struct Collector {
    files: Files,
    journal: Option<Journal>,
}

impl Collector {
    /// Returns a collector that continues at the stored `positions`.
    pub fn new(settings: &Settings, host: &Host, positions: &BTreeMap<String, Vec<u8>>) -> Result<Self, SettingsError> {
        let mut settings = settings.clone();
        settings.labels.entry("host".to_owned()).or_insert_with(|| host.name.clone());
        let wants_journal = settings.sources.contains(&SourceKind::Journal);
        let has_journal = wants_journal && host::has_journal(&settings.root);
        let jobs = host::jobs(&settings, has_journal && host::has_journalctl(), host.compile)?;
        let api = host.kubernetes.as_ref().filter(|_| settings.sources.contains(&SourceKind::Kubernetes));
        let pods = api.map(|api| Pods::watch(&settings, api, &host.name));
        // A directory that cannot be listed may contain a journal, which the status must mention.
        let may_have_journal = has_journal || (wants_journal && journal::denied(&settings.root).is_some());
        let journal = may_have_journal.then(|| Journal::new(&settings, host.compile, positions)).transpose()?;
        Ok(Self { files: Files::new(&settings, Access::new(&host.data), jobs, pods, positions), journal })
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
