//! Turns the cells of a CSV file into the JSON that a service would log. A whole column decides the notation of a cell.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;

use logmesh_analysis::compare::{column_name, doubt_of_dates, is_missing};
use serde_json::Value;
use serde_json::value::RawValue;

use super::layout::Row;
use super::numbers::{Decimal, is_number, is_unit};
use super::table::Table;
use super::{Contents, Dialect, Wanted};

/// The sampled cells of a column.
struct Column<'a> {
    name: &'a str,
    /// The index of the row and the text of each cell that has a value.
    cells: Vec<(usize, &'a str)>,
    /// `None` unless nearly all values are numbers.
    signs: Option<Signs<'a>>,
}

/// What the numbers of a column say about its decimal sign.
#[derive(Clone, Copy, Default)]
struct Signs<'a> {
    /// The first cell that is a number only with a decimal point.
    point: Option<(usize, &'a str)>,
    /// The first that is one only with a decimal comma.
    comma: Option<(usize, &'a str)>,
    /// The first that is another number with each, such as `1,234`.
    either: Option<(usize, &'a str)>,
}

/// What the whole file says about decimal signs.
struct Habits {
    chosen: Option<Decimal>,
    is_separated_by_commas: bool,
    has_points: bool,
    has_commas: bool,
}

/// Returns the sample of a table as JSON lines. The first has `null` for missing values, so that it names all columns.
pub(super) fn convert(Table { layout, sample }: Table, dialect: &Dialect, wanted: Wanted<'_>) -> io::Result<Contents> {
    let (count, rows, mut notes) = (sample.rows, sample.into_rows(), layout.notes);
    let columns = columns(&layout.names, &rows, &dialect.missing, &mut notes);
    let signs = || columns.iter().filter_map(|column| column.signs);
    let habits = Habits {
        chosen: dialect.decimal,
        is_separated_by_commas: layout.separator == b',',
        has_points: signs().any(|signs| signs.point.is_some() && signs.comma.is_none()),
        has_commas: signs().any(|signs| signs.comma.is_some() && signs.point.is_none()),
    };
    let fields = Vec::from_iter(columns.iter().map(|column| column_name(wanted.prefix, column.name)));
    let choice = wanted.choice.clone().with_prefix(wanted.prefix, &fields.iter().map(String::as_str).collect());
    let mut members = vec![Vec::new(); rows.len()];
    for (at, (column, field)) in columns.iter().zip(&fields).enumerate() {
        let (name, is_wanted) = (column.name, choice.allows(field));
        if is_wanted && columns[..at].iter().any(|other| other.name == name && other.cells != column.cells) {
            return Err(io::Error::other(format!("two columns have the name {name:?}; rename one, or use --ignore")));
        }
        let decimal = match column.signs.map(|signs| signs.decimal(&habits)).transpose() {
            Err((row, why)) if is_wanted => {
                return Err(io::Error::other(format!("line {}, column {name}: {why}", rows[row].line)));
            }
            decimal => decimal.ok().flatten(),
        };
        notes.extend(column.doubt(&columns).filter(|_| is_wanted));
        let numbers: Option<Vec<f64>> = column.texts().map(|text| decimal?.read(text)?.parse().ok()).collect();
        notes.extend(numbers.filter(|_| is_wanted).and_then(|numbers| doubt_of_dates(field, &numbers)));
        let key = Value::from(name);
        column.values(decimal).for_each(|(row, json)| members[row].push(format!("{key}:{json}")));
        if let Some(first) = members.first_mut().filter(|_| column.cells.first().is_none_or(|(row, _)| *row > 0)) {
            first.push(format!("{key}:null"));
        }
    }
    let lines = members.iter().map(|members| format!("{{{}}}\n", members.join(","))).collect();
    Ok(Contents { rows: count, lines, notes })
}

/// Returns the columns that have a name. The first ones without are the index of pandas or R.
fn columns<'a>(names: &'a [String], rows: &'a [Row], missing: &[String], notes: &mut Vec<String>) -> Vec<Column<'a>> {
    let mut columns = Vec::new();
    for (at, name) in names.iter().enumerate() {
        let cells = rows.iter().map(|row| plain(row.cell(at))).enumerate();
        let cells = Vec::from_iter(cells.filter(|(_, cell)| !cell.is_empty() && !missing.iter().any(|it| it == cell)));
        if !name.is_empty() {
            columns.push(Column { name, signs: Signs::of(&cells), cells });
        } else if !columns.is_empty() && !cells.is_empty() {
            notes.push(format!("column {} has values but no name, and is left out", at + 1));
        }
    }
    columns
}

impl Column<'_> {
    /// Returns the JSON of each cell. Nodes read a number also from a string.
    fn values(&self, decimal: Option<Decimal>) -> impl Iterator<Item = (usize, String)> {
        let is_list = self.texts().all(|text| text.starts_with('[') && text.ends_with(']'))
            && self.texts().any(|text| {
                text == "[]"
                    || text.contains(['\'', '"'])
                    || text.split_whitespace().count() > 2
                    || text.split(',').count() > 2
            });
        let truths = TRUTHS.iter().find(|pair| self.texts().all(|text| pair.contains(&text)));
        self.cells.iter().map(move |(row, text)| {
            let truth = truths.and_then(|pair| pair.iter().position(|it| it == text));
            let json = match truth {
                Some(at) => (at == 0).to_string(),
                None if is_list => "[]".to_owned(),
                None if text.starts_with('{') && serde_json::from_str::<&RawValue>(text).is_ok() => {
                    text.replace('\n', " ")
                }
                None => {
                    Value::from(decimal.and_then(|it| it.read(text)).unwrap_or_else(|| (*text).to_owned())).to_string()
                }
            };
            (*row, json)
        })
    }

    /// Returns a warning if the logs may well have other values.
    fn doubt(&self, all: &[Self]) -> Option<String> {
        let (name, first) = (self.name, self.texts().next()?);
        let has_na = |column: &Self| column.cells.iter().any(|(_, text)| *text == "NA");
        let is_code = |text: &str| text.len() <= 5 && text.bytes().all(|byte| byte.is_ascii_uppercase());
        let is_local = |text: &str| is_number(text) && text.trim().parse::<f64>().is_err();
        // Nodes read durations and sizes.
        let is_foreign = |unit: &str| is_unit(unit) && !unit.ends_with(['s', 'h', 'b', 'B']);
        let has_unit =
            |text: &str| text.rsplit_once(' ').is_some_and(|(number, unit)| is_number(number) && is_foreign(unit));
        if self.texts().any(|text| text.strip_suffix('%').is_some_and(is_local))
            || (self.signs.is_none() && self.texts().all(has_unit))
        {
            Some(format!("{name} has values such as {first:?}, which are read as texts; write them as the logs do"))
        } else if has_na(self)
            && self.texts().all(|text| is_code(text) && !["TRUE", "FALSE"].contains(&text))
            && all.iter().any(|column| column.signs.is_some() && has_na(column))
        {
            Some(format!("in {name}, NA is read as a code like {first}; if it is a missing value, add --missing NA"))
        } else {
            None
        }
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(|(_, text)| *text).filter(|text| !is_missing(text))
    }
}

impl<'a> Signs<'a> {
    fn of(cells: &[(usize, &'a str)]) -> Option<Self> {
        let (mut signs, mut numbers, mut others, mut words) = (Self::default(), 0, 0, BTreeSet::new());
        for cell @ (_, text) in cells {
            let readings = Decimal::ALL.map(|decimal| decimal.read(text));
            numbers += usize::from(readings != [None, None]);
            match readings {
                [None, None] if text.contains(|c: char| c.is_ascii_digit()) => others += 1,
                [None, None] => _ = words.insert(text),
                [Some(_), None] => _ = signs.point.get_or_insert(*cell),
                [None, Some(_)] => _ = signs.comma.get_or_insert(*cell),
                [one, other] if one != other => _ = signs.either.get_or_insert(*cell),
                [_, _] => {}
            }
        }
        let has_addresses = cells.iter().all(|(_, text)| text.parse::<Ipv4Addr>().is_ok());
        (numbers > 10 * others && numbers >= words.len() && !has_addresses).then_some(signs)
    }

    /// Returns the decimal sign of the column, or the row that leaves it open and why.
    fn decimal(self, habits: &Habits) -> Result<Decimal, (usize, String)> {
        let Habits { is_separated_by_commas, has_points, has_commas, .. } = *habits;
        let open = |(row, text): (usize, &str), why: &str| {
            Err((row, format!("{text:?} {why}; add --decimal point or --decimal comma")))
        };
        match (habits.chosen, self.point, self.comma, self.either) {
            (Some(chosen), ..) => Ok(chosen),
            (_, Some((_, point)), Some(comma), _) => open(comma, &format!("has another decimal sign than {point:?}")),
            (_, _, Some(comma), _) if is_separated_by_commas && has_points => {
                open(comma, "has a decimal comma or is a text, and other columns have decimal points")
            }
            (_, _, Some(_), _) => Ok(Decimal::Comma),
            (_, Some(_), ..) | (.., None) => Ok(Decimal::Point),
            _ if has_points && !has_commas => Ok(Decimal::Point),
            (.., Some((_, text))) if is_separated_by_commas && !has_commas && text.contains('.') => Ok(Decimal::Point),
            _ if has_commas && !has_points => Ok(Decimal::Comma),
            (.., Some(either)) => open(either, "has either three decimals or a separator of thousands"),
        }
    }
}

/// Returns a cell without the marks with which Excel is told to keep leading zeros.
fn plain(cell: &str) -> &str {
    cell.strip_prefix("=\"").and_then(|cell| cell.strip_suffix('"')).unwrap_or(cell)
}

/// True and false in other languages of Excel.
const TRUTHS: &[[&str; 2]] = &[
    ["WAHR", "FALSCH"],
    ["VRAI", "FAUX"],
    ["VERDADERO", "FALSO"],
    ["VERO", "FALSO"],
    ["VERDADEIRO", "FALSO"],
    ["WAAR", "ONWAAR"],
];
