//! Translates a configuration of Promtail, and names everything that it leaves out or changes. [`loki`] copies logs from Loki.
//! This crate must not change its source.

mod globs;
pub mod loki;
mod notes;
mod others;
mod pipeline;
mod print;
mod relabel;
mod scrapes;
mod stages;
mod yaml;

use std::collections::{BTreeMap, BTreeSet};

use logmesh_collect::Settings;
use logmesh_settings::yaml::Node;

use self::notes::Notes;
use self::yaml::{entries, items, scalar};

/// The settings that correspond to a configuration of Promtail.
pub struct Translation {
    settings: Settings,
    notes: Notes,
}

type Labels = BTreeMap<String, String>;

impl Translation {
    /// Translates a file. The error continues a sentence that begins with the name of the file.
    pub fn read(bytes: &[u8]) -> Result<Self, String> {
        Self::of(bytes).map_err(|why| others::refusal(bytes).unwrap_or(why))
    }

    /// Returns the settings, with the notes as comments.
    pub fn to_toml(&self) -> String {
        print::to_toml(&self.settings, &self.notes)
    }

    /// Returns what was left out or changed.
    pub fn warnings(&self) -> &[String] {
        &self.notes.warnings
    }

    /// Fails if a node would refuse the settings.
    pub fn check(&self) -> Result<(), String> {
        self.settings.check(logmesh_settings::stages::compile).map_err(|error| error.to_string())
    }

    fn of(bytes: &[u8]) -> Result<Self, String> {
        let documents = yaml::load(bytes)?;
        let config = documents.iter().find(|config| items(&config["scrape_configs"]).any(yaml::is_map));
        let config =
            config.ok_or("has no scrape_configs at its top level, so it is not a configuration of Promtail")?;
        scrapes::check_size(&config["scrape_configs"])?;
        let settings = Settings { sources: Vec::new(), ..Settings::default() };
        let mut translation = Self { settings, notes: Notes::default() };
        if documents.iter().filter(|document| yaml::is_map(document)).count() > 1 {
            translation.notes.left_out("further documents", "only the first one with scrape_configs is read");
        }
        translation.add_clients(items(&config["client"]).chain(items(&config["clients"])));
        for (key, value) in entries(config) {
            match key {
                "client" | "clients" => {}
                "server" | "positions" | "target_config" => translation.notes.unneeded(key),
                "scrape_configs" => scrapes::translate(value, &mut translation.settings, &mut translation.notes),
                "limits_config" => translation.notes.left_out(key, "limit the tenant with `logmesh limits` instead"),
                _ => translation.notes.unknown(key),
            }
        }
        translation.note_variables(config);
        translation.move_labels_with_commas();
        Ok(translation)
    }

    fn add_clients<'a>(&mut self, clients: impl Iterator<Item = &'a Node>) {
        for (at, client) in clients.enumerate() {
            if at > 0 {
                let why = "records are stored once, with the tenant and the external_labels of the first client";
                self.notes.left_out(&format!("client {}", at + 1), why);
                continue;
            }
            for (key, value) in entries(client) {
                match key {
                    "external_labels" => self.settings.labels = self.notes.labels(key, value),
                    "tenant_id" => self.set_tenant(value),
                    "headers" => self.add_headers(value),
                    _ if TRANSPORT.contains(&key) => self.notes.unneeded(&format!("clients.{key}")),
                    _ => self.notes.unknown(&format!("clients.{key}")),
                }
            }
        }
    }

    fn add_headers(&mut self, headers: &Node) {
        for (name, value) in entries(headers) {
            if name.eq_ignore_ascii_case("X-Scope-OrgID") {
                self.set_tenant(value);
            } else {
                self.notes.unneeded("clients.headers");
            }
        }
    }

    fn set_tenant(&mut self, value: &Node) {
        if let Some(tenant) = scalar(value).filter(|tenant| !tenant.is_empty()) {
            tenant.clone_into(&mut self.settings.tenant);
        }
    }

    fn note_variables(&mut self, config: &Node) {
        let mut names = BTreeSet::new();
        yaml::add_variables(&config["scrape_configs"], &mut names);
        let others = self.settings.labels.values().chain([&self.settings.tenant]);
        others.for_each(|text| names.extend(yaml::variables(text)));
        if !names.is_empty() {
            let what = format!("the variables {}", Vec::from_iter(names).join(", "));
            self.notes.left_out(&what, "replace them with their values, for example with envsubst");
        }
    }

    /// Moves labels to the jobs if `collect.labels` or `collect.journal_labels` would split their values.
    fn move_labels_with_commas(&mut self) {
        let take = |labels: &mut Labels| Labels::from_iter(labels.extract_if(.., |_, value| value.contains(',')));
        let (all, journal) = (take(&mut self.settings.labels), take(&mut self.settings.journal_labels));
        for job in &mut self.settings.jobs {
            let is_journal = job.paths.is_empty() && job.name == "journal";
            let mut inherited = all.clone();
            if is_journal {
                inherited.retain(|name, _| !self.settings.journal_labels.contains_key(name));
                inherited.extend(journal.clone());
            }
            inherited.append(&mut job.labels);
            job.labels = inherited;
        }
    }
}

/// The keys of a client that say how Promtail reaches Loki.
const TRANSPORT: &[&str] = &[
    "url",
    "name",
    "batchwait",
    "batchsize",
    "timeout",
    "backoff_config",
    "basic_auth",
    "authorization",
    "oauth2",
    "bearer_token",
    "bearer_token_file",
    "tls_config",
    "proxy_url",
    "follow_redirects",
    "enable_http2",
    "drop_rate_limited_batches",
    "stream_lag_labels",
];
