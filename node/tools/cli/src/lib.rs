//! The commands of `logmesh`, with one file for each. `run` prepares a node, and the others are HTTP clients of a running one.
//! All commands use the same exit codes. This crate must not depend on the server.

use std::error::Error;
use std::io;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use logmesh_client::{Exit, Failure, client, loki_push, output, retry, scope};
use logmesh_settings::config::Config;
use rustix::fs::Mode;

mod alerts;
mod apply;
mod backup;
mod baseline;
mod compare;
mod config;
mod consent;
mod costs;
mod dashboard;
mod delete;
mod enrolment;
mod entries;
mod experiment;
mod export;
#[cfg(test)]
mod fake_node;
mod field;
mod forget;
mod generate;
mod help;
mod history;
mod hosts;
mod import;
mod invitation;
mod invite;
mod join;
mod keygen;
mod labels;
mod leave;
mod limits;
mod location;
mod manual;
mod mcp;
mod node_names;
mod patterns;
mod period;
mod pieces;
mod place;
mod push;
mod quality;
mod query;
mod restore;
mod retention;
mod rules;
mod run;
mod samples;
mod set;
mod shortening;
mod status;
mod table;
mod tail;
mod token;
mod top;
mod undo;
mod verdict;
mod versions;
mod words;

/// Runs a node until it is stopped. Takes its settings, and whether it may join again after it has left.
pub type Serve = fn(Config, bool) -> Result<(), Box<dyn Error + Send + Sync>>;

