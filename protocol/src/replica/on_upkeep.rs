//! The upkeep of the [archive](crate::archive), which one node does for all: erasing records, saving the state, and deleting
//! expired objects.
//!
//! A policy records each result. All nodes see the same work, and wait for different times before they begin it. The first
//! one that reaches the bucket thus does it. If two do it at once, they only waste requests.

use std::mem::discriminant;
use std::ops::Range;
use std::time::Duration;

use super::Replica;
use super::archiving::{Chore, Mark};
use super::confirmations::is_confirmed;
use crate::archive::{
    ArchiveErasure, EMPTY_KEY, Expiry, Hour, ID_KEY, Lacking, PREFIX, Progress, Rows, SAVED_KEY, Step,
};
use crate::codec;
use crate::deletion::Deletion;
use crate::policy::PolicyRow;
use crate::query::overlaps;
use crate::segment::{Class, Window};

impl Replica {
    /// Returns how far the records of an erasure have left the archive.
    pub fn archive_erasure(&self, erasure: &Deletion) -> ArchiveErasure {
        self.context.classes.archive.erasure(erasure.id())
    }

    /// Finds the open work. Any progress of another node begins the wait again.
    pub(super) fn note_chores(&mut self) {
        if self.context.config.archive_after.is_none() {
            return;
        }
        let found = [self.state_chore(), self.erasure_chore().or_else(|| self.missing_chore()), self.expiry_chore()];
        for (known, chore) in self.archiving.chores.iter_mut().zip(found) {
            // Policies that change all the time must not put off their saving.
            let goes_on = known.take().filter(|(known, _)| Some(known) == chore.as_ref() || known.step == Step::Save);
            let since = goes_on.map_or(self.context.now.instant, |(_, since)| since);
            *known = chore.map(|chore| (chore, since));
        }
    }

    /// Returns the work that has waited longest, if the nodes ahead of this one have had their time for it.
    pub(super) fn due_chore(&self) -> Option<Chore> {
        let Self { context, members, .. } = self;
        let (chore, since) = self.archiving.chores.iter().flatten().min_by_key(|(_, since)| *since)?;
        let key = |node| (!members.has_weight(node), node);
        let rank = members.live().filter(|node| key(*node) < key(context.id)).count() as u32;
        let wait = GATHER + self.archive_unit().clamp(TURN_MIN, TURN_MAX) * rank;
        (context.ago(*since) >= wait).then(|| chore.clone())
    }

    /// Tells all nodes which objects a step is about to delete.
    pub(super) fn announce_expiry(&mut self, firsts: &[(Class, Window)]) {
        let (classes, table, now) = (&self.context.classes, self.policies.table(), self.context.certain());
        let row = |&(class, kept_from): &(Class, Window)| {
            let (key, value) =
                Expiry { kept_from, begun_in: Window::of(now) }.encode((class, classes.definition(class)?.version));
            let is_new = table.get(&key) != Some(&value) && !planted!(ExpiryUnannounced);
            table.put(&key, value, None, now).ok().filter(|_| is_new)
        };
        let rows: Vec<PolicyRow> = firsts.iter().filter_map(row).collect();
        if !rows.is_empty() {
            self.policies.change(&mut self.context, &self.members, &rows);
        }
    }

    /// Records the result of a step. `next` is the window before which an erasure has ended early, and `short` has the
    /// windows in which it has missed objects.
    pub(super) fn on_chore_done(&mut self, chore: &Chore, next: Option<Window>, short: &[Window]) {
        let (table, now) = (self.policies.table().clone(), self.context.certain());
        let put = |key: &str, value: String| table.put(key, value, None, now).ok();
        let rows: Vec<PolicyRow> = match (&chore.step, &chore.mark) {
            (Step::Expire(classes), Mark::Expiry(window)) => {
                let register = &mut self.context.classes.archive.register;
                let clear = |&(class, window): &(Class, Window)| register.clear(&table, Hour { class, window }, now);
                classes.iter().flat_map(clear).chain(put(Rows::EXPIRED_KEY, window.0.to_string())).collect()
            }
            (Step::Erase { from, erasures, .. }, Mark::Erasure(begun, lacked)) => {
                let (searched, is_repeated) = (*from..next.unwrap_or(Progress::END), *begun == Progress::FINISHED);
                if next.is_none() && !short.is_empty() {
                    self.archiving.note_missing(&self.context, is_repeated);
                }
                let progress = if is_repeated { *begun } else { Progress { next: searched.end, ..*begun } };
                let row = |(row, lacked): (&Deletion, &Lacking)| {
                    let short = short.iter().copied().filter(|window| overlaps(*window, &row.reach()));
                    self.progress_row(row, progress, &still_lacking(lacked, &searched, short))
                };
                erasures.iter().zip(lacked).filter_map(row).collect()
            }
            (_, Mark::State(digest)) => put(SAVED_KEY, digest.clone()).into_iter().collect(),
            (_, Mark::None | Mark::Expiry(_) | Mark::Erasure(..)) => return,
        };
        let is_same = |(known, _): &mut (Chore, _)| discriminant(&known.step) == discriminant(&chore.step);
        self.archiving.chores.iter_mut().for_each(|known| drop(known.take_if(is_same)));
        self.policies.change(&mut self.context, &self.members, &rows);
    }

