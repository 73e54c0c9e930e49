//! `logmesh compare`: prints the fields in which two sets of log entries differ.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use logmesh_analysis::compare::{
    Check, Drift, Finding, LINES_MIN, Measure, Period as Range, Report, SetSize, THRESHOLD, Verdict,
};
use logmesh_api::wording::{describe, human_range, measured_field, measurement};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_settings::config::parse_duration;
use serde::Deserialize;

use super::client::{Answer, Client, Target};
use super::consent::say;
use super::node_names::warn_with_names;
use super::output::{human_count, printable, stdout, table, warn};
use super::period::{Period, now};
use super::query::error::located;
use super::query::{ANSWER_TIMEOUT, Waiting};
use super::{Exit, Failure};

/// Compares two sets of log entries.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Compare {
    /// The entries to examine, in LogQL, such as '{app="web"}'
    #[arg(value_name = "QUERY")]
    logql: String,
    #[command(flatten)]
    period: Period,
    /// Compare entries that have different values of this label or field
    #[arg(long, value_name = "LABEL", requires = "of")]
    by: Option<String>,
    /// With --by: the value of the baseline and that of the selection. A single value is compared with all others
    #[arg(long, value_name = "OLD,NEW", requires = "by")]
    of: Option<String>,
    /// Compare with the entries of this query, except those that QUERY selects
    #[arg(long, value_name = "QUERY")]
    baseline: Option<String>,
    /// Compare with the time range that is earlier by this time, such as 1d
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    offset: Option<Duration>,
    /// Compare with the baseline that `logmesh baseline save` has saved under this name
    #[arg(long, value_name = "NAME", conflicts_with_all = ["baseline", "offset"])]
    saved: Option<String>,
    /// Also compare the entries of each value of this field with the same group of the baseline
    #[arg(long, value_name = "FIELD")]
    each: Option<String>,
    /// Compare only these fields, separated by commas. A final * matches any rest
    #[arg(long, value_name = "FIELDS")]
    fields: Vec<String>,
    /// Count one entry for each value of this field, such as user_id. Without it, users who return cause false alarms
    #[arg(long, value_name = "FIELD")]
    unit: Option<String>,
    /// Judge a canary. Exit with code 0 if it passes, 5 if it fails, and 6 without enough data or a complete answer
    #[arg(long)]
    check: bool,
    /// Fields to leave out, separated by commas
    #[arg(long, value_name = "FIELDS")]
    ignore: Vec<String>,
    /// Print only differences with a higher score (population stability index). Above 0.25, a difference is large
    #[arg(long, value_name = "SCORE", default_value_t = THRESHOLD)]
    threshold: f64,
    /// Print nothing and exit with code 4 if the answer would be incomplete, for example because a node is away
    #[arg(long)]
    strict: bool,
    /// Print the whole response of the node as JSON
    #[arg(long)]
    json: bool,
    /// Compare the logs of this tenant, or of several tenants separated by |
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Deserialize)]
struct Reply<T> {
    data: T,
    #[serde(default)]
    warnings: Vec<String>,
}

