//! The harm of a rule: the records that it drops, and the text that it replaces.

mod readers;
mod why;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use logmesh_api::changes::Impact;
use logmesh_api::wording::{human_count, shell_word};
use logmesh_ingest::Limits;
use logmesh_intake::rules::{Action, Content, Definition, Filter, Rule};
use logmesh_logql::{Stream, StreamEntry};
use logmesh_protocol::moved::as_sent;
use logmesh_protocol::record::put_metadata;
use parking_lot::Mutex;
use tokio::time::timeout;

use self::readers::Readers;
use super::super::change::ChangeError;
use super::super::discards::conditions;
use super::super::survey::{Criterion, Depth, Survey, Surveyed, whole_streams};
use super::Harm;
use crate::services::Services;

pub(super) type SharedReaders = Arc<Mutex<Readers>>;

/// Returns the harm of adding or removing a rule.
pub(super) async fn harm(
    services: &Services,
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
    let (outcome, note) = match definition.action {
        Action::Drop => ("would have been dropped", DROPPED),
        Action::Sample => ("would have been sampled", DROPPED),
        Action::Redact => ("would have been redacted", "Replaced text is not stored, and nothing brings it back."),
    };
    let kept = definition.one_in.map(|one_in| {
        let one_in = human_count(one_in.into());
        format!("The rule keeps 1 in {one_in} of them, and whole traces. They get the metadata logmesh_sample_rate.")
    });
    let rule = compile(services, name, definition).await?;
    let readers = readers_of(services, rule.definition.clone()).await?;
    let survey = Survey { outcome, depth, ..survey(services, rule, readers.clone()) };
    let notes = kept.into_iter().chain([note.to_owned()]).collect();
    Ok(Harm { notes, readers, ..Harm::new(note, Some(survey)) })
}

/// If a rule that drops matches none of the examined records, returns sentences that say why, and what to write instead.
pub(super) async fn explain(services: &Services, name: &str, text: &str, surveyed: &Surveyed) -> Vec<String> {
    let Surveyed { impact, range, .. } = surveyed;
    let definition = serde_json::from_str::<Definition>(text).ok().filter(|definition| definition.action.drops());
    let Some(definition) = definition.filter(|_| !impact.tenants.is_empty() && affected(impact) == 0) else {
        return Vec::new();
    };
    let mut notes = Vec::new();
    let work = async {
        let rule = compile(services, name, definition).await.ok()?;
        let why = why::examine(services, &rule, impact, *range).await.ok()?;
        notes.push(format!("The rule matches nothing: {}.", why.reason));
        for other in why.others.into_iter().take(OTHERS_MAX) {
            let flags = flags(&other);
            let Ok(other) = compile(services, name, other.with_present_reading()).await else { continue };
            let found = survey(services, other, Arc::default()).run(services).await.impact;
            if affected(&found) > 0 {
                let about = if found.tenants.iter().any(|one| one.sampled.is_some()) { "about " } else { "" };
                let [some, all] =
                    [affected(&found), found.tenants.iter().map(|one| one.records).sum()].map(human_count);
                notes.push(format!("Write {flags} instead, which matches {about}{some} of {all} {}.", found.scope));
                break;
            }
        }
        Some(())
    };
    _ = timeout(EXPLANATION_MAX, work).await;
    notes
}

/// Compiles a rule. A sample becomes a rule that drops, which shows all records that it matches.
async fn compile(services: &Services, name: &str, mut definition: Definition) -> Result<Rule, ChangeError> {
    if definition.action == Action::Sample {
        (definition.action, definition.one_in) = (Action::Drop, None);
    }
    let name = name.to_owned();
    let compiled = services.queries.run_blocking(move || Rule::new(&name, definition)).await;
    compiled.map_err(|error| ChangeError::Unavailable(error.to_string()))?.map_err(ChangeError::Invalid)
}

async fn readers_of(services: &Services, rule: Definition) -> Result<SharedReaders, ChangeError> {
    let table = services.policies.table();
    let read =
        move || rule.action.drops().then(|| Readers::of(&table, rule.tenant.as_deref(), conditions(&rule).as_ref()));
    let readers =
        services.queries.run_blocking(read).await.map_err(|error| ChangeError::Unavailable(error.to_string()))?;
    Ok(Arc::new(Mutex::new(readers.unwrap_or_default())))
}

fn survey(services: &Services, rule: Rule, readers: SharedReaders) -> Survey {
    let (tenant, selector) = (rule.definition.tenant.clone(), rule.selector().cloned());
    let criterion = criterion(Arc::new(rule), services.config.limits.clone(), readers);
    Survey { selector, ..Survey::recent("match", tenant.as_deref(), criterion) }
}

fn affected(impact: &Impact) -> u64 {
    impact.tenants.iter().map(|one| one.affected).sum()
}

/// Returns the flags of `logmesh rules add` that select the records of a rule.
fn flags(Definition { selector, words, filter, regex, preset, .. }: &Definition) -> String {
    let preset = preset.map(|preset| preset.to_string());
    let fields = [("selector", selector), ("words", words), ("filter", filter), ("regex", regex), ("preset", &preset)];
    let flag = |(name, value): &(&str, &Option<String>)| Some(format!("--{name} {}", shell_word(value.as_ref()?)));
    Vec::from_iter(fields.iter().filter_map(flag)).join(" ")
}

fn criterion(rule: Arc<Rule>, limits: Limits, readers: SharedReaders) -> Criterion {
    if rule.definition.regex.is_none() && rule.definition.preset.is_none() && rule.definition.filter.is_none() {
        return whole_streams(move |tenant, labels| {
            readers.lock().on_match(tenant, labels, None);
            true
        });
    }
    Criterion::Lines(Arc::new(move |tenant, stream| affected_lines(&rule, &limits, &readers, tenant, stream)))
}

/// Returns the dropped lines as they are, and the redacted ones as they would be stored.
fn affected_lines(
    rule: &Arc<Rule>,
    limits: &Limits,
    readers: &SharedReaders,
    tenant: &str,
    stream: &Stream,
) -> Vec<String> {
    let Some(mut filter) = Filter::new(std::slice::from_ref(rule), tenant, limits) else { return Vec::new() };
    let of_stream = filter.stream(&stream.labels);
    let affected = |entry: &StreamEntry| {
        let mut metadata = Vec::new();
        entry.metadata.iter().for_each(|(name, value)| put_metadata(&mut metadata, name, value));
        let sent_labels = as_sent(&stream.labels, &metadata);
        let of_record = sent_labels.as_ref().map(|labels| filter.stream(labels));
        let (before, (labels, rules)) =
            (sent_labels.as_ref().unwrap_or(&stream.labels), of_record.as_ref().unwrap_or(&of_stream));
        let sent =
            Content { timestamp: entry.timestamp, metadata: Cow::from(&metadata[..]), line: Cow::from(&entry.line) };
        let Some(kept) = filter.record(rules, sent) else {
            readers.lock().on_match(tenant, &stream.labels, Some((&metadata, &entry.line)));
            return Some(entry.line.clone());
        };
        let is_changed = labels != before || kept.line != entry.line || *kept.metadata != metadata[..];
        is_changed.then(|| kept.line.into_owned())
    };
    let lines = stream.entries.iter().filter_map(affected).collect();
    filter.finish();
    lines
}

const DROPPED: &str = "Dropped records are not stored, and nothing brings them back.";
/// Maximum time to find out why a rule matches nothing.
const EXPLANATION_MAX: Duration = Duration::from_secs(15);
/// Maximum similar rules that are tried.
const OTHERS_MAX: usize = 4;
