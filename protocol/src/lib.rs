//! Everything that two nodes must agree on.
//!
//! This crate decides; `node` and `sim` perform its decisions. It has no clocks, ambient randomness, I/O, async code,
//! locks, threads or hash maps. Everything that it knows is passed as an argument.
//!
//! It exports the modules of `logmesh_base`, too, so that a crate needs only one of the two.

#[macro_use]
mod hooks;

pub mod archive;
pub mod config;
pub mod deletion;
pub mod duty;
pub mod envelope;
pub mod forwarding;
pub mod level;
pub mod member;
pub mod mesh_settings;
pub mod message;
pub mod placement;
#[cfg(feature = "planted")]
pub mod planted;
pub mod policy;
pub mod query;
pub mod replica;
pub mod retention;

pub use logmesh_base::{
    batch, captures, codec, condition, id, ledger, merkle, moved, pace, reading, record, rows, segment, selection,
    seq_set, time, varint,
};
