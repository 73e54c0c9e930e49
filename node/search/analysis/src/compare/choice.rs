//! Decides which fields describe the lines. Ids, times and the names of processes differ between any two sets.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use logmesh_logql::{Expr, LabelFilter, Stage, label_of, parse};
use serde::{Deserialize, Serialize};

use super::cells::{Cell, numbers_of};
use super::columns::is_clock;
use super::dates::are_named_dates;
use super::file::column_name;
use super::notation::begins_with_date;
use super::unmatched::{Parameter, UNMATCHED_MAX, Unmatched};
use super::{LineSet, Unit};
use crate::words::{foreign_label, with_keys};

/// The fields that a user wants to compare. A name that ends with `*` matches all that begin like it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    /// Empty for all fields.
    fields: Vec<String>,
    ignored: Vec<String>,
    /// The keys in other scripts than Latin that the user has named, by their labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    keys: BTreeMap<String, String>,
    /// The field with the unit, and then the name that it has with the prefix of a file. Empty if lines are independent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unit: Vec<String>,
    /// The fields that tell the two sets apart.
    #[serde(skip)]
    dividing: Vec<String>,
}

impl Choice {
    /// Reads two lists of names that are separated by commas.
    pub fn new(fields: &str, ignored: &str) -> Self {
        let [fields, ignored] =
            [fields, ignored].map(|list| list.split(',').map(str::trim).filter(|it| !it.is_empty()));
        let pattern =
            |name: &str| name.strip_suffix('*').map_or_else(|| field_name(name), |start| label_of(start) + "*");
        let typed = fields.clone().chain(ignored.clone()).filter(|name| !name.ends_with('*'));
        let (fields, ignored) = (fields.map(pattern).collect(), ignored.map(pattern).collect());
        Self { fields, ignored, ..Self::default() }.with_keys(typed)
    }

