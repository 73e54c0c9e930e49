//! Late and silent forwarders in answers, verdicts, lists and alerts.

use std::time::Duration;

use super::*;
use crate::harness::webhook::Webhook;
use crate::harness::{LONG_TIMEOUT, Weight, count, find_all, run_logmesh};

#[test]
fn an_outdated_forwarder_is_refused_named_and_missed_until_its_upgrade() {
    let _turn = Weight::Light.turn();
    let mesh = members(2, &[]);
    let (admin, other) = (mesh.client(0), mesh.client(1));
    let web = Imitation::enrol(&admin, &create_key(&admin, &json!({})), "web");
    let (before, sent) = (now(), batch("default", &[("app", "a")], &["one"]));
    // The fields of a report of 0.2.0.
    let old = json!({ "version": "0.2.0", "caught_up": now(), "has_stopped": true, "matched_rules": [] }).to_string();
    let framed = |part: &[u8]| [&(part.len() as u32).to_le_bytes(), part].concat();
    let report = framed(old.as_bytes());
    for (path, body) in [(REPORT_PATH, report.clone()), (BATCHES_PATH, [report, framed(&sent)].concat())] {
        let reply = web.member.post(path, &[], &body).unwrap();
        assert_eq!((reply.status, reply.text().contains("upgrade this one")), (409, true), "{}", reply.text());
    }
    let problems = || other.json("/logmesh/v1/status")["forwarders"]["problems"].to_string();
    eventually(SHORT_TIMEOUT, "web is named and missed", || {
        let is_named = problems().contains("forwarder web: members serve only forwarders of release 0.3.0");
        (is_named && ask(&other, ALL, before, "").header(HEADER) == Some("late")).then_some(())
    });
    assert_eq!((count(&other, ALL), ask(&other, ALL, before, "forwarders").status), (0, 503));
    assert_eq!(listed(&other, "web")["version"], "0.2.0");

    accepted(&web.send(&[sent]));
    eventually(SHORT_TIMEOUT, "web has arrived", || {
        web.report(&Report { version: "0.3.0".to_owned(), ..caught_up() });
        (ask(&other, ALL, before, "forwarders").status == 200 && !problems().contains("upgrade")).then_some(())
    });
    assert_eq!(count(&other, ALL), 1);
}

