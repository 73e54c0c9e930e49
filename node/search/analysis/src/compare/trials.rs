//! Lists the statistical tests of one field against its profile, and judges them.

use std::collections::{BTreeMap, BTreeSet};

use super::cells::{BOOLEANS, Cell, Cells, count_values, numbers_of, twin};
use super::choice::is_counter;
use super::findings::{FINDINGS_PER_FIELD_MAX, OCCURRENCES_MIN};
use super::numbers::{EDGES, quantile, telling_percentile};
use super::profile::{Histogram, Part, Shape, Unusual, bins, entry};
use super::statistics::Criteria;
use super::{Change, FieldSource, Finding, LARGE, LINES_MIN, Measure};

/// The tests of one field.
pub(super) struct Trials<'a> {
    field: &'a str,
    sources: BTreeSet<FieldSource>,
    trials: Vec<Trial>,
    /// Whether the field has ids, times, a counter or mostly rare texts, so that its tests cannot show that it is unchanged.
    pub(super) is_unique: bool,
}

struct Trial {
    change: Change,
    measure: Measure,
    /// The measurements of the selection and of the baseline.
    measurements: [f64; 2],
    bins: Vec<[usize; 2]>,
    /// Whether it is reported only if no other one explains it. A value that gains makes all others lose.
    is_fallback: bool,
    /// The usual numbers that it leaves out.
    besides: Vec<f64>,
}

impl<'a> Trials<'a> {
    pub(super) fn new(field: &'a str, selection: &Cells<'_>, baseline: &Part) -> Self {
        let (cells, known) = (selection.of(field), baseline.fields.get(field));
        let sources = cells.iter().map(|cell| cell.source).collect();
        let mut all = Self { field, sources, trials: Vec::new(), is_unique: false };
        let present = [cells.len(), known.map_or(0, |known| known.present)];
        let change = match present {
            [0, _] => Change::MissingField,
            [_, 0] => Change::NewField,
            [now, before] if now * baseline.lines < before * selection.lines => Change::MoreMissing,
            [_, _] => Change::Shift,
        };
        all.add(change, Measure::Presence, present, [selection.lines, baseline.lines]);
        let Some(known) = known.filter(|_| present[0].min(present[1]) >= LINES_MIN) else { return all };
        match &known.shape {
            Shape::Unique => all.is_unique = true,
            Shape::Numbers(histogram) => all.add_numbers(cells, histogram),
            Shape::Values { counts, rare_max } => all.add_values(cells, (counts, *rare_max), present),
        }
        if let Some(unusual) = &known.unusual {
            all.add_unusual(cells, unusual, present);
        }
        if !all.is_unique && !are_booleans(cells, &known.shape) {
            let numeric = cells.iter().filter(|cell| cell.number.is_some()).count();
            // A field such as `size` with the values 1, 2 and `many` has no type.
            if 10 * known.numeric.min(known.present - known.numeric) < known.present {
                all.add(Change::ChangedType, Measure::Numeric, [numeric, known.numeric], present);
            }
        }
        all.is_unique |= known.shape.is_sparse(known.present);
        all
    }

    /// Returns the number of tests.
    pub(super) fn count(&self) -> usize {
        self.trials.len()
    }

