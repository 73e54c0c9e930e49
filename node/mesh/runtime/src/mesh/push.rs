//! A push on its way from the HTTP server to the store.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::BoxFuture;
use logmesh_protocol::segment::{Class, Window};
use logmesh_store::SettingChanges;
use tokio::sync::oneshot;

use crate::budget::Share;

/// The records of one push, decoded and checked.
#[derive(Debug)]
pub struct Push {
    /// The tenant.
    pub tenant: String,
    /// The records.
    pub groups: Groups,
    /// The positions of collection. If there are any, they and all records are stored in one atomic write.
    pub positions: SettingChanges,
    /// The number of copies to wait for.
    pub copies: u8,
    /// The memory reserved for the records, until they are stored or dropped.
    pub share: Share,
    /// Receives the number of durable copies.
    pub reply: oneshot::Sender<Result<u8, Refusal>>,
}

/// The encoded records of each retention class and window, in chunks.
pub type Groups = BTreeMap<(Class, Window), Vec<Bytes>>;

/// Lets another node store the records of a tenant. Returns the number of durable copies, or `None` if no node has taken all.
pub type Relay = Box<dyn Fn(String, Groups) -> BoxFuture<'static, Option<u8>> + Send + Sync>;

/// Why records were not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The disk is full.
    DiskFull,
    /// The store has failed, or its queue is full.
    Store,
    /// The node is stopping or leaving.
    Stopping,
}
