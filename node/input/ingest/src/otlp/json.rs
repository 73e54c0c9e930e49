//! The JSON format: protobuf's JSON mapping, but with hexadecimal ids and numeric enums
//! (opentelemetry.io/docs/specs/otlp, "JSON Protobuf Encoding"). 64-bit integers may be strings or numbers, `null`
//! counts as absent, and unknown keys are skipped. Protobuf's libraries can also write the original names of fields and
//! the names of enums. A value that does not have its declared type is kept as text.

use std::borrow::Cow;
use std::str::FromStr;

use logmesh_base::time::Timestamp;

use super::mapping::{Mapping, Origin};
use super::model::{Attributes, Bounds, LogRecord, Scope};
use super::value::{ID_BYTES_MAX, Value};
use crate::accepted::Accepted;
use crate::body::BodyError;
use crate::json::{Json, JsonError};
use crate::limits::Limits;

/// Decodes an `ExportLogsServiceRequest` in JSON.
pub fn decode_json(body: &[u8], limits: &Limits, now: Timestamp) -> Result<Accepted, BodyError> {
    if body.len() > limits.body_bytes_max {
        return Err(BodyError::too_large(limits));
    }
    let (mut json, mut mapping) = (Json::new(body), Mapping::new(limits, now));
    let mut first = true;
    json.take(b'{', "an object with \"resourceLogs\"")?;
    while let Some(key) = json.next_key(&mut first)? {
        match &*key {
            "resourceLogs" | "resource_logs" => each(&mut json, |json| resource_logs(json, &mut mapping))?,
            _ => json.skip_value()?,
        }
    }
    json.end()?;
    Ok(mapping.finish())
}

fn resource_logs<'a>(json: &mut Json<'a>, mapping: &mut Mapping<'a>) -> Result<(), BodyError> {
    let start = *json;
    let (mut origin, mut first, mut early) = (None, true, false);
    json.take(b'{', "an object of resource logs")?;
    while let Some(key) = json.next_key(&mut first)? {
        match (&*key, &origin) {
            ("resource", _) => origin = Some(resource(json, mapping)?),
            ("scopeLogs" | "scope_logs", Some(origin)) => each(json, |json| scope_logs(json, origin, mapping))?,
            ("scopeLogs" | "scope_logs", None) => {
                early = true;
                json.skip_value()?;
            }
            _ => json.skip_value()?,
        }
        if early && origin.is_some() {
            break;
        }
    }
    if !early {
        return Ok(());
    }
    // The logs were skipped, because the resource follows them or is missing. Decode them now.
    let origin = origin.unwrap_or_else(|| mapping.resource(b"", &Attributes::new(), None));
    (*json, first) = (start, true);
    json.take(b'{', "an object of resource logs")?;
    while let Some(key) = json.next_key(&mut first)? {
        match &*key {
            "scopeLogs" | "scope_logs" => each(json, |json| scope_logs(json, &origin, mapping))?,
            _ => json.skip_value()?,
        }
    }
    Ok(())
}

fn resource<'a>(json: &mut Json<'a>, mapping: &mut Mapping<'a>) -> Result<Origin, BodyError> {
    json.peek();
    let (start, mut bounds, mut found) = (*json, Bounds::new(), Attributes::new());
    object(json, |json, key| match key {
        "attributes" => attributes(json, &mut found, &mut bounds),
        _ => json.skip_value(),
    })?;
    Ok(mapping.resource(start.until(json), &found, bounds.into_error()))
}

fn scope_logs<'a>(json: &mut Json<'a>, resource: &Origin, mapping: &mut Mapping<'a>) -> Result<(), BodyError> {
    let (mut found, mut bounds) = (Scope::default(), Bounds::new());
    let mut ahead = *json;
    // The scope usually comes first, so this search is short.
    find_scope(&mut ahead, &mut found, &mut bounds)?;
    let (origin, mut first) = (mapping.scope(resource, &found, bounds.into_error()), true);
    let mut record = LogRecord::default();
    json.take(b'{', "an object of scope logs")?;
    while let Some(key) = json.next_key(&mut first)? {
        match &*key {
            "logRecords" | "log_records" => each(json, |json| {
                record.clear();
                let mut bounds = Bounds::new();
                log_record(json, &mut record, &mut bounds)?;
                mapping.record(&origin, &record, bounds.into_error())
            })?,
            _ => json.skip_value()?,
        }
    }
    Ok(())
}

