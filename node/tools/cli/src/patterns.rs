//! `logmesh patterns`: counts lines by their constant words, and finds the patterns that earlier lines lack. It uses the
//! patterns of the alert condition `new_pattern`, because their counts are exact.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use clap::Args;
use logmesh_alerts::Patterns as Known;
use logmesh_api::slices::SliceState;
use logmesh_logql::{Expr, LogExpr, parse};
use logmesh_protocol::time::Timestamp;
use logmesh_settings::config::parse_duration;
use serde::Deserialize;
use serde_json::{Value, json};

use super::client::{Client, Target};
use super::entries::{exact_time, local_time};
use super::node_names::warn_with_names;
use super::output::{Colour, Paint, counted, human_count, printable, stdout, table, warn};
use super::period::{HasStart, Period, now, parse_time};
use super::query::{ANSWER_TIMEOUT, Waiting, get_when_ready};
use super::words::{Searching, Translated, is_words};
use super::{Exit, Failure};

/// Lists the patterns of lines.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Patterns {
    /// The lines to count, in words or in LogQL [default: all]
    #[arg(value_name = "QUERY", default_value = "", hide_default_value = true)]
    typed: String,
    /// Read QUERY as words, even if it looks like LogQL
    #[arg(long)]
    words: bool,
    /// List only the patterns that first occur after this time, such as 1h (ago) or '2026-11-23 14:00'. The week before it is
    /// compared, unless --since or --from sets the start
    #[arg(long, value_name = "TIME", value_parser = time_or_age)]
    new_since: Option<i64>,
    #[command(flatten)]
    has_start: HasStart,
    #[command(flatten)]
    period: Period,
    /// Maximum number of patterns to print
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Print nothing and exit with code 4 if the answer would be incomplete, for example because a node is away
    #[arg(long)]
    strict: bool,
    /// Print the list, its totals and its warnings as a JSON object
    #[arg(long)]
    json: bool,
    /// Count the logs of this tenant, or of several tenants separated by |
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

/// The result so far.
#[derive(Deserialize)]
struct Reply {
    data: Counts,
    #[serde(default)]
    warnings: Vec<String>,
    #[serde(default)]
    doubts: Vec<Value>,
    #[serde(flatten)]
    state: SliceState,
}

#[derive(Deserialize)]
struct Counts {
    lines: u64,
    distinct: usize,
    /// The most frequent patterns, with their numbers of lines.
    values: Vec<(String, u64)>,
}

