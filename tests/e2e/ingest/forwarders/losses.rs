//! No refusal, retention, restore or failover loses a record silently, or stores it twice.

use std::fs;
use std::process::Command;

use serde_json::json;

use super::delivery::{APP, bulky, host, push_new_records};
use super::harness::{
    LossyProxy, accepting, assert_arrive_once, create_key, forwarder_plan, members, start_forwarder, wait_confirmed,
    wait_delivery, wait_problem,
};
use super::problems::{restart_ahead, wait_arrival, wait_reported, wait_state};
use crate::harness::{
    Client, Mesh, Node, NodePlan, Protocol, Record, SHORT_TIMEOUT, Weight, count, eventually, now_nanos, records,
};
use crate::versions::upgrade::release_binary;

const MINUTE: u64 = 60_000_000_000;
const DAY: u64 = 24 * 60 * MINUTE;

/// Returns the number of stored records, in which one that was sent twice counts twice.
fn stored(client: &Client) -> u64 {
    let [start, end] = [now_nanos() - 100 * DAY, now_nanos() + DAY].map(|time| time.to_string());
    let reply = client.get_with("/loki/api/v1/index/stats", &[("query", APP), ("start", &start), ("end", &end)]);
    reply.expect("it answers").json()["entries"].as_u64().expect("it has a count")
}

fn wait_stored(client: &Client, wanted: u64) {
    assert_eq!(eventually(SHORT_TIMEOUT, "records arrive", || Some(stored(client)).filter(|it| *it >= wanted)), wanted);
}

/// Returns the number of records that a member has taken since its start.
fn taken(client: &Client) -> u64 {
    client.metric("logmesh_records_total").unwrap_or(0.0) as u64
}

fn set_limit(mesh: &Mesh, name: &str, value: &str) {
    let reply =
        mesh.client(0).post(&format!("/logmesh/v1/limits?tenant=default&name=limits.{name}&value={value}"), &[], b"");
    assert_eq!(reply.expect("it answers").status / 100, 2);
}

#[test]
fn refused_records_wait_block_no_others_and_arrive_once() {
    let (_turn, mesh) = (Weight::Light.turn(), members(1));
    set_limit(&mesh, "label_names_max", "1");
    let mut web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    restart_ahead(&mut web, 15 * 60);
    let mut sent = records(100);
    sent.iter_mut().step_by(2).for_each(|record| record.at = now_nanos() + 15 * MINUTE);
    Protocol::LokiJson.push_well(&web.client(), "shop", &sent);
    wait_reported(&mesh, "web", "limits.future_max");
    wait_reported(&mesh, "web", "ahead of its member's");
    wait_arrival(&mesh, "late");
    web.kill9();
    web.restart();
    let reply = web.client().post("/logmesh/v1/lines?app=shop&zone=a&copies=2&strict=true", &[], b"line").unwrap();
    assert_eq!((reply.status, taken(&mesh.client(0))), (204, 51), "{}", reply.text());

    set_limit(&mesh, "future_max", "1h");
    assert_eq!((&wait_confirmed(&web)["problems"], taken(&mesh.client(0))), (&json!([]), 101));
    wait_state(&mesh, "web", "live");
}

#[test]
fn the_records_of_a_foreign_tenant_stay_until_an_operator_gives_them_up() {
    let (_turn, mesh) = (Weight::Light.turn(), members(1));
    let mut web = NodePlan::new(mesh.directory(), "web").start();
    web.wait_ready();
    let lines = String::from_iter(bulky(1_500).into_iter().map(|record| record.line + "\n"));
    let reply = web.client().post("/logmesh/v1/lines?app=shop", &[("x-scope-orgid", "bank")], lines.as_bytes());
    assert!(reply.unwrap().status == 204 && web.terminate().success());
    let plan = forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({})));
    web = start_forwarder(plan.set("LOGMESH_FORWARD_DISK_MAX", "1MiB"));
    wait_problem(&web, "tenant bank");
    assert_arrive_once(&mesh.client(0), APP, &push_new_records(&web, 10));
    web.terminate();
    let mut member = accepting(mesh.plan("web")).start();
    assert!(!member.wait_exit(SHORT_TIMEOUT).success() && member.log().contains("have not confirmed"));

    web.restart();
    wait_reported(&mesh, "web", "tenant bank");
    assert!(mesh.client(0).try_run(&["hosts", "discard", "web"]).unwrap_err().contains("--yes"));
    mesh.client(0).run(&["hosts", "discard", "web", "--yes"]);
    wait_confirmed(&web);
    web.terminate();
    member.restart();
    eventually(SHORT_TIMEOUT, "the forwarder is not missed", || {
        mesh.client(0).json("/logmesh/v1/status")["forwarders"].is_null().then_some(())
    });
}

