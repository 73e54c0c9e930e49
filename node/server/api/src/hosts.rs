//! The hosts of a mesh, members and forwarders, and the keys with which forwarders enrol.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::open_enum::open_enum;

/// A member or a forwarder. `GET` on [`PATH`] answers with a list of these.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Host {
    /// The name. Members stamp that of a forwarder on its records as the label `host`.
    pub name: String,
    /// The id of the node, or of the forwarder's credential.
    pub id: String,
    /// Whether the host is a member or a forwarder.
    pub role: Role,
    /// Whether its logs arrive.
    pub state: HostState,
    /// Its release.
    pub version: String,
    /// The time since the last contact, if it is known.
    pub contact_seconds_ago: Option<f64>,
    /// The time up to which the logs of a forwarder have arrived, in RFC 3339.
    pub included_until: Option<String>,
    /// By how much they are behind. It includes the time since the last report.
    pub lag_seconds: Option<f64>,
    /// The recent rate of records. `None` if it is unknown, or if the client may not read all of them.
    pub lines_per_second: Option<f64>,
    /// The recent rate of bytes, under the same conditions.
    pub bytes_per_second: Option<f64>,
    /// The size of the records that a forwarder has not sent, under the same conditions.
    pub unsent_bytes: Option<u64>,
    /// The name of the forwarder's enrolment key.
    pub key: Option<String>,
    /// The labels of this key.
    pub labels: BTreeMap<String, String>,
    /// The sentences of `problems`, and further ones about names, limits and earlier losses.
    pub notes: Vec<String>,
    /// A text for each kind of problem that a forwarder has, such as `collection`, `clock` or `refused`.
    pub problems: BTreeMap<String, String>,
    /// Whether the last report of a forwarder was that of a clean stop.
    pub has_stopped: bool,
}

open_enum! {
    /// The role of a host.
    Role {
        /// The host has the mesh secret, and stores the logs of others.
        Member = "member",
        /// The host only sends its own logs to members.
        Forwarder = "forwarder",
    }
}

open_enum! {
    /// Whether the logs of a host arrive.
    HostState {
        /// They arrive without delay.
        Live = "live",
        /// The forwarder reports, but some of its logs have not arrived.
        Late = "late",
        /// The host has fallen silent, or a forwarder stays away after a clean stop.
        Silent = "silent",
        /// The host has stopped, and had sent everything.
        Stopped = "stopped",
    }
}

/// The forwarders in the status of a member, as far as the client may read their logs.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Forwarders {
    /// Their number in each state.
    pub states: BTreeMap<String, u64>,
    /// Sentences about those that need attention.
    pub problems: Vec<String>,
    /// Sentences about recent takeovers of names.
    pub notes: Vec<String>,
}

/// The delivery in the status of a forwarder.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Forwarding {
    /// The name under which the mesh knows this host. Empty until it has enrolled.
    pub host: String,
    /// The address of the member that has answered last.
    pub member: Option<String>,
    /// The batches that no member has.
    pub unsent_batches: u64,
    /// The batches that are not confirmed: the unsent ones, and those that only one member has.
    pub unconfirmed_batches: u64,
    /// Their approximate size on disk.
    pub unconfirmed_bytes: u64,
    /// Whether these numbers may lack the latest batches, because the node was too busy to count them.
    pub is_outdated: bool,
    /// The size of the requests that members have answered since the start.
    pub sent_bytes: u64,
    /// The records that members have refused since the start.
    pub refused_records: u64,
    /// The unsent batches that wait because members refuse some of their records.
    pub refused_batches: u64,
    /// The batches that were ever lost before members had them.
    pub lost_batches: u64,
    /// One sentence for each problem.
    pub problems: Vec<String>,
}

/// The permissions of an enrolment key and of the hosts that use it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct KeyTerms {
    /// The id, which is not secret.
    pub id: String,
    /// The name that an operator gave it.
    pub name: String,
    /// The tenants to which its hosts may push.
    pub tenants: Vec<String>,
    /// The labels that members stamp on their records.
    pub labels: BTreeMap<String, String>,
    /// The time after which no host can enrol with it, in RFC 3339.
    pub expires: String,
    /// Maximum hosts. With 1, the key works only once.
    pub hosts_max: u64,
    /// Whether records keep their own label `host`.
    pub relays: bool,
    /// Whether a new host can take over the name of a silent or stopped one.
    pub takes_over: bool,
    /// The time after which a silent or stopped host is forgotten.
    pub forget_after_seconds: Option<u64>,
    /// Maximum bytes per second of each host, before compression.
    pub host_rate_bytes: u64,
    /// Maximum bytes of each host in a day of UTC.
    pub host_daily_bytes: u64,
    /// Maximum bytes of all its hosts in such a day.
    pub daily_bytes: u64,
}

/// Tells whether the tenants of a key include `tenant`.
pub fn includes(tenants: &[String], tenant: &str) -> bool {
    // The colon marks the reserved tenants.
    tenants.iter().any(|own| own == tenant || (own == ALL_TENANTS && !tenant.contains(':')))
}

/// Tells whether two keys have a tenant in common.
pub fn overlap(one: &[String], other: &[String]) -> bool {
    one.iter().any(|tenant| includes(other, tenant)) || other.iter().any(|tenant| includes(one, tenant))
}

/// Stands for all tenants in a list of them.
pub const ALL_TENANTS: &str = "*";

/// An enrolment key. `GET` on [`KEYS_PATH`] answers with a list of these, and `POST` with one.
#[derive(Clone, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct ListedKey {
    /// Its permissions.
    #[serde(flatten)]
    pub terms: KeyTerms,
    /// Why no further host can enrol with it: `expired`, `revoked` or `used`.
    pub closed: Option<String>,
    /// Number of its hosts.
    pub hosts: u64,
    /// The key itself. Only the answer to its creation has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The addresses of members, in the same answer.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
}

/// The answer of [`RESEND_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Resending {
    /// The time from which the mesh may lack the records that it had confirmed, in RFC 3339. `None` if it lacks none.
    pub since: Option<String>,
}

/// The kind of the problems of collection.
pub const COLLECTION: &str = "collection";
/// The kind under which a forwarder reports lines that may count twice. Members show it as a note, because it has no remedy.
pub const REPEATS: &str = "repeats";
/// The problem of a restored mesh until an operator has decided.
pub const RESTORED: &str = "the mesh was restored or rolled back, and lacks what forwarders sent in between. Repeat the later \
    erasures and revocations, and then run `logmesh hosts resend`";
/// The reason why `strict=forwarders` refuses an answer although no forwarder is late.
pub const RECENT: &str = "the time range ends after the latest reports of forwarders; ask again soon with the same end";
/// The label with the id of a forwarder's credential: 16 hexadecimal digits.
pub const ID_LABEL: &str = "forwarder_id";
/// The route that lists hosts.
pub const PATH: &str = "/logmesh/v1/hosts";
/// The route that revokes the credential of a forwarder.
pub const REVOKE_PATH: &str = "/logmesh/v1/hosts/revoke";
/// The route that gives up the refused and lost records of a forwarder.
pub const DISCARD_PATH: &str = "/logmesh/v1/hosts/discard";
/// The route that makes all forwarders send confirmed records again.
pub const RESEND_PATH: &str = "/logmesh/v1/hosts/resend";
/// The route that creates, lists and revokes enrolment keys.
pub const KEYS_PATH: &str = "/logmesh/v1/enrolment";
