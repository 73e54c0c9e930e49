//! The import of dashboards from Grafana.

use serde_json::{Value, json};

use super::{LIST, with_file};
use crate::harness::{Client, Mesh, Weight};

#[test]
fn panels_and_variables_are_translated_and_the_rest_is_listed() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    let (dashboard, report) = import(&client, &classic().to_string());
    let variables = json!([
        { "name": "app", "label": "app", "multiple": true, "all": ".*" },
        { "name": "pod", "label": "pod", "query": "{app=~\"$app\"}", "default": ["a-1"] },
        { "name": "ns", "label": "namespace" },
        { "name": "search", "all": ".*" },
        { "name": "level", "values": ["error", "warn", "info"], "multiple": true, "default": ["error", "warn"] },
        { "name": "step", "values": ["auto", "1m", "5m"], "default": ["auto"] },
    ]);
    let panels = json!([
        { "title": "Rate of $app in prod", "kind": "chart", "format": "bytes", "suffix": "/s", "x": 0, "y": 0, "w": 12, "h": 8,
          "query": "bytes_rate({app=~\"${app}\", env=\"prod\"} [${__interval}])", "legend": "{{app}}",
          "more": [{ "query": "rate({pod=\"${pod}\"} [${step}])" }] },
        { "title": "Details", "kind": "heading", "x": 0, "y": 8, "w": 24, "h": 1 },
        { "title": "Sum", "kind": "number", "reduce": "sum", "x": 0, "y": 9, "w": 6, "h": 4,
          "query": "sum(count_over_time({namespace=\"$ns\", level=~\"$level\"} [$__interval]))" },
        { "title": "Again", "kind": "top", "reduce": "max", "x": 6, "y": 9, "w": 6, "h": 4,
          "query": "sum(count_over_time({namespace=\"$ns\", level=~\"$level\"} [$__interval]))" },
        { "title": "Lines", "kind": "lines", "columns": ["user", "ip"], "x": 0, "y": 13, "w": 24, "h": 9,
          "query": "{job=\"a\"} |~ \"(?i)$search\" | json | label_format a=`a-1` | line_format `{{ $x := .a }}{{ $x }}`" },
    ]);
    assert_eq!(
        dashboard,
        json!({ "name": "Shop", "since": "6h", "refresh": "1m", "variables": variables, "panels": panels })
    );
    for expected in [
        "Shop: 4 of 5 Loki panels imported",
        "changed panel \"Rate of $app in $env\": without its queries for prometheus",
        "changed panel \"Again\": piechart becomes top",
        "left out panel \"Broken\": there is no variable $__from",
        "left out, because they ask prometheus: \"CPU\"",
        "left out, because they have no query: \"Help\"",
        "replaced variable stage by \"| json\"",
        "left out variable unused",
    ] {
        assert!(report.contains(expected), "{expected}: {report}");
    }
    assert!(with_file(&client, "dashboard import", classic().to_string()).unwrap_err().contains("use --replace"));
    let printed = with_file(&client, "dashboard import --dry-run --set pod=b-2", classic().to_string()).unwrap();
    assert!(printed.contains("'rate({pod=\"b-2\"} [${step}])'") && !printed.contains("name: 'pod'"), "{printed}");
}

