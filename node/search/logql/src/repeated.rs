//! Finds entries that several nodes received. A client that does not know whether a push succeeded sends it again,
//! perhaps to another node. Each node then counts its copy, so the coordinator subtracts all copies but one.
//!
//! Comparing all entries would cost more than most queries. The coordinator therefore first looks for times at which
//! several nodes have entries of the same stream, and fetches only those entries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use logmesh_base::record::{Labels, put_metadata};
use logmesh_base::rows::{Rows, StreamRows};
use logmesh_base::time::{TimeRange, Timestamp};
use twox_hash::XxHash3_64;

use crate::ast::{Expr, LogExpr, Stage};
use crate::error::PlanError;
use crate::fingerprint::Fingerprint;
use crate::partial::Partial;
use crate::plan::{Direction, Part, QueryParams, Work, plan};

/// The entries that one aggregation of a metric query reads.
#[derive(Clone, Debug)]
pub struct Source {
    log: LogExpr,
    range: TimeRange,
}

impl Part {
    /// Returns which entries a metric query reads, for each of its range aggregations. Returns nothing for a log query,
    /// because log queries remove duplicates themselves.
    pub fn sources(&self) -> Vec<Source> {
        let Work::Metric { leaves, grid } = self.work() else { return Vec::new() };
        let source = |leaf: &crate::plan::Leaf| {
            let aggregation = &leaf.aggregation;
            let stages = aggregation.log.stages.iter().take_while(|stage| matches!(stage, Stage::LineFilter(_)));
            let log = LogExpr { selector: aggregation.log.selector.clone(), stages: stages.cloned().collect() };
            Source { log, range: grid.record_range(aggregation.range, aggregation.offset) }
        };
        leaves.iter().map(source).collect()
    }
}

impl Source {
    /// Returns the time range of the entries.
    pub fn range(&self) -> TimeRange {
        self.range
    }

    /// Returns the selector of the streams.
    pub fn selector(&self) -> String {
        self.log.selector.to_string()
    }

    /// Returns the selector and the line filters.
    pub fn text(&self) -> String {
        Expr::Log(self.log.clone()).to_string()
    }

    /// Returns a query for the entries in `range`, at most `limit`.
    pub fn entries(&self, range: TimeRange, limit: u32) -> Result<Part, PlanError> {
        let params = QueryParams::range(range.start, range.end, Duration::from_secs(1));
        let params = QueryParams { limit, direction: Direction::Forward, ..params };
        Ok(plan(&Expr::Log(self.log.clone()), &params)?.part)
    }
}

/// The entries of a stream. For each entry, the metadata of each copy, because their detected levels can differ. The
/// copies are sorted, so that the one that stays does not depend on the order in which nodes answer.
type StreamEntries = BTreeMap<(Timestamp, Arc<str>, Fingerprint), Arc<[Bytes]>>;

/// Entries that several results contain, by stream.
#[derive(Debug, Default)]
pub struct Repeated {
    entries: BTreeMap<Arc<Labels>, StreamEntries>,
}

impl Repeated {
    /// Returns the number by which nodes name a stream.
    pub fn hash_of_stream(labels: &Labels) -> u64 {
        XxHash3_64::oneshot(&labels.to_bytes())
    }

