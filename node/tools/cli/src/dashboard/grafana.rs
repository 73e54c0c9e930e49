//! Translates a dashboard of Grafana. It must report each Loki panel that it leaves out, and each change of meaning.

mod forms;
mod panel;
mod sources;
mod transformations;
mod variables;

use std::collections::BTreeMap;

use logmesh_api::dashboards::{COLUMNS, DASHBOARD_BYTES_MAX, Dashboard, Kind, PANELS_MAX, Panel};
use logmesh_api::views::NAME_CHARACTERS_MAX;
use serde_json::Value;

pub(super) use self::forms::find;
use self::sources::Sources;
use self::variables::Variables;
use crate::output::counted;

/// Returns the dashboard and the lines of a report. A large one becomes several, and one without Loki panels none.
pub(super) fn translate(
    board: &Value,
    name: Option<&str>,
    settings: &[(String, String)],
) -> Result<(Vec<Dashboard>, Vec<String>), String> {
    let (sources, originals) = (Sources::of(board), panels_of(board));
    let targets = Vec::from_iter(originals.iter().map(|original| sources.targets_of(original, &originals)));
    let queries = targets.iter().flat_map(|targets| &targets.loki).map(|target| text(&target["expr"]));
    let mut variables = Variables::of(board, &sources, queries, settings)?;
    let (mut panels, mut report, mut others) = (Vec::new(), Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for (original, targets) in originals.iter().zip(&targets) {
        let title = format!("{:?}", text(&original["title"]));
        if original["type"] == "row" {
            panels.push(panel::heading(original, &variables));
            let repeat = Some(text(&original["repeat"])).filter(|name| !name.is_empty());
            report
                .extend(repeat.map(|name| format!("  changed row {title}: shown once, not for each value of ${name}")));
        } else if targets.loki.is_empty() {
            others.entry(targets.why_none(original)).or_default().push(title);
        } else {
            match panel::translate(original, targets, &mut variables) {
                Ok((panel, notes)) => {
                    panels.push(panel);
                    report
                        .extend((!notes.is_empty()).then(|| format!("  changed panel {title}: {}", notes.join("; "))));
                }
                Err(why) => report.push(format!("  left out panel {title}: {why}")),
            }
        }
    }
    let count = panels.iter().filter(|panel| panel.kind != Kind::Heading).count();
    let of_loki = counted(targets.iter().filter(|targets| !targets.loki.is_empty()).count(), "Loki panel");
    let frame = frame_of(board, name, &mut report);
    report.insert(0, format!("{}: {count} of {of_loki} imported", frame.name));
    let parts = split(&frame, without_empty_headings(panels), &variables)?;
    report.extend(others.into_iter().map(|(why, titles)| format!("  left out, because {why}: {}", titles.join(", "))));
    if !parts.is_empty() {
        report.extend(variables.report(&parts));
        report
            .extend((parts.len() > 1).then(|| format!("  split into {} dashboards, because of its size", parts.len())));
        report.push(NEVER_IMPORTED.to_owned());
    }
    Ok((parts, report))
}

/// Returns the panels in the order of reading, each row before its own.
fn panels_of(board: &Value) -> Vec<Value> {
    fn add(all: &mut Vec<Value>, panels: &Value, board: &Value) {
        let mut panels = Vec::from_iter(list(panels));
        if panels.iter().all(|panel| panel["gridPos"].is_object()) {
            panels.sort_by_key(|panel| ["y", "x"].map(|axis| number(&panel["gridPos"][axis])));
        }
        for panel in panels {
            let uid = &panel["libraryPanel"]["uid"];
            let mut elements = board["__elements"]
                .as_object()
                .into_iter()
                .flat_map(|it| it.values())
                .chain(list(&board["__elements"]));
            let model = elements.find(|it| uid.is_string() && it["uid"] == *uid).map_or(panel, |it| &it["model"]);
            if let Some(mut fields) = model.as_object().cloned() {
                fields.insert("gridPos".to_owned(), panel["gridPos"].clone());
                fields.remove("panels");
                all.push(fields.into());
            }
            add(all, &panel["panels"], board);
        }
    }
    let mut all = Vec::new();
    add(&mut all, &board["panels"], board);
    // Before version 5, Grafana had rows instead of a grid.
    for row in list(&board["rows"]) {
        all.extend(flag(&row["showTitle"]).then(|| serde_json::json!({ "type": "row", "title": row["title"] })));
        add(&mut all, &row["panels"], board);
    }
    all
}

/// Returns the dashboard without panels and variables.
fn frame_of(board: &Value, name: Option<&str>, report: &mut Vec<String>) -> Dashboard {
    let title = text(&board["title"]).replace(char::is_control, " ");
    let title = if title.trim().is_empty() { "From Grafana" } else { title.trim() };
    let name = name.map_or_else(|| title.chars().take(NAME_CHARACTERS_MAX - PART_CHARACTERS).collect(), str::to_owned);
    let is_length = |text: &String| {
        Dashboard { name: "a".to_owned(), since: text.clone(), ..Dashboard::default() }.checked().is_ok()
    };
    let (from, to) = (text(&board["time"]["from"]), text(&board["time"]["to"]));
    let since = from.strip_prefix("now-").map(str::to_owned).filter(|it| is_length(it) && ["now", ""].contains(&&*to));
    if since.is_none() && !from.is_empty() {
        report.push(format!("  left out the range from {from} to {to}: only a length up to now is kept"));
    }
    let refresh = Some(text(&board["refresh"])).filter(is_length).unwrap_or_default();
    let description = text(&board["description"]);
    Dashboard { name, description, since: since.unwrap_or_default(), refresh, ..Dashboard::default() }
}

fn without_empty_headings(panels: Vec<Panel>) -> Vec<Panel> {
    let has_content = |at: usize| panels.get(at + 1).is_some_and(|next| next.kind != Kind::Heading);
    let kept = panels.iter().enumerate().filter(|(at, panel)| panel.kind != Kind::Heading || has_content(*at));
    kept.map(|(_, panel)| panel.clone()).collect()
}

/// Returns as few dashboards as the limits allow.
fn split(frame: &Dashboard, panels: Vec<Panel>, variables: &Variables) -> Result<Vec<Dashboard>, String> {
    let make = |panels: &[Panel], number: usize| Dashboard {
        name: if number == 0 { frame.name.clone() } else { format!("{} ({})", frame.name, number + 1) },
        variables: variables.used_by(panels),
        panels: arrange(panels.to_vec()),
        ..frame.clone()
    };
    let (mut parts, mut rest) = (Vec::new(), &panels[..]);
    while !rest.is_empty() {
        let fits = |count: &usize| make(&rest[..*count], parts.len()).size_bytes() <= DASHBOARD_BYTES_MAX;
        let (part, later) = rest.split_at((1..=rest.len().min(PANELS_MAX)).rev().find(fits).unwrap_or(1));
        parts.push(make(part, parts.len()).checked()?);
        rest = later;
    }
    Ok(parts)
}

/// Moves each panel up as far as it goes, which closes gaps and opens collapsed rows. A panel without a column follows the last.
fn arrange(mut panels: Vec<Panel>) -> Vec<Panel> {
    let (mut bottoms, mut next) = ([0; COLUMNS as usize], 0);
    for panel in &mut panels {
        let w = panel.w.unwrap_or(COLUMNS);
        let x = panel.x.unwrap_or(if next + w <= COLUMNS { next } else { 0 });
        let columns = &mut bottoms[x as usize..(x + w) as usize];
        let y = columns.iter().copied().max().unwrap_or(0);
        columns.fill(y + panel.h.unwrap_or(1));
        (panel.x, panel.y, next) = (Some(x), Some(y), x + w);
    }
    panels
}

/// Returns a scalar as text, and nothing for other values.
fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => String::new(),
    }
}

/// Numbers and flags are texts in a dashboard that was YAML.
fn number(value: &Value) -> Option<u32> {
    text(value).parse::<f64>().ok().map(|number| number as u32)
}

fn flag(value: &Value) -> bool {
    *value == true || text(value).eq_ignore_ascii_case("true")
}

fn list(value: &Value) -> std::slice::Iter<'_, Value> {
    value.as_array().map_or(&[][..], Vec::as_slice).iter()
}

const NEVER_IMPORTED: &str = "  never imported: colours, thresholds, value mappings, overrides, the arrangement of tables, \
    minimum intervals, links and annotations";
/// The characters of a name that are kept free for the number of a part.
const PART_CHARACTERS: usize = 6;
