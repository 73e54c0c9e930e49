//! `logmesh limits`: shows the limits of tenants, and changes them on all nodes.

use std::io::{self, Write};

use clap::{Args, Subcommand};
use logmesh_api::limits::{self, LimitValue, Override, PATH};

use super::client::Target;
use super::consent::{ANSWER_TIMEOUT, Consent, Request};
use super::output::{printable, stdout, table, warn};
use super::{Exit, Failure};

/// Shows or changes the limits of tenants.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
pub(super) struct Limits {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show all limits and their values. This is the default
    Show(Scope),
    /// Set a limit. A lower one shows its effect on recent logs first
    Set {
        /// The limit, such as bytes_per_second
        name: String,
        /// The value, such as 500, 4MiB, 7d or none
        value: String,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        scope: Scope,
    },
    /// Remove a value, so that the default applies again
    Unset {
        /// The limit, such as bytes_per_second
        name: String,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        scope: Scope,
    },
}

#[derive(Debug, Args)]
struct Scope {
    /// The tenant [default: each tenant without a value of its own]
    #[arg(long)]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

impl Limits {
    /// Sends the request, and prints the limits that apply afterwards.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let command = self.command.unwrap_or(Command::Show(self.scope));
        let (Command::Show(scope) | Command::Set { scope, .. } | Command::Unset { scope, .. }) = &command;
        let client = scope.target.client(ANSWER_TIMEOUT)?;
        let tenant = scope.tenant.as_deref().map(|tenant| ("tenant", tenant));
        let tenant = tenant.as_slice();
        let answer = match &command {
            Command::Show(_) => Some(client.get(PATH, tenant, &[])?.accepted(&client).map_err(Failure::of_arguments)?),
            Command::Set { name, value, consent, .. } => {
                consent.submit(&client, Request::Post(PATH, &[tenant, &[("name", name), ("value", value)]].concat()))?
            }
            Command::Unset { name, consent, .. } => {
                consent.submit(&client, Request::Delete(PATH, &[tenant, &[("name", name)]].concat()))?
            }
        };
        let Some(answer) = answer else { return Ok(Exit::Done) };
        let answer: limits::Limits = answer.json(&client)?;
        answer.ignored.iter().for_each(|why| warn(&format!("this node ignores {}", printable(why))));
        match &command {
            Command::Show(_) => print_all(&answer, scope)?,
            Command::Set { name, .. } | Command::Unset { name, .. } => print_changed(&answer, scope, name)?,
        }
        Ok(Exit::Done)
    }
}

fn print_all(answer: &limits::Limits, scope: &Scope) -> io::Result<()> {
    let mut out = stdout();
    let limits = answer.limits.iter().map(|LimitValue { name, value, source, meaning }| [name, value, source, meaning]);
    write!(out, "{}", columns(["NAME", "VALUE", "SOURCE", "MEANING"], limits))?;
    if scope.tenant.is_none() && !answer.overrides.is_empty() {
        let overrides = answer.overrides.iter().map(|Override { tenant, name, value }| [tenant, name, value]);
        write!(out, "\n{}", columns(["TENANT", "NAME", "VALUE"], overrides))?;
    }
    Ok(())
}

fn print_changed(answer: &limits::Limits, scope: &Scope, typed: &str) -> io::Result<()> {
    let subject = match &scope.tenant {
        Some(tenant) => format!("tenant {tenant}"),
        None => "each tenant without a value of its own".to_owned(),
    };
    let mut limits = answer.limits.iter().map(|limit| (printable(&limit.name), printable(&limit.value)));
    let changed = limits.find(|(name, _)| name == typed || name.ends_with(&format!(".{typed}")));
    changed.map_or(Ok(()), |(name, value)| writeln!(stdout(), "{name} is now {value} for {subject}"))
}

fn columns<'a, const N: usize>(head: [&str; N], items: impl Iterator<Item = [&'a String; N]>) -> String {
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(items.map(|cells| cells.map(|cell| printable(cell)).to_vec()));
    table(&rows)
}

const EXAMPLES: &str = "\
Examples:
  logmesh limits set bytes_per_second 4MiB                   # for each tenant, on each node
  logmesh limits set bytes_per_second 20MiB --tenant shop
  logmesh limits --tenant shop";
