//! `logmesh alerts trial`: sends a trial to receivers, and shows what each has answered.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use logmesh_api::alerts::receivers::{self, TRIAL_PATH};

use crate::client::Target;
use crate::output::{printable, stdout, table};
use crate::{Exit, Failure};

/// Sends a trial.
#[derive(Debug, Args)]
pub(super) struct Trial {
    /// The receiver to try [default: all]
    name: Option<String>,
    #[command(flatten)]
    target: Target,
}

impl Trial {
    /// Fails unless every receiver has accepted the trial.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let name = self.name.as_deref().map(|name| ("name", name));
        let answer = client.post(TRIAL_PATH, name.as_slice(), &[], b"")?;
        let trials: Vec<receivers::Trial> = answer.accepted(&client).map_err(Failure::of_arguments)?.json(&client)?;
        let mut rows = vec![["NAME", "KIND", "TRIAL", "RESULT"].map(str::to_owned).to_vec()];
        rows.extend(trials.iter().map(row));
        write!(stdout(), "{}", table(&rows))?;
        Ok(if trials.iter().all(|trial| trial.delivered) { Exit::Done } else { Exit::Failed })
    }
}

fn row(trial: &receivers::Trial) -> Vec<String> {
    let result = trial.answer.as_ref().map_or(trial.result.clone(), |answer| format!("{}: {answer}", trial.result));
    let success = if trial.unconfirmed { "accepted" } else { "delivered" };
    let state = if trial.delivered { success } else { "failed" };
    [&trial.name, trial.kind.word(), state, &result].map(printable).to_vec()
}

/// Longer than a node waits for receivers, also behind another trial.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(70);
