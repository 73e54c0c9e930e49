//! A `logmesh` process with its directory and log.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use super::{Certificate, Client, SHORT_TIMEOUT, binary, eventually};

/// How to start a node.
#[derive(Clone, Debug)]
pub struct NodePlan {
    pub name: String,
    pub data: PathBuf,
    pub log: PathBuf,
    pub http: SocketAddr,
    pub mesh: SocketAddr,
    pub seeds: Vec<String>,
    pub secret_file: Option<PathBuf>,
    /// `LOGMESH_*` variables.
    pub settings: Vec<(String, String)>,
    pub arguments: Vec<String>,
    /// The network namespace in which the node runs.
    pub namespace: Option<String>,
    /// The limit of open files. `None` keeps the limit of the test process.
    pub open_files: Option<u32>,
    /// The binary. `None` means the one under test.
    pub binary: Option<PathBuf>,
    /// The certificate for HTTPS.
    pub tls: Option<Certificate>,
}

/// A node that has been started. It may have exited since. Dropping this value kills it.
pub struct Node {
    pub plan: NodePlan,
    child: Option<Child>,
}

impl NodePlan {
    /// Returns a plan for a node on loopback with all its files in `directory`.
    pub fn new(directory: &Path, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            data: directory.join(name),
            log: directory.join(format!("{name}.log")),
            http: free_address(),
            mesh: free_address(),
            seeds: Vec::new(),
            secret_file: None,
            settings: Vec::new(),
            arguments: Vec::new(),
            namespace: None,
            open_files: None,
            binary: None,
            tls: None,
        }
    }

    /// Adds a setting as an environment variable.
    pub fn set(mut self, variable: &str, value: &str) -> Self {
        self.settings.push((variable.to_owned(), value.to_owned()));
        self
    }

    /// Makes the node use TLS with a new certificate.
    pub fn with_tls(self) -> Self {
        Self { tls: Some(Certificate::generate(&self.data.with_extension("tls"))), ..self }
    }

    /// Starts the node.
    pub fn start(self) -> Node {
        let mut node = Node { plan: self, child: None };
        node.start();
        node
    }

    fn command(&self) -> Command {
        let binary = self.binary.clone().unwrap_or_else(binary);
        // These programs replace themselves with the node, so the process id is that of the node.
        let mut command = match (&self.namespace, self.open_files) {
            (Some(namespace), _) => {
                let mut command = Command::new("ip");
                command.args(["netns", "exec", namespace]).arg(binary);
                command
            }
            (None, Some(files)) => {
                let mut command = Command::new("prlimit");
                command.arg(format!("--nofile={files}:{files}")).arg(binary);
                command
            }
            (None, None) => Command::new(binary),
        };
        command.arg("run").arg("--data").arg(&self.data).args(["--name", &self.name]);
        command.args(["--http", &self.http.to_string(), "--mesh", &self.mesh.to_string()]);
        for seed in &self.seeds {
            command.args(["--seed", seed]);
        }
        if let Some(file) = &self.secret_file {
            command.arg("--secret-file").arg(file);
        }
        if let Some(tls) = &self.tls {
            command.args(["--tls-cert", &tls.cert, "--tls-key", &tls.key]);
        }
        command.args(&self.arguments);
        without_settings(&mut command);
        // To debug a test, set LOGMESH_TEST_LOG=debug.
        if let Ok(filter) = std::env::var("LOGMESH_TEST_LOG") {
            command.args(["--log", &filter]);
        }
        // Otherwise, other programs on this host could slow searches tenfold.
        if self.binary.is_none() && std::env::var_os("LOGMESH_TEST_BINARY").is_none() {
            command.env("LOGMESH_NICE", "0");
        }
        command.envs(self.settings.iter().map(|(name, value)| (name, value)));
        command
    }
}

impl Node {
    /// Starts the process, which must not be running. Appends to its log file.
    pub fn start(&mut self) {
        assert!(self.child.is_none(), "{} is running", self.plan.name);
        let open =
            || OpenOptions::new().create(true).append(true).open(&self.plan.log).expect("the log can be written");
        let mut command = self.plan.command();
        command.stdin(Stdio::null()).stdout(open()).stderr(open());
        self.child = Some(command.spawn().expect("the node's binary starts"));
    }

    /// Returns a client for this node. It sends the node's admin token, if the node has written one.
    pub fn client(&self) -> Client {
        let mut client = Client::new(self.plan.http);
        if let Some(certificate) = &self.plan.tls {
            client = client.with_tls(certificate);
        }
        fs::read_to_string(self.plan.data.join("admin.token")).map(|token| client.with_token(&token)).unwrap_or(client)
    }

