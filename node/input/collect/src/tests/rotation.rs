//! Files that are renamed, copied, truncated, compressed and deleted.

use proptest::prelude::{Just, Strategy, prop_oneof, proptest};

use super::World;
use crate::Start;

#[derive(Clone, Debug)]
enum Step {
    Write(usize),
    Poll(u64),
    Kill,
    Rename,
    /// Copies the file, or truncates it if it has just been copied.
    CopyTruncate,
    /// Compresses the oldest rotated file, or deletes it if it has been compressed.
    Compress,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => prop_oneof![1..3usize, 50..90usize].prop_map(Step::Write),
        3 => prop_oneof![Just(0), Just(1), Just(30)].prop_map(Step::Poll),
        1 => Just(Step::Kill),
        1 => Just(Step::Rename),
        2 => Just(Step::CopyTruncate),
        2 => Just(Step::Compress),
    ]
}

/// The name of a rotated file is `prefix` and a number.
fn check(prefix: &str, steps: &[Step]) {
    let mut world = World::with_glob("**/*.log");
    let (mut written, mut rotated, mut compressed, mut is_copied) = (Vec::new(), 0, 0, false);
    world.append("a.log", "");
    for step in steps {
        let (newest, oldest) = (format!("{prefix}{rotated}"), format!("{prefix}{compressed}"));
        match *step {
            Step::Poll(seconds) => world.poll(seconds),
            Step::Kill => world.kill(),
            Step::Write(_) | Step::Rename | Step::CopyTruncate if is_copied => {
                world.truncate("a.log");
                (rotated, is_copied) = (rotated + 1, false);
            }
            Step::Write(count) => {
                let lines: Vec<_> = (written.len()..).take(count).map(|at| format!("this is line {at:06}")).collect();
                world.append("a.log", lines.join("\n") + "\n");
                written.extend(lines);
            }
            Step::Rename => {
                world.rename("a.log", &newest);
                world.append("a.log", "");
                rotated += 1;
            }
            Step::CopyTruncate => {
                world.copy("a.log", &newest);
                is_copied = true;
            }
            Step::Compress if compressed == rotated => {}
            Step::Compress if world.path(&format!("{oldest}.gz")).exists() => {
                world.remove(&oldest);
                compressed += 1;
            }
            Step::Compress => world.compress(&oldest),
        }
    }
    world.settle();
    assert!(world.sorted_lines() == written, "{} lines instead of {}", world.records.len(), written.len());
    assert!(world.records.iter().all(|record| record.labels["filename"].ends_with("/a.log")));
    let status = world.status();
    assert_eq!((status.lost_bytes, status.gaps, status.lag_bytes, status.problem), (0, 0, Some(0), None));
}

proptest! {
    #[test]
    fn rotations_and_kills_in_any_order_neither_lose_nor_repeat_a_line(
        prefix in proptest::sample::select(&["a.log.", "old/a.log.", "a.log_2027011"][..]),
        steps in proptest::collection::vec(step(), 0..40),
    ) {
        check(prefix, &steps);
    }
}

#[test]
fn a_file_that_is_refilled_after_the_same_header_is_read_again() {
    for is_killed in [false, true] {
        let (mut world, header) = (World::new(), "#".repeat(2000));
        world.append("a.log", format!("{header}\nold\n"));
        world.poll(1);
        world.collector.take_if(|_| is_killed);
        world.truncate("a.log");
        world.append("a.log", format!("{header}\nnew\nmore\n"));
        world.settle();
        assert_eq!(world.lines(), [&header, "old", &header, "new", "more"]);
    }
}

#[test]
fn files_with_equal_content_are_all_read() {
    let mut world = World::new();
    world.append("b.log", "done\n");
    for day in 0..3 {
        world.append("a.log", "done\n");
        world.settle();
        world.rename("a.log", &format!("a.log-2027010{day}"));
    }
    world.append("a.log", "done\n");
    world.settle();
    world.remove("a.log");
    world.settle();
    world.append("a.log", "done\n");
    world.settle();
    assert_eq!(world.lines(), ["done"; 6]);
}

#[test]
fn a_copy_that_lacks_the_last_lines_is_not_read_again() {
    let mut world = World::new();
    world.append("a.log", "1\n2\n");
    world.copy("a.log", "a.log.1");
    world.append("a.log", "3\n");
    world.poll(1);
    world.truncate("a.log");
    world.append("a.log", "\0".repeat(6) + "4\n");
    world.settle();
    world.kill();
    world.settle();
    assert_eq!(world.lines(), ["1", "2", "3", "4"]);
}

