//! Requests to a node, terminal output and failures, for the commands and for the libraries of backups and imports.
//! This crate must not know any command.

pub mod client;
mod failure;
pub mod loki_push;
pub mod output;
pub mod retry;
pub mod scope;
pub mod time;

pub use failure::{Exit, Failure};
