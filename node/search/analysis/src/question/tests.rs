//! Tests of the spelling of questions, and of their plans on rows in memory.

use std::sync::Arc;

use logmesh_base::record::Labels;
use logmesh_base::rows::{Rows, StreamRows};
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_logql::{Budget, Focus, Focused, Merge, Pass};
use proptest::prelude::{ProptestConfig, prop, proptest};

use super::*;
use crate::words::{all_streams, with_lists, with_parsers};

/// Returns the rows for lines that are an hour apart. With `is_old`, the nodes only count.
fn answer(text: &str, lines: &[&str], is_old: bool) -> String {
    let start = "2026-10-24T22:30:00Z".parse::<jiff::Timestamp>().unwrap().as_nanosecond() as i64;
    let mut rows = Rows { lines: lines.concat().into(), ..Rows::default() };
    for (at, line) in (0..).zip(lines) {
        rows.timestamps.push(Timestamp::from_nanos(start + at * 3_600_000_000_000));
        rows.line_ends.push(rows.line_ends.last().unwrap_or(&0) + line.len() as u32);
    }
    let labels = Arc::new(Labels::new([("service_name".to_owned(), "web".to_owned())]));
    rows.streams.push(StreamRows { labels, rows: 0..lines.len() });
    let context = Context { zone: "Europe/Berlin", rows_max: 100, ..Context::default() };
    let Lowered { mut program, columns, fields, lists, .. } = Question::read(text).unwrap().lower(&context).unwrap();
    let mut log = with_lists(with_parsers(all_streams(), &fields), &lists);
    if is_old && !program.run_at_coordinator(&mut log) {
        return answer(text, lines, false);
    }
    let (range, slots) = (
        TimeRange { start: Timestamp::from_nanos(0), end: Timestamp::from_nanos(2 * start) },
        Vec::from_iter(columns.iter().map(|it| it.slot)),
    );
    let mut focus = Arc::new(Focus::first());
    loop {
        let plan = program.plan(log.clone(), range).unwrap().0.focused(&focus);
        assert!(!is_old || plan.part().unwrap().program().is_none());
        let mut runner = plan.part().unwrap().clone().for_pass(Pass::first(), Budget::default()).runner().unwrap();
        _ = runner.add_rows(&rows).unwrap();
        let mut merge = Merge::new(&plan);
        runner.finish().unwrap().split(16).into_iter().for_each(|part| merge.add(part).unwrap());
        let answered = merge.finish_question((&program, &slots), &Budget::default(), &mut |_| unreachable!()).unwrap();
        if let (Focused::Again(next), None) = (focus.outcome(), &answered.again) {
            focus = Arc::new(next);
            continue;
        }
        let Some(again) = answered.again else {
            let row = |row: &Vec<logmesh_logql::Value>| Vec::from_iter(row.iter().map(|cell| cell.text())).join(",");
            return Vec::from_iter(answered.rows.iter().map(row)).join("; ");
        };
        program = again;
    }
}

