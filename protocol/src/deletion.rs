//! Deletions by tenants. A deletion is a query that every node knows. Nodes hide all records that match the query, even
//! records that arrive later.
//!
//! A *request* changes no batch. It is a row in a table that all nodes share. Its records are left out when they are read.
//!
//! An *erasure* is a second row for the same records, which cannot be cancelled. It orders all nodes to remove them from
//! their disks. Releases that do not know erasures store, spread and apply the row like any other deletion.
//!
//! The table is a state-based CRDT: rows can be added and cancelled, but not restored. Merging is commutative,
//! associative and idempotent. A row is kept as long as any disk may have deleted records, so repair cannot bring them
//! back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::codec::{self, DecodeError};
use crate::id::NodeId;
pub use crate::id::{DeletionId, NoDeletionId};
use crate::segment::Window;
use crate::time::{TimeRange, Timestamp};

/// One deletion. It covers the records of a tenant that match its query and have a timestamp from `start` to `end`,
/// no matter when they were or will be accepted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Deletion {
    /// The tenant.
    pub tenant: String,
    /// A log query in LogQL, or a [secret](Deletion::is_secret) one. At most [`QUERY_BYTES_MAX`] bytes.
    pub query: String,
    /// The first covered timestamp.
    pub start: Timestamp,
    /// The last covered timestamp; never after `created`.
    pub end: Timestamp,
    /// When the deletion was requested, by the clock of the node that received the request. It is `end` if that is later.
    pub created: Timestamp,
    /// The node that received the request. All zeros in an erasure.
    pub node: NodeId,
    /// Whether the deletion was cancelled. A cancelled deletion covers nothing and cannot be restored.
    pub is_cancelled: bool,
}

impl Deletion {
    /// Returns the id, which does not change when the deletion is cancelled.
    pub fn id(&self) -> DeletionId {
        let lasting = Self { is_cancelled: false, ..self.clone() };
        DeletionId::from_bytes(codec::digest(&codec::encode(VERSION, &lasting)))
    }

    /// Returns the erasure of the records that this deletion covers. Every node derives the same row.
    pub fn erasure(&self) -> Self {
        Self { node: NodeId::from_bytes(NO_NODE), is_cancelled: false, ..self.clone() }
    }

    /// Tells whether this row is an erasure.
    pub fn is_erasure(&self) -> bool {
        *self.node.as_bytes() == NO_NODE
    }

    /// Tells whether this row covers records. An erasure does so even if an older release has cancelled it.
    pub fn applies(&self) -> bool {
        !self.is_cancelled || self.is_erasure()
    }

    /// Returns the covered record time.
    pub fn range(&self) -> TimeRange {
        TimeRange { start: self.start, end: self.end.saturating_add(Duration::from_nanos(1)) }
    }

    /// Returns the times of the covered records, and of the nodes' own records that may quote them, such as the history of
    /// alerts.
    pub fn reach(&self) -> TimeRange {
        let end = self.created.saturating_add(SPREAD_MAX).min(self.end.saturating_add(QUOTED_MAX));
        TimeRange { start: self.start, end }
    }

    /// Tells whether the query must not be shown. It then begins with [`SECRET`], and has hashes in place of its texts.
    pub fn is_secret(&self) -> bool {
        self.query.starts_with(SECRET)
    }

    /// Returns the time after which no disk has any data that the deletion covers, if segments are kept for `retention`
    /// and clocks differ by at most `skew`.
    pub fn expires(&self, retention: Duration, skew: Duration) -> Timestamp {
        Window::of(self.end).end().saturating_add(retention).saturating_add(skew * 2)
    }

    fn is_sound(&self) -> bool {
        let is_short = self.query.len() <= QUERY_BYTES_MAX && self.tenant.len() <= TENANT_BYTES_MAX;
        is_short && self.start <= self.end && self.end <= self.created
    }
}

/// Erasures by their ids.
pub type ErasureRows = Arc<BTreeMap<DeletionId, Deletion>>;

/// All deletions that a node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletionTable {
    rows: BTreeMap<DeletionId, Deletion>,
    digest: [u8; 16],
}

impl DeletionTable {
    /// Returns an empty table.
    pub fn new() -> Self {
        Self::default()
    }

