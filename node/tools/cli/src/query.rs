//! `logmesh query`: runs a search in words or a LogQL query on the whole mesh, and says if the answer may be incomplete.

mod context;
pub(super) mod error;
mod explain;
mod hints;
mod pages;
mod replies;
pub(super) mod table;
mod waiting;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use logmesh_analysis::question::is_question;
use logmesh_api::hosts::RECENT;
use logmesh_logql::{Expr, MetricExpr, VectorOp, dynamic_step, parse};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_settings::config::{parse_duration, show_duration};

use self::error::located;
use self::hints::Asked;
use self::pages::{Edge, PAGE_ENTRIES_MAX, Pages};
pub(super) use self::replies::get_when_ready;
use self::replies::{Found, Part, Replies, Reply, Request, Route, Summary};
pub(super) use self::waiting::Waiting;
use super::client::{Client, ClientError, Target};
use super::entries::{self, Direction, Output};
use super::node_names::{NodeNames, warn_with_names};
use super::output::{Colour, Paint, human_bytes, human_count, human_duration, stderr, stdout, warn};
use super::period::{Period, now};
use super::samples;
use super::shortening::Shortening;
use super::tail::Follow;
use super::words::{Searching, Translated, is_words, warn_of_arithmetic};
use super::{Exit, Failure};

/// Searches the logs of all nodes.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Query {
    /// Words to search for, such as 'timeout -health status:>=500', or LogQL, such as '{app="web"} |= "error"'. Stages
    /// such as '| stats count() by path' make a table
    #[arg(value_name = "QUERY")]
    logql: String,
    /// Read QUERY as words, even if it is valid LogQL or looks like it
    #[arg(long)]
    words: bool,
    #[command(flatten)]
    period: Period,
    /// Maximum number of log entries to print. Any number is possible, except with --json and --explain [default: 100, or
    /// 10000 rows of a table]
    #[arg(long)]
    limit: Option<u64>,
    /// Print the newest entries first (backward) or the oldest first (forward). If there are more than --limit, only
    /// the first ones in this order are printed
    #[arg(long, value_enum, default_value_t = Direction::Backward, hide_possible_values = true)]
    direction: Direction,
    #[command(flatten)]
    context: context::Context,
    /// For metric queries, such as count_over_time: the time between two results [default: a 250th of the time range]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    step: Option<Duration>,
    /// For metric queries: print only the results at one time, --to. The range in the query says how far back it counts
    #[arg(long, conflicts_with_all = ["since", "from", "step", "follow"])]
    instant: bool,
    /// Print nothing and exit with code 4 if the answer would be incomplete, for example because a node is away.
    /// With --strict=forwarders, also if a forwarder is late or silent. The command then waits until all forwarders have
    /// reported for the end of the time range.
    #[arg(long, value_enum, value_name = "forwarders", hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "members")]
    strict: Option<Strictness>,
    /// What to print of each entry: time, labels and line (default), only the line (raw), or all three as a JSON object
    /// (jsonl). A table has aligned columns with units (default), or plain values (csv, jsonl, and raw with tabs)
    #[arg(long, value_enum, default_value_t = Output::Default, hide_possible_values = true)]
    output: Output,
    #[command(flatten)]
    shortening: Shortening,
    /// Print the whole response of the node as JSON. Its `warnings` also say if --limit has cut it
    #[arg(long, conflicts_with = "output")]
    json: bool,
    /// After the result, print to the standard error how the query was answered: the blocks skipped and why, the columns
    /// read, the time by stage and node, and hints for a faster query
    #[arg(long, conflicts_with = "follow")]
    explain: bool,
    /// Continue to print new entries as they arrive, like `logmesh tail`
    #[arg(long, short, conflicts_with_all = ["from", "to", "direction", "step", "strict", "json"])]
    follow: bool,
    /// With --follow: hold back new entries for this time (at most 5s), so that entries from different nodes are
    /// printed in order of time
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = parse_duration, requires = "follow")]
    delay_for: Duration,
    /// Search the logs of this tenant, or of several tenants separated by |
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

/// The hosts whose records an answer must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Strictness {
    Members,
    Forwarders,
}

