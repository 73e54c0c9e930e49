//! Enrolment keys, and the credentials that they sign. Only keys and revocations are policies, so a credential costs the
//! mesh no shared row.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use logmesh_api::forwarding::KEY_PREFIX;
use logmesh_api::hosts::{ID_LABEL, KeyTerms, includes};
use logmesh_protocol::forwarding::{Resend, Row, Watch};
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::policies::PolicyTable;
use logmesh_settings::config::check_tenant;
use serde::{Deserialize, Serialize};

/// An enrolment key as a policy stores it. Unknown fields are refused, because a later release may use them to restrict it.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Key {
    pub terms: KeyTerms,
    pub expires: Timestamp,
    /// The id of the only credential of a key that works once. If two members accept the key at once, one of them wins.
    pub used_by: Option<String>,
    /// The hash of the key, which has 160 secret random bits.
    hash: String,
    /// The secret that signs credentials. Hosts never learn it.
    signing: String,
}

/// The content of a credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Claims {
    /// The id, which a renewal keeps.
    pub id: String,
    /// The id of the key.
    pub key: String,
    pub host: String,
    pub issued: Timestamp,
}

/// A forwarder with a valid credential.
#[derive(Clone)]
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Identity {
    pub claims: Claims,
    pub key: Arc<Key>,
}

/// The keys of one table of policies.
#[derive(Default)]
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Keys {
    pub table: Arc<PolicyTable>,
    pub by_id: BTreeMap<String, Arc<Key>>,
    /// The latest loss of records that forwarders can make up for.
    pub resend: Option<Resend>,
    revoked: HashSet<String>,
}

impl Key {
    pub(super) fn is_short_lived(&self) -> bool {
        // The pods of a host go on writing when that of its forwarder stops, and the successor can fail.
        self.terms.forget_after_seconds.is_some() && self.terms.id != CLUSTER_KEY
    }

    /// Returns a new key with a new id, and its text.
    pub fn generate(terms: KeyTerms, expires: Timestamp) -> (Self, String) {
        let (id, secret, signing): ([u8; 8], [u8; 20], [u8; 32]) = rand::random();
        let id = HEXLOWER.encode(&id);
        let text = format!("{KEY_PREFIX}{id}_{}", HEXLOWER.encode(&secret));
        let name = if terms.name.is_empty() { id.clone() } else { terms.name.clone() };
        let (hash, signing) = (blake3::hash(text.as_bytes()).to_string(), HEXLOWER.encode(&signing));
        (Self { terms: KeyTerms { id, name, ..terms }, expires, used_by: None, hash, signing }, text)
    }

    /// Returns a key that has no text, and that signs with a derivative of `secret`.
    pub(crate) fn derive(terms: KeyTerms, secret: &str) -> Self {
        let signing = HEXLOWER.encode(&blake3::derive_key("logmesh 2026-12 key of a cluster v1", secret.as_bytes()));
        Self { terms, expires: Timestamp::MAX, used_by: None, hash: String::new(), signing }
    }

    /// Returns the key and the value of the policy.
    pub fn to_policy(&self) -> (String, String) {
        (
            format!("{KEY_ROWS}{}", self.terms.id),
            serde_json::to_string(self).expect("plain fields can be written as JSON"),
        )
    }

    /// Returns this key, used up by the credential `id`.
    pub fn used_by(&self, id: &str) -> Self {
        Self { used_by: Some(id.to_owned()), ..self.clone() }
    }

    /// Returns the id of the credential that a host with this nonce gets. No host can choose it.
    pub fn id_for(&self, nonce: &str) -> String {
        self.sign("id", nonce).to_hex()[..16].to_owned()
    }

    /// Returns a credential.
    pub fn issue(&self, claims: &Claims) -> String {
        let claims = BASE64URL_NOPAD.encode(&serde_json::to_vec(claims).expect("plain fields can be written as JSON"));
        format!("{CREDENTIAL_PREFIX}{claims}.{}", self.sign("credential", &claims))
    }

