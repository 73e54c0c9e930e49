//! Notices that this node has gone back to an earlier state, so that no answer relies on what it has lost.
//!
//! **An old disk.** A stopped node is excused because its *takers* have confirmed its segments. It names their runs in a policy.
//! A taker whose disk lacks that stop at a later start may also lack these segments, so it withdraws the excuse. After an ordinary
//! restart, the disk has the stop, or the node was no taker.
//!
//! **Old memory,** as in a resumed virtual machine. Peers have batches of the present journal that this node has not numbered yet.

use std::collections::{BTreeMap, BTreeSet};

use super::Replica;
use crate::id::{Boot, NodeId};
use crate::member::{MemberRow, MemberTable};
use crate::placement::SHED_PREFIX;
use crate::policy::PolicyTable;
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;

/// The stops of other nodes that the disk had at the start, and whether the memory is old.
pub(super) struct Rollback {
    /// For each node and incarnation, whether the disk also had the takers.
    saved_stops: BTreeMap<(NodeId, u64), bool>,
    is_rewound: bool,
}

impl Rollback {
    pub(super) fn recovered(table: &MemberTable, policies: &PolicyTable) -> Self {
        let stops = table.rows().filter(|row| row.relies_on_takers());
        let saved_stops = stops.map(|row| ((row.node, row.incarnation), takers(policies, row).is_some())).collect();
        Self { saved_stops, is_rewound: false }
    }
}

impl Replica {
    /// Tells whether this process continues from an old copy of its memory. It then accepts no records, and must be restarted.
    pub fn is_rewound(&self) -> bool {
        self.rollback.is_rewound
    }

    /// Tells whether this node knows on which nodes the stop in `row` relies.
    pub fn knows_takers(&self, row: &MemberRow) -> bool {
        takers(self.policies.table(), row).is_some()
    }

    /// Tells whether this node may lack batches on which answers rely, although its member table does not show that.
    pub(super) fn may_be_rolled_back(&self) -> bool {
        // Tables are compared only with live peers, and gossip finds them one after the other.
        let has_policies = self.policies.is_reconciled() && self.deletions.is_start_noticed(&self.context);
        let is_unexamined = |(row, saved): (&MemberRow, Option<bool>)| saved.is_none() && !self.knows_takers(row);
        self.is_rewound() || (!has_policies && self.stops().any(is_unexamined))
    }

    /// Notes which batches of a segment a peer has.
    pub(super) fn check_journal(&mut self, id: &SegmentId, held: &SeqSet) {
        self.rollback.is_rewound |= id.journal == self.context.journal() && !self.journal.has_numbered(id, held);
    }

    /// Withdraws the excuses that rely on an earlier run of this node, unless its disk is as recent as they are.
    pub(super) fn check_stops(&mut self) {
        let is_earlier_run = |run: &str| {
            run.starts_with(&self.context.id.short()) && run != name_run(self.context.id, self.context.boot)
        };
        let relies = |row: &&MemberRow| takers(self.policies.table(), row).is_some_and(|mut it| it.any(is_earlier_run));
        let unsaved = self.stops().filter(|(_, saved)| *saved != Some(true)).map(|(row, _)| row);
        let rows = Vec::from_iter(unsaved.filter(relies).map(MemberRow::without_excuse));
        if !rows.is_empty() {
            let change = self.members.merge(&mut self.context, rows);
            self.on_table_changed(change);
        }
    }

    /// Publishes one taker for each segment. This node's row must have the mark of its stop.
    pub(super) fn name_takers(&mut self) {
        let (members, mut takers) = (&self.members, BTreeSet::new());
        for (_, segment) in self.segments.iter() {
            let confirmed = segment.handed_over_to(members).into_iter();
            takers.extend(confirmed.max_by_key(|node| (members.is_staying(*node), takers.contains(node))));
        }
        let runs = takers.into_iter().filter_map(|node| Some(name_run(node, members.boot(node)?)));
        self.put_takers(format!("{} {}", members.mine().incarnation, Vec::from_iter(runs).join(" ")));
    }

    /// Empties a long list of an earlier stop. Otherwise, the policies would grow with the square of the mesh.
    pub(super) fn forget_takers(&mut self) {
        let is_long = |text: &str| text.len() > KEPT_BYTES_MAX;
        if self.stop.is_none()
            && self.is_heard()
            && self.policies.table().get(&key(self.context.id)).is_some_and(is_long)
        {
            self.put_takers(String::new());
        }
    }

    fn put_takers(&mut self, text: String) {
        if let Ok(row) = self.policies.table().put(&key(self.context.id), text, None, self.context.now.timestamp) {
            self.policies.change(&mut self.context, &self.members, &[row]);
        }
    }

    /// Returns the stops of other nodes, each with its entry of [`Rollback::saved_stops`].
    fn stops(&self) -> impl Iterator<Item = (&MemberRow, Option<bool>)> {
        let stops = self.members.table().rows().filter(|row| row.relies_on_takers() && row.node != self.context.id);
        stops.map(|row| (row, self.rollback.saved_stops.get(&(row.node, row.incarnation)).copied()))
    }
}

/// Returns the runs on which the stop in `row` relies. The stops of releases before 0.3.0 name none.
fn takers<'a>(policies: &'a PolicyTable, row: &MemberRow) -> Option<impl Iterator<Item = &'a str>> {
    let (incarnation, runs) = policies.get(&key(row.node))?.split_once(' ')?;
    (incarnation.parse() == Ok(row.incarnation)).then(|| runs.split(' '))
}

fn name_run(node: NodeId, boot: Boot) -> String {
    format!("{}:{boot}", node.short())
}

/// Returns the key of a node's takers. With this prefix, older releases too leave the policy out of a restore, and allow a join.
fn key(node: NodeId) -> String {
    format!("{SHED_PREFIX}takers/{node}")
}

/// Maximum size of a list of takers that stays after the node has started again.
const KEPT_BYTES_MAX: usize = 512;
