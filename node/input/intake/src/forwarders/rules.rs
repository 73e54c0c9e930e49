//! Chooses the rules that a forwarder applies before records reach its disk. Members apply all rules again on arrival.

use std::collections::BTreeMap;

use logmesh_api::hosts::includes;
use logmesh_logql::{Selector, StreamMatcher, parse_selector};
use logmesh_runtime::policies::PolicyTable;
use serde_json::Value;

use super::key::Identity;
use crate::rules::{COPY_SUFFIX, Definition, PREFIX, is_secret};

/// Returns the rules of a forwarder by name. Leaves out secret ones, and those for which `has_erased_text` holds. A filter
/// that tests a stamped label comes with the stamps.
pub fn for_host(
    table: &PolicyTable,
    identity: &Identity,
    has_erased_text: impl Fn(&str) -> bool,
) -> BTreeMap<String, Value> {
    let (mut rules, stamps) = (BTreeMap::new(), identity.stamps());
    for (key, text) in table.with_prefix(PREFIX) {
        let name = &key[PREFIX.len()..];
        if is_secret(name) || has_erased_text(key) || has_erased_text(text) {
            continue;
        }
        let Ok(mut rule) = serde_json::from_str::<Definition>(text) else { continue };
        let is_stamped = |name: &String| {
            let name = name.trim_start_matches("sent_").trim_end_matches("_extracted");
            stamps.iter().any(|(stamped, _)| stamped == name)
        };
        let Some(tested) = rule.tested_names() else { continue };
        rule.stamps = tested.iter().any(is_stamped).then(|| stamps.clone());
        if let Some(selector) = rule.selector.take() {
            let Some(rest) = without_stamps(&selector, &stamps) else { continue };
            rule.selector = Some(rest);
        }
        if let Some(tenant) = &rule.tenant {
            if !includes(&identity.key.terms.tenants, tenant) {
                continue;
            }
            if tenant != "default" && identity.key.tenant_for("default") == Some(tenant) {
                let copy = Definition { tenant: Some("default".to_owned()), ..rule.clone() };
                rules.insert(format!("{name}{COPY_SUFFIX}"), serde_json::json!(copy));
            }
        }
        rules.insert(name.to_owned(), serde_json::json!(rule));
    }
    rules
}

/// Decides the matchers of stamped labels, which streams get only on a member. Returns the others, or `None` if the selector
/// matches no stream of the forwarder.
pub(super) fn without_stamps(selector: &str, stamps: &[(String, String)]) -> Option<String> {
    let matcher: StreamMatcher = parse_selector(selector).ok()?;
    let stamp = |name: &str| stamps.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str());
    match matcher.decide(stamp) {
        Some(false) => None,
        // A rule that drops needs a matcher, and this one matches every stream.
        Some(true) => Some(r#"{service_name=~".*"}"#.to_owned()),
        None => {
            let others = matcher.selector().matchers.iter().filter(|matcher| stamp(&matcher.name).is_none());
            Some(Selector { matchers: others.cloned().collect() }.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamped_labels_are_decided_on_the_member() {
        let stamps = [("host".to_owned(), "web".to_owned()), ("env".to_owned(), "prod".to_owned())];
        for (selector, expected) in [
            (r#"{env!="prod"}"#, None),
            (r#"{host=~"db.*", app="a"}"#, None),
            (r#"{env="prod", app="a"}"#, Some(r#"{app="a"}"#)),
            (r#"{host=~"w.*"}"#, Some(r#"{service_name=~".*"}"#)),
        ] {
            assert_eq!(without_stamps(selector, &stamps).as_deref(), expected, "{selector}");
        }
    }
}