impl Compare {
    /// Prints the differences, and warns if the answer may be incomplete.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let client = self.target.client(ANSWER_TIMEOUT)?;
        let parameters = self.parameters(now());
        let parameters: Vec<_> = parameters.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let headers: Vec<_> = self.tenant.iter().map(|tenant| ("X-Scope-OrgID", tenant.as_str())).collect();
        let waiting = Waiting::begin();
        let answer = client.get("/logmesh/v1/compare", &parameters, &headers);
        waiting.end();
        let answer = answer?;
        if self.strict && answer.status == 503 && answer.complete == Some(false) {
            warn_with_names(&client, self.tenant.as_deref(), &[answer.text()]);
            return Ok(if self.check { Exit::Undecided } else { Exit::Incomplete });
        }
        let answer = answer.accepted(&client).map_err(|error| located(&self.logql, error))?;
        if self.is_for_drift() {
            return self.print_drift(&client, &answer);
        }
        let reply: Reply<Report> = answer.json(&client)?;
        self.check_unit(&reply.data);
        let text = if self.json { String::from_utf8_lossy(&answer.body).into_owned() } else { self.show(&reply.data) };
        writeln!(stdout(), "{}", text.trim_end())?;
        reply.data.unmatched.iter().for_each(|name| warn(&printable(&name.to_string())));
        warn_with_names(&client, self.tenant.as_deref(), &reply.warnings);
        Ok(Exit::Done)
    }

    fn print_drift(&self, client: &Client, answer: &Answer) -> Result<Exit, Failure> {
        let Reply::<Drift> { data, warnings } = answer.json(client)?;
        self.check_unit(&data.report);
        let text = if self.json { String::from_utf8_lossy(&answer.body).into_owned() } else { self.show_drift(&data) };
        // A closed pipe must not change the exit code.
        say(&format!("{}\n", text.trim_end()));
        let unmatched = data.report.unmatched.iter().map(ToString::to_string);
        unmatched.filter(|text| *text != data.reason).for_each(|text| warn(&printable(&text)));
        warn_with_names(client, self.tenant.as_deref(), &warnings);
        Ok(match data.check {
            Check::Fail if self.check => Exit::CheckFailed,
            Check::NotEnoughData if self.check => Exit::Undecided,
            Check::Pass | Check::Fail | Check::NotEnoughData => Exit::Done,
        })
    }

    /// Warns if a unit is needed.
    fn check_unit(&self, report: &Report) {
        let option = if self.saved.is_some() { "--unit of `logmesh baseline save`" } else { "--unit" };
        report.repetition.iter().for_each(|repetition| warn(&printable(&repetition.advice(option))));
    }

    fn parameters(&self, now: Timestamp) -> Vec<(&'static str, String)> {
        let TimeRange { start, end } = self.period.range(now);
        let length = Duration::from_nanos(end.as_nanos().abs_diff(start.as_nanos()));
        let offset = self.offset.unwrap_or(if self.is_by_query() { Duration::ZERO } else { length });
        let earlier = |time: Timestamp| match self.saved {
            Some(_) => String::new(),
            None => time.saturating_sub(offset).as_nanos().to_string(),
        };
        // The node ignores empty parameters.
        vec![
            ("query", self.logql.clone()),
            ("start", start.as_nanos().to_string()),
            ("end", end.as_nanos().to_string()),
            ("baseline_query", self.baseline.clone().unwrap_or_default()),
            ("baseline_start", earlier(start)),
            ("baseline_end", earlier(end)),
            ("by", self.by.clone().unwrap_or_default()),
            ("of", self.of.clone().unwrap_or_default()),
            ("saved", self.saved.clone().unwrap_or_default()),
            ("each", self.each.clone().unwrap_or_default()),
            ("unit", self.unit.clone().unwrap_or_default()),
            ("fields", self.fields.join(",")),
            ("check", self.is_for_drift().to_string()),
            ("ignore", self.ignore.join(",")),
            ("threshold", self.threshold.to_string()),
            ("strict", self.strict.to_string()),
        ]
    }

    fn is_by_query(&self) -> bool {
        self.by.is_some() || self.baseline.is_some()
    }

    fn is_for_drift(&self) -> bool {
        self.check || self.saved.is_some() || self.each.is_some() || !self.fields.is_empty()
    }

    fn show_drift(&self, drift: &Drift) -> String {
        let Drift { report, each, groups, .. } = drift;
        let [selection, baseline] = [report.selection, report.baseline].map(|size| human_count(size.lines));
        let of_baseline = self.saved.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
        let mut lines = vec![format!("{selection} entries, and {baseline} in the baseline{of_baseline}")];
        lines.extend(ranges(report));
        lines.extend(report.units.iter().map(|units| {
            let [selection, baseline] = [units.selection, units.baseline].map(|count| human_count(count as u64));
            format!("Compared one entry for each {}: {selection}, and {baseline} in the baseline", units.field)
        }));
        let mut section = |title: String, findings: &[Finding]| {
            lines.extend((!findings.is_empty()).then_some(title));
            lines.extend(findings.iter().map(|finding| format!("{:>7.2}  {}", finding.score, describe(finding))));
        };
        section("  SCORE  WHAT".to_owned(), &report.findings);
        let each = each.as_deref().unwrap_or_default();
        groups.iter().for_each(|group| section(format!("For {each}={:?}:", group.value), &group.findings));
        section("Below the threshold:".to_owned(), &drift.minor);
        let mut list = |title: &str, names: Vec<&str>| {
            lines.extend((!names.is_empty()).then(|| format!("{title}: {}", names.join(", "))));
        };
        let with = |check| groups.iter().filter(|group| group.check == check).map(|group| &*group.value).collect();
        list("Groups without a difference", with(Check::Pass));
        list("Groups without enough data", with(Check::NotEnoughData));
        list("Values not compared", drift.left_out.iter().map(String::as_str).collect());
        lines
            .extend((drift.groups_left_out > 0).then(|| format!("Smaller groups left out: {}", drift.groups_left_out)));
        let verdict = match (drift.check, self.check) {
            (Check::Pass, true) => "pass",
            (Check::Fail, true) => "fail",
            (Check::Pass, false) => "alike",
            (Check::Fail, false) => "drift",
            (Check::NotEnoughData, _) if !report.unmatched.is_empty() || report.verdict == Verdict::Different => {
                "no verdict"
            }
            (Check::NotEnoughData, _) => "not enough data",
        };
        lines.push(format!("{verdict}: {}", drift.reason));
        Vec::from_iter(lines.iter().map(|line| printable(line))).join("\n")
    }

    fn show(&self, report: &Report) -> String {
        let (baseline, selection) = match &self.of {
            Some(values) => values.split_once(',').unwrap_or(("OTHERS", values)),
            None => (if self.is_by_query() { "BASELINE" } else { "EARLIER" }, "SELECTION"),
        };
        let sizes = |count: fn(SetSize) -> u64, what: &str| {
            let [baseline, selection] = [report.baseline, report.selection].map(|size| human_count(count(size)));
            vec![String::new(), baseline, selection, what.to_owned()]
        };
        let mut rows = vec![["SCORE", baseline, selection, "WHAT"].map(printable).to_vec()];
        rows.push(sizes(|size| size.lines, "entries"));
        if [report.selection, report.baseline].iter().any(|size| size.examined < size.lines) {
            rows.push(sizes(|size| size.examined, "entries in the sample"));
        }
        rows.extend(report.units.iter().map(|units| {
            let [baseline, selection] = [units.baseline, units.selection].map(|count| human_count(count as u64));
            vec![String::new(), baseline, selection, printable(&format!("units of {}", units.field))]
        }));
        for finding in &report.findings {
            rows.push(row(format!("{:.2}", finding.score), "", finding));
            rows.extend(finding.with.iter().map(|with| row(String::new(), "  with ", with)));
        }
        let verdict = match report.verdict {
            Verdict::Different => String::new(),
            Verdict::Alike => "No difference exceeds both the threshold and what chance explains.".to_owned(),
            Verdict::TooFewLines if report.units.is_some() => {
                format!("Too few units: each set needs at least {LINES_MIN}.")
            }
            Verdict::TooFewLines => format!("Too few entries: each set needs at least {LINES_MIN}."),
        };
        let ranges = ranges(report).map(|ranges| printable(&ranges) + "\n").unwrap_or_default();
        format!("{ranges}{}\n{verdict}", table(&rows))
    }
}

