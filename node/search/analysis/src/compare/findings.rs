//! Tests all fields and values, combines the differences that describe the same lines, and ranks them.

use std::cmp::Reverse;

use super::columns::{Column, Table};
use super::numbers::Numbers;
use super::statistics::Criteria;
use super::{Finding, LINES_MIN, Measure};

/// Returns the differences between the sets, largest first.
pub(super) fn find(table: &Table<'_>, threshold: f64) -> Vec<Finding> {
    let (mut columns, mut unusual) = (Vec::new(), Vec::new());
    for column in &table.columns {
        let numbers = Numbers::of(column);
        unusual.extend(numbers.as_ref().and_then(|numbers| Some((column, numbers.unusual(table, column)?))));
        columns.push((column, numbers.filter(|numbers| !numbers.are_categories(column))));
    }
    let features: Vec<_> = columns.iter().flat_map(|(column, numbers)| features(column, numbers.as_ref())).collect();
    let numeric = columns.iter().filter_map(|(column, numbers)| Some((*column, numbers.as_ref()?)));
    let criteria = Criteria { threshold, tests: features.len() + numeric.clone().count() + unusual.len() };
    let totals = table.count(0..table.sets.len());
    let differences = features.into_iter().filter_map(|(column, measure, lines)| {
        let counts = table.count(lines.iter().copied());
        let score = criteria.judge(&bins(counts, totals))?;
        let shares = [0, 1].map(|set| counts[set] as f64 / totals[set] as f64);
        Some(Difference { finding: column.finding(measure, shares, score), lines })
    });
    let mut findings = combine(table, differences.collect(), criteria);
    findings.extend(numeric.filter_map(|(column, numbers)| numbers.compare(table, column, criteria)));
    for (column, numbers) in &unusual {
        if findings.iter().flat_map(|it| it.with.iter().chain([it])).all(|finding| finding.field != column.name) {
            findings.extend(numbers.compare(table, column, criteria));
        }
    }
    findings.sort_by(|one, other| other.score.total_cmp(&one.score));
    findings.truncate(FINDINGS_MAX);
    findings
}

/// Returns the values of a field that are frequent enough to test, and its presence, each with its lines.
fn features<'a>(column: &'a Column<'a>, numbers: Option<&Numbers>) -> Vec<(&'a Column<'a>, Measure, Vec<usize>)> {
    let values =
        column.values().into_iter().filter(|(value, _)| numbers.is_none_or(|numbers| !numbers.includes(value)));
    let values = values.map(|(value, lines)| (column, Measure::Value { value: value.to_owned() }, lines));
    let presence = (column, Measure::Presence, column.cells.iter().map(|(line, _)| *line).collect());
    values.chain([presence]).filter(|(_, _, lines)| lines.len() >= OCCURRENCES_MIN).collect()
}

/// Returns the histogram of the lines with and without a feature.
fn bins(counts: [usize; 2], totals: [usize; 2]) -> [[usize; 2]; 2] {
    [counts, [totals[0] - counts[0], totals[1] - counts[1]]]
}

/// Groups differences on the same lines, and drops those that follow from larger ones.
fn combine(table: &Table<'_>, mut differences: Vec<Difference>, criteria: Criteria) -> Vec<Finding> {
    differences.sort_by_key(Difference::rank);
    let mut groups: Vec<Difference> = Vec::new();
    let mut is_explained = vec![false; table.sets.len()];
    for difference in differences.into_iter().take(DIFFERENCES_MAX) {
        if let Some(group) = groups.iter_mut().find(|group| group.has_lines_of(table, &difference)) {
            group.add(difference.finding);
            continue;
        }
        if difference.is_increase() && difference.finding.measure != Measure::Presence {
            difference.lines.iter().for_each(|line| is_explained[*line] = true);
        } else if !difference.remains_without(table, &is_explained, criteria) {
            continue;
        }
        let of_field = groups.iter().filter(|group| group.finding.field == difference.finding.field).count();
        if of_field < FINDINGS_PER_FIELD_MAX && groups.len() < FINDINGS_MAX {
            groups.push(difference);
        }
    }
    groups.into_iter().map(|group| group.finding).collect()
}

/// A finding about a share of lines, and these lines in ascending order.
struct Difference {
    finding: Finding,
    lines: Vec<usize>,
}

impl Difference {
    /// Sorts values before presences, and then by score. Increases count double, so that "more errors" comes before
    /// "fewer successes" and explains it. Among equals, long values tell the most.
    fn rank(&self) -> impl Ord + use<> {
        let length = if let Measure::Value { value } = &self.finding.measure { value.len() } else { 0 };
        let weight = if self.is_increase() { 2e6 } else { 1e6 };
        Reverse((length > 0, (self.finding.score * weight) as u64, length))
    }

    fn is_increase(&self) -> bool {
        self.finding.selection > self.finding.baseline
    }

    /// Returns whether both have nearly the same lines in the set where they are more frequent.
    fn has_lines_of(&self, table: &Table<'_>, other: &Self) -> bool {
        if self.is_increase() != other.is_increase() {
            return false;
        }
        let set = usize::from(!self.is_increase());
        let shared =
            table.count(other.lines.iter().copied().filter(|line| self.lines.binary_search(line).is_ok()))[set];
        let either = table.count(self.lines.iter().chain(&other.lines).copied())[set] - shared;
        shared as f64 >= SIMILARITY_MIN * either as f64
    }

    fn add(&mut self, finding: Finding) {
        let is_named = self.finding.with.iter().chain([&self.finding]).any(|other| other.field == finding.field);
        if !is_named && self.finding.with.len() < WITH_MAX {
            self.finding.with.push(finding);
        }
    }

    /// Returns whether the sets also differ without the explained lines, or too few lines are left to tell. A flood of
    /// errors lowers the share of everything else, which is not worth a finding.
    fn remains_without(&self, table: &Table<'_>, is_explained: &[bool], criteria: Criteria) -> bool {
        let totals = table.count((0..table.sets.len()).filter(|line| !is_explained[*line]));
        let counts = table.count(self.lines.iter().copied().filter(|line| !is_explained[*line]));
        let is_increase = counts[0] * totals[1] > counts[1] * totals[0];
        totals[0] < LINES_MIN || (is_increase == self.is_increase() && criteria.judge(&bins(counts, totals)).is_some())
    }
}

/// Minimum lines with a value, in both sets together. Rarer values, such as request ids, are not tested.
pub(super) const OCCURRENCES_MIN: usize = 5;
/// Minimum Jaccard similarity of the lines of two differences that form one finding. A guess.
const SIMILARITY_MIN: f64 = 0.8;
/// Maximum differences to combine. The smallest ones are left out.
const DIFFERENCES_MAX: usize = 500;
/// Maximum findings. The smallest ones are left out.
pub(super) const FINDINGS_MAX: usize = 30;
/// Maximum findings about the values of one field, so that a field such as `pod` cannot displace all others.
pub(super) const FINDINGS_PER_FIELD_MAX: usize = 5;
/// Maximum further differences in a finding. The smallest ones are left out.
const WITH_MAX: usize = 10;
