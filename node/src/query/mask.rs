//! Hides deleted records. Queries of stored records and of new ones (`logmesh tail`) first remove the rows that a
//! deletion covers, and then evaluate the remaining rows.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use logmesh_logql::{Expr, Interrupt, LogExpr, Predicate, StreamMatcher, parse};
use logmesh_protocol::deletion::{DeletionId, DeletionTable};
use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::{Counting, LineText, Picking, Rows, Shorten};
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_store::{ReadError, ScanOutcome, ScanRequest, Store};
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
    tenants: BTreeMap<String, Vec<Rule>>,
    /// All deletions in the table, and whether each was cancelled.
    known: BTreeMap<DeletionId, bool>,
}

#[derive(Clone, Debug)]
struct Rule {
    time: TimeRange,
    log: LogExpr,
    matcher: StreamMatcher,
}

impl Masks {
    /// Parses the deletions in `table`. Skips deletions that this version cannot parse, and logs a warning. They come
    /// from nodes with a newer version.
    pub(crate) fn new(table: &DeletionTable) -> Self {
        let mut tenants: BTreeMap<String, Vec<Rule>> = BTreeMap::new();
        for deletion in table.rows().filter(|deletion| deletion.applies()) {
            match read_query(&deletion.query) {
                Ok((log, matcher)) => {
                    let rule = Rule { time: deletion.range(), log, matcher };
                    tenants.entry(deletion.tenant.clone()).or_default().push(rule);
                }
                Err(error) => warn!(id = %deletion.id(), error, "cannot parse a deletion; this node ignores it"),
            }
        }
        let known = table.rows().map(|deletion| (deletion.id(), deletion.is_cancelled)).collect();
        Self { tenants, known }
    }

    /// Tells whether the table contains this deletion with this value of `is_cancelled`.
    pub(crate) fn contains(&self, id: DeletionId, is_cancelled: bool) -> bool {
        self.known.get(&id) == Some(&is_cancelled)
    }

    /// Returns the deletions of `tenant` that overlap with `time`, or `None` if there are none.
    pub(crate) fn mask(&self, tenant: &str, time: TimeRange) -> Option<Mask> {
        let overlaps = |rule: &&Rule| rule.time.start < time.end && time.start < rule.time.end;
        let rules: Vec<Rule> = self.tenants.get(tenant)?.iter().filter(overlaps).cloned().collect();
        let predicates = rules.iter().map(|_| None).collect();
        (!rules.is_empty()).then_some(Mask { rules, predicates })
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

/// The deletions that apply to a scan of one tenant.
#[derive(Debug)]
pub(crate) struct Mask {
    rules: Vec<Rule>,
    /// The compiled filter of each rule. `None` until a stream matches the rule, because most scans have no such
    /// stream.
    predicates: Vec<Option<Predicate>>,
}

impl Mask {
    /// Returns whether records of this stream may be deleted.
    pub(crate) fn may_hide(&self, labels: &Labels) -> bool {
        self.rules.iter().any(|rule| rule.matcher.matches(labels))
    }

    /// Returns whether a deletion filters by the text of lines. The scan must then read the text.
    pub(crate) fn needs_lines(&self) -> bool {
        self.rules.iter().any(|rule| !rule.log.stages.is_empty())
    }

    /// Returns how a query counts entries if some of them may be deleted.
    pub(super) fn counting<'a>(&self, query: &'a dyn Counting) -> MaskedCounting<'a> {
        MaskedCounting {
            query,
            times: self.rules.iter().map(|rule| rule.time).collect(),
            has_filters: self.needs_lines(),
        }
    }

    /// Removes deleted rows, and streams without any other rows.
    pub(crate) fn apply(&mut self, rows: &mut Rows) {
        let mut deleted = BTreeSet::new();
        for stream in &rows.streams {
            for (rule, predicate) in self.rules.iter().zip(&mut self.predicates) {
                if !rule.matcher.matches(&stream.labels) {
                    continue;
                }
                // This cannot fail, because `read_query` has already compiled the predicate.
                let Some(predicate) = compiled(predicate, &rule.log) else { continue };
                deleted.extend(predicate.passing(rows, stream, rule.time));
            }
        }
        if !deleted.is_empty() {
            *rows = rows.without(&deleted);
        }
    }
}

/// Keeps a scan from combining entries at times at which a deletion can hide some of them.
pub(super) struct MaskedCounting<'a> {
    query: &'a dyn Counting,
    times: Vec<TimeRange>,
    has_filters: bool,
}

impl Counting for MaskedCounting<'_> {
    fn alike_until(&self, time: Timestamp) -> Option<Timestamp> {
        let mut later = self.times.iter().filter(|deleted| time < deleted.end);
        later.try_fold(self.query.alike_until(time)?, |until, deleted| {
            (time < deleted.start).then(|| until.min(Timestamp::from_nanos(deleted.start.as_nanos() - 1)))
        })
    }

    fn is_settled(&self, labels: &Labels) -> bool {
        self.query.is_settled(labels)
    }

    fn reads_metadata(&self, metadata: &[u8]) -> bool {
        self.has_filters || self.query.reads_metadata(metadata)
    }

    fn needs_lengths(&self) -> bool {
        self.query.needs_lengths()
    }

    fn shorten(&self) -> Option<&dyn Shorten> {
        self.query.shorten().filter(|_| !self.has_filters)
    }

    fn picking(&self) -> Option<&dyn Picking> {
        self.query.picking()
    }
}

/// Returns which of `streams` have a record in `range` that is not deleted. Stops reading when it has found one in each
/// stream, or when the query is cancelled. Also returns the outcome of the scan, which names the batches that could not
/// be read.
pub(super) fn visible(
    store: &Store,
    (tenant, range): (&str, TimeRange),
    segments: &[SegmentId],
    mask: &mut Mask,
    (streams, cancelled): (&BTreeSet<Labels>, &Interrupt),
) -> Result<(BTreeSet<Labels>, ScanOutcome), ReadError> {
    let mut found = BTreeSet::new();
    let request = ScanRequest {
        matches: &|labels| streams.contains(labels),
        newest_first: true,
        lines: if mask.needs_lines() { LineText::Lines } else { LineText::Lengths },
        ..ScanRequest::new(tenant, range, segments)
    };
    let outcome = store.scan(&request, &mut |mut scanned| {
        mask.apply(&mut scanned.rows);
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
        if let Some(mut mask) = masks(deletions).mask("t", time) {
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
    fn a_mask_contains_only_deletions_of_the_tenant_and_time_range() {
        let masks = masks(&[("{app=\"a\"}", 10, 20), ("{app=\"b\"} |= \"x\"", 30, 40)]);
        let mask = |start, end| masks.mask("t", TimeRange { start: at(start), end: at(end) });
        assert!(mask(0, 10).is_none() && mask(21, 30).is_none() && masks.mask("other", rows_time()).is_none());
        let first = mask(20, 25).unwrap();
        let labels = rows().streams[0].labels.clone();
        assert!(first.may_hide(&labels));
        assert!(!mask(25, 50).unwrap().may_hide(&labels));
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
