//! `logmesh alerts remove`: removes a namespace, a group or a rule.

use std::io::Write;

use clap::Args;
use logmesh_api::alerts::states::GroupStatus;

use super::place::{Place, path_of};
use crate::client::ClientError;
use crate::consent::Consent;
use crate::output::{counted, printable, stdout};
use crate::{Exit, Failure};

/// Removes rules.
#[derive(Debug, Args)]
pub(super) struct Remove {
    /// The namespace, as `logmesh alerts` shows it
    namespace: String,
    /// A group in the namespace [default: all its groups]
    group: Option<String>,
    /// A rule in the group [default: all its rules]
    rule: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    place: Place,
}

impl Remove {
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let Self { namespace, group, rule, consent, place } = self;
        let ruler = place.connect()?;
        let names = [("file", Some(&namespace)), ("rule_group", group.as_ref()), ("rule_name", rule.as_ref())];
        let filters: Vec<_> = names.into_iter().filter_map(|(filter, name)| Some((filter, name?.as_str()))).collect();
        if filters.iter().any(|(_, name)| name.is_empty()) {
            return Err(Failure::Usage("a name cannot be empty".to_owned()));
        }
        let place = filters.iter().rev().map(|(_, name)| format!("{name:?}")).collect::<Vec<_>>().join(" in ");
        let (count, what) = match ruler.groups(&filters) {
            Ok(groups) if groups.is_empty() => {
                let advice = advice(&ruler.groups(&[("mesh", "true"), ("exclude_alerts", "true")])?, &namespace);
                return Err(Failure::NotDone(format!("nothing was removed for {place}; {advice}")));
            }
            Ok(groups) => {
                let count = groups.iter().map(|group| group.rules.len()).sum();
                (count, format!("{place}, with {}", counted(count, "rule")))
            }
            // A token can have the right to change rules without the right to read them.
            Err(Failure::Client(ClientError::Refused { status: 403, .. })) => (1, place),
            Err(failure) => return Err(failure),
        };
        if !consent.is_given(Some(&format!("Remove {what}, {}?", crate::scope::nodes())))? {
            writeln!(stdout(), "would remove {what}")?;
            return Ok(Exit::Done);
        }
        let parameters = Vec::from_iter(rule.as_deref().map(|rule| ("rule", rule)));
        // Several rules of a group can have the same name, and each request removes one.
        for _ in 0..if rule.is_some() { count } else { 1 } {
            let answer = ruler.client.delete(&path_of(&namespace, group.as_deref()), &parameters, &ruler.headers())?;
            answer.accepted(&ruler.client)?;
        }
        writeln!(stdout(), "removed {what}")?;
        Ok(Exit::Done)
    }
}

/// Says what to do if `name` is not the namespace of a group that can be removed.
fn advice(groups: &[GroupStatus], name: &str) -> String {
    let has_rule = |group: &GroupStatus| group.rules.iter().any(|rule| rule.name == name);
    let is_meant =
        |group: &&GroupStatus| group.name == name || has_rule(group) || (group.tenant.is_empty() && group.file == name);
    let quoted = |name: &str| format!("'{}'", printable(name).replace('\'', r"'\''"));
    match groups.iter().find(is_meant) {
        Some(group) if group.tenant.is_empty() => {
            "the rules about the mesh are built in; `logmesh alerts silence add RULE` mutes one".to_owned()
        }
        Some(group) => {
            let rule = if has_rule(group) { format!(" {}", quoted(name)) } else { String::new() };
            format!("did you mean `logmesh alerts remove {} {}{rule}`?", quoted(&group.file), quoted(&group.name))
        }
        None => "`logmesh alerts` lists the namespaces, groups and rules".to_owned(),
    }
}
