//! The one path by which records from outside reach the store: HTTP pushes, socket listeners and host collection. It
//! admits, decodes, limits, counts and stores them. It must not depend on any protocol.

mod drops;
mod enforce;
mod error;
mod given;
mod held;
mod holds;
mod known;
mod rewrite;

use std::collections::BTreeMap;
use std::iter::repeat;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use backon::Retryable;
use logmesh_api::rules::Drops;
use logmesh_ingest::{Accepted, BodyError, Limits, Order, Rejected, Untimely, decode_unsplit};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::budget::{Budget, Share};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::limits::{Limiter, Tenant};
use logmesh_runtime::mesh::{Groups, Join, Mesh, NodeState, Push, Refusal};
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::policies::retention::Classifier;
use logmesh_runtime::policies::{Policies, uncollected};
use logmesh_runtime::shared_settings::SharedSettings;
use logmesh_settings::config::Config;
use logmesh_store::{Commit, CommitError, SettingChanges, Store};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use self::enforce::{Rules, charge_waste, enforce};
pub use self::error::IntakeError;
use self::given::GivenTimes;
pub use self::given::forget_given_times;
pub use self::held::Held;
pub use self::holds::Holds;
pub use self::known::Known;
use crate::forwarding::{Closed, Forwarding};
use crate::rules::Rule;
use crate::rules::idle::Matches;
use crate::rules::reach::Reaches;

/// Accepts records for this node. A caller that can pass a refusal on to its sender uses [`Intake::admit`] and
/// [`Intake::store`]. Other callers use `Intake::store_retrying`.
pub struct Intake {
    limiter: Arc<Limiter>,
    rules: Arc<Rules>,
    matches: Arc<Matches>,
    /// How far back the rules have dropped lines.
    pub reaches: Reaches,
    budget: Budget,
    mesh: Mesh,
    order: Order,
    given: GivenTimes,
    store: Store,
    settings: Arc<SharedSettings>,
    policies: Policies,
    state: watch::Receiver<NodeState>,
    join: watch::Receiver<Join>,
    /// Until when records wait for `join`. A node that joins a mesh for the first time has no such time, because it does not
    /// know its rules yet.
    join_deadline: Option<Instant>,
    /// Whether the node stays ready after it has left, and so must pass on the records of clients.
    is_in_pod: bool,
    metrics: Arc<Metrics>,
    forwarding: Option<Arc<Forwarding>>,
    holds: Option<Arc<Holds>>,
}

/// Describes records that arrive together.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The value of the label `protocol` in metrics.
    pub protocol: &'static str,
    /// The tenant. The caller has checked that the sender may write to it.
    pub tenant: String,
    /// Number of copies to wait for. Values above `mesh.copies` mean all copies.
    pub copies: u8,
    /// Whether the reasons for rejections go only to the sender, and not to the log or the status of the node.
    pub is_answered: bool,
    /// Whether a node that is leaving or has left passes the records on, because no sender could turn to another node.
    pub is_relayed: bool,
}

/// A delivery that may be read and decoded.
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Admitted {
    delivery: Delivery,
    pub tenant: Tenant,
    /// The size of the body after decompression, if the caller knows it.
    pub body_bytes: usize,
    /// The memory of the delivery. The caller grows it to cover the received bytes and the decoded records.
    pub share: Share,
    /// The positions of collection. They are stored in the same atomic write as the records.
    pub positions: SettingChanges,
}

/// A stored delivery. Some of its records may have been rejected.
#[derive(Debug)]
pub struct Stored {
    /// The numbers of stored and rejected records, without the records themselves.
    pub accepted: Accepted,
    /// Number of records that rules have dropped.
    pub dropped: u64,
    /// Number of durable copies.
    pub copies: u8,
    /// Set if rejected records may be accepted later, because this node's clock may be wrong. Sending the delivery
    /// again stores its other records twice.
    pub postponed: Option<IntakeError>,
    /// Sentences for the sender about labels that became metadata. The node has logged them.
    pub warnings: Vec<String>,
}

