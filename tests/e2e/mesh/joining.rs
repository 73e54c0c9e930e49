//! `logmesh invite` and `logmesh join` with real nodes, without systemd. `packages/debian.sh` tests them with it.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread::{self, JoinHandle};

use tempfile::TempDir;

use crate::harness::{
    LONG_TIMEOUT, Mesh, Node, NodePlan, Protocol, Weight, binary, eventually, find_all, free_address, is_root, records,
    run_logmesh,
};

#[test]
fn hosts_with_logs_of_their_own_become_one_mesh() {
    let _turn = Weight::Light.turn();
    let (mut a, mut b) = (Host::start("a", "[mesh]\ncopies = 2\nretention = \"9d\""), Host::start("b", "# a comment"));
    for host in [&a, &b] {
        Protocol::Lines.push_well(&host.node.client(), "before", &records(10));
    }
    fs::set_permissions(b.file(CONFIG), fs::Permissions::from_mode(0o640)).expect("the file is ours");
    if is_root() {
        chown(&b.node.plan.data, Some(65534), Some(65534)).expect("root can change owners");
    }
    let invitation = a.invite("10m");
    let said = b.join(&invitation.address, &invitation.token, &[]).expect("b joins");
    assert!(said.contains("logmesh run --config") && said.contains("keeps logs for only 9d"), "{said}");
    assert!(invitation.succeeds());

    let metadata = |name| fs::metadata(b.file(name)).expect("the file exists");
    assert_eq!((metadata("secret").mode() & 0o777, metadata("secret").uid()), (0o600, metadata("b").uid()));
    assert_eq!(metadata(CONFIG).mode() & 0o777, 0o640);
    assert!(b.read(CONFIG).contains("# a comment") && !b.read(CONFIG).contains("auth"));
    a.restart();
    b.restart();
    a.wait_lines(20);
    b.wait_lines(20);

    // Any member can invite, and needs no change for it.
    let (mut c, before) = (Host::start("c", ""), b.read(CONFIG));
    let invitation = b.invite("10m");
    c.join(&invitation.address, &invitation.token, &[]).expect("c joins");
    assert!(invitation.succeeds());
    assert_eq!((b.read(CONFIG), c.read("secret")), (before, a.read("secret")));
    c.restart();
    c.wait_lines(20);

    let stranger = Host::start("stranger", "");
    let invitation = stranger.invite("10m");
    c.assert_refused(&invitation.address, &invitation.token, "belongs to another mesh");
}

#[test]
fn wrong_expired_and_replayed_tokens_get_nothing() {
    let _turn = Weight::Light.turn();
    let (a, b) = (Host::start("a", ""), Host::start("b", ""));
    let expired = a.invite("1ms");
    let (address, expired_token) = (expired.address.clone(), expired.token.clone());
    assert!(!expired.succeeds());
    b.assert_refused(&address, &expired_token, "has expired");
    assert!(!a.file("secret").exists());

    let invitation = a.invite("10m");
    let (address, token) = (invitation.address.clone(), invitation.token.clone());
    b.assert_refused(&address, &expired_token, "does not know this token");
    b.assert_refused(&address, &"0".repeat(32), "does not know this token");
    b.assert_refused(&address, &token[1..], "32 hexadecimal digits");
    let _idle: Vec<_> = (0..100).map(|_| TcpStream::connect(&address).expect("the invitation is open")).collect();

    let (relay, recording) = record(address.clone());
    b.join(&relay, &token, &[]).expect("failed attempts and idle connections do not use up the token");
    assert!(invitation.succeeds());
    let wire = recording.join().expect("the relay works");
    assert!(wire.len() > 1000 && !wire.contains(&token) && !wire.contains(a.read("secret").trim()));

    b.assert_refused(&address, &token, "was used");
    b.assert_refused(&a.invite("10m").address, &token, "does not know this token");
}

#[test]
fn a_new_host_does_not_change_the_mesh_by_accident() {
    let _turn = Weight::Light.turn();
    let (a, b) = (Host::start("a", ""), Host::start("b", ""));
    let check = |host: &Host, reason| {
        let invitation = a.invite("10m");
        host.assert_refused(&invitation.address, &invitation.token, reason);
        assert!(!invitation.succeeds() && !a.file("secret").exists() && !a.read(CONFIG).contains("secret"));
    };
    check(&a, "this is the inviting node");
    b.run(&["set", "mesh.copies", "1"]).expect("the setting changes");
    check(&b, "logmesh set mesh.copies 3");
    b.run(&["set", "mesh.copies", "3"]).expect("the setting changes");
    for host in [&a, &b] {
        host.run(&["rules", "add", "mail", "--redact", "--preset", "email"]).expect("the rule is added");
    }
    b.run(&["undo"]).expect("the rule is removed");
    check(&b, "has removed a rule mail");
    Protocol::Lines.push_well(&b.node.client(), "before", &records(1));
    b.run(&["delete", SELECTOR, "--since", "1h", "--yes"]).expect("the line is deleted");
    check(&b, "delete requests");
    b.run(&["token", "create", "--right", "admin"]).expect("the token is created");
    check(&b, "the tokens");
    let invitation = a.invite("10m");
    b.join(&invitation.address, &invitation.token, &["--force"]).expect("b joins");
}

