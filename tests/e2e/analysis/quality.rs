//! `logmesh quality`, its route, its alerts and its panel against real nodes.

use serde_json::{Value, json};

use crate::access::tokens::create;
use crate::analysis::experiments::{SEALS_SOON, push_events, wait_sealed};
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Reply, Weight, eventually, now_nanos, run_logmesh};

#[test]
fn metrics_equal_those_of_scikit_learn_and_fairlearn_on_one_node_and_on_five_and_for_lines_sent_twice() {
    let _turn = Weight::Heavy.turn();
    let rows = include_str!("quality/reference.jsonl").lines().map(|row| serde_json::from_str::<Value>(row).unwrap());
    let (lines, questions): (Vec<Value>, Vec<Value>) = rows.partition(|row| row[0].is_number());
    let lines = Vec::from_iter(lines.iter().map(|row| line(row[0].as_i64().unwrap(), row[1].as_str().unwrap())));
    // Most outcomes lie after this range, and some before it.
    let range = format!("start={}&end={}&step=1h", start(), start() + 2 * HOUR);
    let common = format!("prediction=e:p&id=id&outcome_id=ref&version=model&by=country&{range}");
    let check = |client: &Client, when: &str| {
        for question in &questions {
            let reply = ask(client, &format!("{common}&{}", question[0].as_str().unwrap()));
            let versions = &reply.json()["data"]["versions"];
            for (path, expected) in question[1].as_object().unwrap() {
                let error = versions.pointer(path).and_then(Value::as_f64).map(|it| it - expected.as_f64().unwrap());
                assert!(error.is_some_and(|it| it.abs() < 1e-6), "{when}: {path} is not {expected}: {}", reply.text());
            }
            assert!(versions[0]["predictions"] == 150 && versions[1]["predictions"] == 150, "{when}: {versions}");
        }
    };
    let alone = Mesh::start(1, &[SEALS_SOON]);
    push_events(&alone.client(0), &lines);
    check(&alone.client(0), "one node");
    wait_sealed(&alone.client(0));
    push_events(&alone.client(0), &lines);
    check(&alone.client(0), "sealed and sent twice");

    let mut mesh = Mesh::start(5, &[SEALS_SOON, ("LOGMESH_COPIES", "1")]);
    let share = |at: usize| Vec::from_iter(lines.iter().skip(at).step_by(5).cloned());
    (0..5).for_each(|at| push_events(&mesh.client(at), &share(at)));
    (0..5).for_each(|at| wait_sealed(&mesh.client(at)));
    check(&mesh.client(0), "five nodes");
    (0..5).for_each(|at| push_events(&mesh.client((at + 1) % 5), &share(at)));
    check(&mesh.client(2), "sent to two nodes");

    let flags = "--prediction e:p --outcome e:o --id id --outcome-id ref --score risk --label fraud --version model";
    run_quality(&mesh, 0, &format!("{flags} --min auc=0.5 --check"));
    mesh.nodes[4].kill9();
    let said = run_quality(&mesh, 6, &format!("{flags} --min auc=0.5 --check"));
    assert!(said.contains("No verdict: the answer is incomplete."), "{said}");
    run_quality(&mesh, 4, &format!("{flags} --strict"));
}

#[test]
fn predictions_that_exceed_the_memory_take_several_passes() {
    let _turn = Weight::Heavy.turn();
    // Each ranking takes 2,100 bytes. A table may take 6 MiB, and the lists of two nodes 2 MiB.
    let items = Vec::from_iter((0..100).map(|item| item.to_string())).join(",");
    for (nodes, count) in [(1, 4_000), (2, 1_600)] {
        let mesh = Mesh::start(nodes, &[("LOGMESH_QUERY_MEMORY_MAX", "8MiB")]);
        let text = |id: i64| format!("id={id} v={} items={items} item={}", id % 2, id % 2);
        for (at, lines) in Vec::from_iter((0..count).map(|id| line(id, &text(id)))).chunks(800).enumerate() {
            push_events(&mesh.client(at % nodes), lines);
        }
        let form = "prediction={app=`shop`}&outcome={app=`shop`}&id=id&version=v&task=ranking&predicted=items&item=item&top=100";
        let versions = ask(&mesh.client(0), form).json()["data"]["versions"].take();
        for (it, rank) in [(&versions[0], 1.0), (&versions[1], 0.5)] {
            let found = json!([it["predictions"], it["labelled"], it["metrics"]["reciprocal_rank"]["value"]]);
            assert_eq!(found, json!([count / 2, count / 2, rank]));
        }
    }
}

