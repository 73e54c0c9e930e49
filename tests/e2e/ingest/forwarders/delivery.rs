//! Each line that a forwarder has acknowledged reaches the members once.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use super::harness::{
    LossyProxy, accepting, assert_arrive_once, collecting, create_key, forwarder_plan, members, start_forwarder,
    url_of, wait_confirmed, wait_delivery, wait_problem,
};
use crate::harness::{
    Client, FaultyDisk, LONG_TIMEOUT, Mesh, Node, Protocol, Record, SHORT_TIMEOUT, Weight, count, eventually, find_all,
    records,
};

pub(super) const APP: &str = r#"{app="shop"}"#;

pub(super) fn push_new_records(node: &Node, count: usize) -> Vec<Record> {
    let sent = records(count);
    assert_eq!(Protocol::LokiJson.push_well(&node.client(), "shop", &sent), 1);
    sent
}

/// Returns records of 1 KiB that hardly compress.
pub(crate) fn bulky(count: usize) -> Vec<Record> {
    let pad = |mut record: Record| {
        let mut noise = [0; 768];
        blake3::Hasher::new().update(record.line.as_bytes()).finalize_xof().fill(&mut noise);
        record.line += &data_encoding::BASE64.encode(&noise);
        record
    };
    records(count).into_iter().map(pad).collect()
}

pub(super) fn host(mesh: &Mesh, name: &str) -> Value {
    let hosts = mesh.client(0).json("/logmesh/v1/hosts");
    hosts.as_array().expect("hosts are a list").iter().find(|host| host["name"] == name).cloned().unwrap_or_default()
}

#[test]
fn the_status_counts_each_acknowledged_push_at_once() {
    let _turn = Weight::Light.turn();
    let mut mesh = members(1);
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    wait_delivery(&web, "it has enrolled", |delivery| delivery["member"].is_string());
    mesh.nodes[0].kill9();
    for pushes in 1..=5 {
        push_new_records(&web, 1);
        let delivery = wait_delivery(&web, "it has counted", |delivery| delivery["is_outdated"] == false);
        assert_eq!(delivery["unconfirmed_batches"], pushes);
    }
}

#[test]
fn the_status_says_if_a_slow_disk_delays_its_count() {
    let _turn = Weight::Light.turn();
    let mesh = members(1);
    let disk = FaultyDisk::new(mesh.directory());
    let web = start_forwarder(disk.beneath(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({})))));
    // The job stands still while it saves which batches are confirmed.
    disk.fail(&["sync 4000 /"]);
    eventually(LONG_TIMEOUT, "the count is outdated", || {
        push_new_records(&web, 1);
        (0..10).any(|_| web.client().json("/logmesh/v1/status")["forwarding"]["is_outdated"] == true).then_some(())
    });
    disk.fail(&[]);
    wait_confirmed(&web);
}

#[test]
fn a_forwarder_enrols_over_tls_and_delivers_under_its_name() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start_secure(|_| ());
    let key = create_key(&mesh, &json!({ "labels": { "env": "prod" } }));
    let mut web = start_forwarder(forwarder_plan(&mesh, "web", &key));
    let mut sent = push_new_records(&web, 100);
    assert_arrive_once(&mesh.client(0), r#"{app="shop", host="web", env="prod"}"#, &sent);
    assert_eq!(wait_confirmed(&web)["problems"], json!([]));

    assert!(!mesh.directory().join("web.key").exists(), "the key is deleted");
    let file = web.plan.data.join("forwarder.json");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!fs::read_to_string(&file).unwrap().contains(key.split('.').next().unwrap()));
    let own = find_all(&web.client(), APP);
    assert!(own.lines.len() == 100 && own.warnings.concat().contains("only the logs that this host"), "{own:?}");
    for path in ["leave", "forget?node=a", "enrolment", "hosts/revoke?host=a", "restore/state", "forward/enrol"] {
        let reply = web.client().post(&format!("/logmesh/v1/{path}"), &[], b"{}").unwrap();
        assert!(reply.status == 409 && reply.text().contains("is a forwarder"), "{path}: {}", reply.text());
    }

    sent.extend(push_new_records(&web, 100));
    assert!(web.terminate().success());
    assert_eq!((count(&mesh.client(0), APP), &host(&mesh, "web")["state"]), (200, &json!("stopped")));
    web.restart();
    let delivery = wait_delivery(&web, "it reports again", |delivery| delivery["member"].is_string());
    assert_eq!(
        (&delivery["unconfirmed_batches"], &delivery["sent_bytes"]),
        (&json!(0), &json!(0)),
        "nothing is repeated"
    );
    web.assert_no_panic();
}

