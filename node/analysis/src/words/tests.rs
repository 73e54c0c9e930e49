//! Tests of the translation. `tests/words.rs` tests which lines real nodes find.

use logmesh_logql::{Expr, LabelFilter, LineTest, Selector, Stage, StreamMatcher, parse};
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, Strategy, prop_assert, prop_assert_eq, prop_oneof, proptest};
use proptest::sample::select;

use super::*;

fn log(text: &str) -> LogExpr {
    let Ok(Expr::Log(log)) = parse(text) else { panic!("{text}: {:?}", parse(text)) };
    log
}

#[test]
fn searches_become_readable_queries() {
    let cases = [
        ("No Free", r#"|* "No" |* "Free""#),
        (r#""card declined" -test time*"#, r#"|* "card declined" !* "test" |* "time*""#),
        ("a b OR c AND d", r#"|* "a" |* "b" or "c" |* "d""#),
        ("-(a OR b) (c)", r#"!* "a" or "b" |* "(c)""#),
        ("status:502 x", r#"|* "x" | fields | status="502""#),
        ("http.method:get", r#"| fields | http_method=~"(?i)get""#),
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
    ];
    for (typed, stages) in cases {
        let query = Words::read(typed).unwrap().query(&log(r#"{a="b"}"#));
        assert_eq!(query.to_string(), format!(r#"{{a="b"}} {stages}"#), "{typed}");
    }
}

#[test]
fn alternatives_of_words_and_fields_get_a_line_filter_if_it_loses_nothing() {
    let query = |typed| Words::read(typed).unwrap().narrowed(|name| name != "host").query(&all_streams()).to_string();
    assert!(query("a OR n:5*").ends_with(r#"|* "a" or "*5*" | fields | n=~"(?s)5.*" or |* "a""#));
    for typed in ["a OR host:b", "a OR n:>5", "a OR n:b=c", "a OR n:\"\"", "n:1 OR n:2", "-(a OR n:5)"] {
        assert_eq!(query(typed), Words::read(typed).unwrap().query(&all_streams()).to_string());
    }
}

#[test]
fn a_search_has_limits() {
    assert_eq!(Words::read("a OR -b"), Err(WordsError::NegativeAlternative));
    assert_eq!(Words::read(&"a".repeat(TEXT_BYTES_MAX + 1)), Err(WordsError::TooLong));
    assert_eq!(Words::read(&["a"; TERMS_MAX + 1].join(" OR ")), Err(WordsError::TooManyTerms));
    let long = ["a"; TERMS_MAX + 1].join(" ");
    assert_eq!(Words::read(&long), Ok(Words::phrase(&long)));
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
        for term in words.clauses.iter_mut().flat_map(|clause| &mut clause.terms) {
            term.test = match (term.test.clone(), reading) {
                (Test::Field(name, value), 1) => Test::Label(name, value),
                (test, 2) => term.others.last().cloned().unwrap_or(test),
                (test, _) => test,
            };
        }
        let within = log(r#"{team="a"} != "secret""#);
        let query = words.query(&within);
        prop_assert_eq!(&log(&query.to_string()), &query);
        prop_assert!(query.selector.matchers.starts_with(&within.selector.matchers));
        prop_assert!(query.stages.starts_with(&within.stages));
        let only_filters = |stage: &Stage| stage.is_filter() || matches!(stage, Stage::Fields | Stage::Json(_) | Stage::Drop(_));
        prop_assert!(query.stages.iter().all(only_filters));
    }

    #[test]
    fn text_in_quotes_finds_itself_and_is_no_pattern(text in typed().prop_filter("a value", |text| !text.is_empty())) {
        let words = Words::read(&format!("{0} f:{0}", quote(&text))).unwrap();
        let query = words.query(&all_streams());
        let [Stage::LineFilter(phrase), Stage::Fields, Stage::LabelFilter(LabelFilter::Text(value))] = &query.stages[..]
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
