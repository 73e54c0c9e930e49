//! Gives the columns of an answer their types, and says what it leaves out.

use jiff::tz::TimeZone;
use logmesh_analysis::question::{self, Lowered};
use logmesh_api::question::{Column, ColumnType, Link, Table, Unread};
use logmesh_api::wording::{human_bytes, human_count};
use logmesh_logql::question::{Aggregate, Bin, End, LISTED_BYTES_MAX, LISTED_MAX};
use logmesh_logql::{Answered, Unit, Value};
use logmesh_protocol::time::Timestamp;
use serde_json::Value as Json;

use super::Asking;

/// Returns the answer as clients get it.
pub(super) fn of(plan: &Lowered, answered: Answered, asking: &Asking, notes: Vec<String>) -> Table {
    let mut table = Table { notes, ..Table::default() };
    note_omissions(&mut table, plan, &answered);
    for (at, column) in plan.columns.iter().enumerate() {
        let is_count = matches!(column.aggregate, Some(Aggregate::Count | Aggregate::Distinct));
        let cells = answered.rows.iter().map(|row| &row[at]).filter(|cell| !cell.is_empty());
        if cells.clone().next().is_none() && column.aggregate.is_none() && !answered.rows.is_empty() {
            table.notes.push(format!("no row has a value for {}{}", column.name, advice(&column.name)));
        }
        let kind = type_of(column, cells.clone());
        let is_odd = |it: &Value| !it.is_long() && it.text() != "-" && number(column, it, &kind).is_none();
        if ![ColumnType::Text, ColumnType::Time].contains(&kind) && cells.clone().any(is_odd) {
            table.notes.push(format!(
                "{} has the type {}, and its other values stay as written",
                column.name,
                kind.word()
            ));
        }
        let step = column.bin.filter(|_| kind == ColumnType::Time).map(Bin::seconds);
        let (name, seconds) = (column.name.clone(), column.scale.filter(|_| kind == ColumnType::Number && !is_count));
        table.columns.push(Column { name, kind, is_group: column.is_group, step, seconds, is_count });
    }
    let link = |row: &Vec<Value>| {
        let (search, bin) = plan.link(row)?;
        let start = bin.map(|(start, _)| start.max(asking.range.start));
        let end = bin.and_then(|(start, bin)| bin.after(start, &asking.zone)).map(|end| end.min(asking.range.end));
        let [start, end] = [start, end].map(|time| time.map(|time| printed(time, &asking.zone)));
        Some(Link { search, start, end })
    };
    table.links =
        answered.rows.iter().filter(|_| asking.has_links).map(link).collect::<Option<_>>().unwrap_or_default();
    let cells = |row: Vec<Value>| {
        let columns = table.columns.iter().zip(&plan.columns);
        row.into_iter().zip(columns).map(|(value, (it, own))| cell(own, value, &it.kind, &asking.zone)).collect()
    };
    table.rows = answered.rows.into_iter().map(cells).collect();
    table
}

/// Returns the approximate size of an answer as JSON.
pub(super) fn size_bytes(answered: &Answered) -> usize {
    answered.rows.iter().flatten().map(|cell| if let Value::Text(text) = cell { text.len() + 3 } else { 24 }).sum()
}

fn note_omissions(table: &mut Table, plan: &Lowered, answered: &Answered) {
    for (slot, read, lines) in answered.reads.iter().filter(|(_, _, unread)| *unread > 0) {
        let Some((_, column, field)) = plan.measures.iter().find(|measure| measure.0 == *slot) else { continue };
        let measures = plan
            .program
            .phases
            .iter()
            .filter_map(|it| if let End::Stats { measures, .. } = &it.end { Some(measures) } else { None });
        if measures.flatten().any(|measure| measure.into == *slot && measure.aggregate == Aggregate::Values) {
            let (size, groups) = (human_bytes(LISTED_BYTES_MAX as u64), human_count(*lines));
            table.notes.push(format!(
                "{column} lists at most {LISTED_MAX} values and {size}, which cuts {groups} of its lists"
            ));
            continue;
        }
        let of = if field.is_empty() { String::new() } else { format!(" of {field}") };
        let counts = [*lines, read + lines].map(human_count);
        let advice = if *read == 0 { advice(field) } else { "" };
        table.notes.push(format!(
            "{column} leaves out {} of {} lines without a readable value{of}{advice}",
            counts[0], counts[1]
        ));
        table.unread.push(Unread { column: column.clone(), lines: *lines });
    }
    for (at, _) in answered.cuts.iter().filter(|(_, is_cut)| *is_cut) {
        let End::Top { limit, .. } = &plan.program.phases[*at].end else { continue };
        let (rows, is_last) = (human_count(*limit as u64), at + 1 == plan.program.phases.len());
        table.notes.push(format!(
            "there are more rows; {} keeps the first {rows}",
            if is_last { "the limit" } else { "head" }
        ));
        table.is_cut = true;
    }
}

