//! The HTTP client of the commands. It blocks, and limits the time and the size of responses.

mod advice;
mod credentials;
mod websocket;

use std::io::{self, BufRead, BufReader, Read};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;
use std::time::Duration;

use clap::Args;
use logmesh_api::push::{RECORDS, RecordCounts};
use logmesh_api::slices::CATEGORIZE;
use logmesh_http::tls::Connector;
use logmesh_http::{Destination, retry_after};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use thiserror::Error;
use ureq::http::{HeaderValue, Response, StatusCode};
use ureq::{Agent, Body, BodyReader, RequestBuilder};

pub use self::credentials::Credentials;
pub use self::websocket::WebSocket;
use super::Exit;

/// The node that a command connects to.
#[derive(Clone, Debug, Args)]
pub struct Target {
    /// The HTTP address of the node to connect to
    #[arg(long, env = "LOGMESH_URL", default_value = DEFAULT_URL, value_name = "URL")]
    node: String,
    #[command(flatten)]
    credentials: Credentials,
}

/// Connects to one node.
#[derive(Clone, Debug)]
pub struct Client {
    agent: Agent,
    base: String,
    /// `None` for plain HTTP.
    tls: Option<Connector>,
    authorization: Option<HeaderValue>,
    /// Whether entries come with their metadata and parsed fields apart from their labels.
    pub categorizes: bool,
}

/// A response.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The HTTP status.
    pub status: StatusCode,
    /// `Logmesh-Copies`.
    pub copies: Option<u64>,
    /// `Logmesh-Records`.
    pub records: Option<RecordCounts>,
    /// `Logmesh-Complete`.
    pub complete: Option<bool>,
    /// `Retry-After`.
    pub retry_after: Option<Duration>,
    /// The whole body.
    pub body: Vec<u8>,
}

/// The lines of a response, as they arrive.
pub struct Lines<'a> {
    client: &'a Client,
    lines: Receiver<io::Result<Vec<u8>>>,
}

impl Target {
    /// Returns the node at `url`.
    pub fn at(url: &str, credentials: &Credentials) -> Self {
        Self { node: url.to_owned(), credentials: credentials.clone() }
    }

    /// Uses the token in a file from now on.
    pub fn set_token_file(&mut self, path: PathBuf) {
        self.credentials = self.credentials.with_token_file(path);
    }

    /// Returns a client that waits for a response for at most `timeout`.
    pub fn client(&self, timeout: Duration) -> Result<Client, ClientError> {
        let scheme = self.credentials.scheme();
        let base = match self.node.trim_end_matches('/') {
            url if url.contains("://") => url.to_owned(),
            port if port.parse::<u16>().is_ok() => format!("{scheme}://127.0.0.1:{port}"),
            address => format!("{scheme}://{address}"),
        };
        let tls = base.to_ascii_lowercase().starts_with("https:").then(|| self.credentials.connector()).transpose()?;
        let config = Destination::Node.client(tls.as_ref()).timeout_connect(Some(CONNECT_TIMEOUT));
        Ok(Client {
            agent: config.timeout_global(Some(timeout)).build().into(),
            base,
            tls,
            authorization: self.credentials.authorization()?,
            categorizes: false,
        })
    }
}

impl Client {
    /// Sends a GET request.
    pub fn get(
        &self,
        path: &str,
        parameters: &[(&str, &str)],
        headers: &[(&str, &str)],
    ) -> Result<Answer, ClientError> {
        let request = self.agent.get(format!("{}{path}", self.base));
        self.read(self.complete(request, parameters, headers).call())
    }