    /// Returns the process id of the running node.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().unwrap_or_else(|| panic!("{} is not running", self.plan.name)).id()
    }

    /// Returns the node's id. The node must be running.
    pub fn id(&self) -> String {
        self.client().json("/logmesh/v1/status")["node"].as_str().expect("a node has an id").to_owned()
    }

    /// Returns the process id, or `None` if the node is not running.
    pub fn pid_if_running(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Returns the last characters of the id, as shown in messages.
    pub fn short_id(&self) -> String {
        let id = self.id();
        id[id.len() - 8..].to_owned()
    }

    /// Returns whether the process is running.
    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| child.try_wait().expect("a child can be waited for").is_none())
    }

    /// Waits until the node is ready.
    pub fn wait_ready(&mut self) {
        let client = self.client();
        let what = format!("{} is ready", self.plan.name);
        eventually(SHORT_TIMEOUT, &what, || {
            assert!(self.is_running(), "{} has exited; its log:\n{}", self.plan.name, self.log());
            client.get("/ready").ok().filter(|reply| reply.status == 200).map(drop)
        });
    }

    /// Waits until the node reports that it is not ready, with a reason that contains `cause`.
    pub fn wait_unready(&self, cause: &str) {
        let what = format!("{} is not ready because of {cause:?}", self.plan.name);
        eventually(SHORT_TIMEOUT, &what, || {
            let reply = self.client().get("/ready").ok()?;
            (reply.status == 503 && reply.text().contains(cause)).then_some(())
        });
    }

    /// Kills the process with SIGKILL.
    pub fn kill9(&mut self) {
        let mut child = self.child.take().unwrap_or_else(|| panic!("{} is not running", self.plan.name));
        child.kill().expect("a child can be killed");
        child.wait().expect("a child can be waited for");
    }

    /// Sends a signal, such as `STOP`.
    pub fn signal(&self, name: &str) {
        // The shell has this command built in. The program of the same name needs a package.
        let sent = Command::new("sh").args(["-c", &format!("kill -{name} {}", self.pid())]).status();
        assert!(sent.expect("sh is there").success(), "{} gets SIG{name}", self.plan.name);
    }

    /// Sends SIGTERM and waits until the process exits.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal("TERM");
        self.wait_exit(Duration::from_secs(60))
    }

    /// Waits until the process exits by itself.
    pub fn wait_exit(&mut self, deadline: Duration) -> ExitStatus {
        let mut child = self.child.take().unwrap_or_else(|| panic!("{} is not running", self.plan.name));
        let what = format!("{} ends", self.plan.name);
        let status = eventually(deadline, &what, || child.try_wait().expect("a child can be waited for"));
        self.child = None;
        status
    }

    /// Starts the node again with the same plan, and waits until it is ready.
    pub fn restart(&mut self) {
        self.start();
        self.wait_ready();
    }

    /// Returns the log of all runs of the node.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.plan.log).unwrap_or_default()).into_owned()
    }

    /// Fails if the node has ever panicked or aborted.
    pub fn assert_no_panic(&self) {
        let log = self.log();
        for sign in ["panicked at", "memory allocation of", "stack overflow"] {
            let found = log.lines().find(|line| line.contains(sign));
            assert!(found.is_none(), "{}: {}", self.plan.name, found.unwrap_or_default());
        }
    }

    /// Returns a value of `/proc/PID/status` in bytes, such as `VmRSS` or `VmHWM`.
    pub fn memory(&self, line: &str) -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("a running process has a status");
        let found = text.lines().find(|other| other.split(':').next() == Some(line)).expect("the line is there");
        let kibibytes = found.split_whitespace().nth(1).and_then(|number| number.parse::<u64>().ok());
        kibibytes.expect("memory is a number") << 10
    }

    /// Returns the CPU time that the process has used.
    pub fn cpu_seconds(&self) -> f64 {
        cpu_seconds_of(self.pid())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if self.child.is_some() {
            self.kill9();
        }
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            let from = lines.len().saturating_sub(LOG_TAIL_LINES);
            eprintln!("--- the end of the log of {}:\n{}", self.plan.name, lines[from..].join("\n"));
        }
    }
}

/// Returns the CPU time that a process has used.
pub fn cpu_seconds_of(pid: u32) -> f64 {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).expect("a running process has statistics");
    let fields = text.rsplit_once(") ").expect("the name is in parentheses").1.split(' ');
    // Linux counts in hundredths of a second.
    fields.skip(11).take(2).map(|ticks| ticks.parse::<f64>().expect("times are numbers")).sum::<f64>() / 100.0
}

/// Runs `logmesh` with these arguments. Returns its exit status, standard output and standard error.
pub fn run_logmesh(arguments: &[&str]) -> (ExitStatus, String, String) {
    let mut command = Command::new(binary());
    without_settings(&mut command);
    let output = command.args(arguments).stdin(Stdio::null()).output().expect("the node's binary starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status, text(&output.stdout), text(&output.stderr))
}

/// Returns a loopback address with a port that is free for TCP and UDP. Each call returns a different port. The port is
/// outside the range for outgoing connections. Otherwise, such a connection could take the port while the node is down.
pub fn free_address() -> SocketAddr {
    static TAKEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    let mut taken = TAKEN.lock().expect("no test panics while it holds the lock");
    // Processes that start together have neighbouring ids, and must not begin at neighbouring ports.
    let first = (std::process::id() as u16).wrapping_mul(769) % (PORTS.1 - PORTS.0);
    let port = (0..PORTS.1 - PORTS.0).map(|step| PORTS.0 + (first + step) % (PORTS.1 - PORTS.0)).find(|port| {
        let address = (Ipv4Addr::LOCALHOST, *port);
        !taken.contains(port) && TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
    });
    let port = port.expect("some port is free");
    taken.insert(port);
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}

/// Creates a mesh secret in `directory`.
pub fn write_secret(directory: &Path, name: &str) -> PathBuf {
    let path = directory.join(name);
    let (status, secret, log) = run_logmesh(&["keygen"]);
    assert!(status.success(), "logmesh keygen: {log}");
    let mut file = File::create(&path).expect("the secret can be written");
    std::io::Write::write_all(&mut file, secret.as_bytes()).expect("the secret can be written");
    let only_mine = std::os::unix::fs::PermissionsExt::from_mode(0o600);
    fs::set_permissions(&path, only_mine).expect("permissions can be changed");
    path
}

/// Removes the environment variables that would affect the node.
pub(super) fn without_settings(command: &mut Command) {
    let is_setting = |name: &str| name.starts_with("LOGMESH_") || name.starts_with("AWS_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_setting(&name.to_string_lossy())) {
        command.env_remove(name);
    }
}

/// Below Linux's default range for outgoing connections (from 32768).
const PORTS: (u16, u16) = (12_000, 32_000);
const LOG_TAIL_LINES: usize = 60;