#[test]
fn stages_give_their_rows() {
    let lines = ["a=0 b=x", "a=120ms b=y n=5000", "a=1m10.5s b=x n=10ms", "a=- b=\"\" n=0", "c=3kB"];
    for (stages, expected) in [
        ("stats max(a), min(a), count(a), count_distinct(b)", "70.5s,0s,4,2"),
        ("stats median(a), p100(a)", "0.12s,70.5s"),
        ("stats sum(a) by b", "x,70.5s; y,0.12s; ,"),
        ("eval n_ms = n | stats sum(n_ms)", "5.01s"),
        ("eval n_ms = n | where n_ms:>1s | table n", "5000"),
        ("sort -a | table a", "1m10.5s; 120ms; 0; -; "),
        ("sort a | head 3 | stats first(b), last(b), count() * 2", "x,x,6"),
        ("stats count() by b | where count > 1 | table b", "x; "),
        ("stats count() by b | where x", "x,2"),
        ("stats count() as n, count(a) as k by b | where k < n | table b", ""),
        ("stats share(b:x) as p | where p > 30% | table p", "0.4"),
        ("stats count() by bin(1d)", "2026-10-24T22:00:00Z,5"),
        ("stats count() by bin(2h)", "2026-10-24T22:00:00Z,2; 2026-10-25T00:00:00Z,3"),
        ("stats count() by hour(time)", "0,1; 1,1; 2,2; 3,1"),
        ("stats count() by bin(1w), bin(1mo) as m", "2026-10-18T22:00:00Z,2026-09-30T22:00:00Z,5"),
        ("stats max(time) - min(time)", "14400s"),
        ("stats count() by bin(a, 1s)", "0s,2; 70s,1; ,2"),
        ("eval n_ms = n | stats count() by bin(n_ms, 500)", "0,2; 5000,1; ,2"),
        ("where time > \"2026-10-25 01:00\" | stats count()", "4"),
        ("stats count() as m | where `m`:>1", "5"),
        ("eval t = if(b:y, 0, time) | stats min(t)", "2026-10-24T22:30:00Z"),
        ("head 1 | table c / 2, c / 1kB, 1 / 0, -2 + 3 * 4, bin(0.3, 0.1), round(2.567, 2)", "1500B,3,,10,0.3,2.57"),
        (
            "head 1 | table substr(upper(concat(c, \"x\")), -3, 2), replace(c, \"k\", \"\"), len(c), coalesce(a, c)",
            "KB,3B,3,3kB",
        ),
        ("extract \"a=<x> b=<_> n=<y>\" | where x:* | table x, y", "-,0; 1m10.5s,10ms; 120ms,5000"),
        ("extract \"(?P<x>\\d+)ms\" from a | stats sum(x)", "120"),
        ("eval t = \"[1,null,[2],\\\"z\\\"]\" | head 1 | unroll t | table t", "1; [2]; z; "),
    ] {
        for is_old in [false, true] {
            assert_eq!(answer(&format!("* | {stages}"), &lines, is_old), expected, "{stages}, {is_old}");
        }
    }
}

#[test]
fn habits_and_typos_get_the_right_spelling() {
    for (typed, right) in [
        ("stats count by host", "stats count() by host"),
        (
            "stats dc(user) AS users, perc95(took) by host path",
            "stats count_distinct(user) AS users, p95(took) by host, path",
        ),
        ("stats count(eval(status>=500)) as bad avg(took)", "stats count_if(status>=500) as bad, avg(took)"),
        ("timechart span=1h count by host", "stats count() by bin(1h), host"),
        ("top 5 path", "stats count() by path | sort -count | head 5"),
        ("top path", "stats count() by path | sort -count | head 10"),
        ("chart count by mag span=1", "stats count() by bin(mag, 1)"),
        ("uniq host", "stats count() by host"),
        ("rex field=msg \"u=(?<u>\\w+)\"", "extract \"u=(?<u>\\w+)\" from msg"),
        ("lookup owners.csv service OUTPUT team", "lookup owners by service"),
        (
            "stats by (_time:5m, host) count() hits, quantile(0.9, took)",
            "stats count() as hits, p90(took) by bin(5m), host",
        ),
        ("stats count() if (error) as bad", "stats count_if(error) as bad"),
        ("sort by (n desc, host) limit 3", "sort -n, host | head 3"),
        ("stats stdevp(a), variance(a), list(a)", "stats stddev(a), var(a), values(a)"),
        ("fields a, b", "table a, b"),
        ("math a / b as c", "eval c = a / b"),
        ("summarize n = count(), percentile(took, 99) by host", "stats count() as n, p99(took) by host"),
        ("order by n desc", "sort -n"),
        ("take 5", "head 5"),
        ("group by host", "stats count() by host"),
        ("wc -l", "stats count()"),
        ("grep -v health", "where -health"),
        ("stat count() by host", "stats count() by host"),
        ("stats cuont() by host", "stats count() by host"),
    ] {
        let text = format!("error | {typed}");
        let message = Question::read(&text).expect_err(typed).message;
        assert!(is_question(&text) && message.ends_with(&format!("; write: {right}")), "{typed}: {message}");
    }
}

