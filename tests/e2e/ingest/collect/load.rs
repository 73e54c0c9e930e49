//! Collection under heavy rotation, and its cost when nothing happens.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::thread;
use std::time::{Duration, Instant};

use super::host::{Host, sources, wait_count};
use crate::harness::{LONG_TIMEOUT, Weight, count, eventually, find_all, size_from_env};

/// Even files are rotated by renaming, and odd ones by copying and truncating, while another thread writes to them. A line
/// that is written between a copy and its truncation is in no file afterwards. All others must arrive.
#[test]
fn rotating_every_second_loses_only_lines_that_a_truncation_destroys() {
    let _turn = Weight::Alone.turn();
    let Some(host) = Host::with_tools(&["mount"]) else { return };
    let seconds = size_from_env("LOGMESH_TEST_ROTATION_SECONDS", 5);
    let _disk = SmallDisk::mount(&host);
    (0..FILES).for_each(|file| host.append(&log(file), ""));
    let mut node = host.plan().set("LOGMESH_STORE_DISK_RESERVE", "1GiB").start();
    node.wait_ready();
    let rotation = thread::scope(|scope| {
        scope.spawn(|| write(&host, seconds));
        rotate(&host, seconds)
    });
    let sent = seconds * TICKS * LINES_PER_TICK;
    let (mut total, mut lost, mut destroyed) = (0, [0; 2], 0);
    for (file, mut kept) in rotation.copied.into_iter().enumerate() {
        kept.extend(fs::read_to_string(host.path(&log(file))).unwrap_or_default().lines().filter_map(number));
        let (selector, kept) = (
            format!("{{filename={:?}}}", host.path(&log(file))),
            if file % 2 == 0 { (0..sent).collect() } else { kept },
        );
        let (found, numbers) = eventually(LONG_TIMEOUT, &format!("all lines of {selector}"), || {
            let found = find_all(&node.client(), &selector).lines;
            let numbers: BTreeSet<u64> = found.keys().filter_map(|line| number(line)).collect();
            kept.iter().all(|number| numbers.contains(number)).then_some((found, numbers))
        });
        assert_eq!(found.iter().find(|(line, count)| number(line).is_some() && **count > 1), None);
        total += numbers.len() as u64;
        lost[file % 2] += sent - numbers.len() as u64;
        destroyed += sent - kept.len() as u64;
    }
    // Queries merge equal entries, but the counter of the node does not.
    let stored = || count(&node.client(), r#"{job="varlogs"} | collect_gap="""#);
    eventually(LONG_TIMEOUT, "no line was read twice", || (sources(&node, "records") == stored()).then_some(()));
    println!("{seconds} s: sent {}, found {total}, repeated 0; {} inodes reused", sent * FILES as u64, rotation.reused);
    println!("lost by renaming {}, by truncating {}; {destroyed} lines were in no copy", lost[0], lost[1]);
    println!(
        "the node reports {} truncations and {} lost bytes",
        sources(&node, "truncations"),
        sources(&node, "lost_bytes")
    );
    println!(
        "the full disk refused {} writes; peak memory {} MB",
        node.log().matches("group commit failed").count(),
        node.memory("VmHWM") / 1_000_000
    );
    node.assert_no_panic();
}

#[test]
#[ignore = "measures for a minute; run it with make soak-collect"]
fn idle_files_cost_little() {
    let (_turn, host) = (Weight::Alone.turn(), Host::new());
    (0..1000).for_each(|file| host.append(&format!("var/log/app-{}/{file}.log", file % 20), "started\n"));
    let line = format!("{} stdout F started\n", jiff::Timestamp::now());
    (0..200).for_each(|pod| host.append(&format!("var/log/pods/shop_web-{pod}_1/web/0.log"), &line));
    let mut node = host.plan().start();
    node.wait_ready();
    wait_count(&node, r#"{host="a"}"#, 1200);
    thread::sleep(Duration::from_secs(10));
    let before = node.cpu_seconds();
    thread::sleep(Duration::from_secs(60));
    let (percent, megabytes) = (100.0 * (node.cpu_seconds() - before) / 60.0, node.memory("VmRSS") / 1_000_000);
    println!("the whole node with 1,000 files and 200 containers: {percent:.2} % of a core, {megabytes} MB");
    assert!(percent < 1.0 && megabytes < 60);
}

/// A file system for the node's data, with 512 MiB more than the node's reserve.
struct SmallDisk<'a>(&'a Host);

impl<'a> SmallDisk<'a> {
    fn mount(host: &'a Host) -> Self {
        host.run("mkdir a; mount -t tmpfs -o size=1536m data a");
        Self(host)
    }
}

impl Drop for SmallDisk<'_> {
    fn drop(&mut self) {
        let _ = self.0.command("umount --lazy a").status();
    }
}

struct Rotation {
    /// For each file, the numbers of the lines in its copies.
    copied: Vec<Vec<u64>>,
    /// Number of new files that got the inode of a deleted one.
    reused: usize,
}

fn write(host: &Host, seconds: u64) {
    let began = Instant::now();
    for tick in 0..seconds * TICKS {
        thread::sleep(Duration::from_millis(tick * 1000 / TICKS).saturating_sub(began.elapsed()));
        for file in 0..FILES {
            let line = |at| format!("{:.9} GET /cart/{file} took 12 ms, line {at};\n", jiff::Timestamp::now());
            host.append(
                &log(file),
                &(tick * LINES_PER_TICK..(tick + 1) * LINES_PER_TICK).map(line).collect::<String>(),
            );
        }
    }
}

/// Rotates all files once per second. Also shrinks the node's disk below its reserve for three of every ten seconds.
fn rotate(host: &Host, seconds: u64) -> Rotation {
    let (began, mut inodes) = (Instant::now(), BTreeSet::new());
    let mut rotation = Rotation { copied: vec![Vec::new(); FILES], reused: 0 };
    for second in 1..=seconds {
        thread::sleep(Duration::from_secs(second).saturating_sub(began.elapsed()));
        for file in 0..FILES {
            let path = host.path(&log(file));
            let rotated = format!("{path}.{second}");
            if file % 2 == 0 {
                fs::rename(&path, &rotated).expect("the file exists");
                host.append(&log(file), "");
            } else {
                fs::copy(&path, &rotated).and_then(|_| fs::write(&path, "")).expect("the file exists");
                rotation.copied[file]
                    .extend(fs::read_to_string(&rotated).expect("it exists").lines().filter_map(number));
            }
            rotation.reused += usize::from(!inodes.insert(fs::metadata(&rotated).expect("it exists").ino()));
            if second > GENERATIONS {
                fs::remove_file(format!("{path}.{}", second - GENERATIONS)).expect("the file exists");
            }
        }
        let is_full = (1..=3).contains(&(second % 10)) && second < seconds;
        host.run(&format!("mount -o remount,size={}m a", if is_full { 1024 } else { 1536 }));
    }
    rotation
}

fn log(file: usize) -> String {
    format!("var/log/{file}.log")
}

/// Returns the number of a line. A copy can end within a line, which then has none.
fn number(line: &str) -> Option<u64> {
    line.strip_suffix(';')?.rsplit_once(' ')?.1.parse().ok()
}

/// Together 20,000 lines per second.
const FILES: usize = 100;
const TICKS: u64 = 20;
const LINES_PER_TICK: u64 = 10;
/// Number of rotated files that are kept. The short form of the test deletes none, so it does not depend on speed.
const GENERATIONS: u64 = 10;
