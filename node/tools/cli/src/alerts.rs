//! `logmesh alerts`: manages alerting and recording rules, their receivers and silences.

mod add;
mod files;
mod list;
mod place;
mod receiver;
mod remove;
mod silence;
mod test;
mod trial;

use clap::{Args, Subcommand};

pub(super) use self::files::{namespace_of, read_bytes};
use super::{Exit, Failure};

/// Manages alerts.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
pub(super) struct Alerts {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    list: list::List,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the rules, their alerts, and whether these reach a receiver. This is the default
    List(list::List),
    /// Check rule files, without a node
    Check(files::Files),
    /// Load rule files on all nodes. Replaces groups of the same name
    Load(files::Load),
    /// Remove a namespace, a group or a rule on all nodes, and resolve its alerts
    Remove(remove::Remove),
    /// Add, list or remove the receivers of alerts and of recorded samples
    Receiver(receiver::Receiver),
    /// Add, list or remove silences
    Silence(silence::Silence),
    /// Send a trial to receivers, and show what each answers
    Trial(trial::Trial),
    /// Add a rule that fires for many lines, a silent source, a new pattern or a difference
    Add(Box<add::Add>),
    /// Show when rules would have fired in the last days
    Test(Box<test::Test>),
}

impl Alerts {
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.action.unwrap_or(Action::List(self.list)) {
            Action::List(list) => list.run(),
            Action::Check(files) => files.check(),
            Action::Load(load) => load.run(),
            Action::Remove(remove) => remove.run(),
            Action::Receiver(receiver) => receiver.run(),
            Action::Silence(silence) => silence.run(),
            Action::Trial(trial) => trial.run(),
            Action::Add(add) => add.run(),
            Action::Test(test) => test.run(),
        }
    }
}

const EXAMPLES: &str = "\
Examples:
  logmesh alerts receiver add team --webhook http://127.0.0.1:8080
  logmesh alerts load shop.yaml
  logmesh alerts
  logmesh alerts remove shop payments";