#[test]
fn a_new_host_brings_no_enrolment_key_and_no_silence_that_is_in_force() {
    let _turn = Weight::Light.turn();
    let (a, b) = (Host::start("a", ""), Host::start("b", "[http]\nauth = \"tokens\""));
    for (add, reason, end) in [
        ("enrolment create --name web", "enrolment keys", "enrolment revoke web --hosts"),
        ("alerts silence add Down", "silences", "alerts silence add Down --for 1ms"),
    ] {
        b.node.client().run(add);
        let invitation = a.invite("10m");
        b.assert_refused(&invitation.address, &invitation.token, reason);
        assert!(!invitation.succeeds());
        b.node.client().run(end);
    }
    let invitation = a.invite("10m");
    b.join(&invitation.address, &invitation.token, &[]).expect("b joins");
}

#[test]
fn a_host_without_a_node_or_a_configuration_can_join() {
    let _turn = Weight::Light.turn();
    let a = Host::start("a", "");
    let (invitation, config) = (a.invite("10m"), a.file("new/logmesh.toml").display().to_string());
    let (status, _, said) = run_logmesh(&["join", &invitation.address, &invitation.token, "--config", &config]);
    assert!(status.success() && invitation.succeeds(), "{said}");
    assert_eq!(a.read("new/secret"), a.read("secret"));
    assert!(run_logmesh(&["config", "--config", &config]).0.success());
    let said = a.run(&["invite", "--config", &config]).expect_err("the file belongs to another node");
    assert!(said.contains("does not use the settings"), "{said}");
}

#[test]
fn a_new_host_requires_tokens_if_the_inviting_node_does() {
    let _turn = Weight::Light.turn();
    let (mut a, mut b) = (Host::start("a", "[http]\nauth = \"tokens\""), Host::start("b", ""));
    let invitation = a.invite("10m");
    let said = b.join(&invitation.address, &invitation.token, &[]).expect("b joins");
    assert!(invitation.succeeds() && said.contains("admin.token") && said.contains("TLS is off"), "{said}");
    a.restart();
    b.restart();
    let (status, _, said) = run_logmesh(&["token", "list", "--node", &b.node.client().url("")]);
    assert!(!status.success() && said.contains("token"), "{said}");
    b.run(&["token", "list"]).expect("the admin token works");
}

#[test]
fn a_new_host_learns_which_of_its_logs_break_the_rules_of_the_mesh() {
    let _turn = Weight::Light.turn();
    let (mut a, mut b) = (Host::start("a", ""), Host::start("b", ""));
    let join = |flags: &[&str]| {
        let invitation = a.invite("10m");
        let said = b.join(&invitation.address, &invitation.token, flags).expect("the command succeeds");
        let joins = flags != ["--dry-run"];
        assert_eq!((invitation.succeeds(), b.file("secret").exists()), (joins, joins), "{said}");
        said
    };
    let push = |lines: &[u8]| b.node.client().post("/logmesh/v1/lines?app=before", &[("X-Scope-OrgID", "shop")], lines);
    a.run(&["rules", "add", "passwords", "--redact", "--preset", "password"]).expect("the rule is added");
    a.run(&["rules", "add", "probes", "--drop", "--regex", "healthz"]).expect("the rule is added");
    push(b"harmless").expect("the node answers");
    assert!(join(&["--dry-run"]).contains("match none of the records"));

    push(b"login password=hunter2\nGET /healthz").expect("the node answers");
    for flags in [&[][..], &["--yes", "--force"]] {
        let invitation = a.invite("10m");
        let said = b.join(&invitation.address, &invitation.token, flags).expect_err("the command refuses");
        assert!(
            said.contains("--with-unredacted-logs") && !invitation.succeeds() && !b.file("secret").exists(),
            "{said}"
        );
    }
    let said = join(&["--with-unredacted-logs"]);
    for part in ["unredacted", "1 of 3 stored records (33 %) would have been redacted", "would have been dropped"] {
        assert!(said.contains(part) && !said.contains("hunter2"), "{part}: {said}");
    }
    a.restart();
    b.restart();
    for line in said.lines().filter_map(|line| line.strip_prefix("  logmesh delete")) {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{} delete {line} --yes --node {}", binary().display(), b.node.client().url(""))]);
        assert!(shell.output().expect("sh is there").status.success(), "{line}");
    }
    let left = b.run(&["query", SELECTOR, "--tenant", "shop", "--output", "raw"]).expect("the query succeeds");
    assert!(left.contains("harmless") && !left.contains("hunter2") && !left.contains("healthz"), "{left}");
}

