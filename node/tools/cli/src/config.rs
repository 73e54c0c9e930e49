//! `logmesh config`: prints and checks the settings that `logmesh run` would use.

use std::io::Write;

use clap::Args;
use logmesh_settings::config::{Loaded, reference};

use super::output::{stdout, warn};
use super::run::Flags;
use super::{Exit, Failure};

/// Prints the settings that `logmesh run` would use with the same flags.
#[derive(Debug, Args)]
pub(super) struct ShowConfig {
    #[command(flatten)]
    flags: Flags,
    /// Print the settings as JSON
    #[arg(long)]
    json: bool,
    /// Print a configuration file that explains every setting and shows its default
    #[arg(long, conflicts_with = "json")]
    reference: bool,
}

impl ShowConfig {
    /// Prints the settings. Fails if they are not valid.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let mut out = stdout();
        if self.reference {
            out.write_all(reference().as_bytes())?;
            return Ok(Exit::Done);
        }
        let typed = self.flags.typed();
        Loaded::warnings(&typed).iter().for_each(|warning| warn(warning));
        let loaded = Loaded::load(&typed)?;
        if self.json {
            writeln!(out, "{:#}", loaded.to_json())?;
        } else {
            out.write_all(loaded.to_toml().as_bytes())?;
        }
        out.flush()?;
        loaded.admit()?;
        Ok(Exit::Done)
    }
}
