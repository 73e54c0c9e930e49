//! Collects the logs of this host on a thread of its own: polls the collector, and stores each result before the next.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use futures::FutureExt;
use logmesh_collect::{BLOCKED_KEY, Collected, Collector, Host, POLL_INTERVAL, POSITION_PREFIX, Sources};
use logmesh_ingest::Rejected;
use logmesh_intake::forwarding::Closed;
use logmesh_intake::{Delivery, IntakeError, Stored};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_runtime::mesh::NodeState;
use logmesh_runtime::policies::uncollected;
use logmesh_settings::config::Config;
use logmesh_settings::stages;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

use super::standby::Holder;
use crate::app::App;

/// The handle to the job.
#[derive(Clone, Default)]
pub(super) struct Collection {
    /// Tells the job to read its sources to their ends.
    ending: CancellationToken,
    /// Tells the job to store unfinished lines too, because no later start will read them.
    last: CancellationToken,
    /// Cancelled when the job has read its sources to their ends.
    done: CancellationToken,
}

struct Driver {
    app: Arc<App>,
    runtime: Handle,
    tasks: TaskTracker,
    /// Cancelled when the run of the job has ended.
    ended: CancellationToken,
    collector: Collector,
    held: Vec<Held>,
    /// Whether nothing is stored yet, so that the positions of a predecessor can still apply.
    is_new: bool,
    /// When records were last refused, while the store has [`BLOCKED_KEY`].
    blocked_at: Option<Instant>,
}

/// The refused records of one tenant. They wait in memory, so that those of other tenants can pass.
struct Held {
    part: Arc<Collected>,
    reason: String,
    until: Instant,
}

impl Collection {
    /// Starts the job, if collection is enabled.
    pub(super) fn start(app: &Arc<App>, holder: Option<Holder>) -> Self {
        let (settings, handle) = (&app.config.collect, Self::default());
        if settings.enabled {
            let kept = (app.clone(), TaskTracker::new(), handle.clone(), holder);
            app.jobs.spawn("collect", kept, |(app, tasks, handle, holder)| {
                run(app, tasks, handle.clone(), holder.take()).boxed()
            });
        } else if !settings.paths.is_empty() || !settings.jobs.is_empty() {
            warn!("collect.paths and collect.jobs have no effect without --collect");
        }
        handle
    }

    /// Stores the last lines of a node that leaves the mesh, because no later start continues at its positions, and of a
    /// forwarder, because members do not miss it afterwards. Other nodes wait only briefly. Returns false if that has failed.
    pub(super) async fn finish(&self, app: &App) -> bool {
        let stays = *app.state.borrow() == NodeState::Running && app.config.own.weight > 0;
        if !app.config.collect.enabled {
            return true;
        }
        if stays && app.forwarding.is_none() {
            self.ending.cancel();
            _ = timeout(LAST_READ_MAX, self.done.cancelled()).await;
            return true;
        }
        if app.forwarding.as_ref().is_none_or(|forwarding| forwarding.is_short_lived()) {
            self.last.cancel();
        }
        self.ending.cancel();
        let is_late = timeout(FINISH_MAX, self.done.cancelled()).await.is_err();
        let status = app.metrics.collection.status().unwrap_or_default();
        let unread_bytes: u64 = status.sources.iter().filter_map(|source| source.lag_bytes).sum();
        if is_late || (unread_bytes > 0 && self.last.is_cancelled()) {
            warn!(unread_bytes, reason = status.blocked, "stopping before all logs of this host are collected");
        }
        !is_late
    }
}

/// Collects until the node stops. Each run continues at the stored positions.
async fn run(app: &Arc<App>, tasks: &TaskTracker, handle: Collection, holder: Option<Holder>) -> Outcome {
    // The last run may still be storing records. Its positions must be read after that, or the records are repeated.
    tasks.close();
    tasks.wait().await;
    let (collection, ended) = (&app.metrics.collection, CancellationToken::new());
    let _end_with_this_run = ended.clone().drop_guard();
    collection.set_active(Some(Instant::now()));
    let (app, tracker) = (app.clone(), tasks.clone());
    let drive =
        move || Driver::new(app, tracker, ended, holder).map(|driver| driver.run(&handle)).map_err(Failure::new);
    let driven = tasks.spawn_blocking(drive).await;
    collection.set_active(None);
    let outcome = driven.unwrap_or_else(|panic| Err(panic.into()));
    outcome.inspect_err(|failure| collection.update(|status| status.blocked = Some(failure.to_string())))
}

