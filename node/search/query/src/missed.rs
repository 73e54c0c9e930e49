//! Returns the entries that have arrived since a cursor, whatever their dates. The client keeps the cursor, so any node can
//! continue it.
//!
//! A round compares a digest of the batches of each hour with the cursor. It lists the hours that have changed, and reads their
//! unread batches as the pages of an export. The cursor names only the batches of few hours. In the others, the time at which a
//! batch was accepted tells whether it is new.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use logmesh_api::export::{Batches, range_of_hour};
use logmesh_api::missed::{Missed, MissedEntry};
use logmesh_export::{Entry, Head};
use logmesh_logql::{ERROR, LogExpr, Stage, keyed_values};
use logmesh_protocol::codec;
use logmesh_protocol::query::{Claim, Completeness};
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::{Clock, rfc3339};
use serde::{Deserialize, Serialize};

use super::error::QueryError;
use super::service::{Evaluated, QueryService};
use super::tenants::Scope;
use super::wire::{PageQuery, Values};

/// The position of a client: the batches that it has read, and the rest of its round.
#[derive(Debug, Serialize, Deserialize)]
struct Cursor {
    /// When the mesh was last known to have only the `hours`.
    surveyed: Timestamp,
    hours: BTreeMap<Window, Hour>,
    /// The hours that the round has yet to read. It reads the first one.
    changed: BTreeSet<Window>,
    /// The batches that this hour has left for further pages, and their estimated size. Empty until it is listed.
    unread: BTreeMap<SegmentId, (SeqSet, u64)>,
    marks: BTreeMap<u64, u32>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Hour {
    /// A digest of the batches of each retention class, so that the expiry of one class is no change.
    digests: Vec<u64>,
    /// Batches that were accepted earlier count as read.
    accepted_from: Timestamp,
    read: BTreeMap<SegmentId, SeqSet>,
}

/// One request.
struct Reader<'a> {
    service: &'a QueryService,
    tenant: (&'a Scope, &'a str),
    log: LogExpr,
    cursor: Cursor,
    warnings: BTreeSet<String>,
}

impl QueryService {
    /// Returns the next entries of `log` that have arrived since `cursor`. Without one, returns a cursor for the present.
    pub async fn missed(
        &self,
        tenant: (&Scope, &str),
        log: LogExpr,
        cursor: Option<&str>,
    ) -> Result<Evaluated<Missed>, QueryError> {
        self.refuse_while_looking()?;
        let (is_new, now) = (cursor.is_none(), Clock::timestamp());
        let cursor = cursor.map_or_else(|| Ok(Cursor::new(now)), Cursor::decode)?;
        let mut reader = Reader { service: self, tenant, log, cursor, warnings: BTreeSet::new() };
        if reader.cursor.changed.is_empty() {
            reader.survey(now).await?;
        }
        if is_new {
            reader.skip_present(now).await?;
        }
        let (mut entries, mut admitted) = (Vec::new(), None);
        if let Some(&window) = reader.cursor.changed.first() {
            if reader.cursor.unread.is_empty() {
                reader.list(window).await?;
            }
            if !reader.cursor.unread.is_empty() {
                Evaluated { result: entries, admitted, .. } = reader.read_page(window).await?;
            }
            if reader.cursor.unread.is_empty() {
                reader.cursor.changed.pop_first();
            }
        }
        let Reader { cursor, warnings, .. } = reader;
        let (more, warnings) = (!cursor.changed.is_empty(), Vec::from_iter(warnings));
        let result = Missed { entries, cursor: cursor.encode(), more, warnings };
        Ok(Evaluated { result, completeness: Completeness::default(), admitted })
    }
}

