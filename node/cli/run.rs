//! `logmesh run`: reads the settings and runs a node until it is stopped.

use std::io::IsTerminal;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches, value_parser};
use logmesh::Ended;
use logmesh::config::{Config, ConfigError, Loaded, LogFormat, Typed, flags, show_size};
use tracing_subscriber::EnvFilter;

use super::{Exit, Failure};

/// Runs a node.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Run {
    #[command(flatten)]
    flags: Flags,
    /// Let a node join the mesh again after `logmesh leave`
    #[arg(long)]
    rejoin: bool,
}

/// The flags that override settings. The module `config` parses their values and provides their help texts.
#[derive(Clone, Debug, Default)]
pub(super) struct Flags {
    values: Vec<(&'static str, String)>,
    file: Option<PathBuf>,
}

impl Run {
    /// Runs until SIGTERM or SIGINT.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let typed = self.flags.typed();
        let config = Loaded::load(&typed)?.admit()?;
        start_log(&config)?;
        tracing::info!(memory = %show_size(config.own.memory >> 20 << 20), "budget of this node");
        for warning in Loaded::warnings(&typed) {
            tracing::warn!("{warning}");
        }
        let failure = |source| Failure::File { what: "cannot start the threads of the node".to_owned(), source };
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.thread_keep_alive(THREAD_IDLE_MAX).enable_all().build().map_err(failure)?;
        let user_work = logmesh::user_work::start(&mut builder).map_err(failure)?;
        match runtime.block_on(logmesh::run(config, self.rejoin)) {
            Ok(Ended::Stopped) => {
                drop((user_work, runtime));
                logmesh::wait_for_searches();
                Ok(Exit::Done)
            }
            // Restart without dropping the runtime. Dropping it would wait for its threads, which may be blocked by the
            // disk.
            Ok(Ended::Reopen) => Err(restart(None)),
            Ok(Ended::Rejoin) => Err(restart((!self.rejoin).then_some("--rejoin"))),
            Err(error) => {
                // Do not drop the runtime here either. Its tasks would close the database while the process exits, and
                // RocksDB aborts if it uses its global variables after their destruction.
                std::mem::forget((user_work, runtime));
                Err(error.into())
            }
        }
    }
}

impl Flags {
    /// Returns these flags and the environment.
    pub(super) fn typed(&self) -> Typed {
        let text = |os: std::ffi::OsString| os.into_string().ok();
        let environment = std::env::vars_os().filter_map(|(name, value)| Some((text(name)?, text(value)?))).collect();
        Typed { flags: self.values.clone(), environment, file: self.file.clone() }
    }
}