impl Delivery {
    /// Returns a delivery that waits for the default number of copies.
    pub fn new(protocol: &'static str, tenant: String) -> Self {
        Self { protocol, tenant, copies: DEFAULT_COPIES, is_answered: false, is_relayed: false }
    }
}

impl Intake {
    /// Returns the intake of a node. `has_met` tells whether it has met others before this start.
    pub fn new(
        config: &Config,
        (mesh, store, limiter): (&Mesh, &Store, &Arc<Limiter>),
        (settings, policies): (&Arc<SharedSettings>, &Policies),
        (state, join, has_met): (&watch::Sender<NodeState>, &watch::Receiver<Join>, bool),
        metrics: &Arc<Metrics>,
    ) -> Self {
        let (given, order) = GivenTimes::read(store);
        Self {
            limiter: limiter.clone(),
            rules: Arc::new(Rules::new(vec![limiter.policies()])),
            matches: Arc::default(),
            reaches: Reaches::default(),
            budget: Budget::new(config.memory().pushes as u64),
            mesh: mesh.clone(),
            order,
            given,
            store: store.clone(),
            settings: settings.clone(),
            policies: policies.clone(),
            state: state.subscribe(),
            is_in_pod: config.kubernetes_api().is_some(),
            join: join.clone(),
            join_deadline: has_met.then(|| Instant::now() + RETURN_WAIT),
            metrics: metrics.clone(),
            forwarding: None,
            holds: None,
        }
    }

    /// Makes a forwarder's intake obey its terms and its budget.
    pub fn with_forwarding(self, forwarding: Option<Arc<Forwarding>>) -> Self {
        let tables = forwarding.iter().map(|forwarding| forwarding.rules()).chain([self.limiter.policies()]);
        let matches = forwarding.as_ref().map(|forwarding| forwarding.matches.clone()).unwrap_or_default();
        Self { rules: Arc::new(Rules::new(tables.collect())), matches, forwarding, ..self }
    }

    /// Returns the order of a tenant's records with coarse timestamps, which continues across deliveries.
    pub fn order(&self, tenant: &str) -> Order {
        self.order.for_tenant(tenant)
    }

    /// Returns memory for a body whose tenant is not known yet.
    pub fn share(&self) -> Share {
        self.budget.share()
    }

    /// Returns the rules that drop records, and their recent effect on each tenant.
    pub fn drops(&self) -> (Vec<Arc<Rule>>, Vec<Drops>) {
        self.rules.drops()
    }

    /// Returns the ids of the rules that have recently matched on this node or its forwarders.
    pub fn matched_rules(&self) -> Vec<String> {
        self.matches.recent(Clock::timestamp())
    }

    /// Notes the rules that have matched on another host.
    pub fn on_matched_elsewhere(&self, ids: &[String]) {
        if ids.is_empty() {
            return;
        }
        for rule in self.rules.dropping() {
            if ids.contains(&rule.id) {
                self.matches.add(&rule.id, Clock::timestamp());
            }
        }
    }

    /// Counts the records that rules have dropped or changed on a forwarder, by the ids of the rules. `tenant` is `None` if it
    /// is unknown.
    pub fn on_applied_elsewhere(
        &self,
        tenant: Option<&str>,
        records: &BTreeMap<String, u64>,
        oldest: &BTreeMap<String, Timestamp>,
    ) {
        let effects = self.rules.reported(tenant, records);
        for (id, time) in effects.applied().filter_map(|applied| oldest.get_key_value(&applied.rule.id)) {
            self.reaches.add(id, *time, Clock::timestamp());
        }
        tenant.inspect(|tenant| _ = self.rules.count_drops(tenant, &effects));
        effects.count_rules(&self.metrics);
    }

