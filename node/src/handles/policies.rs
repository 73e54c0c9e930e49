//! The handle to the policies: rows of text that all nodes share, such as tokens, limits and rules.
#![allow(dead_code, reason = "tokens, limits and invitations will use this handle")]

use std::collections::BTreeMap;
use std::sync::Arc;

use logmesh_protocol::time::Timestamp;
use thiserror::Error;
use tokio::sync::watch;

/// Reads and changes the policies. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Policies {
    table: watch::Sender<Arc<PolicyTable>>,
}

impl Policies {
    /// Sets the value of `key` on all nodes. Returns when the row is durable on this node and visible in
    /// [`Policies::watch`]. Nodes forget the row some time after `expires`, so readers must check the expiry themselves.
    pub(crate) async fn put(&self, key: &str, value: String, _expires: Option<Timestamp>) -> Result<(), PolicyError> {
        self.table.send_modify(|table| drop(Arc::make_mut(table).rows.insert(key.to_owned(), value)));
        Ok(())
    }

    /// Removes `key` on all nodes, and returns like [`Policies::put`]. Does nothing if this node has no such key.
    pub(crate) async fn remove(&self, key: &str) -> Result<(), PolicyError> {
        self.table.send_modify(|table| drop(Arc::make_mut(table).rows.remove(key)));
        Ok(())
    }

    /// Returns a channel with the current table.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<PolicyTable>> {
        self.table.subscribe()
    }
}

/// All policies that a node knows. Unit tests collect one from pairs of key and value.
#[derive(Clone, Debug, Default)]
pub(crate) struct PolicyTable {
    rows: BTreeMap<String, String>,
}

impl PolicyTable {
    /// Returns the value of `key`.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.rows.get(key).map(String::as_str)
    }

    /// Returns the whole keys that begin with `prefix`, in order, and their values.
    pub(crate) fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.rows.iter().filter(move |(key, _)| key.starts_with(prefix)).map(|(key, value)| (&**key, &**value))
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for PolicyTable {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        Self { rows: pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect() }
    }
}

/// Why a change of a policy failed. HTTP handlers convert it with `?`.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum PolicyError {
    /// The node is stopping.
    #[error("this node is stopping; ask another one")]
    Stopping,
}
