//! Lines as real programs write them.

mod doubts;
mod formats;
mod neighbours;

use super::*;

/// Returns a reader for lines written in Berlin until 17 December 2026. Berlin is one hour ahead of UTC, and two in
/// summer.
fn reader(format: &str) -> TimestampReader {
    TimestampReader {
        format: format.parse().unwrap(),
        zone: TimeZone::get("Europe/Berlin").unwrap(),
        latest: "2026-12-17T12:00:00Z".parse().unwrap(),
    }
}

fn check(format: &str, line: &str, wanted: &str) {
    let found = reader(format).find(line.as_bytes());
    let shown = found.map(|found| jiff::Timestamp::from_nanosecond(found.nanos.into()).unwrap().to_string());
    assert_eq!(shown.as_deref().unwrap_or("none"), wanted, "{line}");
}

#[test]
fn lines_of_common_programs_have_their_own_time() {
    for (line, wanted) in [
        // Debian: dpkg, apt, rsyslog (Debian 12 and Debian 11), journalctl -o short-iso
        ("2025-06-24 14:36:25 status installed libc-bin:amd64 2.36-9", "2025-06-24T12:36:25Z"),
        ("Start-Date: 2025-06-24  14:36:25", "2025-06-24T12:36:25Z"),
        ("update-alternatives 2025-06-24 14:36:25: link group cc updated", "2025-06-24T12:36:25Z"),
        ("2026-12-17T11:51:57.123456+01:00 web sshd[42]: Connection closed", "2026-12-17T10:51:57.123456Z"),
        ("Jul  5 10:11:12 host sshd[42]: Invalid user eve from 10.0.0.9 port 22", "2026-07-05T08:11:12Z"),
        ("2026-12-17T11:51:57+0100 host kernel: usb 1-1", "2026-12-17T10:51:57Z"),
        // syslog on the wire: RFC 3164 and RFC 5424
        ("<34>Oct 11 22:14:15 mymachine su: 'su root' failed for lonvick", "2026-10-11T20:14:15Z"),
        (
            "<165>1 2003-08-24T05:14:15.000003-07:00 192.0.2.1 myproc 8710 - - %% It's time",
            "2003-08-24T12:14:15.000003Z",
        ),
        // nginx and Apache: access, error
        (r#"10.1.2.3 - frank [10/Oct/2026:13:55:36 -0700] "GET /2020-01-01 HTTP/1.0" 200 2"#, "2026-10-10T20:55:36Z"),
        (r#"www.example.com:443 ::1 - - [10/Oct/2026:13:55:36 +0000] "GET /""#, "2026-10-10T13:55:36Z"),
        ("2026/12/17 11:51:57 [error] 31#31: *1 open() failed", "2026-12-17T10:51:57Z"),
        ("[Wed Oct 11 14:32:52.123456 2023] [core:error] [pid 1] denied", "2023-10-11T12:32:52.123456Z"),
        // Java: log4j, Spring Boot, Elasticsearch, Cassandra, java.util.logging, Tomcat
        ("2026-12-17 11:51:57,123 INFO  [main] o.a.Main - started", "2026-12-17T10:51:57.123Z"),
        ("2026-12-17T11:51:57.123+01:00  INFO 1 --- [main] App : started", "2026-12-17T10:51:57.123Z"),
        ("[2026-12-17T11:51:57,123][WARN ][o.e.x] [node-1] slow", "2026-12-17T10:51:57.123Z"),
        ("INFO  [main] 2026-12-17 11:51:57,123 StorageService.java:42 - up", "2026-12-17T10:51:57.123Z"),
        ("Dec 17, 2026 1:51:57 PM org.apache.catalina.startup.Catalina start", "2026-12-17T12:51:57Z"),
        ("17-Dec-2026 11:51:57.123 INFO [main] org.apache.catalina", "2026-12-17T10:51:57.123Z"),
        // Databases: PostgreSQL, MySQL, Redis, MongoDB, RocksDB
        ("2026-12-17 11:51:57.123 UTC [77] LOG:  checkpoint starting: time", "2026-12-17T11:51:57.123Z"),
        ("2026-12-17T11:51:57.123456Z 0 [System] [MY-010931] ready", "2026-12-17T11:51:57.123456Z"),
        ("1:M 17 Dec 2026 11:51:57.123 * Ready to accept connections", "2026-12-17T10:51:57.123Z"),
        (r#"{"t":{"$date":"2026-12-17T11:51:57.123+00:00"},"s":"I","c":"NETWORK"}"#, "2026-12-17T11:51:57.123Z"),
        ("2026/12/17-11:51:57.123456 7f1 [/db_impl.cc:1] Created", "2026-12-17T10:51:57.123456Z"),
        // Kubernetes, containers, Go, Ruby, Python, Rust
        ("I1217 11:51:57.000001       1 server.go:42] listening", "2026-12-17T10:51:57.000001Z"),
        ("2026-12-17T11:51:57.123456789Z stdout F hello", "2026-12-17T11:51:57.123456789Z"),
        ("web-1  | 2026-12-17T11:51:57Z hello", "2026-12-17T11:51:57Z"),
        (r#"{"log":"hi\n","stream":"stdout","time":"2026-12-17T11:51:57.5Z"}"#, "2026-12-17T11:51:57.5Z"),
        ("myapp: 2026/12/17 11:51:57 started", "2026-12-17T10:51:57Z"),
        ("I, [2026-12-17T11:51:57.123456 #42]  INFO -- : started", "2026-12-17T10:51:57.123456Z"),
        ("[2026-12-17 11:51:57 +0000] [7] [INFO] Booting worker", "2026-12-17T11:51:57Z"),
        (r#"{"asctime": "2026-12-17 11:51:57,123", "message": "x"}"#, "2026-12-17T10:51:57.123Z"),
        // logfmt, zap, audit, squid, date, RFC 2822
        (r#"time="2026-12-17T11:51:57Z" level=info msg="a b""#, "2026-12-17T11:51:57Z"),
        (r#"level=info msg="since 2020-01-01 00:00:00" ts=2026-12-17T11:51:57.5Z"#, "2026-12-17T11:51:57.5Z"),
        (r#"{"level":"info","ts":1797508317.5,"msg":"x"}"#, "2026-12-17T11:51:57.5Z"),
        ("type=SYSCALL msg=audit(1797508317.243:24287): arch=c000003e", "2026-12-17T11:51:57.243Z"),
        ("1797508317.586    921 192.168.0.1 TCP_MISS/200 507 GET http://x/", "2026-12-17T11:51:57.586Z"),
        ("1797508317123 GET /", "2026-12-17T11:51:57.123Z"),
        ("Thu Dec 17 11:51:57 CET 2026 backup begins", "2026-12-17T10:51:57Z"),
        ("Thu, 17 Dec 2026 11:51:57 +0100 backup begins", "2026-12-17T10:51:57Z"),
        ("17.12.2026 11:51:57 Sicherung beginnt", "2026-12-17T10:51:57Z"),
        ("20261217T115157Z x", "2026-12-17T11:51:57Z"),
    ] {
        check("auto", line, wanted);
    }
}

#[test]
fn dates_within_a_message_are_not_the_time_of_the_line() {
    for line in [
        "",
        "hello",
        "The certificate is valid until 2030-01-01 00:00:00",
        "    at 2026-12-17 11:51:57",
        "    Not Before: Dec 17 11:51:57 2026 GMT",
        "2026-12-17 report",
        "Expires: 2026-12-01 11:51:57",
        "Built: 2024-01-01T09:00:00Z",
        r#"info: received {"time":"2024-01-01T09:00:00Z"}"#,
        "WARN until 2026-12-01 11:51:57",
        "The job has not run since [Tue Dec 01 11:51:57 2026]",
        "1234567890abcdef is a hash",
        r#"level=info msg="time=2026-12-01T11:51:57Z""#,
        "4155550123 a telephone number",
        "192.168.100.200 - -",
        "[   12.345678] usb 1-1: new device",
        "expires=2026-12-17T11:51:57Z",
        "2026-13-17 11:51:57 no such month",
        "2026-12-17 25:51:57 no such hour",
        r#"{"expires":"2026-12-17T11:51:57Z"}"#,
        r#"{"ts":17,"time":"soon"}"#,
    ] {
        check("auto", line, "none");
    }
}

#[test]
fn a_time_without_a_year_is_the_latest_that_has_passed() {
    check("auto", "Dec 17 12:00:00 host a: b", "2026-12-17T11:00:00Z");
    check("auto", "Dec 31 23:59:59 host a: b", "2025-12-31T22:59:59Z");
    check("auto", "Feb 29 12:00:00 host a: b", "2024-02-29T11:00:00Z");
    let latest = "2026-12-31T22:59:59Z".parse().unwrap();
    let found = TimestampReader { latest, ..reader("auto") }.find(b"Jan  1 00:00:01 host a: b").unwrap();
    assert_eq!(found.nanos, 1_798_758_001_000_000_000);
}

#[test]
fn a_format_can_be_chosen() {
    check("%d/%m/%Y %H:%M:%S", "x 3/12/2026 11:51:57 y", "2026-12-03T10:51:57Z");
    check("%m/%d/%Y %I:%M:%S %p", "3/12/2026 11:51:57 PM", "2026-03-12T22:51:57Z");
    check("%s", "id x, 1797508317", "2026-12-17T11:51:57Z");
    check("syslog", "2020-01-01 00:00:00 relayed from Dec 17 11:51:57", "2026-12-17T10:51:57Z");
    check("epoch", "at 1797508317", "2026-12-17T11:51:57Z");
    check("%d/%m/%Y %H:%M:%S", "3/12/2026 11:51:57 -0300 y", "2026-12-03T14:51:57Z");
    check("%Y.%j %T", "2026.351 11:51:57", "2026-12-17T10:51:57Z");
    check("dmy", "03/04/26 11:51:57", "2026-04-03T09:51:57Z");
    check("mdy", "03/04/26 11:51:57", "2026-03-04T10:51:57Z");
    check("ymd", "03/04/26 11:51:57", "2003-04-26T09:51:57Z");
    check("iso", "Dec 17 11:51:57", "none");
    for bad in ["soon", "%H:%M", "%Q1%!", "%", ""] {
        assert!(bad.parse::<TimestampFormat>().is_err(), "{bad}");
    }
}

#[test]
fn only_a_time_without_a_zone_is_local() {
    let is_local = |line: &str| reader("auto").find(line.as_bytes()).unwrap().is_local;
    assert!(is_local("2026-12-17 11:51:57 x"));
    assert!(is_local("Dec 17 11:51:57 x"));
    assert!(!is_local("2026-12-17 11:51:57Z x"));
    assert!(!is_local("1797508317 x"));
}

#[test]
fn the_value_of_a_field_can_have_any_layout() {
    for value in ["1.7975083175E9", "1.7975083175e+09", "1797508317500", "2026-12-17T11:51:57.5"] {
        let finding = read_value(value, &TimeZone::UTC, Timestamp::from_nanos(0));
        assert_eq!((finding.nanos(), finding.doubt), (Some(1_797_508_317_500_000_000), None), "{value}");
    }
    for value in ["1.7e-9", "1.7e999", "e9", "12.5", ""] {
        assert_eq!(read_value(value, &TimeZone::UTC, Timestamp::from_nanos(0)), Finding::default(), "{value}");
    }
    assert!(["@timestamp", "timestamp", "time", "ts", "date"].map(|name| field_rank(name).unwrap()).is_sorted());
}

proptest::proptest! {
    #[test]
    fn no_line_panics(line in "[0-9A-Za-z:/.,+|=\"'{}\\[\\]() -]{0,80}", noise in proptest::collection::vec(proptest::prelude::any::<u8>(), 0..80)) {
        for format in ["auto", "syslog", "%d/%m/%Y %H:%M:%S"] {
            reader(format).find(line.as_bytes());
            reader(format).find(&noise);
        }
    }
}
