//! The rules of the built-in group, and what each finds in the facts about the mesh.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_api::hosts::{COLLECTION, Host, HostState};
use logmesh_api::manual::Topic;
use logmesh_api::problems::{self, called, short};
use logmesh_api::status::{Member, MemberState};
use logmesh_protocol::time::Timestamp;
use logmesh_settings::config::show_duration;
use serde_json::json;

use super::{RuleName, Trouble, Troubles, interval};
use crate::alert::{Observed, Pairs};

/// A rule about the mesh. `deploy/examples/prometheus-rules.yaml` has one with the same name, except for [`UNMATCHED`].
pub struct Check {
    /// The name of the alert.
    pub name: &'static str,
    topic: Topic,
    severity: &'static str,
    /// The rule's `for`, in fifths of `alerts.watch_after`.
    fifths: u32,
    /// Returns the problems that the rule reports.
    pub find: fn(&Facts) -> Vec<Observed>,
}

/// The mesh as the evaluating node sees it.
pub struct Facts {
    /// The time of the evaluation.
    pub at: Timestamp,
    /// The setting `alerts.watch_after`.
    pub watch_after: Duration,
    /// The setting `mesh.copies`.
    pub copies: u64,
    /// The members, as `logmesh status` lists them.
    pub members: Vec<Member>,
    /// The forwarders that are late or silent.
    pub forwarders: Vec<Host>,
    /// By the id of the node. Those of a node that is away are its last ones, so its alerts go on.
    pub troubles: BTreeMap<String, Troubles>,
    /// The tokens that expire.
    pub tokens: Vec<Token>,
    /// The alerting rules that cannot fire. Only the rule [`UNMATCHED`] needs them.
    pub unmatched: BTreeSet<RuleName>,
}

/// A token that expires, and that no other token of its name outlives.
pub struct Token {
    /// The id, which is not secret.
    pub id: String,
    /// The name that an operator gave it.
    pub name: String,
    /// The end of its validity.
    pub expires: Timestamp,
}

/// All rules, in the order of the group.
pub const CHECKS: &[Check] = &[
    Check { name: "LogmeshNodeAway", topic: Topic::Away, severity: "critical", fifths: 1, find: away },
    Check { name: "LogmeshCopiesMissing", topic: Topic::Copies, severity: "critical", fifths: 5, find: copies },
    Check { name: "LogmeshDiskRefusesRecords", topic: Topic::Disk, severity: "critical", fifths: 1, find: unwritable },
    Check {
        name: "LogmeshDiskFilling",
        topic: Topic::Disk,
        severity: "warning",
        fifths: 1,
        find: |facts| own(facts, Trouble::DiskFilling),
    },
    Check {
        name: "LogmeshCollectionFailing",
        topic: Topic::Collection,
        severity: "warning",
        fifths: 5,
        find: |facts| own(facts, Trouble::Collection).into_iter().chain(troubled(facts, true)).collect(),
    },
    Check {
        name: "LogmeshArchiveFailing",
        topic: Topic::Archive,
        severity: "warning",
        fifths: 5,
        find: |facts| own(facts, Trouble::Archive),
    },
    Check {
        name: "LogmeshJobFailed",
        topic: Topic::Jobs,
        severity: "warning",
        fifths: 5,
        find: |facts| own(facts, Trouble::Job),
    },
    Check {
        name: "LogmeshRuleFailing",
        topic: Topic::Alerts,
        severity: "warning",
        fifths: 5,
        find: |facts| own(facts, Trouble::Rule),
    },
    Check { name: "LogmeshTokenExpiring", topic: Topic::Tokens, severity: "warning", fifths: 0, find: tokens },
    Check {
        name: "LogmeshCertificateExpiring",
        topic: Topic::Certificates,
        severity: "warning",
        fifths: 0,
        find: |facts| own(facts, Trouble::Certificate),
    },
    Check {
        name: "LogmeshForwarderSilent",
        topic: Topic::Forwarders,
        severity: "critical",
        fifths: 0,
        find: |facts| in_state(facts, &HostState::Silent),
    },
    Check {
        name: "LogmeshForwarderLate",
        topic: Topic::Forwarders,
        severity: "warning",
        fifths: 5,
        find: |facts| in_state(facts, &HostState::Late),
    },
    Check {
        name: "LogmeshForwarderTroubled",
        topic: Topic::Forwarders,
        severity: "warning",
        fifths: 5,
        find: |facts| troubled(facts, false),
    },
    Check { name: UNMATCHED, topic: Topic::Alerts, severity: "warning", fifths: 30, find: unmatched },
];

