//! Error responses: a status, a sentence, and when to retry.

use std::fmt;
use std::time::Duration;

use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use logmesh_logql::abridged;
use logmesh_query::QueryError;
use logmesh_runtime::policies::PolicyError;

use super::read::COMPLETE;

/// An error response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refused {
    status: StatusCode,
    sentence: String,
    retry_after: Option<Duration>,
    /// Whether `strict` has refused an answer. Clients tell this from a node that starts by the header [`COMPLETE`].
    is_incomplete: bool,
}

impl Refused {
    /// Returns an error without a time to retry.
    pub(crate) fn new(status: StatusCode, sentence: impl Into<String>) -> Self {
        let sentence = abridged(&sentence.into(), SENTENCE_BYTES_MAX).into_owned();
        Self { status, sentence, retry_after: None, is_incomplete: false }
    }

    /// Returns a 400.
    pub(crate) fn bad_request(sentence: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, sentence)
    }

    /// Returns the status.
    pub(crate) fn status(&self) -> StatusCode {
        self.status
    }

    /// Adds the time after which a retry may succeed.
    pub(crate) fn retry_after(mut self, after: Duration) -> Self {
        self.retry_after = Some(after);
        self
    }
}

impl From<PolicyError> for Refused {
    fn from(error: PolicyError) -> Self {
        let status = match error {
            PolicyError::Limit(_) | PolicyError::Refused(_) => StatusCode::BAD_REQUEST,
            PolicyError::Stopping | PolicyError::Unsaved => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.to_string())
    }
}

impl From<QueryError> for Refused {
    fn from(error: QueryError) -> Self {
        let (status, retry_after) = match error {
            QueryError::Exceeded(exceeded) => return exceeded.into(),
            QueryError::Invalid(_) => (StatusCode::BAD_REQUEST, None),
            QueryError::Busy(_) => (StatusCode::TOO_MANY_REQUESTS, Some(QUERY_RETRY)),
            QueryError::Looking => (StatusCode::SERVICE_UNAVAILABLE, Some(LOOKING_RETRY)),
            QueryError::Stopping => (StatusCode::SERVICE_UNAVAILABLE, None),
            QueryError::Incomplete(_) => (StatusCode::SERVICE_UNAVAILABLE, Some(QUERY_RETRY)),
            QueryError::TimedOut(_) => (StatusCode::GATEWAY_TIMEOUT, None),
            QueryError::NodeFailed(_) | QueryError::Panicked => (StatusCode::INTERNAL_SERVER_ERROR, None),
        };
        let is_incomplete = matches!(error, QueryError::Incomplete(_));
        Self { retry_after, is_incomplete, ..Self::new(status, error.to_string()) }
    }
}

impl fmt::Display for Refused {
    /// Prints the sentence.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.sentence)
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let mut response = (self.status, format!("{}\n", self.sentence)).into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        if let Some(after) = self.retry_after {
            headers.insert(RETRY_AFTER, HeaderValue::from(after.as_secs().max(1)));
        }
        if self.is_incomplete {
            headers.insert(COMPLETE, HeaderValue::from_static("false"));
        }
        response
    }
}

/// The size beyond which a sentence loses its middle. Some list several mistakes.
const SENTENCE_BYTES_MAX: usize = 32 << 10;
/// Suggested delay before a client repeats a query that was refused because of a limit or missing records. A guess.
const QUERY_RETRY: Duration = Duration::from_secs(5);
/// Suggested delay while the node looks for the other nodes.
const LOOKING_RETRY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wrong_query_is_a_bad_request() {
        for (error, status, retry_seconds) in [
            (QueryError::Invalid(String::new()), 400, None),
            (QueryError::Busy(String::new()), 429, Some(5)),
            (QueryError::NodeFailed(String::new()), 500, None),
            (QueryError::Panicked, 500, None),
            (QueryError::Looking, 503, Some(1)),
            (QueryError::Stopping, 503, None),
            (QueryError::Incomplete(Vec::new()), 503, Some(5)),
            (QueryError::TimedOut(Duration::ZERO), 504, None),
        ] {
            let refused = Refused::from(error.clone());
            let found = (refused.status.as_u16(), refused.retry_after.map(|after| after.as_secs()));
            assert_eq!(found, (status, retry_seconds), "{error:?}");
        }
    }
}
