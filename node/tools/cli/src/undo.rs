//! `logmesh undo`: takes back the last change of a rule, a limit, a retention class or a mesh-wide setting.

use std::io::Write;

use clap::Args;
use logmesh_api::changes::UNDO_PATH;

use super::client::Target;
use super::consent::{self, ANSWER_TIMEOUT, Consent, Request, say};
use super::history::local_time;
use super::output::{printable, stdout};
use super::{Exit, Failure};

/// Takes the last change back.
#[derive(Debug, Args)]
pub(super) struct Undo {
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    target: Target,
}

impl Undo {
    /// Shows the last change and the effect of undoing it. Always asks in a terminal, because the change can be another
    /// person's.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let effect = Request::Post(UNDO_PATH, &[]).preview(&client, &[])?;
        let last =
            effect.undoes.as_ref().ok_or_else(|| Failure::NotDone("the node names no change to undo".to_owned()))?;
        let (subject, user, node) = (printable(&last.difference.subject), printable(&last.user), printable(&last.node));
        say(&format!("{user} changed {subject} on node {node} at {}. Undoing it means:\n", local_time(&last.time)));
        consent::print(&effect);
        if self.consent.is_given(Some(&format!("Undo this change {}?", crate::scope::nodes())))? {
            // With the id, a change that arrives during the question is not undone in its place.
            Request::Post(UNDO_PATH, &[("id", &last.id)]).send(&client)?;
            writeln!(stdout(), "the change of {subject} is undone; {}", crate::scope::others())?;
        }
        Ok(Exit::Done)
    }
}
