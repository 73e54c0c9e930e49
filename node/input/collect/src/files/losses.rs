//! Reports lines that the node has seen in a file, and will never store.

use std::collections::HashSet;
use std::path::Path;

use logmesh_base::time::{TimeRange, Timestamp};
use tracing::warn;

use super::gaps::is_absent;
use super::listing::Kind;
use super::position::Position;
use super::reader::{State, WRITE_DELAY_MAX};
use super::{Files, Known, LOST_AFTER};
use crate::collected::Collected;
use crate::gap::report;
use crate::times::between;

/// The way in which lines of a file are lost.
#[derive(Clone, Copy)]
pub(super) enum Loss {
    /// This many bytes were truncated or deleted. None were seen, if the file was truncated while the node could store nothing.
    Unread(u64),
    /// The pod may be excluded, and nothing can tell any more.
    UnknownPod,
}

impl Files {
    /// Reports the files that have gone with unread lines, unless a copy may still appear.
    pub(super) fn report_unread(&mut self, now: Timestamp, collected: &mut Collected) {
        let is_due = |file: &Known| {
            let is_late = file.gone_since.is_some_and(|since| self.is_ending || between(since, now) >= LOST_AFTER);
            is_late && file.is_losing() && !file.is_held(&self.jobs, &self.tenants)
        };
        let due = Vec::from_iter(self.known.iter().filter(|(_, file)| is_due(file)).map(|(id, _)| *id));
        let current = self.known.values().filter(|file| !due.is_empty() && file.kind == Some(Kind::Current));
        let current = HashSet::<String>::from_iter(current.map(|file| file.position.log.clone()));
        for id in due {
            let Known { position, gone_since, .. } = &self.known[&id];
            // A file that still exists is excluded now, or cannot be read.
            if current.contains(&position.log) || is_absent(Path::new(&position.log)) {
                let times = (unread_from(position), gone_since.unwrap_or(now));
                self.report_loss((id, Loss::Unread(position.unread_bytes)), times, now, collected);
            }
            let file = self.known.get_mut(&id).expect("it was just listed");
            // If the file returns, it must not count as read to its end.
            (file.position.unread_bytes, file.position.stamp.bytes, file.is_truncated_blindly) = (0, 0, false);
            self.changed.insert(id);
        }
    }

    /// Adds the record about a loss in the file `id`, whose lines are from these `times`.
    pub(super) fn report_loss(
        &mut self,
        (id, loss): (u64, Loss),
        (from, until): (Timestamp, Timestamp),
        now: Timestamp,
        collected: &mut Collected,
    ) {
        let file = &self.known[&id];
        let is_excluded = self.container_of(file, now).is_some_and(|container| container.is_excluded);
        let Some(job) = file.job.filter(|_| !is_excluded) else { return };
        let (log, from) = (&file.position.log, from.min(until));
        let (kind, text) = match loss {
            Loss::Unread(0) => {
                ("unread", format!("{log} was truncated while collection waited, and lines may be lost"))
            }
            Loss::Unread(bytes) => {
                self.statuses[job].lost_bytes += bytes;
                ("unread", format!("{log} was truncated or deleted, and at least {bytes} unread bytes are lost"))
            }
            Loss::UnknownPod => (
                "unknown_pod",
                format!("{log} is skipped, because the API server has not said whether its pod is excluded"),
            ),
        };
        warn!("{text}");
        let part = collected.part(file.tenant(&self.jobs, &self.tenants));
        part.push(report(self.labels_of(id, now), kind, &text, (from, until), now));
        part.note_loss(TimeRange { start: from, end: until });
        self.changed.insert(id);
    }
}

impl Known {
    /// Tells whether the file has gone with lines that are neither read nor reported.
    pub(super) fn is_losing(&self) -> bool {
        let has_unread = self.position.unread_bytes > 0 || self.is_truncated_blindly;
        let is_gone = self.state().map_or(self.kind.is_none(), |state| state == State::Truncated);
        has_unread && is_gone && self.job.is_some()
    }
}

/// Returns the earliest time that the unread lines of a file are likely to have.
pub(super) fn unread_from(position: &Position) -> Timestamp {
    let is_history = position.offsets[0].min(position.offsets[1]) < position.history_bytes;
    let earliest = if is_history { position.times.last() } else { position.written_after };
    earliest.saturating_sub(WRITE_DELAY_MAX).max(Timestamp::default())
}

/// Returns the bytes by which the unread end of a file has moved back. A program may take back the bracket that closes its array.
pub(super) fn cut_bytes(earlier_end: u64, end: u64, unread_bytes: u64) -> u64 {
    Some(earlier_end.saturating_sub(end).min(unread_bytes)).filter(|bytes| *bytes > CLOSING_BYTES_MAX).unwrap_or(0)
}

/// Maximum size of a closing bracket with its white space.
const CLOSING_BYTES_MAX: u64 = 8;