#[test]
fn the_command_passes_only_what_the_labels_prove() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(1, &[]);
    push_events(&mesh.client(0), &orders());
    for (code, flags, expected) in [
        (0, "--min accuracy=0.6,auc=0.6 --min recall=50%", "Passes: all requirements are met."),
        (0, "--min accuracy=0.6", "are met. This assumes independent predictions"),
        (0, "--min accuracy=0.6 --unit order", "are met.\n"),
        (0, "--min accuracy=0.6", "Version old: 1,000 predictions, 0.00% without a label"),
        (0, "--min accuracy=0.6", "labels are missing unevenly, for 20.0% of \"new\" and 0.0% of \"old\""),
        (5, "--min accuracy=0.85", "Fails: accuracy of \"new\" is 0.7500 (0.7188 to 0.7788), and must be at least"),
        (6, "--min accuracy=0.74", "No verdict: accuracy of \"new\" is 0.7500"),
        (5, "--against old --tolerance accuracy=0.05", "accuracy of \"new\" differs from \"old\" by -0.2500"),
        (0, "--against old --tolerance accuracy=40%", "Passes"),
        (0, "--against new --tolerance log_loss=0", "Passes"),
        (5, "--by country --max false_positive_rate_gap=0.1", "false_positive_rate_gap of \"new\" is 0.5000"),
        (5, "--by country --each-group --min accuracy=0.6", "accuracy of \"new\" in the group \"fr\" is 0.5000"),
        (6, "--min accuracy=0.6 --labelled-min 90%", "800 of 1000 predictions have an outcome, and a pass needs 900"),
        (0, "--by country --max selection_rate_gap=1", "Passes"),
        (
            6,
            "--by batch --max selection_rate_gap=1",
            "0 of 200 predictions have an outcome, and a pass needs 100 in the group \"9\"",
        ),
        (6, "--min accuracy=0.6 --unit country", "No verdict: accuracy of \"new\" is 0.7500"),
        (6, "--min accuracy=0.6 --unit usr", "100.0% of the predictions lack a unit in \"usr\""),
        (6, "--min accuracy=0.6 --by contry", "no prediction has a group in \"contry\""),
        (6, "--against odl --tolerance auc=1", "no prediction has the version \"odl\""),
        (6, "--max false_positive_rate=1 --positive yes", "no label has the positive class"),
        (6, "--min accuracy=0 --prediction event:scord", "the query for the predictions finds no line"),
        (6, "--min accuracy=0 --wait 2d", "the query for the predictions finds no line"),
        (6, "--min accuracy=0 --if-missing 0 --outcome event:setled", "the query for the outcomes finds no line"),
        (6, "--min accuracy=0 --id ordr", "left out 100.0% of the predictions, which lack an id in \"ordr\""),
        (6, "--min accuracy=0 --outcome-id fraud", "no outcome has the id of a prediction"),
        (6, "--min accuracy=0 --id country", "because one id has different predictions"),
        (6, "--min accuracy=0 --score rsk", "predictions of \"new\", which lack a usable value in \"rsk\""),
        (6, "--min accuracy=0 --label frad", "left out 100.0% of the outcomes, which lack a usable value"),
        (6, "--min accuracy=0 --version modl", "which lack a version in \"modl\""),
        (6, "--min accuracy=0 --score decile", "only the AUC is known"),
        (0, "--min accuracy=0.7 --score decile --threshold 5", "there is no log loss and no calibration"),
        (0, "--min accuracy=0.6 --if-missing false", "accuracy of \"new\" is 0.7000"),
        (2, "--min acuracy=0.6", "has no metric \"acuracy\"; it has accuracy, "),
        (2, "--min accuracy=60", "write a percentage with %"),
        (2, "--max selection_rate_gap=0.1", "a gap needs groups"),
        (2, "--against old --min auc=0", "goes with against"),
        (2, "--min auc=0 --step 1m", "more than 250 steps"),
        (2, "--min auc=0 --by order", "more than 100 groups"),
        (2, "--step 1d", "--check needs --min"),
    ] {
        let usual = ORDERS.iter().filter(|(name, _)| !flags.contains(&format!("--{name} ")));
        let usual = String::from_iter(usual.map(|(name, value)| format!("--{name} {value} ")));
        let said = run_quality(&mesh, code, &format!("{usual}{flags} --check"));
        assert!(said.contains(expected), "{flags}: {said}");
    }
    let misspelt = mesh.client(0).post(PATH, &[], format!("{}&mni=auc=1", orders_form()).as_bytes()).unwrap();
    assert!(misspelt.status == 400 && misspelt.text().contains("mni"), "{}", misspelt.text());
}

