//! Timestamps that are believed, and dates that are only a part of their line.

use std::time::Duration;

use logmesh_base::time::Timestamp;

use super::{START, World};
use crate::times::between;

#[test]
fn a_date_in_a_new_line_does_not_make_it_old() {
    let lines = "1.2.3.4 - 20200101T000000Z [01/Mar/2020:00:00:00 +0000] \"GET /x\" 200\n1234567890 order shipped\n\
                 2019-03-01 10:00:00 order row\nundated\n{\"date\":\"2020-02-20T00:00:00Z\"}\n";
    for event in ["append", "rename", "truncate", "create"] {
        for is_killed in [false, true] {
            let mut world = World::new();
            // The real clock sets the creation times of files, so it must be ahead.
            world.now = time("2020-02-01T00:00:00Z");
            world.append("a.log", "2018-01-01 00:00:00 history\n");
            world.poll(1);
            world.poll(29 * 86_400);
            world.collector.take_if(|_| is_killed);
            match event {
                "rename" => world.rename("a.log", "a.log.1"),
                "truncate" => world.truncate("a.log"),
                _ => {}
            }
            world.append(if event == "create" { "b.log" } else { "a.log" }, lines);
            let written = world.now;
            world.settle();
            assert_eq!((world.records.len(), world.records[0].time), (6, time("2018-01-01T00:00:00Z")));
            assert!(world.records[1..].iter().all(|record| is_near(record.time, written)), "{event} {is_killed}");
        }
    }
}

#[test]
fn an_old_time_with_a_zone_stays_in_a_new_line() {
    for (lines, expected) in [
        ("2027-01-15T07:40:00Z a\n  at main\n", "2027-01-15T07:40:00Z"),
        ("job: 2027-01-15 08:40:00+01:00 a\n", "2027-01-15T07:40:00Z"),
        ("{\"ts\":1799998800}\n", "2027-01-15T07:40:00Z"),
        ("2027-01-05T07:40:00Z a\n", "2027-01-05T07:40:00Z"),
        ("job: 2027-01-05T07:40:00Z a\njob: 2027-01-05T07:40:01Z b\n", "2027-01-05T07:40:00Z"),
        ("Commit: 2027-01-05T07:40:00Z\nplain\n", "2027-01-15T08:00:00Z"),
    ] {
        let mut world = World::new();
        world.append("a.log", "");
        world.poll(0);
        world.append("a.log", lines);
        world.settle();
        assert_eq!(world.records.len(), lines.lines().count());
        assert!(world.records.iter().all(|record| is_near(record.time, time(expected))), "{lines}");
    }
}

#[test]
fn a_date_in_a_line_of_the_history_does_not_make_it_old() {
    let (mut world, own) = (World::new(), "2027-01-15T07:00:00Z");
    for mention in ["Built: 2024-01-01T09:00:00Z", "Commit: 2024-01-01T09:00:00Z", "2024-01-01 09:00:00 | a row"] {
        world.append("a.log", format!("{own} start\n{mention}\npanic: no config\n{own} stop\n"));
    }
    world.settle();
    assert_eq!(world.records.iter().filter(|record| is_near(record.time, time(own))).count(), 12);
}

#[test]
fn history_and_the_lines_of_a_downtime_keep_their_timestamps() {
    let mut world = World::new();
    world.append("a.log.1", "2027-01-13T00:00:00Z\n");
    world.append("a.log", "2027-01-14T00:00:00Z\n");
    world.poll(1);
    world.kill();
    world.now = time("2027-01-20T00:00:00Z");
    for day in 16..19 {
        world.append("a.log", format!("2027-01-{day}T00:00:00Z\n"));
        world.copy("a.log", &format!("a.log.{day}"));
        world.truncate("a.log");
    }
    world.append("a.log", "2027-01-19T00:00:00Z\n");
    world.settle();
    assert_eq!(world.records.len(), 6);
    assert!(world.records.iter().all(|record| is_near(record.time, time(&record.line))));
}

#[test]
fn a_line_that_is_appended_while_the_history_is_read_is_new() {
    let mut world = World::new();
    world.append("a.log", format!("2018-01-01 00:00:00 {:1000}\n", "").repeat(400));
    world.poll(0);
    world.kill();
    world.append("a.log", "undated\n");
    world.settle();
    assert!(is_near(world.records[399].time, time("2018-01-01T00:00:00Z")) && is_near(world.records[400].time, START));
}

#[test]
fn a_job_can_choose_the_timestamp_or_the_time_of_reading() {
    for (format, expected) in [("iso", "2018-01-01T00:00:00Z"), ("none", "2027-01-15T08:01:00Z")] {
        let mut world = World::new();
        world.settings.jobs[0].timestamp = format.into();
        world.append("a.log", "");
        world.poll(0);
        world.append("a.log", "2018-01-01 00:00:00 late\n");
        world.poll(60);
        assert!(is_near(world.records[0].time, time(expected)), "{format}");
    }
}

#[test]
fn the_status_names_the_setting_for_lines_that_may_be_misread() {
    for (history, appended, expected) in [
        (&b"A header\n2027-01-15 07:00:00 a\n  more\n"[..], "2027-01-15 08:00:00 b\nplain\n", None),
        (b"", "no time\n", None),
        (b"", "Traceback (most recent call last):\n  File \"a.py\", line 1\nKeyError: 1\n", Some("multiline")),
        (b"", "java.io.IOException\n\tat Shop.main(Shop.java:1)\n", Some("multiline")),
        (b"", "timestamp;ids;took\n2027-01-15 08:00:00;1;1,5\n2027-01-15 08:00:00;1,2,3;1.5\n", Some("stages")),
        (b"no time\n", "", Some("timestamp")),
        (b"2027-01-15 07:00:00 a\n2027|015|07:00 b\n", "", Some("timestamp")),
        (b"2027-01-15 07:00:00 gr\xfcn\n", "", Some("encoding")),
        (b"", "2027-01-15 09:00:00 an hour ahead\n", Some("timezone")),
        (b"", "2027-01-15 03:00:00 five hours behind\n", Some("timezone")),
        (b"", "2026-01-15 03:00:00 a backfill\n", Some("timestamp")),
        (b"", "2026-01-15T03:00:00Z a backfill\n", None),
    ] {
        let mut world = World::new();
        world.append("a.log", history);
        world.poll(1);
        (!appended.is_empty()).then(|| world.append("a.log", appended));
        world.poll(1);
        let status = world.status();
        let found: Vec<_> = status.warnings.iter().map(|warning| (warning.setting.as_str(), warning.lines)).collect();
        assert_eq!(found, Vec::from_iter(expected.map(|setting| (setting, 1))), "{status:?}");
        assert_eq!(status.problem, None);
    }
}

fn time(text: &str) -> Timestamp {
    Timestamp::from_nanos(text.parse::<jiff::Timestamp>().unwrap().as_nanosecond() as i64)
}

fn is_near(one: Timestamp, other: Timestamp) -> bool {
    between(one, other) < Duration::from_secs(2)
}
