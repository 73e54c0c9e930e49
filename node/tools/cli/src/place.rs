//! The flags that select a node and one tenant, for commands that manage the things which a tenant has saved.

use std::time::Duration;

use clap::Args;

use super::client::{Client, ClientError, Target};

/// A node and a tenant.
#[derive(Debug, Args)]
pub(super) struct Place {
    /// The tenant to work in
    #[arg(long, env = "LOGMESH_TENANT")]
    pub(super) tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

impl Place {
    /// Returns a client that waits for a response for at most `timeout`.
    pub(super) fn client(&self, timeout: Duration) -> Result<Client, ClientError> {
        self.target.client(timeout)
    }

    /// Returns the headers that name the tenant.
    pub(super) fn headers(&self) -> Vec<(&'static str, &str)> {
        Vec::from_iter(self.tenant.as_deref().map(|tenant| ("x-scope-orgid", tenant)))
    }
}
