//! The place of objects, as users write it, and the rules for names within it.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use crate::BucketError;

/// A directory, or a prefix in an S3 bucket. It never contains credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A directory of this host.
    Directory(PathBuf),
    /// `s3://bucket/prefix`.
    S3 {
        /// The name of the bucket.
        bucket: String,
        /// The common start of all keys, without a `/` at either end. May be empty.
        prefix: String,
    },
}

/// The names between two texts, without these. An empty text is no bound.
#[derive(Debug, Default)]
pub(crate) struct Between {
    pub(crate) after: String,
    pub(crate) before: String,
}

impl Location {
    /// Returns the full address of an object, for messages.
    pub fn address_of(&self, name: &str) -> String {
        let location = self.to_string();
        if name.is_empty() { location } else { format!("{}/{name}", location.trim_end_matches('/')) }
    }
}

impl FromStr for Location {
    type Err = BucketError;

    /// Parses a location. Errors do not repeat the text, because it may contain a password.
    fn from_str(text: &str) -> Result<Self, BucketError> {
        let invalid = |message: &str| Err(BucketError::Invalid(message.into()));
        match text.split_once("://").map(|(scheme, rest)| (scheme.to_ascii_lowercase(), rest)) {
            None if text.is_empty() => invalid("the location is empty; give a directory or s3://BUCKET/PREFIX"),
            None if text.to_ascii_lowercase().starts_with("s3:") => invalid("write a bucket as s3://BUCKET/PREFIX"),
            None => Ok(Self::Directory(text.into())),
            Some((scheme, rest)) if scheme == "s3" => parse_bucket(rest),
            Some((scheme, rest)) if scheme == "file" && rest.starts_with('/') => Ok(Self::Directory(rest.into())),
            Some(_) => invalid(
                "a location is a directory or s3://BUCKET/PREFIX; give the address of a server as the endpoint, for \
                 example in AWS_ENDPOINT_URL",
            ),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(formatter, "{}", path.display()),
            Self::S3 { bucket, prefix } if prefix.is_empty() => write!(formatter, "s3://{bucket}"),
            Self::S3 { bucket, prefix } => write!(formatter, "s3://{bucket}/{prefix}"),
        }
    }
}

impl Between {
    pub(crate) fn contains(&self, name: &str) -> bool {
        name > self.after.as_str() && !self.ends_before(name)
    }

    /// Returns whether this name and all later ones are outside.
    pub(crate) fn ends_before(&self, name: &str) -> bool {
        !self.before.is_empty() && name >= self.before.as_str()
    }

    /// Returns whether a name below this directory can be inside.
    pub(crate) fn reaches(&self, directory: &str) -> bool {
        let start = format!("{directory}/");
        (start > self.after || self.after.starts_with(&start)) && !self.ends_before(&start)
    }
}

fn parse_bucket(text: &str) -> Result<Location, BucketError> {
    let (bucket, prefix) = text.split_once('/').unwrap_or((text, ""));
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    let problem = if bucket.contains('@') || (bucket.contains(':') && text.contains('@')) {
        "a location must not contain keys; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use a credentials file"
    } else if bucket.contains(':') {
        "s3:// is followed by the name of a bucket; give the address of a server as the endpoint, for example in \
         AWS_ENDPOINT_URL"
    } else if !bucket.starts_with(|c: char| c.is_ascii_alphanumeric()) || !bucket.chars().all(is_allowed) {
        "s3:// must be followed by the name of a bucket, which has only letters, digits, dots and hyphens"
    } else if prefix.contains('?') {
        "a location has no parameters; give the endpoint, the region and the keys separately"
    } else {
        let prefix = prefix.trim_end_matches('/');
        if prefix.is_empty() || is_name(prefix) {
            return Ok(Location::S3 { bucket: bucket.into(), prefix: prefix.into() });
        }
        "the prefix has an empty part, a part that is . or .., or a control character, or it is too long"
    };
    Err(BucketError::Invalid(problem.into()))
}

/// Returns whether the text names an object within a location, with the same meaning in a directory and in a bucket.
pub(crate) fn is_name(text: &str) -> bool {
    let is_part = |part: &str| !matches!(part, "" | "." | "..") && !part.starts_with(PARTIAL);
    text.len() <= NAME_BYTES_MAX && !text.chars().any(char::is_control) && text.split('/').all(is_part)
}

/// The start of the name of a file that is still being written.
pub(crate) const PARTIAL: &str = ".logmesh-partial-";

/// Maximum length of a key in S3.
const NAME_BYTES_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_print_in_one_form() {
        for (text, printed) in [
            ("backups", "backups"),
            ("file:///mnt/a b", "/mnt/a b"),
            ("s3://logs", "s3://logs"),
            ("S3://logs/", "s3://logs"),
            ("s3://logs.example/a b/ü%20+@/", "s3://logs.example/a b/ü%20+@"),
        ] {
            assert_eq!(text.parse::<Location>().unwrap().to_string(), printed);
        }
    }

    #[test]
    fn errors_give_advice_and_do_not_repeat_the_text() {
        for (text, advice) in [
            ("", "is empty"),
            ("s3://", "name of a bucket"),
            ("s3:/logs", "s3://BUCKET"),
            ("s3://id:hunter2@logs/a", "must not contain keys"),
            ("s3://id:hunter2/x@logs/a", "must not contain keys"),
            ("s3://logs/a?secret=hunter2", "no parameters"),
            ("s3://localhost:9000/logs", "as the endpoint"),
            ("https://id:hunter2@localhost/logs", "as the endpoint"),
            ("s3://logs/a//b", "empty part"),
            ("s3://logs/../b", "empty part"),
        ] {
            let error = text.parse::<Location>().unwrap_err().to_string();
            assert!(error.contains(advice) && !error.contains("hunter2"), "{text}: {error}");
        }
    }
}
