//! The messages between nodes about duties. They can be lost, repeated or delayed.

use serde::{Deserialize, Serialize};

use super::lineage::Lineage;
use super::states::State;
use super::view::Fitness;
use crate::codec::{self, DecodeError};

/// Rows about any number of duties.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The sender's fitness in its own view.
    pub(super) fitness: Fitness,
    pub(super) rows: Vec<Row>,
}

impl Message {
    /// Returns the bytes for a peer.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(VERSION, self)
    }

    /// Decodes the result of [`Message::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::decode_large(VERSION, bytes)
    }
}

/// The sender's role in one duty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Row {
    pub(super) key: String,
    pub(super) role: Role,
    pub(super) ask: Ask,
    /// Whether the sender runs a turn, so that a newer state will follow.
    pub(super) is_running: bool,
    /// The lineage of all states that the sender has.
    pub(super) known: Lineage,
    pub(super) states: Vec<State>,
}

impl Row {
    /// Returns the answer of a node that does not know the duty.
    pub(super) fn unknown(key: String) -> Self {
        let (role, ask) = (Role::Declining, Ask::Nothing);
        Self { key, role, ask, is_running: false, known: Lineage::default(), states: Vec::new() }
    }

    /// Returns an upper bound of the encoded size.
    pub(super) fn bytes(&self) -> usize {
        let states: usize = self.states.iter().map(|state| state.bytes.len() + FIELDS_BYTES).sum();
        self.key.len() + FIELDS_BYTES + states
    }
}

/// The part that a node plays in a duty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Role {
    /// It runs the turns, or fetches the states to do so.
    Leading,
    /// It leads unless a node ahead of it does.
    Watching,
    /// It does not know the duty, or cannot lead.
    Declining,
    /// It has led until now, and the next node should take over at once.
    Resigning,
}

/// The information that the sender of a row requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Ask {
    Nothing,
    /// The receiver's role.
    Role,
    /// The receiver's role, and its states that the sender lacks.
    States,
}

/// Upper bound of a lineage and the small fields next to it.
const FIELDS_BYTES: usize = 400;

const VERSION: u8 = 6;
