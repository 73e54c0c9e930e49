//! A mock of the API server of Kubernetes, with objects that a test puts there. `make soak-kubernetes` uses a real one.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Certificate, NodePlan};

/// The server, and a service account in the namespace `logmesh`.
pub struct ApiServer {
    port: u16,
    account: TempDir,
    state: Arc<Mutex<State>>,
}

/// How the server treats requests.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum Condition {
    #[default]
    Serving,
    /// Closes all connections.
    Down,
    /// Answers with this status.
    Refusing(u16),
}

#[derive(Default)]
struct State {
    /// All changes, each with its resource, such as `pods`. The version of a change is its index plus one.
    changes: Vec<(String, Value)>,
    condition: Condition,
    /// Watches from earlier versions fail.
    compacted: usize,
}

/// The objects that a request asks for.
struct Target {
    namespace: Option<String>,
    resource: String,
    name: Option<String>,
    query: BTreeMap<String, String>,
}

type Stream = StreamOwned<ServerConnection, TcpStream>;

impl ApiServer {
    pub fn start() -> Self {
        let account = TempDir::new().expect("a directory can be made");
        let tls = Certificate::generate(account.path());
        std::fs::copy(&tls.cert, account.path().join("ca.crt")).expect("it was just written");
        for (name, text) in [("token", "secret"), ("namespace", "logmesh")] {
            std::fs::write(account.path().join(name), text).expect("the directory exists");
        }
        let certificate = CertificateDer::from_pem_file(&tls.cert).expect("it was just written");
        let key = PrivateKeyDer::from_pem_file(&tls.key).expect("it was just written");
        let builder = ServerConfig::builder_with_provider(crate::tls::provider());
        let builder = builder.with_safe_default_protocol_versions().expect("ring supports them").with_no_client_auth();
        let config = Arc::new(builder.with_single_cert(vec![certificate], key).expect("the key fits"));
        let (listener, state) = (TcpListener::bind("127.0.0.1:0").expect("a port is free"), Arc::default());
        let (port, shared) = (listener.local_addr().expect("it is bound").port(), Arc::downgrade(&state));
        std::thread::spawn(move || {
            for socket in listener.incoming().map_while(Result::ok) {
                let (connection, state) = (ServerConnection::new(config.clone()).expect("it is valid"), shared.clone());
                std::thread::spawn(move || serve(StreamOwned::new(connection, socket), &state));
            }
        });
        Self { port, account, state }
    }

    /// Makes a node believe that it runs in a pod of this cluster.
    pub fn in_pod(&self, plan: NodePlan) -> NodePlan {
        let plan =
            plan.set("KUBERNETES_SERVICE_HOST", "127.0.0.1").set("KUBERNETES_SERVICE_PORT", &self.port.to_string());
        plan.set("LOGMESH_COLLECT_KUBERNETES_ACCOUNT", &self.account.path().to_string_lossy())
    }

    /// Creates or replaces an object. An object of `tokenreviews` is the answer for the token that is its name.
    pub fn put(&self, resource: &str, object: Value) {
        self.change(resource, "ADDED", object);
    }

    /// Deletes the object with the namespace and the name of `object`.
    pub fn delete(&self, resource: &str, object: Value) {
        self.change(resource, "DELETED", object);
    }

    pub fn set_condition(&self, condition: Condition) {
        self.state.lock().condition = condition;
    }

    /// Forgets the changes so far, but not the objects.
    pub fn compact(&self) {
        let mut state = self.state.lock();
        state.compacted = state.changes.len();
    }

    fn change(&self, resource: &str, kind: &str, mut object: Value) {
        let changes = &mut self.state.lock().changes;
        object["metadata"]["resourceVersion"] = (changes.len() + 1).to_string().into();
        changes.push((resource.to_owned(), json!({ "type": kind, "object": object })));
    }
}

