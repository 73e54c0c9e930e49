//! `logmesh alerts add`: writes a common kind of rule, and saves it as a group of its own.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use logmesh_alerts::rule::file::read_rule_file;
use logmesh_analysis::words::{field_label, quote};
use logmesh_api::alerts::groups::{GROUPS_PATH, GroupSpec, RuleSpec, to_yaml};
use logmesh_logql::{Expr, Stage, label_of, parse};
use logmesh_runtime::config::{parse_duration, show_duration};

use super::super::output::{printable, stdout};
use super::super::query::ANSWER_TIMEOUT;
use super::super::words::{Searching, aloud, is_words, warn_unless_matching};
use super::super::{Exit, Failure};
use super::place::Place;
use super::test::Past;

/// Adds an alerting rule.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("condition").required(true))]
pub(super) struct Add {
    /// The name of the alert
    name: String,
    /// The lines, in LogQL or in words. With --above, it can also be a metric query
    query: String,
    /// Fire while the window has more lines than this
    #[arg(long, value_name = "NUMBER", group = "condition", allow_negative_numbers = true)]
    above: Option<f64>,
    /// Fire for each value of these labels that had lines earlier, and has none in the window
    #[arg(long, value_name = "LABELS", group = "condition", conflicts_with = "by", num_args = 0..=1, default_missing_value = "")]
    silent: Option<String>,
    /// Fire for each pattern of lines that is new
    #[arg(long, group = "condition")]
    new_pattern: bool,
    /// Fire for each field in which the window differs from an earlier time
    #[arg(long, group = "condition", conflicts_with = "by")]
    difference: bool,
    /// Have separate alerts for the values of these labels, separated by commas
    #[arg(long, value_name = "LABELS")]
    by: Option<String>,
    /// The time in which lines count [default: 5m; 10m for --new-pattern and --difference]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    window: Option<Duration>,
    /// How long the condition must hold before the alert fires
    #[arg(long = "for", value_name = "TIME")]
    hold: Option<String>,
    /// The time between two evaluations [default: 1m, or a shorter window]
    #[arg(long, value_name = "TIME")]
    interval: Option<String>,
    /// The label severity, such as critical, error, warning or info
    #[arg(long, value_name = "WORD", value_parser = NonEmptyStringValueParser::new())]
    severity: Option<String>,
    /// Give the alerts a label, by which receivers and silences can select them. Can be repeated
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
    #[command(flatten)]
    options: Options,
    /// Replace a rule that this command has saved under the same name
    #[arg(long)]
    replace: bool,
    /// Print the rule file instead of saving the rule
    #[arg(long, conflicts_with = "test")]
    print: bool,
    /// Show when the rule would have fired instead of saving it
    #[arg(long)]
    test: bool,
    #[command(flatten)]
    past: Past,
    #[command(flatten)]
    place: Place,
}

/// The annotations of conditions.
#[derive(Debug, Args)]
struct Options {
    /// With --silent: end the alert this long after the last line [default: 24h]
    #[arg(long, value_name = "TIME")]
    forget_after: Option<String>,
    /// The length of the earlier time [default: 7d for --new-pattern, 1h for --difference]
    #[arg(long, value_name = "TIME")]
    baseline: Option<String>,
    /// With --difference: compare with the time that is earlier by this, such as 1d
    #[arg(long, value_name = "TIME")]
    offset: Option<String>,
    /// With --difference: fields to leave out, separated by commas
    #[arg(long, value_name = "FIELDS")]
    ignore: Option<String>,
}

