//! The harm of keeping less: a shorter retention, a smaller budget, another class, or fewer copies.

use std::sync::Arc;
use std::time::Duration;

use logmesh_protocol::mesh_settings::MeshSetting;
use logmesh_protocol::replica::Replica;
use logmesh_protocol::retention::{DEFAULT_NAME, Terms};
use logmesh_protocol::segment::{Class, Window};
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_runtime::policies::PolicyError;
use logmesh_runtime::policies::retention::{deleting_budget, keeps_less};
use logmesh_settings::config::{show_duration, show_size};

use super::super::change::{Change, ChangeError, class_named, class_status, read_setting};
use super::super::subject::parse_terms;
use super::super::survey::{Depth, Survey, whole_streams};
use super::Harm;
use crate::services::Services;

/// Returns the harm of new terms for a class. A new class has no records.
pub(super) async fn harm_of_class(
    services: &Services,
    name: &str,
    before: Option<&str>,
    after: Option<&str>,
) -> Result<Harm, ChangeError> {
    let default = services.settings.current().retention;
    let whole = |terms: Terms| if name == DEFAULT_NAME { Terms { retention: default, ..terms } } else { terms };
    let terms = before.and_then(parse_terms).map(whole).zip(after.and_then(parse_terms).map(whole));
    let Some((before, after)) = terms.filter(|(before, after)| keeps_less(*after, *before)) else {
        return Ok(Harm::default());
    };
    let mut harm = match after.life() < before.life() {
        true => harm_of_shorter(services, class_named(services, name)?, after.life()).await?,
        false => Harm { is_possible: true, ..Harm::default() },
    };
    if before.archive.is_some() {
        harm.notes.push(archive_note(after));
    }
    if let Some(budget) = deleting_budget(after).filter(|budget| *budget < deleting_budget(before).unwrap_or(u64::MAX))
    {
        let used = class_status(services, name).await?.bytes;
        harm.deleted_bytes = harm.deleted_bytes.max(Some(used.saturating_sub(budget)));
        harm.notes.push(format!(
            "The class takes {} % of a budget of {} on this node. After {}, nodes that exceed it delete its oldest hours \
             on all nodes. {APPLY}",
            u128::from(used) * 100 / u128::from(budget.max(1)),
            show_size(budget),
            notice(services)
        ));
    }
    Ok(harm)
}

/// Returns the harm of ending the notice periods of a class.
pub(super) async fn harm_of_confirmation(services: &Services, name: &str) -> Result<Harm, ChangeError> {
    let status = class_status(services, name).await?;
    let terms = status.pending.map_or(status.terms, |pending| pending.terms);
    let (retention, budget_bytes) = (terms.life(), deleting_budget(terms));
    let mut harm = harm_of_shorter(services, class_named(services, name)?, retention).await?;
    let exceeding = budget_bytes.map(|budget| status.bytes.saturating_sub(budget));
    harm.deleted_bytes = harm.deleted_bytes.max(exceeding).max(status.pending.map(|pending| pending.deleted_bytes));
    harm.notes = vec![format!("All nodes delete the records that are older than {} now.", show_duration(retention))];
    harm.notes.extend(status.terms.archive.map(|_| archive_note(terms)));
    harm.notes.extend(budget_bytes.map(|budget| {
        let budget = show_size(budget);
        format!(
            "If two nodes exceed the budget of {budget}, or one with its own records, all delete the oldest hours, too."
        )
    }));
    let clock = services.mesh.ask(|replica, _| (replica.awaits_clock(), replica.is_clock_unproven()));
    let (is_in_doubt, is_unproven) = clock.await.ok_or(PolicyError::Stopping)?;
    if is_in_doubt {
        harm.notes.push(format!(
            "The clock of this node is in doubt. You also confirm that the time is {}. If it is earlier, records of all \
             classes are deleted too soon.",
            rfc3339(Clock::timestamp())
        ));
    } else if is_unproven {
        harm.notes.push(format!(
            "This node is new, and no other has confirmed its clock. You also confirm that the time is {}. If it is \
             earlier, records of this class are deleted too soon.",
            rfc3339(Clock::timestamp())
        ));
    }
    harm.notes.push("Nothing can bring the deleted records back.".to_owned());
    Ok(harm)
}

