//! Reads the values of one set in a form that does not depend on the program that has written them, and divides the set into
//! groups.

use std::borrow::Cow;
use std::collections::BTreeMap;

use icu_normalizer::ComposingNormalizerBorrowed;
use logmesh_logql::{is_absent, usual_spelling};

use super::columns::{Column, Table};
use super::notation::{price, without_currency};
use super::{FieldSource, Unit, numbers};

/// The values of some lines.
#[derive(Default)]
pub(super) struct Cells<'a> {
    pub(super) lines: usize,
    /// The values of each field, in order of time.
    pub(super) fields: BTreeMap<&'a str, Vec<Cell<'a>>>,
}

/// A value.
#[derive(Clone, Copy)]
pub(super) struct Cell<'a> {
    /// Empty if the value is too long.
    pub(super) text: &'a str,
    pub(super) number: Option<(f64, Unit)>,
    pub(super) source: FieldSource,
}

impl<'a> Cells<'a> {
    /// Returns all lines of a set, and those of each value of the field `each`.
    pub(super) fn read(table: &Table<'a>, set: usize, each: Option<&str>) -> (Self, BTreeMap<String, Self>) {
        let mut whole = Self { lines: table.count(0..table.sets.len())[set], ..Self::default() };
        let mut names: BTreeMap<Cow<'_, str>, usize> = BTreeMap::new();
        let (mut groups, mut group_of) = (Vec::<Self>::new(), vec![None; table.sets.len()]);
        let cells = |at: usize| {
            let column = &table.columns[at];
            let of_set =
                column.cells.iter().zip(&column.sources).filter(move |((line, _), _)| table.sets[*line] == set);
            let has_codes = has_codes(column);
            let present = of_set.filter(move |((_, text), _)| !is_missing(text) || (has_codes && *text == "NA"));
            present.map(|((line, text), source)| (*line, Cell::read(text, *source)))
        };
        for (line, cell) in table.columns.iter().position(|it| Some(it.name) == each).into_iter().flat_map(cells) {
            let group = *names.entry(cell.value()).or_insert(groups.len());
            groups.resize_with(names.len(), Self::default);
            groups[group].lines += 1;
            group_of[line] = Some(group);
        }
        for (at, column) in table.columns.iter().enumerate() {
            for (line, cell) in cells(at) {
                whole.fields.entry(column.name).or_default().push(cell);
                if let Some(group) = group_of[line] {
                    groups[group].fields.entry(column.name).or_default().push(cell);
                }
            }
        }
        (whole, names.into_iter().map(|(name, at)| (name.into_owned(), std::mem::take(&mut groups[at]))).collect())
    }

    /// Returns the values of a field.
    pub(super) fn of(&self, field: &str) -> &[Cell<'a>] {
        self.fields.get(field).map_or(&[], Vec::as_slice)
    }
}

impl<'a> Cell<'a> {
    fn read(text: &'a str, source: FieldSource) -> Self {
        let bare = without_currency(text.trim_matches('%'));
        let text = if bare.len() < text.len() && numbers::parse(bare, Unit::None).is_some() { bare } else { text };
        let mut units = [Unit::None, Unit::Seconds, Unit::Bytes].into_iter();
        let number = units.find_map(|unit| Some((numbers::parse(text, unit)?, unit)));
        let number = number.or_else(|| Some((price(text)?, Unit::None)));
        Self { text, number: number.map(|(number, unit)| (rounded(number, text), unit)), source }
    }

    /// Returns the value as a category: `1.0` is `1`, and `True` is `true`.
    pub(super) fn value(&self) -> Cow<'a, str> {
        let usual = usual_spelling(self.text.as_bytes());
        match (self.text, self.number) {
            (text, _) if *usual != *text.as_bytes() => String::from_utf8_lossy(&usual).into_owned().into(),
            (text, Some((number, Unit::None))) if is_printed_float(text) || price(text).is_some() => {
                let shown = format!("{:?}", number + 0.0);
                shown.strip_suffix(".0").unwrap_or(&shown).to_owned().into()
            }
            (text, _) => composed(text),
        }
    }
}

/// Returns whether programs or spreadsheets write this text for a missing value.
pub fn is_missing(text: &str) -> bool {
    is_absent(text) || MISSING.contains(&text)
}

/// Returns whether most values are codes such as `EU` and `APAC`. Among these, `NA` is North America or Namibia.
fn has_codes(column: &Column<'_>) -> bool {
    let values = || column.cells.iter().map(|(_, text)| *text).filter(|text| !is_missing(text));
    let is_code = |text: &&str| (2..=5).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_uppercase());
    2 * values().filter(is_code).filter(|text| !["TRUE", "FALSE"].contains(text)).count() > values().count()
}

/// Returns a text in Unicode's normal form C. macOS writes `ü` as `u` with a combining mark.
pub(super) fn composed(text: &str) -> Cow<'_, str> {
    if text.is_ascii() { text.into() } else { ComposingNormalizerBorrowed::new_nfc().normalize(text) }
}

/// Returns the other spelling of a boolean: `1` for `true`, `false` for `0`, and so on.
pub(super) fn twin(value: &str) -> Option<&'static str> {
    BOOLEANS.iter().position(|boolean| *boolean == value).map(|at| BOOLEANS[at ^ 1])
}

/// Returns how often each value occurs.
pub(super) fn count_values<'a>(cells: &[Cell<'a>]) -> BTreeMap<Cow<'a, str>, usize> {
    let mut counts = BTreeMap::new();
    cells.iter().filter(|cell| !cell.text.is_empty()).for_each(|cell| *counts.entry(cell.value()).or_default() += 1);
    counts
}

/// Returns the numbers that have this unit.
pub(super) fn numbers_of(cells: &[Cell<'_>], unit: Unit) -> Vec<f64> {
    cells.iter().filter_map(|cell| cell.number.filter(|number| number.1 == unit)).map(|number| number.0).collect()
}

/// Rounds long fractions to single precision. A model server often logs 0.1 as 0.10000000149011612.
fn rounded(number: f64, text: &str) -> f64 {
    let single = number as f32;
    let is_long = text.len() > 8 && single.is_normal() && single.abs() < 1e5;
    if is_long { format!("{single:e}").parse().unwrap_or(number) } else { number }
}

/// Returns whether a number has a point or an exponent with a sign, as programs print floats. `12e345` can be an id.
fn is_printed_float(number: &str) -> bool {
    number.contains('.') || number.contains(['e', 'E']) && number[1..].contains(['+', '-'])
}

/// The spellings of both booleans, each next to its twin.
pub(super) const BOOLEANS: [&str; 4] = ["true", "1", "false", "0"];
/// Further missing values of Python, JavaScript, SQL, R, SAS, Weka, web servers and Excel.
#[rustfmt::skip]
const MISSING: &[&str] = &[
    "NAN", "NaT", "undefined", "Null", "\\N", "NA", "N/A", "n/a", ".", "?", "-", "#N/A", "#NV", "#DIV/0!", "#NUM!", "#VALUE!",
    "#REF!", "#NULL!",
];
