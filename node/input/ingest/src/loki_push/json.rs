//! The JSON format: `{"streams":[{"stream":{…},"values":[["<ns>","line",{metadata}?]…]}]}`. Also its predecessor, which
//! old clients still send: `{"streams":[{"labels":"{app=\"web\"}","entries":[{"ts":"<RFC 3339>","line":"…"}]}]}`.

use std::borrow::Cow;

use logmesh_base::time::Timestamp;

use super::timestamp_of;
use crate::accepted::Accepted;
use crate::body::{BodyError, shortened};
use crate::collector::{RecordCollector, RecordError, StreamAt};
use crate::json::{Json, JsonError};
use crate::limits::Limits;
use crate::metadata::Metadata;
use crate::selector;

/// Decodes a push in JSON. Labels, lines and metadata that are no strings are stored as JSON text, and `null` counts as
/// absent. As in Loki, a numeric timestamp makes the whole push malformed. Unknown keys are skipped.
pub fn decode_json(body: &[u8], limits: &Limits, now: Timestamp) -> Result<Accepted, BodyError> {
    if body.len() > limits.body_bytes_max {
        return Err(BodyError::too_large(limits));
    }
    let mut push = Push {
        json: Json::new(body),
        collector: RecordCollector::new(limits, now).expecting(body.len()),
        metadata: Metadata::new(limits),
        line: String::new(),
        value: String::new(),
    };
    let stream_count = push.body()?;
    push.json.end()?;
    if stream_count == 0 { Err(BodyError::NoStreams) } else { Ok(push.collector.finish()) }
}

struct Push<'a> {
    json: Json<'a>,
    collector: RecordCollector<'a>,
    metadata: Metadata,
    line: String,
    value: String,
}

impl<'a> Push<'a> {
    /// Decodes the whole body and returns the number of streams.
    fn body(&mut self) -> Result<usize, BodyError> {
        let (mut first, mut stream_count) = (true, 0);
        self.json.take(b'{', "an object with \"streams\"")?;
        while let Some(key) = self.json.next_key(&mut first)? {
            if key != "streams" {
                self.json.skip_value()?;
            } else if !self.json.take_null()? {
                let mut first = true;
                self.json.take(b'[', "a list of streams")?;
                while self.json.next_element(&mut first)? {
                    self.stream()?;
                    stream_count += 1;
                }
            }
        }
        Ok(stream_count)
    }

    fn stream(&mut self) -> Result<(), BodyError> {
        let (mut stream, mut first) = (None, true);
        let mut early = Vec::new();
        self.json.take(b'{', "a stream")?;
        while let Some(key) = self.json.next_key(&mut first)? {
            let form = match &*key {
                "stream" => {
                    stream = Some(self.labels()?);
                    continue;
                }
                "labels" => {
                    stream = Some(self.selector()?);
                    continue;
                }
                "values" => Form::Values,
                "entries" => Form::Entries,
                _ => {
                    self.json.skip_value()?;
                    continue;
                }
            };
            match stream {
                Some(stream) => self.list(form, stream)?,
                None => {
                    // The labels come after the entries. Remember this position, and decode the entries when the labels
                    // are known.
                    early.push((form, self.json));
                    self.json.skip_value()?;
                }
            }
        }
        for (form, place) in early {
            let stream = stream.unwrap_or_else(|| self.collector.stream_of(b"{}", || Ok(Vec::new())));
            let end = std::mem::replace(&mut self.json, place);
            self.list(form, stream)?;
            self.json = end;
        }
        Ok(())
    }

    fn labels(&mut self) -> Result<StreamAt, BodyError> {
        self.json.peek();
        let start = self.json;
        let pairs = label_pairs(&mut self.json)?;
        let owned =
            || Ok(pairs.iter().map(|(name, value)| (name.as_ref().to_owned(), value.as_ref().to_owned())).collect());
        Ok(self.collector.stream_of(start.until(&self.json), owned))
    }

    /// Decodes labels in the old format: a string with a selector, such as `{app="web"}`.
    fn selector(&mut self) -> Result<StreamAt, BodyError> {
        self.json.peek();
        let start = self.json;
        let text = self.json.string("labels such as \"{app=\\\"web\\\"}\"")?;
        Ok(self.collector.stream_of(start.until(&self.json), || selector::parse(&text)))
    }