#[test]
fn a_dashboard_is_found_in_each_form() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    let panel = json!({ "type": "logs", "title": "A", "span": 6, "targets": [{ "expr": "{a=\"b\"}" }] });
    let board = json!({ "title": "T", "panels": [panel] });
    let query =
        json!({ "spec": { "query": { "kind": "DataQuery", "group": "loki", "spec": { "expr": "{a=\"b\"}" } } } });
    let element = json!({ "title": "A", "vizConfig": { "group": "logs" }, "data": { "spec": { "queries": [query] } } });
    let layout = json!({ "spec": { "items": [{ "spec": { "element": { "name": "p" } } }] } });
    let library = json!([{ "libraryPanel": { "uid": "u" } }]);
    let panels = json!([{ "title": "A", "kind": "lines", "query": "{a=\"b\"}", "x": 0, "y": 0, "w": 12, "h": 8 }]);
    for file in [
        json!({ "meta": {}, "dashboard": board }).to_string(),
        json!({ "title": "T", "rows": [{ "panels": [panel] }] }).to_string(),
        json!({ "title": "T", "__elements": { "u": { "uid": "u", "model": panel } }, "panels": library }).to_string(),
        json!({ "spec": { "title": "T", "elements": { "p": { "spec": element } }, "layout": layout } }).to_string(),
        format!("kind: ConfigMap\ndata:\n  t.json: |\n    {board}\n"),
        format!("kind: GrafanaDashboard\nspec:\n  json: >\n    {board}\n"),
        format!("kind: Dashboard\nspec: {board}\n"),
    ] {
        assert_eq!(import(&client, &file).0, json!({ "name": "T", "panels": panels }), "{file}");
    }
    let template = board.to_string().replace(r#"\"b\""#, r#"\"${APP}\""#);
    assert!(import(&client, &template).1.contains("undefined variable APP"));
    let report = with_file(&client, "dashboard import --dry-run --set APP=shop", template).unwrap();
    assert!(report.contains("{a=\"shop\"}") && !report.contains("undefined"), "{report}");
    let chained = json!({ "title": "T", "templating": { "list": [
        { "type": "constant", "name": "env", "query": "prod" },
        { "type": "query", "name": "ns", "query": "label_values(namespace)" },
        { "type": "query", "name": "pod", "query": "label_values({namespace=\"$ns\"}, pod)", "includeAll": true },
    ] }, "panels": [
        { "type": "row", "title": "R", "repeat": "pod" },
        { "title": "Last $__range", "targets": [{ "expr": "rate({pod=~\"$pod\"} [1m])", "legendFormat": "[[ns]] in $env" }] },
    ] });
    let (dashboard, report) = import(&client, &chained.to_string());
    assert_eq!(dashboard["panels"][1]["legend"], "${ns} in prod");
    for note in ["not only those in {namespace=\"$ns\"}", "ns: it begins with All", "changed row", "variables by name"]
    {
        assert!(report.contains(note), "{note}: {report}");
    }
    let large = json!({ "title": "Large", "panels": vec![&panel; 101] }).to_string();
    assert!(with_file(&client, "dashboard import", large).unwrap().contains("Large (2): created"));
    for (file, expected) in [
        ("apiVersion: 1\nproviders: [{name: a}]", "options.path"),
        ("{\"panels\": [", "invalid JSON"),
        ("{\"panels\": [{\"targets\": [{\"expr\": \"rate(up{a=\\\"b\\\"}[1m])\"}]}, 7]}", "no Loki panel"),
    ] {
        assert!(with_file(&client, "dashboard import", file).unwrap_err().contains(expected), "{file}");
    }
}

#[test]
fn transformations_become_columns_groups_and_counts_or_are_named() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let lines = "{a=`b`} | pattern `<user> <_> <ip> <port>`";
    let series = "sum by (ip) (rate({a=`b`} [$__interval]))";
    let extract = |source: &str| json!({ "id": "extractFields", "options": { "source": source } });
    let group = |how: &str| {
        let took = json!({ "operation": "aggregate", "aggregations": [how] });
        json!({ "id": "groupBy", "options": { "fields": { "ip": { "operation": "groupby" }, "took": took } } })
    };
    let hide = json!({ "id": "organize", "options": { "excludeByName": { "port": true } } });
    let trend = json!({ "id": "timeSeriesTable", "options": { "A": { "stat": "max" } } });
    let count = json!({ "mode": "reduceRow", "reduce": { "reducer": "count" }, "replaceFields": true });
    let count = json!({ "id": "calculateField", "options": count });
    for (kind, query, transformations, field, expected, lost) in [
        ("table", lines, json!([extract("labels"), hide]), "columns", json!(["user", "ip"]), ""),
        ("table", lines, json!([extract("user")]), "kind", json!("lines"), "extractFields"),
        ("table", lines, json!([extract("labels"), group("count")]), "by", json!(["ip"]), ""),
        ("table", lines, json!([group("mean")]), "kind", json!("lines"), "groupBy"),
        ("table", series, json!([trend, extract("Trend #A")]), "reduce", json!("max"), ""),
        ("stat", series, json!([count]), "query", json!(format!("count(({series}\n))")), ""),
    ] {
        let panel = json!({ "type": kind, "targets": [{ "expr": query }], "transformations": transformations });
        let (dashboard, report) = import(&mesh.client(0), &json!({ "panels": [panel] }).to_string());
        assert_eq!(dashboard["panels"][0][field], expected, "{panel}");
        let named = report.lines().find_map(|line| line.split_once("without the transformations "));
        assert_eq!(named.map_or("", |(_, names)| names), lost, "{report}");
    }
    for (shows_each, expected) in [(false, format!("sum({series}\n)")), (true, series.to_owned())] {
        let options = json!({ "reduceOptions": { "calcs": ["sum"], "values": shows_each } });
        let panel =
            json!({ "type": "stat", "targets": [{ "expr": series, "queryType": "instant" }], "options": options });
        let (dashboard, _) = import(&mesh.client(0), &json!({ "panels": [panel] }).to_string());
        assert_eq!(dashboard["panels"][0]["query"], expected);
    }
}

