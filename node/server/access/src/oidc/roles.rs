//! Maps the values of a claim to a grant. A right of one entry never applies to the tenants or the streams of another.

use std::collections::BTreeSet;
use std::iter::once;

use logmesh_api::hosts::ALL_TENANTS as ALL;
use logmesh_logql::{MatchOp, Matcher, Selector, parse_selector};

use crate::grant::{Grant, Right, Rule, Tenants, parse_entry};

/// The entries of `oidc.grants`. The name of each is its value of the claim.
pub(super) struct Roles(Vec<Grant>);

impl Roles {
    /// Parses entries such as `team=read+delete:shop+web`, `auditors=read:*` and `operators=admin`.
    pub(super) fn parse(entries: &[String]) -> Result<Self, String> {
        let parse = |entry: &String| parse_entry(entry).map_err(|why| format!("{entry:?}: {why}"));
        entries.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Tells whether an entry has this value.
    pub(super) fn has(&self, value: &str) -> bool {
        self.0.iter().any(|role| role.name == value)
    }

    /// Returns a grant with the right that `rule` needs, or else with another one. Returns `None` if `values` give no right.
    ///
    /// A grant has one selector for all its tenants, so a person can have several to choose from. This takes the first that
    /// covers the `wanted` tenants, beginning with the one without a selector. A reader also gets the streams of the others.
    pub(super) fn select(&self, values: &[&str], rule: Rule, wanted: &[&str]) -> Option<Grant> {
        let held: Vec<&Grant> = self.0.iter().filter(|role| values.contains(&role.name.as_str())).collect();
        let needed = match rule {
            Rule::Needs(right) => right,
            Rule::Open | Rule::Forwarder | Rule::AnyToken => Right::Read,
        };
        let has_role = |right: &Right| held.iter().any(|role| role.rights.contains(right));
        let right = [Right::Admin, needed].into_iter().chain(RIGHTS).find(has_role)?;
        let selectors =
            held.iter().filter(|role| role.rights.contains(&right)).filter_map(|role| role.selector.as_ref());
        let grants = once(None).chain(selectors.map(Some)).filter_map(|selector| grant_with(&held, right, selector));
        let mut seen = BTreeSet::new();
        let grants = Vec::from_iter(grants.filter(|grant| seen.insert(grant.selector.clone())));
        let first = grants.iter().find(|grant| wanted.iter().all(|tenant| grant.covers(tenant))).or(grants.first())?;
        let joined = (right == Right::Read).then(|| with_streams_of(first, &grants, wanted)).flatten();
        Some(joined.unwrap_or_else(|| first.clone()))
    }
}

/// Returns `first` for the `wanted` tenants, with the streams that `all` give for each of them. `None` if they add none.
fn with_streams_of(first: &Grant, all: &[Grant], wanted: &[&str]) -> Option<Grant> {
    let named = Tenants::Only(wanted.iter().map(|tenant| (*tenant).to_owned()).collect());
    let tenants = if wanted.is_empty() { first.tenants.clone() } else { named };
    let selector_of = |grant: &Grant| {
        let has_tenants = match (&grant.tenants, &tenants) {
            (Tenants::All, _) => true,
            (Tenants::Only(_), Tenants::All) => false,
            (Tenants::Only(granted), Tenants::Only(needed)) => granted.is_superset(needed),
        };
        Some(parse_selector(grant.selector.as_ref().filter(|_| has_tenants)?).ok()?.selector().clone())
    };
    let own = selector_of(first)?;
    let others = all.iter().filter_map(selector_of).filter(|other| *other != own);
    let joined = others.fold(own.clone(), |one, other| union(&one, &other).unwrap_or(one));
    (joined != own).then(|| Grant { tenants, joined: Some(joined.to_string()), ..first.clone() })
}

/// Returns the selector for exactly the streams of both, if one contains the other or they differ in the values of one label.
fn union(one: &Selector, other: &Selector) -> Option<Selector> {
    let (mut shared, own): (Vec<_>, Vec<_>) = one.matchers.iter().cloned().partition(|it| other.matchers.contains(it));
    let others = Vec::from_iter(other.matchers.iter().filter(|it| !one.matchers.contains(it)));
    let regex = |matcher: &Matcher| match matcher.op {
        MatchOp::Equal => Some(regex::escape(&matcher.value)),
        // Neither a quotation nor a flag such as `(?i)` may reach the other alternative.
        MatchOp::Match if matcher.value.contains("\\Q") => None,
        MatchOp::Match if matcher.value.contains("(?") => Some(format!("(?:{})", matcher.value)),
        MatchOp::Match => Some(matcher.value.clone()),
        MatchOp::NotEqual | MatchOp::NotMatch => None,
    };
    match (&own[..], &others[..]) {
        ([], _) | (_, []) => {}
        ([own], [other]) if own.name == other.name => {
            let value = format!("{}|{}", regex(own)?, regex(other)?);
            shared.push(Matcher { name: own.name.clone(), op: MatchOp::Match, value });
        }
        _ => return None,
    }
    Some(Selector { matchers: shared })
}

/// Returns the tenants for whose streams within `selector` the roles give `right`, and all rights that hold for these streams.
fn grant_with(held: &[&Grant], right: Right, selector: Option<&String>) -> Option<Grant> {
    let tenants_of = |right: Right| -> BTreeSet<&str> {
        let mut tenants = BTreeSet::new();
        for role in held.iter().filter(|role| role.rights.contains(&right)) {
            match &role.tenants {
                _ if role.selector.is_some() && role.selector.as_ref() != selector => {}
                Tenants::All => tenants.extend([ALL]),
                Tenants::Only(named) => tenants.extend(named.iter().map(String::as_str)),
            }
        }
        tenants
    };
    let named = Some(tenants_of(right)).filter(|named| !named.is_empty())?;
    let covers = |granted: BTreeSet<&str>| granted.contains(ALL) || granted.is_superset(&named);
    let rights = RIGHTS.into_iter().filter(|right| covers(tenants_of(*right))).collect();
    let tenants =
        if named.contains(ALL) { Tenants::All } else { Tenants::Only(named.into_iter().map(str::to_owned).collect()) };
    Some(Grant { tenants, rights, selector: selector.cloned(), ..Grant::admin("") })
}

/// All rights, in the order in which they stand in for one that a person lacks.
const RIGHTS: [Right; 7] =
    [Right::Admin, Right::Read, Right::Push, Right::Delete, Right::Save, Right::Alert, Right::Metrics];

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRIES: [&str; 9] = [
        "shop=read+delete:shop",
        "web=read:web",
        "cn={all}=read:*",
        "ops=admin",
        "cart=read+save:shop{team=`cart`}",
        "pay=read+alert:shop+bank{team=`pay`, zone=~`[a-z]{2}`}",
        "carts=alert:*{team=`cart`}",
        "{x}=read:web{team=`{x}=read:*`}",
        "clean=delete+alert:shop",
    ];

