//! Finds the URL of a bucket.

use reqwest::Url;

use crate::{Access, BucketError};

/// Where the requests for a bucket go.
#[derive(Clone, Debug)]
pub(super) struct Address {
    /// The URL that keys are appended to, without credentials.
    pub(super) url: String,
    pub(super) region: String,
}

impl Address {
    pub(super) fn new(bucket: &str, access: &Access) -> Result<Self, BucketError> {
        let region = access.region.clone().unwrap_or_else(|| DEFAULT_REGION.into());
        if !is_word(&region) {
            return Err(BucketError::Invalid("the region must be a name such as eu-west-1".into()));
        }
        let Some(endpoint) = &access.endpoint else {
            let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
            // The certificates of AWS do not cover names with dots.
            let url = if bucket.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-') {
                format!("https://{bucket}.s3.{region}.{domain}")
            } else {
                format!("https://s3.{region}.{domain}/{bucket}")
            };
            return Ok(Self { url, region });
        };
        let endpoint = parse_endpoint(endpoint)?;
        Ok(Self { url: format!("{}/{bucket}", endpoint.as_str().trim_end_matches('/')), region })
    }
}

/// Returns whether a text is short, and has only the characters of regions and error codes.
pub(super) fn is_word(text: &str) -> bool {
    (1..=64).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
}

fn parse_endpoint(text: &str) -> Result<Url, BucketError> {
    if text.contains(['@', '?', '#']) {
        return Err(BucketError::Invalid("the endpoint must not contain keys or parameters".into()));
    }
    let url = if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("https://{text}")) };
    // A URL allows some characters that a request does not.
    let is_plain = |url: &Url| url.as_str().chars().all(|c| c.is_ascii_alphanumeric() || ":/.-_~%[]".contains(c));
    url.ok().filter(|url| matches!(url.scheme(), "http" | "https") && is_plain(url)).ok_or_else(|| {
        BucketError::Invalid(
            "the endpoint must be an address such as https://s3.example.com or http://localhost:9000".into(),
        )
    })
}

const DEFAULT_REGION: &str = "us-east-1";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_http_endpoint_turns_off_tls() {
        for (bucket, endpoint, region, expected) in [
            ("logs", None, None, Some("https://logs.s3.us-east-1.amazonaws.com")),
            ("a.b", None, Some("eu-west-1"), Some("https://s3.eu-west-1.amazonaws.com/a.b")),
            ("logs", Some("localhost:9000"), None, Some("https://localhost:9000/logs")),
            ("logs", Some("http://[::1]:9000/s3/"), None, Some("http://[::1]:9000/s3/logs")),
            ("logs", Some("http://id:secret@localhost"), None, None),
            ("logs", Some("ftp://localhost"), None, None),
            ("logs", Some("http://local{host"), None, None),
            ("logs", None, Some("example.com/"), None),
        ] {
            let access =
                Access { endpoint: endpoint.map(Into::into), region: region.map(Into::into), ..Access::default() };
            assert_eq!(Address::new(bucket, &access).ok().map(|address| address.url).as_deref(), expected);
        }
    }
}
