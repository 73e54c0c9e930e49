//! Passes the messages of one endpoint to the intake, and reports those that are lost.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use bytes::Bytes;
use logmesh_ingest::{Accepted, Arrival, BodyError, gelf, syslog};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::policies::uncollected::AHEAD;
use logmesh_settings::config::Config;
use logmesh_settings::config::listen::{Endpoint, Listen, Protocol};
use parking_lot::Mutex;
use tracing::warn;

use super::{Session, Stop};
use crate::intake::{Delivery, Intake, IntakeError};

/// The destination of an endpoint's messages.
pub(super) struct Sink {
    pub(super) endpoint: Endpoint,
    pub(super) settings: Listen,
    pub(super) config: Arc<Config>,
    pub(super) clocks: syslog::Clocks,
    pub(super) intake: Arc<Intake>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) stop: Stop,
    /// The time of the last warning for each reason.
    pub(super) warned: Mutex<BTreeMap<Loss, Instant>>,
    /// The latest time of which answers know that it lacks messages.
    pub(super) announced: Mutex<Option<TimeRange>>,
    /// The memory of the unfinished lines of all Forward connections.
    pub(super) pieces_bytes: AtomicUsize,
}

/// A complete message without its framing.
pub(super) struct Message {
    pub(super) sender: IpAddr,
    pub(super) bytes: Bytes,
}

/// The reason for dropping a message or refusing a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    Forbidden,
    Connections,
    Overflow,
    Incomplete,
    Malformed,
    Rejected,
    Stopped,
}

impl Sink {
    /// Stores messages, and waits for as long as the node cannot take them. Returns the bytes that acknowledge the
    /// durable ones. `session` belongs to the socket on which the messages have arrived.
    pub(super) async fn store(&self, messages: Vec<Message>, session: &mut Session<'_>) -> Vec<u8> {
        let (count, bytes) = (messages.len(), messages.iter().map(|message| message.bytes.len()).sum());
        self.metrics.on_body(self.endpoint.scheme, bytes);
        let (batch, clocks) = (Batch { count, bytes, is_acknowledged: false }, self.clocks.clone());
        match self.endpoint.protocol {
            Protocol::Syslog => {
                self.deliver(batch, move |arrival| {
                    syslog::decode(arrival, messages.iter().map(|message| (message.sender, &*message.bytes)), &clocks)
                })
                .await
            }
            Protocol::Gelf => {
                self.deliver(batch, move |arrival| {
                    gelf::decode(arrival, messages.iter().map(|message| &*message.bytes))
                })
                .await
            }
            Protocol::Forward => return session.store(messages).await,
        };
        Vec::new()
    }

    /// Returns whether an address may send. Counts a refusal.
    pub(super) fn admits(&self, sender: IpAddr) -> bool {
        let is_allowed = self.settings.allows(sender);
        if !is_allowed {
            self.on_loss(Loss::Forbidden, 1, format_args!("{sender} is not in listen.allowed_networks"));
        }
        is_allowed
    }

    /// Counts lost messages, and logs the cause unless this reason was logged recently.
    pub(super) fn on_loss(&self, loss: Loss, count: u64, cause: impl Display) {
        self.on_loss_since(Clock::timestamp(), loss, count, cause);
    }

    /// Like [`Sink::on_loss`], for messages that have waited since `arrival`.
    fn on_loss_since(&self, arrival: Timestamp, loss: Loss, count: u64, cause: impl Display) {
        if count == 0 {
            return;
        }
        if loss.is_caused_by_node(self.endpoint.protocol) {
            self.announce(arrival);
        }
        self.metrics.listeners.on_dropped(self.endpoint.scheme, loss.name(), count);
        let mut warned = self.warned.lock();
        if warned.get(&loss).is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            warned.insert(loss, Instant::now());
            warn!(endpoint = %self.endpoint, reason = loss.name(), count, %cause, "dropped incoming logs");
        }
    }

    /// Makes answers warn of the time since `arrival`. A stopping node waits for that.
    fn announce(&self, arrival: Timestamp) {
        let (now, mut announced) = (Clock::timestamp(), self.announced.lock());
        if announced.is_some_and(|range| range.contains(arrival) && range.contains(now)) {
            return;
        }
        let lost = TimeRange { start: arrival.saturating_sub(TRANSIT_MAX), end: now.saturating_add(AHEAD) };
        *announced = Some(lost);
        let (intake, tenant) = (self.intake.clone(), self.endpoint.tenant.clone());
        self.stop.spawn(async move { intake.note_loss(tenant, lost).await });
    }

    /// Returns whether the batch is durable.
    pub(super) async fn deliver(
        &self,
        batch: Batch,
        decode: impl Fn(Arrival<'_>) -> Result<Accepted, BodyError> + Send + Sync + 'static,
    ) -> bool {
        let mut delivery = Delivery::new(self.endpoint.scheme, self.endpoint.tenant.clone());
        if !batch.is_acknowledged {
            // Other nodes get their copies anyway. Waiting for them would only delay the next messages.
            delivery.copies = 1;
        }
        let (order, arrival) = (self.intake.order(&delivery.tenant), Clock::timestamp());
        let store = self
            .intake
            .store_retrying(delivery, batch.bytes, move |limits, now| decode(Arrival { limits, now, order: &order }));
        let outcome = self.stop.storing.run_until_cancelled(store).await;
        match &outcome {
            Some(Ok(stored)) => {
                let rejected = &stored.accepted.rejected;
                self.on_loss_since(arrival, Loss::Rejected, rejected.count, rejected);
            }
            Some(Err(error)) => self.on_loss(Loss::Malformed, batch.count as u64, error),
            None => self.on_loss_since(arrival, Loss::Stopped, batch.count as u64, IntakeError::Stopping),
        }
        matches!(outcome, Some(Ok(_)))
    }
}

/// Describes messages that are stored together.
pub(super) struct Batch {
    pub(super) count: usize,
    pub(super) bytes: usize,
    pub(super) is_acknowledged: bool,
}

impl Loss {
    /// Tells whether the node has dropped messages that were valid and welcome.
    fn is_caused_by_node(self, protocol: Protocol) -> bool {
        match self {
            Self::Connections | Self::Overflow | Self::Stopped => true,
            // Forward has no limit that rejects, only events that are no logs.
            Self::Rejected => protocol != Protocol::Forward,
            Self::Forbidden | Self::Incomplete | Self::Malformed => false,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Forbidden => "forbidden",
            Self::Connections => "connections",
            Self::Overflow => "overflow",
            Self::Incomplete => "incomplete",
            Self::Malformed => "malformed",
            Self::Rejected => "rejected",
            Self::Stopped => "stopped",
        }
    }
}

/// The assumed maximum time between the timestamp of a message and its arrival. A guess.
const TRANSIT_MAX: Duration = Duration::from_secs(60);
/// Minimum time between warnings with the same endpoint and reason. The node's log may be sent to this listener.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