/// The name of the alert about rules that match nothing.
pub const UNMATCHED: &str = "LogmeshRuleUnmatched";

/// Returns the group in the form of a rule file. `keep_firing_for` covers the time that a restarted node needs to find
/// its troubles again.
pub fn rules(watch_after: Duration) -> String {
    let fifths = |fifths: u32| show_duration(watch_after * fifths / 5);
    let rules = CHECKS.iter().map(|check| {
        json!({
            "alert": check.name,
            "expr": "vector(1)",
            "for": fifths(check.fifths),
            "keep_firing_for": fifths((check.fifths / 5).max(1)),
            "labels": { "severity": check.severity },
            "annotations": { "runbook_url": check.topic.url("{{ $externalURL }}") },
        })
    });
    json!({ "name": "mesh", "interval": show_duration(interval(watch_after)), "rules": rules.collect::<Vec<_>>() })
        .to_string()
}

/// Returns whether the mesh misses a member. It does not miss a short-lived host that has handed over its records.
pub fn is_away(member: &Member) -> bool {
    let is_gone = matches!(member.state, MemberState::Away | MemberState::Refused);
    !member.own && (member.given_up || (is_gone && !(member.weight == 0 && member.clean)))
}

/// Returns the number of members that hold copies for others, without those that have been away for `away_for`.
pub fn holders(members: &[Member], away_for: Duration) -> u64 {
    let is_lost =
        |member: &Member| is_away(member) && member.since_seconds.is_none_or(|since| since >= away_for.as_secs_f64());
    members
        .iter()
        .filter(|member| member.state != MemberState::Departed && member.weight > 0 && !is_lost(member))
        .count() as u64
}

fn away(facts: &Facts) -> Vec<Observed> {
    let sentence = |member: &Member| match member.state {
        _ if member.given_up => problems::given_up(member),
        MemberState::Refused => format!("{} is refused; `logmesh status` shows the reason", called(member)),
        MemberState::Away
        | MemberState::Live
        | MemberState::Leaving
        | MemberState::Departed
        | MemberState::Other(_) => problems::away(member),
    };
    // A clean stop is usually a restart, and loses nothing.
    let patience = (facts.watch_after * 4 / 5).as_secs_f64();
    let may_restart = |member: &Member| member.clean && member.since_seconds.is_some_and(|since| since < patience);
    let missed = facts.members.iter().filter(|member| is_away(member) && !may_restart(member));
    missed.map(|member| about(member, sentence(member))).collect()
}

fn in_state(facts: &Facts, state: &HostState) -> Vec<Observed> {
    // A clean stop is usually a restart, and loses nothing.
    let may_restart =
        |host: &Host| host.has_stopped && host.contact_seconds_ago < Some(facts.watch_after.as_secs_f64());
    forwarders(facts, state.word(), |host| {
        problems::forwarder(host).filter(|_| host.state == *state && !may_restart(host))
    })
}

/// Finds the problems of collection on forwarders, or all their other problems.
fn troubled(facts: &Facts, of_collection: bool) -> Vec<Observed> {
    forwarders(facts, "troubled", |host| {
        let chosen = host.problems.iter().filter(|(kind, _)| (*kind == COLLECTION) == of_collection);
        let texts = Vec::from_iter(chosen.map(|(_, text)| text.as_str()));
        (!texts.is_empty()).then(|| format!("forwarder {}: {}", host.name, texts.join(". ")))
    })
}

