//! The settings for alerting and recording rules.

use std::time::Duration;

/// The section `alerts`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertSettings {
    /// The address of the page in notifications. Empty for the address of this node.
    pub external_url: String,
    /// How late a line may arrive and still be in a window.
    pub late_max: Duration,
    /// How long an evaluation waits for a complete answer, from the time at which it is due.
    pub wait_max: Duration,
    /// How long incomplete answers can delay resolving, and reports of absence.
    pub gap_max: Duration,
    /// How long a problem of the mesh must last before it is reported.
    pub watch_after: Duration,
}

impl AlertSettings {
    /// Refuses an address to which the parameters of the page cannot be appended.
    pub(super) fn check(&self) -> Result<(), String> {
        let url = &self.external_url;
        let rest = url.strip_prefix("https://").or(url.strip_prefix("http://")).unwrap_or_default();
        let is_odd = |c: char| c.is_whitespace() || c.is_control() || "?#<>|\"".contains(c);
        if url.is_empty() || !(rest.is_empty() || rest.starts_with('/') || rest.contains(is_odd)) {
            return Ok(());
        }
        Err(format!("{url:?} must be http:// or https://, a host and perhaps a path, without parameters"))
    }
}

impl Default for AlertSettings {
    /// Returns the defaults. Common shippers send their batches after one to five seconds.
    fn default() -> Self {
        Self {
            external_url: String::new(),
            late_max: Duration::from_secs(10),
            wait_max: Duration::from_secs(5),
            gap_max: Duration::from_mins(10),
            watch_after: Duration::from_mins(5),
        }
    }
}
