//! The server: one node of a mesh.
//!
//! `shell` connects the state machine to the store, the network and gossip, and starts the other crates of `node/`. `http`
//! serves the API, and `app` is the state of a running node. Everything that nodes must agree on is in the crate `protocol`.

mod app;
mod http;
mod shell;

pub use shell::{Ended, RunError, run};
