//! Builds the structured metadata of a record in its canonical encoding and checks the limits.

use logmesh_protocol::record::{metadata_pairs, put_metadata};

use crate::collector::RecordError;
use crate::labels::is_name;
use crate::level::{DETECTED_LEVEL, Level};
use crate::limits::Limits;

/// The metadata of one record. Decoders reuse it for all records of a request.
#[derive(Clone, Debug)]
pub(crate) struct Metadata {
    bytes: Vec<u8>,
    names: Vec<(u32, u32)>,
    text_bytes: usize,
    error: Option<RecordError>,
    /// The level from the first entry whose name is a level key.
    level: Option<Level>,
    /// The level from OpenTelemetry's severity number.
    severity: Option<Level>,
    /// Whether the sender has already detected the level.
    detected: bool,
    name: String,
    entries_max: usize,
    bytes_max: usize,
}

impl Metadata {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            bytes: Vec::new(),
            names: Vec::new(),
            text_bytes: 0,
            error: None,
            level: None,
            severity: None,
            detected: false,
            name: String::new(),
            entries_max: limits.metadata_entries_max,
            bytes_max: limits.metadata_bytes_max,
        }
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.names.clear();
        (self.text_bytes, self.error) = (0, None);
        (self.level, self.severity, self.detected) = (None, None, false);
    }

    /// Appends an entry. Characters that queries do not allow in names become `_`. The first violation of a limit marks
    /// the record as invalid, and further entries are ignored.
    pub(crate) fn put(&mut self, name: &str, value: &str) {
        if is_name(name) {
            self.put_name(name, value);
        } else {
            let mut sanitised = std::mem::take(&mut self.name);
            sanitised.clear();
            put_sanitised(&mut sanitised, name);
            self.put_name(&sanitised, value);
            self.name = sanitised;
        }
    }

    /// Appends an entry whose name is known to be valid.
    pub(crate) fn put_name(&mut self, name: &str, value: &str) {
        let text_bytes = self.text_bytes.saturating_add(name.len()).saturating_add(value.len());
        let error = if name.is_empty() {
            Some(RecordError::MetadataNameless)
        } else if self.names.len() == self.entries_max {
            Some(RecordError::MetadataEntries { max: self.entries_max })
        } else if text_bytes > self.bytes_max {
            Some(RecordError::MetadataBytes { max: self.bytes_max })
        } else {
            None
        };
        if self.error.is_some() || error.is_some() {
            self.error = self.error.take().or(error);
            return;
        }
        put_metadata(&mut self.bytes, name, value);
        let name_end = self.bytes.len() - value.len() - varint_bytes(value.len());
        self.names.push(((name_end - name.len()) as u32, name_end as u32));
        self.text_bytes = text_bytes;
        self.note_level(name, value);
    }

    fn note_level(&mut self, name: &str, value: &str) {
        if let Some(level) = Level::of_field(name, value) {
            self.level = self.level.or(Some(level));
        } else if name == SEVERITY_NUMBER {
            self.severity = self.severity.or_else(|| Level::of_severity_number(value));
        } else if name == DETECTED_LEVEL {
            self.detected = true;
        }
    }

    /// Returns the level according to the entries.
    pub(crate) fn level(&self) -> Option<Level> {
        self.level.or(self.severity)
    }

    /// Returns whether the sender has already detected the level.
    pub(crate) fn has_detected_level(&self) -> bool {
        self.detected
    }

    /// Appends all entries of `shared`. If a name already exists, the entry gets the prefix that `prefix` returns for
    /// its index.
    pub(crate) fn put_shared(&mut self, shared: &Metadata, prefix: impl Fn(usize) -> &'static str) {
        let clash = shared.names().any(|name| self.has(name));
        let entries = self.names.len() + shared.names.len();
        if !clash && entries <= self.entries_max && self.text_bytes + shared.text_bytes <= self.bytes_max {
            let offset = self.bytes.len() as u32;
            self.bytes.extend_from_slice(&shared.bytes);
            self.names.extend(shared.names.iter().map(|(from, to)| (from + offset, to + offset)));
            self.text_bytes += shared.text_bytes;
            self.level = self.level.or(shared.level);
            self.severity = self.severity.or(shared.severity);
            self.detected |= shared.detected;
            return;
        }
        for (at, (name, value)) in metadata_pairs(&shared.bytes).into_iter().enumerate() {
            if self.has(name.as_bytes()) {
                self.put(&format!("{}{name}", prefix(at)), value);
            } else {
                self.put(name, value);
            }
        }
    }

    /// Returns the number of entries.
    pub(crate) fn len(&self) -> usize {
        self.names.len()
    }

    fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.names.iter().map(|(from, to)| &self.bytes[*from as usize..*to as usize])
    }

    /// Returns whether there is an entry with this name.
    fn has(&self, name: &[u8]) -> bool {
        self.names().any(|other| other == name)
    }

    /// Returns the metadata in its canonical encoding.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the reason for rejecting the record, if there is one.
    pub(crate) fn error(&self) -> Option<&RecordError> {
        self.error.as_ref()
    }
}

