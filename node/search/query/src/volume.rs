//! Volumes: the number of records in streams and the size of their lines. Each node computes them from its indexes or
//! the lengths of its lines, without reading text, and the coordinator adds them up.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use logmesh_logql::{StreamMatcher, parse_selector};
use logmesh_protocol::moved::as_sent;
use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::{Counting, Rows, StreamRows};
use logmesh_protocol::time::{TimeRange, Timestamp};
use serde::{Deserialize, Serialize};

/// A request for volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeQuery {
    /// The time range of the records.
    pub range: TimeRange,
    /// A stream selector in LogQL. `None` selects all streams.
    pub selector: Option<String>,
    /// Length of the intervals for which sums are returned. `None` requests one sum for the whole range.
    pub step: Option<Duration>,
    /// How streams are grouped.
    pub grouping: Grouping,
}

/// How streams are grouped into series.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Grouping {
    /// One series per stream.
    Streams,
    /// One series per combination of values of these labels.
    Values(Vec<String>),
    /// One series per label name, with all streams that have the label. `None` means all labels. The series have empty
    /// label values.
    Names(Option<Vec<String>>),
}

/// The volumes of one group over time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSeries {
    /// The labels of the group. An empty value stands for all values.
    pub group: Vec<(String, String)>,
    /// The volumes that are not zero, each with the index of its step, in ascending order.
    pub cells: Vec<(u32, VolumeCell)>,
}

/// The volume of a group in one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeCell {
    /// Total size of the lines.
    pub bytes: u64,
    /// Number of records.
    pub entries: u64,
    /// Number of blocks with records of a stream, added up over all streams. An indexed hour counts as one block. This is
    /// the closest equivalent of Loki's chunks.
    pub chunks: u64,
}

impl VolumeQuery {
    /// Returns whether the groups depend on a label.
    pub(super) fn needs_label(&self, name: &str) -> bool {
        match &self.grouping {
            Grouping::Streams | Grouping::Names(None) => true,
            Grouping::Values(names) | Grouping::Names(Some(names)) => names.iter().any(|other| other == name),
        }
    }

    /// Returns the index of the step that contains `time`, and the end of that step, if it has one.
    fn step_of(&self, time: Timestamp) -> (u32, Option<Timestamp>) {
        let Some(step) = self.step else { return (0, None) };
        let step = i128::try_from(step.as_nanos().max(1)).unwrap_or(i128::MAX);
        let start = i128::from(self.range.start.as_nanos());
        let at = (i128::from(time.as_nanos()) - start).max(0) / step;
        let end = i64::try_from(start.saturating_add((at + 1).saturating_mul(step)));
        (u32::try_from(at).unwrap_or(u32::MAX), end.ok().map(Timestamp::from_nanos))
    }
}

impl Counting for VolumeQuery {
    fn alike_until(&self, time: Timestamp) -> Option<Timestamp> {
        Some(self.step_of(time).1.map_or(Timestamp::MAX, |end| end.saturating_sub(Duration::from_nanos(1))))
    }

    fn is_settled(&self, _labels: &Labels) -> bool {
        true
    }

    fn reads_metadata(&self, _metadata: &[u8]) -> bool {
        false
    }

    fn needs_lengths(&self) -> bool {
        true
    }
}

impl VolumeSeries {
    /// Returns the approximate encoded size.
    pub(super) fn size_bytes(&self) -> usize {
        group_bytes(&self.group) + self.cells.len() * CELL_BYTES
    }
}

fn group_bytes(group: &[(String, String)]) -> usize {
    group.iter().map(|(name, value)| name.len() + value.len() + LENGTHS_BYTES).sum()
}

impl VolumeCell {
    /// Returns the sum of both.
    pub fn plus(self, other: VolumeCell) -> VolumeCell {
        VolumeCell {
            bytes: self.bytes.saturating_add(other.bytes),
            entries: self.entries.saturating_add(other.entries),
            chunks: self.chunks.saturating_add(other.chunks),
        }
    }
}

/// Adds up volumes: a scanning node adds its rows, and the coordinator adds the series of all nodes.
pub(crate) struct VolumeMerge {
    query: VolumeQuery,
    selector: Option<StreamMatcher>,
    groups: HashMap<Vec<(String, String)>, HashMap<u32, VolumeCell>>,
    groups_bytes: usize,
    cells: usize,
}

impl VolumeMerge {
    /// Starts with empty sums.
    pub(crate) fn new(query: &VolumeQuery) -> Self {
        let selector = query.selector.as_deref().and_then(|text| parse_selector(text).ok());
        Self { query: query.clone(), selector, groups: HashMap::new(), groups_bytes: 0, cells: 0 }
    }

    /// Adds rows, which must lie within the range. Only the lengths of their lines are used.
    pub(crate) fn add_rows(&mut self, rows: &Rows) -> Result<(), String> {
        for stream in &self.streams_of(rows) {
            let cells = self.cells_of(rows, stream);
            for group in groups_of(&stream.labels, &self.query.grouping) {
                self.add_cells(group, &cells)?;
            }
        }
        Ok(())
    }