impl Driver {
    fn new(
        app: Arc<App>,
        tasks: TaskTracker,
        ended: CancellationToken,
        holder: Option<Holder>,
    ) -> Result<Self, String> {
        let mut positions =
            app.store.settings(POSITION_PREFIX).map_err(|error| format!("cannot read the positions: {error}"))?;
        let anew = || Sources::new(&app.config.collect, &host(&app.config));
        let sources = holder.and_then(Holder::finish).map_or_else(anew, Ok);
        let collector = sources.and_then(|sources| Collector::new(sources, &positions));
        let collector = collector.map_err(|error| error.to_string())?;
        let blocked_at = positions.remove(BLOCKED_KEY).map(|_| Instant::now());
        app.forwarding.iter().for_each(|forwarding| forwarding.deposits.handle_start(&positions));
        Ok(Self {
            app,
            runtime: Handle::current(),
            tasks,
            ended,
            collector,
            held: Vec::new(),
            is_new: positions.is_empty(),
            blocked_at,
        })
    }

    fn run(mut self, handle: &Collection) {
        let mut is_ending = false;
        while self.is_running() {
            if !is_ending && handle.ending.is_cancelled() {
                is_ending = true;
                self.collector.handle_stopping();
            }
            if is_ending && handle.last.is_cancelled() {
                self.collector.handle_ending();
            }
            let due = Vec::from_iter(self.held.extract_if(.., |held| held.until <= Instant::now()));
            if !self.store_all(due.into_iter().map(|held| held.part)) {
                return;
            }
            let collected = self.collector.poll(Clock::timestamp());
            if self.inherit() {
                is_ending = false;
                continue;
            }
            let (has_more, parts) = (collected.has_more, Vec::from_iter(collected.into_parts().map(Arc::new)));
            parts.iter().for_each(|part| self.announce_loss(part));
            if !self.store_all(parts.into_iter()) {
                return;
            }
            self.collector.handle_stored();
            self.report(None);
            if !has_more {
                if self.blocked_at.take_if(|at| at.elapsed() > BLOCKED_FOR).is_some() {
                    _ = self.app.store.put_setting(BLOCKED_KEY, &[]);
                }
                if is_ending && self.held.is_empty() {
                    handle.done.cancel();
                }
                // A further poll would cut the lines that are being written.
                if handle.done.is_cancelled() && handle.last.is_cancelled() {
                    return;
                }
                thread::sleep(POLL_INTERVAL);
            }
        }
    }

    /// Lets a new forwarder continue where an earlier installation has stopped. Returns true if the last poll is obsolete.
    fn inherit(&mut self) -> bool {
        let (app, is_new) = (self.app.clone(), std::mem::take(&mut self.is_new));
        let Some(deposits) = app.forwarding.as_ref().map(|forwarding| &forwarding.deposits) else { return false };
        while is_new && deposits.is_inheriting() && self.is_running() {
            thread::sleep(POLL_INTERVAL / 5);
            self.collector.handle_waiting(Clock::timestamp());
            self.report(None);
        }
        let Some(inherited) = deposits.take_inherited() else { return false };
        if !is_new {
            warn_of_repeats(&app, "its positions have arrived after collection began");
            return false;
        }
        let (adopted, is_doubted) = self.collector.adopt(Clock::timestamp(), &inherited.shards);
        match () {
            () if inherited.shards.is_empty() => warn_of_repeats(&app, "no member in reach has its positions"),
            () if is_doubted => warn_of_repeats(&app, "some files or the journal may be new ones, and are read whole"),
            () if inherited.is_partial => warn_of_repeats(&app, "members may lack its last positions"),
            () => {}
        }
        if adopted.positions.is_empty() {
            return false;
        }
        let positions = adopted.positions.iter().cloned().collect();
        let sources = Sources::new(&app.config.collect, &host(&app.config));
        let Ok(collector) = sources.and_then(|sources| Collector::new(sources, &positions)) else { return false };
        info!(positions = positions.len(), "collection continues after an earlier installation of this host");
        self.store(&Arc::new(adopted));
        self.collector = collector;
        true
    }