#[test]
fn a_writer_can_continue_in_a_file_that_was_moved() {
    for name in ["a.log.1", "elsewhere", "b.log"] {
        let mut world = World::new();
        world.append("a.log", "1\n");
        world.poll(1);
        world.rename("a.log", name);
        (0..3).for_each(|_| world.poll(30));
        world.append(name, "2\n");
        world.settle();
        assert_eq!(world.lines(), ["1", "2"], "{name}");
    }
}

#[test]
fn while_the_store_is_blocked_deleted_files_are_kept_and_truncated_bytes_are_counted() {
    let mut world = World::new();
    world.append("deleted.log", "kept\n");
    world.append("truncated.log", "lost line\n");
    let now = world.now;
    world.collector().handle_blocked(now);
    world.now = now.saturating_add(std::time::Duration::from_secs(7));
    assert_eq!((world.status().lag_bytes, world.status().lag_seconds), (Some(15), 7));
    world.remove("deleted.log");
    world.truncate("truncated.log");
    world.settle();
    assert_eq!(world.lines(), ["kept"]);
    assert_eq!((world.status().truncations, world.status().lost_bytes, world.status().lag_seconds), (1, 10, 0));
    world.poll(86_400);
    assert_eq!(world.positions.keys().filter(|key| key.contains("/file/")).count(), 1);
}

#[test]
fn each_way_to_lose_unread_lines_is_reported_once() {
    let line = format!("{}\n", "x".repeat(1999));
    let cut = |world: &mut World| {
        std::fs::File::options().write(true).open(world.path("a.log")).unwrap().set_len(4000).unwrap();
    };
    let copy = |world: &mut World, lines| {
        world.append("a.log.1", line.repeat(lines));
        world.truncate("a.log");
    };
    let ways = [
        (0, 2, &(|world: &mut World| world.truncate("a.log")) as &dyn Fn(&mut World), Some(4000)),
        (1, 0, &|world: &mut World| world.truncate("a.log"), Some(0)),
        (2, 2, &cut, Some(2000)),
        (3, 2, &|world: &mut World| copy(world, 2), Some(2000)),
        (4, 2, &|world: &mut World| copy(world, 3), None),
    ];
    for (number, unread, lose, lost) in ways {
        let mut world = World::new();
        let block = |world: &mut World| {
            let now = world.now.saturating_add(std::time::Duration::from_secs(3));
            world.now = now;
            world.collector().handle_blocked(now);
        };
        world.append("a.log", &line);
        world.poll(1);
        (0..unread).for_each(|_| world.append("a.log", &line));
        block(&mut world);
        lose(&mut world);
        block(&mut world);
        world.poll(1);
        assert!(lost.is_none() || world.reports.len() == 1 || world.status().lag_seconds > 0, "{number}");
        world.settle();
        assert_eq!(
            (world.reports.len(), world.status().lost_bytes),
            (lost.iter().count(), lost.unwrap_or(0)),
            "{number}"
        );
        assert_eq!(world.status().lag_seconds, 0, "{number}");
    }
}

#[test]
fn files_beyond_the_limit_of_open_files_take_turns() {
    let mut world = World::new();
    world.settings.open_files_max = 2;
    for round in 1..=2 {
        (0..7).for_each(|file| world.append(&format!("{file}.log"), "line\n"));
        world.settle();
        assert_eq!(world.records.len(), 7 * round);
    }
}

#[test]
fn starting_at_the_end_skips_only_the_lines_before_the_first_start() {
    let mut world = World::new();
    world.settings.start = Start::End;
    world.append("a.log", "old\n");
    world.append("a.log.1", "older\n");
    world.compress("a.log.1");
    world.remove("a.log.1");
    world.poll(30);
    world.kill();
    world.append("a.log", "1\n");
    world.append("b.log", "2\n");
    world.settle();
    assert_eq!(world.sorted_lines(), ["1", "2"]);
}

#[test]
fn a_large_compressed_file_continues_after_a_kill_and_a_damaged_one_is_reported() {
    let mut world = World::new();
    let lines: Vec<_> = (0..6000).map(|at| format!("{at:0100}")).collect();
    world.append("a.log", lines.join("\n"));
    world.compress("a.log");
    world.remove("a.log");
    world.append("b.log.gz", "this is not gzip");
    for _ in 0..5 {
        world.kill();
        world.poll(30);
    }
    assert!(world.lines() == lines);
    assert!(world.status().problem.unwrap().contains("b.log.gz: invalid gzip header"));
}

