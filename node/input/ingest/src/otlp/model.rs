//! A log record, scope or resource, independent of the format and borrowed from the body.

use std::borrow::Cow;

use super::value::Value;
use crate::collector::RecordError;

pub(super) type Attributes<'a> = Vec<(Cow<'a, str>, Value<'a>)>;

/// `opentelemetry.proto.logs.v1.LogRecord`. Ids are hexadecimal.
#[derive(Debug, Default)]
pub(super) struct LogRecord<'a> {
    pub(super) time_unix_nano: u64,
    pub(super) observed_time_unix_nano: u64,
    pub(super) severity_number: u32,
    pub(super) severity_text: Cow<'a, str>,
    pub(super) body: Value<'a>,
    pub(super) attributes: Attributes<'a>,
    pub(super) dropped_attributes_count: u32,
    pub(super) flags: u32,
    pub(super) trace_id: Cow<'a, str>,
    pub(super) span_id: Cow<'a, str>,
    pub(super) event_name: Cow<'a, str>,
}

impl LogRecord<'_> {
    /// Resets all fields, but keeps the allocation of the attributes.
    pub(super) fn clear(&mut self) {
        let mut attributes = std::mem::take(&mut self.attributes);
        attributes.clear();
        *self = Self { attributes, ..Self::default() };
    }
}

/// `opentelemetry.proto.common.v1.InstrumentationScope`.
#[derive(Debug, Default)]
pub(super) struct Scope<'a> {
    pub(super) name: Cow<'a, str>,
    pub(super) version: Cow<'a, str>,
    pub(super) attributes: Attributes<'a>,
}

/// Bounds the memory for the values of one record, scope or resource, because an attribute of two bytes in the body
/// needs fifty in memory. Values beyond the limits are skipped, and the record is marked.
#[derive(Debug)]
pub(super) struct Bounds {
    depth: usize,
    values: usize,
    error: Option<RecordError>,
}

impl Bounds {
    pub(super) fn new() -> Self {
        Self { depth: 0, values: 0, error: None }
    }

    /// Counts a value before it is decoded. Returns false if the value exceeds a limit and must be skipped. Otherwise,
    /// the caller must call [`Bounds::leave`] after the value.
    pub(super) fn enter(&mut self) -> bool {
        if self.depth == DEPTH_MAX {
            self.error.get_or_insert(RecordError::TooDeep { max: DEPTH_MAX / 2 });
        } else if self.values == VALUES_MAX {
            self.error.get_or_insert(RecordError::TooManyValues { max: VALUES_MAX });
        } else {
            self.depth += 1;
            self.values += 1;
            return true;
        }
        false
    }

    pub(super) fn leave(&mut self) {
        self.depth -= 1;
    }

    /// Returns whether no limit has been exceeded so far. After a violation, lists store no further values.
    pub(super) fn has_room(&self) -> bool {
        self.values <= VALUES_MAX && self.error.is_none()
    }

    pub(super) fn into_error(self) -> Option<RecordError> {
        self.error
    }
}

/// Maximum nesting depth. A nested map counts twice, as an entry and as a value, so 16 nested maps are allowed. This
/// limit is a guess: real attributes have three levels, and the stack is large enough for thousands.
pub(super) const DEPTH_MAX: usize = 32;

/// Maximum number of entries and values in one record, scope or resource. This limit is a guess: metadata has at most
/// 128 entries, and a conversation of 1 MiB in short messages has about 100,000 values.
pub(super) const VALUES_MAX: usize = 131_072;
