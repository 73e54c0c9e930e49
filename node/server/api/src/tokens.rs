//! Tokens, and the rights that they give.

use serde::{Deserialize, Serialize};

/// The rights of a client. `GET` on [`PATH`] answers with a list of these.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Grant {
    /// The id of the token, if it is one that can be revoked.
    pub id: Option<String>,
    /// The name of the token or the person.
    pub name: String,
    /// `None` if the rights apply to all tenants.
    pub tenants: Option<Vec<String>>,
    /// The rights, such as `push`.
    pub rights: Vec<String>,
    /// A stream selector. The client can read only the streams that match it.
    pub selector: Option<String>,
    /// The end of the grant, in RFC 3339.
    pub expires: Option<String>,
}

/// The answer of `POST` on [`PATH`]. Has no `Debug`, so that it cannot be logged.
#[derive(Serialize, Deserialize, schemars::JsonSchema)]
pub struct NewToken {
    /// The whole token, including its secret.
    pub token: String,
    /// Its rights.
    #[serde(flatten)]
    pub grant: Grant,
}

/// The answer of [`WHOAMI_PATH`].
#[derive(Clone, Debug, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Identity {
    /// Whether the node requires tokens. Has no default, because a wrong guess could open a mesh.
    pub authenticated: bool,
    /// The setting `http.trace_url`, for the page. Absent if it is not set, or if the client may not read logs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace_url: Option<String>,
    /// For admins, what commands on the host of the node need to reach it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<HostAccess>,
    /// The rights of the client that asks.
    #[serde(flatten)]
    pub grant: Grant,
}

/// The address and the files of a node that requires tokens.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct HostAccess {
    /// The address on which it listens. With TLS, its certificate may have another name.
    pub url: String,
    /// The file with its admin token.
    pub token_file: String,
    /// The file with its certificate. Null without TLS.
    pub cert_file: Option<String>,
}

/// The route that lists, creates and revokes tokens.
pub const PATH: &str = "/logmesh/v1/tokens";
/// The route that shows a client its own rights.
pub const WHOAMI_PATH: &str = "/logmesh/v1/whoami";
