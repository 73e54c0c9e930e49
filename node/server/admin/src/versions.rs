//! The versions of the things that users share, as rows of the policies.
//!
//! Each version has a row of its own, so nodes that change a thing at the same time overwrite nothing. It names the versions
//! that it includes. If none includes all others, the history has a *fork*, which one node [settles](crate::saving::settle) afterwards.
//! A dashboard is only its versions. Views, saved fields and groups of rules also have a [row with their present
//! content](crate::saving::present).

mod history;
mod merge;
mod surplus;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use logmesh_api::versions::Saved;
use logmesh_protocol::policy::PolicyRow;
use logmesh_runtime::clock::rfc3339;
use logmesh_runtime::policies::slots::{Layout, Writer};
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use thiserror::Error;

pub(crate) use self::history::History;
pub use self::history::Undo;
pub(crate) use self::merge::merge;

/// The versions in one set of slots, and the rows that add further ones.
pub(crate) struct Versions<'a> {
    table: &'a PolicyTable,
    space: Space,
    /// The latest first.
    pub(crate) all: Vec<Version>,
    added: Vec<PolicyRow>,
}

/// The slots and the limits of some versions.
#[derive(Clone, Copy)]
pub(crate) struct Space {
    pub(crate) layout: Layout,
    /// Maximum versions. The other slots stay free, so that each node finds one of its own.
    pub(crate) rows_max: usize,
    pub(crate) bytes_max: usize,
    /// Whether the latest version is the only copy of a thing, and so must stay.
    pub(crate) keeps_latest: bool,
}

/// The value of a row.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Version {
    #[serde(skip)]
    pub(crate) key: String,
    pub(crate) about: Saved,
    /// The time in nanoseconds, but greater than that of all versions that its node knew.
    pub(crate) order: i64,
    /// The version that this one has changed.
    pub(crate) earlier: Option<String>,
    /// The versions that it includes. Those of 0.3.0 have no list, and include all of a lower order.
    #[serde(default)]
    pub(crate) includes: Option<Vec<String>>,
    /// The version whose change it takes back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) undoes: Option<String>,
    /// Whether a node has made it, so that it is no user's change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_automatic: bool,
    /// Stays text, so that a list parses no content. A removal has none.
    pub(crate) content: Option<Box<RawValue>>,
}

/// The rows of a change, with its answer.
pub type Planned<T, E> = Result<(T, Vec<PolicyRow>), E>;

impl<'a> Versions<'a> {
    pub(crate) fn of(table: &'a PolicyTable, space: Space) -> Self {
        let read =
            |(key, text): (&str, &str)| Some(Version { key: key.to_owned(), ..serde_json::from_str(text).ok()? });
        let mut all = Vec::from_iter(table.with_prefix(space.layout.kind.prefix()).filter_map(read));
        all.sort_by(|one, other| Reverse((one.order, &one.key)).cmp(&Reverse((other.order, &other.key))));
        Self { table, space, all, added: Vec::new() }
    }

    pub(crate) fn history(&self, id: &str) -> History<'_> {
        History(self.all.iter().filter(|version| version.about.id == id).collect())
    }

    /// Returns the histories that have a fork.
    pub(crate) fn forked(&self) -> impl Iterator<Item = History<'_>> {
        let mut histories = BTreeMap::<_, Vec<_>>::new();
        self.all.iter().for_each(|version| histories.entry(&version.about.id).or_default().push(version));
        histories.into_values().map(History).filter(|history| history.heads().nth(1).is_some())
    }

    /// Gives a result of [`History::after`] its id and its row.
    pub(crate) fn add(&mut self, mut next: Version, writer: Writer) -> Result<&Version, PolicyError> {
        next.order = next.order.max(writer.now.as_nanos());
        let number = next.about.version.split('-').next().and_then(|number| number.parse::<u64>().ok()).unwrap_or(0);
        // Two nodes can give the same number to different versions.
        let mark = blake3::hash(format!("{} {}", next.order, writer.position).as_bytes()).to_hex();
        next.about.version = format!("{}-{}", number.saturating_add(1), &mark[..MARK_DIGITS]);
        if next.about.saved.is_empty() {
            next.about.saved = rfc3339(writer.now);
        }
        let (Space { layout, rows_max, .. }, table) = (self.space, self.table);
        let is_free = |key: &str| table.get(key).is_none() && self.added.iter().all(|row| row.key != key);
        let key = layout.free_key(&format!("{mark}{}", next.about.id), writer, is_free);
        next.key = key.ok_or_else(|| layout.full("the mesh", rows_max))?;
        let text = serde_json::to_string(&next).expect("all maps have text as keys");
        self.added.push(table.put(&next.key, text, None, writer.now)?);
        self.all.insert(0, next);
        Ok(&self.all[0])
    }

    /// Returns the rows of the added versions, and the tombstones of the old ones that no longer fit.
    pub(crate) fn into_rows(self) -> Vec<PolicyRow> {
        let surplus = if self.added.is_empty() { Vec::new() } else { surplus::keys(&self) };
        let forgotten = Vec::from_iter(surplus.into_iter().filter_map(|key| self.table.remove(key)));
        [self.added, forgotten].concat()
    }
}

impl Version {
    /// Returns the content, which is null for a removal.
    pub(crate) fn value(&self) -> Value {
        self.content.as_ref().and_then(|text| serde_json::from_str(text.get()).ok()).unwrap_or_default()
    }

    pub(crate) fn size_bytes(&self) -> usize {
        let content = self.content.as_ref().map_or(0, |it| it.get().len());
        ABOUT_BYTES + self.about.selector.as_ref().map_or(0, String::len) + content
    }

    fn includes(&self, other: &Self) -> bool {
        self.includes.as_ref().map_or(self.order > other.order, |ids| ids.contains(&other.about.version))
    }
}

/// Fails unless a thing has the version that a request expects. An empty one stands for a thing that does not exist.
pub fn expect(expected: Option<&str>, present: Option<&str>) -> Result<(), VersionError> {
    match expected {
        Some("") if present.is_some() => Err(VersionError::Exists),
        Some(expected) if expected != present.unwrap_or_default() => Err(VersionError::Changed),
        _ => Ok(()),
    }
}

/// Why a version is not found or made.
#[derive(Debug, PartialEq, Eq, Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum VersionError {
    #[error("the history has no such version")]
    Unknown,
    #[error("this name is taken")]
    Exists,
    #[error("someone has changed or removed it meanwhile; look at it again, and repeat your change")]
    Changed,
    #[error("your last change has no earlier version in the history; restore a version instead")]
    NothingToUndo,
    #[error("you have no change to undo; to take back that of another user, restore a version of the history")]
    NoOwnChange,
    #[error("a later change concerns the same part, so nothing was undone; restore a version of the history instead")]
    Overtaken,
    #[error("{0}")]
    Forbidden(&'static str),
    #[error(transparent)]
    Policy(#[from] PolicyError),
}

/// Maximum versions of a thing.
const VERSIONS_MAX: usize = 20;
/// The usual size of a row besides its content and its selector.
const ABOUT_BYTES: usize = 768;
/// The digits after the number in the id of a version.
const MARK_DIGITS: usize = 4;
