//! Runs the commands of `deploy/manual/start/setup.md` on three hosts, and checks that they set up what the page promises.
//!
//! Each host is a root shell in its own namespaces. The commands run as they are written, with two exceptions:
//! `setup/host.sh` stands in for `apt`, `sudo`, `systemctl` and cron, and the addresses of the page are replaced.

use std::fs;
use std::io::Write;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::webhook::Webhook;
use crate::harness::{LONG_TIMEOUT, Namespaces, Weight, binary, eventually, skip};

#[test]
fn the_page_leads_to_three_hosts_with_tokens_an_alert_and_a_backup() {
    let _turn = Weight::Alone.turn();
    let namespaces = match Namespaces::make(NAMES.len()) {
        Ok(namespaces) => namespaces,
        Err(why) => return skip(&why),
    };
    let hosts: Vec<Host> = (0..NAMES.len()).map(|at| Host::boot(&namespaces, at)).collect();
    let hook = Webhook::start_on(namespaces.host().into());
    let page = fs::read_to_string(repository().join("deploy/manual/start/setup.md")).unwrap();
    let page =
        page.replace("10.0.0.1", &hosts[0].address.to_string()).replace("https://hooks.example.com", &hook.url());
    for block in page.split("```sh\n").skip(1) {
        follow(block.split_once("```").unwrap().0, &hosts);
    }

    for host in &hosts {
        let status: Value = serde_json::from_str(&host.run("logmesh status --json")).unwrap();
        let members = status["members"].as_array().unwrap();
        assert!(members.len() == 3 && members.iter().all(|member| member["state"] == "live"), "{status}");
        assert_tokens_decide(&hosts[0], host);
    }
    eventually(LONG_TIMEOUT, "the receiver gets the alert with its line", || {
        hook.alerts().into_iter().find(|alert| {
            let is_firing = alert["labels"]["alertname"] == "PaymentsFail" && alert["status"] == "firing";
            is_firing && alert["annotations"].to_string().contains("card expired")
        })
    });
    assert_backups_work(&hosts[0]);
}

/// Runs a block of the page on the hosts that its first line names.
fn follow(block: &str, hosts: &[Host]) {
    let (place, commands) = block.split_once('\n').unwrap();
    let is_named = |host: &&Host| place == "# On each host" || place == format!("# On {}", host.name);
    let named: Vec<&Host> = hosts.iter().filter(is_named).collect();
    assert!(!named.is_empty(), "this block names no host:\n{block}");
    for host in named {
        if commands.starts_with("logmesh invite") {
            hosts.iter().filter(|guest| guest.name != host.name).for_each(|guest| invite(host, commands, guest));
        } else if commands == "logmesh status --check\n" {
            // The page says to repeat this command.
            eventually(LONG_TIMEOUT, commands, || host.try_run(commands).ok());
        } else {
            host.run(commands);
        }
    }
}

/// Starts an invitation on `host`, and runs the line that it prints on `guest`.
fn invite(host: &Host, commands: &str, guest: &Host) {
    host.begin(commands);
    let line = eventually(LONG_TIMEOUT, "the invitation prints a command", || {
        host.read("output").lines().find(|line| line.starts_with("  sudo logmesh join ")).map(str::to_owned)
    });
    assert!(guest.run(&line).contains("Connected to"));
    host.finish().unwrap();
}

/// Queries `server` over the network from `client`, which has the tokens of the page.
fn assert_tokens_decide(client: &Host, server: &Host) {
    let (address, certificate) = (server.address, server.file("etc/logmesh/tls.crt"));
    let query = |flags: &str| {
        let node = format!("--node https://{address}:3100 --ca {}", certificate.display());
        client.try_run(&format!("env -u LOGMESH_TOKEN_FILE logmesh query '{{app=\"shop\"}}' --strict {node} {flags}"))
    };
    for (flags, reason) in [("", "401"), ("--token-file shop.token", "403")] {
        let said = query(flags).unwrap_err();
        assert!(said.contains(reason), "{said}");
    }
    assert!(query("--token-file anna.token").unwrap().contains("order 1 was paid"));
}

fn assert_backups_work(host: &Host) {
    host.run("cron /etc/cron.d/logmesh");
    let listed = host.run("logmesh backup list --from /mnt/backup/logs");
    assert_eq!(listed.lines().filter(|line| line.starts_with("20")).count(), 2, "{listed}");
    host.run("logmesh backup verify --from /mnt/backup/logs");
}

/// A root shell that keeps its variables from one step to the next. Dropping it ends all processes of the host.
struct Host {
    name: &'static str,
    address: IpAddr,
    shell: Child,
    directory: TempDir,
}

impl Host {
    fn boot(namespaces: &Namespaces, at: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespaces.name(at)]);
        command.args(["unshare", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child", "bash"]);
        command
            .arg(repository().join("tests/e2e/mesh/setup/host.sh"))
            .arg(directory.path())
            .arg(NAMES[at])
            .arg(binary());
        command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").stdin(Stdio::piped());
        Self { name: NAMES[at], address: namespaces.address(at), shell: command.spawn().unwrap(), directory }
    }

    /// Returns everything that the commands print. Panics if one of them fails.
    fn run(&self, commands: &str) -> String {
        self.try_run(commands).unwrap_or_else(|said| panic!("on {}:\n{commands}\n{said}", self.name))
    }

    /// Returns everything that the commands print, as an error if one of them fails.
    fn try_run(&self, commands: &str) -> Result<String, String> {
        self.begin(commands);
        self.finish()
    }

    fn begin(&self, commands: &str) {
        for (name, text) in [("step", commands), ("output", ""), ("status", "")] {
            fs::write(self.file(name), text).unwrap();
        }
        self.shell.stdin.as_ref().unwrap().write_all(b"\n").unwrap();
    }

    fn finish(&self) -> Result<String, String> {
        let status = eventually(LONG_TIMEOUT, &self.read("step"), || self.read("status").chars().next());
        if status == '0' { Ok(self.read("output")) } else { Err(self.read("output")) }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.file(name)).unwrap_or_default()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = self.shell.kill();
            eprintln!(
                "--- the last output and the log of {}:\n{}{}",
                self.name,
                self.read("output"),
                self.read("node.log")
            );
        }
        // This closes the input of the shell, which then exits.
        let _ = self.shell.wait();
    }
}

fn repository() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

const NAMES: [&str; 3] = ["a", "b", "c"];
