//! The errors of a bucket. Their messages say what to do, and never quote a key or the free text of a server.

use thiserror::Error;

/// Why an operation on a bucket failed. Each variant holds a whole message.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum BucketError {
    /// The location exists, but has no such object.
    #[error("{0}")]
    NotFound(String),
    /// The object ends before the end of the requested range.
    #[error("{0}")]
    CutShort(String),
    /// The object exists, but its storage class cannot be read at once, as in Glacier.
    #[error("{0}")]
    Cold(String),
    /// The bucket or the directory itself does not exist.
    #[error("{0}")]
    NoLocation(String),
    /// The credentials are missing, wrong or expired, or lack a right.
    #[error("{0}")]
    Denied(String),
    /// The disk or the quota is full.
    #[error("{0}")]
    Full(String),
    /// The server is down, overloaded or too slow.
    #[error("{0}")]
    Unreachable(String),
    /// A name, an endpoint, a region, a certificate or the clock is wrong.
    #[error("{0}")]
    Invalid(String),
    /// Another failure.
    #[error("{0}")]
    Other(String),
}

impl BucketError {
    /// Returns whether the same request may succeed later without anybody's help.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable(_))
    }

    /// Begins the message with the operation that failed.
    pub(crate) fn within(mut self, operation: &str) -> Self {
        let (Self::NotFound(message)
        | Self::CutShort(message)
        | Self::Cold(message)
        | Self::NoLocation(message)
        | Self::Denied(message)
        | Self::Full(message)
        | Self::Unreachable(message)
        | Self::Invalid(message)
        | Self::Other(message)) = &mut self;
        *message = format!("{operation}: {message}");
        self
    }

    pub(crate) fn not_found() -> Self {
        Self::NotFound("the object does not exist".into())
    }

    pub(crate) fn cut_short() -> Self {
        Self::CutShort("the object is shorter than expected".into())
    }

    pub(crate) fn too_large(bytes: u64) -> Self {
        Self::Other(format!("{bytes} bytes are more than one read returns ({})", crate::OBJECT_BYTES_MAX))
    }

    pub(crate) fn too_many() -> Self {
        Self::Other(format!("there are more than {} objects", crate::LISTED_MAX))
    }
}