#[test]
fn lost_answers_and_kills_repeat_no_line() {
    let _turn = Weight::Light.turn();
    let mut mesh = members(1);
    let proxy = LossyProxy::start(mesh.nodes[0].plan.http, 2);
    let plan = forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({ "hosts_max": 1 })));
    let mut web = start_forwarder(plan.set("LOGMESH_FORWARD_TO", &proxy.url).set("LOGMESH_FORWARD_DISCOVER", "false"));
    let mut sent = Vec::new();
    for round in 0..4 {
        sent.extend(push_new_records(&web, 200));
        let killed = if round % 2 == 0 { &mut web } else { &mut mesh.nodes[0] };
        killed.kill9();
        killed.restart();
    }
    proxy.lose_one_in(1);
    sent.extend(push_new_records(&web, 200));
    wait_problem(&web, "no member has taken");
    proxy.lose_one_in(0);
    wait_confirmed(&web);
    assert_arrive_once(&mesh.client(0), r#"{app="shop", host="web"}"#, &sent);
    assert!(proxy.lost() > 3);
}

#[test]
fn batches_on_one_member_are_kept_until_a_second_one_has_them() {
    let _turn = Weight::Light.turn();
    let mut mesh = members(2);
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    let mut sent = Vec::new();
    let mut strictly = |copies: u8| {
        sent.extend(records(10));
        let parameters = format!("copies={copies}&strict=true");
        let reply = Protocol::LokiJson.push(&web.client(), "shop", &sent[sent.len() - 10..], &parameters).unwrap();
        (reply.status, reply.copies())
    };
    eventually(SHORT_TIMEOUT, "two members confirm", || (strictly(3) == (204, 3)).then_some(()));
    mesh.nodes[1].kill9();
    eventually(SHORT_TIMEOUT, "one member takes them", || (strictly(2) == (204, 2)).then_some(()));
    assert_eq!(strictly(3), (503, 2));
    assert_ne!(
        wait_delivery(&web, "all is sent", |delivery| delivery["unsent_batches"] == 0)["unconfirmed_batches"],
        0
    );

    // The only member with these batches is lost for good.
    mesh.nodes[0].kill9();
    mesh.nodes[1].restart();
    assert_arrive_once(&mesh.client(1), APP, &sent);
    mesh.nodes[0].restart();
    wait_confirmed(&web);
    assert_arrive_once(&mesh.client(0), APP, &sent);
}

#[test]
fn the_budget_deletes_only_confirmed_records() {
    let _turn = Weight::Light.turn();
    let mut mesh = members(1);
    let plan = forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({})));
    let web = start_forwarder(plan.set("LOGMESH_FORWARD_DISK_MAX", "1MiB"));
    mesh.nodes[0].kill9();
    let mut sent = Vec::new();
    let mut try_push = || {
        let more = bulky(100);
        let reply = Protocol::LokiJson.push(&web.client(), "shop", &more, "").unwrap();
        sent.extend(more.into_iter().filter(|_| reply.status == 204));
        reply
    };
    let refused = eventually(SHORT_TIMEOUT, "the budget is full", || Some(try_push()).filter(|it| it.status != 204));
    assert!(refused.status == 507 && refused.text().contains("forward.disk_max"), "{}", refused.text());
    wait_problem(&web, "fill forward.disk_max");

    mesh.nodes[0].restart();
    for _ in 0..10 {
        eventually(SHORT_TIMEOUT, "there is room again", || (try_push().status == 204).then_some(()));
    }
    assert_arrive_once(&mesh.client(0), APP, &sent);
    eventually(SHORT_TIMEOUT, "old records are deleted", || (count(&web.client(), APP) < 1_100).then_some(()));
    assert_eq!(wait_confirmed(&web)["lost_batches"], 0);
}

