//! Reads the logs of a host: files, the systemd journal, and the containers of Docker and Kubernetes. [`Events`] reads
//! the events of a cluster.
//!
//! [`Collector::poll`] returns records together with the positions after them. The caller must store both in one atomic
//! write before it polls again. A collector that starts from the stored positions then neither loses nor repeats a line.
//! This crate never writes to a disk.

mod access;
mod collected;
mod collector;
mod containers;
mod ended;
mod events;
mod extract;
mod files;
mod gap;
mod globs;
mod host;
pub mod inheritance;
mod job;
mod journal;
mod multiline;
mod pods;
mod settings;
mod sources;
mod stages;
mod status;
mod tenants;
#[cfg(test)]
mod tests;
mod times;
mod unknown;

pub use collected::Collected;
pub use collector::{Collector, POLL_INTERVAL, POSITION_PREFIX};
pub use events::{Cursor, EVENTS_JOB, Events, Step};
pub use files::BLOCKED_KEY;
pub use globs::{escape_glob, expand_braces, split_outside_braces};
pub use host::Host;
pub use job::check_label_names;
pub use multiline::{Joinable, Joiner, Multiline};
pub use settings::{Format, JobSettings, Settings, SettingsError, SourceKind, Start};
pub use sources::Sources;
pub use stages::{
    Compile, DropStage, FailureAction, JsonStage, LogfmtStage, MatchAction, MatchStage, OutputStage, Pipeline,
    RegexStage, RelabelAction, RelabelStage, ReplaceStage, Stage, Staged, TemplateStage, TimestampStage,
};
pub use status::{SourceStatus, Status, Warning};
pub use unknown::{UNKNOWN_LABELS, known_value};
