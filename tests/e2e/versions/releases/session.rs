//! A node with the data of a release, and the calls that act on it.
//!
//! All processes run with a clock that is set to the day of the records. Therefore no record or token ever
//! expires, whenever the tests run.
//!
//! In addition to those of [`super::call`], there are these calls:
//!
//! | call | meaning |
//! |---|---|
//! | `SEND TEXT` | sends the text to the node's GELF socket |
//! | `SEAL` | waits until all nodes have sealed everything |
//! | `AWAIT TEXT CALL` | repeats the call until its answer contains the text, or is a 404 |
//! | `FORWARD NAME [KEY]` | starts a forwarder, and waits until it has reached the node; it runs until the node restarts |
//! | `KILL` | kills the peer that started last, and waits until the node notices |
//!
//! `$name` in a call is the latest value of a field in [`REMEMBERED`]. `$release` is the directory of the release, and
//! `$temporary` one for files, in which commands run.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::call::{self, Outcome};
use crate::harness::{LONG_TIMEOUT, Node, NodePlan, eventually, free_address, shifted_clock};
use crate::ingest::forwarders::harness::{start_forwarder, url_of};

/// The node `a` and its peers.
pub(super) struct Session {
    node: Option<Node>,
    peers: Vec<Node>,
    forwarders: Vec<Node>,
    variables: BTreeMap<String, String>,
    binary: PathBuf,
    /// The settings that the release has.
    settings: toml::Table,
    /// The minute in which the clock of the next process starts. Each restart adds one, so that no clock goes back.
    minute: u32,
    directory: TempDir,
}

