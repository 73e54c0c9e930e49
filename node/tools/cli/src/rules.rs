//! `logmesh rules`: manages the rules that drop, sample and redact records, and tries them. Tested lines never leave this
//! host.

use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Subcommand};
use logmesh_api::rules::{ListedRule, PATH, describe_idle};
use logmesh_ingest::records::Records;
use logmesh_ingest::table::Header;
use logmesh_ingest::{Limits, with_service_name};
use logmesh_intake::rules::{Action, Applied, Content, Definition, Filter, Preset, Rule};
use logmesh_protocol::record::{Chunk, Labels};
use serde_json::{Value, json};

use super::client::Target;
use super::consent::{ANSWER_TIMEOUT, Consent, Request};
use super::output::{printable, stderr, stdout, table, warn};
use super::period::now;
use super::pieces::{Pieces, Reading};
use super::push::parse_label;
use super::{Exit, Failure};

/// Manages the rules that drop, sample and redact records.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Rules {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Add a rule on all nodes, after showing its effect on recent logs. It does not change stored logs
    Add {
        /// A name for the rule. Rules redact in the order of their names
        #[arg(requires = "action")]
        name: String,
        #[command(flatten)]
        rule: RuleFlags,
        /// Apply the rule only to this tenant
        #[arg(long)]
        tenant: Option<String>,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        target: Target,
    },
    /// Show all rules, and how many records each has affected on this node since its start
    List(Target),
    /// Remove a rule on all nodes
    Remove {
        /// The name of the rule
        name: String,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        target: Target,
    },
    /// Print lines as a node would store them
    ///
    /// Uses the rules of the node. With --drop, --sample or --redact, uses only this new rule and needs no node.
    Test(Test),
}

#[derive(Debug, Args)]
struct RuleFlags {
    /// Discard the records that match
    #[arg(long, group = "action")]
    drop: bool,
    /// Keep one in N of the records that match, and whole traces. Kept records get the metadata logmesh_sample_rate
    #[arg(long, group = "action", value_name = "N")]
    sample: Option<u32>,
    /// Replace the matches in lines, metadata and label values
    #[arg(long, group = "action")]
    redact: bool,
    /// Match only records with one of these detected levels, such as debug,trace
    #[arg(long, requires = "action", value_delimiter = ',', value_parser = LEVELS, ignore_case = true)]
    level: Vec<String>,
    /// Match only records that this search finds, such as 'path:/healthz status:200' or '"cache hit"'
    #[arg(long, requires = "action", allow_hyphen_values = true)]
    words: Option<String>,
    /// Match only records that pass these stages of LogQL, such as '|> "GET <_> 200"'
    #[arg(long, requires = "action", value_name = "STAGES", conflicts_with_all = ["level", "words"])]
    filter: Option<String>,
    /// The text to look for. If it has a group named secret, only this group is replaced
    #[arg(long, requires = "action")]
    regex: Option<String>,
    /// A built-in pattern to look for
    #[arg(long, requires = "action")]
    preset: Option<Preset>,
    /// Apply the rule only to these streams, such as '{app="web"}'
    #[arg(long, requires = "action")]
    selector: Option<String>,
    /// The text that replaces a match, instead of `[redacted]`
    #[arg(long, requires = "action", value_name = "TEXT")]
    replacement: Option<String>,
}

#[derive(Debug, Args)]
struct Test {
    /// The lines [default: the standard input]
    lines: Vec<String>,
    /// A label of the lines. Can be repeated
    #[arg(long = "label", short, value_name = "NAME=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// The tenant of the lines
    #[arg(long, default_value = "default")]
    tenant: String,
    #[command(flatten)]
    rule: RuleFlags,
    #[command(flatten)]
    target: Target,
}

impl Rules {
    /// Runs the subcommand.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        match self.command {
            Command::Add { name, rule, tenant, consent, target } => {
                add(&target, consent, &name, &rule.definition(tenant))
            }
            Command::List(target) => list(&target),
            Command::Remove { name, consent, target } => remove(&target, consent, &name),
            Command::Test(test) => test.run(),
        }
        .map(|()| Exit::Done)
    }
}

