//! Dates that only the lines around them show to be a part of a message.

use super::super::Neighbours;
use super::reader;

/// Returns `+` for each line that has a time of its own, and `-` for the others.
fn dated(format: &str, lines: &[&str]) -> String {
    let (reader, mut neighbours) = (reader(format), Neighbours::default());
    let mark = |(at, line): (usize, &&str)| {
        let following = lines[at + 1..].iter().map(|line| line.as_bytes());
        neighbours.check(&reader, reader.read(line.as_bytes()), following).found.map_or('-', |_| '+')
    };
    lines.iter().enumerate().map(mark).collect()
}

#[test]
fn a_date_that_does_not_fit_its_neighbours_is_no_timestamp() {
    for line in [
        "BuildDate: 2024-01-01T09:00:00Z",
        "Date: Wed, 16 Dec 2026 09:00:00 GMT",
        "Erstellt 17.12.2026 08:00:00 von Ann",
        "NotAfter: 2030-01-01T09:00:00Z",
        "    2024-01-01T09:00:00Z",
        "version=1.2 date=2024-01-01T09:00:00Z",
    ] {
        for own in [TODAY, "INFO [main] 2026-12-17 11:00:00 a", r#"{"ts":"2026-12-17T10:00:00Z"}"#] {
            assert_eq!(dated("auto", &[line, own, line, "panic: no config", own, line]), "-+--+-", "{line} {own}");
        }
    }
    for line in [
        "ERROR: 2024-01-01T09:00:00Z is too early",
        "2024-01-01 09:00:00 | a row",
        "1234567890 shipped",
        "Commit: 2024-01-01T09:00:00Z",
        r#"{"time":"2024-01-01T09:00:00Z"}"#,
    ] {
        for own in [TODAY, "shop: 2026/12/17 11:00:00 a"] {
            assert_eq!(dated("auto", &[own, line, line, own]), "+--+", "{line} {own}");
        }
    }
}

#[test]
fn old_merged_and_unordered_logs_keep_their_times() {
    for lines in [
        [TODAY, "2024-01-01T09:00:00Z late", TODAY],
        ["    2024-01-01T09:00:00Z [INFO] agent: started", TODAY, TODAY],
        [TODAY, "Dec 10 09:00:00 web-1 cron[1]: merged", TODAY],
        [TODAY, "shop: 2024/01/01 09:00:00 another log", "shop: 2024/01/01 09:00:01 b"],
        ["2026-12-01T10:00:00Z a", "shop: 2026/12/10 09:00:00 between", TODAY],
        ["Start-Date: 2025-06-24  14:36:25", "End-Date: 2025-06-24  15:00:00", "Start-Date: 2026-06-24  14:36:25"],
        ["web: 2026-12-17 09:00:00 a", "db: 2026-12-10 09:00:00 b", "web: 2026-12-17 09:00:00 c"],
        ["2024-01-01 09:00:00 old", TODAY, "2024-01-01 09:00:00 old"],
    ] {
        assert_eq!(dated("auto", &lines), "+++", "{lines:?}");
    }
    assert_eq!(dated("iso", &[TODAY, "Commit: 2024-01-01 09:00:00", TODAY]), "+++");
}

#[test]
fn dates_that_allow_one_order_decide_for_their_neighbours() {
    for (dates, expected) in [
        ("28/02/2026 04/03/2026 13/03/2026", "02-28 03-04 03-13"),
        ("02/28/2026 03/04/2026 04/03/2026", "02-28 03-04 04-03"),
        ("04/03/2026 05/03/2026 13/03/2026", "03-04 03-05 03-13"),
        ("28/02/26 04/03/26 13/03/26", "02-28 03-04 03-13"),
        ("28/02 04/03 13/03", "02-28 03-04 03-13"),
        ("02.28.2026 03.04.2026", "02-28 03-04"),
        ("28/02/2026 02/28/2026 03/04/2026", "02-28 02-28 03-04"),
        ("04/03/2026 04/04/2026", "04-03? 04-04"),
    ] {
        let lines = Vec::from_iter(dates.split(' ').map(|date| format!("{date} 12:00:00 started")));
        let (reader, mut neighbours) = (reader("auto"), Neighbours::default());
        let show = |(at, line): (usize, &String)| {
            let following = lines[at + 1..].iter().map(|line| line.as_bytes());
            let finding = neighbours.check(&reader, reader.read(line.as_bytes()), following);
            let time = jiff::Timestamp::from_nanosecond(finding.nanos().unwrap().into()).unwrap();
            let time = reader.zone.to_datetime(time).strftime("%Y %H %m-%d").to_string();
            format!("{}{}", time.trim_start_matches("2026 12 "), if finding.doubt.is_some() { "?" } else { "" })
        };
        assert_eq!(Vec::from_iter(lines.iter().enumerate().map(show)).join(" "), expected, "{dates}");
    }
}

const TODAY: &str = "2026-12-17T10:00:00Z started";
