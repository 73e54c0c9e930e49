//! Prints the report of an experiment as one table for each outcome.

use logmesh_api::wording::{human_count, human_range};
use logmesh_experiment::{Better, Estimate, Finding, Measure, Outcome, Report, Tolerance, Variant};

use crate::output::{printable, table};

/// Returns the time range, the tables, the check of the split and the verdict.
pub(super) fn report(report: &Report) -> String {
    let range = report.start.as_ref().zip(report.end.as_ref()).map(|(start, end)| human_range(start, end));
    let mut text = range.map(|range| format!("Lines {}\n", printable(&range))).unwrap_or_default();
    let legend = if report.is_final { FINAL_LEGEND } else { LEGEND };
    if !report.variants.is_empty() {
        for (at, outcome) in report.outcomes.iter().enumerate() {
            text += &format!("{}\n{}\n", heading(at, outcome), variants(report, Some(at)));
        }
        text += &if report.outcomes.is_empty() { variants(report, None) + "\n" } else { legend.to_owned() };
    }
    if let Some(split) = report.split {
        let result = if split.matches { "as intended" } else { "NOT as intended" };
        let p_value = if split.p_value < 0.001 { "< 0.001".to_owned() } else { format!("= {:.3}", split.p_value) };
        text += &format!("The split is {result} (p {p_value}).\n");
    }
    text + &printable(&report.summary)
}

fn heading(at: usize, outcome: &Outcome) -> String {
    let name = if at == 0 { "Outcome".to_owned() } else { format!("Guardrail {at}") };
    let value = outcome.value.as_deref().unwrap_or_default();
    let measure = match outcome.measure {
        Measure::Rate => "units with a line".to_owned(),
        Measure::Sum => format!("sum of {value} per unit"),
        Measure::Mean => format!("mean of {value} per unit"),
    };
    let direction = if outcome.better == Better::Higher { "higher" } else { "lower" };
    // Single precision hides the rounding error of a percentage.
    let tolerance = outcome.tolerance.map_or(String::new(), |tolerance| match tolerance {
        Tolerance::Relative(share) => format!(", tolerates {}% of the control's value", (100.0 * share) as f32),
        Tolerance::Absolute(loss) if outcome.measure == Measure::Rate => {
            format!(", tolerates {} points", (100.0 * loss) as f32)
        }
        Tolerance::Absolute(loss) => format!(", tolerates {loss}"),
    });
    printable(&format!("{name} ({measure}, {direction} is better{tolerance}): {}", outcome.query))
}

/// Returns the table for an outcome, or one with only the units.
fn variants(report: &Report, outcome: Option<usize>) -> String {
    let is_rate = outcome.is_some_and(|at| report.outcomes[at].measure == Measure::Rate);
    let mut headings = vec!["GROUP", "VARIANT", "UNITS"];
    if outcome.is_some() {
        let deciding = if report.is_final { "FINAL TEST" } else { "SEQUENCE" };
        headings.extend([if is_rate { "RATE" } else { "MEAN" }, "DIFFERENCE", "95% INTERVAL", deciding, "FINDING"]);
    }
    let mut rows = vec![Vec::from_iter(headings.into_iter().map(str::to_owned))];
    let mut add = |group: &str, variant: &Variant| {
        let estimate = outcome.and_then(|at| variant.outcomes.get(at));
        let units = human_count(estimate.map_or(variant.units, |estimate| estimate.units));
        let cells = estimate.into_iter().flat_map(|estimate| cells(estimate, is_rate));
        rows.push([printable(group), printable(&variant.name), units].into_iter().chain(cells).collect());
    };
    report.variants.iter().for_each(|variant| add("(all)", variant));
    for group in &report.groups {
        group
            .variants
            .iter()
            .for_each(|variant| add(if group.name.is_empty() { "(none)" } else { &group.name }, variant));
    }
    if report.groups.is_empty() {
        rows.iter_mut().for_each(|row| _ = row.remove(0));
    }
    table(&rows)
}

fn cells(estimate: &Estimate, is_rate: bool) -> Vec<String> {
    let Some(value) = estimate.value else { return Vec::new() };
    // A mean has four significant digits, and at least two decimals.
    let size = estimate.difference.map_or(0.0, |difference| difference.value.abs()).max(value.abs());
    let decimals = if size > 0.0 { (3.0 - size.log10().floor()).clamp(2.0, 12.0) as usize } else { 2 };
    let mut cells = vec![if is_rate { format!("{:.1}%", 100.0 * value) } else { format!("{value:.decimals$}") }];
    let Some(difference) = estimate.difference else { return cells };
    // One decimal would hide the limits of a large experiment.
    let points = if difference.interval[1] - difference.interval[0] < 0.004 { 2 } else { 1 };
    let signed =
        |number: f64| if is_rate { format!("{:+.points$}", 100.0 * number) } else { format!("{number:+.decimals$}") };
    let interval = |[low, high]: [f64; 2]| format!("{} to {}", signed(low), signed(high));
    let finding = match difference.finding {
        Finding::Better => "better",
        Finding::Worse => "worse",
        Finding::WithinTolerance => "within tolerance",
        Finding::Undecided if difference.shows_harm => "may be worse",
        Finding::Undecided => "undecided",
    };
    cells.extend([
        signed(difference.value) + if is_rate { " points" } else { "" },
        interval(difference.interval),
        difference.final_interval.or(difference.sequence).map_or("-".to_owned(), interval),
        finding.to_owned(),
    ]);
    cells
}

const FINAL_LEGEND: &str = "The final test corrects the 95% interval for several variants, and decides.\n";
const LEGEND: &str =
    "The 95% interval holds for one look. The confidence sequence holds however often you look, and decides.\n";