    /// Returns the differences above the threshold, and the new or missing values below it. Chance explains neither.
    pub(super) fn judge(self, criteria: Criteria) -> [Vec<Finding>; 2] {
        let significant = Criteria { threshold: 0.0, ..criteria };
        let mut found: Vec<_> = self
            .trials
            .into_iter()
            .filter_map(|it| Some((significant.judge(&it.bins)?.max(it.score_min()), it)))
            .collect();
        found.sort_by(|(one, _), (other, _)| other.total_cmp(one));
        let (mut major, mut minor): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|(score, _)| *score > criteria.threshold);
        minor.retain(|(_, trial)| trial.change != Change::Shift);
        if major.iter().any(|(_, trial)| trial.change == Change::ChangedType) {
            major.retain(|(_, trial)| trial.measure == Measure::Presence || trial.change == Change::ChangedType);
            minor.clear();
        }
        let mut is_explained = false;
        [major, minor].map(|mut trials| {
            is_explained |= trials.iter().any(|(_, trial)| !trial.is_fallback && trial.measure != Measure::Presence);
            trials.retain(|(_, trial)| !trial.is_fallback || !std::mem::replace(&mut is_explained, true));
            let findings = trials.into_iter().map(|(score, Trial { change, measure, measurements, besides, .. })| {
                let ([selection, baseline], field, sources) =
                    (measurements, self.field.to_owned(), self.sources.clone());
                let (change, with) = (Some(change), Vec::new());
                Finding { field, sources, change, measure, selection, baseline, besides, score, with }
            });
            findings.take(FINDINGS_PER_FIELD_MAX).collect()
        })
    }

    /// Adds the test of a share.
    fn add(&mut self, change: Change, measure: Measure, counts: [usize; 2], totals: [usize; 2]) {
        let measurements = shares(counts, totals);
        let bins = vec![counts, [totals[0] - counts[0], totals[1] - counts[1]]];
        let is_loss = matches!(measure, Measure::Value { .. }) && measurements[0] < measurements[1];
        self.trials.push(Trial {
            change,
            measure,
            measurements,
            bins,
            is_fallback: is_loss && change == Change::Shift,
            besides: Vec::new(),
        });
    }

    fn add_numbers(&mut self, cells: &[Cell<'_>], known: &Histogram) {
        let numbers = numbers_of(cells, known.unit);
        self.is_unique = known.is_counter && is_counter(&numbers);
        if self.is_unique {
            return;
        }
        let totals = [numbers.len(), known.bins.iter().sum()];
        // Durations in place of plain numbers, or the reverse.
        let others = cells.iter().filter(|cell| cell.number.is_some()).count() - totals[0];
        if others > totals[0] {
            self.add(Change::ChangedType, Measure::Unknown, [others, 0], [cells.len(), totals[1]]);
        }
        if totals[0] >= LINES_MIN {
            self.add_histogram(numbers, known);
        }
    }

    /// Adds the tests of the numbers besides the usual ones. Even a few of them can show a new scale, and so can
    /// none, if a division has rounded them all to 0.
    fn add_unusual(&mut self, cells: &[Cell<'_>], Unusual { besides, histogram }: &Unusual, present: [usize; 2]) {
        let (besides, first) = (Vec::from_iter(besides.iter().map(|usual| usual.0)), self.trials.len());
        let mut numbers = numbers_of(cells, histogram.unit);
        let has_numbers = !numbers.is_empty();
        numbers.retain(|number| !besides.contains(number));
        if !numbers.is_empty() {
            self.add_histogram(numbers, histogram);
        } else if has_numbers && histogram.range[0] != histogram.range[1] {
            // A single other number is a flag, such as that of an error, and vanishes like any rare category.
            self.add(Change::VanishedValue, Measure::Presence, [0, histogram.bins.iter().sum()], present);
        }
        for trial in &mut self.trials[first..] {
            (trial.is_fallback, trial.besides) = (true, besides.clone());
        }
    }

    fn add_histogram(&mut self, mut numbers: Vec<f64>, known: &Histogram) {
        let (totals, unit) = ([numbers.len(), known.bins.iter().sum()], known.unit);
        numbers.sort_by(f64::total_cmp);
        let [min, max] = known.range.map(|end| end.0);
        let outside = numbers.iter().filter(|number| !(min..=max).contains(*number)).count();
        self.add(Change::OutOfRange, Measure::Outside { min, max, unit }, [outside, 0], totals);
        let at = |percentile| {
            let edge = EDGES.iter().position(|edge| *edge == percentile).expect("all shown percentiles are edges");
            [quantile(&numbers, percentile), known.edges[edge].0]
        };
        let percentile = telling_percentile(at);
        self.trials.push(Trial {
            change: Change::Shift,
            measure: Measure::Numbers { percentile, unit },
            measurements: at(percentile),
            bins: bins(&known.edges, &numbers).into_iter().zip(known.bins).map(<[usize; 2]>::from).collect(),
            is_fallback: false,
            besides: Vec::new(),
        });
    }

    fn add_values(
        &mut self,
        cells: &[Cell<'_>],
        (known, rare_max): (&BTreeMap<String, usize>, usize),
        totals: [usize; 2],
    ) {
        let mut listed: BTreeMap<&String, (String, [usize; 2])> =
            known.iter().map(|(key, count)| (key, (key.clone(), [0, *count]))).collect();
        let mut rest = [totals[0], totals[1] - known.values().sum::<usize>()];
        // Among many rare values, some are listed by chance. They would then seem to lose.
        let is_nearly_whole = 20 * rest[1] <= totals[1];
        for (value, count) in count_values(cells) {
            if let Some((shown, counts)) = entry(known, &value).and_then(|(key, _)| listed.get_mut(key)) {
                (*shown, counts[0]) = (value.into_owned(), counts[0] + count);
                rest[0] -= count;
            } else if count >= OCCURRENCES_MIN && count * totals[1] > rare_max * totals[0] {
                // The baseline has the value at most `rare_max` times.
                let change = if rare_max < OCCURRENCES_MIN { Change::NewValue } else { Change::Shift };
                self.add(change, Measure::Value { value: value.into_owned() }, [count, rare_max], totals);
            }
        }
        for (value, counts) in listed.values().filter(|(_, counts)| is_nearly_whole || counts[1] > 2 * rare_max) {
            let change = if counts[0] == 0 { Change::VanishedValue } else { Change::Shift };
            self.add(change, Measure::Value { value: value.clone() }, *counts, totals);
        }
        if is_nearly_whole {
            let values = listed.into_values().map(|(value, counts)| (Measure::Value { value }, counts));
            self.add_distribution(values.chain([(Measure::Unknown, rest)]).collect(), totals);
        }
    }

    /// Adds the test of all values together, which finds many small changes. It shows the value that has gained the most.
    fn add_distribution(&mut self, values: Vec<(Measure, [usize; 2])>, totals: [usize; 2]) {
        let bins = values.iter().map(|(_, counts)| *counts).collect();
        let values = values.into_iter().map(|(measure, counts)| (measure, shares(counts, totals)));
        let largest = values.max_by(|(_, one), (_, other)| (one[0] - one[1]).total_cmp(&(other[0] - other[1])));
        let (measure, measurements) = largest.expect("the last entry is that of the unknown values");
        let change = if measure == Measure::Unknown { Change::NewValue } else { Change::Shift };
        self.trials.push(Trial { change, measure, measurements, bins, is_fallback: true, besides: Vec::new() });
    }
}

impl Trial {
    /// Returns the least score. If all rare numbers are gone, that is a large change of these, however few lines had them.
    fn score_min(&self) -> f64 {
        if self.change == Change::VanishedValue && !self.besides.is_empty() { LARGE } else { 0.0 }
    }
}

/// Returns whether both sets have only booleans, which may be words in one and numbers in the other.
fn are_booleans(cells: &[Cell<'_>], known: &Shape) -> bool {
    let Shape::Values { counts, .. } = known else { return false };
    let booleans = BTreeSet::from_iter(BOOLEANS.iter().filter_map(|boolean| entry(counts, boolean)));
    booleans.len() == counts.len() && !counts.is_empty() && cells.iter().all(|cell| twin(&cell.value()).is_some())
}

fn shares(counts: [usize; 2], totals: [usize; 2]) -> [f64; 2] {
    [0, 1].map(|set| counts[set] as f64 / totals[set] as f64)
}
