//! A push on its way from the HTTP server to the store.

use bytes::Bytes;
use logmesh_protocol::segment::Window;
use logmesh_store::SettingChanges;
use tokio::sync::oneshot;

use super::budget::Share;

/// The records of one push, decoded and checked.
#[derive(Debug)]
pub(crate) struct Push {
    /// The tenant.
    pub(crate) tenant: String,
    /// The encoded records of each window, in chunks.
    pub(crate) groups: Vec<(Window, Vec<Bytes>)>,
    /// The positions of collection. If there are any, they and all records are stored in one atomic write.
    pub(crate) positions: SettingChanges,
    /// The number of copies to wait for.
    pub(crate) copies: u8,
    /// The memory reserved for the records, until they are stored or dropped.
    pub(crate) share: Share,
    /// Receives the number of durable copies.
    pub(crate) reply: oneshot::Sender<Result<u8, Refusal>>,
}

/// Why records were not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The disk is full.
    DiskFull,
    /// The store has failed, or its queue is full.
    Store,
    /// The node is stopping or leaving.
    Stopping,
}
