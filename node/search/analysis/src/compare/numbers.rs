//! Recognises fields that measure something, and compares their distributions.

use logmesh_template::units::{byte_size, label_duration};

use super::cells::is_missing;
use super::columns::{Column, Table};
use super::statistics::Criteria;
use super::{Finding, LINES_MIN, Measure, Unit};

/// The numbers of a field.
pub(super) struct Numbers {
    unit: Unit,
    /// The lines in order of time, and their numbers.
    cells: Vec<(usize, f64)>,
    /// The usual numbers that `cells` leaves out.
    besides: Vec<f64>,
}

impl Numbers {
    /// Returns the other numbers of a field that mostly has a few [usual ones](usual_numbers), or all numbers of a rare field
    /// that counts as categories. Their shares of all lines are too small to show a change.
    pub(super) fn unusual(&self, table: &Table<'_>, column: &Column<'_>) -> Option<Self> {
        let is_rare = 10 * self.cells.len() < table.sets.len() && self.are_categories(column);
        let besides = if is_rare { Vec::new() } else { usual_numbers(&self.sorted(|_| true))? };
        let cells = Vec::from_iter(self.cells.iter().copied().filter(|(_, number)| !besides.contains(number)));
        (cells.len() >= 2 * LINES_MIN).then_some(Self { unit: self.unit, cells, besides })
    }

    /// Returns whether the numbers are so few that they are compared one by one.
    pub(super) fn are_categories(&self, column: &Column<'_>) -> bool {
        self.unit == Unit::None && column.values().len() <= CATEGORIES_MAX
    }

    /// Returns the numbers if more than half of the values are numbers of one unit. Returns `None` for codes and ids.
    pub(super) fn of(column: &Column<'_>) -> Option<Self> {
        let last_word = column.name.rsplit('_').next().unwrap_or_default().to_ascii_lowercase();
        if CODES.contains(&last_word.as_str()) || column.name.ends_with("Id") || column.name.ends_with("Code") {
            return None;
        }
        let present = column.cells.iter().filter(|(_, value)| !is_missing(value)).count();
        [Unit::None, Unit::Seconds, Unit::Bytes].into_iter().find_map(|unit| {
            let cells = column.cells.iter().filter_map(|(line, value)| Some((*line, parse(value, unit)?)));
            let numbers = Self { unit, cells: cells.collect(), besides: Vec::new() };
            (2 * numbers.cells.len() > present).then_some(numbers)
        })
    }

    /// Returns whether this value of the field is one of the numbers.
    pub(super) fn includes(&self, value: &str) -> bool {
        parse(value, self.unit).is_some()
    }

    /// Returns a finding if the distributions differ.
    pub(super) fn compare(&self, table: &Table<'_>, column: &Column<'_>, criteria: Criteria) -> Option<Finding> {
        let all = self.sorted(|_| true);
        let sets = [0, 1].map(|set| self.sorted(|line| table.sets[line] == set));
        if sets.iter().any(|set| set.len() < LINES_MIN) || self.is_counter() {
            return None;
        }
        let edges = EDGES.map(|percentile| quantile(&all, percentile));
        let mut bins = [[0; 2]; EDGES.len() + 1];
        for (line, number) in &self.cells {
            bins[edges.partition_point(|edge| edge < number)][table.sets[*line]] += 1;
        }
        let score = criteria.judge(&bins)?;
        let percentile = telling_percentile(|percentile| sets.each_ref().map(|set| quantile(set, percentile)));
        let measure = Measure::Numbers { percentile, unit: self.unit };
        let finding = column.finding(measure, sets.map(|set| quantile(&set, percentile)), score);
        Some(Finding { besides: self.besides.clone(), ..finding })
    }

    fn sorted(&self, includes: impl Fn(usize) -> bool) -> Vec<f64> {
        let mut numbers: Vec<f64> = self.cells.iter().filter(|cell| includes(cell.0)).map(|cell| cell.1).collect();
        numbers.sort_by(f64::total_cmp);
        numbers
    }

    /// Returns whether nine of ten changes are increases, as with clocks and sequence numbers. Such fields differ between
    /// any two time ranges.
    fn is_counter(&self) -> bool {
        let rises = self.cells.windows(2).filter(|pair| pair[0].1 < pair[1].1).count();
        let falls = self.cells.windows(2).filter(|pair| pair[0].1 > pair[1].1).count();
        self.unit == Unit::None && rises > LINES_MIN.max(9 * falls)
    }
}

pub(super) fn parse(value: &str, unit: Unit) -> Option<f64> {
    match unit {
        Unit::None => value.parse().ok().filter(|number: &f64| number.is_finite()),
        Unit::Seconds => label_duration(value).map(|duration| duration.as_seconds()),
        Unit::Bytes => Some(value).filter(|value| value.ends_with('B')).and_then(byte_size).map(|bytes| bytes as f64),
    }
}

/// Returns the first of [`SHOWN`] whose relative change is at least half of the largest. `at` returns a percentile of both
/// sets.
pub(super) fn telling_percentile(at: impl Fn(u8) -> [f64; 2]) -> u8 {
    let change = |percentile| {
        let [one, other] = at(percentile);
        (one - other).abs() / (one.abs() + other.abs()).max(f64::MIN_POSITIVE)
    };
    let largest = SHOWN.into_iter().map(change).fold(0.0, f64::max);
    SHOWN.into_iter().find(|percentile| change(*percentile) >= largest / 2.0).unwrap_or(SHOWN[0])
}

/// Returns the numbers that each make up a fifth of all, such as 0 or a default, if together they make up half.
pub(super) fn usual_numbers(sorted: &[f64]) -> Option<Vec<f64>> {
    let runs = Vec::from_iter(sorted.chunk_by(|one, next| one == next).filter(|run| 5 * run.len() >= sorted.len()));
    let is_half = 2 * runs.iter().map(|run| run.len()).sum::<usize>() >= sorted.len();
    is_half.then(|| runs.iter().map(|run| run[0] + 0.0).collect())
}

pub(super) fn quantile(sorted: &[f64], percentile: u8) -> f64 {
    sorted[(sorted.len() - 1) * usize::from(percentile) / 100]
}

/// The percentiles between the bins: the customary deciles, and more at the ends, where outliers are.
pub(super) const EDGES: [u8; 12] = [1, 10, 20, 30, 40, 50, 60, 70, 80, 90, 95, 99];
/// The percentiles that a finding can show, in order of preference.
const SHOWN: [u8; 5] = [50, 90, 10, 99, 1];
/// Maximum distinct plain numbers that are compared one by one. More are compared by distribution. A guess.
pub(super) const CATEGORIES_MAX: usize = 12;
/// The last words of names of fields whose numbers have no order.
const CODES: &[&str] = &["id", "pid", "uid", "user", "status", "code", "errno", "port", "version", "line"];
