//! Tests of the detection of levels. The lines are in `cases.txt`.

use logmesh_base::record::{Labels, metadata_pairs, put_metadata};
use proptest::prelude::{prop_assert_eq, proptest};
use proptest::sample::select;

use super::{ENTRY_BYTES_MAX, LEVEL_SCAN_BYTES, Level, with_first_level};

#[test]
fn levels_are_detected_in_lines() {
    assert!(cases().len() > 200);
    check(cases());
}

#[test]
fn a_prefix_of_syslog_or_of_a_container_changes_no_level() {
    for prefix in ["Dec 25 10:00:00 shop-1 app[812]: ", "2026-12-25T10:00:00.1Z stderr F ", "web-1  | "] {
        let lines = [
            ("error", "E1225 10:00:00.000001 1 a.go:8] no user info"),
            ("info", r#"{"msg":"an error","level":30}"#),
            ("warn", r#"msg="an error" level=warn"#),
            ("fatal", "2026/12/25 10:00:00 [emerg] 1#1: bind() failed"),
            ("info", r#"192.0.2.4 - - [25/Dec/2026:10:00:00 +0000] "GET /?q=error HTTP/1.1" 200 5"#),
            ("warn", "812:M 25 Dec 2026 10:00:00.120 # no memory"),
            ("debug", "\x1b[36mDBG\x1b[0m an error"),
        ];
        check(lines.map(|(level, line)| (level, format!("{prefix}{line}"))));
    }
}

#[test]
fn a_stated_level_beats_a_default_and_the_first_reading_stays() {
    let (info, journal) = ("level=info severity=info", "level=error priority=3");
    for (metadata, line, first, second) in [
        (info, r#"level=error msg="no db""#, "info", "error"),
        (info, r#"192.0.2.4 - - [25/Dec/2026:10:00:00 +0000] "GET / HTTP/1.1" 502 5"#, "info", "error"),
        (info, "#033[33mWRN#033[0m slow", "info", "warn"),
        (info, "error counters are reset, the last ERROR is gone", "info", "info"),
        (journal, "level=info msg=ready", "error", "info"),
        (journal, r#"{"msg":"no user info"}"#, "error", "error"),
        ("level=critical severity=crit", "level=info", "critical", "critical"),
        ("level=info", "level=error", "info", "info"),
        ("level=4 levelText=Information", "Done. Error code 0.", "error", "info"),
        ("", r#"{"level":4,"levelText":"Information","message":"Done. Error code 0."}"#, "error", "info"),
        ("", r#"{"EventID":7,"Level":3,"Message":"slow"}"#, "unknown", "warn"),
        ("", r#"{"PRIORITY":"3","MESSAGE":"level=info msg=ready"}"#, "error", "info"),
        ("", r#"{"level":3,"short_message":"INFO ready"}"#, "error", "info"),
        ("", "<30>Jul  1 10:00:00 web-1 api[12]: level=error", "info", "error"),
        ("", r#"<30>1 2026-07-01T10:00:00Z web api 12 - - {"level":"warn"}"#, "info", "warn"),
    ] {
        let pairs = Vec::from_iter(metadata.split(' ').filter_map(|pair| pair.split_once('=')));
        let given = pairs.iter().find_map(|(name, value)| Level::of_field(name, value));
        let level = Level::revised(given, &pairs, line.as_bytes());
        let mut stored = level.metadata().to_vec();
        pairs.iter().for_each(|(name, value)| put_metadata(&mut stored, name, value));
        let former = with_first_level(&Labels::new([]), &stored, line.as_bytes()).unwrap_or(stored);
        assert_eq!((metadata_pairs(&former)[0].1, level.name()), (first, second), "{line}");
    }
}

#[test]
fn a_field_counts_anywhere_and_a_word_only_at_the_beginning() {
    let long = "x".repeat(LEVEL_SCAN_BYTES);
    check([
        ("unknown", format!("{long} error")),
        ("error", format!("{} level=error", &long[6..])),
        ("error", format!(r#"msg="no user info: {long}" level=error"#)),
        ("error", format!(r#"{{"message":"Could not fetch user info: {long}","level":"ERROR"}}"#)),
        ("warn", format!(r#"{{"a":{}{},"level":"warn"}}"#, "[".repeat(100_000), "]".repeat(100_000))),
    ]);
}

#[test]
fn labels_and_metadata_state_levels() {
    let cases = [
        ("level", "Warning", Some(Level::Warn)),
        ("SEVERITY_TEXT", "INF", Some(Level::Info)),
        ("severity", "emerg", Some(Level::Fatal)),
        ("severity", "3", Some(Level::Error)),
        ("log_level", "notice", Some(Level::Info)),
        ("levelname", "CRITICAL", Some(Level::Critical)),
        ("_l", "Error", Some(Level::Error)),
        ("level", "50", Some(Level::Error)),
        ("level", "unknown", Some(Level::Unknown)),
        ("level", "3", None),
        ("level", "odd", None),
        ("level", "", None),
        ("levels", "error", None),
        ("", "error", None),
    ];
    for (name, value, level) in cases {
        assert_eq!(Level::of_field(name, value), level, "{name}={value}");
    }
    for (number, level) in
        [("1", Some(Level::Trace)), ("17", Some(Level::Error)), ("24", Some(Level::Fatal)), ("25", None)]
    {
        assert_eq!(Level::of_severity_number(number), level, "{number}");
    }
    assert!(Level::Critical.metadata().len() <= ENTRY_BYTES_MAX);
}

#[test]
fn no_part_of_a_line_causes_a_panic() {
    for (_, line) in cases() {
        for at in 0..line.len() {
            Level::of_line(&line.as_bytes()[..at]);
            Level::of_line(&line.as_bytes()[at..]);
        }
    }
}

proptest! {
    #[test]
    fn level_detection_never_panics(
        bytes: Vec<u8>,
        pieces in r#"([lL]evel|LVL|severity|log|[:=" .,_xE0<>|{}\\\[\]\x1b]|error|Info|\{"|":"){0,60}"#,
    ) {
        Level::of_line(&bytes);
        Level::of_line(pieces.as_bytes());
    }

    #[test]
    fn no_message_changes_the_level_of_a_logger(
        message in r#"([lL]evel|[:=" {}\\\[\]]|error|FATAL|debug|x){0,40}"#,
        format in select(vec![
            r#"{"msg":@,"level":"warn"}"#,
            r#"{"a":{"msg":@},"level":40}"#,
            "ts=1 msg=@ level=warn",
            "2026-12-25 10:00:00,120 [main] WARN @",
            "W1225 10:00:00.000001 1 a.go:8] @",
        ]),
    ) {
        let line = format.replace('@', &serde_json::Value::from(message).to_string());
        prop_assert_eq!(Level::of_line(line.as_bytes()), Level::Warn, "{}", line);
    }
}

fn check(cases: impl IntoIterator<Item = (&'static str, String)>) {
    let wrong = cases.into_iter().filter_map(|(level, line)| {
        let found = Level::of_line(line.as_bytes()).name();
        (found != level).then(|| format!("{found} instead of {level}: {line}"))
    });
    let wrong: Vec<String> = wrong.collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

fn cases() -> Vec<(&'static str, String)> {
    let rows = include_str!("cases.txt").lines().filter(|row| !row.is_empty() && !row.starts_with('#'));
    let case = |row: &'static str| {
        let (level, line) = row.split_once(' ').unwrap_or((row, ""));
        (level, line.trim_start().replace('␛', "\x1b").replace('→', "\t").replace('↵', "\n"))
    };
    rows.map(case).collect()
}
