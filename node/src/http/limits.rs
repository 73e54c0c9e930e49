//! `/logmesh/v1/limits`: shows the limits of tenants, and changes them on all nodes. Without the parameter `tenant`, a
//! request concerns the defaults for all tenants.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use logmesh_admin::changes::{Change, Subject};
use logmesh_api::limits::{LimitValue, Limits, Override};
use logmesh_runtime::limits::{Exceeded, Limit, Values, rows};
use logmesh_runtime::recorder::RESERVED_TENANTS;
use logmesh_settings::config::check_tenant;

use super::changes::{Asked, apply};
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::app::{App, SharedApp};

/// `GET /logmesh/v1/limits?tenant=…`
pub(super) async fn list(State(app): State<SharedApp>, uri: Uri) -> Result<SortedJson<Limits>, Refused> {
    Ok(show(&app, tenant(&Params::read_known(&uri, &["tenant"])?)?))
}

/// `POST` and `DELETE /logmesh/v1/limits`
pub(super) async fn change(
    State(app): State<SharedApp>,
    uri: Uri,
    asked: Asked,
) -> Result<SortedJson<Limits>, Refused> {
    apply(&app, asked).await?;
    Ok(show(&app, Params::read(&uri, &Bytes::new()).first("tenant")))
}

/// Reads the parameters that set a limit.
pub(super) fn read_setting(uri: &Uri) -> Result<Change, Refused> {
    let params = Params::read_known(uri, &["tenant", "name", "value"])?;
    let (subject, typed) = (subject(&params)?, params.required("value")?);
    // All members read the text, and those of the previous release know fewer spellings.
    let shown = Limit::named(params.required("name")?).and_then(|limit| Ok(limit.show(limit.parse(typed)?)));
    Ok(Change { subject, value: Some(shown.unwrap_or_else(|_| typed.to_owned())) })
}

/// Reads the parameters that unset a limit.
pub(super) fn read_removal(uri: &Uri) -> Result<Change, Refused> {
    Ok(Change { subject: subject(&Params::read_known(uri, &["tenant", "name"])?)?, value: None })
}

/// Returns the parameter `tenant`. An empty value is an error, because an unset variable in a script must not change
/// all tenants.
pub(super) fn tenant(params: &Params) -> Result<Option<&str>, Refused> {
    let tenant = params.first("tenant").or(params.contains("tenant").then_some(""));
    let checked = tenant.filter(|tenant| !RESERVED_TENANTS.contains(tenant)).map_or(Ok(()), check_tenant);
    checked.map(|()| tenant).map_err(|why| Refused::bad_request(format!("parameter tenant: {why}")))
}

fn subject(params: &Params) -> Result<Subject, Refused> {
    let tenant = tenant(params)?.map(str::to_owned);
    Ok(Subject::Limit { limit: Limit::named(params.required("name")?).map_err(Refused::bad_request)?, tenant })
}

fn show(app: &App, tenant: Option<&str>) -> SortedJson<Limits> {
    let table = app.policies.watch().borrow().clone();
    let values = Values::read(&Arc::new(app.config.clone()), tenant, |key| table.get(key));
    let limits = Limit::ALL.iter().map(|&limit| LimitValue {
        name: limit.name().to_owned(),
        value: limit.show(values.value(limit)),
        source: values.source(limit).name().to_owned(),
        meaning: limit.meaning().to_owned(),
    });
    let overrides = rows(&table).filter(|(other, ..)| tenant.is_none_or(|tenant| tenant == *other));
    let overrides = overrides.map(|(tenant, name, value)| Override {
        tenant: tenant.into(),
        name: name.into(),
        value: value.into(),
    });
    SortedJson(Limits { limits: limits.collect(), overrides: overrides.collect(), ignored: values.ignored })
}

impl From<Exceeded> for Refused {
    fn from(exceeded: Exceeded) -> Self {
        match exceeded.retry_after {
            Some(after) => Self::new(StatusCode::TOO_MANY_REQUESTS, exceeded.to_string()).retry_after(after),
            None => Self::bad_request(exceeded.to_string()),
        }
    }
}
