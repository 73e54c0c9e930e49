//! The settings of collection, as the user writes them. `deploy/manual/reference/collection.md` explains them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::stages::Stage;

/// The section `[collect]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Whether the node collects logs.
    pub enabled: bool,
    /// The built-in sources to look for.
    pub sources: Vec<SourceKind>,
    /// Globs of further files.
    pub paths: Vec<String>,
    /// Globs of files that no source reads.
    pub exclude: Vec<String>,
    /// Files with settings of their own.
    pub jobs: Vec<JobSettings>,
    /// The tenant of all records.
    pub tenant: String,
    /// Labels of all records.
    pub labels: BTreeMap<String, String>,
    /// Labels of the records from the journal.
    pub journal_labels: BTreeMap<String, String>,
    /// The default of [`JobSettings::multiline`].
    pub multiline: String,
    /// Where a new source begins.
    pub start: Start,
    /// The directory in which the built-in sources look for `var` and `run`.
    pub root: PathBuf,
    /// Maximum open files.
    pub open_files_max: usize,
    /// Maximum records of the node's own log for each second.
    pub own_lines_per_second: u32,
    /// The name of this host in Kubernetes. Empty if it is the name of the node.
    pub kubernetes_node: String,
    /// The directory with `token` and `ca.crt` for the API server.
    pub kubernetes_account: PathBuf,
    /// The labels of pods that become labels of their streams.
    pub pod_labels: Vec<String>,
    /// Whether streams get the workload of their pod.
    pub pod_workloads: bool,
    /// Whether the namespace of a pod or an event is its tenant.
    pub namespace_tenants: bool,
}

/// A table `[[collect.jobs]]`. Empty values stand for the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct JobSettings {
    /// The name of the source, and the default of the label `job`.
    pub name: String,
    /// Globs of the files. A job without them gives its settings to the built-in source of the same name.
    pub paths: Vec<String>,
    /// Globs of files to leave out.
    pub exclude: Vec<String>,
    /// Constant labels. An empty value removes the label.
    pub labels: BTreeMap<String, String>,
    /// The format of the files.
    pub format: Format,
    /// The encoding, by its name in the WHATWG Encoding Standard.
    pub encoding: String,
    /// `auto`, `none`, or the names of the columns, such as `time,level,message`.
    pub header: String,
    /// A preset, or a regular expression that matches the first line of a record.
    pub multiline: String,
    /// How long a record waits for its next line, such as `3s`.
    pub multiline_timeout: String,
    /// `auto`, `none`, the name of a layout or a `strftime` pattern.
    pub timestamp: String,
    /// The zone of timestamps without one.
    pub timezone: String,
    /// A regular expression whose named groups become fields.
    pub regex: String,
    /// Fields of JSON lines, each with its path, such as `request.method`.
    pub json: BTreeMap<String, String>,
    /// Labels, each with the field that contains its value.
    pub labels_from: BTreeMap<String, String>,
    /// Metadata, each with the field that contains its value.
    pub metadata_from: BTreeMap<String, String>,
    /// The field that contains the timestamp.
    pub timestamp_from: String,
    /// The field that replaces the line.
    pub line_from: String,
    /// Regular expressions of lines to drop.
    pub drop: Vec<String>,
    /// Further steps for each record, in order. They follow those above.
    pub stages: Vec<Stage>,
}

/// A built-in source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SourceKind {
    /// The systemd journal.
    Journal,
    /// The files of a syslog daemon, unless the journal is read.
    Syslog,
    /// The files of Docker's log driver `json-file`.
    Docker,
    /// The files in `/var/log/pods`.
    Kubernetes,
    /// All other files in `/var/log` that end with `.log`.
    Varlogs,
}

/// The format of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// Lines of text.
    #[default]
    Plain,
    /// Docker's `json-file`.
    Docker,
    /// The format of containerd and CRI-O.
    Cri,
}

/// Where a source begins when it runs for the first time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Start {
    /// Reads the existing logs.
    Beginning,
    /// Skips the existing logs.
    End,
}

/// A setting that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{why}")]
pub struct SettingsError {
    /// The setting.
    pub key: &'static str,
    /// The reason.
    pub why: String,
}

impl Default for Settings {
    fn default() -> Self {
        use SourceKind::{Docker, Journal, Kubernetes, Syslog, Varlogs};
        Self {
            enabled: false,
            sources: vec![Journal, Syslog, Docker, Kubernetes, Varlogs],
            paths: Vec::new(),
            exclude: Vec::new(),
            jobs: Vec::new(),
            tenant: "default".to_owned(),
            labels: BTreeMap::new(),
            journal_labels: BTreeMap::new(),
            multiline: "none".to_owned(),
            start: Start::Beginning,
            root: PathBuf::from("/"),
            // A guess: many times the files of a Kubernetes node with its 110 pods.
            open_files_max: 4096,
            // A guess: more than a node logs in any second at the level `info`.
            own_lines_per_second: 50,
            kubernetes_node: String::new(),
            kubernetes_account: PathBuf::from("/var/run/secrets/kubernetes.io/serviceaccount"),
            pod_labels: Vec::new(),
            pod_workloads: false,
            namespace_tenants: false,
        }
    }
}
