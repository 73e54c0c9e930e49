//! The protocol between forwarders and members. The key or the credential is a bearer token.
//!
//! The body of [`BATCHES_PATH`] consists of parts, each preceded by its length (u32, little endian). The first part is a
//! [`Report`] in JSON, and the others are batches as the store compresses them. The body of [`REPORT_PATH`] has only the first part.

use std::collections::BTreeMap;

pub use logmesh_protocol::forwarding::Report;
use logmesh_protocol::forwarding::{Details, Reply};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The request of [`ENROL_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Enrolment {
    /// The name that the host wants.
    pub host: String,
    /// A secret random text. A repeated request with the same one gets the same identity.
    pub nonce: String,
}

/// The answer of a member on all three routes. Has no `Debug`, because it can contain a credential.
#[derive(Clone, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "ForwarderAnswer")]
pub struct Answer {
    /// Identifies this start of the member. Never empty.
    pub run: String,
    /// Set if only this member has the batches so far. They are confirmed when `settled` reaches this number.
    pub receipt: Option<u64>,
    /// The latest receipt whose batches have their second copy.
    pub settled: u64,
    /// The indexes of the batches that are not stored, and must be sent again.
    pub later: Vec<usize>,
    /// How long to wait before that.
    pub retry_after_seconds: u64,
    /// Number of records that the member refuses.
    pub refused: u64,
    /// Number of records that the member has given up, because they are older than their retention.
    pub expired: u64,
    /// The reason for `later` or `refused`.
    pub reason: Option<String>,
    /// The tenants with refused records, each with a reason that quotes no record.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub causes: BTreeMap<String, String>,
    /// The refused records, the fates of receipts, and the orders of operators.
    #[schemars(with = "Option<Value>")]
    pub details: Option<Details>,
    /// A new credential.
    pub credential: Option<String>,
    /// Set if the forwarder does not know the present terms.
    pub terms: Option<Terms>,
    /// Set if a deposit has asked for the positions of a predecessor, and there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inherited: Option<crate::deposits::Positions>,
}

/// The part of a mesh's state that a forwarder may know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Terms {
    /// Changes whenever another field may have changed.
    pub digest: String,
    /// The id of the credential.
    pub id: String,
    /// The name under which the mesh knows the host.
    pub host: String,
    /// The tenants to which it may push. Records of the tenant `default` go to the first one, unless `default` is listed.
    pub tenants: Vec<String>,
    /// Whether the mesh forgets the host when it falls silent.
    pub is_short_lived: bool,
    /// The maximum time between two reports.
    pub report_every_millis: u64,
    /// Number of members that have a confirmed batch: one or two.
    pub copies: u8,
    /// The longest time for which the mesh keeps records.
    pub retention_seconds: u64,
    /// The retention classes of its tenants. Members of release 0.3.0 send none.
    pub classes: Option<Classes>,
    /// Some members that accept forwarders, beginning with the one that answers.
    pub members: Vec<Contact>,
    /// The rules that drop and redact records, by name.
    pub rules: BTreeMap<String, Value>,
}

/// The retention classes of a mesh, as far as they concern one forwarder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "ForwarderClasses")]
pub struct Classes {
    /// The value of `mesh.retention`.
    pub default_seconds: u64,
    /// The classes and their assignments, in the form of policies.
    pub policies: BTreeMap<String, String>,
}

/// How forwarders reach a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Contact {
    /// The address of its HTTP API.
    pub url: Option<String>,
    /// Its certificate in DER and Base64 for URLs, if no chain belongs to it.
    pub certificate: Option<String>,
}

impl Terms {
    /// Returns the last word of the digest, which identifies the policies and is equal on all members.
    pub fn policies(&self) -> &str {
        self.digest.rsplit(' ').next().unwrap_or_default()
    }
}

impl Answer {
    /// Takes out the part that concerns batches. `None` if it does not say which records it refuses.
    pub fn take_reply(&mut self) -> Option<Reply> {
        let Self { receipt, settled, .. } = *self;
        let later = self.later.iter().filter(|at| **at < BATCHES_MAX).map(|at| *at as u32).collect();
        Some(Reply { run: self.run.clone(), receipt, settled, later, details: self.details.take()? })
    }
}

/// Returns the body of a request.
pub fn encode<'a>(report: &Report, batches: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut body = Vec::new();
    let mut put = |part: &[u8]| {
        body.extend_from_slice(&u32::try_from(part.len()).expect("a batch has a few megabytes").to_le_bytes());
        body.extend_from_slice(part);
    };
    put(&serde_json::to_vec(report).expect("plain fields can be written as JSON"));
    batches.into_iter().for_each(put);
    body
}

/// Returns the report and the batches of a body, or why it is malformed.
pub fn decode(mut body: &[u8]) -> Result<(Report, Vec<&[u8]>), String> {
    let mut parts = Vec::new();
    while !body.is_empty() {
        let split = body
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_le_bytes(*length) as usize));
        let (part, rest) = split.ok_or("a part of the body is shorter than its length")?;
        if parts.len() > BATCHES_MAX {
            return Err(format!("the body has more than {BATCHES_MAX} batches"));
        }
        parts.push(part);
        body = rest;
    }
    let report = parts.first().filter(|report| report.len() <= REPORT_BYTES_MAX);
    let report = report.and_then(|report| serde_json::from_slice(report).ok());
    Ok((report.ok_or("the body does not begin with a report")?, parts.split_off(1)))
}

/// The route that exchanges an enrolment key for a credential.
pub const ENROL_PATH: &str = "/logmesh/v1/forward/enrol";
/// The route for a report alone. The limits of the forwarder do not apply to it.
pub const REPORT_PATH: &str = "/logmesh/v1/forward/report";
/// The route for a report with batches.
pub const BATCHES_PATH: &str = "/logmesh/v1/forward/batches";
/// The beginning of every enrolment key. Certificates of members can follow the key, each after a dot.
pub const KEY_PREFIX: &str = "lmk_";
/// Maximum batches of a request.
pub const BATCHES_MAX: usize = 4_096;
/// Maximum size of a report or an enrolment.
pub const REPORT_BYTES_MAX: usize = 4 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_read_whole_or_refused() {
        let body = encode(&Report { unsent_bytes: 7, ..Report::default() }, [&b"one"[..], b"", b"three"]);
        let (report, batches) = decode(&body).unwrap();
        assert_eq!((report.unsent_bytes, batches), (7, vec![&b"one"[..], b"", b"three"]));
        let whole = (0..body.len()).filter(|length| decode(&body[..*length]).is_ok());
        assert_eq!(whole.count(), 3, "only the ends of parts");
        let many = |count| decode(&encode(&Report::default(), vec![&b""[..]; count])).is_ok();
        assert!(many(BATCHES_MAX) && !many(BATCHES_MAX + 1));
    }
}
