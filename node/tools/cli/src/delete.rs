//! `logmesh delete`: shows the log entries that match a query, and hides or erases them on all nodes after a confirmation.

mod status;

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::ArgPredicate;
use clap::{ArgGroup, Args};
use logmesh_api::deletions::{
    DeleteRequest, DeleteStatus, ERASE_PATH, EXAMPLES_MAX, ErasureStatus, PATH, PREVIEW_PATH, Preview, RequestProgress,
    STATUS_PATH, count_query,
};
use logmesh_api::status::{Member, MemberState};
use logmesh_ingest::text::{read_all, read_line};
use logmesh_logql::{Expr, parse};
use logmesh_protocol::level::{Feature, FeatureOff};
use logmesh_protocol::time::{TimeRange, Timestamp};
use serde::Deserialize;

use super::client::{Answer, Client, ClientError, Target};
use super::consent::ask;
use super::entries::{self, Direction, Output, StreamEntries, local_time};
use super::output::{Paint, human_count, printable, stderr, stdout, table, warn};
use super::period::{HasStart, Period, now};
use super::query::error::located;
use super::shortening::Shortening;
use super::{Exit, Failure, scope};

/// Deletes log entries on all nodes, after showing them.
///
/// The entries are hidden at once, and erased from the disks and the archive after 24 hours.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(group(ArgGroup::new("selection").args(["logql", "query_file", "text"]).conflicts_with("action")))]
#[command(group(ArgGroup::new("action").args(["list", "status", "undo", "erase"])))]
#[command(mut_arg("since", |since| since.default_value_if("text", ArgPredicate::IsPresent, ALWAYS)))]
pub(super) struct Delete {
    /// The entries to delete, as a LogQL query, such as '{app="web"} |= "password"'. With -, the standard input has it
    #[arg(value_name = "QUERY", required_unless_present_any = ["action", "query_file", "text"])]
    logql: Option<String>,
    /// Read the query from this file
    #[arg(long, value_name = "FILE")]
    query_file: Option<PathBuf>,
    /// Delete this text instead of a query: from the lines, metadata and labels of all streams, and from alerts, views and the
    /// audit trail. This needs an admin, is secret, and covers all times by default. With -, the standard input has it
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true, conflicts_with = "to")]
    text: Option<String>,
    #[command(flatten)]
    has_start: HasStart,
    #[command(flatten)]
    period: Period,
    /// Delete without asking
    #[arg(long, short)]
    yes: bool,
    /// Only show the entries, and delete nothing
    #[arg(long, requires = "selection", conflicts_with = "action")]
    dry_run: bool,
    /// Erase the entries at once. This needs an admin, and cannot be undone. The command exits with 4 if matching entries
    /// stay before the default --since, or after the default --to
    #[arg(long, conflicts_with = "action")]
    now: bool,
    /// Keep the query out of lists and the audit trail, and store only hashes of its texts. This is the default
    #[arg(long, conflicts_with = "action")]
    secret: bool,
    /// Keep the query readable. It then stays in the audit trail, on the disks and in backups, also after the erasure
    #[arg(long, conflicts_with_all = ["action", "secret", "text"])]
    plain: bool,
    /// List the deletions with their ids
    #[arg(long)]
    list: bool,
    /// Show how far each deletion has come, and where its bytes remain
    #[arg(long)]
    status: bool,
    /// Undo the deletion with this id. This is possible for 24 hours
    #[arg(long, value_name = "ID")]
    undo: Option<String>,
    /// Erase the entries of the deletion with this id at once, like --now
    #[arg(long, value_name = "ID")]
    erase: Option<String>,
    /// Delete entries of this tenant
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