#[test]
fn limits_of_the_key_and_of_the_tenant_only_delay_records() {
    let _turn = Weight::Light.turn();
    for (terms, limit) in
        [(json!({ "host_rate_bytes": 100_000 }), None), (json!({}), Some("name=limits.bytes_per_second&value=100KiB"))]
    {
        let mesh = members(1);
        if let Some(limit) = limit {
            let reply = mesh.client(0).post(&format!("/logmesh/v1/limits?tenant=default&{limit}"), &[], b"").unwrap();
            assert_eq!(reply.status / 100, 2, "{}", reply.text());
        }
        let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &terms)));
        let mut sent = Vec::new();
        eventually(SHORT_TIMEOUT, "a limit holds records back", || {
            let more = bulky(400);
            Protocol::LokiJson.push_well(&web.client(), "shop", &more);
            sent.extend(more);
            let is_held = |delivery: &Value| web.log().contains("answered 429") || delivery["problems"] != json!([]);
            let has_arrived = || count(&mesh.client(0), APP) == sent.len() as u64;
            Some(wait_delivery(&web, "they arrive or wait", |it| is_held(it) || has_arrived())).filter(is_held)
        });
        assert_arrive_once(&mesh.client(0), APP, &sent);
        assert_eq!(wait_confirmed(&web)["refused_records"], 0);
    }
}

