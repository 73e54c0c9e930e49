//! Saved baselines, drift in groups, `compare --check`, and their alerts.

use std::fs;

use serde_json::{Value, json};

use crate::harness::webhook::Webhook;
use crate::harness::{Client, LONG_TIMEOUT, Mesh, SHORT_TIMEOUT, Weight, eventually, now_nanos};

/// Returns the country, plan and age of a request. Version 3 gets the age in months for one country.
fn features(version: u64, at: u64) -> (&'static str, &'static str, u64) {
    let random =
        u64::from_le_bytes(*blake3::hash(format!("{version} {at}").as_bytes()).as_bytes().first_chunk().unwrap());
    let country = if at.is_multiple_of(4) { "de" } else { "us" };
    let plan = ["free", "paid", "secret-plan"][(random / 100 % if version == 4 { 2 } else { 3 }) as usize];
    (country, plan, (18 + random % 60) * if version == 3 && country == "de" { 12 } else { 1 })
}

/// Sends predictions as an OpenTelemetry SDK does.
fn push_predictions(client: &Client, tenant: &str, (version, now): (u64, u64), requests: impl Iterator<Item = u64>) {
    let text = |key: &str, value: &str| json!({ "key": key, "value": { "stringValue": value } });
    let records = requests.map(|at| {
        let (country, plan, age) = features(version, at);
        let attributes = [
            text("request.id", &format!("r{version}-{at}")),
            text("model.version", &version.to_string()),
            text("model.trained_at", if version == 3 { "2020-01-01" } else { "2200-01-01" }),
            text("features.country", country),
            text("features.plan", plan),
            json!({ "key": "features.age", "value": { "doubleValue": age as f64 } }),
        ];
        json!({ "timeUnixNano": (now - 1_000 * at).to_string(), "body": { "stringValue": "prediction" }, "attributes": attributes })
    });
    let resource =
        json!({ "attributes": [text("service.name", "ranker"), text("k8s.pod.name", &format!("p{version}"))] });
    let body =
        json!({ "resourceLogs": [{ "resource": resource, "scopeLogs": [{ "logRecords": Vec::from_iter(records) }] }] });
    let headers = [("content-type", "application/json"), ("x-scope-orgid", tenant)];
    assert_eq!(client.post("/otlp/v1/logs", &headers, body.to_string().as_bytes()).unwrap().status, 200);
}

#[track_caller]
fn check(mesh: &Mesh, at: usize, command: &str, (code, words): (i32, &str)) -> String {
    let (found, output) = mesh.client(at).run_with_code(command);
    assert!(found == code && output.contains(words), "{command}: {found}: {output}");
    output
}

fn wait_for(mesh: &Mesh, at: usize, command: &str, words: &str) {
    eventually(LONG_TIMEOUT, &format!("{command}: {words}"), || {
        mesh.client(at).run_with_code(command).1.contains(words).then_some(())
    });
}

fn save_training(mesh: &Mesh) {
    let rows = (0..1_000)
        .map(|at| (at, features(0, at)))
        .map(|(at, (country, plan, age))| format!("{at};{country};{plan};{age},0;1\r\n"));
    let file = mesh.directory().join("train.csv");
    fs::write(&file, "Training data\r\n;country;plan;age;clicked\r\n".to_owned() + &rows.collect::<String>()).unwrap();
    let flags = "--prefix features --ignore clicked --each country";
    let save = format!("baseline save training --file {} {flags}", file.display());
    check(mesh, 0, &format!("{save} --ignore cliked"), (2, "did you mean features_clicked?"));
    let output = check(mesh, 0, &save, (0, "1,000 lines, 3 fields, 2 groups of features_country"));
    assert!(output.contains("features_age      numbers     0.0%     18 to 77"), "{output}");
}

