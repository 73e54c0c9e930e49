//! CloudEvents 1.0 over HTTP, in binary, structured and batched mode. The data of an event becomes the line, and its
//! attributes become metadata with the prefix `ce_`. Data that is not UTF-8 is stored in Base64.

use data_encoding::BASE64;
use jiff::tz::TimeZone;

use crate::accepted::Accepted;
use crate::body::BodyError;
use crate::entries::{Arrival, Entries, Entry, Id};
use crate::json::{Json, JsonError};
use crate::limits::Limits;
use crate::timestamps::read_value;

/// Decodes a request. `attributes` are the headers that begin with `ce-`, without this prefix and percent-decoded.
pub fn decode(
    arrival: Arrival<'_>,
    content_type: &str,
    attributes: &[(String, String)],
    body: &[u8],
) -> Result<Accepted, BodyError> {
    let mut entries = Entries::new(arrival, "cloudevents");
    let mode = content_type.to_ascii_lowercase();
    if !mode.starts_with("application/cloudevents") {
        push(&mut entries, binary(arrival, content_type, attributes, body))?;
        return Ok(entries.finish());
    }
    let (mut json, mut first) = (Json::new(body), true);
    if mode.starts_with("application/cloudevents-batch") {
        json.take(b'[', "an array of events")?;
        while json.next_element(&mut first)? {
            push(&mut entries, structured(arrival, &mut json)?)?;
        }
    } else {
        push(&mut entries, structured(arrival, &mut json)?)?;
    }
    json.end()?;
    Ok(entries.finish())
}

fn binary(arrival: Arrival<'_>, content_type: &str, attributes: &[(String, String)], body: &[u8]) -> Entry {
    let mut entry = Entry::default();
    for (name, value) in attributes {
        put_attribute(arrival, &mut entry, name, value);
    }
    put_attribute(arrival, &mut entry, "datacontenttype", content_type);
    put_bytes(arrival.limits, &mut entry, body);
    entry
}

fn structured(arrival: Arrival<'_>, json: &mut Json<'_>) -> Result<Entry, JsonError> {
    let (mut entry, mut first) = (Entry::default(), true);
    json.take(b'{', "an event")?;
    while let Some(name) = json.next_key(&mut first)? {
        let value = json.value_as_text()?;
        match &*name {
            _ if value.is_empty() => {}
            "data" => entry.line = value.into_owned(),
            "data_base64" => {
                put_bytes(
                    arrival.limits,
                    &mut entry,
                    BASE64.decode(value.as_bytes()).as_deref().unwrap_or(value.as_bytes()),
                );
            }
            _ => put_attribute(arrival, &mut entry, &name, &value),
        }
    }
    Ok(entry)
}

fn put_attribute(arrival: Arrival<'_>, entry: &mut Entry, name: &str, value: &str) {
    match name {
        "specversion" => return,
        "time" => entry.nanos = read_value(value, &TimeZone::UTC, arrival.now).nanos(),
        // KServe names the model's service here.
        "inferenceservicename" => _ = entry.try_label(arrival.limits, "app", value),
        _ => {}
    }
    if name != "time" || entry.nanos.is_none() {
        entry.field(arrival.limits, &format!("ce_{name}"), value);
    }
}

fn put_bytes(limits: &Limits, entry: &mut Entry, data: &[u8]) {
    entry.line = std::str::from_utf8(data).map(str::to_owned).unwrap_or_else(|_| {
        entry.field(limits, "encoding", "base64");
        BASE64.encode(data)
    });
}

fn push(entries: &mut Entries<'_>, mut entry: Entry) -> Result<(), BodyError> {
    entry.id = entry.metadata.iter().find(|(name, _)| name == "ce_id").map(|(_, id)| Id::stored(id));
    if entry.overflows || entry.metadata.iter().any(|(name, _)| name == "ce_id" || name == "ce_type") {
        return entries.push_adapted(entry);
    }
    let reason = "an event lacks its id and type; send the headers ce-id and ce-type, or both attributes as application/cloudevents+json";
    entries.rejected().add(|| reason.to_owned());
    Ok(())
}
