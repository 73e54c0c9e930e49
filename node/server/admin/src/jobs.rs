//! The background work of erasures and of the archive.

pub mod archive;
mod catch_up;
pub mod doubts;
pub mod erasure;
pub mod quotes;
