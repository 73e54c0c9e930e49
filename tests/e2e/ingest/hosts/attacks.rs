//! The attempts of a captured forwarder. `attacks.md` has a row for each.

use std::fs;
use std::path::Path;
use std::time::Instant;

use data_encoding::BASE64URL_NOPAD;
use logmesh_api::hosts::REVOKE_PATH;

use super::*;
use crate::harness::{NodePlan, Protocol, Weight, count, find_all, records};

#[test]
fn the_disk_of_a_forwarder_opens_no_other_route_and_no_mesh() {
    let _turn = Weight::Heavy.turn();
    let mesh = members(1, &[]);
    let (admin, theirs) = (mesh.client(0), records(20));
    Protocol::ALL[0].push_well(&admin, "other", &theirs);
    for rule in ["name=secret-card&action=redact&regex=4111222233334444", "name=pin&action=redact&regex=pin%3D7"] {
        let reply = admin.post(&format!("/logmesh/v1/rules?{rule}"), &[], b"").unwrap();
        assert!(reply.status < 300, "{}", reply.text());
    }
    let (key, key_file) = (create_key(&admin, &json!({})), mesh.directory().join("key"));
    fs::write(&key_file, &key).unwrap();
    let plan = NodePlan::new(mesh.directory(), "web").set("LOGMESH_FORWARD_TO", &admin.url(""));
    let mut forwarder = plan.set("LOGMESH_FORWARD_KEY_FILE", key_file.to_str().unwrap()).start();
    forwarder.wait_ready();
    let own =
        forwarder.client().post("/logmesh/v1/lines?app=own&copies=2&strict=true", &[], b"pin=7 card 4111222233334444");
    eventually(SHORT_TIMEOUT, "the line arrives", || (count(&admin, r#"{host="web"}"#) == 1).then_some(()));
    let arrived = find_all(&admin, r#"{host="web"}"#).lines.into_keys().next().unwrap();
    assert!(!arrived.contains("4111") && !arrived.contains("pin=7"), "{arrived} {}", own.unwrap().text());
    assert_eq!(count(&forwarder.client(), r#"{app="other"}"#), 0);
    forwarder.terminate();

    let saved = fs::read_to_string(forwarder.plan.data.join("forwarder.json")).unwrap();
    assert!(saved.contains("pin") && !saved.contains("secret-card") && !saved.contains("4111") && !key_file.exists());
    let disk = all_bytes(&forwarder.plan.data);
    let secret = fs::read_to_string(&mesh.secret_file).unwrap();
    for foreign in [secret.trim(), admin.authorization().unwrap().trim_start_matches("Bearer "), &key, &theirs[0].line]
    {
        assert!(!disk.windows(foreign.len()).any(|window| window == foreign.as_bytes()), "{foreign}");
    }
    let credential = saved.split('"').find(|text| text.starts_with("lmf_")).unwrap();
    for route in admin.json("/logmesh/v1/routes").as_array().unwrap() {
        let (path, right) =
            (route["path"].as_str().unwrap().replace(['{', '}', '*'], ""), route["right"].as_str().unwrap());
        if !["open", "forwarder"].contains(&right) {
            let thief = admin.with_token(credential);
            let statuses =
                [thief.get(&path).unwrap().status, thief.post(&path, &[], b"").unwrap().status, delete(&thief, &path)];
            // After 20 attempts, a 429 replaces the 401.
            assert!(statuses.iter().all(|status| [401, 405, 429].contains(status)), "{path}: {statuses:?}");
        }
    }
    assert_ne!(try_enrol(&admin, credential, "db", "again").status, 200);

    // Without the mesh secret, a node can only bring one of its own.
    let mut plan = mesh.plan("intruder");
    plan.secret_file = Some(crate::harness::write_secret(mesh.directory(), "guessed"));
    let _intruder = plan.start();
    eventually(SHORT_TIMEOUT, "the member notices", || {
        (admin.json("/logmesh/v1/status")["undecryptable_sources"] != json!([])).then_some(())
    });
    assert_eq!(admin.json("/logmesh/v1/members").as_array().unwrap().len(), 1);
    assert_eq!(count(&admin, r#"{app="other"}"#), 20);
}

#[test]
fn a_forwarder_cannot_pass_as_another_host_or_tenant() {
    let _turn = Weight::Light.turn();
    let mesh = members(1, &[]);
    let admin = mesh.client(0);
    let key = create_key(&admin, &json!({ "labels": { "env": "test" } }));
    let [db, web] = ["db", "web"].map(|host| Imitation::enrol(&admin, &key, host));
    let rule = "/logmesh/v1/rules?name=ids&action=redact&regex=%5B0-9a-f%5D%7B16%7D";
    assert!(admin.post(rule, &[], b"").unwrap().status < 300);
    let forged = [("host", "db"), ("env", "prod"), ("forwarder_id", &db.id), ("relayed_by", "gate"), ("app", "a")];
    let batches = ["default", "bank", "logmesh:audit"].map(|tenant| batch(tenant, &forged, &["forged"]));
    let answer = accepted(&web.send(&batches));
    assert_eq!((answer.refused, answer.reason.unwrap().contains("bank")), (1, true));
    let stamped = format!(r#"{{host="web", env="test", forwarder_id="{}", relayed_by=""}} | sent_host="db""#, web.id);
    assert_eq!((count(&admin, &stamped), count(&admin, r#"{app="a"}"#)), (1, 1));
    for tenant in ["bank", "logmesh:audit"] {
        let reply = admin.post("/loki/api/v1/query_range", &[("x-scope-orgid", tenant)], br#"query={app="a"}"#);
        assert_eq!(reply.unwrap().json()["data"]["result"], json!([]), "{tenant}");
    }

    // With the key, it asks for the names of a forwarder and of a member.
    for name in ["db", "DB", "a"] {
        let twin = Imitation::enrol(&admin, &key, name);
        assert_eq!(twin.host, format!("{name}~{}", twin.id));
        assert_eq!(try_enrol(&admin, &key, &twin.host, "x").status, 400);
    }
    let problems = admin.json("/logmesh/v1/status")["forwarders"]["problems"].to_string();
    assert_eq!(problems.matches("has asked for the name of another host").count(), 3, "{problems}");

    let (claims, signature) = web.credential.strip_prefix("lmf_").unwrap().split_once('.').unwrap();
    let claims = String::from_utf8(BASE64URL_NOPAD.decode(claims.as_bytes()).unwrap()).unwrap().replace("web", "db");
    let changed = format!("lmf_{}.{signature}", BASE64URL_NOPAD.encode(claims.as_bytes()));
    for token in [&changed, &key, &mesh.token("admin")] {
        let body = forwarding::encode(&caught_up(), [&batches[0][..]]);
        assert_eq!(admin.with_token(token).post(BATCHES_PATH, &[], &body).unwrap().status, 401);
    }
}

#[test]
fn keys_and_credentials_end_on_all_members() {
    let _turn = Weight::Light.turn();
    let mesh = members(2, &[]);
    let (admin, other) = (mesh.client(0), mesh.client(1));
    let once = create_key(&admin, &json!({ "hosts_max": 1 }));
    let statuses = ["first", "first", "second"].map(|nonce| try_enrol(&admin, &once, "one", nonce).status);
    assert_eq!(statuses, [200, 200, 401]);
    let two = create_key(&admin, &json!({ "name": "two", "hosts_max": 2 }));
    let [mut web, mut db] = ["web", "db"].map(|host| Imitation::enrol(&admin, &two, host));
    assert_eq!(try_enrol(&admin, &two, "third", "3").status, 403);
    let brief = create_key(&admin, &json!({ "expires": (now_nanos() + 2_000_000_000).to_string() }));
    let lasting = Imitation::enrol(&admin, &brief, "lasting");

    (web.member, db.member) = (other.with_token(&web.credential), other.with_token(&db.credential));
    let wait = |host: &Imitation, is_valid: bool| {
        let has_changed = || ((host.try_report(&caught_up()).status == 200) == is_valid).then_some(());
        eventually(SHORT_TIMEOUT, "the other member knows it", has_changed);
    };
    wait(&web, true);
    assert_eq!(admin.post(&format!("{REVOKE_PATH}?host=web"), &[], b"").unwrap().status, 200);
    wait(&web, false);
    assert_eq!(delete(&admin, &format!("{KEYS_PATH}?key=two")), 200);
    assert_eq!((try_enrol(&admin, &two, "third", "3").status, db.try_report(&caught_up()).status), (401, 200));
    assert_eq!(delete(&admin, &format!("{KEYS_PATH}?key=two&hosts=true")), 200);
    wait(&db, false);
    assert_eq!((listed(&other, "web"), listed(&other, "db")), (Value::Null, Value::Null));

    let is_expired = || admin.json(KEYS_PATH).to_string().contains("expired").then_some(());
    eventually(SHORT_TIMEOUT, "the key expires", is_expired);
    assert!(try_enrol(&admin, &brief, "late", "4").text().contains("expired"));
    lasting.report(&caught_up());
}

#[test]
fn a_forwarder_cannot_pass_its_limits() {
    let _turn = Weight::Light.turn();
    let mesh = members(2, &[]);
    let admin = mesh.client(0);
    let large = || batch("default", &[("app", "a")], &vec!["x".repeat(1_000); 200]);
    let stored = |host: &Imitation| (0..50).take_while(|_| host.send(&[large()]).status == 200).count();

    let (slow, began) =
        (Imitation::enrol(&admin, &create_key(&admin, &json!({ "host_rate_bytes": 50_000 })), "slow"), Instant::now());
    assert!(stored(&slow) as u64 <= 3 + began.elapsed().as_secs().div_ceil(4));
    let refusal = slow.send(&[large()]);
    assert!(refusal.status == 429 && refusal.header("retry-after").is_some(), "{}", refusal.text());

    let key = create_key(&admin, &json!({ "host_daily_bytes": 500_000, "daily_bytes": 700_000 }));
    let [mut first, second, third] = ["first", "second", "third"].map(|host| Imitation::enrol(&admin, &key, host));
    let day = now_nanos() / 86_400_000_000_000;
    let counts = [&first, &second, &third].map(stored);
    first.member = mesh.client(1).with_token(&first.credential);
    let is_refused = || (first.send(&[]).status == 429 || now_nanos() / 86_400_000_000_000 != day).then_some(());
    eventually(SHORT_TIMEOUT, "the volume follows the host", is_refused);
    if now_nanos() / 86_400_000_000_000 == day {
        assert_eq!(counts, [3, 1, 0]);
        assert!(listed(&admin, "first")["notes"].to_string().contains("a day for each host"));
    }
    first.report(&caught_up());
    Protocol::ALL[0].push_well(&admin, "other", &records(5));
}

#[test]
fn malformed_batches_are_refused_in_little_memory() {
    let _turn = Weight::Heavy.turn();
    let mesh = members(1, &[]);
    let admin = mesh.client(0);
    let key = create_key(&admin, &json!({ "host_rate_bytes": 1u64 << 40 }));
    let (web, before) = (Imitation::enrol(&admin, &key, "web"), mesh.nodes[0].memory("VmRSS"));
    let good = plain_batch("default", &[("app", "a")], now(), &["good"]);
    let empty = vec![Bytes::from_static(&[0, 0]); 2_000_000];
    let parts = logmesh_base::batch::encode(&SegmentId::from_bytes(&[0; SegmentId::BYTES]), 0, "default", &empty);
    let not_text = [&good[..good.len() - 1], &[0xff]].concat();
    let (pack, zeros) = (logmesh_store::pack, logmesh_store::pack(&vec![0; 8 << 20]));
    let claim = |bytes: u32| Bytes::from([&bytes.to_le_bytes()[..], &[0xff; 40_000]].concat());
    let cases = [
        Bytes::new(),
        claim(u32::MAX),
        claim(8 << 20),
        zeros.clone(),
        pack(&parts),
        pack(&not_text),
        pack(&good[..40]),
    ];
    std::thread::scope(|scope| {
        for host in (0..16).map(|at| Imitation::enrol(&admin, &key, &format!("h{at}"))) {
            let cases = &cases;
            scope.spawn(move || {
                for (at, case) in cases.iter().enumerate() {
                    let send = || Some(host.send(std::slice::from_ref(case))).filter(|reply| reply.status != 429);
                    let answer = accepted(&eventually(SHORT_TIMEOUT, "the member has memory", send));
                    assert!(answer.refused > 0 && answer.reason.unwrap().contains("malformed"), "{at}");
                }
            });
        }
    });
    assert_eq!(web.send(&vec![zeros; 200]).status, 413);
    assert_eq!(web.send(&[pack(&good), pack(&not_text)]).status, 413);
    for body in
        [&b""[..], b"\xff\xff\xff\xff{}", b"\x02\0\0\0[[", &forwarding::encode(&caught_up(), vec![&b""[..]; 5_000])]
    {
        assert_eq!(web.member.post(BATCHES_PATH, &[], body).unwrap().status, 400);
    }
    assert_eq!(web.member.post(BATCHES_PATH, &[], &vec![0; 10 << 20]).unwrap().status, 413);
    let grown = mesh.nodes[0].memory("VmHWM").saturating_sub(before);
    assert!(grown < 200 << 20, "{} MiB", grown >> 20);
    assert_eq!((accepted(&web.send(&[Bytes::new(), pack(&good)])).refused, count(&admin, r#"{app="a"}"#)), (1, 1));
}

#[test]
fn a_forwarder_cannot_vouch_for_the_future_or_plant_text() {
    let _turn = Weight::Light.turn();
    let mesh = members(1, &[]);
    let admin = mesh.client(0);
    let web = Imitation::enrol(&admin, &create_key(&admin, &json!({})), "web");
    let (version, huge) = ("<b>\x1b[2J1.0".to_owned(), u64::MAX);
    web.report(&Report {
        version,
        caught_up: Some(Timestamp::MAX),
        unsent_bytes: huge,
        retention_seconds: huge,
        ..Report::default()
    });
    let row = listed(&admin, "web");
    assert_eq!(row["version"], "b2J1.0");
    assert!(logmesh_logql::parse_timestamp(row["included_until"].as_str().unwrap()).unwrap() <= now());
    web.report(&Report {
        caught_up: Some(Timestamp::MIN),
        oldest_unsent: Some(Timestamp::MIN),
        lost_batches: huge,
        ..Report::default()
    });
    assert_eq!(admin.json("/logmesh/v1/status")["forwarders"]["states"]["late"], 1);
    assert_eq!(try_enrol(&admin, &create_key(&admin, &json!({})), "<script>", "1").status, 400);
}

fn all_bytes(directory: &Path) -> Vec<u8> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { all_bytes(&path) } else { fs::read(path).unwrap() }).collect()
}
