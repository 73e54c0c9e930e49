//! Stack traces. Those of Java 17, Python 3.11, Go, Node.js 20, Ruby 3.1, PHP 8.2 and Rust are shortened output of these
//! runtimes. Those of .NET and of the frameworks are modelled on their output.

use proptest::collection::vec;
use proptest::prelude::{prop_assert_eq, proptest};
use proptest::sample::select;

use super::*;

impl Joinable for String {
    fn text(&self) -> &str {
        self
    }

    fn append(&mut self, line: Self) {
        self.extend(["\n", &line]);
    }

    fn mark_cut(&mut self, _rest: &mut Self) {}
}

fn join(rule: &str, text: &str) -> Vec<String> {
    let (rule, mut joiner, mut records) = (Multiline::parse(rule).unwrap().unwrap(), Joiner::default(), Vec::new());
    text.split('\n').for_each(|line| joiner.add(&rule, line.to_owned(), &mut records));
    joiner.finish(&rule, &mut records);
    records
}

/// Each preset with records, which are separated by a line `==`.
const TRACES: [(&str, &str); 8] = [
    ("java", include_str!("samples/java.txt")),
    ("python", include_str!("samples/python.txt")),
    ("go", include_str!("samples/go.txt")),
    ("node", include_str!("samples/node.txt")),
    ("dotnet", include_str!("samples/dotnet.txt")),
    ("ruby", include_str!("samples/ruby.txt")),
    ("php", include_str!("samples/php.txt")),
    ("rust", include_str!("samples/rust.txt")),
];

#[test]
fn each_trace_is_one_record() {
    for (preset, sample) in TRACES {
        let records: Vec<&str> = sample.trim_end().split("\n==\n").collect();
        for (rule, between) in [(preset, "\n"), ("auto", "\n"), (preset, "\n\n  \n")] {
            let found = join(rule, &records.join(between));
            found.iter().zip(&records).for_each(|(found, record)| assert_eq!(found, record, "{rule}"));
            assert_eq!(found.len(), records.len(), "{rule}");
        }
    }
}

#[test]
fn colours_do_not_hide_a_trace() {
    let red = |text: &str| text.split('\n').map(|line| format!("\x1b[31m{line}\x1b[0m")).collect::<Vec<_>>().join("\n");
    let records = [red("10:00:00 ERROR a\njava.io.IOException: b\n\tat A.b(A.java:1)"), red("10:00:01 INFO c")];
    for rule in ["java", "^[0-9]"] {
        assert_eq!(join(rule, &records.join("\n")), records);
    }
}

#[test]
fn lines_that_no_frame_follows_stay_separate() {
    for count in [3, 3 * HELD_LINES_MAX] {
        let records =
            [vec!["10:00:00 ERROR a\njava.lang.NullPointerException"], vec!["plain\n  indented"; count]].concat();
        assert_eq!(join("auto", &records.join("\n")), records);
    }
    let records = ["10:00:00 INFO a", "#5 [2/4] RUN make", "exit status 1", "}", "f(x)", "/etc/hosts:3", "Next step"];
    assert_eq!(join("auto", &records.join("\n")), records);
}

#[test]
fn a_record_is_joined_alike_after_a_trace() {
    let records = ["10:00:00 INFO a\ngoroutine 18 [running]:", "com.example.shop.OutOfStock: item 7\nof 9\n  ^"];
    assert_eq!(join("auto", records[1]), records[1..]);
    assert_eq!(join("auto", &records.join("\n")), records);
}

#[test]
fn a_long_record_is_divided_and_no_line_is_lost() {
    let text = format!("java.lang.StackOverflowError{}", format!("\n\tat {}", "x".repeat(999)).repeat(200));
    let records = join("java", &text);
    assert!(records.len() == 2 && records[0].len() <= RECORD_BYTES_MAX && records.join("\n") == text);
}

proptest! {
    #[test]
    fn no_line_is_lost_and_joining_can_restart_at_any_record(
        lines in vec(select(TRACES.iter().flat_map(|(_, sample)| sample.lines()).collect::<Vec<_>>()), 0..30),
    ) {
        let records = join("auto", &lines.join("\n"));
        let with_text = |text: String| text.lines().filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n");
        prop_assert_eq!(with_text(records.join("\n")), with_text(lines.join("\n")));
        let rest = &records[records.len() / 2..];
        prop_assert_eq!(&join("auto", &rest.join("\n"))[..], rest);
    }
}
