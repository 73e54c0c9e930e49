//! Writes the fields of a returned line with their types, so that a client need not read lines or guess units.

use logmesh_base::record::Labels;

use super::{StreamEntry, push, write_list, write_object, write_string};
use crate::pipeline::{KeyedValue, LineReader};
use crate::{Dimension, Unit, Value, unit_of_name};

/// Appends the member `fields` of an entry.
pub(super) fn write_fields(out: &mut String, reader: &mut LineReader, labels: &Labels, entry: &StreamEntry) {
    let mut shown = reader.read(&entry.line);
    let mut room = ROOM_BYTES + ROOM_FACTOR * entry.line.len();
    let mut fits = |field: &&KeyedValue| {
        room = room.saturating_sub(field.key.len() + field.value.len());
        room > 0
    };
    let [own, wrapped] = [&shown.own, &shown.wrapped].map(|all| Vec::from_iter(all.iter().take_while(&mut fits)));
    shown.is_whole &= own.len() == shown.own.len();
    let (format, parser, is_whole) = (shown.format, shown.parser, shown.is_whole);
    push(out, format_args!(r#""fields":{{"format":"{format}","parser":"{parser}","is_whole":{is_whole}"#));
    for (name, fields) in [("own", own), ("wrapped", wrapped)].iter().filter(|(_, fields)| !fields.is_empty()) {
        push(out, format_args!(r#","{name}":"#));
        write_list(out, fields, |out, field| write_field(out, field));
    }
    let others = entry.metadata.iter().chain(&entry.parsed).map(|(name, value)| (name.as_str(), value.as_str()));
    out.push_str(r#","types":"#);
    write_object(out, others.chain(labels.iter()).filter_map(|(name, value)| Some((name, type_of(name, value)?))));
    out.push('}');
}

fn write_field(out: &mut String, KeyedValue { key, name, value, is_list, .. }: &KeyedValue) {
    out.push('[');
    write_string(out, key);
    out.push(',');
    write_string(out, value);
    if let Some(kind) = if *is_list { Some("list") } else { type_of(name, value) } {
        push(out, format_args!(r#","{kind}""#));
    }
    out.push(']');
}

/// Returns the type of a value, unless it is text.
fn type_of(name: &str, value: &str) -> Option<&'static str> {
    Some(match Value::read_as(value, value.ends_with('m').then(|| Dimension::of_name(name)).flatten())? {
        Value::Empty | Value::Text(_) => return None,
        Value::Time(_) => "time",
        Value::Number(_, Unit::Plain) if unit_of_name(name).is_some() => "duration",
        Value::Number(_, Unit::Plain) => "number",
        Value::Number(_, Unit::Seconds) => "duration",
        Value::Number(_, Unit::Bytes) => "bytes",
        Value::Number(_, Unit::Share) => "share",
    })
}

/// Maximum size of the keys and values of a line, as a multiple of its length. Nested fields repeat the keys of their objects.
const ROOM_FACTOR: usize = 4;
/// Further room, for short lines.
const ROOM_BYTES: usize = 1 << 10;

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn fields_of(line: &str) -> Value {
        let metadata = vec![("wait_ms".to_owned(), "7".to_owned()), ("pod".to_owned(), "a".to_owned())];
        let entry = StreamEntry { timestamp: <_>::default(), line: line.to_owned(), metadata, parsed: Vec::new() };
        let mut out = String::from("{");
        write_fields(&mut out, &mut LineReader::default(), &Labels::default(), &entry);
        serde_json::from_str::<Value>(&(out + "}")).unwrap()["fields"].take()
    }

    #[test]
    fn fields_have_their_written_keys_and_their_own_types() {
        let json = json!([["名前", "太郎"], ["都市", "東京"], ["a.n", "-1.50", "number"], ["tags", "[1]", "list"]]);
        let pairs = json!([["took", "1m10.3s", "duration"], ["size", "3kB", "bytes"], ["msg", "a b"]]);
        for (line, kind, own) in [
            (r#"{"名前":"太郎","都市":"東京","a":{"n":-1.50,"b":null},"tags":[1]}"#, "json fields true", json),
            (r#"{"a":"b"}"#, "json json true", json!([["a", "b"]])),
            (r#"took=1m10.3s size=3kB user= msg="a b""#, "text logfmt true", pairs),
            ("done, rt=0.5", "text fields false", json!([["rt", "0.5", "duration"]])),
            ("\x1b[3ma\x1b[0m=b", "text fields false", json!([["a", "b"]])),
            (r#"{"a":"b","c"#, "text fields false", json!([["a", "b"]])),
            (r#"{"a.b":"x","a_b":"y"}"#, "json fields true", json!([["a.b", "x"], ["a_b", "y"]])),
            ("nothing", "text fields false", Value::Null),
        ] {
            let found = fields_of(line);
            let told = format!("{} {} {}", found["format"], found["parser"], found["is_whole"]).replace('"', "");
            assert_eq!((told.as_str(), &found["own"]), (kind, &own), "{line}");
            assert_eq!(found["types"], json!({"wait_ms": "duration"}));
        }
    }

    #[test]
    fn access_logs_and_wrapped_lines_are_read() {
        let line = r#"::1 - - [08/Jan/2027:10:00:00 +0000] "GET /a HTTP/1.1" 200 5 "-" "curl" 0.250 id=x status=1"#;
        let found = fields_of(line);
        let own = found["own"].as_array().unwrap();
        assert!(own.contains(&json!(["request_time", "0.250", "duration"])) && own.contains(&json!(["id", "x"])));
        assert_eq!(
            Vec::from_iter(own.iter().filter(|field| field[0] == "status")),
            [&json!(["status", "200", "number"])]
        );
        assert_eq!((&found["format"], &found["is_whole"]), (&json!("access"), &json!(true)));
        assert_eq!(fields_of(&json!({"log": line}).to_string())["wrapped"], found["own"]);
    }

    #[test]
    fn nested_keys_cannot_inflate_an_answer() {
        let members = Vec::from_iter((0..1000).map(|n| format!(r#""{n}":1"#))).join(",");
        let line = format!(r#"{{"{}":{{{members}}}}}"#, "k".repeat(1000));
        let found = fields_of(&line);
        assert!(found.to_string().len() < 5 * line.len() && found["is_whole"] == false);
    }
}
