//! Tries bad tokens on every route that the node lists, so a new route cannot be forgotten.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Value, json};

use super::{TOKENS, command, create};
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Reply, SHORT_TIMEOUT, Weight, eventually, now_nanos};
use crate::interface::references::assert_current;

#[test]
fn every_route_answers_bad_tokens_as_documented() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(1, TOKENS);
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    let [expired, revoked, shop, restricted] = [
        "--right admin --expires 1ms",
        "--right admin",
        "--right push,read,save,alert,delete --tenant shop",
        "--right read --tenant shop --selector {team=`cart`}",
    ]
    .map(|flags| create(node, flags));
    command(node, &format!("token revoke {revoked}"));
    let sample = Sample::push(&mesh);
    let mut table = HEAD.to_owned();
    let routes = routes(&client);
    for (path, right) in &routes {
        let others: Vec<_> = ["push", "read", "save", "alert", "delete", "metrics"]
            .into_iter()
            .filter(|other| *other != right)
            .collect();
        let lacking = create(node, &format!("--tenant shop --right {}", others.join(",")));
        let url = client.url(&sample.target(path, "{team=`hidden`}"));
        let allowed = curl("PATCH", &url, ("", "shop"), "%header{allow}").replace("GET,HEAD", "GET");
        // A path with two rights needs `read` for GET, and the other one for changes.
        let is_shared = routes.iter().filter(|(other, _)| other == path).count() > 1;
        let is_own = |method: &&str| !is_shared || (*method == "GET") == (right == "read");
        let methods = Vec::from_iter(allowed.split(',').filter(is_own)).join(",");
        let tries = [
            ("", "shop"),
            (&lacking, "shop"),
            (&shop, "bank"),
            (&expired, "shop"),
            (&revoked, "shop"),
            (&restricted, "shop"),
        ];
        let cells = tries.map(|caller| {
            let statuses: BTreeSet<_> =
                methods.split(',').map(|method| curl(method, &url, caller, "%{http_code}")).collect();
            Vec::from_iter(statuses).join(", ")
        });
        table += &format!("| `{path}` | {} | {right} | {} |\n", methods.replace(',', ", "), cells.join(" | "));
    }
    assert_current("routes.md", &table);
}

/// Compares the answers before and after hidden streams arrive on both nodes.
#[test]
fn hidden_streams_change_no_answer() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(2, TOKENS);
    let sample = Sample::push(&mesh);
    let clients = ["", " --selector {team=`cart`}"]
        .map(|flag| mesh.client(0).with_token(&create(&mesh.nodes[0], &format!("--right read --tenant shop{flag}"))));
    let mut reads = routes(&mesh.client(0));
    reads.retain(|(path, right)| right == "read" && !WITHOUT_STORED_LOGS.iter().any(|name| path.ends_with(name)));
    let answers = |client: &Client| -> Vec<_> {
        reads.iter().map(|(path, _)| QUERIES.map(|query| answer(client, &sample.target(path, query)))).collect()
    };
    let [all_before, before] = clients.each_ref().map(answers);
    for at in 0..2 {
        push_repeated(
            &mesh.client(at),
            json!({ "app": "a", "team": "hidden", "secret": at.to_string() }),
            sample.time,
            "pin=7 n=9",
        );
    }
    let [all_after, after] = clients.each_ref().map(answers);
    for (at, (path, _)) in reads.iter().enumerate() {
        assert_ne!(all_before[at], all_after[at], "{path}: no query of this test finds the hidden streams");
        assert_eq!(before[at], after[at], "{path}");
        assert_eq!(all_before[at], after[at], "{path}: the other streams stay visible");
    }
}

