//! `logmesh experiment` against real nodes.

mod bench;
mod bench_quality;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Reply, Weight, eventually, now_nanos, run_logmesh};

#[test]
fn the_result_is_the_same_on_one_node_and_on_five_and_for_lines_sent_twice() {
    let _turn = Weight::Heavy.turn();
    let (lines, expected) = shop();
    let alone = Mesh::start(1, &[SEALS_SOON]);
    push_events(&alone.client(0), &lines);
    let form = format!("{SHOP}&start={}&end={}", start(), start() + 60_000_000_000);
    let report = ask(&alone.client(0), &form).json()["data"].take();
    for (variant, (name, [units, buyers, cents])) in report["variants"].as_array().unwrap().iter().zip(expected) {
        assert_eq!((&variant["name"], &variant["units"]), (&json!(name), &json!(units)));
        for (at, sum) in [buyers as f64, cents as f64 / 100.0].into_iter().enumerate() {
            assert!(
                (variant["outcomes"][at]["value"].as_f64().unwrap() * units as f64 - sum).abs() < 1e-6,
                "{variant}"
            );
        }
    }
    assert_eq!(
        (&report["verdict"], &report["winner"], &report["mixed_units"]),
        (&json!("pass"), &json!("b"), &json!(30))
    );
    assert_eq!(
        notes(&report),
        [
            "no_unit 12",
            "no_variant 6",
            "no_value 20",
            "not_a_number 40",
            "mixed_units 30",
            "early_outcome 2070",
            "early_outcome 2070"
        ]
    );
    assert_eq!(report["groups"].as_array().unwrap().len(), 3);
    let check = |client: &Client, when: &str| assert_eq!(ask(client, &form).json()["data"], report, "{when}");
    wait_sealed(&alone.client(0));
    check(&alone.client(0), "sealed");
    push_events(&alone.client(0), &lines);
    check(&alone.client(0), "sent twice");

    let mut mesh = Mesh::start(5, &[SEALS_SOON, ("LOGMESH_COPIES", "1")]);
    let share = |at: usize| Vec::from_iter(lines.iter().skip(at).step_by(5).cloned());
    (0..5).for_each(|at| push_events(&mesh.client(at), &share(at)));
    check(&mesh.client(0), "five nodes");
    (0..5).for_each(|at| wait_sealed(&mesh.client(at)));
    check(&mesh.client(1), "five nodes, sealed");
    (0..5).for_each(|at| push_events(&mesh.client((at + 1) % 5), &share(at)));
    check(&mesh.client(2), "sent to two nodes");

    mesh.nodes[4].kill9();
    let reply = ask(&mesh.client(0), SHOP);
    assert!(!reply.is_complete() && reply.json()["data"]["verdict"] == "not_enough_data", "{}", reply.text());
    assert!(
        run_experiment(&mesh, 6, "--outcome event:bought --check").contains("No verdict: the answer is incomplete.")
    );
    run_experiment(&mesh, 4, "--outcome event:bought --strict");
}

#[test]
fn units_that_exceed_the_memory_take_several_passes() {
    let _turn = Weight::Heavy.turn();
    let line = |unit: u64| json!([(start() + unit).to_string(), format!("u={unit} v={} n={}", unit % 2, unit % 4)]);
    let outcomes = "&outcome={app=`shop`}&value=n".repeat(8);
    // A unit takes at least 152 bytes in a table, and 288 bytes as events.
    for (nodes, units) in [(1, 40_000), (2, 10_000)] {
        let mesh = Mesh::start(nodes, &[("LOGMESH_QUERY_MEMORY_MAX", "8MiB")]);
        for (at, lines) in Vec::from_iter((0..units).map(line)).chunks(5_000).enumerate() {
            push_events(&mesh.client(at % nodes), lines);
        }
        let reply = ask(&mesh.client(0), &format!("exposure={{app=`shop`}}&unit=u&variant=v{outcomes}"));
        for (at, mean) in [1.0, 2.0].into_iter().enumerate() {
            let variant = &reply.json()["data"]["variants"][at];
            assert_eq!((&variant["units"], &variant["outcomes"][7]["value"]), (&json!(units / 2), &json!(mean)));
        }
    }
}