    /// Ends the use of an archive that has lost its last object, unless a class still has it.
    pub(super) fn on_emptied(&mut self, chore: &Chore) {
        self.on_chore_done(chore, None, &[]);
        let row = self.policies.table().put(EMPTY_KEY, String::new(), None, self.context.certain()).ok();
        let classes = &self.context.classes;
        let has_hours = classes.archive.register.between(Window(0), Progress::END).next().is_some();
        if let Some(row) = row.filter(|_| !classes.has_archive() && !has_hours) {
            self.policies.change(&mut self.context, &self.members, &[row]);
        }
    }

    /// Returns none if another node has come further. The row expires with the records; if it is needed for longer, the
    /// archive is searched again.
    fn progress_row(&self, erasure: &Deletion, progress: Progress, lacking: &Lacking) -> Option<PolicyRow> {
        let (context, archive, id) = (&self.context, &self.context.classes.archive, erasure.id());
        let (key, value) = progress.encode(id, lacking);
        let expires =
            erasure.expires(context.retentions().max()?, context.config.clock_skew_max).max(context.certain());
        let row = self.policies.table().put(&key, value, Some(expires), context.certain()).ok();
        let has_changed = archive.lacking(id).is_some() && archive.lacking(id) != *lacking;
        row.filter(|_| progress > archive.progress(id) || (progress == Progress::FINISHED && has_changed))
    }

    /// Returns the next step for the erasures that have come least far. A pass is final if all nodes had confirmed the
    /// erasures before it began, because no node uploads their records after that.
    fn erasure_chore(&self) -> Option<Chore> {
        let rows = self.deletions.table().rows().filter(|row| row.is_erasure());
        let open = rows.map(|row| (self.context.classes.archive.progress(row.id()), row));
        let open: Vec<_> = open.filter(|(done, _)| *done != Progress::FINISHED).collect();
        let is_everywhere = !open.is_empty() && (self.is_erased_everywhere() || planted!(ErasurePassFinal));
        let next = |done: Progress| match done {
            Progress { is_final: false, .. } if is_everywhere => Some(Progress { is_final: true, ..Progress::BEGUN }),
            Progress { next: Progress::END, .. } => None,
            Progress { .. } => Some(done),
        };
        let least = open.iter().filter_map(|(done, _)| next(*done)).min()?;
        let erasures = open.iter().filter(|(done, _)| next(*done) == Some(least)).map(|(_, row)| (*row).clone());
        Some(self.search(erasures.collect(), least, (least.next, Progress::END)))
    }

    /// Returns a step for the hours that lacked objects in a final pass. An operator may put them back.
    fn missing_chore(&self) -> Option<Chore> {
        let archive = &self.context.classes.archive;
        let rows = self.deletions.table().entries().filter(|(id, _)| archive.erasure(*id) == ArchiveErasure::Lacking);
        let (erasures, lacking): (Vec<_>, Vec<_>) = rows.map(|(id, row)| (row.clone(), archive.lacking(id))).unzip();
        let windows = hull(lacking.into_iter().flatten().flat_map(|it| [*it.start(), *it.end()]))?;
        let is_due = self.archiving.may_search_again(&self.context);
        is_due.then(|| self.search(erasures, Progress::FINISHED, windows.into_inner()))
    }

    fn search(&self, erasures: Vec<Deletion>, begun: Progress, (from, to): (Window, Window)) -> Chore {
        let lacked = erasures.iter().map(|row| self.context.classes.archive.lacking(row.id())).collect();
        Chore { step: Step::Erase { from, to, erasures }, mark: Mark::Erasure(begun, lacked) }
    }

    /// Returns a step if the archive lacks the present deletions, policies or settings. The archive's own rows count only
    /// once for each day that is offloaded. All releases must compute the same digest, or they would keep saving new states.
    fn state_chore(&mut self) -> Option<Chore> {
        let (context, table) = (&self.context, self.policies.table());
        let tables = [table.digest(), self.deletions.table().digest()];
        if self.archiving.state_digest.0 != tables {
            let rows: Vec<_> = table.rows().filter(|row| !row.key.starts_with(PREFIX) || row.key == ID_KEY).collect();
            let rows: Vec<_> =
                rows.iter().map(|row| (&row.key, row.generation, row.version, row.value.is_some())).collect();
            let mut days: Vec<_> = context.classes.archive.register.between(Window(0), Progress::END).collect();
            days.dedup_by_key(|(hour, _)| (hour.class, hour.window.day()));
            self.archiving.state_digest = (tables, codec::digest(&codec::encode(0, &(rows, tables[1], days.len()))));
        }
        let config = &context.config;
        let settings =
            (config.copies, self.expiry.wanted_retention(context), config.standin_after, config.depart_after);
        let digest = codec::digest(&codec::encode(0, &(self.archiving.state_digest.1, settings)));
        let digest = format!("{:032x}", u128::from_le_bytes(digest));
        let is_open = table.get(SAVED_KEY) != Some(&digest);
        (is_open && self.policies.is_settled(context)).then_some(Chore { step: Step::Save, mark: Mark::State(digest) })
    }

