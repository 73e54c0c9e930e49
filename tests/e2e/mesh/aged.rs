//! Three members with a month of data go through all routine operations, while clients push and query.
//!
//! Each step prints a row of costs when it ends. Missed limits and wrong counts fail the test only at its end, so that
//! one run shows all of them. A step that fails or does not end skips the later steps of its size. The logs of the nodes
//! and commands stay in tmp/aged-logs in the target directory.
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `LOGMESH_AGED_PERCENT` | `10,100` | the sizes; each is compared with the one before |
//! | `LOGMESH_AGED_STEPS` | all | names from [`steps::ALL`], with commas. Without `upgrade`, the nodes start with the binary under test |
//! | `LOGMESH_AGED_KEEP` | none | an absolute directory that keeps the written data for the runs of the next weeks |
//! | `LOGMESH_AGED_WAIT_SECONDS` | 900 | the longest wait for one condition or command |

mod clients;
mod costs;
mod month;
mod site;
mod steps;
mod waiting;

use self::costs::Costs;
use self::site::Site;
use self::steps::Effect;
use crate::harness::Weight;

#[test]
#[ignore = "takes many minutes; `make soak-aged` runs it"]
fn a_mesh_with_a_month_of_data_goes_through_all_operations() {
    let _turn = Weight::Alone.turn();
    let all = steps::ALL.map(|(name, ..)| name);
    let chosen = list_from_env("LOGMESH_AGED_STEPS", &all.join(","));
    assert!(chosen.iter().all(|name| all.contains(&name.as_str())), "the steps are {all:?}");
    let sizes = list_from_env("LOGMESH_AGED_PERCENT", "10,100");
    let runs = Vec::from_iter(sizes.iter().map(|percent| Run::perform(percent.parse().unwrap(), &chosen)));
    let mut misses = Vec::from_iter(runs.iter().flat_map(|run| run.misses.clone()));
    misses.extend(runs.windows(2).flat_map(|pair| pair[1].compare(&pair[0])));
    assert!(misses.is_empty(), "\n{}", misses.join("\n"));
}

/// The results at one size.
struct Run {
    percent: u32,
    steps: Vec<(&'static str, Costs)>,
    misses: Vec<String>,
}

impl Run {
    fn perform(percent: u32, chosen: &[String]) -> Self {
        let is_chosen = |step: &str| chosen.iter().any(|name| name == step);
        let (mut run, mut site) = (Self { percent, steps: Vec::new(), misses: Vec::new() }, Site::new(percent));
        if let Err(failure) = site.start_aged(is_chosen("upgrade")) {
            run.miss("first start", &failure);
            return run;
        }
        println!("\n{}", Costs::HEADING);
        for (name, step, effect) in steps::ALL.into_iter().filter(|(name, ..)| is_chosen(name)) {
            let (outcome, costs) = site.measure(name, step, effect != Effect::Changes);
            println!("| {name} |{costs}");
            if outcome.is_ok() {
                eprintln!("  counts |{}", site.check_counts(effect != Effect::Keeps));
                run.steps.push((name, costs));
            }
            site.misses.drain(..).for_each(|miss| run.miss(name, &miss));
            if let Err(failure) = outcome {
                run.miss(name, &format!("{failure}; the later steps were not run"));
                break;
            }
        }
        run
    }

    /// Prints the ratios to a smaller run. Returns a sentence for each step whose time has grown too much.
    fn compare(&self, smaller: &Self) -> Vec<String> {
        println!("\nRatios of {} % to {} %\n\n{}", self.percent, smaller.percent, Costs::HEADING);
        let factor = GROWTH_MAX * f64::from(self.percent) / f64::from(smaller.percent);
        let mut misses = Vec::new();
        for ((name, large), (_, small)) in self.steps.iter().zip(&smaller.steps) {
            println!("| {name} |{}", large.ratios(small));
            let (large, small) = (large.seconds, small.seconds);
            if large > factor * small + 1.0 {
                misses.push(format!("{name}: {large:.1} s is more than {factor} times {small:.1} s, plus a second"));
            }
        }
        misses
    }

    fn miss(&mut self, step: &str, miss: &str) {
        eprintln!("  MISS: {miss}");
        self.misses.push(format!("{step} at {} %: {miss}", self.percent));
    }
}

fn list_from_env(name: &str, default: &str) -> Vec<String> {
    std::env::var(name).as_deref().unwrap_or(default).split(',').map(str::to_owned).collect()
}

/// Maximum growth of the time of a step, relative to that of the size.
const GROWTH_MAX: f64 = 1.5;