    /// Sends a GET request, and does not wait for the body of a successful response. Returns any other response whole.
    pub fn get_lines(
        &self,
        path: &str,
        parameters: &[(&str, &str)],
        headers: &[(&str, &str)],
    ) -> Result<Result<Lines<'_>, Answer>, ClientError> {
        let request = self.agent.get(format!("{}{path}", self.base));
        match self.complete(request, parameters, headers).call() {
            Ok(response) if response.status().is_success() => {
                super::scope::note(response.headers());
                let body = response.into_body().into_with_config().limit(ANSWER_BYTES_MAX).reader();
                let (sender, lines) = sync_channel(LINES_WAITING_MAX);
                // The node's timeouts would end the response if reading paused while a pager blocks the output.
                thread::spawn(move || BufReader::new(body).split(b'\n').try_for_each(|line| sender.send(line)));
                Ok(Ok(Lines { client: self, lines }))
            }
            outcome => self.read(outcome).map(Err),
        }
    }

    /// Sends a POST request.
    pub fn post(
        &self,
        path: &str,
        parameters: &[(&str, &str)],
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Answer, ClientError> {
        let request = self.agent.post(format!("{}{path}", self.base));
        self.read(self.complete(request, parameters, headers).send(body))
    }

    /// Sends a POST request, and returns the body of a successful response while it arrives. Returns any other response whole.
    pub fn post_for_reader(&self, path: &str, body: &[u8]) -> Result<Result<BodyReader<'static>, Answer>, ClientError> {
        match self.complete(self.agent.post(format!("{}{path}", self.base)), &[], &[]).send(body) {
            Ok(response) if response.status().is_success() => Ok(Ok(response.into_body().into_reader())),
            outcome => self.read(outcome).map(Err),
        }
    }

    /// Sends a DELETE request.
    pub fn delete(
        &self,
        path: &str,
        parameters: &[(&str, &str)],
        headers: &[(&str, &str)],
    ) -> Result<Answer, ClientError> {
        let request = self.agent.delete(format!("{}{path}", self.base));
        self.read(self.complete(request, parameters, headers).call())
    }

    /// Returns the URL of the node.
    pub fn base(&self) -> &str {
        &self.base
    }

    /// Returns the error for a request that the node refused with this status and text.
    pub fn refused(&self, status: u16, said: &str) -> ClientError {
        let said =
            if said.is_empty() { "the request was refused without a reason; is this a Logmesh node?" } else { said };
        let why = super::output::printable(said).chars().take(SAID_CHARS_MAX).collect();
        ClientError::Refused { node: self.base.clone(), status, why }
    }

    /// Adds the parameters, the headers and the token to a request.
    fn complete<B>(
        &self,
        mut request: RequestBuilder<B>,
        parameters: &[(&str, &str)],
        headers: &[(&str, &str)],
    ) -> RequestBuilder<B> {
        for (name, value) in headers.iter().chain(self.categorizes.then_some(&CATEGORIZE)) {
            request = request.header(*name, *value);
        }
        if let Some(authorization) = &self.authorization {
            request = request.header("authorization", authorization);
        }
        request.query_pairs(parameters.iter().copied())
    }

    fn failed(&self, error: ureq::Error) -> ClientError {
        let node = self.base.clone();
        if let Some(advice) = advice::about_tls(&error) {
            return ClientError::Tls { node, advice };
        }
        match error {
            ureq::Error::BadUri(_) | ureq::Error::Http(_) => ClientError::Address { node, why: error.to_string() },
            other => ClientError::Unreachable { node, source: Box::new(other) },
        }
    }

    fn read(&self, outcome: Result<Response<Body>, ureq::Error>) -> Result<Answer, ClientError> {
        let lost = |error| self.failed(error);
        let mut response = outcome.map_err(lost)?;
        super::scope::note(response.headers());
        let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok()).map(str::trim);
        let (copies, complete) = (header("logmesh-copies"), header("logmesh-complete"));
        let (copies, complete) = (copies.and_then(|n| n.parse().ok()), complete.map(|word| word == "true"));
        let retry_after = retry_after(response.headers());
        let records = header(RECORDS).and_then(RecordCounts::parse);
        let status = response.status();
        let mut body = Vec::with_capacity(response.body().content_length().unwrap_or(0).min(ANSWER_BYTES_MAX) as usize);
        let mut reader = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).reader();
        reader.read_to_end(&mut body).map_err(|error| lost(error.into()))?;
        Ok(Answer { status, copies, records, complete, retry_after, body })
    }
}

impl Lines<'_> {
    /// Waits for the next line, and parses it as JSON. Fails if the response has ended, or if the line reports an error.
    pub fn parse_next<T: DeserializeOwned>(&mut self) -> Result<T, ClientError> {
        let line = self.lines.recv().unwrap_or_else(|_| Err(io::ErrorKind::UnexpectedEof.into()));
        let line = line.map_err(|error| self.client.failed(error.into()))?;
        serde_json::from_slice(&line).map_err(|source| match serde_json::from_slice(&line) {
            Ok(ErrorLine { error, status }) => self.client.refused(status, &error),
            Err(_) => ClientError::NotJson { node: self.client.base.clone(), source },
        })
    }
}

