//! Reads and writes the files of dashboards. JSON is read as YAML.

use logmesh_api::dashboards::{DASHBOARD_BYTES_MAX, Dashboard};
use logmesh_settings::yaml::{self, Mistake, Node, Reader, Value};
use serde_json::Value as Json;

/// Returns the checked dashboards of a file, or its first mistake.
pub(super) fn read(bytes: &[u8]) -> Result<Vec<Dashboard>, String> {
    let documents = load(&mut yaml::decode(bytes).map_err(|mistake| mistake.to_string())?)?;
    if documents.is_empty() {
        return Err("the file has no dashboard".to_owned());
    }
    documents.iter().map(|node| read_document(node, &[]).map_err(|mistake| mistake.to_string())).collect()
}

/// Returns the checked dashboard of a document, or its first mistake. The caller reads the `other` fields.
pub(crate) fn read_document(node: &Node, other: &[&str]) -> Result<Dashboard, Mistake> {
    if GRAFANA_FIELDS.iter().any(|field| node.entry(field).is_some()) {
        return Err(node.error("this looks like a dashboard of Grafana; use `logmesh dashboard import`"));
    }
    let mut dashboard: Dashboard =
        serde_json::from_value(typed(node, Shape::Map)?).map_err(|error| node.error(error.to_string()))?;
    dashboard.unknown.retain(|name, _| !other.contains(&name.as_str()));
    dashboard.checked().map_err(|why| subject_of(node, &why).unwrap_or(node).error(why))
}

/// Returns the panel, the variable or the field that a mistake names.
fn subject_of<'a>(dashboard: &'a Node, why: &str) -> Option<&'a Node> {
    let items = |field| if let Value::List(items) = &*dashboard.field(field)?.value { Some(items) } else { None };
    let mut words = why.split([' ', ':', '"']).filter(|word| !word.is_empty());
    match (words.next()?, words.next()?) {
        ("panel", number) => items("panels")?.get(number.parse::<usize>().ok()?.checked_sub(1)?),
        ("variable", name) => {
            items("variables")?.iter().rfind(|it| it.field("name").and_then(Node::text) == Some(name))
        }
        (first, _) => dashboard.entry(first).or_else(|| dashboard.entry(why.split('"').nth(1)?)).map(|(key, _)| key),
    }
}

/// Returns the documents of a text.
pub(super) fn load(text: &mut String) -> Result<Vec<Node>, String> {
    Reader::new(ALIASED_BYTES_MAX).load(text).map_err(|mut mistake| {
        yaml::explain(text, &mut mistake);
        mistake.to_string()
    })
}

/// The type of a field. YAML itself has only texts here, so that a title can be `404`.
#[derive(Clone, Copy)]
enum Shape {
    Text,
    Texts,
    Number,
    Flag,
    Map,
    Maps,
    /// Texts by their names.
    Named,
}

impl Shape {
    fn of(field: &str) -> Self {
        match field {
            "by" | "merge" | "columns" | "values" | "default" => Self::Texts,
            "x" | "y" | "w" | "h" | "top" => Self::Number,
            "shared" | "multiple" => Self::Flag,
            "panels" | "variables" | "more" => Self::Maps,
            "quality" => Self::Named,
            _ => Self::Text,
        }
    }
}

fn typed(node: &Node, shape: Shape) -> Result<Json, Mistake> {
    let field = |(key, value): &(Node, Node)| {
        let name = key.text().unwrap_or_default();
        let in_field =
            |Mistake { line, column, message }| Mistake { line, column, message: format!("{name}: {message}") };
        let inner = if matches!(shape, Shape::Named) { Shape::Text } else { Shape::of(name) };
        Ok((name.to_owned(), typed(value, inner).map_err(in_field)?))
    };
    match (shape, &*node.value) {
        (Shape::Map | Shape::Named, Value::Map(entries)) => {
            entries.iter().filter(|(_, value)| !value.is_null()).map(field).collect()
        }
        (Shape::Map, _) => Err(node.error("expected fields, such as name or title")),
        (Shape::Named, _) => Err(node.error("expected fields, such as id or outcome")),
        (Shape::Maps, Value::List(items)) => items.iter().map(|item| typed(item, Shape::Map)).collect(),
        (Shape::Maps, _) => Err(node.error("expected a list")),
        (Shape::Texts, Value::List(items)) => items.iter().map(|item| typed(item, Shape::Text)).collect(),
        (Shape::Texts, _) => Ok(Json::Array(vec![typed(node, Shape::Text)?])),
        (Shape::Text, _) => node.text().map(Json::from).ok_or_else(|| node.error(TEXT_EXPECTED)),
        (Shape::Number, _) => parse::<i32>(node, "expected a whole number"),
        (Shape::Flag, _) => parse::<bool>(node, "expected true or false"),
    }
}

fn parse<T: std::str::FromStr + Into<Json>>(node: &Node, why: &str) -> Result<Json, Mistake> {
    node.text()
        .and_then(|text| text.to_ascii_lowercase().parse::<T>().ok())
        .map(Into::into)
        .ok_or_else(|| node.error(why))
}

/// Returns a dashboard as YAML, with the fields in the order of their types.
pub(crate) fn to_yaml(dashboard: &Dashboard) -> String {
    logmesh_api::yaml::write(dashboard).trim_end_matches('\n').to_owned()
}

const TEXT_EXPECTED: &str = "expected a text; put quotes around a value that begins with { or [";
const GRAFANA_FIELDS: [&str; 5] = ["schemaVersion", "templating", "__inputs", "dashboard", "apiVersion"];
/// Maximum bytes that the aliases of a file stand for: as much as the dashboards of a tenant.
const ALIASED_BYTES_MAX: usize = 200 * DASHBOARD_BYTES_MAX;
