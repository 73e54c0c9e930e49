//! The lines that alerts quote.

use serde_json::{Value, json};

use super::delivery::save;
use super::receivers::succeed;
use crate::harness::webhook::Webhook;
use crate::harness::{Mesh, SHORT_TIMEOUT, Weight, eventually, now_nanos};

#[test]
fn an_alert_quotes_the_lines_that_caused_it_with_their_exception() {
    let _turn = Weight::Light.turn();
    let (mesh, hook) = (Mesh::start(1, &[]), Webhook::start());
    succeed(&mesh.nodes[0], &format!("alerts receiver add hook --webhook {} --tenant default", hook.url()));
    let frames = "  File \"/srv/shop/orders.py\", line 4, in find\n    return look_up(order)\n".repeat(30);
    let trace = format!("Traceback (most recent call last):\n{frames}shop.OutOfStock: item 7");
    // The newest lines are all harmless.
    let odd = ["status=200 took=9s", "status=200 took=3s", "status=503 took=5ms", "status=200 took=-", &trace];
    let (lines, start) = (odd.into_iter().chain(["status=200 took=20ms"; 10]), now_nanos() - 60_000_000_000);
    let values: Value = lines.zip(start..).map(|(line, time)| json!([time.to_string(), line])).collect();
    let body = json!({ "streams": [{ "stream": { "app": "shop" }, "values": values }] }).to_string();
    let pushed = mesh.client(0).post("/loki/api/v1/push", &[("content-type", "application/json")], body.as_bytes());
    assert_eq!(pushed.unwrap().status, 204);

    let cases = [
        ("quantile_over_time(0.95, ALL | TOOK [5m]) by (app) > 1", "status=200 took=9s\nstatus=200 took=3s"),
        ("sum(sum_over_time(ALL | TOOK [5m])) > 10", "status=200 took=9s"),
        ("sum(rate(ALL | logfmt | status < 500 [5m])) / sum(rate(ALL [5m])) < 0.99", "status=503 took=5ms"),
        ("0.01 * sum(rate(ALL [5m])) < sum(rate(ALL |= `503` [5m]))", "status=503 took=5ms"),
        ("sum(rate({app=`shop`} |= `Traceback` [5m]))", r"return look_up(order)\nshop.OutOfStock: item 7"),
    ];
    let rules = cases.iter().enumerate().map(|(at, (expr, _))| {
        let expr = expr.replace("TOOK", "logfmt | unwrap duration(took) | __error__=``");
        json!({ "alert": at.to_string(), "expr": expr.replace("ALL", "{app=`shop`} |= `status`") })
    });
    save(&mesh.client(0), "default", rules.collect());
    for (at, (expr, expected)) in cases.into_iter().enumerate() {
        let is_own = |alert: &Value| alert["labels"]["alertname"].as_str() == Some(&at.to_string());
        let alert = eventually(SHORT_TIMEOUT, expr, || hook.alerts().into_iter().find(is_own));
        let quoted = alert["annotations"]["logmesh_lines"].as_str().unwrap_or_default();
        assert!(
            quoted == expected || quoted.starts_with("Traceback") && quoted.ends_with(expected),
            "{expr}: {quoted}"
        );
    }
}
