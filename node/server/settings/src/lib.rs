//! Reads and checks the settings of a node, from flags, the environment and files.
//!
//! This crate must never know a running node.

pub mod config;
pub mod stages;
pub mod yaml;
