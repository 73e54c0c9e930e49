//! Sends one request to a member, and reads the answer.

use std::thread;
use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use futures::FutureExt;
use futures::future::BoxFuture;
use logmesh_api::forwarding::{Answer, ENROL_PATH};
use logmesh_http::tls::{Connector, TlsError};
use logmesh_http::{Destination, retry_after};
use logmesh_settings::config::ForwardSettings;
use thiserror::Error;
use tokio::sync::oneshot;
use ureq::http::Response;
use ureq::http::header::{AUTHORIZATION, CONTENT_TYPE};
use ureq::{Agent, Body};

/// The connections to members. Cheap to clone.
#[derive(Clone)]
pub(super) struct Link(Agent);

/// A request. Has no `Debug`, because it contains a secret.
pub(super) struct Call {
    pub(super) member: String,
    pub(super) path: &'static str,
    /// A key or a credential.
    pub(super) bearer: String,
    pub(super) body: Vec<u8>,
}

/// A request that has no answer of a member.
#[derive(Clone, Debug, Error)]
#[error("{reason}")]
pub(super) struct Failed {
    /// `None` if no response has arrived.
    pub(super) status: Option<u16>,
    pub(super) retry_after: Duration,
    pub(super) reason: String,
}

impl Link {
    /// Trusts `certificates`, which are in Base64 for URLs, and the authorities of the settings.
    pub(super) fn new(settings: &ForwardSettings, certificates: &[String]) -> Result<Self, TlsError> {
        let certificates = certificates.iter().filter_map(|text| BASE64URL_NOPAD.decode(text.as_bytes()).ok());
        let config = Destination::Service
            .client(Some(&Connector::with_more(settings.ca.as_deref(), certificates)?))
            .max_idle_connections(1)
            .max_idle_age(IDLE_MAX)
            .timeout_connect(Some(CONNECT_TIME_MAX));
        Ok(Self(config.build().into()))
    }

    /// Performs a request on a thread of its own, because a stopping node would wait for those of the runtime.
    pub(super) fn start(&self, call: Call) -> BoxFuture<'static, Result<Answer, Failed>> {
        let (link, (sender, outcome)) = (self.clone(), oneshot::channel());
        _ = thread::Builder::new().name("forward".to_owned()).spawn(move || _ = sender.send(link.call(&call)));
        outcome.map(|outcome| outcome.unwrap_or_else(|_| Err(Failed::new("the request could not be started")))).boxed()
    }

    /// Performs a request, and blocks meanwhile.
    pub(super) fn call(&self, Call { member, path, bearer, body }: &Call) -> Result<Answer, Failed> {
        let time_max = ANSWER_TIME_MAX + Duration::from_secs(body.len() as u64 / BYTES_PER_SECOND_MIN);
        let request = self.0.post(format!("{}{path}", member.trim_end_matches('/'))).config();
        let request = request.timeout_global(Some(time_max)).build();
        let kind = if *path == ENROL_PATH { "application/json" } else { "application/octet-stream" };
        let request = request.header(AUTHORIZATION, format!("Bearer {bearer}")).header(CONTENT_TYPE, kind);
        read(request.send(&body[..]).map_err(|error| explain(&error))?)
    }
}

impl Failed {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        Self { status: None, retry_after: Duration::ZERO, reason: reason.into() }
    }

    /// Tells whether the certificate of the member was refused.
    pub(super) fn is_untrusted(&self) -> bool {
        self.status.is_none() && self.reason.contains(UNTRUSTED)
    }
}

fn read(mut response: Response<Body>) -> Result<Answer, Failed> {
    let status = response.status().as_u16();
    let body = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec();
    if status == 200 {
        // A proxy can answer 200 to anything, so only the id of a run proves that the batches have arrived.
        let answer = serde_json::from_slice::<Answer>(&body.map_err(|error| explain(&error))?).ok();
        let answer = answer.filter(|answer| !answer.run.is_empty());
        return answer.ok_or_else(|| Failed::new("its answer is not that of a member"));
    }
    let retry_after = retry_after(response.headers()).unwrap_or_default().min(RETRY_AFTER_MAX);
    let reason = match (status, plain(&String::from_utf8_lossy(&body.unwrap_or_default()))) {
        (404, _) => "it answered 404; it is no member, or its release accepts no forwarders".to_owned(),
        (_, text) => format!("it answered {status}: {text}"),
    };
    Err(Failed { status: Some(status), retry_after, reason })
}

/// Returns the pause that a member has asked for.
pub(super) fn pause_of(seconds: u64) -> Duration {
    Duration::from_secs(seconds).min(RETRY_AFTER_MAX)
}

/// Returns the beginning of a foreign text as one line.
pub(super) fn plain(text: &str) -> String {
    text.trim().chars().map(|letter| if letter.is_control() { ' ' } else { letter }).take(REASON_CHARS_MAX).collect()
}

fn explain(error: &ureq::Error) -> Failed {
    Failed::new(match error.to_string() {
        _ if matches!(error, ureq::Error::Timeout(_)) => "it did not answer in time".to_owned(),
        text if text.contains(UNTRUSTED) => {
            format!(
                "{}; put a newer enrolment key into forward.key_file, or set forward.ca",
                text.trim_start_matches("io: ")
            )
        }
        text => text.trim_start_matches("io: ").to_owned(),
    })
}

const UNTRUSTED: &str = "invalid peer certificate";
/// How long an unused connection is kept. Members close it after 75 seconds.
const IDLE_MAX: Duration = Duration::from_secs(60);
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
/// Maximum time for a small request and its answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// The slowest connection on which a large request succeeds.
const BYTES_PER_SECOND_MIN: u64 = 16 << 10;
/// Maximum size of an answer. Most of it are the rules.
const ANSWER_BYTES_MAX: u64 = 8 << 20;
/// Maximum pause that a member can ask for, so that a raised limit takes effect.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);
const REASON_CHARS_MAX: usize = 500;