impl Session {
    /// Returns a session without data, whose node has not started.
    pub(super) fn new(binary: &Path, release: &Path) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let settings = fs::read_to_string(release.join("settings.toml")).unwrap().parse().unwrap();
        let paths = [("release", release), ("temporary", directory.path())];
        let variables = paths.map(|(name, path)| (name.to_owned(), path.display().to_string())).into();
        let (peers, forwarders, binary) = (Vec::new(), Vec::new(), binary.to_owned());
        Self { node: None, peers, forwarders, variables, binary, settings, minute: 0, directory }
    }

    /// Starts a node with a copy of the release's data.
    pub(super) fn open(binary: &Path, release: &Path) -> Self {
        let mut session = Self::new(binary, release);
        session.minute = OPENED_MINUTE;
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "--touch", "-xzf"]).arg(release.join("data.tar.gz"));
        assert!(tar.current_dir(session.directory.path()).status().unwrap().success());
        session.restart(&[]);
        session
    }

    /// Stops the node if it runs, and starts it with those of these settings that the release has.
    pub(super) fn restart(&mut self, settings: &[(&str, &str)]) {
        for mut node in self.forwarders.drain(..).chain(self.node.take()) {
            assert!(node.terminate().success(), "{}", node.log());
            node.assert_no_panic();
        }
        self.minute += 1;
        let mut node = self.plan("a", &[settings, &[("http.auth", "tokens")]].concat()).start();
        node.wait_ready();
        self.node = Some(node);
    }

    /// Adds two peers, a socket and a file to collect, because some fields and metrics exist only with them.
    pub(super) fn widen(&mut self) {
        let (root, socket) = (self.directory.path().join("host"), free_address());
        fs::create_dir_all(root.join("var/log")).unwrap();
        fs::write(root.join("var/log/app.log"), "a collected line\n").unwrap();
        self.variables.insert("socket".to_owned(), socket.to_string());
        self.restart(&[
            SEAL_SOON,
            ("listen.endpoints", &format!("gelf+tcp://{socket}")),
            ("collect.enabled", "true"),
            ("collect.sources", "varlogs"),
            ("collect.root", root.to_str().unwrap()),
        ]);
        for name in ["b", "c"] {
            let seeds = vec![self.node().plan.mesh.to_string()];
            self.peers.push(NodePlan { seeds, ..self.plan(name, &[SEAL_SOON]) }.start());
        }
        self.peers.iter_mut().for_each(Node::wait_ready);
        ["b", "c"].into_iter().for_each(|name| self.wait_member(name, "live"));
    }

    /// Performs a call. Returns `None` if it contains a variable that has no value.
    pub(super) fn call(&mut self, call: &str) -> Option<Outcome> {
        let words = call::words(call).iter().map(|word| self.fill_in(word)).collect::<Option<Vec<_>>>()?;
        Some(self.perform(&words))
    }

    fn perform(&mut self, words: &[String]) -> Outcome {
        let mut outcome = Outcome::default();
        match words[0].as_str() {
            "AWAIT" => outcome = self.wait_text(&words[1], &words[2..]),
            "logmesh" => outcome = call::outcome_of(self.command().args(&words[1..])),
            "TAIL" => outcome = call::tail(&self.node().client(), &words[1..]),
            "SEND" => self.send(&words[1]),
            "SEAL" => self.wait_sealed(),
            "FORWARD" => self.start_forwarder(&words[1], words.get(2)),
            "KILL" => self.kill_peer(),
            _ => outcome = call::request(&self.node().client(), self.admin_token().as_ref(), words),
        }
        // Labels of metrics contain this address, whose port differs in each run.
        if let Some(socket) = self.variables.get("socket") {
            outcome.text = outcome.text.replace(socket.as_str(), "SOCKET");
        }
        outcome.text = outcome.text.replace(&self.variables["temporary"], "TEMPORARY");
        outcome.text.parse().iter().for_each(|answer| self.remember(answer));
        outcome
    }

    /// Replaces the variable in `text`. Returns `None` if it has no value.
    pub(super) fn fill_in(&self, text: &str) -> Option<String> {
        let filled =
            self.variables.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("${name}"), value));
        (!filled.contains('$')).then_some(filled)
    }

    /// Returns whether the release has this section of settings.
    pub(super) fn has_section(&self, section: &str) -> bool {
        self.settings.contains_key(section)
    }

    /// Returns the directory with the node's data, the archive and all other files.
    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the status of the node.
    pub(super) fn status(&self) -> Value {
        self.node().client().json("/logmesh/v1/status")
    }

    /// Waits until all nodes have sealed all their batches.
    pub(super) fn wait_sealed(&self) {
        for node in self.node.iter().chain(&self.peers) {
            eventually(LONG_TIMEOUT, "all batches are sealed", || {
                let segments = &node.client().json("/logmesh/v1/status")["segments"];
                (segments["batches"] != 0 && segments["batches"] == segments["sealed_batches"]).then_some(())
            });
        }
    }

    /// Waits until no node has an extent of an old format.
    pub(super) fn wait_converted(&self) {
        for node in self.node.iter().chain(&self.peers) {
            let waiting = || node.client().metric("logmesh_store_unconverted_segments");
            eventually(LONG_TIMEOUT, "all extents are converted", || (waiting() == Some(0.0)).then_some(()));
        }
    }

    /// Kills the node, so that its latest batches exist only in the write-ahead log, and writes `data.tar.gz`.
    /// Forwarders get the push `unsent` after that, and are killed, too.
    pub(super) fn save(mut self, release: &Path, unsent: &str) {
        self.node.take().unwrap().kill9();
        for forwarder in &mut self.forwarders {
            assert_eq!(call::request(&forwarder.client(), None, &call::words(unsent)).status, 204);
            forwarder.kill9();
        }
        let mut tar = Command::new("tar");
        // RocksDB's text logs name paths of the machine.
        tar.args(["--exclude=LOG*", "--sort=name", "--numeric-owner", "--owner=0", "--group=0", "--mtime=@0", "-czf"]);
        tar.arg(release.join("data.tar.gz"));
        tar.args(
            ["a", "applied", "archive", "backup", "web"]
                .into_iter()
                .filter(|name| self.directory().join(name).exists()),
        );
        assert!(tar.current_dir(self.directory.path()).status().unwrap().success());
    }

    fn node(&self) -> &Node {
        self.node.as_ref().unwrap()
    }

    fn plan(&self, name: &str, settings: &[(&str, &str)]) -> NodePlan {
        let mut plan = NodePlan::new(self.directory.path(), name);
        (plan.binary, plan.settings) = (Some(self.binary.clone()), clock(self.minute));
        let archive = self.directory().join("archive");
        let always = [
            ("replication.repair_interval", "1s"),
            ("archive.location", archive.to_str().unwrap()),
            ("archive.upload_after", "1s"),
        ];
        for (setting, value) in settings.iter().chain(&always) {
            let (section, key) = setting.split_once('.').unwrap();
            if self.settings.get(section).is_some_and(|section| section.get(key).is_some()) {
                plan = plan.set(&format!("LOGMESH_{section}_{key}").to_uppercase(), value);
            }
        }
        plan
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.binary);
        command.env_clear().envs(clock(self.minute)).env("LOGMESH_URL", self.node().client().url(""));
        command.envs(self.admin_token().map(|token| ("LOGMESH_TOKEN", token))).current_dir(self.directory.path());
        command
    }

    /// Returns the admin token, if the release has tokens.
    pub(super) fn admin_token(&self) -> Option<String> {
        fs::read_to_string(self.node().plan.data.join("admin.token")).ok().map(|token| token.trim().to_owned())
    }

    fn send(&self, text: &str) {
        if self.has_section("listen") {
            TcpStream::connect(&self.variables["socket"]).unwrap().write_all(format!("{text}\0").as_bytes()).unwrap();
        }
    }

    fn start_forwarder(&mut self, name: &str, key: Option<&String>) {
        let mut plan = NodePlan::new(self.directory(), name);
        // Some fields exist only with a late forwarder. Without a slow clock, they would depend on the speed of the machine.
        let lag = if self.peers.is_empty() { 0 } else { LATE_MINUTES };
        (plan.binary, plan.settings) = (Some(self.binary.clone()), clock(self.minute - lag));
        if let Some(key) = key {
            let file = self.directory().join("enrolment.key");
            fs::write(&file, key).unwrap();
            plan = plan.set("LOGMESH_FORWARD_KEY_FILE", file.to_str().unwrap());
        }
        // The node has another port in each run.
        let plan = plan.set("LOGMESH_FORWARD_TO", &url_of(&self.node().plan)).set("LOGMESH_FORWARD_DISCOVER", "false");
        self.forwarders.push(start_forwarder(plan));
    }

    fn kill_peer(&mut self) {
        let mut peer = self.peers.pop().unwrap();
        peer.kill9();
        self.wait_member(&peer.plan.name, "away");
    }

    fn wait_text(&mut self, text: &str, words: &[String]) -> Outcome {
        eventually(LONG_TIMEOUT, &format!("{} contains {text}", words.join(" ")), || {
            Some(self.perform(words)).filter(|outcome| outcome.status == 404 || outcome.text.contains(text))
        })
    }

    fn wait_member(&self, name: &str, state: &str) {
        eventually(LONG_TIMEOUT, &format!("{name} is {state}"), || {
            let members = self.status()["members"].as_array()?.clone();
            members.iter().any(|member| member["name"] == name && member["state"] == state).then_some(())
        });
    }

    fn remember(&mut self, answer: &Value) {
        match answer {
            Value::Array(items) => items.iter().for_each(|item| self.remember(item)),
            Value::Object(fields) => {
                for name in REMEMBERED {
                    let value = fields.get(name).and_then(Value::as_str);
                    self.variables.extend(value.map(|value| (name.to_owned(), value.to_owned())));
                }
                fields.values().for_each(|value| self.remember(value));
            }
            _ => {}
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.node.iter().chain(&self.peers).chain(&self.forwarders).for_each(Node::assert_no_panic);
        }
    }
}

/// Returns the variables that start the clock of a process in this minute after noon.
fn clock(minute: u32) -> Vec<(String, String)> {
    let start: jiff::Timestamp = format!("{DAY}T12:{minute:02}:00Z").parse().unwrap();
    [shifted_clock(start.as_second()), vec![("TZ".to_owned(), "UTC".to_owned())]].concat()
}

/// The day of all samples. It is long ago, so that every run shows that the tests do not depend on the real date.
const DAY: &str = "2016-06-01";
pub(super) const SEAL_SOON: (&str, &str) = ("store.seal_after_quiet", "1s");
/// The minute after noon in which a sample is opened. It was written in the minutes before.
const OPENED_MINUTE: u32 = 10;
/// The clock of a forwarder in a widened mesh is behind by this much.
const LATE_MINUTES: u32 = 2;
/// The fields of answers that become variables.
const REMEMBERED: [&str; 5] = ["address", "id", "key", "request_id", "token"];
