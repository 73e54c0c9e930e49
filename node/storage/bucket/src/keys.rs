//! Access keys, and the files that hold them. No message quotes a line of such a file.

use std::fmt;
use std::path::Path;

use logmesh_text::read_file;

use crate::BucketError;

/// An access key with its secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    pub(crate) id: String,
    pub(crate) secret: String,
    /// The session token of temporary keys.
    pub(crate) token: Option<String>,
}

impl Keys {
    /// Returns keys that do not expire.
    pub fn new(id: &str, secret: &str) -> Self {
        Self { id: id.into(), secret: secret.into(), token: None }
    }

    /// Reads a file in the format of `~/.aws/credentials`, or with the lines `AWS_ACCESS_KEY_ID=…` and so on. Returns `None`
    /// if it has no keys for the profile.
    pub(crate) fn read(path: &Path, profile: &str) -> Result<Option<Self>, BucketError> {
        let text = read_file(path).map_err(|error| {
            BucketError::Denied(format!("cannot read the credentials file {}: {error}", path.display()))
        })?;
        Self::parse(&text, profile).map(|keys| keys.checked(&path.display().to_string())).transpose()
    }

    /// Refuses keys that are incomplete, or cannot be sent in a header.
    pub(crate) fn checked(self, source: &str) -> Result<Self, BucketError> {
        let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
        let problem = if self.id.is_empty() {
            "has a secret, but no AWS_ACCESS_KEY_ID"
        } else if self.secret.is_empty() {
            "has an access key, but no AWS_SECRET_ACCESS_KEY"
        } else if !is_plain(&self.id) || !self.token.as_deref().is_none_or(is_plain) {
            "has an access key or a session token with a space or a character beyond ASCII"
        } else {
            return Ok(self);
        };
        Err(BucketError::Denied(format!("{source} {problem}")))
    }

    fn parse(text: &str, profile: &str) -> Option<Self> {
        let (mut id, mut secret, mut token) = (None, None, None);
        let mut is_selected = profile == DEFAULT_PROFILE;
        for line in text.trim_start_matches('\u{feff}').lines().map(str::trim) {
            if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                is_selected = section.strip_prefix("profile ").unwrap_or(section).trim() == profile;
            } else if let Some((name, value)) = line.split_once('=').filter(|_| is_selected) {
                let value = Some(value.trim().trim_matches(['"', '\''])).filter(|value| !value.is_empty());
                match name.trim_start_matches("export ").trim().to_ascii_lowercase().as_str() {
                    "aws_access_key_id" => id = value,
                    "aws_secret_access_key" => secret = value,
                    "aws_session_token" => token = value,
                    _ => {}
                }
            }
        }
        id.or(secret)?;
        Some(Self { token: token.map(str::to_owned), ..Self::new(id.unwrap_or(""), secret.unwrap_or("")) })
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Keys").finish_non_exhaustive()
    }
}

/// The profile of keys that stand before the first section.
pub(crate) const DEFAULT_PROFILE: &str = "default";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_have_profiles_or_variables() {
        let profiles = "# keys\r\n[default]\r\naws_access_key_id = a\r\naws_secret_access_key = b/+=\r\n\
            ; aws_session_token = old\n[profile logs]\naws_access_key_id=c\naws_secret_access_key=d\naws_session_token=e\n";
        let variables = "\u{feff}export AWS_ACCESS_KEY_ID=\"f\"\nAWS_SECRET_ACCESS_KEY='g'\nAWS_SESSION_TOKEN=\n";
        for (text, profile, expected) in [
            (profiles, "default", Some(Keys::new("a", "b/+="))),
            (profiles, "logs", Some(Keys { token: Some("e".into()), ..Keys::new("c", "d") })),
            (profiles, "other", None),
            (variables, "default", Some(Keys::new("f", "g"))),
            (variables, "logs", None),
            ("", "default", None),
        ] {
            let fields = |keys: Option<Keys>| keys.map(|keys| (keys.id, keys.secret, keys.token));
            assert_eq!(fields(Keys::parse(text, profile)), fields(expected), "{profile} of {text}");
        }
    }
}
