//! Saves or removes many objects with one change of the policies. Each change costs every member a copy of the table and a
//! durable write.

use std::collections::BTreeMap;
use std::sync::Arc;

use logmesh_alerts::rule::source::Translator;
use logmesh_alerts::rule::{Group, check_name};
use logmesh_analysis::capture::Capture;
use logmesh_api::alerts::groups::GroupSpec;
use logmesh_api::dashboards::Dashboard;
use logmesh_api::objects::{Batch, Key, Kind, Object};
use logmesh_api::views::read_name;
use logmesh_logql::parse_stored_selector;
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::time::TimeRange;
use logmesh_query::{QueryError, Scope};
use logmesh_runtime::policies::slots::Writer;
use logmesh_runtime::policies::{PolicyError, PolicyTable};
use logmesh_settings::config::check_tenant;

use super::rehearsal::Rehearsal;
use crate::saving;
use crate::services::Services;

/// Checks an object as the route of its kind does. The lines of `range` translate the words of a group.
pub async fn prepare(services: &Services, object: Object, range: TimeRange) -> Result<Object, QueryError> {
    let (queries, key) = (&services.queries, object.key.clone());
    check_tenant(&key.tenant).map_err(|why| QueryError::Invalid(format!("tenant: {why}")))?;
    if key.kind != Kind::Group {
        return queries.run_blocking(|| checked(object)).await?.map_err(QueryError::Invalid);
    }
    check_name(&key.scope).map_err(QueryError::Invalid)?;
    let text = GroupSpec { name: key.name.clone(), ..object.read().map_err(QueryError::Invalid)? }.to_yaml();
    let parsed = queries.run_blocking(move || Group::parse(text.as_bytes())).await?;
    let group = parsed.map_err(|errors| QueryError::Invalid(errors.to_string()))?;
    let scope = Scope::new(vec![key.tenant.clone()], group.spec.owner().cloned());
    Ok(Object::new(key, &Translator { queries, scope: &scope, range, earlier: None }.translate(group).await?.spec))
}

/// Removes all objects, or saves all results of [`prepare`], or none. Their rows must fit into one message.
pub async fn commit(services: &Arc<Services>, batch: Batch, author: Option<String>) -> Result<(), PolicyError> {
    let (shared, by) = (services.clone(), author.clone());
    let plan = move |table: &PolicyTable, writer| {
        rows(&shared, &Arc::new(table.clone()), batch, writer, by).map(|rows| ((), rows)).map_err(PolicyError::Refused)
    };
    saving::write(services, &services.policies.operator_turn().await, author, plan).await
}

fn rows(
    services: &Services,
    table: &Arc<PolicyTable>,
    batch: Batch,
    writer: Writer,
    author: Option<String>,
) -> Result<Vec<PolicyRow>, String> {
    let ids = BTreeMap::from_iter(super::all(services, table).into_iter().map(|it| (it.key.text(), it.id)));
    let mut rehearsal = Rehearsal::new(services, table).for_commit(writer, author);
    for object in &batch.objects {
        let outcome = match batch.remove {
            true => ids.get(&object.key.text()).map_or(Ok(()), |id| rehearsal.remove(&object.key, id)),
            false => rehearsal.save(object).map(drop),
        };
        outcome.map_err(|why| format!("{}: {why}", object.key))?;
    }
    Ok(rehearsal.table().rows().filter(|row| table.row(&row.key) != Some(row)).cloned().collect())
}

/// Checks a field, a dashboard or a view.
fn checked(mut object: Object) -> Result<Object, String> {
    let printed = |text: &str| parse_stored_selector(text).map(|it| it.to_string()).map_err(|error| error.to_string());
    let scope = Some(object.key.scope.as_str()).filter(|scope| !scope.is_empty()).map(printed).transpose()?;
    object.key.scope = scope.unwrap_or_default();
    let key = object.key.clone();
    match key.kind {
        Kind::Field => {
            let (team, expression) = (object.text("team").map(printed).transpose()?, object.text("expression"));
            let capture =
                Capture::new(&key.name, &[&key.scope, team.as_deref().unwrap_or("{}")], expression.unwrap_or_default());
            let scope = capture.map_err(|error| error.to_string())?.selector.to_string();
            Ok(Object::new(Key { scope, ..key }, &serde_json::json!({ "expression": expression, "team": team })))
        }
        Kind::Dashboard => Ok(Object::new(key.clone(), &Dashboard { name: key.name, ..object.read()? }.checked()?)),
        _ => Ok(Object { key: Key { name: read_name(&key.name)?, ..key }, ..object }),
    }
}
