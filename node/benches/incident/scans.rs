//! Measures long scans while one host is slow, and charts that are refreshed.

use std::process::Command;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::sender::{Lines, Load};
use crate::system::{CACHE, Program, Question, System};
use crate::table::{Figures, compare, quantile};
use logmesh_tests::{FaultyDisk, LONG_TIMEOUT, now_nanos};

/// Measures a scan of six nodes with 60 MB each. Five share one core, and the sixth has the other. Only a mesh without faults
/// is compared with the baseline, which can take minutes with them.
pub(crate) fn slow_host(lines: &Lines, has_faults: bool) {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let disk = FaultyDisk::new(directory.path());
    let programs = if has_faults { vec![Program::Tested] } else { Program::all(6) };
    compare("a regular expression over all lines of six nodes", &programs, |program| {
        let system = program.start(6, |at, plan| {
            plan.core = Some(usize::from(at == SLOW));
            if at == SLOW {
                *plan = disk.beneath(plan.clone());
            }
        });
        fill(&system, lines, 1_200_000, Duration::from_secs(1_800));
        let wanted = system.ask(&SCAN, 3_600).1;
        let scan = || {
            let runs = Vec::from_iter((0..SCANS).map(|_| system.ask(&SCAN, 3_600)));
            assert!(runs.iter().all(|(_, count)| *count == wanted), "{runs:?} instead of {wanted}");
            [quantile(runs.iter().map(|(millis, _)| *millis), 0.5), runs[0].0]
        };
        let (before, [healthy, _]) = (system.cpu_seconds(), scan());
        let cpu = (system.cpu_seconds() - before) * 1e3 / f64::from(SCANS);
        let mut figures = vec![("healthy, ms".to_owned(), healthy), ("healthy, ms of CPU time".to_owned(), cpu)];
        if !has_faults {
            return figures;
        }
        let mut add = |name: &str, [median, first]: [f64; 2]| {
            figures.extend([(format!("{name}, ms"), median), ("  its first run, ms".to_owned(), first)]);
            // Each fault meets a mesh that has forgotten the previous one.
            (0..3).for_each(|_| _ = scan());
        };
        add("one host has four busy processes", while_busy(scan));
        disk.fail(&["read 20 /"]);
        let with_slow_disk = scan();
        disk.heal();
        add("one host takes 20 ms for each read", with_slow_disk);
        add("one host runs 20 ms in each second", while_stalling(system.mesh().nodes[SLOW].pid(), scan));
        figures
    });
}

/// Measures four charts over a week, with 720 MB on three nodes. New records arrive between the refreshes.
pub(crate) fn refresh(lines: &Lines) {
    compare("four charts over a week", &Program::all(3), |program| {
        let system = program.start(3, |_, plan| plan.settings.retain(|(name, _)| name != CACHE));
        fill(&system, lines, 2_400_000, WEEK - Duration::from_secs(6 * 3_600));
        let (load, mut times) = (Load { streams: STREAMS, ..Load::new((10, 100), 1) }, [[0.0; 2]; CHARTS.len()]);
        for refresh in 0..=REFRESHES {
            // As in Grafana, the ends are multiples of the step. Each third refresh moves them.
            let end = (now_nanos() / 1_000_000_000 / STEP_SECONDS + 1 + refresh / 3) * STEP_SECONDS;
            let [start, end, step] = [end - WEEK.as_secs(), end, STEP_SECONDS].map(|seconds| seconds.to_string());
            for ((_, chart), times) in CHARTS.into_iter().zip(&mut times) {
                let before = system.cpu_seconds();
                let parameters = [("query", chart), ("start", &start), ("end", &end), ("step", &step)];
                let reply = system.mesh().client(0).get_with("/loki/api/v1/query_range", &parameters);
                let reply = reply.expect("the node answers");
                assert!(reply.status == 200 && reply.is_complete(), "{chart}: {}", reply.text());
                times[usize::from(refresh > 0)] += (system.cpu_seconds() - before) * 1e3;
            }
            load.send(&system, lines, LONG_TIMEOUT);
        }
        let all = [0, 1].map(|at| times.iter().map(|times| times[at]).sum());
        let rows = CHARTS.map(|(name, _)| name).into_iter().zip(times).chain([("all four", all)]);
        Figures::from_iter(rows.flat_map(|(name, [first, later])| {
            [(format!("{name}, ms of CPU time"), first), ("  a refresh".to_owned(), later / REFRESHES as f64)]
        }))
    });
}

/// Stores records of the `past`, and waits until they are sealed.
fn fill(system: &System, lines: &Lines, records: u64, past: Duration) {
    let load = Load { streams: STREAMS, past, ..Load::new((500, records / 10), 10) };
    assert_eq!(load.stored(&load.send(system, lines, LONG_TIMEOUT)), records, "all pushes are stored");
    system.wait_sealed();
    system.mesh().wait_converged(LONG_TIMEOUT);
}

fn while_busy<T>(work: impl FnOnce() -> T) -> T {
    let spin =
        |_| Command::new("taskset").args(["-c", "1", "timeout", "300", "sh", "-c", "while :; do :; done"]).spawn();
    let busy: Vec<_> = (0..4).map(spin).collect::<Result<_, _>>().expect("taskset is installed");
    let result = work();
    for mut child in busy {
        kill_process(Pid::from_child(&child), Signal::TERM).expect("the process runs");
        child.wait().expect("the process is a child");
    }
    result
}

fn while_stalling<T: Send>(pid: u32, work: impl FnOnce() -> T + Send) -> T {
    let pid = Pid::from_raw(pid as i32).expect("a process has an id");
    std::thread::scope(|scope| {
        let worker = scope.spawn(work);
        while !worker.is_finished() {
            for (signal, millis) in [(Signal::STOP, 980), (Signal::CONT, 20)] {
                kill_process(pid, signal).expect("the node runs");
                std::thread::sleep(Duration::from_millis(millis));
            }
        }
        worker.join().expect("the answers are right")
    })
}

const SCAN: Question = Question {
    name: "a scan",
    logql: r#"sum(count_over_time({job="bench"} |~ "[0-9a-f]{3}-4[0-9a-f]{2}7-[a-z0-9]+.[0-9]{4}" [RANGE]))"#,
    logsql: "",
};
const CHARTS: [(&str, &str); 4] = [
    ("lines by level", r#"sum by (detected_level) (count_over_time({job="bench"}[30m]))"#),
    ("a word by service", r#"sum by (service_name) (count_over_time({job="bench"} |= "timeout" [30m]))"#),
    (
        "a quantile",
        r#"quantile_over_time(0.99, {job="bench"} | json | unwrap took | __error__="" [30m]) by (http_request_method)"#,
    ),
    (
        "a top list",
        r#"topk(5, sum by (user_plan, http_response_status) (count_over_time({job="bench"} | json | took > 100 [30m])))"#,
    ),
];
/// The index of the slow node.
const SLOW: usize = 5;
const SCANS: u32 = 5;
const STREAMS: u64 = 12;
const REFRESHES: u64 = 15;
const STEP_SECONDS: u64 = 1_800;
const WEEK: Duration = Duration::from_secs(7 * 86_400);