/// Finds an alert for each of the first forwarders with a sentence, and one for all others.
fn forwarders(facts: &Facts, state: &str, sentence: impl Fn(&Host) -> Option<String>) -> Vec<Observed> {
    let mut hosts = facts.forwarders.iter().filter_map(|host| Some((host, sentence(host)?)));
    let named = hosts.by_ref().take(FORWARDERS_MAX).map(|(host, sentence)| {
        let labels = [("host".to_owned(), host.name.clone()), ("forwarder_id".to_owned(), host.id.clone())];
        observed(labels.into(), sentence)
    });
    let (mut found, others) = (Vec::from_iter(named), hosts.count());
    found.extend(
        (others > 0)
            .then(|| observed(Pairs::new(), format!("{others} more forwarders are {state}; see `logmesh hosts`"))),
    );
    found
}

/// Finds at most one alert, because one lost node makes copies miss on all others.
fn copies(facts: &Facts) -> Vec<Observed> {
    let (copies, holders) = (facts.copies, holders(&facts.members, facts.watch_after * 2));
    let too_few = || {
        (holders < copies && copies > 1).then(|| {
            format!("each record should have {copies} copies, but only {holders} of the nodes that hold copies are up")
        })
    };
    let stuck = || {
        let live = remaining(facts).filter(|member| member.state == MemberState::Live);
        let mut stuck =
            live.filter_map(|member| Some((member, facts.troubles.get(&member.node)?.text(Trouble::Copies)?)));
        let (member, text) = stuck.next()?;
        Some(format!("{}: {text} (nodes that report missing copies: {})", called(member), 1 + stuck.count()))
    };
    let sentence = problems::too_few_nodes(&facts.members, copies).or_else(too_few).or_else(stuck);
    sentence.map(|sentence| observed(Pairs::new(), sentence)).into_iter().collect()
}

fn unwritable(facts: &Facts) -> Vec<Observed> {
    let reported = |member: &Member| Some(facts.troubles.get(&member.node)?.text(Trouble::Disk)?.to_owned());
    remaining(facts)
        .filter_map(|member| Some(about(member, problems::disk(member).or_else(|| reported(member))?)))
        .collect()
}

fn own(facts: &Facts, trouble: Trouble) -> Vec<Observed> {
    let troubled =
        remaining(facts).filter_map(|member| Some((member, facts.troubles.get(&member.node)?.text(trouble)?)));
    troubled.map(|(member, text)| about(member, format!("{}: {text}", called(member)))).collect()
}

fn tokens(facts: &Facts) -> Vec<Observed> {
    let soon = facts.at.saturating_add(TOKEN_NOTICE);
    let expiring = facts.tokens.iter().filter(|token| token.expires < soon).take(TOKENS_MAX);
    let series = expiring.map(|Token { id, name, expires }| {
        let verb = if *expires > facts.at { "expires" } else { "expired" };
        let labels = [("token".to_owned(), name.clone()), ("token_id".to_owned(), id.clone())];
        let advice = format!("create another one with the same name, or run `logmesh token revoke {id}`");
        observed(labels.into(), format!("the token {name:?} {verb} at {}; {advice}", problems::to_the_second(*expires)))
    });
    series.collect()
}

/// Leaves out the part that has matched nothing, because it quotes the query.
fn unmatched(facts: &Facts) -> Vec<Observed> {
    let series = facts.unmatched.iter().take(UNMATCHED_MAX).map(|RuleName { tenant, group, rule }| {
        let labels = [("tenant", tenant), ("rule_group", group), ("rule", rule)];
        let labels = labels.map(|(name, value)| (name.to_owned(), value.clone()));
        let advice =
            "`logmesh alerts` names the part. Correct the rule, or silence this alert if the lines are yet to come";
        observed(labels.into(), format!("the rule {rule:?} of the tenant {tenant:?} has no lines to watch; {advice}"))
    });
    series.collect()
}

fn remaining(facts: &Facts) -> impl Iterator<Item = &Member> {
    facts.members.iter().filter(|member| member.state != MemberState::Departed)
}

