//! Shared code of the end-to-end tests. They start real `logmesh` processes in temporary directories and talk to them
//! over HTTP, so they check only what an operator or a client can see.

#![expect(missing_docs, reason = "the names of most fields and variants say enough")]

mod api_server;
mod binary;
mod commands;
mod faulty_disk;
mod http;
pub mod installed;
mod mesh;
mod netns;
mod node;
mod prometheus;
mod push;
mod query;
pub mod s3;
mod shifted_clock;
mod tail;
mod tls;
mod turns;
pub mod webhook;

pub use api_server::{ApiServer, Condition};
pub use binary::binary;
pub use commands::Arguments;
pub use faulty_disk::FaultyDisk;
pub use http::{Client, Reply};
pub use mesh::Mesh;
pub use netns::{Namespaces, is_root};
pub use node::{Node, NodePlan, cpu_seconds_of, free_address, run_logmesh, write_secret};
pub use prometheus::{Alertmanager, Prometheus, Series, promtool};
pub use push::{Protocol, Record, now_nanos, records};
pub use query::{Found, count, find_all, wait_event};
pub use s3::S3;
pub use shifted_clock::shifted_clock;
pub use tail::{Received, Tail};
pub use tls::{Certificate, Stream};
pub use turns::Weight;

use std::io::Write;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Calls `ask` until it returns a value. Panics with `what` if that takes longer than `deadline`.
pub fn eventually<T>(deadline: Duration, what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(begun.elapsed() < deadline, "not within {deadline:?}: {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the number in the environment variable `name`, or `default`. With a larger number, a test runs longer than
/// in `make test-all`.
pub fn size_from_env(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Lets this process open as many files and connections as the system allows. Returns that number.
pub fn raise_file_limit() -> u64 {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("the soft limit can be raised");
    maximum.unwrap_or(u64::MAX)
}

/// Reports that a test is skipped because this machine lacks something, and how to install it. The caller must then
/// return. If `CI` is set, the test fails instead, because a skipped test would count as passed.
pub fn skip(lacking: &str) {
    let sentence =
        format!("{lacking}; `bash deploy/setup.sh tests` installs all tools of the tests; run the tests as root");
    assert!(std::env::var_os("CI").is_none(), "skipped: {sentence}");
    // Libtest would hide the output of `eprintln!`. `tests/make/run.sh` counts these lines.
    let line = format!("SKIPPED: {}: {sentence}\n", std::thread::current().name().unwrap_or_default());
    std::io::stderr().write_all(line.as_bytes()).expect("the standard error can be written");
}

/// Timeout for operations that take a few round trips, on a busy machine.
pub const SHORT_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for repair and other slow operations, on a busy machine.
pub const LONG_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
