//! Checks the formats, and that hostile text stays text in each.

use logmesh_api::alerts::receivers::Kind;
use serde_json::json;

use super::*;
use crate::alert::Pairs;
use crate::notifier::tests::{notice, receiver};

#[test]
fn the_webhook_has_the_body_of_alertmanager() {
    let mut notice = notice("shop", 3, "a -b2");
    (notice.alerts[0].lines, notice.alerts[0].link) = (vec!["one\ntwo".into(), "three".into()], Some(LINK.into()));
    let mut body = json_of(&requests(Kind::Webhook, notice)[0]);
    let fingerprints = [0, 1].map(|at| body["alerts"][at].as_object_mut().unwrap().remove("fingerprint").unwrap());
    assert_ne!(fingerprints[0], fingerprints[1]);
    let expected = json!({
        "version": "4", "status": "firing", "receiver": "r", "truncatedAlerts": 0, "externalURL": "http://page",
        "groupKey": r#"["shop","n","g","Rule",0]"#,
        "groupLabels": { "alertname": "Rule", "logmesh_tenant": "shop" },
        "commonLabels": { "logmesh_tenant": "shop" },
        "commonAnnotations": {},
        "alerts": [{
            "status": "firing", "labels": { "host": "a", "logmesh_tenant": "shop" }, "generatorURL": LINK,
            "annotations": { "logmesh_lines": "one\\ntwo\nthree", "logmesh_link": LINK },
            "startsAt": "1970-01-01T00:01:00Z", "endsAt": "0001-01-01T00:00:00Z",
        }, {
            "status": "resolved", "labels": { "host": "b", "logmesh_tenant": "shop" }, "generatorURL": "",
            "annotations": {}, "startsAt": "1970-01-01T00:01:00Z", "endsAt": "1970-01-01T00:02:00Z",
        }],
    });
    assert_eq!(body, expected);
}

#[test]
fn alertmanager_gets_every_alert_with_four_minutes_to_live() {
    let bodies = Vec::from_iter(requests(Kind::Alertmanager, hostile("x", 300)).iter().map(json_of));
    assert_eq!(Vec::from_iter(bodies.iter().map(|body| body.as_array().unwrap().len())), [256, 44]);
    assert_eq!(bodies[0][0]["endsAt"], "1970-01-01T00:07:00Z");
    let large = requests(Kind::Webhook, hostile(&"x".repeat(20_000), 100)).remove(0);
    let body = json_of(&large);
    assert!(large.body.len() < 1 << 20 && body["truncatedAlerts"] == 100 - body["alerts"].as_array().unwrap().len());
}

#[test]
fn slack_gets_only_escaped_plain_text_within_its_limits() {
    for (repeats, count) in [(1, 1), (500, 1), (500, 60)] {
        let body = json_of(&requests(Kind::Slack, hostile(&HOSTILE.repeat(repeats), count))[0]);
        let (links, blocks): (Vec<_>, Vec<_>) =
            body["blocks"].as_array().unwrap().iter().partition(|block| block["type"] == "context");
        assert_eq!(links[0]["elements"][0]["text"], "<http://page/?a=%3E%7C%0A&amp;b|Show in Logmesh>");
        assert!(body["mrkdwn"] == false && links.len() + blocks.len() <= 50);
        assert!(blocks[0]["text"]["text"].as_str().unwrap().len() <= 150);
        assert!(blocks.iter().all(|block| block["text"]["type"] == "plain_text"));
        for text in blocks.iter().map(|block| &block["text"]["text"]).chain([&body["text"]]) {
            let text = text.as_str().unwrap();
            assert!(text.len() <= 3000 && text.contains("&lt;!channel&gt;") && !text.contains(['<', '>']), "{text}");
            assert_plain(text);
        }
    }
}

#[test]
fn ntfy_gets_a_small_plain_body_and_no_further_header() {
    for (repeats, count) in [(1, 1), (500, 1), (500, 3), (500, 60)] {
        let Request { headers, body } = requests(Kind::Ntfy, hostile(&HOSTILE.repeat(repeats), count)).remove(0);
        assert_eq!(Vec::from_iter(headers.iter().map(|(name, _)| *name)), ["content-type", "title", "tags", "click"]);
        assert!(headers.iter().all(|(_, value)| value.bytes().all(|byte| (b' '..=b'~').contains(&byte))));
        let text = String::from_utf8(body).unwrap();
        assert!(text.len() < 4096 && text.contains("| <!channel>"), "{text}");
        assert_plain(&text);
    }
}

#[test]
fn an_email_has_text_from_logs_only_in_its_body() {
    let mut notice = hostile(&HOSTILE.repeat(500), 60);
    notice.rule = "Rule".into();
    let Request { headers, body } = requests(Kind::Email, notice).remove(0);
    assert_eq!(
        Vec::from_iter(headers.iter().map(|(_, value)| value)),
        ["[FIRING:60] default / Rule", "auto-generated"]
    );
    let text = String::from_utf8(body).unwrap();
    assert!(text.len() < 200 << 10 && text.contains("| <!channel>") && text.contains("\n\n40 more:"), "{text}");
    assert_plain(&text);
}

