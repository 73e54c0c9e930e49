//! `logmesh hosts discard` and `resend`: the two decisions that forwarders leave to an operator.

use std::time::Duration;

use clap::Args;
use logmesh_api::hosts::{DISCARD_PATH, Host, RESEND_PATH, Resending};
use logmesh_settings::config::parse_duration;

use super::ANSWER_TIMEOUT;
use crate::client::Target;
use crate::consent::{Consent, say};
use crate::output::printable;
use crate::{Exit, Failure};

#[derive(Debug, Args)]
pub(super) struct Discard {
    /// The name or the id that `logmesh hosts` shows
    host: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub(super) struct Resend {
    /// Ask for all that they have sent in this last time, such as 6h, also without a restore
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    since: Option<Duration>,
    /// Do without these records, and end the warnings about them
    #[arg(long, conflicts_with = "since")]
    skip: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    target: Target,
}

impl Discard {
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let send = |host: &str, is_dry_run| {
            client.post(DISCARD_PATH, &[("host", host), ("dry_run", is_dry_run)], &[], b"")?.accepted(&client)
        };
        let Host { name, id, problems, .. } = send(&self.host, "true")?.json(&client)?;
        let name = printable(&name);
        problems.values().for_each(|problem| say(&format!("{name}: {}\n", printable(problem))));
        if self.consent.is_explicit(&format!("Give up all refused and lost records of {name}?"))? {
            send(&id, "false")?;
            say(&format!(
                "{name} gives up its refused records at its next report, and answers no longer warn of lost ones\n"
            ));
        }
        Ok(Exit::Done)
    }
}

impl Resend {
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let (client, skip) = (self.target.client(ANSWER_TIMEOUT)?, self.skip.to_string());
        let since = self.since.map(|time| format!("{}s", time.as_secs()));
        let choice = since.as_deref().map_or(("skip", skip.as_str()), |since| ("since", since));
        let send =
            |is_dry_run| client.post(RESEND_PATH, &[choice, ("dry_run", is_dry_run)], &[], b"")?.accepted(&client);
        let Resending { since: Some(time) } = send("true")?.json(&client)? else {
            return Err(Failure::NotDone(
                "no restore waits for this decision; --since asks for records anyway".to_owned(),
            ));
        };
        say(&format!("the mesh may lack the records that forwarders have sent since {}\n", printable(&time)));
        let (question, result) = match self.skip {
            true => ("Do without them?", "answers no longer warn of them\n"),
            false => (
                "They can include lines that a lost mesh had erased. Have you repeated these erasures?",
                "forwarders send them after their next reports; `logmesh hosts` shows them as late meanwhile.\n\
                 Check that it lists all your hosts: a backup does not know those that were enrolled after it\n",
            ),
        };
        if self.consent.is_explicit(question)? {
            send("false")?;
            say(result);
        }
        Ok(Exit::Done)
    }
}
