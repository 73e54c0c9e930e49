//! Number literals: decimal, and hexadecimal with a binary exponent.

use super::{Case, Group};

pub(crate) const GROUPS: &[Group] = &[("number literals", RECORDS, CASES)];

const RECORDS: &str = r#"
{app="a"} 1 v=4
{app="a"} 2 v=8
{app="a"} 3 v=12
{app="b"} 1 v=1
"#;

const CASES: &[Case] = &[
    ("0x1p3", "at 5", "8"),
    ("0x1.8p3", "at 5", "12"),
    ("0X1.8P+3", "at 5", "12"),
    ("0x1p-1", "at 5", "0.5"),
    ("0x.8p1", "at 5", "1"),
    ("0xAp0 + 0xap0", "at 5", "20"),
    ("-0x1p3", "at 5", "-8"),
    ("0x1p3-1", "at 5", "7"),
    ("0x1p3+0x1p-1", "at 5", "8.5"),
    ("2 ^ 0x1p3", "at 5", "256"),
    ("0x1p3 >= bool 8", "at 5", "1"),
    ("vector(0x1p3)", "at 5", "{} 8"),
    ("0x1p3", "0..10 step 10s", "{} 0:8 10:8"),
    ("017", "at 5", "17"),
    (r#"sum(count_over_time({app="a"} | logfmt | v >= 0x1p3 [10s]))"#, "at 5", "{} 2"),
    (r#"sum(count_over_time({app="a"} | logfmt | v = 0x1.8p3 [10s]))"#, "at 5", "{} 1"),
    (r#"sum(count_over_time({app="a"} | logfmt | v > -0x1p3 [10s]))"#, "at 5", "{} 3"),
    (r#"quantile_over_time(0x1p-1, {app="a"} | logfmt | unwrap v [10s])"#, "at 5", "{app=a} 8"),
    (r#"topk(0x1p0, sum by (app) (count_over_time({app=~".+"}[10s])))"#, "at 5", "{app=a} 3"),
    (r#"sum by (app) (count_over_time({app=~".+"}[10s])) > 0x1p1"#, "at 5", "{app=a} 3"),
    // Hexadecimal, octal and binary integers are invalid.
    (
        "0x10",
        "at 5",
        "error: parse error at line 1, col 1: syntax error: \"0x10\" is not a valid number, duration or size",
    ),
    (
        "0o17",
        "at 5",
        "error: parse error at line 1, col 1: syntax error: \"0o17\" is not a valid number, duration or size",
    ),
    (
        "0b11",
        "at 5",
        "error: parse error at line 1, col 1: syntax error: \"0b11\" is not a valid number, duration or size",
    ),
    (
        "0x1p",
        "at 5",
        "error: parse error at line 1, col 1: syntax error: \"0x1p\" is not a valid number, duration or size",
    ),
    (
        "1 + 0x1.8",
        "at 5",
        "error: parse error at line 1, col 5: syntax error: \"0x1.8\" is not a valid number, duration or size",
    ),
    (
        "vector(0x10)",
        "at 5",
        "error: parse error at line 1, col 8: syntax error: \"0x10\" is not a valid number, duration or size",
    ),
    (
        r#"sum(count_over_time({app="a"} | logfmt | v > 0x10 [10s]))"#,
        "at 5",
        "error: parse error at line 1, col 46: syntax error: \"0x10\" is not a valid number, duration or size",
    ),
];