    /// Makes answers mention the lost lines of a part. Once the part is stored, no later run would notice them.
    fn announce_loss(&self, part: &Collected) {
        let Some(lost) = part.lost else { return };
        let (app, tenant, (sender, noted)) = (self.app.clone(), tenant_of(&self.app, part), mpsc::sync_channel(1));
        let note = async move {
            if let Some(forwarding) = &app.forwarding {
                forwarding.note_uncollected(lost).await;
            } else if let Err(error) = uncollected::note(&app.policies, app.node, Some(tenant), lost).await {
                warn!(%error, "cannot save that collected lines are lost");
            }
            sender.send(()).is_ok()
        };
        self.tasks.spawn_on(note, &self.runtime);
        _ = noted.recv();
    }

    fn is_running(&self) -> bool {
        *self.app.state.borrow() != NodeState::Stopping && !self.ended.is_cancelled()
    }

    fn store_all(&mut self, mut parts: impl Iterator<Item = Arc<Collected>>) -> bool {
        let is_running = parts.all(|part| part.positions.is_empty() || self.store(&part));
        self.collector.set_held(self.held.iter().map(|held| held.part.namespace.clone()).collect());
        is_running
    }

    /// Returns whether an error concerns only one of several tenants, and there is memory to hold its records.
    fn may_hold(&self, error: &IntakeError) -> bool {
        let is_of_tenant = matches!(
            error,
            IntakeError::Limit(_) | IntakeError::Forwarder(Closed::Tenant { .. } | Closed::Refused { .. })
        );
        let bytes: usize = self.held.iter().map(|held| held.part.bytes()).sum();
        is_of_tenant && self.app.config.collect.namespace_tenants && bytes < HELD_BYTES_MAX
    }

    /// Returns true when the records are stored or held, or false when the node stops.
    fn store(&mut self, collected: &Arc<Collected>) -> bool {
        while self.is_running() {
            let error = match self.attempt(collected) {
                Ok(stored) => {
                    count_rejected(&self.app, collected, &stored.accepted.rejected);
                    self.on_stored(collected);
                    return true;
                }
                Err(error) => error,
            };
            let pause = error.retry_after().map_or(RETRY_PAUSE_MAX, |pause| pause.min(RETRY_PAUSE_MAX));
            // If a window expires during a push, the push is refused although its other windows are stored.
            let is_stored = |(key, value): &(String, Vec<u8>)| {
                self.app.store.setting(key).is_ok_and(|stored| stored.unwrap_or_default() == *value)
            };
            if collected.positions.iter().all(is_stored) {
                self.on_stored(collected);
                return true;
            }
            self.collector.handle_blocked(Clock::timestamp());
            // The reserve of a full disk takes a single setting.
            if self.blocked_at.replace(Instant::now()).is_none() {
                _ = self.app.store.put_setting(BLOCKED_KEY, &[1]);
            }
            if self.may_hold(&error) {
                let reason = format!("in the tenant {}: {error}", tenant_of(&self.app, collected));
                self.held.push(Held { part: collected.clone(), reason, until: Instant::now() + pause });
                return true;
            }
            self.report(Some(error.to_string()));
            thread::sleep(pause);
        }
        false
    }

    fn on_stored(&self, collected: &Collected) {
        self.app.forwarding.iter().for_each(|forwarding| forwarding.deposits.handle_stored(&collected.positions));
    }