    fn list(&mut self, form: Form, stream: StreamAt) -> Result<(), BodyError> {
        if self.json.take_null()? {
            return Ok(());
        }
        let mut first = true;
        self.json.take(b'[', "a list of entries")?;
        while self.json.next_element(&mut first)? {
            match form {
                Form::Values => self.entry(stream)?,
                Form::Entries => self.old_entry(stream)?,
            }
        }
        Ok(())
    }

    fn old_entry(&mut self, stream: StreamAt) -> Result<(), BodyError> {
        let (json, mut first) = (&mut self.json, true);
        json.take(b'{', "an entry: {\"ts\": \"<RFC 3339>\", \"line\": \"…\"}")?;
        self.metadata.clear();
        let (mut timestamp, mut line) = (None, Cow::Borrowed(""));
        while let Some(key) = json.next_key(&mut first)? {
            match &*key {
                "ts" => timestamp = Some(rfc3339(&json.string("a time in RFC 3339 (a string)")?)),
                "line" => line = json.value_as_text()?,
                _ => json.skip_value()?,
            }
        }
        match timestamp.unwrap_or_else(|| rfc3339("")) {
            Ok(timestamp) => self.collector.push(stream, timestamp, &self.metadata, &line),
            Err(error) => {
                self.collector.reject(stream, &error);
                Ok(())
            }
        }
    }

    fn entry(&mut self, stream: StreamAt) -> Result<(), BodyError> {
        let (json, mut first) = (&mut self.json, true);
        json.take(b'[', "an entry: [\"<nanoseconds>\", \"line\"]")?;
        self.metadata.clear();
        if !json.next_element(&mut first)? {
            return Err(json.error("a timestamp").into());
        }
        let timestamp = json.string_in(&mut self.value, "a string of nanoseconds since 1970")?;
        let timestamp = timestamp_of(timestamp);
        if !json.next_element(&mut first)? {
            return Err(json.error("a line").into());
        }
        let line = json.value_in(&mut self.line)?;
        if json.next_element(&mut first)? {
            metadata(json, &mut self.metadata, &mut self.value)?;
            if json.next_element(&mut first)? {
                return Err(json.error("no more than a timestamp, a line and metadata").into());
            }
        }
        match timestamp {
            Ok(timestamp) => self.collector.push(stream, timestamp, &self.metadata, line),
            Err(error) => {
                self.collector.reject(stream, &error);
                Ok(())
            }
        }
    }
}

type Label<'a> = (Cow<'a, str>, Cow<'a, str>);

/// The two formats of a stream's entries.
#[derive(Clone, Copy)]
enum Form {
    /// `values`: arrays of time, line and metadata.
    Values,
    /// `entries`: objects with time and line.
    Entries,
}

fn rfc3339(text: &str) -> Result<i64, RecordError> {
    let timestamp = text.parse::<jiff::Timestamp>().ok();
    let nanos = timestamp.and_then(|timestamp| i64::try_from(timestamp.as_nanosecond()).ok());
    nanos.ok_or_else(|| RecordError::NotRfc3339(shortened(text)))
}

fn label_pairs<'a>(json: &mut Json<'a>) -> Result<Vec<Label<'a>>, JsonError> {
    let (mut pairs, mut first) = (Vec::new(), true);
    if take_nothing(json)? {
        return Ok(pairs);
    }
    json.take(b'{', "an object of labels")?;
    while let Some(name) = json.next_key(&mut first)? {
        pairs.push((name, json.value_as_text()?));
    }
    Ok(pairs)
}

fn metadata(json: &mut Json<'_>, metadata: &mut Metadata, value: &mut String) -> Result<(), JsonError> {
    if take_nothing(json)? {
        return Ok(());
    }
    let mut first = true;
    json.take(b'{', "an object of metadata")?;
    while let Some(name) = json.next_key(&mut first)? {
        if !json.take_null()? {
            metadata.put(&name, json.value_in(value)?);
        }
    }
    Ok(())
}

/// Consumes `null`, or the empty list that PHP and Lua write for an empty object. Returns whether it did.
fn take_nothing(json: &mut Json<'_>) -> Result<bool, JsonError> {
    if json.peek() != Some(b'[') {
        return json.take_null();
    }
    json.take(b'[', "an object")?;
    json.take(b']', "an object instead of a list")?;
    Ok(true)
}
