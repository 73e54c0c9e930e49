//! `logmesh mcp`: serves the tools for AI assistants over the standard input and output, as a client of a node.

use std::sync::Arc;

use clap::Args;
use futures::FutureExt;
use logmesh_api::slices::CATEGORIZE;
use logmesh_mcp::{Node, Reply};
use tokio::task::spawn_blocking;

use super::client::{Client, ClientError, Target};
use super::query::ANSWER_TIMEOUT;
use super::{Exit, Failure};

/// Serves the tools for AI assistants.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Mcp {
    /// Read the logs of this tenant, or of several tenants separated by |
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

impl Mcp {
    /// Serves until the standard input ends. A node that does not answer fails only the calls of that time.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let (client, tenant) = (self.target.client(ANSWER_TIMEOUT)?, self.tenant.clone());
        let url = client.base().to_owned();
        let read = Arc::new(move |target: String| {
            let (client, tenant) = (client.clone(), tenant.clone());
            let reply = spawn_blocking(move || read(&client, tenant.as_deref(), &target).map_err(|it| it.to_string()));
            reply.map(|reply| reply.map_err(|error| error.to_string())?).boxed()
        });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let served = runtime.block_on(Node { read, url, tenant: self.tenant }.serve_stdio());
        // Requests and reads of the standard input cannot be interrupted.
        runtime.shutdown_background();
        served.map(|()| Exit::Done).map_err(|error| Failure::NotDone(format!("the client does not speak MCP: {error}")))
    }
}

fn read(client: &Client, tenant: Option<&str>, target: &str) -> Result<Reply, ClientError> {
    let headers = Vec::from_iter(tenant.map(|tenant| ("X-Scope-OrgID", tenant)).into_iter().chain([CATEGORIZE]));
    let answer = client.get(target, &[], &headers)?.accepted(client)?;
    Ok(Reply { complete: answer.complete, body: answer.body })
}

const EXAMPLES: &str = "\
An assistant starts this command itself. Most take an entry like this:
  {\"mcpServers\": {\"logmesh\": {\"command\": \"logmesh\", \"args\": [\"mcp\", \"--token-file\", \"/home/ann/logs.token\"]}}}

Assistants that speak HTTP need no command: every node serves the same tools at /logmesh/v1/mcp.";