impl Args for Flags {
    fn augment_args(command: clap::Command) -> clap::Command {
        let file = Arg::new(FILE)
            .long("config")
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf))
            .help("Configuration file with any of the settings [env: LOGMESH_CONFIG]");
        let flag = |flag: logmesh::config::Flag| {
            let action = if flag.is_list { ArgAction::Append } else { ArgAction::Set };
            let arg = Arg::new(flag.key).long(flag.name).action(action).help(flag.help);
            if flag.value.is_empty() {
                arg.num_args(0).default_missing_value("true")
            } else {
                arg.value_name(flag.value)
            }
        };
        command.args(flags().map(flag)).arg(file)
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let value = |key| {
            let values: Vec<&str> = matches.get_many::<String>(key)?.map(String::as_str).collect();
            Some((key, values.join(",")))
        };
        let values = flags().filter_map(|flag| value(flag.key)).collect();
        Ok(Self { values, file: matches.get_one::<PathBuf>(FILE).cloned() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Replaces this process by a new one with the same arguments and `flag`. Returns only if that fails.
fn restart(flag: Option<&str>) -> Failure {
    let mut arguments = std::env::args_os();
    // If an upgrade has replaced the running binary, this path no longer exists. `/proc/self/exe` still works.
    let binary = std::env::current_exe().ok().filter(|path| path.exists());
    let mut command = Command::new(binary.unwrap_or_else(|| PathBuf::from("/proc/self/exe")));
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    let source = command.args(arguments).args(flag).exec();
    Failure::File { what: "cannot restart this node to open its store again; start it yourself".to_owned(), source }
}

fn start_log(config: &Config) -> Result<(), Failure> {
    // By default, libraries log only problems. The user's filter comes last and can therefore override this.
    let filter = EnvFilter::try_new(format!("{LIBRARIES},{}", with_moved_parts(&config.own.log))).map_err(|error| {
        let (origin, why) = (config.own.log.clone(), error.to_string());
        Failure::Config(ConfigError::Invalid { key: "node.log", origin, why })
    })?;
    let log =
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| super::output::stderr().with_colours(true));
    match config.own.log_format {
        LogFormat::Text => log.with_ansi(std::io::stderr().is_terminal()).init(),
        LogFormat::Json => log.json().init(),
    }
    Ok(())
}

/// Adds to a filter of the log the present names of the parts that it calls by the names of older releases.
fn with_moved_parts(filter: &str) -> String {
    let moved = filter.split(',').filter_map(|directive| {
        MOVED_PARTS.iter().find_map(|(old, new)| directive.strip_prefix(old).map(|rest| format!(",{new}{rest}")))
    });
    moved.fold(filter.to_owned(), |all, directive| all + &directive)
}

/// The first matching row applies.
const MOVED_PARTS: &[(&str, &str)] = &[
    ("logmesh::alerts", "logmesh_alerts"),
    ("logmesh::query", "logmesh_query"),
    ("logmesh::handles", "logmesh_runtime"),
    ("logmesh::", "logmesh_runtime::"),
];
/// Time after which an idle thread for blocking work ends, and frees its stack and caches. These threads take turns, so with
/// Tokio's default of ten seconds, the periodic jobs alone keep a dozen alive after a burst.
const THREAD_IDLE_MAX: Duration = Duration::from_secs(2);
/// The id of the flag `--config`.
const FILE: &str = "config";
const LIBRARIES: &str = "chitchat=error,libp2p_swarm=warn,libp2p_tcp=warn,rmcp=off,yamux=error";
const EXAMPLES: &str = "\
A node without flags listens on this machine only and keeps its data in ./data.

`logmesh invite` connects hosts that have a configuration file, such as that of the package.
To connect hosts with flags, make a secret with `logmesh keygen --out secret` and copy the file
to each host. Then start a node on each host. Give its own address with --mesh, and the address of
one or two of the other hosts with --seed:
  logmesh run --secret-file secret --mesh 10.0.0.1:7946 --seed 10.0.0.2:7946

There are more settings than flags. `logmesh config --reference` explains all of them.";

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        run: Run,
    }

    #[test]
    fn filters_of_the_log_can_have_the_names_of_older_releases() {
        for (filter, added) in [
            ("info,logmesh_gossip=debug", ""),
            ("warn,logmesh::query::tail=debug,logmesh::alerts=off", ",logmesh_query::tail=debug,logmesh_alerts=off"),
            ("logmesh::handles::announce=trace", ",logmesh_runtime::announce=trace"),
            ("logmesh::tls", ",logmesh_runtime::tls"),
        ] {
            assert_eq!(with_moved_parts(filter), format!("{filter}{added}"));
        }
    }

    #[test]
    fn flags_are_settings_and_lists_can_be_repeated() {
        let line =
            Line::try_parse_from(["run", "--copies", "2", "--seed", "a:1", "--seed", "b:2", "--config", "x"]).unwrap();
        let typed = line.run.flags.typed();
        let value = |key| typed.flags.iter().find(|(other, _)| *other == key).map(|(_, value)| value.as_str());
        assert_eq!((value("mesh.copies"), value("node.seeds"), value("node.zone")), (Some("2"), Some("a:1,b:2"), None));
        assert_eq!(typed.file, Some(PathBuf::from("x")));
        assert!(Line::try_parse_from(["run", "--no-such-flag"]).is_err());
    }
}
