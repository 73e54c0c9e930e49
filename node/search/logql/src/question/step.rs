//! Runs the steps of a phase on a row.

use std::sync::Arc;

use jiff::tz::TimeZone;
use logmesh_base::time::Timestamp;
use logmesh_template::Interrupt;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::bin::{hour, local_nanos};
use super::function::{Function, Regex};
use super::value::{Unit, Value};
use super::{Program, Slot};
use crate::error::EvalError;
use crate::lookup::{Index, Lookup};

/// A step. The slots that it reads come before those that it writes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Step {
    /// Computes a value.
    Call(Function, Vec<Slot>, Slot),
    /// Finds parts of a text. Without a match, all are empty.
    Extract(Extractor, Slot, Vec<Slot>),
    /// Makes a row for each member of a JSON array. Any other value stays, and an empty array gives an empty cell.
    Unroll(Slot, Slot),
    /// Drops the row unless a condition holds.
    Keep(Slot),
}

/// Finds the parts of a text.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Extractor {
    /// The texts around the parts. The first one may be anywhere. If the last one is empty, its part extends to the end.
    Between(Vec<String>),
    /// An expression, and the numbers of the groups.
    Groups(Regex, Vec<usize>),
}

/// The tables, their indexes and the time zone, which all steps share.
#[derive(Debug)]
pub(crate) struct Machine {
    tables: Vec<Arc<Lookup>>,
    /// The index for each table and column in which a step finds rows.
    indexes: Vec<((usize, usize), Arc<Index>)>,
    zone: TimeZone,
}

/// Receives the rows that pass all steps.
pub(crate) type Sink<'a> = dyn FnMut(&[Value]) -> Result<(), EvalError> + 'a;

impl Step {
    /// Returns the slots that the step reads.
    pub fn reads(&self) -> &[Slot] {
        match self {
            Self::Call(_, arguments, _) => arguments,
            Self::Extract(_, from, _) | Self::Unroll(from, _) | Self::Keep(from) => std::slice::from_ref(from),
        }
    }

    pub(super) fn writes(&self) -> &[Slot] {
        match self {
            Self::Call(_, _, into) | Self::Unroll(_, into) => std::slice::from_ref(into),
            Self::Extract(_, _, into) => into,
            Self::Keep(_) => &[],
        }
    }

    pub(super) fn table(&self) -> Option<usize> {
        if let Self::Call(Function::Find(at, _) | Function::Cell(at, _), ..) = self { Some(*at) } else { None }
    }
}

impl Machine {
    pub(crate) fn new(program: &Program) -> Self {
        let index = |step: &Step| {
            let Step::Call(Function::Find(table, column), ..) = *step else { return None };
            Some(((table, column), program.tables.get(table)?.index(column)))
        };
        let indexes = program.phases.iter().flat_map(|phase| &phase.steps).filter_map(index).collect();
        Self { tables: program.tables.clone(), indexes, zone: TimeZone::get(&program.zone).unwrap_or(TimeZone::UTC) }
    }

    /// Returns the last time before the clock of the zone shows the next multiple of `grain_nanos`.
    pub(crate) fn same_until(&self, time: Timestamp, grain_nanos: i64) -> Timestamp {
        let left = grain_nanos - 1 - local_nanos(time, &self.zone).rem_euclid(grain_nanos);
        Timestamp::from_nanos(time.as_nanos().saturating_add(left))
    }

    /// Runs the steps, and passes on each resulting row.
    #[inline]
    pub(crate) fn run(&self, steps: &[Step], row: &mut [Value], sink: &mut Sink<'_>) -> Result<(), EvalError> {
        self.run_within(steps, row, &mut { UNROLLED_ROWS_MAX }, sink)
    }

