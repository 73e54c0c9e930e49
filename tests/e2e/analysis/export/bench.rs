//! Measures the speed and the memory of an export of one hour, with the CPU time of the command and of the node.

use std::fs;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::{Export, HOUR, SEALS_SOON, evaluate, hour, wait_sealed};
use crate::harness::{Mesh, Node, Weight, binary, run_logmesh};

#[test]
#[ignore = "measures; make bench-export runs it"]
fn speed_and_memory() {
    let _turn = Weight::Alone.turn();
    let setting = |name, default: &str| std::env::var(name).unwrap_or_else(|_| default.to_owned());
    let size = format!("{:.0}", setting("LOGMESH_BENCH_GB", "1").parse::<f64>().unwrap() * 1e9);
    println!("target: at least 100 MB/s per core");
    println!(
        "| logs | fields | MB of lines | MB/s per core | CPU s: command | node | wall s | peak MB: command | node | MB of files |"
    );
    println!("|---|---|--:|--:|--:|--:|--:|--:|--:|--:|");
    for kind in setting("LOGMESH_BENCH_KINDS", "json").split_whitespace() {
        let mut mesh = Mesh::start(1, &[SEALS_SOON]);
        let (url, until) = (mesh.client(0).url(""), (hour(2) + HOUR - 1).to_string());
        let (status, _, errors) = run_logmesh(&[
            "generate", "--to", &url, "--kind", kind, "--size", &size, "--since", "59m", "--until", &until,
        ]);
        assert!(status.success(), "{errors}");
        wait_sealed(&mesh.client(0));
        let total = |function| evaluate(&mesh.client(0), "default", &format!("sum({function}({ALL}[1d]))"))[""];
        let (megabytes, records) = (total("bytes_over_time") / 1e6, total("count_over_time"));
        for (name, flags) in [("detected", &[][..]), ("none", &["--no-fields"])] {
            // The peak of the node must be that of the export.
            assert!(mesh.nodes[0].terminate().success());
            mesh.nodes[0].restart();
            let export = Export { format: "parquet", ..Export::new(&mesh, name, ALL) };
            let Measured { seconds: [command, node, wall], peaks: [command_peak, node_peak], said } =
                measure(&export, flags, &mesh.nodes[0]);
            let (speed, files) = (
                megabytes / (command + node),
                export.files().iter().map(|path| fs::metadata(path).unwrap().len()).sum::<u64>(),
            );
            println!(
                "| {kind} | {name} | {megabytes:.0} | {speed:.0} | {command:.1} | {node:.1} | {wall:.1} | {command_peak} | {node_peak} | {} |",
                files / 1_000_000
            );
            assert!(said.contains(&format!("records: {records},")), "LogQL counts {records}: {said}");
            assert!(command_peak.max(node_peak) < PEAK_MEGABYTES_MAX);
            fs::remove_dir_all(&export.out).unwrap();
        }
    }
}

struct Measured {
    /// The CPU time of the command and of the node, and the elapsed time.
    seconds: [f64; 3],
    /// The greatest resident memory of the command and of the node, in MB.
    peaks: [u64; 2],
    said: String,
}

fn measure(export: &Export, flags: &[&str], node: &Node) -> Measured {
    let (began, node_before, children_before) = (Instant::now(), node.cpu_seconds(), seconds_of_children());
    let mut command = Command::new(binary());
    let mut child =
        command.env_clear().args(export.arguments(flags)).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut peak = 0;
    while child.try_wait().unwrap().is_none() {
        let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default();
        let kibibytes =
            status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse::<u64>().ok());
        peak = peak.max(kibibytes.unwrap_or(0) << 10);
        std::thread::sleep(Duration::from_millis(10));
    }
    let seconds =
        [seconds_of_children() - children_before, node.cpu_seconds() - node_before, began.elapsed().as_secs_f64()];
    let output = child.wait_with_output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{said}");
    Measured { seconds, peaks: [peak, node.memory("VmHWM")].map(|bytes| bytes / 1_000_000), said }
}

/// Returns the CPU time of the children of this process that have ended.
fn seconds_of_children() -> f64 {
    let text = fs::read_to_string("/proc/self/stat").unwrap();
    text.rsplit_once(") ")
        .unwrap()
        .1
        .split(' ')
        .skip(13)
        .take(2)
        .map(|ticks| ticks.parse::<f64>().unwrap())
        .sum::<f64>()
        / 100.0
}

const ALL: &str = r#"{service_name=~".+"}"#;
const PEAK_MEGABYTES_MAX: u64 = 300;
