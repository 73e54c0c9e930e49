//! The data of every release still opens, and programs written against the last one still work.
//!
//! Each directory in `tests/releases/` was recorded from the binary of one release, and never changes:
//!
//! - `data.tar.gz`: a data directory, and an archive, a backup, applied files and a forwarder with unsent records if the
//!   release has them. Its keys and tokens protect nothing else.
//! - `answers.txt`: calls, each with the answer that the release gave about this data.
//! - `interface.txt`: calls, each with the commands, flags, settings, methods, fields or metrics in its answer. Only the last
//!   release keeps it.
//! - `settings.toml`: a configuration file with all settings.
//!
//! `make record-release RELEASE=COMMIT` adds a directory. The tests need no old binary.

mod answers;
mod call;
mod facts;
mod record;
mod session;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use self::session::Session;
use crate::harness::{LONG_TIMEOUT, SHORT_TIMEOUT, Weight, binary, eventually};
use crate::versions::upgrade::release_binary;

#[test]
fn the_data_of_every_release_gives_the_same_answers() {
    let _turn = Weight::Alone.turn();
    releases().iter().for_each(|release| check_answers(release));
}

#[test]
fn the_interface_of_the_last_release_still_exists() {
    let _turn = Weight::Alone.turn();
    check_interface(&directory().join(RELEASES[RELEASES.len() - 1]));
}

/// Without `LOGMESH_TEST_RELEASE`, records the binary under test into a temporary directory, which tests the recorder.
#[test]
#[ignore = "builds a release; run by `make record-release` and `make soak`"]
fn record_a_release() {
    let _turn = Weight::Alone.turn();
    let temporary = tempfile::tempdir().unwrap();
    let (binary, release) = match std::env::var("LOGMESH_TEST_RELEASE") {
        Ok(commit) => (release_binary(&commit), directory().join(commit)),
        Err(_) => (binary(), temporary.path().join("release")),
    };
    assert!(!release.exists(), "{} exists, and what a release did cannot change", release.display());
    record::record(&binary, &release);
    check_answers(&release);
    check_interface(&release);
}

/// Asks about the data as the release left it, and again when the binary under test has converted it and sealed the rest.
fn check_answers(release: &Path) {
    let mut session = Session::open(&binary(), release);
    for is_sealed in [false, true] {
        if is_sealed {
            session.restart(&[session::SEAL_SOON]);
            session.wait_sealed();
            session.wait_converted();
        }
        let mut wrong = Vec::new();
        for (call, expected) in read_calls(&release.join("answers.txt")) {
            let (expected, found) = (expected.concat().parse().unwrap(), answers::of(&session.call(&call).unwrap()));
            wrong.extend(answers::difference(&expected, &found).map(|difference| format!("{call}\n  {difference}")));
        }
        assert!(wrong.is_empty(), "{}, all sealed: {is_sealed}\n{}", release.display(), wrong.join("\n"));
        assert_eq!(session.status()["repair"]["damaged_batches"], 0);
    }
}

fn check_interface(release: &Path) {
    let mut session = Session::open(&binary(), release);
    session.widen();
    let (mut lacking, mut first_miss) = (Vec::new(), None);
    for (call, mut expected) in read_calls(&release.join("interface.txt")) {
        expected.retain(|fact| !REMOVED.contains(&fact.as_str()));
        let missing = eventually(LONG_TIMEOUT, &call, || {
            let outcome = session.call(&call).unwrap_or_else(|| panic!("{call}: no earlier answer had its variable"));
            let missing = facts::missing(&expected, &facts::of(&call, &outcome));
            // Some fields and labels appear only when background work has run.
            let may_appear = !missing.is_empty() && call.starts_with("GET ");
            (!may_appear || first_miss.get_or_insert_with(Instant::now).elapsed() > SHORT_TIMEOUT).then_some(missing)
        });
        lacking.extend(missing.iter().map(|fact| format!("{call}: {fact}")));
    }
    assert!(lacking.is_empty(), "{} had these, so they must stay:\n{}", release.display(), lacking.join("\n"));
}

/// Returns the directories of all releases.
fn releases() -> Vec<PathBuf> {
    let entries = fs::read_dir(directory()).unwrap().map(|entry| entry.unwrap().path());
    let releases: Vec<PathBuf> = entries.filter(|path| path.is_dir()).collect();
    for known in RELEASES {
        assert!(releases.contains(&directory().join(known)), "the sample of {known} is missing");
    }
    releases
}

/// Reads a file of calls. Returns each with the indented lines below it.
fn read_calls(path: &Path) -> Vec<(String, Vec<String>)> {
    let mut calls: Vec<(String, Vec<String>)> = Vec::new();
    for line in fs::read_to_string(path).unwrap().lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.strip_prefix("  ") {
            Some(below) => calls.last_mut().unwrap().1.push(below.to_owned()),
            None => calls.push((line.to_owned(), Vec::new())),
        }
    }
    assert!(!calls.is_empty(), "{} has no calls", path.display());
    calls
}

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/releases")
}

/// The commits of all releases, the oldest first.
const RELEASES: [&str; 5] = ["d39dcb6", "d5ca4a2", "393e3fe", "be52001", "e9e14750"];
/// The facts of the last release that this one has removed. The changelog or the release notes name each.
const REMOVED: &[&str] = &[
    "metric logmesh_frames_bytes_in",
    "metric logmesh_frames_bytes_out",
    "metric logmesh_gossip_refused",
    r#"metric logmesh_job_restarts_total{name="format"}"#,
    r#"metric logmesh_job_up{name="format"}"#,
    "metric logmesh_net_refused",
    "metric logmesh_scans_cancelled",
];
