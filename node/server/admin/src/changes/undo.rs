//! Finds the change that takes the last one back, and says what that cannot repair.

use std::time::Duration;

use logmesh_intake::rules::{Action, Definition};
use logmesh_protocol::mesh_settings::MeshSetting;
use logmesh_query::baselines::{Baselines, label};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::mesh::Join;
use logmesh_runtime::policies::retention::keeps_less;
use logmesh_settings::config::parse_duration;
use tokio::time::{Instant, sleep};

use super::change::{Change, ChangeError, class_named};
use super::history::{History, Record};
use super::subject::{Subject, parse_terms};
use crate::services::Services;

/// The last change, and the one that takes it back.
pub(super) struct Undo {
    pub(super) record: Record,
    pub(super) change: Change,
}

impl Undo {
    /// Finds the last change that is not undone.
    pub(super) async fn plan(services: &Services) -> Result<Self, ChangeError> {
        if *services.join.borrow() == Join::Looking {
            let sentence = "this node may not know the last change yet, because it is looking for the other nodes";
            return Err(ChangeError::Unavailable(sentence.to_owned()));
        }
        let conflict = |sentence: &str| ChangeError::Conflict(sentence.to_owned());
        let record = History::of(&services.policies.table()).last().cloned();
        let record =
            record.ok_or_else(|| conflict("there is no change to undo; `logmesh history` shows the latest"))?;
        let subject =
            record.subject().ok_or_else(|| conflict("a later release made the last change; undo it there"))?;
        if !matches!(subject, Subject::Confirmation { .. }) {
            wait_for_arrival(services, &record, &subject).await?;
        }
        let value =
            if must_stay(services, &record, &subject) { subject.value(services) } else { record.before.clone() };
        Ok(Self { record, change: Change { subject, value } })
    }

    /// Returns sentences about what stays as it is.
    pub(super) fn notes(&self, services: &Services) -> Vec<String> {
        let Self { record, change: Change { subject, .. } } = self;
        let mut notes = Vec::new();
        if subject.value(services) != record.after && !matches!(subject, Subject::Confirmation { .. }) {
            notes.push(format!(
                "A change that is not in the history has altered {subject} since; this replaces it, too."
            ));
        }
        let (before, after) = (record.before.as_deref(), record.after.as_deref());
        notes.extend(match subject {
            Subject::Rule { .. } => Some(lasting_of_rule(after).to_owned()),
            Subject::Limit { limit, .. } => limit.is_for_pushes().then(|| LASTING_OF_LIMIT.to_owned()),
            Subject::Class { name } if must_stay(services, record, subject) => {
                Some(format!("The class {name} stays, because records may have it."))
            }
            Subject::Class { .. } => {
                let terms = after.and_then(parse_terms).zip(before.and_then(parse_terms));
                terms
                    .filter(|(after, before)| keeps_less(*after, *before))
                    .map(|_| lasting_of_retention(services, record))
            }
            Subject::Baseline { .. } => must_stay(services, record, subject).then(|| LASTING_OF_BASELINE.to_owned()),
            Subject::Confirmation { .. } => Some(LASTING_OF_CONFIRMATION.to_owned()),
            Subject::Assignment { .. } => Some(LASTING_OF_ASSIGNMENT.to_owned()),
            Subject::Setting { name } => lasting_of_setting(services, record, name),
        });
        notes
    }
}

/// Waits for a change that arrives later than its record. It could overwrite an undo that is made before.
async fn wait_for_arrival(services: &Services, record: &Record, subject: &Subject) -> Result<(), ChangeError> {
    let began = Instant::now();
    let recent = |other: &&Record| age(other) < ARRIVAL_MAX && other.before != record.after;
    let replaced: Vec<_> = History::of(&services.policies.table())
        .since(record)
        .filter(recent)
        .map(|other| other.before.clone())
        .collect();
    while replaced.contains(&subject.value(services)) {
        if began.elapsed() >= ARRIVAL_WAIT {
            let sentence = "the last change has not reached this node yet; try again in a minute, or on another node";
            return Err(ChangeError::Unavailable(sentence.to_owned()));
        }
        sleep(ARRIVAL_POLL).await;
    }
    Ok(())
}

