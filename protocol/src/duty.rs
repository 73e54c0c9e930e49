//! Periodic work that one node does for the whole mesh, such as the evaluation of a group of rules.
//!
//! A *duty* has a key and an interval. Each *turn* takes the duty's state and returns the next one. [`Roster`] decides
//! which node runs the turns and when. It never reads a state. In doubt, it repeats a turn rather than omit one.
//!
//! - Rendezvous hashing orders the live candidates for each duty. The first one that has the duty *leads*.
//! - After each turn, the leader copies the state to the next candidates.
//! - Every other candidate *watches*: without a sign from a node ahead of it, it asks them. It leads if all decline or
//!   stay silent. Gossip therefore need not be right about which nodes can work.
//! - A new leader first fetches the states of the next candidates. A leader steps down when a node ahead of it leads.
//! - A state carries its lineage. States that grew apart in a partition are all kept, and the next turn merges them.

mod context;
mod grid;
mod lanes;
mod lineage;
mod message;
mod roster;
mod seat;
mod states;
#[cfg(test)]
mod tests;
mod view;

use std::time::Duration;

pub use message::Message;
pub use roster::Roster;
pub use seat::{FAR_PATIENCE, KEEPERS};
pub use states::{State, edit_saved};
pub(crate) use view::Member;
pub use view::View;

use crate::id::NodeId;
use crate::time::Timestamp;

/// A duty that this node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Duty {
    /// Identifies the duty on all nodes.
    pub key: String,
    /// The time between two turns.
    pub interval: Duration,
    /// The last result of [`Roster::take_unsaved`] for this key before the node started, or nothing.
    pub saved: Vec<u8>,
}

/// One run of a duty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Turn {
    /// The key of the duty.
    pub key: String,
    /// The newest due time, in whole milliseconds. It can be earlier than that of the last turn if a clock was wrong.
    pub at: Timestamp,
    /// The result of the last turn. Empty at first.
    pub state: Vec<u8>,
    /// Results of turns that `state` does not descend from, newest first. The result of this turn replaces them, too.
    pub rivals: Vec<Vec<u8>>,
}

/// Identifies a turn on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TurnId(u64);

/// An action that the caller of a [`Roster`] must perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send the message to a peer. It may be lost.
    Send(NodeId, Message),
    /// Run the turn, and pass its result to [`Roster::handle_result`].
    Run(TurnId, Turn),
    /// End the turn without a result, because its duty was removed.
    Cancel(TurnId),
    /// End the turn without a result, because it has exceeded its time.
    Overdue(TurnId),
}

/// Maximum number of duties. Further ones are ignored.
pub const DUTIES_MAX: usize = 10_000;
/// Maximum size of a key. Duties with longer keys are ignored.
pub const KEY_BYTES_MAX: usize = 2 << 10;
/// Maximum size of a state. A turn with a larger result counts as failed.
pub const STATE_BYTES_MAX: usize = 2 << 20;
/// Minimum interval. Shorter ones are raised to it.
pub const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Time limit of a turn, unless its interval is longer. An Alertmanager resolves an alert after four silent minutes.
pub const TURN_TIME_MAX: Duration = Duration::from_secs(180);
