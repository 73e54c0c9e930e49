//! `logmesh import`: translates a configuration of Promtail, and names everything that it leaves out.

mod stages;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use logmesh::config::job_table;
use logmesh_collect::{JobSettings, Settings, SourceKind};
use yaml_rust2::{Yaml, YamlLoader};

use super::output::{printable, warn};
use super::{Exit, Failure};

/// Prints the settings that correspond to a configuration of Promtail.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  logmesh import promtail.yaml > logmesh.toml\n  logmesh run --config logmesh.toml")]
pub(super) struct Import {
    /// Promtail's configuration file
    file: PathBuf,
}

struct Translation {
    settings: Settings,
    /// The parts that are not translated.
    notes: Vec<String>,
}

impl Import {
    /// Prints the settings to the standard output, and the notes also to the standard error.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let file = self.file.display();
        let unreadable = |source| Failure::File { what: format!("cannot read {file}"), source };
        let text = std::fs::read_to_string(&self.file).map_err(unreadable)?;
        let translation = Translation::of(&text).map_err(|why| Failure::Usage(format!("{file} {why}")))?;
        io::stdout().write_all(translation.to_toml().as_bytes())?;
        translation.notes.iter().for_each(|note| warn(&format!("not translated: {}", printable(note))));
        let invalid = |error| Failure::NotDone(format!("correct the result by hand: {error}"));
        translation.settings.check(logmesh::stages::compile).map(|()| Exit::Done).map_err(invalid)
    }
}

impl Translation {
    fn of(text: &str) -> Result<Self, String> {
        let mut documents = YamlLoader::load_from_str(text).map_err(|error| format!("is not valid YAML: {error}"))?;
        documents.iter_mut().for_each(resolve_merges);
        let config = documents.first().filter(|config| config["scrape_configs"].is_array());
        let config = config.ok_or("has no scrape_configs, so it is not a configuration of Promtail")?;
        let mut translation =
            Self { settings: Settings { sources: Vec::new(), ..Settings::default() }, notes: Vec::new() };
        if text.contains("${") {
            translation.notes.push("variables such as ${NAME}; replace them with their values".to_owned());
        }
        for (key, value) in entries(config) {
            match key {
                "server" | "positions" | "target_config" => {}
                "client" => translation.add_client(value),
                "clients" => items(value).for_each(|client| translation.add_client(client)),
                "scrape_configs" => items(value).for_each(|scrape| translation.add_scrape(scrape)),
                _ => translation.notes.push(key.to_owned()),
            }
        }
        translation.name_jobs();
        Ok(translation)
    }

    fn add_client(&mut self, client: &Yaml) {
        self.settings.labels.extend(pairs(&client["external_labels"]));
        match scalar(&client["tenant_id"]) {
            Some(tenant) if self.settings.tenant == Settings::default().tenant => self.settings.tenant = tenant,
            Some(tenant) if tenant != self.settings.tenant => self.notes.push(format!("the second tenant, {tenant}")),
            Some(_) | None => {}
        }
    }

    fn add_scrape(&mut self, scrape: &Yaml) {
        let name = scalar(&scrape["job_name"]).unwrap_or("promtail".to_owned());
        let encoding = scalar(&scrape["encoding"]).unwrap_or_default();
        // Promtail looks for timestamps only in a stage.
        let mut job =
            JobSettings { name: name.clone(), encoding, timestamp: "none".to_owned(), ..JobSettings::default() };
        let has_files = scrape["static_configs"].is_array();
        let mut notes = stages::translate(&scrape["pipeline_stages"], has_files.then_some(&mut job));
        for (key, value) in entries(scrape) {
            match key {
                "job_name" | "encoding" | "pipeline_stages" => {}
                "decompression" if value["format"].as_str() == Some("gz") => {}
                "static_configs" => notes.extend(items(value).filter_map(|target| self.add_files(&job, target).err())),
                "journal" => notes.extend(self.add_journal(value)),
                "docker_sd_configs" => notes.extend(self.add_containers(SourceKind::Docker, value)),
                "kubernetes_sd_configs" => notes.extend(self.add_containers(SourceKind::Kubernetes, value)),
                "relabel_configs" => notes.extend(items(value).filter_map(relabel_note)),
                "syslog" | "gelf" | "loki_push_api" => notes.push(format!("{key}; the node has listeners of its own")),
                _ => notes.push(key.to_owned()),
            }
        }
        self.notes.extend(notes.iter().map(|note| format!("job {name}: {note}")));
    }

    fn add_files(&mut self, stages: &JobSettings, target: &Yaml) -> Result<(), String> {
        let mut labels = pairs(&target["labels"]);
        let paths = expand_braces(labels.get("__path__").ok_or("a target without __path__")?);
        let exclude = labels.get("__path_exclude__").map(|glob| expand_braces(glob)).unwrap_or_default();
        labels.retain(|name, _| !name.starts_with("__"));
        labels.extend(stages.labels.clone());
        self.settings.jobs.push(JobSettings { paths, exclude, labels, ..stages.clone() });
        Ok(())
    }

    fn add_journal(&mut self, journal: &Yaml) -> Vec<String> {
        self.add_source(SourceKind::Journal);
        self.settings.journal_labels.extend(pairs(&journal["labels"]));
        let is_default = |value: &Yaml| {
            value.as_bool() == Some(false) || matches!(value.as_str(), Some("/var/log/journal" | "/run/log/journal"))
        };
        let others = entries(journal).filter(|(key, value)| *key != "labels" && !is_default(value));
        others.map(|(key, _)| format!("journal.{key}; the whole journal within the retention is read")).collect()
    }