/// Tells whether the record has created a class that records may have. Without its terms, they would never expire. A
/// baseline stays as it is if its earlier version is gone.
fn must_stay(services: &Services, record: &Record, subject: &Subject) -> bool {
    if let (Subject::Baseline { tenant, name }, Some(before)) = (subject, &record.before) {
        let table = services.policies.table();
        return Baselines::of(&table).versions(tenant, name).iter().all(|(_, header)| label(&header.about) != *before);
    }
    let Subject::Class { name } = subject else { return false };
    record.before.is_none()
        && class_named(services, name).is_ok_and(|class| services.policies.retention().was_assigned(class))
}

fn lasting_of_rule(added: Option<&str>) -> &'static str {
    match added.and_then(|text| serde_json::from_str::<Definition>(text).ok()).map(|definition| definition.action) {
        Some(Action::Drop | Action::Sample) => {
            "Undo cannot bring back the records that the rule has dropped; they were never stored."
        }
        Some(Action::Redact) => "Undo cannot bring back the text that the rule has replaced; it was never stored.",
        None => "Records that were stored without the rule stay as they are; `logmesh delete` hides them.",
    }
}

fn lasting_of_setting(services: &Services, record: &Record, name: &str) -> Option<String> {
    let (before, after) = (record.before.as_deref()?, record.after.as_deref()?);
    if name == MeshSetting::Copies.name() {
        return (after.parse::<u8>().ok()? < before.parse::<u8>().ok()?).then(|| LASTING_OF_COPIES.to_owned());
    }
    let is_shorter = parse_duration(after).ok()? < parse_duration(before).ok()?;
    (name == MeshSetting::Retention.name() && is_shorter).then(|| lasting_of_retention(services, record))
}

fn lasting_of_retention(services: &Services, record: &Record) -> String {
    let is_confirmation = |other: &Record| matches!(other.subject(), Some(Subject::Confirmation { .. }));
    let was_confirmed = History::of(&services.policies.table()).after(record).any(is_confirmation);
    match age(record) < services.config.machine().shorter_retention_after && !was_confirmed {
        true => "The change has not deleted anything yet. Undo cannot bring back pushed records that it rejected as too old.",
        false => "Undo cannot bring back the records that the change has deleted, or has rejected as too old.",
    }
    .to_owned()
}

/// Returns the time since a change. A record from the future has a wrong time, so it counts as old.
fn age(record: &Record) -> Duration {
    Duration::from_nanos(Clock::timestamp().as_nanos().abs_diff(record.time.as_nanos()))
}

const LASTING_OF_BASELINE: &str = "Undo cannot bring back the earlier version of the baseline; it is no longer kept.";
const LASTING_OF_LIMIT: &str =
    "Undo cannot bring back records that a limit has rejected; their senders must repeat them.";
const LASTING_OF_ASSIGNMENT: &str = "Records that were stored since keep their class, and undo cannot bring back those \
    that it has deleted. To keep them longer, change that class with `logmesh retention set`.";
const LASTING_OF_CONFIRMATION: &str = "Undo cannot bring back the records that were deleted. Nodes that have applied the \
    terms keep them; the next undo takes the change before this one back.";
const LASTING_OF_COPIES: &str =
    "The nodes make the missing copies again. Undo cannot bring back records whose last copy was lost meanwhile.";
/// Maximum time for a change to follow its record. Settings travel by gossip. A guess.
const ARRIVAL_MAX: Duration = Duration::from_secs(60);
/// Maximum time that one request waits for a change to arrive.
const ARRIVAL_WAIT: Duration = Duration::from_secs(10);
const ARRIVAL_POLL: Duration = Duration::from_millis(50);