fn find_scope<'a>(json: &mut Json<'a>, scope: &mut Scope<'a>, bounds: &mut Bounds) -> Result<(), JsonError> {
    let mut first = true;
    json.take(b'{', "an object of scope logs")?;
    while let Some(key) = json.next_key(&mut first)? {
        if key != "scope" {
            json.skip_value()?;
            continue;
        }
        return object(json, |json, key| {
            match key {
                "name" => scope.name = json.value_as_text()?,
                "version" => scope.version = json.value_as_text()?,
                "attributes" => attributes(json, &mut scope.attributes, bounds)?,
                _ => json.skip_value()?,
            }
            Ok(())
        });
    }
    Ok(())
}

fn log_record<'a>(json: &mut Json<'a>, record: &mut LogRecord<'a>, bounds: &mut Bounds) -> Result<(), JsonError> {
    object(json, |json, key| {
        match key {
            "timeUnixNano" | "time_unix_nano" => record.time_unix_nano = number(json)?,
            "observedTimeUnixNano" | "observed_time_unix_nano" => record.observed_time_unix_nano = number(json)?,
            "severityNumber" | "severity_number" => record.severity_number = severity_number(json)?,
            "severityText" | "severity_text" => record.severity_text = json.value_as_text()?,
            "body" => record.body = any_value(json, bounds)?,
            "attributes" => attributes(json, &mut record.attributes, bounds)?,
            "droppedAttributesCount" | "dropped_attributes_count" => record.dropped_attributes_count = number(json)?,
            "flags" => record.flags = number(json)?,
            "traceId" | "trace_id" => record.trace_id = id(json)?,
            "spanId" | "span_id" => record.span_id = id(json)?,
            "eventName" | "event_name" => record.event_name = json.value_as_text()?,
            _ => json.skip_value()?,
        }
        Ok(())
    })
}

fn attributes<'a>(json: &mut Json<'a>, out: &mut Attributes<'a>, bounds: &mut Bounds) -> Result<(), JsonError> {
    each(json, |json| {
        if !bounds.enter() {
            return json.skip_value();
        }
        let (mut attribute_key, mut value) = (Cow::Borrowed(""), Value::Empty);
        object(json, |json, key| {
            match key {
                "key" => attribute_key = json.value_as_text()?,
                "value" => value = any_value(json, bounds)?,
                _ => json.skip_value()?,
            }
            Ok(())
        })?;
        bounds.leave();
        out.push((attribute_key, value));
        Ok(())
    })
}

fn any_value<'a>(json: &mut Json<'a>, bounds: &mut Bounds) -> Result<Value<'a>, JsonError> {
    if !bounds.enter() {
        json.skip_value()?;
        return Ok(Value::Empty);
    }
    if !matches!(json.peek(), Some(b'{' | b'n')) {
        bounds.leave();
        return Ok(Value::Text(json.value_as_text()?));
    }
    let mut value = Value::Empty;
    object(json, |json, key| {
        // `null` means that a field is unset, so this key does not determine the type of the value.
        if json.take_null()? {
            return Ok(());
        }
        match key {
            // In JSON, bytes are encoded in base64. They are stored in this form.
            "stringValue" | "string_value" | "bytesValue" | "bytes_value" => value = Value::Text(json.value_as_text()?),
            "boolValue" | "bool_value" => value = scalar(json, Value::Bool)?,
            "intValue" | "int_value" => value = scalar(json, Value::Int)?,
            "doubleValue" | "double_value" => value = scalar(json, Value::Double)?,
            "arrayValue" | "array_value" => value = Value::List(list(json, bounds)?),
            "kvlistValue" | "kvlist_value" => {
                let mut entries = Attributes::new();
                object(json, |json, key| match key {
                    "values" => attributes(json, &mut entries, bounds),
                    _ => json.skip_value(),
                })?;
                value = Value::Map(entries);
            }
            _ => json.skip_value()?,
        }
        Ok(())
    })?;
    bounds.leave();
    Ok(value)
}

