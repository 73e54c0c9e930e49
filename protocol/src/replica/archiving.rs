//! The state of this node's work for the [archive](crate::archive): one step at a time, with pauses after failures.

use std::collections::BTreeMap;
use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use super::context::Context;
use super::interface::Output;
use crate::archive::{Hour, Lacking, Progress, Reading, Step};
use crate::policy::{PolicyRow, PolicyTable};
use crate::segment::{Class, Window};
use crate::seq_set::SeqSet;
use crate::time::Instant;

/// The running step, and what earlier ones have shown.
#[derive(Debug, Default)]
pub(super) struct Archiving {
    /// How far this node has caught up with the archive, and under which id.
    pub(super) read: (String, Reading),
    running: Option<Running>,
    failure: Option<Failure>,
    /// When the last step ended.
    ended_at: Option<Instant>,
    /// The last moment of a long failure. Holders wait from then on, so that the origins come first again.
    pub(super) interrupted_at: Instant,
    /// Hours whose last step has achieved nothing, and when to try again. At most one entry for each hour held.
    pub(super) postponed: BTreeMap<Hour, Instant>,
    /// For each class that exceeds its budget, the first window that fits.
    pub(super) budgets: BTreeMap<Class, Window>,
    /// When segments were last offloaded, and the register was published.
    pub(super) offloaded_at: Instant,
    /// For each kind of upkeep, the work that no node has done yet, and since when it has not changed.
    pub(super) chores: [Option<(Chore, Instant)>; 3],
    /// The digests of the tables, and the digest of the state to save that was computed from them.
    pub(super) state_digest: ([[u8; 16]; 2], [u8; 16]),
    /// Whether the last step was upkeep. Upkeep and uploads take turns.
    pub(super) was_upkeep: bool,
    /// When a step last missed objects that an erasure must search, and the pause until it looks for them again.
    missed: (Instant, Duration),
}

/// What this node knows about the archive's copy of a segment.
#[derive(Debug, Default)]
pub(super) struct Archived {
    /// Batches that the last listing had.
    pub(super) listed: SeqSet,
    /// Since when this node has held other batches.
    pub(super) waiting_since: Option<Instant>,
    /// Batches that this node has read back, and when.
    pub(super) verified: Option<(SeqSet, Instant)>,
}

/// A step with the facts from which its result is recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Chore {
    pub(super) step: Step,
    pub(super) mark: Mark,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    None,
    /// The present hour.
    Expiry(Window),
    /// The progress of the erasures, and the windows that each of them lacks.
    Erasure(Progress, Vec<Lacking>),
    /// The digest of the state.
    State(String),
}

#[derive(Debug)]
struct Running {
    chore: Chore,
    /// The digest of the erasures when the step began.
    erasures: [u8; 16],
}

#[derive(Debug)]
struct Failure {
    step: Discriminant<Step>,
    since: Instant,
    last: Instant,
    reason: String,
}

impl Archiving {
    /// Tells whether a step can begin. The longer steps have failed, the longer the pause.
    pub(super) fn is_ready(&self, context: &Context) -> bool {
        self.running.is_none() && self.failure.as_ref().is_none_or(|last| context.ago(last.last) >= last.pause())
    }

    /// Lets other steps go before upkeep that has failed. For example, only an expiry helps against a full bucket.
    pub(super) fn put_off(&mut self, context: &Context, failed: &Chore) {
        let until = context.now.instant + self.failure.as_ref().map_or(PAUSE_MIN, Failure::pause) * 2;
        self.chores.iter_mut().flatten().filter(|(chore, _)| chore == failed).for_each(|(_, since)| *since = until);
    }

    /// Notes that objects are missing. Each `is_repeated` search doubles the pause.
    pub(super) fn note_missing(&mut self, context: &Context, is_repeated: bool) {
        let pause = if is_repeated { self.missed.1 * 2 } else { Duration::ZERO };
        self.missed = (context.now.instant, pause.clamp(PAUSE_MIN, CHECK_EVERY));
    }

    /// Tells whether it is time to look for missing objects.
    pub(super) fn may_search_again(&self, context: &Context) -> bool {
        context.ago(self.missed.0) >= self.missed.1
    }

    /// Tells whether a node without other work should check the location.
    pub(super) fn must_check(&self, context: &Context) -> bool {
        let has_failed = |failure: &Failure| failure.step == discriminant(&Step::Check);
        self.failure.as_ref().is_some_and(has_failed) || self.ended_at.is_none_or(|at| context.ago(at) >= CHECK_EVERY)
    }

    pub(super) fn begin(&mut self, context: &mut Context, chore: Chore, erasures: [u8; 16]) {
        self.was_upkeep = chore.mark != Mark::None;
        context.output(Output::Archive(chore.step.clone()));
        self.running = Some(Running { chore, erasures });
    }

    /// Notes the end of the running step, and returns it. A full bucket can be read, so only the same kind of step ends a
    /// recent failure.
    pub(super) fn end(&mut self, context: &Context, failed: Option<String>) -> Option<Chore> {
        let (chore, now) = (self.running.take()?.chore, context.now.instant);
        let step = discriminant(&chore.step);
        self.ended_at = Some(now);
        let since = self.failure.as_ref().map_or(now, |failure| failure.since);
        let Some(reason) = failed else {
            let is_any = |failure: &Failure| failure.step == discriminant(&Step::Check);
            self.failure.take_if(|old| old.step == step || is_any(old) || now.since(old.last) >= CHECK_EVERY);
            return Some(chore);
        };
        if now.since(since) >= PAUSE_MAX {
            self.interrupted_at = now;
        }
        self.failure = Some(Failure { step, since, last: now, reason });
        Some(chore)
    }

    /// Tells whether a step is running that began with other erasures. It may still write their records.
    pub(super) fn predates(&self, erasures: [u8; 16]) -> bool {
        self.running.as_ref().is_some_and(|running| running.erasures != erasures)
    }

    /// Returns for how long steps have failed, and the last reason.
    pub(super) fn failure(&self, context: &Context) -> Option<(Duration, String)> {
        self.failure.as_ref().map(|failure| (context.ago(failure.since), failure.reason.clone()))
    }
}

impl Failure {
    fn pause(&self) -> Duration {
        (self.last.since(self.since) / 2).clamp(PAUSE_MIN, PAUSE_MAX)
    }
}

/// Returns the policies with the entries of the register that this node knows, and that `table` lacks.
pub(super) fn register_rows(context: &mut Context, table: &PolicyTable) -> Vec<PolicyRow> {
    let mut register = std::mem::take(&mut context.classes.archive.register);
    let rows = register.publish(table, context.certain(), |hour| has_outlived(context, hour));
    context.classes.archive.register = register;
    rows
}

/// Tells whether an hour needs no entry in the register any more.
pub(super) fn has_outlived(context: &Context, hour: Hour) -> bool {
    hour.window.end().saturating_add(context.retention(hour.class)) <= context.certain()
        || context.classes.has_left_archive(hour)
}

/// The first pause after a failure.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// Maximum pause after a failure.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// How often an idle node checks the location.
const CHECK_EVERY: Duration = Duration::from_secs(300);