/// Names the time ranges.
fn ranges(Report { range, baseline_range, .. }: &Report) -> Option<String> {
    let show = |Range { start, end }: &Range| human_range(start, end);
    let other = baseline_range.as_ref().filter(|_| baseline_range != range);
    let other = other.map(|other| format!(", and the baseline {}", show(other))).unwrap_or_default();
    Some(format!("Entries {}{other}", show(range.as_ref()?)))
}

fn row(score: String, prefix: &str, finding: &Finding) -> Vec<String> {
    let (Finding { measure, selection, baseline, .. }, field) = (finding, measured_field(finding));
    let what = match measure {
        Measure::Value { value } => format!("{prefix}{field}={value:?}"),
        Measure::Presence => format!("{prefix}any {field}"),
        Measure::Numbers { percentile: 50, .. } => format!("{field}, median"),
        Measure::Numbers { percentile, .. } => format!("{field}, percentile {percentile}"),
        Measure::Outside { .. } | Measure::Numeric | Measure::Unknown => describe(finding),
    };
    vec![score, measurement(measure, *baseline), measurement(measure, *selection), printable(&what)]
}

const EXAMPLES: &str = "\
Examples:
  logmesh compare '{app=\"web\"}' --since 10m                         # with the 10 minutes before
  logmesh compare '{app=\"web\"}' --offset 1d                         # with the same hour yesterday
  logmesh compare '{app=\"web\"}' --by service_version --of 1.8,1.9
  logmesh compare '{app=\"web\"} |= \"timeout\"' --baseline '{app=\"web\"}'
  logmesh compare '{app=\"ranker\"}' --saved training --each country
  logmesh compare '{app=\"ranker\"}' --by service_version --of 1.8,1.9 --unit user_id --check";
