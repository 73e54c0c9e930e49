//! The reasons why a node does not start or cannot go on. Each says what an operator can do.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use logmesh_access::lost::ReplaceError;
use logmesh_access::{OidcError, TokenFileError};
use logmesh_http::tls::TlsError;
use logmesh_intake::forwarding::EnrolError;
use logmesh_intake::forwarding::role::RoleError;
use logmesh_intake::listen::ListenError;
use logmesh_net::IdentityError;
use logmesh_store::OpenError;
use thiserror::Error;

use super::descriptors::DESCRIPTORS_MIN;
use super::exposure::ADVICE;

/// Why a node did not start.
#[derive(Debug, Error)]
pub enum RunError {
    /// The data directory cannot be created.
    #[error(
        "cannot create the data directory {path}: {source}; name another with --data, or give this user the right to write there"
    )]
    Data {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The HTTP API would be open to a network without protection.
    #[error("other hosts can reach {address}, so the HTTP API needs TLS and tokens. {ADVICE}")]
    Exposed {
        /// The address.
        address: SocketAddr,
    },
    /// The admin token cannot be read or created.
    #[error("cannot use the file admin.token in the data directory: {0}")]
    AdminToken(std::io::Error),
    /// A socket for syslog, GELF or Forward cannot be opened.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The limit of open files is too low.
    #[error(
        "this process may open only {limit} files and connections, and a node needs {DESCRIPTORS_MIN}: raise the limit (ulimit -n, or LimitNOFILE= in its systemd unit; for a container, nofile in the settings of its runtime)"
    )]
    Descriptors {
        /// The limit.
        limit: u64,
    },
    /// The store cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The store cannot be read.
    #[error("the store cannot be read: {0}")]
    Read(String),
    /// The identity cannot be read or created.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Another process runs with the same identity.
    #[error(
        "the node at {address} has the same identity: one of the two data directories is a copy of the other. To make this one a \
         node of its own, which keeps its logs, delete {key} and start it again. If the other node is gone for good, and \
         this one should take its place, delete {verdict} instead", key = place(key), verdict = place(verdict)
    )]
    Copied {
        /// Where it runs.
        address: SocketAddr,
        /// The file that holds the identity.
        key: PathBuf,
        /// The file that marks the directory as a copy.
        verdict: PathBuf,
    },
    /// The node left the mesh before it was stopped.
    #[error(
        "this node has left the mesh. To let it join again, start it with --rejoin; to start an empty node, delete {data}",
        data = place(data)
    )]
    HasLeft {
        /// The data directory.
        data: PathBuf,
    },
    /// The data directory does not allow the role that the settings ask for.
    #[error(transparent)]
    Role(#[from] RoleError),
    /// A forwarder cannot read its credential, or the authorities of its members.
    #[error(transparent)]
    Forwarder(#[from] EnrolError),
    /// The node cannot take the place of the one that it should replace.
    #[error("this node has not joined its mesh: {0}")]
    Replace(ReplaceError),
    /// The node cannot listen on its HTTP address.
    #[error("cannot listen for HTTP on {address}: {source}; name another address with --http, or stop what uses it")]
    Http {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: std::io::Error,
    },
    /// A certificate or a key cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A setting for OpenID Connect cannot be used.
    #[error(transparent)]
    Oidc(#[from] OidcError),
    /// An entry of `http.token_files` cannot be used.
    #[error(transparent)]
    TokenFile(#[from] TokenFileError),
    /// The node cannot listen on its mesh address (TCP).
    #[error(transparent)]
    Net(#[from] logmesh_net::StartError),
    /// The node cannot listen on its mesh address (UDP).
    #[error(transparent)]
    Gossip(#[from] logmesh_gossip::StartError),
    /// The task of the state machine ended while the node was running.
    #[error("the node stopped because of a bug; the log says more. Start it again: stored records are safe")]
    Died,
}

/// Returns a path for an advice to delete it. The same path on the host of a container can belong to another node.
fn place(path: &Path) -> String {
    let is_contained = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
        || ["/.dockerenv", "/run/.containerenv"].iter().any(|file| Path::new(file).exists());
    match is_contained {
        true => format!("the data that this container has mounted at {} (not that path on the host)", path.display()),
        false => path.display().to_string(),
    }
}
