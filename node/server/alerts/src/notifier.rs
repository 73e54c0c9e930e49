//! Sends alerts and recorded samples to receivers. Each receiver has an outbox of its own, so it delays no other.

mod alerts;
mod health;
mod incidents;
mod outbox;
mod report;
mod samples;
mod sending;
mod sent;
#[cfg(test)]
pub(crate) mod tests;
mod trial;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use logmesh_protocol::time::Timestamp;
use logmesh_query::{Deleted, Masks};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs;
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::policies::PolicyTable;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

use self::outbox::{Outbox, Ticket};
use self::sending::Content;
pub(crate) use self::sent::Sent;
use super::alert::{GroupKey, Notice, Samples, blank_pairs};
use super::message::outgoing;
use super::receivers::client::Outcome;
use super::receivers::{self, Receiver};
use super::silences::Silences;

/// Sends alerts and samples.
pub struct Notifier {
    policies: watch::Receiver<Arc<PolicyTable>>,
    deleted: watch::Receiver<Deleted>,
    metrics: Arc<Metrics>,
    /// The address of the page.
    external_url: String,
    state: Mutex<State>,
    /// Tells the job that an outbox has new work.
    has_work: Notify,
    /// Tells that a delivery has ended.
    has_progress: Notify,
    /// Lets one trial run at a time.
    trial_turn: tokio::sync::Mutex<()>,
}

struct State {
    /// The table from which the receivers and silences were read.
    table: Arc<PolicyTable>,
    /// By the name of the receiver.
    outboxes: BTreeMap<String, Outbox>,
    silences: Silences,
    /// The deletions whose records and texts no outbox has.
    masks: Arc<Masks>,
    next_sweep: Instant,
}

/// A delivery that is about to begin.
struct Delivery {
    receiver: Arc<Receiver>,
    content: Content,
    ticket: Ticket,
}

impl Notifier {
    /// Returns a notifier, which sends nothing until [`Notifier::run`].
    pub fn new(
        policies: watch::Receiver<Arc<PolicyTable>>,
        deleted: watch::Receiver<Deleted>,
        metrics: Arc<Metrics>,
        external_url: String,
    ) -> Self {
        let (table, silences, masks) = (Arc::default(), Silences::default(), Arc::default());
        let (outboxes, next_sweep) = (BTreeMap::new(), Instant::now());
        let state = Mutex::new(State { table, outboxes, silences, masks, next_sweep });
        let (has_work, has_progress) = (Notify::new(), Notify::new());
        Self { policies, deleted, metrics, external_url, state, has_work, has_progress, trial_turn: Default::default() }
    }

    /// Takes the alerts of a rule after an evaluation, and sends those that are new, resolved or due again.
    pub(crate) fn notify(&self, notice: Notice) {
        let mut notice = outgoing::prepare(notice);
        let State { outboxes, silences, masks, .. } = &mut *self.lock();
        notice.erase(masks);
        let notice = Arc::new(notice);
        for outbox in outboxes.values_mut().filter(|outbox| outbox.takes_alerts(&notice.group.tenant)) {
            if outbox.alerts.offer(&outbox.receiver, &notice, silences) {
                self.has_work.notify_one();
            }
        }
    }

    /// Returns the times up to `at` whose samples the receivers need. They must be written in this order; those that
    /// are not are returned again. Receivers that lag come last, so that they delay no other.
    pub(crate) fn times_to_record(&self, group: &GroupKey, at: Timestamp, interval: Duration) -> Vec<Timestamp> {
        let mut state = self.lock();
        let outboxes = state.outboxes.values_mut().filter(|outbox| outbox.takes_samples(&group.tenant));
        let plans: BTreeSet<_> = outboxes.map(|outbox| outbox.samples.plan(group, at, interval)).collect();
        plans.into_iter().rev().flatten().collect()
    }

    /// Sends the samples of a time that [`Notifier::times_to_record`] has returned, and ends the series that they lack.
    pub(crate) fn write(&self, samples: Samples) {
        let Samples { group, at, series } = samples;
        let series = series.into_iter().map(|(labels, value)| (outgoing::labels(labels, &group.tenant), value));
        let (mut series, masks) = (Vec::from_iter(series), self.deleted.borrow().masks.clone());
        series.iter_mut().for_each(|(labels, _)| _ = blank_pairs(&masks.texts, labels));
        for outbox in self.lock().outboxes.values_mut().filter(|outbox| outbox.takes_samples(&group.tenant)) {
            let taken = series.iter().filter(|(labels, _)| outbox.receiver.takes_labels(labels));
            outbox.samples.add(&group, at, &Arc::new(taken.cloned().collect()));
        }
        self.has_work.notify_one();
    }

    /// Ends the series that this node has recorded for a group.
    pub(crate) fn end_series(&self, group: &GroupKey) {
        self.lock().outboxes.values_mut().for_each(|outbox| outbox.samples.end(group, Clock::timestamp()));
        self.has_work.notify_one();
    }

