//! Finds the time of a JSON object.

use std::borrow::Cow;

use super::fields::{DATE_RANK, Fields, Role};
use super::{Finding, FoundTimestamp, Layout, TimestampReader};
use crate::json::{Json, JsonError};

/// Returns the best time of an object. After a syntax error, the fields before it count.
pub(super) fn read(reader: &TimestampReader, line: &[u8]) -> Finding {
    let mut fields = Fields::new(reader);
    _ = members(reader, &mut Json::new(line), &mut fields, Some(line));
    let finding = fields.finish();
    Finding { found: finding.found.map(|found| FoundTimestamp { layout: Layout::Json, ..found }), ..finding }
}

/// Offers the members of an object. `line` is `None` for a nested object, which must be read to its end.
fn members<'a>(
    reader: &'a TimestampReader,
    json: &mut Json<'a>,
    fields: &mut Fields<'a>,
    line: Option<&[u8]>,
) -> Result<(), JsonError> {
    let (start, mut is_first) = (*json, true);
    json.take(b'{', "an object")?;
    while let Some(key) = json.next_key(&mut is_first)? {
        match (Role::of(&key), json.peek()) {
            (Some(Role::Time(rank)), Some(b'{')) => fields.offer_finding(rank, compound(reader, json, true)?),
            (Some(role), Some(b'"' | b'0'..=b'9')) => fields.offer(role, scalar(json)?),
            // Loguru keeps its fields in `record`.
            (None, Some(b'{')) if key == "record" && line.is_some() => {
                let mut nested = Fields::new(reader);
                members(reader, json, &mut nested, None)?;
                fields.offer_finding(DATE_RANK + 1, nested.finish());
            }
            _ => {
                json.skip_value()?;
                continue;
            }
        }
        if line.and_then(|line| line.get(start.until(json).len()..)).is_some_and(|rest| fields.is_decided(rest)) {
            break;
        }
    }
    Ok(())
}

/// Reads a time that is an object: `{"$date":…}` (MongoDB), `{"epochSecond":…,"nanoOfSecond":…}` (Log4j),
/// `{"seconds":…,"nanos":…}` (Google), `{"date":…,"timezone":…}` (PHP) or `{"timestamp":…}` (Loguru).
fn compound(reader: &TimestampReader, json: &mut Json<'_>, may_nest: bool) -> Result<Finding, JsonError> {
    let (mut zone, mut is_first) = (Fields::new(reader), true);
    let (mut whole, mut nanos, mut nested) = (None, 0, Finding::default());
    json.take(b'{', "an object")?;
    while let Some(key) = json.next_key(&mut is_first)? {
        match (&*key, json.peek()) {
            ("$date", Some(b'{')) if may_nest => nested = compound(reader, json, false)?,
            (_, Some(b'{' | b'[' | b'-' | b'a'..=b'z')) => json.skip_value()?,
            ("$date" | "$numberLong" | "epochSecond" | "seconds" | "secs_since_epoch" | "date" | "timestamp", _) => {
                whole = Some(scalar(json)?);
            }
            ("nanoOfSecond" | "nanos" | "nanos_since_epoch", _) => {
                nanos =
                    json.value_as_text()?.parse().ok().filter(|nanos| (0..1_000_000_000).contains(nanos)).unwrap_or(0);
            }
            ("timezone", _) => zone.offer(Role::Zone, scalar(json)?),
            _ => json.skip_value()?,
        }
    }
    let mut finding = whole.map_or(nested, |whole| zone.read_parts(&[&whole]));
    if let Some(found) = &mut finding.found {
        found.nanos = found.nanos.saturating_add(nanos);
    }
    Ok(finding)
}

fn scalar<'a>(json: &mut Json<'a>) -> Result<Cow<'a, [u8]>, JsonError> {
    if json.peek() != Some(b'"') {
        return json.bare().map(Cow::Borrowed);
    }
    Ok(match json.string("a time")? {
        Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
        Cow::Owned(text) => Cow::Owned(text.into_bytes()),
    })
}
