//! Writes the translated settings as TOML.

use logmesh_client::output::printable;
use logmesh_collect::Settings;
use logmesh_settings::config::job_table;
use toml::Value;

use super::notes::Notes;

/// Returns the settings, with the notes as comments.
pub(super) fn to_toml(settings: &Settings, notes: &Notes) -> String {
    let Settings { sources, tenant, labels, journal_labels, jobs, .. } = settings;
    let mut lines: Vec<_> = notes.warnings.iter().map(|warning| format!("# Warning, {}", printable(warning))).collect();
    if !notes.unneeded.is_empty() {
        lines.push(format!("# A node does not need: {}.", Vec::from_iter(notes.unneeded.iter().cloned()).join(", ")));
    }
    lines
        .push("# Records also get the labels `host` and `job`, and rotated files are read without being named.".into());
    let sources = Value::from(sources.iter().map(|kind| kind.name()).collect::<Vec<_>>());
    lines.push(format!("[collect]\nenabled = true\nsources = {sources}\ntenant = {}", Value::from(&**tenant)));
    for (key, labels) in [("labels", labels), ("journal_labels", journal_labels)] {
        let pairs: Vec<_> = labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
        lines.extend((!pairs.is_empty()).then(|| format!("{key} = {}", Value::from(pairs))));
    }
    // A job with only a name changes nothing about its built-in source.
    for table in jobs.iter().map(job_table).filter(|table| table.len() > 1) {
        let mut table = Vec::from_iter(table);
        table.sort_by_key(|(key, _)| (key != "name", key != "paths", key == "stages"));
        lines.push("\n[[collect.jobs]]".to_owned());
        lines.extend(table.iter().map(|(key, value)| entry(key, value, "")));
    }
    lines.join("\n") + "\n"
}

/// Writes each stage on a line of its own.
fn entry(key: &str, value: &Value, indent: &str) -> String {
    let Some(stages) = value.as_array().filter(|_| key == "stages") else { return format!("{key} = {value}") };
    let inner = format!("{indent}  ");
    let line = |stage: &Value| match stage.get("match").and_then(Value::as_table) {
        Some(table) => {
            let entries: Vec<_> = table.iter().map(|(key, value)| entry(key, value, &inner)).collect();
            format!("{inner}{{ match = {{ {} }} }},\n", entries.join(", "))
        }
        None => format!("{inner}{stage},\n"),
    };
    format!("{key} = [\n{}{indent}]", stages.iter().map(line).collect::<String>())
}