#[test]
fn a_short_lived_forwarder_sends_its_last_lines_when_it_stops() {
    let _turn = Weight::Light.turn();
    let mesh = members(1);
    let (key, log) = (create_key(&mesh, &json!({ "forget_after_seconds": 600 })), mesh.directory().join("shop.log"));
    fs::write(&log, "").unwrap();
    let mut web = start_forwarder(collecting(forwarder_plan(&mesh, "web", &key), &log));
    fs::write(&log, "a line\nthe last line has no end").unwrap();
    assert!(web.terminate().success());
    assert_eq!((count(&mesh.client(0), r#"{host="web"}"#), &host(&mesh, "web")["state"]), (2, &json!("stopped")));
}

#[test]
fn a_forwarder_counts_as_stopped_only_if_it_has_read_its_files() {
    let _turn = Weight::Light.turn();
    let mesh = members(1);
    let (key, log) = (create_key(&mesh, &json!({})), mesh.directory().join("shop.log"));
    fs::write(&log, "").unwrap();
    // The key does not allow this tenant, which blocks collection.
    let plan = collecting(forwarder_plan(&mesh, "web", &key), &log).set("LOGMESH_COLLECT_TENANT", "bank");
    let mut web = start_forwarder(plan);
    fs::write(&log, "a line\nanother line\nan unfinished").unwrap();
    assert!(web.terminate().success());
    assert_ne!(host(&mesh, "web")["state"], "stopped");
    web.plan.settings.pop();
    web.restart();
    assert!(web.terminate().success());
    let lines = find_all(&mesh.client(0), r#"{host="web"}"#).lines;
    assert!(lines.contains_key("a line") && host(&mesh, "web")["state"] == "stopped", "{lines:?}");
}

#[test]
fn a_newer_key_brings_the_replaced_certificate_of_a_member() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start_secure(|_| ());
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    let id = host(&mesh, "web")["id"].clone();
    mesh.nodes[0].kill9();
    mesh.nodes[0].plan.tls = Some(crate::harness::Certificate::generate(&mesh.directory().join("replaced")));
    mesh.nodes[0].restart();
    let sent = push_new_records(&web, 10);
    wait_problem(&web, "put a newer enrolment key");
    fs::write(mesh.directory().join("web.key"), create_key(&mesh, &json!({}))).unwrap();
    assert_arrive_once(&mesh.client(0), &format!("{{forwarder_id={id}}}"), &sent);
}

#[test]
fn the_terms_apply_before_records_reach_the_disk() {
    let _turn = Weight::Light.turn();
    let mesh = members(1);
    let rule = |name: &str| {
        let path = format!("/logmesh/v1/rules?name={name}&action=redact&regex={name}-[0-9]%2B&replacement=hidden");
        assert_eq!(mesh.client(0).post(&path, &[], b"").unwrap().status, 204);
    };
    rule("card");
    let mut web = forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({ "tenants": ["default", "shop"] }))).start();
    web.wait_ready();
    let client = web.client();
    let push = |tenant, line: &str| {
        client.post("/logmesh/v1/lines?app=shop", &[("x-scope-orgid", tenant)], line.as_bytes()).unwrap()
    };
    assert_eq!(push("default", "paid with card-4711").status, 204);
    assert_eq!(Vec::from_iter(find_all(&client, APP).lines.into_keys()), ["paid with hidden"]);
    let foreign = push("bank", "line");
    assert!(foreign.status == 403 && foreign.text().contains("allows default, shop"), "{}", foreign.text());
    assert_eq!(push("shop", "line").status, 204);

    rule("pin");
    eventually(SHORT_TIMEOUT, "a new rule applies", || {
        push("default", "typed pin-1");
        find_all(&client, APP).lines.contains_key("typed hidden").then_some(())
    });
}

#[test]
fn a_revoked_forwarder_keeps_its_records_until_it_has_a_new_key() {
    let _turn = Weight::Light.turn();
    let mesh = members(1);
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    assert_eq!(mesh.client(0).post("/logmesh/v1/hosts/revoke?host=web", &[], b"").unwrap().status, 200);
    let sent = push_new_records(&web, 50);
    wait_problem(&web, "put a new enrolment key");
    assert_eq!(count(&mesh.client(0), APP), 0);
    fs::write(mesh.directory().join("web.key"), create_key(&mesh, &json!({}))).unwrap();
    assert_arrive_once(&mesh.client(0), APP, &sent);
}

#[test]
fn twenty_forwarders_deliver_each_line_once_through_kills_and_a_replaced_member() {
    let _turn = Weight::Alone.turn();
    let mut mesh = members(3);
    let proxies = Vec::from_iter(mesh.nodes.iter().map(|node| LossyProxy::start(node.plan.http, 5)));
    let (key, urls) = (create_key(&mesh, &json!({})), Vec::from_iter(proxies.iter().map(|proxy| proxy.url.as_str())));
    let start = |number: usize| {
        let plan = forwarder_plan(&mesh, &format!("web{number}"), &key);
        // Half of them learn the other members from the first one.
        let through_proxies = plan.clone().set("LOGMESH_FORWARD_TO", &urls.join(","));
        if number.is_multiple_of(2) { plan } else { through_proxies.set("LOGMESH_FORWARD_DISCOVER", "false") }.start()
    };
    let mut forwarders = Vec::from_iter((0..20).map(start));
    let members = forwarders.iter().map(|node| wait_delivery(node, "it has enrolled", |it| it["member"].is_string()));
    let direct = Vec::from_iter(members.map(|delivery| delivery["member"].clone()).step_by(2));
    assert!(direct.iter().any(|member| *member != url_of(&mesh.nodes[0].plan)), "they spread");

    let (clients, is_over) = (Vec::from_iter(forwarders.iter().map(Node::client)), AtomicBool::new(false));
    let sent = thread::scope(|scope| {
        let writer = scope.spawn(|| write_until(&clients, &is_over));
        let faults = scope.spawn(|| cause_faults(&mut mesh, &mut forwarders)).join();
        is_over.store(true, Ordering::Relaxed);
        faults.and(writer.join()).unwrap()
    });
    for forwarder in &forwarders {
        assert_eq!(wait_confirmed(forwarder)["lost_batches"], 0);
        forwarder.assert_no_panic();
    }
    assert!(proxies.iter().map(LossyProxy::lost).sum::<u64>() > 20);
    for at in mesh.running() {
        eventually(LONG_TIMEOUT, "answers are complete", || find_all(&mesh.client(at), APP).complete.then_some(()));
        assert_arrive_once(&mesh.client(at), APP, &sent);
    }
}

/// Pushes to the forwarders in turn, and repeats each push until it is acknowledged. Returns all records.
fn write_until(clients: &[Client], is_over: &AtomicBool) -> Vec<Record> {
    let mut sent = Vec::new();
    for client in clients.iter().cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
        let more = records(10);
        let push = || Protocol::LokiJson.push(client, "shop", &more, "").ok().filter(|reply| reply.status == 204);
        eventually(LONG_TIMEOUT, "a forwarder takes a push", push);
        sent.extend(more);
        thread::sleep(Duration::from_millis(20));
    }
    sent
}

