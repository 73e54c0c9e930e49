//! The role of a forwarder: a mesh of one that sends its batches to members. This file has what its job shares with the
//! intake and the status. A forwarder must never delete a batch that members have not confirmed.

pub mod deposits;
mod enrol;
mod link;
mod request;
pub mod role;
mod route;
mod saved;
pub mod sender;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use logmesh_api::forwarding::Terms;
use logmesh_api::hosts;
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::policies::PolicyTable;
use logmesh_runtime::policies::retention::{Classifier, Retention};
use logmesh_settings::config::show_size;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

pub use self::enrol::{EnrolError, enrol};
pub use self::saved::has_terms;
pub use self::session::Session;
use crate::rules::PREFIX;
use crate::rules::idle::Matches;

/// The state of a forwarder, as its job publishes it.
pub struct Forwarding {
    started: Instant,
    disk_max: u64,
    /// `None` until a member has sent them.
    terms: watch::Sender<Option<Terms>>,
    /// The rules of the terms, in the form of policies.
    rules: watch::Sender<Arc<PolicyTable>>,
    /// The retention classes of the terms, and `mesh.retention`.
    classes: Mutex<Option<(Arc<Retention>, Duration)>>,
    /// The rules that have recently matched. Members see none of the dropped records, so reports list these rules.
    pub(crate) matches: Arc<Matches>,
    /// The counts of rules and the positions of collection, for members.
    pub deposits: deposits::Deposits,
    progress: watch::Sender<Progress>,
    /// The problems of the node besides its delivery, by their kinds.
    pub troubles: Mutex<BTreeMap<String, String>>,
    /// The times of lines that have vanished unread, until the job has taken them.
    uncollected: Mutex<Vec<TimeRange>>,
    /// Wakes the job.
    stored: Notify,
    /// Number of pushes that wait for copies on members.
    waiting: AtomicUsize,
    /// Tells the job to deliver the rest, and to send its last report.
    ending: CancellationToken,
    is_collected: AtomicBool,
    ended: CancellationToken,
}

#[derive(Default)]
struct Progress {
    /// Without the details in `refusal`.
    status: hosts::Forwarding,
    /// The reason why records are refused. It can quote them.
    refusal: Option<String>,
    /// Whether the unconfirmed records fill the budget.
    is_full: bool,
    /// The tenants whose refused records fill their share of it.
    blocked: BTreeSet<String>,
    /// The time before which all stored batches are counted.
    counted_until: Option<Instant>,
    /// The times before which all stored batches but the refused ones have reached a member, and are confirmed.
    sent_until: Option<Instant>,
    copied_until: Option<Instant>,
    /// The time before which all stored batches are confirmed.
    confirmed_until: Option<Instant>,
}

/// Why a forwarder does not accept records.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum Closed {
    /// Members would refuse the tenant.
    #[error("this forwarder may not push to the tenant {tenant:?}; its enrolment key allows {allowed}")]
    Tenant { tenant: String, allowed: String },
    /// The unconfirmed records fill the budget.
    #[error(
        "the records that members have not confirmed fill forward.disk_max ({}); new ones must wait until members take \
         them, or until you raise this setting",
        show_size(*disk_max)
    )]
    Budget { disk_max: u64 },
    /// The refused records fill their share of the budget, and some belong to this tenant.
    #[error(
        "members refuse records of the tenant {tenant:?}, which fill half of forward.disk_max; new ones must wait until \
         the cause has gone, or until `logmesh hosts discard` gives them up"
    )]
    Refused { tenant: String },
}

impl Forwarding {
    /// Returns the state of a forwarder with the budget `disk_max`.
    pub fn new(disk_max: u64) -> Self {
        Self {
            started: Instant::now(),
            disk_max,
            terms: watch::Sender::default(),
            rules: watch::Sender::default(),
            classes: Mutex::default(),
            matches: Arc::default(),
            deposits: deposits::Deposits::default(),
            progress: watch::Sender::default(),
            stored: Notify::new(),
            troubles: Mutex::default(),
            uncollected: Mutex::default(),
            waiting: AtomicUsize::new(0),
            ending: CancellationToken::new(),
            is_collected: AtomicBool::new(false),
            ended: CancellationToken::new(),
        }
    }

    /// Checks whether the forwarder takes records of a tenant. Before its enrolment, it takes those of all tenants.
    pub(crate) fn admit(&self, tenant: &str) -> Result<(), Closed> {
        let is_foreign = |terms: &&Terms| tenant != "default" && !hosts::includes(&terms.tenants, tenant);
        if let Some(terms) = self.terms.borrow().as_ref().filter(is_foreign) {
            return Err(Closed::Tenant { tenant: tenant.to_owned(), allowed: terms.tenants.join(", ") });
        }
        let progress = self.progress.borrow();
        if progress.blocked.contains(tenant) {
            return Err(Closed::Refused { tenant: tenant.to_owned() });
        }
        if progress.is_full { Err(Closed::Budget { disk_max: self.disk_max }) } else { Ok(()) }
    }

    /// Returns the longest time for which the mesh may keep records.
    pub(crate) fn mesh_retention(&self) -> Duration {
        self.terms.borrow().as_ref().map_or(Duration::ZERO, |terms| Duration::from_secs(terms.retention_seconds))
    }

    /// Returns the retention classes that a tenant has in the mesh, if members have sent them.
    pub(crate) fn mesh_classifier(&self, tenant: &str) -> Option<Classifier> {
        self.classes.lock().clone().map(|(retention, default)| retention.classifier(tenant, default))
    }

