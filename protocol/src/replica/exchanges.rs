//! Paces the exchanges of a shared table with peers whose tables differ, and divides its rows into messages.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::Context;
use crate::id::NodeId;
use crate::time::Instant;

/// When this node last began an exchange with each peer.
#[derive(Default)]
pub(super) struct Exchanges(BTreeMap<NodeId, Instant>);

impl Exchanges {
    /// Returns a few random `peers` with which there was no recent exchange. They pass new rows on to the others.
    pub(super) fn choose(&mut self, context: &mut Context, peers: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
        self.0.retain(|_, at| context.ago(*at) < EXCHANGE_PAUSE);
        let mut due: Vec<NodeId> = peers.filter(|node| !self.0.contains_key(node)).collect();
        let count = EXCHANGES_AT_ONCE.min(due.len());
        (0..count).map(|_| due.swap_remove(context.below(due.len() as u64) as usize)).collect()
    }

    pub(super) fn note(&mut self, context: &Context, peer: NodeId) {
        self.0.insert(peer, context.now.instant);
    }
}

/// Returns the rows for one or more messages.
pub(super) fn divide<'a, Row: Clone + 'a>(
    rows: impl Iterator<Item = &'a Row>,
    size_bytes: impl Fn(&Row) -> usize,
) -> Vec<Vec<Row>> {
    let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::new(), 0);
    for row in rows {
        if bytes + size_bytes(row) > MESSAGE_ROWS_BYTES {
            parts.push(std::mem::take(&mut part));
            bytes = 0;
        }
        bytes += size_bytes(row);
        part.push(row.clone());
    }
    parts.push(part);
    parts
}

/// Maximum number of exchanges that begin in one tick.
pub(super) const EXCHANGES_AT_ONCE: usize = 3;
/// Minimum time between two exchanges with one peer.
const EXCHANGE_PAUSE: Duration = Duration::from_secs(2);
/// Approximate maximum size of the rows in one message: a quarter of the codec's limit.
const MESSAGE_ROWS_BYTES: usize = crate::codec::MESSAGE_BYTES_MAX / 4;