#[test]
fn the_retention_of_the_mesh_governs_unsent_records_and_the_own_one_confirmed_copies() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start_changed(1, &[("LOGMESH_RETENTION", "90d")], |_, plan| *plan = accepting(plan.clone()));
    let plan = forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({})));
    mesh.nodes[0].kill9();
    let mut web = plan.start();
    web.wait_ready();
    let old = |days: u64| Record { at: now_nanos() - days * DAY, line: format!("{days} days old") };
    Protocol::LokiJson.push_well(&web.client(), "shop", &[95, 60, 3].map(old));
    web.client().run(&["set", "mesh.retention", "1d", "--yes"]);
    web.client().run(&["retention", "apply", "--yes"]);
    web.kill9();
    web.restart();
    mesh.nodes[0].restart();
    wait_confirmed(&web);
    Protocol::LokiJson.push_well(&web.client(), "shop", &[old(80)]);
    wait_stored(&mesh.client(0), 4);
    // The oldest record was held, and has got the time of its release.
    eventually(SHORT_TIMEOUT, "its other copies expire", || (stored(&web.client()) == 1).then_some(()));
    assert_eq!((&wait_confirmed(&web)["problems"], &host(&mesh, "web")["notes"]), (&json!([]), &json!([])));
}

#[test]
fn a_forwarder_rejects_the_records_that_are_too_old_for_their_class_in_the_mesh() {
    let (_turn, mesh) = (Weight::Light.turn(), members(1));
    let member = mesh.client(0);
    member.run("retention set short --keep 10d --yes");
    member.run("retention set long --keep 90d --yes");
    for (class, selector) in [("short", "{app=`a`,host=`web`}"), ("long", "{app=`b`}"), ("long", "{host=`db`}")] {
        member.run(&["retention", "assign", class, "--selector", selector, "--tenant", "shop", "--yes"]);
    }
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({"tenants": ["shop"]}))));
    for (app, days, status) in [("a", 5, 204), ("a", 20, 400), ("b", 60, 204), ("c", 20, 204), ("c", 60, 400)] {
        let values = [[(now_nanos() - days * DAY).to_string(), "line".to_owned()]];
        let body = json!({"streams": [{"stream": {"app": app}, "values": values}]}).to_string();
        let reply = web.client().post("/loki/api/v1/push", &[("content-type", "application/json")], body.as_bytes());
        assert_eq!(reply.unwrap().status, status, "{app}, {days} days");
    }
    eventually(SHORT_TIMEOUT, "the others arrive", || (taken(&member) == 3).then_some(()));
    assert_eq!(wait_confirmed(&web)["refused_records"], 0);
}

#[test]
fn a_forwarder_learns_of_records_that_are_too_old_for_their_class_and_keeps_them_while_that_can_be_undone() {
    let (_turn, mut mesh) = (Weight::Light.turn(), members(1));
    let member = mesh.client(0);
    let keep = |term: &str| member.run(&["retention", "set", "short", "--keep", term, "--yes"]);
    let mut web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    let old = |days: u64| Record { at: now_nanos() - days * DAY, line: format!("{days} days old") };
    let push_unsent = |mesh: &mut Mesh, web: &mut Node, days: [u64; 2]| {
        mesh.nodes[0].kill9();
        Protocol::LokiJson.push_well(&web.client(), "shop", &days.map(old));
        web.kill9();
        mesh.nodes[0].restart();
    };
    push_unsent(&mut mesh, &mut web, [20, 2]);
    keep("10d");
    member.run(&["retention", "assign", "short", "--selector", APP, "--yes"]);
    web.restart();
    wait_stored(&member, 1);
    let delivery = wait_confirmed(&web);
    assert_eq!((&delivery["refused_records"], &delivery["problems"]), (&json!(1), &json!([])));

    push_unsent(&mut mesh, &mut web, [0, 5]);
    keep("1d");
    web.restart();
    wait_reported(&mesh, "web", "their retention");
    keep("10d");
    web.terminate();
    web.restart();
    wait_confirmed(&web);
    wait_stored(&mesh.client(0), 3);
}

#[test]
fn after_a_restore_forwarders_send_what_the_backup_lacks_once_an_operator_agrees() {
    let (_turn, mut mesh) = (Weight::Light.turn(), members(1));
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    let (mut sent, backup) = (push_new_records(&web, 300), mesh.directory().join("backup").display().to_string());
    wait_confirmed(&web);
    mesh.client(0).run(&["backup", "--to", &backup]);
    sent.extend(push_new_records(&web, 200));
    wait_confirmed(&web);
    let restore = |mesh: &Mesh| mesh.client(0).run_with_streams(&["restore", "--from", &backup]).2;
    assert!(!restore(&mesh).contains("hosts resend"), "this mesh has lost nothing");

    mesh.nodes[0].kill9();
    fs::remove_dir_all(&mesh.nodes[0].plan.data).unwrap();
    mesh.nodes[0].restart();
    let warnings = restore(&mesh);
    assert!(warnings.contains("erasures and revocations") && warnings.contains("hosts resend"), "{warnings}");
    sent.extend(push_new_records(&web, 10));
    wait_stored(&mesh.client(0), 310);
    assert!(wait_arrival(&mesh, "late").contains("hosts resend"));
    mesh.client(0).run(&["hosts", "resend", "--yes"]);
    wait_arrival(&mesh, "recent complete");
    assert_eq!((count(&mesh.client(0), APP), taken(&mesh.client(0))), (510, 210));
    assert_arrive_once(&mesh.client(0), APP, &sent);
}

