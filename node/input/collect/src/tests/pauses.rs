//! Files that vanish while no collector runs, with and without a process that holds them open.

use std::fs;

use super::World;
use crate::collected::Record;
use crate::{Collector, SourceKind, Sources};

#[test]
fn a_vanished_file_is_reported_once_whenever_the_node_is_killed() {
    for polls_before_kill in 0..5 {
        let mut world = pods(&["a"]);
        world.append("var/log/plain.log", "1\n");
        world.append(DOCKER, r#"{"log":"1\n","stream":"stdout","time":"2027-01-15T08:00:00Z"}"#.to_owned() + "\n");
        world.append("var/lib/docker/containers/c/config.v2.json", r#"{"Name":"/shop"}"#);
        world.poll(1);
        stop(&mut world);
        ["var/log/pods/ns_a_1", "var/lib/docker/containers/c"].iter().for_each(|path| remove_all(&world, path));
        world.remove("var/log/plain.log");
        (0..polls_before_kill).for_each(|_| world.poll(8));
        for _ in 0..2 {
            world.kill();
            world.settle();
        }
        let mut found = Vec::from_iter(lost(&world).map(|report| {
            assert!(report.metadata["gap_from"].starts_with("2027-01-15T08:00:03"), "{report:?}");
            report.labels.get("container").unwrap_or(&report.labels["job"]).as_str()
        }));
        found.sort_unstable();
        assert_eq!(found, ["shop", "varlogs", "web"], "{polls_before_kill}");
    }
}

#[test]
fn a_file_that_cannot_have_lost_lines_is_not_reported() {
    type Step = fn(&mut World);
    let cases: [(&str, Step, Step); 6] = [
        ("deleted before the stop", |world| remove_all(world, "var/log/pods/ns_a_1"), |_| {}),
        ("restarted", |world| write(world, &log("a").replace("0.log", "1.log"), 2), |world| world.remove(&log("a"))),
        ("renamed", |_| {}, |world| world.rename(&log("a"), &(log("a") + ".20270115-080000"))),
        ("compressed", |_| {}, |world| (world.compress(&log("a")), world.remove(&log("a"))).1),
        ("excluded", |_| {}, |world| world.settings.exclude = vec!["0.log".into()]),
        (
            "exited",
            |world| {
                world.append(DOCKER, "1\n");
                world
                    .append("var/lib/docker/containers/c/config.v2.json", r#"{"Name":"/a","State":{"Running":false}}"#);
            },
            |world| remove_all(world, "var/lib/docker/containers/c"),
        ),
    ];
    for (name, before, during) in cases {
        let mut world = pods(&["a"]);
        before(&mut world);
        world.poll(1);
        stop(&mut world);
        during(&mut world);
        world.settle();
        assert_eq!(lost(&world).count(), 0, "{name}");
    }
}

#[test]
fn a_source_without_files_shows_its_gaps() {
    let mut world = pods(&["a"]);
    stop(&mut world);
    remove_all(&world, "var/log/pods/ns_a_1");
    world.poll(1);
    let now = world.now;
    assert_eq!(world.collector().status(now).iter().map(|source| source.gaps).sum::<u64>(), 1);
}

#[test]
fn the_reports_of_many_files_are_bounded() {
    let mut world = World::new();
    world.settings.open_files_max = 200;
    (0..1005).for_each(|at| world.append(&format!("{at}.log"), format!("{at}\n")));
    world.settle();
    world.kill();
    (0..1005).for_each(|at| world.remove(&format!("{at}.log")));
    world.settle();
    assert_eq!((lost(&world).count(), world.reports.len(), world.status().gaps), (1000, 1001, 1005));
    assert!(world.reports[1000].line.contains("5 further files"));
}

#[test]
fn held_files_are_read_once_after_their_deletion() {
    let mut world = pods(&["early", "late", "rotated", "steady"]);
    let mut sources = world.sources();
    sources.hold_new(world.now);
    write(&mut world, &log("early"), 2);
    remove_all(&world, "var/log/pods/ns_early_1");
    world.settle();
    stop(&mut world);
    ["late", "rotated", "steady", "brief"].iter().for_each(|pod| write(&mut world, &log(pod), 2));
    let rotated = log("rotated") + ".20270115-080000";
    world.rename(&log("rotated"), &rotated);
    world.compress(&rotated);
    write(&mut world, &log("rotated"), 3);
    sources.hold_new(world.now);
    ["late", "rotated", "brief"].iter().for_each(|pod| remove_all(&world, &format!("var/log/pods/ns_{pod}_1")));
    take_over(&mut world, sources);
    world.kill();
    world.settle();
    let expected = "brief 2,early 1,early 2,late 1,late 2,rotated 1,rotated 2,rotated 3,steady 1,steady 2";
    assert_eq!(world.sorted_lines().join(","), expected);
    assert_eq!(world.reports.len(), 1, "only the kill causes a pause: {:?}", world.reports);
}

#[test]
fn files_beyond_the_limits_of_holding_are_reported() {
    for (open_max, seconds, reported) in [(2, 119, 0), (2, 120, 2), (1, 0, 1)] {
        let mut world = pods(&["a", "b"]);
        world.settings.open_files_max = open_max;
        let mut sources = world.sources();
        sources.hold_new(world.now);
        stop(&mut world);
        ["a", "b"].iter().for_each(|pod| remove_all(&world, &format!("var/log/pods/ns_{pod}_1")));
        world.now = world.now.saturating_add(std::time::Duration::from_secs(1));
        sources.hold_new(world.now);
        sources.close_gone(world.now.saturating_add(std::time::Duration::from_secs(seconds)));
        take_over(&mut world, sources);
        assert_eq!((lost(&world).count(), world.reports.len() - reported), (reported, reported.min(1)));
    }
}

/// Returns a host on which a line of each pod has been read.
fn pods(names: &[&str]) -> World {
    let mut world = World::new();
    world.settings.sources = vec![SourceKind::Kubernetes, SourceKind::Docker, SourceKind::Varlogs];
    names.iter().for_each(|pod| write(&mut world, &log(pod), 1));
    world.poll(1);
    world
}

fn log(pod: &str) -> String {
    format!("var/log/pods/ns_{pod}_1/web/0.log")
}

fn write(world: &mut World, log: &str, number: u32) {
    let pod = log.split('_').nth(1).unwrap();
    world.append(log, format!("2027-01-15T08:00:0{number}Z stdout F {pod} {number}\n"));
}

fn remove_all(world: &World, directory: &str) {
    fs::remove_dir_all(world.path(directory)).unwrap();
}

fn stop(world: &mut World) {
    world.collector().handle_stopping();
    world.poll(1);
    world.kill();
}

fn take_over(world: &mut World, sources: Sources) {
    world.collector = Some(Collector::new(sources, &world.positions).unwrap());
    world.settle();
}

fn lost(world: &World) -> impl Iterator<Item = &Record> {
    world.reports.iter().filter(|report| report.metadata["collect_gap"] == "file")
}

const DOCKER: &str = "var/lib/docker/containers/c/c-json.log";
