//! Forwarders: nodes without the mesh secret, which send their logs to members.

mod commands;
pub(crate) mod delivery;
pub(crate) mod harness;
mod held;
mod losses;
mod problems;
mod roles;
mod rules;
mod scope;
mod sources;
mod takeover;