/// Compares the answers before and after another tenant sends lines, and again when these are sealed.
#[test]
fn other_tenants_change_no_answer() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[TOKENS[0], ("LOGMESH_STORE_SEAL_AFTER_QUIET", "2s")]);
    let (sample, admin) = (Sample::push(&mesh), mesh.client(0));
    let [shop, idle] = ["shop", "idle"]
        .map(|tenant| admin.with_token(&create(&mesh.nodes[0], &format!("--right read --tenant {tenant}"))));
    let mut reads = routes(&admin);
    let has_times =
        |path: &str| ["/status", "/members", "/export/hours", "/tail/missed"].iter().any(|name| path.ends_with(name));
    reads.retain(|(path, right)| right == "read" && !has_times(path));
    let ask = |client, path: &str, more: &str| answer(client, &(sample.target(path, "{app=`a`}") + more));
    let answers = || Vec::from_iter(reads.iter().map(|(path, _)| (path, ask(&shop, path, "&tenant=shop"))));
    let portions = |client, tenant: &str| {
        let hours = ask(client, "/logmesh/v1/export/hours", &format!("&tenant={tenant}"))["hours"].take();
        Vec::from_iter(hours.as_array().unwrap().iter().flat_map(|hour| hour["portions"].as_array().unwrap().clone()))
    };
    let (before, own) = (answers(), portions(&shop, "shop")[0]["batches"].take());
    let values = json!([[sample.time.to_string(), "x".repeat(100_000)]]);
    let body = json!({ "streams": [{ "stream": { "app": "a" }, "values": values }] }).to_string();
    let headers = [("x-scope-orgid", "bank"), ("content-type", "application/json")];
    (0..3).for_each(|_| assert_eq!(admin.post("/loki/api/v1/push", &headers, body.as_bytes()).unwrap().status, 204));
    for sealed_bytes in [0, 300_000] {
        eventually(LONG_TIMEOUT, "the lines are sealed", || {
            (admin.json("/logmesh/v1/status")["store"]["sealed_raw_bytes"].as_u64() >= Some(sealed_bytes)).then_some(())
        });
        let listed = portions(&shop, "shop");
        assert!(
            listed.len() == 1 && listed[0]["batches"] == own && listed[0]["bytes"].as_u64() < Some(9999),
            "{listed:?}"
        );
        assert_eq!(portions(&idle, "idle"), Vec::<Value>::new());
        let segment = own.as_str().unwrap().split(':').next().unwrap();
        let rest = format!("start={}&end={}&seed=1&batches={segment}:0-999", sample.time, sample.time + 1);
        let form = format!("query={{app=`a`}}&tenant=shop&{rest}");
        let page = shop.post("/logmesh/v1/export/rows", &[], form.as_bytes()).unwrap().text();
        assert!(page.contains(&format!("\"found\":{own}")), "{page}");
    }
    answers().iter().zip(before).for_each(|(after, before)| assert_eq!(*after, before));
    let status = shop.json("/logmesh/v1/status");
    assert_eq!([&status["store"]["raw_bytes"], &status["segments"]["bytes"], &status["segments"]["batches"]], [0; 3]);
    assert!(status["members"][0]["usage"].is_null() && shop.json("/logmesh/v1/members")[0]["usage"].is_null());
}

#[test]
fn tenants_share_no_silences_through_the_events() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, TOKENS);
    let shop = mesh.client(0).with_token(&create(&mesh.nodes[0], "--right read,alert --tenant shop"));
    for (tenant, status) in [("shop", 200), ("logmesh:events", 403)] {
        let reply = shop.post("/logmesh/v1/alerts/silences", &[("x-scope-orgid", tenant)], br#"{"matchers":"A"}"#);
        assert_eq!(reply.unwrap().status, status, "{tenant}");
    }
}