fn serve(mut stream: Stream, state: &Weak<Mutex<State>>) -> Option<()> {
    let (target, state) = (Target::read(&mut stream)?, state.upgrade()?);
    let condition = state.lock().condition;
    let (objects, version) = state.lock().objects(&target);
    let (status, body) = match (condition, &target.name, objects.first()) {
        (Condition::Down, ..) => return None,
        (Condition::Refusing(status), ..) => (status, json!({ "code": status, "message": "refused by the test" })),
        _ if target.query.contains_key("watch") => return watch(&mut stream, &state, &target).ok(),
        (_, Some(_), Some(object)) => (200, object.clone()),
        (_, Some(_), None) if target.resource == "tokenreviews" => {
            (201, json!({ "status": { "error": "invalid token" } }))
        }
        (_, Some(name), None) => {
            (404, json!({ "reason": "NotFound", "message": "not found", "details": { "name": name } }))
        }
        (_, None, _) => (200, json!({ "metadata": { "resourceVersion": version.to_string() }, "items": objects })),
    };
    let body = body.to_string();
    write!(stream, "HTTP/1.1 {status} \r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len()).ok()?;
    stream.flush().ok()
}

/// Sends the changes after the requested version. Without one, or with 0, begins with the existing objects.
fn watch(stream: &mut Stream, state: &Mutex<State>, target: &Target) -> io::Result<()> {
    let number = |name: &str| target.query.get(name).and_then(|text| text.parse::<usize>().ok()).unwrap_or(0);
    let end = Instant::now() + Duration::from_secs(number("timeoutSeconds") as u64);
    let (existing, mut version) = match number("resourceVersion") {
        0 => state.lock().objects(target),
        version => (Vec::new(), version),
    };
    let mut changes = Vec::from_iter(existing.iter().map(|object| json!({ "type": "ADDED", "object": object })));
    if (1..state.lock().compacted).contains(&number("resourceVersion")) {
        changes.push(json!({ "type": "ERROR", "object": { "code": 410, "message": "too old resource version" } }));
    }
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n")?;
    while Instant::now() < end {
        for change in changes.iter().map(Value::to_string) {
            write!(stream, "{:x}\r\n{change}\n\r\n", change.len() + 1)?;
        }
        stream.flush()?;
        std::thread::sleep(Duration::from_millis(20));
        let state = state.lock();
        if state.condition != Condition::Serving {
            return Ok(());
        }
        changes = state.changes_after(version, target).cloned().collect();
        version = state.changes.len();
    }
    stream.write_all(b"0\r\n\r\n").and_then(|()| stream.flush())
}

impl State {
    /// Returns the existing objects of `target`, and the present version.
    fn objects(&self, target: &Target) -> (Vec<Value>, usize) {
        let key = |change: &Value| ["namespace", "name"].map(|field| change["object"]["metadata"][field].to_string());
        let latest = BTreeMap::from_iter(self.changes_after(0, target).map(|change| (key(change), change)));
        let existing = latest.into_values().filter(|change| change["type"] != "DELETED");
        (existing.map(|change| change["object"].clone()).collect(), self.changes.len())
    }

    fn changes_after<'a>(&'a self, version: usize, target: &'a Target) -> impl Iterator<Item = &'a Value> {
        let fits = |wanted: &Option<String>, value: &Value| wanted.as_ref().is_none_or(|wanted| value == wanted);
        self.changes.iter().skip(version).filter_map(move |(resource, change)| {
            let metadata = &change["object"]["metadata"];
            let is_named = fits(&target.namespace, &metadata["namespace"]) && fits(&target.name, &metadata["name"]);
            (*resource == target.resource && is_named).then_some(change)
        })
    }
}

impl Target {
    /// Reads a request. Ignores selectors.
    fn read(stream: &mut Stream) -> Option<Self> {
        let mut reader = BufReader::new(stream);
        let head = Vec::from_iter(reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
        let length = head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        let review: Value = serde_json::from_reader(reader.take(length.unwrap_or(0))).unwrap_or_default();
        let url = head.first()?.split(' ').nth(1)?;
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        let parts = Vec::from_iter(path.split_once("/v1/")?.1.split('/').map(str::to_owned));
        let (namespace, rest) = match &parts[..] {
            [word, namespace, rest @ ..] if word == "namespaces" && !rest.is_empty() => (Some(namespace.clone()), rest),
            all => (None, all),
        };
        let name = rest.get(1).cloned().or(review["spec"]["token"].as_str().map(str::to_owned));
        let query = query.split('&').filter_map(|pair| pair.split_once('=')).map(|(k, v)| (k.to_owned(), v.to_owned()));
        Some(Self { namespace, resource: rest.first()?.clone(), name, query: query.collect() })
    }
}
