//! Recognises dates that a spreadsheet has written as numbers of days, such as 46327 for 1 November 2026. Amounts look the same,
//! so such numbers count as dates only if the name of the field or the compared lines confirm it.

use std::ops::Range;

use super::Unit;
use super::cells::Cell;
use super::choice::{has_times, last_word};
use super::profile::{Field, Shape};

/// Returns a warning if the numbers in a column of a file may be dates, but will be compared.
pub fn doubt_of_dates(name: &str, numbers: &[f64]) -> Option<String> {
    let is_doubtful = numbers.iter().all(|number| RECENT.contains(number)) && !are_named_dates(name, numbers);
    numbers.first().filter(|_| is_doubtful).map(|number| advice(name, *number))
}

/// Returns whether a field has numbers of days, and the name of a date. `steps_per_day` and `rows_updated` are amounts.
pub(super) fn are_named_dates(name: &str, numbers: &[f64]) -> bool {
    let last = last_word(name);
    let before = last_word(name[..name.len() - last.len()].trim_end_matches('_'));
    let is_amount = ["per", "to"].contains(&before.as_str()) || (before.ends_with('s') && !last.starts_with("dat"));
    let fits = !numbers.is_empty() && numbers.iter().all(|number| USUAL.contains(number));
    fits && DATE_WORDS.contains(&last.as_str()) && !is_amount
}

/// Returns whether the field of a file has recent days, and the lines have times in it.
pub(super) fn are_confirmed(saved: &Field, cells: &[Cell<'_>]) -> bool {
    extremes(saved).is_some_and(|ends| ends.iter().all(|end| RECENT.contains(end))) && has_times(cells)
}

/// Returns advice if dates may be the reason why the lines differ from the field of a file.
pub(super) fn suspicion(name: &str, saved: &Field, cells: &[Cell<'_>]) -> Option<String> {
    let ends = extremes(saved)?;
    let days = if cells.is_empty() || has_times(cells) { POSSIBLE } else { RECENT };
    // The other end can be a mark, such as 0 for no date.
    let suspect = ends.into_iter().find(|end| days.contains(end))?;
    (has_times(cells) || ends.iter().all(|end| days.contains(end))).then(|| advice(name, suspect))
}

/// Returns the least and the greatest value of a field of plain numbers.
fn extremes(field: &Field) -> Option<[f64; 2]> {
    match &field.shape {
        Shape::Numbers(histogram) => (histogram.unit == Unit::None).then(|| histogram.range.map(|end| end.0)),
        Shape::Values { counts, .. } => {
            let mut numbers: Vec<f64> = counts.keys().map(|value| value.parse().ok()).collect::<Option<_>>()?;
            numbers.sort_by(f64::total_cmp);
            Some([*numbers.first()?, *numbers.last()?])
        }
        Shape::Unique => None,
    }
}

fn advice(name: &str, number: f64) -> String {
    format!(
        "in the file, {name} has numbers such as {number}; if these are Excel's serial dates, leave them out with --ignore"
    )
}

const DATE_WORDS: &[&str] = &["date", "day", "at", "on", "datum", "created", "updated"];
/// The years from 2000 to 2034.
const RECENT: Range<f64> = 36_526.0..49_310.0;
/// The years from 1982 to 2064.
const USUAL: Range<f64> = 3e4..6e4;
/// The years from 1913 to 2119, which include dates of birth.
const POSSIBLE: Range<f64> = 5e3..8e4;
