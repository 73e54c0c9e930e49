//! Requests to the API server of Kubernetes, with the service account of the pod. They block, and never change an object.

use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use logmesh_http::Destination;
use logmesh_http::tls::Connector;
use serde_json::Value;
use thiserror::Error;
use ureq::http::Response;
use ureq::{Agent, Body, BodyReader};

/// The API server, as one service account sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Api {
    url: String,
    account: PathBuf,
}

/// How much of each object a request returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Only the field `metadata`.
    Metadata,
    /// All fields.
    Whole,
}

/// Why a request has failed. Each message names what to check.
#[derive(Debug, Error)]
pub enum ApiError {
    /// A file of the service account cannot be used.
    #[error("cannot use {}: {why}; the pod needs the token of its service account", path.display())]
    Account {
        /// The file.
        path: PathBuf,
        /// The cause.
        why: String,
    },
    /// The connection has failed, or has broken.
    #[error("cannot reach the API server at {url}: {why}")]
    Unreachable {
        /// The address of the server.
        url: String,
        /// The cause.
        why: String,
    },
    /// The server has answered with 401.
    #[error("the API server does not accept the token of the service account (401)")]
    Unauthorized,
    /// The server has answered with 403.
    #[error("the service account lacks a right (RBAC): {0}")]
    Forbidden(String),
    /// The server has answered with 404, and has said that the named object does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The server has answered with 410, because it no longer has the changes after the requested version.
    #[error("the API server no longer has these changes: {0}")]
    Expired(String),
    /// Any other answer.
    #[error("the API server has answered with {status}: {message}")]
    Other {
        /// The status code.
        status: u16,
        /// The explanation.
        message: String,
    },
}

/// The changes that one watch reports, each with the fields `type` and `object`.
pub struct Watch {
    api: Api,
    body: BufReader<BodyReader<'static>>,
}

impl Api {
    /// Returns the server at `url`. The directory `account` has the files `token`, `ca.crt` and `namespace`.
    pub fn new(url: &str, account: &Path) -> Self {
        Self { url: url.to_owned(), account: account.to_owned() }
    }

    /// Returns the server that the variables of a pod name, or `None` outside a pod.
    pub fn of_pod(account: &Path) -> Option<Self> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        Some(Self::new(&format!("https://{host}:{port}"), account))
    }

    /// Returns the namespace of the pod.
    pub fn namespace(&self) -> Result<String, ApiError> {
        self.read("namespace")
    }

    /// Returns the object or the list at `path`, such as `/api/v1/nodes/n1`.
    pub fn get(&self, path: &str, query: &[(&str, &str)], detail: Detail) -> Result<Value, ApiError> {
        self.parse(self.request(path, query, detail, REQUEST_TIMEOUT)?)
    }

    /// Creates an object, such as a Secret or the review of a token, and returns the answer.
    pub fn post(&self, path: &str, object: &Value) -> Result<Value, ApiError> {
        let request = self.agent(REQUEST_TIMEOUT)?.post(format!("{}{path}", self.url));
        self.parse(self.check(request.header("Authorization", self.bearer()?).send_json(object))?)
    }

    /// Begins to watch the list at `path`. The server ends the watch after `duration`, which must be a second or more.
    pub fn watch(
        &self,
        path: &str,
        query: &[(&str, &str)],
        detail: Detail,
        duration: Duration,
    ) -> Result<Watch, ApiError> {
        let seconds = duration.as_secs().to_string();
        let query = [&[("watch", "true"), ("timeoutSeconds", &seconds)], query].concat();
        let response = self.request(path, &query, detail, duration + REQUEST_TIMEOUT)?;
        Ok(Watch { api: self.clone(), body: BufReader::new(response.into_body().into_reader()) })
    }

    fn request(
        &self,
        path: &str,
        query: &[(&str, &str)],
        detail: Detail,
        timeout: Duration,
    ) -> Result<Response<Body>, ApiError> {
        let accept = match detail {
            Detail::Metadata => "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json",
            Detail::Whole => "application/json",
        };
        let request = self.agent(timeout)?.get(format!("{}{path}", self.url)).query_pairs(query.iter().copied());
        self.check(request.header("Authorization", self.bearer()?).header("Accept", accept).call())
    }

    fn check(&self, outcome: Result<Response<Body>, ureq::Error>) -> Result<Response<Body>, ApiError> {
        let response = outcome.map_err(|error| self.unreachable(&error))?;
        if response.status().is_success() {
            return Ok(response);
        }
        Err(ApiError::of_status(response.status().as_u16(), &self.parse(response).unwrap_or_default()))
    }

    fn parse(&self, response: Response<Body>) -> Result<Value, ApiError> {
        let body = response.into_body().into_with_config().limit(ANSWER_BYTES_MAX);
        body.read_json().map_err(|error| self.unreachable(&error))
    }

    /// Reads the token for each request, because the kubelet replaces it regularly.
    fn bearer(&self) -> Result<String, ApiError> {
        Ok(format!("Bearer {}", self.read("token")?))
    }

    fn agent(&self, timeout: Duration) -> Result<Agent, ApiError> {
        let tls = Connector::trusting(&self.read("ca.crt")?);
        let tls = tls.ok_or_else(|| self.unusable("ca.crt", &"it has no valid certificate"))?;
        let config = Destination::Platform.client(Some(&tls));
        Ok(config.timeout_connect(Some(CONNECT_TIMEOUT)).timeout_global(Some(timeout)).build().into())
    }

    fn read(&self, name: &str) -> Result<String, ApiError> {
        let text = logmesh_text::read_file(&self.account.join(name));
        text.map(|text| text.trim().to_owned()).map_err(|error| self.unusable(name, &error))
    }

    fn unusable(&self, name: &str, error: &dyn ToString) -> ApiError {
        ApiError::Account { path: self.account.join(name), why: error.to_string() }
    }

    fn unreachable(&self, error: &dyn ToString) -> ApiError {
        ApiError::Unreachable { url: self.url.clone(), why: error.to_string() }
    }
}

