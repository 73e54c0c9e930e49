//! Reads one stage of Promtail into the stage of the same name.

use logmesh_collect::Stage;
use logmesh_settings::stages::check;
use logmesh_settings::yaml::Node;
use serde_json::{Map, Value, json};

use super::notes::Notes;
use super::yaml::{entries, is_set, is_true, items, scalar};

/// Returns a valid stage, without the nested stages of a `match`. Notes the parts that it lacks under `what`.
pub(super) fn read(name: &str, body: &Node, what: &str, notes: &mut Notes) -> Result<Stage, String> {
    let settings = match name {
        "labels" | "structured_metadata" | "static_labels" => json!(notes.labels(what, body)),
        "labeldrop" | "labelallow" => strings(body),
        _ => {
            let keys = KEYS.iter().find(|(other, _)| *other == name).ok_or_else(|| advice(name))?.1;
            read_keys(name, keys, body, what, notes)?
        }
    };
    let mut stage = serde_json::from_value(json!({ name: settings })).map_err(|error| error.to_string())?;
    remove_invalid_parts(&mut stage, what, notes);
    check(&stage).map(|()| stage)
}

fn read_keys(name: &str, keys: &[&str], body: &Node, what: &str, notes: &mut Notes) -> Result<Value, String> {
    let mut settings = Map::new();
    for (key, value) in entries(body) {
        let value = match key {
            "stages" if name == "match" => continue,
            "pipeline_name" | "drop_counter_reason" => {
                notes.unneeded(key);
                continue;
            }
            _ if !keys.contains(&key) => {
                notes.unknown(&format!("{key} in {what}"));
                continue;
            }
            _ if !is_set(value) => continue,
            "source" | "location" | "action" | "action_on_failure" if scalar(value) == Some("") => continue,
            "expressions" | "mapping" => json!(notes.labels(what, value)),
            "drop_malformed" => is_true(value).into(),
            "fallback_formats" => strings(value),
            "source" if name == "drop" => strings(value),
            "longer_than" => scalar(value).and_then(bytes).ok_or("longer_than is not a size such as 8kb")?.into(),
            _ => scalar(value).ok_or_else(|| format!("{key} is not text; put it in quotes"))?.into(),
        };
        settings.insert(key.to_owned(), value);
    }
    Ok(settings.into())
}

/// Removes the parts of a stage that can be left out by themselves.
fn remove_invalid_parts(stage: &mut Stage, what: &str, notes: &mut Notes) {
    if let Stage::Json(json) = stage {
        let mut single = json.clone();
        json.expressions.retain(|name, path| {
            single.expressions = [(name.clone(), path.clone())].into();
            let outcome = check(&Stage::Json(single.clone()));
            outcome.map_err(|why| notes.left_out(&format!("the field {name} of {what}"), &why)).is_ok()
        });
    } else if let Stage::Timestamp(timestamp) = stage {
        let mut formats =
            [vec![timestamp.format.clone()], timestamp.fallback_formats.take().unwrap_or_default()].concat();
        let mut check_format = |format: &String| {
            timestamp.format.clone_from(format);
            check(&Stage::Timestamp(timestamp.clone()))
        };
        if formats.iter().any(|format| check_format(format).is_ok()) {
            let what = format!("a format of {what}");
            formats.retain(|format| check_format(format).map_err(|why| notes.left_out(&what, &why)).is_ok());
        }
        timestamp.format = formats.remove(0);
        timestamp.fallback_formats = Some(formats).filter(|formats| !formats.is_empty());
    } else if let Stage::Replace(replace) = stage
        && let Err(why) = check(&Stage::Replace(replace.clone()))
    {
        // The groups may be secrets, so they must go even if the template cannot be used.
        REDACTED.clone_into(&mut replace.replace);
        if check(stage).is_ok() {
            notes.changed(what, &format!("it writes {REDACTED}, because of {why}"));
        }
    }
}

fn strings(list: &Node) -> Value {
    items(list).filter_map(scalar).collect()
}

/// Reads a size such as `8kb`. Promtail's units are powers of 1024.
fn bytes(typed: &str) -> Option<u64> {
    let typed = typed.trim().to_lowercase();
    let (number, unit) = typed.split_at(typed.find(|c: char| !c.is_ascii_digit()).unwrap_or(typed.len()));
    let power = ["", "k", "m", "g"].iter().position(|name| *name == unit.trim().trim_end_matches(['b', 'i']))?;
    Some(u64::from(number.parse::<u32>().ok()?) << (10 * power))
}

fn advice(name: &str) -> &'static str {
    match name {
        "metrics" => "use a metric query instead",
        "limit" => "limit the rate of the tenant with `logmesh limits` instead",
        "sampling" => "all records are kept",
        "tenant" => "all records belong to collect.tenant",
        "pack" => "its labels stay labels; move them with structured_metadata instead",
        _ => "Logmesh has no such stage",
    }
}

/// The stages whose settings are maps with fixed keys.
const KEYS: &[(&str, &[&str])] = &[
    ("regex", &["expression", "source"]),
    ("json", &["expressions", "source", "drop_malformed"]),
    ("logfmt", &["mapping", "source"]),
    ("replace", &["expression", "replace", "source"]),
    ("template", &["source", "template"]),
    ("decolorize", &[]),
    ("timestamp", &["source", "format", "fallback_formats", "location", "action_on_failure"]),
    ("output", &["source"]),
    ("drop", &["source", "separator", "expression", "value", "older_than", "longer_than"]),
    ("match", &["selector", "action"]),
];
const REDACTED: &str = "[redacted]";
