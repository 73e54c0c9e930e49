//! `logmesh delete`: shows the log entries that match a query, and hides them on all nodes after a confirmation.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use clap::Args;
use logmesh::api::deletions::{DeleteRequest, DeleteStatus, PATH};
use logmesh::api::status::{Member, MemberState};
use logmesh_logql::{Expr, LabelPick, LogExpr, Stage, parse};
use logmesh_protocol::time::{TimeRange, Timestamp};
use serde::Deserialize;

use super::client::{Answer, Client, ClientError, Target};
use super::consent::ask;
use super::entries::{self, Direction, Output, StreamEntries, local_time};
use super::output::{Paint, human_count, printable, table, warn};
use super::period::{Period, now};
use super::query::error::located;
use super::{Exit, Failure, status};

/// Deletes log entries on all nodes, after showing them.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Delete {
    /// The entries to delete, as a LogQL query, such as '{app="web"} |= "password"'
    #[arg(value_name = "QUERY", required_unless_present_any = ["undo", "list"])]
    logql: Option<String>,
    #[command(flatten)]
    period: Period,
    /// Delete without asking
    #[arg(long, short)]
    yes: bool,
    /// Only show the entries, and delete nothing
    #[arg(long, requires = "logql")]
    dry_run: bool,
    /// List the deletions with their ids
    #[arg(long, conflicts_with = "logql")]
    list: bool,
    /// Undo the deletion with this id. This is possible for 24 hours
    #[arg(long, value_name = "ID", conflicts_with_all = ["logql", "list"])]
    undo: Option<String>,
    /// Delete entries of this tenant
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

impl Delete {
    /// Deletes, undoes a deletion, or lists all.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let node = Node { client: self.target.client(ANSWER_TIMEOUT)?, tenant: self.tenant.as_deref() };
        match (&self.logql, &self.undo) {
            (Some(logql), _) => self.delete(&node, logql),
            (None, Some(id)) => {
                let answer = node.client.delete(PATH, &[("request_id", id)], node.headers().as_slice())?;
                let reach = node.reach(&answer.accepted(&node.client)?);
                writeln!(io::stdout().lock(), "the deletion is undone; its entries are visible again {reach}")?;
                Ok(Exit::Done)
            }
            (None, None) => {
                write!(io::stdout().lock(), "{}", listed(&node.deletions()?))?;
                Ok(Exit::Done)
            }
        }
    }

    fn delete(&self, node: &Node<'_>, logql: &str) -> Result<Exit, Failure> {
        let range = self.period.range(now());
        let mut out = io::stdout().lock();
        let [start, end] = [range.start, range.end].map(|time| local_time(time.as_nanos()));
        match node.count(logql, &range)? {
            Some(0) => {
                warn("nothing was deleted: the query found no entries in this time range");
                return Ok(Exit::Done);
            }
            Some(count) => {
                let entries = if count == 1 { "entry" } else { "entries" };
                writeln!(out, "{} {entries} from {start} to {end}:", human_count(count))?;
                let (examples, style) = (node.examples(logql, &range)?, (Output::Default, Paint::stdout()));
                entries::print(&mut out, &examples, (Direction::Backward, EXAMPLES_MAX), style)?;
                if count > EXAMPLES_MAX {
                    writeln!(out, "…")?;
                }
            }
            None => {
                writeln!(out, "the entries from {start} to {end} are not shown, because this token cannot read them")?
            }
        }
        if self.dry_run || (!self.yes && !confirmed()?) {
            writeln!(out, "nothing was deleted")?;
            return Ok(if self.dry_run { Exit::Done } else { Exit::Failed });
        }
        let [start, end] = [range.start, range.end].map(seconds);
        let parameters = [("query", logql), ("start", &start), ("end", &end)];
        let answer = node.client.post(PATH, &parameters, node.headers().as_slice(), b"")?.accepted(&node.client)?;
        let made = node.deletions()?.into_iter().rfind(|deletion| deletion.query == logql);
        let undo = made.map_or_else(String::new, |made| {
            format!("; to undo this within 24 hours, run `logmesh delete --undo {}`", printable(&made.request_id))
        });
        writeln!(out, "deleted {}{undo}", node.reach(&answer))?;
        Ok(Exit::Done)
    }
}

