//! Measures the requests and the memory that the archive costs three nodes at 10 MB/s. `ARCHIVE_MB` sets the size.
//!
//! `ARCHIVE_ORIGINS` sets how many of the nodes receive the load. Each ends the hour with a small object or two, which weigh
//! more in a short run than in a real hour of 36 GB. So do the 60 small requests that any hour takes.

use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use super::{HOUR_NANOS, push_old_lines};
use crate::harness::s3::Request;
use crate::harness::{LONG_TIMEOUT, Mesh, S3, Weight, eventually, now_nanos, size_from_env};

/// The records are days old, so that the run includes all requests of their life: uploads, and reading back before each drop.
#[test]
#[ignore = "a benchmark: make bench-archive"]
fn a_gigabyte_takes_at_most_fifty_requests() {
    let (_turn, s3, megabytes) = (Weight::Alone.turn(), S3::start(), size_from_env("ARCHIVE_MB", MB_MIN));
    let location = s3.location("bench");
    let own = [("LOGMESH_ARCHIVE_LOCATION", location.as_str()), ("LOGMESH_STORE_SEAL_AFTER_QUIET", "5s")];
    let mesh = Mesh::start(3, &[&own[..], &s3.variables()].concat());
    let clients = [0, 1, 2].map(|at| mesh.client(at));
    for (class, tenant) in [("busy", "busy"), ("quiet", "default")] {
        clients[0].try_run(&format!("retention set {class} --keep 1d --archive 1y")).unwrap();
        clients[0].try_run(&format!("retention assign {class} --tenant {tenant}")).unwrap();
    }
    eventually(LONG_TIMEOUT, "the state is saved", || (!s3.keys("bench/v1/state").is_empty()).then_some(()));
    s3.take_traffic();

    let hour =
        |ago: u64| jiff::Timestamp::from_nanosecond(((now_nanos() / HOUR_NANOS - ago) * HOUR_NANOS).into()).unwrap();
    let (began, until, quiet_day) = (Instant::now(), hour(50), hour(100).strftime("/%F/").to_string());
    let origins = size_from_env("ARCHIVE_ORIGINS", 1).clamp(1, 3) as usize;
    scope(|scope| {
        let senders = Vec::from_iter((0..clients.len()).map(|at| {
            let client = &clients[at % origins];
            let (size, end) = (megabytes.div_ceil(3), until - Duration::from_secs(1));
            let words =
                format!("generate --tenant busy --seed {at} --size {size}MB --rate 3334kB --since 50m --until {end}");
            scope.spawn(move || client.try_run(&words).unwrap())
        }));
        while !senders.iter().all(|sender| sender.is_finished()) {
            push_old_lines(&clients[0], 100, &format!("quiet at {}", now_nanos()), 1);
            sleep(Duration::from_secs(1));
        }
    });
    let (seconds, during) = (began.elapsed().as_secs_f64(), s3.traffic().requests.len());
    let is_done = || clients.iter().all(|client| client.metric("logmesh_archive_overdue_bytes") == Some(0.0));
    eventually(LONG_TIMEOUT * (1 + megabytes as u32 / 2_000), "all nodes drop their copies", || {
        is_done().then_some(())
    });

    let traffic = s3.traffic();
    let is_quiet = |target: &str| target.replace("%2F", "/").contains(&quiet_day);
    let (quiet, busy): (Vec<_>, Vec<_>) = traffic.requests.iter().partition(|request| is_quiet(&request.target));
    let quiet_uploads = quiet.iter().filter(|request| request.method == "PUT").count();
    let per_gigabyte = busy.len() as f64 * 1e3 / megabytes as f64;
    let memory = mesh.nodes.iter().map(|node| node.memory("VmHWM")).max().unwrap() / 1_000_000;
    println!("lines                    {megabytes} MB at {:.1} MB/s", megabytes as f64 / seconds);
    println!("uploaded                 {} MB in {} objects", traffic.bytes_written() / 1_000_000, traffic.puts());
    println!("read back                {} MB", traffic.bytes_read() / 1_000_000);
    println!("requests                 {} ({during} during the load)", busy.len());
    let is_state = |request: &&&Request| request.target.replace("%2F", "/").contains("/v1/state");
    let uploads = busy.iter().filter(|request| request.method == "PUT" && !is_state(request)).count();
    println!("  uploads of records     {uploads}");
    println!("  for the saved state    {}", busy.iter().filter(is_state).count());
    println!("requests for each GB     {per_gigabyte:.1}");
    println!("uploads of a quiet hour  {quiet_uploads}");
    println!("peak memory of a node    {memory} MB");
    println!("targets: 50 requests for each GB, one upload of a quiet hour, less than 300 MB");
    let has_few_requests = per_gigabyte <= 50.0 || megabytes < MB_MIN * origins as u64;
    assert!(quiet_uploads == 1 && memory < 300 && has_few_requests, "a target is missed");
}

/// The least size for each origin at which the requests are judged.
const MB_MIN: u64 = 4_000;