impl RuleFlags {
    fn definition(self, tenant: Option<String>) -> Definition {
        let Self { drop, sample: one_in, redact: _, level, words, filter, regex, preset, selector, replacement } = self;
        let action = match (drop, one_in) {
            (true, _) => Action::Drop,
            (false, Some(_)) => Action::Sample,
            (false, None) => Action::Redact,
        };
        let levels = Vec::from_iter(level.iter().map(|level| format!("level:{level}"))).join(" OR ");
        let words = match words {
            _ if levels.is_empty() => words,
            // Empty words are a mistake, and must not leave a rule that drops more.
            Some(words) if words.trim().is_empty() => Some(words),
            Some(words) => Some(format!("{levels} {words}")),
            None => Some(levels),
        };
        Definition {
            action,
            tenant,
            selector,
            regex,
            preset,
            replacement,
            words,
            filter,
            one_in,
            stamps: None,
            reading: None,
        }
    }
}

/// Returns the parameters of the request that adds a rule with this JSON.
pub(super) fn parameters<'a>(name: &str, rule: &'a Value) -> Vec<(&'a str, String)> {
    let fields = rule.as_object().into_iter().flatten();
    fields.filter_map(|(field, value)| Some((field.as_str(), text(value)?))).chain([("name", name.into())]).collect()
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned).or_else(|| value.is_number().then(|| value.to_string()))
}

fn add(target: &Target, consent: Consent, name: &str, definition: &Definition) -> Result<(), Failure> {
    let (client, rule) = (target.client(ANSWER_TIMEOUT)?, json!(definition));
    let owned = parameters(name, &rule);
    let borrowed = Vec::from_iter(owned.iter().map(|(name, value)| (*name, value.as_str())));
    if consent.submit(&client, Request::Post(PATH, &borrowed))?.is_none() {
        return Ok(());
    }
    Ok(writeln!(stdout(), "rule {name} applies to new records; {}", crate::scope::others())?)
}

fn list(target: &Target) -> Result<(), Failure> {
    let mut rows = vec![["name", "records"].iter().chain(&FIELDS).map(|field| field.to_uppercase()).collect()];
    let mut idle = Vec::new();
    for ListedRule { name, rule, records, idle_days } in fetch(target)? {
        idle.extend(idle_days.map(|days| describe_idle(&name, days)));
        let rule = serde_json::from_value(rule.clone()).map_or(rule, |known| json!(Definition::abbreviated(known)));
        let cells = FIELDS.map(|field| printable(text(&rule[field]).as_deref().unwrap_or("-")));
        rows.push([printable(&name), records.to_string()].into_iter().chain(cells).collect());
    }
    write!(stdout(), "{}", table(&rows))?;
    idle.iter().for_each(|sentence| warn(&printable(sentence)));
    Ok(())
}

fn remove(target: &Target, consent: Consent, name: &str) -> Result<(), Failure> {
    if consent.submit(&target.client(ANSWER_TIMEOUT)?, Request::Delete(PATH, &[("name", name)]))?.is_none() {
        return Ok(());
    }
    Ok(writeln!(stdout(), "rule {name} is removed; {}", crate::scope::others())?)
}

fn fetch(target: &Target) -> Result<Vec<ListedRule>, Failure> {
    let client = target.client(ANSWER_TIMEOUT)?;
    Ok(client.get(PATH, &[], &[])?.accepted(&client)?.json(&client)?)
}

/// Returns the name and the definition of a rule. Warns instead if a later release has written it.
fn known(ListedRule { name, rule, .. }: ListedRule) -> Option<(String, Definition)> {
    let skipped = |error: &_| warn(&printable(&format!("rule {name} is not tested; upgrade this program ({error})")));
    let definition = serde_json::from_value(rule).inspect_err(skipped).ok()?;
    Some((name, definition))
}

