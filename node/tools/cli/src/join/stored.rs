//! Tries the rules of a mesh on the logs that a joining node has stored. Rules never change stored records, so the mesh
//! would serve them as they are.

use std::time::{Duration, Instant};

use logmesh_api::changes::{EXAMINE_HEADER, Effect};
use logmesh_api::problems::HOLDS_BACK;
use logmesh_api::rules::{ListedRule, PATH};
use logmesh_intake::rules::Rule;
use logmesh_settings::config::show_duration;

use super::super::consent::{Request, say, show_impact};
use super::super::invitation::Host;
use super::super::output::{printable, warn};
use super::super::rules::parameters;

/// Prints which stored records the rules match, and what to do about them. Returns whether there may be any.
pub(super) fn report(host: &Host, rules: Option<&[ListedRule]>) -> bool {
    let Some(rules) = rules else {
        warn("the other host has not sent the rules of its mesh. They will not apply to the logs stored here");
        return true;
    };
    let (mut findings, mut deletions, began) = (Vec::new(), Vec::new(), Instant::now());
    for rule in rules {
        let effect =
            if began.elapsed() < CHECK_MAX { try_rule(host, rule) } else { Err("it takes too long".to_owned()) };
        let lines = match effect {
            Ok(effect) => {
                deletions.extend(deletions_for(host, rule, &effect));
                findings_of(&effect)
            }
            Err(why) => vec![format!("the stored records were not examined: {}", printable(&why))],
        };
        findings.extend((!lines.is_empty()).then(|| format!("rule {}:\n", printable(&rule.name))));
        findings.extend(lines.iter().map(|line| format!("  {line}\n")));
    }
    if findings.is_empty() {
        return false;
    }
    warn(
        "the rules of the mesh apply only to new records. All nodes will copy and serve the logs that this node has \
         stored, unredacted and with the lines that rules drop",
    );
    say(&format!(
        "{}To join without these logs, stop the node, and move {} away, and node.key and node.id next to it. Then join \
         with a new token and --force. Collection reads the logs of this host again, through the rules.\n\
         To hide the lines after joining, use `logmesh delete`. It shows them first, covers all nodes, and erases \
         the data from the disks after 24 hours. A query can miss a secret behind escapes or colours; `--text` finds a known \
         one there, too.\n{}",
        findings.concat(),
        host.store_directory().display(),
        deletions.concat()
    ));
    true
}

fn try_rule(host: &Host, rule: &ListedRule) -> Result<Effect, String> {
    if rule.rule.is_null() {
        return Err("the rule is too large for an invitation".to_owned());
    }
    let client = host.client().map_err(|error| error.to_string())?;
    let owned = parameters(&rule.name, &rule.rule);
    let borrowed = Vec::from_iter(owned.iter().map(|(name, value)| (*name, value.as_str())));
    Request::Post(PATH, &borrowed).preview(&client, &[(EXAMINE_HEADER, "all")]).map_err(|error| error.to_string())
}

/// Returns no lines if it is certain that the rule matches nothing.
fn findings_of(effect: &Effect) -> Vec<String> {
    let mut impact = effect.impact.clone().unwrap_or_default();
    impact.tenants.retain(|tenant| tenant.affected > 0 || tenant.sampled.is_some());
    let lines = if impact.tenants.is_empty() { Vec::new() } else { show_impact(&impact) };
    // Held records will pass the rules.
    let warnings = effect.warnings.iter().filter(|warning| !warning.contains(HOLDS_BACK));
    lines.into_iter().chain(warnings.map(|warning| printable(warning))).collect()
}

/// Returns commands for each affected tenant, if queries can select the lines.
fn deletions_for(host: &Host, rule: &ListedRule, effect: &Effect) -> Vec<String> {
    let definition = serde_json::from_value(rule.rule.clone()).ok();
    let queries = definition.and_then(|definition| Rule::new(&rule.name, definition).ok()?.queries());
    let since = show_duration(host.config.mesh.retention);
    let tenants = effect.impact.iter().flat_map(|impact| &impact.tenants).filter(|tenant| tenant.affected > 0);
    let command = |query: &str, tenant: &str| {
        let query = printable(query).replace('\'', r"'\''");
        format!("  logmesh delete '{query}' --plain --since {since} --tenant '{}'\n", printable(tenant))
    };
    tenants.flat_map(|one| queries.iter().flatten().map(|query| command(query, &one.tenant))).collect()
}

/// Time after which no further rule is tried. The inviting host waits much longer.
const CHECK_MAX: Duration = Duration::from_secs(120);