/// Runs the command that the arguments of this process name. Prints errors to the standard error.
pub fn main(version: &'static str, serve: Serve) -> ExitCode {
    let definition = || help::complete(Cli::command().version(version), None);
    let matches = help::complete(Cli::command().version(version), std::env::args_os().nth(1).as_deref()).get_matches();
    let parsed = Cli::from_arg_matches(&matches);
    let Cli { command } = parsed.unwrap_or_else(|error| error.format(&mut definition()).exit());
    if matches!(command, Command::Join(_) | Command::Invite(_) | Command::Push(_)) {
        scope::omit_warning();
    }
    // Other files can have logs or secrets. These commands write certificates, settings and examples, which other users need.
    if !matches!(
        command,
        Command::Keygen(_) | Command::Join(_) | Command::Invite(_) | Command::Generate(_) | Command::Manual(_)
    ) {
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
    }
    match command.run(definition, serve) {
        Ok(done) => done.into(),
        // The reader has closed the pipe, as in `logmesh query … | head`.
        Err(Failure::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(failure) => {
            output::complain(&failure);
            failure.code().into()
        }
    }
}

/// Stores logs on the hosts that write them, and searches the logs of all hosts from any of them.
#[derive(Debug, Parser)]
#[command(name = "logmesh", version, after_help = AFTER_HELP)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// Declares the commands. Each has a type with its flags and a method `run`, which gets the arguments after `with`.
macro_rules! commands {
    (|$($given:ident: $type:ty),*| $($(#[$help:meta])* $name:ident($flags:ty) $(with $argument:expr)?,)*) => {
        #[derive(Debug, Subcommand)]
        enum Command { $($(#[$help])* $name($flags),)* }

        impl Command {
            fn run(self, $($given: $type),*) -> Result<Exit, Failure> {
                match self { $(Self::$name(flags) => flags.run($($argument)?),)* }
            }
        }
    };
}

commands! {
    |definition: impl Fn() -> clap::Command, serve: Serve|
    /// Run a node on this host
    Run(run::Run) with serve,
    /// Store the lines of files or of the standard input
    Push(push::Push),
    /// Search the logs of all nodes
    Query(query::Query),
    /// Print new log entries of all nodes as they arrive
    Tail(tail::Tail),
    /// List the most frequent values of a field
    ///
    /// The counts are exact. A share refers to the selected lines that have the field.
    Top(top::Top),
    /// List the patterns of lines with their counts, or those that are new since a time
    ///
    /// A pattern has the constant words of a message, and <_> for the others. The counts are exact.
    Patterns(patterns::Patterns),
    /// List the labels of streams, or the values of one
    Labels(labels::Labels),
    /// Save, list and remove the fields that a regular expression finds in plain lines
    ///
    /// A saved field works in words, top lists, charts and alerts for all readers of the tenant, also on old logs.
    Field(field::Field),
    /// Show in which fields two sets of log entries differ
    ///
    /// Compares the entries of a query with a baseline: by default, with those of the preceding time range of the same
    /// length. Examines labels, metadata, and the fields in the lines.
    Compare(compare::Compare),
    /// Save the distributions of entries or of training data under a name, for `logmesh compare --saved`
    Baseline(baseline::Baseline),
    /// Compare the variants of an experiment, or a canary with the current version
    ///
    /// Counts units such as users, not lines, and only their outcomes from the first exposure on. The verdict stays valid
    /// however often you look.
    Experiment(experiment::Experiment),
    /// Measure a model against the labels that arrive later, by version, group and time
    ///
    /// Joins predictions with their outcomes by id. Shows the metrics of classes, numbers or rankings with their intervals,
    /// the share of predictions without a label, and the gaps between groups.
    Quality(quality::Quality),
    /// Write the entries of a query to Parquet, JSON lines or CSV files
    ///
    /// Writes a file for each tenant and hour, to a directory or a bucket. Run it again to continue after an interruption, to
    /// add hours, or to write those again that have late records or deletions.
    Export(export::Export),
    /// Let an AI assistant search the logs, with the Model Context Protocol over the standard input and output
    ///
    /// The tools only read, with the rights and limits of the token.
    Mcp(mcp::Mcp),
    /// Manage alerting and recording rules, their receivers and silences
    Alerts(alerts::Alerts),
    /// Manage dashboards, apply them from files, or import them from Grafana
    Dashboard(dashboard::Dashboard),
    /// Save CSV files as tables in which questions look up rows
    Table(table::Table),
    /// List the versions of views, saved fields and groups of alerting rules, or take a change back
    Versions(versions::Versions),
    /// Make alerts, receivers, dashboards, views, saved fields, tables, rules, retention and limits equal to files
    ///
    /// Checks all files and shows the differences before it changes anything. After an interruption, run it again. It needs an
    /// admin token.
    Apply(apply::Apply),
    /// Delete log entries on all nodes, after showing them
    ///
    /// Deletes the entries that `logmesh query` finds with the same LogQL and times. They disappear from all answers
    /// immediately. You can undo a deletion for 24 hours. Then all nodes erase the data from their disks.
    Delete(delete::Delete),
    /// Copy the logs, deletions, policies and settings of all nodes into a directory or a bucket
    ///
    /// The mesh keeps running. Each backup copies only what the location lacks, and continues one that was interrupted.
    Backup(backup::Backup),
    /// Copy a backup or an archive into a running mesh of any size
    ///
    /// It adds to what the mesh has, and ends when all copies are durable. Repeating it doubles nothing. Deleted records stay
    /// deleted. Times select whole hours.
    Restore(restore::Restore),
    /// Generate realistic logs, to try out a node or to measure it
    ///
    /// Prints the logs, or sends them to a node or to Loki with --to and measures how fast it accepts them.
    Generate(generate::Generate),
    /// Show all nodes and any problems
    Status(status::Status),
    /// List all members and forwarders, or revoke a forwarder
    ///
    /// Shows the role, state, version, lag, rate and last contact of each host. The lag says how far the logs of a
    /// forwarder are behind. It includes the time since its last report.
    Hosts(hosts::Hosts),
    /// Let another host join the mesh of this host
    ///
    /// Prints a `logmesh join` command with a token that works once, and waits until the new host runs it. On the first host
    /// of a mesh, it then saves a new mesh secret, opens the mesh port and restarts the service.
    ///
    /// With --forwarder, it prints a command with an enrolment key that works once, and ends. The new host gets no mesh
    /// secret, and can only send its logs. This needs an admin token.
    Invite(invite::Invite),
    /// Add this host to a mesh, with a token from `logmesh invite` or an enrolment key
    ///
    /// Fetches the mesh secret and the mesh-wide settings, writes them to the configuration and restarts the service. The
    /// node keeps its logs. If rules of the mesh match them, the command refuses, or asks in a terminal.
    ///
    /// With an enrolment key, the host becomes a forwarder instead. A member first hands over its data and leaves its mesh.
    /// With a token, a forwarder becomes a member, after members have confirmed all its records.
    Join(join::Join),
    /// Create, list and revoke the keys with which hosts become forwarders
    ///
    /// A key can serve many hosts, as in an image or an autoscaler. Each host exchanges it once for a credential of its own.
    Enrolment(enrolment::Enrolment),
    /// Declare a node lost, so that the other nodes replace the copies that it had
    ///
    /// Use this only if the node's disk is lost. If the disk is intact, start the node again instead. Log entries that no
    /// other node has stored cannot be restored.
    Forget(forget::Forget),
    /// Remove a running node from the mesh after copying its data to the others
    ///
    /// Removes the node whose address is given by --node. By default, this is the node on this host.
    Leave(leave::Leave),
    /// Change a setting on all nodes while they run
    ///
    /// A shorter retention or fewer copies show their effect first, and ask in a terminal.
    Set(set::Set),
    /// Keep some tenants or streams longer or shorter, or within a disk budget
    Retention(retention::Retention),
    /// Show which services, hosts, levels and patterns write the most, and when the disks are full
    ///
    /// Compares the time range with the one before. Sizes are those of the lines, before compression and copies.
    Costs(costs::Costs),
    /// Show or change the limits of tenants
    Limits(limits::Limits),
    /// Drop, sample or redact records before they are stored
    Rules(rules::Rules),
    /// List the latest changes of rules, limits, retention classes, baselines and mesh-wide settings
    ///
    /// Shows who changed what and when, the newest first. All nodes have the same list of 100 changes.
    History(history::History),
    /// Take back the last change of a rule, a limit, a retention class, a baseline or a mesh-wide setting
    ///
    /// Shows the effect first, and what it cannot bring back. It works on any node. Run it again for the change before.
    /// Deletions have `logmesh delete --undo` instead, dashboards `logmesh dashboard undo`, tables `logmesh table undo`, and
    /// views, saved fields and alerts `logmesh versions undo`.
    Undo(undo::Undo),
    /// Create, list and revoke the tokens of clients
    Token(token::Token),
    /// Create the secret for a new mesh (a group of connected nodes), or a certificate for TLS
    ///
    /// Create one secret for each mesh, and copy the file to every host. A node with a different secret cannot join.
    Keygen(keygen::Keygen),
    /// Translate a configuration of Promtail into settings for `logmesh run`, or copy logs from Loki
    Import(Box<import::Import>),
    /// Print and check the settings that `logmesh run` would use with the same flags
    Config(config::ShowConfig),
    /// Print the completions for a shell
    Completions(manual::Completions) with definition(),
    /// Write the manual pages
    #[command(hide = true)]
    Manual(manual::Manual) with definition(),
}

const AFTER_HELP: &str = "\
Start with:
  logmesh run                                  # a node on this machine
  echo 'hello world' | logmesh push            # in another terminal
  logmesh query hello

These need no running node: run, alerts check, backup verify, backup list, backup prune, keygen,
config, completions. Neither do import of a file, generate without --to, and rules test with --drop,
--sample or --redact.
The others connect to the node at http://127.0.0.1:3100. Set LOGMESH_URL to use another one.

Exit codes:
  0  success
  1  failure or partial success
  2  wrong arguments or settings
  3  no answer from the node
  4  incomplete answer (only with --strict), or incomplete backup, export or pruning
  5  --check: fail
  6  --check: not enough data, or an incomplete answer";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clap_accepts_the_definition_of_the_commands() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_second_word_of_the_version_is_its_number() {
        assert_eq!(Cli::command().render_version().split_whitespace().nth(1), Some(env!("CARGO_PKG_VERSION")));
    }

    #[test]
    fn the_help_names_all_commands_that_need_no_node() {
        fn alone(command: &clap::Command) -> Vec<String> {
            let listed = command.get_subcommands().filter(|inner| !inner.is_hide_set());
            let named = listed.flat_map(|inner| {
                let connects = inner.has_subcommands() || inner.get_arguments().any(|flag| flag.get_id() == "bearer");
                let own = (!connects).then(|| inner.get_name().to_owned());
                own.into_iter().chain(alone(inner).into_iter().map(|name| format!("{} {name}", inner.get_name())))
            });
            named.collect()
        }
        let names = alone(&Cli::command()).join(", ");
        assert!(AFTER_HELP.replace('\n', " ").contains(&format!("need no running node: {names}.")), "{names}");
    }

    #[test]
    fn a_node_that_stops_because_of_a_bug_exits_with_1() {
        assert_eq!(Failure::Run("a job has died".into()).code(), Exit::Failed);
    }
}