/// Returns the right name for a field that no line has, if it is a habit.
fn advice(field: &str) -> &'static str {
    match field {
        "_time" | "@timestamp" | "timestamp" | "TimeGenerated" => "; the time of a record is named time",
        "_raw" | "_msg" | "@message" | "message" => "; the text of a record is named line",
        _ if field.contains(['-', '/']) => "; arithmetic needs spaces around its signs",
        _ => "",
    }
}

/// Returns the type that all cells fit. If a name tells what the column measures, one cell suffices, and the others stay as they
/// are written. So no cell depends on the other rows for its unit.
fn type_of<'a>(column: &question::Column, cells: impl Iterator<Item = &'a Value> + Clone) -> ColumnType {
    // Access logs write a dash for no number.
    let has_others = cells.clone().any(|cell| cell.text() != "-");
    let mut cells = cells.filter(|cell| column.is_group || !has_others || cell.text() != "-");
    let kind_of = |cell| match read(column, cell) {
        Value::Number(_, Unit::Seconds) if column.scale.is_some() => None,
        Value::Number(_, unit) => TYPES.into_iter().find(|it| it.1 == unit).map(|it| it.0),
        Value::Empty | Value::Text(_) | Value::Time(_) => None,
    };
    let kind = cells.clone().find_map(kind_of).unwrap_or(ColumnType::Number);
    let fits = |cell| number(column, cell, &kind).is_some();
    match (cells.clone().next(), column.aggregate) {
        (None, Some(Aggregate::Share)) => ColumnType::Share,
        (_, Some(Aggregate::Values)) => ColumnType::Text,
        (None, Some(_)) => ColumnType::Number,
        (None, None) if column.bin.is_none() && column.name != "time" => ColumnType::Text,
        _ if cells.clone().all(|cell| matches!(read(column, cell), Value::Time(_))) => ColumnType::Time,
        (_, Some(Aggregate::Min | Aggregate::Max)) => kind,
        _ if cells.clone().all(fits) || (column.dimension.is_some() && !column.is_group && cells.any(fits)) => kind,
        _ => ColumnType::Text,
    }
}

/// Returns the number or time that a cell shows. The texts of a group stay texts, so that different groups look different.
fn read(column: &question::Column, cell: &Value) -> Value {
    let Value::Text(text) = cell else { return cell.clone() };
    let typed = cell.typed(column.dimension);
    let is_shown = match typed {
        Value::Number(number, Unit::Plain) if !text.ends_with('m') => {
            // `1.10` may be a version, and `007` an id.
            let is_padded = text.contains('.') && (column.dimension.is_some() || column.is_sorted);
            let plain = if is_padded { text.trim_end_matches('0').trim_end_matches('.') } else { text };
            number.to_string() == plain && number.abs() < NUMBER_MAX
        }
        Value::Number(..) => column.dimension.is_some(),
        Value::Empty | Value::Text(_) | Value::Time(_) => true,
    };
    if is_shown && !column.is_group && !column.is_text { typed } else { Value::Empty }
}

/// Returns a cell in the unit of a type. A duration among plain numbers gets the unit that the name tells.
fn number(column: &question::Column, cell: &Value, kind: &ColumnType) -> Option<f64> {
    let Value::Number(number, unit) = read(column, cell) else { return None };
    match (unit, TYPES.into_iter().find(|it| it.0 == *kind)) {
        (Unit::Seconds, None) => column.scale.map(|scale| (number * 1e9).round() / (scale * 1e9).round()),
        (_, wanted) => {
            (unit.factor(wanted.map_or(Unit::Plain, |it| it.1), None).is_some() || number == 0.0).then_some(number)
        }
    }
}

fn cell(column: &question::Column, value: Value, kind: &ColumnType, zone: &TimeZone) -> Json {
    match (value, kind) {
        (Value::Empty, _) => Json::Null,
        (Value::Text(text), ColumnType::Text) => text.into(),
        (Value::Text(text), _) if text == "-" => Json::Null,
        (value, ColumnType::Text | ColumnType::Time) => match value.typed(None) {
            Value::Time(time) => printed(time, zone).into(),
            _ => value.text().into(),
        },
        (value, _) => match number(column, &value, kind) {
            Some(number) if number.fract() == 0.0 && number.abs() < 9e15 => (number as i64).into(),
            Some(number) => number.into(),
            None => value.text().into(),
        },
    }
}

fn printed(time: Timestamp, zone: &TimeZone) -> String {
    let time = jiff::Timestamp::from_nanosecond(time.as_nanos().into()).unwrap_or_default();
    let offset = zone.to_offset(time);
    if offset.is_zero() { time.to_string() } else { time.display_with_offset(offset).to_string() }
}

const TYPES: [(ColumnType, Unit); 3] =
    [(ColumnType::Duration, Unit::Seconds), (ColumnType::Bytes, Unit::Bytes), (ColumnType::Share, Unit::Share)];
/// The limit for a text that counts as a number. Longer ones are ids, whose last digits a spreadsheet would change.
const NUMBER_MAX: f64 = 1e15;