    /// Returns a hash of the stream, time, sender's metadata and line of each row. Nodes compare these hashes.
    pub fn hashes(seed: u64, rows: &Rows) -> Vec<u64> {
        let fingerprints: Vec<u64> = rows.metadata.iter().map(|metadata| Fingerprint::of(metadata).0).collect();
        let mut hashes = Vec::with_capacity(rows.len());
        for stream in &rows.streams {
            let seed = XxHash3_64::oneshot_with_seed(seed, &stream.labels.to_bytes());
            hashes.extend(stream.rows.clone().map(|row| {
                let fingerprint = rows.metadata_at.get(row).map_or(0, |at| fingerprints[*at as usize]);
                let head = [rows.timestamps[row].as_nanos().to_le_bytes(), fingerprint.to_le_bytes()];
                XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot_with_seed(seed, head.as_flattened()), rows.line(row))
            }));
        }
        hashes
    }

    /// Adds the results of one query, one per node. Entries that an earlier query found are not counted again.
    pub fn add(&mut self, results: Vec<Partial>) {
        let mut found: BTreeMap<Labels, BTreeMap<_, Vec<Bytes>>> = BTreeMap::new();
        for result in results {
            let Partial::Log { streams, entries } = result else { continue };
            for entry in entries {
                let Some(labels) = streams.get(entry.stream as usize) else { continue };
                let mut metadata = Vec::new();
                entry.metadata.iter().for_each(|(name, value)| put_metadata(&mut metadata, name, value));
                let fingerprint = entry.fingerprint(labels);
                let line = entry.stored.unwrap_or(entry.line);
                let times = found.entry(labels.clone()).or_default();
                times.entry((entry.timestamp, line, fingerprint)).or_default().push(metadata.into());
            }
        }
        for (labels, mut entries) in found {
            entries.retain(|_, copies| copies.len() > 1);
            entries.values_mut().for_each(|copies| copies.sort_unstable());
            if !entries.is_empty() {
                let entries =
                    entries.into_iter().map(|((time, line, it), copies)| ((time, line.into(), it), copies.into()));
                self.entries.entry(Arc::new(labels)).or_default().extend(entries);
            }
        }
    }

    /// Adds the entries of another search.
    pub fn extend(&mut self, other: &Self) {
        for (labels, entries) in &other.entries {
            self.entries.entry(labels.clone()).or_default().append(&mut entries.clone());
        }
    }

    /// Returns the entries whose times pass a test.
    pub fn filtered(&self, keeps: impl Fn(Timestamp) -> bool) -> Self {
        let mut entries = self.entries.clone();
        entries.values_mut().for_each(|entries| entries.retain(|(time, ..), _| keeps(*time)));
        entries.retain(|_, entries| !entries.is_empty());
        Self { entries }
    }

    /// Returns the approximate size in memory.
    pub fn size_bytes(&self) -> usize {
        let entries = self.entries.values().flatten();
        let copies_bytes = |copies: &[Bytes]| copies.iter().map(Bytes::len).sum::<usize>();
        let entries = entries.map(|((_, line, _), copies)| ENTRY_BYTES + line.len() + copies_bytes(copies));
        entries.sum::<usize>() + self.entries.keys().map(|labels| labels.size_bytes()).sum::<usize>()
    }

    /// Returns all copies of each entry except one, or `None` if there is only one copy of each.
    pub fn into_rows(self) -> Option<Rows> {
        let mut rows = Rows::default();
        let mut lines = Vec::new();
        for (labels, entries) in self.entries {
            let first = rows.timestamps.len();
            for ((time, line, _), copies) in entries {
                for metadata in copies.iter().skip(1) {
                    lines.extend_from_slice(line.as_bytes());
                    rows.timestamps.push(time);
                    rows.line_ends.push(u32::try_from(lines.len()).ok()?);
                    rows.metadata_at.push(u32::try_from(rows.metadata.len()).expect("the entries are limited"));
                    rows.metadata.push(metadata.clone());
                }
            }
            rows.streams.push(StreamRows { labels, rows: first..rows.timestamps.len() });
        }
        rows.lines = Bytes::from(lines);
        (!rows.is_empty()).then_some(rows)
    }
}

/// Estimated memory for each repeated entry, without its line and metadata.
const ENTRY_BYTES: usize = 128;

#[cfg(test)]
mod tests {
    use logmesh_base::record::DETECTED_LEVEL;

    use super::*;
    use crate::parser::parse;
    use crate::result::{QueryResult, Sample};
    use crate::root::Merge;

    fn rows(lines: &[(i64, &str)]) -> Rows {
        let labels = Labels::new([("app".to_owned(), "web".to_owned())]);
        let mut all = Rows::default();
        let mut text = Vec::new();
        for (seconds, line) in lines {
            text.extend_from_slice(line.as_bytes());
            all.timestamps.push(Timestamp::from_nanos(seconds * 1_000_000_000));
            all.line_ends.push(u32::try_from(text.len()).unwrap());
        }
        all.streams.push(StreamRows { labels: Arc::new(labels), rows: 0..lines.len() });
        all.lines = Bytes::from(text);
        all
    }

