//! Rules, alerts, receivers and silences.

pub mod groups;
pub mod preview;
pub mod receivers;
pub mod silences;
pub mod states;
