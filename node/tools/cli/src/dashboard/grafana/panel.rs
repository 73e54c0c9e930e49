//! Translates one panel of Grafana.

use std::mem::take;

use logmesh_api::dashboards::{COLUMNS, Further, HEIGHT_MAX, Kind, MORE_MAX, Panel, TITLE_CHARACTERS_MAX};
use logmesh_logql::RegexAllowance;
use serde_json::Value;

use super::sources::Targets;
use super::transformations::Transformations;
use super::variables::Variables;
use super::{flag, number, text};

/// Returns the heading for a row.
pub(super) fn heading(row: &Value, variables: &Variables) -> Panel {
    Panel { kind: Kind::Heading, x: Some(0), w: Some(COLUMNS), h: Some(1), ..frame_of(row, variables) }
}

/// Returns the panel and how it differs, or why it is left out.
pub(super) fn translate(
    original: &Value,
    targets: &Targets,
    variables: &mut Variables,
) -> Result<(Panel, Vec<String>), String> {
    let mut notes = Vec::new();
    let (mut queries, first, is_log) = queries_of(targets, variables, &mut notes)?;
    let kind = kind_of(&text(&original["type"]), is_log, is_instant(first), &mut notes);
    let Further { query, legend, .. } = queries.remove(0);
    let mut panel = Panel { kind, query, legend, more: queries, ..frame_of(original, variables) };
    let mut transformations = Transformations::of(original);
    if is_log {
        transformations.apply_to_lines(&mut panel);
    } else {
        (panel.format, panel.suffix) = unit_of(original, &mut notes);
        let calculation = &original["options"]["reduceOptions"]["calcs"][0];
        if panel.kind == Kind::Number && transformations.take_count_of_series(calculation) {
            count_series(&mut panel);
            notes.push("it counts the series of the whole range".to_owned());
        } else if panel.kind != Kind::Chart {
            let name = transformations.take_reducer().unwrap_or_else(|| text(calculation));
            panel.reduce = reduction_of(original, first, &panel.query, &name, &mut notes).to_owned();
            let shows_each = flag(&original["options"]["reduceOptions"]["values"]);
            if panel.kind == Kind::Number && is_instant(first) && !shows_each {
                aggregate_series(&mut panel, &name);
            }
        }
    }
    let transformations = transformations.lost();
    let has = |field: &str| !text(&original[field]).is_empty();
    let texts = [&panel.title, &panel.legend].into_iter().chain(panel.more.iter().map(|more| &more.legend));
    let has_built_in = texts.map(|text| text.replace("${", "$")).any(|text| text.contains("$__"));
    let losses = [
        (has_built_in, "its title or legend shows Grafana's own variables by name".to_owned()),
        (!targets.others.is_empty(), format!("without its queries for {}", targets.other_names())),
        (!transformations.is_empty(), format!("without the transformations {transformations}")),
        (has("timeFrom") || has("timeShift"), "without its own time range".to_owned()),
        (has("repeat"), format!("shown once, not for each value of ${}", text(&original["repeat"]))),
    ];
    notes.extend(losses.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note));
    Ok((panel, notes))
}

/// Returns the title and the place. The caller finds the row.
fn frame_of(original: &Value, variables: &Variables) -> Panel {
    let grid = &original["gridPos"];
    let w = number(&grid["w"]).or(number(&original["span"]).map(|span| span.saturating_mul(2)));
    let w = w.unwrap_or(COLUMNS / 2).clamp(1, COLUMNS);
    Panel {
        title: variables.in_title(&text(&original["title"])).chars().take(TITLE_CHARACTERS_MAX).collect(),
        description: variables.in_title(&text(&original["description"])),
        x: number(&grid["x"]).map(|x| x.min(COLUMNS - w)),
        w: Some(w),
        h: Some(number(&grid["h"]).unwrap_or(8).clamp(1, HEIGHT_MAX)),
        ..Panel::default()
    }
}

/// Returns at least one query, the target of the first, and whether they are log queries.
fn queries_of<'t>(
    targets: &'t Targets,
    variables: &mut Variables,
    notes: &mut Vec<String>,
) -> Result<(Vec<Further>, &'t Value, bool), String> {
    let (mut queries, mut first, mut mistakes) = (Vec::new(), None, Vec::new());
    for target in targets.loki.iter().filter(|target| !flag(&target["hide"])) {
        let mut alone = Panel { query: variables.in_query(&text(&target["expr"])), ..Panel::default() };
        if let Err(why) = alone.check(&variables.kept(), &mut RegexAllowance::default()) {
            mistakes.push(why);
            continue;
        }
        let is_log = alone.kind == Kind::Lines;
        let legend = text(&target["legendFormat"]).replace("{{ ", "{{").replace(" }}", "}}");
        let legend = if is_log || legend == "__auto" { String::new() } else { variables.in_title(&legend) };
        if first.get_or_insert((target, is_log)).1 != is_log {
            mistakes.push("a panel has either log queries or metric queries".to_owned());
        } else if queries.len() > MORE_MAX {
            mistakes.push(format!("a panel has at most {} queries", MORE_MAX + 1));
        } else {
            queries.push(Further { query: alone.query, legend, ..Further::default() });
        }
    }
    let Some((first, is_log)) = first else {
        let is_computed = targets.others.contains("__expr__");
        let hidden = if is_computed { "it shows only Grafana's expressions" } else { "all its queries are hidden" };
        return Err(mistakes.into_iter().next().unwrap_or_else(|| hidden.to_owned()));
    };
    notes.extend(mistakes.iter().map(|why| format!("without a query ({why})")));
    Ok((queries, first, is_log))
}

