//! The stage `relabel`, which works like a relabel rule of Prometheus.

use std::sync::Arc;

use logmesh_collect::{RelabelAction, RelabelStage, UNKNOWN_LABELS, check_label_names, known_value};
use regex::Regex;

use super::{Row, regex};

/// Sets a label, or drops records, by the joined values of fields.
#[derive(Debug)]
pub(super) struct Relabel {
    settings: RelabelStage,
    regex: Regex,
}

impl Relabel {
    pub(super) fn new(stage: &RelabelStage) -> Result<Self, String> {
        if stage.action.unwrap_or_default() == RelabelAction::Replace {
            check_label_names([stage.target_label.as_ref().ok_or("it needs a target_label")?].into_iter())?;
        }
        let regex = regex(&format!("^(?s:{})$", stage.regex.as_deref().unwrap_or("(.*)")))?;
        Ok(Self { settings: stage.clone(), regex })
    }

    /// Returns false if the record is dropped.
    pub(super) fn apply(&self, row: &mut Row<'_, '_>) -> bool {
        let RelabelStage { source_labels, separator, action, target_label, replacement, .. } = &self.settings;
        let values: Option<Vec<&str>> =
            source_labels.iter().map(|name| known_value(name, |name| row.field(name))).collect();
        let Some(text) = values.map(|values| values.join(separator.as_deref().unwrap_or(";"))) else {
            target_label.iter().for_each(|label| mark_unknown(row, label));
            return true;
        };
        match action.unwrap_or_default() {
            RelabelAction::Keep => return self.regex.is_match(&text),
            RelabelAction::Drop => return !self.regex.is_match(&text),
            RelabelAction::Replace => {}
        }
        if let (Some(groups), Some(label)) = (self.regex.captures(&text), target_label) {
            let mut value = String::new();
            groups.expand(replacement.as_deref().unwrap_or("$1"), &mut value);
            set(row, label, Some(value).filter(|value| !value.is_empty()));
        }
        true
    }
}

/// Notes that a label would come from an unknown one.
fn mark_unknown(row: &mut Row<'_, '_>, label: &str) {
    let names = format!("{},{label}", row.field(UNKNOWN_LABELS).unwrap_or_default());
    set(row, UNKNOWN_LABELS, Some(names));
}

/// Sets or removes a label and its field.
fn set(row: &mut Row<'_, '_>, label: &str, value: Option<String>) {
    let labels = Arc::make_mut(row.record.labels);
    match &value {
        Some(value) => labels.insert(label.to_owned(), value.clone()),
        None => labels.remove(label),
    };
    row.fields.insert(label.to_owned(), value);
}