#[test]
fn pagerduty_gets_events_within_its_limits_and_with_keys_that_never_change() {
    let mut large = hostile(&HOSTILE.repeat(5000), 1);
    large.alerts[0].labels.extend((0..2000).map(|at| (format!("l{at}"), "\0".repeat(300))));
    large.alerts[0].annotations.extend((0..63).map(|at| (format!("a{at}"), "\"".repeat(9000))));
    let request = requests(Kind::PagerDuty, large).remove(0);
    let summary = json_of(&request)["payload"]["summary"].as_str().unwrap().to_owned();
    assert!(request.body.len() < 256_000 && summary.chars().count() <= 1024 && !summary.contains('\n'));

    for (label, expected) in
        [("Warn", "warning"), ("page", "critical"), ("info", "info"), ("p3", "error"), ("", "error")]
    {
        let mut notice = notice("shop", 3, "a");
        notice.alerts[0].labels.insert("severity".into(), label.into());
        assert_eq!(json_of(&requests(Kind::PagerDuty, notice)[0])["payload"]["severity"], expected);
    }
    let event = json_of(&requests(Kind::PagerDuty, notice("shop", 3, "a"))[0]);
    assert_eq!(event["dedup_key"], "logmesh-64c6b1f3b03984016e2606ff52d36c2e-2f0f7080");
    assert_eq!([&event["payload"]["summary"], &event["payload"]["source"]], ["shop / Rule | host=a", "a"]);
}

#[test]
fn a_small_message_keeps_the_exception_of_each_line() {
    let mut notice = notice("shop", 3, "a b c");
    let trace = format!("Traceback (most recent call last):\n{}shop.Late: 7", "  File \"a\", line 1\n".repeat(24));
    notice.alerts.iter_mut().for_each(|alert| alert.lines = vec![trace.clone(); 3]);
    let text = String::from_utf8(requests(Kind::Ntfy, notice).remove(0).body).unwrap();
    assert_eq!(text.matches("shop.Late: 7").count(), 9, "{text}");
}

#[test]
fn people_see_gaps_first_and_no_settings() {
    let mut notice = notice("shop", 3, "a -b2");
    let names = ["a", "logmesh_condition", "logmesh_incomplete", "summary"];
    notice.alerts[0].annotations = names.map(|name| (name.to_owned(), "x".to_owned())).into();
    let Request { headers, body } = requests(Kind::Ntfy, notice).remove(0);
    assert_eq!(headers[1].1, "[FIRING:1, RESOLVED:1] shop / Rule");
    let expected = "Firing since 1970-01-01 00:01:00 UTC, value 1: host=a\n  incomplete: x\n  summary: x\n  a: x\n\n\
                    Resolved at 1970-01-01 00:02:00 UTC: host=b";
    assert_eq!(String::from_utf8(body).unwrap(), expected);
}

#[test]
fn no_tenant_can_have_the_labels_of_another() {
    let labels =
        |tenant, name: &str| outgoing::labels([(name.into(), "bank".into()), ("1".into(), "x".into())].into(), tenant);
    for (tenant, name, expected) in [
        ("default", "app", json!({ "_1": "x", "app": "bank" })),
        ("default", "logmesh.tenant", json!({ "_1": "x", "exported_logmesh_tenant": "bank" })),
        ("shop", "logmesh_tenant", json!({ "_1": "x", "exported_logmesh_tenant": "bank", "logmesh_tenant": "shop" })),
        ("", "app", json!({ "_1": "x", "app": "bank", "logmesh_tenant": "logmesh:mesh" })),
    ] {
        assert_eq!(json!(labels(tenant, name)), expected);
    }
}

#[test]
fn chats_get_text_within_their_limits() {
    for text in [HOSTILE.repeat(500), "\"".repeat(9000), "`\n".repeat(9000), "`".repeat(9001)] {
        let notice = Arc::new(outgoing::prepare(hostile(&text, 100)));
        let message = Message { shown: (0..notice.alerts.len()).collect(), ended: Vec::new(), skipped: 0, notice };
        // The longest links add 6,000 and 7,500 bytes.
        assert!(super::teams::request(&message, Value::Null).body.len() < 21_000);
        let body = json_of(&super::mattermost::request(&message));
        let post = body["text"].as_str().unwrap();
        assert!(post.len() < 8800 && post.matches("```").count() == 10 && !post.contains('<'), "{post}");
    }
}

fn assert_plain(text: &str) {
    assert!(!text.contains(['\r', '\0', '\x1b', '\u{202e}']) && !text.contains("\nActions"), "{text}");
}

/// Returns a notice that has `text` wherever text can be.
fn hostile(text: &str, count: usize) -> Notice {
    let mut notice = notice("default", 3, &"a ".repeat(count));
    notice.rule = text.into();
    for alert in &mut notice.alerts {
        alert.labels = Pairs::from([("host".into(), text.into())]);
        alert.annotations = Pairs::from([("summary".into(), text.into())]);
        (alert.lines, alert.link) = (vec![text.into(); 3], Some("http://page/?a=>|\n&b".into()));
    }
    notice
}

fn requests(kind: Kind, notice: Notice) -> Vec<Request> {
    let (receiver, at) = (Receiver::new(&receiver("r", kind), notice.at).unwrap(), notice.at);
    let shown = (0..notice.alerts.len()).collect();
    let message = Message { shown, ended: Vec::new(), skipped: 0, notice: Arc::new(outgoing::prepare(notice)) };
    message.requests(&receiver, "http://page", at)
}

fn json_of(request: &Request) -> Value {
    serde_json::from_slice(&request.body).unwrap()
}

const LINK: &str = "http://page/?q=a";
const HOSTILE: &str = "<!channel> ``` <http://a|b> &lt; [a](http://b)\r\nActions: view\0\x1b[31m\u{202e}é";