/// Makes a panel show the number of the series of all its queries in the whole range.
fn count_series(panel: &mut Panel) {
    let queries = [take(&mut panel.query)].into_iter().chain(take(&mut panel.more).into_iter().map(|it| it.query));
    // A query can end with a comment.
    panel.query = format!("count({})", Vec::from_iter(queries.map(|query| format!("({query}\n)"))).join(" or "));
    panel.legend.clear();
}

/// Grafana makes one table of the series of an instant query, so a stat calculates across them.
fn aggregate_series(panel: &mut Panel, calculation: &str) {
    let operator = match calculation {
        "sum" | "min" | "max" | "count" => calculation,
        "mean" => "avg",
        _ => return,
    };
    let further = panel.more.iter_mut().map(|it| (&mut it.query, &mut it.legend));
    for (query, legend) in further.chain([(&mut panel.query, &mut panel.legend)]) {
        *query = format!("{operator}({query}\n)");
        if legend.contains("{{") {
            legend.clear();
        }
    }
}

fn is_instant(target: &Value) -> bool {
    target["queryType"] == "instant" || (target["queryType"] != "range" && flag(&target["instant"]))
}

fn kind_of(plugin: &str, is_log: bool, is_instant: bool, notes: &mut Vec<String>) -> Kind {
    let (kind, is_alike) = match plugin {
        _ if is_log => (Kind::Lines, matches!(plugin, "logs" | "table" | "table-old")),
        "timeseries" | "graph" => (Kind::Chart, true),
        "stat" | "singlestat" | "gauge" => (Kind::Number, true),
        "table" | "table-old" => (Kind::Table, true),
        "bargauge" => (Kind::Top, true),
        "barchart" => (if is_instant { Kind::Top } else { Kind::Chart }, true),
        _ if is_instant || plugin.contains("piechart") || plugin.contains("worldmap") || plugin == "geomap" => {
            (Kind::Top, false)
        }
        _ => (Kind::Chart, false),
    };
    notes.extend((!is_alike).then(|| format!("{plugin} becomes {}", kind.word())));
    kind
}

/// Returns how the calculation `name` makes one number of the points of a series. Nothing means one evaluation, for the whole range.
fn reduction_of(original: &Value, target: &Value, query: &str, name: &str, notes: &mut Vec<String>) -> &'static str {
    if is_instant(target) {
        // In an instant query, only `$__auto` stands for the whole range.
        return if text(&target["expr"]).contains("__interval") { "last" } else { "" };
    }
    let name = [name.to_owned(), text(&original["valueName"])].into_iter().find(|name| !name.is_empty());
    let has_steps = query.contains("__interval");
    match name.as_deref().unwrap_or(if original["type"] == "stat" { "last" } else { "" }) {
        "" => "",
        "last" | "lastNotNull" | "current" if query.contains("__range") && !has_steps => "",
        "last" | "lastNotNull" | "current" => "last",
        "sum" | "total" => {
            notes.extend((!has_steps).then(|| "its sum depends on the step, which is not Grafana's".to_owned()));
            "sum"
        }
        "mean" | "avg" => "mean",
        "min" => "min",
        "max" => "max",
        other => {
            notes.push(format!("without the calculation {other}"));
            ""
        }
    }
}

/// Returns the format and the suffix.
fn unit_of(original: &Value, notes: &mut Vec<String>) -> (String, String) {
    let places = [&original["fieldConfig"]["defaults"]["unit"], &original["yaxes"][0]["format"], &original["format"]];
    let unit = places.into_iter().map(text).find(|unit| !unit.is_empty()).unwrap_or_default();
    if let Some((_, suffix)) = unit.split_once(':').filter(|(kind, _)| ["suffix", "count", "si"].contains(kind)) {
        return ("number".to_owned(), format!(" {}", suffix.trim()));
    }
    let (format, suffix) = match &*unit {
        "" | "none" | "short" | "locale" | "sishort" | "string" => ("", ""),
        "bytes" | "decbytes" => ("bytes", ""),
        "Bps" | "binBps" => ("bytes", "/s"),
        "s" | "dtdurations" | "dthms" | "clocks" => ("seconds", ""),
        "ms" | "dtdurationms" | "clockms" => ("milliseconds", ""),
        "µs" | "us" => ("microseconds", ""),
        "ns" => ("nanoseconds", ""),
        "percent" => ("percent", ""),
        "percentunit" => ("ratio", ""),
        "cps" | "ops" | "reqps" | "rps" | "wps" | "iops" | "eps" | "mps" | "pps" | "recps" | "rowsps" => {
            ("number", "/s")
        }
        "cpm" | "opm" | "reqpm" | "rpm" | "wpm" | "epm" | "mpm" | "recpm" | "rowspm" => ("number", "/min"),
        "bps" | "binbps" => ("number", " bit/s"),
        "m" => ("number", " min"),
        currency if currency.starts_with("currency") => {
            return ("number".to_owned(), currency.replace("currency", " ").replace(':', ""));
        }
        time if time.starts_with("dateTime") || time.starts_with("time:") => {
            notes.push(format!("without the unit {time}"));
            ("number", "")
        }
        // Grafana, too, prints a unit that it does not know.
        other => return ("number".to_owned(), format!(" {other}")),
    };
    (format.to_owned(), suffix.to_owned())
}