impl Add {
    /// Saves, prints or tests the rule.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let ruler = self.place.connect_for(ANSWER_TIMEOUT)?;
        let client = &ruler.client;
        let range = [("since", "1d".to_owned())];
        let searching = Searching { client, tenant: ruler.tenant.as_deref(), range: &range };
        let query = if is_words(&self.query) { self.translate(&searching)? } else { self.query.clone() };
        let group = self.group(&query).map_err(|why| Failure::Usage(printable(&why)))?;
        if self.print {
            write!(stdout(), "{}", to_yaml(&[("groups", vec![&group])].into()))?;
            return Ok(Exit::Done);
        }
        warn_unless_matching(client, ruler.tenant.as_deref(), &group.rules[0].expr, self.silent.is_some());
        if self.test {
            ruler.tell_recipients(&group)?;
            return self.past.test(&ruler, &[group], false);
        }
        let mut headers = ruler.headers();
        headers.extend((!self.replace).then_some(("If-None-Match", "*")));
        let (name, body) =
            (printable(&self.name), serde_json::to_vec(&group).expect("plain fields can be written as JSON"));
        let answer = client.post(&format!("{GROUPS_PATH}/{NAMESPACE}"), &[], &headers, &body)?;
        if answer.status == 412 {
            return Err(Failure::NotDone(format!("the rule {name} exists; add --replace, or choose another name")));
        }
        answer.accepted(client)?;
        writeln!(
            stdout(),
            "saved {name} in the namespace {NAMESPACE}; `logmesh alerts test` shows when it would have fired"
        )?;
        ruler.tell_recipients(&group)?;
        Ok(Exit::Done)
    }

    /// Returns the LogQL for the words, with the parsers that the fields of separate alerts need.
    fn translate(&self, searching: &Searching<'_>) -> Result<String, Failure> {
        let query = aloud(searching.lasting(&self.query, "", &[])?)?;
        let Ok(Expr::Log(mut log)) = parse(&query) else { return Ok(query) };
        for field in self.fields() {
            let Ok(Expr::Log(other)) = parse(&searching.lasting(&format!("{}:*", quote(field)), "", &[])?) else {
                continue;
            };
            for stage in other.stages.into_iter().filter(|stage| !stage.is_filter()) {
                match stage {
                    Stage::Fields(keys) => log.add_fields(keys),
                    stage => log.stages.push(stage),
                }
            }
        }
        Ok(log.to_string())
    }

    /// Returns the labels or fields whose values have separate alerts.
    fn fields(&self) -> impl Iterator<Item = &str> {
        let list = self.silent.as_deref().or(self.by.as_deref()).unwrap_or_default();
        list.split(',').map(str::trim).filter(|field| !field.is_empty())
    }

    /// Returns the group, or its first mistake.
    fn group(&self, query: &str) -> Result<GroupSpec, String> {
        let kinds =
            [(self.silent.is_some(), "silent"), (self.new_pattern, "new_pattern"), (self.difference, "difference")];
        let Options { forget_after, baseline, offset, ignore } = &self.options;
        let condition = kinds.into_iter().find(|(is_set, _)| *is_set).map(|(_, name)| name.to_owned());
        let annotations = [
            ("condition", &condition),
            ("forget_after", forget_after),
            ("baseline", baseline),
            ("offset", offset),
            ("ignore", ignore),
        ];
        let annotations =
            annotations.into_iter().filter_map(|(name, value)| Some((format!("logmesh_{name}"), value.clone()?)));
        let rule = RuleSpec {
            alert: Some(self.name.clone()),
            expr: self.expr(query)?,
            hold: self.hold.clone(),
            labels: self.labels()?,
            annotations: annotations.collect(),
            ..RuleSpec::default()
        };
        // Lines between two windows would never count.
        let short_window =
            self.window.filter(|window| (Duration::from_secs(1)..Duration::from_mins(1)).contains(window));
        let group = GroupSpec {
            name: self.name.clone(),
            interval: self.interval.clone().or(short_window.map(show_duration)),
            rules: vec![rule],
            ..GroupSpec::default()
        };
        // The user has written no file, so the position of a mistake would only confuse.
        read_rule_file(&serde_json::to_vec(&group).unwrap_or_default())
            .map_err(|errors| errors.0[0].message.clone())?;
        Ok(group)
    }

    /// Returns the labels as templates that print the given text.
    fn labels(&self) -> Result<BTreeMap<String, String>, String> {
        let severity = self.severity.iter().map(|word| format!("severity={word}"));
        let mut labels = BTreeMap::new();
        for text in severity.chain(self.labels.iter().cloned()) {
            let pair = text.split_once('=').filter(|(_, value)| !value.is_empty());
            let (name, value) = pair.ok_or_else(|| format!("--label {text}: write it like team=shop"))?;
            if name == "alertname" || labels.insert(name.to_owned(), value.replace("{{", r#"{{"{{"}}"#)).is_some() {
                return Err(format!("--label {text}: the alert already has the label {name}"));
            }
        }
        Ok(labels)
    }

    fn expr(&self, query: &str) -> Result<String, String> {
        let usual = Duration::from_mins(if self.new_pattern || self.difference { 10 } else { 5 });
        let labels = Some(Vec::from_iter(self.fields().map(label)).join(",")).filter(|labels| !labels.is_empty());
        let by = labels.as_ref().map_or(String::new(), |labels| format!(" by ({labels}) "));
        let counted = match parse(query).map_err(|error| error.to_string())? {
            Expr::Log(log) => {
                format!("sum{by}(count_over_time({log} [{}]))", show_duration(self.window.unwrap_or(usual)))
            }
            metric @ Expr::Metric(_) if labels.is_none() && self.window.is_none() => format!("({metric})"),
            Expr::Metric(_) => return Err("a metric query has its own labels and window; write a log query".to_owned()),
        };
        let text = self.above.map_or_else(|| counted.clone(), |above| format!("{counted} > {above}"));
        parse(&text).map(|expr| expr.to_string()).map_err(|error| format!("{text}: {error}"))
    }
}

/// The namespace of the rules that this command saves.
const NAMESPACE: &str = "quick";
const EXAMPLES: &str = "\
Examples:
  logmesh alerts add ManyErrors '{app=\"shop\"} |= \"error\"' --above 100 --for 5m --severity critical --label team=shop
  logmesh alerts add HostSilent '{job=\"syslog\"}' --silent host --test
  logmesh alerts add NewError level:error --new-pattern --by service_name
  logmesh alerts add ShopChanged '{app=\"shop\"}' --difference --ignore pod --print";

/// Returns the label of a field. A valid label stays as it is.
fn label(field: &str) -> String {
    if label_of(field) == field { field.to_owned() } else { field_label(field) }
}
