//! Files that programs rewrite, preallocate, link, or split within a character, and files with a header.

use std::fs::{self, File, FileTimes};
use std::os::unix::fs::{FileExt, symlink};
use std::time::{Duration, UNIX_EPOCH};

use super::{START, World};

/// A way to give a file new content.
#[derive(Clone, Copy, Debug)]
enum Way {
    /// Truncates and writes between two polls.
    AtOnce,
    /// A poll sees the empty file, and another half of the content.
    Slowly,
    Rename,
}

impl World {
    fn rewrite(&mut self, way: Way, text: &str) {
        match way {
            Way::AtOnce => {
                self.truncate("a.log");
                self.append("a.log", text);
            }
            Way::Slowly => {
                self.truncate("a.log");
                for half in [&text[..text.len() / 2], &text[text.len() / 2..]] {
                    self.poll(1);
                    self.append("a.log", half);
                }
            }
            Way::Rename => {
                self.append("new", text);
                self.rename("new", "a.log");
            }
        }
    }
}

/// Checks the records of a file that has each content in turn, in all ways and with a kill before each change.
#[track_caller]
fn check(ways: &[Way], contents: &[&str], expected: &str) {
    for (way, is_killed) in ways.iter().flat_map(|way| [(*way, false), (*way, true)]) {
        let mut world = World::new();
        world.append("a.log", contents[0]);
        for content in &contents[1..] {
            world.settle();
            world.collector.take_if(|_| is_killed);
            world.rewrite(way, content);
            (0..3).for_each(|_| world.poll(1));
        }
        world.settle();
        assert_eq!(world.lines(), Vec::from_iter(expected.lines()), "{way:?} {is_killed}");
        assert_eq!(world.status().lost_bytes, 0, "{way:?} {is_killed}");
    }
}

const ALL: &[Way] = &[Way::AtOnce, Way::Slowly, Way::Rename];

#[test]
fn each_run_of_a_job_is_read_although_its_output_is_the_same() {
    check(ALL, &["done\n"; 3], "done\ndone\ndone");
    check(ALL, &["1 of 2\ndone\n", "2 of 2\ndone\n", "no\n"], "1 of 2\ndone\n2 of 2\ndone\nno");
    let long = "a line of the report\n".repeat(100);
    check(&[Way::AtOnce, Way::Slowly], &[&long, &long], &long.repeat(2));
}

#[test]
fn a_touched_file_is_not_read_again() {
    let mut world = World::new();
    world.append("a.log", "done\n");
    world.settle();
    let now = UNIX_EPOCH + Duration::from_nanos(world.now.as_nanos() as u64);
    File::open(world.path("a.log")).unwrap().set_times(FileTimes::new().set_accessed(now).set_modified(now)).unwrap();
    world.settle();
    assert_eq!(world.lines(), ["done"]);
}

#[test]
fn no_line_of_a_rewritten_file_is_read_twice() {
    check(ALL, &["one\n", "one\ntwo\n", "one\ntwo\nthree\n"], "one\ntwo\nthree");
    let line = |at: usize| format!("2027-01-15 07:{:02}:00 order {at}\n", at % 60);
    let lines = |range: std::ops::Range<usize>| range.map(line).collect::<String>();
    for count in [4, 50] {
        let (old, all) = (lines(0..count), lines(0..count + 2));
        check(ALL, &[&old, &old, &all], &all);
        check(ALL, &[old.trim_end(), all.trim_end()], &all);
        // `sed -i` removes a line, and `tail` keeps the last ones.
        check(&[Way::AtOnce, Way::Rename], &[&old, &all.replace(&line(1), "")], &all);
        check(&[Way::AtOnce, Way::Rename], &[&old, &lines(count - 2..count + 1), &lines(count - 1..count + 2)], &all);
        check(ALL, &[&old, &lines(count..count + 2)], &all);
    }
    let burst =
        |range: std::ops::Range<usize>| range.map(|at| format!("2027-01-15 07:00:00 {at}\n")).collect::<String>();
    check(&[Way::AtOnce, Way::Rename], &[&burst(0..5), &burst(3..6)], &burst(0..6));
}

