//! Maps the values of a claim to rights and tenants. A right of one entry never applies to the tenants of another.

use std::collections::BTreeSet;

use logmesh_api::hosts::ALL_TENANTS as ALL;

use crate::auth::grant::parse_entry;
use crate::auth::{Right, Rule, Tenants};

/// The entries of `oidc.grants`.
pub(super) struct Roles(Vec<Role>);

struct Role {
    value: String,
    rights: BTreeSet<Right>,
    /// Names of tenants, or [`ALL`].
    tenants: BTreeSet<String>,
}

impl Roles {
    /// Parses entries such as `team=read+delete:shop+web`, `auditors=read:*` and `operators=admin`.
    pub(super) fn parse(entries: &[String]) -> Result<Self, String> {
        let parse = |entry: &String| Role::parse(entry).map_err(|why| format!("{entry:?}: {why}"));
        entries.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the tenants for which `values` give the right that `rule` needs, and the rights that hold for all these
    /// tenants. Without that right, uses another one. Returns `None` if `values` give no right.
    pub(super) fn select(&self, values: &[&str], rule: Rule) -> Option<(BTreeSet<Right>, Tenants)> {
        let held: Vec<&Role> = self.0.iter().filter(|role| values.contains(&role.value.as_str())).collect();
        let tenants_of = |right: &Right| -> BTreeSet<&str> {
            let roles = held.iter().filter(|role| role.rights.contains(right));
            roles.flat_map(|role| &role.tenants).map(String::as_str).collect()
        };
        let needed = match rule {
            Rule::Needs(right) => right,
            Rule::Open | Rule::Forwarder | Rule::AnyToken => Right::Read,
        };
        let preferred =
            [Right::Admin, needed, Right::Read, Right::Push, Right::Delete, Right::Save, Right::Alert, Right::Metrics];
        let tenants = preferred.iter().map(tenants_of).find(|tenants| !tenants.is_empty())?;
        let covers = |granted: BTreeSet<&str>| granted.contains(ALL) || granted.is_superset(&tenants);
        let rights = preferred.into_iter().filter(|right| covers(tenants_of(right))).collect();
        if tenants.contains(ALL) {
            return Some((rights, Tenants::All));
        }
        Some((rights, Tenants::Only(tenants.into_iter().map(str::to_owned).collect())))
    }
}

impl Role {
    fn parse(entry: &str) -> Result<Self, &'static str> {
        let (value, rights, tenants) = parse_entry(entry)?;
        let tenants = match tenants {
            Tenants::All => [ALL.to_owned()].into(),
            Tenants::Only(named) => named,
        };
        Ok(Self { value: value.to_owned(), rights, tenants })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_right_applies_only_to_the_tenants_of_its_entry() {
        let entries = ["shop=read+delete:shop", "web=read:web", "cn=all=read:*", "ops=admin"];
        let roles = Roles::parse(&entries.map(str::to_owned)).unwrap();
        for (values, right, expected) in [
            ("shop web", Right::Read, r#"Some(({Read}, Only({"shop", "web"})))"#),
            ("shop web", Right::Delete, r#"Some(({Read, Delete}, Only({"shop"})))"#),
            ("shop cn=all", Right::Delete, r#"Some(({Read, Delete}, Only({"shop"})))"#),
            ("shop cn=all", Right::Read, "Some(({Read}, All))"),
            ("web", Right::Admin, r#"Some(({Read}, Only({"web"})))"#),
            ("web ops", Right::Read, "Some(({Admin}, All))"),
            ("Ops * admin", Right::Read, "None"),
        ] {
            let selected = roles.select(&Vec::from_iter(values.split(' ')), Rule::Needs(right));
            assert_eq!(format!("{selected:?}"), expected, "{values} {right:?}");
        }
    }

    #[test]
    fn unclear_entries_are_refused() {
        for entry in ["a", "=admin", "a=read", "a=read:", "a=write:b", "a=admin:b", "a=read:logmesh:audit"] {
            assert!(Role::parse(entry).is_err(), "{entry}");
        }
    }
}
