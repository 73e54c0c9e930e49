//! Permanent addresses of lines, and the lines around a line.
//!
//! An address depends only on the record, so it is valid on every node for as long as the record is stored.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_logql::{self as logql, Direction, Expr, Partial, QueryParams, Stream};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::record::Labels;
use logmesh_protocol::time::{TimeRange, Timestamp};
use serde_json::json;

use super::completeness::combine;
use super::error::QueryError;
use super::evaluate::streams_of;
use super::service::QueryService;
use super::tenants::Scope;
use super::wire::{Listing, Outcome, Work};

/// A line as a query returns it, with the address of the stored record.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Line {
    pub(crate) time: Timestamp,
    pub(crate) address: String,
    pub(crate) labels: Labels,
    pub(crate) text: String,
}

/// Which lines around a line to read.
pub(crate) struct Around<'a> {
    /// One of [`Line::circles`].
    pub(crate) circle: &'a str,
    /// Maximum lines on each side.
    pub(crate) limit: u32,
}

impl QueryService {
    /// Returns the line at `address`, or `None` if no node that answered has it.
    pub(crate) async fn find_line(
        &self,
        scope: &Scope,
        address: &str,
    ) -> Result<(Option<Line>, Completeness), QueryError> {
        let time = time_of_address(address)?;
        let work = Work::Streams { range: instant(time), selectors: Vec::new(), list: Listing::Streams };
        let listed = self.scan(scope, work).await?;
        // The next scan needs the permit.
        drop(listed.admitted);
        let (mut completeness, mut selectors) = (listed.completeness, BTreeSet::new());
        for outcome in listed.outcomes {
            if let Outcome::Streams(streams) = outcome {
                selectors.extend(streams.iter().map(widest));
            }
        }
        for selector in selectors {
            let (lines, part) =
                self.lines_at(scope, &logql::parse(&selector).map_err(QueryError::invalid)?, time).await?;
            combine(&mut completeness, part);
            let is_cut = lines.len() >= SAME_TIME_MAX as usize;
            match lines.into_iter().find(|line| line.address == address) {
                Some(line) => return Ok((Some(line), completeness)),
                None if is_cut => {
                    return Err(QueryError::Invalid(format!("more than {SAME_TIME_MAX} lines have this timestamp")));
                }
                None => {}
            }
        }
        Ok((None, completeness))
    }

    /// Returns the lines of a log query that have exactly this time.
    pub(crate) async fn lines_at(
        &self,
        scope: &Scope,
        expr: &Expr,
        time: Timestamp,
    ) -> Result<(BTreeSet<Line>, Completeness), QueryError> {
        let params = QueryParams { limit: SAME_TIME_MAX, ..QueryParams::range(time, instant(time).end, STEP) };
        let plan = logql::plan(expr, &params).map_err(QueryError::invalid)?;
        let work = Work::Part(plan.part().expect("a log query reads records").clone());
        Ok(self.scan_and_merge(scope, work, move |outcomes| Ok(lines_of(outcomes, time))).await?.into_parts())
    }

    /// Returns the lines before `line` and those after it, oldest first. Adds their completeness to `completeness`.
    pub(crate) async fn lines_around(
        &self,
        scope: &Scope,
        line: &Line,
        Around { circle, limit }: Around<'_>,
        completeness: &mut Completeness,
    ) -> Result<[Vec<Line>; 2], QueryError> {
        let expr = logql::parse(circle).map_err(QueryError::invalid)?;
        let sides = [
            (line.time.saturating_sub(AROUND_MAX), line.time, Direction::Backward),
            (line.time, line.time.saturating_add(AROUND_MAX), Direction::Forward),
        ];
        let mut around = [Vec::new(), Vec::new()];
        for (lines, (start, end, direction)) in around.iter_mut().zip(sides) {
            // The lines after it include the line itself.
            let read = limit + u32::from(direction == Direction::Forward);
            let params = QueryParams { limit: read, direction, ..QueryParams::range(start, end, STEP) };
            let (result, part) = self.evaluate(scope, &expr, &params).await?;
            combine(completeness, part);
            let others = in_order(streams_of(result)).into_iter().filter(|other| other.address != line.address);
            lines.extend(others.take(limit as usize));
        }
        Ok(around)
    }
}

