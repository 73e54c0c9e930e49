//! Translates Promtail's pipeline stages. A job has a fixed order of steps, so some sequences of stages have no equivalent.

use std::collections::BTreeMap;

use logmesh_collect::{Format, JobSettings};
use logmesh_logql::translate_regex;
use yaml_rust2::Yaml;

use super::{entries, items, pairs, scalar};

/// Applies the stages to `job`, which is `None` for a built-in source. Returns a note for each stage that is left out.
pub(super) fn translate(stages: &Yaml, mut job: Option<&mut JobSettings>) -> Vec<String> {
    let mut notes = Vec::new();
    let multiline_at = items(stages).flat_map(entries).position(|(name, _)| name == "multiline");
    for (at, (name, stage)) in items(stages).flat_map(entries).enumerate() {
        let outcome = match (name, job.as_deref_mut()) {
            ("drop", Some(_)) if Some(at) < multiline_at => {
                Err("a job joins lines first, so `drop` would discard whole records".to_owned())
            }
            (_, Some(job)) => apply(job, name, stage),
            ("docker" | "cri", None) => Ok(()),
            ("multiline", None) => Err("collect.multiline joins lines in all files and containers".to_owned()),
            (_, None) => Err("only jobs with paths have stages".to_owned()),
        };
        notes.extend(outcome.err().map(|why| format!("stage {} ({name}); {why}", at + 1)));
    }
    notes
}

fn apply(job: &mut JobSettings, name: &str, stage: &Yaml) -> Result<(), String> {
    let text = |key: &str| scalar(&stage[key]).unwrap_or_default();
    let regex = |key: &str| translate_regex(&text(key)).map_err(|error| error.to_string());
    match name {
        "docker" => job.format = Format::Docker,
        "cri" => job.format = Format::Cri,
        "static_labels" => job.labels.extend(pairs(stage)),
        "labeldrop" => items(stage).filter_map(scalar).for_each(|label| drop_label(job, label)),
        "multiline" | "regex" | "json" | "drop" if !job.line_from.is_empty() || !text("source").is_empty() => {
            return Err("it can read only the original line".to_owned());
        }
        "multiline" => {
            (job.multiline, job.multiline_timeout) = (format!("(?:{})", regex("firstline")?), text("max_wait_time"));
            if !text("max_lines").is_empty() {
                return Err("only max_lines is left out, because records are limited by their size".to_owned());
            }
        }
        "regex" if job.regex.is_empty() => job.regex = regex("expression")?,
        "regex" => return Err("a job has only one regular expression".to_owned()),
        "json" => return add_json(job, &stage["expressions"]),
        "labels" => return use_fields(job, stage, |job| &mut job.labels_from),
        "structured_metadata" => return use_fields(job, stage, |job| &mut job.metadata_from),
        "output" => job.line_from = defined(job, text("source"))?,
        "timestamp" => {
            (job.timezone, job.timestamp) = (text("location"), timestamp_format(&text("format")));
            job.timestamp_from = defined(job, text("source"))?;
        }
        "drop" if text("expression").is_empty() || !(text("older_than") + &text("longer_than")).is_empty() => {
            return Err("lines can be dropped only by an expression".to_owned());
        }
        "drop" => job.drop.push(regex("expression")?),
        "replace" => return Err("if it hides secrets, add a rule with `logmesh rules` before you collect".to_owned()),
        "logfmt" => return Err("use `| logfmt` in queries".to_owned()),
        "limit" => return Err("limit the rate of the tenant instead".to_owned()),
        "tenant" => return Err("all records belong to collect.tenant".to_owned()),
        _ => return Err("Logmesh has no such stage".to_owned()),
    }
    Ok(())
}

fn drop_label(job: &mut JobSettings, label: String) {
    job.labels_from.remove(&label);
    job.labels.insert(label, String::new());
}

fn add_json(job: &mut JobSettings, expressions: &Yaml) -> Result<(), String> {
    let is_path = |path: &str| path.chars().all(|c| c.is_alphanumeric() || "._-@\"".contains(c));
    let (paths, others): (Vec<_>, Vec<_>) = named(expressions).partition(|(_, path)| is_path(path));
    job.json.extend(paths.into_iter().map(|(name, path)| (name, path.replace('"', ""))));
    refuse_any(&others, "these are not paths such as a.b")
}

fn use_fields(
    job: &mut JobSettings,
    stage: &Yaml,
    uses: fn(&mut JobSettings) -> &mut BTreeMap<String, String>,
) -> Result<(), String> {
    let (known, others): (Vec<_>, Vec<_>) = named(stage).partition(|(_, field)| defined(job, field.clone()).is_ok());
    uses(job).extend(known);
    refuse_any(&others, UNDEFINED)
}

fn refuse_any(pairs: &[(String, String)], why: &str) -> Result<(), String> {
    let values: Vec<&str> = pairs.iter().map(|(_, value)| value.as_str()).collect();
    if values.is_empty() { Ok(()) } else { Err(format!("{why}: {}", values.join(", "))) }
}

/// Returns the pairs of a map in which an empty value stands for its key.
fn named(map: &Yaml) -> impl Iterator<Item = (String, String)> {
    pairs(map).into_iter().map(|(name, value)| (name.clone(), if value.is_empty() { name } else { value }))
}

fn defined(job: &JobSettings, field: String) -> Result<String, String> {
    let is_defined = job.json.contains_key(&field) || job.regex.contains(&format!("<{field}>"));
    if is_defined { Ok(field) } else { Err(format!("{UNDEFINED}: {field}")) }
}

/// Translates a layout of Go's package `time`, or its name. Returns nothing for layouts that are recognised anyway.
fn timestamp_format(layout: &str) -> String {
    let mut rest = match layout {
        "Unix" | "UnixMs" | "UnixUs" | "UnixNs" => return "epoch".to_owned(),
        _ if !layout.contains("04") || layout.starts_with("2006-01-02") => return String::new(),
        _ => layout,
    };
    let mut pattern = String::new();
    while let Some(first) = rest.get(..rest.ceil_char_boundary(1)).filter(|first| !first.is_empty()) {
        let (element, directive) =
            GO_LAYOUT.iter().copied().find(|(go, _)| rest.starts_with(go)).unwrap_or((first, first));
        pattern.push_str(directive);
        rest = &rest[element.len()..];
        if directive.ends_with('f') {
            rest = rest.trim_start_matches(['0', '9']);
        }
    }
    pattern
}

const UNDEFINED: &str = "no translated stage extracts these fields";
/// The elements of Go's layouts as `strftime` writes them, longer ones first. Abbreviated zones are ambiguous and ignored.
#[rustfmt::skip]
const GO_LAYOUT: &[(&str, &str)] = &[
    ("2006", "%Y"), ("January", "%B"), ("Jan", "%b"), ("Monday", "%A"), ("Mon", "%a"), (" MST", ""), ("PM", "%p"),
    ("-07:00", "%:z"), ("Z07:00", "%:z"), ("-0700", "%z"), ("Z0700", "%z"), (".00", "%.f"), (".99", "%.f"), (",00", ",%f"),
    ("01", "%m"), ("02", "%d"), ("_2", "%e"), ("15", "%H"), ("03", "%I"), ("04", "%M"), ("05", "%S"), ("06", "%y"),
    ("1", "%m"), ("2", "%d"), ("3", "%I"),
];
