//! Measures what the alerts about the mesh and their metrics need to know.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_access::{Grant, StoredToken, TOKEN_ROWS};
use logmesh_alerts::watchdog::{DiskSample, Token};
use logmesh_protocol::replica::Replica;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::time::{Now, TimeRange, Timestamp};
use logmesh_runtime::clock::Clock;

use super::App;

/// The facts that only this node knows.
pub(crate) struct Vitals {
    /// The time until the disk is full, if that is soon.
    pub(crate) full_in: Option<Duration>,
    /// Whether the disk is nearly full, and other nodes cannot take more.
    pub(crate) is_nearly_full: bool,
    /// Number of segments whose missing copies repair does not restore.
    pub(crate) stuck_segments: usize,
}

impl App {
    /// Adds a measurement to the trends, and returns what they show. Returns `None` if the state machine has stopped.
    pub(crate) async fn vitals(&self) -> Option<Vitals> {
        let disk = self.store.disk();
        let room_bytes = disk.free_bytes.saturating_sub(disk.reserve_bytes);
        let (sample, under_copied, is_stuck) =
            self.mesh.ask(move |replica, now| measure(replica, now, room_bytes)).await?;
        let others = self.seen.borrow().view.peers.values().filter(|peer| peer.live).count() as u32;
        // A copy counts as missing until repair has compared it, which can take a round with each other node.
        let patience = self.config.alerts.watch_after.max(self.config.own.repair_interval * (others + 1));
        Some(Vitals {
            full_in: self.trends.add_disk(sample).filter(|_| room_bytes > 0),
            is_nearly_full: is_stuck && others > 0 && room_bytes > 0,
            stuck_segments: self.trends.add_under_copied(under_copied, patience),
        })
    }

    /// Returns the tokens that expire, the earliest first. Leaves out those that a token of the same name has replaced.
    pub(crate) fn expiring_tokens(&self) -> Vec<Token> {
        let table = self.policies.table();
        let grants = table.with_prefix(TOKEN_ROWS).filter_map(|(_, row)| StoredToken::from(row).grant());
        let token = |grant: Grant| {
            Some(Token { id: grant.id?, name: grant.name, expires: grant.expires.unwrap_or(Timestamp::MAX) })
        };
        let mut tokens: Vec<Token> = grants.filter_map(token).collect();
        tokens.sort_by_key(|token| token.expires);
        let latest: BTreeMap<String, Timestamp> =
            tokens.iter().map(|token| (token.name.clone(), token.expires)).collect();
        let reported = Clock::timestamp().saturating_sub(REPORTED_AFTER_EXPIRY)..Timestamp::MAX;
        tokens.retain(|token| reported.contains(&token.expires) && latest[&token.name] == token.expires);
        tokens
    }
}

/// Returns the state of the disk, the segments that lack copies, and whether the node is stuck with too much data.
fn measure(replica: &Replica, now: Now, room_bytes: u64) -> (DiskSample, Vec<SegmentId>, bool) {
    let mut classes = replica.classes();
    classes.retain(|class| class.bytes > 0 || class.terms.budget_bytes.is_some());
    let retention = classes.iter().map(|class| class.terms.retention).max().unwrap_or_default();
    let oldest = replica.stored_by_window().next().map_or(now.timestamp, |(window, ..)| window.end());
    let expiry_in =
        Duration::from_nanos(TimeRange { start: now.timestamp, end: oldest.saturating_add(retention) }.nanos());
    let budgets = classes.iter().map(|class| Some(class.terms.budget_bytes?.saturating_sub(class.bytes)));
    let budget_left_bytes = budgets.reduce(|one, other| Some(one?.saturating_add(other?))).flatten();
    let sample = DiskSample { room_bytes, stored_bytes: replica.stored_bytes(), expiry_in, budget_left_bytes };
    (sample, replica.under_copied().collect(), replica.balance_status().is_stuck)
}

/// How long a token that has expired is still reported.
const REPORTED_AFTER_EXPIRY: Duration = Duration::from_hours(24);