impl Reader<'_> {
    /// Begins a round.
    async fn survey(&mut self, now: Timestamp) -> Result<(), QueryError> {
        let (sources, completeness) = self.service.coordinator.inventory().await?;
        let surveyed = self.cursor.surveyed;
        if self.service.coordinator.local.archive.is_some() && now > surveyed.saturating_add(SURVEY_AGE_MAX) {
            let since = rfc3339(surveyed);
            self.warnings.insert(format!("hours that have moved to the archive since {since} are not searched"));
        }
        let held = sources
            .into_iter()
            .map(|(segment, holders)| (segment, holders.iter().fold(SeqSet::new(), |all, (_, seqs)| all.union(seqs))));
        let is_complete = self.note(&completeness);
        self.cursor.begin_round(digests(held), is_complete, now);
        Ok(())
    }

    /// Lets all present batches count as read. Names those of the latest hours, where most new ones will be.
    async fn skip_present(&mut self, now: Timestamp) -> Result<(), QueryError> {
        self.cursor.hours.values_mut().for_each(|hour| hour.accepted_from = now);
        let changed = std::mem::take(&mut self.cursor.changed);
        for &window in changed.range(Window::of(now.saturating_sub(Window::LENGTH))..=Window::of(now)) {
            let is_complete = self.list(window).await?;
            let unread = std::mem::take(&mut self.cursor.unread);
            let hour = self.cursor.hour(window);
            unread.into_iter().for_each(|(segment, (seqs, _))| hour.add(segment, &seqs));
            if is_complete {
                hour.accepted_from = now.saturating_sub(CLOCK_SKEW_MAX);
            }
        }
        Ok(())
    }

    /// Finds the unread batches of an hour. Returns whether there are no others.
    async fn list(&mut self, window: Window) -> Result<bool, QueryError> {
        let listed = self.service.export(self.tenant, self.log.clone(), range_of_hour(window.0), None).await?;
        let (answers, completeness) = listed.into_parts();
        for (segment, seqs, bytes) in answers.into_iter().flat_map(|answer| answer.portions) {
            let read = self.cursor.hour(window).read.get(&segment);
            let new = read.map_or_else(|| seqs.clone(), |read| seqs.difference(read));
            // Batches without a size lack the streams, and may show the volume of other tenants.
            if bytes > 0 && !new.is_empty() {
                let (unread, size) = self.cursor.unread.entry(segment).or_default();
                (*unread, *size) = (unread.union(&new), size.saturating_add(bytes));
            }
        }
        let is_complete = self.note(&completeness);
        if !is_complete {
            self.cursor.hour(window).digests.clear();
        }
        Ok(is_complete)
    }

    async fn read_page(&mut self, window: Window) -> Result<Evaluated<Vec<MissedEntry>>, QueryError> {
        let (batches, marks) = (self.cursor.next_batches(), std::mem::take(&mut self.cursor.marks));
        let values = Values::Columns { fields: Vec::new(), stripes: false };
        let page = PageQuery { batches: batches.clone(), marks, seed: 0, values };
        let Evaluated { result: answers, completeness, admitted } =
            self.service.export(self.tenant, self.log.clone(), range_of_hour(window.0), Some(page)).await?;
        let (mut found, mut left, mut pages) = (Batches::default(), Batches::default(), Vec::new());
        for answer in answers.into_iter().filter(|answer| !answer.portions.is_empty()) {
            found.add(&Batches(answer.portions.into_iter().map(|(segment, seqs, _)| (segment, seqs)).collect()));
            left.add(&Batches(answer.unread.0));
            self.cursor.marks.extend(answer.unread.1);
            pages.push(answer.rows);
        }
        for segment in batches.keys() {
            match left.0.get(segment) {
                Some(seqs) => _ = self.cursor.unread.insert(*segment, (seqs.clone(), 0)),
                None => _ = self.cursor.unread.remove(segment),
            }
        }
        let is_complete = self.note(&completeness);
        let hour = self.cursor.hour(window);
        found.without(&left).0.into_iter().for_each(|(segment, seqs)| hour.add(segment, &seqs));
        if !is_complete {
            hour.digests.clear();
        }
        let accepted = hour.accepted_from.as_nanos().div_euclid(1_000)..Head::UNKNOWN;
        let extracts = self.log.stages.iter().any(Stage::extracts);
        let decode = move || {
            let is_new = |head: &Head| accepted.contains(&head.accepted);
            let pages: Result<Vec<_>, _> = pages.iter().map(|page| logmesh_export::entries(page, is_new)).collect();
            pages.map(|pages| pages.into_iter().flatten().map(|entry| missed_entry(entry, extracts)).collect())
        };
        let result = self.service.run_blocking(decode).await?;
        Ok(Evaluated { result: result.map_err(|it| QueryError::NodeFailed(it.to_string()))?, completeness, admitted })
    }

    /// Notes why acknowledged records may be missing. Returns whether none can be.
    fn note(&mut self, completeness: &Completeness) -> bool {
        let gaps = completeness.doubts().into_iter().filter(|(doubt, _)| doubt.prevents(Claim::Acknowledged));
        self.warnings.extend(gaps.map(|(_, sentence)| sentence));
        completeness.complete
    }
}

impl Cursor {
    fn new(now: Timestamp) -> Self {
        let (hours, changed, unread, marks) = Default::default();
        Self { surveyed: now, hours, changed, unread, marks }
    }

