//! `logmesh run`: reads the settings and runs a node until it is stopped.

use std::io::IsTerminal;
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches, value_parser};
use logmesh_settings::config::{Config, ConfigError, Loaded, LogFormat, Typed, flags, show_size};
use tracing_subscriber::EnvFilter;

use super::{Exit, Failure, Serve};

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
    pub(super) fn run(self, serve: Serve) -> Result<Exit, Failure> {
        let typed = self.flags.typed();
        let config = Loaded::load(&typed)?.admit()?;
        start_log(&config)?;
        tracing::info!(memory = %show_size(config.own.memory >> 20 << 20), "budget of this node");
        for warning in Loaded::warnings(&typed) {
            tracing::warn!("{warning}");
        }
        serve(config, self.rejoin).map(|()| Exit::Done).map_err(Failure::Run)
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
        let flag = |flag: logmesh_settings::config::Flag| {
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

fn start_log(config: &Config) -> Result<(), Failure> {
    // By default, libraries log only problems. The user's filter comes last and can therefore override this.
    let filter = EnvFilter::try_new(format!("{LIBRARIES},{}", config.own.log)).map_err(|error| {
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
