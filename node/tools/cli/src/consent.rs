//! Shows the effect of a change before it is made, and asks if it can delete or hide logs.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use clap::Args;
use logmesh_api::changes::{Difference, Effect, Impact, TenantImpact, USER_HEADER, preview_path};
use logmesh_ingest::text::read_line;

use super::Failure;
use super::client::{Answer, Client, ClientError};
use super::output::{human_bytes, human_count, printable, stderr, stdout, warn};

/// The flags that decide whether a command goes on after it has shown its effect.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct Consent {
    /// Go on without asking. Without a terminal, the command never asks
    #[arg(long, short)]
    yes: bool,
    /// Only show the effect, and change nothing
    #[arg(long)]
    dry_run: bool,
}

/// A request that changes a rule, a limit, a class or a setting.
#[derive(Clone, Copy, Debug)]
pub(super) enum Request<'a> {
    Post(&'a str, &'a [(&'a str, &'a str)]),
    Delete(&'a str, &'a [(&'a str, &'a str)]),
}

impl Consent {
    /// Shows the effect of a request, and then sends it. Returns `None` after a dry run.
    pub(super) fn submit(self, client: &Client, request: Request<'_>) -> Result<Option<Answer>, Failure> {
        let effect = request.preview(client, &[]).map_err(Failure::of_arguments)?;
        if effect.harmful || self.dry_run || !effect.notes.is_empty() {
            print(&effect);
        }
        let subject = printable(&effect.difference.subject);
        let question = effect.harmful.then(|| format!("Change {subject} {}?", crate::scope::nodes()));
        if !self.is_given(question.as_deref())? {
            return Ok(None);
        }
        Ok(Some(request.send(client).map_err(Failure::of_arguments)?))
    }

    /// Tells whether a question gets an answer, from the user or from `--yes`. A dry run shows the effect of a yes.
    pub(super) fn is_available(self) -> bool {
        self.yes || self.dry_run || io::stdin().is_terminal()
    }

    /// Like [`Consent::is_given`], for a step that cannot be undone. Without a terminal, it needs `--yes`.
    pub(super) fn is_explicit(self, question: &str) -> Result<bool, Failure> {
        if !self.dry_run && !self.yes && !io::stdin().is_terminal() {
            return Err(Failure::NotDone(
                "nothing was changed; this cannot be undone, so confirm it with --yes".to_owned(),
            ));
        }
        self.is_given(Some(question))
    }

    /// Like [`Consent::is_explicit`], for a step that exposes secrets. `--yes` does not allow it; only an answer or `flag` does.
    pub(super) fn is_personal(self, question: &str, flag: &str) -> Result<bool, Failure> {
        if !self.dry_run && (self.yes || !io::stdin().is_terminal()) {
            return Err(Failure::NotDone(format!("nothing was changed; to go on nevertheless, add {flag}")));
        }
        self.is_given(Some(question))
    }

    /// Asks `question` if there is one and a terminal. Returns false in a dry run, and fails if the user declines.
    pub(super) fn is_given(self, question: Option<&str>) -> Result<bool, Failure> {
        if self.dry_run {
            say("nothing was changed, because of --dry-run\n");
            return Ok(false);
        }
        match question.filter(|_| !self.yes && io::stdin().is_terminal()) {
            Some(question) if !ask(question)? => Err(Failure::NotDone("nothing was changed".to_owned())),
            Some(_) | None => Ok(true),
        }
    }
}

impl Request<'_> {
    /// Returns the effect of the request.
    pub(super) fn preview(self, client: &Client, headers: &[(&str, &str)]) -> Result<Effect, ClientError> {
        let answer = match self {
            Self::Post(path, parameters) => client.post(&preview_path(path), parameters, headers, b""),
            Self::Delete(path, parameters) => client.delete(&preview_path(path), parameters, headers),
        }?;
        answer.accepted(client)?.json(client)
    }

    /// Makes the change. Names the user of this host for the history.
    pub(super) fn send(self, client: &Client) -> Result<Answer, ClientError> {
        let user = user();
        let header = user.as_deref().map(|user| (USER_HEADER, user));
        let answer = match self {
            Self::Post(path, parameters) => client.post(path, parameters, header.as_slice(), b""),
            Self::Delete(path, parameters) => client.delete(path, parameters, header.as_slice()),
        };
        answer?.accepted(client)
    }
}