    fn decode(text: &str) -> Result<Self, QueryError> {
        let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).ok();
        let cursor = bytes.and_then(|bytes| codec::decode_large(VERSION, &bytes).ok());
        cursor.ok_or_else(|| QueryError::invalid("parameter cursor: must be the value in the previous answer"))
    }

    fn encode(&self) -> String {
        BASE64URL_NOPAD.encode(&codec::encode(VERSION, self))
    }

    /// Finds the changed hours, and forgets the batches of the oldest others beyond [`SEGMENTS_MAX`].
    fn begin_round(&mut self, digests: BTreeMap<Window, Vec<u64>>, is_complete: bool, now: Timestamp) {
        self.hours.retain(|window, _| !is_complete || digests.contains_key(window));
        for (window, digests) in digests {
            let known = std::mem::replace(&mut self.hour(window).digests, digests.clone());
            self.changed.extend(digests.iter().any(|digest| !known.contains(digest)).then_some(window));
        }
        if is_complete {
            self.surveyed = now;
        }
        let mut named = 0;
        for (window, hour) in self.hours.iter_mut().rev() {
            named += hour.read.len();
            if named > SEGMENTS_MAX && is_complete && !hour.read.is_empty() && !self.changed.contains(window) {
                (hour.accepted_from, hour.read) = (now, BTreeMap::new());
            }
        }
    }

    fn hour(&mut self, window: Window) -> &mut Hour {
        let accepted_from = self.surveyed.saturating_sub(CLOCK_SKEW_MAX);
        self.hours.entry(window).or_insert(Hour { digests: Vec::new(), accepted_from, read: BTreeMap::new() })
    }

    /// Returns the batches of the next page. Those that a page has begun come first, and have no size.
    fn next_batches(&self) -> BTreeMap<SegmentId, SeqSet> {
        let mut total = 0_u64;
        let fitting = self.unread.iter().take(PAGE_SEGMENTS_MAX).enumerate().take_while(|(at, (_, (_, bytes)))| {
            total = total.saturating_add(*bytes);
            *at == 0 || (total <= PAGE_BYTES_MAX && (self.marks.is_empty() || *bytes == 0))
        });
        fitting.map(|(_, (segment, (seqs, _)))| (*segment, seqs.clone())).collect()
    }
}

impl Hour {
    fn add(&mut self, segment: SegmentId, seqs: &SeqSet) {
        let read = self.read.entry(segment).or_default();
        *read = read.union(seqs);
    }
}

/// Returns a digest of the batches of each hour and retention class.
fn digests(held: impl Iterator<Item = (SegmentId, SeqSet)>) -> BTreeMap<Window, Vec<u64>> {
    let mut classes = BTreeMap::<_, u64>::new();
    for (segment, seqs) in held {
        let digest = u128::from_le_bytes(codec::digest(&codec::encode(VERSION, &(segment, seqs))));
        *classes.entry((segment.window, segment.class())).or_default() ^= digest as u64;
    }
    let mut hours = BTreeMap::<_, Vec<_>>::new();
    classes.into_iter().for_each(|((window, _), digest)| hours.entry(window).or_default().push(digest));
    hours
}

/// Converts a row. It does not say which values are metadata, so those that the line has count as parsed.
fn missed_entry(Entry { head, labels, line, values }: Entry, extracts: bool) -> MissedEntry {
    let in_line = if extracts { keyed_values(line.as_bytes()) } else { Vec::new() };
    let is_parsed = |name: &str| {
        let is_shadowed = || values.iter().any(|(other, _)| other.strip_suffix(EXTRACTED) == Some(name));
        let key = name.strip_suffix(EXTRACTED).unwrap_or(name);
        name.starts_with(ERROR.trim_end_matches('_'))
            || (in_line.iter().any(|it| it.name == key || it.key == key) && !is_shadowed())
    };
    let (parsed, metadata) = values.iter().cloned().partition(|(name, _)| is_parsed(name));
    let (timestamp, key) = (head.time.to_string(), format!("{:x}", head.key[0] ^ head.key[1]));
    MissedEntry { timestamp, stream: labels.into_iter().collect(), line, metadata, parsed, key }
}

/// The version of the encoding of a [`Cursor`].
const VERSION: u8 = 1;
/// The end of the name of a field whose key is also a label or metadata.
const EXTRACTED: &str = "_extracted";
/// Maximum difference between the clocks of two nodes. Older batches in a new hour come from a restore.
const CLOCK_SKEW_MAX: Duration = Duration::from_mins(10);
/// Time without a complete survey after which new batches may be only in the archive.
const SURVEY_AGE_MAX: Duration = Duration::from_hours(1);
/// Maximum segments of unchanged hours that a cursor names. They take about a third of the largest form.
const SEGMENTS_MAX: usize = 4_096;
/// Maximum segments of a page, and their maximum estimated size if there are several.
const PAGE_SEGMENTS_MAX: usize = 64;
const PAGE_BYTES_MAX: u64 = 16 << 20;