#[test]
fn a_restored_mesh_misses_a_host_that_has_not_reported() {
    let (_turn, mut mesh) = (Weight::Light.turn(), members(1));
    let mut web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    let backup = mesh.directory().join("backup").display().to_string();
    mesh.client(0).run(&["backup", "--to", &backup]);
    let sent = push_new_records(&web, 10);
    wait_confirmed(&web);
    web.kill9();
    mesh.nodes[0].kill9();
    fs::remove_dir_all(&mesh.nodes[0].plan.data).unwrap();
    mesh.nodes[0].restart();
    mesh.client(0).run(&["restore", "--from", &backup]);
    mesh.client(0).run(&["hosts", "resend", "--yes"]);
    assert!(wait_arrival(&mesh, "late recent complete").contains("the forwarder web has been silent"));
    web.restart();
    wait_arrival(&mesh, "recent complete");
    assert_arrive_once(&mesh.client(0), APP, &sent);
}

#[test]
fn members_notice_that_all_their_disks_were_rolled_back() {
    let (_turn, mut mesh) = (Weight::Light.turn(), members(2));
    let mut web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    let mut sent = Vec::new();
    for script in [r#"cp -a "$0" "$0.old""#, r#"rm -r "$0" && mv "$0.old" "$0""#] {
        sent.extend(push_new_records(&web, 10));
        wait_confirmed(&web);
        wait_arrival(&mesh, "recent complete");
        web.terminate();
        for node in &mut mesh.nodes {
            node.kill9();
            assert!(Command::new("sh").args(["-c", script]).arg(&node.plan.data).status().unwrap().success());
        }
        mesh.nodes.iter_mut().for_each(|node| node.restart());
        web.restart();
    }
    eventually(SHORT_TIMEOUT, "answers warn", || wait_arrival(&mesh, "late").contains("rolled back").then_some(()));
    mesh.client(0).run(&["hosts", "resend", "--yes"]);
    wait_arrival(&mesh, "recent complete");
    assert_arrive_once(&mesh.client(0), APP, &sent);
}

#[test]
fn the_refused_records_of_a_forgotten_host_are_missed_until_an_operator_gives_them_up() {
    let (_turn, mesh) = (Weight::Light.turn(), members(1));
    set_limit(&mesh, "past_max", "1h");
    let mut web =
        start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({ "forget_after_seconds": 3 }))));
    Protocol::LokiJson.push_well(&web.client(), "shop", &[Record { at: now_nanos() - DAY, line: "old".to_owned() }]);
    wait_reported(&mesh, "web", "members refuse");
    web.kill9();
    eventually(SHORT_TIMEOUT, "it is forgotten", || {
        wait_arrival(&mesh, "late").contains("may have lost").then_some(())
    });
    assert!(mesh.client(0).json("/logmesh/v1/status")["forwarders"].to_string().contains("hosts discard"));
    mesh.client(0).run(&["hosts", "discard", "web", "--yes"]);
    wait_arrival(&mesh, "complete");
}

#[test]
fn answers_know_how_far_back_a_rule_has_dropped_lines() {
    let (_turn, mesh) = (Weight::Light.turn(), members(1));
    let member = mesh.client(0);
    member.run("rules add pings --drop --words ping");
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    for (client, days) in [(mesh.client(0), 2), (web.client(), 4)] {
        let at = now_nanos() - days * DAY;
        let [start, end] = [at - MINUTE, at + MINUTE].map(|time| time.to_string());
        let params = [("query", "{app=`shop`} |~ `^ping`"), ("start", &start), ("end", &end)];
        let warns =
            || member.get_with("/loki/api/v1/query_range", &params).unwrap().warnings().contains("a rule drops");
        assert!(!warns());
        Protocol::LokiJson.push_well(&client, "shop", &[Record { at, line: "ping 1".to_owned() }]);
        eventually(SHORT_TIMEOUT, "the answer warns", || warns().then_some(()));
    }
}