    fn run_within(
        &self,
        steps: &[Step],
        row: &mut [Value],
        left: &mut usize,
        sink: &mut Sink<'_>,
    ) -> Result<(), EvalError> {
        for (at, step) in steps.iter().enumerate() {
            match step {
                Step::Call(function, arguments, into) => {
                    row[usize::from(*into)] = self.call(function, arguments, row)?
                }
                Step::Extract(extractor, from, into) => extractor.run(*from, into, row),
                Step::Keep(condition) if row[usize::from(*condition)].is_empty() => return Ok(()),
                Step::Keep(_) => {}
                Step::Unroll(from, into) => {
                    return members(&row[usize::from(*from)]).into_iter().try_for_each(|member| {
                        *left = left.checked_sub(1).ok_or(EvalError::Unrolled(UNROLLED_ROWS_MAX as u64))?;
                        row[usize::from(*into)] = member;
                        if Interrupt::is_raised_here() {
                            return Err(EvalError::Interrupted);
                        }
                        self.run_within(&steps[at + 1..], row, left, sink)
                    });
                }
            }
        }
        sink(row)
    }

    fn call(&self, function: &Function, arguments: &[Slot], row: &[Value]) -> Result<Value, EvalError> {
        let values = arguments.iter().map(|slot| &row[usize::from(*slot)]);
        if function.growth_bytes(values.clone()) > CELL_BYTES_MAX {
            return Err(EvalError::CellBytesMax(CELL_BYTES_MAX as u64));
        }
        Ok(match (function, values.clone().next().unwrap_or(&Value::Empty)) {
            (Function::Find(table, column), key) => {
                let index = self.indexes.iter().find(|(place, _)| *place == (*table, *column));
                let found = index.and_then(|(_, index)| index.find(&key.text()));
                found.map_or(Value::Empty, |row| Value::Number(row as f64, Unit::Plain))
            }
            (Function::Cell(table, column), Value::Number(row, _)) => {
                Value::of_text(self.tables.get(*table).map_or("", |table| table.cell(*row as usize, *column)))
            }
            (Function::Bin(bin), value) => match values.clone().nth(1) {
                Some(Value::Number(_, unit)) => bin.of(value, *unit, &self.zone),
                _ => bin.of(value, Unit::Seconds, &self.zone),
            },
            (Function::Hour, value) if let Value::Time(time) = value.typed(None) => hour(time, &self.zone),
            _ => function.of(values),
        })
    }
}

impl Extractor {
    fn run(&self, from: Slot, into: &[Slot], row: &mut [Value]) {
        let whole = std::mem::take(&mut row[usize::from(from)]);
        let text = whole.text();
        let mut set = |at: usize, part: &str| into.get(at).iter().for_each(|it| row[usize::from(**it)].set_text(part));
        let found = match self {
            Self::Between(texts) => between(texts, &text, &mut set),
            Self::Groups(regex, numbers) => regex.1.groups(&text).map(|groups| {
                numbers.iter().enumerate().for_each(|(at, number)| set(at, groups.get(*number).unwrap_or_default()));
            }),
        };
        if found.is_none() {
            (0..into.len()).for_each(|at| set(at, ""));
        }
        row[usize::from(from)] = whole;
    }
}

fn between(texts: &[String], text: &str, set: &mut impl FnMut(usize, &str)) -> Option<()> {
    let mut rest = text;
    for (at, next) in texts.iter().enumerate() {
        let end = if at > 0 && next.is_empty() {
            rest.len()
        } else {
            memchr::memmem::find(rest.as_bytes(), next.as_bytes())?
        };
        if let Some(part) = at.checked_sub(1) {
            set(part, &rest[..end]);
        }
        rest = &rest[end + next.len()..];
    }
    Some(())
}

fn members(value: &Value) -> Vec<Value> {
    let member = |raw: &RawValue| match serde_json::from_str::<Option<String>>(raw.get()) {
        Ok(text) => Value::of_text(text.unwrap_or_default()),
        Err(_) => Value::of_text(raw.get()),
    };
    match serde_json::from_str::<Vec<&RawValue>>(&value.text()) {
        Ok(members) if members.is_empty() => vec![Value::Empty],
        Ok(members) => members.into_iter().map(member).collect(),
        Err(_) => vec![value.clone()],
    }
}

/// Maximum rows that all stages `unroll` make of one row.
const UNROLLED_ROWS_MAX: usize = 1_000_000;
/// Maximum size of a text that `concat` or `replace` makes.
const CELL_BYTES_MAX: usize = 4 << 20;
