//! The routes for forwarders: enrolment, reports and batches. They accept no token, and other routes accept no credential.

mod batches;
pub(super) mod deposits;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use logmesh_access::{Auth, Denied};
use logmesh_api::forwarding::{self, Answer, Enrolment, REPORT_BYTES_MAX, Report};
use logmesh_api::status::{Member, MemberState};
use logmesh_intake::IntakeError;
use logmesh_intake::forwarders::cluster::{Proved, is_pod_token};
use logmesh_intake::forwarders::key::{Claims, Identity, Key, Keys};
use logmesh_protocol::forwarding::Details;
use logmesh_protocol::level::check_forwarder;
use logmesh_protocol::replica::Replica;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::mesh::NodeState;
use logmesh_runtime::policies::PolicyError;
use logmesh_runtime::recorder::{Level, OwnRecord};
use logmesh_settings::config::check_node_name;
use tokio::time::{sleep, timeout};

use self::batches::Turn;
use super::auth::{address_of, credential};
use super::body;
use super::refusal::Refused;
use crate::app::{App, SharedApp};

/// `POST /logmesh/v1/forward/enrol`
pub(super) async fn enrol(State(app): State<SharedApp>, request: Request) -> Result<Json<Answer>, Refused> {
    let (parts, body) = request.into_parts();
    let (key, proved) = find_key(&app, &parts).await?;
    let Enrolment { host, nonce } = read_enrolment(body).await?;
    wait_until_current(&app).await?;
    let is_member = proved.is_none() && is_name_of_member(&app, &host).await?;
    let Proved { host, id } = proved.unwrap_or_else(|| Proved { host, id: key.id_for(&nonce) });
    let mut claims = Claims { id, key: key.terms.id.clone(), host, issued: Clock::timestamp() };
    let keys = take_key(&app, &parts, &key, &claims).await?;
    let named = app.forwarders.roster.lock().enrol((&keys, &key), &claims, is_member, app.patience());
    claims.host = named.map_err(|sentence| Refused::new(StatusCode::FORBIDDEN, sentence))?;
    let (address, name) = (address_of(&parts), &key.terms.name);
    let line = format!("forwarder {} from {address}: enrolled with the key {name}", claims.host);
    let record = OwnRecord::new(Level::Info, "enrol", line).with("forwarder_id", &claims.id).with("address", address);
    accepting(&app)?.audit.record(record);
    let credential = Some(key.issue(&claims));
    Ok(Json(Answer { credential, ..answer(&app, &Identity { claims, key }, &Report::default(), None).await }))
}

/// `POST /logmesh/v1/forward/report`
pub(super) async fn report(State(app): State<SharedApp>, request: Request) -> Result<Json<Answer>, Refused> {
    let (parts, body) = request.into_parts();
    let identity = identify(&app, &parts)?;
    let body = body::read_form(body, REPORT_BYTES_MAX + size_of::<u32>()).await?;
    let (report, batches) = forwarding::decode(&body).map_err(Refused::bad_request)?;
    if !batches.is_empty() {
        return Err(Refused::bad_request(format!("send batches to {}", forwarding::BATCHES_PATH)));
    }
    admit(&app, &identity, &report, Clock::timestamp())?;
    Ok(Json(answer(&app, &identity, &report, None).await))
}

/// `POST /logmesh/v1/forward/batches`
pub(super) async fn batches(State(app): State<SharedApp>, request: Request) -> Result<Json<Answer>, Refused> {
    let (parts, body) = request.into_parts();
    let turn = Turn::begin(&app, identify(&app, &parts)?)?;
    let (mut share, began) = (app.intake.share(), Clock::timestamp());
    let body = body::read(&parts.headers, body, batches::BODY_BYTES_MAX, &mut share).await?;
    app.metrics.on_body(batches::PROTOCOL, body.len());
    let (report, packed) = forwarding::decode(&body).map_err(Refused::bad_request)?;
    let (packed, identity) = (packed.into_iter().map(|batch| body.slice_ref(batch)).collect(), turn.identity.clone());
    admit(&app, &identity, &report, began)?;
    // A forwarder that hangs up must not escape its limits, so this runs to its end.
    let (own, stored) = (app.clone(), turn.store(report.clone(), packed, share));
    let taken = app.forwarders.confirmations.lock().issue(app.forwarders.clock.now());
    let both = tokio::spawn(async move { tokio::join!(stored, own.forwarders.save_confirmations(&own.store)) });
    let (outcome, is_saved) = both.await.map_err(|_| IntakeError::Bug)?;
    let outcome = outcome?;
    let receipt = outcome.has_one_copy.then(|| app.forwarders.receipts.lock().issue());
    Ok(Json(outcome.add_to(answer(&app, &identity, &report, receipt).await, is_saved.then_some(taken))))
}

