//! `logmesh top`: lists the most frequent values of a label, of metadata or of a field in the lines.

use std::io::Write;

use clap::Args;
use logmesh_analysis::words::{field_label, quote};
use logmesh_api::slices::SliceState;
use logmesh_logql::{Expr, Stage, label_of, parse};
use logmesh_protocol::record::DETECTED_LEVEL;
use serde::Deserialize;

use super::client::{Client, Target};
use super::node_names::warn_with_names;
use super::output::{Colour, Paint, human_count, printable, stdout, table, warn};
use super::period::Period;
use super::query::error::located;
use super::query::{ANSWER_TIMEOUT, Waiting};
use super::shortening::Shortening;
use super::words::{Searching, is_words};
use super::{Exit, Failure};

/// Lists the most frequent values of a field.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Top {
    /// A label, metadata, or a field of JSON, logfmt or an access log
    #[arg(value_name = "FIELD", value_parser = key)]
    field: String,
    /// The lines to count, in words or in LogQL [default: all]
    #[arg(value_name = "QUERY", default_value = "", hide_default_value = true)]
    typed: String,
    /// Read QUERY as words, even if it looks like LogQL
    #[arg(long)]
    words: bool,
    /// Count paths that differ only in ids as one value, such as /orders/:id
    #[arg(long)]
    merge_ids: bool,
    #[command(flatten)]
    period: Period,
    /// Maximum number of values to print
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
    /// Print nothing and exit with code 4 if the answer would be incomplete, for example because a node is away
    #[arg(long)]
    strict: bool,
    /// Print the number of lines, the number of values and the list as a JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    shortening: Shortening,
    /// Count the logs of this tenant, or of several tenants separated by |
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

/// The result so far.
#[derive(Debug, Deserialize)]
struct Reply {
    data: Counts,
    #[serde(default)]
    warnings: Vec<String>,
    #[serde(flatten)]
    state: SliceState,
}

#[derive(Debug, Default, Deserialize, serde::Serialize)]
#[serde(default)]
struct Counts {
    lines: u64,
    distinct: u64,
    values: Vec<(String, u64)>,
}

impl Top {
    /// Prints the list, and warns if it may be incomplete.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let (client, range) = (self.target.client(ANSWER_TIMEOUT)?, self.period.parameters());
        let searching = Searching { client: &client, tenant: self.tenant.as_deref(), range: &range };
        let field = &field_label(if self.field == "level" { DETECTED_LEVEL } else { &self.field });
        let waiting = Waiting::begin();
        let mut logql = self.logql(&searching, field)?;
        if self.merge_ids {
            logql += &format!(r#" | label_format {field}="{{{{ mergeIds .{field} }}}}""#);
        }
        let reply = self.count(&client, &logql, field)?;
        waiting.end();
        let is_refused = self.strict && !reply.state.complete;
        if !is_refused {
            let text = if self.json { serde_json::json!(reply.data).to_string() } else { self.show(&reply.data) };
            write!(stdout().with_colours(!self.json), "{text}{}", if self.json { "\n" } else { "" })?;
            self.shortening.explain();
            let (all, shown) = (reply.data.distinct, reply.data.values.len() as u64);
            if all > shown {
                warn(&format!(
                    "these are the {} most frequent of {} values (--limit)",
                    human_count(shown),
                    human_count(all)
                ));
            }
        }
        if reply.data.values.is_empty() && !is_refused {
            let why = self.is_words().then(|| searching.why(&self.typed).ok()).flatten().filter(|why| !why.is_empty());
            warn(&why.unwrap_or_else(|| format!("no selected line in this time range has the field {}", self.field)));
        }
        warn_with_names(&client, self.tenant.as_deref(), &reply.warnings);
        Ok(if is_refused { Exit::Incomplete } else { Exit::Done })
    }

