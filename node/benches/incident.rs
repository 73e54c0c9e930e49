//! Measures nodes during an incident: small pushes, searches of the newest records, bursts, a slow host, and charts that
//! are refreshed. Prints tables. Fails only if an answer is wrong.
//!
//! Arguments select the parts, such as `pushes` or `slow`. `LOGMESH_BENCH_BASELINE` and `LOGMESH_BENCH_VICTORIALOGS` name
//! the binaries to compare with. The systems take turns, and each figure is the median of `LOGMESH_BENCH_RUNS` runs.

#[path = "incident/pushes.rs"]
mod pushes;
#[path = "incident/scans.rs"]
mod scans;
#[path = "incident/sender.rs"]
mod sender;
#[path = "incident/system.rs"]
mod system;
#[path = "incident/table.rs"]
mod table;

use sender::Lines;

fn main() {
    // Cargo itself adds the flag `--bench`.
    let wanted: Vec<String> = std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
    let lines = Lines::generate();
    for (name, measure) in PARTS {
        if wanted.is_empty() || wanted.iter().any(|wanted| name.starts_with(wanted.as_str())) {
            measure(&lines);
        }
    }
}

type Part = (&'static str, fn(&Lines));

const PARTS: [Part; 11] = [
    ("pushes-one", |lines| pushes::small(lines, 1, (1, 1_500))),
    ("pushes-ten", |lines| pushes::small(lines, 1, (10, 10_000))),
    ("pushes-hundred", |lines| pushes::small(lines, 1, (100, 36_000))),
    ("copies-one", |lines| pushes::small(lines, 3, (1, 1_500))),
    ("copies-ten", |lines| pushes::small(lines, 3, (10, 10_000))),
    ("copies-hundred", |lines| pushes::small(lines, 3, (100, 36_000))),
    ("peak", pushes::peak),
    ("burst", pushes::burst),
    ("healthy", |lines| scans::slow_host(lines, false)),
    ("slow", |lines| scans::slow_host(lines, true)),
    ("refresh", scans::refresh),
];
