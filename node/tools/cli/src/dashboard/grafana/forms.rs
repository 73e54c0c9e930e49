//! Finds Grafana's dashboards in a file, and gives them the classic form, with a list of panels.

use logmesh_settings::yaml::{self, Node};
use serde_json::{Value, json};

use super::{list, text};
use crate::dashboard::file;

/// Returns the dashboards of a file. They can be inside an answer of the API, a resource of Kubernetes or the values of a chart.
pub(in crate::dashboard) fn find(bytes: &[u8]) -> Result<Vec<Value>, String> {
    let mut source = yaml::decode(bytes).map_err(|mistake| mistake.to_string())?;
    let documents = match serde_json::from_str(&source) {
        Ok(json) => vec![json],
        Err(error) if source.trim_start().starts_with('{') => return Err(format!("invalid JSON: {error}")),
        Err(_) => file::load(&mut source)?.iter().map(to_json).collect(),
    };
    let mut found = Vec::new();
    documents.iter().for_each(|document| collect(document, &mut found));
    match found.is_empty() {
        false => Ok(found),
        true if documents.iter().any(|document| document["providers"].is_array()) => {
            Err("this file only tells Grafana where its dashboards are; name the files in options.path".to_owned())
        }
        true => Err("found no dashboard of Grafana".to_owned()),
    }
}

fn to_json(node: &Node) -> Value {
    match &*node.value {
        yaml::Value::Null => Value::Null,
        yaml::Value::Text(text) => text.as_str().into(),
        yaml::Value::List(items) => items.iter().map(to_json).collect(),
        yaml::Value::Map(entries) => {
            entries.iter().map(|(key, it)| (key.text().unwrap_or_default(), to_json(it))).collect()
        }
    }
}

fn collect(value: &Value, found: &mut Vec<Value>) {
    match value {
        _ if value["panels"].is_array() || value["rows"].is_array() => found.push(value.clone()),
        _ if value["elements"].is_object() && value["layout"].is_object() => found.push(from_second_schema(value)),
        Value::String(text) => {
            serde_json::from_str(text).iter().filter(|it: &&Value| it.is_object()).for_each(|it| collect(it, found))
        }
        Value::Array(items) => items.iter().for_each(|item| collect(item, found)),
        // The annotations of a resource can have a copy of it.
        Value::Object(fields) => {
            fields.iter().filter(|(name, _)| *name != "metadata").for_each(|(_, it)| collect(it, found))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Converts the schema of Grafana 12, in which each part has a `kind` and a `spec`.
fn from_second_schema(board: &Value) -> Value {
    let variable = |variable: &Value| {
        let kind = text(&variable["kind"]).trim_end_matches("Variable").to_lowercase();
        let query = &variable["spec"]["query"];
        let mut fields = json!({ "type": if kind == "text" { "textbox" } else { &kind } });
        if query.is_object() {
            fields["query"] = query["spec"].get("__legacyStringValue").unwrap_or(&query["spec"]).clone();
            fields["datasource"] = source_of(query);
        }
        merged(&variable["spec"], fields)
    };
    let time = &board["timeSettings"];
    json!({
        "title": board["title"], "description": board["description"], "time": time, "refresh": time["autoRefresh"],
        "templating": { "list": Value::from_iter(list(&board["variables"]).map(variable)) },
        "panels": from_layout(&board["layout"]["spec"], &board["elements"]),
    })
}

/// Returns the panels of a grid, or a collapsed row for each row or tab.
fn from_layout(layout: &Value, elements: &Value) -> Value {
    let groups = list(&layout["rows"]).chain(list(&layout["tabs"])).map(|group| &group["spec"]);
    let row = |it: &Value| json!({ "type": "row", "title": it["title"], "panels": from_layout(&it["layout"]["spec"], elements) });
    let panel = |item: &Value| {
        let panel = &elements[text(&item["element"]["name"])]["spec"];
        let (look, data) = (&panel["vizConfig"], &panel["data"]["spec"]);
        let target = |it: &Value| {
            let query = &it["spec"]["query"];
            merged(&query["spec"], json!({ "hide": it["spec"]["hidden"], "datasource": source_of(query) }))
        };
        let transformation = |it: &Value| merged(&it["spec"], json!({ "id": type_of(it) }));
        let fields = json!({
            "id": panel["id"], "title": panel["title"], "description": panel["description"], "type": type_of(look),
            "libraryPanel": panel["libraryPanel"], "timeFrom": data["queryOptions"]["timeFrom"], "repeat": item["repeat"]["value"],
            "timeShift": data["queryOptions"]["timeShift"],
            "gridPos": { "x": item["x"], "y": item["y"], "w": item["width"], "h": item["height"] },
            "targets": Value::from_iter(list(&data["queries"]).map(target)),
            "transformations": Value::from_iter(list(&data["transformations"]).map(transformation)),
        });
        merged(&look["spec"], fields)
    };
    groups.map(row).chain(list(&layout["items"]).map(|item| panel(&item["spec"]))).collect()
}

fn source_of(query: &Value) -> Value {
    json!({ "type": type_of(query), "uid": query["datasource"]["name"] })
}

/// Returns the plugin of a query or a panel. The first draft of the schema has it in `kind`.
fn type_of(part: &Value) -> &Value {
    part.get("group").unwrap_or(&part["kind"])
}

fn merged(base: &Value, fields: Value) -> Value {
    [base, &fields]
        .into_iter()
        .filter_map(Value::as_object)
        .flatten()
        .map(|(name, it)| (name.clone(), it.clone()))
        .collect()
}
