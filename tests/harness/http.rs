//! An HTTP client for one node. It opens a new connection for each request, because connections from before a restart
//! of the node would fail.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;
use ureq::RequestBuilder;
use ureq::http::HeaderMap;

use super::{Certificate, Stream};

/// Sends requests to one node.
#[derive(Clone)]
pub struct Client {
    http: SocketAddr,
    timeout: Duration,
    tls: Option<Certificate>,
    /// The value of the header `Authorization`.
    pub(super) authorization: Option<String>,
    uses_cache: bool,
}

/// A response.
pub struct Reply {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
}

impl Client {
    /// Returns a client for the node whose HTTP address is `http`.
    pub fn new(http: SocketAddr) -> Self {
        Self::with_timeout(http, TIMEOUT)
    }

    /// Returns a client with this timeout per request.
    pub fn with_timeout(http: SocketAddr, timeout: Duration) -> Self {
        Self { http, timeout, tls: None, authorization: None, uses_cache: true }
    }

    /// Returns a client that uses TLS and trusts this certificate.
    pub fn with_tls(&self, certificate: &Certificate) -> Self {
        Self { tls: Some(certificate.clone()), ..self.clone() }
    }

    /// Returns a client that sends this bearer token, also in tails.
    pub fn with_token(&self, token: &str) -> Self {
        Self { authorization: Some(format!("Bearer {}", token.trim())), ..self.clone() }
    }

    /// Returns a client that sends no token.
    pub fn without_token(&self) -> Self {
        Self { authorization: None, ..self.clone() }
    }

    /// Returns a client whose queries read all their records each time, as a measurement needs.
    pub fn uncached(&self) -> Self {
        Self { uses_cache: false, ..self.clone() }
    }

    /// Opens a connection, with TLS if the client uses it.
    pub fn connect(&self) -> Box<dyn Stream> {
        let socket = TcpStream::connect(self.http).expect("the node listens");
        socket.set_read_timeout(Some(self.timeout)).expect("a time-out can be set");
        match &self.tls {
            Some(certificate) => Box::new(certificate.connect(socket, b"http/1.1")),
            None => Box::new(socket),
        }
    }

    fn authorize<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        let request = if self.uses_cache { request } else { request.header("cache-control", "no-cache") };
        match &self.authorization {
            Some(value) => request.header("authorization", value),
            None => request,
        }
    }

    /// Returns the HTTP client, which sends no token by itself.
    pub fn agent(&self) -> ureq::Agent {
        let config = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .proxy(None)
            .max_idle_connections(0)
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_global(Some(self.timeout))
            .tls_config(self.tls.as_ref().map(Certificate::trusted).unwrap_or_default());
        config.build().new_agent()
    }

    /// Returns the value of the header `Authorization`.
    pub fn authorization(&self) -> Option<&str> {
        self.authorization.as_deref()
    }

    /// Returns the full URL of `path`.
    pub fn url(&self, path: &str) -> String {
        format!("{}://{}{path}", if self.tls.is_some() { "https" } else { "http" }, self.http)
    }

    /// Sends a GET request. `path` may contain a query string.
    pub fn get(&self, path: &str) -> Result<Reply, ureq::Error> {
        self.get_with(path, &[])
    }

    /// Encodes the parameters and sends them in a GET request.
    pub fn get_with(&self, path: &str, params: &[(&str, &str)]) -> Result<Reply, ureq::Error> {
        let mut request = self.authorize(self.agent().get(self.url(path)));
        for (name, value) in params {
            request = request.query(*name, *value);
        }
        Reply::read(request.call()?)
    }

    /// Sends a POST request.
    pub fn post(&self, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Result<Reply, ureq::Error> {
        let mut request = self.authorize(self.agent().post(self.url(path)));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        Reply::read(request.send(body)?)
    }

    /// Sends a GET request and returns the JSON. Panics on any other result.
    pub fn json(&self, path: &str) -> Value {
        let reply = self.get(path).unwrap_or_else(|error| panic!("GET {}: {error}", self.url(path)));
        assert_eq!(reply.status, 200, "GET {}: {}", self.url(path), reply.text());
        reply.json()
    }

    /// Sends a GET request and returns the JSON, or `None` if the node does not answer with a 200.
    pub fn try_json(&self, path: &str) -> Option<Value> {
        self.get(path).ok().filter(|reply| reply.status == 200).map(|reply| reply.json())
    }

    /// Returns the sum of a metric over all its labels, or `None` if the metric does not exist.
    pub fn metric(&self, name: &str) -> Option<f64> {
        let reply = self.get("/metrics").expect("a live node answers /metrics");
        let text = reply.text();
        let samples: Vec<f64> = text
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| line.rsplit_once(' '))
            .filter(|(key, _)| key.split('{').next() == Some(name))
            .filter_map(|(_, value)| value.parse().ok())
            .collect();
        (!samples.is_empty()).then(|| samples.iter().sum())
    }
}

impl Reply {
    /// Reads the whole response.
    pub fn read(mut response: ureq::http::Response<ureq::Body>) -> Result<Self, ureq::Error> {
        let body = response.body_mut().with_config().limit(BODY_BYTES_MAX).read_to_vec()?;
        Ok(Self { status: response.status().as_u16(), headers: response.headers().clone(), body })
    }

    /// Returns the body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns the body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("invalid JSON ({error}): {}", self.text()))
    }

    /// Returns the value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    /// Returns the number of nodes that have stored a push durably.
    pub fn copies(&self) -> u64 {
        let header = self
            .header("logmesh-copies")
            .unwrap_or_else(|| panic!("header Logmesh-Copies is missing: {}", self.text()));
        header.parse().expect("Logmesh-Copies is a number")
    }

    /// Returns whether the answer is marked as complete.
    pub fn is_complete(&self) -> bool {
        match self.header("logmesh-complete") {
            Some("true") => true,
            Some("false") => false,
            other => panic!("Logmesh-Complete is {other:?} in {}", self.text()),
        }
    }

    /// Returns the warnings of the answer, joined.
    pub fn warnings(&self) -> String {
        let json = self.json();
        let warnings = json["warnings"].as_array().cloned().unwrap_or_default();
        warnings.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("; ")
    }
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Longer than a healthy node needs for any answer.
const TIMEOUT: Duration = Duration::from_secs(30);
const BODY_BYTES_MAX: u64 = 256 << 20;
