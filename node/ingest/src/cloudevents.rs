//! CloudEvents 1.0 over HTTP, in binary, structured and batched mode. The data of an event becomes the line, and its
//! attributes become metadata with the prefix `ce_`. Data that is not UTF-8 is stored in Base64.

use data_encoding::BASE64;

use crate::accepted::Accepted;
use crate::body::BodyError;
use crate::entries::{Arrival, Entries, Entry};
use crate::json::{Json, JsonError};
use crate::limits::Limits;
use crate::lines::nanos_of_text;

/// Decodes a request. `attributes` are the headers that begin with `ce-`, without this prefix and percent-decoded.
pub fn decode(
    arrival: Arrival<'_>,
    content_type: &str,
    attributes: &[(String, String)],
    body: &[u8],
) -> Result<Accepted, BodyError> {
    let (limits, mut entries) = (arrival.limits, Entries::new(arrival, "cloudevents"));
    let mode = content_type.to_ascii_lowercase();
    if !mode.starts_with("application/cloudevents") {
        push(&mut entries, binary(limits, content_type, attributes, body))?;
        return Ok(entries.finish());
    }
    let (mut json, mut first) = (Json::new(body), true);
    if mode.starts_with("application/cloudevents-batch") {
        json.take(b'[', "an array of events")?;
        while json.next_element(&mut first)? {
            push(&mut entries, structured(limits, &mut json)?)?;
        }
    } else {
        push(&mut entries, structured(limits, &mut json)?)?;
    }
    json.end()?;
    Ok(entries.finish())
}

fn binary(limits: &Limits, content_type: &str, attributes: &[(String, String)], body: &[u8]) -> Entry {
    let mut entry = Entry::default();
    for (name, value) in attributes {
        put_attribute(limits, &mut entry, name, value);
    }
    put_attribute(limits, &mut entry, "datacontenttype", content_type);
    put_bytes(limits, &mut entry, body);
    entry
}

fn structured(limits: &Limits, json: &mut Json<'_>) -> Result<Entry, JsonError> {
    let (mut entry, mut first) = (Entry::default(), true);
    json.take(b'{', "an event")?;
    while let Some(name) = json.next_key(&mut first)? {
        let value = json.value_as_text()?;
        match &*name {
            _ if value.is_empty() => {}
            "data" => entry.line = value.into_owned(),
            "data_base64" => {
                put_bytes(limits, &mut entry, BASE64.decode(value.as_bytes()).as_deref().unwrap_or(value.as_bytes()));
            }
            _ => put_attribute(limits, &mut entry, &name, &value),
        }
    }
    Ok(entry)
}

fn put_attribute(limits: &Limits, entry: &mut Entry, name: &str, value: &str) {
    match name {
        "specversion" => return,
        "time" => entry.nanos = nanos_of_text(value),
        // KServe names the model's service here.
        "inferenceservicename" => _ = entry.try_label(limits, "app", value),
        _ => {}
    }
    if name != "time" || entry.nanos.is_none() {
        entry.field(limits, &format!("ce_{name}"), value);
    }
}

fn put_bytes(limits: &Limits, entry: &mut Entry, data: &[u8]) {
    entry.line = std::str::from_utf8(data).map(str::to_owned).unwrap_or_else(|_| {
        entry.field(limits, "encoding", "base64");
        BASE64.encode(data)
    });
}

fn push(entries: &mut Entries<'_>, entry: Entry) -> Result<(), BodyError> {
    let has = |wanted: &str| entry.metadata.iter().any(|(name, _)| name == wanted);
    let reason = if entry.overflows {
        "the attributes of an event exceed limits.metadata_entries_max or limits.metadata_bytes_max"
    } else if !has("ce_id") || !has("ce_type") {
        "an event lacks its id or type; send the headers ce-id and ce-type, or both attributes as application/cloudevents+json"
    } else {
        return entries.push(entry);
    };
    entries.records.reject(|| reason.to_owned());
    Ok(())
}