    /// A number would be LogQL, but selects no lines.
    fn is_words(&self) -> bool {
        let is_number = matches!(parse(&self.typed), Ok(Expr::Metric(_))) && !self.typed.contains('{');
        self.words || self.typed.is_empty() || is_number || is_words(&self.typed)
    }

    /// Returns the query for the selected lines that have the field. The node adds the parser, unless the query has one.
    fn logql(&self, searching: &Searching<'_>, field: &str) -> Result<String, Failure> {
        let selected = if self.is_words() { searching.translate(&self.typed, "")? } else { self.typed.clone() };
        let is_parser = |stage: &Stage| {
            matches!(
                stage,
                Stage::Json(_) | Stage::Logfmt { .. } | Stage::Pattern(_) | Stage::Regexp(_) | Stage::Unpack
            )
        };
        match parse(&selected) {
            // No parser gives this label, so the node must extract the key.
            _ if field != label_of(&self.field) && field != DETECTED_LEVEL => {
                searching.translate(&format!("{}:*", quote(&self.field)), &selected)
            }
            Ok(Expr::Log(log)) if !self.is_words() && log.stages.iter().any(is_parser) => {
                Ok(format!("{log} | {field}!=\"\""))
            }
            // The node must know the key, because a line can have others with its label. `@user` would also select `user`.
            _ if field != self.field && field != DETECTED_LEVEL && !self.field.starts_with('@') => {
                searching.translate(&format!("-{}:=\"\"", quote(&self.field)), &selected)
            }
            Ok(_) | Err(_) => searching.translate(&format!("-{field}:=\"\""), &selected),
        }
    }

    fn count(&self, client: &Client, logql: &str, field: &str) -> Result<Reply, Failure> {
        let (range, limit) = (self.period.parameters(), self.limit.to_string());
        let range = range.iter().map(|(name, value)| (*name, value.as_str()));
        let parameters: Vec<_> = range.chain([("query", logql), ("field", field), ("limit", &limit)]).collect();
        let tenant = self.tenant.as_deref().map(|tenant| ("X-Scope-OrgID", tenant));
        let mut lines = match client.get_lines("/logmesh/v1/counts/values", &parameters, tenant.as_slice())? {
            Ok(lines) => lines,
            Err(answer) => return Err(located(logql, client.refused(answer.status.as_u16(), &answer.text()))),
        };
        loop {
            let reply: Reply = lines.parse_next()?;
            if reply.state.done {
                return Ok(reply);
            }
        }
    }

    fn show(&self, Counts { lines, distinct, values }: &Counts) -> String {
        if values.is_empty() {
            return String::new();
        }
        let (paint, mut rows) = (Paint::stdout(), Vec::new());
        rows.push(["LINES", "SHARE", &printable(&self.field)].map(|text| paint.paint(Colour::Dim, text)).to_vec());
        for (value, count) in values {
            let share = format!("{:.1}%", 100.0 * *count as f64 / *lines as f64);
            rows.push(vec![human_count(*count), share, printable(&self.shortening.value(value))]);
        }
        let counted = |count: u64, what| format!("{} {what}{}", human_count(count), if count == 1 { "" } else { "s" });
        let total = format!("{} in {}", counted(*distinct, "value"), counted(*lines, "line"));
        format!("{}{}\n", table(&rows), paint.paint(Colour::Dim, &total))
    }
}

/// Accepts any key but a selector, which was meant as the query.
fn key(typed: &str) -> Result<String, &'static str> {
    let is_key = !typed.trim().is_empty() && !typed.starts_with('{');
    if is_key { Ok(typed.to_owned()) } else { Err("expected the name of a field, such as service_name") }
}

const EXAMPLES: &str = "\
Examples:
  logmesh top client service_name:nginx           # the addresses with the most requests
  logmesh top path 'status:>=500' --since 1d      # the paths that fail
  logmesh top path --merge-ids                    # /orders/123 and /orders/124 are one row
  logmesh top host '{app=\"web\"} |= \"timeout\"'";