    fn roles() -> Roles {
        Roles::parse(&ENTRIES.map(str::to_owned)).unwrap()
    }

    #[test]
    fn a_request_gets_the_widest_grant_for_its_right_and_tenants() {
        for (values, right, wanted, expected) in [
            ("shop web", Right::Read, "", r#"{Read} Only({"shop", "web"}) "#),
            ("shop web", Right::Delete, "", r#"{Read, Delete} Only({"shop"}) "#),
            ("shop cn={all}", Right::Delete, "", r#"{Read, Delete} Only({"shop"}) "#),
            ("shop cn={all}", Right::Read, "", "{Read} All "),
            ("web", Right::Admin, "", r#"{Read} Only({"web"}) "#),
            ("cart ops", Right::Read, "shop", "{Admin} All "),
            ("Ops * admin", Right::Read, "", ""),
            ("cart shop", Right::Read, "shop", r#"{Read, Delete} Only({"shop"}) "#),
            ("cart web", Right::Read, "", r#"{Read} Only({"web"}) "#),
            ("cart web", Right::Read, "shop", r#"{Read} Only({"shop", "web"}) {team="cart"}"#),
            ("pay cart", Right::Read, "shop", r#"{Read, Save} Only({"shop"}) {team="cart"}"#),
            ("pay cart", Right::Read, "bank", r#"{Read, Alert} Only({"bank", "shop"}) {team="pay", zone=~"[a-z]{2}"}"#),
            ("cart clean", Right::Delete, "shop", r#"{Alert, Delete} Only({"shop"}) "#),
            ("{x}", Right::Read, "shop", r#"{Read} Only({"web"}) {team="{x}=read:*"}"#),
        ] {
            let [values, wanted] = [values, wanted].map(|words| Vec::from_iter(words.split_whitespace()));
            let show = |it: Grant| format!("{:?} {:?} {}", it.rights, it.tenants, it.selector.unwrap_or_default());
            let selected = roles().select(&values, Rule::Needs(right), &wanted);
            assert_eq!(selected.map(show).unwrap_or_default(), expected, "{values:?} {right:?}");
        }
    }

    #[test]
    fn entries_never_give_more_together_than_one_of_them() {
        let (roles, tenants) = (roles(), ["shop", "web", "bank", "other"]);
        for subset in 0..1 << ENTRIES.len() {
            let held =
                Vec::from_iter(roles.0.iter().enumerate().filter(|(at, _)| subset >> at & 1 == 1).map(|it| it.1));
            let values = Vec::from_iter(held.iter().map(|role| role.name.as_str()));
            let requests = RIGHTS.into_iter().flat_map(|right| tenants.map(|tenant| (right, tenant)));
            for (needed, wanted) in requests.clone() {
                let Some(grant) = roles.select(&values, Rule::Needs(needed), &[wanted]) else { continue };
                for (right, tenant) in requests.clone().filter(|(right, it)| grant.has(*right) && grant.covers(it)) {
                    let is_as_wide = |role: &Grant| role.selector.is_none() || role.selector == grant.selector;
                    let is_given = held.iter().any(|role| role.has(right) && role.covers(tenant) && is_as_wide(role));
                    assert!(is_given, "{values:?} give {grant:?}");
                }
            }
        }
    }

    #[test]
    fn unclear_entries_are_refused() {
        let plain = ["a", "=admin", "a=read", "a=read:", "a=write:b", "a=admin:b", "a=read:logmesh:audit"];
        let selecting =
            ["a=admin{b=`c`}", "a=delete:t{b=`c`}", "a=read:t{}", "a=read:t{b!=`c`}", "a=read:t{b=`c`", "a=read:t}"];
        for entry in plain.into_iter().chain(selecting) {
            assert!(parse_entry(entry).is_err(), "{entry}");
        }
    }
}
