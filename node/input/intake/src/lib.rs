//! Takes logs in: rules, limits, listeners, and both ends of forwarding. This crate must not know queries or serve HTTP.

pub mod forwarders;
pub mod forwarding;
mod intake;
pub mod listen;
pub mod pace;
pub mod rules;

pub use intake::{
    Admitted, Delivery, Held, Holds, Intake, IntakeError, Known, Stored, forget_given_times, run_blocking, run_decoder,
};