#[test]
fn sending_again_copes_with_a_new_id_aged_records_and_a_host_that_is_gone() {
    let (_turn, mesh) = (Weight::Light.turn(), members(1));
    let key = || create_key(&mesh, &json!({ "forget_after_seconds": 600 }));
    let [web, mut gone] = ["web", "gone"].map(|name| start_forwarder(forwarder_plan(&mesh, name, &key())));
    Protocol::LokiJson.push_well(&web.client(), "shop", &[Record { at: now_nanos() - DAY, line: "old".to_owned() }]);
    wait_confirmed(&web);
    mesh.client(0).run(&["hosts", "revoke", "web"]);
    fs::write(mesh.directory().join("web.key"), key()).unwrap();
    wait_state(&mesh, "web", "live");
    gone.terminate();
    set_limit(&mesh, "past_max", "1h");
    mesh.client(0).run(&["hosts", "resend", "--since", "1h", "--yes"]);
    wait_reported(&mesh, "gone", "send its records again");
    mesh.client(0).run(&["hosts", "discard", "gone", "--yes"]);
    wait_arrival(&mesh, "recent complete");
    assert_eq!(taken(&mesh.client(0)), 1);
}

#[test]
fn many_records_on_one_member_are_not_sent_again_after_a_failover() {
    let (_turn, mut mesh) = (Weight::Light.turn(), members(2));
    let mut web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    mesh.nodes[1].kill9();
    push_new_records(&web, 11_000);
    wait_delivery(&web, "one member has them", |it| it["unsent_batches"] == 0 && it["is_outdated"] == false);
    mesh.nodes[0].kill9();
    web.kill9();
    mesh.nodes[1].restart();
    web.restart();
    push_new_records(&web, 10);
    wait_delivery(&web, "the other has the new ones", |it| it["unsent_batches"] == 0 && it["is_outdated"] == false);
    mesh.nodes[0].restart();
    wait_confirmed(&web);
    assert_eq!([taken(&mesh.client(0)), taken(&mesh.client(1)), count(&mesh.client(1), APP)], [0, 10, 11_010]);
}

#[test]
fn a_kill_and_a_new_redaction_repeat_no_line() {
    let (_turn, mesh) = (Weight::Light.turn(), members(1));
    let (member, proxy) = (mesh.client(0), LossyProxy::start(mesh.nodes[0].plan.http, 0));
    let plan = forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({})));
    let mut web = start_forwarder(plan.set("LOGMESH_FORWARD_TO", &proxy.url).set("LOGMESH_FORWARD_DISCOVER", "false"));
    push_new_records(&web, 20);
    wait_confirmed(&web);
    proxy.lose_one_in(2);
    (0..2).for_each(|_| _ = push_new_records(&web, 10));
    eventually(SHORT_TIMEOUT, "they arrive", || (count(&member, APP) == 40).then_some(()));
    web.kill9();
    assert_eq!(
        member.post("/logmesh/v1/rules?name=e&action=redact&regex=[0-4]&replacement=x", &[], b"").unwrap().status,
        204
    );
    proxy.lose_one_in(0);
    web.restart();
    wait_confirmed(&web);
    assert_eq!([count(&member, APP), taken(&member)], [40, 40]);
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn forwarders_and_members_work_with_those_of_the_previous_release() {
    let (old, _turn) = (release_binary("e9e14750"), Weight::Light.turn());
    for is_member_old in [false, true] {
        let with_release = |plan: NodePlan, is_old: bool| NodePlan { binary: is_old.then(|| old.clone()), ..plan };
        let mesh = Mesh::start_changed(2, &[], |_, plan| *plan = with_release(accepting(plan.clone()), is_member_old));
        let plan = forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))).set("LOGMESH_LIMITS_FUTURE_MAX", "1h");
        let mut web = start_forwarder(with_release(plan, !is_member_old));
        assert_arrive_once(&mesh.client(0), APP, &push_new_records(&web, 50));
        Protocol::LokiJson.push_well(
            &web.client(),
            "shop",
            &[Record { at: now_nanos() + 15 * MINUTE, line: "early".to_owned() }],
        );
        wait_problem(&web, "limits.future_max");
        web.terminate();
        web = start_forwarder(with_release(web.plan.clone(), false));
        set_limit(&mesh, "future_max", "1h");
        wait_confirmed(&web);
        wait_stored(&mesh.client(0), 51);
    }
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn a_refused_forwarder_of_release_be52001_delivers_its_backlog_after_its_upgrade() {
    let (old, _turn) = (release_binary("be52001"), Weight::Light.turn());
    let mesh = members(1);
    let mut web =
        NodePlan { binary: Some(old), ..forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))) }.start();
    web.wait_ready();
    let records = push_new_records(&web, 50);
    wait_problem(&web, "upgrade this one");
    assert_eq!(count(&mesh.client(0), APP), 0);
    web.kill9();
    let _upgraded = start_forwarder(NodePlan { binary: None, ..web.plan.clone() });
    assert_arrive_once(&mesh.client(0), APP, &records);
}
