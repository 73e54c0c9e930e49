//! Finds the resources in the output of kubectl and Helm, and the rule files in ConfigMaps.

use logmesh_settings::yaml::{Node, Value};
use serde::de::IgnoredAny;

/// Makes the output of a tool valid YAML. All that remains stays in its line.
pub(super) fn repair(source: &mut String) {
    // `helm install --dry-run` prints notes for people after the resources.
    if let Some(at) = source.find("\nMANIFEST:\n").and_then(|_| source.find("\nNOTES:\n")) {
        source.truncate(at + 1);
    }
    // kubectl and jq print several objects of JSON without a separator.
    let is_json = || serde_json::Deserializer::from_str(source).into_iter::<IgnoredAny>().all(|value| value.is_ok());
    if source.contains("}\n{") && is_json() {
        *source = source.replace("}\n{", "}\n--- {");
    }
}

/// Returns the documents with the items of lists in place of these lists, and without Helm's own messages.
pub(super) fn unpack(documents: &[Node]) -> Vec<Node> {
    let mut all = Vec::new();
    for document in documents {
        let is_list = kind(document).is_some_and(|kind| kind.ends_with("List"));
        let list = document.field("items").filter(|_| is_list).unwrap_or(document);
        match &*list.value {
            Value::List(items) if is_list || items.iter().any(is_resource) => all.extend(unpack(items)),
            _ if HELM_KEYS.iter().any(|key| document.field(key).and_then(Node::text).is_some()) => {}
            _ => all.push(document.clone()),
        }
    }
    all
}

/// Returns whether a document is a resource. Those in a list of the API server lack their kind.
pub(super) fn is_resource(document: &Node) -> bool {
    let has_version = document.field("metadata").is_some_and(|metadata| metadata.entry("resourceVersion").is_some());
    has_version || document.entry("apiVersion").and(document.entry("kind")).is_some()
}

/// Returns the names and texts of the rule files in a ConfigMap, as Loki's Helm chart takes them.
pub(super) fn embedded_files(document: &Node) -> impl Iterator<Item = &(Node, Node)> {
    let is_map = kind(document).map_or_else(|| is_resource(document), |kind| kind == "ConfigMap");
    let files = match document.field("data").map(|data| &*data.value) {
        Some(Value::Map(files)) if is_map => &files[..],
        _ => &[],
    };
    files.iter().filter(|(_, file)| file.text().is_some_and(|text| has_key(text, "groups") && text.contains("rules")))
}

fn kind(document: &Node) -> Option<&str> {
    document.field("kind").and_then(Node::text)
}

/// Returns whether a text has a key, and not only its word, as the configuration of Loki or nginx has.
fn has_key(text: &str, key: &str) -> bool {
    text.match_indices(key).any(|(at, _)| {
        let before = text[..at].trim_end_matches([' ', '\t', '"', '\'', '\u{feff}']);
        let after = text[at + key.len()..].trim_start_matches([' ', '\t', '"', '\'']);
        (before.is_empty() || before.ends_with(['\n', '{', ','])) && after.starts_with(':')
    })
}

/// Keys of the messages that Helm prints before the resources: about a release, and about a chart from a registry.
const HELM_KEYS: [&str; 2] = ["LAST DEPLOYED", "Pulled"];
