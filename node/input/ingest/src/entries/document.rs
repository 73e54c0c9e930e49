//! Turns a JSON document into an entry. Its message becomes the line, fields that name its source become labels, and
//! all other fields become metadata. Without a message, or with too many fields, the whole document is the line.
//!
//! Fields that compete for the line, the time or a label are ranked by their names, so their order does not matter.

use std::borrow::Cow;

use jiff::tz::TimeZone;

use super::{Arrival, Entry};
use crate::json::{Json, JsonError};
use crate::metadata::PATH_BYTES_MAX;
use crate::timestamps::{Finding, field_rank, is_zone_field, read_value};
use crate::wire::text;

impl Entry {
    /// Reads a JSON object. A timestamp in the object applies only if the entry has none.
    pub(crate) fn with_document(self, arrival: Arrival<'_>, document: &[u8]) -> Result<Self, JsonError> {
        let mut reader = Reader {
            arrival,
            json: Json::new(document),
            name: String::new(),
            path: String::new(),
            entry: self,
            best: Default::default(),
            time: Finding::default(),
        };
        reader.object(0)?;
        reader.json.end()?;
        let has_message = reader.best[MESSAGE].is_some();
        let (mut entry, document) = (reader.finish(), document.trim_ascii());
        // A cut document might lose its message, so a long one keeps its fields, which are cut instead.
        if !has_message || (entry.overflows && document.len() <= arrival.limits.line_bytes_max) {
            entry.keep_whole(&text(document));
        }
        Ok(entry)
    }
}

struct Reader<'a> {
    arrival: Arrival<'a>,
    json: Json<'a>,
    /// The name of the current value: the keys that lead to it, joined with `_`.
    name: String,
    /// The same keys as they were sent, joined with `/`.
    path: String,
    entry: Entry,
    /// The best field for each role: the labels, the message and the time.
    best: [Option<Candidate<'a>>; TIME + 1],
    /// The time in the best field for this role.
    time: Finding,
}

/// A field that may get a role. The least one wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate<'a> {
    /// Whether the key begins with `_`, as GELF's additional fields do.
    is_additional: bool,
    is_blank: bool,
    rank: usize,
    name: String,
    path: String,
    value: Cow<'a, str>,
}

impl<'a> Reader<'a> {
    fn object(&mut self, depth: usize) -> Result<(), JsonError> {
        let (mut first, name_bytes, path_bytes) = (true, self.name.len(), self.path.len());
        self.json.take(b'{', "an object")?;
        while let Some(key) = self.json.next_key(&mut first)? {
            self.name.truncate(name_bytes);
            self.path.truncate(path_bytes);
            let characters = key.strip_prefix('_').unwrap_or(&key).chars();
            self.name.extend(characters.map(|character| if character == '.' { '_' } else { character }));
            self.path.push_str(&key);
            if self.json.peek() == Some(b'{') && depth < DEPTH_MAX && self.path.len() < PATH_BYTES_MAX {
                self.name.push('_');
                self.path.push('/');
                self.object(depth + 1)?;
            } else if !self.json.take_null()? {
                let value = self.json.value_as_text()?;
                self.on_field(value);
            }
        }
        Ok(())
    }

    fn on_field(&mut self, value: Cow<'a, str>) {
        let limits = self.arrival.limits;
        let Some((role, rank, time)) = self.role(&value) else {
            if self.entry.nanos.is_none() && is_time_field(&self.name) {
                self.entry.doubt = self.entry.doubt.or(read_value(&value, &TimeZone::UTC, self.arrival.now).doubt);
            }
            return self.entry.sent_field(limits, &self.name, &self.path, &value);
        };
        let (name, path) = (self.name.clone(), self.path.clone());
        let is_blank = value.trim_ascii().is_empty();
        let candidate = Candidate { is_additional: path.starts_with('_'), is_blank, rank, name, path, value };
        let loser = if self.best[role].as_ref().is_none_or(|best| candidate < *best) {
            self.time = time.unwrap_or(self.time);
            self.best[role].replace(candidate)
        } else {
            Some(candidate)
        };
        loser.iter().for_each(|loser| self.entry.sent_field(limits, &loser.name, &loser.path, &loser.value));
    }

