//! Defines retention classes, shows their state, and evicts the oldest windows of those that exceed their budgets.

use std::time::Duration;

use thiserror::Error;

use super::Replica;
use super::interface::Persistent;
use super::segments::Segment;
use crate::codec;
use crate::policy::{PolicyLimit, PolicyRow};
use crate::retention::{DEFAULT_NAME, Definition, Definitions, Shortage, Terms};
use crate::segment::{Class, SegmentId, Window};

/// The state of a retention class on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassStatus {
    /// The name.
    pub name: String,
    /// The terms that apply now.
    pub terms: Terms,
    /// Narrower terms that have not taken effect yet.
    pub pending: Option<PendingTerms>,
    /// The size that counts against the budget.
    pub bytes: u64,
    /// Earlier windows may lack records because of a budget.
    pub evicted_before: Option<Window>,
    /// What the budget has not evicted although it does not fit.
    pub excess: Option<Excess>,
    /// Whether a confirmation would end a wait of this node: for narrower terms, for moved copies, or for its clock.
    pub is_waiting: bool,
}

/// Segments that this node keeps beyond a budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Excess {
    /// The size above the budget.
    pub bytes: u64,
    /// How long the node must at least run until the copies count that it got from a change of the placement. None if all
    /// copies count; an eviction then waits for a second node that exceeds the budget.
    pub notice: Option<Duration>,
}

/// Which of its segments a node counts against a budget.
#[derive(Clone, Copy)]
enum Counted {
    /// Those that it has accepted itself and has not released.
    Accepted,
    /// Those of its [share](super::share).
    Share,
    /// All that placement assigns to it.
    Placed,
}

/// Terms in their notice period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingTerms {
    /// The terms.
    pub terms: Terms,
    /// How long the node must still run until they apply.
    pub after: Duration,
    /// Approximate size of the segments on this node that they would delete now.
    pub deleted_bytes: u64,
}

/// Why a class cannot be defined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ClassError {
    /// All numbers are taken.
    #[error("the mesh has its maximum of 255 retention classes; use one of them")]
    TooMany,
    /// The table of policies refuses the row.
    #[error(transparent)]
    Limit(#[from] PolicyLimit),
}

impl Replica {
    /// Returns the row that creates or changes a class, for [`Input::Policy`](super::Input::Policy). Repeating a change
    /// returns the existing row, so that the notice period does not begin again.
    pub fn define_class(&self, name: &str, mut wanted: Terms) -> Result<PolicyRow, ClassError> {
        let (table, definitions) = (self.policies.table(), Definitions::of(self.policies.table()));
        let (class, known) = (definitions.number_for(name).ok_or(ClassError::TooMany)?, definitions.named(name));
        if class == Class::DEFAULT {
            wanted.retention = Terms::UNLIMITED.retention;
        }
        // A class without a definition can have segments if its row was lost or has not arrived yet.
        let is_new =
            known.is_none() && class != Class::DEFAULT && self.segments.iter().all(|(id, _)| id.class() != class);
        let previous = if is_new { wanted } else { self.context.classes.terms(class) };
        let (key, value) = Definition::encode(name, class, wanted, previous);
        match table.row(&key).filter(|_| known.is_some_and(|known| known.wanted == wanted)) {
            Some(row) => Ok(row.clone()),
            None => Ok(table.put(&key, value, None, self.context.certain())?),
        }
    }

    /// Returns the state of the default class and of all others.
    pub fn classes(&self) -> Vec<ClassStatus> {
        let definitions = Definitions::of(self.policies.table());
        let others = definitions.iter().map(|(name, _)| name).filter(|name| *name != DEFAULT_NAME);
        [DEFAULT_NAME].into_iter().chain(others).map(|name| self.class_status(name, definitions.named(name))).collect()
    }

    /// Returns the segments whose extents have changed since the last [`Input::Measured`](super::Input::Measured), each
    /// with its number of sealed batches.
    pub fn unmeasured(&self) -> impl Iterator<Item = (SegmentId, u64)> {
        let changed = self
            .segments
            .select(|it| it.has_unmeasured)
            .filter(|(_, segment)| segment.measured_batches != segment.sealed.len());
        changed.map(|(id, segment)| (*id, segment.sealed.len()))
    }