#[test]
fn the_command_prints_verdicts_and_advice() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(1, &[]);
    push_events(&mesh.client(0), &shop().0);
    for (code, flags, expected) in [
        (0, "--outcome event:bought --check", "b is better than control."),
        (0, "--outcome event:bought", "control  1,470  20.4%\n"),
        (
            0,
            "--outcome event:bought",
            "left out 12 lines of the exposure without a unit in the field \"user.id\"; name",
        ),
        (0, "--value price --outcome event:bought", "left out 40 lines of the outcome whose \"price\" is not a number"),
        (0, "--outcome event:bought --value price --per-unit mean --by country", "\nde     b "),
        (0, "--outcome event:bought --outcome-unit event", "left out 1 unit of the outcome without an exposure"),
        (0, "--outcome event:absent", "the outcome has 0 lines"),
        (6, "--outcome event:bought --guardrail event:absent --check", "no unit has a line of the guardrail 1."),
        (0, "--outcome event:bought --guardrail event:absent --if-empty pass --check", "b is better"),
        (2, "--outcome event:bought --tolerance 5", "write 5% for a share of the control's rate, or 0.05"),
        (5, "--outcome event:bought --better lower --check", "b is worse than control in the outcome."),
        (5, "--outcome event:bought --control b --check", "control is worse than b"),
        (5, "--guardrail event:bought --outcome event:seen --check", "in the guardrail 1."),
        (0, "--outcome event:bought --guardrail event:bought --tolerance 0.5 --check", "within tolerance"),
        (6, "--outcome event:seen --check", "No verdict on b yet"),
        (0, "--outcome event:seen --tolerance 2% --check", "b is within the tolerance of control."),
        (6, "--outcome event:bought --split control=9,b=1 --check", "\"b\" has 50.5% instead of 10.0%"),
        (2, "--check", "--check needs an --outcome"),
        (2, "--outcome a --value x --value y", "--value is given twice"),
        (2, "--outcome a --tolerance much", "parameter tolerance: must be"),
        (2, "--outcome a --split 90,10", "such as v1=90,v2=10"),
        (2, "--outcome count_over_time({a=`b`}[1h])", "must be a log query"),
        (2, "--outcome a --by user.id", "more than 100 groups"),
    ] {
        let said = run_experiment(&mesh, code, flags);
        assert!(said.contains(expected), "{flags}: {said}");
    }
    let url = mesh.client(0).url("");
    assert!(
        run_logmesh(&["delete", "{app=`shop`} | json | model=`b`", "--since", "1d", "--yes", "--node", &url])
            .0
            .success()
    );
    let said = run_experiment(&mesh, 6, "--outcome event:bought --check");
    assert!(said.contains("found only 1 variant, \"control\", with 1500 units; check --variant"), "{said}");
}