impl Query {
    /// Runs the query, prints the result, and warns if it may be incomplete.
    pub(super) fn run(mut self) -> Result<Exit, Failure> {
        if self.strict == Some(Strictness::Forwarders) {
            // An end that moves with each attempt would always lie after the latest reports.
            self.period.to.get_or_insert(now().as_nanos());
        }
        if self.output == Output::Csv || (!self.words && is_question(&self.logql)) {
            return self.ask();
        }
        if self.follow {
            let (typed, tenant, target) = (self.logql.as_str(), self.tenant.as_deref(), &self.target);
            let Self { period: Period { since, .. }, words, delay_for, output, ref shortening, .. } = self;
            let limit = self.limit();
            return Follow { typed, words, since, limit, delay_for, output, shortening, tenant, target }.run();
        }
        let is_words = self.words || (is_words(&self.logql) && !(self.instant && parse(&self.logql).is_ok()));
        if self.instant && (is_words || matches!(parse(&self.logql), Ok(Expr::Log(_)))) {
            let example = "'sum(count_over_time({app=\"web\"}[1h]))'";
            return Err(Failure::Usage(format!("--instant needs a metric query, such as {example}")));
        }
        let (mut client, range, tenant) =
            (self.target.client(ANSWER_TIMEOUT)?, self.period.parameters(), self.tenant.clone());
        // The user has not asked for the fields that the translation of words extracts.
        client.categorizes = is_words && !self.json;
        let (searching, typed) =
            (Searching { client: &client, tenant: tenant.as_deref(), range: &range }, self.logql.clone());
        let query = if is_words { searching.translate_aloud(&typed)? } else { Translated::typed(&typed) };
        self.logql.clone_from(&query.logql);
        warn_of_arithmetic(&self.logql);
        self.context.check(&self.logql)?;
        let (parameters, waiting) = (self.parameters(now()), Waiting::begin());
        let Some((mut last, count, cut)) = self.print_all(&client, &query, &parameters, &waiting)? else {
            return Ok(Exit::Incomplete);
        };
        if self.context.is_wanted() && !self.print_context(&client, &mut last, cut.as_deref(), &waiting)? {
            return Ok(Exit::Incomplete);
        }
        let took = waiting.end();
        self.shortening.explain();
        if count == 0 {
            let why = is_words.then(|| searching.why(&typed).ok()).flatten().filter(|why| !why.is_empty());
            let why = why.or_else(|| self.explain_no_data(&client, &parameters));
            let why = why.map_or_else(String::new, |why| format!(": {why}"));
            warn(&format!("the query found no data in this time range{why}"));
        }
        cut.iter().for_each(|cut| warn(cut));
        if let Some(explanation) = last.data.stats.explain.as_ref().filter(|_| self.explain) {
            let names = NodeNames::of(&client, tenant.as_deref());
            write!(stderr(), "{}", explain::show(explanation, &names))?;
        } else {
            tell_work(took, &last.data.stats.summary);
        }
        // The exit code reports success even if records may be missing, because the user did not ask for `--strict`.
        warn_with_names(&client, tenant.as_deref(), &last.warnings);
        if !last.state.complete && last.warnings.is_empty() {
            warn("the answer may be incomplete");
        }
        Ok(Exit::Done)
    }