    /// Returns the role that the current field can have, its rank in this role, and its time.
    fn role(&self, value: &str) -> Option<(usize, usize, Option<Finding>)> {
        let rank_in = |names: &[&str]| names.iter().position(|name| *name == self.name);
        if let Some(rank) = rank_in(&MESSAGE_FIELDS) {
            return Some((MESSAGE, rank, None));
        }
        if let Some((role, rank)) = LABEL_FIELDS.iter().enumerate().find_map(|(at, row)| Some((at, rank_in(row.1)?))) {
            return (1..=self.arrival.limits.label_value_bytes_max)
                .contains(&value.len())
                .then_some((role, rank, None));
        }
        if self.entry.nanos.is_some() {
            return None;
        }
        let rank = field_rank(&self.name).or_else(|| field_rank(&self.path))?;
        let time = read_value(value, &TimeZone::UTC, self.arrival.now);
        // Other fields, such as `date`, may be about anything. They must not get a record rejected.
        let is_usable = time.nanos().is_some_and(|nanos| self.arrival.is_timely(nanos) || is_time_field(&self.name));
        is_usable.then_some((TIME, rank.into(), Some(time)))
    }

    fn finish(self) -> Entry {
        let Self {
            arrival: Arrival { limits, now, .. },
            mut entry,
            best: [labels @ .., message, time_field],
            time,
            ..
        } = self;
        for ((label, _), best) in LABEL_FIELDS.into_iter().zip(labels) {
            let Some(Candidate { value, .. }) = best else { continue };
            // Docker begins the names of containers with a slash.
            entry.label(limits, label, if label == "container" { value.trim_start_matches('/') } else { &value });
        }
        if let Some(Candidate { value, .. }) = message {
            entry.line = value.trim_end_matches(['\r', '\n']).to_owned();
        }
        if let Some(Candidate { name, path, value, .. }) = time_field {
            let is_local = time.found.is_some_and(|found| found.is_local);
            let zone = is_local.then(|| entry.sent.iter().find(|field| is_zone_field(&field.name))).flatten();
            let time = zone.map_or(time, |zone| read_value(&format!("{value} {}", zone.value), &TimeZone::UTC, now));
            (entry.nanos, entry.doubt) = (time.nanos(), time.doubt);
            if !is_time_field(&name) || time.doubt.is_some() {
                entry.sent_field(limits, &name, &path, &value);
            }
        }
        entry
    }
}

/// Returns the label that a field can supply.
pub(crate) fn label_of(name: &str) -> Option<&'static str> {
    LABEL_FIELDS.iter().find(|(_, fields)| fields.contains(&name)).map(|(label, _)| *label)
}

/// Returns whether a field contains nothing but the time of its record.
fn is_time_field(name: &str) -> bool {
    matches!(name, "@timestamp" | "timestamp" | "time")
}

/// Objects that are nested deeper stay JSON text.
const DEPTH_MAX: usize = 8;
const MESSAGE_FIELDS: [&str; 5] = ["short_message", "message", "log", "msg", "MESSAGE"];
/// Each label with the fields that can supply it, as Elastic's schema, Fluent Bit, Vector and Docker name them.
const LABEL_FIELDS: [(&str, &[&str]); 6] = [
    ("host", &["host", "host_name", "hostname"]),
    ("app", &["app", "appname"]),
    ("service_name", &["service", "service_name"]),
    ("container", &["container_name", "kubernetes_container_name"]),
    ("namespace", &["kubernetes_namespace", "kubernetes_namespace_name", "kubernetes_pod_namespace"]),
    ("pod", &["kubernetes_pod_name"]),
];
/// The roles after those of the labels.
const MESSAGE: usize = LABEL_FIELDS.len();
const TIME: usize = MESSAGE + 1;
