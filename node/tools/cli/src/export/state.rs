//! What an export records beside its files, so that a later run writes only the hours that have changed.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_api::export::{Batches, DeletedTime, Deletions};
use logmesh_export::{Column, Format};
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::{TimeRange, Timestamp};
use serde::{Deserialize, Serialize};

use super::super::words::{GAP, Translated};
use super::source::rfc3339;

/// The description of an export, and the result of its last run. Users read it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) version: u32,
    /// Whether the last run has ended, and the files have all records from `from` to `to`.
    pub(super) complete: bool,
    /// The range and the tenants of the last run.
    pub(super) from: String,
    pub(super) to: String,
    pub(super) tenants: Vec<String>,
    /// Why the last run is incomplete, and other warnings.
    pub(super) warnings: Vec<String>,
    /// The starts of each tenant's hours that are known to be incomplete, also from earlier runs.
    pub(super) incomplete_hours: BTreeMap<String, BTreeSet<String>>,
    /// For each field, the number of values in the hours of the last run that do not have the type of its column.
    pub(super) misfits: BTreeMap<String, u64>,
    /// The query as it was typed.
    pub(super) query: String,
    pub(super) logql: String,
    /// Whether a node was missing while the words were translated, and no complete translation has given the same since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) logql_has_gap: bool,
    /// The selector of the token.
    pub(super) selector: Option<String>,
    pub(super) format: Format,
    /// The chosen columns. The first file fixes them.
    pub(super) columns: Option<Vec<Column>>,
    /// The seed of the hashes of entries, in hexadecimal digits.
    pub(super) seed: String,
}

/// What the files of one tenant and hour contain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HourState {
    /// That of the manifest. A state with another seed belongs to a former export.
    pub(super) seed: String,
    /// The exported part of the hour, in nanoseconds.
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) complete: bool,
    /// Whether the files are being replaced, so that they may be the old or the new ones.
    pub(super) is_replacing: bool,
    pub(super) files: u64,
    pub(super) records: u64,
    /// The hash of the records.
    pub(super) hash: String,
    pub(super) misfits: BTreeMap<String, u64>,
    /// The deletions that were applied.
    pub(super) deletions: Deletions,
    /// Later deletions that were not applied, because the mesh lacked records of the files. The mesh forgets them in time.
    #[serde(default)]
    pub(super) unapplied: BTreeSet<String>,
    /// The batches that were searched.
    pub(super) searched: Batches,
    /// Those of them whose pages had records.
    pub(super) sources: Batches,
}

impl Manifest {
    pub(super) fn new(query: &str, translated: Translated, selector: Option<String>, format: Format) -> Self {
        let Translated { logql, has_gap: logql_has_gap } = translated;
        let (complete, from, to, tenants, warnings, incomplete_hours, misfits, columns) = Default::default();
        let (version, query, seed) = (VERSION, query.to_owned(), format!("{:x}", rand::random::<u64>()));
        Self {
            version,
            complete,
            from,
            to,
            tenants,
            warnings,
            incomplete_hours,
            misfits,
            query,
            logql,
            logql_has_gap,
            selector,
            format,
            columns,
            seed,
        }
    }

    /// Notes that a run begins.
    pub(super) fn begin(&mut self, tenants: &[String], range: TimeRange) {
        (self.from, self.to, self.tenants) = (rfc3339(range.start), rfc3339(range.end), tenants.to_vec());
        (self.complete, self.warnings) = (false, vec!["the export is running, or was interrupted".to_owned()]);
        self.misfits.clear();
    }

    /// Notes whether the files of an hour are complete.
    pub(super) fn note(&mut self, tenant: &str, hour: u32, is_complete: bool) {
        let (hours, start) =
            (self.incomplete_hours.entry(tenant.to_owned()).or_default(), rfc3339(Window(hour).start()));
        _ = if is_complete { hours.remove(&start) } else { hours.insert(start) };
        self.incomplete_hours.retain(|_, hours| !hours.is_empty());
    }

    /// Notes that a run has ended. `is_complete` says whether all answers were.
    pub(super) fn end(&mut self, range: TimeRange, is_complete: bool, warnings: Vec<String>) {
        let in_range = |start: &&String| {
            let nanos = start.parse().ok().and_then(|start: jiff::Timestamp| start.as_nanosecond().try_into().ok());
            nanos.is_none_or(|nanos| Window::of(Timestamp::from_nanos(nanos)).overlaps(&range))
        };
        let hours = self.tenants.iter().filter_map(|tenant| self.incomplete_hours.get(tenant)).flatten();
        let count = hours.filter(in_range).count();
        (self.complete, self.warnings) = (is_complete && count == 0, warnings);
        self.warnings.extend((count > 0).then(|| format!("incomplete hours: {count}; {MANIFEST} lists them")));
        if self.logql_has_gap && std::mem::take(&mut self.complete) {
            self.warnings.push(format!("{GAP}; export to a new place"));
        }
    }
}

impl HourState {
    pub(super) fn range(&self) -> TimeRange {
        TimeRange { start: Timestamp::from_nanos(self.start), end: Timestamp::from_nanos(self.end) }
    }

    /// Returns whether the files could lose records if they were written from these batches.
    pub(super) fn needs_more_than(&self, batches: &Batches) -> bool {
        !self.sources.without(batches).is_empty()
    }

    /// Updates [`HourState::unapplied`] from the deletions that the mesh knows. Returns whether it has changed.
    pub(super) fn note_unapplied(&mut self, deletions: &BTreeMap<String, DeletedTime>) -> bool {
        let mut has_changed = false;
        for (id, time) in deletions.iter().filter(|(_, time)| time.start < self.end && self.start < time.end) {
            let is_unapplied = !time.is_cancelled && !self.deletions.ids.contains(id);
            has_changed |= if is_unapplied { self.unapplied.insert(id.clone()) } else { self.unapplied.remove(id) };
        }
        has_changed
    }

    /// Returns whether the files had all records when they were written, and no deletion is known to have missed them.
    pub(super) fn is_sound(&self) -> bool {
        self.complete && !self.is_replacing && self.unapplied.is_empty()
    }

    /// Returns whether the files may be wrong for this range and these deletions, apart from late records. If the records
    /// have expired, deletions disappear without being cancelled.
    pub(super) fn is_outdated(&self, range: TimeRange, deletions: &Deletions, has_expired: bool) -> bool {
        let has_other_deletions = match has_expired {
            true => !deletions.ids.is_subset(&self.deletions.ids),
            false => *deletions != self.deletions || deletions.is_unsettled,
        };
        !self.is_sound() || range != self.range() || has_other_deletions
    }
}

/// The name of the manifest. Engines skip names that begin with an underscore.
pub(super) const MANIFEST: &str = "_export.json";
const VERSION: u32 = 1;
