//! Elasticsearch's bulk API: lines of JSON that alternate between an action and its document. The actions `index` and
//! `create` store a record. Ids of documents are ignored.

use crate::accepted::{Accepted, Rejected};
use crate::body::BodyError;
use crate::collector::Restamp;
use crate::entries::{Arrival, Entries, Entry};
use crate::json::{Json, JsonError, put_json_string};

/// Decodes a bulk request. `index` applies to actions that name none. Returns the records and the response, which has
/// a status for each action.
pub fn decode(arrival: Arrival<'_>, body: &[u8], index: &str) -> Result<(Accepted, String), BodyError> {
    let (mut entries, mut items) = (entries(arrival), Vec::new());
    let mut lines = body.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    while let Some(line) = lines.next() {
        let number = items.len() + 1;
        if number > ACTIONS_MAX {
            return Err(BodyError::Malformed(format!("more than {ACTIONS_MAX} actions; send smaller requests")));
        }
        let (verb, own_index) =
            action(line).map_err(|error| BodyError::Malformed(format!("action {number} {error}")))?;
        let document = if verb == "delete" { None } else { lines.next() };
        let rejected_before = entries.rejected().count;
        match entry(arrival, verb, own_index.as_deref().unwrap_or(index), document.unwrap_or_default()) {
            Ok(entry) => entries.push_adapted(entry)?,
            Err(reason) => entries.rejected().add(|| format!("action {number}: {reason}")),
        }
        items.push((verb, entries.rejected().count == rejected_before));
    }
    let accepted = entries.finish();
    let response = response(&items, &accepted.rejected);
    Ok((accepted, response))
}

/// Decodes a request with a single document.
pub fn decode_document(arrival: Arrival<'_>, body: &[u8], index: &str) -> Result<Accepted, BodyError> {
    let mut entries = entries(arrival);
    entries.push_adapted(entry(arrival, "index", index, body).map_err(BodyError::Malformed)?)?;
    Ok(entries.finish())
}

fn entries(arrival: Arrival<'_>) -> Entries<'_> {
    Entries::new(arrival, "elasticsearch").restamping(Restamp::NearFuture)
}

/// Parses `{"create":{"_index":"logs"}}` into the verb and the index.
fn action(line: &[u8]) -> Result<(&'static str, Option<String>), JsonError> {
    let (mut json, mut first, mut index) = (Json::new(line), true, None);
    json.take(b'{', "an object")?;
    let key = json.next_key(&mut true)?.unwrap_or_default();
    let verb = VERBS.into_iter().find(|verb| *verb == key).ok_or_else(|| json.error("index or create"))?;
    json.take(b'{', "an object")?;
    while let Some(key) = json.next_key(&mut first)? {
        let value = json.value_as_text()?;
        if key == "_index" && !value.is_empty() {
            index = Some(value.into_owned());
        }
    }
    Ok((verb, index))
}

fn entry(arrival: Arrival<'_>, verb: &str, index: &str, document: &[u8]) -> Result<Entry, String> {
    if !matches!(verb, "index" | "create") {
        return Err(format!("{verb} is not supported, because records never change; use index or create"));
    }
    let mut entry = Entry::default().with_document(arrival, document).map_err(|error| format!("document {error}"))?;
    entry.label(arrival.limits, "index", index);
    Ok(entry)
}

/// Only the first failed item has the reasons, which keeps the response small.
fn response(items: &[(&str, bool)], rejected: &Rejected) -> String {
    let mut out = format!(r#"{{"took":0,"errors":{},"items":["#, !rejected.is_empty());
    let mut reasons = Some(rejected.to_string());
    for (at, (verb, is_stored)) in items.iter().enumerate() {
        out.extend([if at == 0 { "{\"" } else { ",{\"" }, verb]);
        if *is_stored {
            out.push_str(r#"":{"status":201,"result":"created"}}"#);
            continue;
        }
        out.push_str(r#"":{"status":400,"error":{"type":"illegal_argument_exception","reason":"#);
        put_json_string(&mut out, reasons.take().as_deref().unwrap_or("see the first failed item"));
        out.push_str("}}}");
    }
    out + "]}"
}

const VERBS: [&str; 4] = ["index", "create", "update", "delete"];
/// Maximum actions of a request, which bounds the response. Larger requests are rejected. Shippers send a few thousand.
const ACTIONS_MAX: usize = 250_000;
