//! Converts the arguments of a function call to the types that the function expects.

use std::ops::Deref;
use std::rc::Rc;

use super::OUTPUT_BYTES_MAX;
use super::time::{Time, Zone};
use super::value::{NamedKind, Value};

/// Why a function call failed.
#[derive(Debug)]
pub(super) enum CallError {
    /// The argument with index `at` has the wrong type.
    Argument { at: usize, expected: &'static str, message: String },
    /// The function itself reported an error.
    Calling(String),
}

impl CallError {
    /// Returns the error for a value that would be too long.
    pub(super) fn too_long() -> Self {
        CallError::Calling(format!("the value has more than {OUTPUT_BYTES_MAX} bytes"))
    }
}

impl From<String> for CallError {
    fn from(message: String) -> Self {
        CallError::Calling(message)
    }
}

impl From<&str> for CallError {
    fn from(message: &str) -> Self {
        CallError::Calling(message.to_owned())
    }
}

/// The arguments of a call. Their number has been checked.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arguments<'s, 'a>(pub(super) &'s [Value<'a>]);

impl<'a> Deref for Arguments<'_, 'a> {
    type Target = [Value<'a>];

    fn deref(&self) -> &Self::Target {
        self.0
    }
}

impl<'s, 'a> Arguments<'s, 'a> {
    fn mistake<T>(&self, at: usize, expected: &'static str) -> Result<T, CallError> {
        let message = match &self.0[at] {
            Value::Nil => format!("invalid value; expected {expected}"),
            value => format!("wrong type for value; expected {expected}; got {}", value.type_name()),
        };
        Err(CallError::Argument { at, expected, message })
    }

    pub(super) fn text(&self, at: usize) -> Result<&'s str, CallError> {
        match &self.0[at] {
            Value::Text(text) => Ok(text),
            Value::Named(NamedKind::Duration, _, text) => Ok(text),
            _ => self.mistake(at, "string"),
        }
    }

    pub(super) fn int(&self, at: usize) -> Result<i64, CallError> {
        match &self.0[at] {
            Value::Int(value, _) | Value::Named(_, value, _) => Ok(*value),
            // In Go, literals such as `2.0` are valid integers.
            Value::Float(value) if value.fract() == 0.0 && value.abs() < 1e15 => Ok(*value as i64),
            _ => self.mistake(at, "int"),
        }
    }

    /// Returns an integer. Refuses all floats, because those of the function `duration` are seconds.
    pub(super) fn whole(&self, at: usize, expected: &'static str) -> Result<i64, CallError> {
        match &self.0[at] {
            Value::Int(value, _) => Ok(*value),
            _ => self.mistake(at, expected),
        }
    }

    /// Returns the nanoseconds of a duration.
    pub(super) fn duration(&self, at: usize) -> Result<i64, CallError> {
        match &self.0[at] {
            Value::Named(NamedKind::Duration, nanos, _) => Ok(*nanos),
            _ => self.whole(at, "time.Duration"),
        }
    }

    pub(super) fn zone(&self, at: usize) -> Result<&'s Zone, CallError> {
        match &self.0[at] {
            Value::Zone(zone) => Ok(zone),
            _ => self.mistake(at, "*time.Location"),
        }
    }

    pub(super) fn bytes(&self, at: usize) -> Result<Vec<u8>, CallError> {
        match &self.0[at] {
            Value::Nil => Ok(Vec::new()),
            value => value.to_bytes().map_or_else(|| self.mistake(at, "[]uint8"), Ok),
        }
    }

    pub(super) fn float(&self, at: usize) -> Result<f64, CallError> {
        match &self.0[at] {
            Value::Float(value) => Ok(*value),
            Value::Int(value, _) => Ok(*value as f64),
            _ => self.mistake(at, "float64"),
        }
    }

    pub(super) fn time(&self, at: usize) -> Result<&'s Rc<Time>, CallError> {
        match &self.0[at] {
            Value::Time(time) => Ok(time),
            _ => self.mistake(at, "time.Time"),
        }
    }

    pub(super) fn from(&self, at: usize) -> &'s [Value<'a>] {
        &self.0[at.min(self.0.len())..]
    }
}