impl Line {
    /// Returns selectors of which each includes the one before: the stream, its service, its namespace, and all streams.
    pub(crate) fn circles(&self) -> Vec<String> {
        let selector = |keeps: &dyn Fn(&str) -> bool| {
            let kept = self.labels.iter().filter(|(name, _)| keeps(name));
            let matchers: Vec<String> = kept.map(|(name, value)| format!("{name}={}", json!(value))).collect();
            (!matchers.is_empty()).then(|| format!("{{{}}}", matchers.join(", ")))
        };
        let circles = [
            selector(&|name| !LEVEL_LABELS.contains(&name)),
            selector(&|name| name == SERVICE || NAMESPACE_LABELS.contains(&name)),
            selector(&|name| NAMESPACE_LABELS.contains(&name)),
            Some(widest(&self.labels)),
        ];
        let mut circles: Vec<String> = circles.into_iter().flatten().collect();
        circles.dedup();
        circles
    }
}

/// Returns the time in an address, or an error if the text is not an address.
pub(crate) fn time_of_address(address: &str) -> Result<Timestamp, QueryError> {
    let is_hash =
        |hash: &str| hash.len() == HASH_DIGITS && hash.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    let nanos = address.rsplit_once('-').filter(|(_, hash)| is_hash(hash)).and_then(|(nanos, _)| nanos.parse().ok());
    let message = "the address of a line consists of nanoseconds, a dash and 8 hexadecimal digits";
    nanos.map(Timestamp::from_nanos).ok_or_else(|| QueryError::invalid(message))
}

/// Returns the address of a record. People keep addresses, so the hash must never change.
fn address_of(time: Timestamp, labels: &Labels, text: &str) -> String {
    let mut hasher = blake3::Hasher::new();
    for (name, value) in labels.iter().filter(|(name, _)| *name != "__tenant_id__") {
        hasher.update(name.as_bytes()).update(&[0]).update(value.as_bytes()).update(&[0]);
    }
    format!("{}-{}", time.as_nanos(), &hasher.update(text.as_bytes()).finalize().to_hex()[..HASH_DIGITS])
}

/// Returns the entries of all nodes, which have the time `time`.
fn lines_of(outcomes: Vec<Outcome>, time: Timestamp) -> BTreeSet<Line> {
    let mut lines = BTreeSet::new();
    for outcome in outcomes {
        let Outcome::Partial(Partial::Log { streams, entries }) = outcome else { continue };
        lines.extend(entries.into_iter().filter_map(|entry| {
            let stored = streams.get(entry.stream as usize)?;
            let address = address_of(time, stored, entry.stored.as_ref().unwrap_or(&entry.line));
            Some(Line { time, address, labels: entry.labels.unwrap_or_else(|| stored.clone()), text: entry.line })
        }));
    }
    lines
}

fn instant(time: Timestamp) -> TimeRange {
    TimeRange { start: time, end: time.saturating_add(Duration::from_nanos(1)) }
}

fn in_order(streams: Vec<Stream>) -> Vec<Line> {
    let mut lines = Vec::new();
    for Stream { labels, entries } in streams {
        lines.extend(entries.into_iter().map(|entry| {
            let address = address_of(entry.timestamp, &labels, &entry.line);
            Line { time: entry.timestamp, address, labels: labels.clone(), text: entry.line }
        }));
    }
    lines.sort_by_key(|line| line.time);
    lines
}

/// Returns a selector for this stream and as many others as possible. LogQL has none for all streams.
fn widest(labels: &Labels) -> String {
    let other = labels.iter().next().filter(|_| labels.value(SERVICE).is_none());
    format!("{{{}=~\".+\"}}", other.map_or(SERVICE, |(name, _)| name))
}

const SERVICE: &str = "service_name";
/// Labels that split the output of one program. Circles ignore them, because other levels explain an error.
const LEVEL_LABELS: [&str; 4] = ["level", "detected_level", "severity", "stream"];
const NAMESPACE_LABELS: [&str; 3] = ["namespace", "k8s_namespace_name", "service_namespace"];
const HASH_DIGITS: usize = 8;
/// Maximum lines with one timestamp that each node returns. The lookup of a further line fails. A guess.
const SAME_TIME_MAX: u32 = 100_000;
/// Maximum distance of the lines around a line.
const AROUND_MAX: Duration = Duration::from_secs(3600);
/// The step of log queries, on which it has no effect.
const STEP: Duration = Duration::from_secs(3600);
