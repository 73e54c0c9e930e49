//! Forwarders: nodes without the mesh secret, which send their logs to members.

mod delivery;
mod harness;
mod roles;
