//! Reads the resource usage of a process from the kernel (proc(5)).

use std::fs;
use std::path::Path;

/// Resource usage since the process started.
#[derive(Clone, Copy, Debug, Default)]
pub struct Process {
    pub cpu_seconds: f64,
    /// Bytes written to disk.
    pub written_bytes: u64,
}

impl Process {
    pub fn of(pid: u32) -> Self {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("a running process has a stat");
        let (_, after_name) = stat.rsplit_once(')').expect("the name is in parentheses");
        let field = |at: usize| after_name.split_whitespace().nth(at).and_then(|field| field.parse::<u64>().ok());
        let ticks = field(UTIME).zip(field(STIME)).map(|(user, system)| user + system).expect("times are numbers");
        let io = fs::read_to_string(format!("/proc/{pid}/io")).expect("the I/O counters of a child are readable");
        let written = io.lines().find_map(|line| line.strip_prefix("write_bytes: ")).and_then(|text| text.parse().ok());
        Self { cpu_seconds: ticks as f64 / TICKS_PER_SECOND, written_bytes: written.expect("the line is there") }
    }

    pub fn plus(self, other: Self) -> Self {
        Self {
            cpu_seconds: self.cpu_seconds + other.cpu_seconds,
            written_bytes: self.written_bytes + other.written_bytes,
        }
    }
}

/// Returns the size of each file beneath `directory`.
pub fn file_sizes(directory: &Path) -> Vec<u64> {
    // Files can disappear while they are counted.
    let Ok(entries) = fs::read_dir(directory) else { return Vec::new() };
    let length = |path: &Path| fs::metadata(path).map_or(0, |metadata| metadata.len());
    let paths = entries.filter_map(Result::ok).map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { file_sizes(&path) } else { vec![length(&path)] }).collect()
}

/// Index of the user CPU time in `/proc/PID/stat`, counted from the first field after the process name.
const UTIME: usize = 11;
const STIME: usize = 12;
/// Clock ticks per second (`getconf CLK_TCK`), which is 100 on Linux.
const TICKS_PER_SECOND: f64 = 100.0;
