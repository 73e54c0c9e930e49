//! Exchanges the rows of forwarders with other members, saves them, and tells queries which forwarders are late. Each member
//! asks a few others for the rows that have changed since its last question. A mesh without enrolment keys exchanges nothing.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use logmesh_api::forwarding::Contact;
use logmesh_api::status::MemberState;
use logmesh_intake::forwarders::key::{CLUSTER_KEY, RESEND_ROW};
use logmesh_net::IncomingRequest;
use logmesh_protocol::forwarding::{Confirmations, FORWARDERS_MAX, Fate, Resend, Row};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::time::{self, Timestamp};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_runtime::mesh::Join;
use rand::seq::SliceRandom;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use crate::app::{App, SharedApp};

/// The place of an asking member in the changes of another one.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Cursor {
    run: String,
    stamp: u64,
}

/// The answer to a [`Cursor`]. Both are JSON, so that they can gain fields.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Changes {
    cursor: Cursor,
    contact: Option<Contact>,
    rows: Vec<Row>,
    receipts: Vec<Fate>,
    confirmations: Confirmations,
}

/// Starts the job on a member.
pub(super) fn start(app: &SharedApp) {
    if !app.config.is_forwarder() {
        restore(app);
        app.jobs.spawn("forwarders", app.clone(), |app| run(app).boxed());
    }
}

/// Reads what the last run has saved. Without it, forwarders that are silent now would not be missed.
fn restore(app: &App) {
    let saved = app.store.settings(PREFIX).inspect_err(|error| warn!(%error, "cannot read the list of forwarders"));
    for (key, bytes) in saved.unwrap_or_default() {
        if key == CONTACTS_KEY {
            let contacts: Vec<(NodeId, Contact)> = serde_json::from_slice(&bytes).unwrap_or_default();
            app.forwarders.contacts.lock().extend(contacts);
        } else {
            let (rows, mut roster) = (serde_json::from_slice::<Vec<Row>>(&bytes), app.forwarders.roster.lock());
            rows.into_iter().flatten().for_each(|row| roster.table.merge(row));
        }
    }
    app.forwarders.read_receipts(&app.store);
    let keys = app.forwarders.keys(&app.policies);
    app.forwarders.roster.lock().tidy(&keys, Clock::timestamp(), Timestamp::MIN);
    app.publish_lateness(&keys);
}

/// Runs as long as the node.
async fn run(app: &SharedApp) -> Outcome {
    let (mut policies, mut cursors, mut saved) = (app.policies.watch(), BTreeMap::new(), Instant::now());
    app.join.clone().wait_for(|join| *join != Join::Looking).await?;
    loop {
        policies.mark_unchanged();
        let keys = app.forwarders.keys(&app.policies);
        let clocks = app.mesh.ask(|replica, now| (now.instant, replica.clock_status(now).certain)).await;
        let (now, certain) = clocks.ok_or_else(Failure::no_state_machine)?;
        if !keys.by_id.is_empty() {
            app.forwarders.confirmations.lock().advance(app.forwarders.clock.now());
            app.forwarders.judge(&app.mesh, Vec::new()).await;
            exchange(app, &mut cursors, now).await?;
            find_rollback(app).await?;
        }
        let (shared, is_due) = (app.clone(), saved.elapsed() >= SAVE_EVERY);
        if spawn_blocking(move || digest(&shared, certain, is_due)).await? {
            saved = Instant::now();
        }
        if keys.by_id.is_empty() {
            policies.changed().await?;
        } else {
            sleep(ROUND).await;
        }
    }
}

/// Tells whether a request from a peer is for [`answer`].
pub(super) fn is_request(body: &[u8]) -> bool {
    body.first() == Some(&TAG)
}

/// Sends the rows that a peer lacks.
pub(super) async fn answer(app: SharedApp, IncomingRequest { body, reply, .. }: IncomingRequest) {
    let changes = spawn_blocking(move || {
        let (asked, run): (Cursor, _) = (serde_json::from_slice(&body[1..]).ok()?, app.forwarders.run.clone());
        let (rows, stamp) =
            app.forwarders.roster.lock().table.changes(if asked.run == run { asked.stamp } else { 0 }, ROWS_MAX);
        let receipts = app.forwarders.receipts.lock().list();
        let (cursor, confirmations) = (Cursor { run, stamp }, app.forwarders.confirmations.lock().clone());
        serde_json::to_vec(&Changes { cursor, contact: app.own_contact(), rows, receipts, confirmations }).ok()
    });
    if let Ok(Some(changes)) = changes.await
        && reply.send(changes.into()).await.is_ok()
    {
        let _ = reply.finish().await;
    }
}

