//! `logmesh forget`: declares a node lost, so that the other nodes restore the copies that it had.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use logmesh_api::members::FORGET_PATH;

use super::client::Target;
use super::output::{printable, stdout};
use super::{Exit, Failure};

/// Declares a node lost, so that the other nodes replace the copies that it had.
#[derive(Debug, Args)]
pub(super) struct Forget {
    /// The name or id of the lost node, as shown by `logmesh status`
    #[arg(value_name = "NODE")]
    lost: String,
    /// Declare the node lost even if it is running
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
        let mut parameters = vec![("node", self.lost.as_str())];
        parameters.extend(self.force.then_some(("force", "true")));
        let answer = client.post(FORGET_PATH, &parameters, &[], b"")?.accepted(&client)?;
        let mut out = stdout();
        if self.json {
            out.write_all(&answer.body)?;
            writeln!(out)?;
        } else {
            let lost = printable(&self.lost);
            writeln!(
                out,
                "{lost} was given up; the other nodes are restoring its copies (`logmesh status` shows the progress)"
            )?;
        }
        Ok(Exit::Done)
    }
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
