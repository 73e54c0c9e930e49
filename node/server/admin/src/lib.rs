//! Administration: changes by operators and their undo, backups and restores, the archive, views, dashboards and tables.
//! This crate must not know HTTP.

mod archive;
pub mod changes;
pub mod dashboards;
pub mod forecast;
pub mod jobs;
pub mod objects;
pub mod quotes;
pub mod rules;
pub mod saving;
mod services;
pub mod tables;
pub mod transfer;
pub mod versions;
pub mod views;

pub use services::{Services, agreed, transfers};
