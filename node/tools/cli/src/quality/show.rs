//! Prints the report on the quality of a model as tables.

use logmesh_api::wording::human_count;
use logmesh_experiment::Verdict;
use logmesh_experiment::quality::{Bin, Estimate, METRICS, Metric, Report, Row, Task, Version};

use crate::output::{printable, table};

/// Returns the range, the tables of each version, and the verdict.
pub(super) fn report(report: &Report) -> String {
    let mut parts =
        vec![format!("Predictions from {} to {}, with all outcomes so far.\n", time(report.start), time(report.end))];
    for Version { all, groups, steps, calibration } in &report.versions {
        let name = if all.name.is_empty() { String::new() } else { format!("Version {}: ", printable(&all.name)) };
        let (predictions, share) = (human_count(all.predictions), percent(all.unlabelled_share));
        parts.push(format!("{name}{predictions} predictions, {share} without a label"));
        parts.extend([metrics(all), rows("GROUP", groups), rows("FROM", steps), bins(calibration)]);
    }
    let checks = report.checks.iter().map(|check| match check.verdict {
        Verdict::Pass => format!("met        {}\n", printable(&check.text)),
        Verdict::Fail => format!("FAILED     {}\n", printable(&check.text)),
        Verdict::NotEnoughData => format!("undecided  {}\n", printable(&check.text)),
    });
    parts.extend([checks.collect(), printable(&report.summary)]);
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

/// Returns a table with a line for each metric.
fn metrics(row: &Row) -> String {
    let line = |metric: &Metric| {
        let estimate = row.metrics.get(metric.name)?;
        Some(vec![metric.name.to_owned(), number(metric, estimate.value), interval(metric, estimate)])
    };
    titled(&["METRIC", "VALUE", "95% INTERVAL"], METRICS.iter().filter(is_shown).filter_map(line))
}

/// Returns a table with a column for each metric.
fn rows(heading: &str, rows: &[Row]) -> String {
    let occurs = |metric: &&Metric| rows.iter().any(|row| row.metrics.contains_key(metric.name));
    let metrics = Vec::from_iter(METRICS.iter().filter(is_shown).filter(occurs));
    let line = |row: &Row| {
        let name = row.start.map_or_else(|| printable(if row.name.is_empty() { "(none)" } else { &row.name }), time);
        let cell = |metric: &&Metric| {
            let Some(estimate) = row.metrics.get(metric.name) else { return "-".to_owned() };
            let radius = estimate.interval.map(|[low, high]| (high - estimate.value).max(estimate.value - low));
            let radius = radius.map(|radius| format!(" ±{}", number(metric, radius).trim_end_matches('%')));
            number(metric, estimate.value) + &radius.unwrap_or_default()
        };
        [name, human_count(row.predictions), percent(row.unlabelled_share)]
            .into_iter()
            .chain(metrics.iter().map(cell))
            .collect()
    };
    let headings = [heading, "PREDICTIONS", "NO LABEL"].into_iter().chain(metrics.iter().map(|metric| metric.heading));
    titled(&Vec::from_iter(headings), rows.iter().map(line))
}

fn bins(bins: &[Bin]) -> String {
    let line = |Bin { scores: [low, high], mean_score, positives }: &Bin| {
        let limits = positives.interval.unwrap_or([0.0, 1.0]).map(percent).join(" to ");
        vec![
            format!("{low:.1} to {high:.1}"),
            human_count(positives.count),
            percent(*mean_score),
            percent(positives.value),
            limits,
        ]
    };
    titled(&["SCORE", "LABELS", "MEAN SCORE", "POSITIVE", "95% INTERVAL"], bins.iter().map(line))
}

/// Returns a table, or nothing if it has no lines.
fn titled(headings: &[&str], lines: impl Iterator<Item = Vec<String>>) -> String {
    let rows =
        Vec::from_iter([headings.iter().map(|heading| (*heading).to_owned()).collect()].into_iter().chain(lines));
    if rows.len() > 1 { table(&rows) } else { String::new() }
}

fn is_shown(metric: &&Metric) -> bool {
    metric.name != "labelled_selection_rate"
}

fn interval(metric: &Metric, estimate: &Estimate) -> String {
    estimate.interval.map_or("-".to_owned(), |limits| limits.map(|limit| number(metric, limit)).join(" to "))
}

/// Returns a rate as a percentage, and another number with at least four decimals and four significant digits.
fn number(metric: &Metric, value: f64) -> String {
    match metric.task {
        Task::Class if !["auc", "log_loss"].contains(&metric.name) => percent(value),
        Task::Number if value != 0.0 && value.abs() < 0.1 => format!("{value:.3e}"),
        Task::Class | Task::Number | Task::Ranking => format!("{value:.4}"),
    }
}

fn percent(share: f64) -> String {
    format!("{:.2}%", 100.0 * share)
}

fn time(seconds: i64) -> String {
    jiff::Timestamp::from_second(seconds).unwrap_or_default().to_string()
}
