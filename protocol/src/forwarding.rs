//! The decisions on which forwarders and members must agree.
//!
//! A forwarder has an [`Outbox`], which decides which batches to send, to send again and to delete. A member has
//! [`Receipts`], which decide when batches are confirmed, and a [`Roster`], which decides whose records answers may lack.
//! A forwarder must never delete a record that members have not confirmed, unless an operator says so.

mod checkpoint;
mod confirmations;
mod lineage;
mod message;
mod outbox;
mod receipts;
mod roster;
mod row;

pub use self::checkpoint::{Batches, Checkpoint};
pub use self::confirmations::Confirmations;
pub use self::lineage::Lineage;
pub use self::message::{Details, Fate, Inquiry, Refusal, Reply, Report, Resend, fit_problems};
pub use self::outbox::{Amount, Holdings, LOST_KEY, Outbox, SETTINGS_PREFIX, Sent};
pub use self::receipts::Receipts;
pub use self::roster::{FORWARDERS_MAX, Roster};
pub use self::row::{CLASH_MARK, Cause, Lack, Row, State, Watch, between};
