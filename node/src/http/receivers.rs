//! The routes of receivers. A receiver's secrets arrive in the body of a request, which nothing records or quotes.

use axum::body::Body;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use logmesh_alerts::receivers::{self, PREFIX, Receiver, ReceiverError, check_name};
use logmesh_alerts::rule::Group;
use logmesh_api::alerts::receivers::{Delivery, ListedReceiver, NewReceiver, Recipients, Trial};
use logmesh_protocol::replica::Replica;
use logmesh_protocol::time::Now;
use logmesh_runtime::clock::Clock;

use super::body;
use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::app::{App, SharedApp};

/// `GET /logmesh/v1/alerts/receivers`
pub(super) async fn list(State(app): State<SharedApp>) -> SortedJson<Vec<ListedReceiver>> {
    SortedJson(all(&app))
}

/// `POST /logmesh/v1/alerts/receivers?replace=…`, with a [`NewReceiver`].
pub(super) async fn add(
    State(app): State<SharedApp>,
    caller: Caller,
    uri: Uri,
    body: Body,
) -> Result<SortedJson<ListedReceiver>, Refused> {
    let read = read_receiver(&uri, body).await;
    caller.audit(&read.as_ref().map_or_else(|_| Params::default(), |(_, listed, _)| audited(listed)));
    let (definition, listed, may_replace) = read?;
    let row =
        move |replica: &Replica, now: Now| receivers::put(replica.policies(), definition, may_replace, now.timestamp);
    app.policies.change(row).await?;
    Ok(SortedJson(listed))
}

/// `DELETE /logmesh/v1/alerts/receivers?name=…`
pub(super) async fn remove(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Result<StatusCode, Refused> {
    let name = read_name(&caller, &uri)?.ok_or_else(|| Refused::bad_request("parameter name is missing"))?;
    let key = format!("{PREFIX}{name}");
    app.policies.table().get(&key).ok_or_else(unknown)?;
    app.policies.remove(&key).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /logmesh/v1/alerts/trial?name=…`. Without a name, tries all receivers.
pub(super) async fn trial(
    State(app): State<SharedApp>,
    caller: Caller,
    uri: Uri,
) -> Result<SortedJson<Vec<Trial>>, Refused> {
    let name = read_name(&caller, &uri)?;
    let trials = app.alerts.notifier.trial(name.as_deref(), &app.config.own.name).await;
    let none = || Refused::new(StatusCode::NOT_FOUND, "there is no receiver; `logmesh alerts receiver add` adds one");
    if trials.is_empty() { Err(name.map_or_else(none, |_| unknown())) } else { Ok(SortedJson(trials)) }
}

/// `GET /logmesh/v1/alerts/delivery`
pub(super) async fn delivery(State(app): State<SharedApp>, caller: Caller) -> Result<SortedJson<Delivery>, Refused> {
    let tenants = caller.scope()?.tenants;
    Ok(SortedJson(delivery_of(&app, |tenant| tenants.iter().any(|own| own == tenant))))
}

/// `POST /logmesh/v1/alerts/delivery`, with a group of rules.
pub(super) async fn recipients(
    State(app): State<SharedApp>,
    caller: Caller,
    body: Body,
) -> Result<SortedJson<Vec<Recipients>>, Refused> {
    let (tenant, bytes) = (caller.tenant()?, body::read_form(body, BODY_BYTES_MAX).await?);
    app.limiter.readers(&caller.scope()?.charged).start_request()?;
    let notifier = app.alerts.notifier.clone();
    let find = move || Group::parse(&bytes).map(|group| notifier.recipients(&tenant, &group));
    let found = app.queries.run_blocking(find).await?;
    found.map(SortedJson).map_err(|errors| Refused::bad_request(errors.to_string()))
}

/// Returns the state of delivery for the tenants that `is_visible` accepts.
pub(super) fn delivery_of(app: &App, is_visible: impl Fn(&str) -> bool) -> Delivery {
    app.alerts.notifier.delivery(all(app), app.alerts.ruler.rule_counts(), is_visible)
}

/// Returns all receivers, with their failures on any node.
pub(super) fn all(app: &App) -> Vec<ListedReceiver> {
    let seen = app.seen.borrow().clone();
    app.alerts.notifier.receivers(&seen, &app.config.own.name)
}

/// Returns the definition, its form without secrets, and whether it may replace another.
async fn read_receiver(uri: &Uri, body: Body) -> Result<(NewReceiver, ListedReceiver, bool), Refused> {
    let body = body::read_form(body, BODY_BYTES_MAX).await?;
    // The errors of the parser quote values.
    let definition: NewReceiver = serde_json::from_slice(&body).map_err(|error| {
        let position = format!("line {}, column {}", error.line(), error.column());
        Refused::bad_request(format!("the body is not a receiver ({position}); send JSON with {FIELDS}"))
    })?;
    let listed = Receiver::new(&definition, Clock::timestamp()).map_err(Refused::bad_request)?.listed();
    Ok((definition, listed, Params::read_known(uri, &["replace"])?.flag("replace")?))
}

fn audited(listed: &ListedReceiver) -> Params {
    let mut params = Params::default().with("name", &listed.name).with("kind", listed.kind.word());
    for (name, values) in [
        ("origin", listed.origin.as_slice()),
        ("to", listed.to.as_slice()),
        ("tenant", listed.tenants.as_slice()),
        ("matchers", listed.matchers.as_slice()),
        ("repeat", listed.repeat.as_slice()),
    ] {
        params = values.iter().fold(params, |params, value| params.with(name, value));
    }
    params
}

/// Reads the parameter `name`. Only a valid one reaches the audit trail, because it may be an address by mistake.
fn read_name(caller: &Caller, uri: &Uri) -> Result<Option<String>, Refused> {
    let read = Params::read_known(uri, &["name"]).and_then(|params| {
        params.all("name").try_for_each(check_name).map_err(Refused::bad_request)?;
        Ok(params)
    });
    caller.audit(read.as_ref().unwrap_or(&Params::default()));
    Ok(read?.first("name").map(str::to_owned))
}

fn unknown() -> Refused {
    Refused::new(StatusCode::NOT_FOUND, "there is no receiver with this name; `logmesh alerts receiver list` shows all")
}

impl From<ReceiverError> for Refused {
    fn from(error: ReceiverError) -> Self {
        match error {
            ReceiverError::Policy(error) => error.into(),
            ReceiverError::Exists(_) => Self::new(StatusCode::CONFLICT, error.to_string()),
            ReceiverError::TooLarge(_) | ReceiverError::Full => Self::bad_request(error.to_string()),
        }
    }
}

const FIELDS: &str = "name, kind and url, and optionally exact_url, ca, matchers, repeat, from, routing_key and the lists headers, tenants and to";
/// Maximum size of the body. Larger than any receiver, so that the error can name the limit of receivers.
const BODY_BYTES_MAX: usize = 512 << 10;
