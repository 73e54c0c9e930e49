//! The exchange of the member table: nodes whose tables differ send each other all rows.
//!
//! Gossip reports the digest of a peer's table seconds late, so most peers that seem to differ already have the same table.
//! After a change, only a few peers therefore get the table at once. The others get its digest, and send their table if
//! theirs differs. Some rows alone are never sent, because [sound completeness](crate::query) needs whole tables.

use std::time::Duration;

use super::Members;
use crate::id::NodeId;
use crate::member::MemberTable;
use crate::message::Message;
use crate::replica::context::Context;
use crate::replica::exchanges::{EXCHANGES_AT_ONCE, Shared};
use crate::replica::interface::Announcement;

impl Shared for MemberTable {
    const PAUSE: Duration = Duration::from_millis(500);

    fn other_digest(&self, said: &Announcement) -> Option<[u8; 16]> {
        (said.members != self.digest()).then_some(said.members)
    }
}

impl Members {
    /// Sends the member table or its digest to a few peers whose table seems to differ. They pass the changes on to others.
    pub(in crate::replica) fn exchange(&mut self, context: &mut Context) {
        let digest = self.table.digest();
        for node in self.exchange.choose(context, self.exchange.differing()) {
            if self.tables_sent >= EXCHANGES_AT_ONCE && self.is_known {
                self.send(context, node, Message::Members { digest, rows: Vec::new(), answer: false });
            } else {
                self.tables_sent = self.tables_sent.saturating_add(1);
                self.send_rows(context, node, false);
            }
        }
    }

    /// Sends the member table to a peer. `answer` tells whether this is an answer to the peer's table.
    pub(in crate::replica) fn send_rows(&mut self, context: &mut Context, to: NodeId, answer: bool) {
        let (digest, rows) = (self.table.digest(), self.table.rows().cloned().collect());
        self.send(context, to, Message::Members { digest, rows, answer });
    }

    fn send(&mut self, context: &mut Context, to: NodeId, message: Message) {
        if self.peers.contains_key(&to) {
            self.exchange.note(context, to);
        }
        context.send(to, message);
    }

    /// Tells whether a live peer has the same table, which includes this node's row.
    pub(in crate::replica) fn is_table_shared(&self) -> bool {
        let digest = self.table.digest();
        self.peers.values().any(|peer| peer.live && peer.said.members == digest)
    }
}
