//! `logmesh top`: lists the most frequent values of a label, of metadata or of a field in the lines.

use std::io::Write;

use clap::Args;
use logmesh_analysis::question::{is_question, name};
use logmesh_api::question::{QUESTION_PATH, Table, cell_text};
use logmesh_logql::{Expr, parse};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::client::Target;
use super::node_names::warn_with_names;
use super::output::{Colour, Paint, human_count, printable, stdout, table, warn};
use super::period::Period;
use super::query::error::located;
use super::query::{ANSWER_TIMEOUT, Waiting, get_when_ready};
use super::shortening::Shortening;
use super::words::{Searching, Translated, is_words};
use super::{Exit, Failure};

/// Lists the most frequent values of a field.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Top {
    /// A label, metadata, or a field of JSON, logfmt or an access log
    #[arg(value_name = "FIELD", value_parser = key)]
    field: String,
    /// The lines to count, in words, in LogQL or as a question [default: all]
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

#[derive(Debug, Deserialize)]
struct Reply {
    #[serde(flatten)]
    table: Table,
    #[serde(skip)]
    complete: bool,
    #[serde(default)]
    warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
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
        let waiting = Waiting::begin();
        let (counts, is_complete, warnings) = self.count(&searching)?;
        waiting.end();
        let is_refused = self.strict && !is_complete;
        if !is_refused {
            let text = if self.json { serde_json::json!(counts).to_string() } else { self.show(&counts) };
            write!(stdout().with_colours(!self.json), "{text}{}", if self.json { "\n" } else { "" })?;
            self.shortening.explain();
            let (all, shown) = (counts.distinct, counts.values.len() as u64);
            if all > shown {
                warn(&format!(
                    "these are the {} most frequent of {} values (--limit)",
                    human_count(shown),
                    human_count(all)
                ));
            }
        }
        if counts.values.is_empty() && !is_refused {
            let why = self.is_words().then(|| searching.why(&self.typed).ok()).flatten().filter(|why| !why.is_empty());
            warn(&why.unwrap_or_else(|| format!("no selected line in this time range has the field {}", self.field)));
        }
        warn_with_names(&client, self.tenant.as_deref(), &warnings);
        Ok(if is_refused { Exit::Incomplete } else { Exit::Done })
    }

    /// A number would be LogQL, but selects no lines.
    fn is_words(&self) -> bool {
        let is_number = matches!(parse(&self.typed), Ok(Expr::Metric(_))) && !self.typed.contains('{');
        self.words || self.typed.is_empty() || is_number || is_words(&self.typed)
    }

    /// Returns the counts of the lines that have the field, and whether they are complete.
    fn count(&self, searching: &Searching<'_>) -> Result<(Counts, bool, Vec<String>), Failure> {
        let (search, within) = match self.is_words() {
            _ if !self.words && is_question(&self.typed) => (self.typed.as_str(), Translated::typed("")),
            true => ("*", searching.translate(&self.typed, "")?),
            false => ("*", Translated::typed(&self.typed)),
        };
        let group = if self.merge_ids { format!("route({})", name(&self.field)) } else { name(&self.field) };
        let groups = format!("{search} | stats count() as n by {group} as value | where value:*");
        let ask = |stages: &str| -> Result<Reply, Failure> {
            let question = format!("{groups} | {stages}");
            let parameters = searching.parameters(&[("question", &question), ("query", &within.logql)]);
            let answer = get_when_ready(searching.client, QUESTION_PATH, &parameters, searching.tenant)?;
            let answer = answer.accepted(searching.client).map_err(|error| located(&within.logql, error))?;
            Ok(Reply { complete: answer.complete == Some(true), ..answer.json(searching.client)? })
        };
        let number = |row: &Vec<Value>, at: usize| row.get(at).and_then(Value::as_f64).unwrap_or(0.0) as u64;
        let Reply { table, mut complete, mut warnings } = ask("sort -n")?;
        let values =
            Vec::from_iter(table.rows.iter().filter_map(|row| Some((cell_text(row.first()?), number(row, 1)))));
        let mut counts =
            Counts { lines: values.iter().map(|(_, lines)| lines).sum(), distinct: values.len() as u64, values };
        let mut notes = table.notes;
        if table.is_cut {
            let totals = ask("stats sum(n), count()")?;
            [counts.lines, counts.distinct] = [0, 1].map(|at| number(&totals.table.rows.concat(), at));
            // Unlike the first table, this one has no note about the limit of rows.
            notes = totals.table.notes;
            if complete {
                (complete, warnings) = (totals.complete, totals.warnings);
            }
        }
        within.doubt(&mut complete, &mut warnings);
        counts.values.truncate(self.limit as usize);
        Ok((counts, complete, [notes, warnings].concat()))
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
