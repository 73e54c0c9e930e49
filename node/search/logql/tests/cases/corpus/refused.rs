//! Invalid queries and their messages, which contain the position, the unexpected token and the expected ones.

use super::{Case, Suite};

pub(super) fn suites() -> Vec<Suite> {
    let case = |(query, column, message): &(&str, usize, &str)| Case {
        query: (*query).to_owned(),
        ask: "",
        want: format!("error: parse error at line 1, col {column}: {message}"),
    };
    let cases = REFUSED.iter().map(case).collect();
    vec![Suite { name: "refused", records: "{a=\"1\"} 1 line".to_owned(), cases }]
}

/// A query, the column of the error, and the complete message.
const REFUSED: &[(&str, usize, &str)] = &[
    ("{a=\"1\"} | pattern", 18, "syntax error: unexpected $end, expecting STRING"),
    ("{a=\"1\"} | pattern a", 19, "syntax error: unexpected IDENTIFIER, expecting STRING"),
    (
        "{a=\"1\"} | pattern `no captures`",
        19,
        "invalid pattern \"no captures\": at least one named capture is required, such as <name>",
    ),
    (
        "{a=\"1\"} | pattern `<_> only <_>`",
        19,
        "invalid pattern \"<_> only <_>\": at least one named capture is required, such as <name>",
    ),
    ("{a=\"1\"} | pattern ``", 19, "invalid pattern \"\": at least one named capture is required, such as <name>"),
    (
        "{a=\"1\"} | pattern `<a><b>`",
        19,
        "invalid pattern \"<a><b>\": found consecutive captures before <b>; put a literal between them",
    ),
    (
        "{a=\"1\"} | pattern `<a><_> x`",
        19,
        "invalid pattern \"<a><_> x\": found consecutive captures before <_>; put a literal between them",
    ),
    ("{a=\"1\"} | pattern `<a> <a>`", 19, "invalid pattern \"<a> <a>\": duplicate capture name a"),
    ("{a=\"1\"} |> `<a>`", 12, "invalid pattern \"<a>\": named captures such as <a> are not allowed here; use <_>"),
    (
        "{a=\"1\"} !> `x<_><_>`",
        12,
        "invalid pattern \"x<_><_>\": found consecutive captures before <_>; put a literal between them",
    ),
    ("{a=\"1\"} |> x", 12, "syntax error: unexpected IDENTIFIER, expecting STRING"),
    (
        "{a=\"1\"} | regexp `(.*)`",
        18,
        "invalid regular expression \"(.*)\": at least one named capture must be supplied, such as (?P<name>…)",
    ),
    ("{a=\"1\"} | regexp `(?P<a>.`", 18, "invalid regular expression \"(?P<a>.\": unclosed group"),
    (
        "{a=\"1\"} | regexp `(?P<a>.)(?P<a>.)`",
        18,
        "invalid regular expression \"(?P<a>.)(?P<a>.)\": duplicate capture group name",
    ),
    ("{a=\"1\"} | regexp", 17, "syntax error: unexpected $end, expecting STRING"),
    ("{a=\"1\"} | json a=", 18, "syntax error: unexpected $end, expecting STRING"),
    ("{a=\"1\"} | json a=b", 18, "syntax error: unexpected IDENTIFIER, expecting STRING"),
    ("{a=\"1\"} | json a,", 18, "syntax error: unexpected $end, expecting IDENTIFIER"),
    ("{a=\"1\"} | json a=\"\"", 18, "cannot parse expression []: the path is empty"),
    ("{a=\"1\"} | json a=\".b\"", 18, "cannot parse expression [.b]: a path must not begin with a dot"),
    ("{a=\"1\"} | json a=\"b[\"", 18, "cannot parse expression [b[]: expected [0] or [\"field\"]"),
    ("{a=\"1\"} | json a=\"b[-1]\"", 18, "cannot parse expression [b[-1]]: expected [0] or [\"field\"]"),
    ("{a=\"1\"} | json a=\"b.\"", 18, "cannot parse expression [b.]: expected the name of a field"),
    ("{a=\"1\"} | json \"a\"", 16, "syntax error: unexpected STRING"),
    ("{a=\"1\"} | json --strict", 16, "syntax error: unexpected --strict"),
    ("{a=\"1\"} | logfmt --lax", 18, "syntax error: unexpected --lax, expecting --strict or --keep-empty"),
    ("{a=\"1\"} | logfmt a --strict", 20, "syntax error: unexpected --strict"),
    ("{a=\"1\"} | logfmt a=\"b c\"", 20, "cannot parse expression [b c]: not a valid key"),
    ("{a=\"1\"} | logfmt a=\"\"", 20, "cannot parse expression []: not a valid key"),
    ("{a=\"1\"} | unpack a", 18, "syntax error: unexpected IDENTIFIER"),
    ("{a=\"1\"} | line_format", 22, "syntax error: unexpected $end, expecting STRING"),
    ("{a=\"1\"} | line_format a", 23, "syntax error: unexpected IDENTIFIER, expecting STRING"),
    ("{a=\"1\"} | label_format", 23, "syntax error: unexpected $end, expecting IDENTIFIER"),
    ("{a=\"1\"} | label_format a", 25, "syntax error: unexpected $end, expecting ="),
    ("{a=\"1\"} | label_format a=", 26, "syntax error: unexpected $end, expecting STRING or IDENTIFIER"),
    ("{a=\"1\"} | label_format a=1", 26, "syntax error: unexpected NUMBER, expecting STRING or IDENTIFIER"),
    (
        "{a=\"1\"} | label_format foo=bar,foo=\"new\"",
        32,
        "multiple label name 'foo' not allowed in a single format operation",
    ),
    ("{a=\"1\"} | label_format __error__=a", 24, "__error__ cannot be formatted"),
    ("{a=\"1\"} | label_format a=__error__", 26, "the error of a line cannot be renamed"),
    ("{a=\"1\"} | drop", 15, "syntax error: unexpected $end, expecting IDENTIFIER"),
    ("{a=\"1\"} | drop \"a\"", 16, "syntax error: unexpected STRING, expecting IDENTIFIER"),
    ("{a=\"1\"} | drop a,", 18, "syntax error: unexpected $end, expecting IDENTIFIER"),
    ("{a=\"1\"} | keep a=", 18, "syntax error: unexpected $end, expecting STRING"),
    ("{a=\"1\"} | keep a=5", 18, "syntax error: unexpected NUMBER, expecting STRING"),
    ("{a=\"1\"} | drop a=~\"(\"", 19, "invalid regular expression \"(\": unclosed group"),
    (
        "{a=\"1\"} |= ip(\"1.2.3\")",
        15,
        "invalid ip(\"1.2.3\"): expected an IP address, a range (first-last) or a network (address/bits)",
    ),
    (
        "{a=\"1\"} | b=ip(\"x\")",
        16,
        "invalid ip(\"x\"): expected an IP address, a range (first-last) or a network (address/bits)",
    ),
    ("{a=\"1\"} |~ ip(\"1.2.3.4\")", 12, "syntax error: unexpected ip, expecting STRING"),
    ("{a=\"1\"} | b>ip(\"1.2.3.4\")", 13, "syntax error: unexpected ip, expecting BYTES or NUMBER or DURATION"),
    ("{a=\"1\"} |= ip(1)", 15, "syntax error: unexpected NUMBER, expecting STRING"),
    ("{a=\"1\"} |= ip(\"1.2.3.4\"", 24, "syntax error: unexpected $end, expecting )"),
    ("{a=\"1\"} |= \"x\" or y", 16, "syntax error: unexpected or"),
    ("{a=\"1\"} | b", 12, "syntax error: unexpected $end, expecting a comparison (=, ==, !=, =~, !~, >, >=, <, <=)"),
    ("{a=\"1\"} | b=1 and", 18, "syntax error: unexpected $end, expecting IDENTIFIER"),
    ("{a=\"1\"} | (b=1", 15, "syntax error: unexpected $end, expecting )"),
    ("{a=\"1\"} | b=1)", 14, "syntax error: unexpected )"),
    ("{a=\"1\"} | b=5z", 13, "syntax error: \"5z\" is not a valid number, duration or size"),
    ("{a=\"1\"} | unwrap b", 9, "unwrap is only allowed in a range aggregation, such as sum_over_time"),
    // Messages quote keywords and the names of called functions. Other words appear as `IDENTIFIER`.
    ("{a=\"1\"} by", 9, "syntax error: unexpected by"),
    ("{a=\"1\"} rate", 9, "syntax error: unexpected IDENTIFIER"),
    ("{a=\"1\"} rate(", 9, "syntax error: unexpected rate"),
    ("{a=\"1\" b=\"2\"}", 8, "syntax error: unexpected IDENTIFIER, expecting } or ,"),
    ("{a=\"1\", }, b", 10, "syntax error: unexpected ,"),
    ("{a b=\"1\"}", 4, "syntax error: unexpected IDENTIFIER, expecting = or =~ or !~ or !="),
    ("{\"a\"=\"1\"}", 2, "syntax error: unexpected STRING, expecting IDENTIFIER or }"),
];
