//! Labels with empty values in metric queries. A series with such a label differs from a series without the label.

use super::{Case, Group};

pub(crate) const GROUPS: &[Group] = &[
    ("empty labels from each source", RECORDS, SOURCES),
    ("empty labels in aggregations and operators", RECORDS, OPERATIONS),
];

const RECORDS: &str = r#"
{app="web"} 1 a=1 user=
{app="web"} 2 a=1
{app="web"} 3 a=1 user=eve
{app="json"} 1 {"a":{"b":"x"}}
{app="json"} 2 {"a":{}}
{app="json"} 3 {"a":{"b":""}}
{app="json"} 4 {"a":{"b":null}}
{app="meta"} 1 [trace=""] text
{app="meta"} 2 text
{app="meta"} 3 [trace="t"] text
"#;

const SOURCES: &[Case] = &[
    (
        r#"count_over_time({app="web"} | logfmt --keep-empty [5m])"#,
        "at 10",
        "{a=1,app=web} 1\n{a=1,app=web,user=} 1\n{a=1,app=web,user=eve} 1",
    ),
    (r#"count_over_time({app="web"} | logfmt [5m])"#, "at 10", "{a=1,app=web} 2\n{a=1,app=web,user=eve} 1"),
    (r#"count_over_time({app="web"} | logfmt user [5m])"#, "at 10", "{app=web,user=} 2\n{app=web,user=eve} 1"),
    (r#"count_over_time({app="json"} | json b="a.b" [5m])"#, "at 10", "{app=json,b=} 3\n{app=json,b=x} 1"),
    (r#"count_over_time({app="json"} | json c="a.c" [5m])"#, "at 10", "{app=json,c=} 4"),
    (r#"count_over_time({app="json"} | json [5m])"#, "at 10", "{a_b=,app=json} 1\n{a_b=x,app=json} 1\n{app=json} 2"),
    (r#"count_over_time({app="meta"}[5m])"#, "at 10", "{app=meta} 1\n{app=meta,trace=} 1\n{app=meta,trace=t} 1"),
    (
        r#"rate({app="meta"} |= "text" | logfmt [10s])"#,
        "at 10",
        "{app=meta} 0.1\n{app=meta,trace=} 0.1\n{app=meta,trace=t} 0.1",
    ),
    (r#"count_over_time({app="web"} | label_format x="" [5m])"#, "at 10", "{app=web,x=} 3"),
    (
        r#"count_over_time({app="web"} | regexp `a=1( user=)?(?P<u>eve)?` [5m])"#,
        "at 10",
        "{app=web,u=} 2\n{app=web,u=eve} 1",
    ),
    (r#"count_over_time({app="web"} | logfmt --keep-empty | drop user, a [5m])"#, "at 10", "{app=web} 3"),
    (r#"count_over_time({app="web"} | logfmt --keep-empty | user="" | keep user [5m])"#, "at 10", "{} 1\n{user=} 1"),
    (
        r#"count_over_time({app="web"} | logfmt --keep-empty | keep user [2s])"#,
        "0..4 step 2s",
        "{} 2:1\n{user=} 2:1\n{user=eve} 4:1",
    ),
];

const OPERATIONS: &[Case] = &[
    (
        r#"sum by (user) (count_over_time({app="web"} | logfmt --keep-empty [5m]))"#,
        "at 10",
        "{} 1\n{user=} 1\n{user=eve} 1",
    ),
    (
        r#"sum without (a, app) (count_over_time({app="web"} | logfmt --keep-empty [5m]))"#,
        "at 10",
        "{} 1\n{user=} 1\n{user=eve} 1",
    ),
    (
        r#"max by (user) (count_over_time({app="web"} | logfmt --keep-empty [5m]))"#,
        "at 10",
        "{} 1\n{user=} 1\n{user=eve} 1",
    ),
    (
        r#"sum by (user) (avg by (app, user) (count_over_time({app="web"} | logfmt --keep-empty [5m])))"#,
        "at 10",
        "{} 1\n{user=} 1\n{user=eve} 1",
    ),
    (r#"count(count_over_time({app="web"} | logfmt --keep-empty [5m]))"#, "at 10", "{} 3"),
    (r#"sum by (trace) (count_over_time({app="meta"}[5m]))"#, "at 10", "{} 1\n{trace=} 1\n{trace=t} 1"),
    (r#"sum by (b) (count_over_time({app="json"} | json b="a.b" [5m]))"#, "at 10", "{b=} 3\n{b=x} 1"),
    (
        r#"topk by (user) (1, count_over_time({app="web"} | logfmt --keep-empty | drop a [5m]))"#,
        "at 10",
        "{app=web} 1\n{app=web,user=} 1\n{app=web,user=eve} 1",
    ),
    (
        r#"max_over_time({app="web"} | logfmt --keep-empty | unwrap a [5m]) by (user)"#,
        "at 10",
        "{} 1\n{user=} 1\n{user=eve} 1",
    ),
    (
        r#"sum_over_time({app="web"} | logfmt --keep-empty | unwrap a [5m])"#,
        "at 10",
        "{app=web} 1\n{app=web,user=} 1\n{app=web,user=eve} 1",
    ),
    // A series with an empty label matches only series that also have this empty label. This applies with and without
    // `on`.
    (
        r#"sum by (user) (count_over_time({app="web"} | logfmt --keep-empty [5m])) + sum by (user) (count_over_time({app="web"} | logfmt --keep-empty [5m]))"#,
        "at 10",
        "{} 2\n{user=} 2\n{user=eve} 2",
    ),
    (
        r#"sum by (user) (count_over_time({app="web"} | logfmt --keep-empty [5m])) + on (user) sum by (user, app) (count_over_time({app="web"} | logfmt --keep-empty [5m]))"#,
        "at 10",
        "{} 2\n{user=} 2\n{user=eve} 2",
    ),
    (
        r#"sum by (user) (count_over_time({app="web"} | logfmt --keep-empty [5m])) and sum by (user) (count_over_time({app="web"} | logfmt [5m]))"#,
        "at 10",
        "{} 1\n{user=eve} 1",
    ),
    (
        r#"sum by (user) (count_over_time({app="web"} | logfmt --keep-empty [5m])) unless sum by (user) (count_over_time({app="web"} | logfmt [5m]))"#,
        "at 10",
        "{user=} 1",
    ),
    (
        r#"sum by (user) (count_over_time({app="web"} | logfmt [5m])) or sum by (user) (count_over_time({app="web"} | logfmt --keep-empty [5m]))"#,
        "at 10",
        "{} 2\n{user=} 1\n{user=eve} 1",
    ),
    (
        r#"sum by (app, user) (count_over_time({app="web"} | logfmt --keep-empty [5m])) / on (app) group_left sum by (app) (count_over_time({app="web"}[5m])) * 3"#,
        "at 10",
        "{app=web} 1\n{app=web,user=} 1\n{app=web,user=eve} 1",
    ),
    (
        r#"label_replace(sum by (user) (count_over_time({app="web"} | logfmt --keep-empty [5m])), "u", "x$1", "user", "(.*)")"#,
        "at 10",
        "{u=x} 1\n{u=x,user=} 1\n{u=xeve,user=eve} 1",
    ),
    // An empty replacement removes the label. `absent_over_time` returns no empty labels.
    (r#"label_replace(sum by (app) (count_over_time({app="web"}[5m])), "app", "", "app", "web")"#, "at 10", "{} 3"),
    (r#"absent_over_time({app="none",env=""}[5m])"#, "at 10", "{app=none} 1"),
];
