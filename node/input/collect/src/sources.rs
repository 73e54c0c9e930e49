//! The part of collection that needs no store, and so can begin first.

use logmesh_base::time::Timestamp;

use crate::files::Descriptors;
use crate::host::{self, Host};
use crate::job::Job;
use crate::pods::Pods;
use crate::settings::{Settings, SettingsError, SourceKind};

/// The sources of a host before their positions are known. Files that it holds open stay readable after their deletion.
pub struct Sources {
    pub(crate) settings: Settings,
    pub(crate) host: Host,
    pub(crate) jobs: Vec<Job>,
    pub(crate) pods: Option<Pods>,
    pub(crate) descriptors: Descriptors,
}

impl Sources {
    /// Parses the jobs, and begins to learn the labels of pods.
    pub fn new(settings: &Settings, host: &Host) -> Result<Self, SettingsError> {
        let (mut settings, mut host) = (settings.clone(), host.clone());
        settings.labels.entry("host".to_owned()).or_insert_with(|| host.name.clone());
        let has_journal = settings.sources.contains(&SourceKind::Journal) && host::has_journal(&settings.root);
        let jobs = host::jobs(&settings, has_journal && host::has_journalctl(), host.compile)?;
        host.kubernetes.take_if(|_| !settings.sources.contains(&SourceKind::Kubernetes));
        let pods = host.kubernetes.as_ref().map(|api| Pods::watch(&settings, api, &host.name));
        Ok(Self { settings, host, jobs, pods, descriptors: Descriptors::default() })
    }

    /// Opens the files that have appeared since the last call.
    pub fn hold_new(&mut self, now: Timestamp) {
        self.descriptors.open_new(now, &self.jobs, &self.host.data, self.settings.open_files_max);
    }

    /// Closes the deleted files that exceed their limits.
    pub fn close_gone(&mut self, now: Timestamp) {
        self.descriptors.close_gone(now);
    }
}
