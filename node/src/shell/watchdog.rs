//! Runs the [alerts about the mesh](logmesh_alerts::watchdog) while a receiver takes them.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use logmesh_alerts::alert::Observation;
use logmesh_alerts::rule::Group;
use logmesh_alerts::watchdog::{self, CHECKS, Facts, Trouble, Troubles, UNMATCHED, Unmatched};
use logmesh_api::problems::{self, NEARLY_FULL};
use logmesh_api::wording::{human_count, human_duration};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::Timestamp;
use logmesh_query::QueryError;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::{Failure, Outcome, Phase};
use parking_lot::Mutex;
use tokio::time::sleep;
use tracing::warn;

use crate::app::{App, SharedApp};

/// Runs as long as the node. Without a receiver, it only waits for a change of the policies.
pub(super) async fn run(app: &SharedApp) -> Outcome {
    let (mut policies, own) = (app.policies.watch(), Arc::new(Mutex::new(Troubles::default())));
    let (is_watched, watch_after) = (|| app.alerts.notifier.has_mesh_receiver(), app.config.alerts.watch_after);
    loop {
        if is_watched() {
            *own.lock() = troubles(app).await?;
            let group = Group::parse(watchdog::rules(watch_after).as_bytes()).expect("the built-in rules are valid");
            // The ruler belongs to the node, and must not keep it alive.
            let (weak, shared, unmatched) = (Arc::downgrade(app), own.clone(), Arc::new(Unmatched::new(watch_after)));
            let observe = move |rule: usize, at| {
                observe(weak.clone(), shared.lock().clone(), unmatched.clone(), rule, at).boxed()
            };
            app.alerts.ruler.set_built_in(Some((group, Arc::new(observe))));
        }
        while is_watched() {
            let found = troubles(app).await?;
            announce(app, &found);
            *own.lock() = found;
            sleep(watchdog::interval(watch_after)).await;
        }
        app.alerts.ruler.set_built_in(None);
        announce(app, &Troubles::default());
        while !is_watched() {
            policies.changed().await.map_err(|_| Failure::no_state_machine())?;
        }
    }
}

fn announce(app: &App, troubles: &Troubles) {
    let Some(fact) = troubles.encode() else { return app.gossip.remove_fact(Troubles::FACT) };
    if let Err(error) = app.gossip.set_fact(Troubles::FACT, fact) {
        warn!(key = Troubles::FACT, %error, "fact not gossiped");
    }
}

/// Returns what is wrong on this node.
pub(super) async fn troubles(app: &App) -> Result<Troubles, Failure> {
    let vitals = app.vitals().await.ok_or_else(Failure::no_state_machine)?;
    let mut troubles = Troubles::default();
    let members = app.members().await.ok_or_else(Failure::no_state_machine)?;
    troubles.set(Trouble::Disk, members.iter().filter(|member| member.own).filter_map(problems::disk));
    let filling = vitals.full_in.map(|time| {
        let time = human_duration(time);
        format!("at the present rate, the disk is full in {time}; free some space, add a host or shorten the retention")
    });
    troubles.set(Trouble::DiskFilling, filling.or(vitals.is_nearly_full.then(|| NEARLY_FULL.to_owned())));
    let stuck = (vitals.stuck_segments > 0).then(|| {
        let count = human_count(vitals.stuck_segments as u64);
        format!("{count} segments (hours of logs from one node) lack copies, and repair does not make them")
    });
    troubles.set(Trouble::Copies, stuck);
    troubles.set(Trouble::Collection, app.metrics.collection.status().iter().flat_map(problems::collection));
    troubles.set(Trouble::Archive, app.archive_state().await.into_iter().flat_map(|archive| archive.problems));
    let down = app.jobs.states().into_iter().filter(|(_, job)| matches!(job.phase, Phase::Down));
    troubles.set(Trouble::Job, down.map(|(name, _)| format!("the job {name} is down; the node's log has the details")));
    let failing = app.alerts.ruler.failing().into_iter();
    troubles.set(Trouble::Rule, failing.map(|rule| format!("{rule} fails; `logmesh alerts` shows why")));
    let now = Clock::timestamp();
    let expiring = app.certificates.all().into_iter().filter(|(_, at)| *at < now.saturating_add(CERTIFICATE_NOTICE));
    let certificates = expiring.map(|(path, at)| {
        let (verb, at) = (if at > now { "expires" } else { "expired" }, problems::to_the_second(at));
        format!("the certificate from {} {verb} at {at}; replace the file, which needs no restart", path.display())
    });
    troubles.set(Trouble::Certificate, certificates);
    Ok(troubles)
}

/// Evaluates one rule of the built-in group.
async fn observe(
    app: Weak<App>,
    own: Troubles,
    unmatched: Arc<Unmatched>,
    rule: usize,
    at: Timestamp,
) -> Result<Observation, QueryError> {
    let app = app.upgrade().ok_or(QueryError::Stopping)?;
    // A node that has just started has not heard the others yet.
    app.queries.refuse_while_looking()?;
    let unmatched = match CHECKS[rule].name {
        UNMATCHED => unmatched.find(&app.alerts.ruler, &app.queries).await,
        _ => BTreeSet::new(),
    };
    let members = app.members().await.ok_or(QueryError::Stopping)?;
    let seen = app.seen.borrow().clone();
    let others =
        seen.facts.iter().filter_map(|(node, facts)| Some((*node, Troubles::decode(facts.get(Troubles::FACT)?))));
    let troubles = others.chain([(app.node, own)]).map(|(node, troubles)| (node.to_string(), troubles)).collect();
    let (watch_after, copies) = (app.config.alerts.watch_after, app.settings.current().copies.into());
    let forwarders = app.troubled_forwarders();
    let facts =
        Facts { at, watch_after, copies, members, forwarders, troubles, tokens: app.expiring_tokens(), unmatched };
    Ok(Observation {
        series: (CHECKS[rule].find)(&facts),
        completeness: Completeness::default(),
        reports_absence: false,
    })
}

/// How long before its expiry a certificate is reported. Tools that renew one for 90 days do so earlier.
const CERTIFICATE_NOTICE: Duration = Duration::from_hours(14 * 24);