fn about(member: &Member, sentence: String) -> Observed {
    let labels = [("node", member.name.as_str()), ("node_id", short(&member.node))].into_iter();
    let labels = labels.filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.to_owned(), value.to_owned()));
    observed(labels.collect(), sentence)
}

fn observed(labels: Pairs, sentence: String) -> Observed {
    Observed { labels, value: 1.0, annotations: [("summary".to_owned(), sentence)].into() }
}

/// How long before its expiry a token is reported.
const TOKEN_NOTICE: Duration = Duration::from_hours(7 * 24);
/// Maximum alerts about tokens. Those that expire later are left out.
const TOKENS_MAX: usize = 100;
/// Maximum alerts about rules that match nothing. The last ones by name are left out.
const UNMATCHED_MAX: usize = 100;
/// Maximum forwarders that get an alert of their own.
const FORWARDERS_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use logmesh_api::status::DiskState;

    use super::*;

    /// Returns the alerts about a healthy mesh of three nodes after a change of the third.
    fn alerts(change: fn(&mut Member, &mut Troubles)) -> String {
        let member = |name: &str| Member {
            node: format!("id-of-node-{name}"),
            name: name.to_owned(),
            state: MemberState::Live,
            weight: 1,
            disk: DiskState::Writable,
            since_seconds: Some(60.0),
            ..Member::default()
        };
        let (mut third, mut troubles) = (member("c"), Troubles::default());
        change(&mut third, &mut troubles);
        let facts = Facts {
            at: Timestamp::default(),
            watch_after: Duration::from_mins(5),
            copies: if third.weight == 0 { 2 } else { 3 },
            troubles: [(third.node.clone(), Troubles::decode(&troubles.encode().unwrap_or_default()))].into(),
            members: vec![member("a"), member("b"), third],
            tokens: Vec::new(),
            unmatched: BTreeSet::new(),
            forwarders: Vec::new(),
        };
        let found = CHECKS.iter().filter(|check| !(check.find)(&facts).is_empty());
        found.map(|check| check.name.trim_start_matches("Logmesh")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_a_member_that_the_mesh_misses_is_reported() {
        assert_eq!(alerts(|_, _| ()), "");
        assert_eq!(
            alerts(|c, _| c.state = MemberState::Away),
            "NodeAway",
            "a restart does not add up to missing copies"
        );
        assert_eq!(
            alerts(|c, _| (c.state, c.since_seconds) = (MemberState::Away, Some(600.0))),
            "NodeAway CopiesMissing"
        );
        assert_eq!(alerts(|c, _| (c.state, c.weight, c.clean) = (MemberState::Away, 0, true)), "");
        assert_eq!(alerts(|c, _| (c.state, c.clean) = (MemberState::Away, true)), "");
        assert_eq!(
            alerts(|c, _| (c.state, c.clean, c.since_seconds) = (MemberState::Away, true, Some(240.0))),
            "NodeAway"
        );
        assert_eq!(alerts(|c, _| (c.state, c.weight) = (MemberState::Departed, 0)), "");
        assert_eq!(alerts(|c, _| (c.state, c.weight, c.given_up) = (MemberState::Departed, 0, true)), "NodeAway");
    }

    #[test]
    fn the_troubles_of_a_node_last_while_it_is_away_and_end_when_it_departs() {
        fn fail(member: &mut Member, troubles: &mut Troubles, state: MemberState) {
            (member.state, member.weight) = (state, 0);
            troubles.set(Trouble::Job, ["the job tidy is down".to_owned()]);
        }
        assert_eq!(alerts(|c, troubles| fail(c, troubles, MemberState::Live)), "JobFailed");
        assert_eq!(alerts(|c, troubles| fail(c, troubles, MemberState::Away)), "NodeAway JobFailed");
        assert_eq!(alerts(|c, troubles| fail(c, troubles, MemberState::Departed)), "");
        assert_eq!(alerts(|_, troubles| troubles.set(Trouble::Copies, ["1 segment".to_owned()])), "CopiesMissing");
    }
}