    /// Decodes the result of [`DeletionTable::encode`]. No bytes mean an empty table.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut table = Self::new();
        if !bytes.is_empty() {
            table.merge(codec::decode_large::<Vec<Deletion>>(VERSION, bytes)?);
        }
        Ok(table)
    }

    /// Returns the table as bytes, to be persisted.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(VERSION, &self.rows().collect::<Vec<_>>())
    }

    /// Adds new rows and cancellations, and returns whether there were any. Ignores invalid rows. If the table has
    /// [`ROWS_MAX`] rows, also ignores new ones.
    pub fn merge(&mut self, rows: impl IntoIterator<Item = Deletion>) -> bool {
        let mut is_changed = false;
        for row in rows.into_iter().filter(Deletion::is_sound) {
            let (id, room) = (row.id(), !self.is_full());
            match self.rows.get_mut(&id) {
                Some(known) => {
                    is_changed |= row.is_cancelled && !known.is_cancelled;
                    known.is_cancelled = row.is_cancelled || known.is_cancelled && !planted!(CancellationUndone);
                }
                None if room => {
                    is_changed = true;
                    self.rows.insert(id, row);
                }
                None => {}
            }
        }
        if is_changed {
            self.digest = self.compute_digest();
        }
        is_changed
    }

    /// Tells whether the table lacks a row, or its cancellation.
    pub fn lacks(&self, row: &Deletion) -> bool {
        self.row(row.id()).is_none_or(|known| row.is_cancelled && !known.is_cancelled)
    }

    /// Removes the rows for which `is_over` is true. Returns whether there were any.
    pub fn forget(&mut self, is_over: impl Fn(DeletionId, &Deletion) -> bool) -> bool {
        let before = self.rows.len();
        self.rows.retain(|id, row| !is_over(*id, row));
        if self.rows.len() != before {
            self.digest = self.compute_digest();
        }
        self.rows.len() != before
    }

    /// Fails if this tenant, or all tenants together, have reached the maximum number of requests. Cancelled ones count,
    /// because they keep their rows.
    pub fn admit(&self, tenant: &str) -> Result<(), TooMany> {
        let requests = || self.rows().filter(|row| !row.is_erasure());
        let (own, all) = (requests().filter(|row| row.tenant == tenant).count(), requests().count());
        if own >= REQUESTS_PER_TENANT_MAX {
            return Err(TooMany::OfTenant);
        }
        if own >= FEW_REQUESTS && all >= REQUESTS_MAX - REQUESTS_RESERVED {
            return Err(TooMany::Reserved);
        }
        // `ROWS_MAX` leaves space for the erasure of each request, and for requests that other nodes accept during a
        // partition.
        if all >= REQUESTS_MAX || self.is_full() { Err(TooMany::OfAll) } else { Ok(()) }
    }

    /// Tells whether the table ignores new rows.
    pub fn is_full(&self) -> bool {
        self.rows.len() >= ROWS_MAX
    }

    /// Returns a deletion.
    pub fn row(&self, id: DeletionId) -> Option<&Deletion> {
        self.rows.get(&id)
    }

    /// Returns all rows, including cancelled ones, in order of their ids.
    pub fn rows(&self) -> impl Iterator<Item = &Deletion> {
        self.rows.values()
    }

    /// Returns all rows with their ids.
    pub fn entries(&self) -> impl Iterator<Item = (DeletionId, &Deletion)> {
        self.rows.iter().map(|(id, row)| (*id, row))
    }

    /// Returns the deletions of a tenant that apply, in order of their ids.
    pub fn of<'a>(&'a self, tenant: &'a str) -> impl Iterator<Item = &'a Deletion> {
        self.rows().filter(move |row| row.tenant == tenant && row.applies())
    }

    /// Returns the digest of all rows, which is equal for equal tables; zeros if there are none.
    pub fn digest(&self) -> [u8; 16] {
        self.digest
    }

    /// Returns the digest of all erasures; zeros if there are none.
    pub fn digest_of_erasures(&self) -> [u8; 16] {
        let ids: Vec<u8> =
            self.rows.iter().filter(|(_, row)| row.is_erasure()).flat_map(|(id, _)| *id.as_bytes()).collect();
        if ids.is_empty() { [0; 16] } else { codec::digest(&ids) }
    }

    fn compute_digest(&self) -> [u8; 16] {
        if self.rows.is_empty() { [0; 16] } else { codec::digest(&self.encode()) }
    }
}

