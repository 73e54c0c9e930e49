//! Reads and changes single settings by their names, for the limits that replace them for a tenant.

use super::Config;
use super::check::check;
use super::settings::{Shown, find};

impl Config {
    /// Returns the value of a setting as operators write it, or `None` if there is no such setting.
    pub fn setting(&self, key: &str) -> Option<String> {
        Some(match (find(key)?.show)(self) {
            Shown::Text(text) => text,
            other => other.to_json().to_string(),
        })
    }

    /// Returns a checked copy with another value for a setting, or `None` if there is no such setting.
    pub fn with_setting(&self, key: &str, value: &str) -> Option<Result<Self, String>> {
        let (setting, mut config) = (find(key)?, self.clone());
        let checked = (setting.set)(&mut config, value).and_then(|()| check(&config).map_err(|problem| problem.why));
        Some(checked.map(|()| config))
    }
}
