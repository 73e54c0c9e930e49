//! Starts the real senders. The syslog daemons use the files in `deploy/examples`, with only ports and paths changed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use self::Delivery::{Acknowledged, Datagrams, Stream};
use crate::harness::{Certificate, Node, NodePlan, free_address};
use crate::installed;

/// The guarantee of a sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// No line is lost.
    Acknowledged,
    /// No line is lost while the node runs.
    Stream,
    /// Lost lines are counted while the node runs.
    Datagrams,
}

/// Protocol, sender, guarantee and command. In a command, the name of an endpoint stands for its port.
pub(crate) const SENDERS: &[(&str, &str, Delivery, &str)] = &[
    ("OTLP/gRPC, gzip", "OpenTelemetry SDK", Acknowledged, "send.py otlp http"),
    ("OTLP/gRPC, TLS", "OpenTelemetry SDK", Acknowledged, "send.py otlp https tls.crt"),
    ("Elasticsearch", "rsyslog", Acknowledged, "rsyslog rsyslog-elasticsearch.conf"),
    ("Elasticsearch, gzip", "elasticsearch-py", Acknowledged, "send.py elasticsearch http"),
    ("CloudEvents, binary", "CloudEvents SDK", Acknowledged, "send.py cloudevents http binary"),
    ("CloudEvents, structured", "CloudEvents SDK", Acknowledged, "send.py cloudevents http structured"),
    ("CloudEvents, batch", "CloudEvents SDK", Acknowledged, "send.py cloudevents http batch"),
    ("Forward, single", "@fluent-org/logger", Acknowledged, "forward.mjs forward+tcp Message"),
    ("Forward, array", "@fluent-org/logger", Acknowledged, "forward.mjs forward+tcp Forward"),
    ("Forward, packed", "@fluent-org/logger", Acknowledged, "forward.mjs forward+tcp PackedForward"),
    ("Forward, gzip", "@fluent-org/logger", Acknowledged, "forward.mjs forward+tcp CompressedPackedForward"),
    ("Forward, single", "fluent-logger", Stream, "send.py fluent forward+tcp"),
    ("syslog 5424, TCP, counted", "rsyslog", Stream, "rsyslog rsyslog.conf"),
    ("syslog 5424, TLS, counted", "rsyslog", Stream, "rsyslog rsyslog-tls.conf"),
    ("syslog 5424, TCP, counted", "syslog-ng", Stream, "syslog-ng syslog-ng.conf"),
    ("syslog 3164, TCP, newline", "logger", Stream, "logger --rfc3164 --tcp --port syslog+tcp"),
    ("syslog 3164, UDP", "logger", Datagrams, "logger --rfc3164 --udp --port syslog+udp"),
    ("syslog 5424, UDP", "logger", Datagrams, "logger --rfc5424 --udp --port syslog+udp"),
    ("GELF, UDP, zlib, chunks", "pygelf", Datagrams, "send.py gelf gelf+udp Udp"),
    ("GELF, TCP", "pygelf", Stream, "send.py gelf gelf+tcp Tcp"),
    ("GELF, HTTP, zlib", "pygelf", Stream, "send.py gelf http Http"),
];

/// The directory and the ports of two separate nodes. The second node has TLS.
pub(crate) struct Site {
    directory: TempDir,
    ports: BTreeMap<&'static str, String>,
}

/// A running sender. Dropping this value kills it.
pub(crate) struct Sender {
    pub(crate) delivery: Delivery,
    /// The index of the node that receives the lines.
    pub(crate) node: usize,
    row: usize,
    command: Command,
    child: Child,
    directory: PathBuf,
}

impl Site {
    pub(crate) fn start() -> (Self, [Node; 2]) {
        let directory = tempfile::tempdir().expect("a directory can be made");
        let path = directory.path();
        let client = Certificate::generate(&path.join("client"));
        let tls = NodePlan { tls: Some(Certificate::generate(path)), ..NodePlan::new(path, "tls") };
        let mut plans = [NodePlan::new(path, "plain"), tls.set("LOGMESH_LISTEN_TLS_CLIENT_CA", &client.cert)];
        let mut addresses = vec![("http", plans[0].http), ("https", plans[1].http)];
        for scheme in ["syslog+udp", "syslog+tcp", "syslog+tls", "gelf+udp", "gelf+tcp", "forward+tcp"] {
            let address = free_address();
            plans[usize::from(scheme.ends_with("tls"))].arguments.push(format!("--listen={scheme}://{address}"));
            addresses.push((scheme, address));
        }
        let mut nodes = plans.map(NodePlan::start);
        nodes.iter_mut().for_each(Node::wait_ready);
        let ports = addresses.into_iter().map(|(name, address)| (name, address.port().to_string())).collect();
        (Self { directory, ports }, nodes)
    }

