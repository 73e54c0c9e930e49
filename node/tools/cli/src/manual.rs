//! `logmesh completions` and `logmesh manual`: generate shell completions and manual pages from the help texts.

use std::io::Write;
use std::path::PathBuf;

use clap::{Args, Command};
use clap_complete::Shell;

use super::output::stdout;
use super::{Exit, Failure};

/// Prints the completions for a shell.
#[derive(Debug, Args)]
pub(super) struct Completions {
    /// The shell
    shell: Shell,
}

/// Writes a manual page for each command.
#[derive(Debug, Args)]
pub(super) struct Manual {
    /// The directory for the pages
    directory: PathBuf,
}

impl Completions {
    /// Prints the script.
    pub(super) fn run(self, mut definition: Command) -> Result<Exit, Failure> {
        // The generator panics if a write fails, so it gets a buffer.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut definition, "logmesh", &mut script);
        stdout().write_all(&script)?;
        Ok(Exit::Done)
    }
}

impl Manual {
    /// Creates the directory and writes the pages.
    pub(super) fn run(self, definition: Command) -> Result<Exit, Failure> {
        let failed = |source| Failure::File { what: format!("cannot write to {}", self.directory.display()), source };
        std::fs::create_dir_all(&self.directory).map_err(failed)?;
        clap_mangen::generate_to(definition, &self.directory).map_err(failed)?;
        Ok(Exit::Done)
    }
}