/// The node that executes the command, and the tenant.
struct Node<'a> {
    client: Client,
    tenant: Option<&'a str>,
}

impl Node<'_> {
    fn headers(&self) -> Option<(&str, &str)> {
        self.tenant.map(|tenant| ("X-Scope-OrgID", tenant))
    }

    /// Returns the number of entries that match, or `None` if the token cannot read them. The range includes its end,
    /// as in a delete request.
    fn count(&self, logql: &str, range: &TimeRange) -> Result<Option<u64>, Failure> {
        #[derive(Deserialize)]
        struct Reply {
            data: Data,
        }
        #[derive(Deserialize)]
        struct Data {
            result: Vec<Sample>,
        }
        #[derive(Deserialize)]
        struct Sample {
            value: (f64, String),
        }
        let nanos = range.end.as_nanos().saturating_sub(range.start.as_nanos()).saturating_add(1);
        if nanos <= 0 {
            return Err(Failure::Usage("the time range is empty: --from is later than --to".to_owned()));
        }
        let query = match parse(logql) {
            Ok(Expr::Log(log)) => format!("sum(count_over_time({} [{nanos}ns]))", without_errors(log)),
            Ok(Expr::Metric(_)) => {
                return Err(Failure::Usage(
                    "a metric query selects no entries; use one such as '{app=\"web\"}'".into(),
                ));
            }
            // The node explains the error.
            Err(_) => logql.to_owned(),
        };
        let time = range.end.as_nanos().to_string();
        let answer = self.ask("/loki/api/v1/query", &[("query", &query), ("time", &time)]);
        if matches!(answer, Err(ClientError::Refused { status: 403, .. })) {
            return Ok(None);
        }
        let answer = answer.map_err(|error| located(logql, error))?;
        if answer.complete == Some(false) {
            warn("some nodes are away; a deletion also covers the matching entries that only they have");
        }
        let reply: Reply = answer.json(&self.client)?;
        Ok(Some(reply.data.result.first().and_then(|sample| sample.value.1.parse().ok()).unwrap_or(0)))
    }

    /// Returns the newest entries that match, at most [`EXAMPLES_MAX`].
    fn examples(&self, logql: &str, range: &TimeRange) -> Result<Vec<StreamEntries>, ClientError> {
        #[derive(Deserialize)]
        struct Reply {
            data: Data,
        }
        #[derive(Deserialize)]
        struct Data {
            result: Vec<StreamEntries>,
        }
        let (start, end) = (range.start.as_nanos().to_string(), range.end.as_nanos().saturating_add(1).to_string());
        let limit = EXAMPLES_MAX.to_string();
        let parameters = [("query", logql), ("start", &start), ("end", &end), ("limit", &limit)];
        Ok(self.ask("/loki/api/v1/query_range", &parameters)?.json::<Reply>(&self.client)?.data.result)
    }

    fn ask(&self, path: &str, parameters: &[(&str, &str)]) -> Result<Answer, ClientError> {
        self.client.get(path, parameters, self.headers().as_slice())?.accepted(&self.client)
    }

    /// Says on which nodes a deletion or its cancellation applies. A token may lack the right to list the members.
    fn reach(&self, answer: &Answer) -> String {
        reach(answer.copies, status::ask(&self.client).ok().as_ref().map(|(mesh, _)| &mesh.members[..]))
    }

    /// Returns the delete requests, oldest first.
    fn deletions(&self) -> Result<Vec<DeleteRequest>, ClientError> {
        self.ask(PATH, &[])?.json(&self.client)
    }
}

/// Removes the errors of parsers. Lines with an error are deleted too, but a metric query over them would fail.
fn without_errors(mut log: LogExpr) -> LogExpr {
    let errors = ["__error__", "__error_details__"].map(|name| LabelPick::Name(name.to_owned()));
    log.stages.push(Stage::Drop(errors.into()));
    log
}

