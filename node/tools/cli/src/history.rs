//! `logmesh history`: lists the latest changes of rules, limits, retention classes and mesh-wide settings.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use jiff::tz::TimeZone;
use logmesh_api::changes::{self, HISTORY_PATH, PastChange};

use super::client::Target;
use super::consent::show_difference;
use super::output::{printable, stdout, table};
use super::{Exit, Failure};

/// Lists the latest changes.
#[derive(Debug, Args)]
pub(super) struct History {
    /// Print the node's response as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl History {
    /// Prints the changes, the newest first.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let answer = client.get(HISTORY_PATH, &[], &[])?.accepted(&client)?;
        let history: changes::History = answer.json(&client)?;
        let text = match history.changes.is_empty() {
            _ if self.json => String::from_utf8_lossy(&answer.body).into_owned() + "\n",
            true => "no changes\n".to_owned(),
            false => show(&history.changes),
        };
        stdout().write_all(text.as_bytes())?;
        Ok(Exit::Done)
    }
}

/// Returns a time in RFC 3339 as local time, in whole seconds.
pub(super) fn local_time(text: &str) -> String {
    let local =
        |time: jiff::Timestamp| time.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%dT%H:%M:%S%:z").to_string();
    text.parse().map_or_else(|_| printable(text), local)
}

fn show(changes: &[PastChange]) -> String {
    let mut rows =
        vec![["TIME", "WHO", "FROM", "NODE", "STATE", "CHANGE (BEFORE -> AFTER)"].map(str::to_owned).to_vec()];
    rows.extend(changes.iter().map(|change| {
        let state = match (change.undone, &change.undoes) {
            (true, _) => "undone",
            _ if change.lost => "lost",
            (false, Some(_)) => "undo",
            (false, None) => "-",
        };
        let (time, difference) = (local_time(&change.time), show_difference(&change.difference));
        let cells: [&str; 6] = [&time, &change.user, &change.address, &change.node, state, &difference];
        cells.map(printable).to_vec()
    }));
    table(&rows)
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
