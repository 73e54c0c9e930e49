//! Tests of the translation. `tests/e2e/query/words.rs` tests which lines real nodes find.

use logmesh_logql::{Expr, LabelFilter, LineTest, Selector, Stage, StreamMatcher, parse};
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, Strategy, prop_assert, prop_assert_eq, prop_oneof, proptest};
use proptest::sample::select;

use super::*;

fn log(text: &str) -> LogExpr {
    let Ok(Expr::Log(log)) = parse(text) else { panic!("{text}: {:?}", parse(text)) };
    log
}

fn query(words: &Words, within: &LogExpr) -> LogExpr {
    words.query(within, |_| false).unwrap()
}

#[track_caller]
fn check(cases: &[(&str, &str)]) {
    let within = log(r#"{a="b"}"#);
    let found = cases.iter().map(|(typed, _)| query(&Words::read(typed).unwrap(), &within));
    let found = found.inspect(|query| assert_eq!(&log(&query.to_string()), query)).map(|query| query.to_string());
    let wrong = Vec::from_iter(cases.iter().zip(found).filter(|((_, stages), found)| found[8..] != **stages));
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn only_a_star_within_a_word_is_a_wildcard() {
    let has_wildcard = |text: &str| Words::read(text).unwrap().has_wildcard();
    assert_eq!(["conn*ed", "a OR (b -c*d)", "conn* *ed", "path:a*b"].map(has_wildcard), [true, true, false, false]);
    check(&[("conn*ed OR disk -*a*b", r#"|* wildcard("conn*ed") or "disk" !* wildcard("*a*b")"#)]);
    assert!(["java.lang.*Exception", "/api/*/users", "user*@example.org", "conn*ed,"].into_iter().all(has_wildcard));
    assert!(!["count(*)", "41****11", "*/5", "/*/"].into_iter().any(has_wildcard));
}

#[test]
fn the_regex_for_a_wildcard_finds_only_whole_words() {
    let avoiding = Words::read("под*ние").unwrap().avoiding_wildcards().query(&all_streams(), |_| false).unwrap();
    let [Stage::LineFilter(filter)] = &avoiding.stages[..] else { panic!("{avoiding}") };
    assert!(!avoiding.stages[0].is_addition(), "{avoiding}");
    let finds = |line: &str| LineTest::new(filter).unwrap().matches(line.as_bytes());
    assert_eq!(["Подключение.", "переподключение", "подключением"].map(finds), [true, false, false]);
}

#[test]
fn searches_become_readable_queries() {
    check(&[
        ("No Free", r#"|* "No" |* "Free""#),
        (r#""card declined" -test time*"#, r#"|* "card declined" !* "test" |* "time*""#),
        ("a b OR c AND d", r#"|* "a" |* "b" or "c" |* "d""#),
        ("-(a OR b) (c)", r#"!* "a" !* "b" |* "c""#),
        ("status:502 x", r#"|* "x" | fields | status="502""#),
        ("http.method:get", r#"| fields "http.method" | http_method=~"(?i)get""#),
        ("status:(500 OR 5*)", r#"| fields | status="500" or status=~"(?s)5.*""#),
        ("took:>250ms", r#"| fields | took>250ms | __error__="""#),
        ("-n:>5", r#"| fields | n="" or n<=5 | drop __error__, __error_details__"#),
        ("level:WARNING", r#"| detected_level="warn""#),
        (r#"-a:="B*" c:* d:"""#, r#"| fields | a!="B*" | c!="" | d="""#),
        ("timeout OR status:504", r#"| fields | status="504" or |* "timeout""#),
        (
            "https://a/b fe80::1 12:30:01 error: --dry-run",
            r#"|* "https://a/b" |* "fe80::1" |* "12:30:01" |* "error" |* "--dry-run""#,
        ),
        ("OR *", r#"|* "OR""#),
    ]);
}

#[test]
fn operators_and_groups_are_read() {
    for typed in ["a NOT b", "a AND NOT b", "a and not b", "a && !b", "+a -b", "a AND NOT(b)", "NOT (NOT a OR b)"] {
        check(&[(typed, r#"|* "a" !* "b""#)]);
    }
    for typed in ["(a AND b) OR c", "(a b) || c", "(a and b) or c", "((a) AND(b))OR(c)"] {
        check(&[(typed, r#"|* "a" or "c" |* "b" or "c""#)]);
    }
    check(&[
        ("a OR -b", r#"|* "a" or !* "b""#),
        ("NOT (a AND b)", r#"!* "a" or !* "b""#),
        ("n:1 OR NOT a", r#"| fields | n="1" or !* "a""#),
        ("not n:1", r#"| fields | n!="1""#),
        ("x n:1 or n:2", r#"|* "x" | fields | n="1" or n="2""#),
        (r#"("a)" OR b)"#, r#"|* "a)" or "b""#),
        ("file not found", r#"|* "file" |* "not" |* "found""#),
        ("not found", r#"|* "not" |* "found""#),
        ("such file or directory", r#"|* "such" |* "file" |* "or" |* "directory""#),
        ("404 NOT FOUND", r#"|* "404" |* "NOT" |* "FOUND""#),
        ("main() (a b", r#"|* "main()" |* "(a" |* "b""#),
        ("+4930 a NOT", r#"|* "+4930" |* "a" |* "NOT""#),
    ]);
}

#[test]
fn tests_of_fields_are_read() {
    for typed in ["n:[1 TO 5]", "n: [1 to 5]", "n:1..5", "n:(>=1 AND <=5)", "n:(>=1 <=5)", "n >= 1 and n: <= 5"] {
        check(&[(typed, r#"| fields | n>=1 | n<=5 | __error__="""#)]);
    }
    for typed in ["n:(1 OR 2)", "n:(1 2)", "n:(1, 2)", "n : (1 or 2)", "n: 1 OR n: 2", "n : 1 or n : 2"] {
        check(&[(typed, r#"| fields | n="1" or n="2""#)]);
    }
    for typed in ["n!=200", "n != 200", r#"n!="200""#, "n:!=200", "_exists_:n NOT n:200", "n:* n:(NOT 200)"] {
        check(&[(typed, r#"| fields | n!="" | n!="200""#)]);
    }
    check(&[
        ("n:{1 TO 5}", r#"| fields | n>1 | n<5 | __error__="""#),
        ("n:[-1 TO *}", r#"| fields | n>=-1 | __error__="""#),
        ("NOT n:[1 TO 5]", r#"| fields | n="" or n<1 or (n="" or n>5) | drop __error__, __error_details__"#),
        ("n:5xx", r#"| fields | n=~"5[0-9xX][0-9xX]""#),
        ("n:50?", r#"| fields | n=~"(?is)50.""#),
        ("_missing_:n", r#"| fields | n="""#),
        ("n: 7", r#"| fields | n="7" or |* "n: 7""#),
        ("user: ann", r#"| fields | user=~"(?i)ann" or |* "user: ann""#),
        ("level: warn slow", r#"|* "slow" | detected_level="warn""#),
        ("write: disk full", r#"|* "write" |* "disk" |* "full""#),
        ("error: timeout", r#"|* "error" |* "timeout""#),
        ("n=7", r#"| fields | n="7" or |* "n=7""#),
        (r#""n":7"#, r#"| fields | n="7" or |* "n\":7""#),
        ("ip:10.0.0.0/8", r#"| fields | ip="10.0.0.0/8" or ip=ip("10.0.0.0/8")"#),
        ("level:>=error", r#"| detected_level=~"error|critical|fatal""#),
        ("service:1", r#"| fields | service="1" or service_name="1""#),
        ("@module:1", r#"| fields "@module" | module="1" or _module="1""#),
        (
            r#"user\ name:1 k8s.io/app:\/2 größe:3 5xx_n:4"#,
            r#"| fields "user name", "k8s.io/app", "größe", "5xx_n" | user_name="1" | k8s_io_app="/2" | gr__e="3" | _5xx_n="4""#,
        ),
    ]);
}

#[test]
fn alternatives_of_words_and_fields_get_a_line_filter_if_it_loses_nothing() {
    let narrowed = |typed| Words::read(typed).unwrap().query(&all_streams(), |name| name != "host").unwrap();
    assert!(narrowed("a OR n:5*").to_string().ends_with(r#"|* "a" or "*5*" | fields | n=~"(?s)5.*" or |* "a""#));
    for typed in ["a OR host:b", "a OR n:>5", "a OR -n:b", "a OR n:\"\"", "n:1 OR n:2", "-(a OR n:5)"] {
        assert_eq!(narrowed(typed), query(&Words::read(typed).unwrap(), &all_streams()));
    }
}

#[test]
fn a_key_joins_the_parser_of_the_query_unless_that_changes_its_filters() {
    let stages =
        |within: &str| query(&Words::read("a.b:1").unwrap(), &log(&format!(r#"{{a="b"}} {within}"#))).to_string();
    assert!(stages(r#"| fields "c.d" | c_d="2""#).ends_with(r#"} | fields "c.d", "a.b" | c_d="2" | a_b="1""#));
    assert!(stages(r#"| fields | a_b="2""#).ends_with(r#"} | fields | a_b="2" | fields "a.b" | a_b="1""#));
}

#[test]
fn a_search_has_limits() {
    assert_eq!(Words::read(&"a".repeat(TEXT_BYTES_MAX + 1)), Err(WordsError::TooLong));
    assert_eq!(Words::read(&["a"; TERMS_MAX + 1].join(" OR ")), Err(WordsError::TooManyTerms));
    assert_eq!(Words::read(&format!("{}a{}", "(".repeat(99), ")".repeat(99))), Err(WordsError::TooDeep));
    assert_eq!(Words::read("at:[2026-01-01 TO *]"), Err(WordsError::NoQuantity("2026-01-01".to_owned())));
    let pairs = Words::read(&Vec::from_iter((0..20).map(|n| format!("(a{n} b{n})"))).join(" OR ")).unwrap();
    assert_eq!(pairs.query(&all_streams(), |_| true), Err(WordsError::TooManyCombinations));
    for long in [["a"; TERMS_MAX + 1].join(" "), ["a=b"; TERMS_MAX].join(" ")] {
        assert_eq!(Words::read(&long), Ok(Words::phrase(&long)));
    }
}

#[test]
fn mistyped_queries_are_not_words() {
    let queries = ["{app=web}", "{", "{app}", r#"rtae({a="b"}[5m])"#, "sum by (a) (", r#"a="b" |= "c""#, "vector(1)"];
    for text in queries {
        assert!(is_meant_as_logql(text), "{text}");
    }
    for text in [r#"{"level":"info"}"#, "502", "count(*)", "sort by name", "User{id=5}", "rate limit (429)", "a | b"] {
        assert!(!is_meant_as_logql(text), "{text}");
    }
}

fn typed() -> impl Strategy<Value = String> {
    let signs = vec![
        "\"",
        "\\",
        "`",
        "{",
        "}",
        "|",
        "|=",
        " ",
        " ",
        " OR ",
        " -",
        " NOT ",
        " and ",
        "!=",
        "@",
        "用",
        "?",
        " TO ",
        "]",
        "*",
        ":",
        ":>",
        ":=",
        "=",
        "(",
        ")",
        "#",
        "\n",
        "5",
        "1h",
        "a",
        "or",
        "json",
        "fields",
        "unwrap",
        "ip",
        "__error__",
        "[",
        ".",
        "\\E",
        "\\Q",
        "“",
        "”",
        "{{",
        "\0",
        "$",
        ",",
    ];
    vec(prop_oneof![8 => select(signs).prop_map(str::to_owned), 1 => "\\PC"], 0..12).prop_map(|parts| parts.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn typed_text_only_adds_filters(text in typed(), reading in 0usize..3) {
        let Ok(mut words) = Words::read(&text) else { return Ok(()) };
        for term in words.terms_mut() {
            match (term.tests[0].clone(), reading) {
                (Test::Field(name, value), 1) => term.tests[0] = Test::Label(label_of(&name), value),
                (_, 2) => term.tests.append(&mut term.others),
                _ => {}
            }
        }
        let within = log(r#"{team="a"} != "secret""#);
        let query = words.query(&within, |_| true).unwrap();
        prop_assert_eq!(&log(&query.to_string()), &query);
        prop_assert!(query.selector.matchers.starts_with(&within.selector.matchers));
        prop_assert!(query.stages.starts_with(&within.stages));
        let only_filters = |stage: &Stage| stage.is_filter() || matches!(stage, Stage::Fields(_) | Stage::Json(_) | Stage::Logfmt { .. } | Stage::Drop(_));
        prop_assert!(query.stages.iter().all(only_filters));
    }

    #[test]
    fn text_in_quotes_finds_itself_and_is_no_pattern(text in typed().prop_filter("a value", |text| !text.is_empty())) {
        let words = Words::read(&format!("{0} f:{0}", quote(&text))).unwrap();
        let query = query(&words, &all_streams());
        let [Stage::LineFilter(phrase), Stage::Fields(_), Stage::LabelFilter(LabelFilter::Text(value))] = &query.stages[..]
        else {
            panic!("{query}")
        };
        let phrase = LineTest::new(phrase).unwrap();
        let value = StreamMatcher::new(&Selector { matchers: vec![value.clone()] }).unwrap();
        let matches = |text: &str| value.decide(|_| Some(text)).unwrap();
        prop_assert!(phrase.matches(text.as_bytes()) && matches(&text));
        prop_assert!(!phrase.matches(b"") && !matches("") && !matches(&(text.clone() + "x")));
        prop_assert_eq!(words.highlights(), [text]);
    }
}
