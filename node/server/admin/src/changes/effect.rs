//! Works out what a change would do to logs. It changes nothing.

mod limit;
mod retention;
mod rule;
mod selector;

use logmesh_api::changes::Effect;

use super::change::{Change, ChangeError};
use super::subject::Subject;
use super::survey::{Depth, Survey};
use crate::services::Services;

/// The possible harm of a change. The default is none.
#[derive(Default)]
struct Harm {
    is_possible: bool,
    notes: Vec<String>,
    /// Counts the records that the change concerns.
    survey: Option<Survey>,
    /// The survey finds those that need its records.
    readers: rule::SharedReaders,
    /// See [`Effect::deleted_bytes`].
    deleted_bytes: Option<u64>,
}

/// Returns the effect of a checked change. `depth` says on which records a rule is tried.
pub(super) async fn of(services: &Services, change: &Change, depth: Depth) -> Result<Effect, ChangeError> {
    let present = change.subject.value(services);
    let (before, after) = (present.as_deref(), change.value.as_deref());
    let harm = match &change.subject {
        _ if before == after && depth == Depth::Recent => Harm::default(),
        Subject::Rule { name } => rule::harm(services, name, (before, after), depth).await?,
        Subject::Limit { limit, tenant } => limit::harm(services, change, *limit, tenant.as_deref()),
        Subject::Class { name } => retention::harm_of_class(services, name, before, after).await?,
        Subject::Confirmation { class } => retention::harm_of_confirmation(services, class).await?,
        Subject::Assignment { tenant, selector } => {
            let mut harm = retention::harm_of_assignment(services, change, tenant)?;
            if let (Some(selector), Some(_)) = (selector, after) {
                harm.notes.splice(..0, selector::explain(services, tenant, selector).await);
            }
            harm
        }
        Subject::Baseline { .. } => Harm::default(),
        Subject::Setting { name } => retention::harm_of_setting(services, name, after.unwrap_or_default()).await?,
    };
    let mut effect = Effect {
        difference: change.subject.difference(before, after),
        harmful: harm.is_possible,
        notes: harm.notes,
        deleted_bytes: harm.deleted_bytes,
        ..Effect::default()
    };
    if let Some(survey) = harm.survey {
        let surveyed = survey.run(services).await;
        if let (Subject::Rule { name }, Some(text), Depth::Recent) = (&change.subject, after, depth) {
            effect.notes.splice(..0, rule::explain(services, name, text, &surveyed).await);
        }
        (effect.impact, effect.warnings) = (Some(surveyed.impact), surveyed.warnings);
        effect.warnings.extend(harm.readers.lock().warnings());
    }
    Ok(effect)
}

impl Harm {
    fn new(note: impl Into<String>, survey: Option<Survey>) -> Self {
        Self { is_possible: true, notes: vec![note.into()], survey, ..Self::default() }
    }
}
