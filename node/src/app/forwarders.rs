//! Describes the forwarders to themselves and to queries.

mod listed;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use logmesh_api::forwarding::{Contact, Terms};
use logmesh_http::tls::lone_certificate;
use logmesh_intake::forwarders::key::{Claims, Identity, Keys};
use logmesh_intake::forwarders::{classes, rules};
use logmesh_protocol::forwarding::Row;
use logmesh_protocol::time::Timestamp;
use logmesh_query::{Horizon, LateForwarder, Lateness};
use logmesh_runtime::clock::Clock;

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
        self.auth.requires_tokens().then_some(Contact { url, certificate })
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
        let retention = self.settings.current().retention.as_secs();
        let digest = format!("{run} {contacts} {copies} {retention} {}", BASE64URL_NOPAD.encode(&keys.table.digest()));
        if digest == known || !self.forwarders.is_current.load(Ordering::Relaxed) {
            return None;
        }
        let masks = self.deleted.borrow().masks.clone();
        let (defined, default) = (self.policies.retention(), Duration::from_secs(retention));
        Some(Terms {
            digest,
            id: identity.claims.id.clone(),
            host: identity.claims.host.clone(),
            tenants: identity.key.terms.tenants.clone(),
            is_short_lived: identity.key.terms.forget_after_seconds.is_some(),
            report_every_millis: self.config.forward.report_interval.as_millis() as u64,
            copies,
            retention_seconds: classes::longest(&defined, default).as_secs(),
            classes: classes::for_host(&defined, default, identity, |text| masks.erased_texts.are_in(text)),
            members: self.contacts(),
            rules: rules::for_host(&keys.table, identity, |text| masks.erased_texts.are_in(text)),
        })
    }

    /// Tells queries how far the logs of forwarders have arrived.
    pub(crate) fn publish_lateness(&self, keys: &Keys) {
        let (now, patience) = (Clock::timestamp(), self.patience());
        let (mut late, mut by_key) = (Vec::new(), BTreeMap::new());
        let roster = self.forwarders.roster.lock();
        let gone = roster.table.abandoned(keys.resend).map(|(row, loss)| (row, Some(loss)));
        for (row, loss) in roster.rows().map(|row| (row, None)).chain(gone) {
            let Some(key) = keys.of_credential(&row.key, &row.id) else { continue };
            let watch = keys.watch(key, now, patience);
            if let Some(until) = row.awaited_from(&watch).filter(|_| loss.is_none()) {
                let (_, least) = by_key.entry(&key.terms.id).or_insert((key, Timestamp::MAX));
                *least = until.min(*least);
            }
            let lacks = loss.map_or_else(|| row.lacks(&watch).collect(), |loss| vec![loss]);
            if let Some(included_until) = lacks.iter().map(|lack| lack.included_until).min() {
                let stamps = Identity { claims: claims_of(row), key: key.clone() }.stamps();
                let (host, tenants) = (row.host.clone(), key.terms.tenants.clone());
                late.push(LateForwarder { host, tenants, stamps, included_until, lacks });
            }
        }
        drop(roster);
        let mut live_until = BTreeMap::new();
        for (key, until) in by_key.into_values() {
            for tenant in &key.terms.tenants {
                let least = live_until.entry(tenant.clone()).or_insert(until);
                *least = until.min(*least);
            }
        }
        late.sort_unstable_by(|one, other| (one.included_until, &one.host).cmp(&(other.included_until, &other.host)));
        let restored = keys.resend.filter(|order| !order.is_agreed).map(|order| order.until());
        let is_current =
            self.forwarders.is_current.load(Ordering::Relaxed) && !self.forwarders.confirmations.lock().is_judging();
        let lateness = Lateness { is_current, late, restored, live_until };
        self.queries.set_horizon(if keys.by_id.is_empty() { Horizon::Members } else { Horizon::Forwarders(lateness) });
    }
}

fn claims_of(row: &Row) -> Claims {
    Claims { id: row.id.clone(), key: row.key.clone(), host: row.host.clone(), issued: row.since }
}

/// The time that a report may need to reach all members, including the collection of the latest lines.
const EXCHANGE_TIME: Duration = Duration::from_secs(5);
/// Maximum members that a forwarder learns of.
const CONTACTS_MAX: usize = 16;
