//! The policies of the archive: its id, its register, and how far its upkeep has come. A malformed row counts as missing,
//! so its work is done again.

use std::collections::BTreeMap;

use super::register::Register;
use super::{ArchiveErasure, Hour, Lacking, Registered};
use crate::deletion::DeletionId;
use crate::policy::PolicyTable;
use crate::segment::{Class, Window};
use crate::time::{TimeRange, Timestamp};

/// The archive's rows in one table of policies.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    is_used: bool,
    pub(crate) register: Register,
    erasures: BTreeMap<DeletionId, (Progress, Lacking)>,
    /// The hour in which expired objects were last deleted.
    pub(crate) expired_in: Option<Window>,
    /// The last expiry under each version of each class's definition.
    pub(crate) expiries: BTreeMap<(Class, u64), Expiry>,
}

/// The objects of a class that a node is about to delete. Each node counts the notice period of a shorter term by itself, so
/// the others would miss these objects, and upload them again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Expiry {
    /// The first window that is kept.
    pub(crate) kept_from: Window,
    /// The window in which the node has begun.
    pub(crate) begun_in: Window,
}

/// How far an erasure has come in the archive. A pass that began before all nodes had confirmed the erasure is followed by
/// a final one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Progress {
    pub(crate) is_final: bool,
    /// The first window that the pass has not finished.
    pub(crate) next: Window,
}

impl Rows {
    pub(crate) fn adopt(&mut self, table: &PolicyTable) {
        self.is_used = table.get(ID_KEY).is_some() && table.get(EMPTY_KEY).is_none();
        self.register.adopt(table);
        let read = |(key, text): (&str, &str)| Some((key[ERASED.len()..].parse().ok()?, Progress::decode(text)?));
        self.erasures = table.with_prefix(ERASED).filter_map(read).collect();
        self.expired_in = table.get(Self::EXPIRED_KEY).and_then(|text| text.parse().ok()).map(Window);
        self.expiries = table.with_prefix(EXPIRING).filter_map(Expiry::decode).collect();
    }

    /// Returns the entry of an hour in the register, or one without batches if those that it counts have expired since.
    pub(crate) fn expected(&self, hour: Hour) -> Registered {
        let entry = self.register.entry(hour);
        let mut expiries = self.expiries.range((hour.class, 0)..=(hour.class, u64::MAX)).map(|(_, expiry)| expiry);
        // The objects may be counted once more while the step runs.
        let is_later = |it: &Expiry| entry.precedes(it.begun_in.end().saturating_add(Window::LENGTH));
        if expiries.any(|it| hour.window < it.kept_from && is_later(it)) { Registered::default() } else { entry }
    }

    /// Tells whether the mesh has an archive that may have objects.
    pub(crate) fn is_used(&self) -> bool {
        self.is_used
    }

    /// Tells whether the register has an hour of these classes in `range`. It loses an hour only after the objects are deleted.
    pub(crate) fn has_offloaded(&self, range: &TimeRange, is_class: impl Fn(Class) -> bool) -> bool {
        let last = Timestamp::from_nanos(range.end.as_nanos().saturating_sub(1));
        self.register.between(Window::of(range.start), Window::of(last)).any(|(hour, _)| is_class(hour.class))
    }

    pub(crate) fn progress(&self, erasure: DeletionId) -> Progress {
        self.erasures.get(&erasure).map_or(Progress::BEGUN, |(progress, _)| *progress)
    }

    pub(crate) fn lacking(&self, erasure: DeletionId) -> Lacking {
        self.erasures.get(&erasure)?.1.clone()
    }

    /// Returns how far the records of an erasure have left the archive.
    pub(crate) fn erasure(&self, erasure: DeletionId) -> ArchiveErasure {
        match self.progress(erasure) {
            _ if !self.is_used => ArchiveErasure::NoArchive,
            Progress::FINISHED if self.lacking(erasure).is_some() => ArchiveErasure::Lacking,
            Progress::FINISHED => ArchiveErasure::Clean,
            Progress { is_final: false, next: Progress::END } => ArchiveErasure::Rewritten,
            Progress { .. } => ArchiveErasure::Pending,
        }
    }

    /// The key of [`Rows::expired_in`].
    pub(crate) const EXPIRED_KEY: &str = "archive/expired";
}

impl Progress {
    pub(crate) const BEGUN: Self = Self { is_final: false, next: Window(0) };
    pub(crate) const FINISHED: Self = Self { is_final: true, next: Self::END };
    /// The value of `next` after a pass.
    pub(crate) const END: Window = Window(u32::MAX);

    /// Returns the key and the value of the policy.
    pub(crate) fn encode(self, erasure: DeletionId, lacking: &Lacking) -> (String, String) {
        let lacking = lacking.as_ref().map(|it| format!(" {} {}", it.start().0, it.end().0)).unwrap_or_default();
        (format!("{ERASED}{erasure}"), format!("{} {}{lacking}", self.is_final, self.next.0))
    }

    fn decode(text: &str) -> Option<(Self, Lacking)> {
        let (is_final, windows) = text.split_once(' ')?;
        let windows: Vec<_> = windows.split(' ').map(|word| word.parse().ok().map(Window)).collect::<Option<_>>()?;
        let (next, lacking) = match windows[..] {
            [next] => (next, None),
            [next, first, last] if first <= last => (next, Some(first..=last)),
            _ => return None,
        };
        Some((Self { is_final: is_final.parse().ok()?, next }, lacking))
    }
}

impl Expiry {
    /// Returns the key and the value of the policy.
    pub(crate) fn encode(self, (class, version): (Class, u64)) -> (String, String) {
        (format!("{EXPIRING}{}/{version}", class.0), format!("{} {}", self.kept_from.0, self.begun_in.0))
    }

    fn decode((key, text): (&str, &str)) -> Option<((Class, u64), Self)> {
        let ((class, version), (kept_from, begun_in)) = (key[EXPIRING.len()..].split_once('/')?, text.split_once(' ')?);
        let expiry = Self { kept_from: Window(kept_from.parse().ok()?), begun_in: Window(begun_in.parse().ok()?) };
        Some(((Class(class.parse().ok()?), version.parse().ok()?), expiry))
    }
}

/// The beginning of all keys of the archive.
pub const PREFIX: &str = "archive/";
/// The key of the random text that tells the archive of this mesh from any other location.
pub const ID_KEY: &str = "archive/id";
/// The key of a row that exists while the archive has no objects and no class uses it.
pub const EMPTY_KEY: &str = "archive/empty";
/// The key of the digest of the state that was saved last. It leaves out most changes of the register.
pub const SAVED_KEY: &str = "archive/saved";
/// The key of the digest of the register that was saved last.
pub const SAVED_HOURS_KEY: &str = "archive/saved-hours";
/// The key of the time, in nanoseconds, at which a restore that has not ended was last active.
pub const RESTORING_KEY: &str = "archive/restoring";
const ERASED: &str = "archive/erased/";
const EXPIRING: &str = "archive/expiring/";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_batches_that_were_counted_before_their_expiry_are_not_expected() {
        let mut rows = Rows::default();
        let register = ("archive/hours/7/0", "3:5:360000 4:6:370000 9:7:360000");
        rows.adopt(&PolicyTable::from_iter([
            register,
            ("archive/expiring/7/1", "9 100"),
            ("archive/expiring/8/1", "99 100"),
        ]));
        let expected = [3, 4, 9].map(|window| rows.expected(Hour { class: Class(7), window: Window(window) }).batches);
        assert_eq!(expected, [0, 6, 7]);
    }
}
