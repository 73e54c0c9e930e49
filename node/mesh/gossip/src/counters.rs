//! Counters of datagrams and errors.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::undecryptable::Undecryptable;

/// Counters since the start of gossip. They never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Datagrams received, valid or not.
    pub datagrams_in: u64,
    /// Bytes of those datagrams.
    pub bytes_in: u64,
    /// Datagrams sent.
    pub datagrams_out: u64,
    /// Bytes of those datagrams.
    pub bytes_out: u64,
    /// Datagrams that this node could not decrypt. Their senders are not nodes or have another mesh secret.
    pub refused: u64,
    /// Datagrams that were encrypted correctly but may be replays: duplicates, and the first datagrams of each peer.
    pub unproven: u64,
    /// Datagrams and messages that were encrypted correctly but have invalid content.
    pub malformed: u64,
    /// Messages not sent because they were too long. This happens when the mesh has too many nodes.
    pub oversized: u64,
    /// Errors of the operating system while sending or receiving.
    pub socket_errors: u64,
    /// Restarts of chitchat after it panicked on a message.
    pub restarts: u64,
}

#[derive(Default)]
pub(crate) struct Counts {
    pub(crate) datagrams_in: Count,
    pub(crate) bytes_in: Count,
    pub(crate) datagrams_out: Count,
    pub(crate) bytes_out: Count,
    pub(crate) refused: Count,
    pub(crate) unproven: Count,
    pub(crate) malformed: Count,
    pub(crate) oversized: Count,
    pub(crate) socket_errors: Count,
    pub(crate) restarts: Count,
    pub(crate) undecryptable: Mutex<Undecryptable>,
}

impl Counts {
    pub(crate) fn read(&self) -> Counters {
        Counters {
            datagrams_in: self.datagrams_in.read(),
            bytes_in: self.bytes_in.read(),
            datagrams_out: self.datagrams_out.read(),
            bytes_out: self.bytes_out.read(),
            refused: self.refused.read(),
            unproven: self.unproven.read(),
            malformed: self.malformed.read(),
            oversized: self.oversized.read(),
            socket_errors: self.socket_errors.read(),
            restarts: self.restarts.read(),
        }
    }
}

/// A counter that only grows.
#[derive(Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn add(&self, by: usize) {
        self.0.fetch_add(by as u64, Ordering::Relaxed);
    }

    pub(crate) fn read(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
