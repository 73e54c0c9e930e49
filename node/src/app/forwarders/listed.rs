//! Describes the forwarders to operators: in the list of hosts, the status, the metrics and the alerts.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_access::Grant;
use logmesh_api::hosts::{self, Host, HostState, REPEATS, RESTORED, Role};
use logmesh_api::problems::to_the_second;
use logmesh_api::wording::{human_count, human_duration};
use logmesh_intake::forwarders::key::{Identity, Key};
use logmesh_logql::parse_selector;
use logmesh_protocol::forwarding::{CLASH_MARK, Cause, Lack, Row, State, Watch, between};
use logmesh_runtime::clock::{Clock, rfc3339};

use super::{App, claims_of};

impl App {
    /// Returns the forwarders whose logs `grant` may read, in the order of their names.
    pub(crate) fn listed_forwarders(&self, grant: &Grant) -> Vec<Host> {
        let (keys, now) = (self.forwarders.keys(&self.policies), Clock::timestamp());
        let Ok(selector) = grant.streams().map(|it| parse_selector(it)).transpose() else { return Vec::new() };
        let is_selected = |identity: Identity| {
            let stamps = identity.stamps();
            let stamp = |name: &str| stamps.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str());
            selector.as_ref().and_then(|selector| selector.decide(stamp)) == Some(true)
        };
        let roster = self.forwarders.roster.lock();
        let rows = roster.rows().filter_map(|row| Some((row, keys.of_credential(&row.key, &row.id)?)));
        let mut rows = Vec::from_iter(rows.filter(|(row, key)| {
            let is_granted =
                key.terms.tenants.iter().any(|tenant| tenant == hosts::ALL_TENANTS || grant.covers(tenant));
            let identity = || Identity { claims: claims_of(row), key: (*key).clone() };
            is_granted && (selector.is_none() || is_selected(identity()))
        }));
        rows.sort_unstable_by_key(|(row, _)| (&row.host, &row.id));
        let mut hosts = Vec::new();
        for named in rows.chunk_by(|(one, _), (other, _)| one.host == other.host) {
            for (row, key) in named {
                let shares = |other: &Key| hosts::overlap(&other.terms.tenants, &key.terms.tenants);
                let is_doubled = named.iter().any(|(other, its_key)| other.id != row.id && shares(its_key));
                let shows_volume = key.terms.tenants.iter().all(|tenant| grant.covers(tenant));
                let mut host = describe(row, key, &keys.watch(key, now, self.patience()), shows_volume);
                host.problems.extend(is_doubled.then(|| ("name".to_owned(), clash(DOUBLED, row))));
                host.notes.extend(roster.exhausted(key, &row.id, now).filter(|_| shows_volume));
                host.notes.splice(..0, host.problems.values().cloned());
                hosts.push(host);
            }
        }
        hosts
    }

    /// Returns the forwarders of all tenants that `is_wanted`, also those that are forgotten or replaced.
    pub(crate) fn any_forwarders(&self, is_wanted: impl Fn(&Row) -> bool) -> Vec<Host> {
        let (keys, now, roster) =
            (self.forwarders.keys(&self.policies), Clock::timestamp(), self.forwarders.roster.lock());
        let rows = roster.table.all().filter(|row| is_wanted(row));
        let rows = rows.filter_map(|row| Some((row, keys.of_credential(&row.key, &row.id)?)));
        rows.map(|(row, key)| describe(row, key, &keys.watch(key, now, self.patience()), true)).collect()
    }

    /// Returns the forwarders of all tenants that are late or silent or have a problem, in the order of their names.
    pub(crate) fn troubled_forwarders(&self) -> Vec<Host> {
        let mut hosts = Vec::new();
        self.each_forwarder(|row, key, watch| {
            let is_troubled = row.lacks(watch).next().is_some() || !problems(row, watch).is_empty();
            hosts.extend(is_troubled.then(|| describe(row, key, watch, true)));
        });
        hosts.sort_unstable_by(|one, other| (&one.name, &one.id).cmp(&(&other.name, &other.id)));
        hosts
    }

    /// Sets the metrics about forwarders.
    pub(crate) fn count_forwarders(&self) {
        let (mut states, mut troubled, health) = (Vec::new(), 0, &self.metrics.health);
        self.each_forwarder(|row, _, watch| {
            states.push(state_of(row, watch));
            troubled += i64::from(!problems(row, watch).is_empty());
        });
        for word in HostState::WORDS {
            health.set_forwarders(word, states.iter().filter(|state| state.word() == *word).count() as i64);
        }
        health.troubled_forwarders.set(troubled);
    }

    /// Returns the summary for the status, or `None` if there is nothing that `grant` may see.
    pub(crate) fn forwarders_status(&self, grant: &Grant) -> Option<hosts::Forwarders> {
        let (hosts, mut status) = (self.listed_forwarders(grant), hosts::Forwarders::default());
        let restored = self.forwarders.keys(&self.policies).resend.filter(|order| !order.is_agreed);
        status.problems.extend(restored.map(|_| RESTORED.to_owned()));
        for host in &hosts {
            *status.states.entry(host.state.word().to_owned()).or_default() += 1;
            status.problems.extend(logmesh_api::problems::forwarder(host));
            let mut notes = host.notes.iter().map(|note| format!("forwarder {}: {note}", host.name));
            status.problems.extend(notes.by_ref().take(host.problems.len()));
            status.notes.extend(notes);
        }
        if grant.covers_all() && grant.streams().is_none() {
            let resend = self.forwarders.keys(&self.policies).resend;
            status.problems.extend(
                self.forwarders
                    .roster
                    .lock()
                    .table
                    .abandoned(resend)
                    .map(|(row, lack)| format!("forwarder {} is gone: {}", row.host, loss(row, lack))),
            );
        }
        for list in [&mut status.problems, &mut status.notes].into_iter().filter(|list| list.len() > SENTENCES_MAX) {
            let further = list.split_off(SENTENCES_MAX).len();
            list.push(format!("{further} more about forwarders; see `logmesh hosts`"));
        }
        (!hosts.is_empty() || !status.problems.is_empty()).then_some(status)
    }

    fn each_forwarder(&self, mut visit: impl FnMut(&Row, &Key, &Watch)) {
        let (keys, now) = (self.forwarders.keys(&self.policies), Clock::timestamp());
        for row in self.forwarders.roster.lock().rows() {
            keys.of_credential(&row.key, &row.id)
                .inspect(|key| visit(row, key, &keys.watch(key, now, self.patience())));
        }
    }
}