    pub(super) fn on_measured(&mut self, id: &SegmentId, batches: u64, bytes: u64) {
        if let Some(segment) = self.segments.find_mut(id) {
            (segment.measured_batches, segment.sealed_bytes) = (batches, bytes);
        }
    }

    /// Saves the notice periods, and publishes evictions.
    pub(super) fn tick_classes(&mut self) {
        let oldest = &mut self.context.classes.oldest_held;
        oldest.clear();
        let samples = self.segments.contents().flat_map(|(_, contents)| &contents.classes).map(|class| class.sample);
        for id in samples.filter(|id| id.class() != Class::DEFAULT) {
            oldest.entry(id.class()).or_insert(id.window);
        }
        if self.share.count_notice(&self.context) {
            self.segments.forget_orders();
        }
        if self.context.classes.is_empty() {
            return;
        }
        self.share.persist(&mut self.context);
        let bytes = self.context.classes.encode();
        self.saved_classes.offer(&mut self.context, Persistent::Classes, codec::digest(&bytes), || bytes);
        let (archived, others): (Vec<&Definition>, Vec<_>) =
            self.context.classes.defined().partition(|definition| self.context.is_archived(definition.class));
        // Offloading loses nothing, so it needs no second node and no notice of moved copies.
        let first =
            |class| Some((class, self.first_within(class, self.context.classes.terms(class), Counted::Placed)?));
        self.archiving.budgets = archived.iter().filter_map(|definition| first(definition.class)).collect();
        if !self.may_evict() {
            return;
        }
        let rows: Vec<_> = others.into_iter().flat_map(|definition| self.budget_rows(definition)).collect();
        if !rows.is_empty() {
            self.policies.change(&mut self.context, &self.members, &rows);
        }
    }

    /// Returns the rows that evict windows of a class, and that report or correct this node's shortage.
    fn budget_rows(&self, definition: &Definition) -> Vec<PolicyRow> {
        let (context, me, class) = (&self.context, self.context.id, definition.class);
        let now = Window::of(context.certain());
        if definition.evicted_before > now {
            return if context.sure.is_trusted(context.now) { definition.withdrawal(now).into() } else { Vec::new() };
        }
        let first = |counted| {
            let first = self.first_within(class, context.classes.terms(class), counted);
            first.filter(|_| !self.sheds_for_budget()).unwrap_or(Window(0))
        };
        let counted = if self.is_placement_confirmed(class) { Counted::Placed } else { Counted::Share };
        let mine = Shortage { node: me, first: first(counted) };
        let reported = definition.shortage.filter(|shortage| self.members.is_placed(shortage.node));
        let is_alone = self.members.places().iter().all(|place| place.node == me || place.weight == 0);
        let agreed = match reported {
            _ if is_alone || planted!(EvictedByOne) => mine.first,
            Some(other) if other.node != me => other.first.min(mine.first),
            Some(_) | None => Window(0),
        };
        let kept_from = agreed.max(first(Counted::Accepted)).max(definition.kept_from);
        let must_report = match reported.filter(|shortage| shortage.first > kept_from) {
            Some(open) => open.node == me && open != mine,
            None => mine.first > kept_from,
        };
        let eviction = (kept_from > definition.kept_from).then(|| definition.eviction(kept_from));
        let report = must_report.then(|| definition.report(self.policies.table(), mine, context.certain()));
        eviction.into_iter().flatten().chain(report.flatten()).collect()
    }

    /// Tells whether this node has a good clock and current budgets.
    fn may_evict(&self) -> bool {
        let context = &self.context;
        let is_informed = self.policies.is_settled(context) && !self.expiry.awaits_peers(context, &self.members);
        is_informed && !self.awaits_states() && context.sure.doubt(context.now).is_none()
    }

    /// Returns how full the fullest budget is, in percent.
    pub(super) fn budget_percent(&self) -> u32 {
        let percents = self.context.classes.defined().filter_map(|Definition { class, .. }| {
            let budget = self.context.classes.terms(*class).budget_bytes?;
            let bytes = self.placed_bytes(*class);
            Some(u32::try_from(bytes.saturating_mul(100) / budget.max(1)).unwrap_or(u32::MAX))
        });
        percents.max().unwrap_or(0)
    }

