//! Liveness, addresses and facts of nodes: chitchat (scuttlebutt gossip) over encrypted UDP, in rounds that become smaller
//! and rarer as the mesh grows.
//!
//! This crate tells the shell which nodes are live, at which addresses, and which facts they publish. It does not
//! decide who is a member; the member table in `protocol` does. It must never send or accept a datagram that is not
//! encrypted with a mesh secret. No datagram may stop it: invalid ones only increment a counter.
//!
//! Replayed datagrams have no effect (see `session`). Otherwise, an attacker could replay old datagrams to make dead
//! nodes appear live, or to make a node send up to 64 KiB to any address.

mod abridge;
mod chitchat_task;
mod contacts;
mod counters;
mod datagrams;
mod detector;
mod duplicate;
mod encryption;
mod facts;
mod former;
mod fragment;
mod gossip;
mod message;
mod port;
mod rounds;
mod secret;
mod session;
mod settings;
mod snapshot;
mod socket;
mod undecryptable;

pub use contacts::Seed;
pub use counters::Counters;
pub use duplicate::Duplicate;
pub use facts::FactError;
pub use facts::{FACT_BYTES_MAX, FACTS_BYTES_MAX, FACTS_MAX};
pub use former::PROOF_FACT;
pub use gossip::{Gossip, StartError};
pub use port::Port;
pub use secret::{ParseSecretError, Secret};
pub use settings::Settings;
pub use snapshot::{Peer, Snapshot};
