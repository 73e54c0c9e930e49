//! Hides deleted records. Queries of stored records and of new ones (`logmesh tail`) first remove the rows that a
//! deletion covers, and then evaluate the remaining rows.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::ControlFlow;
use std::sync::Arc;

use logmesh_logql::{Expr, Interrupt, LogExpr, Predicate, StreamMatcher, parse};
use logmesh_protocol::deletion::{DeletionId, DeletionTable};
use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::{LineText, Rows};
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_store::{Hiding, Needed, ReadError, ScanOutcome, ScanRequest, Store};
use parking_lot::Mutex;
use tracing::warn;

/// The deletions that this node applies. Replaced when the table of deletions changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Deleted {
    /// The parsed deletions.
    pub(crate) masks: Arc<Masks>,
}

/// The parsed deletions of all tenants.
#[derive(Debug, Default)]
pub(crate) struct Masks {
    tenants: BTreeMap<String, Arc<Vec<Rule>>>,
    /// All deletions in the table, and whether each was cancelled.
    known: BTreeMap<DeletionId, bool>,
}

#[derive(Clone, Debug)]
struct Rule {
    time: TimeRange,
    log: LogExpr,
    matcher: StreamMatcher,
    /// A hash of the query and the time range.
    hash: u64,
}

impl Masks {
    /// Parses the deletions in `table`. Skips deletions that this version cannot parse, and logs a warning. They come
    /// from nodes with a newer version.
    pub(crate) fn new(table: &DeletionTable) -> Self {
        let mut tenants: BTreeMap<String, Vec<Rule>> = BTreeMap::new();
        for deletion in table.rows().filter(|deletion| deletion.applies()) {
            match read_query(&deletion.query) {
                Ok((log, matcher)) => {
                    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((
                        &deletion.query,
                        deletion.start,
                        deletion.end,
                    ));
                    let rule = Rule { time: deletion.range(), log, matcher, hash };
                    tenants.entry(deletion.tenant.clone()).or_default().push(rule);
                }
                Err(error) => warn!(id = %deletion.id(), error, "cannot parse a deletion; this node ignores it"),
            }
        }
        let known = table.rows().map(|deletion| (deletion.id(), deletion.is_cancelled)).collect();
        Self { tenants: tenants.into_iter().map(|(tenant, rules)| (tenant, Arc::new(rules))).collect(), known }
    }

    /// Tells whether the table contains this deletion with this value of `is_cancelled`.
    pub(crate) fn contains(&self, id: DeletionId, is_cancelled: bool) -> bool {
        self.known.get(&id) == Some(&is_cancelled)
    }

    /// Returns the deletions of `tenant` that overlap with `time`, or `None` if there are none.
    pub(crate) fn mask(&self, tenant: &str, time: TimeRange) -> Option<Mask> {
        let all = self.tenants.get(tenant)?;
        let overlaps = |rule: &Rule| rule.time.start < time.end && time.start < rule.time.end;
        all.iter().any(overlaps).then(|| Mask {
            rules: all.clone(),
            idle: Mutex::default(),
            interrupt: Interrupt::default(),
        })
    }
}

/// Parses the query of a deletion. It must be a log query that only selects lines and does not change them.
pub(crate) fn read_query(text: &str) -> Result<(LogExpr, StreamMatcher), String> {
    let log = match parse(text).map_err(|error| error.to_string())? {
        Expr::Log(log) => log,
        Expr::Metric(_) => {
            return Err(
                "a metric query does not select lines; use a stream selector, optionally with filters".to_owned()
            );
        }
    };
    Predicate::new(&log).map_err(|error| error.to_string())?;
    let matcher = StreamMatcher::new(&log.selector).map_err(|error| error.to_string())?;
    Ok((log, matcher))
}

/// The deletions of one tenant. Threads can share it. It has those outside the range of its scan, too, because the store
/// remembers the deleted rows of whole blocks.
#[derive(Debug)]
pub(crate) struct Mask {
    rules: Arc<Vec<Rule>>,
    /// The compiled filters of the rules that no thread uses at the moment. A filter is `None` until a stream matches its
    /// rule, because most scans have no such stream.
    idle: Mutex<Vec<Vec<Option<Predicate>>>>,
    interrupt: Interrupt,
}