    fn run(part: &Part, nodes: &[Rows]) -> Vec<Partial> {
        let run = |rows| {
            let mut runner = part.runner().unwrap();
            let _ = runner.add_rows(rows).unwrap();
            runner.finish().unwrap()
        };
        nodes.iter().map(run).collect()
    }

    /// Evaluates an instant query for the Unix time 1,000 over the rows of several nodes.
    fn evaluate(query: &str, nodes: &[Rows]) -> f64 {
        let time = Timestamp::from_nanos(1_000_000_000_000);
        let plan = plan(&parse(query).unwrap(), &QueryParams::instant(time)).unwrap();
        let part = plan.part().unwrap();
        let mut repeated = Repeated::default();
        for source in part.sources() {
            repeated.add(run(&source.entries(source.range(), 100).unwrap(), nodes));
        }
        let mut merge = Merge::new(&plan);
        run(part, nodes).into_iter().for_each(|partial| merge.add(partial).unwrap());
        if let Some(rows) = repeated.into_rows() {
            merge.subtract(&rows).unwrap();
        }
        match merge.finish().unwrap() {
            QueryResult::Vector(samples) => samples.iter().map(|Sample { value, .. }| value).sum(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn entries_that_several_nodes_received_count_once() {
        let one = rows(&[(1, "v=1"), (500, "v=2"), (500, "v=4"), (999, "v=8")]);
        let two = rows(&[(500, "v=4"), (500, "v=16"), (999, "v=8"), (1000, "v=32")]);
        let three = rows(&[(999, "v=8")]);
        let nodes = [one, two, three];
        for (query, expected) in [
            (r#"count_over_time({app="web"}[30m])"#, 6.0),
            (r#"sum(count_over_time({app="web"} |= "4" [30m]))"#, 1.0),
            (r#"bytes_over_time({app="web"}[30m])"#, 20.0),
            (r#"sum_over_time({app="web"} | logfmt | unwrap v [30m])"#, 63.0),
            (r#"avg_over_time({app="web"} | logfmt | unwrap v [30m]) by (app)"#, 10.5),
            (r#"max_over_time({app="web"} | logfmt | unwrap v [30m]) by (app)"#, 32.0),
            (r#"quantile_over_time(0.5, {app="web"} | logfmt | unwrap v [30m]) by (app)"#, 6.0),
            (r#"count_over_time({app="web"}[30m]) + count_over_time({app="web"}[30m])"#, 12.0),
        ] {
            assert_eq!(evaluate(query, &nodes), expected, "{query}");
        }
    }

    #[test]
    fn copies_have_equal_metadata_but_for_the_detected_level() {
        let node = |level: &str, users: &[&str]| {
            let mut all = rows(&vec![(500, "v=1"); users.len()]);
            for (at, user) in (0..).zip(users) {
                let mut metadata = Vec::new();
                for (name, value) in [("user", *user), ("app", "inner"), (DETECTED_LEVEL, level)] {
                    put_metadata(&mut metadata, name, value);
                }
                all.metadata.push(metadata.into());
                all.metadata_at.push(at);
            }
            all
        };
        let nodes = [node("info", &["a", "b"]), node("error", &["b", "c"]), node("warn", &["b"])];
        for (query, expected) in [
            (r#"count_over_time({app="web"}[30m])"#, 3.0),
            (r#"sum(count_over_time({app="web"}[30m]))"#, 3.0),
            (r#"sum by (detected_level) (count_over_time({app="web"} | user="b" [30m]))"#, 1.0),
            (r#"count_over_time({app="web"} | app_extracted="inner" | user!="b" [30m])"#, 2.0),
        ] {
            assert_eq!(evaluate(query, &nodes), expected, "{query}");
        }
    }
}
