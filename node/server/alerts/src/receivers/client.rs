//! Sends one request to a receiver, within limits of time and size.

use std::io::{self, Read};
use std::sync::OnceLock;
use std::time::Duration;

use data_encoding::BASE64;
use logmesh_http::tls::Connector;
use logmesh_http::{Destination, retry_after};
use rustls::CertificateError;
use ureq::http::header::AUTHORIZATION;
use ureq::http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Uri};
use ureq::{Agent, Body};

use super::address::Address;

/// A blocking client of one receiver.
pub(super) struct Client {
    uri: Uri,
    headers: HeaderMap,
    /// `None` for the certificates of the system.
    tls: Option<Connector>,
    is_secure: bool,
    /// The pause after a 429 without `Retry-After`.
    pub(super) busy_pause: Duration,
    /// Made for the first request, because most nodes never send.
    agent: OnceLock<Agent>,
}

/// The content of a `POST` or an e-mail.
pub(crate) struct Request {
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Vec<u8>,
}

/// The result of a request.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    pub(crate) verdict: Verdict,
    /// The status, or why there is none. It quotes neither the request nor the answer.
    pub(crate) reason: String,
    /// The beginning of the body of an answer that is no success.
    pub(crate) answer: String,
}

/// Decides whether a request is sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Delivered,
    /// Only some recipients have got it. It is reported as a failure, but not sent again.
    Partial,
    /// The server has asked to try these recipients later. The others need no further attempt.
    Deferred(Recipients),
    /// The receiver would give this status again.
    Refused(u16),
    /// Another attempt may succeed, but not before this time has passed.
    Failed(Duration),
}

/// Some recipients of an e-mail, with one bit for each position in the receiver's list.
pub(crate) type Recipients = u32;

impl Client {
    /// Checks the headers, which are like `Name: value`, and the certificates. The error quotes none of them.
    pub(super) fn new(address: &Address, lines: &[String], ca: Option<&str>) -> Result<Self, String> {
        if lines.len() > HEADERS_MAX {
            return Err(format!("headers: there can be at most {HEADERS_MAX}"));
        }
        let basic = address.credentials.as_ref().map(|pair| format!("authorization: Basic {}", BASE64.encode(pair)));
        let mut headers = HeaderMap::new();
        for line in lines.iter().chain(&basic) {
            let (name, value) =
                read_header(line).ok_or("headers: write each like `Name: value`, in one line of ASCII")?;
            if OWN_HEADERS.contains(&name.as_str()) {
                return Err(format!("headers: Logmesh sets {name} itself"));
            }
            if headers.append(&name, value) && name == AUTHORIZATION {
                return Err("headers: give only one of a password, a bearer token and Authorization".to_owned());
            }
        }
        if ca.is_some() && !address.is_secure() {
            return Err("ca: certificates need an address with https://".to_owned());
        }
        let tls = ca.map(|pem| Connector::trusting(pem).ok_or(INVALID_CA)).transpose()?;
        let is_secure = address.is_secure();
        let (uri, busy_pause) = (address.uri.clone(), Duration::ZERO);
        Ok(Self { uri, headers, tls, is_secure, busy_pause, agent: OnceLock::new() })
    }

    /// Returns the values of the receiver's own headers.
    pub(super) fn header_values(&self) -> impl Iterator<Item = &str> {
        self.headers.values().filter_map(|value| value.to_str().ok())
    }

    /// Sends the request. The receiver's own headers win over those of the request.
    pub(super) fn post(&self, request: &Request) -> Outcome {
        let mut post = self.agent.get_or_init(|| self.new_agent()).post(&self.uri);
        for (name, value) in request.headers.iter().filter(|(name, _)| !self.headers.contains_key(*name)) {
            post = post.header(*name, value);
        }
        for (name, value) in &self.headers {
            post = post.header(name, value);
        }
        let answer = post.send(&request.body[..]);
        answer.map_or_else(|error| Outcome::failed(explain(&error)), |response| read(response, self.busy_pause))
    }

    fn new_agent(&self) -> Agent {
        let system = || Connector::new(None, None).ok();
        let tls = if self.is_secure { self.tls.clone().or_else(system) } else { None };
        let config = Destination::Service
            .client(tls.as_ref())
            .max_response_header_size(ANSWER_HEAD_BYTES_MAX)
            .timeout_global(Some(REQUEST_TIME_MAX));
        config.build().into()
    }
}

impl Outcome {
    /// Returns the outcome of a request without an answer.
    pub(crate) fn failed(reason: String) -> Self {
        Self { verdict: Verdict::Failed(Duration::ZERO), reason, answer: String::new() }
    }
}

fn read_header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':').filter(|_| line.is_ascii())?;
    let mut value = HeaderValue::try_from(value.trim()).ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}

