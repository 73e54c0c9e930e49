//! The exchange between `logmesh invite` and `logmesh join`.
//!
//! The two commands connect to each other, not to nodes. No node therefore has a route that reveals the mesh secret, and
//! a token works only while the command that printed it runs. The inviting host saves its own settings and sends an
//! [`Offer`]. The joining host saves it and sends a [`Reply`]. Then each command restarts its node if the configuration has
//! changed. So no host has a secret that the inviting one could lose.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use logmesh_api::members::NamedMember;
use logmesh_api::rules::ListedRule;
use serde::{Deserialize, Serialize};

use super::Failure;

mod address;
mod channel;
mod files;
mod host;
mod token;

pub(super) use address::{Address, listen};
pub(super) use channel::{Channel, MESSAGE_TIMEOUT};
pub(super) use host::{Host, HostFlags, live_peers};
pub(super) use token::JoinToken;

/// Everything that a host needs to join a mesh. Has no `Debug`, because it contains the secrets.
#[derive(Serialize, Deserialize)]
pub(super) struct Offer {
    /// The id of the inviting node.
    pub(super) node: String,
    pub(super) name: String,
    /// The mesh address of the inviting node.
    pub(super) address: SocketAddr,
    /// The mesh addresses of some other members.
    pub(super) other_seeds: Vec<SocketAddr>,
    /// The lines of the secret file.
    pub(super) secrets: Vec<String>,
    /// The current values of the mesh-wide settings.
    pub(super) settings: BTreeMap<String, String>,
    /// Whether the clients of the inviting node need tokens.
    #[serde(default)]
    pub(super) requires_tokens: bool,
    /// The rules of the mesh. Those that do not fit have only a name. `None` if they are unknown.
    #[serde(default)]
    pub(super) rules: Option<Vec<ListedRule>>,
    /// The members, for the check of `node.replace`. `None` if they are unknown or too many.
    #[serde(default)]
    pub(super) members: Option<Vec<NamedMember>>,
}

/// The answer to an [`Offer`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reply {
    /// The host has saved the offer. Its node will have this name and mesh address.
    Accepted { name: String, address: SocketAddr },
    /// The host does not join.
    Declined { why: String },
}

/// Runs one side of the exchange on this thread.
pub(super) fn block_on<T>(side: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(side)
}

/// The default TCP port of `logmesh invite`.
pub(super) const PORT: u16 = 7947;