/// Asks a few live members for their changes.
async fn exchange(app: &App, cursors: &mut BTreeMap<NodeId, Cursor>, now: time::Instant) -> Outcome {
    set_contact(app, app.node, tokio::task::block_in_place(|| app.own_contact()));
    let seen = app.seen.borrow().clone();
    let mut peers = Vec::from_iter(seen.view.peers.iter().filter(|(_, peer)| peer.live).map(|(node, _)| *node));
    cursors.retain(|node, _| peers.contains(node));
    peers.shuffle(&mut rand::rng());
    peers.truncate(PEERS_MAX);
    let pulls = peers.iter().map(|node| pull(app, *node, cursors.get(node).cloned().unwrap_or_default(), now));
    let pulled = futures::future::join_all(pulls).await;
    if peers.is_empty() || pulled.iter().any(Option::is_some) {
        app.forwarders.is_current.store(true, Ordering::Relaxed);
    }
    cursors.extend(peers.into_iter().zip(pulled).filter_map(|(node, cursor)| Some((node, cursor?))));
    let members = app.members().await.ok_or_else(Failure::no_state_machine)?;
    let stays = |node: &NodeId| {
        let node = node.to_string();
        members.iter().any(|member| member.node == node && member.state != MemberState::Departed)
    };
    let gone = Vec::from_iter(app.forwarders.contacts.lock().keys().copied().filter(|node| !stays(node)));
    gone.into_iter().for_each(|node| set_contact(app, node, None));
    // A forwarder that has become a member is not missed.
    let is_member = |row: &&Row| members.iter().any(|it| it.state == MemberState::Live && it.name == row.host);
    let mut roster = app.forwarders.roster.lock();
    let promoted = Vec::from_iter(
        roster.rows().filter(|row| row.has_stopped && row.key != CLUSTER_KEY).filter(is_member).cloned(),
    );
    promoted.into_iter().for_each(|row| roster.table.retire(row));
    Ok(())
}

/// Makes answers warn as after a restore, if forwarders have confirmations that no member knows.
async fn find_rollback(app: &App) -> Outcome {
    let others =
        app.mesh.ask(|replica, _| Confirmations::others(replica)).await.ok_or_else(Failure::no_state_machine)?;
    let mut order = app.forwarders.keys(&app.policies).resend;
    let lost = app.forwarders.confirmations.lock().judge(&others, order);
    if let Some(since) = lost {
        warn!(%since, "all members have forgotten records that they had confirmed to forwarders");
        order = Some(Resend::new(since, Clock::timestamp(), order));
        if app.policies.put(RESEND_ROW, serde_json::json!(order).to_string(), None).await.is_ok() {
            app.forwarders.confirmations.lock().judge(&others, order);
        }
    }
    app.forwarders.save_confirmations(&app.store).await;
    Ok(())
}

/// Merges all changes of a peer. Returns the new cursor, or `None` if it has not answered.
async fn pull(app: &App, node: NodeId, mut cursor: Cursor, asked: time::Instant) -> Option<Cursor> {
    for _ in 0..=2 * FORWARDERS_MAX / ROWS_MAX {
        let request = [&[TAG], &serde_json::to_vec(&cursor).ok()?[..]].concat();
        let began = app.forwarders.clock.now().instant;
        let piece = timeout(ANSWER_TIMEOUT, app.net.ask(node, request.into())).await.ok()??;
        let Changes { cursor: next, contact, rows, receipts, confirmations } = serde_json::from_slice(&piece).ok()?;
        set_contact(app, node, contact);
        app.forwarders.receipts.lock().learn(node, asked, receipts);
        app.forwarders.confirmations.lock().learn(node, began, &confirmations);
        let (keys, is_last) = (app.forwarders.keys(&app.policies), rows.len() < ROWS_MAX);
        let mut roster = app.forwarders.roster.lock();
        rows.into_iter().filter(|row| keys.term(row).is_some()).for_each(|row| roster.table.merge(row));
        cursor = next;
        if is_last {
            break;
        }
    }
    Some(cursor)
}

fn set_contact(app: &App, node: NodeId, contact: Option<Contact>) {
    let mut contacts = app.forwarders.contacts.lock();
    let before = match &contact {
        Some(contact) => contacts.insert(node, contact.clone()),
        None => contacts.remove(&node),
    };
    if before != contact {
        app.forwarders.contacts_version.fetch_add(1, Ordering::Relaxed);
    }
}

/// Tidies the roster and publishes it. Saves it after an important change, or if that `is_due`. Returns whether it has done so.
fn digest(app: &App, certain: Timestamp, is_due: bool) -> bool {
    let keys = app.forwarders.keys(&app.policies);
    app.forwarders.roster.lock().tidy(&keys, Clock::timestamp(), certain);
    app.publish_lateness(&keys);
    let mut roster = app.forwarders.roster.lock();
    if !std::mem::take(&mut roster.table.must_save) && (!is_due || keys.by_id.is_empty()) {
        return false;
    }
    let rows = Vec::from_iter(roster.table.all().cloned());
    drop(roster);
    let contacts = Vec::from_iter(app.forwarders.contacts.lock().clone());
    let mut shards = rows.chunks(rows.len().div_ceil(SHARDS).max(ROWS_MAX));
    let mut values = vec![(CONTACTS_KEY.to_owned(), serde_json::to_vec(&contacts).unwrap_or_default())];
    for at in 0..SHARDS {
        values.push((
            format!("{PREFIX}{at}"),
            shards.next().and_then(|rows| serde_json::to_vec(rows).ok()).unwrap_or_default(),
        ));
    }
    let is_saved = app.store.commit_settings(values.into()).is_ok();
    app.forwarders.roster.lock().table.must_save |= !is_saved;
    is_saved
}

/// The first byte of requests. No message version and no other request has this number.
const TAG: u8 = 0x91;
/// The beginning of the keys in the store.
const PREFIX: &str = "forwarders/";
const CONTACTS_KEY: &str = "forwarders/contacts";
/// Number of values into which the rows are divided, so that each stays below the limit of the store.
const SHARDS: usize = 16;
/// The pause between two exchanges.
const ROUND: Duration = Duration::from_secs(1);
/// Maximum members that are asked in a round. Changes spread from member to member.
const PEERS_MAX: usize = 4;
/// Maximum rows of an answer.
const ROWS_MAX: usize = 2_000;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the times of contacts are saved. Older ones only make forwarders seem silent until their next report.
const SAVE_EVERY: Duration = Duration::from_mins(5);
