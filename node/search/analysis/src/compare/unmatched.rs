//! Explains the names in a request that select nothing. A typing mistake must not look like a comparison without differences.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use strsim::osa_distance;

use super::columns::Table;
use super::{FieldSource, LINES_MIN, Samples};

/// A name that selects nothing. Its JSON is part of the HTTP API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Unmatched {
    /// The parameter that has the name.
    pub parameter: Parameter,
    /// The name.
    pub name: String,
    /// The most similar name that exists.
    pub nearest: Option<String>,
    /// What is wrong and what to do, for people.
    pub summary: String,
}

/// A parameter of a comparison that has names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Parameter {
    /// The fields to compare.
    Fields,
    /// The fields to leave out.
    Ignore,
    /// The field whose values are the groups.
    Each,
    /// The field that divides the lines into the two sets.
    By,
    /// The values of that field.
    Of,
    /// The saved baseline, whose file has a column that the logs call differently.
    Saved,
    /// The query, whose lines have more fields than it reads.
    Query,
    /// The field with the unit, or a field that cannot be compared by units.
    Unit,
}

impl Unmatched {
    /// Explains why the lines with a value of the field `by` are none. `samples` have the lines of all values.
    pub fn of_split(samples: &Samples, by: &str, value: &str) -> Option<Self> {
        let table = Table::new(samples);
        if table.sets.len() < LINES_MIN {
            return None;
        }
        let Some(column) = table.columns.iter().find(|column| column.name == by) else {
            return Some(Self::absent(Parameter::By, by, &table.names()));
        };
        if column.sources.iter().all(|source| matches!(source, FieldSource::Json | FieldSource::Logfmt)) {
            let summary = format!("{by} is a field in the text of the lines; add | fields to the query");
            return Some(Self::new(Parameter::By, by, summary));
        }
        let mut values = Vec::from_iter(column.values());
        if values.iter().any(|(found, _)| *found == value) {
            return None;
        }
        values.sort_by_key(|(_, lines)| Reverse(lines.len()));
        let values = Vec::from_iter(values.iter().take(VALUES_MAX).map(|(value, _)| format!("{value:?}"))).join(", ");
        Some(Self::new(
            Parameter::Of,
            value,
            format!("no line has {by}={value:?}; the most frequent values are {values}"),
        ))
    }

    pub(super) fn new(parameter: Parameter, name: &str, summary: String) -> Self {
        Self { parameter, name: name.to_owned(), nearest: None, summary }
    }

    /// Returns the report about a field that is not among the `known` ones.
    pub(super) fn absent(parameter: Parameter, name: &str, known: &BTreeSet<&str>) -> Self {
        let nearest = nearest(name, known);
        let advice = nearest.map_or_else(|| "check its name".to_owned(), |near| format!("did you mean {near}?"));
        let summary = format!("no line has a value for the field {name}; {advice}");
        Self { nearest: nearest.map(str::to_owned), ..Self::new(parameter, name, summary) }
    }
}

impl fmt::Display for Unmatched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flag = match self.parameter {
            Parameter::Fields => "--fields: ",
            Parameter::Ignore => "--ignore: ",
            Parameter::Each => "--each: ",
            Parameter::By => "--by: ",
            Parameter::Of => "--of: ",
            Parameter::Unit => "--unit: ",
            Parameter::Saved | Parameter::Query => "",
        };
        write!(f, "{flag}{}", self.summary)
    }
}

/// Returns the name that differs from `typed` only by case, a prefix or a few typing mistakes. For `feature_*`, it returns a
/// name whose beginning does.
pub(super) fn nearest<'a>(typed: &str, known: &BTreeSet<&'a str>) -> Option<&'a str> {
    let start = typed.trim_end_matches('*').to_ascii_lowercase();
    if start.len() > NAME_BYTES_MAX {
        return None;
    }
    let distance = |name: &str| {
        let name = name.to_ascii_lowercase();
        let cut = if typed.ends_with('*') { name.get(..start.len()).unwrap_or(&name) } else { &name };
        let tails = name.match_indices('_').map(|(at, _)| &name[at + 1..]).map(|tail| (tail, 1));
        let close = tails.chain([(cut, 0)]).filter(|(part, _)| part.len().abs_diff(start.len()) <= MISTAKES_MAX);
        let distances = close.map(|(part, prefix)| (osa_distance(&start, part), prefix));
        distances.chain(start.ends_with(&format!("_{name}")).then_some((0, 1))).min()
    };
    let mistakes_max = (start.len() / 3).min(MISTAKES_MAX);
    let all = known.iter().filter_map(|name| Some((distance(name)?, *name)));
    all.filter(|((mistakes, _), _)| *mistakes <= mistakes_max).min().map(|(_, name)| name)
}

/// Maximum names that are reported for one parameter.
pub(super) const UNMATCHED_MAX: usize = 10;
/// Maximum values that a report lists.
const VALUES_MAX: usize = 5;
/// Maximum typing mistakes in a name that gets a suggestion.
const MISTAKES_MAX: usize = 3;
/// Maximum length of a name that gets a suggestion.
const NAME_BYTES_MAX: usize = 100;