#[test]
fn other_spellings_of_classes_and_lists_cause_no_wrong_verdict() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let text = |id: usize| {
        let [risk, guess] = [["None", "Low", "High"], ["Low", "Low", "High"]].map(|classes| classes[id % 3]);
        let (spam, [lower, other]) = (["Yes", "no"][id % 2], ["yes", "junk"].map(|word| [word, word, "no"][id % 3]));
        let mixed = if id % 3 == 2 { spam } else { lower };
        let more = format!("right={spam} list=(7,8) item=7 {}", ["team=a", "", ""][id % 3]);
        format!("id={id} risk={risk} guess={guess} spam={spam} mixed={mixed} other={other} {more}")
    };
    push_events(&mesh.client(0), &Vec::from_iter((0..600).map(|id| line(0, &text(id)))));
    let spam = "--label spam --positive Yes --max false_positive_rate=0.1";
    for (code, flags, expected) in [
        (6, "--predicted guess --label risk --min accuracy=0.9", "None and null are no class"),
        (6, &format!("--predicted mixed {spam}"), "the positive class seems to have two spellings"),
        (6, &format!("--predicted other {spam}"), "the positive class seems to have two spellings"),
        (0, &format!("--predicted right {spam}"), "Passes"),
        (6, &format!("--predicted spam {spam}"), "predictions are their own labels"),
        (6, &format!("--predicted right {spam} --by team"), "66.7% of the predictions lack a group"),
        (0, "--task ranking --predicted list --item item --min ndcg=0.9", "ndcg is 1.0000"),
    ] {
        let said =
            run_quality(&mesh, code, &format!("--prediction app:shop --outcome app:shop --id id {flags} --check"));
        assert!(said.contains(expected), "{flags}: {said}");
    }
}

#[test]
fn deleted_outcomes_and_those_that_a_token_cannot_read_are_no_labels() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let admin = mesh.client(0);
    let (outcomes, predictions): (Vec<_>, Vec<_>) =
        orders().into_iter().partition(|it| it.to_string().contains("settled"));
    push_events(&admin, &predictions);
    let body = json!({"streams": [{"stream": {"app": "bank"}, "values": outcomes}]}).to_string();
    admin.post("/loki/api/v1/push", &[("Content-Type", "application/json")], body.as_bytes()).unwrap();
    let labelled = |client: &Client| ask(client, &orders_form()).json()["data"]["versions"][0]["labelled"].take();
    assert_eq!(labelled(&admin), 800);
    assert_eq!(labelled(&admin.with_token(&create(&mesh.nodes[0], "--right read --selector {app=\"shop\"}"))), 0);
    let deletion = admin.post("/loki/api/v1/delete?query=%7Bapp=%22bank%22%7D%7C=%22true%22&start=1", &[], b"");
    assert_eq!(deletion.unwrap().status, 204);
    eventually(LONG_TIMEOUT, "the deletion applies", || (labelled(&admin) == 400).then_some(()));
}

#[test]
fn an_alert_fires_for_a_worse_version_and_a_blind_rule_is_not_normal() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    push_events(&mesh.client(0), &orders());
    let rule = |name: &str, more: &[(&str, &str)]| {
        let options = ORDERS[1..].iter().chain(&[("condition", "quality")]).chain(more);
        let annotations = Value::from_iter(options.map(|(name, value)| (format!("logmesh_{name}"), *value)));
        json!({"alert": name, "expr": "sum(count_over_time({app=`shop`} |= `scored` [1d]))", "annotations": annotations})
    };
    let load = |rules: Value| {
        let (file, url) = (mesh.directory().join("rules.yaml"), mesh.client(0).url(""));
        std::fs::write(&file, json!({"groups": [{"name": "models", "interval": "2s", "rules": rules}]}).to_string())
            .unwrap();
        run_logmesh(&["alerts", "load", file.to_str().unwrap(), "--node", &url])
    };
    let (status, _, errors) = load(json!([rule("Misspelt", &[("min", "auc=0.5"), ("mx", "auc=1")])]));
    assert!(!status.success() && errors.contains("has no option logmesh_mx"), "{errors}");
    let (status, _, errors) = load(json!([
        rule("Worse", &[("against", "old"), ("tolerance", "accuracy=0.05")]),
        rule("Good", &[("min", "accuracy=0.74")]),
        rule("Doubtful", &[("min", "accuracy=0.76")]),
        rule("Blind", &[("min", "accuracy=0.6"), ("label", "frad")]),
    ]));
    assert!(status.success(), "{errors}");
    let rules = eventually(LONG_TIMEOUT, "all rules are evaluated", || {
        let mut all = mesh.client(0).json("/prometheus/api/v1/rules")["data"]["groups"].take();
        let rules = all.as_array_mut()?.iter_mut().find(|group| group["name"] == "models")?["rules"].take();
        let states = Value::from_iter(rules.as_array()?.iter().map(|rule| json!([rule["health"], rule["state"]])));
        (states == json!([["ok", "firing"], ["ok", "inactive"], ["err", "inactive"], ["err", "inactive"]]))
            .then_some(rules)
    });
    let labels = &rules[0]["alerts"][0]["labels"];
    assert_eq!(json!([labels["version"], labels["metric"]]), json!(["new", "accuracy"]));
    assert!(rules[3]["lastError"].as_str().unwrap().contains("\"frad\""), "{rules}");
}

