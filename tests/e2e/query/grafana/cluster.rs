//! Two nodes with the arguments of the Kubernetes manifest, and a client that sends the headers of Grafana. The name, the
//! certificate and the token come from the manifests, the manual and `deploy/examples/grafana.yaml`.

use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;

use serde_json::Value;

use crate::harness::{Certificate, Client, Mesh, NodePlan, Reply, Tail, run_logmesh};

/// A data source of Grafana.
#[derive(Clone)]
pub(super) struct Grafana {
    client: Client,
    /// The headers of all requests.
    headers: Vec<(String, String)>,
}

/// Starts the nodes. The first one collects a pod. Grafana asks the second.
pub(super) fn start() -> (Mesh, Grafana) {
    let mut mesh = Mesh::start(0, &[]);
    let service = yaml("kubernetes/services.yaml");
    let namespace = yaml("kubernetes/kustomization.yaml")["namespace"].as_str().unwrap().to_owned();
    let name = format!("{}.{namespace}.svc", service["metadata"]["name"].as_str().unwrap());
    let host = format!("{name}:{}", service["spec"]["ports"][0]["port"].as_i64().unwrap());
    assert!(read("manual/start/installing.md").contains(&format!("`https://{host}`")), "the manual names the service");
    let certificate =
        Certificate::generate_with(&mesh.directory().join("tls"), &words(&flags_in_manual("keygen --tls")));
    let pod = mesh.directory().join("a-root/var/log/pods/prod_web-0_1/web");
    fs::create_dir_all(&pod).unwrap();
    fs::write(pod.join("0.log"), format!("{} stdout F listening\n", jiff::Timestamp::now())).unwrap();
    for name in ["a", "b"] {
        let root = mesh.directory().join(format!("{name}-root"));
        fs::create_dir_all(root.join("var/log/pods")).unwrap();
        let plan = as_in_manifest(mesh.plan(name), &certificate).set("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s");
        // The tests themselves may run in a pod.
        let mut node =
            plan.set("LOGMESH_COLLECT_ROOT", &root.to_string_lossy()).set("KUBERNETES_SERVICE_HOST", "").start();
        node.plan.http.set_ip(Ipv4Addr::LOCALHOST.into());
        mesh.nodes.push(node);
    }
    mesh.wait_met();
    let address = mesh.nodes[1].plan.http;
    let mut tls = certificate.connect_to(&name, TcpStream::connect(address).unwrap(), b"http/1.1");
    tls.conn.complete_io(&mut tls.sock).expect("the certificate is valid for the name of the service");

    let source = &yaml("examples/grafana.yaml")["datasources"][0];
    assert!(source["type"].as_str() == Some("loki") && source["jsonData"]["tlsAuthWithCACert"].as_bool() == Some(true));
    let header = source["jsonData"]["httpHeaderName1"].as_str().unwrap();
    let value = source["secureJsonData"]["httpHeaderValue1"].as_str().unwrap().replace("$LOGMESH_TOKEN", &token(&mesh));
    let grafana = Grafana { client: Client::new(address).with_tls(&certificate), headers: Vec::new() };
    (mesh, grafana.with(&[("host", &host), (header, &value)]).with(GRAFANA))
}

/// Applies the arguments of the manifest. Paths, ports and names are those of the test.
fn as_in_manifest(mut plan: NodePlan, certificate: &Certificate) -> NodePlan {
    let manifest = yaml("kubernetes/daemonset.yaml");
    let arguments = manifest["spec"]["template"]["spec"]["containers"][0]["args"].as_array().unwrap();
    for argument in arguments.iter().map(|argument| argument.as_str().unwrap()) {
        match argument.split_once('=').unwrap_or((argument, "")) {
            ("run" | "--name" | "--mesh" | "--seed" | "--secret-file", _) => {}
            ("--tls-cert" | "--tls-key", _) => plan.tls = Some(certificate.clone()),
            ("--http", address) => plan.http.set_ip(address.parse::<std::net::SocketAddr>().unwrap().ip()),
            _ => plan.arguments.push(argument.to_owned()),
        }
    }
    plan
}

