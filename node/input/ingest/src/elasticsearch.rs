//! Elasticsearch's bulk API: lines of JSON that alternate between an action and its document. The actions `index` and
//! `create` store a record. A document that is sent again with its id becomes an equal record, which queries show once.

use crate::accepted::Accepted;
use crate::body::BodyError;
use crate::collector::Restamp;
use crate::entries::{Arrival, Entries, Entry, Id};
use crate::json::{Json, JsonError, put_json_string};

/// The actions of a bulk request, each with whether the decoder has accepted it.
#[derive(Debug, Default)]
pub struct Items(Vec<(Action, bool)>);

#[derive(Debug, Default)]
struct Action {
    verb: &'static str,
    index: String,
    id: String,
}

/// Decodes a bulk request. `index` applies to actions that name none.
pub fn decode(arrival: Arrival<'_>, body: &[u8], index: &str) -> Result<(Accepted, Items), BodyError> {
    let (mut entries, mut items) = (entries(arrival).numbered(), Vec::new());
    let mut lines = body.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    while let Some(line) = lines.next() {
        let number = items.len() + 1;
        if number > ACTIONS_MAX {
            return Err(BodyError::Malformed(format!("more than {ACTIONS_MAX} actions; send smaller requests")));
        }
        let action = action(line, index).map_err(|error| BodyError::Malformed(format!("action {number} {error}")))?;
        let document = if action.verb == "delete" { None } else { lines.next() };
        let rejected_before = entries.rejected().count;
        match entry(arrival, &action, document.unwrap_or_default()) {
            Ok(entry) => entries.push_adapted(entry)?,
            Err(reason) => entries.rejected().add(|| format!("action {number}: {reason}")),
        }
        let index = action.index[..action.index.floor_char_boundary(INDEX_BYTES_MAX)].to_owned();
        items.push((Action { index, ..action }, entries.rejected().count == rejected_before));
    }
    Ok((entries.finish(), Items(items)))
}

/// Decodes a request with a single document. `id` is empty if it has none.
pub fn decode_document(arrival: Arrival<'_>, body: &[u8], index: &str, id: &str) -> Result<Accepted, BodyError> {
    let (mut entries, action) =
        (entries(arrival), Action { verb: "index", index: index.to_owned(), id: id.to_owned() });
    entries.push_adapted(entry(arrival, &action, body).map_err(BodyError::Malformed)?)?;
    Ok(entries.finish())
}

fn entries(arrival: Arrival<'_>) -> Entries<'_> {
    Entries::new(arrival, "elasticsearch").restamping(Restamp::NearFuture)
}

/// Parses `{"create":{"_index":"logs","_id":"7"}}`.
fn action(line: &[u8], index: &str) -> Result<Action, JsonError> {
    let (mut json, mut first) = (Json::new(line), true);
    let (mut index, mut id) = (index.to_owned(), String::new());
    json.take(b'{', "an object")?;
    let key = json.next_key(&mut true)?.unwrap_or_default();
    let verb = VERBS.into_iter().find(|verb| *verb == key).ok_or_else(|| json.error("index or create"))?;
    json.take(b'{', "an object")?;
    while let Some(key) = json.next_key(&mut first)? {
        let value = json.value_as_text()?;
        match &*key {
            "_index" if !value.is_empty() => index = value.into_owned(),
            "_id" => id = value.into_owned(),
            _ => {}
        }
    }
    Ok(Action { verb, index, id })
}

fn entry(arrival: Arrival<'_>, Action { verb, index, id }: &Action, document: &[u8]) -> Result<Entry, String> {
    if !matches!(*verb, "index" | "create") {
        return Err(format!("{verb} is not supported, because records never change; use index or create"));
    }
    let mut entry = Entry::default().with_document(arrival, document).map_err(|error| format!("document {error}"))?;
    entry.label(arrival.limits, "index", index);
    entry.field(arrival.limits, "_id", id);
    entry.id = (!id.is_empty()).then(|| Id::stored(id));
    Ok(entry)
}

impl Items {
    /// Returns the response after the records are stored, with a status for each action. Only the first failed item has the
    /// reasons, which keeps it small.
    pub fn response(&self, accepted: &Accepted) -> String {
        let rejected = &accepted.rejected;
        let mut out = format!(r#"{{"took":0,"errors":{},"items":["#, !rejected.is_empty());
        let mut reasons = Some(rejected.to_string());
        for (number, (Action { verb, index, id }, is_decoded)) in (0..).zip(&self.0) {
            out.extend([if number == 0 { "{\"" } else { ",{\"" }, verb, r#"":{"_index":"#]);
            put_json_string(&mut out, index);
            if !id.is_empty() {
                out.push_str(r#","_id":"#);
                put_json_string(&mut out, id);
            }
            if *is_decoded && !rejected.late.contains(&number) {
                out.push_str(r#","status":201,"result":"created"}}"#);
                continue;
            }
            out.push_str(r#","status":400,"error":{"type":"illegal_argument_exception","reason":"#);
            put_json_string(&mut out, reasons.take().as_deref().unwrap_or("see the first failed item"));
            out.push_str("}}}");
        }
        out + "]}"
    }
}

/// Maximum size of the name of an index in a response, as in Elasticsearch.
const INDEX_BYTES_MAX: usize = 255;
const VERBS: [&str; 4] = ["index", "create", "update", "delete"];
/// Maximum actions of a request, which bounds the response. Larger requests are rejected. Shippers send a few thousand.
const ACTIONS_MAX: usize = 250_000;