    /// Notes further names as the user has typed them, such as that of the groups.
    pub fn with_keys<'a>(mut self, typed: impl IntoIterator<Item = &'a str>) -> Self {
        self.keys.extend(typed.into_iter().filter_map(|key| Some((foreign_label(key)?, key.to_owned()))));
        self
    }

    /// Counts one line for each value of this field, and does not compare the field.
    pub fn with_unit(self, typed: Option<&str>) -> Self {
        let typed = typed.map(str::trim).filter(|typed| !typed.is_empty());
        Self { unit: Vec::from_iter(typed.map(field_name)), ..self }.with_keys(typed)
    }

    /// Returns the field with the unit.
    pub fn unit(&self) -> Option<&str> {
        self.unit.first().map(String::as_str)
    }

    pub(super) fn is_unit(&self, field: &str) -> bool {
        self.unit.iter().any(|name| name == field)
    }

    /// Takes the keys of a saved baseline, and its unit unless the user has named one.
    pub(super) fn with_keys_of(mut self, saved: &Self) -> Self {
        if self.unit.is_empty() {
            self.unit.clone_from(&saved.unit);
        }
        self.with_keys(saved.keys.values().map(String::as_str))
    }

    /// Returns the same lines, with a query that extracts the named keys.
    pub fn extracting(&self, set: LineSet) -> LineSet {
        let Some(Ok(Expr::Log(log))) = (!self.keys.is_empty()).then(|| parse(&set.query)) else { return set };
        LineSet { query: with_keys(log, self.keys.values().map(String::as_str)).to_string(), ..set }
    }

    /// Returns the choice among the `known` fields of a file or a saved baseline. Names may lack the prefix of these.
    pub fn with_prefix(mut self, prefix: &str, known: &BTreeSet<&str>) -> Self {
        let typed = self.clone();
        self.fields.iter_mut().chain(&mut self.ignored).for_each(|name| *name = typed.known_name(prefix, name, known));
        self.keys.retain(|label, _| typed.is_unit(label) || typed.known_name(prefix, label, known) == *label);
        self.unit
            .extend(typed.unit().map(|unit| typed.known_name(prefix, unit, known)).filter(|it| !typed.is_unit(it)));
        self
    }

    /// Returns the name that a field has among the `known` ones. A key can be there under the name that parsers give it.
    pub(super) fn known_name(&self, prefix: &str, name: &str, known: &BTreeSet<&str>) -> String {
        let key = self.keys.get(name).filter(|_| !known.contains(name));
        let parsed = key.map(|key| prefixed(prefix, &label_of(key), known)).filter(|it| known.contains(it.as_str()));
        parsed.unwrap_or_else(|| prefixed(prefix, name, known))
    }

    /// Chooses the fields with a prefix, unless the user has chosen some.
    pub(super) fn or_all_of(mut self, prefix: &str) -> Self {
        self.fields.extend((self.is_open() && !prefix.is_empty()).then(|| format!("{prefix}_*")));
        self
    }

    /// Also ignores the field that tells the two sets apart.
    pub fn without(mut self, dividing: Option<&str>) -> Self {
        self.dividing.extend(dividing.map(str::to_owned));
        self
    }

    /// Also ignores the fields by which the queries of two sets differ. A file has an empty query.
    pub fn without_filters(mut self, queries: [&str; 2]) -> Self {
        let [one, other] = queries.map(|query| {
            let Ok(Expr::Log(log)) = parse(query) else { return Vec::new() };
            let filters = log.stages.into_iter().filter_map(|stage| match stage {
                Stage::LabelFilter(LabelFilter::Text(matcher)) => Some(matcher),
                _ => None,
            });
            log.selector.matchers.into_iter().chain(filters).collect()
        });
        let differing = one.iter().chain(&other).filter(|matcher| one.contains(matcher) != other.contains(matcher));
        self.dividing.extend(differing.map(|matcher| matcher.name.clone()));
        self
    }

    /// Returns whether a field is chosen.
    pub fn allows(&self, field: &str) -> bool {
        let matches = |name: &String| name.strip_suffix('*').map_or(name == field, |start| field.starts_with(start));
        (self.is_open() || self.fields.iter().any(matches))
            && !self.ignored.iter().chain(&self.dividing).chain(&self.unit).any(matches)
    }

    /// Returns whether a field tells the two sets apart.
    pub(super) fn divides(&self, field: &str) -> bool {
        self.dividing.iter().any(|name| name == field)
    }

    /// Returns the names, including `each`, that match none of the `known` fields.
    pub(super) fn unmatched(&self, known: &BTreeSet<&str>, each: Option<&str>) -> Vec<Unmatched> {
        let fields = self.fields.iter().map(|name| (Parameter::Fields, name.as_str()));
        let ignored = self.ignored.iter().filter(|name| !is_clock(name)).map(|name| (Parameter::Ignore, name.as_str()));
        let all = each.map(|name| (Parameter::Each, name)).into_iter().chain(fields).chain(ignored);
        let absent = all.filter(|(_, name)| matching(name, known).next().is_none());
        let explain = |(parameter, name)| match is_clock(name) {
            true => {
                Unmatched::new(parameter, name, format!("{name} counts as the time of a line; give it another name"))
            }
            false => Unmatched::absent(parameter, name, known),
        };
        absent.take(UNMATCHED_MAX).map(explain).collect()
    }

    /// Returns the names of the wanted fields. There are none if all are wanted.
    pub(super) fn wanted(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(String::as_str)
    }

    /// Returns the names of the fields that the user has left out.
    pub(super) fn ignored(&self) -> impl Iterator<Item = &str> {
        self.ignored.iter().map(String::as_str)
    }

    pub(super) fn is_open(&self) -> bool {
        self.fields.is_empty()
    }

    /// Returns whether the field is wanted by its full name, so that it is never left out.
    pub(super) fn names(&self, field: &str) -> bool {
        self.fields.iter().any(|name| name == field)
    }

    /// Returns whether the field tells which process has written a line, and is not wanted by its full name.
    pub(super) fn is_deployment(&self, field: &str) -> bool {
        let is_deployment = DEPLOYMENT_WORDS.contains(&last_word(field.trim_end_matches("_name")).as_str())
            || DEPLOYMENT_PREFIXES.iter().any(|prefix| field.starts_with(prefix));
        is_deployment && !self.names(field)
    }
}

/// Returns the name of the field that a user means by a key.
pub fn field_name(key: &str) -> String {
    foreign_label(key).unwrap_or_else(|| label_of(key))
}

/// Returns the `known` fields that a name matches.
pub(super) fn matching<'a>(name: &str, known: &BTreeSet<&'a str>) -> impl Iterator<Item = &'a str> {
    let start = name.strip_suffix('*');
    let following = known.range::<str, _>((Bound::Included(start.unwrap_or(name)), Bound::Unbounded)).copied();
    following.take_while(move |field| start.map_or(*field == name, |start| field.starts_with(start)))
}