/// Sends each read a query that names its route and method, where the route expects it.
#[test]
fn every_read_is_audited_with_its_query() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, TOKENS);
    let (sample, admin) = (Sample::push(&mesh), mesh.client(0));
    let reader =
        |name: &str| admin.with_token(&create(&mesh.nodes[0], &format!("--right read --tenant shop --name {name}")));
    let mut expected = Vec::new();
    for (at, (path, right)) in routes(&admin).into_iter().enumerate() {
        let query = |method: &str| format!("{{team=`cart`}} != `{at} {method}`");
        let target = sample.target(&path, &query("GET"));
        let is_exempt = WITHOUT_LINES.iter().any(|name| path.ends_with(name)) && !path.starts_with("/prometheus");
        if right != "read" || is_exempt {
            let request = ureq::http::Request::get(admin.url(&target)).header(SHOP.0, SHOP.1);
            let request = request.header("authorization", admin.authorization().unwrap()).body(()).unwrap();
            let text = Reply::read(admin.agent().run(request).unwrap()).unwrap().text();
            assert!(!text.contains("n=1"), "{path} returns lines, and the audit trail would lack the request");
            continue;
        }
        // Refusals are limited for each token.
        let (client, form) = (reader(&at.to_string()), sample.target(&path, &query("POST")));
        let (route, form) = form.split_once('?').unwrap();
        let template = format!("{{{{ query \"count_over_time({}[1h])\" }}}}", query("template"));
        let expr = format!("count_over_time({}[1h])", query("POST"));
        let rule = json!({ "alert": "A", "expr": expr, "annotations": { "a": template } });
        let group = json!({ "name": "g", "rules": [rule] }).to_string();
        let (route, body) =
            if path.ends_with("/test") { (format!("{route}?since=1m"), &*group) } else { (route.into(), form) };
        expected.extend(path.ends_with("/test").then(|| (path.clone(), query("template"))));
        for (method, reply) in [("GET", client.get(&target)), ("POST", client.post(&route, &[], body.as_bytes()))] {
            expected.extend((reply.unwrap().status != 405).then(|| (path.clone(), query(method))));
        }
    }
    let form = format!("query={{team=`cart`}}&start={}", sample.time / 1_000_000_000);
    assert!(admin.post("/logmesh/v1/deletions/preview", &[SHOP], form.as_bytes()).unwrap().text().contains("n=1"));
    let trail = eventually(SHORT_TIMEOUT, "the last request is recorded", || {
        let words = "query --tenant logmesh:audit --limit 1000 --output raw {service_name=`logmesh`}";
        Some(command(&mesh.nodes[0], words)).filter(|trail| trail.contains("POST /logmesh/v1/deletions/preview"))
    });
    expected.push(("the preview of a deletion".to_owned(), format!("shown=\"{}\"", sample.time + 39)));
    expected.retain(|(_, query)| !trail.contains(query));
    assert!(expected.is_empty(), "the audit trail lacks {expected:?}");
}

/// Stored lines that the restricted tokens may read.
struct Sample {
    time: u64,
    address: String,
}

impl Sample {
    fn push(mesh: &Mesh) -> Self {
        let (time, client) = (now_nanos() - 2 * MINUTE, mesh.client(0));
        push_repeated(&client, json!({ "app": "a", "team": "cart" }), time, "n=1");
        let form = format!("query={{team=`cart`}}&time={time}");
        let found = client.post("/logmesh/v1/addresses", &[SHOP], form.as_bytes()).expect("an answer").json();
        Self { time, address: found["lines"][0]["address"].as_str().expect("the line has an address").to_owned() }
    }

    /// Returns `path` with parameters that suit every route.
    fn target(&self, path: &str, query: &str) -> String {
        let path = path.replace("field/{name}", "field/n").replace("{name}", "team").replace("{kind}", "levels");
        let path = path.replace("{address}", &self.address).replace(['{', '}', '*'], "");
        let query: String = form_urlencoded::byte_serialize(query.as_bytes()).collect();
        let (time, start, end) = (self.time, self.time - MINUTE, self.time + MINUTE);
        // This route refuses the parameters of the others.
        if path.ends_with("/quality") {
            let fields = "task=number&id=n&predicted=n&label=n";
            return format!("{path}?prediction={query}&outcome={query}&{fields}&start={start}&end={end}");
        }
        let question = "app:in(*+%7C+table+app)+%7C+stats+count(),max(n)+by+team";
        let rest = format!("step=60&around=99&circle=1&baseline_start={}&question={question}", start - MINUTE);
        format!(
            "{path}?query={query}&match={query}&exposure={query}&unit=n&variant=team&time={time}&start={start}&end={end}&{rest}"
        )
    }
}

fn push_repeated(client: &Client, labels: Value, time: u64, line: &str) {
    let values: Value = (0..40).map(|at| json!([(time + at).to_string(), line])).collect();
    client.push_as(SHOP.1, &labels, values);
}

