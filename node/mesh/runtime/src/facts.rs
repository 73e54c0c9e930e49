//! The gossip facts that protect operators from mistakes. No decision about data depends on them.

use std::collections::BTreeMap;

use logmesh_protocol::id::NodeId;

type Facts = BTreeMap<String, String>;

/// Returns the tenants that have recently used a node.
pub fn tenants(facts: &Facts) -> Vec<String> {
    facts.get(TENANTS).into_iter().flat_map(|names| names.split_whitespace()).map(str::to_owned).collect()
}

/// Returns the value of [`TENANTS`], with as many of `names` as fit.
pub fn encode_tenants(names: &[String]) -> String {
    let mut text = String::new();
    for name in names {
        if text.len() + name.len() < TENANTS_BYTES_MAX {
            text.extend([name.as_str(), " "]);
        }
    }
    text
}

/// Returns the members that a node finds away, with their names. Returns `None` if it does not tell.
pub fn absent(facts: &Facts) -> Option<BTreeMap<NodeId, String>> {
    decode_names(facts.get(ABSENT)?)
}

/// Returns the names that a node repeats for nodes that do not run.
pub fn names(facts: &Facts) -> impl Iterator<Item = (NodeId, String)> {
    let lists = [ABSENT, FORMER].into_iter().filter_map(|key| decode_names(facts.get(key)?));
    lists.flatten().filter(|(_, name)| !name.is_empty())
}

/// Returns the value of [`FORMER`], with as many of the first `nodes` as fit.
pub fn encode_former(nodes: impl Iterator<Item = (NodeId, String)>) -> String {
    let mut bytes = "{}".len();
    let fitting = nodes.map(|(node, name)| (node.to_string(), name)).take_while(|(node, name)| {
        bytes += node.len() + name.len() + r#""":"","#.len();
        bytes <= FORMER_BYTES_MAX
    });
    serde_json::json!(fitting.collect::<Facts>()).to_string()
}

fn decode_names(text: &str) -> Option<BTreeMap<NodeId, String>> {
    let names: Facts = serde_json::from_str(text).ok()?;
    Some(names.into_iter().filter_map(|(node, name)| Some((node.parse().ok()?, name))).collect())
}

/// Returns the value of [`ABSENT`], or `None` if there are too many members for a fact.
pub fn encode_absent(members: impl Iterator<Item = (NodeId, String)>) -> Option<String> {
    let names: Facts = members.map(|(node, name)| (node.to_string(), name)).collect();
    serde_json::to_string(&names).ok().filter(|text| text.len() <= ABSENT_BYTES_MAX)
}

/// The fact that a node sets while rules drop nearly all recent records of a tenant on it.
pub const DROPS_NEARLY_ALL: &str = "drops_nearly_all";
/// The fact with the receivers of alerts and samples that a node cannot reach. Each takes about 100 bytes.
pub const FAILING_RECEIVERS: &str = "failing_receivers";
/// The fact with the tenants that have recently used a node. Previews examine their records.
pub const TENANTS: &str = "tenants";
/// The fact with the members that are away. Gossip forgets them, but a node that replaces one must find it before it joins.
pub const ABSENT: &str = "absent";
/// The fact with the names of members and former members that do not run, for nodes that have never met them.
pub const FORMER: &str = "former";
/// The fact of a member that has not yet seen all copies of its segments after the loss of another.
pub const REPAIRING: &str = "repairing";
/// The fact that says when the disk is full.
pub const OUTLOOK: &str = "outlook";
/// Maximum size of [`TENANTS`]. Further tenants are left out.
const TENANTS_BYTES_MAX: usize = 1 << 10;
/// Maximum size of [`ABSENT`], which is enough for about 30 members.
const ABSENT_BYTES_MAX: usize = 2 << 10;
/// Maximum size of [`FORMER`], which is enough for about 100 nodes.
const FORMER_BYTES_MAX: usize = 8 << 10;