fn read(response: Response<Body>, busy_pause: Duration) -> Outcome {
    let own_status = response.status();
    let pause = retry_after(response.headers()).map(|pause| pause.min(RETRY_AFTER_MAX));
    // The status decides, even if the body breaks off. A body that was read to its end keeps the connection open.
    let mut body = Vec::new();
    _ = response.into_body().into_reader().take(ANSWER_BYTES_MAX).read_to_end(&mut body);
    let body = String::from_utf8_lossy(&body);
    let status = status_of_teams(&body).filter(|_| own_status.is_success()).unwrap_or(own_status);
    let verdict = match status {
        _ if status.is_success() => Verdict::Delivered,
        StatusCode::TOO_MANY_REQUESTS => Verdict::Failed(pause.unwrap_or(busy_pause)),
        StatusCode::REQUEST_TIMEOUT => Verdict::Failed(pause.unwrap_or_default()),
        _ if status.is_server_error() => Verdict::Failed(pause.unwrap_or_default()),
        _ => Verdict::Refused(status.as_u16()),
    };
    let answer = if status.is_success() { String::new() } else { body.into_owned() };
    let words = status.canonical_reason().map(|words| format!(" {words}")).unwrap_or_default();
    let note = if status.is_redirection() { ", and redirects are not followed" } else { "" };
    Outcome { verdict, reason: format!("it answered {}{words}{note}", status.as_u16()), answer }
}

/// Returns the failure that a connector of Teams reports in an answer with the status 200.
fn status_of_teams(body: &str) -> Option<StatusCode> {
    let cause = body.trim_start_matches("Webhook message delivery failed with error: ");
    cause.strip_prefix("Microsoft Teams endpoint returned HTTP error ")?.get(..3)?.parse().ok()
}

/// Returns the cause in our own words, because those of the libraries can contain the address.
fn explain(error: &ureq::Error) -> String {
    match error {
        ureq::Error::Timeout(_) => too_slow(REQUEST_TIME_MAX),
        ureq::Error::HostNotFound => UNKNOWN_HOST.to_owned(),
        ureq::Error::Rustls(error) => explain_tls(error, "http://"),
        ureq::Error::Io(error) => explain_io(error, "http://"),
        ureq::Error::ConnectProxyFailed(_) => "the proxy refused the connection".to_owned(),
        ureq::Error::Protocol(_) => "its answer is not HTTP; it may need https://".to_owned(),
        ureq::Error::LargeResponseHeader(..) => format!("its headers exceed {ANSWER_HEAD_BYTES_MAX} bytes"),
        _ => "the connection failed".to_owned(),
    }
}

/// Returns the cause of a timeout.
pub(crate) fn too_slow(limit: Duration) -> String {
    format!("it did not answer within {}s", limit.as_secs())
}

/// Returns the cause of a failed connection. `other_scheme` suits a server that does not begin with TLS.
pub(super) fn explain_io(error: &io::Error, other_scheme: &str) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(error) => explain_tls(error, other_scheme),
        None if error.to_string().contains("lookup address") => UNKNOWN_HOST.to_owned(),
        None => format!("the connection failed: {}", error.kind()),
    }
}

fn explain_tls(error: &rustls::Error, other_scheme: &str) -> String {
    let cause = match error {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "its certificate is unknown; name its authority with --receiver-ca"
        }
        rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. }) => {
            "its certificate is for another host"
        }
        rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { .. }) => "its certificate has expired",
        rustls::Error::InvalidCertificate(_) => "its certificate is invalid",
        rustls::Error::InvalidMessage(_) => &format!("it does not use TLS; it may need {other_scheme}"),
        _ => "the TLS handshake failed",
    };
    cause.to_owned()
}

/// Maximum time from the start of a request to the end of its answer.
pub(super) const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);
/// Maximum pause that a receiver can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);
/// Maximum bytes that are read of the body of an answer.
const ANSWER_BYTES_MAX: u64 = 8 << 10;
const ANSWER_HEAD_BYTES_MAX: usize = 32 << 10;
/// Maximum headers that an admin can add.
const HEADERS_MAX: usize = 20;
const OWN_HEADERS: [&str; 6] =
    ["connection", "content-encoding", "content-length", "content-type", "expect", "transfer-encoding"];
pub(super) const INVALID_CA: &str = "ca: it has no valid certificate as PEM";
const UNKNOWN_HOST: &str = "the name of its host is unknown";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_receiver_gets_its_usual_pause_unless_it_names_one() {
        for (status, pause, seconds) in [(429, "soon", 30), (429, "2", 2), (429, "99999999999", 300), (503, "", 0)] {
            let response =
                Response::builder().status(status).header("retry-after", pause).body(Body::builder().data(""));
            let verdict = read(response.unwrap(), Duration::from_secs(30)).verdict;
            assert_eq!(verdict, Verdict::Failed(Duration::from_secs(seconds)), "{status} {pause}");
        }
    }

    #[test]
    fn teams_reports_failures_with_the_status_200() {
        let error = "Webhook message delivery failed with error: Microsoft Teams endpoint returned HTTP error";
        for (body, verdict) in [
            (format!("{error} 429 with ContextId"), Verdict::Failed(Duration::ZERO)),
            (format!("{error} 413"), Verdict::Refused(413)),
            (format!("an echo of {error} 413"), Verdict::Delivered),
        ] {
            assert_eq!(read(Response::new(Body::builder().data(body)), Duration::ZERO).verdict, verdict);
        }
    }
}
