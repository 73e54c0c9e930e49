//! The costs of logs, and the rules that reduce them by level, field, words or a sample.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::harness::{LONG_TIMEOUT, Mesh, SHORT_TIMEOUT, Weight, count, eventually, find_all, now_nanos};
use crate::ingest::forwarders::harness::{create_key, forwarder_plan, members, start_forwarder};
use crate::mesh::clocks::restart_with_clock;

#[test]
fn a_preview_says_why_a_rule_matches_nothing_and_its_advice_works() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    let lines = [
        r#"{"level":"DEBUG","msg":"cache hit","route":"/cart"}"#,
        r#"{"level":20,"msg":"pool checked","route":"/"}"#,
        r#"{"level":"info","msg":"debug mode is off","route":"/healthz"}"#,
        "level=error msg=timeout route=/cart",
    ];
    client.push(&json!({"app": "api"}), at_once(lines));
    for (flags, reason, advice) in [
        (
            ["--selector", r#"{level="debug"}"#],
            "no stream has the label level",
            "--words 'level:debug' instead, which matches 2 of 4",
        ),
        (
            ["--selector", r#"{app="api", route=~"/health.*|/"}"#],
            "the label route",
            r#"--selector '{app="api"}' --words 'route:/health* OR route:/'"#,
        ),
        (["--selector", r#"{app="pai"}"#], "this label has the values api", ""),
        (["--words", "rotue:/cart"], "no line has the field rotue", ""),
        (["--words", "time"], "no line has \"time\"", "--words '*time*'"),
        (["--regex", "Cache"], "minds case", "--regex '(?i)Cache'"),
        (["--regex", "route=/healthz"], "regex", "--words 'route:/healthz'"),
        (["--filter", r#"| route="/cart""#], "passes the filter", r#"--filter '| fields | route="/cart"'"#),
    ] {
        let said = node.client().run(&[&["rules", "add", "r", "--drop", "--dry-run"][..], &flags].concat());
        assert!(said.contains("The rule matches nothing: ") && said.contains(reason), "{said}");
        assert!(said.contains(advice) && said.contains("Write ") != advice.is_empty(), "{said}");
    }
    node.client().run(&["retention", "set", "short", "--keep", "3d"]);
    for (selector, reason) in [
        (r#"{level="debug"}"#, "labels_from = { level"),
        (r#"{app="pai"}"#, "has the values api"),
        (r#"{app="api"}"#, ""),
    ] {
        let said = node.client().run(&["retention", "assign", "short", "--dry-run", "--selector", selector]);
        assert!(said.contains(reason) && said.contains("matches nothing") != reason.is_empty(), "{said}");
    }
    let said = node.client().run(&["rules", "add", "debug", "--drop", "--level", "debug,trace"]);
    assert!(said.contains("2 of 4 records") && !said.contains("matches nothing"), "{said}");
    node.client().run(&["rules", "add", "unseen", "--drop", "--words", "service:later route:/healthz"]);
    client.push(&json!({"app": "later"}), at_once(lines));
    assert_eq!(Vec::from_iter(find_all(&client, r#"{app="later"}"#).lines.into_keys()), [lines[3]]);
    let said = node.client().run(&[&["rules", "test"][..], &lines].concat());
    assert!(said.contains("rule debug would drop 2 of 4 lines") && said.contains(lines[2]), "{said}");
}

#[test]
fn a_rule_keeps_the_saved_field_that_it_was_added_with() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    let save = |expression: &str| {
        let form = format!("name=job&selector={{app=`cron`}}&expression={expression}");
        assert!(client.post("/logmesh/v1/field", &[], form.as_bytes()).unwrap().status < 300);
    };
    let add = |more: &str| client.post(&format!("{RULES}?name=r&action=drop&words=job:tick{more}"), &[], b"").unwrap();
    save("ran (?P<job>[a-z]*)");
    assert!(add("").text().contains("name that tenant"));
    assert_eq!(add("&tenant=default").status, 204);
    save("(?P<job>tick)");
    ["cron", "other"].iter().for_each(|app| client.push(&json!({"app": app}), at_once(["ran tick", "lost tick"])));
    assert_eq!(Vec::from_iter(find_all(&client, r#"{app="cron"}"#).lines.into_keys()), ["lost tick"]);
    assert_eq!(count(&client, r#"{app="other"}"#), 2);
}

#[test]
fn a_sample_has_whole_traces_from_members_and_forwarders_and_counts_a_retry_once() {
    let _turn = Weight::Heavy.turn();
    let mesh = members(2);
    let add = |rule: &str| assert_eq!(mesh.client(0).post(&format!("{RULES}?{rule}"), &[], b"").unwrap().status, 204);
    add("name=ok&action=sample&one_in=10&words=level:info");
    add("name=mail&action=redact&preset=email");
    add("name=others&action=drop&words=-host:web%20service:quiet");
    eventually(SHORT_TIMEOUT, "the rules spread", || (mesh.client(1).json(RULES).as_array()?.len() == 3).then_some(()));
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    let traced = |form: &str| at_once((1..=1000).map(|at| form.replace("ID", &format!("{:032x}", at * 7919_u64))));
    let parts = [
        (mesh.client(0), traced(r#"{"level":"info","traceId":"ID"}"#)),
        (mesh.client(1), traced("level=info traceparent=00-ID-53995c3f42cd8ad8-01")),
        (web.client(), traced("INFO [stock,ID,00f067aa0ba902b7] mail to ann@example.org")),
    ];
    let plain = at_once((0..2000).map(|at| format!("level=info n={at}")).chain(["level=error n=0".to_owned()]));
    for (client, records) in &parts {
        client.push(&json!({"app": "traced"}), records);
        client.push(&json!({"app": "plain"}), &plain);
    }
    mesh.client(0).push(&json!({"app": "traced"}), &parts[1].1);
    web.client().push(&json!({"app": "quiet"}), at_once(["its host is web only on a member"]));
    let client = mesh.client(0);
    let kept = |selector| count(&web.client(), selector);
    let (traces, lines) = (kept(r#"{app="traced"}"#), kept(r#"{app="plain"}"#));
    assert!((60..140).contains(&traces) && (130..280).contains(&lines), "{traces} traces, {lines} lines");
    eventually(LONG_TIMEOUT, "the forwarder delivers", || {
        let counts = [r#"{app="traced"}"#, r#"{app="plain"}"#, r#"{app="quiet"}"#].map(|it| count(&client, it));
        (counts == [3 * traces, 2 * lines, 1]).then_some(())
    });
    let (mut by_trace, id) = (BTreeMap::<String, u64>::new(), regex::Regex::new("[0-9a-f]{32}").unwrap());
    for line in find_all(&client, r#"{app="traced"} | logmesh_sample_rate="10""#).lines.into_keys() {
        *by_trace.entry(id.find(&line).unwrap().as_str().to_owned()).or_default() += 1;
    }
    assert!(by_trace.len() as u64 == traces && by_trace.values().all(|lines| *lines == 3), "{by_trace:?}");
    let manual = include_str!("../../../deploy/manual/guides/costs.md")
        .lines()
        .find(|line| line.starts_with("sum(sum_over_time"));
    let query = manual.unwrap().replace(r#"{service_name="api"}"#, r#"{app="plain", host=""}"#);
    let estimate = client.get_with("/loki/api/v1/query", &[("query", &query)]).unwrap().json();
    assert_eq!(estimate["data"]["result"][0]["value"][1], (10 * (lines - 1) + 1).to_string(), "{estimate}");
}

#[test]
fn a_rule_that_has_matched_nowhere_for_days_says_so() {
    let _turn = Weight::Light.turn();
    let mut mesh = members(1);
    for name in ["never", "here", "there"] {
        let path = format!("{RULES}?name={name}&action=drop&words={name}");
        assert_eq!(mesh.client(0).post(&path, &[], b"").unwrap().status, 204);
    }
    let backup = mesh.directory().join("backup").display().to_string();
    mesh.nodes[0].client().run(&["backup", "--to", &backup]);
    mesh.nodes[0].client().run(&["rules", "remove", "never"]);
    mesh.nodes[0].client().run(&["rules", "add", "never", "--drop", "--words", "typo"]);
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    assert!(!mesh.nodes[0].client().run(&["rules", "list"]).contains("matched nothing"));
    restart_with_clock(&mut mesh.nodes[0], "+5d");
    let idle = || mesh.client(0).json("/logmesh/v1/status")["idle_rules"].take();
    assert_eq!(idle(), json!({"never": 4, "here": 4, "there": 4}));
    mesh.client(0).push(&json!({"app": "a"}), at_once(["here"]));
    web.client().push(&json!({"app": "a"}), at_once(["there"]));
    eventually(LONG_TIMEOUT, "the matches are noticed", || (idle() == json!({"never": 4})).then_some(()));
    let said = mesh.nodes[0].client().run(&["rules", "list"]);
    assert!(said.contains("rule never has matched nothing for 4 days") && !said.contains("here has"), "{said}");
    mesh.nodes[0].client().run(&["restore", "--from", &backup, "--rewind", "--yes"]);
    assert_eq!(idle(), json!({}), "the restored rule has had no time to match");
}

#[test]
fn a_small_sample_is_no_problem_but_a_rule_that_drops_all_is() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    for (rule, is_problem) in [("name=few&action=sample&one_in=1000", false), ("name=none&action=drop", true)] {
        assert_eq!(mesh.client(0).post(&format!("{RULES}?{rule}&words=tick"), &[], b"").unwrap().status, 204);
        mesh.client(0).push(&json!({"app": "a"}), at_once(["tick"; 500]));
        let said = mesh.nodes[0].client().run(&["status"]);
        assert!(said.contains("of 500 recent records") && said.contains("nearly all") == is_problem, "{said}");
    }
}

#[test]
fn costs_are_counted_for_the_mesh_and_say_what_is_not_known() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(2, &[]);
    // The records are spread over a day, apart from its first and last half hour.
    let day = |days_ago: u64, lines: u64, line: fn(u64) -> String| -> Value {
        let first = now_nanos() - (24 * days_ago + 24) * HOUR + HOUR / 2;
        (0..lines).map(|at| json!([(first + at * (23 * HOUR / lines)).to_string(), line(at)])).collect()
    };
    let (hit, paid) =
        (|at| format!("level=debug cache hit key={at:04}"), |at| format!("level=info order {at:04} is paid"));
    for at in 0..2 {
        let cache = json!({"service_name": "cache", "host": format!("h{at}")});
        mesh.client(at).push(&cache, day(0, 200, hit));
        mesh.client(at).push(&cache, day(1, 100, hit));
    }
    mesh.client(1).push(&json!({"service_name": "shop"}), day(0, 50, paid));
    let reply = mesh.client(0).get(COSTS).unwrap();
    let (costs, hit_bytes) = (reply.json(), hit(0).len());
    let rows = |rows: &Value| -> Value {
        rows.as_array().unwrap().iter().map(|row| json!([row["name"], row["lines"], row["previous_lines"]])).collect()
    };
    assert!(reply.is_complete() && costs["notes"] == json!([]), "{costs}");
    assert_eq!(costs["total"]["bytes"], 400 * hit_bytes + 50 * paid(0).len());
    assert_eq!(rows(&costs["services"]["rows"]), json!([["cache", 400, 200], ["shop", 50, 0]]));
    assert_eq!(rows(&costs["hosts"]["rows"]), json!([["h0", 200, 100], ["h1", 200, 100], ["", 50, 0]]));
    assert_eq!(rows(&costs["levels"]["rows"]), json!([["debug", 400, 200], ["info", 50, 0]]));
    let patterns = json!([["level=debug cache hit key=<_>", 400, 200], ["level=info order <_> is paid", 50, 0]]);
    assert_eq!((rows(&costs["patterns"]), &costs["patterns"][0]["bytes"]), (patterns, &json!(400 * hit_bytes)));
    let disks = |state: &str| Some(mesh.client(0).json(COSTS)["disks"].take()).filter(|disks| disks["state"] == state);
    let never = eventually(LONG_TIMEOUT, "both nodes know their rate", || disks("never"));
    assert!(never["bytes_per_day"].as_u64() > never["nodes"][0]["bytes_per_day"].as_u64(), "{never}");
    let said = mesh.nodes[0].client().run(&["costs", "--limit", "1"]);
    for text in ["+100%   400    cache", "and 2 more", r#"--filter '|> "level=debug cache hit key=<_>"'"#, "never full"]
    {
        assert!(said.contains(text), "{text}: {said}");
    }
    for bad in ["query={a=`b`}|json", "since=0s", "since=99y", "patterns=51", "limit=0"] {
        assert_eq!(mesh.client(0).get_with(COSTS, &[bad.split_once('=').unwrap()]).unwrap().status, 400, "{bad}");
    }
    mesh.nodes[1].kill9();
    mesh.wait_member(0, &mesh.nodes[1].plan.name, "away");
    let said = mesh.nodes[0].client().run(&["costs"]);
    assert!(said.starts_with("incomplete: ") && said.contains("copies: unknown, because the node is away"), "{said}");
}

pub(crate) fn at_once(lines: impl IntoIterator<Item = impl AsRef<str>>) -> Value {
    (now_nanos() - HOUR / 60..).zip(lines).map(|(time, line)| json!([time.to_string(), line.as_ref()])).collect()
}

const RULES: &str = "/logmesh/v1/rules";
const COSTS: &str = "/logmesh/v1/costs";
const HOUR: u64 = 3_600_000_000_000;