/// Returns the name of the user of this host, for the history.
pub(super) fn user() -> Option<String> {
    let user = ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(|variable| std::env::var(variable).ok());
    user.filter(|user| user.bytes().all(|byte| byte.is_ascii_graphic()))
}

/// Prints an effect.
pub(super) fn print(effect: &Effect) {
    say(&(show(effect).join("\n") + "\n"));
    effect.warnings.iter().for_each(|warning| warn(&printable(warning)));
}

/// Returns the lines of an effect, without its warnings.
pub(super) fn show(effect: &Effect) -> Vec<String> {
    let mut lines = vec![show_difference(&effect.difference)];
    lines.extend(effect.impact.iter().flat_map(show_impact));
    let deleted = effect.deleted_bytes.filter(|bytes| *bytes > 0);
    lines.extend(deleted.map(|bytes| format!("Today, this node would lose about {}.", human_bytes(bytes))));
    lines.extend(effect.notes.iter().map(|note| printable(note)));
    lines
}

/// Returns a line such as `mesh.copies: 3 -> 2`.
pub(super) fn show_difference(Difference { subject, before, after }: &Difference) -> String {
    let [before, after] = [before, after].map(|value| value.as_deref().unwrap_or("(none)"));
    printable(&format!("{subject}: {before} -> {after}"))
}

/// Returns a line for each affected tenant, followed by its examples. Sums up the other tenants.
pub(super) fn show_impact(Impact { scope, outcome, tenants }: &Impact) -> Vec<String> {
    let (affected, others): (Vec<_>, Vec<_>) =
        tenants.iter().partition(|one| one.affected > 0 || one.sampled.is_some());
    let mut lines = Vec::new();
    for TenantImpact { tenant, records, affected, sampled, examples } in &affected {
        let (about, basis) = match sampled {
            Some(sampled) => ("about ", format!(", judging by the newest {}", human_count(*sampled))),
            None => ("", String::new()),
        };
        let percent = u128::from(*affected) * 100 / u128::from(*records).max(1);
        let (affected, records) = (human_count(*affected), human_count(*records));
        lines.push(format!("tenant {tenant}: {about}{affected} of {records} {scope} ({percent} %) {outcome}{basis}"));
        lines.extend(examples.iter().map(|example| format!("  {example}")));
    }
    let records = others.iter().fold(0_u64, |sum, one| sum.saturating_add(one.records));
    if tenants.is_empty() {
        lines.push(format!("no {scope} were found"));
    } else if records > 0 {
        let whose = if affected.is_empty() { "" } else { "other tenants: " };
        lines.push(format!("{whose}0 of {} {scope} {outcome}", human_count(records)));
    }
    lines.iter().map(|line| printable(line)).collect()
}

/// Asks the user at the terminal. The question goes to the standard error, which a pipe does not hide.
pub(super) fn ask(question: &str) -> io::Result<bool> {
    let _ = write!(stderr(), "{question} [y/N] ");
    let reply = read_line(io::stdin().lock())?;
    Ok(["y", "yes"].contains(&reply.trim().to_lowercase().as_str()))
}

/// Prints text before a command has done its work. Ignores errors, because a closed pipe would end the command with
/// success.
pub(super) fn say(text: &str) {
    let _ = stdout().write_all(text.as_bytes());
}

/// Maximum time to wait for an answer. A node examines logs for up to 20 seconds, and waits for its disk for up to 30.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_impact_says_whether_it_is_counted_or_estimated() {
        let (spared, hit) = (json!({"records": 5}), json!({"tenant": "a", "records": 2000, "affected": 1999}));
        let sampled = json!({"tenant": "b", "records": 9, "sampled": 3, "examples": ["x\u{1b}"]});
        for (tenants, expected) in [
            (json!([]), "no records were found"),
            (json!([spared, spared]), "0 of 10 records go"),
            (json!([spared, hit]), "tenant a: 1,999 of 2,000 records (99 %) go|other tenants: 0 of 5 records go"),
            (json!([sampled]), "tenant b: about 0 of 9 records (0 %) go, judging by the newest 3|  x\u{fffd}"),
        ] {
            let impact = serde_json::from_value(json!({"scope": "records", "outcome": "go", "tenants": tenants}));
            assert_eq!(show_impact(&impact.unwrap()).join("|"), expected);
        }
    }
}
