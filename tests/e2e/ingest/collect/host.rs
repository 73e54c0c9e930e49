//! A directory that stands for the root of a host, and the programs that run in it.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::harness::{LONG_TIMEOUT, Node, NodePlan, count, eventually, is_root, skip};

pub(crate) struct Host(TempDir);

/// A program that is killed when this is dropped.
pub(crate) struct Process(pub(crate) Child);

impl Host {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory for the test"))
    }

    /// Returns `None` if the test must be skipped, because it lacks a program or the rights of root.
    pub(crate) fn with_tools(tools: &[&str]) -> Option<Self> {
        let host = Self::new();
        let exists =
            |tool| host.command(&format!("command -v {tool}")).output().is_ok_and(|output| output.status.success());
        if is_root() && tools.iter().all(exists) {
            return Some(host);
        }
        skip(&format!("this test needs root and {}", tools.join(", ")));
        None
    }

    pub(crate) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.0.path().display())
    }

    /// Returns the plan of a node that collects the logs of this host.
    pub(crate) fn plan(&self) -> NodePlan {
        let plan = NodePlan { arguments: vec!["--collect".to_owned()], ..NodePlan::new(self.0.path(), "a") };
        // The tests themselves may run in a pod.
        plan.set("LOGMESH_COLLECT_ROOT", &self.path("")).set("KUBERNETES_SERVICE_HOST", "")
    }

    pub(crate) fn append(&self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(Path::new(&path).parent().expect("it is in the root")).expect("the directory is ours");
        let file = File::options().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(text.as_bytes())).expect("the file can be written");
    }

    /// Runs a shell script to its end.
    pub(crate) fn run(&self, script: &str) {
        let output = self.command(script).output().expect("a shell starts");
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Starts a program with a pipe as its input.
    pub(crate) fn spawn(&self, program: &str) -> Process {
        Process(self.command(&format!("exec {program}")).stdin(Stdio::piped()).spawn().expect("a shell starts"))
    }

    pub(crate) fn wait_for(&self, name: &str) {
        eventually(LONG_TIMEOUT, name, || Path::new(&self.path(name)).exists().then_some(()));
    }

    pub(crate) fn command(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-ec", &format!("PATH=$PATH:/usr/sbin; {script}")]).current_dir(self.0.path());
        command
    }
}

impl Process {
    pub(crate) fn write(&mut self, lines: &[String]) {
        let input = self.0.stdin.as_mut().expect("the input is a pipe");
        input.write_all((lines.join("\n") + "\n").as_bytes()).expect("the program reads its input");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the sum of a field over all sources in the status.
pub(crate) fn sources(node: &Node, field: &str) -> u64 {
    let status = node.client().json("/logmesh/v1/status");
    status["collect"]["sources"].as_array().into_iter().flatten().filter_map(|source| source[field].as_u64()).sum()
}

/// Waits until a query finds at least `wanted` records.
pub(crate) fn wait_count(node: &Node, query: &str, wanted: u64) {
    eventually(LONG_TIMEOUT, &format!("{wanted} of {query}"), || {
        (count(&node.client(), query) >= wanted).then_some(())
    });
}