    /// Admits and stores a delivery of about `bytes`. Waits and tries again for as long as a retry can help, so the
    /// caller must drop the future when the node stops. Calls `decode` once for each attempt.
    pub(crate) async fn store_retrying(
        &self,
        delivery: Delivery,
        bytes: usize,
        decode: impl Fn(&Limits, Timestamp) -> Result<Accepted, BodyError> + Send + Sync + 'static,
    ) -> Result<Stored, IntakeError> {
        let decode = Arc::new(decode);
        let attempt = || async {
            let (mut admitted, decode) = (self.admit(delivery.clone())?, decode.clone());
            admitted.body_bytes = bytes;
            admitted.share.grow(2 * bytes).await?;
            self.store(admitted, move |limits, now| decode(limits, now)).await
        };
        attempt.retry(repeat(PAUSE_MAX)).adjust(|error, longest| Some(error.retry_after()?.min(longest?))).await
    }

    /// Makes the checks that need no records. Callers use it before they read a body.
    pub fn admit(&self, mut delivery: Delivery) -> Result<Admitted, IntakeError> {
        let state = *self.state.borrow();
        delivery.is_relayed |= self.is_in_pod && state == NodeState::Left;
        if state == NodeState::Left && !delivery.is_relayed {
            return Err(IntakeError::Left);
        }
        self.check_terms(&delivery)?;
        let tenant = self.limiter.tenant(&delivery.tenant);
        tenant.check_push()?;
        Ok(Admitted {
            delivery,
            body_bytes: 0,
            positions: SettingChanges::default(),
            share: self.budget.share_of(tenant.memory()),
            tenant,
        })
    }

    /// Checks whether a forwarder takes a delivery. Held records are acknowledged, and already count for its budget.
    fn check_terms(&self, delivery: &Delivery) -> Result<(), Closed> {
        let forwarding = self.forwarding.as_ref().filter(|_| delivery.protocol != held::PROTOCOL);
        forwarding.map_or(Ok(()), |forwarding| forwarding.admit(&delivery.tenant))
    }

    /// Runs `decode` with the tenant's limits and the current time, and stores the result.
    pub async fn store(
        &self,
        admitted: Admitted,
        decode: impl FnOnce(&Limits, Timestamp) -> Result<Accepted, BodyError> + Send + 'static,
    ) -> Result<Stored, IntakeError> {
        self.wait_for_mesh().await?;
        if let Some(holding) = self.must_hold().await {
            return Box::pin(self.hold(holding, admitted, decode)).await;
        }
        // The terms may have arrived since the admission.
        self.check_terms(&admitted.delivery)?;
        let (tenant, rules) = (admitted.tenant.clone(), self.rules.clone());
        let decoder = tenant.start_decoding().await?;
        // Collection has no sender that could try again, so it stores whatever may be timely.
        let is_collected = !admitted.positions.is_empty();
        let forwarding = self.forwarding.as_ref().filter(|_| !is_collected);
        let in_mesh = forwarding.and_then(|it| it.mesh_classifier(&tenant.name));
        let classifier = self.classifier(&tenant.name).within(in_mesh).with_order(self.order(&tenant.name));
        let doubt = if is_collected { self.doubted_time().await } else { Duration::ZERO };
        let (mut limits, now) = (Self::limits(&tenant, &classifier), Clock::timestamp());
        limits.past_max = limits.past_max.saturating_add(doubt);
        let was_held = admitted.delivery.protocol == held::PROTOCOL;
        limits.keeps_whole = was_held || rules.exist_for(&tenant.name);
        // Held records are acknowledged, so rules may make them grow.
        limits.chunks_bytes_max = if was_held { usize::MAX } else { limits.chunks_bytes_max };
        let (past_max, body_bytes) = (limits.past_max, admitted.body_bytes);
        let decoded = run_decoder(body_bytes, move || {
            let _decoder = decoder;
            let decoded = if is_collected && !was_held {
                decode_unsplit(&limits, |limits| decode(limits, now))
            } else {
                decode(&limits, now)
            };
            charge_waste(&tenant, body_bytes, decoded.as_ref().ok());
            let mut accepted = decoded?;
            let effects = enforce(&rules, &tenant, &limits, &mut accepted)?;
            let groups = classifier.divide(&mut accepted, now.saturating_sub(doubt));
            Ok::<_, IntakeError>((accepted, groups, effects, tenant))
        });
        let (mut accepted, groups, mut effects, tenant) = decoded.await??;
        tenant.on_rejected(&mut accepted.rejected);
        if !admitted.delivery.is_answered {
            effects.withhold_quotes(&mut accepted.rejected);
        }
        let postponed = if is_collected { None } else { self.postpone_untimely(&accepted.rejected, past_max).await };
        // The cuts of held records were counted when they arrived.
        accepted.adapted.cut = if was_held { 0 } else { accepted.adapted.cut };
        self.metrics.on_accepted(admitted.delivery.protocol, &accepted);
        self.given.save(&self.store, &accepted.given);
        let copies = self.push(admitted, groups).await?;
        self.forwarding.iter().for_each(|forwarding| forwarding.on_stored());
        self.rules.keep_ends(&mut effects);
        effects.matched().for_each(|rule| self.matches.add(&rule.id, now));
        if let Some(forwarding) = &self.forwarding {
            effects.applied().for_each(|applied| forwarding.deposits.count(&tenant.name, applied));
        } else if effects.applied().filter(|it| self.reaches.add(&it.rule.id, it.oldest, now)).count() > 0 {
            self.reaches.save(&self.policies).await;
        }
        let dropped = self.rules.count_drops(&tenant.name, &effects);
        Ok(Stored { accepted, dropped, copies, postponed, warnings: effects.report(&tenant, &self.metrics) })
    }