#[test]
fn a_canary_gets_the_same_verdict_on_five_nodes_with_repeated_lines_and_none_without_a_node() {
    let _turn = Weight::Heavy.turn();
    let (mut mesh, now) = (Mesh::start(5, &[]), now_nanos());
    for (version, count) in [(1, 10_100), (2, 600), (3, 600), (5, 20)] {
        (0..5).for_each(|at| {
            push_predictions(&mesh.client(at), "default", (version, now), (at as u64..count).step_by(5))
        });
        push_predictions(&mesh.client(2), "default", (version, now), 0..count.min(300));
        push_predictions(&mesh.client(0), "once", (version, now), 0..count);
    }
    let canary =
        |version| format!("compare {RANKER} --by model_version --of 1,{version} --check --each features_country");
    check(&mesh, 1, &canary(2), (0, "pass: no field differs"));
    check(&mesh, 1, &canary(5), (6, "not enough data: the selection has 20 lines"));
    check(&mesh, 1, &format!("{} --fields features_plan,features_aeg", canary(3)), (6, "did you mean features_age?"));
    check(&mesh, 1, &canary(2).replace("model_version", "model.verison"), (6, "did you mean model_version?"));
    check(&mesh, 1, &format!("compare {RANKER} --by model_version --of 1,9"), (0, r#"no line has model_version="9""#));
    check(&mesh, 1, &format!("compare {RANKER} --by model_version --of 1,2 --json"), (0, r#""lines":10100"#));
    let [spread, once] = ["default", "once"].map(|tenant| {
        let output = check(&mesh, 3, &format!("{} --json --tenant {tenant}", canary(3)), (5, "out of range"));
        let mut data = serde_json::from_str::<Value>(&output).unwrap()["data"].take();
        assert!(data["range"].take()["start"].is_string() && data["baseline_range"].take()["end"].is_string());
        data
    });
    assert_eq!(spread, once);
    assert_eq!([&spread["check"], &spread["baseline"]["lines"]], [&json!("fail"), &json!(10_100)]);
    let groups =
        spread["groups"].as_array().unwrap().iter().map(|group| format!("{} {}", group["value"], group["check"]));
    assert_eq!(Vec::from_iter(groups), [r#""de" "fail""#, r#""us" "pass""#]);

    save_training(&mesh);
    let saved = format!("compare {RANKER} --by model_version --of 2 --saved training --check");
    wait_for(&mesh, 4, "baseline list", "train.csv");
    check(&mesh, 4, &format!("{saved} --each country --fields age,plan"), (0, "pass"));
    check(&mesh, 4, &format!("{saved} --tenant once"), (1, "there is no baseline"));
    mesh.nodes[0].kill9();
    mesh.wait_member(4, "a", "away");
    check(&mesh, 4, &saved, (6, "the answer is incomplete"));
    check(&mesh, 4, &format!("baseline save part {RANKER}"), (1, "would be incomplete"));
}

#[test]
fn users_who_return_count_once_in_checks_baselines_and_alerts() {
    let _turn = Weight::Light.turn();
    let (mesh, now) = (Mesh::start(1, &[]), now_nanos() - 60_000_000_000);
    // Versions 1 and 2 have the same kind of users. Version 6 logs the rare refunds in cents.
    let (mut values, mut file) = (Vec::new(), "user_id,age,refund\n".to_owned());
    for (version, user) in [1, 2, 6].into_iter().flat_map(|version| (1..=1_000).map(move |user| (version, user))) {
        let age = features(version, user).2;
        let refund = if user % 100 == 99 { (5 + user % 7) * if version == 6 { 100 } else { 1 } } else { 0 };
        for _ in 0..(400 / user).max(1) {
            let line = format!("version={version} user_id={version}-{user} age={age} refund={refund}");
            values.push(json!([(now + values.len() as u64).to_string(), line]));
            file.extend((version == 1).then(|| format!("{user},{age},{refund}\n")));
        }
    }
    let body = json!({ "streams": [{ "stream": { "service_name": "ranker" }, "values": values }] }).to_string();
    let pushed = mesh.client(0).post("/loki/api/v1/push", &[("content-type", "application/json")], body.as_bytes());
    assert_eq!(pushed.unwrap().status, 204);
    let (path, of) = (mesh.directory().join("users.csv"), |version| format!("{RANKER}|logfmt|version=\"{version}\""));
    fs::write(&path, file).unwrap();
    let canary = |rest| format!("compare {RANKER}|logfmt --by version --of 1,{rest}");
    for (command, expected) in [
        (canary("2"), (0, "user_id repeats (")),
        (canary("2 --unit user_id"), (0, "units of user_id\n\nNo difference")),
        (canary("2 --check"), (6, "no verdict: differences in age, but none if each user_id counts once")),
        (canary("2 --check --unit user_id"), (0, "for each user_id: 1,000, and 1,000 in the baseline")),
        (canary("6 --check --unit user_id"), (5, "refund (besides 0)")),
        (format!("baseline save lines {}", of(1)), (0, "set --unit to user_id")),
        (format!("baseline save logs {} --unit user_id", of(1)), (0, "1000 units of user_id")),
        (format!("baseline save file --file {} --unit user_id", path.display()), (0, "1000 units of user_id")),
        (format!("compare {} --saved logs --check", of(2)), (0, "Z, and the baseline from ")),
        (format!("compare {} --saved file --check", of(2)), (0, "pass")),
        (format!("compare {} --saved file --check", of(6)), (5, "refund (besides 0)")),
    ] {
        check(&mesh, 0, &command, expected);
    }

    let rule = |(name, version, saved, unit)| {
        let annotations = json!({ "logmesh_condition": "difference", "logmesh_saved": saved, "logmesh_unit": unit, "logmesh_threshold": "0.1" });
        json!({ "alert": name, "expr": format!("sum(count_over_time({}[1h]))", of(version)), "annotations": annotations })
    };
    // The rules of a group run in their order.
    let rules = [("Same", 2, "logs", "user_id"), ("Lines", 2, "lines", ""), ("Cents", 6, "logs", "user_id")].map(rule);
    let group = json!({ "name": "users", "interval": "1s", "rules": rules }).to_string();
    assert_eq!(mesh.client(0).post("/loki/api/v1/rules/models", &[], group.as_bytes()).unwrap().status, 202);
    let alerts = eventually(LONG_TIMEOUT, "two rules fire", || {
        let alerts = mesh.client(0).json("/prometheus/api/v1/alerts").to_string();
        (alerts.contains("refund (besides 0)") && alerts.contains("user_id repeats")).then_some(alerts)
    });
    assert!(!alerts.contains("Same"), "{alerts}");
}

#[test]
fn a_rare_feature_that_is_rounded_to_zero_fails_and_a_member_number_is_an_id() {
    let _turn = Weight::Light.turn();
    let (mesh, now) = (Mesh::start(1, &[]), now_nanos() - 60_000_000_000);
    let line = |at: u64| {
        let (version, is_rare) = (at / 2_000, at < 2_000 && at.is_multiple_of(80));
        let (delay, failed) = (if is_rare { 100 + at * 7 % 900 } else { 0 }, u8::from(is_rare));
        json!([(now + at).to_string(), format!("v={version} member_no=m{} delay={delay} failed={failed}", at / 40)])
    };
    crate::analysis::experiments::push_events(&mesh.client(0), &Vec::from_iter((0..4_000).map(line)));
    let canary = |rest| format!("compare {{app=\"shop\"}}|logfmt --by v --of 0,1 --check {rest}");
    let said = check(&mesh, 0, &canary("--fields delay"), (5, "delay (besides 0) is in 0.0% of the lines"));
    assert!(said.contains("member_no repeats"), "{said}");
    check(&mesh, 0, &canary("--fields failed"), (0, "pass"));
}

#[test]
fn a_baseline_survives_undo_restart_and_restore_but_not_the_erasure_of_its_texts() {
    let _turn = Weight::Light.turn();
    let (mut mesh, now) = (Mesh::start(1, &[("LOGMESH_COPIES", "1")]), now_nanos());
    [1, 4].into_iter().for_each(|version| push_predictions(&mesh.client(0), "default", (version, now), 0..400));
    let save = |version, flags| format!("baseline save good {RANKER}|model_version=\"{version}\"{flags}");
    let compare = format!("compare {RANKER} --by model_version --of 4 --saved good --check");
    let vanished = (5, r#"vanished value: features_plan="secret-plan""#);
    check(&mesh, 0, &save(9, ""), (2, "there are 0 lines"));
    check(&mesh, 0, &save(1, " --each contry"), (2, "did you mean features_country?"));
    check(&mesh, 0, &save(1, ""), (0, "400 lines"));
    check(&mesh, 0, &format!("{compare} --each features_plan"), (1, "save it with --each features_plan"));
    check(&mesh, 0, &save(4, ""), (1, "--replace"));
    check(&mesh, 0, &save(4, " --replace"), (0, "saved"));
    check(&mesh, 0, &compare, (0, "pass"));
    check(&mesh, 0, "baseline remove good", (0, "removed"));
    check(&mesh, 0, "baseline list", (0, "no baselines"));
    check(&mesh, 0, "history", (0, "baseline good of tenant default"));
    (0..2).for_each(|_| _ = check(&mesh, 0, "undo", (0, "is undone")));
    mesh.nodes[0].kill9();
    mesh.nodes[0].restart();
    check(&mesh, 0, &compare, vanished);

    let (backup, other) = (mesh.directory().join("backup"), Mesh::start(1, &[("LOGMESH_COPIES", "1")]));
    check(&mesh, 0, &format!("backup --to {}", backup.display()), (0, ""));
    check(&other, 0, &format!("restore --from {} --yes", backup.display()), (0, "baselines"));
    check(&other, 0, &compare, vanished);
    check(&other, 0, "baseline remove good --forever", (0, "removed"));
    check(&other, 0, "undo", (0, "no longer kept"));

    check(&mesh, 0, &format!("delete {RANKER}|features_plan=\"secret-plan\" --now --yes"), (0, ""));
    check(&mesh, 0, &compare, (5, r#"vanished value: features_plan="(deleted "#));
    let is_erased = || mesh.client(0).json("/logmesh/v1/deletions")["requests"][0]["stage"] == "erased";
    eventually(LONG_TIMEOUT, "the erasure", || is_erased().then_some(()));
    assert!(mesh.nodes[0].log().contains("texts of a baseline erased"));
}

#[test]
fn notifications_name_the_feature_the_group_and_the_old_model() {
    let _turn = Weight::Light.turn();
    let (mesh, webhook, now) = (Mesh::start(1, &[]), Webhook::start(), now_nanos());
    save_training(&mesh);
    push_predictions(&mesh.client(0), "default", (3, now), 0..600);
    let rule = |name: &str, by: &str, annotations: Value| json!({ "alert": name, "expr": format!("sum by ({by}) (count_over_time({RANKER}[10m]))"), "annotations": annotations });
    let age = |max: &str, option: &str, value: &str| json!({ "logmesh_condition": "age", "logmesh_max_age": max, option: value });
    let rules = [
        rule("Drift", "features_country", json!({ "logmesh_condition": "difference", "logmesh_saved": "training" })),
        rule(
            "Typo",
            "",
            json!({ "logmesh_condition": "difference", "logmesh_saved": "training", "logmesh_fields": "age,pln" }),
        ),
        rule(
            "Blind",
            "",
            json!({ "logmesh_condition": "difference", "logmesh_saved": "training", "logmesh_fields": "aeg" }),
        ),
        rule("Old", "model_version", age("365d", "logmesh_trained", "model.trained_at")),
        rule("Stale", "model_version", age("1ms", "logmesh_saved", "training")),
        rule("Fresh", "model_version", age("1d", "logmesh_saved", "training")),
    ];
    let file = mesh.directory().join("models.yaml");
    fs::write(&file, json!({ "groups": [{ "name": "models", "interval": "1s", "rules": rules }] }).to_string())
        .unwrap();
    check(&mesh, 0, &format!("alerts receiver add team --webhook {}", webhook.url()), (0, ""));
    check(&mesh, 0, &format!("alerts load {}", file.display()), (0, ""));
    let summaries = |name: &str| {
        let alerts = webhook.alerts().into_iter().filter(|alert| alert["labels"]["alertname"] == name);
        alerts
            .map(|alert| format!("{} {}\n", alert["labels"], alert["annotations"]["summary"].as_str().unwrap()))
            .collect::<String>()
    };
    for (name, words) in [
        ("Drift", r#"for features_country="de", out of range: features_age is not between 18 and 77"#),
        ("Drift", r#""features_country":"de","field":"features_age""#),
        ("Typo", "(logmesh_fields: no line has a value for the field pln; did you mean features_plan?)"),
        ("Old", "the model was trained (model_trained_at)"),
        ("Stale", "the baseline training was saved"),
    ] {
        eventually(SHORT_TIMEOUT, words, || summaries(name).contains(words).then_some(()));
    }
    let rules = || mesh.client(0).json("/prometheus/api/v1/rules").to_string();
    eventually(SHORT_TIMEOUT, "the error of a rule", || {
        rules().contains("aeg; did you mean features_age?").then_some(())
    });
    assert!(!summaries("Drift").contains("\"us\"") && summaries("Fresh").is_empty(), "{:?}", webhook.alerts());
}

const RANKER: &str = r#"{service_name="ranker"}"#;