    fn add_containers(&mut self, kind: SourceKind, configs: &Yaml) -> Vec<String> {
        self.add_source(kind);
        let filters =
            items(configs).flat_map(entries).filter(|(key, _)| !["host", "role", "refresh_interval"].contains(key));
        filters.map(|(key, _)| format!("{key}; all containers are read, except those in collect.exclude")).collect()
    }

    fn add_source(&mut self, kind: SourceKind) {
        if !self.settings.sources.contains(&kind) {
            self.settings.sources.push(kind);
        }
    }

    /// Numbers the jobs whose names are taken. A job of Promtail becomes one job for each of its targets.
    fn name_jobs(&mut self) {
        let mut counts: BTreeMap<String, u32> =
            self.settings.sources.iter().map(|kind| (kind.name().into(), 1)).collect();
        for job in &mut self.settings.jobs {
            let count = counts.entry(job.name.clone()).or_default();
            *count += 1;
            if *count > 1 {
                job.name = format!("{}-{count}", job.name);
            }
        }
    }

    fn to_toml(&self) -> String {
        let Settings { sources, tenant, labels, journal_labels, jobs, .. } = &self.settings;
        let mut lines: Vec<_> =
            self.notes.iter().map(|note| format!("# Not translated: {}", printable(note).replace('\n', " "))).collect();
        let sources = toml::Value::from(sources.iter().map(|kind| kind.name()).collect::<Vec<_>>());
        lines
            .push(format!("[collect]\nenabled = true\nsources = {sources}\ntenant = {}", toml::Value::from(&**tenant)));
        for (key, labels) in [("labels", labels), ("journal_labels", journal_labels)] {
            let pairs: Vec<_> = labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
            lines.extend((!pairs.is_empty()).then(|| format!("{key} = {}", toml::Value::from(pairs))));
        }
        for job in jobs {
            let mut table = Vec::from_iter(job_table(job));
            table.sort_by_key(|(key, _)| (key != "name", key != "paths"));
            lines.push("\n[[collect.jobs]]".to_owned());
            lines.extend(table.iter().map(|(key, value)| format!("{key} = {value}")));
        }
        lines.join("\n") + "\n"
    }
}

/// Returns a note, unless a built-in source sets the same label from the same origin.
fn relabel_note(rule: &Yaml) -> Option<String> {
    let sources = items(&rule["source_labels"]).filter_map(scalar).collect::<Vec<_>>().join(", ");
    let is_any = |key: &str, values: &[&str]| scalar(&rule[key]).is_none_or(|value| values.contains(&value.as_str()));
    // The built-in source also removes the slash before the name of a container.
    let whole = if sources == "__meta_docker_container_name" { "/(.*)" } else { "(.+)" };
    let copies_value = is_any("regex", &["(.*)", whole]) && is_any("replacement", &["$1", "${1}"]);
    match (rule["action"].as_str().unwrap_or("replace"), rule["target_label"].as_str().unwrap_or_default()) {
        ("replace", target) if copies_value && BUILT_IN_LABELS.contains(&(&sources, target)) => None,
        ("replace", "__path__" | "__host__") if sources.starts_with("__meta_kubernetes_") => None,
        ("replace", target) => Some(format!("the relabel rule for the label {target}")),
        (action, _) => Some(format!("the relabel rule {action} [{sources}]")),
    }
}

/// Replaces each key `<<` with the entries of its maps. Own keys win, and then those of earlier maps.
fn resolve_merges(value: &mut Yaml) {
    value.as_mut_vec().into_iter().flatten().for_each(resolve_merges);
    let Some(map) = value.as_mut_hash() else { return };
    map.values_mut().for_each(resolve_merges);
    let Some(merged) = map.remove(&Yaml::String("<<".to_owned())) else { return };
    for (key, value) in items(&merged).chain([&merged]).filter_map(Yaml::as_hash).flatten() {
        map.entry(key.clone()).or_insert_with(|| value.clone());
    }
}

/// Turns `{a,b}.log` into `a.log` and `b.log`.
fn expand_braces(glob: &str) -> Vec<String> {
    let braces = glob.split_once('}').and_then(|(start, after)| Some((start.rsplit_once('{')?, after)));
    let Some(((before, choices), after)) = braces.filter(|_| !glob.contains("${")) else {
        return vec![glob.to_owned()];
    };
    choices.split(',').flat_map(|choice| expand_braces(&format!("{before}{choice}{after}"))).collect()
}

fn items(list: &Yaml) -> impl Iterator<Item = &Yaml> {
    list.as_vec().into_iter().flatten()
}

fn entries(map: &Yaml) -> impl Iterator<Item = (&str, &Yaml)> {
    map.as_hash().into_iter().flatten().filter_map(|(key, value)| Some((key.as_str()?, value)))
}

fn pairs(map: &Yaml) -> BTreeMap<String, String> {
    entries(map).map(|(key, value)| (key.to_owned(), scalar(value).unwrap_or_default())).collect()
}

fn scalar(value: &Yaml) -> Option<String> {
    match value {
        Yaml::String(text) | Yaml::Real(text) => Some(text.clone()),
        Yaml::Integer(number) => Some(number.to_string()),
        Yaml::Boolean(on) => Some(on.to_string()),
        _ => None,
    }
}

const BUILT_IN_LABELS: &[(&str, &str)] = &[
    ("__journal__systemd_unit", "unit"),
    ("__journal__hostname", "host"),
    ("__meta_docker_container_name", "container"),
    ("__meta_docker_container_log_stream", "stream"),
    ("__meta_kubernetes_namespace", "namespace"),
    ("__meta_kubernetes_pod_name", "pod"),
    ("__meta_kubernetes_pod_container_name", "container"),
    ("__meta_kubernetes_pod_label_app", "app"),
];