    /// Makes answers warn that a tenant has lost records of this time.
    pub(crate) async fn note_loss(&self, tenant: String, lost: TimeRange) {
        if let Some(forwarding) = &self.forwarding {
            forwarding.note_uncollected(lost).await;
        } else if let Some(node) = self.mesh.ask(|replica, _| replica.id()).await
            && let Err(error) = uncollected::note(&self.policies, node, Some(tenant), lost).await
        {
            warn!(%error, "cannot save that received messages are lost");
        }
    }

    /// Waits while this node looks for the others. After a clean stop, they call their answers complete without it until they
    /// have heard of its start, so these answers would lack what it acknowledges earlier.
    async fn wait_for_mesh(&self) -> Result<(), IntakeError> {
        if *self.join.borrow() != Join::Looking {
            return Ok(());
        }
        let mut join = self.join.clone();
        let found = async { join.wait_for(|join| *join != Join::Looking).await.map(drop) };
        let found = match self.join_deadline {
            Some(deadline) => timeout_at(deadline, found).await.unwrap_or(Ok(())),
            None => found.await,
        };
        found.map_err(|_| IntakeError::Stopping)
    }

    /// Returns the retention classes of a tenant. A forwarder also takes the older records that its mesh would keep.
    pub fn classifier(&self, tenant: &str) -> Classifier {
        let of_mesh = self.forwarding.as_ref().map_or(Duration::ZERO, |forwarding| forwarding.mesh_retention());
        self.policies.retention().classifier(tenant, self.settings.current().retention.max(of_mesh))
    }

    /// Returns the limits for records. Records older than the longest retention are rejected, because they would be
    /// deleted immediately.
    fn limits(tenant: &Tenant, classifier: &Classifier) -> Limits {
        let limits = &tenant.values.config.limits;
        let past_max = limits.past_max.min(classifier.longest());
        Limits { past_max, ..limits.clone() }.within_batch()
    }