impl ApiError {
    /// Reads an object of the kind `Status`. The 404 of a proxy or an unknown path does not prove that an object is gone.
    fn of_status(status: u16, object: &Value) -> Self {
        let message = object["message"].as_str().unwrap_or("no explanation").to_owned();
        match status {
            401 => Self::Unauthorized,
            403 => Self::Forbidden(message),
            404 if object["reason"] == "NotFound" && object["details"]["name"].is_string() => Self::NotFound(message),
            410 => Self::Expired(message),
            _ => Self::Other { status, message },
        }
    }
}

impl Iterator for Watch {
    type Item = Result<Value, ApiError>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut line = String::new();
        let change = match self.body.by_ref().take(CHANGE_BYTES_MAX).read_line(&mut line) {
            Ok(0) => return None,
            Ok(_) => serde_json::from_str::<Value>(&line).map_err(|error| self.api.unreachable(&error)),
            Err(error) => Err(self.api.unreachable(&error)),
        };
        Some(change.and_then(|change| match (change["type"] == "ERROR", &change["object"]) {
            (true, status) => Err(ApiError::of_status(status["code"].as_u64().unwrap_or(500) as u16, status)),
            (false, _) => Ok(change),
        }))
    }
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum duration of a request, and the time by which a watch may exceed its duration.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a change. A larger one fails the watch. By default, etcd stores objects of up to 1.5 MiB.
const CHANGE_BYTES_MAX: u64 = 4 << 20;
/// Maximum size of another answer. A larger one fails the request, so ask for long lists in pages.
const ANSWER_BYTES_MAX: u64 = 16 << 20;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_server_s_word_about_a_named_object_means_that_it_is_gone() {
        let is_gone = |object| matches!(ApiError::of_status(404, &object), ApiError::NotFound(_));
        assert!(is_gone(json!({"reason": "NotFound", "details": {"name": "n4", "kind": "nodes"}})));
        assert!(!is_gone(json!({"reason": "NotFound", "details": {}})) && !is_gone(Value::Null));
    }

    #[test]
    fn only_a_403_blames_the_rights() {
        for status in [401, 403, 404, 410, 429, 500, 503] {
            assert_eq!(ApiError::of_status(status, &Value::Null).to_string().contains("RBAC"), status == 403);
        }
    }
}