fn list<'a>(json: &mut Json<'a>, bounds: &mut Bounds) -> Result<Vec<Value<'a>>, JsonError> {
    let mut values = Vec::new();
    object(json, |json, key| match key {
        "values" => each(json, |json| {
            if !bounds.has_room() {
                return json.skip_value();
            }
            values.push(any_value(json, bounds)?);
            Ok(())
        }),
        _ => json.skip_value(),
    })?;
    Ok(values)
}

/// Calls `on_element` for each element of an array. `null` counts as empty.
fn each<'a, E: From<JsonError>>(
    json: &mut Json<'a>,
    mut on_element: impl FnMut(&mut Json<'a>) -> Result<(), E>,
) -> Result<(), E> {
    if json.take_null()? {
        return Ok(());
    }
    let mut first = true;
    json.take(b'[', "a list")?;
    while json.next_element(&mut first)? {
        on_element(json)?;
    }
    Ok(())
}

/// Calls `on_key` for each entry of an object. `null` counts as empty.
fn object<'a>(
    json: &mut Json<'a>,
    mut on_key: impl FnMut(&mut Json<'a>, &str) -> Result<(), JsonError>,
) -> Result<(), JsonError> {
    if json.take_null()? {
        return Ok(());
    }
    let mut first = true;
    json.take(b'{', "an object")?;
    while let Some(key) = json.next_key(&mut first)? {
        on_key(json, &key)?;
    }
    Ok(())
}

/// Parses a number, which may be written as a string.
fn number<T: FromStr + Default>(json: &mut Json<'_>) -> Result<T, JsonError> {
    if json.take_null()? {
        return Ok(T::default());
    }
    let here = *json;
    let text = if json.peek() == Some(b'"') { json.string("a number")? } else { crate::wire::text(json.bare()?) };
    text.parse().map_err(|_| here.error("a number that fits its field"))
}

fn scalar<'a, T: FromStr>(json: &mut Json<'a>, typed: fn(T) -> Value<'a>) -> Result<Value<'a>, JsonError> {
    let text = json.value_as_text()?;
    Ok(text.parse().map_or(Value::Text(text), typed))
}

/// Parses a number, or a name such as `SEVERITY_NUMBER_WARN2`. Anything else counts as unspecified.
fn severity_number(json: &mut Json<'_>) -> Result<u32, JsonError> {
    let text = json.value_as_text()?;
    let name = text.strip_prefix("SEVERITY_NUMBER_").unwrap_or(&text);
    let named = || {
        let mut ranges = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"].into_iter().zip((0u32..).step_by(4));
        ranges.find_map(|(range, below)| Some(below + name.strip_prefix(range)?.parse::<u8>().map_or(1, u32::from)))
    };
    Ok(text.parse().ok().or_else(named).unwrap_or(0))
}

/// Parses a hexadecimal id. Invalid ids (all zero, not hexadecimal, or too long) count as absent.
fn id<'a>(json: &mut Json<'a>) -> Result<Cow<'a, str>, JsonError> {
    let id = json.value_as_text()?;
    let lower = id.bytes().fold(true, |all, byte| all & matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let zero = id.bytes().fold(true, |all, byte| all & (byte == b'0'));
    if zero || id.len() > 2 * ID_BYTES_MAX {
        return Ok(Cow::Borrowed(""));
    }
    if lower {
        return Ok(id);
    }
    let hex = id.bytes().all(|byte| byte.is_ascii_hexdigit());
    Ok(Cow::Owned(if hex { id.to_ascii_lowercase() } else { String::new() }))
}
