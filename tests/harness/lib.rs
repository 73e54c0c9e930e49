//! Shared code of the end-to-end tests. They start real `logmesh` processes in temporary directories and talk to them
//! over HTTP, so they check only what an operator or a client can see.

#[path = "harness/api_server.rs"]
mod api_server;
#[path = "harness/faulty_disk.rs"]
mod faulty_disk;
#[path = "harness/http.rs"]
mod http;
#[path = "installed.rs"]
pub(crate) mod installed;
#[path = "harness/mesh.rs"]
mod mesh;
#[path = "harness/netns.rs"]
mod netns;
#[path = "harness/node.rs"]
mod node;
#[path = "harness/prometheus.rs"]
mod prometheus;
#[path = "harness/push.rs"]
mod push;
#[path = "harness/query.rs"]
mod query;
#[path = "harness/s3.rs"]
pub(crate) mod s3;
#[path = "harness/tail.rs"]
mod tail;
#[path = "harness/tls.rs"]
mod tls;
#[path = "harness/turns.rs"]
mod turns;
#[path = "harness/webhook.rs"]
pub(crate) mod webhook;

pub(crate) use api_server::{ApiServer, Condition};
pub(crate) use faulty_disk::FaultyDisk;
pub(crate) use http::{Client, Reply};
pub(crate) use mesh::Mesh;
pub(crate) use netns::{Namespaces, is_root};
pub(crate) use node::{Node, NodePlan, binary, cpu_seconds_of, free_address, run_logmesh, write_secret};
pub(crate) use prometheus::{Alertmanager, Prometheus, Series, promtool};
pub(crate) use push::{Protocol, Record, now_nanos, records};
pub(crate) use query::{Found, count, find_all, wait_event};
pub(crate) use s3::S3;
pub(crate) use tail::{Received, Tail};
pub(crate) use tls::{Certificate, Stream};
pub(crate) use turns::Weight;

use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Calls `ask` until it returns a value. Panics with `what` if that takes longer than `deadline`.
pub(crate) fn eventually<T>(deadline: Duration, what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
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
/// in `make test`.
pub(crate) fn size_from_env(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Lets this process open as many files and connections as the system allows. Returns that number.
pub(crate) fn raise_file_limit() -> u64 {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("the soft limit can be raised");
    maximum.unwrap_or(u64::MAX)
}

/// Reports that a test is skipped because this machine lacks something, and how to install it. The caller must then
/// return. If `CI` is set, the test fails instead, because a skipped test would count as passed.
pub(crate) fn skip(lacking: &str) {
    let sentence =
        format!("{lacking}; `bash deploy/setup.sh tests` installs all tools of the tests; run the tests as root");
    assert!(std::env::var_os("CI").is_none(), "skipped: {sentence}");
    eprintln!("SKIPPED: {sentence}");
}

/// Timeout for operations that take a few round trips, on a busy machine.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for repair and other slow operations, on a busy machine.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
