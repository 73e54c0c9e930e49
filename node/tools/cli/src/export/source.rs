//! Asks a node for the batches of each hour, and for their rows.

use std::ops::ControlFlow;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use logmesh_api::export::{Batches, EXPORT_PATH, Export, HOURS_PATH, Hour, Hours, PageHead, ROWS_PATH, range_of_hour};
use logmesh_export::Column;
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::{TimeRange, Timestamp};
use parking_lot::Mutex;

use super::state::Manifest;
use crate::Failure;
use crate::client::{Answer, Client, ClientError};
use crate::output::warn;
use crate::query::error::located;
use crate::query::get_when_ready;
use crate::retry::{Retry, reason};

/// The entries of one query.
pub(super) struct Source {
    client: Client,
    /// The value of `X-Scope-OrgID`.
    tenants: String,
    logql: String,
    seed: String,
    takes_stripes: bool,
}

/// The rows to read.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) tenant: &'a str,
    /// A part of one hour.
    pub(super) range: TimeRange,
    pub(super) values: Values<'a>,
}

/// The fields that rows need.
#[derive(Clone, Copy)]
pub(super) enum Values<'a> {
    Columns(&'a [Column]),
    /// All fields, but only of one in this many rows.
    Sample(u32),
}

/// Batches that are read together.
#[derive(Clone, Debug, Default)]
pub(super) struct Group {
    pub(super) batches: Batches,
    /// The estimated size of their rows.
    pub(super) bytes: u64,
}

/// An answer with rows.
pub(super) struct Page {
    pub(super) head: PageHead,
    pub(super) rows: Bytes,
}

