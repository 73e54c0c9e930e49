//! Translates `scrape_configs` into jobs and built-in sources.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_collect::{Format, JobSettings, Settings, SourceKind};
use logmesh_settings::yaml::Node;
use logmesh_template::regexes::{RegexError, anchored};

use super::globs::{self, covers};
use super::notes::Notes;
use super::pipeline::{self, Parts};
use super::yaml::{children, entries, is_set, is_true, items, scalar};

/// Fails if the translation would take long. Each job and glob is compared with all others, and each target compiles the
/// regular expressions of its job.
pub(super) fn check_size(all: &Node) -> Result<(), String> {
    let (mut count, mut cost) = (0, 0);
    for scrape in items(all) {
        for target in
            items(&scrape["static_configs"]).chain(items(&scrape["static_configs"]).next().is_none().then_some(scrape))
        {
            let texts = ["__path__", "__path_exclude__"].into_iter().filter_map(|key| scalar(&target["labels"][key]));
            count += texts
                .map(|glob| globs::translate(glob).map_or(FAILED_GLOB_COUNT, |all| all.len()))
                .sum::<usize>()
                .max(1);
            if count > GLOBS_MAX {
                return Err(format!("has more than {GLOBS_MAX} jobs or globs; split it"));
            }
            add_cost(&scrape["pipeline_stages"], &mut cost)?;
            add_cost(&scrape["relabel_configs"], &mut cost)?;
        }
    }
    Ok(())
}

/// Adds the cost of the regular expressions in a value, and that of the value itself.
fn add_cost(value: &Node, cost: &mut usize) -> Result<(), String> {
    *cost += VALUE_COST + scalar(value).map_or(0, str::len);
    for key in ["expression", "regex", "firstline"] {
        // Stages accept larger expressions than queries do.
        let of_failure = |error: RegexError| if error.is_too_large() { LARGE_REGEX_COST } else { 0 };
        *cost += scalar(&value[key]).map_or(0, |text| anchored(text).map_or_else(of_failure, |regex| regex.cost));
    }
    if *cost > COST_MAX {
        return Err(format!("has stages and regular expressions that take more than {} MiB; split it", COST_MAX >> 20));
    }
    children(value).try_for_each(|child| add_cost(child, cost))
}

/// Adds all jobs to `settings`.
pub(super) fn translate(all: &Node, settings: &mut Settings, notes: &mut Notes) {
    for scrape in items(all) {
        let name = scalar(&scrape["job_name"]).filter(|name| !name.is_empty()).unwrap_or("promtail");
        notes.job = Some(name.to_owned());
        Scrape { all, scrape, name, settings, notes }.add();
    }
    note_hidden_sources(settings, notes);
    notes.job = None;
    name_jobs(settings);
}

/// Names the jobs that take the files of containers from their built-in source. Promtail reads these lines twice.
fn note_hidden_sources(settings: &Settings, notes: &mut Notes) {
    for (kind, files) in CONTAINER_FILES.iter().filter(|(kind, _)| settings.sources.contains(kind)) {
        for job in settings.jobs.iter().filter(|job| !job.exclude.iter().any(|glob| covers(glob, files))) {
            let Some(path) = job.paths.iter().find(|path| covers(path, files) || covers(files, path)) else { continue };
            let raw =
                if job.format == Format::Plain { ", keep their wrapper and lack the label container" } else { "" };
            let how = format!(
                "only this job reads these logs of containers, so they skip the rules and stages of {}_sd_configs{raw}; \
                 remove the job, or exclude {files} from it",
                kind.name()
            );
            notes.job = Some(job.name.clone());
            notes.changed(path, &how);
        }
    }
}

/// One job of Promtail.
struct Scrape<'a> {
    all: &'a Node,
    scrape: &'a Node,
    name: &'a str,
    settings: &'a mut Settings,
    notes: &'a mut Notes,
}

