//! Starts the background jobs that work on the whole node. The owners of sockets, keys and queues start their own.

use std::sync::Arc;

use futures::FutureExt;
use logmesh_admin::jobs::{archive, doubts, quotes};
use logmesh_net::Incoming;
use logmesh_query::Local;
use logmesh_runtime::announce::Seen;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::join::JoinWatcher;
use super::{alerts, contacts, drain, events, facts, forwarders, kubernetes, retention, tasks, usage, watchdog};
use crate::app::SharedApp;

/// What only one job may own, or only jobs need.
pub(super) struct Inputs {
    pub(super) incoming: Incoming,
    pub(super) local: Local,
    pub(super) seen: watch::Sender<Arc<Seen>>,
    pub(super) join: JoinWatcher,
    /// Ends the node when its store must be reopened.
    pub(super) reopen: CancellationToken,
}

impl Inputs {
    pub(super) fn new(incoming: Incoming, local: Local, seen: watch::Sender<Arc<Seen>>, join: JoinWatcher) -> Self {
        Self { incoming, local, seen, join, reopen: CancellationToken::new() }
    }
}

pub(super) fn start(app: &SharedApp, inputs: Inputs) {
    let Inputs { incoming: Incoming { frames, requests }, local, seen, join, reopen } = inputs;
    if !app.intake.must_hide() {
        app.settings.show();
    }
    let jobs = &app.jobs;
    jobs.spawn("disk", (app.clone(), reopen), |(app, reopen)| tasks::watch_disk(app, reopen).boxed());
    jobs.spawn("peers", (app.clone(), seen), |(app, seen)| tasks::watch_gossip(app, seen).boxed());
    jobs.spawn("frames", (app.clone(), frames), |(app, frames)| tasks::take_frames(app, frames).boxed());
    jobs.spawn("requests", tasks::Requests::new(app.clone(), requests, local), |requests| requests.answer().boxed());
    jobs.spawn("join", join, |join| join.run().boxed());
    jobs.spawn("tidy", app.clone(), |app| tasks::tidy_store(&app.store).boxed());
    jobs.spawn("convert", app.clone(), |app| tasks::convert(app).boxed());
    jobs.spawn("summaries", app.clone(), |app| tasks::summarize(&app.store).boxed());
    jobs.spawn("index", app.clone(), |app| tasks::index(&app.store).boxed());
    jobs.spawn("cache", app.clone(), |app| {
        futures::future::join(app.queries.coordinator.local.keep_cache_tidy(), app.queries.forget_erased())
            .map(|_| Ok(()))
            .boxed()
    });
    app.metrics.listeners.recall(&app.store);
    jobs.spawn("socket-drops", app.clone(), |app| app.metrics.listeners.keep_saved(&app.store).boxed());
    jobs.spawn("usage", app.clone(), |app| usage::announce(app).boxed());
    jobs.spawn("costs", app.clone(), |app| super::costs::announce(app).boxed());
    jobs.spawn("retention", app.clone(), |app| retention::watch(app).boxed());
    jobs.spawn("baselines", app.clone(), |app| quotes::remove(app).boxed());
    forwarders::start(app);
    super::forwarder_hosts::start(app);
    archive::start(&app.services);
    alerts::start(app);
    jobs.spawn("watchdog", app.clone(), |app| watchdog::run(app).boxed());
    if app.forwarding.is_none() {
        jobs.spawn("coalesce", app.clone(), |app| tasks::coalesce(app).boxed());
        jobs.spawn("cross-checks", app.clone(), |app| app.queries.keep_cross_checks().map(Ok).boxed());
        jobs.spawn("doubts", app.clone(), |app| doubts::remove_ended(app).boxed());
        jobs.spawn("versions", app.clone(), |app| logmesh_admin::saving::settle(app).boxed());
        jobs.spawn("contacts", app.clone(), |app| contacts::keep(app).boxed());
        jobs.spawn("facts", app.clone(), |app| facts::announce(app).boxed());
        kubernetes::start(app, events::start(app));
        super::cluster_events::start(app);
    }
    drain::after_start(app);
}
