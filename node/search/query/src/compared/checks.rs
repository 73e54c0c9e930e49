//! Cross-checks, and how a node saves them. A cross-check says where the segments of a window have equal entries.
//!
//! It names the batches that it has compared, and batches do not change. So it stays true on every node, wherever the batches
//! are and whatever is deleted. Queries compare all other batches themselves. Its repeats would show when a stream had erased
//! entries, so a node keeps none that were found before their erasure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use logmesh_protocol::codec;
use logmesh_protocol::deletion::DeletionId;
use logmesh_protocol::segment::Window;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_store::{Store, WriteError};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::messages::Batches;
use crate::mask::{Deleted, Masks};

/// No two segments of `batches` have the same entry outside `repeats`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct CrossCheck {
    pub(crate) batches: Batches,
    /// Contains all their entries.
    pub(crate) range: Option<TimeRange>,
    /// By tenant.
    pub(crate) repeats: BTreeMap<String, Vec<Repeat>>,
    /// The erasures whose entries have caused none of the repeats.
    pub(crate) erasures: Vec<DeletionId>,
}

/// Times at which several segments may have the same entry of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Repeat {
    /// The low bits of the stream's hash, without and with the label of its tenant.
    pub(crate) stream: (u16, u16),
    pub(crate) first: i64,
    pub(crate) last: i64,
}

/// The list of the cross-checks that a node has. Only one job changes it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SavedChecks(BTreeMap<Window, Revision>);

/// An encoded cross-check.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SentCheck {
    window: Window,
    revision: Revision,
    bytes: Bytes,
}

/// Orders the cross-checks of a window. A node keeps the one with the highest revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Revision {
    number: u64,
    batches: u64,
}

impl CrossCheck {
    /// Returns the cross-check of a window, if the store has a readable one.
    pub(crate) fn read(store: &Store, window: Window) -> Option<Self> {
        codec::decode_large(VERSION, &store.setting(&key(window)).ok()??).ok()
    }

    /// Returns whether an erased entry may have caused a repeat.
    pub(crate) fn has_erased(&self, masks: &Masks) -> bool {
        let mut later = masks.erased_times().filter(|(id, ..)| !self.erasures.contains(id));
        later.any(|(_, tenant, time)| {
            let mut repeats = self.repeats.get(tenant).into_iter().flatten();
            repeats.any(|it| time.overlaps(Timestamp::from_nanos(it.first), Timestamp::from_nanos(it.last)))
        })
    }

    /// Adds repeats of a tenant. Joins those of a stream that are close, and further ones while they are too many.
    pub(crate) fn add(&mut self, tenant: &str, more: Vec<Repeat>) {
        if more.is_empty() {
            return;
        }
        let all = self.repeats.entry(tenant.to_owned()).or_default();
        all.extend(more);
        all.sort();
        for gap in
            (0..).map(|doubled| GAP_NANOS << doubled).take_while(|gap| *gap / 2 < Window::LENGTH.as_nanos() as i64)
        {
            all.dedup_by(|next, kept| {
                let joins = next.stream == kept.stream && next.first <= kept.last.saturating_add(gap);
                kept.last = if joins { kept.last.max(next.last) } else { kept.last };
                joins
            });
            if all.len() <= REPEATS_MAX {
                break;
            }
        }
    }
}

impl SavedChecks {
    /// Returns an empty list if it cannot be read.
    pub(crate) fn read(store: &Store) -> Self {
        let stored = store.setting(LIST).ok().flatten();
        stored.and_then(|stored| codec::decode_large(VERSION, &stored).ok()).unwrap_or_default()
    }

    /// Returns the windows that overlap with `range`, the newest first.
    pub(crate) fn windows(&self, range: TimeRange) -> impl Iterator<Item = Window> {
        self.0.keys().rev().copied().filter(move |window| window.overlaps(&range))
    }

    pub(crate) fn batch_count(&self) -> u64 {
        self.0.values().map(|revision| revision.batches).sum()
    }

    /// Returns some of the cross-checks from `oldest` on that `other` lacks, the newest first.
    pub(crate) fn newer_than(&self, store: &Store, other: &Self, oldest: Window) -> Vec<SentCheck> {
        let newer = self.0.range(oldest..).rev().filter(|(window, revision)| other.0.get(window) < Some(revision));
        let read = newer.filter_map(|(window, revision)| {
            Some(SentCheck { window: *window, revision: *revision, bytes: store.setting(&key(*window)).ok()??.into() })
        });
        let mut bytes = 0;
        let fits = |check: &SentCheck| {
            let has_room = bytes < SENT_BYTES_MAX;
            bytes += check.bytes.len();
            has_room
        };
        read.take_while(fits).collect()
    }

    /// Saves a cross-check that this node has made.
    pub(crate) fn add(
        mut self,
        store: &Store,
        deleted: &watch::Receiver<Deleted>,
        window: Window,
        check: &CrossCheck,
    ) -> Result<(), WriteError> {
        let number = self.0.get(&window).map_or(0, |revision| revision.number + 1);
        let revision = Revision { number, batches: batch_count(&check.batches) };
        self.update(
            store,
            deleted,
            vec![SentCheck { window, revision, bytes: codec::encode(VERSION, check).into() }],
            Window(0),
        )
    }