#[test]
fn the_names_that_logrotate_can_give_are_recognised() {
    for name in ["app/old/a.log.N", "archive/a.log.N", "app/a.N.log", "app/old/a-2027011N.log", "app/a.log_2027011N"] {
        for (copies, compresses) in [(false, false), (true, false), (false, true), (true, true)] {
            let mut world = World::with_glob("**/*.log");
            let width = if name.starts_with("archive") { 1024 } else { 1 };
            let lines: Vec<_> = (0..8).map(|at| format!("{at:<width$}\n")).collect();
            for round in 0..4 {
                let rotated = name.replace('N', &round.to_string());
                world.append("app/a.log", &lines[2 * round]);
                (round < 3).then(|| world.settle());
                world.collector.take_if(|_| round == 2);
                world.append("app/a.log", &lines[2 * round + 1]);
                if copies {
                    world.copy("app/a.log", &rotated)
                } else {
                    world.rename("app/a.log", &rotated)
                }
                (round == 0).then(|| world.poll(1));
                world.truncate("app/a.log");
                if compresses {
                    world.compress(&rotated);
                    world.remove(&rotated);
                }
            }
            world.settle();
            let found = world.sorted_lines().concat().replace(' ', "");
            assert_eq!((&*found, world.status().gaps), ("01234567", 0), "{name} {copies} {compresses}");
        }
    }
}

#[test]
fn a_similar_name_and_the_same_header_do_not_make_a_copy() {
    for (name, text) in [("app/a.1.log", "header\n"), ("other/a.log.1", "header\n"), ("app/a.log.1", "header\nmore\n")]
    {
        let mut world = World::with_glob("**/*.log");
        world.append("app/a.log", "header\n");
        world.append(name, text);
        world.settle();
        assert_eq!(world.records.len(), 1 + text.lines().count(), "{name}");
    }
}

#[test]
fn logs_with_equal_names_and_content_keep_their_own_copies() {
    let (mut world, logs) = (World::with_glob("**/*.log"), [("a", "old/a.log.1"), ("b", "a.1.log"), ("c", "a.log.1")]);
    logs.iter().for_each(|(directory, _)| world.append(&format!("{directory}/a.log"), "x".repeat(2000) + "\n"));
    world.poll(1);
    world.kill();
    for (directory, rotated) in logs {
        let log = format!("{directory}/a.log");
        world.append(&log, format!("{directory}\n"));
        world.copy(&log, &format!("{directory}/{rotated}"));
        world.truncate(&log);
    }
    world.settle();
    assert_eq!(world.records.len(), 6);
    assert!(world.records[3..].iter().all(|it| it.labels["filename"].ends_with(&format!("/{}/a.log", it.line))));
}

#[test]
fn a_new_log_with_a_similar_name_does_not_take_the_position_of_another() {
    let mut world = World::new();
    world.append("a.log", "header\n");
    world.poll(1);
    world.kill();
    world.append("a-1.log", "header\nother\n");
    world.append("a.log", "own\n");
    world.settle();
    assert_eq!(world.lines(), ["header", "own", "header", "other"]);
}

#[test]
fn a_file_that_is_replaced_during_a_downtime_and_not_found_is_reported_once() {
    for before in ["", "1\n"] {
        let mut world = World::new();
        world.append("a.log", before);
        world.poll(1);
        world.append("a.log", "2\n");
        world.rename("a.log", "a.log.1.xz");
        world.append("a.log", "3\n");
        for gaps in [1, 0] {
            world.kill();
            world.settle();
            assert_eq!(world.status().gaps, gaps);
        }
    }
}

#[test]
fn an_incomplete_compressed_file_is_read_as_far_as_possible() {
    for is_abandoned in [true, false] {
        let mut world = World::new();
        let lines: Vec<_> = (0..1000u32).map(|at| blake3::hash(&at.to_le_bytes()).to_string()).collect();
        world.append("whole", lines.join("\n"));
        world.compress("whole");
        let bytes = std::fs::read(world.path("whole.gz")).unwrap();
        let (first, second) = bytes.split_at(bytes.len() / 2);
        world.append("a.log.1.gz", first);
        world.poll(10);
        assert!(world.records.len() > 400 && world.status().problem.is_none());
        if is_abandoned {
            world.settle();
            world.rename("a.log.1.gz", "a.log.2.gz");
            world.settle();
            assert!(world.status().problem.unwrap().contains("a.log.2.gz"));
            world.rename("a.log.2.gz", "a.log.1.gz");
        }
        world.append("a.log.1.gz", second);
        world.settle();
        assert!(world.lines().concat() == lines.concat() && (is_abandoned || world.lines() == lines));
        assert_eq!(world.status().problem, None);
    }
}
