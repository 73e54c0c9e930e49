//! What the commands share with the libraries for backups and imports: requests to a node, the terminal, and failures.
//! This crate must not know any command.

pub mod client;
mod failure;
pub mod loki_push;
pub mod output;
pub mod retry;
pub mod scope;
pub mod time;

pub use failure::{Exit, Failure};