/// Why a deletion is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TooMany {
    /// The tenant has reached its limit.
    #[error("this tenant has {REQUESTS_PER_TENANT_MAX} delete requests already, including cancelled ones; {ROOM}")]
    OfTenant,
    /// The remaining rows are reserved for other tenants.
    #[error("the remaining delete requests are reserved for tenants with fewer than {FEW_REQUESTS}; {ROOM}")]
    Reserved,
    /// All tenants together have reached the limit.
    #[error("there are {REQUESTS_MAX} delete requests already; {ROOM}")]
    OfAll,
}

/// Maximum length of a deletion's query.
pub const QUERY_BYTES_MAX: usize = 2 << 10;

/// Maximum deletions of one tenant. Further requests are refused, because each deletion slows down every scan of the
/// data that it covers.
pub const REQUESTS_PER_TENANT_MAX: usize = 1_000;

/// Maximum deletions of all tenants. Further requests are refused.
pub const REQUESTS_MAX: usize = 2_048;

/// Maximum rows in a table. Larger than [`REQUESTS_MAX`] because of erasures, and because the nodes on each side of a
/// partition accept requests. Further rows are ignored until others expire.
pub const ROWS_MAX: usize = 3 * REQUESTS_MAX;
const _: () = assert!(ROWS_MAX <= crate::batch::ERASURES_MAX, "the notes of a batch can name every erasure");

/// The start of a secret query. No release reads it as LogQL.
pub const SECRET: &str = "secret:";

/// Maximum time after a record at which an alert is expected to quote it.
const QUOTED_MAX: Duration = Duration::from_hours(7 * 24);
/// Maximum time after a request at which an alert is expected to quote its records.
const SPREAD_MAX: Duration = Duration::from_hours(1);
/// Ends the messages of [`TooMany`].
const ROOM: &str =
    "requests make room when they are erased on all nodes (`logmesh delete --status`), or when their data expires";