    /// Returns the tenant that gets the records which a forwarder has stored for `tenant`, or `None` if it may not push to it.
    pub fn tenant_for<'a>(&'a self, tenant: &'a str) -> Option<&'a str> {
        let (tenants, is_valid) = (&self.terms.tenants, check_tenant(tenant).is_ok());
        let first = || tenants.first().filter(|_| tenant == "default").map(String::as_str);
        (is_valid && includes(tenants, tenant)).then_some(tenant).or_else(first)
    }

    fn sign(&self, purpose: &str, text: &str) -> blake3::Hash {
        let secret = blake3::derive_key("logmesh 2026-12 credentials of forwarders v1", self.signing.as_bytes());
        blake3::keyed_hash(&secret, format!("{purpose} {text}").as_bytes())
    }
}

impl Keys {
    /// Reads the keys. Leaves out those that a later release has written.
    pub(crate) fn read(table: Arc<PolicyTable>) -> Self {
        let keys = table.with_prefix(KEY_ROWS).filter_map(|(_, row)| serde_json::from_str::<Key>(row).ok());
        Self {
            by_id: keys.map(|key| (key.terms.id.clone(), Arc::new(key))).collect(),
            resend: table.get(RESEND_ROW).and_then(|text| serde_json::from_str(text).ok()),
            revoked: table.with_prefix(REVOKED_ROWS).map(|(name, _)| name[REVOKED_ROWS.len()..].to_owned()).collect(),
            table,
        }
    }

    /// Returns the facts that decide whether the hosts of a key are missed.
    pub fn watch(&self, key: &Key, now: Timestamp, patience: Duration) -> Watch {
        Watch { now, patience, is_short_lived: key.is_short_lived(), resend: self.resend }
    }

    /// Returns the silence after which a forwarder is forgotten, or `None` if it is revoked.
    pub fn term(&self, row: &Row) -> Option<Duration> {
        match self.of_credential(&row.key, &row.id) {
            Some(key) => Some(key.terms.forget_after_seconds.map_or(LIFETIME, Duration::from_secs)),
            // This member may not have heard of the key yet.
            None => (!self.by_id.contains_key(&row.key) && self.table.row(&format!("{KEY_ROWS}{}", row.key)).is_none())
                .then_some(LIFETIME),
        }
    }

    /// Returns the key with this text. `blake3::Hash` compares in constant time.
    pub fn find(&self, text: &str) -> Option<&Arc<Key>> {
        let key = self.by_id.get(text.strip_prefix(KEY_PREFIX)?.split_once('_')?.0)?;
        (blake3::Hash::from_hex(&key.hash).ok()? == blake3::hash(text.as_bytes())).then_some(key)
    }

    /// Returns why no new host can enrol with a key.
    pub fn closed(&self, key: &Key, now: Timestamp) -> Option<&'static str> {
        let is_revoked = self.table.get(&format!("{CLOSED_ROWS}{}", key.terms.id)).is_some();
        let reasons = [(is_revoked, "revoked"), (key.used_by.is_some(), "used"), (key.expires <= now, "expired")];
        reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
    }

    /// Returns the key of a credential, unless one of the two is revoked.
    pub fn of_credential(&self, key: &str, id: &str) -> Option<&Arc<Key>> {
        let key = self.by_id.get(key).filter(|key| key.used_by.as_ref().is_none_or(|only| only == id));
        key.filter(|_| !self.revoked.contains(id))
    }

    /// Checks a credential.
    pub fn verify(&self, credential: &str, now: Timestamp) -> Option<Identity> {
        let (encoded, signature) = credential.strip_prefix(CREDENTIAL_PREFIX)?.split_once('.')?;
        let claims: Claims = serde_json::from_slice(&BASE64URL_NOPAD.decode(encoded.as_bytes()).ok()?).ok()?;
        let key = self.of_credential(&claims.key, &claims.id)?.clone();
        let is_signed = blake3::Hash::from_hex(signature).ok()? == key.sign("credential", encoded);
        (is_signed && now < claims.issued.saturating_add(LIFETIME)).then_some(Identity { claims, key })
    }
}

impl Identity {
    /// Returns a new credential if this one is old enough.
    pub fn renewed(&self, now: Timestamp) -> Option<String> {
        let is_due = self.claims.issued.saturating_add(RENEW_AFTER) <= now;
        is_due.then(|| self.key.issue(&Claims { issued: now, ..self.claims.clone() }))
    }

