//! `/logmesh/v1/hosts` lists members and forwarders, and takes orders for forwarders. `/logmesh/v1/enrolment` manages their keys.

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use logmesh_api::hosts::{Host, HostState, ListedKey, Resending, Role};
use logmesh_api::status::{Member, MemberState};
use logmesh_intake::forwarders::key::{CLOSED_ROWS, CLUSTER_KEY, Key, Keys, LIFETIME, RESEND_ROW, REVOKED_ROWS};
use logmesh_intake::forwarders::terms;
use logmesh_intake::{IntakeError, run_blocking};
use logmesh_protocol::forwarding::Resend;
use logmesh_runtime::clock::{Clock, rfc3339};

use super::body::read_form;
use super::caller::Caller;
use super::forwarders::{accepting, wait_until_current};
use super::params::Params;
use super::refusal::Refused;
use crate::app::{App, SharedApp};

/// `GET /logmesh/v1/hosts`
pub(super) async fn list(State(app): State<SharedApp>, caller: Caller) -> Result<Json<Vec<Host>>, Refused> {
    let (members, grant) = (app.members().await.ok_or(IntakeError::Stopping)?, caller.grant().clone());
    let present = members.into_iter().filter(|member| member.state != MemberState::Departed);
    let mut hosts = Vec::from_iter(present.map(|member| of_member(member, grant.covers_all())));
    hosts.iter_mut().filter(|_| app.config.is_forwarder()).for_each(|own| own.role = Role::Forwarder);
    hosts.extend(run_blocking(move || app.listed_forwarders(&grant)).await?);
    Ok(Json(hosts))
}

