//! The commands for forwarders with real nodes, without systemd. `packages/debian.sh` tests them with it.

use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, chown};
use std::process::Stdio;

use serde_json::{Value, json};

use crate::harness::{LONG_TIMEOUT, Mesh, Protocol, Weight, eventually, free_address, is_root, records, run_logmesh};
use crate::mesh::joining::{CONFIG, Host, SELECTOR};

#[test]
fn an_invited_host_sends_its_earlier_logs_until_it_is_revoked() {
    let _turn = Weight::Light.turn();
    let (a, mut web) = (member(), Host::start("web", "# a comment"));
    Protocol::Lines.push_well(&web.node.client(), "before", &records(10));
    if is_root() {
        chown(&web.node.plan.data, Some(65534), Some(65534)).expect("root can change owners");
    }
    let (url, key) = invite(&a);
    assert!(web.join(&url, &key, &["--dry-run"]).is_ok() && !web.read(CONFIG).contains("forward"));
    let said = web.join(&url, &key, &[]).expect("web joins");
    assert!(said.contains("Enrolled as web") && !said.contains("secret"), "{said}");
    assert!(web.read(CONFIG).contains("# a comment") && !web.read(CONFIG).contains(&key[..40]));
    let metadata = |name| fs::metadata(web.file(name)).expect("the file exists");
    let credential = metadata("web/forwarder.json");
    assert_eq!((credential.mode() & 0o777, credential.uid()), (0o600, metadata("web").uid()));
    web.restart();
    a.wait_lines(10);
    wait_said(&web, &["status", "--check"], "known to the mesh as web; queries here search only this host");
    wait_said(&a, &["status", "--check"], "forwarders: 1 live");
    let listed = a.run(&["hosts", "--sort", "role"]).expect("the member answers");
    let rows = Vec::from_iter(listed.lines().map(|row| row.split_whitespace().take(3).collect::<Vec<_>>().join(" ")));
    assert_eq!(rows, ["NAME ROLE STATE", "a member live", "web forwarder live"]);
    assert!(web.run(&["invite"]).expect_err("it has no secret").contains("is a forwarder"));
    Host::start("other", "").assert_refused(&url, &key, "has not enrolled");

    assert!(a.run(&["hosts", "revoke", "nobody"]).expect_err("it is unknown").contains("no forwarder has this name"));
    assert!(a.run(&["hosts", "revoke", "web"]).expect("it is known").contains("forwarder web"));
    assert_eq!(hosts(&a, "forwarder"), [] as [Value; 0]);
    eventually(LONG_TIMEOUT, "the forwarder reports its revocation", || web.run(&["status", "--check"]).err());
    Protocol::Lines.push_well(&web.node.client(), "before", &records(5));
    let (url, key) = invite(&a);
    web.join(&url, &key, &[]).expect("a new key brings it back");
    web.restart();
    a.wait_lines(15);
}

#[test]
fn a_key_has_its_terms_and_serves_many_hosts_over_tls() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start_secure(|_| ());
    let (url, token) = (mesh.client(0).url(""), mesh.token("admin"));
    let run = |line: &str| {
        let target = ["--node", &url, "--ca", &mesh.certificate().cert, "--token", &token];
        let (status, out, said) = run_logmesh(&Vec::from_iter(line.split(' ').chain(target)));
        if status.success() { Ok(out) } else { Err((status.code(), said)) }
    };
    let terms = "--name web --tenant shop,cart --label env=prod --expires 2d --hosts-max 5 --relays --takes-over \
                 --forget-after 1h --host-rate 1MiB --host-daily 2GiB --daily 3GiB";
    let key = run(&format!("enrolment create {terms}")).expect("the terms are valid");
    for bad in ["--host-rate 0", "--hosts-max 0", "--label env", "--label host=a", "--tenant a/b", "--expires 0s"] {
        assert_eq!(run(&format!("enrolment create {bad}")).expect_err(bad).0, Some(2), "{bad}");
    }
    let (one, two, late) = (Host::start("one", ""), Host::start("two", ""), Host::start("late", ""));
    fs::write(one.file("key"), &key).expect("the directory is writable");
    one.run(&["join", &url, "--key-file", &one.file("key").display().to_string()])
        .expect("the key has the certificate");
    // Without the certificates in the key, and without a scheme.
    let (bare, address) = (key.split('.').next().unwrap_or_default(), url.trim_start_matches("https://"));
    two.assert_refused(address, bare, "certificate");
    let mut join = two.command(&["join", address, "-", "--members-ca", &mesh.certificate().cert]);
    let mut join = join.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("the binary starts");
    writeln!(join.stdin.take().expect("it is piped"), "{bare}").expect("the command reads");
    assert!(join.wait().expect("it is our child").success() && two.read("members-ca.pem").contains("CERTIFICATE"));

    let listed: Value = serde_json::from_str(&run("enrolment list --json").expect("it is listed")).expect("it is JSON");
    let expected = json!({"name": "web", "labels": {"env": "prod"}, "hosts": 2, "hosts_max": 5, "relays": true,
        "takes_over": true, "forget_after_seconds": 3600, "host_rate_bytes": 1 << 20, "host_daily_bytes": 2_u64 << 30,
        "daily_bytes": 3_u64 << 30, "tenants": ["shop", "cart"]});
    expected.as_object().into_iter().flatten().for_each(|(name, value)| assert_eq!(&listed[0][name], value, "{name}"));
    assert!(run("enrolment list").is_ok_and(|list| list.contains("2 of 5") && !list.contains(bare)));
    assert!(run(&format!("enrolment revoke {}", key.trim())).is_ok_and(|said| said.contains("2 hosts can still send")));
    late.assert_refused(&url, key.trim(), "revoked");
    assert_eq!(run("hosts env=prod").map(|list| list.lines().count()), Ok(3));
    assert!(run("enrolment revoke web --hosts").is_ok_and(|said| said.contains("with its 2 hosts")));
    assert_eq!(run("hosts forwarder --json"), Ok("[]\n".to_owned()));
}

