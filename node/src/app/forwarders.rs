//! Describes the forwarders to themselves, to queries and to operators.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::Ordering;
use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use logmesh_access::Grant;
use logmesh_api::forwarding::{Contact, Terms};
use logmesh_api::hosts::{self, Host, HostState, Role};
use logmesh_api::wording::{human_count, human_duration};
use logmesh_intake::forwarders::key::{Claims, Identity, Key, Keys};
use logmesh_intake::forwarders::roster::Roster;
use logmesh_intake::forwarders::row::{CLASH_MARK, Row, between};
use logmesh_intake::forwarders::rules;
use logmesh_logql::parse_selector;
use logmesh_protocol::time::Timestamp;
use logmesh_query::{Horizon, LateForwarder, Lateness};
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_runtime::tls::lone_certificate;

use super::App;

impl App {
    /// Returns the longest silence or lag of a forwarder that counts as live.
    pub(crate) fn patience(&self) -> Duration {
        3 * self.config.forward.report_interval + EXCHANGE_TIME
    }

    /// Returns how forwarders reach this member, or `None` if it accepts none. Reads the file of its certificate.
    pub(crate) fn own_contact(&self) -> Option<Contact> {
        let (own, advertised) = (&self.config.own, &self.config.forward.advertise);
        let mut address = own.http;
        if address.ip().is_unspecified() {
            address.set_ip(own.advertise.unwrap_or(own.mesh).ip());
        }
        let is_reachable =
            own.tls.is_on() && address.ip().is_loopback() == own.advertise.unwrap_or(own.mesh).ip().is_loopback();
        let url = if advertised.is_empty() {
            is_reachable.then(|| format!("https://{address}"))
        } else {
            Some(advertised.clone())
        };
        let certificate = own.tls.cert.as_deref().and_then(lone_certificate).map(|der| BASE64URL_NOPAD.encode(&der));
        self.auth.is_some().then_some(Contact { url, certificate })
    }

    /// Returns some members that accept forwarders, this one first.
    pub(crate) fn contacts(&self) -> Vec<Contact> {
        let contacts = self.forwarders.contacts.lock();
        let others = contacts.iter().filter(|(node, _)| **node != self.node).map(|(_, contact)| contact);
        contacts.get(&self.node).into_iter().chain(others).take(CONTACTS_MAX).cloned().collect()
    }

    /// Returns the terms of a forwarder, unless they have the digest `known`.
    pub(crate) fn terms(&self, keys: &Keys, identity: &Identity, known: &str) -> Option<Terms> {
        let copies = if self.seen.borrow().names.is_empty() { 1 } else { self.settings.current().copies.min(2) };
        let (run, contacts) = (&self.forwarders.run, self.forwarders.contacts_version.load(Ordering::Relaxed));
        let digest = format!("{run} {contacts} {copies} {}", BASE64URL_NOPAD.encode(&keys.table.digest()));
        if digest == known || !self.forwarders.is_current.load(Ordering::Relaxed) {
            return None;
        }
        let masks = self.deleted.borrow().masks.clone();
        Some(Terms {
            digest,
            id: identity.claims.id.clone(),
            host: identity.claims.host.clone(),
            tenants: identity.key.terms.tenants.clone(),
            is_short_lived: identity.key.terms.forget_after_seconds.is_some(),
            report_every_millis: self.config.forward.report_interval.as_millis() as u64,
            copies,
            members: self.contacts(),
            rules: rules::for_host(&keys.table, identity, |text| masks.erased_texts.are_in(text)),
        })
    }

