//! The shared services of a running node: clock, jobs, metrics, limits, and the handles to the state machine and to gossip.
//!
//! This crate must never know queries, alerts or HTTP.

pub mod announce;
pub mod budget;
pub mod clock;
pub mod facts;
pub mod jobs;
pub mod limits;
pub mod mesh;
pub mod metrics;
pub mod policies;
pub mod recorder;
pub mod shared_settings;
pub mod signals;
pub mod snapshot;
pub mod user_work;
