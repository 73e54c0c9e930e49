//! The HTTP API of a node. Handlers translate requests and errors; all decisions about the mesh are in the state
//! machine.

mod access;
mod admin;
mod audit;
mod auth;
mod baselines;
mod body;
mod caller;
mod changes;
mod connections;
mod dashboards;
mod delete;
mod forwarders;
mod held;
mod hosts;
mod latency;
mod lenient;
mod limits;
mod login;
mod lookup;
mod mcp;
mod missing;
mod openapi;
mod page;
mod params;
mod push;
mod read;
mod receivers;
mod refusal;
mod retention;
mod routes;
mod ruler;
mod rules;
mod saved_fields;
mod settings;
mod silences;
mod sorted_json;
mod standby;
mod status;
mod tail;
mod tokens;
mod transfer;
mod views;

pub(crate) use connections::{Listener, PROTOCOLS, Server};
pub(crate) use routes::router;
pub(crate) use standby::standby_router;