/// `shows_all` says whether the client may read all tenants of the forwarder.
fn describe(row: &Row, key: &Key, watch: &Watch, shows_all: bool) -> Host {
    let (state, [lines, bytes], age) = (state_of(row, watch), row.rates(watch.now), between(row.since, watch.now));
    let lag = between(row.included_until().unwrap_or(row.since), watch.now).as_secs_f64();
    let replaced = row.replaces.as_ref().filter(|_| age < TAKEOVER_SHOWN_FOR);
    let counted = |count: u64, what: &str| (count > 0 && shows_all).then(|| format!("{} {what}", human_count(count)));
    let notes = [
        replaced.map(|old| format!("it took over this name from the forwarder {old}, {} ago", human_duration(age))),
        row.problems.get(REPEATS).filter(|_| shows_all).cloned(),
        counted(row.refused_records, "of its records were refused, and its release has not kept them"),
        counted(row.lost_batches, "of its batches were lost before it could send them"),
    ];
    let mut problems = problems(row, watch);
    for (kind, text) in problems.iter_mut().filter(|(kind, _)| !shows_all && row.problems.contains_key(*kind)) {
        *text = format!("{kind}: the details need a token that can read all its tenants");
    }
    Host {
        name: row.host.clone(),
        id: row.id.clone(),
        role: Role::Forwarder,
        lag_seconds: Some(if state == HostState::Stopped { 0.0 } else { lag }),
        state,
        version: row.version.clone(),
        contact_seconds_ago: Some(between(row.heard(), watch.now).as_secs_f64()),
        included_until: row.included_until().map(rfc3339),
        lines_per_second: shows_all.then_some(lines),
        bytes_per_second: shows_all.then_some(bytes),
        unsent_bytes: shows_all.then_some(row.unsent_bytes),
        key: Some(key.terms.name.clone()),
        labels: key.terms.labels.clone(),
        notes: notes.into_iter().flatten().collect(),
        problems,
        has_stopped: row.has_stopped,
    }
}

fn state_of(row: &Row, watch: &Watch) -> HostState {
    match row.state(watch) {
        State::Live => HostState::Live,
        State::Late => HostState::Late,
        State::Silent => HostState::Silent,
        State::Stopped => HostState::Stopped,
    }
}

/// Returns the problems that a forwarder reports, and those that members find.
fn problems(row: &Row, watch: &Watch) -> BTreeMap<String, String> {
    let discard = || format!("`logmesh hosts discard {}`", row.id);
    let lacks = row.lacks(watch).filter_map(|lack| match lack.cause {
        Cause::Cloned => Some(("clone", format!("{CLONED} {}", discard()))),
        Cause::Restored => Some(("restore", format!("{NOT_RESENT} {}", discard()))),
        Cause::Lost => Some(("loss", loss(row, lack))),
        Cause::Silent(_) | Cause::Late => None,
    });
    let clock = row.clocks().and_then(|[own, member]| {
        let (error, side) = (between(member, own), "ahead of").max((between(own, member), "behind"));
        (error > CLOCK_ERROR_MAX)
            .then(|| ("clock", format!("its clock is {} {side} its member's", human_duration(error))))
    });
    let name = row.host.contains(CLASH_MARK).then(|| ("name", clash(CLASH, row)));
    let found = lacks.chain(clock).chain(name).map(|(kind, text)| (kind.to_owned(), text));
    row.problems.clone().into_iter().filter(|(kind, _)| kind != REPEATS).chain(found).collect()
}

fn loss(Row { id, .. }: &Row, lack: Lack) -> String {
    let end = to_the_second(lack.end);
    format!("it may have lost records from before {end}; answers warn of that until `logmesh hosts discard {id}`")
}

fn clash(sentence: &str, Row { id, .. }: &Row) -> String {
    format!(
        "{sentence}; find out which is genuine, and run `logmesh hosts revoke` for the other. This one has the id {id}"
    )
}

const CLASH: &str = "it has asked for the name of another host";
const DOUBLED: &str = "another forwarder sends under the same name";
const CLONED: &str = "it was cloned or rolled back, so several hosts may write as one. On each clone, delete forwarder.json \
    and enrol again. Then run";
const NOT_RESENT: &str = "it has not begun to send its records again. Start it, or run";
/// Maximum difference between the clocks of a forwarder and its member that is no problem.
const CLOCK_ERROR_MAX: Duration = Duration::from_secs(30);
/// Maximum problems of forwarders in the status, and maximum notes.
const SENTENCES_MAX: usize = 10;
/// How long the takeover of a name is shown.
const TAKEOVER_SHOWN_FOR: Duration = Duration::from_hours(7 * 24);
