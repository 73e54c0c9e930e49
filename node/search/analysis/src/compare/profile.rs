//! Summarises a set of lines in a few kilobytes, so that it can serve as a baseline when the lines are gone. A profile has no
//! line, and no text that occurs in fewer than [`OCCURRENCES_MIN`] lines. Nodes store its JSON, so its form
//! may only gain fields with defaults.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use logmesh_logql::FIELDS_MAX;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use super::cells::{Cell, Cells, count_values, numbers_of, twin};
use super::choice::{Choice, is_code, is_counter, is_id_or_time};
use super::columns::{Table, is_clock};
use super::file::File;
use super::findings::OCCURRENCES_MIN;
use super::numbers::{CATEGORIES_MAX, EDGES, quantile, usual_numbers};
use super::units::{Activity, Observations};
use super::{GROUPS_MAX, LINES_MIN, Outline, Repetition, Samples, SetSize, Unit};

/// The distributions of the fields of a set, and of its largest groups.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Profile {
    /// The size of the set.
    pub size: SetSize,
    /// The field whose values are the groups.
    pub each: Option<String>,
    /// Whether the lines come from a file. It lacks the other fields of logs, and logs lack its ids.
    pub is_file: bool,
    /// The beginning that the columns of the file have in the logs.
    #[serde(default)]
    pub(super) prefix: String,
    /// An id that repeats, if it was saved without a unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repetition: Option<Repetition>,
    /// The activity of its units, if it was saved with one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) activity: Option<Activity>,
    pub(super) choice: Choice,
    pub(super) whole: Part,
    pub(super) groups: BTreeMap<String, Part>,
}

/// All lines of a set, or those of one group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) lines: usize,
    pub(super) fields: BTreeMap<String, Field>,
}

/// The distribution of a field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Field {
    /// Number of lines with a value.
    pub(super) present: usize,
    /// Number of lines with a number.
    pub(super) numeric: usize,
    pub(super) shape: Shape,
    /// The other numbers of a field that mostly has a few usual ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unusual: Option<Unusual>,
}

