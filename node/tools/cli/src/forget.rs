//! `logmesh forget`: declares a node lost, so that the other nodes restore the copies that it had.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use logmesh_api::members::{FORGET_PATH, Forgotten};

use super::client::Target;
use super::output::{human_count, printable, stdout};
use super::{Exit, Failure};

/// Declares a node lost, so that the other nodes replace the copies that it had.
#[derive(Debug, Args)]
pub(super) struct Forget {
    /// The name or id of the lost node, as shown by `logmesh status`
    #[arg(value_name = "NODE", required_unless_present = "damaged")]
    lost: Option<String>,
    /// Instead, accept the loss of this node's store, or of its damaged batches that no other node has restored, so that answers are complete again
    #[arg(long, conflicts_with = "lost")]
    damaged: bool,
    /// Declare the node lost even if it is running, or the batches even if a node is away
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    target: Target,
    /// Print the response as JSON
    #[arg(long)]
    json: bool,
}

impl Forget {
    /// Sends the request to one node, which informs the others.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let mut parameters = vec![self.lost.as_deref().map_or(("damaged", "true"), |lost| ("node", lost))];
        parameters.extend(self.force.then_some(("force", "true")));
        let answer = client.post(FORGET_PATH, &parameters, &[], b"")?.accepted(&client)?;
        let mut out = stdout();
        if self.json {
            out.write_all(&answer.body)?;
            writeln!(out)?;
        } else if let Some(lost) = self.lost.as_deref().map(printable) {
            writeln!(
                out,
                "{lost} was given up; the other nodes are restoring its copies (`logmesh status` shows the progress)"
            )?;
        } else {
            let batches = serde_json::from_slice::<Forgotten>(&answer.body).ok().and_then(|it| it.batches);
            writeln!(
                out,
                "this node's losses are accepted; damaged batches that it has given up: {}",
                human_count(batches.unwrap_or(0))
            )?;
        }
        Ok(Exit::Done)
    }
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
