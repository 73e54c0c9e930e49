//! The answers of a node's own HTTP API. Handlers write these types, and commands read them.
//!
//! Commands also talk to nodes of the releases before and after theirs. Therefore, missing fields have defaults, unknown fields are ignored,
//! and enums keep unknown values. The fields in the last release's manual must stay.

pub mod alerts;
pub mod archive;
pub mod baselines;
pub mod changes;
pub mod costs;
pub mod dashboards;
pub mod deletions;
pub mod deposits;
pub mod explain;
pub mod export;
pub mod fields;
pub mod forwarding;
pub mod hosts;
pub mod limits;
pub mod manual;
pub mod matching;
pub mod members;
pub mod missed;
pub mod objects;
mod open_enum;
pub mod problems;
pub mod push;
pub mod question;
pub mod retention;
pub mod rules;
pub mod scope;
pub mod settings;
pub mod slices;
pub mod status;
pub mod tables;
pub mod tokens;
pub mod transfer;
pub mod typed;
pub mod versions;
pub mod views;
pub mod wording;
pub mod words;
pub mod yaml;