fn token(mesh: &Mesh) -> String {
    let (url, file) = (mesh.client(1).url(""), mesh.nodes[1].plan.data.join("admin.token"));
    let own =
        ["token", "create", "--node", &url, "--ca", &mesh.certificate().cert, "--token-file", file.to_str().unwrap()];
    let (status, token, log) = run_logmesh(&[&own[..], &words(&flags_in_manual("token create"))].concat());
    assert!(status.success(), "{log}");
    token.trim().to_owned()
}

/// Returns the flags of a command in the manual's steps for Kubernetes.
fn flags_in_manual(command: &str) -> String {
    let manual = read("manual/start/installing.md");
    let (_, steps) = manual.split_once("## Kubernetes").unwrap();
    steps.split_once(&format!("logmesh {command} ")).unwrap().1.lines().next().unwrap().to_owned()
}

fn words(text: &str) -> Vec<&str> {
    text.split(' ').collect()
}

fn read(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(file)).unwrap()
}

fn yaml(file: &str) -> Value {
    serde_saphyr::iter_from_str(&read(file)).next().unwrap().unwrap()
}

impl Grafana {
    /// Returns a data source that also sends `headers`.
    pub(super) fn with(&self, headers: &[(&str, &str)]) -> Self {
        let more = headers.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
        Self { client: self.client.clone(), headers: self.headers.iter().cloned().chain(more).collect() }
    }

    /// Returns a data source that has no token.
    pub(super) fn without_token(&self) -> Self {
        let headers = self.headers.iter().filter(|(name, _)| name != "Authorization").cloned().collect();
        Self { client: self.client.clone(), headers }
    }

    /// Sends a query as Grafana's backend does, and returns the answer.
    pub(super) fn query(&self, route: &str, params: &[(&str, &str)]) -> Value {
        succeeded(&self.send_query(route, params), route, params)
    }

    pub(super) fn send_query(&self, route: &str, params: &[(&str, &str)]) -> Reply {
        self.with(&[("x-loki-response-encoding-flags", "categorize-labels")]).send(route, params)
    }

    /// Requests a resource, for which Grafana forwards the headers of the browser, and returns the answer.
    pub(super) fn resource(&self, route: &str, params: &[(&str, &str)]) -> Value {
        succeeded(&self.send_resource(route, params), route, params)
    }

    pub(super) fn send_resource(&self, route: &str, params: &[(&str, &str)]) -> Reply {
        self.with(BROWSER).with(&[("sec-fetch-mode", "cors")]).send(route, params)
    }

    /// Opens a live tail as Grafana's proxy does.
    pub(super) fn tail(&self, query: &str) -> Tail {
        let own = self.with(BROWSER).with(&[("sec-fetch-mode", "websocket")]);
        let headers: Vec<_> = own.headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        Tail::open(&self.client, &[("query", query)], &headers).unwrap()
    }

    fn send(&self, route: &str, params: &[(&str, &str)]) -> Reply {
        let request = self.client.agent().get(self.client.url(&format!("/loki/api/v1/{route}")));
        let request = self.headers.iter().fold(request, |request, (name, value)| request.header(name, value));
        Reply::read(request.query_pairs(params.iter().copied()).call().unwrap()).unwrap()
    }
}

fn succeeded(reply: &Reply, route: &str, params: &[(&str, &str)]) -> Value {
    assert_eq!(reply.status, 200, "{route} {params:?}: {}", reply.text());
    reply.json()
}

const GRAFANA: &[(&str, &str)] =
    &[("user-agent", "Grafana/12.3.0"), ("x-grafana-org-id", "1"), ("x-datasource-uid", "logmesh")];
/// Grafana removes `Origin` and `Referer`, and forwards the rest.
const BROWSER: &[(&str, &str)] = &[
    ("accept", "application/json, text/plain, */*"),
    ("accept-language", "en-GB,en;q=0.9"),
    ("sec-fetch-dest", "empty"),
    ("sec-fetch-site", "same-origin"),
    ("x-forwarded-for", "192.0.2.7"),
    ("x-grafana-referer", "https://grafana.example.com/explore"),
];