/// `POST /logmesh/v1/hosts/revoke?host=…`, by name or by id.
pub(super) async fn revoke(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Result<Json<Vec<Host>>, Refused> {
    let params = Params::read_known(&uri, &["host"])?;
    let wanted = params.required("host")?;
    let mut found = find(&app, &caller, wanted);
    // A credential works without a row, as after a restore.
    let is_id = wanted.len() == ID_DIGITS && wanted.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    if found.is_empty() && is_id {
        found.push(Host {
            name: "unknown".to_owned(),
            id: wanted.to_owned(),
            role: Role::Forwarder,
            ..Host::default()
        });
    }
    let advice = "`logmesh hosts` lists them, and the label forwarder_id of a record has the id of its host";
    let host = only(found, |host| &host.id, "forwarder", advice)?;
    // A member that is cut off still renews the credential.
    let expires = Clock::timestamp().saturating_add(4 * LIFETIME);
    app.policies.put(&format!("{REVOKED_ROWS}{}", host.id), "1".to_owned(), Some(expires)).await?;
    let keys = app.forwarders.keys(&app.policies);
    if let Some(key) = keys.by_id.values().find(|key| key.used_by.as_ref() == Some(&host.id)) {
        app.policies.remove(&key.to_policy().0).await?;
    }
    app.publish_lateness(&app.forwarders.keys(&app.policies));
    Ok(Json(vec![host]))
}

/// `POST /logmesh/v1/hosts/discard?host=…`. Answers with the host as it was before.
pub(super) async fn discard(State(app): State<SharedApp>, caller: Caller, uri: Uri) -> Result<Json<Host>, Refused> {
    let params = Params::read_known(&uri, &["host", "dry_run"])?;
    let found = find(&app, &caller, params.required("host")?);
    let host = only(found, |host| &host.id, "forwarder", "`logmesh hosts` lists them")?;
    if !params.flag("dry_run")? {
        let keys = app.forwarders.keys(&app.policies);
        app.forwarders.roster.lock().table.discard(&host.id, keys.resend);
        app.publish_lateness(&keys);
    }
    Ok(Json(host))
}

/// `POST /logmesh/v1/hosts/resend`. With `backup`, the body has the forwarders of that backup.
pub(super) async fn resend(State(app): State<SharedApp>, uri: Uri, body: Body) -> Result<Json<Resending>, Refused> {
    let expected = read_form(body, EXPECTED_BYTES_MAX).await?;
    let params = Params::read_known(&uri, &["since", "skip", "backup", "dry_run"])?;
    let (keys, at, skips) = (app.forwarders.keys(&app.policies), Clock::timestamp(), params.flag("skip")?);
    let order = match (params.timestamp("backup")?, params.duration("since")?) {
        (Some(backup), _) => {
            // A mesh that knew a forwarder back then has not lost its stores.
            let has_survived = app.forwarders.roster.lock().table.all().any(|row| row.since < backup);
            (!keys.by_id.is_empty() && !has_survived).then(|| Resend::new(backup, at, keys.resend))
        }
        (None, Some(time)) => Some(Resend::new(at.saturating_sub(time), at, keys.resend).agreed()),
        (None, None) if skips => keys.resend,
        (None, None) => keys.resend.filter(|order| !order.is_agreed).map(Resend::agreed),
    };
    let is_dry_run = params.flag("dry_run")?;
    match order.filter(|_| !is_dry_run) {
        Some(_) if skips => app.policies.remove(RESEND_ROW).await?,
        Some(order) => {
            app.forwarders.roster.lock().expect(&keys, &String::from_utf8_lossy(&expected), at, app.patience());
            let expires = order.is_agreed.then(|| at.saturating_add(LIFETIME));
            app.policies.put(RESEND_ROW, serde_json::json!(order).to_string(), expires).await?;
        }
        None => {}
    }
    app.publish_lateness(&app.forwarders.keys(&app.policies));
    Ok(Json(Resending { since: order.map(|order| rfc3339(order.since)) }))
}

/// `GET /logmesh/v1/enrolment`
pub(super) async fn list_keys(State(app): State<SharedApp>) -> Json<Vec<ListedKey>> {
    let keys = app.forwarders.keys(&app.policies);
    let mut listed = Vec::from_iter(keys.by_id.values().map(|key| show(&app, &keys, key)));
    listed.sort_by(|one, other| (&one.terms.name, &one.terms.id).cmp(&(&other.terms.name, &other.terms.id)));
    Json(listed)
}

/// `POST /logmesh/v1/enrolment`. The answer is the only place where the key appears.
pub(super) async fn create_key(State(app): State<SharedApp>, request: Request) -> Result<Json<ListedKey>, Refused> {
    let (parts, body) = request.into_parts();
    accepting(&app)?;
    let params = Params::read_known(&parts.uri, &[])?;
    let read = terms::read(&read_form(body, TERMS_BYTES_MAX).await?, Clock::timestamp());
    let (terms, expires) = read.map_err(Refused::bad_request)?;
    let (key, mut text) = Key::generate(terms, expires);
    let shown = serde_json::to_string(&key.terms).expect("plain fields can be written as JSON");
    Caller::of(&parts)?.audit(&params.with("terms", &shown));
    let (name, row) = key.to_policy();
    app.policies.put(&name, row, (key.terms.hosts_max == 1).then(|| expires.saturating_add(LISTED_UNUSED))).await?;
    // The first key starts the exchange, from which this member learns the addresses of the others.
    let _ = wait_until_current(&app).await;
    let contacts = app.contacts();
    for certificate in contacts.iter().filter_map(|contact| contact.certificate.as_ref()).take(CERTIFICATES_MAX) {
        text = format!("{text}.{certificate}");
    }
    let members = contacts.into_iter().filter_map(|contact| contact.url).take(CERTIFICATES_MAX).collect();
    Ok(Json(ListedKey { key: Some(text), members, ..show(&app, &app.forwarders.keys(&app.policies), &key) }))
}

/// `DELETE /logmesh/v1/enrolment?key=…`, by name or by id. With `hosts=true`, it also revokes the hosts of the key.
pub(super) async fn revoke_key(State(app): State<SharedApp>, uri: Uri) -> Result<Json<ListedKey>, Refused> {
    let (params, keys) = (Params::read_known(&uri, &["key", "hosts"])?, app.forwarders.keys(&app.policies));
    let wanted = params.required("key")?;
    let found = keys.by_id.values().filter(|key| key.terms.id == wanted || key.terms.name == wanted);
    let key = only(found.collect(), |key| &key.terms.id, "enrolment key", "`logmesh enrolment list` lists them")?;
    if key.terms.id == CLUSTER_KEY {
        let sentence = "this key comes from the setting kubernetes.forwarder_account; remove that on all members";
        return Err(Refused::new(StatusCode::CONFLICT, sentence));
    }
    let (listed, closing) = (show(&app, &keys, key), format!("{CLOSED_ROWS}{}", key.terms.id));
    if params.flag("hosts")? {
        app.policies.remove(&key.to_policy().0).await?;
    } else {
        app.policies.put(&closing, "1".to_owned(), Some(key.expires.saturating_add(LISTED_UNUSED))).await?;
    }
    app.publish_lateness(&app.forwarders.keys(&app.policies));
    Ok(Json(ListedKey { closed: Some("revoked".to_owned()), ..listed }))
}

/// Returns the listed forwarders with a name or an id, or else the forgotten ones, which can still write.
fn find(app: &App, caller: &Caller, wanted: &str) -> Vec<Host> {
    let mut listed = app.listed_forwarders(caller.grant());
    listed.retain(|host| host.id == wanted || host.name == wanted);
    if listed.is_empty() { app.any_forwarders(|row| row.id == wanted || row.host == wanted) } else { listed }
}

fn of_member(member: Member, shows_volume: bool) -> Host {
    let is_live = matches!(member.state, MemberState::Live | MemberState::Leaving);
    let usage = member.usage.filter(|_| shows_volume && is_live);
    Host {
        name: member.name,
        id: member.node,
        role: Role::Member,
        state: match (is_live, member.clean) {
            (true, _) => HostState::Live,
            (false, true) => HostState::Stopped,
            (false, false) => HostState::Silent,
        },
        version: member.version,
        contact_seconds_ago: if is_live { Some(0.0) } else { member.since_seconds },
        lines_per_second: usage.map(|usage| usage.lines_per_second),
        bytes_per_second: usage.map(|usage| usage.bytes_per_second),
        ..Host::default()
    }
}

fn show(app: &App, keys: &Keys, key: &Key) -> ListedKey {
    let closed = keys.closed(key, Clock::timestamp()).map(str::to_owned);
    let hosts = app.forwarders.roster.lock().hosts_of(&key.terms.id);
    ListedKey { terms: key.terms.clone(), closed, hosts, ..ListedKey::default() }
}

/// Returns the one thing that has the wanted name or id.
fn only<T>(mut found: Vec<T>, id: impl Fn(&T) -> &String, noun: &str, advice: &str) -> Result<T, Refused> {
    if found.len() > 1 {
        let ids = Vec::from_iter(found.iter().take(IDS_SHOWN_MAX).map(|one| id(one).as_str())).join(", ");
        return Err(Refused::new(
            StatusCode::CONFLICT,
            format!("more than one {noun} has this name; use its id: {ids}"),
        ));
    }
    found.pop().ok_or_else(|| Refused::new(StatusCode::NOT_FOUND, format!("no {noun} has this name or id; {advice}")))
}

/// Suffices for the names of all forwarders.
const EXPECTED_BYTES_MAX: usize = 16 << 20;
const TERMS_BYTES_MAX: usize = 16 << 10;
/// Maximum members whose addresses and certificates come with a key. Forwarders learn of others later.
const CERTIFICATES_MAX: usize = 3;
const ID_DIGITS: usize = 16;
const IDS_SHOWN_MAX: usize = 10;
/// How long a key that works once is still listed after it has expired unused.
const LISTED_UNUSED: Duration = Duration::from_hours(7 * 24);
