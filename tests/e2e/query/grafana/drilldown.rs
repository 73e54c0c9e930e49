//! The requests of Logs Drilldown. Its resources have times in RFC 3339.

use serde_json::{Value, json};

use super::cluster::Grafana;
use super::{HOUR, assert_sums, entries, list, sums};
use crate::harness::Mesh;

/// The app with a time range of one hour.
struct Drilldown {
    grafana: Grafana,
    now: u64,
}

pub(super) fn replay(mesh: &Mesh, grafana: &Grafana, now: u64) {
    let app = Drilldown { grafana: grafana.with(&[("x-query-tags", "Source=grafana-lokiexplore-app")]), now };
    let limits = app.grafana.resource("drilldown-limits", &[]);
    assert_eq!(limits["pattern_ingester_enabled"], true);
    assert_eq!(limits["limits"]["max_entries_limit_per_query"], 5_000);
    assert_eq!(limits["limits"]["retention_period"], "2592000s");
    app.list_services();
    app.break_down_labels();
    app.break_down_fields();
    app.list_patterns(mesh);
    app.exceed_series();
    let whole = [("query", "sum by (group) (count_over_time({app=`ids`} | logfmt [1h]))")];
    assert_eq!(grafana.send_query("query", &whole).status, 400, "Explore gets no partial results");
    assert_eq!(app.grafana.send_query("query", &[whole[0], ("strict", "true")]).status, 400);

    let limited =
        mesh.client(1).post("/logmesh/v1/limits?name=query.series_max&value=1&tenant=default", &[], b"").unwrap();
    assert!(limited.status < 300, "{}", limited.text());
    let services = app.resource("index/volume", "{service_name=~`.+`}", &[("limit", "5000")]);
    assert_eq!(Vec::from_iter(sums(&services, "service_name").into_keys()), ["ids"]);
    assert_eq!(services["warnings"], json!([PARTIAL.replace("500", "1")]));
}

