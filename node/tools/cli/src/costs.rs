//! `logmesh costs`: shows which services, hosts, levels and patterns write the most, and when the disks are full.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use logmesh_api::costs::{self, Amount, Disks, PATH, Share};
use logmesh_api::wording::shell_word;
use serde::Deserialize;

use super::client::Target;
use super::node_names::warn_with_names;
use super::output::{human_bytes, human_count, printable, stdout, table, warn};
use super::period::Period;
use super::query::Waiting;
use super::{Exit, Failure};

/// Shows the amount of logs, and when the disks are full.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, mut_arg("since", |since| since.default_value("24h")))]
pub(super) struct Costs {
    /// Count only these streams, such as '{env="prod"}'
    selector: Option<String>,
    #[command(flatten)]
    period: Period,
    /// Maximum number of services, hosts and levels to print
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Maximum number of patterns to print. With 0, no line is read
    #[arg(long, default_value_t = 10, value_name = "NUMBER")]
    patterns: u32,
    /// Print nothing and exit with code 4 if the answer would be incomplete, for example because a node is away
    #[arg(long)]
    strict: bool,
    /// Print the answer of the node as JSON. It has the selector and the filter of each row
    #[arg(long)]
    json: bool,
    /// Count the logs of this tenant, or of several tenants separated by |
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

#[derive(Deserialize)]
struct Reply {
    #[serde(flatten)]
    costs: costs::Costs,
    #[serde(default)]
    warnings: Vec<String>,
    #[serde(default)]
    missing: Vec<serde_json::Value>,
}

impl Costs {
    /// Prints the costs, and warns if they may be incomplete.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let (client, mut parameters) = (self.target.client(ANSWER_TIMEOUT)?, self.period.parameters());
        parameters.extend([("limit", self.limit.to_string()), ("patterns", self.patterns.to_string())]);
        parameters.extend(self.selector.map(|selector| ("query", selector)));
        let parameters = Vec::from_iter(parameters.iter().map(|(name, value)| (*name, value.as_str())));
        let tenant = self.tenant.as_deref().map(|tenant| ("X-Scope-OrgID", tenant));
        let waiting = Waiting::begin();
        let answer = client.get(PATH, &parameters, tenant.as_slice())?;
        waiting.end();
        let answer = answer.accepted(&client).map_err(Failure::of_arguments)?;
        let Reply { costs, warnings, missing } = answer.json(&client)?;
        let is_refused = self.strict && !missing.is_empty();
        match (is_refused, self.json) {
            (true, _) => {}
            (false, true) => writeln!(stdout(), "{}", answer.json::<serde_json::Value>(&client)?)?,
            (false, false) => write!(stdout(), "{}", show(&costs, missing.is_empty()))?,
        }
        costs.notes.iter().for_each(|note| warn(&printable(note)));
        warn_with_names(&client, self.tenant.as_deref(), &warnings);
        Ok(if is_refused { Exit::Incomplete } else { Exit::Done })
    }
}

fn show(costs: &costs::Costs, is_complete: bool) -> String {
    let costs::Costs { start, end, total, services, hosts, levels, patterns, .. } = costs;
    let mut text = format!(
        "{}{} in {} lines of tenant {}, from {start:.19}Z to {end:.19}Z\nthe range before had {} in {} lines\n",
        if is_complete { "" } else { "incomplete: at least " },
        human_bytes(total.bytes),
        human_count(total.lines),
        printable(&costs.tenants.join(", ")),
        human_bytes(total.previous_bytes),
        human_count(total.previous_lines),
    );
    for (title, breakdown) in [("SERVICE", services), ("HOST", hosts), ("LEVEL", levels)] {
        text += &show_rows(title, &breakdown.rows, total);
        text.extend((breakdown.left_out > 0).then(|| format!("and {} more\n", human_count(breakdown.left_out))));
    }
    text += &show_rows("PATTERN", patterns, total);
    if let (Some(Share { selector, filter, .. }), [tenant]) = (patterns.first(), &costs.tenants[..]) {
        let [tenant, selector, filter] = [tenant, selector, filter].map(|text| printable(&shell_word(text)));
        let flags = format!("--tenant {tenant} --selector {selector} --filter {filter}");
        text += &format!(
            "To see the effect of a sample of the first:\n  logmesh rules add NAME --dry-run --sample 10 {flags}\n"
        );
    }
    text + &costs.disks.as_ref().map_or_else(|| format!("\n{NO_DISKS}\n"), show_disks)
}

fn show_rows(title: &str, rows: &[Share], total: &Amount) -> String {
    let mut cells = vec![["BYTES", "SHARE", "GROWTH", "LINES", title].map(str::to_owned).to_vec()];
    for Share { name, amount, service, .. } in rows {
        let growth = match amount.previous_bytes {
            _ if total.previous_bytes == 0 => "-".to_owned(),
            0 => "new".to_owned(),
            previous => format!("{:+.0}%", 100.0 * (amount.bytes as f64 / previous as f64 - 1.0)),
        };
        let share = format!("{:.1}%", 100.0 * amount.bytes as f64 / total.bytes.max(1) as f64);
        let service = service.as_ref().map(|service| format!("{service}: ")).unwrap_or_default();
        let more = if name.chars().count() > NAME_CHARS_MAX { "…" } else { "" };
        let name =
            if name.is_empty() { "(none)".to_owned() } else { format!("{service}{name:.NAME_CHARS_MAX$}{more}") };
        cells.push(vec![human_bytes(amount.bytes), share, growth, human_count(amount.lines), printable(&name)]);
    }
    if rows.is_empty() { String::new() } else { format!("\n{}", table(&cells)) }
}

fn show_disks(Disks { outlook, nodes }: &Disks) -> String {
    let mut cells = vec![["NODE", "STORED", "NEW PER DAY", "ROOM", "ESTIMATE"].map(str::to_owned).to_vec()];
    for node in nodes.iter().take(NODES_MAX) {
        let sizes = [node.stored_bytes, node.bytes_per_day, node.room_bytes];
        let sizes = sizes.map(|bytes| bytes.map_or_else(|| "-".to_owned(), |bytes| format!("~{}", human_bytes(bytes))));
        cells.push([printable(&node.node)].into_iter().chain(sizes).chain([printable(&node.summary)]).collect());
    }
    let more = (nodes.len() > NODES_MAX).then(|| format!("and {} more\n", nodes.len() - NODES_MAX));
    let first = printable(&format!("{} (node {})", outlook.summary, outlook.node));
    format!("\nDisks, with all tenants and copies: {first}\n{}{}", table(&cells), more.unwrap_or_default())
}

/// Maximum time to wait for the answer, which needs several queries.
const ANSWER_TIMEOUT: Duration = Duration::from_mins(10);
/// Maximum characters of a pattern that are printed.
const NAME_CHARS_MAX: usize = 160;
/// Maximum nodes that are printed.
const NODES_MAX: usize = 10;
const NO_DISKS: &str = "The disks are shown only to a token that can read all tenants and streams.";
const EXAMPLES: &str = "\
Examples:
  logmesh costs
  logmesh costs '{service_name=\"api\"}' --since 7d --patterns 20";
