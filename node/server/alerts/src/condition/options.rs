//! Reads the annotations that select a condition and set its options.

use std::time::Duration;

use logmesh_settings::config::show_duration;

use crate::alert::Pairs;
use crate::rule::compile::written_duration;

/// The annotations of a rule. Notes which ones a condition has asked for, so that a misspelt one is an error.
pub(super) struct Options<'a> {
    annotations: &'a Pairs,
    asked: Vec<String>,
}

impl<'a> Options<'a> {
    /// Returns the name of the condition and its options, or `None` for an ordinary rule.
    pub(super) fn read(annotations: &'a Pairs) -> Result<Option<(&'a str, Self)>, String> {
        if let Some(name) = annotations.get(CONDITION) {
            return Ok(Some((name, Self { annotations, asked: Vec::new() })));
        }
        match ALL.iter().chain(&[OUTCOME]).find(|option| annotations.contains_key(**option)) {
            Some(option) => Err(format!("{option} needs the annotation {CONDITION}")),
            None => Ok(None),
        }
    }

    /// Returns the words from which the rule was made.
    pub(super) fn search(&self) -> Option<String> {
        crate::rule::source::annotated_search(self.annotations)
    }

    /// Returns the value of an option.
    pub(super) fn text(&mut self, option: &str) -> Option<&'a str> {
        self.asked.push(option.to_owned());
        self.annotations.get(option).map(String::as_str)
    }

    /// Returns the value of an option that is a duration.
    pub(super) fn duration(&mut self, option: &'static str) -> Result<Option<Duration>, String> {
        let duration =
            self.text(option).map(written_duration).transpose().map_err(|error| format!("{option}: {error}"))?;
        if duration > Some(DURATION_MAX) {
            return Err(format!("{option} must be at most {}", show_duration(DURATION_MAX)));
        }
        Ok(duration)
    }

    /// Fails if there is an option that the condition has not asked for.
    pub(super) fn finish(self, condition: &str) -> Result<(), String> {
        let is_known = |name: &str| {
            !name.starts_with("logmesh_") || name == CONDITION || self.asked.iter().any(|asked| asked == name)
        };
        match self.annotations.keys().find(|name| !is_known(name)) {
            Some(name) => {
                Err(format!("the condition {condition} has no option {name}; it has {}", self.asked.join(", ")))
            }
            None => Ok(()),
        }
    }
}

const CONDITION: &str = "logmesh_condition";
pub(super) const BASELINE: &str = "logmesh_baseline";
pub(super) const FIELDS: &str = "logmesh_fields";
pub(super) const FORGET_AFTER: &str = "logmesh_forget_after";
pub(super) const IGNORE: &str = "logmesh_ignore";
pub(super) const LEARN_FOR: &str = "logmesh_learn_for";
pub(super) const MAX_AGE: &str = "logmesh_max_age";
pub(super) const OFFSET: &str = "logmesh_offset";
const OUTCOME: &str = "logmesh_outcome";
pub(super) const SAVED: &str = "logmesh_saved";
pub(super) const THRESHOLD: &str = "logmesh_threshold";
pub(super) const TRAINED: &str = "logmesh_trained";
pub(super) const UNIT: &str = "logmesh_unit";
const ALL: &[&str] =
    &[BASELINE, FIELDS, FORGET_AFTER, IGNORE, LEARN_FOR, MAX_AGE, OFFSET, SAVED, THRESHOLD, TRAINED, UNIT];
/// Maximum value of an option that is a duration.
const DURATION_MAX: Duration = Duration::from_hours(90 * 24);
