//! Extracts fields from a line, and turns them into labels, metadata or a new line.

use std::collections::BTreeMap;
use std::sync::Arc;

use regex::Regex;
use serde_json::Value;

use crate::collected::Record;
use crate::settings::JobSettings;

/// The fields of a line by name.
pub(crate) type Fields<'a> = BTreeMap<&'a str, String>;

/// The fields of a job and their uses.
#[derive(Debug)]
pub(crate) struct Extract {
    regex: Option<Regex>,
    settings: JobSettings,
}

impl Extract {
    /// Fails if the job uses a field that it does not define.
    pub(crate) fn new(settings: &JobSettings) -> Result<Self, String> {
        let regex = (!settings.regex.is_empty()).then(|| Regex::new(&settings.regex));
        let regex = regex.transpose().map_err(|error| error.to_string())?;
        let groups: Vec<&str> = regex.iter().flat_map(|regex| regex.capture_names().flatten()).collect();
        let single = [&settings.line_from, &settings.timestamp_from].into_iter().filter(|field| !field.is_empty());
        let mut used = settings.labels_from.values().chain(settings.metadata_from.values()).chain(single);
        match used.find(|field| !groups.contains(&field.as_str()) && !settings.json.contains_key(*field)) {
            Some(field) => Err(format!("the field {field:?} is neither a group of `regex` nor a name in `json`")),
            None => Ok(Self { regex, settings: settings.clone() }),
        }
    }

    /// Returns the fields that a line has.
    pub(crate) fn fields(&self, line: &str) -> Fields<'_> {
        let mut fields = Fields::new();
        if let Some(regex) = &self.regex
            && let Some(found) = regex.captures(line)
        {
            let names = regex.capture_names().flatten();
            fields.extend(names.filter_map(|name| Some((name, found.name(name)?.as_str().to_owned()))));
        }
        if self.settings.json.is_empty() {
            return fields;
        }
        let object: Value = serde_json::from_str(line).unwrap_or_default();
        for (name, path) in &self.settings.json {
            match object.get(path).unwrap_or_else(|| path.split('.').fold(&object, |value, key| &value[key])) {
                Value::Null => None,
                Value::String(text) => fields.insert(name, text.clone()),
                other => fields.insert(name, other.to_string()),
            };
        }
        fields
    }

    /// Returns the field that contains the timestamp.
    pub(crate) fn timestamp<'a>(&self, fields: &'a Fields<'_>) -> Option<&'a str> {
        fields.get(self.settings.timestamp_from.as_str()).map(String::as_str)
    }

    /// Applies the fields to their record.
    pub(crate) fn apply(&self, mut fields: Fields<'_>, record: &mut Record) {
        let pair = |(name, field): (&String, &String)| Some((name.clone(), fields.get(field.as_str())?.clone()));
        for (name, value) in self.settings.labels_from.iter().filter_map(pair) {
            Arc::make_mut(&mut record.labels).insert(name, value);
        }
        record.metadata.extend(self.settings.metadata_from.iter().filter_map(pair));
        if let Some(line) = fields.remove(self.settings.line_from.as_str()) {
            record.line = line;
        }
    }
}