/// The rare numbers of a field. A change of their scale concerns too few lines to show in the whole distribution.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Unusual {
    /// The usual numbers, which the histogram leaves out.
    pub(super) besides: Vec<Exact>,
    pub(super) histogram: Histogram,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Shape {
    /// Ids or times. Their values say nothing about other lines.
    Unique,
    Numbers(Histogram),
    Values {
        /// The most frequent values.
        counts: BTreeMap<String, usize>,
        /// The count of the most frequent value that is left out.
        rare_max: usize,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Histogram {
    pub(super) unit: Unit,
    pub(super) range: [Exact; 2],
    /// The percentiles [`EDGES`].
    pub(super) edges: [Exact; EDGES.len()],
    pub(super) bins: [usize; EDGES.len() + 1],
    pub(super) is_counter: bool,
}

/// A number that is stored as text, because reading a number of JSON can change its last bit.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct Exact(pub(super) f64);

impl Profile {
    /// Summarises the selection of `samples`, to save it. Fails if no comparison could use it, or if a name matches no field.
    pub fn of_selection(
        samples: &Samples,
        choice: Choice,
        each: Option<String>,
    ) -> Result<(Self, Vec<Outline>), String> {
        Self::of_samples(samples, choice, each)?.checked(&Table::new(samples).names())
    }

    /// Like [`Profile::of_selection`], for the JSON lines of a file whose fields begin with `prefix` in the logs.
    pub fn of_file(
        text: &[u8],
        prefix: &str,
        choice: Choice,
        each: Option<String>,
    ) -> Result<(Self, Vec<Outline>), String> {
        let file = File { text, prefix };
        let names = file.names()?;
        let names = names.iter().map(String::as_str).collect();
        let each = each.map(|each| choice.known_name(prefix, &each, &names));
        let choice = choice.with_prefix(prefix, &names).or_all_of(prefix);
        let samples =
            file.sample(|name| choice.allows(name) || each.as_deref() == Some(name) || choice.is_unit(name))?;
        let profile = Self::of_samples(&samples, choice, each)?;
        if profile.fields() > FIELDS_MAX {
            return Err(format!(
                "the file has {} columns, and queries read only {FIELDS_MAX} fields of a line; choose some with --fields \
                 or --ignore",
                profile.fields()
            ));
        }
        Self { is_file: true, prefix: prefix.to_owned(), ..profile }.checked(&names)
    }

    fn of_samples(samples: &Samples, choice: Choice, each: Option<String>) -> Result<Self, String> {
        let observed = Observations::new(samples, &choice);
        if let Some(unmatched) = &observed.unmatched {
            return Err(unmatched.to_string());
        }
        let table = Table::new(&observed.samples);
        let repetition = observed.repetition(&table, &choice);
        let activity = choice.unit().map(|_| observed.activities[0].clone());
        Ok(Self { repetition, activity, ..Self::new(&table, (0, samples.sizes()[0]), choice, each) })
    }

    fn checked(self, names: &BTreeSet<&str>) -> Result<(Self, Vec<Outline>), String> {
        if self.size.examined < LINES_MIN as u64 {
            return Err(format!("there are {} lines; a baseline needs at least {LINES_MIN}", self.size.examined));
        }
        if let Some((unit, units)) = self.units().filter(|(_, units)| *units < LINES_MIN) {
            return Err(format!("{unit} has {units} values; a baseline needs at least {LINES_MIN} units"));
        }
        let read = names.iter().copied().filter(|name| !is_clock(name) || self.whole.fields.contains_key(*name));
        let unmatched = self.choice.unmatched(&read.collect(), self.each.as_deref());
        if !unmatched.is_empty() {
            return Err(Vec::from_iter(unmatched.iter().map(ToString::to_string)).join(" "));
        }
        if self.fields() == 0 {
            return Err("the lines have no field to compare; check --fields and --ignore".to_owned());
        }
        if let Some(each) = self.each.as_ref().filter(|_| self.groups.is_empty()) {
            return Err(format!("no value of {each} has {LINES_MIN} lines; give --each a field with fewer values"));
        }
        let outlines = self.outlines(names);
        Ok((self, outlines))
    }

    /// Returns the names of the fields, including those that were left out by name.
    pub(super) fn names(&self) -> BTreeSet<&str> {
        self.whole.fields.keys().chain(&self.each).map(String::as_str).chain(self.choice.ignored()).collect()
    }

    pub(super) fn new(table: &Table<'_>, (set, size): (usize, SetSize), choice: Choice, each: Option<String>) -> Self {
        let (whole, groups) = Cells::read(table, set, each.as_deref());
        let mut groups: Vec<_> = groups.into_iter().filter(|(_, cells)| cells.lines >= LINES_MIN).collect();
        groups.sort_by_key(|(_, cells)| Reverse(cells.lines));
        let groups = groups.into_iter().take(GROUPS_MAX).map(|(name, cells)| (name, Part::new(&cells, &choice)));
        let (whole, groups) = (Part::new(&whole, &choice), groups.collect());
        let (prefix, repetition, activity) = Default::default();
        Self { size, each, is_file: false, prefix, repetition, activity, whole, groups, choice }
    }

    /// Returns the field with the unit and the number of units in the sample, if there is a unit.
    pub fn units(&self) -> Option<(&str, usize)> {
        Some((self.choice.unit()?, self.whole.lines))
    }

    /// Returns the number of fields.
    pub fn fields(&self) -> usize {
        self.whole.fields.len()
    }

    /// Returns the number of groups.
    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// Replaces all values and the names of groups by hashes. Comparisons find the same, but cannot name a vanished value.
    pub fn conceal(&mut self) {
        fn conceal<T>(map: &mut BTreeMap<String, T>) {
            *map = std::mem::take(map).into_iter().map(|(text, entry)| (concealed(&text), entry)).collect();
        }
        conceal(&mut self.groups);
        for field in self.groups.values_mut().chain([&mut self.whole]).flat_map(|part| part.fields.values_mut()) {
            if let Shape::Values { counts, .. } = &mut field.shape {
                conceal(counts);
            }
        }
    }
}

impl Part {
    fn new(cells: &Cells<'_>, choice: &Choice) -> Self {
        let wanted = cells.fields.iter().filter(|(name, _)| choice.allows(name) && !choice.is_deployment(name));
        let fields = wanted.map(|(name, cells)| {
            let is_unique = !choice.names(name) && is_id_or_time(name, cells);
            let shape = if is_unique { Shape::Unique } else { Shape::new(name, cells) };
            let numeric = cells.iter().filter(|cell| cell.number.is_some()).count();
            let unusual = Unusual::new(cells).filter(|_| !is_unique && !is_code(name));
            ((*name).to_owned(), Field { present: cells.len(), numeric, shape, unusual })
        });
        Self { lines: cells.lines, fields: fields.collect() }
    }
}

impl Shape {
    /// Returns whether most of the `present` values are too rare to be listed, so that a change among them goes unnoticed.
    pub(super) fn is_sparse(&self, present: usize) -> bool {
        matches!(self, Self::Values { counts, .. } if 2 * counts.values().sum::<usize>() < present)
    }

    fn new(name: &str, cells: &[Cell<'_>]) -> Self {
        if let Some(histogram) = Histogram::new(cells).filter(|_| !is_code(name)) {
            return Self::Numbers(histogram);
        }
        let mut counts: Vec<_> = count_values(cells).into_iter().collect();
        counts.sort_by_key(|(_, count)| Reverse(*count));
        let kept = counts.partition_point(|(_, count)| *count >= OCCURRENCES_MIN).min(VALUES_MAX);
        let rare_max = counts.get(kept).map_or(0, |(_, count)| *count);
        let counts = counts.into_iter().take(kept).map(|(value, count)| (value.into_owned(), count)).collect();
        Self::Values { counts, rare_max }
    }
}

impl Histogram {
    /// Returns `None` unless most values are numbers of one unit, with too many distinct ones for categories.
    fn new(cells: &[Cell<'_>]) -> Option<Self> {
        let (unit, mut numbers) = main_numbers(cells)?;
        let is_counter = is_counter(&numbers);
        numbers.sort_by(f64::total_cmp);
        if unit == Unit::None && numbers.chunk_by(|one, next| one == next).count() <= CATEGORIES_MAX {
            return None;
        }
        Some(Self { is_counter, ..Self::of_sorted(unit, &numbers) })
    }

    fn of_sorted(unit: Unit, numbers: &[f64]) -> Self {
        let point = |percentile| Exact(quantile(numbers, percentile));
        let (range, edges) = ([0, 100].map(point), EDGES.map(point));
        Self { unit, range, edges, bins: bins(&edges, numbers), is_counter: false }
    }
}

impl Unusual {
    fn new(cells: &[Cell<'_>]) -> Option<Self> {
        let (unit, mut numbers) = main_numbers(cells)?;
        numbers.sort_by(f64::total_cmp);
        let usual = usual_numbers(&numbers)?;
        numbers.retain(|number| !usual.contains(number));
        let besides = usual.into_iter().map(Exact).collect();
        (numbers.len() >= OCCURRENCES_MIN).then(|| Self { besides, histogram: Histogram::of_sorted(unit, &numbers) })
    }
}

/// Returns the numbers of the unit that most values have.
fn main_numbers(cells: &[Cell<'_>]) -> Option<(Unit, Vec<f64>)> {
    let mut units = [Unit::None, Unit::Seconds, Unit::Bytes].into_iter().map(|unit| (unit, numbers_of(cells, unit)));
    units.find(|(_, numbers)| 2 * numbers.len() > cells.len())
}

/// Counts the numbers between the edges.
pub(super) fn bins(edges: &[Exact; EDGES.len()], numbers: &[f64]) -> [usize; EDGES.len() + 1] {
    let mut bins = [0; EDGES.len() + 1];
    numbers.iter().for_each(|number| bins[edges.partition_point(|edge| edge.0 < *number)] += 1);
    bins
}

/// Returns the entry of a text, whether or not the profile is concealed. `true` is 1 and `false` is 0.
pub(super) fn entry<'a, T>(map: &'a BTreeMap<String, T>, text: &str) -> Option<(&'a String, &'a T)> {
    let is_concealed = map.keys().next().is_some_and(|key| key.starts_with(CONCEALED));
    let find =
        |text: &str| map.get_key_value(text).or_else(|| is_concealed.then(|| map.get_key_value(&concealed(text)))?);
    find(text).or_else(|| find(twin(text)?))
}

fn concealed(text: &str) -> String {
    match text.starts_with(CONCEALED) {
        true => text.to_owned(),
        false => format!("{CONCEALED}{:012x})", XxHash3_64::oneshot(text.as_bytes()) >> 16),
    }
}

impl From<Exact> for String {
    fn from(number: Exact) -> Self {
        format!("{:?}", number.0)
    }
}

impl TryFrom<String> for Exact {
    type Error = std::num::ParseFloatError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse().map(Self)
    }
}

/// The beginning of a concealed text.
const CONCEALED: &str = "(deleted ";
/// Maximum values of a field. Rarer ones are only counted together.
const VALUES_MAX: usize = 100;
