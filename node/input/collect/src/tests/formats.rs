//! Lines, records, times and labels.

use std::collections::BTreeSet;

use logmesh_base::record::Chunk;
use logmesh_ingest::{CutAt, Limits};

use super::{START, World};
use crate::collected::{Collected, Record, labels_of};

#[test]
fn stack_traces_stay_whole_although_the_node_is_killed_after_each_line() {
    let frames = "Traceback (most recent call last):\n  File \"a.py\", line 1, in <module>\n    f()\nKeyError: 1";
    let python =
        format!("failed\n{frames}\n\nDuring handling of the above exception, another exception occurred:\n\n{frames}");
    for (preset, trace) in [
        ("java", "failed\njava.io.IOException: no\n\tat A.b(A.java:1)\nCaused by: a.B: why\n\t... 3 more"),
        ("python", &python),
        ("go", "panic: no\n\ngoroutine 1 [running]:\nmain.(*A).b(0x1, {0x2})\n\t/a.go:3 +0x1d\nexit status 2"),
        ("node", "Error: no\n    at f (/a.js:1:7) {\n  code: 'E'\n}"),
        ("^[a-z]", "failed\n  1\n  2"),
    ] {
        for multiline in [preset, "auto"] {
            let mut world = World::new();
            world.settings.multiline = multiline.into();
            for line in format!("before\n{trace}\nafter\n").split_inclusive('\n') {
                world.append("a.log", line);
                world.kill();
                world.poll(0);
            }
            world.poll(1);
            assert_eq!(world.lines(), ["before", trace, "after"]);
        }
    }
}

#[test]
fn partial_lines_are_joined_for_each_stream_across_kills() {
    let (mut world, log) = (World::new(), "var/log/pods/shop_web-1_4711/nginx/0.log");
    for line in ["stdout P a", "stderr F 1", "stderr P 2", "stdout F b", "stdout F c", "stderr F 3"] {
        world.append(log, format!("2027-01-15T07:00:00.000000001Z {line}\n"));
        world.kill();
        world.poll(0);
    }
    world.append(log, "malformed\n");
    world.settle();
    assert_eq!(world.lines(), ["1", "ab", "c", "23", "malformed"]);
    let values = ["job", "namespace", "pod", "container", "stream", "host"].map(|name| &world.records[0].labels[name]);
    assert_eq!(values, ["shop/nginx", "shop", "web-1", "nginx", "stderr", "here"]);
}

#[test]
fn a_partial_line_continues_in_the_next_file() {
    for is_killed in [false, true] {
        let (mut world, log) = (World::new(), "var/log/pods/shop_web-1_4711/nginx/0.log");
        world.append(log, "2027-01-15T07:00:00Z stdout P a\n");
        world.poll(1);
        world.collector.take_if(|_| is_killed);
        let rotated = format!("{log}.20270115-070000");
        world.rename(log, &rotated);
        world.compress(&rotated);
        world.remove(&rotated);
        world.append(log, "2027-01-15T07:00:00Z stdout F b\n");
        (0..2).for_each(|_| world.poll(1));
        world.kill();
        world.settle();
        assert_eq!(world.lines(), ["ab"]);
    }
}

#[test]
fn encodings_are_decoded_even_if_the_bytes_arrive_one_by_one() {
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
    for (encoding, bytes, expected) in [
        ("latin1", b"gr\xfcn\r\nb".to_vec(), "grün"),
        ("shift_jis", b"\x93\xfa\x96\x7b\nb\n".to_vec(), "日本"),
        ("utf-16be", utf16("上Ā\u{a05}\nb\n", u16::to_be_bytes), "上Ā\u{a05}"),
        ("", utf16("\u{feff}上\r\nb\r\n", u16::to_le_bytes), "上"),
        ("", b"a\xff\nb\n".to_vec(), r"a\xff"),
    ] {
        let mut world = World::new();
        world.settings.jobs[0].encoding = encoding.into();
        for byte in bytes {
            world.append("a.log", [byte]);
            world.poll(1);
        }
        world.settle();
        assert_eq!(world.lines(), [expected, "b"]);
    }
}

