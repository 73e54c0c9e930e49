//! `logmesh set`: changes a mesh-wide setting on all nodes while they run.

use std::io::Write;

use clap::Args;
use logmesh_api::settings;

use super::client::Target;
use super::consent::{ANSWER_TIMEOUT, Consent, Request};
use super::output::{printable, stdout};
use super::{Exit, Failure};

/// Changes a mesh-wide setting on all nodes while they run.
#[derive(Debug, Args)]
pub(super) struct Set {
    /// The setting: mesh.copies, mesh.retention, mesh.standin_after or mesh.depart_after. `logmesh config --reference`
    /// explains them
    name: String,
    /// The new value, such as 3 for mesh.copies or 30d for mesh.retention
    value: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    target: Target,
}

impl Set {
    /// Changes the setting on one node, which informs the others.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let parameters = [("name", self.name.as_str()), ("value", self.value.as_str())];
        if self.consent.submit(&client, Request::Post(settings::PATH, &parameters))?.is_none() {
            return Ok(Exit::Done);
        }
        let (name, value) = (printable(&self.name), printable(&self.value));
        let away = if crate::scope::is_one_host() { "" } else { ", and those that are away when they return" };
        writeln!(stdout(), "{name} is {value} now; {}{away}", crate::scope::others())?;
        Ok(Exit::Done)
    }
}