    /// Returns the rules of the mesh.
    pub fn rules(&self) -> watch::Receiver<Arc<PolicyTable>> {
        self.rules.subscribe()
    }

    /// Waits until the terms are known, and their rules apply.
    pub async fn wait_for_terms(&self) {
        _ = self.terms.subscribe().wait_for(Option::is_some).await;
    }

    /// Notes that records were stored.
    pub(crate) fn on_stored(&self) {
        self.stored.notify_one();
    }

    /// Notes that lines of this time have vanished unread, and waits a while until the job has saved that.
    pub async fn note_uncollected(&self, range: TimeRange) {
        self.uncollected.lock().push(range);
        self.wait_for_count().await;
    }

    /// Waits a while until all stored records have `wanted` copies. Returns their copies: one on this host, and those on
    /// members.
    pub async fn wait_for_copies(&self, wanted: u8) -> u8 {
        if wanted <= 1 {
            return 1;
        }
        let (stored, _waiting) = (Some(Instant::now()), Waiting::new(&self.waiting));
        let failures = |progress: &Progress| (progress.status.refused_records, progress.status.lost_batches);
        let before = failures(&self.progress.borrow());
        self.wait_until(COPIES_WAIT, |now| stored < if wanted > 2 { now.copied_until } else { now.sent_until }).await;
        let (now, confirming) = (self.progress.borrow(), self.terms.borrow().as_ref().map_or(1, |terms| terms.copies));
        match () {
            // The refused or lost records may be these.
            () if failures(&now) != before => 1,
            () if stored < now.copied_until => 1 + confirming.clamp(1, COPIES_MAX - 1),
            () => 1 + u8::from(stored < now.sent_until),
        }
    }

    /// Waits a while until the job has counted all batches that are stored now. Returns whether it has.
    pub async fn wait_for_count(&self) -> bool {
        let stored = Some(Instant::now());
        self.wait_until(COUNT_WAIT, |now| stored < now.counted_until).await
    }

    /// Wakes the job, and returns whether it makes some progress within `limit`.
    async fn wait_until(&self, limit: Duration, is_done: impl FnMut(&Progress) -> bool) -> bool {
        let mut progress = self.progress.subscribe();
        self.on_stored();
        timeout(limit, progress.wait_for(is_done)).await.is_ok()
    }

    /// Returns the state of the delivery. Only a reader of all tenants gets its volume, and the reason for refusals.
    pub fn status(&self, reads_all: bool) -> hosts::Forwarding {
        let progress = self.progress.borrow();
        let mut status = progress.status.clone();
        status.problems.extend(progress.refusal.as_ref().map(|reason| {
            let reason = if reads_all { reason } else { "the details need a token that can read all tenants" };
            format!("members refuse records in {} batches, which wait on this host: {reason}", status.refused_batches)
        }));
        hosts::Forwarding { sent_bytes: if reads_all { status.sent_bytes } else { 0 }, ..status }
    }

    /// Tells whether the host will probably never start again after it stops.
    pub fn is_short_lived(&self) -> bool {
        self.terms.borrow().as_ref().is_some_and(|terms| terms.is_short_lived)
    }

    /// Delivers as much as possible within a few seconds, and sends the last report. No records may arrive any more.
    /// `is_collected` says whether the logs of the host were read to their ends.
    pub async fn finish(&self, is_collected: bool) {
        self.is_collected.store(is_collected, Ordering::SeqCst);
        self.ending.cancel();
        _ = timeout(self.drain_time() + LAST_REPORT_TIME, self.ended.cancelled()).await;
        self.deposits.finish().await;
    }

    fn drain_time(&self) -> Duration {
        if self.may_not_return() { LAST_DRAIN_TIME } else { DRAIN_TIME }
    }

    /// Tells whether this may be the last stop of the host. Before its enrolment, it does not know its terms.
    fn may_not_return(&self) -> bool {
        self.terms.borrow().as_ref().is_none_or(|terms| terms.is_short_lived)
    }

    /// Applies the rules and the classes before it lets records in.
    fn set_terms(&self, terms: &Terms) {
        let rules = terms.rules.iter().map(|(name, rule)| (format!("{PREFIX}{name}"), rule.to_string()));
        self.rules.send_replace(Arc::new(rules.collect()));
        *self.classes.lock() = terms.classes.as_ref().map(|classes| {
            let retention = Retention::of(Arc::new(classes.policies.iter().collect()));
            (Arc::new(retention), Duration::from_secs(classes.default_seconds))
        });
        self.terms.send_replace(Some(terms.clone()));
    }
}

/// Counts a waiting push until it is dropped.
struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Maximum copies that a push can ask for: one on the forwarder, and two on members.
pub const COPIES_MAX: u8 = 3;
/// How long a push waits for its copies on members.
const COPIES_WAIT: Duration = Duration::from_secs(5);
/// How long the status waits for the latest batches to be counted.
const COUNT_WAIT: Duration = Duration::from_secs(2);
/// Maximum time for which a stopping forwarder delivers.
const DRAIN_TIME: Duration = Duration::from_secs(5);
/// The same on a host that may be short-lived. Kubernetes kills a process 30 seconds after its signal.
const LAST_DRAIN_TIME: Duration = Duration::from_secs(18);
/// Maximum time for the last report.
const LAST_REPORT_TIME: Duration = Duration::from_secs(2);
