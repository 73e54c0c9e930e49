//! Reads the logs of a host: files, the systemd journal, and the containers of Docker and Kubernetes.
//!
//! [`Collector::poll`] returns records together with the positions after them. The caller must store both in one atomic
//! write before it polls again. A collector that starts from the stored positions then neither loses nor repeats a line.
//! This crate never writes to a disk.

mod access;
mod collected;
mod collector;
mod containers;
mod extract;
mod files;
mod host;
mod job;
mod journal;
mod multiline;
mod pods;
mod settings;
mod status;
#[cfg(test)]
mod tests;
mod times;

pub use collected::Collected;
pub use collector::{Collector, POLL_INTERVAL, POSITION_PREFIX};
pub use host::Host;
pub use settings::{Format, JobSettings, Settings, SettingsError, SourceKind, Start};
pub use status::{SourceStatus, Status};
