//! The places where a Linux host keeps its logs.

use std::path::{Path, PathBuf};

use crate::globs::escape_glob;
use crate::job::Job;
use crate::settings::{Format, JobSettings, Settings, SettingsError, SourceKind};
use crate::stages::Compile;

/// Facts about the node and its host.
#[derive(Clone, Debug)]
pub struct Host {
    /// The value of the label `host`.
    pub name: String,
    /// The data directories of the node. They are never collected, although RocksDB has files that end with `.log`.
    pub data: Vec<PathBuf>,
    /// The Kubernetes API server, if the node runs in a pod.
    pub kubernetes: Option<logmesh_kubernetes::Api>,
    /// Compiles the stages of a job.
    pub compile: Compile,
}

impl Settings {
    /// Returns the names of all sources besides the jobs.
    pub(crate) fn source_names(&self) -> impl Iterator<Item = &str> {
        self.sources.iter().map(|kind| kind.name()).chain((!self.paths.is_empty()).then_some(FILES))
    }

    /// Returns the settings of a built-in source.
    pub(crate) fn of_source(&self, kind: SourceKind) -> JobSettings {
        let job = self.jobs.iter().find(|job| job.paths.is_empty() && job.name == kind.name());
        job.cloned().unwrap_or_else(|| JobSettings { name: kind.name().to_owned(), ..JobSettings::default() })
    }
}

impl SourceKind {
    /// Returns the name in the settings and in the status.
    pub fn name(self) -> &'static str {
        match self {
            Self::Journal => "journal",
            Self::Syslog => "syslog",
            Self::Docker => "docker",
            Self::Kubernetes => "kubernetes",
            Self::Varlogs => "varlogs",
        }
    }
}

/// Returns all jobs. A file belongs to the first job that matches it.
pub(crate) fn jobs(settings: &Settings, reads_journal: bool, compile: Compile) -> Result<Vec<Job>, SettingsError> {
    let files = JobSettings { name: FILES.to_owned(), paths: settings.paths.clone(), ..JobSettings::default() };
    let configured = settings.jobs.iter().cloned().chain([files]).map(|job| (job, false));
    // The files of a syslog daemon repeat the journal.
    let kinds = settings.sources.iter().filter(|kind| !(reads_journal && **kind == SourceKind::Syslog));
    let all = configured.chain(kinds.map(|kind| (built_in(settings, *kind), true)));
    let parse = |(mut job, is_built_in): (JobSettings, bool)| {
        job.exclude.extend(NOT_TEXT.map(str::to_owned));
        let job = Job::new(settings, &job, compile).map_err(|why| SettingsError { key: "collect.jobs", why });
        job.map(|mut job| {
            job.is_built_in = is_built_in;
            job
        })
    };
    all.filter(|(job, _)| !job.paths.is_empty()).map(parse).collect()
}

/// Returns whether systemd-journald has written a journal below `root`.
pub(crate) fn has_journal(root: &Path) -> bool {
    let is_used = |path| std::fs::read_dir(root.join(path)).is_ok_and(|mut entries| entries.next().is_some());
    is_used("run/log/journal") || is_used("var/log/journal")
}

/// Returns whether the program that reads the journal is installed.
pub(crate) fn has_journalctl() -> bool {
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    std::env::split_paths(&path).any(|directory| directory.join("journalctl").is_file())
}

fn built_in(settings: &Settings, kind: SourceKind) -> JobSettings {
    let (root, job) = (&settings.root, settings.of_source(kind));
    let logs = |names: &[&str]| names.iter().map(|name| below(&root.join("var/log"), name)).collect::<Vec<_>>();
    match kind {
        SourceKind::Journal => job,
        SourceKind::Syslog if root.join("var/log/syslog").exists() => JobSettings { paths: logs(DEBIAN_SYSLOG), ..job },
        SourceKind::Syslog => JobSettings { paths: [logs(DEBIAN_SYSLOG), logs(RED_HAT_SYSLOG)].concat(), ..job },
        SourceKind::Docker => {
            let paths = vec![below(root, "var/lib/docker/containers/*/*-json.log")];
            JobSettings { paths, format: Format::Docker, ..job }
        }
        SourceKind::Kubernetes => JobSettings { paths: logs(&["pods/*/*/*.log"]), format: Format::Cri, ..job },
        SourceKind::Varlogs => {
            let exclude = [logs(OTHER_SOURCES), job.exclude].concat();
            JobSettings { paths: logs(&["**/*.log"]), exclude, ..job }
        }
    }
}

fn below(directory: &Path, glob: &str) -> String {
    let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    format!("{}/{glob}", escape_glob(directory.to_string_lossy().trim_end_matches('/')))
}

/// The name of the job of `collect.paths`.
const FILES: &str = "files";
/// The files that together contain each syslog message once, in the default configurations.
const DEBIAN_SYSLOG: &[&str] = &["syslog", "auth.log"];
const RED_HAT_SYSLOG: &[&str] = &["messages", "secure", "maillog", "cron"];
/// Files in `/var/log` whose lines another source reads. The directory `private` belongs to systemd, and is closed.
const OTHER_SOURCES: &[&str] = &[
    "pods/**",
    "containers/**",
    "journal/**",
    "private/**",
    "auth.log",
    "cron.log",
    "daemon.log",
    "kern.log",
    "lpr.log",
    "mail.log",
    "ufw.log",
    "user.log",
];
/// Binary files that globs such as `/var/log/*` match.
const NOT_TEXT: [&str; 10] =
    ["lastlog", "faillog", "tallylog", "[bw]tmp", "*.journal", "*.journal~", "*.xz", "*.bz2", "*.zst", "*.zip"];
