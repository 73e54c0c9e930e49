//! `compare`: the fields in which the selected lines differ from earlier ones, or from the others.

use std::time::Duration;

use logmesh_analysis::compare::{Finding, LINES_MIN, Measure, Parameter, Report, Verdict};
use logmesh_api::wording::{measured_field, measurement};
use logmesh_base::time::TimeRange;
use logmesh_logql::LogExpr;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Tool;
use crate::answer::{Failure, List};
use crate::call::{Call, Selection, read_time};
use crate::text::{name, sentence, time};
use crate::why::explain;

/// Answers "what is different here?": finds the labels and fields in which the selected lines differ from a baseline.
/// Select the time of an incident and compare with earlier, or select the errors and compare with others.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct Compare {
    #[serde(flatten)]
    selection: Selection,
    /// The baseline: the same query in the preceding range (earlier, the default), or all other lines of the range (others).
    against: Against,
    /// Another query for the baseline. Selected lines never count for it.
    baseline_query: String,
    /// Another start for the baseline, such as now-25h. It is as long as the range.
    baseline_start: String,
    /// A field such as user_id. One line of each value counts, so that a few busy users cause no differences.
    unit: String,
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Against {
    #[default]
    Earlier,
    Others,
}

impl Tool for Compare {
    async fn run(self, call: &mut Call) -> Result<(), Failure> {
        let log = call.select(&self.selection, &[]).await?;
        let (range, baseline_range) = (call.range, self.baseline_range(call.range)?);
        let other = match self.against == Against::Earlier && self.baseline_query.is_empty() {
            true => log.clone(),
            false => call.translate(&self.baseline_query).await?,
        };
        let (query, baseline) = (with_parsers_of(&log, &other), with_parsers_of(&other, &log));
        let [start, end] = [baseline_range.start, baseline_range.end].map(time);
        // The page compares a selection with the rest of its range.
        if baseline == query && baseline_range.end == range.start {
            let selection = format!("{}/{}", time(range.start), time(range.end));
            let mut place =
                vec![("query", &*query), ("start", &*start), ("selection", &*selection), ("compare", "true")];
            place.extend((!self.unit.is_empty()).then_some(("per", &*self.unit)));
            call.link("/", &place);
        }
        let parameters = [
            ("query", &*query),
            ("baseline_query", &baseline),
            ("baseline_start", &start),
            ("baseline_end", &end),
            ("unit", &self.unit),
        ];
        let report: Report = call.read("/logmesh/v1/compare", &parameters, "/data").await?;
        let total = call.count(&log).await?;
        call.fact("matching lines", total);
        call.fact("baseline", format!("{start} to {end}, {}", sentence(&baseline)));
        let (selected, others) = (report.selection.examined, report.baseline.examined);
        call.fact("examined", format!("{selected} of the matching lines, and {others} lines of the baseline"));
        if let Some(units) = &report.units {
            call.fact("units", format!("{} and {} of {}", units.selection, units.baseline, name(&units.field)));
        }
        let warnings =
            report.unmatched.iter().filter(|it| it.parameter == Parameter::Unit).map(|it| it.summary.clone());
        let warnings = Vec::from_iter(warnings.chain(report.repetition.iter().map(|it| it.advice("unit"))));
        if !warnings.is_empty() {
            call.fact("caution", sentence(&warnings.join("; ")));
        }
        match report.verdict {
            Verdict::TooFewLines if total == 0 => explain(call, &self.selection.query, &log).await,
            Verdict::TooFewLines => call.fact("empty because", format!("each side needs at least {LINES_MIN} lines")),
            Verdict::Alike => call.fact("empty because", "no difference is both large and unlikely to be chance"),
            Verdict::Different => {}
        }
        call.list(List::new("differences, largest first, as selection vs baseline", report.findings.iter().map(row)));
        Ok(())
    }
}

impl Compare {
    fn baseline_range(&self, range: TimeRange) -> Result<TimeRange, Failure> {
        let length = Duration::from_nanos(range.nanos());
        let start = match self.against {
            _ if !self.baseline_start.is_empty() => read_time("baseline_start", &self.baseline_start)?,
            Against::Earlier => range.start.saturating_sub(length),
            Against::Others => range.start,
        };
        Ok(TimeRange { start, end: start.saturating_add(length) })
    }
}

/// Returns `log` with the parsers that only `other` has. A field that only one side extracts would look like a difference.
fn with_parsers_of(log: &LogExpr, other: &LogExpr) -> String {
    let lacking = other.stages.iter().filter(|stage| stage.extracts() && !log.stages.contains(stage));
    LogExpr { selector: log.selector.clone(), stages: log.stages.iter().chain(lacking).cloned().collect() }.to_string()
}

fn row(finding: &Finding) -> String {
    let mut with = Vec::from_iter(finding.with.iter().take(WITH_MAX).map(subject));
    with.extend((finding.with.len() > WITH_MAX).then(|| format!("[{} more left out]", finding.with.len() - WITH_MAX)));
    let with = if with.is_empty() { String::new() } else { format!("; nearly the same lines: {}", with.join(", ")) };
    let [selection, baseline] = [finding.selection, finding.baseline].map(|it| measurement(&finding.measure, it));
    format!("{}: {selection} vs {baseline}{with}", subject(finding))
}

fn subject(finding @ Finding { field, measure, .. }: &Finding) -> String {
    match measure {
        Measure::Value { value } => format!("{}={}", name(field), name(value)),
        Measure::Presence => format!("any {}", name(field)),
        Measure::Numbers { percentile, .. } => format!("percentile {percentile} of {}", name(&measured_field(finding))),
        // Only comparisons for drift have these.
        Measure::Outside { .. } | Measure::Numeric | Measure::Unknown => name(field),
    }
}

/// Maximum differences that are named next to another one.
const WITH_MAX: usize = 4;
