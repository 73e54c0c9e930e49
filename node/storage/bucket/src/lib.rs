//! Reads and writes objects in a directory or an S3 bucket. It never shows credentials, and never depends on conditional
//! writes.
//!
//! The name of an object is relative to the [`Location`], with `/` between its parts. An object appears whole or not at all.

mod access;
mod bucket;
mod counts;
mod directory;
mod draft;
mod error;
mod keys;
mod location;
mod s3;

pub use access::{Access, Role};
pub use bucket::{Bucket, LISTED_MAX, Listed, OBJECT_BYTES_MAX, Patience};
pub use counts::Counts;
pub use draft::Draft;
pub use error::BucketError;
pub use keys::Keys;
pub use location::Location;
pub use s3::{OldVersions, UnlistedCopy};
