//! `logmesh alerts test`, and the conditions that LogQL cannot express: in the past, and while they run.

use std::collections::BTreeMap;
use std::fs;

use serde_json::{Value, json};

use super::receivers::succeed;
use crate::harness::webhook::Webhook;
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Weight, eventually, now_nanos};

#[test]
fn a_test_shows_when_a_rule_would_have_fired() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let past = Past::of(&mesh);
    let minutes = (100..102).chain(200..210).chain(212..215).chain(1430..=1440);
    past.push("app=shop,host=a", minutes.map(|minute| (minute, "error".to_owned())));
    let expr = r#"sum by (host) (count_over_time({app="shop"}[1m])) > 0"#;
    assert_eq!(past.periods(json!({ "expr": expr })), ["a 100-102", "a 200-210", "a 212-215", "a 1430-"]);
    assert_eq!(past.periods(json!({ "expr": expr, "for": "3m" })), ["a 203-210", "a 1433-"]);
    assert_eq!(past.periods(json!({ "expr": expr, "for": "3m", "keep_firing_for": "5m" })), ["a 203-220", "a 1433-"]);
    let top = r#"approx_topk(1, sum by (host) (count_over_time({app="shop"}[1m])))"#;
    assert_eq!(past.test(json!({ "expr": top }), "since=5m")["rules"][0]["periods"][0]["labels"]["host"], "a");
    let failing = past.test(json!({ "expr": r#"sum(count_over_time({app="shop"} | json [1m]))"# }), "since=1d");
    assert!(failing["rules"][0]["error"].as_str().unwrap().contains("the test has stopped at"), "{failing}");
    assert_eq!(past.test(json!({ "expr": "1" }), "since=20d")["step"], 180.0);

    let file = mesh.directory().join("rules.yaml");
    let rule = json!({ "alert": "Errors", "expr": expr, "for": "3m" });
    fs::write(&file, json!({ "groups": [{ "name": "shop", "rules": [rule] }] }).to_string()).unwrap();
    let shown = succeed(&mesh.nodes[0], &format!("alerts test {}", file.display()));
    assert!(shown.contains("Errors would have fired 2 times") && shown.contains("host=\"a\""), "{shown}");
    let saved = succeed(&mesh.nodes[0], "alerts add Quick {app=\"shop\"} --above 4 --by host");
    assert!(saved.matches("warning").count() == 1 && saved.contains("warning: no receiver"), "{saved}");
    for (flags, words) in [
        ("--silent hots --test", "no line of the last 7 days in the selected streams has the field hots"),
        ("--above 1 --window 10s --print", "interval: '10s'"),
    ] {
        let shown = succeed(&mesh.nodes[0], &format!("alerts add Other {{app=\"shop\"}} {flags}"));
        assert!(shown.contains(words), "{shown}");
    }
    let (code, output) = mesh.nodes[0].client().run_with_code("alerts test Slow");
    assert!(code != 0 && output.contains("no file"), "{output}");
    mesh.nodes[1].kill9();
    let shown = succeed(&mesh.nodes[0], "alerts test Quick --since 20d");
    for words in ["Quick would have fired 2 times", "every 3m", "warning: node b"] {
        assert!(shown.contains(words), "{words}: {shown}");
    }
}

#[test]
fn a_silent_host_fires_until_it_returns_or_is_forgotten() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let past = Past::of(&mesh);
    let beats = |minutes: Vec<i64>| minutes.into_iter().map(|minute| (minute, "beat".to_owned()));
    past.push("app=web,host=steady", beats((-100..=1440).collect()));
    past.push("app=web,host=pausing", beats((-100..300).chain(340..=1440).collect()));
    past.push("app=web,host=gone", beats((0..=700).collect()));
    past.push("app=web,host=earlier", beats(vec![-30]));
    past.push("app=web", beats(vec![500]));
    let annotations = json!({ "logmesh_condition": "silent", "logmesh_forget_after": "96m" });
    let rule = json!({ "expr": r#"sum by (host) (count_over_time({app="web"}[5m]))"#, "annotations": annotations });
    assert_eq!(past.periods(rule), ["earlier 0-66", "pausing 304-340", "gone 705-796"]);
}

#[test]
fn each_new_error_of_real_programs_is_one_alert() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(1, &[]);
    let past = Past::of(&mesh);
    let samples: toml::Value = toml::from_str(include_str!("../ingest/formats/samples/captured.toml")).unwrap();
    let errors =
        samples["format"].as_array().unwrap().iter().filter(|sample| sample.get("level") == Some(&"error".into()));
    let errors: Vec<&str> = errors.map(|sample| sample["text"].as_str().unwrap()).collect();
    assert!(errors.len() > 10);
    // Each line has other numbers, and each program is a source of its own.
    let varied = |text: &str, by: i64| -> String {
        text.chars()
            .map(|c| c.to_digit(10).map_or(c, |digit| (b'0' + (i64::from(digit) + by).rem_euclid(10) as u8) as char))
            .collect()
    };
    let mut expected = Vec::new();
    for (at, text) in errors.iter().enumerate() {
        let minute = 100 + 20 * at as i64;
        past.push(&format!("app=p{at},level=info"), [(-2000, "started".to_owned())]);
        past.push(&format!("app=p{at},level=error"), (0..15).map(|later| (minute + later, varied(text, later))));
        expected.push(format!("p{at} {minute}-{}", minute + 10));
    }
    let names = ["ann", "bob", "eve", "joe", "kim", "lou", "max", "sue"];
    let flood =
        (0..20_000).map(|at| (at % 2880 - 1440, format!("order {at} of {} has failed", names[at as usize % 7])));
    let rare = [
        (-9000, "the certificate is revoked"),
        (700, "the certificate is revoked"),
        (710, "order 1 of sue has failed"),
    ];
    past.push("app=shop,level=error", flood.chain(rare.map(|(minute, line)| (minute, line.to_owned()))));
    past.push(
        "app=shop,level=error",
        names.iter().zip(800..).map(|(name, minute)| (minute, format!("no cart for user {name} here"))),
    );
    past.push(
        "app=young,level=error",
        names.iter().zip(900..).map(|(name, minute)| (minute, format!("{name} failed"))),
    );
    past.push("app=shop,level=error", ('a'..='z').map(|letter| (1000, format!("{letter}x {letter}y {letter}z"))));
    expected.push("shop 800-810".to_owned());
    expected.extend(vec!["shop 1000-1010".to_owned(); 11]);
    let expr = r#"sum by (app) (count_over_time({app=~".+", level="error"}[10m]))"#;
    assert_eq!(past.periods(json!({ "expr": expr, "annotations": { "logmesh_condition": "new_pattern" } })), expected);
}

#[test]
fn each_field_that_differs_is_one_alert_with_the_finding_in_words() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let past = Past::of(&mesh);
    let lines = (1300..=1440).flat_map(|minute| (0..20).map(move |at| (minute, at))).map(|(minute, at)| {
        let (status, pod) = if minute > 1425 && at % 2 == 0 { (502, "new") } else { (200, "old") };
        (
            minute,
            json!({ "status": status, "pod": pod, "route": format!("/{}", at % 5), "id": format!("r{minute}-{at}") })
                .to_string(),
        )
    });
    past.push("app=web", lines);
    let annotations = json!({ "logmesh_condition": "difference", "logmesh_ignore": "pod, detected_level" });
    let rule = json!({ "expr": r#"sum(count_over_time({app="web"}[10m]))"#, "annotations": annotations });
    let answer = past.test(rule, &format!("start={}&end={}", past.time(1410), past.time(1440)));
    let [period] = &answer["rules"][0]["periods"].as_array().unwrap()[..] else { panic!("{answer}") };
    assert_eq!(period["labels"], json!({ "field": "status" }));
    assert!((1426..1430).contains(&past.minute(&period["fired_at"]).unwrap()), "{period}");
    let finding = period["finding"].as_str().unwrap();
    assert!(
        finding.starts_with("status=\"502\" is in ") && finding.ends_with("of the lines, and was in 0.0%"),
        "{finding}"
    );
}

#[test]
fn a_host_that_dies_with_its_node_is_reported_and_so_is_a_new_error() {
    let _turn = Weight::Light.turn();
    let settings = [("LOGMESH_COPIES", "2"), ("LOGMESH_ALERTS_GAP_MAX", "3s"), ("LOGMESH_ALERTS_WAIT_MAX", "0s")];
    let (mut mesh, hook) = (Mesh::start(2, &settings), Webhook::start());
    let say = |client: &Client, host: &str, line: &str| {
        assert!(
            client.post(&format!("/logmesh/v1/lines?app=web&host={host}"), &[], line.as_bytes()).unwrap().status < 300
        );
    };
    Past::of(&mesh).push("app=web,host=one", [(0, "error: cart 1 is empty".to_owned())]);
    say(&mesh.client(0), "one", "beat");
    say(&mesh.client(1), "two", "last words");
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    succeed(node, &format!("alerts receiver add hook --webhook {}", hook.url()));
    succeed(node, "alerts add New error --new-pattern --interval 1s");
    mesh.nodes[1].kill9();
    succeed(&mesh.nodes[0], "alerts add Silent {app=\"web\"} --silent host --window 5s --interval 1s");
    say(&client, "one", "error: cart 2 is empty\nerror: card 17 was declined\nerror: card 18 was declined");
    let wait = |status: &str, rule: &str, host: Option<&str>| {
        eventually(LONG_TIMEOUT, &format!("{rule} is {status}"), || {
            say(&client, "one", "beat");
            let is_wanted = |alert: &Value| alert["status"] == status && alert["labels"]["alertname"] == rule;
            hook.alerts().into_iter().find(|alert| is_wanted(alert) && alert["labels"]["host"].as_str() == host)
        })
    };
    let silent = wait("firing", "Silent", Some("two"))["annotations"].clone();
    assert!(silent["logmesh_incomplete"].as_str().unwrap().contains("node b"), "{silent}");
    assert!(silent["summary"].as_str().unwrap().contains(r#"{app="web"}” has had no lines from {host="#), "{silent}");
    assert!(silent["logmesh_lines"].as_str().unwrap().contains("last words"), "{silent}");
    let new = wait("firing", "New", None);
    assert_eq!(new["labels"]["pattern"], "error card <_> was declined");
    let lines = new["annotations"]["logmesh_lines"].as_str().unwrap();
    assert!(lines.contains("card 17") && !lines.contains("cart"), "{new}");
    say(&client, "two", "back");
    eventually(LONG_TIMEOUT, "the host is back", || {
        say(&client, "two", "beat");
        hook.alerts()
            .iter()
            .any(|alert| alert["status"] == "resolved" && alert["labels"]["host"] == "two")
            .then_some(())
    });
    assert!(hook.alerts().iter().all(|alert| !alert["labels"].to_string().contains("cart")));
}

/// The day before the last full minute, in minutes from 0 to 1440.
struct Past {
    client: Client,
    start_minute: i64,
}

impl Past {
    fn of(mesh: &Mesh) -> Self {
        Self { client: mesh.client(0), start_minute: now_nanos() as i64 / MINUTE - 1440 }
    }

    fn time(&self, minute: i64) -> i64 {
        (self.start_minute + minute) * MINUTE
    }

    fn minute(&self, time: &Value) -> Option<i64> {
        Some(time.as_str()?.parse::<jiff::Timestamp>().unwrap().as_second() / 60 - self.start_minute)
    }

    /// Stores lines, each half a minute before its minute. `labels` has the form `a=b,c=d`.
    fn push(&self, labels: &str, lines: impl IntoIterator<Item = (i64, String)>) {
        let labels: BTreeMap<_, _> = labels.split(',').filter_map(|pair| pair.split_once('=')).collect();
        let values = lines.into_iter().map(|(minute, line)| [(self.time(minute) - MINUTE / 2).to_string(), line]);
        let body = json!({ "streams": [{ "stream": labels, "values": values.collect::<Vec<_>>() }] }).to_string();
        let reply =
            self.client.post("/loki/api/v1/push", &[("content-type", "application/json")], body.as_bytes()).unwrap();
        assert_eq!(reply.status, 204, "{}", reply.text());
    }

    fn test(&self, mut rule: Value, parameters: &str) -> Value {
        rule["alert"] = "A".into();
        let group = json!({ "name": "g", "rules": [rule] }).to_string();
        let reply = self.client.post(&format!("/logmesh/v1/alerts/test?{parameters}"), &[], group.as_bytes()).unwrap();
        assert_eq!(reply.status, 200, "{}", reply.text());
        reply.json()
    }

    /// Returns the host or app of each alert of the day, and the minutes in which it fired and ended.
    fn periods(&self, rule: Value) -> Vec<String> {
        let answer = self.test(rule, &format!("start={}&end={}", self.time(0), self.time(1440)));
        assert_eq!((&answer["rules"][0]["error"], &answer["completeness"]["complete"]), (&Value::Null, &json!(true)));
        let periods = answer["rules"][0]["periods"].as_array().unwrap().iter().map(|period| {
            let [fired, resolved] = ["fired_at", "resolved_at"]
                .map(|at| self.minute(&period[at]).map_or(String::new(), |minute| minute.to_string()));
            let source = period["labels"]["host"].as_str().or(period["labels"]["app"].as_str()).unwrap_or_default();
            format!("{source} {fired}-{resolved}")
        });
        periods.collect()
    }
}

const MINUTE: i64 = 60_000_000_000;