    /// Tells queries how far the logs of forwarders have arrived.
    pub(crate) fn publish_lateness(&self, keys: &Keys) {
        let (now, patience) = (Clock::timestamp(), self.patience());
        let (mut late, mut by_key) = (Vec::new(), HashMap::new());
        for row in self.forwarders.roster.lock().rows().filter(|row| !row.is_replaced) {
            let Some(key) = keys.of_credential(&row.key, &row.id) else { continue };
            let (state, until) = (row.state(now, patience), row.included_until());
            match state {
                HostState::Stopped | HostState::Other(_) => {}
                HostState::Live => {
                    let (_, least) = by_key.entry(&key.terms.id).or_insert((key, Timestamp::MAX));
                    *least = until.unwrap_or(Timestamp::MIN).min(*least);
                }
                HostState::Late | HostState::Silent => late.push(LateForwarder {
                    host: row.host.clone(),
                    tenants: key.terms.tenants.clone(),
                    stamps: Identity { claims: claims_of(row), key: key.clone() }.stamps(),
                    included_until: until,
                    silent_since: (state == HostState::Silent).then_some(row.contact),
                }),
            }
        }
        let mut live_until = BTreeMap::new();
        for (key, until) in by_key.into_values() {
            for tenant in &key.terms.tenants {
                let least = live_until.entry(tenant.clone()).or_insert(until);
                *least = until.min(*least);
            }
        }
        late.sort_unstable_by(|one, other| (one.included_until, &one.host).cmp(&(other.included_until, &other.host)));
        let lateness = Lateness { is_current: self.forwarders.is_current.load(Ordering::Relaxed), late, live_until };
        self.queries.set_horizon(if keys.by_id.is_empty() { Horizon::Members } else { Horizon::Forwarders(lateness) });
    }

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
            !row.is_replaced && is_granted && (selector.is_none() || is_selected(identity()))
        }));
        rows.sort_unstable_by_key(|(row, _)| (&row.host, &row.id));
        let mut hosts = Vec::new();
        for named in rows.chunk_by(|(one, _), (other, _)| one.host == other.host) {
            for (row, key) in named {
                let shares = |other: &Key| hosts::overlap(&other.terms.tenants, &key.terms.tenants);
                let is_doubled = named.iter().any(|(other, its_key)| other.id != row.id && shares(its_key));
                let shows_volume = key.terms.tenants.iter().all(|tenant| grant.covers(tenant));
                let notes = notes(&roster, (row, key), (is_doubled, shows_volume), now);
                hosts.push(Host { notes, ..self.describe((row, key), shows_volume, now) });
            }
        }
        hosts
    }

    /// Returns the forwarders of all tenants that are late or silent, in the order of their names.
    pub(crate) fn troubled_forwarders(&self) -> Vec<Host> {
        let (keys, now, roster) =
            (self.forwarders.keys(&self.policies), Clock::timestamp(), self.forwarders.roster.lock());
        let is_troubled = |row: &Row| matches!(row.state(now, self.patience()), HostState::Late | HostState::Silent);
        let rows = roster.rows().filter(|row| !row.is_replaced && is_troubled(row));
        let hosts =
            rows.filter_map(|row| Some(self.describe((row, keys.of_credential(&row.key, &row.id)?), true, now)));
        let mut hosts = Vec::from_iter(hosts);
        hosts.sort_unstable_by(|one, other| (&one.name, &one.id).cmp(&(&other.name, &other.id)));
        hosts
    }

    /// Returns the number of forwarders in each state.
    pub(crate) fn count_forwarders(&self) -> Vec<(&'static str, u64)> {
        let (now, roster) = (Clock::timestamp(), self.forwarders.roster.lock());
        let states =
            Vec::from_iter(roster.rows().filter(|row| !row.is_replaced).map(|row| row.state(now, self.patience())));
        let count = |word: &str| states.iter().filter(|state| state.word() == word).count() as u64;
        HostState::WORDS.iter().map(|word| (*word, count(word))).collect()
    }

    /// Returns the summary for the status, or `None` if `grant` may see no forwarder.
    pub(crate) fn forwarders_status(&self, grant: &Grant) -> Option<hosts::Forwarders> {
        let (hosts, mut status) = (self.listed_forwarders(grant), hosts::Forwarders::default());
        for host in &hosts {
            *status.states.entry(host.state.word().to_owned()).or_default() += 1;
            status.problems.extend(logmesh_api::problems::forwarder(host));
            for note in &host.notes {
                let is_problem = [CLASH, DOUBLED].iter().any(|start| note.starts_with(start));
                let list = if is_problem { &mut status.problems } else { &mut status.notes };
                list.push(format!("forwarder {}: {note}", host.name));
            }
        }
        for list in [&mut status.problems, &mut status.notes].into_iter().filter(|list| list.len() > SENTENCES_MAX) {
            let further = list.split_off(SENTENCES_MAX).len();
            list.push(format!("{further} more about forwarders; see `logmesh hosts`"));
        }
        (!hosts.is_empty()).then_some(status)
    }

    fn describe(&self, (row, key): (&Row, &Key), shows_volume: bool, now: Timestamp) -> Host {
        let (state, [lines, bytes]) = (row.state(now, self.patience()), row.rates(now));
        let lag = between(row.included_until().unwrap_or(row.since), now).as_secs_f64();
        Host {
            name: row.host.clone(),
            id: row.id.clone(),
            role: Role::Forwarder,
            lag_seconds: Some(if state == HostState::Stopped { 0.0 } else { lag }),
            state,
            version: row.version.clone(),
            contact_seconds_ago: Some(between(row.contact, now).as_secs_f64()),
            included_until: row.included_until().map(rfc3339),
            lines_per_second: shows_volume.then_some(lines),
            bytes_per_second: shows_volume.then_some(bytes),
            unsent_bytes: shows_volume.then_some(row.unsent_bytes),
            key: Some(key.terms.name.clone()),
            labels: key.terms.labels.clone(),
            notes: Vec::new(),
        }
    }
}

fn claims_of(row: &Row) -> Claims {
    Claims { id: row.id.clone(), key: row.key.clone(), host: row.host.clone(), issued: row.since }
}

fn notes(
    roster: &Roster,
    (row, key): (&Row, &Key),
    (is_doubled, shows_volume): (bool, bool),
    now: Timestamp,
) -> Vec<String> {
    let (id, age) = (&row.id, between(row.since, now));
    let advice =
        || format!("find out which is genuine, and run `logmesh hosts revoke` for the other. This one has the id {id}");
    let replaced = row.replaces.as_ref().filter(|_| age < TAKEOVER_SHOWN_FOR);
    let counted =
        |count: u64, what: &str| (count > 0 && shows_volume).then(|| format!("{} {what}", human_count(count)));
    let notes = [
        row.host.contains(CLASH_MARK).then(|| format!("{CLASH}; {}", advice())),
        is_doubled.then(|| format!("{DOUBLED}; {}", advice())),
        replaced.map(|old| format!("it took over this name from the forwarder {old}, {} ago", human_duration(age))),
        roster.exhausted(key, id, now).filter(|_| shows_volume),
        counted(row.refused_records, "of its records were refused; `logmesh status` on that host says why"),
        counted(row.lost_batches, "of its batches were lost before it could send them"),
    ];
    notes.into_iter().flatten().collect()
}

const CLASH: &str = "it has asked for the name of another host";
const DOUBLED: &str = "another forwarder sends under the same name";
/// The time that a report may need to reach all members, including the collection of the latest lines.
const EXCHANGE_TIME: Duration = Duration::from_secs(5);
/// Maximum members that a forwarder learns of.
const CONTACTS_MAX: usize = 16;
/// Maximum problems of forwarders in the status, and maximum notes.
const SENTENCES_MAX: usize = 10;
/// How long the takeover of a name is shown.
const TAKEOVER_SHOWN_FOR: Duration = Duration::from_hours(7 * 24);
