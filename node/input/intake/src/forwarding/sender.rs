//! The job of a forwarder: sends batches and reports, one request at a time, and keeps the store within its budget.

mod state;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use logmesh_api::forwarding::{self as wire, Answer, BATCHES_PATH, REPORT_PATH, Report};
pub use logmesh_protocol::forwarding::Holdings;
use logmesh_protocol::forwarding::{Amount, Batches, Checkpoint, Outbox, SETTINGS_PREFIX};
use logmesh_protocol::replica::Input;
use logmesh_protocol::time::Now;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_runtime::mesh::Mesh;
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::shared_settings::SharedSettings;
use logmesh_store::{Commit, DiskState, Store};
use tokio::sync::oneshot;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep_until};
use tracing::{error, info, warn};

use super::enrol::Key;
use super::link::{Failed, pause_of, plain};
use super::request::{BYTES_MAX, Request};
use super::route::with_jitter;
use super::{Forwarding, Session};

/// The parts of the node on which the job works.
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Parts {
    pub shared: Arc<Forwarding>,
    pub mesh: Mesh,
    pub store: Store,
    pub metrics: Arc<Metrics>,
    pub settings: Arc<SharedSettings>,
    /// Measures the records that wait for the rules of the mesh.
    pub held: Box<dyn Fn() -> Amount + Send + Sync>,
    /// Whether the node collects the logs of its host.
    pub collects: bool,
}

/// The state of the job.
pub struct Sender {
    parts: Parts,
    session: Session,
    outbox: Outbox,
    times: Times,
    checkpoints: Checkpoints,
    clock: Clock,
    /// The time up to which the lines of this host are stored.
    collected_until: Option<Now>,
    /// The held records at the last look. Those that were released before it are in the outbox.
    held: Amount,
    /// Whether the last report has shown the forwarder as behind.
    was_behind: bool,
    /// Maximum size of the next request. It shrinks if a member or a proxy refuses a request as too large.
    bytes_max: usize,
    saved_lost: u64,
    /// Whether the store had an unknown loss at the last look.
    had_unknown_loss: bool,
    sent_bytes: u64,
    refused_records: u64,
    /// Why members last refused records. It can quote them.
    refusal: String,
    /// The tenants with refused records, each with a reason that quotes none.
    causes: BTreeMap<String, String>,
    /// When and why batches were last put off.
    delay: Option<(Instant, String)>,
}

/// When things happened last, or are due next.
struct Times {
    looked: Instant,
    aged: Instant,
    next_save: Instant,
    last_receipt: Instant,
    last_batches: Instant,
    next_report: Instant,
    /// The end of a pause that a member has asked for.
    next_batches: Instant,
    /// When the postponed batches are due again.
    resume: Option<Instant>,
    /// When the stop of the node began, and when its delivery must end.
    stop: Option<Instant>,
    deadline: Option<Instant>,
}

#[derive(Default)]
struct Checkpoints {
    sent: Checkpoint<Instant>,
    copied: Checkpoint<Instant>,
    confirmed: Checkpoint<Instant>,
}

enum Purpose {
    Enrol(Key),
    /// A report, with any number of batches.
    Deliver(Request),
}