    /// Stores accepted records and returns the number of durable copies. The memory reserved for the records is
    /// released only when they are stored, even if the client has disconnected.
    async fn push(&self, admitted: Admitted, groups: Groups) -> Result<u8, IntakeError> {
        let Admitted { delivery, positions, share, .. } = admitted;
        let copies = delivery.copies.min(self.settings.current().copies);
        if delivery.is_relayed && matches!(*self.state.borrow(), NodeState::Leaving | NodeState::Left) {
            if let Some(copies) = self.mesh.relay(&delivery.tenant, &groups).await {
                // A full disk may be the reason to leave. Without the positions, only a restart repeats these records.
                let _ = self.store_positions(positions).await;
                return Ok(copies);
            }
            if *self.state.borrow() == NodeState::Left {
                return Err(IntakeError::NotRelayed);
            }
            tokio::time::sleep(HANDOVER_PAUSE).await;
        }
        if groups.is_empty() {
            // There are no records to store, so report the requested number of copies.
            return self.store_positions(positions).await.map(|()| copies);
        }
        let (reply, answer) = oneshot::channel();
        let outcome =
            self.mesh.push(Push { tenant: delivery.tenant, groups, positions, copies, share, reply }, answer).await;
        outcome.map_err(|refusal| IntakeError::of_refusal(refusal, &self.store.disk()))
    }

    /// Stores the positions of a delivery whose records were all dropped, rejected or relayed.
    async fn store_positions(&self, positions: SettingChanges) -> Result<(), IntakeError> {
        if positions.is_empty() {
            return Ok(());
        }
        let (reply, answer) = oneshot::channel();
        self.store.commit_with(Commit::Append(Vec::new()), positions, Box::new(|outcome| _ = reply.send(outcome)));
        let refusal = match answer.await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(CommitError::DiskFull)) => Refusal::DiskFull,
            Ok(Err(_)) | Err(_) => Refusal::Store,
        };
        Err(IntakeError::of_refusal(refusal, &self.store.disk()))
    }

    /// Returns by how much the wall clock may be ahead; zero unless it is in doubt.
    async fn doubted_time(&self) -> Duration {
        let ahead_nanos = self.mesh.ask(|replica, now| replica.clock_status(now).ahead_nanos).await.flatten();
        Duration::from_nanos(ahead_nanos.and_then(|nanos| u64::try_from(nanos).ok()).unwrap_or(0))
    }

    /// Returns an error if records were rejected for their timestamps while this node's clock is in doubt. After a
    /// plain rejection, shippers would drop records that may be good.
    async fn postpone_untimely(&self, rejected: &Rejected, past_max: Duration) -> Option<IntakeError> {
        if rejected.untimely == Untimely::default() {
            return None;
        }
        let clock = self.mesh.ask(|replica, now| replica.clock_status(now)).await?;
        let ahead_nanos = clock.ahead_nanos?;
        let may_be_timely = rejected.untimely.may_be_timely(clock.certain, past_max);
        may_be_timely.then(|| IntakeError::Clock { ahead_nanos, rejected: rejected.to_string() })
    }
}

/// Runs `work`, which decodes about `bytes`, or an unknown number if that is 0. This can take long, so it runs on a blocking
/// thread, unless waking the thread would cost more than the work.
pub async fn run_decoder<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, IntakeError> {
    if (1..=INLINE_BYTES_MAX).contains(&bytes) {
        return catch_unwind(AssertUnwindSafe(work)).map_err(|_| IntakeError::Bug);
    }
    run_blocking(work).await
}

/// Runs `work` on a blocking thread.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, IntakeError> {
    tokio::task::spawn_blocking(work).await.map_err(|_| IntakeError::Bug)
}

/// Maximum size of a body that is decoded on the task of its connection, in about a third of a millisecond.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// How long after its start a member holds back records while it looks for the others. It normally finds them within a second.
const RETURN_WAIT: Duration = Duration::from_secs(3);
/// Maximum pause between two attempts, so that a raised limit takes effect soon.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The pause before a leaving node stores records that no other node has taken. Its handover ends only in such a pause.
const HANDOVER_PAUSE: Duration = Duration::from_secs(3);
/// Default number of copies that a delivery waits for: this node's and one more.
const DEFAULT_COPIES: u8 = 2;