/// Returns the tokens of a node that accepts forwarders, or why it accepts none.
pub(super) fn accepting(app: &App) -> Result<&Auth, Refused> {
    let sentence = if app.config.is_forwarder() {
        "this node is a forwarder itself; ask a member"
    } else if app.auth.requires_tokens() {
        return Ok(&app.auth);
    } else {
        "only a member that requires tokens accepts forwarders; set http.auth to tokens"
    };
    Err(Refused::new(StatusCode::CONFLICT, sentence))
}

/// Returns the key of an enrolment, and the name of the host if the token of a pod proves it.
async fn find_key(app: &App, parts: &Parts) -> Result<(Arc<Key>, Option<Proved>), Refused> {
    let Some(token) = credential(&parts.headers).ok().filter(|text| is_pod_token(text)) else {
        return Ok((authenticate(app, parts, BAD_KEY, |keys, text| keys.find(text).cloned())?, None));
    };
    let cluster = authenticate(app, parts, NO_CLUSTER, |_, _| app.forwarders.cluster.as_ref())?;
    match cluster.host_of(&token).await {
        Ok(host) => Ok((cluster.key.clone(), Some(host))),
        Err(Denied::Invalid(sentence)) => Err(unauthorized(app, parts, &sentence)),
        Err(other) => Err(other.into()),
    }
}

/// Checks the bearer token of a request with `check`.
fn authenticate<T>(
    app: &App,
    parts: &Parts,
    sentence: &str,
    check: impl FnOnce(&Keys, &str) -> Option<T>,
) -> Result<T, Refused> {
    accepting(app)?;
    // The reports that such a member takes would not reach the others.
    match *app.state.borrow() {
        NodeState::Running => {}
        NodeState::Left => return Err(IntakeError::Left.into()),
        NodeState::Leaving | NodeState::Stopping => return Err(IntakeError::Stopping.into()),
    }
    let found = credential(&parts.headers).ok().and_then(|text| check(&app.forwarders.keys(&app.policies), &text));
    if let Some(found) = found {
        return Ok(found);
    }
    // The key may be newer than this member's table.
    app.queries.refuse_while_looking()?;
    Err(unauthorized(app, parts, sentence))
}

fn identify(app: &App, parts: &Parts) -> Result<Identity, Refused> {
    authenticate(app, parts, BAD_CREDENTIAL, |keys, text| keys.verify(text, Clock::timestamp()))
}

fn unauthorized(app: &App, parts: &Parts, sentence: &str) -> Refused {
    let refused = Refused::new(StatusCode::UNAUTHORIZED, sentence);
    super::auth::on_failure(app, refused, parts, ("", address_of(parts)))
}

async fn read_enrolment(body: Body) -> Result<Enrolment, Refused> {
    let enrolment = serde_json::from_slice::<Enrolment>(&body::read_form(body, REPORT_BYTES_MAX).await?).ok();
    let enrolment =
        enrolment.filter(|it| !it.host.is_empty() && it.nonce.len() >= NONCE_BYTES_MIN).ok_or_else(|| {
            Refused::bad_request(format!(
                "the body must be JSON with a host, and a nonce of {NONCE_BYTES_MIN} bytes or more"
            ))
        })?;
    check_node_name(&enrolment.host).map_err(|why| Refused::bad_request(format!("host: {why}")))?;
    Ok(enrolment)
}

/// Waits until this member knows the names that are in use.
pub(super) async fn wait_until_current(app: &App) -> Result<(), Refused> {
    let current = async {
        while !app.forwarders.is_current.load(Ordering::Relaxed) {
            sleep(CURRENT_WAIT / 100).await;
        }
    };
    timeout(CURRENT_WAIT, current).await.map_err(|_| {
        let sentence = "this member has not heard from the others yet; try again";
        Refused::new(StatusCode::SERVICE_UNAVAILABLE, sentence).retry_after(CURRENT_WAIT)
    })
}

/// Tells whether a member has this name. Waits for one that is leaving: a host that becomes a forwarder enrols as soon as
/// its node has left, and gossip brings that news a moment later.
async fn is_name_of_member(app: &App, name: &str) -> Result<bool, IntakeError> {
    let is_named = |it: &Member| it.state != MemberState::Departed && it.name.eq_ignore_ascii_case(name);
    let deadline = Instant::now() + CURRENT_WAIT;
    loop {
        let named = Vec::from_iter(app.members().await.ok_or(IntakeError::Stopping)?.into_iter().filter(is_named));
        if named.iter().all(|it| it.state != MemberState::Leaving) || Instant::now() >= deadline {
            return Ok(!named.is_empty());
        }
        sleep(CURRENT_WAIT / 30).await;
    }
}

