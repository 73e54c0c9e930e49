//! A job: a set of files and the way to read them, parsed from its settings.

use std::collections::BTreeSet;
use std::time::Duration;

use glob::Pattern;
use jiff::tz::TimeZone;
use logmesh_base::time::Timestamp;
use logmesh_ingest::table::Header;
use logmesh_ingest::text::units::parse_duration;
use logmesh_ingest::text::{Encoding, UTF_8, parse_encoding};
use logmesh_ingest::timestamps::{TimestampFormat, TimestampReader, zone_named};
use regex::RegexSet;

use crate::collected::Labels;
use crate::extract::Extract;
use crate::globs;
use crate::multiline::Multiline;
use crate::settings::{Format, JobSettings, Settings, SettingsError, SourceKind};
use crate::stages::{Compile, Stages};

/// A job whose settings are valid.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) name: String,
    /// Each glob as the patterns of its components, from the root directory.
    pub(crate) paths: Vec<Vec<Pattern>>,
    /// The globs as they were configured, with commas between them.
    pub(crate) typed_paths: String,
    pub(crate) exclude: Vec<Pattern>,
    pub(crate) labels: Labels,
    pub(crate) format: Format,
    /// `None` if it is not named.
    pub(crate) encoding: Option<&'static Encoding>,
    pub(crate) header: Header,
    /// Whether columns become metadata. A job that changes its lines may do so to remove a secret, so it must ask for this.
    pub(crate) keeps_columns: bool,
    pub(crate) multiline: Option<Multiline>,
    /// Whether the status mentions stack traces, because the job neither joins lines nor declines to.
    pub(crate) reports_traces: bool,
    pub(crate) multiline_timeout: Duration,
    pub(crate) extract: Extract,
    pub(crate) drop: RegexSet,
    pub(crate) stages: Stages,
    /// A built-in job is shown only if the host has files for it.
    pub(crate) is_built_in: bool,
    timestamp: Option<TimestampFormat>,
    zone: TimeZone,
}

impl Job {
    /// Parses a job, and adds the settings that apply to all jobs.
    pub(crate) fn new(all: &Settings, job: &JobSettings, compile: Compile) -> Result<Self, String> {
        check_label_names(job.labels.keys().chain(job.labels_from.keys()))?;
        let multiline = Multiline::parse(if job.multiline.is_empty() { &all.multiline } else { &job.multiline })?;
        Ok(Self {
            name: job.name.clone(),
            paths: globs::paths(&job.paths)?,
            typed_paths: job.paths.join(", "),
            exclude: [globs::exclusions(&job.exclude)?, globs::exclusions(&all.exclude)?].concat(),
            labels: all.labels.clone().into_iter().chain(job.labels.clone()).collect(),
            format: job.format,
            // A runtime writes its own format, whatever bytes the container prints.
            encoding: parse_encoding(&job.encoding)?.or((job.format != Format::Plain).then_some(UTF_8)),
            header: match job.format {
                Format::Plain => job.header.parse().map_err(|why| format!("header {:?}: {why}", job.header))?,
                Format::Docker | Format::Cri if job.header.is_empty() => Header::None,
                Format::Docker | Format::Cri => return Err("only the format `plain` has a `header`".to_owned()),
            },
            keeps_columns: !job.header.is_empty() || (job.stages.is_empty() && job.line_from.is_empty()),
            reports_traces: multiline.is_none() && job.multiline.is_empty(),
            multiline,
            multiline_timeout: match job.multiline_timeout.as_str() {
                "" => MULTILINE_TIMEOUT,
                typed => parse_duration(typed).map_err(|why| format!("multiline_timeout {why}"))?,
            },
            extract: Extract::new(job)?,
            drop: RegexSet::new(&job.drop).map_err(|error| error.to_string())?,
            stages: Stages::new(&job.stages, compile)?,
            is_built_in: false,
            timestamp: match job.timestamp.as_str() {
                "" => Some(TimestampFormat::Common),
                "none" => None,
                typed => Some(typed.parse().map_err(|why| format!("timestamp {typed:?}: {why}"))?),
            },
            zone: match job.timezone.as_str() {
                "" => TimeZone::system(),
                name => zone_named(name).map_err(|error| error.to_string())?,
            },
        })
    }

    /// Returns the reader for the timestamps of a file that was last written at `modified`.
    pub(crate) fn timestamps(&self, modified: Timestamp) -> Option<TimestampReader> {
        let latest = jiff::Timestamp::from_nanosecond(modified.as_nanos().into()).ok()?;
        Some(TimestampReader { format: self.timestamp.clone()?, zone: self.zone.clone(), latest })
    }
}

impl Settings {
    /// Checks all globs, regular expressions, names and stages.
    pub fn check(&self, compile: Compile) -> Result<(), SettingsError> {
        let at = |key| move |why| SettingsError { key, why };
        globs::paths(&self.paths).map_err(at("collect.paths"))?;
        globs::exclusions(&self.exclude).map_err(at("collect.exclude"))?;
        Multiline::parse(&self.multiline).map_err(at("collect.multiline"))?;
        check_label_names(self.labels.keys()).map_err(at("collect.labels"))?;
        check_label_names(self.journal_labels.keys()).map_err(at("collect.journal_labels"))?;
        let mut names: BTreeSet<&str> = self.source_names().collect();
        let mut configured = BTreeSet::new();
        for job in &self.jobs {
            let invalid = |why: String| at("collect.jobs")(format!("job {:?}: {why}", job.name));
            self.check_target(job).and_then(|()| Job::new(self, job, compile)).map_err(invalid)?;
            let names = if job.paths.is_empty() { &mut configured } else { &mut names };
            if !names.insert(&job.name) {
                return Err(invalid("another job or a source in `collect.sources` has this name".to_owned()));
            }
        }
        Ok(())
    }

    /// Checks that a job has files or a built-in source, and only settings that apply to it.
    fn check_target(&self, job: &JobSettings) -> Result<(), String> {
        let source = self.sources.iter().find(|kind| job.paths.is_empty() && kind.name() == job.name);
        let JobSettings { name, labels, stages, .. } = job.clone();
        match source {
            None if job.name.is_empty() || job.paths.is_empty() => {
                Err("a job needs a `name` and `paths`, or the name of a source in `collect.sources`".to_owned())
            }
            Some(SourceKind::Journal) if *job != (JobSettings { name, labels, stages, ..JobSettings::default() }) => {
                Err("the journal has only `labels` and `stages`".to_owned())
            }
            Some(_) if job.format != Format::default() => Err("a built-in source has its own `format`".to_owned()),
            Some(_) | None => Ok(()),
        }
    }
}

/// Returns a message about the first name that a label cannot have.
pub fn check_label_names<'a>(mut names: impl Iterator<Item = &'a String>) -> Result<(), String> {
    let is_valid = |name: &str| {
        name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    let invalid = names.find(|name| !is_valid(name));
    invalid.map_or(Ok(()), |name| Err(format!("{name:?} is not a label name; use letters, digits and _")))
}

/// The default time that a record waits for its next line. A guess: programs write a stack trace at once.
const MULTILINE_TIMEOUT: Duration = Duration::from_secs(1);