    /// Returns the first window that the budget lets this node keep, or none if it can keep all.
    fn first_within(&self, class: Class, terms: Terms, counted: Counted) -> Option<Window> {
        let (budget, mut sum) = (terms.budget_bytes.filter(|budget| self.placed_bytes(class) > *budget)?, 0);
        // The present hour and the one before stay, so that a class always accepts and shows new records.
        let protected = Window::of(self.context.certain().saturating_sub(Window::LENGTH));
        let (id, _) = self.counted(class, counted).find(|(id, bytes)| {
            sum += bytes;
            sum > budget && id.window < protected
        })?;
        Some(Window(id.window.0 + 1))
    }

    /// Returns the segments that count against a budget, newest first, with their sizes. Tails, surplus copies and
    /// future windows do not count, so that a passing load or a wrong clock evicts nothing.
    fn counted(&self, class: Class, counted: Counted) -> impl Iterator<Item = (SegmentId, u64)> {
        let now = Window::of(self.context.certain());
        let within = self.segments.iter().rev().filter(move |(id, _)| id.class() == class && id.window <= now);
        let me = self.context.id;
        let counts = move |id: &SegmentId, segment: &Segment| match counted {
            Counted::Accepted => id.origin() == me && !self.members.has_released(me),
            Counted::Share => *segment.is_in_share.get_or_init(|| self.share.contains(me, id)),
            Counted::Placed => true,
        };
        let own =
            within.filter(move |(id, segment)| self.facts().holders(id, segment).contains(&me) && counts(id, segment));
        let valid = own.filter(|(_, segment)| segment.is_measurement_valid());
        valid.map(|(id, segment)| (*id, segment.sealed_bytes))
    }

    /// Returns the size of all segments of a class that can count against its budget.
    fn placed_bytes(&self, class: Class) -> u64 {
        let now = Window::of(self.context.certain());
        let sizes = self.facts().placed().flat_map(|(_, placed)| &placed.sealed_bytes);
        sizes.filter(|(id, _)| id.class() == class && id.window <= now).map(|(_, bytes)| bytes).sum()
    }

    fn class_status(&self, name: &str, definition: Option<&Definition>) -> ClassStatus {
        let (context, class) = (&self.context, definition.map_or(Class::DEFAULT, |definition| definition.class));
        let (applied, retention) = (context.classes.terms(class), context.retention_on_nodes(class));
        let wanted = Some(self.wanted_terms(class)).filter(|wanted| *wanted != Terms { retention, ..applied });
        let pending = wanted.map(|terms| {
            let first = self.first_within(class, terms, Counted::Placed).filter(|_| terms.archive.is_none());
            let is_deleted = |id: &SegmentId| Some(id.window) < first || id.is_expired(context.certain(), terms.life());
            let deleted = self.segments.iter().filter(|(id, _)| id.class() == class && is_deleted(id));
            let deleted_bytes = deleted.map(|(_, segment)| segment.disk_bytes()).sum();
            let shorter = self.expiry.shorter_retention(context, &self.segments).filter(|_| class == Class::DEFAULT);
            let left = context.classes.notice(class).left(context.config.shorter_retention_after);
            let left = definition.filter(|definition| definition.wanted != applied).map(|_| left);
            let after = left.into_iter().chain(shorter.map(|shorter| shorter.after)).min().unwrap_or_default();
            PendingTerms { terms, after, deleted_bytes }
        });
        let bytes = self.placed_bytes(class);
        let exceeded = applied.budget_bytes.filter(|_| self.first_within(class, applied, Counted::Placed).is_some());
        let counts_all = self.is_placement_confirmed(class) || applied.archive.is_some();
        let notice = self.share.notice_left(context).filter(|_| !counts_all);
        let awaits_clock = class == Class::DEFAULT && self.awaits_clock();
        ClassStatus {
            is_waiting: pending.is_some() || (exceeded.is_some() && notice.is_some()) || awaits_clock,
            name: name.to_owned(),
            terms: Terms { retention, ..applied },
            pending,
            bytes,
            excess: exceeded.map(|budget| Excess { bytes: bytes - budget, notice }),
            evicted_before: definition.map(|definition| definition.evicted_before).filter(|window| window.0 > 0),
        }
    }
}
