//! The values of the template language, with their types in Go.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::TemplateRow;
use super::time::{Time, Zone, duration_text};

/// A value.
#[derive(Clone, Debug)]
pub(super) enum Value<'a> {
    /// `nil`, JSON's `null`, or a missing key of a map.
    Nil,
    Bool(bool),
    Int(i64, IntKind),
    Float(f64),
    Text(Cow<'a, str>),
    Time(Rc<Time>),
    Zone(Rc<Zone>),
    /// A month, weekday or duration: a number that prints as a text.
    Named(NamedKind, i64, Rc<str>),
    List(Rc<[Value<'a>]>),
    Map(Rc<BTreeMap<String, Value<'a>>>),
    /// The labels of the line.
    Row(&'a dyn TemplateRow),
}

/// The type of an integer in Go, for messages and `%T`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IntKind {
    Int,
    Int64,
    Byte,
}

/// The type of a named number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NamedKind {
    Month,
    Weekday,
    Duration,
}

impl<'a> Value<'a> {
    pub(super) fn text(text: impl Into<Cow<'a, str>>) -> Self {
        Value::Text(text.into())
    }

    /// Returns an integer of Go's type `int`.
    pub(super) fn int(value: i64) -> Self {
        Value::Int(value, IntKind::Int)
    }

    /// Returns an integer of Go's type `int64`.
    pub(super) fn int64(value: i64) -> Self {
        Value::Int(value, IntKind::Int64)
    }

    pub(super) fn time(at: jiff::Timestamp, zone: Zone) -> Self {
        Value::Time(Rc::new(Time { at, zone }))
    }

    pub(super) fn duration(nanos: i64) -> Self {
        Value::Named(NamedKind::Duration, nanos, duration_text(nanos).into())
    }

    /// Returns a value of Go's type `[]byte`.
    pub(super) fn of_bytes(bytes: &[u8]) -> Self {
        Value::List(bytes.iter().map(|byte| Value::Int(i64::from(*byte), IntKind::Byte)).collect())
    }

    /// Returns the content of a list of bytes, unless it is empty.
    pub(super) fn to_bytes(&self) -> Option<Vec<u8>> {
        let byte = |item: &Value<'_>| if let Value::Int(byte, IntKind::Byte) = item { Some(*byte as u8) } else { None };
        match self {
            Value::List(list) if !list.is_empty() => list.iter().map(byte).collect(),
            _ => None,
        }
    }

    pub(super) fn count(count: usize) -> Self {
        Value::int(i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// Returns whether a condition treats the value as true: anything except nil, zero and empty values.
    pub(super) fn is_true(&self) -> bool {
        match self {
            Value::Nil => false,
            Value::Bool(flag) => *flag,
            Value::Int(value, _) | Value::Named(_, value, _) => *value != 0,
            Value::Float(value) => *value != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::Time(_) | Value::Zone(_) => true,
            Value::List(list) => !list.is_empty(),
            Value::Map(map) => !map.is_empty(),
            Value::Row(row) => !row_pairs(*row).is_empty(),
        }
    }

    /// Returns the name of the value's type in Go.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Value::Nil => "<nil>",
            Value::Bool(_) => "bool",
            Value::Int(_, IntKind::Int) => "int",
            Value::Int(_, IntKind::Int64) => "int64",
            Value::Int(_, IntKind::Byte) => "uint8",
            Value::Float(_) => "float64",
            Value::Text(_) => "string",
            Value::Time(_) => "time.Time",
            Value::Named(NamedKind::Month, ..) => "time.Month",
            Value::Named(NamedKind::Weekday, ..) => "time.Weekday",
            Value::Named(NamedKind::Duration, ..) => "time.Duration",
            Value::Zone(_) => "*time.Location",
            Value::List(list) if matches!(list.first(), Some(Value::Int(_, IntKind::Byte))) => "[]uint8",
            Value::List(_) => "[]interface {}",
            Value::Map(_) => "map[string]interface {}",
            Value::Row(_) => "map[string]string",
        }
    }

    /// Returns the approximate number of bytes that a function reads to process the value.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Value::Nil
            | Value::Bool(_)
            | Value::Int(..)
            | Value::Float(_)
            | Value::Time(_)
            | Value::Zone(_)
            | Value::Named(..)
            // This is only the reference to the row. The bytes of its labels are counted when a function reads them.
            | Value::Row(_) => 8,
            Value::Text(text) => text.len(),
            Value::List(list) => 16 * list.len(),
            Value::Map(map) => 64 * map.len(),
        }
    }

    /// Converts a JSON document. As in Go, all numbers become floats.
    pub(super) fn from_json(json: serde_json::Value) -> Self {
        match json {
            serde_json::Value::Null => Value::Nil,
            serde_json::Value::Bool(flag) => Value::Bool(flag),
            serde_json::Value::Number(number) => Value::Float(number.as_f64().unwrap_or_default()),
            serde_json::Value::String(text) => Value::text(text),
            serde_json::Value::Array(items) => Value::List(items.into_iter().map(Value::from_json).collect()),
            serde_json::Value::Object(fields) => {
                Value::Map(Rc::new(fields.into_iter().map(|(name, value)| (name, Value::from_json(value))).collect()))
            }
        }
    }
}

/// Returns the labels of a row, sorted.
pub(super) fn row_pairs(row: &dyn TemplateRow) -> BTreeMap<&str, &str> {
    let mut pairs = BTreeMap::new();
    row.each_label(&mut |name, value| {
        pairs.entry(name).or_insert(value);
    });
    pairs
}
