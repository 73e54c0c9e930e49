//! The terms that this node applies to each [retention class](crate::retention). Wider terms apply at once. Narrower
//! ones apply after the node has run for a notice period, like a shorter `mesh.retention`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::confirmations::Confirmations;
use super::countdown::Countdown;
use crate::archive::{Hour, Rows};
use crate::codec::{self, DecodeError};
use crate::policy::PolicyTable;
use crate::retention::{Definition, Definitions, Terms};
use crate::segment::{Class, Window};

/// The classes that this node knows.
#[derive(Default)]
pub(super) struct Classes {
    defined: BTreeMap<Class, Definition>,
    /// The persistent part. If it is lost, notice periods begin again.
    applied: BTreeMap<Class, Applied>,
    pub(super) confirmations: Confirmations,
    pub(super) archive: Rows,
    /// The digest of the policies from which these classes and the register come.
    pub(super) policies: [u8; 16],
    /// For each class but the default one, the oldest window of which this node holds a segment.
    pub(super) oldest_held: BTreeMap<Class, Window>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Applied {
    /// The version of the definition.
    version: u64,
    terms: Terms,
    /// The notice period of this version; none until the next check.
    notice: Option<Countdown>,
}

impl Classes {
    pub(super) fn recovered(bytes: &[u8], table: &PolicyTable) -> Self {
        let mut classes = Self { applied: decode(bytes).unwrap_or_default(), ..Self::default() };
        classes.adopt(table);
        classes
    }

    pub(super) fn decodes(bytes: &[u8]) -> bool {
        bytes.is_empty() || decode(bytes).is_ok()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let archives = self.applied.iter().filter_map(|(class, applied)| Some((*class, applied.terms.archive?)));
        let archives: BTreeMap<Class, Duration> = archives.collect();
        match archives.is_empty() {
            true => codec::encode(VERSION, &self.applied),
            false => codec::encode(VERSION_WITH_ARCHIVES, &(&self.applied, archives)),
        }
    }

    /// Reads the definitions. Each change of a class begins a new notice period.
    pub(super) fn adopt(&mut self, table: &PolicyTable) {
        self.policies = table.digest();
        self.confirmations = Confirmations::of(table);
        self.archive.adopt(table);
        self.defined = Definitions::of(table).iter().map(|(_, definition)| (definition.class, *definition)).collect();
        for Definition { class, wanted, previous, version, .. } in self.defined.values().copied() {
            let new = Applied { version, terms: wanted.widest(previous), notice: None };
            let applied = self.applied.entry(class).or_insert(new);
            if applied.version != version {
                *applied = Applied { terms: applied.terms.widest(new.terms), ..new };
            }
            // Concurrent changes can have the same version.
            applied.terms = applied.terms.widest(wanted);
        }
    }

    /// Adds `step` to all notice periods, and ends those that have lasted for `notice` or that an operator has `confirmed`.
    pub(super) fn count_notice(&mut self, step: Duration, notice: Duration, confirmed: &[Class]) {
        for (class, applied) in &mut self.applied {
            let Some(wanted) = self.defined.get(class).map(|definition| definition.wanted) else { continue };
            let step = applied.notice.map_or(Duration::ZERO, |_| step);
            let is_over = applied.notice.get_or_insert_default().count(step, notice) || confirmed.contains(class);
            if applied.terms == wanted || is_over || planted!(NoticeSkipped) {
                (applied.terms, applied.notice) = (wanted, None);
            }
        }
    }

    pub(super) fn defined(&self) -> impl Iterator<Item = &Definition> {
        self.defined.values()
    }

    pub(super) fn definition(&self, class: Class) -> Option<&Definition> {
        self.defined.get(&class)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.defined.is_empty()
    }

    /// Returns the terms that apply now. A node keeps all segments of a class that it does not know.
    pub(super) fn terms(&self, class: Class) -> Terms {
        let applied = self.applied.get(&class).filter(|_| self.defined.contains_key(&class));
        applied.map_or(Terms::UNLIMITED, |applied| applied.terms)
    }

    /// Tells whether any class has an archive now.
    pub(super) fn has_archive(&self) -> bool {
        self.defined.keys().any(|class| self.terms(*class).archive.is_some())
    }

    /// Tells whether a node has found that the objects of an hour have expired under the present definition of its class.
    pub(super) fn has_left_archive(&self, hour: Hour) -> bool {
        let expiry = self.definition(hour.class).and_then(|it| self.archive.expiries.get(&(it.class, it.version)));
        expiry.is_some_and(|expiry| hour.window < expiry.kept_from)
    }

    /// Returns the notice period of a class.
    pub(super) fn notice(&self, class: Class) -> Countdown {
        self.applied.get(&class).and_then(|applied| applied.notice).unwrap_or_default()
    }

    /// Returns the first window that is not evicted. If the class was changed on a node that did not know the larger budget
    /// that applies here, that node has skipped the notice period. Its evictions then wait for this node's notice. A
    /// class with an archive has none.
    pub(super) fn kept_from(&self, class: Class) -> Window {
        let is_informed = |definition: &&Definition| {
            let (known, applied) = (definition.wanted.widest(definition.previous), self.terms(class));
            known.widest(applied).budget_bytes == known.budget_bytes && applied.archive.is_none()
        };
        self.defined.get(&class).filter(is_informed).map_or(Window(0), |definition| definition.kept_from)
    }
}

fn decode(bytes: &[u8]) -> Result<BTreeMap<Class, Applied>, DecodeError> {
    if bytes.first() != Some(&VERSION_WITH_ARCHIVES) {
        return codec::decode(VERSION, bytes);
    }
    let (mut applied, archives): (BTreeMap<Class, Applied>, BTreeMap<Class, Duration>) =
        codec::decode(VERSION_WITH_ARCHIVES, bytes)?;
    applied.iter_mut().for_each(|(class, applied)| applied.terms.archive = archives.get(class).copied());
    Ok(applied)
}

const VERSION: u8 = 1;
const VERSION_WITH_ARCHIVES: u8 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_version_one_do_not_change() {
        let classes = Classes::recovered(&[], &PolicyTable::from_iter([("retention/class/a", "7 60/5 90/4")]));
        assert_eq!(classes.encode(), [1, 1, 7, 0, 90, 0, 1, 5, 0]);
    }

    #[test]
    fn the_longer_term_of_the_archive_survives_a_restart() {
        let before = Classes::recovered(&[], &PolicyTable::from_iter([("retention/class/a", "7 60/ 60/ 99 0")]));
        assert_eq!(before.encode(), [2, 1, 7, 0, 60, 0, 0, 0, 1, 7, 99, 0]);
        let after = Classes::recovered(&before.encode(), &PolicyTable::from_iter([("retention/class/a", "7 60/ 60/")]));
        assert_eq!(after.terms(Class(7)).archive, Some(Duration::from_secs(99)));
    }
}
