//! The part of `logmesh status` about rules that drop records.

use logmesh_api::rules::{Drops, describe_idle};

use super::super::output::{human_count, printable};
use super::{Mesh, called};

/// Returns a line with the rules that drop records, and one for each tenant that has lost some on this node.
pub(super) fn show(mesh: &Mesh) -> String {
    if mesh.drop_rules.is_empty() {
        return String::new();
    }
    let verb = if mesh.drop_rules.len() == 1 { "drops" } else { "drop" };
    let mut text = format!("rules     {} {verb} records\n", printable(&mesh.drop_rules.join(", ")));
    let idle = mesh.idle_rules.iter().map(|(name, days)| printable(&describe_idle(name, *days)));
    text.extend(idle.map(|sentence| format!("          {sentence}\n")));
    let losing = mesh.drops.iter().filter(|drops| drops.dropped() > 0);
    text.extend(losing.map(|drops| format!("          {}\n", describe(drops))));
    text
}

/// Returns one sentence for each tenant and each other node of which rules drop nearly all records.
pub(super) fn problems(mesh: &Mesh) -> Vec<String> {
    let own = mesh.drops.iter().filter(|drops| drops.is_nearly_all()).map(describe);
    let others = mesh.remaining().filter(|member| member.drops_nearly_all && !member.own);
    let others = others.map(|member| format!("`logmesh status` on {} has the numbers", called(member)));
    let advice = "`logmesh rules list` shows the rules, and `logmesh undo` takes the last change back";
    own.chain(others).map(|detail| format!("rules drop nearly all records of a tenant: {detail}. {advice}")).collect()
}

fn describe(drops: &Drops) -> String {
    let rules: Vec<_> =
        drops.rules.iter().map(|(rule, records)| format!("{rule}: {}", human_count(*records))).collect();
    printable(&format!(
        "{} of {} recent records of the tenant {} were dropped on this node ({})",
        human_count(drops.dropped()),
        human_count(drops.dropped().saturating_add(drops.passed)),
        drops.tenant,
        rules.join(", ")
    ))
}