/// The last line of a response that has failed after its status was sent.
#[derive(Deserialize)]
struct ErrorLine {
    error: String,
    status: u16,
}

impl Answer {
    /// Returns the response if it reports success.
    pub fn accepted(self, client: &Client) -> Result<Self, ClientError> {
        if self.status.is_success() {
            return Ok(self);
        }
        Err(client.refused(self.status.as_u16(), &self.text()))
    }

    /// Parses the body as JSON.
    pub fn json<T: DeserializeOwned>(&self, client: &Client) -> Result<T, ClientError> {
        serde_json::from_slice(&self.body).map_err(|source| ClientError::NotJson { node: client.base.clone(), source })
    }

    /// Returns the body as text, shortened for a terminal. If the body is JSON with a field `error` or `message`,
    /// returns only this field.
    pub fn text(&self) -> String {
        let json: Option<serde_json::Value> = serde_json::from_slice(&self.body).ok();
        let said =
            json.as_ref().and_then(|json| json.get("error").or(json.get("message"))).and_then(|said| said.as_str());
        said.map_or_else(|| self.text_from(0), for_terminal)
    }

    /// Returns the body from the byte `start` as text, shortened for a terminal. Returns all of a shorter body.
    pub fn text_from(&self, start: usize) -> String {
        for_terminal(&String::from_utf8_lossy(self.body.get(start..).unwrap_or(&self.body)))
    }
}

fn for_terminal(said: &str) -> String {
    super::output::printable(said.trim()).chars().take(SAID_CHARS_MAX).collect()
}

/// A failed request.
#[derive(Debug, Error)]
pub enum ClientError {
    /// The address cannot be used.
    #[error("{node} is not the address of a node: {why}. Write it like http://127.0.0.1:3100")]
    Address {
        /// The address.
        node: String,
        /// The reason.
        why: String,
    },
    /// The token or a certificate cannot be read.
    #[error("{0}")]
    Credentials(String),
    /// The TLS handshake failed. Another attempt would not help.
    #[error("no secure connection to {node}: {advice}")]
    Tls {
        /// The node's address.
        node: String,
        /// The reason, and what to do.
        advice: String,
    },
    /// The node did not answer.
    #[error("no answer from {node}. Is the node running? Use --node or LOGMESH_URL for a node at another address")]
    Unreachable {
        /// The node's address.
        node: String,
        /// The cause.
        source: Box<ureq::Error>,
    },
    /// The node refused.
    #[error("{why} (status {status} from {node})")]
    Refused {
        /// The node's address.
        node: String,
        /// The HTTP status.
        status: u16,
        /// The reason that the node gave.
        why: String,
    },
    /// The node refused a request that accepts only a complete answer.
    #[error("{why}")]
    Incomplete {
        /// The reason that the node gave.
        why: String,
    },
    /// The response does not have the format of a node's response.
    #[error("the response from {node} cannot be read. Is it a Logmesh node?")]
    NotJson {
        /// The node's address.
        node: String,
        /// The cause.
        source: serde_json::Error,
    },
}

impl ClientError {
    /// Returns the exit code.
    pub fn code(&self) -> Exit {
        match self {
            Self::Address { .. } | Self::Credentials(_) => Exit::Usage,
            Self::Unreachable { .. } => Exit::Unreachable,
            Self::Incomplete { .. } => Exit::Incomplete,
            Self::Tls { .. } | Self::Refused { .. } | Self::NotJson { .. } => Exit::Failed,
        }
    }
}

/// The default address of a node. It has no scheme, so that `--ca` selects https.
pub const DEFAULT_URL: &str = "127.0.0.1:3100";

/// Maximum time to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a response. Larger answers would be useless in a terminal.
const ANSWER_BYTES_MAX: u64 = 1 << 30;

/// Maximum lines of a response that wait for the caller. Reading then pauses. A search sends a few lines per second.
const LINES_WAITING_MAX: usize = 4096;

const SAID_CHARS_MAX: usize = 2000;
