//! The settings for the archive. None of them holds a key.

use std::path::PathBuf;
use std::time::Duration;

use logmesh_bucket::{Access, Location};

/// The section `archive`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveSettings {
    /// `None` if this node has no archive.
    pub location: Option<Location>,
    pub(crate) endpoint: String,
    pub(crate) region: String,
    pub(crate) credentials_file: Option<PathBuf>,
    pub(crate) profile: String,
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) allow_metadata: bool,
    /// Maximum time that records wait for their upload.
    pub upload_after: Duration,
}

impl ArchiveSettings {
    /// Returns the settings of the environment, with those of this section in their place.
    pub fn access(&self) -> Access {
        let (usual, set) = (Access::from_environment(), |text: &String| (!text.is_empty()).then(|| text.clone()));
        Access {
            endpoint: set(&self.endpoint).or(usual.endpoint),
            region: set(&self.region).or(usual.region),
            credentials_file: self.credentials_file.clone(),
            keys: usual.keys.filter(|_| self.profile.is_empty()),
            profile: set(&self.profile).or(usual.profile),
            ca_file: self.ca_file.clone().or(usual.ca_file),
            allows_metadata: self.allow_metadata,
            is_private: true,
            ..usual
        }
    }
}

impl Default for ArchiveSettings {
    /// Returns the defaults. With `upload_after`, a quiet hour ends before its first record must be uploaded.
    fn default() -> Self {
        Self {
            location: None,
            endpoint: String::new(),
            region: String::new(),
            credentials_file: None,
            profile: String::new(),
            ca_file: None,
            allow_metadata: false,
            upload_after: Duration::from_mins(90),
        }
    }
}

/// A directory or a bucket. Errors do not repeat the text, which may contain a key.
pub(super) mod location {
    use super::super::settings::Shown;
    use super::Location;

    pub(in crate::config) fn read(typed: &str) -> Result<Option<Location>, String> {
        (!typed.is_empty()).then(|| typed.parse::<Location>().map_err(|error| error.to_string())).transpose()
    }

    pub(in crate::config) fn show(value: &Option<Location>) -> Shown {
        Shown::Text(value.as_ref().map(ToString::to_string).unwrap_or_default())
    }
}

/// The address of a server. `logmesh config` prints it, so it must not contain a key.
pub(super) mod endpoint {
    pub(in crate::config) use super::super::kind::text::show;

    pub(in crate::config) fn read(typed: &str) -> Result<String, String> {
        match typed.contains(['@', '?', '#']) {
            true => Err("give only the scheme, the host and the port; keys belong in archive.credentials_file".into()),
            false => Ok(typed.to_owned()),
        }
    }
}