#[test]
fn an_answer_names_the_forwarders_that_are_late_for_it() {
    let _turn = Weight::Light.turn();
    let mut mesh = members(2, &[]);
    let (admin, other) = (mesh.client(0), mesh.client(1));
    assert_eq!(ask(&other, ALL, now(), "").header(HEADER), None);
    let key = create_key(&admin, &json!({ "labels": { "team": "shop" } }));
    let [web, db] = ["web", "db"].map(|host| Imitation::enrol(&admin, &key, host));
    let done = Imitation::enrol(&admin, &create_key(&admin, &json!({ "forget_after_seconds": 600 })), "done");
    let bank = Imitation::enrol(&admin, &create_key(&admin, &json!({ "tenants": ["bank"] })), "vault");
    let answer = accepted(&web.send(&[batch("default", &[("app", "a")], &["one"])]));
    assert_eq!((answer.receipt, count(&other, ALL)), (None, 1));
    done.report(&Report { has_stopped: true, ..caught_up() });
    let until = now();
    for host in [&web, &db, &bank] {
        host.report(&Report { caught_up: Some(until), ..caught_up() });
    }
    eventually(SHORT_TIMEOUT, "all have arrived", || {
        (ask(&other, ALL, until, "forwarders").status == 200).then_some(())
    });

    let late = eventually(SHORT_TIMEOUT, "web is missed", || {
        db.report(&caught_up());
        Some(ask(&other, ALL, now(), "true")).filter(|reply| reply.warnings().contains("forwarder web has been silent"))
    });
    let until_text = logmesh_runtime::clock::rfc3339(until);
    assert_eq!(late.json()["late_forwarders"], json!([{ "host": "web", "included_until": until_text }]));
    assert_eq!((late.status, late.is_complete(), late.header(HEADER)), (200, true, Some("late")));
    assert_eq!(ask(&other, ALL, now(), "forwarders").status, 503);
    for (query, end, expected) in [
        (ALL, until, "complete"),
        (r#"{host="db"}"#, now(), "recent"),
        (r#"{team="bank"}"#, now(), "recent"),
        (r#"sum(count_over_time({host=~"w.*"}[1m]))"#, now(), "late"),
    ] {
        assert_eq!(
            ask(&other, query, end.saturating_add(Duration::from_secs(2 * u64::from(end != until))), "").header(HEADER),
            Some(expected),
            "{query}"
        );
    }
    for (selector, is_named, is_late) in
        [("{team=`shop`}", true, true), ("{app=`a`}", false, true), ("{host=`db`}", false, false)]
    {
        let path = format!(
            "/logmesh/v1/tokens?right=read&selector={}",
            form_urlencoded::byte_serialize(selector.as_bytes()).collect::<String>()
        );
        let reader = admin.with_token(admin.post(&path, &[], b"").unwrap().json()["token"].as_str().unwrap());
        db.report(&caught_up());
        let reply = eventually(SHORT_TIMEOUT, selector, || {
            Some(ask(&reader, ALL, now(), "")).filter(|it| (it.header(HEADER) == Some("late")) == is_late)
        });
        let seen = [
            reply.warnings(),
            reader.json("/logmesh/v1/status").to_string(),
            reader.json("/logmesh/v1/hosts").to_string(),
        ];
        assert!(
            seen.iter().all(|text| text.contains("web") == is_named && !text.contains("vault")),
            "{selector}: {seen:?}"
        );
    }
    let states =
        ["a", "web", "done"].map(|name| format!("{} {}", listed(&other, name)["role"], listed(&other, name)["state"]));
    assert_eq!(states.join(" ").replace('"', ""), "member live forwarder silent forwarder stopped");

    // Members that start again still miss it.
    mesh.nodes.iter_mut().for_each(|node| node.kill9());
    mesh.nodes.iter_mut().for_each(|node| node.start());
    mesh.wait_met();
    assert!(ask(&other, r#"{host="web"}"#, now(), "").warnings().contains("forwarder web"));
    assert_eq!(admin.post("/logmesh/v1/hosts/revoke?host=web", &[], b"").unwrap().status, 200);
    assert_eq!(ask(&admin, r#"{host="web"}"#, now(), "").warnings(), "");
}

#[test]
fn no_verdict_passes_while_a_forwarder_is_late() {
    let _turn = Weight::Light.turn();
    let mesh = members(1, &[]);
    let admin = mesh.client(0);
    let web = Imitation::enrol(&admin, &create_key(&admin, &json!({})), "web");
    let lines = Vec::from_iter((0..4_000).map(|at| format!("user=u{at} side={} n={}", at % 2, at / 2 % 10)));
    accepted(&web.send(&[batch("default", &[("app", "a")], &lines)]));
    let params = [
        ("query", "{app=`a`} |= `side=0`"),
        ("baseline_query", "{app=`a`} |= `side=1`"),
        ("fields", "n"),
        ("check", "true"),
        ("since", "1h"),
    ];
    let verdict = || admin.get_with("/logmesh/v1/compare", &params).unwrap().json()["data"]["check"].clone();
    assert_eq!(verdict(), "pass");
    web.report(&Report { caught_up: Some(now().saturating_sub(Duration::from_secs(600))), ..caught_up() });
    eventually(SHORT_TIMEOUT, "web is late", || {
        (ask(&admin, ALL, now(), "").header(HEADER) == Some("late")).then_some(())
    });
    assert_ne!(verdict(), "pass");
}

#[test]
fn an_export_is_complete_only_after_all_forwarders_have_reported() {
    let _turn = Weight::Light.turn();
    let mesh = members(1, &[]);
    let (admin, out) = (mesh.client(0), mesh.directory().join("export"));
    let web = Imitation::enrol(&admin, &create_key(&admin, &json!({})), "web");
    accepted(&web.send(&[batch("default", &[("app", "a")], &["one"])]));
    eventually(SHORT_TIMEOUT, "web is known", || {
        ask(&admin, ALL, now(), "").header(HEADER).is_some_and(|it| it != "complete").then_some(())
    });
    let end = now();
    let export = ["export", ALL, "--out", out.to_str().unwrap(), "--to", &logmesh_runtime::clock::rfc3339(end)];
    let said = admin.run_expecting(4, &export);
    assert!(said.contains("forwarder web") && !out.join("_SUCCESS").exists(), "{said}");
    eventually(SHORT_TIMEOUT, "web is back", || {
        web.report(&caught_up());
        (ask(&admin, ALL, end, "forwarders").status == 200).then_some(())
    });
    admin.run(&export);
    assert!(out.join("_SUCCESS").exists());
}

#[test]
fn with_one_member_in_reach_a_receipt_waits_for_the_second_copy() {
    let _turn = Weight::Light.turn();
    let mut mesh = members(2, &[]);
    let admin = mesh.client(0);
    let web = Imitation::enrol(&admin, &create_key(&admin, &json!({})), "web");
    mesh.nodes[1].kill9();
    mesh.wait_member(0, "b", "away");
    let answer = accepted(&web.send(&[batch("default", &[("app", "a")], &["one"])]));
    let settled = || web.report(&Report { has_receipts: true, ..caught_up() }).settled;
    assert_eq!((answer.receipt, answer.settled, settled()), (Some(1), 0, 0));
    mesh.nodes[1].restart();
    eventually(SHORT_TIMEOUT, "the receipt is settled", || (settled() == 1).then_some(()));
    mesh.nodes[0].kill9();
    assert_eq!(count(&mesh.client(1), ALL), 1);
}

#[test]
fn an_alert_reports_a_silent_forwarder_but_no_short_lived_one() {
    let _turn = Weight::Light.turn();
    let (mesh, webhook) =
        (members(1, &[("LOGMESH_ALERTS_WATCH_AFTER", "5s"), ("LOGMESH_COPIES", "1")]), Webhook::start());
    let admin = mesh.client(0);
    succeed(&admin, &["alerts", "receiver", "add", "hook", "--webhook", &webhook.url()]);
    let key = create_key(&admin, &json!({ "takes_over": true }));
    let web = Imitation::enrol(&admin, &key, "web");
    let done = Imitation::enrol(&admin, &create_key(&admin, &json!({ "forget_after_seconds": 600 })), "done");
    Imitation::enrol(&admin, &create_key(&admin, &json!({ "forget_after_seconds": 2 })), "spot");
    done.report(&Report { has_stopped: true, ..caught_up() });
    let alerts =
        eventually(LONG_TIMEOUT, "an alert fires", || Some(webhook.alerts()).filter(|alerts| !alerts.is_empty()));
    let labels = Vec::from_iter(alerts.iter().map(|alert| (&alert["labels"]["alertname"], &alert["labels"]["host"])));
    assert_eq!(labels, [(&json!("LogmeshForwarderSilent"), &json!("web"))]);
    assert_eq!(listed(&admin, "spot"), Value::Null);
    web.report(&Report { is_held_up: true, has_stopped: true, ..caught_up() });
    let heir = Imitation::enrol(&admin, &key, "web");
    assert_eq!((&heir.host[..], &listed(&admin, "web")["id"]), ("web", &json!(heir.id)));
    assert!(admin.json("/logmesh/v1/status")["forwarders"]["notes"].to_string().contains(&web.id));
    assert!(listed(&admin, "web")["problems"]["loss"].is_string());
}

#[test]
fn a_restored_mesh_keeps_keys_revocations_and_erasures() {
    let _turn = Weight::Heavy.turn();
    let [old, new] = [(); 2].map(|()| members(1, &[("LOGMESH_COPIES", "1")]));
    let (admin, backup) = (old.client(0), old.directory().join("backup").display().to_string());
    let key = create_key(&admin, &json!({}));
    let [mut web, mut db] = ["web", "db"].map(|host| Imitation::enrol(&admin, &key, host));
    let backlog = [batch("default", &[("app", "a")], &["password hunter2222", "harmless"])];
    assert!(admin.post("/logmesh/v1/rules?name=old&action=redact&regex=hunter2222x", &[], b"").unwrap().status < 300);
    assert_eq!(web.report(&caught_up()).terms.unwrap().rules.len(), 1);
    succeed(&admin, &["delete", "--text", "hunter2222", "--now", "--yes"]);
    eventually(SHORT_TIMEOUT, "the rule is withheld", || {
        web.report(&caught_up()).terms.unwrap().rules.is_empty().then_some(())
    });
    assert!(succeed(&admin, &["delete", "--status"]).contains("A forwarder keeps the records"));
    succeed(&admin, &["hosts", "revoke", "db"]);
    succeed(&admin, &["backup", "--to", &backup]);

    let admin = new.client(0);
    succeed(&admin, &["restore", "--from", &backup]);
    (web.member, db.member) = (admin.with_token(&web.credential), admin.with_token(&db.credential));
    assert_eq!((accepted(&web.send(&backlog)).refused, db.send(&backlog).status), (0, 401));
    assert_eq!(Vec::from_iter(find_all(&admin, ALL).lines.into_keys()), ["harmless"]);
    assert_eq!(Imitation::enrol(&admin, &key, "third").host, "third");
}

fn succeed(admin: &Client, words: &[&str]) -> String {
    let token = admin.authorization().unwrap().trim_start_matches("Bearer ");
    let (status, output, log) = run_logmesh(&[words, &["--node", &admin.url(""), "--token", token]].concat());
    assert!(status.success(), "{words:?}: {log}");
    output
}

fn ask(client: &Client, query: &str, end: Timestamp, strict: &str) -> Reply {
    let params =
        [("query", query), ("end", &end.as_nanos().to_string()), ("since", "1h"), ("step", "1"), ("strict", strict)];
    client.get_with("/loki/api/v1/query_range", &params).unwrap()
}

const ALL: &str = r#"{app="a"}"#;
const HEADER: &str = "logmesh-forwarders";
