//! Puts a sample of each known format of logs through a node, compares what it stored with the right values, and
//! generates `deploy/manual/reference/formats.md`.

mod page;
mod reading;
mod sample;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use jiff::Timestamp;

use crate::harness::{Weight, is_root, skip};
use crate::interface::references::assert_current;
use sample::{Sample, Times};

#[test]
fn every_format_is_read_as_the_manual_says() {
    let _turn = Weight::Heavy.turn();
    let samples = Sample::all();
    assert!(samples.len() >= 70 && samples.iter().filter(|sample| sample.capture.is_some()).count() >= 15);
    check(&samples, DAY_AFTER_SAMPLES.parse().unwrap(), Sample::times);
    assert_current("formats.md", &page::render(&samples));
}

#[test]
#[ignore = "installs and runs the programs that write these formats; make soak-formats runs it"]
fn fresh_output_of_real_programs_has_the_time_of_the_clock() {
    let _turn = Weight::Alone.turn();
    if !is_root() {
        return skip("this test needs root");
    }
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("formats");
    let script = format!("{DIRECTORY}/programs/run.sh");
    // Most formats cut off the fraction of a second.
    let begun = Timestamp::now() - Duration::from_secs(1);
    let status = Command::new("bash").arg(&script).arg(&directory).status().unwrap();
    assert!(status.success(), "{script} failed; `bash deploy/setup.sh format-tests` installs the programs");
    let ended = Timestamp::now();
    let fresh = |sample: Sample| {
        let text = fs::read_to_string(directory.join(format!("logs/{}.log", sample.capture.as_ref()?))).unwrap();
        Some(Sample { text, ..sample })
    };
    let samples: Vec<Sample> = Sample::all().into_iter().filter_map(fresh).collect();
    assert_eq!(samples.len(), fs::read_dir(directory.join("logs")).unwrap().count(), "each log has a sample");
    // The clock of the node is ahead, so that a time of arrival cannot pass for the time of a line.
    check(&samples, ended + Duration::from_hours(20), |_| Some(begun..ended));
}

/// Fails unless a node whose clock shows `now` misreads exactly what each sample lists as `unread`.
fn check(samples: &[Sample], now: Timestamp, times: impl Fn(&Sample) -> Option<Times>) {
    let mut faults = Vec::new();
    for (sample, stored) in samples.iter().zip(reading::read(samples, now)) {
        let misread = sample.misread(&stored, times(sample));
        if misread != sample.unread {
            faults.push(format!("{}: {misread:?} instead of {:?}: {stored:?}", sample.name, sample.unread));
        }
    }
    assert!(faults.is_empty(), "these cells are misread:\n{}", faults.join("\n"));
}

fn read(name: &str) -> String {
    fs::read_to_string(format!("{DIRECTORY}/{name}")).expect("the file is in the repository")
}

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/e2e/ingest/formats");
/// The time on the clock of the node. Samples therefore do not age, and those without a year get the right one.
const DAY_AFTER_SAMPLES: &str = "2026-12-27T00:00:00Z";
