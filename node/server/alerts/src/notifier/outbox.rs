//! The work that waits for one receiver, and the decision when it is sent.

use std::sync::Arc;
use std::time::Duration;

use logmesh_runtime::metrics::DeliveryCounters;
use tokio::time::Instant;

use super::alerts::{self, AlertQueue};
use super::health::Health;
use super::samples::{self, SampleQueue};
use super::sending::Content;
use crate::alert::GroupKey;
use crate::receivers::client::{Outcome, Verdict};
use crate::receivers::{Format, Receiver};
use crate::silences::Silences;

/// The state of one receiver. Its format decides which of the queues is used.
pub(super) struct Outbox {
    pub(super) receiver: Arc<Receiver>,
    pub(super) alerts: AlertQueue,
    pub(super) samples: SampleQueue,
    pub(super) health: Health,
    pub(super) counters: DeliveryCounters,
    /// Number of deliveries that have not ended.
    running: usize,
    /// The time since which the running deliveries have made no progress.
    busy_since: Instant,
}

/// Identifies a running delivery.
pub(super) enum Ticket {
    Alerts(alerts::Ticket),
    Samples(samples::Ticket),
}

impl Outbox {
    pub(super) fn new(receiver: Arc<Receiver>, counters: DeliveryCounters) -> Self {
        let (alerts, samples) = (AlertQueue::new(counters.dropped.clone()), SampleQueue::new(counters.dropped.clone()));
        Self { receiver, alerts, samples, health: Health::default(), counters, running: 0, busy_since: Instant::now() }
    }

    /// Returns the outbox for a new address of its receiver.
    pub(super) fn with_receiver(self, receiver: Receiver) -> Self {
        Self { receiver: Arc::new(receiver), health: Health::default(), ..self }
    }

    pub(super) fn takes_alerts(&self, tenant: &str) -> bool {
        self.receiver.format != Format::RemoteWrite && self.receiver.takes_tenant(tenant)
    }

    pub(super) fn takes_samples(&self, tenant: &str) -> bool {
        self.receiver.format == Format::RemoteWrite && self.receiver.takes_tenant(tenant)
    }

    /// Returns the next delivery, if one may begin now.
    pub(super) fn begin(&mut self, silences: &Silences) -> Option<(Content, Ticket)> {
        if !self.has_capacity() || self.health.paused_until().is_some() {
            return None;
        }
        let alerts = self.alerts.begin(&self.receiver, silences);
        let alerts = alerts.map(|(message, ticket)| (Content::Alerts(message), Ticket::Alerts(ticket)));
        let next = alerts.or_else(|| {
            self.samples.begin().map(|(batch, ticket)| (Content::Samples(batch), Ticket::Samples(ticket)))
        })?;
        if self.running == 0 {
            self.busy_since = Instant::now();
        }
        self.running += 1;
        Some(next)
    }

    /// Ends a delivery.
    pub(super) fn finish(&mut self, ticket: Ticket, outcome: &Outcome) {
        (self.running, self.busy_since) = (self.running.saturating_sub(1), Instant::now());
        let is_known = matches!(&ticket, Ticket::Samples(ticket) if ticket.excuses(outcome.verdict));
        let verdict = if is_known { Verdict::Delivered } else { outcome.verdict };
        match ticket {
            Ticket::Alerts(ticket) => self.alerts.finish(ticket, verdict),
            Ticket::Samples(ticket) => self.samples.finish(ticket, verdict),
        }
        self.health.on_outcome(&self.receiver.name, verdict, &outcome.reason);
        let counter = if verdict == Verdict::Delivered { &self.counters.delivered } else { &self.counters.failed };
        counter.inc();
        match self.receiver.format {
            Format::Slack => self.health.pause(SLACK_PAUSE),
            Format::PagerDuty => self.health.pause(PAGERDUTY_PAUSE),
            Format::Alertmanager | Format::Webhook | Format::Ntfy | Format::RemoteWrite | Format::Email => {}
        }
    }

    /// Returns the time at which waiting work can begin. A delivery that ends can make it earlier.
    pub(super) fn wake_time(&self) -> Option<Instant> {
        let work = self.alerts.wake_time().or_else(|| self.samples.has_work().then(Instant::now));
        work.filter(|_| self.has_capacity()).map(|time| time.max(self.health.paused_until().unwrap_or(time)))
    }

    /// Returns whether work of `group` waits, and the receiver has lately answered at once.
    pub(super) fn will_soon_deliver(&self, group: &GroupKey) -> bool {
        let is_prompt = !self.health.is_impaired() && (self.running == 0 || self.busy_since.elapsed() < PROMPT);
        is_prompt && (self.alerts.has_work_of(group) || self.samples.has_work_of(group))
    }

    pub(super) fn is_sending(&self) -> bool {
        self.running > 0
    }

    /// Forgets the groups that this node no longer evaluates.
    pub(super) fn sweep(&mut self) {
        self.alerts.sweep();
        self.samples.sweep();
    }

    fn has_capacity(&self) -> bool {
        let is_for_people =
            matches!(self.receiver.format, Format::Slack | Format::Ntfy | Format::Email | Format::PagerDuty);
        self.running < if is_for_people || self.health.is_impaired() { 1 } else { REQUESTS_MAX }
    }
}

/// The time within which a healthy receiver answers.
pub(super) const PROMPT: Duration = Duration::from_millis(500);
/// Maximum concurrent requests to a healthy receiver.
const REQUESTS_MAX: usize = 4;
/// Slack accepts one message in a second.
const SLACK_PAUSE: Duration = Duration::from_secs(1);
/// PagerDuty accepts about 120 events in a minute.
const PAGERDUTY_PAUSE: Duration = Duration::from_millis(500);