#[test]
fn the_panel_of_the_manual_is_saved_and_exported_and_a_misspelt_one_is_refused() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (file, url) = (mesh.directory().join("fraud.yaml"), mesh.client(0).url(""));
    let apply = |text: &str| {
        std::fs::write(&file, text).unwrap();
        let (_, out, errors) = run_logmesh(&["dashboard", "apply", file.to_str().unwrap(), "--node", &url]);
        out + &errors
    };
    let manual = include_str!("../../../deploy/manual/guides/quality.md");
    let example = manual.split("```").filter_map(|part| part.strip_prefix("yaml")).last().unwrap();
    let exported = || run_logmesh(&["dashboard", "export", "Fraud", "--node", &url]).1;
    for (said, expected) in [
        (apply(example), "Fraud: created"),
        (apply(&exported()), "Fraud: unchanged"),
        (apply(&example.replace("min:", "mni:")), "quality: \"mni\" is no parameter"),
        (apply(&example.replace("measure: auc", "measure: mae")), "has no metric \"mae\""),
    ] {
        assert!(said.contains(expected), "{said}");
    }
}

/// Returns the lines of two versions. The old one is always right. The new one is wrong for half of the orders from `fr`, and
/// a fifth of its orders has no outcome.
fn orders() -> Vec<Value> {
    let mut lines = Vec::new();
    for order in 0..2000 {
        let (is_new, is_fraud, is_french) = (order >= 1000, order % 2 == 0, order / 2 % 2 == 0);
        let is_wrong = is_new && is_french && order / 4 % 2 == 0;
        let decile = if is_fraud != is_wrong { 8 } else { 2 };
        let (model, country) = (if is_new { "new" } else { "old" }, if is_french { "fr" } else { "de" });
        let text =
            format!("event=scored order={order} model={model} country={country} risk=0.{decile} decile={decile}");
        lines.push(line(order, &format!("{text} batch={}", order / 200)));
        if order < 1800 {
            lines.push(line(order + 3600, &json!({"event": "settled", "order": order, "fraud": is_fraud}).to_string()));
        }
    }
    lines
}

fn orders_form() -> String {
    ORDERS.map(|(name, value)| format!("{name}={value}")).join("&")
}

fn line(second: i64, text: &str) -> Value {
    json!([(start() + second * 1_000_000_000).to_string(), text])
}

fn ask(client: &Client, form: &str) -> Reply {
    let reply = client.post(PATH, &[], form.as_bytes()).unwrap();
    assert_eq!(reply.status, 200, "{}", reply.text());
    reply
}

/// Runs the command, and returns all that it prints.
fn run_quality(mesh: &Mesh, code: i32, flags: &str) -> String {
    mesh.client(0).run_expecting(code, &format!("quality {flags}"))
}

/// Returns the time of the first prediction: a full hour, about 12 hours before the tests.
fn start() -> i64 {
    static START: std::sync::LazyLock<i64> = std::sync::LazyLock::new(|| (now_nanos() as i64 / HOUR - 12) * HOUR);
    *START
}

const PATH: &str = "/logmesh/v1/quality";
const HOUR: i64 = 3_600_000_000_000;
/// The parameters for [`orders`].
const ORDERS: [(&str, &str); 6] = [
    ("prediction", "event:scored"),
    ("outcome", "event:settled"),
    ("id", "order"),
    ("score", "risk"),
    ("label", "fraud"),
    ("version", "model"),
];
