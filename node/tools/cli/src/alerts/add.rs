//! `logmesh alerts add`: writes a common kind of rule, and saves it as a group of its own.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use logmesh_alerts::rule::{Group, source};
use logmesh_analysis::question::is_question;
use logmesh_api::alerts::groups::{GROUPS_PATH, GroupSpec, RuleSpec, Source, to_yaml};
use logmesh_logql::parse_selector;
use logmesh_settings::config::{parse_duration, plain_duration, show_duration};

use super::super::output::{printable, stdout, warn};
use super::super::query::ANSWER_TIMEOUT;
use super::super::words::{Searching, aloud, is_words, warn_unless_matching};
use super::super::{Exit, Failure};
use super::list::unmatched;
use super::place::{Place, Ruler, path_of};
use super::test::Past;

/// Adds an alerting rule.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("condition"))]
pub(super) struct Add {
    /// The name of the alert
    name: String,
    /// The lines, in LogQL or in words. With --above or --below, it can also be a metric query. A question needs no condition,
    /// and fires for each of its rows
    query: String,
    /// Fire while the window has more lines than this
    #[arg(long, value_name = "NUMBER", group = "condition", allow_negative_numbers = true)]
    above: Option<f64>,
    /// Fire while the window has fewer lines than this
    #[arg(long, value_name = "NUMBER", group = "condition", allow_negative_numbers = true)]
    below: Option<f64>,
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
    /// Give the rule to the tokens with this selector. Words are searched in their streams
    #[arg(long, value_name = "SELECTOR", value_parser = |text: &str| parse_selector(text).map(|it| it.to_string()))]
    team: Option<String>,
    #[command(flatten)]
    options: Options,
    /// Replace a rule that this command has saved under the same name
    #[arg(long)]
    replace: bool,
    /// Print the rule file instead of saving the rule
    #[arg(long, conflicts_with = "test")]
    print: bool,
    /// With --print: write the search and the threshold instead of LogQL
    #[arg(long, requires = "print")]
    source: bool,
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
        let written = self.group().map_err(|why| Failure::Usage(printable(&why)))?;
        let is_asked = is_question(&self.query);
        let plain = self.translate(&ruler, written.clone())?;
        // A node would take a calculation such as `1+1` for words.
        let is_calculation = !is_words(&self.query) && source::words(&written.rules[0].source).is_some();
        let group = if is_calculation { GroupSpec { team: written.team, ..plain.clone() } } else { written };
        if self.print {
            let group = if self.source { group } else { GroupSpec { team: group.team, ..plain } };
            write!(stdout(), "{}", to_yaml(&[("groups", vec![&group])].into()))?;
            return Ok(Exit::Done);
        }
        let check = |it: &GroupSpec| {
            warn_unless_matching(&ruler.client, ruler.tenant.as_deref(), &it.rules[0].expr, self.silent.is_some());
        };
        if !is_asked && (self.test || self.team.is_none()) {
            check(&plain);
        }
        if self.below.is_some() && self.by.is_some() {
            warn("a value of --by without any lines does not fire; --silent finds it");
        }
        if self.test {
            ruler.tell_recipients(&plain)?;
            return self.past.test(&ruler, &[if self.team.is_some() { group } else { plain }], false);
        }
        let saved = self.save(&ruler, &group)?;
        if is_asked {
            let own = ruler.groups(&[("file", NAMESPACE), ("rule_group", &saved)]).unwrap_or_default();
            unmatched(&own).for_each(|sentence| warn(&sentence));
        } else if self.team.is_some() {
            // The node has translated the words with only the team's saved fields.
            check(&ruler.get(&path_of(NAMESPACE, Some(&saved)), &[("format", "json")])?.json(&ruler.client)?);
        }
        let name = printable(&self.name);
        writeln!(
            stdout(),
            "saved {name} in the namespace {NAMESPACE}; `logmesh alerts test` shows when it would have fired"
        )?;
        ruler.tell_recipients(&plain)?;
        Ok(Exit::Done)
    }

    /// Returns the name of the group that has the rule.
    fn save(&self, ruler: &Ruler, group: &GroupSpec) -> Result<String, Failure> {
        let (path, mut headers) = (format!("{GROUPS_PATH}/{NAMESPACE}"), ruler.headers());
        headers.extend((!self.replace).then_some(("If-None-Match", "*")));
        // A renamed rule stays in the group with its first name.
        let known = ruler.groups(&[("file", NAMESPACE)]).unwrap_or_default();
        let own =
            known.iter().find(|it| matches!(&it.rules[..], [rule] if rule.name == self.name)).map(|it| it.name.clone());
        let mut names = (1..).map(|n: u32| if n == 1 { self.name.clone() } else { format!("{} ({n})", self.name) });
        let name = own.or_else(|| names.find(|name| known.iter().all(|it| it.name != *name))).unwrap_or_default();
        let group = GroupSpec { name, ..group.clone() };
        let answer = ruler.client.post(&path, &[], &headers, group.to_yaml().as_bytes())?;
        if answer.status == 412 {
            let name = printable(&self.name);
            return Err(Failure::NotDone(format!("the rule {name} exists; add --replace, or choose another name")));
        }
        answer.accepted(&ruler.client)?;
        Ok(group.name)
    }

    /// Checks the group, and returns it with LogQL in place of its search. A question stays.
    fn translate(&self, ruler: &Ruler, mut group: GroupSpec) -> Result<GroupSpec, Failure> {
        if is_question(&self.query) {
            return Group::check(group.clone()).map(|_| group).map_err(|why| Failure::Usage(printable(&why)));
        }
        let (range, rule) = ([("since", "1d".to_owned())], &mut group.rules[0]);
        let searching = Searching { client: &ruler.client, tenant: ruler.tenant.as_deref(), range: &range };
        let (within, fields) = (rule.source.within.as_deref().unwrap_or_default(), source::fields(&rule.source));
        rule.lines = Some(match is_words(&self.query) {
            true => {
                aloud(searching.lasting(&self.query, within, &Vec::from_iter(fields.iter().map(String::as_str)))?)?
            }
            false => self.query.clone(),
        });
        Group::check(group).map(|group| group.spec.for_loki()).map_err(|why| Failure::Usage(printable(&why)))
    }

    /// Returns the group as a file has it.
    fn group(&self) -> Result<GroupSpec, String> {
        let kinds =
            [(self.silent.is_some(), "silent"), (self.new_pattern, "new_pattern"), (self.difference, "difference")];
        let Options { forget_after, baseline, offset, ignore } = &self.options;
        let condition = kinds.into_iter().find(|(is_set, _)| *is_set).map(|(_, name)| name.to_owned());
        let is_asked = is_question(&self.query);
        if !is_asked && condition.is_none() && self.above.or(self.below).is_none() {
            return Err("add --above, --below, --silent, --new-pattern or --difference, or ask a question".to_owned());
        }
        let durations = [("forget_after", forget_after), ("baseline", baseline), ("offset", offset)];
        let durations = durations.map(|(name, text)| (name, text.as_deref().map(plain_duration)));
        let annotations = durations.into_iter().chain([("ignore", ignore.clone())]);
        let annotations = annotations.filter_map(|(name, value)| Some((format!("logmesh_{name}"), value?)));
        let rule = RuleSpec {
            alert: Some(self.name.clone()),
            source: Source {
                question: is_asked.then(|| self.query.clone()),
                search: (!is_asked).then(|| self.query.clone()),
                within: self.team.clone().filter(|_| is_words(&self.query)),
                above: self.above.map(|number| number.to_string()),
                below: self.below.map(|number| number.to_string()),
                condition,
                window: self.window.map(show_duration),
                by: self.silent.clone().or(self.by.clone()).filter(|list| !list.is_empty()),
                ..Source::default()
            },
            hold: self.hold.as_deref().map(plain_duration),
            labels: self.labels()?,
            annotations: annotations.collect(),
            ..RuleSpec::default()
        };
        // Lines between two windows would never count.
        let short_window =
            self.window.filter(|window| (Duration::from_secs(1)..Duration::from_mins(1)).contains(window));
        Ok(GroupSpec {
            name: self.name.clone(),
            team: self.team.clone(),
            interval: self.interval.as_deref().map(plain_duration).or(short_window.map(show_duration)),
            rules: vec![rule],
            ..GroupSpec::default()
        })
    }

    /// Returns the labels as templates that print the given text.
    fn labels(&self) -> Result<BTreeMap<String, String>, String> {
        let severity = self.severity.iter().map(|word| format!("severity={word}"));
        let mut labels = BTreeMap::new();
        for text in severity.chain(self.labels.iter().cloned()) {
            let pair = text.split_once('=').filter(|(_, value)| !value.is_empty());
            let (name, value) = pair.ok_or_else(|| format!("--label {text}: write it like team=shop"))?;
            if name == "alertname" || labels.insert(name.to_owned(), source::literal(value)).is_some() {
                return Err(format!("--label {text}: the alert already has the label {name}"));
            }
        }
        Ok(labels)
    }
}

/// The namespace of the rules that this command saves.
const NAMESPACE: &str = "quick";
const EXAMPLES: &str = "\
Examples:
  logmesh alerts add ManyErrors '{app=\"shop\"} |= \"error\"' --above 100 --for 5m \\
      --severity critical --label team=shop
  logmesh alerts add FewOrders 'order placed' --below 10 --window 1h --team '{app=\"shop\"}'
  logmesh alerts add SlowRoute 'service:nginx | stats p95(rt) as slow by route(path) | where slow:>1s'
  logmesh alerts add HostSilent '{job=\"syslog\"}' --silent host --test
  logmesh alerts add NewError level:error --new-pattern --by service_name
  logmesh alerts add ShopChanged '{app=\"shop\"}' --difference --ignore pod --print";