#[test]
fn a_line_that_recurs_within_the_second_of_a_truncation_is_new() {
    let mut world = World::new();
    world.append("a.log", "2027-01-15 08:00:00 a\n2027-01-15 08:00:00 tick\n");
    world.poll(0);
    world.rewrite(Way::AtOnce, "2027-01-15 08:00:00 b\n2027-01-15 08:00:00 tick\n");
    world.settle();
    assert_eq!(world.records.len(), 4);
}

#[test]
fn an_array_that_is_written_again_with_more_objects_repeats_none() {
    let objects = Vec::from_iter((0..90).map(|at| format!(r#"{{"number":{at}}}"#)));
    for (before, between, after) in
        [("[", ",", "]"), ("[", ", ", "]\n"), ("[\n", ",\n", "\n]\n"), ("[\n  ", ",\n  ", "\n]")]
    {
        let [one, two, three] = [2, 80, 90].map(|count| format!("{before}{}{after}", objects[..count].join(between)));
        check(ALL, &[&one, &two, &three], &objects.join("\n"));
    }
}

#[test]
fn reserved_space_is_read_when_it_is_filled() {
    let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    for (size, is_killed, is_utf16) in [(100, false, false), (3 << 20, false, true), (3 << 20, true, false)] {
        let (mut world, mut offset) = (World::new(), 0);
        world.settings.jobs[0].encoding = if is_utf16 { "utf-16le" } else { "auto" }.into();
        let file = File::create(world.path("a.log")).unwrap();
        file.set_len(size).unwrap();
        let modified = file.metadata().unwrap().modified().unwrap();
        for text in ["", "one\n", "two\n", "three\n"] {
            let bytes = if is_utf16 { utf16(text) } else { text.into() };
            file.write_all_at(&bytes, offset).unwrap();
            // As with a file that is mapped into memory.
            file.set_modified(modified).unwrap();
            offset += bytes.len() as u64;
            world.collector.take_if(|_| is_killed);
            world.settle();
            assert_eq!((world.status().lag_bytes, world.lines().last().copied().unwrap_or("")), (Some(0), text.trim()));
        }
        file.set_len(offset).unwrap();
        world.settle();
        assert_eq!((world.status().truncations, world.lines()), (0, vec!["one", "two", "three"]));
    }
}

#[test]
fn a_character_survives_each_split() {
    let text = "caf\u{e9} 日本 🙂";
    let formats: [(&str, [&str; 3]); 2] = [
        ("var/log/pods/a_b_1/c/0.log", ["2027-01-15T07:00:00Z stdout P ", "\n2027-01-15T07:00:00Z stdout F ", "\n"]),
        (
            "var/log/pods/a_b_1/d/0.log",
            [
                r#"{"log":""#,
                "\",\"stream\":\"stdout\",\"time\":\"2027-01-15T07:00:00Z\"}\n{\"log\":\"",
                "\\n\",\"stream\":\"stdout\",\"time\":\"2027-01-15T07:00:00Z\"}\n",
            ],
        ),
    ];
    let mut world = World::new();
    for (log, parts) in formats {
        for at in 1..text.len() {
            let ((first, second), [before, between, after]) = (text.as_bytes().split_at(at), parts.map(str::as_bytes));
            world.append(log, [before, first, between, second, after].concat());
        }
    }
    world.settle();
    assert_eq!((world.status().warnings, world.lines()), (Vec::new(), vec![text; 2 * (text.len() - 1)]));

    // A program that buffers its output can pause for longer than a line waits.
    let mut world = World::new();
    for part in [&text.as_bytes()[..4], &text.as_bytes()[4..8], &text.as_bytes()[8..]] {
        world.append("a.log", part);
        world.settle();
    }
    assert_eq!(world.lines().concat(), text);
}

#[test]
fn links_to_directories_are_followed_once() {
    let mut world = World::with_glob("logs/**/*.log");
    world.settings.exclude = vec![format!("{}/**", world.path("private").display())];
    ["logs/own/a.log", "disk/shop/b.log", "far/c.log", "private/d.log", "e.log"]
        .iter()
        .for_each(|name| world.append(name, "x\n"));
    let links = [("logs/shop", "disk"), ("logs/twice", "disk"), ("disk/next", "far"), ("far/back", "logs")];
    for (link, target) in links.into_iter().chain([("logs/alias", "logs/own"), ("logs/up", ""), ("logs/p", "private")])
    {
        symlink(world.path(target), world.path(link)).unwrap();
    }
    world.settle();
    assert_eq!(names(&world), ["logs/own/a.log", "logs/shop/next/c.log", "logs/shop/shop/b.log"]);
    assert_eq!(world.status().problem, None);
}

#[test]
fn globs_have_braces_and_the_classes_of_a_shell() {
    for (glob, read, others) in [
        ("*.std{out,err}.0", "a.stderr.0 a.stdout.0", "a.stdin.0"),
        ("{a,b/{c,d}}/x{,y}", "a/x b/c/xy b/d/x", "b/x"),
        ("web{08..10}/x", "web08/x web10/x", "web8/x"),
        ("{a,b}/{guid}", "a/{guid} {a,b}/{guid}", "a/guid"),
        ("[{]a,b}", "{a,b}", "a"),
        ("{[,x],y}", ", y", "z"),
        ("[^[:digit:]]x", "ax", "1x"),
        ("a{b", "a{b", "ab"),
    ] {
        let mut world = World::with_glob(glob);
        read.split(' ').chain([others]).for_each(|name| world.append(name, "x\n"));
        world.settle();
        assert_eq!(names(&world).join(" "), read);
    }
    let mut world = World::new();
    world.settings.exclude = vec!["{a,b}.log".into()];
    ["a.log", "b.log", "c.log"].iter().for_each(|name| world.append(name, "x\n"));
    world.settle();
    assert_eq!(names(&world), ["c.log"]);
    assert!(crate::globs::paths(&["{a,b}".repeat(20)]).unwrap_err().contains("alternatives"));
}

#[test]
fn the_last_header_decides_although_the_node_is_killed_after_each_line() {
    let filler = format!("2027-01-15 07:59:00 ::1 {} 200\n", "x".repeat(20_000)).repeat(60);
    let w3c = [
        "#Version: 1.0\n#Fields: date time c-ip cs-username sc-status\n",
        &filler,
        "#Fields: sc-status cs-username date time\n",
    ];
    let csv = ["status,user,time_utc\n", "200,x,2027-01-15 07:59:00\n", "503,\"a\n", "\n"];
    for (parts, last, user) in
        [(&w3c[..], "503 ann 2027-01-15 08:00:00\n", "ann"), (&csv, "b\",2027-01-15 08:00:00\n", "a\n\nb")]
    {
        let mut world = World::new();
        world.settings.jobs[0].timezone = "Asia/Tokyo".into();
        for part in parts.iter().chain([&last]) {
            world.append("a.log", part);
            world.kill();
            (0..8).for_each(|_| world.poll(0));
        }
        let record = world.records.last().unwrap();
        let fields = ["status", "user", "detected_level"].map(|name| &*record.metadata[name]);
        assert_eq!((fields, (record.time.as_nanos() - START.as_nanos()) / 1_000_000), (["503", user, "error"], 0));
        assert_eq!(world.lines().join("\n") + "\n", parts.concat() + last);
    }
}

#[test]
fn a_job_that_replaces_its_lines_gets_columns_only_on_request() {
    for (header, line_from, fields) in [("", "", 2), ("none", "", 0), ("", "first", 0), ("auto", "first", 2)] {
        let mut world = World::new();
        let job = &mut world.settings.jobs[0];
        (job.header, job.line_from, job.regex) = (header.into(), line_from.into(), "(?P<first>.)".into());
        fs::write(world.path("a.log"), "id,secret\n1,x\n").unwrap();
        world.settle();
        assert_eq!(world.records[1].metadata.len(), fields);
    }
}

fn names(world: &World) -> Vec<&str> {
    let root = world.path("").display().to_string();
    let mut names = Vec::from_iter(world.records.iter().map(|record| &record.labels["filename"][root.len()..]));
    names.sort_unstable();
    names
}