#[test]
fn a_mistake_has_its_place() {
    for (text, column, part) in [
        ("é | stats p95(a by b", 17, "expected ), found by"),
        ("* | stats count() as n by a | where m:>1", 37, "no column m here; write a"),
        ("* | stats count(), count()", 20, "two columns are named count"),
        ("* | eval n = count()", 14, "only stats computes"),
        ("* | where a like /b/", 11, "like is no word to find"),
        ("* | where time > 2027-01-09", 3, "a time in quotes"),
        ("* | extract \"a\"", 13, "names no field"),
        ("* | stats count() by bin(5)", 26, "the size of a bin"),
        ("a:in(b:c)", 9, "ends with | table FIELD"),
        ("a:in(b | table c, d)", 8, "one field"),
        ("a:in(b | stats dc(c))", 16, "count_distinct(c)"),
        ("{a=b} | stats count()", 4, "STRING"),
        ("rate({a=\"b\"}[1m]) | head 1", 1, "not a metric query"),
    ] {
        let mistake = Question::read(text).expect_err(text);
        assert!(is_question(text) && mistake.column == column && mistake.message.contains(part), "{text}: {mistake}");
    }
}

#[test]
fn pasted_bars_and_filters_of_logql_are_no_stages() {
    let pasted =
        ["INFO | count mismatch", "a || head 1", "\"a | head 1\"", "a|head 1", "GET / | 200 | 3ms", "x | head office"];
    let logql = [
        r#"{a="b"} | head > 5"#,
        r#"{a="b"} | fields | table="t""#,
        r#"{a="b"} |= `a | head 1`"#,
        r#"{a="b"} | keep a"#,
        r#"sum by (c) (count_over_time({a="b"} | json [1h]))"#,
    ];
    for text in pasted.into_iter().chain(logql) {
        assert!(!is_question(text), "{text}");
    }
    assert!(note("a|head 1").unwrap().contains("spaces around"));
    assert!(note("a | table b c").unwrap().contains("write: table b, c"));
    assert_eq!(Question::read("GET / | 200 | head 1").unwrap().search(), "GET / | 200");
    assert_eq!(Question::read("a (b OR c:in(1)) -d:in(2) e").unwrap().search(), "a e");
}

#[test]
fn large_questions_are_refused_quickly() {
    let nested = (0..30).fold("a".to_owned(), |inner, _| format!("* | where a:in({inner} | table a)"));
    let deep = format!("* | eval a = {}", "(".repeat(60_000));
    for text in
        [nested, deep, format!("*{}", " | head".repeat(65)), "a:in(".repeat(13_000) + " | head x1", "x".repeat(70_000)]
    {
        assert!(Question::read(&text).is_err(), "{text:.60}");
    }
}

#[test]
fn completions_fit_their_place() {
    let words = |text| Vec::from_iter(complete(text).words.into_iter().map(|word| word.text)).join(" ");
    assert_eq!(words("error | s"), "stats sort");
    assert_eq!(words("error | stats count_"), "count_if count_distinct");
    assert_eq!(words("error | stats count() "), "as by");
    assert_eq!(words("error | stats count() by rou"), "route round");
    assert_eq!(words("error | stats count() as n by a | sort -"), "a n");
    assert!(complete("error | stats sum(").takes_field && !complete("* | table a | sort ").takes_field);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_text_causes_a_panic(parts in prop::collection::vec(prop::sample::select(&PIECES[..]), 0..14)) {
        let text = format!("* | {}", parts.concat());
        _ = (is_question(&text), note(&text), complete(&text));
        if Question::read(&text).is_ok() {
            answer(&text, &["a=1 é=2s"], false);
        }
    }
}

const PIECES: [&str; 30] = [
    " | ",
    "stats ",
    "count()",
    "sum(",
    "bin(",
    "if(",
    ")",
    "(",
    " by ",
    " as ",
    ",",
    "a",
    "é",
    "\"",
    "“",
    "`",
    "-",
    "1h",
    "0",
    "%",
    "where ",
    "sort ",
    "eval a=",
    "table ",
    "extract \"<a>",
    "head ",
    ":in(",
    ":>",
    " ",
    "\n",
];