impl Test {
    fn run(self) -> Result<(), Failure> {
        let definitions = match self.rule.drop || self.rule.sample.is_some() || self.rule.redact {
            true => vec![("new".to_owned(), self.rule.definition(None).with_present_reading())],
            false => fetch(&self.target)?.into_iter().filter_map(known).collect(),
        };
        let rules = definitions.into_iter().map(|(name, definition)| Rule::new(&name, definition).map(Arc::new));
        let (rules, limits) = (rules.collect::<Result<Vec<_>, _>>().map_err(Failure::Usage)?, Limits::default());
        let Some(filter) = Filter::new(&rules, &self.tenant, &limits) else {
            let why =
                format!("tenant {} has no rules; to try a new one, add --drop, --sample or --redact", self.tenant);
            return Err(Failure::NotDone(why));
        };
        let labels = with_service_name(Labels::new(self.labels), &limits);
        if !self.lines.is_empty() {
            return Ok(try_lines(filter, &labels, [Ok(self.lines)].into_iter())?);
        }
        if io::stdin().is_terminal() {
            warn("reading lines from the terminal; end with Ctrl-D");
        }
        let reading = Reading { header: Header::None, quiet: Some(QUIET), ..Reading::default() };
        let mut pieces = Pieces::read(io::stdin(), reading);
        let pieces = std::iter::from_fn(|| pieces.next().transpose());
        Ok(try_lines(filter, &labels, pieces.map(|piece| Ok(piece?.records)))?)
    }
}

/// Prints the remaining lines to the standard output, and the effect of each rule to the standard error.
fn try_lines(
    mut filter: Filter<'_>,
    sent: &Labels,
    pieces: impl Iterator<Item = io::Result<Vec<String>>>,
) -> io::Result<()> {
    let (labels, rules) = filter.stream(sent);
    let (mut out, mut notes, mut total) = (stdout(), stderr(), 0_u64);
    if labels != *sent {
        writeln!(notes, "the labels become {labels}")?;
    }
    for lines in pieces {
        for chunk in encode(sent, &lines?)? {
            for record in Chunk::decode(&chunk).expect(VALID).records().map(|record| record.expect(VALID)) {
                total += 1;
                let (timestamp, line) = (record.timestamp, String::from_utf8_lossy(record.line));
                if let Some(kept) = filter.record(&rules, Content { timestamp, metadata: record.metadata.into(), line })
                {
                    writeln!(out, "{}", printable(&kept.line))?;
                }
            }
        }
    }
    filter.finish().iter().try_for_each(|Applied { rule, records, .. }| {
        let verb = if rule.definition.action == Action::Redact { "redact" } else { "drop" };
        writeln!(notes, "rule {} would {verb} {records} of {total} lines", rule.name)
    })
}

/// Returns the chunks that a node makes of some lines. Their records have a detected level.
fn encode(labels: &Labels, lines: &[String]) -> io::Result<Vec<Bytes>> {
    let (limits, now) = (Limits { keeps_whole: true, ..Limits::default() }, now());
    let mut records = Records::new(&limits, now);
    let stream = records.stream(&Vec::from_iter(labels.iter()));
    for (nanos, line) in (0..).zip(lines) {
        let time = now.saturating_add(Duration::from_nanos(nanos));
        records.push::<&str, &str>(stream, time, &[], line).map_err(io::Error::other)?;
    }
    Ok(records.finish().groups.into_iter().flat_map(|group| group.chunks).collect())
}

/// If the input pauses for this time, the lines so far are tried.
const QUIET: Duration = Duration::from_millis(100);
/// The fields of a [`Definition`].
const FIELDS: [&str; 9] =
    ["action", "tenant", "selector", "preset", "regex", "replacement", "one_in", "words", "filter"];
const LEVELS: [&str; 8] = ["trace", "debug", "info", "warn", "error", "critical", "fatal", "unknown"];
const VALID: &str = "a node's encoder writes valid chunks";
const EXAMPLES: &str = r#"Examples:
  logmesh rules test --redact --preset card < app.log
  logmesh rules add cards --redact --preset card
  logmesh rules add passwords --redact --preset password
  logmesh rules add sessions --redact --regex 'session=(?P<secret>\w+)'
  logmesh rules add debug --drop --level debug,trace
  logmesh rules add ok --sample 10 --words 'service:nginx status:2xx'
  logmesh rules add probes --drop --selector '{app="web"}' --regex 'GET /healthz'"#;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rules_that_this_release_understands_are_tested() {
        let answer = json!([
            { "name": "a", "rule": { "action": "drop", "regex": "x" }, "records": 1 },
            { "name": "b", "rule": { "action": "hash", "regex": "x" }, "new": true },
            { "name": "c", "rule": { "action": "drop", "regex": "x", "unless": "y" } },
        ]);
        let listed: Vec<ListedRule> = serde_json::from_value(answer).unwrap();
        assert_eq!(listed.into_iter().filter_map(known).map(|(name, _)| name).collect::<Vec<_>>(), ["a"]);
    }
}
