//! Checks the searches for the shapes that rules have.

use super::*;
use crate::rule::Group;

#[test]
fn a_series_leads_back_to_its_lines() {
    for (expr, expected) in [
        ("5 < sum by (host, zone) (rate({a=`b`}[1m]))", r#"{a="b"} | host="h" | zone="""#),
        ("rate({a=`b`}[1m]) * on () group_right (host) rate({c=`d`}[1m])", r#"{c="d"}"#),
        ("rate({a=`b`}[1m]) or rate({c=`d`}[1m])", r#"{a="b"} | host="h"; {c="d"} | host="h""#),
        ("label_replace(rate({a=`b`}[1m]), `host`, `$1`, `a`, `(.*)`)", r#"{a="b"}"#),
        ("avg_over_time({a=`b`} | json | unwrap ms [1m]) by (host)", r#"{a="b"} | json | ms!="" | host="h""#),
        ("vector(1)", ""),
    ] {
        assert_eq!(Vec::from_iter(found(expr).iter().map(|it| it.log.to_string())).join("; "), expected, "{expr}");
    }
}

#[test]
fn a_measure_leads_to_the_lines_beyond_its_threshold_or_near_its_extreme() {
    for (expr, expected) in [
        ("quantile_over_time(0.95, H | unwrap duration(v) [1m]) > 1.5", "v>=1s500ms"),
        ("2000 < 1000 * max(max_over_time(H | unwrap duration(v) [1m]))", "v>=2s"),
        ("avg_over_time(H | unwrap bytes(v) [1m]) / 1000 > 5", "v>=5KB"),
        ("min_over_time(H | unwrap v | __error__=`` [1m]) < 7", r#"v<=7 | __error__="""#),
        ("100 - min_over_time(H | unwrap v [1m]) > 90", "v<=10"),
        ("max_over_time(H | unwrap v [1m]) > 0", "v>0"),
        ("rate(H[1m]) > 5 and max_over_time(H | unwrap v [1m]) > 3", "v>=3"),
        ("max_over_time(H | unwrap v [1m]) > 2 * max_over_time(H | unwrap v [1m] offset 1d)", "v>=90"),
        ("sum_over_time(H | unwrap v [1m]) / count_over_time(H[1m]) > 3", "v>=90"),
        ("min_over_time(H | unwrap v [1m])", "v<=110"),
        ("sum_over_time(H | unwrap v [1m]) < 3", r#"v!="""#),
    ] {
        let mut search = found(expr).remove(0);
        search.keep_near(100.0);
        let text = search.log.to_string();
        assert!(text.replace(' ', "").ends_with(&format!("|{}", expected.replace(' ', ""))), "{expr}: {text}");
    }
}

#[test]
fn a_ratio_leads_to_the_failures() {
    for (expr, expected) in [
        ("rate(H |= `bad` [1m]) / rate(H[1m])", "H |= `bad`"),
        ("0.1 * rate(H[1m]) < rate(H |= `bad` [1m])", "H |= `bad`"),
        ("rate(H[1m]) / rate(H |= `bad` [1m]) < 20", "H |= `bad`"),
        ("rate(H[1m]) > 9 and rate(H |= `bad` [1m]) / rate(H[1m]) > 0.1", "H |= `bad`"),
        ("100 * rate(H |= `ok` [1m]) / rate(H[1m]) < 99", "H != `ok`"),
        ("(rate(H[1m]) - rate(H |= `ok` [1m])) / rate(H[1m]) > 0.1", "H != `ok`"),
        ("1 - rate(H | json | __error__=`` | s<500 [1m]) / rate(H[1m]) > 0.1", "H | json | __error__=`` | s>=500"),
        ("rate(H | json | s>199 and s<300 [1m]) < 0.9 * rate(H | json [1m])", "H | json | s<=199 or s>=300"),
        ("rate({host=`h`, s=~`2..`}[1m]) / rate(H[1m]) < 0.9", "H | s!~`2..`"),
        ("rate(H[1m]) < 0.5 * rate(H[1m] offset 1d)", "H"),
    ] {
        let expected = logmesh_logql::parse(&expected.replace('H', SELECTOR)).unwrap();
        assert_eq!(found(expr)[0].log.to_string(), expected.to_string(), "{expr}");
    }
}

/// Returns the searches for the series of the host `h`. In `expr`, `H` is its selector.
fn found(expr: &str) -> Vec<Search> {
    let text = format!("{{name: g, rules: [{{alert: A, expr: '{}'}}]}}", expr.replace('H', SELECTOR));
    let labels = [("host".to_owned(), "h".to_owned())].into();
    searches(&Group::parse(text.as_bytes()).unwrap().rules[0], &labels, Timestamp::from_nanos(i64::MAX / 2))
}

const SELECTOR: &str = "{host=`h`}";