impl Scrape<'_> {
    fn add(&mut self) {
        let (scrape, warnings) = (self.scrape, self.notes.warnings.len());
        for (key, value) in entries(scrape) {
            match key {
                "job_name" | "encoding" | "pipeline_stages" | "relabel_configs" => {}
                "decompression" if scalar(&value["format"]) == Some("gz") || !is_true(&value["enabled"]) => {}
                "decompression" => self.notes.left_out(key, "only files that end with .gz are decompressed"),
                "static_configs" => items(value).for_each(|target| self.add_files(target)),
                "journal" => self.add_journal(value),
                "docker_sd_configs" => self.add_containers(SourceKind::Docker, key),
                "kubernetes_sd_configs" => self.add_containers(SourceKind::Kubernetes, key),
                "file_sd_configs" => self.notes.left_out(key, "copy the targets of its files into static_configs"),
                "syslog" | "gelf" | "loki_push_api" => {
                    self.notes.left_out(key, "the node has listeners of its own, without this job's labels and stages");
                }
                _ => self.notes.unknown(key),
            }
        }
        let others = ["journal", "docker_sd_configs", "kubernetes_sd_configs"];
        let has_source =
            items(&scrape["static_configs"]).next().is_some() || entries(scrape).any(|(key, _)| others.contains(&key));
        if !has_source && self.notes.warnings.len() == warnings {
            self.notes.left_out("the whole job", "it names no files, journal or containers");
        }
    }

    fn add_files(&mut self, target: &Node) {
        let unknown = entries(target).filter(|(key, _)| !["targets", "labels"].contains(key));
        unknown.for_each(|(key, _)| self.notes.unknown(&format!("static_configs.{key}")));
        let mut labels = self.notes.labels("labels", &target["labels"]);
        let Some(path) = labels.remove("__path__").filter(|path| !path.is_empty()) else {
            return self.notes.left_out("a target without __path__", "it names no files");
        };
        let exclude = labels.remove("__path_exclude__").filter(|glob| !glob.is_empty());
        let Some(paths) = self.globs("__path__", &path) else { return };
        let exclude = exclude.and_then(|glob| self.globs("__path_exclude__", &glob)).unwrap_or_default();
        for (name, _) in labels.extract_if(.., |name, _| name.starts_with("__")) {
            self.notes.left_out(&format!("the label {name}"), "labels that begin with __ have no meaning here");
        }
        let encoding = scalar(&self.scrape["encoding"]).unwrap_or_default().to_owned();
        // Promtail looks for timestamps only in a stage.
        let (name, timestamp) = (self.name.to_owned(), "none".to_owned());
        let mut job = JobSettings { name, paths, exclude, labels, encoding, timestamp, ..JobSettings::default() };
        pipeline::translate(&mut job, None, &Parts::of(self.scrape), self.notes);
        self.insert(job);
    }

    fn globs(&mut self, key: &str, glob: &str) -> Option<Vec<String>> {
        let what = format!("{key} {glob}");
        let globs = globs::translate(glob).map_err(|why| self.notes.left_out(&what, &why)).ok()?;
        let is_relative = |glob: &String| !glob.starts_with('/') && !glob.starts_with("${");
        if key == "__path__" && globs.iter().any(is_relative) {
            self.notes.changed(&what, "it is not absolute, so it begins in the working directory of the node");
        } else if globs.iter().any(|glob| is_relative(glob) && !glob.starts_with("**/")) {
            self.notes.changed(&what, "it is not absolute, so it applies in every directory");
        }
        Some(globs)
    }

    /// Adds a job. A file belongs to the first job that matches it, so a narrower job goes before a wider one.
    fn insert(&mut self, job: JobSettings) {
        let reads = |wide: &JobSettings, path: &String| {
            let any_covers = |globs: &[String]| globs.iter().any(|glob| covers(glob, path));
            any_covers(&wide.paths) && !any_covers(&wide.exclude)
        };
        let (mut place, mut named) = (self.settings.jobs.len(), 0);
        for (at, other) in self.settings.jobs.iter().enumerate() {
            let (shared, winner) = match other.paths.iter().find(|path| reads(&job, path)) {
                Some(path) => (Some(path), &other.name),
                None => (job.paths.iter().find(|path| reads(other, path)), &job.name),
            };
            let Some(path) = shared else { continue };
            if !other.paths.contains(path) {
                place = place.min(at);
            }
            named += 1;
            if named <= NAMED_JOBS_MAX {
                let how = format!("the job {} matches it too, and only the job {winner} reads it", other.name);
                self.notes.changed(path, &how);
            } else if named == NAMED_JOBS_MAX + 1 {
                self.notes.changed(path, "further jobs match the same files, and only the narrowest reads them");
            }
        }
        self.settings.jobs.insert(place, job);
    }

    fn add_journal(&mut self, journal: &Node) {
        for (key, value) in entries(journal) {
            let why = match (key, scalar(value).map(|text| text.trim_end_matches('/'))) {
                ("labels", _) | ("path", Some("/var/log/journal" | "/run/log/journal")) => continue,
                ("json", _) if !is_true(value) => continue,
                ("json", _) => "the line is the message, and the other fields are metadata",
                ("path", _) => "the journal below collect.root is read",
                ("max_age" | "matches", _) => "the whole journal within the retention is read",
                _ => "Logmesh has no such key",
            };
            self.notes.left_out(&format!("journal.{key}"), why);
        }
        let labels = self.notes.labels("journal.labels", &journal["labels"]);
        if !self.settings.sources.contains(&SourceKind::Journal) {
            self.settings.journal_labels = labels;
        } else if labels != self.settings.journal_labels {
            self.notes.left_out("journal.labels", "the journal is read once, with the labels of its first job");
        }
        self.add_source(SourceKind::Journal, "journal");
    }

    fn add_containers(&mut self, kind: SourceKind, key: &str) {
        for (name, value) in items(&self.scrape[key]).flat_map(entries) {
            match (name, scalar(value).unwrap_or_default()) {
                ("refresh_interval", _) | ("role", "pod") => {}
                ("host", host) if host.starts_with("unix:") => {}
                _ => self.notes.left_out(
                    &format!("{key}.{name}"),
                    "all containers of this host are read, except those in collect.exclude",
                ),
            }
        }
        self.add_source(kind, key);
    }

    /// Adds a built-in source. It has one list of stages, so it gets only the parts in which all of its jobs agree.
    fn add_source(&mut self, kind: SourceKind, key: &str) {
        let mut parts = Parts::of(self.scrape);
        for (part, list) in [("relabel_configs", &mut parts.rules), ("pipeline_stages", &mut parts.stages)] {
            let mut jobs = items(self.all).filter(|other| entries(other).any(|(name, _)| name == key));
            if jobs.any(|other| other[part] != self.scrape[part]) {
                let why = format!("the source {} has one list of stages, and its jobs differ in them", kind.name());
                if is_set(&self.scrape[part]) {
                    self.notes.left_out(part, &format!("{why}; merge the jobs, with `match`"));
                }
                *list = None;
            }
        }
        if !self.settings.sources.contains(&kind) {
            self.settings.sources.push(kind);
            let mut job = JobSettings { name: kind.name().to_owned(), ..JobSettings::default() };
            pipeline::translate(&mut job, Some(kind), &parts, self.notes);
            self.settings.jobs.push(job);
        }
    }
}