/// Returns the path and the right of all routes.
fn routes(admin: &Client) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let routes = admin.json("/logmesh/v1/routes");
    routes.as_array().expect("a list").iter().map(|route| (text(&route["path"]), text(&route["right"]))).collect()
}

/// Returns the last line of an answer, without its statistics. Adds the results of the earlier lines of a search.
fn answer(client: &Client, target: &str) -> Value {
    let text = client.get(target).expect("an answer").text();
    let mut lines: Vec<Value> = text.lines().map_while(|line| serde_json::from_str(line).ok()).collect();
    let mut answer = lines.pop().unwrap_or(json!(text));
    if let Some(Value::Array(all)) = answer.pointer_mut("/data/result") {
        all.splice(..0, lines.iter().filter_map(|line| line["data"]["result"].as_array()).flatten().cloned());
    }
    answer.pointer_mut("/data/stats").map(Value::take);
    if answer.get("progress").is_some() {
        answer["bytes"].take();
    }
    answer
}

/// Sends the token as a password, and returns curl's report. Changes the source address, because failures are limited.
fn curl(method: &str, url: &str, (token, tenant): (&str, &str), report: &str) -> String {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let source = format!("127.0.0.{}", 2 + CALLS.fetch_add(1, Ordering::Relaxed) / 20);
    let mut curl = Command::new("curl");
    curl.args(["-so/dev/null", "--noproxy", "*", "--interface", &source, "-X", method, "-w", report, url]);
    curl.args(["-H", &format!("x-scope-orgid: {tenant}")]).args((!token.is_empty()).then(|| format!("-uany:{token}")));
    String::from_utf8_lossy(&curl.output().expect("curl is installed").stdout).into_owned()
}

const SHOP: (&str, &str) = ("x-scope-orgid", "shop");
const MINUTE: u64 = 60_000_000_000;
/// Routes for readers that return no stored logs. Tails, words, alerts and exports have their own tests.
const WITHOUT_STORED_LOGS: &[&str] = &[
    "/baselines",
    "/export",
    "/export/hours",
    "/export/rows",
    "/v1/fields",
    "/matching",
    "/format_query",
    "/grafana",
    "/check",
    "/question/complete",
    "/drilldown-limits",
    "/status",
    "/members",
    "/hosts",
    "/tail",
    "/tail/missed",
    "/views",
    "/versions",
    "/tables",
    "/table",
    "/owners",
    "/dashboards",
    "/dashboards/{id}",
    "/delivery",
    "/silences",
    "/rules",
    "/{namespace}",
    "/{group}",
    "/alerts",
    "/history",
    "/samples",
    "/test",
    "/words",
    "/why",
    "/mcp",
];
/// Routes for readers that return nothing from records, so that the audit trail leaves them out.
const WITHOUT_LINES: &[&str] = &[
    "/mcp",
    "/drilldown-limits",
    "/status",
    "/members",
    "/hosts",
    "/delivery",
    "/silences",
    "/baselines",
    "/v1/fields",
    "/views",
    "/versions",
    "/tables",
    "/table",
    "/owners",
    "/dashboards",
    "/dashboards/{id}",
    "/dashboards/{id}/history",
    "/rules",
    "/{namespace}",
    "/{group}",
];
const QUERIES: [&str; 8] = [
    "",
    "{team=\"",
    "{team=`hidden`}",
    "{team=~`cart|.+`} # }",
    "{app=`a`} | label_format team=`cart`",
    "{app=`a`} | logfmt | team=`cart` or pin=7",
    "count_over_time({team=`cart`}[5m]) or count_over_time({team=`hidden`}[5m])",
    "absent_over_time({team=`hidden`}[5m])",
];
const HEAD: &str = "# Routes and rights

The statuses that a node with [tokens](../guides/tokens.md) returns. `tests/e2e/access/tokens/routes.rs` produces this table from the node's own
list of routes. Routes that return no tenant's logs ignore the tenant. In the last column, a read token with a selector asks for
other streams, and a second test shows that these change no answer. A 400, 404 or 415 means that the test's parameters do not suit the route.

| route | methods | right | no token | other rights | other tenant | expired | revoked | other streams |
|---|---|---|---|---|---|---|---|---|
";
