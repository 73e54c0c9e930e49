//! The sampled lines as a table with one column for each field.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_base::record::metadata_pairs;

use super::keys::SHARED_NAME;
use super::numbers::parse;
use super::{FieldSource, Finding, Measure, Samples, Unit};

/// The lines of both sets, numbered in order of time.
pub(super) struct Table<'a> {
    /// The set of each line: 0 for the selection, 1 for the baseline.
    pub(super) sets: Vec<usize>,
    pub(super) columns: Vec<Column<'a>>,
}

/// A field.
#[derive(Default)]
pub(super) struct Column<'a> {
    pub(super) name: &'a str,
    /// The lines that have the field, in ascending order, and their values.
    pub(super) cells: Vec<(usize, &'a str)>,
    /// The source of each cell.
    pub(super) sources: Vec<FieldSource>,
}

impl<'a> Table<'a> {
    pub(super) fn new(samples: &'a Samples) -> Self {
        let mut lines: Vec<_> = (0..2).flat_map(|set| samples.0[set].lines().map(move |line| (set, line))).collect();
        lines.sort_by_key(|(_, line)| line.timestamp);
        let mut columns: BTreeMap<&str, Column<'_>> = BTreeMap::new();
        for (at, (_, line)) in lines.iter().enumerate() {
            for (source, pairs) in &line.fields {
                for (name, value) in metadata_pairs(pairs) {
                    if columns.len() < COLUMNS_MAX || columns.contains_key(name) {
                        columns.entry(name).or_insert(Column { name, ..Column::default() }).add(*source, at, value);
                    }
                }
            }
        }
        columns.retain(|name, column| *name != SHARED_NAME && (!is_clock(name) || column.is_time_taken()));
        Self { sets: lines.iter().map(|(set, _)| *set).collect(), columns: columns.into_values().collect() }
    }

    /// Returns the names of the fields.
    pub(super) fn names(&self) -> BTreeSet<&'a str> {
        self.columns.iter().map(|column| column.name).collect()
    }

    /// Returns how many of these lines belong to each set.
    pub(super) fn count(&self, lines: impl Iterator<Item = usize>) -> [usize; 2] {
        let mut counts = [0; 2];
        lines.for_each(|line| counts[self.sets[line]] += 1);
        counts
    }
}

impl<'a> Column<'a> {
    fn add(&mut self, source: FieldSource, line: usize, value: &'a str) {
        if self.cells.last().is_none_or(|(last, _)| *last != line) {
            self.sources.push(source);
            self.cells.push((line, value));
        }
    }

    /// Returns whether this is a field `time` that says how long something has taken.
    fn is_time_taken(&self) -> bool {
        let is_short = |value: &str| parse(value, Unit::None).is_some_and(|number| number < TIME_TAKEN_MAX);
        let taken = self.cells.iter().filter(|(_, value)| is_short(value) || parse(value, Unit::Seconds).is_some());
        self.name.eq_ignore_ascii_case("time") && 2 * taken.count() > self.cells.len()
    }

    /// Returns the lines of each value.
    pub(super) fn values(&self) -> BTreeMap<&'a str, Vec<usize>> {
        let mut values: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (line, value) in self.cells.iter().filter(|(_, value)| !value.is_empty()) {
            values.entry(value).or_default().push(*line);
        }
        values
    }

    /// Returns a finding about this field.
    pub(super) fn finding(&self, measure: Measure, [selection, baseline]: [f64; 2], score: f64) -> Finding {
        let is_meant = |found: &str| if let Measure::Value { value } = &measure { value == found } else { true };
        let cells = self.cells.iter().zip(&self.sources).filter(|((_, value), _)| is_meant(value));
        let (field, sources) = (self.name.to_owned(), cells.map(|(_, source)| *source).collect());
        let (besides, with) = Default::default();
        Finding { field, sources, change: None, measure, selection, baseline, besides, score, with }
    }
}

/// Returns whether a field has the time of the line. Such fields differ between any two time ranges.
pub(super) fn is_clock(name: &str) -> bool {
    CLOCKS.iter().any(|clock| name.trim_matches('_').eq_ignore_ascii_case(clock))
}

const CLOCKS: &[&str] = &["ts", "time", "timestamp", "date", "datetime", "asctime", "time_local", "observed_timestamp"];
/// Greater numbers in a field `time` are points in time, such as 20261227.
const TIME_TAKEN_MAX: f64 = 1e7;
/// Maximum fields. Those that first occur in later lines are ignored. A guess.
pub(super) const COLUMNS_MAX: usize = 50_000;