/// Returns the tenants and the time range that the node allows to export.
pub(super) fn describe(
    client: &Client,
    tenant: Option<&str>,
    logql: &str,
    range: &[(&'static str, String)],
) -> Result<Export, Failure> {
    let parameters =
        Vec::from_iter(range.iter().map(|(name, value)| (*name, value.as_str())).chain([("query", logql)]));
    let answer = get_when_ready(client, EXPORT_PATH, &parameters, tenant)?;
    Ok(answer.accepted(client).map_err(|error| located(logql, error))?.json(client)?)
}

impl Source {
    pub(super) fn new(client: Client, tenants: &[String], manifest: &Manifest) -> Self {
        Self {
            client,
            tenants: tenants.join("|"),
            logql: manifest.logql.clone(),
            seed: manifest.seed.clone(),
            takes_stripes: manifest.format.takes_stripes(),
        }
    }

    /// Passes the hours of `range` that have batches to `visit`, about a day at a time, until it breaks.
    pub(super) fn hours(
        &self,
        tenant: &str,
        mut range: TimeRange,
        mut visit: impl FnMut(Hours) -> Result<ControlFlow<()>, Failure>,
    ) -> Result<(), Failure> {
        let mut span = LISTED_HOURS;
        while range.start < range.end {
            let end = Window(Window::of(range.start).0.saturating_add(span)).start().min(range.end);
            let answer = self.post(HOURS_PATH, tenant, TimeRange { end, ..range }, &[])?;
            let hours: Hours = answer.json(&self.client)?;
            range.start = hours.next.map_or(end, |next| Window(next).start());
            span = if hours.hours.is_empty() { span.saturating_mul(4) } else { LISTED_HOURS };
            if visit(hours)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Passes the pages of all groups to `sink`, in any order. Reads several groups at once, to use several cores and nodes.
    pub(super) fn read_all(
        &self,
        wanted: Wanted<'_>,
        groups: &[Group],
        mut sink: impl FnMut(Page) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let queue = &Mutex::new(groups.iter());
        thread::scope(|scope| {
            let (sender, pages) = sync_channel(0);
            for sender in std::iter::repeat_n(sender, REQUESTS_MAX.min(groups.len())) {
                scope.spawn(move || {
                    let groups = std::iter::from_fn(|| queue.lock().next());
                    groups.flat_map(|group| self.pages(wanted, group)).try_for_each(|page| sender.send(page).ok())
                });
            }
            pages.into_iter().try_for_each(|page| sink(page?))
        })
    }

    /// Returns the pages of a group. An error is the last item.
    pub(super) fn pages<'a>(
        &'a self,
        wanted: Wanted<'a>,
        group: &Group,
    ) -> impl Iterator<Item = Result<Page, ClientError>> + use<'a> {
        let mut next = Some((group.batches.to_string(), String::new()));
        std::iter::from_fn(move || {
            let (batches, marks) = next.take().filter(|(batches, _)| !batches.is_empty())?;
            let page = self.page(wanted, &batches, &marks);
            next = page.as_ref().ok().map(|page| (page.head.batches.to_string(), page.head.marks.clone()));
            Some(page)
        })
    }

    fn page(&self, wanted: Wanted<'_>, batches: &str, marks: &str) -> Result<Page, ClientError> {
        let values = match wanted.values {
            Values::Columns(columns) => {
                let fields = columns.iter().map(|column| ("field", parameter(column)));
                fields.chain([("stripes", self.takes_stripes.to_string())]).collect()
            }
            Values::Sample(rows) => vec![("sample", rows.to_string())],
        };
        let mut parameters = vec![("batches", batches), ("marks", marks), ("seed", &self.seed)];
        parameters.extend(values.iter().map(|(name, value)| (*name, value.as_str())));
        let mut rows = Bytes::from(self.post(ROWS_PATH, wanted.tenant, wanted.range, &parameters)?.body);
        let head = rows.split_to(rows.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1));
        let head = serde_json::from_slice(&head)
            .map_err(|source| ClientError::NotJson { node: self.client.base().to_owned(), source })?;
        Ok(Page { head, rows })
    }

    /// Sends a request, and repeats it while the node is busy or away.
    fn post(&self, path: &str, tenant: &str, range: TimeRange, more: &[(&str, &str)]) -> Result<Answer, ClientError> {
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.extend_pairs([("query", self.logql.as_str()), ("tenant", tenant)]).extend_pairs(more);
        form.extend_pairs([("start", rfc3339(range.start)), ("end", rfc3339(range.end))]);
        let headers = [("X-Scope-OrgID", self.tenants.as_str()), ("Content-Type", "application/x-www-form-urlencoded")];
        let (form, mut retry, mut has_warned) = (form.finish(), Retry::new(RETRY_FOR), false);
        loop {
            let outcome = self.client.post(path, &[], &headers, form.as_bytes());
            let Some(pause) = retry.pause_after(&outcome) else { return outcome?.accepted(&self.client) };
            if !outcome.as_ref().is_ok_and(|answer| answer.status == 429) && !std::mem::replace(&mut has_warned, true) {
                warn(&format!("{}; trying again", reason(&self.client, &outcome)));
            }
            thread::sleep(pause);
        }
    }
}

/// Divides the batches of an hour that may have rows into groups, leaving out those of `known`. The batches of a group have
/// one retention class.
pub(super) fn groups(hour: &Hour, known: &Batches) -> Vec<Group> {
    let class = |batches: &Batches| batches.0.keys().next().map(|segment| segment.class());
    let portions =
        hour.portions.iter().map(|portion| Group { batches: portion.batches.without(known), bytes: portion.bytes });
    let mut portions = Vec::from_iter(portions.filter(|portion| portion.bytes > 0 && !portion.batches.is_empty()));
    portions.sort_by_key(|portion| class(&portion.batches));
    let mut groups: Vec<Group> = Vec::new();
    for portion in portions {
        let fits = |group: &&mut Group| {
            let has_room = group.bytes + portion.bytes <= GROUP_BYTES_MAX && group.batches.0.len() < GROUP_SEGMENTS_MAX;
            has_room && class(&group.batches) == class(&portion.batches)
        };
        match groups.last_mut().filter(fits) {
            Some(group) => {
                group.batches.add(&portion.batches);
                group.bytes += portion.bytes;
            }
            None => groups.push(portion),
        }
    }
    groups
}

/// Returns the part of `range` within an hour.
pub(super) fn part_of(range: TimeRange, hour: u32) -> TimeRange {
    let whole = range_of_hour(hour);
    TimeRange { start: range.start.max(whole.start), end: range.end.min(whole.end) }
}

/// Returns the field and the type of a column.
fn parameter(Column { field, kind, .. }: &Column) -> String {
    format!("{field}:{}", kind.name())
}

pub(super) fn rfc3339(time: Timestamp) -> String {
    jiff::Timestamp::from_nanosecond(time.as_nanos().into()).expect("nanoseconds reach from 1677 to 2262").to_string()
}

/// The number of hours that one request lists. The range grows while it is empty.
const LISTED_HOURS: u32 = 24;
/// Maximum concurrent requests. Each takes memory on the node and here.
const REQUESTS_MAX: usize = 3;
/// Maximum estimated size of a group of several portions.
const GROUP_BYTES_MAX: u64 = 16 << 20;
/// Maximum segments of a group. Each can be on another node, and their pages add up.
const GROUP_SEGMENTS_MAX: usize = 16;
/// How long a request is repeated. Enough for the restart of a node.
const RETRY_FOR: Duration = Duration::from_secs(120);