    pub(crate) fn start_sender(&self, row: usize) -> Sender {
        let (protocol, _, delivery, words) = SENDERS[row];
        let directory = self.directory.path().join(row.to_string());
        fs::create_dir(&directory).expect("a directory can be made");
        let words: Vec<&str> = words.split(' ').map(|word| self.ports.get(word).map_or(word, String::as_str)).collect();
        let mut command = match words[0] {
            "send.py" => python("send.py", &words[1..]),
            "forward.mjs" => forward(&words[1..]),
            "rsyslog" => rsyslog(&directory, &self.example(words[1])),
            "syslog-ng" => syslog_ng(&directory, &self.example(words[1])),
            _ => logger(&words[1..]),
        };
        let errors = File::create(directory.join("errors")).expect("a file can be made");
        command
            .current_dir(&self.directory)
            .env("no_proxy", "localhost,127.0.0.1")
            .stdout(Stdio::null())
            .stderr(errors);
        command.stdin(if words[0] == "rsyslog" { Stdio::null() } else { Stdio::piped() });
        let child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}; run deploy/setup.sh tests"));
        Sender { delivery, node: usize::from(protocol.contains("TLS")), row, command, child, directory }
    }

    fn example(&self, name: &str) -> String {
        let mut text = fs::read_to_string(repository("deploy/examples").join(name)).expect("the example exists");
        for (port, name) in
            [(":3100/", "http"), ("\"5514\"", "syslog+tcp"), ("(5514)", "syslog+tcp"), ("\"6514\"", "syslog+tls")]
        {
            text = text.replace(port, &port.replace(&port[1..5], &self.ports[name]));
        }
        text.replace("/etc/logmesh", &self.directory.path().to_string_lossy())
    }
}

impl Sender {
    pub(crate) fn send(&mut self, text: &str) {
        if self.child.try_wait().expect("a child can be waited for").is_some() {
            // `logger` exits if it cannot connect.
            assert!(self.command.get_program() == "logger", "{} has exited", self.describe());
            self.child = self.command.spawn().expect("it has started before");
        }
        let line = format!("row={} {text}\n", self.row);
        let file = || File::options().append(true).open(self.directory.join("input"));
        // A line that cannot be written counts as lost.
        _ = match &mut self.child.stdin {
            Some(input) => input.write_all(line.as_bytes()),
            None => file().and_then(|mut file| file.write_all(line.as_bytes())),
        };
    }

    /// Returns a query for the lines of this sender that begin with `text`. Undecoded messages do not match.
    pub(crate) fn query(&self, text: &str) -> String {
        format!(r#"{{service_name=~".+"}} |= "row={0} {text}" |~ "^row={0} ""#, self.row)
    }

    pub(crate) fn describe(&self) -> String {
        format!("{:?}", SENDERS[self.row])
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
        if std::thread::panicking() {
            let errors = fs::read_to_string(self.directory.join("errors")).unwrap_or_default();
            errors.lines().rev().take(4).for_each(|line| eprintln!("{}: {line}", self.describe()));
        }
    }
}

/// Returns the command for a Python script next to this file.
pub(crate) fn python(script: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(installed::python());
    command.arg(repository("tests/e2e/ingest/senders").join(script)).args(arguments).env("PYTHONUTF8", "1");
    command
}

fn forward(arguments: &[&str]) -> Command {
    // Each sender gets its own copy, because another one may be reading the script.
    let script = installed::node().join(format!("forward-{}.mjs", arguments[1]));
    fs::copy(repository("tests/e2e/ingest/senders/forward.mjs"), &script).expect("the script can be copied");
    let mut command = Command::new("node");
    command.arg(script).args(arguments);
    command
}

fn logger(arguments: &[&str]) -> Command {
    let mut command = Command::new("logger");
    command.args(["--server", "127.0.0.1", "--tag", "shop"]).args(arguments);
    command
}

fn rsyslog(directory: &Path, example: &str) -> Command {
    let (root, input) = (installed::rsyslog(), write(directory, "input", ""));
    let source = format!(
        r#"global(workDirectory={directory:?}) module(load="imfile") input(type="imfile" file={input:?} tag="shop")"#
    );
    let libraries = root.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH));
    let mut command = Command::new(root.join("usr/sbin/rsyslogd"));
    command.args(["-n", "-iNONE", "-f"]).arg(write(directory, "conf", &format!("{source}\n{example}")));
    command.arg("-M").arg(libraries.join("rsyslog")).env("LD_LIBRARY_PATH", libraries);
    command
}

fn syslog_ng(directory: &Path, example: &str) -> Command {
    let text = format!("@version: 3.38\nsource s_src {{ stdin(flags(no-parse)); }};\n{example}");
    let mut command = Command::new(installed::syslog_ng());
    command.args(["--foreground", "--no-caps", "--cfgfile"]).arg(write(directory, "conf", &text));
    for name in ["persist-file", "pidfile", "control"] {
        command.arg(format!("--{name}")).arg(directory.join(name));
    }
    command
}

fn write(directory: &Path, name: &str, text: &str) -> PathBuf {
    let path = directory.join(name);
    fs::write(&path, text).expect("a file can be made");
    path
}

fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}
