//! Why a query fails.

use std::fmt::Display;
use std::time::Duration;

use logmesh_logql::{EvalError, abridged};
use logmesh_runtime::limits::Exceeded;
use thiserror::Error;

/// Why a query failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum QueryError {
    /// The query is wrong or too large. It would fail on every node, and when it is repeated.
    #[error("{0}")]
    Invalid(String),
    /// The query exceeds a limit of one of its tenants.
    #[error(transparent)]
    Exceeded(#[from] Exceeded),
    /// Other queries use the permits or the memory that this one needs.
    #[error("{0}; retry in a few seconds")]
    Busy(String),
    /// This node may not know all members yet, so it could mark an incomplete answer as complete.
    #[error("not ready: this node is still looking for the other nodes; retry in a moment")]
    Looking,
    /// This node is stopping.
    #[error("this node is stopping; use another node")]
    Stopping,
    /// The caller accepts only complete answers. Contains the warnings.
    #[error("the answer would be incomplete: {}", .0.join("; "))]
    Incomplete(Vec<String>),
    /// The query has reached its time limit.
    #[error("the query took longer than {0:?} (query.timeout)")]
    TimedOut(Duration),
    /// This node or a peer could not read its store, or its scan has panicked.
    #[error("{0}")]
    NodeFailed(String),
    /// The evaluation on this node has panicked.
    #[error("the query failed with an internal error; see the log of this node")]
    Panicked,
}

impl QueryError {
    /// Returns [`QueryError::Invalid`] with the message of `error`.
    pub(super) fn invalid(error: impl Display) -> Self {
        Self::Invalid(message_of(error))
    }

    /// Returns whether the evaluation failed with `error`. Compares the messages, because nodes send errors as text.
    pub(super) fn is(&self, error: &EvalError) -> bool {
        *self == Self::invalid(error)
    }
}

/// Returns the message of an error, which can quote lines, labels and queries of any size.
pub(super) fn message_of(error: impl Display) -> String {
    abridged(&error.to_string(), MESSAGE_BYTES_MAX).into_owned()
}

/// The size beyond which a message loses its middle.
const MESSAGE_BYTES_MAX: usize = 4000;