impl Mask {
    /// Lets `interrupt` cancel the filters.
    pub(super) fn until(self, interrupt: &Interrupt) -> Self {
        Self { interrupt: interrupt.clone(), ..self }
    }

    /// Returns whether records of this stream may be deleted in `range`.
    pub(super) fn may_hide_within(&self, labels: &Labels, range: TimeRange) -> bool {
        let overlaps = |rule: &&Rule| rule.time.start < range.end && range.start < rule.time.end;
        self.rules.iter().filter(overlaps).any(|rule| rule.matcher.matches(labels))
    }

    /// Removes deleted rows, and streams without any other rows. The caller decides about cancellation.
    pub(crate) fn apply(&self, rows: &mut Rows) {
        let deleted = self.deleted(rows);
        if !deleted.is_empty() {
            *rows = rows.without(&deleted);
        }
    }

    fn deleted(&self, rows: &Rows) -> BTreeSet<usize> {
        let idle = self.idle.lock().pop();
        let mut predicates = idle.unwrap_or_else(|| self.rules.iter().map(|_| None).collect());
        let mut deleted = BTreeSet::new();
        for stream in &rows.streams {
            let times = &rows.timestamps[stream.rows.clone()];
            let (Some(first), Some(last)) = (times.first(), times.last()) else { continue };
            for (rule, predicate) in self.rules.iter().zip(&mut predicates) {
                if !rule.time.overlaps(*first, *last) || !rule.matcher.matches(&stream.labels) {
                    continue;
                }
                // This cannot fail, because `read_query` has already compiled the predicate.
                let Some(predicate) = compiled(predicate, &rule.log) else { continue };
                deleted.extend(predicate.passing(rows, stream, rule.time));
            }
        }
        self.idle.lock().push(predicates);
        deleted
    }

    fn covering(&self, first: Timestamp, last: Timestamp) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(move |rule| rule.time.overlaps(first, last))
    }
}

impl Hiding for Mask {
    fn version(&self, first: Timestamp, last: Timestamp) -> Option<u64> {
        self.covering(first, last).map(|rule| rule.hash).reduce(u64::wrapping_add)
    }

    fn may_hide(&self, labels: &Labels, first: Timestamp, last: Timestamp) -> Option<Needed> {
        let rules = self.covering(first, last).filter(|rule| rule.matcher.matches(labels));
        rules.map(|rule| if rule.log.stages.is_empty() { Needed::Times } else { Needed::Lines }).max()
    }

    fn hidden(&self, rows: &Rows) -> BTreeSet<usize> {
        self.interrupt.within(|| self.deleted(rows))
    }
}

/// Returns which of `streams` have a record in `range` that is not deleted. Stops reading when it has found one in each
/// stream, or when the query is cancelled. Also returns the outcome of the scan, which names the batches that could not
/// be read.
pub(super) fn visible(
    store: &Store,
    (tenant, range): (&str, TimeRange),
    segments: &[SegmentId],
    mask: &Mask,
    (streams, cancelled): (&BTreeSet<Labels>, &Interrupt),
) -> Result<(BTreeSet<Labels>, ScanOutcome), ReadError> {
    let mut found = BTreeSet::new();
    let request = ScanRequest {
        matches: &|labels| streams.contains(labels),
        newest_first: true,
        lines: LineText::Lengths,
        hiding: Some(mask),
        is_cancelled: &|| cancelled.is_raised(),
        ..ScanRequest::new(tenant, range, segments)
    };
    let outcome = store.scan(&request, &mut |scanned| {
        found.extend(scanned.rows.streams.iter().map(|stream| (*stream.labels).clone()));
        if found.len() == streams.len() || cancelled.is_raised() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    })?;
    Ok((found, outcome))
}

