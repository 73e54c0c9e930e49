//! The requests of Explore and of dashboards. Times are nanoseconds, and steps milliseconds.

use serde_json::{Value, json};

use super::cluster::Grafana;
use super::{HOUR, MILLISECOND, OLD, SECOND, assert_sums, entries, list, sums};
use crate::harness::{Mesh, Received, SHORT_TIMEOUT, now_nanos};

pub(super) fn replay(mesh: &Mesh, grafana: &Grafana, now: u64) {
    let health =
        grafana.query("query", &[("query", "vector(1)+vector(1)"), ("direction", "backward"), ("time", "4000000000")]);
    assert_sums(&health, "", &[("", 2.0)]);
    browse_labels(grafana, now);
    read_logs(grafana, now);
    draw_charts(grafana, now);
    show_context(grafana, now);
    let (mut tail, mut received) = (grafana.tail(r#"{app="live"}"#), Received::default());
    mesh.client(0).push(&json!({ "app": "live" }), &[json!([now_nanos().to_string(), "a new line"])]);
    tail.read_until(&mut received, SHORT_TIMEOUT, "the line arrives", |received| !received.lines.is_empty());
    received.assert_exactly(["a new line"]);
}

/// The label browser, the query builder, variables, and the size of a query.
fn browse_labels(grafana: &Grafana, now: u64) {
    let within = |hours: u64, route: &str, params: &[(&str, &str)]| {
        let (start, end) = ((now - hours * HOUR).to_string(), now.to_string());
        grafana.resource(route, &[params, &[("start", &start), ("end", &end)]].concat())
    };
    let ask = |route: &str, params: &[(&str, &str)]| within(1, route, params);
    assert!(list(&ask("labels", &[])["data"]).contains(&json!("namespace")));
    assert_eq!(ask("labels", &[("query", SHOP)])["data"], json!(["app", "env", "service_name"]));
    assert_eq!(ask("label/env/values", &[("query", SHOP)])["data"], json!(["prod", "test"]));
    assert_eq!(ask("label/app/values", &[("query", r#"{env!="", env!="x"}"#)])["data"], json!(["shop"]));
    assert_eq!(ask("label/__stream_shard__/values", &[("query", SHOP)])["data"], json!([]));
    assert_eq!(list(&ask("series", &[("match[]", SHOP)])["data"]).len(), 2);
    assert_eq!(ask("series", &[]), ask("series", &[("match[]", "{}")]));
    for days in [31, 90, 5 * 365] {
        assert_eq!(within(days * 24, "label/rack/values", &[])["data"], json!(["r1"]));
    }
    let stats = ask("index/stats", &[("query", SHOP)]);
    assert_eq!((&stats["streams"], &stats["entries"]), (&json!(2), &json!(3)));
    let formatted = grafana.resource("format_query", &[("query", r#"{app="shop"}|json"#)]);
    assert_eq!(formatted["data"], r#"{app="shop"} | json"#);
    let wrong = grafana.send_query("query_range", &[("query", "{app="), ("step", "1000ms")]);
    assert!(wrong.status == 400 && wrong.text().contains("parse error"), "{}", wrong.text());
}

fn range(grafana: &Grafana, query: &str, [start, end, step]: [u64; 3], direction: &str) -> Value {
    let (start, end, step) = (start.to_string(), end.to_string(), format!("{}ms", step / MILLISECOND));
    let params = [("query", query), ("direction", direction), ("limit", "1000"), ("step", &step)];
    grafana.query("query_range", &[&params[..], &[("start", &start), ("end", &end)]].concat())
}

fn read_logs(grafana: &Grafana, now: u64) {
    let answer = range(grafana, r#"{env="prod"} |= `` | json"#, [now - HOUR, now, 2 * SECOND], "backward");
    assert_eq!(answer["data"]["encodingFlags"], json!(["categorize-labels"]));
    assert_eq!(answer["data"]["result"][0]["stream"], json!({ "app": "shop", "env": "prod", "service_name": "shop" }));
    let [newest, _] = entries(&answer)[..] else { panic!("{answer}") };
    assert_eq!(newest[2]["structuredMetadata"], json!({ "detected_level": "error", "trace_id": "t1" }));
    assert_eq!(newest[2]["parsed"]["app_extracted"], "cart");
    // The step of a log query does not widen its range.
    assert_eq!(entries(&range(grafana, SHOP, [now - 25 * SECOND, now - 5 * SECOND, HOUR], "backward")).len(), 1);
    let pods = range(grafana, r#"{namespace="prod", pod="web-0"}"#, [now - HOUR, now, SECOND], "backward");
    assert_eq!(entries(&pods)[0][1], "listening");
}

/// The logs volume, whole and split into days.
fn draw_charts(grafana: &Grafana, now: u64) {
    let grafana = grafana.with(&[("x-query-tags", "Source=logvolhist")]);
    for (step, window) in [(HOUR, "1h"), (24 * HOUR, "1d"), (7 * SECOND, "7s"), (1_500 * MILLISECOND, "1500ms")] {
        let query = format!("sum by (level, detected_level) (count_over_time({SHOP} | drop __error__[{window}]))");
        let answer = range(&grafana, &query, [now - HOUR / 2, now, step], "backward");
        assert_sums(&answer, "detected_level", &[("error", 1.0), ("info", 2.0)]);
        let millis = answer["data"]["result"][0]["values"][0][0].as_f64().unwrap() * 1e3;
        assert_eq!(millis.round() as u64 % (step / MILLISECOND), 0, "points are multiples of {window}");
    }
    // Each part begins at a multiple of the step, and ends one step before the next part.
    let first = (now - 36 * HOUR) / HOUR * HOUR;
    let query = r#"sum by (app) (count_over_time({app=~"shop|old"}[1h]))"#;
    let parts = [[first, first + 23 * HOUR, HOUR], [first + 24 * HOUR, now, HOUR]];
    let parts = parts.map(|part| sums(&range(&grafana, query, part, "backward"), "app"));
    assert_eq!(json!(parts), json!([{ "old": 1.0 }, { "shop": 3.0 }]));
}

fn show_context(grafana: &Grafana, now: u64) {
    let time = (now - OLD).to_string();
    let moment = [("start", time.as_str()), ("end", &time)];
    assert_eq!(grafana.resource("labels", &moment)["data"], json!(["app", "rack", "service_name"]));
    let series = grafana.resource("series", &[moment[0], moment[1], ("match[]", r#"{app="old"}"#)]);
    assert_eq!(series["data"], json!([{ "app": "old", "rack": "r1", "service_name": "old" }]));
    let line = now - 20 * SECOND;
    let before = range(grafana, SHOP, [line - 2 * HOUR, line, 5 * SECOND], "backward");
    let after = range(grafana, SHOP, [line, line + 2 * HOUR, 5 * SECOND], "forward");
    assert_eq!((entries(&before).len(), entries(&after).len()), (1, 2));
}

const SHOP: &str = r#"{app="shop"}"#;