/// Numbers the jobs whose names are taken. A job of Promtail becomes one job for each of its targets.
fn name_jobs(settings: &mut Settings) {
    let mut taken: BTreeSet<String> = settings.sources.iter().map(|kind| kind.name().to_owned()).collect();
    let mut numbers = BTreeMap::new();
    for job in settings.jobs.iter_mut().filter(|job| !job.paths.is_empty()) {
        let unused = numbers.entry(job.name.clone()).or_insert(2..);
        let mut names = [job.name.clone()].into_iter().chain(unused.map(|at| format!("{}-{at}", job.name)));
        job.name = names.find(|name| taken.insert(name.clone())).expect("the numbers do not end");
    }
}

/// The files of the built-in sources, and the links to them.
const CONTAINER_FILES: [(SourceKind, &str); 3] = [
    (SourceKind::Docker, "/var/lib/docker/containers/*/*-json.log"),
    (SourceKind::Kubernetes, "/var/log/pods/*/*/*.log"),
    (SourceKind::Kubernetes, "/var/log/containers/*.log"),
];
/// Maximum jobs of a file, and maximum globs after their braces are expanded.
const GLOBS_MAX: usize = 4000;
/// Maximum cost of the stages of all targets: about the bytes that they take when they are compiled.
const COST_MAX: usize = 64 << 20;
/// A glob that cannot be translated counts as this many, because the attempt can take that long.
const FAILED_GLOB_COUNT: usize = 50;
/// The cost of a part of a stage.
const VALUE_COST: usize = 128;
/// The cost of a regular expression that is too large for a query.
const LARGE_REGEX_COST: usize = 10 << 20;
/// Maximum other jobs that the warnings name for the files of one job.
const NAMED_JOBS_MAX: usize = 20;