    fn attempt(&mut self, collected: &Arc<Collected>) -> Result<Stored, IntakeError> {
        let (app, collected) = (self.app.clone(), collected.clone());
        let (sender, outcome) = mpsc::sync_channel(1);
        self.tasks.spawn_on(async move { sender.send(deliver(&app, collected).await).is_ok() }, &self.runtime);
        loop {
            match outcome.recv_timeout(RETRY_PAUSE_MAX) {
                Ok(outcome) => return outcome,
                Err(RecvTimeoutError::Disconnected) => return Err(IntakeError::Bug),
                // Files keep rotating while the disk is slow.
                Err(RecvTimeoutError::Timeout) => self.collector.handle_waiting(Clock::timestamp()),
            }
            self.report(None);
        }
    }

    /// Publishes the state, and logs new sources, problems and warnings.
    fn report(&self, blocked: Option<String>) {
        self.app.metrics.collection.set_active(Some(Instant::now()));
        let blocked = blocked.or_else(|| self.held.first().map(|held| held.reason.clone()));
        let sources = self.collector.status(Clock::timestamp());
        let before = self.app.metrics.collection.status().unwrap_or_default();
        for source in &sources {
            let known = before.sources.iter().find(|known| known.name == source.name);
            if known.is_none() {
                info!(source = source.name, files = source.files, "collecting");
            }
            if let Some(problem) = source.problem.as_ref().filter(|_| known.is_none_or(|known| known.problem.is_none()))
            {
                warn!(source = source.name, "{problem}");
            }
            for warning in source.warnings.iter().skip(known.map_or(0, |known| known.warnings.len())) {
                warn!(source = source.name, "{warning}");
            }
        }
        self.app.metrics.collection.update(|status| (status.sources, status.blocked) = (sources, blocked));
    }
}

fn warn_of_repeats(app: &App, cause: &str) {
    let warning = format!("lines that an earlier installation of this host has sent may count twice, because {cause}");
    warn!("{warning}");
    app.metrics.collection.update(|status| status.repeats = Some(warning));
}

/// Counts the rejected records of a part.
pub(super) fn count_rejected(app: &App, collected: &Collected, rejected: &Rejected) {
    let too_old = rejected.untimely.latest_old.map_or(0, |latest| collected.count_until(latest)).min(rejected.count);
    app.metrics.collection.update(|status| {
        status.too_old += too_old;
        if rejected.count > too_old {
            status.rejected += rejected.count - too_old;
            if status.last_rejection.replace(rejected.first.join("; ")).is_none() {
                warn!(%rejected, "collected records rejected; `logmesh status` counts further ones");
            }
        }
    });
}

/// Returns the tenant of a part.
pub(super) fn tenant_of(app: &App, part: &Collected) -> String {
    if part.namespace.is_empty() { &app.config.collect.tenant } else { &part.namespace }.clone()
}

/// Returns the facts that collection needs about this node.
pub(super) fn host(config: &Config) -> Host {
    // The store can be a link to another disk.
    let data = vec![config.own.data.clone(), config.own.data.join("store")];
    Host { name: config.own.name.clone(), data, kubernetes: config.kubernetes_api(), compile: stages::compile }
}

async fn deliver(app: &App, collected: Arc<Collected>) -> Result<Stored, IntakeError> {
    // Waiting for copies would only slow down the reader, because the position advances with the local write.
    let delivery = Delivery::new("collect", tenant_of(app, &collected));
    let mut admitted = app.intake.admit(Delivery { copies: 1, is_relayed: true, ..delivery })?;
    admitted.positions = collected.positions.clone().into();
    admitted.share.grow(2 * collected.bytes()).await?;
    app.intake.store(admitted, move |limits, now| collected.encode(limits, now)).await
}

/// Maximum time by which the last lines delay the stop of the node.
const FINISH_MAX: Duration = Duration::from_secs(5);
/// The same for a member that stays, whose next start continues at its positions.
const LAST_READ_MAX: Duration = Duration::from_secs(2);
/// How long the mark of a refusal stays. After a start, the collector needs 20 seconds to give up a file.
const BLOCKED_FOR: Duration = Duration::from_secs(60);
/// Maximum size of the held records. Beyond it, all tenants wait for the next one that is refused.
const HELD_BYTES_MAX: usize = 64 << 20;
/// Maximum time between two attempts to store the same records, and between two looks for new files meanwhile.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
