//! Lists the facts in an answer on which a program can rely: names and types, but no values.

use std::collections::BTreeSet;

use serde_json::Value;

use super::call::Outcome;

/// Returns the facts in the outcome of a call.
pub(super) fn of(call: &str, outcome: &Outcome) -> BTreeSet<String> {
    if call.starts_with("TRACE ") {
        // No route supports this method, so each answers with those that it supports.
        let allowed = outcome.headers.get("allow").into_iter().flat_map(|methods| methods.split(','));
        return allowed.map(|method| format!("method {}", method.trim())).collect();
    }
    let mut facts = match call {
        "GET /metrics" => metrics(&outcome.text),
        "GET /config" => yaml_keys(&outcome.text),
        "logmesh config --reference" => settings(&outcome.text),
        _ if call.ends_with(" --help") => help(&outcome.text),
        _ => json_fields(&outcome.text),
    };
    facts.insert(format!("status {}", outcome.status));
    facts.extend(outcome.headers.iter().filter_map(|(name, value)| match name.as_str() {
        "content-type" => Some(format!("header {name}: {}", value.split(';').next()?)),
        _ => (name.starts_with("logmesh-") || name == "retry-after").then(|| format!("header {name}")),
    }));
    facts
}

/// Returns the expected facts that were not found. A field that was null or empty may have any content.
pub(super) fn missing(expected: &[String], found: &BTreeSet<String>) -> Vec<String> {
    let refines =
        |fact: &str, other: &str| other.strip_prefix(fact).is_some_and(|rest| rest.starts_with([':', '.', '[']));
    let is_found = |fact: &String| {
        found.contains(fact) || (fact.starts_with("field ") && found.iter().any(|other| refines(fact, other)))
    };
    expected.iter().filter(|fact| !is_found(fact)).cloned().collect()
}

fn metrics(text: &str) -> BTreeSet<String> {
    let samples = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
    samples.map(|(series, _)| format!("metric {series}")).collect()
}

fn yaml_keys(text: &str) -> BTreeSet<String> {
    let (mut facts, mut section) = (BTreeSet::new(), "");
    for (key, _) in text.lines().filter_map(|line| line.split_once(':')) {
        match key.strip_prefix("  ") {
            Some(key) => _ = facts.insert(format!("key {section}.{key}")),
            None => section = key,
        }
    }
    facts
}

/// Reads the reference file, in which the flag and the variable of a setting precede it in parentheses.
fn settings(text: &str) -> BTreeSet<String> {
    let (mut facts, mut section, mut names) = (BTreeSet::new(), "", "");
    for line in text.lines() {
        if line.starts_with('[') {
            section = line.trim_matches(['[', ']']);
        } else if line.starts_with("# (") && line.contains("LOGMESH_") {
            names = line.trim_matches(['#', ' ', '(', ')']).split(';').next().unwrap();
        } else if let Some((key, _)) = setting(line).and_then(|setting| setting.split_once(" = ")) {
            facts.extend(names.split(" or ").map(|name| format!("setting {section}.{key} {name}")));
        }
    }
    facts
}

/// Returns the setting in a line of the reference file, such as `copies = 3`.
pub(super) fn setting(line: &str) -> Option<&str> {
    line.strip_prefix('#').filter(|rest| rest.starts_with(char::is_lowercase))
}

fn help(text: &str) -> BTreeSet<String> {
    let (mut facts, mut heading, mut arguments) = (BTreeSet::new(), "", 0);
    // The first help lists its commands in groups.
    let groups =
        text.split_once("Usage: logmesh <").and_then(|(_, rest)| rest.split("\nOptions:").next()).unwrap_or("");
    for line in text.lines().filter(|line| !line.is_empty()) {
        let (entry, indent) = (line.trim_start(), line.len() - line.trim_start().len());
        let head = entry.split("  ").next().unwrap();
        match (heading, indent) {
            (_, 0) => heading = line,
            ("Commands:", 2) => _ = facts.insert(format!("command {head}")),
            (_, 2) if groups.contains(&format!("\n{heading}\n")) => _ = facts.insert(format!("command {head}")),
            ("Arguments:", 2) => {
                arguments += 1;
                facts.insert(format!("argument {arguments}"));
            }
            (_, 2 | 6) if entry.starts_with('-') => {
                let value = if head.contains(" <") { " VALUE" } else { "" };
                let flags = head.split([' ', ',', '[']).filter(|word| word.starts_with('-'));
                facts.extend(flags.map(|flag| format!("flag {flag}{value}")));
            }
            _ => {}
        }
    }
    let words: Vec<&str> = text.split_whitespace().collect();
    for pair in words.windows(2) {
        match pair[0] {
            "[env:" => _ = facts.insert(format!("variable {}", pair[1].split(['=', ']']).next().unwrap())),
            "[alias:" | "[aliases:" => _ = facts.insert(format!("alias {}", pair[1].trim_end_matches([',', ']']))),
            _ => {}
        }
    }
    facts
}

/// Lists the fields of all JSON values in `text`. Returns none if it is not JSON.
fn json_fields(text: &str) -> BTreeSet<String> {
    let mut facts = BTreeSet::new();
    let values = serde_json::Deserializer::from_str(text).into_iter::<Value>().map_while(Result::ok);
    values.filter(|value| value.is_object() || value.is_array()).for_each(|value| add_fields("", &value, &mut facts));
    facts
}

fn add_fields(path: &str, value: &Value, facts: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Object(fields) if !fields.is_empty() => {
            return fields.iter().for_each(|(name, value)| add_fields(&format!("{path}.{name}"), value, facts));
        }
        Value::Array(items) if !items.is_empty() => {
            return items.iter().for_each(|item| add_fields(&format!("{path}[]"), item, facts));
        }
        _ if path.is_empty() => return,
        Value::Null | Value::Object(_) | Value::Array(_) => "",
        Value::Bool(_) => ": boolean",
        Value::Number(_) => ": number",
        Value::String(_) => ": string",
    };
    facts.insert(format!("field {path}{kind}"));
}