impl Drilldown {
    fn list_services(&self) {
        let volumes = |query| sums(&self.resource("index/volume", query, &[("limit", "5000")]), "service_name");
        let all = volumes("{service_name=~`.+`}");
        assert!(all["ids"] > all["shop"] && all["mail"] == 28.0 && !all.contains_key("old"), "{all:?}");
        assert_eq!(Vec::from_iter(volumes("{service_name=~`(?i).*SHO.*`}").into_keys()), ["shop"]);
        let chart = self.chart(r#"sum by (detected_level) (count_over_time({ service_name="shop" } [1m]))"#);
        assert_sums(&chart, "detected_level", &[("error", 1.0), ("info", 2.0)]);
        let errors = format!(r#"{SHOP} | detected_level="error" or detected_level="fatal" |~ "(?i)ORDER" {MIXED}"#);
        assert_eq!(entries(&self.chart(&errors)).len(), 1);
        let count = format!("sum(count_over_time({SHOP} {MIXED} [3600s]))");
        assert_sums(
            &self.grafana.query("query", &[("query", &count), ("time", &self.now.to_string())]),
            "",
            &[("", 3.0)],
        );
    }

    fn break_down_labels(&self) {
        let label = |label: &str, cardinality: u64| json!({ "label": label, "cardinality": cardinality });
        let labels = self.resource("detected_labels", SHOP, &[]);
        assert_eq!(labels["detectedLabels"], json!([label("app", 1), label("env", 2), label("service_name", 1)]));
        assert!(list(&self.resource("detected_labels", "", &[])["detectedLabels"]).contains(&label("pod", 1)));
        let chart = self.chart(r#"sum(count_over_time({service_name="shop" ,env != ""} [1m])) by (env)"#);
        assert_sums(&chart, "env", &[("prod", 2.0), ("test", 1.0)]);
    }

    /// Builds the panel of each field from what the node says about it, as the app does.
    fn break_down_fields(&self) {
        let mail = r#"{service_name="mail"}"#;
        for (selector, name, parsers, expected) in [
            (SHOP, "trace_id", Value::Null, &[("t1", 1.0), ("t20", 1.0), ("t30", 1.0)][..]),
            (SHOP, "app_extracted", json!(["json"]), &[("cart", 3.0)]),
            (r#"{env="test"}"#, "http_took", json!(["json"]), &[("", 2.0)]),
            (mail, "level_extracted", json!(["logfmt"]), &[("debug", 1.0)]),
            (mail, "size", json!(["logfmt"]), &[("", 3_000.0)]),
        ] {
            let fields = self.resource("detected_fields", &format!("{selector} {MIXED}"), &[]);
            let field = list(&fields["fields"]).iter().find(|field| field["label"] == name).unwrap();
            assert_eq!(field.get("parsers"), Some(&parsers), "{fields}");
            assert!(list(&fields["fields"]).iter().all(|field| field["label"] != "app"), "{fields}");
            let parser = match parsers[0].as_str() {
                Some("json") => format!("| json {name}={} {DROP}", json!(json_path(&field["jsonPath"]))),
                Some(_) => "| logfmt".to_owned(),
                None => String::new(),
            };
            let lines = format!(r#"{selector} {parser} | {name}!="""#);
            let query = match field["type"].as_str().unwrap() {
                unit @ ("duration" | "bytes") => {
                    format!(r#"avg_over_time({lines} | unwrap {unit}({name}) | __error__="" [1m]) by ()"#)
                }
                _ => format!("sum by ({name}) (count_over_time({lines} [1m]))"),
            };
            assert_sums(&self.chart(&query), name, expected);
        }
        let levels =
            self.resource("detected_field/detected_level/values", &format!("{SHOP} {MIXED}"), &[("limit", "1000")]);
        assert_eq!(levels["values"], json!(["error", "info"]));
    }

    fn list_patterns(&self, mesh: &Mesh) {
        let patterns = self.resource("patterns", SHOP, &[("step", "2s")]);
        let show = |item: &Value| {
            let lines: u64 = list(&item["samples"]).iter().map(|sample| sample[1].as_u64().unwrap()).sum();
            json!([item["level"], lines])
        };
        assert_eq!(Value::from_iter(list(&patterns["data"]).iter().map(show)), json!([["info", 2], ["error", 1]]));
        let pattern = patterns["data"][0]["pattern"].as_str().unwrap();
        assert_eq!(patterns["data"][1]["pattern"], pattern);
        let joined = mesh.client(1).get_with("/loki/api/v1/patterns", &[("query", SHOP)]).unwrap().json();
        assert_eq!(Value::from_iter(list(&joined["data"]).iter().map(show)), json!([["info", 3]]), "for other clients");
        assert_eq!(entries(&self.chart(&format!("{SHOP} |> {} {MIXED}", json!(pattern)))).len(), 3);
        assert_eq!(entries(&self.chart(&format!("{SHOP} !> {}", json!(pattern)))).len(), 0);
        let named = pattern.replacen("<_>", "<field_1>", 1).replacen("<_>", "<field_2>", 1);
        let query = format!(r#"{SHOP} |> `{pattern}` | pattern `{named}` | keep field_1 ,field_2 | line_format """#);
        let values = self.chart(&query);
        assert!(
            entries(&values).iter().filter(|entry| entry[2]["parsed"]["field_1"].is_string()).count() == 3,
            "{values}"
        );
    }

    fn exceed_series(&self) {
        let by = |name: &str| format!(r#"sum by ({name}) (count_over_time({{app="ids"}} | logfmt | {name}!="" [1m]))"#);
        // There are 1,200 groups, and more ids than a scan without passes can group.
        for (name, value, lines) in [("group", "7", 617.0), ("id", "0", 1.0)] {
            let answer = self.chart(&by(name));
            let sums = sums(&answer, name);
            assert_eq!((sums.len(), sums.get(value)), (500, Some(&lines)), "{name}");
            assert_eq!(answer["warnings"], json!([PARTIAL]));
        }
        let instant = self.grafana.query("query", &[("query", &by("group")), ("time", &self.now.to_string())]);
        assert_eq!((sums(&instant, "group").len(), &instant["warnings"]), (500, &json!([PARTIAL])));
        assert_eq!(self.chart(&by("app")).get("warnings"), None);
    }

    fn resource(&self, route: &str, query: &str, more: &[(&str, &str)]) -> Value {
        let iso = |nanos: u64| format!("{:.3}", jiff::Timestamp::from_nanosecond(nanos.into()).unwrap());
        let (start, end) = (iso(self.now - HOUR), iso(self.now));
        self.grafana.resource(route, &[more, &[("query", query), ("start", &start), ("end", &end)]].concat())
    }

    fn chart(&self, query: &str) -> Value {
        let (start, end) = ((self.now - HOUR).to_string(), self.now.to_string());
        let params = [("direction", "backward"), ("limit", "1000"), ("step", "60000ms")];
        self.grafana
            .query("query_range", &[&params[..], &[("query", query), ("start", &start), ("end", &end)]].concat())
    }
}

/// Returns a path in the form `["a"]["b"]`.
fn json_path(keys: &Value) -> String {
    list(keys).iter().map(|key| format!("[{key}]")).collect()
}

const SHOP: &str = r#"{service_name="shop"}"#;
const MIXED: &str = "| json | logfmt | drop __error__, __error_details__";
const DROP: &str = "| drop __error__, __error_details__";
const PARTIAL: &str = "maximum number of series (500) reached for a single query; returning partial results";