impl Delete {
    /// Deletes, erases or undoes a deletion, or lists all.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let node = Node { client: self.target.client(ANSWER_TIMEOUT)?, tenant: self.tenant.as_deref() };
        let text = match (self.query()?, &self.undo, &self.erase) {
            (Some(logql), ..) => return self.delete(&node, &logql),
            (None, _, Some(id)) => return self.erase(&node, id),
            (None, Some(id), None) => {
                let answer = node.client.delete(PATH, &[("request_id", id)], node.headers().as_slice())?;
                let reach = node.reach(&answer.accepted(&node.client)?);
                format!("the deletion is undone; its entries are visible again {reach}\n")
            }
            (None, None, None) if self.status => status::show(&node.status()?),
            (None, None, None) => listed(&node.deletions()?),
        };
        write!(stdout(), "{text}")?;
        Ok(Exit::Done)
    }

    /// Returns the query or the text, from wherever the user has put it.
    fn query(&self) -> Result<Option<String>, Failure> {
        let (stdin, noun) = (io::stdin(), self.parameter());
        let read = match (&self.query_file, self.logql.as_deref().or(self.text.as_deref())) {
            (Some(path), _) => File::open(path).and_then(|file| read_all(file, INPUT_BYTES_MAX)),
            (None, Some("-")) if stdin.is_terminal() => {
                let _ = write!(stderr(), "{noun}: ");
                read_line(stdin.lock())
            }
            (None, Some("-")) => read_all(stdin, INPUT_BYTES_MAX),
            (None, typed) => return Ok(typed.map(str::to_owned)),
        };
        let text = read.map_err(|error| Failure::Usage(format!("cannot read the {noun}: {error}")))?;
        match text.trim() {
            "" => Err(Failure::Usage(format!("the {noun} is empty"))),
            text => Ok(Some(text.to_owned())),
        }
    }

    /// Returns the name of the parameter that selects the entries.
    fn parameter(&self) -> &'static str {
        if self.text.is_some() { "text" } else { "query" }
    }

    fn delete(&self, node: &Node<'_>, logql: &str) -> Result<Exit, Failure> {
        let range = self.range()?;
        if self.text.is_some() {
            writeln!(stdout(), "{TEXT_NOTICE}")?;
        }
        let preview = self.preview(node, logql, &range)?;
        let has_entries = self.show_entries(&range, preview)?;
        let older = (self.text.is_none() && !self.has_start.0).then(|| self.older(node, logql, range.start)).flatten();
        let later = (self.text.is_none() && self.period.to.is_none()).then(|| self.later(node, logql)).flatten();
        older.iter().chain(&later).for_each(|left| warn(left));
        let done = if older.or(later).is_some() && self.now && !self.dry_run { Exit::Incomplete } else { Exit::Done };
        if !has_entries {
            return Ok(done);
        }
        let question = if self.now { erase_question() } else { format!("Delete them {}?", scope::nodes()) };
        if self.dry_run || (!self.yes && !confirmed(&question)?) {
            writeln!(stdout(), "nothing was deleted")?;
            return Ok(if self.dry_run { Exit::Done } else { Exit::Failed });
        }
        let made = self.submit(node, logql, &range)?;
        if made.text && !made.any_case {
            warn(&format!("{}. Delete the text again then", FeatureOff(Feature::TextsInAnyForm)));
            return Ok(if self.now { Exit::Incomplete } else { done });
        }
        Ok(done)
    }

    /// Returns the first and the last time to delete. As in a query, `--to` itself is not included.
    fn range(&self) -> Result<TimeRange, Failure> {
        let mut range = self.period.range(now());
        range.start = range.start.max(Timestamp::default());
        if (range.start..range.end).contains(&now()) {
            warn("the deletion of a query ends now; entries that are dated later stay, unless you use --text");
            range.end = now();
        } else if self.period.to.is_some() {
            range.end = range.end.saturating_sub(Duration::from_nanos(1));
        }
        let empty = || Failure::Usage("the time range is empty: --from is later than --to, or equal to it".to_owned());
        (range.start <= range.end).then_some(range).ok_or_else(empty)
    }

    /// Returns the parameters that select the entries. The times are in seconds.
    fn selection<'a>(&self, logql: &'a str, [start, end]: &'a [String; 2]) -> Vec<(&'static str, &'a str)> {
        let end = self.text.is_none().then_some(("end", end.as_str()));
        [(self.parameter(), logql), ("start", start.as_str())].into_iter().chain(end).collect()
    }

    /// Returns the entries that a request would delete. Keeps its query out of the audit trail if the request does.
    fn preview(&self, node: &Node<'_>, logql: &str, range: &TimeRange) -> Result<Preview, Failure> {
        if self.plain {
            return node.preview(logql, range);
        }
        match node.post(PREVIEW_PATH, &self.selection(logql, &[range.start, range.end].map(seconds))) {
            // A token that cannot delete may still look.
            Err(Failure::Client(ClientError::Refused { status: 403, .. }))
                if self.dry_run && self.text.is_none() && !self.secret =>
            {
                node.preview(logql, range)
            }
            Err(Failure::Client(ClientError::Refused { node, status, why })) if self.text.is_none() => {
                let why = why.trim_start_matches("parameter query: ").to_owned();
                Err(located(logql, ClientError::Refused { node, status, why }))
            }
            answer => Ok(answer?.json(&node.client)?),
        }
    }

    /// Returns a sentence about the matching entries before `start`, unless there are none.
    fn older(&self, node: &Node<'_>, logql: &str, start: Timestamp) -> Option<String> {
        let (end, length) = (start.saturating_sub(Duration::from_nanos(1)), Duration::from_hours(24 * OLDER_DAYS_MAX));
        let range = TimeRange { start: end.saturating_sub(length).max(Timestamp::default()), end };
        let (before, advice) = (local_time(start.as_nanos()), "to delete them too, add --since or --from");
        match self.preview(node, logql, &range) {
            Ok(Preview { count: Some(0), complete: true, .. }) => None,
            Ok(Preview { count: Some(count @ 1..), .. }) => {
                let entries = if count == 1 { "older entry matches and stays" } else { "older entries match and stay" };
                Some(format!(
                    "{} {entries}, from before {before}; {advice}, such as --since {OLDER_DAYS_MAX}d",
                    human_count(count)
                ))
            }
            Ok(_) | Err(_) => Some(format!("older entries may match and stay, from before {before}; {advice}")),
        }
    }

    /// Returns a sentence about the matching entries that are dated ahead, if there are any. A deletion of their times would
    /// also hide the entries that are yet to arrive.
    fn later(&self, node: &Node<'_>, logql: &str) -> Option<String> {
        let [start, end] = AHEAD.map(|ahead| now().saturating_add(ahead));
        let count = self.preview(node, logql, &TimeRange { start, end }).ok()?.count.filter(|count| *count > 0)?;
        let advice = "delete them when their time has come, or use --text";
        Some(format!("matching entries that are dated ahead stay: {}; {advice}", human_count(count)))
    }

    fn submit(&self, node: &Node<'_>, logql: &str, range: &TimeRange) -> Result<RequestProgress, Failure> {
        let (times, [now, secret]) =
            ([range.start, range.end].map(seconds), [self.now, !self.plain].map(|it| it.to_string()));
        let parameters = [self.selection(logql, &times), vec![("now", &*now), ("secret", &*secret)]].concat();
        let answer = node.post(STATUS_PATH, &parameters)?;
        let made: RequestProgress = answer.json(&node.client)?;
        let (id, tenant) = (printable(&made.request.request_id), node.tenant.map_or("", |_| " with the same --tenant"));
        let next = match self.now {
            true => erasing(),
            false => format!("to undo this within 24 hours, run `logmesh delete --undo {id}`{tenant}"),
        };
        writeln!(stdout(), "deleted {}; {next}", node.reach(&answer))?;
        Ok(made)
    }

    /// Prints the number of entries that a request would delete, and some of them. Returns false if there are none.
    fn show_entries(&self, range: &TimeRange, preview: Preview) -> Result<bool, Failure> {
        let mut out = stdout().with_colours(true);
        let [start, end] = [range.start, range.end].map(|time| local_time(time.as_nanos()));
        let Preview { count: Some(count), complete, examples } = preview else {
            let why =
                if self.text.is_some() { "the search for them has failed" } else { "this token cannot read them" };
            writeln!(out, "the entries from {start} to {end} are not shown, because {why}")?;
            return Ok(true);
        };
        if !complete {
            warn("some nodes are away; a deletion also covers the matching entries that only they have");
        }
        if count == 0 && complete && self.text.is_none() {
            let hidden =
                if self.now { "; for entries that are hidden already, see `logmesh delete --status`" } else { "" };
            warn(&format!("nothing was deleted: the query found no entries in this time range{hidden}"));
            return Ok(false);
        }
        writeln!(
            out,
            "{} {} from {start} to {end}:",
            human_count(count),
            if count == 1 { "entry" } else { "entries" }
        )?;
        let examples: Vec<StreamEntries> = serde_json::from_value(examples.into()).unwrap_or_default();
        let (shown, style) = (u64::from(EXAMPLES_MAX), (Output::Default, Paint::stdout()));
        entries::print(&mut out, &examples, (Direction::Backward, shown), style, &Shortening::default())?;
        if count > shown {
            writeln!(out, "…")?;
        }
        Ok(true)
    }

    fn erase(&self, node: &Node<'_>, id: &str) -> Result<Exit, Failure> {
        let mut out = stdout();
        let Some(deletion) = node.deletions()?.into_iter().find(|deletion| deletion.request_id == id) else {
            return Err(Failure::NotDone("no deletion has this id; see `logmesh delete --list`".to_owned()));
        };
        write!(out, "{}", listed(&[deletion]))?;
        if !self.yes && !confirmed(&erase_question())? {
            writeln!(out, "nothing was erased")?;
            return Ok(Exit::Failed);
        }
        let reach = node.reach(&node.post(ERASE_PATH, &[("request_id", id)])?);
        writeln!(out, "ordered {reach}; {}", erasing())?;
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

    /// Returns the entries that match, with the routes of queries. The range includes its end, as in a delete request.
    fn preview(&self, logql: &str, range: &TimeRange) -> Result<Preview, Failure> {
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
        let query = match parse(logql) {
            Ok(Expr::Log(log)) => count_query(log, range.start, range.end),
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
            return Ok(Preview::default());
        }
        let answer = answer.map_err(|error| located(logql, error))?;
        let reply: Reply = answer.json(&self.client)?;
        let count = reply.data.result.first().and_then(|sample| sample.value.1.parse().ok()).unwrap_or(0);
        let examples = if count > 0 { self.examples(logql, range)? } else { Vec::new() };
        Ok(Preview { count: Some(count), complete: answer.complete != Some(false), examples })
    }

    /// Returns the newest entries that match, at most [`EXAMPLES_MAX`].
    fn examples(&self, logql: &str, range: &TimeRange) -> Result<Vec<serde_json::Value>, ClientError> {
        #[derive(Deserialize)]
        struct Reply {
            data: Data,
        }
        #[derive(Deserialize)]
        struct Data {
            result: Vec<serde_json::Value>,
        }
        let (start, end) = (range.start.as_nanos().to_string(), range.end.as_nanos().saturating_add(1).to_string());
        let limit = EXAMPLES_MAX.to_string();
        let parameters = [("query", logql), ("start", &start), ("end", &end), ("limit", &limit)];
        Ok(self.ask("/loki/api/v1/query_range", &parameters)?.json::<Reply>(&self.client)?.data.result)
    }

    fn ask(&self, path: &str, parameters: &[(&str, &str)]) -> Result<Answer, ClientError> {
        self.client.get(path, parameters, self.headers().as_slice())?.accepted(&self.client)
    }

    /// Sends the parameters as a form, which proxies do not log.
    fn post(&self, path: &str, parameters: &[(&str, &str)]) -> Result<Answer, Failure> {
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish();
        let headers =
            Vec::from_iter(self.headers().into_iter().chain([("Content-Type", "application/x-www-form-urlencoded")]));
        Ok(self.client.post(path, &[], &headers, form.as_bytes())?.accepted(&self.client)?)
    }

    fn status(&self) -> Result<ErasureStatus, Failure> {
        Ok(self.ask(STATUS_PATH, &[])?.json(&self.client)?)
    }

    /// Says on which nodes a deletion or its cancellation applies. A token may lack the right to list the members.
    fn reach(&self, answer: &Answer) -> String {
        if scope::is_one_host() {
            return scope::nodes().to_owned();
        }
        reach(answer.copies, super::status::ask(&self.client).ok().as_ref().map(|(mesh, _)| &mesh.members[..]))
    }

    /// Returns the delete requests, oldest first.
    fn deletions(&self) -> Result<Vec<DeleteRequest>, ClientError> {
        self.ask(PATH, &[])?.json(&self.client)
    }
}