/// Returns the harm of a new value for a mesh-wide setting.
pub(super) async fn harm_of_setting(services: &Services, name: &str, value: &str) -> Result<Harm, ChangeError> {
    let ((setting, value), present) = (read_setting(services, name, value)?, services.settings.current());
    let archive = services.policies.retention().definitions.named(DEFAULT_NAME).and_then(|class| class.wanted.archive);
    let life = Duration::from_millis(value).max(archive.unwrap_or_default());
    match setting {
        MeshSetting::Retention if life < present.retention => harm_of_shorter(services, Class::DEFAULT, life).await,
        MeshSetting::Copies if value < u64::from(present.copies) => Ok(harm_of_fewer_copies(present.copies, value)),
        MeshSetting::Retention | MeshSetting::Copies | MeshSetting::StandinAfter | MeshSetting::DepartAfter => {
            Ok(Harm::default())
        }
    }
}

/// Returns the harm of giving new records of a tenant another class.
pub(super) fn harm_of_assignment(services: &Services, change: &Change, tenant: &str) -> Result<Harm, ChangeError> {
    let (key, default) = (change.subject.key().unwrap_or_default(), services.settings.current().retention);
    let class = change.value.as_deref().map(|name| class_named(services, name)).transpose()?;
    let present = services.policies.retention();
    let changed = Arc::new(present.with_assignment(&key, class)?);
    let (before, after) = (present.clone().classifier(tenant, default), changed.classifier(tenant, default));
    // Without the labels of future streams, any class of the tenant can be the other one.
    let (from, to) = match class {
        Some(class) => (before.classes(), vec![class]),
        None => (present.assigned(&key).into_iter().collect(), after.classes()),
    };
    let is_less = |to: &Class| from.iter().any(|from| keeps_less(after.terms(*to), before.terms(*from)));
    let Some(least) = to.iter().copied().filter(is_less).min_by_key(|class| after.terms(*class).retention) else {
        return Ok(Harm::default());
    };
    let Terms { retention, budget_bytes, .. } = after.terms(least);
    let budget = budget_bytes.map(|bytes| format!(", within a budget of {}", show_size(bytes))).unwrap_or_default();
    let note = format!(
        "The class {} keeps new records for {}{budget}. This applies at once. Stored records keep their class.",
        present.name(least),
        show_duration(retention)
    );
    let criterion = whole_streams(move |_, labels| {
        keeps_less(after.terms(after.class_of_stream(labels)), before.terms(before.class_of_stream(labels)))
    });
    Ok(Harm::new(note, Some(Survey::recent("would have got a class that keeps less", Some(tenant), criterion))))
}

/// Counts the records that are older than `retention`. Queries do not show the class of a record, so the present
/// assignments decide about it. The size comes from the segments, which have their real class.
async fn harm_of_shorter(services: &Services, class: Class, retention: Duration) -> Result<Harm, ChangeError> {
    let now = Clock::timestamp();
    let bytes = move |replica: &Replica, _| -> u64 {
        let held = replica.segments().into_iter().filter(|held| held.segment.class() == class);
        held.filter(|held| held.segment.is_expired(now, retention)).map(|held| held.bytes).sum()
    };
    let deleted_bytes = Some(services.mesh.ask(bytes).await.ok_or(PolicyError::Stopping)?);
    let (classes, default) = (services.policies.retention(), services.settings.current().retention);
    let criterion = whole_streams(move |tenant, labels| {
        classes.clone().classifier(tenant, default).class_of_stream(labels) == class
    });
    let end = Window::of(now.saturating_sub(retention).max(Timestamp::from_nanos(0))).start();
    let survey = Survey { depth: Depth::Before(end), ..Survey::recent("would be deleted", None, criterion) };
    let note = format!(
        "After {}, nodes delete records that are older than {}; until then, `logmesh undo` keeps them. Pushed records of \
         that age are rejected at once. {APPLY}",
        notice(services),
        show_duration(retention)
    );
    Ok(Harm { deleted_bytes, ..Harm::new(note, Some(survey)) })
}

/// Says what new terms do to a class that has an archive.
fn archive_note(after: Terms) -> String {
    let stops = if after.archive.is_none() { "Nodes stop uploading this class. " } else { "" };
    format!("{stops}The archive deletes its records that are older than {}, too.", show_duration(after.life()))
}

fn harm_of_fewer_copies(before: u8, after: u64) -> Harm {
    let disks = if after == 1 { "one disk".to_owned() } else { format!("{after} disks") };
    let note = format!(
        "Nodes delete surplus copies at once, also of older records: each keeps {after} instead of {before}. Logs are then \
         lost with {disks}."
    );
    Harm::new(note, Some(Survey::recent("would have fewer copies", None, whole_streams(|_, _| true))))
}

/// Returns the time for which narrower terms wait.
fn notice(services: &Services) -> String {
    format!("{} hours", services.config.machine().shorter_retention_after.as_secs() / 3600)
}

const APPLY: &str = "To free a full disk without waiting, run `logmesh retention apply` afterwards.";
