//! The stage `timestamp` reads times as Go does.

use jiff::{SignedDuration, Timestamp};

use super::{Outcome, collect, job};
use crate::harness::Weight;

#[test]
fn layouts_are_read_as_go_reads_them() {
    let _turn = Weight::Light.turn();
    let (mut config, mut files) = ("scrape_configs:\n".to_owned(), Vec::new());
    for (at, (settings, text, _)) in CASES.iter().enumerate() {
        config += &job(&at.to_string(), &format!("{at}.log"), &stages(settings));
        files.push((format!("{at}.log"), format!("<{text}> done")));
    }
    let outcome = collect(&config, &files);
    assert_eq!(outcome.warnings, [""; 0]);
    for (at, (settings, text, time)) in CASES.iter().enumerate() {
        let expected: Timestamp = format!("2024-03-05T{time}Z").parse().expect("the time is valid");
        assert_eq!(millis(&outcome, &at.to_string()), [expected.as_millisecond()], "{settings}: {text}");
    }
}

#[test]
fn a_time_without_a_year_is_not_in_the_future() {
    let _turn = Weight::Light.turn();
    let times = [-300, -1].map(|days| Timestamp::now() + SignedDuration::from_hours(24 * days));
    let lines = times.map(|time| time.strftime("<%b %e %H:%M:%S%.3f>").to_string()).join("\n");
    let config = format!("scrape_configs:\n{}", job("a", "a.log", &stages("format: Jan _2 15:04:05")));
    assert_eq!(millis(&collect(&config, &[("a.log", lines)]), "a"), times.map(Timestamp::as_millisecond));
}

#[test]
fn a_line_without_a_time_follows_the_last_one_or_gets_the_time_of_reading() {
    let _turn = Weight::Light.turn();
    let (mut config, began) = ("scrape_configs:\n".to_owned(), Timestamp::now().as_millisecond());
    for action in ["fudge", "skip"] {
        config += &job(action, action, &stages(&format!("format: Unix, action_on_failure: {action}")));
    }
    let lines =
        "same\n<1709647629.123456> dated\nsame\n<never> broken\n<1709647630.5001> dated\nsame\n<4000000000> future";
    let outcome = collect(&config, &[("fudge", lines), ("skip", lines)]);
    let old =
        |job| Vec::from_iter(millis(&outcome, job).into_iter().filter(|time| *time < began).map(|time| time % 10_000));
    assert_eq!((old("fudge"), old("skip")), (vec![9123, 9123, 9123, 500, 500, 500], vec![9123, 500]));
    for job in ["fudge", "skip"] {
        assert_eq!(std::collections::BTreeSet::from_iter(outcome.of_job(job).map(|record| record.nanos)).len(), 7);
    }
    assert!(outcome.sources.iter().map(|source| source.unread_times).eq([2, 2]));
}

fn stages(settings: &str) -> String {
    format!("regex: {{ expression: '^<(?P<time>.*)>' }}, timestamp: {{ source: time, {settings} }}")
}

fn millis(outcome: &Outcome, job: &str) -> Vec<i64> {
    outcome.of_job(job).map(|record| record.nanos / 1_000_000).collect()
}

/// The settings of a stage, a text, and its time in UTC on 5 March 2024.
const CASES: &[(&str, &str, &str)] = &[
    ("format: 2006-01-02 15:04:05 -07", "2024-03-05 11:07:09 -03", "14:07:09"),
    ("format: 2006-01-02 15.04.05", "2024-03-05 14.07.09", "14:07:09"),
    ("format: 2006-01-02 15:04:05", "2024-03-05 14:07:09.120", "14:07:09.12"),
    ("format: 02/01/2006 15:04:05", "05/03/2024 14:07:09,120", "14:07:09.12"),
    ("format: '2006-01-02 15:04:05,000'", "2024-03-05 14:07:09,120", "14:07:09.12"),
    ("format: 2006-02-01 15:04:05.999", "2024-05-03 14:07:09", "14:07:09"),
    ("format: 1/2/06 3:4:5 pm", "3/5/24 2:7:9 pm", "14:07:09"),
    ("format: 'January 2, 2006 03:04 PM'", "March 5, 2024 12:07 AM", "00:07:00"),
    ("format: 060102150405", "240305140709", "14:07:09"),
    ("format: 20060102T150405Z0700", "20240305T193709+0530", "14:07:09"),
    ("format: 2006.002 15:04:05Z07", "2024.065 14:07:09Z", "14:07:09"),
    ("format: 2006 __2 15h04 -07:00:00", "2024  65 15h07 +01:00:00", "14:07:00"),
    ("format: 02/Jan/2006:15:04:05 -0700", "05/MAR/2024:15:07:09 +0100", "14:07:09"),
    ("format: 2006年1月2日 15時04分", "2024年3月5日 14時07分", "14:07:00"),
    ("format: 2006-01-02 15:04:05.999 -0700 MST", "2024-03-05 15:07:09.12 +0100 CET", "14:07:09.12"),
    ("format: 2006-01-02 15:04:05, location: Asia/Kolkata", "2024-03-05 19:37:09", "14:07:09"),
    ("format: 2006-01-02 15:04:05 MST, location: Europe/Berlin", "2024-03-05 15:07:09 CET", "14:07:09"),
    ("format: 2006-01-02 15:04:05 MST, location: Europe/Berlin", "2024-03-05 16:07:09 CEST", "14:07:09"),
    ("format: RFC3339, location: Asia/Tokyo", "2024-03-05T14:07:09.12Z", "14:07:09.12"),
    ("format: RFC3339Nano", "2024-03-05T16:07:09.123456789012+02:00", "14:07:09.123"),
    ("format: ANSIC", "Tue Mar  5 14:07:09 2024", "14:07:09"),
    ("format: UnixDate", "Tue Mar  5 14:07:09 UTC 2024", "14:07:09"),
    ("format: RubyDate", "Tue Mar 05 09:07:09 -0500 2024", "14:07:09"),
    ("format: RFC822, location: America/New_York", "05 Mar 24 09:07 EST", "14:07:00"),
    ("format: RFC822Z", "05 Mar 24 15:07 +0100", "14:07:00"),
    ("format: RFC850", "Tuesday, 05-Mar-24 14:07:09 UTC", "14:07:09"),
    ("format: RFC1123", "Tue, 05 Mar 2024 14:07:09 GMT", "14:07:09"),
    ("format: RFC1123Z", "Tue, 05 Mar 2024 15:07:09 +0100", "14:07:09"),
    ("format: Unix", "1709647629.12", "14:07:09.12"),
    ("format: UnixMs", "1709647629120", "14:07:09.12"),
    ("format: UnixUs", "1709647629120001", "14:07:09.12"),
    ("format: UnixNs", "1709647629120000001", "14:07:09.12"),
    ("format: RFC3339, fallback_formats: [02.01.2006 15:04, UnixMs]", "1709647629120", "14:07:09.12"),
    ("format: 01/02/2006 15:04, fallback_formats: [02/01/2006 15:04]", "03/05/2024 14:07", "14:07:00"),
];
