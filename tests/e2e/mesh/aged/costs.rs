//! Measures what the processes of all nodes use during a step. The time between a signal and the exit counts only as time.

use std::collections::BTreeMap;
use std::{fmt, fs};

use crate::harness::Node;

/// The costs of a step. Bytes are those of system calls, so reads from the page cache count.
#[derive(Clone, Copy, Default)]
pub(super) struct Costs {
    pub(super) seconds: f64,
    /// CPU seconds, and megabytes read and written, of all nodes together.
    counters: [f64; 3],
    /// The most resident memory of one node with the binary under test.
    pub(super) peak_bytes: f64,
}

/// Sums the costs of processes that start and end.
#[derive(Default)]
pub(super) struct Meter {
    pub(super) costs: Costs,
    /// The counters of each process at its last reading.
    counted: BTreeMap<u32, [f64; 3]>,
}

impl Costs {
    pub(super) const HEADING: &str =
        "| step | seconds | CPU seconds | MB read | MB written | peak MB |\n|---|--:|--:|--:|--:|--:|";

    /// Returns a row with each figure divided by that of `other`.
    pub(super) fn ratios(&self, other: &Self) -> String {
        let ratio =
            |(own, other): (f64, f64)| if other > 0.0 { format!(" {:.1} |", own / other) } else { " - |".to_owned() };
        self.figures().into_iter().zip(other.figures()).map(ratio).collect()
    }

    fn figures(&self) -> [f64; 5] {
        let [cpu, read, written] = self.counters;
        [self.seconds, cpu, read, written, self.peak_bytes / 1e6]
    }
}

impl fmt::Display for Costs {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.figures().iter().try_for_each(|figure| write!(out, " {figure:.1} |"))
    }
}

impl Meter {
    /// Adds what a node has used since its last reading, if it runs.
    pub(super) fn read(&mut self, node: &mut Node) {
        if !node.is_running() {
            return;
        }
        let io = fs::read_to_string(format!("/proc/{}/io", node.pid())).unwrap();
        let bytes = |name| io.lines().find_map(|line| line.strip_prefix(name)?.parse::<f64>().ok()).unwrap();
        let now = [node.cpu_seconds(), bytes("rchar: ") / 1e6, bytes("wchar: ") / 1e6];
        let before = self.counted.insert(node.pid(), now).unwrap_or_default();
        self.costs.counters = std::array::from_fn(|at| self.costs.counters[at] + now[at] - before[at]);
        if node.plan.binary.is_none() {
            self.costs.peak_bytes = self.costs.peak_bytes.max(node.memory("VmHWM") as f64);
        }
        // Resets the peak; see proc_pid_clear_refs(5).
        fs::write(format!("/proc/{}/clear_refs", node.pid()), "5").unwrap();
    }
}