#[test]
fn the_variants_of_a_file_have_the_same_records_although_the_node_is_killed() {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let objects = [r#"{"a":"grün"}"#, r#"{"b":[2]}"#];
    for bytes in [
        format!("{}\n", objects.join("\n\n  \n")).into_bytes(),
        format!("{}\r", objects.join("\r")).into_bytes(),
        format!("\0\0\0\0{}\n", objects.join("\n")).into_bytes(),
        format!("[{}]", objects.join(",")).into_bytes(),
        utf16(&format!("\u{feff}{}\r\n", objects.join("\r\n"))),
        utf16("\u{feff}[\r\n {\r\n  \"a\": \"grün\"\r\n },\r\n {\r\n  \"b\": [2]\r\n }\r\n]\r\n"),
    ] {
        let mut world = World::new();
        for piece in bytes.chunks(3) {
            world.append("a.log", piece);
            world.kill();
            world.poll(1);
        }
        assert_eq!(world.lines(), objects, "{}", bytes.escape_ascii());
    }
}

#[test]
fn a_large_export_and_a_long_hole_are_read() {
    let objects: Vec<String> = (0..3000).map(|number| format!(r#"{{"n":"{number:500}"}}"#)).collect();
    let mut world = World::new();
    world.append("a.log", format!("[{}]", objects.join(",")));
    world.append("b.log", [vec![0; 3 << 19], b"\xff\xfet\0e\0x\0t\0\n\0".to_vec()].concat());
    world.settle();
    let (text, json): (Vec<&str>, Vec<&str>) = world.lines().into_iter().partition(|line| *line == "text");
    assert!(text.len() == 1 && json == objects);
}

#[test]
fn a_position_from_reading_utf16_as_utf8_is_kept() {
    let mut world = World::new();
    world.settings.jobs[0].encoding = "utf-8".into();
    world.append("a.log", b"o\0l\0d\0\n\0");
    world.poll(1);
    world.kill();
    world.settings.jobs[0].encoding = "utf-16le".into();
    world.append("a.log", b"n\0e\0w\0\n\0");
    world.settle();
    assert_eq!(world.lines(), ["old", "new"]);
}

#[test]
fn utf16_without_a_mark_waits_at_its_position_until_its_encoding_is_named() {
    let mut world = World::new();
    for (encoding, line, stored) in [("utf-16le", "old\n", 1), ("auto", "пароль=a\n", 1), ("utf-16le", "new\n", 3)]
    {
        world.kill();
        world.settings.jobs[0].encoding = encoding.into();
        world.append("a.log", Vec::from_iter(line.encode_utf16().flat_map(u16::to_le_bytes)));
        for _ in 0..12 {
            world.poll(30);
            assert_eq!(world.status().problem.is_some_and(|it| it.contains("`encoding`")), encoding == "auto");
        }
        assert_eq!(world.lines(), ["old", "пароль=a", "new"][..stored]);
    }
}

#[test]
fn the_rest_of_a_line_that_has_waited_too_long_is_marked() {
    let mut world = World::new();
    for text in ["password=", "hunter2\nnext\nwhole", "\nlast\n"] {
        world.append("a.log", text);
        world.settle();
    }
    let found = Vec::from_iter(world.records.iter().map(|record| (record.line.as_str(), record.is_cut)));
    assert_eq!(found, [("password=", false), ("hunter2", true), ("next", false), ("whole", false), ("last", false)]);
}

#[test]
fn a_long_line_is_cut_and_marked_and_no_byte_is_dropped() {
    let (mut world, line) = (World::new(), "€".repeat(2_000_000));
    world.append("a.log", format!("{line}\n"));
    world.settle();
    assert!(world.lines().concat() == line && world.records.iter().all(|record| record.is_cut));
    assert_eq!(world.records.len(), 2);
    let mut collected = Collected::default();
    world.records.into_iter().for_each(|record| collected.push(record));
    let accepted = collected.encode(&Limits::default(), world.now).unwrap();
    assert_eq!((accepted.lines_bytes, accepted.rejected.count), (6_000_000, 0));
    let chunks = Vec::from_iter(accepted.groups[0].chunks.iter().map(|bytes| Chunk::decode(bytes).unwrap()));
    let pairs = chunks.iter().flat_map(Chunk::records).flat_map(|record| record.unwrap().metadata());
    let mut sides = Vec::from_iter(pairs.filter(|(name, _)| *name == CutAt::NAME).map(|(_, sides)| sides));
    assert_eq!(sides.len() as u64, accepted.record_count);
    sides.dedup();
    assert_eq!(sides, ["end", "both", "start"]);
}

#[test]
fn no_limit_for_labels_or_metadata_skips_a_line() {
    let mut world = World::new();
    let job = &mut world.settings.jobs[0];
    job.labels = (0..30).map(|number| (format!("label{number}"), "x".to_owned())).collect();
    job.regex = "(?P<all>.*)".into();
    (job.labels_from, job.metadata_from) = (labels_of([("long", "all")]), labels_of([("1st", "all"), ("", "all")]));
    world.append("a.log", format!("short\n{}\n", "x".repeat(100_000)));
    world.settle();
    let mut collected = Collected::default();
    world.records.into_iter().for_each(|record| collected.push(record));
    let least = Limits { label_name_bytes_max: 1, metadata_entries_max: 0, metadata_bytes_max: 0, ..Limits::default() };
    for limits in [Limits::default(), least] {
        let accepted = collected.encode(&limits, world.now).unwrap();
        assert_eq!((accepted.record_count, accepted.lines_bytes, accepted.rejected.count), (2, 100_005, 0));
    }
}

#[test]
fn equal_lines_of_one_second_get_different_times() {
    let mut world = World::new();
    for (at, second) in [0, 0, 1, 0, 1, 1, 0, 0].into_iter().enumerate() {
        world.append("a.log", format!("Jan 15 08:00:0{second} here cron: tick\n"));
        world.kill();
        world.poll(1);
        assert_eq!((world.records[at].time.as_nanos() - START.as_nanos()) / 1_000_000, second * 1000);
        if at == 5 {
            world.rename("a.log", "a.log.1");
        }
    }
    assert_eq!(world.records.iter().map(|record| record.time).collect::<BTreeSet<_>>().len(), 8);
}

#[test]
fn a_fine_timestamp_that_returns_gets_a_new_time_at_any_distance() {
    let line = |micros: usize| format!("2027-01-15T07:00:00.{micros:06}Z tick\n  more\n");
    for distance in [1, 999, 2500] {
        let mut world = World::new();
        world.append("a.log", (7..8 + distance).chain([7, 7]).map(line).collect::<String>());
        world.settle();
        let micros = |record: &Record| (record.time.as_nanos() % 1_000_000_000) as usize / 1000;
        assert!(world.records.iter().step_by(2).all(|record| line(micros(record)).starts_with(&record.line)));
        assert_eq!(world.records.iter().map(|record| record.time).collect::<BTreeSet<_>>().len(), 2 * distance + 6);
    }
}

#[test]
fn each_file_of_a_host_has_at_most_one_source() {
    let mut world = World::new();
    world.settings.exclude = vec!["secret.*".into()];
    for name in ["syslog", "messages", "kern.log", "nginx/error.log", "data/1.log", "a/secret.log", "containers/a.log"]
    {
        world.append(&format!("var/log/{name}"), format!("{name}\n"));
    }
    std::os::unix::fs::symlink(world.path("var/log"), world.path("var/log/cycle")).unwrap();
    std::os::unix::fs::symlink(world.path("var/log/syslog"), world.path("var/log/link.log")).unwrap();
    world.settle();
    let jobs: Vec<_> = world.records.iter().map(|record| record.labels["job"].as_str()).collect();
    assert_eq!((world.lines(), jobs), (vec!["syslog", "nginx/error.log"], vec!["syslog", "varlogs"]));
}

#[test]
fn fields_become_labels_metadata_time_and_line() {
    let mut world = World::new();
    let job = &mut world.settings.jobs[0];
    job.json = labels_of([("status", "http.status"), ("text", "text"), ("when", "when")]);
    (job.regex, job.drop) = ("user (?P<user>[a-z]+)".into(), vec!["/health".into()]);
    (job.labels_from, job.metadata_from) = (labels_of([("code", "status")]), labels_of([("user", "user")]));
    (job.line_from, job.timestamp_from) = ("text".into(), "when".into());
    world.append("a.log", r#"{"http":{"status":404},"text":"user ann","when":"2027-01-15T08:00:00Z"}"#);
    world.append("a.log", "\nGET /health\nplain\n");
    world.poll(1);
    assert_eq!((world.status().dropped, world.lines()), (1, vec!["user ann", "plain"]));
    let record = &world.records[0];
    assert_eq!((&*record.labels["code"], &*record.metadata["user"], record.time), ("404", "ann", START));
}

#[test]
fn the_own_log_is_limited_for_each_of_its_seconds() {
    let mut world = World::new();
    for second in 0..2 {
        let lines = format!("2027-01-15T07:00:0{second}Z stderr F stored\n").repeat(80);
        world.append("var/log/pods/logs_logmesh-1_4711/logmesh/0.log", lines);
    }
    world.poll(1);
    assert_eq!(world.records.len(), 100);
}
