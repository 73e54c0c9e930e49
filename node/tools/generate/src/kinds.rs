//! One module for each kind of log. Each appends one entry and returns its stream.

pub(crate) mod access;
pub(crate) mod application;
pub(crate) mod audit;
pub(crate) mod builds;
pub(crate) mod cluster;
pub(crate) mod docker;
pub(crate) mod events;
pub(crate) mod flat;
pub(crate) mod ids;
pub(crate) mod java;
pub(crate) mod json;
pub(crate) mod kubernetes;
pub(crate) mod logfmt;
pub(crate) mod otlp;
pub(crate) mod syslog;
pub(crate) mod systems;