#[test]
fn a_wrong_address_or_key_changes_nothing() {
    let _turn = Weight::Light.turn();
    let (a, web) = (member(), Host::start("web", ""));
    let (url, key) = invite(&a);
    let settings = format!("{}http = \"{}\"\n", web.read(CONFIG), web.node.plan.http);
    fs::write(web.file(CONFIG), settings).expect("the directory is writable");
    let (closed, own) = (format!("http://{}", free_address()), web.node.client().url(""));
    for (url, key, reason) in [
        (&url, &key[..key.len() - 1], "has not enrolled"),
        (&url, &key[4..], "needs an enrolment key"),
        (&closed, &key, "has not enrolled"),
        (&own, &key, "is the node of this host"),
        (&url.replace("http", "ftp"), &key, "is not the address of a member"),
    ] {
        web.assert_refused(url, key, reason);
    }
    assert!(web.run(&["invite", "--forwarder"]).expect_err("it has no tokens").contains("tokens"));
    let hiding = Host::start("hiding", "");
    Protocol::Lines.push_well(&hiding.node.client(), "before", &records(1));
    hiding.run(&["delete", SELECTOR, "--since", "1h", "--yes"]).expect("the line is deleted");
    hiding.assert_refused(&url, &key, "has delete requests");
    web.join(&url, &key, &[]).expect("the key is still unused");
}

#[test]
fn a_member_becomes_a_forwarder_and_a_member_again_with_all_records() {
    let _turn = Weight::Light.turn();
    let (mut a, mut b) = (member(), Host::start("b", ""));
    let invitation = a.invite("10m");
    b.join(&invitation.address, &invitation.token, &[]).expect("b joins");
    assert!(invitation.succeeds());
    Protocol::Lines.push_well(&b.node.client(), "before", &records(10));
    a.restart();
    b.restart();
    a.wait_lines(10);

    let (url, key) = invite(&a);
    b.assert_refused(&url, &key, "--yes");
    let said = b.join(&url, &key, &["--yes"]).expect("b leaves and enrols");
    assert!(said.contains("Enrolled as b,") && said.contains("has seen the mesh secret"), "{said}");
    assert!(!b.file("secret").exists());
    b.restart();
    Protocol::Lines.push_well(&b.node.client(), "before", &records(5));
    a.wait_lines(15);
    b.wait_lines(5);

    a.node.signal("STOP");
    Protocol::Lines.push_well(&b.node.client(), "before", &records(1));
    b.assert_refused(&free_address().to_string(), &"0".repeat(32), "members have not confirmed");
    a.node.signal("CONT");
    a.wait_lines(16);
    let invitation = a.invite("10m");
    let said = b.join(&invitation.address, &invitation.token, &[]).expect("b joins again");
    assert!(invitation.succeeds() && said.contains("logmesh hosts revoke b"), "{said}");
    b.restart();
    b.wait_lines(16);
    assert_eq!(hosts(&a, "member live").len(), 2);
    a.run(&["hosts", "revoke", "b"]).expect("the name means the forwarder");
}

#[test]
fn a_silent_forwarder_fails_the_check_and_strict_queries() {
    let _turn = Weight::Light.turn();
    let (a, mut web) = (member(), Host::start("web", ""));
    let (url, key) = invite(&a);
    web.join(&url, &key, &[]).expect("web joins");
    web.restart();
    let strict = ["query", SELECTOR, "--strict=forwarders"];
    wait_said(&a, &["hosts", "web"], "live");
    Protocol::Lines.push_well(&web.node.client(), "before", &records(3));
    assert_eq!(a.run(&strict).expect("it waits for the report").matches("app=\"before\"").count(), 3);

    web.node.kill9();
    let said = eventually(LONG_TIMEOUT, "the check fails", || a.run(&["status", "--check"]).err());
    assert!(said.contains("forwarders: 1 silent") && said.contains("web"), "{said}");
    let refused = a.command(&strict).output().expect("the binary starts");
    assert_eq!((refused.status.code(), refused.stdout.len()), (Some(4), 0));
    let said = a.run(&["query", SELECTOR, "--strict"]).expect("the members have answered");
    assert!(said.contains("the forwarder web has been silent"), "{said}");
    a.run(&["delete", SELECTOR, "--since", "1h", "--yes", "--now"]).expect("the lines are erased");
    wait_said(&a, &["delete", "--status"], "A forwarder keeps the records of its own host");
}

fn member() -> Host {
    Host::start("a", "[http]\nauth = \"tokens\"\n[forward]\nreport_interval = \"300ms\"\n[mesh]\ncopies = 1")
}

/// Returns the address and the key of the command that `logmesh invite --forwarder` prints.
fn invite(member: &Host) -> (String, String) {
    let said = member.run(&["invite", "--forwarder"]).expect("the member has tokens");
    let command = said.lines().find_map(|line| line.trim().strip_prefix("sudo logmesh join ")?.split_once(' '));
    command.map(|(url, key)| (url.to_owned(), key.to_owned())).expect("it prints a command")
}

fn hosts(member: &Host, words: &str) -> Vec<Value> {
    serde_json::from_str(&member.run(&["hosts", words, "--json"]).expect("the member answers")).expect("it is JSON")
}

fn wait_said(host: &Host, arguments: &[&str], text: &str) {
    eventually(LONG_TIMEOUT, text, || host.run(arguments).ok().filter(|said| said.contains(text)));
}
