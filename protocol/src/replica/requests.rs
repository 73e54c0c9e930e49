//! Follows each delete request from its cancellation period to the end of its erasure.
//!
//! The period counts the time for which this node has run since it learned of the request. So neither its own wall clock nor
//! that of the node which received the request can shorten it. The counts survive restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::TICK;
use super::context::Context;
use super::countdown::{Countdown, Stopwatch};
use super::interface::Persistent;
use super::saved::Saved;
use crate::codec;
use crate::deletion::{Deletion, DeletionId, DeletionTable};
use crate::time::Instant;

/// The progress of all requests.
#[derive(Debug, Default)]
pub(super) struct Requests {
    kept: Kept,
    /// The digest of the table that `kept` describes.
    source: Option<[u8; 16]>,
    /// Whether the requests on the disk are from a release that did not count their periods.
    is_upgraded: bool,
    stopwatch: Stopwatch,
    /// The digest of the erasures that all nodes announce as done, and since when they do.
    announced: Option<([u8; 16], Instant)>,
    pub(super) saved: Saved,
    /// The digest of `kept`, unless that has changed since.
    digest: Option<[u8; 16]>,
}

/// The persistent part.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Kept {
    /// The requests that apply and have no erasure.
    waiting: BTreeMap<DeletionId, Period>,
    /// The erasures that all nodes have performed.
    finished: BTreeSet<DeletionId>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Period {
    countdown: Countdown,
    /// Whether the period began under an older release, which measured it with the wall clock.
    is_inherited: bool,
}

impl Requests {
    pub(super) fn recovered(bytes: &[u8]) -> Self {
        let (kept, saved) = (codec::decode_large(VERSION, bytes), Saved::recovered(codec::digest(bytes)));
        Self { is_upgraded: kept.is_err(), kept: kept.unwrap_or_default(), saved, ..Self::default() }
    }

    pub(super) fn decodes(bytes: &[u8]) -> bool {
        bytes.is_empty() || codec::decode_large::<Kept>(VERSION, bytes).is_ok()
    }

    /// Advances and saves the periods.
    pub(super) fn tick(&mut self, context: &mut Context, table: &DeletionTable) {
        let (step, length) = (self.stopwatch.step(context.now.instant, TICK), context.config.cancel_period);
        for (id, Period { countdown, is_inherited }) in &mut self.kept.waiting {
            let before = countdown.coarse(length);
            countdown.count(step, length + CANCELLATION_WAIT);
            let end = table.row(*id).map(|row| row.created.saturating_add(length));
            let skew = context.config.clock_skew_max;
            if *is_inherited && end.is_some_and(|end| end.saturating_add(skew) <= context.forgetting_time()) {
                countdown.ran = countdown.ran.max(length.saturating_sub(UPGRADE_NOTICE));
            }
            if planted!(PeriodByWallClock) && end.is_some_and(|end| end <= context.now.timestamp) {
                countdown.ran = length + CANCELLATION_WAIT;
            }
            self.digest = self.digest.filter(|_| countdown.coarse(length) == before);
        }
        if self.source.replace(table.digest()) != self.source {
            self.follow(table);
        }
        let encode = || codec::encode(VERSION, &self.kept);
        let digest = *self.digest.get_or_insert_with(|| codec::digest(&encode()));
        self.saved.offer(context, Persistent::Requests, digest, encode);
    }

    fn follow(&mut self, table: &DeletionTable) {
        let new = Period { countdown: Countdown::default(), is_inherited: std::mem::take(&mut self.is_upgraded) };
        let waits = |row: &Deletion| !row.is_erasure() && row.applies() && table.row(row.erasure().id()).is_none();
        let waiting = table.entries().filter(|(_, row)| waits(row));
        self.kept.waiting = waiting.map(|(id, _)| (id, *self.kept.waiting.get(&id).unwrap_or(&new))).collect();
        self.kept.finished.retain(|id| table.row(*id).is_some());
        self.digest = None;
    }

    /// Returns for how long a request without an erasure can still be cancelled.
    pub(super) fn time_left(&self, context: &Context, id: DeletionId, row: &Deletion) -> Duration {
        let (period, length) = (self.kept.waiting.get(&id).copied().unwrap_or_default(), context.config.cancel_period);
        let is_over = period.is_inherited && row.created.saturating_add(length) <= context.now.timestamp;
        if is_over { Duration::ZERO } else { period.countdown.left(length) }
    }

    /// Returns a request whose records must be erased now.
    pub(super) fn due(&self, context: &Context) -> Option<DeletionId> {
        let length = context.config.cancel_period + CANCELLATION_WAIT;
        self.kept.waiting.iter().find(|(_, period)| period.countdown.left(length).is_zero()).map(|(id, _)| *id)
    }

    /// Notes the digest of the erasures that all nodes announce as done, if there is one. Returns whether they have done so
    /// for long enough that no extent with these records can still be on its way.
    pub(super) fn hear(&mut self, context: &Context, digest: Option<[u8; 16]>) -> bool {
        let known = self.announced.filter(|(known, _)| Some(*known) == digest);
        self.announced = known.or(digest.map(|digest| (digest, context.now.instant)));
        self.announced.is_some_and(|(_, since)| context.ago(since) >= SETTLING)
    }

    /// Notes that no disk has the records of these erasures.
    pub(super) fn finish(&mut self, erasures: impl IntoIterator<Item = DeletionId>) {
        let before = self.kept.finished.len();
        self.kept.finished.extend(erasures);
        self.digest = self.digest.filter(|_| self.kept.finished.len() == before);
    }

    pub(super) fn is_finished(&self, erasure: DeletionId) -> bool {
        self.kept.finished.contains(&erasure)
    }
}

/// How long an erasure waits after the period. A cancellation in its last moment arrives in this time, or gossip notices
/// that this node is cut off.
const CANCELLATION_WAIT: Duration = Duration::from_secs(30);
/// How long a node runs after an upgrade before it erases old requests. An erasure ends the possibility of a downgrade.
const UPGRADE_NOTICE: Duration = Duration::from_hours(1);
/// How long all nodes must announce an erasure before it counts as finished. A guess: some rounds of gossip.
const SETTLING: Duration = Duration::from_secs(3);
const VERSION: u8 = 1;
