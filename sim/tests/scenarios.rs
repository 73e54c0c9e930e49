//! Runs the example scenarios and checks their results.

use std::fs;
use std::path::Path;
use std::time::Duration;

use logmesh_sim::report::{Figures, NodeState, Recording};
use logmesh_sim::scenario::{self, Scenario};

fn scenario(name: &str) -> Scenario {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios").join(format!("{name}.toml"));
    let text = fs::read_to_string(&path).expect("the scenario exists");
    Scenario::read(&path.display().to_string(), &text, &[]).unwrap_or_else(|diagnostics| panic!("{diagnostics}"))
}

/// Runs a scenario and checks what must hold in every scenario: no guarantee is violated, the mesh converges, and
/// answers are marked correctly.
fn run_and_check(scenario: &Scenario) -> (Recording, Figures) {
    let run = scenario::run(scenario, &mut |_| {});
    assert_eq!(run.outcome.broken, Vec::<String>::new(), "{}", run.summary());
    assert!(run.outcome.converged_after_s.is_some(), "{}", run.summary());
    let figures = Figures::of(&run);
    assert!(figures.answers_wrong == 0 && figures.accepted > 0 && figures.answers > 0, "{}", run.summary());
    (run, figures)
}

/// Shortens a scenario and removes later events.
fn shortened(mut scenario: Scenario, lasts: Duration) -> Scenario {
    scenario.duration = lasts;
    scenario.timeline.retain(|step| step.until.unwrap_or(step.at) <= lasts);
    scenario
}

#[test]
fn every_example_scenario_has_a_test() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    let tests = include_str!("scenarios.rs");
    let mut count = 0;
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        scenario(&name);
        assert!(tests.contains(&format!("scenario(\"{name}\")")), "{name} has no test");
        count += 1;
    }
    assert!(count >= 12, "only {count} scenarios were found");
}

#[test]
fn a_rolling_restart_refuses_and_loses_no_writes() {
    let (run, figures) = run_and_check(&scenario("rolling-restart"));
    assert_eq!((figures.refused, figures.lost), (0, 0), "{}", run.summary());
    assert!(figures.complete_share() > Some(0.9), "{}", run.summary());
}

#[test]
fn both_sides_of_a_partition_accept_writes_and_report_missing_data() {
    let (run, figures) = run_and_check(&scenario("split-brain"));
    assert_eq!((figures.refused, figures.lost), (0, 0), "{}", run.summary());
    assert!(figures.answers_complete < figures.answers && figures.restored_after_s.is_some(), "{}", run.summary());
}

#[test]
fn forwarders_that_are_cut_off_are_missed_and_deliver_everything_later() {
    let (run, _) = run_and_check(&scenario("forwarders-cut-off"));
    let delivery = run.outcome.forwarders.as_ref().unwrap();
    assert_eq!((delivery.delivered, delivery.repeated), (delivery.written, 0), "{}", run.summary());
    assert!(delivery.waiting_max > 10_000 && (280..330).contains(&delivery.warned_s), "{}", run.summary());
}

#[test]
fn a_rack_catches_up_after_a_power_failure() {
    let (run, figures) = run_and_check(&scenario("rack-loss"));
    assert_eq!(figures.lost, 0, "{}", run.summary());
    assert!(
        run.nodes[0].state.contains(&NodeState::Down) && figures.restored_after_s < Some(120.0),
        "{}",
        run.summary()
    );
}

#[test]
fn losing_a_rack_loses_only_batches_without_other_copies() {
    let (run, figures) = run_and_check(&scenario("rack-burns"));
    assert_eq!(run.nodes[0].state.last(), Some(&NodeState::Absent));
    assert!(figures.lost <= LOST_WITH_A_RACK && figures.restored_after_s.is_some(), "{}", run.summary());
}

#[test]
fn an_erased_disk_and_corrupt_batches_are_restored() {
    let (run, figures) = run_and_check(&scenario("disk-loss"));
    assert!(figures.lost <= 1 && figures.restored_after_s.is_some(), "{}", run.summary());
}

