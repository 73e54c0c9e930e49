//! `/logmesh/v1/limits`: shows the limits of tenants, and changes them on all nodes. Without the parameter `tenant`, a
//! request concerns the defaults for all tenants.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, Uri};

use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::api::limits::{LimitValue, Limits, Override};
use crate::app::{App, SharedApp};
use crate::config::check_tenant;
use crate::handles::recorder::RESERVED_TENANTS;
use crate::limits::{Exceeded, Limit, Values, key, rows};

/// `GET /logmesh/v1/limits?tenant=…`
pub(super) async fn list(State(app): State<SharedApp>, uri: Uri) -> Result<SortedJson<Limits>, Refused> {
    Ok(show(&app, tenant(&Params::read_known(&uri, &["tenant"])?)?))
}

/// `POST /logmesh/v1/limits?tenant=…&name=…&value=…`
pub(super) async fn set(State(app): State<SharedApp>, uri: Uri) -> Result<SortedJson<Limits>, Refused> {
    let params = Params::read_known(&uri, &["tenant", "name", "value"])?;
    let (tenant, value) = (tenant(&params)?, params.required("value")?);
    let changed = key(limit(&params)?, tenant);
    let (config, table) = (Arc::new(app.config.clone()), app.policies.watch().borrow().clone());
    let before = Values::read(&config, tenant, |key| table.get(key));
    let after = Values::read(&config, tenant, |key| if key == changed { Some(value) } else { table.get(key) });
    if let Some(why) = after.ignored.iter().find(|why| !before.ignored.contains(why)) {
        return Err(Refused::bad_request(why));
    }
    app.policies.put(&changed, value.to_owned(), None).await?;
    Ok(show(&app, tenant))
}

/// `DELETE /logmesh/v1/limits?tenant=…&name=…`
pub(super) async fn unset(State(app): State<SharedApp>, uri: Uri) -> Result<SortedJson<Limits>, Refused> {
    let params = Params::read_known(&uri, &["tenant", "name"])?;
    let tenant = tenant(&params)?;
    app.policies.remove(&key(limit(&params)?, tenant)).await?;
    Ok(show(&app, tenant))
}

/// Returns the parameter `tenant`. An empty value is an error, because an unset variable in a script must not change
/// all tenants.
pub(super) fn tenant(params: &Params) -> Result<Option<&str>, Refused> {
    let tenant = params.first("tenant").or(params.contains("tenant").then_some(""));
    let checked = tenant.filter(|tenant| !RESERVED_TENANTS.contains(tenant)).map_or(Ok(()), check_tenant);
    checked.map(|()| tenant).map_err(|why| Refused::bad_request(format!("parameter tenant: {why}")))
}

fn limit(params: &Params) -> Result<Limit, Refused> {
    Limit::named(params.required("name")?).map_err(Refused::bad_request)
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
