//! Searches that are kept: they find lines that the range lacked, and say so while they have had none to watch.

use serde_json::{Value, json};

use super::ask;
use crate::access::tokens::create;
use crate::harness::webhook::Webhook;
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Weight, count, eventually, now_nanos};

/// Each search is translated on an empty mesh, and again while its names are labels of all streams.
#[test]
fn a_lasting_translation_finds_a_name_wherever_it_turns_up() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    let searches = [
        "service:billing level:error",
        "status:5xx",
        "service:billing status:5xx",
        "team:pay",
        "team:pay status:>=500",
        "team:=pay OR unheard",
        "team:pay OR unheard",
        "level:error -team:web -status:200",
    ];
    let on_empty = searches.map(|typed| lasting(&client, typed));
    let [phrase, case] = ["job will NOT be retried", "region:eu"].map(|typed| lasting(&client, typed));
    send(&client, json!({ "app": "web", "team": "web", "status": "200" }), 0, json!(["all is well"]));
    let among_labels = searches.map(|typed| lasting(&client, typed));
    let all = json!({ "service": "billing", "team": "pay", "status": "503", "level": "error" });
    let places = [
        (all.clone(), json!(["failed"])),
        (json!({ "app": "a" }), json!(["failed", all])),
        (json!({ "app": "b" }), json!([all.to_string()])),
        (json!({ "app": "c" }), json!(["service=billing team=pay status=503 level=error"])),
        (json!({ "app": "billing", "team": "pay", "level": "error" }), json!([ACCESS])),
    ];
    places.into_iter().for_each(|(labels, entry)| send(&client, labels, 0, entry));
    for query in on_empty.iter().chain(&among_labels) {
        assert_eq!(count(&client, query), 5, "{query}");
    }
    send(&client, json!({ "app": "d" }), 0, json!(["job will NOT be retried", { "Region": "EU" }]));
    assert_eq!([count(&client, &phrase), count(&client, &case)], [1, 1], "{phrase} {case}");
    let form = ask(&client, "/logmesh/v1/grafana", &[("query", r#"{app="later"} | fields | status="503""#)]);
    send(&client, json!({ "app": "later" }), 0, json!([ACCESS]));
    assert_eq!(count(&client, form["query"].as_str().unwrap()), 1, "{form}");
}

#[test]
fn an_alert_in_words_on_a_quiet_service_says_so_and_fires_when_it_fails() {
    let _turn = Weight::Light.turn();
    let (mesh, webhook) = (Mesh::start(1, &[]), Webhook::start());
    let client = mesh.client(0);
    client.run(&["alerts", "receiver", "add", "team", "--webhook", &webhook.url()]);
    let rules = [("Billing", "service:billing level:error"), ("Status", "status:5xx"), ("Typo", "stauts:5xx")];
    for (name, words) in rules {
        let said = client.run(&["alerts", "add", name, words, "--above", "0", "--interval", "1s"]);
        assert!(said.contains("warning: no line of the last 7 days matches"), "{said}");
    }
    let listed = |what: &str, is_right: &dyn Fn(&str) -> bool| {
        eventually(LONG_TIMEOUT, what, || Some(client.run(&["alerts", "list"])).filter(|list| is_right(list)))
    };
    let states =
        |list: &str, state: &str| list.lines().filter(|it| it.split_whitespace().nth(3) == Some(state)).count();
    listed("no rule looks normal", &|list| states(list, "unmatched") == 3);
    send(&client, json!({ "app": "billing" }), 0, json!([r#"{"level":"error","status":503}"#]));
    eventually(LONG_TIMEOUT, "both alerts arrive", || {
        let has = |name: &str| webhook.alerts().iter().any(|alert| alert["labels"]["alertname"] == name);
        (has("Billing") && has("Status")).then_some(())
    });
    let lack = "Typo in Typo is unmatched: no line of the last 7 days in the selected streams has the field stauts\n";
    listed("only the mistake stays", &|list| list.contains(lack) && list.matches("is unmatched").count() == 1);
    let rule = client.json("/prometheus/api/v1/rules?rule_name=Status")["data"]["groups"][0]["rules"][0].take();
    assert_eq!(rule["matching"], json!({ "state": "matched", "message": "" }));
}

#[test]
fn the_check_names_the_selector_or_field_that_has_matched_nothing() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let client = mesh.client(0);
    send(&client, json!({ "app": "billing" }), 3 * 24, json!(["level=info msg=paid took=2ms"]));
    send(&client, json!({ "app": "web" }), 0, json!([ACCESS]));
    send(&client, json!({ "app": "api" }), 0, json!(["service=cart class=2xx"]));
    let check_once = |client: &Client, query: &str, whole: &str| {
        let answer = client.get_with("/logmesh/v1/matching", &[("query", query), ("whole", whole)]).unwrap().json();
        format!("{}: {}", answer["state"].as_str().unwrap(), answer["message"].as_str().unwrap())
    };
    // A busy machine can exceed the time for a check.
    let check = |client: &Client, query: &str, whole: &str| {
        eventually(LONG_TIMEOUT, query, || {
            Some(check_once(client, query, whole)).filter(|it| !it.starts_with("unknown"))
        })
    };
    let old = |filter: &str| format!(r#"{{service_name=~".+"}} | fields | {filter}"#);
    let sum = |stages: &str| format!(r#"sum(sum_over_time({{app="billing"}} | logfmt | {stages} [5m])) > 1"#);
    let cases = [
        (lasting(&client, "service:billing level:error declined took:>1s -user:ann"), ""),
        (lasting(&client, "service:web status:4xx"), ""),
        (sum("unwrap duration(took)"), ""),
        ("vector(1)".to_owned(), ""),
        (r#"{app="biling"}"#.to_owned(), r#"matches {app="biling"}"#),
        (lasting(&client, "service:biling level:error"), r#"matches service_name=~"(?i)biling""#),
        (lasting(&client, "status:5xx service:billing"), "in the selected streams has the field status"),
        (lasting(&client, "mgs:paid"), "in the selected streams has the field mgs"),
        (lasting(&client, "took:>500"), "in the selected streams has a plain number in the field took"),
        (lasting(&client, "bytes:>1s"), "in the selected streams has a duration with a unit in the field bytes"),
        (lasting(&client, "took:>500 OR took:timeout"), ""),
        (lasting(&client, "service:web bytes:>1MB status:>=500"), ""),
        (sum("unwrap took | __error__=``"), "in the selected streams has a plain number in the field took"),
        (old(r#"service=~"(?i)billing""#), r#"matches service=~"(?i)billing""#),
        (old(r#"service=~"(?i)cart" | class=~"(?i)5xx""#), ""),
        (
            old(r#"status=~"(?i)5xx""#),
            "in the selected streams has a text such as 5xx, instead of a number, in the field status",
        ),
        (sum("unwrap tok"), "in the selected streams has the field tok"),
        (r#"{app="billing"} | json | msg="paid""#.to_owned(), "in the selected streams has the field msg"),
    ];
    for (query, lack) in cases {
        let unmatched = format!("unmatched: no line of the last 7 days {lack}");
        assert_eq!(check(&client, &query, "false"), if lack.is_empty() { "matched: " } else { &unmatched }, "{query}");
    }
    assert!(check(&client, r#"{app="web"} |= "beat""#, "true").ends_with(r#"matches {app="web"} |= "beat""#));
    let by_typo = r#"sum by (hots) (count_over_time({app="web"} [5m]))"#;
    assert!(check(&client, by_typo, "true").ends_with("has the field hots"));
    assert_eq!(check(&client, by_typo, "false"), "matched: ");
    assert_eq!(client.get_with("/logmesh/v1/matching", &[("query", "{app=")]).unwrap().status, 400);

    let reader = client.with_token(&create(&mesh.nodes[0], "--right read --selector {app=`web`}"));
    assert_eq!(check(&client, r#"{app="billing"}"#, "false"), "matched: ");
    assert_eq!(check(&reader, r#"{app="billing"}"#, "false").replace("billing", "biling"), {
        check(&reader, r#"{app="biling"}"#, "false")
    });
    mesh.nodes[1].kill9();
    assert!(check_once(&client, r#"{app="away"}"#, "false").starts_with("unknown: it is unknown whether"));
}

fn lasting(client: &Client, typed: &str) -> String {
    let answer = ask(client, "/logmesh/v1/words", &[("words", typed), ("lasting", "true")]);
    answer["query"].as_str().unwrap().to_owned()
}

/// Pushes a line that is some hours old. `entry` is a list of its text and, optionally, its metadata.
pub(super) fn send(client: &Client, labels: Value, hours: u64, mut entry: Value) {
    let time = now_nanos() - (hours * 3600 + 1) * 1_000_000_000;
    entry.as_array_mut().unwrap().insert(0, json!(time.to_string()));
    let body = json!({ "streams": [{ "stream": labels, "values": [entry] }] }).to_string();
    let reply = client.post("/loki/api/v1/push", &[("content-type", "application/json")], body.as_bytes()).unwrap();
    assert_eq!(reply.status, 204, "{}", reply.text());
}

const ACCESS: &str = r#"192.0.2.1 - - [01/Nov/2026:10:00:00 +0000] "GET /a HTTP/1.1" 503 5 "-" "curl/8""#;