type Flight = (Purpose, BoxFuture<'static, Result<Answer, Failed>>);

impl Sender {
    /// Returns the job. `holdings` are those of the start, before retention has removed any.
    pub fn new(parts: Parts, session: Session, holdings: Holdings) -> Self {
        let settings = parts.store.settings(SETTINGS_PREFIX);
        let settings = settings.inspect_err(|error| error!(%error, "cannot read which batches are confirmed"));
        let (mut outbox, now) = (Outbox::new(&settings.unwrap_or_default(), holdings), Instant::now());
        let clock = Clock::start();
        outbox.begin(clock.now().instant, rand::random());
        session.terms().inspect(|terms| parts.shared.set_terms(terms));
        let times = Times {
            looked: now,
            aged: now,
            next_save: now,
            last_receipt: now,
            last_batches: now,
            next_report: now,
            next_batches: now,
            resume: None,
            stop: None,
            deadline: None,
        };
        Self {
            parts,
            session,
            times,
            checkpoints: Checkpoints::default(),
            collected_until: None,
            held: Amount::default(),
            clock,
            was_behind: false,
            bytes_max: BYTES_MAX,
            saved_lost: outbox.lost().0,
            had_unknown_loss: false,
            outbox,
            sent_bytes: 0,
            refused_records: 0,
            refusal: String::new(),
            causes: BTreeMap::new(),
            delay: None,
        }
    }

    /// Runs until the node stops. While nothing arrives, it wakes only for its reports.
    pub async fn run(&mut self) -> Outcome {
        let (shared, mut flight) = (self.parts.shared.clone(), None::<Flight>);
        loop {
            self.look().await?;
            if self.is_over(flight.is_some()) {
                self.end().await;
                shared.ended.cancel();
                return Ok(());
            }
            flight = flight.or_else(|| self.next_flight());
            let wake = [self.times.deadline, flight.is_none().then(|| self.next_turn())];
            let (wake, next_look) = (wake.into_iter().flatten().min(), self.times.looked + LOOK_PAUSE);
            tokio::select! {
                Some(outcome) = OptionFuture::from(flight.as_mut().map(|(_, answer)| answer)) => {
                    self.on_outcome(flight.take().expect("its answer has arrived").0, outcome);
                }
                Some(()) = OptionFuture::from(wake.map(sleep_until)) => {}
                () = async { shared.stored.notified().await; sleep_until(next_look).await } => {}
                () = shared.ending.cancelled(), if self.times.deadline.is_none() => self.on_stop(),
            }
        }
    }

    /// A host that may not return keeps trying until the deadline, however long its pauses have grown.
    fn on_stop(&mut self) {
        let (now, shared) = (Instant::now(), &self.parts.shared);
        (self.times.stop, self.times.deadline) = (Some(now), Some(now + shared.drain_time()));
        if shared.may_not_return() {
            self.session.route.hurry(now);
            self.times.next_report = self.times.next_report.min(now);
        }
    }

    /// Learns of new batches, discards and saves, and publishes the state.
    async fn look(&mut self) -> Outcome {
        let now = Instant::now();
        self.held = (self.parts.held)();
        self.collected_until = self.collected_until().or(self.collected_until);
        let found = self.parts.mesh.ask(|it, _| (it.holdings(), it.expired(), it.lost(), it.has_unknown_loss())).await;
        let (holdings, expired, lost, has_unknown_loss) = found.ok_or_else(Failure::no_state_machine)?;
        self.outbox.give_up(&lost);
        if !std::mem::replace(&mut self.had_unknown_loss, has_unknown_loss) && has_unknown_loss {
            self.outbox.note_unknown_loss(Clock::timestamp());
        }
        self.parts.shared.uncollected.lock().drain(..).for_each(|range| self.outbox.note_loss(range, 1));
        if now >= self.times.aged + NEW_FOR {
            self.outbox.age();
            self.times.aged = now;
        }
        self.outbox.update(holdings);
        self.outbox.advance(self.clock.now().instant, self.collected_until);
        self.times.looked = now;
        if self.times.resume.take_if(|at| *at <= now).is_some() {
            self.outbox.resume();
        }
        let (shared, is_disk_full) = (self.parts.shared.clone(), self.parts.store.disk().state == DiskState::Full);
        let is_last = self.times.deadline.is_some() && shared.is_short_lived();
        if (is_last || is_disk_full || shared.progress.borrow().is_full) && self.outbox.recall_stranded() {
            warn!(
                "cannot wait for a member that is away; the records that only it has are sent again, and may count twice"
            );
        }
        for (segment, seqs) in self.outbox.surplus(if is_disk_full { 0 } else { shared.disk_max }, &expired) {
            self.parts.mesh.tell(Input::Discard(segment, seqs)).await;
        }
        // Members have these batches, or an operator has given them up there.
        if (has_unknown_loss || !lost.is_empty()) && self.outbox.lost().1.is_none() {
            self.parts.mesh.tell(Input::AcceptLoss).await;
        }
        // Saving before the next request limits what a crash repeats to the request that the member remembers.
        if self.times.next_save <= now {
            self.save().await;
        }
        self.publish(now);
        Ok(())
    }

    /// Saves the outbox. If that fails, a restart only sends some batches again.
    async fn save(&mut self) {
        let lost = self.outbox.lost().0;
        if std::mem::replace(&mut self.saved_lost, lost) != lost {
            error!("records that members lack are no longer on this host; `logmesh status` has their time");
        }
        let (store, changes, (reply, answer)) = (&self.parts.store, self.outbox.changes(), oneshot::channel());
        if changes.is_empty() {
            return;
        }
        store.commit_with(Commit::Append(Vec::new()), changes.clone().into(), Box::new(|done| _ = reply.send(done)));
        // A full disk refuses commits, but its reserve takes single settings.
        let singly = || block_in_place(|| changes.iter().try_for_each(|(key, value)| store.put_setting(key, value)));
        match if matches!(answer.await, Ok(Ok(_))) { Ok(()) } else { singly() } {
            Ok(()) => self.outbox.on_saved(),
            Err(error) => {
                warn!(%error, "cannot save which batches are confirmed");
                self.times.next_save = Instant::now() + SAVE_PAUSE;
            }
        }
    }

    /// Returns when the next batches may leave, or `None` if there are none. They wait a little for further ones.
    fn next_batches(&self) -> Option<Instant> {
        let is_awaited = self.parts.shared.waiting.load(Ordering::Relaxed) > 0 || self.times.deadline.is_some();
        let gathered = self.times.last_batches + if is_awaited { Duration::ZERO } else { GATHER_TIME };
        let is_due = self.session.route.is_proven() && !self.outbox.due().is_empty();
        is_due.then(|| gathered.max(self.times.next_batches).max(self.session.route.ready_at()))
    }

    fn next_turn(&self) -> Instant {
        [self.next_batches(), self.times.resume].into_iter().flatten().fold(self.times.next_report, Instant::min)
    }

    /// Starts the request that is due, if any.
    fn next_flight(&mut self) -> Option<Flight> {
        let now = Instant::now();
        let has_batches = self.next_batches().is_some_and(|at| at <= now);
        if !has_batches && now < self.times.next_report && !(self.was_behind && self.is_current()) {
            return None;
        }
        let enrolment = self.session.enrolment();
        self.share_terms();
        if let Some((key, call)) = enrolment {
            return Some((Purpose::Enrol(key), self.session.link.start(call)));
        }
        let request = if has_batches && self.session.route.is_proven() { self.read(now) } else { Request::default() };
        let path = if request.sent.is_empty() { REPORT_PATH } else { BATCHES_PATH };
        let (report, bodies) = (self.report(&request.sent), request.bodies.iter().map(|body| &body[..]));
        self.was_behind = !self.is_current();
        let Some(call) = self.session.call(path, wire::encode(&report, bodies)) else {
            (self.times.next_report, self.was_behind) = (now + KEY_POLL_PAUSE, false);
            return None;
        };
        Some((Purpose::Deliver(request), self.session.link.start(call)))
    }

    fn read(&mut self, now: Instant) -> Request {
        let request = block_in_place(|| Request::read(&self.parts.store, &self.outbox, self.bytes_max));
        self.outbox.give_up(&request.damaged);
        if !request.unread.is_empty() {
            self.postpone(&request.unread, POSTPONE_TIME, "some records cannot be read from the disk".to_owned());
        }
        if !request.is_full {
            self.times.last_batches = now;
        }
        request
    }

    fn on_outcome(&mut self, purpose: Purpose, outcome: Result<Answer, Failed>) {
        match (purpose, outcome) {
            (Purpose::Enrol(key), outcome) => {
                self.session.on_enrolment(&key, outcome);
                self.outbox.retry_refused();
                self.times.next_report = self.session.route.ready_at();
            }
            (Purpose::Deliver(request), Ok(answer)) => self.on_answer(&request, answer),
            (Purpose::Deliver(request), Err(failed)) => self.on_failure(&request, &failed),
        }
        self.share_terms();
    }

    fn on_answer(&mut self, request: &Request, mut answer: Answer) {
        let (now, member) = (Instant::now(), self.session.route.member().to_owned());
        let Some(reply) = answer.take_reply() else {
            return self.on_failure(request, &Failed::new("its answer lacks the details; upgrade the members first"));
        };
        let was_held_up = self.outbox.state(self.clock.now()).is_held_up;
        let later = request.batches(|at| reply.later.contains(at));
        let reason = plain(answer.reason.as_deref().unwrap_or_default());
        if !later.is_empty() {
            let pause = with_jitter(pause_of(answer.retry_after_seconds.max(1)));
            self.postpone(&later, pause, format!("the member {member} takes some records only later: {reason}"));
            let is_all = reply.later.len() >= request.sent.len() as u64;
            self.times.next_batches = now + if is_all { pause.min(PAUSE_MAX) } else { Duration::ZERO };
        }
        if answer.receipt.is_some() || self.session.answering.as_ref() != Some(&member) {
            self.times.last_receipt = now;
        }
        // A limit may have changed.
        if answer
            .terms
            .as_ref()
            .is_some_and(|new| Some(new.policies()) != self.session.terms().map(wire::Terms::policies))
        {
            self.outbox.retry_refused();
        }
        if self.outbox.handle_reply(self.clock.now(), &request.sent, &reply) {
            self.refused_records = self.refused_records.saturating_add(answer.refused);
        }
        if answer.expired > 0 {
            warn!(records = answer.expired, "members do not store records that are older than their retention");
            self.refused_records = self.refused_records.saturating_add(answer.expired);
        }
        self.note_refusals(&answer, reason);
        self.session.on_answer(&mut answer, !request.sent.is_empty() || self.outbox.due().is_empty());
        self.sent_bytes += request.bytes as u64;
        self.bytes_max = BYTES_MAX.min(self.bytes_max + request.bytes / 16);
        // The pauses grow from the start, which has little to report, and from the last receipt.
        let Report { has_receipts, is_held_up, .. } = self.outbox.state(self.clock.now());
        let soon = [
            Some(COLLECT_TIME.max(now - self.parts.shared.started)),
            has_receipts.then(|| now - self.times.last_receipt),
            (is_held_up != was_held_up).then_some(Duration::ZERO),
        ];
        let regular = self.session.report_interval().mul_f64(rand::random_range(0.9..1.0));
        self.times.next_report = now + soon.into_iter().flatten().fold(regular, Duration::min).max(LOOK_PAUSE);
    }

    /// Keeps the reasons for as long as records are refused.
    fn note_refusals(&mut self, answer: &Answer, reason: String) {
        if self.outbox.refused().1.batches == 0 {
            return self.causes.clear();
        }
        if self.refusal.is_empty() && answer.refused > 0 {
            warn!(
                records = answer.refused,
                "members refuse records, which wait on this host; `logmesh status` says why"
            );
        }
        if answer.refused > 0 {
            self.refusal = reason;
            self.causes.extend(answer.causes.clone().into_iter().take(CAUSES_MAX.saturating_sub(self.causes.len())));
        }
    }

    fn on_failure(&mut self, request: &Request, failed: &Failed) {
        self.outbox.handle_failure();
        self.was_behind = false;
        if matches!(failed.status, Some(400 | 413)) && !request.sent.is_empty() {
            match request.sent.len() {
                1 => self.postpone(&request.batches(|_| true), POSTPONE_TIME, format!("a batch is held up: {failed}")),
                _ => self.bytes_max = request.bytes / 2,
            }
            self.times.next_batches = Instant::now() + LOOK_PAUSE;
            return;
        }
        self.session.on_failure(failed);
        // A member that takes no batches still gets the regular reports.
        if request.sent.is_empty() || !self.session.route.is_proven() {
            self.times.next_report = self.session.route.ready_at();
        }
    }

    fn postpone(&mut self, batches: &Batches, pause: Duration, problem: String) {
        let now = Instant::now();
        self.outbox.postpone(batches);
        self.times.resume = Some(self.times.resume.map_or(now + pause, |at| at.min(now + pause)));
        self.delay = Some((now, problem));
    }

    fn share_terms(&self) {
        let shared = &self.parts.shared;
        shared.deposits.follow(&self.session);
        if let Some(terms) = self.session.terms().filter(|terms| shared.terms.borrow().as_ref() != Some(*terms)) {
            shared.set_terms(terms);
        }
    }

    /// Tells whether a stopping node has done all that it can.
    fn is_over(&self, is_in_flight: bool) -> bool {
        self.times.deadline.is_some_and(|deadline| {
            let is_empty = self.held.batches == 0 && self.outbox.unconfirmed().0 == self.outbox.refused().0;
            let is_releasing = self.held.batches > 0 && self.session.terms().is_some();
            let is_done = is_empty || (self.next_turn() > deadline && !is_releasing);
            deadline <= Instant::now() || (is_done && !is_in_flight)
        })
    }

    /// Saves the outbox, and sends the last report.
    async fn end(&mut self) {
        self.save().await;
        let unsent_batches = self.outbox.unsent().1.batches + self.held.batches;
        let is_collected = self.parts.shared.is_collected.load(Ordering::SeqCst);
        let mut report = self.report(&[]);
        if unsent_batches == 0 && is_collected && !report.is_held_up {
            // The host may have written further lines since the stop began.
            let draining = self.times.stop.map(|stop| stop.elapsed()).unwrap_or_default();
            (report.has_stopped, report.caught_up) = (true, Some(Clock::timestamp().saturating_sub(draining)));
        }
        let body = wire::encode(&report, []);
        match unsent_batches {
            0 => info!("members have all stored records of this host"),
            _ => warn!(unsent_batches, "stopping before members have all records; the next start sends them"),
        }
        for _ in 0..LAST_ATTEMPTS {
            let Some(call) = self.session.call(REPORT_PATH, body.clone()) else { return };
            let Err(failed) = self.session.link.start(call).await else { return };
            self.session.on_failure(&failed);
        }
    }
}

/// Minimum time between two looks at the store, and between two reports.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// Minimum time between two requests with batches, unless the first was full, or a client waits.
const GATHER_TIME: Duration = Duration::from_millis(500);
/// How long batches go before the backlog.
const NEW_FOR: Duration = Duration::from_secs(5);
/// The pause after a failure to save the outbox.
const SAVE_PAUSE: Duration = Duration::from_secs(10);
/// The time after which collection without lag has stored a line.
const COLLECT_TIME: Duration = Duration::from_secs(1);
/// How long batches wait that cannot be read, or that a proxy refuses.
const POSTPONE_TIME: Duration = Duration::from_secs(60);
/// Maximum time for which postponed batches delay the others, which may belong to another tenant.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The time between two looks for a missing enrolment key.
const KEY_POLL_PAUSE: Duration = Duration::from_secs(1);
/// Maximum tenants whose reasons for refusals are kept.
const CAUSES_MAX: usize = 1_000;
/// Maximum attempts to send the last report. Enough for the retries of one member, and for two others.
const LAST_ATTEMPTS: usize = 5;