/// Asks the user. Fails if there is no terminal to ask at.
fn confirmed() -> Result<bool, Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::Usage("nothing was deleted; add --yes to delete without a question".to_owned()));
    }
    Ok(ask("Delete them on all nodes?")?)
}

/// Says on which nodes a request applies that `copies` nodes have saved.
fn reach(copies: Option<u64>, members: Option<&[Member]>) -> String {
    let copies = copies.unwrap_or(1);
    let Some(members) = members else {
        let nodes = if copies == 1 { "node" } else { "nodes" };
        return format!("on {copies} {nodes}; any others follow when they are reached");
    };
    // A node that was given up may only be cut off, and still answer queries.
    let expected = || members.iter().filter(|member| member.state != MemberState::Departed || member.given_up);
    let nodes = expected().count() as u64;
    if copies >= nodes {
        return "on all nodes".to_owned();
    }
    let away = expected().filter(|member| !matches!(member.state, MemberState::Live | MemberState::Leaving));
    let away: Vec<_> =
        away.map(|member| printable(if member.name.is_empty() { &member.node } else { &member.name })).collect();
    let away = if away.is_empty() { String::new() } else { format!(" (away: {})", away.join(", ")) };
    format!("on {copies} of {nodes} nodes; the others follow when they are reached{away}")
}

fn listed(deletions: &[DeleteRequest]) -> String {
    if deletions.is_empty() {
        return "no deletions\n".to_owned();
    }
    let time = |seconds: f64| local_time((seconds * 1e9) as i64);
    let mut rows = vec![["id", "created", "from", "to", "can be undone", "query"].map(str::to_owned).to_vec()];
    rows.extend(deletions.iter().map(|deletion| {
        let undo = if deletion.status == DeleteStatus::Received { "yes" } else { "no" };
        vec![
            printable(&deletion.request_id),
            time(deletion.created_at),
            time(deletion.start_time),
            time(deletion.end_time),
            undo.to_owned(),
            printable(&deletion.query),
        ]
    }));
    table(&rows)
}

/// Returns a time in seconds with nine decimals.
fn seconds(time: Timestamp) -> String {
    let nanos = time.as_nanos().max(0);
    format!("{}.{:09}", nanos / 1_000_000_000, nanos % 1_000_000_000)
}

const EXAMPLES: &str = "\
Examples:
  # the entries of the last hour with a password
  logmesh delete '{app=\"web\"} |= \"password=\"'
  # all entries of an app from two hours
  logmesh delete '{app=\"web\"}' --from '2026-11-23 14:00' --to '2026-11-23 16:00'";
/// Number of entries to show before the question.
const EXAMPLES_MAX: u64 = 5;
/// Maximum time to wait for an answer. Longer than any sensible `query.timeout`.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_nodes_are_claimed_only_if_all_have_confirmed() {
        let members = r#"[{"state":"live"},{"name":"b","state":"live"},{"name":"c","state":"away"},
            {"name":"d","state":"departed","given_up":true},{"state":"departed"}]"#;
        let members: Vec<Member> = serde_json::from_str(members).unwrap();
        for (copies, members, said) in [
            (Some(2), Some(&members[..2]), "on all nodes"),
            (Some(1), Some(&members[..2]), "on 1 of 2 nodes; the others follow when they are reached"),
            (Some(2), Some(&members[..]), "on 2 of 4 nodes; the others follow when they are reached (away: c, d)"),
            (Some(2), None, "on 2 nodes; any others follow when they are reached"),
            (None, None, "on 1 node; any others follow when they are reached"),
        ] {
            assert_eq!(reach(copies, members), said);
        }
    }

    #[test]
    fn times_keep_their_nanoseconds() {
        assert_eq!(seconds(Timestamp::from_nanos(1_500_000_001)), "1.500000001");
        assert_eq!(seconds(Timestamp::from_nanos(-1)), "0.000000000");
    }
}