#[test]
fn records_between_the_join_and_the_restart_pass_the_rules_of_the_mesh() {
    let _turn = Weight::Light.turn();
    let (mut a, mut b) = (Host::start("a", ""), Host::start("b", ""));
    let push = |line: &[u8]| b.node.client().post("/logmesh/v1/lines?app=before", &[], line).expect("the node answers");
    a.run(&["rules", "add", "passwords", "--redact", "--preset", "password"]).expect("the rule is added");
    push(b"harmless");
    let invitation = a.invite("10m");
    let (order, client) = (b.file("b/node.joining"), b.node.client());
    thread::scope(|scope| {
        scope.spawn(|| {
            eventually(LONG_TIMEOUT, "the order to hold arrives", || order.exists().then_some(()));
            eventually(LONG_TIMEOUT, "the node holds a record during the second check", || {
                client.post("/logmesh/v1/lines?app=during", &[], b"harmless").ok()?;
                (!find_all(&client, SELECTOR).complete).then_some(())
            });
        });
        b.join(&invitation.address, &invitation.token, &[]).expect("b joins");
    });
    assert!(invitation.succeeds());
    push(b"login password=hunter2");
    a.restart();
    b.restart();
    a.wait_lines(2);
    let lines = a.run(&["query", SELECTOR, "--output", "raw"]).expect("the query succeeds");
    assert!(lines.contains("password=[redacted]"), "{lines}");
    eventually(LONG_TIMEOUT, "the order to hold ends", || (!order.exists()).then_some(()));
}

