//! The one path by which operators change rules, limits, retention classes, baselines and mesh-wide settings. Each change
//! can be previewed, is recorded in the history, and can be taken back. This module must not know HTTP.

mod change;
mod discards;
mod effect;
mod history;
mod subject;
mod survey;
mod undo;

use logmesh_api::changes::{self as api, Effect, PastChange};
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::policies::PolicyError;
use tokio::sync::MutexGuard;
use tracing::{error, info};

pub use self::change::{Change, ChangeError, class_status};
pub(crate) use self::change::{RULES_MAX, SELECTORS_MAX};
pub use self::discards::discards;
pub use self::history::Author;
use self::history::{History, Record};
pub use self::subject::{Subject, show_terms};
pub use self::survey::Depth;
use self::undo::Undo;
use crate::services::Services;

/// The right to make changes on this node. Each change sees the result of the one before. A future that uses it must not
/// be cancelled, because a change could then lack its record.
pub struct Turn<'a> {
    services: &'a Services,
    author: Author,
    _guard: MutexGuard<'a, ()>,
}

impl<'a> Turn<'a> {
    /// Waits until the other changes on this node are done.
    pub async fn take(services: &'a Services, author: Author) -> Self {
        Self { services, author, _guard: services.policies.operator_turn().await }
    }

    /// Makes a change on all nodes.
    pub async fn apply(&self, change: &Change) -> Result<(), ChangeError> {
        self.apply_and_record(change, None).await
    }

    /// Takes the last change back, and returns it. Fails if that is not the `expected` one.
    pub async fn undo(&self, expected: Option<&str>) -> Result<PastChange, ChangeError> {
        let Undo { record, change } = Undo::plan(self.services).await?;
        if expected.is_some_and(|id| id != record.id) {
            let sentence = "this is not the last change, so nothing was undone; `logmesh history` shows the later ones";
            return Err(ChangeError::Conflict(sentence.to_owned()));
        }
        self.apply_and_record(&change, Some(record.id.clone())).await?;
        Ok(record.show(true))
    }

    async fn apply_and_record(&self, change: &Change, undoes: Option<String>) -> Result<(), ChangeError> {
        let services = self.services;
        change.check(services)?;
        let before = change.subject.value(services);
        let outcome = change.write(services).await;
        // An unsaved change applies, and other nodes may have saved it.
        let applies = matches!(outcome, Ok(()) | Err(ChangeError::Policy(PolicyError::Unsaved)));
        if applies && (before != change.value || undoes.is_some()) {
            info!(user = self.author.user, subject = %change.subject, "an operator has made a change");
            // A full table must not prevent the removal of a harmful rule.
            if let Err(error) = self.record(change, before, undoes).await {
                error!(%error, subject = %change.subject, "a change may be missing from the history");
            }
        }
        outcome
    }

    async fn record(&self, change: &Change, before: Option<String>, undoes: Option<String>) -> Result<(), PolicyError> {
        let (services, now) = (self.services, Clock::timestamp());
        let table = services.policies.table();
        let history = History::of(&table);
        let record = Record {
            id: history.next_id(now, services.node),
            time: Timestamp::from_nanos(now.as_nanos() / SECOND_NANOS * SECOND_NANOS),
            author: self.author.clone(),
            node: services.config.own.name.clone(),
            subject: serde_json::json!(change.subject),
            before,
            after: change.value.clone(),
            undoes,
        };
        let text = serde_json::to_string(&record).expect("a record has only texts and numbers");
        services.policies.put(&history.free_key(services.node), text, None).await?;
        for key in history.surplus_keys() {
            services.policies.remove(key).await?;
        }
        Ok(())
    }
}

/// Returns the effect that a change would have, or why it would be refused.
pub async fn preview(services: &Services, change: &Change, depth: Depth) -> Result<Effect, ChangeError> {
    change.check(services)?;
    change.try_class(services).await?;
    effect::of(services, change, depth).await
}

/// Returns the effect of taking the last change back.
pub async fn preview_undo(services: &Services) -> Result<Effect, ChangeError> {
    let undo = Undo::plan(services).await?;
    let mut effect = preview(services, &undo.change, Depth::Recent).await?;
    effect.notes.extend(undo.notes(services));
    Ok(Effect { undoes: Some(undo.record.show(false)), ..effect })
}

/// Returns the latest changes.
pub fn list(services: &Services) -> api::History {
    api::History { changes: History::of(&services.policies.table()).show(), older_nodes: Vec::new() }
}

const SECOND_NANOS: i64 = 1_000_000_000;