type Range = Vec<(&'static str, String)>;

impl Patterns {
    /// Prints the list, and warns if it may be incomplete.
    pub(super) fn run(mut self) -> Result<Exit, Failure> {
        if let Some(since) = self.new_since {
            let start = self.has_start.0.then(|| self.period.range(now()).start);
            let start = start.unwrap_or(Timestamp::from_nanos(since).saturating_sub(BASELINE)).as_nanos();
            if start >= since || since >= self.period.range(now()).end.as_nanos() {
                return Err(Failure::Usage("--new-since must lie within the time range".to_owned()));
            }
            self.period.from = Some(start);
        }
        let (client, waiting) = (self.target.client(ANSWER_TIMEOUT)?, Waiting::begin());
        let (log, query) = self.log(&client)?;
        let recent = Period { from: self.new_since.or(self.period.from), ..self.period.clone() };
        let limit = if self.new_since.is_some() { u32::MAX } else { self.limit };
        let mut reply = self.count(&client, &log, recent.parameters(), limit)?;
        query.doubt(&mut reply.state.complete, &mut reply.warnings);
        let compared = self.new_since.map(|since| self.keep_new(&client, &log, since, &mut reply)).transpose()?;
        waiting.end();
        // A pattern can seem new only because its earlier lines are missing.
        let is_refused = compared == Some(None) || (self.strict && !reply.state.complete);
        if !is_refused {
            self.print(&mut reply, compared.flatten())?;
        }
        warn_with_names(&client, self.tenant.as_deref(), &reply.warnings);
        Ok(if is_refused { Exit::Incomplete } else { Exit::Done })
    }

    fn log(&self, client: &Client) -> Result<(LogExpr, Translated), Failure> {
        let searching = Searching { client, tenant: self.tenant.as_deref(), range: &self.period.parameters() };
        let is_words = self.words || !self.typed.contains('{') || is_words(&self.typed);
        let query = if is_words { searching.translate(&self.typed, "")? } else { Translated::typed(&self.typed) };
        match parse(&query.logql) {
            Ok(Expr::Log(log)) => Ok((log, query)),
            Ok(Expr::Metric(_)) => Err(Failure::Usage("patterns need a query that returns lines".to_owned())),
            Err(error) => Err(Failure::Usage(error.to_string())),
        }
    }

    fn count(&self, client: &Client, log: &LogExpr, mut range: Range, limit: u32) -> Result<Reply, Failure> {
        let query = format!("{log} | label_format {LABEL}=`{{{{ linePattern __line__ }}}}`");
        range.extend([("query", query), ("field", LABEL.to_owned()), ("limit", limit.to_string())]);
        let parameters = Vec::from_iter(range.iter().map(|(name, value)| (*name, value.as_str())));
        let tenant = self.tenant.as_deref().map(|tenant| ("X-Scope-OrgID", tenant));
        let lines = client.get_lines("/logmesh/v1/counts/values", &parameters, tenant.as_slice())?;
        let mut lines = lines.map_err(|answer| client.refused(answer.status.as_u16(), &answer.text()))?;
        loop {
            let reply: Reply = lines.parse_next()?;
            if reply.state.done {
                return Ok(reply);
            }
        }
    }

    /// Removes the patterns that occur before `since`, and their variants. Returns the time of the first line that the selected
    /// streams have in the range. Returns `None`, and adds a warning, if the earlier lines do not prove a pattern new.
    fn keep_new(&self, client: &Client, log: &LogExpr, since: i64, reply: &mut Reply) -> Result<Option<i64>, Failure> {
        let (start, end) = (exact_time(self.period.from.unwrap_or(since)), exact_time(since));
        let before = self.count(client, log, vec![("start", start.clone()), ("end", end.clone())], u32::MAX)?;
        let selector = log.selector.to_string();
        let asked = [("query", &*selector), ("start", &start), ("end", &end), ("direction", "forward"), ("limit", "1")];
        let oldest = get_when_ready(client, "/loki/api/v1/query_range", &asked, self.tenant.as_deref())?;
        let oldest: Value = oldest.accepted(client)?.json(client)?;
        let oldest = oldest["data"]["result"][0]["values"][0][0].as_str().and_then(|nanos| nanos.parse().ok());
        let lacks = [
            (
                !before.state.complete || before.doubts.iter().any(|doubt| doubt["gap"] == true),
                "the earlier lines are incomplete",
            ),
            (oldest.is_none(), "the selected streams have no earlier lines"),
            (before.data.distinct > before.data.values.len(), "the earlier lines have too many patterns; select fewer"),
            (reply.data.distinct > reply.data.values.len(), "the later lines have too many patterns; select fewer"),
        ];
        reply.warnings.retain(|warning| !before.warnings.contains(warning));
        reply.warnings.extend(before.warnings);
        if let Some((_, why)) = lacks.iter().find(|(is_lacking, _)| *is_lacking) {
            reply.warnings.push(format!("cannot tell which patterns are new: {why}"));
            return Ok(None);
        }
        let seen = BTreeSet::from_iter(before.data.values.iter().map(|(pattern, _)| pattern.as_str()));
        let mut known = Known::default();
        seen.iter().for_each(|pattern| known.add(pattern));
        let new = &mut reply.data.values;
        new.retain(|(pattern, _)| !seen.contains(pattern.as_str()));
        let variants = new.extract_if(.., |(pattern, _)| known.explain(pattern)).count();
        (reply.data.lines, reply.data.distinct) = (new.iter().map(|(_, lines)| lines).sum(), new.len());
        if variants > 0 {
            reply.warnings.push(format!("left out {} of earlier patterns", counted(variants, "variant")));
        }
        Ok(oldest)
    }

    fn print(&self, reply: &mut Reply, compared_from: Option<i64>) -> Result<(), Failure> {
        let Counts { lines, distinct, ref mut values } = reply.data;
        values.truncate(self.limit as usize);
        if distinct > values.len() {
            let (shown, all) = (human_count(values.len() as u64), human_count(distinct as u64));
            reply.warnings.push(format!("these are the {shown} most frequent of {all} patterns (--limit)"));
        }
        if self.json {
            let patterns =
                Vec::from_iter(values.iter().map(|(text, lines)| json!({ "pattern": text, "lines": lines })));
            let answer = json!({
                "patterns": patterns, "distinct": distinct, "lines": lines, "compared_from": compared_from.map(exact_time),
                "complete": reply.state.complete, "warnings": reply.warnings,
            });
            return Ok(writeln!(stdout(), "{answer}")?);
        }
        let mut total = format!("{} in {}", counted(distinct, "pattern"), counted(lines as usize, "line"));
        if let Some((from, to)) = compared_from.zip(self.new_since) {
            total += &format!(" that the stored lines from {} to {} lack", local_time(from), local_time(to));
        }
        if values.is_empty() {
            warn(&format!("found {total}"));
            return Ok(());
        }
        let dim = |text: &str| Paint::stdout().paint(Colour::Dim, text);
        let rows = values.iter().map(|(pattern, lines)| vec![human_count(*lines), printable(pattern)]);
        let rows = Vec::from_iter([vec![dim("LINES"), dim("PATTERN")]].into_iter().chain(rows));
        Ok(writeln!(stdout().with_colours(true), "{}{}", table(&rows), dim(&total))?)
    }
}

fn time_or_age(typed: &str) -> Result<i64, String> {
    parse_time(typed).or_else(|why| parse_duration(typed).map(|age| now().saturating_sub(age).as_nanos()).or(Err(why)))
}

/// The label with the pattern of a line.
const LABEL: &str = "line_pattern";
/// The default length of the time before `--new-since`, as in the alert condition.
const BASELINE: Duration = Duration::from_hours(7 * 24);
const EXAMPLES: &str = "\
Examples:
  logmesh patterns service:shop                   # what the service has written in the last hour
  logmesh patterns level:error --new-since 30m    # the errors that the week before lacks";
