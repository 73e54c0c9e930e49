//! The program `logmesh`: runs a node, and provides the commands that control nodes and query them.
//!
//! `cli` parses the command line, and `config` the settings. `shell` connects the state machine to the store, the
//! network and gossip. `http` serves the API, and `query` runs queries over the whole mesh. `handles` contains what
//! `shell`, `http` and `query` share. Everything that nodes must agree on is in the crate `protocol`.

use std::process::ExitCode;

use clap::Parser;
use tikv_jemallocator::Jemalloc;

mod app;
mod auth;
mod cli;
mod clock;
mod config;
mod handles;
mod http;
mod intake;
mod limits;
mod listen;
mod metrics;
mod query;
mod rules;
mod shell;
mod tls;

/// The allocator of the C library keeps freed buffers for each thread that has sealed or scanned, which nearly doubles the
/// memory of a busy node. `.cargo/config.toml` has the settings.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

fn main() -> ExitCode {
    cli::Cli::parse().run()
}
