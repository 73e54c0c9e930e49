//! Why a background job has ended before its work was complete.

use std::any::Any;

use thiserror::Error;
use tokio::sync::watch;
use tokio::task::JoinError;

/// The cause of a job's failure.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Failure {
    /// The message of a panic can quote the records of any tenant, so only the node's log gets it.
    #[error("it panicked")]
    Panic(String),
    /// The job has returned this cause.
    #[error("{0}")]
    Error(String),
}

impl Failure {
    /// Returns a failure that is not a panic.
    pub fn new(why: impl Into<String>) -> Self {
        Self::Error(why.into())
    }

    /// Returns the failure of a job whose question the state machine did not answer.
    pub fn no_state_machine() -> Self {
        Self::new("the state machine has stopped")
    }

    pub(super) fn of_panic(payload: &(dyn Any + Send)) -> Self {
        let message = payload.downcast_ref::<&str>().copied().or(payload.downcast_ref::<String>().map(String::as_str));
        Self::Panic(message.unwrap_or_default().to_owned())
    }

    /// Returns the text for the node's log.
    pub(super) fn details(&self) -> String {
        match self {
            Self::Panic(message) => format!("{self}: {message}"),
            Self::Error(why) => why.clone(),
        }
    }
}

impl From<JoinError> for Failure {
    fn from(error: JoinError) -> Self {
        error.try_into_panic().map_or_else(|error| Self::new(error.to_string()), |panic| Self::of_panic(&*panic))
    }
}

impl From<watch::error::RecvError> for Failure {
    fn from(_: watch::error::RecvError) -> Self {
        Self::new("a part of the node that it watches has ended")
    }
}
