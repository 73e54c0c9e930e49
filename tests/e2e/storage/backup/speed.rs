//! Compares a backup and a restore with copying the same bytes. `make bench-backup` runs it.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::{Ran, count, logmesh, objects, run_to_end, start};
use crate::harness::{Mesh, Node, Weight, eventually};

#[test]
#[ignore = "a benchmark: make bench-backup"]
fn backup_and_restore_against_a_copy() {
    let _turn = Weight::Alone.turn();
    let gigabytes: f64 = std::env::var("LOGMESH_TEST_GB").map_or(1.0, |text| text.parse().unwrap());
    let mut old = Mesh::start(1, &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")]);
    let directory = tempfile::tempdir().unwrap();
    let (node, place) = (&mut old.nodes[0], directory.path().join("backup"));
    run_to_end(node, &format!("generate --to {} --size {}MB --since 4h", node.plan.http, (gigabytes * 1000.0) as u64))
        .ok();
    eventually(Duration::from_mins(10), "the records are sealed", || {
        let rows = node.client().json("/logmesh/v1/segments");
        let unsealed = |row: &Value| row["held_batches"].as_u64().unwrap() - row["sealed_batches"].as_u64().unwrap();
        // The few events of the node wait for the end of their hour.
        (rows.as_array().unwrap().iter().map(unsealed).sum::<u64>() < 8).then_some(())
    });
    // The peak memory of the pushes must not count.
    node.terminate();
    node.restart();
    let records = count(&node.client(), "default", ALL);
    let backup = measure(node, &format!("backup --json --to {}", place.display()));
    drop(old);
    // The backup bypasses the page cache, but each copy should read from it.
    objects(&place).into_iter().for_each(|path| drop(fs::read(path).unwrap()));
    let mut copies = [0, 1, 2].map(|_| copy(&place, &directory.path().join("copy")));
    copies.sort_by(f64::total_cmp);
    let new = Mesh::start(1, &[]);
    let restore = measure(&new.nodes[0], &format!("restore --json --from {}", place.display()));
    assert_eq!(count(&new.client(0), "default", ALL), records);

    let megabytes = backup.result["bytes"].as_f64().unwrap() / 1e6;
    println!("{gigabytes} GB of lines are {megabytes:.0} MB in {} objects", backup.result["objects"]);
    println!("target: at least 0.5 of the speed of a copy");
    println!(
        "| | seconds | MB/s | of a copy | CPU s of command, node | peak MB of command, node | seconds of steps, all threads |"
    );
    println!("|---|--:|--:|--:|--:|--:|---|");
    println!(
        "| copy and fsync | {:.2} | {:.0} | 1 | | | the median of {copies:.2?} |",
        copies[1],
        megabytes / copies[1]
    );
    for (name, Measured { seconds, cpu, peaks, result }) in [("backup", &backup), ("restore", &restore)] {
        let steps = result["seconds"].as_object().unwrap().iter().filter(|(step, _)| *step != "total");
        let steps =
            Vec::from_iter(steps.map(|(step, time)| format!("{step} {:.2}", time.as_f64().unwrap()))).join(", ");
        let (speed, share, [command, node]) =
            (megabytes / seconds, copies[1] / seconds, peaks.map(|it| it / 1_000_000));
        println!(
            "| {name} | {seconds:.2} | {speed:.0} | {share:.2} | {:.2}, {:.2} | {command}, {node} | {steps} |",
            cpu[0], cpu[1]
        );
    }
    assert!(backup.peaks.iter().chain(&restore.peaks).all(|bytes| *bytes < 300_000_000));
}

/// The cost of a command. Each pair has the value of the command, and that of the node.
struct Measured {
    seconds: f64,
    cpu: [f64; 2],
    peaks: [u64; 2],
    result: Value,
}

fn measure(node: &Node, words: &str) -> Measured {
    rustix::fs::sync();
    let (began, cpu_before) = (Instant::now(), [children_cpu(), node.cpu_seconds()]);
    let (mut child, mut peak) = (start(logmesh(node, words)), 0);
    while child.try_wait().unwrap().is_none() {
        let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default();
        let kibibytes = status.split_once("VmHWM:").and_then(|(_, rest)| rest.split_whitespace().next()?.parse().ok());
        peak = kibibytes.unwrap_or(0u64).max(peak);
        std::thread::sleep(Duration::from_millis(5));
    }
    let (seconds, cpu) =
        (began.elapsed().as_secs_f64(), [children_cpu() - cpu_before[0], node.cpu_seconds() - cpu_before[1]]);
    Measured { seconds, cpu, peaks: [peak << 10, node.memory("VmHWM")], result: Ran::of(child).json() }
}

/// Returns the CPU time of the children of this process that have ended.
fn children_cpu() -> f64 {
    let text = fs::read_to_string("/proc/self/stat").unwrap();
    let fields = text.rsplit_once(") ").unwrap().1.split(' ');
    fields.skip(13).take(2).map(|ticks| ticks.parse::<f64>().unwrap()).sum::<f64>() / 100.0
}

/// Returns the seconds that a durable copy of the objects takes.
fn copy(place: &Path, target: &Path) -> f64 {
    fs::create_dir(target).unwrap();
    rustix::fs::sync();
    let began = Instant::now();
    for path in objects(place) {
        let copy = target.join(path.file_name().unwrap());
        fs::copy(&path, &copy).unwrap();
        File::open(copy).unwrap().sync_all().unwrap();
    }
    File::open(target).unwrap().sync_all().unwrap();
    let seconds = began.elapsed().as_secs_f64();
    fs::remove_dir_all(target).unwrap();
    seconds
}

const ALL: &str = "{service_name=~\".+\"}";
