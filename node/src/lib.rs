//! The server: one node of a mesh. The public API has only what the commands in `node/cli` need.
//!
//! `shell` connects the state machine to the store, the network and gossip, and starts the other crates of `node/`. `http`
//! serves the API, and `app` is the state of a running node. Everything that nodes must agree on is in the crate `protocol`.

mod app;
mod archive;
mod auth;
mod changes;
mod checkpoint;
mod dashboards;
mod forwarders;
mod forwarding;
mod http;
mod intake;
mod listen;
mod quotes;
pub mod rules;
mod shell;
mod transfer;
mod views;

pub use forwarding::role::RoleError;
pub use forwarding::{EnrolError, enrol};
pub use logmesh_alerts::rule::file::{Namespaced, RuleError, RuleErrors, read_rule_file, read_saved_rules};
pub use logmesh_api as api;
pub use logmesh_query::wait_for_searches;
pub use logmesh_runtime::tls::{Connector, TlsError};
pub use logmesh_runtime::{config, snapshot, stages, user_work, yaml};
pub use shell::{Ended, ReplaceError, RunError, TOKEN_FILE, find_lost, run, wait_for_signal};