    /// Subtracts the rows that the series have counted too often. Ignores those outside the range.
    pub(crate) fn subtract(&mut self, rows: &Rows) {
        let TimeRange { start, end } = self.query.range;
        for stream in &self.streams_of(rows) {
            let place =
                |border| stream.rows.start + rows.timestamps[stream.rows.clone()].partition_point(|it| *it < border);
            let cells = self.cells_of(rows, &StreamRows { rows: place(start)..place(end), ..stream.clone() });
            for group in groups_of(&stream.labels, &self.query.grouping) {
                let Some(sums) = self.groups.get_mut(&group) else { continue };
                for (step, cell) in &cells {
                    sums.entry(*step).and_modify(|sum| {
                        sum.bytes = sum.bytes.saturating_sub(cell.bytes);
                        sum.entries = sum.entries.saturating_sub(cell.entries);
                    });
                }
            }
        }
    }

    /// Returns the approximate memory of the sums.
    pub(crate) fn size_bytes(&self) -> usize {
        self.groups_bytes + self.cells * size_of::<(u32, VolumeCell)>()
    }

    /// Adds the series of a node.
    pub(crate) fn add_series(&mut self, series: Vec<VolumeSeries>) -> Result<(), String> {
        series.into_iter().try_for_each(|one| self.add_cells(one.group, &one.cells))
    }

    /// Returns the series, ordered by group.
    pub(crate) fn finish(self) -> Vec<VolumeSeries> {
        let series = self.groups.into_iter().map(|(group, cells)| {
            let mut cells: Vec<_> = cells.into_iter().collect();
            cells.sort_unstable_by_key(|(step, _)| *step);
            VolumeSeries { group, cells }
        });
        let mut series: Vec<_> = series.collect();
        series.sort_unstable_by(|a, b| a.group.cmp(&b.group));
        series
    }

    /// Returns the streams of `rows`. Records that a selector has matched by moved labels are grouped by these, too.
    fn streams_of(&self, rows: &Rows) -> Vec<StreamRows> {
        let selector = self.selector.as_ref().filter(|_| self.query.grouping != Grouping::Streams);
        let mut streams = Vec::with_capacity(rows.streams.len());
        for stream in &rows.streams {
            let sent = |row: usize| {
                let labels = Arc::new(as_sent(&stream.labels, rows.metadata_of(row))?);
                Some(StreamRows { labels, rows: row..row + 1 })
            };
            match selector.is_some_and(|selector| selector.is_open(&stream.labels)) {
                true => streams.extend(stream.rows.clone().filter_map(sent)),
                false => streams.push(stream.clone()),
            }
        }
        streams
    }

    fn add_cells(&mut self, group: Vec<(String, String)>, cells: &[(u32, VolumeCell)]) -> Result<(), String> {
        let groups = self.groups.len();
        let sums = match self.groups.entry(group) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(_) if groups >= GROUPS_MAX => {
                return Err(format!("more than {GROUPS_MAX} series match; narrow the selector or set targetLabels"));
            }
            Entry::Vacant(entry) => {
                self.groups_bytes += group_bytes(entry.key());
                entry.insert(HashMap::new())
            }
        };
        if self.groups_bytes > GROUPS_BYTES_MAX {
            let advice = "narrow the selector or set targetLabels";
            return Err(format!("the labels of all series take more than {GROUPS_BYTES_MAX} bytes; {advice}"));
        }
        for (step, cell) in cells {
            let before = sums.len();
            let sum = sums.entry(*step).or_default();
            *sum = sum.plus(*cell);
            self.cells += sums.len() - before;
        }
        if self.cells > CELLS_MAX {
            return Err(format!("the answer would have more than {CELLS_MAX} points; use a longer step"));
        }
        Ok(())
    }

    /// Returns the volume of a stream in each step. The rows of a stream are sorted by time.
    fn cells_of(&self, rows: &Rows, stream: &StreamRows) -> Vec<(u32, VolumeCell)> {
        let timestamps = &rows.timestamps[stream.rows.clone()];
        let mut cells = Vec::new();
        let mut from = 0;
        while let Some(first) = timestamps.get(from) {
            let (step, end) = self.query.step_of(*first);
            let to = from + timestamps[from..].partition_point(|time| end.is_none_or(|end| *time < end)).max(1);
            let (first, last) = (stream.rows.start + from, stream.rows.start + to - 1);
            let bytes = (rows.line_range(last).end - rows.line_range(first).start) as u64;
            cells.push((
                step,
                VolumeCell { bytes, entries: (first..=last).map(|row| rows.count_of(row)).sum(), chunks: 1 },
            ));
            from = to;
        }
        cells
    }
}

fn groups_of(labels: &Labels, grouping: &Grouping) -> Vec<Vec<(String, String)>> {
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    match grouping {
        Grouping::Streams => vec![labels.iter().map(owned).collect()],
        Grouping::Values(names) => {
            vec![labels.iter().filter(|(name, _)| names.iter().any(|wanted| wanted == name)).map(owned).collect()]
        }
        Grouping::Names(names) => {
            let wanted = |name: &str| names.as_ref().is_none_or(|names| names.iter().any(|other| other == name));
            let found = labels.iter().filter(|(name, _)| wanted(name));
            found.map(|(name, _)| vec![(name.to_owned(), String::new())]).collect()
        }
    }
}

