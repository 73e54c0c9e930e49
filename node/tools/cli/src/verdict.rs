//! Asks a node for a report with a verdict, prints it, and chooses the exit code.

use std::io::Write;

use clap::Args;
use logmesh_experiment::Verdict;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::client::Target;
use super::node_names::warn_with_names;
use super::output::{printable, stdout, warn};
use super::query::{ANSWER_TIMEOUT, Waiting};
use super::{Exit, Failure};

/// The flags that say whom to ask, and how to print the answer.
#[derive(Debug, Args)]
pub(super) struct Asking {
    /// Print nothing and exit with code 4 if the answer would be incomplete, for example because a node is away
    #[arg(long)]
    strict: bool,
    /// Print the whole response of the node as JSON
    #[arg(long)]
    json: bool,
    /// Use the logs of this tenant, or of several tenants separated by |
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

/// A report for people.
pub(super) struct Printed {
    pub(super) text: String,
    /// The warnings.
    pub(super) notes: Vec<String>,
    pub(super) verdict: Verdict,
}

#[derive(Deserialize)]
struct Reply<R> {
    data: R,
    #[serde(default)]
    warnings: Vec<String>,
}

impl Asking {
    /// Prints the report of a route. The verdict is the exit code if the command `checks`.
    pub(super) fn run<R: DeserializeOwned>(
        &self,
        path: &str,
        mut parameters: Vec<(&str, String)>,
        checks: bool,
        print: impl FnOnce(R) -> Result<Printed, Failure>,
    ) -> Result<Exit, Failure> {
        parameters.push(("strict", self.strict.to_string()));
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let parameters: Vec<_> = parameters.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let headers: Vec<_> = self.tenant.iter().map(|tenant| ("X-Scope-OrgID", tenant.as_str())).collect();
        let waiting = Waiting::begin();
        let answer = client.get(path, &parameters, &headers);
        waiting.end();
        let answer = answer?;
        if self.strict && answer.status == 503 && answer.complete == Some(false) {
            warn_with_names(&client, self.tenant.as_deref(), &[answer.text()]);
            return Ok(Exit::Incomplete);
        }
        let answer = answer.accepted(&client).map_err(Failure::of_arguments)?;
        let Reply { data, warnings } = answer.json(&client)?;
        let Printed { text, notes, verdict } = print(data)?;
        let text = if self.json { String::from_utf8_lossy(&answer.body).into_owned() } else { text };
        let written = writeln!(stdout(), "{}", text.trim_end());
        notes.iter().for_each(|note| warn(&printable(note)));
        warn_with_names(&client, self.tenant.as_deref(), &warnings);
        // A closed pipe counts as success, which must not replace a verdict.
        Ok(match verdict {
            _ if !checks => written.map(|()| Exit::Done)?,
            Verdict::Pass => Exit::Done,
            Verdict::Fail => Exit::CheckFailed,
            Verdict::NotEnoughData => Exit::Undecided,
        })
    }
}