#[test]
fn an_invitation_that_is_killed_has_saved_the_secret_that_it_sent() {
    let _turn = Weight::Light.turn();
    let (mut a, mut b) = (Host::start("a", ""), Host::start("b", ""));
    a.run(&["rules", "add", "all", "--drop", "--regex", "."]).expect("the rule is added");
    Protocol::Lines.push_well(&b.node.client(), "before", &records(1));
    let invitation = a.invite("10m");
    // The question of `join` stops the exchange between the offer and the reply.
    let line = format!("{} join {} {}", binary().display(), invitation.address, invitation.token);
    let mut terminal = Command::new("script");
    terminal.args(["--quiet", "--command", &line, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    terminal.env("LOGMESH_CONFIG", b.file(CONFIG)).env("LOGMESH_URL", b.node.client().url(""));
    let mut terminal = terminal.spawn().expect("script is there");
    let screen = BufReader::new(terminal.stdout.as_mut().expect("it is piped"));
    assert!(screen.split(b'?').map_while(Result::ok).any(|text| text.ends_with(b"Join with these logs")));
    drop(invitation);
    terminal.stdin.as_mut().expect("it is piped").write_all(b"y\n").expect("the terminal is open");
    eventually(LONG_TIMEOUT, "join ends", || terminal.try_wait().expect("it is our child"));
    assert!(!a.read("secret").is_empty() && a.read("secret") == b.read("secret"));
    a.restart();
    b.restart();
    a.wait_lines(1);
}

#[test]
fn join_refuses_to_replace_an_unknown_or_running_node() {
    let _turn = Weight::Light.turn();
    let a = Host::start("web-1", "");
    for (lost, reason) in [("web1", "the nearest name is web-1"), ("web-1", "web-1 is running")] {
        let (b, invitation) = (Host::start("b", &format!("replace = {lost:?}")), a.invite("10m"));
        b.assert_refused(&invitation.address, &invitation.token, reason);
        assert!(!invitation.succeeds());
    }
}

#[test]
fn a_node_that_should_replace_an_unknown_or_running_one_does_not_join() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    let mut lost = mesh.plan("web-2").start();
    lost.wait_ready();
    mesh.wait_member(0, "web-2", "live");
    lost.kill9();
    mesh.wait_member(0, "web-2", "away");
    let attempts = [("one", "web2", "did you mean web-2?"), ("two", "a", "a is running")]
        .map(|(name, lost, reason)| (mesh.plan(name).set("LOGMESH_REPLACE", lost).start(), reason));
    let [mut corrected, _] = attempts.map(|(mut node, reason)| {
        assert!(!node.wait_exit(LONG_TIMEOUT).success() && node.log().contains(reason), "{}", node.log());
        node
    });
    assert_eq!(mesh.client(0).json("/logmesh/v1/members").as_array().map(Vec::len), Some(2));
    corrected.plan = corrected.plan.clone().set("LOGMESH_REPLACE", "web-2");
    corrected.restart();
    mesh.wait_member(0, "web-2", "departed");
    mesh.nodes.push(corrected);
    mesh.wait_met();
}

/// A node on loopback with a configuration file and without a secret, as after installing the package.
pub(crate) struct Host {
    pub(crate) node: Node,
    directory: TempDir,
}

/// A running `logmesh invite`.
pub(crate) struct Invitation {
    process: Child,
    pub(crate) address: String,
    pub(crate) token: String,
}

impl Host {
    pub(crate) fn start(name: &str, settings: &str) -> Self {
        let directory = tempfile::tempdir().expect("a directory for the test");
        let (plan, config) = (NodePlan::new(directory.path(), name), directory.path().join(CONFIG));
        let text = format!("[node]\nname = {name:?}\ndata = {:?}\nmesh = \"{}\"\n{settings}\n", plan.data, plan.mesh);
        fs::write(&config, text).expect("the directory is writable");
        let mut node = plan.set("LOGMESH_CONFIG", &config.display().to_string()).start();
        node.wait_ready();
        Self { node, directory }
    }

    pub(crate) fn restart(&mut self) {
        self.node.terminate();
        self.node.restart();
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns the text of a file. A missing file counts as empty.
    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.file(name)).unwrap_or_default()
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command.args(arguments).env("LOGMESH_CONFIG", self.file(CONFIG)).env("LOGMESH_URL", self.node.client().url(""));
        command.env("LOGMESH_TOKEN", fs::read_to_string(self.node.plan.data.join("admin.token")).unwrap_or_default());
        command
    }

    /// Returns everything that a command prints, as an error if it fails.
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<String, String> {
        let output = self.command(arguments).output().expect("the binary starts");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(said) } else { Err(said) }
    }

    pub(crate) fn invite(&self, expires: &str) -> Invitation {
        let port = free_address().port().to_string();
        let mut command = self.command(&["invite", "--address", "127.0.0.1", "--port", &port, "--expires", expires]);
        let mut process = command.stdout(Stdio::piped()).spawn().expect("the binary starts");
        let mut lines = BufReader::new(process.stdout.as_mut().expect("it is piped")).lines().map_while(Result::ok);
        let line = lines.find(|line| line.contains("logmesh join")).expect("invite prints a command");
        assert!(line.contains(&format!("join 127.0.0.1:{port} ")), "{line}");
        let token = line.rsplit(' ').next().unwrap_or_default().to_owned();
        Invitation { process, address: format!("127.0.0.1:{port}"), token }
    }

    pub(crate) fn join(&self, address: &str, token: &str, flags: &[&str]) -> Result<String, String> {
        self.run(&[&["join", address, token], flags].concat())
    }

    pub(crate) fn assert_refused(&self, address: &str, token: &str, reason: &str) {
        let before = (self.read(CONFIG), self.read("secret"));
        let said = self.join(address, token, &[]).expect_err(reason);
        assert!(said.contains(reason), "{said}");
        assert_eq!((self.read(CONFIG), self.read("secret")), before);
    }

    pub(crate) fn wait_lines(&self, count: usize) {
        eventually(LONG_TIMEOUT, "a complete answer has the lines of all hosts", || {
            let said = self.run(&["query", SELECTOR, "--strict"]).ok()?;
            (said.matches("app=\"before\"").count() == count).then_some(())
        });
    }
}

impl Invitation {
    pub(crate) fn succeeds(mut self) -> bool {
        eventually(LONG_TIMEOUT, "invite ends", || self.process.try_wait().expect("it is our child")).success()
    }
}

impl Drop for Invitation {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// Relays one connection to `target`. Returns the address of the relay, and a thread that returns all relayed bytes.
fn record(target: String) -> (String, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it listens").to_string();
    let relay = move || -> io::Result<String> {
        let (near, far) = (listener.accept()?.0, TcpStream::connect(target)?);
        Ok(thread::scope(|scope| {
            let sent = scope.spawn(|| copy(&near, &far));
            copy(&far, &near) + &sent.join().expect("copying does not panic")
        }))
    };
    (address, thread::spawn(|| relay().expect("the relay connects")))
}

fn copy(mut from: &TcpStream, mut to: &TcpStream) -> String {
    let (mut seen, mut buffer) = (Vec::new(), [0; 4096]);
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        seen.extend(&buffer[..length]);
        let _ = to.write_all(&buffer[..length]);
    }
    let _ = to.shutdown(Shutdown::Write);
    String::from_utf8_lossy(&seen).into_owned()
}

pub(crate) const CONFIG: &str = "logmesh.toml";
pub(crate) const SELECTOR: &str = "{app=\"before\"}";
