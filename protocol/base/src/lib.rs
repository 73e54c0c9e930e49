//! The vocabulary of all crates: ids, time, records, batches, segments and ledgers, their bytes, and the interface between
//! the store and queries.
//!
//! This crate decides nothing about the mesh. Like `logmesh_protocol`, it has no clocks, ambient randomness, I/O, async
//! code, locks, threads or hash maps. A change here rebuilds nearly everything, so it has only what the crates share.

pub mod batch;
pub mod captures;
pub mod codec;
pub mod condition;
pub mod escapes;
pub mod id;
pub mod ledger;
pub mod merkle;
pub mod moved;
pub mod pace;
pub mod reading;
pub mod record;
pub mod rows;
pub mod segment;
pub mod selection;
pub mod seq_set;
pub mod stencil;
pub mod time;
pub mod varint;

#[cfg(feature = "planted")]
thread_local! {
    /// Whether the simulator has planted its bug in [`seq_set::SeqSet`] on this thread.
    pub static OFF_BY_ONE: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}