fn cause_faults(mesh: &mut Mesh, forwarders: &mut [Node]) {
    let wait_for_traffic = |client: Client| {
        let before = count(&client, APP);
        eventually(LONG_TIMEOUT, "further records arrive", || (count(&client, APP) > before + 200).then_some(()));
    };
    for at in 0..3 {
        mesh.nodes[at].kill9();
        for forwarder in forwarders.iter_mut().skip(at).step_by(5) {
            forwarder.kill9();
            forwarder.restart();
        }
        wait_for_traffic(mesh.client((at + 1) % 3));
        mesh.nodes[at].restart();
    }
    // Confirmed records have two copies, so the disk of one member can be lost.
    mesh.nodes[0].kill9();
    let mut successor = accepting(mesh.plan("d"));
    successor.arguments.extend(["--replace".to_owned(), "a".to_owned()]);
    mesh.wait_member(1, "a", "away");
    mesh.nodes.push(successor.start());
    mesh.nodes[3].wait_ready();
    wait_for_traffic(mesh.client(3));
}

#[test]
fn each_namespace_reaches_its_tenant_although_another_is_not_allowed() {
    let (_turn, mesh) = (Weight::Light.turn(), members(1));
    let (key, root) = (create_key(&mesh, &json!({ "tenants": ["shop", "bank"] })), mesh.directory().join("root"));
    for namespace in ["alien", "bank", "shop"] {
        let directory = root.join(format!("var/log/pods/{namespace}_web_1/main"));
        fs::create_dir_all(&directory).expect("the directory is ours");
        let line = format!("{} stdout F from {namespace}\n", jiff::Timestamp::now());
        fs::write(directory.join("0.log"), line).expect("the file can be written");
    }
    let plan = forwarder_plan(&mesh, "web", &key).set("LOGMESH_COLLECT_ROOT", &root.to_string_lossy());
    let plan = plan.set("LOGMESH_COLLECT_ENABLED", "true").set("LOGMESH_COLLECT_NAMESPACE_TENANTS", "true");
    let web = start_forwarder(plan.set("KUBERNETES_SERVICE_HOST", ""));
    for tenant in ["bank", "shop"] {
        let query = format!(r#"{{namespace="{tenant}"}}"#);
        eventually(SHORT_TIMEOUT, &query, || {
            let params = [("query", query.as_str())];
            let request =
                mesh.client(0).agent().get(mesh.client(0).url("/loki/api/v1/query_range")).query_pairs(params);
            let request = request.header("Authorization", mesh.client(0).authorization()?);
            let answer = request.header("X-Scope-OrgID", tenant).call().ok()?.body_mut().read_to_string().ok()?;
            answer.contains(&format!("from {tenant}")).then_some(())
        });
    }
    let blocked = || web.client().json("/logmesh/v1/status")["collect"]["blocked"].to_string();
    eventually(SHORT_TIMEOUT, "the third is named", || blocked().contains("in the tenant alien").then_some(()));
}