    /// Saves cross-checks, and deletes those before `oldest`.
    pub(crate) fn update(
        &mut self,
        store: &Store,
        deleted: &watch::Receiver<Deleted>,
        newer: Vec<SentCheck>,
        oldest: Window,
    ) -> Result<(), WriteError> {
        let expired = Vec::from_iter(self.0.extract_if(..oldest, |_, _| true));
        if expired.is_empty() && newer.is_empty() {
            return Ok(());
        }
        expired.iter().try_for_each(|(window, _)| store.put_setting(&key(*window), &[]))?;
        let _saving = SAVING.lock();
        let masks = deleted.borrow().masks.clone();
        for SentCheck { window, revision, bytes } in newer {
            store.put_setting(&key(window), if may_keep(&bytes, &masks) { &bytes } else { &[] })?;
            self.0.insert(window, revision);
        }
        store.put_setting(LIST, &codec::encode(VERSION, self))
    }
}

/// Deletes the saved cross-checks that may have traces of erased entries. The job makes them again.
pub fn clean_cross_checks(store: &Store, masks: &Masks, now: Timestamp) -> Result<(), WriteError> {
    let _saving = SAVING.lock();
    // After a crash, the list can lack a cross-check.
    let possible = Window::of(now.saturating_sub(AGE_MAX)).0..=Window::of(now).0 + 1;
    for window in possible.map(Window).chain(SavedChecks::read(store).0.into_keys()).collect::<BTreeSet<_>>() {
        let is_clean = |bytes: &[u8]| bytes.is_empty() || may_keep(bytes, masks);
        // An unreadable one is deleted, too. It must not block the erasure.
        if !store.setting(&key(window)).is_ok_and(|stored| stored.as_deref().is_none_or(is_clean)) {
            store.put_setting(&key(window), &[])?;
        }
    }
    Ok(())
}

fn may_keep(bytes: &[u8], masks: &Masks) -> bool {
    codec::decode_large::<CrossCheck>(VERSION, bytes).is_ok_and(|check| !check.has_erased(masks))
}

pub(crate) fn batch_count(batches: &Batches) -> u64 {
    batches.values().map(SeqSet::len).sum()
}

fn key(window: Window) -> String {
    format!("{LIST}/{}", window.0)
}

/// Ensures that a save either knows an erasure, or ends before its cleaning begins.
static SAVING: Mutex<()> = Mutex::new(());
/// Older windows have no cross-checks.
pub(crate) const AGE_MAX: Duration = Duration::from_hours(400 * 24);
/// The key of the list among the store's settings.
const LIST: &str = "cross-checks";
/// Nodes ignore cross-checks of another version, and make them again.
const VERSION: u8 = 2;
/// Repeats that are at most this far apart are always joined.
const GAP_NANOS: i64 = 5_000_000_000;
/// Maximum repeats of a tenant in a window, unless more streams have one. They take 0.8 MB.
const REPEATS_MAX: usize = 1 << 15;
/// Size from which an answer takes no further cross-check.
const SENT_BYTES_MAX: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_are_joined_within_a_stream_and_stay_few() {
        let repeat = |stream: u16, first: i64, last: i64| Repeat { stream: (stream, 0), first, last };
        let (mut check, far) = (CrossCheck::default(), 2 * GAP_NANOS);
        check.add("a", vec![repeat(1, far, far), repeat(2, 3, 3), repeat(1, 0, 9), repeat(1, 2, 2)]);
        assert_eq!(check.repeats["a"], [repeat(1, 0, 9), repeat(1, far, far), repeat(2, 3, 3)]);
        check.add("a", (0..=40_000).chain([40_002]).map(|at| repeat(1, at * far, at * far)).collect());
        assert_eq!(
            check.repeats["a"],
            [repeat(1, 0, 40_000 * far), repeat(1, 40_002 * far, 40_002 * far), repeat(2, 3, 3)]
        );
    }

    #[test]
    fn a_node_fetches_only_newer_cross_checks_and_deletes_expired_ones() {
        let directory = tempfile::tempdir().unwrap();
        let [one, other] =
            ["a", "b"].map(|name| Store::open(&directory.path().join(name), Default::default()).unwrap().0);
        let deleted = &watch::channel(Deleted::default()).1;
        let add = |window| SavedChecks::read(&one).add(&one, deleted, Window(window), &CrossCheck::default()).unwrap();
        let fetch = |oldest| {
            let newer = SavedChecks::read(&one).newer_than(&one, &SavedChecks::read(&other), Window(oldest));
            SavedChecks::read(&other).update(&other, deleted, newer.clone(), Window(oldest)).unwrap();
            Vec::from_iter(newer.iter().map(|check| check.window.0))
        };
        (1..5).for_each(add);
        assert_eq!(fetch(2), [4, 3, 2]);
        add(3);
        assert_eq!([fetch(3), fetch(3)], [vec![3], vec![]]);
        assert_eq!([2, 3].map(|window| CrossCheck::read(&other, Window(window)).is_some()), [false, true]);
    }
}