fn erase_question() -> String {
    let disks = if scope::is_one_host() { "the disk of this host only" } else { "all disks" };
    format!("Erase them from {disks}? This cannot be undone.")
}

/// Says what follows the order to erase, and which copies it does not reach.
fn erasing() -> String {
    let (subject, untouched) = match scope::is_one_host() {
        true => ("this host is", logmesh_api::scope::DELETION),
        false => ("the nodes are", status::UNTOUCHED),
    };
    format!("{subject} erasing the entries, and `logmesh delete --status` shows where bytes remain\n{untouched}")
}

/// Asks the user. Fails if there is no terminal to ask at.
fn confirmed(question: &str) -> Result<bool, Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::Usage("nothing was deleted; add --yes to delete without a question".to_owned()));
    }
    Ok(ask(question)?)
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
  logmesh delete '{app=\"web\"}' --from '2026-11-23 14:00' --to '2026-11-23 16:00'
  # a leaked password, from everywhere at once; type it at the prompt
  logmesh delete --text - --now";
/// The default of `--since` for a text. It reaches back to 1970.
const ALWAYS: &str = "36500d";
const TEXT_NOTICE: &str = "Besides the following entries, this covers those that have the text in an escaped or encoded form, or lack \
    the label service_name. Its erasure also blanks the text in the audit trail, alerts, views, dashboards, silences and baselines.";
/// How far back the command looks for older entries. By default, a query can cover ten years.
const OLDER_DAYS_MAX: u64 = 3_600;
/// The times that count as ahead, up to the greatest `limits.future_max`.
const AHEAD: [Duration; 2] = [Duration::from_secs(1), Duration::from_hours(24)];
/// Maximum size of a query that is read. The node accepts much less.
const INPUT_BYTES_MAX: u64 = 16 << 10;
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
