//! Tests `logmesh push` with a fake node that gives prepared answers.

use std::net::TcpListener;
use std::thread;

use clap::Parser;
use logmesh_api::push::RecordCounts;

use super::super::client::Answer;
use super::super::fake_node::{Seen, serve};
use super::super::loki_push::Rejections;
use super::*;

#[derive(Debug, Parser)]
struct Line {
    #[command(flatten)]
    push: Push,
}

/// The outcome of a push: its result, its output, and the requests that the fake node received.
type Pushed = (Result<Exit, Failure>, String, Vec<Seen>);

/// Pushes `text` as one file to a fake node that gives `answers` in order, each on its own connection.
fn push(arguments: &[&str], text: impl AsRef<[u8]>, answers: &'static [&'static str]) -> Pushed {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let node = thread::spawn(move || answers.iter().map(|answer| serve(&listener, answer)).collect());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    let path = file.path().to_str().unwrap();
    let push = Line::try_parse_from([&["push", path, "--to", &url], arguments].concat()).unwrap().push;
    let mut out = Vec::new();
    let outcome = push.run_to(&mut out);
    (outcome, String::from_utf8(out).unwrap(), node.join().unwrap())
}

#[test]
fn lines_are_sent_with_their_labels_and_times() {
    let arguments = ["--label", "app=a b", "-l", "copies=1", "--copies", "2", "--time-zone", "UTC"];
    let text = "2001-09-09 01:46:40 one\ntwo\n";
    let (outcome, said, seen) = push(&arguments, text, &["204 No Content;logmesh-copies: 2"]);
    assert!(matches!(outcome, Ok(Exit::Done)), "{outcome:?}");
    assert!(said.starts_with("2 lines stored on at least 2 nodes (26 B in "), "{said}");
    assert!(said.contains("timestamps: ISO 8601 (2026-12-17 11:51:57), in time zone UTC\n"), "{said}");
    assert!(said.contains(r#"show them: logmesh query '{app="a b", copies="1"}' --since 30d"#), "{said}");
    let (head, body) = &seen[0];
    assert_eq!(head, "POST /loki/api/v1/push?copies=2 HTTP/1.1");
    for part in [r#"{app="a b", copies="1"}"#, "2001-09-09 01:46:40 one", "two"] {
        assert!(body.contains(part), "{body}");
    }
}

#[test]
fn a_file_has_the_same_times_whenever_it_is_sent() {
    let push_once = || push(&["--time-zone", "UTC"], "Dec  7 01:46:40 a b: c\nx\n", &["204 Ok"]).2;
    assert_eq!(push_once(), push_once());
}

#[test]
fn the_variants_of_a_file_are_sent_like_the_clean_file() {
    let clean = "2001-09-09 01:46:40 Größe\njava.io.IOException\n\tat A.b\n2001-09-09 01:46:41 b\n";
    let sent = |text: &[u8]| push(&["--time-zone", "UTC", "--multiline", "java"], text, &["204 Ok"]);
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let (_, said, expected) = sent(clean.as_bytes());
    assert!(said.starts_with("2 lines stored"), "{said}");
    for variant in [
        format!("\u{feff}{clean}\n\n").into_bytes(),
        format!("\0\0\0\0\0{clean}").into_bytes(),
        clean.replace('\n', "\r").into_bytes(),
        utf16(&format!("\u{feff}{}", clean.replace('\n', "\r\n"))),
    ] {
        assert_eq!(sent(&variant).2, expected, "{}", variant.escape_ascii());
    }
    for (name, variant) in [("latin1", clean.chars().map(|it| it as u8).collect()), ("utf-16le", utf16(clean))] {
        let flags = ["--time-zone", "UTC", "--multiline", "java", "--encoding", name];
        assert_eq!(push(&flags, &variant[..], &["204 Ok"]).2, expected, "{name}");
    }
}

#[test]
fn lines_that_may_be_misread_are_reported_with_the_flag() {
    for (flags, text, expected) in [
        (&[][..], &b"2001-09-09 01:46:40 gr\xfcn\n"[..], Some("--encoding")),
        (&["--encoding", "latin1"], b"2001-09-09 01:46:40 gr\xfcn\n", None),
        (&[], b"2001-09-09 01:46:40 a\n2001|252|01:46 b\n", Some("--time-format")),
        (&[], b"2201-09-09 01:46:40 a\n", Some("--time-zone")),
    ] {
        let (outcome, said, _) = push(&[flags, &["--json"]].concat(), text, &["204 Ok"]);
        assert!(matches!(outcome, Ok(Exit::Done)), "{outcome:?}");
        let said: serde_json::Value = serde_json::from_str(&said).unwrap();
        assert_eq!(said["warnings"][0]["flag"].as_str(), expected, "{said}");
    }
}

#[test]
fn unreadable_files_do_not_stop_the_others() {
    let (outcome, said, _) = push(&["/", "/no/such/file"], "one\n", &["204 Ok"]);
    assert!(matches!(outcome, Ok(Exit::Failed)), "{outcome:?}");
    assert!(said.starts_with("1 line stored"), "{said}");
}

#[test]
fn a_node_that_is_starting_is_waited_for() {
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let node = thread::spawn(move || {
        thread::sleep(Duration::from_millis(300));
        serve(&TcpListener::bind(address).unwrap(), "204 Ok")
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "one\n").unwrap();
    let line = ["push", file.path().to_str().unwrap(), "--to", &address.to_string()];
    let outcome = Line::try_parse_from(line).unwrap().push.run_to(&mut Vec::new());
    assert!(matches!(outcome, Ok(Exit::Done)), "{outcome:?}");
    assert!(node.join().unwrap().1.contains("one"));
}

#[test]
fn what_the_node_cannot_take_now_is_sent_again() {
    let answers =
        &["503 Busy;retry-after: 0|wait", "507 Full;retry-after: 0|full", "429 Slow;retry-after: 0", "204 Ok"];
    let (outcome, _, seen) = push(&[], "one\n", answers);
    assert!(matches!(outcome, Ok(Exit::Done)), "{outcome:?}");
    assert_eq!(seen.iter().filter(|(_, body)| body.contains("one")).count(), 4);
}

#[test]
fn sending_again_has_an_end() {
    let (outcome, _, _) = push(&["--retry-for", "1s"], "one\n", &["507 Full;retry-after: 30|the disk is full"]);
    let error = outcome.expect_err("the node never took it");
    assert_eq!(error.code(), Exit::Failed);
    assert!(error.to_string().contains("the disk is full"), "{error}");
}

#[test]
fn bad_records_are_told_and_good_ones_kept() {
    let answers = &["400 Bad;logmesh-copies: 2\r\nlogmesh-records: stored=2, rejected=1|line 2: too old"];
    let (outcome, said, _) = push(&["--json"], "a\nb\nc\n", answers);
    assert!(matches!(outcome, Ok(Exit::Failed)), "{outcome:?}");
    let said: serde_json::Value = serde_json::from_str(&said).unwrap();
    assert_eq!((&said["accepted"], &said["rejected"], &said["copies"]), (&2.into(), &1.into(), &2.into()), "{said}");
}

#[test]
fn lines_that_the_node_has_cut_are_counted_as_stored_and_fail_the_command() {
    let (outcome, said, _) =
        push(&["--json"], "a\n", &["400 Bad;logmesh-records: stored=1, rejected=0, adapted=1|cut"]);
    assert!(matches!(outcome, Ok(Exit::Failed)), "{outcome:?}");
    assert_eq!(serde_json::from_str::<serde_json::Value>(&said).unwrap()["accepted"], 1, "{said}");
}

#[test]
fn a_push_refused_whole_is_an_error() {
    let (outcome, _, _) = push(&[], "a\n", &["400 Bad|the stream cannot be taken"]);
    let error = outcome.expect_err("nothing was taken");
    assert!(error.to_string().contains("the stream cannot be taken"), "{error}");
}

#[test]
fn a_node_that_is_not_there_has_its_own_exit_code() {
    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "a\n").unwrap();
    let line = ["push", file.path().to_str().unwrap(), "--to", &free.to_string(), "--retry-for", "0s"];
    let error = Line::try_parse_from(line).unwrap().push.run_to(&mut Vec::new()).expect_err("nobody listens");
    assert_eq!(error.code(), Exit::Unreachable);
}

#[test]
fn labels_are_checked_before_anything_is_sent() {
    assert_eq!(parse_label("app=a=b"), Ok(("app".to_owned(), "a=b".to_owned())));
    assert_eq!(parse_label("_x9="), Ok(("_x9".to_owned(), String::new())));
    for bad in ["app", "=x", "9a=x", "a-b=x", "é=x"] {
        assert!(parse_label(bad).is_err(), "{bad} was taken");
    }
}

#[test]
fn a_node_says_how_many_it_rejected() {
    for (status, records, copies, body, expected) in [
        (204_u16, "stored=5, rejected=0", Some(1), "", Some((0, "", false))),
        (400, "stored=2, rejected=3, too-old, reasons-at=7", Some(1), "any 9: line 4\n", Some((3, "line 4", true))),
        (400, "stored=2, rejected=3, reasons-at=99", Some(1), "too old", Some((3, "too old", false))),
        (503, "stored=2, rejected=3", Some(1), "send it again", None),
        (204, "", None, "", Some((0, "", false))),
        (400, "", None, "3 lambs were rejected", None),
        (400, "", None, "the body is no UTF-8", None),
        (400, "", Some(1), "", None),
    ] {
        let (status, records) = (status.try_into().unwrap(), RecordCounts::parse(records));
        let answer = Answer { status, copies, records, complete: None, retry_after: None, body: body.into() };
        let expected = expected.map(|(count, reasons, too_old)| Rejections { count, reasons: reasons.into(), too_old });
        assert_eq!(Rejections::of(&answer), expected, "{body}");
    }
}

#[test]
fn the_tally_keeps_the_fewest_copies() {
    let mut tally = Tally::default();
    tally.accept(1, 10, None);
    tally.accept(2, 20, Some(3));
    tally.accept(3, 30, Some(2));
    tally.accept(0, 0, Some(1));
    assert_eq!((tally.accepted, tally.bytes, tally.copies), (6, 60, Some(2)));
}