/// The entry with OpenTelemetry's severity number.
const SEVERITY_NUMBER: &str = "severity_number";

/// Returns `name` with `_` in place of invalid characters, and with the prefix `key_` if it begins with a digit.
pub(crate) fn sanitised(name: &str) -> String {
    let mut out = String::with_capacity(name.len() + 4);
    put_sanitised(&mut out, name);
    out
}

fn put_sanitised(out: &mut String, name: &str) {
    if name.starts_with(|first: char| first.is_ascii_digit()) {
        out.push_str("key_");
    }
    out.extend(name.chars().map(|character| if character.is_ascii_alphanumeric() { character } else { '_' }));
}

fn varint_bytes(length: usize) -> usize {
    (usize::BITS - (length | 1).leading_zeros()).div_ceil(7) as usize
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn invalid_characters_in_names_are_replaced() {
        for (name, wanted) in [("a.b", "a_b"), ("_x", "_x"), ("9a", "key_9a"), ("ä-1", "__1"), ("http.url", "http_url")]
        {
            let mut metadata = Metadata::new(&Limits::default());
            metadata.put(name, "v");
            assert_eq!(metadata_pairs(metadata.bytes()), [(wanted, "v")]);
        }
    }

    #[test]
    fn limits_are_inclusive() {
        let limits = Limits { metadata_entries_max: 2, metadata_bytes_max: 10, ..Limits::default() };
        let check = |entries: &[(&str, &str)], wanted: Option<RecordError>| {
            let mut metadata = Metadata::new(&limits);
            entries.iter().for_each(|(name, value)| metadata.put(name, value));
            assert_eq!(metadata.error(), wanted.as_ref(), "{entries:?}");
        };
        check(&[("a", "1"), ("b", "2")], None);
        check(&[("a", "1"), ("b", "2"), ("c", "3")], Some(RecordError::MetadataEntries { max: 2 }));
        check(&[("a", "123456789")], None);
        check(&[("a", "1234567890"), ("b", "")], Some(RecordError::MetadataBytes { max: 10 }));
        check(&[("", "1")], Some(RecordError::MetadataNameless));
    }

    proptest! {
        #[test]
        fn all_entries_are_kept(entries: Vec<(String, String)>, long in 0usize..40_000) {
            let limits = Limits { metadata_entries_max: 1000, ..Limits::default() };
            let mut metadata = Metadata::new(&limits);
            metadata.put("long", &"x".repeat(long));
            entries.iter().filter(|(name, _)| !name.is_empty()).for_each(|(name, value)| metadata.put(name, value));
            if metadata.error().is_none() {
                let names: Vec<&str> = metadata_pairs(metadata.bytes()).into_iter().map(|(name, _)| name).collect();
                prop_assert!(names.iter().all(|name| metadata.has(name.as_bytes())));
                prop_assert_eq!(names.len(), 1 + entries.iter().filter(|(name, _)| !name.is_empty()).count());
                prop_assert!(!metadata.has(b"nobody-put-this"));
            }
        }
    }
}