#[test]
fn lines_of_python_and_pandas_give_the_right_verdict() {
    let _turn = Weight::Heavy.turn();
    let (mesh, mut lines) = (Mesh::start(1, &[SEALS_SOON]), Vec::new());
    for unit in 0..2000_u64 {
        // The canary sells as much as the control. It has more errors, NaN in its lines, and ids that are floats.
        let (is_canary, nth) = (unit % 2 == 1, unit / 2);
        let (model, score, id) =
            if is_canary { ("b", "NaN", format!("{unit}.0")) } else { ("control", "0.5", unit.to_string()) };
        let mut add = |event: &str, id: &str, rest: &str| {
            let line = format!(r#"{{"score": {score}, "event": "{event}", "user": {{"id": {id}}}{rest}}}"#);
            lines.push(json!([(start() + unit).to_string(), line]));
        };
        add(
            "seen",
            &unit.to_string(),
            &format!(r#", "model": "{model}", "arm": "{}""#, ["a", "B", "A", "B"][unit as usize % 4]),
        );
        add("left", &id, &format!(r#", "bought": {}, "price": " 2.5", "ms": -Infinity"#, nth % 4 == 0));
        if nth % if is_canary { 2 } else { 10 } == 0 {
            add("failed", &id, "");
        }
        if let Some(id) = [r#""None""#, "NaN", r#""nan""#, "null", r#""007""#, r#""1e1""#].get(unit as usize) {
            add("left", id, r#", "bought": true"#);
        }
    }
    push_events(&mesh.client(0), &lines);
    for _ in 0..2 {
        for (code, flags, expected) in [
            (
                5,
                "--outcome event:left --tolerance 5% --guardrail event:failed",
                "b is worse than control in the guardrail 1.",
            ),
            (5, "--outcome {app=`shop`}|json|event=`failed` --better lower", " 50.0%  +40.0 points"),
            (6, "--outcome event:left --value bought", " 0.2500  +0.0000 "),
            (6, "--outcome event:left --value price", " 2.500  +0.000 "),
            (6, "--outcome event:left", "left out 4 lines of the outcome without a unit"),
            (6, "--outcome event:left", "left out 2 units of the outcome without an exposure, and counted 2000"),
            (6, "--outcome event:left --value ms --tolerance 1", "most lines of the outcome are left out"),
            (6, "--outcome event:seen --value score --better lower", "100.0% in \"b\" have no number, but 0.0%"),
        ] {
            let said = run_experiment(&mesh, code, &format!("{flags} --check"));
            assert!(said.contains(expected), "{flags}: {said}");
        }
        wait_sealed(&mesh.client(0));
    }
    let report =
        &ask(&mesh.client(0), "exposure=event:seen&unit=user.id&variant=arm&outcome=event:failed").json()["data"];
    assert_eq!(report["summary"], "No verdict: a variant has two spellings.");
}

#[test]
fn verdicts_consider_harm_mixed_units_the_end_and_the_start() {
    let _turn = Weight::Light.turn();
    let (mesh, mut lines) = (Mesh::start(1, &[]), Vec::new());
    for unit in 0..2000_u64 {
        let (nth, is_new) = (unit / 2, unit % 2 == 1);
        let mut add = |second: u64, event: &str, rest: &str| {
            let line = format!("event={event} user.id={unit} {rest}");
            lines.push(json!([(start() + unit + second * 1_000_000_000).to_string(), line]));
        };
        add(0, "seen", if is_new { "model=b" } else { "model=control" });
        for (event, [old, new]) in [("bought", [200, 200]), ("clicked", [200, 250]), ("failed", [10, 16])] {
            if nth < if is_new { new } else { old } {
                add(1, event, "");
            }
        }
        // Later, some of the control's buyers see the other variant.
        if !is_new && nth < 80 {
            add(100, "seen", "model=b");
        }
    }
    push_events(&mesh.client(0), &lines);
    let (early, late) = (format!("--to {}", start() + 50_000_000_000), format!("--from {}", start() + 1000));
    for (code, flags, range, expected) in [
        (
            6,
            "--outcome event:bought --tolerance 50% --guardrail event:failed",
            &*early,
            "guardrail 1 shows harm of 0.6 points (60%)",
        ),
        (
            6,
            "--outcome event:clicked",
            &early,
            "more units decide it. If the experiment has reached its planned end, --final",
        ),
        (0, "--outcome event:clicked --final", &early, "b is better than control. This final test is valid once"),
        (
            6,
            "--outcome event:bought",
            "--since 1d",
            "counting the 80 units in several variants in their first variant changes it",
        ),
        (6, "--outcome event:bought", &late, "exposures of 1,000 units precede the time range"),
    ] {
        let said = run_experiment(&mesh, code, &format!("{flags} {range} --check"));
        assert!(said.starts_with("Lines from ") && said.contains(expected), "{flags}: {said}");
        assert_eq!(said.contains("precede the time range, counted"), range == late, "{said}");
    }
}

#[test]
fn evaluations_of_a_feature_flag_need_only_its_key() {
    let _turn = Weight::Light.turn();
    let (mesh, mut records) = (Mesh::start(1, &[SEALS_SOON]), Vec::new());
    let mut add = |time: u64, event: &str, pairs: &[(&str, &str)]| {
        let attributes =
            Vec::from_iter(pairs.iter().map(|(key, value)| json!({"key": key, "value": {"stringValue": value}})));
        records
            .push(json!({"timeUnixNano": (start() + time).to_string(), "eventName": event, "attributes": attributes}));
    };
    for unit in 0..1000 {
        let (id, variant) = (&*format!("user-{unit}"), ["off", "on"][unit % 2]);
        for (key, variant) in [("ranking", variant), ("colour", "red")] {
            let pairs =
                [("feature_flag.key", key), ("feature_flag.context.id", id), ("feature_flag.result.variant", variant)];
            add(unit as u64, "feature_flag.evaluation", &pairs);
        }
        let pairs = [("feature_flag.key", "ranking"), ("user.id", id), ("score", ["1.5", "2", "2.5", "4"][unit % 4])];
        add(unit as u64 + 1, "rated", &pairs);
    }
    let body = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]}).to_string();
    assert!(mesh.client(0).post("/otlp/v1/logs", &[JSON], body.as_bytes()).unwrap().status < 300);
    assert_eq!(ask(&mesh.client(0), "key=ranking").json()["data"]["units"], 1000);
    for _ in 0..2 {
        let report =
            &ask(&mesh.client(0), "key=ranking&outcome=event_name:rated&unit=user.id&value=score").json()["data"];
        let means = [0, 1].map(|at| report["variants"][at]["outcomes"][0]["value"].as_f64());
        assert_eq!((means, &report["winner"], notes(report)), ([Some(2.0), Some(3.0)], &json!("on"), Vec::new()));
        wait_sealed(&mesh.client(0));
    }
}

/// Returns lines in JSON and logfmt, and for each variant its units, its buyers and their cents.
fn shop() -> (Vec<Value>, Vec<(&'static str, [u64; 3])>) {
    let (mut lines, mut expected) = (Vec::new(), BTreeMap::<&str, [u64; 3]>::new());
    for unit in 0..3000_u64 {
        let mut add = |second: u64, line: String| {
            lines.push(json!([(start() + unit + second * 1_000_000_000).to_string(), line]))
        };
        let (variant, country) = (["control", "b"][unit as usize % 2], ["de", "fr", "us"][unit as usize % 3]);
        let seen = |model, country| {
            json!({"event": "seen", "user": {"id": unit}, "model": model, "country": country}).to_string()
        };
        let bought = |item: u64, price: &str| format!("event=bought user.id={unit} item={item} price={price}");
        let (is_mixed, buys) = (unit % 100 == 6, unit / 2 % 5 <= unit % 2);
        add(0, bought(0, "99"));
        add(1, seen(variant, country));
        add(3, seen(if is_mixed { "b" } else { variant }, "later"));
        let cents = 10 + unit * 7 % 990;
        // Two entries that differ only in a field that the experiment does not read. Some are as old as the exposure.
        for item in (1..=2).filter(|_| buys) {
            add(1 + unit % 3, bought(item, &format!("{}.{:02}", cents / 100, cents % 100)));
        }
        match unit {
            0..12 => add(2, json!({"event": "seen", "model": variant}).to_string()),
            12..18 => add(2, json!({"event": "seen", "user": {"id": unit.to_string()}}).to_string()),
            100..160 => add(0, bought(3, ["", "n/a", "NaN"][unit as usize % 3])),
            _ => {}
        }
        if !is_mixed {
            let [units, buyers, sum] = expected.entry(variant).or_default();
            (*units, *buyers, *sum) = (*units + 1, *buyers + u64::from(buys), *sum + u64::from(buys) * 2 * cents);
        }
    }
    (lines, expected.into_iter().rev().collect())
}

fn notes(report: &Value) -> Vec<String> {
    report["notes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|note| format!("{} {}", note["kind"].as_str().unwrap(), note["count"]))
        .collect()
}

fn ask(client: &Client, form: &str) -> Reply {
    let reply = client.post("/logmesh/v1/experiment", &[], form.as_bytes()).unwrap();
    assert_eq!(reply.status, 200, "{}", reply.text());
    reply
}

/// Runs the command on the lines of [`shop`], and returns all that it prints.
fn run_experiment(mesh: &Mesh, code: i32, flags: &str) -> String {
    let words = format!("experiment --exposure event:seen --unit user.id --variant model {flags}");
    mesh.client(0).run_expecting(code, &words)
}

pub(crate) fn push_events(client: &Client, values: &[Value]) {
    client.push(&json!({ "app": "shop" }), values);
}

pub(crate) fn wait_sealed(client: &Client) {
    eventually(LONG_TIMEOUT, "all batches are sealed", || {
        let segments = &client.json("/logmesh/v1/status")["segments"];
        (segments["batches"] == segments["sealed_batches"]).then_some(())
    });
}

/// Returns the time of the first line, 12 hours before the tests.
fn start() -> u64 {
    static START: std::sync::LazyLock<u64> = std::sync::LazyLock::new(|| now_nanos() - 12 * 3_600_000_000_000);
    *START
}

const SHOP: &str = "exposure={app=`shop`} | json | event=`seen` | __error__=``&unit=user.id&variant=model&by=country\
                    &outcome={app=`shop`} |= `bought`&value=&outcome={app=`shop`} | logfmt | event=`bought`&value=price";
const JSON: (&str, &str) = ("Content-Type", "application/json");
pub(crate) const SEALS_SOON: (&str, &str) = ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s");