    /// Sends the query, in pages if it asks for more entries than a node returns at once.
    fn send<'a>(
        &'a self,
        client: &'a Client,
        parameters: &'a [(&'static str, String)],
    ) -> Result<Replies<'a>, Failure> {
        let is_paged = matches!(parse(&self.logql), Ok(Expr::Log(_))) && !self.json && !self.explain;
        // `--strict` and `--json` print all of an answer or nothing. Slices would count a block several times.
        let is_watched = io::stdout().is_terminal() && io::stderr().is_terminal();
        let is_instant_log = self.instant && is_paged;
        let wants_interim = is_watched && self.strict.is_none() && !self.json && !self.explain && !is_instant_log;
        let route = match (self.instant, is_paged && self.strict.is_none()) {
            (true, _) => Route::Instant,
            (false, true) => Route::Search,
            (false, false) => Route::Range,
        };
        let request = Request { route, wants_interim, ..self.request(client, parameters) };
        let pages = || Replies::Pages(self.pages(client, parameters, self.period.range(now())));
        if is_paged && self.limit() >= PAGE_ENTRIES_MAX {
            return Ok(pages());
        }
        Ok(match request.send()? {
            Replies::Whole(answer) if is_paged && answer.status == 400 && self.limit() > 1 => pages(),
            replies => replies,
        })
    }

    fn request<'a>(&'a self, client: &'a Client, parameters: &'a [(&'static str, String)]) -> Request<'a> {
        // One more entry than the limit shows whether there are more.
        let (tenant, limit, spare) = (self.tenant.as_deref(), self.limit(), u64::from(!self.json && self.limit() > 0));
        Request { client, route: Route::Range, wants_interim: false, parameters, tenant, limit, spare }
    }

    fn pages<'a>(
        &'a self,
        client: &'a Client,
        parameters: &'a [(&'static str, String)],
        range: TimeRange,
    ) -> Pages<'a> {
        Pages::new(self.request(client, parameters), self.direction, range, self.period.to.is_some())
    }

    /// Returns a sentence if the limit has cut an answer of `count` entries. JSON has no spare entry, and neither has an answer
    /// at the maximum of the node, so `has_more` asks again.
    fn cut(&self, count: u64, has_more: impl FnOnce() -> Result<bool, ClientError>) -> Option<String> {
        let verb = match if count == self.limit() && count > 0 { has_more() } else { Ok(count > self.limit()) } {
            Ok(false) => return None,
            Ok(true) => "are",
            Err(_) => "may be",
        };
        let kept = if self.direction == Direction::Backward { "newest" } else { "oldest" };
        Some(format!("there {verb} more entries; these are the {kept} {} (--limit)", human_count(self.limit())))
    }

    /// Prints each reply when it arrives. Returns the last one with all warnings, the number of entries or series in all
    /// of them, and the sentence about a cut. With `--strict`, prints only at the end, and returns `None` if the answer is incomplete.
    fn print_all(
        &self,
        client: &Client,
        query: &Translated,
        parameters: &[(&'static str, String)],
        waiting: &Waiting,
    ) -> Result<Option<(Reply, u64, Option<String>)>, Failure> {
        let (range, mut edge) = (self.period.range(now()), Edge::default());
        let (mut replies, mut text, mut count) = (self.send(client, parameters)?, Vec::new(), 0);
        let (mut warnings, mut is_complete) = (Vec::new(), true);
        let deadline = Instant::now() + REPORTS_WAIT_MAX;
        loop {
            let mut reply = match self.next_reply(client, &mut replies, waiting) {
                Err(ClientError::Incomplete { why })
                    if why.contains(RECENT) && count == 0 && Instant::now() < deadline =>
                {
                    std::thread::sleep(REPORTS_PAUSE);
                    replies = self.send(client, parameters)?;
                    continue;
                }
                Err(ClientError::Incomplete { why }) if self.strict.is_some() => {
                    waiting.suspend(|| warn_with_names(client, self.tenant.as_deref(), &[why]));
                    return Ok(None);
                }
                reply => reply.map_err(|error| located(&self.logql, error))?,
            };
            query.doubt(&mut reply.state.complete, &mut reply.warnings);
            if self.strict.is_some() && query.has_gap {
                waiting.suspend(|| warn_with_names(client, self.tenant.as_deref(), &reply.warnings));
                return Ok(None);
            }
            self.rank(&mut reply.data.found);
            edge.advance(&reply.data.found, self.direction);
            let is_last = reply.state.done && matches!(reply.data.found, Found::Streams(_));
            let has_more = || edge.has_more(self.pages(client, parameters, range));
            let cut = is_last.then(|| self.cut(count + reply.data.found.len(), has_more)).flatten();
            match &replies {
                _ if self.context.is_wanted() => self.context.note(&reply.data.found),
                Replies::Whole(answer) if self.json => text = amended(&answer.body, query, &reply, cut.as_deref()),
                Replies::Whole(_) | Replies::Parts(_) | Replies::Pages(_) => {
                    self.print(&mut text, &reply.data.found, self.limit().saturating_sub(count), Paint::stdout())?;
                }
            }
            if self.strict.is_none() || reply.state.done {
                let (mut out, text) =
                    (stdout().with_colours(self.output == Output::Default && !self.json), std::mem::take(&mut text));
                waiting.suspend(|| out.write_all(&text).and_then(|()| out.flush()))?;
            }
            count += reply.data.found.len();
            if matches!(replies, Replies::Pages(_)) {
                reply.warnings.retain(|warning| !warnings.contains(warning));
                warnings.append(&mut reply.warnings);
                is_complete &= reply.state.complete;
                (reply.warnings, reply.state.complete) = (warnings.clone(), is_complete);
            }
            if reply.state.done {
                return Ok(Some((reply, count, cut)));
            }
        }
    }

    /// Waits for the next reply. Meanwhile, shows for whom the node waits, and what the other nodes have.
    fn next_reply(&self, client: &Client, replies: &mut Replies<'_>, waiting: &Waiting) -> Result<Reply, ClientError> {
        let (mut names, mut interim) = (None, Vec::new());
        loop {
            match replies.next(client)? {
                Part::Waiting(nodes) => {
                    let names = names.get_or_insert_with(|| NodeNames::of(client, self.tenant.as_deref()));
                    waiting.name(&Vec::from_iter(nodes.iter().map(|node| names.name(node))));
                }
                Part::Interim(mut found) => {
                    self.rank(&mut found);
                    // Writing to memory succeeds.
                    let _ = self.print(&mut interim, &found, self.limit(), Paint::plain());
                    waiting.preview(&interim);
                }
                Part::Reply(reply) => {
                    waiting.name(&[]);
                    // Lines that the node has found stay until those of the answer replace them.
                    if reply.data.found.len() > 0 {
                        waiting.preview(&[]);
                    }
                    return Ok(*reply);
                }
            }
        }
    }

    /// Sorts the result of `topk` or `bottomk` by its values. A node sorts it by its labels.
    fn rank(&self, found: &mut Found) {
        let Ok(Expr::Metric(MetricExpr::Vector(outer))) = parse(&self.logql) else { return };
        let sign = match outer.op {
            VectorOp::Topk | VectorOp::ApproxTopk => 1.0,
            VectorOp::Bottomk => -1.0,
            _ => return,
        };
        match found {
            Found::Matrix(series) => samples::rank_matrix(series, sign),
            Found::Vector(vector) => samples::rank_vector(vector, sign),
            Found::Streams(_) | Found::Scalar(_) => {}
        }
    }

    fn explain_no_data(&self, client: &Client, parameters: &[(&'static str, String)]) -> Option<String> {
        let parameters = parameters.iter().map(|(name, value)| (*name, value.as_str())).collect();
        Asked { client, logql: &self.logql, tenant: self.tenant.as_deref(), parameters }.explain()
    }

    fn parameters(&self, now: Timestamp) -> Vec<(&'static str, String)> {
        let mut parameters = vec![("query", self.logql.clone())];
        if self.instant {
            parameters.extend(self.period.to.map(|to| ("time", to.to_string())));
        } else {
            let is_metric = matches!(parse(&self.logql), Ok(Expr::Metric(_)));
            let whole_steps = if is_metric { self.whole_steps(now) } else { None };
            parameters.extend(whole_steps.unwrap_or_else(|| self.time_as_typed()));
        }
        let direction = match self.direction {
            Direction::Forward => "forward",
            Direction::Backward => "backward",
        };
        parameters.push(("direction", direction.to_owned()));
        parameters.extend(self.strictness());
        parameters
    }

    fn strictness(&self) -> Option<(&'static str, String)> {
        self.strict.map(|it| ("strict", if it == Strictness::Members { "true" } else { "forwarders" }.to_owned()))
    }

    fn limit(&self) -> u64 {
        self.limit.unwrap_or(100)
    }

    fn time_as_typed(&self) -> Vec<(&'static str, String)> {
        self.period.parameters().into_iter().chain(self.step.map(|step| ("step", show_duration(step)))).collect()
    }

    /// Returns the time range and the step of a metric query, or `None` if the node would refuse them.
    ///
    /// A node evaluates the query at the start of the range and then after each step. The range is therefore shortened
    /// to a whole number of steps, so that the last evaluation covers the newest lines. Without `--to`, the node's
    /// clock determines the end, because this machine's clock may be behind.
    fn whole_steps(&self, now: Timestamp) -> Option<Vec<(&'static str, String)>> {
        let range = self.period.range(now);
        let TimeRange { start, end } = range;
        let step = self.step.unwrap_or_else(|| dynamic_step(&range));
        let length = u64::try_from(end.as_nanos().checked_sub(start.as_nanos())?).ok()?;
        let rest = length.checked_rem(u64::try_from(step.as_nanos()).ok()?)?;
        let length = Duration::from_nanos(length - rest);
        let mut parameters = match self.period.to {
            Some(to) => vec![("start", end.saturating_sub(length).as_nanos().to_string()), ("end", to.to_string())],
            None => vec![("since", show_duration(length))],
        };
        parameters.push(("step", show_duration(step)));
        Some(parameters)
    }

    fn print(&self, out: &mut impl Write, found: &Found, entries_max: u64, paint: Paint) -> io::Result<()> {
        let (how, shortening) = ((self.output, paint), &self.shortening);
        match found {
            Found::Streams(streams) => entries::print(out, streams, (self.direction, entries_max), how, shortening),
            Found::Matrix(series) => samples::print(out, &samples::of_matrix(series), how, shortening),
            Found::Vector(vector) => samples::print(out, &samples::of_vector(vector), how, shortening),
            Found::Scalar(point) => samples::print(out, &samples::of_scalar(point, &BTreeMap::new()), how, shortening),
        }
    }
}

/// Returns the response of a node as a line. It also tells a gap of the translation, and the sentence about a `cut`.
fn amended(body: &[u8], query: &Translated, reply: &Reply, cut: Option<&str>) -> Vec<u8> {
    let amend = || {
        let mut json: serde_json::Map<_, _> = serde_json::from_slice(body).ok()?;
        json.insert("warnings".to_owned(), reply.warnings.iter().map(String::as_str).chain(cut).collect());
        json.get_mut("complete").into_iter().for_each(|it| *it = reply.state.complete.into());
        serde_json::to_vec(&json).ok()
    };
    [(query.has_gap || cut.is_some()).then(amend).flatten().as_deref().unwrap_or(body), b"\n"].concat()
}

/// Prints how much a slow query has read.
fn tell_work(took: Duration, summary: &Summary) {
    if took < LONG_QUERY || !io::stderr().is_terminal() {
        return;
    }
    let (bytes, lines) = (human_bytes(summary.total_bytes_processed), human_count(summary.total_lines_processed));
    let text = format!("{bytes} in {lines} lines scanned in {}", human_duration(took));
    let _ = writeln!(stderr().with_colours(true), "{}", Paint::stderr().paint(Colour::Dim, &text));
}

/// Maximum wait for the reports of forwarders. It exceeds the largest `forward.report_interval`.
const REPORTS_WAIT_MAX: Duration = Duration::from_secs(75);
const REPORTS_PAUSE: Duration = Duration::from_millis(500);
const EXAMPLES: &str = "\
Examples:
  # the lines of the last hour with both words, in any order and case
  logmesh query 'connection refused'
  # a phrase, without a word, and with a field above a number
  logmesh query '\"card declined\" -test status:>=500'
  # a table: requests, p95 and the share of errors by route
  logmesh query 'service:nginx | stats count(), p95(rt), share(status:5xx) by route(path)'
  # chosen columns of each line, for a spreadsheet
  logmesh query 'level:error | table time, host, msg' --output csv
  # the entries of the last hour with the label app=web
  logmesh query '{app=\"web\"}'
  # the lines of the last day that contain \"error\"
  logmesh query '{app=\"web\"} |= \"error\"' --since 1d
  # JSON lines whose field `status` is 500 or more
  logmesh query '{app=\"web\"} | json | status >= 500'
  # the number of lines every five minutes, for each app
  logmesh query 'sum by (app) (count_over_time({app=~\".+\"}[5m]))' --step 5m
  # the number of lines in the last day, for each app
  logmesh query 'sum by (app) (count_over_time({app=~\".+\"}[1d]))' --instant";
/// Duration above which a query prints how much it has read.
const LONG_QUERY: Duration = Duration::from_secs(1);
/// Maximum time to wait for an answer. Longer than any sensible `query.timeout`.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        query: Query,
    }

    fn query(arguments: &[&str]) -> Query {
        query_of("{a=\"b\"}", arguments)
    }

    fn query_of(logql: &str, arguments: &[&str]) -> Query {
        Line::try_parse_from([&["query", logql], arguments].concat()).unwrap().query
    }

    /// Returns the parameters of the request, except the query. The current time is 100,000 seconds after 1970.
    fn asked(logql: &str, arguments: &[&str]) -> String {
        let pairs = query_of(logql, arguments).parameters(Timestamp::from_nanos(100_000_000_000_000));
        pairs.iter().skip(1).map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
    }

    fn printed(arguments: &[&str], reply: &str) -> String {
        let reply: Reply = serde_json::from_str(reply).unwrap();
        let mut out = Vec::new();
        query(arguments).print(&mut out, &reply.data.found, u64::MAX, Paint::plain()).unwrap();
        String::from_utf8(out).unwrap()
    }

    const STREAMS: &str = r#"{"status":"success","data":{"resultType":"streams","result":[
        {"stream":{"app":"a"},"values":[["3","third"],["1","first"]]},
        {"stream":{"app":"b"},"values":[["2","sec\u001bond",{}]]}],"stats":{}},"warnings":["one is away"]}"#;

    #[test]
    fn entries_of_all_streams_are_merged_in_order_of_time() {
        assert_eq!(printed(&["--output", "raw"], STREAMS), "third\nsec\x1bond\nfirst\n");
        assert_eq!(printed(&["--output", "raw", "--direction", "forward"], STREAMS), "first\nsec\x1bond\nthird\n");
        let whole = printed(&[], STREAMS);
        assert!(whole.contains("{app=\"b\"} sec\u{fffd}ond\n"), "{whole}");
        let first = printed(&["--output", "jsonl"], STREAMS).lines().next().unwrap().to_owned();
        assert_eq!(first, r#"{"labels":{"app":"a"},"line":"third","timestamp":"3"}"#);
    }

    #[test]
    fn numbers_of_every_kind_are_shown() {
        let matrix = r#"{"data":{"resultType":"matrix","result":[{"metric":{"a":"b"},"values":[[1.5,"2"]]}]}}"#;
        let text = printed(&[], matrix);
        assert!(text.contains(":01.500") && text.ends_with("b  2\n"), "{text}");
        let vector = r#"{"data":{"resultType":"vector","result":[{"metric":{},"value":[1,"7"]}]}}"#;
        assert_eq!(printed(&["--output", "raw"], vector), "7\n");
        assert_eq!(printed(&["--output", "raw"], r#"{"data":{"resultType":"scalar","result":[1,"7"]}}"#), "7\n");
    }

    #[test]
    fn what_was_scanned_is_read() {
        let stats = r#""stats":{"summary":{"totalBytesProcessed":9,"totalLinesProcessed":3,"execTime":0.1}}"#;
        let reply = format!("{{\"data\":{{\"resultType\":\"streams\",\"result\":[],{stats}}}}}");
        let reply: Reply = serde_json::from_str(&reply).unwrap();
        let summary = reply.data.stats.summary;
        assert_eq!((summary.total_bytes_processed, summary.total_lines_processed), (9, 3));
    }

    #[test]
    fn what_is_typed_is_what_is_asked() {
        assert_eq!(asked("{a=\"b\"}", &[]), "since=1h&direction=backward");
        let typed = ["--from", "1970-01-01T00:00:01Z", "--to", "50000", "--limit", "7", "--strict", "--step", "60s"];
        assert_eq!(
            asked("{a=\"b\"}", &typed),
            "start=1000000000&end=50000000000000&step=1m&direction=backward&strict=true"
        );
        assert_eq!(asked("vector(1)", &["--instant"]), "direction=backward");
        let typed = ["--instant", "--to", "1970-01-01T00:00:01Z"];
        assert_eq!(asked("vector(1)", &typed), "time=1000000000&direction=backward");
    }

    #[test]
    fn the_last_step_of_a_metric_query_is_its_end() {
        let cases: [(&[&str], &str); 8] = [
            (&[], "since=3598s&step=14s"),
            (&["--since", "250s"], "since=250s&step=1s"),
            (&["--since", "1h", "--step", "7m"], "since=56m&step=7m"),
            (&["--since", "5s", "--step", "1m"], "since=0ms&step=1m"),
            (&["--from", "1970-01-02T03:46:30.5Z", "--step", "3s"], "since=9s&step=3s"),
            (
                &["--from", "1970-01-01T13:53:20Z", "--to", "1970-01-01T13:53:30.5Z", "--step", "3s"],
                "start=50001500000000&end=50010500000000&step=3s",
            ),
            (
                &["--to", "1970-01-01T13:53:30.5Z", "--since", "10s", "--step", "3s"],
                "start=50001500000000&end=50010500000000&step=3s",
            ),
            // A step of zero is sent unchanged, because the node refuses it with an explanation.
            (&["--since", "1h", "--step", "0s"], "since=1h&step=0ms"),
        ];
        for (arguments, time) in cases {
            let asked = asked("count_over_time({a=\"b\"}[5m])", arguments);
            assert_eq!(asked, format!("{time}&direction=backward"), "{arguments:?}");
        }
    }

    #[test]
    fn an_answer_without_data_is_recognised() {
        let is_empty = |found: &str| serde_json::from_str::<Found>(found).unwrap().len() == 0;
        assert!(is_empty(r#"{"resultType":"matrix","result":[]}"#));
        assert!(is_empty(r#"{"resultType":"streams","result":[]}"#));
        assert!(!is_empty(r#"{"resultType":"scalar","result":[1,"7"]}"#));
    }
}