    /// Returns the labels that every stream of the forwarder gets, its name first. An empty value removes the label.
    pub fn stamps(&self) -> Vec<(String, String)> {
        let (Claims { id, host, .. }, terms) = (&self.claims, &self.key.terms);
        let [host_label, relay_label, id_label] = OWN_LABELS;
        let own = match terms.relays {
            true => vec![(relay_label, host.as_str()), (id_label, id)],
            false => vec![(host_label, host.as_str()), (relay_label, ""), (id_label, id)],
        };
        own.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).chain(terms.labels.clone()).collect()
    }
}

/// The prefix of the keys. Removing a row revokes the key with all its hosts.
pub(crate) const KEY_ROWS: &str = logmesh_runtime::policies::kinds::Kind::EnrolmentKey.prefix();
/// The prefix of the keys that are revoked without their hosts.
pub const CLOSED_ROWS: &str = "forwarder/closed/";
/// The prefix of revoked credentials.
pub const REVOKED_ROWS: &str = "forwarder/revoked/";
/// The key of [`Keys::resend`].
pub const RESEND_ROW: &str = "forwarder/resend";
/// The id and the name of the key of the forwarders that enrol with the tokens of their pods.
pub const CLUSTER_KEY: &str = "kubernetes";
/// The labels that members stamp from the credential itself.
pub(crate) const OWN_LABELS: [&str; 3] = ["host", "relayed_by", ID_LABEL];
/// How long a credential is valid, and so for how long a forwarder can be offline.
pub const LIFETIME: Duration = Duration::from_hours(90 * 24);
const RENEW_AFTER: Duration = Duration::from_hours(24);
const CREDENTIAL_PREFIX: &str = "lmf_";

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(key: &Key, others: &[String]) -> Keys {
        let (name, row) = key.to_policy();
        let rows = others.iter().map(|name| (name.clone(), "1")).chain([(name, row.as_str())]);
        Keys::read(Arc::new(rows.collect()))
    }

    #[test]
    fn only_the_exact_key_and_credential_are_accepted() {
        let ((key, text), now) = (Key::generate(KeyTerms::default(), Timestamp::MAX), Timestamp::default());
        let claims = Claims { id: key.id_for("n"), key: key.terms.id.clone(), host: "web".to_owned(), issued: now };
        let (keys, credential) = (keys(&key, &[]), key.issue(&claims));
        assert!(keys.find(&text).is_some() && keys.find(&credential).is_none() && keys.verify(&text, now).is_none());
        assert_eq!(keys.verify(&credential, now).unwrap().claims, claims);
        let changed = |text: &str, at: usize| {
            format!("{}{}{}", &text[..at], if &text[at..=at] == "0" { 1 } else { 0 }, &text[at + 1..])
        };
        assert!((0..text.len()).all(|at| keys.find(&changed(&text, at)).is_none()));
        assert!((0..credential.len()).all(|at| keys.verify(&changed(&credential, at), now).is_none()));
    }

    #[test]
    fn a_renewed_credential_outlives_the_old_one_but_not_a_revocation() {
        let ((key, _), issued) = (Key::generate(KeyTerms::default(), Timestamp::MAX), Timestamp::default());
        let claims = Claims { id: "1".to_owned(), key: key.terms.id.clone(), host: "web".to_owned(), issued };
        let (old, valid, end) = (key.issue(&claims), keys(&key, &[]), issued.saturating_add(LIFETIME));
        let identity = valid.verify(&old, issued).unwrap();
        assert!(identity.renewed(issued).is_none());
        let new = identity.renewed(issued.saturating_add(RENEW_AFTER)).unwrap();
        assert!(valid.verify(&old, end).is_none() && valid.verify(&new, end).is_some());
        assert!(keys(&key, &[format!("{REVOKED_ROWS}1")]).verify(&new, end).is_none());
        assert!(keys(&key, &[format!("{CLOSED_ROWS}{}", key.terms.id)]).verify(&new, end).is_some());
        assert!(keys(&Key { used_by: Some("2".to_owned()), ..key }, &[]).verify(&new, end).is_none());
    }
}
