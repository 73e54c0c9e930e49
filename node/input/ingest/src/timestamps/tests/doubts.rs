//! Times that cannot be read with certainty.

use super::super::{Doubt, TimeZone, TimestampReader};
use super::reader;

fn check(reader: &TimestampReader, line: &str, time: &str, doubt: Option<Doubt>) {
    let finding = reader.read(line.as_bytes());
    let shown = finding.nanos().map(|nanos| jiff::Timestamp::from_nanosecond(nanos.into()).unwrap().to_string());
    assert_eq!((shown.as_deref().unwrap_or("none"), finding.doubt), (time, doubt), "{line}");
}

#[test]
fn the_configured_zone_resolves_its_own_abbreviations() {
    for (zone, abbreviation, time, doubt) in [
        ("America/Chicago", "CST", "18:00", None),
        ("Asia/Shanghai", "CST", "04:00", None),
        ("Asia/Kolkata", "IST", "06:30", None),
        ("Europe/Dublin", "IST", "11:00", None),
        ("Europe/London", "BST", "11:00", None),
        ("Asia/Manila", "PST", "04:00", None),
        ("Europe/Berlin", "CST", "11:00", Some(Doubt::AmbiguousZone("CST"))),
        ("UTC", "IST", "12:00", Some(Doubt::AmbiguousZone("IST"))),
        ("UTC", "Europe/Atlantis", "12:00", Some(Doubt::UnknownZone)),
    ] {
        let reader = TimestampReader { zone: TimeZone::get(zone).unwrap(), ..reader("auto") };
        check(&reader, &format!("2026-12-16 12:00:00 {abbreviation} [1] a"), &format!("2026-12-16T{time}:00Z"), doubt);
    }
}

#[test]
fn a_chosen_time_comes_with_its_doubt() {
    for (line, time, doubt) in [
        ("03/04/2026 12:00:00 a", "2026-04-03T10:00:00Z", Some(Doubt::DayOrMonth)),
        ("12/01/2026 12:00:00 PM a", "2026-12-01T11:00:00Z", Some(Doubt::DayOrMonth)),
        ("16/12/26 12:00:00 INFO Main: a", "2026-12-16T11:00:00Z", Some(Doubt::DayOrMonth)),
        ("04/04/2026 12:00:00 a", "2026-04-04T10:00:00Z", None),
        ("03.04.2026 12:00:00 a", "2026-04-03T10:00:00Z", None),
        ("03-04 12:00:00.000 1 1 I a: b", "2026-03-04T11:00:00Z", None),
        ("2026-12-16 12:00:00 Nepal Standard Time a", "2026-12-16T11:00:00Z", Some(Doubt::UnknownZone)),
        ("2026-12-16 12:00:00 jst started", "2026-12-16T11:00:00Z", Some(Doubt::UnknownZone)),
        ("Wed Dec 16 12:00:00 AQTT 2026", "2026-12-16T11:00:00Z", Some(Doubt::UnknownZone)),
        (r#"{"time":"2026-12-16 12:00:00 Eastern"}"#, "2026-12-16T11:00:00Z", Some(Doubt::UnknownZone)),
        (
            r#"{"time":"16 dic 2026 12:00:00","date":"2026-12-01T00:00:00Z"}"#,
            "2026-12-01T00:00:00Z",
            Some(Doubt::Unrecognised),
        ),
        ("2026-10-25 02:30:00 a", "2026-10-25T00:30:00Z", Some(Doubt::RepeatedHour)),
        ("2026-10-25 02:30:00 CET a", "2026-10-25T01:30:00Z", None),
    ] {
        check(&reader("auto"), line, time, doubt);
    }
}

#[test]
fn the_latest_time_of_the_source_excludes_meanings() {
    for (latest, line, time) in [
        ("2026-03-10T00:00:00Z", "03/04/2026 12:00:00 a", "2026-03-04T11:00:00Z"),
        ("2026-10-25T00:30:01Z", "2026-10-25 02:30:00 a", "2026-10-25T00:30:00Z"),
        ("2026-10-25T01:30:01Z", "2026-10-25 02:30:00 a", "2026-10-25T01:30:00Z"),
    ] {
        check(&TimestampReader { latest: latest.parse().unwrap(), ..reader("auto") }, line, time, None);
    }
}

#[test]
fn text_that_looks_like_a_time_is_a_doubt() {
    let unrecognised = [
        "dic 17 11:51:57 host sshd[1]: a",
        "17 déc. 2026 11:51:57 a",
        "Do 17. Dez 11:51:57 CET 2026",
        "2026. 12. 17. 11:51:57 a",
        "2026-W51-4 11:51:57 a",
        "2026-12-17 11h51m57s a",
        "2026_12_17_11_51_57 a",
        "2026-13-17 11:51:57 no such month",
        "2026|351|11:51 a",
        "2026-12-17 report",
        "11:51:57 17/12/2026 a",
        "web-1 shop 2026-12-17 11:51:57 a",
        "4711 node-2 unix.hw down 1797504717 1 a",
        r#"{"time":"17 dic 2026 11:51:57"}"#,
    ];
    let without_date = ["11:51:57.123 [main] INFO a", "[11:51:57 INF] a", "3:04PM INF a", "time=11:51:57 msg=a"];
    let without_time = [
        "hello",
        "The certificate is valid until 2030-01-01 00:00:00",
        "\tat a.B.c(B.java:12)",
        "Elapsed: 00:00:05",
        "Total time 00:00:05",
        "00:11:22:33:44:55 joined",
        "2001:db8::10:20:30 joined",
        "10.0.0.7:4711 joined",
        "1.2.3 released",
        "a.py:12:34: unused name",
        "[   12.345678] usb 1-1: new device",
        r#"{"time":"12.5ms","date":"2026-12-01"}"#,
    ];
    unrecognised.iter().for_each(|line| check(&reader("auto"), line, "none", Some(Doubt::Unrecognised)));
    without_date.iter().for_each(|line| check(&reader("auto"), line, "none", Some(Doubt::NoDate)));
    without_time.iter().for_each(|line| check(&reader("auto"), line, "none", None));
    check(&reader("%d/%m/%Y %T"), "2026-12-17 11:51:57 a", "none", Some(Doubt::Unrecognised));
    check(&reader("%d/%m/%Y %T"), "Caused by: a", "none", None);
}
