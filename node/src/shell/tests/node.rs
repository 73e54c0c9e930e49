//! A node on loopback that runs in the process of the test, and a client for it.

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use logmesh_access::TOKEN_FILE;
use logmesh_settings::config::{Loaded, Typed};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::super::{Ended, RunError, start, supervise};
use crate::app::SharedApp;

/// A running node that needs tokens. The store must close before its directory is removed, so the order matters.
pub(super) struct Node {
    pub(super) app: SharedApp,
    pub(super) mesh: SocketAddr,
    stop: CancellationToken,
    ended: JoinHandle<Result<Ended, RunError>>,
    pub(super) runtime: Runtime,
    data: TempDir,
}

impl Node {
    /// Starts a node, and waits until it is ready.
    pub(super) fn start(name: &str, settings: &[(&str, String)]) -> Self {
        let (data, mesh) = (tempfile::tempdir().unwrap(), free_address());
        let defaults = [
            ("LOGMESH_NAME", name.to_owned()),
            ("LOGMESH_DATA", data.path().display().to_string()),
            ("LOGMESH_HTTP", free_address().to_string()),
            ("LOGMESH_MESH", mesh.to_string()),
            ("LOGMESH_HTTP_AUTH", "tokens".to_owned()),
            ("LOGMESH_STORE_DISK_RESERVE", "1MiB".to_owned()),
        ];
        let variables = defaults.iter().chain(settings);
        let environment = variables.map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        let config = Loaded::load(&Typed { environment, ..Typed::default() }).and_then(Loaded::admit).unwrap();
        let (runtime, stop) = (Runtime::new().unwrap(), CancellationToken::new());
        let running = runtime.block_on(start::start(config, false, std::future::pending())).unwrap().unwrap();
        let app = running.app.clone();
        let ended = runtime.spawn(supervise(running, stop.clone().cancelled_owned()));
        let node = Self { app, mesh, stop, ended, runtime, data };
        eventually("the node is ready", || ureq::get(node.url("/ready")).call().ok());
        node
    }

    /// Makes a job panic, and waits until it has. Returns the number of its earlier restarts.
    pub(super) fn fail(&self, job: &str) -> u64 {
        let (state, asked) = (|| self.app.jobs.states()[job].clone(), tokio::time::Instant::now());
        let restarts = state().restarts;
        self.app.jobs.cause_panic(job);
        eventually(&format!("{job} fails"), || state().last_failure.filter(|(at, _)| *at >= asked));
        restarts
    }

    pub(super) fn wait_for_restart(&self, job: &str, restarts_before: u64) {
        let is_restarted = || self.app.jobs.states()[job].restarts > restarts_before;
        eventually(&format!("{job} is restarted"), || is_restarted().then_some(()));
    }

    pub(super) fn stop(self) -> Result<Ended, RunError> {
        self.stop.cancel();
        self.wait_for_end()
    }

    pub(super) fn wait_for_end(mut self) -> Result<Ended, RunError> {
        eventually("the node ends", || self.ended.is_finished().then_some(()));
        self.runtime.block_on(&mut self.ended).unwrap()
    }

    pub(super) fn get(&self, path: &str, tenant: &str) -> String {
        let request = ureq::get(self.url(path)).header("Authorization", self.bearer()).header("X-Scope-OrgID", tenant);
        request.call().unwrap().body_mut().read_to_string().unwrap()
    }

    pub(super) fn status(&self) -> Value {
        serde_json::from_str(&self.get("/logmesh/v1/status", "default")).unwrap()
    }

    /// Pushes a line, and returns the number of its copies.
    pub(super) fn push(&self, line: &str) -> String {
        let request = ureq::post(self.url("/logmesh/v1/lines?app=test")).header("Authorization", self.bearer());
        request.send(line).unwrap().headers()["logmesh-copies"].to_str().unwrap().to_owned()
    }

    /// Returns the number of a tenant's lines that contain `text`.
    pub(super) fn lines(&self, tenant: &str, text: &str) -> usize {
        let query = format!("{{service_name=~\".+\"}} |= {text:?}");
        let query: String = form_urlencoded::byte_serialize(query.as_bytes()).collect();
        let answer = self.get(&format!("/loki/api/v1/query_range?query={query}"), tenant);
        let answer: Value = serde_json::from_str(&answer).unwrap();
        answer["data"]["result"]
            .as_array()
            .unwrap()
            .iter()
            .map(|stream| stream["values"].as_array().unwrap().len())
            .sum()
    }

    pub(super) fn wait_for_line(&self, tenant: &str, text: &str) {
        eventually(&format!("{tenant} has the line {text:?}"), || (self.lines(tenant, text) > 0).then_some(()));
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.app.config.own.http)
    }

    fn bearer(&self) -> String {
        format!("Bearer {}", std::fs::read_to_string(self.data.path().join(TOKEN_FILE)).unwrap().trim())
    }
}

/// Returns an address on loopback whose port is free for TCP and UDP. Each call returns a different port.
pub(super) fn free_address() -> SocketAddr {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    eventually("a port is free", || {
        let step = (std::process::id() + TRIED.fetch_add(1, Ordering::Relaxed)) % PORTS.len() as u32;
        let address = SocketAddr::from(([127, 0, 0, 1], PORTS.start + step as u16));
        (TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()).then_some(address)
    })
}

/// Repeats `check` until it returns a value. Fails after [`WAIT_MAX`].
pub(super) fn eventually<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(started.elapsed() < WAIT_MAX, "waited too long until {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Ports that no outgoing connection takes before the node binds them.
const PORTS: Range<u16> = 32_000..32_700;
const WAIT_MAX: Duration = Duration::from_secs(60);