/// Returns the saved dashboard and the report.
fn import(client: &Client, file: &str) -> (Value, String) {
    let report = with_file(client, "dashboard import --replace", file).unwrap();
    (client.json(&format!("{LIST}/{}", client.json(LIST)[0]["id"].as_str().unwrap()))["dashboard"].take(), report)
}

fn classic() -> Value {
    let grid = |x: u32, y: u32, w: u32, h: u32| json!({ "x": x, "y": y, "w": w, "h": h });
    let calculates = |name: &str| json!({ "reduceOptions": { "calcs": [name] } });
    let (logs, metrics) = (json!({ "uid": "${DS_A}" }), json!({ "type": "prometheus", "uid": "b" }));
    let variables = json!([
        { "type": "datasource", "name": "source", "query": "loki" },
        { "type": "constant", "name": "env", "query": "${VAR_ENV}" },
        { "type": "query", "name": "app", "datasource": "$source", "query": "label_values(app)", "multi": true,
          "includeAll": true, "allValue": ".*", "current": { "value": ["$__all"] } },
        { "type": "query", "name": "pod", "datasource": logs, "query": { "type": 1, "label": "pod", "stream": "{app=~\"$app\"}" },
          "current": { "value": "a-1" } },
        { "type": "query", "name": "ns", "datasource": metrics, "query": { "query": "label_values(up, exported)" } },
        { "type": "query", "name": "unused", "query": "label_values(host)" },
        { "type": "textbox", "name": "search", "query": ".*" },
        { "type": "textbox", "name": "stage", "current": { "value": "| json" } },
        { "type": "custom", "name": "level", "query": "Bad : error|warn, info" },
        { "type": "interval", "name": "step", "query": "1m,5m", "auto": true, "current": { "value": "$__auto_interval_step" } },
    ]);
    let collapsed = json!([
        { "id": 7, "type": "stat", "title": "Sum", "datasource": "$source", "gridPos": grid(0, 2, 6, 4), "options": calculates("sum"),
          "targets": [{ "expr": "sum(count_over_time({namespace=\"$ns\", level=~\"$level\"} [$__interval]))" }] },
        { "type": "piechart", "title": "Again", "datasource": "-- Dashboard --", "gridPos": grid(6, 2, 6, 4),
          "options": calculates("max"), "targets": [{ "panelId": 7 }] },
        { "type": "logs", "title": "Lines", "gridPos": grid(0, 6, 24, 9), "transformations": [{ "id": "organize",
            "options": { "indexByName": { "Time": 0, "user": 1, "ip": 2, "port": 3 }, "excludeByName": { "port": true } } }],
          "targets": [{ "expr": "{job=\"a\"} |~ \"(?i)$search\" $stage | label_format a=`$pod` | line_format `{{ $x := .a }}{{ $x }}`" }] },
    ]);
    let targets = json!([
        { "datasource": logs, "expr": "bytes_rate({app=~\"${app:regex}\", env=\"$env\"} [$__auto])", "legendFormat": "{{ app }}" },
        { "datasource": logs, "expr": "rate({pod=${pod:doublequote}} [[[step]]])", "legendFormat": "__auto" },
        { "datasource": logs, "expr": "rate({hidden=\"a\"} [1m])", "hide": true },
        { "datasource": metrics, "expr": "up" },
    ]);
    let panels = json!([
        { "type": "row", "title": "Details", "collapsed": true, "gridPos": grid(0, 30, 24, 1), "panels": collapsed },
        { "type": "text", "title": "Help", "gridPos": grid(0, 0, 24, 3) },
        { "type": "timeseries", "title": "Rate of $app in $env", "datasource": { "type": "datasource", "uid": "-- Mixed --" },
          "gridPos": grid(0, 3, 12, 8), "fieldConfig": { "defaults": { "unit": "Bps" } }, "targets": targets },
        { "type": "stat", "title": "Broken", "gridPos": grid(12, 3, 12, 8), "targets": [{ "expr": "rate({a=\"b\"} [1m]) - $__from" }] },
        { "type": "row", "title": "Metrics", "gridPos": grid(0, 11, 24, 1) },
        { "type": "graph", "title": "CPU", "datasource": metrics, "gridPos": grid(0, 12, 12, 8), "targets": [{ "expr": "{job=\"a\"}" }] },
    ]);
    let inputs = json!([
        { "name": "DS_A", "type": "datasource", "pluginId": "loki" }, { "name": "VAR_ENV", "type": "constant", "value": "prod" },
    ]);
    json!({
        "__inputs": inputs, "title": "Shop", "time": { "from": "now-6h", "to": "now" }, "refresh": "1m",
        "templating": { "list": variables }, "panels": panels,
    })
}