/// Refuses a key that is closed for this host. Uses up a key that works once.
async fn take_key(app: &App, parts: &Parts, key: &Key, claims: &Claims) -> Result<Arc<Keys>, Refused> {
    if key.terms.hosts_max == 1 && app.forwarders.keys(&app.policies).closed(key, claims.issued).is_none() {
        let (name, unused) = key.to_policy();
        let (_, used) = key.used_by(&claims.id).to_policy();
        let take = move |replica: &Replica, now| {
            let (table, time) = (replica.policies(), replica.clock_status(now).certain);
            let row = (table.get(&name) == Some(&unused)).then(|| table.put(&name, used, None, time));
            Ok::<_, PolicyError>(row.transpose()?)
        };
        app.policies.change(take).await?;
    }
    let keys = app.forwarders.keys(&app.policies);
    let Some(present) = keys.by_id.get(&claims.key) else { return Err(unauthorized(app, parts, BAD_KEY)) };
    // A host whose answer was lost may ask again.
    let is_known = present.used_by.as_ref() == Some(&claims.id) || app.forwarders.roster.lock().table.has(&claims.id);
    let sentence = match keys.closed(present, claims.issued).filter(|_| !is_known) {
        Some("used") => "this enrolment key works once, and another host has used it; ask for a new one",
        Some("expired") => "this enrolment key has expired; ask for a new one",
        Some(_) => BAD_KEY,
        None if keys.of_credential(&claims.key, &claims.id).is_none() => BAD_CREDENTIAL,
        None => return Ok(keys),
    };
    Err(unauthorized(app, parts, sentence))
}

/// Applies a report, and refuses an outdated forwarder. After a 409, all releases keep their batches, and try again.
fn admit(app: &App, identity: &Identity, report: &Report, began: Timestamp) -> Result<(), Refused> {
    let Err(outdated) = check_forwarder(&report.version) else {
        apply(app, identity, report, began);
        return Ok(());
    };
    apply(app, identity, &report.clone().refused(outdated.to_string(), began), began);
    Err(Refused::new(StatusCode::CONFLICT, outdated.to_string()))
}

fn apply(app: &App, identity: &Identity, report: &Report, began: Timestamp) {
    app.forwarders.confirmations.lock().on_report(app.forwarders.clock.now(), report.taken);
    let mut roster = app.forwarders.roster.lock();
    roster.update(&identity.claims, Clock::timestamp(), |row| row.apply(report, began));
    roster.table.on_report(&identity.claims.id, report);
    drop(roster);
    app.intake.on_matched_elsewhere(&report.matched_rules);
}

async fn answer(app: &App, identity: &Identity, report: &Report, receipt: Option<u64>) -> Answer {
    let (forwarders, keys) = (&app.forwarders, app.forwarders.keys(&app.policies));
    let (settled, fates) = match report.has_receipts || receipt.is_some() {
        true => forwarders.judge(&app.mesh, report.inquiries.clone()).await,
        false => Default::default(),
    };
    // It is read after `settled`, which must never apply to the receipts of a void run.
    let run = forwarders.receipts.lock().run().to_owned();
    if receipt > Some(settled) {
        forwarders.save_receipts(&app.store).await;
    }
    let orders = forwarders.roster.lock().table.orders(&identity.claims.id, report, keys.resend);
    Answer {
        run,
        receipt,
        settled,
        details: Some(Details { member: receipt.map(|_| app.node), clock: Clock::timestamp(), fates, ..orders }),
        credential: identity.renewed(Clock::timestamp()),
        terms: app.terms(&keys, identity, &report.terms),
        ..Answer::default()
    }
}

const BAD_KEY: &str = "this enrolment key is unknown or revoked; ask an administrator for a new one";
const NO_CLUSTER: &str =
    "this member accepts no token of a pod; it needs kubernetes.forwarder_account, and must run in a pod";
const BAD_CREDENTIAL: &str =
    "the credential of this forwarder is unknown, revoked or expired; join again with a new key";
/// Minimum length of a nonce. With the key, a guessed one would give the credential of another host.
const NONCE_BYTES_MIN: usize = 16;
/// Maximum time for which an enrolment waits for the first exchange with other members, and for a member with its name to leave.
const CURRENT_WAIT: Duration = Duration::from_secs(3);
