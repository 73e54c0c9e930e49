//! Runs a measurement on several systems in turn, and prints the medians.

use crate::system::Program;
use logmesh_tests::size_from_env;

/// The results of one run, each with its name and unit.
pub(crate) type Figures = Vec<(String, f64)>;

/// Prints a column for each program, and the ratios of the first to the others.
pub(crate) fn compare(title: &str, programs: &[Program], measure: impl Fn(&Program) -> Figures) {
    let mut runs: Vec<Vec<Figures>> = vec![Vec::new(); programs.len()];
    for _ in 0..size_from_env("LOGMESH_BENCH_RUNS", 3) {
        programs.iter().zip(&mut runs).for_each(|(program, runs)| runs.push(measure(program)));
    }
    let heads = String::from_iter(programs[1..].iter().map(|program| format!(" {} | ratio |", program.name())));
    println!("\n| {title} | {} |{heads}\n|---|{}", programs[0].name(), "--:|".repeat(2 * programs.len() - 1));
    for (row, (name, _)) in runs[0][0].iter().enumerate() {
        let medians = Vec::from_iter(runs.iter().map(|runs| quantile(runs.iter().map(|run| run[row].1), 0.5)));
        let others = medians[1..].iter().map(|other| format!(" {other:.2} | {:.2} |", medians[0] / other));
        println!("| {name} | {:.2} |{}", medians[0], String::from_iter(others));
    }
}

/// Returns the value that this share of `values` does not exceed, or 0 if there are none.
pub(crate) fn quantile(values: impl Iterator<Item = f64>, share: f64) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values.get(((values.len() as f64 * share) as usize).min(values.len().saturating_sub(1))).copied().unwrap_or(0.0)
}