/// Returns a name with the prefix if it then matches a `known` field, and else as it is.
fn prefixed(prefix: &str, name: &str, known: &BTreeSet<&str>) -> String {
    let (start, star) = name.strip_suffix('*').map_or((name, ""), |start| (start, "*"));
    // Only a label that would begin with a digit gets an underscore.
    let bare = start.strip_prefix('_').filter(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    let mut longer = bare.into_iter().chain([start]).map(|start| column_name(prefix, start) + star);
    longer.find(|longer| matching(longer, known).next().is_some()).unwrap_or_else(|| name.to_owned())
}

/// Returns whether a field has ids or times.
pub(super) fn is_id_or_time(field: &str, cells: &[Cell<'_>]) -> bool {
    let is_hex = |text: &str| text.len() >= 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    let numbers = numbers_of(cells, Unit::None);
    ID_WORDS.contains(&last_word(field).as_str())
        || are_named_dates(field, &numbers)
        || are_mostly(cells, |text| is_hex(text) || begins_with_date(text))
        || are_unix_times(&numbers)
}

/// Returns whether a field names people rather than other things, or `None` if its name is not that of an id.
pub(super) fn names_unit(field: &str) -> Option<bool> {
    let (word, name) = (last_word(field), field.to_ascii_lowercase());
    let is_of_people = |stem: &str| PEOPLE.iter().any(|people| stem.trim_end_matches('_').ends_with(people));
    let stem = UNIT_ENDINGS.iter().find_map(|ending| name.strip_suffix(ending)).unwrap_or(&name);
    let is_id = ["id", "uid", "uuid", "guid"].contains(&word.as_str());
    (is_id || is_of_people(stem)).then(|| is_of_people(stem))
}

/// Returns whether the values are dates or times, whatever their name is.
pub(super) fn has_times(cells: &[Cell<'_>]) -> bool {
    are_mostly(cells, begins_with_date) || are_unix_times(&numbers_of(cells, Unit::None))
}

fn are_mostly(cells: &[Cell<'_>], fits: impl Fn(&str) -> bool) -> bool {
    2 * cells.iter().filter(|cell| fits(cell.text)).count() > cells.len()
}

fn are_unix_times(numbers: &[f64]) -> bool {
    let fits = |scale: &f64| numbers.iter().all(|number| UNIX_SECONDS.contains(&(number / scale)));
    !numbers.is_empty() && [1.0, 1e3, 1e6, 1e9].iter().any(fits)
}

/// Returns whether the numbers of a field have no order.
pub(super) fn is_code(field: &str) -> bool {
    ["id", "status", "code", "errno", "port", "version", "zip"].contains(&last_word(field).as_str())
}

/// Returns whether these are distinct whole numbers that nearly always rise, as sequence numbers do.
pub(super) fn is_counter(numbers: &[f64]) -> bool {
    let rises = numbers.windows(2).filter(|pair| pair[0] < pair[1]).count();
    let mut distinct = numbers.to_vec();
    distinct.sort_by(f64::total_cmp);
    distinct.dedup();
    10 * rises.min(distinct.len()) > 9 * numbers.len() && numbers.iter().all(|number| number.fract() == 0.0)
}

/// Returns the last word of `request_id` or `requestId`, in lower case.
pub(super) fn last_word(field: &str) -> String {
    let word = field.rsplit('_').next().unwrap_or_default();
    let is_start =
        |at: &usize| word.as_bytes()[at - 1].is_ascii_lowercase() && word.as_bytes()[*at].is_ascii_uppercase();
    word[(1..word.len()).rfind(is_start).unwrap_or(0)..].to_ascii_lowercase()
}

const ID_WORDS: &[&str] = &["id", "ids", "uid", "uuid", "guid", "traceparent", "seq", "timestamp"];
const PEOPLE: &[&str] =
    &["user", "customer", "account", "visitor", "player", "patient", "member", "client", "session", "email"];
const UNIT_ENDINGS: &[&str] = &["uuid", "guid", "uid", "id", "name", "key", "hash", "ip", "no", "nr", "number"];
const DEPLOYMENT_WORDS: &[&str] =
    &["version", "revision", "commit", "pod", "host", "hostname", "instance", "container", "pid", "thread", "filename"];
const DEPLOYMENT_PREFIXES: &[&str] = &["k8s_", "kubernetes_", "telemetry_sdk_", "process_runtime_", "code_line"];
/// The years from 2014 to 2039.
const UNIX_SECONDS: std::ops::Range<f64> = 1.4e9..2.2e9;
