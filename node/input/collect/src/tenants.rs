//! Assigns the logs of pods to the tenants of their namespaces, and knows which tenants must wait.

use std::collections::BTreeSet;

use crate::containers::PodLog;
use crate::job::Job;
use crate::settings::{Format, Settings};

/// Names tenants as [`Collected::namespace`](crate::Collected::namespace) does.
pub(crate) struct Tenants {
    is_by_namespace: bool,
    /// The tenants whose last records are not stored. Their files are not read, and their positions are not saved.
    pub(crate) held: BTreeSet<String>,
}

impl Tenants {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self { is_by_namespace: settings.namespace_tenants, held: BTreeSet::new() }
    }

    /// Returns the tenant of a log. Only its path decides, so neither a pod nor a stage can choose another one.
    pub(crate) fn of<'a>(&self, job: &Job, log: &'a str) -> &'a str {
        let log = (self.is_by_namespace && job.format == Format::Cri).then(|| PodLog::parse(log)).flatten();
        log.map(|log| log.namespace).filter(|namespace| is_namespace(namespace)).unwrap_or_default()
    }
}

/// Returns whether Kubernetes allows the name for a namespace. Every such name is valid for a tenant.
pub(crate) fn is_namespace(name: &str) -> bool {
    (1..=63).contains(&name.len()) && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}
