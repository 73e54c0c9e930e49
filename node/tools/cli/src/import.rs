//! `logmesh import`: translates a configuration of Promtail. With `--from-loki`, it copies logs instead.

mod loki;

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use logmesh_import::Translation;

use self::loki::FromLoki;
use super::output::{printable, stdout, warn};
use super::{Exit, Failure};

/// Prints the settings that correspond to a configuration of Promtail, or copies logs from Loki.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Import {
    /// Promtail's configuration file
    #[arg(required_unless_present = "from_loki")]
    file: Option<PathBuf>,
    #[command(flatten)]
    loki: FromLoki,
}

impl Import {
    /// Prints the settings to the standard output, and the warnings also to the standard error.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let Some(path) = self.file else { return self.loki.run() };
        let file = path.display();
        let unreadable = |source| Failure::File { what: format!("cannot read {file}"), source };
        let bytes = logmesh_settings::config::read_bytes(&path).map_err(unreadable)?;
        let translation = Translation::read(&bytes).map_err(|why| Failure::Usage(format!("{file} {why}")))?;
        stdout().write_all(translation.to_toml().as_bytes())?;
        translation.warnings().iter().for_each(|warning| warn(&printable(warning)));
        let invalid = |error| Failure::NotDone(format!("correct the result by hand: {error}"));
        translation.check().map(|()| Exit::Done).map_err(invalid)
    }
}

const EXAMPLES: &str = "\
Examples:
  logmesh import promtail.yaml > logmesh.toml
  logmesh run --config logmesh.toml

  logmesh import --from-loki http://loki:3100 --since 7d
  logmesh import --from-loki http://loki:3100 --from 2026-11-01 --tenant shop --query '{app=\"web\"}'

After an interruption, the same command continues.";