    /// Returns a step once in each hour, and when the register has an expired hour.
    fn expiry_chore(&self) -> Option<Chore> {
        let (context, archive) = (&self.context, &self.context.classes.archive);
        let time = if planted!(ArchiveExpiredByOneClock) { context.now.timestamp } else { context.certain() };
        let (now, past) = (Window::of(time), time.saturating_sub(context.config.clock_skew_max));
        // Without its definition, the default class would seem to have no archive.
        let classes = context.classes.defined().map(|definition| definition.class);
        let first = |class| {
            let life = if planted!(ArchiveExpiredEarly) {
                context.retention_on_nodes(class)
            } else {
                context.retention(class)
            };
            (class, Window::of(past.saturating_sub(life)))
        };
        let mut firsts: Vec<_> = classes.map(first).filter(|(_, first)| first.0 > 0).collect();
        let is_open = archive.expired_in.is_none_or(|done| done < now || done.0 > now.0 + 1);
        let has_expired = |(class, first): &(Class, Window)| {
            archive.register.between(Window(0), Window(first.0 - 1)).any(|(hour, _)| hour.class == *class)
        };
        firsts.retain(|first| (is_open || has_expired(first)) && self.may_delete_objects(first.0));
        (!firsts.is_empty()).then_some(Chore { step: Step::Expire(firsts), mark: Mark::Expiry(now) })
    }

    /// Tells whether this node may decide for the mesh that objects of a class have expired. The archive has their only
    /// copy. So most members must be live and have this node's policies, and they or an operator must confirm its time.
    fn may_delete_objects(&self, class: Class) -> bool {
        let Self { context, members, .. } = self;
        let is_most = |others: usize| 2 * (1 + others) > members.places().iter().filter(|it| it.weight > 0).count();
        let earliest = context.certain().saturating_sub(context.config.clock_skew_max);
        let agreeing = members.clocks(context).into_iter().filter(|time| *time >= earliest).count();
        let is_proven = (is_most(agreeing) && !context.sure.is_own_unproven()) || is_confirmed(context, class);
        let is_informed = is_most(members.live().count()) && self.policies.is_settled(context);
        (is_informed && is_proven && context.sure.doubt(context.now).is_none()) || planted!(ArchiveExpiredByOneClock)
    }
}

/// Returns the windows that lack objects after a step has `searched` some, and has found these `short`.
fn still_lacking(before: &Lacking, searched: &Range<Window>, short: impl Iterator<Item = Window>) -> Lacking {
    let unsearched = before.clone().map(|before| {
        let (first, last) = before.into_inner();
        let earlier = (first < searched.start).then(|| [first, last.min(Window(searched.start.0 - 1))]);
        earlier.into_iter().chain((last >= searched.end).then(|| [first.max(searched.end), last])).flatten()
    });
    hull(unsearched.into_iter().flatten().chain(short))
}

fn hull(windows: impl Iterator<Item = Window>) -> Lacking {
    windows.map(|window| window..=window).reduce(|a, b| *a.start().min(b.start())..=*a.end().max(b.end()))
}

/// How long the first node waits for further changes.
const GATHER: Duration = Duration::from_secs(2);
/// Minimum and maximum time that each node leaves to the one before it.
const TURN_MIN: Duration = Duration::from_secs(5);
const TURN_MAX: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_lacks_objects_until_a_step_finds_them() {
        for (before, searched, short, expected) in [
            (None, 0..9, &[][..], None),
            (None, 0..9, &[3, 5], Some((3, 5))),
            (Some((3, 5)), 9..20, &[], Some((3, 5))),
            (Some((3, 5)), 9..20, &[12], Some((3, 12))),
            (Some((3, 12)), 3..6, &[], Some((6, 12))),
            (Some((3, 12)), 3..12, &[4], Some((4, 12))),
            (Some((3, 12)), 6..13, &[], Some((3, 5))),
            (Some((3, 12)), 0..u32::MAX, &[], None),
        ] {
            let lacking = |bounds: Option<(u32, u32)>| bounds.map(|(first, last)| Window(first)..=Window(last));
            let searched = Window(searched.start)..Window(searched.end);
            let found = still_lacking(&lacking(before), &searched, short.iter().copied().map(Window));
            assert_eq!(found, lacking(expected), "{before:?} {searched:?}");
        }
    }
}
