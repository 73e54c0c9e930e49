//! The harm of a rule: the records that it drops, and the text that it replaces.

use std::borrow::Cow;
use std::sync::Arc;

use logmesh_ingest::Limits;
use logmesh_logql::{Stream, StreamEntry};
use logmesh_protocol::record::put_metadata;

use super::super::change::ChangeError;
use super::super::survey::{Criterion, Depth, Survey, whole_streams};
use super::Harm;
use crate::app::App;
use crate::rules::{Action, Content, Definition, Filter, Rule};

/// Returns the harm of adding or removing a rule.
pub(super) async fn harm(
    app: &App,
    name: &str,
    (before, after): (Option<&str>, Option<&str>),
    depth: Depth,
) -> Result<Harm, ChangeError> {
    let read = |text: Option<&str>| serde_json::from_str::<Definition>(text?).ok();
    let Some(definition) = read(after) else {
        let redacted = read(before).filter(|definition| definition.action == Action::Redact);
        let note = redacted.map(|_| "New records will be stored with the text that this rule redacts.".to_owned());
        return Ok(Harm { notes: note.into_iter().collect(), ..Harm::default() });
    };
    let (name, action, tenant) = (name.to_owned(), definition.action, definition.tenant.clone());
    let compiled = app.queries.run_blocking(move || Rule::new(&name, definition)).await;
    let rule = compiled.map_err(|error| ChangeError::Unavailable(error.to_string()))?.map_err(ChangeError::Invalid)?;
    let (outcome, note) = match action {
        Action::Drop => ("would have been dropped", "Dropped records are not stored, and nothing brings them back."),
        Action::Redact => ("would have been redacted", "Replaced text is not stored, and nothing brings it back."),
    };
    let survey = Survey::recent(outcome, tenant.as_deref(), criterion(Arc::new(rule), app.config.limits.clone()));
    Ok(Harm::new(note, Some(Survey { depth, ..survey })))
}

fn criterion(rule: Arc<Rule>, limits: Limits) -> Criterion {
    let selector = rule.selector().cloned();
    if rule.definition.regex.is_none() && rule.definition.preset.is_none() {
        return whole_streams(move |_, labels| selector.as_ref().is_none_or(|selector| selector.matches(labels)));
    }
    Criterion::Lines(selector, Arc::new(move |stream| affected_lines(&rule, &limits, stream)))
}

/// Returns the dropped lines as they are, and the redacted ones as they would be stored.
fn affected_lines(rule: &Arc<Rule>, limits: &Limits, stream: &Stream) -> Vec<String> {
    let tenant = rule.definition.tenant.as_deref().unwrap_or_default();
    let Some(mut filter) = Filter::new(std::slice::from_ref(rule), tenant, limits) else { return Vec::new() };
    let (labels, rules) = filter.stream(&stream.labels);
    let affected = |entry: &StreamEntry| {
        let mut metadata = Vec::new();
        entry.metadata.iter().for_each(|(name, value)| put_metadata(&mut metadata, name, value));
        let sent = Content { metadata: Cow::from(&metadata[..]), line: Cow::from(&entry.line) };
        let Some(kept) = filter.record(&rules, sent) else { return Some(entry.line.clone()) };
        let is_changed = labels != stream.labels || kept.line != entry.line || *kept.metadata != metadata[..];
        is_changed.then(|| kept.line.into_owned())
    };
    stream.entries.iter().filter_map(affected).collect()
}