/// Maximum groups in an answer, equal to the maximum number of streams that a node lists.
const GROUPS_MAX: usize = 100_000;
/// Maximum total size of the labels of all groups. A guess: 670 bytes per group if there are [`GROUPS_MAX`].
const GROUPS_BYTES_MAX: usize = 64 << 20;
/// Maximum points in an answer.
const CELLS_MAX: usize = 2 << 20;
/// Estimated size of an encoded point. Its four integers can take ten bytes each, but usually take less than half of
/// that.
const CELL_BYTES: usize = 20;
/// Maximum encoded size of two lengths: those of a label's name and of its value.
const LENGTHS_BYTES: usize = 6;

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(text: &str) -> Labels {
        let pair = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap();
            (name.to_owned(), value.to_owned())
        };
        Labels::new(text.split(',').map(pair))
    }

    /// Builds rows from the labels of each stream, and the timestamp and line length of each record.
    fn rows(streams: &[(&str, &[(i64, u32)])]) -> Rows {
        let mut rows = Rows::default();
        let mut end = 0;
        for (text, records) in streams {
            let start = rows.timestamps.len();
            for (time, length) in *records {
                rows.timestamps.push(Timestamp::from_nanos(*time));
                end += length;
                rows.line_ends.push(end);
            }
            rows.streams.push(StreamRows { labels: Arc::new(labels(text)), rows: start..rows.timestamps.len() });
        }
        rows
    }

    fn check(grouping: Grouping, step: Option<u64>, want: &[&str]) {
        let range = TimeRange { start: Timestamp::from_nanos(10), end: Timestamp::from_nanos(100) };
        let query = VolumeQuery { range, selector: None, step: step.map(Duration::from_nanos), grouping };
        let blocks = [
            rows(&[("app=a,env=x", &[(10, 1), (19, 2), (20, 4)]), ("app=b,env=x", &[(99, 8)])]),
            rows(&[("app=a,env=y", &[(10, 16)]), ("app=a,env=x", &[(20, 32)])]),
        ];
        let mut whole = VolumeMerge::new(&query);
        let mut merged = VolumeMerge::new(&query);
        for block in &blocks {
            whole.add_rows(block).unwrap();
            let mut part = VolumeMerge::new(&query);
            part.add_rows(block).unwrap();
            merged.add_series(part.finish()).unwrap();
        }
        let (whole, merged) = (whole.finish(), merged.finish());
        assert_eq!(whole, merged);
        let shown: Vec<String> = whole
            .iter()
            .map(|one| {
                let group: Vec<String> = one.group.iter().map(|(name, value)| format!("{name}={value}")).collect();
                let cells = one
                    .cells
                    .iter()
                    .map(|(step, cell)| format!(" {step}:{}b/{}e/{}c", cell.bytes, cell.entries, cell.chunks));
                group.join(",") + &cells.collect::<String>()
            })
            .collect();
        assert_eq!(shown, want);
    }

    #[test]
    fn the_coordinator_gets_the_same_volumes_as_a_node_with_all_rows() {
        let app = || vec!["app".to_owned()];
        check(
            Grouping::Streams,
            None,
            &["app=a,env=x 0:39b/4e/2c", "app=a,env=y 0:16b/1e/1c", "app=b,env=x 0:8b/1e/1c"],
        );
        check(Grouping::Values(app()), None, &["app=a 0:55b/5e/3c", "app=b 0:8b/1e/1c"]);
        check(Grouping::Values(app()), Some(10), &["app=a 0:19b/3e/2c 1:36b/2e/2c", "app=b 8:8b/1e/1c"]);
        check(Grouping::Names(Some(vec!["env".to_owned()])), None, &["env= 0:63b/6e/4c"]);
        check(Grouping::Names(None), None, &["app= 0:63b/6e/4c", "env= 0:63b/6e/4c"]);
        check(Grouping::Values(vec!["none".to_owned()]), None, &[" 0:63b/6e/4c"]);
    }

    #[test]
    fn the_total_size_of_group_labels_is_limited() {
        let range = TimeRange { start: Timestamp::from_nanos(0), end: Timestamp::from_nanos(100) };
        let query = VolumeQuery { range, selector: None, step: None, grouping: Grouping::Streams };
        let series = |number: usize| VolumeSeries {
            group: vec![("number".to_owned(), format!("{number:030000}"))],
            cells: vec![(0, VolumeCell::default())],
        };
        let half = || (0..GROUPS_BYTES_MAX / 60_000).map(series);
        let mut merge = VolumeMerge::new(&query);
        assert_eq!(merge.add_series(half().collect()), Ok(()));
        assert_eq!(merge.add_series(half().collect()), Ok(()), "known groups need no more memory");
        let others = (GROUPS_BYTES_MAX / 60_000..GROUPS_BYTES_MAX / 30_000 + 1).map(series);
        let refused = merge.add_series(others.collect()).unwrap_err();
        assert!(refused.contains("narrow the selector"), "{refused}");
    }
}