fn compiled<'a>(predicate: &'a mut Option<Predicate>, log: &LogExpr) -> Option<&'a mut Predicate> {
    if predicate.is_none() {
        *predicate = Predicate::new(log).ok();
    }
    predicate.as_mut()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use logmesh_protocol::deletion::Deletion;
    use logmesh_protocol::id::NodeId;
    use logmesh_protocol::rows::StreamRows;
    use logmesh_protocol::time::Timestamp;

    use super::*;

    fn at(nanos: i64) -> Timestamp {
        Timestamp::from_nanos(nanos)
    }

    fn masks(deletions: &[(&str, i64, i64)]) -> Masks {
        let mut table = DeletionTable::new();
        table.merge(deletions.iter().map(|(query, start, end)| Deletion {
            tenant: "t".to_owned(),
            query: (*query).to_owned(),
            start: at(*start),
            end: at(*end),
            created: at(100),
            node: NodeId::from_bytes([1; 32]),
            is_cancelled: false,
        }));
        Masks::new(&table)
    }

    /// Returns two streams: `a` with lines at 1, 2, 3, and `b` with lines at 2, 4.
    fn rows() -> Rows {
        let labels = |app: &str| Arc::new(Labels::new([("app".to_owned(), app.to_owned())]));
        Rows {
            streams: vec![
                StreamRows { labels: labels("a"), rows: 0..3 },
                StreamRows { labels: labels("b"), rows: 3..5 },
            ],
            timestamps: [1, 2, 3, 2, 4].map(at).to_vec(),
            lines: Bytes::from_static(b"onetwothreefive5"),
            line_ends: vec![3, 6, 11, 15, 16],
            ..Rows::default()
        }
    }

    fn check(deletions: &[(&str, i64, i64)], expected: &[(&str, i64, &str)]) {
        let mut rows = rows();
        let time = TimeRange { start: at(0), end: at(50) };
        if let Some(mask) = masks(deletions).mask("t", time) {
            mask.apply(&mut rows);
        }
        let mut left = Vec::new();
        for stream in &rows.streams {
            for row in stream.rows.clone() {
                let line = std::str::from_utf8(rows.line(row)).unwrap();
                left.push((stream.labels.value("app").unwrap(), rows.timestamps[row].as_nanos(), line));
            }
        }
        assert_eq!(left, expected, "{deletions:?}");
    }

    const ALL: &[(&str, i64, &str)] =
        &[("a", 1, "one"), ("a", 2, "two"), ("a", 3, "three"), ("b", 2, "five"), ("b", 4, "5")];

    #[test]
    fn a_deletion_hides_exactly_the_records_that_match() {
        check(&[], ALL);
        check(&[("{app=\"c\"}", 0, 99)], ALL);
        check(&[("{app=\"a\"}", 5, 99)], ALL);
        // Both ends of the range are included.
        check(&[("{app=\"a\"}", 2, 3)], &[ALL[0], ALL[3], ALL[4]]);
        check(&[("{app=\"a\"}", 0, 99)], &ALL[3..]);
        check(&[("{app=~\".+\"} |= \"t\"", 0, 99)], &[ALL[0], ALL[3], ALL[4]]);
        check(&[("{app=\"a\"} |= \"one\"", 0, 99), ("{app=\"b\"}", 4, 4)], &[ALL[1], ALL[2], ALL[3]]);
        check(&[("{app=~\".+\"}", 0, 99)], &[]);
    }

    #[test]
    fn only_deletions_of_the_tenant_and_time_range_apply() {
        let masks = masks(&[("{app=\"a\"}", 10, 20), ("{app=\"b\"} |= \"x\"", 30, 40)]);
        let mask = |start, end| masks.mask("t", TimeRange { start: at(start), end: at(end) });
        assert!(mask(0, 10).is_none() && mask(21, 30).is_none() && masks.mask("other", rows_time()).is_none());
        let first = mask(20, 25).unwrap();
        let labels = rows().streams[0].labels.clone();
        assert_eq!([20, 21].map(|time| first.may_hide(&labels, at(time), at(50))), [Some(Needed::Times), None]);
        let versions =
            [(0, 9), (10, 29), (20, 20), (20, 30), (40, 99)].map(|(from, to)| first.version(at(from), at(to)));
        assert!(versions[0].is_none() && versions[1] == versions[2] && BTreeSet::from(versions).len() == 4);
    }

    fn rows_time() -> TimeRange {
        TimeRange { start: at(0), end: at(99) }
    }

    #[test]
    fn metric_queries_and_invalid_queries_are_rejected() {
        assert!(read_query("rate({app=\"a\"}[5m])").unwrap_err().contains("metric"));
        assert!(read_query("{app=").is_err());
    }
}
