//! Turns a JSON document into an entry. Its message becomes the line, fields that name its source become labels, and
//! all other fields become metadata. Without a message, or with too many fields, the whole document is the line.

use super::Entry;
use crate::json::{Json, JsonError};
use crate::limits::Limits;
use crate::lines::nanos_of_text;
use crate::wire::text;

impl Entry {
    /// Reads a JSON object. A timestamp in the object applies only if the entry has none.
    pub(crate) fn with_document(self, limits: &Limits, document: &[u8]) -> Result<Self, JsonError> {
        let mut reader = Reader { limits, json: Json::new(document), path: String::new(), entry: self };
        reader.object(0)?;
        reader.json.end()?;
        let mut entry = reader.entry;
        if entry.overflows || entry.line.is_empty() {
            entry.keep_whole(&text(document.trim_ascii()));
        }
        Ok(entry)
    }
}

struct Reader<'a> {
    limits: &'a Limits,
    json: Json<'a>,
    /// The keys that lead to the current value, joined with `_`.
    path: String,
    entry: Entry,
}

impl Reader<'_> {
    fn object(&mut self, depth: usize) -> Result<(), JsonError> {
        let (mut first, prefix_bytes) = (true, self.path.len());
        self.json.take(b'{', "an object")?;
        while let Some(key) = self.json.next_key(&mut first)? {
            self.path.truncate(prefix_bytes);
            // GELF begins additional fields with `_`.
            self.path.push_str(&key.strip_prefix('_').unwrap_or(&key).replace('.', "_"));
            if self.json.peek() == Some(b'{') && depth < DEPTH_MAX {
                self.path.push('_');
                self.object(depth + 1)?;
            } else {
                let value = self.json.value_as_text()?;
                self.on_field(&value);
            }
        }
        Ok(())
    }

    fn on_field(&mut self, value: &str) {
        let (name, entry) = (self.path.as_str(), &mut self.entry);
        if entry.line.is_empty() && MESSAGE_FIELDS.contains(&name) {
            entry.line = value.trim_end_matches(['\r', '\n']).to_owned();
            return;
        }
        if entry.nanos.is_none() && TIME_FIELDS.contains(&name) {
            entry.nanos = nanos_of_text(value);
            if entry.nanos.is_some() {
                return;
            }
        }
        let is_label = match LABEL_FIELDS.iter().find(|(_, fields)| fields.contains(&name)) {
            // Docker begins the names of containers with a slash.
            Some(("container", _)) => entry.try_label(self.limits, "container", value.trim_start_matches('/')),
            Some((label, _)) => entry.try_label(self.limits, label, value),
            None => false,
        };
        if !is_label {
            entry.field(self.limits, name, value);
        }
    }
}

/// Objects that are nested deeper stay JSON text.
const DEPTH_MAX: usize = 8;
const MESSAGE_FIELDS: [&str; 5] = ["message", "short_message", "log", "msg", "MESSAGE"];
const TIME_FIELDS: [&str; 3] = ["@timestamp", "timestamp", "time"];
/// Each label with the fields that can supply it, as Elastic's schema, Fluent Bit, Vector and Docker name them.
const LABEL_FIELDS: [(&str, &[&str]); 6] = [
    ("host", &["host", "host_name", "hostname"]),
    ("app", &["app", "appname"]),
    ("service_name", &["service", "service_name"]),
    ("container", &["container_name", "kubernetes_container_name"]),
    ("namespace", &["kubernetes_namespace", "kubernetes_namespace_name", "kubernetes_pod_namespace"]),
    ("pod", &["kubernetes_pod_name"]),
];