#[test]
fn a_slow_node_refuses_no_writes() {
    let (run, figures) = run_and_check(&scenario("slow-node"));
    assert_eq!((figures.refused, figures.lost), (0, 0), "{}", run.summary());
}

#[test]
fn a_ten_fold_burst_is_accepted() {
    let mut scenario = scenario("ten-fold-burst");
    // A fifth of the load gives the same result in less time.
    scenario.workload.rate = 1.0;
    let (run, figures) = run_and_check(&scenario);
    assert!(figures.accepted > 4_000, "{}", run.summary());
    assert_eq!((figures.refused, figures.lost), (0, 0), "{}", run.summary());
}

#[test]
fn a_flapping_link_costs_no_write() {
    let (run, figures) = run_and_check(&scenario("flapping-link"));
    assert_eq!((figures.refused, figures.lost), (0, 0), "{}", run.summary());
}

#[test]
fn two_regions_accept_writes_without_each_other() {
    let (run, figures) = run_and_check(&scenario("two-region-wan"));
    assert_eq!((figures.refused, figures.lost), (0, 0), "{}", run.summary());
}

#[test]
fn a_mesh_grows_while_it_works() {
    let (run, figures) = run_and_check(&scenario("grow"));
    assert_eq!((figures.refused, figures.lost), (0, 0), "{}", run.summary());
    assert_eq!(run.nodes[19].state.first(), Some(&NodeState::Absent));
    assert!(*run.nodes[19].disk_bytes.last().unwrap() > 0, "{}", run.summary());
}

#[test]
fn removing_nodes_loses_no_replicated_batches() {
    let (run, figures) = run_and_check(&scenario("decommission"));
    assert!(figures.lost <= 1, "{}", run.summary());
    assert!([0, 5].iter().all(|node| run.nodes[*node].state.last() == Some(&NodeState::Absent)), "{}", run.summary());
}

#[test]
fn a_healthy_mesh_of_100_nodes_refuses_and_loses_no_writes() {
    let mut scenario = shortened(scenario("hundred-nodes"), Duration::from_secs(90));
    scenario.timeline.clear();
    let (run, figures) = run_and_check(&scenario);
    assert_eq!((figures.refused, figures.lost), (0, 0), "{}", run.summary());
}

#[test]
#[ignore = "takes minutes: make soak-scenarios"]
fn a_thousand_nodes_join() {
    let mut scenario = shortened(scenario("thousand-nodes"), Duration::from_secs(20));
    scenario.settle_max = Duration::from_secs(20);
    let run = scenario::run(&scenario, &mut |_| {});
    assert_eq!(run.outcome.broken, Vec::<String>::new(), "{}", run.summary());
    assert_eq!(run.nodes.iter().filter(|node| node.state.last() == Some(&NodeState::Up)).count(), 1_000);
}

#[test]
fn equal_seeds_give_equal_recordings() {
    let scenario = shortened(scenario("rolling-restart"), Duration::from_secs(150));
    let [one, other] = [scenario::run(&scenario, &mut |_| {}), scenario::run(&scenario, &mut |_| {})];
    assert_eq!(serde_json::to_string(&one).unwrap(), serde_json::to_string(&other).unwrap());
    let another = scenario::run(&Scenario { seed: 2, ..scenario }, &mut |_| {});
    assert_ne!(one.outcome.trace, another.outcome.trace);
}

#[test]
fn a_report_is_self_contained_and_well_formed() {
    let scenario = shortened(scenario("rolling-restart"), Duration::from_secs(150));
    let page = scenario::run(&scenario, &mut |_| {}).to_html();
    for outside in ["http:", "https:", " src=", "url(", "@import", "<link"] {
        assert!(!page.contains(outside), "the report refers to something outside: {outside}");
    }
    for element in ["section", "svg", "div", "script", "style", "header", "output", "canvas"] {
        let (opened, closed) =
            (page.matches(&format!("<{element}")).count(), page.matches(&format!("</{element}>")).count());
        assert!(opened == closed && opened > 0, "{element}: {opened} opened, {closed} closed");
    }
}

/// Maximum number of acknowledged batches that had no copy outside the rack when the rack was lost.
const LOST_WITH_A_RACK: u64 = 3;