/// The part of [`REQUESTS_MAX`] that only tenants with fewer than [`FEW_REQUESTS`] deletions can use.
const REQUESTS_RESERVED: usize = 512;
const FEW_REQUESTS: usize = 16;
/// Maximum length of a tenant's name.
const TENANT_BYTES_MAX: usize = 256;
/// The node of an erasure. No request can have it, because it is the id of no key.
const NO_NODE: [u8; 32] = [0; 32];
const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};

    use super::*;

    fn row(number: i64, is_cancelled: bool) -> Deletion {
        let at = Timestamp::from_nanos;
        Deletion {
            tenant: format!("t{}", number % 2),
            query: format!("{{n=\"{number}\"}}"),
            start: at(number),
            end: at(number + 5),
            created: at(number + 9),
            node: NodeId::from_bytes([7; 32]),
            is_cancelled,
        }
    }

    fn table(rows: impl IntoIterator<Item = Deletion>) -> DeletionTable {
        let mut table = DeletionTable::new();
        table.merge(rows);
        table
    }

    fn rows() -> impl Strategy<Value = Vec<Deletion>> {
        vec((0_i64..6, any::<bool>()).prop_map(|(number, is_cancelled)| row(number, is_cancelled)), 0..12)
    }

    proptest! {
        #[test]
        fn merge_is_commutative_associative_and_idempotent(a in rows(), b in rows(), c in rows()) {
            let merged = |parts: &[&[Deletion]]| table(parts.iter().flat_map(|rows| rows.to_vec()));
            prop_assert_eq!(merged(&[&a, &b, &c]), merged(&[&c, &b, &a]));
            let mut nested = table(a.clone());
            nested.merge(merged(&[&b, &c]).rows().cloned());
            prop_assert_eq!(&nested, &merged(&[&a, &b, &c]));
            prop_assert!(!nested.merge(a));
        }

        #[test]
        fn a_merge_tells_whether_it_changed_anything_and_digests_show_it(a in rows(), b in rows()) {
            let before = table(a);
            let mut after = before.clone();
            let is_changed = after.merge(b);
            prop_assert_eq!(is_changed, before != after);
            prop_assert_eq!(is_changed, before.digest() != after.digest());
        }

        #[test]
        fn what_was_cancelled_never_holds_again(a in rows(), b in rows()) {
            let mut merged = table(a.clone());
            merged.merge(b.clone());
            for number in 0..6 {
                let (live, gone) = (row(number, false), row(number, true));
                let is_known = a.iter().chain(&b).any(|row| row.id() == live.id());
                let was_cancelled = a.iter().chain(&b).any(|row| *row == gone);
                let holds = merged.of(&live.tenant).any(|row| *row == live);
                prop_assert_eq!(holds, is_known && !was_cancelled);
            }
        }

        #[test]
        fn a_table_is_read_as_it_was_written(a in rows()) {
            let written = table(a);
            prop_assert_eq!(DeletionTable::decode(&written.encode()), Ok(written));
        }

        #[test]
        fn noise_never_panics(bytes in vec(any::<u8>(), 0..200)) {
            let _ = DeletionTable::decode(&bytes);
            let _ = DeletionTable::decode(&[&[VERSION], &bytes[..]].concat());
        }
    }

    #[test]
    fn the_bytes_of_version_one_do_not_change() {
        let bytes = table([row(1, false), row(2, true)]).encode();
        let hash = crate::id::BatchId::of(&bytes).to_string();
        assert_eq!((bytes.len(), &hash[..16]), (96, "eac716fd4b69fd54"));
        assert_eq!(row(1, true).id().to_string(), "14e24f57c23112c2c148148253edb8d6");
    }

    #[test]
    fn an_id_parses_its_printed_form() {
        let id = row(3, false).id();
        assert_eq!(id, row(3, true).id());
        assert_eq!(id.to_string().parse(), Ok(id));
        for wrong in ["", "x", &"g".repeat(32), &"é".repeat(16), &id.to_string()[1..]] {
            assert_eq!(wrong.parse::<DeletionId>(), Err(NoDeletionId), "{wrong:?}");
        }
    }

    #[test]
    fn invalid_rows_are_ignored() {
        let future = Deletion { end: Timestamp::from_nanos(100), ..row(1, false) };
        let backward = Deletion { start: Timestamp::from_nanos(8), ..row(1, false) };
        let long = Deletion { query: "x".repeat(QUERY_BYTES_MAX + 1), ..row(1, false) };
        assert_eq!(table([future, backward, long]), DeletionTable::new());
    }

    #[test]
    fn requests_are_limited_and_cancelled_ones_count() {
        let of = |number: usize| row(2 * number as i64, false);
        let mut full = table((0..REQUESTS_PER_TENANT_MAX).map(of));
        assert_eq!((full.admit("t0"), full.admit("t1")), (Err(TooMany::OfTenant), Ok(())));
        full.merge([row(0, true)]);
        assert_eq!(full.admit("t0"), Err(TooMany::OfTenant));
        full.merge((0..ROWS_MAX + 9).map(of));
        assert_eq!((full.rows().count(), full.admit("t1")), (ROWS_MAX, Err(TooMany::OfAll)));
    }

    #[test]
    fn erasures_do_not_count_as_requests() {
        let requests = || (1..REQUESTS_PER_TENANT_MAX as i64).map(|number| row(2 * number, false));
        assert_eq!(table(requests().flat_map(|row| [row.erasure(), row])).admit("t0"), Ok(()));
    }

    #[test]
    fn the_last_rows_are_reserved_for_tenants_with_few() {
        let crowded = table((0..(REQUESTS_MAX - REQUESTS_RESERVED) as i64).map(|number| row(number, true)));
        assert_eq!((crowded.admit("t0"), crowded.admit("other")), (Err(TooMany::Reserved), Ok(())));
    }

    #[test]
    fn a_row_is_kept_longer_than_the_data_that_it_covers() {
        let (retention, skew) = (Duration::from_secs(86_400), Duration::from_secs(600));
        let deletion = row(1, false);
        let dropped = Window::of(deletion.end).end().saturating_add(retention).saturating_add(skew);
        assert!(deletion.expires(retention, skew) > dropped);
        let mut known = table([deletion.clone()]);
        assert!(!known.forget(|_, row| row.expires(retention, skew) <= dropped));
        assert!(known.forget(|_, row| row.expires(retention, skew) <= Timestamp::MAX));
        assert_eq!((known.rows().count(), known.digest()), (0, [0; 16]));
    }
}