    /// Returns what the receivers have got from a group. First waits briefly for those that answer promptly.
    pub(crate) async fn sent(&self, group: &GroupKey) -> Sent {
        let deadline = Instant::now() + outbox::PROMPT;
        loop {
            let progress = self.has_progress.notified();
            let is_pending = self.lock().outboxes.values().any(|outbox| outbox.will_soon_deliver(group));
            if !is_pending || timeout_at(deadline, progress).await.is_err() {
                return Sent::of(self.lock().outboxes.values(), group);
            }
        }
    }

    /// Adds what another node, or an earlier run of this one, has sent. The newer record of each rule wins.
    pub(crate) fn restore(&self, group: &GroupKey, sent: Sent) {
        self.lock().outboxes.values_mut().for_each(|outbox| sent.restore(outbox, group));
    }

    /// Returns whether a receiver takes the alerts about the mesh itself.
    pub fn has_mesh_receiver(&self) -> bool {
        self.lock().outboxes.values().any(|outbox| outbox.takes_alerts(""))
    }

    /// Empties the outboxes as long as the node runs. Sleeps while they are empty.
    pub async fn run(&self) -> jobs::Outcome {
        // After a panic, the deliveries of the last run never end. The next evaluations fill new outboxes.
        self.state.lock().forget_work();
        let (mut policies, mut running) = (self.policies.clone(), FuturesUnordered::new());
        loop {
            let (deliveries, wake) = self.lock().begin_deliveries();
            running.extend(deliveries.into_iter().map(|delivery| self.deliver(delivery)));
            tokio::select! {
                Some(()) = running.next() => {}
                () = self.has_work.notified() => {}
                () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => {}
                changed = policies.changed() => if changed.is_err() { return Ok(()) },
            }
        }
    }

    async fn deliver(&self, Delivery { receiver, content, ticket }: Delivery) {
        let outcome = sending::send(receiver.clone(), content, self.external_url.clone()).await;
        self.update(&receiver, |outbox| outbox.finish(ticket, &outcome));
    }

    fn finish_trial(&self, receiver: &Receiver, outcome: &Outcome) {
        self.update(receiver, |outbox| outbox.health.on_trial(&receiver.name, outcome));
        self.has_work.notify_one();
    }

    /// Changes the outbox of a receiver, unless it was removed or replaced.
    fn update(&self, receiver: &Receiver, change: impl FnOnce(&mut Outbox)) {
        let mut state = self.lock();
        state.outboxes.get_mut(&receiver.name).filter(|outbox| outbox.receiver.added == receiver.added).map(change);
        self.has_progress.notify_waiters();
    }

    /// Returns the state, with the present receivers, silences and deletions.
    fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        let table = self.policies.borrow().clone();
        if !Arc::ptr_eq(&table, &state.table) {
            state.follow(table, &self.metrics);
        }
        let masks = self.deleted.borrow().masks.clone();
        if !Arc::ptr_eq(&masks, &state.masks) {
            state.erase(masks);
        }
        if Instant::now() >= state.next_sweep {
            state.next_sweep = Instant::now() + SWEEP_PAUSE;
            state.outboxes.values_mut().for_each(Outbox::sweep);
        }
        state
    }
}

impl State {
    fn follow(&mut self, table: Arc<PolicyTable>, metrics: &Metrics) {
        let mut before = std::mem::take(&mut self.outboxes);
        for (key, text) in table.with_prefix(receivers::PREFIX) {
            let name = &key[receivers::PREFIX.len()..];
            let outbox = if self.table.get(key) == Some(text) {
                before.remove(name)
            } else {
                Receiver::read(text).map(|receiver| match before.remove(name) {
                    Some(known) if known.receiver.added == receiver.added => known.with_receiver(receiver),
                    Some(_) | None => Outbox::new(Arc::new(receiver), metrics.receivers.counters(name)),
                })
            };
            self.outboxes.extend(outbox.map(|outbox| (name.to_owned(), outbox)));
        }
        before.keys().for_each(|name| metrics.receivers.remove(name));
        self.silences = self.silences.updated(&table, Clock::timestamp());
        self.table = table;
    }

    /// Takes over new deletions, and removes what they may cover from the work that waits.
    fn erase(&mut self, masks: Arc<Masks>) {
        let before = std::mem::replace(&mut self.masks, masks.clone());
        let has_changed = |group: &GroupKey| before.version(&group.tenant) != masks.version(&group.tenant);
        for outbox in self.outboxes.values_mut() {
            outbox.alerts.erase(&masks, has_changed);
            outbox.samples.discard(has_changed);
        }
    }

    /// Returns the deliveries that can begin now, and the time at which others can.
    fn begin_deliveries(&mut self) -> (Vec<Delivery>, Option<Instant>) {
        let mut deliveries = Vec::new();
        for outbox in self.outboxes.values_mut() {
            while let Some((content, ticket)) = outbox.begin(&self.silences) {
                deliveries.push(Delivery { receiver: outbox.receiver.clone(), content, ticket });
            }
        }
        (deliveries, self.outboxes.values().filter_map(Outbox::wake_time).min())
    }

    fn forget_work(&mut self) {
        for outbox in self.outboxes.values_mut().filter(|outbox| outbox.is_sending()) {
            *outbox = Outbox::new(outbox.receiver.clone(), outbox.counters.clone());
        }
    }
}

/// The time between two searches for records that are no longer needed.
const SWEEP_PAUSE: Duration = Duration::from_secs(60);
