//! Why a command fails, and its exit code.

use std::error::Error;
use std::io;
use std::process::ExitCode;

use logmesh_bucket::BucketError;
use logmesh_settings::config::ConfigError;
use thiserror::Error;

use crate::client::ClientError;

/// The exit code of a command. Scripts rely on the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// Success.
    Done = 0,
    /// Failure, or partial success.
    Failed = 1,
    /// Wrong arguments or settings. clap uses the same number.
    Usage = 2,
    /// The node does not answer.
    Unreachable = 3,
    /// The answer is incomplete, and the user asked for a complete one; or a backup is incomplete.
    Incomplete = 4,
    /// `--check` has found that the canary fails, or that the mesh differs from its files.
    CheckFailed = 5,
    /// `--check` has too little data for a verdict, or an incomplete answer.
    Undecided = 6,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// Why a command failed.
#[derive(Debug, Error)]
pub enum Failure {
    /// A setting cannot be used.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// An argument cannot be used.
    #[error("{0}")]
    Usage(String),
    /// The node did not answer, or refused.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The node did not start, or failed.
    #[error(transparent)]
    Run(Box<dyn Error + Send + Sync>),
    /// A file or stream could not be read or written.
    #[error("{what}")]
    File {
        /// The message, without the cause.
        what: String,
        /// The cause.
        source: io::Error,
    },
    /// Another failure.
    #[error("{0}")]
    NotDone(String),
    /// The standard output could not be written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Failure {
    /// Converts the error of a request whose parameters the user has typed.
    pub fn of_arguments(error: ClientError) -> Self {
        match error {
            ClientError::Refused { status: 400, why, .. } => Self::Usage(why),
            other => other.into(),
        }
    }

    /// Returns the exit code.
    pub fn code(&self) -> Exit {
        match self {
            Self::Config(_) | Self::Usage(_) => Exit::Usage,
            Self::Client(error) => error.code(),
            Self::Run(_) | Self::File { .. } | Self::NotDone(_) | Self::Io(_) => Exit::Failed,
        }
    }
}

impl From<BucketError> for Failure {
    fn from(error: BucketError) -> Self {
        Self::NotDone(error.to_string())
    }
}
